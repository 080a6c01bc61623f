//! Other names for the functions of a history, applied while it is read.

use std::str::FromStr;

/// Names that replace those of a history's functions, parsed from text such as `lock=acquire,unlock=release`.
///
/// A name is matched without regard to case or to a leading colon, and is replaced once.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Renames(Vec<(String, String)>);

impl Renames {
    /// The new name of a function, if it has one.
    pub(super) fn get(&self, f: &str) -> Option<&str> {
        let (_, new) = self.0.iter().find(|(old, _)| old.eq_ignore_ascii_case(f))?;
        Some(new)
    }

    /// The name that a function is checked under.
    #[inline(always)]
    pub(super) fn apply<'a>(&'a self, f: &'a str) -> &'a str {
        if self.0.is_empty() {
            f
        } else {
            self.get(f).unwrap_or(f)
        }
    }
}

impl FromStr for Renames {
    type Err = String;

    fn from_str(text: &str) -> Result<Renames, String> {
        let name = |name: &str| name.trim().trim_start_matches(':').to_owned();
        let mut renames = Renames::default();
        for pair in text.split(',') {
            let names = pair.split_once('=').map(|(old, new)| (name(old), name(new)));
            let Some((old, new)) = names.filter(|(old, new)| !old.is_empty() && !new.is_empty()) else {
                return Err(format!("expected OLD=NEW, such as lock=acquire, not {pair:?}"));
            };
            if renames.get(&old).is_some() {
                return Err(format!("{old:?} is renamed twice; remove one"));
            }
            renames.0.push((old, new));
        }
        Ok(renames)
    }
}

//! The `[vary]` table: the values of params that runs may choose from.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::problem::Problem;
use super::{Encoding, Pointer, System};

/// The built-in setting for the number of bytes that clients add to each value.
pub const VALUE_SIZE: &str = "value_size";
/// The param through which clients get that number, and after a `/` how seldom they add it. No param of a system file can have this name.
pub const PADDING: &str = "{padding}";
/// The values that [`System::pad_some_values`] makes large are the multiples of this.
pub const PADDED_EVERY: i64 = 13;
pub const LARGEST_VALUE: usize = 1 << 20;

/// Values of params, by name.
pub type Params = BTreeMap<String, String>;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(transparent)]
pub struct Vary {
    pub values: BTreeMap<String, Vec<toml::Value>>,
    /// The values of this run that are not the defaults.
    #[serde(skip)]
    pub chosen: Params,
}

impl Vary {
    /// The listed values of a setting, as text.
    pub fn of(&self, name: &str) -> Vec<String> {
        let values = self.values.get(name).into_iter().flatten();
        values
            .map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned))
            .collect()
    }

    pub(super) fn check(&self, system: &System) -> Result<(), Problem> {
        for (name, values) in &self.values {
            let refuse = |why: &str| Err(Problem::new("vary", name, format!("`{name}` {why}")));
            if values.is_empty()
                || values
                    .iter()
                    .any(|it| it.is_array() || it.is_table() || it.to_string().contains(';'))
            {
                return refuse("must list one or more strings, numbers or booleans, without `;`");
            } else if name == VALUE_SIZE {
                self.of(name)
                    .iter()
                    .try_for_each(|size| check_size(system, size))
                    .or_else(refuse)?;
            } else if !system.params.contains_key(name) {
                return refuse("is not a param: give its default in [params]");
            }
        }
        Ok(())
    }

    /// Gives `system` these values. Only listed ones are allowed, so that a stored run cannot make a node run other commands.
    pub(super) fn choose(&mut self, system: &mut System, values: &[(String, String)]) -> Result<(), String> {
        for (name, value) in values {
            let (listed, mut param) = (self.of(name), name.as_str());
            if name == VALUE_SIZE {
                check_size(system, value).map_err(|why| format!("--param: `{name}` {why}"))?;
                param = PADDING;
            } else if !listed.contains(value) && system.params.get(name) != Some(value) {
                let remedy = match listed.is_empty() {
                    true => "list it in [vary], and use no variant that sets it".to_owned(),
                    false => format!("choose from {listed:?}, or add it to [vary]"),
                };
                return Err(format!(
                    "--param: system {} does not allow `{name}={value}`: {remedy}",
                    system.name
                ));
            }
            if system.params.get(param).map_or("0", String::as_str) != value {
                system.params.insert(param.to_owned(), value.clone());
                self.chosen.insert(name.clone(), value.clone());
            }
        }
        Ok(())
    }
}

fn check_size(system: &System, size: &str) -> Result<(), &'static str> {
    match size.parse::<usize>() {
        _ if system.params.contains_key(VALUE_SIZE) => Err("is built in: give your param another name"),
        Ok(1..) if !system.has_strings() => Err("must be 0, because the system's values are integers"),
        Ok(0..=LARGEST_VALUE) => Ok(()),
        _ => Err("must be a number of bytes, up to 1048576"),
    }
}

/// Whether a built-in workload with these operations can have large values.
pub fn can_pad(operations: &[&str]) -> bool {
    operations.contains(&"set")
        && operations
            .iter()
            .all(|f| ["get", "set", "cas", "delete", "append"].contains(f))
}

/// The value of `--param` that chooses `params`, if there are any.
pub fn assignments(params: &Params) -> Option<String> {
    let each = params.iter().map(|(name, value)| format!("{name}={value}"));
    each.reduce(|all, next| format!("{all};{next}"))
}

impl System {
    /// Makes clients add more than a page to some values, so that their writes can tear.
    pub fn pad_some_values(&mut self) {
        (self.params).insert(PADDING.to_owned(), format!("4200/{PADDED_EVERY}"));
    }

    /// Whether values may be strings, and so large.
    pub fn has_strings(&self) -> bool {
        let steps = self.operation.get("get").into_iter().flat_map(|get| &get.steps);
        let mut values = steps
            .flat_map(|step| &step.rules)
            .filter_map(|rule| rule.value.as_ref());
        self.values.encode == Encoding::String && !values.any(Pointer::is_integer)
    }
}

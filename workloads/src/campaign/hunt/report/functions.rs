//! Function coverage of a hunt: which of the system's functions ran or were held. Writes the hunt's `functions.json`,
//! and renders the matching section of `hunt.html`.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use anyhow::Result;
use ordeal_model::functions::{FunctionCoverage, Reach, TracedFunction};
use ordeal_report::Escaped;

/// Merges the function coverage of the run in `folder` into that of the hunt in `out`.
pub(crate) fn add_run(out: &Path, folder: &Path) -> Result<()> {
    let both = [out, folder].into_iter().filter_map(FunctionCoverage::read);
    both.reduce(FunctionCoverage::merged)
        .map_or(Ok(()), |all| all.write(out))
}

/// Renders the coverage as HTML, with one entry for each source file. The files with the most functions that never ran
/// come first.
pub(crate) fn html(coverage: &FunctionCoverage) -> String {
    let mut files = BTreeMap::<&str, Vec<&TracedFunction>>::new();
    for traced in &coverage.functions {
        let file = traced.function.file.as_deref().unwrap_or("unknown file");
        files.entry(file).or_default().push(traced);
    }
    let mut files = Vec::from_iter(files);
    files.sort_by_key(|(_, all)| {
        std::cmp::Reverse(all.iter().filter(|it| it.reach == Reach::NeverRan).count())
    });
    let mut html = format!(
        "<h2>Functions</h2>\n<p>In the traced runs, {}.</p>\n",
        Escaped(coverage.line())
    );
    for (file, mut functions) in files {
        functions.sort_by_key(|it| it.function.line);
        let (mut counts, mut lists) = (Vec::new(), String::new());
        for (reach, title) in [
            (Reach::NeverRan, "never ran"),
            (Reach::Ran, "ran, but not held"),
            (Reach::Held, "held"),
        ] {
            let items = Vec::from_iter(functions.iter().filter(|it| it.reach == reach).map(|it| item(it)));
            if !items.is_empty() {
                counts.push(format!("{} {title}", items.len()));
                let _ = write!(lists, "<p>{title}:</p><ul>{}</ul>", items.concat());
            }
        }
        let _ = writeln!(
            html,
            "<details><summary><code>{}</code>: {}</summary>{lists}</details>",
            Escaped(file),
            counts.join("; ")
        );
    }
    html
}

fn item(TracedFunction { function, .. }: &TracedFunction) -> String {
    let line = function
        .line
        .map_or(String::new(), |line| format!(", line {line}"));
    format!("<li><code>{}</code>{line}</li>", Escaped(&function.name))
}

#[cfg(test)]
mod tests {
    use nemesis::fault::Function;

    use super::*;

    #[test]
    fn page_starts_with_the_file_that_ran_least() {
        let traced =
            [("append", "log.rs", true), ("Install<T>", "snapshot.rs", false)].map(|(name, file, ran)| {
                let (name, file, line) = (name.to_owned(), Some(file.to_owned()), Some(7));
                (Function { name, file, line }, ran)
            });
        let page = html(&FunctionCoverage::new(
            "raft",
            Ok(traced.into()),
            &["append".to_owned()].into(),
        ));
        let (first, second) = page.split_once("log.rs").expect(&page);
        assert!(first.contains("snapshot.rs</code>: 1 never ran"), "{page}");
        assert!(first.contains("<code>Install&lt;T&gt;</code>, line 7"), "{page}");
        assert!(second.starts_with("</code>: 1 held"), "{page}");
    }
}

//! The rules for imports within a crate. Each function returns one line for each violation.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::imports::{Imports, ItemPath};

/// The modules in the first column of a Markdown table, in order.
pub(crate) fn layers(table: &str) -> Vec<&str> {
    let cells = table
        .lines()
        .filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    cells
        .map(|cell| cell.trim_end_matches('/').trim_end_matches(".rs"))
        .collect()
}

/// Every top-level module is a layer, and imports only the layers before it.
pub(crate) fn upward_imports(imports: &Imports, layers: &[&str]) -> Vec<String> {
    let listed: BTreeSet<&str> = layers.iter().copied().collect();
    let present = imports
        .modules()
        .filter_map(|module| module.first().map(String::as_str));
    let present: BTreeSet<&str> = present.collect();
    let differing = listed.symmetric_difference(&present);
    let mut lines: Vec<_> = differing
        .map(|name| format!("{name} must be both a module and a row of the table"))
        .collect();
    let rank = |module: &ItemPath| {
        let top = module.first()?;
        layers.iter().position(|layer| layer == top)
    };
    for ((from, to), path) in imports.edges() {
        if rank(&from).is_some_and(|from| rank(&to) > Some(from)) {
            lines.push(format!(
                "{} imports {path}, from the later layer {}",
                from.join("::"),
                to[0]
            ));
        }
    }
    let globs = imports.parent_globs();
    lines
        .extend(globs.map(|module| format!("{} hides its imports behind `use super::*`", module.join("::"))));
    lines
}

/// The modules of one folder, each with all that it contains, do not import each other in a cycle. A module and its
/// own children may use each other.
pub(crate) fn cycles(imports: &Imports) -> Vec<String> {
    let mut siblings = BTreeMap::new();
    for ((from, to), path) in imports.edges() {
        if let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) {
            let pair = (from[..=fork].to_vec(), to[..=fork].to_vec());
            siblings.insert(pair, format!("{} imports {path}", from.join("::")));
        }
    }
    let mut cycles = BTreeSet::new();
    for module in imports.modules() {
        if let Some(mut steps) = route(&siblings, module, |to| to == module) {
            steps.sort();
            cycles.insert(format!("cycle: {}", steps.join("; ")));
        }
    }
    cycles.into_iter().collect()
}

/// No file of the `trusted` modules imports one of the `forbidden` layers, directly or through other files.
pub(crate) fn reaching(imports: &Imports, trusted: &[&str], forbidden: &[&str]) -> Vec<String> {
    let mut edges = imports.edges();
    edges.retain(|(from, _), _| !from.is_empty());
    for ((from, _), path) in &mut edges {
        *path = format!("{} imports {path}", from.join("::"));
    }
    let is_forbidden = |module: &ItemPath| {
        module
            .first()
            .is_some_and(|top| forbidden.contains(&top.as_str()))
    };
    let mut lines = Vec::new();
    for name in trusted {
        let prefix: ItemPath = name.split("::").map(str::to_owned).collect();
        let files: Vec<_> = imports
            .modules()
            .filter(|module| module.starts_with(&prefix))
            .collect();
        lines.extend(files.is_empty().then(|| format!("there is no module {name}")));
        let routes = files
            .into_iter()
            .filter_map(|file| route(&edges, file, is_forbidden));
        lines.extend(routes.map(|steps| steps.join("; ")));
    }
    lines
}

/// The labels of a shortest route of one step or more from `start` to a goal.
fn route(
    edges: &BTreeMap<(ItemPath, ItemPath), String>,
    start: &ItemPath,
    is_goal: impl Fn(&ItemPath) -> bool,
) -> Option<Vec<String>> {
    let mut seen = BTreeSet::new();
    let mut queue = VecDeque::from([(start, Vec::new())]);
    while let Some((module, steps)) = queue.pop_front() {
        let outgoing = edges.range((module.clone(), Vec::new())..);
        for ((_, to), label) in outgoing.take_while(|((from, _), _)| from == module) {
            let steps = [&steps[..], std::slice::from_ref(label)].concat();
            if is_goal(to) {
                return Some(steps);
            }
            if seen.insert(to) {
                queue.push_back((to, steps));
            }
        }
    }
    None
}

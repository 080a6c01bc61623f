//! The doctor's check of `functions` in `[node]`, and its suggestions for that key.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use nemesis::ArmedHold;
use nemesis::fault::target::Target;
use nemesis::fault::{Function, HoldPoint};
use ordeal_cluster::Cluster;
use ordeal_model::System;
use tokio::task::block_in_place;

use super::row;

/// The most patterns that are suggested.
const SUGGESTED: usize = 8;
/// The crates and namespaces of the standard libraries of Rust and C++.
const STANDARD: [&str; 4] = ["std", "core", "alloc", "__gnu_cxx"];
/// The first folders of the packages of Go's standard library, and the prefixes of its compiler's own functions.
const GO_STANDARD: &str = "archive bufio bytes cmp compress container context crypto database debug embed encoding \
    errors expvar flag fmt go hash html image index internal io iter log maps math mime net os path plugin reflect \
    regexp runtime simd slices sort strconv strings structs sync syscall testing text time type unicode unique unsafe \
    uuid vendor weak";
/// What C compilers append to the name of a function that they have split or copied.
const C_SUFFIXES: [&str; 6] = ["part", "isra", "constprop", "cold", "lto_priv", "llvm"];

/// The pattern with which the doctor traces the nodes.
pub(super) fn pattern(system: &System) -> &str {
    system.node.functions.as_deref().unwrap_or("*")
}

/// Awaits `requests`, and returns their result and the functions that ran meanwhile.
pub(super) async fn watch<T>(cluster: &Cluster, requests: impl Future<Output = T>) -> (T, BTreeSet<String>) {
    let arm = || {
        ArmedHold::new(
            &mut cluster.nemesis.lock(),
            &Target::All,
            &HoldPoint::EachFunction,
            false,
        )
    };
    let survey = block_in_place(arm).ok();
    let result = requests.await;
    (result, survey.map(|it| it.functions()()).unwrap_or_default())
}

/// If the system file has a `functions` pattern, prints how many functions match it and how many of them ran. Otherwise
/// suggests patterns for the functions in `ran`. Neither case fails the doctor's check, because a hunt also works
/// without holding functions.
pub(super) fn report(system: &System, cluster: &Cluster, ran: &BTreeSet<String>) {
    const WHAT: &str = "functions to hold";
    let traced = block_in_place(|| cluster.nemesis.lock().traced_functions());
    let traced = traced.map(|all| Vec::from_iter(all.into_iter().map(|(function, _)| function)));
    match (&system.node.functions, traced) {
        (Some(pattern), Ok(all)) => {
            let seen = format!("{} match `{pattern}`, and {} of them ran", all.len(), ran.len());
            row("✓", WHAT, seen);
        }
        (Some(_), Err(why)) => row("?", WHAT, why),
        (None, Ok(all)) if !ran.is_empty() => {
            let suggestions = suggestions(&all, ran);
            let advice = match suggestions.is_empty() {
                true => {
                    "to let a hunt hold threads, set `functions` in [node] to a part of your functions' names"
                }
                false => "to let a hunt hold threads, add one of these lines to [node]",
            };
            row("?", WHAT, advice);
            for (pattern, ran, all) in suggestions {
                let line = format!("functions = {pattern:?}");
                nemesis::say!("      {line:<60} # points: {all}, of which {ran} ran");
            }
        }
        (None, _) => {}
    }
}

/// Returns patterns for the packages in which the most functions ran. Each tuple holds the pattern, the number of
/// matching functions that ran, and the number of all matching functions.
fn suggestions(all: &[Function], ran: &BTreeSet<String>) -> Vec<(String, usize, usize)> {
    let mut packages = BTreeMap::<String, usize>::new();
    for package in all.iter().filter(|it| ran.contains(&it.name)).filter_map(package) {
        *packages.entry(package).or_default() += 1;
    }
    let mut packages = Vec::from_iter(packages);
    packages.sort_by_key(|(_, ran)| std::cmp::Reverse(*ran));
    let count = |(pattern, _): (String, usize)| {
        let matching = all.iter().filter(|it| it.matches(&pattern));
        let matching = Vec::from_iter(matching);
        let running = matching.iter().filter(|it| ran.contains(&it.name)).count();
        (pattern, running, matching.len())
    };
    packages.into_iter().take(SUGGESTED).map(count).collect()
}

/// The pattern for a function's Go package, crate or namespace. In C, it is the folder of its source, or else the prefix
/// of its name. `None` for a standard library.
fn package(function: &Function) -> Option<String> {
    let name = function.name.trim_start_matches(['<', '&']);
    let name = name.split(['(', '[', '<', ' ']).next()?;
    if let Some((root, _)) = name.split_once("::") {
        return (!STANDARD.contains(&root)).then(|| format!("{root}::"));
    }
    let last = name.rfind('/').map_or(0, |slash| slash + 1);
    if let Some(dot) = name[last..].find('.').filter(|_| !is_c(function)) {
        let package = &name[..last + dot];
        let root = package.split(['/', ':']).next()?;
        let is_own = !GO_STANDARD.split(' ').any(|standard| standard == root);
        return is_own.then(|| format!("{package}."));
    }
    let folder = function.file.as_deref().and_then(|file| Path::new(file).parent());
    match folder.filter(|it| it.file_name().is_some()) {
        Some(folder) => Some(format!("{}/", folder.display())),
        None => Some(format!(
            "{}_",
            name.split_once('_').filter(|it| !it.0.is_empty())?.0
        )),
    }
}

/// Whether the function's source is a C file. C compilers generate names with dots, such as `append.part.0`, which must
/// not be mistaken for Go names.
fn is_c(function: &Function) -> bool {
    match &function.file {
        Some(file) => file.ends_with(".c"),
        None => function
            .name
            .split('.')
            .nth(1)
            .is_some_and(|it| C_SUFFIXES.contains(&it)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_is_the_package_crate_namespace_or_folder() {
        for (name, file, expected) in [
            (
                "github.com/a/raft.(*Raft).run.func1",
                None,
                Some("github.com/a/raft."),
            ),
            (
                "example.org/log.Map[example.org/b.T].Get",
                None,
                Some("example.org/log."),
            ),
            ("raft-kv/kv.(*Store).get", None, Some("raft-kv/kv.")),
            ("store.Open", None, Some("store.")),
            ("vendor/golang.org/x/net/idna.ToASCII", None, None),
            ("type:.eq.main.entry", None, None),
            ("raft_append.part.0", None, Some("raft_")),
            ("main.serve", None, Some("main.")),
            ("net/http.(*conn).serve", None, None),
            ("<store::Log as core::ops::Drop>::drop", None, Some("store::")),
            ("core::ptr::drop_in_place<store::Log>", None, None),
            ("rocksdb::DBImpl::Write(int)", None, Some("rocksdb::")),
            ("append.part.0", Some("src/raft/log.c"), Some("src/raft/")),
            ("raft_apply", None, Some("raft_")),
        ] {
            let (name, file) = (name.to_owned(), file.map(str::to_owned));
            let function = Function {
                name,
                file,
                line: None,
            };
            assert_eq!(package(&function).as_deref(), expected, "{function:?}");
        }
    }
}

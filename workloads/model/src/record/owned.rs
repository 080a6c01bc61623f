//! Decides which files Ordeal made. Commands delete and replace only those.
//!
//! A file that a user may have under the same name is recognised by its contents, which all releases start in the same
//! way. Some of these files mark their folder as a run or a campaign, and only there do other files count by name.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context, Result};
use regex_lite::Regex;

/// A pattern for a file's name, and one for the start of its contents.
const SIGNATURES: [(&str, &str); 18] = [
    (r"origin\.json", r#"\{"kind":"(run","stamp|bundle","system)":"#),
    (
        r"test\.toml",
        r"(version = \d+\n)?system = .*\nworkload = .*\nnemesis = ",
    ),
    (r"(results|crash)\.json", r#"\{\s*"ordeal": ?\d"#),
    (r"trials\.jsonl", r#"\{"settings":\[.*"programs":\{"#),
    (r"(report|messages|hunt)\.html", PAGE),
    (r"over-time\.svg", r#"<svg [^>]*class="overview""#),
    (
        r"junit\.xml",
        r#"<\?xml .*\n<testsuites tests=.*\n<testsuite name=.*\n<properties>\n<[p/]"#,
    ),
    (r"summary\.md", r"### (✅|❌|⚠️) "),
    (r"script-\d+\.json", r#"\{\s*"rounds":"#),
    (r"(history|knossos)\.edn", r"; ordeal \{"),
    (r"results\.edn", r#"\{:again ""#),
    (r"hunt\.json", r#"\{\s*"system":.*\s*"seed":.*\s*"verdict":"#),
    (r"(hunt|soak)\.md", r"### (Hunt in |.*: \d+ runs? in )"),
    (r"(soak|matrix)\.json", r#"\{\s*("test":.*\s*"tally"|"cells"):"#),
    (r"matrix\.md", r"\| system \| workload \|"),
    (r"functions\.json", r#"\{"version":\d+,"pattern":"#),
    (r"job\.json", r#"\{"name":"[^"]*","context":"#),
    (r"image\.sha256", r"\S+$"),
];
const PAGE: &str = r#"<!doctype html>\n(.*\n){1,9}<title>.*\n<link rel="icon" href="data:,">\n<style>"#;
/// The number of bytes in which a signature is looked for.
const HEAD: u64 = 16 << 10;

/// The files whose signatures mark their folder. A history is no mark, because users' own harnesses write that format.
const MARKS: [&str; 5] = [
    "origin.json",
    "test.toml",
    "results.json",
    "crash.json",
    "trials.jsonl",
];

/// The paths of the other files and folders in a marked folder, except for [`TREES`].
const PARTS: &str = r"(?x)
    (history|responses|recording)\.jsonl | (plan|workload|control|contrast|simulation|cluster|replay|untried-holds|kinds)\.json
    | (clients|commands|cleanup|watchdog)\.log | nemesis\.journal | control\.sock | cleanup\.sh | docker-compose\.yml
    | disks\.bin | traffic\.pcapng | calls\.txt | (redacted|arguments)\.list | (unchecked-|\.ordeal-)[\w.]+
    | runs | plans | started(/\d+\.json)? | crash(/began|/share|/[^/]+-crash(-bug-[^/]+)?)? | replays
    | reduced(/experiments\.jsonl|/(reduced|finding)\.json|/runs(/candidate[-\d]*\.json)?)?";
/// The folders of a run in which files may have any name. A node's folder with another name has a `node.log`.
const TREES: &str = r"n\d+|client|helper|workload|guest|findings|after-exec|control|2";
/// The name of a run's folder, or of a hunt that ran in a pod.
const RUN: &str = r"\d{8}T\d{6}\.\d{3}Z(-\d+)?|seed-\d+(-\d+)?";

/// The error for a file that Ordeal would have to replace.
#[derive(Debug, thiserror::Error)]
#[error("{} is in the way, and Ordeal did not make it: move it, or choose another directory", .0.display())]
pub struct InTheWay(PathBuf);

/// Whether Ordeal made the file, link or folder at `path`. A folder of Ordeal's may still contain the user's files.
pub fn is_ours(path: &Path) -> bool {
    static PATTERNS: LazyLock<[Regex; 4]> =
        LazyLock::new(|| [PARTS, RUN, r"(latest|current)(\.\d+)?", TREES].map(whole));
    let [parts, run, link, tree] = &*PATTERNS;
    let is_named = |path: &Path, pattern: &Regex| pattern.is_match(&name_of(path));
    let Ok(metadata) = path.symlink_metadata() else {
        return false;
    };
    if metadata.is_symlink() && is_named(path, link) {
        return path
            .read_link()
            .is_ok_and(|it| it.is_relative() && is_named(&it, run));
    }
    if metadata.is_dir() && is_named(path, run) && is_marked(path) {
        return true;
    }
    if let Some(is_signed) = is_signed(path) {
        return is_signed;
    }
    let Some(home) = path.ancestors().skip(1).find(|it| is_marked(it)) else {
        return false;
    };
    let place = path.strip_prefix(home).unwrap_or(path);
    let top = home.join(place.iter().next().unwrap_or_default());
    let is_tree = is_named(&top, tree) || top.join("node.log").is_file();
    if is_tree && is_named(home, run) && top.is_dir() && !top.is_symlink() {
        // A file that is newer than the run's results was put there by the user.
        let modified = |name| home.join(name).metadata().ok()?.modified().ok();
        let ended = modified("results.json").or_else(|| modified("crash.json"));
        return metadata.is_dir() || ended.is_none() || metadata.modified().ok() <= ended;
    }
    !metadata.is_symlink() && parts.is_match(&place.to_string_lossy())
}

fn is_marked(folder: &Path) -> bool {
    MARKS
        .iter()
        .any(|name| is_signed(&folder.join(name)) == Some(true))
}

/// Whether `path` is a regular file with the signature that its name requires. `None` if the name has no signature.
fn is_signed(path: &Path) -> Option<bool> {
    static PATTERNS: LazyLock<[(Regex, Regex); SIGNATURES.len()]> = LazyLock::new(|| {
        SIGNATURES.map(|(name, start)| {
            (
                whole(name),
                Regex::new(&format!("^{start}")).expect("a valid pattern"),
            )
        })
    });
    let name = name_of(path);
    let (_, start) = PATTERNS.iter().find(|(pattern, _)| pattern.is_match(&name))?;
    let mut head = Vec::new();
    let is_read = path.symlink_metadata().is_ok_and(|it| it.is_file())
        && File::open(path)
            .and_then(|it| it.take(HEAD).read_to_end(&mut head))
            .is_ok();
    Some(is_read && start.is_match(&String::from_utf8_lossy(&head)))
}

fn whole(pattern: &str) -> Regex {
    Regex::new(&format!("^(?:{pattern})$")).expect("a valid pattern")
}

fn name_of(path: &Path) -> std::borrow::Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}

/// Fails if something that Ordeal did not make is at `path`.
pub fn require_free(path: &Path) -> Result<(), InTheWay> {
    // In this order, because a parallel run may remove its link at any time.
    match is_ours(path) || path.symlink_metadata().is_err() || is_ours(path) {
        true => Ok(()),
        false => Err(InTheWay(path.to_owned())),
    }
}

/// Prepares a folder that the user named, for a command that writes `names` in it. Returns its canonical path.
pub fn claim(folder: &Path, names: &[&str]) -> Result<PathBuf> {
    let is_empty =
        |path: &PathBuf| !path.is_symlink() && path.read_dir().is_ok_and(|mut it| it.next().is_none());
    let mut paths = names
        .iter()
        .map(|name| folder.join(name))
        .filter(|it| !is_empty(it));
    paths.try_for_each(|path| require_free(&path))?;
    let created =
        fs::create_dir_all(folder.with_file_name("")).and_then(|()| private().recursive(true).create(folder));
    created.and_then(|()| folder.canonicalize()).with_context(|| {
        format!(
            "cannot create {} (choose another directory with --out)",
            folder.display()
        )
    })
}

/// Creates folders that only their owner can open.
pub fn private() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// Removes what Ordeal made at and below `path`. Anything else stays, with the folders that lead to it.
pub fn remove(path: &Path) {
    // All are judged first, because the marks are among them.
    for path in ours_below(path) {
        // What cannot be removed only takes up space.
        let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir(&path));
    }
}

/// The paths that Ordeal made at and below `path`, each folder after its contents.
fn ours_below(path: &Path) -> Vec<PathBuf> {
    if !is_ours(path) {
        return Vec::new();
    }
    let entries = (!path.is_symlink()).then(|| fs::read_dir(path).ok()).flatten();
    let below = entries
        .into_iter()
        .flatten()
        .flatten()
        .flat_map(|it| ours_below(&it.path()));
    below.chain([path.to_owned()]).collect()
}

/// Atomically replaces `path` by the file or link that `create` makes at a temporary path.
pub(super) fn replace(path: &Path, create: impl FnMut(&Path) -> io::Result<()>) -> Result<()> {
    if path.is_symlink() || is_signed(path).is_some() {
        require_free(path)?;
    }
    let folder = std::path::absolute(path)?.with_file_name("");
    let aside = tempfile::Builder::new()
        .prefix(".ordeal-")
        .make_in(folder, create);
    let replaced = aside.and_then(|aside| Ok(aside.persist(path)?));
    replaced.with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::time::{Duration, SystemTime};

    use super::*;

    const STAMP: &str = "20261229T150452.728Z";
    const RESULTS: &str = r#"{"ordeal": 1, "valid": true}"#;

    fn write(folder: &Path, files: &[(&str, &str)]) {
        for (name, text) in files {
            fs::create_dir_all(folder.join(name).with_file_name("")).expect("made");
            fs::write(folder.join(name), text).expect("written");
        }
    }

    #[test]
    fn removal_spares_the_users_files_in_a_run() {
        let root = tempfile::tempdir().expect("a folder");
        let run = root.path().join(STAMP);
        let ours = [
            ("n1/data/log", ""),
            ("history.jsonl", ""),
            ("results.json", RESULTS),
        ];
        let theirs = [
            ("notes.txt", ""),
            ("summary.md", "# Mine"),
            ("plots/plan.json", ""),
            ("n1/notes.txt", ""),
        ];
        write(&run, &ours);
        write(&run, &theirs);
        let later = SystemTime::now() + Duration::from_secs(1);
        File::open(run.join("n1/notes.txt"))
            .and_then(|it| it.set_modified(later))
            .expect("dated");
        write(root.path(), &[("outside/node.log", "")]);
        symlink("../outside", run.join("n2")).expect("linked");
        remove(&run);
        assert_eq!(ours.map(|(name, _)| run.join(name).exists()), [false; 3]);
        assert_eq!(theirs.map(|(name, _)| run.join(name).exists()), [true; 4]);
        assert!(run.join("n2/node.log").exists());
    }

    #[test]
    fn a_run_needs_both_its_mark_and_its_name() {
        let root = tempfile::tempdir().expect("a folder");
        for (name, results, is_removed) in [
            (STAMP, RESULTS, true),
            (STAMP, r#"{"accuracy": 0.9}"#, false),
            ("renamed", RESULTS, false),
        ] {
            let run = root.path().join(name);
            write(
                &run,
                &[("results.json", results), ("history.jsonl", r#"{"ordeal":1}"#)],
            );
            remove(&run);
            assert_eq!(!run.exists(), is_removed, "{name}: {results}");
            assert_eq!(!run.join("history.jsonl").exists(), is_removed);
        }
    }

    #[test]
    fn only_links_to_runs_are_ours() {
        let root = tempfile::tempdir().expect("a folder");
        for (name, target, expected) in [
            ("latest", format!("t/{STAMP}"), true),
            ("current.2", format!("t/{STAMP}-1"), true),
            ("current", "releases/v2".to_owned(), false),
            ("latest.txt", format!("t/{STAMP}"), false),
        ] {
            symlink(target, root.path().join(name)).expect("linked");
            assert_eq!(is_ours(&root.path().join(name)), expected, "{name}");
        }
    }

    #[test]
    fn every_released_file_is_recognised() {
        let root = tempfile::tempdir().expect("a folder");
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ci/released/data");
        for name in [
            "hunt",
            "hunt-lists",
            "hunt-storms",
            "life-finding",
            "run-valid",
            "exercise-script",
        ] {
            let mut tar = std::process::Command::new("tar");
            tar.arg("-xf").arg(data.join(format!("{name}.tar.gz")));
            assert!(tar.current_dir(&root).status().expect("tar").success());
        }
        let files = crate::record::system_files::files_in(root.path()).expect("listed");
        let signed = Vec::from_iter(files.iter().filter_map(|it| Some((it, is_signed(it)?))));
        assert!(signed.iter().any(|(path, _)| path.ends_with("hunt.html")));
        for (path, is_signed) in signed {
            assert!(is_signed, "{}", path.display());
        }
    }
}

//! `workloads bundle`: copies the files of runs into a size-limited directory, from which they can be replayed.
//!
//! Files are added in a fixed order: small, informative ones first. A file that does not fit is
//! dropped entirely and reported, because a silently truncated history could be mistaken for a complete one.

mod contents;
mod links;
mod review;
mod system;
mod usage;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use ordeal_judge::Control;
use ordeal_model::origin::packed_name;
use ordeal_model::{STAND_IN, Secrets, Text, suspects};
use ordeal_runner::latest;

use super::{Found, Severity, runs};
use contents::{Contents, Kind, ORDER, Source};
use review::Review;

/// The file that lists what the bundle includes and omits.
const LIST: &str = "bundle.txt";
/// The space reserved for that list, in bytes.
const LIST_ROOM: u64 = 64 * 1024;
/// The maximum number of files named as kept or as dropped; the rest are only counted.
const LISTED: usize = 200;
/// The most lines about files to review that are printed. The list has all of them.
const PRINTED: usize = 40;

/// Flags of `bundle`.
#[derive(Debug, Clone, Args)]
pub(crate) struct BundleArgs {
    /// Directories of runs, or results directories
    #[arg(default_values_os_t = [latest()], value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Directory to create
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Size limit, such as 500kB, 25MB or 1GB
    #[arg(long, default_value = "25MB", value_parser = size, value_name = "SIZE")]
    pub cap: u64,
}

/// The names and sizes of the files that were kept and dropped.
#[derive(Debug, Default)]
struct Tally {
    kept: Vec<(String, u64)>,
    dropped: Vec<(String, u64)>,
    notes: BTreeSet<String>,
}

/// Copies the files of runs, worst run first, and reports those that did not fit.
pub(crate) fn bundle(args: &BundleArgs, has_traffic: bool) -> Result<()> {
    let given = runs(&args.paths)?;
    let out = &args.out;
    if fs::read_dir(out).is_ok_and(|mut entries| entries.next().is_some()) {
        bail!(
            "{} is not empty: remove it, or choose another directory with --out",
            out.display()
        );
    }
    fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    let mut left = args.cap.saturating_sub(LIST_ROOM);
    let mut tally = Tally::default();
    let mut review = Review::default();
    let (mut runs, mut contents) = (Vec::new(), Vec::new());
    // What one run shows to be a secret is replaced in all of them.
    let mut secrets = ordeal_model::all_secrets().clone();
    for run in given {
        // The evidence of a control's finding is in the control's own folder.
        let folder = run.path.clone();
        let control = Control::failed_run(&folder).map(Found::at).transpose()?;
        for run in control.into_iter().chain([run]) {
            let mut files = Contents::of(&run, &folder, secrets)?;
            secrets = std::mem::take(&mut files.secrets);
            if has_traffic {
                files.add_traffic(&run.path);
            }
            contents.push(files);
            runs.push(run);
        }
    }
    let mut hunts = Vec::new();
    for path in &args.paths {
        let hunt = Contents::of_hunt(&path.canonicalize()?);
        if hunts.iter().all(|other: &Contents| other.place != hunt.place) {
            hunts.push(hunt);
        }
    }
    let mut groups = Vec::new();
    for hunt in &hunts {
        groups.extend(
            hunt.groups
                .iter()
                .map(|(kind, group)| ((false, *kind), hunt, group)),
        );
    }
    for (run, contents) in runs.iter().zip(&contents) {
        tally.notes.extend(contents.notes.iter().cloned());
        // The system files of a campaign's valid runs must not displace anything of its failed runs.
        let is_last = |kind| kind == Kind::System && run.severity() == Severity::Valid;
        groups.extend(
            contents
                .groups
                .iter()
                .map(|(kind, group)| ((is_last(*kind), *kind), contents, group)),
        );
    }
    groups.sort_by_key(|(order, ..)| *order);
    let mut pages = Vec::new();
    for ((is_last, kind), run, group) in groups {
        let is_users = matches!(kind, Kind::System | Kind::Large | Kind::CrashState | Kind::Log);
        // The list of files to review is never cut short, so it counts against the cap.
        let listing = |name: &Path| u64::from(is_users) * Review::cost(&run.place.join(packed_name(name)));
        let sizes = group.iter().map(|(name, source)| source.size() + listing(name));
        let may_fit = group.len() == 1 || sizes.sum::<u64>() <= left;
        for (name, source) in group {
            let room = left.checked_sub(listing(name)).filter(|_| may_fit);
            let name = run.place.join(packed_name(name));
            let copied = room.map(|room| copy(source, &out.join(&name), kind, &secrets, room));
            let name = name.display().to_string();
            match copied.transpose()?.flatten().zip(room) {
                Some((size, room)) => {
                    left = room - size;
                    if is_users {
                        review.add(&name);
                    }
                    if matches!(kind, Kind::Report | Kind::Traffic) && name.ends_with(".html") {
                        pages.push(out.join(&name));
                    }
                    tally.kept.push((name, size));
                }
                None => {
                    if !is_last && matches!(kind, Kind::System | Kind::Large) {
                        tally.notes.insert(format!(
                            "{name} is left out, but a replay needs it; increase --cap"
                        ));
                    }
                    tally.dropped.push((name, source.size()));
                }
            }
        }
    }
    for page in &pages {
        links::remove_broken(page).with_context(|| format!("cannot pack {}", page.display()))?;
    }
    for run in &contents {
        // Links are left to a replay, because an upload would follow them.
        for attributes in run.attributes.iter().filter(|it| it.link.is_none()) {
            attributes.packed().restore(&out.join(&run.place))?;
        }
    }
    let text = tally.text(args.cap);
    fs::write(out.join(LIST), text.clone() + &review.text(usize::MAX))
        .with_context(|| format!("cannot write {}", out.join(LIST).display()))?;
    nemesis::say!(
        "{}{}",
        text.split("\ndropped (").next().unwrap_or_default(),
        review.text(PRINTED)
    );
    nemesis::say!(
        "written to {}; read the files before you publish them",
        out.display()
    );
    for (name, size) in tally.dropped.iter().take(LISTED) {
        nemesis::say!("dropped, does not fit --cap: {name} ({})", human(*size));
    }
    Ok(())
}

impl Source {
    fn size(&self) -> u64 {
        match self {
            Self::Text(text) => text.len() as u64,
            Self::File(path) | Self::Compressed(path) | Self::Exact(path) => {
                path.metadata().map_or(0, |it| it.len())
            }
        }
    }

    fn write(&self, sink: &mut dyn Write, redact: &dyn Fn(&str) -> String) -> io::Result<()> {
        let lines = |path: &Path, sink: &mut dyn Write| {
            let (mut file, mut sink, mut line) = (
                BufReader::new(File::open(path)?),
                BufWriter::new(sink),
                Vec::new(),
            );
            while file.read_until(b'\n', &mut line)? > 0 {
                for chunk in line.utf8_chunks() {
                    sink.write_all(redact(chunk.valid()).as_bytes())?;
                    sink.write_all(chunk.invalid())?;
                }
                line.clear();
            }
            sink.flush()
        };
        match self {
            Self::Text(text) => sink.write_all(redact(text).as_bytes()),
            Self::File(path) => lines(path, sink),
            Self::Compressed(path) => {
                let mut packer = GzEncoder::new(sink, Compression::default());
                lines(path, &mut packer).and_then(|()| packer.try_finish())
            }
            Self::Exact(path) => io::copy(&mut File::open(path)?, sink).map(drop),
        }
    }
}

impl Tally {
    fn text(&self, cap: u64) -> String {
        let sum: u64 = self.kept.iter().map(|(_, size)| size).sum();
        let mut text = format!(
            "bundle: {} files, {} of at most {}, {} dropped\n\nFiles are added by kind, and within a kind from the worst run to the best. The kinds, in order: {ORDER}.\n",
            self.kept.len(),
            human(sum),
            human(cap),
            self.dropped.len(),
        );
        text.extend(
            self.notes
                .iter()
                .take(LISTED)
                .map(|note| format!("note: {note}\n")),
        );
        for (title, files) in [
            ("kept", &self.kept),
            ("dropped (uncompressed size)", &self.dropped),
        ] {
            text.push_str(&format!("\n{title}:\n"));
            for (name, size) in files.iter().take(LISTED) {
                text.push_str(&format!("  {:>10}  {name}\n", human(*size)));
            }
            if files.len() > LISTED {
                text.push_str(&format!("  and {} more\n", files.len() - LISTED));
            }
        }
        text
    }
}

/// Writes a file, and returns its size. Returns `None` if it needs more than `room`.
fn copy(source: &Source, to: &Path, kind: Kind, secrets: &Secrets, room: u64) -> Result<Option<u64>> {
    let failed = || format!("cannot pack {}", to.display());
    let folder = to.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(folder).with_context(failed)?;
    let mut sink = Capped {
        file: File::create_new(to).with_context(failed)?,
        written: 0,
        room,
    };
    let redact = |text: &str| match kind {
        Kind::Log => {
            let line = secrets.replace(text, Text::Store);
            suspects(&line).fold(line.to_string(), |line, word| line.replace(word, STAND_IN))
        }
        Kind::History => secrets.replace_in_json(text, Text::History),
        Kind::Results | Kind::Report | Kind::CrashState => secrets.replace_in_report(to, text),
        _ => secrets.replace(text, Text::Prose).into_owned(),
    };
    match source.write(&mut sink, &redact) {
        Ok(()) => Ok(Some(sink.written)),
        Err(error) if error.kind() == ErrorKind::QuotaExceeded => {
            fs::remove_file(to).with_context(failed)?;
            // This succeeds only if the directory is empty, that is, if nothing else in it was kept.
            let _ = fs::remove_dir(folder);
            Ok(None)
        }
        Err(error) => Err(error).with_context(failed),
    }
}

/// A writer that fails if the file would exceed `room` bytes.
struct Capped {
    file: File,
    written: u64,
    room: u64,
}

impl Write for Capped {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.written + bytes.len() as u64 > self.room {
            return Err(ErrorKind::QuotaExceeded.into());
        }
        let written = self.file.write(bytes)?;
        self.written += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// `500kB`, `25MB`, `1GB`, or plain bytes.
fn size(text: &str) -> Result<u64, String> {
    match units::size(text)? {
        bytes if bytes >= 2 * LIST_ROOM => Ok(bytes),
        _ => Err(format!("the minimum is {}", human(2 * LIST_ROOM))),
    }
}

fn human(bytes: u64) -> String {
    match bytes {
        0..1000 => format!("{bytes} B"),
        1000..1_000_000 => format!("{:.1} kB", bytes as f64 / 1e3),
        _ => format!("{:.1} MB", bytes as f64 / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    const RESULTS: &str = r#"{"valid": VALID, "sentence": "s", "test": "t", "again": "", "doubts": [],
        "anomalies": [], "analysis": {}}"#;

    /// Incompressible bytes.
    fn noise(length: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let next = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 56) as u8
        };
        std::iter::repeat_with(next).take(length).collect()
    }

    fn run(store: &Path, name: &str, valid: &str) -> PathBuf {
        let run = store.join("t").join(name);
        fs::create_dir_all(run.join("n1")).expect("made");
        for (file, bytes) in [
            ("test.toml", b"system = \"kvnode\"".to_vec()),
            ("results.json", RESULTS.replace("VALID", valid).into_bytes()),
            ("report.html", noise(100_000)),
            ("history.jsonl", vec![b'x'; 3_000_000]),
            ("n1/node.log", noise(100_000)),
            ("n1/data", noise(10)),
        ] {
            fs::write(run.join(file), bytes).expect("written");
        }
        run
    }

    fn bundled(store: &Path, out: &Path, cap: &str) -> Vec<String> {
        let args = BundleArgs {
            paths: vec![store.to_owned()],
            out: out.to_owned(),
            cap: size(cap).expect("a size"),
        };
        bundle(&args, false).expect("bundled");
        let mut names = Vec::new();
        let mut folders = vec![out.to_owned()];
        let mut sum = 0;
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).expect("listed") {
                let entry = entry.expect("an entry");
                if entry.file_type().expect("a type").is_dir() {
                    folders.push(entry.path());
                } else {
                    sum += entry.metadata().expect("its size").len();
                    let path = entry.path();
                    let name = path.strip_prefix(out).expect("inside");
                    names.push(name.display().to_string());
                }
            }
        }
        assert!(sum <= args.cap, "{sum} bytes: {names:?}");
        names.sort();
        names
    }

    #[test]
    fn everything_fits_or_is_said_to_be_dropped_from_the_end_of_the_order() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = folder.path().join("store");
        run(&store, "1", "true");
        let illegal = run(&store, "2", "false");
        fs::create_dir(illegal.join("reduced")).expect("made");
        for name in ["plan.json", "candidate.json"] {
            fs::write(illegal.join("reduced").join(name), "{}").expect("written");
        }
        std::os::unix::fs::symlink(&illegal, store.join("latest")).expect("linked");
        let all = bundled(&store, &folder.path().join("all"), "25MB");
        let wanted = [
            "origin.json",
            "issue.md",
            "results.json",
            "test.toml",
            "report.html",
            "history.jsonl.gz",
            "n1/node.log.gz",
        ];
        let mut expected: Vec<String> = ["1", "2"]
            .iter()
            .flat_map(|run| wanted.iter().map(move |name| format!("t/{run}/{name}")))
            .chain([LIST.to_owned(), "t/2/reduced/plan.json".to_owned()])
            .collect();
        expected.sort();
        assert_eq!(all, expected);

        let mut history = String::new();
        let packed = File::open(folder.path().join("all/t/2/history.jsonl.gz")).expect("opened");
        flate2::read::GzDecoder::new(packed)
            .read_to_string(&mut history)
            .expect("unpacked");
        assert_eq!(history.len(), 3_000_000);

        // Both reports fit, and the log of the invalid run, but not that of the other one.
        let out = folder.path().join("some");
        let some = bundled(&store, &out, "400kB");
        expected.retain(|name| name != "t/1/n1/node.log.gz");
        assert_eq!(some, expected);
        let list = fs::read_to_string(out.join(LIST)).expect("read");
        let (kept, dropped) = list.split_once("dropped (").expect("both parts");
        assert!(
            kept.contains("t/2/n1/node.log.gz") && dropped.contains("100.0 kB  t/1/n1/node.log.gz"),
            "{list}"
        );

        // Only the invalid run's report is kept; smaller files after it still fit.
        let few = bundled(&store, &folder.path().join("few"), "180kB");
        assert!(
            few.contains(&"t/2/report.html".to_owned()) && !few.contains(&"t/1/report.html".to_owned()),
            "{few:?}"
        );
        assert!(few.contains(&"t/1/history.jsonl.gz".to_owned()), "{few:?}");
    }

    /// Bundles an invalid run whose node runs `command` in a project with `files`. Returns the run's folder in the bundle.
    fn bundled_project(root: &Path, command: &str, files: &[(&str, &str)]) -> PathBuf {
        let run = run(&root.join("store"), "1", "false");
        fs::write(run.join("history.jsonl"), "").expect("written");
        fs::write(
            run.join("test.toml"),
            format!("system = '{}/s.toml'", root.display()),
        )
        .expect("written");
        fs::write(root.join("s.toml"), format!("node.shell = '{command}'")).expect("written");
        for (name, text) in files {
            fs::create_dir_all(root.join(name).with_file_name("")).expect("made");
            fs::write(root.join(name), text).expect("written");
        }
        bundled(&run, &root.join("out"), "1MB");
        root.join("out/t/1")
    }

    fn text_of(path: PathBuf) -> String {
        fs::read_to_string(path).expect("read")
    }

    #[test]
    fn only_used_scripts_are_packed_and_missing_data_is_reported() {
        let root = tempfile::tempdir().expect("a folder");
        let files = [
            (
                "main.py",
                "from lib import x\n# see deploy.py\ndeploy = open('schema.sql')",
            ),
            ("lib/__init__.py", ""),
            ("lib/x.py", "enqueue('tasks.send')"),
            ("tasks.py", ""),
            ("deploy.py", ""),
            ("other/__init__.py", ""),
            ("schema.sql", ""),
        ];
        let run = bundled_project(root.path(), "python3 main.py", &files);
        let packed = files.map(|(name, _)| run.join("system").join(name).exists());
        assert_eq!(packed, [true, true, true, true, false, false, false]);
        assert!(
            text_of(run.join("../../bundle.txt"))
                .contains("schema.sql is left out, but a replay may need it")
        );
    }

    #[test]
    fn failed_control_and_log_sizes_are_packed_but_not_replays() {
        let root = tempfile::tempdir().expect("a folder");
        run(&root.path().join("store/t/1/control"), "2", "false");
        let control = Control::Failed {
            finding: serde_json::from_str(r#"{"signature": "crash"}"#).expect("a finding"),
            folder: "control/t/2".into(),
        };
        let control = serde_json::to_string(&control).expect("JSON");
        let files = [
            ("store/t/1/control.json", control.as_str()),
            ("store/t/1/control/t/2/history.jsonl", ""),
            ("store/t/1/n1/log-sizes.txt", "0 0"),
            ("store/t/1/findings/1/replays/1/report.html", ""),
        ];
        let run = bundled_project(root.path(), "true", &files);
        assert!(
            Control::failed_run(&run)
                .expect("packed")
                .join("history.jsonl.gz")
                .exists()
        );
        assert!(run.join("n1/log-sizes.txt.gz").exists() && !run.join("findings/1/replays").exists());
    }

    #[test]
    fn report_links_only_to_packed_files() {
        let root = tempfile::tempdir().expect("a folder");
        let kept = r##"<a href="#top">top</a> <a href="./results.json">results</a>"##;
        let page = format!(r#"<a href="messages.html">diagram</a>, <a href="./n1/node.log">log</a>, {kept}"#);
        let files = [
            ("store/t/1/report.html", page.as_str()),
            ("store/t/1/messages.html", ""),
        ];
        let run = bundled_project(root.path(), "true", &files);
        assert_eq!(text_of(run.join("report.html")), format!("diagram, log, {kept}"));
    }

    #[test]
    fn virtual_environment_is_a_requirement() {
        use ordeal_model::origin::confirm_programs;
        let root = tempfile::tempdir().expect("a folder");
        let files = [
            ".venv/pyvenv.cfg",
            ".venv/bin/python",
            ".venv/lib/python3.9/site-packages/rq-3.1.dist-info/RECORD",
        ];
        let run = bundled_project(
            root.path(),
            "{here}/.venv/bin/python",
            &files.map(|name| (name, "")),
        );
        assert!(!run.join("system/.venv").exists());
        assert_eq!(
            text_of(run.join("system/venv.requirements.txt")),
            "# python3.9\nrq==3.1\n"
        );
        confirm_programs(&run, "", true).expect("allowed");
        assert!(run.join("system/.venv/bin/python").exists());
    }

    #[test]
    fn logged_password_and_suspected_one_are_removed() {
        let root = tempfile::tempdir().expect("a folder");
        let log = "opening pg://app:app@db\nlock token=17\nlogin with hunter22\n";
        let files = ["store/t/1/n1/node.log", "store/t/1/report.html"].map(|name| (name, log));
        let run = bundled_project(root.path(), "true", &files);
        assert_eq!(
            text_of(run.join("report.html")),
            log.replace(":app@", ":REDACTED@").replace("hunter22", "REDACTED")
        );
    }

    #[test]
    fn saved_disk_loses_only_its_files_with_credentials() {
        let root = tempfile::tempdir().expect("a folder");
        let files = [
            (".env", "API_TOKEN=MadeUp1aQ7zK2mX9", false),
            (".ssh/id_rsa", "MadeUp2", false),
            ("cluster.keyfile", "MadeUp3", false),
            ("config.yaml", "password: MadeUp4", false),
            ("table", "\0\x01MadeUp1aQ7zK2mX9\0", false),
            ("wal", "\0\x01pg://app:MadeUp5@db\0", false),
            ("secrets.json", "", true),
            ("locks", "\0\x01lock token=17\0", true),
            ("main.py", "password = args.password", true),
            ("node-id", "Zq81hhT2Zq81hhT2Zq81", false),
        ];
        let names = files.map(|(name, ..)| format!("store/t/1/findings/1/n1/data/{name}"));
        let written = Vec::from_iter(
            names
                .iter()
                .zip(files)
                .map(|(name, file)| (name.as_str(), file.1)),
        );
        let run = bundled_project(root.path(), "true", &written);
        let list = text_of(run.join("../../bundle.txt"));
        for (name, text, is_packed) in files {
            let name = format!("findings/1/n1/data/{name}");
            let packed = fs::read_to_string(run.join(&name)).ok();
            assert_eq!(packed.as_deref(), is_packed.then_some(text), "{name}");
            assert_eq!(
                list.contains(&format!("{name} is left out")),
                !is_packed,
                "{list}"
            );
        }
    }

    #[test]
    fn names_that_artifacts_refuse_are_escaped_and_restored() {
        use ordeal_model::files_in;
        use ordeal_model::origin::confirm_programs;
        let root = tempfile::tempdir().expect("a folder");
        let disk = "findings/1/n1/data";
        let names = ["12:00/a?", "12%3A00/a?", "\"<>|*\r\n", "plain"];
        let paths = names.map(|name| format!("store/t/1/{disk}/{name}"));
        let written = Vec::from_iter(paths.iter().map(String::as_str).zip(names));
        fs::create_dir_all(root.path().join(format!("store/t/1/{disk}/empty:"))).expect("made");
        let run = bundled_project(root.path(), "true", &written);
        for file in files_in(&run).expect("listed") {
            assert!(
                !file.to_string_lossy().contains(|c| "\":<>|*?\r\n".contains(c)),
                "{file:?}"
            );
        }
        assert!(run.join(disk).join("empty%3A").is_dir());
        for _ in 0..2 {
            confirm_programs(&run, "", true).expect("allowed");
            assert_eq!(names.map(|name| text_of(run.join(disk).join(name))), names);
            assert!(run.join(disk).join("empty:").is_dir());
            assert_eq!(fs::read_dir(run.join(disk)).expect("listed").count(), 5);
        }
    }

    #[test]
    fn a_folder_with_something_in_it_is_left_alone() {
        let folder = tempfile::tempdir().expect("a folder");
        let run = run(folder.path(), "1", "true");
        let args = BundleArgs {
            paths: vec![run.clone()],
            out: run,
            cap: 1_000_000,
        };
        let error = bundle(&args, false).expect_err("refused").to_string();
        assert!(error.contains("is not empty"), "{error}");
        let nowhere = BundleArgs {
            paths: vec![folder.path().join("nowhere")],
            ..args
        };
        let error = bundle(&nowhere, false).expect_err("refused").to_string();
        assert!(error.contains("no run found"), "{error}");
    }

    #[test]
    fn sizes_read_as_people_write_them() {
        let cases = [
            ("25MB", 25_000_000),
            ("500kB", 500_000),
            ("1GB", 1_000_000_000),
            ("200000", 200_000),
        ];
        for (text, bytes) in cases {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in [
            "",
            "MB",
            "0",
            "-1MB",
            "1 parsec",
            "99999999999999999999",
            "99999999999GB",
        ] {
            assert!(size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn every_packed_file_of_the_user_is_listed_for_review() {
        let root = tempfile::tempdir().expect("a folder");
        let names = Vec::from_iter((0..=LISTED).map(|number| format!("part-{number}.xml")));
        let on_disks = |name| ["n1", "n2"].map(|node| format!("store/t/1/findings/1/{node}/data/{name}"));
        let paths = Vec::from_iter(names.iter().flat_map(on_disks));
        let mut files = Vec::from_iter(paths.iter().map(|path| (path.as_str(), "")));
        files.push(("main.py", "password = 'MadeUp1aQ7zK2mX9'"));
        let list = text_of(bundled_project(root.path(), "python3 main.py", &files).join("../../bundle.txt"));
        let lines = Vec::from_iter(list.lines().filter(|line| line.starts_with("review ")));
        for name in names
            .iter()
            .map(String::as_str)
            .chain(["main.py", "s.toml", "node.log.gz"])
        {
            assert!(lines.iter().any(|line| line.contains(name)), "{name}: {list}");
        }
        assert!(
            lines.len() < 30 && list.contains("also in t/1/findings/1/n2/data/"),
            "{list}"
        );
        assert!(list.contains("may still hold secrets"), "{list}");
    }
}

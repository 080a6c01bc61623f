//! Selects the files of one run for a bundle, and writes those that only a bundle has.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::system::PortableSystem;
use super::usage::{LARGE, Usage, environment_of, requirements};
use crate::cli::ci::exploration;
use crate::cli::ci::{Found, Severity, indented};
use nemesis::os::shell::quoted;
use ordeal_judge::Finding;
use ordeal_model::origin::{Attributes, Origin, packed_name};
use ordeal_model::{
    STAND_IN, Secrets, SystemFiles, files_in, folders, is_separator, missing_paths, normalized, origin,
    program_copy, redacted, starts_key, suspects, traffic,
};
use ordeal_report::markdown;

/// Printable strings in a binary file are searched for credentials only if they have at least this many bytes.
const SHORTEST_PART: usize = 8;
/// Files in these folders are installed, and not the user's.
const INSTALLED: [&str; 8] = ["/bin", "/dev", "/etc", "/lib", "/proc", "/sbin", "/sys", "/usr"];

/// The kinds of file, in the order in which they are packed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Results,
    System,
    Report,
    History,
    CrashState,
    Log,
    Large,
    Traffic,
}

pub(super) const ORDER: &str =
    "results and settings, system files, reports, histories, crash states, logs, large system files, traffic";

pub(super) enum Source {
    Text(String),
    /// A text file, in which credentials are replaced.
    File(PathBuf),
    /// The same, compressed with gzip.
    Compressed(PathBuf),
    /// A file that is packed unmodified: a binary file, a large file, or a file on a node's saved disk. A credential in
    /// such a file cannot be redacted, so the whole file is left out if it contains one.
    Exact(PathBuf),
}

/// Files that are packed together or not at all, by their paths in the run's folder.
pub(super) type Group = Vec<(PathBuf, Source)>;

#[derive(Default)]
pub(super) struct Contents {
    /// The run's folder in the bundle: `<test>/<start>`, as in the results directory.
    pub(super) place: PathBuf,
    pub(super) groups: Vec<(Kind, Group)>,
    pub(super) attributes: Vec<Attributes>,
    pub(super) secrets: Secrets,
    /// What was left out or changed.
    pub(super) notes: BTreeSet<String>,
    /// The original of each virtual environment, by its place in the run's folder.
    environments: BTreeMap<PathBuf, PathBuf>,
}

impl Contents {
    /// `outermost` is the folder of the run, or of the run whose control it is. `secrets` are those known so far.
    pub(super) fn of(run: &Found, outermost: &Path, mut secrets: Secrets) -> Result<Self> {
        redacted::recall(&run.path, &mut secrets);
        let above = outermost.iter().count().saturating_sub(2).max(1);
        let mut contents = Self {
            place: packed_name(&PathBuf::from_iter(run.path.iter().skip(above))),
            secrets,
            ..Self::default()
        };
        contents.add_outputs(&run.path);
        let directory = origin::directory(&run.path).map_or_else(std::env::current_dir, Ok)?;
        let paths = contents.add_scripts(run, &directory)?;
        let system = contents.add_system(run, &directory).unwrap_or_else(|error| {
            contents
                .notes
                .insert(format!("{error:#}; give `replay` one with --system"));
            None
        });
        let states = folders(&run.path.join("findings"))
            .into_iter()
            .map(|it| (Kind::CrashState, it));
        let workload = Some((Kind::System, run.path.join("workload"))).filter(|(_, it)| it.is_dir());
        for (kind, folder) in states.chain(workload) {
            let mut group = contents
                .tree(&run.path, &folder)
                .with_context(|| format!("cannot read {}", folder.display()))?;
            if kind == Kind::System
                && let Ok(command) = program_copy::open(&run.path)
            {
                let files = BTreeSet::from_iter(files_in(&folder)?);
                let named =
                    BTreeSet::from_iter(command.words.iter().map(|word| normalized(&folder.join(word))));
                let usage = Usage::of(&named & &files, &command.words.into_iter().collect(), &files);
                group.retain(|(name, _)| usage.used.contains(&run.path.join(name)));
                let unused = &files - &usage.used;
                (contents.attributes)
                    .retain(|it| it.link.is_some() || !unused.contains(&run.path.join(&it.path)));
            }
            contents.groups.push((kind, group));
        }
        contents.search_for_credentials(run);
        let (files, environments) = (contents.attributes.clone(), contents.environments.clone());
        let names = (contents.groups.iter()).flat_map(|(_, group)| group.iter().map(|(name, _)| name));
        let renamed = (names.chain(files.iter().map(|it| &it.path)))
            .filter(|name| packed_name(name) != **name)
            .cloned()
            .collect();
        let mut written = vec![
            (
                origin::FILE,
                serde_json::to_string(&Origin::Bundle {
                    system,
                    files,
                    paths,
                    environments,
                    renamed,
                })?,
            ),
            ("issue.md", contents.issue(run)),
        ];
        if let Some(crash) = &run.crash {
            written.extend([
                ("summary.md", exploration::summary(crash)),
                ("junit.xml", exploration::junit(crash)),
            ]);
        }
        for (name, text) in written {
            contents
                .groups
                .retain(|(_, group)| group.iter().all(|(other, _)| other != Path::new(name)));
            contents
                .groups
                .push((Kind::Results, vec![(name.into(), Source::Text(text))]));
        }
        Ok(contents)
    }

    /// The report of the hunt in `folder`, if there is one.
    pub(super) fn of_hunt(folder: &Path) -> Self {
        let group = |(kind, name): (Kind, &str)| {
            let path = Some(folder.join(name)).filter(|it| it.is_file())?;
            Some((kind, vec![(name.into(), Source::File(path))]))
        };
        let files = [(Kind::Results, "hunt.md"), (Kind::Report, "hunt.json")];
        Self {
            place: packed_name(&Path::new("hunt").join(folder.file_name().unwrap_or_default())),
            groups: files.into_iter().filter_map(group).collect(),
            ..Self::default()
        }
    }

    /// Collects the secrets and the suspected ones in the commands and the files. Then leaves out each file that contains
    /// one but must not be modified.
    fn search_for_credentials(&mut self, run: &Found) {
        run.commands()
            .for_each(|it| drop(self.secrets.extract(Path::new(""), it)));
        let files = || {
            self.groups
                .iter()
                .flat_map(|(kind, group)| group.iter().map(move |file| (*kind, file)))
        };
        for (kind, (name, source)) in files() {
            let lines: Box<dyn Iterator<Item = String>> = match source {
                Source::Text(text) => Box::new(text.lines().map(str::to_owned)),
                Source::Compressed(path) | Source::File(path) if kind != Kind::Report => {
                    Box::new(lines_of(path))
                }
                // Skip executables, which contain strings such as `password=%s` that only look like credentials.
                Source::Exact(path) if !is_executable(path) => Box::new(printable_parts(path)),
                _ => continue,
            };
            for line in lines {
                self.secrets.learn(name, &line);
                // Ordeal's own files are full of ids and digests, and quote only errors that no log may have.
                let quoted = match kind {
                    Kind::Results => "",
                    Kind::History => line
                        .split_once("\"error\":")
                        .and_then(|it| it.1.split("\",\"").next())
                        .unwrap_or_default(),
                    _ => &line,
                };
                suspects(quoted).for_each(|word| self.secrets.suspect(name, quoted, word));
            }
        }
        files().for_each(|(_, (name, _))| self.secrets.allow(&self.place.join(name).to_string_lossy()));
        let left_out = BTreeSet::from_iter(files().filter_map(|(_, (name, source))| {
            let Source::Exact(path) = source else { return None };
            let is_executable = is_executable(path);
            let has_secret = |line: String| {
                starts_key(&line) && !is_executable || self.secrets.occur_in(&line, is_executable)
            };
            lines_of(path).any(has_secret).then(|| name.clone())
        }));
        for (_, group) in &mut self.groups {
            group.retain(|(name, _)| !left_out.contains(name));
        }
        left_out.iter().for_each(|name| self.leave_out(name));
    }

    fn leave_out(&mut self, name: &Path) {
        self.notes.insert(format!(
            "{} is left out, because it may hold credentials; a replay may need one of your own",
            name.display()
        ));
    }

    /// Adds the capture and its diagram as they are.
    pub(super) fn add_traffic(&mut self, run: &Path) {
        for name in [traffic::DIAGRAM, traffic::FILE] {
            let path = run.join(name);
            if path.symlink_metadata().is_ok_and(|it| it.is_file()) {
                self.groups
                    .push((Kind::Traffic, vec![(name.into(), Source::Exact(path))]));
                self.notes
                    .insert(format!("{name} is not searched for credentials"));
            }
        }
    }

    /// Adds what the run wrote. Only regular files count, since the system under test may leave anything.
    fn add_outputs(&mut self, run: &Path) {
        let entries = folders(run)
            .into_iter()
            .chain([run.to_owned()])
            .flat_map(fs::read_dir)
            .flatten()
            .flatten();
        let files = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
        for path in files.map(|entry| entry.path()).collect::<BTreeSet<_>>() {
            let name = path.strip_prefix(run).unwrap_or(&path).display().to_string();
            let kind = match name.as_str() {
                "summary.md" | "junit.xml" | "test.toml" => Kind::Results,
                "report.html" | "over-time.svg" => Kind::Report,
                "history.jsonl" | "calls.txt" => Kind::History,
                origin::FILE | "cluster.json" | "reduced/candidate.json" => continue,
                _ if name.ends_with(".log") || name.ends_with("/log-sizes.txt") => Kind::Log,
                _ if name.ends_with(".json") && !name.trim_start_matches("reduced/").contains('/') => {
                    Kind::Results
                }
                _ => continue,
            };
            let file = match kind {
                Kind::History | Kind::Log => ((name + ".gz").into(), Source::Compressed(path)),
                _ => (name.into(), Source::File(path)),
            };
            self.groups.push((kind, vec![file]));
        }
    }

    /// Adds the system file and what it names. Returns their value of `--system`, or `None` for a built-in system.
    fn add_system(&mut self, run: &Found, directory: &Path) -> Result<Option<String>> {
        let Some(file) = &run.file else { return Ok(None) };
        let system = PortableSystem::read(Path::new(file), run.variant.trim_start_matches(':'), directory)
            .with_context(|| format!("the system file {file} is not packed"))?;
        self.secrets.add(&system.password);
        for (name, value) in &system.named.env {
            self.secrets.add(value);
            self.notes.insert(format!(
                "the password in {name} is left out; set that variable to replay"
            ));
        }
        let name = self.add_used(
            &run.path,
            &system.named,
            &system.file.with_file_name(""),
            Some(&system.file),
        )?;
        self.add_file(&run.path, name(&system.file), &system.file, Some(&system.text))?;
        Ok(Some(format!("{}{}", name(&system.file).display(), run.variant)))
    }

    /// Adds the files that the commands of `crash --run` name. Returns the name of each one's copy.
    fn add_scripts(&mut self, run: &Found, directory: &Path) -> Result<BTreeMap<String, PathBuf>> {
        let missing = run
            .commands()
            .flat_map(missing_paths)
            .filter(|it| Path::new(it).starts_with(directory));
        self.notes
            .extend(missing.map(|it| format!("{it} does not exist, but a replay may need it")));
        let commands = run.commands();
        // They run in the simulated folder, so only an absolute path can name a file of the user's.
        let words = commands.flat_map(|it| it.split(is_separator).chain(it.split(['"', '\''])));
        let words: Vec<&str> = words.filter(|word| word.starts_with('/')).collect();
        let named = SystemFiles::find(&words.into(), "", directory, directory)?;
        let name = self.add_used(&run.path, &named, directory, None)?;
        Ok(named
            .unportable
            .into_iter()
            .map(|(word, path)| (word, name(&path)))
            .collect())
    }

    /// Adds those of the `named` files that are used, except the `system` file. Returns the place of a path in the bundle.
    fn add_used(
        &mut self,
        run: &Path,
        named: &SystemFiles,
        here: &Path,
        system: Option<&PathBuf>,
    ) -> Result<impl Fn(&Path) -> PathBuf + use<>> {
        let environments = BTreeSet::from_iter(named.direct.iter().filter_map(|it| environment_of(it, here)));
        let is_own =
            |file: &&PathBuf| !environments.iter().any(|it| file.starts_with(it)) && Some(*file) != system;
        // Compiled Python would keep the credentials of its source.
        let is_source = |file: &&PathBuf| !file.iter().any(|part| part == "__pycache__");
        let [direct, all] = [&named.direct, &named.files]
            .map(|files| BTreeSet::from_iter(files.iter().filter(is_own).filter(is_source).cloned()));
        let Usage { used, mentioned } = Usage::of(direct, &named.words, &all);
        let name = packed_names(&(&used | &environments), here);
        for file in &used {
            self.add_file(run, name(file), file, None)?;
        }
        let outside = named.words.iter().map(PathBuf::from).filter(|path| {
            path.is_absolute()
                && path.is_file()
                && !named.files.contains(path)
                && !INSTALLED.iter().any(|it| path.starts_with(it))
        });
        for file in mentioned.into_iter().chain(outside).filter(|it| is_own(&it)) {
            self.notes.insert(format!(
                "{} is left out, but a replay may need it",
                name(&file).display()
            ));
        }
        for environment in environments {
            let place = name(&environment);
            let list = origin::requirements_of(&place);
            self.notes.insert(format!(
                "a replay requires a virtual environment at {}, with the packages in {}",
                place.display(),
                list.display()
            ));
            self.groups.push((
                Kind::System,
                vec![(list, Source::Text(requirements(&environment)))],
            ));
            self.environments.insert(place, environment);
        }
        Ok(name)
    }

    /// Adds one of the user's files under `name`. `text` replaces its contents.
    fn add_file(&mut self, run: &Path, name: PathBuf, file: &Path, text: Option<&String>) -> Result<()> {
        let metadata = file.metadata()?;
        if run
            .join(origin::FILE)
            .metadata()
            .is_ok_and(|start| metadata.modified().ok() > start.modified().ok())
        {
            self.notes
                .insert(format!("{} has changed since the run began", name.display()));
        }
        let source = match text {
            Some(text) => Some(self.redacted(&name, text)),
            None => self.source(&name, file)?,
        };
        self.attributes
            .push(Attributes::of(&name, &file.canonicalize()?)?);
        let kind = if metadata.len() > LARGE {
            Kind::Large
        } else {
            Kind::System
        };
        self.groups
            .extend(source.map(|source| (kind, vec![(name, source)])));
        Ok(())
    }

    /// The files at and below `path`, in the folder `run`. Folders and links are recorded in `attributes`.
    fn tree(&mut self, run: &Path, path: &Path) -> Result<Group> {
        let (name, kind) = (path.strip_prefix(run)?, path.symlink_metadata()?.file_type());
        let mut group = Group::new();
        if name.starts_with("findings") && name.iter().nth(2).is_some_and(|it| it == "replays") {
            return Ok(group);
        }
        if kind.is_dir() {
            for entry in fs::read_dir(path)? {
                group.extend(self.tree(run, &entry?.path())?);
            }
        } else if kind.is_file() {
            group.extend(self.source(name, path)?.map(|source| (name.to_owned(), source)));
        }
        self.attributes.push(Attributes::of(name, path)?);
        Ok(group)
    }

    /// How to pack one of the user's files under `name`; `None` if it is a credential.
    fn source(&mut self, name: &Path, file: &Path) -> Result<Option<Source>> {
        if let Err(error) = fs::File::open(file) {
            self.notes
                .insert(format!("{} is left out: {error}", name.display()));
            return Ok(None);
        }
        let bytes = (file.metadata()?.len() <= LARGE)
            .then(|| fs::read(file))
            .transpose()?;
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        let known = text.as_deref().unwrap_or_default();
        // Keep an empty file even if its name suggests a credential. It contains no secret, and in a crash state the
        // empty file may itself be the evidence of the bug.
        if file.metadata()?.len() > 0 && self.secrets.add_file(name, known) {
            self.leave_out(name);
            return Ok(None);
        }
        // A node's disk is in findings/NUMBER/NODE/data.
        let is_on_disk = name.starts_with("findings") && name.iter().nth(3).is_some_and(|it| it == "data");
        Ok(Some(match text {
            Some(text) if !is_on_disk => self.redacted(name, &text),
            _ => Source::Exact(file.to_owned()),
        }))
    }

    fn redacted(&mut self, name: &Path, text: &str) -> Source {
        let redacted = self.secrets.extract(name, text);
        if redacted != text {
            self.notes.insert(format!(
                "{} has {STAND_IN} in place of some values, and may still hold secrets",
                name.display()
            ));
        }
        Source::Text(redacted)
    }

    /// The text of `issue.md`.
    fn issue(&self, run: &Found) -> String {
        let mut text = run.summary();
        // The summary ends with a command that works only where the run was.
        if let Some(command) = text
            .rfind("\n```sh\n")
            .filter(|_| run.severity() == Severity::Illegal)
        {
            text.truncate(command);
        }
        let versions =
            (run.results.iter().map(|it| &it.versions)).chain(run.crash.iter().map(|it| &it.versions));
        let versions = versions
            .flatten()
            .map(|(name, version)| format!("{}: {version}", name.replace("its ", "node program's ")));
        let packer = format!("packed by: Ordeal {}", env!("CARGO_PKG_VERSION"));
        for (title, lines) in [
            (
                "Experiments",
                Finding::explained(&run.path)
                    .map(|it| it.evidence)
                    .unwrap_or_default(),
            ),
            ("Versions", versions.chain([packer]).collect()),
            (
                "Differences from the original files",
                self.notes.iter().cloned().collect(),
            ),
        ] {
            if !lines.is_empty() {
                text += &format!("\n#### {title}\n\n");
                text.extend(lines.iter().map(|line| format!("- {}\n", markdown(line))));
            }
        }
        if let Some(results) = &run.results {
            let signatures = results
                .findings()
                .into_iter()
                .map(|it| format!("signature: {}", it.signature));
            text += &format!(
                "\n#### Test\n\n{}",
                indented(signatures.chain([format!("command: {}", results.again)]))
            );
        }
        if run.severity() == Severity::Illegal {
            text += &format!(
                "\n#### To reproduce\n\nRun this in the bundle's folder. It starts the packed programs, which \
                 `bundle.txt` lists.\n\n    workloads replay {} --run-program\n",
                quoted(&self.place.to_string_lossy())
            );
        }
        text
    }
}

fn is_executable(path: &Path) -> bool {
    let mut start = [0; 4];
    let read = fs::File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == *b"\x7fELF"
}

fn lines_of(path: &Path) -> impl Iterator<Item = String> + use<> {
    let lines = fs::File::open(path).map(|file| BufReader::new(file).split(b'\n').map_while(Result::ok));
    (lines.into_iter().flatten()).map(|line| String::from_utf8_lossy(&line).into_owned())
}

/// The printable strings of a possibly binary file. Lines are split at unprintable characters, because a whole line of a
/// binary file can be too long for the credential patterns.
fn printable_parts(path: &Path) -> impl Iterator<Item = String> + use<> {
    lines_of(path).flat_map(|line| {
        let parts = line
            .trim_matches('\0')
            .split(|c: char| c < ' ' && c != '\t' || c == char::REPLACEMENT_CHARACTER);
        Vec::from_iter(parts.filter(|it| it.len() >= SHORTEST_PART).map(str::to_owned))
    })
}

/// Maps a path to its place in `system/`, which stands for the deepest folder that holds `here` and all `files`.
fn packed_names(files: &BTreeSet<PathBuf>, here: &Path) -> impl Fn(&Path) -> PathBuf + use<> {
    let root = here
        .ancestors()
        .find(|folder| files.iter().all(|file| file.starts_with(folder)));
    let root = root.unwrap_or(here).to_owned();
    move |file| Path::new("system").join(file.strip_prefix(&root).unwrap_or(file))
}

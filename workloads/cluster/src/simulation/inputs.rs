//! What a guest sees of the host: Ordeal's programs and the system's folder at fixed paths, and a fixed environment.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use nemesis::FaultPlan;
use nemesis::os::search_path::path_folders;
use ordeal_model::{System, SystemFiles, shipped_text};
use regex_lite::{NoExpand, Regex};

use super::guest::{LATENCY, MARK};
use super::init::{BIN, Order, PLAN, STORE, TEMPORARY};

const SYSTEM: &str = "/run/ordeal/system";
const STANDARD_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const ENV: [(&str, &str); 5] = [
    (MARK, "1"),
    ("HOME", "/tmp"),
    ("LANG", "C.UTF-8"),
    ("PYTHONDONTWRITEBYTECODE", "1"),
    ("TZ", "UTC"),
];
/// The variables that are passed on. Without them, a guest might test another version of the store.
pub(super) const SEARCH_PATHS: [&str; 4] = ["CLASSPATH", "LD_LIBRARY_PATH", "NODE_PATH", "PYTHONPATH"];

#[derive(Default)]
pub struct Inputs {
    pub(super) order: Order,
    /// The host's path of each of the order's mounts.
    pub(super) sources: Vec<PathBuf>,
    /// The guest's value of `--system`.
    pub system_name: String,
    /// The user's value of it.
    given_name: String,
}

impl Inputs {
    /// `programs` are Ordeal's other programs that the run needs, by name.
    pub fn new(system: &System, name: &str, programs: Vec<(String, PathBuf)>) -> Result<Self> {
        let mut inputs = Self {
            given_name: name.to_owned(),
            ..Self::default()
        };
        let ourselves = ("workloads".to_owned(), std::env::current_exe()?);
        for (name, path) in [ourselves].into_iter().chain(programs) {
            inputs.mount(path, Path::new(BIN).join(name));
        }
        let variant = name
            .rsplit_once(':')
            .filter(|(_, variant)| !variant.contains('/'));
        let (base, variant) = variant.unwrap_or((name, ""));
        let text = match &system.file {
            Some(file) => std::fs::read_to_string(file)?,
            None => shipped_text(base).context("a system without a file")?.to_owned(),
        };
        let (document, directory) = (toml::Value::Table(text.parse()?), std::env::current_dir()?);
        let here = system.here.as_deref().unwrap_or(Path::new(SYSTEM));
        let named = SystemFiles::find(
            &document,
            variant,
            here,
            system.file.as_ref().map_or(here, |_| &directory),
        )?;

        let ours = |word: &&String| inputs.order.mounts.contains(&Path::new(BIN).join(word));
        let path = Vec::from_iter(path_folders().iter().map(|folder| directory.join(folder)));
        let path = needed_folders(&path, named.words.iter().filter(|word| !ours(word)));
        let mut needed = BTreeSet::from_iter(named.words.iter().map(PathBuf::from).chain(path.clone()));

        (inputs.system_name, inputs.order.directory) = (name.to_owned(), "/run/ordeal".into());
        if system.file.is_some() {
            let file = Path::new(base).file_name().unwrap_or_default();
            let stays_inside = |file: &PathBuf| file.canonicalize().is_ok_and(|it| it.starts_with(here));
            let is_self_contained = named.unportable.is_empty()
                && named.files.iter().chain(&system.file).all(stays_inside)
                && !named.words.iter().any(|word| word.starts_with("{here}/.."));
            let folder = if is_self_contained {
                inputs.mount(here.to_owned(), SYSTEM.into());
                Path::new(SYSTEM)
            } else {
                needed.extend(
                    named
                        .files
                        .into_iter()
                        .chain([here.join(file), directory.clone()]),
                );
                inputs.order.directory = directory;
                here
            };
            inputs.system_name = format!("{}{}", folder.join(file).display(), &name[base.len()..]);
        }
        inputs.order.env = named.env;
        // Cargo adds its own folders, which would make a run under cargo another run.
        let build = inputs.sources[0].with_file_name("");
        let is_cargos = |folder: &str| {
            folder.contains("/toolchains/")
                || Path::new(folder).starts_with(&build) && build.join("deps").exists()
        };
        for name in SEARCH_PATHS {
            let value = std::env::var(name).unwrap_or_default();
            let folders = Vec::from_iter(value.split(':').filter(|it| !it.is_empty() && !is_cargos(it)));
            needed.extend(folders.iter().map(PathBuf::from));
            inputs
                .order
                .env
                .extend((!folders.is_empty()).then(|| (name.into(), folders.join(":"))));
        }
        inputs.uncover(&needed);

        let path = String::from_iter(path.iter().map(|folder| format!("{}:", folder.display())));
        inputs
            .order
            .env
            .extend(ENV.map(|(name, value)| (name.into(), value.into())));
        inputs
            .order
            .env
            .insert("PATH".into(), format!("{BIN}:{path}{STANDARD_PATH}"));
        Ok(inputs)
    }

    /// Returns the guest's value of `--plan`.
    pub fn add_plan(&mut self, plan: &FaultPlan) -> PathBuf {
        self.order.plan = Some(plan.to_json());
        PLAN.into()
    }

    /// Sets the arguments of `workloads` in the guest, and its standard input.
    pub fn set_command(&mut self, arguments: Vec<String>, input: String) {
        (self.order.arguments, self.order.input) = (arguments, input);
    }

    pub fn set_latency(&mut self, latency: Duration) {
        self.order
            .env
            .insert(LATENCY.into(), latency.as_micros().to_string());
    }

    /// Replaces the guest's paths in a message with the host's. `run` is the run's folder.
    pub(super) fn for_host(&self, message: &str, run: &Path) -> String {
        let mut message = message.replace(&self.system_name, &self.given_name);
        for (guest, host) in self.order.mounts.iter().zip(&self.sources) {
            message = message.replace(&*guest.to_string_lossy(), &host.to_string_lossy());
        }
        let folder = Regex::new(&format!("{STORE}/[^/]+/[0-9T.]+Z")).expect("a valid pattern");
        folder
            .replace_all(&message, NoExpand(&run.to_string_lossy()))
            .into_owned()
    }

    fn mount(&mut self, source: PathBuf, target: PathBuf) {
        if !self.order.mounts.contains(&target) {
            self.sources.push(source);
            self.order.mounts.push(target);
        }
    }

    /// Shows those of `paths` that the guest's empty temporary folders would hide.
    fn uncover(&mut self, paths: &BTreeSet<PathBuf>) {
        let is_entry = |path: &&Path| TEMPORARY.iter().any(|it| path.parent() == Some(Path::new(it)));
        for path in paths
            .iter()
            .filter(|path| path.is_absolute() && (path.is_file() || path.is_dir()))
        {
            for path in [path.clone()].into_iter().chain(path.canonicalize()) {
                if let Some(entry) = path.ancestors().find(is_entry) {
                    self.mount(entry.to_owned(), entry.to_owned());
                }
            }
        }
    }
}

/// The folders of `path`, other than the standard ones, in which one of `words` is first found as a program.
fn needed_folders<'a>(path: &[PathBuf], words: impl Iterator<Item = &'a String>) -> Vec<PathBuf> {
    let first = |word: &String| path.iter().position(|folder| folder.join(word).is_file());
    let places = BTreeSet::from_iter(words.filter(|word| !word.contains('/')).filter_map(first));
    let is_standard = |folder: &PathBuf| STANDARD_PATH.split(':').any(|it| folder == Path::new(it));
    let folders = places.into_iter().map(|place| path[place].clone());
    folders.filter(|folder| !is_standard(folder)).collect()
}

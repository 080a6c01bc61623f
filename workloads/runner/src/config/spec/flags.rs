//! Makes a spec from a command line, and renders one as a command line for people to copy.

use std::ffi::OsString;
use std::path::Path;
use std::sync::LazyLock;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches, ValueEnum};
use nemesis::os::shell::quoted;
use ordeal_model::scenario::PREFIX;
use serde_json::Value;

use super::cluster::ClusterName;
use super::{Flag, RunSpec};

/// The flags that a command shows even with their default values, which another system file may change.
const ALWAYS_SHOWN: [&str; 9] = [
    "system",
    "workload",
    "nodes",
    "concurrency",
    "seed",
    "keys",
    "ops-per-key",
    "timeout",
    "cluster",
];

static RUN: LazyLock<clap::Command> = LazyLock::new(|| RunSpec::augment_args(clap::Command::new("run")));

/// The spec of `run` without flags.
impl Default for RunSpec {
    fn default() -> Self {
        static DEFAULT: LazyLock<RunSpec> = LazyLock::new(|| {
            let command = RUN.clone().mut_arg("store", |flag| flag.env(None));
            RunSpec::read(&command.get_matches_from(["run"])).expect("the defaults are valid")
        });
        DEFAULT.clone()
    }
}

impl RunSpec {
    /// Parses the words of a `run` command. The first one takes the place of the program's name.
    pub fn parse(words: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<Self, clap::Error> {
        Self::read(&RUN.clone().try_get_matches_from(words)?)
    }

    /// Reads the flags, and notes which were omitted.
    pub fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_omitted = |id: &str| matches.value_source(id) != Some(ValueSource::CommandLine);
        let mut spec = Self::from_arg_matches(matches)?;
        let flags = Flag::value_variants().iter().copied();
        spec.omitted = flags
            .filter(|flag| {
                flag.to_possible_value()
                    .is_some_and(|id| is_omitted(id.get_name()))
            })
            .collect();
        spec.open_ended = is_omitted("time_limit");
        if let Some(name) = spec.scenario.take() {
            spec.give(Flag::Nemesis).nemesis = vec![format!("{PREFIX}{name}")];
        }
        if (spec.cluster_name == Some(ClusterName::Kubernetes)) != spec.placement.pods.selector.is_some() {
            return Err(clap::Error::raw(
                clap::error::ErrorKind::MissingRequiredArgument,
                "to test pods, give `run` all of --cluster kubernetes, --namespace NS and --selector LABELS",
            ));
        }
        Ok(spec)
    }

    /// The flags that repeat the run, by their long names and in the order of the help. A switch has no value.
    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let [values, defaults] = [self, &Self::default()].map(|spec| serde_json::json!(spec));
        let shown = |flag: &'static clap::Arg| {
            let (id, name) = (flag.get_id().as_str(), flag.get_long()?);
            let is_shown = match name {
                _ if Flag::from_str(id, false).is_ok_and(|it| self.omits(it)) => false,
                "nemesis" => self.plan_file.is_none(),
                "time-limit" => !self.open_ended,
                "rate" => self.phases.is_empty(),
                // Presets and simulations have their own defaults for these two.
                "at-once" => !self.nemesis.is_empty(),
                "bursts" => self.simulate || self.bursts > 1,
                _ => ALWAYS_SHOWN.contains(&name) || values[id] != defaults[id],
            };
            let value = Some(&values[id]).filter(|it| is_shown && !it.is_null())?;
            Some((name, (!value.is_boolean()).then(|| flag_value(value))))
        };
        RUN.get_arguments().filter_map(shown).collect()
    }

    /// The arguments of `workloads` that repeat the run, without `--store`.
    pub fn arguments(&self) -> Vec<String> {
        let mut words = vec!["run".to_owned()];
        for (name, value) in self.flags() {
            words.push(format!("--{name}"));
            words.extend(value);
        }
        words
    }

    /// The command that repeats the run.
    pub fn again(&self) -> String {
        command(&self.arguments())
    }
}

/// A stored value as its flag takes it.
fn flag_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) if items.is_empty() => "none".to_owned(),
        Value::Array(items) => Vec::from_iter(items.iter().map(flag_value)).join(","),
        number => number.to_string().trim_end_matches(".0").to_owned(),
    }
}

/// The command line that runs this program with `arguments`.
fn command(arguments: &[String]) -> String {
    // Make paths relative to the working directory, so that the command still works if that directory is moved.
    let here = std::env::current_dir().unwrap_or_default();
    let from_here = |word: &String| match Path::new(word).strip_prefix(&here) {
        Ok(path) if !path.as_os_str().is_empty() => quoted(&path.to_string_lossy()),
        _ => quoted(word),
    };
    let words: Vec<String> = arguments.iter().map(from_here).collect();
    // Suggest cargo only if it started this process; otherwise the source may not be available.
    let program = match std::env::var_os("CARGO_MANIFEST_DIR") {
        Some(_) if cfg!(debug_assertions) => "cargo run -p workloads --".to_owned(),
        Some(_) => "cargo run --release -p workloads --".to_owned(),
        // In CI, the command is copied to another machine, where this program's path is meaningless.
        None if std::env::var_os("CI").is_some() => "workloads".to_owned(),
        None => std::env::args()
            .next()
            .map_or_else(|| "workloads".to_owned(), |name| quoted(&name)),
    };
    format!("{program} {}", words.join(" "))
}

/// The command line of a subcommand that takes a folder, such as `replay`.
pub fn command_on(subcommand: &str, folder: &Path) -> String {
    // A link such as `store/latest` soon leads to another run.
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    command(&[subcommand.to_owned(), folder.display().to_string()])
}

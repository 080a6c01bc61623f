//! Renders a run's settings: for the report, as `test.toml`, and as the command that repeats the run.

use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use super::{Settings, joined};
use crate::generator::{Arrivals, KeyChoice, Pace};
use crate::simulation::Simulation;
use crate::system::vary::assignments;
use nemesis::os::shell::quoted;

/// The default of `--check-limit`; must match the command line's.
const CHECK_LIMIT: Duration = Duration::from_secs(60);

/// The serialisable shape of a [`Settings`]: `test.toml`.
#[derive(Debug, Serialize)]
struct TestFile<'a> {
    system: &'a str,
    workload: &'a str,
    nemesis: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    plan: Option<&'a Path>,
    cluster: &'a str,
    time_limit_s: f64,
    open_ended: bool,
    consistency: Option<&'a str>,
    fault_duration: Option<String>,
    recovery: Option<String>,
    discard_data: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ops: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rate: Option<f64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    phases: Vec<String>,
    open_loop: bool,
    arrivals: String,
    concurrency: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reserve: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    weights: Vec<String>,
    nodes: usize,
    seed: u64,
    keys: usize,
    key_distribution: String,
    ops_per_key: u32,
    timeout_s: f64,
    check_limit_s: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    bug: Option<&'a str>,
    again: String,
    arguments: Vec<String>,
}

impl Settings {
    /// Every setting by name, in display order.
    pub(crate) fn settings(&self) -> Vec<(String, String)> {
        let faults = match &self.plan {
            Some((path, plan)) => format!("{} from the plan {}", plan.steps.len(), path.display()),
            None if self.nemesis.is_empty() => "none".to_owned(),
            None => self.nemesis.join(", "),
        };
        let pace = match self.pace {
            Pace::Closed => "closed loop",
            Pace::Open => "open loop",
        };
        let arrivals = match self.arrivals {
            _ if self.bursts > 1 => ", in random bursts".to_owned(),
            Arrivals::Even => String::new(),
            Arrivals::Stagger => ", at random intervals".to_owned(),
            Arrivals::Burst(size) => format!(", in bursts of {size}"),
        };
        let rate = match &self.phases[..] {
            [] => format!("{} operations a second", self.rate),
            phases => format!("phases {}, operations a second", joined(phases)),
        };
        let mut limit = format!("{:?}", self.time_limit);
        let longest = self.longest_load();
        if longest > self.time_limit {
            limit += &format!(", up to {longest:?} if the faults need it");
        }
        if let Some(ops) = self.ops {
            limit += &format!(", or {ops} operations");
        }
        let clients = if self.reserve.is_empty() {
            self.concurrency.to_string()
        } else {
            format!("{} (reserved: {})", self.concurrency, joined(&self.reserve))
        };
        let unequal = match self.key_choice {
            KeyChoice::Uniform => String::new(),
            choice => format!(", {choice}"),
        };
        let cluster = self.cluster_name();
        let mut settings = vec![
            ("system", self.system.name.clone()),
            ("workload", self.workload.name().to_owned()),
            ("faults", faults),
            (
                "cluster",
                match self.net {
                    nemesis::backend::lab::Net::Auto => format!("{} nodes, {cluster}", self.nodes),
                    net => format!("{} nodes, {cluster}, network {net}", self.nodes),
                },
            ),
            ("time limit", limit),
            ("rate", format!("{rate}, {pace}{arrivals}")),
            ("clients", clients),
            ("client timeout", format!("{:?}", self.timeout)),
            (
                "keys",
                format!(
                    "{} at a time, {} operations each{unequal}",
                    self.keys, self.operations_per_key
                ),
            ),
            ("seed", self.seed.to_string()),
        ];
        if !self.weights.is_empty() {
            settings.push(("operations by weight", joined(&self.weights)));
        }
        if self
            .workload
            .built_in()
            .is_some_and(|it| it.is_over_cas(&self.system))
        {
            let how = "emulated with cas on a single key, because the system file has no [operation.txn]";
            settings.push(("transactions", how.to_owned()));
        }
        let roles = self.system.deployment.describe_roles(self.nodes);
        settings.extend(roles.map(|roles| (crate::report::ROLES, roles)));
        if let Some(bug) = &self.bug {
            settings.push(("planted bug", bug.clone()));
        }
        settings
            .into_iter()
            .chain(self.options())
            .map(|(name, value)| (name.replace('-', " "), value))
            .collect()
    }

    /// The kind of cluster, as `--cluster` and the reports name it.
    fn cluster_name(&self) -> &'static str {
        match self.is_on_loopback() {
            true => "loopback",
            false => self.placement.name(self.cluster),
        }
    }

    /// The optional flags that have a value, by name.
    pub(super) fn options(&self) -> impl Iterator<Item = (&'static str, String)> {
        let values = [
            (
                "bursts",
                (self.bursts > 1 || self.simulation.is_some()).then(|| self.bursts.to_string()),
            ),
            ("param", assignments(&self.system.vary.chosen)),
            ("consistency", self.consistency.clone()),
            ("functions", self.functions.clone()),
            ("capture", self.capture.map(|keep| keep.name().to_owned())),
            ("script", self.script.as_ref().map(|it| it.display().to_string())),
            (
                "spare",
                self.system.defaults.spare.as_ref().map(ToString::to_string),
            ),
            (
                "fault-duration",
                self.fault_duration.map(|range| range.to_string()),
            ),
            (
                "extend-to",
                self.extend_to.map(|time| nemesis::Span(time).to_string()),
            ),
            ("recovery", self.recovery.map(|range| range.to_string())),
            (
                "check-gap",
                self.check_gap.map(|time| nemesis::Span(time).to_string()),
            ),
            (
                "quiet-period",
                self.quiet_period.map(|time| nemesis::Span(time).to_string()),
            ),
        ];
        let values = values.into_iter().chain(self.placement.values());
        let values = values.chain(self.simulation.iter().flat_map(Simulation::flags));
        values.filter_map(|(name, value)| Some((name, value?)))
    }

    /// The command that repeats the run.
    pub(crate) fn again(&self) -> String {
        command(&self.arguments())
    }

    /// The arguments of `workloads` that repeat the run, without `--store`. They do not depend on any machine's
    /// defaults.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let mut words = vec!["run".to_owned()];
        let mut option = |name: &str, value: String| words.extend([format!("--{name}"), value]);
        option("system", self.system_name.clone());
        option("workload", self.workload.name().to_owned());
        match &self.plan {
            Some((path, _)) => option("plan", path.display().to_string()),
            None if self.nemesis.is_empty() => option("nemesis", "none".to_owned()),
            None => option("nemesis", self.nemesis.join(",")),
        }
        if self.placement.endpoints.is_empty() {
            option("cluster", self.cluster_name().to_owned());
        }
        if !self.open_ended {
            option("time-limit", format!("{}s", self.time_limit.as_secs_f64()));
        }
        if self.phases.is_empty() {
            option("rate", self.rate.to_string());
        } else {
            option("phases", joined(&self.phases));
        }
        if let Some(ops) = self.ops {
            option("ops", ops.to_string());
        }
        option("concurrency", self.concurrency.to_string());
        option("nodes", self.nodes.to_string());
        option("keys", self.keys.to_string());
        option("ops-per-key", self.operations_per_key.to_string());
        option("timeout", format!("{}s", self.timeout.as_secs_f64()));
        option("seed", self.seed.to_string());
        if self.arrivals != Arrivals::Even {
            option("arrivals", self.arrivals.to_string());
        }
        if !self.reserve.is_empty() {
            option("reserve", joined(&self.reserve));
        }
        if !self.weights.is_empty() {
            option("weights", joined(&self.weights));
        }
        if self.key_choice != KeyChoice::Uniform {
            option("key-distribution", self.key_choice.to_string());
        }
        // Given explicitly, because presets have their own default.
        if !self.families.is_empty() && self.plan.is_none() {
            option("at-once", self.at_once.to_string());
        }
        if self.net != nemesis::backend::lab::Net::Auto {
            option("net", self.net.to_string());
        }
        if self.check_limit != CHECK_LIMIT {
            option("check-limit", format!("{}s", self.check_limit.as_secs_f64()));
        }
        if let Some(bug) = &self.bug {
            option("bug", bug.clone());
        }
        self.options().for_each(|(name, value)| option(name, value));
        for bug in &self.known_bug {
            option("known-bug", bug.to_string());
        }
        if self.placement.pods.yes {
            words.push("--yes".to_owned());
        }
        if self.simulation.is_some() {
            words.push("--simulate".to_owned());
        }
        if self.is_stall_control {
            words.push("--stall-control".to_owned());
        }
        if self.short_wait {
            words.push("--short-wait".to_owned());
        }
        if self.traces_writes() {
            words.push("--trace-writes".to_owned());
        }
        if self.discard_data {
            words.push("--discard-data".to_owned());
        }
        if self.pace == Pace::Open {
            words.push("--open-loop".to_owned());
        }
        if self.keep_going {
            words.push("--keep-going".to_owned());
        }
        words
    }

    /// The text of `test.toml`: all settings and the seed.
    pub(crate) fn to_toml(&self) -> String {
        let file = TestFile {
            system: &self.system_name,
            workload: self.workload.name(),
            nemesis: &self.nemesis,
            plan: self.plan.as_ref().map(|(path, _)| path.as_path()),
            cluster: self.cluster_name(),
            time_limit_s: self.time_limit.as_secs_f64(),
            open_ended: self.open_ended,
            consistency: self.consistency.as_deref(),
            fault_duration: self.fault_duration.map(|range| range.to_string()),
            recovery: self.recovery.map(|range| range.to_string()),
            discard_data: self.discard_data,
            ops: self.ops,
            rate: self.phases.is_empty().then_some(self.rate),
            phases: self.phases.iter().map(ToString::to_string).collect(),
            open_loop: self.pace == Pace::Open,
            arrivals: self.arrivals.to_string(),
            concurrency: self.concurrency,
            reserve: self.reserve.iter().map(ToString::to_string).collect(),
            weights: self.weights.iter().map(ToString::to_string).collect(),
            nodes: self.nodes,
            seed: self.seed,
            keys: self.keys,
            key_distribution: self.key_choice.to_string(),
            ops_per_key: self.operations_per_key,
            timeout_s: self.timeout.as_secs_f64(),
            check_limit_s: self.check_limit.as_secs_f64(),
            bug: self.bug.as_deref(),
            again: self.again(),
            arguments: self.arguments(),
        };
        toml::to_string(&file).expect("settings are plain data")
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
pub(crate) fn command_on(subcommand: &str, folder: &Path) -> String {
    // A link such as `store/latest` soon leads to another run.
    let folder = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    command(&[subcommand.to_owned(), folder.display().to_string()])
}

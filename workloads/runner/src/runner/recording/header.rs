//! The header of a run's history, which holds the settings that its verdict depends on.

use checker::broker::QueuePromise;
use checker::history::Header;
use nemesis::{FaultKind, FaultSpec};
use ordeal_cluster::{NOT_ON_LOOPBACK, loopback_reason};
use ordeal_judge::consistency::Consistency;
use ordeal_judge::{
    DEPENDENCIES, DIFFERENT_ADDRESSES, FATAL_LOG, FEWEST_OPERATIONS, FINAL, HAS_CONTROLS, LOAD, Minimum,
    OPERATORS, OWN_NODES, Plan, RunMetadata, consistency, kernel, revision_order, sessions,
};
use ordeal_model::{AnyWorkload, Clients, Revisions, notation};

use crate::config::checks::CHECKS;
use crate::config::storm;
use crate::runner::clients::trickle;
use crate::runner::{GREATEST_RATE, Run};

/// The fraction of the planned operations that must succeed for the run to be conclusive.
const LEAST_SHARE: f64 = 0.02;
/// An operation with this share of the load must succeed even during a short scenario.
const COMMON: f64 = 0.2;

/// The field of a history's header that says what the kind of cluster could not test.
pub(crate) const NOT_TESTED: &str = "not-tested";

impl Run<'_> {
    /// `plan` is what the run must achieve, and `again` the command that repeats it.
    pub(crate) fn header(&self, plan: Plan, again: String) -> Header {
        let config = self.config;
        let mut header = Header {
            seed: Some(config.seed),
            started: Some(jiff::Timestamp::now().to_string()),
            system: Some(config.system.name.clone()),
            nodes: self
                .cluster
                .members
                .iter()
                .map(|member| member.id.to_string())
                .collect(),
            ..Header::for_model(config.workload.model())
        };
        for (name, value) in config.workload.built_in().iter().flat_map(|it| it.header()) {
            header.other.insert((*name).to_owned(), (*value).into());
        }
        match (
            Consistency::named(config.consistency.as_deref()),
            &config.consistency,
        ) {
            (Ok(Consistency::Queue(promise)), _) => {
                (header.other).insert(QueuePromise::HEADER_FIELD.to_owned(), promise.to_string().into());
            }
            (_, Some(name)) => {
                (header.other).insert(consistency::HEADER_FIELD.to_owned(), name.as_str().into());
            }
            (_, None) => {}
        }
        if let Some(own) = &config.own {
            header
                .other
                .insert(notation::READS.to_owned(), own.reads.to_vec().into());
        }
        if config.workload.needs("scan") {
            (header.other).insert(checker::SCANS.to_owned(), serde_json::json!(config.system.scans));
            (header.other).insert(checker::DELETE_RESULTS.to_owned(), true.into());
        }
        if config.workload == AnyWorkload::Exercise {
            (header.other).insert(notation::READS.to_owned(), vec![ordeal_model::DUMP].into());
        }
        if sessions::are_pinned(&config.system, config.consistency.as_deref()) {
            header.other.insert(sessions::PINNED.to_owned(), true.into());
        }
        if config.is_on_loopback() {
            let note = format!("This run did not test {NOT_ON_LOOPBACK}: {}", loopback_reason());
            header.other.insert(NOT_TESTED.to_owned(), note.into());
        }
        if self.cluster.has_different_addresses() {
            (header.other).insert(DIFFERENT_ADDRESSES.to_owned(), true.into());
        }
        (header.other).insert(HAS_CONTROLS.to_owned(), config.placement.starts_cluster().into());
        (header.other).insert(CHECKS.to_owned(), serde_json::json!(config.check_digests()));
        if !config.system.fatal_log.is_empty() {
            (header.other).insert(FATAL_LOG.to_owned(), config.system.fatal_log.clone().into());
        }
        if config.system.retention {
            (header.other).insert(checker::RETENTION.to_owned(), true.into());
        }
        if config.system.revisions != Revisions::default() {
            let scope = serde_json::to_value(config.system.revisions).expect("a name");
            header
                .other
                .insert(revision_order::HEADER_FIELD.to_owned(), scope);
        }
        if !self.cluster.dependencies.is_empty() {
            let dependencies = self.cluster.dependencies.iter();
            let nodes = dependencies.map(|it| (it.name.clone(), serde_json::json!(it.nodes)));
            header.other.insert(DEPENDENCIES.to_owned(), nodes.collect());
        }
        let own = config.system.deployment.own_nodes(config.nodes);
        if (1..config.nodes).contains(&own.len()) {
            header.other.insert(OWN_NODES.to_owned(), own.into());
        }
        let operators = config
            .system
            .deployment
            .roles
            .iter()
            .filter(|(_, role)| role.operator);
        let operators = Vec::from_iter(operators.map(|(name, _)| name.as_str()));
        if !operators.is_empty() {
            header.other.insert(OPERATORS.to_owned(), operators.into());
        }
        let mut versions = vec![("ordeal", env!("CARGO_PKG_VERSION").to_owned())];
        versions.extend(self.provisioner.versions());
        versions.push(("kernel", kernel()));
        versions.push((
            "processors",
            std::thread::available_parallelism()
                .map_or(0, usize::from)
                .to_string(),
        ));
        let mut settings = config.settings();
        settings.extend((self.cluster.key_prefix()).map(|prefix| ("key prefix".to_owned(), prefix)));
        let metadata = RunMetadata {
            test: config.test_name(),
            plan,
            settings,
            versions: versions
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
            again,
            known_bugs: config.known_bugs(),
            addresses: self
                .cluster
                .members
                .iter()
                .map(|member| member.client.to_string())
                .collect(),
            notes: (config.left_out.iter().chain(&self.schedule.skipped(config)))
                .map(ToString::to_string)
                .collect(),
        };
        metadata.into_header(&mut header);
        header
    }

    /// The minimum that the run must achieve to be conclusive: some successes of each operation under faults, and the
    /// final reads.
    pub(crate) fn plan(&self) -> Plan {
        let config = self.config;
        if config.workload == AnyWorkload::Exercise {
            let faults = config.families.iter().flatten();
            let faults = faults
                .filter_map(|fault| Some(storm::components(fault).first()?.label()))
                .collect();
            return Plan {
                faults,
                ..self.named_parts()
            };
        }
        let (load, timing) = (config.load().expect("checked with the settings"), config.timing());
        let planned = timing.due(if config.trickle {
            trickle::RATE
        } else {
            GREATEST_RATE
        });
        let of = |share: f64| ((planned * share * LEAST_SHARE) as u64).max(FEWEST_OPERATIONS);
        let shares = load.shares();
        let part = |(f, part, share): (&str, &'static str, f64)| {
            let of_f = shares.iter().find(|(known, _)| *known == f);
            of_f.map(|(_, all)| (part, all * share))
        };
        let parts = load.parts().into_iter().filter_map(part);
        let named = self.named_parts();
        // A scenario decides how much is done under load. The last audit tries the rarer operations.
        let is_scripted = !named.scenarios.is_empty() && named.scenarios.len() == config.families.len();
        let while_loaded = (shares.iter().copied().chain(parts))
            .filter(|(_, share)| !is_scripted || *share >= COMMON)
            .map(|(f, share)| (LOAD, f, if is_scripted { 1 } else { of(share) }));
        let asked = match config.system.clients {
            Clients::All if !config.system.sends_on() => self.cluster.serving().len() as u64,
            Clients::All | Clients::First => 1,
        };
        let after = load.final_reads(0).first().map(|read| match read.f {
            // Require only one successful watch, because a node may legitimately have compacted its changes. Ordinary
            // final reads still check the keys.
            "watch" => (FINAL, read.f, 1),
            f => (FINAL, f, asked),
        });
        let minimum = while_loaded.chain(after);
        let minimum = minimum.map(|(phase, f, ok)| Minimum {
            phase: phase.to_owned(),
            f: f.to_owned(),
            ok,
        });
        // Only the first part of a storm is sure to have its turn.
        let owed = self
            .schedule
            .owed()
            .filter_map(|fault| storm::components(fault).into_iter().next());
        let mut faults: Vec<String> = owed.map(|fault| fault.label()).collect();
        faults.sort();
        faults.dedup();
        Plan {
            faults,
            minimum: minimum.collect(),
            everywhere: config.system.clients == Clients::All
                && !config.system.sends_on()
                && self.cluster.serving().len() == self.cluster.members.len(),
            takes_over: config.system.clients == Clients::All
                && config.system.sends_on()
                && config.may_fail_over(),
            fails_over: config.promises_failover(),
            churn: config.workload.is_about_members(),
            replicas: self.cluster.compared_replicas(&config.system),
            is_calm: config.families.is_empty(),
            ..named
        }
    }

    /// The parts of the plan that tell the judge what the system file and the flags have named.
    fn named_parts(&self) -> Plan {
        let (config, deployment) = (self.config, &self.config.system.deployment);
        let scripts = config.families.iter().flatten().filter_map(FaultSpec::script);
        let role = |name: &String| {
            let members = deployment.members(name, config.nodes)?;
            let names = Vec::from_iter(members.iter().map(ToString::to_string));
            (names.len() < config.nodes).then(|| (name.clone(), names))
        };
        let damage = |name: &String| {
            let fault = deployment.faults_named(name, config.nodes)?.pop()?.kind;
            matches!(fault, FaultKind::Damage { .. }).then(|| (name.clone(), fault))
        };
        Plan {
            // The scripts of a plan include its recorded storms, which are no scenarios.
            scenarios: (scripts.filter(|_| config.plan.is_none()))
                .map(|it| it.name.clone())
                .collect(),
            roles: deployment.roles.keys().filter_map(role).collect(),
            damages: deployment.faults.keys().filter_map(damage).collect(),
            longest_timeout_ms: (config.system.defaults.longest_timeout).map(|it| it.0.as_millis() as u64),
            ..Plan::default()
        }
    }
}

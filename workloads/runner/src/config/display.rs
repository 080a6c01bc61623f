//! Describes a run's settings for the report.

use ordeal_model::{Arrivals, KeyChoice};

use super::Settings;
use super::spec::text::Text;

/// The flags that the report lists under their own names, if they have a value.
const OPTIONS: &str = "bursts param consistency functions capture script spare fault-duration extend-to recovery \
    check-gap quiet-period endpoints compose-file services namespace selector context container image timing-seed \
    guest-memory guest-timeout branch guest-latency";

impl Settings {
    /// Every setting by name, in display order.
    pub fn settings(&self) -> Vec<(String, String)> {
        let faults = match &self.plan {
            Some((path, plan)) => format!("{} from the plan {}", plan.steps.len(), path.display()),
            None if self.nemesis.is_empty() => "none".to_owned(),
            None => self.nemesis.join(", "),
        };
        let pace = if self.open_loop {
            "open loop"
        } else {
            "closed loop"
        };
        let arrivals = match self.arrivals {
            _ if self.bursts > 1 => ", in random bursts".to_owned(),
            Arrivals::Even => String::new(),
            Arrivals::Stagger => ", at random intervals".to_owned(),
            Arrivals::Burst(size) => format!(", in bursts of {size}"),
        };
        let rate = match &self.phases[..] {
            [] => format!("{} operations a second", self.rate),
            _ => format!("phases {}, operations a second", self.phases.to_text()),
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
            format!("{} (reserved: {})", self.concurrency, self.reserve.to_text())
        };
        let unequal = match self.key_choice {
            KeyChoice::Uniform => String::new(),
            choice => format!(", {choice}"),
        };
        let flags = self.flags();
        let cluster = value(&flags, "cluster").unwrap_or_else(|| "external".to_owned());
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
            settings.push(("operations by weight", self.weights.to_text()));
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
        settings.extend(roles.map(|roles| (ordeal_report::ROLES, roles)));
        if let Some(bug) = &self.bug {
            settings.push(("planted bug", bug.clone()));
        }
        settings
            .into_iter()
            .chain(self.options())
            .map(|(name, value)| (name.replace('-', " "), value))
            .collect()
    }

    /// The values of the [`OPTIONS`].
    pub(super) fn options(&self) -> impl Iterator<Item = (&'static str, String)> {
        let flags = self.flags();
        (OPTIONS.split(' ')).filter_map(move |name| Some((name, value(&flags, name)?)))
    }
}

fn value(flags: &[(&str, Option<String>)], name: &str) -> Option<String> {
    flags.iter().find(|(other, _)| *other == name)?.1.clone()
}

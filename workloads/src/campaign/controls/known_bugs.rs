//! Published bugs that change what a control must find, by version of the store.

use std::ops::Range;

use super::{Outcome, Row, Verdict};

/// Major, minor and patch.
type Version = [u32; 3];

/// A published bug that the workload and faults of some rows can trigger.
#[derive(Debug)]
pub(super) struct KnownBug {
    rows: &'static [&'static str],
    /// The affected versions. Each range ends at the first fixed version.
    affected: &'static [Range<Version>],
    /// The names of the anomalies that it causes.
    anomalies: &'static [&'static str],
    /// Whether the rows trigger it in every run.
    is_reliable: bool,
    report: &'static str,
}

const STALE_READS: &[&str] = &["stale-read", "reads-go-backwards"];

const KNOWN_BUGS: &[KnownBug] = &[
    // The bug: a stream's leader checks a conditional write only against the writes that it has applied, and ignores
    // those that it has proposed.
    KnownBug {
        rows: &["nats, conditional writes"],
        affected: &[[0, 0, 0]..[2, 9, 21]],
        anomalies: &["non-atomic-cas"],
        is_reliable: true,
        report: "https://github.com/nats-io/nats-server/issues/4320",
    },
    // A retried ReadIndex request reuses its id, so a paused member can accept an old response. Retries came with 3.5.0
    // and were backported to 3.4.20.
    KnownBug {
        rows: &[
            "etcd, linearizable reads",
            "etcd, cas in two requests",
            "etcd, over gRPC",
        ],
        affected: &[
            [3, 4, 20]..[3, 4, 42],
            [3, 5, 0]..[3, 5, 28],
            [3, 6, 0]..[3, 6, 9],
        ],
        anomalies: STALE_READS,
        is_reliable: false,
        report: "https://github.com/etcd-io/etcd/issues/20418",
    },
    // A waiter is granted the lock without a check that its lease is still alive.
    KnownBug {
        rows: &["etcd, locks with leases"],
        affected: &[[0, 0, 0]..[3, 5, 0]],
        anomalies: &["no-order"],
        is_reliable: true,
        report: "https://github.com/etcd-io/etcd/issues/11456",
    },
    // The bug: a compaction at revision N removes a deletion at N, although a watch may still start at N.
    KnownBug {
        rows: &["etcd, watches and compaction"],
        affected: &[[0, 0, 0]..[3, 4, 34], [3, 5, 0]..[3, 5, 16]],
        anomalies: &["watch-gap"],
        is_reliable: true,
        report: "https://github.com/etcd-io/etcd/issues/18089",
    },
    // By default NATS syncs every two minutes. An early power failure thus takes the whole stream, and no read is wrong.
    KnownBug {
        rows: &["nats streams, lazy sync"],
        affected: &[[0, 0, 0]..[u32::MAX, 0, 0]],
        anomalies: &["no-recovery"],
        is_reliable: true,
        report: "https://github.com/nats-io/nats-server/issues/7564",
    },
    // A deposed leader with no uncommitted entries answers queries without contacting a majority. No fix is known.
    KnownBug {
        rows: &["dqlite-demo"],
        affected: &[[0, 0, 0]..[u32::MAX, 0, 0]],
        anomalies: STALE_READS,
        is_reliable: false,
        report: "https://github.com/canonical/go-dqlite/issues/207",
    },
];

/// The expected result of a row for one version of its system.
#[derive(Debug, Clone, Copy)]
pub(super) enum Expected {
    Exactly(Verdict),
    /// No violation, or one that this bug causes.
    LegalOr(&'static KnownBug),
}

impl Expected {
    /// `version` is any text with the store's version in it.
    pub(super) fn of(row: &Row, version: &str) -> Self {
        let Some(bug) = KNOWN_BUGS.iter().find(|bug| bug.rows.contains(&row.name)) else {
            return Self::Exactly(row.expected);
        };
        let is_affected = |version| bug.affected.iter().any(|range| range.contains(&version));
        match parse_version(version).map(is_affected) {
            Some(false) => Self::Exactly(Verdict::Legal),
            Some(true) if bug.is_reliable => Self::Exactly(Verdict::Illegal),
            Some(true) | None => Self::LegalOr(bug),
        }
    }

    /// The flag that lets a run go on after a tolerated bug, so that this hides no other.
    pub(super) fn flag(self) -> Option<String> {
        let Self::LegalOr(bug) = self else { return None };
        Some(format!("--known-bug={}={}", bug.anomalies.join("|"), bug.report))
    }

    /// Whether a run with this outcome, and this anomaly in its counterexample, is as expected.
    pub(super) fn accepts(self, outcome: &Outcome, anomaly: Option<&str>) -> bool {
        match (self, outcome) {
            (Self::Exactly(Verdict::Legal) | Self::LegalOr(_), Outcome::Legal) => true,
            (Self::Exactly(Verdict::Illegal), Outcome::Illegal) => true,
            (Self::LegalOr(bug), Outcome::Illegal) => {
                anomaly.is_some_and(|name| bug.anomalies.contains(&name))
            }
            _ => false,
        }
    }
}

impl std::fmt::Display for Expected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Exactly(verdict) => f.write_str(verdict.word()),
            Self::LegalOr(bug) => {
                write!(
                    f,
                    "{}, or {} ({})",
                    Verdict::Legal.word(),
                    bug.anomalies[0],
                    bug.report
                )
            }
        }
    }
}

/// Whether a run that is invalid without a violation in its history, such as after a crash, is an invalid result of this
/// row. It is if the row must be valid. A row that must be invalid passes only by the failure that it looks for.
pub(super) fn counts_as_invalid(row: &Row, anomaly: Option<&str>) -> bool {
    let explains = |bug: &KnownBug| {
        bug.rows.contains(&row.name) && anomaly.is_some_and(|name| bug.anomalies.contains(&name))
    };
    row.expected == Verdict::Legal || KNOWN_BUGS.iter().any(explains)
}

/// The version to record for a row. The package version is preferred: it is more precise, and some programs (`java`) do
/// not report the system's version. But the program on `PATH` may not come from the package, so the version that it
/// reports wins if the two differ and the verdict depends on it.
pub(super) fn version_of(row: &Row, package: Option<String>, reported: String) -> String {
    let matters = KNOWN_BUGS.iter().any(|bug| bug.rows.contains(&row.name));
    let own = parse_version(&reported).filter(|_| matters);
    let is_same_build = |package: &String| own.is_none() || own == parse_version(package);
    package.filter(is_same_build).unwrap_or(reported)
}

/// The first `1.2.3` in a text such as `nats-server: v2.9.10` or `etcd-server 3.4.23-4+b4`.
fn parse_version(text: &str) -> Option<Version> {
    text.split(|c: char| !c.is_ascii_digit() && c != '.')
        .find_map(|word| {
            let mut numbers = word.split('.').map(|number| number.parse().ok());
            Some([numbers.next()??, numbers.next()??, numbers.next()??])
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::controls::ROWS;

    fn row(name: &str) -> &'static Row {
        ROWS.iter().find(|row| row.name == name).expect(name)
    }

    #[test]
    fn expected_verdicts_depend_on_the_version() {
        let (nats, etcd) = ("nats, conditional writes", "etcd, linearizable reads");
        // Whether these are accepted: no violation, a stale read, a non-atomic cas.
        let (legal, illegal, may_be_stale) = ([true, false, false], [false, true, true], [true, true, false]);
        for (name, version, accepted) in [
            (nats, "nats-server 2.9.10-1", illegal),
            (nats, "nats-server: v2.9.21", legal),
            (nats, "nats-server: v2.15.1", legal),
            (nats, "", [true, false, true]),
            (etcd, "etcd Version: 3.4.16", legal),
            (etcd, "etcd-server 3.4.23-4+b4", may_be_stale),
            (etcd, "etcd Version: 3.4.42", legal),
            (etcd, "etcd Version: 3.5.16", may_be_stale),
            (etcd, "etcd Version: 3.5.30", legal),
            ("etcd, cas in two requests", "etcd Version: 3.6.8", may_be_stale),
            ("etcd, serializable reads", "etcd Version: 3.5.30", illegal),
            ("dqlite-demo", "go-dqlite 1.11.5-1+b4", may_be_stale),
        ] {
            let expected = Expected::of(row(name), version);
            let outcomes = [
                expected.accepts(&Outcome::Legal, None),
                expected.accepts(&Outcome::Illegal, Some("stale-read")),
                expected.accepts(&Outcome::Illegal, Some("non-atomic-cas")),
            ];
            assert_eq!(outcomes, accepted, "{name}, {version}");
            assert!(!expected.accepts(&Outcome::Unknown(String::new()), None));
        }
    }

    #[test]
    fn an_outage_passes_only_the_row_that_looks_for_it_and_fails_a_valid_one() {
        let counts = |name, anomaly| counts_as_invalid(row(name), Some(anomaly));
        assert!(counts("nats streams, lazy sync", "no-recovery"));
        assert!(!counts("nats streams, lazy sync", "crash"));
        assert!(!counts("etcd, serializable reads", "no-recovery"));
        assert!(counts("postgres, one node", "no-recovery"));
    }

    #[test]
    fn the_program_that_runs_decides_the_version_not_the_installed_package() {
        let version = |name, package: &str, reported: &str| {
            version_of(row(name), Some(package.to_owned()), reported.to_owned())
        };
        let (nats, package) = ("nats, conditional writes", "nats-server 2.9.10-1");
        assert_eq!(
            version(nats, package, "nats-server: v2.15.1"),
            "nats-server: v2.15.1"
        );
        assert_eq!(version(nats, package, "nats-server: v2.9.10"), package);
        assert_eq!(version("dqlite-demo", "go-dqlite 1.11.5", ""), "go-dqlite 1.11.5");
        assert_eq!(
            version("zookeeper, get", "zookeeper 3.8.0", "openjdk 17.0.15"),
            "zookeeper 3.8.0"
        );
    }
}

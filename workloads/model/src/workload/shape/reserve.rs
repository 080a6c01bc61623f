//! `--reserve`: clients dedicated to one operation, like Jepsen's `reserve`.

use std::str::FromStr;

use super::shaped::{Shaped, operation};
use crate::generator::Shared;
use crate::workload::Load;

/// A number of clients dedicated to one operation.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{clients}:{f}")]
pub struct Reserved {
    /// The number of clients; at least 1.
    pub clients: usize,
    /// The operation, by its name in histories.
    pub f: String,
}

impl FromStr for Reserved {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (clients, f) = text.split_once(':').unwrap_or_default();
        match clients.parse() {
            Ok(clients) if clients > 0 && !f.is_empty() => Ok(Self {
                clients,
                f: f.to_owned(),
            }),
            _ => Err("use CLIENTS:OPERATION, such as 4:get".to_owned()),
        }
    }
}

/// Runs `load` on `clients` clients, the first of which are dedicated as `reserved` lists, in order.
///
/// # Errors
/// If more clients are reserved than exist, or the load lacks a reserved operation.
pub fn reserve(load: Box<dyn Load>, reserved: &[Reserved], clients: usize) -> Result<Box<dyn Load>, String> {
    if reserved.is_empty() {
        return Ok(load);
    }
    let taken: usize = reserved.iter().map(|reserved| reserved.clients).sum();
    if taken > clients {
        return Err(format!(
            "{taken} clients are reserved, but --concurrency is {clients}"
        ));
    }
    let known = load.shares();
    let mut parts: Vec<(usize, &'static str)> = Vec::new();
    for Reserved { clients, f } in reserved {
        parts.push((*clients, operation(&known, f)?.0));
    }
    // Scale each share by the fraction of clients that can perform the operation. That underestimates dedicated
    // clients, which is safe because a share is only a lower bound on successes.
    let share = |(f, share): (&'static str, f64)| {
        let kept = parts.iter().filter(|(_, kept)| *kept == f);
        let doing = clients - taken + kept.map(|(clients, _)| clients).sum::<usize>();
        (f, share * doing as f64 / clients as f64)
    };
    let shares = known.into_iter().map(share).filter(|(_, share)| *share > 0.0);
    let shares = shares.collect();
    let load = Shared::new(load);
    // Nest from last to first: each layer passes the clients that it does not reserve to the next.
    Ok(Box::new(Shaped {
        generator: Box::new(load.clone()),
        load,
        shares,
        reserved: parts,
    }))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::generator::{Context, Generator, Next};
    use crate::system::Outcome;
    use crate::workload::{LoadOptions, Workload};
    use std::collections::BTreeMap;

    pub(in crate::workload) fn load(name: &str) -> Box<dyn Load> {
        let system = crate::system::System::find("kvnode").expect("shipped");
        let options = LoadOptions::for_system(&system, 3, 5, 100);
        (Workload::named(name).expect("known").load)(&options)
    }

    pub(in crate::workload) fn parsed<T: FromStr<Err = String>>(texts: &[&str]) -> Vec<T> {
        texts
            .iter()
            .map(|text| text.parse().expect("understood"))
            .collect()
    }

    #[test]
    fn who_is_reserved_does_one_thing_and_the_others_do_everything() {
        let mut parted = reserve(load("cas-register"), &parsed(&["2:get", "1:cas"]), 5).expect("fits");
        let mut done: BTreeMap<usize, BTreeMap<&str, u32>> = BTreeMap::new();
        for turn in 0..1000 {
            let worker = turn % 5;
            let context = Context::at(turn as u64, worker, 0);
            let Next::Invoke { invocation, .. } = parted.next(context) else {
                panic!("endless")
            };
            *done.entry(worker).or_default().entry(invocation.f).or_default() += 1;
            parted.update(context, &invocation, &Outcome::DONE);
        }
        for (worker, expected) in [
            &["get"][..],
            &["get"],
            &["cas"],
            &["cas", "get", "set"],
            &["cas", "get", "set"],
        ]
        .into_iter()
        .enumerate()
        {
            let found: Vec<&str> = done[&worker].keys().copied().collect();
            assert_eq!(found, expected, "worker {worker}");
        }
        // The final reads still cover the keys of the whole load.
        assert!(parted.final_reads(0).len() > 5);
        let shares: BTreeMap<&str, f64> = parted.shares().into_iter().collect();
        let plain: BTreeMap<&str, f64> = load("cas-register").shares().into_iter().collect();
        for (f, clients) in [("get", 4.0), ("cas", 3.0), ("set", 2.0)] {
            assert!(
                (shares[f] - plain[f] * clients / 5.0).abs() < 1e-9,
                "{f}: {shares:?}"
            );
        }
    }

    #[test]
    fn who_is_reserved_rests_in_a_phase_of_something_else() {
        let mut parted = reserve(load("register"), &parsed(&["1:get"]), 2).expect("fits");
        let mut next = |worker| {
            let context = Context::at(5, worker, 0);
            parted.next_of(context, "set")
        };
        assert!(matches!(next(0), Next::Wait { .. }));
        assert!(matches!(next(1), Next::Invoke { invocation, .. } if invocation.f == "set"));
    }

    #[test]
    fn a_lock_that_only_some_may_give_back_is_waited_for() {
        let mut parted = reserve(load("lock"), &parsed(&["1:release"]), 2).expect("fits");
        let context = Context::at(5, 0, 0);
        let Next::Wait { until } = parted.next(context) else {
            panic!("there is no lock to give back")
        };
        assert!(until > context.now);
        // Once another client holds a lock, the reserved client releases it.
        let other = Context { worker: 1, ..context };
        let Next::Invoke { invocation: had, .. } = parted.next(other) else {
            panic!("there are locks to be had")
        };
        parted.update(other, &had, &Outcome::DONE);
        let Next::Invoke { invocation, .. } = parted.next(context) else {
            panic!("there is a lock to give back")
        };
        assert_eq!((invocation.f, invocation.key), ("release", had.key));
    }

    #[test]
    fn what_cannot_be_reserved_is_refused_with_what_can() {
        let refused = |texts: &[&str]| {
            reserve(load("register"), &parsed(texts), 4)
                .err()
                .expect("refused")
        };
        assert_eq!(
            refused(&["3:get", "2:set"]),
            "5 clients are reserved, but --concurrency is 4"
        );
        let unknown = refused(&["1:cas"]);
        assert!(
            unknown.contains("`cas`") && unknown.ends_with("get, set"),
            "{unknown}"
        );
        for text in ["get", "0:get", "4:", "x:get", ""] {
            assert!(text.parse::<Reserved>().is_err(), "{text}");
        }
        assert_eq!(parsed::<Reserved>(&["4:get"])[0].to_string(), "4:get");
    }
}

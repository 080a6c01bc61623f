//! Audits of a simulated store of three nodes, on a virtual clock.

use ordeal_model::{Generator, KeyChoice, LoadOptions, Next, Retry, Say, at_once};

use super::*;

const LIMIT: Duration = Duration::from_secs(10);
const WORKLOADS: [&str; 7] = ["kv", "set", "counter", "queue", "lock", "monotonic", "create"];

/// Gets the node, the request and the seconds since the fault. Returns an outcome in place of the right one.
type Habit<'a> = &'a dyn Fn(usize, &Invocation, Option<f64>) -> Option<Outcome>;

/// A user's own workload, which buys five products in turn.
struct Shop(i64);

impl Generator for Shop {
    fn next(&mut self, context: Context) -> Next {
        at_once(
            context,
            self.retry(Retry { f: "buy", key: None }).expect("it is endless"),
        )
    }
}

impl Load for Shop {
    fn retry(&mut self, Retry { f, key }: Retry<'_>) -> Option<Invocation> {
        self.0 += 1;
        Some(Invocation::new(
            f,
            key.map_or(format!("p{}", self.0 % 5), str::to_owned),
            Value::Int(self.0),
        ))
    }

    fn final_reads(&self, _: usize) -> Vec<Invocation> {
        Vec::new()
    }

    fn shares(&self) -> Vec<(&'static str, f64)> {
        vec![("buy", 1.0)]
    }
}

struct Simulation<'a> {
    auditor: Auditor,
    load: Box<dyn Load>,
    habit: Habit<'a>,
    data: BTreeMap<String, Value>,
    now: Nanos,
}

impl<'a> Simulation<'a> {
    fn new(name: &str, habit: Habit<'a>) -> Self {
        Self::with_key_life(name, 200, habit)
    }

    fn with_key_life(name: &str, operations_per_key: u32, habit: Habit<'a>) -> Self {
        let options = LoadOptions {
            seed: 1,
            keys: 10,
            choice: KeyChoice::Uniform,
            operations_per_key,
            appends: true,
            deletes: true,
            swaps: true,
            repeats: false,
            transactions: false,
        };
        let workload = Workload::named(name);
        let load = workload.map_or(Box::new(Shop(0)) as Box<dyn Load>, |it| (it.load)(&options));
        let auditor = Auditor::new(Options {
            workload,
            own_reads: Arc::default(),
            functions: load.shares().into_iter().map(|(f, _)| f).collect(),
            nodes: ["n1", "n2", "n3"].map(str::to_owned).into(),
            workers: 3,
            allows_new_keys: true,
            allows_stale_reads: true,
        });
        Self {
            auditor,
            load,
            habit,
            data: BTreeMap::new(),
            now: Nanos(0),
        }
    }

    fn serve(&mut self, node: usize, request: &Invocation) -> Outcome {
        let age = self
            .auditor
            .healed()
            .map(|at| Nanos(self.now.0 - at.0).as_seconds());
        if let Some(outcome) = (self.habit)(node, request, age) {
            return outcome;
        }
        let stored = self.data.entry(request.key.clone()).or_default();
        *stored = match (request.f, request.value.as_list()) {
            ("get", _) => return Outcome::told(stored.clone()),
            ("txn", _) => return Outcome::told(Value::List(vec![Value::Nil; steps(request).len()])),
            ("cas", Some([old, new])) if *old == *stored => new.clone(),
            ("cas", _) => return Outcome::Mismatch { current: None },
            ("append", _) => [&*stored, &request.value]
                .map(|it| it.as_str().unwrap_or_default())
                .concat()
                .into(),
            _ => request.value.clone(),
        };
        Outcome::DONE
    }

    fn perform(&mut self, node: usize, operation: &Invocation) -> Outcome {
        let Some(workload) = self.auditor.options.workload else {
            return self.serve(node, operation);
        };
        let mut answers = Vec::new();
        loop {
            match (workload.speak)(operation, &answers) {
                Say::Ask(request) => answers.push(self.serve(node, &request)),
                Say::Over(outcome) => return outcome,
            }
        }
    }

    /// Gives each worker one turn.
    fn tick(&mut self) {
        self.now.0 += 10_000_000;
        for node in 0..3 {
            let context = Context::at(self.now.0, node, node);
            let (operation, is_load) = match self.auditor.turn(node, self.now, &mut *self.load) {
                Turn::Probe(_, step) => (step, false),
                Turn::Wait(_) => continue,
                Turn::Load => match self.load.next(context) {
                    Next::Invoke { invocation, .. } => (invocation, true),
                    _ => continue,
                },
            };
            let outcome = self.perform(node, &operation);
            if is_load {
                self.load.update(context, &operation, &outcome);
            }
            self.auditor
                .completed(context, node, &operation, &outcome, &mut *self.load);
        }
    }

    fn load_and_audit(&mut self, occasion: Occasion) -> Audit {
        (0..100).for_each(|_| self.tick());
        self.auditor.begin(occasion, self.now);
        while self.auditor.progress(LIMIT) == Progress::Running {
            assert!(self.now.as_seconds() < 100.0, "the audit never ends");
            self.tick();
        }
        self.auditor.finish(self.now, LIMIT).expect("it has begun")
    }
}

/// The audit that follows one fault.
fn audit(workload: &str, habit: Habit<'_>) -> Audit {
    audit_of(Simulation::new(workload, habit))
}

fn audit_of(mut run: Simulation<'_>) -> Audit {
    run.load_and_audit(Occasion::Baseline);
    run.auditor.disturb();
    run.auditor.heal(run.now);
    run.load_and_audit(Occasion::BetweenFaults)
}

fn fail_if(condition: bool, error: &str) -> Option<Outcome> {
    condition.then(|| Outcome::fail(error))
}

fn shard(request: &Invocation) -> usize {
    request.key.bytes().map(usize::from).sum()
}

fn steps(transaction: &Invocation) -> Vec<serde_json::Value> {
    serde_json::from_value(transaction.value.to_json()["then"].take()).expect("it has steps")
}

fn written_keys(transaction: &Invocation) -> Vec<Value> {
    let writes = steps(transaction).into_iter().filter(|it| it["op"] == "set");
    writes.map(|it| it["key"].clone().into()).collect()
}

fn reject_duplicate_keys(transaction: &Invocation) -> Option<Outcome> {
    let keys = written_keys(transaction);
    fail_if(BTreeSet::from_iter(&keys).len() < keys.len(), "400 duplicate key")
}

#[test]
fn correct_stores_pass() {
    let redirect = ErrorCode::Elsewhere.with("307");
    let habits: [(&str, Habit<'_>); 5] = [
        ("plain", &|_, _, _| None),
        ("slow start", &|_, _, age| {
            fail_if(age.is_some_and(|it| it < 10.0), "503 loading")
        }),
        ("new leader", &|node, it, age| {
            fail_if(
                it.f != "get" && node != usize::from(age.is_some()),
                "503 follower",
            )
        }),
        ("redirects", &|node, _, age| {
            fail_if(node != usize::from(age.is_some()), &redirect)
        }),
        ("moved shards", &|node, it, age| {
            fail_if(
                node != (shard(it) + usize::from(age.is_some())) % 3,
                "503 not mine",
            )
        }),
    ];
    for (name, habit) in habits {
        for workload in WORKLOADS.into_iter().chain(["shop"]) {
            let audit = audit(workload, habit);
            assert!(
                audit.requests > 0 && audit.failures.is_empty(),
                "{name}, {workload}: {audit:?}"
            );
        }
    }
}

/// The numbers in a request's key and value.
fn numbers(request: &Invocation) -> Vec<u64> {
    let text = format!("{} {}", request.key, request.value);
    text.split(|it: char| !it.is_ascii_digit())
        .filter_map(|it| it.parse().ok())
        .collect()
}

#[test]
fn probes_keep_to_the_numbers_of_the_load() {
    for workload in WORKLOADS.into_iter().chain(["rw-register"]) {
        let largest = std::cell::Cell::new(0);
        let audit = audit(workload, &|_, it, _| {
            largest.set(numbers(it).into_iter().fold(largest.get(), u64::max));
            None
        });
        assert!(
            audit.requests > 0 && audit.failures.is_empty(),
            "{workload}: {audit:?}"
        );
        assert!(largest.get() < 1000, "{workload}: {largest:?}");
    }
}

#[test]
fn probes_use_no_new_key_until_the_load_has() {
    let habit: Habit<'_> = &|_, it, _| fail_if(numbers(it)[0] >= 10, "no such register");
    let audit = audit_of(Simulation::with_key_life("register", 100_000, habit));
    assert!(audit.requests > 0 && audit.failures.is_empty(), "{audit:?}");
}

#[test]
fn probes_and_load_never_write_the_same_value_to_a_key() {
    for workload in ["register", "kv", "set", "write-once"] {
        let written = std::cell::RefCell::new(BTreeSet::new());
        let habit: Habit<'_> = &|_, it, _| {
            let value = it.value.as_list().and_then(<[Value]>::last).unwrap_or(&it.value);
            let is_new = value.is_nil() || written.borrow_mut().insert((it.key.clone(), value.clone()));
            assert!(is_new, "{workload}: {it:?}");
            None
        };
        let mut run = Simulation::new(workload, habit);
        for occasion in [
            Occasion::Baseline,
            Occasion::BetweenFaults,
            Occasion::BetweenFaults,
        ] {
            run.load_and_audit(occasion);
        }
        assert!(written.borrow().len() > 100, "{workload}");
    }
}

#[test]
fn store_that_cannot_create_keys_after_a_fault_fails() {
    let known = std::cell::RefCell::new(BTreeSet::new());
    let habit: Habit<'_> = &|_, it, age| {
        known.borrow_mut().extend(age.is_none().then(|| it.key.clone()));
        fail_if(
            it.f == "set" && !known.borrow().contains(&it.key),
            "500 duplicate row id",
        )
    };
    assert_eq!(audit("register", habit).failures[0].error, "500 duplicate row id");
}

#[test]
fn key_that_an_audit_writes_gets_a_final_read() {
    let habit: Habit<'_> = &|_, _, age| fail_if(age.is_some_and(|age| age < 1.0), "connection refused");
    let mut run = Simulation::new("write-once", habit);
    run.load_and_audit(Occasion::Baseline);
    run.auditor.disturb();
    run.auditor.heal(run.now);
    run.load_and_audit(Occasion::BetweenFaults);
    let reads = [run.load.final_reads(0), run.auditor.final_reads].concat();
    for (key, _) in run.data.iter().filter(|(_, value)| !value.is_nil()) {
        assert!(reads.iter().any(|read| read.key == *key), "{key}");
    }
}

#[test]
fn audit_never_writes_a_key_again_that_the_store_has_refused() {
    let written = std::cell::RefCell::new(BTreeSet::new());
    let habit: Habit<'_> = &|_, it, age| {
        assert!(
            it.f == "get" || written.borrow_mut().insert(it.key.clone()),
            "{it:?}"
        );
        fail_if(age.is_some_and(|age| age < 1.0), "503 no leader")
    };
    let audit = audit("write-once", habit);
    assert!(audit.requests > 0 && audit.failures.is_empty(), "{audit:?}");
}

#[test]
fn stores_that_limit_the_writes_to_a_key_pass() {
    for (workload, interval) in [("lock", 0.1), ("write-once", f64::INFINITY)] {
        let written = std::cell::RefCell::new(BTreeMap::new());
        let audit = audit(workload, &|_, it, age| {
            let (now, mut written) = (age.unwrap_or(-1.0), written.borrow_mut());
            let last = written.get(&it.key).filter(|_| age.is_some() && it.f != "get");
            let is_early = last.is_some_and(|last| now - last < interval);
            written.extend((it.f != "get" && !is_early).then(|| (it.key.clone(), now)));
            fail_if(is_early, "409 busy")
        });
        assert!(
            audit.requests > 0 && audit.failures.is_empty(),
            "{workload}: {audit:?}"
        );
    }
}

#[test]
fn node_that_stops_writing_fails_after_the_limit() {
    for workload in WORKLOADS.into_iter().chain(["shop"]) {
        let audit = audit(workload, &|node, it, age| {
            fail_if(age.is_some() && node == 2 && it.f != "get", "503 read-only")
        });
        assert!(
            audit.lasted_ms > audit.limit_ms && !audit.failures.is_empty(),
            "{workload}: {audit:?}"
        );
        assert!(
            audit.failures.iter().all(|it| it.writes && it.nodes == ["n3"]),
            "{workload}: {audit:?}"
        );
    }
}

#[test]
fn single_stuck_key_is_found_among_other_errors() {
    for (workload, key) in [("kv", "k7"), ("set", "k7"), ("monotonic", "m3.1"), ("shop", "p3")] {
        let audit = audit(workload, &|_, it, age| {
            fail_if(age? < 0.3, "connection refused").or(fail_if(it.key == key, "500 corrupt"))
        });
        let keys = BTreeSet::from_iter(audit.failures.iter().map(|it| it.key.as_deref()));
        assert_eq!(keys, [Some(key)].into(), "{workload}");
    }
}

#[test]
fn cas_that_always_mismatches_fails() {
    for workload in ["kv", "queue", "lock", "monotonic", "create"] {
        let audit = audit(workload, &|_, it, age| {
            (age.is_some() && it.f == "cas").then_some(Outcome::Mismatch { current: None })
        });
        assert_eq!(
            audit.failures.first().map(|it| it.reply),
            Some(Reply::Mismatch),
            "{workload}"
        );
    }
}

#[test]
fn lock_that_its_holder_cannot_release_fails() {
    let stuck = std::cell::OnceCell::new();
    let audit = audit("lock", &|_, it, age| {
        let is_release = it
            .value
            .as_list()
            .is_some_and(|it| it[1].as_str() == Some("free"));
        let is_stuck = age.is_some() && is_release && *stuck.get_or_init(|| it.key.clone()) == it.key;
        is_stuck.then_some(Outcome::Mismatch { current: None })
    });
    let keys = BTreeSet::from_iter(audit.failures.iter().map(|it| it.key.as_ref()));
    assert_eq!(keys, [stuck.get()].into());
}

#[test]
fn keys_that_always_got_a_server_error_are_required() {
    let audit = audit("kv", &|_, it, _| fail_if(it.key == "k7", "500 corrupt"));
    let keys = BTreeSet::from_iter(audit.failures.iter().map(|it| it.key.as_deref()));
    assert_eq!(keys, [Some("k7")].into());
}

#[test]
fn replica_that_shows_no_new_write_fails() {
    let audit = audit("register", &|node, it, age| {
        (age.is_some() && node == 1 && it.f == "get").then(|| Outcome::told(Value::Nil))
    });
    assert_eq!(
        (audit.failures[0].reply, audit.failures[0].node.as_str()),
        (Reply::Empty, "n2")
    );
}

#[test]
fn keys_that_were_always_rejected_are_not_required() {
    assert_eq!(
        audit("kv", &|_, it, _| fail_if(
            shard(it).is_multiple_of(3),
            "400 reserved key"
        ))
        .failures,
        []
    );
}

#[test]
fn transactions_of_a_shape_that_never_worked_are_not_required() {
    let audit = audit("rw-register", &|_, it, _| reject_duplicate_keys(it));
    assert!(audit.requests > 0 && audit.failures.is_empty(), "{audit:?}");
}

#[test]
fn transactions_that_were_always_rejected_for_their_keys_are_not_required() {
    let audit = audit("rw-register", &|_, it, _| {
        fail_if(!written_keys(it).is_sorted(), "400 keys out of order")
    });
    assert!(audit.requests > 0 && audit.failures.is_empty(), "{audit:?}");
}

#[test]
fn error_of_a_slow_start_is_not_blamed_for_rejected_keys() {
    let audit = audit("kv", &|_, it, age| {
        fail_if(age.is_some_and(|it| it < 9.0), "connection refused")
            .or(fail_if(shard(it).is_multiple_of(3), "400 reserved key"))
    });
    assert_eq!(audit.failures, []);
}

#[test]
fn stuck_key_is_reported_with_its_latest_error() {
    let is_first = std::cell::Cell::new(true);
    let audit = audit("kv", &|_, it, age| match age {
        None => fail_if(it.f == "get" && is_first.replace(false), "503 busy"),
        Some(age) if age < 4.0 => fail_if(it.key == "k7", "503 loading"),
        Some(_) => fail_if(it.key == "k7", "503 busy"),
    });
    let errors = BTreeSet::from_iter(audit.failures.iter().map(|it| it.error.as_str()));
    assert_eq!(errors, ["503 busy"].into());
}

#[test]
fn shape_that_never_worked_is_excused_only_by_a_rejection() {
    for (error, passes) in [("400 too many writes", true), ("503 no coordinator", false)] {
        let audit = audit("rw-register", &|_, it, age| {
            let outcome = age.map_or(Outcome::info("timeout"), |_| Outcome::fail(error));
            (written_keys(it).len() > 2).then_some(outcome)
        });
        assert_eq!(audit.failures.is_empty(), passes, "{audit:?}");
    }
}

#[test]
fn stuck_transactions_are_found_among_unsupported_ones() {
    let audit = audit("rw-register", &|_, it, age| {
        let is_stuck = age.is_some() && written_keys(it).len() == 2;
        reject_duplicate_keys(it).or(fail_if(is_stuck, "500 no coordinator"))
    });
    let errors = BTreeSet::from_iter(audit.failures.iter().map(|it| it.error.as_str()));
    assert_eq!(errors, ["500 no coordinator"].into());
}

#[test]
fn shop_that_sells_out_is_not_awaited() {
    let marked = audit("shop", &|_, _, age| {
        age.map(|_| Outcome::Mismatch { current: None })
    });
    let partly = audit("shop", &|_, it, age| {
        fail_if(age.is_some() && it.key != "p1", "409 sold out")
    });
    let wholly = audit("shop", &|_, _, age| fail_if(age.is_some(), "409 sold out"));
    assert!(marked.failures.is_empty() && partly.failures.is_empty());
    assert_eq!(wholly.failures[0].reply, Reply::Refused);
    assert!([marked, partly, wholly].iter().all(|it| it.lasted_ms < 2000));
}

#[test]
fn audit_waits_for_the_requests_of_the_load() {
    let mut run = Simulation::new("kv", &|_, _, _| None);
    run.tick();
    let Simulation {
        auditor, load, now, ..
    } = &mut run;
    assert_eq!(auditor.turn(0, *now, &mut **load), Turn::Load);
    auditor.begin(Occasion::BetweenFaults, *now);
    assert!(matches!(auditor.turn(1, *now, &mut **load), Turn::Wait(_)));
    assert!(matches!(auditor.turn(0, *now, &mut **load), Turn::Probe(0, _)));
}

#[test]
fn operation_must_mostly_work_if_it_did_before_the_fault() {
    for (period, is_usual, is_stuck) in [(10, false, true), (10, true, false), (2, false, false)] {
        let count = std::cell::Cell::new(0);
        let habit: Habit<'_> = &|_, it, age| {
            let is_affected = it.f == "set" && (is_usual || age.is_some());
            count.update(|it| it + u32::from(is_affected));
            let times_out = is_affected && !count.get().is_multiple_of(period);
            times_out.then(|| Outcome::Info {
                error: "timeout".to_owned(),
            })
        };
        let failures = audit("register", habit).failures;
        let is_found = failures
            .iter()
            .any(|it| it.function == "set" && it.is_intermittent);
        assert_eq!(
            (is_found, !failures.is_empty()),
            (is_stuck, is_stuck),
            "{period}, {is_usual}"
        );
    }
}

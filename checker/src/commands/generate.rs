//! The `checker generate` command.

use std::io;
use std::path::PathBuf;

use checker::generate::{Bug, CollectionKind, CollectionSimulation, Mix, Simulation, Values};
use checker::transactions::{Store, TransactionSimulation, Workload};
use clap::{Args, ValueEnum};

use super::limits::duration;
use super::output::{failed, write_events};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  checker generate --operations 1000 > history.jsonl
  checker generate --operations 100000000 --keys 1000 --processes 50 | checker check --stream -
  checker generate --bug stale-reads --share 0.05 --seed 7 history.jsonl
  checker generate --model queue --operations 1000000 --processes 20 --unknown 0.01 queue.jsonl")]
pub(crate) struct Generate {
    /// The system to simulate. Histories of transactions are built in memory.
    #[arg(long, value_enum, default_value_t = Simulated::Kv)]
    model: Simulated,
    /// Number of operations.
    #[arg(long, default_value_t = 1000)]
    operations: u64,
    /// Number of concurrent processes, up to 100000.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    processes: u64,
    /// Number of keys, up to 1000000. With one key, operations have no key field. Default: 1, or 5 at a time for
    /// transactions.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    keys: Option<u64>,
    /// Draw written values from this many distinct ones. Default: every write has a unique value, and a counter's
    /// amounts are from 1 to 5.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    values: Option<u64>,
    /// Relative weight of each function of model kv. Default: get=1,set=1,cas=1.
    #[arg(long, value_name = "F=N,...", value_parser = mix)]
    mix: Option<Mix>,
    /// Fraction of operations that are indeterminate (info).
    #[arg(long, default_value_t = 0.0, value_parser = share)]
    unknown: f64,
    /// Pause between a process's operations, as a multiple of an operation's duration.
    #[arg(long, default_value_t = 0.0, value_parser = rest)]
    rest: f64,
    /// Clock resolution: timestamps are multiples of this. A bare number is in nanoseconds.
    #[arg(long, default_value_t = 1, value_parser = nanoseconds)]
    clock: u64,
    /// A bug to plant in the simulated system.
    #[arg(long, value_enum, default_value_t = Wrong::None)]
    bug: Wrong,
    /// How often the bug occurs, from 0 to 1. Default: 0.05.
    #[arg(long, value_parser = share)]
    share: Option<f64>,
    /// The bug of a set, queue or counter occurs only after this many operations.
    #[arg(long, value_name = "N")]
    bug_after: Option<u64>,
    /// Random seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Output file, or - for standard output.
    #[arg(value_name = "OUTPUT", default_value = "-")]
    output: PathBuf,
}

/// Systems as the command line names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Simulated {
    /// Registers, one for each key.
    Kv,
    /// A set that is read four times.
    Set,
    /// A FIFO queue.
    Queue,
    /// A queue without order.
    UnorderedQueue,
    /// A counter.
    Counter,
    /// Transactions on lists.
    ListAppend,
    /// Transactions on registers.
    RwRegister,
}

impl Simulated {
    fn collection(self) -> Option<CollectionKind> {
        match self {
            Simulated::Set => Some(CollectionKind::Set),
            Simulated::Queue => Some(CollectionKind::Queue),
            Simulated::UnorderedQueue => Some(CollectionKind::Bag),
            Simulated::Counter => Some(CollectionKind::Counter),
            Simulated::Kv | Simulated::ListAppend | Simulated::RwRegister => None,
        }
    }

    fn workload(self) -> Option<Workload> {
        match self {
            Simulated::ListAppend => Some(Workload::ListAppend),
            Simulated::RwRegister => Some(Workload::RwRegister),
            _ => None,
        }
    }
}

/// Bugs as the command line names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Wrong {
    /// No bug.
    None,
    /// Reads return an older value. A queue returns its newest element, and an unordered one nothing.
    StaleReads,
    /// Writes are acknowledged and lost.
    LostUpdates,
    /// A cas is not atomic: it compares first and writes later.
    SplitCas,
}

/// A bare number is in nanoseconds.
fn nanoseconds(text: &str) -> Result<u64, String> {
    let nanos = match text.parse::<f64>() {
        Ok(_) => text.parse().ok(),
        Err(_) => duration(text)
            .ok()
            .and_then(|time| time.as_nanos().try_into().ok()),
    };
    let nanos = nanos.filter(|&nanos| nanos > 0);
    nanos.ok_or_else(|| "expected a positive number of nanoseconds, or a duration such as 1ms".to_owned())
}

fn share(text: &str) -> Result<f64, String> {
    let share: Option<f64> = text.parse().ok();
    share
        .filter(|share| (0.0..=1.0).contains(share))
        .ok_or_else(|| "expected a fraction from 0 to 1".to_owned())
}

fn rest(text: &str) -> Result<f64, String> {
    let rest: Option<f64> = text.parse().ok();
    rest.filter(|rest| (0.0..=1000.0).contains(rest))
        .ok_or_else(|| "expected a number from 0 to 1000".to_owned())
}

fn mix(text: &str) -> Result<Mix, String> {
    let mut mix = Mix::default();
    for part in text.split(',') {
        let (f, weight) = part.split_once('=').unwrap_or((part, "1"));
        let weight: u16 = weight
            .parse()
            .map_err(|_| format!("{weight:?} is not an integer from 0 to {}", u16::MAX))?;
        let weight = u32::from(weight);
        match f {
            "get" => mix.get = weight,
            "set" => mix.set = weight,
            "cas" => mix.cas = weight,
            "append" => mix.append = weight,
            "delete" => mix.delete = weight,
            _ => return Err(format!("{f:?} is not one of get, set, cas, append, delete")),
        }
    }
    if mix.get + mix.set + mix.cas + mix.append + mix.delete == 0 {
        return Err("at least one weight must be above 0".to_owned());
    }
    Ok(mix)
}

impl Generate {
    pub(crate) fn run(&self) -> Result<u8, String> {
        self.fit()?;
        Ok(match self.write() {
            Ok(()) => 0,
            Err(error) => failed(&self.output, &error),
        })
    }

    /// Rejects options that would have no effect, such as a bug that cannot occur or `--share` without a bug.
    fn fit(&self) -> Result<(), &'static str> {
        let mix = self.mix();
        let is_tuned = self.values.is_some() || self.share.is_some() || self.rest != 0.0 || self.clock != 1;
        match self.bug {
            _ if self.model != Simulated::Kv && (self.mix.is_some() || self.bug == Wrong::SplitCas) => {
                Err("--mix and --bug split-cas apply only to model kv")
            }
            _ if self.model.collection().is_none() && self.bug_after.is_some() => {
                Err("--bug-after applies only to sets, queues and counters")
            }
            _ if self.model.workload().is_some() && is_tuned => {
                Err("--values, --share, --rest and --clock do not apply to transactions")
            }
            Wrong::None if self.share.is_some() => Err("--share requires --bug"),
            Wrong::None if self.bug_after.is_some() => Err("--bug-after requires --bug"),
            Wrong::StaleReads if mix.get == 0 => Err("--bug stale-reads needs get in --mix"),
            Wrong::LostUpdates if mix.set + mix.cas + mix.append + mix.delete == 0 => {
                Err("--bug lost-updates needs a writing function in --mix")
            }
            Wrong::SplitCas if mix.cas == 0 => Err("--bug split-cas needs cas in --mix"),
            _ => Ok(()),
        }
    }

    fn mix(&self) -> Mix {
        self.mix.unwrap_or(Simulation::default().mix)
    }

    fn write(&self) -> io::Result<()> {
        if let Some(workload) = self.model.workload() {
            let history = self.transactions(workload).run();
            return write_events(&self.output, history.header(), history.events());
        }
        let simulation = self.simulation();
        let Some(kind) = self.model.collection() else {
            return write_events(&self.output, &simulation.header(), simulation.events());
        };
        let mut simulation = CollectionSimulation::new(kind, simulation);
        simulation.correct_for = self.bug_after.unwrap_or(0);
        write_events(&self.output, &simulation.header(), simulation.events())
    }

    fn transactions(&self, workload: Workload) -> TransactionSimulation {
        let default = TransactionSimulation::default();
        TransactionSimulation {
            seed: self.seed,
            transactions: self.operations,
            processes: self.processes as usize,
            keys: self.keys.unwrap_or(default.keys),
            workload,
            store: match self.bug {
                Wrong::StaleReads => Store::StaleReads(8),
                Wrong::LostUpdates => Store::LostUpdates,
                Wrong::None | Wrong::SplitCas => Store::StrictSerializable,
            },
            unknown: self.unknown,
            ..default
        }
    }

    fn simulation(&self) -> Simulation {
        let share = self.share.unwrap_or(0.05);
        Simulation {
            seed: self.seed,
            operations: self.operations,
            processes: self.processes,
            keys: self.keys.unwrap_or(1),
            values: self.values.map_or(Values::Distinct, Values::Few),
            mix: self.mix(),
            unknown: self.unknown,
            rest: self.rest,
            clock: self.clock,
            tells_current: false,
            bug: match self.bug {
                Wrong::None => Bug::None,
                Wrong::StaleReads => Bug::StaleReads(share),
                Wrong::LostUpdates => Bug::LostUpdates(share),
                Wrong::SplitCas => Bug::SplitCas(share),
            },
        }
    }
}

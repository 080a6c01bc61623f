//! `checker generate`: the history of a simulated store, as long as one likes.

use std::io;
use std::path::PathBuf;

use checker::generate::{Bug, Mix, Simulation, Values};
use checker::history::Writer;
use clap::{Args, ValueEnum};

use super::limits::duration;
use super::output::{Output, failed};
use super::{BAD_INPUT, complain};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  checker generate --operations 1000 > history.jsonl
  checker generate --operations 100000000 --keys 1000 --processes 50 | checker check --stream -
  checker generate --bug stale-reads --share 0.05 --seed 7 history.jsonl")]
pub(crate) struct Generate {
    /// How many operations are invoked.
    #[arg(long, default_value_t = 1000)]
    operations: u64,
    /// How many processes run at once, up to 100000: each is held in memory.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    processes: u64,
    /// How many keys there are, up to 1000000: the value of each is held in memory. With one, operations carry no key.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    keys: u64,
    /// Write one of so many values; without it, every value is written once.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    values: Option<u64>,
    /// How often each function is called, relative to the others.
    #[arg(long, value_name = "F=N,...", default_value = "get=1,set=1,cas=1", value_parser = mix)]
    mix: Mix,
    /// The share of operations whose outcome nobody learns.
    #[arg(long, default_value_t = 0.0, value_parser = share)]
    unknown: f64,
    /// How long processes rest between operations, in times of what an operation takes.
    #[arg(long, default_value_t = 0.0, value_parser = rest)]
    rest: f64,
    /// Times are multiples of so many nanoseconds.
    #[arg(long, default_value_t = 1, value_parser = nanoseconds)]
    clock: u64,
    /// What is wrong with the store.
    #[arg(long, value_enum, default_value_t = Wrong::None)]
    bug: Wrong,
    /// How often the bug shows, from 0 to 1; 0.05 if nothing is said.
    #[arg(long, value_parser = share)]
    share: Option<f64>,
    /// Decides everything that is left to chance.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Where to write; - or nothing is standard output.
    #[arg(value_name = "OUTPUT", default_value = "-")]
    output: PathBuf,
}

/// Bugs as the command line names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Wrong {
    /// Nothing.
    None,
    /// Reads return an older value.
    StaleReads,
    /// Writes are acknowledged and lost.
    LostUpdates,
    /// A cas compares first and writes later.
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
        .ok_or_else(|| "a share from 0 to 1".to_owned())
}

fn rest(text: &str) -> Result<f64, String> {
    let rest: Option<f64> = text.parse().ok();
    rest.filter(|rest| (0.0..=1000.0).contains(rest))
        .ok_or_else(|| "a number from 0 to 1000".to_owned())
}

fn mix(text: &str) -> Result<Mix, String> {
    let mut mix = Mix::default();
    for part in text.split(',') {
        let (f, weight) = part.split_once('=').unwrap_or((part, "1"));
        let weight: u16 = weight
            .parse()
            .map_err(|_| format!("{weight:?} is no whole number from 0 to {}", u16::MAX))?;
        let weight = u32::from(weight);
        match f {
            "get" => mix.get = weight,
            "set" => mix.set = weight,
            "cas" => mix.cas = weight,
            "append" => mix.append = weight,
            "delete" => mix.delete = weight,
            _ => return Err(format!("{f:?} is none of get, set, cas, append, delete")),
        }
    }
    if mix.get + mix.set + mix.cas + mix.append + mix.delete == 0 {
        return Err("nothing is called at all".to_owned());
    }
    Ok(mix)
}

impl Generate {
    pub(crate) fn run(&self) -> u8 {
        if let Err(problem) = self.fit() {
            complain(problem);
            return BAD_INPUT;
        }
        match self.write() {
            Ok(()) => 0,
            Err(error) => failed(&self.output, &error),
        }
    }

    /// Refuses what would play no part: a bug that never shows, and its share where there is none.
    fn fit(&self) -> Result<(), &'static str> {
        let Mix {
            get,
            set,
            cas,
            append,
            delete,
        } = self.mix;
        match self.bug {
            Wrong::None if self.share.is_some() => Err("--share is that of a bug: name one with --bug"),
            Wrong::StaleReads if get == 0 => Err("--bug stale-reads needs get in --mix"),
            Wrong::LostUpdates if set + cas + append + delete == 0 => {
                Err("--bug lost-updates needs something that writes in --mix")
            }
            Wrong::SplitCas if cas == 0 => Err("--bug split-cas needs cas in --mix"),
            _ => Ok(()),
        }
    }

    fn write(&self) -> io::Result<()> {
        let share = self.share.unwrap_or(0.05);
        let simulation = Simulation {
            seed: self.seed,
            operations: self.operations,
            processes: self.processes,
            keys: self.keys,
            values: self.values.map_or(Values::Distinct, Values::Few),
            mix: self.mix,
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
        };
        let mut writer = Writer::new(Output::create(&self.output)?, &simulation.header())?;
        for event in simulation.events() {
            writer.write(&event)?;
        }
        writer.into_inner()?.finish()
    }
}

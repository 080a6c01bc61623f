//! Generates valid and invalid random histories of every built-in model, for tests that apply to all models.

use checker::generate::{Bug, CollectionKind, CollectionSimulation, Mix, Simulation, Values};
use checker::history::History;
use checker::transactions::{Unwritten, Workload};
use checker::{CheckOptions, Explain, ModelName};
use serde_json::{Value as Json, json};

use crate::mutations;
use crate::transactions::{banks, numbers, random, scans, watches};

/// A history that is ordered only by the sequence of its events, so that every file format can express it.
#[derive(Clone)]
pub(crate) struct Sample {
    pub(crate) model: ModelName,
    pub(crate) header: Json,
    pub(crate) events: Vec<Json>,
}

pub(crate) fn read(text: &str) -> History {
    History::read(text.as_bytes(), None, &Default::default())
        .unwrap_or_else(|error| panic!("{error}\n{text}"))
}

impl Sample {
    pub(crate) fn of(history: &History) -> Sample {
        let mut header = json!(history.header());
        header["ordeal"] = json!(1);
        Sample {
            model: header["model"]
                .as_str()
                .expect("a model")
                .parse()
                .expect("a known model"),
            header,
            events: history.events().iter().map(|event| json!(event)).collect(),
        }
    }

    /// Returns the events with each one's `index` and `time` set to its position in the list.
    pub(crate) fn numbered(&self) -> Vec<Json> {
        let mut events = self.events.clone();
        for (index, event) in events.iter_mut().enumerate() {
            (event["index"], event["time"]) = (json!(index), json!(index));
        }
        events
    }

    pub(crate) fn text(&self) -> String {
        let lines = [self.header.clone()].into_iter().chain(self.numbered());
        lines.map(|line| format!("{line}\n")).collect()
    }

    /// Options that use the header's settings instead of each format's defaults. `Explain::Nothing` turns off
    /// counterexamples, except for the transactional models, which have their own options.
    pub(crate) fn options(&self) -> CheckOptions {
        let mut options = CheckOptions {
            init: Some(self.header["init"].clone().into()),
            explain: Explain::Nothing,
            ..CheckOptions::default()
        };
        options.transactions.registers.unwritten = Some(Unwritten::Garbage);
        options
    }
}

/// A simulation of a few operations on registers, including failed cas operations and timeouts.
pub(crate) fn registers(seed: u64, keys: u64, values: Values) -> Simulation {
    Simulation {
        seed,
        operations: 14,
        processes: 3,
        keys,
        values,
        mix: Mix {
            get: 3,
            set: 2,
            cas: 3,
            append: 0,
            delete: u32::from(values != Values::Distinct),
        },
        unknown: 0.2,
        tells_current: seed.is_multiple_of(5),
        bug: [
            Bug::None,
            Bug::StaleReads(0.3),
            Bug::LostUpdates(0.2),
            Bug::Noise(0.15),
        ][(seed / 5 % 4) as usize],
        ..Simulation::default()
    }
}

/// Returns sequential histories of every model, and concurrent histories of the models that have a simulation.
pub(crate) fn all(seed: u64) -> Vec<Sample> {
    let collections = [
        CollectionKind::Set,
        CollectionKind::Queue,
        CollectionKind::Bag,
        CollectionKind::Counter,
    ];
    let collections = collections
        .map(|kind| CollectionSimulation::new(kind, registers(seed, 1, Values::Distinct)).history());
    let keyed = [(1, Values::Few(3)), (2, Values::Few(3)), (2, Values::Distinct)];
    let keyed = keyed.map(|(keys, values)| registers(seed, keys, values).history());
    let mut histories = Vec::from_iter(
        collections
            .into_iter()
            .chain(keyed)
            .map(|it| it.expect("well-formed")),
    );
    histories.extend([
        random::random_history(seed, Workload::ListAppend),
        random::random_history(seed, Workload::RwRegister),
        banks::run(
            seed,
            [banks::Bug::None, banks::Bug::Lost(2)][(seed % 2) as usize],
            60,
        ),
        numbers::history(seed),
        scans::history(seed),
        watches::history(seed),
    ]);
    histories.extend(mutations::samples(seed).iter().map(|text| read(text)));
    histories.iter().map(Sample::of).collect()
}

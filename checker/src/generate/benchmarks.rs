//! The benchmark histories behind the documented performance figures.

use super::{Bug, Mix, Simulation, Values};

/// A benchmark history.
#[derive(Clone, Debug)]
pub struct Figure {
    /// Its name in the results table.
    pub name: &'static str,
    /// The simulation that generates it.
    pub simulation: Simulation,
}

/// All benchmark histories in the results table.
///
/// The invalid ones use stale reads and lost updates, because a value that was never written is found without a
/// search and would measure nothing.
pub fn figures() -> Vec<Figure> {
    let registers = |operations, processes| Simulation {
        operations,
        processes,
        ..Simulation::default()
    };
    let figure = |name, simulation| Figure { name, simulation };
    vec![
        figure(
            "1 key, 10000 operations, 20 clients, 5 values",
            registers(10_000, 20),
        ),
        figure(
            "1 key, 10000 operations, 50 clients, 5 values",
            registers(10_000, 50),
        ),
        figure(
            "1 key, 10000 operations, 100 clients, 5 values",
            registers(10_000, 100),
        ),
        figure(
            "1 key, 100000 operations, 5 clients, 5 values",
            registers(100_000, 5),
        ),
        figure(
            "1000 keys, 1000000 operations, 20 clients, 5 values",
            Simulation {
                keys: 1000,
                ..registers(1_000_000, 20)
            },
        ),
        figure(
            "1 key, 1000000 operations, 100 clients, distinct values, 10% unknown",
            Simulation {
                values: Values::Distinct,
                mix: Mix {
                    get: 2,
                    set: 2,
                    cas: 1,
                    ..Mix::default()
                },
                unknown: 0.1,
                ..registers(1_000_000, 100)
            },
        ),
        figure(
            "1000 operations, 10% unknown, legal",
            Simulation {
                unknown: 0.1,
                ..registers(1000, 5)
            },
        ),
        figure(
            "1000 operations, 13 unknown, illegal",
            Simulation {
                unknown: 0.013,
                bug: Bug::StaleReads(0.02),
                ..registers(1000, 5)
            },
        ),
        figure(
            "300 operations, 20% unknown, 5 values, illegal",
            Simulation {
                unknown: 0.2,
                bug: Bug::LostUpdates(0.05),
                ..registers(300, 5)
            },
        ),
        figure(
            "2000 appends and reads of 50 clients, illegal",
            Simulation {
                mix: Mix {
                    get: 1,
                    append: 1,
                    ..Mix::default()
                },
                values: Values::Distinct,
                bug: Bug::StaleReads(0.01),
                ..registers(2000, 50)
            },
        ),
    ]
}

/// The history of a given length for the plot of cost against length. It has 50 clients, 5 values, and one key per
/// 1,000 operations, up to 1,000 keys.
pub fn of_length(operations: u64) -> Simulation {
    Simulation {
        operations,
        processes: 50,
        keys: (operations / 1000).clamp(1, 1000),
        ..Simulation::default()
    }
}

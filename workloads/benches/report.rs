//! Benchmark of the report of a long run: time to analyse, size on disk, and time to open in a browser.
//!
//! ```text
//! cargo bench -p workloads --bench report
//! ```
//!
//! It simulates a store twice: once correct, and once with a few stale reads. `workloads analyze` checks each
//! history and writes its reports. If Chromium and its driver are installed (as for the tests), it also opens the page from
//! disk, and measures the time until the page has loaded and its script has run. That time includes the round trip to
//! the driver.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use browser::Browser;
use checker::generate::{Bug, Simulation, Values};
use checker::history::Writer;

/// The number of operations in the simulated run.
const OPERATIONS: u64 = 1_000_000;
/// How many times a page is opened; the median is reported.
const TIMES: usize = 5;

fn main() {
    let folder = tempfile::tempdir().expect("a folder");
    let browser = Browser::start();
    for (name, bug) in [("valid", Bug::None), ("invalid", Bug::StaleReads(1e-4))] {
        let simulation = Simulation {
            seed: 1,
            operations: OPERATIONS,
            processes: 100,
            keys: 2_000,
            values: Values::Distinct,
            unknown: 0.001,
            bug,
            ..Simulation::default()
        };
        let run = folder.path().join(name);
        fs::create_dir(&run).expect("a folder");
        let file = fs::File::create(run.join("history.jsonl")).expect("a file");
        let mut writer = Writer::new(file, &simulation.header()).expect("written");
        simulation
            .events()
            .for_each(|event| writer.write(&event).expect("written"));
        writer.flush().expect("written");
        let begun = Instant::now();
        let analysed = Command::new(env!("CARGO_BIN_EXE_workloads"))
            .arg("analyze")
            .arg(&run)
            .output()
            .expect("it starts");
        let wrote = begun.elapsed();
        assert_eq!(
            analysed.status.code() == Some(1),
            name == "invalid",
            "{analysed:?}"
        );
        let page = run.join("report.html");
        let size = fs::metadata(&page).expect("written").len();
        let opened = browser.as_ref().map(|browser| {
            let mut times: Vec<Duration> = (0..TIMES)
                .map(|_| {
                    let begun = Instant::now();
                    browser.open_file(&page);
                    begun.elapsed()
                })
                .collect();
            assert_eq!(browser.console(), Vec::<String>::new());
            times.sort_unstable();
            times[TIMES / 2]
        });
        println!(
            "{name}: {OPERATIONS} operations: analysed in {wrote:.2?}, page of {:.2} MB, opened in {}",
            size as f64 / 1e6,
            opened.map_or_else(|| "-".to_owned(), |took| format!("{took:.2?}")),
        );
    }
}

//! Times the documented histories, from a loaded history to a verdict: `cargo bench -p checker --bench figures [NAME]`.

use std::hint::black_box;
use std::time::{Duration, Instant};

use checker::generate::benchmarks::figures;
use checker::{CheckOptions, Explain, check};

const SAMPLES: usize = 9;

fn main() {
    // Cargo passes `--bench`.
    let filter = std::env::args().skip(1).find(|word| !word.starts_with('-'));
    let options = CheckOptions {
        explain: Explain::Nothing,
        time_limit: Some(Duration::from_secs(10)),
        ..CheckOptions::default()
    };
    println!("{:>10} {:>10} {:>10}  history", "median", "fastest", "slowest");
    for figure in figures() {
        if filter.as_ref().is_some_and(|word| !figure.name.contains(word)) {
            continue;
        }
        let history = figure.simulation.history().expect("simulations are valid");
        let mut times = [(); SAMPLES].map(|()| {
            let start = Instant::now();
            black_box(check(&history, &options).expect("the model is known"));
            start.elapsed()
        });
        times.sort();
        let (median, [fastest, .., slowest]) = (times[SAMPLES / 2], times);
        println!(
            "{median:>10.1?} {fastest:>10.1?} {slowest:>10.1?}  {}",
            figure.name
        );
    }
}

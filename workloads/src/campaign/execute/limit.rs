//! How many clusters run at once: a pure function of the flag, the machine and what the runs so far have used.

use super::usage::{Machine, Usage};
use crate::campaign::job::Jobs;
use crate::config::Settings;

/// The most clusters at once without `--jobs`.
const MOST: usize = 32;
/// Even an idle cluster counts as this many processors, since it needs more whenever a node starts.
const LEAST_PROCESSORS: f64 = 0.25;
/// The share of the available memory that the clusters may use.
const MEMORY_SHARE: f64 = 0.6;
/// Without `--jobs`, the number of clusters grows at most by this factor before it is measured again.
const GROWTH: usize = 4;

/// The limit on the clusters of one command.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Limit {
    most: usize,
    /// Unless the user chose the number, how many times the clusters may book each processor.
    booking: Option<f64>,
    /// Whether two clusters may share a file or a server.
    pub(super) may_collide: bool,
}

impl Limit {
    pub(crate) const ONE: Self = Self {
        most: 1,
        booking: None,
        may_collide: false,
    };

    /// The limit for runs with these settings, which leaves each the processor time that it takes alone.
    pub(crate) fn of<'a>(jobs: Jobs, runs: impl IntoIterator<Item = &'a Settings>) -> Self {
        let (mut is_lab, mut may_collide) = (true, false);
        for config in runs {
            is_lab &= config.is_in_lab();
            may_collide |= !config.system.allows_parallel_runs;
        }
        let (most, booking) = match jobs.jobs {
            Some(jobs) if is_lab => (jobs.into(), None),
            None if is_lab && !may_collide => (MOST, Some(1.0)),
            _ => (1, None),
        };
        Self {
            most,
            booking,
            may_collide,
        }
    }

    /// The limit for a search. It gains more from further runs than it loses when their bursts of load coincide.
    pub(crate) fn overbooked(self) -> Self {
        Self {
            booking: self.booking.map(|it| it * 1.5),
            ..self
        }
    }

    pub(crate) fn is_parallel(self) -> bool {
        self.most > 1
    }

    /// The number of clusters to run now. `runs` are the measured runs, oldest first.
    pub(super) fn width(self, machine: Machine, runs: &[Usage]) -> usize {
        let fitting = self
            .booking
            .map_or(self.most, |booking| fitting(machine, booking, runs));
        fitting.min(self.most).min(ceiling(runs)).max(1)
    }
}

/// How many clusters fit the processors and the memory; 0 before the first measurement.
fn fitting(machine: Machine, booking: f64, runs: &[Usage]) -> usize {
    let mean = |wanted: fn(&&Usage) -> bool| {
        let sum = |of: fn(&Usage) -> f64| runs.iter().filter(wanted).map(of).sum::<f64>();
        sum(|it| it.processor_s) / sum(|it| it.wall_s).max(f64::EPSILON)
    };
    // Clusters that compete get less than they would take, so their use alone would let the number grow for ever.
    let processors = mean(|_| true)
        .max(mean(|it| it.clusters == 1))
        .max(LEAST_PROCESSORS);
    let by_processors = (machine.processors as f64 * booking / processors).round();
    let memory = runs.iter().map(|it| it.memory).max().unwrap_or(0).max(1);
    let by_memory = machine.memory as f64 * MEMORY_SHARE / memory as f64;
    let tried = runs.iter().map(|it| it.clusters).max().unwrap_or(0);
    (by_processors.min(by_memory) as usize).min(tried * GROWTH)
}

/// A starved run lowers the ceiling by a third. It rises by one after that many runs in a row were not starved.
fn ceiling(runs: &[Usage]) -> usize {
    let (mut ceiling, mut calm) = (usize::MAX, 0);
    for run in runs {
        calm += 1;
        if run.is_starved() {
            (ceiling, calm) = (ceiling.min((run.clusters * 2 / 3).max(1)), 0);
        } else if calm >= ceiling {
            (ceiling, calm) = (ceiling + 1, 0);
        }
    }
    ceiling
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::config::ClusterKind;

    const GIB: u64 = 1 << 30;
    const AUTOMATIC: Limit = Limit {
        most: MOST,
        booking: Some(1.0),
        may_collide: false,
    };

    pub(in crate::campaign::execute) fn exactly(most: usize) -> Limit {
        Limit { most, ..Limit::ONE }
    }

    fn run(processors: f64, clusters: usize, is_starved: bool) -> Usage {
        Usage {
            wall_s: 10.0,
            processor_s: 10.0 * processors,
            starved_s: if is_starved { 10.0 } else { 0.0 },
            memory: GIB,
            clusters,
        }
    }

    fn machine(processors: usize, gib: u64) -> Machine {
        Machine {
            processors,
            memory: gib * GIB,
        }
    }

    #[test]
    fn default_starts_with_one_cluster_and_grows_to_what_fits() {
        let (alone, beside) = (run(1.0, 1, false), run(1.0, 4, false));
        assert_eq!(AUTOMATIC.width(machine(16, 64), &[]), 1);
        assert_eq!(AUTOMATIC.width(machine(16, 64), &[alone]), 4);
        assert_eq!(AUTOMATIC.width(machine(16, 64), &[alone, beside]), 16);
        assert_eq!(AUTOMATIC.width(machine(16, 9), &[alone, beside]), 5);
        assert_eq!(AUTOMATIC.width(machine(16, 1), &[alone, beside]), 1);
        assert_eq!(AUTOMATIC.overbooked().width(machine(2, 64), &[alone]), 3);
    }

    #[test]
    fn competition_does_not_make_clusters_look_cheaper() {
        let mut runs = vec![run(1.0, 1, false)];
        runs.extend([run(0.4, 3, false); 20]);
        assert_eq!(AUTOMATIC.overbooked().width(machine(2, 64), &runs), 3);
    }

    #[test]
    fn starvation_lowers_even_a_chosen_number_until_runs_are_calm_again() {
        let (mut runs, width) = (Vec::new(), |runs: &[Usage]| {
            exactly(8).width(machine(2, 64), runs)
        });
        assert_eq!(width(&runs), 8);
        runs.extend([run(0.2, 8, true); 8]);
        assert_eq!(width(&runs), 5);
        runs.push(run(0.4, 5, true));
        assert_eq!(width(&runs), 3);
        runs.extend([run(0.5, 3, false); 3]);
        assert_eq!(width(&runs), 4);
        runs.push(run(0.5, 1, true));
        assert_eq!(width(&runs), 1);
    }

    #[test]
    fn only_a_system_file_that_allows_it_runs_in_parallel_by_default() {
        let (args, options) = crate::campaign::experiment::parse(&["run".to_owned()]).expect("valid");
        let shipped = Settings::new(&args, &options).expect("valid");
        let (mut silent, mut docker) = (shipped.clone(), shipped.clone());
        (silent.system.allows_parallel_runs, docker.cluster) = (false, ClusterKind::Docker);
        let most = |jobs, other: &Settings| {
            let limit = Limit::of(Jobs { jobs }, [&shipped, other]);
            (limit.most, limit.may_collide)
        };
        assert_eq!(most(None, &shipped), (MOST, false));
        assert_eq!(
            [most(None, &silent), most(Some(3), &silent)],
            [(1, true), (3, true)]
        );
        assert_eq!([most(None, &docker).0, most(Some(3), &docker).0], [1, 1]);
    }
}

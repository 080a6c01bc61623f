//! Decides how many clusters run at once. The number is a pure function of `--jobs`, the machine's resources, and the
//! resources that the runs so far have used.

use ordeal_runner::Settings;

use super::usage::{Machine, Usage};
use crate::campaign::job::Jobs;

/// The maximum number of clusters that run at once if `--jobs` is not given.
const MOST: usize = 32;
/// The minimum number of processors that a cluster is assumed to need. Even a mostly idle cluster has a burst of load
/// whenever a node starts.
const LEAST_PROCESSORS: f64 = 0.25;
/// The same under a [`Throttle`], which notices such bursts.
const LEAST_THROTTLED: f64 = 0.08;
/// The share of the available memory that the clusters may use.
const MEMORY_SHARE: f64 = 0.6;
/// Without `--jobs` or a [`Throttle`], the number of clusters is at most this multiple of the largest number at which a run has been
/// measured.
const GROWTH: usize = 4;
/// The machine is full if the clusters use this share of its processors.
const FULL: f64 = 0.85;

/// The limit on the clusters of one command.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Limit {
    most: usize,
    /// Whether the number of clusters is derived from the machine's resources.
    is_fitted: bool,
    /// Whether the number of clusters follows the machine's current load, instead of the mean usage of earlier runs.
    is_throttled: bool,
    /// Whether two clusters might use the same file or server, because a system file does not allow parallel runs.
    pub(super) may_collide: bool,
}

impl Limit {
    pub(crate) const ONE: Self = Self {
        most: 1,
        is_fitted: false,
        is_throttled: false,
        may_collide: false,
    };

    /// Returns the limit for runs with these settings. Without `--jobs`, it allows only as many clusters as can each
    /// get the processor time that they would use alone.
    pub(crate) fn of<'a>(jobs: Jobs, runs: impl IntoIterator<Item = &'a Settings>) -> Self {
        let (mut is_lab, mut may_collide) = (true, false);
        for config in runs {
            is_lab &= config.is_in_lab();
            may_collide |= !config.system.allows_parallel_runs;
        }
        let (most, is_fitted) = match jobs.jobs {
            Some(jobs) if is_lab => (jobs.into(), false),
            None if is_lab && !may_collide => (MOST, true),
            _ => (1, false),
        };
        Self {
            most,
            is_fitted,
            is_throttled: false,
            may_collide,
        }
    }

    /// Adapts this limit to runs whose processor usage differs widely, as in a hunt. Their mean usage says little about
    /// the next run, so a [`Throttle`] decides how many clusters run at once. A fixed limit is left unchanged.
    pub(crate) fn throttled(self) -> Self {
        Self {
            is_throttled: self.is_fitted,
            ..self
        }
    }

    pub(crate) fn is_parallel(self) -> bool {
        self.most > 1
    }

    /// The number of clusters to run now. `runs` are the measured runs, oldest first.
    pub(super) fn width(self, machine: Machine, runs: &[Usage], throttle: Throttle) -> usize {
        let filling = |each: f64| machine.processors as f64 / each;
        let tried = runs.iter().map(|it| it.clusters).max().unwrap_or(0);
        let width = match (self.is_throttled, self.is_fitted) {
            (true, _) => fitting(machine, filling(least_processors_of(runs)).ceil(), runs).min(throttle.0),
            (_, true) => fitting(machine, filling(processors_of(runs)).round(), runs)
                .min(tried * GROWTH)
                .min(ceiling(runs)),
            _ => ceiling(runs),
        };
        width.clamp(1, self.most)
    }
}

/// A limit on the number of clusters that is adjusted to the processor usage of the last second, so that the processors
/// are busy but no cluster is starved of processor time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Throttle(usize);

impl Throttle {
    pub(super) fn new(machine: Machine) -> Self {
        Self(machine.processors * 2)
    }

    /// Returns the adjusted limit. If the clusters fill the machine or one is starved, the limit drops below their number,
    /// so the next run that ends is not replaced. Otherwise it leaves room for more, unless other programs fill the machine.
    pub(super) fn after(self, machine: Machine, load: Load) -> Self {
        let processors = machine.processors as f64;
        if load.is_starved || load.processors > processors * FULL {
            Self(self.0.min(load.running.saturating_sub(1)).max(1))
        } else if load.spare < processors * (1.0 - FULL) {
            Self(self.0.max(machine.processors))
        } else {
            Self(self.0.max(load.running + machine.processors.div_ceil(2)))
        }
    }
}

/// What the last second has shown.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    /// The number of clusters, and of the processors that they have used.
    pub(super) running: usize,
    pub(super) processors: f64,
    /// The number of processors that further clusters could have had.
    pub(super) spare: f64,
    pub(super) is_starved: bool,
}

/// How many processors a cluster needs, given what `runs` have used.
fn processors_of(runs: &[Usage]) -> f64 {
    let mean = |wanted: fn(&&Usage) -> bool| {
        let sum = |of: fn(&Usage) -> f64| runs.iter().filter(wanted).map(of).sum::<f64>();
        sum(|it| it.processor_s) / sum(|it| it.wall_s).max(f64::EPSILON)
    };
    // Clusters that compete for processors each use less than they would alone. With only the overall mean, adding
    // clusters would make each look cheaper, and so allow still more. Therefore assume that a cluster needs at least
    // the mean of the runs that ran alone.
    mean(|_| true)
        .max(mean(|it| it.clusters == 1))
        .max(LEAST_PROCESSORS)
}

/// How many processors the cheapest of the `runs` that ran alone has used.
///
/// A [`Throttle`] needs this bound, because it sees only the last second. Even a costly cluster is idle at times, for
/// example while its nodes are down, and a cluster that is added then stays until its run ends.
fn least_processors_of(runs: &[Usage]) -> f64 {
    let alone = runs.iter().filter(|it| it.clusters == 1);
    let used = alone.map(|it| it.processor_s / it.wall_s.max(f64::EPSILON));
    used.reduce(f64::min).unwrap_or(0.0).max(LEAST_THROTTLED)
}

/// Returns how many clusters fit the machine, if its processors suffice for `by_processors`, and each needs the memory
/// that `runs` have used. Returns 0 if no run has been measured yet.
fn fitting(machine: Machine, by_processors: f64, runs: &[Usage]) -> usize {
    let Some(memory) = runs.iter().map(|it| it.memory).max() else {
        return 0;
    };
    let by_memory = machine.memory as f64 * MEMORY_SHARE / memory.max(1) as f64;
    by_processors.min(by_memory) as usize
}

/// Returns an upper bound on the number of clusters, based on which `runs` were starved of processor time.
///
/// There is no bound at first. A starved run lowers the bound to two thirds of the number of clusters that were running
/// with it, its own included. A bound of N rises by one after N consecutive runs that were not starved.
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
    use ordeal_runner::ClusterKind;

    use super::*;

    const GIB: u64 = 1 << 30;
    const UNUSED: Throttle = Throttle(0);
    const AUTOMATIC: Limit = Limit {
        most: MOST,
        is_fitted: true,
        is_throttled: false,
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

    /// The load on a machine of two processors that has no other work.
    fn load(running: usize, processors: f64, is_starved: bool) -> Load {
        Load {
            running,
            processors,
            spare: 2.0 - processors,
            is_starved,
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
        assert_eq!(AUTOMATIC.width(machine(16, 64), &[], UNUSED), 1);
        assert_eq!(AUTOMATIC.width(machine(16, 64), &[alone], UNUSED), 4);
        assert_eq!(AUTOMATIC.width(machine(16, 64), &[alone, beside], UNUSED), 16);
        assert_eq!(AUTOMATIC.width(machine(16, 9), &[alone, beside], UNUSED), 5);
        assert_eq!(AUTOMATIC.width(machine(16, 1), &[alone, beside], UNUSED), 1);
    }

    #[test]
    fn hunt_adds_clusters_while_processors_are_idle_and_replaces_none_while_they_are_full() {
        let (machine, runs) = (machine(2, 64), [run(0.2, 1, false), run(0.2, 4, true)]);
        let mut throttle = Throttle::new(machine);
        for (running, processors, is_starved, expected) in [
            (1, 0.2, false, 4),
            (4, 1.0, false, 5),
            (5, 1.9, false, 4),
            (4, 0.5, true, 3),
            (3, 0.5, false, 4),
        ] {
            throttle = throttle.after(machine, load(running, processors, is_starved));
            assert_eq!(AUTOMATIC.throttled().width(machine, &runs, throttle), expected);
        }
    }

    #[test]
    fn hunt_runs_many_cheap_clusters_without_waiting_for_one_to_end() {
        let (machine, runs) = (machine(2, 64), [run(0.1, 1, false)]);
        let throttle = Throttle::new(machine).after(machine, load(15, 1.0, false));
        assert_eq!(AUTOMATIC.throttled().width(machine, &runs, throttle), 16);
        let beside_other_work = Load {
            spare: 0.0,
            ..load(16, 1.0, false)
        };
        assert_eq!(throttle.after(machine, beside_other_work), throttle);
    }

    #[test]
    fn idle_moments_do_not_let_a_hunt_fill_the_machine_with_costly_clusters() {
        let (machine, runs) = (machine(2, 64), [run(1.5, 1, false), run(0.4, 4, true)]);
        let throttle = Throttle::new(machine).after(machine, load(2, 0.1, false));
        assert_eq!(AUTOMATIC.throttled().width(machine, &runs, throttle), 2);
    }

    #[test]
    fn competition_does_not_make_clusters_look_cheaper() {
        let mut runs = vec![run(1.0, 1, false)];
        runs.extend([run(0.4, 3, false); 20]);
        assert_eq!(AUTOMATIC.width(machine(2, 64), &runs, UNUSED), 2);
    }

    #[test]
    fn starvation_lowers_even_a_chosen_number_until_runs_are_calm_again() {
        let (mut runs, width) = (Vec::new(), |runs: &[Usage]| {
            exactly(8).width(machine(2, 64), runs, UNUSED)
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
        let args = ordeal_runner::RunSpec::parse(["run"]).expect("valid");
        let shipped = Settings::new(&args).expect("valid");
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

//! Runs a campaign as an Indexed Job, through `kubectl`.
//!
//! The list of runs and the user's files (`inputs.rs`) travel in Secrets that the Job owns (`manifest.rs`, `job.rs`). Each
//! pod runs every Nth order and keeps the outcomes on its own volume (`pod.rs`). The command lists the pods (`watch.rs`,
//! `status.rs`), fetches the outcomes over `kubectl exec` (`stream.rs`), and records them (`ledger.rs`). Pod logs are not
//! used, because they are rotated, and vanish with their pod.
//!
//! Invariants:
//! - A pod keeps an outcome until the command has it on disk. Delivery is at least once, and recording is once for each key.
//! - An order whose outcome never arrives has no verdict.
//! - Everything that is created belongs to the Job, which has a deadline and a time to live.

mod archive;
mod inputs;
mod job;
mod ledger;
mod manifest;
mod pod;
mod protocol;
mod status;
mod stream;
mod watch;

use std::path::Path;
use std::time::{Instant, SystemTime};

use anyhow::{Context, Result};
use nemesis::backend::kubernetes::{Kubectl, PodsError};
use ordeal_runner::{JobOptions, Privilege};
use rand::RngExt;
use sha2::{Digest, Sha256};

use super::child::Attempts;
use super::execute::Ending;
pub(crate) use inputs::Inputs;
use job::{Job, Jobs, PERMISSIONS, RULES};
use ledger::{Ledger, Record};
use manifest::Manifests;
pub(crate) use pod::serve_job_pod;
use protocol::Spec;
pub(crate) use protocol::{Order, in_pod};
use watch::{End, Watch};

/// How a campaign runs on Kubernetes.
#[derive(Debug)]
pub(crate) struct Remote<'a> {
    /// The subcommand, for the Job's name.
    pub(crate) kind: &'static str,
    pub(crate) options: &'a JobOptions,
    pub(crate) privilege: Privilege,
    pub(crate) inputs: Inputs,
    /// When the time budget ends.
    pub(crate) deadline: Option<Instant>,
    pub(crate) keep_all: bool,
    pub(crate) one_system: bool,
    /// Delete the Job of an earlier command instead of reattaching to it.
    pub(crate) fresh: bool,
}

impl Remote<'_> {
    /// What distinguishes these runs from local ones with the same flags.
    pub(crate) fn settings(&self) -> [String; 2] {
        [
            format!("image {}", self.options.image),
            format!("privilege {:?}", self.privilege),
        ]
    }

    /// Identifies an order, so that the outcomes of a Job with other files or another image are not taken for its own.
    pub(crate) fn key(&self, arguments: &[String]) -> String {
        let mut hash = Sha256::new();
        for word in arguments
            .iter()
            .chain(&self.settings())
            .chain(self.inputs.digests.values())
        {
            hash.update(word);
            hash.update([0]);
        }
        hash.finalize()
            .iter()
            .take(8)
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }

    /// Prints the manifests of a Job for `orders`.
    pub(crate) fn dry_run(&self, orders: Vec<Order>, store: &Path) -> Result<()> {
        let mut spec = self.spec(orders, &std::path::absolute(store)?);
        // The output may end up in a log.
        spec.env.clear();
        nemesis::os::out::text(self.manifests(&self.new_name(), &spec)?.to_yaml()?);
        Ok(())
    }

    /// Gets an outcome for each order, first from the Job of an earlier command and then from a new one. The runs' folders
    /// go to `store`, which is absolute and inside the campaign's folder `out`.
    pub(crate) fn execute(
        &self,
        mut orders: Vec<Order>,
        out: &Path,
        store: &Path,
        attempts: &Attempts,
        record: Record<'_>,
    ) -> Result<Ending> {
        if orders.is_empty() && !job::is_recorded(out) {
            return Ok(Ending::default());
        }
        let kubectl = Kubectl::new(self.options.context.as_deref(), self.options.namespace.as_deref());
        let kubectl = kubectl.map_err(PodsError::from)?;
        kubectl.require(&PERMISSIONS, RULES).map_err(PodsError::from)?;
        let jobs = Jobs {
            kubectl: &kubectl,
            out,
        };
        let incoming = tempfile::TempDir::with_prefix_in(".ordeal-", out)
            .with_context(|| format!("cannot write to {}", out.display()))?;
        let mut ledger = Ledger {
            open: orders.iter().map(|order| order.key.clone()).collect(),
            skipped: 0,
            stopped: false,
            incoming: incoming.path().to_owned(),
            store,
            record: &mut |key, ran| record(key, ran),
        };
        if let Some(job) = jobs.earlier(self.fresh)? {
            self.announce("reattaching to", &job);
            if let Some(why) = self.follow(&jobs, &job, &mut ledger, attempts)? {
                nemesis::say!("Job {} {why}", job.name);
            }
        }
        orders.retain(|order| ledger.wants(&order.key));
        if !orders.is_empty() && !ledger.stopped && !attempts.interrupted() {
            let job = self.submit(&jobs, orders, store)?;
            if let Some(why) = self.follow(&jobs, &job, &mut ledger, attempts)? {
                ledger.give_up(&format!("no result arrived before Job {} {why}", job.name))?;
            }
        }
        Ok(Ending {
            left_out: ledger.skipped + ledger.open.len(),
            interrupted: attempts.interrupted(),
        })
    }

    fn submit(&self, jobs: &Jobs<'_>, orders: Vec<Order>, store: &Path) -> Result<Job> {
        let spec = self.spec(orders, store);
        let job = Job {
            name: self.new_name(),
            context: jobs.kubectl.context().to_owned(),
            namespace: jobs.kubectl.namespace().to_owned(),
            pods: spec.pods,
            keys: spec.orders.iter().map(|order| order.key.clone()).collect(),
            is_complete: false,
        };
        let manifests = self.manifests(&job.name, &spec)?;
        self.announce("submitting", &job);
        jobs.submit(job, &manifests)
    }

    /// Collects a Job's outcomes and deletes it. Returns the reason if it ended before all had arrived.
    fn follow(
        &self,
        jobs: &Jobs<'_>,
        job: &Job,
        ledger: &mut Ledger<'_>,
        attempts: &Attempts,
    ) -> Result<Option<String>> {
        let end = Watch::new(jobs, job, self.options.start_timeout).run(ledger, attempts);
        let end =
            end.with_context(|| format!("Job {} continues; repeat the command to reattach", job.name))?;
        // The results are in, so a failure here must not hide them.
        if let Err(error) = jobs.delete(job) {
            nemesis::complain!("workloads: {error:#}; it will expire by itself");
        }
        match end {
            End::Satisfied => Ok(None),
            End::Ended(why) => Ok(Some(why)),
            End::Broken(cause) => Err(PodsError::Unusable(cause).into()),
        }
    }

    fn announce(&self, action: &str, job: &Job) {
        let privilege = match self.privilege {
            Privilege::None => "unprivileged",
            Privilege::Full => "privileged",
        };
        nemesis::say!(
            "{action} Job {} in context {}, namespace {}: {} to run, {} {privilege} pod{} of {}",
            job.name,
            job.context,
            job.namespace,
            job.keys.len(),
            job.pods,
            if job.pods == 1 { "" } else { "s" },
            self.options.image
        );
    }

    fn new_name(&self) -> String {
        let suffix: u32 = rand::make_rng::<rand::rngs::ChaCha12Rng>().random();
        format!("ordeal-{}-{suffix:08x}", self.kind)
    }

    fn spec(&self, orders: Vec<Order>, store: &Path) -> Spec {
        Spec {
            pods: orders.len().min(self.options.parallel.into()),
            orders,
            directory: self.inputs.directory.clone(),
            store: store.to_owned(),
            systems: self.inputs.systems.keys().cloned().collect(),
            env: self.inputs.env.clone(),
            submitted: SystemTime::now(),
            budget: self
                .deadline
                .map(|it| it.saturating_duration_since(Instant::now())),
            linger: self.options.linger,
            keep_all: self.keep_all,
            one_system: self.one_system,
        }
    }

    fn manifests(&self, name: &str, spec: &Spec) -> Result<Manifests> {
        let archive = self.inputs.pack(spec)?;
        Ok(Manifests::new(name, self.options, self.privilege, spec, &archive))
    }
}

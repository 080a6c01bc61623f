//! The public API for starting a cluster in the lab, as adapters to [`LabSpec`].

use anyhow::Result;
use nemesis::lab::{self, Seat};
use nemesis::{Fault, FaultSpec};

use super::binary::Binary;
use super::{Cluster, LabSpec, StartPlan};
use crate::record::folder::RunDir;
use crate::system::{System, SystemSpec};

/// What a lab cluster is made from.
#[derive(Debug)]
pub struct LabPlan<'a> {
    /// The system under test.
    pub system: &'a System,
    /// Its program.
    pub binary: &'a Binary,
    /// The planted bug to enable.
    pub bug: Option<&'a str>,
    /// The number of nodes.
    pub nodes: usize,
    /// The folder of the run.
    pub dir: &'a RunDir,
    /// The seed for the random choices of the switch and the nemesis.
    pub seed: u64,
    /// What carries packets between the nodes.
    pub net: lab::Net,
    /// The first node's port on the host's loopback; the other nodes get the next ones. Default: any free ports.
    pub host_port: Option<u16>,
    /// The faults that may be injected.
    pub faults: &'a [Fault],
    /// Process id of the outermost process, for `cluster.json`.
    pub owner: u32,
}

impl LabPlan<'_> {
    fn start(&self, start: impl FnOnce(&LabSpec<'_>) -> Result<Cluster>) -> Result<Cluster> {
        let faults: Vec<FaultSpec> = self.faults.iter().map(FaultSpec::from).collect();
        start(&LabSpec {
            start: StartPlan {
                system: &SystemSpec::from_released(self.system)?,
                nodes: self.nodes,
                dir: self.dir,
                seed: self.seed,
                faults: &faults,
                has_all_faults: false,
                functions: None,
                watches_files: false,
                owner: self.owner,
            },
            binary: self.binary,
            bug: self.bug,
            net: self.net,
            host_port: self.host_port,
        })
    }
}

impl Cluster {
    /// Starts a cluster of local processes: in the lab's network, or on their standard input and output. Returns when
    /// they run, not when they are ready.
    ///
    /// # Errors
    /// When the machine lacks something or a node does not start.
    pub fn start(seat: Seat, plan: &LabPlan<'_>, runtime: &tokio::runtime::Runtime) -> Result<Self> {
        plan.start(|spec| Self::launch(seat, spec, runtime))
    }

    /// Like [`Cluster::start`], always in the lab's network.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub fn start_lab(seat: Seat, plan: &LabPlan<'_>) -> Result<Self> {
        plan.start(|spec| Self::in_lab(seat, spec))
    }
}

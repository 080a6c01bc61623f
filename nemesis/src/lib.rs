//! Fault injection for a cluster: partitions, bad links, kills, pauses, and disk, clock and membership faults.
//!
//! A [`FaultSpec`] is a value with a known undo. A [`Nemesis`] writes it to a journal, applies it through a [`Backend`],
//! and then verifies it: it sends packets over the links that should be cut and reads the state of the processes.
//! The result includes what it observed, because a test learns nothing from a fault that had no effect.
//!
//! ```
//! use nemesis::fault::grudge::{self, Direction, Shape};
//! use rand::SeedableRng;
//!
//! let nodes: Vec<nemesis::NodeId> = (1..=5).map(nemesis::NodeId::numbered).collect();
//! let shape: Shape = "n1,n2/n3,n4,n5".parse()?;
//! let mut rng = rand::rngs::ChaCha8Rng::seed_from_u64(7);
//! let cut = grudge::grudge(&shape, Direction::Both, &nodes, None, &mut rng)?;
//! assert_eq!((cut.cuts.len(), cut.sentence.as_str()), (12, "n1, n2 | n3, n4, n5"));
//! # Ok::<(), grudge::ShapeError>(())
//! ```
//!
//! # Invariants
//! - The desired state is one full link matrix and a state for each node: the sum of the active faults. It is
//!   applied idempotently, and applied again if a node loses it.
//! - A fault is on disk before any of it is applied, and leaves the journal only after it is undone. So a cluster
//!   can be healed after the nemesis crashes.
//! - Every random choice comes from a seed.
//!
//! The crate knows nothing about operations, histories, verdicts or the program that runs on the nodes.
//! It follows Jepsen's nemeses and grudges, the simulated networks of Maelstrom and TigerBeetle, and netem(8).

// Only the features of its dependencies are needed.
use shared_features as _;

pub mod backend;
pub mod cli;
pub mod control;
pub mod disk;
pub mod fault;
mod injector;
pub mod os;
pub mod plan;
pub mod symbols;

pub use backend::{Backend, BackendError, Unsupported};
pub use control::cluster_file::ClusterFile;
pub use fault::grudge::{Direction, Shape};
pub use fault::link::{Link, LinkMatrix};
pub use fault::node::{NodeId, NodeState};
pub use fault::record::{Applied, FaultId, Healed, Record, Status, Undone};
pub use fault::target::Target;
pub use fault::{Ability, Exclusions, FaultKind, FaultSpec};
pub use injector::action::PendingAction;
pub use injector::exits::ShutdownLog;
pub use injector::holds::ArmedHold;
pub use injector::membership::Rejoin;
pub use injector::supervisor::RestartPolicy;
pub use injector::ticker::Ticker;
pub use injector::versions::is_forced_stop;
pub use injector::{Nemesis, NemesisError};
pub use os::process_tree::ProcessTree;
pub use plan::FaultPlan;
pub use units::Span;

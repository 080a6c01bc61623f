//! What a run stores: its folder and its history.

pub(crate) mod disks;
pub(crate) mod folder;
pub(crate) mod functions;
pub(crate) mod notation;
pub(crate) mod origin;
pub(crate) mod owned;
pub(crate) mod program_copy;
pub(crate) mod protos;
pub(crate) mod recorder;
pub(crate) mod redacted;
pub(crate) mod replicas;
pub(crate) mod responses;
pub(crate) mod ring;
pub(crate) mod simulation;
pub(crate) mod system_files;
pub(crate) mod traffic;

//! Uses every public item of the released `nemesis`. If this does not compile, a change has broken
//! users' programs: see docs/compatibility.md. Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
fn f1(v: &nemesis::Ability) { match v { nemesis::Ability::Partition {  } => { } nemesis::Ability::Links {  } => { } nemesis::Ability::Loss {  } => { } nemesis::Ability::Bandwidth {  } => { } nemesis::Ability::Kill {  } => { } nemesis::Ability::Pause {  } => { } nemesis::Ability::PowerFailure {  } => { } nemesis::Ability::Disk {  } => { } nemesis::Ability::Damage {  } => { } nemesis::Ability::Clock {  } => { } nemesis::Ability::Membership {  } => { } } }
fn f2() -> [nemesis::Ability; 11] { <nemesis::Ability>::ALL }
fn f3(v: nemesis::Ability) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::hash::Hash + serde::Serialize + std::fmt::Display { v }
fn f4<'de>(v: nemesis::Ability) -> impl serde::de::Deserialize<'de> { v }
fn f5(v: &nemesis::Applied) { match v { nemesis::Applied { id: a0, fault: a1, description: a2, effect: a3, seen: a4, bit: a5, idle: a6, over: a7, took_ms: a8 } => { let _: *const nemesis::FaultId = &raw const *a0; let _: *const nemesis::Fault = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const nemesis::effect::Effect = &raw const *a3; let _: *const std::vec::Vec<nemesis::probe::Probe> = &raw const *a4; let _: *const bool = &raw const *a5; let _: *const bool = &raw const *a6; let _: *const bool = &raw const *a7; let _: *const u64 = &raw const *a8; } } }
fn f6<'s>(a0: &'s nemesis::Applied) -> &'static str { <nemesis::Applied>::doubt(a0) }
fn f7(v: nemesis::Applied) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f8<'de>(v: nemesis::Applied) -> impl serde::de::Deserialize<'de> { v }
fn f9<'s, Z: nemesis::Backend>(a0: &'s Z) -> &'static str { <Z as nemesis::Backend>::name(a0) }
fn f10<'s, Z: nemesis::Backend>(a0: &'s Z) -> &'s [nemesis::NodeId] { <Z as nemesis::Backend>::nodes(a0) }
fn f11<'s, Z: nemesis::Backend>(a0: &'s Z, a1: nemesis::Ability) -> std::result::Result<(), nemesis::Unsupported> { <Z as nemesis::Backend>::can(a0, a1) }
fn f12<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::LinkMatrix) -> std::result::Result<(), nemesis::BackendError> { <Z as nemesis::Backend>::set_links(a0, a1) }
fn f13<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::LinkMatrix, a2: &[(nemesis::NodeId, nemesis::NodeId)]) -> std::result::Result<std::vec::Vec<nemesis::probe::LinkProbe>, nemesis::BackendError> { <Z as nemesis::Backend>::probe_links(a0, a1, a2) }
fn f14<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId) -> std::result::Result<nemesis::NodeState, nemesis::BackendError> { <Z as nemesis::Backend>::state(a0, a1) }
fn f15<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { <Z as nemesis::Backend>::kill(a0, a1) }
fn f16<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { <Z as nemesis::Backend>::start(a0, a1) }
fn f17<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { <Z as nemesis::Backend>::pause(a0, a1) }
fn f18<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { <Z as nemesis::Backend>::resume(a0, a1) }
fn f19<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId, a2: bool) -> std::result::Result<nemesis::probe::Probe, nemesis::BackendError> { <Z as nemesis::Backend>::power_off(a0, a1, a2) }
fn f20<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId, a2: &[nemesis::fault::DiskFault]) -> std::result::Result<nemesis::probe::Probe, nemesis::BackendError> { <Z as nemesis::Backend>::set_disk(a0, a1, a2) }
fn f21<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId, a2: std::option::Option<nemesis::fault::ClockFault>) -> std::result::Result<nemesis::probe::Probe, nemesis::BackendError> { <Z as nemesis::Backend>::set_clock(a0, a1, a2) }
fn f22<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId, a2: nemesis::fault::Damage, a3: u64) -> std::result::Result<nemesis::probe::Probe, nemesis::BackendError> { <Z as nemesis::Backend>::damage(a0, a1, a2, a3) }
fn f23<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { <Z as nemesis::Backend>::wipe(a0, a1) }
fn f24<'s, Z: nemesis::Backend>(a0: &'s mut Z) -> bool { <Z as nemesis::Backend>::forgot_links(a0) }
struct Impl25<Z>(Z); impl<Z: nemesis::Backend> nemesis::Backend for Impl25<Z> where Self: std::marker::Send { fn name(self: &Self) -> &'static str { loop {} } fn nodes(self: &Self) -> &[nemesis::NodeId] { loop {} } fn can(self: &Self, _: nemesis::Ability) -> std::result::Result<(), nemesis::Unsupported> { loop {} } fn set_links(self: &mut Self, _: &nemesis::LinkMatrix) -> std::result::Result<(), nemesis::BackendError> { loop {} } fn probe_links(self: &mut Self, _: &nemesis::LinkMatrix, _: &[(nemesis::NodeId, nemesis::NodeId)]) -> std::result::Result<std::vec::Vec<nemesis::probe::LinkProbe>, nemesis::BackendError> { loop {} } fn state(self: &mut Self, _: &nemesis::NodeId) -> std::result::Result<nemesis::NodeState, nemesis::BackendError> { loop {} } fn kill(self: &mut Self, _: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { loop {} } fn start(self: &mut Self, _: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { loop {} } fn pause(self: &mut Self, _: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { loop {} } fn resume(self: &mut Self, _: &nemesis::NodeId) -> std::result::Result<(), nemesis::BackendError> { loop {} } }
fn f26(_: &dyn nemesis::Backend) {  }
fn f27(v: &nemesis::BackendError) { match v { nemesis::BackendError::UnknownNode { 0: a0 } => { let _: *const nemesis::NodeId = &raw const *a0; } nemesis::BackendError::Unsupported { ability: a0, why: a1 } => { let _: *const nemesis::Ability = &raw const *a0; let _: *const nemesis::Unsupported = &raw const *a1; } nemesis::BackendError::Start { node: a0, why: a1, log: a2 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::string::String = &raw const *a2; } nemesis::BackendError::System { what: a0, source: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::io::Error = &raw const *a1; } nemesis::BackendError::Refused { what: a0, message: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } nemesis::BackendError::Late { what: a0, waited: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::time::Duration = &raw const *a1; } } }
fn f28(a0: &str, a1: nemesis::Ability, a2: &nemesis::NodeId) -> nemesis::BackendError { <nemesis::BackendError>::unsupported(a0, a1, a2) }
fn f29(a0: impl std::convert::Into<std::string::String>) -> impl std::ops::FnOnce(std::io::Error) -> nemesis::BackendError { <nemesis::BackendError>::system(a0) }
fn f30(v: nemesis::BackendError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f31(v: nemesis::lab::LabError) -> impl std::convert::From<nemesis::BackendError> { v }
fn f32(v: nemesis::NemesisError) -> impl std::convert::From<nemesis::BackendError> { v }
fn f33(v: &nemesis::ClusterFile) { match v { nemesis::ClusterFile { ordeal: a0, backend: a1, system: a2, owner: a3, nodes: a4, requests: a5, identity: a6 } => { let _: *const u32 = &raw const *a0; let _: *const nemesis::cluster_file::BackendKind = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const u32 = &raw const *a3; let _: *const std::vec::Vec<nemesis::cluster_file::ClusterNode> = &raw const *a4; let _: *const nemesis::requests::Requests = &raw const *a5; let _: *const std::option::Option<nemesis::https::Identity> = &raw const *a6; } } }
fn f34<'s>(a0: &'s nemesis::ClusterFile, a1: &std::path::Path) -> std::result::Result<std::path::PathBuf, nemesis::cluster_file::ClusterFileError> { <nemesis::ClusterFile>::write(a0, a1) }
fn f35(a0: &std::path::Path) -> std::result::Result<nemesis::ClusterFile, nemesis::cluster_file::ClusterFileError> { <nemesis::ClusterFile>::read(a0) }
fn f36(a0: &std::path::Path) -> std::result::Result<(std::path::PathBuf, nemesis::ClusterFile), nemesis::cluster_file::ClusterFileError> { <nemesis::ClusterFile>::find_running(a0) }
fn f37(a0: &std::path::Path) -> std::result::Result<(std::path::PathBuf, nemesis::ClusterFile), nemesis::cluster_file::ClusterFileError> { <nemesis::ClusterFile>::find(a0) }
fn f38<'s>(a0: &'s nemesis::ClusterFile) -> std::io::Result<nemesis::requests::Asker> { <nemesis::ClusterFile>::asker(a0) }
fn f39(v: nemesis::ClusterFile) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f40<'de>(v: nemesis::ClusterFile) -> impl serde::de::Deserialize<'de> { v }
fn f41(v: &nemesis::Direction) { match v { nemesis::Direction::Both {  } => { } nemesis::Direction::Out {  } => { } nemesis::Direction::In {  } => { } } }
fn f42(v: nemesis::Direction) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f43<'de>(v: nemesis::Direction) -> impl serde::de::Deserialize<'de> { v }
fn f44(v: &nemesis::Fault) { match v { nemesis::Fault::Partition { shape: a0, direction: a1 } => { let _: *const nemesis::Shape = &raw const *a0; let _: *const nemesis::Direction = &raw const *a1; } nemesis::Fault::Flap { shape: a0, direction: a1, down: a2, up: a3 } => { let _: *const nemesis::Shape = &raw const *a0; let _: *const nemesis::Direction = &raw const *a1; let _: *const nemesis::Span = &raw const *a2; let _: *const nemesis::Span = &raw const *a3; } nemesis::Fault::Links { from: a0, to: a1, link: a2, both: a3 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const nemesis::Target = &raw const *a1; let _: *const nemesis::Link = &raw const *a2; let _: *const bool = &raw const *a3; } nemesis::Fault::Kill { target: a0 } => { let _: *const nemesis::Target = &raw const *a0; } nemesis::Fault::KillElection {  } => { } nemesis::Fault::Pause { target: a0 } => { let _: *const nemesis::Target = &raw const *a0; } nemesis::Fault::Restart { target: a0, rolling: a1 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const std::option::Option<nemesis::Span> = &raw const *a1; } nemesis::Fault::CrashLoop { target: a0, up: a1, down: a2 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const nemesis::Span = &raw const *a1; let _: *const nemesis::Span = &raw const *a2; } nemesis::Fault::PowerFailure { target: a0, torn: a1 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const bool = &raw const *a1; } nemesis::Fault::Disk { target: a0, disk: a1 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const nemesis::fault::DiskFault = &raw const *a1; } nemesis::Fault::Damage { target: a0, damage: a1 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const nemesis::fault::Damage = &raw const *a1; } nemesis::Fault::Clock { target: a0, clock: a1 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const nemesis::fault::ClockFault = &raw const *a1; } nemesis::Fault::Membership { target: a0, change: a1 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const nemesis::fault::MembershipChange = &raw const *a1; } } }
fn f45<'s>(a0: &'s nemesis::Fault) -> nemesis::Ability { <nemesis::Fault>::needs(a0) }
fn f46<'s>(a0: &'s nemesis::Fault) -> std::option::Option<&'static str> { <nemesis::Fault>::is_nothing(a0) }
fn f47<'s>(a0: &'s nemesis::Fault) -> &'static str { <nemesis::Fault>::family(a0) }
fn f48<'s>(a0: &'s nemesis::Fault) -> &'static str { <nemesis::Fault>::name(a0) }
fn f49<'s>(a0: &'s nemesis::Fault) -> bool { <nemesis::Fault>::needs_leader(a0) }
fn f50<'s>(a0: &'s nemesis::Fault) -> bool { <nemesis::Fault>::is_momentary(a0) }
fn f51(v: nemesis::Fault) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f52<'de>(v: nemesis::Fault) -> impl serde::de::Deserialize<'de> { v }
fn f53(v: &nemesis::FaultId) { match v { nemesis::FaultId { 0: a0 } => { let _: *const u64 = &raw const *a0; } } }
fn f54(v: nemesis::FaultId) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::hash::Hash + serde::Serialize + std::fmt::Display { v }
fn f55<'de>(v: nemesis::FaultId) -> impl serde::de::Deserialize<'de> { v }
fn f56(v: &nemesis::Healed) { match v { nemesis::Healed { undone: a0, seen: a1, healed: a2 } => { let _: *const std::vec::Vec<nemesis::Undone> = &raw const *a0; let _: *const std::vec::Vec<nemesis::probe::Probe> = &raw const *a1; let _: *const bool = &raw const *a2; } } }
fn f57(v: nemesis::Healed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f58<'de>(v: nemesis::Healed) -> impl serde::de::Deserialize<'de> { v }
fn f59(v: &nemesis::Keeper) { match v { nemesis::Keeper { .. } => { } } }
fn f60(a0: std::sync::Arc<parking_lot::Mutex<nemesis::Nemesis>>) -> std::io::Result<nemesis::Keeper> { <nemesis::Keeper>::start(a0) }
fn f61<'s>(a0: &'s mut nemesis::Keeper) { <nemesis::Keeper>::retire(a0) }
fn f62(v: nemesis::Keeper) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::ops::Drop { v }
fn f63(v: &nemesis::Link) { match v { nemesis::Link { cut: a0, delay: a1, loss: a2, duplicate: a3, reorder: a4, corrupt: a5, bandwidth: a6 } => { let _: *const bool = &raw const *a0; let _: *const std::option::Option<nemesis::link::Delay> = &raw const *a1; let _: *const nemesis::link::Probability = &raw const *a2; let _: *const nemesis::link::Probability = &raw const *a3; let _: *const nemesis::link::Probability = &raw const *a4; let _: *const nemesis::link::Probability = &raw const *a5; let _: *const std::option::Option<u64> = &raw const *a6; } } }
fn f64() -> nemesis::Link { <nemesis::Link>::CUT }
fn f65<'s>(a0: &'s nemesis::Link) -> bool { <nemesis::Link>::is_good(a0) }
fn f66<'s>(a0: &'s nemesis::Link) -> nemesis::Ability { <nemesis::Link>::needs(a0) }
fn f67<'s>(a0: &'s nemesis::Link, a1: &nemesis::Link) -> nemesis::Link { <nemesis::Link>::and(a0, a1) }
fn f68(v: nemesis::Link) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f69<'de>(v: nemesis::Link) -> impl serde::de::Deserialize<'de> where nemesis::Link: std::default::Default { v }
fn f70(v: &nemesis::LinkMatrix) { match v { nemesis::LinkMatrix { .. } => { } } }
fn f71(a0: &[nemesis::NodeId]) -> nemesis::LinkMatrix { <nemesis::LinkMatrix>::good(a0) }
fn f72<'s>(a0: &'s nemesis::LinkMatrix) -> &'s [nemesis::NodeId] { <nemesis::LinkMatrix>::nodes(a0) }
fn f73<'s>(a0: &'s nemesis::LinkMatrix, a1: &nemesis::NodeId) -> std::option::Option<usize> { <nemesis::LinkMatrix>::index_of(a0, a1) }
fn f74<'s>(a0: &'s nemesis::LinkMatrix, a1: usize, a2: usize) -> &'s nemesis::Link { <nemesis::LinkMatrix>::at(a0, a1, a2) }
fn f75<'s>(a0: &'s nemesis::LinkMatrix, a1: &nemesis::NodeId, a2: &nemesis::NodeId) -> std::option::Option<&'s nemesis::Link> { <nemesis::LinkMatrix>::get(a0, a1, a2) }
fn f76<'s>(a0: &'s mut nemesis::LinkMatrix, a1: &nemesis::NodeId, a2: &nemesis::NodeId, a3: &nemesis::Link) { <nemesis::LinkMatrix>::worsen(a0, a1, a2, a3) }
fn f77<'s>(a0: &'s nemesis::LinkMatrix) -> bool { <nemesis::LinkMatrix>::is_good(a0) }
fn f78<'s>(a0: &'s nemesis::LinkMatrix) -> impl std::iter::Iterator<Item = (&'s nemesis::NodeId, &'s nemesis::NodeId, &'s nemesis::Link)> { <nemesis::LinkMatrix>::worsened(a0) }
fn f79<'s>(a0: &'s nemesis::LinkMatrix) -> impl std::iter::Iterator<Item = (&'s nemesis::NodeId, &'s nemesis::NodeId, &'s nemesis::Link)> { <nemesis::LinkMatrix>::pairs(a0) }
fn f80(v: nemesis::LinkMatrix) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f81<'de>(v: nemesis::LinkMatrix) -> impl serde::de::Deserialize<'de> { v }
fn f82(v: &nemesis::Nemesis) { match v { nemesis::Nemesis { .. } => { } } }
fn f83<'s>(a0: &'s mut nemesis::Nemesis, a1: &nemesis::Fault) -> std::result::Result<nemesis::Applied, nemesis::NemesisError> { <nemesis::Nemesis>::apply(a0, a1) }
fn f84<'s>(a0: &'s mut nemesis::Nemesis, a1: &nemesis::Fault, a2: std::time::Duration) -> std::result::Result<nemesis::Applied, nemesis::NemesisError> { <nemesis::Nemesis>::apply_for(a0, a1, a2) }
fn f85<'s>(a0: &'s mut nemesis::Nemesis, a1: &nemesis::Target) -> std::result::Result<std::vec::Vec<nemesis::probe::Probe>, nemesis::NemesisError> { <nemesis::Nemesis>::resume(a0, a1) }
fn f86<'s>(a0: &'s nemesis::Nemesis) -> nemesis::LinkMatrix { <nemesis::Nemesis>::desired_links(a0) }
fn f87<'s>(a0: &'s mut nemesis::Nemesis, a1: nemesis::FaultId) -> std::result::Result<nemesis::Undone, nemesis::NemesisError> { <nemesis::Nemesis>::undo(a0, a1) }
fn f88<'s>(a0: &'s mut nemesis::Nemesis) -> std::result::Result<(), nemesis::NemesisError> { <nemesis::Nemesis>::abandon(a0) }
fn f89<'s>(a0: &'s mut nemesis::Nemesis) -> std::result::Result<nemesis::Healed, nemesis::NemesisError> { <nemesis::Nemesis>::heal(a0) }
fn f90<'s>(a0: &'s mut nemesis::Nemesis) -> std::option::Option<std::time::Duration> { <nemesis::Nemesis>::tick(a0) }
fn f91(a0: std::boxed::Box<dyn nemesis::Backend>, a1: &std::path::Path, a2: u64) -> std::result::Result<nemesis::Nemesis, nemesis::NemesisError> { <nemesis::Nemesis>::new(a0, a1, a2) }
fn f92<'s>(a0: &'s mut nemesis::Nemesis, a1: nemesis::requests::Asker) { <nemesis::Nemesis>::set_asker(a0, a1) }
fn f93<'s>(a0: &'s mut nemesis::Nemesis, a1: std::time::Duration) { <nemesis::Nemesis>::set_member_patience(a0, a1) }
fn f94<'s>(a0: &'s mut nemesis::Nemesis, a1: impl std::ops::FnMut(&nemesis::Record) + std::marker::Send + 'static) { <nemesis::Nemesis>::observe(a0, a1) }
fn f95<'s>(a0: &'s mut nemesis::Nemesis, a1: u64) { <nemesis::Nemesis>::set_turn(a0, a1) }
fn f96<'s>(a0: &'s nemesis::Nemesis) -> &'s [nemesis::NodeId] { <nemesis::Nemesis>::nodes(a0) }
fn f97<'s>(a0: &'s nemesis::Nemesis) -> &'static str { <nemesis::Nemesis>::backend_name(a0) }
fn f98<'s>(a0: &'s nemesis::Nemesis, a1: nemesis::Ability) -> std::result::Result<(), nemesis::Unsupported> { <nemesis::Nemesis>::can(a0, a1) }
fn f99<'s>(a0: &'s nemesis::Nemesis, a1: &nemesis::Fault) -> std::result::Result<(), nemesis::Unsupported> { <nemesis::Nemesis>::can_do(a0, a1) }
fn f100<'s>(a0: &'s nemesis::Nemesis, a1: &nemesis::Plan) -> std::result::Result<(), nemesis::NemesisError> { <nemesis::Nemesis>::check(a0, a1) }
fn f101<'s>(a0: &'s nemesis::Nemesis) -> std::option::Option<nemesis::NodeId> { <nemesis::Nemesis>::leader(a0) }
fn f102<'s>(a0: &'s nemesis::Nemesis, a1: &nemesis::Fault) -> std::result::Result<(nemesis::effect::Effect, std::string::String), nemesis::NemesisError> { <nemesis::Nemesis>::preview(a0, a1) }
fn f103<'s>(a0: &'s nemesis::Nemesis) -> std::vec::Vec<nemesis::record::InForce> { <nemesis::Nemesis>::in_force(a0) }
fn f104<'s>(a0: &'s mut nemesis::Nemesis) -> std::result::Result<nemesis::Status, nemesis::NemesisError> { <nemesis::Nemesis>::status(a0) }
fn f105(v: nemesis::Nemesis) -> impl std::marker::Send + std::marker::Unpin { v }
fn f106(v: &nemesis::NemesisError) { match v { nemesis::NemesisError::Shape { 0: a0 } => { let _: *const nemesis::grudge::ShapeError = &raw const *a0; } nemesis::NemesisError::Unsupported { ability: a0, why: a1 } => { let _: *const nemesis::Ability = &raw const *a0; let _: *const nemesis::Unsupported = &raw const *a1; } nemesis::NemesisError::Backend { 0: a0 } => { let _: *const nemesis::BackendError = &raw const *a0; } nemesis::NemesisError::Journal { 0: a0 } => { let _: *const nemesis::journal::JournalError = &raw const *a0; } nemesis::NemesisError::Membership { node: a0, why: a1 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; } nemesis::NemesisError::Plan { 0: a0 } => { let _: *const std::vec::Vec<std::string::String> = &raw const *a0; } nemesis::NemesisError::NotInForce { 0: a0 } => { let _: *const nemesis::FaultId = &raw const *a0; } } }
fn f107(v: nemesis::NemesisError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<nemesis::grudge::ShapeError> + std::convert::From<nemesis::BackendError> + std::convert::From<nemesis::journal::JournalError> { v }
fn f108(v: nemesis::site::SiteError) -> impl std::convert::From<nemesis::NemesisError> { v }
fn f109(v: &nemesis::NodeId) { match v { nemesis::NodeId { .. } => { } } }
fn f110(a0: usize) -> nemesis::NodeId { <nemesis::NodeId>::numbered(a0) }
fn f111<'s>(a0: &'s nemesis::NodeId) -> &'s str { <nemesis::NodeId>::as_str(a0) }
fn f112(v: nemesis::NodeId) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::hash::Hash + serde::Serialize + std::str::FromStr + std::convert::TryFrom<std::string::String> + std::fmt::Display { v }
fn f113<'de>(v: nemesis::NodeId) -> impl serde::de::Deserialize<'de> { v }
fn f114(v: std::string::String) -> impl std::convert::From<nemesis::NodeId> { v }
fn f115(v: &nemesis::NodeState) { match v { nemesis::NodeState::Running {  } => { } nemesis::NodeState::Paused {  } => { } nemesis::NodeState::Dead { asked: a0, status: a1 } => { let _: *const bool = &raw const *a0; let _: *const std::option::Option<nemesis::node::EndStatus> = &raw const *a1; } } }
fn f116(a0: nemesis::NodeState) -> bool { <nemesis::NodeState>::is_alive(a0) }
fn f117(a0: nemesis::NodeState) -> std::option::Option<nemesis::node::EndStatus> { <nemesis::NodeState>::end_status(a0) }
fn f118(a0: nemesis::NodeState) -> bool { <nemesis::NodeState>::has_crashed(a0) }
fn f119(v: nemesis::NodeState) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { v }
fn f120<'de>(v: nemesis::NodeState) -> impl serde::de::Deserialize<'de> { v }
fn f121(v: &nemesis::Plan) { match v { nemesis::Plan { seed: a0, length: a1, steps: a2 } => { let _: *const u64 = &raw const *a0; let _: *const nemesis::Span = &raw const *a1; let _: *const std::vec::Vec<nemesis::plan::Step> = &raw const *a2; } } }
fn f122(a0: u64, a1: std::time::Duration) -> nemesis::Plan { <nemesis::Plan>::calm(a0, a1) }
fn f123(a0: u64, a1: &nemesis::PlanOptions) -> std::result::Result<nemesis::Plan, nemesis::plan::PlanError> { <nemesis::Plan>::make(a0, a1) }
fn f124<'s>(a0: &'s nemesis::Plan) -> std::vec::Vec<(nemesis::Span, nemesis::plan::PlanEvent)> { <nemesis::Plan>::events(a0) }
fn f125<'s>(a0: &'s nemesis::Plan) -> nemesis::Span { <nemesis::Plan>::calm_from(a0) }
fn f126<'s>(a0: &'s nemesis::Plan, a1: impl std::ops::Fn(nemesis::Ability) -> std::result::Result<(), nemesis::Unsupported>) -> std::vec::Vec<(nemesis::Ability, nemesis::Unsupported)> { <nemesis::Plan>::unsupported(a0, a1) }
fn f127<'s>(a0: &'s nemesis::Plan) -> std::string::String { <nemesis::Plan>::to_json(a0) }
fn f128(a0: &str) -> std::result::Result<nemesis::Plan, nemesis::plan::PlanError> { <nemesis::Plan>::from_json(a0) }
fn f129(v: nemesis::Plan) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f130<'de>(v: nemesis::Plan) -> impl serde::de::Deserialize<'de> { v }
fn f131(v: &nemesis::PlanOptions) { match v { nemesis::PlanOptions { families: a0, length: a1, first: a2, lasting: a3, recovery: a4, calm: a5, at_once: a6 } => { let _: *const std::vec::Vec<std::vec::Vec<nemesis::Fault>> = &raw const *a0; let _: *const nemesis::Span = &raw const *a1; let _: *const nemesis::Span = &raw const *a2; let _: *const (nemesis::Span, nemesis::Span) = &raw const *a3; let _: *const (nemesis::Span, nemesis::Span) = &raw const *a4; let _: *const nemesis::Span = &raw const *a5; let _: *const usize = &raw const *a6; } } }
fn f132(a0: std::time::Duration, a1: std::vec::Vec<std::vec::Vec<nemesis::Fault>>) -> nemesis::PlanOptions { <nemesis::PlanOptions>::for_length(a0, a1) }
fn f133(v: nemesis::PlanOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f134<'de>(v: nemesis::PlanOptions) -> impl serde::de::Deserialize<'de> { v }
fn f135(v: &nemesis::Record) { match v { nemesis::Record::Applied { 0: a0 } => { let _: *const nemesis::Applied = &raw const *a0; } nemesis::Record::Undone { 0: a0 } => { let _: *const nemesis::Undone = &raw const *a0; } nemesis::Record::Crashed { node: a0, status: a1 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::option::Option<nemesis::node::EndStatus> = &raw const *a1; } nemesis::Record::Ended { node: a0, status: a1, reason: a2, certain: a3 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::option::Option<nemesis::node::EndStatus> = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const bool = &raw const *a3; } nemesis::Record::Trouble { message: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f136(a0: &nemesis::NodeId, a1: std::option::Option<nemesis::node::EndStatus>, a2: &str) -> std::string::String { <nemesis::Record>::as_it_may(a0, a1, a2) }
fn f137(v: nemesis::Record) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f138<'de>(v: nemesis::Record) -> impl serde::de::Deserialize<'de> { v }
fn f139(v: &nemesis::Shape) { match v { nemesis::Shape::One { 0: a0 } => { let _: *const std::option::Option<nemesis::NodeId> = &raw const *a0; } nemesis::Shape::Minority {  } => { } nemesis::Shape::Halves {  } => { } nemesis::Shape::Majority {  } => { } nemesis::Shape::MajoritiesRing {  } => { } nemesis::Shape::Bridge {  } => { } nemesis::Shape::Leader {  } => { } nemesis::Shape::Random {  } => { } nemesis::Shape::Groups { 0: a0 } => { let _: *const std::vec::Vec<std::vec::Vec<nemesis::NodeId>> = &raw const *a0; } } }
fn f140(v: nemesis::Shape) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::str::FromStr + std::fmt::Display + std::convert::TryFrom<std::string::String> { v }
fn f141<'de>(v: nemesis::Shape) -> impl serde::de::Deserialize<'de> { v }
fn f142(v: std::string::String) -> impl std::convert::From<nemesis::Shape> { v }
fn f143(v: &nemesis::Span) { match v { nemesis::Span { 0: a0 } => { let _: *const std::time::Duration = &raw const *a0; } } }
const fn f144(a0: u64) -> nemesis::Span { <nemesis::Span>::from_millis(a0) }
const fn f145(a0: u64) -> nemesis::Span { <nemesis::Span>::from_secs(a0) }
fn f146(v: nemesis::Span) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::hash::Hash + serde::Serialize + std::str::FromStr + std::fmt::Display + std::convert::TryFrom<std::string::String> + std::convert::From<std::time::Duration> { v }
fn f147<'de>(v: nemesis::Span) -> impl serde::de::Deserialize<'de> { v }
fn f148(v: std::string::String) -> impl std::convert::From<nemesis::Span> { v }
fn f149(v: &nemesis::Status) { match v { nemesis::Status { backend: a0, leader: a1, nodes: a2, links: a3, reach: a4, faults: a5 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::option::Option<nemesis::NodeId> = &raw const *a1; let _: *const std::vec::Vec<(nemesis::NodeId, nemesis::NodeState)> = &raw const *a2; let _: *const nemesis::LinkMatrix = &raw const *a3; let _: *const std::vec::Vec<nemesis::probe::LinkProbe> = &raw const *a4; let _: *const std::vec::Vec<nemesis::record::InForce> = &raw const *a5; } } }
fn f150(v: nemesis::Status) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f151<'de>(v: nemesis::Status) -> impl serde::de::Deserialize<'de> { v }
fn f152(v: &nemesis::Target) { match v { nemesis::Target::Named { 0: a0 } => { let _: *const std::vec::Vec<nemesis::NodeId> = &raw const *a0; } nemesis::Target::One {  } => { } nemesis::Target::Minority {  } => { } nemesis::Target::Majority {  } => { } nemesis::Target::All {  } => { } nemesis::Target::Leader {  } => { } nemesis::Target::Followers {  } => { } } }
fn f153<'s>(a0: &'s nemesis::Target, a1: &[nemesis::NodeId], a2: std::option::Option<&nemesis::NodeId>, a3: &mut (impl rand::RngExt)) -> std::result::Result<std::vec::Vec<nemesis::NodeId>, nemesis::grudge::ShapeError> { <nemesis::Target>::resolve(a0, a1, a2, a3) }
fn f154<'s>(a0: &'s nemesis::Target) -> bool { <nemesis::Target>::needs_leader(a0) }
fn f155(v: nemesis::Target) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::str::FromStr + std::fmt::Display + std::convert::TryFrom<std::string::String> { v }
fn f156<'de>(v: nemesis::Target) -> impl serde::de::Deserialize<'de> { v }
fn f157(v: std::string::String) -> impl std::convert::From<nemesis::Target> { v }
fn f158(v: &nemesis::Undone) { match v { nemesis::Undone { id: a0, fault: a1, description: a2, seen: a3, healed: a4 } => { let _: *const nemesis::FaultId = &raw const *a0; let _: *const nemesis::Fault = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const std::vec::Vec<nemesis::probe::Probe> = &raw const *a3; let _: *const bool = &raw const *a4; } } }
fn f159(v: nemesis::Undone) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f160<'de>(v: nemesis::Undone) -> impl serde::de::Deserialize<'de> { v }
fn f161(v: &nemesis::Unsupported) { match v { nemesis::Unsupported { reason: a0, mend: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } } }
fn f162(a0: impl std::convert::Into<std::string::String>, a1: impl std::convert::Into<std::string::String>) -> nemesis::Unsupported { <nemesis::Unsupported>::new(a0, a1) }
fn f163(v: nemesis::Unsupported) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display + serde::Serialize { v }
fn f164<'de>(v: nemesis::Unsupported) -> impl serde::de::Deserialize<'de> { v }
fn f165(v: nemesis::lab::EnterError) -> impl std::convert::From<nemesis::Unsupported> { v }
fn f166(v: nemesis::lab::LabError) -> impl std::convert::From<nemesis::Unsupported> { v }
use nemesis::backend as _;
use nemesis::backend::Backend as _;
use nemesis::backend::BackendError as _;
use nemesis::backend::Unsupported as _;
use nemesis::cli as _;
fn f167() -> std::process::ExitCode { nemesis::cli::main() }
fn f168(a0: &clap::Error, a1: &str) -> std::string::String { nemesis::cli::one_line(a0, a1) }
use nemesis::cluster_file as _;
fn f169(v: &nemesis::cluster_file::BackendKind) { match v { nemesis::cluster_file::BackendKind::Lab {  } => { } nemesis::cluster_file::BackendKind::Docker { project: a0, file: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::path::PathBuf = &raw const *a1; } nemesis::cluster_file::BackendKind::Ssh { 0: a0 } => { let _: *const nemesis::ssh::SshCluster = &raw const *a0; } } }
fn f170(v: nemesis::cluster_file::BackendKind) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f171<'de>(v: nemesis::cluster_file::BackendKind) -> impl serde::de::Deserialize<'de> { v }
const _: &str = nemesis::cluster_file::CURRENT;
use nemesis::cluster_file::ClusterFile as _;
fn f172(v: &nemesis::cluster_file::ClusterFileError) { match v { nemesis::cluster_file::ClusterFileError::None { 0: a0 } => { let _: *const std::path::PathBuf = &raw const *a0; } nemesis::cluster_file::ClusterFileError::Io { path: a0, source: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::io::Error = &raw const *a1; } nemesis::cluster_file::ClusterFileError::Malformed { path: a0, message: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::string::String = &raw const *a1; } } }
fn f173(v: nemesis::cluster_file::ClusterFileError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f174(v: nemesis::site::SiteError) -> impl std::convert::From<nemesis::cluster_file::ClusterFileError> { v }
fn f175(v: &nemesis::cluster_file::ClusterNode) { match v { nemesis::cluster_file::ClusterNode { id: a0, address: a1, url: a2, host_url: a3, log: a4 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const std::option::Option<std::string::String> = &raw const *a3; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a4; } } }
fn f176(v: nemesis::cluster_file::ClusterNode) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f177<'de>(v: nemesis::cluster_file::ClusterNode) -> impl serde::de::Deserialize<'de> { v }
const _: &str = nemesis::cluster_file::FILE_NAME;
const _: &str = nemesis::cluster_file::JOURNAL_NAME;
const _: &str = nemesis::cluster_file::SOCKET_NAME;
use nemesis::complain as _;
use nemesis::control as _;
fn f178(v: &nemesis::control::Answer) { match v { nemesis::control::Answer::Status { 0: a0 } => { let _: *const nemesis::Status = &raw const *a0; } nemesis::control::Answer::Applied { 0: a0 } => { let _: *const nemesis::Applied = &raw const *a0; } nemesis::control::Answer::Preview { effect: a0, sentence: a1 } => { let _: *const nemesis::effect::Effect = &raw const *a0; let _: *const std::string::String = &raw const *a1; } nemesis::control::Answer::Able {  } => { } nemesis::control::Answer::Undone { 0: a0 } => { let _: *const nemesis::Undone = &raw const *a0; } nemesis::control::Answer::Resumed { seen: a0 } => { let _: *const std::vec::Vec<nemesis::probe::Probe> = &raw const *a0; } nemesis::control::Answer::Healed { 0: a0 } => { let _: *const nemesis::Healed = &raw const *a0; } nemesis::control::Answer::Refused { message: a0, bad_input: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const bool = &raw const *a1; } } }
fn f179(v: nemesis::control::Answer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f180<'de>(v: nemesis::control::Answer) -> impl serde::de::Deserialize<'de> { v }
fn f181(v: &nemesis::control::Client) { match v { nemesis::control::Client { .. } => { } } }
fn f182(a0: &std::path::Path) -> std::result::Result<nemesis::control::Client, nemesis::control::ClientError> { <nemesis::control::Client>::connect(a0) }
fn f183<'s>(a0: &'s nemesis::control::Client) -> std::option::Option<nix::unistd::Pid> { <nemesis::control::Client>::owner(a0) }
fn f184<'s>(a0: &'s mut nemesis::control::Client, a1: &nemesis::control::Question) -> std::result::Result<nemesis::control::Answer, nemesis::control::ClientError> { <nemesis::control::Client>::ask(a0, a1) }
fn f185(v: nemesis::control::Client) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
fn f186(v: &nemesis::control::ClientError) { match v { nemesis::control::ClientError::Gone { folder: a0, source: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::io::Error = &raw const *a1; } nemesis::control::ClientError::Forbidden { folder: a0 } => { let _: *const std::path::PathBuf = &raw const *a0; } nemesis::control::ClientError::Broken { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f187(v: nemesis::control::ClientError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f188(v: &nemesis::control::Question) { match v { nemesis::control::Question::Status {  } => { } nemesis::control::Question::Apply { fault: a0, lasting: a1 } => { let _: *const nemesis::Fault = &raw const *a0; let _: *const std::option::Option<nemesis::Span> = &raw const *a1; } nemesis::control::Question::Preview { fault: a0 } => { let _: *const nemesis::Fault = &raw const *a0; } nemesis::control::Question::Check { plan: a0 } => { let _: *const nemesis::Plan = &raw const *a0; } nemesis::control::Question::Undo { id: a0 } => { let _: *const nemesis::FaultId = &raw const *a0; } nemesis::control::Question::Resume { target: a0 } => { let _: *const nemesis::Target = &raw const *a0; } nemesis::control::Question::Heal {  } => { } } }
fn f189(v: nemesis::control::Question) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f190<'de>(v: nemesis::control::Question) -> impl serde::de::Deserialize<'de> { v }
fn f191(v: &nemesis::control::Server) { match v { nemesis::control::Server { .. } => { } } }
fn f192(a0: &std::path::Path, a1: std::sync::Arc<parking_lot::Mutex<nemesis::Nemesis>>) -> std::io::Result<nemesis::control::Server> { <nemesis::control::Server>::start(a0, a1) }
fn f193<'s>(a0: &'s nemesis::control::Server) -> bool { <nemesis::control::Server>::is_busy(a0) }
fn f194<'s>(a0: &'s nemesis::control::Server) -> &'s std::path::Path { <nemesis::control::Server>::path(a0) }
fn f195(v: nemesis::control::Server) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::ops::Drop { v }
use nemesis::docker as _;
fn f196(v: &nemesis::docker::DockerBackend) { match v { nemesis::docker::DockerBackend { .. } => { } } }
fn f197(a0: std::option::Option<&str>) -> std::result::Result<nemesis::docker::DockerBackend, nemesis::docker::DockerError> { <nemesis::docker::DockerBackend>::find(a0) }
fn f198<'s>(a0: &'s mut nemesis::docker::DockerBackend, a1: &[nemesis::NodeId]) -> std::result::Result<(), nemesis::docker::DockerError> { <nemesis::docker::DockerBackend>::keep(a0, a1) }
fn f199<'s>(a0: &'s nemesis::docker::DockerBackend) -> &'s str { <nemesis::docker::DockerBackend>::project(a0) }
fn f200<'s>(a0: &'s nemesis::docker::DockerBackend, a1: &nemesis::NodeId) -> std::option::Option<std::net::Ipv4Addr> { <nemesis::docker::DockerBackend>::address(a0, a1) }
fn f201<'s>(a0: &'s nemesis::docker::DockerBackend) -> std::io::Result<nemesis::requests::Asker> { <nemesis::docker::DockerBackend>::asker(a0) }
fn f202(v: nemesis::docker::DockerBackend) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + nemesis::Backend { v }
fn f203(v: &nemesis::docker::DockerError) { match v { nemesis::docker::DockerError::Missing {  } => { } nemesis::docker::DockerError::Unreachable { message: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::docker::DockerError::NoProject {  } => { } nemesis::docker::DockerError::Project { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::docker::DockerError::Claimed { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::docker::DockerError::Gone { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::docker::DockerError::Command { command: a0, message: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } } }
fn f204(v: nemesis::docker::DockerError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f205(v: nemesis::site::SiteError) -> impl std::convert::From<nemesis::docker::DockerError> { v }
fn f206() -> std::result::Result<std::string::String, nemesis::docker::DockerError> { nemesis::docker::only_running_project() }
use nemesis::doctor as _;
fn f207(v: &nemesis::doctor::Finding) { match v { nemesis::doctor::Finding { what: a0, gives: a1, why_not: a2 } => { let _: *const &'static str = &raw const *a0; let _: *const &'static str = &raw const *a1; let _: *const std::option::Option<nemesis::Unsupported> = &raw const *a2; } } }
fn f208(v: nemesis::doctor::Finding) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f209() -> bool { nemesis::doctor::can_administer() }
fn f210() -> std::result::Result<(), nemesis::Unsupported> { nemesis::doctor::can_cut_containers() }
fn f211() -> std::vec::Vec<nemesis::doctor::Finding> { nemesis::doctor::examine() }
fn f212() -> std::result::Result<std::path::PathBuf, nemesis::Unsupported> { nemesis::doctor::find_faketime() }
fn f213() -> std::option::Option<nemesis::Unsupported> { nemesis::doctor::known_restriction() }
fn f214(a0: nix::errno::Errno) -> nemesis::Unsupported { nemesis::doctor::why_no_namespaces(a0) }
use nemesis::duration as _;
fn f215(v: &nemesis::duration::BadSpan) { match v { nemesis::duration::BadSpan { .. } => { } } }
fn f216(v: nemesis::duration::BadSpan) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
use nemesis::duration::Span as _;
use nemesis::effect as _;
fn f217(v: &nemesis::effect::Effect) { match v { nemesis::effect::Effect { links: a0, rhythm: a1, processes: a2, disks: a3, damaged: a4, clocks: a5, members: a6 } => { let _: *const std::vec::Vec<nemesis::effect::LinkChange> = &raw const *a0; let _: *const std::option::Option<nemesis::effect::Rhythm> = &raw const *a1; let _: *const std::collections::BTreeMap<nemesis::NodeId, nemesis::effect::ProcessChange> = &raw const *a2; let _: *const std::collections::BTreeMap<nemesis::NodeId, nemesis::fault::DiskFault> = &raw const *a3; let _: *const std::collections::BTreeMap<nemesis::NodeId, nemesis::fault::Damage> = &raw const *a4; let _: *const std::collections::BTreeMap<nemesis::NodeId, nemesis::fault::ClockFault> = &raw const *a5; let _: *const std::collections::BTreeMap<nemesis::NodeId, nemesis::fault::MembershipChange> = &raw const *a6; } } }
fn f218(a0: &nemesis::Fault, a1: &[nemesis::NodeId], a2: std::option::Option<&nemesis::NodeId>, a3: &mut (impl rand::RngExt)) -> std::result::Result<(nemesis::effect::Effect, std::string::String), nemesis::grudge::ShapeError> { <nemesis::effect::Effect>::of(a0, a1, a2, a3) }
fn f219<'s>(a0: &'s nemesis::effect::Effect, a1: &mut nemesis::LinkMatrix, a2: std::time::Duration) { <nemesis::effect::Effect>::worsen(a0, a1, a2) }
fn f220<'s>(a0: &'s nemesis::effect::Effect, a1: &std::collections::BTreeMap<nemesis::NodeId, nemesis::NodeState>, a2: &nemesis::LinkMatrix) -> bool { <nemesis::effect::Effect>::can_touch(a0, a1, a2) }
fn f221<'s>(a0: &'s nemesis::effect::Effect, a1: &nemesis::NodeId, a2: std::time::Duration) -> std::option::Option<nemesis::NodeState> { <nemesis::effect::Effect>::wants(a0, a1, a2) }
fn f222(v: nemesis::effect::Effect) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + serde::Serialize { v }
fn f223<'de>(v: nemesis::effect::Effect) -> impl serde::de::Deserialize<'de> where nemesis::effect::Effect: std::default::Default { v }
fn f224(v: &nemesis::effect::LinkChange) { match v { nemesis::effect::LinkChange { from: a0, to: a1, link: a2 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const nemesis::NodeId = &raw const *a1; let _: *const nemesis::Link = &raw const *a2; } } }
fn f225(v: nemesis::effect::LinkChange) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f226<'de>(v: nemesis::effect::LinkChange) -> impl serde::de::Deserialize<'de> { v }
fn f227(v: &nemesis::effect::ProcessChange) { match v { nemesis::effect::ProcessChange::Kill {  } => { } nemesis::effect::ProcessChange::Pause {  } => { } nemesis::effect::ProcessChange::Restart { after: a0 } => { let _: *const nemesis::Span = &raw const *a0; } nemesis::effect::ProcessChange::CrashLoop { rhythm: a0 } => { let _: *const nemesis::effect::Rhythm = &raw const *a0; } nemesis::effect::ProcessChange::PowerFailure { torn: a0 } => { let _: *const bool = &raw const *a0; } } }
fn f228(v: nemesis::effect::ProcessChange) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f229<'de>(v: nemesis::effect::ProcessChange) -> impl serde::de::Deserialize<'de> { v }
fn f230(v: &nemesis::effect::Rhythm) { match v { nemesis::effect::Rhythm { on: a0, off: a1 } => { let _: *const nemesis::Span = &raw const *a0; let _: *const nemesis::Span = &raw const *a1; } } }
fn f231<'s>(a0: &'s nemesis::effect::Rhythm, a1: std::time::Duration) -> bool { <nemesis::effect::Rhythm>::is_on(a0, a1) }
fn f232<'s>(a0: &'s nemesis::effect::Rhythm, a1: std::time::Duration) -> std::time::Duration { <nemesis::effect::Rhythm>::until_change(a0, a1) }
fn f233(v: nemesis::effect::Rhythm) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f234<'de>(v: nemesis::effect::Rhythm) -> impl serde::de::Deserialize<'de> { v }
use nemesis::fault as _;
use nemesis::fault::Ability as _;
fn f235(v: &nemesis::fault::ClockFault) { match v { nemesis::fault::ClockFault::Jump { offset_ms: a0 } => { let _: *const i64 = &raw const *a0; } nemesis::fault::ClockFault::Rate { rate: a0 } => { let _: *const f64 = &raw const *a0; } nemesis::fault::ClockFault::Strobe { offset_ms: a0, period: a1 } => { let _: *const i64 = &raw const *a0; let _: *const nemesis::Span = &raw const *a1; } } }
fn f236(v: nemesis::fault::ClockFault) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f237<'de>(v: nemesis::fault::ClockFault) -> impl serde::de::Deserialize<'de> { v }
fn f238(v: &nemesis::fault::Damage) { match v { nemesis::fault::Damage::Truncate { bytes: a0 } => { let _: *const u64 = &raw const *a0; } nemesis::fault::Damage::BitFlip { bits: a0 } => { let _: *const u32 = &raw const *a0; } } }
fn f239(v: nemesis::fault::Damage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { v }
fn f240<'de>(v: nemesis::fault::Damage) -> impl serde::de::Deserialize<'de> { v }
fn f241(v: &nemesis::fault::DiskFault) { match v { nemesis::fault::DiskFault::Full {  } => { } nemesis::fault::DiskFault::Errors { read: a0, write: a1, fsync: a2 } => { let _: *const nemesis::link::Probability = &raw const *a0; let _: *const nemesis::link::Probability = &raw const *a1; let _: *const nemesis::link::Probability = &raw const *a2; } nemesis::fault::DiskFault::Slow { fsync: a0 } => { let _: *const nemesis::Span = &raw const *a0; } nemesis::fault::DiskFault::BitFlip { bits: a0 } => { let _: *const u32 = &raw const *a0; } } }
fn f242(v: nemesis::fault::DiskFault) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f243<'de>(v: nemesis::fault::DiskFault) -> impl serde::de::Deserialize<'de> { v }
use nemesis::fault::Fault as _;
fn f244(v: &nemesis::fault::MembershipChange) { match v { nemesis::fault::MembershipChange::Add {  } => { } nemesis::fault::MembershipChange::Remove {  } => { } nemesis::fault::MembershipChange::Transfer {  } => { } nemesis::fault::MembershipChange::Replace {  } => { } } }
fn f245(v: nemesis::fault::MembershipChange) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f246<'de>(v: nemesis::fault::MembershipChange) -> impl serde::de::Deserialize<'de> { v }
use nemesis::grudge as _;
use nemesis::grudge::Direction as _;
fn f247(v: &nemesis::grudge::Grudge) { match v { nemesis::grudge::Grudge { cuts: a0, sentence: a1 } => { let _: *const std::collections::BTreeSet<(nemesis::NodeId, nemesis::NodeId)> = &raw const *a0; let _: *const std::string::String = &raw const *a1; } } }
fn f248(v: nemesis::grudge::Grudge) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f249<'de>(v: nemesis::grudge::Grudge) -> impl serde::de::Deserialize<'de> { v }
use nemesis::grudge::Shape as _;
fn f250(v: &nemesis::grudge::ShapeError) { match v { nemesis::grudge::ShapeError::Unknown { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::grudge::ShapeError::UnknownNode { node: a0, known: a1 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; } nemesis::grudge::ShapeError::Overlap { 0: a0 } => { let _: *const nemesis::NodeId = &raw const *a0; } nemesis::grudge::ShapeError::TooFew { shape: a0, needs: a1, nodes: a2 } => { let _: *const nemesis::Shape = &raw const *a0; let _: *const usize = &raw const *a1; let _: *const usize = &raw const *a2; } nemesis::grudge::ShapeError::NoLeader {  } => { } nemesis::grudge::ShapeError::Nothing { 0: a0 } => { let _: *const &'static str = &raw const *a0; } } }
fn f251(v: nemesis::grudge::ShapeError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f252(v: nemesis::NemesisError) -> impl std::convert::From<nemesis::grudge::ShapeError> { v }
fn f253(a0: &nemesis::Shape, a1: nemesis::Direction, a2: &[nemesis::NodeId], a3: std::option::Option<&nemesis::NodeId>, a4: &mut (impl rand::RngExt)) -> std::result::Result<nemesis::grudge::Grudge, nemesis::grudge::ShapeError> { nemesis::grudge::grudge(a0, a1, a2, a3, a4) }
use nemesis::https as _;
fn f254(v: &nemesis::https::Identity) { match v { nemesis::https::Identity { certificate: a0, key: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::path::PathBuf = &raw const *a1; } } }
fn f255<'s>(a0: &'s nemesis::https::Identity, a1: &std::path::Path) -> nemesis::https::Identity { <nemesis::https::Identity>::from_folder(a0, a1) }
fn f256<'s>(a0: &'s nemesis::https::Identity) -> std::io::Result<reqwest::Identity> { <nemesis::https::Identity>::read(a0) }
fn f257(v: nemesis::https::Identity) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f258<'de>(v: nemesis::https::Identity) -> impl serde::de::Deserialize<'de> { v }
fn f259() { nemesis::https::ready() }
use nemesis::itself as _;
fn f260() -> std::io::Result<std::process::Command> { nemesis::itself::this_program() }
use nemesis::journal as _;
fn f261(v: &nemesis::journal::Entry) { match v { nemesis::journal::Entry { id: a0, fault: a1, effect: a2, sentence: a3, until_ms: a4 } => { let _: *const nemesis::FaultId = &raw const *a0; let _: *const nemesis::Fault = &raw const *a1; let _: *const nemesis::effect::Effect = &raw const *a2; let _: *const std::string::String = &raw const *a3; let _: *const std::option::Option<u64> = &raw const *a4; } } }
fn f262(v: nemesis::journal::Entry) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f263<'de>(v: nemesis::journal::Entry) -> impl serde::de::Deserialize<'de> { v }
use nemesis::journal::FaultId as _;
fn f264(v: &nemesis::journal::Journal) { match v { nemesis::journal::Journal { .. } => { } } }
fn f265(a0: &std::path::Path) -> std::result::Result<(nemesis::journal::Journal, std::vec::Vec<nemesis::journal::Entry>), nemesis::journal::JournalError> { <nemesis::journal::Journal>::open(a0) }
fn f266(a0: &std::path::Path) -> std::result::Result<(), nemesis::journal::JournalError> { <nemesis::journal::Journal>::is_free(a0) }
fn f267<'s>(a0: &'s nemesis::journal::Journal) -> u64 { <nemesis::journal::Journal>::next(a0) }
fn f268<'s>(a0: &'s nemesis::journal::Journal) -> &'s std::path::Path { <nemesis::journal::Journal>::path(a0) }
fn f269<'s>(a0: &'s mut nemesis::journal::Journal, a1: &nemesis::Fault, a2: &nemesis::effect::Effect, a3: &str, a4: std::option::Option<u64>) -> std::result::Result<nemesis::journal::Entry, nemesis::journal::JournalError> { <nemesis::journal::Journal>::begin(a0, a1, a2, a3, a4) }
fn f270<'s>(a0: &'s mut nemesis::journal::Journal, a1: nemesis::FaultId, a2: &nemesis::effect::Effect) -> std::result::Result<(), nemesis::journal::JournalError> { <nemesis::journal::Journal>::amend(a0, a1, a2) }
fn f271<'s>(a0: &'s mut nemesis::journal::Journal, a1: nemesis::FaultId) -> std::result::Result<(), nemesis::journal::JournalError> { <nemesis::journal::Journal>::end(a0, a1) }
fn f272(v: nemesis::journal::Journal) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
fn f273(v: &nemesis::journal::JournalError) { match v { nemesis::journal::JournalError::Held { 0: a0 } => { let _: *const std::path::PathBuf = &raw const *a0; } nemesis::journal::JournalError::Io { path: a0, source: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::io::Error = &raw const *a1; } nemesis::journal::JournalError::Damaged { path: a0, line: a1, message: a2 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const usize = &raw const *a1; let _: *const std::string::String = &raw const *a2; } } }
fn f274(v: nemesis::journal::JournalError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f275(v: nemesis::NemesisError) -> impl std::convert::From<nemesis::journal::JournalError> { v }
use nemesis::keeper as _;
use nemesis::keeper::Keeper as _;
use nemesis::lab as _;
fn f276(v: &nemesis::lab::EnterError) { match v { nemesis::lab::EnterError::Threads { 0: a0 } => { let _: *const usize = &raw const *a0; } nemesis::lab::EnterError::Refused { 0: a0 } => { let _: *const nemesis::Unsupported = &raw const *a0; } nemesis::lab::EnterError::Failed { step: a0, errno: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const nix::errno::Errno = &raw const *a1; } } }
fn f277(v: nemesis::lab::EnterError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<nemesis::Unsupported> { v }
fn f278(v: &nemesis::lab::Forwarding) { match v { nemesis::lab::Forwarding { port: a0, host_port: a1 } => { let _: *const u16 = &raw const *a0; let _: *const u16 = &raw const *a1; } } }
fn f279(v: nemesis::lab::Forwarding) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { v }
fn f280(v: &nemesis::lab::Lab) { match v { nemesis::lab::Lab { .. } => { } } }
fn f281(a0: nemesis::lab::Seat, a1: &nemesis::lab::LabOptions, a2: std::vec::Vec<nemesis::lab::NodeSpec>) -> std::result::Result<nemesis::lab::Lab, nemesis::lab::LabError> { <nemesis::lab::Lab>::start(a0, a1, a2) }
fn f282<'s>(a0: &'s nemesis::lab::Lab) -> &'s [nemesis::NodeId] { <nemesis::lab::Lab>::nodes(a0) }
fn f283<'s>(a0: &'s nemesis::lab::Lab, a1: &nemesis::NodeId) -> std::option::Option<std::net::Ipv4Addr> { <nemesis::lab::Lab>::address(a0, a1) }
fn f284<'s>(a0: &'s nemesis::lab::Lab, a1: &nemesis::NodeId, a2: u16) -> std::option::Option<std::net::SocketAddr> { <nemesis::lab::Lab>::forwarded(a0, a1, a2) }
fn f285<'s>(a0: &'s nemesis::lab::Lab, a1: &nemesis::NodeId) -> std::result::Result<nemesis::NodeState, nemesis::BackendError> { <nemesis::lab::Lab>::state(a0, a1) }
fn f286<'s>(a0: &'s nemesis::lab::Lab, a1: &nemesis::NodeId) -> std::option::Option<&'s std::path::Path> { <nemesis::lab::Lab>::log(a0, a1) }
fn f287<'s>(a0: &'s nemesis::lab::Lab, a1: &nemesis::NodeId, a2: usize) -> std::vec::Vec<std::string::String> { <nemesis::lab::Lab>::log_tail(a0, a1, a2) }
fn f288<'s>(a0: &'s nemesis::lab::Lab, a1: &nemesis::NodeId, a2: impl std::ops::FnMut() -> bool, a3: std::time::Duration) -> std::result::Result<(), nemesis::BackendError> { <nemesis::lab::Lab>::wait_until(a0, a1, a2, a3) }
fn f289<'s>(a0: &'s nemesis::lab::Lab) -> bool { <nemesis::lab::Lab>::has_disks(a0) }
fn f290<'s>(a0: &'s nemesis::lab::Lab) -> std::result::Result<(), nemesis::Unsupported> { <nemesis::lab::Lab>::can_fake_clocks(a0) }
fn f291<'s>(a0: &'s nemesis::lab::Lab) -> nemesis::lab::Net { <nemesis::lab::Lab>::net(a0) }
fn f292<'s>(a0: &'s nemesis::lab::Lab) -> std::option::Option<nemesis::lab::Switched> { <nemesis::lab::Lab>::switched(a0) }
fn f293<'s>(a0: &'s nemesis::lab::Lab) -> nemesis::lab::LabBackend { <nemesis::lab::Lab>::backend(a0) }
fn f294<'s>(a0: &'s nemesis::lab::Lab) { <nemesis::lab::Lab>::stop(a0) }
fn f295(v: nemesis::lab::Lab) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug { v }
fn f296(v: &nemesis::lab::LabBackend) { match v { nemesis::lab::LabBackend { .. } => { } } }
fn f297(v: nemesis::lab::LabBackend) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + nemesis::Backend { v }
fn f298(v: &nemesis::lab::LabError) { match v { nemesis::lab::LabError::Nodes { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::lab::LabError::Unsupported { 0: a0 } => { let _: *const nemesis::Unsupported = &raw const *a0; } nemesis::lab::LabError::Port { node: a0, port: a1, source: a2 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const u16 = &raw const *a1; let _: *const std::io::Error = &raw const *a2; } nemesis::lab::LabError::System { what: a0, source: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::io::Error = &raw const *a1; } nemesis::lab::LabError::Start { 0: a0 } => { let _: *const nemesis::BackendError = &raw const *a0; } } }
fn f299(v: nemesis::lab::LabError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<nemesis::Unsupported> + std::convert::From<nemesis::BackendError> { v }
fn f300(v: &nemesis::lab::LabOptions) { match v { nemesis::lab::LabOptions { seed: a0, net: a1, tun: a2, simulated_disks: a3, fake_clocks: a4 } => { let _: *const u64 = &raw const *a0; let _: *const nemesis::lab::Net = &raw const *a1; let _: *const std::path::PathBuf = &raw const *a2; let _: *const bool = &raw const *a3; let _: *const bool = &raw const *a4; } } }
fn f301(v: nemesis::lab::LabOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::default::Default { v }
const _: usize = nemesis::lab::MAX_NODES;
fn f302(v: &nemesis::lab::Net) { match v { nemesis::lab::Net::Auto {  } => { } nemesis::lab::Net::Switch {  } => { } nemesis::lab::Net::Iptables {  } => { } } }
fn f303(v: nemesis::lab::Net) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display + std::str::FromStr { v }
fn f304<'de>(v: nemesis::lab::Net) -> impl serde::de::Deserialize<'de> { v }
fn f305(v: &nemesis::lab::NodeSpec) { match v { nemesis::lab::NodeSpec { id: a0, program: a1, args: a2, env: a3, dir: a4, data: a5, log: a6, forward: a7 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::path::PathBuf = &raw const *a1; let _: *const std::vec::Vec<std::ffi::OsString> = &raw const *a2; let _: *const std::vec::Vec<(std::ffi::OsString, std::ffi::OsString)> = &raw const *a3; let _: *const std::path::PathBuf = &raw const *a4; let _: *const std::path::PathBuf = &raw const *a5; let _: *const std::path::PathBuf = &raw const *a6; let _: *const std::vec::Vec<nemesis::lab::Forwarding> = &raw const *a7; } } }
fn f306(v: nemesis::lab::NodeSpec) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { v }
const _: std::net::Ipv4Addr = nemesis::lab::RUNNER;
fn f307(v: &nemesis::lab::Seat) { match v { nemesis::lab::Seat { .. } => { } } }
fn f308<'s>(a0: &'s nemesis::lab::Seat) -> bool { <nemesis::lab::Seat>::is_unprivileged(a0) }
fn f309(v: nemesis::lab::Seat) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
fn f310(v: &nemesis::lab::Switched) { match v { nemesis::lab::Switched { packets: a0, busy: a1 } => { let _: *const u64 = &raw const *a0; let _: *const std::time::Duration = &raw const *a1; } } }
fn f311(v: nemesis::lab::Switched) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { v }
fn f312(a0: usize) -> std::net::Ipv4Addr { nemesis::lab::address_of(a0) }
fn f313(a0: &std::path::Path) -> std::result::Result<(), nemesis::Unsupported> { nemesis::lab::can_be_fooled(a0) }
fn f314() -> std::result::Result<nemesis::lab::Seat, nemesis::lab::EnterError> { nemesis::lab::enter() }
use nemesis::link as _;
fn f315(v: &nemesis::link::BadBandwidth) { match v { nemesis::link::BadBandwidth { .. } => { } } }
fn f316(v: nemesis::link::BadBandwidth) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f317(v: &nemesis::link::BadProbability) { match v { nemesis::link::BadProbability { .. } => { } } }
fn f318(v: nemesis::link::BadProbability) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::error::Error + std::fmt::Display { v }
fn f319(v: &nemesis::link::Bandwidth) { match v { nemesis::link::Bandwidth { 0: a0 } => { let _: *const u64 = &raw const *a0; } } }
fn f320(v: nemesis::link::Bandwidth) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::str::FromStr + std::fmt::Display { v }
fn f321(v: &nemesis::link::Delay) { match v { nemesis::link::Delay { mean: a0, jitter: a1, distribution: a2 } => { let _: *const nemesis::Span = &raw const *a0; let _: *const nemesis::Span = &raw const *a1; let _: *const nemesis::link::Distribution = &raw const *a2; } } }
fn f322<'s>(a0: &'s nemesis::link::Delay) -> std::time::Duration { <nemesis::link::Delay>::upper(a0) }
fn f323(v: nemesis::link::Delay) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f324<'de>(v: nemesis::link::Delay) -> impl serde::de::Deserialize<'de> { v }
fn f325(v: &nemesis::link::Distribution) { match v { nemesis::link::Distribution::Uniform {  } => { } nemesis::link::Distribution::Normal {  } => { } nemesis::link::Distribution::Pareto {  } => { } } }
fn f326(v: nemesis::link::Distribution) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f327<'de>(v: nemesis::link::Distribution) -> impl serde::de::Deserialize<'de> { v }
use nemesis::link::Link as _;
use nemesis::link::LinkMatrix as _;
fn f328(v: &nemesis::link::Probability) { match v { nemesis::link::Probability { .. } => { } } }
fn f329() -> nemesis::link::Probability { <nemesis::link::Probability>::NEVER }
fn f330() -> nemesis::link::Probability { <nemesis::link::Probability>::ALWAYS }
fn f331(a0: f64) -> std::option::Option<nemesis::link::Probability> { <nemesis::link::Probability>::new(a0) }
fn f332(a0: nemesis::link::Probability) -> f64 { <nemesis::link::Probability>::get(a0) }
fn f333(v: nemesis::link::Probability) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::PartialOrd + serde::Serialize + std::convert::TryFrom<f64> + std::str::FromStr + std::fmt::Display { v }
fn f334<'de>(v: nemesis::link::Probability) -> impl serde::de::Deserialize<'de> { v }
fn f335(v: f64) -> impl std::convert::From<nemesis::link::Probability> { v }
use nemesis::node as _;
fn f336(v: &nemesis::node::BadNodeName) { match v { nemesis::node::BadNodeName { .. } => { } } }
fn f337(v: nemesis::node::BadNodeName) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f338(v: &nemesis::node::EndStatus) { match v { nemesis::node::EndStatus::Exited { 0: a0 } => { let _: *const i32 = &raw const *a0; } nemesis::node::EndStatus::Signaled { 0: a0 } => { let _: *const i32 = &raw const *a0; } } }
fn f339(v: nemesis::node::EndStatus) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { v }
fn f340<'de>(v: nemesis::node::EndStatus) -> impl serde::de::Deserialize<'de> { v }
use nemesis::node::NodeId as _;
use nemesis::node::NodeState as _;
use nemesis::out as _;
fn f341(a0: &anyhow::Error) -> std::string::String { nemesis::out::chain(a0) }
fn f342(a0: std::fmt::Arguments<'_>) { nemesis::out::complaint(a0) }
fn f343() -> bool { nemesis::out::is_read() }
fn f344(a0: std::fmt::Arguments<'_>) { nemesis::out::line(a0) }
fn f345(a0: impl std::fmt::Display) { nemesis::out::text(a0) }
use nemesis::plan as _;
const _: [&str; 42] = nemesis::plan::FAULT_NAMES;
const _: *const [nemesis::plan::Preset; 6] = &raw const nemesis::plan::PRESETS;
use nemesis::plan::Plan as _;
fn f346(v: &nemesis::plan::PlanError) { match v { nemesis::plan::PlanError::Empty { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::plan::PlanError::Range { what: a0, from: a1, to: a2 } => { let _: *const &'static str = &raw const *a0; let _: *const nemesis::Span = &raw const *a1; let _: *const nemesis::Span = &raw const *a2; } nemesis::plan::PlanError::Step { step: a0, message: a1 } => { let _: *const usize = &raw const *a0; let _: *const std::string::String = &raw const *a1; } nemesis::plan::PlanError::Malformed { line: a0, message: a1 } => { let _: *const usize = &raw const *a0; let _: *const std::string::String = &raw const *a1; } } }
fn f347(v: nemesis::plan::PlanError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f348(v: &nemesis::plan::PlanEvent) { match v { nemesis::plan::PlanEvent::End { 0: a0 } => { let _: *const usize = &raw const *a0; } nemesis::plan::PlanEvent::Begin { 0: a0 } => { let _: *const usize = &raw const *a0; } } }
fn f349(v: nemesis::plan::PlanEvent) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord { v }
use nemesis::plan::PlanOptions as _;
fn f350(v: &nemesis::plan::Preset) { match v { nemesis::plan::Preset { name: a0, faults: a1, at_once: a2, purpose: a3 } => { let _: *const &'static str = &raw const *a0; let _: *const &'static [&'static str] = &raw const *a1; let _: *const usize = &raw const *a2; let _: *const &'static str = &raw const *a3; } } }
fn f351(a0: &str) -> std::option::Option<&'static nemesis::plan::Preset> { <nemesis::plan::Preset>::named(a0) }
fn f352<'s>(a0: &'s nemesis::plan::Preset) -> std::vec::Vec<std::vec::Vec<nemesis::Fault>> { <nemesis::plan::Preset>::families(a0) }
fn f353(v: nemesis::plan::Preset) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { v }
fn f354(v: &nemesis::plan::Step) { match v { nemesis::plan::Step { at: a0, fault: a1, lasting: a2, recovery: a3 } => { let _: *const nemesis::Span = &raw const *a0; let _: *const nemesis::Fault = &raw const *a1; let _: *const nemesis::Span = &raw const *a2; let _: *const nemesis::Span = &raw const *a3; } } }
fn f355(v: nemesis::plan::Step) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f356<'de>(v: nemesis::plan::Step) -> impl serde::de::Deserialize<'de> { v }
fn f357(a0: &str) -> std::option::Option<std::vec::Vec<nemesis::Fault>> { nemesis::plan::faults_named(a0) }
use nemesis::probe as _;
fn f358(v: &nemesis::probe::LinkProbe) { match v { nemesis::probe::LinkProbe { from: a0, to: a1, wanted: a2, sent: a3, arrived: a4, mean_us: a5, rate: a6, stopped: a7, as_wanted: a8 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const nemesis::NodeId = &raw const *a1; let _: *const nemesis::Link = &raw const *a2; let _: *const u32 = &raw const *a3; let _: *const u32 = &raw const *a4; let _: *const std::option::Option<u64> = &raw const *a5; let _: *const std::option::Option<u64> = &raw const *a6; let _: *const std::option::Option<u64> = &raw const *a7; let _: *const bool = &raw const *a8; } } }
fn f359(v: nemesis::probe::LinkProbe) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f360<'de>(v: nemesis::probe::LinkProbe) -> impl serde::de::Deserialize<'de> { v }
fn f361(v: &nemesis::probe::Probe) { match v { nemesis::probe::Probe::Link { 0: a0 } => { let _: *const nemesis::probe::LinkProbe = &raw const *a0; } nemesis::probe::Probe::Process { node: a0, seen: a1, as_wanted: a2 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const nemesis::NodeState = &raw const *a1; let _: *const bool = &raw const *a2; } nemesis::probe::Probe::Trial { node: a0, seen: a1, as_wanted: a2 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const bool = &raw const *a2; } } }
fn f362<'s>(a0: &'s nemesis::probe::Probe) -> bool { <nemesis::probe::Probe>::as_wanted(a0) }
fn f363(v: nemesis::probe::Probe) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f364<'de>(v: nemesis::probe::Probe) -> impl serde::de::Deserialize<'de> { v }
use nemesis::punctual as _;
fn f365() { nemesis::punctual::be_patient() }
fn f366() { nemesis::punctual::be_punctual() }
use nemesis::record as _;
use nemesis::record::Applied as _;
use nemesis::record::Healed as _;
fn f367(v: &nemesis::record::InForce) { match v { nemesis::record::InForce { id: a0, fault: a1, description: a2, since_ms: a3, left_ms: a4 } => { let _: *const nemesis::FaultId = &raw const *a0; let _: *const nemesis::Fault = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const u64 = &raw const *a3; let _: *const std::option::Option<u64> = &raw const *a4; } } }
fn f368(v: nemesis::record::InForce) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f369<'de>(v: nemesis::record::InForce) -> impl serde::de::Deserialize<'de> { v }
use nemesis::record::Record as _;
use nemesis::record::Status as _;
use nemesis::record::Undone as _;
use nemesis::requests as _;
fn f370(v: nemesis::requests::AskOtherwise) -> std::boxed::Box<dyn std::ops::Fn(std::time::Duration) -> std::vec::Vec<(u64, nemesis::NodeId)> + std::marker::Send + std::marker::Sync> { v }
fn f371(v: &nemesis::requests::Asker) { match v { nemesis::requests::Asker { .. } => { } } }
fn f372(a0: nemesis::requests::Requests, a1: std::collections::BTreeMap<nemesis::NodeId, nemesis::requests::Endpoint>, a2: std::option::Option<&nemesis::https::Identity>) -> std::io::Result<nemesis::requests::Asker> { <nemesis::requests::Asker>::new(a0, a1, a2) }
fn f373(a0: nemesis::requests::Asker, a1: nemesis::requests::AskOtherwise) -> nemesis::requests::Asker { <nemesis::requests::Asker>::asking(a0, a1) }
fn f374<'s>(a0: &'s nemesis::requests::Asker, a1: std::time::Duration) -> std::option::Option<nemesis::NodeId> { <nemesis::requests::Asker>::leader(a0, a1) }
fn f375<'s>(a0: &'s nemesis::requests::Asker, a1: std::time::Duration) -> std::vec::Vec<nemesis::requests::View> { <nemesis::requests::Asker>::views(a0, a1) }
fn f376<'s>(a0: &'s nemesis::requests::Asker) -> bool { <nemesis::requests::Asker>::knows_leader(a0) }
fn f377<'s>(a0: &'s nemesis::requests::Asker) -> bool { <nemesis::requests::Asker>::knows_members(a0) }
fn f378<'s>(a0: &'s nemesis::requests::Asker, a1: std::time::Duration) -> std::result::Result<std::vec::Vec<nemesis::NodeId>, std::string::String> { <nemesis::requests::Asker>::members(a0, a1) }
fn f379<'s>(a0: &'s nemesis::requests::Asker, a1: nemesis::fault::MembershipChange) -> bool { <nemesis::requests::Asker>::knows(a0, a1) }
fn f380<'s>(a0: &'s nemesis::requests::Asker, a1: nemesis::fault::MembershipChange, a2: &nemesis::NodeId, a3: std::time::Duration) -> std::result::Result<std::string::String, std::string::String> { <nemesis::requests::Asker>::change(a0, a1, a2, a3) }
fn f381(v: nemesis::requests::Asker) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
fn f382(v: &nemesis::requests::Endpoint) { match v { nemesis::requests::Endpoint { url: a0, address: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } } }
fn f383(v: nemesis::requests::Endpoint) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f384<'de>(v: nemesis::requests::Endpoint) -> impl serde::de::Deserialize<'de> { v }
fn f385(v: &nemesis::requests::LeaderQuery) { match v { nemesis::requests::LeaderQuery { request: a0, pointer: a1, equals: a2, term_pointer: a3, candidate: a4 } => { let _: *const nemesis::requests::Request = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::option::Option<serde_json::Value> = &raw const *a2; let _: *const std::option::Option<std::string::String> = &raw const *a3; let _: *const std::option::Option<nemesis::requests::Standing> = &raw const *a4; } } }
fn f386(v: nemesis::requests::LeaderQuery) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f387<'de>(v: nemesis::requests::LeaderQuery) -> impl serde::de::Deserialize<'de> { v }
fn f388(v: &nemesis::requests::MembersQuery) { match v { nemesis::requests::MembersQuery { request: a0, pointer: a1, name: a2 } => { let _: *const nemesis::requests::Request = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::option::Option<std::string::String> = &raw const *a2; } } }
fn f389(v: nemesis::requests::MembersQuery) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f390<'de>(v: nemesis::requests::MembersQuery) -> impl serde::de::Deserialize<'de> { v }
fn f391(v: &nemesis::requests::Request) { match v { nemesis::requests::Request { method: a0, url: a1, body: a2 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::option::Option<std::string::String> = &raw const *a2; } } }
fn f392(v: nemesis::requests::Request) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f393<'de>(v: nemesis::requests::Request) -> impl serde::de::Deserialize<'de> { v }
fn f394(v: &nemesis::requests::Requests) { match v { nemesis::requests::Requests { leader: a0, add: a1, remove: a2, transfer: a3, members: a4 } => { let _: *const std::option::Option<nemesis::requests::LeaderQuery> = &raw const *a0; let _: *const std::option::Option<nemesis::requests::Request> = &raw const *a1; let _: *const std::option::Option<nemesis::requests::Request> = &raw const *a2; let _: *const std::option::Option<nemesis::requests::Request> = &raw const *a3; let _: *const std::option::Option<nemesis::requests::MembersQuery> = &raw const *a4; } } }
fn f395() -> nemesis::requests::Requests { <nemesis::requests::Requests>::of_kvnode() }
fn f396(v: nemesis::requests::Requests) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + serde::Serialize { v }
fn f397<'de>(v: nemesis::requests::Requests) -> impl serde::de::Deserialize<'de> where nemesis::requests::Requests: std::default::Default { v }
fn f398(v: &nemesis::requests::Standing) { match v { nemesis::requests::Standing { pointer: a0, equals: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const serde_json::Value = &raw const *a1; } } }
fn f399(v: nemesis::requests::Standing) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f400<'de>(v: nemesis::requests::Standing) -> impl serde::de::Deserialize<'de> { v }
fn f401(v: &nemesis::requests::View) { match v { nemesis::requests::View { node: a0, term: a1, leader: a2, candidate: a3 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const std::option::Option<nemesis::NodeId> = &raw const *a2; let _: *const std::option::Option<bool> = &raw const *a3; } } }
fn f402(v: nemesis::requests::View) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { v }
use nemesis::say as _;
use nemesis::signals as _;
fn f403(a0: nix::sys::signal::Signal) -> bool { nemesis::signals::is_ignored(a0) }
use nemesis::site as _;
fn f404(v: &nemesis::site::Site) { match v { nemesis::site::Site::Project { project: a0, described: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a1; } nemesis::site::Site::Machines { described: a0 } => { let _: *const std::path::PathBuf = &raw const *a0; } } }
fn f405<'s>(a0: &'s nemesis::site::Site, a1: &std::path::Path, a2: u64) -> std::result::Result<nemesis::Nemesis, nemesis::site::SiteError> { <nemesis::site::Site>::open(a0, a1, a2) }
fn f406<'s>(a0: &'s nemesis::site::Site) -> std::result::Result<bool, nemesis::site::SiteError> { <nemesis::site::Site>::is_gone(a0) }
fn f407<'s>(a0: &'s nemesis::site::Site) -> std::option::Option<&'s std::path::Path> { <nemesis::site::Site>::described(a0) }
fn f408(v: nemesis::site::Site) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { v }
fn f409<'de>(v: nemesis::site::Site) -> impl serde::de::Deserialize<'de> { v }
fn f410(v: &nemesis::site::SiteError) { match v { nemesis::site::SiteError::Docker { 0: a0 } => { let _: *const nemesis::docker::DockerError = &raw const *a0; } nemesis::site::SiteError::Ssh { 0: a0 } => { let _: *const nemesis::ssh::SshError = &raw const *a0; } nemesis::site::SiteError::File { 0: a0 } => { let _: *const nemesis::cluster_file::ClusterFileError = &raw const *a0; } nemesis::site::SiteError::Lab { 0: a0 } => { let _: *const std::path::PathBuf = &raw const *a0; } nemesis::site::SiteError::Http { 0: a0 } => { let _: *const std::io::Error = &raw const *a0; } nemesis::site::SiteError::Nemesis { 0: a0 } => { let _: *const nemesis::NemesisError = &raw const *a0; } } }
fn f411<'s>(a0: &'s nemesis::site::SiteError) -> bool { <nemesis::site::SiteError>::is_passing(a0) }
fn f412(v: nemesis::site::SiteError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<nemesis::docker::DockerError> + std::convert::From<nemesis::ssh::SshError> + std::convert::From<nemesis::cluster_file::ClusterFileError> + std::convert::From<nemesis::NemesisError> { v }
use nemesis::ssh as _;
fn f413(v: &nemesis::ssh::SshBackend) { match v { nemesis::ssh::SshBackend { .. } => { } } }
fn f414(a0: &nemesis::ssh::SshCluster, a1: &[nemesis::cluster_file::ClusterNode]) -> std::result::Result<nemesis::ssh::SshBackend, nemesis::ssh::SshError> { <nemesis::ssh::SshBackend>::connect(a0, a1) }
fn f415(v: nemesis::ssh::SshBackend) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + nemesis::Backend { v }
fn f416(v: &nemesis::ssh::SshCluster) { match v { nemesis::ssh::SshCluster { options: a0, user: a1, hosts: a2, sudo: a3, pids: a4, start: a5, data: a6 } => { let _: *const std::vec::Vec<std::string::String> = &raw const *a0; let _: *const std::option::Option<std::string::String> = &raw const *a1; let _: *const std::collections::BTreeMap<nemesis::NodeId, std::string::String> = &raw const *a2; let _: *const bool = &raw const *a3; let _: *const std::string::String = &raw const *a4; let _: *const std::string::String = &raw const *a5; let _: *const std::option::Option<std::string::String> = &raw const *a6; } } }
fn f417(v: nemesis::ssh::SshCluster) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f418<'de>(v: nemesis::ssh::SshCluster) -> impl serde::de::Deserialize<'de> { v }
fn f419(v: &nemesis::ssh::SshError) { match v { nemesis::ssh::SshError::Address { node: a0, address: a1 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; } nemesis::ssh::SshError::Unreachable { node: a0, command: a1, source: a2 } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::io::Error = &raw const *a2; } } }
fn f420(v: nemesis::ssh::SshError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f421(v: nemesis::site::SiteError) -> impl std::convert::From<nemesis::ssh::SshError> { v }
use nemesis::target as _;
fn f422(v: &nemesis::target::BadTarget) { match v { nemesis::target::BadTarget { .. } => { } } }
fn f423(v: nemesis::target::BadTarget) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
use nemesis::target::Target as _;
use nemesis::watchdog as _;
fn f424(v: &nemesis::watchdog::Watchdog) { match v { nemesis::watchdog::Watchdog { .. } => { } } }
fn f425(a0: &nemesis::site::Site, a1: &std::path::Path) -> std::io::Result<nemesis::watchdog::Watchdog> { <nemesis::watchdog::Watchdog>::start(a0, a1) }
fn f426(a0: nemesis::watchdog::Watchdog) { <nemesis::watchdog::Watchdog>::dismiss(a0) }
fn f427(v: nemesis::watchdog::Watchdog) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
fn f428() -> std::option::Option<std::process::ExitCode> { nemesis::watchdog::serve_if_watchdog() }

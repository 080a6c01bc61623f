//! Uses every public item of the released `kvnode`. If this does not compile, a change has broken
//! users' programs: see docs/compatibility.md. Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
const _: &str = kvnode::VERSION;
use kvnode::backup as _;
const _: u32 = kvnode::backup::FORMAT;
const _: &str = kvnode::backup::MANIFEST;
fn f1(v: &kvnode::backup::Manifest) { match v { kvnode::backup::Manifest { format: a0, id: a1, cluster: a2, taken_ms: a3, taken: a4, version: a5, term: a6, index: a7, keys: a8, state_hash: a9, bytes: a10, sha256: a11 } => { let _: *const u32 = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const u64 = &raw const *a3; let _: *const std::string::String = &raw const *a4; let _: *const std::string::String = &raw const *a5; let _: *const u64 = &raw const *a6; let _: *const u64 = &raw const *a7; let _: *const u64 = &raw const *a8; let _: *const std::string::String = &raw const *a9; let _: *const u64 = &raw const *a10; let _: *const std::string::String = &raw const *a11; } } }
fn f2(v: kvnode::backup::Manifest) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f3<'de>(v: kvnode::backup::Manifest) -> impl serde::de::Deserialize<'de> { v }
const _: &str = kvnode::backup::SNAPSHOT;
use kvnode::backup::args as _;
fn f4(v: &kvnode::backup::args::BackupArgs) { match v { kvnode::backup::args::BackupArgs { .. } => { } } }
fn f5(v: kvnode::backup::args::BackupArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Args { v }
fn f6(v: &kvnode::backup::args::RestoreArgs) { match v { kvnode::backup::args::RestoreArgs { .. } => { } } }
fn f7(v: kvnode::backup::args::RestoreArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Args { v }
fn f8(v: &kvnode::backup::args::ScheduleArgs) { match v { kvnode::backup::args::ScheduleArgs { .. } => { } } }
fn f9(a0: kvnode::backup::args::ScheduleArgs, a1: &mut kvnode::settings::Settings<'_>) -> std::option::Option<kvnode::backup::periodic::Schedule> { <kvnode::backup::args::ScheduleArgs>::schedule(a0, a1) }
fn f10(v: kvnode::backup::args::ScheduleArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Args { v }
fn f11(v: &kvnode::backup::args::StoreArgs) { match v { kvnode::backup::args::StoreArgs { .. } => { } } }
fn f12(v: kvnode::backup::args::StoreArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + clap::FromArgMatches + clap::Args { v }
async fn f13(a0: kvnode::backup::args::BackupArgs) -> anyhow::Result<bool> { kvnode::backup::args::backup(a0).await }
async fn f14(a0: kvnode::backup::args::RestoreArgs) -> anyhow::Result<bool> { kvnode::backup::args::restore(a0).await }
use kvnode::backup::periodic as _;
fn f15(v: &kvnode::backup::periodic::Backups) { match v { kvnode::backup::periodic::Backups { .. } => { } } }
fn f16<'s>(a0: &'s kvnode::backup::periodic::Backups) -> &'s std::sync::Arc<tokio::sync::Semaphore> { <kvnode::backup::periodic::Backups>::room(a0) }
fn f17<'s>(a0: &'s kvnode::backup::periodic::Backups, a1: &kvnode::backup::periodic::Schedule) -> serde_json::Value { <kvnode::backup::periodic::Backups>::status(a0, a1) }
fn f18<'s>(a0: &'s kvnode::backup::periodic::Backups) -> [(&'static str, &'static str, &'static str, f64); 6] { <kvnode::backup::periodic::Backups>::metrics(a0) }
fn f19(v: kvnode::backup::periodic::Backups) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::fmt::Debug + std::default::Default { v }
fn f20(v: &kvnode::backup::periodic::Schedule) { match v { kvnode::backup::periodic::Schedule { store: a0, every: a1, keep: a2, node: a3 } => { let _: *const kvnode::backup::store::StoreOptions = &raw const *a0; let _: *const std::time::Duration = &raw const *a1; let _: *const usize = &raw const *a2; let _: *const std::option::Option<kvnode::cluster::NodeId> = &raw const *a3; } } }
fn f21(v: kvnode::backup::periodic::Schedule) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq { v }
async fn f22<S: kvnode::service::Service>(a0: std::sync::Arc<S>, a1: kvnode::backup::periodic::Schedule, a2: kvnode::backup::store::Store) { kvnode::backup::periodic::make_backups::<S>(a0, a1, a2).await }
use kvnode::backup::restore as _;
fn f23(v: &kvnode::backup::restore::Owner) { match v { kvnode::backup::restore::Owner { id: a0, peer: a1, cluster: a2 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; let _: *const kvnode::cluster::Peer = &raw const *a1; let _: *const std::option::Option<std::string::String> = &raw const *a2; } } }
fn f24(v: kvnode::backup::restore::Owner) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone { v }
fn f25(v: &kvnode::backup::restore::Restored) { match v { kvnode::backup::restore::Restored { cluster: a0, manifest: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const kvnode::backup::Manifest = &raw const *a1; } } }
fn f26(v: kvnode::backup::restore::Restored) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
async fn f27(a0: &kvnode::backup::store::Store, a1: &kvnode::backup::Manifest, a2: &mut (dyn std::ops::FnMut(u64))) -> anyhow::Result<(kvnode::raft::SnapshotMeta, kvnode::state::State)> { kvnode::backup::restore::fetch(a0, a1, a2).await }
async fn f28(a0: &kvnode::backup::store::Store, a1: std::option::Option<&str>) -> anyhow::Result<kvnode::backup::Manifest> { kvnode::backup::restore::find(a0, a1).await }
fn f29(a0: &std::path::Path, a1: kvnode::backup::restore::Owner, a2: kvnode::backup::Manifest, a3: &kvnode::raft::SnapshotMeta, a4: &kvnode::state::State) -> anyhow::Result<kvnode::backup::restore::Restored> { kvnode::backup::restore::make_directory(a0, a1, a2, a3, a4) }
use kvnode::backup::salvage as _;
fn f30(v: &kvnode::backup::salvage::Salvaged) { match v { kvnode::backup::salvage::Salvaged { cluster: a0, replica: a1, uncertain: a2 } => { let _: *const std::string::String = &raw const *a0; let _: *const kvnode::raft::machine::Replica = &raw const *a1; let _: *const u64 = &raw const *a2; } } }
fn f31(v: kvnode::backup::salvage::Salvaged) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe { v }
fn f32(a0: &std::path::Path) -> anyhow::Result<kvnode::backup::salvage::Salvaged> { kvnode::backup::salvage::read(a0) }
use kvnode::backup::store as _;
fn f33(v: &kvnode::backup::store::Listing) { match v { kvnode::backup::store::Listing { backups: a0, unfinished: a1, damaged: a2 } => { let _: *const std::vec::Vec<kvnode::backup::Manifest> = &raw const *a0; let _: *const std::vec::Vec<std::string::String> = &raw const *a1; let _: *const std::vec::Vec<std::string::String> = &raw const *a2; } } }
fn f34(v: kvnode::backup::store::Listing) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq { v }
fn f35(v: &kvnode::backup::store::Store) { match v { kvnode::backup::store::Store { .. } => { } } }
fn f36(a0: &kvnode::backup::store::StoreOptions) -> std::result::Result<kvnode::backup::store::Store, kvnode::backup::store::StoreError> { <kvnode::backup::store::Store>::open(a0) }
fn f37<'s>(a0: &'s kvnode::backup::store::Store, a1: &str) -> std::string::String { <kvnode::backup::store::Store>::shown(a0, a1) }
async fn f38<'s>(a0: &'s kvnode::backup::store::Store, a1: &kvnode::backup::Manifest) -> std::result::Result<(), kvnode::backup::store::StoreError> { <kvnode::backup::store::Store>::write_manifest(a0, a1).await }
async fn f39<'s>(a0: &'s kvnode::backup::store::Store, a1: &str) -> std::result::Result<kvnode::backup::Manifest, kvnode::backup::store::StoreError> { <kvnode::backup::store::Store>::manifest(a0, a1).await }
async fn f40<'s>(a0: &'s kvnode::backup::store::Store) -> std::result::Result<kvnode::backup::store::Listing, kvnode::backup::store::StoreError> { <kvnode::backup::store::Store>::list(a0).await }
async fn f41<'s>(a0: &'s kvnode::backup::store::Store, a1: &str) -> std::result::Result<(), kvnode::backup::store::StoreError> { <kvnode::backup::store::Store>::remove(a0, a1).await }
fn f42(v: kvnode::backup::store::Store) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::clone::Clone { v }
fn f43(v: &kvnode::backup::store::StoreError) { match v { kvnode::backup::store::StoreError::Options { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::backup::store::StoreError::Refused { place: a0, why: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } kvnode::backup::store::StoreError::Damaged { place: a0, what: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } } }
fn f44(v: kvnode::backup::store::StoreError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f45(v: &kvnode::backup::store::StoreOptions) { match v { kvnode::backup::store::StoreOptions { url: a0, endpoint: a1, allow_http: a2, virtual_hosted: a3, ca: a4 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::option::Option<std::string::String> = &raw const *a1; let _: *const bool = &raw const *a2; let _: *const bool = &raw const *a3; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a4; } } }
fn f46<'s>(a0: &'s kvnode::backup::store::StoreOptions) -> std::result::Result<(), kvnode::backup::store::StoreError> { <kvnode::backup::store::StoreOptions>::make_folder(a0) }
fn f47(v: kvnode::backup::store::StoreOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq { v }
use kvnode::backup::take as _;
async fn f48(a0: &mut kvnode::client::Client, a1: kvnode::backup::store::Store, a2: &mut (dyn std::ops::FnMut(u64)), a3: &mut (dyn std::ops::FnMut(u64))) -> anyhow::Result<kvnode::backup::Manifest> { kvnode::backup::take::from_node(a0, a1, a2, a3).await }
async fn f49(a0: &kvnode::backup::store::Store, a1: &str) -> std::result::Result<std::option::Option<kvnode::backup::Manifest>, kvnode::backup::store::StoreError> { kvnode::backup::take::newest(a0, a1).await }
fn f50(a0: std::string::String, a1: &kvnode::raft::SnapshotMeta, a2: &kvnode::state::State, a3: kvnode::backup::store::Store) -> anyhow::Result<kvnode::backup::Manifest> { kvnode::backup::take::of_state(a0, a1, a2, a3) }
fn f51(a0: &std::sync::Arc<kvnode::node::Node>, a1: kvnode::backup::store::Store) -> anyhow::Result<kvnode::backup::Manifest> { kvnode::backup::take::of_this_node(a0, a1) }
async fn f52(a0: &kvnode::backup::store::Store, a1: &str, a2: usize) -> std::result::Result<usize, kvnode::backup::store::StoreError> { kvnode::backup::take::prune(a0, a1, a2).await }
use kvnode::backup::transport as _;
fn f53(v: &kvnode::backup::transport::Connector) { match v { kvnode::backup::transport::Connector { ca: a0 } => { let _: *const std::option::Option<std::path::PathBuf> = &raw const *a0; } } }
fn f54(v: kvnode::backup::transport::Connector) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + object_store::client::HttpConnector { v }
use kvnode::backup::upload as _;
fn f55(v: &kvnode::backup::upload::Upload) { match v { kvnode::backup::upload::Upload { .. } => { } } }
fn f56(a0: kvnode::backup::store::Store, a1: std::string::String) -> kvnode::backup::upload::Upload { <kvnode::backup::upload::Upload>::new(a0, a1) }
fn f57<'s>(a0: &'s kvnode::backup::upload::Upload) -> &'s str { <kvnode::backup::upload::Upload>::id(a0) }
async fn f58<'s>(a0: &'s mut kvnode::backup::upload::Upload, a1: &[u8]) -> std::result::Result<(), kvnode::backup::store::StoreError> { <kvnode::backup::upload::Upload>::write(a0, a1).await }
async fn f59(a0: kvnode::backup::upload::Upload) -> std::result::Result<kvnode::backup::Manifest, kvnode::backup::store::StoreError> { <kvnode::backup::upload::Upload>::finish(a0).await }
async fn f60(a0: kvnode::backup::upload::Upload) { <kvnode::backup::upload::Upload>::abort(a0).await }
fn f61(v: kvnode::backup::upload::Upload) -> impl std::marker::Send + std::marker::Unpin { v }
fn f62(a0: u64) -> std::string::String { kvnode::backup::utc(a0) }
use kvnode::bench as _;
fn f63(v: &kvnode::bench::Amounts) { match v { kvnode::bench::Amounts { rounds: a0, keys: a1, overwrites: a2, idle: a3, load: a4 } => { let _: *const usize = &raw const *a0; let _: *const usize = &raw const *a1; let _: *const usize = &raw const *a2; let _: *const usize = &raw const *a3; let _: *const std::time::Duration = &raw const *a4; } } }
fn f64(v: kvnode::bench::Amounts) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone { v }
fn f65(v: &kvnode::bench::Figure) { match v { kvnode::bench::Figure::Throughput {  } => { } kvnode::bench::Figure::Start {  } => { } kvnode::bench::Figure::Failover {  } => { } kvnode::bench::Figure::Restart {  } => { } kvnode::bench::Figure::Disk {  } => { } kvnode::bench::Figure::Idle {  } => { } kvnode::bench::Figure::Steady {  } => { } kvnode::bench::Figure::HalfLoad {  } => { } kvnode::bench::Figure::Availability {  } => { } } }
fn f66(v: kvnode::bench::Figure) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + clap::ValueEnum { v }
fn f67(v: &kvnode::bench::Plan) { match v { kvnode::bench::Plan { turn: a0, connections: a1, etcd: a2, figures: a3, amounts: a4 } => { let _: *const std::time::Duration = &raw const *a0; let _: *const std::vec::Vec<usize> = &raw const *a1; let _: *const std::path::PathBuf = &raw const *a2; let _: *const std::vec::Vec<kvnode::bench::Figure> = &raw const *a3; let _: *const kvnode::bench::Amounts = &raw const *a4; } } }
fn f68(v: kvnode::bench::Plan) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone { v }
fn f69<'a>(v: kvnode::bench::Tell<'a>) -> &'a mut (dyn std::ops::FnMut(&str) -> anyhow::Result<()>) { v }
async fn f70(a0: &kvnode::bench::Plan, a1: kvnode::bench::Tell<'_>) -> anyhow::Result<std::string::String> { kvnode::bench::bench(a0, a1).await }
use kvnode::bootstrap as _;
fn f71(v: &kvnode::bootstrap::BootstrapError) { match v { kvnode::bootstrap::BootstrapError::Wiped { peer: a0, node: a1 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; let _: *const kvnode::cluster::NodeId = &raw const *a1; } kvnode::bootstrap::BootstrapError::Stopped { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f72(v: kvnode::bootstrap::BootstrapError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
async fn f73(a0: std::sync::Arc<kvnode::node::Node>) -> std::result::Result<(), kvnode::bootstrap::BootstrapError> { kvnode::bootstrap::bootstrap(a0).await }
use kvnode::cli as _;
fn f74(v: &kvnode::cli::Action) { match v { kvnode::cli::Action::Health { url: a0, access: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const kvnode::secure::access::AccessArgs = &raw const *a1; } kvnode::cli::Action::Client { nodes: a0, words: a1 } => { let _: *const kvnode::secure::access::NodesArgs = &raw const *a0; let _: *const std::vec::Vec<std::string::String> = &raw const *a1; } kvnode::cli::Action::Admin { nodes: a0, command: a1 } => { let _: *const kvnode::secure::access::NodesArgs = &raw const *a0; let _: *const kvnode::cli::AdminCommand = &raw const *a1; } kvnode::cli::Action::Bench { seconds: a0, connections: a1, etcd: a2, figure: a3, rounds: a4, keys: a5, overwrites: a6, idle: a7, load_seconds: a8 } => { let _: *const u64 = &raw const *a0; let _: *const std::vec::Vec<usize> = &raw const *a1; let _: *const std::path::PathBuf = &raw const *a2; let _: *const std::vec::Vec<kvnode::bench::Figure> = &raw const *a3; let _: *const usize = &raw const *a4; let _: *const usize = &raw const *a5; let _: *const usize = &raw const *a6; let _: *const usize = &raw const *a7; let _: *const u64 = &raw const *a8; } kvnode::cli::Action::Backup { 0: a0 } => { let _: *const std::boxed::Box<kvnode::backup::args::BackupArgs> = &raw const *a0; } kvnode::cli::Action::Restore { 0: a0 } => { let _: *const std::boxed::Box<kvnode::backup::args::RestoreArgs> = &raw const *a0; } kvnode::cli::Action::Token { role: a0 } => { let _: *const kvnode::secure::tokens::Role = &raw const *a0; } kvnode::cli::Action::Inspect { directory: a0 } => { let _: *const std::path::PathBuf = &raw const *a0; } } }
fn f75(v: kvnode::cli::Action) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Subcommand { v }
fn f76(v: &kvnode::cli::AdminCommand) { match v { kvnode::cli::AdminCommand::Members {  } => { } kvnode::cli::AdminCommand::Add { id: a0, http: a1, raft: a2, learner: a3 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const bool = &raw const *a3; } kvnode::cli::AdminCommand::Remove { id: a0, force: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const bool = &raw const *a1; } kvnode::cli::AdminCommand::Transfer { to: a0 } => { let _: *const std::option::Option<std::string::String> = &raw const *a0; } kvnode::cli::AdminCommand::Snapshot {  } => { } } }
fn f77(a0: kvnode::cli::AdminCommand) -> kvnode::console::Line { <kvnode::cli::AdminCommand>::line(a0) }
fn f78(v: kvnode::cli::AdminCommand) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Subcommand { v }
fn f79(v: &kvnode::cli::Cli) { match v { kvnode::cli::Cli { action: a0, node: a1 } => { let _: *const std::option::Option<kvnode::cli::Action> = &raw const *a0; let _: *const kvnode::cli::NodeArgs = &raw const *a1; } } }
fn f80(v: kvnode::cli::Cli) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::Parser + clap::CommandFactory + clap::FromArgMatches + clap::Args { v }
fn f81(v: &kvnode::cli::LogFormat) { match v { kvnode::cli::LogFormat::Text {  } => { } kvnode::cli::LogFormat::Json {  } => { } } }
fn f82(v: kvnode::cli::LogFormat) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + clap::ValueEnum + serde::Serialize { v }
fn f83<'de>(v: kvnode::cli::LogFormat) -> impl serde::de::Deserialize<'de> { v }
fn f84(v: &kvnode::cli::Mistakes) { match v { kvnode::cli::Mistakes { .. } => { } } }
fn f85<'s>(a0: &'s kvnode::cli::Mistakes) -> impl std::iter::Iterator<Item = &'s str> { <kvnode::cli::Mistakes>::iter(a0) }
fn f86(v: kvnode::cli::Mistakes) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::fmt::Display { v }
fn f87(v: &kvnode::cli::NodeArgs) { match v { kvnode::cli::NodeArgs { check_config: a0, .. } => { let _: *const bool = &raw const *a0; } } }
fn f88(a0: kvnode::cli::NodeArgs, a1: &clap::ArgMatches) -> std::result::Result<kvnode::cli::NodePlan, kvnode::cli::Mistakes> { <kvnode::cli::NodeArgs>::plan(a0, a1) }
fn f89(v: kvnode::cli::NodeArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Args { v }
fn f90(v: &kvnode::cli::NodePlan) { match v { kvnode::cli::NodePlan { effective: a0, config: a1, log_format: a2, log: a3, scratch: a4 } => { let _: *const std::string::String = &raw const *a0; let _: *const kvnode::config::Config = &raw const *a1; let _: *const kvnode::cli::LogFormat = &raw const *a2; let _: *const tracing_subscriber::EnvFilter = &raw const *a3; let _: *const std::option::Option<tempfile::TempDir> = &raw const *a4; } } }
fn f91(v: kvnode::cli::NodePlan) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
use kvnode::client as _;
fn f92(v: &kvnode::client::Answer) { match v { kvnode::client::Answer { status: a0, body: a1, served_by: a2, leader: a3 } => { let _: *const hyper::http::StatusCode = &raw const *a0; let _: *const serde_json::Value = &raw const *a1; let _: *const std::option::Option<std::string::String> = &raw const *a2; let _: *const std::option::Option<std::string::String> = &raw const *a3; } } }
fn f93(v: kvnode::client::Answer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone { v }
fn f94(v: &kvnode::client::Client) { match v { kvnode::client::Client { .. } => { } } }
fn f95(a0: std::vec::Vec<std::string::String>) -> kvnode::client::Client { <kvnode::client::Client>::new(a0) }
fn f96(a0: std::vec::Vec<std::string::String>, a1: kvnode::secure::access::Access) -> kvnode::client::Client { <kvnode::client::Client>::with(a0, a1) }
fn f97(a0: kvnode::client::Client) -> kvnode::client::Client { <kvnode::client::Client>::patient(a0) }
fn f98<'s>(a0: &'s kvnode::client::Client) -> &'s [std::string::String] { <kvnode::client::Client>::nodes(a0) }
async fn f99<'s>(a0: &'s mut kvnode::client::Client, a1: hyper::http::Method, a2: &str, a3: std::option::Option<&serde_json::Value>) -> std::io::Result<kvnode::client::Answer> { <kvnode::client::Client>::ask(a0, a1, a2, a3).await }
async fn f100<'s>(a0: &'s mut kvnode::client::Client, a1: &str) -> std::io::Result<kvnode::client::Download> { <kvnode::client::Client>::download(a0, a1).await }
async fn f101<'s>(a0: &'s mut kvnode::client::Client, a1: &str, a2: &mut (dyn std::ops::FnMut(&str) -> anyhow::Result<()> + std::marker::Send)) -> anyhow::Error { <kvnode::client::Client>::watch(a0, a1, a2).await }
fn f102(v: kvnode::client::Client) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
fn f103(v: &kvnode::client::Download) { match v { kvnode::client::Download { .. } => { } } }
fn f104<'s>(a0: &'s kvnode::client::Download, a1: &str) -> std::option::Option<std::string::String> { <kvnode::client::Download>::header(a0, a1) }
async fn f105<'s>(a0: &'s mut kvnode::client::Download) -> std::io::Result<std::option::Option<bytes::Bytes>> { <kvnode::client::Download>::next(a0).await }
fn f106(v: kvnode::client::Download) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
use kvnode::cluster as _;
fn f107(v: &kvnode::cluster::ClusterError) { match v { kvnode::cluster::ClusterError::Name { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::cluster::ClusterError::Member { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::cluster::ClusterError::Twice { 0: a0 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; } } }
fn f108(v: kvnode::cluster::ClusterError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f109(v: &kvnode::cluster::ClusterSpec) { match v { kvnode::cluster::ClusterSpec { .. } => { } } }
fn f110(a0: std::collections::BTreeMap<kvnode::cluster::NodeId, kvnode::cluster::Peer>) -> kvnode::cluster::ClusterSpec { <kvnode::cluster::ClusterSpec>::new(a0) }
fn f111<'s>(a0: &'s kvnode::cluster::ClusterSpec) -> &'s std::collections::BTreeMap<kvnode::cluster::NodeId, kvnode::cluster::Peer> { <kvnode::cluster::ClusterSpec>::members(a0) }
fn f112(v: kvnode::cluster::ClusterSpec) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::str::FromStr { v }
fn f113(v: &kvnode::cluster::NodeId) { match v { kvnode::cluster::NodeId { .. } => { } } }
fn f114<'s>(a0: &'s kvnode::cluster::NodeId) -> &'s str { <kvnode::cluster::NodeId>::as_str(a0) }
fn f115(v: kvnode::cluster::NodeId) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::hash::Hash + serde::Serialize + std::default::Default + std::fmt::Display + std::fmt::Debug + std::str::FromStr { v }
fn f116<'de>(v: kvnode::cluster::NodeId) -> impl serde::de::Deserialize<'de> { v }
fn f117(v: &kvnode::cluster::Peer) { match v { kvnode::cluster::Peer { http: a0, raft: a1, incarnation: a2 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::option::Option<u64> = &raw const *a2; } } }
fn f118(v: kvnode::cluster::Peer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f119<'de>(v: kvnode::cluster::Peer) -> impl serde::de::Deserialize<'de> { v }
fn f120(v: &kvnode::cluster::PlaceArgs) { match v { kvnode::cluster::PlaceArgs { node: a0, cluster: a1, data_dir: a2 } => { let _: *const std::option::Option<std::string::String> = &raw const *a0; let _: *const std::option::Option<std::string::String> = &raw const *a1; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a2; } } }
fn f121(a0: kvnode::cluster::PlaceArgs) -> std::result::Result<(kvnode::cluster::NodeId, kvnode::cluster::ClusterSpec, std::path::PathBuf), std::string::String> { <kvnode::cluster::PlaceArgs>::all(a0) }
fn f122(v: kvnode::cluster::PlaceArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + clap::FromArgMatches + clap::Args { v }
use kvnode::command as _;
fn f123(v: &kvnode::command::Applied) { match v { kvnode::command::Applied { term: a0, index: a1, outcome: a2, repeated: a3 } => { let _: *const u64 = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const kvnode::command::Outcome = &raw const *a2; let _: *const bool = &raw const *a3; } } }
fn f124(v: kvnode::command::Applied) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f125<'de>(v: kvnode::command::Applied) -> impl serde::de::Deserialize<'de> { v }
fn f126(v: &kvnode::command::Command) { match v { kvnode::command::Command { operation: a0, request: a1, stamp_ms: a2 } => { let _: *const kvnode::command::Operation = &raw const *a0; let _: *const std::option::Option<kvnode::command::RequestId> = &raw const *a1; let _: *const u64 = &raw const *a2; } } }
fn f127(a0: kvnode::command::Operation) -> kvnode::command::Command { <kvnode::command::Command>::new(a0) }
fn f128<'s>(a0: &'s kvnode::command::Command) -> usize { <kvnode::command::Command>::weight(a0) }
fn f129(v: kvnode::command::Command) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { v }
fn f130<'de>(v: kvnode::command::Command) -> impl serde::de::Deserialize<'de> { v }
fn f131(v: &kvnode::command::Expected) { match v { kvnode::command::Expected::Absent {  } => { } kvnode::command::Expected::Value { 0: a0 } => { let _: *const std::sync::Arc<str> = &raw const *a0; } kvnode::command::Expected::Version { 0: a0 } => { let _: *const u64 = &raw const *a0; } } }
fn f132<'s>(a0: &'s kvnode::command::Expected, a1: std::option::Option<&kvnode::command::Versioned>) -> bool { <kvnode::command::Expected>::holds(a0, a1) }
fn f133(v: kvnode::command::Expected) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f134<'de>(v: kvnode::command::Expected) -> impl serde::de::Deserialize<'de> { v }
const _: usize = kvnode::command::MAX_KEY_BYTES;
const _: usize = kvnode::command::MAX_TXN_BYTES;
const _: usize = kvnode::command::MAX_TXN_STEPS;
const _: usize = kvnode::command::MAX_VALUE_BYTES;
fn f135(v: &kvnode::command::Operation) { match v { kvnode::command::Operation::Set { key: a0, value: a1, ttl_ms: a2 } => { let _: *const std::sync::Arc<str> = &raw const *a0; let _: *const std::sync::Arc<str> = &raw const *a1; let _: *const std::option::Option<u64> = &raw const *a2; } kvnode::command::Operation::Cas { key: a0, expected: a1, value: a2 } => { let _: *const std::sync::Arc<str> = &raw const *a0; let _: *const kvnode::command::Expected = &raw const *a1; let _: *const std::sync::Arc<str> = &raw const *a2; } kvnode::command::Operation::Append { key: a0, value: a1 } => { let _: *const std::sync::Arc<str> = &raw const *a0; let _: *const std::sync::Arc<str> = &raw const *a1; } kvnode::command::Operation::Delete { key: a0 } => { let _: *const std::sync::Arc<str> = &raw const *a0; } kvnode::command::Operation::Get { key: a0 } => { let _: *const std::sync::Arc<str> = &raw const *a0; } kvnode::command::Operation::Txn { 0: a0 } => { let _: *const std::sync::Arc<kvnode::command::Txn> = &raw const *a0; } kvnode::command::Operation::Tick {  } => { } } }
fn f136<'s>(a0: &'s kvnode::command::Operation) -> bool { <kvnode::command::Operation>::adds(a0) }
fn f137<'s>(a0: &'s kvnode::command::Operation) -> usize { <kvnode::command::Operation>::weight(a0) }
fn f138(v: kvnode::command::Operation) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f139<'de>(v: kvnode::command::Operation) -> impl serde::de::Deserialize<'de> { v }
fn f140(v: &kvnode::command::Outcome) { match v { kvnode::command::Outcome::Nothing {  } => { } kvnode::command::Outcome::Written {  } => { } kvnode::command::Outcome::Deleted { 0: a0 } => { let _: *const bool = &raw const *a0; } kvnode::command::Outcome::Read { 0: a0 } => { let _: *const std::option::Option<kvnode::command::Versioned> = &raw const *a0; } kvnode::command::Outcome::Mismatch { current: a0 } => { let _: *const std::option::Option<kvnode::command::Versioned> = &raw const *a0; } kvnode::command::Outcome::TooLong {  } => { } kvnode::command::Outcome::Txn { succeeded: a0, steps: a1 } => { let _: *const bool = &raw const *a0; let _: *const std::vec::Vec<kvnode::command::Outcome> = &raw const *a1; } kvnode::command::Outcome::Repeated { term: a0, index: a1, outcome: a2 } => { let _: *const u64 = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const std::boxed::Box<kvnode::command::Outcome> = &raw const *a2; } kvnode::command::Outcome::Reused {  } => { } kvnode::command::Outcome::Forgotten {  } => { } kvnode::command::Outcome::TooManyClients {  } => { } kvnode::command::Outcome::TooMuchRead {  } => { } kvnode::command::Outcome::TooMuchWritten {  } => { } } }
fn f141<'s>(a0: &'s kvnode::command::Outcome) -> usize { <kvnode::command::Outcome>::weight(a0) }
fn f142(v: kvnode::command::Outcome) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f143<'de>(v: kvnode::command::Outcome) -> impl serde::de::Deserialize<'de> { v }
fn f144(v: &kvnode::command::RequestId) { match v { kvnode::command::RequestId { client: a0, number: a1 } => { let _: *const std::sync::Arc<str> = &raw const *a0; let _: *const u64 = &raw const *a1; } } }
fn f145(v: kvnode::command::RequestId) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize { v }
fn f146<'de>(v: kvnode::command::RequestId) -> impl serde::de::Deserialize<'de> { v }
fn f147(v: &kvnode::command::Txn) { match v { kvnode::command::Txn { compare: a0, then: a1, otherwise: a2 } => { let _: *const std::vec::Vec<(std::sync::Arc<str>, kvnode::command::Expected)> = &raw const *a0; let _: *const std::vec::Vec<kvnode::command::Operation> = &raw const *a1; let _: *const std::vec::Vec<kvnode::command::Operation> = &raw const *a2; } } }
fn f148(v: kvnode::command::Txn) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f149<'de>(v: kvnode::command::Txn) -> impl serde::de::Deserialize<'de> { v }
fn f150(v: &kvnode::command::Versioned) { match v { kvnode::command::Versioned { value: a0, version: a1, expires_ms: a2 } => { let _: *const std::sync::Arc<str> = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const std::option::Option<u64> = &raw const *a2; } } }
fn f151(v: kvnode::command::Versioned) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f152<'de>(v: kvnode::command::Versioned) -> impl serde::de::Deserialize<'de> { v }
use kvnode::config as _;
fn f153(v: &kvnode::config::Config) { match v { kvnode::config::Config { id: a0, cluster: a1, cluster_id: a2, join: a3, data_dir: a4, listen_host: a5, insecure: a6, heartbeat_ms: a7, election_min_ms: a8, election_max_ms: a9, snapshot_every: a10, snapshot_bytes: a11, log_keep: a12, max_data_bytes: a13, deadline: a14, secure: a15, max_connections: a16, idle: a17, patience: a18, backup: a19, bugs: a20 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; let _: *const kvnode::cluster::ClusterSpec = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const bool = &raw const *a3; let _: *const std::path::PathBuf = &raw const *a4; let _: *const std::option::Option<std::string::String> = &raw const *a5; let _: *const bool = &raw const *a6; let _: *const u64 = &raw const *a7; let _: *const u64 = &raw const *a8; let _: *const u64 = &raw const *a9; let _: *const u64 = &raw const *a10; let _: *const u64 = &raw const *a11; let _: *const u64 = &raw const *a12; let _: *const u64 = &raw const *a13; let _: *const std::time::Duration = &raw const *a14; let _: *const kvnode::secure::keyring::SecureFiles = &raw const *a15; let _: *const usize = &raw const *a16; let _: *const std::time::Duration = &raw const *a17; let _: *const std::time::Duration = &raw const *a18; let _: *const std::option::Option<kvnode::backup::periodic::Schedule> = &raw const *a19; let _: *const std::vec::Vec<std::string::String> = &raw const *a20; } } }
fn f154<'s>(a0: &'s kvnode::config::Config) -> std::result::Result<(), std::vec::Vec<kvnode::config::ConfigError>> { <kvnode::config::Config>::check(a0) }
fn f155<'s>(a0: &'s kvnode::config::Config) -> &'s kvnode::cluster::Peer { <kvnode::config::Config>::own(a0) }
fn f156<'s>(a0: &'s kvnode::config::Config) -> (std::string::String, std::string::String) { <kvnode::config::Config>::listen(a0) }
fn f157(v: kvnode::config::Config) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone { v }
fn f158(v: &kvnode::config::ConfigError) { match v { kvnode::config::ConfigError::NotMember { 0: a0 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; } kvnode::config::ConfigError::Timing { heartbeat: a0, min: a1, max: a2 } => { let _: *const u64 = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const u64 = &raw const *a2; } kvnode::config::ConfigError::NoTime { 0: a0 } => { let _: *const &'static str = &raw const *a0; } kvnode::config::ConfigError::NoConnections {  } => { } kvnode::config::ConfigError::NoData {  } => { } kvnode::config::ConfigError::ClientCa {  } => { } kvnode::config::ConfigError::BackupNode { 0: a0 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; } kvnode::config::ConfigError::NoBackups { 0: a0 } => { let _: *const &'static str = &raw const *a0; } kvnode::config::ConfigError::Exposed { address: a0, open: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const (&'static str, &'static str) = &raw const *a1; } } }
fn f159(v: kvnode::config::ConfigError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
use kvnode::console as _;
const _: &str = kvnode::console::HELP;
fn f160(v: &kvnode::console::Line) { match v { kvnode::console::Line::Ask { 0: a0, 1: a1, 2: a2 } => { let _: *const hyper::http::Method = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::option::Option<serde_json::Value> = &raw const *a2; } kvnode::console::Line::Watch { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::console::Line::Help {  } => { } kvnode::console::Line::Empty {  } => { } kvnode::console::Line::Quit {  } => { } } }
fn f161(v: kvnode::console::Line) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq { v }
async fn f162(a0: &mut kvnode::client::Client, a1: kvnode::console::Line) -> anyhow::Result<bool> { kvnode::console::carry_out(a0, a1).await }
fn f163(a0: &str) -> std::string::String { kvnode::console::encoded(a0) }
fn f164(a0: &tokio::runtime::Runtime, a1: &mut kvnode::client::Client) -> anyhow::Result<()> { kvnode::console::interactive(a0, a1) }
fn f165(a0: &[std::string::String]) -> anyhow::Result<kvnode::console::Line> { kvnode::console::parse(a0) }
fn f166(a0: &str) -> std::vec::Vec<std::string::String> { kvnode::console::words(a0) }
use kvnode::data_dir as _;
fn f167(v: &kvnode::data_dir::DataDir) { match v { kvnode::data_dir::DataDir { incarnation: a0, log: a1, snapshots: a2, lock: a3 } => { let _: *const u64 = &raw const *a0; let _: *const kvnode::raft::log::LogStore = &raw const *a1; let _: *const kvnode::raft::snapshot::SnapshotDir = &raw const *a2; let _: *const std::fs::File = &raw const *a3; } } }
fn f168(a0: &kvnode::config::Config, a1: std::sync::Arc<dyn kvnode::env::fs::Disk>, a2: std::sync::Arc<dyn kvnode::seams::Keeping>) -> std::result::Result<kvnode::data_dir::DataDir, kvnode::data_dir::DataDirError> { <kvnode::data_dir::DataDir>::open(a0, a1, a2) }
fn f169(v: kvnode::data_dir::DataDir) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
fn f170(v: &kvnode::data_dir::DataDirError) { match v { kvnode::data_dir::DataDirError::Io { path: a0, error: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::io::Error = &raw const *a1; } kvnode::data_dir::DataDirError::Foreign { path: a0, node: a1, cluster: a2 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::string::String = &raw const *a2; } kvnode::data_dir::DataDirError::Damaged { path: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::data_dir::DataDirError::NoSnapshot { path: a0, index: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const u64 = &raw const *a1; } kvnode::data_dir::DataDirError::NoLog { path: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::data_dir::DataDirError::Restoring { path: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::data_dir::DataDirError::Log { 0: a0 } => { let _: *const kvnode::raft::wal::WalError = &raw const *a0; } } }
fn f171<'s>(a0: &'s kvnode::data_dir::DataDirError) -> bool { <kvnode::data_dir::DataDirError>::is_full_disk(a0) }
fn f172(v: kvnode::data_dir::DataDirError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<kvnode::raft::wal::WalError> { v }
fn f173(v: &kvnode::data_dir::Owner) { match v { kvnode::data_dir::Owner { node: a0, cluster: a1, incarnation: a2, .. } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const u64 = &raw const *a2; } } }
fn f174(v: kvnode::data_dir::Owner) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize { v }
fn f175<'de>(v: kvnode::data_dir::Owner) -> impl serde::de::Deserialize<'de> { v }
const _: &str = kvnode::data_dir::RESTORING;
fn f176(a0: &std::path::Path, a1: std::option::Option<kvnode::raft::LogId>, a2: std::option::Option<kvnode::raft::LogId>) -> std::result::Result<(), kvnode::data_dir::DataDirError> { kvnode::data_dir::check_snapshot(a0, a1, a2) }
fn f177() -> u64 { kvnode::data_dir::fresh_incarnation() }
fn f178(a0: &kvnode::config::Config) -> std::result::Result<std::option::Option<u64>, kvnode::data_dir::DataDirError> { kvnode::data_dir::incarnation(a0) }
fn f179(a0: &std::path::Path) -> std::result::Result<std::option::Option<kvnode::data_dir::Owner>, kvnode::data_dir::DataDirError> { kvnode::data_dir::owner(a0) }
fn f180(a0: &std::path::Path, a1: &str, a2: &str, a3: u64) -> std::result::Result<(), kvnode::data_dir::DataDirError> { kvnode::data_dir::write_owner(a0, a1, a2, a3) }
use kvnode::env as _;
use kvnode::env::clock as _;
fn f181(v: &kvnode::env::clock::Elapsed) { match v { kvnode::env::clock::Elapsed {  } => { } } }
fn f182(v: kvnode::env::clock::Elapsed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
use kvnode::env::clock::Instant as _;
fn f183(v: kvnode::env::clock::Timer) -> std::pin::Pin<std::boxed::Box<tokio::time::Sleep>> { v }
fn f184(a0: std::time::Duration) { kvnode::env::clock::block(a0) }
fn f185() -> tokio::time::Instant { kvnode::env::clock::now() }
fn f186(a0: &mut kvnode::env::clock::Timer, a1: std::time::Duration) { kvnode::env::clock::rearm(a0, a1) }
async fn f187(a0: std::time::Duration) { kvnode::env::clock::sleep(a0).await }
fn f188<F: std::future::Future>(a0: std::time::Duration, a1: F) -> impl std::future::Future<Output = std::result::Result<<F as std::future::Future>::Output, kvnode::env::clock::Elapsed>> { kvnode::env::clock::timeout::<F>(a0, a1) }
fn f189(a0: std::time::Duration) -> kvnode::env::clock::Timer { kvnode::env::clock::timer(a0) }
fn f190<F: std::future::Future>(a0: tokio::time::Instant, a1: F) -> impl std::future::Future<Output = std::result::Result<<F as std::future::Future>::Output, kvnode::env::clock::Elapsed>> { kvnode::env::clock::until::<F>(a0, a1) }
fn f191() -> u64 { kvnode::env::clock::wall_ms() }
use kvnode::env::fs as _;
fn f192<'s, Z: kvnode::env::fs::Disk>(a0: &'s Z, a1: &std::path::Path) -> std::io::Result<()> { <Z as kvnode::env::fs::Disk>::create_dir(a0, a1) }
fn f193<'s, Z: kvnode::env::fs::Disk>(a0: &'s Z, a1: &std::path::Path) -> std::io::Result<std::boxed::Box<dyn kvnode::env::fs::DiskFile>> { <Z as kvnode::env::fs::Disk>::create(a0, a1) }
fn f194<'s, Z: kvnode::env::fs::Disk>(a0: &'s Z, a1: &std::path::Path) -> std::io::Result<std::vec::Vec<u8>> { <Z as kvnode::env::fs::Disk>::read(a0, a1) }
fn f195<'s, Z: kvnode::env::fs::Disk>(a0: &'s Z, a1: &std::path::Path) -> std::io::Result<std::vec::Vec<std::path::PathBuf>> { <Z as kvnode::env::fs::Disk>::list(a0, a1) }
fn f196<'s, Z: kvnode::env::fs::Disk>(a0: &'s Z, a1: &std::path::Path) -> std::io::Result<()> { <Z as kvnode::env::fs::Disk>::remove(a0, a1) }
fn f197<'s, Z: kvnode::env::fs::Disk>(a0: &'s Z, a1: &std::path::Path, a2: &std::path::Path) -> std::io::Result<()> { <Z as kvnode::env::fs::Disk>::rename(a0, a1, a2) }
fn f198<'s, Z: kvnode::env::fs::Disk>(a0: &'s Z, a1: &std::path::Path) -> std::io::Result<()> { <Z as kvnode::env::fs::Disk>::sync_dir(a0, a1) }
struct Impl199<Z>(Z); impl<Z: kvnode::env::fs::Disk> kvnode::env::fs::Disk for Impl199<Z> where Self: std::marker::Send + std::marker::Sync + 'static { fn create_dir(self: &Self, _: &std::path::Path) -> std::io::Result<()> { loop {} } fn create(self: &Self, _: &std::path::Path) -> std::io::Result<std::boxed::Box<dyn kvnode::env::fs::DiskFile>> { loop {} } fn read(self: &Self, _: &std::path::Path) -> std::io::Result<std::vec::Vec<u8>> { loop {} } fn list(self: &Self, _: &std::path::Path) -> std::io::Result<std::vec::Vec<std::path::PathBuf>> { loop {} } fn remove(self: &Self, _: &std::path::Path) -> std::io::Result<()> { loop {} } fn rename(self: &Self, _: &std::path::Path, _: &std::path::Path) -> std::io::Result<()> { loop {} } fn sync_dir(self: &Self, _: &std::path::Path) -> std::io::Result<()> { loop {} } }
fn f200(_: &dyn kvnode::env::fs::Disk) {  }
fn f201<'s, Z: kvnode::env::fs::DiskFile>(a0: &'s Z, a1: &[u8], a2: u64) -> std::io::Result<()> { <Z as kvnode::env::fs::DiskFile>::write_at(a0, a1, a2) }
fn f202<'s, Z: kvnode::env::fs::DiskFile>(a0: &'s Z) -> std::io::Result<()> { <Z as kvnode::env::fs::DiskFile>::sync(a0) }
fn f203<'s, Z: kvnode::env::fs::DiskFile>(a0: &'s Z, a1: u64) -> std::io::Result<()> { <Z as kvnode::env::fs::DiskFile>::set_len(a0, a1) }
fn f204<'s, Z: kvnode::env::fs::DiskFile>(a0: &'s Z, a1: u64) -> std::io::Result<()> { <Z as kvnode::env::fs::DiskFile>::reserve(a0, a1) }
struct Impl205<Z>(Z); impl<Z: kvnode::env::fs::DiskFile> kvnode::env::fs::DiskFile for Impl205<Z> where Self: std::marker::Send + 'static { fn write_at(self: &Self, _: &[u8], _: u64) -> std::io::Result<()> { loop {} } fn sync(self: &Self) -> std::io::Result<()> { loop {} } fn set_len(self: &Self, _: u64) -> std::io::Result<()> { loop {} } fn reserve(self: &Self, _: u64) -> std::io::Result<()> { loop {} } }
fn f206(_: &dyn kvnode::env::fs::DiskFile) {  }
use kvnode::env::fs::File as _;
const _: &str = kvnode::env::fs::LEAVING;
fn f207(v: kvnode::env::fs::Mark) -> (std::time::SystemTime, u64) { v }
fn f208(v: &kvnode::env::fs::RealDisk) { match v { kvnode::env::fs::RealDisk {  } => { } } }
fn f209(v: kvnode::env::fs::RealDisk) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::default::Default + kvnode::env::fs::Disk { v }
fn f210(v: &kvnode::env::fs::Space) { match v { kvnode::env::fs::Space { free: a0, all: a1 } => { let _: *const u64 = &raw const *a0; let _: *const u64 = &raw const *a1; } } }
fn f211(v: kvnode::env::fs::Space) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f212(a0: &std::path::Path) -> std::io::Result<u64> { kvnode::env::fs::bytes_below(a0) }
fn f213(a0: &std::path::Path) -> std::io::Result<std::fs::File> { kvnode::env::fs::create(a0) }
fn f214(a0: &std::path::Path) -> std::io::Result<()> { kvnode::env::fs::create_dir_all(a0) }
fn f215(a0: &std::io::Error) -> bool { kvnode::env::fs::is_full(a0) }
fn f216(a0: &std::path::Path) -> bool { kvnode::env::fs::is_locked(a0) }
fn f217(a0: &std::path::Path) -> std::io::Result<std::vec::Vec<std::path::PathBuf>> { kvnode::env::fs::list(a0) }
fn f218(a0: &std::path::Path) -> std::io::Result<std::fs::File> { kvnode::env::fs::lock(a0) }
fn f219(a0: &std::path::Path) -> std::option::Option<kvnode::env::fs::Mark> { kvnode::env::fs::mark(a0) }
async fn f220<T: std::marker::Send + 'static>(a0: impl std::ops::FnOnce() -> std::io::Result<T> + std::marker::Send + 'static) -> std::io::Result<T> { kvnode::env::fs::off_worker::<T>(a0).await }
fn f221(a0: &std::path::Path) -> std::io::Result<std::fs::File> { kvnode::env::fs::open(a0) }
fn f222(a0: &std::path::Path) -> std::io::Result<std::fs::File> { kvnode::env::fs::open_to_the_end(a0) }
fn f223(a0: &std::path::Path) -> std::io::Result<std::option::Option<std::vec::Vec<u8>>> { kvnode::env::fs::read_if_there(a0) }
fn f224(a0: &std::path::Path) -> std::io::Result<()> { kvnode::env::fs::remove(a0) }
fn f225(a0: &std::path::Path) -> std::io::Result<()> { kvnode::env::fs::remove_dir_all(a0) }
fn f226(a0: &std::path::Path, a1: &std::path::Path) -> std::io::Result<()> { kvnode::env::fs::rename_durably(a0, a1) }
fn f227(a0: &std::path::Path) -> std::io::Result<std::option::Option<kvnode::env::fs::Space>> { kvnode::env::fs::space(a0) }
fn f228(a0: &std::path::Path) -> std::io::Result<()> { kvnode::env::fs::sync_dir(a0) }
fn f229(a0: &std::path::Path, a1: &[u8]) -> std::io::Result<()> { kvnode::env::fs::write_durably(a0, a1) }
use kvnode::env::net as _;
use kvnode::env::net::TcpListener as _;
use kvnode::env::net::TcpStream as _;
async fn f230(a0: &str) -> std::io::Result<tokio::net::TcpStream> { kvnode::env::net::connect(a0).await }
fn f231(a0: u16) -> std::io::Result<u16> { kvnode::env::net::free_port(a0) }
async fn f232(a0: &str) -> std::io::Result<tokio::net::TcpListener> { kvnode::env::net::listen(a0).await }
fn f233(a0: &tokio::net::TcpStream) -> std::io::Result<()> { kvnode::env::net::set_up(a0) }
use kvnode::env::rng as _;
fn f234() -> u64 { kvnode::env::rng::random_u64() }
use kvnode::env::worker as _;
fn f235<Z: kvnode::env::worker::Queued>(a0: Z) where Z: std::marker::Sized { <Z as kvnode::env::worker::Queued>::run(a0) }
fn f236<'s, Z: kvnode::env::worker::Queued>(a0: &'s mut Z) { <Z as kvnode::env::worker::Queued>::catch_up(a0) }
struct Impl237<Z>(Z); impl<Z: kvnode::env::worker::Queued> kvnode::env::worker::Queued for Impl237<Z> where Self: std::marker::Send + 'static { fn run(self: Self) where Self: std::marker::Sized { loop {} } fn catch_up(self: &mut Self) { loop {} } }
fn f238(_: &dyn kvnode::env::worker::Queued) {  }
fn f239(v: &kvnode::env::worker::Worker) { match v { kvnode::env::worker::Worker {  } => { } } }
fn f240(a0: &str, a1: impl kvnode::env::worker::Queued) -> kvnode::env::worker::Worker { <kvnode::env::worker::Worker>::start(a0, a1) }
fn f241<'s>(a0: &'s kvnode::env::worker::Worker) { <kvnode::env::worker::Worker>::wake(a0) }
fn f242(v: kvnode::env::worker::Worker) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone { v }
fn f243<T: std::marker::Send + 'static>(a0: impl std::ops::FnOnce() -> T + std::marker::Send + 'static) -> tokio::task::JoinHandle<T> { kvnode::env::worker::aside::<T>(a0) }
use kvnode::feed as _;
fn f244(v: &kvnode::feed::Feed) { match v { kvnode::feed::Feed { .. } => { } } }
fn f245(a0: u64) -> kvnode::feed::Feed { <kvnode::feed::Feed>::starting_after(a0) }
fn f246<'s>(a0: &'s mut kvnode::feed::Feed, a1: u64, a2: &mut kvnode::state::Changes) { <kvnode::feed::Feed>::push(a0, a1, a2) }
fn f247<'s>(a0: &'s kvnode::feed::Feed, a1: u64) -> std::option::Option<impl std::iter::Iterator<Item = &'s (u64, kvnode::state::Change)>> { <kvnode::feed::Feed>::after(a0, a1) }
fn f248(v: kvnode::feed::Feed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
use kvnode::health as _;
async fn f249(a0: &kvnode::secure::access::Access, a1: &str) -> bool { kvnode::health::alive(a0, a1).await }
use kvnode::histogram as _;
fn f250(v: &kvnode::histogram::Histogram) { match v { kvnode::histogram::Histogram { .. } => { } } }
fn f251<'s>(a0: &'s kvnode::histogram::Histogram, a1: std::time::Duration) { <kvnode::histogram::Histogram>::observe(a0, a1) }
fn f252<'s>(a0: &'s kvnode::histogram::Histogram, a1: &mut std::string::String, a2: &str, a3: &str) { <kvnode::histogram::Histogram>::write(a0, a1, a2, a3) }
fn f253(v: kvnode::histogram::Histogram) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
use kvnode::http as _;
use kvnode::http::body as _;
fn f254(v: &kvnode::http::body::Body) { match v { kvnode::http::body::Body::Whole { 0: a0 } => { let _: *const std::option::Option<bytes::Bytes> = &raw const *a0; } kvnode::http::body::Body::Pieces { 0: a0 } => { let _: *const tokio::sync::mpsc::Receiver<bytes::Bytes> = &raw const *a0; } } }
fn f255(v: kvnode::http::body::Body) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + hyper::body::Body { v }
use kvnode::http::cluster as _;
async fn f256<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::cluster::backup::<S>(a0).await }
async fn f257<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::cluster::members::<S>(a0).await }
async fn f258<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>, a1: &str) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::cluster::remove::<S>(a0, a1).await }
async fn f259<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::cluster::snapshot::<S>(a0).await }
fn f260(a0: &std::sync::Arc<kvnode::node::Node>) -> kvnode::http::reply::Reply { kvnode::http::cluster::status(a0) }
async fn f261<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::cluster::transfer::<S>(a0).await }
use kvnode::http::intake as _;
fn f262<'a>(v: &kvnode::http::intake::Held<'a>) { match v { kvnode::http::intake::Held { bytes: a0, .. } => { let _: *const bytes::Bytes = &raw const *a0; } } }
fn f263<'a>(v: kvnode::http::intake::Held<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
fn f264<'i>(v: kvnode::http::intake::Held<'i>) -> impl std::ops::Drop { v }
fn f265(v: &kvnode::http::intake::Intake) { match v { kvnode::http::intake::Intake { .. } => { } } }
fn f266(a0: &std::sync::Arc<kvnode::node::Node>, a1: usize) -> std::option::Option<kvnode::http::intake::Untaken> { <kvnode::http::intake::Intake>::answer(a0, a1) }
fn f267<'s>(a0: &'s kvnode::http::intake::Intake) -> usize { <kvnode::http::intake::Intake>::held(a0) }
async fn f268<'s>(a0: &'s kvnode::http::intake::Intake, a1: &hyper::http::Method, a2: &str, a3: hyper::body::Incoming) -> std::result::Result<kvnode::http::intake::Held<'s>, kvnode::http::reply::Failure> { <kvnode::http::intake::Intake>::whole(a0, a1, a2, a3).await }
fn f269(v: kvnode::http::intake::Intake) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
const _: usize = kvnode::http::intake::SHORT_BYTES;
fn f270(v: &kvnode::http::intake::Untaken) { match v { kvnode::http::intake::Untaken { .. } => { } } }
fn f271(v: kvnode::http::intake::Untaken) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::ops::Drop { v }
use kvnode::http::kv as _;
const _: kvnode::http::kv::WriteRoute = kvnode::http::kv::APPEND;
const _: kvnode::http::kv::WriteRoute = kvnode::http::kv::CAS;
const _: kvnode::http::kv::WriteRoute = kvnode::http::kv::DELETE;
const _: kvnode::http::kv::WriteRoute = kvnode::http::kv::SET;
const _: kvnode::http::kv::WriteRoute = kvnode::http::kv::TXN;
fn f272(v: &kvnode::http::kv::WriteRoute) { match v { kvnode::http::kv::WriteRoute { .. } => { } } }
fn f273(v: kvnode::http::kv::WriteRoute) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe { v }
async fn f274<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::kv::get::<S>(a0).await }
async fn f275<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>, a1: &str) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::kv::kvraft::<S>(a0, a1).await }
async fn f276<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::kv::scan::<S>(a0).await }
async fn f277<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>, a1: kvnode::http::kv::WriteRoute) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::kv::write::<S>(a0, a1).await }
use kvnode::http::pace as _;
fn f278<S>(v: &kvnode::http::pace::Paced<S>) { match v { kvnode::http::pace::Paced { .. } => { } } }
fn f279<S>(a0: S, a1: kvnode::http::pace::Stage, a2: kvnode::http::pace::Patience) -> kvnode::http::pace::Paced<S> { <kvnode::http::pace::Paced<S>>::new(a0, a1, a2) }
fn f280<S>(v: kvnode::http::pace::Paced<S>) -> impl std::marker::Send where S: std::marker::Send { v }
fn f281<S>(v: kvnode::http::pace::Paced<S>) -> impl std::marker::Sync where S: std::marker::Sync { v }
fn f282<S>(v: kvnode::http::pace::Paced<S>) -> impl std::marker::Unpin where S: std::marker::Unpin { v }
fn f283<S: tokio::io::AsyncRead + std::marker::Unpin>(v: kvnode::http::pace::Paced<S>) -> impl tokio::io::AsyncRead { v }
fn f284<S: tokio::io::AsyncWrite + std::marker::Unpin>(v: kvnode::http::pace::Paced<S>) -> impl tokio::io::AsyncWrite { v }
fn f285(v: &kvnode::http::pace::Patience) { match v { kvnode::http::pace::Patience { idle: a0, busy: a1 } => { let _: *const std::time::Duration = &raw const *a0; let _: *const std::time::Duration = &raw const *a1; } } }
fn f286(v: kvnode::http::pace::Patience) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy { v }
fn f287(v: &kvnode::http::pace::Stage) { match v { kvnode::http::pace::Stage { .. } => { } } }
fn f288<'s>(a0: &'s kvnode::http::pace::Stage) { <kvnode::http::pace::Stage>::serve(a0) }
fn f289<'s>(a0: &'s kvnode::http::pace::Stage) { <kvnode::http::pace::Stage>::rest(a0) }
fn f290<'s>(a0: &'s kvnode::http::pace::Stage, a1: kvnode::http::intake::Untaken, a2: usize, a3: std::time::Duration) { <kvnode::http::pace::Stage>::answers(a0, a1, a2, a3) }
fn f291(v: kvnode::http::pace::Stage) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::default::Default { v }
use kvnode::http::reply as _;
fn f292(v: &kvnode::http::reply::Failure) { match v { kvnode::http::reply::Failure { status: a0, code: a1, message: a2, fate: a3, details: a4, allow: a5, location: a6 } => { let _: *const hyper::http::StatusCode = &raw const *a0; let _: *const &'static str = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const kvnode::http::reply::Fate = &raw const *a3; let _: *const std::vec::Vec<(&'static str, serde_json::Value)> = &raw const *a4; let _: *const std::option::Option<&'static str> = &raw const *a5; let _: *const std::option::Option<std::string::String> = &raw const *a6; } } }
fn f293(a0: hyper::http::StatusCode, a1: &'static str, a2: impl std::convert::Into<std::string::String>) -> kvnode::http::reply::Failure { <kvnode::http::reply::Failure>::new(a0, a1, a2) }
fn f294(a0: impl std::convert::Into<std::string::String>) -> kvnode::http::reply::Failure { <kvnode::http::reply::Failure>::bad_request(a0) }
fn f295(a0: impl std::convert::Into<std::string::String>) -> kvnode::http::reply::Failure { <kvnode::http::reply::Failure>::too_large(a0) }
fn f296(a0: &str) -> kvnode::http::reply::Failure { <kvnode::http::reply::Failure>::no_key(a0) }
fn f297(a0: &'static str) -> kvnode::http::reply::Failure { <kvnode::http::reply::Failure>::method(a0) }
fn f298(a0: std::time::Duration, a1: kvnode::http::reply::Fate) -> kvnode::http::reply::Failure { <kvnode::http::reply::Failure>::deadline(a0, a1) }
fn f299(a0: kvnode::http::reply::Failure, a1: &'static str, a2: serde_json::Value) -> kvnode::http::reply::Failure { <kvnode::http::reply::Failure>::with(a0, a1, a2) }
fn f300(v: kvnode::http::reply::Failure) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::convert::From<kvnode::service::WriteError> + std::convert::From<kvnode::service::ReadError> { v }
fn f301(v: kvnode::http::reply::Reply) -> impl std::convert::From<kvnode::http::reply::Failure> { v }
fn f302(v: &kvnode::http::reply::Fate) { match v { kvnode::http::reply::Fate::NotApplied {  } => { } kvnode::http::reply::Fate::Unknown {  } => { } } }
fn f303(v: kvnode::http::reply::Fate) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f304(v: kvnode::http::reply::Reply) -> hyper::http::Response<kvnode::http::body::Body> { v }
fn f305(a0: kvnode::http::reply::Reply, a1: u64, a2: u64) -> kvnode::http::reply::Reply { kvnode::http::reply::at(a0, a1, a2) }
fn f306(a0: hyper::http::StatusCode, a1: &(impl serde::Serialize)) -> kvnode::http::reply::Reply { kvnode::http::reply::json_reply(a0, a1) }
fn f307(a0: hyper::http::StatusCode, a1: &'static str, a2: impl std::convert::Into<bytes::Bytes>) -> kvnode::http::reply::Reply { kvnode::http::reply::typed(a0, a1, a2) }
use kvnode::http::request as _;
fn f308(v: &kvnode::http::request::Fields) { match v { kvnode::http::request::Fields { .. } => { } } }
fn f309(a0: std::option::Option<&str>, a1: &[u8], a2: &[&str]) -> std::result::Result<kvnode::http::request::Fields, kvnode::http::reply::Failure> { <kvnode::http::request::Fields>::parse(a0, a1, a2) }
fn f310<'s>(a0: &'s mut kvnode::http::request::Fields, a1: &str, a2: &[&str]) -> std::result::Result<std::vec::Vec<kvnode::http::request::Fields>, kvnode::http::reply::Failure> { <kvnode::http::request::Fields>::objects(a0, a1, a2) }
fn f311<'s>(a0: &'s kvnode::http::request::Fields) -> std::option::Option<&'s str> { <kvnode::http::request::Fields>::rest(a0) }
fn f312<'s>(a0: &'s kvnode::http::request::Fields, a1: &str) -> bool { <kvnode::http::request::Fields>::has(a0, a1) }
fn f313<'s>(a0: &'s kvnode::http::request::Fields, a1: &str) -> bool { <kvnode::http::request::Fields>::is_null(a0, a1) }
fn f314<'s>(a0: &'s mut kvnode::http::request::Fields, a1: &str) -> std::result::Result<std::option::Option<std::string::String>, kvnode::http::reply::Failure> { <kvnode::http::request::Fields>::text(a0, a1) }
fn f315<'s>(a0: &'s mut kvnode::http::request::Fields, a1: &str) -> std::result::Result<std::option::Option<u64>, kvnode::http::reply::Failure> { <kvnode::http::request::Fields>::number(a0, a1) }
fn f316<'s>(a0: &'s mut kvnode::http::request::Fields, a1: &str, a2: bool) -> std::result::Result<bool, kvnode::http::reply::Failure> { <kvnode::http::request::Fields>::flag(a0, a1, a2) }
fn f317<'s>(a0: &'s mut kvnode::http::request::Fields) -> std::result::Result<std::sync::Arc<str>, kvnode::http::reply::Failure> { <kvnode::http::request::Fields>::key(a0) }
fn f318<'s>(a0: &'s mut kvnode::http::request::Fields) -> std::result::Result<std::sync::Arc<str>, kvnode::http::reply::Failure> { <kvnode::http::request::Fields>::value(a0) }
fn f319(v: kvnode::http::request::Fields) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
const _: usize = kvnode::http::request::MAX_BODY_BYTES;
const _: u64 = kvnode::http::request::MAX_NUMBER;
fn f320(a0: &str) -> std::result::Result<std::sync::Arc<str>, kvnode::http::reply::Failure> { kvnode::http::request::checked_key(a0) }
fn f321(a0: &str) -> std::result::Result<std::sync::Arc<str>, kvnode::http::reply::Failure> { kvnode::http::request::checked_value(a0) }
fn f322(a0: &str) -> std::result::Result<std::string::String, kvnode::http::reply::Failure> { kvnode::http::request::percent_decoded(a0) }
fn f323(a0: &str) -> std::result::Result<std::string::String, kvnode::http::reply::Failure> { kvnode::http::request::query_decoded(a0) }
use kvnode::http::role as _;
fn f324(a0: &kvnode::secure::keyring::Keyring, a1: &hyper::http::Method, a2: &str, a3: &hyper::http::HeaderMap) -> std::result::Result<(), kvnode::http::reply::Failure> { kvnode::http::role::admit(a0, a1, a2, a3) }
fn f325(a0: &str) -> bool { kvnode::http::role::is_open(a0) }
fn f326(a0: &str) -> bool { kvnode::http::role::writes(a0) }
use kvnode::http::routes as _;
fn f327<'a, S>(v: &kvnode::http::routes::Ask<'a, S>) { match v { kvnode::http::routes::Ask { service: a0, parts: a1, body: a2 } => { let _: *const &'a std::sync::Arc<S> = &raw const *a0; let _: *const &'a hyper::http::request::Parts = &raw const *a1; let _: *const &'a bytes::Bytes = &raw const *a2; } } }
fn f328<'i, 's, S: kvnode::service::Service>(a0: &'s kvnode::http::routes::Ask<'i, S>, a1: &[hyper::http::Method], a2: &'static str) -> std::result::Result<(), kvnode::http::reply::Failure> { <kvnode::http::routes::Ask<'i, S>>::only(a0, a1, a2) }
fn f329<'i, 's, S: kvnode::service::Service>(a0: &'s kvnode::http::routes::Ask<'i, S>, a1: &[&str]) -> std::result::Result<kvnode::http::request::Fields, kvnode::http::reply::Failure> { <kvnode::http::routes::Ask<'i, S>>::fields(a0, a1) }
fn f330<'i, 's, S: kvnode::service::Service>(a0: &'s kvnode::http::routes::Ask<'i, S>, a1: &mut kvnode::http::request::Fields) -> std::result::Result<(std::time::Duration, tokio::time::Instant), kvnode::http::reply::Failure> { <kvnode::http::routes::Ask<'i, S>>::deadline(a0, a1) }
fn f331<'i, 's, S: kvnode::service::Service>(a0: &'s kvnode::http::routes::Ask<'i, S>, a1: &mut kvnode::http::request::Fields) -> std::result::Result<(), kvnode::http::reply::Failure> { <kvnode::http::routes::Ask<'i, S>>::redirect(a0, a1) }
fn f332<'i, 's, S: kvnode::service::Service>(a0: &'s kvnode::http::routes::Ask<'i, S>) -> std::result::Result<std::option::Option<kvnode::command::RequestId>, kvnode::http::reply::Failure> { <kvnode::http::routes::Ask<'i, S>>::request_id(a0) }
fn f333<'a, S>(v: kvnode::http::routes::Ask<'a, S>) -> impl std::marker::Send + std::marker::Sync where S: std::marker::Sync + std::marker::Send { v }
fn f334<'a, S>(v: kvnode::http::routes::Ask<'a, S>) -> impl std::marker::Unpin { v }
async fn f335<S: kvnode::service::Service>(a0: &std::sync::Arc<S>, a1: &hyper::http::request::Parts, a2: &bytes::Bytes) -> kvnode::http::reply::Reply { kvnode::http::routes::answer::<S>(a0, a1, a2).await }
use kvnode::http::server as _;
async fn f336<S: kvnode::service::Service>(a0: std::sync::Arc<S>, a1: tokio::net::TcpListener) { kvnode::http::server::serve::<S>(a0, a1).await }
use kvnode::http::watch as _;
async fn f337<S: kvnode::service::Service>(a0: &kvnode::http::routes::Ask<'_, S>) -> std::result::Result<kvnode::http::reply::Reply, kvnode::http::reply::Failure> { kvnode::http::watch::watch::<S>(a0).await }
use kvnode::inspect as _;
fn f338(v: &kvnode::inspect::Report) { match v { kvnode::inspect::Report { found: a0, damage: a1 } => { let _: *const std::vec::Vec<std::string::String> = &raw const *a0; let _: *const std::vec::Vec<anyhow::Error> = &raw const *a1; } } }
fn f339(v: kvnode::inspect::Report) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
fn f340(a0: &std::path::Path) -> anyhow::Result<kvnode::inspect::Report> { kvnode::inspect::inspect(a0) }
use kvnode::leader_clock as _;
fn f341(v: &kvnode::leader_clock::LeaderClock) { match v { kvnode::leader_clock::LeaderClock { .. } => { } } }
fn f342<'s>(a0: &'s mut kvnode::leader_clock::LeaderClock, a1: u64, a2: u64, a3: tokio::time::Instant) -> u64 { <kvnode::leader_clock::LeaderClock>::read(a0, a1, a2, a3) }
fn f343(v: kvnode::leader_clock::LeaderClock) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
const _: std::time::Duration = kvnode::leader_clock::MAX_STEP;
use kvnode::membership as _;
fn f344(v: &kvnode::membership::Admin) { match v { kvnode::membership::Admin::Add { id: a0, http: a1, raft: a2, voter: a3 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const std::string::String = &raw const *a2; let _: *const bool = &raw const *a3; } kvnode::membership::Admin::Remove { id: a0, force: a1 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; let _: *const bool = &raw const *a1; } kvnode::membership::Admin::Transfer { to: a0 } => { let _: *const std::option::Option<kvnode::cluster::NodeId> = &raw const *a0; } } }
fn f345(v: kvnode::membership::Admin) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f346<'de>(v: kvnode::membership::Admin) -> impl serde::de::Deserialize<'de> { v }
fn f347(v: &kvnode::membership::AdminError) { match v { kvnode::membership::AdminError::NotLeader { 0: a0 } => { let _: *const std::option::Option<kvnode::cluster::NodeId> = &raw const *a0; } kvnode::membership::AdminError::Refused { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::membership::AdminError::Unknown { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::membership::AdminError::HalfWay { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f348(v: kvnode::membership::AdminError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::error::Error + std::fmt::Display { v }
fn f349<'de>(v: kvnode::membership::AdminError) -> impl serde::de::Deserialize<'de> { v }
async fn f350(a0: &std::sync::Arc<kvnode::node::Node>, a1: kvnode::membership::Admin) -> std::result::Result<(), kvnode::membership::AdminError> { kvnode::membership::carry_out(a0, a1).await }
async fn f351(a0: &std::sync::Arc<kvnode::node::Node>, a1: kvnode::membership::Admin) -> std::result::Result<(), kvnode::membership::AdminError> { kvnode::membership::request(a0, a1).await }
fn f352(a0: &std::sync::Arc<kvnode::node::Node>) -> std::collections::BTreeMap<kvnode::cluster::NodeId, std::option::Option<std::time::Duration>> { kvnode::membership::silence(a0) }
async fn f353(a0: &std::sync::Arc<kvnode::node::Node>) -> std::option::Option<kvnode::cluster::NodeId> { kvnode::membership::successor(a0).await }
fn f354(a0: &std::sync::Arc<kvnode::node::Node>) -> std::collections::BTreeSet<kvnode::cluster::NodeId> { kvnode::membership::voters(a0) }
use kvnode::metrics as _;
fn f355(v: &kvnode::metrics::Requests) { match v { kvnode::metrics::Requests { .. } => { } } }
fn f356<'s>(a0: &'s kvnode::metrics::Requests) -> &'s kvnode::tag::Tags { <kvnode::metrics::Requests>::tags(a0) }
fn f357<'s>(a0: &'s kvnode::metrics::Requests) { <kvnode::metrics::Requests>::count_refused(a0) }
fn f358<'s>(a0: &'s kvnode::metrics::Requests) -> bool { <kvnode::metrics::Requests>::may_tell(a0) }
fn f359<'s>(a0: &'s kvnode::metrics::Requests, a1: &str, a2: u16, a3: std::time::Duration) { <kvnode::metrics::Requests>::count(a0, a1, a2, a3) }
fn f360(v: kvnode::metrics::Requests) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::fmt::Debug + std::default::Default { v }
fn f361(a0: &std::sync::Arc<kvnode::node::Node>) -> std::string::String { kvnode::metrics::text(a0) }
use kvnode::node as _;
fn f362(v: &kvnode::node::Node) { match v { kvnode::node::Node { .. } => { } } }
async fn f363(a0: kvnode::config::Config, a1: std::sync::Arc<kvnode::secure::keyring::Keyring>, a2: kvnode::data_dir::DataDir, a3: std::sync::Arc<dyn kvnode::seams::Rules>) -> anyhow::Result<std::sync::Arc<kvnode::node::Node>> { <kvnode::node::Node>::start(a0, a1, a2, a3).await }
fn f364<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::cluster::NodeId { <kvnode::node::Node>::id(a0) }
fn f365<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::config::Config { <kvnode::node::Node>::config(a0) }
fn f366<'s>(a0: &'s kvnode::node::Node) -> u64 { <kvnode::node::Node>::incarnation(a0) }
fn f367<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::peer::network::Caller { <kvnode::node::Node>::caller(a0) }
fn f368<'s>(a0: &'s kvnode::node::Node) -> &'s std::sync::Arc<kvnode::secure::keyring::Keyring> { <kvnode::node::Node>::keyring(a0) }
fn f369<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::work::Work { <kvnode::node::Node>::work(a0) }
fn f370<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::raft::Raft { <kvnode::node::Node>::raft(a0) }
fn f371<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::raft::machine::Machine { <kvnode::node::Node>::machine(a0) }
fn f372<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::raft::log::LogStore { <kvnode::node::Node>::log(a0) }
fn f373<'s>(a0: &'s kvnode::node::Node) -> openraft::RaftMetrics<kvnode::raft::TypeConfig> { <kvnode::node::Node>::metrics(a0) }
fn f374<'s>(a0: &'s kvnode::node::Node) -> std::option::Option<kvnode::cluster::NodeId> { <kvnode::node::Node>::leader(a0) }
fn f375<'s>(a0: &'s kvnode::node::Node) -> u64 { <kvnode::node::Node>::term(a0) }
fn f376<'s>(a0: &'s kvnode::node::Node) -> bool { <kvnode::node::Node>::is_leader(a0) }
fn f377<'s>(a0: &'s kvnode::node::Node) -> bool { <kvnode::node::Node>::is_pristine(a0) }
fn f378<'s>(a0: &'s kvnode::node::Node, a1: &kvnode::cluster::NodeId) -> std::option::Option<kvnode::cluster::Peer> { <kvnode::node::Node>::peer(a0, a1) }
fn f379<'s>(a0: &'s kvnode::node::Node, a1: &kvnode::cluster::NodeId) -> std::option::Option<std::string::String> { <kvnode::node::Node>::http_of(a0, a1) }
fn f380<'s>(a0: &'s kvnode::node::Node, a1: &kvnode::cluster::NodeId) -> kvnode::peer::message::Standing { <kvnode::node::Node>::standing(a0, a1) }
async fn f381<'s>(a0: &'s kvnode::node::Node, a1: &kvnode::cluster::NodeId, a2: kvnode::command::Command) -> std::result::Result<std::result::Result<kvnode::command::Applied, kvnode::peer::message::Refusal>, kvnode::service::Forward> { <kvnode::node::Node>::forward(a0, a1, a2).await }
fn f382<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::metrics::Requests { <kvnode::node::Node>::requests(a0) }
fn f383<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::http::intake::Intake { <kvnode::node::Node>::intake(a0) }
fn f384<'s>(a0: &'s kvnode::node::Node) -> &'s tokio::sync::Semaphore { <kvnode::node::Node>::long_answers(a0) }
fn f385<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::backup::periodic::Backups { <kvnode::node::Node>::backups(a0) }
fn f386<'s>(a0: &'s kvnode::node::Node) -> &'s kvnode::read_gate::ReadGate { <kvnode::node::Node>::gate(a0) }
async fn f387<'s>(a0: &'s kvnode::node::Node, a1: &kvnode::cluster::NodeId, a2: kvnode::peer::message::Request) -> std::result::Result<kvnode::peer::message::Reply, kvnode::peer::link::LinkError> { <kvnode::node::Node>::ask(a0, a1, a2).await }
async fn f388<S: kvnode::service::Service>(a0: std::sync::Arc<S>) { <kvnode::node::Node>::let_keys_end::<S>(a0).await }
fn f389<'s>(a0: &'s kvnode::node::Node, a1: &kvnode::cluster::NodeId, a2: kvnode::raft::log::Room) { <kvnode::node::Node>::note_room_of(a0, a1, a2) }
fn f390<'s>(a0: &'s kvnode::node::Node, a1: bool) -> std::sync::Arc<tokio::sync::Semaphore> { <kvnode::node::Node>::calls(a0, a1) }
fn f391<'s>(a0: &'s kvnode::node::Node) { <kvnode::node::Node>::note_call(a0) }
fn f392<'s>(a0: &'s kvnode::node::Node, a1: tokio::time::Instant, a2: u64) { <kvnode::node::Node>::note_heard(a0, a1, a2) }
fn f393<'s>(a0: &'s kvnode::node::Node) -> std::option::Option<std::time::Duration> { <kvnode::node::Node>::lag(a0) }
fn f394<'s>(a0: &'s kvnode::node::Node) -> std::option::Option<kvnode::cluster::NodeId> { <kvnode::node::Node>::leader_in_reach(a0) }
fn f395<'s>(a0: &'s kvnode::node::Node, a1: tokio::time::Instant, a2: tokio::time::Instant) -> bool { <kvnode::node::Node>::gives_up(a0, a1, a2) }
fn f396(v: kvnode::node::Node) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + kvnode::service::Service { v }
use kvnode::out as _;
fn f397(v: &kvnode::out::Gone) { match v { kvnode::out::Gone {  } => { } } }
fn f398(v: kvnode::out::Gone) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f399(a0: impl std::fmt::Display) { kvnode::out::complain(a0) }
fn f400(a0: impl std::fmt::Display) -> anyhow::Result<()> { kvnode::out::line(a0) }
fn f401(a0: impl std::fmt::Display) -> anyhow::Result<()> { kvnode::out::more(a0) }
use kvnode::peer as _;
use kvnode::peer::company as _;
fn f402<S>(a0: S) -> impl futures_util::Stream<Item = openraft::raft::AppendEntriesRequest<kvnode::raft::TypeConfig>> + std::marker::Send + std::marker::Unpin + 'static where S: futures_util::Stream<Item = openraft::raft::AppendEntriesRequest<kvnode::raft::TypeConfig>> + std::marker::Send + std::marker::Unpin + 'static { kvnode::peer::company::in_company::<S>(a0) }
use kvnode::peer::frame as _;
const _: usize = kvnode::peer::frame::MAX_FRAME_BYTES;
const _: usize = kvnode::peer::frame::MAX_GREETING_BYTES;
fn f403(a0: &[u8]) -> std::vec::Vec<u8> { kvnode::peer::frame::around(a0) }
fn f404<T: serde::Serialize>(a0: &T, a1: &mut std::vec::Vec<u8>) { kvnode::peer::frame::encode::<T>(a0, a1) }
async fn f405<T: serde::de::DeserializeOwned>(a0: &mut (impl tokio::io::AsyncRead + std::marker::Unpin)) -> std::io::Result<std::option::Option<T>> { kvnode::peer::frame::read::<T>(a0).await }
async fn f406<T: serde::de::DeserializeOwned>(a0: &mut (impl tokio::io::AsyncRead + std::marker::Unpin), a1: usize) -> std::io::Result<std::option::Option<T>> { kvnode::peer::frame::read_within::<T>(a0, a1).await }
use kvnode::peer::line as _;
fn f407(v: &kvnode::peer::line::Late) { match v { kvnode::peer::line::Late::Useless {  } => { } kvnode::peer::line::Late::Overtaken {  } => { } kvnode::peer::line::Late::Serves {  } => { } } }
fn f408(v: kvnode::peer::line::Late) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f409(v: &kvnode::peer::line::Line) { match v { kvnode::peer::line::Line { .. } => { } } }
fn f410(a0: kvnode::peer::network::Caller, a1: kvnode::cluster::NodeId, a2: kvnode::cluster::Peer) -> kvnode::peer::line::Line { <kvnode::peer::line::Line>::new(a0, a1, a2) }
async fn f411<'s>(a0: &'s mut kvnode::peer::line::Line, a1: &kvnode::peer::message::Request, a2: std::time::Duration) -> std::io::Result<kvnode::peer::message::Reply> { <kvnode::peer::line::Line>::call(a0, a1, a2).await }
async fn f412<'s>(a0: &'s mut kvnode::peer::line::Line, a1: kvnode::peer::message::Request, a2: std::time::Duration, a3: kvnode::peer::line::Late) -> std::io::Result<kvnode::peer::message::Reply> { <kvnode::peer::line::Line>::ask(a0, a1, a2, a3).await }
fn f413(v: kvnode::peer::line::Line) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
use kvnode::peer::link as _;
fn f414(v: &kvnode::peer::link::LinkError) { match v { kvnode::peer::link::LinkError::NotSent { to: a0, why: a1 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; let _: *const std::string::String = &raw const *a1; } kvnode::peer::link::LinkError::Broken { to: a0 } => { let _: *const kvnode::cluster::NodeId = &raw const *a0; } } }
fn f415(v: kvnode::peer::link::LinkError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::error::Error + std::fmt::Display { v }
fn f416(v: &kvnode::peer::link::Links) { match v { kvnode::peer::link::Links { .. } => { } } }
fn f417(a0: kvnode::peer::network::Caller) -> kvnode::peer::link::Links { <kvnode::peer::link::Links>::new(a0) }
async fn f418<'s>(a0: &'s kvnode::peer::link::Links, a1: &kvnode::cluster::NodeId, a2: &kvnode::cluster::Peer, a3: kvnode::peer::message::Request) -> std::result::Result<kvnode::peer::message::Reply, kvnode::peer::link::LinkError> { <kvnode::peer::link::Links>::call(a0, a1, a2, a3).await }
fn f419(v: kvnode::peer::link::Links) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
use kvnode::peer::message as _;
fn f420(v: &kvnode::peer::message::Hello) { match v { kvnode::peer::message::Hello { protocol: a0, cluster: a1, from: a2, to: a3, to_incarnation: a4 } => { let _: *const u32 = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const kvnode::cluster::NodeId = &raw const *a2; let _: *const kvnode::cluster::NodeId = &raw const *a3; let _: *const std::option::Option<u64> = &raw const *a4; } } }
fn f421(v: kvnode::peer::message::Hello) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + serde::Serialize { v }
fn f422<'de>(v: kvnode::peer::message::Hello) -> impl serde::de::Deserialize<'de> { v }
const _: u32 = kvnode::peer::message::PROTOCOL;
fn f423(v: &kvnode::peer::message::Proof) { match v { kvnode::peer::message::Proof::Quorum {  } => { } kvnode::peer::message::Proof::Lease {  } => { } } }
fn f424(v: kvnode::peer::message::Proof) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f425<'de>(v: kvnode::peer::message::Proof) -> impl serde::de::Deserialize<'de> { v }
fn f426(v: &kvnode::peer::message::Refusal) { match v { kvnode::peer::message::Refusal::NotLeader { 0: a0 } => { let _: *const std::option::Option<kvnode::cluster::NodeId> = &raw const *a0; } kvnode::peer::message::Refusal::NoQuorum {  } => { } kvnode::peer::message::Refusal::DiskFull {  } => { } kvnode::peer::message::Refusal::Busy {  } => { } kvnode::peer::message::Refusal::Unknown { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::peer::message::Refusal::DataFull {  } => { } } }
fn f427(v: kvnode::peer::message::Refusal) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::error::Error + std::fmt::Display { v }
fn f428<'de>(v: kvnode::peer::message::Refusal) -> impl serde::de::Deserialize<'de> { v }
fn f429(v: &kvnode::peer::message::Reply) { match v { kvnode::peer::message::Reply::Append { 0: a0 } => { let _: *const openraft::raft::AppendEntriesResponse<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Reply::Vote { 0: a0 } => { let _: *const openraft::raft::VoteResponse<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Reply::TransferLeader { 0: a0 } => { let _: *const openraft::raft::TransferLeaderResponse<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Reply::More {  } => { } kvnode::peer::message::Reply::Snapshot { 0: a0 } => { let _: *const openraft::raft::SnapshotResponse<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Reply::Propose { 0: a0 } => { let _: *const std::result::Result<kvnode::command::Applied, kvnode::peer::message::Refusal> = &raw const *a0; } kvnode::peer::message::Reply::ReadIndex { 0: a0 } => { let _: *const std::result::Result<u64, kvnode::peer::message::Refusal> = &raw const *a0; } kvnode::peer::message::Reply::Admin { 0: a0 } => { let _: *const std::result::Result<(), kvnode::membership::AdminError> = &raw const *a0; } kvnode::peer::message::Reply::Probe { 0: a0 } => { let _: *const kvnode::peer::message::Standing = &raw const *a0; } kvnode::peer::message::Reply::Failed { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f430(v: kvnode::peer::message::Reply) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + serde::Serialize { v }
fn f431<'de>(v: kvnode::peer::message::Reply) -> impl serde::de::Deserialize<'de> { v }
fn f432(v: &kvnode::peer::message::Request) { match v { kvnode::peer::message::Request::Append { 0: a0 } => { let _: *const openraft::raft::AppendEntriesRequest<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Request::Vote { 0: a0 } => { let _: *const openraft::raft::VoteRequest<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Request::PreVote { 0: a0 } => { let _: *const openraft::raft::VoteRequest<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Request::TransferLeader { 0: a0 } => { let _: *const openraft::raft::TransferLeaderRequest<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::peer::message::Request::SnapshotBegin { vote: a0, meta: a1 } => { let _: *const kvnode::raft::Vote = &raw const *a0; let _: *const kvnode::raft::SnapshotMeta = &raw const *a1; } kvnode::peer::message::Request::SnapshotBytes { 0: a0 } => { let _: *const std::vec::Vec<u8> = &raw const *a0; } kvnode::peer::message::Request::SnapshotEnd {  } => { } kvnode::peer::message::Request::Propose { 0: a0, 1: a1 } => { let _: *const kvnode::command::Command = &raw const *a0; let _: *const std::option::Option<std::sync::Arc<str>> = &raw const *a1; } kvnode::peer::message::Request::ReadIndex { 0: a0 } => { let _: *const kvnode::peer::message::Proof = &raw const *a0; } kvnode::peer::message::Request::Admin { 0: a0, 1: a1 } => { let _: *const kvnode::membership::Admin = &raw const *a0; let _: *const std::option::Option<std::sync::Arc<str>> = &raw const *a1; } kvnode::peer::message::Request::Probe {  } => { } kvnode::peer::message::Request::Room { 0: a0 } => { let _: *const kvnode::raft::log::Room = &raw const *a0; } } }
fn f433(v: kvnode::peer::message::Request) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + serde::Serialize { v }
fn f434<'de>(v: kvnode::peer::message::Request) -> impl serde::de::Deserialize<'de> { v }
fn f435(v: &kvnode::peer::message::Standing) { match v { kvnode::peer::message::Standing { incarnation: a0, pristine: a1, expects: a2, members_since: a3 } => { let _: *const u64 = &raw const *a0; let _: *const bool = &raw const *a1; let _: *const std::option::Option<u64> = &raw const *a2; let _: *const std::option::Option<kvnode::raft::LogId> = &raw const *a3; } } }
fn f436<'s>(a0: &'s kvnode::peer::message::Standing, a1: u64) -> bool { <kvnode::peer::message::Standing>::is_against(a0, a1) }
fn f437(v: kvnode::peer::message::Standing) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f438<'de>(v: kvnode::peer::message::Standing) -> impl serde::de::Deserialize<'de> { v }
fn f439(v: &kvnode::peer::message::Welcome) { match v { kvnode::peer::message::Welcome::Ready { incarnation: a0 } => { let _: *const u64 = &raw const *a0; } kvnode::peer::message::Welcome::Refused { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f440(v: kvnode::peer::message::Welcome) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f441<'de>(v: kvnode::peer::message::Welcome) -> impl serde::de::Deserialize<'de> { v }
use kvnode::peer::network as _;
const _: std::time::Duration = kvnode::peer::network::APPEND;
fn f442(v: &kvnode::peer::network::Caller) { match v { kvnode::peer::network::Caller { .. } => { } } }
fn f443(a0: &kvnode::config::Config, a1: std::sync::Arc<kvnode::secure::keyring::Keyring>) -> kvnode::peer::network::Caller { <kvnode::peer::network::Caller>::new(a0, a1) }
async fn f444<'s>(a0: &'s kvnode::peer::network::Caller, a1: &kvnode::cluster::NodeId, a2: &kvnode::cluster::Peer) -> std::io::Result<kvnode::peer::network::Connection> { <kvnode::peer::network::Caller>::connect(a0, a1, a2).await }
fn f445(v: kvnode::peer::network::Caller) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone { v }
fn f446(v: &kvnode::peer::network::Client) { match v { kvnode::peer::network::Client { .. } => { } } }
fn f447(v: kvnode::peer::network::Client) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + openraft::network::v2::RaftNetworkV2<kvnode::raft::TypeConfig> { v }
fn f448(v: &kvnode::peer::network::Connection) { match v { kvnode::peer::network::Connection { incarnation: a0, .. } => { let _: *const u64 = &raw const *a0; } } }
async fn f449<'s>(a0: &'s mut kvnode::peer::network::Connection, a1: &kvnode::peer::message::Request) -> std::io::Result<kvnode::peer::message::Reply> { <kvnode::peer::network::Connection>::call(a0, a1).await }
fn f450(a0: kvnode::peer::network::Connection) -> tokio::io::BufReader<kvnode::secure::stream::Stream> { <kvnode::peer::network::Connection>::into_stream(a0) }
fn f451(v: kvnode::peer::network::Connection) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
const _: std::time::Duration = kvnode::peer::network::HEARTBEAT;
fn f452(v: &kvnode::peer::network::Network) { match v { kvnode::peer::network::Network { .. } => { } } }
fn f453(a0: kvnode::peer::network::Caller, a1: kvnode::raft::log::LogStore) -> kvnode::peer::network::Network { <kvnode::peer::network::Network>::new(a0, a1) }
fn f454(v: kvnode::peer::network::Network) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + openraft::RaftNetworkFactory<kvnode::raft::TypeConfig> { v }
use kvnode::peer::server as _;
async fn f455<S: kvnode::service::Service>(a0: std::sync::Arc<S>, a1: tokio::net::TcpListener) { kvnode::peer::server::serve::<S>(a0, a1).await }
use kvnode::proposals as _;
fn f456(v: kvnode::proposals::Answer) -> std::result::Result<openraft::raft::WriteResponse<kvnode::raft::TypeConfig>, kvnode::proposals::Refused> { v }
fn f457(v: &kvnode::proposals::Proposals) { match v { kvnode::proposals::Proposals { .. } => { } } }
fn f458(a0: kvnode::raft::Raft) -> kvnode::proposals::Proposals { <kvnode::proposals::Proposals>::new(a0) }
async fn f459<'s>(a0: &'s kvnode::proposals::Proposals, a1: kvnode::command::Command, a2: tokio::sync::OwnedSemaphorePermit) -> kvnode::proposals::Answer { <kvnode::proposals::Proposals>::propose(a0, a1, a2).await }
fn f460(v: kvnode::proposals::Proposals) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
fn f461(v: &kvnode::proposals::Refused) { match v { kvnode::proposals::Refused::Write { 0: a0 } => { let _: *const openraft::errors::ClientWriteError<kvnode::raft::TypeConfig> = &raw const *a0; } kvnode::proposals::Refused::Stopped { 0: a0 } => { let _: *const openraft::errors::Fatal<kvnode::raft::TypeConfig> = &raw const *a0; } } }
fn f462(v: kvnode::proposals::Refused) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
use kvnode::raft as _;
fn f463(v: kvnode::raft::Entry) -> openraft::type_config::alias::EntryOf<kvnode::raft::TypeConfig> { v }
fn f464(v: kvnode::raft::LogId) -> openraft::type_config::alias::LogIdOf<kvnode::raft::TypeConfig> { v }
fn f465(v: kvnode::raft::Raft) -> openraft::raft::Raft<kvnode::raft::TypeConfig, kvnode::raft::machine::Machine> { v }
fn f466(v: kvnode::raft::Runtime) -> openraft::impls::TokioRuntime { v }
fn f467(v: kvnode::raft::Snapshot) -> openraft::type_config::alias::SnapshotOf<kvnode::raft::TypeConfig, kvnode::raft::snapshot::SnapshotFile> { v }
fn f468(v: kvnode::raft::SnapshotMeta) -> openraft::type_config::alias::SnapshotMetaOf<kvnode::raft::TypeConfig> { v }
fn f469(v: kvnode::raft::StoredMembership) -> openraft::type_config::alias::StoredMembershipOf<kvnode::raft::TypeConfig> { v }
fn f470(v: &kvnode::raft::TypeConfig) { match v { kvnode::raft::TypeConfig {  } => { } } }
fn f471(v: kvnode::raft::TypeConfig) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::default::Default + std::cmp::Eq + std::cmp::PartialEq + std::cmp::Ord + std::cmp::PartialOrd + openraft::RaftTypeConfig { v }
fn f472(v: kvnode::raft::log::LogStore) -> impl openraft::storage::RaftLogReader<kvnode::raft::TypeConfig> + openraft::storage::RaftLogStorage<kvnode::raft::TypeConfig> { v }
fn f473(v: kvnode::raft::machine::Machine) -> impl openraft::storage::RaftStateMachine<kvnode::raft::TypeConfig> + openraft::storage::RaftSnapshotBuilder<kvnode::raft::TypeConfig> { v }
fn f474(v: kvnode::peer::network::Network) -> impl openraft::RaftNetworkFactory<kvnode::raft::TypeConfig> { v }
fn f475(v: kvnode::peer::network::Client) -> impl openraft::network::v2::RaftNetworkV2<kvnode::raft::TypeConfig> { v }
fn f476(v: kvnode::raft::Vote) -> openraft::type_config::alias::VoteOf<kvnode::raft::TypeConfig> { v }
use kvnode::raft::log as _;
fn f477(v: &kvnode::raft::log::LogStore) { match v { kvnode::raft::log::LogStore { .. } => { } } }
fn f478(a0: std::sync::Arc<dyn kvnode::env::fs::Disk>, a1: &std::path::Path, a2: std::option::Option<kvnode::raft::LogId>, a3: std::sync::Arc<dyn kvnode::seams::Keeping>) -> std::result::Result<kvnode::raft::log::LogStore, kvnode::raft::wal::WalError> { <kvnode::raft::log::LogStore>::open(a0, a1, a2, a3) }
fn f479<'s>(a0: &'s kvnode::raft::log::LogStore, a1: u64) -> kvnode::raft::log::Room { <kvnode::raft::log::LogStore>::room(a0, a1) }
fn f480<'s>(a0: &'s kvnode::raft::log::LogStore) -> bool { <kvnode::raft::log::LogStore>::is_short_of_room(a0) }
fn f481<'s>(a0: &'s kvnode::raft::log::LogStore) -> &'s kvnode::histogram::Histogram { <kvnode::raft::log::LogStore>::commits(a0) }
fn f482<'s>(a0: &'s kvnode::raft::log::LogStore, a1: kvnode::raft::log::Room, a2: u64) -> kvnode::raft::log::Room { <kvnode::raft::log::LogStore>::note_room(a0, a1, a2) }
fn f483<'s>(a0: &'s kvnode::raft::log::LogStore) -> bool { <kvnode::raft::log::LogStore>::is_pristine(a0) }
fn f484<'s>(a0: &'s kvnode::raft::log::LogStore) -> u64 { <kvnode::raft::log::LogStore>::bytes(a0) }
fn f485<'s>(a0: &'s kvnode::raft::log::LogStore) -> u64 { <kvnode::raft::log::LogStore>::written(a0) }
fn f486<'s>(a0: &'s kvnode::raft::log::LogStore, a1: u64) -> std::option::Option<u64> { <kvnode::raft::log::LogStore>::index_leaving(a0, a1) }
fn f487<'s>(a0: &'s kvnode::raft::log::LogStore, a1: u64) { <kvnode::raft::log::LogStore>::give_up_sending(a0, a1) }
fn f488<'s>(a0: &'s kvnode::raft::log::LogStore) -> u64 { <kvnode::raft::log::LogStore>::unsent(a0) }
fn f489<'s>(a0: &'s kvnode::raft::log::LogStore) -> std::option::Option<kvnode::raft::LogId> { <kvnode::raft::log::LogStore>::purged(a0) }
fn f490<'s>(a0: &'s kvnode::raft::log::LogStore, a1: kvnode::raft::LogId) -> std::io::Result<bool> { <kvnode::raft::log::LogStore>::yield_to(a0, a1) }
fn f491<'s>(a0: &'s kvnode::raft::log::LogStore, a1: kvnode::raft::LogId) -> std::io::Result<()> { <kvnode::raft::log::LogStore>::let_go(a0, a1) }
fn f492<'s>(a0: &'s kvnode::raft::log::LogStore) -> bool { <kvnode::raft::log::LogStore>::has_other_rules(a0) }
fn f493<'s>(a0: &'s kvnode::raft::log::LogStore) -> u64 { <kvnode::raft::log::LogStore>::behind(a0) }
fn f494<'s>(a0: &'s kvnode::raft::log::LogStore) -> std::option::Option<u64> { <kvnode::raft::log::LogStore>::last_index(a0) }
fn f495(v: kvnode::raft::log::LogStore) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + openraft::storage::RaftLogReader<kvnode::raft::TypeConfig> + openraft::storage::RaftLogStorage<kvnode::raft::TypeConfig> { v }
fn f496(v: &kvnode::raft::log::Room) { match v { kvnode::raft::log::Room::Plenty {  } => { } kvnode::raft::log::Room::Little {  } => { } kvnode::raft::log::Room::None {  } => { } } }
fn f497(v: kvnode::raft::log::Room) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + serde::Serialize { v }
fn f498<'de>(v: kvnode::raft::log::Room) -> impl serde::de::Deserialize<'de> { v }
fn f499(a0: &kvnode::raft::Entry) -> u64 { kvnode::raft::log::weight(a0) }
use kvnode::raft::machine as _;
fn f500(v: &kvnode::raft::machine::Machine) { match v { kvnode::raft::machine::Machine { .. } => { } } }
fn f501(a0: kvnode::raft::snapshot::SnapshotDir, a1: std::sync::Arc<dyn kvnode::seams::Rules>) -> kvnode::raft::machine::Machine { <kvnode::raft::machine::Machine>::new(a0, a1) }
fn f502<'s, T>(a0: &'s kvnode::raft::machine::Machine, a1: impl std::ops::FnOnce(&kvnode::state::State) -> T) -> T { <kvnode::raft::machine::Machine>::look::<T>(a0, a1) }
fn f503<'s, T>(a0: &'s kvnode::raft::machine::Machine, a1: impl std::ops::FnOnce(&kvnode::feed::Feed, u64) -> T) -> T { <kvnode::raft::machine::Machine>::look_at_feed::<T>(a0, a1) }
fn f504<'s>(a0: &'s kvnode::raft::machine::Machine) -> &'s kvnode::raft::snapshot::SnapshotDir { <kvnode::raft::machine::Machine>::snapshots(a0) }
async fn f505<'s>(a0: &'s kvnode::raft::machine::Machine, a1: u64) { <kvnode::raft::machine::Machine>::wait_applied(a0, a1).await }
fn f506<'s>(a0: &'s kvnode::raft::machine::Machine) -> (kvnode::raft::SnapshotMeta, kvnode::state::State) { <kvnode::raft::machine::Machine>::frozen(a0) }
fn f507(v: kvnode::raft::machine::Machine) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + openraft::storage::RaftStateMachine<kvnode::raft::TypeConfig> + openraft::storage::RaftSnapshotBuilder<kvnode::raft::TypeConfig> { v }
fn f508(v: &kvnode::raft::machine::Replica) { match v { kvnode::raft::machine::Replica { meta: a0, state: a1 } => { let _: *const kvnode::raft::SnapshotMeta = &raw const *a0; let _: *const kvnode::state::State = &raw const *a1; } } }
fn f509<'s>(a0: &'s mut kvnode::raft::machine::Replica, a1: kvnode::raft::Entry, a2: kvnode::seams::Place, a3: &(dyn kvnode::seams::Rules), a4: &mut kvnode::state::Changes) -> kvnode::command::Outcome { <kvnode::raft::machine::Replica>::apply(a0, a1, a2, a3, a4) }
fn f510(v: kvnode::raft::machine::Replica) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::default::Default { v }
use kvnode::raft::queue as _;
fn f511(v: &kvnode::raft::queue::Ended) { match v { kvnode::raft::queue::Ended {  } => { } } }
fn f512(v: kvnode::raft::queue::Ended) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f513(v: &kvnode::raft::queue::Haste) { match v { kvnode::raft::queue::Haste::Presses {  } => { } kvnode::raft::queue::Haste::Waits {  } => { } } }
fn f514(v: kvnode::raft::queue::Haste) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f515(v: &kvnode::raft::queue::Nothing) { match v { kvnode::raft::queue::Nothing::Yet {  } => { } kvnode::raft::queue::Nothing::More {  } => { } } }
fn f516(v: kvnode::raft::queue::Nothing) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f517<T>(v: &kvnode::raft::queue::Receiver<T>) { match v { kvnode::raft::queue::Receiver { .. } => { } } }
fn f518<'s, T>(a0: &'s kvnode::raft::queue::Receiver<T>, a1: std::option::Option<std::time::Duration>) -> std::result::Result<T, kvnode::raft::queue::Nothing> { <kvnode::raft::queue::Receiver<T>>::next(a0, a1) }
fn f519<'s, T>(a0: &'s kvnode::raft::queue::Receiver<T>) -> std::option::Option<T> { <kvnode::raft::queue::Receiver<T>>::waiting(a0) }
fn f520<T>(v: kvnode::raft::queue::Receiver<T>) -> impl std::marker::Send + std::marker::Sync where T: std::marker::Send { v }
fn f521<T>(v: kvnode::raft::queue::Receiver<T>) -> impl std::marker::Unpin + std::ops::Drop { v }
fn f522<T>(v: &kvnode::raft::queue::Sender<T>) { match v { kvnode::raft::queue::Sender { .. } => { } } }
fn f523<'s, T>(a0: &'s kvnode::raft::queue::Sender<T>, a1: T, a2: kvnode::raft::queue::Haste) -> std::result::Result<(), kvnode::raft::queue::Ended> { <kvnode::raft::queue::Sender<T>>::send(a0, a1, a2) }
fn f524<T>(v: kvnode::raft::queue::Sender<T>) -> impl std::marker::Send + std::marker::Sync where T: std::marker::Send { v }
fn f525<T>(v: kvnode::raft::queue::Sender<T>) -> impl std::marker::Unpin + std::clone::Clone { v }
fn f526<T>() -> (kvnode::raft::queue::Sender<T>, kvnode::raft::queue::Receiver<T>) { kvnode::raft::queue::queue::<T>() }
fn f527(a0: &kvnode::config::Config) -> std::result::Result<openraft::Config, openraft::ConfigError> { kvnode::raft::settings(a0) }
use kvnode::raft::snapshot as _;
fn f528(v: &kvnode::raft::snapshot::About) { match v { kvnode::raft::snapshot::About { term: a0, index: a1, keys: a2, digest: a3 } => { let _: *const u64 = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const u64 = &raw const *a2; let _: *const u128 = &raw const *a3; } } }
fn f529(v: kvnode::raft::snapshot::About) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f530(v: &kvnode::raft::snapshot::Check) { match v { kvnode::raft::snapshot::Check { .. } => { } } }
fn f531<'s>(a0: &'s mut kvnode::raft::snapshot::Check, a1: &[u8]) -> std::io::Result<()> { <kvnode::raft::snapshot::Check>::push(a0, a1) }
fn f532(a0: kvnode::raft::snapshot::Check) -> std::io::Result<kvnode::raft::snapshot::About> { <kvnode::raft::snapshot::Check>::finish(a0) }
fn f533(v: kvnode::raft::snapshot::Check) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
const _: u64 = kvnode::raft::snapshot::SYNC_BYTES;
fn f534(v: &kvnode::raft::snapshot::SnapshotDir) { match v { kvnode::raft::snapshot::SnapshotDir { .. } => { } } }
fn f535(a0: std::sync::Arc<dyn kvnode::env::fs::Disk>, a1: &std::path::Path) -> std::io::Result<kvnode::raft::snapshot::SnapshotDir> { <kvnode::raft::snapshot::SnapshotDir>::open(a0, a1) }
fn f536(a0: &std::path::Path) -> kvnode::raft::snapshot::SnapshotDir { <kvnode::raft::snapshot::SnapshotDir>::look(a0) }
fn f537<'s>(a0: &'s kvnode::raft::snapshot::SnapshotDir) -> std::io::Result<u64> { <kvnode::raft::snapshot::SnapshotDir>::unfinished(a0) }
fn f538<'s>(a0: &'s kvnode::raft::snapshot::SnapshotDir) -> std::io::Result<std::option::Option<(kvnode::raft::SnapshotMeta, kvnode::raft::snapshot::SnapshotFile)>> { <kvnode::raft::snapshot::SnapshotDir>::newest(a0) }
fn f539<'s>(a0: &'s kvnode::raft::snapshot::SnapshotDir, a1: &str) -> std::path::PathBuf { <kvnode::raft::snapshot::SnapshotDir>::incoming(a0, a1) }
fn f540<'s>(a0: &'s kvnode::raft::snapshot::SnapshotDir, a1: &kvnode::raft::SnapshotMeta, a2: &kvnode::state::State) -> std::io::Result<kvnode::raft::snapshot::SnapshotFile> { <kvnode::raft::snapshot::SnapshotDir>::save(a0, a1, a2) }
fn f541<'s>(a0: &'s kvnode::raft::snapshot::SnapshotDir, a1: &std::path::Path, a2: u64) -> std::io::Result<kvnode::raft::snapshot::SnapshotFile> { <kvnode::raft::snapshot::SnapshotDir>::adopt(a0, a1, a2) }
fn f542<'s>(a0: &'s kvnode::raft::snapshot::SnapshotDir) -> std::io::Result<std::vec::Vec<kvnode::raft::snapshot::SnapshotFile>> { <kvnode::raft::snapshot::SnapshotDir>::snapshots(a0) }
fn f543(v: kvnode::raft::snapshot::SnapshotDir) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone { v }
fn f544(v: &kvnode::raft::snapshot::SnapshotFile) { match v { kvnode::raft::snapshot::SnapshotFile { path: a0 } => { let _: *const std::path::PathBuf = &raw const *a0; } } }
fn f545<'s>(a0: &'s kvnode::raft::snapshot::SnapshotFile) -> std::io::Result<(kvnode::raft::SnapshotMeta, kvnode::state::State)> { <kvnode::raft::snapshot::SnapshotFile>::read(a0) }
fn f546(v: kvnode::raft::snapshot::SnapshotFile) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone { v }
fn f547(a0: &mut (impl std::io::Write), a1: &kvnode::raft::SnapshotMeta, a2: &kvnode::state::State) -> std::io::Result<()> { kvnode::raft::snapshot::write_to(a0, a1, a2) }
use kvnode::raft::wal as _;
fn f548(v: &kvnode::raft::wal::Kept) { match v { kvnode::raft::wal::Kept { vote: a0, purged: a1, committed: a2, entries: a3, of_other_rules: a4 } => { let _: *const std::option::Option<kvnode::raft::Vote> = &raw const *a0; let _: *const std::option::Option<kvnode::raft::LogId> = &raw const *a1; let _: *const std::option::Option<kvnode::raft::LogId> = &raw const *a2; let _: *const std::vec::Vec<kvnode::raft::Entry> = &raw const *a3; let _: *const std::option::Option<kvnode::raft::LogId> = &raw const *a4; } } }
fn f549(v: kvnode::raft::wal::Kept) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default + std::clone::Clone + std::cmp::PartialEq { v }
const _: usize = kvnode::raft::wal::MAX_BATCH_BYTES;
fn f550(v: &kvnode::raft::wal::Record) { match v { kvnode::raft::wal::Record::Vote { 0: a0 } => { let _: *const kvnode::raft::Vote = &raw const *a0; } kvnode::raft::wal::Record::Append { 0: a0 } => { let _: *const kvnode::raft::Entry = &raw const *a0; } kvnode::raft::wal::Record::TruncateFrom { 0: a0 } => { let _: *const u64 = &raw const *a0; } kvnode::raft::wal::Record::Purge { 0: a0 } => { let _: *const kvnode::raft::LogId = &raw const *a0; } kvnode::raft::wal::Record::Committed { 0: a0 } => { let _: *const std::option::Option<kvnode::raft::LogId> = &raw const *a0; } kvnode::raft::wal::Record::Rules { 0: a0 } => { let _: *const u32 = &raw const *a0; } } }
fn f551(v: kvnode::raft::wal::Record) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + serde::Serialize { v }
fn f552<'de>(v: kvnode::raft::wal::Record) -> impl serde::de::Deserialize<'de> { v }
fn f553(v: &kvnode::raft::wal::Report) { match v { kvnode::raft::wal::Report { files: a0, kept: a1 } => { let _: *const std::vec::Vec<std::string::String> = &raw const *a0; let _: *const kvnode::raft::wal::Kept = &raw const *a1; } } }
fn f554(v: kvnode::raft::wal::Report) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
fn f555(v: &kvnode::raft::wal::Wal) { match v { kvnode::raft::wal::Wal { .. } => { } } }
fn f556(a0: std::sync::Arc<dyn kvnode::env::fs::Disk>, a1: &std::path::Path) -> std::result::Result<(kvnode::raft::wal::Wal, kvnode::raft::wal::Kept), kvnode::raft::wal::WalError> { <kvnode::raft::wal::Wal>::open(a0, a1) }
fn f557(a0: std::sync::Arc<dyn kvnode::env::fs::Disk>, a1: &std::path::Path, a2: impl std::ops::FnOnce(&kvnode::raft::wal::Kept) -> std::result::Result<(), kvnode::raft::wal::WalError>) -> std::result::Result<(kvnode::raft::wal::Wal, kvnode::raft::wal::Kept), kvnode::raft::wal::WalError> { <kvnode::raft::wal::Wal>::open_if(a0, a1, a2) }
fn f558<'s>(a0: &'s mut kvnode::raft::wal::Wal, a1: &[kvnode::raft::wal::Record]) -> std::io::Result<()> { <kvnode::raft::wal::Wal>::commit(a0, a1) }
fn f559<'s>(a0: &'s mut kvnode::raft::wal::Wal) -> std::io::Result<()> { <kvnode::raft::wal::Wal>::tidy(a0) }
fn f560<'s>(a0: &'s mut kvnode::raft::wal::Wal) -> std::io::Result<()> { <kvnode::raft::wal::Wal>::seal(a0) }
fn f561(v: kvnode::raft::wal::Wal) -> impl std::marker::Send + std::marker::Unpin { v }
fn f562(v: &kvnode::raft::wal::WalError) { match v { kvnode::raft::wal::WalError::Io { path: a0, error: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::io::Error = &raw const *a1; } kvnode::raft::wal::WalError::OtherRules { path: a0, index: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const u64 = &raw const *a1; } kvnode::raft::wal::WalError::Damaged { path: a0, offset: a1, what: a2 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const std::string::String = &raw const *a2; } } }
fn f563(v: kvnode::raft::wal::WalError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f564(v: kvnode::data_dir::DataDirError) -> impl std::convert::From<kvnode::raft::wal::WalError> { v }
use kvnode::raft::wal::batch as _;
const _: usize = kvnode::raft::wal::batch::HEAD;
fn f565(v: &kvnode::raft::wal::batch::Salt) { match v { kvnode::raft::wal::batch::Salt { .. } => { } } }
fn f566() -> kvnode::raft::wal::batch::Salt { <kvnode::raft::wal::batch::Salt>::fresh() }
fn f567(a0: kvnode::raft::wal::batch::Salt, a1: &[u8]) -> u32 { <kvnode::raft::wal::batch::Salt>::sum(a0, a1) }
fn f568(a0: kvnode::raft::wal::batch::Salt) -> std::vec::Vec<u8> { <kvnode::raft::wal::batch::Salt>::beginning(a0) }
fn f569(a0: &[u8]) -> std::option::Option<(kvnode::raft::wal::batch::Salt, usize)> { <kvnode::raft::wal::batch::Salt>::of(a0) }
fn f570(a0: &[u8], a1: u64) -> bool { <kvnode::raft::wal::batch::Salt>::was_just_begun(a0, a1) }
fn f571(v: kvnode::raft::wal::batch::Salt) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f572(a0: u64, a1: &[kvnode::raft::wal::Record], a2: kvnode::raft::wal::batch::Salt) -> std::vec::Vec<u8> { kvnode::raft::wal::batch::encode(a0, a1, a2) }
fn f573(a0: &[u8], a1: usize, a2: u64, a3: kvnode::raft::wal::batch::Salt) -> std::option::Option<usize> { kvnode::raft::wal::batch::find(a0, a1, a2, a3) }
fn f574(a0: &[u8], a1: usize, a2: kvnode::raft::wal::batch::Salt) -> std::option::Option<(u64, &[u8])> { kvnode::raft::wal::batch::read(a0, a1, a2) }
fn f575(a0: &(dyn kvnode::env::fs::Disk), a1: &std::path::Path) -> std::result::Result<kvnode::raft::wal::Report, kvnode::raft::wal::WalError> { kvnode::raft::wal::inspect(a0, a1) }
use kvnode::read_gate as _;
const _: std::time::Duration = kvnode::read_gate::CONFIRM;
fn f576(v: &kvnode::read_gate::ReadGate) { match v { kvnode::read_gate::ReadGate { .. } => { } } }
async fn f577<S: kvnode::service::Service>(a0: &std::sync::Arc<S>, a1: tokio::time::Instant) -> std::result::Result<u64, kvnode::service::ReadError> { <kvnode::read_gate::ReadGate>::index::<S>(a0, a1).await }
fn f578(v: kvnode::read_gate::ReadGate) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::default::Default { v }
async fn f579<S: kvnode::service::Service>(a0: &std::sync::Arc<S>, a1: kvnode::peer::message::Proof) -> std::result::Result<u64, kvnode::service::ReadError> { kvnode::read_gate::confirm::<S>(a0, a1).await }
use kvnode::run as _;
fn f580(v: &kvnode::run::End) { match v { kvnode::run::End::Input { 0: a0 } => { let _: *const anyhow::Error = &raw const *a0; } kvnode::run::End::Broken { 0: a0 } => { let _: *const anyhow::Error = &raw const *a0; } } }
fn f581(v: kvnode::run::End) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f582(v: kvnode::run::Ready) -> std::boxed::Box<dyn std::ops::FnOnce(&kvnode::node::Node) + std::marker::Send> { v }
fn f583(v: kvnode::run::Running) -> std::pin::Pin<std::boxed::Box<dyn std::future::Future<Output = std::result::Result<(), kvnode::run::End>> + std::marker::Send>> { v }
fn f584(a0: &kvnode::config::Config) -> std::result::Result<std::option::Option<(kvnode::backup::periodic::Schedule, kvnode::backup::store::Store)>, kvnode::backup::store::StoreError> { kvnode::run::backups(a0) }
fn f585(a0: &kvnode::config::Config) -> std::result::Result<kvnode::secure::keyring::Keyring, kvnode::secure::pem::SecureError> { kvnode::run::keyring(a0) }
async fn f586<S: kvnode::service::Service>(a0: kvnode::config::Config, a1: std::sync::Arc<dyn kvnode::env::fs::Disk>, a2: kvnode::seams::Seams, a3: impl std::ops::FnOnce(std::sync::Arc<kvnode::node::Node>) -> std::sync::Arc<S>, a4: impl std::ops::FnOnce(&kvnode::node::Node)) -> std::result::Result<(), kvnode::run::End> { kvnode::run::run::<S>(a0, a1, a2, a3, a4).await }
fn f587(a0: kvnode::config::Config, a1: kvnode::run::Ready) -> kvnode::run::Running { kvnode::run::run_here(a0, a1) }
async fn f588() -> &'static str { kvnode::run::terminated().await }
use kvnode::seams as _;
fn f589(v: &kvnode::seams::Honest) { match v { kvnode::seams::Honest {  } => { } } }
fn f590(v: kvnode::seams::Honest) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::default::Default + kvnode::seams::Rules + kvnode::seams::Keeping { v }
fn f591<'s, Z: kvnode::seams::Keeping>(a0: &'s Z, a1: &kvnode::raft::wal::Record) -> bool { <Z as kvnode::seams::Keeping>::keeps(a0, a1) }
fn f592<'s, Z: kvnode::seams::Keeping>(a0: &'s Z, a1: kvnode::raft::wal::Kept) -> kvnode::raft::wal::Kept { <Z as kvnode::seams::Keeping>::found(a0, a1) }
struct Impl593<Z>(Z); impl<Z: kvnode::seams::Keeping> kvnode::seams::Keeping for Impl593<Z> where Self: std::marker::Send + std::marker::Sync + 'static {  }
fn f594(_: &dyn kvnode::seams::Keeping) {  }
fn f595(v: &kvnode::seams::Place) { match v { kvnode::seams::Place::Proposer {  } => { } kvnode::seams::Place::Follower {  } => { } } }
fn f596(v: kvnode::seams::Place) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f597<'s, Z: kvnode::seams::Rules>(a0: &'s Z, a1: u64) -> u64 { <Z as kvnode::seams::Rules>::stamp_ms(a0, a1) }
fn f598<'s, Z: kvnode::seams::Rules>(a0: &'s Z, a1: &mut kvnode::state::State, a2: (u64, u64, kvnode::seams::Place), a3: &kvnode::command::Command, a4: &mut kvnode::state::Changes) -> kvnode::command::Outcome { <Z as kvnode::seams::Rules>::apply(a0, a1, a2, a3, a4) }
fn f599<'s, Z: kvnode::seams::Rules>(a0: &'s Z, a1: kvnode::raft::SnapshotMeta, a2: kvnode::state::State) -> (kvnode::raft::SnapshotMeta, kvnode::state::State) { <Z as kvnode::seams::Rules>::frozen(a0, a1, a2) }
fn f600<'s, Z: kvnode::seams::Rules>(a0: &'s Z, a1: &kvnode::state::State, a2: kvnode::state::State) -> kvnode::state::State { <Z as kvnode::seams::Rules>::installed(a0, a1, a2) }
struct Impl601<Z>(Z); impl<Z: kvnode::seams::Rules> kvnode::seams::Rules for Impl601<Z> where Self: std::marker::Send + std::marker::Sync + 'static {  }
fn f602(_: &dyn kvnode::seams::Rules) {  }
fn f603(v: &kvnode::seams::Seams) { match v { kvnode::seams::Seams { rules: a0, keeping: a1 } => { let _: *const std::sync::Arc<dyn kvnode::seams::Rules> = &raw const *a0; let _: *const std::sync::Arc<dyn kvnode::seams::Keeping> = &raw const *a1; } } }
fn f604(v: kvnode::seams::Seams) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::default::Default { v }
use kvnode::secure as _;
use kvnode::secure::access as _;
fn f605(v: &kvnode::secure::access::Access) { match v { kvnode::secure::access::Access { .. } => { } } }
async fn f606<'s>(a0: &'s kvnode::secure::access::Access, a1: &str) -> std::io::Result<kvnode::secure::stream::Stream> { <kvnode::secure::access::Access>::connect(a0, a1).await }
fn f607<'s>(a0: &'s kvnode::secure::access::Access) -> std::option::Option<std::string::String> { <kvnode::secure::access::Access>::authorization(a0) }
fn f608(v: kvnode::secure::access::Access) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::default::Default { v }
fn f609(v: &kvnode::secure::access::AccessArgs) { match v { kvnode::secure::access::AccessArgs { .. } => { } } }
fn f610<'s>(a0: &'s kvnode::secure::access::AccessArgs) -> std::result::Result<kvnode::secure::access::Access, kvnode::secure::pem::SecureError> { <kvnode::secure::access::AccessArgs>::read(a0) }
fn f611(v: kvnode::secure::access::AccessArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + clap::FromArgMatches + clap::Args { v }
fn f612(v: &kvnode::secure::access::NodesArgs) { match v { kvnode::secure::access::NodesArgs { .. } => { } } }
fn f613(a0: kvnode::secure::access::NodesArgs) -> std::result::Result<kvnode::client::Client, kvnode::secure::pem::SecureError> { <kvnode::secure::access::NodesArgs>::client(a0) }
fn f614(v: kvnode::secure::access::NodesArgs) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + clap::FromArgMatches + clap::Args { v }
fn f615(a0: &str) -> &str { kvnode::secure::access::address(a0) }
use kvnode::secure::keyring as _;
fn f616(v: &kvnode::secure::keyring::Keyring) { match v { kvnode::secure::keyring::Keyring { .. } => { } } }
fn f617(a0: kvnode::secure::keyring::SecureFiles, a1: &str) -> std::result::Result<kvnode::secure::keyring::Keyring, kvnode::secure::pem::SecureError> { <kvnode::secure::keyring::Keyring>::read(a0, a1) }
fn f618<'s>(a0: &'s kvnode::secure::keyring::Keyring) -> std::result::Result<(), kvnode::secure::pem::SecureError> { <kvnode::secure::keyring::Keyring>::reload(a0) }
async fn f619(a0: std::sync::Arc<kvnode::secure::keyring::Keyring>, a1: tokio::sync::mpsc::Receiver<()>) { <kvnode::secure::keyring::Keyring>::follow(a0, a1).await }
fn f620<'s>(a0: &'s kvnode::secure::keyring::Keyring) -> std::option::Option<tokio_rustls::TlsAcceptor> { <kvnode::secure::keyring::Keyring>::http(a0) }
fn f621<'s>(a0: &'s kvnode::secure::keyring::Keyring) -> std::option::Option<tokio_rustls::TlsAcceptor> { <kvnode::secure::keyring::Keyring>::peer_acceptor(a0) }
fn f622<'s>(a0: &'s kvnode::secure::keyring::Keyring) -> std::option::Option<tokio_rustls::TlsConnector> { <kvnode::secure::keyring::Keyring>::peer_connector(a0) }
fn f623<'s, T>(a0: &'s kvnode::secure::keyring::Keyring, a1: impl std::ops::FnOnce(&kvnode::secure::tokens::Tokens) -> T) -> std::option::Option<T> { <kvnode::secure::keyring::Keyring>::judge::<T>(a0, a1) }
fn f624(v: kvnode::secure::keyring::Keyring) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
fn f625(v: &kvnode::secure::keyring::SecureFiles) { match v { kvnode::secure::keyring::SecureFiles { http: a0, client_ca: a1, peers: a2, tokens: a3 } => { let _: *const std::option::Option<kvnode::secure::pem::IdentityFiles> = &raw const *a0; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a1; let _: *const std::option::Option<(kvnode::secure::pem::IdentityFiles, std::path::PathBuf)> = &raw const *a2; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a3; } } }
fn f626(v: kvnode::secure::keyring::SecureFiles) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + std::cmp::PartialEq + std::cmp::Eq { v }
use kvnode::secure::pem as _;
fn f627(v: &kvnode::secure::pem::Identity) { match v { kvnode::secure::pem::Identity { .. } => { } } }
fn f628(a0: &kvnode::secure::pem::IdentityFiles) -> std::result::Result<kvnode::secure::pem::Identity, kvnode::secure::pem::SecureError> { <kvnode::secure::pem::Identity>::read(a0) }
fn f629(v: kvnode::secure::pem::Identity) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe { v }
fn f630(v: &kvnode::secure::pem::IdentityFiles) { match v { kvnode::secure::pem::IdentityFiles { cert: a0, key: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::path::PathBuf = &raw const *a1; } } }
fn f631(v: kvnode::secure::pem::IdentityFiles) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq { v }
fn f632(v: &kvnode::secure::pem::SecureError) { match v { kvnode::secure::pem::SecureError::Unreadable { path: a0, why: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::string::String = &raw const *a1; } kvnode::secure::pem::SecureError::Content { path: a0, what: a1 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::string::String = &raw const *a1; } kvnode::secure::pem::SecureError::Line { path: a0, line: a1, what: a2 } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const usize = &raw const *a1; let _: *const std::string::String = &raw const *a2; } } }
fn f633(v: kvnode::secure::pem::SecureError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f634(a0: &kvnode::secure::pem::Identity, a1: std::option::Option<(&std::path::Path, std::sync::Arc<rustls::RootCertStore>)>) -> std::result::Result<std::sync::Arc<rustls::ServerConfig>, kvnode::secure::pem::SecureError> { kvnode::secure::pem::accepting(a0, a1) }
fn f635(a0: &std::path::Path) -> std::result::Result<std::sync::Arc<rustls::RootCertStore>, kvnode::secure::pem::SecureError> { kvnode::secure::pem::authorities(a0) }
fn f636(a0: std::sync::Arc<rustls::RootCertStore>, a1: std::option::Option<&kvnode::secure::pem::Identity>) -> std::result::Result<std::sync::Arc<rustls::ClientConfig>, kvnode::secure::pem::SecureError> { kvnode::secure::pem::connecting(a0, a1) }
fn f637(a0: &std::path::Path) -> std::result::Result<std::vec::Vec<u8>, kvnode::secure::pem::SecureError> { kvnode::secure::pem::read(a0) }
fn f638(a0: &str) -> std::io::Result<rustls::pki_types::ServerName<'static>> { kvnode::secure::pem::server_name(a0) }
fn f639(a0: &kvnode::secure::pem::Identity, a1: std::sync::Arc<rustls::RootCertStore>, a2: &rustls::pki_types::ServerName<'_>) -> std::result::Result<(), std::string::String> { kvnode::secure::pem::vouched(a0, a1, a2) }
use kvnode::secure::stream as _;
fn f640(v: &kvnode::secure::stream::Stream) { match v { kvnode::secure::stream::Stream::Plain { 0: a0 } => { let _: *const tokio::net::TcpStream = &raw const *a0; } kvnode::secure::stream::Stream::Accepted { 0: a0 } => { let _: *const std::boxed::Box<tokio_rustls::server::TlsStream<tokio::net::TcpStream>> = &raw const *a0; } kvnode::secure::stream::Stream::Opened { 0: a0 } => { let _: *const std::boxed::Box<tokio_rustls::client::TlsStream<tokio::net::TcpStream>> = &raw const *a0; } } }
fn f641(v: kvnode::secure::stream::Stream) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + tokio::io::AsyncRead + tokio::io::AsyncWrite { v }
use kvnode::secure::tokens as _;
fn f642(v: &kvnode::secure::tokens::Role) { match v { kvnode::secure::tokens::Role::Read {  } => { } kvnode::secure::tokens::Role::Write {  } => { } kvnode::secure::tokens::Role::Admin {  } => { } } }
fn f643(a0: kvnode::secure::tokens::Role) -> &'static str { <kvnode::secure::tokens::Role>::name(a0) }
fn f644(v: kvnode::secure::tokens::Role) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + std::cmp::PartialOrd + std::cmp::Ord + std::hash::Hash + clap::ValueEnum { v }
fn f645(v: &kvnode::secure::tokens::Tokens) { match v { kvnode::secure::tokens::Tokens { .. } => { } } }
fn f646(a0: &std::path::Path) -> std::result::Result<kvnode::secure::tokens::Tokens, kvnode::secure::pem::SecureError> { <kvnode::secure::tokens::Tokens>::read(a0) }
fn f647<'s>(a0: &'s kvnode::secure::tokens::Tokens, a1: &str) -> std::option::Option<kvnode::secure::tokens::Role> { <kvnode::secure::tokens::Tokens>::role(a0, a1) }
fn f648(v: kvnode::secure::tokens::Tokens) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone { v }
fn f649(a0: kvnode::secure::tokens::Role) -> (std::string::String, std::string::String) { kvnode::secure::tokens::fresh(a0) }
use kvnode::service as _;
fn f650(v: &kvnode::service::Ballot) { match v { kvnode::service::Ballot::Vote {  } => { } kvnode::service::Ballot::PreVote {  } => { } } }
fn f651(v: kvnode::service::Ballot) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
fn f652(v: &kvnode::service::Forward) { match v { kvnode::service::Forward::NotSent { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::service::Forward::Broken { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f653(v: kvnode::service::Forward) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq { v }
fn f654(v: &kvnode::service::Level) { match v { kvnode::service::Level::Linearizable {  } => { } kvnode::service::Level::Lease {  } => { } kvnode::service::Level::Stale {  } => { } } }
fn f655(v: kvnode::service::Level) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
const _: std::time::Duration = kvnode::service::RETRY;
fn f656(v: &kvnode::service::ReadError) { match v { kvnode::service::ReadError::NoLeader {  } => { } kvnode::service::ReadError::Timeout {  } => { } } }
fn f657(a0: kvnode::service::ReadError, a1: tokio::time::Instant) -> kvnode::service::ReadError { <kvnode::service::ReadError>::before(a0, a1) }
fn f658(v: kvnode::service::ReadError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f659(v: kvnode::http::reply::Failure) -> impl std::convert::From<kvnode::service::ReadError> { v }
fn f660<'s, Z: kvnode::service::Service>(a0: &'s std::sync::Arc<Z>) -> &'s std::sync::Arc<kvnode::node::Node> { <Z as kvnode::service::Service>::node(a0) }
fn f661<'s, Z: kvnode::service::Service>(a0: &'s Z, a1: kvnode::command::Command) -> impl std::future::Future<Output = std::result::Result<kvnode::command::Applied, kvnode::peer::message::Refusal>> + std::marker::Send { <Z as kvnode::service::Service>::propose(a0, a1) }
fn f662<'s, Z: kvnode::service::Service>(a0: &'s Z, a1: kvnode::peer::message::Proof) -> impl std::future::Future<Output = std::result::Result<u64, kvnode::peer::message::Refusal>> + std::marker::Send { <Z as kvnode::service::Service>::confirm(a0, a1) }
fn f663<'s, Z: kvnode::service::Service>(a0: &'s std::sync::Arc<Z>, a1: openraft::raft::AppendEntriesRequest<kvnode::raft::TypeConfig>) -> impl std::future::Future<Output = std::result::Result<openraft::raft::AppendEntriesResponse<kvnode::raft::TypeConfig>, std::string::String>> + std::marker::Send { <Z as kvnode::service::Service>::append_entries(a0, a1) }
fn f664<'s, Z: kvnode::service::Service>(a0: &'s std::sync::Arc<Z>, a1: &kvnode::cluster::NodeId, a2: openraft::raft::VoteRequest<kvnode::raft::TypeConfig>, a3: kvnode::service::Ballot) -> impl std::future::Future<Output = std::result::Result<openraft::raft::VoteResponse<kvnode::raft::TypeConfig>, std::string::String>> + std::marker::Send { <Z as kvnode::service::Service>::vote(a0, a1, a2, a3) }
fn f665<'s, Z: kvnode::service::Service>(a0: &'s std::sync::Arc<Z>, a1: tokio::time::Instant) -> impl std::future::Future<Output = std::result::Result<(), kvnode::service::ReadError>> + std::marker::Send { <Z as kvnode::service::Service>::barrier(a0, a1) }
fn f666<'s, Z: kvnode::service::Service>(a0: &'s Z, a1: kvnode::service::WriteError) -> kvnode::service::WriteError { <Z as kvnode::service::Service>::as_told(a0, a1) }
fn f667<'s, Z: kvnode::service::Service>(a0: &'s std::sync::Arc<Z>, a1: kvnode::command::Command, a2: tokio::time::Instant) -> impl std::future::Future<Output = std::result::Result<kvnode::command::Applied, kvnode::service::WriteError>> + std::marker::Send { <Z as kvnode::service::Service>::write(a0, a1, a2) }
fn f668<'s, Z: kvnode::service::Service>(a0: &'s std::sync::Arc<Z>, a1: kvnode::service::Level, a2: tokio::time::Instant) -> impl std::future::Future<Output = std::result::Result<(), kvnode::service::ReadError>> + std::marker::Send { <Z as kvnode::service::Service>::freshen(a0, a1, a2) }
struct Impl669<Z>(Z); impl<Z: kvnode::service::Service> kvnode::service::Service for Impl669<Z> where Self: std::marker::Sized + std::marker::Send + std::marker::Sync + 'static { fn node(self: &std::sync::Arc<Self>) -> &std::sync::Arc<kvnode::node::Node> { loop {} } fn propose(self: &Self, _: kvnode::command::Command) -> impl std::future::Future<Output = std::result::Result<kvnode::command::Applied, kvnode::peer::message::Refusal>> + std::marker::Send { async { loop {} } } fn confirm(self: &Self, _: kvnode::peer::message::Proof) -> impl std::future::Future<Output = std::result::Result<u64, kvnode::peer::message::Refusal>> + std::marker::Send { async { loop {} } } }
fn f670(v: &kvnode::service::WriteError) { match v { kvnode::service::WriteError::NoLeader {  } => { } kvnode::service::WriteError::DiskFull {  } => { } kvnode::service::WriteError::DataFull {  } => { } kvnode::service::WriteError::Busy {  } => { } kvnode::service::WriteError::Timeout {  } => { } kvnode::service::WriteError::Unknown { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } } }
fn f671(v: kvnode::service::WriteError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f672(v: kvnode::http::reply::Failure) -> impl std::convert::From<kvnode::service::WriteError> { v }
use kvnode::settings as _;
fn f673<'a>(v: &kvnode::settings::Settings<'a>) { match v { kvnode::settings::Settings { .. } => { } } }
fn f674<'a>(a0: &'a clap::ArgMatches, a1: std::option::Option<&std::path::Path>) -> kvnode::settings::Settings<'a> { <kvnode::settings::Settings<'a>>::layered(a0, a1) }
fn f675<'s, 'a, T: serde::Serialize + serde::de::DeserializeOwned>(a0: &'s mut kvnode::settings::Settings<'a>, a1: &'static str, a2: std::option::Option<T>, a3: std::option::Option<T>) -> std::option::Option<T> { <kvnode::settings::Settings<'a>>::take::<T>(a0, a1, a2, a3) }
fn f676<'s, 'a>(a0: &'s mut kvnode::settings::Settings<'a>, a1: &str, a2: impl std::fmt::Display) { <kvnode::settings::Settings<'a>>::mistake(a0, a1, a2) }
fn f677<'s, 'a>(a0: &'s mut kvnode::settings::Settings<'a>, a1: impl std::fmt::Display) { <kvnode::settings::Settings<'a>>::contradiction(a0, a1) }
fn f678<'s, 'a>(a0: &'s mut kvnode::settings::Settings<'a>) -> std::vec::Vec<std::string::String> { <kvnode::settings::Settings<'a>>::finish(a0) }
fn f679<'s, 'a>(a0: &'s kvnode::settings::Settings<'a>) -> std::string::String { <kvnode::settings::Settings<'a>>::effective(a0) }
fn f680<'a>(v: kvnode::settings::Settings<'a>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
fn f681(v: &kvnode::settings::Source) { match v { kvnode::settings::Source::Flag {  } => { } kvnode::settings::Source::Variable { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::settings::Source::File { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } kvnode::settings::Source::Default {  } => { } } }
fn f682(v: kvnode::settings::Source) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq { v }
use kvnode::state as _;
fn f683(v: &kvnode::state::Change) { match v { kvnode::state::Change { key: a0, value: a1 } => { let _: *const std::sync::Arc<str> = &raw const *a0; let _: *const std::option::Option<std::sync::Arc<str>> = &raw const *a1; } } }
fn f684(v: kvnode::state::Change) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq { v }
fn f685(v: kvnode::state::Changes) -> std::vec::Vec<kvnode::state::Change> { v }
const _: u64 = kvnode::state::KEY_BYTES;
const _: u32 = kvnode::state::RULES;
fn f686(v: &kvnode::state::State) { match v { kvnode::state::State { .. } => { } } }
fn f687(a0: u64, a1: u64, a2: impl std::iter::IntoIterator<Item = (std::sync::Arc<str>, kvnode::command::Versioned)>, a3: kvnode::state::sessions::Sessions) -> kvnode::state::State { <kvnode::state::State>::from_parts(a0, a1, a2, a3) }
fn f688<'s>(a0: &'s kvnode::state::State) -> u64 { <kvnode::state::State>::applied(a0) }
fn f689<'s>(a0: &'s kvnode::state::State) -> u64 { <kvnode::state::State>::clock_ms(a0) }
fn f690<'s>(a0: &'s kvnode::state::State) -> u128 { <kvnode::state::State>::digest(a0) }
fn f691<'s>(a0: &'s kvnode::state::State) -> u64 { <kvnode::state::State>::bytes(a0) }
fn f692<'s>(a0: &'s kvnode::state::State) -> u64 { <kvnode::state::State>::held(a0) }
fn f693<'s>(a0: &'s kvnode::state::State, a1: u64, a2: &kvnode::command::Command) -> bool { <kvnode::state::State>::outgrows(a0, a1, a2) }
fn f694<'s>(a0: &'s kvnode::state::State) -> u64 { <kvnode::state::State>::weight(a0) }
fn f695<'s>(a0: &'s kvnode::state::State) -> usize { <kvnode::state::State>::len(a0) }
fn f696<'s>(a0: &'s kvnode::state::State) -> bool { <kvnode::state::State>::is_empty(a0) }
fn f697<'s>(a0: &'s kvnode::state::State) -> &'s kvnode::state::sessions::Sessions { <kvnode::state::State>::sessions(a0) }
fn f698<'s>(a0: &'s kvnode::state::State) -> std::option::Option<u64> { <kvnode::state::State>::next_end_ms(a0) }
fn f699<'s>(a0: &'s kvnode::state::State, a1: &str) -> std::option::Option<&'s kvnode::command::Versioned> { <kvnode::state::State>::get(a0, a1) }
fn f700<'s>(a0: &'s kvnode::state::State) -> impl std::iter::Iterator<Item = (&'s std::sync::Arc<str>, &'s kvnode::command::Versioned)> { <kvnode::state::State>::entries(a0) }
fn f701<'s, 'a>(a0: &'a kvnode::state::State, a1: &'a str, a2: std::option::Option<&'a str>) -> impl std::iter::Iterator<Item = (&'a std::sync::Arc<str>, &'a kvnode::command::Versioned)> { <kvnode::state::State>::scan(a0, a1, a2) }
fn f702<'s>(a0: &'s mut kvnode::state::State, a1: u64) { <kvnode::state::State>::skip(a0, a1) }
fn f703<'s>(a0: &'s mut kvnode::state::State, a1: u64, a2: u64, a3: &kvnode::command::Command, a4: &mut kvnode::state::Changes) -> kvnode::command::Outcome { <kvnode::state::State>::apply(a0, a1, a2, a3, a4) }
fn f704(v: kvnode::state::State) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default { v }
use kvnode::state::departed as _;
fn f705(v: &kvnode::state::departed::Departed) { match v { kvnode::state::departed::Departed { .. } => { } } }
fn f706(a0: impl std::iter::IntoIterator<Item = (u32, u64)>) -> std::result::Result<kvnode::state::departed::Departed, u32> { <kvnode::state::departed::Departed>::from_words(a0) }
fn f707<'s>(a0: &'s kvnode::state::departed::Departed) -> impl std::iter::Iterator<Item = (u32, u64)> { <kvnode::state::departed::Departed>::words(a0) }
fn f708<'s>(a0: &'s kvnode::state::departed::Departed) -> u128 { <kvnode::state::departed::Departed>::digest(a0) }
fn f709<'s>(a0: &'s mut kvnode::state::departed::Departed, a1: &str) { <kvnode::state::departed::Departed>::add(a0, a1) }
fn f710<'s>(a0: &'s kvnode::state::departed::Departed, a1: &str) -> bool { <kvnode::state::departed::Departed>::may_hold(a0, a1) }
fn f711<'s>(a0: &'s kvnode::state::departed::Departed) -> bool { <kvnode::state::departed::Departed>::is_crowded(a0) }
fn f712<'s>(a0: &'s kvnode::state::departed::Departed) -> u64 { <kvnode::state::departed::Departed>::weight(a0) }
fn f713<'s>(a0: &'s kvnode::state::departed::Departed) -> u64 { <kvnode::state::departed::Departed>::estimate(a0) }
fn f714(v: kvnode::state::departed::Departed) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default { v }
use kvnode::state::sessions as _;
const _: u64 = kvnode::state::sessions::ANSWER_MS;
fn f715(v: &kvnode::state::sessions::Answer) { match v { kvnode::state::sessions::Answer { term: a0, index: a1, fingerprint: a2, clock_ms: a3, outcome: a4 } => { let _: *const u64 = &raw const *a0; let _: *const u64 = &raw const *a1; let _: *const u128 = &raw const *a2; let _: *const u64 = &raw const *a3; let _: *const kvnode::command::Outcome = &raw const *a4; } } }
fn f716<'s>(a0: &'s kvnode::state::sessions::Answer) -> u64 { <kvnode::state::sessions::Answer>::weight(a0) }
fn f717(v: kvnode::state::sessions::Answer) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f718<'de>(v: kvnode::state::sessions::Answer) -> impl serde::de::Deserialize<'de> { v }
const _: u64 = kvnode::state::sessions::CLIENT_MS;
const _: u64 = kvnode::state::sessions::CROWDED_CLIENT_MS;
fn f719(v: &kvnode::state::sessions::Client) { match v { kvnode::state::sessions::Client { forgotten: a0, heard_ms: a1 } => { let _: *const std::option::Option<u64> = &raw const *a0; let _: *const u64 = &raw const *a1; } } }
fn f720(v: kvnode::state::sessions::Client) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f721<'de>(v: kvnode::state::sessions::Client) -> impl serde::de::Deserialize<'de> { v }
const _: usize = kvnode::state::sessions::MAX_ANSWERS;
const _: u64 = kvnode::state::sessions::MAX_ANSWER_BYTES;
const _: usize = kvnode::state::sessions::MAX_CLIENTS;
fn f722(v: &kvnode::state::sessions::Sessions) { match v { kvnode::state::sessions::Sessions { .. } => { } } }
fn f723(a0: impl std::iter::IntoIterator<Item = (kvnode::command::RequestId, kvnode::state::sessions::Answer)>, a1: impl std::iter::IntoIterator<Item = (std::sync::Arc<str>, kvnode::state::sessions::Client)>, a2: kvnode::state::departed::Departed) -> kvnode::state::sessions::Sessions { <kvnode::state::sessions::Sessions>::from_parts(a0, a1, a2) }
fn f724<'s>(a0: &'s kvnode::state::sessions::Sessions) -> impl std::iter::Iterator<Item = (&'s kvnode::command::RequestId, &'s kvnode::state::sessions::Answer)> { <kvnode::state::sessions::Sessions>::answers(a0) }
fn f725<'s>(a0: &'s kvnode::state::sessions::Sessions) -> impl std::iter::Iterator<Item = (&'s std::sync::Arc<str>, &'s kvnode::state::sessions::Client)> { <kvnode::state::sessions::Sessions>::clients(a0) }
fn f726<'s>(a0: &'s kvnode::state::sessions::Sessions) -> &'s kvnode::state::departed::Departed { <kvnode::state::sessions::Sessions>::departed(a0) }
fn f727<'s>(a0: &'s kvnode::state::sessions::Sessions) -> u64 { <kvnode::state::sessions::Sessions>::weight(a0) }
fn f728<'s>(a0: &'s kvnode::state::sessions::Sessions) -> usize { <kvnode::state::sessions::Sessions>::len(a0) }
fn f729<'s>(a0: &'s kvnode::state::sessions::Sessions) -> bool { <kvnode::state::sessions::Sessions>::is_empty(a0) }
fn f730<'s>(a0: &'s kvnode::state::sessions::Sessions) -> u128 { <kvnode::state::sessions::Sessions>::digest(a0) }
fn f731<'s>(a0: &'s kvnode::state::sessions::Sessions, a1: &kvnode::command::RequestId) -> bool { <kvnode::state::sessions::Sessions>::has_answer(a0, a1) }
fn f732<'s>(a0: &'s kvnode::state::sessions::Sessions, a1: &kvnode::command::RequestId, a2: &kvnode::command::Operation, a3: u64) -> std::option::Option<kvnode::command::Outcome> { <kvnode::state::sessions::Sessions>::verdict(a0, a1, a2, a3) }
fn f733<'s>(a0: &'s mut kvnode::state::sessions::Sessions, a1: &kvnode::command::RequestId, a2: &kvnode::command::Operation, a3: (u64, u64, u64), a4: &kvnode::command::Outcome) { <kvnode::state::sessions::Sessions>::keep(a0, a1, a2, a3, a4) }
fn f734<'s>(a0: &'s mut kvnode::state::sessions::Sessions, a1: u64, a2: usize) { <kvnode::state::sessions::Sessions>::expire(a0, a1, a2) }
fn f735(v: kvnode::state::sessions::Sessions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default { v }
use kvnode::tag as _;
fn f736(v: &kvnode::tag::Tags) { match v { kvnode::tag::Tags { .. } => { } } }
fn f737<'s>(a0: &'s kvnode::tag::Tags, a1: std::option::Option<&[u8]>) -> std::sync::Arc<str> { <kvnode::tag::Tags>::of(a0, a1) }
fn f738(v: kvnode::tag::Tags) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
fn f739() -> std::option::Option<std::sync::Arc<str>> { kvnode::tag::current() }
fn f740<F: std::future::Future>(a0: std::sync::Arc<str>, a1: F) -> impl std::future::Future<Output = <F as std::future::Future>::Output> { kvnode::tag::tagged::<F>(a0, a1) }
use kvnode::work as _;
fn f741(v: &kvnode::work::Work) { match v { kvnode::work::Work { .. } => { } } }
fn f742<'s>(a0: &'s kvnode::work::Work) -> kvnode::work::Working { <kvnode::work::Work>::begin(a0) }
fn f743<'s>(a0: &'s kvnode::work::Work) -> usize { <kvnode::work::Work>::under_way(a0) }
fn f744<'s>(a0: &'s kvnode::work::Work) { <kvnode::work::Work>::end(a0) }
fn f745<'s>(a0: &'s kvnode::work::Work) -> bool { <kvnode::work::Work>::is_ending(a0) }
async fn f746<'s>(a0: &'s kvnode::work::Work) { <kvnode::work::Work>::ending(a0).await }
async fn f747<'s>(a0: &'s kvnode::work::Work, a1: std::time::Duration) { <kvnode::work::Work>::quiet(a0, a1).await }
fn f748(v: kvnode::work::Work) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::default::Default { v }
fn f749(v: &kvnode::work::Working) { match v { kvnode::work::Working { .. } => { } } }
fn f750(v: kvnode::work::Working) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::ops::Drop { v }

//! Uses the public items of `kvnode` at 5551782 that no earlier record uses in the same way.
//! Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
fn f65(v: &kvnode::bench::Benchmark) { match v { kvnode::bench::Benchmark { .. } => { } } }
fn f66(a0: &clap::ArgMatches) -> kvnode::bench::Benchmark { <kvnode::bench::Benchmark>::from_matches(a0) }
async fn f67<'s>(a0: &'s kvnode::bench::Benchmark, a1: kvnode::bench::Tell<'_>) -> anyhow::Result<std::string::String> { <kvnode::bench::Benchmark>::run(a0, a1).await }
fn f68(v: kvnode::bench::Benchmark) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone { v }
fn f75(a0: clap::Command) -> clap::Command { kvnode::bench::with_all_flags(a0) }
use kvnode::cli::console as _;
use kvnode::cli::console::HELP as _;
use kvnode::cli::console::Line as _;
fn f97(v: &kvnode::cli::console::Output) { match v { kvnode::cli::console::Output::Json {  } => { } kvnode::cli::console::Output::Raw {  } => { } _ => {} } }
fn f98(a0: kvnode::cli::console::Output, a1: &mut std::vec::Vec<std::string::String>) -> kvnode::cli::console::Output { <kvnode::cli::console::Output>::taken_from(a0, a1) }
fn f99(v: kvnode::cli::console::Output) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq { v }
use kvnode::cli::console::carry_out as _;
use kvnode::cli::console::encoded as _;
async fn f100(a0: &mut kvnode::client::Client, a1: kvnode::console::Line, a2: kvnode::cli::console::Output) -> anyhow::Result<bool> { kvnode::cli::console::execute(a0, a1, a2).await }
use kvnode::cli::console::interactive as _;
use kvnode::cli::console::parse as _;
fn f101(a0: &tokio::runtime::Runtime, a1: &mut kvnode::client::Client, a2: kvnode::cli::console::Output) -> anyhow::Result<bool> { kvnode::cli::console::session(a0, a1, a2) }
use kvnode::cli::console::words as _;
use kvnode::cli::health as _;
use kvnode::cli::health::alive as _;
use kvnode::cli::inspect as _;
use kvnode::cli::inspect::Report as _;
use kvnode::cli::inspect::inspect as _;
use kvnode::cli::shards as _;
fn f102(v: &kvnode::cli::shards::ShardCommand) { match v { kvnode::cli::shards::ShardCommand::Shards { key: a0 } => { let _: *const std::option::Option<std::string::String> = &raw const *a0; } kvnode::cli::shards::ShardCommand::AddGroup { name: a0, members: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } kvnode::cli::shards::ShardCommand::SetGroup { name: a0, members: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } kvnode::cli::shards::ShardCommand::RemoveGroup { name: a0, wait: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const kvnode::cli::shards::Wait = &raw const *a1; } kvnode::cli::shards::ShardCommand::Move { slots: a0, to: a1, wait: a2 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; let _: *const kvnode::cli::shards::Wait = &raw const *a2; } kvnode::cli::shards::ShardCommand::Rebalance { wait: a0 } => { let _: *const kvnode::cli::shards::Wait = &raw const *a0; } _ => {} } }
async fn f103(a0: kvnode::cli::shards::ShardCommand, a1: &mut kvnode::client::Client) -> anyhow::Result<bool> { <kvnode::cli::shards::ShardCommand>::execute(a0, a1).await }
fn f104(v: kvnode::cli::shards::ShardCommand) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Subcommand { v }
fn f105(v: &kvnode::cli::shards::Wait) { match v { kvnode::cli::shards::Wait { .. } => { } } }
fn f106(v: kvnode::cli::shards::Wait) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + clap::FromArgMatches + clap::Args { v }
use kvnode::config::duration as _;
fn f175(v: &kvnode::config::duration::Seconds) { match v { kvnode::config::duration::Seconds { 0: a0 } => { let _: *const std::time::Duration = &raw const *a0; } } }
fn f176(v: kvnode::config::duration::Seconds) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::str::FromStr + std::convert::TryFrom<toml::Value> { v }
fn f177<'de>(v: kvnode::config::duration::Seconds) -> impl serde::de::Deserialize<'de> { v }
fn f178(v: toml::Value) -> impl std::convert::From<kvnode::config::duration::Seconds> { v }
use kvnode::console::Output as _;
use kvnode::console::execute as _;
use kvnode::console::session as _;
fn f207<F: std::future::Future>(a0: std::time::Duration, a1: F) -> impl std::future::Future<Output = std::result::Result<F::Output, kvnode::env::clock::Elapsed>> { kvnode::env::clock::timeout::<F>(a0, a1) }
fn f209<F: std::future::Future>(a0: tokio::time::Instant, a1: F) -> impl std::future::Future<Output = std::result::Result<F::Output, kvnode::env::clock::Elapsed>> { kvnode::env::clock::until::<F>(a0, a1) }
use kvnode::env::clock::utc as _;
use kvnode::env::out as _;
use kvnode::env::out::Gone as _;
use kvnode::env::out::complain as _;
use kvnode::env::out::line as _;
use kvnode::env::out::more as _;
fn f435(v: kvnode::peer::link::Links) -> kvnode::peer::link::Multiplexer<kvnode::peer::message::Request> { v }
fn f436<Z: kvnode::peer::link::Message>(_: &<Z as kvnode::peer::link::Message>::Reply) {  }
fn f437<Z: kvnode::peer::link::Message>() -> Z { <Z as kvnode::peer::link::Message>::probe() }
fn f438<'s, Z: kvnode::peer::link::Message>(a0: &'s Z) -> bool { <Z as kvnode::peer::link::Message>::is_probe(a0) }
struct Impl439<Z>(Z); impl<Z: kvnode::peer::link::Message> kvnode::peer::link::Message for Impl439<Z> where Self: serde::Serialize + std::marker::Send + 'static { type Reply = <Z as kvnode::peer::link::Message>::Reply; fn probe() -> Self { loop {} } fn is_probe(self: &Self) -> bool { loop {} } }
fn f440<M: kvnode::peer::link::Message>(v: &kvnode::peer::link::Multiplexer<M>) { match v { kvnode::peer::link::Multiplexer { .. } => { } } }
fn f441<M: kvnode::peer::link::Message>(a0: kvnode::peer::network::Caller) -> kvnode::peer::link::Multiplexer<M> { <kvnode::peer::link::Multiplexer<M>>::new(a0) }
async fn f442<'s, M: kvnode::peer::link::Message>(a0: &'s kvnode::peer::link::Multiplexer<M>, a1: &kvnode::cluster::NodeId, a2: &kvnode::cluster::Peer, a3: M) -> std::result::Result<M::Reply, kvnode::peer::link::LinkError> { <kvnode::peer::link::Multiplexer<M>>::call(a0, a1, a2, a3).await }
fn f443<M: kvnode::peer::link::Message>(v: kvnode::peer::link::Multiplexer<M>) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin { v }
use kvnode::peer::message::Admin as _;
use kvnode::peer::message::AdminError as _;
fn f457(v: kvnode::peer::message::Request) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + kvnode::peer::link::Message + std::fmt::Debug + serde::Serialize { v }
use kvnode::raft::data_dir as _;
use kvnode::raft::data_dir::DataDir as _;
use kvnode::raft::data_dir::DataDirError as _;
use kvnode::raft::data_dir::Owner as _;
use kvnode::raft::data_dir::RESTORING as _;
use kvnode::raft::data_dir::check_snapshot as _;
use kvnode::raft::data_dir::fresh_incarnation as _;
use kvnode::raft::data_dir::incarnation as _;
use kvnode::raft::data_dir::owner as _;
use kvnode::raft::data_dir::write_owner as _;
fn f679(v: kvnode::service::Level) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f680<'de>(v: kvnode::service::Level) -> impl serde::de::Deserialize<'de> { v }
fn f683(v: kvnode::service::ReadError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::error::Error + std::fmt::Display { v }
fn f684<'de>(v: kvnode::service::ReadError) -> impl serde::de::Deserialize<'de> { v }
fn f697(v: kvnode::service::WriteError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::error::Error + std::fmt::Display { v }
fn f698<'de>(v: kvnode::service::WriteError) -> impl serde::de::Deserialize<'de> { v }
fn f711(v: kvnode::state::Change) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f712<'de>(v: kvnode::state::Change) -> impl serde::de::Deserialize<'de> { v }
fn f714(v: &kvnode::state::Layout) { match v { kvnode::state::Layout { group: a0, groups: a1, epoch: a2, slots: a3, .. } => { let _: *const std::string::String = &raw const *a0; let _: *const std::vec::Vec<std::string::String> = &raw const *a1; let _: *const u64 = &raw const *a2; let _: *const std::string::String = &raw const *a3; } } }
fn f715(a0: &[kvnode::state::Layout]) -> std::result::Result<(), std::string::String> { <kvnode::state::Layout>::check(a0) }
fn f716(v: kvnode::state::Layout) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f717<'de>(v: kvnode::state::Layout) -> impl serde::de::Deserialize<'de> { v }
fn f719<'s>(a0: &'s kvnode::state::State) -> u64 { <kvnode::state::State>::revision(a0) }
fn f720<'s>(a0: &'s kvnode::state::State) -> std::option::Option<kvnode::state::Layout> { <kvnode::state::State>::layout(a0) }
fn f774<F: std::future::Future>(a0: std::sync::Arc<str>, a1: F) -> impl std::future::Future<Output = F::Output> { kvnode::tag::tagged::<F>(a0, a1) }

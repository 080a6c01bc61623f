//! Uses the public items of `workloads` at 5551782 that no earlier record uses in the same way.
//! Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
fn f26(v: &workloads::campaign::Hunt) { match v { workloads::campaign::Hunt { .. } => { } } }
fn f27<'s>(a0: &'s workloads::campaign::Hunt) -> anyhow::Result<u8> { <workloads::campaign::Hunt>::run(a0) }
fn f28(v: workloads::campaign::Hunt) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
use workloads::campaign::ManyArgs as _;
use workloads::campaign::Results as _;
fn f79(v: &workloads::cli::DoctorArgs) { match v { workloads::cli::DoctorArgs { nodes: a0, check: a1, timeout: a2, store: a3, .. } => { let _: *const u8 = &raw const *a0; let _: *const bool = &raw const *a1; let _: *const std::time::Duration = &raw const *a2; let _: *const std::path::PathBuf = &raw const *a3; } } }
fn f92(v: &workloads::cli::RunArgs) { match v { workloads::cli::RunArgs { system: a0, workload: a1, nemesis: a2, time_limit: a3, nodes: a4, concurrency: a5, rate: a6, seed: a7, plan: a8, at_once: a9, ops: a10, phases: a11, open_loop: a12, arrivals: a13, reserve: a14, weights: a15, keys: a16, key_distribution: a17, ops_per_key: a18, timeout: a19, cluster: a20, net: a21, bug: a22, keep_going: a23, check_limit: a24, store: a25 } => { let _: *const std::string::String = &raw const *a0; let _: *const &'static workloads::workload::Workload = &raw const *a1; let _: *const std::vec::Vec<std::string::String> = &raw const *a2; let _: *const std::time::Duration = &raw const *a3; let _: *const u8 = &raw const *a4; let _: *const u16 = &raw const *a5; let _: *const f64 = &raw const *a6; let _: *const std::option::Option<u64> = &raw const *a7; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a8; let _: *const std::option::Option<u8> = &raw const *a9; let _: *const std::option::Option<u64> = &raw const *a10; let _: *const std::vec::Vec<workloads::workload::Phase> = &raw const *a11; let _: *const bool = &raw const *a12; let _: *const workloads::generator::Arrivals = &raw const *a13; let _: *const std::vec::Vec<workloads::workload::Reserved> = &raw const *a14; let _: *const std::vec::Vec<workloads::workload::Weighed> = &raw const *a15; let _: *const u16 = &raw const *a16; let _: *const workloads::generator::KeyChoice = &raw const *a17; let _: *const u32 = &raw const *a18; let _: *const std::time::Duration = &raw const *a19; let _: *const workloads::cli::ClusterKind = &raw const *a20; let _: *const nemesis::lab::Net = &raw const *a21; let _: *const std::option::Option<&'static workloads::scorecard::Bug> = &raw const *a22; let _: *const bool = &raw const *a23; let _: *const std::time::Duration = &raw const *a24; let _: *const std::path::PathBuf = &raw const *a25; } } }
fn f104(a0: impl std::iter::IntoIterator<Item = std::ffi::OsString>) -> std::option::Option<std::string::String> { workloads::cli::completion_script(a0) }
fn f105(a0: impl std::iter::IntoIterator<Item = impl std::convert::Into<std::ffi::OsString> + std::clone::Clone>) -> std::option::Option<anyhow::Result<workloads::campaign::Hunt>> { workloads::cli::hunt(a0) }
fn f106(a0: impl std::iter::IntoIterator<Item = std::ffi::OsString>) -> std::option::Option<anyhow::Result<()>> { workloads::cli::init(a0) }
fn f108(a0: impl std::iter::IntoIterator<Item = impl std::convert::Into<std::ffi::OsString> + std::clone::Clone>) -> std::result::Result<(workloads::cli::Cli, workloads::config::RunOptions), clap::Error> { workloads::cli::parse(a0) }
fn f109() -> anyhow::Result<()> { workloads::cli::serve_if_in_pod() }
fn f110(a0: impl std::iter::IntoIterator<Item = std::ffi::OsString>) -> std::option::Option<anyhow::Result<u8>> { workloads::cli::serve_job_pod(a0) }
use workloads::config::ClusterKind as _;
fn f144(v: &workloads::config::Placement) { match v { workloads::config::Placement { endpoints: a0, compose_file: a1, services: a2, pods: a3, expected_nodes: a4, .. } => { let _: *const std::vec::Vec<std::string::String> = &raw const *a0; let _: *const std::option::Option<std::path::PathBuf> = &raw const *a1; let _: *const std::vec::Vec<std::string::String> = &raw const *a2; let _: *const nemesis::backend::kubernetes::PodFlags = &raw const *a3; let _: *const std::option::Option<u8> = &raw const *a4; } } }
fn f145<'s>(a0: &'s workloads::config::Placement, a1: &workloads::system::System) -> anyhow::Result<()> { <workloads::config::Placement>::check(a0, a1) }
fn f146(v: workloads::config::Placement) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + std::cmp::PartialEq + clap::FromArgMatches + clap::Args { v }
use workloads::config::RunArgs as _;
fn f157(v: &workloads::config::RunOptions) { match v { workloads::config::RunOptions { consistency: a0, fault_duration: a1, recovery: a2, extend_to: a3, discard_data: a4, placement: a5, open_ended: a6, .. } => { let _: *const std::option::Option<std::string::String> = &raw const *a0; let _: *const std::option::Option<workloads::system::DurationRange> = &raw const *a1; let _: *const std::option::Option<workloads::system::DurationRange> = &raw const *a2; let _: *const std::option::Option<std::time::Duration> = &raw const *a3; let _: *const bool = &raw const *a4; let _: *const workloads::config::Placement = &raw const *a5; let _: *const bool = &raw const *a6; } } }
fn f158<'s>(a0: &'s workloads::config::RunOptions, a1: &workloads::cli::RunArgs) -> anyhow::Result<workloads::config::RunConfig> { <workloads::config::RunOptions>::configure(a0, a1) }
fn f159(v: workloads::config::RunOptions) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + std::cmp::PartialEq + clap::FromArgMatches + clap::Args { v }
use workloads::controls::ControlsArgs as _;
use workloads::doctor::DoctorArgs as _;
fn f183(a0: &workloads::cli::DoctorArgs, a1: &workloads::system::System, a2: &workloads::config::Placement) -> anyhow::Result<u8> { workloads::doctor::run_with(a0, a1, a2) }
fn f190(v: workloads::evidence::Cause) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f191<'de>(v: workloads::evidence::Cause) -> impl serde::de::Deserialize<'de> where workloads::evidence::Cause: std::default::Default { v }
use workloads::evidence::Finding as _;
use workloads::export::ExportArgs as _;
use workloads::hand::UpArgs as _;
fn f367(a0: &workloads::cli::MatrixArgs, a1: &workloads::config::RunOptions) -> anyhow::Result<workloads::matrix::Matrix> { <workloads::matrix::Matrix>::with_options(a0, a1) }
use workloads::matrix::MatrixArgs as _;
use workloads::reduce::ReduceArgs as _;
use workloads::reduce::ReductionArgs as _;
fn f409(v: workloads::report::Finding) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f410<'de>(v: workloads::report::Finding) -> impl serde::de::Deserialize<'de> where workloads::report::Finding: std::default::Default { v }
use workloads::runner::bench::BenchArgs as _;
fn f436(a0: &workloads::config::RunConfig, a1: &workloads::config::RunOptions) -> anyhow::Result<u8> { workloads::runner::run_with(a0, a1) }
use workloads::scorecard::ScorecardArgs as _;
use workloads::serve::ServeArgs as _;
use workloads::soak::SoakArgs as _;
fn f474(a0: workloads::config::RunConfig, a1: &workloads::cli::SoakArgs, a2: &workloads::config::RunOptions) -> anyhow::Result<u8> { workloads::soak::run_with(a0, a1, a2) }
fn f513(v: &workloads::system::DurationRange) { match v { workloads::system::DurationRange { .. } => { } } }
fn f514(v: workloads::system::DurationRange) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::clone::Clone + std::marker::Copy + std::cmp::PartialEq + std::cmp::Eq + std::str::FromStr + std::convert::TryFrom<std::string::String> + std::fmt::Display { v }
fn f515<'de>(v: workloads::system::DurationRange) -> impl serde::de::Deserialize<'de> { v }
use workloads::system::Member as _;

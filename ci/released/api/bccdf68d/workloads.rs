//! Uses the public items of `workloads` at bccdf68d that no earlier record uses in the same way.
//! Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
fn f107() -> std::process::ExitCode { workloads::cli::main() }
fn f109(a0: impl std::iter::IntoIterator<Item = impl std::convert::Into<std::ffi::OsString> + std::clone::Clone>) -> anyhow::Result<(workloads::cli::Cli, workloads::config::RunOptions), clap::Error> { workloads::cli::parse(a0) }

//! Uses the public items of `workloads` at b048e19e that no earlier record uses in the same way.
//! Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
fn f625<Z: workloads::workload::Load>() { let _ = <Z as workloads::workload::Load>::retry; }

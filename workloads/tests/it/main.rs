//! The integration tests of the runner. They are one program, because each program is compiled and linked separately.

mod leftovers;
mod patience;
mod program;
mod schema;

mod architecture;
mod ci;
mod clients;
mod command_line;
mod compose;
mod crash;
mod databases;
mod deployment;
mod docs;
mod drivers;
mod endpoints;
mod exercise;
mod faults;
mod findings;
mod functions;
mod guided;
mod harmless;
mod holds;
mod hunt;
mod inert;
mod jobs;
mod known;
mod life;
mod loads;
mod localhost;
mod loopback;
mod main_uses;
mod many;
mod pacing;
mod pods;
mod released;
mod results;
mod roles;
mod rules;
mod serve;
mod services;
mod shipped;
mod simulation;
mod stores;
mod storms;
mod system_schema;
mod traffic;
mod triggers;

#[rustfmt::skip]
#[path = "../../../ci/released/api/workloads.rs"]
mod released_api;

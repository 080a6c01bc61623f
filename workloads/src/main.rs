//! The `workloads` program.

use std::process::ExitCode;

// Requests, responses and events are many small allocations, made by one thread and freed by another.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    workloads::cli::main()
}

//! The `kvnode` program.

use std::process::ExitCode;

// Requests and log entries are many small allocations that move between threads; with
// this one a set costs a tenth less than with the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    kvnode::cli::main()
}

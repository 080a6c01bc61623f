//! The `kvnode` program.

use std::process::ExitCode;

// Requests and log entries are many small allocations that move between threads. mimalloc makes a set about
// 10% cheaper than the system allocator does.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    kvnode::cli::main()
}

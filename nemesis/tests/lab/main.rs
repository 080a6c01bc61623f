//! Tests the lab with real namespaces, processes and packets. Each scenario runs in its own process and lab.
//! The main process stays on the host and checks what each one leaves behind.

mod machines;
mod node;
mod outside;
mod process_tree;
mod scenarios;

use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["node", id, port] => node::serve(id, port.parse().expect("a port")),
        ["scenario", name, folder] => scenarios::run(name, folder.as_ref()),
        _ => libtest_mimic::run(&libtest_mimic::Arguments::from_args(), outside::tests()).exit_code(),
    }
}

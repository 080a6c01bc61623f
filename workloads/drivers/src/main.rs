//! The `ordeal-drivers` program: clients for `workloads` whose libraries take long to compile.

mod grpc;
mod sql;
#[path = "../../../nemesis/src/os/tls.rs"]
#[allow(unreachable_pub, reason = "nemesis exports it")]
mod tls;

use std::process::ExitCode;

use clap::Parser;

/// Bad arguments or input, as in the other programs.
const BAD_INPUT: u8 = 254;

/// Client programs that `workloads` starts. They exchange JSON lines on standard input and output.
#[derive(Parser)]
#[command(name = "ordeal-drivers", version)]
enum Command {
    /// Run list-append, rw-register and bank transactions on PostgreSQL, MySQL or MariaDB
    Sql(sql::Args),
    /// Send the gRPC requests of a system file
    Grpc,
    /// Decode the gRPC messages that nodes sent each other
    Decode,
}

fn main() -> ExitCode {
    let result = match Command::try_parse() {
        Ok(Command::Sql(args)) => sql::serve(&args),
        Ok(Command::Grpc) => grpc::serve(),
        Ok(Command::Decode) => grpc::decode::serve(),
        Err(error) if error.use_stderr() => {
            // The runner reports a client's last log line, so the message must be one line.
            let text = error.to_string();
            let words = text.split("\n\n").next().unwrap_or_default().split_whitespace();
            let words: Vec<&str> = words.skip_while(|word| *word == "error:").collect();
            Err(anyhow::anyhow!("{}; see --help", words.join(" ")))
        }
        Err(help) => help.print().map_err(Into::into),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("ordeal-drivers: {error:#}");
            ExitCode::from(BAD_INPUT)
        }
    }
}

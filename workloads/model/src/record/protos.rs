//! Decodes captured gRPC messages with a system's .proto files, through a process of `ordeal-drivers decode`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, anyhow};
use serde_json::json;

/// What is known of the call that a gRPC message belongs to. A call may have begun before the capture.
#[derive(Debug)]
pub struct CallSide {
    /// `/package.Service/Method`.
    pub path: Option<String>,
    pub is_response: Option<bool>,
}

/// A running `ordeal-drivers decode` process. `workloads/drivers/src/grpc/decode.rs` implements it and describes the
/// protocol.
pub struct ProtoDecoder {
    process: Child,
    replies: BufReader<ChildStdout>,
}

impl ProtoDecoder {
    /// Starts `program`, which is `ordeal-drivers`. `protos` is the JSON that names the files.
    ///
    /// # Errors
    /// If the program does not start, or the files do not compile.
    pub fn start(program: &Path, protos: &str) -> Result<Self> {
        let mut command = Command::new(program);
        let command = command.arg("decode").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = (command.spawn()).with_context(|| format!("cannot start {}", program.display()))?;
        let replies = BufReader::new(process.stdout.take().context("the output is not piped")?);
        let mut decoder = Self { process, replies };
        let error = (decoder.exchange(protos, &[])).with_context(|| {
            format!(
                "`{} decode` failed; it may be an older version",
                program.display()
            )
        })?;
        error.map_or(Ok(decoder), |error| Err(anyhow!("[grpc]: {error}")))
    }

    /// The message as JSON, or `None` if the files do not describe it.
    pub fn decode(&mut self, side: &CallSide, bytes: &[u8]) -> Option<String> {
        let request = json!({ "path": side.path, "is_response": side.is_response, "length": bytes.len() });
        self.exchange(&request.to_string(), bytes).ok()?
    }

    fn exchange(&mut self, line: &str, bytes: &[u8]) -> Result<Option<String>> {
        let input = self.process.stdin.as_mut().context("the input is not piped")?;
        input.write_all(&[line.as_bytes(), b"\n", bytes].concat())?;
        let mut reply = String::new();
        self.replies.read_line(&mut reply)?;
        Ok(serde_json::from_str(&reply)?)
    }
}

impl Drop for ProtoDecoder {
    fn drop(&mut self) {
        // `wait` first closes the child's standard input, which makes the child exit.
        let _ = self.process.wait();
    }
}

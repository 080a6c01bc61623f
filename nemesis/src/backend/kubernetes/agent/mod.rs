//! `nemesis agent`, the program of the ephemeral containers. It undoes its faults before it exits.

mod network;
mod tracer;

use std::io;

use serde_json::{Value, json};

use super::protocol::{Request, Role, VERSION};
use super::stream::LeasedInput;
use network::Network;
use tracer::Tracer;

/// Serves requests from standard input until it ends or falls silent.
pub(crate) fn serve(role: Role) -> io::Result<()> {
    let mut agent = Agent {
        role,
        network: None,
        tracer: None,
    };
    for line in LeasedInput::until_terminated()? {
        let request = serde_json::from_str(&line).map_err(io::Error::from);
        let response = request.and_then(|request| agent.handle(request));
        crate::say!("{}", json!(response.map_err(|error| error.to_string())));
    }
    agent.network.map_or(Ok(()), |mut network| network.clear())
}

struct Agent {
    role: Role,
    network: Option<Network>,
    tracer: Option<Tracer>,
}

impl Agent {
    fn handle(&mut self, request: Request) -> io::Result<Value> {
        match (request, &mut self.network) {
            (Request::Hello, None) => {
                self.network = (self.role == Role::Network).then(Network::claim).transpose()?;
                return Ok(VERSION.into());
            }
            (Request::Rules(rules), Some(network)) => network.install(&rules)?,
            (Request::Send { round, targets }, Some(network)) => network.send(round, &targets),
            (Request::Received { round }, Some(network)) => return Ok(json!(network.received(round))),
            (Request::Dropped, Some(_)) => return Ok(json!(network::dropped()?)),
            (Request::Stop { instance, fatal }, None) => {
                let tracer = self.tracer.take().unwrap_or_else(|| Tracer::start(instance));
                // On an error the tracer is dropped, which releases its processes, so that none stays half stopped.
                tracer.stop_all(fatal)?;
                self.tracer = Some(tracer);
            }
            (Request::Release, None) => self.tracer.take().map_or(Ok(()), Tracer::release)?,
            (request, _) => return Err(io::Error::other(format!("unexpected request {request:?}"))),
        }
        Ok(Value::Null)
    }
}

//! The booking example: `booking` is its workload program, and `booking HOST:PORT` its client program.

use std::io::{self, Write};
use std::{net::TcpStream, time::Duration};

use ordeal::{Error, Op, Step, Value, Workload, json};

/// A show has at most 3 seats. `book` returns whether the guest got one, and `guests` lists who did.
fn step(mut guests: Vec<String>, op: &Op) -> Step<Vec<String>> {
    if op.f == "guests" {
        op.expect(&guests, format!("the show's guests were {guests:?}"))?;
        return Ok(guests);
    }
    let taken = guests.len();
    op.expect(&(taken < 3), format!("{taken} of the show's 3 seats were taken"))?;
    if taken < 3 {
        guests.push(ordeal::decode(&op.value));
        guests.sort();
    }
    Ok(guests)
}

fn perform(address: &str, op: &Op) -> Result<Value, Error> {
    let (method, body, field) = match op.f.as_str() {
        "book" => ("POST", json!({"guest": op.value}).to_string(), "booked"),
        _ => ("GET", String::new(), "guests"),
    };
    let (show, length) = (op.key.as_deref().unwrap_or_default(), body.len());
    let request = format!("{method} /shows/{show} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
    let mut stream = TcpStream::connect(address).map_err(|error| Error::Fail(error.to_string()))?;
    stream.set_read_timeout(Some(Duration::from_millis(1800)))?;
    stream.write_all(request.as_bytes())?;
    let response = io::read_to_string(stream)?;
    let (_, body) = response.split_once("\r\n\r\n").ok_or("no response")?;
    Ok(body.parse::<Value>()?.get(field).ok_or(body)?.clone())
}

fn main() -> io::Result<()> {
    if let Some(address) = std::env::args().nth(1) {
        return ordeal::serve_client(|op| perform(&address, op));
    }
    let rule = Workload {
        functions: &["book", "guests"],
        reads: &["guests"],
        generate: Some(|random, n| match Some(format!("show-{}", n / 8)) {
            show if random % 5 == 0 => ("guests", show, Value::Null),
            show => ("book", show, json!(format!("guest-{n}"))),
        }),
        finals: Some(|keys| Vec::from_iter(keys.into_iter().map(|key| ("guests", Some(key), Value::Null)))),
        step: Some(step),
        ..Workload::default()
    };
    rule.serve()
}

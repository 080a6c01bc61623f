//! A correct store in memory, with a generic method to hold. `PUT /KEY/VALUE` writes, and `GET /KEY` reads.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;

struct Log<T>(Mutex<Vec<(Vec<T>, String)>>);

impl<T> Log<T> {
    fn append(&self, key: Vec<T>, value: String) {
        self.0.lock().unwrap().push((key, value));
    }
}

static LOG: Log<u8> = Log(Mutex::new(Vec::new()));

fn serve(mut client: &TcpStream) -> Option<()> {
    for line in BufReader::new(client).lines() {
        let (status, body) = match Vec::from_iter(line.ok()?.split([' ', '/']))[..] {
            ["PUT", "", key, value, ..] => {
                LOG.append(key.into(), value.into());
                (200, String::new())
            }
            ["GET", "", key, ..] => match LOG.0.lock().unwrap().iter().rfind(|it| it.0 == key.as_bytes()) {
                Some((_, value)) => (200, value.clone()),
                None => (404, "-1".to_owned()),
            },
            _ => continue,
        };
        let response = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        client.write_all(response.as_bytes()).ok()?;
    }
    None
}

fn main() {
    for client in TcpListener::bind("0.0.0.0:8000").unwrap().incoming().flatten() {
        std::thread::spawn(move || serve(&client));
    }
}

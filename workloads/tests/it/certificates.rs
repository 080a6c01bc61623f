//! Tests which certificates are accepted from a cluster that Ordeal did not start.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use crate::program::{folder, said, workloads};
use crate::shutdowns::FAILING;

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn running_cluster_is_verified_unless_the_file_says_otherwise() {
    let dir = folder();
    let at = |name: &str| dir.path().join(name);
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    fs::write(at("own.pem"), own.cert.pem()).expect("written");
    fs::write(at("own.key"), own.signing_key.serialize_pem()).expect("written");
    let mut python = Command::new("python3");
    python
        .arg(format!("{FAILING}/store.py"))
        .current_dir(&dir)
        .stdout(Stdio::piped());
    python.args([".", "127.0.0.1", "0", "correct", "own.pem", "own.key"]);
    let mut server = Server(python.spawn().expect("python3 runs"));
    let mut lines = BufReader::new(server.0.stdout.take().expect("piped")).lines();
    let port = lines.next().expect("a port").expect("read");

    let system = fs::read_to_string(format!("{FAILING}/system.toml")).expect("read");
    let system = system.replace("ready.path = \"/\"", "ready = { path = \"/\", within_s = 2 }");
    for (host, tls, authorities, code, expected) in [
        ("localhost", "", "none.pem", 255, "set `ca`"),
        ("127.0.0.1", "", "own.pem", 255, "set `server_name`"),
        ("localhost", "", "own.pem", 0, "no problems"),
        ("localhost", "ca = 'own.pem'", "none.pem", 0, "no problems"),
        ("127.0.0.1", "insecure = true", "none.pem", 0, "no problems"),
        (
            "localhost",
            "insecure = true, ca = 'own.pem'",
            "none.pem",
            254,
            "remove one",
        ),
    ] {
        fs::write(
            at("s.toml"),
            format!("driver = 'https'\ntls = {{ {tls} }}\n{system}"),
        )
        .expect("written");
        let mut doctor = workloads(dir.path());
        doctor
            .args(["doctor", "--endpoints", &format!("{host}:{port}"), "--system"])
            .arg(at("s.toml"));
        doctor.env("SSL_CERT_FILE", at(authorities));
        let (exit, out, errors) = said(&doctor.output().expect("starts"));
        let output = out + &errors;
        assert!(
            exit == Some(code) && output.contains(expected),
            "{host} {tls}: {exit:?} {output}"
        );
    }
}

//! Which servers the sql driver sends its login to.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::sync::Arc;

use crate::process::PROGRAM;

/// Whether the driver completes a handshake with a PostgreSQL server whose certificate is in `own.pem`.
fn logs_in(variable: &str, value: &str) -> bool {
    let dir = tempfile::tempdir().expect("a folder");
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    std::fs::write(dir.path().join("own.pem"), own.cert.pem()).expect("written");
    let key = own.signing_key.serialize_der().try_into().expect("a key");
    #[expect(
        deprecated,
        reason = "the post-quantum provider needs a long build of a C library"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(provider));
    let config = config
        .with_safe_default_protocol_versions()
        .expect("usable")
        .with_no_client_auth();
    let config = config
        .with_single_cert(vec![own.cert.der().clone()], key)
        .expect("usable");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("postgres://u@{}/d", listener.local_addr().expect("bound"));

    let mut command = Command::new(PROGRAM);
    command
        .args(["sql", "--tls", &url])
        .env(variable, value)
        .current_dir(&dir);
    let mut driver = command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("it starts");
    let request = r#"{"id": 1, "f": "txn", "value": [["r", 1, null]]}"#;
    writeln!(driver.stdin.take().expect("piped"), "{request}").expect("written");
    let read_login = move || -> io::Result<()> {
        let (mut socket, _) = listener.accept()?;
        socket.read_exact(&mut [0; 8])?;
        socket.write_all(b"S")?;
        let connection = rustls::ServerConnection::new(Arc::new(config)).expect("usable");
        rustls::StreamOwned::new(connection, socket).read_exact(&mut [0; 4])
    };
    let login = read_login();
    driver.kill().expect("killed");
    driver.wait().expect("it exits");
    login.is_ok()
}

#[test]
fn server_is_verified_unless_the_runner_says_otherwise() {
    assert!(!logs_in("ORDEAL_TLS_INSECURE", "0"));
    assert!(logs_in("ORDEAL_TLS_INSECURE", "1"));
    assert!(logs_in("ORDEAL_TLS_CA", "own.pem"));
    assert!(logs_in("SSL_CERT_FILE", "own.pem"));
}

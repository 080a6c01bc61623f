//! The HTTP transport.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use nemesis::os::https::{ClientConfig, Identity, https_config};
use ordeal_model::stream::{Change, Stream};
use ordeal_model::{Answer, Body, Call, Encoding, Method, Rule, Tls};
use parking_lot::Mutex;
use reqwest::Url;
use serde_json::Value as Json;

use super::open_streams::{OpenStreams, Watch};
use super::{Lost, Transport};

/// The largest response that is read, in bytes. A larger one means a broken or misconfigured system, and is discarded.
const LARGEST_ANSWER: usize = 4 << 20;
/// The size of the cache of parsed URLs. It must be bounded, because paths may contain keys.
const URLS_KEPT: usize = 64;

/// Carries requests over HTTP.
#[derive(Debug, Clone)]
pub(super) struct Http {
    client: reqwest::Client,
    /// A client for each node that is addressed by name, because several nodes may have the same name.
    named: Arc<Mutex<HashMap<SocketAddr, reqwest::Client>>>,
    tls: Arc<ClientConfig>,
    servers: Tls,
    scheme: &'static str,
    patience: Duration,
    /// Parsed URLs by node and path. Most systems have few paths, and parsing one costs more than recording an operation.
    urls: Arc<Mutex<Vec<(SocketAddr, String, Url)>>>,
    /// The open streams, each with the bytes received so far of its next message.
    open: Arc<OpenStreams<(reqwest::Response, Vec<u8>)>>,
}

impl Http {
    /// Creates a transport for the URL scheme `scheme`, with `identity` as its client certificate.
    pub(super) fn new(
        patience: Duration,
        scheme: &'static str,
        identity: Option<&Identity>,
        servers: &Tls,
    ) -> io::Result<Self> {
        let tls = https_config(identity, &servers.trust())?;
        Ok(Self {
            client: builder(&tls, patience).build().map_err(io::Error::other)?,
            named: Arc::default(),
            tls: Arc::new(tls),
            servers: if scheme == "https" {
                servers.clone()
            } else {
                Tls::default()
            },
            scheme,
            patience,
            urls: Arc::default(),
            open: Arc::default(),
        })
    }

    fn client(&self, node: SocketAddr) -> reqwest::Result<reqwest::Client> {
        let Some(name) = self.servers.names.of(node) else {
            return Ok(self.client.clone());
        };
        Ok(match self.named.lock().entry(node) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => {
                let client = builder(&self.tls, self.patience).resolve(name, node).build()?;
                new.insert(client).clone()
            }
        })
    }

    fn base_url(&self, node: SocketAddr) -> String {
        match self.servers.names.of(node) {
            Some(name) => format!("{}://{name}:{}", self.scheme, node.port()),
            None => format!("{}://{node}", self.scheme),
        }
    }

    /// GETs `path` from the node at `address`, within the client's timeout.
    pub(super) async fn get(&self, address: SocketAddr, path: &str) -> reqwest::Result<(u16, Json)> {
        let request = self.client(address)?.get(self.base_url(address) + path);
        let response = request.timeout(self.patience).send().await?;
        let status = response.status().as_u16();
        let body = response.bytes().await?;
        Ok((status, serde_json::from_slice(&body).unwrap_or(Json::Null)))
    }

    fn url(&self, node: SocketAddr, path: String) -> Result<Url, String> {
        let mut urls = self.urls.lock();
        if let Some((.., url)) = urls.iter().find(|known| known.0 == node && known.1 == path) {
            return Ok(url.clone());
        }
        let url: Url = (self.base_url(node) + &path)
            .parse()
            .map_err(|error| format!("{path}: {error}"))?;
        if urls.len() < URLS_KEPT {
            urls.push((node, path, url.clone()));
        }
        Ok(url)
    }

    fn request(&self, node: SocketAddr, call: Call) -> Result<reqwest::Request, String> {
        let Call::Http {
            method,
            path,
            query,
            headers,
            body,
        } = call
        else {
            return Err("a command cannot be sent over HTTP".to_owned());
        };
        let mut url = self.url(node, path)?;
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        let method = match method {
            Method::Get => reqwest::Method::GET,
            Method::Put => reqwest::Method::PUT,
            Method::Post => reqwest::Method::POST,
            Method::Delete => reqwest::Method::DELETE,
        };
        let mut request = self.client.request(method, url);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        request = match body {
            Some(Body::Json(json)) => request.json(&json),
            Some(Body::Text(text)) => request.body(text),
            None => request,
        };
        request.build().map_err(|error| error.to_string())
    }

    /// Like [`Transport::exchange`], but sends the request with `method` instead of the method in `call`.
    pub(super) async fn exchange_as(
        &self,
        method: reqwest::Method,
        node: SocketAddr,
        call: Call,
    ) -> Result<Answer, Lost> {
        let mut request = self.request(node, call).map_err(Lost::unsent)?;
        *request.method_mut() = method;
        self.answer(node, request).await
    }

    async fn answer(&self, node: SocketAddr, request: reqwest::Request) -> Result<Answer, Lost> {
        let sent = self.client(node).map_err(Lost::unsent)?.execute(request).await;
        let mut response = sent.map_err(|error| lost(&error))?;
        let status = response.status().as_u16();
        let has_length = has_length(&response);
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| lost(&error))? {
            body.extend_from_slice(&chunk);
            if body.len() > LARGEST_ANSWER {
                return Err(Lost::underway(format!(
                    "the response is larger than {} MiB",
                    LARGEST_ANSWER >> 20
                )));
            }
        }
        let mut answer = match has_length {
            true => Answer::new(status, &body),
            false => Answer::without_length(status, &body),
        };
        answer.headers = std::mem::take(response.headers_mut());
        Ok(answer)
    }
}

fn builder(tls: &ClientConfig, connect_timeout: Duration) -> reqwest::ClientBuilder {
    // No request timeout is set here: every operation already has a deadline, and a second timer only adds overhead.
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls.clone())
        .connect_timeout(connect_timeout)
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .no_proxy()
        .tcp_nodelay(true)
        .pool_idle_timeout(Duration::from_secs(5))
}

/// Whether a response delimits its body (RFC 9112, section 6.3). Otherwise the body ends with the connection.
fn has_length(response: &reqwest::Response) -> bool {
    let headers = response.headers();
    response.version() > reqwest::Version::HTTP_11
        || matches!(response.status().as_u16(), 204 | 304)
        || headers.contains_key(reqwest::header::CONTENT_LENGTH)
        || headers.contains_key(reqwest::header::TRANSFER_ENCODING)
}

/// The result of reading a stream.
#[derive(Debug)]
pub(super) enum WatchResult {
    /// The changes that it delivered.
    Changes(Vec<Change>),
    /// A response that is not a stream, or a message in the stream that a rule recognises.
    Other(Answer),
}

impl Http {
    /// Reads a stream of changes for as long as `watch` asks, or until it ends.
    ///
    /// # Errors
    /// If there was no response, the stream broke before any change, or it held something that is not a change.
    pub(super) async fn follow(
        &self,
        watch: &Watch,
        call: Call,
        (stream, rules): (&Stream, &[Rule]),
        encoding: Encoding,
    ) -> Result<WatchResult, Lost> {
        let until = watch.until;
        let (mut response, mut arrived) = match self.open.take(watch) {
            Some(open) => open,
            None => {
                let request = self.request(watch.node, call).map_err(Lost::unsent)?;
                let client = self.client(watch.node).map_err(Lost::unsent)?;
                let sent = tokio::time::timeout_at(until, client.execute(request)).await;
                let sent = sent.map_err(|_| Lost::underway("timeout"))?;
                (sent.map_err(|error| lost(&error))?, Vec::new())
            }
        };
        if response.status() != 200 {
            let status = response.status().as_u16();
            let headers = std::mem::take(response.headers_mut());
            let body = tokio::time::timeout_at(until, response.bytes()).await;
            let body = body.map_err(Lost::underway)?.map_err(|error| lost(&error))?;
            return Ok(WatchResult::Other(Answer {
                headers,
                ..Answer::new(status, &body)
            }));
        }
        let (mut received, mut size) = (Vec::new(), 0);
        while watch.wants_more(&received) && size <= LARGEST_ANSWER {
            let Ok(chunk) = tokio::time::timeout_at(until, response.chunk()).await else {
                self.open.keep(watch, &received, (response, arrived));
                break;
            };
            match chunk {
                Ok(Some(chunk)) => {
                    size += chunk.len();
                    arrived.extend_from_slice(&chunk);
                }
                // Changes received before the stream ended or broke are still valid.
                Ok(None) => break,
                Err(_) if !received.is_empty() => break,
                Err(error) => return Err(lost(&error)),
            }
            let mut end = None;
            let changes = stream.take(&mut arrived, encoding, |piece| {
                let piece = Answer::new(200, piece.as_bytes());
                if rules.iter().any(|rule| rule.ends_stream(&piece)) {
                    end = Some(piece);
                }
            });
            received.extend(changes.map_err(Lost::underway)?);
            match end {
                Some(notice) if received.is_empty() => return Ok(WatchResult::Other(notice)),
                Some(_) => break,
                None => {}
            }
        }
        Ok(WatchResult::Changes(received))
    }
}

impl Transport for Http {
    async fn exchange(&self, node: SocketAddr, call: Call) -> Result<Answer, Lost> {
        let request = self.request(node, call).map_err(Lost::unsent)?;
        self.answer(node, request).await
    }
}

/// Converts a request error, using its innermost cause as the message.
fn lost(e: &reqwest::Error) -> Lost {
    let mut error = e.to_string();
    let mut source = std::error::Error::source(e);
    while let Some(inner) = source {
        error = inner.to_string();
        source = inner.source();
    }
    if e.is_timeout() {
        error = "timeout".to_owned();
    }
    Lost {
        sent: !e.is_connect(),
        error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    /// Requests `/` from a server with the certificate `own`. Returns the name that the server was sent.
    #[cfg(feature = "postgres")]
    async fn name_sent(
        own: &rcgen::Certificate,
        key: &rcgen::KeyPair,
        host: &str,
        mut tls: Tls,
    ) -> Result<String, String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let node = listener.local_addr().expect("bound");
        tls.names.hosts.insert(node, host.to_owned());
        let http = Http::new(Duration::from_secs(60), "https", None, &tls).expect("a client");
        let provider = rustls::crypto::CryptoProvider::get_default().expect("installed by the client");
        let config = rustls::ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .expect("usable")
            .with_no_client_auth();
        let config = config.with_single_cert(
            vec![own.der().clone()],
            key.serialize_der().try_into().expect("a key"),
        );
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.expect("usable")));
        let serve = async {
            let mut stream = acceptor.accept(listener.accept().await?.0).await?;
            stream.read_u8().await?;
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
            io::Result::Ok(stream)
        };
        let (stream, response) = tokio::join!(serve, http.get(node, "/"));
        response.map_err(|error| lost(&error).error)?;
        Ok(stream
            .expect("served")
            .get_ref()
            .1
            .server_name()
            .unwrap_or_default()
            .to_owned())
    }

    #[cfg(feature = "postgres")]
    #[tokio::test]
    async fn https_sends_the_name_and_verifies_against_the_ca_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let [issuer, _] = ["ca", "other"].map(|name| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            let key = rcgen::KeyPair::generate().expect("a key");
            let pem = params.self_signed(&key).expect("signed").pem();
            std::fs::write(folder.path().join(name), pem).expect("written");
            rcgen::Issuer::new(params, key)
        });
        let key = rcgen::KeyPair::generate().expect("a key");
        let params = rcgen::CertificateParams::new(["db.invalid".to_owned()]).expect("a name");
        let own = params.signed_by(&key, &issuer).expect("signed");
        for (host, server_name, ca, expected) in [
            ("127.0.0.1", None, None, r#"Ok("")"#),
            ("any.invalid", None, None, r#"Ok("any.invalid")"#),
            ("db.invalid", None, Some("ca"), r#"Ok("db.invalid")"#),
            (
                "any.invalid",
                Some("db.invalid"),
                Some("ca"),
                r#"Ok("db.invalid")"#,
            ),
            ("any.invalid", None, Some("ca"), "not valid for name"),
            ("db.invalid", None, Some("other"), "UnknownIssuer"),
        ] {
            let mut tls = Tls {
                ca: ca.map(|name| folder.path().join(name)),
                ..Tls::default()
            };
            tls.names.all = server_name.map(str::to_owned);
            let sent = format!("{:?}", name_sent(&own, &key, host, tls).await);
            assert!(sent.contains(expected), "{host} {ca:?}: {sent}");
        }
    }

    #[test]
    fn v1_client_certificate_is_explained() {
        const V1: &str = "-----BEGIN CERTIFICATE-----
MIHUMIGHAhRCcudIT5ASf8sZglDvXiB7/jQMUjAFBgMrZXAwDTELMAkGA1UEAwwC
djEwHhcNMjYxMjI4MTI0NzM0WhcNMjcwMTI3MTI0NzM0WjANMQswCQYDVQQDDAJ2
MTAqMAUGAytlcAMhAERogvxaR5UGG6335KbcOAo7I7NoNre/vW6awHI7UqX5MAUG
AytlcANBANVOEv+pZlrAPLF1MNiGZQsZJX4VpLac8J5gF0N/i+LYNdrBj1iByK7+
ZvK4U305Y4Mxe+2Ok2WO35uZzuTt7g0=
-----END CERTIFICATE-----
";
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, V1).expect("written");
        let identity = Identity {
            certificate: file.path().to_owned(),
            key: "unread".into(),
        };
        let error =
            Http::new(Duration::ZERO, "https", Some(&identity), &Tls::default()).expect_err("refused");
        assert!(
            error.to_string().contains("is an X.509 v1 certificate"),
            "{error}"
        );
    }

    fn watch(node: SocketAddr, from: i64, lasting: Duration) -> Watch {
        Watch {
            node,
            from,
            to: None,
            until: Instant::now() + lasting,
            stream: Some(0),
        }
    }

    #[tokio::test]
    async fn a_numbered_stream_continues_on_its_connection_in_the_middle_of_an_event() {
        let kvnode = ordeal_model::System::find("kvnode").expect("shipped");
        let step = &kvnode.operation["watch"].steps[0];
        let reading = (step.stream.as_ref().expect("a stream"), &step.rules[..]);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let node = listener.local_addr().expect("bound");
        let http = Http::new(Duration::from_secs(60), "http", None, &Tls::default()).expect("a client");
        // The revisions in the first watch from `from` that has any.
        let changes_after = async |from| loop {
            let call = step.call.fill(&ordeal_model::Bindings::new(), false);
            let watch = watch(node, from, Duration::from_millis(500));
            if let Ok(WatchResult::Changes(received)) =
                http.follow(&watch, call, reading, Encoding::String).await
                && !received.is_empty()
            {
                return received.iter().map(|(rev, ..)| *rev).collect::<Vec<_>>();
            }
        };
        let change = r#""changes":[{"key":"k","value":"1"}]}"#;
        let start = format!("HTTP/1.1 200 OK\r\n\r\ndata: {{\"index\":4,{change}\n\ndata: {{\"index\":5,");
        // On a busy machine the client may time out and reconnect, so keep the last connection: it is the stream.
        let mut last = None;
        let serve = async {
            loop {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let _ = stream.read(&mut [0; 4096]).await;
                let _ = stream.write_all(start.as_bytes()).await;
                last = Some(stream);
            }
        };
        tokio::select! {
            first = changes_after(0) => assert_eq!(first, [4]),
            () = serve => {}
        }
        drop(listener);
        let mut stream = last.expect("a connection");
        let rest = format!("{change}\n\n");
        stream.write_all(rest.as_bytes()).await.expect("still open");
        let second = tokio::time::timeout(Duration::from_secs(60), changes_after(4));
        assert_eq!(second.await.expect("the stream continues"), [5]);
    }

    #[tokio::test]
    async fn a_stream_ends_at_the_notice_that_a_rule_recognises() {
        let etcd = ordeal_model::System::find("etcd").expect("shipped");
        let step = &etcd.operation["watch"].steps[0];
        let created = r#"{"result":{"created":true}}"#;
        let compacted = r#"{"result":{"canceled":true,"compact_revision":"9"}}"#;
        for (line, is_notice) in [(created, false), (compacted, true)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let node = listener.local_addr().expect("bound");
            let serve = async {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let _ = stream.read(&mut [0; 4096]).await.expect("a request");
                let response = format!(
                    "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{line}\n",
                    line.len() + 1
                );
                stream.write_all(response.as_bytes()).await.expect("written");
                stream
            };
            let patience = Duration::from_secs(60);
            let http = Http::new(patience, "http", None, &Tls::default()).expect("a client");
            let call = step.call.fill(&ordeal_model::Bindings::new(), false);
            let reading = (step.stream.as_ref().expect("a stream"), &step.rules[..]);
            let watch = watch(node, 0, patience);
            let follow = http.follow(&watch, call, reading, Encoding::String);
            let (heard, _open) = tokio::join!(follow, serve);
            assert_eq!(
                matches!(heard.expect("a response"), WatchResult::Other(_)),
                is_notice,
                "{line}"
            );
        }
    }

    #[tokio::test]
    async fn of_an_answer_without_end_nothing_is_believed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let node = listener.local_addr().expect("bound");
        let serving = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("somebody comes");
            let _ = stream.read(&mut [0; 4096]).await.expect("a request");
            let head = "HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\n\r\nok";
            stream.write_all(head.as_bytes()).await.expect("said");
            while stream.write_all(&[b' '; 1 << 16]).await.is_ok() {}
        });
        let call = Call::Http {
            method: Method::Get,
            path: "/".to_owned(),
            query: Vec::new(),
            headers: Vec::new(),
            body: None,
        };
        let http = Http::new(Duration::from_secs(60), "http", None, &Tls::default()).expect("a client");
        let lost = http.exchange(node, call).await.expect_err("it has no end");
        assert!(lost.sent && lost.error.contains("larger than 4 MiB"), "{lost:?}");
        serving.await.expect("no panic");
    }
}

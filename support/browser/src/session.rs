//! A minimal WebDriver client (<https://www.w3.org/TR/webdriver2/>).
//!
//! Only half a dozen commands are needed, so they are sent with the workspace's HTTP client. The full WebDriver
//! crates cost more than they save. `fantoccini` 0.22.1 also needs Chromium's own commands written manually, and
//! adds 22 crates, among them Mozilla's `webdriver`, `http` 0.2, a second `cookie` and a second ICU (1.5).
//! `thirtyfour` 0.38 enables `serde_json/preserve_order` for the whole build, so tests would see fields in a
//! different order than users do.

use std::time::Duration;

use serde_json::{Value, json};

/// A WebDriver session. Dropping it does not end it; call [`Session::end`].
#[derive(Debug)]
pub(crate) struct Session {
    http: reqwest::Client,
    address: String,
    /// The capabilities that the browser reported.
    pub(crate) capabilities: Value,
}

impl Session {
    /// Creates a session at the driver's address. `timeout` applies to each command.
    pub(crate) async fn begin(driver: &str, wanted: &Value, timeout: Duration) -> Result<Self, String> {
        // reqwest needs a TLS provider to build a client, even though the driver uses plain HTTP.
        #[expect(
            deprecated,
            reason = "the post-quantum provider needs a long build of a C library"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let http = reqwest::Client::builder()
            .tls_danger_accept_invalid_certs(true)
            .no_proxy()
            .timeout(timeout)
            .build()
            .map_err(|error| error.to_string())?;
        let body = json!({ "capabilities": { "alwaysMatch": wanted } });
        let request = http.post(format!("{driver}session")).json(&body);
        let mut response = answer(request).await?;
        let id = response["sessionId"]
            .as_str()
            .ok_or("the driver names no session")?;
        Ok(Self {
            address: format!("{driver}session/{id}"),
            capabilities: response["capabilities"].take(),
            http,
        })
    }

    /// Sends a POST request to a path under the session's URL.
    pub(crate) async fn tell(&self, path: &str, body: &Value) -> Result<Value, String> {
        answer(self.http.post(format!("{}/{path}", self.address)).json(body)).await
    }

    /// Sends a GET request to a path under the session's URL.
    pub(crate) async fn ask(&self, path: &str) -> Result<Value, String> {
        answer(self.http.get(format!("{}/{path}", self.address))).await
    }

    /// Ends the session, and the browser with it.
    pub(crate) async fn end(&self) -> Result<Value, String> {
        answer(self.http.delete(&self.address)).await
    }
}

/// Sends a request and returns the response's `value`, or the error's name and message.
async fn answer(request: reqwest::RequestBuilder) -> Result<Value, String> {
    let response = request.send().await.map_err(|error| error.to_string())?;
    let well = response.status().is_success();
    let mut body: Value = response.json().await.map_err(|error| error.to_string())?;
    let value = body["value"].take();
    if well {
        return Ok(value);
    }
    let text = |name: &str| value[name].as_str().unwrap_or_default().to_owned();
    Err(format!("{}: {}", text("error"), text("message")))
}

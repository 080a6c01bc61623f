//! Opens HTML pages in Chromium, for tests.
//!
//! Drives one headless Chromium through WebDriver (Debian's `chromium-driver`), with real key and pointer events.
//! The page's content security policy is enforced, except on the scripts that a test runs. Other crates use this
//! one only as a development dependency, and every failure panics with a message.
//!
//! ```no_run
//! let browser = browser::Browser::start().expect("Chromium and its driver are installed");
//! browser.open_file(std::path::Path::new("/tmp/report.html"));
//! assert_eq!(browser.console(), Vec::<String>::new());
//! browser.press("t");
//! assert_eq!(browser.ask("return document.documentElement.dataset.theme"), "dark");
//! ```
//!
//! Invariants:
//! - Tests that use it are marked `#[ignore = "needs a browser"]`; `ci/check` runs them if one is installed.
//! - Dropping the [`Browser`] stops the driver and the browser and deletes the profile, even after a panic.
//! - Every wait is for a condition, never for a fixed time, and lasts at most [`PATIENCE`].

mod driver;
mod session;

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use driver::{Driver, Programs};
use session::Session;

/// The timeout for commands and waits. It is long enough for any page, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// The colour scheme or medium to emulate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    /// The system prefers a light scheme.
    Light,
    /// The system prefers a dark scheme.
    Dark,
    /// The print style, shown on screen.
    Paper,
}

/// A key that does not produce a character.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    /// Esc.
    Escape,
    /// Right arrow.
    Right,
}

impl Key {
    /// WebDriver's code for the key, in Unicode's private use area.
    fn code(self) -> char {
        match self {
            Self::Escape => '\u{e00c}',
            Self::Right => '\u{e014}',
        }
    }
}

/// A browser with one window.
#[derive(Debug)]
pub struct Browser {
    session: Session,
    runtime: Runtime,
    // Dropped in this order, after the session has ended: the driver, then the profile directory.
    _driver: Driver,
    _profile: tempfile::TempDir,
}

impl Browser {
    /// Starts a browser. Returns `None`, with a message on standard error, if Chromium or its driver is missing.
    ///
    /// # Panics
    /// If either is missing and `CI` is set, because CI must not skip tests. Also if the browser fails to start.
    #[must_use]
    pub fn start() -> Option<Self> {
        let programs = match Programs::find() {
            Ok(programs) => programs,
            Err(missing) => {
                assert!(env::var_os("CI").is_none(), "CI needs a browser: {missing}");
                eprintln!("no browser: {missing}");
                return None;
            }
        };
        let driver = Driver::start(&programs);
        let profile = tempfile::tempdir().expect("a folder for the browser");
        let options = json!({
            "binary": programs.browser,
            // Chromium's sandbox does not work in a container or as root. The pages are trusted.
            "args": [
                "--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu", "--hide-scrollbars",
                "--no-first-run", "--force-device-scale-factor=1", "--window-size=1280,1000",
                format!("--user-data-dir={}", profile.path().display()),
            ],
        });
        let wanted = json!({ "goog:chromeOptions": options, "goog:loggingPrefs": { "browser": "ALL" } });
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let session = runtime
            .block_on(Session::begin(&driver.address, &wanted, PATIENCE))
            .unwrap_or_else(|error| panic!("{} does not start: {error}", programs.browser));
        let browser = Self {
            session,
            runtime,
            _driver: driver,
            _profile: profile,
        };
        browser.look(Scheme::Light);
        Some(browser)
    }

    /// Opens a URL and waits until the page and its resources have loaded and its scripts have run.
    ///
    /// # Panics
    /// If the page does not load.
    pub fn open(&self, address: &str) {
        self.tell("url", &json!({ "url": address }));
    }

    /// Opens a file from disk.
    ///
    /// # Panics
    /// If the file does not exist or does not load.
    pub fn open_file(&self, page: &Path) {
        let page = page
            .canonicalize()
            .unwrap_or_else(|error| panic!("{}: {error}", page.display()));
        let address = reqwest::Url::from_file_path(&page).expect("an absolute path");
        self.open(address.as_str());
    }

    /// Runs a function body in the page and returns its result. The page's security policy does not apply.
    ///
    /// # Panics
    /// If the script throws.
    #[must_use]
    pub fn ask(&self, script: &str) -> Value {
        self.run(script)
            .unwrap_or_else(|error| panic!("{script}: {error}"))
    }

    /// Waits until this expression holds in the page.
    ///
    /// # Panics
    /// If it does not hold within [`PATIENCE`]. The message includes the page's text.
    pub fn wait_until(&self, expression: &str) {
        let deadline = Instant::now() + PATIENCE;
        // The script may fail while the browser navigates between pages.
        let holds = || {
            let asked = self.run(&format!("return !!({expression})"));
            asked.is_ok_and(|answer| answer == true)
        };
        while !holds() {
            assert!(
                Instant::now() < deadline,
                "never: {expression}; the page says {}",
                self.ask("return document.body.innerText")
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Presses these keys one after the other, wherever the focus is.
    ///
    /// # Panics
    /// If the browser rejects the input.
    pub fn press(&self, keys: &str) {
        let strokes = keys.chars().flat_map(|key| {
            let key = key.to_string();
            [
                json!({ "type": "keyDown", "value": key }),
                json!({ "type": "keyUp", "value": key }),
            ]
        });
        let strokes: Vec<Value> = strokes.collect();
        self.act(&json!({ "type": "key", "id": "keys", "actions": strokes }));
    }

    /// Presses a key that does not produce a character.
    ///
    /// # Panics
    /// If the browser rejects the input.
    pub fn press_key(&self, key: Key) {
        self.press(&key.code().to_string());
    }

    /// Moves the pointer to a position in the window, in CSS pixels.
    ///
    /// # Panics
    /// If the position is outside the window.
    pub fn point_at(&self, x: f64, y: f64) {
        let there = json!({ "type": "pointerMove", "duration": 0, "x": x.round(), "y": y.round() });
        self.act(&json!({ "type": "pointer", "id": "pointer", "actions": [there] }));
    }

    /// Returns the current document as HTML.
    ///
    /// # Panics
    /// If there is no document.
    #[must_use]
    pub fn document(&self) -> String {
        let source = self.runtime.block_on(self.session.ask("source"));
        let source = source.unwrap_or_else(|error| panic!("source: {error}"));
        source.as_str().expect("a document").to_owned()
    }

    /// Returns the console messages since the last call, such as script errors and security policy violations.
    ///
    /// # Panics
    /// If the driver does not return the log.
    #[must_use]
    pub fn console(&self) -> Vec<String> {
        let entries = self.tell("se/log", &json!({ "type": "browser" }));
        let entries = entries.as_array().expect("a list of entries");
        let messages = entries.iter().map(|entry| &entry["message"]);
        messages
            .map(|text| text.as_str().unwrap_or_default().to_owned())
            .collect()
    }

    /// Sets the viewport size, in CSS pixels.
    ///
    /// # Panics
    /// When the browser refuses.
    pub fn room(&self, width: u32, height: u32) {
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", &metrics);
    }

    /// Emulates a colour scheme or the print medium.
    ///
    /// # Panics
    /// When the browser refuses.
    pub fn look(&self, scheme: Scheme) {
        let (medium, colours) = match scheme {
            Scheme::Light => ("", "light"),
            Scheme::Dark => ("", "dark"),
            Scheme::Paper => ("print", "light"),
        };
        let features = json!([{ "name": "prefers-color-scheme", "value": colours }]);
        self.devtools(
            "Emulation.setEmulatedMedia",
            &json!({ "media": medium, "features": features }),
        );
    }

    /// Saves a screenshot of the whole page, including what is outside the viewport. Returns its size in bytes.
    ///
    /// # Panics
    /// When it cannot be taken or written.
    pub fn picture(&self, to: &Path) -> usize {
        self.capture(to, &json!({ "format": "png", "captureBeyondViewport": true }))
    }

    /// Saves a screenshot of the page's top left `width` by `height` pixels. Returns its size in bytes.
    ///
    /// # Panics
    /// When it cannot be taken or written.
    pub fn picture_of(&self, to: &Path, width: u32, height: u32) -> usize {
        let clip = json!({ "x": 0, "y": 0, "width": width, "height": height, "scale": 1 });
        self.capture(
            to,
            &json!({ "format": "png", "captureBeyondViewport": true, "clip": clip }),
        )
    }

    /// Prints the page to an A4 PDF file and returns the number of pages.
    ///
    /// # Panics
    /// When it cannot be printed or written.
    pub fn print(&self, to: &Path) -> usize {
        // The size of A4, in centimetres.
        let response = self.tell("print", &json!({ "page": { "width": 21.0, "height": 29.7 } }));
        let bytes = STANDARD
            .decode(response.as_str().expect("a file"))
            .expect("base64");
        assert!(bytes.starts_with(b"%PDF"), "no PDF");
        fs::write(to, &bytes).unwrap_or_else(|error| panic!("{}: {error}", to.display()));
        // A PDF has one object of type /Page per page. The newline excludes their parent, whose type is /Pages.
        let text = String::from_utf8_lossy(&bytes);
        text.matches("/Type /Page\n").count()
    }

    fn capture(&self, to: &Path, what: &Value) -> usize {
        let response = self.devtools("Page.captureScreenshot", what);
        let bytes = STANDARD
            .decode(response["data"].as_str().expect("a picture"))
            .expect("base64");
        fs::write(to, &bytes).unwrap_or_else(|error| panic!("{}: {error}", to.display()));
        bytes.len()
    }

    fn run(&self, script: &str) -> Result<Value, String> {
        let body = json!({ "script": script, "args": [] });
        self.runtime.block_on(self.session.tell("execute/sync", &body))
    }

    fn act(&self, source: &Value) {
        self.tell("actions", &json!({ "actions": [source] }));
    }

    /// Sends a Chrome DevTools Protocol command, for features that WebDriver lacks.
    fn devtools(&self, method: &str, parameters: &Value) -> Value {
        self.tell(
            "goog/cdp/execute",
            &json!({ "cmd": method, "params": parameters }),
        )
    }

    fn tell(&self, path: &str, body: &Value) -> Value {
        let answer = self.runtime.block_on(self.session.tell(path, body));
        answer.unwrap_or_else(|error| panic!("{path} {body}: {error}"))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let ended = self.runtime.block_on(self.session.end());
        // An unresponsive browser would outlive its driver, so kill it.
        let process = self.session.capabilities["goog:processID"].as_i64();
        if let (Err(_), Some(Ok(process))) = (ended, process.map(i32::try_from)) {
            let process = nix::unistd::Pid::from_raw(process);
            let _ = nix::sys::signal::kill(process, nix::sys::signal::Signal::SIGKILL);
        }
    }
}

/// Creates a directory in `target/debug` for pages and screenshots that are kept for inspection after a test.
///
/// # Panics
/// If the directory cannot be created.
#[must_use]
pub fn samples(name: &str) -> PathBuf {
    let binary = env::current_exe().expect("the test's own path");
    let target = binary.parent().and_then(Path::parent).expect("target/debug");
    let folder = target.join(name);
    fs::create_dir_all(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    folder
}

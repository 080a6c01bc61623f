//! The request handler.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::channel::Channel;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{ALLOW, HOST, HeaderValue, SET_COOKIE};
use hyper::{Method, Request, Response, StatusCode};
use tokio::sync::Semaphore;

use super::files::{Folder, content_type};
use super::frame::{Policy, error_page};
use super::index::{Run, RunIndex};
use super::live::Tail;
use super::response::{Body, response};
use super::route::{Route, query, relative};
use super::{events, guard, pages, table};

/// The maximum number of concurrent event streams. Each reads a history separately.
const STREAMS: usize = 16;
/// The size of the blocks in which files are sent, in bytes.
const BLOCK: usize = 64 << 10;
const HTML: &str = "text/html; charset=utf-8";

/// The state of the server for one results directory.
#[derive(Debug)]
pub(super) struct Server {
    root: PathBuf,
    folder: Folder,
    index: RunIndex,
    /// The accepted host names, in addition to IP addresses and `localhost`.
    names: Vec<String>,
    /// The random text without which nothing is served.
    pub(super) token: String,
    streams: Arc<Semaphore>,
}

/// The content of a response, before it is sent.
enum Answer {
    /// A page.
    Page(StatusCode, String),
    /// A file in the results directory, and whether it is a run's report.
    File(PathBuf, File, bool),
    /// The event stream of the run in this directory.
    Events(PathBuf, File),
}

impl Server {
    pub(super) fn open(root: PathBuf, names: Vec<String>) -> io::Result<Self> {
        Ok(Self {
            folder: Folder::open(&root)?,
            index: RunIndex::new(root.clone()),
            root,
            names,
            token: format!("{:032x}", rand::random::<u128>()),
            streams: Arc::new(Semaphore::new(STREAMS)),
        })
    }

    /// Handles a request. Errors become error responses.
    pub(super) async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
        let method = request.method().clone();
        let no_token = (
            StatusCode::FORBIDDEN,
            "Open the address that `workloads serve` printed, with its token",
        );
        let no_token = (!guard::has_token(&request, &self.token)).then_some(no_token);
        if let Some((status, why)) = guard::refuse(&method, host, &self.names).or(no_token) {
            let mut refused = whole(status, HTML, Policy::Page, error_page(why));
            if status == StatusCode::METHOD_NOT_ALLOWED {
                refused
                    .headers_mut()
                    .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            }
            return refused;
        }
        // A browser shares cookies among the ports of a host, so each port needs its own. `Strict` would withhold it from
        // the links of a sandboxed report.
        let port = host.and_then(|it| it.rsplit(':').next()?.parse::<u16>().ok());
        let cookie = format!(
            "ordeal-{}={}; Path=/; HttpOnly; SameSite=Lax",
            port.unwrap_or(0),
            self.token
        );
        let route = Route::of(request.uri().path());
        let asked = request.uri().query().unwrap_or_default().to_owned();
        let server = self.clone();
        // The disk may be slow, and a page is built from many files.
        let answer = tokio::task::spawn_blocking(move || server.answer(route, &asked)).await;
        let answer = answer.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot render a page");
            Answer::Page(
                StatusCode::INTERNAL_SERVER_ERROR,
                error_page("Cannot render this page; see the server's log"),
            )
        });
        let mut response = match answer {
            Answer::Page(status, text) => whole(status, HTML, Policy::Page, text),
            Answer::File(path, file, is_report) => send(&path, file, is_report),
            Answer::Events(folder, file) => match self.streams.clone().try_acquire_owned() {
                Ok(place) if method == Method::GET => events::stream(Tail::new(file), folder, place),
                Ok(_) => whole(StatusCode::OK, events::TYPE, Policy::File, String::new()),
                Err(_) => whole(
                    StatusCode::SERVICE_UNAVAILABLE,
                    HTML,
                    Policy::Page,
                    error_page("Too many live views are open; close one"),
                ),
            },
        };
        let cookie = HeaderValue::try_from(cookie).expect("the cookie is plain text");
        response.headers_mut().insert(SET_COOKIE, cookie);
        if method == Method::HEAD {
            *response.body_mut() = Full::new(Bytes::new()).boxed_unsync();
        }
        response
    }

    fn answer(&self, route: Option<Route>, asked: &str) -> Answer {
        let found = match route {
            Some(Route::Runs) => Some(page(table::runs(self.index.runs(), &query(asked)))),
            Some(Route::Run(path)) => self
                .index
                .run(&path)
                .map(|run| page(pages::run(&run, &self.root.join(&run.path)))),
            Some(Route::Compare) => return self.compare(asked),
            Some(Route::File(path)) => match self.folder.file(&path) {
                Ok(file) => {
                    let is_report = self.folder.is_report(&path);
                    Some(Answer::File(path, file, is_report))
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                Err(error) => {
                    let text = error_page(&format!("Cannot read this file: {error}"));
                    return Answer::Page(StatusCode::FORBIDDEN, text);
                }
            },
            Some(Route::Live(path)) => self.history(&path).map(|(run, file)| {
                let mut tail = Tail::new(file);
                match tail.read() {
                    Ok(()) => page(pages::live(&run, &tail.view())),
                    Err(error) => page(error_page(&format!("Cannot read the history: {error}"))),
                }
            }),
            Some(Route::Events(path)) => self
                .history(&path)
                .map(|(run, file)| Answer::Events(self.root.join(&run.path), file)),
            None => None,
        };
        found.unwrap_or_else(|| {
            Answer::Page(
                StatusCode::NOT_FOUND,
                error_page("Not found. If the run has just started, reload in a moment"),
            )
        })
    }

    fn history(&self, path: &Path) -> Option<(Run, File)> {
        let run = self.index.run(path)?;
        let file = self
            .folder
            .file(&Path::new(&run.path).join("history.jsonl"))
            .ok()?;
        Some((run, file))
    }

    fn compare(&self, asked: &str) -> Answer {
        let runs = form_urlencoded::parse(asked.as_bytes()).filter(|(name, _)| name == "run");
        let [(_, a), (_, b)] = &runs.collect::<Vec<_>>()[..] else {
            let text = error_page("Select exactly two runs in the table to compare them");
            return Answer::Page(StatusCode::BAD_REQUEST, text);
        };
        let run = |name: &str| relative(name).and_then(|path| self.index.run(&path));
        match (run(a), run(b)) {
            (Some(a), Some(b)) => page(pages::compare(&a, &b)),
            _ => Answer::Page(
                StatusCode::NOT_FOUND,
                error_page("One of these runs was not found"),
            ),
        }
    }
}

fn page(text: String) -> Answer {
    Answer::Page(StatusCode::OK, text)
}

fn whole(status: StatusCode, kind: &'static str, policy: Policy, text: String) -> Response<Body> {
    let length = Some(text.len() as u64);
    response(
        status,
        kind,
        policy,
        length,
        Full::new(Bytes::from(text)).boxed_unsync(),
    )
}

/// Sends a file in blocks, up to its current length, since a history may still be growing.
fn send(path: &Path, file: File, is_report: bool) -> Response<Body> {
    let length = file.metadata().map_or(0, |file| file.len());
    let (kind, policy) = match is_report {
        true => (HTML, Policy::Report),
        false => (content_type(path), Policy::File),
    };
    let (mut sender, body) = Channel::<Bytes, Infallible>::new(2);
    let mut file = file.take(length);
    tokio::spawn(async move {
        let mut block = vec![0; BLOCK];
        // After an error the body is shorter than its announced length, which the client notices.
        while let Ok(read @ 1..) = tokio::task::block_in_place(|| file.read(&mut block)) {
            if sender
                .send_data(Bytes::copy_from_slice(&block[..read]))
                .await
                .is_err()
            {
                return;
            }
        }
    });
    response(StatusCode::OK, kind, policy, Some(length), body.boxed_unsync())
}

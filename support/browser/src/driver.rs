//! Starts and stops the WebDriver process.

use std::env;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread;

/// The paths of a working browser and its driver.
#[derive(Debug)]
pub(crate) struct Programs {
    pub(crate) browser: String,
    driver: PathBuf,
}

impl Programs {
    /// Finds the first working browser and driver. The error says which one is missing.
    pub(crate) fn find() -> Result<Self, String> {
        let names = [
            "chromium",
            "chromium-browser",
            "google-chrome",
            "google-chrome-stable",
        ];
        let browser = names
            .into_iter()
            .find_map(path_of)
            .ok_or("no Chromium or Chrome to open the pages in (on Debian: apt-get install chromium)")?;
        // GitHub's runners set this variable to the directory of their driver.
        let configured =
            env::var_os("CHROMEWEBDRIVER").map(|folder| PathBuf::from(folder).join("chromedriver"));
        let driver = configured
            .filter(|path| answers(path))
            .or_else(|| path_of("chromedriver").map(PathBuf::from))
            .ok_or("no chromedriver to drive it with (on Debian: apt-get install chromium-driver)")?;
        Ok(Self { browser, driver })
    }
}

/// Finds a program on `PATH` whose `--version` succeeds. Ubuntu's chromium-browser may be a stub that fails.
fn path_of(name: &str) -> Option<String> {
    let folders = env::var_os("PATH")?;
    let mut paths = env::split_paths(&folders).map(|folder| folder.join(name));
    let path = paths.find(|path| answers(path))?;
    path.to_str().map(str::to_owned)
}

fn answers(program: &std::path::Path) -> bool {
    let asked = Command::new(program)
        .arg("--version")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    asked.is_ok_and(|status| status.success())
}

/// A driver process that listens on a port of its choice. It is killed on drop.
#[derive(Debug)]
pub(crate) struct Driver {
    child: Child,
    pub(crate) address: String,
}

impl Driver {
    /// The driver picks a free IPv6 port, and exits if the same IPv4 port is taken. It therefore gets several attempts.
    pub(crate) fn start(programs: &Programs) -> Self {
        let mut output = String::new();
        let driver = (0..5).find_map(|_| Self::attempt(programs, &mut output));
        driver.unwrap_or_else(|| panic!("{} names no port:\n{output}", programs.driver.display()))
    }

    fn attempt(programs: &Programs, output: &mut String) -> Option<Self> {
        let mut child = Command::new(&programs.driver)
            .arg("--port=0")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("{}: {error}", programs.driver.display()));
        let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let port = lines.by_ref().map_while(Result::ok).find_map(|line| {
            output.extend([&line, "\n"]);
            let (_, rest) = line.split_once("started successfully on port ")?;
            rest.trim_end_matches('.').parse::<u16>().ok()
        });
        let mut driver = Self {
            child,
            address: String::new(),
        };
        driver.address = format!("http://127.0.0.1:{}/", port?);
        // Drain the remaining output, so that the driver never blocks on a full pipe.
        thread::spawn(move || lines.map_while(Result::ok).for_each(drop));
        Some(driver)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

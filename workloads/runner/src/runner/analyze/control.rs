//! Asks for the controls of a run: that of a stall, that of changed addresses, and that of a known bug.
//!
//! A runner cannot leave its lab to start another cluster. So a helper process is started beforehand, and waits outside
//! for [`Request`]s on its standard input, which is a socket whose first line is the run's spec. It writes each outcome to
//! the run's folder, and then replies with one byte. An empty line interrupts it.

use std::io::{ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result};
use ordeal_cluster::{Link, guest};
use ordeal_judge::{Control, Request};
use ordeal_model::{Blamed, Contrast, Contrasts, link, link_names, write_whole};

use crate::config::Settings;
use crate::runner::process::signals::Signals;

/// The helper's subcommand.
pub const HELPER: &str = "control";

/// The connection to the helper, or `None` if controls are skipped. It is not set when a run is only analyzed.
static CONNECTION: OnceLock<Option<UnixStream>> = OnceLock::new();
/// The folder of the control, if that found a new bug.
static FAILED: OnceLock<PathBuf> = OnceLock::new();

/// Performs the one run of a `workloads` process, and its control if it needs one.
pub fn run(config: &Settings) -> Result<u8> {
    if config.terms.is_experiment {
        let _ = CONNECTION.set(None);
    } else if !config.is_stall_control
        && !config.families.is_empty()
        && !guest::is_inside()
        && Link::get().is_none()
    {
        let helper = start_helper(config).context("cannot start the process for control runs")?;
        let _ = CONNECTION.set(Some(helper));
    }
    let code = crate::runner::execute(config)?;
    // Campaigns and `replay store/latest` must get the run that shows the new bug.
    if let Some(folder) = FAILED.get() {
        let store = config.store.canonicalize()?;
        link_names("latest").try_for_each(|name| link(&store, &name, folder))?;
    }
    Ok(code)
}

fn start_helper(config: &Settings) -> std::io::Result<UnixStream> {
    let (mut ours, theirs) = UnixStream::pair()?;
    ours.set_read_timeout(Some(Duration::from_millis(20)))?;
    let mut helper = Command::new(std::env::current_exe()?);
    helper.arg(HELPER).stdin(OwnedFd::from(theirs)).spawn()?;
    ours.write_all(config.to_line().as_bytes())?;
    Ok(ours)
}

/// Returns when the helper has replied or exited.
fn ask(mut helper: &UnixStream, request: &Request, mut signals: Option<&Signals>) -> Result<()> {
    writeln!(helper, "{}", serde_json::to_string(request)?)?;
    while helper
        .read(&mut [0])
        .is_err_and(|it| matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted))
    {
        if signals.take_if(|it| it.came().is_some()).is_some() {
            writeln!(helper)?;
        }
    }
    Ok(())
}

pub fn save_contrast(dir: &Path, blamed: Blamed, contrast: Contrast) -> Result<()> {
    let mut all = Contrasts::read(dir);
    *all.of(blamed) = Some(contrast);
    write_whole(&dir.join(Contrasts::FILE), &serde_json::to_vec_pretty(&all)?)
}

/// Performs a control that the judge asks for, and saves its outcome. Returns whether there may be a new outcome. There is
/// none if the run is only analyzed, and after a signal.
pub(crate) fn perform(dir: &Path, request: &Request, signals: Option<&Signals>) -> bool {
    let connection = CONNECTION
        .get()
        .filter(|_| signals.and_then(Signals::came).is_none());
    // After an error there is no outcome, and so no pass.
    let _ = match (connection, request) {
        (Some(Some(helper)), _) => ask(helper, request, signals),
        (Some(None), Request::Contrast { blamed, .. }) => save_contrast(dir, *blamed, Contrast::Skipped),
        (Some(None), Request::KnownBug(_)) => save(dir, &Control::Skipped),
        (None, _) => return false,
    };
    let _ = Control::failed_run(dir).map(|folder| FAILED.set(folder));
    true
}

pub fn save(dir: &Path, control: &Control) -> Result<()> {
    write_whole(&dir.join(Control::FILE), &serde_json::to_vec_pretty(control)?)
}

//! Asks for the controls of a run: that of a stall, that of changed addresses, and that of a known bug.
//!
//! A runner cannot leave its lab to start another cluster. So a helper process is started beforehand, and waits outside
//! for [`Request`]s on its standard input, which is a socket. It writes each outcome to the run's folder, and then replies
//! with one byte. An empty line interrupts it.

use std::io::{ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::signals::Signals;
use crate::cluster::kubernetes::Link;
use crate::config::Settings;
use crate::finding::{Blamed, Contrast, Contrasts, Control, KnownBug, Trigger};
use crate::record::folder::{link, link_names, write_whole};
use crate::simulation::guest;
use crate::verdict::situation::Situations;
use crate::verdict::{Assessment, DoubtKind};

/// The helper's subcommand.
pub(crate) const HELPER: &str = "control";

/// The connection to the helper, or `None` if controls are skipped. It is not set when a run is only analyzed.
static CONNECTION: OnceLock<Option<UnixStream>> = OnceLock::new();
/// The folder of the control, if that found a new bug.
static FAILED: OnceLock<PathBuf> = OnceLock::new();

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Contrast { folder: PathBuf, blamed: Blamed },
    KnownBug(KnownBugRequest),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct KnownBugRequest {
    pub(crate) folder: PathBuf,
    pub(crate) trigger: Trigger,
    /// Whether the run was conclusive, so that its `plan.json` has all the faults.
    pub(crate) is_complete: bool,
    pub(crate) reached: Situations,
}

/// Performs the one run of a `workloads` process, and its control if it needs one.
pub(crate) fn run(config: &Settings, skips_control: bool) -> Result<u8> {
    if skips_control {
        let _ = CONNECTION.set(None);
    } else if !config.is_stall_control
        && !config.families.is_empty()
        && !guest::is_inside()
        && Link::get().is_none()
    {
        let helper = start_helper(config).context("cannot start the process for control runs")?;
        let _ = CONNECTION.set(Some(helper));
    }
    let code = super::execute(config)?;
    // Campaigns and `replay store/latest` must get the run that shows the new bug.
    if let Some(folder) = FAILED.get() {
        let store = config.store.canonicalize()?;
        link_names("latest").try_for_each(|name| link(&store, &name, folder))?;
    }
    Ok(code)
}

/// Whether `reduce` or `replay` started this run.
pub(super) fn is_experiment() -> bool {
    matches!(CONNECTION.get(), Some(None))
}

fn start_helper(config: &Settings) -> std::io::Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    ours.set_read_timeout(Some(Duration::from_millis(20)))?;
    let mut helper = Command::new(std::env::current_exe()?);
    helper.args([HELPER, "--"]).args(config.arguments());
    helper.stdin(OwnedFd::from(theirs)).spawn().map(|_| ours)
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

/// The outcome of the control of the run in `dir` that leaves out what is `blamed`. A run that has just ended performs
/// that control now.
pub(super) fn contrast(dir: &Path, blamed: Blamed, signals: Option<&Signals>) -> Option<Contrast> {
    let folder = dir.to_owned();
    // After an error there is no outcome, and so no finding and no pass.
    let _ = match CONNECTION
        .get()
        .filter(|_| signals.and_then(Signals::came).is_none())
    {
        Some(Some(helper)) => ask(helper, &Request::Contrast { folder, blamed }, signals),
        Some(None) => save_contrast(dir, blamed, Contrast::Skipped),
        None => Ok(()),
    };
    Contrasts::read(dir).of(blamed).take()
}

pub(crate) fn save_contrast(dir: &Path, blamed: Blamed, contrast: Contrast) -> Result<()> {
    let mut all = Contrasts::read(dir);
    *all.of(blamed) = Some(contrast);
    write_whole(&dir.join(Contrasts::FILE), &serde_json::to_vec_pretty(&all)?)
}

/// If all `findings` are known and one of them has a trigger, the control decides whether the run passes.
pub(super) fn apply(
    dir: &Path,
    known: &[KnownBug],
    reached: &Situations,
    signals: Option<&Signals>,
    assessment: &mut Assessment,
) {
    let findings = &assessment.findings;
    let triggered =
        (findings.iter().enumerate()).find_map(|(place, it)| Some((place, Trigger::of(it, known)?)));
    let Some((place, trigger)) = triggered.filter(|_| findings.iter().all(|it| it.known.is_some())) else {
        return;
    };
    let request = KnownBugRequest {
        folder: dir.to_owned(),
        trigger,
        is_complete: assessment.doubts().is_empty(),
        reached: reached.clone(),
    };
    // After an error there is no `control.json`, and so no pass.
    let _ = match CONNECTION
        .get()
        .filter(|_| signals.and_then(Signals::came).is_none())
    {
        Some(Some(helper)) => ask(helper, &Request::KnownBug(request), signals),
        Some(None) => save(dir, &Control::Skipped),
        None => Ok(()),
    };
    match Control::read(dir) {
        Some(Control::Passed { evidence, not_checked }) => {
            assessment.resolve_by_control();
            let finding = &mut assessment.findings[place];
            finding.evidence.extend(evidence);
            finding.not_checked = not_checked;
        }
        Some(Control::Failed { finding, .. }) => {
            assessment.findings.push(*finding);
            let _ = Control::failed_run(dir).map(|folder| FAILED.set(folder));
        }
        Some(Control::Inconclusive { reason }) => assessment.add_doubts([DoubtKind::ControlMissing.because(reason)]),
        Some(Control::Skipped) => {}
        None => assessment.add_doubts([DoubtKind::ControlMissing.because(
            "the known bug may hide another, and no control run without its trigger has finished. Repeat the run with \
             `workloads run`",
        )]),
    }
}

pub(crate) fn save(dir: &Path, control: &Control) -> Result<()> {
    write_whole(&dir.join(Control::FILE), &serde_json::to_vec_pretty(control)?)
}

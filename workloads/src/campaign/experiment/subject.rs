//! A recorded finding as the subject of experiments.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use nemesis::FaultPlan;
use ordeal_judge::{Finding, principal};
use ordeal_model::{REDUCED_SCRIPT, origin, script_file};
use ordeal_runner::{RunSpec, Settings};

use super::Recipe;
use crate::campaign::Results;

/// An invalid run.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(crate) folder: PathBuf,
    pub(crate) finding: Finding,
    /// The whole run, with its faults as they were injected.
    pub(crate) executed: Recipe,
    /// Its spec, with the plan and the system file that belong to the folder.
    pub(crate) spec: RunSpec,
    /// Its spec with the faults as they were given.
    pub(super) recorded: RunSpec,
}

impl Subject {
    /// Reads the folder, and runs none of its programs.
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let folder = &ordeal_judge::Control::failed_run(folder).unwrap_or_else(|| folder.to_owned());
        let shown = folder.display();
        let folder = folder
            .canonicalize()
            .with_context(|| format!("no run found at {shown}"))?;
        let mut spec = RunSpec::open(&folder)?;
        let findings = findings_of(&folder).context("the run has no verdict yet")?;
        let finding = principal(&findings).with_context(|| {
            format!("{shown}: only an invalid run can be reduced or replayed, and this one is not invalid")
        })?;
        spec.system_name = origin::system(&folder, &spec.system_name);
        let (recorded, plan) = (spec.clone(), folder.join("plan.json"));
        let text = fs::read_to_string(&plan)
            .with_context(|| format!("no run found: cannot read {shown}/plan.json"))?;
        spec.follow_plan(plan);
        let plan = FaultPlan::from_json(&text).with_context(|| format!("{shown}/plan.json"))?;
        let mut executed = Recipe::of(&spec, plan);
        let scripts = [
            REDUCED_SCRIPT.to_owned(),
            script_file(findings.iter().take_while(|it| *it != finding).count()),
        ];
        if let Some(script) = scripts
            .iter()
            .map(|name| folder.join(name))
            .find(|it| it.is_file())
        {
            // The script has its own faults and length.
            executed = executed.without_faults(Duration::ZERO);
            spec.script = Some(script);
        }
        Ok(Self {
            finding: finding.clone(),
            folder,
            executed,
            recorded,
            spec,
        })
    }

    pub(crate) fn settings(&self) -> Result<Settings> {
        Settings::new(&self.spec)
    }

    /// When the finding's proof begins and ends.
    pub(crate) fn proof(&self) -> [Duration; 2] {
        let times = self
            .finding
            .circumstances
            .between_s
            .unwrap_or((0.0, f64::INFINITY));
        <[f64; 2]>::from(times).map(|at| Duration::try_from_secs_f64(at).unwrap_or(self.executed.length()))
    }

    /// The run up to its finding.
    pub(crate) fn recipe(&self) -> Recipe {
        self.executed.until(self.proof()[1])
    }

    /// The slowest start or recovery of its run. `None` if its history does not tell.
    pub(crate) fn slowest_recovery(&self) -> Option<Duration> {
        let history = BufReader::new(fs::File::open(self.folder.join("history.jsonl")).ok()?);
        let line = (history.lines().map_while(Result::ok)).find(|it| it.contains("\"recovery_limit_ms\""))?;
        let event: serde_json::Value = serde_json::from_str(&line).ok()?;
        let [start, recovery] = ["startup_ms", "recovery_ms"].map(|name| event["value"][name].as_u64());
        start.max(recovery).map(Duration::from_millis)
    }
}

/// The findings of the run in `folder`, with the results of experiments.
pub(crate) fn findings_of(folder: &Path) -> Result<Vec<Finding>> {
    let mut findings = Results::read(folder)?.findings();
    let principal = findings.iter_mut().min_by_key(|finding| finding.known.is_some());
    if let (Some(finding), Some(explained)) = (principal, Finding::explained(folder)) {
        *finding = explained;
    }
    Ok(findings)
}

//! The turns of crash states that a hunt has had, and their combined result.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ordeal_crash::{Coverage, FindingResult, Summary};
use ordeal_judge::checklist::{Checklist, State, Topic};
use ordeal_judge::{Assessment, Demands, Review};
use ordeal_model::{DoubtKind, Grade, folders, owned};
use serde::{Deserialize, Serialize};

use crate::campaign::{Finished, Ran};

/// The turns' results directory, inside the hunt's.
pub(super) const FOLDER: &str = "crash";

/// What a turn was given when it began.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Allotment {
    /// How long the hunt had searched.
    pub(super) began_s: f64,
    /// Its part of the share.
    pub(super) portion_s: f64,
    /// How many times as long it may take, because other runs execute beside it.
    pub(super) stretch: u32,
}

/// A turn in the hunt's journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct TurnEntry {
    #[serde(flatten)]
    pub(super) allotment: Allotment,
    /// Its folder below [`FOLDER`], or the last words of a turn without a verdict.
    pub(super) outcome: Result<PathBuf, String>,
}

impl TurnEntry {
    pub(super) fn of(allotment: Allotment, ran: &Ran) -> Self {
        let folder = ran.folder.as_deref().filter(|it| summary_in(it).is_some());
        Self {
            allotment,
            outcome: folder.map(name_of).ok_or_else(|| ran.last_words.clone()),
        }
    }
}

/// The test's name and the time of a run's folder.
fn name_of(folder: &Path) -> PathBuf {
    folder
        .iter()
        .skip(folder.iter().count().saturating_sub(2))
        .collect()
}

fn summary_in(folder: &Path) -> Option<Summary> {
    Summary::read(folder).ok()?
}

/// A turn with a verdict.
pub(super) struct Turn {
    pub(super) folder: PathBuf,
    pub(super) summary: Summary,
    allotment: Allotment,
}

impl Turn {
    /// Whether its time ended before it had checked the states that a pass requires.
    pub(super) fn is_unfinished(&self) -> bool {
        self.summary.assessment().has_doubt(DoubtKind::OutOfTime)
    }

    fn stage(&self) -> CrashStage {
        CrashStage {
            began_s: self.allotment.began_s,
            ..CrashStage::of(&self.folder, &self.summary)
        }
    }
}

pub(super) struct Turns {
    folder: PathBuf,
    /// Oldest first.
    pub(super) judged: Vec<Turn>,
    /// The last words of the turns since then, which had no verdict.
    pub(super) failures: Vec<String>,
}

impl Turns {
    /// `out` is the hunt's folder.
    pub(super) fn new(out: &Path) -> Self {
        Self {
            folder: out.join(FOLDER),
            judged: Vec::new(),
            failures: Vec::new(),
        }
    }

    /// The results directory of a turn.
    pub(super) fn store(&self) -> PathBuf {
        self.folder.clone()
    }

    pub(super) fn add(&mut self, TurnEntry { allotment, outcome }: TurnEntry) {
        let read = |name: PathBuf| {
            let folder = self.folder.join(name);
            let missing = || format!("its results in {} are missing", folder.display());
            Ok(Turn {
                summary: summary_in(&folder).ok_or_else(missing)?,
                folder: folder.canonicalize().map_err(|_| missing())?,
                allotment,
            })
        };
        match outcome.and_then(read) {
            Ok(turn) => {
                self.judged.push(turn);
                self.failures.clear();
            }
            Err(why) => self.failures.push(why),
        }
    }

    /// How much of the share they have used.
    pub(super) fn used(&self) -> Duration {
        let used =
            |it: &Turn| (it.summary.seconds / f64::from(it.allotment.stretch)).min(it.allotment.portion_s);
        Duration::try_from_secs_f64(self.judged.iter().map(used).sum()).unwrap_or_default()
    }

    /// How long the hunt had searched when the last one ended.
    pub(super) fn ended(&self) -> Duration {
        let seconds = self
            .judged
            .last()
            .map(|it| it.allotment.began_s + it.summary.seconds);
        Duration::try_from_secs_f64(seconds.unwrap_or_default()).unwrap_or_default()
    }

    /// The folders of those that have findings.
    pub(super) fn with_findings(&self) -> impl Iterator<Item = PathBuf> {
        let found = self.judged.iter().filter(|it| !it.summary.findings.is_empty());
        found.map(|it| it.folder.clone())
    }

    pub(super) fn has_new_finding(&self) -> bool {
        (self.judged.iter()).any(|it| it.summary.assessment().grade() == Grade::Fail)
    }

    /// What they have ticked together, and the situations that they have left open.
    pub(super) fn checklist(&self) -> Checklist {
        let mut all = Checklist::default();
        let lines = self.judged.iter().flat_map(|it| it.summary.checklist.lines());
        for line in lines.filter(|it| it.item.topic == Topic::CrashStates || it.state == State::Done) {
            all.add(line.clone());
        }
        all
    }

    /// Their combined result, if there was one. A last turn without a verdict yields only to a finding.
    pub(super) fn stage(&self) -> Option<CrashStage> {
        if let Some(why) = self.failures.last().filter(|_| !self.has_new_finding()) {
            let mut summary = Summary::default();
            summary.headline = format!("no verdict; `workloads crash` shows why. It ended with: {why}");
            return Some(CrashStage::of(&self.folder, &summary));
        }
        let mut all = Vec::from_iter(self.judged.iter().map(Turn::stage));
        let worst = all.iter().position(|it| it.assessment.grade() == Grade::Fail);
        let worst = worst.or_else(|| all.iter().position(|it| it.assessment.has_suspicion()));
        let finished = || self.judged.iter().rposition(|it| !it.is_unfinished());
        let mut stage = all.remove(worst.or_else(finished).or(all.len().checked_sub(1))?);
        all.into_iter().for_each(|it| stage.add(it));
        Some(stage)
    }

    /// The folders that no entry names.
    fn unrecorded(&self) -> Vec<PathBuf> {
        let mut all = Vec::from_iter(folders(&self.folder).iter().flat_map(|test| folders(test)));
        all.retain(|it| {
            self.judged
                .iter()
                .all(|turn| name_of(&turn.folder) != name_of(it))
        });
        all
    }

    /// An entry for each turn with a finding that a killed hunt has not recorded. It had searched for `elapsed`.
    pub(super) fn unrecorded_findings(&self, elapsed: Duration) -> Vec<TurnEntry> {
        let entry = |folder: PathBuf| {
            let summary = summary_in(&folder).filter(|it| !it.findings.is_empty())?;
            let allotment = Allotment {
                began_s: (elapsed.as_secs_f64() - summary.seconds).max(0.0),
                portion_s: summary.seconds,
                stretch: 1,
            };
            Some(TurnEntry {
                allotment,
                outcome: Ok(name_of(&folder)),
            })
        };
        self.unrecorded().into_iter().filter_map(entry).collect()
    }

    /// Deletes what the turns without an entry or a verdict have left.
    pub(super) fn tidy(&self) {
        self.unrecorded().iter().for_each(|it| owned::remove(it));
    }
}

/// The result of the worst turn, with the totals and the findings of all.
#[derive(Debug, Clone, Serialize)]
pub(super) struct CrashStage {
    headline: String,
    states_checked: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) by_situation: Vec<Coverage>,
    findings: Vec<FindingResult>,
    report: PathBuf,
    began_s: f64,
    /// Why the turn is inconclusive, regardless of its findings.
    inconclusive: Option<String>,
    #[serde(skip)]
    pub(super) assessment: Assessment,
}

impl CrashStage {
    /// Decides whether to accept a turn's result, or to repeat the turn alone because parallel runs may have disturbed
    /// it. A turn that merely ran out of time is not repeated.
    pub(super) fn review(run: &Finished) -> Review {
        let folder = run.ran.folder.as_deref();
        let Some(stage) = folder.and_then(|it| Some(Self::of(it, &summary_in(it)?))) else {
            return Review::Accept;
        };
        let demands = Demands {
            has_deadlines: stage.findings.iter().all(|it| it.may_be_slowness),
            must_pass: stage.assessment.has_suspicion(),
            ..Demands::default()
        };
        match run.company.review(Some(&stage.assessment), demands) {
            Review::Accept => Review::Accept,
            Review::Repeat | Review::Confirm => Review::Repeat,
        }
    }

    fn of(folder: &Path, summary: &Summary) -> Self {
        let assessment = summary.assessment();
        Self {
            headline: summary.headline.clone(),
            states_checked: summary.states_checked,
            by_situation: summary.by_situation.clone(),
            findings: summary.findings.clone(),
            report: folder.join("report.html"),
            began_s: 0.0,
            inconclusive: assessment.listed_doubts().pop(),
            assessment,
        }
    }

    fn add(&mut self, other: Self) {
        self.states_checked += other.states_checked;
        for more in other.by_situation {
            match self
                .by_situation
                .iter_mut()
                .find(|it| it.situation == more.situation)
            {
                Some(total) => total.add(&more),
                None => self.by_situation.push(more),
            }
        }
        for mut finding in other.findings {
            finding.seconds += other.began_s - self.began_s;
            let is_new = self.findings.iter().all(|it| it.signature != finding.signature);
            self.findings.extend(is_new.then_some(finding));
        }
    }

    /// Describes the first new finding or, if there is none, the reason why the last turn is inconclusive.
    pub(super) fn problem(&self) -> Option<String> {
        let new = self.findings.iter().find(|finding| finding.known.is_none());
        new.map(|it| format!("{}; see {}", it.cause, self.report.display()))
            .or(self.inconclusive.clone())
    }

    pub(super) fn line(&self) -> String {
        format!("{} ({} states)", self.headline, self.states_checked)
    }
}

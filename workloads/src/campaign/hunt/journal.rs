//! The journal of a hunt: its runs, and its turns of crash states.

use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Deserializer, Serialize};

use super::runs::experiment::Entry;
use super::turns::{TurnEntry, Turns};
use crate::campaign::{Edition, Journal};

pub(super) const FILE: &str = "trials.jsonl";

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Line {
    Run(Box<Entry>),
    Turn { crash_turn: TurnEntry },
}

impl<'de> Deserialize<'de> for Line {
    /// Unlike the derived code, this says what is wrong with a damaged line.
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let json = serde_json::Value::deserialize(input)?;
        let line = match json.get("crash_turn") {
            Some(turn) => TurnEntry::deserialize(turn).map(|crash_turn| Self::Turn { crash_turn }),
            None => Entry::deserialize(&json).map(|it| Self::Run(Box::new(it))),
        };
        line.map_err(serde::de::Error::custom)
    }
}

pub(super) struct HuntJournal {
    file: Journal<Line>,
    runs: Vec<Entry>,
    pub(super) turns: Turns,
}

impl HuntJournal {
    /// Opens or creates the journal in `out`. With `is_fresh`, or if no run has had a verdict, it starts empty: whatever
    /// prevented the system from starting may have been fixed since.
    pub(super) fn open(out: &Path, edition: &Edition, is_fresh: bool) -> Result<Self> {
        let path = out.join(FILE);
        if is_fresh {
            Journal::<Line>::begin_anew(&path)?;
        }
        let mut file = Journal::open(&path, edition)?;
        let has_verdict = |line: &Line| matches!(line, Line::Run(run) if !run.is_broken());
        if !file.entries().iter().any(has_verdict) {
            drop(file);
            Journal::<Line>::begin_anew(&path)?;
            file = Journal::open(&path, edition)?;
        }
        let (mut runs, mut turns) = (Vec::new(), Turns::new(out));
        for line in file.entries() {
            match line {
                Line::Run(run) => runs.push(Entry::clone(run)),
                Line::Turn { crash_turn } => turns.add(crash_turn.clone()),
            }
        }
        Ok(Self { file, runs, turns })
    }

    /// The runs, oldest first.
    pub(super) fn entries(&self) -> &[Entry] {
        &self.runs
    }

    pub(super) fn keep(&mut self, run: Entry) -> Result<()> {
        self.file.keep(Line::Run(Box::new(run.clone())))?;
        self.runs.push(run);
        Ok(())
    }

    pub(super) fn keep_turn(&mut self, turn: TurnEntry) -> Result<()> {
        let crash_turn = turn.clone();
        self.file.keep(Line::Turn { crash_turn })?;
        self.turns.add(turn);
        Ok(())
    }
}

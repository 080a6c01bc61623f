//! Joins the files of one run, such as one for each client, into one history.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::Path;

use super::replies::may_read_nil;
use super::{
    Builder, Event, EventKind, Form, Header, History, ImportRules, Labels, Nanos, Operation, Outcome,
    Process, ProcessId, TimeScale, Value, Word, is_read,
};

/// What is needed to tell whether a history is a part of a larger run.
#[derive(Debug)]
struct Outline {
    /// The times of its operations, as its file has them.
    span: RangeInclusive<i128>,
    /// Its processes, if it records any.
    processes: BTreeSet<ProcessId>,
}

/// Tells whether several histories are parts of one run.
#[derive(Debug)]
pub struct RunParts(Option<Vec<Outline>>);

impl RunParts {
    /// Without `may_be_of_one_run`, no history is looked at.
    pub fn new(may_be_of_one_run: bool) -> RunParts {
        RunParts(may_be_of_one_run.then(Vec::new))
    }

    /// Adds a history. An empty one shows nothing, because a client may have sent no request.
    pub fn add(&mut self, history: &History) {
        let Some(earlier) = self.0.as_mut().filter(|_| !history.is_empty()) else {
            return;
        };
        match Outline::of(history).filter(|it| earlier.last().is_none_or(|last| last.complements(it))) {
            Some(outline) => earlier.push(outline),
            None => self.0 = None,
        }
    }

    /// Whether no history so far shows that they are different runs.
    pub fn may_be_of_one_run(&self) -> bool {
        self.0.is_some()
    }

    /// Whether at least two histories were added, and each complements the one before.
    pub fn are_of_one_run(&self) -> bool {
        self.0.as_ref().is_some_and(|parts| parts.len() > 1)
    }
}

impl TimeScale {
    fn in_file(self, time: Nanos) -> i128 {
        self.origin + i128::from(time.0) * self.unit
    }
}

impl Outline {
    /// `None` if the history has no times, or is known to be a whole run.
    fn of(history: &History) -> Option<Outline> {
        let scale = scale_of(history).filter(|_| history.header.seed.is_none() && !is_of_one_key(history))?;
        let first = history.operations().map(Operation::invoked_at).min()?;
        let last = history
            .operations()
            .map(|it| it.completed_at().unwrap_or(it.invoked_at()))
            .max()?;
        let named = history.operations().filter(|_| history.lacks_sessions.is_none());
        Some(Outline {
            span: scale.in_file(first)..=scale.in_file(last),
            processes: named.map(Operation::process).collect(),
        })
    }

    /// Whether two files look like parts of one run: they have different clients, or one client each at the same time.
    fn complements(&self, other: &Outline) -> bool {
        let overlap = self.span.contains(other.span.start()) || other.span.contains(self.span.start());
        let differ = !self.processes.is_empty() && self.processes.is_disjoint(&other.processes);
        differ || overlap && self.span != other.span && self.processes.len().max(other.processes.len()) <= 1
    }
}

/// Whether a history has the path `independent/KEY/history.edn`, at which Jepsen stores the operations of one key.
fn has_path_of_key(history: &History) -> bool {
    let path = history.file().and_then(|file| std::path::absolute(file).ok());
    let folder = path.as_deref().and_then(|path| path.ancestors().nth(2));
    history.dialect() != Form::Ordeal
        && folder
            .and_then(Path::file_name)
            .is_some_and(|name| name == "independent")
}

/// Whether a history is all that Jepsen recorded of one key: by its path, or because it has several clients, no keys,
/// and the write of every value that it reads.
fn is_of_one_key(history: &History) -> bool {
    let is_closed = || {
        let written = history.written_values();
        let reads = history.operations().filter(|it| is_read(it.f()));
        reads
            .map(|it| it.record().output)
            .all(|it| it == Word::NIL || written.contains(&it))
    };
    has_path_of_key(history)
        || history.dialect() != Form::Ordeal
            && history.keys.iter().all(|key| *key == Word::ABSENT)
            && history
                .margins
                .iter()
                .any(|it| it.process != history.margins[0].process)
            && is_closed()
}

/// An event of a part.
struct Timed {
    /// Its time in the file.
    time: i128,
    /// The line of its operation.
    line: u64,
    labels: Option<Labels>,
    event: Event,
}

/// `None` if the history has no times. In EDN, a missing time is 0.
fn scale_of(history: &History) -> Option<TimeScale> {
    let has_times = history.is_empty() || history.margins.iter().any(|it| it.completed_at > Nanos(0));
    // The reader of records moves the return of an indeterminate operation back, possibly to time 0.
    let is_open = history.operations().all(|it| it.outcome() == Outcome::Info);
    history.scale.filter(|_| has_times || is_open)
}

/// The events of a part in order.
fn timed_events(part: &History) -> Result<Vec<Timed>, String> {
    let refusal = |why| {
        format!(
            "{}: cannot be merged, because {why}; record the time of each invocation and completion, from one clock for all files",
            part.file().unwrap_or_default()
        )
    };
    let scale = scale_of(part).ok_or_else(|| refusal("it lacks usable times"))?;
    let mut operations = part.operations();
    let (mut events, mut latest) = (Vec::new(), BTreeMap::new());
    for event in part.events() {
        let (time, line) = latest.entry(event.process).or_insert((Nanos(0), 1));
        let mut labels = None;
        if event.process != Process::Nemesis {
            if std::mem::replace(time, event.time) > event.time {
                return Err(refusal("the time of a process goes backwards"));
            }
            if event.kind == EventKind::Invoke
                && let Some(operation) = operations.next()
            {
                *line = operation.line();
                labels = operation.record_labels().cloned();
            }
        }
        events.push(Timed {
            time: scale.in_file(event.time),
            line: *line,
            labels,
            event,
        });
    }
    Ok(events)
}

fn merged_header(parts: &[History]) -> Result<Header, String> {
    let mut declared = parts.iter().map(History::header).filter(|it| it.model.is_some());
    if let Some(first) = declared.next() {
        return match declared.all(|it| (&it.model, &it.init) == (&first.model, &first.init)) {
            true => Ok(first.clone()),
            false => {
                Err("these files cannot be merged, because their headers differ in model or init".to_owned())
            }
        };
    }
    // A reader guesses the initial value from one file, and another file may refute that guess.
    let init = |part: &History| {
        (part.header.init.clone()).or_else(|| (part.form == Form::KeyValueLog).then(|| Value::from("")))
    };
    let is_refuted = parts
        .iter()
        .any(|part| init(part).is_none() && part.operations().any(may_read_nil));
    Ok(Header {
        init: parts.iter().find_map(init).filter(|_| !is_refuted),
        other: parts
            .iter()
            .rev()
            .flat_map(|it| it.header.other.clone())
            .collect(),
        ..parts.first().map(History::header).cloned().unwrap_or_default()
    })
}

/// The events of all `parts` in the order of their times, which must come from one clock. Processes of different parts
/// stay different.
///
/// # Errors
/// If a part has no times, or the parts do not fit together.
pub fn merge(parts: Vec<History>) -> Result<History, String> {
    let name = Vec::from_iter(parts.iter().filter_map(History::file)).join(" + ");
    let is_current = parts.iter().all(|it| it.rules == ImportRules::Current);
    if is_current && parts.len() > 1 && parts.iter().all(has_path_of_key) {
        return Err(format!(
            "{name}: cannot be merged, because each is the history of another key; check them without --merge"
        ));
    }
    let named = parts.iter().filter_map(|it| it.scale).filter(|it| it.is_named);
    if BTreeSet::from_iter(named.map(|it| it.unit)).len() > 1 {
        return Err(format!(
            "{name}: cannot be merged, because their times have different units; use one unit"
        ));
    }
    let mut builder = Builder::new(merged_header(&parts)?, Form::Ordeal, Some(name));
    builder.history.rules = parts.first().map(|it| it.rules).unwrap_or_default();
    builder.history.layout = parts.iter().map(|it| it.layout).max().unwrap_or_default();
    builder.history.guesses_init = parts.iter().any(|it| it.guesses_init);
    // If the files have different formats, use the conventions of the format that assumes least about the initial value
    // and failed cas operations. The list below is in order of preference.
    let is_used = |form: &Form| parts.iter().any(|it| it.form == *form && !it.is_empty());
    let form = [Form::Ordeal, Form::Edn, Form::KeyValueLog]
        .into_iter()
        .find(is_used);
    builder.history.merged_form = form.filter(|_| builder.history.rules != ImportRules::Release05);
    builder.history.lacks_sessions = parts.iter().find_map(|it| it.lacks_sessions.clone());
    let unit = parts.iter().filter_map(|it| Some(it.scale?.unit)).min();
    let has_keys = parts
        .iter()
        .flat_map(History::operations)
        .any(|it| it.key().is_some());
    let (mut events, mut taken) = (Vec::new(), BTreeSet::new());
    for mut part in parts {
        // A file of writes alone does not show that its values are [key value] pairs.
        if has_keys && part.is_invoked_with_pairs() {
            part = part.split_pairs().map_err(|error| error.to_string())?;
        }
        let own = BTreeSet::from_iter(part.operations().map(|it| it.process().0));
        let clash = taken.last().filter(|_| !own.is_disjoint(&taken));
        let offset = clash.map_or(0, |last: &u64| last.wrapping_add(1));
        if offset > 0 {
            let file = part.file().unwrap_or_default();
            builder
                .history
                .notes
                .push(format!("{offset} is added to the process numbers of {file}"));
        }
        taken.extend(own.iter().map(|id| id.wrapping_add(offset)));
        for mut timed in timed_events(&part)? {
            if let Process::Client(ProcessId(id)) = &mut timed.event.process {
                *id = id.wrapping_add(offset);
            }
            events.push(timed);
        }
    }
    events.sort_by_key(|it| it.time);
    let origin = events.first().map_or(0, |it| it.time);
    for (
        index,
        Timed {
            time,
            line,
            labels,
            event,
        },
    ) in (0..).zip(events)
    {
        let time = u64::try_from((time - origin) / unit.unwrap_or(1));
        let time = Nanos(time.map_err(|_| "the times of these files are too far apart; use one unit")?);
        (builder.push_event(Event { index, time, ..event }, line)).map_err(|error| error.to_string())?;
        if let Some(labels) = labels {
            builder.label_last(labels);
        }
    }
    builder.finish().map_err(|error| error.to_string())
}

//! The online checker: checks a history while it is being recorded.

mod action;
mod frontier;
mod lane;
mod offers;
mod online;
mod whole;

use std::io::Read;

use crate::check::untested;
use crate::history::{Builder, Event, Flaw, Form, Header, HistoryError, Nanos, Place, Value};
use crate::model::{CheckError, model_of};
use crate::read::{
    Clock, JsonLines, ReadOptions, Shape, Sink, Source, event_of, malformed, nothing, unreadable,
};
use crate::verdict::{Analysis, CheckOptions, Limit, Verdict};
use online::Online;
use whole::{Unwatched, Whole};

/// Checks events as they happen, and detects a violation as soon as the concurrent operations have outcomes.
///
/// Registers (`register`, `cas-register`, `kv`) are checked incrementally. The monitor keeps the set of
/// possible configurations of each key, so it can discard past events. Memory use depends on the number of
/// keys, the open and indeterminate operations, and a window of [`CheckOptions::memory_limit`] / 256
/// operations (about a million by default). A history that fits into a quarter of the window is kept whole,
/// and the final analysis has a linearization or a minimal counterexample. A longer valid history gets no
/// witness, and a counterexample starts at the last point where the key's value was known. A key with more
/// open or indeterminate operations than fit is reported as unknown.
///
/// If there are too many configurations (many indeterminate operations, or hundreds open at once on one key),
/// only the most promising are kept. One surviving configuration proves the history valid. If none survives,
/// the offline search checks the events since the value was last known, so a discarded configuration never
/// causes a false positive. If the deciding events have been discarded by then, the verdict is unknown.
///
/// [`CheckOptions::time_limit`] counts from the monitor's creation and ends a stream with an unknown verdict.
/// A caller that pushes events must watch the time itself and call [`Monitor::give_up`].
///
/// Histories of other models are kept whole. The verdict is unknown if they exceed
/// [`CheckOptions::memory_limit`], or three quarters of the free memory. They are rechecked periodically,
/// with open operations treated as indeterminate. These checks take at most about a tenth of the elapsed
/// time, and at most 5 s each. A violation is therefore detected a little late, or only at the end if a check
/// needs longer. There are no periodic checks if no model is named, or for transactions that need not respect
/// real time.
///
/// Events pushed after the first violation are ignored. After an event is rejected, every later push or
/// request for a verdict fails with the same error.
///
/// ```
/// use checker::history::{Event, EventKind, Header, Nanos, ProcessId, Value};
/// use checker::{CheckOptions, Monitor, Status, Verdict};
///
/// let mut monitor = Monitor::new(&Header::for_model("register"), &CheckOptions::default())?;
/// let event = |index, kind, value: Value| Event::new(index, Nanos(index), ProcessId(0), kind, "get", value);
/// monitor.push(&event(0, EventKind::Invoke, Value::Nil))?;
/// monitor.push(&event(1, EventKind::Ok, Value::Int(7)))?;
/// // The next event proves that nothing else happened at the previous timestamp.
/// let status = monitor.push(&event(2, EventKind::Invoke, Value::Nil))?;
/// assert!(matches!(status, Status::Violated { .. }));
/// assert!(matches!(monitor.finish()?.verdict, Verdict::Illegal(_)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Monitor {
    held: Held,
    options: CheckOptions,
    line: u64,
    /// Whether the events parsed from lines have timestamps.
    clock: Clock,
    status: Status,
    /// The location of the rejected event, and the reason.
    refused: Option<(Place, Flaw)>,
}

/// The monitor's state, by kind of model.
#[derive(Debug)]
enum Held {
    /// Registers, by key.
    Online(Box<Online>),
    /// Other models: the whole history.
    Whole(Box<Whole>),
}

/// What a monitor has noticed so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// No violation has been found so far.
    Fine,
    /// The history is invalid whatever follows; [`Monitor::finish`] explains why.
    Violated {
        /// The key, in histories with keys.
        key: Option<Value>,
    },
}

impl Monitor {
    /// A monitor for a history with this header.
    ///
    /// # Errors
    /// [`CheckError::UnknownModel`] if the header names a model that does not exist.
    pub fn new(header: &Header, options: &CheckOptions) -> Result<Monitor, CheckError> {
        Monitor::named(header, options, None)
    }

    /// Creates a monitor that checks after every event, for any model and without a time limit.
    #[cfg(test)]
    pub(crate) fn looking_always(header: &Header, options: &CheckOptions) -> Result<Monitor, CheckError> {
        let mut monitor = Monitor::new(header, options)?;
        if let Held::Whole(whole) = &mut monitor.held {
            whole.look_always();
        }
        Ok(monitor)
    }

    /// Like [`Monitor::new`]. Errors include `name`, the file whose lines go to [`Monitor::push_line`].
    ///
    /// # Errors
    /// Those of [`Monitor::new`].
    pub fn named(
        header: &Header,
        options: &CheckOptions,
        name: Option<String>,
    ) -> Result<Monitor, CheckError> {
        let mut header = header.clone();
        // Set the model here, so that the events it does not accept are rejected as they arrive.
        if let Some(model) = options.model {
            header.model = Some(model.as_str().to_owned());
        }
        let builder = Builder::new(header, Form::Ordeal, name);
        let named = builder.history.header.model.is_some();
        let model = if named {
            Some(model_of(&builder.history, options)?)
        } else {
            None
        };
        let held = match model {
            Some(model) if model.is_register() => {
                Held::Online(Box::new(Online::new(builder, options, model)))
            }
            _ => Held::Whole(Box::new(Whole::new(builder, options, model))),
        };
        Ok(Monitor {
            held,
            options: options.clone(),
            line: 0,
            clock: Clock::NotSeen,
            status: Status::Fine,
            refused: None,
        })
    }

    /// Checks a history in Ordeal's format while reading it, using no more memory than a monitor. Reading stops at the
    /// first violation. `name` is used in error messages, and `options` gives the options for the history's header.
    ///
    /// # Errors
    /// Read errors, and those of `options` and [`check`](crate::check()). Other formats cannot be streamed, because
    /// their events may be out of order in the file.
    pub fn stream(
        from: impl Read + Send,
        name: Option<String>,
        options: impl FnOnce(&Header) -> Result<CheckOptions, CheckError>,
    ) -> Result<Analysis, CheckError> {
        let source = Source::new(from, &ReadOptions::default());
        let mut source = source.map_err(|error| unreadable(name.as_deref(), error))?;
        match Shape::of_source(&mut source, name.as_deref())? {
            Shape::JsonLines => {}
            Shape::Empty => return Err(nothing(name.as_deref()).into()),
            _ => {
                let flaw =
                    Flaw::Syntax("only JSON Lines can be streamed; use `checker convert` first".to_owned());
                return Err(malformed(name.as_deref(), 1, flaw).into());
            }
        }
        let mut lines = JsonLines::new(source, name.clone());
        let header = lines.header()?.unwrap_or_default();
        let mut monitor = Monitor::named(&header, &options(&header)?, name)?;
        match &mut monitor.held {
            Held::Online(online) => {
                lines.feed(online.as_mut())?;
                if online.violated().is_none() && online.is_over() {
                    return monitor.give_up();
                }
            }
            Held::Whole(whole) => lines.feed(&mut Unwatched(whole))?,
        }
        monitor.conclude()
    }

    /// Adds the next event and returns the current status.
    ///
    /// # Errors
    /// [`HistoryError::Malformed`] if the event cannot follow the previous ones or the model does not support
    /// it. Every later call returns the same error.
    pub fn push(&mut self, event: &Event) -> Result<Status, HistoryError> {
        self.accepted()?;
        if self.status != Status::Fine {
            return Ok(self.status.clone());
        }
        self.line += 1;
        let taken = match &mut self.held {
            Held::Online(online) => online.push_event(event.clone(), self.line),
            Held::Whole(whole) => whole.push_event(event.clone(), self.line),
        };
        self.or_refused(taken)?;
        self.note();
        Ok(self.status.clone())
    }

    /// Parses a line in Ordeal's format and adds its event. `number` is the 1-based line number. An event
    /// without an index gets the next one. Either all events have a time or none does; in that case each is
    /// later than the previous one.
    ///
    /// # Errors
    /// Those of [`Monitor::push`], and [`HistoryError::Malformed`] if the line is not an event. This error is
    /// permanent too.
    pub fn push_line(&mut self, line: &[u8], number: u64) -> Result<Status, HistoryError> {
        self.accepted()?;
        if self.status != Status::Fine {
            return Ok(self.status.clone());
        }
        let event = event_of(line, number, self.builder().next_index(), &mut self.clock);
        let event = event.map_err(|flaw| self.builder().malformed(number, flaw));
        let event = self.or_refused(event)?;
        self.line = number.saturating_sub(1);
        self.push(&event)
    }

    /// Checks the new events now, treating open operations as indeterminate. Completions at the latest
    /// timestamp wait for a later event or for [`Monitor::finish`], because more events with that timestamp
    /// may still arrive and make them valid. For models other than registers, the rate limit described at
    /// [`Monitor`] applies.
    pub fn look(&mut self) -> Status {
        if self.status == Status::Fine && self.refused.is_none() {
            match &mut self.held {
                Held::Online(online) => online.look(),
                Held::Whole(whole) => whole.look(),
            }
            self.note();
        }
        self.status.clone()
    }

    /// The history time up to which the history is known to be valid: no more events can arrive for that
    /// time, and a check has covered all completions. `None` before the first such check. Stops advancing
    /// when checks become inconclusive.
    pub fn fine_until(&self) -> Option<Nanos> {
        match &self.held {
            _ if self.status != Status::Fine => None,
            Held::Online(online) => online.fine_until,
            Held::Whole(whole) => whole.fine_until,
        }
    }

    /// The detected violation, if any, without the minimal counterexample that [`Monitor::finish`] searches
    /// for.
    pub fn noticed(&self) -> Option<Analysis> {
        match &self.held {
            Held::Online(online) => online.noticed(),
            Held::Whole(whole) => whole.noticed(),
        }
    }

    /// Checks the whole history and explains any violation.
    ///
    /// # Errors
    /// Those of [`check`](crate::check()), and the error of a rejected event.
    pub fn finish(self) -> Result<Analysis, CheckError> {
        self.accepted()?;
        match self.held {
            Held::Online(online) => online.finish(),
            Held::Whole(whole) => whole.finish(&self.options),
        }
    }

    /// Like [`Monitor::finish`], but the verdict is unknown if no read could have been wrong.
    ///
    /// # Errors
    /// Those of [`Monitor::finish`].
    pub fn conclude(self) -> Result<Analysis, CheckError> {
        let reasons =
            [false, true].map(|is_timed| untested(&self.builder().history, &self.options, is_timed));
        let was_tested = matches!(&self.held, Held::Online(online) if online.was_tested);
        let mut analysis = self.finish()?;
        if let (Verdict::Linearizable(_), false, Some(why)) = (
            &analysis.verdict,
            was_tested,
            reasons[usize::from(analysis.is_timed())],
        ) {
            analysis.verdict = Verdict::Unknown(Limit::NoEvidence { why: why.to_string() });
        }
        Ok(analysis)
    }

    fn builder(&self) -> &Builder {
        match &self.held {
            Held::Online(online) => &online.builder,
            Held::Whole(whole) => &whole.builder,
        }
    }

    /// Stops early because [`CheckOptions::time_limit`] has expired. Explains the violation if one was
    /// detected. Otherwise returns an unknown verdict with the progress so far, since the remaining events
    /// could change the result.
    ///
    /// # Errors
    /// Those of [`Monitor::finish`].
    pub fn give_up(self) -> Result<Analysis, CheckError> {
        self.accepted()?;
        if self.status != Status::Fine {
            return self.finish();
        }
        match self.held {
            Held::Online(online) => Ok(online.give_up()),
            Held::Whole(whole) => {
                let allowed = self.options.time_limit.unwrap_or_default();
                whole.give_up(&self.options, |stand| Limit::Time { allowed, stand })
            }
        }
    }

    /// Passes `taken` through, and remembers the error if the event was rejected.
    fn or_refused<T>(&mut self, taken: Result<T, HistoryError>) -> Result<T, HistoryError> {
        if let Err(HistoryError::Malformed { place, flaw }) = &taken {
            self.refused = Some((place.clone(), flaw.clone()));
        }
        taken
    }

    /// Fails if an earlier event was rejected.
    fn accepted(&self) -> Result<(), HistoryError> {
        match &self.refused {
            None => Ok(()),
            Some((place, flaw)) => Err(HistoryError::Malformed {
                place: place.clone(),
                flaw: flaw.clone(),
            }),
        }
    }

    fn note(&mut self) {
        let violated = match &self.held {
            Held::Online(online) => online.violated(),
            Held::Whole(whole) => whole.violated(),
        };
        if let (Some(key), Status::Fine) = (violated, &self.status) {
            self.status = Status::Violated { key };
        }
    }
}

/// Returns the final analysis or, if that is unknown, the violation detected earlier, which is already
/// certain.
fn or_noticed(analysis: Analysis, noticed: Option<Analysis>) -> Analysis {
    match (&analysis.verdict, noticed) {
        (Verdict::Unknown(_), Some(noticed)) => noticed,
        _ => analysis,
    }
}

#[cfg(test)]
mod tests;

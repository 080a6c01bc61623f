//! The online checker: checks a history while it is being recorded.

mod action;
mod frontier;
mod lane;
mod offers;
mod online;
mod whole;

use std::io::Read;
use std::path::Path;

use crate::history::{Builder, Event, Flaw, Form, Header, HistoryError, Nanos, Place, Value};
use crate::model::{CheckError, model_of};
use crate::read::{Clock, JsonLines, Shape, Sink, Source, event_of, malformed, name_of, nothing, unreadable};
use crate::verdict::{Analysis, CheckOptions, Limit, ModelName, Verdict};
use online::Online;
use whole::{Unwatched, Whole};

/// Takes events as they happen, and notices a violation as soon as the outcomes of what was open are known.
///
/// Registers (`register`, `cas-register`, `kv`) are judged on the way: for every key the set of all ways to explain
/// what has passed is kept, so that what has passed can be forgotten. Memory follows the number of keys, what is open or
/// of unknown outcome, and a window: [`CheckOptions::memory_limit`] over 256 bytes operations, by default about a million.
/// While the history fits into a quarter of the window it is held whole, and the analysis at the end has an order or a
/// minimal core; later a yes comes without an order, and a no is explained from the latest moment before it at which
/// the value of the key was certain. Keys of which more is open or of unknown outcome than fits are given up as unknown.
///
/// Where there are too many ways to hold (many outcomes unknown, or hundreds of operations open at once on one key),
/// the most promising are followed. One that explains everything is as good a yes as all of them; when all have come to
/// an end, the engines judge what is held since the value was last certain. So nobody is accused for a way that was not
/// followed; if what decides has been forgotten by then, the verdict is unknown.
///
/// [`CheckOptions::time_limit`] counts from the beginning, and ends a stream as unknown wherever it stands. Whoever
/// pushes events looks at the time himself, and calls [`Monitor::give_up`].
///
/// Histories of other models are held whole, and end as unknown where they take more than
/// [`CheckOptions::memory_limit`], or three quarters of what is free. What there is of them is judged again now and then, with everything that
/// is open of unknown outcome: while looks take less than about a tenth of the time since the beginning, and none of
/// them 5 s. So a violation is noticed a little later, or, where a look takes longer, at the end. There are no looks where
/// no model is named, and for transactions that need not keep to time.
///
/// The first violation ends the question: events that are pushed after it are not looked at any more. An event that is
/// refused ends it, too: whatever is asked afterwards is refused for the same reason.
///
/// ```
/// use checker::history::{Event, EventKind, Header, Nanos, ProcessId, Value};
/// use checker::{CheckOptions, Monitor, Status, Verdict};
///
/// let mut monitor = Monitor::new(&Header::for_model("register"), &CheckOptions::default())?;
/// let event = |index, kind, value: Value| Event::new(index, Nanos(index), ProcessId(0), kind, "get", value);
/// monitor.push(&event(0, EventKind::Invoke, Value::Nil))?;
/// monitor.push(&event(1, EventKind::Ok, Value::Int(7)))?;
/// // With the next event it is certain that nothing else happened at the time of that one.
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
    /// Whether events that come as lines carry times.
    clock: Clock,
    status: Status,
    /// Where an event was refused, and why.
    refused: Option<(Place, Flaw)>,
}

/// What a monitor holds.
#[derive(Debug)]
enum Held {
    /// Registers, by key.
    Online(Box<Online>),
    /// Other models: everything, until the end.
    Whole(Box<Whole>),
}

/// What a monitor has noticed so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// Nothing is wrong as far as it was judged.
    Fine,
    /// The history is illegal already, whatever comes; [`Monitor::finish`] explains it.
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

    /// A monitor for a file of this name that is being written; [`Monitor::push_line`] takes its lines, and what is wrong
    /// with one is told with the name and the line.
    ///
    /// # Errors
    /// Those of [`Monitor::new`].
    pub fn of_file(
        name: impl Into<String>,
        header: &Header,
        options: &CheckOptions,
    ) -> Result<Monitor, CheckError> {
        Monitor::named(header, options, Some(name.into()))
    }

    /// One that looks after every event, whatever the model, for as long as it takes.
    #[cfg(test)]
    pub(crate) fn looking_always(header: &Header, options: &CheckOptions) -> Result<Monitor, CheckError> {
        let mut monitor = Monitor::new(header, options)?;
        if let Held::Whole(whole) = &mut monitor.held {
            whole.look_always();
        }
        Ok(monitor)
    }

    fn named(header: &Header, options: &CheckOptions, name: Option<String>) -> Result<Monitor, CheckError> {
        let mut header = header.clone();
        // What a model refuses of single events is refused as they come.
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
            Some(model @ (ModelName::Register | ModelName::CasRegister | ModelName::Kv)) => {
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

    /// Judges a whole file in our own form as it is read, holding no more of it than a monitor does; `-` is
    /// standard input. Reading ends at the first violation.
    ///
    /// # Errors
    /// Those of reading, and of [`check`](crate::check()); a file in another form, in which the order of events may be another
    /// than that of the file, cannot be streamed.
    pub fn stream(path: impl AsRef<Path>, options: &CheckOptions) -> Result<Analysis, CheckError> {
        Monitor::stream_with(path, |_| Ok(options.clone()))
    }

    /// The same with options that depend on the history's header.
    ///
    /// # Errors
    /// Those of [`Monitor::stream`], and that of `options`.
    pub fn stream_with(
        path: impl AsRef<Path>,
        options: impl FnOnce(&Header) -> Result<CheckOptions, CheckError>,
    ) -> Result<Analysis, CheckError> {
        let name = name_of(path.as_ref());
        let source = Source::open(path.as_ref()).map_err(|error| unreadable(Some(&name), error))?;
        stream(source, Some(name), options)
    }

    /// The same for anything that can be read; `name` is what error messages call it.
    ///
    /// # Errors
    /// Those of [`Monitor::stream`].
    pub fn stream_from(
        from: impl Read + Send,
        name: Option<String>,
        options: &CheckOptions,
    ) -> Result<Analysis, CheckError> {
        let source = Source::new(from).map_err(|error| unreadable(name.as_deref(), error))?;
        stream(source, name, |_| Ok(options.clone()))
    }

    /// Takes the next event and says what is known.
    ///
    /// # Errors
    /// [`HistoryError::Malformed`] if the event cannot follow the ones before it, or if the model does not know it; and
    /// the same again for every event after such a one.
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

    /// Takes the event of a line in our own form, the line being the `number`th of its file, counted from 1. An event that
    /// says no index is the next one. Either every event says a time, or none does: then each is later than the one before.
    ///
    /// # Errors
    /// Those of [`Monitor::push`], and [`HistoryError::Malformed`] if the line is no event; that ends the question, too.
    pub fn push_line(&mut self, line: &[u8], number: u64) -> Result<Status, HistoryError> {
        self.accepted()?;
        if self.status != Status::Fine {
            return Ok(self.status.clone());
        }
        let builder = match &self.held {
            Held::Online(online) => &online.builder,
            Held::Whole(whole) => &whole.builder,
        };
        let event = event_of(line, number, builder.next_index(), &mut self.clock);
        let event = event.map_err(|flaw| builder.malformed(number, flaw));
        let event = self.or_refused(event)?;
        self.line = number.saturating_sub(1);
        self.push(&event)
    }

    /// Judges everything that is new, now, as if nothing that is open ever came back. What completed at the time of the
    /// latest event waits for a later one, or for [`Monitor::finish`]: however long nothing comes, more may have happened at
    /// that time, and would excuse it. Models other than registers are not looked at more often than [`Monitor`] says.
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

    /// Up to which time of the history nothing is wrong: nothing more happens by then, and a look has explained all that
    /// completed. It stays where it is from when on that cannot be told any more, and is nothing before the first such look.
    pub fn fine_until(&self) -> Option<Nanos> {
        match &self.held {
            _ if self.status != Status::Fine => None,
            Held::Online(online) => online.fine_until(),
            Held::Whole(whole) => whole.fine_until(),
        }
    }

    /// What is known of a violation that was noticed, without the search for the few operations that show it, which
    /// [`Monitor::finish`] makes.
    pub fn noticed(&self) -> Option<Analysis> {
        match &self.held {
            Held::Online(online) => online.noticed(),
            Held::Whole(whole) => whole.noticed(),
        }
    }

    /// Judges the whole history, and explains a violation.
    ///
    /// # Errors
    /// Those of [`check`](crate::check()), and that of an event that was refused.
    pub fn finish(self) -> Result<Analysis, CheckError> {
        self.accepted()?;
        match self.held {
            Held::Online(online) => online.finish(),
            Held::Whole(whole) => whole.finish(&self.options),
        }
    }

    /// Ends before the history does, because [`CheckOptions::time_limit`] is over: explains a violation that was
    /// noticed, and otherwise says how far everything is explained. What is still to come may change that, so the
    /// verdict is unknown.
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

    /// What was taken; where it was refused, that is remembered.
    fn or_refused<T>(&mut self, taken: Result<T, HistoryError>) -> Result<T, HistoryError> {
        if let Err(HistoryError::Malformed { place, flaw }) = &taken {
            self.refused = Some((place.clone(), flaw.clone()));
        }
        taken
    }

    /// Whether every event was accepted.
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

/// What was judged in the end, or what was noticed on the way where the end remains unknown: that is certain already.
fn or_noticed(judged: Analysis, noticed: Option<Analysis>) -> Analysis {
    match (&judged.verdict, noticed) {
        (Verdict::Unknown(_), Some(noticed)) => noticed,
        _ => judged,
    }
}

fn stream(
    mut source: Source<'_>,
    name: Option<String>,
    options: impl FnOnce(&Header) -> Result<CheckOptions, CheckError>,
) -> Result<Analysis, CheckError> {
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
    monitor.finish()
}

#[cfg(test)]
mod tests;

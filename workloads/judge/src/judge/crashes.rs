//! The findings of nodes that died.

use checker::history::History;
use nemesis::Record;
use ordeal_model::{Death, IncidentKind, PANICKED, Signature};

use super::incident::Incident;
use crate::Finding;
use crate::analysis::Entry;

/// `last_line` quotes the log of the node, for a history that does not.
pub(super) fn crash(
    history: &History,
    node: &str,
    how: &str,
    last_line: impl FnOnce() -> Option<String>,
) -> Incident {
    let event = history.nemesis_events().iter().find(|event| {
        matches!(Entry::of(event), Entry::Record(Record::Crashed { node: crashed, status })
            if crashed.as_str() == node && status.is_none_or(|status| status.to_string() == how))
    });
    // Prefer the quote taken at the crash: the log also has the output of earlier and later processes.
    let quote = event.and_then(|event| Some(event.value.to_json()["quote"].as_str()?.to_owned()));
    let quote = quote.or_else(last_line);
    let recorded = event.and_then(|it| serde_json::from_value(it.value.to_json()["death"].take()).ok());
    let identity = Some(crash_identity(
        recorded,
        quote.as_deref().unwrap_or_default(),
        how,
    ));
    let quote = quote.map_or_else(String::new, |line| format!("; {line}"));
    let sentence = format!("{node} exited unexpectedly ({how}){quote}");
    let facts = Vec::from_iter(event.map(|event| (event.time, sentence.clone())));
    Incident {
        identity,
        ..Incident::new(
            IncidentKind::Crash,
            format!("Node {node} crashed"),
            sentence,
            facts,
        )
    }
}

/// Builds the finding by which a crash is matched against known bugs. `recorded` is `None` in older histories and in
/// those from containers. The `Death` is then reconstructed from the log line in `quote`, which has one of two formats.
fn crash_identity(recorded: Option<Death>, quote: &str, status: &str) -> Finding {
    let between = |start: &str, end: &str| quote.split_once(start)?.1.split(end).next();
    let (error, last) = (
        between("it logged: ", "\n"),
        between("last log line: ", "; before that, "),
    );
    let was_signalled = !status.starts_with("exit code");
    let death = recorded.unwrap_or_else(|| Death::of("", error, last, was_signalled));
    let mut finding = of_death(&death, status);
    // Known-bug signatures written with earlier releases contain this log line or exit status. Add it to the messages
    // so that those signatures still match.
    let released = error.or(last.filter(|_| !was_signalled)).unwrap_or(status);
    finding.messages.push(released.to_owned());
    if finding.signature.is_vague() {
        // The user must be able to accept it by words of their own choice.
        finding.messages.push(quote.to_owned());
    }
    finding.messages.dedup();
    finding
}

/// `status` names a death without a fatal line.
pub(crate) fn of_death(death: &Death, status: &str) -> Finding {
    let line = death.fatal.as_deref().unwrap_or(status);
    let message = line
        .split_once(PANICKED)
        .and_then(|(_, rest)| rest.split_once(": "));
    let signature = Signature::new(IncidentKind::Crash.name()).with_line(message.map_or(line, |it| it.1));
    let mut finding = Finding::new(signature.at(death.frame.as_deref().unwrap_or_default()));
    finding.messages.push(line.to_owned());
    if let Some(former) = death.former.as_ref().map(|it| of_death(it, status)) {
        finding.messages.extend(former.messages);
        finding.messages.extend(former.signature.line);
        finding.former_frame = former.signature.frame;
    }
    finding
}

#[cfg(test)]
mod tests {
    use crate::unseen;

    use super::*;

    #[test]
    fn typed_and_released_words_are_compared_with_the_whole_line() {
        let line = "thread 'main' panicked at src/raft.rs:907:5: can't apply entry 7 of a log that was cut off by one of \
                the earlier leaders";
        let finding = of_death(&Death::of("", Some(line), None, false), "exit code 101");
        for (bug, fits) in [
            (&*finding.signature.to_string(), true),
            (
                "crash: panicked at can apply entry of log that was cut off by",
                true,
            ),
            (
                "crash: panicked at can apply entry of log that was cut off by hand",
                false,
            ),
            ("crash: panicked at src/raft.rs", true),
            ("crash: panicked at src/raft.rs:907", true),
            ("crash: panicked at src/raft.rs:12", false),
            ("crash: panicked at src/wal.rs:907", false),
            ("crash at src/raft.rs", true),
            ("crash at src/wal.rs: apply entry", false),
        ] {
            assert_eq!(finding.fits(&bug.parse().expect(bug)), fits, "{bug}");
        }
        let notes = unseen(&["crash: apply entry 8=why".parse().expect("valid")], &[finding]);
        assert!(notes[0].ends_with("`8` as `*`"), "{notes:?}");
    }
}

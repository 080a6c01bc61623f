//! Failures of a node that the machine's own full disk explains. They are no evidence against the store.

use checker::history::{History, Nanos};
use ordeal_model::{Doubt, DoubtKind, EARLIER_ERROR, IncidentKind};

use super::incident::Incident;
use crate::analysis::Conduct;
use crate::analysis::events::DISK_FULL;
use crate::analysis::faults::NO_SPACE;
use crate::logs::is_warning;

/// Replaces each crash or failed check that comes from a lack of real disk space by a doubt.
pub(super) fn remove_failures(
    history: &History,
    conduct: &Conduct,
    incidents: &mut Vec<Incident>,
) -> Vec<Doubt> {
    let was_measured = |at: Nanos| {
        let mut events = history.nemesis_events().iter();
        events.any(|event| event.time == at && event.value.to_json()[DISK_FULL] == true)
    };
    let was_injected = |at: Nanos| {
        let mut faults = conduct.faults.iter();
        faults.any(|it| it.applied && it.plain_family() == "disk-full" && it.from_ns <= at.0)
    };
    let is_explained = |incident: &mut Incident| {
        let what = incident.occurrence().signature.what;
        let is_own_word = [IncidentKind::Crash, IncidentKind::Assertion]
            .iter()
            .any(|kind| kind.name() == what);
        // A warning is no reason to exit.
        let quotes = incident.finding.sentence.split(EARLIER_ERROR);
        let mut quotes = quotes.filter(|it| !is_warning(it)).map(str::to_lowercase);
        let says_so = quotes.any(|quote| NO_SPACE.iter().any(|words| quote.contains(words)));
        let mut times = incident.facts.iter().map(|(at, _)| *at);
        is_own_word && times.any(|at| was_measured(at) || says_so && !was_injected(at))
    };
    let doubt = |incident: Incident| {
        DoubtKind::OutOfSpace.because(format!(
            "a real disk ran out of space. Make room, or choose another --store, and repeat the run: {}",
            incident.finding.sentence
        ))
    };
    incidents.extract_if(.., is_explained).map(doubt).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::analysis::made_up::{history, nemesis};
    use crate::judge::crashes::crash;

    /// Whether a crash of n1 that follows the `earlier` events stays a finding.
    fn is_finding(quote: &str, is_full: bool, earlier: &[Value]) -> bool {
        let death = json!({"event": "crashed", "node": "n1", "status": {"exited": 1}, "quote": quote, DISK_FULL: is_full});
        let events = earlier
            .iter()
            .map(|it| nemesis(1, it))
            .chain([nemesis(9, &death)]);
        let history = history(&json!({}), events.collect());
        let mut incidents = vec![crash(&history, "n1", "exit code 1", || None)];
        let doubts = remove_failures(&history, &Conduct::of(&history), &mut incidents);
        assert_eq!(doubts.len() + incidents.len(), 1);
        doubts.is_empty()
    }

    #[test]
    fn crash_is_a_doubt_only_if_the_real_disk_was_full() {
        let no_space = "it logged: cannot preallocate: [Errno 28] No space left on device";
        assert!(!is_finding(no_space, false, &[]));
        assert!(!is_finding("it logged nothing", true, &[]));
        assert!(is_finding(
            "it logged: panic: no space in the ring buffer",
            false,
            &[]
        ));
        let warning = "last log line: WARN the store stops when the disk is full";
        assert!(is_finding(warning, false, &[]));

        let fault = json!({"fault": "disk", "target": "all", "disk": {"kind": "full"}});
        let injected = [
            json!({"event": "applied", "id": 1, "fault": fault, "description": "", "effect": {}, "seen": [], "bit": true, "over": false}),
        ];
        assert!(is_finding(no_space, false, &injected));
        assert!(!is_finding(no_space, true, &injected));
    }
}

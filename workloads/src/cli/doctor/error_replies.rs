//! Tests a system file's rules against made-up error responses, such as a proxy's.

use ordeal_model::{Answer, Bindings, CallTemplate, DriverKind, Outcome, Ruling, System, classify, is_read};

use super::Complaint;

/// Statuses after which a write may have taken effect: the system, or a proxy in front of it, gave up waiting.
const OPEN: [u16; 5] = [500, 502, 503, 504, 408];
/// Statuses that redirect the client to another node. This node neither wrote nor compared anything.
const ELSEWHERE: [u16; 2] = [307, 421];
/// Bodies of the 404 that proxies, and servers that have no routes yet, return for any request.
const NOT_FOUND: [&str; 3] = ["", "<html>Not Found</html>", "{\"detail\":\"Not Found\"}"];
/// Bodies that do not show whether a write took effect.
const BODIES: [&str; 3] = ["", "{}", "<html>Service Unavailable</html>"];

/// Finds the rules of `system` that give an ambiguous response a definite outcome. It needs no running node.
/// `bare_404` says that the system's own 404 has an empty body, so a rule for that status cannot
/// be expected to check the body.
pub(super) fn unsafe_rules(system: &System, bare_404: bool) -> Vec<Complaint> {
    let mut findings = Vec::new();
    for (name, operation) in &system.operation {
        let over_http = operation
            .steps
            .iter()
            .all(|step| !matches!(step.call, CallTemplate::Command(_)));
        for (number, step) in operation.steps.iter().enumerate() {
            let writes = !is_read(name) && !step.reads_only;
            let ruled = |status: u16, body: &str| {
                let answer = Answer::new(status, body.as_bytes());
                match classify(&step.rules, &answer, system.values.encode, &Bindings::new()) {
                    Some(Ruling::Done(outcome)) => Some(outcome),
                    _ => None,
                }
            };
            let place = match operation.steps.len() {
                1 => String::new(),
                _ => format!("step {}: ", number + 1),
            };
            // In NATS, the server itself returns 503 if no subscriber received the request.
            let unheard = |status: &u16| system.driver == DriverKind::Nats && *status == 503;
            let open = OPEN
                .iter()
                .filter(|status| !unheard(status))
                .flat_map(|status| BODIES.map(|body| (*status, body)));
            let claimed = open.filter_map(|(status, body)| match ruled(status, body)? {
                Outcome::Fail { .. } if writes => Some((status, body, "fail")),
                Outcome::Mismatch { .. } => Some((status, body, "mismatch")),
                Outcome::Ok { .. } => Some((status, body, "ok")),
                _ => None,
            });
            // One example is enough.
            if let Some((status, body, claim)) = claimed.into_iter().next() {
                let shown = if body.is_empty() { "an empty body" } else { body };
                let why = match claim {
                    "fail" => {
                        "the write may still have taken effect. Remove the rule, or make it require a body that \
                         says the write was not applied"
                    }
                    _ => "such a response proves nothing. Make the rule require a specific status or body",
                };
                let status = if over_http {
                    format!("a {status}")
                } else {
                    "an error".to_owned()
                };
                findings.push(Complaint::new(
                    name,
                    format!("{place}unsafe rule: {status} with {shown} is classified as {claim}, but {why}"),
                ));
            }
            let lands = |status: &u16| match ruled(*status, "")? {
                Outcome::Ok { .. } => Some("ok"),
                Outcome::Mismatch { .. } => Some("mismatch"),
                Outcome::Fail { .. } | Outcome::Info { .. } => None,
            };
            if over_http && let Some((status, claim)) = ELSEWHERE.iter().find_map(|at| Some((at, lands(at)?)))
            {
                findings.push(Complaint::new(
                    name,
                    format!(
                        "{place}unsafe rule: a {status} redirect is classified as {claim}. Classify it as \
                         \"elsewhere\" or \"fail\""
                    ),
                ));
            }
            let missing = |body: &&&str| matches!(ruled(404, body), Some(Outcome::Ok { .. }));
            if is_read(name)
                && over_http
                && !bare_404
                && let Some(body) = NOT_FOUND.iter().find(missing)
            {
                let shown = if body.is_empty() { "an empty body" } else { body };
                findings.push(Complaint::new(
                    name,
                    format!(
                        "{place}unsafe rule: a 404 with {shown} is read as a missing key, but a proxy or a \
                         starting node may also return it. Make the rule require something that only the \
                         system's own response contains"
                    ),
                ));
            }
            // Only over HTTP can an unrelated server send the response.
            if is_read(name)
                && over_http
                && let Some(Outcome::Ok { value, .. }) = ruled(200, "<html>It works!</html>")
            {
                let value = value.map_or_else(|| "no value".to_owned(), |value| value.to_string());
                findings.push(Complaint::new(
                    name,
                    format!(
                        "{place}unsafe rule: a 200 with <html>It works!</html> is classified as ok with \
                         {value}. Make the rule require something that only the system's own response contains, \
                         or add lacks = \"<html\""
                    ),
                ));
            }
        }
    }
    findings
}

//! Notes the last response of an operation, and the rule that classified it. Headers are never noted.

use ordeal_model::responses::Response;
use ordeal_model::{Answer, Bindings, Encoding, Rule, Ruling};

/// Notes that a request got no response.
pub(super) fn note_none(error: &str) {
    Response::note(format!("none ({error})"), None);
}

/// Applies the first matching rule of a `section` of the system file, and notes the response.
pub(super) fn classify<'a>(
    section: &str,
    rules: &'a [Rule],
    answer: &Answer,
    encoding: Encoding,
    bindings: &Bindings<'_>,
) -> Option<Ruling<'a>> {
    let (index, ruling) = Rule::first_match(rules, answer, encoding, bindings).unzip();
    let rule = match index {
        Some(index) => format!("rule {} of {section}", index + 1),
        None => format!("no rule of {section}"),
    };
    // An earlier step's response may hold a token for the next one.
    if !matches!(ruling, Some(Ruling::Next(_))) {
        Response::note(answer.to_string(), Some(rule));
    }
    ruling
}

//! Reads the requests of the workload `exercise` from a history.

use checker::history::{History, Operation, Outcome};
use ordeal_model::{EXERCISE, Owner, REQUEST, Request, Situation};

pub(crate) fn is_exercise(history: &History) -> bool {
    history.header().model.as_deref() == Some(EXERCISE)
}

/// The name of a request's template, or else the function of the operation.
pub(crate) fn name_of(operation: Operation<'_>) -> String {
    request_of(operation).map_or_else(|| operation.f().to_owned(), |(_, it)| it.name)
}

pub(crate) fn request_of(operation: Operation<'_>) -> Option<(Owner, Request)> {
    let owner = Owner::of(operation.key().filter(|_| operation.f() == REQUEST)?.as_str()?)?;
    Some((owner, serde_json::from_value(operation.input().to_json()).ok()?))
}

pub(crate) fn setting<'a>(history: &'a History, name: &str) -> Option<&'a str> {
    let settings = history.header().other.get("settings")?.as_array()?;
    settings.iter().find(|it| it[0] == name)?[1].as_str()
}

/// For the run of a script, which requests were accepted. A store that refuses them has not been tested.
pub(super) fn situations(history: &History) -> impl Iterator<Item = Situation> {
    let operations = setting(history, "script")
        .map(|_| history.operations())
        .into_iter()
        .flatten();
    let accepted = operations
        .filter(|it| it.outcome() == Outcome::Ok)
        .filter_map(request_of);
    accepted.map(|(_, request)| Situation::Result {
        f: request.name,
        kind: "ok".to_owned(),
    })
}

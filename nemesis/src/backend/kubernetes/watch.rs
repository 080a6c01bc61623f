//! Follows the selected pods with `kubectl get --watch`.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::kubectl::{Kubectl, KubectlError};
use super::pod::{items, name};

/// The pods that match, by name.
pub(super) type Matches = BTreeMap<String, Arc<Value>>;

/// Passes all matching pods to `changed` after each change, until `is_over`. Reconnects when the watch ends.
pub(super) fn watch(
    kubectl: &Kubectl,
    selector: &str,
    is_over: impl Fn() -> bool + Sync,
    changed: impl Fn(&Matches) + Sync,
) {
    let selector = format!("--selector={selector}");
    let mut is_reported = false;
    loop {
        let result = watch_once(kubectl, &selector, &is_over, &changed);
        if let Some(error) = result.as_ref().err().filter(|_| !is_reported) {
            crate::complain!("  cannot watch the pods: {error}; trying again");
        }
        is_reported = result.is_err();
        if is_over() {
            return;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

fn watch_once(
    kubectl: &Kubectl,
    selector: &str,
    is_over: impl Fn() -> bool,
    changed: &(impl Fn(&Matches) + Sync),
) -> Result<(), KubectlError> {
    // List the pods first. The watch reports the existing pods too, but not those that were deleted
    // while it was not running.
    let list = kubectl.get(&["pods", selector])?;
    let mut pods: Matches = items(&list["items"])
        .map(|pod| (name(pod).to_owned(), Arc::new(pod.clone())))
        .collect();
    changed(&pods);
    let args = [
        "get",
        "pods",
        selector,
        "--watch",
        "--output-watch-events",
        "--output=json",
    ];
    let read = |output| {
        let events = serde_json::Deserializer::from_reader(BufReader::new(output)).into_iter::<Value>();
        for mut event in events.map_while(Result::ok) {
            let pod = event["object"].take();
            match event["type"].as_str() {
                Some("ADDED" | "MODIFIED") => pods.insert(name(&pod).to_owned(), Arc::new(pod)),
                Some("DELETED") => pods.remove(name(&pod)),
                _ => continue,
            };
            changed(&pods);
        }
    };
    kubectl.follow(&args, is_over, read)
}

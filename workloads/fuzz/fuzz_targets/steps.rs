//! Fuzzes the notation of scenarios: no text makes its parser panic, and a plan can store any script that it accepts.
#![no_main]

use libfuzzer_sys::fuzz_target;
use nemesis::fault::script::Script;

fuzz_target!(|text: &str| {
    if let Ok(script) = toml::from_str::<Script>(text) {
        assert_eq!(script.faults().len(), script.steps.len());
        let stored = serde_json::to_string(&script).expect("a script can be stored");
        let read = serde_json::from_str::<Script>(&stored).expect("and read again");
        assert_eq!(read.steps.len(), script.steps.len());
    }
});

//! What a system, a workload, a stored run and a verdict are.
//!
//! It reads system files, generates operations, and reads and writes the files of a run. It may not start a node, send a
//! request or decide a verdict.

#![allow(missing_docs, reason = "only the other crates of `workloads` use this one")]

mod exercise;
mod finding;
mod generator;
mod record;
mod secrets;
mod system;
mod verdict;
mod workload;

pub use exercise::{
    Case, Change, Comparison, Copies, DUMP, Difference, Dump, DumpRules, EXERCISE, Effect, Failing, IDLE,
    KEYS, LARGEST_DUMP, Ledger, Mark, Owner, Parser, Pattern, Purpose, REDUCED_SCRIPT, REQUEST, Request,
    Response, Round, START, Scope, Script, Sequences, Shrinker, Stuck, Suspect, Suspects, ValueSets,
    WITNESSES, Witnesses, Yield, abridged, as_kill, is_scenario, minimize, odd_copy, render, rendered_size,
    round_prefix, script_file,
};
pub use finding::{
    ANY, Blamed, Contrast, Contrasts, Death, EARLIER_ERROR, IncidentKind, KnownBug, PANICKED, Signature,
    Stall, fault_kind, file_pattern, includes, is_runtime_abort, validate, weaker, with_reasons_joined,
};
pub use generator::{
    Arrivals, Context, FinalReads, Generator, Invocation, KeyChoice, Next, Pace, Repeat, at_once, soon,
};
pub use record::folder::{
    Links, RUN_FILES, RunDir, SLOT, folders, in_memory, is_run, link, link_names, links_named, results_below,
    runs_below, write_whole,
};
pub use record::protos::{CallSide, ProtoDecoder};
pub use record::replicas::{ReplicaState, divergences};
pub use record::ring::Ring;
pub use record::system_files::{
    SystemFiles, files_in, is_separator, missing_paths, normalized, params, replace_word, with_packed_scripts,
};
pub use secrets::{
    STAND_IN, Secrets, Text, adopt_arguments, all_secrets, declare_arguments, redact, redact_message,
    starts_key, suspects, without_secret_words,
};
pub use system::Member;
pub use system::planted_bugs::{BUGS, Bug};
pub use system::vary::{LARGEST_VALUE, PADDED_EVERY, PADDING, Params, VALUE_SIZE, assignments, can_pad};
pub use system::{
    ARGS, Answer, Bindings, Body, CLIENT_ID, CONSISTENCY_MODEL, Call, CallTemplate, ClientProgram, Clients,
    CommandTemplate, CustomKind, Dependency, Deployment, DriverKind, DumpSource, Durability, DurationRange,
    Encoding, ErrorCode, ExerciseTable, ExternalFaults, FaultCommands, HELPER, LeaderProbe, Login,
    MemberCall, MemberRequest, Method, Operation, Outcome, ProgramCommand, RequestSource, Revisions, Role,
    Rpc, Rule, Ruling, SEQUENCE_NUMBER, ScanPromise, Secret, StateProbe, Step, System, Template, Tls,
    VERBATIM, WEEK, aimed_at_each, call_of, classify, client_files, is_elsewhere, is_lost, is_plain_name,
    is_read, is_rejection, is_reply, is_unavailable, is_unconfirmed_ack, is_write, nearest, reply_status,
    shipped_text, unmatched,
};
pub use verdict::situation::{Situation, Situations, known_situations};
pub use verdict::{Doubt, DoubtKind, Grade, Validity};
pub use workload::{
    AnyWorkload, BROKER, DEFAULT, Drain, Load, LoadCall, LoadJournal, LoadOptions, NoLoad, OwnWorkload,
    Phase, READ_TOGETHER, READING_TXN, REPEATED_APPEND, Reserved, Retry, SEARCHABLE, Say, Stress, Timing,
    Values, WRITE_ONCE, WRITING_TXN, Weighed, Workload, all_workloads, calls_of, invocation_of,
    is_checked_at_the_end, reserve, resume_load, scan_request, weigh, with_values,
};

pub mod disks {
    pub use crate::record::disks::{DiskEvent, DiskRecord, FILE, Period, RING_MB, ring};
}

pub mod embedded {
    pub use crate::system::embedded::{HOST, RELAY};
}

pub mod functions {
    pub use crate::record::functions::{FILE, FunctionCoverage, Reach, TracedFunction};
}

pub mod notation {
    pub use crate::record::notation::{IS_FINAL, IS_WRITE, READS};
}

pub mod origin {
    pub use crate::record::origin::{
        Attributes, FILE, Origin, confirm_programs, directory, packed_name, requirements_of, stamp_of, system,
    };
}

pub mod owned {
    pub use crate::record::owned::{InTheWay, claim, is_ours, private, remove, require_free};
}

pub mod probe {
    pub use crate::workload::probe::{
        Order, Script, Seen, Shape, Step, is_create, is_empty, keys_of, order_of, shape_of,
    };
}

pub mod program_copy {
    pub use crate::record::program_copy::{keep, open, with_its_kind};
}

pub mod recorder {
    pub use crate::record::recorder::{REQUEST, Recorder};
}

pub mod redacted {
    pub use crate::record::redacted::{recall, remember, write_report};
}

pub mod responses {
    pub use crate::record::responses::{FILE, Invoked, Response, read};
}

pub mod scenario {
    pub use crate::system::scenario::{
        BUILT_IN, FULL_DISK, PREFIX, Scenario, built_in, named, place, situations,
    };
}

pub mod simulation {
    pub use crate::record::simulation::{DISK_CALLS, Divergence, Onset, Record, log_zone};
}

pub mod stream {
    pub use crate::system::{Change, Stream};
}

pub mod traffic {
    pub use crate::record::traffic::{DIAGRAM, FILE, Keep, Packet, Traffic, describe, ring, write};
}

pub mod transactions {
    pub use crate::workload::transactions::{Step, results, transaction};
}

pub mod words {
    pub use crate::finding::words::{constant_words, is_variable, named_file, tokens};
}

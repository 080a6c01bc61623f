//! The bytes of peer protocol 6, of log records and of a snapshot, as the first release wrote them.
//!
//! `formats.txt` has one `NAME HEX` line for each value below. Never edit a line: a node that encodes a value
//! differently cannot join a cluster of the release, or read its data.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

use kvnode::config::cluster::{NodeId, Peer};
use kvnode::raft::log::Room;
use kvnode::raft::snapshot::{self, SnapshotFile};
use kvnode::raft::wal::Record;
use kvnode::raft::{Entry, LogId, SnapshotMeta, StoredMembership, Vote};
use kvnode::rpc::appended::Appended;
use kvnode::rpc::message::{Admin, AdminError, Hello, Proof, Refusal, Reply, Request, Standing, Welcome};
use kvnode::state::State;
use kvnode::state::command::{Applied, Command, Expected, Operation, Outcome, RequestId, Txn, Versioned};
use kvnode::state::sessions::Sessions;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::vote::leader_id_std::CommittedLeaderId;
use openraft::{EntryPayload, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::harness::read;

fn id(name: &str) -> NodeId {
    name.parse().unwrap()
}

fn at(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

fn leader() -> Vote {
    Vote::new_committed(300, id("n1"))
}

fn candidate() -> Vote {
    Vote::new(301, id("n2"))
}

/// A joint membership with a learner.
fn meta() -> SnapshotMeta {
    let peer = |n: u64| Peer {
        http: format!("h{n}:80"),
        raft: format!("h{n}:90"),
        incarnation: (n > 1).then_some(n << 40),
    };
    let nodes: BTreeMap<_, _> = (1..=3).map(|n| (id(&format!("n{n}")), peer(n))).collect();
    let voters = vec![BTreeSet::from([id("n1")]), BTreeSet::from([id("n1"), id("n2")])];
    SnapshotMeta {
        last_log_id: Some(at(3, 70_000)),
        last_membership: StoredMembership::new(Some(at(2, 9)), Membership::new(voters, nodes).unwrap()),
    }
}

/// A transaction with every operation and comparison.
fn command() -> Command {
    let (key, value) = (|| Arc::from("k"), || Arc::from("v"));
    let txn = Txn {
        compare: vec![(key(), Expected::Absent), (key(), Expected::Version(7))],
        then: vec![
            Operation::Set {
                key: key(),
                value: value(),
                ttl_ms: Some(1000),
            },
            Operation::Cas {
                key: key(),
                expected: Expected::Value("old".into()),
                value: value(),
            },
            Operation::Append {
                key: key(),
                value: value(),
            },
        ],
        otherwise: vec![
            Operation::Delete { key: key() },
            Operation::Get { key: key() },
            Operation::Tick,
        ],
    };
    Command {
        operation: Operation::Txn(Arc::new(txn)),
        request: Some(RequestId {
            client: "me".into(),
            number: 5,
        }),
        stamp_ms: 123_456,
    }
}

fn versioned() -> Versioned {
    Versioned {
        value: "v".into(),
        version: 8,
        expires_ms: Some(9000),
    }
}

/// An answer with every outcome.
fn applied() -> Applied {
    let steps = vec![
        Outcome::Nothing,
        Outcome::Written,
        Outcome::Deleted(true),
        Outcome::Read(Some(versioned())),
        Outcome::Mismatch { current: None },
        Outcome::TooLong,
        Outcome::Reused,
        Outcome::Forgotten,
        Outcome::TooManyClients,
        Outcome::TooMuchRead,
        Outcome::TooMuchWritten,
    ];
    let outcome = Box::new(Outcome::Txn {
        succeeded: true,
        steps,
    });
    Applied {
        term: 3,
        index: 4,
        outcome: Outcome::Repeated {
            term: 1,
            index: 2,
            outcome,
        },
        repeated: true,
    }
}

fn entries() -> Vec<Entry> {
    let membership = meta().last_membership.membership().clone();
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(command()),
        EntryPayload::Membership(membership),
    ];
    let entry = |(index, payload)| Entry {
        log_id: at(3, index),
        payload,
    };
    (127..).zip(payloads).map(entry).collect()
}

fn requests() -> Vec<Request> {
    let append = |prev_log_id, entries, leader_commit| {
        Request::Append(AppendEntriesRequest {
            vote: leader(),
            prev_log_id,
            entries,
            leader_commit,
        })
    };
    let transfer = VoteRequest {
        leadership_transfer_from: Some(candidate()),
        ..VoteRequest::new(candidate(), Some(at(3, 4)))
    };
    let add = Admin::Add {
        id: id("n4"),
        http: "h:1".into(),
        raft: "h:2".into(),
        voter: true,
    };
    vec![
        append(Some(at(2, 126)), entries(), Some(at(2, 100))),
        append(None, Vec::new(), None),
        Request::Vote(transfer),
        Request::PreVote(VoteRequest::new(candidate(), None)),
        Request::TransferLeader(TransferLeaderRequest::new(leader(), id("n3"), Some(at(3, 4)))),
        Request::SnapshotBegin {
            vote: leader(),
            meta: meta(),
        },
        Request::SnapshotBegin {
            vote: leader(),
            meta: SnapshotMeta::default(),
        },
        Request::SnapshotBytes(vec![0, 255]),
        Request::SnapshotEnd,
        Request::Propose(command(), Some("tag".into())),
        Request::ReadIndex(Proof::Quorum),
        Request::ReadIndex(Proof::Lease),
        Request::Admin(add, None),
        Request::Admin(
            Admin::Remove {
                id: id("n4"),
                force: true,
            },
            None,
        ),
        Request::Admin(Admin::Transfer { to: Some(id("n2")) }, Some("tag".into())),
        Request::Probe,
        Request::Room(Room::Plenty),
        Request::Room(Room::Little),
        Request::Room(Room::None),
    ]
}

fn replies() -> Vec<Reply> {
    let standing = Standing {
        incarnation: 1,
        pristine: false,
        expects: Some(2),
        members_since: Some(at(3, 4)),
    };
    vec![
        Reply::Append(Appended::Success),
        Reply::Append(Appended::PartialSuccess(Some(at(3, 4)))),
        Reply::Append(Appended::Conflict),
        Reply::Append(Appended::HigherVote(candidate())),
        Reply::Vote(VoteResponse::new(candidate(), Some(at(3, 4)), true)),
        Reply::Vote(VoteResponse::new(leader(), None, false)),
        Reply::TransferLeader(Ok(())),
        Reply::TransferLeader(Err(TransferLeaderError::VoteChanged {
            expected: leader(),
            actual: candidate(),
        })),
        Reply::TransferLeader(Err(TransferLeaderError::LogNotFlushed {
            expected: Some(at(3, 4)),
            actual: None,
        })),
        Reply::More,
        Reply::Snapshot(SnapshotResponse::new(leader())),
        Reply::Propose(Ok(applied())),
        Reply::Propose(Err(Refusal::NotLeader(Some(id("n2"))))),
        Reply::Propose(Err(Refusal::DiskFull)),
        Reply::Propose(Err(Refusal::Busy)),
        Reply::Propose(Err(Refusal::Unknown("why".into()))),
        Reply::Propose(Err(Refusal::DataFull)),
        Reply::ReadIndex(Ok(300)),
        Reply::ReadIndex(Err(Refusal::NoQuorum)),
        Reply::Admin(Ok(())),
        Reply::Admin(Err(AdminError::NotLeader(None))),
        Reply::Admin(Err(AdminError::Refused("why".into()))),
        Reply::Admin(Err(AdminError::Unknown("why".into()))),
        Reply::Admin(Err(AdminError::HalfWay("why".into()))),
        Reply::Probe(standing),
        Reply::Failed("why".into()),
    ]
}

fn records() -> Vec<Record> {
    let marks = [
        Record::Vote(leader()),
        Record::Vote(candidate()),
        Record::TruncateFrom(300),
        Record::Purge(at(3, 4)),
        Record::Committed(Some(at(3, 4))),
        Record::Committed(None),
        Record::Rules(2),
    ];
    marks
        .into_iter()
        .chain(entries().into_iter().map(Record::Append))
        .collect()
}

fn line(name: &str, bytes: &[u8]) -> String {
    let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{name} {}", hex.concat())
}

/// A line for each value, which must also decode to itself.
fn lines<T: Serialize + DeserializeOwned + Debug>(kind: &str, values: &[T]) -> Vec<String> {
    let encode = |(number, value): (usize, &T)| {
        let bytes = postcard::to_vec(value).unwrap();
        let (decoded, rest) = postcard::take_from_bytes::<T>(&bytes).unwrap();
        assert_eq!((format!("{decoded:?}"), rest.len()), (format!("{value:?}"), 0));
        assert_eq!(postcard::to_vec(&decoded).unwrap(), bytes, "{value:?}");
        line(&format!("{kind}-{number}"), &bytes)
    };
    values.iter().enumerate().map(encode).collect()
}

fn snapshot_line() -> String {
    let state = State::from_parts(70_000, 5, [("k".into(), versioned())], Sessions::default());
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let mut bytes = Vec::new();
    snapshot::write_to(&mut bytes, &meta(), &state).unwrap();
    std::io::Write::write_all(&mut file, &bytes).unwrap();
    let path = file.path().to_owned();
    assert_eq!(SnapshotFile { path }.read().unwrap().0, meta());
    line("snapshot", &bytes)
}

#[test]
fn messages_records_and_snapshots_have_the_bytes_of_the_release() {
    let hello = Hello {
        protocol: kvnode::rpc::message::PROTOCOL,
        cluster: "ordeal".into(),
        from: id("n1"),
        to: id("n2"),
        to_incarnation: Some(300),
    };
    let written = [
        lines("hello", &[hello]),
        lines(
            "welcome",
            &[
                Welcome::Ready { incarnation: 300 },
                Welcome::Refused("why".into()),
            ],
        ),
        lines("request", &requests()),
        lines("reply", &replies()),
        lines("record", &records()),
        vec![snapshot_line()],
    ]
    .concat();
    let released = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/formats.txt"));
    let differs = |line: &&str| !released.lines().any(|other| other == *line);
    let different: Vec<&str> = written.iter().map(String::as_str).filter(differs).collect();
    assert!(
        different.is_empty(),
        "not in formats.txt:\n{}",
        different.join("\n")
    );
    assert_eq!(written.len(), released.lines().count());
}

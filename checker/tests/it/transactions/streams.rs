//! The watch and monotonic models: valid histories, and an invalid one for each anomaly.

use checker::history::History;
use checker::{CheckOptions, Limit, ReadOptions, Verdict, check};

/// One operation per line: `[pN ]from..to f key input -> outcome output [rev N]`, with times in ms. Without `pN`,
/// the operation gets its own process.
pub(crate) fn history(model: &str, operations: &str) -> History {
    let mut events = Vec::new();
    let lines = operations.lines().map(str::trim).filter(|line| !line.is_empty());
    for (place, line) in lines.enumerate() {
        let named = line.strip_prefix('p').and_then(|line| line.split_once(' '));
        let (process, line) = named.map_or((place as u64, line), |(process, rest)| {
            (1000 + process.parse::<u64>().expect("a process"), rest)
        });
        let (span, rest) = line.split_once(' ').expect("a span");
        let (from, to) = span.split_once("..").expect("from..to");
        let (asked, completion) = rest.split_once(" -> ").expect("what came back");
        let [f, key, input] = asked.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("f key input, not {asked}")
        };
        let (completion, rev) = completion
            .split_once(" rev ")
            .map_or((completion, None), |(completion, rev)| (completion, Some(rev)));
        let (outcome, output) = completion.split_once(' ').expect("an outcome and a value");
        let key = if key == "-" {
            String::new()
        } else {
            format!(r#""key":"{key}","#)
        };
        let rev = rev.map_or_else(String::new, |rev| format!(r#","rev":{rev}"#));
        let ms = |text: &str| text.parse::<u64>().expect("ms") * 1_000_000;
        events.push((
            (ms(from), 0),
            format!(r#""process":{process},"type":"invoke","f":"{f}",{key}"value":{input}"#),
        ));
        events.push((
            (ms(to), 1),
            format!(r#""process":{process},"type":"{outcome}","f":"{f}",{key}"value":{output}{rev}"#),
        ));
    }
    events.sort();
    let mut text = format!("{{\"ordeal\":1,\"model\":\"{model}\"}}\n");
    for (index, ((time, _), event)) in events.iter().enumerate() {
        text.push_str(&format!("{{\"index\":{index},\"time\":{time},{event}}}\n"));
    }
    History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a history")
}

/// The verdict: `legal`, the name of the anomaly, or the reason why it is unknown.
fn verdict(model: &str, operations: &str) -> String {
    let analysis = check(&history(model, operations), &CheckOptions::default()).expect("judged");
    match analysis.verdict {
        Verdict::Linearizable(_) => "legal".to_owned(),
        Verdict::Illegal(found) => {
            assert!(!found.operations.is_empty(), "{}", found.sentence);
            serde_json::to_value(found.anomaly)
                .expect("a name")
                .as_str()
                .expect("a text")
                .to_owned()
        }
        Verdict::Unknown(Limit::NoEvidence { why }) => why,
        Verdict::Unknown(other) => panic!("{other}"),
    }
}

pub(crate) const WRITES: &str = "
    0..10 set a 1 -> ok 1 rev 5
    20..30 set b 1 -> ok 1 rev 7
    40..50 cas a [1,2] -> ok [1,2] rev 8
";

pub(crate) const LEGAL_WATCHES: &[&str] = &[
    // A watch from the beginning, and one that resumes from a later revision.
    r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1]]
           80..90 watch - {"from":7} -> ok [[8,"a",2]]"#,
    // A `set` whose value is a list of two must not be mistaken for a cas.
    r#"51..52 set c 3 -> ok 3 rev 9
           53..54 set c [1,2] -> ok [1,2] rev 10
           60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2],[9,"c",3],[10,"c",[1,2]]]"#,
    // The watch lags, but has no gap.
    r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1]]"#,
    // An empty watch, and one that failed.
    r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2]]
           60..70 watch - {"from":8} -> ok []
           60..70 watch - {"from":8} -> fail null"#,
    // The watch saw a change before its writer got the response, and the reads agree.
    r#"41..45 watch - {"from":5} -> ok [[7,"b",1],[8,"a",2]]
           46..47 get a null -> ok 2
           46..47 get b null -> ok 1"#,
    // The write's revision is not reported. It can only be 9, which neither watch covers.
    r#"51..52 set b 2 -> info 2
           53..54 get b null -> ok 2
           55..56 set a 3 -> ok 3 rev 10
           60..70 watch - {"from":5} -> ok [[7,"b",1],[8,"a",2]]
           60..70 watch - {"from":9} -> ok [[10,"a",3]]"#,
    // The write is indeterminate, but a watch and a read saw it.
    r#"60..61 set a 3 -> info 3
           62..70 watch - {"from":5} -> ok [[7,"b",1],[8,"a",2],[9,"a",3]]
           72..73 get a null -> ok 3"#,
];

#[test]
fn a_watch_that_tells_everything_is_legal_however_late_and_wherever_it_was_cut() {
    for watches in LEGAL_WATCHES {
        assert_eq!(
            verdict("watch", &format!("{WRITES}{watches}")),
            "legal",
            "{watches}"
        );
    }
}

pub(crate) const ILLEGAL_WATCHES: &[(&str, &str)] = &[
    // A watch skips a change that is known from another watch, or only from its writer.
    (
        "watch-gap",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[8,"a",2]]"#,
    ),
    ("watch-gap", r#"60..70 watch - {"from":5} -> ok [[8,"a",2]]"#),
    (
        "watch-gap",
        r#"60..61 set b 9 -> info 9
               62..70 watch - {"from":5} -> ok [[7,"b",1],[8,"a",2],[9,"b",9]]
               62..70 watch - {"from":7} -> ok [[9,"b",9]]"#,
    ),
    // A change is duplicated within one watch, after a resume, or at another revision.
    (
        "watch-duplicate",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[7,"b",1],[8,"a",2]]"#,
    ),
    (
        "watch-duplicate",
        r#"60..70 watch - {"from":7} -> ok [[7,"b",1],[8,"a",2]]"#,
    ),
    (
        "watch-duplicate",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2],[9,"b",1]]"#,
    ),
    (
        "watch-order",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[8,"a",2],[7,"b",1]]"#,
    ),
    // A wrong value, another revision's value, and a cas that follows a value that it did not expect.
    (
        "garbage-read",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2],[9,"a",7]]"#,
    ),
    (
        "watch-disagreement",
        r#"60..61 set b 9 -> info 9
               62..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",9],[8,"a",2]]"#,
    ),
    (
        "watch-disagreement",
        r#"12..39 set a 3 -> info 3
               60..70 watch - {"from":0} -> ok [[5,"a",1],[6,"a",3],[7,"b",1],[8,"a",2]]"#,
    ),
    // No watch saw both changes, but the revisions show that the cas's expected value was replaced or never written.
    (
        "watch-disagreement",
        r#"51..52 cas a [1,3] -> ok [1,3] rev 9
               60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2]]
               71..72 watch - {"from":8} -> ok [[9,"a",3]]"#,
    ),
    (
        "garbage-read",
        r#"51..52 cas a [7,3] -> ok [7,3] rev 9
               60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2]]"#,
    ),
    // A watch reports a write that failed, or one that was not yet invoked.
    (
        "garbage-read",
        r#"51..52 set a 3 -> fail 3
               60..70 watch - {"from":8} -> ok [[9,"a",3]]"#,
    ),
    (
        "revision-order",
        r#"31..39 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2]]"#,
    ),
    // Reads that are older than what an earlier write, read or watch had seen.
    (
        "stale-read",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2]]
               80..81 get a null -> ok 1"#,
    ),
    (
        "stale-read",
        r#"41..43 watch - {"from":5} -> ok [[7,"b",1],[8,"a",2]]
               44..45 get a null -> ok 1"#,
    ),
    (
        "stale-read",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2]]
               80..81 get b null -> ok null"#,
    ),
    (
        "garbage-read",
        r#"60..70 watch - {"from":0} -> ok [[5,"a",1],[7,"b",1],[8,"a",2]]
               80..81 get b null -> ok 4"#,
    ),
    // The read returns 4, whose revision is not reported. But its cas expected no value, so it came before the write
    // of 5.
    (
        "stale-read",
        r#"11..12 cas d [null,4] -> info [null,4]
               13..14 set d 5 -> ok 5 rev 6
               60..70 watch - {"from":6} -> ok [[7,"b",1],[8,"a",2]]
               80..81 get d null -> ok 4"#,
    ),
    // An indeterminate write was read between two changes that a watch reports as consecutive.
    (
        "watch-gap",
        r#"51..52 set b 2 -> info 2
               53..54 get b null -> ok 2
               55..56 set a 3 -> ok 3 rev 10
               60..70 watch - {"from":7} -> ok [[8,"a",2],[10,"a",3]]"#,
    ),
    // A later revision of another key had been acknowledged.
    (
        "stale-read",
        r#"51..90 set b 2 -> ok 2 rev 9
               52..53 set a 3 -> ok 3 rev 10
               54..55 get b null -> ok 1"#,
    ),
    // Both writes may take effect late, but the watch shows the first before the second was invoked.
    (
        "stale-read",
        r#"51..52 set c 1 -> info 1
               53..54 watch - {"from":8} -> ok [[9,"c",1]]
               55..56 set c 2 -> ok 2
               57..58 get c null -> ok 1"#,
    ),
    // Only the watch shows that these cas took effect.
    (
        "stale-read",
        r#"51..52 cas a [1,3] -> info [1,3]
               53..54 cas a [3,4] -> info [3,4]
               60..70 watch - {"from":9} -> ok [[10,"a",4]]"#,
    ),
    (
        "garbage-read",
        r#"51..52 cas c [7,3] -> info [7,3]
               60..70 watch - {"from":8} -> ok [[9,"c",3]]"#,
    ),
    // Neither value has a reported revision, and the first one reappears.
    (
        "no-serial-order-realtime",
        r#"51..52 set c 1 -> ok 1
               53..54 set c 2 -> ok 2
               55..56 get c null -> ok 1"#,
    ),
    // A later write has an earlier revision.
    (
        "revision-order",
        r#"60..61 set b 3 -> ok 3 rev 6
               70..80 watch - {"from":0} -> ok [[5,"a",1],[6,"b",3],[7,"b",1],[8,"a",2]]"#,
    ),
];

#[test]
fn every_way_in_which_a_watch_can_be_wrong_is_found() {
    for &(name, watches) in ILLEGAL_WATCHES {
        assert_eq!(verdict("watch", &format!("{WRITES}{watches}")), name, "{watches}");
    }
}

#[test]
fn a_history_in_which_nobody_watched_is_no_evidence() {
    let unknown = [
        (
            "no watch delivered any change",
            r#"60..70 watch - {"from":0} -> ok []"#,
        ),
        (
            "no watch delivered any change",
            r#"60..70 watch - {"from":0} -> fail null"#,
        ),
        (
            "of 3 acknowledged writes only 1 happened while a watch was active",
            r#"60..70 watch - {"from":7} -> ok [[8,"a",2]]"#,
        ),
    ];
    for (why, watches) in unknown {
        assert_eq!(verdict("watch", &format!("{WRITES}{watches}")), why, "{watches}");
    }
    let silent = r#"
        0..10 set a 1 -> ok 1
        60..70 watch - {"from":0} -> ok [[5,"a",1]]"#;
    assert_eq!(verdict("watch", silent), "no write reported its revision");
}

/// A write fails and is then retried successfully. A read of its value saw the retry, not the failed attempt.
#[test]
fn a_write_that_failed_and_was_done_when_it_was_tried_again_is_no_aborted_read() {
    let write = |outcome| format!(r#"write - [["w",1,1]] -> {outcome} [["w",1,1]]"#);
    let read = r#"4..5 read - [["r",1,null],["r",2,null]] -> ok [["r",1,1],["r",2,null]]"#;
    let tried = |second| format!("0..1 {}\n2..3 {}\n{read}", write("fail"), write(second));
    assert_eq!(verdict("long-fork", &tried("ok")), "legal");
    assert_eq!(verdict("long-fork", &tried("fail")), "G1a");
    let late = format!("0..1 {}\n{read}\n6..7 {}", write("fail"), write("ok"));
    assert_eq!(verdict("long-fork", &late), "revision-order");
}

/// A write cannot have a lower revision than a change that was observed before the write was invoked.
#[test]
fn nothing_is_written_before_what_somebody_has_seen() {
    for (rev, word) in [(8, "revision-order"), (10, "legal")] {
        let watched = format!(
            r#"0..50 set a 1 -> ok 1 rev 9
               10..20 get a null -> ok 1
               30..60 set b 1 -> ok 1 rev {rev}
               70..80 watch - {{"from":0}} -> ok [{}]"#,
            match rev {
                8 => r#"[8,"b",1],[9,"a",1]"#,
                _ => r#"[9,"a",1],[10,"b",1]"#,
            }
        );
        assert_eq!(verdict("watch", &watched), word, "{watched}");
        let counted = format!(
            "0..50 inc a null -> ok 1 rev 9\n10..20 read a null -> ok 1\n30..60 inc b null -> ok 1 rev {rev}\n\
             70..80 inc a null -> ok 2 rev 12"
        );
        assert_eq!(verdict("monotonic", &counted), word, "{counted}");
    }
}

/// Revisions that count per key or per shard imply no order between keys.
#[test]
fn revisions_that_are_not_of_the_whole_store_accuse_nobody() {
    // Two keys in turn.
    let increments = |rev: &dyn Fn(i64, i64) -> i64| -> String {
        let one = |at: i64| {
            let (key, number) = (["a", "b"][at as usize % 2], 1 + at / 2);
            let begun = 10 * at;
            format!(
                "{begun}..{} inc {key} null -> ok {number} rev {}\n",
                begun + 5,
                rev(at, number)
            )
        };
        (0..20).map(one).collect()
    };
    let read = r#"300..310 read - null -> ok {"a":10,"b":10}"#;
    let verdict_with =
        |rev: &dyn Fn(i64, i64) -> i64| verdict("monotonic", &format!("{}{read}", increments(rev)));
    assert_eq!(verdict_with(&|at, _| 100 + 3 * at), "legal");
    let late = |at, _| if at == 9 { 100 + 3 * 8 - 1 } else { 100 + 3 * at };
    assert_eq!(
        verdict_with(&late),
        "revision-order",
        "it came after one that was later"
    );
    let of_keys = |at, number| if at % 2 == 0 { 7 + number } else { 107 + number };
    assert_eq!(verdict_with(&of_keys), "legal");
    let of_parts = |at, number| if at % 2 == 0 { 7 + 3 * number } else { 2 * number };
    assert_eq!(verdict_with(&of_parts), "legal", "10 and 16 come twice");
}

#[test]
fn what_is_no_watch_is_refused() {
    for (line, words) in [
        (r#"0..1 watch - {"from":0} -> ok 7"#, "revision, key and value"),
        (r#"0..1 watch - 3 -> ok []"#, "revision to start after"),
        ("0..1 append a 3 -> ok 3", "known"),
        (
            "0..1 set a 3 -> ok 3 rev 1\n2..3 set a 3 -> ok 3 rev 2",
            "second time",
        ),
    ] {
        let error = check(&history("watch", line), &CheckOptions::default()).expect_err("refused");
        assert!(error.to_string().contains(words), "{error}");
    }
}

pub(crate) const INCREMENTS: &str = "
    0..10 inc a null -> ok 1 rev 5
    20..30 inc b null -> ok 1 rev 7
    40..50 inc a null -> ok 2 rev 8
";

pub(crate) const LEGAL_NUMBERS: &[&str] = &[
    r#"60..70 read - null -> ok {"a":2,"b":1}"#,
    "60..70 read a null -> ok 2",
    r#"21..45 read - null -> ok {"a":1,"b":null}
           21..45 read - null -> ok {"a":1,"b":1}
           41..45 read - null -> ok {"a":2,"b":1}"#,
    // The same revision occurs twice, so revisions are per key and cannot be compared across keys.
    r#"51..60 inc b null -> ok 2 rev 9
         52..61 inc a null -> ok 3 rev 10
         51..62 inc c null -> ok 1 rev 10
         53..70 read - null -> ok {"a":3,"b":1}"#,
    // An indeterminate increment: a read may or may not see it, and the next increment builds on it.
    "51..52 inc b null -> info null
         60..70 read b null -> ok 1
         71..72 inc b null -> ok 3 rev 10
         80..81 read b null -> ok 3",
    "51..52 inc b null -> fail null
         60..70 read b null -> ok 1",
];

#[test]
fn numbers_that_grow_are_legal() {
    for reads in LEGAL_NUMBERS {
        assert_eq!(
            verdict("monotonic", &format!("{INCREMENTS}{reads}")),
            "legal",
            "{reads}"
        );
    }
}

pub(crate) const ILLEGAL_NUMBERS: &[(&str, &str)] = &[
    ("stale-read", "60..70 read a null -> ok 1"),
    ("stale-read", r#"60..70 read - null -> ok {"a":2,"b":0}"#),
    (
        "non-monotonic",
        "p7 60..61 read a null -> ok 2\np7 62..63 read a null -> ok 1",
    ),
    (
        "stale-read",
        "41..43 read a null -> ok 2\n44..45 read a null -> ok 1",
    ),
    (
        "lost-update",
        "51..60 inc b null -> ok 1 rev 9\n70..71 read b null -> ok 1",
    ),
    (
        "lost-update",
        "21..29 inc b null -> ok 1 rev 6\n70..71 read b null -> ok 1",
    ),
    ("garbage-read", "60..70 read b null -> ok 2"),
    // The increment was invoked only later. A model that ignores real time allows this.
    ("stale-read", "31..39 read a null -> ok 2"),
    ("garbage-read", r#"60..70 read a null -> ok "~""#),
    ("garbage-read", r#"60..70 read - null -> ok {"a":2,"b":"~"}"#),
    // Two reads that cannot both be states of one store.
    (
        "long-fork",
        r#"15..45 inc b null -> info null
               16..46 read - null -> ok {"a":2,"b":1}
               16..46 read - null -> ok {"a":1,"b":2}"#,
    ),
    // Revisions that contradict the numbers, and a read that shows a later increment but not an earlier one.
    (
        "revision-order",
        "51..60 inc b null -> ok 2 rev 6\n70..71 read b null -> ok 2",
    ),
    (
        "revision-order",
        r#"51..60 inc b null -> ok 2 rev 9
                              52..61 inc a null -> ok 3 rev 10
                              53..70 read - null -> ok {"a":3,"b":1}"#,
    ),
    // A read that shows an increment comes after that increment's invocation, so it must also show everything that
    // had completed by then.
    (
        "stale-read",
        r#"41..49 read - null -> ok {"a":2,"b":1}
                              19..48 read - null -> ok {"a":2,"b":0}"#,
    ),
];

#[test]
fn every_way_in_which_numbers_can_be_unseen_is_found() {
    for &(name, reads) in ILLEGAL_NUMBERS {
        assert_eq!(
            verdict("monotonic", &format!("{INCREMENTS}{reads}")),
            name,
            "{reads}"
        );
    }
}

/// The indeterminate increment began after the number reached 2, and the other increment produced 3.
#[test]
fn a_number_that_nobody_can_have_made_is_found() {
    let increments = "1..5 inc a null -> ok 2\n4..10 inc a null -> ok 3\n";
    let read = "\n20..22 read a null -> ok 3";
    let late = format!("{increments}6..14 inc a null -> info null{read}");
    assert_eq!(verdict("monotonic", &late), "revision-order");
    let in_time = format!("0..14 inc a null -> info null\n{increments}{read}");
    assert_eq!(verdict("monotonic", &in_time), "legal");
}

/// The read saw the later write, so it follows the write that completed before that one began.
#[test]
fn a_read_that_shows_a_later_write_shows_an_earlier_one() {
    let writes = r#"5..10 write - [["w",1,1]] -> ok [["w",1,1]]
        20..30 write - [["w",2,1]] -> ok [["w",2,1]]"#;
    let read = |one| format!(r#"1..40 read - [["r",1,null],["r",2,null]] -> ok [["r",1,{one}],["r",2,1]]"#);
    assert_eq!(
        verdict("long-fork", &format!("{}\n{writes}", read("null"))),
        "stale-read"
    );
    assert_eq!(verdict("long-fork", &format!("{}\n{writes}", read("1"))), "legal");
}

#[test]
fn numbers_that_nobody_saw_are_no_evidence() {
    assert_eq!(
        verdict("monotonic", "0..10 inc a null -> info null"),
        "no increment was acknowledged"
    );
    assert_eq!(verdict("monotonic", INCREMENTS), "no read saw an increment");
}

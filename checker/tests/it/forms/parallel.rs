//! Parallel reading gives the same results and errors as sequential reading.

use std::io::Read;

use checker::ReadOptions;
use checker::generate::{Simulation, Values};
use checker::history::{Event, History, HistoryError, Value, Writer};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

/// Some megabytes of history, so that there are many blocks.
fn long() -> Vec<u8> {
    let simulation = Simulation {
        operations: 20_000,
        processes: 20,
        keys: 50,
        values: Values::Distinct,
        ..Simulation::default()
    };
    let mut writer = Writer::new(Vec::new(), &simulation.header()).expect("memory");
    for event in simulation.events() {
        writer.write(&event).expect("memory");
    }
    writer.into_inner().expect("memory")
}

fn error(bytes: &[u8]) -> String {
    let read = History::read(bytes, Some("h".to_owned()), &ReadOptions::default());
    read.expect_err("it is broken").to_string()
}

/// Replaces the line of this number, counted from 1.
fn with_line(text: &[u8], number: usize, line: &str) -> Vec<u8> {
    let mut lines: Vec<&[u8]> = text.split_inclusive(|&byte| byte == b'\n').collect();
    lines[number - 1] = line.as_bytes();
    lines.concat()
}

#[test]
fn the_first_wrong_line_is_named_wherever_it_is() {
    let whole = long();
    for number in [2, 3, 4097, 12_345, 30_000, 39_999] {
        let wrong = with_line(&whole, number, "nonsense\n");
        let twice = with_line(&wrong, 40_000, "and more\n");
        assert_eq!(
            error(&twice),
            format!("h:{number}: expected an event, which is a JSON object")
        );
        let pair = "{\"process\":99,\"type\":\"ok\",\"f\":\"get\",\"time\":1}\n";
        let unpaired = with_line(&wrong, number, pair);
        let both = with_line(&unpaired, number + 1, "nonsense\n");
        let message = error(&both);
        assert!(message.starts_with(&format!("h:{number}: ")), "{message}");
    }
}

#[test]
fn blank_lines_count() {
    let whole = long();
    let padded = [&b"\n  \n"[..], &whole, b"\n\n\nnonsense\n"].concat();
    let last = 2 + whole.iter().filter(|&&byte| byte == b'\n').count() + 3 + 1;
    assert_eq!(
        error(&padded),
        format!("h:{last}: expected an event, which is a JSON object")
    );
}

#[test]
fn it_does_not_matter_how_the_bytes_come() {
    struct Drops<'a>(&'a [u8]);
    impl Read for Drops<'_> {
        fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
            let count = into.len().min(self.0.len()).min(1 + self.0.len() % 977);
            into[..count].copy_from_slice(&self.0[..count]);
            self.0 = &self.0[count..];
            Ok(count)
        }
    }
    let whole = long();
    let options = ReadOptions::default();
    let at_once = History::read(&whole, None, &options).expect("a history");
    let in_drops = History::read_from(Drops(&whole), None, &options).expect("a history");
    assert_eq!(at_once.events(), in_drops.events());
    assert_eq!(at_once.len(), 20_000);
}

#[test]
fn a_cut_off_last_line_is_left_out_in_long_files_too() {
    let whole = long();
    let cut = &whole[..whole.len() - 20];
    let history = History::read(cut, None, &ReadOptions::default()).expect("a history");
    assert_eq!(history.events().len(), 39_999);
}

/// The events of a history, or its error without the place.
fn events_or_flaw(text: &[u8]) -> Result<Vec<Event>, String> {
    match History::read(text, None, &ReadOptions::default()) {
        Ok(history) => Ok(history.events()),
        Err(HistoryError::Malformed { flaw, .. }) => Err(format!("{:?}", std::mem::discriminant(&flaw))),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn lines_of_edn_are_read_as_the_streaming_parser_reads_them() {
    let lines = [
        r#"{:index 2, :time 1200, :type :invoke, :process 1, :f :write, :value [7 -1]}"#,
        r#"#jepsen.history.Op{:index 9, :time 5, :type :ok, :process 0, :f :cas, :value [7 [nil :b]], :node "n1"}"#,
        r#"{:type :fail :f :cas :process 0 :value [1 2] :error :mismatch :current "é" :rev 4 :intended 3}"#,
        r#"{:process 1, :type :invoke, :f :txn, :value [[:append 1 2] [:r "k" [1 2]] [:r 3 nil]]}"#,
        r#"{:process 1, :type :invoke, :f :put, :key "k", :value "v", :index 2}"#,
        r#"{:process 1, :type :invoke, :f :read, :value [3 nil], :index 2}"#,
    ];
    let beginnings = ["nil", "[7 nil]"].map(|value| {
        format!("{{:index 0 :process 5 :type :invoke :f :read :value {value}}}\n{{:index 1 :process 0 :type :invoke :f :cas :value [7 [1 2]]}}\n")
    });
    let bits = b"\"\\{}[],:0123456789-+.NMnil #_\t";
    let mut accepted = 0;
    let rounds = crate::scaled(20_000);
    for seed in 0..rounds {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut line = lines[seed as usize % lines.len()].as_bytes().to_vec();
        for _ in 0..random.random_range(0..3) {
            let at = random.random_range(0..line.len());
            match random.random_range(0..3) {
                0 => line[at] = bits[random.random_range(0..bits.len())],
                1 => line.insert(at, bits[random.random_range(0..bits.len())]),
                _ => drop(line.remove(at)),
            }
        }
        let beginning = &beginnings[random.random_range(0..2)];
        let by_lines = events_or_flaw(&[beginning.as_bytes(), &line, b"\n"].concat());
        // Events that share a line are left to the streaming parser.
        let streamed = events_or_flaw(&[beginning.replace('\n', " ").as_bytes(), &line, b"\n"].concat());
        assert_eq!(
            by_lines,
            streamed,
            "seed {seed}: {}",
            String::from_utf8_lossy(&line)
        );
        accepted += u64::from(by_lines.is_ok());
    }
    assert!(accepted > rounds / 8, "only {accepted} lines were events");
}

#[test]
fn edn_goes_on_after_an_event_of_several_lines() {
    let event = |index: usize| {
        let kind = ["invoke", "ok"][index % 2];
        format!(
            "{{:index {index}, :type :{kind}, :process 0, :f :write, :value {}}}\n",
            index / 2
        )
    };
    let whole = String::from_iter((0..40_000).map(event)).into_bytes();
    let expected = events_or_flaw(&whole).expect("a history");
    assert_eq!(expected.len(), 40_000);
    for number in [2, 4097, 30_001, 40_000] {
        let broken = with_line(&whole, number, &event(number - 1).replace(", ", "\n"));
        assert!(events_or_flaw(&broken).as_ref() == Ok(&expected), "line {number}");
        let message = error(&with_line(&whole, number, "  nonsense\n"));
        assert!(message.starts_with(&format!("h:{number}:3: ")), "{message}");
    }
}

#[test]
fn quoted_cells_may_span_blocks() {
    let value = |row: usize| format!("{}\"{row}", "put,1,2,3\n".repeat(row % 50));
    let row = |row: usize| {
        format!(
            "put,\"{}\",{},{}\n",
            value(row).replace('"', "\"\""),
            2 * row,
            2 * row + 1
        )
    };
    let table = format!(
        "op,value,call,return\n{}",
        String::from_iter((0..10_000).map(row))
    );
    let history = History::read(table.as_bytes(), None, &ReadOptions::default()).expect("a history");
    let values = history.operations().map(checker::history::Operation::input);
    assert!(values.eq((0..10_000).map(|row| Value::from(value(row)))));
    let line = table.lines().count() + 1;
    for (ending, problem) in [("put,\"open,1,2\nmore\n", "not closed"), ("put,1\n", "2 cells")] {
        let message = error(format!("{table}{ending}").as_bytes());
        assert!(
            message.starts_with(&format!("h:{line}: ")) && message.contains(problem),
            "{message}"
        );
    }
}

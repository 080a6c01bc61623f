//! Jepsen's formats: `jepsen.log` lines, keys inside values, and histories that name no model.

use checker::{CasFail, CheckOptions, ModelName, model_of};

use super::{read, word};

/// How many operations there are, and the verdict.
fn checked(text: &str) -> (usize, &'static str) {
    let history = read(text.as_bytes());
    (history.len(), word(&history, &CheckOptions::default()))
}

#[test]
fn a_log_is_read_as_jepsen_writes_it_today_and_as_it_did() {
    let today = "2024-05-01 12:00:00,000{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ";
    for logger in [today, "INFO  jepsen.util - "] {
        let line = |message: &str| format!("{logger}{message}\n");
        let read = |value: u8| {
            let messages = [
                "0\t:invoke\t:write\t2",
                "0\t:ok\t:write\t2",
                "1\t:invoke\t:read\tnil",
                &format!("1\t:ok\t:read\t{value}"),
                ":nemesis\t:info\t:start\tnil",
            ];
            checked(&messages.map(line).concat())
        };
        assert_eq!(read(2), (2, "legal"), "{logger}");
        assert_eq!(read(7), (2, "illegal"), "{logger}");
    }
}

#[test]
fn a_cas_that_never_reached_the_store_says_nothing_of_it() {
    let cas = |failure: &str| {
        let lines = [
            "0 :invoke :write 1",
            "0 :ok :write 1",
            "1 :invoke :cas [1 2]",
            failure,
        ];
        let history = read(
            lines
                .map(|message| format!("INFO jepsen.util - {message}\n"))
                .concat()
                .as_bytes(),
        );
        let options = CheckOptions {
            cas_fail: Some(CasFail::Mismatch),
            ..CheckOptions::default()
        };
        (history.len(), word(&history, &options))
    };
    assert_eq!(cas("1 :fail :cas [1 2]"), (2, "illegal"), "1 was there");
    for error in [
        ":connection-refused",
        "[:http 503]",
        "\"no leader\"",
        "#<ConnectException java.net.ConnectException: Connection refused>",
        "{:status 503",
    ] {
        assert_eq!(cas(&format!("1 :fail :cas [1 2] {error}")), (2, "legal"));
    }
}

/// `jepsen.independent` puts the key into the value.
#[test]
fn a_read_that_asks_for_a_key_gives_the_form_away() {
    let edn = |read: u8| {
        format!(
            "{{:type :invoke, :f :write, :process 0, :value [1 2]}}
             {{:type :ok, :f :write, :process 0, :value [1 2]}}
             {{:type :invoke, :f :read, :process 1, :value [2 nil]}}
             {{:type :ok, :f :read, :process 1, :value [2 nil]}}
             {{:type :invoke, :f :read, :process 1, :value [1 nil]}}
             {{:type :ok, :f :read, :process 1, :value [1 {read}]}}"
        )
    };
    assert_eq!(checked(&edn(2)), (3, "legal"));
    assert_eq!(checked(&edn(3)), (3, "illegal"));
    let log = |read: u8| {
        format!(
            "INFO jepsen.util - 0\t:invoke\t:write\t[1 2]\nINFO jepsen.util - 0\t:ok\t:write\t[1 2]\n\
             INFO jepsen.util - 1\t:invoke\t:read\t[1 nil]\nINFO jepsen.util - 1\t:ok\t:read\t[1 {read}]\n"
        )
    };
    assert_eq!(checked(&log(2)), (2, "legal"));
    assert_eq!(checked(&log(3)), (2, "illegal"));
}

/// Only a key-value log, whose values are all strings, starts with the empty string.
#[test]
fn registers_with_keys_begin_as_they_show() {
    let one_by_one = |steps: &[(&str, &str, &str, &str)]| {
        let mut lines = String::new();
        for (f, key, asked, output) in steps {
            for (kind, value) in [("invoke", asked), ("ok", output)] {
                lines += &format!("{{:process 0, :type :{kind}, :f :{f}, :key {key}, :value {value}}}\n");
            }
        }
        checked(&lines).1
    };
    let read = |key, output| ("read", key, "nil", output);
    let write = ("write", ":x", "5", "5");
    // Key :y was never written, so it reads as nil.
    assert_eq!(one_by_one(&[write, read(":x", "5"), read(":y", "nil")]), "legal");
    assert_eq!(
        one_by_one(&[read(":y", "nil"), write, read(":x", "nil")]),
        "illegal"
    );
    assert_eq!(
        one_by_one(&[("cas", ":x", "[nil 1]", "[nil 1]"), read(":x", "1")]),
        "legal"
    );
    assert_eq!(one_by_one(&[read(":x", "0"), write, read(":x", "0")]), "illegal");
    let get = |output| ("get", "\"0\"", "nil", output);
    let append = ("append", "\"0\"", "\"a\"", "\"a\"");
    assert_eq!(one_by_one(&[get("\"\""), append, get("\"a\"")]), "legal");
    assert_eq!(one_by_one(&[append, get("\"\"")]), "illegal");
}

/// Failed operations and nemesis events have no string value, but the file is still a key-value log.
#[test]
fn a_key_value_log_may_tell_of_failures_and_faults() {
    let log = |more: &str| {
        let first = "{:process 0, :type :invoke, :f :get, :key \"0\", :value nil}\n\
                     {:process 0, :type :ok, :f :get, :key \"0\", :value \"\"}\n";
        checked(&format!("{first}{more}")).1
    };
    for kind in ["info", "fail"] {
        let unanswered = format!(
            "{{:process 1, :type :invoke, :f :get, :key \"0\", :value nil}}\n\
             {{:process 1, :type :{kind}, :f :get, :key \"0\", :value nil}}\n"
        );
        assert_eq!(log(&unanswered), "legal", "{kind}");
    }
    assert_eq!(
        log("{:process :nemesis, :type :info, :f :kill, :value [\"n1\"]}\n"),
        "legal"
    );
    // With a number as a value, this is not a key-value log, so the usual initial value applies.
    let number = "{:process 1, :type :invoke, :f :put, :key \"0\", :value 1}\n";
    assert_eq!(log(number), "illegal");
}

#[test]
fn operations_suggest_their_model() {
    let suggested = |edn: &str| model_of(&read(edn.as_bytes()), &CheckOptions::default()).expect("a model");
    let long_fork = "{:type :invoke, :f :write, :process 0, :value [[:w 1 1]]}
        {:type :ok, :f :write, :process 0, :value [[:w 1 1]]}
        {:type :invoke, :f :read, :process 1, :value [[:r 1 nil] [:r 2 nil]]}
        {:type :ok, :f :read, :process 1, :value [[:r 1 1] [:r 2 nil]]}";
    assert_eq!(suggested(long_fork), ModelName::LongFork);
    let bank = "{:type :invoke, :f :read, :process 0, :value nil}
        {:type :ok, :f :read, :process 0, :value {0 10, 1 10}}";
    assert_eq!(suggested(bank), ModelName::Bank);
}

use std::path::Path;

use super::patterns::after_hint;
use super::{STAND_IN, Secrets, Text};

fn declared(value: &str) -> Secrets {
    let mut secrets = Secrets::default();
    secrets.add(value);
    secrets
}

#[test]
fn escaped_and_encoded_secrets_are_replaced() {
    let secrets = declared("a_b&\"c1 ä@x");
    for text in [
        r#"a_b&\"c1 \u00e4@x"#,
        r#"a_b\u0026\\\"c1 ä@x"#,
        "a_b&amp;&quot;c1 ä@x",
        r#"a\_b&amp;"c1 ä\@&#8288;x"#,
        "a_b%26%22c1+%C3%A4%40x",
        "a%5fb&%22c1%20%c3%a4@x",
        "YV9iJiJjMSDDpEB4",
        "615f622622633120c3a44078",
    ] {
        assert_eq!(secrets.replace(text, Text::Markup), STAND_IN, "{text}");
    }
    // In base64, after the user names `a`, `ab` and `abc`.
    for basic in ["YTpodW50ZXIy", "YWI6aHVudGVyMg==", "YWJjOmh1bnRlcjI="] {
        assert!(
            declared("hunter2")
                .replace(basic, Text::Markup)
                .contains(STAND_IN),
            "{basic}"
        );
    }
}

#[test]
fn short_secret_is_replaced_as_a_whole_word_and_only_in_the_stores_text() {
    for value in ["a", "ok", "7", "true", "invalid"] {
        let secrets = declared(value);
        assert_eq!(
            secrets.replace(&format!("{value} {value} x{value}x -p{value}"), Text::Store),
            format!("REDACTED REDACTED x{value}x -pREDACTED")
        );
        let results = r#"{"valid": true, "verdict": "invalid", "ok": 7, "a": "7"}"#;
        assert_eq!(
            secrets.replace_in_report(Path::new("results.json"), results),
            results
        );
    }
}

#[test]
fn short_secret_leaves_the_strings_of_results_but_not_their_field_names() {
    let redacted = declared("tally").replace_in_report(Path::new("soak.json"), r#"{"tally": "login tally"}"#);
    assert_eq!(redacted, r#"{"tally": "login REDACTED"}"#);
}

#[test]
fn secret_that_a_quote_cuts_short_is_replaced() {
    assert_eq!(
        declared("Zq81hhT2Zq81").replace("503 bad Zq81hhT…", Text::Store),
        "503 bad REDACTED…"
    );
}

#[test]
fn history_stays_json_and_its_values_stay_distinct() {
    let mut secrets = declared("123456789012");
    secrets.add("\"quoted\\");
    let line = r#"{"time":123456789012,"value":["123456789012","\"quoted\\"]}"#;
    let event: serde_json::Value =
        serde_json::from_str(&secrets.replace_in_json(line, Text::History)).expect("JSON");
    assert_eq!(event["time"], 123_456_789_012_u64);
    let values = [0, 1].map(|at| event["value"][at].as_str().expect("a string"));
    assert!(
        values[0] != values[1] && values.iter().all(|it| it.starts_with(STAND_IN)),
        "{event}"
    );
}

#[test]
fn param_on_the_command_line_is_a_secret_if_the_file_uses_it_as_one() {
    let mut secrets = Secrets::default();
    secrets.declare("env.DB_PASSWORD = '{pw}'", Path::new("/nowhere"));
    secrets.declare(" run --param pw=abc --param size=big", Path::new("/nowhere"));
    assert_eq!(
        secrets.replace("--param pw=abc size=big", Text::Markup),
        "--param pw=REDACTED size=big"
    );
}

#[test]
fn new_password_is_learned_after_many_lines_with_a_known_one() {
    let mut secrets = Secrets::default();
    for line in std::iter::repeat_n("opening pg://app:first1@db", 100).chain(["opening pg://app:other2@db"]) {
        secrets.learn(Path::new("node.log"), line);
    }
    assert_eq!(
        secrets.replace("first1 other2", Text::Markup),
        "REDACTED REDACTED"
    );
}

#[test]
fn credentials_are_replaced_in_place_and_then_in_logs() {
    for text in [
        r#"password = "hunter2""#,
        r#"headers = { Authorization = "Bearer hunter2", "X-Api-Key" = 'hunter2' }"#,
        r#"command = ["redis-server", "--requirepass", "hunter2", "--port", "1"]"#,
        r#"shell = "PGPASSWORD=hunter2 psql && mysql --password=hunter2""#,
        r#"url = "postgres://app:hunter2@{address}/db""#,
        "env.REDISCLI_AUTH = 'hunter2'",
        "params.pw = 'hunter2'\nheaders.Authorization = 'Bearer {pw}'",
        r#"login = "guest:hunter2""#,
        "mysql = 'app:hunter2@tcp(db:3306)/app'\nlocal = 'app:hunter2@/app'",
        "odbc = 'Server=db;Uid=app;Pwd=hunter2;'",
        "port 1\nrequirepass hunter2\ndb_password: hunter2",
    ] {
        let mut secrets = Secrets::default();
        assert_eq!(
            secrets.extract(Path::new("s.toml"), text),
            text.replace("hunter2", STAND_IN)
        );
        assert_eq!(
            secrets.replace("bad login hunter2", Text::Markup),
            "bad login REDACTED"
        );
    }
}

#[test]
fn ambiguous_place_loses_only_a_random_value() {
    for form in [
        "PAY_KEY = 'X'",
        "CLI_AUTH=X ",
        "get('DB_PASSWORD', 'X')",
        "mysql -pX",
        "curl -u me:X",
        "user me on >X ~*",
    ] {
        for (value, expected) in [("Zq81-hhT2", STAND_IN), ("jobs", "jobs")] {
            let text = Secrets::default().extract(Path::new("s.toml"), &form.replace('X', value));
            assert_eq!(text, form.replace('X', expected));
        }
    }
}

#[test]
fn keys_in_addresses_are_replaced_in_files_and_logs() {
    for form in [
        "webhook: https://chat.invalid/services/T01/B02/X",
        "POST https://chat.invalid/api/webhooks/12/X",
        "url = 'https://hooks.chat.invalid/X'",
        "errors = 'https://X@errors.invalid/12'",
        "GET https://blobs.invalid/a?sv=1&sig=X",
        "dsn = app/X@db:1521/orders",
    ] {
        for (value, expected) in [
            ("Zq81hhT2Zq81hhT2Zq81", STAND_IN),
            ("ZqHhTbZqHhTbZqHhTbZq", STAND_IN),
            ("payment-has-succeeded", "payment-has-succeeded"),
        ] {
            let (line, expected) = (form.replace('X', value), form.replace('X', expected));
            assert_eq!(Secrets::default().extract(Path::new("c.yaml"), &line), expected);
            let mut secrets = Secrets::default();
            secrets.learn(Path::new("node.log"), &line);
            assert!(after_hint(&line).is_some(), "{line}");
            assert_eq!(secrets.replace(&line, Text::Markup), expected);
        }
    }
}

#[test]
fn secret_variables_are_removed_from_logs() {
    let mut secrets = Secrets::default();
    let variables = [
        ("APP_PASSWORD", "it's me"),
        ("DB", "pg://a:hunter2@db"),
        ("PWD", "/home/me"),
        ("LANG", "en_US"),
    ];
    secrets.add_variables(
        variables
            .into_iter()
            .map(|(name, value)| (name.into(), value.into())),
    );
    assert_eq!(
        secrets.replace("it's me hunter2 /home/me en_US", Text::Markup),
        "REDACTED REDACTED /home/me en_US"
    );
}

#[test]
fn references_and_ordinary_words_are_kept() {
    let mut secrets = Secrets::default();
    for (file, text) in [
        (
            "s.toml",
            "password_env = \"PW\"\ntoken = \"/token\"\nAuthorization = \"Bearer {token}\"",
        ),
        ("s.sh", "x --password-file=pw --no-password --port 1 TOKEN=$TOKEN"),
        (
            "c.py",
            "password = args.password\nconnect(token=token )\n{'Authorization': 'Bearer ' + t}",
        ),
    ] {
        assert_eq!(secrets.extract(Path::new(file), text), text);
    }
    let text = secrets.extract(Path::new("s.toml"), "driver = 'postgres'\npassword = 'postgres'");
    assert_eq!(
        secrets.replace(&text, Text::Prose),
        "driver = 'postgres'\npassword = 'REDACTED'"
    );
}

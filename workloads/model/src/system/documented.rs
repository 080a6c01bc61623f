//! Tests that the template and the manual name every field of a system file.

use super::System;

const TEMPLATE: &str = include_str!("../../../../systems/template.toml");
const DOCS: &str = include_str!("../../../../docs/reference/system-keys.md");

/// Whether the reference has a row for this field, at the top of a table or nested, as in `leader.candidate`.
fn has_row(field: &str) -> bool {
    DOCS.contains(&format!("| `{field}` |")) || DOCS.contains(&format!(".{field}` |"))
}

/// The fields of the table at the line `after`, read from the parser's error for an unknown field inserted there.
fn fields(after: &str) -> Vec<String> {
    assert!(TEMPLATE.contains(after), "the template has {after:?}");
    // Tables for other drivers are commented out in the template.
    let begins = after.trim_start_matches("# ");
    let text = TEMPLATE.replacen(after, &format!("{begins}\nnonsense_field = 1\n"), 1);
    let error = System::parse(&text, "s.toml".as_ref())
        .expect_err("refused")
        .to_string();
    let (_, expected) = error.split_once("expected").expect("names what it knows");
    expected
        .split('`')
        .skip(1)
        .step_by(2)
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_template_is_valid() {
    let system = System::parse(TEMPLATE, std::path::Path::new("systems/template.toml"));
    assert_eq!(system.expect("valid").operation.len(), 7);
}

#[test]
fn every_field_is_in_the_template_and_in_the_documentation() {
    let tables = [
        "driver = \"http\"",
        "separator = \",\"",
        "[role.proxy]",
        "within_s = 30",
        "term = \"/term\"",
        "hash = \"/state_hash\"",
        "# [login]",
        "transfer = { method = \"POST\", url = \"{url}/lead\", body = '{\"node\":\"{node}\"}' }",
        "name = \"/id\"",
        "# equals = \"me\"",
        "encode = \"string\"",
        "method = \"GET\"                        # GET (the default), PUT, POST, DELETE",
        "reads_only = true",
        "about = \"reads without the leader\"",
        "get = { read = \"{key}\" }",
    ];
    let mut seen = 0;
    for table in tables {
        for field in fields(table) {
            seen += 1;
            let word = |text: &str| {
                text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'))
                    .any(|word| word == field)
            };
            assert!(word(TEMPLATE), "the template does not explain `{field}`");
            assert!(
                has_row(&field),
                "docs/reference/system-keys.md does not name `{field}`"
            );
        }
    }
    assert!(seen > 50, "only {seen} fields were looked at");
}

#[test]
fn every_field_of_an_inline_table_is_documented() {
    for (inline, spoiled) in [
        (
            "{ outcome = \"fail\", status = \"409\", same = [\"/expected\", \"/asked\"] }",
            "{ outcome = \"fail\", nonsense_field = 1 }",
        ),
        (
            "{ pointer = \"/role\", equals = \"candidate\" }",
            "{ nonsense_field = 1 }",
        ),
        ("add = { method = \"POST\",", "add = { nonsense_field = 1,"),
    ] {
        let text = TEMPLATE.replacen(inline, spoiled, 1);
        assert_ne!(text, TEMPLATE);
        let error = System::parse(&text, "s.toml".as_ref())
            .expect_err("refused")
            .to_string();
        let (_, expected) = error.split_once("expected").expect("names what it knows");
        for field in expected.split('`').skip(1).step_by(2) {
            assert!(
                TEMPLATE.contains(field),
                "the template does not explain `{field}`"
            );
            assert!(
                has_row(field),
                "docs/reference/system-keys.md does not name `{field}`"
            );
        }
    }
}

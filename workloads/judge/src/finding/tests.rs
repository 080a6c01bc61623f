use ordeal_model::validate;

use super::*;

fn signature(text: &str) -> Signature {
    text.parse().expect(text)
}

#[test]
fn signature_survives_printing_and_parsing() {
    for text in [
        "G-single",
        "stale-read needs no fault",
        "lost-write needs partition+power-failure in wal/*.log",
        "crash needs kill: log needs repair in place",
        "crash in wal at raft.log.commit: index 7 at src/wal.rs:12",
    ] {
        assert_eq!(signature(text).to_string(), text);
    }
    let mut odd = Signature::new("crash")
        .at("a::B<c>::operator= (int)")
        .with_line("x: a=b; é!");
    odd.file = Some(file_pattern("a b/[x]:1=é.db"));
    assert_eq!(signature(&odd.to_string()), odd);
}

#[test]
fn malformed_known_bug_is_refused() {
    for text in [
        "crash",
        "crash= ",
        "=why",
        "lost write=why",
        "crash needs=why",
        "crash: 42=why",
        "stale-raed=why",
        "crash|=why",
        "crash at wal.rs:12=why",
    ] {
        assert!(text.parse::<KnownBug>().is_err(), "{text}");
    }
    let bug: KnownBug = " crash : bad log = see ?id=7".parse().expect("valid");
    assert_eq!(bug.to_string(), "crash: bad log=see ?id=7");
    assert!(toml::from_str::<KnownBug>("signature = 'crash'\nreason = ''").is_err());
}

#[test]
fn signature_holds_no_key_node_time_or_path() {
    for (line, words) in [
        (
            "7:M 28 Dec 2026 12:01:02.3 # Bad file format at 0x1f",
            "Bad file format at *",
        ),
        (
            r#"{"ts":"2026-01-01T1Z","msg":"no snapshot","path":"/a/n1/db"}"#,
            "no snapshot path *",
        ),
        (
            "thread 'worker' panicked at src/a.rs:1:2: k7 is gone on db-2",
            "panicked at * is gone on *",
        ),
    ] {
        assert_eq!(
            Signature::new("crash").with_line(line).line.as_deref(),
            Some(words)
        );
    }
    for (path, pattern) in [
        ("wal/000a-17.log", "wal/*.log"),
        ("version-2/snapshot.a00000003", "version-*/snapshot.*"),
        ("ib_logfile0", "ib_logfile*"),
        ("snap/db", "snap/db"),
        ("version-2/currentEpoch.tmp", "version-*/currentEpoch.tmp"),
        ("WiredTigerHS.wt", "WiredTigerHS.wt"),
        ("db.sqlite3", "db.sqlite*"),
        ("live/tmpk_xwqabc.json", "live/tmp*.json"),
        (".tmpAbcxYz", ".tmp*"),
        ("config.XkqpaB", "config.*"),
        ("config.w_3kq_ab", "config.*"),
        ("0b1e7c52-face-4d1a-beef-3f2a9c7d1e55.part", "*.part"),
    ] {
        assert_eq!(file_pattern(path), pattern);
        let glob: nemesis::fault::FilePattern = pattern.parse().expect(pattern);
        assert!(glob.matches(Path::new(path)), "{path}");
    }
}

#[test]
fn known_bug_accepts_only_findings_with_its_faults_file_and_line() {
    let mut finding = Finding::new(signature("crash: cannot read the log"));
    finding.circumstances = Circumstances {
        faults: ["clock", "torn-write"].map(String::from).into(),
        nearest_faults: ["torn-write".to_owned()].into(),
        lost_files: vec!["wal.*".to_owned()],
        between_s: None,
    };
    for (bug, fits) in [
        ("crash", true),
        ("lost-write|crash", true),
        ("crash needs no fault", true),
        ("crash needs clock+power-failure in wal.7: read the log", true),
        ("crash needs clock", false),
        ("crash needs partition+torn-write", false),
        ("crash in snapshot", false),
        ("crash: out of memory", false),
        ("lost-write", false),
        ("* needs power-failure in wal.7", true),
        ("* needs partition", false),
    ] {
        let known = [format!("{bug}=why").parse().expect(bug)];
        finding.accept(&known);
        assert_eq!(finding.known.is_some(), fits, "{bug}");
        let notes = unseen(&known, std::slice::from_ref(&finding)).concat();
        assert_eq!(notes.contains("not seen"), !fits, "{bug}");
        assert_eq!(
            notes.contains("`wal.7` as `wal.*`"),
            bug.contains("wal.7"),
            "{bug}"
        );
    }
    finding.signature = finding.signature.needing(["restart"]);
    assert!(
        !finding.fits(&signature("crash needs power-failure")),
        "experiments outrank circumstances"
    );
}

#[test]
fn rule_signature_is_readable_and_fits_its_released_form() {
    let rule = Signature::new("invariant").with_message("3 of the accepted jobs never ran");
    assert_eq!(rule.to_string(), "invariant: N of the accepted jobs never ran");
    assert!(Finding::new(rule).fits(&signature("invariant: of the accepted jobs never ran")));
}

#[test]
fn misspelled_fault_is_refused() {
    let checked = |needs: &str| {
        validate(
            &[format!("crash needs {needs}=why").parse().expect(needs)],
            &["compact"],
        )
    };
    assert_eq!(checked("compact+restart+hold-fsync+lost-reply+damage"), Ok(()));
    assert!(checked("power-failur").unwrap_err().contains("`power-failure`?"));
    assert!(checked("kill-leader").unwrap_err().contains("`kill`?"));
}

#[test]
fn every_anomaly_of_the_checker_can_be_a_known_bug() {
    let sources = [
        include_str!("../../../../checker/src/verdict/anomaly.rs"),
        include_str!("../../../../checker/src/verdict/broker.rs"),
    ]
    .concat();
    let regex = |pattern| regex_lite::Regex::new(pattern).expect("valid");
    let variant = regex(r#"(?m)(?:to_string = "([\w-]*).*\n)?^    ([A-Z]\w+)[,(]"#);
    let word_boundary = regex("([a-z])([A-Z])");
    let mut names = Vec::new();
    for body in regex(r"(?s)pub enum (?:AnomalyKind|Shape|BrokerAnomaly) \{.*?\n\}").find_iter(&sources) {
        names.extend(variant.captures_iter(body.as_str()).map(|it| match it.get(1) {
            Some(name) => name.as_str().to_owned(),
            None if it[2].contains(char::is_numeric) => it[2].to_owned(),
            None => word_boundary.replace_all(&it[2], "${1}-${2}").to_lowercase(),
        }));
    }
    assert!(names.len() > 45, "{names:?}");
    for name in names.iter().filter(|it| !it.is_empty()) {
        format!("{name}=why")
            .parse::<KnownBug>()
            .expect("it belongs in ANOMALIES");
    }
}

#[test]
fn damaged_keys_hide_anomalies_of_the_history_but_no_crash() {
    let mut finding = Finding::new(Signature::new("lost-write"));
    assert!(finding.blind_spots().is_empty());
    finding.known = Some("reported".to_owned());
    finding.hides.insert(ANY.to_owned());
    assert_eq!(
        ["no-order", "crash"].map(|it| finding.may_hide(&[Signature::new(it)])),
        [true, false]
    );
    assert_eq!(finding.blind_spots(), ["other bugs that show as `lost-write`"]);
}

#[test]
fn accepted_assertion_accepts_no_other() {
    let long = "a long message whose words are the same for a good while, and differ only at the very";
    let messages = [
        "table \"users\" is sorted",
        "table \"orders\" is sorted",
        "table \"users\" is sorted by name",
        "table 1 is sorted",
        "table 2 is sorted",
        "table: a < b",
        "table: a > b",
        &format!("table of {long} end"),
        &format!("table of {long} finish"),
    ];
    let findings = messages.map(|it| Finding::new(Signature::of_assertion(it)));
    for accepted in &findings {
        let known = [format!("{}=why", accepted.signature)
            .parse::<KnownBug>()
            .expect("valid")];
        let fitting = Vec::from_iter(findings.iter().filter(|it| it.fits(&known[0].signature)));
        assert_eq!(fitting, [accepted]);
        assert!(unseen(&known, &findings).iter().all(|it| !it.contains("covered")));
    }
    let released = ["assertion needs no fault: table=why".parse().expect("valid")];
    let note = unseen(&released, &findings).concat();
    assert!(
        findings.iter().all(|it| note.contains(&it.signature.to_string())),
        "{note}"
    );
}

/// `Anomaly` is not exhaustive, so the compiler cannot report a new variant. The test reads its source instead.
#[test]
fn each_anomaly_of_the_checker_can_be_a_known_bug() {
    let source = include_str!("../../../../checker/src/verdict/mod.rs");
    let lines = source.lines().skip_while(|line| *line != "pub enum Anomaly {");
    let variants: Vec<&str> = lines
        .take_while(|line| *line != "}")
        .filter_map(|line| line.trim().strip_suffix(','))
        .filter(|name| name.chars().all(char::is_alphanumeric))
        .collect();
    assert!(variants.contains(&"TornScan"), "{variants:?}");
    let word_boundary = regex_lite::Regex::new("([a-z])([A-Z])").expect("a pattern");
    for variant in variants {
        let name = word_boundary.replace_all(variant, "${1}-${2}").to_lowercase();
        let typed = format!("{}=reported", Signature::new(&name));
        assert_eq!(typed.parse::<KnownBug>().err(), None);
    }
}

#[test]
fn stall_fits_released_signatures_but_not_another_function_or_error() {
    for (known, expected) in [
        ("no-recovery", [true, true]),
        ("no-recovery at cas", [true, true]),
        ("no-recovery at cas.set", [true, true]),
        ("no-recovery at some-keys", [false, true]),
        ("no-recovery at get.some-keys", [false, true]),
        ("no-recovery at cas/some-keys: N locked", [true, true]),
        ("no-recovery at cas/some-keys: N loading", [false, false]),
        ("no-recovery at set/some-keys: N locked", [false, false]),
    ] {
        let fits = |is_of_keys| {
            Finding::new(Signature::of_stall("cas", is_of_keys, "409 locked"))
                .fits(&known.parse().expect("a signature"))
        };
        assert_eq!([false, true].map(fits), expected, "{known}");
    }
}

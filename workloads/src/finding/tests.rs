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
    ] {
        assert_eq!(signature(text).to_string(), text);
    }
    let odd = Signature::new("crash")
        .in_file("a b/[x]:1=é.db")
        .with_line("x: a=b; é!");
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
            "Bad file format at",
        ),
        (
            r#"{"ts":"2026-01-01T1Z","msg":"no snapshot","path":"/a/n1/db"}"#,
            "no snapshot path",
        ),
        (
            "thread 'worker' panicked at src/a.rs:1:2: k7 is gone on db-2",
            "panicked at is gone on",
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
    ] {
        assert_eq!(file_pattern(path), pattern);
        let glob: nemesis::fault::FilePattern = pattern.parse().expect(pattern);
        assert!(glob.matches(Path::new(path)), "{path}");
    }
}

#[test]
fn known_bug_accepts_only_findings_with_its_faults_file_and_line() {
    let mut finding = Finding::from(signature("crash: cannot read the log"));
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
        assert_eq!(
            unseen(&known, std::slice::from_ref(&finding)).is_empty(),
            fits,
            "{bug}"
        );
    }
    finding.signature = finding.signature.needing(["restart"]);
    assert!(
        !finding.fits(&signature("crash needs power-failure")),
        "experiments outrank circumstances"
    );
}

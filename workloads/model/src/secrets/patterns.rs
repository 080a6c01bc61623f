//! The forms in which text and files hold credentials.

use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

/// How the name of a credential ends.
const NAME: &str = "(?:passw(?:or)?d|passphrase|(?:require|_)pass|[_;]pwd|masterauth|(?:redis|valkey)cli_auth|secret|token|(?:api|access|account|secret)[-_]?key|authorization|cookie)";

/// The first group of each is a credential. The last is for unquoted values, which in a program are variables.
static PATTERNS: LazyLock<[Regex; 8]> = LazyLock::new(|| {
    [
        r#"NAME["']?\]?[ \t]*[=:][ \t]*(?:"(?:bearer |basic )?((?:[^"\\\n]|\\.)+)"|'(?:bearer |basic )?([^'\n]+)')"#,
        r#"["'\s]--?[\w-]*NAME(?:=| +\\?["']?|["'],\s*["'])([^-\s"'\\,][^\s"'\\]*)"#,
        r#"://[^/\s:@"']*:([^@\s/"']+)@"#,
        r#"\w{2}:([^\s"':=]{4,})@(?:(?:tcp[46]?|unix)?\(|/\w)"#,
        r#"(?:login|credentials|auth)["']? *[=:] *["'][\w.-]+:([^"'\s]+)"#,
        r"(?:bearer|authorization: basic) ([\w.~+/=-]{8,})",
        r"PRIVATE KEY-----([^-]{40,})-----END",
        r#"(?:NAME(?:=|: +)|(?:password|secret) += +|requirepass +"?|masterauth +"?)([^\s"'\\&;,(\[]+)(?:[\s"'\\&;]|$)"#,
    ]
    .map(compile)
});

/// The first group of each is a credential only if it [`looks_random`]: `QUEUE_KEY = "jobs"` must keep working.
static WEAK_PATTERNS: LazyLock<[Regex; 9]> = LazyLock::new(|| {
    [
        r#"(?:(?-i:_KEY|_AUTH|SALT)|credentials?|secret_\w+)["']?\]?[ \t]*[=:][ \t]*["']?([\w+/=-]+)(?:[\s"'\\]|$)"#,
        r#"(?:NAME|(?-i:_KEY))["'], *["']([^"'\s]+)["']"#,
        r#"(?:["'\s](?-i:-p)|user \S+ [^\n>]*>)([^\s"'\\/=]+)"#,
        r#"["'\s](?:-u|--user)[=\s"',]+[\w.-]+:([^\s"'\\]+)"#,
        r"\b((?-i:gh[pousr]_|github_pat_|glpat-|xox[bp]-|sk_live_|AKIA)[\w-]{16,})",
        // The path of a webhook and the signature of a URL.
        r#"(?:hook[\w"' \t=:\]-]*://|://[^\s"']*hook)[^\s"']*/([\w-]{16,})"#,
        r"[?&](?:sig|[\w-]*signature)=([\w%+/=-]{16,})",
        // Connection strings: a key in place of the user name, and `user:password@host` without a URL scheme.
        r"://([\w-]{16,})@",
        r#"[\s"'=][\w.-]+[:/]([^\s"'@/:]+)@\w"#,
    ]
    .map(compile)
});

/// A line without any of these is not searched, because patterns are too slow for whole logs.
const HINTS: [&str; 21] = [
    "-----begin",
    "pass",
    "pwd",
    "secret",
    "token",
    "_key",
    "-key",
    "apikey",
    "auth",
    "cookie",
    "bearer",
    "credential",
    "login",
    "logging in",
    "logged in",
    "webhook",
    "hooks.",
    "hooks/",
    "dsn",
    "sig=",
    "signature=",
];

fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?i){}", pattern.replace("NAME", NAME))).expect("a valid pattern")
}

fn has(word: &str, class: fn(&u8) -> bool) -> bool {
    word.as_bytes().iter().any(class)
}

pub(super) fn is_mixed(word: &str) -> bool {
    has(word, u8::is_ascii_digit) && has(word, u8::is_ascii_alphabetic)
}

pub(super) fn looks_random(word: &str) -> bool {
    let has_both_cases = has(word, u8::is_ascii_uppercase) && has(word, u8::is_ascii_lowercase);
    // A long random key may contain no digit. Recognise it by its share of capitals, which is higher than an
    // identifier's.
    let capitals = word.bytes().filter(u8::is_ascii_uppercase).count();
    is_mixed(word) && word.len() >= if has_both_cases { 8 } else { 20 }
        || has_both_cases && word.len() >= 20 && 4 * capitals >= word.len()
}

/// The rest of a line from the first sign of a credential, if it has one.
pub(super) fn after_hint(line: &str) -> Option<&str> {
    let lower = line.to_ascii_lowercase();
    let addresses = ["://", "@tcp", "@unix", "@(", "@/"];
    let places = HINTS
        .into_iter()
        .chain(addresses.into_iter().filter(|_| line.contains('@')))
        .filter(|hint| lower.contains(hint))
        .filter_map(|hint| lower.find(hint));
    Some(&line[places.min()?..])
}

/// The words of a line that may be credentials: long words of letters and digits soon after a sign of one, or a whole
/// line of random characters.
pub fn suspects(line: &str) -> impl Iterator<Item = &str> {
    let words = after_hint(line)
        .unwrap_or_default()
        .split(|c: char| c.is_whitespace() || "\"'=:,;()[]{}<>@\\".contains(c));
    let words = words.filter(|word| !word.is_empty()).skip(1).take(6);
    let words = words.filter(|word| word.len() >= 7 && is_mixed(word) && !word.starts_with('/'));
    words.chain(Some(line.trim()).filter(|it| may_be_key(it)))
}

/// A match up to its credential, and that credential.
pub(super) fn parts<'a>(found: &Captures<'a>) -> (&'a str, &'a str) {
    let mut groups = found.iter().flatten();
    let (whole, value) = groups
        .next()
        .zip(groups.next())
        .expect("each pattern has a group");
    (&whole.as_str()[..value.start() - whole.start()], value.as_str())
}

/// Each pattern, with the condition on its value.
pub(super) fn patterns(is_program: bool) -> impl Iterator<Item = (&'static Regex, fn(&str) -> bool)> {
    let [any, random]: [fn(&str) -> bool; 2] = [|_| true, looks_random];
    let certain = PATTERNS[..PATTERNS.len() - usize::from(is_program)].iter();
    certain
        .map(move |it| (it, any))
        .chain(WEAK_PATTERNS.iter().map(move |it| (it, random)))
}

/// A value that only says where a credential is: a placeholder, whose name is the group, a variable, a path or a pointer.
pub(super) static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"\{([\w-]*)\}|^\{|^\$(?:[{(]|\w+$)|^/[\w./*-]*$|^(?:%s|true|false|yes|no|0|1)$| $";
    Regex::new(pattern).expect("a valid pattern")
});

/// Files that exist to hold credentials.
static FILES: LazyLock<Regex> = LazyLock::new(|| {
    let names = [
        r"/\.(git|ssh|aws|azure|docker|kube|gnupg)/",
        r"/\.env[^/]*$",
        r"/id_(rsa|dsa|ecdsa|ed25519)$",
        r"\.(env|key|p12|pfx|ppk|jks|keystore|keytab|keyring|netrc|pgpass|npmrc|pypirc|cookie)$",
        r"(passw(or)?d|secret|credential|token|key[-_.]?file|(api|access|secret|private|master|signing|encryption)[-_.]?key)s?(\.(txt|json|ya?ml|ini|pem|der|bin))?$",
    ];
    Regex::new(&format!("(?i){}", names.join("|"))).expect("a valid pattern")
});

/// Whether a whole file is a credential. `text` is empty for a binary file.
pub(super) fn is_credential(path: &Path, text: &str) -> bool {
    FILES.is_match(&path.to_string_lossy()) || may_be_key(text) || text.lines().any(starts_key)
}

pub fn starts_key(line: &str) -> bool {
    line.starts_with("-----BEGIN") && line.contains("PRIVATE KEY") || line.starts_with("AGE-SECRET-KEY-")
}

/// Whether a file contains only random-looking characters. It may be only an id, but that cannot be told from a key.
fn may_be_key(text: &str) -> bool {
    let is_encoded = |c: u8| c.is_ascii_alphanumeric() || b"+/=_-\r\n".contains(&c);
    let first = text.lines().next().unwrap_or_default();
    first.len() >= 16 && looks_random(first) && text.bytes().all(is_encoded)
}

/// Whether the file is source code. In source code, an unquoted value is the name of a variable, not a credential.
pub(super) fn is_program(path: &Path) -> bool {
    let kinds = [
        "py", "js", "mjs", "ts", "rb", "lua", "pl", "go", "rs", "java", "c", "proto",
    ];
    kinds
        .iter()
        .any(|kind| path.extension().is_some_and(|it| it == *kind))
}

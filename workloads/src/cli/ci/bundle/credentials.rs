//! Recognises credentials, so that a bundle can leave them out.
//!
//! Each is replaced by the same stand-in. A store that gets its password from the packed files therefore still admits
//! its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

use crate::report::{Escaped, markdown};

pub(super) const STAND_IN: &str = "REDACTED";

/// How the name of a credential ends.
const NAME: &str = "(?:passw(?:or)?d|passphrase|(?:require|_)pass|[_;]pwd|masterauth|secret|token|(?:api|access|account|secret)[-_]?key|authorization|cookie)";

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
/// The most phrases that are remembered, since each is searched for in every line.
const MOST_PHRASES: usize = 100;

fn compile(pattern: &str) -> Regex {
    Regex::new(&format!("(?i){}", pattern.replace("NAME", NAME))).expect("a valid pattern")
}

fn has(word: &str, class: fn(&u8) -> bool) -> bool {
    word.as_bytes().iter().any(class)
}

fn is_mixed(word: &str) -> bool {
    has(word, u8::is_ascii_digit) && has(word, u8::is_ascii_alphabetic)
}

fn looks_random(word: &str) -> bool {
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

/// Whether a line may still hold a credential: a sign of one, and soon after it a long word of letters and digits.
pub(super) fn is_suspicious(line: &str) -> bool {
    let words = after_hint(line)
        .unwrap_or_default()
        .split(|c: char| c.is_whitespace() || "\"'=:,;()[]{}<>@\\".contains(c));
    let mut words = words.filter(|word| !word.is_empty()).skip(1).take(6);
    starts_key(line) || words.any(|word| word.len() >= 7 && is_mixed(word) && !word.starts_with('/'))
}

/// A match up to its credential, and that credential.
fn parts<'a>(found: &Captures<'a>) -> (&'a str, &'a str) {
    let mut groups = found.iter().flatten();
    let (whole, value) = groups
        .next()
        .zip(groups.next())
        .expect("each pattern has a group");
    (&whole.as_str()[..value.start() - whole.start()], value.as_str())
}

/// Each pattern, with the condition on its value.
fn patterns(is_program: bool) -> impl Iterator<Item = (&'static Regex, fn(&str) -> bool)> {
    let [any, random]: [fn(&str) -> bool; 2] = [|_| true, looks_random];
    let certain = PATTERNS[..PATTERNS.len() - usize::from(is_program)].iter();
    certain
        .map(move |it| (it, any))
        .chain(WEAK_PATTERNS.iter().map(move |it| (it, random)))
}

/// A value that only says where a credential is: a placeholder, whose name is the group, a variable, a path or a pointer.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"\{([\w-]*)\}|^\{|^\$(?:[{(]|\w+$)|^/[\w./*-]*$|^(?:%s|true|false|yes|no)$| $";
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
    FILES.is_match(&path.to_string_lossy()) || text.lines().any(starts_key)
}

fn starts_key(line: &str) -> bool {
    line.starts_with("-----BEGIN") && line.contains("PRIVATE KEY") || line.starts_with("AGE-SECRET-KEY-")
}

/// Whether a file contains only random-looking characters. Such a file may be a secret key, but it may also be an id
/// that a replay needs.
pub(super) fn may_be_key(text: &str) -> bool {
    let is_encoded = |c: u8| c.is_ascii_alphanumeric() || b"+/=_-\r\n".contains(&c);
    let first = text.lines().next().unwrap_or_default();
    first.len() >= 16 && looks_random(first) && text.bytes().all(is_encoded)
}

/// Whether the file is source code. In source code, an unquoted value is the name of a variable, not a credential.
fn is_program(path: &Path) -> bool {
    let kinds = [
        "py", "js", "mjs", "ts", "rb", "lua", "pl", "go", "rs", "java", "c", "proto",
    ];
    kinds
        .iter()
        .any(|kind| path.extension().is_some_and(|it| it == *kind))
}

/// A text as it is, and as JSON, HTML and Markdown have it.
fn spellings(text: &str) -> [String; 4] {
    let json = serde_json::Value::from(text).to_string();
    [
        text.to_owned(),
        json[1..json.len() - 1].to_owned(),
        Escaped(text).to_string(),
        markdown(text),
    ]
}

/// The credentials that were seen so far.
#[derive(Debug, Default)]
pub(super) struct Credentials {
    values: BTreeSet<String>,
    /// Text of the run's output such as `://app:secret`, with the replacement of each spelling. The value alone may be
    /// an ordinary word.
    phrases: BTreeMap<String, BTreeMap<String, String>>,
}

impl Credentials {
    /// Remembers a value, unless it could be an ordinary word or number: `postgres` must not be replaced everywhere.
    pub(super) fn add(&mut self, value: &str) {
        let is_plain =
            value.bytes().all(|c| c.is_ascii_lowercase()) || value.bytes().all(|c| c.is_ascii_digit());
        if value != STAND_IN && value.len() >= if is_plain { 11 } else { 6 } {
            // A report may quote a line that is itself JSON.
            self.values
                .extend(spellings(value).iter().flat_map(|it| spellings(it)));
        }
    }

    /// Replaces the values that the text of the file `path` marks as credentials, and remembers them.
    pub(super) fn extract(&mut self, path: &Path, text: &str) -> String {
        let is_program = is_program(path);
        let mut placeholders = BTreeSet::new();
        let mut text = text.to_owned();
        for (pattern, is_secret) in patterns(is_program) {
            text = self.replace(pattern, is_secret, &text, &mut placeholders);
        }
        // A param that is used as a credential is one, whatever its name.
        for name in placeholders
            .clone()
            .iter()
            .filter(|name| !name.is_empty() && !is_program)
        {
            let param =
                Regex::new(&format!(r#"[\s.,{{]{name} *= *["']([^"'\n]+)"#)).expect("a valid pattern");
            text = self.replace(&param, |_| true, &text, &mut placeholders);
        }
        text
    }

    /// Replaces the first group of each match. If that is a placeholder, its name is added to `placeholders` instead.
    fn replace(
        &mut self,
        pattern: &Regex,
        is_secret: fn(&str) -> bool,
        text: &str,
        placeholders: &mut BTreeSet<String>,
    ) -> String {
        let replace = |found: &Captures<'_>| {
            let ((before, value), mut replaced) = (parts(found), found[0].to_owned());
            if let Some(reference) = REFERENCE.captures(value) {
                placeholders.extend(reference.get(1).map(|name| name.as_str().to_owned()));
            } else if is_secret(value) {
                self.add(value);
                replaced.replace_range(before.len()..before.len() + value.len(), STAND_IN);
            }
            replaced
        };
        pattern.replace_all(text, replace).into_owned()
    }

    /// Remembers the credentials in environment variables, which programs may have logged.
    pub(super) fn add_variables(&mut self, variables: impl Iterator<Item = (String, String)>) {
        for (name, value) in variables {
            let line = if value.contains('\'') {
                format!("{name}=\"{value}\"")
            } else {
                format!("{name}='{value}'")
            };
            if after_hint(&line).is_some() {
                self.extract(Path::new(""), &line);
            }
        }
    }

    /// Remembers the credentials in `line`, which comes from the file at `path`, such as a log. Returns whether the
    /// line contains any.
    pub(super) fn add_line(&mut self, path: &Path, line: &str) -> bool {
        let mut has_any = starts_key(line);
        for (pattern, is_secret) in patterns(is_program(path)) {
            for found in pattern.captures_iter(line) {
                let (before, value) = parts(&found);
                // The token of a lock is data, which the history must keep.
                let is_data = before.starts_with("token") && !looks_random(value);
                let is_credential = is_secret(value) && !is_data && !REFERENCE.is_match(value);
                has_any |= is_credential;
                if is_credential && self.phrases.len() < MOST_PHRASES {
                    let [old, new] = [value, STAND_IN].map(|it| spellings(&format!("{before}{it}")));
                    self.phrases
                        .insert(old[0].clone(), old.into_iter().zip(new).collect());
                    if looks_random(value) {
                        self.add(value);
                    }
                }
            }
        }
        has_any
    }

    /// Whether any remembered credential occurs in a file's lines. An executable contains almost every ordinary word,
    /// so for an executable only values that do not look like words count.
    pub(super) fn occur_in(&self, mut lines: impl Iterator<Item = String>, is_executable: bool) -> bool {
        let counts = |value: &&String| !is_executable || is_mixed(value) || looks_random(value);
        let values = Vec::from_iter(self.values.iter().filter(counts));
        !values.is_empty() && lines.any(|line| values.iter().any(|value| line.contains(value.as_str())))
    }

    /// Forgets the values that are part of a packed file's name, so that references to the file keep working.
    pub(super) fn allow_name(&mut self, name: &Path) {
        self.values
            .retain(|value| !name.to_string_lossy().contains(value));
    }

    /// Replaces the remembered values in one of the user's files.
    pub(super) fn scrub_source(&self, text: &str) -> String {
        // In reverse order, a value comes before its prefixes.
        self.values
            .iter()
            .rfold(text.to_owned(), |text, it| text.replace(it, STAND_IN))
    }

    /// Replaces the remembered values and phrases in the run's output.
    pub(super) fn scrub_output(&self, text: &str) -> String {
        self.phrases
            .values()
            .flatten()
            .rfold(self.scrub_source(text), |text, (old, new)| text.replace(old, new))
    }

    /// The same for output that need not be UTF-8.
    pub(super) fn scrub(&self, bytes: &[u8]) -> Vec<u8> {
        let mut scrubbed = Vec::new();
        for chunk in bytes.utf8_chunks() {
            scrubbed.extend_from_slice(self.scrub_output(chunk.valid()).as_bytes());
            scrubbed.extend(chunk.invalid());
        }
        scrubbed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_credentials_are_replaced() {
        let mut credentials = Credentials::default();
        credentials.add("a_b&\"c1");
        credentials.add_line(Path::new("node.log"), "pg://me:word@db");
        for text in [r#"a_b&\"c1"#, "a_b&amp;&quot;c1", r#"a\_b&amp;"c1"#] {
            assert_eq!(credentials.scrub_output(text), STAND_IN);
        }
        assert!(
            !credentials
                .scrub_output(&markdown("pg://me:word@db"))
                .contains("word")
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
            "params.pw = 'hunter2'\nheaders.Authorization = 'Bearer {pw}'",
            r#"login = "guest:hunter2""#,
            "mysql = 'app:hunter2@tcp(db:3306)/app'\nlocal = 'app:hunter2@/app'",
            "odbc = 'Server=db;Uid=app;Pwd=hunter2;'",
            "port 1\nrequirepass hunter2\ndb_password: hunter2",
        ] {
            let mut credentials = Credentials::default();
            assert_eq!(
                credentials.extract(Path::new("s.toml"), text),
                text.replace("hunter2", STAND_IN)
            );
            assert_eq!(
                credentials.scrub(b"\xff bad login hunter2"),
                b"\xff bad login REDACTED"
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
                let text = Credentials::default().extract(Path::new("s.toml"), &form.replace('X', value));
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
                assert_eq!(
                    Credentials::default().extract(Path::new("c.yaml"), &line),
                    expected
                );
                let mut credentials = Credentials::default();
                credentials.add_line(Path::new("node.log"), &line);
                assert!(after_hint(&line).is_some(), "{line}");
                assert_eq!(credentials.scrub_output(&line), expected);
            }
        }
    }

    #[test]
    fn secret_variables_are_removed_from_logs() {
        let mut credentials = Credentials::default();
        let variables = [
            ("APP_PASSWORD", "it's me"),
            ("DB", "pg://a:hunter2@db"),
            ("PWD", "/home/me"),
            ("LANG", "en_US"),
        ];
        credentials.add_variables(
            variables
                .into_iter()
                .map(|(name, value)| (name.into(), value.into())),
        );
        assert_eq!(
            credentials.scrub_output("it's me hunter2 /home/me en_US"),
            "REDACTED REDACTED /home/me en_US"
        );
    }

    #[test]
    fn references_and_ordinary_words_are_kept() {
        let mut credentials = Credentials::default();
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
            assert_eq!(credentials.extract(Path::new(file), text), text);
        }
        let text = credentials.extract(Path::new("s.toml"), "driver = 'postgres'\npassword = 'postgres'");
        assert_eq!(
            credentials.scrub(text.as_bytes()),
            b"driver = 'postgres'\npassword = 'REDACTED'"
        );
    }
}

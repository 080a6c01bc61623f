//! Recognises credentials, so that a bundle can leave them out.
//!
//! Each is replaced by the same stand-in. A store that gets its password from the packed files therefore still admits
//! its clients.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

pub(super) const STAND_IN: &str = "REDACTED";

/// How the name of a credential ends.
const NAME: &str = "(?:passw(?:or)?d|passphrase|(?:require|_)pass|_pwd|masterauth|secret|token|(?:api|access|secret)[-_]?key|authorization|cookie)";

/// The first group of each is a credential. The last is for unquoted values, which in a program are variables.
static PATTERNS: LazyLock<[Regex; 7]> = LazyLock::new(|| {
    [
        r#"NAME["']?\]?[ \t]*[=:][ \t]*(?:"(?:bearer |basic )?((?:[^"\\\n]|\\.)+)"|'(?:bearer |basic )?([^'\n]+)')"#,
        r#"["'\s]--?[\w-]*NAME(?:=| +\\?["']?|["'],\s*["'])([^-\s"'\\,][^\s"'\\]*)"#,
        r#"://[^/\s:@"']*:([^@\s/"']+)@"#,
        r#"(?:login|credentials|auth)["']? *[=:] *["'][\w.-]+:([^"'\s]+)"#,
        r"(?:bearer|authorization: basic) ([\w.~+/=-]{8,})",
        r"PRIVATE KEY-----([^-]{40,})-----END",
        r#"(?:NAME(?:=|: +)|(?:password|secret) += +|requirepass +"?|masterauth +"?)([^\s"'\\&;,(\[]+)(?:[\s"'\\&;]|$)"#,
    ]
    .map(|pattern| Regex::new(&format!("(?i){}", pattern.replace("NAME", NAME))).expect("a valid pattern"))
});

/// A value that only says where a credential is: a placeholder, whose name is the group, a variable, a path or a pointer.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"\{([\w-]*)\}|^\{|^\$(?:[{(]|\w+$)|^/[\w./*-]*$|^(?:%s|true|false|yes|no)$| $";
    Regex::new(pattern).expect("a valid pattern")
});

/// Files that exist to hold credentials.
static FILES: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?i)/\.(git|ssh|aws|kube|gnupg)/|/\.env[^/]*$|\.(env|key|p12|pfx|jks|keytab|netrc|pgpass|npmrc|pypirc|cookie)$|(passw(or)?d|secret|credential|token)s?(\.(txt|json|ya?ml|ini))?$";
    Regex::new(pattern).expect("a valid pattern")
});

/// Whether a whole file is a credential. `text` is empty for a binary file.
pub(super) fn is_credential(path: &Path, text: &str) -> bool {
    let starts_key = |line: &str| line.starts_with("-----BEGIN") && line.contains("PRIVATE KEY");
    FILES.is_match(&path.to_string_lossy()) || text.lines().any(starts_key)
}

/// The credentials that were seen so far.
#[derive(Debug, Default)]
pub(super) struct Credentials(BTreeSet<String>);

impl Credentials {
    /// Remembers a value, unless it could be an ordinary word or number: `postgres` must not be replaced everywhere.
    pub(super) fn add(&mut self, value: &str) {
        let is_plain =
            value.bytes().all(|c| c.is_ascii_lowercase()) || value.bytes().all(|c| c.is_ascii_digit());
        if value.len() >= if is_plain { 11 } else { 6 } {
            self.0.insert(value.to_owned());
        }
    }

    /// Replaces the values that the text of the file `path` marks as credentials, and remembers them.
    pub(super) fn extract(&mut self, path: &Path, text: &str) -> String {
        let is_program = [
            "py", "js", "mjs", "ts", "rb", "lua", "pl", "go", "rs", "java", "c", "proto",
        ]
        .iter()
        .any(|kind| path.extension().is_some_and(|it| it == *kind));
        let mut placeholders = BTreeSet::new();
        let mut text = text.to_owned();
        for pattern in &PATTERNS[..PATTERNS.len() - usize::from(is_program)] {
            text = self.replace(pattern, &text, &mut placeholders);
        }
        // A param that is used as a credential is one, whatever its name.
        for name in placeholders
            .clone()
            .iter()
            .filter(|name| !name.is_empty() && !is_program)
        {
            let param =
                Regex::new(&format!(r#"[\s.,{{]{name} *= *["']([^"'\n]+)"#)).expect("a valid pattern");
            text = self.replace(&param, &text, &mut placeholders);
        }
        text
    }

    /// Replaces the first group of each match. If that is a placeholder, its name is added to `placeholders` instead.
    fn replace(&mut self, pattern: &Regex, text: &str, placeholders: &mut BTreeSet<String>) -> String {
        let replace = |found: &Captures<'_>| {
            let mut groups = found.iter().flatten();
            let (whole, value) = groups
                .next()
                .zip(groups.next())
                .expect("each pattern has a group");
            let mut replaced = whole.as_str().to_owned();
            if let Some(reference) = REFERENCE.captures(value.as_str()) {
                placeholders.extend(reference.get(1).map(|name| name.as_str().to_owned()));
            } else {
                self.add(value.as_str());
                replaced.replace_range(
                    value.start() - whole.start()..value.end() - whole.start(),
                    STAND_IN,
                );
            }
            replaced
        };
        pattern.replace_all(text, replace).into_owned()
    }

    /// Forgets the values that are part of a packed file's name, so that references to the file keep working.
    pub(super) fn allow_name(&mut self, name: &Path) {
        self.0.retain(|value| !name.to_string_lossy().contains(value));
    }

    /// Replaces the remembered values wherever they are.
    pub(super) fn scrub(&self, bytes: &[u8]) -> Vec<u8> {
        let mut scrubbed = Vec::new();
        for chunk in bytes.utf8_chunks() {
            // In reverse order, a value comes before its prefixes.
            let values = self.0.iter().rev();
            scrubbed.extend(
                values
                    .fold(chunk.valid().to_owned(), |text, it| text.replace(it, STAND_IN))
                    .bytes(),
            );
            scrubbed.extend(chunk.invalid());
        }
        scrubbed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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

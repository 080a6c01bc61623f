//! The `[login]` table: client credentials.

use std::fmt;
use std::path::PathBuf;

use nemesis::os::https::Identity;
use serde::Deserialize;

use super::DriverKind;

/// The credentials and the database that clients use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Table")]
pub struct Login {
    /// The user name; `None` for the client's default.
    pub user: Option<String>,
    /// The password, if the system requires one.
    pub password: Option<Secret>,
    /// The database's name, or its number for Redis.
    pub database: Option<String>,
    /// The client certificate, for a driver with TLS.
    pub identity: Option<Identity>,
}

/// A string that is hidden from debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// The secret itself. Send it only to the system under test.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The table `[login]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    user: Option<String>,
    password: Option<String>,
    password_env: Option<String>,
    database: Option<String>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl TryFrom<Table> for Login {
    type Error = String;

    fn try_from(table: Table) -> Result<Self, String> {
        let password = match (table.password, table.password_env) {
            (Some(_), Some(_)) => return Err("set `password` or `password_env`, not both".to_owned()),
            (None, Some(name)) => Some(std::env::var(&name).map_err(|_| {
                format!(
                    "`password_env` names {name}, which is not set: set that environment variable to the \
                     password"
                )
            })?),
            (password, None) => password,
        };
        let identity = match (table.certificate, table.key) {
            (Some(certificate), Some(key)) => Some(Identity { certificate, key }),
            (None, None) => None,
            _ => return Err("`certificate` and `key` must be set together".to_owned()),
        };
        Ok(Self {
            user: table.user,
            password: password.map(Secret),
            database: table.database,
            identity,
        })
    }
}

impl Login {
    /// Checks the login against `driver`. Returns the offending field and a message that says how to fix it.
    pub(super) fn flaw(&self, driver: DriverKind) -> Option<(&'static str, &'static str)> {
        if self.identity.is_some()
            && !matches!(
                driver,
                DriverKind::Https | DriverKind::Grpcs | DriverKind::Postgres
            )
        {
            let flaw = "`certificate` requires HTTPS or another driver with TLS: set `driver` to \"https\", \"grpcs\" \
                        or \"postgres\", or remove it";
            return Some(("certificate", flaw));
        }
        let named = [&self.user, &self.database].into_iter().any(Option::is_some) || self.password.is_some();
        match driver {
            DriverKind::Https | DriverKind::Grpcs if !named => None,
            DriverKind::Postgres => None,
            DriverKind::Redis => {
                let number = |database: &String| database.parse::<u32>().is_ok();
                let flawed = !self.database.as_ref().is_none_or(number);
                flawed.then_some((
                    "database",
                    "redis numbers its databases: use a number, such as `database = \"0\"`",
                ))
            }
            DriverKind::Nats => self
                .database
                .is_some()
                .then_some(("database", "nats has no databases: remove `database`")),
            DriverKind::Zookeeper | DriverKind::StdinJson => Some((
                "",
                "[login] is for redis, postgres and nats: this system's clients do not log in",
            )),
            _ => Some((
                "",
                "[login] is for the native clients of redis, postgres and nats; over HTTP, put credentials in \
                 each operation's `headers`",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::System;
    use std::path::Path;

    /// Parses a system file with this driver and this `[login]` table.
    fn read(driver: &str, login: &str) -> Result<Login, String> {
        let text = format!(
            "name = \"s\"\ndriver = \"{driver}\"\n[login]\n{login}\n[node]\ncommand = [\"s\"]\nport = 1\n[ready]\ncommand = [\"PING\"]\n"
        );
        let system = System::parse(&text, Path::new("s.toml")).map_err(|error| error.to_string())?;
        Ok(system.login.clone())
    }

    #[test]
    fn a_password_stands_in_the_file_or_in_the_environment_and_is_shown_to_nobody() {
        let login = read(
            "postgres",
            "user = \"app\"\npassword = \"hush\"\ndatabase = \"test\"",
        )
        .expect("valid");
        assert_eq!(login.password.as_ref().map(Secret::reveal), Some("hush"));
        assert!(!format!("{login:?}").contains("hush"), "{login:?}");
        let there = std::env::var("PATH").expect("every process has one");
        let login = read("redis", "password_env = \"PATH\"").expect("valid");
        assert_eq!(login.password.as_ref().map(Secret::reveal), Some(&*there));
    }

    #[test]
    fn what_cannot_be_is_refused_with_its_line() {
        for (driver, login, expected) in [
            (
                "postgres",
                "password_env = \"ORDEAL_NO_SUCH\"",
                "s.toml:3: [login]: `password_env` names ORDEAL_NO_SUCH",
            ),
            (
                "postgres",
                "password = \"a\"\npassword_env = \"PATH\"",
                "not both",
            ),
            (
                "postgres",
                "pasword = \"a\"",
                "s.toml:4: [login]: unknown field `pasword`",
            ),
            (
                "redis",
                "user = \"a\"\ndatabase = \"main\"",
                "s.toml:5: [login]: redis numbers its databases",
            ),
            ("nats", "database = \"main\"", "nats has no databases"),
            ("zookeeper", "user = \"a\"", "do not log in"),
            (
                "redis",
                "certificate = \"a\"\nkey = \"b\"",
                "s.toml:4: [login]: `certificate` requires HTTPS",
            ),
        ] {
            let error = read(driver, login).expect_err(login);
            assert!(error.contains(expected), "{error}");
        }
    }
}

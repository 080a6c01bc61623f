//! Runs against a PostgreSQL or MariaDB that holds other data, and that admits only clients with TLS.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::patience::wait_until;
use crate::program::{folder, said, workloads};

/// Tables of an application, with names that a careless run would use.
const FOREIGN: [&str; 3] = ["kv", "shop_accounts", "shop_keys0"];

/// How to use one kind of server. The scripts run in its folder, and the port is in `PORT`.
struct Kind {
    start: &'static str,
    /// Runs the statement `$1`.
    query: &'static str,
    /// The signal that ends it at once.
    stop: Signal,
}

const POSTGRES: Kind = Kind {
    start: r#"bin=$(dirname $(ls -v /usr/lib/postgresql/*/bin/postgres | tail -n 1))
        user="unshare --user --map-user=1000 --map-group=1000"
        $user $bin/initdb -D data -U postgres -A trust --locale=C --no-sync
        printf 'local all all trust\nhostssl postgres all 127.0.0.1/32 trust clientcert=verify-ca\n' >data/pg_hba.conf
        echo 'hostssl template1 all 127.0.0.1/32 trust' >>data/pg_hba.conf
        exec $user $bin/postgres -D data -p $PORT -h 127.0.0.1 -k $PWD -c fsync=off -c deadlock_timeout=20ms \
            -c ssl=on -c ssl_cert_file=$PWD/own.pem -c ssl_key_file=$PWD/own.key -c ssl_ca_file=$PWD/own.pem"#,
    query: r#"psql -XAtq -h $PWD -p $PORT -U postgres -c "$1""#,
    stop: Signal::SIGQUIT,
};

const MARIADB: Kind = Kind {
    start: r#"common="--no-defaults --user=$(id -un) --datadir=$PWD/data --innodb-log-file-size=8M --skip-name-resolve"
        mariadb-install-db $common --auth-root-authentication-method=normal
        echo "ALTER USER root@'127.0.0.1' REQUIRE X509;" >init.sql
        exec /usr/sbin/mariadbd $common --init-file=$PWD/init.sql --socket=$PWD/socket --bind-address=127.0.0.1 \
            --port=$PORT --ssl-cert=$PWD/own.pem --ssl-key=$PWD/own.key --ssl-ca=$PWD/own.pem"#,
    query: r#"mariadb --no-defaults --user=root --socket=$PWD/socket --skip-column-names test -e "$1""#,
    stop: Signal::SIGKILL,
};

/// A running server with the [`FOREIGN`] tables, each of one row.
struct Database {
    kind: Kind,
    process: Child,
    port: u16,
    dir: tempfile::TempDir,
}

fn shell(dir: &Path, port: u16, script: &str) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-ec", script, "sh"])
        .current_dir(dir)
        .env("PORT", port.to_string());
    command
}

impl Database {
    fn start(kind: Kind) -> Self {
        let dir = folder();
        let at = |name: &str| dir.path().join(name);
        let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        fs::write(at("own.pem"), own.cert.pem()).expect("written");
        fs::write(at("own.key"), own.signing_key.serialize_pem()).expect("written");
        fs::set_permissions(at("own.key"), PermissionsExt::from_mode(0o600)).expect("changed");
        // Neither server can pick a free port itself, so find one for it.
        let free = TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr());
        let port = free.expect("a port").port();
        let log = fs::File::create(at("log")).expect("created");
        let process = shell(dir.path(), port, kind.start)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        let database = Self {
            kind,
            process: process.expect("sh"),
            port,
            dir,
        };
        let log = || fs::read_to_string(database.dir.path().join("log")).unwrap_or_default();
        wait_until(|| database.query("SELECT 1").is_ok(), log);
        for table in FOREIGN {
            let sql = format!(
                "CREATE TABLE {table} (k VARCHAR(99) PRIMARY KEY, v TEXT); INSERT INTO {table} VALUES ('1', 'mine')"
            );
            database.query(&sql).expect("created");
        }
        database
    }

    fn query(&self, sql: &str) -> Result<String, String> {
        let output = shell(self.dir.path(), self.port, self.kind.query)
            .arg(sql)
            .output();
        match said(&output.expect("sh")) {
            (Some(0), out, _) => Ok(out),
            (.., errors) => Err(errors),
        }
    }

    /// The tables that runs have created.
    fn new_tables(&self) -> Vec<String> {
        let sql = "SELECT table_name FROM information_schema.tables WHERE table_schema IN ('public', 'test')";
        let names = self.query(sql).expect("listed");
        names
            .lines()
            .filter(|name| !FOREIGN.contains(name))
            .map(str::to_owned)
            .collect()
    }

    /// Starts a second run while the first has its `tables`. Both must be valid, and leave the foreign tables alone.
    /// They verify the server by its name.
    fn run_twice(&self, system: &str, workload: &str, tables: usize) {
        let file = self.dir.path().join("system.toml");
        fs::write(&file, format!("{system}\n[tls]\nca = 'own.pem'")).expect("written");
        let start = |store: &str| {
            let line = format!(
                "run --endpoints localhost:{} --workload {workload} --concurrency 3 --rate 50 --time-limit 6s --seed 1 --system",
                self.port
            );
            let mut command = workloads(&self.dir.path().join(store));
            command
                .args(line.split(' '))
                .arg(&file)
                .stdout(Stdio::piped())
                .stderr(Stdio::piped());
            command.spawn().expect("starts")
        };
        let mut first = start("first");
        wait_until(
            || self.new_tables().len() == tables || first.try_wait().is_ok_and(|status| status.is_some()),
            || format!("{:?}", self.new_tables()),
        );
        for run in [first, start("second")] {
            let (code, out, errors) = said(&run.wait_with_output().expect("exits"));
            assert_eq!(code, Some(0), "{out}{errors}");
        }
        for table in FOREIGN {
            assert_eq!(
                self.query(&format!("SELECT v FROM {table}")).as_deref(),
                Ok("mine\n"),
                "{table}"
            );
        }
    }

    /// Runs a shipped system with `ordeal-drivers sql`, whose tables must be gone afterwards.
    fn run_transactions_twice(&self, shipped: &str) {
        let options = r#""--tables", "shop", "--certificate", "own.pem", "--key", "own.key", "--isolation""#;
        self.run_twice(&shipped.replace("\"--isolation\"", options), "bank", 23);
        assert_eq!(self.new_tables(), [""; 0]);
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.process.id().cast_signed()), self.kind.stop);
        let _ = self.process.wait();
    }
}

#[test]
#[ignore = "needs postgres"]
fn runs_on_one_postgres_have_tables_of_their_own() {
    let database = Database::start(POSTGRES);
    database.run_transactions_twice(include_str!("../../../systems/postgres-sessions.toml"));
    let login = "[login]\ncertificate = 'own.pem'\nkey = 'own.key'\n[params]";
    let native = include_str!("../../../systems/postgres.toml").replace("[params]", login);
    database.run_twice(&native, "counter", 1);
    assert_eq!(database.new_tables().len(), 2);

    // This database needs TLS, but no client certificate.
    let file = database.dir.path().join("system.toml");
    let system = native.replace(
        "certificate = 'own.pem'\nkey = 'own.key'",
        "database = 'template1'",
    );
    let line = format!("doctor --endpoints 127.0.0.1:{} --system", database.port);
    let doctor = |system: &str| {
        fs::write(&file, system).expect("written");
        let mut command = workloads(database.dir.path());
        said(&command.args(line.split(' ')).arg(&file).output().expect("starts"))
    };
    let (code, out, errors) = doctor(&format!("{system}\n[tls]\ninsecure = true"));
    assert_eq!(code, Some(0), "{out}{errors}");
}

#[test]
#[ignore = "needs mariadb"]
fn runs_on_one_mariadb_have_tables_of_their_own() {
    Database::start(MARIADB).run_transactions_twice(include_str!("../../../systems/mariadb.toml"));
}

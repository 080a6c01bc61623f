//! The `init` command: writes a working system file, and the files that it needs, from a template.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};

use nemesis::os::shell::quoted;

const SYSTEM_FILE: &str = "system.toml";
const SAMPLE_STORE: (&str, &str) = ("notes.py", include_str!("../../../docs/tutorial/notes.py"));

/// A system file for the sample store: its `driver`, and the named parts of `templates/`.
macro_rules! system_file {
    ($driver:literal, $($part:literal),+) => {(SYSTEM_FILE, concat!(
        "# Describes a store to Ordeal. docs/systems.md explains how to adapt it.\n",
        "name = \"mine\"\ndriver = \"", $driver, "\"\n",
        $(include_str!(concat!("../../templates/", $part))),+
    ))};
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Template {
    /// HTTP requests to a sample store in Python
    Http,
    /// A Raft store whose nodes run on localhost, each with its own port. The sample is in Python
    Raft,
    /// gRPC requests to etcd, with a .proto file
    Grpc,
    /// A client program in Python, for the sample store
    Program,
    /// The sample store in a Docker Compose project
    Compose,
    /// A booking service with a database, and a rule of its own in Python
    Model,
    /// A library that the client program opens itself: SQLite in Python
    Embedded,
    /// A job queue on Redis with two workers, and the rule that every accepted job runs
    Jobs,
    /// Random SQL with schema changes on SQLite, whose dump must survive restarts
    Exercise,
}

impl Template {
    /// The names and contents of its files.
    fn files(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Http => &[system_file!("http", "lab.toml", "http.toml"), SAMPLE_STORE],
            Self::Raft => &[
                (SYSTEM_FILE, include_str!("../../templates/raft/system.toml")),
                ("kv.py", include_str!("../../templates/raft/kv.py")),
            ],
            Self::Grpc => &[
                (SYSTEM_FILE, include_str!("../../../systems/etcd-grpc.toml")),
                ("etcd.proto", include_str!("../../../systems/etcd.proto")),
            ],
            Self::Program => &[
                system_file!("program", "lab.toml", "program.toml"),
                ("client.py", include_str!("../../templates/client.py")),
                SAMPLE_STORE,
            ],
            Self::Model => &[
                (SYSTEM_FILE, include_str!("../../templates/model/system.toml")),
                ("booking.py", include_str!("../../../clients/python/booking.py")),
                ("service.py", include_str!("../../templates/model/service.py")),
            ],
            Self::Jobs => &[
                (SYSTEM_FILE, include_str!("../../templates/jobs/system.toml")),
                ("rule.py", include_str!("../../templates/jobs/rule.py")),
                ("worker.py", include_str!("../../templates/jobs/worker.py")),
            ],
            Self::Exercise => &[
                (SYSTEM_FILE, include_str!("../../../systems/sqlite.toml")),
                (
                    "sqlite_client.py",
                    include_str!("../../../systems/sqlite_client.py"),
                ),
            ],
            Self::Embedded => &[
                system_file!("embedded", "embedded.toml"),
                ("client.py", include_str!("../../templates/embedded.py")),
            ],
            Self::Compose => &[
                system_file!("http", "compose.toml", "http.toml"),
                ("compose.yml", include_str!("../../templates/compose.yml")),
                SAMPLE_STORE,
            ],
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// How clients reach the store, or how it is started
    #[arg(value_enum, default_value = "http")]
    template: Template,
    /// Directory for the files; it is created if it is missing
    #[arg(default_value = ".")]
    dir: PathBuf,
}

/// Writes the files of a template, and prints the command to try next.
pub(super) fn write(args: &InitArgs) -> Result<()> {
    let files = args.template.files();
    let mut paths = files.iter().map(|(name, _)| args.dir.join(name));
    if let Some(taken) = paths.find(|path| path.symlink_metadata().is_ok()) {
        bail!(
            "{} exists, so nothing was written: name another directory after the template",
            taken.display()
        );
    }
    fs::create_dir_all(&args.dir).with_context(|| format!("cannot create {}", args.dir.display()))?;
    for (name, text) in files {
        let path = args.dir.join(name);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        nemesis::say!("wrote {}", path.display());
    }
    let typed = |name: &str| quoted(&args.dir.join(name).to_string_lossy());
    let mut doctor = format!("workloads doctor --system {}", typed(SYSTEM_FILE));
    if let Template::Compose = args.template {
        nemesis::say!("first: docker compose --file {} pull", typed("compose.yml"));
        doctor += &format!(" --cluster compose --compose-file {}", typed("compose.yml"));
    }
    nemesis::say!("next: {doctor}");
    if let Template::Embedded = args.template {
        nemesis::say!("then: workloads crash --system {}", typed(SYSTEM_FILE));
    }
    Ok(())
}

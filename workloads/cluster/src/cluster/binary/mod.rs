//! Finds or builds the program under test.
//!
//! A killed node may be restarted minutes later, and must then run the same program. So nodes never run a file that
//! cargo may replace: they run a content-addressed copy (see `cache`).

mod cache;
mod cargo;
mod client;
mod drivers;
mod installed;
mod package;
mod version;

use std::env;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use nemesis::os::search_path::{find_file, path_folders};
use ordeal_model::{ProtoDecoder, System};
use sha2::{Digest, Sha256};

pub use cache::CACHE_LOCK;
pub use client::client_program;
pub use drivers::drivers;
use package::Package;

/// An executable, with its hash and version.
#[derive(Debug, Clone)]
pub struct Binary {
    /// The path of the executable.
    pub path: PathBuf,
    /// SHA-256 of the file, in hexadecimal.
    pub sha256: String,
    /// The first line of its `--version` output; empty if there is none.
    pub version: String,
    /// The lock that keeps a cached copy from being evicted.
    _in_use: Option<Arc<File>>,
}

/// The mark that a build with planted bugs carries in its version.
const PLANTED: &str = "planted-bugs";

impl Binary {
    /// See [`Self::provide`].
    pub fn of(system: &System, bug: Option<&str>) -> Result<Self> {
        system.require_command()?;
        // A missing client program is reported before any node starts.
        if let Some(client) = &system.client {
            client_program(system, client)?;
        }
        if system.rpcs().next().is_some() {
            drivers()?;
        } else if let Some(protos) = system.protos() {
            // The .proto files are used only to decode captured traffic. Compile them now, because a mistake in them
            // would otherwise show only after the run.
            ProtoDecoder::start(&drivers()?, &protos)?;
        }
        if let Some(package) = &system.node.cargo {
            return Self::of_package(&Package::ours(package)?, bug);
        }
        let program = system.program();
        let path = find(&program, system.here.as_deref()).with_context(|| match &system.packages[..] {
            [] => format!("system {} cannot be started", system.name),
            packages => format!(
                "system {} is not installed (on Debian: apt-get install {})",
                system.name,
                packages.join(" ")
            ),
        })?;
        Self {
            sha256: sha256(&path)?,
            version: version::of_foreign(&path, system),
            path,
            _in_use: None,
        }
        .with(bug)
    }

    /// Like [`Self::of`], for a package of this workspace.
    fn of_package(package: &Package, bug: Option<&str>) -> Result<Self> {
        let program = package.provide(bug.is_some())?;
        Self {
            version: version::of_ours(&program.path),
            sha256: program.sha256,
            path: program.path,
            _in_use: program.in_use.map(Arc::new),
        }
        .with(bug)
    }

    /// Checks that the program has the planted bug `bug`, or no planted bugs if that is `None`.
    fn with(self, bug: Option<&str>) -> Result<Self> {
        match bug {
            None if self.version.contains(PLANTED) => bail!(
                "{} was built with planted bugs; rebuild it without them, or choose one with --bug",
                self.path.display()
            ),
            Some(bug) => self.must_know(bug)?,
            None => {}
        }
        Ok(self)
    }

    fn must_know(&self, bug: &str) -> Result<()> {
        let output = Command::new(&self.path)
            .arg("bugs")
            .output()
            .with_context(|| format!("{} bugs", self.path.display()))?;
        let known = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            bail!(
                "{} has no planted bugs; build it with --features {PLANTED}",
                self.path.display()
            );
        }
        let names: Vec<&str> = known
            .lines()
            .filter_map(|line| line.split_whitespace().next())
            .collect();
        if !names.contains(&bug) {
            bail!("unknown planted bug `{bug}`; choose from {}", names.join(", "));
        }
        Ok(())
    }
}

/// Finds a program by name on `PATH`, or by a path relative to the working directory. It also searches `beside`,
/// the system file's folder. The result is absolute, because nodes start in their own folders.
///
/// # Errors
/// If there is no such file. The message lists the places searched.
pub(crate) fn find(program: &Path, beside: Option<&Path>) -> Result<PathBuf> {
    if program.is_absolute() {
        return match program.is_file() {
            true => Ok(program.to_owned()),
            false => bail!("the program {} does not exist", program.display()),
        };
    }
    let here = env::current_dir()?;
    let is_name = program.components().count() == 1;
    let mut folders: Vec<PathBuf> = match is_name {
        true => path_folders(),
        false => vec![here.clone()],
    };
    folders.extend(beside.map(Path::to_owned));
    if is_name {
        folders.extend(server_folders());
    }
    let found = find_file(program, folders.iter().map(|folder| here.join(folder)));
    found.with_context(|| match is_name {
        true => format!(
            "{} is neither on PATH nor beside the system file; install it first",
            program.display()
        ),
        false => format!(
            "{} was not found in {} or beside the system file",
            program.display(),
            here.display()
        ),
    })
}

/// Where Debian puts servers, outside a user's `PATH`. The newest PostgreSQL comes first.
fn server_folders() -> Vec<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten();
    let mut folders: Vec<PathBuf> = versions.map(|version| version.path().join("bin")).collect();
    folders.sort_by(|a, b| b.cmp(a));
    folders.push("/usr/sbin".into());
    folders
}

/// The name and installed version of the system's first Debian package. The version of a program such as `java`
/// does not identify the system that it runs.
#[must_use]
pub(crate) fn installed_package(system: &System) -> Option<String> {
    // Otherwise installing any package would change a simulated run.
    if crate::simulation::guest::is_inside() {
        return None;
    }
    let output = Command::new("dpkg-query")
        .args(["--show", "--showformat=${db:Status-Status} ${Package} ${Version}"])
        .arg(system.packages.first()?)
        .output()
        .ok()?;
    let said = String::from_utf8_lossy(&output.stdout);
    said.strip_prefix("installed ").map(str::to_owned)
}

/// SHA-256 of a file, in hexadecimal.
///
/// # Errors
/// When it cannot be read.
pub fn sha256(path: &Path) -> Result<String> {
    let hash = || -> io::Result<String> {
        let mut file = File::open(path)?;
        let mut hasher = Sha256::new();
        let mut buffer = vec![0; 1 << 16];
        loop {
            match file.read(&mut buffer)? {
                0 => break,
                n => hasher.update(&buffer[..n]),
            }
        }
        Ok(hasher
            .finalize()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect())
    };
    hash().with_context(|| format!("cannot read the node's program {}", path.display()))
}

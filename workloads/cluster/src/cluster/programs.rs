//! Prepares the client programs of a cluster: their files, their command for each node, and their log.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use nemesis::os::https::Trust;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use ordeal_model::{Bindings, Member, RunDir, System, client_files};

use super::binary::client_program;
use super::placeholders::{Viewer, with_roles};
use crate::client::KeySpace;
use crate::client::program::{Launch, Programs};

/// The log of all client programs, in the run's folder.
const LOG: &str = "clients.log";
/// The folder, in the run's folder, with the Python helper and a built-in system's client.
const FILES: &str = "client";
/// The limit on open files that is requested: each process has three pipes, and a client may have one for each node.
const OPEN_FILES: u64 = 1 << 16;

/// Prepares the client programs of `system` without starting them. `None` if its driver is not `program`.
pub(super) fn prepare(
    system: &System,
    members: &[Member],
    dir: &RunDir,
    keys: Option<&KeySpace>,
) -> Result<Option<Arc<Programs>>> {
    if system.client.is_none() {
        return Ok(None);
    }
    let launches = members
        .iter()
        .map(|member| member.client)
        .zip(launches(system, members, dir)?);
    programs_folder(system, dir)?;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, soft.max(hard.min(OPEN_FILES)), hard)?;
    let log = dir.join(LOG);
    let programs = Programs::new(
        launches.collect(),
        KeySpace::run_id(keys),
        system.ready_within(),
        &log,
    )
    .with_context(|| format!("cannot write {}", log.display()))?;
    Ok(Some(Arc::new(programs)))
}

/// How the client program of `system` is started for each of `members`.
pub(super) fn launches(system: &System, members: &[Member], dir: &RunDir) -> Result<Vec<Launch>> {
    let client = system
        .client
        .as_ref()
        .context("the system has no client program")?;
    let program = client_program(system, client)?;
    let files = dir.join(FILES);
    let here = system.here.as_deref().unwrap_or(&files);
    let addresses: Vec<String> = members.iter().map(|member| member.client.to_string()).collect();
    let launch = |member: &Member| {
        let bound = with_roles(
            system,
            Bindings::of(&system.params),
            members.len(),
            Viewer::Client,
        )
        .text("here", here.to_string_lossy())
        .text("address", member.client.to_string())
        .text("host", member.client.ip().to_string())
        .text("port", member.client.port().to_string())
        .text("addresses", addresses.join(","))
        .text("node", member.id.as_str())
        .text("nodes", members.len().to_string());
        let fill = |(name, text): (&String, &ordeal_model::Template)| (name.into(), text.fill(&bound).into());
        let mut env: Vec<(OsString, OsString)> = client.env.iter().map(fill).collect();
        env.push(python_path(&env, &files));
        let (name, ca) = (system.tls.names.of(member.client), system.tls.ca.as_ref());
        env.extend(name.map(|name| ("ORDEAL_TLS_SERVER_NAME".into(), name.into())));
        env.extend(ca.map(|ca| ("ORDEAL_TLS_CA".into(), ca.into())));
        let insecure = if system.tls.trust() == Trust::Any {
            "1"
        } else {
            "0"
        };
        env.push(("ORDEAL_TLS_INSECURE".into(), insecure.into()));
        Launch {
            node: member.id.to_string(),
            program: program.clone(),
            args: client.command[1..].iter().map(|word| word.fill(&bound)).collect(),
            env,
            dir: here.to_owned(),
        }
    };
    Ok(members.iter().map(launch).collect())
}

/// Writes the Python helper and a built-in system's programs. Returns the folder that `{here}` stands for.
pub fn programs_folder(system: &System, dir: &RunDir) -> Result<PathBuf> {
    let folder = dir.join(FILES);
    // A node may be reading one of them.
    let is_missing =
        |(name, text): &(&str, &str)| !std::fs::read(folder.join(name)).is_ok_and(|it| it == text.as_bytes());
    std::fs::create_dir_all(&folder)
        .and_then(|()| {
            client_files(system)
                .filter(is_missing)
                .try_for_each(|(name, text)| std::fs::write(folder.join(name), text))
        })
        .with_context(|| format!("cannot write to {}", folder.display()))?;
    Ok(system.here.clone().unwrap_or(folder))
}

/// `PYTHONPATH` with the helper's folder at its end, so that a client can import the helper without a copy.
fn python_path(env: &[(OsString, OsString)], files: &Path) -> (OsString, OsString) {
    const NAME: &str = "PYTHONPATH";
    let given = env
        .iter()
        .find(|(name, _)| name == NAME)
        .map(|(_, path)| path.clone());
    let mut path = given.or_else(|| std::env::var_os(NAME)).unwrap_or_default();
    if !path.is_empty() {
        path.push(":");
    }
    path.push(files);
    (NAME.into(), path)
}

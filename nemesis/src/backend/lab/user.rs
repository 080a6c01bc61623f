//! Runs a process as another user. It gets a user namespace in which that user stands for the lab's own, so it needs no
//! privilege, and owns the same files.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::fcntl::{OFlag, open};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::Mode;
use nix::unistd::{User, getegid, geteuid, write};

/// Makes `command` run as the user `name`. Its earlier `pre_exec` hooks keep the lab's privileges.
pub(super) fn run_as(command: &mut Command, name: &str) -> io::Result<()> {
    let unknown =
        || format!("this machine has no user `{name}`; set `user` to one that exists, such as \"nobody\"");
    let user = User::from_name(name)?.ok_or_else(|| io::Error::other(unknown()))?;
    for variable in ["USER", "LOGNAME"] {
        if command.get_envs().all(|(given, _)| given != variable) {
            command.env(variable, name);
        }
    }
    let files = [
        (c"/proc/self/setgroups", "deny".to_owned()),
        (c"/proc/self/uid_map", format!("{} {} 1", user.uid, geteuid())),
        (c"/proc/self/gid_map", format!("{} {} 1", user.gid, getegid())),
    ];
    let enter = move || -> io::Result<()> {
        unshare(CloneFlags::CLONE_NEWUSER)?;
        for (path, text) in &files {
            write(open(*path, OFlag::O_WRONLY, Mode::empty())?, text.as_bytes())?;
        }
        Ok(())
    };
    // SAFETY: between fork and exec only system calls are made, no memory is allocated and no lock is taken.
    unsafe { command.pre_exec(enter) };
    Ok(())
}

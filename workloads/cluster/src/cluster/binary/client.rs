//! Finds the executable of a client program.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use ordeal_model::{Bindings, ClientProgram, System};

use super::{drivers, find};

/// The absolute path of the first word of `client`'s command.
///
/// # Errors
/// When there is no such file.
pub fn client_program(system: &System, client: &ClientProgram) -> Result<PathBuf> {
    let here = system.here.as_deref();
    let bound = Bindings::of(&system.params).text("here", here.unwrap_or(Path::new(".")).to_string_lossy());
    let word = client.command[0].fill(&bound);
    match word == drivers::NAME {
        true => drivers(),
        false => find(Path::new(&word), here),
    }
    .with_context(|| format!("the client program of system {} cannot be started", system.name))
}

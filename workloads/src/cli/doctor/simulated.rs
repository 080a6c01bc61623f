//! `doctor --simulate`: the same examination, in a guest.

use std::sync::atomic::AtomicBool;

use anyhow::{Context, Result, bail};
use ordeal_cluster::{Guest, Simulation, kernel};
use ordeal_model::{RunDir, System};
use ordeal_runner::guest_inputs;

use super::DoctorArgs;

/// Returns the doctor's exit code.
pub(super) fn examine(args: &DoctorArgs, system: &System, nodes: u8) -> Result<u8> {
    system.require_file("--simulate")?;
    kernel()?;
    let mut inputs = guest_inputs(system, args.system(), None)?;
    let arguments = vec![
        "doctor".to_owned(),
        format!("--system={}", inputs.system_name),
        format!("--nodes={nodes}"),
        format!("--timeout={}", nemesis::Span(args.timeout)),
    ];
    inputs.set_command(arguments, String::new());
    let dir = RunDir::create(
        &args.store,
        &format!("{}-doctor", system.name),
        jiff::Timestamp::now(),
    )?;
    dir.release()?;
    let guest = Guest {
        inputs: &inputs,
        options: &Simulation::default(),
        seed: 0,
        run: dir.path(),
    };
    let files = format!(
        "the examination failed; its files are in {}",
        dir.path().display()
    );
    // A signal ends this process, and the kernel with it.
    if let Some(why) = guest.run(&AtomicBool::new(false)).context(files.clone())? {
        bail!("{files}: {why}");
    }
    let code = guest.found_problems().into();
    guest.tidy();
    Ok(code)
}

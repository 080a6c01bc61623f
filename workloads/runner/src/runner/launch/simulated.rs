//! Launches a simulated run: the load runs in a guest, and the history is checked outside.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use anyhow::{Context, Result, bail};
use checker::history::Header;
use ordeal_cluster::{Binary, Guest, Inputs, Simulation, client_program, drivers, sha256};
use ordeal_model::recorder::Recorder;
use ordeal_model::simulation::Record;
use ordeal_model::{RunDir, System};

use super::pods::catch_signals;
use crate::config::{RunSpec, Settings, TASK, Task};
use crate::runner::analyze::{closing_line, conclude, report_is_in};

pub(crate) fn run(config: &Settings, options: &Simulation) -> Result<u8> {
    let (dir, _) = record(config, options)?;
    let program = config.program();
    let code = conclude(dir.path(), config.check_limit, program, None, None)?;
    report_is_in(&dir.finish().unwrap_or_else(|_| dir.path().to_owned()));
    nemesis::say!("{}", closing_line(code, dir.path()));
    Ok(code)
}

/// Performs a run up to its stop, and returns the folder with the nodes' files.
pub fn run_to_stop(config: &Settings, options: &Simulation) -> Result<PathBuf> {
    match record(config, options)? {
        (_, Some(failure)) => bail!(failure),
        (dir, None) => Ok(dir.path().to_owned()),
    }
}

/// Fills a run's folder, except for its verdict. Also returns why the guest failed, if it did.
fn record(config: &Settings, options: &Simulation) -> Result<(RunDir, Option<String>)> {
    let (mut inputs, inside) = inputs(config)?;
    inputs.set_latency(options.latency);
    let dir = crate::runner::create_folder(config)?;
    let mut record = Record {
        again: config.again(),
        notes: config.left_out.iter().map(ToString::to_string).collect(),
        plan: config.plan.clone().map(|(_, plan)| plan),
        ..Record::default()
    };
    record.write(dir.path())?;
    let guest = Guest {
        inputs: &inputs,
        options,
        seed: config.seed,
        run: dir.path(),
    };
    let interrupted = catch_signals()?;
    let outcome = guest.run(interrupted);
    interrupted.store(true, Ordering::Relaxed);
    let _ = dir.finish();
    crate::runner::recording::capture::apply_flag(dir.path(), config.capture);
    record.failure =
        outcome.with_context(|| format!("no verdict; the run's files are in {}", dir.path().display()))?;

    let hashed = |(name, path): (PathBuf, PathBuf)| Some((name.display().to_string(), sha256(&path).ok()?));
    record.inputs.extend(
        guest
            .files_read()?
            .into_iter()
            .filter_map(hashed)
            .chain(guest.settings()),
    );
    record
        .inputs
        .extend(processor().map(|model| ("the processor".to_owned(), model)));
    record
        .inputs
        .insert("the flags".to_owned(), inside.arguments().join(" "));
    (record.layout, record.spinning) = (guest.layout(), guest.spinning());
    record.write(dir.path())?;
    match record.failure {
        Some(_) => end_history(&dir.join("history.jsonl"), config)?,
        None => guest.tidy(),
    }
    Ok((dir, record.failure))
}

/// What a guest needs to start `system`, which the user gave as `name`.
pub fn guest_inputs(system: &System, name: &str, bug: Option<&str>) -> Result<Inputs> {
    const DRIVERS: &str = "ordeal-drivers";
    let (binary, suffix) = (Binary::of(system, bug)?, bug.map_or("", |_| "-planted"));
    let node = system
        .node
        .cargo
        .iter()
        .map(|name| (format!("{name}{suffix}"), binary.path.clone()));
    let mut programs = Vec::from_iter(node);
    let client = system
        .client
        .as_ref()
        .map(|it| client_program(system, it))
        .transpose()?;
    if system.rpcs().next().is_some()
        || system.grpc.is_some()
        || client.is_some_and(|it| it.ends_with(DRIVERS))
    {
        programs.push((DRIVERS.to_owned(), drivers()?));
    }
    Inputs::new(system, name, programs)
}

/// Also returns the spec of the run in the guest.
fn inputs(config: &Settings) -> Result<(Inputs, RunSpec)> {
    let mut inputs = guest_inputs(&config.system, &config.system_name, config.bug.as_deref())?;
    let inside = RunSpec {
        system_name: inputs.system_name.clone(),
        plan_file: config.plan.as_ref().map(|(_, plan)| inputs.add_plan(plan)),
        simulate: false,
        timing_seed: None,
        guest_latency: None,
        guest_memory: None,
        guest_timeout: None,
        branch: None,
        discard_data: false,
        // A guest always records, so that the flag cannot change its timing.
        capture: None,
        ..config.spec.clone()
    };
    inputs.set_command(vec![TASK.to_owned()], <Task>::run(inside.clone()).to_line());
    Ok((inputs, inside))
}

fn processor() -> Option<String> {
    let info = fs::read_to_string("/proc/cpuinfo").ok()?;
    let fields = info.lines().map_while(|line| line.split_once(':'));
    let wanted = fields.filter(|(name, _)| ["cpu family", "model", "model name"].contains(&name.trim()));
    Some(Vec::from_iter(wanted.map(|(name, value)| format!("{}{value}", name.trim()))).join(", "))
}

/// Makes the history of a failed guest readable: it may end within a line, or not exist.
fn end_history(path: &Path, config: &Settings) -> Result<()> {
    let text = fs::read(path).unwrap_or_default();
    if let Some(last) = text.iter().rposition(|byte| *byte == b'\n') {
        return Ok(fs::File::options()
            .write(true)
            .open(path)?
            .set_len(last as u64 + 1)?);
    }
    let _ = fs::remove_file(path);
    Ok(Recorder::create(path, &Header::for_model(config.workload.model()), None).map(drop)?)
}

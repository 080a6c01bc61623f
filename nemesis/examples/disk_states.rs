//! The simulated side of `ci/checks/disk-model`: `disk_states FOLDER PROGRAM [ARGUMENT...]`.
//!
//! Runs a program in FOLDER, whose `data` is a recorded disk. After each step, the program sends a line of folders to
//! the socket `steps`, and waits for a byte. Prints each folder that a power failure could not have left at that time.
//! The word `durable` on a line requires that nothing can be lost then.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result};
use nemesis::NodeId;
use nemesis::backend::lab::{self, Lab, LabOptions, NodeSpec};
use nemesis::disk::Image;

fn main() -> Result<()> {
    let handle = lab::enter()?;
    let mut args = std::env::args_os().skip(1);
    let (folder, program) =
        (args.next().zip(args.next())).context("usage: disk_states FOLDER PROGRAM [ARGUMENT...]")?;
    let (folder, id) = (PathBuf::from(folder), NodeId::numbered(1));
    let program = lab::Launch::new(program.into(), args.collect(), Vec::new());
    let mut node = NodeSpec::new(id.clone(), folder.clone(), program);
    node.disk.record_limit = Some(1 << 30);
    let options = LabOptions {
        simulated_disks: true,
        ..LabOptions::default()
    };
    let listener = UnixListener::bind(folder.join("steps"))?;
    let lab = Lab::start(handle, &options, vec![node])?;
    let (socket, _) = listener.accept()?;
    let mut steps = Vec::new();
    for line in BufReader::new(&socket).lines() {
        lab.observe_maps();
        steps.push((Instant::now(), line?));
        (&socket).write_all(b".")?;
    }
    let trace = lab.take_trace(&id).context("the disk was not recorded")?;
    lab.stop();
    let (calls, mut replay) = (trace.describe(), trace.replay());
    for (step, (at, line)) in steps.iter().enumerate() {
        replay.advance_to(calls.partition_point(|call| call.at <= *at));
        for word in line.split_whitespace() {
            let agrees = match word {
                "durable" => replay.choices().is_empty(),
                state => replay.can_leave(&Image::load(&folder.join(state), &[])?),
            };
            if !agrees {
                println!("{step} {word}");
            }
        }
    }
    Ok(())
}

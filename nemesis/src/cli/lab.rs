//! `nemesis lab`: runs a program on every node of a lab.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use anyhow::Context as _;
use nix::sys::signal::{SigSet, Signal};
use parking_lot::Mutex;

use super::args::LabArgs;
use super::bad;
use crate::backend::admin::Requests;
use crate::backend::lab::{self, Forwarding, Lab, LabOptions, MAX_NODES, NodeSpec, address_of};
use crate::control::Server;
use crate::control::cluster_file::{BackendKind, ClusterFile, FILE_NAME, JOURNAL_NAME};
use crate::fault::node::{ClusterNode, NodeId};
use crate::fault::record::Record;
use crate::injector::Nemesis;
use crate::injector::journal::Journal;
use crate::injector::ticker::Ticker;

/// Runs a lab until a signal arrives.
pub(super) fn run(args: &LabArgs) -> anyhow::Result<bool> {
    if args.nodes == 0 || args.nodes > MAX_NODES {
        return Err(bad(format!(
            "--nodes must be from 1 to {MAX_NODES}, not {}",
            args.nodes
        )));
    }
    let described = args.dir.join(FILE_NAME);
    if described.symlink_metadata().is_ok() && ClusterFile::read(&described).is_err() {
        return Err(bad(format!(
            "{} is in the way, and describes no cluster: move it, or choose another directory with --dir",
            described.display()
        )));
    }
    let created = std::fs::DirBuilder::new()
        .mode(0o700)
        .recursive(true)
        .create(&args.dir);
    created.with_context(|| format!("creating {}", args.dir.display()))?;
    let owner = std::process::id();
    let handle = lab::enter().map_err(bad)?;
    super::init_logging();
    // Block the signals before any thread starts, so that only this thread receives them.
    let mut ends = SigSet::empty();
    [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]
        .into_iter()
        .for_each(|signal| ends.add(signal));
    ends.thread_block()?;

    let options = LabOptions {
        seed: args.seed,
        net: args.net,
        simulated_disks: args.disks,
        fake_clocks: args.clocks,
        ..LabOptions::default()
    };
    let journal = args.dir.join(JOURNAL_NAME);
    // Check first, so that a second lab does not start its nodes on the data of a running one.
    Journal::is_free(&journal).map_err(bad)?;
    let lab = Lab::start(handle, &options, specs(args)?).map_err(|error| match error {
        lab::LabError::Start(_) | lab::LabError::Port { .. } | lab::LabError::Unsupported(_) => bad(error),
        other => other.into(),
    })?;
    let mut nemesis = Nemesis::new(Box::new(lab.backend()), &journal, args.seed).map_err(bad)?;
    let watched = lab.clone();
    nemesis.observe(move |record| match record {
        Record::Crashed { node, status } => {
            let how = status.map_or_else(String::new, |status| format!(" ({status})"));
            crate::complain!("{node} exited unexpectedly{how}");
            watched
                .log_tail(node, 5)
                .iter()
                .for_each(|line| crate::complain!("  {node} | {line}"));
        }
        Record::Ended {
            node, status, reason, ..
        } => crate::complain!("{}", Record::as_it_may(node, *status, reason)),
        Record::Trouble { message } => crate::complain!("{message}"),
        _ => {}
    });
    let nemesis = Arc::new(Mutex::new(nemesis));
    // Faults that an earlier lab left in the journal ended with that lab.
    nemesis.lock().abandon()?;
    let ticker = Ticker::start(Arc::clone(&nemesis))?;
    let server = Server::start(&args.dir, Arc::clone(&nemesis)).map_err(bad)?;
    let file = cluster_file(args, &lab, owner).write(&args.dir)?;
    for node in lab.nodes() {
        let ports: Vec<String> = args
            .port
            .iter()
            .filter_map(|port| Some(format!("{port} at {}", lab.forwarded(node, *port)?)))
            .collect();
        crate::say!("{node} {}", ports.join(", "));
    }
    crate::say!(
        "ready; inject faults with `nemesis --cluster {}`; press Ctrl-C to stop",
        args.dir.display()
    );
    ends.wait()?;
    let _ = std::fs::remove_file(file);
    drop(server);
    drop(ticker);
    lab.stop();
    Ok(true)
}

fn specs(args: &LabArgs) -> anyhow::Result<Vec<NodeSpec>> {
    let (program, rest) = args.command.split_first().context("no program given")?;
    let nodes: Vec<NodeId> = (1..=args.nodes).map(NodeId::numbered).collect();
    let names: Vec<&str> = nodes.iter().map(NodeId::as_str).collect();
    let addresses: Vec<String> = (0..args.nodes)
        .map(|place| address_of(place).to_string())
        .collect();
    let folder = std::path::absolute(&args.dir)?;
    let spec = |(place, id): (usize, &NodeId)| -> std::io::Result<NodeSpec> {
        let data = folder.join(id.as_str()).join("data");
        let fill = |text: &String| -> OsString {
            text.replace("{data}", &data.to_string_lossy())
                .replace("{nodes}", &names.join(","))
                .replace("{addresses}", &addresses.join(","))
                .replace("{node}", id.as_str())
                .replace("{address}", &addresses[place])
                .into()
        };
        let forward = |(k, port): (usize, &u16)| {
            let host_port = match args.host_port {
                0 => 0,
                first => first + (k * args.nodes + place) as u16,
            };
            Forwarding {
                port: *port,
                host_port,
            }
        };
        std::fs::create_dir_all(&data)?;
        let program = lab::Launch::new(program.into(), rest.iter().map(fill).collect(), Vec::new());
        Ok(NodeSpec {
            data,
            forward: args.port.iter().enumerate().map(forward).collect(),
            ..NodeSpec::new(id.clone(), folder.join(id.as_str()), program)
        })
    };
    Ok(nodes.iter().enumerate().map(spec).collect::<Result<_, _>>()?)
}

fn cluster_file(args: &LabArgs, lab: &Lab, owner: u32) -> ClusterFile {
    let ports: BTreeMap<usize, u16> = args.port.iter().copied().enumerate().collect();
    let node = |id: &NodeId| {
        let address = lab.address(id).expect("a node of this lab").to_string();
        let port = ports.get(&0).copied();
        ClusterNode {
            id: id.clone(),
            url: port.map_or_else(String::new, |port| format!("http://{address}:{port}")),
            host_url: port
                .and_then(|port| lab.forwarded(id, port))
                .map(|host| format!("http://{host}")),
            log: lab.log(id).map(Into::into),
            address,
        }
    };
    ClusterFile {
        ordeal: 1,
        backend: BackendKind::Lab,
        system: args.command.first().cloned().unwrap_or_default(),
        owner,
        nodes: lab.nodes().iter().map(node).collect(),
        requests: Requests::default(),
        identity: None,
        trust: crate::os::https::Trust::Any,
        server_names: Default::default(),
    }
}

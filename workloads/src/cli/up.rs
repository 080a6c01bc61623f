//! The `up`, `down` and `status` commands: a cluster for manual testing.

use std::fs::{File, TryLockError};
use std::io::{BufRead, BufReader, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use nemesis::control::cluster_file::ClusterFile;
use nemesis::control::{Answer, Client, ClientError, Question};
use nemesis::{FaultKind, FaultSpec, Target};
use nix::sys::signal::{Signal, kill};
use ordeal_cluster::{Binary, Cluster, Isolation, LabNetwork, LabSpec, StartPlan, loopback_reason};
use ordeal_model::{Bug, DriverKind, RunDir, System, is_run};

/// How long a cluster may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout of a readiness request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The lock file that the supervisor of a cluster holds in the results directory.
const LOCK: &str = "up.lock";
/// How long a stopping cluster may still hold the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// The line that the supervisor prints when its cluster is ready.
const READY: &str = "ready";

/// Flags of `up`.
#[derive(Debug, Clone, Args)]
pub(crate) struct UpArgs {
    /// System to start: a built-in name (see `list`) or the path of a system file
    #[arg(long, default_value = "kvnode", value_name = "NAME|FILE")]
    pub system: String,
    /// Number of nodes
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=50), value_name = "N")]
    pub nodes: u8,
    /// Run kvnode with this planted bug (see `list`)
    #[arg(long, value_parser = Bug::typed, value_name = "NAME")]
    pub bug: Option<&'static Bug>,
    /// The lab's network: switch (in user space), iptables (a kernel bridge) or auto
    #[arg(long, default_value_t = nemesis::backend::lab::Net::Auto, value_name = "NET")]
    pub net: nemesis::backend::lab::Net,
    /// Port of the first node on 127.0.0.1; the other nodes get the next ports. Default: free ports
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// Stay in the foreground until Ctrl-C
    #[arg(long)]
    pub foreground: bool,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    pub store: PathBuf,
    /// Keep the nodes' data on simulated disks, for `nemesis disk` and `nemesis power-failure`
    #[arg(long)]
    disks: bool,
    /// Trace the functions whose name or source file contains this, for `nemesis hold`
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new(), value_name = "PATTERN")]
    functions: Option<String>,
    /// Where the nodes run. Default: the lab, or loopback if the machine forbids the lab and the system file allows it
    #[arg(long)]
    cluster: Option<Isolation>,
}

/// Starts a cluster, and prints a line per node. A supervisor process keeps running until `down` stops it.
pub(super) fn start(args: &UpArgs, system: &System) -> Result<()> {
    if system.driver == DriverKind::StdinJson {
        bail!("stdin-json nodes have no ports to connect to: use `run`, not `up`");
    }
    if args.disks && !system.uses_disk() {
        bail!(
            "system {} keeps no files in {{data}}: remove --disks",
            system.name
        );
    }
    let network = LabNetwork::checked(args.cluster, args.net, system)?;
    if network == LabNetwork::Loopback {
        ensure!(!args.disks, "--disks is not possible: {}", loopback_reason());
        if std::env::var_os(DETACHED).is_none() {
            nemesis::complain!("{}", loopback_reason());
        }
    }
    if let Ok((folder, running)) = find(&args.store) {
        if is_run(&folder) {
            bail!(
                "a test is running in {}: wait until it finishes, or choose another directory with --store",
                folder.display()
            );
        }
        bail!(
            "a cluster is running already ({}); stop it with `workloads down`",
            running.system
        );
    }
    // Build here, so that cargo's output reaches the terminal.
    Binary::of(system, args.bug.map(|bug| bug.name))?;
    if args.foreground {
        return supervise(args, system, network);
    }
    system.require_file("`up` without --foreground")?;
    let mut errors = tempfile::tempfile().context("cannot create a temporary file")?;
    let mut supervisor = nemesis::os::current_exe::this_program()
        .context("cannot find the path of this program")?
        .args(std::env::args_os().skip(1))
        .arg("--foreground")
        .env(DETACHED, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(errors.try_clone()?)
        .spawn()
        .context("cannot start the supervisor")?;
    let lines = BufReader::new(supervisor.stdout.take().expect("just piped")).lines();
    for line in lines.map_while(Result::ok) {
        if line == READY {
            // The suggested commands need explicit paths for a non-default results directory.
            let (mut store, mut cluster) = (String::new(), String::new());
            if args.store != Path::new("store") {
                store = format!(" --store {}", args.store.display());
                cluster = format!(" --cluster {}", args.store.join("current").display());
            }
            nemesis::say!(
                "stop it with `workloads down{store}`; inject faults with `nemesis partition halves{cluster}`, \
                 `nemesis kill n1{cluster}`, ..."
            );
            return Ok(());
        }
        nemesis::say!("{line}");
    }
    let _ = supervisor.wait();
    errors.rewind()?;
    let said = std::io::read_to_string(errors)?;
    bail!("{}", said.trim().trim_start_matches("workloads: "))
}

/// The environment variable that tells a supervisor to detach from the terminal.
const DETACHED: &str = "ORDEAL_DETACHED";

fn supervise(args: &UpArgs, system: &System, network: LabNetwork) -> Result<()> {
    let detached = std::env::var_os(DETACHED).is_some();
    if detached {
        // Start a new session, so that the supervisor survives when the terminal closes.
        nix::unistd::setsid().context("cannot leave the terminal's session")?;
    }
    let owner = std::process::id();
    let binary = Binary::of(system, args.bug.map(|bug| bug.name))?;
    let seat = network.enter(system)?;
    // A cluster is not visible to other commands until it runs, so only a lock keeps two from starting at once.
    let _taken = take(&args.store)?;
    let dir = RunDir::create(
        &args.store,
        &format!("{}-up", system.name),
        jiff::Timestamp::now(),
    )?;
    // The lab has real disks and clocks, unless it is told to expect a fault that needs simulated ones.
    let expected = args.disks.then(|| {
        FaultSpec::from(FaultKind::PowerFailure {
            target: Target::All,
            torn: false,
        })
    });
    let plan = LabSpec {
        start: StartPlan {
            system,
            nodes: usize::from(args.nodes),
            dir: &dir,
            seed: 0,
            faults: expected.as_slice(),
            has_all_faults: false,
            functions: args.functions.as_deref(),
            watches_files: false,
            owner,
        },
        binary: &binary,
        bug: args.bug.map(|bug| bug.name),
        net: args.net,
        host_port: args.port,
        adapt: None,
        saved: None,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the tokio runtime")?;
    let ended = Cluster::launch(seat, &plan, &runtime).and_then(|cluster| {
        let ended = runtime.block_on(serve(&cluster, system));
        cluster.stop();
        ended
    });
    dir.release()
        .context("cannot update the links in the results directory")?;
    ended
}

/// Locks a results directory for one cluster, until the returned file is dropped.
fn take(store: &Path) -> Result<File> {
    std::fs::create_dir_all(store)
        .with_context(|| format!("cannot create the results directory {}", store.display()))?;
    let path = store.join(LOCK);
    let file = nemesis::os::node_log::append_to(&path)
        .with_context(|| format!("cannot write {}", path.display()))?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            // A supervisor that `down` has just stopped releases the lock a moment later.
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(20));
            }
            Err(TryLockError::WouldBlock) => {
                bail!(
                    "another cluster is starting or running already in this results directory; stop it with \
                     `workloads down`"
                )
            }
            Err(TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("cannot lock {}", path.display()));
            }
        }
    }
}

/// Whether a cluster holds the lock of this results directory.
fn is_taken(store: &Path) -> bool {
    let tried = File::open(store.join(LOCK)).map(|file| file.try_lock_shared());
    matches!(tried, Ok(Err(TryLockError::WouldBlock)))
}

/// Prints the nodes' addresses, then waits for a termination signal.
async fn serve(cluster: &Cluster, system: &System) -> Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate()).context("cannot catch SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot catch Ctrl-C")?;
    let client = cluster.client(system, REQUEST_TIMEOUT)?;
    cluster.wait_ready(system, &client).await?;
    cluster.set_up(system, &client).await?;
    cluster.leader_prober(system, &client);
    let mut out = std::io::stdout();
    for member in &cluster.members {
        let host = member.host.context("a node has no port on the host")?;
        writeln!(out, "{} {}://{host}", member.id, system.driver.scheme())?;
    }
    writeln!(out, "{READY}")
        .and_then(|()| out.flush())
        .context("cannot write to standard output")?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}

/// Stops the running cluster.
///
/// # Errors
/// When no cluster is running, or it does not stop.
pub(crate) fn down(store: &Path) -> Result<()> {
    let (folder, file) = find(store)?;
    if is_run(&folder) {
        bail!(
            "this cluster belongs to a running test ({}); wait until it finishes, press Ctrl-C in its terminal, \
             or kill {}",
            folder.display(),
            file.owner
        );
    }
    // Get the owner's process id from the control socket. The id in the file may be from another PID namespace, such as
    // a container's.
    let owner = Client::connect(&folder)?.owner().with_context(|| {
        let number = file.owner;
        format!(
            "the cluster's owner (process {number}) is not visible from here: stop the cluster where it was \
             started"
        )
    })?;
    kill(owner, Signal::SIGTERM)
        .with_context(|| format!("cannot stop process {owner}, which owns the cluster"))?;
    let deadline = Instant::now() + STOP_TIMEOUT;
    // The owner may remain as a zombie, so watch its file and its socket instead of its process id.
    while folder.join(nemesis::control::cluster_file::FILE_NAME).exists() || Client::connect(&folder).is_ok()
    {
        if Instant::now() > deadline {
            bail!(
                "process {owner} is still running after {STOP_TIMEOUT:?}; stop it and its cluster with kill -9 \
                 {owner}"
            );
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    nemesis::say!(
        "the {} cluster has stopped; its logs and data are in {}",
        file.system,
        folder.display()
    );
    Ok(())
}

/// Shows the cluster that is running.
///
/// # Errors
/// When no cluster is running.
pub(crate) fn status(store: &Path) -> Result<()> {
    let (folder, file) = find(store)?;
    let answer = Client::connect(&folder)?.ask(&Question::Status)?;
    let Answer::Status(status) = answer else {
        bail!("unexpected response from the cluster's owner: {answer:?}")
    };
    nemesis::say!(
        "{} ({} backend), owned by process {}",
        file.system,
        status.backend,
        file.owner
    );
    for (node, state) in &status.nodes {
        let place = file.nodes.iter().find(|other| other.id == *node);
        let url = place.and_then(|place| place.host_url.as_deref()).unwrap_or("");
        let leads = if status.leader.as_ref() == Some(node) {
            "  leader"
        } else {
            ""
        };
        nemesis::say!("{node} {url}  {state}{leads}");
    }
    for fault in &status.faults {
        nemesis::say!("fault {} {}: {}", fault.id, fault.fault, fault.description);
    }
    nemesis::say!("logs and data: {}", folder.display());
    Ok(())
}

/// The directory and description of the running cluster. Removes the cluster file that a killed owner left behind.
fn find(store: &Path) -> Result<(PathBuf, ClusterFile)> {
    let none = || {
        format!(
            "no cluster is running in {}; start one with `workloads up`",
            store.display()
        )
    };
    let folder = store.join("current");
    if !folder.join(nemesis::control::cluster_file::FILE_NAME).exists() {
        bail!("{}", none());
    }
    let folder = folder.canonicalize().with_context(none)?;
    let file = ClusterFile::read(&folder)?;
    let called = Client::connect(&folder);
    if let Err(error @ ClientError::Forbidden { .. }) = called {
        return Err(error.into());
    }
    if called.is_err() && is_taken(store) {
        bail!(
            "a cluster is starting in {}: try again in a moment",
            store.display()
        );
    }
    if called.is_err() {
        let _ = std::fs::remove_file(folder.join(nemesis::control::cluster_file::FILE_NAME));
        if is_run(&folder) {
            bail!(
                "{}. The last run was killed; check its history with `workloads analyze {}`",
                none(),
                folder.display()
            );
        }
        ordeal_model::owned::remove(&store.join("current"));
        bail!(
            "{}. The last cluster's owner was killed; its stale files were removed",
            none()
        );
    }
    Ok((folder, file))
}

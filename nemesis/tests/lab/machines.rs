//! Tests the ssh backend against a real sshd for each node. Lab network namespaces stand in for separate
//! machines.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nemesis::backend::admin::Requests;
use nemesis::backend::lab::{Lab, NodeSpec, address_of};
use nemesis::backend::ssh::{SshBackend, SshCluster, SshError};
use nemesis::control::attach::Site;
use nemesis::control::cluster_file::{BackendKind, ClusterFile, JOURNAL_NAME};
use nemesis::fault::node::ClusterNode;
use nemesis::fault::{Ability, FaultSpec};
use nemesis::{Backend, Nemesis, NodeId, NodeState};
use nix::mount::{MsFlags, mount};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::node::ask;
use nemesis::backend::lab::Launch;

const PORT: u16 = 7000;
/// A timeout that is generous even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
pub(crate) const NODES: usize = 3;
const SSHD: &str = "/usr/sbin/sshd";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// If this file exists in a node's directory, the node's next start fails.
const REFUSES: &str = "refuses";
/// The file that is mounted over [`BOOT_ID`] on all machines.
const BOOT: &str = "boot_id";

/// An sshd for each node, with keys generated for this scenario.
pub(crate) fn specs(folder: &Path) -> Vec<NodeSpec> {
    // Debian's sshd needs /run/sshd. A private /run keeps the host's clean.
    mount(
        Some("tmpfs"),
        "/run",
        Some("tmpfs"),
        MsFlags::empty(),
        None::<&str>,
    )
    .expect("the lab's mounts are its own");
    std::fs::create_dir("/run/sshd").expect("a fresh folder");
    // Make the boot id writable, so that the test can simulate a reboot.
    let boot = folder.join(BOOT);
    std::fs::copy(BOOT_ID, &boot).expect("a name for this boot");
    mount(Some(&boot), BOOT_ID, None::<&str>, MsFlags::MS_BIND, None::<&str>)
        .expect("the lab's mounts are its own");
    for key in ["host", "user"] {
        let made = Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(folder.join(key))
            .status();
        assert!(made.expect("ssh-keygen runs").success());
    }
    let config = format!(
        "Port 22\nHostKey {0}/host\nAuthorizedKeysFile {0}/user.pub\nStrictModes no\nUsePAM no\n\
         PidFile none\nPasswordAuthentication no\nPermitRootLogin yes\nLogLevel ERROR\n",
        folder.display()
    );
    std::fs::write(folder.join("sshd_config"), config).expect("writable");
    let spec = |place: usize| {
        let id = NodeId::numbered(place + 1);
        let dir = folder.join(id.as_str());
        std::fs::create_dir_all(dir.join("data")).expect("a folder");
        let args = vec![
            "-D".into(),
            "-e".into(),
            "-f".into(),
            folder.join("sshd_config").into(),
        ];
        NodeSpec {
            data: dir.join("unused"),
            log: dir.join("sshd.log"),
            ..NodeSpec::new(id, dir, Launch::new(SSHD.into(), args, Vec::new()))
        }
    };
    (0..NODES).map(spec).collect()
}

fn cluster_file(folder: &Path) -> ClusterFile {
    let program = std::env::current_exe().expect("this program");
    let here = folder.display();
    let options = [
        "-F",
        "/dev/null",
        "-i",
        &format!("{here}/user"),
        "-o",
        "StrictHostKeyChecking=no",
        "-o",
        "UserKnownHostsFile=/dev/null",
        "-o",
        "LogLevel=ERROR",
    ];
    let cluster = SshCluster {
        options: options.map(str::to_owned).to_vec(),
        user: Some("root".to_owned()),
        pids: format!("cat {here}/{{node}}/pid 2>/dev/null"),
        start: format!(
            "rm {here}/{{node}}/{REFUSES} 2>/dev/null && exit 1; cd {here}/{{node}} && setsid {} node {{node}} {PORT} >>log 2>&1 </dev/null & echo $! >{here}/{{node}}/pid",
            program.display()
        ),
        data: Some(format!("{here}/{{node}}/data")),
        ..SshCluster::default()
    };
    let node = |place: usize| ClusterNode {
        id: NodeId::numbered(place + 1),
        address: address_of(place).to_string(),
        url: String::new(),
        host_url: None,
        log: None,
    };
    ClusterFile {
        ordeal: 1,
        backend: BackendKind::Ssh(cluster),
        system: "test".to_owned(),
        owner: std::process::id(),
        nodes: (0..NODES).map(node).collect(),
        requests: Requests::default(),
        identity: None,
        trust: Default::default(),
        server_names: Default::default(),
    }
}

fn asked(node: usize, what: &str) -> std::io::Result<String> {
    let address = SocketAddr::from((address_of(node - 1), PORT));
    ask(address, what, Duration::from_secs(2))
}

fn reach(from: usize, to: usize) -> String {
    asked(from, &format!("reach {}:{PORT}", address_of(to - 1))).expect("we are never cut off")
}

fn until(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !done() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn fault(json: &str) -> FaultSpec {
    serde_json::from_str(json).expect("a fault")
}

/// A machine's iptables rules and qdiscs. Uses the test's own ssh connection, which persists because this is
/// called often.
fn tables(file: &ClusterFile, node: usize) -> String {
    tables_by(file, node, "true")
}

/// Like `tables`, but runs the command `first` beforehand.
fn tables_by(file: &ClusterFile, node: usize, first: &str) -> String {
    let BackendKind::Ssh(cluster) = &file.backend else {
        unreachable!("this is about ssh");
    };
    let output = Command::new("ssh")
        .args(&cluster.options)
        .args(["-o", "ControlMaster=auto", "-o", "ControlPersist=60"])
        .args(["-o", "ControlPath=/run/%C"])
        .args(["-l", "root", &file.nodes[node - 1].address])
        .arg(format!(
            "PATH=$PATH:/usr/sbin; {first}; iptables-save; tc qdisc show"
        ))
        .stdin(Stdio::null())
        .output()
        .expect("ssh runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn assert_clean(file: &ClusterFile) {
    for node in 1..=NODES {
        let tables = tables(file, node);
        assert!(
            !tables.contains("ORDEAL") && !tables.contains("d1e:"),
            "n{node}: {tables}"
        );
    }
}

pub(crate) fn play(lab: &Lab, folder: &Path) {
    for node in lab.nodes() {
        let address = SocketAddr::from((lab.address(node).expect("a node"), 22));
        lab.wait_until(node, || std::net::TcpStream::connect(address).is_ok(), TIMEOUT)
            .expect("sshd gets ready");
    }
    let file = cluster_file(folder);
    let path = file.write(folder).expect("writable");
    let BackendKind::Ssh(cluster) = &file.backend else {
        unreachable!("this is about ssh");
    };

    let mut nobody = file.nodes.clone();
    nobody[1].address = "10.99.0.77".to_owned();
    drop(SshBackend::connect(cluster, &nobody).expect("the others may be waiting to be healed"));
    for node in &mut nobody {
        node.address = "10.99.0.77".to_owned();
    }
    let error = SshBackend::connect(cluster, &nobody).expect_err("nobody is there");
    assert!(matches!(&error, SshError::Unreachable { .. }), "{error}");

    let mut backend = SshBackend::connect(cluster, &file.nodes).expect("reached");
    for node in lab.nodes() {
        assert!(!backend.state(node).expect("looked at").is_alive());
        backend.start(node).expect("starts");
        assert_eq!(backend.state(node).expect("looked at"), NodeState::Running);
    }
    until("the nodes serve", || {
        (1..=NODES).all(|node| asked(node, "id").is_ok())
    });
    let journal = folder.join(JOURNAL_NAME);
    let mut nemesis = Nemesis::new(Box::new(backend), &journal, 1).expect("a nemesis");
    links(&mut nemesis, &file);
    booted(&mut nemesis, &file);
    booted_and_restored(&mut nemesis, &file, folder);
    processes(&mut nemesis, folder);

    // After a nemesis crashes, the next one finds its journal.
    nemesis
        .inject(&fault(r#"{"fault":"partition","shape":"n1/n2,n3"}"#), None)
        .expect("applies");
    nemesis
        .inject(&fault(r#"{"fault":"kill","target":"n3"}"#), None)
        .expect("kills");
    drop(nemesis);
    let site = Site::Machines {
        described: path.clone(),
    };
    let mut nemesis = site.open(&journal, 1).expect("opens");
    assert!(
        site.open(&journal, 1).is_err_and(|error| error.is_passing()),
        "two nemeses on one cluster"
    );
    let healed = nemesis.heal().expect("heals");
    assert!(healed.healed && healed.undone.len() == 2, "{healed:?}");
    drop(nemesis);
    assert_clean(&file);

    // Manual commands: a warden owns the cluster. When it is killed, its watchdog heals the cluster, and
    // retries what fails at first.
    let stdout = by_hand(&path, &["partition", "one", "n1"]);
    assert!(stdout.contains("observed: n1 -/-> n2"), "{stdout}");
    assert!(tables(&file, 2).contains("-j DROP"));
    let stdout = by_hand(&path, &["kill", "n3"]);
    assert!(stdout.contains("observed: n3 is dead"), "{stdout}");
    let refuses = folder.join("n3").join(REFUSES);
    std::fs::write(&refuses, "").expect("writable");
    let warden = processes_named("warden");
    assert_eq!(warden.len(), 1, "one warden");
    kill(warden[0], Signal::SIGKILL).expect("it lives");
    until("the watchdog heals", || !tables(&file, 2).contains("ORDEAL"));
    until("n3 serves", || asked(3, "id").is_ok());
    assert!(!refuses.exists(), "it refused at first");
    until("the watchdog ends", || {
        processes_named("NEMESIS_WATCHDOG").is_empty()
    });
    assert_clean(&file);
    assert!(by_hand(&path, &["status"]).contains("no active faults"));
    data_is_destroyed_only_with_consent(&path, &folder.join("n3/data/log"));
}

fn data_is_destroyed_only_with_consent(cluster: &Path, data: &Path) {
    std::fs::write(data, "0123456789").expect("writable");
    for fault in ["wipe n3", "damage n3 truncate --bytes 3"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_nemesis"));
        command.arg("--cluster").arg(cluster).args(fault.split(' '));
        let output = command.output().expect("nemesis runs");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(254) && errors.contains("add --yes"),
            "{fault}: {errors}"
        );
        assert_eq!(std::fs::read(data).expect("still there"), b"0123456789");
    }
    by_hand(cluster, &["damage", "n3", "truncate", "--bytes", "3", "--yes"]);
    assert_eq!(std::fs::read(data).expect("still there"), b"0123456");
    by_hand(cluster, &["heal"]);
}

/// Cuts, loss and bandwidth limits are visible to probes, to the nodes and in the rules.
fn links(nemesis: &mut Nemesis, file: &ClusterFile) {
    let applied = nemesis
        .inject(&fault(r#"{"fault":"partition","shape":"n1/n2,n3"}"#), None)
        .expect("applies");
    assert!(applied.bit && applied.seen.len() == 4, "{applied:?}");
    assert!(reach(1, 2).starts_with("error") && reach(3, 1).starts_with("error"));
    assert_eq!(reach(2, 3), "n3");
    let table = tables(file, 1);
    assert_eq!(table.matches("-j DROP").count(), 2, "{table}");
    assert_eq!(table.matches("-A INPUT -j ORDEAL").count(), 1, "{table}");
    // A second fault replaces the chain instead of appending to it.
    let more = nemesis
        .inject(
            &fault(r#"{"fault":"partition","shape":"one n2","direction":"out"}"#),
            None,
        )
        .expect("applies");
    assert!(more.bit && more.seen.len() == 2, "{more:?}");
    assert_eq!(tables(file, 1).matches("-A INPUT -j ORDEAL").count(), 1);
    assert!(nemesis.heal().expect("heals").healed);
    assert_eq!((reach(1, 2), reach(3, 1)), ("n2".into(), "n1".into()));
    assert_clean(file);

    for (link, ability) in [
        (r#"{"loss":0.6}"#, Ability::Loss),
        (r#"{"bandwidth":500000}"#, Ability::Bandwidth),
        (r#"{"delay":{"mean":"30ms"}}"#, Ability::Links),
    ] {
        let fault = fault(&format!(
            r#"{{"fault":"links","from":"n1","to":"n2","link":{link}}}"#
        ));
        match (nemesis.can(ability), nemesis.inject(&fault, None)) {
            (Ok(()), applied) => {
                let applied = applied.expect("applies");
                assert!(applied.bit, "{link}: {applied:?}");
                assert!(nemesis.undo(applied.id).expect("undoes").healed);
            }
            (Err(why), refused) => {
                println!("not here: {why}");
                assert!(refused.is_err_and(|error| error.to_string().contains("modprobe")));
            }
        }
        assert_clean(file);
    }
}

/// A reboot removes our rules and breaks our connections. The backend reconnects and reinstalls the rules.
fn booted(nemesis: &mut Nemesis, file: &ClusterFile) {
    let applied = nemesis
        .inject(&fault(r#"{"fault":"partition","shape":"n1/n2,n3"}"#), None)
        .expect("applies");
    assert!(applied.bit, "{applied:?}");
    let gone = "iptables -D INPUT -j ORDEAL; iptables -F ORDEAL; iptables -X ORDEAL";
    assert!(!tables_by(file, 1, gone).contains("ORDEAL"));
    let lines = processes_of("ssh", "BatchMode=yes");
    assert_eq!(lines.len(), NODES, "a line to each machine");
    for line in lines {
        kill(line, Signal::SIGKILL).expect("it lives");
    }
    until("the rules are there again", || {
        nemesis.tick();
        tables(file, 1).matches("-j DROP").count() == 2
    });
    assert!(reach(1, 2).starts_with("error"));
    assert!(nemesis.heal().expect("heals").healed);
    assert_clean(file);
}

/// A rebooted machine may have restored our rules from a saved table. The backend detects the new boot id and
/// reinstalls all rules anyway.
fn booted_and_restored(nemesis: &mut Nemesis, file: &ClusterFile, folder: &Path) {
    let applied = nemesis
        .inject(&fault(r#"{"fault":"partition","shape":"n1/n2,n3"}"#), None)
        .expect("applies");
    assert!(applied.bit, "{applied:?}");
    let untouched = || {
        let counted = tables_by(file, 1, "iptables-save -c");
        let rule = |line: &&str| line.contains("] -A ORDEAL -s ");
        let rules: Vec<&str> = counted.lines().filter(rule).collect();
        assert_eq!(rules.len(), 2, "{counted}");
        rules.iter().all(|rule| rule.starts_with("[0:0]"))
    };
    assert!(!untouched(), "the probes were stopped");
    // While the boot id is unchanged, repeated checks do not touch the rules.
    let looked = Instant::now();
    while looked.elapsed() < Duration::from_millis(1500) {
        nemesis.tick();
    }
    assert!(!untouched(), "nothing had changed");
    std::fs::write(folder.join(BOOT), "another-boot\n").expect("writable");
    until("the rules are laid again", || {
        nemesis.tick();
        untouched()
    });
    assert!(nemesis.heal().expect("heals").healed);
    assert_clean(file);
}

fn processes(nemesis: &mut Nemesis, folder: &Path) {
    let paused = nemesis
        .inject(&fault(r#"{"fault":"pause","target":"n2"}"#), None)
        .expect("pauses");
    assert!(paused.bit, "{paused:?}");
    assert!(asked(2, "id").is_err(), "a paused node answers nobody");
    assert!(nemesis.undo(paused.id).expect("resumes").healed);
    let before = asked(2, "pid").expect("answers");
    let restarted = nemesis
        .inject(&fault(r#"{"fault":"restart","target":"n2"}"#), None)
        .expect("restarts");
    assert!(restarted.bit && restarted.over, "{restarted:?}");
    until("n2 serves", || asked(2, "pid").is_ok_and(|pid| pid != before));

    assert_eq!(asked(3, "append 0123456789").expect("answers"), "ok");
    for (damage, length) in [
        (r#"{"kind":"truncate","bytes":3}"#, 7),
        (r#"{"kind":"bit-flip","bits":1}"#, 7),
    ] {
        let before = std::fs::read(folder.join("n3/data/log")).expect("written");
        let damaged = nemesis
            .inject(
                &fault(&format!(
                    r#"{{"fault":"damage","target":"n3","damage":{damage}}}"#
                )),
                None,
            )
            .expect("damages");
        assert!(damaged.bit, "{damaged:?}");
        let after = std::fs::read(folder.join("n3/data/log")).expect("still there");
        assert!(after.len() == length && before != after, "{before:?} {after:?}");
        assert!(nemesis.undo(damaged.id).expect("starts it").healed);
        until("n3 serves", || asked(3, "id").is_ok());
    }
}

fn by_hand(cluster: &Path, args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_nemesis"))
        .arg("--cluster")
        .arg(cluster)
        .args(args)
        .output()
        .expect("nemesis runs");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{args:?}: {stdout}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    stdout
}

/// The `nemesis` processes whose command line or environment contains `word`.
fn processes_named(word: &str) -> Vec<Pid> {
    processes_of("nemesis", word)
}

/// The lab's processes of the program `name` whose command line or environment contains `word`.
fn processes_of(name: &str, word: &str) -> Vec<Pid> {
    let all = std::fs::read_dir("/proc").expect("a /proc").flatten();
    let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let has = |pid: &i32| {
        let text = |file: &str| std::fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let program = std::fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
        let text = [text("cmdline"), text("environ")].concat();
        program.ends_with(name) && String::from_utf8_lossy(&text).contains(word)
    };
    pids.filter(has).map(Pid::from_raw).collect()
}

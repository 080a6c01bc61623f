//! The host side of the lab tests: starts scenarios and checks what they leave behind.

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use crate::node::ask;

/// A timeout that is generous even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Every process of a scenario has this environment variable, so that leftovers are found even after they
/// were reparented.
const MARK: &str = "NEMESIS_TEST_MARK";

/// Declares the tests. They are marked as ordinary tests are, so that `ci/test` finds what they need.
macro_rules! tests {
    ($($(#[ignore = $needs:literal])? fn $name:ident($scene:ident) $body:block)*) => {
        pub(crate) fn tests() -> Vec<Trial> {
            vec![$(trial(stringify!($name), &[$($needs)?], |$scene| $body)),*]
        }
    };
}

tests! {
    fn nodes_are_partitioned_killed_paused_and_restarted(scene) {
        scene.exits("cut-kill-pause-restart-forward", 0);
    }

    fn faults_reach_a_child_in_another_process_group(scene) {
        scene.exits("process-group", 0);
    }

    #[ignore = "needs nested namespaces"]
    fn faults_reach_a_child_in_other_namespaces(scene) {
        scene.exits("sandbox", 0);
    }

    fn links_degrade_and_heal(scene) {
        scene.exits("links", 0);
    }

    #[ignore = "needs iptables"]
    fn kernel_network_is_partitioned(scene) {
        scene.exits("everything-iptables", 0);
    }

    #[ignore = "needs iptables"]
    fn kernel_links_degrade_and_heal(scene) {
        scene.exits("links-iptables", 0);
    }

    #[ignore = "needs iptables"]
    fn kernel_network_replaces_a_missing_tun(scene) {
        scene.exits("no-tun-switch", 0);
        scene.exits("no-tun", 0);
    }

    fn a_majority_is_killed_and_all_restart_in_turn(scene) {
        scene.exits("many", 0);
    }

    fn files_of_a_dead_node_are_damaged(scene) {
        scene.exits("damage", 0);
    }

    #[ignore = "needs root and sshd and iptables"]
    fn machines_behind_sshd_are_faulted(scene) {
        scene.exits("ssh", 0);
    }

    #[ignore = "needs FUSE"]
    fn disks_lose_power_fill_up_fail_and_slow_down(scene) {
        scene.exits("disk", 0);
    }

    fn clocks_jump_drift_and_strobe(scene) {
        scene.exits("clock", 0);
    }

    #[ignore = "needs root and FUSE"]
    fn lab_works_after_dropping_root(scene) {
        plain_user(scene);
    }

    fn sigkill_during_startup_leaves_nothing(scene) {
        killed_at_any_moment(scene, "hold");
    }

    #[ignore = "needs FUSE"]
    fn sigkill_during_faults_leaves_nothing(scene) {
        killed_at_any_moment(scene, "break-all");
    }

    #[ignore = "needs iptables"]
    fn sigkill_during_kernel_faults_leaves_nothing(scene) {
        killed_at_any_moment(scene, "break-iptables");
    }

    fn a_failed_start_quotes_the_log(scene) {
        scene.exits("broken", 0);
        scene.exits("missing", 0);
    }

    fn a_replaced_program_is_not_restarted(scene) {
        scene.exits("replaced", 0);
    }

    fn a_port_in_use_is_a_clear_error(scene) {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = taken.local_addr().expect("bound").port();
        std::fs::write(scene.folder.path().join("port"), port.to_string()).expect("writable");
        scene.exits("port-in-use", 0);
    }

    fn a_crash_is_reported_once_and_not_healed(scene) {
        scene.exits("crash", 0);
    }

    fn the_exit_code_is_passed_on(scene) {
        scene.exits("exit-9", 9);
    }

    fn a_panic_leaves_nothing(scene) {
        scene.exits("panic", 101);
    }

    fn nodes_are_reached_from_the_host(scene) {
        reached_from_the_host(scene);
    }

    fn sigint_leaves_nothing(scene) {
        ended_by(scene, Signal::SIGINT);
    }

    fn sigkill_of_the_outer_process_leaves_nothing(scene) {
        ended_by(scene, Signal::SIGKILL);
    }

    fn sigkill_of_an_inner_process_leaves_nothing(scene) {
        killed_within(scene);
    }
}

/// A test that also fails if it leaves a process behind.
fn trial(name: &'static str, needs: &[&str], test: fn(&Scene)) -> Trial {
    let run = move || {
        let scene = Scene::new(name);
        let outcome = std::panic::catch_unwind(|| test(&scene));
        let mut left = Vec::new();
        for pid in scene.processes() {
            left.push(std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default());
            let _ = kill(pid, Signal::SIGKILL);
        }
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        assert!(left.is_empty(), "processes were left: {left:?}");
        Ok(())
    };
    Trial::test(name, run).with_ignored_flag(!needs.is_empty())
}

/// A folder and a mark for the processes of one test.
struct Scene {
    folder: tempfile::TempDir,
    mark: String,
}

impl Scene {
    fn new(name: &str) -> Scene {
        let mark = format!("{MARK}={}-{name}", std::process::id());
        Scene {
            folder: tempfile::tempdir().expect("a temporary folder"),
            mark,
        }
    }

    fn start(&self, scenario: &str) -> Child {
        let (key, value) = self.mark.split_once('=').expect("a variable");
        // If the tests run in the background, SIGINT may be ignored, and children would inherit that.
        let mut command = Command::new("env");
        command
            .arg("--default-signal=INT")
            .arg(std::env::current_exe().expect("this program"))
            .args(["scenario", scenario])
            .arg(self.folder.path())
            .env(key, value);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("starts")
    }

    fn exits(&self, scenario: &str, code: i32) {
        let mut child = self.start(scenario);
        let status = wait(&mut child);
        let mut output = String::new();
        child
            .stdout
            .take()
            .expect("piped")
            .read_to_string(&mut output)
            .expect("text");
        assert_eq!(status.code(), Some(code), "{scenario}: {output}");
    }

    /// Starts a scenario that runs until it is killed, and returns its nodes' forwarded addresses once it is ready.
    fn ready(&self, scenario: &str) -> (Child, Vec<SocketAddr>) {
        let mut child = self.start(scenario);
        let mut reader = BufReader::new(child.stdout.take().expect("piped"));
        let mut addresses = Vec::new();
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line).expect("text") == 0 {
                let status = wait(&mut child);
                panic!("the lab ended too early: {status}");
            }
            match line.trim() {
                "ready" => return (child, addresses),
                address => addresses.push(address.parse().expect("an address")),
            }
        }
    }

    /// The processes that carry the mark, as the host sees them.
    fn processes(&self) -> Vec<Pid> {
        let all = std::fs::read_dir("/proc").expect("a /proc").flatten();
        let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        pids.filter(|pid| carries(*pid, &self.mark))
            .map(Pid::from_raw)
            .collect()
    }

    fn wait_until_gone(&self) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.processes().is_empty() {
            assert!(Instant::now() < deadline, "still there: {:?}", self.processes());
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

fn carries(pid: i32, mark: &str) -> bool {
    let environment = std::fs::read(Path::new("/proc").join(pid.to_string()).join("environ"));
    environment.is_ok_and(|text| {
        text.split(|byte| *byte == 0)
            .any(|entry| entry == mark.as_bytes())
    })
}

fn wait(child: &mut Child) -> ExitStatus {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(status) = child.try_wait().expect("a child of ours") {
            return status;
        }
        if Instant::now() > deadline {
            let _ = child.kill();
            panic!("it did not end within {TIMEOUT:?}");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn reached_from_the_host(scene: &Scene) {
    let (mut child, addresses) = scene.ready("hold");
    assert_eq!(addresses.len(), 5);
    for (place, address) in addresses.iter().enumerate() {
        assert!(address.ip().is_loopback());
        let answer = ask(*address, "id", TIMEOUT).expect("reached");
        assert_eq!(answer, format!("n{}", place + 1));
    }
    let pid = Pid::from_raw(child.id() as i32);
    kill(pid, Signal::SIGTERM).expect("our child");
    assert_eq!(wait(&mut child).code(), Some(128 + 15));
    assert!(ask(addresses[0], "id", TIMEOUT).is_err(), "the port is closed");
}

fn ended_by(scene: &Scene, signal: Signal) {
    let (mut child, _) = scene.ready("hold");
    assert!(scene.processes().len() >= 8, "outer, init, runner and five nodes");
    kill(Pid::from_raw(child.id() as i32), signal).expect("our child");
    wait(&mut child);
    scene.wait_until_gone();
}

/// Kills the outer process, init and the runner in turn. They have the three lowest pids.
fn killed_within(scene: &Scene) {
    for victim in 0..3 {
        let (mut child, _) = scene.ready("hold");
        let mut pids = scene.processes();
        pids.sort_unstable();
        kill(pids[victim], Signal::SIGKILL).expect("it lives");
        wait(&mut child);
        scene.wait_until_gone();
    }
}

/// Kills a lab process with SIGKILL at a random moment: during startup, just after it, or while faults are
/// being injected and healed.
fn killed_at_any_moment(scene: &Scene, scenario: &str) {
    let seed = u64::from(std::process::id());
    println!("  seed {seed}");
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let begun = Instant::now();
    let (mut child, _) = scene.ready(scenario);
    let mut latest = Duration::from_millis(500).max(2 * begun.elapsed());
    child.kill().expect("our child");
    wait(&mut child);
    scene.wait_until_gone();
    let mut struck = 0;
    // Set NEMESIS_ROUNDS=1000 for a soak test. The three scenarios share the rounds.
    let rounds = std::env::var("NEMESIS_ROUNDS")
        .ok()
        .and_then(|rounds| rounds.parse().ok())
        .unwrap_or(100_usize)
        .div_ceil(3);
    for round in 0.. {
        if round >= rounds {
            if struck > 0 || scenario == "hold" {
                break;
            }
            // The machine is slower than it was for the first start.
            latest = latest.mul_f64(1.2);
            assert!(latest < TIMEOUT, "no kill happened during a fault");
        }
        let journal = scene.folder.path().join("journal");
        let _ = std::fs::remove_file(&journal);
        let mut child = scene.start(scenario);
        std::thread::sleep(latest.mul_f64(rng.random()));
        let mut pids = scene.processes();
        pids.sort_unstable();
        let victim = pids.get(rng.random_range(0..3.min(pids.len().max(1)))).copied();
        let victim = victim.unwrap_or(Pid::from_raw(child.id() as i32));
        let _ = kill(victim, Signal::SIGKILL);
        // Also kill the outer process, because the victim may have been a node, whose death does not end the lab.
        let _ = kill(Pid::from_raw(child.id() as i32), Signal::SIGKILL);
        wait(&mut child);
        scene.wait_until_gone();
        assert!(
            mounts(&scene.folder).is_empty(),
            "round {round} of seed {seed}: {:?}",
            mounts(&scene.folder)
        );
        let text = std::fs::read_to_string(&journal).unwrap_or_default();
        let (begun, ended) = (r#""do":"begin""#, r#""do":"end""#);
        struck += usize::from(text.matches(begun).count() > text.matches(ended).count());
    }
    println!("  {struck} kills happened during a fault");
}

/// Our mounts that are visible on the host. There must never be any. (Only a process, an open file or a mount
/// can keep a namespace alive.)
fn mounts(folder: &tempfile::TempDir) -> Vec<String> {
    let all = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let ours = folder.path().to_string_lossy().into_owned();
    all.lines()
        .filter(|line| line.contains(&ours) || line.contains("ordeal-disk"))
        .map(str::to_owned)
        .collect()
}

/// Runs the lab as an unprivileged user.
fn plain_user(scene: &Scene) {
    let nobody = 65534;
    // Copy the binary, because the other user may be unable to read our home directory.
    let program = scene.folder.path().join("program");
    std::fs::copy(std::env::current_exe().expect("this program"), &program).expect("copies");
    let store = scene.folder.path().join("store");
    std::fs::create_dir(&store).expect("a new folder");
    std::os::unix::fs::chown(&store, Some(nobody), Some(nobody)).expect("root may");
    std::fs::set_permissions(
        scene.folder.path(),
        std::os::unix::fs::PermissionsExt::from_mode(0o755),
    )
    .expect("ours");
    let (key, value) = scene.mark.split_once('=').expect("a variable");
    for scenario in ["cut-kill-pause-restart-forward", "disk"] {
        let mut command = Command::new(&program);
        command
            .args(["scenario", scenario])
            .arg(store.join(scenario))
            .env(key, value);
        std::fs::create_dir(store.join(scenario)).expect("a new folder");
        std::os::unix::fs::chown(store.join(scenario), Some(nobody), Some(nobody)).expect("root may");
        std::os::unix::process::CommandExt::uid(&mut command, nobody);
        std::os::unix::process::CommandExt::gid(&mut command, nobody);
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("starts");
        let status = wait(&mut child);
        assert_eq!(status.code(), Some(0), "{scenario}");
    }
}

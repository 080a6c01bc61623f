//! End-to-end tests of `--cluster compose`, on the installed etcd in an image without a shell.

use std::fs;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::patience::wait_until;
use crate::program::{folder, said, workloads};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/etcd-compose.yml");

fn docker(line: &str) -> String {
    let (code, out, errors) = said(
        &Command::new("docker")
            .args(line.split(' '))
            .output()
            .expect("docker"),
    );
    assert_eq!(code, Some(0), "docker {line}: {errors}");
    out
}

/// An image, and a volume that stands for the user's own data. Both have this name, and are removed with the test, as
/// is a container of that name.
struct Fixture {
    name: String,
    dir: tempfile::TempDir,
}

impl Fixture {
    fn new(test: &str) -> Self {
        let (name, dir) = (format!("test-{test}-{}", std::process::id()), folder());
        let script = r#"set -e; etcd=$(command -v etcd); mkdir root; cp -L "$etcd" root/etcd
            for library in $(ldd "$etcd" | grep -o '/[^ ]*'); do cp -L --parents "$library" root; done
            tar -C root -c . | docker import - "$1"; docker volume create "$1""#;
        let mut shell = Command::new("sh");
        let built = shell
            .args(["-c", script, "sh", &name])
            .current_dir(dir.path())
            .output();
        let (code, _, errors) = said(&built.expect("sh"));
        assert_eq!(
            code,
            Some(0),
            "cannot build an image of the installed etcd: {errors}"
        );
        Self { name, dir }
    }

    fn workloads(&self, line: &str) -> Command {
        self.workloads_on(Path::new(FILE), line)
    }

    fn workloads_on(&self, file: &Path, line: &str) -> Command {
        let mut command = workloads(self.dir.path());
        command.env("TEST_NAME", &self.name).args(line.split(' '));
        command
            .args(["--system", "etcd", "--cluster", "compose", "--compose-file"])
            .arg(file);
        command
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.dir.path().join("store").join(path)).unwrap_or_default()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for kind in ["container", "image", "volume"] {
            let _ = Command::new("docker").args([kind, "rm", &self.name]).output();
        }
    }
}

/// The containers, networks and volumes of the run whose process has this id.
fn leftovers(pid: u32) -> String {
    let list = |kind| docker(&format!("{kind} --quiet --filter name=ordeal-{pid}-"));
    ["ps --all", "network ls", "volume ls"].map(list).concat()
}

/// Runs to the end, checks that nothing is left, and returns the exit code and the output.
fn finish(command: &mut Command) -> (Option<i32>, String) {
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("starts");
    let pid = child.id();
    let (code, out, errors) = said(&child.wait_with_output().expect("exits"));
    assert_eq!(leftovers(pid), "", "{out}{errors}");
    (code, out + &errors)
}

#[test]
#[ignore = "needs Docker and root"]
fn a_service_without_clients_is_faulted_and_a_pass_names_those_that_were_not() {
    let fixture = Fixture::new("dependency");
    let run = "run --services a,b --nemesis kill-c,partition-c --time-limit 10s --rate 100 --concurrency 4 --seed 1";
    let (code, out) = finish(&mut fixture.workloads(run));
    assert_eq!(code, Some(0), "{out}");
    assert!(out.contains("under faults; never faulted: job)"), "{out}");
}

#[test]
#[ignore = "needs Docker and root"]
fn faults_and_clients_follow_containers_that_change_their_addresses() {
    let fixture = Fixture::new("faults");
    let plan = fixture.dir.path().join("plan.json");
    // Docker gives out the lowest free address, so `b` restarts with that of `a`.
    let steps = r#"{"seed":1,"length":"12s","steps":[
        {"at":"1s","fault":{"fault":"kill","target":"a"},"lasting":"4s","recovery":"0s"},
        {"at":"1s","fault":{"fault":"kill","target":"b"},"lasting":"0.5s","recovery":"0s"},
        {"at":"7s","fault":{"fault":"partition","shape":"a/b,c"},"lasting":"1s","recovery":"1s"},
        {"at":"9s","fault":{"fault":"pause","target":"c"},"lasting":"1s","recovery":"1s"}]}"#;
    fs::write(&plan, steps).expect("written");
    let line = format!(
        "run --services a,b,c --workload register --rate 100 --seed 1 --plan {}",
        plan.display()
    );
    let (code, out) = finish(&mut fixture.workloads(&line));
    assert_eq!(code, Some(0), "{out}");
    let summary = fixture.read("latest/summary.md");
    assert!(summary.contains("4 faults, 4 took effect"), "{summary}");
    assert!(fixture.read("latest/c/node.log").contains("elected leader"));
    assert!(fixture.read("latest/job/node.log").contains("etcd Version"));
    let again = "--compose-file workloads/tests/data/etcd-compose.yml --services a,b,c";
    assert!(fixture.read("latest/results.json").contains(again));
    docker(&format!("volume inspect {}", fixture.name));
}

#[test]
#[ignore = "needs Docker and root"]
fn the_profiles_in_dot_env_are_started_and_write_only_to_copies() {
    let fixture = Fixture::new("mounts");
    let (name, at) = (&fixture.name, |path: &str| fixture.dir.path().join(path));
    docker(&format!("create --name {name} --volume {name}:/kept {name} none"));
    let volume = docker(&format!("volume inspect --format {{{{.Mountpoint}}}} {name}"));
    let originals = [at("bound"), at("state"), volume.trim().into()];
    for original in &originals {
        fs::create_dir_all(original).expect("created");
        fs::write(original.join("precious"), "mine").expect("written");
    }
    let _socket = UnixListener::bind(at("socket")).expect("bound");
    fs::write(at("compose.yml"), include_str!("../data/mounts-compose.yml")).expect("written");
    let variables = format!(
        "COMPOSE_PROFILES=\"more\"\nTEST_FOLDER={}\n",
        fixture.dir.path().display()
    );
    fs::write(at(".env"), variables).expect("written");
    let steps = r#"{"seed":1,"length":"9s","steps":[
        {"at":"1s","fault":{"fault":"damage","target":"a","damage":DAMAGE},"lasting":"0.5s","recovery":"0s"},
        {"at":"5s","fault":{"fault":"damage","target":"b","damage":DAMAGE},"lasting":"0.5s","recovery":"0s"}]}"#;
    let damage = serde_json::to_string(&nemesis::fault::Damage::BitFlip { bits: 1 }).expect("JSON");
    fs::write(at("plan.json"), steps.replace("DAMAGE", &damage)).expect("written");

    let line = format!(
        "run --workload register --rate 50 --seed 1 --plan {}",
        at("plan.json").display()
    );
    let (code, out) = finish(&mut fixture.workloads_on(&at("compose.yml"), &line));
    assert_eq!(code, Some(0), "{out}");
    let history = fixture.read("latest/history.jsonl");
    assert!(
        fixture
            .read("latest/summary.md")
            .contains("2 faults, 2 took effect"),
        "{out}"
    );
    assert!(history.contains("/precious: bit"), "{out}");
    for original in &originals {
        assert_eq!(
            fs::read_dir(original).expect("a folder").count(),
            1,
            "{original:?}"
        );
        assert_eq!(
            fs::read(original.join("precious")).expect("kept"),
            b"mine",
            "{original:?}"
        );
    }
    assert!(!at("missing").exists());
    let warning = format!("warning: service c mounts {}", at("socket").display());
    assert!(
        out.contains(&warning) && out.matches("warning:").count() == 1,
        "{out}"
    );
}

#[test]
#[ignore = "needs Docker and root"]
fn a_project_that_cannot_start_is_reported_and_leaves_nothing() {
    let fixture = Fixture::new("refused");
    let mut no_image = fixture.workloads("run");
    no_image.env("TEST_NAME", "test-missing");
    for (mut command, expected) in [
        (fixture.workloads("run --services a,x"), "there is no service `x`"),
        (no_image, "there is no image test-missing"),
    ] {
        let (code, out) = finish(&mut command);
        assert_eq!((code, out.lines().count()), (Some(254), 1), "{out}");
        assert!(out.contains(expected), "{out}");
    }
    let (code, out) = finish(&mut fixture.workloads("doctor --services job"));
    assert_eq!(code, Some(255), "{out}");
    assert!(
        out.contains("node job exited before it was ready at port 2379"),
        "{out}"
    );
    assert!(out.contains("/job/node.log"), "{out}");
}

#[test]
#[ignore = "needs Docker and root"]
fn the_project_is_removed_after_a_signal() {
    let fixture = Fixture::new("signal");
    for signal in [Signal::SIGKILL, Signal::SIGINT] {
        let mut command = fixture.workloads("run --services a,b,c --rate 100 --nemesis pause-n1");
        let mut run = command.stdout(Stdio::null()).spawn().expect("starts");
        let pid = run.id();
        // SIGKILL comes while Compose is still creating things, SIGINT during the load.
        let is_due = || match signal {
            Signal::SIGKILL => !leftovers(pid).is_empty(),
            _ => fixture.read("current/nemesis.journal").contains("pause"),
        };
        wait_until(is_due, || format!("no moment for {signal}"));
        kill(Pid::from_raw(pid.cast_signed()), signal).expect("signalled");
        run.wait().expect("exits");
        let script = fixture.dir.path().join("store/current/cleanup.sh");
        wait_until(|| !script.exists(), || leftovers(pid));
        assert_eq!(leftovers(pid), "", "{signal}");
    }
}

//! Tests what the kernel makes of a process's calls on a mounted disk.

use std::io::Read;
use std::process::{Child, Command, Stdio};

use nix::sched::{CloneFlags, unshare};

use super::*;
use crate::disk::{Deviation, FileChange, FileEvent};

/// Opens `f`, which has four durable pages of `o`.
const PRELUDE: &str = "import mmap, os, sys; f = os.open('f', os.O_RDWR)";

struct Mounted {
    disk: Disk,
    folder: tempfile::TempDir,
}

impl Mounted {
    fn new() -> Mounted {
        unshare(CloneFlags::CLONE_NEWNS).expect("root");
        let none = None::<&str>;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).expect("root");
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("f"), [b'o'; 4 * 4096]).expect("writable");
        let spec = DiskSpec {
            record_limit: Some(1 << 20),
            ..DiskSpec::default()
        };
        let disk = Disk::mount(folder.path(), &spec, 1).expect("FUSE");
        Mounted { disk, folder }
    }

    /// Runs Python statements. Their process lives until it is waited for.
    fn start(&self, script: &str) -> Child {
        let script = format!("{PRELUDE}; {script}; os.write(1, b'.'); sys.stdin.read()");
        let mut command = Command::new("python3");
        command
            .args(["-I", "-S", "-c", &script])
            .current_dir(self.folder.path());
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python");
        child
            .stdout
            .as_mut()
            .expect("a pipe")
            .read_exact(&mut [0])
            .expect(&script);
        child
    }

    fn run(&self, script: &str) {
        assert!(self.start(script).wait().expect("it exits").success());
    }

    fn fail_power(&self, mut process: Child) {
        self.disk.power_off();
        process.kill().and_then(|()| process.wait()).expect("it exits");
        self.disk.power_on(false);
    }
}

#[test]
#[ignore = "needs root"]
fn synchronous_write_syncs_only_its_range() {
    for write in [
        "os.pwrite(os.open('f', os.O_WRONLY | os.O_DSYNC), b'n' * 4096, 12000)",
        "os.pwrite(os.open('f', os.O_WRONLY | os.O_SYNC), b'n' * 4096, 12000)",
        "os.pwritev(f, [b'n' * 4096], 12000, os.RWF_DSYNC)",
    ] {
        for (then, first) in [("pass", 'o'), ("os.fdatasync(f)", 'x')] {
            let mounted = Mounted::new();
            mounted.fail_power(mounted.start(&format!("os.write(f, b'x'); {write}; {then}")));
            mounted.run(&format!(
                "assert os.read(f, 1) + os.pread(f, 4096, 12000) == b'{first}' + b'n' * 4096"
            ));
        }
    }
}

#[test]
#[ignore = "needs root"]
fn punch_and_truncate_free_the_same_blocks_as_on_ext4() {
    for (command, blocks, zeros) in [
        ("fallocate --punch-hole -o 4096 -l 4096 f", 3, 904),
        ("fallocate --punch-hole -o 0 -l 16384 f", 2, 5000),
        ("fallocate --punch-hole -o 4096 -l 900 f", 4, 900),
        ("truncate -s 5000 f", 2, 0),
        ("truncate -s 5001 f", 4, 1),
    ] {
        Mounted::new().run(&format!(
            "os.ftruncate(f, 5000); assert os.system('fallocate --keep-size -l 16384 f && {command}') == 0; \
             found = os.fstat(f).st_blocks // 8, os.read(f, 16384).count(0); assert found == ({blocks}, {zeros}), found"
        ));
    }
}

#[test]
#[ignore = "needs root"]
fn power_failure_lists_a_changed_map_and_leaves_no_error() {
    let mounted = Mounted::new();
    let process = mounted.start("m = mmap.mmap(f, 0); m[0] = 1");
    let changed_by = Instant::now();
    mounted.fail_power(process);
    let lost = mounted.disk.lost_files();
    assert!(
        matches!(&lost[..], [file] if file.path == Path::new("f") && file.first_change < changed_by),
        "{lost:?}"
    );
    mounted.run("os.fsync(f); assert os.read(f, 1) == b'o'");
}

#[test]
#[ignore = "needs root"]
fn power_failure_clears_the_error_of_a_failed_write_back() {
    let mounted = Mounted::new();
    let process = mounted.start("os.ftruncate(f, 1 << 20); m = mmap.mmap(f, 0); m[-1] = 1");
    mounted
        .disk
        .set_faults(&[DiskFault::Full], false)
        .expect("a fault");
    mounted.fail_power(process);
    mounted.disk.set_faults(&[], false).expect("no fault");
    mounted.run("os.fsync(f)");
}

#[test]
#[ignore = "needs root"]
fn trace_has_a_changed_map_before_the_sync_of_another_file() {
    let mounted = Mounted::new();
    mounted.run("m = mmap.mmap(f, 0); m[0] = 1; os.fsync(os.open('.', 0))");
    let calls = mounted.disk.take_trace().expect("a trace").describe();
    let calls = Vec::from_iter(calls.iter().map(|call| (call.verb, &*call.path)));
    assert_eq!(calls, [("write", "f"), ("fsync", ".")]);
}

#[test]
#[ignore = "needs root"]
fn trace_names_a_file_by_the_link_that_remains() {
    let mounted = Mounted::new();
    mounted.run("os.link('f', 'g'); os.unlink('f'); os.write(f, b'x')");
    let trace = mounted.disk.take_trace().expect("a trace");
    let (calls, mut replay) = (trace.describe(), trace.replay());
    assert_eq!(
        Vec::from_iter(calls.iter().map(|call| &*call.path)),
        ["g", "f", "g"]
    );
    replay.advance_to(2);
    assert_eq!(
        calls[1].inode.and_then(|inode| replay.path_of(inode)).as_deref(),
        Some("g")
    );
}

#[test]
#[ignore = "needs root"]
fn saved_crash_state_has_the_modification_times_of_its_journal() {
    let mounted = Mounted::new();
    mounted.run("os.utime(f, (1, 1000)); os.fsync(f); os.utime(f, (1, 2000))");
    let trace = mounted.disk.take_trace().expect("a trace");
    let (mut replay, copy) = (trace.replay(), tempfile::tempdir().expect("a folder"));
    replay.advance_to(3);
    let images = [
        replay.image(&[Deviation::JournalFrom { call: 3 }]),
        replay.image(&[]),
    ];
    assert_ne!(images[0].digest(), images[1].digest());
    for (image, time) in images.iter().zip([1000, 2000]) {
        image.save(copy.path()).expect("writable");
        Image::load(copy.path(), &[])
            .and_then(|loaded| loaded.save(copy.path()))
            .expect("a copy");
        assert_eq!(copy.path().join("f").metadata().expect("a file").mtime(), time);
    }
}

/// The files' paths and contents without trailing zeros, by inode, as an observer of events knows them.
#[derive(Default)]
struct Mirror(BTreeMap<Inode, (String, Vec<u8>)>);

impl Mirror {
    fn apply(&mut self, event: FileEvent) {
        let Some(inode) = event.inode else { return };
        let (path, contents) = self.0.entry(inode).or_default();
        *path = event.path;
        match event.change {
            FileChange::Write { data_from, .. } => {
                let range = data_from as usize..data_from as usize + event.data.len();
                contents.resize(contents.len().max(range.end), 0);
                contents[range].copy_from_slice(&event.data);
            }
            FileChange::Erase(bytes) => {
                let erased = (0..)
                    .zip(contents.iter_mut())
                    .filter(|(at, _)| bytes.contains(at));
                erased.for_each(|(_, byte)| *byte = 0);
            }
            _ => {}
        }
        while contents.pop_if(|byte| *byte == 0).is_some() {}
        self.0.retain(|_, (_, contents)| !contents.is_empty());
    }

    fn of(image: &Image) -> Self {
        let file = |(path, inode, _): (PathBuf, Inode, _)| {
            let pages = image.file(inode).ok().filter(|pages| pages.used() > 0)?;
            let contents = pages.read(0, pages.used() as usize);
            Some((inode, (path.display().to_string(), contents)))
        };
        Self(image.walk().into_iter().filter_map(file).collect())
    }
}

#[test]
#[ignore = "needs root"]
fn watcher_reports_every_change_that_calls_and_faults_make_to_files() {
    let mounted = Mounted::new();
    let live = || Mirror::of(mounted.disk.shared.state.lock().model.live());
    let mirror = Arc::new(Mutex::new(live()));
    let observer = Arc::clone(&mirror);
    mounted
        .disk
        .watch_files(Box::new(move |event| observer.lock().apply(event)));
    let check = |step: &str| assert!(live().0 == mirror.lock().0, "after {step}");
    let write = "w = lambda name, text: open(name, 'ab', 0).write(text * 3000)";
    for script in [
        "os.pwrite(f, b'new', 4095); os.pwrite(f, bytes(5000), 6000)",
        "w('g', b'ab'); w('h', b'c'); os.fsync(os.open('h', 0)); os.truncate('g', 100)",
        "w('h.new', b'de'); os.rename('h.new', 'h'); os.link('g', 'i'); os.remove('g')",
        "w('j', b'f'); j = os.open('j', os.O_RDWR); os.remove('j'); os.write(j, b'unnamed'); os.truncate('f', 10)",
    ] {
        mounted.run(&format!("{write}; {script}"));
        check(script);
    }
    mounted.fail_power(mounted.start("pass"));
    check("a power failure");
    let flip = [DiskFault::BitFlip { bits: 3 }];
    mounted.disk.set_faults(&flip, false).expect("data to flip");
    check("a bit flip");
    mounted.disk.wipe();
    assert!(mirror.lock().0.is_empty());
}

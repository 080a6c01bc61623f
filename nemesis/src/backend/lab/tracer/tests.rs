use std::io::{BufRead, BufReader, Lines};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};

use super::*;

/// A program that was built in a temporary folder, and runs under a tracer.
struct Traced {
    tracer: Arc<Tracer>,
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
    exit: Receiver<ExitStatus>,
    _folder: tempfile::TempDir,
}

fn shell(dir: &Path, script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script]).current_dir(dir);
    command
}

fn until(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !done() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

impl Traced {
    fn start(files: &[(&str, &str)], build: &str, run: &str, pattern: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        assert!(shell(folder.path(), build).status().unwrap().success(), "{build}");
        let tracer = Tracer::new(NodeId::numbered(1), pattern.to_owned());
        let mut command = shell(folder.path(), run);
        let exit = tracer.follow(&mut command).unwrap();
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self {
            tracer,
            child,
            output,
            exit,
            _folder: folder,
        }
    }

    fn line(&mut self) -> String {
        self.output.next().expect("another line").unwrap()
    }

    fn send(&mut self) {
        self.child.stdin.as_ref().unwrap().write_all(b"\n").unwrap();
    }

    fn functions(&self) -> Result<Vec<(Function, bool)>, String> {
        functions([&self.tracer].into_iter())
    }

    fn has_run(&self, name: &str) -> Option<bool> {
        let mut all = self.functions().unwrap().into_iter();
        all.find(|(function, _)| function.name == name).map(|it| it.1)
    }

    /// Each line of input makes the program call `name` on a new thread, and print the number of that call afterwards.
    /// Holds the first call, and checks that the second overtakes it.
    fn check_overtaking(mut self, name: &str, place: Option<&str>) {
        assert_eq!(self.line(), "ready");
        assert_eq!(self.has_run(name), Some(false), "{:?}", self.functions());
        let latch = Latch::new(
            HoldPoint::Function {
                name: name.to_owned(),
            },
            false,
        );
        let _watch = self.tracer.watch(&latch);
        self.send();
        until("the hold", || latch.caught.get().is_some());
        let function = latch.caught.get().unwrap().function.as_ref().unwrap();
        assert_eq!(function.place().as_deref(), place);
        self.send();
        assert_eq!(self.line(), "2");
        latch.release();
        assert_eq!(self.line(), "1");
        assert_eq!(self.has_run(name), Some(true));
        assert_eq!(self.finish().code(), Some(0));
    }

    fn finish(mut self) -> ExitStatus {
        drop(self.child.stdin.take());
        self.exit.recv().unwrap()
    }
}

const LIBRARY: &str = "void store_append(long call) { __asm__ volatile(\"\"); }\n";
const C: &str = r#"#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
void store_append(long call);
static void (*append)(long);
static void *work(void *call) { append((long)call); dprintf(1, "%ld\n", (long)call); return 0; }
int main(void) {
#ifdef LATE
    append = dlsym(dlopen("./libstore.so", RTLD_NOW), "store_append");
#else
    append = store_append;
#endif
    dprintf(1, "ready\n");
    pthread_t thread;
    for (long call = 1; getchar() != EOF; call++) pthread_create(&thread, 0, work, (void *)call);
}"#;
const C_FILES: [(&str, &str); 2] = [("a.c", C), ("store.c", LIBRARY)];

#[test]
fn c_thread_is_held_in_a_program_or_a_library_behind_a_wrapper() {
    let library = "cc -g -shared -fPIC store.c -o libstore.so";
    for build in [
        "cc -g -pthread a.c store.c".to_owned(),
        "cc -g -no-pie -pthread a.c store.c".to_owned(),
        format!("{library} && cc -s -pthread a.c -L. -lstore -Wl,-rpath,."),
        format!("{library} && cc -s -DLATE -pthread a.c -ldl"),
    ] {
        Traced::start(&C_FILES, &build, "./a.out; exit $?", "store_")
            .check_overtaking("store_append", Some("store.c:1"));
    }
}

#[test]
fn rust_thread_is_held_without_debug_information() {
    let source = r#"fn main() {
    println!("ready");
    for (call, _) in (1..).zip(std::io::stdin().lines()) { std::thread::spawn(move || append(call)); }
}
#[inline(never)] fn append(call: u32) { println!("{call}") }"#;
    Traced::start(
        &[("store.rs", source)],
        "rustc -O store.rs",
        "exec ./store",
        "store::",
    )
    .check_overtaking("store::append", None);
}

#[test]
#[ignore = "needs go"]
fn goroutine_is_held_while_garbage_is_collected() {
    let source = r#"package main
import ("bufio"; "fmt"; "os"; "runtime")
//go:noinline
func save(call int) { fmt.Println(call) }
func main() {
    fmt.Println("ready")
    for input, call := bufio.NewScanner(os.Stdin), 1; input.Scan(); call++ {
        for i := 0; i < 5; i++ { runtime.GC() }
        go save(call)
    }
}"#;
    for (flags, run) in [
        ("-ldflags='-s -w'", "GOMAXPROCS=1 ./a"),
        ("-buildmode=pie", "./a"),
    ] {
        Traced::start(
            &[("a.go", source)],
            &format!("go build {flags} a.go"),
            run,
            "main.",
        )
        .check_overtaking("main.save", Some("a.go:4"));
    }
}

#[test]
fn forked_child_survives_the_breakpoints_that_it_inherits() {
    let source = "#include <sys/wait.h>\n#include <unistd.h>\nint store_code(void) { return 7; }
int main(void) { int status; if (!fork()) return store_code(); wait(&status); return WEXITSTATUS(status) + store_code(); }";
    let traced = Traced::start(&[("a.c", source)], "cc a.c", "exec ./a.out", "store_");
    assert_eq!(traced.finish().code(), Some(14));
}

#[test]
fn own_traps_and_crashes_kill_the_program_as_without_a_tracer() {
    for (body, signal) in [
        ("__asm__(\"int3\");", libc::SIGTRAP),
        ("raise(SIGTRAP);", libc::SIGTRAP),
        ("*(volatile int *)0 = 1;", libc::SIGSEGV),
    ] {
        let source = format!("#include <signal.h>\nint main(void) {{ {body} }}");
        let traced = Traced::start(&[("a.c", &source)], "cc a.c", "ulimit -c 0; exec ./a.out", "main");
        assert_eq!(traced.finish().signal(), Some(signal), "{body}");
    }
}

#[test]
fn paused_program_stays_paused_until_it_is_continued() {
    let mut traced = Traced::start(&C_FILES, "cc -pthread a.c store.c", "exec ./a.out", "store_");
    assert_eq!(traced.line(), "ready");
    let id = Pid::from_raw(traced.child.id().cast_signed());
    kill(id, Signal::SIGSTOP).unwrap();
    until("the pause", || traced.tracer.has_paused_thread() == Some(true));
    traced.send();
    // No event shows that a thread has not run, so wait long enough that it would have run without the pause.
    std::thread::sleep(Duration::from_millis(200));
    assert_eq!(traced.has_run("store_append"), Some(false));
    kill(id, Signal::SIGCONT).unwrap();
    assert_eq!(traced.line(), "1");
    assert_eq!(traced.tracer.has_paused_thread(), Some(false));
    assert_eq!(traced.finish().code(), Some(0));
}

#[test]
fn program_dies_with_its_tracer() {
    let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
    let (id, _input) = (child.id().cast_signed(), child.stdin.take());
    std::thread::spawn(move || Tracee(id).seize(OPTIONS))
        .join()
        .unwrap()
        .unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
}

#[test]
fn missing_program_is_an_error_of_its_start() {
    let mut command = Command::new("/nonexistent/program");
    let exit = Tracer::new(NodeId::numbered(1), "*".to_owned())
        .follow(&mut command)
        .unwrap();
    assert_eq!(command.spawn().unwrap_err().kind(), io::ErrorKind::NotFound);
    assert!(exit.recv().is_err());
}

#[test]
fn program_without_points_says_why() {
    let python = "exec python3 -c 'print(\"ready\", flush=True); import sys; sys.stdin.read()'";
    for (build, run, pattern, reason) in [
        (
            "cc -s -pthread a.c store.c",
            "./a.out; true",
            "store_",
            "a.out has no symbols",
        ),
        (
            "cc -pthread a.c store.c",
            "./a.out; true",
            "raft",
            "no function of a.out matches `raft`",
        ),
        ("true", python, "*", "is an interpreter"),
    ] {
        let mut traced = Traced::start(&C_FILES, build, run, pattern);
        assert_eq!(traced.line(), "ready");
        let why = traced.functions().unwrap_err();
        assert!(why.contains(reason) && !why.contains("sh "), "{why}");
        traced.finish();
    }
}

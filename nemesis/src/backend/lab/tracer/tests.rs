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
    folder: tempfile::TempDir,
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
        thread::sleep(Duration::from_millis(2));
    }
}

impl Traced {
    fn start(files: &[(&str, &str)], build: &str, run: &str, pattern: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        assert!(shell(folder.path(), build).status().unwrap().success(), "{build}");
        let tracer = Tracer::new(NodeId::numbered(1), Some(pattern.to_owned()), true);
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
            folder,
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
        let latch = latch_of(name);
        let _watch = self.tracer.watch(&latch).unwrap();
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

/// `main` calls `PREPARE` and loads a library. Then a forked child and the parent each call a function for the first time.
const SELF_MODIFYING: &str = r#"#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>
extern char _init, etext;
static char *text;
static long size;
int store_child(void) { return 3; }
int store_parent(void) { return 4; }
static int (*in_child)(void) = store_child;
static void replace(char *copy) { if (mremap(copy, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, text) != text) _exit(99); }
static char *copy(int flags, int file) {
    char *copy = memcpy(mmap(0, size, PROT_READ | PROT_WRITE, flags, file, 0), text, size);
    if (mprotect(copy, size, PROT_READ | PROT_EXEC)) _exit(99);
    return copy;
}
void anonymous(void) { replace(copy(MAP_PRIVATE | MAP_ANONYMOUS, -1)); }
void writable(void) { if (mprotect(text, size, PROT_READ | PROT_WRITE | PROT_EXEC)) _exit(99); }
void shared(void) { int file = memfd_create("code", 0); ftruncate(file, size); replace(copy(MAP_SHARED, file)); }
void elsewhere(void) { in_child = (void *)(copy(MAP_PRIVATE | MAP_ANONYMOUS, -1) + ((char *)store_child - text)); }
int main(void) {
    text = (char *)((long)&_init & ~4095L);
    size = (&etext - text + 4095) & ~4095L;
    PREPARE();
    dlopen("libm.so.6", RTLD_NOW);
    int status;
    if (!fork()) return in_child();
    wait(&status);
    return WEXITSTATUS(status) + store_parent();
}"#;

fn self_modifying(prepare: &str) -> Traced {
    let build = format!("cc -DPREPARE={prepare} a.c -ldl");
    Traced::start(&[("a.c", SELF_MODIFYING)], &build, "./a.out; exit $?", "store_")
}

#[test]
fn program_survives_moving_its_code_or_making_it_writable() {
    for prepare in ["anonymous", "writable"] {
        let traced = self_modifying(prepare);
        let tracer = Arc::clone(&traced.tracer);
        assert_eq!(traced.finish().code(), Some(7), "{prepare}");
        assert!(
            functions([&tracer].into_iter()).unwrap().iter().all(|it| it.1),
            "{prepare}"
        );
    }
}

#[test]
fn breakpoint_that_cannot_be_removed_ends_the_whole_node_and_is_reported() {
    for prepare in ["shared", "elsewhere"] {
        let traced = self_modifying(prepare);
        let tracer = Arc::clone(&traced.tracer);
        assert_eq!(traced.finish().signal(), Some(libc::SIGKILL), "{prepare}");
        assert!(tracer.has_killed(), "{prepare}");
    }
}

/// Makes pwrite(2) fail in the calling thread and in those that it starts, as a write to code does on a strict kernel.
fn forbid_pwrite() {
    let step = |code: u32, jf, k| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ, 1, libc::SYS_pwrite64 as u32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::EIO as u32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog {
        len: 4,
        filter: steps.as_mut_ptr(),
    };
    nix::sys::prctl::set_no_new_privs().unwrap();
    // SAFETY: the kernel reads `program` and its steps during the call.
    let result = unsafe {
        libc::prctl(
            libc::PR_SET_SECCOMP,
            libc::SECCOMP_MODE_FILTER,
            &raw const program,
        )
    };
    assert_eq!(result, 0);
}

fn latch_of(name: &str) -> Arc<Latch> {
    Latch::new(HoldPoint::EachFunction, false, [name.to_owned()].into())
}

#[test]
fn hold_is_armed_by_the_tracing_thread() {
    let mut traced = Traced::start(&C_FILES, "cc -pthread a.c store.c", "exec ./a.out", "store_");
    assert_eq!(traced.line(), "ready");
    // The first call removes the breakpoint, so the hold must set it again.
    traced.send();
    assert_eq!(traced.line(), "1");
    let (latch, tracer) = (latch_of("store_append"), &traced.tracer);
    let arm = || {
        forbid_pwrite();
        tracer.watch(&latch).unwrap()
    };
    let _watch = thread::scope(|scope| scope.spawn(arm).join().unwrap());
    traced.send();
    until("the hold", || latch.caught.get().is_some());
    latch.release();
    assert_eq!(traced.finish().code(), Some(0));
}

#[test]
fn failed_write_of_a_breakpoint_is_reported() {
    let built = Traced::start(&C_FILES, "cc -pthread a.c store.c", "true", "store_");
    let run = format!("exec {}/a.out", built.folder.path().display());
    let start = || {
        forbid_pwrite();
        Traced::start(&[], "true", &run, "store_")
    };
    let mut traced = thread::scope(|scope| scope.spawn(start).join().unwrap());
    assert_eq!(traced.line(), "ready");
    let refused = traced.tracer.watch(&latch_of("store_append")).err();
    for why in [refused, traced.functions().err()] {
        assert!(
            why.as_ref()
                .is_some_and(|it| it.contains("cannot write a breakpoint")),
            "{why:?}"
        );
    }
    assert_eq!(traced.finish().code(), Some(0));
}

#[test]
fn pattern_selects_the_same_functions_in_both_rust_manglings() {
    let source = r#"pub struct Log<T>(T);
impl<T> Log<T> { #[inline(never)] fn append(&self) { (|| ())() } }
mod reads { impl<T> super::Log<T> { #[inline(never)] pub fn get(&self) {} } }
fn main() { let log = Log(1_u8); log.append(); log.get(); println!("ready"); std::io::stdin().lines().count(); }"#;
    for (pattern, expected) in [
        (
            "store::Log::append",
            &["store::Log::append", "store::Log::append::{closure}"][..],
        ),
        (
            "<store::Log<u8>>::append::{closure#0}",
            &["store::Log::append::{closure}"],
        ),
        ("store::reads::", &["store::Log::get"]),
    ] {
        // Without the flag, the compiler uses its default. Stable releases cannot ask for the legacy mangling.
        for flags in ["", "-C symbol-mangling-version=v0"] {
            let build = format!("rustc {flags} store.rs");
            let mut traced = Traced::start(&[("store.rs", source)], &build, "exec ./store", pattern);
            assert_eq!(traced.line(), "ready");
            let found = traced.functions().unwrap().into_iter();
            let found = Vec::from_iter(found.map(|(it, _)| crate::symbols::plain_name(&it.name)));
            assert_eq!(found, expected, "{pattern} {flags}");
            traced.finish();
        }
    }
}

/// The program stands in for Go's and BoringSSL's FIPS modules, by their symbols.
#[test]
fn code_of_a_fips_module_gets_no_breakpoint() {
    let source = r#"#include <stdio.h>
int go(void) __asm__("\"crypto/internal/fips140/sha256.block\"");
int go(void) { return 1; }
void BORINGSSL_bcm_text_start(void) {}
int boring(void) { return 2; }
void BORINGSSL_bcm_text_end(void) {}
int other(void) { return 3; }
int main(void) {
    for (int (**it)(void) = (int (*[])(void)){go, boring, other, 0}; *it; it++) printf("%d", *(unsigned char *)*it == 0xcc);
    puts("");
}"#;
    let mut traced = Traced::start(&[("a.c", source)], "cc a.c", "exec ./a.out", "*");
    assert_eq!(traced.line(), "001");
    traced.finish();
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
        let tracer = Arc::clone(&traced.tracer);
        assert_eq!(traced.finish().signal(), Some(signal), "{body}");
        assert!(!tracer.has_killed(), "{body}");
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
    thread::sleep(Duration::from_millis(200));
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
    thread::spawn(move || Tracee(id).seize(OPTIONS))
        .join()
        .unwrap()
        .unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
}

#[test]
fn missing_program_is_an_error_of_its_start() {
    let mut command = Command::new("/nonexistent/program");
    let exit = Tracer::new(NodeId::numbered(1), Some("*".to_owned()), true)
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

/// For each line of input, prints what each clock function returns in itself and in a child, and then waits for 50 ms in
/// each way that has an absolute deadline. It exits with 1 if a wait ends early.
const CLOCKS: &str = r#"#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
static long nanos(clockid_t id) { struct timespec t; clock_gettime(id, &t); return t.tv_sec * 1000000000 + t.tv_nsec; }
static void wait_in(int way) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    static pthread_cond_t never = PTHREAD_COND_INITIALIZER;
    long began = nanos(CLOCK_MONOTONIC), end = nanos(CLOCK_REALTIME) + 50000000, count;
    struct itimerspec timer = {.it_value = {end / 1000000000, end % 1000000000}};
    int file = timerfd_create(CLOCK_REALTIME, 0);
    pthread_mutex_lock(&lock);
    if (way == 0) while (!pthread_cond_timedwait(&never, &lock, &timer.it_value)) {}
    if (way == 1) while (clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, &timer.it_value, 0)) {}
    if (way == 2 && (timerfd_settime(file, TFD_TIMER_ABSTIME, &timer, 0) || read(file, &count, 8) < 0)) exit(2);
    if (way == 3) {
        timer_t id;
        sigset_t alarm;
        sigemptyset(&alarm), sigaddset(&alarm, SIGALRM), sigprocmask(SIG_BLOCK, &alarm, 0);
        if (timer_create(CLOCK_REALTIME, 0, &id) || timer_settime(id, TIMER_ABSTIME, &timer, 0)) exit(2);
        while (sigwaitinfo(&alarm, 0) < 0) {}
    }
    pthread_mutex_unlock(&lock);
    if (nanos(CLOCK_MONOTONIC) - began < 40000000) exit(1);
}
int main(void) {
    while (getchar() != EOF) {
        if (!fork()) return dprintf(1, "%ld\n", nanos(CLOCK_REALTIME) / 1000000000), _exit(0), 0;
        wait(0);
        struct timeval day;
        gettimeofday(&day, 0);
        dprintf(1, "%ld\n%ld\n", (long)day.tv_sec, (long)time(0));
        struct timespec raw;
        syscall(SYS_clock_gettime, CLOCK_REALTIME, &raw);
        dprintf(1, "%ld\n", (long)raw.tv_sec);
        if (system("date +%s")) return 3;
        for (int way = 0; way < 4; way++) wait_in(way);
        dprintf(1, "waited\n");
    }
}
"#;

#[test]
fn clock_jumps_in_every_function_and_child_and_deadlines_follow() {
    let mut traced = Traced::start(
        &[("main.c", CLOCKS)],
        "cc -pthread main.c -lrt",
        "exec ./a.out",
        "nothing",
    );
    for offset in [0, 86_400, -86_400, 0] {
        let (is_set, seen) = traced.tracer.set_clock(Some(ClockFault::Jump {
            offset_ms: offset * 1000,
        }));
        assert!(is_set, "{seen}");
        // `time` may lag by a tick.
        let earliest = true_time() / 1_000_000_000 - 1;
        traced.send();
        for _ in 0..5 {
            let shown = traced.line().parse::<i64>().unwrap() - offset;
            assert!(
                (earliest..=true_time() / 1_000_000_000).contains(&shown),
                "{offset}: {shown}"
            );
        }
        assert_eq!(traced.line(), "waited");
    }
    assert_eq!(traced.finish().code(), Some(0));
    assert!(crate::backend::linux::vdso::can_shift_clocks());
}

#[test]
fn wait_in_progress_ends_when_the_clock_jumps_past_its_deadline() {
    let source = r#"#include <semaphore.h>
        #include <stdio.h>
        #include <time.h>
        int main(void) {
            sem_t never;
            struct timespec end = {time(0) + 3600, 0};
            sem_init(&never, 0, 0);
            dprintf(1, "waiting\n");
            sem_timedwait(&never, &end);
            dprintf(1, "%s\n", time(0) >= end.tv_sec ? "due" : "early");
        }"#;
    let mut traced = Traced::start(
        &[("main.c", source)],
        "cc -pthread main.c",
        "exec ./a.out",
        "nothing",
    );
    assert_eq!(traced.line(), "waiting");
    let futex = format!("{} ", libc::SYS_futex);
    let call = format!("/proc/{}/syscall", traced.child.id());
    until("the wait", || {
        std::fs::read_to_string(&call).is_ok_and(|it| it.starts_with(&futex))
    });
    for offset_ms in [60_000, 7_200_000] {
        assert!(traced.tracer.set_clock(Some(ClockFault::Jump { offset_ms })).0);
    }
    assert_eq!(traced.line(), "due");
    assert_eq!(traced.finish().code(), Some(0));
}

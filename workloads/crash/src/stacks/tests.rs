use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nemesis::NodeId;
use nemesis::backend::lab::NodeSpec;

use super::stack::Frame;
use super::*;
use nemesis::backend::lab::Launch;

/// The counterparts of the last call of `first`.
fn counterparts(first: &str, second: &str) -> Vec<usize> {
    matcher(first, second).counterparts(first.matches(' ').count())
}

/// Each call is `PATH:DETAIL`, or `PATH:<FORMER` for a rename.
fn matcher(first: &str, second: &str) -> Matcher {
    let [first, second] = [first, second].map(|text| {
        Vec::from_iter(text.split(' ').map(|word| {
            let (path, detail) = word.split_once(':').unwrap_or((word, ""));
            Call {
                node: 0,
                verb: "write",
                path: path.into(),
                detail: detail.replace('<', "from "),
                has_caller: true,
            }
        }))
    });
    Matcher::new(first, second)
}

#[test]
fn call_has_one_counterpart_only_after_an_equal_history() {
    assert_eq!(counterparts("t/x_1 t/q", "t/k t/_9 t/z"), [1]);
    assert_eq!(counterparts("log:1 db:1 db:2", "db:1 log:1 db:2 db:3"), [2]);
    assert_eq!(counterparts("db:1 db:2", "db:7 db:2 log db:3"), [0, 1, 3]);
    assert_eq!(counterparts("d/ab/x", "log d/cd/y d/ab/z"), [1, 2]);
}

#[test]
fn temporary_file_is_ambiguous_if_it_gets_another_name() {
    let of_first = |second| matcher("t1 a:<t1 t2 b:<t2", second).counterparts(0);
    assert_eq!(of_first("t3 a:<t3 t4 b:<t4"), [0]);
    assert_eq!(of_first("t3 b:<t3 t4 a:<t4"), [0, 2]);
}

#[test]
fn call_beyond_the_second_recording_has_no_counterpart() {
    assert!(counterparts("db:1 db:2", "db:1").is_empty());
    assert!(counterparts("db index", "db db").is_empty());
}

#[test]
fn ambiguous_call_keeps_shared_frames_and_has_no_site() {
    let [one, other] = [2, 3].map(|line| {
        let frames =
            [("save", 1), ("main", line)].map(|(name, line)| Frame::in_source(Some(name), "a.c", line));
        Stack::new("a", frames.into(), &[])
    });
    assert_ne!(one.site(), other.site());
    let shared = one.shared_with(&other).expect("one process");
    assert_eq!(shared.lines("rename"), ["renamed in save (a.c:1), by a"]);
    assert_eq!(shared.site(), None);
}

#[test]
fn call_site_follows_its_statement_and_not_its_line() {
    let site = |source: &str, line| {
        let mut frame = Frame::in_source(Some("db::save"), "a.c", line);
        frame.statement = symbols::statement(source, &frame);
        Stack::new("a", vec![frame], &[]).call_site("log").name
    };
    let save = "void save() {\n  put(a);\n  put(b);\n  put(a);\n}\n";
    let sites = [2, 3, 4].map(|line| site(save, line));
    assert!(
        sites[0].starts_with("save#") && sites[0] != sites[1] && sites[0] != sites[2],
        "{sites:?}"
    );
    let moved = format!("void load() {{\n  put(a);\n}}\n{save}");
    assert_eq!([5, 6, 7].map(|line| site(&moved, line)), sites);
}

/// The stack of a program that prints its thread's id and then reads its input, which stands in for a disk.
fn stack_of(file: &str, source: &str, build: &str, run: &str) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let dir = folder.path();
    fs::write(dir.join(file), source).expect("written");
    assert!(
        Command::new("sh")
            .args(["-c", build])
            .current_dir(dir)
            .status()
            .expect("sh")
            .success()
    );
    let program = Launch::new("sh".into(), vec!["-c".into(), run.into()], Vec::new());
    let mut node = NodeSpec::new(NodeId::numbered(1), dir.into(), program);
    let tracer = Tracer::new().expect("a tracer");
    tracer.wrap(&mut node);
    let node = node.main().clone();
    let mut command = Command::new(node.program);
    command.args(node.args).envs(node.env).current_dir(dir);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("starts");
    let line = BufReader::new(child.stdout.as_mut().expect("piped"))
        .lines()
        .next();
    let thread: u32 = line.expect("a line").expect("read").parse().expect("an id");
    let reading = format!("{} 0x0 ", nix::libc::SYS_read);
    while !fs::read_to_string(format!("/proc/{thread}/syscall"))
        .expect("alive")
        .starts_with(&reading)
    {
        std::thread::sleep(Duration::from_millis(5));
    }
    tracer.sample(thread);
    child.wait().expect("exits");
    let stack = tracer.stacks([(0, Instant::now())].into_iter()).0.remove(0);
    stack
        .map(|stack| stack.lines("write").join("\n"))
        .unwrap_or_default()
}

const C: &str = r#"#include <stdio.h>
#include <unistd.h>
void exported(void) {}
static void save(void) { getchar();
}
int main(void) {
    dprintf(1, "%d\n", getpid());
    save();
}"#;

#[test]
fn c_frames_have_the_line_of_the_call() {
    for build in ["cc -g a.c", "cc -g -no-pie a.c"] {
        assert_eq!(
            stack_of("a.c", C, build, "./a.out"),
            "written in save (a.c:4), by a.out\n  called from main (a.c:8)"
        );
    }
}

#[test]
#[ignore = "needs binutils"]
fn lines_come_from_a_separate_compressed_debug_file() {
    let build = "cc -g a.c && objcopy --only-keep-debug --compress-debug-sections=zlib a.out a.debug \
                 && objcopy --strip-all --add-gnu-debuglink=a.debug a.out";
    let stack = stack_of("a.c", C, build, "./a.out");
    assert!(stack.starts_with("written in save (a.c:4)"), "{stack}");
}

#[test]
fn inlined_function_has_its_own_frame() {
    let source = C.replace("static void", "static inline __attribute__((always_inline)) void");
    assert_eq!(
        stack_of("a.c", &source, "cc -g a.c", "./a.out"),
        "written in save (a.c:4), by a.out\n  called from main (a.c:8)"
    );
}

#[test]
#[ignore = "needs g++"]
fn cpp_frames_have_the_names_that_released_signatures_hash() {
    let source = C
        .replace("static void", "static inline __attribute__((always_inline)) void")
        .replace("int main(void)", "template <class T> int run()")
        + "\nint main() { return run<long>(); }";
    assert_eq!(
        stack_of("a.cc", &source, "c++ -g a.cc", "./a.out"),
        "written in a.cc:4, by a.out\n  called from int run<long> (a.cc:8)\n  called from main (a.cc:10)"
    );
}

#[test]
fn stripped_function_gets_its_offset_and_not_the_nearest_symbol() {
    let stack = stack_of("a.c", C, "cc -s -rdynamic a.c", "./a.out");
    assert!(
        stack.starts_with("written in a.out+0x") && stack.contains("from main (a.out+0x"),
        "{stack}"
    );
}

#[test]
fn shell_has_no_frames() {
    assert_eq!(stack_of("a", "", "", "echo $$; read line"), "written by sh");
}

#[test]
fn rust_frames_omit_the_standard_library() {
    let source = "fn main() {\nprintln!(\"{}\", std::process::id());\nstd::io::stdin().lines().next();\n}";
    let stack = stack_of("a.rs", source, "rustc -g a.rs", "./a");
    assert!(stack.starts_with("written in a::main (a.rs:3), by a"), "{stack}");
}

#[test]
#[ignore = "needs go"]
fn stripped_go_program_has_lines_and_inlined_calls() {
    let source = r#"package main
import ("os"; "runtime"; "syscall")
var buffer = make([]byte, 1)
func save() { os.Stdin.Read(buffer) }
func main() {
    runtime.LockOSThread(); println(syscall.Gettid())
    save()
}"#;
    assert_eq!(
        stack_of("a.go", source, "go build -ldflags='-s -w' a.go", "./a 2>&1"),
        "written in main.save (a.go:4), by a\n  called from main.main (a.go:7)"
    );
}

#[test]
fn python_frames_are_those_of_the_calling_thread_after_a_fork() {
    let source = "import os, threading
def save():
    print(threading.get_native_id(), flush=True)
    os.read(0, 1)
os.wait() if os.fork() else threading.Thread(target=save).start()";
    assert_eq!(
        stack_of("a.py", source, "", "python3 a.py"),
        "written in save (a.py:4), by python3"
    );
}

//! Finds the function in which native code crashed, from the backtrace in its log.

use regex_lite::Regex;

/// A line that announces a crash.
const CRASH: &str =
    r"Segmentation fault|Bus error|SIG(SEGV|BUS|ILL|FPE|ABRT)|ERROR: \w+Sanitizer|(got|by) signal";
/// A frame of gdb or a sanitizer, of glibc's `backtrace`, and of glog. The function's name may be empty.
const FRAME: &str = r"^\s*#\d+ +0x\w+ *(?:in )?(?:void |bool |int )?((?:\(anonymous namespace\)|[\w:~])*)|^#\d+ +(?:<signal|([\w:~]+) \(.*\) at )|\((\w*)\+0x\w+\) ?\[|^\s+@ +0x\w+ +(?:\d+ +)?([\w:~]*)";
/// The frame through which the kernel calls a signal handler. It has no symbol, so some tools name its neighbour.
const TRAMPOLINE: &str =
    r"restore_rt|sigaction|sigreturn|killpg|funlockfile|signal handler called|lib(c|pthread)[.-]\S*\(\+0x";
/// The libraries of the runtime.
const LIBRARIES: &str = r"\blib(c|pthread|stdc\+\+|gcc_s|[at]san)[.-]|sysdeps/|sanitizer_common/";
/// The functions of the runtime, and those that report a crash.
const PLUMBING: &str = r"(?i)^(__|std::|_ZN?St|google::)|^(|_start|abort|raise|gsignal|pthread_kill|malloc|free|mem(cpy|move|set|cmp)|str(len|cmp|cpy))$|(back|stack)_?trace|assert|panic|fatal|(sig|crash)\w*(handler|_cb)|handle_?sig";
/// How many lines of a crash report are searched for frames.
const MOST_LINES: usize = 200;

/// A crash of native code.
pub(super) struct NativeCrash<'a> {
    /// The line that announces it.
    pub(super) line: Option<&'a str>,
    /// Its innermost function outside the runtime and the signal handler.
    pub(super) frame: String,
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

impl<'a> NativeCrash<'a> {
    /// Reads the backtrace after the line `fatal`, or else after the announcement of a crash, or else at the log's end.
    pub(super) fn of(log: &'a str, fatal: Option<&'a str>) -> Option<Self> {
        let (crash, frame) = (regex(CRASH), regex(FRAME));
        let lines = Vec::from_iter(log.lines());
        let announced = match fatal {
            Some(fatal) => {
                let head = &fatal[..fatal.floor_char_boundary(100)];
                lines.iter().rposition(|line| line.contains(head))
            }
            None => {
                let last_frame = lines.iter().rposition(|line| frame.is_match(line))?;
                lines[..last_frame].iter().rposition(|line| crash.is_match(line))
            }
        };
        let trailing = lines.iter().rev().take_while(|line| frame.is_match(line));
        let report = &lines[announced.unwrap_or(lines.len() - trailing.count())..];
        // Blank lines separate the stacks of different threads.
        let mut stacks = report[..report.len().min(MOST_LINES)].split(|line| line.is_empty());
        Some(Self {
            line: fatal.or(announced.map(|at| lines[at])),
            frame: stacks.find_map(|stack| innermost(stack, &frame))?,
        })
    }
}

fn innermost(stack: &[&str], frame: &Regex) -> Option<String> {
    let (trampoline, libraries, plumbing) = (regex(TRAMPOLINE), regex(LIBRARIES), regex(PLUMBING));
    let own = |line: &&str| {
        let name = frame.captures(line)?.iter().skip(1).flatten().next()?.as_str();
        let is_own = !libraries.is_match(line) && !trampoline.is_match(line) && !plumbing.is_match(name);
        is_own.then(|| name.replace("(anonymous namespace)::", ""))
    };
    let mut interrupted = stack.iter().skip_while(|line| !trampoline.is_match(line));
    interrupted.find_map(own).or_else(|| stack.iter().find_map(own))
}

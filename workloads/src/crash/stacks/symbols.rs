//! Names the addresses of a program or library, with Go's line table or with binutils.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::process::Command;

use super::elf::{Elf, hex};
use super::go::LineTable;
use super::stack::Frame;
use super::unwind::function_at;

/// The frames at each of the `addresses` in `module`. One address has several if calls were inlined.
pub(super) fn resolve(module: &str, addresses: &BTreeSet<u64>) -> BTreeMap<u64, Vec<Frame>> {
    let file = std::fs::read(module).unwrap_or_default();
    let Some(elf) = Elf::parse(&file) else {
        return BTreeMap::new();
    };
    let mut resolved = named(module, &elf, addresses);
    for (address, frames) in &mut resolved {
        let position = function_at(&elf, *address)
            .map(|code| format!("{} of {}", address - code.start, code.end - code.start));
        for frame in frames.iter_mut().filter(|frame| !frame.is_runtime()) {
            let source = frame
                .file
                .as_ref()
                .and_then(|file| std::fs::read_to_string(file).ok());
            frame.statement = source.and_then(|source| statement(&source, frame));
            frame.position = frame.position.take().or(position.clone());
        }
    }
    resolved
}

/// Identifies a frame's line in `source` without its line number. The result is the number of identical lines earlier
/// in the same function, followed by the line's text.
pub(super) fn statement(source: &str, frame: &Frame) -> Option<String> {
    let lines = Vec::from_iter(source.lines());
    let (line, earlier) = lines.get(..frame.line? as usize)?.split_last()?;
    let name = frame
        .function
        .as_deref()
        .and_then(|it| it.rsplit([':', '.']).next());
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let is_header =
        |other: &str| indentation(other) < indentation(line) && name.is_some_and(|name| other.contains(name));
    let body = earlier.iter().rev().take_while(|other| !is_header(other));
    let equal = body.filter(|other| other.trim() == line.trim()).count();
    Some(format!("{equal} {}", line.trim()))
}

fn named(module: &str, elf: &Elf<'_>, addresses: &BTreeSet<u64>) -> BTreeMap<u64, Vec<Frame>> {
    let go = LineTable::find(elf);
    let mut resolved = BTreeMap::from_iter(
        addresses
            .iter()
            .filter_map(|it| Some((*it, go.as_ref()?.frames(*it)?))),
    );
    let others = Vec::from_iter(addresses.iter().copied().filter(|it| !resolved.contains_key(it)));
    if others.is_empty() {
        return resolved;
    }
    let mut command = Command::new("addr2line");
    command
        .args(["-aCfi", "-e", module])
        .args(others.iter().map(|it| format!("{it:#x}")));
    let (mut lines, mut symbols) = (source_lines(&output(&mut command)), None);
    for address in others {
        let frames = lines.remove(&address).unwrap_or_else(|| {
            // addr2line gives the nearest symbol, which in stripped code is another function.
            let symbols = symbols.get_or_insert_with(|| functions(module));
            let symbol = symbols.iter().find(|(code, _)| code.contains(&address));
            vec![Frame {
                function: symbol.map(|(_, name)| without_parameters(name).to_owned()),
                module: Some(module.to_owned()),
                offset: Some(address),
                ..Frame::default()
            }]
        });
        resolved.insert(address, frames);
    }
    resolved
}

/// What a tool prints; nothing if it is not installed.
pub(super) fn output(command: &mut Command) -> String {
    let output = command.env("LC_ALL", "C").env_remove("DEBUGINFOD_URLS").output();
    String::from_utf8_lossy(&output.map(|it| it.stdout).unwrap_or_default()).into_owned()
}

/// Reads addr2line's output: an address, then a function and a `FILE:LINE` for each frame. Keeps what has lines.
pub(super) fn source_lines(text: &str) -> BTreeMap<u64, Vec<Frame>> {
    let frame = |pair: &[&str]| {
        let (file, line) = pair.get(1)?.split(" (discriminator").next()?.rsplit_once(':')?;
        let function = Some(without_parameters(pair[0])).filter(|name| *name != "??");
        Some(Frame::in_source(
            function,
            file,
            line.parse().ok().filter(|line| *line > 0)?,
        ))
    };
    let entries = text.split("\n0x").filter_map(|entry| {
        let lines = Vec::from_iter(entry.lines());
        let (address, pairs) = lines.split_first()?;
        let mut frames: Vec<Frame> = pairs.chunks(2).map(frame).collect::<Option<_>>()?;
        // Except in C, addr2line gives an inlined static function the name of the symbol that contains it.
        if let [inner, .., outer] = &mut frames[..]
            && inner.function == outer.function
            && inner.file.as_ref().is_some_and(|file| !file.ends_with(".c"))
        {
            inner.function = None;
        }
        Some((hex(address)?, frames))
    });
    entries.collect()
}

/// The addresses and name of each symbol that has a size.
fn functions(module: &str) -> Vec<(Range<u64>, String)> {
    let tables =
        ["-CSp", "-CSpD"].map(|flags| output(Command::new("nm").args([flags, "--defined-only", module])));
    let symbols = tables.iter().flat_map(|table| table.lines()).filter_map(|line| {
        let [start, size, "T" | "t" | "W", name] = Vec::from_iter(line.splitn(4, ' '))[..] else {
            return None;
        };
        let start = hex(start)?;
        Some((
            start..start.checked_add(hex(size)?)?,
            name.split('@').next()?.to_owned(),
        ))
    });
    symbols.collect()
}

/// A demangled name without its list of parameters.
fn without_parameters(name: &str) -> &str {
    let name = name
        .split(" [clone ")
        .next()
        .unwrap_or(name)
        .trim_end_matches(" const");
    let mut depth = 0;
    let start = name.rfind(|c| {
        depth += i32::from(c == ')') - i32::from(c == '(');
        depth == 0
    });
    start
        .filter(|_| name.ends_with(')'))
        .map_or(name, |start| &name[..start])
}

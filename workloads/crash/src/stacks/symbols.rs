//! Turns the addresses of a program or library into frames.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use nemesis::symbols::{self, Symbols};

use super::stack::Frame;
use super::unwind::function_at;

/// The frames at each of the `addresses` in `module`. One address has several if calls were inlined.
pub(super) fn resolve(module: &str, addresses: &BTreeSet<u64>) -> BTreeMap<u64, Vec<Frame>> {
    let all = |symbols: &Symbols<'_>| {
        addresses
            .iter()
            .map(|it| (*it, frames(module, symbols, *it)))
            .collect()
    };
    symbols::read(Path::new(module), all).unwrap_or_default()
}

fn frames(module: &str, symbols: &Symbols<'_>, address: u64) -> Vec<Frame> {
    let mut frames = Vec::from_iter(symbols.locations(address).into_iter().map(|it| Frame {
        position: it.offset.map(|offset| offset.to_string()),
        ..Frame::in_source(it.function.as_deref(), &it.file, it.line)
    }));
    if frames.is_empty() {
        frames.push(Frame {
            function: symbols.function_at(address),
            module: Some(module.to_owned()),
            offset: Some(address),
            ..Frame::default()
        });
    }
    let position = function_at(symbols.elf, address)
        .map(|code| format!("{} of {}", address - code.start, code.end - code.start));
    for frame in frames.iter_mut().filter(|frame| !frame.is_runtime()) {
        let source = (frame.file.as_ref()).and_then(|file| std::fs::read_to_string(file).ok());
        frame.statement = source.and_then(|source| statement(&source, frame));
        frame.position = frame.position.take().or(position.clone());
    }
    frames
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

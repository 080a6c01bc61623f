//! The places in a program or library at which breakpoints go.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::stack_check::StackCheck;
use crate::fault::function::Function;
use crate::os::ptrace::Mapping;
use crate::symbols::{self, Symbol, Symbols};

/// The instruction `int3`.
pub(super) const BREAKPOINT: u8 = 0xcc;
/// The empty function that the dynamic loader calls whenever it has mapped or unmapped libraries.
const LOADER_HOOK: &str = "_dl_debug_state";

/// The place of one breakpoint.
#[derive(Debug)]
pub(super) struct Point {
    /// The bytes that the file has there.
    pub(super) code: [u8; 8],
    /// A linker gives functions with equal code one address. The loader's hook has none.
    pub(super) functions: Vec<Function>,
    /// In Go, the breakpoint is on the jump of this check. Elsewhere it is on a function's first instruction.
    pub(super) check: Option<StackCheck>,
}

/// The points of one file.
#[derive(Debug, Default)]
pub(super) struct Module {
    /// By their offsets in the file.
    pub(super) points: BTreeMap<u64, Point>,
    pub(super) is_stripped: bool,
}

impl Module {
    /// The points of the functions that match `pattern`. All nodes share the result, as reading a large program is slow.
    pub(super) fn of(mapping: &Mapping, pattern: &str) -> Arc<Self> {
        type Key = (String, u64, String);
        static CACHE: Mutex<BTreeMap<Key, Arc<Module>>> = Mutex::new(BTreeMap::new());
        let path = &mapping.path;
        let read = || {
            let is_loader = symbols::base_name(path).starts_with("ld-");
            let read = |symbols: &Symbols<'_>| Self::read(symbols, Some(pattern).filter(|_| !is_loader));
            let is_needed = is_loader || !symbols::is_runtime(path);
            Arc::new(
                is_needed
                    .then(|| symbols::read(Path::new(path), read))
                    .flatten()
                    .unwrap_or_default(),
            )
        };
        let key = (path.clone(), mapping.inode, pattern.to_owned());
        Arc::clone(CACHE.lock().entry(key).or_insert_with(read))
    }

    /// Without a pattern, the only point is the loader's hook.
    fn read(symbols: &Symbols<'_>, pattern: Option<&str>) -> Self {
        let mut module = Self {
            points: BTreeMap::new(),
            is_stripped: symbols.is_stripped(),
        };
        for symbol in symbols.functions() {
            let function = pattern.and_then(|pattern| matching(symbols, &symbol, pattern));
            if function.is_some() || symbol.mangled == LOADER_HOOK {
                module.add(symbols, &symbol, function);
            }
        }
        module
    }

    fn add(&mut self, symbols: &Symbols<'_>, symbol: &Symbol<'_>, function: Option<Function>) -> Option<()> {
        let check = match symbol.is_go {
            true => Some(StackCheck::of(symbols.elf.at(symbol.address)?)?),
            false => None,
        };
        let address = symbol.address + check.map_or(0, |it| it.jump);
        let code = *(symbols.elf.at(address)?.first_chunk()).filter(|code| code[0] != BREAKPOINT)?;
        let point = self
            .points
            .entry(symbols.elf.offset_of(address)?)
            .or_insert(Point {
                code,
                functions: Vec::new(),
                check,
            });
        point.functions.extend(function);
        Some(())
    }
}

/// The function of a symbol, if it matches the pattern and is the store's own.
fn matching(symbols: &Symbols<'_>, symbol: &Symbol<'_>, pattern: &str) -> Option<Function> {
    // A pattern with `::` is not a path, and each of its words is also in a mangled name. That rules out most symbols
    // without demangling them or reading their lines.
    let mut words = pattern.split(|c: char| !c.is_ascii_alphabetic());
    let is_unrelated = pattern.contains("::") && !words.all(|word| symbol.mangled.contains(word));
    // The rarely run part of a function has a symbol of its own.
    if is_unrelated || !symbol.is_go && symbol.mangled.contains(".cold") {
        return None;
    }
    let name = match symbol.is_go {
        true => symbol.mangled.to_owned(),
        // A C compiler's variants of a function have a suffix, such as `.part.0`.
        false => symbols::demangle(symbol.mangled).split('.').next()?.to_owned(),
    };
    let (file, line) = (symbols.locations(symbol.address).pop())
        .map(|it| (it.file, it.line))
        .unzip();
    let function = Function { name, file, line };
    (function.matches(pattern)
        && !symbols::is_standard_symbol(symbol.mangled, &function.name, function.file.as_deref()))
    .then_some(function)
}

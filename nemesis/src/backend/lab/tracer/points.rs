//! The places in a program or library at which breakpoints go.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::delay::uncounted;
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
    /// The original machine code at this place, as it is in the file.
    pub(super) code: [u8; 8],
    /// The functions that this breakpoint belongs to. There can be several, because a linker may merge functions with
    /// identical code. The list is empty for [`LOADER_HOOK`].
    pub(super) functions: Vec<Function>,
    /// The stack check of a Go function, whose conditional jump gets the breakpoint. `None` in other languages, where
    /// the breakpoint is on the function's first instruction.
    pub(super) check: Option<StackCheck>,
}

/// The places for breakpoints in one program or library.
#[derive(Debug, Default)]
pub(super) struct Module {
    /// By their offsets in the file.
    pub(super) points: BTreeMap<u64, Point>,
    pub(super) is_stripped: bool,
}

impl Module {
    /// Returns the points of the functions that match `pattern` in the mapped file. The result is cached for all nodes,
    /// because reading a large program is slow.
    pub(super) fn of(mapping: &Mapping, pattern: &str) -> Arc<Self> {
        type Key = (String, u64, String);
        static CACHE: Mutex<BTreeMap<Key, Arc<Module>>> = Mutex::new(BTreeMap::new());
        let path = &mapping.path;
        let read = || {
            let is_loader = symbols::base_name(path).starts_with("ld-");
            let read = |symbols: &Symbols<'_>| Self::read(symbols, (!is_loader).then_some(pattern));
            let is_needed = is_loader || !symbols::is_runtime(path);
            Arc::new(
                is_needed
                    .then(|| symbols::read(Path::new(path), read))
                    .flatten()
                    .unwrap_or_default(),
            )
        };
        let key = (path.clone(), mapping.inode, pattern.to_owned());
        Arc::clone(CACHE.lock().entry(key).or_insert_with(|| uncounted(read)))
    }

    /// Finds the points of the functions that match `pattern`, and that of [`LOADER_HOOK`] if the file has it. The
    /// dynamic loader is read without a pattern, so that the hook is its only point.
    fn read(symbols: &Symbols<'_>, pattern: Option<&str>) -> Self {
        let mut module = Self {
            points: BTreeMap::new(),
            is_stripped: symbols.is_stripped(),
        };
        let plain = symbols::plain_name(pattern.unwrap_or_default());
        // These FIPS modules hash their own code, and abort the program if a breakpoint has changed it.
        let boring = symbols.range_between("BORINGSSL_bcm_text_start", "BORINGSSL_bcm_text_end");
        let is_hashed = |it: &Symbol<'_>| {
            it.mangled.starts_with("crypto/internal/fips140") || boring.contains(&it.address)
        };
        for symbol in symbols.functions().filter(|it| !is_hashed(it)) {
            let function = pattern.and_then(|pattern| matching(symbols, &symbol, pattern, &plain));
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

/// Returns the function that `symbol` names, if it matches `pattern` and is not part of a standard library. `plain` is
/// the pattern for Rust, which must select the same functions in both manglings.
fn matching(symbols: &Symbols<'_>, symbol: &Symbol<'_>, pattern: &str, plain: &str) -> Option<Function> {
    // A pattern with `::` is meant for a function's name and not its source file, and mangling keeps each word of a
    // name. So a symbol that lacks one of the pattern's words cannot match. That rules out most symbols without
    // demangling them or reading their debug information.
    let mut words =
        (plain.split(|c: char| !c.is_ascii_alphabetic())).filter(|it| !["as", "closure"].contains(it));
    let is_unrelated = pattern.contains("::") && !words.all(|word| symbol.mangled.contains(word));
    // A compiler may move the rarely run part of a function to a `.cold` symbol, which is not an entry to it.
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
    let (mut compared, mut pattern) = (function.clone(), pattern);
    if symbols::is_rust(symbol.mangled) {
        (compared.name, pattern) = (symbols::plain_name(&function.name), plain);
    }
    if symbols::is_standard_symbol(symbol.mangled, &compared.name, function.file.as_deref()) {
        return None;
    }
    if !compared.matches(pattern) {
        compared.name = format!("{}::", symbols::impl_module(symbol.mangled)?);
    }
    compared.matches(pattern).then_some(function)
}

//! The import graph of one crate, read from its source files.
//!
//! A module is a file. Every path in it counts, in `use` declarations, expressions and macro arguments alike, and
//! re-exports are followed to the file that defines the item. `#[cfg(test)]` items are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Segments from the crate's root on.
pub(crate) type ItemPath = Vec<String>;

#[derive(Default)]
struct Module {
    /// The paths that the module mentions, as written, but with `crate`, `super` and `self` resolved.
    paths: Vec<ItemPath>,
    /// What `use` declarations bind.
    names: BTreeMap<String, ItemPath>,
    globs: Vec<ItemPath>,
    definitions: BTreeSet<String>,
    children: BTreeSet<String>,
}

pub(crate) struct Imports {
    modules: BTreeMap<ItemPath, Module>,
}

impl Imports {
    pub(crate) fn read(src: &Path) -> Self {
        let mut imports = Self {
            modules: BTreeMap::new(),
        };
        imports.read_module(src, Vec::new());
        imports
    }

    fn read_module(&mut self, src: &Path, name: ItemPath) {
        let stem = src.join(name.join("/"));
        let files = [
            stem.join("lib.rs"),
            stem.join("mod.rs"),
            stem.with_extension("rs"),
        ];
        let text = files.iter().find_map(|file| std::fs::read_to_string(file).ok());
        let text = text.unwrap_or_else(|| panic!("no file for the module {}", stem.display()));
        let mut module = Module::default();
        module.scan(text.parse().expect("Rust source"), &name, true);
        for child in &module.children {
            self.read_module(src, [&name[..], std::slice::from_ref(child)].concat());
        }
        self.modules.insert(name, module);
    }

    pub(crate) fn modules(&self) -> impl Iterator<Item = &ItemPath> {
        self.modules.keys()
    }

    /// The modules that import all of their parent.
    pub(crate) fn parent_globs(&self) -> impl Iterator<Item = &ItemPath> {
        self.modules().filter(|name| {
            let mut globs = self.modules[*name].globs.iter();
            globs.any(|glob| glob.len() < name.len() && name.starts_with(glob))
        })
    }

    /// For each importing and imported module, one path that connects them.
    pub(crate) fn edges(&self) -> BTreeMap<(ItemPath, ItemPath), String> {
        let mut edges = BTreeMap::new();
        for (from, module) in &self.modules {
            for path in &module.paths {
                if let Some((to, item)) = self.resolve(path).filter(|(to, _)| to != from) {
                    edges.insert((from.clone(), to), item);
                }
            }
        }
        edges
    }

    /// The module that defines an item, and the item's path there; none for an item of another crate.
    fn resolve(&self, path: &[String]) -> Option<(ItemPath, String)> {
        let known = (0..=path.len()).rfind(|n| self.modules.contains_key(&path[..*n]))?;
        let (home, module) = (&path[..known], &self.modules[&path[..known]]);
        let Some(item) = path.get(known).filter(|item| !module.definitions.contains(*item)) else {
            return Some((home.to_vec(), path.join("::")));
        };
        if let Some(target) = module.names.get(item).filter(|target| !path.starts_with(target)) {
            return self.resolve(&[target, &path[known + 1..]].concat());
        }
        let provides = |glob: &&ItemPath| {
            let source = self.modules.get(*glob);
            source.is_some_and(|it| it.definitions.contains(item) || it.names.contains_key(item))
        };
        let glob = module.globs.iter().find(provides)?;
        self.resolve(&[glob, &path[known..]].concat())
    }
}

fn is_punct(token: Option<&TokenTree>, character: char) -> bool {
    matches!(token, Some(TokenTree::Punct(punct)) if punct.as_char() == character)
}

fn word(token: Option<&TokenTree>) -> Option<String> {
    match token? {
        TokenTree::Ident(ident) => Some(ident.to_string()),
        _ => None,
    }
}

/// Expands the path or `use` tree at the start of `tokens` into paths, each with the name that it binds. Returns how many
/// tokens it took.
fn expand(tokens: &[TokenTree], mut path: ItemPath, found: &mut Vec<(ItemPath, String)>) -> usize {
    let mut at = 0;
    loop {
        match tokens.get(at) {
            Some(TokenTree::Ident(ident)) if ident == "self" && !path.is_empty() => {}
            Some(TokenTree::Ident(ident)) => path.push(ident.to_string()),
            Some(TokenTree::Group(group)) if group.delimiter() == Delimiter::Brace => {
                let inner: Vec<_> = group.stream().into_iter().collect();
                for branch in inner
                    .split(|token| is_punct(Some(token), ','))
                    .filter(|it| !it.is_empty())
                {
                    expand(branch, path.clone(), found);
                }
                return at + 1;
            }
            other => {
                found.push((path, if is_punct(other, '*') { "*" } else { "_" }.to_owned()));
                return at;
            }
        }
        at += 1;
        if !(is_punct(tokens.get(at), ':') && is_punct(tokens.get(at + 1), ':')) {
            let alias = word(tokens.get(at + 1)).filter(|_| word(tokens.get(at)).as_deref() == Some("as"));
            let name = alias.or(path.last().cloned()).unwrap_or_default();
            found.push((path, name));
            return at;
        }
        at += 2;
    }
}

fn absolute(scope: &[String], path: ItemPath) -> ItemPath {
    let mut absolute = scope.to_vec();
    for segment in path {
        match segment.as_str() {
            "crate" => absolute.clear(),
            "super" => drop(absolute.pop()),
            "self" => {}
            _ => absolute.push(segment),
        }
    }
    absolute
}

impl Module {
    /// `scope` is the file's module, or an inline module in it. `top` is whether these are the file's own items.
    fn scan(&mut self, stream: TokenStream, scope: &[String], top: bool) {
        const DEFINES: [&str; 8] = ["struct", "enum", "fn", "const", "static", "trait", "type", "mod"];
        let tokens: Vec<TokenTree> = stream.into_iter().collect();
        let is_block =
            |token: &TokenTree| matches!(token, TokenTree::Group(it) if it.delimiter() == Delimiter::Brace);
        let mut at = 0;
        while let Some(token) = tokens.get(at) {
            at += 1;
            let keyword = word(Some(token)).unwrap_or_default();
            match (token, word(tokens.get(at))) {
                (TokenTree::Group(group), _) if group.to_string().replace(' ', "") == "[cfg(test)]" => {
                    let ends = |token: &TokenTree| is_block(token) || is_punct(Some(token), ';');
                    at += tokens[at..].iter().position(ends).map_or(0, |end| end + 1);
                }
                (TokenTree::Group(group), _) => self.scan(group.stream(), scope, false),
                (_, Some(name)) if keyword == "mod" && is_punct(tokens.get(at + 1), ';') => {
                    self.children.insert(name);
                }
                (_, Some(name)) if DEFINES.contains(&keyword.as_str()) => {
                    if let Some(TokenTree::Group(body)) = tokens.get(at + 1).filter(|_| keyword == "mod") {
                        self.scan(
                            body.stream(),
                            &[scope, std::slice::from_ref(&name)].concat(),
                            false,
                        );
                        at += 2;
                    }
                    self.definitions.extend(top.then_some(name));
                }
                _ if keyword == "use" => {
                    let mut found = Vec::new();
                    at += expand(&tokens[at..], Vec::new(), &mut found);
                    for (path, name) in found {
                        let path = absolute(scope, path);
                        if name == "*" {
                            self.globs.push(path.clone());
                        } else if top {
                            self.names.insert(name, path.clone());
                        }
                        self.paths.push(path);
                    }
                }
                (TokenTree::Ident(_), _)
                    if is_punct(tokens.get(at), ':') && is_punct(tokens.get(at + 1), ':') =>
                {
                    let mut found = Vec::new();
                    at += expand(&tokens[at - 1..], Vec::new(), &mut found) - 1;
                    self.paths
                        .extend(found.into_iter().map(|(path, _)| absolute(scope, path)));
                }
                _ => {}
            }
        }
    }
}

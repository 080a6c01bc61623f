//! A system file and the files that it names, arranged so that they work in another folder.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use ordeal_model::{SystemFiles, params, replace_word};
use toml::Value;

pub(super) struct PortableSystem {
    pub(super) file: PathBuf,
    /// The file's text, in which paths start from its own folder.
    pub(super) text: String,
    pub(super) named: SystemFiles,
    /// `password` of `[login]`, or nothing.
    pub(super) password: String,
}

impl PortableSystem {
    /// `directory` is the working directory of the run.
    pub(super) fn read(file: &Path, variant: &str, directory: &Path) -> Result<Self> {
        let mut text = fs::read_to_string(file)?;
        let here = std::path::absolute(file)?.with_file_name("").canonicalize()?;
        // The parser's own error quotes the line, which may hold a password.
        let original = Value::Table(toml::from_str(&text).ok().context("it is not valid TOML")?);
        let named = SystemFiles::find(&original, variant, &here, directory)?;
        if !named.unportable.is_empty() {
            let paths = (named.unportable.iter())
                .map(|(word, path)| (word.as_str(), relative(path, &here)))
                .collect();
            // `{here}` is not filled in within a param, so a param that is part of such a path is written out.
            let mut params = params(&original, variant);
            params.retain(|_, value| value.contains('/'));
            let mut document = original.clone();
            relocate(&mut document, "{here}", &params, &paths);
            text = toml::to_string(&document)?;
        }
        let file = here.join(file.file_name().unwrap_or_default());
        let password = original
            .get("login")
            .and_then(|login| login.get("password")?.as_str());
        let password = password.unwrap_or_default().to_owned();
        Ok(Self {
            file,
            text,
            named,
            password,
        })
    }
}

/// Replaces the words of `paths` by their relative paths, which start with `here`.
fn relocate(value: &mut Value, here: &str, params: &BTreeMap<String, &str>, paths: &BTreeMap<&str, PathBuf>) {
    match value {
        Value::String(text) => {
            let filled = params
                .iter()
                .fold(text.clone(), |it, (name, value)| it.replace(name, value));
            let moved = paths.iter().rev().fold(filled.clone(), |it, (word, path)| {
                replace_word(&it, word, &format!("{here}/{}", path.display()))
            });
            if moved != filled {
                *text = moved;
            }
        }
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| relocate(item, here, params, paths)),
        Value::Table(table) => {
            for (key, value) in table {
                let has_no_placeholders = ["grpc", "login", "params", "tls"].contains(&key.as_str());
                relocate(value, if has_no_placeholders { "." } else { here }, params, paths);
            }
        }
        _ => {}
    }
}

/// The path that leads from the folder `from` to `path`. Both are absolute.
fn relative(path: &Path, from: &Path) -> PathBuf {
    let shared = path.iter().zip(from).take_while(|(a, b)| a == b).count();
    let up: PathBuf = from.iter().skip(shared).map(|_| "..").collect();
    up.iter().chain(path.iter().skip(shared)).collect()
}

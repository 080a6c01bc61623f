//! Infers what a recorder leaves out, as Go's `omitempty` does with a false boolean and a version of 0.

use std::collections::BTreeMap;
use std::io::Read;

use super::course::is_versioned_put;
use super::operation::{function, truth};
use super::row::Row;
use crate::history::{Pool, Value};
use crate::read::edn::parser::Parser;
use crate::read::names::Role;
use crate::read::{ReadOptions, Shape, Source};

/// The booleans that may be left out when they are false.
const FLAGS: [Role; 4] = [Role::Exists, Role::Success, Role::Swapped, Role::Applied];

/// What the records of a history show about the fields that some of them lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Omissions {
    /// For each function and flag, whether the flag is true in every record that has it.
    always_true: BTreeMap<(String, Role), bool>,
    /// Whether puts require a version, as in MIT 6.5840.
    pub(super) has_versions: bool,
}

impl Omissions {
    /// Adds what one of the files of a history shows. Errors are left to the reading of that file.
    pub fn survey_file(&mut self, file: &[u8], options: &ReadOptions) {
        if let Ok(mut source) = Source::new(file, options)
            && matches!(Shape::of_source(&mut source, None), Ok(Shape::Records))
        {
            self.survey(source, options);
        }
    }

    pub(super) fn survey(&mut self, records: impl Read, options: &ReadOptions) {
        let (mut parser, pool) = (Parser::new(records), Pool::default());
        let close = parser.open_events().ok().flatten();
        while let Ok(Some(_)) = parser.next_event(close)
            && let Ok(Value::Map(entries)) = parser.value(0)
        {
            let row = Row::of_map(entries, options, &pool).unwrap_or_default();
            self.see(&row, &function(&row, &options.renames).unwrap_or_default());
        }
    }

    pub(super) fn see(&mut self, row: &Row, f: &str) {
        self.has_versions |= is_versioned_put(row, f);
        for flag in FLAGS {
            if let Some(is_true) = row.get(flag).and_then(truth) {
                *self.always_true.entry((f.to_owned(), flag)).or_insert(true) &= is_true;
            }
        }
    }

    /// The flags that a record lacks because they are false.
    pub(super) fn omitted(&self, row: &Row, f: &str) -> Vec<Role> {
        let flags = self
            .always_true
            .iter()
            .filter(|((of, flag), is_true)| **is_true && of == f && !row.has(*flag));
        flags.map(|((_, flag), _)| *flag).collect()
    }
}

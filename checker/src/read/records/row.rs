//! The fields of one record, by their meaning.

use crate::history::{ImportRules, Pool, Value, is_scan};
use crate::read::names::{ROLES, Role};
use crate::read::{ReadOptions, Renames};

/// Whether a value is one that Go gives to a field that was not set.
pub(super) fn is_zero(value: &Value) -> bool {
    matches!(value, Value::Nil | Value::Int(0) | Value::Bool(false)) || value.as_str() == Some("")
}

fn is_named(name: &Value, wanted: &str) -> bool {
    name.as_str().is_some_and(|it| it.eq_ignore_ascii_case(wanted))
}

/// Whether a map that a scan returned is a response object that wraps the result, rather than the keys and values
/// themselves.
fn is_response(fields: &[(Value, Value)]) -> bool {
    fields
        .iter()
        .any(|(name, value)| match name.as_str().and_then(Role::of) {
            Some(Role::Value | Role::Output) => matches!(value, Value::Nil | Value::List(_) | Value::Map(_)),
            Some(Role::Status | Role::Outcome | Role::Success | Role::Type) => true,
            Some(Role::Error | Role::Unknown) => true,
            _ => false,
        })
}

/// The fields of one record, by their meaning.
#[derive(Debug, Default)]
pub(super) struct Row {
    fields: [Option<Value>; ROLES],
    /// The role, path and value of each field that interpretation may not use, for the warning about ignored fields.
    names: Vec<(Option<Role>, String, Value)>,
    /// What the record says that may mean that its operation did not succeed, as in `applied=false`.
    pub(super) replies: Vec<String>,
    /// Whether its input is a structure, as in Porcupine's `Operation`.
    pub(super) is_nested: bool,
}

impl Row {
    /// Builds a row from the fields of a map. If its `input` and `output` are structures, as in Porcupine, their fields
    /// are added too. `pool` holds the values of earlier records, which help to tell a structure from a stored value.
    pub(super) fn of_map(
        entries: Vec<(Value, Value)>,
        options: &ReadOptions,
        pool: &Pool,
    ) -> Result<Row, String> {
        let mut row = Row::default();
        for (name, value) in entries {
            let role = name.as_str().and_then(Role::of);
            row.keep_name(role, || (name.to_string(), value.clone()));
            let Some(role) = role else { continue };
            if row.has(role) {
                return Err(format!(
                    "the field {name} means the same as another one; rename or remove one"
                ));
            }
            row.set(role, value);
        }
        row.settle_reply();
        if !row.separate_range(&options.renames) {
            let pool = (options.rules != ImportRules::Release05).then_some(pool);
            row.is_nested = row.flatten(Role::Input, false, pool);
            row.flatten(Role::Output, row.is_nested, pool);
        } else if row
            .get(Role::Output)
            .and_then(Value::as_map)
            .is_some_and(is_response)
        {
            row.flatten(Role::Output, false, None);
        }
        Ok(row)
    }

    /// Removes all fields.
    pub(super) fn clear(&mut self) {
        for field in self.fields.iter_mut().filter(|field| field.is_some()) {
            *field = None;
        }
        self.names.clear();
        self.replies.clear();
    }

    /// Whether the row only marks a phase of the test.
    pub(super) fn is_marker(&self) -> bool {
        let roles = [Role::Call, Role::Process, Role::Function, Role::Key, Role::Value];
        roles.iter().all(|&role| self.get(role).is_none())
    }

    /// Remembers a field for [`Self::unused`], if it has no role, or a role that only some functions use.
    pub(super) fn keep_name(&mut self, role: Option<Role>, field: impl FnOnce() -> (String, Value)) {
        if role.is_none_or(|it| matches!(it, Role::Version | Role::From | Role::To | Role::Prefix)) {
            let (path, value) = field();
            self.names.push((role, path, value));
        }
    }

    /// Returns the paths and values of the fields that have no role. If `is_write`, also returns the arguments, such as
    /// a version or a prefix, that are set but that interpretation has not removed from the row.
    pub(super) fn unused(&self, is_write: bool) -> impl Iterator<Item = (&str, &Value)> {
        let is_set = move |role| {
            self.get(role)
                .is_some_and(|it| role == Role::Version || !is_zero(it))
        };
        let names = self.names.iter();
        let unused = names.filter(move |(role, ..)| role.is_none_or(|role| is_write && is_set(role)));
        unused.map(|(_, path, value)| (path.as_str(), value))
    }

    /// Returns whether the record is a scan or a watch. If so, and its input is a map that also names the function,
    /// moves that name out of the map so that only the range remains.
    fn separate_range(&mut self, renames: &Renames) -> bool {
        let is_range = |f: &Value| {
            let f = f.to_string();
            let f = renames.apply(f.trim_start_matches(':')).to_lowercase();
            is_scan(&f) || f == "watch"
        };
        let role = |name: &Value| name.as_str().and_then(Role::of);
        let names_range = |(name, f): &(Value, Value)| {
            matches!(role(name), Some(Role::Function | Role::Type)) && is_range(f)
        };
        if let Some(Value::Map(fields)) = &mut self.fields[Role::Input as usize]
            && let Some(at) = fields.iter().position(names_range)
        {
            let (_, f) = fields.remove(at);
            // A recorder may use one input struct for all functions, so drop the fields that were left at their zero
            // values.
            fields.retain(|(_, value)| !matches!(value, Value::Nil) && value.as_str() != Some(""));
            fields.retain(|(name, value)| role(name) != Some(Role::Value) || *value != Value::Int(0));
            self.set(Role::Function, f);
        }
        self.get(Role::Function)
            .or(self.get(Role::Type))
            .is_some_and(is_range)
    }

    /// Gives a `return` or `response` column its meaning.
    pub(super) fn settle_reply(&mut self) {
        let role = if self.has(Role::Return) {
            Role::Output
        } else {
            Role::Return
        };
        if !self.has(role) {
            self.fields[role as usize] = self.take(Role::Reply);
        }
    }

    /// Moves the fields of the map in the `outer` role (input or output) into the row, unless the map is itself a
    /// stored value. Returns whether it moved them. If `pool` is given, any map with a field named `value` is
    /// flattened, unless an earlier record has that whole map as its value.
    fn flatten(&mut self, outer: Role, expected: bool, pool: Option<&Pool>) -> bool {
        let Some(map @ Value::Map(entries)) = self.get(outer) else {
            return false;
        };
        let roles: Vec<Option<Role>> = entries
            .iter()
            .map(|(name, _)| name.as_str().and_then(Role::of))
            .collect();
        let has_function = outer == Role::Input && !self.has(Role::Function) && !self.has(Role::Type);
        let all_known = roles.iter().all(Option::is_some);
        let wraps_value = entries.iter().any(|(name, _)| is_named(name, "value"))
            && pool.is_some_and(|it| it.find(map).is_none());
        let is_structure =
            all_known || wraps_value || (expected || has_function) && roles.iter().any(Option::is_some);
        if !is_structure {
            return false;
        }
        let Some(Value::Map(entries)) = self.take(outer) else {
            return false;
        };
        let parent = if outer == Role::Input { "input" } else { "output" };
        for ((name, value), role) in entries.into_iter().zip(roles) {
            let role = match role {
                Some(Role::Value | Role::Input | Role::Output) => Some(outer),
                None if outer == Role::Input && is_named(&name, "version") => Some(Role::Version),
                role => role,
            };
            // A revision or an `exists` flag normally belongs to a response. In a request it is a precondition, which
            // the checker does not verify, so it is reported as ignored.
            let is_condition = outer == Role::Input && matches!(role, Some(Role::Rev | Role::Exists));
            let is_hidden =
                role.is_some_and(|role| self.fields[role as usize].as_ref().is_some_and(|it| *it != value));
            let used = role.filter(|_| !(is_condition || is_hidden) || is_zero(&value));
            self.keep_name(used, || (format!("{parent}.{name}"), value.clone()));
            if let Some(role) = role {
                self.fields[role as usize].get_or_insert(value);
            }
        }
        // Go omits a field that has its zero value, so an output structure without a value stands for nil.
        if outer == Role::Output && !self.has(outer) && all_known {
            self.set(outer, Value::Nil);
        }
        true
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.fields[role as usize].is_some()
    }

    /// The value of a field, unless it is missing or nil.
    pub(super) fn get(&self, role: Role) -> Option<&Value> {
        self.fields[role as usize]
            .as_ref()
            .filter(|value| !value.is_nil())
    }

    pub(super) fn set(&mut self, role: Role, value: Value) {
        self.fields[role as usize] = Some(value);
    }

    pub(super) fn take(&mut self, role: Role) -> Option<Value> {
        self.fields[role as usize].take()
    }

    /// Takes the first of these fields that is not nil. Returns nil if those present are all nil, and `None` if none
    /// is present.
    pub(super) fn take_first(&mut self, roles: &[Role]) -> Option<Value> {
        let filled = roles.iter().find(|&&role| self.get(role).is_some());
        let role = filled.or_else(|| roles.iter().find(|&&role| self.has(role)))?;
        self.take(*role)
    }
}

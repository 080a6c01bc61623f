//! Helpers for the output of `docker compose config`, as JSON.

use serde_json::Value as Json;

/// The strings of a list; none if it is absent.
pub(super) fn strings(list: &Json) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Json::as_str)
}

/// The names and definitions in a section, such as `services`.
pub(super) fn section<'a>(
    model: &'a Json,
    name: &str,
) -> impl Iterator<Item = (&'a String, &'a Json)> + use<'a> {
    model[name].as_object().into_iter().flatten()
}

/// Like [`section`], to change them.
pub(super) fn section_mut<'a>(
    model: &'a mut Json,
    name: &str,
) -> impl Iterator<Item = (&'a String, &'a mut Json)> + use<'a> {
    let section = model.get_mut(name).and_then(Json::as_object_mut);
    section.into_iter().flatten()
}

/// Removes these fields, where they exist.
pub(super) fn remove(object: &mut Json, fields: &[&str]) {
    if let Some(object) = object.as_object_mut() {
        object.retain(|field, _| !fields.contains(&field.as_str()));
    }
}

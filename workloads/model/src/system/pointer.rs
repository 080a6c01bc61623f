//! Pointers to the body and the headers of responses, and the filters that encode and decode values.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{HeaderMap, HeaderName};
use serde::Deserialize;
use serde_json::Value as Json;

/// How a pointer to a header begins.
const HEADER: &str = "header:";

/// How a pointer to the elements of an XML body begins.
const XML: &str = "xml:";

/// A conversion applied to a value in a request or a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Filter {
    /// Base64 (RFC 4648, with padding): encodes in templates, decodes in pointers.
    Base64,
    /// A whole number in decimal: becomes a JSON number.
    Int,
    /// Removes leading and trailing whitespace.
    Trim,
}

impl Filter {
    /// Every filter by its name.
    pub(super) const ALL: [(&'static str, Filter); 3] = [
        ("base64", Filter::Base64),
        ("int", Filter::Int),
        ("trim", Filter::Trim),
    ];

    /// Splits `name|filter|filter` into the name and its filters.
    ///
    /// # Errors
    /// If a filter is unknown. The message lists the known ones.
    pub(super) fn split(text: &str) -> Result<(&str, Vec<Filter>), String> {
        let mut parts = text.split('|').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let filters = parts.map(|part| {
            let known = Self::ALL.iter().find(|(name, _)| *name == part);
            known.map(|(_, filter)| *filter).ok_or_else(|| {
                let names: Vec<&str> = Self::ALL.iter().map(|(name, _)| *name).collect();
                format!("unknown filter `{part}` in `{text}`; known: {}", names.join(", "))
            })
        });
        Ok((name, filters.collect::<Result<_, _>>()?))
    }

    /// Encodes `json` for a request.
    pub(super) fn encode(self, json: Json) -> Json {
        match self {
            Self::Base64 => Json::String(STANDARD.encode(plain(&json))),
            Self::Int => number(&json).unwrap_or(json),
            Self::Trim => Json::String(plain(&json).trim().to_owned()),
        }
    }

    /// Decodes `json` from a response; `None` if it is not in this encoding.
    fn decode(self, json: Json) -> Option<Json> {
        match self {
            Self::Base64 => {
                let bytes = STANDARD.decode(json.as_str()?).ok()?;
                String::from_utf8(bytes).ok().map(Json::String)
            }
            Self::Int => number(&json),
            Self::Trim => Some(Json::String(plain(&json).trim().to_owned())),
        }
    }
}

/// A value as text: a string without its quotes.
pub(super) fn plain(json: &Json) -> String {
    match json {
        Json::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn number(json: &Json) -> Option<Json> {
    match json {
        Json::Number(_) => Some(json.clone()),
        Json::String(text) => text.trim().parse::<i64>().ok().map(Json::from),
        _ => None,
    }
}

/// A JSON pointer (RFC 6901) followed by filters: `/kvs/0/value|base64`.
///
/// The empty pointer is the whole body, which is one string if it is not JSON. `header:ETag` is the value of that
/// response header. `/kvs/*/key,value` lists these fields of each element of a list, and `xml:Key` the texts of those
/// XML elements.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Pointer {
    path: String,
    filters: Vec<Filter>,
}

impl TryFrom<String> for Pointer {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (path, filters) = Filter::split(&text)?;
        if let Some(name) = path.strip_prefix(HEADER) {
            if HeaderName::try_from(name).is_err() {
                return Err(format!(
                    "`{name}` is not a header name: write one as in \"header:ETag\""
                ));
            }
        } else if !path.is_empty() && !path.starts_with('/') && !path.starts_with(XML) {
            return Err(format!(
                "`{text}` is not a JSON pointer: it must begin with /, as in \"/value\", be empty for the \
                 whole response, or name a header, as in \"header:ETag\""
            ));
        }
        Ok(Self {
            path: path.to_owned(),
            filters,
        })
    }
}

impl Pointer {
    /// Returns the pointer with `fill` applied to its path. A path without `{` has no placeholder, and is left as it
    /// is.
    pub(super) fn map_path(&self, fill: impl FnOnce(&str) -> String) -> Cow<'_, Self> {
        if !self.path.contains('{') {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Self {
            path: fill(&self.path),
            filters: self.filters.clone(),
        })
    }

    /// Whether it finds only whole numbers.
    pub(crate) fn is_integer(&self) -> bool {
        self.filters.contains(&Filter::Int)
    }

    /// The filtered value that it points to in `answer`, if there is one.
    pub(super) fn find(&self, answer: &Json) -> Option<Json> {
        if let Some(name) = self.path.strip_prefix(XML) {
            let (open, close) = (format!("<{name}>"), format!("</{name}>"));
            let texts = answer.as_str()?.split(&open).skip(1);
            return texts
                .map(|rest| self.filtered(rest.split_once(&close)?.0.into()))
                .collect();
        }
        if let Some(found) = answer.pointer(&self.path) {
            return self.filtered(found.clone());
        }
        let (list, fields) = self.path.split_once("/*/")?;
        let of_element = |element: &Json| -> Option<Json> {
            let mut found = fields
                .split(',')
                .map(|field| self.filtered(element.pointer(&format!("/{field}"))?.clone()));
            if fields.contains(',') {
                found.collect()
            } else {
                found.next()?
            }
        };
        match answer.pointer(list)? {
            // Go encodes an empty slice as null.
            Json::Null => Some(Json::Array(Vec::new())),
            elements => elements.as_array()?.iter().map(of_element).collect(),
        }
    }

    /// Whether it points to a header.
    pub(super) fn is_header(&self) -> bool {
        self.path.starts_with(HEADER)
    }

    /// The header that it points to, its filters applied. The values of a repeated header are joined (RFC 9110, 5.3).
    pub(super) fn find_header(&self, headers: &HeaderMap) -> Option<Json> {
        let values = headers.get_all(self.path.strip_prefix(HEADER)?).iter();
        let values: Vec<_> = values.map(|it| String::from_utf8_lossy(it.as_bytes())).collect();
        values.first()?;
        self.filtered(Json::String(values.join(", ")))
    }

    fn filtered(&self, found: Json) -> Option<Json> {
        self.filters
            .iter()
            .try_fold(found, |json, filter| filter.decode(json))
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)?;
        for filter in &self.filters {
            let name = Filter::ALL.iter().find(|(_, known)| known == filter);
            write!(f, "|{}", name.map_or("", |(name, _)| name))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn lists_are_extracted_whole_or_not_at_all() {
        let find = |text: &str, body: &Json| {
            Pointer::try_from(text.to_owned())
                .expect("valid")
                .find(body)
                .map(|it| it.to_string())
        };
        let body =
            serde_json::json!({"kvs": [{"k": "YQ==", "v": "MQ==", "n": 1}, {"k": "Yg==", "v": "Mg=="}]});
        assert_eq!(
            find("/kvs/*/k,v|base64", &body).as_deref(),
            Some(r#"[["a","1"],["b","2"]]"#)
        );
        assert_eq!(find("/kvs/*/n", &body), None);
        assert_eq!(find("/kvs/*/k", &json!({"kvs": null})).as_deref(), Some("[]"));
        assert_eq!(find("/kvs/*/k", &json!({})), None);
        let listing = "<KeyCount>2</KeyCount><Key>a</Key><Key>b</Key>";
        assert_eq!(find("xml:Key", &listing.into()).as_deref(), Some(r#"["a","b"]"#));
        assert_eq!(find("xml:Key", &"<Key>a</Key><Key>b".into()), None);
    }

    #[test]
    fn filters_read_what_they_wrote() {
        let answer = json!({"kvs": [{"value": "Nw==", "mod_revision": "12"}], "text": " 7\n"});
        let find = |text: &str| {
            Pointer::try_from(text.to_owned())
                .expect("a pointer")
                .find(&answer)
        };
        assert_eq!(find("/kvs/0/value|base64"), Some(json!("7")));
        assert_eq!(find("/kvs/0/value | base64 | int"), Some(json!(7)));
        assert_eq!(find("/kvs/0/mod_revision|int"), Some(json!(12)));
        assert_eq!(find("/text|trim"), Some(json!("7")));
        assert_eq!(find("/kvs/1/value|base64"), None);
        assert_eq!(find("/kvs/0/mod_revision|base64"), None, "no base64");
        assert_eq!(find(""), Some(answer.clone()));
        assert_eq!(Filter::Base64.encode(json!(7)), json!("Nw=="));
    }

    #[test]
    fn what_is_no_pointer_is_refused() {
        let refused = |text: &str| Pointer::try_from(text.to_owned()).expect_err("refused");
        assert!(refused("value").contains("must begin with /"));
        assert!(refused("/value|rot13").contains("known: base64, int, trim"));
    }
}

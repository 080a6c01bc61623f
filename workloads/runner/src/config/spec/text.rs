//! Stores a value as the text that its flag takes, such as `1m30s` or `get:9,set:1`. For `#[serde(with = "text")]`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Error, Result};
use nemesis::Span;
use ordeal_cluster::Branch;
use ordeal_model::{AnyWorkload, Arrivals, DurationRange, KeyChoice, KnownBug, Phase, Reserved, Weighed};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A value that has a text form. The text of `None` and of an empty list is empty.
pub trait Text: Sized {
    /// What separates such values in a list.
    const SEPARATOR: &str = ",";

    fn to_text(&self) -> String;

    fn from_text(text: &str) -> Result<Self>;
}

pub fn serialize<S: Serializer>(value: &impl Text, serializer: S) -> Result<S::Ok, S::Error> {
    let text = Some(value.to_text()).filter(|it| !it.is_empty());
    text.serialize(serializer)
}

pub fn deserialize<'de, T: Text, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?.unwrap_or_default();
    T::from_text(&text).map_err(serde::de::Error::custom)
}

/// Implements [`Text`] through `Display` and `FromStr`.
macro_rules! displayed {
    ($separator:literal: $($type:ty),+) => {$(
        impl Text for $type {
            const SEPARATOR: &str = $separator;

            fn to_text(&self) -> String {
                self.to_string()
            }

            fn from_text(text: &str) -> Result<Self> {
                text.parse().map_err(Error::msg)
            }
        }
    )+};
}

displayed!(",": f64, u32, usize, Arrivals, Branch, DurationRange, KeyChoice, Phase, Reserved, Weighed);
displayed!(";": KnownBug);

impl Text for Duration {
    fn to_text(&self) -> String {
        Span(*self).to_string()
    }

    fn from_text(text: &str) -> Result<Self> {
        Ok(text.parse::<Span>()?.0)
    }
}

impl Text for PathBuf {
    fn to_text(&self) -> String {
        self.display().to_string()
    }

    fn from_text(text: &str) -> Result<Self> {
        Ok(text.into())
    }
}

impl Text for AnyWorkload {
    fn to_text(&self) -> String {
        self.name().to_owned()
    }

    fn from_text(text: &str) -> Result<Self> {
        super::values::workload(text).map_err(Error::msg)
    }
}

/// A param and its value. Redaction recognises a secret param by the form `NAME=VALUE`.
impl Text for (String, String) {
    const SEPARATOR: &str = ";";

    fn to_text(&self) -> String {
        format!("{}={}", self.0, self.1)
    }

    fn from_text(text: &str) -> Result<Self> {
        let (name, value) = text.split_once('=').context("write NAME=VALUE")?;
        Ok((name.to_owned(), value.to_owned()))
    }
}

impl<T: Text> Text for Option<T> {
    fn to_text(&self) -> String {
        self.as_ref().map(T::to_text).unwrap_or_default()
    }

    fn from_text(text: &str) -> Result<Self> {
        (!text.is_empty()).then(|| T::from_text(text)).transpose()
    }
}

impl<T: Text> Text for Vec<T> {
    fn to_text(&self) -> String {
        Vec::from_iter(self.iter().map(T::to_text)).join(T::SEPARATOR)
    }

    fn from_text(text: &str) -> Result<Self> {
        text.split_terminator(T::SEPARATOR).map(T::from_text).collect()
    }
}

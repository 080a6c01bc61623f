//! Parses the `port` and `ports` keys of `[node]`, whose values may differ from node to node.

use serde::Deserialize;

use super::template::{Bindings, Template};

/// A port setting, which gives each node one port number.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "toml::Value")]
pub(super) enum Port {
    Same(u16),
    /// A template of digits and `{index}` or `{index0}`, such as `800{index}`, that is filled in for each node.
    Numbered(Template),
    Listed(Vec<u16>),
}

impl Port {
    /// The port of the node at `place`, counted from 0. `None` if the list is too short, or the number too large.
    pub(super) fn at(&self, place: usize) -> Option<u16> {
        match self {
            Self::Same(port) => Some(*port),
            Self::Listed(ports) => ports.get(place).copied(),
            Self::Numbered(template) => {
                let bound = Bindings::new()
                    .json("index", (place + 1).into())
                    .json("index0", place.into());
                template.fill(&bound).parse().ok()
            }
        }
    }
}

impl Default for Port {
    fn default() -> Self {
        Self::Same(0)
    }
}

impl TryFrom<toml::Value> for Port {
    type Error = String;

    fn try_from(written: toml::Value) -> Result<Self, String> {
        let number = |value: &toml::Value| u16::try_from(value.as_integer()?).ok();
        let is_numbered = |it: &Template| {
            it.placeholders().next().is_some() && it.unknown_placeholder(&["index", "index0"]).is_none()
        };
        let port = match &written {
            toml::Value::String(text) => Template::parse(text).ok().filter(is_numbered).map(Self::Numbered),
            toml::Value::Array(ports) => {
                let ports = ports.iter().map(|port| number(port).filter(|port| *port > 0));
                ports.collect::<Option<_>>().map(Self::Listed)
            }
            other => number(other).map(Self::Same),
        };
        port.filter(|port| port.at(0).is_some()).ok_or_else(|| {
            format!("{written} is not a port: write a number such as 8000, or one for each node as \"800{{index}}\" or [8001, 8002, 8003]")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_a_number_a_pattern_or_a_list() {
        let ports = |text: &str| {
            let port = Port::try_from(text.parse::<toml::Value>().unwrap());
            port.map(|port| [0, 1, 9].map(|place| port.at(place)))
        };
        assert_eq!(ports("80"), Ok([Some(80); 3]));
        assert_eq!(ports("'800{index}'"), Ok([Some(8001), Some(8002), None]));
        assert_eq!(ports("'{index}2379'"), Ok([Some(12379), Some(22379), None]));
        assert_eq!(ports("'800{index0}'"), Ok([Some(8000), Some(8001), Some(8009)]));
        assert_eq!(ports("[7, 9]"), Ok([Some(7), Some(9), None]));
        for bad in [
            "'8000'",
            "'800{node}'",
            "'x{index}'",
            "'8000{index}'",
            "[]",
            "[0]",
            "['1']",
            "70000",
            "true",
        ] {
            assert!(ports(bad).is_err(), "{bad}");
        }
    }
}

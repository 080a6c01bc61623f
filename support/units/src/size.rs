//! Sizes in flags: `1000000`, `25MB`, `512M`.

/// A number of bytes. As in GNU tools, `kB`, `MB` and `GB` are powers of 1000, and `K`, `M`, `G` and `MiB` of 1024.
pub fn size(text: &str) -> Result<u64, String> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let unit = unit.to_ascii_uppercase();
    let power = |prefix| ["", "K", "M", "G", "T"].iter().position(|it| *it == prefix);
    let unit = match unit.strip_suffix('B').and_then(power) {
        Some(power) => Some(1000u64.pow(power as u32)),
        None => power(unit.trim_end_matches('B').trim_end_matches('I')).map(|it| 1024u64.pow(it as u32)),
    };
    (digits.parse::<u64>().ok().zip(unit))
        .and_then(|(number, unit)| number.checked_mul(unit))
        .ok_or_else(|| "expected a size such as 1000000, 25MB or 512M".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_decimal_only_with_a_plain_b() {
        for (text, bytes) in [
            ("7", 7),
            ("7B", 7),
            ("2kB", 2000),
            ("25MB", 25_000_000),
            ("2k", 2048),
            ("3G", 3 << 30),
            ("3GiB", 3 << 30),
            ("1Mi", 1 << 20),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "M", "-1", "1.5G", "1 G", "1X", "99999999999T"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}

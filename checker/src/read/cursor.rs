//! Scans the numbers and strings of JSON and EDN eight bytes at a time, giving up on anything unusual.
//!
//! The methods are `#[inline(always)]`: a cursor whose address is taken lives in memory instead of registers, which
//! would slow down every field of every line.

/// The maximum number of digits. Longer numbers might overflow.
const DIGITS: usize = 18;

/// A position in a block of lines.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'b> {
    rest: &'b [u8],
    /// The length of the whole block.
    end: usize,
}

impl<'b> Cursor<'b> {
    #[inline(always)]
    pub(super) fn new(block: &'b [u8], start: usize) -> Self {
        Cursor {
            rest: &block[start..],
            end: block.len(),
        }
    }

    /// The offset in the block.
    #[inline(always)]
    pub(super) fn place(&self) -> usize {
        self.end - self.rest.len()
    }

    #[inline(always)]
    fn skip(&mut self, count: usize) {
        self.rest = &self.rest[count..];
    }

    #[inline(always)]
    pub(super) fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    #[inline(always)]
    pub(super) fn next(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    #[inline(always)]
    pub(super) fn take(&mut self, wanted: u8) -> Option<()> {
        (self.next()? == wanted).then_some(())
    }

    #[inline(always)]
    pub(super) fn pass_space(&mut self) {
        while let [b' ' | b'\t' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    /// Passes the spaces and commas that separate EDN's forms within a line.
    #[inline(always)]
    pub(super) fn pass_separators(&mut self) {
        while let [b' ' | b',' | b'\t' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    /// Parses the letters, digits and usual punctuation of a keyword or tag. The caller must check the byte that follows.
    #[inline(always)]
    pub(super) fn word(&mut self) -> Option<&'b [u8]> {
        let is_inside =
            |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'/' | b'?');
        let length = self.rest.iter().position(|byte| !is_inside(byte))?;
        let word = self.rest.split_off(..length)?;
        (length > 0).then_some(word)
    }

    /// Consumes `wanted`, or returns `None` if it does not come next.
    #[inline(always)]
    pub(super) fn past<const N: usize>(&mut self, wanted: &[u8; N]) -> Option<&mut Self> {
        let (next, rest) = self.rest.split_first_chunk()?;
        if next != wanted {
            return None;
        }
        self.rest = rest;
        Some(self)
    }

    /// Consumes `wanted` if it comes next, and returns whether it did.
    #[inline(always)]
    pub(super) fn passes<const N: usize>(&mut self, wanted: &[u8; N]) -> bool {
        self.past(wanted).is_some()
    }

    /// Whether these bytes are next.
    #[inline(always)]
    pub(super) fn sees<const N: usize>(&self, wanted: &[u8; N]) -> bool {
        self.rest.first_chunk() == Some(wanted)
    }

    /// Parses a string of one to eight bytes into a non-zero `u64`. Also returns the cursor after it.
    #[inline(always)]
    pub(super) fn short(mut self) -> Option<(u64, Self)> {
        let ten: &[u8; 10] = self.rest.first_chunk()?;
        let eight = word(&ten[1..9]);
        let length = odd(eight).trailing_zeros() as usize / 8;
        if ten[0] != b'"' || length == 0 || ten[1 + length] != b'"' {
            return None;
        }
        self.skip(length + 2);
        Some((eight << (64 - 8 * length), self))
    }

    /// Parses a field name as raw bytes.
    #[inline(always)]
    pub(super) fn name(&mut self) -> Option<&'b [u8]> {
        self.take(b'"')?;
        let name = &self.rest[..self.rest.iter().position(|&byte| byte == b'"')?];
        self.skip(name.len() + 1);
        Some(name)
    }

    /// Parses a string without escapes.
    #[inline(always)]
    pub(super) fn text(&mut self) -> Option<&'b str> {
        self.take(b'"')?;
        let text = std::str::from_utf8(&self.rest[..unescaped(self.rest)?]).ok()?;
        self.skip(text.len() + 1);
        Some(text)
    }

    /// Parses an unsigned integer. The caller must check the byte that follows.
    #[inline(always)]
    pub(super) fn unsigned(&mut self) -> Option<u64> {
        let (number, length) = match self.rest.first_chunk().and_then(few_digits) {
            Some(found) => found,
            None => any_digits(self.rest)?,
        };
        if self.rest[0] == b'0' && length > 1 {
            return None;
        }
        self.skip(length);
        Some(number)
    }

    #[inline(always)]
    pub(super) fn signed(&mut self) -> Option<i64> {
        match self.rest {
            [digit @ b'0'..=b'9', next, ..] if !next.is_ascii_digit() => {
                self.skip(1);
                Some(i64::from(digit - b'0'))
            }
            [b'-', rest @ ..] => {
                self.rest = rest;
                // Leave `-0` to the general parser, because some parsers read it as a float.
                Some(-(self.unsigned()? as i64)).filter(|&number| number != 0)
            }
            _ => Some(self.unsigned()? as i64),
        }
    }
}

const ONES: u64 = u64::from_ne_bytes([1; 8]);
const HIGH: u64 = ONES << 7;
const TENS: [u64; 8] = [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000];

#[inline]
fn word(eight: &[u8]) -> u64 {
    u64::from_le_bytes(eight.try_into().expect("eight bytes"))
}

/// Parses one to fifteen digits. Returns the number and the digit count.
#[inline(always)]
fn few_digits(bytes: &[u8; 16]) -> Option<(u64, usize)> {
    let (first, second) = (word(&bytes[..8]), word(&bytes[8..]));
    match digits(first) {
        0 => None,
        length @ 1..8 => Some((eight_digits(first << (64 - 8 * length)), length)),
        _ => {
            let more = Some(digits(second)).filter(|&more| more < 8)?;
            let last = eight_digits(second << 8 << (56 - 8 * more));
            Some((eight_digits(first) * TENS[more] + last, 8 + more))
        }
    }
}

/// Like `few_digits`, but for up to [`DIGITS`] digits, and also at the end of a block.
#[inline(never)]
fn any_digits(bytes: &[u8]) -> Option<(u64, usize)> {
    let digits = bytes.iter().take_while(|byte| byte.is_ascii_digit());
    let (mut number, mut length) = (0, 0);
    for digit in digits.take(DIGITS + 1) {
        (number, length) = (number * 10 + u64::from(digit - b'0'), length + 1);
    }
    (1..=DIGITS).contains(&length).then_some((number, length))
}

/// The number of leading ASCII digits in eight bytes.
#[inline]
fn digits(eight: u64) -> usize {
    // After the XOR a digit is below 10, so adding 118 leaves its high bit clear. A carry only affects bytes after a
    // non-digit.
    let values = eight ^ (ONES * 0x30);
    let others = (values | values.wrapping_add(ONES * 118)) & HIGH;
    others.trailing_zeros() as usize / 8
}

/// Converts eight digits to a number; missing leading digits are zero bytes. Each step combines adjacent pairs
/// (Lemire, "Quickly parsing eight digits", 2018).
#[inline]
fn eight_digits(eight: u64) -> u64 {
    let ones = eight & (ONES * 0x0f);
    let tens = ones.wrapping_mul(10 << 8 | 1) >> 8 & 0x00ff_00ff_00ff_00ff;
    let hundreds = tens.wrapping_mul(100 << 16 | 1) >> 16 & 0x0000_ffff_0000_ffff;
    hundreds.wrapping_mul(10_000 << 32 | 1) >> 32
}

/// The number of bytes before the closing quote. `None` if a backslash or a control character comes first.
#[inline]
fn unescaped(bytes: &[u8]) -> Option<usize> {
    let mut at = 0;
    // Eight bytes at a time ("Bit Twiddling Hacks", Sean Eron Anderson: a byte less than n).
    while let Some(eight) = bytes.get(at..at + 8) {
        let found = odd(word(eight));
        if found != 0 {
            at += found.trailing_zeros() as usize / 8;
            return (bytes[at] == b'"').then_some(at);
        }
        at += 8;
    }
    let odd = bytes[at..]
        .iter()
        .position(|&byte| byte == b'"' || byte == b'\\' || byte < 0x20)?;
    (bytes[at + odd] == b'"').then_some(at + odd)
}

/// Sets the high bit of the first quote, backslash or control character in eight bytes. Later bits are unreliable.
#[inline]
fn odd(eight: u64) -> u64 {
    let quote = eight ^ (ONES * u64::from(b'"'));
    let slash = eight ^ (ONES * u64::from(b'\\'));
    let low = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & HIGH;
    low(quote, 1) | low(slash, 1) | low(eight, 0x20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_any_length_are_read_wherever_they_end() {
        for digits in ["7012345678901234567890", "0", "01", "99999999999999999999", ""] {
            for length in 0..=digits.len() {
                for tail in ["", ",", "}", ",\"value\":12345678}"] {
                    let text = format!("{}{tail}", &digits[..length]);
                    let mut at = Cursor::new(text.as_bytes(), 0);
                    let usual =
                        (1..=DIGITS).contains(&length) && (length == 1 || digits.as_bytes()[0] != b'0');
                    let expected = usual.then(|| digits[..length].parse().expect("digits"));
                    assert_eq!(at.unsigned(), expected, "{text}");
                    assert!(!usual || at.place() == length, "{text}");
                }
            }
        }
    }
}

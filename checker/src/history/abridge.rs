//! Bounds the length of a message that quotes its input.

/// The length limits in bytes for one quoted value or word, and for a whole message.
const LONGEST_QUOTE: usize = 300;
const LONGEST_MESSAGE: usize = 2000;

/// Shortens `text` to about `most` bytes by cutting out its middle.
fn ends(text: &str, most: usize) -> String {
    if text.len() <= most {
        return text.to_owned();
    }
    let (head, tail) = (
        text.floor_char_boundary(most * 2 / 3),
        text.ceil_char_boundary(text.len() - most / 3),
    );
    format!(
        "{} … ({} bytes left out) … {}",
        &text[..head],
        tail - head,
        &text[tail..]
    )
}

/// Shortens a message by cutting out the middle of each long value, and then the middle of the whole message if it is
/// still too long.
pub fn abridged(message: String) -> String {
    if message.len() <= 2 * LONGEST_QUOTE {
        return message;
    }
    let (mut depth, mut is_quoted) = (0_usize, false);
    let words = message.split_inclusive(|character| {
        match character {
            '"' => is_quoted = !is_quoted,
            '[' | '{' if !is_quoted => depth += 1,
            ']' | '}' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        character == ' ' && depth == 0 && !is_quoted
    });
    // An abridged value is slightly longer than `LONGEST_QUOTE`, because it includes a note on how many bytes were left
    // out. The margin of 60 bytes prevents such a value from being cut again.
    let words = words.map(|word| match word.len() > LONGEST_QUOTE + 60 {
        true => ends(word, LONGEST_QUOTE),
        false => word.to_owned(),
    });
    let short = String::from_iter(words);
    match short.len() > LONGEST_MESSAGE {
        true => ends(&short, LONGEST_MESSAGE / 2),
        false => short,
    }
}

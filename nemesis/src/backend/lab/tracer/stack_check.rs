//! Decodes the check for stack overflow with which a Go function starts on x86-64.
//!
//! Go's runtime also uses this check to preempt a goroutine. A thread that is simply stopped would block the next
//! garbage collection, and so the whole program. The tracer therefore makes a held goroutine repeat the check, which
//! lets the runtime preempt it without it ever entering the function's body.

/// The layout of one function's stack check. The offsets are from the start of the function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StackCheck {
    /// The `jbe` that ends the check. The instructions before it can be repeated.
    pub(super) jump: u64,
    /// The instruction after the `jbe`, where the function's body starts.
    pub(super) body: u64,
    /// The target of the `jbe`, which calls the runtime and then starts the function again.
    pub(super) slow_path: u64,
    /// Whether `rcx` points to the goroutine, as before Go 1.17. Otherwise `r14` does.
    pub(super) uses_rcx: bool,
}

impl StackCheck {
    /// Decodes the stack check at the start of a function's machine code. Returns `None` if there is no known form of
    /// it, as in a small function that calls no other function.
    pub(super) fn of(function: &[u8]) -> Option<Self> {
        let (code, uses_rcx) = match function {
            // `mov rcx, fs:[N]`, or the same load in two instructions.
            [0x64, 0x48, 0x8b, 0x0c, 0x25, _, _, _, _, rest @ ..]
            | [0x48, 0xc7, 0xc1, _, _, _, _, 0x64, 0x48, 0x8b, 0x09, rest @ ..]
            | [0x48, 0x8b, 0x0d, _, _, _, _, 0x64, 0x48, 0x8b, 0x09, rest @ ..] => (rest, true),
            _ => (function, false),
        };
        let code = match code {
            // lea rax or r12, [rsp - N]
            [0x48, 0x8d, 0x44, 0x24, _, rest @ ..]
            | [0x4c, 0x8d, 0x64, 0x24, _, rest @ ..]
            | [0x48, 0x8d, 0x84, 0x24, _, _, _, _, rest @ ..]
            | [0x4c, 0x8d, 0xa4, 0x24, _, _, _, _, rest @ ..]
            // mov r12, rsp; sub r12, N; jb
            | [0x49, 0x89, 0xe4, 0x49, 0x81, 0xec, _, _, _, _, 0x72, _, rest @ ..]
            | [0x49, 0x89, 0xe4, 0x49, 0x81, 0xec, _, _, _, _, 0x0f, 0x82, _, _, _, _, rest @ ..] => rest,
            _ => code,
        };
        // cmp with the goroutine's stack guard
        let ((true, [0x48, 0x3b, 0x41 | 0x61, 0x10, jump @ ..])
        | (false, [0x49 | 0x4d, 0x3b, 0x66, 0x10, jump @ ..])) = (uses_rcx, code)
        else {
            return None;
        };
        let (distance, body) = match jump {
            [0x76, distance, body @ ..] => (i32::from(distance.cast_signed()), body),
            [0x0f, 0x86, rest @ ..] => {
                let (distance, body) = rest.split_first_chunk()?;
                (i32::from_le_bytes(*distance), body)
            }
            _ => return None,
        };
        let offset = |rest: &[u8]| (function.len() - rest.len()) as u64;
        Some(Self {
            jump: offset(jump),
            body: offset(body),
            slow_path: offset(body).checked_add_signed(distance.into())?,
            uses_rcx,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_is_found_only_at_the_very_start_of_a_function() {
        let offsets =
            |code: &[u8]| StackCheck::of(code).map(|it| (it.jump, it.body, it.slow_path, it.uses_rcx));
        assert_eq!(
            offsets(b"\x49\x3b\x66\x10\x76\x20\x55"),
            Some((4, 6, 0x26, false))
        );
        let old = b"\x64\x48\x8b\x0c\x25\xf8\xff\xff\xff\x48\x8d\x44\x24\xd0\x48\x3b\x41\x10\x0f\x86\x00\x01\x00\x00";
        assert_eq!(offsets(old), Some((18, 24, 0x118, true)));
        // A bounds check in a small function has the same comparison.
        assert_eq!(offsets(b"\x48\x3b\x41\x10\x76\x20"), None);
    }
}

//! Differential fuzzing of the wildcard matcher against a naive reference implementation.

#![no_main]

use std::collections::HashMap;

use libfuzzer_sys::fuzz_target;
use tidegate_policy::wildcard_matches;

/// Longer inputs make the naive matcher slow without finding more bugs.
const LENGTH_MAX: usize = 64;
const STAR: u16 = b'*' as u16;
const QUESTION_MARK: u16 = b'?' as u16;

/// Returns `true` if `pattern[p..]` matches `text[t..]`. Memoized, since repeated `*` would
/// otherwise take exponential time.
fn naive(
    pattern: &[u16],
    text: &[u16],
    p: usize,
    t: usize,
    memo: &mut HashMap<(usize, usize), bool>,
) -> bool {
    if let Some(matches) = memo.get(&(p, t)) {
        return *matches;
    }
    let matches = match (pattern.get(p), text.get(t)) {
        (None, rest) => rest.is_none(),
        (Some(&STAR), None) => naive(pattern, text, p + 1, t, memo),
        (Some(&STAR), Some(_)) => {
            naive(pattern, text, p + 1, t, memo) || naive(pattern, text, p, t + 1, memo)
        }
        (Some(_), None) => false,
        (Some(expected), Some(actual)) => {
            (*expected == QUESTION_MARK || expected == actual)
                && naive(pattern, text, p + 1, t + 1, memo)
        }
    };
    memo.insert((p, t), matches);
    matches
}

/// A small alphabet that makes matches likely. Includes a two-byte and a four-byte character.
const ALPHABET: [char; 8] = ['a', 'b', '*', '?', '/', ':', 'é', '𝄞'];

/// Splits the input into a pattern and a text. The first byte sets the split point, and its lowest
/// bit selects `ALPHABET` or raw UTF-8.
fn split(data: &[u8]) -> Option<(String, String)> {
    let (first, rest) = data.split_first()?;
    let (pattern, text) = rest.split_at(usize::from(first >> 1) % (rest.len() + 1));
    if first & 1 == 0 {
        let to_alphabet = |bytes: &[u8]| {
            bytes.iter().map(|b| ALPHABET[usize::from(*b) % ALPHABET.len()]).collect()
        };
        return Some((to_alphabet(pattern), to_alphabet(text)));
    }
    let read = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(str::to_owned);
    Some((read(pattern)?, read(text)?))
}

fuzz_target!(|data: &[u8]| {
    let Some((pattern, text)) = split(data) else { return };
    // As in AWS, `?` matches one UTF-16 code unit.
    let p: Vec<u16> = pattern.encode_utf16().collect();
    let t: Vec<u16> = text.encode_utf16().collect();
    if p.len() > LENGTH_MAX || t.len() > LENGTH_MAX {
        return;
    }
    let expected = naive(&p, &t, 0, 0, &mut HashMap::new());
    assert_eq!(wildcard_matches(&pattern, &text), expected, "{pattern:?} {text:?}");
});

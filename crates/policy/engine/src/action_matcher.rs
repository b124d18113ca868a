//! Fast matching of an action against a pattern, usually with a few `u64` comparisons.

use crate::{Action, Budget, rules::Rules, wildcard::bytes_match};

/// Length of the compared prefix in `u64` words. The few longer actions fall back to a full match.
const PREFIX_U64S: usize = 4;

/// Length of the compared prefix in bytes.
const PREFIX_BYTES: usize = PREFIX_U64S * size_of::<u64>();

/// The first bytes of a lowercased action, padded with zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ActionPrefix([u64; PREFIX_U64S]);

impl ActionPrefix {
    pub(crate) fn new(text: &str) -> Self {
        let mut words = [0; PREFIX_U64S];
        for (word, chunk) in words.iter_mut().zip(text.as_bytes().chunks(size_of::<u64>())) {
            let mut bytes = [0; size_of::<u64>()];
            bytes.iter_mut().zip(chunk).for_each(|(byte, known)| *byte = *known);
            *word = u64::from_le_bytes(bytes);
        }
        Self(words)
    }

    /// Returns a mask that covers the first `length` bytes.
    fn mask(length: usize) -> Self {
        let mut remaining = length;
        Self([(); PREFIX_U64S].map(|()| {
            let bytes = remaining.min(size_of::<u64>());
            remaining -= bytes;
            u64::MAX.checked_shr(64 - 8 * u32::try_from(bytes).unwrap_or_default()).unwrap_or(0)
        }))
    }
}

/// A bit set of the possible first letters of an action name. Some characters share a bit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Initials(u32);

impl Initials {
    pub(crate) const ALL: Self = Self(u32::MAX);

    fn from_byte(byte: u8) -> Self {
        Self(1 << (byte % 32))
    }

    /// Returns the set for a lowercased action name.
    pub(crate) fn from_action(name: &str) -> Self {
        name.bytes().next().map_or(Self::ALL, Self::from_byte)
    }

    /// Returns the set for all actions that `pattern` can match.
    pub(crate) fn from_pattern(pattern: &str) -> Self {
        match pattern.split_once(':') {
            Some((service, name)) if !service.contains(['*', '?']) => match name.bytes().next() {
                Some(b'*' | b'?') => Self::ALL,
                first => first.map_or(Self::default(), Self::from_byte),
            },
            _ => Self::ALL,
        }
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) fn intersects(self, others: Self) -> bool {
        self.0 & others.0 != 0
    }
}

/// A compiled, lowercased action pattern.
#[derive(Clone, Debug)]
pub(crate) struct ActionMatcher {
    prefix: ActionPrefix,
    /// Selects the prefix bytes that must be equal.
    mask: ActionPrefix,
    /// The full pattern, if comparing the prefix is not sufficient.
    pattern: Option<Box<[u8]>>,
}

impl ActionMatcher {
    /// Compiles `pattern`. Assumes that actions contain no NUL bytes or wildcards.
    pub(crate) fn new(pattern: &str) -> Self {
        let head = pattern.find(['*', '?']).unwrap_or(pattern.len());
        let (mask, is_prefix_sufficient) = match pattern.get(head..) {
            // The zero padding is compared too, which checks the length.
            Some("") => (PREFIX_BYTES, head < PREFIX_BYTES),
            Some("*") => (head, head <= PREFIX_BYTES),
            _ => (head, false),
        };
        let mask = ActionPrefix::mask(mask.min(PREFIX_BYTES));
        let mut start = ActionPrefix::new(pattern);
        for (word, mask) in start.0.iter_mut().zip(mask.0) {
            *word &= mask;
        }
        Self {
            prefix: start,
            mask,
            pattern: (!is_prefix_sufficient).then(|| pattern.as_bytes().into()),
        }
    }

    #[inline]
    pub(crate) fn matches(&self, action: &Action, budget: Budget<'_>) -> bool {
        let words = action.prefix().0.iter().zip(&self.prefix.0).zip(&self.mask.0);
        let differs = words
            .fold(0, |differs, ((action, expected), mask)| differs | ((action ^ expected) & mask));
        differs == 0
            && self
                .pattern
                .as_ref()
                .is_none_or(|p| bytes_match(p, action.lower().as_bytes(), Rules::Aws, budget))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wildcard_matches;

    proptest! {
        #[test]
        fn agrees_with_wildcard_matching(
            pattern in "(a|b|aaaaaaaaaaaaaaaaaaaaaaaaaaaaa|\\*|\\?){0,4}:?(a|b|\\*|\\?){0,5}",
            name in "(a|b|aaaaaaaaaaaaaaaaaaaaaaaaaaaaa){1,3}",
        ) {
            let action = Action::parse(&format!("a:{name}")).unwrap();
            for pattern in
                [&pattern, &format!("a:{pattern}"), &format!("a:{name}"), &format!("a:{name}*")]
            {
                let expected = wildcard_matches(pattern, action.lower());
                let found = ActionMatcher::new(pattern).matches(&action, Budget::UNLIMITED);
                prop_assert_eq!(found, expected, "{}", pattern);
                let initials = Initials::from_pattern(pattern);
                prop_assert!(!expected || initials.intersects(action.initial()), "{}", pattern);
            }
        }
    }
}

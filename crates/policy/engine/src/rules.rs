//! The two sets of rules for matching policy patterns.

/// Pattern matching rules. The variants differ only for unusual input.
///
/// An allow follows [`Rules::Aws`]. A deny applies if it matches under either those or
/// [`Rules::Strict`], so behavior observed only in AWS's simulator never weakens a deny.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rules {
    /// The behavior measured on AWS.
    Aws,
    /// The literal interpretation: `?` matches one character, the first `}` ends a variable, and
    /// truncated ARNs and zero-padded addresses are invalid.
    Strict,
}

impl Rules {
    /// Returns `true` if `?` matches one UTF-16 code unit (half of an emoji) instead of one
    /// character.
    pub(crate) fn counts_utf16_units(self) -> bool {
        self == Self::Aws
    }
}

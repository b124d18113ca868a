//! The two ways to compare the patterns of a policy with a request.

/// The rules of a comparison. They differ in texts that few policies have.
///
/// A statement that allows follows [`Rules::Aws`]. One that denies applies where these or [`Rules::Strict`] say so: no measurement of a
/// simulator alone takes a deny away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rules {
    /// As AWS was measured to compare.
    Aws,
    /// The literal reading: `?` is one character, the first brace ends a variable, and a short ARN
    /// or an address with leading zeros can't be compared.
    Strict,
}

impl Rules {
    /// Returns true where `?` stands for one UTF-16 unit, so that an emoji takes two. Else it stands for one character.
    pub(crate) fn count_units(self) -> bool {
        self == Self::Aws
    }
}

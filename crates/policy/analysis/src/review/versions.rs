//! The two versions of anything that a change affects.

use super::finding::Kind;
use crate::snapshot::{Account, Snapshot};

/// A value before and after the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Versions<T> {
    pub(super) before: T,
    pub(super) after: T,
}

/// The kind of difference that a comparison looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    /// Requests that only the new version allows.
    Gain,
    /// Requests that only the old version allows.
    Loss,
}

impl Direction {
    /// Returns the kind of a finding in this direction, unless a more serious one applies.
    pub(super) fn ordinary_kind(self) -> Kind {
        match self {
            Self::Gain => Kind::Access,
            Self::Loss => Kind::Lost,
        }
    }
}

impl<T> Versions<T> {
    pub(super) fn as_ref(&self) -> Versions<&T> {
        Versions { before: &self.before, after: &self.after }
    }

    pub(super) fn map<U>(self, mut convert: impl FnMut(T) -> U) -> Versions<U> {
        Versions { before: convert(self.before), after: convert(self.after) }
    }

    /// Returns the version that allows the requests which `direction` looks for.
    pub(super) fn allowing(&self, direction: Direction) -> &T {
        match direction {
            Direction::Gain => &self.after,
            Direction::Loss => &self.before,
        }
    }

    /// Returns the version that denies the requests which `direction` looks for.
    pub(super) fn denying(&self, direction: Direction) -> &T {
        match direction {
            Direction::Gain => &self.before,
            Direction::Loss => &self.after,
        }
    }
}

impl<T: PartialEq> Versions<T> {
    pub(super) fn is_changed(&self) -> bool {
        self.before != self.after
    }
}

impl<'a> Versions<&'a Snapshot> {
    /// Iterates over both versions of each account.
    pub(super) fn accounts(self) -> impl Iterator<Item = Versions<&'a Account>> {
        self.after.accounts.iter().filter_map(move |(id, after)| {
            let before = self.before.accounts.get(id)?;
            Some(Versions { before, after })
        })
    }
}

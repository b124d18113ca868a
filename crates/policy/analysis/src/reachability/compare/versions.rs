//! The old and the new version of a value.

/// A value before and after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Versions<T> {
    pub(super) old: T,
    pub(super) new: T,
}

impl<T> Versions<T> {
    pub(super) fn as_ref(&self) -> Versions<&T> {
        Versions { old: &self.old, new: &self.new }
    }

    /// Applies `f` to the old value, and then to the new one.
    pub(super) fn map<U>(self, mut f: impl FnMut(T) -> U) -> Versions<U> {
        Versions { old: f(self.old), new: f(self.new) }
    }

    /// Applies `f` to both old values, and then to both new values.
    pub(super) fn zip_with<U, V>(
        self,
        other: Versions<U>,
        mut f: impl FnMut(T, U) -> V,
    ) -> Versions<V> {
        Versions { old: f(self.old, other.old), new: f(self.new, other.new) }
    }

    /// Iterates over the old value and the new one.
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        [&self.old, &self.new].into_iter()
    }

    pub(super) fn differ(&self) -> bool
    where
        T: PartialEq,
    {
        self.old != self.new
    }
}

impl<T> Versions<Option<T>> {
    /// Returns both values, unless one is missing.
    pub(super) fn both(&self) -> Option<Versions<&T>> {
        Some(Versions { old: self.old.as_ref()?, new: self.new.as_ref()? })
    }
}

impl<T> From<[T; 2]> for Versions<T> {
    fn from([old, new]: [T; 2]) -> Self {
        Self { old, new }
    }
}

impl<T> IntoIterator for Versions<T> {
    type Item = T;
    type IntoIter = core::array::IntoIter<T, 2>;

    fn into_iter(self) -> Self::IntoIter {
        [self.old, self.new].into_iter()
    }
}

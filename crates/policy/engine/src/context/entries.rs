//! The keys and values of a context.

use smallvec::SmallVec;

use super::Value;

/// Up to this many entries are searched linearly.
const LINEAR_SCAN_MAX: usize = 16;

type Entry = (Box<str>, Value);

/// Lowercase keys with their values, in insertion order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entries {
    list: SmallVec<Entry, 4>,
    /// Set exactly if there are more than [`LINEAR_SCAN_MAX`] entries. It is boxed because most
    /// contexts have none, and they are moved often.
    index: Option<Box<Index>>,
}

/// The positions of the entries, sorted by their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Index(Vec<usize>);

fn key_at(list: &[Entry], position: usize) -> &str {
    list.get(position).map_or("", |entry| &entry.0)
}

impl Index {
    fn build(list: &[Entry]) -> Option<Box<Self>> {
        (list.len() > LINEAR_SCAN_MAX).then(|| {
            let mut positions: Vec<usize> = (0..list.len()).collect();
            positions.sort_by_key(|position| key_at(list, *position));
            Box::new(Self(positions))
        })
    }

    fn search(&self, list: &[Entry], lower: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|position| key_at(list, *position).cmp(lower))
    }
}

impl Entries {
    pub(super) fn as_slice(&self) -> &[Entry] {
        &self.list
    }

    fn position_of_lower(&self, lower: &str) -> Option<usize> {
        match &self.index {
            None => self.list.iter().position(|(key, _)| **key == *lower),
            Some(index) => index.0.get(index.search(&self.list, lower).ok()?).copied(),
        }
    }

    fn position(&self, key: &str) -> Option<usize> {
        if self.index.is_some() {
            return self.position_of_lower(&key.to_ascii_lowercase());
        }
        self.list.iter().position(|(known, _)| known.eq_ignore_ascii_case(key))
    }

    /// Returns the value of `key`, ignoring case.
    pub(super) fn get(&self, key: &str) -> Option<&Value> {
        self.as_slice().get(self.position(key)?).map(|entry| &entry.1)
    }

    /// Like `get`, for a key that is already lowercase. Does not allocate.
    pub(super) fn get_lower(&self, lower: &str) -> Option<&Value> {
        self.as_slice().get(self.position_of_lower(lower)?).map(|entry| &entry.1)
    }

    /// Sets `key`, replacing any previous value.
    pub(super) fn insert(&mut self, key: &str, value: Value) {
        let lower = key.to_ascii_lowercase();
        if let Some(position) = self.position_of_lower(&lower) {
            if let Some(entry) = self.list.get_mut(position) {
                entry.1 = value;
            }
            return;
        }
        if let Some(index) = &mut self.index {
            let (Ok(rank) | Err(rank)) = index.search(&self.list, &lower);
            index.0.insert(rank, self.list.len());
        }
        self.list.push((lower.into(), value));
        if self.index.is_none() {
            self.index = Index::build(&self.list);
        }
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        let count = self.list.len();
        self.list.retain(|(key, _)| keep(key));
        if self.list.len() < count {
            self.index = Index::build(&self.list);
        }
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = (&str, &mut Value)> {
        self.list.iter_mut().map(|(key, value)| (&**key, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_follows_insertions_and_removals() {
        for count in [3, LINEAR_SCAN_MAX + 1, 200] {
            let mut entries = Entries::default();
            for n in (0..count).rev() {
                entries.insert(&format!("A:Key{n}"), "old".into());
            }
            for n in 0..count {
                entries.insert(&format!("a:KEY{n}"), n.to_string().into());
            }
            assert_eq!(entries.as_slice().len(), count);
            assert_eq!(key_at(entries.as_slice(), count - 1), "a:key0");
            entries.retain(|key| !key.ends_with('1'));
            for n in 0..=count {
                let expected = (n < count && n % 10 != 1).then(|| Value::from(n.to_string()));
                assert_eq!(entries.get(&format!("a:Key{n}")), expected.as_ref());
                assert_eq!(entries.get_lower(&format!("a:key{n}")), expected.as_ref());
            }
        }
    }
}

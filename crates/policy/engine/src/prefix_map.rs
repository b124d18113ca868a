//! A radix tree that finds all keys that are prefixes of a string.
//!
//! A search reads the input once, regardless of the number of keys. For cache locality, nodes are
//! stored in one array with siblings adjacent, and all labels share one buffer.

use core::ops::ControlFlow;
use std::collections::BTreeMap;

/// An immutable map from string prefixes to values.
#[derive(Clone, Debug)]
pub(crate) struct PrefixMap<V> {
    /// The root is at index 0.
    nodes: Box<[Node]>,
    /// Storage for node labels and edge bytes.
    buffer: Box<[u8]>,
    values: Box<[V]>,
}

/// A tree node. Indexes refer to the map's arrays.
#[derive(Clone, Copy, Debug, Default)]
struct Node {
    /// The key bytes that follow the edge byte leading to this node.
    label: ByteSlice,
    /// The first byte of each child, sorted.
    edges: ByteSlice,
    /// Index of the first child. The others follow it.
    children: u32,
    /// Index of the value for the key that ends here, or [`NO_VALUE`].
    value: u32,
}

/// A byte string stored in the map's buffer.
#[derive(Clone, Copy, Debug, Default)]
struct ByteSlice {
    /// The first eight bytes, little-endian and zero-padded.
    inline: u64,
    length: u32,
    /// Offset in `PrefixMap::buffer`.
    offset: u32,
}

/// Marks a node without a value.
const NO_VALUE: u32 = u32::MAX;

const WORD_BYTES: usize = size_of::<u64>();

impl ByteSlice {
    /// Strips this string from the start of `text`. Returns `None` if it is not a prefix.
    #[inline]
    fn strip_from<'t>(self, buffer: &[u8], text: &'t [u8]) -> Option<&'t [u8]> {
        let length = self.length as usize;
        if length <= WORD_BYTES
            && let Some(word) = text.first_chunk()
        {
            let differs = u64::from_le_bytes(*word) ^ self.inline;
            let outside = (WORD_BYTES - length) * 8;
            // Shifting by 64 bits would overflow.
            let same = length == 0 || differs << outside == 0;
            return if same { text.get(length..) } else { None };
        }
        text.strip_prefix(self.bytes(buffer))
    }

    /// Returns the position of the first occurrence of `byte`.
    #[inline]
    fn position(self, buffer: &[u8], byte: u8) -> Option<usize> {
        if self.length as usize > WORD_BYTES {
            return self.bytes(buffer).binary_search(&byte).ok();
        }
        // The standard SWAR trick for finding the lowest zero byte.
        let zeros = self.inline ^ u64::from_le_bytes([byte; WORD_BYTES]);
        let found = zeros.wrapping_sub(u64::from_le_bytes([0x01; WORD_BYTES]))
            & !zeros
            & u64::from_le_bytes([0x80; WORD_BYTES]);
        let index = found.trailing_zeros() / 8;
        (index < self.length).then_some(index as usize)
    }

    fn bytes(self, buffer: &[u8]) -> &[u8] {
        let index = self.offset as usize;
        buffer.get(index..index + self.length as usize).unwrap_or_default()
    }
}

impl<V> PrefixMap<V> {
    pub(crate) fn new(entries: BTreeMap<&str, V>) -> Self {
        let mut values = Vec::with_capacity(entries.len());
        let keys: Vec<&[u8]> = entries
            .into_iter()
            .map(|(key, value)| {
                values.push(value);
                key.as_bytes()
            })
            .collect();
        let mut builder =
            TreeBuilder { keys: &keys, nodes: vec![Node::default()], buffer: Vec::new() };
        builder.build_node(0, 0, 0, 0..keys.len());
        let (nodes, buffer) = (builder.nodes.into(), builder.buffer.into());
        Self { nodes, buffer, values: values.into() }
    }

    /// Calls `visit` with the value of each key that is a prefix of `text` and the remaining text,
    /// shortest key first, until it breaks.
    #[inline]
    pub(crate) fn for_each_prefix<'m, 't>(
        &'m self,
        text: &'t [u8],
        mut visit: impl FnMut(&'m V, &'t [u8]) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut next = self.nodes.first().map(|root| (root, text));
        while let Some((node, rest)) = next {
            if let Some(value) = self.values.get(node.value as usize) {
                visit(value, rest)?;
            }
            next = self.child(node, rest);
        }
        ControlFlow::Continue(())
    }

    /// Returns the child of `node` that matches `text`, and the remaining text.
    #[inline]
    fn child<'t>(&self, node: &Node, text: &'t [u8]) -> Option<(&Node, &'t [u8])> {
        let (edge, suffix) = text.split_first()?;
        let number = node.edges.position(&self.buffer, *edge)?;
        let child = self.nodes.get(node.children as usize + number)?;
        Some((child, child.label.strip_from(&self.buffer, suffix)?))
    }
}

/// Builds the tree. Value indexes follow the order of the keys.
struct TreeBuilder<'k> {
    keys: &'k [&'k [u8]],
    nodes: Vec<Node>,
    buffer: Vec<u8>,
}

impl TreeBuilder<'_> {
    /// Builds the node at `index` for the sorted keys in `range`, which share their first `to`
    /// bytes. Its label is bytes `from..to`.
    fn build_node(
        &mut self,
        index: usize,
        from: usize,
        to: usize,
        mut range: core::ops::Range<usize>,
    ) {
        let keys = self.keys.get(range.clone()).unwrap_or_default();
        let label = keys.first().and_then(|key| key.get(from..to)).unwrap_or_default();
        let label = self.store(label.iter().copied());
        let mut node = Node { label, value: NO_VALUE, ..Node::default() };
        // A key that ends here sorts first.
        if keys.first().is_some_and(|key| key.len() == to) {
            node.value = to_u32(range.start);
            range.start += 1;
        }
        let longer = self.keys.get(range.clone()).unwrap_or_default();
        let subtrees: Vec<&[&[u8]]> = longer.chunk_by(|a, b| a.get(to) == b.get(to)).collect();
        let edge = |subtree: &&[&[u8]]| subtree.first().and_then(|key| key.get(to).copied());
        node.edges = self.store(subtrees.iter().filter_map(edge));
        node.children = to_u32(self.nodes.len());
        self.nodes.resize(self.nodes.len() + subtrees.len(), Node::default());
        if let Some(slot) = self.nodes.get_mut(index) {
            *slot = node;
        }
        let mut start = range.start;
        for (child, subtree) in (node.children as usize..).zip(subtrees) {
            let end = start + subtree.len();
            self.build_node(child, to + 1, common_prefix_len(subtree), start..end);
            start = end;
        }
    }

    fn store(&mut self, bytes: impl Iterator<Item = u8>) -> ByteSlice {
        let index = self.buffer.len();
        self.buffer.extend(bytes);
        let text = self.buffer.get(index..).unwrap_or_default();
        let mut start = [0; WORD_BYTES];
        for (byte, known) in start.iter_mut().zip(text) {
            *byte = *known;
        }
        ByteSlice {
            inline: u64::from_le_bytes(start),
            length: to_u32(text.len()),
            offset: to_u32(index),
        }
    }
}

/// Converts an index to `u32`. Policy size limits keep it in range.
fn to_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(NO_VALUE)
}

/// Returns the length of the common prefix of sorted keys, which is that of the first and last.
fn common_prefix_len(keys: &[&[u8]]) -> usize {
    match keys {
        [first, .., last] => first.iter().zip(*last).take_while(|(a, b)| a == b).count(),
        [only] => only.len(),
        [] => 0,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn finds_exactly_the_prefix_keys(
            keys in prop::collection::vec("[a-lé]{0,5}", 0..40),
            text in "[a-lé]{0,8}",
        ) {
            let map = PrefixMap::new(keys.iter().map(|k| (k.as_str(), k.clone())).collect());
            let suffix = |key| Some((key, text.strip_prefix(key)?.as_bytes()));
            let mut expected: Vec<_> = keys.iter().filter_map(|k| suffix(k.as_str())).collect();
            expected.sort();
            expected.dedup();
            let mut found = Vec::new();
            let end = map.for_each_prefix(text.as_bytes(), |key, suffix| {
                found.push((key.as_str(), suffix));
                ControlFlow::Continue(())
            });
            prop_assert_eq!((found, end), (expected, ControlFlow::Continue(())));
        }
    }
}

//! Small Merkle trees, so that one signature covers many items that can be verified independently.
//!
//! As in RFC 6962, leaves and inner nodes are hashed with different prefixes, and the left
//! subtree's size is the largest power of two below the tree's size.

use aws_lc_rs::digest::{Context, SHA256};

/// A SHA-256 hash.
pub type Hash = [u8; 32];

fn finish(context: Context) -> Hash {
    let mut hash = [0; 32];
    for (out, byte) in hash.iter_mut().zip(context.finish().as_ref()) {
        *out = *byte;
    }
    hash
}

/// Hashes a leaf. Each part is length-prefixed, so the encoding is unambiguous.
pub fn leaf<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Hash {
    let mut context = Context::new(&SHA256);
    context.update(&[0]);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    finish(context)
}

fn inner(left: &Hash, right: &Hash) -> Hash {
    let mut context = Context::new(&SHA256);
    context.update(&[1]);
    context.update(left);
    context.update(right);
    finish(context)
}

/// Returns the size of the left subtree.
fn split(size: usize) -> usize {
    size.next_power_of_two() / 2
}

/// Returns the root hash. A single leaf is its own root, and an empty tree's root is all zeros.
pub fn root(leaves: &[Hash]) -> Hash {
    match leaves {
        [] => [0; 32],
        [one] => *one,
        more => {
            let (left, right) = more.split_at(split(more.len()));
            inner(&root(left), &root(right))
        }
    }
}

/// Returns the inclusion proof for leaf `index`: the sibling hashes from the leaf up to the root.
pub fn path(leaves: &[Hash], index: usize) -> Vec<Hash> {
    if leaves.len() < 2 {
        return Vec::new();
    }
    let mid = split(leaves.len());
    let (left, right) = leaves.split_at(mid);
    let (mut path, sibling) =
        if index < mid { (path(left, index), right) } else { (path(right, index - mid), left) };
    path.push(root(sibling));
    path
}

/// Computes the root of a tree of `size` leaves from a leaf and its inclusion proof. Returns `None`
/// if `index` or the proof's length does not fit the tree.
pub fn root_from_path(leaf: Hash, index: usize, size: usize, path: &[Hash]) -> Option<Hash> {
    if index >= size {
        return None;
    }
    if size == 1 {
        return path.is_empty().then_some(leaf);
    }
    let (sibling, rest) = path.split_last()?;
    let mid = split(size);
    if index < mid {
        Some(inner(&root_from_path(leaf, index, mid, rest)?, sibling))
    } else {
        Some(inner(sibling, &root_from_path(leaf, index - mid, size - mid, rest)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaves(size: usize) -> Vec<Hash> {
        (0..size).map(|n| leaf([&n.to_be_bytes()[..]])).collect()
    }

    #[test]
    fn proof_is_valid_only_at_its_index() {
        for size in 1..20 {
            let leaves = leaves(size);
            let root = root(&leaves);
            for (index, leaf) in leaves.iter().enumerate() {
                let path = path(&leaves, index);
                assert_eq!(root_from_path(*leaf, index, size, &path), Some(root));
                for other in (0..size).filter(|other| *other != index) {
                    assert_ne!(root_from_path(*leaf, other, size, &path), Some(root));
                }
                let forged = super::leaf([&b"forged"[..]]);
                assert_ne!(root_from_path(forged, index, size, &path), Some(root));
            }
        }
    }

    #[test]
    fn rejects_invalid_index_or_path() {
        let one = leaves(1);
        assert_eq!(root_from_path(one[0], 1, 1, &[]), None);
        assert_eq!(root_from_path(one[0], 0, 0, &[]), None);
        assert_eq!(root_from_path(one[0], 0, 1, &one), None);
        assert_eq!(root_from_path(one[0], 0, 3, &one), None);
        assert_eq!(root_from_path(one[0], 0, usize::MAX, &[]), None);
    }

    #[test]
    fn leaf_encoding_is_unambiguous() {
        assert_ne!(leaf([&b"ab"[..], b"c"]), leaf([&b"a"[..], b"bc"]));
        let pair = leaves(2);
        assert_ne!(leaf([&pair[0][..], &pair[1]]), root(&pair));
    }
}

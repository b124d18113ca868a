//! Property tests of the lattice laws.

use core::fmt::Debug;
use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::{Clock, GroupId, Origin, Stamp};

fn merged<L: Lattice + Clone>(a: &L, b: &L) -> L {
    let mut a = a.clone();
    a.merge(b);
    a
}

fn assert_laws<L: Lattice + Clone + PartialEq + Debug>(a: &L, b: &L, c: &L) {
    assert_eq!(merged(a, b), merged(b, a), "commutative");
    assert_eq!(merged(&merged(a, b), c), merged(a, &merged(b, c)), "associative");
    assert_eq!(merged(a, a), *a, "idempotent");
    assert_eq!(merged(&merged(a, b), b), merged(a, b), "monotone");
}

fn lww() -> impl Strategy<Value = LwwRecord> {
    let value = prop::option::of(prop::collection::vec(any::<u8>(), 0..2).prop_map(Bytes::from));
    (value, 0..2u64, 0..3u64)
        .prop_map(|(v, epoch, revision)| LwwRecord::new(v, Stamp { epoch, revision }))
}

/// Generates a set from random additions and removals.
fn two_phase() -> impl Strategy<Value = TwoPhaseSet<u8>> {
    prop::collection::vec((any::<bool>(), 0..6u8), 0..10).prop_map(|steps| {
        let mut set = TwoPhaseSet::default();
        for (add, member) in steps {
            if add { set.add(member) } else { set.remove([member]) }
        }
        set
    })
}

fn clock() -> impl Strategy<Value = Clock> {
    prop::collection::vec((0..3u32, 0..2u32, 0..9u64), 0..6).prop_map(|positions| {
        let origin = |group, generation| Origin::Group { group: GroupId(group), generation };
        positions.into_iter().map(|(group, generation, s)| (origin(group, generation), s)).collect()
    })
}

fn last_used() -> impl Strategy<Value = BTreeMap<u8, MaxReg<(u64, u8)>>> {
    prop::collection::btree_map(0..4u8, (0..9u64, any::<u8>()).prop_map(MaxReg), 0..4)
}

proptest! {
    #[test]
    fn lww_record(a in lww(), b in lww(), c in lww()) { assert_laws(&a, &b, &c); }
    #[test]
    fn max_reg(a: u8, b: u8, c: u8) { assert_laws(&MaxReg(a), &MaxReg(b), &MaxReg(c)); }
    #[test]
    fn two_phase_set(a in two_phase(), b in two_phase(), c in two_phase()) {
        assert_laws(&a, &b, &c);
    }
    #[test]
    fn clocks(a in clock(), b in clock(), c in clock()) { assert_laws(&a, &b, &c); }
    #[test]
    fn map_of_max_reg(a in last_used(), b in last_used(), c in last_used()) {
        assert_laws(&a, &b, &c);
    }

    /// Merging the previous value into the result of a write changes nothing.
    #[test]
    fn writes_are_inflationary(set in two_phase(), member in 0..6u8) {
        let (mut added, mut removed) = (set.clone(), set.clone());
        added.add(member);
        removed.remove([member]);
        prop_assert_eq!(merged(&added, &set), added);
        prop_assert_eq!(merged(&removed, &set), removed);
    }
}

#[test]
fn removed_member_cannot_be_readded() {
    let mut set = TwoPhaseSet::default();
    set.add(1);
    set.remove([1]);
    set.add(1);
    set.add(2);
    assert_eq!(set.iter().collect::<Vec<_>>(), [&2]);
    assert!(set.contains(&2) && !set.contains(&1));
}

#[test]
fn detects_stamp_conflict() {
    let stamp = Stamp { epoch: 0, revision: 1 };
    let record = |v: &'static str| LwwRecord::new(Some(v.into()), stamp);
    assert!(record("a").conflicts(&record("b")));
    assert!(!record("a").conflicts(&record("a")));
}

//! A change is pending, complete or replaced, and can be canceled while it is pending.

use super::*;

fn group(id: u32, old: &[u64], new: &[u64]) -> Group {
    Group {
        id,
        settled_voters: old.to_vec(),
        voters: new.to_vec(),
        leaving: old.iter().copied().filter(|node| !new.contains(node)).collect(),
        changing: old != new,
        ..Group::default()
    }
}

#[test]
fn follows_only_its_own_change() {
    let assign =
        ChangeVotersRequest { voters: vec![4, 2, 1], groups: vec![0], ..Default::default() };
    let replace = RetireNodeRequest { id: 3, replacement: 4, ..Default::default() };
    for change in [VoterChange::Assign(assign), VoterChange::Replace(replace)] {
        for (old, new, expected) in [
            ([1, 2, 3], [1, 2, 4], Ok(1)),
            ([1, 2, 4], [1, 2, 4], Ok(0)),
            ([1, 2, 3], [1, 2, 3], Err(Superseded(0))),
            ([1, 2, 3], [1, 2, 5], Err(Superseded(0))),
        ] {
            let pending = change.pending(vec![group(0, &old, &new), group(1, &[7], &[8])]);
            assert_eq!(pending.map(|groups| groups.len()), expected, "{old:?} to {new:?}");
        }
    }
}

#[test]
fn cancels_each_group_with_its_own_voters() {
    let groups = [group(0, &[1, 2, 3], &[4]), group(1, &[2], &[4]), group(2, &[1, 2, 3], &[4])];
    let expected = ["1,2,3 --groups 0,2", "2 --groups 1"];
    assert_eq!(
        cancel_commands(&groups),
        expected.map(|args| format!("tidegate cluster change-voters {args}"))
    );
}

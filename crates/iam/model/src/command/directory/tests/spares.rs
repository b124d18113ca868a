//! Naming spares, and swapping them for voters.

use super::*;
use crate::command::{AnnounceNode, BeginSwap, EndSwap, SetSpare};

fn as_system(directory: &mut DirectoryState, command: impl Into<Command>) -> Result<(), String> {
    let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
    let envelope = Envelope { caller, command: Some(command.into()), ..Envelope::default() };
    let result = directory.apply(7, 7, &envelope).outcome.into_result();
    result.map(drop).map_err(|rejection| rejection.message)
}

fn announce(node: u64, apply_version_max: u32, keys: &[u32]) -> Command {
    let sealing_keys = keys.to_vec();
    let announcement = AnnounceNode { node, apply_version_max, sealing_keys, ..Default::default() };
    Command::AnnounceNode(announcement)
}

fn name(node: u64, replace_after: u64) -> Command {
    MembershipChange::SetSpare(SetSpare { node, replace_after }).into()
}

fn begin(spare: u64, voter: u64) -> Command {
    MembershipChange::BeginSwap(BeginSwap { spare, voter }).into()
}

fn end(spare: u64, voter: u64) -> Command {
    MembershipChange::EndSwap(EndSwap { spare, voter, evict: true }).into()
}

fn settle(directory: &mut DirectoryState, group: u32) {
    let change = directory.placement(GroupId(group)).unwrap().changes;
    run(directory, Command::VotersChanged(VotersChanged { group, change })).unwrap();
}

fn voters(directory: &DirectoryState) -> Vec<Vec<u64>> {
    directory.placements().map(|placement| placement.voters.clone()).collect()
}

fn spares(directory: &DirectoryState) -> Vec<u64> {
    directory.spares().map(|(node, _)| node.id).collect()
}

/// Returns a directory with the spares n4, which is in the voters' region, and n5.
fn with_spares() -> DirectoryState {
    let mut directory = bootstrapped();
    as_system(&mut directory, Command::RaiseVersion(RaiseVersion { version: 2 })).unwrap();
    for node in 1..=5 {
        run(&mut directory, announce(node, 2, &[9])).unwrap();
    }
    for command in [name(4, 1), name(5, 1)] {
        run(&mut directory, command).unwrap();
    }
    settle(&mut directory, 0);
    settle(&mut directory, 1);
    directory
}

#[test]
fn naming_a_spare_requires_version_2_and_a_node_without_a_vote() {
    assert!(run(&mut bootstrapped(), name(4, 1)).unwrap_err().contains("apply version 1"));
    let mut directory = with_spares();
    assert!(run(&mut directory, name(3, 1)).unwrap_err().contains("already a voter"));
    assert!(run(&mut directory, name(9, 1)).unwrap_err().contains("n9"));
    assert!(!directory.is_authoritative_for(4, AccountId::from_u64(7).unwrap()));
    let moved = RegisterNode { node: Some(node(4, "home")), must_be_new: false };
    run(&mut directory, Command::RegisterNode(moved)).unwrap();
    run(&mut directory, name(5, 0)).unwrap();
    assert_eq!(spares(&directory), [4]);
}

#[test]
fn a_swap_checks_its_conditions_again() {
    let drain = |node| MembershipChange::Drain(DrainNode { node, undrain: false }).into();
    let revoke =
        |node| Command::SetIssuing(SetIssuing { node, revoke: true, ..Default::default() });
    let retire = MembershipChange::Retire(RetireNode { node: 4, replacement: 0 }).into();
    for (command, expected) in [
        (name(4, 0), "not a spare"),
        (drain(3), "n3 is drained"),
        (drain(4), "n4 is drained"),
        (change(&[1], &[1]), "the voters of g1 are changing"),
        (announce(2, 3, &[9]), "an upgrade is in progress"),
        (announce(4, 1, &[9]), "another apply version"),
        (announce(4, 0, &[]), "never started"),
        (announce(4, 2, &[8]), "lacks a sealing key"),
        (revoke(4), "revoked"),
        (revoke(3), "not a voter"),
        (retire, "decommissioned"),
        (Command::RemoveNode(RemoveNode { node: 4 }), "n4"),
        (MembershipChange::AddGroup(AddGroup { voters: vec![3] }).into(), "no other voter"),
        (MembershipChange::AddGroup(AddGroup { voters: vec![4] }).into(), "already a voter"),
        (begin(4, 2), "n4 is replacing a voter"),
    ] {
        let mut directory = with_spares();
        as_system(&mut directory, command).unwrap();
        let before = directory.clone();
        let error = as_system(&mut directory, begin(4, 3)).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
        assert!(directory == before, "a rejected command must not change the state");
    }
    assert!(as_system(&mut with_spares(), begin(5, 3)).unwrap_err().contains("region"));
    assert!(run(&mut with_spares(), begin(4, 3)).unwrap_err().contains("Only the cluster"));
}

#[test]
fn a_finished_swap_uses_up_the_spare_and_evicts_the_voter() {
    let mut directory = with_spares();
    as_system(&mut directory, begin(4, 3)).unwrap();
    assert!(run(&mut directory, name(4, 0)).unwrap_err().contains("is replacing a voter"));
    settle(&mut directory, 0);
    settle(&mut directory, 1);
    for _retry in 0..2 {
        as_system(&mut directory, end(4, 3)).unwrap();
        assert_eq!(voters(&directory), [[1, 2, 4], [1, 2, 4]]);
        assert_eq!(spares(&directory), [5]);
        assert!(directory.departed(3).unwrap().can_rejoin);
    }
}

#[test]
fn an_unfinished_swap_is_undone_only_where_it_is_pending() {
    let mut directory = with_spares();
    as_system(&mut directory, begin(4, 3)).unwrap();
    let (mut partly, mut overruled) = (directory.clone(), directory.clone());
    as_system(&mut directory, end(4, 3)).unwrap();
    settle(&mut directory, 0);
    assert_eq!(voters(&directory), [[1, 2, 3], [1, 2, 3]]);
    assert_eq!(spares(&directory), [4, 5]);

    settle(&mut partly, 0);
    as_system(&mut partly, end(4, 3)).unwrap();
    assert_eq!(voters(&partly), [[1, 2, 4], [1, 2, 3]]);
    assert_eq!(spares(&partly), [5]);
    assert!(partly.node(3).is_some());

    run(&mut overruled, change(&[1], &[1, 2, 5])).unwrap();
    as_system(&mut overruled, end(4, 3)).unwrap();
    assert_eq!(voters(&overruled), [[1, 2, 3], [1, 2, 5]]);
}

#[test]
fn a_spare_that_an_operator_promotes_is_no_longer_one() {
    let mut directory = with_spares();
    run(&mut directory, change(&[1], &[1, 2, 4])).unwrap();
    settle(&mut directory, 1);
    assert_eq!(spares(&directory), [5]);
}

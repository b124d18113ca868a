//! Tests for the recovery of Raft groups.

use super::*;

fn recovery(base: u64, voters: &[u64], lost: &[u64]) -> Command {
    let group = |group| RecoveredGroup { group, ended: vec![base], seed: 3 };
    let (voters, lost) = (voters.to_vec(), lost.to_vec());
    Command::RecoverGroups(RecoverGroups { groups: vec![group(0), group(1)], voters, lost })
}

#[test]
fn recovery_starts_new_generation_at_base() {
    let mut directory = bootstrapped();
    let before = directory.clone();
    for (command, expected) in [
        (recovery(40, &[3, 4], &[1, 2]), "1, 3, 5 or 7"),
        (recovery(40, &[2], &[1, 2]), "not an active node"),
        (recovery(40, &[3, 4, 5], &[1, 2]), "same region"),
        (recovery(40, &[4], &[1, 2, 3]), "n3"),
    ] {
        let error = run(&mut directory, command).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert_eq!(directory, before);
    }

    for _attempt in 0..2 {
        run(&mut directory, recovery(40, &[5], &[1, 2])).unwrap();
        for group in [0, 1] {
            let placement = directory.placement(GroupId(group)).unwrap();
            assert_eq!((placement.generation(), &placement.generation_ends[..]), (1, &[40][..]));
            assert_eq!((&placement.voters[..], &placement.leaving[..]), (&[5][..], &[3][..]));
            assert_eq!((placement.region.as_str(), placement.changes), ("away", 1));
        }
        assert!(directory.departed(1).is_some_and(|departure| departure.can_rejoin));
        assert!(directory.node(2).is_none() && directory.node(3).is_some());
    }
    let error = run(&mut directory, recovery(41, &[5], &[])).unwrap_err();
    assert!(error.contains("is in generation 1"), "{error}");
}

#[test]
fn recovery_of_the_directory_retires_the_ids_that_it_may_have_lost() {
    let mut directory = bootstrapped();
    let placement = |directory: &DirectoryState| directory.placement(GroupId(1)).unwrap().clone();
    let claim = |directory: &mut DirectoryState, node, claim| {
        let expected = placement(directory).log_of(node).unwrap();
        let claims = vec![LogClaim { group: 1, generation: 0, expected, claim }];
        run(directory, Command::ClaimLogs(ClaimLogs { node, claims })).unwrap();
        RaftId(placement(directory).log_of(node).unwrap().id)
    };
    let change =
        ChangeVoters { groups: vec![1], voters: vec![1, 2, 3], home_region: String::new() };
    run(&mut directory, Command::ChangeVoters(change)).unwrap();
    let kept = claim(&mut directory, 1, 1);
    let mut discarded = directory.clone();
    let lost = [claim(&mut discarded, 1, 3), claim(&mut discarded, 2, 3)];

    let groups = vec![RecoveredGroup { group: 0, ended: vec![40], seed: 3 }];
    let recovery = RecoverGroups { groups, voters: vec![3], lost: vec![] };
    run(&mut directory, Command::RecoverGroups(recovery)).unwrap();
    assert!(!placement(&directory).has_retired(0, kept));
    for id in lost {
        assert!(placement(&directory).has_retired(0, id), "{id}");
        assert_ne!(claim(&mut directory, id.node().0, 5), id);
    }
}

#[test]
fn rejects_lost_node_that_votes_in_unrecovered_group() {
    let mut directory = bootstrapped();
    let Command::RecoverGroups(RecoverGroups { mut groups, .. }) = recovery(40, &[], &[]) else {
        unreachable!()
    };
    groups.truncate(1);
    let command = RecoverGroups { groups, voters: vec![3], lost: vec![1, 2] };
    let error = run(&mut directory, Command::RecoverGroups(command)).unwrap_err();
    assert!(error.contains("also a voter in g1"), "{error}");
}

#[test]
fn evicted_replica_is_unaccounted_for_until_it_returns_or_is_taken_out() {
    let recovered = |latest: u32| {
        let mut directory = bootstrapped();
        for version in 2..=latest {
            let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
            let command = Some(Command::RaiseVersion(RaiseVersion { version }));
            let raise = Envelope { caller, command, ..Envelope::default() };
            directory.apply(7, 7, &raise).outcome.into_result().unwrap();
        }
        run(&mut directory, recovery(40, &[3], &[1, 2, 5])).unwrap();
        directory
    };
    let unaccounted = |directory: &DirectoryState| -> Vec<u64> {
        directory.unaccounted_nodes().map(|node| node.id).collect()
    };
    assert!(unaccounted(&recovered(2)).is_empty());
    assert_eq!(unaccounted(&recovered(3)), [5]);
    for command in [
        MembershipChange::Readmit(ReadmitNode { node: 5 }).into(),
        MembershipChange::Evict(EvictNode { node: 5 }).into(),
        Command::RemoveNode(RemoveNode { node: 5 }),
    ] {
        let mut directory = recovered(3);
        run(&mut directory, command).unwrap();
        assert!(unaccounted(&directory).is_empty());
        assert!(directory.nodes().all(|node| node.state == node_state::ACTIVE));
    }
}

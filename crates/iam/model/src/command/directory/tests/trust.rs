//! Tests for former voters and revoked nodes.

use super::*;
use crate::{command::ResetTime, state::node_local::SESSION_MILLIS_MAX};

fn with_signing_keys() -> DirectoryState {
    let mut directory = bootstrapped();
    for node in 1..=5 {
        let command = Command::AddSigningKey(AddSigningKey {
            node: node.into(),
            public: vec![node; 32].into(),
        });
        let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
        directory.apply(7, 7, &Envelope { caller, command: Some(command), ..Envelope::default() });
    }
    directory
}

#[test]
fn former_voter_sessions_stay_valid_but_new_ones_are_not() {
    let (mut directory, account) = (with_signing_keys(), AccountId::from_u64(7).unwrap());
    assert!(
        directory.is_authoritative_for(3, account) && !directory.is_authoritative_for(4, account)
    );
    run(&mut directory, change(&[], &[1, 2, 4])).unwrap();
    run(&mut directory, Command::VotersChanged(VotersChanged { group: 0, change: 1 })).unwrap();
    assert!(
        !directory.is_authoritative_for(3, account) && directory.is_authoritative_for(4, account)
    );
    assert!(directory.was_authoritative_for(3, account, 7, SESSION_MILLIS_MAX));
    assert!(!directory.was_authoritative_for(3, account, 3_600_000, SESSION_MILLIS_MAX));
    assert!(!directory.was_authoritative_for(3, account, 7, 2 * SESSION_MILLIS_MAX));
    assert!(!directory.was_authoritative_for(5, account, 7, 8));
}

#[test]
fn revocation_is_permanent_and_preserves_quorum() {
    let mut directory = with_signing_keys();
    let set_issuing = |node, revoke| {
        Command::SetIssuing(SetIssuing {
            node,
            allowed: true,
            everywhere: true,
            revoke,
            lift_quarantines: false,
        })
    };
    run(&mut directory, set_issuing(3, true)).unwrap();
    assert!(!directory.issues_everywhere(3, AccountId::from_u64(7).unwrap()));
    assert!(
        run(&mut directory, set_issuing(3, false)).unwrap_err().contains("permanently revoked")
    );
    assert!(
        run(&mut directory, set_issuing(2, true)).unwrap_err().contains("lose quorum without n2")
    );
}

#[test]
fn revokes_node_without_signing_key() {
    let mut directory = bootstrapped();
    let revoke =
        |node| Command::SetIssuing(SetIssuing { node, revoke: true, ..SetIssuing::default() });
    run(&mut directory, revoke(5)).unwrap();
    assert!(directory.is_revoked(5) && run(&mut directory, revoke(9)).is_err());
}

#[test]
fn time_reset_ends_the_authority_of_nodes_that_left_while_the_time_was_ahead() {
    const YEAR: u64 = 365 * 24 * 3_600_000;
    let (mut directory, account) = (with_signing_keys(), AccountId::from_u64(7).unwrap());
    run(&mut directory, change(&[], &[1, 2, 4])).unwrap();
    for command in [
        Command::VotersChanged(VotersChanged { group: 0, change: 1 }),
        Command::RemoveNode(RemoveNode { node: 5 }),
    ] {
        directory.apply(7, YEAR, &Envelope { command: Some(command), ..Envelope::default() });
    }
    let can_issue = |directory: &DirectoryState, issued: u64| {
        let is_former_voter = directory.was_authoritative_for(3, account, issued, issued + 1);
        (is_former_voter, issued <= directory.departed(5).unwrap().removed_at)
    };
    assert_eq!(can_issue(&directory, 3_600_000), (true, true));
    run(&mut directory, Command::ResetTime(ResetTime { started: 7, moves_time: true })).unwrap();
    assert_eq!(can_issue(&directory, 3_600_000), (false, false));
    assert_eq!(can_issue(&directory, 7), (true, true));
}

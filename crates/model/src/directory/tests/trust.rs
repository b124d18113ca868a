//! Former voters and distrusted nodes.

use super::*;
use crate::{command::CallerRef, region::SESSION_MILLIS_MAX};

fn with_signing_keys() -> DirectoryState {
    let mut directory = founded();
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
fn a_former_voter_s_sessions_last_and_it_begins_no_more() {
    let (mut directory, account) = (with_signing_keys(), AccountId::from_u64(7).unwrap());
    assert!(directory.speaks_for(3, account) && !directory.speaks_for(4, account));
    run(&mut directory, change(&[], &[1, 2, 4])).unwrap();
    run(&mut directory, Command::VotersChanged(VotersChanged { group: 0, change: 1 })).unwrap();
    assert!(!directory.speaks_for(3, account) && directory.speaks_for(4, account));
    assert!(directory.spoke_for(3, account, 7, SESSION_MILLIS_MAX));
    assert!(!directory.spoke_for(3, account, 3_600_000, SESSION_MILLIS_MAX));
    assert!(!directory.spoke_for(3, account, 7, 2 * SESSION_MILLIS_MAX));
    assert!(!directory.spoke_for(5, account, 7, 8));
}

#[test]
fn distrust_is_for_good_and_spares_the_quorum() {
    let mut directory = with_signing_keys();
    let say = |node, distrust| {
        Command::SetIssuing(SetIssuing { node, allowed: true, everywhere: true, distrust })
    };
    run(&mut directory, say(3, true)).unwrap();
    assert!(!directory.issues_everywhere(3, AccountId::from_u64(7).unwrap()));
    assert!(run(&mut directory, say(3, false)).unwrap_err().contains("for good"));
    assert!(run(&mut directory, say(2, true)).unwrap_err().contains("no quorum without n2"));
}

#[test]
fn a_node_without_a_key_is_distrusted_too() {
    let mut directory = founded();
    let distrust =
        |node| Command::SetIssuing(SetIssuing { node, distrust: true, ..SetIssuing::default() });
    run(&mut directory, distrust(5)).unwrap();
    assert!(directory.is_distrusted(5) && run(&mut directory, distrust(9)).is_err());
}

//! Voters in several regions, and the home regions of Raft groups and accounts.

use super::*;
use crate::record::version::SPANNING_VERSION;

fn upgraded() -> DirectoryState {
    let mut directory = bootstrapped();
    let raise = Command::RaiseVersion(RaiseVersion { version: SPANNING_VERSION });
    let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
    let envelope = Envelope { caller, command: Some(raise), ..Envelope::default() };
    directory.apply(7, 7, &envelope).outcome.into_result().unwrap();
    directory
}

fn move_home(group: u32, voters: &[u64], home: &str) -> Command {
    let (groups, voters) = (vec![group], voters.to_vec());
    Command::ChangeVoters(ChangeVoters { groups, voters, home_region: home.to_owned() })
}

fn add_group(voters: &[u64]) -> Command {
    MembershipChange::AddGroup(AddGroup { voters: voters.to_vec() }).into()
}

fn home_of(directory: &DirectoryState, group: u32) -> &str {
    &directory.placement(GroupId(group)).unwrap().region
}

/// Reserves an account, and returns its Raft group.
fn reserve(directory: &mut DirectoryState, account: u64, home: &str) -> Result<u32, String> {
    let (name, email) = ("name".to_owned(), format!("{account}@example.com"));
    let placement = Some(AccountPlacement { account, email, name, ..AccountPlacement::default() });
    let command = ReserveAccount { placement, member: None, home_region: home.to_owned() };
    run(directory, Command::ReserveAccount(command))?;
    Ok(directory.account(AccountId::from_u64(account).unwrap()).unwrap().group)
}

#[test]
fn version_1_keeps_the_rules_of_release_0_1() {
    let mut directory = bootstrapped();
    run(&mut directory, change(&[1], &[1, 2, 5])).unwrap_err();
    run(&mut directory, add_group(&[5, 1, 2])).unwrap_err();
    run(&mut directory, add_group(&[5])).unwrap();
    let refusal = run(&mut directory, move_home(1, &[1], "away")).unwrap_err();
    assert!(refusal.contains("apply version 1"), "{refusal}");
    assert_eq!(reserve(&mut directory, 9, "away"), Err(refusal));
    run(&mut directory, move_home(1, &[1], "")).unwrap();
    assert_eq!(home_of(&directory, 1), "home");
    assert_eq!(reserve(&mut directory, 9, ""), Ok(1));
}

#[test]
fn a_home_region_changes_only_on_request() {
    let mut directory = upgraded();
    run(&mut directory, change(&[], &[5, 1, 2])).unwrap();
    assert_eq!(home_of(&directory, 0), "home");
    assert!(run(&mut directory, change(&[1], &[5])).unwrap_err().contains("--home"));
    run(&mut directory, move_home(1, &[1, 2, 3], "away")).unwrap_err();
    run(&mut directory, move_home(1, &[1, 2, 5], "away")).unwrap();
    assert_eq!(home_of(&directory, 1), "away");
    assert_eq!(reserve(&mut directory, 9, ""), Ok(1), "no group is left in the directory's home");
}

#[test]
fn a_replacement_is_in_the_region_of_the_old_voter() {
    let mut directory = upgraded();
    run(&mut directory, change(&[], &[1, 2, 5])).unwrap();
    let retire = |node| MembershipChange::Retire(RetireNode { node, replacement: 4 }).into();
    assert!(run(&mut directory, retire(5)).unwrap_err().contains("in the region away"));
    run(&mut directory, retire(2)).unwrap();
}

#[test]
fn an_account_gets_a_group_in_its_home_region() {
    let mut directory = upgraded();
    assert!(reserve(&mut directory, 9, "away").unwrap_err().contains("Choose one of home,"));
    run(&mut directory, add_group(&[5, 1, 2])).unwrap();
    run(&mut directory, add_group(&[1, 2, 5])).unwrap();
    for account in 10..20 {
        assert_eq!(reserve(&mut directory, account, "away"), Ok(2));
        assert_eq!(reserve(&mut directory, account + 10, ""), Ok(1), "g3 has a remote voter");
    }
}

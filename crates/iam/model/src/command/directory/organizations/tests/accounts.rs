//! Tests for creating, placing and closing members.

use super::*;
use crate::command::{ExpireAccount, RaiseVersion, ReopenAccount};

fn set_limit(account: u64, limit: u32) -> Command {
    Command::SetAccountLimit(SetAccountLimit { account, limit })
}

fn close(account: u64) -> Command {
    Command::CloseAccount(CloseAccount { account })
}

fn forget(account: u64) -> Command {
    Command::ForgetAccount(ForgetAccount { account })
}

impl Fixture {
    fn create_active(&mut self, manager: u64, account: u64) -> String {
        let failure = self.run(manager, create_account(manager, placement(account)));
        assert_eq!(self.directory.membership(id(account)).is_some(), failure.is_empty());
        self.run(SYSTEM, Command::ActivateAccount(ActivateAccount { account }));
        failure
    }
}

#[test]
fn removed_accounts_and_their_organizations_share_the_limit() {
    let mut f = Fixture::new();
    assert_eq!(f.run(MANAGER, set_limit(MANAGER, 99)), "AccessDenied");
    assert_eq!(f.run(OPERATOR, set_limit(MANAGER, 2)), "");
    assert_eq!(f.create_active(MANAGER, 10), "");
    f.change([Change::RemoveAccount(10), Change::RemoveAccount(MEMBER)]);
    f.change([Change::Delete(true), create(MANAGER)]);
    assert_eq!(f.run(10, create(10).by(10)), "");
    assert_eq!(f.create_active(10, 11), "");
    assert_eq!(f.create_active(10, 12), "ACCOUNT_LIMIT_EXCEEDED");
    assert_eq!(f.create_active(MANAGER, 13), "ACCOUNT_LIMIT_EXCEEDED");

    assert_eq!(f.run(10, Change::CloseAccount(11).by(10)), "");
    assert_eq!(f.create_active(MANAGER, 14), "");
    assert_eq!(f.run(OPERATOR, set_limit(10, 1)), "");
    assert_eq!(f.create_active(10, 15), "");
}

#[test]
fn closures_are_limited_per_period() {
    let mut f = Fixture::new();
    for account in 100..100 + u64::from(ACCOUNT_CLOSURES_MAX) {
        assert_eq!(f.create_active(MANAGER, account), "");
        f.change([Change::CloseAccount(account)]);
        assert_eq!(f.run(SYSTEM, forget(account)), "");
    }
    assert_eq!(f.create_active(MANAGER, 10), "");
    f.check([(Change::CloseAccount(10), "CLOSE_ACCOUNT_QUOTA_EXCEEDED")]);
    f.time += 30 * 24 * 3_600_000;
    f.check([(Change::CloseAccount(10), ""), (Change::CloseAccount(10), "AccountAlreadyClosed")]);
}

#[test]
fn former_member_cannot_use_up_the_closures_of_its_sponsor() {
    let mut f = Fixture::new();
    assert_eq!([10, 11].map(|account| f.create_active(MANAGER, account)), ["", ""]);
    f.change([Change::RemoveAccount(10)]);
    assert_eq!(f.run(10, create(10).by(10)), "");
    for account in 100..100 + u64::from(ACCOUNT_CLOSURES_MAX) {
        let requested = AccountPlacement { creator_account: 10, ..placement(account) };
        assert_eq!(f.run(10, create_account(10, requested)), "");
        f.run(SYSTEM, Command::ActivateAccount(ActivateAccount { account }));
        assert_eq!(f.run(10, Change::CloseAccount(account).by(10)), "");
        assert_eq!(f.run(SYSTEM, forget(account)), "");
    }
    assert_eq!(f.create_active(10, 12), "");
    assert_eq!(f.run(10, Change::CloseAccount(12).by(10)), "CLOSE_ACCOUNT_QUOTA_EXCEEDED");
    f.change([Change::CloseAccount(11)]);
}

#[test]
fn keeps_a_bounded_number_of_failures() {
    let mut f = Fixture::new();
    for account in (100..).take(ACCOUNT_CREATIONS_MAX + 1) {
        let duplicate = AccountPlacement { account, ..placement(OUTSIDER) };
        assert_eq!(f.run(MANAGER, create_account(MANAGER, duplicate)), "EMAIL_ALREADY_EXISTS");
    }
    assert_eq!(f.organization().account_creations().count(), ACCOUNT_CREATIONS_MAX);
    f.organization().require_account_creation("car-100").unwrap_err();
    assert_eq!(f.directory.account_count(), 4);
}

#[test]
fn creating_an_account_never_takes_over_an_existing_one() {
    let mut f = Fixture::new();
    let existing = AccountPlacement { account: OUTSIDER, ..placement(9) };
    assert_eq!(f.run(MANAGER, create_account(MANAGER, existing)), "EntityAlreadyExists");
    assert!(f.directory.membership(id(OUTSIDER)).is_none());
}

#[test]
fn only_the_operator_places_and_removes_accounts() {
    let remove =
        |account| Command::RemoveMember(RemoveMember { account, organization_id: "o-2".into() });
    let mut f = Fixture::new();
    for (caller, command, expected) in [
        (MANAGER, place(OUTSIDER, MANAGER), "AccessDenied"),
        (OPERATOR, place(OPERATOR, MANAGER), "ValidationError"),
        (OPERATOR, place(MEMBER, MANAGER), "AlreadyInOrganization"),
        (OPERATOR, place(OUTSIDER, 9), "NoSuchEntity"),
        (MEMBER, remove(MEMBER), "AccessDenied"),
        (OPERATOR, remove(MANAGER), "MasterCannotLeaveOrganization"),
        (OPERATOR, remove(MEMBER), ""),
        (OPERATOR, remove(MEMBER), "AccountNotFound"),
    ] {
        assert_eq!(f.run(caller, command), expected);
    }
}

#[test]
fn deleting_the_last_account_deletes_the_organization() {
    let mut f = Fixture::new();
    assert_eq!(f.run(OPERATOR, close(MANAGER)), "OrganizationNotEmpty");
    assert_eq!(f.run(OPERATOR, close(MEMBER)), "");
    assert_eq!(f.scp_counts(MEMBER), [1, 2, 1]);
    assert_eq!(f.run(SYSTEM, forget(MEMBER)), "");
    assert_eq!(f.run(OPERATOR, close(MANAGER)), "");
    assert_eq!(f.run(MANAGER, create(MANAGER).by(MANAGER)), "AccountAlreadyClosed");
    assert_eq!(f.directory.organizations, DirectoryState::default().organizations);
}

#[test]
fn closed_member_can_be_reopened_until_it_expires() {
    let reopen = || Command::ReopenAccount(ReopenAccount { account: MEMBER });
    let expire = || Command::ExpireAccount(ExpireAccount { account: MEMBER });
    let mut f = Fixture::new();
    for version in [2, 3] {
        assert_eq!(f.run(SYSTEM, Command::RaiseVersion(RaiseVersion { version })), "");
    }
    let open = f.directory.account(id(MEMBER)).cloned();
    f.change([Change::SuspendAccount(MEMBER)]);
    assert_eq!(f.run(SYSTEM, expire()), "DeleteConflict");
    assert_eq!(f.run(SYSTEM, forget(MEMBER)), "DeleteConflict");
    assert_eq!(f.run(OPERATOR, reopen()), "");
    assert_eq!(f.directory.account(id(MEMBER)).cloned(), open);
    assert_eq!(f.scp_counts(MEMBER), [1, 2, 1]);

    let days = |count: u64| count * 24 * 3_600_000;
    f.time += days(90);
    assert_eq!(f.run(SYSTEM, expire()), "DeleteConflict", "a late command deletes nothing");
    f.change([Change::CloseAccount(MEMBER), Change::DeleteUnit("ou-a".into())]);
    assert_eq!(f.organization().member(id(MEMBER)).unwrap().parent, ROOT);
    f.change([Change::Delete(true)]);
    assert_eq!(f.directory.organizations, DirectoryState::default().organizations);
    f.time += days(90);
    assert_eq!(f.run(SYSTEM, expire()), "");
    assert_eq!(f.run(OPERATOR, reopen()), "ValidationError");
    assert_eq!(f.run(SYSTEM, forget(MEMBER)), "");
}

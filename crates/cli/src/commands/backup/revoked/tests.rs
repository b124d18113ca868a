//! Tests of which records cause a block.

use std::{collections::BTreeMap, sync::Arc};

use prost::Message;
use serde_json::{Value, json};
use tidegate_audit::{Event, LoggedEvent, alarms};
use tidegate_base::AccountId;
use tidegate_model::{
    DirectoryState, GroupState, Key, ResourceKind,
    record::{AccessKey, Account, Cluster, Placement, Role, User},
    resource::{LoginProfile, Resource, ResourceBody},
    sign_in::{Passkey, SignInState},
};
use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

use super::*;

const OPERATOR: u64 = 1;
const TENANT: u64 = 2;
const ADA: &str = "arn:aws:iam::000000000002:user/ada";
/// The second of the backup, which is also the index of its Raft group.
const BACKUP: u64 = 1_000;
const NOW: u64 = 2_000;

fn record(key: &Key, value: &impl Message) -> Record {
    let dot = Dot { origin: Origin::Group { group: GroupId(1), generation: 0 }, sequence: 1 };
    let value = Some(value.encode_to_vec().into());
    Record { key: key.encode(), value, stamp: Stamp::default(), dot }
}

/// Returns a backup whose only voter is n1. The tenant has the user `ada` and the role `deploy`.
fn snapshot() -> Snapshot {
    let mut directory = DirectoryState::default();
    let cluster = Cluster { operator: OPERATOR, ..Cluster::default() };
    let placement = Placement { voters: vec![1], ..Placement::default() };
    directory.apply_record(&record(&Key::Cluster, &cluster)).unwrap();
    directory.apply_record(&record(&Key::Placement(0), &placement)).unwrap();
    let key = |account, id: &str, user: &str| {
        let key =
            AccessKey { id: id.into(), user: user.into(), active: true, ..Default::default() };
        record(&Key::AccessKey(account, id.into()), &key)
    };
    let ada = User { name: "ada".into(), path: "/".into(), id: "AIDA".into(), ..User::default() };
    let role =
        Role { name: "deploy".into(), path: "/".into(), id: "AROA".into(), ..Role::default() };
    let body = Some(ResourceBody::LoginProfile(LoginProfile::default()));
    let password = Resource { name: "ada".into(), body, ..Resource::default() };
    let passkeys = vec![Passkey { id: "P".into(), ..Passkey::default() }];
    let sign_in = Box::new(SignInState { passkeys, ..SignInState::default() });
    let body = Some(ResourceBody::SignInState(sign_in));
    let root = Resource { name: "root".into(), body, ..Resource::default() };
    let mut group = GroupState::new(GroupId(1));
    for record in [
        record(&Key::Account(OPERATOR), &Account::default()),
        key(OPERATOR, "ROOT", ""),
        record(&Key::Resource(OPERATOR, ResourceKind::SignInState, "root".into()), &root),
        record(&Key::Account(TENANT), &Account::default()),
        record(&Key::User(TENANT, "ada".into()), &ada),
        key(TENANT, "KEY", "ada"),
        record(&Key::Role(TENANT, "deploy".into()), &role),
        record(&Key::Resource(TENANT, ResourceKind::LoginProfile, "ada".into()), &password),
    ] {
        group.apply_record(&record).unwrap();
    }
    let state = |id| Arc::clone(group.account(AccountId::from_u64(id).unwrap()).unwrap());
    let indexes = BTreeMap::from([(1, BACKUP)]);
    Snapshot {
        directory,
        accounts: [OPERATOR, TENANT].map(|id| (id, state(id))).into(),
        point: BackupPoint { time: BACKUP * 1_000, is_confirmed: true, indexes },
    }
}

/// Returns a tenant's change, `seconds` after the backup.
fn event(seconds: u8, name: &str, request: &Value) -> LoggedEvent {
    let second = BACKUP + u64::from(seconds);
    let mut event = Event {
        id: vec![seconds; 16].into(),
        account: TENANT,
        service: "iam".into(),
        name: name.into(),
        request: request.to_string(),
        time: second * 1_000,
        ..Event::default()
    };
    event.set_fact("position", format!("g1:{second}"));
    LoggedEvent { event, node: 1, sequence: 0, is_recovered: false }
}

fn changed(mut logged: LoggedEvent, change: impl FnOnce(&mut Event)) -> LoggedEvent {
    change(&mut logged.event);
    logged
}

fn delete_key(seconds: u8) -> LoggedEvent {
    event(seconds, "DeleteAccessKey", &json!({ "accessKeyId": "KEY" }))
}

fn set_key(seconds: u8, status: &str) -> LoggedEvent {
    event(seconds, "UpdateAccessKey", &json!({ "accessKeyId": "KEY", "status": status }))
}

fn of_user(seconds: u8, name: &str, user: &str) -> LoggedEvent {
    event(seconds, name, &json!({ "userName": user }))
}

fn quarantine(target: &Value, duration: u64) -> LoggedEvent {
    let request = json!({ "target": target, "duration": { "seconds": duration } });
    changed(event(1, "Quarantine", &request), |event| {
        event.facts.clear();
        event.response = json!({ "accepted": { "quarantineId": "Q" } }).to_string();
    })
}

/// Restores with a cutoff 100 seconds after the backup.
fn restore(events: &[LoggedEvent], is_verified: bool) -> Revoked {
    let entries = events.iter().filter_map(|e| Entry::from_record(&e.record(), is_verified));
    let trail = Trail { entries: entries.collect(), ..Trail::default() };
    Revoked::new(&snapshot(), trail, (BACKUP + 100) * 1_000, NOW * 1_000)
}

#[track_caller]
fn check(events: &[LoggedEvent], expected: &str) {
    let blocks = restore(events, true).blocks;
    let blocks: Vec<_> = blocks.iter().map(|b| format!("{} {}", b.kind, b.change)).collect();
    assert_eq!(blocks.join(", "), expected);
}

#[test]
fn blocks_keys_that_stayed_revoked() {
    check(&[delete_key(1)], "access key deleted");
    check(&[delete_key(1), set_key(2, "Active")], "access key deleted");
    check(&[set_key(2, "Active"), set_key(1, "Inactive")], "");
    check(&[set_key(1, "Active"), set_key(2, "Inactive")], "access key deactivated");
    let by_fast_clock = changed(set_key(1, "Active"), |event| event.time += 9_000);
    check(&[by_fast_clock, set_key(2, "Inactive")], "access key deactivated");
    let retry = changed(set_key(2, "Active"), |event| event.set_fact("replayed", "true"));
    check(&[set_key(1, "Inactive"), retry], "access key deactivated");
    let unused = changed(event(1, "InactiveAccessKeyDeactivated", &json!({})), |event| {
        event.set_fact("accessKeyId", "KEY");
    });
    check(&[unused], "access key deactivated");
}

#[test]
fn blocks_principals_and_passwords() {
    let rename = event(1, "UpdateUser", &json!({ "userName": "ada", "newUserName": "eve" }));
    check(&[of_user(1, "DisableUser", "Ada")], "user disabled");
    check(&[of_user(1, "DisableUser", "ada"), of_user(2, "EnableUser", "ada")], "");
    check(&[of_user(1, "DeleteUser", "ada"), of_user(2, "EnableUser", "ada")], "user deleted");
    check(&[rename.clone(), rename.clone(), of_user(2, "DeleteUser", "eve")], "user deleted");
    check(&[rename, of_user(2, "DeleteUser", "ada")], "");
    check(&[event(1, "DeleteRole", &json!({ "roleName": "deploy" }))], "role deleted");
    check(&[of_user(1, "DeleteLoginProfile", "ada")], "password changed or deleted");
    let close = event(1, "CloseAccount", &json!({ "accountId": "000000000002" }));
    check(&[close], "account deleted");
}

#[test]
fn blocks_what_an_access_review_revoked() {
    let decide = |seconds, decision| {
        let items = json!([{ "identityId": "AIDA" }, { "identityId": "AROA" }]);
        let request = json!({ "reviewId": "R", "items": items, "decision": decision });
        event(seconds, "DecideAccessReviewItems", &request)
    };
    let revoke = || decide(1, "REVIEW_DECISION_REVOKE");
    let sign_off = || event(3, "SignOffAccessReview", &json!({ "reviewId": "R" }));
    check(&[revoke()], "");
    check(&[revoke(), sign_off()], "user disabled, role disabled");
    check(&[revoke(), decide(2, "REVIEW_DECISION_KEEP"), sign_off()], "");
}

#[test]
fn repeats_quarantines_that_are_still_in_effect() {
    let ada = json!({ "principalArn": ADA });
    let lift = |seconds| event(seconds, "LiftQuarantine", &json!({ "quarantineIds": ["Q"] }));
    check(&[quarantine(&ada, 3_600)], "user quarantined");
    check(&[quarantine(&ada, 60)], "");
    check(&[quarantine(&ada, 3_600), lift(2)], "");
    check(&[quarantine(&ada, 3_600), lift(101)], "user quarantined");
    let tenant = json!({ "tenantAccountId": "000000000002" });
    check(&[quarantine(&tenant, 3_600)], "tenant quarantined");
}

#[test]
fn never_blocks_the_operators_root_user() {
    let root = json!({ "principalArn": "arn:aws:iam::000000000001:root" });
    check(&[quarantine(&root, 3_600)], "access key quarantined, MFA device quarantined");
    let passkey = json!({ "serialNumber": "arn:aws:iam::000000000001:u2f/root/laptop-P" });
    let removal = changed(event(1, "DeactivateMFADevice", &passkey), |event| {
        event.account = OPERATOR;
        event.identity.kind = "Root".into();
    });
    check(&[removal], "MFA device removed");
    check(&[event(1, "DeleteAccount", &json!({ "accountId": "000000000001" }))], "");
}

#[test]
fn uses_only_verified_successes_that_voters_signed() {
    let by = |node| LoggedEvent { node, ..delete_key(2) };
    for event in [
        delete_key(0),
        delete_key(101),
        by(2),
        changed(delete_key(1), |event| event.account = OPERATOR),
        changed(delete_key(1), |event| event.fail("NoSuchEntity", "")),
        changed(delete_key(1), |event| event.is_data = true),
        changed(delete_key(1), |event| event.service = "s3".into()),
    ] {
        check(&[event], "");
    }
    // A read replica cannot hide a record by signing one with its ID.
    check(&[by(2), by(1)], "access key deleted");
    let promote = event(1, "ChangeVoters", &json!({ "voters": [1, 2, 3] }));
    let revoke = event(3, "SetIssuing", &json!({ "id": 2, "revoke": true }));
    check(&[promote.clone(), by(2)], "access key deleted");
    check(&[LoggedEvent { node: 2, ..promote.clone() }, by(2)], "");
    check(&[promote, by(2), revoke], "");

    let unverified = restore(&[delete_key(1)], false);
    assert_eq!((unverified.blocks.len(), unverified.ignored_changes.len()), (0, 1));
}

#[test]
fn lists_changes_that_no_block_stands_for() {
    let attach = |seconds| {
        changed(event(seconds, "AttachPolicy", &json!({})), |event| {
            event.set_fact(alarms::GUARDRAIL, "attached an SCP");
        })
    };
    let detach = changed(of_user(2, "DetachUserPolicy", "ada"), |event| event.add_resource(ADA));
    let revoked = restore(&[attach(0), attach(1), detach, of_user(3, "TagUser", "ada")], true);
    let listed: Vec<_> = revoked.account_changes.into_iter().map(|found| found.change).collect();
    assert_eq!(listed, ["attached an SCP".to_owned(), format!("DetachUserPolicy {ADA}")]);
    assert!(revoked.blocks.is_empty());
}

#[test]
fn reports_accounts_whose_digests_end_early() {
    let gaps = |ends: &[(u64, u64)]| {
        let trail = Trail { verified_until: ends.iter().copied().collect(), ..Trail::default() };
        short_chains(&snapshot(), &trail, 1_000).len()
    };
    assert_eq!(gaps(&[(OPERATOR, 5_900), (TENANT, 5_000)]), 0);
    assert_eq!(gaps(&[(OPERATOR, 6_000), (TENANT, 5_000)]), 1);
    assert_eq!(gaps(&[(OPERATOR, 6_000)]), 1);
}

//! Tests for states that are built from records, as in a catch-up or a restore.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{prelude::*, sample::select};
use tidegate_policy::{Action, Context, PolicySet, PolicyType, Principal, Request, authorize};

use super::*;

#[test]
fn a_member_with_a_missing_record_is_denied() {
    let denying_type = |f: &Fixture| {
        let service_control = f.membership(MEMBER).service_control.clone();
        let set = PolicySet { service_control, ..PolicySet::default() };
        let (root, action) = (Principal::root(id(MEMBER)), Action::parse("iam:GetUser").unwrap());
        authorize(&set, &Request::new(&root, &action, "*", &Context::default())).policy_type
    };
    for key in [
        Key::Organization(MANAGER),
        Key::OrganizationalUnit(MANAGER, "ou-a".into()),
        Key::ControlPolicy(MANAGER, "p-a".into()),
    ] {
        let mut f = Fixture::new();
        assert_ne!(denying_type(&f), Some(PolicyType::ServiceControl));
        let tombstone = Record { key: key.encode(), value: None, ..f.records[0].clone() };
        f.directory.apply_record(&tombstone).unwrap();
        assert_eq!(denying_type(&f), Some(PolicyType::ServiceControl), "{key:?}");
    }
}

fn commands() -> Vec<Command> {
    let mut changes = vec![Change::Delete(true), unit("ou-a", ROOT), unit("ou-b", "ou-a")];
    changes.extend(["ou-a", "ou-b"].map(|id| Change::DeleteUnit(id.into())));
    for (id, policy_type) in [("p-a", SCP), ("p-r", RCP), (FULL_ACCESS, SCP)] {
        changes.extend([policy(id, policy_type, 0), Change::DeletePolicy(id.into())]);
        changes.push(Change::EnablePolicyType(in_root(policy_type)));
        changes.push(Change::DisablePolicyType(in_root(policy_type)));
        for target in [ROOT, "ou-a", "000000000003"] {
            changes.extend([attach(id, target), detach(id, target)]);
        }
    }
    let mut commands = Vec::new();
    for account in [MANAGER, MEMBER, 9] {
        changes.extend([move_account(account, ROOT, "ou-a"), move_account(account, "ou-a", ROOT)]);
        changes.push(Change::RemoveAccount(account));
        commands.extend([place(account, MANAGER), place(account, OUTSIDER)]);
        commands.push(Command::CloseAccount(CloseAccount { account }));
        commands.push(Command::ForgetAccount(ForgetAccount { account }));
    }
    commands.extend([MANAGER, MEMBER, OUTSIDER].map(|account| create(account).by(account)));
    commands.push(create_account(MANAGER, placement(9)));
    let authored = |change: Change| change.authored_by(MANAGER, vec!["AKIA1".into()]);
    commands.extend(changes.into_iter().map(authored));
    commands
}

fn assert_no_dangling_references(directory: &DirectoryState) {
    for organization in directory.organizations() {
        assert!(organization.member(organization.management_account()).is_some());
        assert!(organization.members().all(|m| directory.account(id(m.account)).is_some()));
        for target in organization.targets() {
            assert!(organization.ancestry(target).is_some());
            for policy_type in ControlPolicyType::ALL {
                let has_policies = !organization.attached_policies(target, policy_type).is_empty();
                assert_eq!(has_policies, organization.record().is_enabled(policy_type));
            }
        }
        for key in organization.sizes.keys() {
            if let Key::OrganizationTags(_, id) = key {
                assert!(organization.target(id).is_some() || organization.policy(id).is_some());
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_latest_records_yield_the_same_state_in_any_order(
        commands in prop::collection::vec(select(commands()), 0..150),
        ranks in prop::collection::vec(any::<u8>(), 64),
    ) {
        let mut f = Fixture::new();
        let stale = f.directory.clone();
        for command in commands {
            f.run(SYSTEM, command);
            assert_no_dangling_references(&f.directory);
        }
        let writes: BTreeSet<_> = f.records.iter().map(|r| (&*r.key, r.stamp.revision)).collect();
        prop_assert_eq!(writes.len(), f.records.len(), "a command wrote a key twice");
        let latest: BTreeMap<_, _> = f.records.iter().map(|r| (&*r.key, r)).collect();
        let mut shuffled: Vec<_> = ranks.iter().cycle().zip(latest.values()).collect();
        shuffled.sort_by_key(|(rank, _)| **rank);
        for mut replica in [DirectoryState::default(), stale] {
            for (_, record) in &shuffled {
                replica.apply_record(record).unwrap();
            }
            prop_assert_eq!(&replica, &f.directory);
        }
    }
}

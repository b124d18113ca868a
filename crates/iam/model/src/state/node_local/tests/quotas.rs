//! Tests for the quotas of quarantines.

use super::*;
use crate::{
    DirectoryState,
    record::AccountPlacement,
    state::node_local::rules::{ISSUER_MAX, NODE_MAX, check_quota},
};

const SPONSOR: u64 = 7;
const SIBLING: u64 = 8;
const NEIGHBOR: u64 = 9;
const BY_USER: (Authority, bool) = (Authority::Account, false);
const BY_ROOT: (Authority, bool) = (Authority::Account, true);
const BY_MANAGEMENT: (Authority, bool) = (Authority::Organization, false);
const BY_OPERATOR: (Authority, bool) = (Authority::Operator, false);

fn issued_by(account: u64, user: &str) -> Quarantine {
    Quarantine {
        issuer_principal: format!("arn:aws:iam::{account:012}:user/{user}"),
        ..quarantine("new", target(target_kind::PRINCIPAL, "AIDA"), NOW)
    }
}

/// Returns a state in which `ada` has issued `count` quarantines at node 1.
fn filled(count: usize) -> NodeLocalState {
    let mut local = NodeLocalState::default();
    for n in 0..count {
        let q = Quarantine { id: n.to_string(), ..issued_by(ACCOUNT, "ada") };
        let key = NodeLocalKey::Quarantine(ACCOUNT, q.id.clone());
        local.apply_record(&write(&key, &q, origin(1, 1), 1)).unwrap();
    }
    local
}

fn has_room(
    local: &NodeLocalState,
    new: &Quarantine,
    rank: (Authority, bool),
    are_lifted: bool,
) -> bool {
    let mut directory = DirectoryState::default();
    for account in [ACCOUNT, SIBLING] {
        let placement = AccountPlacement { account, sponsor: Some(SPONSOR), ..Default::default() };
        let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
        let record = Record {
            key: Key::AccountPlacement(account).encode(),
            value: Some(placement.encode_to_vec().into()),
            stamp: Stamp::default(),
            dot: Dot { origin, sequence: 1 },
        };
        directory.apply_record(&record).unwrap();
    }
    check_quota(local, &directory, new, rank, |_| are_lifted).is_ok()
}

#[test]
fn issuer_quota_counts_active_quarantines_of_all_nodes() {
    let (local, ada) = (filled(ISSUER_MAX), Quarantine { node: 2, ..issued_by(ACCOUNT, "ada") });
    assert!(has_room(&filled(ISSUER_MAX - 1), &ada, BY_OPERATOR, false));
    assert!(!has_room(&local, &ada, BY_OPERATOR, false));
    assert!(has_room(&local, &ada, BY_OPERATOR, true));
    assert!(has_room(&local, &issued_by(ACCOUNT, "bob"), BY_OPERATOR, false));
    let later = Quarantine { issued: NOW + CLOCK_SKEW_MAX_MILLIS + 1, ..ada };
    assert!(has_room(&local, &later, BY_OPERATOR, false));
}

#[test]
fn node_quota_counts_lifted_quarantines() {
    let (local, bob) = (filled(NODE_MAX), issued_by(OPERATOR, "bob"));
    assert!(!has_room(&local, &bob, BY_OPERATOR, true));
    assert!(has_room(&local, &Quarantine { node: 2, ..bob }, BY_OPERATOR, true));
}

#[test]
fn a_member_leaves_room_for_higher_ranks_and_other_tenants() {
    let issuers = [
        (ACCOUNT, BY_USER),
        (ACCOUNT, BY_ROOT),
        (SIBLING, BY_ROOT),
        (SIBLING, BY_MANAGEMENT),
        (SPONSOR, BY_MANAGEMENT),
        (NEIGHBOR, BY_USER),
    ];
    for (count, are_lifted, expected) in [
        (1_000, false, [false, false, true, true, true, true]),
        (4_200, true, [false, true, true, true, true, true]),
        (4_300, true, [false, false, false, true, true, true]),
    ] {
        let local = filled(count);
        let found =
            issuers.map(|(id, rank)| has_room(&local, &issued_by(id, "bob"), rank, are_lifted));
        assert_eq!(found, expected, "{count}");
    }
}

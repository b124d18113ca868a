//! Tests for the lattice laws, quarantine matching, and the rules for issuing and lifting
//! quarantines.

use proptest::prelude::*;
use tidegate_base::AccountId;
use tidegate_replica::{Dot, GroupId, Stamp};

use super::{
    rules::{Authority, check_can_lift, check_can_quarantine},
    status::{QuarantineSubject, active_quarantines, find_quarantine, is_session_revoked},
    *,
};
use crate::{
    AccountState, GroupState, Key,
    command::ImportLocalRecords,
    record::node_local::{Lift, QUARANTINE_MILLIS_MAX, Target, key::check_writer, target_kind},
};

mod quotas;

const ACCOUNT: u64 = 123_456_789_012;
const OPERATOR: u64 = 1;
const NOW: u64 = 1_700_000_000_000;

fn origin(node: u64, incarnation: u32) -> Origin {
    Origin::Node { node: NodeId(node), incarnation }
}

fn target(kind: u32, id: &str) -> Target {
    Target { kind, id: id.to_owned(), arn: String::new() }
}

fn quarantine(id: &str, target: Target, until: u64) -> Quarantine {
    Quarantine {
        until,
        id: id.to_owned(),
        account: ACCOUNT,
        target: Some(target),
        reason: "leaked".to_owned(),
        issuer: "arn:aws:iam::123456789012:root".to_owned(),
        issued: until.saturating_sub(60_000),
        node: 1,
        ..Quarantine::default()
    }
}

fn write(key: &NodeLocalKey, value: &impl Message, writer: Origin, sequence: u64) -> Record {
    Record {
        key: key.encode(writer).unwrap(),
        value: Some(value.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin: writer, sequence },
    }
}

/// Generates a record of any kind from one of several writers.
fn record() -> impl Strategy<Value = Record> {
    let writer = (1..3u64, 1..3u32).prop_map(|(node, incarnation)| origin(node, incarnation));
    (writer, 0..3u8, "[ab]", 0..4u64, 1..9u64).prop_map(|(writer, kind, name, n, sequence)| {
        match kind {
            0 => {
                let q = quarantine(&name, target(target_kind::PRINCIPAL, "AIDA"), NOW + n);
                write(&NodeLocalKey::Quarantine(ACCOUNT, name), &q, writer, sequence)
            }
            1 => {
                let revocation = SessionRevocation {
                    before: n,
                    role: name.clone(),
                    ..SessionRevocation::default()
                };
                write(
                    &NodeLocalKey::SessionRevocation(ACCOUNT, name),
                    &revocation,
                    writer,
                    sequence,
                )
            }
            _ => {
                let used = LastUsed { minute: n, region: name.clone(), ..LastUsed::default() };
                write(&NodeLocalKey::LastUsed(ACCOUNT, name), &used, writer, sequence)
            }
        }
    })
}

fn fold<'a>(records: impl IntoIterator<Item = &'a Record>) -> NodeLocalState {
    let mut state = NodeLocalState::default();
    for record in records {
        state.apply_record(record).unwrap();
    }
    state
}

fn merged(a: &NodeLocalState, b: &NodeLocalState) -> NodeLocalState {
    let mut a = a.clone();
    a.merge(b);
    a
}

proptest! {
    #[test]
    fn state_is_a_lattice(
        a in prop::collection::vec(record(), 0..8),
        b in prop::collection::vec(record(), 0..8),
        c in prop::collection::vec(record(), 0..8),
    ) {
        let all: Vec<_> = a.iter().chain(&b).cloned().collect();
        let (x, y, z) = (fold(&a), fold(&b), fold(&c));
        prop_assert_eq!(merged(&x, &y), merged(&y, &x), "commutative");
        prop_assert_eq!(merged(&merged(&x, &y), &z), merged(&x, &merged(&y, &z)), "associative");
        prop_assert_eq!(merged(&x, &x), x.clone(), "idempotent");
        prop_assert_eq!(merged(&merged(&x, &y), &y), merged(&x, &y), "monotone");
        // Applying records in any order, with duplicates, equals the join.
        prop_assert_eq!(fold(all.iter().rev().chain(&all)), merged(&x, &y));
    }

    #[test]
    fn arbitrary_keys_never_panic_and_are_canonical(
        kind in prop_oneof![any::<u8>(), 126_u8..=132],
        rest in prop::collection::vec(prop_oneof![any::<u8>(), 97_u8..100], 0..40),
    ) {
        let bytes = [&[kind][..], &rest].concat();
        if let Some((key, writer)) = NodeLocalKey::decode(&bytes) {
            prop_assert_eq!(key.encode(writer).unwrap(), bytes);
        }
    }
}

#[test]
fn key_is_owned_by_its_node_and_incarnation() {
    let q = quarantine("q", target(target_kind::PRINCIPAL, "AIDA"), NOW);
    let good = write(&NodeLocalKey::Quarantine(ACCOUNT, "q".into()), &q, origin(1, 2), 1);
    assert_eq!(check_writer(&good), Ok(()));
    let mut state = NodeLocalState::default();
    state.apply_record(&good).unwrap();
    for impostor in [origin(2, 2), origin(1, 3), Origin::Group { group: GroupId(1), generation: 0 }]
    {
        let forged = Record { dot: Dot { origin: impostor, sequence: 9 }, ..good.clone() };
        assert!(check_writer(&forged).is_err());
        assert!(NodeLocalState::default().apply_record(&forged).is_err());
    }
    // A key kind that only a newer build knows.
    let mut key = good.key.to_vec();
    key[0] = 170;
    let future_kind = Record { key: key.into(), ..good.clone() };
    assert_eq!(check_writer(&future_kind), Ok(()));
    assert!(state.apply_record(&future_kind).is_err());
    let group_record = Record { key: Key::Account(1).encode(), ..good.clone() };
    assert!(check_writer(&group_record).is_err());
    for bad in [
        Record { value: None, ..good.clone() },
        Record { value: Some("x".into()), ..good.clone() },
        write(&NodeLocalKey::Quarantine(ACCOUNT, "other".into()), &q, origin(1, 2), 1),
        write(&NodeLocalKey::Quarantine(7, "q".into()), &q, origin(1, 2), 1),
    ] {
        assert!(state.apply_record(&bad).is_err());
    }
    assert_eq!(state, fold([&good]));
}

/// Returns a user with the unique ID `AIDA` and the key `AKIA`.
fn user() -> QuarantineSubject<'static> {
    QuarantineSubject {
        account: ACCOUNT,
        is_root: false,
        entity: "AIDA",
        access_key: "AKIA",
        lineage: &[],
    }
}

fn root() -> QuarantineSubject<'static> {
    QuarantineSubject {
        account: ACCOUNT,
        is_root: true,
        entity: "",
        access_key: "ROOTKEY",
        lineage: &[],
    }
}

#[test]
fn target_covers_its_credentials_and_derived_sessions() {
    let lineage = user().child_lineage();
    let session =
        QuarantineSubject { entity: "AROA", access_key: "ASIA", lineage: &lineage, ..user() };
    let root_lineage = root().child_lineage();
    let root_session =
        QuarantineSubject { entity: "AROA", access_key: "ASIA2", lineage: &root_lineage, ..user() };
    let other = QuarantineSubject { entity: "AIDB", access_key: "AKIB", ..user() };
    for (kind, id, covered) in [
        (target_kind::ACCOUNT, "", [true; 5]),
        (target_kind::ROOT_IN_LINEAGE, "", [false, true, false, true, false]),
        (target_kind::PRINCIPAL, "AIDA", [true, false, true, false, false]),
        (target_kind::PRINCIPAL, "AROA", [false, false, true, true, false]),
        (target_kind::ACCESS_KEY, "AKIA", [true, false, true, false, false]),
        (target_kind::ACCESS_KEY, "ASIA", [false, false, true, false, false]),
        (target_kind::ACCESS_KEY, "ROOTKEY", [false, true, false, true, false]),
        // An empty ID matches nothing.
        (target_kind::PRINCIPAL, "", [false; 5]),
        (99, "AIDA", [false; 5]),
    ] {
        let target = target(kind, id);
        let all = [user(), root(), session, root_session, other].map(|s| target.covers(&s));
        assert_eq!(all, covered, "{target:?}");
        let q = quarantine("q", target, NOW);
        assert!(!q.covers(&QuarantineSubject { account: 7, ..user() }), "another account");
    }
}

fn account(records: &[(Key, Option<Bytes>)]) -> Arc<AccountState> {
    let mut state = GroupState::new(GroupId(1));
    let first = (Key::Account(ACCOUNT), Some(Bytes::new()));
    for (n, (key, value)) in [first].iter().chain(records).enumerate() {
        let revision = n as u64 + 1;
        let dot =
            Dot { origin: Origin::Group { group: GroupId(1), generation: 0 }, sequence: revision };
        let (stamp, value) = (Stamp { epoch: 0, revision }, value.clone());
        state.apply_record(&Record { key: key.encode(), value, stamp, dot }).unwrap();
    }
    Arc::clone(state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap())
}

fn value(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

#[test]
fn quarantine_is_active_until_expiry_plus_skew() {
    let q = quarantine("q", target(target_kind::PRINCIPAL, "AIDA"), NOW);
    let local = fold([&write(&NodeLocalKey::Quarantine(ACCOUNT, "q".into()), &q, origin(1, 1), 1)]);
    let account = account(&[]);
    let denied = |now| find_quarantine(Some(&local), &account, &user(), now, &|_| true).is_some();
    assert!(
        denied(NOW - QUARANTINE_MILLIS_MAX) && denied(NOW) && denied(NOW + CLOCK_SKEW_MAX_MILLIS)
    );
    assert!(!denied(NOW + CLOCK_SKEW_MAX_MILLIS + 1));
    assert!(!denied(0), "issued too far in the future");
    assert!(find_quarantine(None, &account, &user(), NOW, &|_| true).is_none(), "not imported");
}

#[test]
fn lift_commutes_with_quarantine_and_spares_newer_one() {
    let record_for = |id: &str| {
        let q = quarantine(id, target(target_kind::PRINCIPAL, "AIDA"), NOW);
        write(&NodeLocalKey::Quarantine(ACCOUNT, id.into()), &q, origin(1, 1), 1)
    };
    let lift = (Key::Lift(ACCOUNT, "old".into()), Some(value(&Lift::default())));
    let (before, after) = (account(&[]), account(&[lift]));
    let (none, old) = (NodeLocalState::default(), fold([&record_for("old")]));
    let both = fold([&record_for("old"), &record_for("new")]);
    let denied = |local: &NodeLocalState, account: &AccountState| -> Vec<String> {
        active_quarantines(Some(local), account, NOW, &|_| true)
            .iter()
            .map(|q| q.id.clone())
            .collect()
    };
    assert_eq!(denied(&old, &before), ["old"]);
    assert_eq!(denied(&old, &after), Vec::<String>::new(), "lift arrives second");
    assert_eq!(denied(&none, &after), Vec::<String>::new(), "lift arrives first");
    assert_eq!(
        denied(&both, &after),
        ["new"],
        "a quarantine that the lift does not name stays active"
    );
}

#[test]
fn longest_copy_wins_including_imported() {
    let q = |until| quarantine("q", target(target_kind::PRINCIPAL, "AIDA"), until);
    let record_for = |node, until| {
        write(&NodeLocalKey::Quarantine(ACCOUNT, "q".into()), &q(until), origin(node, 1), 1)
    };
    let local = fold([&record_for(1, NOW + 5), &record_for(2, NOW + 9)]);
    let imported =
        account(&[(Key::ImportedQuarantine(ACCOUNT, "q".into()), Some(value(&q(NOW + 7))))]);
    let expiries = |local: Option<&NodeLocalState>| -> Vec<u64> {
        active_quarantines(local, &imported, NOW, &|_| true).iter().map(|q| q.until).collect()
    };
    assert_eq!(expiries(Some(&local)), [NOW + 9]);
    assert_eq!(expiries(Some(&NodeLocalState::default())), [NOW + 7]);
    assert_eq!(expiries(None), [NOW + 7]);
}

#[test]
fn latest_revocation_time_wins() {
    let record_for = |node, before| {
        let revoked = SessionRevocation { before, role: "AROA".into(), issuer: String::new() };
        write(
            &NodeLocalKey::SessionRevocation(ACCOUNT, "AROA".into()),
            &revoked,
            origin(node, 1),
            before,
        )
    };
    let local = fold([&record_for(1, NOW), &record_for(2, NOW - 5)]);
    let account = account(&[]);
    let revoked =
        |issued| is_session_revoked(Some(&local), &account, "AROA", issued, NOW, &|_| true);
    assert!(revoked(NOW - 1) && revoked(NOW + CLOCK_SKEW_MAX_MILLIS - 1));
    assert!(!revoked(NOW + CLOCK_SKEW_MAX_MILLIS));
    assert!(!is_session_revoked(Some(&local), &account, "AROB", 0, NOW, &|_| true), "another role");
}

#[test]
fn node_can_revoke_after_its_clock_was_ahead() {
    let mut local = NodeLocalState::default();
    for now in [NOW + 7_200_000, NOW + 3_600_000, NOW, NOW + 1] {
        let writer = (NodeId(1), Authority::Account);
        let (key, _) = local.revocation_key(ACCOUNT, "AROA", writer, now).unwrap();
        let revoked = SessionRevocation { before: now, role: "AROA".into(), issuer: String::new() };
        local.apply_record(&write(&key, &revoked, origin(1, 1), 1)).unwrap();
        assert_eq!(local.revoked_before(ACCOUNT, "AROA", now, &|_| true), now);
    }
    let key = |node| local.revocation_key(ACCOUNT, "AROA", (NodeId(node), Authority::Account), NOW);
    let named = |name: &str| NodeLocalKey::SessionRevocation(ACCOUNT, name.into());
    assert_eq!([1, 2].map(key), [Some((named("AROA/6"), NOW + 1)), Some((named("AROA"), 0))]);
}

#[test]
fn lower_rank_does_not_replace_a_revocation() {
    let mut local = NodeLocalState::default();
    let ranks = [Authority::Operator, Authority::Organization, Authority::Account];
    for (rank, before) in ranks.into_iter().zip(NOW..) {
        let (key, _) = local.revocation_key(ACCOUNT, "AROA", (NodeId(1), rank), NOW).unwrap();
        let revoked = SessionRevocation { before, role: "AROA".into(), issuer: String::new() };
        local.apply_record(&write(&key, &revoked, origin(1, 1), 1)).unwrap();
    }
    for time in [NOW, NOW + 1] {
        let is_trusted =
            |claim: Claim<'_>| matches!(claim, Claim::SessionRevocation(_, v) if v.before == time);
        assert_eq!(local.revoked_before(ACCOUNT, "AROA", NOW, &is_trusted), time);
    }
}

#[test]
fn future_timestamp_does_not_mask_valid_one() {
    let next_year = NOW + 365 * 24 * 3_600_000;
    let records = [(1, NOW), (2, next_year)].map(|(node, before)| {
        let revocation = SessionRevocation { before, role: "AROA".into(), issuer: String::new() };
        let used = LastUsed { minute: before / 60_000, ..LastUsed::default() };
        [
            write(
                &NodeLocalKey::SessionRevocation(ACCOUNT, "AROA".into()),
                &revocation,
                origin(node, 1),
                1,
            ),
            write(&NodeLocalKey::LastUsed(ACCOUNT, "AKIA".into()), &used, origin(node, 1), 2),
        ]
    });
    let local = fold(records.iter().flatten());
    assert_eq!(local, fold(records.iter().flatten().rev()));
    for now in [NOW, next_year] {
        assert_eq!(local.revoked_before(ACCOUNT, "AROA", now, &|_| true), now);
        assert_eq!(local.usage(now).last_used(ACCOUNT, "AKIA").unwrap().minute, now / 60_000);
        assert_eq!(
            ImportLocalRecords::pending(&account(&[]), &local, now, 9, &|_| true)
                .unwrap()
                .revocations[0]
                .before,
            now
        );
    }
}

#[test]
fn quarantining_requires_higher_authority() {
    use Authority::{Account, Operator, Organization};
    for (kind, is_root_key, is_operator_account, lowest) in [
        (target_kind::PRINCIPAL, false, false, Some(Account)),
        (target_kind::ACCESS_KEY, false, false, Some(Account)),
        (target_kind::ACCESS_KEY, true, false, Some(Organization)),
        (target_kind::ROOT_IN_LINEAGE, false, false, Some(Organization)),
        (target_kind::ACCOUNT, false, false, Some(Organization)),
        (target_kind::TENANT, false, false, Some(Operator)),
        (target_kind::TENANT, false, true, Some(Operator)),
        (target_kind::PRINCIPAL, false, true, Some(Operator)),
        (target_kind::ROOT_IN_LINEAGE, false, true, Some(Operator)),
        (target_kind::ACCOUNT, false, true, None),
    ] {
        for authority in [Account, Organization, Operator] {
            let result = check_can_quarantine(
                authority,
                &target(kind, "x"),
                is_root_key,
                is_operator_account,
            );
            let expected = lowest.is_some_and(|lowest| authority >= lowest);
            assert_eq!(result.is_ok(), expected, "{authority:?} {kind} {is_root_key}");
        }
    }
}

#[test]
fn lifting_requires_higher_authority() {
    let admin = QuarantineSubject { entity: "AIDB", access_key: "AKIB", ..user() };
    let operator = QuarantineSubject { account: OPERATOR, ..root() };
    for (kind, id, caller, by_operator, expected) in [
        (target_kind::PRINCIPAL, "AIDA", user(), false, false),
        (target_kind::PRINCIPAL, "AIDA", admin, false, false),
        (target_kind::PRINCIPAL, "AIDA", root(), false, true),
        (target_kind::PRINCIPAL, "AIDA", operator, true, true),
        (target_kind::PRINCIPAL, "AIDA", operator, false, false),
        (target_kind::ACCESS_KEY, "ROOTKEY", root(), false, false),
        (target_kind::ROOT_IN_LINEAGE, "", root(), false, false),
        (target_kind::ACCOUNT, "", root(), false, false),
        (target_kind::ACCOUNT, "", operator, true, true),
        // An operator cannot lift a quarantine on itself.
        (target_kind::PRINCIPAL, "AIDA", user(), true, false),
    ] {
        let q = quarantine("q", target(kind, id), NOW);
        assert_eq!(
            check_can_lift(&q, &caller, by_operator).is_ok(),
            expected,
            "{kind} {id} {caller:?}"
        );
    }
}

#[test]
fn removes_only_obsolete_records() {
    let q = quarantine("q", target(target_kind::PRINCIPAL, "AIDA"), NOW);
    let revocation = SessionRevocation { before: NOW, role: "AROA".into(), issuer: String::new() };
    let used = |minute| LastUsed { minute, ..LastUsed::default() };
    let records = [
        write(&NodeLocalKey::Quarantine(ACCOUNT, "q".into()), &q, origin(1, 1), 1),
        write(
            &NodeLocalKey::SessionRevocation(ACCOUNT, "AROA".into()),
            &revocation,
            origin(1, 1),
            2,
        ),
        write(
            &NodeLocalKey::LastUsed(ACCOUNT, "AKIA".into()),
            &used(NOW / 60_000),
            origin(1, 1),
            3,
        ),
        write(
            &NodeLocalKey::LastUsed(ACCOUNT, "GONE".into()),
            &used(NOW / 60_000),
            origin(1, 1),
            4,
        ),
    ];
    let exists = |_, cell: &str| cell == "AKIA";
    let hours = |h: u64| NOW + h * 3_600_000;
    for (now, remaining) in [
        (NOW, 4),
        (hours(24), 4),
        (hours(26), 2),
        (hours(36 + 25), 2),
        (hours(36 + 26), 1),
        (hours(400 * 24 - 1), 1),
        (hours(400 * 24 + 1), 0),
    ] {
        let retained: Vec<_> =
            records.iter().filter(|r| !NodeLocalState::is_obsolete(r, now, exists)).collect();
        assert_eq!(retained.len(), remaining, "after {} hours", (now - NOW) / 3_600_000);
        let mut state = fold(&records);
        state.remove_obsolete(now, exists);
        assert_eq!(state, fold(retained), "memory and store must remove the same records");
    }
}

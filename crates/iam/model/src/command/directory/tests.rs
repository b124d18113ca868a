//! Tests for directory commands.

mod announcements;
mod homes;
mod recoveries;
mod spares;
mod trust;

use prost::Message;
use tidegate_base::AccountId;
use tidegate_replica::RaftId;

use super::*;
use crate::{
    CallerRef, Command, Key, RejectionKind,
    command::{
        AccountMoved, AccountReleased, ActivateAccount, AddGroup, AddSigningKey, Batch,
        ChangeVoters, ClaimLogs, CloseAccount, CreateCluster, DrainNode, EvictNode, ForgetAccount,
        LogClaim, MembershipChange, MigrateAccount, OutcomeResult, RaiseVersion, ReadmitNode,
        RecoverGroups, RecoveredGroup, RegisterNode, ReleaseAlias, RemoveNode, ReserveAccessKey,
        ReserveAccount, ReserveAlias, RetireNode, SetClock, SetIssuing, VotersChanged, clock_run,
    },
    ids,
    record::{AccountPlacement, Cluster, Node, Placement, caller::caller_kind, node_state},
};

fn node(id: u64, region: &str) -> Node {
    let (region, peer_address) = (region.to_owned(), format!("n{id}:1"));
    Node { id, region, peer_address, ..Node::default() }
}

/// Creates a cluster with four nodes in the home region and one in another. Nodes 1 to 3 are the
/// voters of both Raft groups.
fn bootstrapped() -> DirectoryState {
    let mut directory = DirectoryState::default();
    let placement = |group| Placement {
        group,
        region: "home".to_owned(),
        voters: vec![1, 2, 3],
        ..Placement::default()
    };
    let command = CreateCluster {
        cluster: Some(Cluster::default()),
        nodes: (1..=4).map(|n| node(n, "home")).chain([node(5, "away")]).collect(),
        placements: vec![placement(0), placement(1)],
        operator: None,
    };
    run(&mut directory, Command::CreateCluster(Box::new(command))).unwrap();
    directory
}

fn run(directory: &mut DirectoryState, command: Command) -> Result<(), String> {
    let envelope = Envelope { command: Some(command), ..Envelope::default() };
    match directory.apply(7, 7, &envelope).outcome.result.unwrap() {
        OutcomeResult::Reply(_) => Ok(()),
        OutcomeResult::Rejection(rejection) => Err(rejection.message),
    }
}

fn change(groups: &[u32], voters: &[u64]) -> Command {
    Command::ChangeVoters(ChangeVoters {
        groups: groups.to_vec(),
        voters: voters.to_vec(),
        home_region: String::new(),
    })
}

#[test]
fn requires_odd_number_of_voters_in_home_region() {
    let mut directory = bootstrapped();
    let before = directory.clone();
    for (groups, voters, expected) in [
        (&[][..], &[1u64, 2][..], "1, 3, 5 or 7"),
        (&[], &[1, 2, 2], "distinct voters"),
        (&[], &[], "1, 3, 5 or 7"),
        (&[], &[1, 2, 9], "n9"),
        (&[], &[1, 2, 5], "home region"),
        (&[8], &[1, 2, 4], "g8"),
    ] {
        let error = run(&mut directory, change(groups, voters)).unwrap_err();
        assert!(error.contains(expected), "{voters:?}: {error}");
        assert!(directory == before, "a rejected command must not change the state");
    }
}

#[test]
fn outgoing_voters_stay_members_until_latest_change_completes() {
    let mut directory = bootstrapped();
    let placement = |directory: &DirectoryState| directory.placement(GroupId(1)).unwrap().clone();
    run(&mut directory, change(&[1], &[4, 2, 1])).unwrap();
    assert_eq!(placement(&directory).members().collect::<Vec<_>>(), [1, 2, 4, 3]);
    assert_eq!(
        directory.placement(GroupId(0)).unwrap().voters,
        [1, 2, 3],
        "only group 1 was changed"
    );
    run(&mut directory, change(&[1], &[4])).unwrap();
    assert_eq!(placement(&directory).members().collect::<Vec<_>>(), [4, 1, 2, 3]);
    let settle = |change| Command::VotersChanged(VotersChanged { group: 1, change });
    run(&mut directory, settle(1)).unwrap();
    assert_eq!(
        placement(&directory).leaving,
        [1, 2, 3],
        "a report for an earlier change does not complete a later one"
    );
    let remove = Command::RemoveNode(RemoveNode { node: 3 });
    assert!(run(&mut directory, remove.clone()).unwrap_err().contains("groups first"));
    run(&mut directory, settle(2)).unwrap();
    assert_eq!((placement(&directory).leaving, placement(&directory).settled), (vec![], 2));
    run(&mut directory, change(&[0], &[1, 2, 4])).unwrap();
    let settle = VotersChanged { group: 0, change: 1 };
    run(&mut directory, Command::VotersChanged(settle)).unwrap();
    run(&mut directory, remove).unwrap();
}

fn succeeds(directory: &mut DirectoryState, change: impl Into<Command>) -> bool {
    let before = directory.clone();
    let result = run(directory, change.into());
    assert!(result.is_ok() || *directory == before, "a rejected command must not change the state");
    result.is_ok()
}

#[test]
fn evicted_node_can_rejoin_but_removed_node_cannot() {
    let mut directory = bootstrapped();
    let evict = |node| MembershipChange::Evict(EvictNode { node });
    let readmit = |node| MembershipChange::Readmit(ReadmitNode { node });
    assert!(!succeeds(&mut directory, evict(3)), "a voter cannot be evicted");
    assert!(!succeeds(&mut directory, evict(9)), "unknown node");
    assert!(succeeds(&mut directory, evict(5)));
    assert!(directory.node(5).is_none() && directory.departed(5).unwrap().can_rejoin);
    let register = |id| {
        Command::RegisterNode(RegisterNode { node: Some(node(id, "away")), must_be_new: false })
    };
    assert!(!succeeds(&mut directory, register(5)), "the ID is still reserved");
    assert!(succeeds(&mut directory, readmit(5)));
    assert_eq!(directory.node(5).unwrap().peer_address, "n5:1");
    assert!(directory.departed(5).is_none());
    assert!(succeeds(&mut directory, readmit(5)), "a retry succeeds");

    assert!(succeeds(&mut directory, evict(5)));
    assert!(succeeds(&mut directory, Command::RemoveNode(RemoveNode { node: 5 })));
    assert!(!succeeds(&mut directory, readmit(5)), "removal is permanent");
    assert!(!succeeds(&mut directory, register(5)));
}

#[test]
fn retiring_voter_requires_replacement() {
    let mut directory = bootstrapped();
    let retire = |node, replacement| MembershipChange::Retire(RetireNode { node, replacement });
    for (node, replacement) in [(3, 0), (3, 5), (3, 2), (3, 9), (5, 4)] {
        assert!(
            !succeeds(&mut directory, retire(node, replacement)),
            "replacing {node} with {replacement}"
        );
    }
    assert!(succeeds(&mut directory, retire(3, 4)));
    let placement = directory.placement(GroupId(1)).unwrap();
    assert_eq!((&placement.voters[..], &placement.leaving[..]), (&[1, 2, 4][..], &[3][..]));
    assert_eq!(directory.node(3).unwrap().state, node_state::LEAVING);
    let again = RegisterNode { node: Some(node(3, "home")), must_be_new: false };
    assert!(succeeds(&mut directory, Command::RegisterNode(again)));
    assert_eq!(
        directory.node(3).unwrap().state,
        node_state::LEAVING,
        "re-registering keeps the state"
    );
    assert!(succeeds(&mut directory, retire(5, 0)), "a read replica needs no replacement");
}

#[test]
fn naming_a_voter_cancels_its_decommissioning() {
    let mut directory = bootstrapped();
    let retire = MembershipChange::Retire(RetireNode { node: 3, replacement: 4 });
    assert!(succeeds(&mut directory, retire));
    // The first change is rejected, because n5 is in another region.
    for (voters, state) in [([1, 3, 5], node_state::LEAVING), ([1, 2, 3], node_state::ACTIVE)] {
        let change =
            ChangeVoters { groups: Vec::new(), voters: voters.into(), home_region: String::new() };
        succeeds(&mut directory, Command::ChangeVoters(change));
        assert_eq!(directory.node(3).unwrap().state, state);
    }
}

#[test]
fn rejects_draining_last_active_voter() {
    let mut directory = bootstrapped();
    let drain = |node, end| MembershipChange::Drain(DrainNode { node, undrain: end });
    assert!(succeeds(&mut directory, drain(1, false)) && succeeds(&mut directory, drain(2, false)));
    assert!(!succeeds(&mut directory, drain(3, false)));
    assert!(succeeds(&mut directory, drain(1, true)) && succeeds(&mut directory, drain(3, false)));
    assert_eq!(directory.node(1).unwrap().state, node_state::ACTIVE);
}

#[test]
fn allows_one_migration_at_a_time() {
    let mut directory = bootstrapped();
    let account =
        AccountPlacement { account: 7, group: 1, active: true, ..AccountPlacement::default() };
    let mut changes = Changes::default();
    changes.put(Key::AccountPlacement(7), &account);
    for record in records(origin(GroupId::DIRECTORY), 1, &LocalPlacement::default(), changes.writes)
    {
        directory.apply_record(&record).unwrap();
    }
    let migrate_to = |group| MembershipChange::Move(MigrateAccount { account: 7, group });
    assert!(!succeeds(&mut directory, migrate_to(0)) && !succeeds(&mut directory, migrate_to(1)));
    assert!(!succeeds(&mut directory, migrate_to(2)), "unknown Raft group");
    for voters in [&[4, 5][..], &[5, 5, 5], &[9], &[3, 4, 5]] {
        assert!(
            !succeeds(
                &mut directory,
                MembershipChange::AddGroup(AddGroup { voters: voters.to_vec() })
            ),
            "{voters:?}"
        );
    }
    assert!(succeeds(&mut directory, MembershipChange::AddGroup(AddGroup { voters: vec![5] })));
    assert_eq!(directory.placement(GroupId(2)).unwrap().region, "away");
    assert_eq!(
        directory.group_for(12),
        Some(GroupId(1)),
        "new accounts are placed in the home region"
    );
    assert!(succeeds(&mut directory, migrate_to(2)));
    assert!(!succeeds(&mut directory, migrate_to(1)), "a migration is in progress");
    let current = |directory: &DirectoryState| {
        directory.account(AccountId::from_u64(7).unwrap()).unwrap().clone()
    };
    let in_progress = current(&directory);
    assert_eq!((in_progress.group, in_progress.previous, in_progress.epoch), (2, 1, 1));
    assert_eq!(directory.migrating().count(), 1);
    let completed = |epoch| MembershipChange::Moved(AccountMoved { account: 7, epoch });
    let released = |epoch| MembershipChange::Released(AccountReleased { account: 7, epoch });
    assert!(succeeds(&mut directory, completed(0)) && succeeds(&mut directory, released(1)));
    assert_eq!(
        current(&directory),
        in_progress,
        "ignores a report for another epoch, and a release before completion"
    );
    assert!(succeeds(&mut directory, completed(1)) && current(&directory).moved);
    assert!(succeeds(&mut directory, released(1)));
    assert_eq!((current(&directory).previous, directory.migrating().count()), (0, 0));
    assert!(succeeds(&mut directory, migrate_to(1)), "the account can migrate back");
}

fn as_system(directory: &mut DirectoryState, command: Command) -> Result<(), String> {
    let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
    let envelope = Envelope { caller, command: Some(command), ..Envelope::default() };
    match directory.apply(9, 99, &envelope).outcome.result.unwrap() {
        OutcomeResult::Reply(_) => Ok(()),
        OutcomeResult::Rejection(rejection) => Err(rejection.message),
    }
}

fn add_key(node: u64, byte: u8, length: usize) -> Command {
    Command::AddSigningKey(AddSigningKey { node, public: vec![byte; length].into() })
}

#[test]
fn signing_key_is_unique_and_outlives_membership() {
    let mut directory = bootstrapped();
    let before = directory.clone();
    for (command, expected) in [
        (add_key(9, 1, 32), "n9"),
        (add_key(5, 1, 31), "32 bytes"),
        (
            Command::SetIssuing(SetIssuing { node: 5, allowed: false, ..SetIssuing::default() }),
            "n5",
        ),
    ] {
        let error = as_system(&mut directory, command).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(
        run(&mut directory, add_key(5, 1, 32)).unwrap_err().contains("only by the node itself")
    );
    assert!(directory == before, "a rejected command must not change the state");
    as_system(&mut directory, add_key(5, 1, 32)).unwrap();
    as_system(&mut directory, add_key(5, 1, 32)).unwrap();
    let keys = |directory: &DirectoryState, node| {
        let keys = directory.signing_keys_of(node);
        keys.map(|k| (k.number, k.public[0], k.registered, k.barred)).collect::<Vec<_>>()
    };
    assert_eq!(keys(&directory, 5), [(0, 1, 99, false)], "registering a key twice stores it once");
    let error = as_system(&mut directory, add_key(4, 1, 32)).unwrap_err();
    assert!(error.contains("on another node"), "{error}");
    run(
        &mut directory,
        Command::SetIssuing(SetIssuing { node: 5, allowed: false, ..SetIssuing::default() }),
    )
    .unwrap();
    assert_eq!(keys(&directory, 5), [(0, 1, 99, true)]);
    // A barred node stays barred after registering a new key.
    as_system(&mut directory, add_key(5, 2, 32)).unwrap();
    assert_eq!(keys(&directory, 5), [(0, 1, 99, true), (1, 2, 99, true)]);
    run(
        &mut directory,
        Command::SetIssuing(SetIssuing { node: 5, allowed: true, ..SetIssuing::default() }),
    )
    .unwrap();
    assert!(directory.signing_keys_of(5).all(|k| !k.barred));
    for byte in 3..65 {
        as_system(&mut directory, add_key(5, byte, 32)).unwrap();
    }
    assert!(
        as_system(&mut directory, add_key(5, 65, 32)).unwrap_err().contains("SigningKeysPerNode")
    );
    assert_eq!(keys(&directory, 4), []);
    run(&mut directory, Command::RemoveNode(RemoveNode { node: 5 })).unwrap();
    assert_eq!(keys(&directory, 5).len(), 64);
}

/// Applies a command at the given log index.
fn run_at(
    directory: &mut DirectoryState,
    index: u64,
    command: Command,
) -> Result<(), RejectionKind> {
    let envelope = Envelope { command: Some(command), ..Envelope::default() };
    match directory.apply(index, 7, &envelope).outcome.result.unwrap() {
        OutcomeResult::Reply(_) => Ok(()),
        OutcomeResult::Rejection(rejection) => Err(rejection.kind()),
    }
}

#[test]
fn alias_is_exclusive_until_released() {
    let mut directory = bootstrapped();
    for (account, email) in [(1_001, "a@x"), (1_002, "b@x")] {
        let placement = AccountPlacement {
            account,
            email: email.to_owned(),
            name: "n".to_owned(),
            ..AccountPlacement::default()
        };
        let command =
            ReserveAccount { placement: Some(placement), member: None, home_region: String::new() };
        run_at(&mut directory, 8, Command::ReserveAccount(command)).unwrap();
    }
    let reserve = |alias: &str, account| {
        Command::ReserveAlias(ReserveAlias { alias: alias.to_owned(), account })
    };
    let release = |alias: &str, account, upto| {
        let alias = alias.to_owned();
        let keep = String::new();
        Command::ReleaseAlias(ReleaseAlias { alias, account, up_to: upto, keep })
    };
    for bad in ["ab", "Abc", "a--b", "-ab", "123456789012", ""] {
        let error = run_at(&mut directory, 9, reserve(bad, 1_001));
        assert_eq!(error, Err(RejectionKind::InvalidInput), "{bad}");
    }
    assert_eq!(run_at(&mut directory, 9, reserve("acme", 7)), Err(RejectionKind::NoSuchEntity));
    run_at(&mut directory, 10, reserve("acme", 1_001)).unwrap();
    let duplicate = run_at(&mut directory, 11, reserve("acme", 1_002));
    assert_eq!(duplicate, Err(RejectionKind::EntityAlreadyExists));
    // The reservation was renewed, so a release of the older one has no effect.
    run_at(&mut directory, 12, reserve("acme", 1_001)).unwrap();
    run_at(&mut directory, 13, release("acme", 1_001, 11)).unwrap();
    run_at(&mut directory, 14, release("acme", 1_002, 13)).unwrap();
    assert_eq!(directory.alias("acme"), Some(1_001));
    run_at(&mut directory, 15, release("acme", 1_001, 12)).unwrap();
    run_at(&mut directory, 16, reserve("acme", 1_002)).unwrap();
    assert_eq!(directory.alias("acme"), Some(1_002));
    // Release all but one of the aliases reserved up to an index.
    for (index, alias) in [(20, "one"), (21, "two"), (22, "three"), (24, "four")] {
        run_at(&mut directory, index, reserve(alias, 1_001)).unwrap();
    }
    let keep = "two".to_owned();
    let others = ReleaseAlias { keep, account: 1_001, up_to: 22, ..Default::default() };
    run_at(&mut directory, 25, Command::ReleaseAlias(others)).unwrap();
    let remaining = ["acme", "one", "two", "three", "four"].map(|alias| directory.alias(alias));
    assert_eq!(remaining, [Some(1_002), None, Some(1_001), None, Some(1_001)]);
}

fn reserve(account: u64) -> Command {
    let placement = AccountPlacement {
        account,
        name: "a".to_owned(),
        email: format!("{account}@x"),
        ..AccountPlacement::default()
    };
    Command::ReserveAccount(ReserveAccount {
        placement: Some(placement),
        member: None,
        home_region: String::new(),
    })
}

fn reserve_key(account: u64, id: &str) -> Command {
    Command::ReserveAccessKey(ReserveAccessKey { account, id: id.to_owned() })
}

fn activate(account: u64) -> Command {
    Command::ActivateAccount(ActivateAccount { account })
}

/// The example access key ID from the AWS documentation.
const CUSTOM_KEY_ID: &str = "AKIAIOSFODNN7EXAMPLE";

#[test]
fn access_key_ids_are_unique_across_accounts() {
    let mut directory = bootstrapped();
    run(&mut directory, reserve(7)).unwrap();
    run(&mut directory, reserve(8)).unwrap();
    let assert_rejected = |directory: &mut DirectoryState, command, expected: &str| {
        let error = run(directory, command).unwrap_err();
        assert!(error.contains(expected), "{error}");
    };
    assert_rejected(&mut directory, reserve_key(9, CUSTOM_KEY_ID), "000000000009");
    for bad in ["AK", "ASIAIOSFODNN7EXAMPLE", "AKIAIOSFODNN7EXAMP E"] {
        assert!(run(&mut directory, reserve_key(7, bad)).is_err(), "{bad}");
    }
    run(&mut directory, reserve_key(7, CUSTOM_KEY_ID)).unwrap();
    assert_eq!(directory.account_of_key(CUSTOM_KEY_ID).unwrap().as_u64(), 7);
    run(&mut directory, reserve_key(7, CUSTOM_KEY_ID)).unwrap();
    assert_rejected(&mut directory, reserve_key(8, CUSTOM_KEY_ID), "another account");
    // An ID that encodes its account needs no reservation, and another account cannot reserve it.
    let generated = ids::access_key_id(8, &[3; 16]);
    assert_eq!(directory.account_of_key(&generated).unwrap().as_u64(), 8);
    assert_rejected(&mut directory, reserve_key(7, &generated), "another account");
    run(&mut directory, reserve_key(8, &generated)).unwrap();
    // An account cannot be created if its generated IDs could collide with another account's custom
    // ID.
    let encoded_account = ids::account_of_key(CUSTOM_KEY_ID).unwrap().as_u64();
    assert_rejected(
        &mut directory,
        reserve(encoded_account),
        "encoded in an access key ID of another account",
    );
}

#[test]
fn closes_then_forgets_account() {
    let mut directory = bootstrapped();
    let close = |account| Command::CloseAccount(CloseAccount { account });
    let forget = |account| Command::ForgetAccount(ForgetAccount { account });
    run(&mut directory, reserve(7)).unwrap();
    run(&mut directory, reserve_key(7, CUSTOM_KEY_ID)).unwrap();
    assert!(
        run(&mut directory, close(7)).unwrap_err().contains("until the account has been created")
    );
    run(&mut directory, activate(7)).unwrap();
    assert!(run(&mut directory, forget(7)).unwrap_err().contains("must close"));
    assert!(run(&mut directory, close(8)).is_err());
    run(&mut directory, close(7)).unwrap();
    assert!(directory.account(AccountId::from_u64(7).unwrap()).unwrap().closing);
    run(&mut directory, forget(7)).unwrap();
    assert!(directory.account(AccountId::from_u64(7).unwrap()).is_none());
    assert_ne!(directory.account_of_key(CUSTOM_KEY_ID).map(AccountId::as_u64), Some(7));
}

#[test]
fn closed_account_id_is_never_reused() {
    let mut directory = bootstrapped();
    let id = AccountId::from_u64(7).unwrap();
    for command in [reserve(7), reserve_key(7, CUSTOM_KEY_ID), activate(7)] {
        run(&mut directory, command).unwrap();
    }
    run(&mut directory, Command::CloseAccount(CloseAccount { account: 7 })).unwrap();
    let envelope = Envelope {
        command: Some(Command::ForgetAccount(ForgetAccount { account: 7 })),
        ..Envelope::default()
    };
    let records = directory.apply(8, 8, &envelope).records;
    assert!(directory.account(id).is_none() && directory.accounts().next().is_none());
    let error = run(&mut directory, reserve(7)).unwrap_err();
    assert!(error.contains("cannot be reused"), "{error}");
    assert!(run(&mut directory, Command::ForgetAccount(ForgetAccount { account: 7 })).is_err());
    // The email address and custom key IDs are released. Only the account ID is retained.
    let mut next = AccountPlacement { account: 8, name: "b".to_owned(), ..Default::default() };
    "7@x".clone_into(&mut next.email);
    let next = ReserveAccount { placement: Some(next), member: None, home_region: String::new() };
    run(&mut directory, Command::ReserveAccount(next)).unwrap();
    run(&mut directory, reserve_key(8, CUSTOM_KEY_ID)).unwrap();
    let remaining: Vec<_> = records.iter().filter_map(|r| r.value.clone()).collect();
    let [remaining] = &remaining[..] else { panic!("{remaining:?}") };
    let remaining = AccountPlacement::decode(remaining.clone()).unwrap();
    assert_eq!(
        (remaining.account, remaining.closed, &*remaining.email, &*remaining.name),
        (7, 8, "", "")
    );
}

#[test]
fn batch_commands_see_earlier_effects() {
    let mut directory = bootstrapped();
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let envelope = |command| Envelope {
        caller: Some(system.clone()),
        command: Some(command),
        ..Envelope::default()
    };
    let commands = [reserve(7), activate(7), reserve_key(7, CUSTOM_KEY_ID)].map(envelope).to_vec();
    let batch = Command::Batch(Batch { commands });
    assert!(run(&mut directory, batch.clone()).is_err(), "only the cluster can propose a batch");
    let outcome = directory.apply(8, 8, &envelope(batch.clone())).outcome.result.unwrap();
    assert!(matches!(outcome, OutcomeResult::Reply(_)), "{outcome:?}");
    let placement = directory.account(AccountId::from_u64(7).unwrap()).unwrap();
    assert!(placement.active && directory.account_of_key(CUSTOM_KEY_ID).is_some());
    let before = directory.clone();
    let outcome = directory.apply(9, 9, &envelope(batch)).outcome.result.unwrap();
    assert!(matches!(outcome, OutcomeResult::Rejection(_)) && directory == before);
}

fn set_clock(advance: u64, run: u32, real: u64) -> Command {
    Command::SetClock(SetClock { advance, run, wall_time: real })
}

#[test]
fn virtual_clock_advances_freezes_and_resumes() {
    let mut directory = bootstrapped();
    let error = run(&mut directory, set_clock(1, 0, 1_000)).unwrap_err();
    assert!(error.contains("development mode"), "{error}");
    let cluster = Cluster { development: true, ..Cluster::default() };
    directory.cluster = Some(cluster.into());
    let time_at = |d: &DirectoryState, real| d.cluster().unwrap().clock.unwrap().time_at(real);
    run(&mut directory, set_clock(500, clock_run::UNCHANGED, 1_000)).unwrap();
    assert_eq!(time_at(&directory, 1_010), 1_510, "the clock keeps running");
    run(&mut directory, set_clock(100, clock_run::FROZEN, 2_000)).unwrap();
    assert_eq!((time_at(&directory, 2_000), time_at(&directory, 9_000)), (2_600, 2_600));
    run(&mut directory, set_clock(50, clock_run::UNCHANGED, 3_000)).unwrap();
    assert_eq!(time_at(&directory, 3_000), 2_650, "the clock advances and stays frozen");
    run(&mut directory, set_clock(0, clock_run::RUNNING, 9_000)).unwrap();
    assert_eq!(time_at(&directory, 9_010), 2_660, "the clock resumes from the frozen time");
    let before = directory.clone();
    for (advance, to, expected) in [(0, 3, "run state 3"), (u64::MAX, 0, "ten years")] {
        let error = run(&mut directory, set_clock(advance, to, 9_000)).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert!(directory == before, "a rejected command must not change the state");
    }
}

#[test]
fn only_cluster_raises_version_one_step_at_a_time() {
    let mut directory = bootstrapped();
    let raise = |version| Command::RaiseVersion(RaiseVersion { version });
    let error = run(&mut directory, raise(2)).unwrap_err();
    assert!(error.contains("Only the cluster"), "{error}");
    let as_system = |directory: &mut DirectoryState, version| {
        let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
        let envelope =
            Envelope { caller: Some(caller), command: Some(raise(version)), ..Envelope::default() };
        let error = directory.apply(7, 7, &envelope).outcome.into_result().err();
        (directory.version(), error.map(|r| r.message))
    };
    assert_eq!(as_system(&mut directory, 1), (1, None), "a retry succeeds");
    let (version, error) = as_system(&mut directory, 3);
    assert!(version == 1 && error.unwrap().contains("cannot skip to 3"));
    assert_eq!(as_system(&mut directory, 2), (2, None));
    assert_eq!(as_system(&mut directory, 2), (2, None));
}

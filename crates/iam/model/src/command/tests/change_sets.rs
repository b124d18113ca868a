//! Tests for change sets, above all that one equals its steps applied one by one.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::*;
use crate::{
    CHANGE_SET_STEPS_MAX, ENTITY_BYTES_MAX,
    record::{caller::caller_kind::SYSTEM, version::SAFE_DEFAULTS_VERSION},
};

/// Allows all of IAM, except on roles and on the entities named `c`.
const RESTRICTED: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Action":"iam:*","Resource":"*"},
    {"Effect":"Deny","Action":"*","Resource":["arn:aws:iam::*:role/*","arn:aws:iam::*:*/c"]}]}"#;

fn user_a() -> CallerRef {
    CallerRef { kind: caller_kind::USER, access_key: owned("AKIAA"), ..root() }
}

fn put_inline(policy: &str, document: &str) -> Command {
    Command::PutInline(PutInline::new(EntityKind::User, owned("a"), owned(policy), owned(document)))
}

fn set_key_active(active: bool) -> Command {
    let key = UpdateAccessKey { user: owned("a"), id: owned("AKIAA"), active, delete: false };
    Command::UpdateAccessKey(key)
}

/// Returns a world with the user `a`, whose inline policy `a` is [`RESTRICTED`].
fn world() -> World {
    let mut world = World::new();
    for version in 2..=SAFE_DEFAULTS_VERSION {
        let system = CallerRef { kind: SYSTEM, ..CallerRef::default() };
        world.apply_as(system, "", Command::RaiseVersion(RaiseVersion { version })).unwrap();
    }
    let key = CreateAccessKey { user: owned("a"), id: owned("AKIAA"), sealed_secret: vec![1] };
    for command in [create_user("a"), Command::CreateAccessKey(key), put_inline("a", RESTRICTED)] {
        world.root(command).unwrap();
    }
    world
}

fn set_of(commands: impl IntoIterator<Item = Command>) -> ChangeSet {
    let step = |command| Envelope { command: Some(command), ..Envelope::default() };
    ChangeSet { steps: commands.into_iter().map(step).collect(), ..ChangeSet::default() }
}

fn arn(resource: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:{resource}")
}

fn revision(world: &World, resource: &str) -> u64 {
    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    account.entity_revision(&arn(resource)).unwrap()
}

/// Returns the live records without their revisions, which differ by design.
fn contents(world: &World) -> BTreeMap<Bytes, Bytes> {
    let last: BTreeMap<_, _> = world.records.iter().map(|r| (&r.key, &r.value)).collect();
    last.into_iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect()
}

/// Applies a command at a fixed time, because all steps of a set have the same.
fn apply(
    world: &mut World,
    caller: &CallerRef,
    command: Command,
) -> Result<VersionedReply, Rejection> {
    world.time_offset = 10_000 - world.index;
    world.apply_as(caller.clone(), "", command)
}

fn any_step() -> impl Strategy<Value = Command> {
    let own_access = prop_oneof![
        any::<bool>().prop_map(set_key_active),
        prop::sample::select(vec!["", POLICY]).prop_map(|document| put_inline("a", document)),
    ];
    prop_oneof![12 => any_command(), 1 => own_access]
}

/// Gives a new user or role an ID of its own, as a node does.
fn with_unique_id(number: usize, mut command: Command) -> Command {
    match &mut command {
        Command::CreateUser(user) => user.id = format!("AIDA{number}"),
        Command::CreateRole(role) => role.id = format!("AROA{number}"),
        _ => {}
    }
    command
}

proptest! {
    #[test]
    fn a_set_equals_its_steps_applied_one_by_one(
        candidates in prop::collection::vec((any_step(), prop::bool::weighted(0.05)), 1..40),
        is_restricted in any::<bool>(),
    ) {
        let caller = if is_restricted { user_a() } else { root() };
        let (mut single, mut whole) = (world(), world());
        let (mut steps, mut replies) = (Vec::new(), Vec::new());
        let mut rejection = None;
        for (number, (command, may_fail)) in candidates.into_iter().enumerate() {
            let command = with_unique_id(number, command);
            match apply(&mut single, &caller, command.clone()) {
                _ if rejection.is_some() => {}
                Ok(reply) => replies.push(VersionedReply { revision: 0, ..reply }),
                Err(error) if may_fail => {
                    rejection = Some(Rejection { step: steps.len().try_into().ok(), ..error });
                }
                // Few random sets would succeed otherwise.
                Err(_) => continue,
            }
            steps.push(command);
        }
        if steps.is_empty() {
            return Ok(());
        }

        let written = whole.records.len();
        let result = apply(&mut whole, &caller, Command::ChangeSet(set_of(steps)));
        if let Some(rejection) = rejection {
            // `World` has checked that nothing changed.
            prop_assert_eq!(result, Err(rejection));
        } else {
            prop_assert_eq!(result.unwrap().reply, Some(Reply::ChangeSet(StepReplies { replies })));
            prop_assert_eq!(contents(&whole), contents(&single));
            prop_assert!(whole.records[written..].is_sorted_by(|a, b| a.key < b.key));
            whole.assert_replay_matches();
        }
    }
}

#[test]
fn a_step_that_ends_the_callers_access_stops_the_next() {
    for (first, expected) in [
        (put_inline("a", ""), RejectionKind::AccessDenied),
        (set_key_active(false), RejectionKind::InvalidClientTokenId),
    ] {
        let set = Command::ChangeSet(set_of([first, create_user("b")]));
        let rejection = world().apply_as(user_a(), "", set).unwrap_err();
        assert_eq!((rejection.kind(), rejection.step), (expected, Some(1)));
    }
}

#[test]
fn each_step_has_its_own_guardrail_digest() {
    let mut set = set_of([create_user("b"), create_user("d")]);
    set.steps[1].guardrail_digest = vec![0; 32].into();
    let rejection = world().root(Command::ChangeSet(set)).unwrap_err();
    assert_eq!((rejection.kind(), rejection.step), (RejectionKind::GuardrailsOutdated, Some(1)));
}

#[test]
fn rejects_empty_oversized_nested_and_premature_sets() {
    let valid = || Command::ChangeSet(set_of([create_user("b")]));
    for steps in [
        Vec::new(),
        vec![put_inline("b", POLICY); CHANGE_SET_STEPS_MAX + 1],
        vec![valid()],
        vec![Command::Batch(Batch::default())],
        vec![Command::SetQuota(SetQuota { name: owned("RolesPerAccount"), value: 2_000 })],
    ] {
        world().root(Command::ChangeSet(set_of(steps))).unwrap_err();
    }
    World::new().root(valid()).unwrap_err();
    world().apply_as(CallerRef { account: 1, ..root() }, "", valid()).unwrap_err();
    world().root(valid()).unwrap();
}

#[test]
fn a_precondition_notices_policies_and_memberships() {
    let membership =
        |member| Command::Membership(Membership { group: owned("g"), user: owned("a"), member });
    let mut world = world();
    let group = CreateGroup { name: owned("g"), ..CreateGroup::default() };
    world.root(Command::CreateGroup(group)).unwrap();
    let holds = |world: &mut World, resource: &str, revision: u64| {
        let preconditions = vec![Precondition { arn: arn(resource), revision }];
        let root_key = UpdateAccessKey {
            user: String::new(),
            id: owned("ROOTKEY"),
            active: true,
            delete: false,
        };
        let set = ChangeSet { preconditions, ..set_of([Command::UpdateAccessKey(root_key)]) };
        let rejection = world.root(Command::ChangeSet(set)).err();
        assert!(rejection.iter().all(|found| found.precondition == Some(0)), "{rejection:?}");
        rejection.is_none()
    };
    for (resource, change) in [
        ("user/a", put_inline("b", POLICY)),
        ("user/a", put_inline("b", "")),
        ("user/a", attach("a", READ_ONLY, true)),
        ("user/a", attach("a", READ_ONLY, false)),
        ("user/a", membership(true)),
        ("group/g", membership(false)),
    ] {
        let read = revision(&world, resource);
        assert!(holds(&mut world, resource, read));
        let changed = world.root(change).unwrap().revision;
        assert!(!holds(&mut world, resource, read));
        assert!(holds(&mut world, resource, changed));
    }
    assert!(holds(&mut world, "user/b", 0));
    assert!(holds(&mut world, "role/a", 0));
    for resource in ["user/A", "user/x/a", "group/x/G"] {
        assert!(!holds(&mut world, resource, 0), "{resource}");
    }
    for (resource, revision) in [("user/a", 0), ("user/b", 1), ("user/a", u64::MAX)] {
        assert!(!holds(&mut world, resource, revision));
    }
}

#[test]
fn a_retry_returns_all_replies_from_the_stored_rows() {
    let mut world = world();
    let request_hash = Bytes::from_static(b"request");
    let users = (0..CHANGE_SET_STEPS_MAX).map(|n| create_user(&format!("{n:064}")));
    let set = ChangeSet { request_hash: request_hash.clone(), ..set_of(users) };
    let first = world.apply_as(root(), "r", Command::ChangeSet(set)).unwrap();

    let requests = world.state.requests_mut();
    let rows: BTreeMap<_, _> = requests.take_changes().map(|r| (r.key, r.value.unwrap())).collect();
    assert!(rows.len() > 2 && rows.values().all(|row| row.len() < ENTITY_BYTES_MAX + 512));
    let read = |key: &[u8]| Ok::<_, ()>(rows.get(key).cloned());
    assert_eq!(requests.fetch(ACCOUNT, "r", read), Ok(true));

    let retry = |request_hash| Command::ChangeSet(ChangeSet { request_hash, ..set_of([]) });
    assert_eq!(world.apply_as(root(), "r", retry(request_hash)), Ok(first));
    let other = world.apply_as(root(), "r", retry(Bytes::new()));
    assert_eq!(kind(other), RejectionKind::IdempotencyMismatch);
}

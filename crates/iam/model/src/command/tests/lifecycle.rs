//! Tests for batches and the account lifecycle.

use super::*;

fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

fn system_envelope(command: Command) -> Envelope {
    let caller = Some(system());
    Envelope { account: ACCOUNT, caller, command: Some(command), ..Envelope::default() }
}

fn batch(commands: Vec<Command>) -> Command {
    Command::Batch(Batch { commands: commands.into_iter().map(system_envelope).collect() })
}

#[test]
fn batch_is_atomic() {
    let mut world = World::new();
    let commands = vec![create_user("ada"), attach("ada", READ_ONLY, true)];
    assert_eq!(kind(world.root(batch(commands.clone()))), RejectionKind::AccessDenied);
    world.apply_as(system(), "", batch(commands)).unwrap();
    let id = AccountId::from_u64(ACCOUNT).unwrap();
    assert_eq!(world.state.account(id).unwrap().attached(EntityKind::User, "ada").count(), 1);
    let twice = batch(vec![create_user("bob"), create_user("BOB")]);
    assert_eq!(kind(world.apply_as(system(), "", twice)), RejectionKind::EntityAlreadyExists);
    let nested = batch(vec![batch(vec![create_user("bob")])]);
    assert_eq!(kind(world.apply_as(system(), "", nested)), RejectionKind::ValidationError);
    // The last write to a key wins and produces a single record.
    let undone = vec![attach("ada", READ_ONLY, false), attach("ada", READ_ONLY, true)];
    world.apply_as(system(), "", batch(undone)).unwrap();
    assert_eq!(world.state.account(id).unwrap().attached(EntityKind::User, "ada").count(), 1);
    world.assert_replay_matches();
}

#[test]
fn erases_account_in_steps_and_hides_it_after_first() {
    let mut world = World::new();
    for name in ["ada", "bob"] {
        world.root(create_user(name)).unwrap();
        world.root(attach(name, READ_ONLY, true)).unwrap();
    }
    let erase = || Command::EraseAccount(EraseAccount { records_max: 2 });
    assert_eq!(kind(world.root(erase())), RejectionKind::AccessDenied);
    let id = AccountId::from_u64(ACCOUNT).unwrap();
    let mut steps = 0;
    loop {
        steps += 1;
        let done = world.apply_as(system(), "", erase()).unwrap().reply;
        assert!(world.state.account(id).is_none());
        assert_eq!(kind(world.root(create_user("eve"))), RejectionKind::AccountNotFound);
        if done == Some(Reply::Done(true)) {
            break;
        }
    }
    // The account, its key, two users and two attachments.
    assert_eq!((steps, world.state.accounts().count()), (3, 0));
    assert_eq!(kind(world.apply_as(system(), "", erase())), RejectionKind::AccountNotFound);
    world.assert_replay_matches();
    let init = InitAccount { name: "again".into(), email: "c@d".into(), ..InitAccount::default() };
    world.apply_as(system(), "", Command::InitAccount(init)).unwrap();
    let recreated = world.state.account(id).unwrap();
    assert_eq!(
        (recreated.users().count(), recreated.account().unwrap().name.as_str()),
        (0, "again")
    );
    world.assert_replay_matches();
}

#[test]
fn partition_determines_arns_and_managed_policies() {
    let mut world = World::new();
    let china = 222_222_222_222;
    let init = InitAccount { partition: "aws-cn".into(), ..InitAccount::default() };
    let mut run = |command| {
        let envelope = Envelope { account: china, ..system_envelope(command) };
        world.index += 1;
        world.state.apply(world.index, 0, &envelope).outcome.into_result()
    };
    run(Command::InitAccount(init)).unwrap();
    run(create_user("li")).unwrap();
    run(attach("li", READ_ONLY, true)).unwrap_err();
    run(attach("li", &READ_ONLY.replace("arn:aws:", "arn:aws-cn:"), true)).unwrap();
    let account = world.state.account(AccountId::from_u64(china).unwrap()).unwrap();
    assert_eq!(account.root_arn(), "arn:aws-cn:iam::222222222222:root");
    let li = account.resolve_user("li").unwrap();
    assert_eq!(&*li.principal.arn, "arn:aws-cn:iam::222222222222:user/li");
    assert_eq!(li.policies.identity.len(), 1);
}

/// A new account rejects the root sessions of a deleted account with the same ID.
#[test]
fn rejects_session_older_than_account() {
    let mut world = World::new();
    let created = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap().created();
    let session = |issued| CallerRef {
        kind: caller_kind::USER_SESSION,
        account: ACCOUNT,
        access_key: "ASIA".into(),
        issued,
        expires: u64::MAX,
        mfa_at: Some(issued),
        ..CallerRef::default()
    };
    let result = world.apply_as(session(created - 1), "", create_user("bob"));
    assert_eq!(kind(result), RejectionKind::InvalidClientTokenId);
    world.apply_as(session(created), "", create_user("bob")).unwrap();
}

#[test]
fn user_id_index_survives_rename_in_any_record_order() {
    let mut world = World::new();
    world.root(create_user("eve")).unwrap();
    let rename = UpdateUser { name: "eve".into(), new_name: "ada".into(), ..Default::default() };
    world.root(Command::UpdateUser(rename)).unwrap();
    world.assert_replay_matches();
}

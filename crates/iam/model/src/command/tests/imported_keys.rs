//! Tests for imported access keys.

use super::*;

fn import(world: &mut World, user: &str, import_id: u64) -> Result<VersionedReply, Rejection> {
    let (user, id) = (owned(user), owned("app-1"));
    let import = ImportAccessKey { user, id, active: true, import_id, ..Default::default() };
    world.apply_as(CallerRef { account: 1, ..root() }, "", Command::ImportAccessKey(import))
}

#[test]
fn a_caller_does_not_survive_the_reuse_of_its_key_id() {
    let mut world = World::new();
    let ada = CreateUser { name: owned("ada"), id: owned("AIDA1"), ..CreateUser::default() };
    world.root(Command::CreateUser(ada)).unwrap();
    assert!(import(&mut world, "", 1).is_err());
    import(&mut world, "Ada", 1).unwrap();
    assert_eq!(
        import(&mut world, "ada", 2).unwrap_err().kind(),
        RejectionKind::EntityAlreadyExists
    );
    let delete =
        UpdateAccessKey { user: owned("ada"), id: owned("app-1"), active: false, delete: true };
    world.root(Command::UpdateAccessKey(delete)).unwrap();
    import(&mut world, "ada", 2).unwrap();

    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    let caller = |import_id| CallerRef {
        kind: caller_kind::USER,
        access_key: owned("app-1"),
        import_id,
        ..root()
    };
    assert!(account.resolve(&caller(1), 0).is_err());
    assert!(account.resolve(&caller(2), 0).is_ok());
}

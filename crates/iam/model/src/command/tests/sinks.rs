//! Tests that deleted sinks are retained, and that sinks record their indirect creators.

use super::{
    node_local::{import, lift, quarantine, system, with_ada},
    *,
};
use crate::{
    ResourceKind,
    command::ResourceChange,
    record::{
        node_local::target_kind,
        resource::{
            Resource, ResourceBody,
            sink::{AuditSink, DELETED_SINKS_MAX, SINK_GRACE_MILLIS},
        },
    },
};

fn change(name: &str, change: ResourceChange) -> Command {
    Command::ChangeResource(ChangeResource::new(ResourceKind::AuditSink, owned(name), change))
}

fn create(name: &str, id: &str) -> Command {
    let body = Some(ResourceBody::AuditSink(AuditSink::default()));
    let new = Resource { name: owned(name), id: owned(id), body, ..Resource::default() };
    change(name, ResourceChange::Create(new))
}

fn delete(name: &str) -> Command {
    change(name, ResourceChange::Delete(true))
}

fn account(world: &World) -> &AccountState {
    world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()
}

#[test]
fn deleted_sink_outlives_a_burst_of_replacements_but_not_its_grace_period() {
    let mut world = World::new();
    world.root(create("pager", "old")).unwrap();
    world.time_offset += 60_000;
    world.root(delete("pager")).unwrap();
    for n in 0..2 * DELETED_SINKS_MAX {
        world.root(create("pager", &n.to_string())).unwrap();
        world.root(delete("pager")).unwrap();
    }
    assert_eq!(kind(world.root(delete("deleted/old"))), RejectionKind::NoSuchEntity);
    assert!(world.root(create("deleted/0", "new")).is_err());
    let state = account(&world);
    assert_eq!((state.sinks().count(), state.all_sinks().count()), (0, DELETED_SINKS_MAX));
    let (_, old) = state.all_sinks().find(|(stored, _)| stored.id == "old").unwrap();
    assert_eq!(old.deletion.as_ref().unwrap().caller, state.root_arn());

    world.time_offset += SINK_GRACE_MILLIS;
    world.root(create("pager", "new")).unwrap();
    assert_eq!(account(&world).all_sinks().count(), 1);
}

#[test]
fn sink_inherits_the_creators_of_its_creators_keys() {
    let mut world = World::new();
    let with_key = |key: &str| CallerRef { access_key: owned(key), ..root() };
    let key = |user: &str, id: &str| {
        let (user, id) = (owned(user), owned(id));
        Command::CreateAccessKey(CreateAccessKey { user, id, ..CreateAccessKey::default() })
    };
    world.root(create_user("eve")).unwrap();
    let policy = POLICY.replace("iam:*", "*");
    let grant = PutInline::new(EntityKind::User, owned("eve"), owned("P"), policy);
    world.root(Command::PutInline(grant)).unwrap();
    world.root(key("", "SECOND")).unwrap();
    world.apply_as(with_key("SECOND"), "", key("eve", "THIRD")).unwrap();
    let id = owned(account(&world).user_id("eve").unwrap());
    let eve = CallerRef { kind: caller_kind::USER, id, ..with_key("THIRD") };
    world.apply_as(eve, "", create("hook", "1")).unwrap();
    let (stored, _) = account(&world).sinks().next().unwrap();
    for key in ["THIRD", "SECOND", "ROOTKEY"] {
        assert!(stored.creators.contains(&owned(key)), "{:?}", stored.creators);
    }
}

#[test]
fn suspension_ends_with_a_lift_but_not_with_an_expiry() {
    let suspensions = |world: &World| -> Vec<String> {
        account(world).sinks().map(|(_, sink)| sink.suspended_by.clone()).collect()
    };
    let (mut world, ada) = with_ada();
    let id = owned(account(&world).user_id("ada").unwrap());
    world.apply_as(CallerRef { id, ..ada }, "", create("hook", "1")).unwrap();
    world.root(create("pager", "2")).unwrap();
    let [first, second] =
        ["q1", "q2"].map(|id| [quarantine(id, target_kind::ACCESS_KEY, "ADAKEY")]);
    world.apply_as(system(), "", import(&first)).unwrap();
    world.apply_as(system(), "", import(&second)).unwrap();
    world.root(lift(&second, false)).unwrap();
    assert_eq!(suspensions(&world), ["q1", ""]);

    // The expired quarantine itself is deleted.
    world.time_offset += 3 * SINK_GRACE_MILLIS;
    world.apply_as(system(), "", import(&[])).unwrap();
    assert!(!account(&world).has_imported("q1"));
    assert_eq!(suspensions(&world), ["q1", ""]);
    world.root(lift(&first, false)).unwrap();
    assert_eq!(suspensions(&world), ["", ""]);
}

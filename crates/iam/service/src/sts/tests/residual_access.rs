//! Tests residual access: keys and instances that a quarantine's target created.

use tidegate_model::{
    ResourceKind,
    node_local::{Quarantine, Target, target_kind},
    resource::{ChangeResource, Instance, Resource, ResourceBody, ResourceChange},
};

use super::*;
use crate::residual_access;

fn quarantine(kind: u32, id: &str) -> Quarantine {
    let target = Some(Target { kind, id: id.into(), ..Target::default() });
    Quarantine { account: ACCOUNT, target, ..Quarantine::default() }
}

#[test]
fn lists_residual_access_with_commands() {
    let mut fixture = Fixture::with_two_accounts();
    fixture.apply_as_root(Command::CreateUser(CreateUser {
        name: "bob".into(),
        id: "AIDABOB".into(),
        ..CreateUser::default()
    }));
    fixture.create_role(
        "app",
        &TRUSTED.replace(r#""AWS":"123456789012""#, r#""Service":"ec2.amazonaws.com""#),
    );
    let ada = Fixture::reference(ACCOUNT, caller_kind::USER, "ADA");
    let key = |user: &str, id: &str| {
        Command::CreateAccessKey(CreateAccessKey {
            user: user.into(),
            id: id.into(),
            ..CreateAccessKey::default()
        })
    };
    fixture.apply(ACCOUNT, ada.clone(), key("bob", "BOBSKEY"));
    fixture.apply(ACCOUNT, ada.clone(), key("ada", "ADASSECOND"));
    fixture.apply_as_root(key("bob", "OFROOT"));
    let name = "i-0123456789abcdef0";
    let instance = Instance { role: "app".into(), secret_hash: vec![7; 32], ..Instance::default() };
    let resource = Resource {
        name: name.into(),
        path: "eu".into(),
        body: Some(ResourceBody::Instance(instance)),
        ..Resource::default()
    };
    let (kind, change) = (ResourceKind::Instance, ResourceChange::Create(resource));
    let register = ChangeResource::new(kind, name.into(), change);
    fixture.apply(ACCOUNT, ada, Command::ChangeResource(register));

    let caller = fixture.caller(Fixture::reference(ACCOUNT, caller_kind::ROOT, "ROOT"), NOW);
    let commands = |quarantine: Quarantine| -> Vec<String> {
        residual_access(&fixture.view, &caller, &quarantine)
            .into_iter()
            .map(|r| r.command)
            .collect()
    };
    let created_by_ada = [
        "tidegate key set BOBSKEY Inactive --user bob",
        "tidegate instance deregister i-0123456789abcdef0",
    ];
    assert_eq!(commands(quarantine(target_kind::PRINCIPAL, "AIDAADA")), created_by_ada);
    let created_with_key = commands(quarantine(target_kind::ACCESS_KEY, "ADA"));
    assert_eq!(created_with_key[0], "tidegate key set ADASSECOND Inactive --user ada");
    assert_eq!(created_with_key[1..], created_by_ada);
    assert!(commands(quarantine(target_kind::PRINCIPAL, "AIDABOB")).is_empty());
    assert!(
        commands(quarantine(target_kind::ACCOUNT, "")).is_empty(),
        "the quarantine covers everything"
    );
}

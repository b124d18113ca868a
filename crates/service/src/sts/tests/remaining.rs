//! What a quarantine leaves: the keys that its target made for others, and the instances that it registered.

use tidegate_model::{
    ResourceKind,
    region::{Quarantine, Target, target_kind},
    resource::{Body, Change, ChangeResource, Instance, Resource},
};

use super::*;
use crate::remaining;

fn quarantine(kind: u32, id: &str) -> Quarantine {
    let target = Some(Target { kind, id: id.into(), ..Target::default() });
    Quarantine { account: ACCOUNT, target, ..Quarantine::default() }
}

#[test]
fn what_a_target_made_for_others_is_told_with_the_command_that_ends_it() {
    let mut rig = Rig::with_two_accounts();
    rig.root(Command::CreateUser(CreateUser {
        name: "bob".into(),
        id: "AIDABOB".into(),
        ..CreateUser::default()
    }));
    rig.role(
        "app",
        &TRUSTED.replace(r#""AWS":"123456789012""#, r#""Service":"ec2.amazonaws.com""#),
    );
    let ada = Rig::reference(ACCOUNT, caller_kind::USER, "ADA");
    let key = |user: &str, id: &str| {
        Command::CreateAccessKey(CreateAccessKey {
            user: user.into(),
            id: id.into(),
            ..CreateAccessKey::default()
        })
    };
    rig.apply(ACCOUNT, ada.clone(), key("bob", "BOBSKEY"));
    rig.apply(ACCOUNT, ada.clone(), key("ada", "ADASSECOND"));
    rig.root(key("bob", "OFROOT"));
    let name = "i-0123456789abcdef0";
    let instance = Instance { role: "app".into(), secret_hash: vec![7; 32], ..Instance::default() };
    let made = Resource {
        name: name.into(),
        path: "eu".into(),
        body: Some(Body::Instance(instance)),
        ..Resource::default()
    };
    let (kind, change) = (ResourceKind::Instance, Change::Create(made));
    let register = ChangeResource::new(kind, name.into(), change);
    rig.apply(ACCOUNT, ada, Command::ChangeResource(register));

    let caller = rig.caller(Rig::reference(ACCOUNT, caller_kind::ROOT, "ROOT"), NOW);
    let left = |quarantine: Quarantine| -> Vec<String> {
        remaining(&rig.view, &caller, &quarantine).into_iter().map(|r| r.command).collect()
    };
    let of_ada = [
        "tidegate key set BOBSKEY Inactive --user bob",
        "tidegate instance end i-0123456789abcdef0",
    ];
    assert_eq!(left(quarantine(target_kind::PRINCIPAL, "AIDAADA")), of_ada);
    let of_her_key = left(quarantine(target_kind::ACCESS_KEY, "ADA"));
    assert_eq!(of_her_key[0], "tidegate key set ADASSECOND Inactive --user ada");
    assert_eq!(of_her_key[1..], of_ada);
    assert!(left(quarantine(target_kind::PRINCIPAL, "AIDABOB")).is_empty());
    assert!(left(quarantine(target_kind::ACCOUNT, "")).is_empty(), "all of it is denied");
}

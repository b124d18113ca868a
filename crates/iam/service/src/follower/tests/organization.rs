//! Tests which parts of an organization a follower receives, and that it enforces them.

use tidegate_model::{
    EntityKind, Key,
    organization::{
        Attachments, ControlPolicy, ControlPolicyType, EnabledPolicyType, Member, Organization,
        OrganizationalUnit,
    },
    record::Edge,
};
use tidegate_policy::{Budget, PolicyType};

use super::world::{ACCOUNT, NOW, OTHER, Stream, World};
use crate::{
    AuthorizationRequest, DetailLevel, decide,
    follower::{NodeSettings, Replica},
};

/// Units under the root. Each has one SCP, and an RCP that denies sending messages.
pub(super) const UNITS: [&str; 2] = ["ou-root-first", "ou-root-second"];
const RCP: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","#,
    r#""Action":"sqs:SendMessage","Resource":"*"}}"#,
);

fn allow(action: &str) -> String {
    let statement = format!(r#"{{"Effect":"Allow","Action":"{action}","Resource":"*"}}"#);
    format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#)
}

impl World {
    /// Creates an organization that the other account manages, without the follower's account.
    pub(super) fn create_organization(&mut self) {
        let enabled =
            |of: ControlPolicyType| EnabledPolicyType { policy_type: of.into(), generation: 1 };
        let organization = Organization {
            id: "o-0123456789".into(),
            root_id: "r-root".into(),
            management_account: OTHER,
            partition: "aws".into(),
            policy_types: ControlPolicyType::ALL.map(enabled).into(),
            ..Organization::default()
        };
        self.put(Key::Organization(OTHER), &organization);
        self.set_parent(OTHER, Some("r-root"));
        self.set_policy(ControlPolicyType::ResourceControl, "p-rcp", RCP.into());
        for id in UNITS {
            self.set_scp(id, allow("*"));
            let lists =
                [vec![format!("p-{id}")], vec!["p-RCPFullAWSAccess".into(), "p-rcp".into()]];
            let attachments =
                ControlPolicyType::ALL.into_iter().zip(lists).map(|(of, policies)| Attachments {
                    policy_type: of.into(),
                    generation: 1,
                    policies,
                });
            let unit = OrganizationalUnit {
                id: id.into(),
                name: "hidden".into(),
                parent: "r-root".into(),
                attachments: attachments.collect(),
            };
            self.put(Key::OrganizationalUnit(OTHER, id.into()), &unit);
        }
    }

    /// Moves an account, or removes it from the organization.
    pub(super) fn set_parent(&mut self, account: u64, parent: Option<&str>) {
        let key = Key::OrganizationMember(account);
        let Some(parent) = parent.map(str::to_owned) else { return self.delete(key) };
        self.put(key, &Member { account, management_account: OTHER, parent, ..Member::default() });
    }

    pub(super) fn set_scp(&mut self, unit: &str, document: String) {
        self.set_policy(ControlPolicyType::ServiceControl, &format!("p-{unit}"), document);
    }

    fn set_policy(&mut self, of: ControlPolicyType, id: &str, document: String) {
        let policy = ControlPolicy {
            id: id.into(),
            arn: format!("arn:aws:organizations::{OTHER}:policy/{id}"),
            policy_type: of.into(),
            name: "hidden".into(),
            document,
            ..ControlPolicy::default()
        };
        self.put(Key::ControlPolicy(OTHER, id.into()), &policy);
    }
}

fn member() -> (World, Stream) {
    let mut world = World::new();
    world.create_organization();
    world.set_parent(ACCOUNT, Some(UNITS[0]));
    let all = "arn:aws:iam::aws:policy/AdministratorAccess".into();
    world.put(Key::Attachment(ACCOUNT, EntityKind::User, "app".into(), all), &Edge::default());
    (world, Stream::new(NodeSettings::default()))
}

/// Returns the type of policy that denies `action` to the follower's own user.
fn denied_by(replica: &Replica, action: &str) -> Option<PolicyType> {
    let resource = "arn:aws:sqs:eu-central-1:123456789012:jobs";
    let request = AuthorizationRequest { action, resource, ..Default::default() };
    assert_eq!(replica.needs_node(&request), None);
    let (caller, detail) = (replica.caller(NOW).unwrap(), DetailLevel::Reasons);
    let response = decide(replica.view(), &caller, detail, &request, NOW, Budget::UNLIMITED);
    let decision = response.unwrap().decision;
    (!decision.is_allowed()).then(|| decision.policy_type.unwrap())
}

#[test]
fn updates_moves_and_removals_take_effect_with_or_without_a_reconnection() {
    let (scp, rcp) = (Some(PolicyType::ServiceControl), Some(PolicyType::ResourceControl));
    for reconnection in [None, Some(false), Some(true)] {
        let (mut world, mut stream) = member();
        let mut denials = |world: &World| {
            if let Some(needs_snapshot) = reconnection {
                stream.reconnect(needs_snapshot);
            }
            let replica = stream.update(world);
            ["sqs:DeleteQueue", "sqs:SendMessage"].map(|action| denied_by(&replica, action))
        };
        assert_eq!(denials(&world), [None, rcp]);
        world.set_scp(UNITS[0], allow("sqs:Send*"));
        assert_eq!(denials(&world), [scp, rcp]);
        for (parent, expected) in [
            (Some(UNITS[1]), [None, rcp]),
            (Some(UNITS[0]), [scp, rcp]),
            (None, [None, None]),
            (Some(UNITS[0]), [scp, rcp]),
        ] {
            world.set_parent(ACCOUNT, parent);
            assert_eq!(denials(&world), expected, "{parent:?}");
        }
        // A level with a missing policy allows nothing.
        world.delete(Key::ControlPolicy(OTHER, format!("p-{}", UNITS[0])));
        assert_eq!(denials(&world)[0], scp);
    }
}

#[test]
fn only_the_policies_in_effect_are_sent() {
    let (mut world, mut stream) = member();
    world.set_scp(UNITS[0], allow("visible:*"));
    world.set_scp(UNITS[1], allow("hidden:*"));
    stream.update(&world);
    let sent = String::from_utf8_lossy(&stream.sent).into_owned();
    assert!(sent.contains("visible:*") && sent.contains(RCP), "{sent}");
    assert!(!sent.contains("hidden") && !sent.contains(UNITS[1]), "{sent}");

    world.set_scp(UNITS[1], allow("*"));
    world.set_parent(333_333_333_333, Some(UNITS[0]));
    assert_eq!(stream.projector.update(&world.view, &world.caller(), NOW), []);
}

#[test]
fn a_move_without_its_policies_is_rejected() {
    let (mut world, mut stream) = member();
    stream.update(&world);
    world.set_parent(ACCOUNT, Some(UNITS[1]));
    let profile = stream.projector.update(&world.view, &world.caller(), NOW).pop();
    stream.fold.apply(false, profile).unwrap();
    let error = stream.fold.checkpoint().unwrap_err().to_string();
    assert!(error.ends_with("a policy of the organization is missing"), "{error}");
}

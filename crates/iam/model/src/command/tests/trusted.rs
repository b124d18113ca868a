//! Tests that a trust policy is bound to the original principal, not to a later one with the same
//! name.

use tidegate_policy::{Action, Context, PolicySet, Principal, Request};

use super::*;
use crate::{AccountState as Account, record::TrustedPrincipal};

const ADA: &str = "arn:aws:iam::123456789012:user/ada";
const FOREIGN: &str = "arn:aws:iam::210987654321:role/ci";

impl World {
    fn user(&mut self, name: &str, id: &str) {
        let create = CreateUser { name: name.into(), id: id.into(), ..CreateUser::default() };
        self.root(Command::CreateUser(create)).unwrap();
    }

    fn account(&self) -> &Account {
        self.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()
    }

    /// Returns `true` if the trust policy of the role `app` allows `principal`.
    fn trusts(&self, principal: &Principal) -> bool {
        let set = PolicySet { resource: self.account().trust("app"), ..PolicySet::default() };
        let (action, context) = (Action::parse("sts:AssumeRole").unwrap(), Context::default());
        let role = "arn:aws:iam::123456789012:role/app";
        let request = Request::new(principal, &action, role, &context);
        tidegate_policy::authorize(&set, &request).is_allowed()
    }
}

fn trust(principal: &str) -> String {
    TRUST.replace("123456789012", principal)
}

fn create_role(principal: &str, resolved: &[(&str, &str)]) -> Command {
    let resolved =
        resolved.iter().map(|(name, id)| TrustedPrincipal { name: owned(name), id: owned(id) });
    Command::CreateRole(CreateRole {
        name: "app".into(),
        id: "AROAAPP".into(),
        trust_policy: trust(principal),
        principals: resolved.collect(),
        ..CreateRole::default()
    })
}

fn ada(id: &str) -> Principal {
    Principal::user(AccountId::from_u64(ACCOUNT).unwrap(), "/", "ada", id)
}

#[test]
fn recreated_principal_is_not_trusted() {
    let mut world = World::new();
    world.user("ada", "AIDAFIRST");
    world.root(create_role(ADA, &[])).unwrap();
    assert!(world.trusts(&ada("AIDAFIRST")));
    let delete = Delete::new(EntityKind::User, "ada".into());
    world.root(Command::Delete(delete)).unwrap();
    world.user("ada", "AIDASECOND");
    assert!(!world.trusts(&ada("AIDASECOND")));
    assert_eq!(world.account().name_of_principal("AIDAFIRST"), None);
    // Rewriting the same policy binds it to the principal that has the name now.
    let update = UpdateRole { name: "app".into(), trust_policy: trust(ADA), ..Default::default() };
    world.root(Command::UpdateRole(update)).unwrap();
    assert!(world.trusts(&ada("AIDASECOND")) && !world.trusts(&ada("AIDAFIRST")));
    world.assert_replay_matches();
}

#[test]
fn rejects_unknown_principals() {
    let mut world = World::new();
    world.user("ada", "AIDAFIRST");
    let other_case = "arn:aws:iam::123456789012:user/ADA";
    let other_path = "arn:aws:iam::123456789012:user/team/ada";
    let session = "arn:aws:sts::123456789012:assumed-role/unknown/s1";
    for bad in [other_case, other_path, session, FOREIGN, "AIDA1234567890ABSENT"] {
        // IDs supplied by the serving node are ignored for principals in this account.
        let rejection = world.root(create_role(bad, &[(ADA, "AIDAX")])).unwrap_err();
        assert_eq!(rejection.kind(), RejectionKind::MalformedPolicyDocument);
        let expected = format!(r#"Invalid principal in policy: "AWS":"{bad}""#);
        assert_eq!(rejection.message, expected);
    }
    let forged = world.root(create_role(other_path, &[(other_path, "AIDAFIRST")]));
    assert_eq!(kind(forged), RejectionKind::MalformedPolicyDocument);

    world.root(create_role(FOREIGN, &[(FOREIGN, "AROACI")])).unwrap();
    let other_account = AccountId::from_u64(210_987_654_321).unwrap();
    let session = |id| Principal::role_session(other_account, "/", "ci", id, "s1");
    // Cross-account access also depends on the calling role's own policies.
    let by_id = world.account().role("app").unwrap().value.trusted.clone();
    assert_eq!(by_id, [TrustedPrincipal { name: owned(FOREIGN), id: owned("AROACI") }]);
    assert!(!world.trusts(&session("AROAAGAIN")));
}

#[test]
fn session_principal_is_bound_to_role_id() {
    let mut world = World::new();
    let worker = CreateRole {
        name: "worker".into(),
        id: "AROAWORKER".into(),
        trust_policy: TRUST.into(),
        ..CreateRole::default()
    };
    world.root(Command::CreateRole(worker)).unwrap();
    world.root(create_role("arn:aws:sts::123456789012:assumed-role/worker/s1", &[])).unwrap();
    let account = AccountId::from_u64(ACCOUNT).unwrap();
    let session = |id, name| Principal::role_session(account, "/", "worker", id, name);
    assert!(world.trusts(&session("AROAWORKER", "s1")));
    assert!(!world.trusts(&session("AROAWORKER", "s2")));
    assert!(!world.trusts(&session("AROAAGAIN", "s1")));
}

#[test]
fn seeded_policies_trust_by_name_until_rewritten() {
    let mut world = World::new();
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    world.apply_as(system, "", create_role(ADA, &[])).unwrap();
    world.user("ada", "AIDAFIRST");
    assert!(world.trusts(&ada("AIDAFIRST")) && world.trusts(&ada("AIDAANY")));
    let roles = |world: &World| world.account().roles_trusting_names().collect::<Vec<_>>();
    assert_eq!(roles(&world), ["arn:aws:iam::123456789012:role/app"]);
    let update = UpdateRole { name: "app".into(), trust_policy: trust(ADA), ..Default::default() };
    world.root(Command::UpdateRole(update)).unwrap();
    assert!(roles(&world).is_empty() && !world.trusts(&ada("AIDAANY")));
}

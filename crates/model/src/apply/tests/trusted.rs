//! Trust policies trust whoever was meant, and nobody who has the name later.

use tidegate_policy::{Action, Context, PolicySet, Principal, Request};

use super::*;
use crate::{command::UpdateRole, record::TrustedPrincipal};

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

    /// Whether the trust policy of the role `app` lets a principal in.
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

fn create_role(principal: &str, found: &[(&str, &str)]) -> Command {
    let found =
        found.iter().map(|(name, id)| TrustedPrincipal { name: named(name), id: named(id) });
    Command::CreateRole(CreateRole {
        name: "app".into(),
        id: "AROAAPP".into(),
        trust_policy: trust(principal),
        principals: found.collect(),
        ..CreateRole::default()
    })
}

fn ada(id: &str) -> Principal {
    Principal::user(AccountId::from_u64(ACCOUNT).unwrap(), "/", "ada", id)
}

#[test]
fn who_is_deleted_and_made_again_is_not_trusted() {
    let mut world = World::new();
    world.user("ada", "AIDAFIRST");
    world.root(create_role(ADA, &[])).unwrap();
    assert!(world.trusts(&ada("AIDAFIRST")));
    let delete = Delete::new(EntityKind::User, "ada".into());
    world.root(Command::Delete(delete)).unwrap();
    world.user("ada", "AIDASECOND");
    assert!(!world.trusts(&ada("AIDASECOND")));
    assert_eq!(world.account().name_of_principal("AIDAFIRST"), None);
    // Written again as it is, it means the one who has the name now.
    let update = UpdateRole { name: "app".into(), trust_policy: trust(ADA), ..Default::default() };
    world.root(Command::UpdateRole(update)).unwrap();
    assert!(world.trusts(&ada("AIDASECOND")) && !world.trusts(&ada("AIDAFIRST")));
    world.check_fold();
}

#[test]
fn principals_that_are_not_there_are_refused_by_name() {
    let mut world = World::new();
    world.user("ada", "AIDAFIRST");
    let other_case = "arn:aws:iam::123456789012:user/ADA";
    let other_path = "arn:aws:iam::123456789012:user/team/ada";
    let session = "arn:aws:sts::123456789012:assumed-role/nobody/s1";
    for bad in [other_case, other_path, session, FOREIGN, "AIDA1234567890NOBODY"] {
        // A serving node has no say about this account.
        let refused = world.root(create_role(bad, &[(ADA, "AIDAX")])).unwrap_err();
        assert_eq!(refused.kind(), RejectionKind::MalformedPolicyDocument);
        let words = format!(r#"Invalid principal in policy: "AWS":"{bad}""#);
        assert_eq!(refused.message, words);
    }
    let forged = world.root(create_role(other_path, &[(other_path, "AIDAFIRST")]));
    assert_eq!(kind(forged), RejectionKind::MalformedPolicyDocument);

    world.root(create_role(FOREIGN, &[(FOREIGN, "AROACI")])).unwrap();
    let elsewhere = AccountId::from_u64(210_987_654_321).unwrap();
    let session = |id| Principal::role_session(elsewhere, "/", "ci", id, "s1");
    // The role's own policies are asked besides, across accounts.
    let by_id = world.account().role("app").unwrap().value.trusted.clone();
    assert_eq!(by_id, [TrustedPrincipal { name: named(FOREIGN), id: named("AROACI") }]);
    assert!(!world.trusts(&session("AROAAGAIN")));
}

#[test]
fn a_session_is_meant_by_its_roles_id() {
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
fn seeded_policies_keep_names_until_they_are_written_again() {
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

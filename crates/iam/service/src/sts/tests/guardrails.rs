//! SCPs, RCPs and organization keys in enforcement, decisions and explanations.

use serde_json::{Value as Json, json};
use tidegate_authn::FederatedIdentity;
use tidegate_model::{
    command::CreateServiceLinkedRole,
    organization::{
        ControlPolicyType::{self, ResourceControl, ServiceControl},
        Delegation, NewControlPolicy, NewOrganization, OrganizationChange, PlaceAccount,
        PolicyTarget, RootPolicyType,
    },
    record::Cluster,
};
use tidegate_policy::{Budget, Effect};

use super::*;
use crate::{
    Actor, AuthorizationRequest, DetailLevel, ProviderAssertion, decide, federation::check_trust,
    plan_resources, sts::trust::service_can_assume,
};

const ORGANIZATION: &str = "o-0123456789";
const ROOT: &str = "r-ab12";
const OUTSIDER: u64 = 333_333_333_333;
const QUEUE: &str = "arn:aws:sqs:us-east-1:123456789012:jobs";

fn document(statements: &Json) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn deny(action: &str) -> Json {
    json!({"Sid": "Secret", "Effect": "Deny", "Action": action, "Resource": "*"})
}

fn deny_if(action: &str, condition: Json) -> Json {
    let mut statement = deny(action);
    statement["Condition"] = condition;
    statement
}

impl Fixture {
    /// Makes `ACCOUNT` a member of the organization of `OTHER`. `OUTSIDER` is in none.
    fn with_organization() -> Self {
        let mut fixture = Self::new();
        fixture.create_account(OTHER);
        let cluster = Cluster { operator: 1, ..Cluster::default() };
        let record = Record {
            key: Key::Cluster.encode(),
            value: Some(prost::Message::encode_to_vec(&cluster).into()),
            stamp: Stamp { epoch: 0, revision: 1 },
            dot: Dot { origin: fixture.view.origin(GroupId::DIRECTORY), sequence: 1 },
        };
        fixture.view.directory.apply_record(&record).unwrap();
        fixture.create_account(OUTSIDER);
        let new = NewOrganization { id: ORGANIZATION.into(), root_id: ROOT.into() };
        fixture.organize(OrganizationChange::Create(new).by(OTHER));
        for policy_type in [ServiceControl, ResourceControl] {
            let enabled = RootPolicyType { root_id: ROOT.into(), policy_type: policy_type.into() };
            fixture.organize(OrganizationChange::EnablePolicyType(enabled).by(OTHER));
        }
        let (organization_id, parent) = (ORGANIZATION.into(), String::new());
        fixture.organize(Command::PlaceAccount(PlaceAccount {
            account: ACCOUNT,
            organization_id,
            parent,
        }));
        fixture
    }

    fn organize(&mut self, command: Command) {
        self.index += 1;
        let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
        let envelope = Envelope { caller, command: Some(command), ..Envelope::default() };
        self.view.directory.apply(self.index, NOW.0, &envelope).outcome.into_result().unwrap();
    }

    /// Attaches a policy to the root, and returns its ID.
    fn guard(&mut self, policy_type: ControlPolicyType, mut statement: Json) -> String {
        if policy_type == ResourceControl {
            statement["Principal"] = json!("*");
        }
        let id = format!("p-{:08}", self.index);
        let policy = NewControlPolicy {
            id: id.clone(),
            name: id.clone(),
            policy_type: policy_type.into(),
            document: document(&statement),
            ..NewControlPolicy::default()
        };
        self.organize(OrganizationChange::CreatePolicy(policy).by(OTHER));
        let attachment = PolicyTarget { policy: id.clone(), target: ROOT.into() };
        self.organize(OrganizationChange::AttachPolicy(attachment).by(OTHER));
        id
    }

    fn root_of(&self, account: u64) -> Caller {
        self.caller(Self::reference(account, caller_kind::ROOT, "ROOT2"), NOW)
    }
}

#[test]
fn scps_bind_members() {
    let mut fixture = Fixture::with_organization();
    let session = fixture.assume(&fixture.ada(), &worker()).unwrap();
    let callers = [fixture.ada(), fixture.as_root(), session];
    let id = fixture.guard(ServiceControl, deny("*"));
    for mut caller in callers {
        caller.revalidate(&fixture.view, NOW).unwrap();
        for action in ["iam:ListUsers", "tidegate:Quarantine", "tidegate:LiftQuarantine"] {
            let message = check(&caller, action, "*").unwrap_err().message;
            assert!(message.ends_with(&format!("/service_control_policy/{id}")), "{message}");
        }
    }
    for role_arn in [ROLE.to_owned(), format!("arn:aws:iam::{OUTSIDER}:role/missing")] {
        let error =
            fixture.assume(&fixture.ada(), &AssumeRole { role_arn, ..worker() }).unwrap_err();
        assert!(error.message.ends_with(&id), "{error}");
    }
    check(&fixture.root_of(OTHER), "iam:ListUsers", "*").unwrap();
}

#[test]
fn a_new_scp_applies_to_a_caller_with_warm_caches() {
    let mut fixture = Fixture::with_organization();
    for n in 0..5 {
        let put = PutInline::new(EntityKind::User, "ada".into(), format!("p{n}"), allow(r#""*""#));
        fixture.apply_as_root(Command::PutInline(put));
    }
    let request = AuthorizationRequest {
        principal: ROLE,
        action: "docs:Read",
        resource: "*",
        ..Default::default()
    };
    let query = |view: &View, ada: &Caller| {
        decide(view, ada, DetailLevel::Reasons, &request, NOW, Budget::UNLIMITED)
    };
    let mut ada = fixture.ada();
    for _ in 0..300 {
        // The full access policies are not among the reasons.
        assert_eq!(query(&fixture.view, &ada).unwrap().decision.statements.len(), 1);
    }
    let is_blue = json!({"StringEquals": {"aws:ResourceTag/team": "blue"}});
    fixture.guard(ServiceControl, deny_if("tidegate:Authorize", is_blue));
    ada.revalidate(&fixture.view, NOW).unwrap();
    assert_eq!(error_reason(query(&fixture.view, &ada)), Reason::AccessDenied);
}

#[test]
fn rcps_bind_services_and_providers_but_not_service_linked_roles() {
    let (service, provider) = ("autoscaling.amazonaws.com", "accounts.google.com");
    let mut fixture = Fixture::with_organization();
    let principal = json!({"Service": service, "Federated": provider});
    let trust = json!({"Effect": "Allow", "Principal": principal, "Action": "sts:*"});
    fixture.create_role("open", &document(&trust));
    let linked = CreateServiceLinkedRole {
        service: service.into(),
        id: "AROALINKED".into(),
        ..Default::default()
    };
    fixture.apply_as_root(Command::CreateServiceLinkedRole(linked));
    let (state, identity) = (fixture.ada().state, FederatedIdentity::default());
    let [open, linked] =
        ["open", "AWSServiceRoleForAutoScaling"].map(|name| &state.role(name).unwrap().value);
    let assertion = ProviderAssertion {
        action: "sts:AssumeRoleWithWebIdentity",
        provider,
        identity: &identity,
        seconds_max: None,
        not_after: None,
        requester: None,
    };
    let outcomes = |view: &View| {
        let assumes = |role| {
            service_can_assume(view, &state, role, service, "", Context::default()).unwrap_or(false)
        };
        let federated =
            check_trust(view, &state, open, &assertion, Context::default(), Budget::UNLIMITED);
        [federated.is_ok(), assumes(open), assumes(linked)]
    };
    assert_eq!(outcomes(&fixture.view), [true; 3]);
    let elsewhere = json!({"StringNotEquals": {"aws:SourceOrgID": ORGANIZATION}});
    fixture.guard(ResourceControl, deny_if("sts:*", elsewhere));
    assert_eq!(outcomes(&fixture.view), [false, true, true]);
    fixture.guard(ResourceControl, deny("sts:*"));
    assert_eq!(outcomes(&fixture.view), [false, false, true]);

    fixture.guard(ServiceControl, deny("*"));
    let resolved = state.resolve_role_session(&linked.id, "work").unwrap();
    check(&Caller { resolved, ..fixture.ada() }, "ec2:DescribeInstances", "*").unwrap();
}

#[test]
fn a_service_is_bound_by_the_rcps_of_the_account_that_it_acts_for() {
    let mut fixture = Fixture::with_organization();
    fixture.guard(ResourceControl, deny("sqs:*"));
    let actor = Actor {
        service: "s3.amazonaws.com".into(),
        source_arn: "arn:aws:s3:::photos".into(),
        account: fixture.ada().account,
        role: String::new(),
        session_name: String::new(),
    };
    let request =
        AuthorizationRequest { action: "sqs:SendMessage", resource: QUEUE, ..Default::default() };
    let found = actor.decide(&fixture.view, request, &Arc::default(), NOW, Budget::UNLIMITED);
    assert_eq!(found.unwrap().decision.policy_type, Some(PolicyType::ResourceControl));
}

#[test]
fn rcps_follow_the_owner_and_are_named_only_inside_the_organization() {
    let mut fixture = Fixture::with_organization();
    let id = fixture.guard(ResourceControl, deny("sqs:*"));
    let (action, none) = ("sqs:SendMessage", Context::default);
    for (account, is_named) in [(OTHER, true), (OUTSIDER, false)] {
        let caller = fixture.root_of(account);
        let (decided, explanation) = fixture.decide_and_explain(&caller, action, QUEUE, none());
        assert_eq!(decided.decision.effect, Effect::ExplicitDeny);
        assert_eq!(format!("{explanation:?}").contains(&id), is_named);
        let theirs = QUEUE.replace("123456789012", &account.to_string());
        let (decided, _) = fixture.decide_and_explain(&fixture.ada(), action, &theirs, none());
        // No RCP denies it. Only the allow of the queue's own policy is missing.
        assert_eq!(decided.decision.effect, Effect::ImplicitDeny);

        let resource = "arn:aws:docs::123456789012:";
        let request = AuthorizationRequest { action, resource, ..Default::default() };
        let plan = plan_resources(&fixture.view, &caller, &request, &[], NOW, Budget::UNLIMITED);
        assert_eq!(error_reason(plan), Reason::UnsupportedPolicy);
    }
}

#[test]
fn the_context_cannot_supply_organization_keys() {
    let mut fixture = Fixture::with_organization();
    for (key, owner, is_present) in [
        ("aws:ResourceOrgID", ACCOUNT, true),
        ("aws:ResourceOrgID", OTHER, true),
        ("aws:ResourceOrgID", OUTSIDER, false),
        ("aws:ResourceOrgPaths", OUTSIDER, false),
        ("aws:SourceOrgID", ACCOUNT, false),
    ] {
        let needs_key = json!([
            {"Effect": "Allow", "Action": "*", "Resource": "*"},
            deny_if("docs:*", json!({"Null": {key: "true"}})),
        ]);
        fixture.grant(EntityKind::User, "ada", &document(&needs_key));
        let (arn, context) =
            (format!("arn:aws:docs::{owner}:a"), Context::default().with(key, ORGANIZATION));
        let (decided, _) = fixture.decide_and_explain(&fixture.ada(), "docs:Read", &arn, context);
        assert_eq!(decided.decision.effect != Effect::ExplicitDeny, is_present, "{key} {owner}");
    }
}

#[test]
fn only_readers_of_the_organization_see_the_text_of_its_policies() {
    let mut fixture = Fixture::with_organization();
    let condition = json!({"StringNotEquals": {"docs:SecretKey": "SecretValue"}});
    let id = fixture.guard(ServiceControl, deny_if("docs:*", condition));
    let shows_text = |fixture: &Fixture| {
        let (decided, explanation) =
            fixture.decide_and_explain(&fixture.ada(), "docs:Read", "*", Context::default());
        assert!(!format!("{:?}", decided.decision).contains("Secret"));
        assert!(explanation.to_string().contains(&id));
        let is_shown = format!("{explanation:?}").contains("Secret");
        assert_eq!(explanation.to_string().contains("level 1 of 2"), is_shown);
        is_shown
    };
    assert!(!shows_text(&fixture));
    let service_principal = "iam.amazonaws.com".to_owned();
    fixture.organize(OrganizationChange::EnableServiceAccess(service_principal.clone()).by(OTHER));
    let delegation = Delegation { account: ACCOUNT, service_principal };
    fixture.organize(OrganizationChange::RegisterAdministrator(delegation).by(OTHER));
    assert!(shows_text(&fixture));
    let is_scp = json!({"StringEquals": {"organizations:PolicyType": "SERVICE_CONTROL_POLICY"}});
    let all_but_scps = json!([
        {"Effect": "Allow", "Action": "*", "Resource": "*"},
        {"Effect": "Deny", "Action": "organizations:*", "Resource": "*", "Condition": is_scp},
    ]);
    fixture.grant(EntityKind::User, "ada", &document(&all_but_scps));
    assert!(!shows_text(&fixture));
    fixture.grant(EntityKind::User, "ada", &allow(r#""tidegate:*""#));
    assert!(!shows_text(&fixture));
}

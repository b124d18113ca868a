//! Decisions and explanations agree with enforcement, and reveal nothing more than it does.

use tidegate_model::{
    EntityKind, RequiredPermission, ResourceKind, TargetResource,
    command::Attach,
    resource::{ChangeResource, InstanceProfile, Resource, ResourceBody, ResourceChange},
};
use tidegate_policy::{Budget, Effect, Explanation, PolicyType, WorkLimit};

use super::*;
use crate::{
    AuthorizationRequest, AuthorizationResponse, DetailLevel, check_permissions, decide,
    explain_request, find_principals, other_account, predict,
};

const READ_ONLY: &str = "arn:aws:iam::aws:policy/ReadOnlyAccess";
const ALLOW_TIDEGATE: &str = r#"{"Effect":"Allow","Action":"tidegate:*","Resource":"*"}"#;

fn policy(statements: &[&str]) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, statements.join(","))
}

fn trusts(principal: &str, actions: &str, condition: &str) -> String {
    policy(&[&format!(
        r#"{{"Effect":"Allow","Principal":{{"AWS":"{principal}"}},"Action":{actions}{condition}}}"#
    )])
}

fn context(keys: &[(&str, &str)]) -> Context {
    keys.iter().fold(Context::default(), |context, (key, value)| context.with(key, *value))
}

impl Fixture {
    /// Creates a user with `statements` and permission to request decisions.
    fn add_user(&mut self, name: &str, statements: &[&str]) {
        let id = format!("AIDA{}", name.to_uppercase());
        let user = CreateUser { name: name.into(), id, ..CreateUser::default() };
        self.apply_as_root(Command::CreateUser(user));
        let key = CreateAccessKey { user: name.into(), id: name.into(), ..Default::default() };
        self.apply_as_root(Command::CreateAccessKey(key));
        let document = policy(&[&[ALLOW_TIDEGATE], statements].concat());
        self.apply_as_root(Command::PutInline(PutInline::new(
            EntityKind::User,
            name.into(),
            "own".into(),
            document,
        )));
    }

    fn user(&self, name: &str) -> Caller {
        self.caller(Self::reference(ACCOUNT, caller_kind::USER, name), NOW)
    }

    /// Creates a role with the tag `team=secret`, and returns its ARN.
    fn add_role(&mut self, account: u64, name: &str, trust_policy: String) -> String {
        let mut command = Command::CreateRole(CreateRole {
            name: name.into(),
            id: format!("AROA{account}{}", name.to_uppercase()),
            trust_policy,
            tags: tags(&[("team", "secret")]),
            ..CreateRole::default()
        });
        find_principals(&self.view, AccountId::from_u64(account).unwrap(), &mut command);
        let key = if account == ACCOUNT { "ROOT" } else { "ROOT2" };
        self.apply(account, Self::reference(account, caller_kind::ROOT, key), command);
        format!("arn:aws:iam::{account}:role/{name}")
    }

    /// Decides and explains a request of `caller` itself, and checks that both agree.
    pub(super) fn decide_and_explain(
        &self,
        caller: &Caller,
        action: &str,
        resource: &str,
        context: Context,
    ) -> (AuthorizationResponse, Explanation) {
        let request = AuthorizationRequest {
            principal: "",
            action,
            resource,
            context,
            ..AuthorizationRequest::default()
        };
        let (view, budget) = (&self.view, Budget::UNLIMITED);
        let decided = decide(view, caller, DetailLevel::Reasons, &request, NOW, budget).unwrap();
        let (explained, explanation) =
            explain_request(view, caller, &request, NOW, budget).unwrap();
        assert_eq!(decided.decision.is_allowed(), explained.decision.is_allowed(), "{explanation}");
        // Only the explanation hides the trust policy of a role in the caller's own account.
        if !explanation.has_hidden_policy() || AccountId::in_arn(resource) != Some(caller.account) {
            assert_eq!(decided.decision.effect, explained.decision.effect, "{explanation}");
            assert_eq!(decided.message, explanation.message);
        }
        (decided, explanation)
    }

    pub(super) fn allows(
        &self,
        caller: &Caller,
        action: &str,
        resource: &str,
        context: Context,
    ) -> bool {
        self.decide_and_explain(caller, action, resource, context).0.decision.is_allowed()
    }
}

/// Returns a cluster of two accounts with the users `hal`, `ivy`, `rex` and `tia`, and the ARNs of
/// roles with various trust policies, some of which do not exist. `rex` can read the roles.
fn cluster_with_roles() -> (Fixture, Vec<String>) {
    let mut fixture = Fixture::with_two_accounts();
    fixture.add_user("hal", &[r#"{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"*"}"#]);
    fixture.add_user("ivy", &[]);
    fixture.add_user(
        "rex",
        &[r#"{"Effect":"Allow","Action":["iam:GetRole","sts:AssumeRole"],"Resource":"*"}"#],
    );
    fixture.add_user(
        "tia",
        &[r#"{"Effect":"Allow","Action":"sts:*","Resource":"*",
            "Condition":{"StringEquals":{"aws:ResourceTag/team":"secret"}}}"#],
    );
    let (own, assume, all) = ("123456789012", r#""sts:AssumeRole""#, r#""sts:*""#);
    let external_id = r#","Condition":{"StringEquals":{"sts:ExternalId":"agreed"}}"#;
    let address = r#","Condition":{"IpAddress":{"aws:SourceIp":"10.9.8.0/24"}}"#;
    let mut roles = vec![ROLE.to_owned(), "arn:aws:iam::999999999999:role/prod".to_owned()];
    for account in [ACCOUNT, OTHER] {
        roles.push(format!("arn:aws:iam::{account}:role/missing"));
        for (name, trust) in [
            ("prod", trusts("arn:aws:iam::123456789012:user/ivy", assume, "")),
            ("plain", trusts(own, assume, "")),
            ("open", trusts(own, all, "")),
            ("partner", trusts(own, all, external_id)),
            ("office", trusts(own, all, address)),
        ] {
            roles.push(fixture.add_role(account, name, trust));
        }
    }
    (fixture, roles)
}

#[test]
fn trust_policy_decides_assume_role() {
    let (fixture, _) = cluster_with_roles();
    let prod = "arn:aws:iam::123456789012:role/prod";
    let (rex, explanation) =
        fixture.decide_and_explain(&fixture.user("rex"), "sts:AssumeRole", prod, context(&[]));
    assert_eq!(rex.decision.policy_type, Some(PolicyType::Trust));
    assert!(explanation.to_string().contains("the trust policy of role prod"), "{explanation}");
    for (name, expected) in [("hal", false), ("ivy", true)] {
        let principal = &format!("arn:aws:iam::123456789012:user/{name}");
        let (action, context, budget) = ("STS:assumerole", context(&[]), Budget::UNLIMITED);
        let request = AuthorizationRequest {
            principal,
            action,
            resource: prod,
            context,
            ..AuthorizationRequest::default()
        };
        let by_ada =
            decide(&fixture.view, &fixture.ada(), DetailLevel::Reasons, &request, NOW, budget);
        assert_eq!(by_ada.unwrap().decision.is_allowed(), expected, "{name}");
        let predicted = predict(&fixture.view, &fixture.user(name), action, prod, NOW, budget);
        assert_eq!(predicted.unwrap().is_allowed(), expected, "{name}");
    }
}

#[test]
fn decisions_agree_with_assume_role() {
    let (fixture, roles) = cluster_with_roles();
    let inheriting = AssumeRole {
        tags: tags(&[("project", "x")]),
        transitive_tag_keys: vec!["project".into()],
        source_identity: "ada".into(),
        ..worker()
    };
    let mut callers = vec![fixture.ada(), fixture.as_root()];
    callers.extend(["hal", "ivy", "rex", "tia"].map(|name| fixture.user(name)));
    callers.extend(
        [worker(), inheriting].map(|request| fixture.assume(&fixture.ada(), &request).unwrap()),
    );
    let requests = [
        (worker(), "sts:AssumeRole", ("aws:ResourceTag/team", "forged")),
        (
            AssumeRole { external_id: "agreed".into(), ..worker() },
            "sts:AssumeRole",
            ("sts:ExternalId", "agreed"),
        ),
        (
            AssumeRole { tags: tags(&[("cost", "7")]), ..worker() },
            "sts:TagSession",
            ("aws:RequestTag/cost", "7"),
        ),
        (
            AssumeRole { source_identity: "eve".into(), ..worker() },
            "sts:SetSourceIdentity",
            ("sts:SourceIdentity", "eve"),
        ),
    ];
    let mut outcomes = [0, 0];
    for (caller, role) in callers.iter().flat_map(|c| roles.iter().map(move |role| (c, role))) {
        for (request, action, key) in &requests {
            let request = AssumeRole { role_arn: role.clone(), ..request.clone() };
            let enforced = fixture.assume(caller, &request).is_ok();
            for action in ["sts:AssumeRole", action] {
                let decided = fixture.allows(caller, action, role, context(&[*key]));
                let caller_arn = &caller.resolved.principal.arn;
                assert_eq!(decided, enforced, "{caller_arn} {action} {role} {key:?}");
            }
            outcomes[usize::from(enforced)] += 1;
        }
    }
    assert!(outcomes.iter().all(|count| *count > 30), "{outcomes:?}");
}

#[test]
fn explanation_shows_trust_policy_only_with_get_role() {
    let (fixture, _) = cluster_with_roles();
    for (user, is_shown) in [("hal", false), ("ivy", false), ("tia", false), ("rex", true)] {
        let observe = |name: &str| {
            let role = format!("arn:aws:iam::{ACCOUNT}:role/{name}");
            let guess = context(&[("sts:ExternalId", "guess")]);
            let (_, explanation) =
                fixture.decide_and_explain(&fixture.user(user), "sts:AssumeRole", &role, guess);
            format!("{explanation:?}").replace(&role, "ROLE")
        };
        for name in ["partner", "office"] {
            assert_eq!(observe(name) != observe("missing"), is_shown, "{user} {name}");
        }
    }
}

#[test]
fn cross_account_decision_does_not_leak_trust_policy() {
    let (fixture, _) = cluster_with_roles();
    let probe = || context(&[("aws:SourceIp", "10.9.8.7")]);
    for caller in [fixture.user("hal"), fixture.user("tia"), fixture.user("ivy")] {
        let observe = |name: &str| {
            let role = format!("arn:aws:iam::{OTHER}:role/{name}");
            let (response, explanation) =
                fixture.decide_and_explain(&caller, "sts:AssumeRole", &role, probe());
            format!("{:?} {explanation:?}", response.decision).replace(&role, "ROLE")
        };
        for name in ["prod", "partner", "office"] {
            assert_eq!(observe(name), observe("missing"), "{name}");
        }
    }
    let open = format!("arn:aws:iam::{OTHER}:role/open");
    for name in ["hal", "tia"] {
        let (response, explanation) =
            fixture.decide_and_explain(&fixture.user(name), "sts:AssumeRole", &open, probe());
        let everything = format!("{:?} {explanation:?}", response.decision);
        assert!(response.decision.is_allowed());
        assert!(!everything.contains("secret") && !everything.contains("Trust("), "{everything}");
    }
    let read = |action| other_account(&fixture.view, &fixture.ada(), action, &open);
    assert_eq!(read("sts:AssumeRole").map(AccountId::as_u64), Some(OTHER));
    assert_eq!((read("iam:GetRole"), read("tidegate:Quarantine")), (None, None));
}

#[test]
fn decisions_agree_with_iam_enforcement() {
    let mut fixture = Fixture::new();
    let blue = r#"{"Effect":"Allow","Action":"iam:*","Resource":"*",
        "Condition":{"StringEquals":{"aws:ResourceTag/team":"blue"}}}"#;
    let bounded = format!(
        r#"{{"Effect":"Allow","Action":"iam:*","Resource":"*",
            "Condition":{{"StringEquals":{{"iam:PermissionsBoundary":"{READ_ONLY}"}}}}}}"#
    );
    fixture.add_user("blue", &[blue]);
    fixture.add_user("bounded", &[&bounded]);
    fixture.apply_as_root(Command::CreateRole(CreateRole {
        name: "capped".into(),
        id: "AROACAPPED".into(),
        trust_policy: TRUSTED.into(),
        boundary: READ_ONLY.into(),
        ..CreateRole::default()
    }));
    let profile = Resource {
        name: "web".into(),
        path: "/team/".into(),
        id: "AIPAWEB".into(),
        tags: tags(&[("team", "blue")]),
        body: Some(ResourceBody::InstanceProfile(InstanceProfile::default())),
        ..Resource::default()
    };
    let kind = ResourceKind::InstanceProfile;
    fixture.apply_as_root(Command::ChangeResource(ChangeResource::new(
        kind,
        "web".into(),
        ResourceChange::Create(profile),
    )));
    let state = fixture.ada().state;
    let mut required = vec![
        RequiredPermission::new(
            "iam:GetInstanceProfile",
            TargetResource::resource(&state, kind, "web"),
        ),
        RequiredPermission::new("iam:CreateAccessKey", TargetResource::root(&state)),
    ];
    for name in ["worker", "capped", "missing"] {
        required.push(RequiredPermission::new("iam:GetRole", TargetResource::role(&state, name)));
        let attach = Attach::new(EntityKind::Role, name.into(), READ_ONLY.into(), true);
        required.extend(Command::Attach(attach).permissions(&state));
    }
    let mut allowed = 0;
    for caller in [fixture.ada(), fixture.as_root(), fixture.user("blue"), fixture.user("bounded")]
    {
        for permission in &required {
            let mut forged = context(&[("aws:ResourceTag/team", "blue")]);
            if permission.derives("iam:PermissionsBoundary") {
                forged.insert("iam:PermissionsBoundary", READ_ONLY);
            }
            let enforced = check_permissions(&caller, core::slice::from_ref(permission)).is_ok();
            for context in [Context::default(), forged] {
                let decided =
                    fixture.allows(&caller, permission.action(), permission.resource(), context);
                assert_eq!(decided, enforced, "{} {permission:?}", caller.resolved.principal.arn);
            }
            allowed += usize::from(enforced);
        }
    }
    assert_eq!(allowed, 7 + 8 + 3 + 2);
}

#[test]
fn exceeding_work_limit_is_an_error() {
    let mut fixture = Fixture::new();
    let patterns = vec![format!(r#""*?{}b""#, "a".repeat(50)); 20].join(",");
    let slow = format!(
        r#"{{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{{"StringLike":{{"aws:UserAgent":[{patterns}]}}}}}}"#
    );
    fixture.add_user("slow", &[&slow]);
    let long = context(&[("aws:UserAgent", &"a".repeat(50_000))]);
    let (caller, action) = (fixture.user("slow"), "tidegate:ListSinks");
    let request = AuthorizationRequest {
        principal: "",
        action,
        resource: "*",
        context: long.clone(),
        ..AuthorizationRequest::default()
    };
    let limits = [WorkLimit::new(1_000_000), WorkLimit::cancellable(u64::MAX, &|| true)];
    let decided =
        decide(&fixture.view, &caller, DetailLevel::Reasons, &request, NOW, limits[0].budget());
    assert_eq!(decided.unwrap_err().reason, Reason::LimitExceeded);
    let explained = explain_request(&fixture.view, &caller, &request, NOW, limits[1].budget());
    assert_eq!(explained.unwrap_err().reason, Reason::LimitExceeded);
    assert_eq!(
        fixture.decide_and_explain(&caller, action, "*", context(&[])).0.decision.effect,
        Effect::Allow
    );
    let enforced = check(&Caller { context: long, ..caller }, action, "*");
    assert_eq!(enforced.unwrap_err().reason, Reason::LimitExceeded);
}

#[test]
fn cross_account_cost_is_independent_of_trust_policy() {
    let (mut fixture, _) = cluster_with_roles();
    let condition = format!(
        r#","Condition":{{"StringNotLike":{{"sts:ExternalId":"*?{}b"}}}}"#,
        "a".repeat(600)
    );
    let slow = fixture.add_role(OTHER, "slow", trusts("123456789012", r#""sts:*""#, &condition));
    let (hal, external_id) = (fixture.user("hal"), "a".repeat(1_200));
    let decide_within = |name: &str, limit: &WorkLimit<'_>| {
        let resource = &format!("arn:aws:iam::{OTHER}:role/{name}");
        let (action, context) = ("sts:AssumeRole", context(&[("sts:ExternalId", &external_id)]));
        let request = AuthorizationRequest {
            principal: "",
            action,
            resource,
            context,
            ..AuthorizationRequest::default()
        };
        decide(&fixture.view, &hal, DetailLevel::Reasons, &request, NOW, limit.budget())
    };
    let [prod, costly, missing] = ["prod", "slow", "none"].map(|name| {
        let limit = WorkLimit::new(u64::MAX);
        assert!(!decide_within(name, &limit).unwrap().decision.is_allowed(), "{name}");
        limit.spent()
    });
    assert_eq!((prod, costly), (missing, missing));
    assert!(missing >= u64::from(CROSS_ACCOUNT_STEPS));
    let cancelled = WorkLimit::cancellable(u64::MAX, &|| true);
    assert!((0..3).any(|_| decide_within("open", &cancelled).is_err()));
    // `AssumeRole` has the same limit.
    let request = AssumeRole { role_arn: slow, external_id: external_id.clone(), ..worker() };
    assert_eq!(error_reason(fixture.assume(&hal, &request)), Reason::AccessDenied);
    assert!(fixture.assume(&hal, &AssumeRole { external_id: "short".into(), ..request }).is_ok());
}

#[test]
fn tagging_a_federated_user_needs_no_trust_policy() {
    let (fixture, _) = cluster_with_roles();
    let bob = "arn:aws:sts::123456789012:federated-user/bob";
    assert!(fixture.allows(&fixture.ada(), "sts:TagSession", bob, context(&[])));
    assert!(!fixture.allows(&fixture.user("hal"), "sts:TagSession", bob, context(&[])));
    assert!(!fixture.allows(&fixture.ada(), "sts:AssumeRole", bob, context(&[])));
}

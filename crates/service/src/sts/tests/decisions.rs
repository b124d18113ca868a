//! Decisions and explanations agree with enforcement, and reveal nothing more than it does.

use tidegate_model::{
    EntityKind, Need, ResourceKind, Subject,
    command::Attach,
    needs::needs,
    resource::{Body, Change, ChangeResource, InstanceProfile, Resource},
};
use tidegate_policy::{Budget, Effect, Explanation, PolicyType};

use super::*;
use crate::{
    Answered, Insight, Question, check_needs, decide, explain_question, find_principals,
    other_account, predict,
};

const READ_ONLY: &str = "arn:aws:iam::aws:policy/ReadOnlyAccess";
const MAY_ASK: &str = r#"{"Effect":"Allow","Action":"tidegate:*","Resource":"*"}"#;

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

impl Rig {
    /// Creates a user who may ask about itself and has `statements`.
    fn add_user(&mut self, name: &str, statements: &[&str]) {
        let id = format!("AIDA{}", name.to_uppercase());
        let user = CreateUser { name: name.into(), id, ..CreateUser::default() };
        self.root(Command::CreateUser(user));
        let key = CreateAccessKey { user: name.into(), id: name.into(), ..Default::default() };
        self.root(Command::CreateAccessKey(key));
        let document = policy(&[&[MAY_ASK], statements].concat());
        self.root(Command::PutInline(PutInline::new(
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
    fn ask(
        &self,
        caller: &Caller,
        action: &str,
        resource: &str,
        context: Context,
    ) -> (Answered, Explanation) {
        let question = Question { principal: "", shown: None, action, resource, context };
        let (view, budget) = (&self.view, Budget::UNLIMITED);
        let decided = decide(view, caller, Insight::Reasons, &question, NOW, budget).unwrap();
        let (explained, explanation) =
            explain_question(view, caller, &question, NOW, budget).unwrap();
        assert_eq!(decided.decision.effect, explained.decision.effect, "{explanation}");
        assert_eq!(decided.sentence, explanation.sentence);
        (decided, explanation)
    }

    fn allows(&self, caller: &Caller, action: &str, resource: &str, context: Context) -> bool {
        self.ask(caller, action, resource, context).0.decision.is_allowed()
    }
}

/// Returns a cluster of two accounts with the users `hal`, `ivy` and `tia`, and the ARNs of roles
/// with various trust policies, some of which do not exist.
fn cluster_with_roles() -> (Rig, Vec<String>) {
    let mut rig = Rig::with_two_accounts();
    rig.add_user("hal", &[r#"{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"*"}"#]);
    rig.add_user("ivy", &[]);
    rig.add_user(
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
            roles.push(rig.add_role(account, name, trust));
        }
    }
    (rig, roles)
}

#[test]
fn the_trust_policy_decides_who_may_assume_a_role() {
    let (rig, _) = cluster_with_roles();
    let prod = "arn:aws:iam::123456789012:role/prod";
    let (hal, explanation) = rig.ask(&rig.user("hal"), "sts:AssumeRole", prod, context(&[]));
    assert_eq!(hal.decision.policy_type, Some(PolicyType::Trust));
    assert!(explanation.to_string().contains("the trust policy of role prod"), "{explanation}");
    for (name, expected) in [("hal", false), ("ivy", true)] {
        let principal = &format!("arn:aws:iam::123456789012:user/{name}");
        let (action, context, budget) = ("STS:assumerole", context(&[]), Budget::UNLIMITED);
        let question = Question { principal, shown: None, action, resource: prod, context };
        let by_ada = decide(&rig.view, &rig.ada(), Insight::Reasons, &question, NOW, budget);
        assert_eq!(by_ada.unwrap().decision.is_allowed(), expected, "{name}");
        let predicted = predict(&rig.view, &rig.user(name), action, prod, NOW, budget);
        assert_eq!(predicted.unwrap().is_allowed(), expected, "{name}");
    }
}

#[test]
fn decisions_agree_with_assume_role() {
    let (rig, roles) = cluster_with_roles();
    let inheriting = AssumeRole {
        tags: tags(&[("project", "x")]),
        transitive_tag_keys: vec!["project".into()],
        source_identity: "ada".into(),
        ..worker()
    };
    let mut callers = vec![rig.ada(), rig.as_root()];
    callers.extend(["hal", "ivy", "tia"].map(|name| rig.user(name)));
    callers.extend([worker(), inheriting].map(|request| rig.assume(&rig.ada(), &request).unwrap()));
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
            let enforced = rig.assume(caller, &request).is_ok();
            for action in ["sts:AssumeRole", action] {
                let decided = rig.allows(caller, action, role, context(&[*key]));
                let who = &caller.resolved.principal.arn;
                assert_eq!(decided, enforced, "{who} {action} {role} {key:?}");
            }
            outcomes[usize::from(enforced)] += 1;
        }
    }
    assert!(outcomes.iter().all(|count| *count > 30), "{outcomes:?}");
}

#[test]
fn a_role_of_another_account_reveals_no_more_than_assume_role() {
    let (rig, _) = cluster_with_roles();
    let probe = || context(&[("aws:SourceIp", "10.9.8.7")]);
    for caller in [rig.user("hal"), rig.user("tia"), rig.user("ivy")] {
        let observe = |name: &str| {
            let role = format!("arn:aws:iam::{OTHER}:role/{name}");
            let (answered, explanation) = rig.ask(&caller, "sts:AssumeRole", &role, probe());
            format!("{:?} {explanation:?}", answered.decision).replace(&role, "ROLE")
        };
        for name in ["prod", "partner", "office"] {
            assert_eq!(observe(name), observe("missing"), "{name}");
        }
    }
    let open = format!("arn:aws:iam::{OTHER}:role/open");
    for name in ["hal", "tia"] {
        let (answered, explanation) = rig.ask(&rig.user(name), "sts:AssumeRole", &open, probe());
        let everything = format!("{:?} {explanation:?}", answered.decision);
        assert!(answered.decision.is_allowed());
        assert!(!everything.contains("secret") && !everything.contains("Trust("), "{everything}");
    }
    let read = |action| other_account(&rig.view, &rig.ada(), action, &open);
    assert_eq!(read("sts:AssumeRole").map(AccountId::as_u64), Some(OTHER));
    assert_eq!((read("iam:GetRole"), read("tidegate:Quarantine")), (None, None));
}

#[test]
fn decisions_agree_with_the_permission_checks_of_iam() {
    let mut rig = Rig::new();
    let blue = r#"{"Effect":"Allow","Action":"iam:*","Resource":"*",
        "Condition":{"StringEquals":{"aws:ResourceTag/team":"blue"}}}"#;
    let bounded = format!(
        r#"{{"Effect":"Allow","Action":"iam:*","Resource":"*",
            "Condition":{{"StringEquals":{{"iam:PermissionsBoundary":"{READ_ONLY}"}}}}}}"#
    );
    rig.add_user("blue", &[blue]);
    rig.add_user("bounded", &[&bounded]);
    rig.root(Command::CreateRole(CreateRole {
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
        body: Some(Body::InstanceProfile(InstanceProfile::default())),
        ..Resource::default()
    };
    let kind = ResourceKind::InstanceProfile;
    rig.root(Command::ChangeResource(ChangeResource::new(
        kind,
        "web".into(),
        Change::Create(profile),
    )));
    let state = rig.ada().state;
    let mut required = vec![
        Need::new("iam:GetInstanceProfile", Subject::resource(&state, kind, "web")),
        Need::new("iam:CreateAccessKey", Subject::root(&state)),
    ];
    for name in ["worker", "capped", "missing"] {
        required.push(Need::new("iam:GetRole", Subject::role(&state, name)));
        let attach = Attach::new(EntityKind::Role, name.into(), READ_ONLY.into(), true);
        required.extend(needs(&Command::Attach(attach), &state));
    }
    let mut allowed = 0;
    for caller in [rig.ada(), rig.as_root(), rig.user("blue"), rig.user("bounded")] {
        for need in &required {
            let mut forged = context(&[("aws:ResourceTag/team", "blue")]);
            if need.derives("iam:PermissionsBoundary") {
                forged.insert("iam:PermissionsBoundary", READ_ONLY);
            }
            let enforced = check_needs(&caller, core::slice::from_ref(need)).is_ok();
            for context in [Context::default(), forged] {
                let decided = rig.allows(&caller, need.action(), need.resource(), context);
                assert_eq!(decided, enforced, "{} {need:?}", caller.resolved.principal.arn);
            }
            allowed += usize::from(enforced);
        }
    }
    assert_eq!(allowed, 7 + 8 + 3 + 2);
}

#[test]
fn too_much_work_is_an_error_and_not_a_decision() {
    let mut rig = Rig::new();
    let patterns = vec![format!(r#""*?{}b""#, "a".repeat(50)); 20].join(",");
    let slow = format!(
        r#"{{"Effect":"Deny","Action":"*","Resource":"*",
            "Condition":{{"StringLike":{{"aws:UserAgent":[{patterns}]}}}}}}"#
    );
    rig.add_user("slow", &[&slow]);
    let long = context(&[("aws:UserAgent", &"a".repeat(50_000))]);
    let (caller, action) = (rig.user("slow"), "tidegate:ListSinks");
    let question =
        Question { principal: "", shown: None, action, resource: "*", context: long.clone() };
    let limits = [WorkLimit::new(1_000_000), WorkLimit::cancellable(u64::MAX, &|| true)];
    let decided = decide(&rig.view, &caller, Insight::Reasons, &question, NOW, limits[0].budget());
    assert_eq!(decided.unwrap_err().reason, Reason::LimitExceeded);
    let explained = explain_question(&rig.view, &caller, &question, NOW, limits[1].budget());
    assert_eq!(explained.unwrap_err().reason, Reason::LimitExceeded);
    assert_eq!(rig.ask(&caller, action, "*", context(&[])).0.decision.effect, Effect::Allow);
    let enforced = check(&Caller { context: long, ..caller }, action, "*");
    assert_eq!(enforced.unwrap_err().reason, Reason::LimitExceeded);
}

#[test]
fn a_role_of_another_account_costs_the_same_whatever_its_trust_policy() {
    let (mut rig, _) = cluster_with_roles();
    let condition = format!(
        r#","Condition":{{"StringNotLike":{{"sts:ExternalId":"*?{}b"}}}}"#,
        "a".repeat(600)
    );
    let slow = rig.add_role(OTHER, "slow", trusts("123456789012", r#""sts:*""#, &condition));
    let (hal, external_id) = (rig.user("hal"), "a".repeat(1_200));
    let decide_within = |name: &str, limit: &WorkLimit<'_>| {
        let resource = &format!("arn:aws:iam::{OTHER}:role/{name}");
        let (action, context) = ("sts:AssumeRole", context(&[("sts:ExternalId", &external_id)]));
        let question = Question { principal: "", shown: None, action, resource, context };
        decide(&rig.view, &hal, Insight::Reasons, &question, NOW, limit.budget())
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
    assert_eq!(why(rig.assume(&hal, &request)), Reason::AccessDenied);
    assert!(rig.assume(&hal, &AssumeRole { external_id: "short".into(), ..request }).is_ok());
}

#[test]
fn tagging_a_federated_user_needs_no_trust_policy() {
    let (rig, _) = cluster_with_roles();
    let bob = "arn:aws:sts::123456789012:federated-user/bob";
    assert!(rig.allows(&rig.ada(), "sts:TagSession", bob, context(&[])));
    assert!(!rig.allows(&rig.user("hal"), "sts:TagSession", bob, context(&[])));
    assert!(!rig.allows(&rig.ada(), "sts:AssumeRole", bob, context(&[])));
}

//! Invariants of policy evaluation.

use proptest::{prelude::*, sample::select};
use serde_json::{Value as Json, json};
use tidegate_policy::{Decision, Effect, PolicyDocument, PolicyKind, PolicyType, authorize};

use crate::{
    case::{CallerIdentity, PolicyJsonSet, RequestSpec, compile, compile_all},
    generate::{policy, policy_sets, request_spec, statement},
    words::PRINCIPALS,
};

fn decide(texts: &PolicyJsonSet, spec: &RequestSpec) -> Decision {
    authorize(&compile_all(texts), &spec.build().request())
}

fn statements(policy: &mut Json) -> &mut Vec<Json> {
    policy["Statement"].as_array_mut().unwrap()
}

/// All statements except those of resource control policies, whose syntax is restricted.
fn every_statement(texts: &mut PolicyJsonSet) -> impl Iterator<Item = &mut Vec<Json>> {
    let PolicyJsonSet { identity, boundary, session, resource, endpoint, service_control, .. } =
        texts;
    identity
        .iter_mut()
        .chain(boundary)
        .chain(session.iter_mut().flatten())
        .chain(resource)
        .chain(endpoint)
        .chain(service_control.iter_mut().flatten())
        .map(statements)
}

/// Keys that come only from the principal and its session.
const OF_PRINCIPAL: [&str; 15] = [
    "aws:username",
    "AWS:UserId",
    "aws:PrincipalArn",
    "aws:PrincipalAccount",
    "aws:PrincipalType",
    "aws:PrincipalOrgID",
    "aws:PrincipalOrgPaths",
    "aws:PrincipalTag/Team",
    "aws:PrincipalIsAWSService",
    "aws:PrincipalServiceName",
    "aws:MultiFactorAuthPresent",
    "aws:MultiFactorAuthAge",
    "aws:TokenIssueTime",
    "aws:SourceIdentity",
    "aws:AssumedRoot",
];

proptest! {
    #[test]
    fn explicit_deny_wins(mut texts in policy_sets(), spec in request_spec(), place in 0..4_usize) {
        let deny = json!({"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}});
        match place {
            0 => texts.identity.push(deny),
            1 => texts.boundary = Some(deny),
            2 => texts.session.get_or_insert_default().push(deny),
            _ => {
                let deny = json!({"Effect": "Deny", "Principal": "*", "Action": "*"});
                texts.resource = Some(json!({"Statement": [deny]}));
                texts.trust = false;
            }
        }
        let decision = decide(&texts, &spec);
        prop_assert_eq!(decision.effect, Effect::ExplicitDeny);
        prop_assert_eq!(decision.statements.len(), 1);
    }

    #[test]
    fn order_does_not_matter(texts in policy_sets(), spec in request_spec()) {
        let mut turned = texts.clone();
        turned.identity.reverse();
        for levels in [&mut turned.service_control, &mut turned.resource_control] {
            levels.reverse();
            for level in levels {
                level.reverse();
            }
        }
        turned.session.iter_mut().for_each(|list| list.reverse());
        every_statement(&mut turned).for_each(|list| list.reverse());
        prop_assert_eq!(decide(&texts, &spec).effect, decide(&turned, &spec).effect);
    }

    #[test]
    fn adding_an_allow_never_removes_access(
        texts in policy_sets(),
        spec in request_spec(),
        mut more in statement(PolicyKind::Identity),
    ) {
        more["Effect"] = json!("Allow");
        let mut widened = texts.clone();
        widened.identity.push(json!({"Version": "2012-10-17", "Statement": [more]}));
        prop_assert!(!decide(&texts, &spec).is_allowed() || decide(&widened, &spec).is_allowed());
    }

    #[test]
    fn a_boundary_only_removes(
        texts in policy_sets(),
        spec in request_spec(),
        boundary in policy(PolicyKind::Boundary),
    ) {
        let unbounded = PolicyJsonSet { boundary: None, ..texts };
        let bounded = PolicyJsonSet { boundary: Some(boundary), ..unbounded.clone() };
        prop_assert!(
            !decide(&bounded, &spec).is_allowed() || decide(&unbounded, &spec).is_allowed()
        );
    }

    #[test]
    fn a_session_policy_only_removes(
        texts in policy_sets(),
        spec in request_spec(),
        session in policy(PolicyKind::Session),
    ) {
        prop_assume!(
            !matches!(spec.caller.identity, CallerIdentity::FederatedUser { .. }),
            "federated sessions require a session policy"
        );
        let free = PolicyJsonSet { session: None, ..texts };
        let limited = PolicyJsonSet { session: Some(vec![session]), ..free.clone() };
        prop_assert!(!decide(&limited, &spec).is_allowed() || decide(&free, &spec).is_allowed());
    }

    #[test]
    fn denies_by_default(mut texts in policy_sets(), spec in request_spec()) {
        prop_assume!(spec.caller.identity != CallerIdentity::Root);
        every_statement(&mut texts)
            .for_each(|list| list.iter_mut().for_each(|s| s["Effect"] = json!("Deny")));
        prop_assert!(!decide(&texts, &spec).is_allowed());
    }

    #[test]
    fn an_unknown_key_never_grants(mut texts in policy_sets(), spec in request_spec()) {
        prop_assume!(spec.caller.identity != CallerIdentity::Root);
        texts.resource_control.clear();
        for statement in every_statement(&mut texts).flatten() {
            statement["Condition"]["StringLike"] = json!({"un:known": "*"});
        }
        prop_assert_eq!(decide(&texts, &spec).effect, Effect::ImplicitDeny);
    }

    #[test]
    fn across_accounts_the_resource_must_allow(texts in policy_sets(), mut spec in request_spec()) {
        spec.owner = Some("210987654321");
        let texts = PolicyJsonSet {
            resource: None,
            trust: false,
            service_control: Vec::new(),
            resource_control: Vec::new(),
            endpoint: None,
            ..texts
        };
        let decision = decide(&texts, &spec);
        prop_assert!(!decision.is_allowed());
        if decision.effect == Effect::ImplicitDeny {
            prop_assert_eq!(decision.policy_type, Some(PolicyType::Resource));
        }
    }

    #[test]
    fn across_accounts_the_identity_must_allow(texts in policy_sets(), mut spec in request_spec()) {
        prop_assume!(!matches!(
            spec.caller.identity,
            CallerIdentity::Root
                | CallerIdentity::Service(_)
                | CallerIdentity::Provider(_)
                | CallerIdentity::Anonymous
        ));
        spec.owner = Some("210987654321");
        let texts = PolicyJsonSet { identity: Vec::new(), ..texts };
        prop_assert!(!decide(&texts, &spec).is_allowed());
    }

    #[test]
    fn a_service_control_policy_only_removes(
        texts in policy_sets(),
        spec in request_spec(),
        policy in policy(PolicyKind::ServiceControl),
    ) {
        let free = PolicyJsonSet { service_control: Vec::new(), ..texts };
        let limited = PolicyJsonSet { service_control: vec![vec![policy]], ..free.clone() };
        prop_assert!(!decide(&limited, &spec).is_allowed() || decide(&free, &spec).is_allowed());
    }

    #[test]
    fn a_resource_control_policy_only_removes(
        texts in policy_sets(),
        spec in request_spec(),
        policy in policy(PolicyKind::ResourceControl),
    ) {
        let mut more = texts.clone();
        more.resource_control.iter_mut().for_each(|level| level.push(policy.clone()));
        prop_assert!(!decide(&more, &spec).is_allowed() || decide(&texts, &spec).is_allowed());
        let free = PolicyJsonSet { resource_control: Vec::new(), ..texts.clone() };
        prop_assert!(!decide(&texts, &spec).is_allowed() || decide(&free, &spec).is_allowed());
    }

    #[test]
    fn adding_a_level_only_removes(
        texts in policy_sets(),
        spec in request_spec(),
        level in prop::collection::vec(policy(PolicyKind::ServiceControl), 0..3),
    ) {
        let mut deeper = texts.clone();
        deeper.service_control.push(level);
        prop_assert!(!decide(&deeper, &spec).is_allowed() || decide(&texts, &spec).is_allowed());
        let mut deeper = texts.clone();
        deeper.resource_control.push(Vec::new());
        prop_assert!(!decide(&deeper, &spec).is_allowed() || decide(&texts, &spec).is_allowed());
    }

    #[test]
    fn an_endpoint_only_removes(
        texts in policy_sets(),
        spec in request_spec(),
        endpoint in policy(PolicyKind::Resource),
    ) {
        let free = PolicyJsonSet { endpoint: None, ..texts };
        let limited = PolicyJsonSet { endpoint: Some(endpoint), ..free.clone() };
        prop_assert!(!decide(&limited, &spec).is_allowed() || decide(&free, &spec).is_allowed());
    }

    #[test]
    fn no_organization_binds_a_service_linked_role(
        texts in policy_sets(),
        mut spec in request_spec(),
    ) {
        spec.caller.identity = CallerIdentity::Role {
            path: "/aws-service-role/x/",
            name: "linked",
            id: "AROALINKED0000000000",
            session: "x",
        };
        let free = PolicyJsonSet {
            service_control: Vec::new(),
            resource_control: Vec::new(),
            ..texts.clone()
        };
        prop_assert_eq!(decide(&texts, &spec).effect, decide(&free, &spec).effect);
    }

    #[test]
    fn empty_scp_level_denies_root(texts in policy_sets(), mut spec in request_spec()) {
        spec.caller.identity = CallerIdentity::Root;
        let texts = PolicyJsonSet { service_control: vec![Vec::new()], ..texts };
        prop_assert!(!decide(&texts, &spec).is_allowed());
    }

    #[test]
    fn not_principal_exempts_only_listed(
        spec in request_spec(),
        list in select(&PRINCIPALS[..]),
        bounded in any::<bool>(),
    ) {
        let list: Json = serde_json::from_str(list).unwrap();
        let on = |effect: &str, element: &str| {
            let statement = json!({"Effect": effect, element: list, "Action": "*"});
            let resource = Some(json!({"Statement": [statement]}));
            let all = json!({"Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]});
            let boundary = bounded.then(|| all.clone());
            let identity = vec![all];
            let session = Some(identity.clone());
            decide(
                &PolicyJsonSet {
                    identity,
                    boundary,
                    session,
                    resource,
                    ..PolicyJsonSet::default()
                },
                &RequestSpec { owner: Some("210987654321"), ..spec.clone() },
            )
        };
        let is_exempt = on("Deny", "NotPrincipal").effect != Effect::ExplicitDeny;
        let named = on("Allow", "Principal").is_allowed();
        prop_assert!(named || !is_exempt);
        prop_assert!(!(bounded && is_exempt), "a caller with a boundary must not be exempt");
    }

    #[test]
    fn context_cannot_override_principal(
        texts in policy_sets(),
        spec in request_spec(),
        key in select(&OF_PRINCIPAL[..]),
        value in select(vec!["true", "red", "ada", "o-one", "2026-01-01T00:00:00Z"]),
    ) {
        let mut claimed = spec.clone();
        claimed.context.push((key, vec![value], false));
        prop_assert_eq!(decide(&texts, &claimed).effect, decide(&texts, &spec).effect);
    }

    #[test]
    fn invalid_value_never_allows(texts in policy_sets(), mut spec in request_spec()) {
        spec.context.retain(|(key, ..)| *key != "aws:CurrentTime");
        let at = |time| {
            let mut spec = spec.clone();
            spec.context.push(("aws:CurrentTime", vec![time], false));
            decide(&texts, &spec).is_allowed()
        };
        prop_assert!(!at("~") || at("2026-01-01T00:00:00Z") && at("2025-12-31T23:59:59Z"));
    }

    #[test]
    fn the_case_of_an_action_does_not_matter(texts in policy_sets(), spec in request_spec()) {
        let upper = RequestSpec { action: spec.action.to_uppercase(), ..spec.clone() };
        prop_assert_eq!(decide(&texts, &spec).effect, decide(&texts, &upper).effect);
    }

    #[test]
    fn printing_and_parsing_change_nothing(
        text in policy(PolicyKind::Resource),
        spec in request_spec(),
    ) {
        let document = PolicyDocument::parse(&text.to_string(), PolicyKind::Resource).unwrap();
        let printed = document.to_json();
        let again = PolicyDocument::parse(&printed, PolicyKind::Resource).unwrap();
        prop_assert_eq!(again.to_json(), printed.clone());
        prop_assert!(
            document
                .statements()
                .iter()
                .zip(again.statements())
                .all(|(a, b)| a.eq_ignoring_span(b))
        );
        let alone = |text: &Json| {
            let resource = Some(compile(text, PolicyKind::Resource));
            let set = tidegate_policy::PolicySet { resource, ..Default::default() };
            authorize(&set, &spec.build().request()).effect
        };
        prop_assert_eq!(alone(&text), alone(&serde_json::from_str(&printed).unwrap()));
    }

    #[test]
    fn no_text_makes_the_parser_panic(text in "[\\{\\}\\[\\]\":,a-zA-Z0-9*?$é\\\\ \n]{0,80}") {
        if let Err(error) = PolicyDocument::parse(&text, PolicyKind::Identity) {
            prop_assert!(error.line() >= 1 && error.column() >= 1);
        }
    }

    #[test]
    fn rejects_truncated_policy(text in policy(PolicyKind::Identity), cut in 0.0..1.0_f64) {
        let text = text.to_string();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss,
            reason = "a string offset"
        )]
        let end = (text.len() as f64 * cut) as usize;
        prop_assume!(text.is_char_boundary(end));
        let error = PolicyDocument::parse(&text[..end], PolicyKind::Identity).unwrap_err();
        prop_assert!(error.column() <= end + 1);
    }
}

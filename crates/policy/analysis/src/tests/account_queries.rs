//! Checks who-can, what-can and external access results against the evaluator.

use std::sync::Arc;

use crate::{
    reachability::{
        CallerKind, ExternalAccess, Target, TrustZone, Verdict, external_access, what_can, who_can,
    },
    snapshot::{Account, Member},
};
use proptest::{prelude::*, sample::select};
use tidegate_policy::{PolicyKind, PolicySet, authorize};

use crate::tests::{
    case::{ACCOUNT, Caller, CallerIdentity, PolicyJsonSet, RequestSpec, compile, compile_all},
    generate::{policy, policy_sets, request_spec},
    oracle,
    words::{ACTIONS, RESOURCES},
};

const USER: CallerIdentity = CallerIdentity::User { path: "/", name: "ada", id: "AIDAADA" };

fn role(session: &'static str) -> CallerIdentity {
    CallerIdentity::Role { path: "/ops/", name: "deploy", id: "AROADEPLOY", session }
}

/// Builds an account with one principal besides the root user.
fn account(set: &PolicySet, spec: &RequestSpec) -> Account {
    let principal = spec.build().principal;
    let attach = |policy: &Arc<tidegate_policy::CompiledPolicy>| crate::snapshot::Attachment {
        name: Arc::default(),
        policy: Arc::clone(policy).into(),
    };
    let member = Member {
        policies: set.identity.iter().map(attach).collect(),
        boundary: set.boundary.as_ref().map(attach),
        ..Member::new(&principal.entity_arn, principal.clone())
    };
    Account {
        members: vec![member],
        service_control: set.service_control.clone(),
        resource_control: set.resource_control.clone(),
        ..Account::empty(ACCOUNT.parse().unwrap(), "aws")
    }
}

/// Returns `spec` with the given caller, dropping attributes that an account snapshot lacks.
fn with_caller(identity: CallerIdentity, spec: &RequestSpec) -> RequestSpec {
    let caller = Caller { identity, canonical: None, ..spec.caller.clone() };
    RequestSpec { caller, owner: None, facts: None, ..spec.clone() }
}

fn account_policy_set(texts: PolicyJsonSet) -> PolicySet {
    compile_all(&PolicyJsonSet { session: None, endpoint: None, ..texts })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 192, ..ProptestConfig::default() })]

    #[test]
    fn who_can_matches_evaluator(
        texts in policy_sets(),
        specs in prop::collection::vec(request_spec(), 4),
        is_role in any::<bool>(),
        action in select(&ACTIONS[..]),
        resource in select(&RESOURCES[..]),
    ) {
        let set = account_policy_set(texts);
        let first = &specs[0];
        // A role member represents any session.
        let mut member = with_caller(if is_role { role("*") } else { USER }, first);
        member.caller.session = None;
        let account = account(&set, &member);
        let owner = ACCOUNT.parse().ok();
        let target =
            Target { policy: set.resource.as_ref(), owner, ..Target::new(action, resource) };
        let found = who_can(&account, &target);
        for spec in &specs {
            let identity = if is_role { role(select_session(spec)) } else { USER };
            let mut spec = with_caller(identity, spec);
            // Use a different session of the same caller.
            spec.caller =
                Caller { session: spec.caller.session.clone(), identity, ..member.caller.clone() };
            (spec.action, spec.resource) = (action.to_owned(), resource);
            let owned = spec.build();
            let request = owned.request();
            let named = found.iter().find(|access| *access.caller.name == *owned.principal.arn);
            let access = named.or_else(|| {
                found.iter().find(|access| {
                    access.caller.kind != CallerKind::Root
                        && *access.caller.name == *owned.principal.entity_arn
                })
            });
            let access = access.unwrap();
            let allowed = authorize(&set, &request).is_allowed();
            match &access.verdict {
                Verdict::Always => prop_assert!(allowed, "{:#?}", access),
                Verdict::Never => prop_assert!(!allowed, "{:#?}", access),
                Verdict::When(formula) => {
                    prop_assert_eq!(formula.evaluate(&request), allowed, "{:#?}", access);
                }
            }
        }
    }
}

fn check_what_can(texts: PolicyJsonSet, specs: &[RequestSpec]) -> Result<(), TestCaseError> {
    let set = PolicySet { resource: None, ..account_policy_set(texts) };
    let mut member = with_caller(USER, &specs[0]);
    member.caller.session = None;
    let account = account(&set, &member);
    let found = what_can(&account, &account.members[0]).unwrap();
    // `what_can` covers only resources in the member's own account.
    let is_own =
        |spec: &&RequestSpec| oracle::named_account(spec.resource).is_none_or(|a| a == ACCOUNT);
    for spec in specs.iter().filter(is_own) {
        let mut spec = with_caller(USER, spec);
        spec.caller = Caller { session: spec.caller.session.clone(), ..member.caller.clone() };
        let owned = spec.build();
        let request = owned.request();
        let granted = found.grants.iter().any(|grant| grant.allows(&request));
        prop_assert_eq!(granted, authorize(&set, &request).is_allowed(), "{:#?}", found.grants);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn what_can_matches_evaluator(
        texts in policy_sets(),
        specs in prop::collection::vec(request_spec(), 6),
    ) {
        check_what_can(texts, &specs)?;
    }
}

/// Picks one of two session names. Generated policies mention only the first.
fn select_session(spec: &RequestSpec) -> &'static str {
    if spec.action.len().is_multiple_of(2) { "s1" } else { "s9" }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn finds_all_external_access(
        text in policy(PolicyKind::Resource),
        specs in prop::collection::vec(request_spec(), 16),
        identity in select(vec![
            CallerIdentity::Anonymous,
            CallerIdentity::Service("ec2.amazonaws.com"),
            CallerIdentity::Provider("accounts.google.com"),
        ]),
    ) {
        let policy = compile(&text, PolicyKind::Resource);
        let mut specs = specs;
        for spec in &mut specs {
            spec.caller = Caller {
                identity,
                tags: vec![],
                organization: None,
                session: None,
                canonical: None,
            };
            (spec.owner, spec.facts) = (Some(ACCOUNT), None);
        }
        let account = Account { members: vec![], ..account(&PolicySet::default(), &specs[0]) };
        let zone = TrustZone { accounts: [account.id].into(), ..TrustZone::default() };
        let set = PolicySet { resource: Some(Arc::clone(&policy)), ..PolicySet::default() };
        let resource = specs[0].resource;
        let external = external_access(&account, &zone, resource, &policy, false);
        let has_no_account = |access: &&ExternalAccess| access.caller.principal.account.is_none();
        for access in external.findings.iter().filter(has_no_account) {
            prop_assert!(authorize(&set, &access.witness.request()).is_allowed());
        }
        for mut spec in specs {
            spec.resource = resource;
            // A finding for `*` also covers services and identity providers.
            if authorize(&set, &spec.build().request()).is_allowed() {
                prop_assert!(
                    !external.findings.is_empty() || !external.unknown.is_empty(),
                    "{:#?}",
                    spec
                );
            }
        }
    }
}

mod release {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

        #[test]
        #[ignore = "release check"]
        fn what_can_matches_evaluator(
            texts in policy_sets(),
            specs in prop::collection::vec(request_spec(), 6),
        ) {
            check_what_can(texts, &specs)?;
        }
    }
}

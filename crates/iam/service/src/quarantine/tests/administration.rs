//! Tests for lifting, listing and issuing quarantines.

use tidegate_model::organization::{IAM_SERVICE_PRINCIPAL, Member, ServiceGrant};

use super::*;

#[test]
fn lift_is_checked_locally_and_by_leader() {
    let mut fixture = Fixture::new();
    let created = fixture.quarantine(arn(ADA));
    let account = AccountId::from_u64(ACCOUNT).unwrap();
    let ids = [created.id.clone()];
    let submit = |fixture: &Fixture, caller: &Caller, ids: &[String]| {
        lift(&fixture.view, caller, account, ids)
    };
    let (root, operator) = (fixture.caller(ACCOUNT, ""), fixture.caller(OPERATOR, ""));
    let (ada, bob) = (fixture.caller(ACCOUNT, "ada"), fixture.caller(ACCOUNT, "bob"));
    assert_eq!(error_reason(submit(&fixture, &root, &ids)), Reason::AccessDenied, "a lower rank");
    assert_eq!(submit(&fixture, &operator, &ids).unwrap().quarantines, [created]);
    assert!(submit(&fixture, &operator, &ids).unwrap().outranks_account);
    assert_eq!(
        error_reason(submit(&fixture, &ada, &ids)),
        Reason::AccessDenied,
        "the target itself"
    );
    assert_eq!(error_reason(submit(&fixture, &bob, &ids)), Reason::AccessDenied, "no permission");
    assert_eq!(error_reason(submit(&fixture, &root, &["other".into()])), Reason::NoSuchEntity);
    let elsewhere = lift(&fixture.view, &root, AccountId::from_u64(OPERATOR).unwrap(), &ids);
    assert_eq!(error_reason(elsewhere), Reason::AccessDenied);
    let command = submit(&fixture, &operator, &ids).unwrap();
    assert!(check_foreign_lift(&fixture.view, &operator, &command).is_ok());
    assert_eq!(
        error_reason(check_foreign_lift(&fixture.view, &root, &command)),
        Reason::AccessDenied
    );
}

#[test]
fn only_account_and_operators_list_quarantines() {
    let mut fixture = Fixture::new();
    fixture.quarantine(arn(ADA));
    let account = AccountId::from_u64(ACCOUNT).ok();
    let other = AccountId::from_u64(OPERATOR).ok();
    let ids = |account_filter| {
        list_quarantines(&fixture.view, account_filter, NOW)
            .iter()
            .map(|(q, _)| q.id.clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (ids(account), ids(None), ids(other)),
        (vec!["q1".into()], vec!["q1".into()], vec![])
    );
    let (root, operator) = (fixture.caller(ACCOUNT, ""), fixture.caller(OPERATOR, ""));
    assert!(check_list(&fixture.view, &root, account).is_ok());
    assert!(check_list(&fixture.view, &root, None).is_err());
    assert!(check_list(&fixture.view, &root, other).is_err());
    assert!(check_list(&fixture.view, &operator, None).is_ok());
    assert!(check_list(&fixture.view, &fixture.caller(ACCOUNT, "bob"), account).is_err());
}

#[test]
fn read_replica_quarantine_needs_an_issuer_with_authority() {
    let fixture = Fixture::new();
    let operator = fixture.caller(OPERATOR, "");
    let is_accepted = |target, issuer: &str| {
        let record = Quarantine {
            issuer_principal: issuer.into(),
            ..fixture.request_quarantine(&operator, target).unwrap()
        };
        claim_validator(&fixture.view, &fixture.caller(ACCOUNT, "").state)(Claim::Quarantine(
            &record,
        ))
    };
    // The target may have deleted the issuer, or removed its permission.
    for issuer in [ADA, ROLE, BOB, "arn:aws:iam::123456789012:user/deleted"] {
        assert!(is_accepted(arn(ADA), issuer), "{issuer}");
    }
    for issuer in ["", "arn:aws:iam::000000000009:root"] {
        assert!(!is_accepted(arn(ADA), issuer), "{issuer}");
    }
    assert!(
        !is_accepted(QuarantineTarget::AccessKey(key_id(ACCOUNT, "")), ADA),
        "a user cannot quarantine the root user"
    );
}

#[test]
fn read_replica_quarantine_holds_while_the_issuer_is_fenced() {
    let mut fixture = Fixture::new();
    let ada = fixture.caller(ACCOUNT, "ada");
    fixture.quarantine(arn(ADA));
    fixture.view.fenced.insert((GroupId(1), OPERATOR));
    let status = check_caller_status(&fixture.view, &ada.state, &ada.reference, &ada.resolved, NOW);
    assert_eq!(error_reason(status), Reason::Quarantined);
}

#[test]
fn tenant_quarantine_holds_without_its_sponsor_and_while_the_operator_is_fenced() {
    let mut fixture = Fixture::new();
    let (ada, operator) = (fixture.caller(ACCOUNT, "ada"), fixture.caller(OPERATOR, ""));
    let placement = fixture.view.directory.account(ada.account).unwrap();
    let placement = AccountPlacement { sponsor: Some(9), ..AccountPlacement::clone(placement) };
    fixture.put_directory(&Key::AccountPlacement(ACCOUNT), &placement);
    let target = QuarantineTarget::Tenant("000000000009".into());
    let created = fixture.request_quarantine(&operator, target).unwrap();
    fixture.put_local(&NodeLocalKey::Quarantine(OPERATOR, created.id.clone()), &created);
    fixture.view.fenced.insert((GroupId(1), OPERATOR));
    let status = check_caller_status(&fixture.view, &ada.state, &ada.reference, &ada.resolved, NOW);
    assert_eq!(error_reason(status), Reason::Quarantined);
}

#[test]
fn fenced_account_is_not_reported_as_free_of_quarantines() {
    let mut fixture = Fixture::new();
    let operator = fixture.caller(OPERATOR, "");
    fixture.view.fenced.insert((GroupId(1), ACCOUNT));
    for account in [AccountId::from_u64(ACCOUNT).ok(), None] {
        let listed = check_list(&fixture.view, &operator, account);
        assert_eq!(error_reason(listed), Reason::AccountFenced);
    }
}

#[test]
fn residual_access_in_a_fenced_account_is_unknown() {
    let mut fixture = Fixture::new();
    let operator = fixture.caller(OPERATOR, "");
    let quarantine = fixture.request_quarantine(&operator, arn(BOB)).unwrap();
    fixture.view.fenced.insert((GroupId(1), ACCOUNT));
    let found = crate::residual_access(&fixture.view, &operator, &quarantine);
    assert!(found.last().unwrap().description.starts_with("unknown in 1 "), "{found:?}");
}

#[test]
fn rejects_lift_of_decoy_with_same_id() {
    let mut fixture = Fixture::new();
    let operator = fixture.caller(OPERATOR, "");
    let mut decoy = fixture.request_quarantine(&operator, arn(BOB)).unwrap();
    decoy.until += 1;
    fixture.quarantine(arn(ADA));
    let origin = Origin::Node { node: NodeId(5), incarnation: 1 };
    let record = fixture.record(
        NodeLocalKey::Quarantine(ACCOUNT, decoy.id.clone()).encode(origin).unwrap(),
        &decoy,
        origin,
    );
    fixture.view.region.apply_record(&record).unwrap();
    let ada = fixture.caller(ACCOUNT, "ada");
    assert!(
        check_caller_status(&fixture.view, &ada.state, &ada.reference, &ada.resolved, NOW).is_err()
    );
    let rejected = lift(&fixture.view, &operator, ada.account, &[decoy.id]).unwrap_err();
    assert!(rejected.message.starts_with("n5 and n4 report different targets"), "{rejected}");
}

#[test]
fn copied_unique_id_cannot_assume_role() {
    for (account, is_assumed) in [(ACCOUNT, true), (OPERATOR, false)] {
        let mut fixture = Fixture::new();
        let name = format!("arn:aws:iam::{account:012}:user/ada");
        let role = Role {
            name: "admin".into(),
            path: "/".into(),
            id: "AROAadmin".into(),
            trust_policy: TRUST.replace("123456789012", &name),
            trusted: vec![TrustedPrincipal { name, id: "AIDAada".into() }],
            session_seconds_max: 3_600,
            ..Role::default()
        };
        fixture.put_group(&Key::Role(OPERATOR, "admin".into()), &role);
        let request = AssumeRole {
            role_arn: "arn:aws:iam::000000000001:role/admin".into(),
            session_name: "session".into(),
            ..AssumeRole::default()
        };
        let assumed = assume_role(
            &fixture.view,
            &fixture.caller(ACCOUNT, "ada"),
            &request,
            NOW,
            &mut |_| {},
            &cluster_key(),
        );
        assert_eq!(assumed.is_ok(), is_assumed);
    }
}

#[test]
fn assume_root_decision_checks_task_and_quarantine() {
    let mut fixture = Fixture::new();
    let organization = tidegate_model::organization::Organization {
        id: "o-0123456789".into(),
        root_id: "r-root".into(),
        management_account: OPERATOR,
        services: vec![ServiceGrant { principal: IAM_SERVICE_PRINCIPAL.into(), enabled: 1 }],
        features: tidegate_model::record::Features { root_credentials: true, root_sessions: true },
        ..Default::default()
    };
    fixture.put_directory(&Key::Organization(OPERATOR), &organization);
    for account in [OPERATOR, ACCOUNT] {
        let parent = organization.root_id.clone();
        let member = Member { account, management_account: OPERATOR, parent, ..Member::default() };
        fixture.put_directory(&Key::OrganizationMember(account), &member);
    }
    let user =
        User { name: "eve".into(), path: "/".into(), id: "AIDAeve".into(), ..User::default() };
    fixture.put_group(&Key::User(OPERATOR, "eve".into()), &user);
    let policy = InlinePolicy { name: "all".into(), document: ALLOW_ALL.into() };
    fixture
        .put_group(&Key::Inline(OPERATOR, EntityKind::User, "eve".into(), "all".into()), &policy);
    let resource = "arn:aws:iam::123456789012:root";
    let allows = |fixture: &Fixture, task: &str| {
        let policy = format!("arn:aws:iam::aws:policy/root-task/{task}");
        let context = Context::default().with("sts:TaskPolicyArn", policy);
        let request = AuthorizationRequest {
            principal: "arn:aws:iam::000000000001:user/eve",
            action: "sts:AssumeRoot",
            resource,
            context,
            ..AuthorizationRequest::default()
        };
        let (operator, budget) = (fixture.caller(OPERATOR, ""), tidegate_policy::Budget::UNLIMITED);
        let response =
            decide(&fixture.view, &operator, DetailLevel::Reasons, &request, NOW, budget);
        response.unwrap().decision.is_allowed()
    };
    assert!(allows(&fixture, "IAMAuditRootUserCredentials"));
    assert!(!allows(&fixture, "Unknown"));
    fixture.quarantine(arn(resource));
    assert!(!allows(&fixture, "IAMAuditRootUserCredentials"));
}

#[test]
fn lifts_a_claim_whose_issuer_cannot_be_verified() {
    let mut fixture = Fixture::new();
    let operator = fixture.caller(OPERATOR, "");
    let mut dormant = fixture.request_quarantine(&operator, arn(ADA)).unwrap();
    dormant.issuer_principal = "arn:aws:iam::000000000009:root".into();
    let origin = Origin::Node { node: NodeId(5), incarnation: 1 };
    let key = NodeLocalKey::Quarantine(ACCOUNT, dormant.id.clone()).encode(origin).unwrap();
    let record = fixture.record(key, &dormant, origin);
    fixture.view.region.apply_record(&record).unwrap();
    assert!(list_quarantines(&fixture.view, None, NOW).is_empty());
    let account = AccountId::from_u64(ACCOUNT).unwrap();
    lift(&fixture.view, &operator, account, &[dormant.id]).unwrap();
}

//! Tests detail levels and the validation of authorization requests.

use super::*;
use crate::quarantine::tests::{ACCOUNT, ADA, BOB, Fixture, NOW};

fn authorize_as(
    fixture: &Fixture,
    user: &str,
    principal: &str,
    resource: &str,
) -> Result<AuthorizationResponse, ServiceError> {
    let caller = fixture.caller(ACCOUNT, user);
    let (action, context) = ("s3:GetObject", Context::default());
    let request = AuthorizationRequest {
        principal,
        action,
        resource,
        context,
        ..AuthorizationRequest::default()
    };
    decide(
        &fixture.view,
        &caller,
        detail_level(&caller, Budget::UNLIMITED)?,
        &request,
        NOW,
        Budget::UNLIMITED,
    )
}

const OBJECT: &str = "arn:aws:s3:::bucket/key";

#[test]
fn unprivileged_caller_sees_only_its_own_effect() {
    let mut fixture = Fixture::new();
    let denied = authorize_as(&fixture, "bob", "", OBJECT).unwrap();
    assert_eq!((denied.decision.effect, denied.decision.policy_type), (Effect::ImplicitDeny, None));
    let message = denied.message.unwrap();
    assert!(message.ends_with("s3:GetObject on resource: arn:aws:s3:::bucket/key"), "{message}");
    assert_eq!(
        authorize_as(&fixture, "bob", ADA, OBJECT).unwrap_err().reason,
        Reason::AccessDenied
    );

    let statement = |effect: &str, action: &str| {
        format!(r#"{{"Effect":"{effect}","Action":"{action}","Resource":"*"}}"#)
    };
    let policy = |fixture: &mut Fixture, statements: &[String]| {
        let statements = statements.join(",");
        fixture.put_inline_policy(
            "bob",
            &format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#),
        );
    };
    policy(&mut fixture, &[statement("Allow", "s3:*")]);
    let allowed = authorize_as(&fixture, "bob", BOB, OBJECT).unwrap();
    assert_eq!((allowed.decision.effect, allowed.decision.statements.len()), (Effect::Allow, 0));
    policy(&mut fixture, &[statement("Deny", "s3:*")]);
    let denied = authorize_as(&fixture, "bob", BOB, OBJECT).unwrap();
    assert_eq!(
        (denied.decision.effect, denied.decision.statements.len()),
        (Effect::ImplicitDeny, 0)
    );
    policy(&mut fixture, &[statement("Deny", "s3:*"), statement("Allow", "tidegate:Authorize")]);
    let detailed = authorize_as(&fixture, "bob", BOB, OBJECT).unwrap();
    assert_eq!(
        (detailed.decision.effect, detailed.decision.statements.len()),
        (Effect::ExplicitDeny, 1)
    );
    policy(&mut fixture, &[statement("Deny", "tidegate:Authorize")]);
    assert_eq!(
        authorize_as(&fixture, "bob", BOB, OBJECT).unwrap_err().reason,
        Reason::AccessDenied
    );
}

#[test]
fn rejects_non_arn_resource_with_suggestion() {
    let fixture = Fixture::new();
    let error = authorize_as(&fixture, "ada", "", "order/17").unwrap_err();
    assert_eq!(error.reason, Reason::ValidationError);
    assert!(error.message.contains("`arn:aws:s3:::order/17`"), "{error}");
    for resource in ["", "arn:order/17", "arn:aws:s3"] {
        assert!(authorize_as(&fixture, "ada", "", resource).is_err(), "{resource}");
    }
    for resource in ["*", OBJECT, "arn:aws:shop::123456789012:order/17"] {
        assert_eq!(
            authorize_as(&fixture, "ada", "", resource).unwrap().decision.effect,
            Effect::Allow
        );
    }
}

#[test]
fn unknown_principal_is_retryable() {
    let fixture = Fixture::new();
    let unknown =
        authorize_as(&fixture, "ada", "arn:aws:iam::123456789012:user/eve", OBJECT).unwrap_err();
    assert!(unknown.reason == Reason::NoSuchEntity && unknown.is_retryable());
    assert!(!authorize_as(&fixture, "ada", "eve", OBJECT).unwrap_err().is_retryable());
}

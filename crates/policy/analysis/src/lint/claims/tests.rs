//! Tests of the findings for each form of key, and for each kind of policy.

use super::*;
use crate::lint::lint_text;

const ABSENT: LintCode = LintCode::ClaimNotInSession;
const EDITABLE: LintCode = LintCode::UserEditableClaim;

/// Returns this module's findings for a statement with `action` and `condition`.
fn codes(kind: PolicyKind, action: &str, condition: &str) -> Vec<LintCode> {
    let principal = if kind.has_principals() { r#""Principal":{"AWS":"*"},"# } else { "" };
    let resource = if kind == PolicyKind::Trust { "" } else { r#""Resource":"*","# };
    let text = format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Deny",{principal}{resource}
            "Action":"{action}","Condition":{condition}}}}}"#
    );
    let findings = lint_text(&text, kind);
    assert!(findings.iter().all(|finding| finding.statement.is_some()), "{findings:?}");
    let codes = findings.iter().map(|finding| finding.code);
    codes.filter(|code| [ABSENT, EDITABLE].contains(code)).collect()
}

#[test]
fn keys_and_variables_have_the_same_findings() {
    let cases: [(&str, &[LintCode]); 22] = [
        ("idp.example.com:preferred_username", &[EDITABLE, ABSENT]),
        ("keycloak:preferred_username", &[EDITABLE, ABSENT]),
        ("sso:8443/realms/home:Email", &[EDITABLE, ABSENT]),
        ("[::1]:8443:nickname", &[EDITABLE, ABSENT]),
        ("SAML:mail", &[EDITABLE, ABSENT]),
        ("saml:edupersonprincipalname", &[ABSENT]),
        ("example.auth0.com/:https://example.com/roles", &[ABSENT]),
        ("idp.example.com:custom:sub", &[ABSENT]),
        ("idp.example.com:iss", &[ABSENT]),
        ("accounts.google.com:email", &[ABSENT]),
        ("token.actions.githubusercontent.com:repository", &[ABSENT]),
        ("token.actions.githubusercontent.com:sub", &[]),
        ("oidc.eks.eu-west-1.amazonaws.com/id/AB12:aud", &[]),
        ("cognito-identity.amazonaws.com:amr", &[]),
        ("accounts.google.com:oaud", &[]),
        ("graph.facebook.com:id", &[]),
        ("www.amazon.com:user_id", &[]),
        ("127.0.0.1:8181:SUB", &[]),
        ("saml:namequalifier", &[]),
        ("aws:PrincipalTag/idp.example.com:email", &[]),
        ("kms:EncryptionContext:aws:s3:arn", &[]),
        ("app:email", &[]),
    ];
    for (key, expected) in cases {
        for condition in [
            format!(r#"{{"StringEquals":{{"{key}":"a"}}}}"#),
            format!(r#"{{"StringLike":{{"s3:prefix":["${{{key}, 'a'}}","${{{key}}}/*"]}}}}"#),
        ] {
            assert_eq!(codes(PolicyKind::Identity, "s3:*", &condition), expected, "{condition}");
        }
    }
}

#[test]
fn only_the_exchange_of_a_token_sees_every_claim() {
    let condition = r#"{"StringEquals":{"idp.example.com:team":"a"}}"#;
    for (kind, action, is_visible) in [
        (PolicyKind::Trust, "sts:AssumeRoleWithWebIdentity", true),
        (PolicyKind::Trust, "sts:TagSession", true),
        (PolicyKind::Trust, "sts:AssumeRole", false),
        (PolicyKind::ResourceControl, "sts:AssumeRoleWithWebIdentity", true),
        (PolicyKind::ResourceControl, "s3:*", false),
        (PolicyKind::Resource, "s3:*", false),
        (PolicyKind::Boundary, "s3:*", false),
        (PolicyKind::Session, "s3:*", false),
        (PolicyKind::ServiceControl, "sts:*", false),
    ] {
        assert_eq!(codes(kind, action, condition).is_empty(), is_visible, "{kind:?} {action}");
    }
}

#[test]
fn a_test_for_presence_does_not_depend_on_the_value() {
    let condition = r#"{"Null":{"idp.example.com:email":"true"}}"#;
    assert_eq!(codes(PolicyKind::Trust, "sts:AssumeRoleWithWebIdentity", condition), []);
}

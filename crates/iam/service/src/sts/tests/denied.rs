//! Tests the contents of denials and who can decode them.

use super::*;

#[test]
fn only_same_account_decodes_denial() {
    let mut fixture = Fixture::new();
    let deny = concat!(
        r#"{"Version":"2012-10-17","Statement":{"Sid":"NoRoles","Effect":"Deny","Action":"iam:*","#,
        r#""Resource":"*"}}"#,
    );
    fixture.grant(EntityKind::User, "ada", deny);
    let mut ada = fixture.ada();
    ada.context.insert("aws:TagKeys", Value::Many(vec!["a".into(), "b".into()]));
    let role = "arn:aws:iam::123456789012:role/*";
    let denied = check(&ada, "iam:ListRoles", role).unwrap_err();
    let encoded = denied.denial.unwrap().encode(&key(), [3; 12]).unwrap();
    let own = AccountId::from_u64(ACCOUNT).unwrap();
    let message = crate::decode_authorization_message(&key(), own, &encoded).unwrap();
    let decoded: serde_json::Value = serde_json::from_str(&message).unwrap();
    assert_eq!((&decoded["allowed"], &decoded["explicitDeny"]), (&false.into(), &true.into()));
    assert_eq!(decoded["matchedStatements"]["items"][0]["statementId"], "NoRoles");
    assert_eq!(decoded["context"]["principal"]["id"], "AIDAADA");
    assert_eq!(decoded["context"]["action"], "iam:ListRoles");
    assert_eq!(decoded["context"]["resource"], role);
    let condition = &decoded["context"]["conditions"]["items"][0];
    assert_eq!(
        (&condition["key"], &condition["values"]["items"][1]["value"]),
        (&"aws:tagkeys".into(), &"b".into())
    );
    let other = AccountId::from_u64(1).unwrap();
    assert!(crate::decode_authorization_message(&key(), other, &encoded).is_err());
    let mut forged = encoded.into_bytes();
    forged[40] ^= 1;
    let forged = String::from_utf8(forged).unwrap();
    assert!(crate::decode_authorization_message(&key(), own, &forged).is_err());
    // A denial by the trust policy also has details.
    fixture.grant(EntityKind::User, "ada", &allow(r#""s3:*""#));
    assert!(fixture.assume(&fixture.ada(), &worker()).unwrap_err().denial.is_some());
}

#[test]
fn root_user_and_its_session_cannot_assume_roles() {
    let fixture = Fixture::new();
    let (root, ada) = (fixture.as_root(), fixture.ada());
    let error = fixture.assume(&root, &worker()).unwrap_err();
    assert_eq!(error.reason, Reason::AccessDenied);
    assert_eq!(error.message, "Roles may not be assumed by root accounts.");
    let session =
        fixture.caller_for_token(&fixture.session_token(&root, 900, None).unwrap().token, NOW);
    assert_eq!(fixture.assume(&session, &worker()).unwrap_err().message, error.message);
    assert!(fixture.assume(&ada, &worker()).is_ok(), "a regular user can assume the role");
}

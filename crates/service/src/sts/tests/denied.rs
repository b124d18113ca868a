//! Refusals: what they say, and to whom.

use super::*;

#[test]
fn a_denial_is_read_by_its_own_account_alone() {
    let mut rig = Rig::new();
    let deny = r#"{"Version":"2012-10-17","Statement":{"Sid":"NoRoles","Effect":"Deny","Action":"iam:*","Resource":"*"}}"#;
    rig.grant(EntityKind::User, "ada", deny);
    let mut ada = rig.ada();
    ada.context.insert("aws:TagKeys", Value::Many(vec!["a".into(), "b".into()]));
    let role = "arn:aws:iam::123456789012:role/*";
    let denied = check(&ada, "iam:ListRoles", role).unwrap_err();
    let encoded = denied.denial.unwrap().encode(&key(), [3; 12]).unwrap();
    let own = AccountId::from_u64(ACCOUNT).unwrap();
    let message = crate::decode_authorization_message(&key(), own, &encoded).unwrap();
    let read: serde_json::Value = serde_json::from_str(&message).unwrap();
    assert_eq!((&read["allowed"], &read["explicitDeny"]), (&false.into(), &true.into()));
    assert_eq!(read["matchedStatements"]["items"][0]["statementId"], "NoRoles");
    assert_eq!(read["context"]["principal"]["id"], "AIDAADA");
    assert_eq!(read["context"]["action"], "iam:ListRoles");
    assert_eq!(read["context"]["resource"], role);
    let condition = &read["context"]["conditions"]["items"][0];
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
    // The trust policy's refusal has one too.
    rig.grant(EntityKind::User, "ada", &allow(r#""s3:*""#));
    assert!(rig.assume(&rig.ada(), &worker()).unwrap_err().denial.is_some());
}

#[test]
fn a_root_user_takes_on_no_role_nor_does_its_session() {
    let rig = Rig::new();
    let (root, ada) = (rig.as_root(), rig.ada());
    let refused = rig.assume(&root, &worker()).unwrap_err();
    assert_eq!(refused.reason, Reason::AccessDenied);
    assert_eq!(refused.message, "Roles may not be assumed by root accounts.");
    let session = rig.holder(&rig.begin(&root, 900, None).unwrap().token, NOW);
    assert_eq!(rig.assume(&session, &worker()).unwrap_err().message, refused.message);
    assert!(rig.assume(&ada, &worker()).is_ok(), "what a user of the account may");
}

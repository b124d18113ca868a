//! What a caller learns of himself and of others, and what is refused rather than denied for ever.

use super::*;
use crate::contain::tests::{ACCOUNT, ADA, BOB, NOW, Rig};

fn ask(rig: &Rig, user: &str, principal: &str, resource: &str) -> Result<Answered, ServiceError> {
    let caller = rig.caller(ACCOUNT, user);
    let (action, context) = ("s3:GetObject", Context::default());
    let question = Question { principal, shown: None, action, resource, context };
    decide(
        &rig.view,
        &caller,
        insight(&caller, Budget::UNLIMITED)?,
        &question,
        NOW,
        Budget::UNLIMITED,
    )
}

const OBJECT: &str = "arn:aws:s3:::bucket/key";

#[test]
fn who_may_not_ask_learns_yes_or_no_about_himself_and_nothing_of_others() {
    let mut rig = Rig::new();
    let no = ask(&rig, "bob", "", OBJECT).unwrap();
    assert_eq!((no.decision.effect, no.decision.policy_type), (Effect::ImplicitDeny, None));
    let sentence = no.sentence.unwrap();
    assert!(sentence.ends_with("s3:GetObject on resource: arn:aws:s3:::bucket/key"), "{sentence}");
    assert_eq!(ask(&rig, "bob", ADA, OBJECT).unwrap_err().reason, Reason::AccessDenied);

    let statement = |effect: &str, action: &str| {
        format!(r#"{{"Effect":"{effect}","Action":"{action}","Resource":"*"}}"#)
    };
    let policy = |rig: &mut Rig, statements: &[String]| {
        let statements = statements.join(",");
        rig.inline("bob", &format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#));
    };
    policy(&mut rig, &[statement("Allow", "s3:*")]);
    let yes = ask(&rig, "bob", BOB, OBJECT).unwrap();
    assert_eq!((yes.decision.effect, yes.decision.statements.len()), (Effect::Allow, 0));
    policy(&mut rig, &[statement("Deny", "s3:*")]);
    let no = ask(&rig, "bob", BOB, OBJECT).unwrap();
    assert_eq!((no.decision.effect, no.decision.statements.len()), (Effect::ImplicitDeny, 0));
    policy(&mut rig, &[statement("Deny", "s3:*"), statement("Allow", "tidegate:Authorize")]);
    let why = ask(&rig, "bob", BOB, OBJECT).unwrap();
    assert_eq!((why.decision.effect, why.decision.statements.len()), (Effect::ExplicitDeny, 1));
    policy(&mut rig, &[statement("Deny", "tidegate:Authorize")]);
    assert_eq!(ask(&rig, "bob", BOB, OBJECT).unwrap_err().reason, Reason::AccessDenied);
}

#[test]
fn a_resource_that_no_policy_can_name_is_refused_with_the_name_to_write() {
    let rig = Rig::new();
    let refused = ask(&rig, "ada", "", "order/17").unwrap_err();
    assert_eq!(refused.reason, Reason::ValidationError);
    assert!(refused.message.contains("`arn:aws:s3:::order/17`"), "{refused}");
    for resource in ["", "arn:order/17", "arn:aws:s3"] {
        assert!(ask(&rig, "ada", "", resource).is_err(), "{resource}");
    }
    for resource in ["*", OBJECT, "arn:aws:shop::123456789012:order/17"] {
        assert_eq!(ask(&rig, "ada", "", resource).unwrap().decision.effect, Effect::Allow);
    }
}

#[test]
fn somebody_unknown_may_not_have_arrived_yet() {
    let rig = Rig::new();
    let unknown = ask(&rig, "ada", "arn:aws:iam::123456789012:user/eve", OBJECT).unwrap_err();
    assert!(unknown.reason == Reason::NoSuchEntity && unknown.retryable());
    assert!(!ask(&rig, "ada", "eve", OBJECT).unwrap_err().retryable());
}

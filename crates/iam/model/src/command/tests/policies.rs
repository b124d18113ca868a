//! Tests for policy validation. Requests are held to AWS's rules, while `apply` accepts anything
//! that parses.

use super::{node_local::with_ada, *};
use crate::check_documents;

/// A policy that AWS accepts.
const WITH_ID: &str = r#"{"Version":"2012-10-17","Id":"x",
    "Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
/// A policy that AWS rejects and the parser accepts.
const WILDCARD_SERVICE: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*:Get*","Resource":"*"}}"#;

fn create(name: &str, document: &str) -> Command {
    let (name, document) = (name.to_owned(), document.to_owned());
    Command::CreatePolicy(CreatePolicy { name, document, ..CreatePolicy::default() })
}

#[test]
fn apply_accepts_what_the_parser_accepts() {
    let mut world = World::new();
    world.root(create("id", WITH_ID)).unwrap();
    world.root(create("any", WILDCARD_SERVICE)).unwrap();
    world.assert_replay_matches();
}

#[test]
fn apply_compares_conditions_as_aws_does() {
    let (mut world, ada) = with_ada();
    let short = POLICY.replace(
        r#""Resource":"*""#,
        r#""Resource":"*","Condition":{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam"}}"#,
    );
    let put = PutInline::new(EntityKind::User, "ada".to_owned(), "all".to_owned(), short);
    world.root(Command::PutInline(put)).unwrap();
    world.apply_as(ada, "", create_user("last")).unwrap();
}

#[test]
fn requests_accept_only_policies_valid_in_aws() {
    let inline = |document: &str| {
        let document = document.to_owned();
        Command::PutInline(PutInline::new(EntityKind::User, String::new(), String::new(), document))
    };
    let role = |trust_policy: &str| {
        let trust_policy = trust_policy.to_owned();
        Command::CreateRole(CreateRole { trust_policy, ..CreateRole::default() })
    };
    let old = POLICY.replace("2012-10-17", "2008-10-17");
    let any = TRUST.replace("sts:AssumeRole", "*");
    for (command, expected) in [
        (create("p", POLICY), None),
        (create("p", WITH_ID), None),
        (create("p", &old), Some("Policy document must be version 2012-10-17 or greater.")),
        (inline(&old), None),
        (inline(""), None),
        (inline(WILDCARD_SERVICE), Some("Action vendors (e.g., aws, ec2, etc.) must not")),
        (role(TRUST), None),
        (role(&any), Some("AssumeRole policy may only specify STS AssumeRole actions.")),
    ] {
        let rejection = check_documents(&command).err();
        let starts_with =
            |start: &str| rejection.as_ref().is_some_and(|r| r.message.starts_with(start));
        assert!(expected.map_or(rejection.is_none(), starts_with), "{command:?}: {rejection:?}");
    }
}

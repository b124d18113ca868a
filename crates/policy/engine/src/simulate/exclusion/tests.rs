//! Tests of policy exclusions.

use std::sync::Arc;

use super::*;
use crate::{Arn, CompiledPolicy, PolicyDocument, PolicyKind};

fn policy(source: PolicySource) -> Arc<CompiledPolicy> {
    let text = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
    let document = PolicyDocument::parse(text, PolicyKind::Identity).unwrap();
    Arc::new(CompiledPolicy::compile(source, &document))
}

fn arn(text: &str) -> Arn {
    Arn::parse(text).unwrap()
}

const AWS: &str = "arn:aws:iam::aws:policy/ReadOnlyAccess";
const OWN: &str = "arn:aws:iam::123456789012:policy/own";

fn set() -> PolicySet {
    let name = || "p".into();
    let scp = |id: &str| policy(PolicySource::ServiceControl(id.into()));
    PolicySet {
        identity: vec![
            policy(PolicySource::Managed(arn(AWS))),
            policy(PolicySource::Managed(arn(OWN))),
            policy(PolicySource::UserInline { user: "ada".into(), name: name() }),
            policy(PolicySource::GroupInline { group: "ada".into(), name: name() }),
        ],
        boundary: Some(policy(PolicySource::Boundary(arn(OWN)))),
        service_control: vec![vec![scp("p-full"), scp("p-some")], vec![scp("p-last")]],
        resource_control: vec![vec![policy(PolicySource::ResourceControl("p-rcp".into()))]],
        ..PolicySet::default()
    }
}

/// Returns the sources of the policies that remain.
fn remaining(item: &PolicyExclusion) -> Vec<String> {
    let mut set = set();
    apply(&mut set, std::slice::from_ref(item)).unwrap();
    let all = set.identity.iter().chain(&set.boundary);
    let all = all.chain(set.service_control.iter().flatten());
    all.chain(set.resource_control.iter().flatten()).map(|p| p.source().to_string()).collect()
}

fn check(item: &PolicyExclusion, excluded: &[usize]) {
    let all = [
        AWS,
        OWN,
        "user/ada/p",
        "group/ada/p",
        OWN,
        "service-control/p-full",
        "service-control/p-some",
        "service-control/p-last",
        "resource-control/p-rcp",
    ];
    let expected = all.iter().enumerate().filter(|(n, _)| !excluded.contains(n));
    let expected: Vec<_> = expected.map(|(_, name)| (*name).to_owned()).collect();
    assert_eq!(remaining(item), expected, "{item:?}");
}

fn by_type(text: &str) -> PolicyExclusion {
    PolicyExclusion { policy_type: Some(text.to_owned()), ..PolicyExclusion::default() }
}

fn by_arn(text: &str) -> PolicyExclusion {
    PolicyExclusion { policy_arn: Some(text.to_owned()), ..PolicyExclusion::default() }
}

fn by_inline_name(kind: &str, owner: &str, name: &str) -> PolicyExclusion {
    let by_inline_name = InlinePolicyIdentifier {
        policy_name: name.to_owned(),
        attachment_type: kind.to_owned(),
        attachment_name: owner.to_owned(),
    };
    PolicyExclusion { inline_policy_identifier: Some(by_inline_name), ..PolicyExclusion::default() }
}

#[test]
fn excludes_by_type_arn_and_name() {
    check(&by_type("aws-managed"), &[0]);
    check(&by_type("user-managed"), &[1]);
    check(&by_type("inline"), &[2, 3]);
    check(&by_type("permission-boundary"), &[4]);
    check(&by_type("scp"), &[5, 6, 7]);
    check(&by_type("rcp"), &[8]);
    check(&by_arn(AWS), &[0]);
    check(&by_arn(OWN), &[1, 4]);
    check(&by_arn("p-some"), &[6]);
    check(&by_arn("p-unknown"), &[]);
    check(&by_inline_name("user", "ada", "p"), &[2]);
    check(&by_inline_name("group", "ada", "p"), &[3]);
    check(&by_inline_name("role", "ada", "p"), &[]);
    check(&by_inline_name("user", "ada", "q"), &[]);
}

#[test]
fn drops_fully_excluded_level() {
    let mut set = set();
    apply(&mut set, &[by_arn("p-last")]).unwrap();
    assert_eq!(set.service_control.len(), 1);
}

#[test]
fn rejects_invalid_exclusions() {
    let both = PolicyExclusion { policy_arn: Some(AWS.to_owned()), ..by_type("inline") };
    for invalid in
        [PolicyExclusion::default(), both, by_type("managed"), by_inline_name("team", "ada", "p")]
    {
        let list = [by_type("scp"), invalid];
        assert_eq!(apply(&mut set(), &list), Err(SimulationError::Exclusion(2)));
    }
    let many = vec![by_type("scp"); 257];
    assert!(matches!(apply(&mut set(), &many), Err(SimulationError::TooMany { found: 257, .. })));
}

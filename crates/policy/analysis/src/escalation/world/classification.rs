//! The actions that manage identities but are not steps, from `data/identity-actions.yaml`.

use serde::{Deserialize, Serialize};
use tidegate_policy::{
    catalog::{self, AccessLevel},
    wildcard_matches,
};

/// The services whose actions are all classified.
const SERVICES: [&str; 7] =
    ["iam", "sts", "organizations", "sso", "sso-directory", "identitystore", "tidegate"];

/// The accounts in which an action may lead further than the steps do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reach {
    Harmless,
    /// Those in which other names would open a path.
    Names,
    /// Those whose policies test the tags of identity providers.
    ProviderTags,
    Management,
    /// The management account, and the delegated administrator for IAM.
    RootAccess,
    /// The management account, and the delegated administrator for IAM Identity Center.
    IdentityCenter,
    /// The management account, and those that administer stack sets.
    StackSets,
    /// Those whose SCPs or RCPs block a step or the goal.
    Member,
    /// The account of a Tidegate cluster's operator.
    Operator,
    Everywhere,
}

/// Actions with the same effect.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ActionClass {
    pub(crate) reach: Reach,
    /// A verb phrase that can follow "which".
    pub(crate) reason: String,
    /// Names and patterns.
    #[serde(rename = "actions")]
    patterns: Vec<String>,
    /// The actions that match `patterns` and no earlier class.
    #[serde(skip)]
    pub(crate) members: Vec<String>,
}

/// Returns the classes that are not harmless. The last one has the actions that are not listed.
#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
pub(super) fn classify(is_step: impl Fn(&str) -> bool) -> Vec<ActionClass> {
    let mut classes: Vec<ActionClass> =
        tidegate_yaml::from_str(include_str!("../../../data/identity-actions.yaml"))
            .expect("identity-actions.yaml is valid");
    let all = SERVICES.into_iter().filter_map(catalog::service).flat_map(catalog::Service::actions);
    let writes = all.filter(|a| !matches!(a.access_level, AccessLevel::List | AccessLevel::Read));
    let mut rest: Vec<_> = writes.map(ToString::to_string).filter(|name| !is_step(name)).collect();
    for ActionClass { patterns, members, .. } in &mut classes {
        for pattern in patterns.iter().map(String::as_str) {
            if pattern.contains('*') {
                members.extend(rest.extract_if(.., |name| wildcard_matches(pattern, name)));
            } else {
                rest.retain(|name| name != pattern);
                members.push(pattern.to_owned());
            }
        }
    }
    classes.retain(|class| class.reach != Reach::Harmless);
    classes.push(ActionClass {
        reach: Reach::Everywhere,
        reason: "may change permissions".to_owned(),
        patterns: Vec::new(),
        members: rest,
    });
    classes
}

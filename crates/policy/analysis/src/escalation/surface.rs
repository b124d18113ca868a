//! The attack surface of a goal: the statements that all escalation paths consist of (ADR 48).
//!
//! An identity is *privileged* if it meets the goal, may be able to reach it, or is part of a path.
//! The form does not depend on the order, the `Sid` or the location of a statement.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::world::Reach;

mod rule;

pub(crate) use rule::{Rule, Rules, merge};

/// An action that only a grant of every service allows.
pub(super) const UNLISTED_ACTION: &str = "any:thing";

/// The privileged identities, with the statements that decide who can become them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AttackSurface {
    /// Users, roles, groups and policies by ARN. A stored policy version has its ID appended.
    pub(super) identities: BTreeMap<String, Privileged>,
    /// The organization's policies, by account ID.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) guardrails: BTreeMap<String, Guardrails>,
    /// The classes of calls that count although they are not steps, by account ID.
    pub(super) other_calls: BTreeMap<String, Vec<Reach>>,
    /// The reason why some identities may be missing.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) incomplete: Option<String>,
}

/// A privileged identity's relation to the goal, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Standing {
    /// It has no path, but a principal that has one can use its permissions.
    #[default]
    Indirect,
    /// It has no path in the input, but may reach a role in an account that was not read.
    Unexamined,
    Unknown,
    Possible,
    Conditional,
    Certain,
}

/// One privileged identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Privileged {
    pub(super) access: Standing,
    /// One of the principals that can use an indirect identity.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) used_by: Option<String>,
    /// Whether it meets the goal without a step.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) already: bool,
    /// Whether its paths end only at administrators with exceptions.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) limited: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) exceptions: BTreeSet<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) trust: Rules,
    /// The allows that bear on a step or on the goal, and all denies.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) permissions: Rules,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) boundary: Option<Rules>,
    /// The values of [`AttackSurface::tested_attributes`].
    #[serde(skip_serializing_if = "is_default")]
    pub(super) attributes: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) instance_profile: bool,
    /// The ARNs of the workloads that are known to run as this role.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) workloads: BTreeSet<String>,
    /// The reasons why some of its policies are missing.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) unreadable: BTreeSet<String>,
}

/// The organization's policies for one account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Guardrails {
    /// The statements of each level.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) scps: BTreeSet<Rules>,
    /// The denies of all levels.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) rcps: Rules,
    /// A checksum that replaces policies which the caller may not read.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) hidden: Option<u16>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl AttackSurface {
    /// Returns `true` if the statements of a user or role are recorded.
    pub fn contains(&self, arn: &str) -> bool {
        self.identities.contains_key(arn)
    }

    /// Removes the identities that are recorded only because they may reach an unread account.
    pub(crate) fn within_input(mut self) -> Self {
        self.identities.retain(|_, one| one.access != Standing::Unexamined);
        self
    }

    /// Returns `true` if the text of SCPs and RCPs was withheld.
    pub fn has_hidden_guardrails(&self) -> bool {
        self.guardrails.values().any(|guardrails| guardrails.hidden.is_some())
    }

    /// Returns the attributes of identities that some statement depends on, such as `tag/team`.
    pub(super) fn tested_attributes(&self) -> BTreeSet<String> {
        let own = self.identities.values();
        let own = own.flat_map(|one| one.boundary.iter().chain([&one.trust, &one.permissions]));
        let shared = self.guardrails.values().flat_map(|one| one.scps.iter().chain([&one.rcps]));
        let keys: BTreeSet<_> = own.chain(shared).flatten().flat_map(Rule::keys).collect();
        let attribute = |key: &str| {
            let key = key.to_lowercase();
            let name = key.strip_prefix("aws:").or_else(|| key.strip_prefix("iam:"))?;
            Some(name.trim_start_matches("principal").trim_start_matches("resource").to_owned())
        };
        keys.into_iter().filter_map(attribute).collect()
    }
}

impl Privileged {
    /// Returns `true` if it meets the goal without a step or a condition.
    pub(super) fn has_goal(&self) -> bool {
        self.already && self.access == Standing::Certain
    }

    /// Iterates over the principals that its trust policy allows, with `*` for any.
    pub(super) fn trusted(&self) -> impl Iterator<Item = &str> {
        self.trust.iter().filter(|rule| rule.is_allow()).flat_map(Rule::principals)
    }
}

//! The attack surface of a goal: the statements that all escalation paths consist of (ADR 48).
//!
//! An identity is *privileged* if it meets the goal, may be able to reach it, or is part of a path.
//! The form does not depend on the order, the `Sid` or the location of a statement.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_base::AccountId;
use tidegate_policy::global_keys;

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
    pub(super) identities: BTreeMap<String, PrivilegedIdentity>,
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
pub(super) enum PathStatus {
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
pub(super) struct PrivilegedIdentity {
    pub(super) access: PathStatus,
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
    /// The exceptions of the administrator at the end of its path.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) path_exceptions: BTreeSet<String>,
    /// The actions of the service steps that it can take together with other identities.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) shared_actions: BTreeSet<String>,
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
        self.identities.retain(|_, identity| identity.access != PathStatus::Unexamined);
        self
    }

    /// Returns `true` if the text of SCPs and RCPs was withheld.
    pub fn has_hidden_guardrails(&self) -> bool {
        self.guardrails.values().any(|guardrails| guardrails.hidden.is_some())
    }

    /// Returns the organization's policies for the account in `arn`.
    pub(super) fn guardrails_of(&self, arn: &str) -> &Guardrails {
        static NONE: Guardrails =
            Guardrails { scps: BTreeSet::new(), rcps: Rules::new(), hidden: None };
        AccountId::digits_in_arn(arn).and_then(|id| self.guardrails.get(id)).unwrap_or(&NONE)
    }

    /// Returns the attributes of identities that some statement depends on, such as `tag/team`.
    pub(super) fn tested_attributes(&self) -> BTreeSet<String> {
        let mut lists: Vec<&Rules> = Vec::new();
        for identity in self.identities.values() {
            lists.extend([&identity.trust, &identity.permissions]);
            lists.extend(&identity.boundary);
        }
        for guardrails in self.guardrails.values() {
            lists.extend(&guardrails.scps);
            lists.push(&guardrails.rcps);
        }
        let keys: BTreeSet<_> = lists.into_iter().flatten().flat_map(Rule::keys).collect();
        keys.into_iter().filter_map(attribute_name).collect()
    }
}

/// Returns the attribute that a condition key reads, whether from the caller or from the resource.
/// For example, `aws:PrincipalTag/team` and `iam:ResourceTag/team` both read `tag/team`.
fn attribute_name(key: &str) -> Option<String> {
    let (service, name) = key.split_once(':')?;
    if !global_keys::has_aws_prefix(key) && !service.eq_ignore_ascii_case("iam") {
        return None;
    }
    let name = name.to_lowercase();
    Some(name.trim_start_matches("principal").trim_start_matches("resource").to_owned())
}

impl PrivilegedIdentity {
    /// Returns `true` if it meets the goal without a step or a condition.
    pub(super) fn has_goal(&self) -> bool {
        self.already && self.access == PathStatus::Certain
    }

    /// Returns `true` if it has a path with steps, but only to an administrator with exceptions.
    pub(super) fn has_limited_path(&self) -> bool {
        self.limited && !self.already
    }

    /// Returns `false` if its trust policy names no principal of the account with this ID.
    pub(super) fn may_trust(&self, account: &str) -> bool {
        self.trusted().any(|name| {
            // A unique ID, such as `AROA...`, does not show its account.
            name == "*" || name.starts_with('A') || name.split(':').any(|field| field == account)
        })
    }

    /// Iterates over the principals that its trust policy allows, with `*` for any.
    pub(super) fn trusted(&self) -> impl Iterator<Item = &str> {
        self.trust.iter().filter(|rule| rule.is_allow()).flat_map(Rule::principals)
    }
}

//! The goal and the options of a search.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_policy::{Context, global_keys};

/// Where a path ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// An identity that has every permission that its account's SCPs leave open, possibly with
    /// [exceptions](super::Path::exceptions).
    Administrator,
    /// An identity that is allowed some request that matches both patterns.
    Access { action: String, resource: String },
    /// Any of the users and roles with these ARNs, other than the starting principal. A group's
    /// ARN stands for its members, including a starting user that is or becomes one.
    Principals(BTreeSet<String>),
}

/// The goal, scope and limits of a search.
#[derive(Clone, Debug)]
pub struct Options {
    pub goal: Goal,
    /// The account in which the goal must be reached. `None` means any account.
    pub account: Option<AccountId>,
    /// The principals to start from, as in [`super::Finding::principal`]. Empty means all.
    pub principals: BTreeSet<String>,
    /// Whether assuming a role is the only step.
    pub roles_only: bool,
    /// Whether the report must not contain text from SCPs and RCPs.
    pub hide_guardrails: bool,
    /// Whether to fill in [`super::Report::surface`], which needs a search from all principals.
    pub include_surface: bool,
    pub now: UnixMillis,
    /// The value of `aws:RequestedRegion` for IAM, and the first one tried for other services.
    pub region: String,
    /// The work allowed for each phase of one principal's search, in policy evaluations.
    pub work_limit: usize,
}

impl Options {
    /// Returns the options for a search from all principals, with all steps.
    pub fn new(goal: Goal, now: UnixMillis) -> Self {
        Self {
            goal,
            account: None,
            principals: BTreeSet::new(),
            roles_only: false,
            hide_guardrails: false,
            include_surface: false,
            now,
            region: "us-east-1".to_owned(),
            work_limit: 1_000_000,
        }
    }

    pub(super) fn includes(&self, principal: &str) -> bool {
        self.principals.is_empty() || self.principals.contains(principal)
    }

    /// Returns the context in which a certain step is allowed: a direct request over TLS, from an
    /// address that policies have no reason to list (RFC 2544).
    pub fn request_context(&self) -> Context {
        Context::default()
            .with(global_keys::CURRENT_TIME, self.now.to_string())
            .with(global_keys::EPOCH_TIME, (self.now.0 / 1_000).to_string())
            .with(global_keys::REQUESTED_REGION, self.region.as_str())
            .with(global_keys::SECURE_TRANSPORT, true)
            .with(global_keys::SOURCE_IP, "198.18.0.1")
            .with(global_keys::VIA_AWS_SERVICE, false)
    }
}

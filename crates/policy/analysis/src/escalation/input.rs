//! The accounts to search, and what to search for.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_policy::{Context, Organization};

use crate::reachability::{AccountDetails, PolicyLevels, Tag};

/// The accounts to search. See also [`crate::export::OrganizationExport::escalation_input`].
#[derive(Clone, Debug, Default)]
pub struct Input {
    pub accounts: Vec<AccountInput>,
    /// The organization's accounts whose users and roles are unknown, with the reason.
    pub unread: BTreeMap<AccountId, String>,
}

impl From<AccountInput> for Input {
    fn from(account: AccountInput) -> Self {
        Self { accounts: vec![account], unread: BTreeMap::new() }
    }
}

/// One account's IAM configuration, and the organization policies in effect for it.
#[derive(Clone, Debug)]
pub struct AccountInput {
    pub id: AccountId,
    /// The partition of its ARNs, such as `aws`.
    pub partition: String,
    pub details: AccountDetails,
    pub organization: Option<Arc<Organization>>,
    pub service_control: PolicyLevels,
    pub resource_control: PolicyLevels,
    /// Whether the account is known to be its organization's management account.
    pub is_management: bool,
    /// `None` for an export. Steps that depend on these facts are then conditional.
    pub facts: Option<Facts>,
}

impl AccountInput {
    /// Describes an exported account that is in no organization.
    pub fn new(id: AccountId, details: AccountDetails) -> Self {
        Self {
            id,
            partition: details.partition().to_owned(),
            details,
            organization: None,
            service_control: Vec::new(),
            resource_control: Vec::new(),
            is_management: false,
            facts: None,
        }
    }
}

/// Facts about a live account that are not in its authorization details.
#[derive(Clone, Debug, Default, Hash)]
pub struct Facts {
    /// Credentials by user ARN. A user that is not listed has none.
    pub users: BTreeMap<String, UserFacts>,
    /// The ARNs of the OIDC and SAML providers.
    pub providers: BTreeSet<String>,
    /// The tags of managed policies and providers, by ARN.
    pub tags: BTreeMap<String, Vec<Tag>>,
    /// The ARNs of disabled or quarantined users and roles. Becoming one of them is conditional.
    pub disabled: BTreeSet<String>,
    /// Whether the account is that of the cluster's operator.
    pub is_operator: bool,
    /// Whether the account is its organization's delegated administrator for IAM.
    pub is_iam_delegate: bool,
}

/// A user's credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct UserFacts {
    /// The number of access keys, including inactive ones.
    pub access_keys: usize,
    pub has_password: bool,
    pub has_mfa: bool,
    /// Whether signing in requires MFA. A user without a device then enrolls one.
    pub requires_mfa: bool,
    /// Whether it is a service user that needs an exception to get a password.
    pub is_barred_from_sign_in: bool,
}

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
    /// Whether to fill in [`super::Report::ways`], which needs a search from all principals.
    pub include_ways: bool,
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
            include_ways: false,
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
            .with("aws:CurrentTime", self.now.to_string())
            .with("aws:EpochTime", (self.now.0 / 1_000).to_string())
            .with("aws:RequestedRegion", self.region.as_str())
            .with("aws:SecureTransport", true)
            .with("aws:SourceIp", "198.18.0.1")
            .with("aws:ViaAWSService", false)
    }
}

//! Quotas that an operator can raise for an account.

use prost::Message;

use crate::{
    AccountState, Key, Rejection, Reply,
    apply::{ApplyContext, ApplyResult},
    record::RaisedQuota,
};

/// An adjustable quota, from the AWS page "IAM and AWS STS quotas" (2026).
///
/// `apply` depends on these values, so changing one requires a new apply version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The name shown in `LimitExceeded` errors.
    pub name: &'static str,
    /// The value for a new account.
    pub default: usize,
    /// The largest value that an operator can set.
    pub max: usize,
}

impl Quota {
    /// Users per account. Not adjustable in AWS.
    pub const USERS: Self = Self::new("UsersPerAccount", crate::USERS_MAX, 2_000_000);
    /// IAM groups per account. AWS allows up to 500.
    pub const GROUPS: Self = Self::new("GroupsPerAccount", 300, 10_000);
    /// Roles per account.
    pub const ROLES: Self = Self::new("RolesPerAccount", 1_000, 10_000);
    /// Customer managed policies per account. AWS allows up to 10,000.
    pub const POLICIES: Self = Self::new("PoliciesPerAccount", 1_500, 2_000_000);
    /// Instance profiles per account.
    pub const INSTANCE_PROFILES: Self = Self::new("InstanceProfilesPerAccount", 1_000, 10_000);
    /// OIDC providers per account.
    pub const OIDC_PROVIDERS: Self = Self::new("OpenIdConnectProvidersPerAccount", 100, 700);
    /// Server certificates per account.
    pub const SERVER_CERTIFICATES: Self = Self::new("ServerCertificatesPerAccount", 20, 1_000);
    /// Managed policies attached to one user.
    pub const POLICIES_PER_USER: Self = Self::new("PoliciesPerUser", 10, 20);
    /// Managed policies attached to one IAM group. AWS lists this quota but does not raise it.
    pub const POLICIES_PER_GROUP: Self = Self::new("PoliciesPerGroup", 10, 10);
    /// Managed policies attached to one role.
    pub const POLICIES_PER_ROLE: Self = Self::new("PoliciesPerRole", 10, 25);
    /// Size of a trust policy in characters, excluding whitespace.
    pub const TRUST_POLICY: Self = Self::new("ACLSizePerRole", 2_048, 8_192);
    /// All adjustable quotas.
    pub const ALL: [Self; 11] = [
        Self::USERS,
        Self::GROUPS,
        Self::ROLES,
        Self::POLICIES,
        Self::INSTANCE_PROFILES,
        Self::OIDC_PROVIDERS,
        Self::SERVER_CERTIFICATES,
        Self::POLICIES_PER_USER,
        Self::POLICIES_PER_GROUP,
        Self::POLICIES_PER_ROLE,
        Self::TRUST_POLICY,
    ];

    const fn new(name: &'static str, default: usize, max: usize) -> Self {
        Self { name, default, max }
    }

    /// Returns the name and default value, in the form used by the table of resource kinds.
    pub(crate) const fn name_and_default(self) -> (&'static str, usize) {
        (self.name, self.default)
    }

    fn from_name(name: &str) -> Result<Self, Rejection> {
        Self::ALL.into_iter().find(|quota| quota.name == name).ok_or_else(|| {
            let names = Self::ALL.map(|quota| quota.name).join(", ");
            Rejection::invalid(format!("The quota must be one of {names}."))
        })
    }
}

/// Sets one quota of an account. Lowering a quota deletes nothing and only blocks further
/// additions.
///
/// An account's Raft group does not know which account is the operator's, so the proposing leader
/// checks that the caller is an operator.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SetQuota {
    /// A [`Quota::name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// A value from [`Quota::default`] to [`Quota::max`], inclusive.
    #[prost(uint32, tag = "2")]
    pub value: u32,
}

impl SetQuota {
    /// The action that the operator must be allowed on the account's root ARN.
    pub const ACTION: &str = "tidegate:SetQuota";
}

impl AccountState {
    /// Returns the effective value of a quota for this account.
    pub fn quota(&self, quota: Quota) -> usize {
        self.raised_quota(quota.name).unwrap_or(quota.default)
    }

    /// Returns the value that an operator has set, if any.
    pub(crate) fn raised_quota(&self, name: &str) -> Option<usize> {
        let raised = self.account()?.quotas.iter().find(|raised| raised.name == name)?;
        Some(raised.value as usize)
    }

    /// Returns `LimitExceeded` if `used` items leave no room for another.
    pub(crate) fn check_quota(&self, quota: Quota, used: usize) -> Result<(), Rejection> {
        let max = self.quota(quota);
        if used < max { Ok(()) } else { Err(Rejection::limit(quota.name, max)) }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn set_quota(&mut self, c: &SetQuota) -> ApplyResult {
        let Quota { name, default, max } = Quota::from_name(&c.name)?;
        let value = c.value as usize;
        if !(default..=max).contains(&value) {
            let message = format!("The quota {name} must be between {default} and {max}.");
            return Err(Rejection::invalid(message));
        }
        let missing = || Rejection::no_such("account", &self.account.id().to_string());
        let mut account = self.account.account().ok_or_else(missing)?.clone();
        account.quotas.retain(|raised| raised.name != name);
        if value > default {
            account.quotas.push(RaisedQuota { name: name.to_owned(), value: c.value });
        }
        self.changes.put(Key::Account(self.account_id), &account);
        Ok(Reply::Done(true))
    }
}

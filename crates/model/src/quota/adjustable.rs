//! Quotas that the operator raises for one account.

use prost::Message;

use crate::{
    AccountState, Key, Rejection, Reply,
    apply::{Answer, Step},
    record::RaisedQuota,
};

/// A row of AWS's table of adjustable quotas ("IAM and AWS STS quotas", 2026).
///
/// `apply` reads these numbers: changing one needs a new apply version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The name that `LimitExceeded` shows.
    pub name: &'static str,
    /// The value of a new account.
    pub default: usize,
    /// The greatest value that the operator can set.
    pub max: usize,
}

impl Quota {
    /// Users in an account. AWS does not raise it.
    pub const USERS: Self = Self::new("UsersPerAccount", crate::USERS_MAX, 10_000);
    /// Groups in an account. AWS raises it to 500.
    pub const GROUPS: Self = Self::new("GroupsPerAccount", 300, 10_000);
    /// Roles in an account.
    pub const ROLES: Self = Self::new("RolesPerAccount", 1_000, 10_000);
    /// Customer managed policies in an account.
    pub const POLICIES: Self = Self::new("PoliciesPerAccount", 1_500, 10_000);
    /// Instance profiles in an account.
    pub const INSTANCE_PROFILES: Self = Self::new("InstanceProfilesPerAccount", 1_000, 10_000);
    /// OIDC providers in an account.
    pub const OIDC_PROVIDERS: Self = Self::new("OpenIdConnectProvidersPerAccount", 100, 700);
    /// Server certificates in an account.
    pub const SERVER_CERTIFICATES: Self = Self::new("ServerCertificatesPerAccount", 20, 1_000);
    /// Managed policies attached to one user.
    pub const POLICIES_PER_USER: Self = Self::new("PoliciesPerUser", 10, 20);
    /// Managed policies attached to one group. AWS lists this quota but does not raise it.
    pub const POLICIES_PER_GROUP: Self = Self::new("PoliciesPerGroup", 10, 10);
    /// Managed policies attached to one role.
    pub const POLICIES_PER_ROLE: Self = Self::new("PoliciesPerRole", 10, 25);
    /// Characters of a trust policy, white space not counted.
    pub const TRUST_POLICY: Self = Self::new("ACLSizePerRole", 2_048, 8_192);
    /// The whole table.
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

    /// The name and the default, as the table of resource kinds holds them.
    pub(crate) const fn row(self) -> (&'static str, usize) {
        (self.name, self.default)
    }

    fn named(name: &str) -> Result<Self, Rejection> {
        Self::ALL.into_iter().find(|quota| quota.name == name).ok_or_else(|| {
            let names = Self::ALL.map(|quota| quota.name).join(", ");
            Rejection::invalid(format!("The quota must be one of {names}."))
        })
    }
}

/// Sets one quota of an account. A lower value deletes nothing: it only refuses additions.
///
/// An account's group does not know the operator's account. The leader that proposes this command
/// checks that the caller is an operator.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SetQuota {
    /// A [`Quota::name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// From [`Quota::default`] to [`Quota::max`].
    #[prost(uint32, tag = "2")]
    pub value: u32,
}

impl SetQuota {
    /// The permission that the operator needs, on the account's root ARN.
    pub const ACTION: &str = "tidegate:SetQuota";
}

impl AccountState {
    /// The value of a quota in this account.
    pub fn quota(&self, quota: Quota) -> usize {
        self.raised_quota(quota.name).unwrap_or(quota.default)
    }

    /// The value that the operator has set, if any.
    pub(crate) fn raised_quota(&self, name: &str) -> Option<usize> {
        let raised = self.account()?.quotas.iter().find(|raised| raised.name == name)?;
        Some(raised.value as usize)
    }

    /// Refuses one more item if `used` items fill the quota.
    pub(crate) fn check_room(&self, quota: Quota, used: usize) -> Result<(), Rejection> {
        let max = self.quota(quota);
        if used < max { Ok(()) } else { Err(Rejection::limit(quota.name, max)) }
    }
}

impl Step<'_> {
    pub(crate) fn set_quota(&mut self, c: &SetQuota) -> Answer {
        let Quota { name, default, max } = Quota::named(&c.name)?;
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
        self.changes.put(Key::Account(self.number), &account);
        Ok(Reply::Done(true))
    }
}

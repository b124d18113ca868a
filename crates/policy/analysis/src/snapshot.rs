//! The model of accounts that every analysis reads (ADR 47).
//!
//! An export, a policy directory and a live account all become [`AccountDetails`], which are then
//! resolved into an [`Account`]. Ambiguous input, such as a user that is listed twice, is an error.
//! A policy or group that is missing or invalid is [`Unknown`], and affects only the principals
//! that have it. [`Account::policy_set`] returns a principal's policies and guardrails.

use std::collections::BTreeMap;

use tidegate_base::AccountId;

mod account;
mod details;
mod facts;
mod json;
mod member;
mod placeholders;
mod policy;
mod resolve;
mod slot;
mod workload;

pub use account::{Account, PolicyLevels};
pub use details::{
    AccountDetails, AccountError, AttachedPolicy, BoundaryDetail, Document, EntityDetail,
    InlinePolicy, Tag, VersionDetail,
};
pub use facts::{Facts, UserFacts};
pub(crate) use json::parse_response;
pub(crate) use member::{ANY_SESSION, Attachment};
pub use member::{Group, Member};
pub use placeholders::{PlaceholderKind, Placeholders, UNKNOWN_ACCOUNT};
pub use policy::{StoredPolicy, Unknown};
pub(crate) use slot::Slot;
pub use workload::Workload;

/// One account, or the active accounts of an organization.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Each account with the SCPs and RCPs in effect for it. An unread one has only its root user.
    pub accounts: BTreeMap<AccountId, Account>,
    /// The accounts whose users and roles are unknown, with the reason.
    pub unread: BTreeMap<AccountId, String>,
}

impl Snapshot {
    /// Returns a copy with some policies replaced.
    pub(crate) fn map_policies(&self, replace: &mut slot::Replace<'_>) -> Self {
        let accounts = self.accounts.values().map(|account| account.map_policies(replace));
        Self { unread: self.unread.clone(), ..accounts.collect() }
    }
}

impl From<Account> for Snapshot {
    fn from(account: Account) -> Self {
        Self::from_iter([account])
    }
}

impl FromIterator<Account> for Snapshot {
    fn from_iter<I: IntoIterator<Item = Account>>(accounts: I) -> Self {
        let accounts = accounts.into_iter().map(|account| (account.id, account)).collect();
        Self { accounts, unread: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests;

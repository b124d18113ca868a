//! The directory's organizations.
//!
//! Records can arrive in any order, so each is stored without looking at the others. Reads resolve
//! the references, and deny access if one is dangling.

pub(crate) mod account_quota;
pub(crate) mod policies;
pub(crate) mod tree;

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use tidegate_base::AccountId;

use self::{policies::Membership, tree::OrganizationState};
use crate::{
    BadRecord, DirectoryState, Key, Rejection,
    record::organization::{Member, error::OrganizationError},
    state::decode,
};

/// All organizations, with an index of their members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Organizations {
    /// Keyed by management account.
    all: OrdMap<u64, Arc<OrganizationState>>,
    /// The management account of each member.
    managers: OrdMap<u64, u64>,
}

impl Organizations {
    /// Replaces or removes a record of the organization that `manager` manages.
    pub(super) fn set(
        &mut self,
        manager: u64,
        key: Key,
        value: Option<&Bytes>,
    ) -> Result<(), BadRecord> {
        let id = AccountId::from_u64(manager).map_err(|e| BadRecord(e.to_string()))?;
        let current = self.all.get(&manager);
        let mut state = current.map_or_else(|| OrganizationState::new(id), |s| (**s).clone());
        state.set(key, value)?;
        if state.sizes.is_empty() {
            self.all.remove(&manager);
        } else {
            self.all.insert(manager, Arc::new(state));
        }
        Ok(())
    }

    /// Replaces or removes an account's membership, which may have been in another organization.
    pub(super) fn set_member(
        &mut self,
        account: u64,
        value: Option<&Bytes>,
    ) -> Result<(), BadRecord> {
        let member = value.map(decode::<Member>).transpose()?;
        if let Some(manager) = self.managers.remove(&account) {
            self.set(manager, Key::OrganizationMember(account), None)?;
        }
        if let Some(member) = member {
            self.set(member.management_account, Key::OrganizationMember(account), value)?;
            self.managers.insert(account, member.management_account);
        }
        Ok(())
    }

    pub(crate) fn of(&self, account: u64) -> Option<&OrganizationState> {
        self.all.get(self.managers.get(&account)?).map(|state| &**state)
    }
}

impl DirectoryState {
    /// Returns what decisions need to know about a member, or `None` if the account is in no
    /// organization. The result is cached until its organization changes.
    pub fn membership(&self, account: AccountId) -> Option<Arc<Membership>> {
        Some(self.organization_of(account)?.membership(account))
    }

    /// Returns the organization that an account manages or is a member of.
    pub fn organization_of(&self, account: AccountId) -> Option<&OrganizationState> {
        self.organizations.of(account.as_u64())
    }

    /// Like [`Self::organization_of`], but fails with `AWSOrganizationsNotInUse`.
    pub fn require_organization_of(
        &self,
        account: AccountId,
    ) -> Result<&OrganizationState, Rejection> {
        Ok(self.organization_of(account).ok_or(OrganizationError::AWSOrganizationsNotInUse)?)
    }

    /// Returns all organizations, ordered by management account.
    pub fn organizations(&self) -> impl Iterator<Item = &OrganizationState> {
        self.organizations.all.values().map(|state| &**state)
    }

    /// Searches all organizations for the one with this ID.
    pub fn organization(&self, id: &str) -> Option<&OrganizationState> {
        self.organizations().find(|organization| organization.id() == id)
    }
}

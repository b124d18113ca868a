//! One organization: its units, members, tags and requests to create accounts.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use tidegate_base::AccountId;

use super::policies::{MembershipCache, StoredPolicy, full_access};
use crate::{
    BadRecord, Key, Rejection,
    record::{
        Tag,
        organization::{
            AccountCreation, ControlPolicyType, IAM_SERVICE_PRINCIPAL, Member, Organization,
            OrganizationTags, OrganizationalUnit, UNIT_DEPTH_MAX, error::OrganizationError,
        },
    },
    state::{decode, records::apply_entry},
};

/// Estimated size of a record's key and index entries, in bytes.
const RECORD_OVERHEAD_BYTES: usize = 256;

/// Returns the number of bytes that a record counts toward its organization's size.
pub(crate) fn counted_size(value: Option<&Bytes>) -> usize {
    value.map_or(0, |value| RECORD_OVERHEAD_BYTES + value.len())
}

/// A node of an organization's tree, which policies can be attached to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'a> {
    /// The root.
    Root(&'a Organization),
    /// An organizational unit.
    Unit(&'a OrganizationalUnit),
    /// A member account.
    Account(&'a Member),
}

impl<'a> Target<'a> {
    /// Returns the ID of the root, unit or account.
    pub fn id(self) -> String {
        match self {
            Self::Root(organization) => organization.root_id.clone(),
            Self::Unit(unit) => unit.id.clone(),
            Self::Account(member) => format!("{:012}", member.account),
        }
    }

    /// Returns the ID of the parent, or `None` for the root.
    pub fn parent(self) -> Option<&'a str> {
        match self {
            Self::Root(_) => None,
            Self::Unit(unit) => Some(&unit.parent),
            Self::Account(member) => Some(&member.parent),
        }
    }
}

/// An organization with everything in it. All lists are ordered by ID.
#[derive(Clone, Debug, PartialEq)]
pub struct OrganizationState {
    management_account: AccountId,
    /// Has empty IDs while the record is missing.
    record: Arc<Organization>,
    pub(crate) units: OrdMap<String, Arc<OrganizationalUnit>>,
    pub(crate) members: OrdMap<u64, Arc<Member>>,
    /// Includes AWS's two policies, which are not stored.
    pub(super) policies: OrdMap<String, Arc<StoredPolicy>>,
    tags: OrdMap<String, Arc<OrganizationTags>>,
    pub(crate) creations: OrdMap<String, Arc<AccountCreation>>,
    /// The [`counted_size`] of every record.
    pub(crate) sizes: OrdMap<Key, usize>,
    /// The sum of `sizes`.
    pub(crate) bytes: usize,
    pub(super) memberships: MembershipCache,
}

impl OrganizationState {
    pub(super) fn new(management_account: AccountId) -> Self {
        Self {
            management_account,
            record: Arc::default(),
            units: OrdMap::new(),
            members: OrdMap::new(),
            policies: OrdMap::new(),
            tags: OrdMap::new(),
            creations: OrdMap::new(),
            sizes: OrdMap::new(),
            bytes: 0,
            memberships: MembershipCache::default(),
        }
    }

    /// Replaces or removes one of the organization's records.
    pub(super) fn set(&mut self, key: Key, value: Option<&Bytes>) -> Result<(), BadRecord> {
        match key.clone() {
            Key::Organization(_) => {
                self.record = Arc::new(value.map(decode).transpose()?.unwrap_or_default());
                for policy_type in ControlPolicyType::ALL {
                    let policy = value.map(|_| full_access(&self.record, policy_type));
                    self.set_policy(policy_type.full_access_id(), policy);
                }
            }
            Key::OrganizationalUnit(_, id) => apply_entry(&mut self.units, id, value)?,
            Key::OrganizationMember(account) => apply_entry(&mut self.members, account, value)?,
            Key::ControlPolicy(_, id) => self.set_policy(&id, value.map(decode).transpose()?),
            Key::OrganizationTags(_, id) => apply_entry(&mut self.tags, id, value)?,
            Key::AccountCreation(_, id) => apply_entry(&mut self.creations, id, value)?,
            _ => return Err(BadRecord("not the key of an organization's record".to_owned())),
        }
        if !matches!(key, Key::OrganizationTags(..) | Key::AccountCreation(..)) {
            self.memberships = MembershipCache::default();
        }
        let size = counted_size(value);
        let old = if size == 0 { self.sizes.remove(&key) } else { self.sizes.insert(key, size) };
        self.bytes = self.bytes + size - old.unwrap_or(0);
        Ok(())
    }

    /// Returns the record of the organization and its root, which also builds ARNs.
    pub fn record(&self) -> &Organization {
        &self.record
    }

    /// Returns the organization's ID.
    pub fn id(&self) -> &str {
        &self.record.id
    }

    /// Returns the account that manages the organization.
    pub fn management_account(&self) -> AccountId {
        self.management_account
    }

    /// Returns `true` for the management account and the delegated administrators.
    pub fn is_readable_by(&self, account: AccountId) -> bool {
        account == self.management_account
            || self.member(account).is_some_and(|member| !member.delegations.is_empty())
    }

    /// Returns `true` if the account is a delegated administrator for this service principal.
    pub fn is_delegated_administrator(&self, account: AccountId, service: &str) -> bool {
        self.member(account).is_some_and(|m| m.delegations.iter().any(|d| d.principal == service))
    }

    /// Returns `true` for the management account and IAM's delegated administrator.
    pub fn can_manage_root_access(&self, account: AccountId) -> bool {
        account == self.management_account
            || self.is_delegated_administrator(account, IAM_SERVICE_PRINCIPAL)
    }

    /// Returns all organizational units.
    pub fn units(&self) -> impl Iterator<Item = &OrganizationalUnit> {
        self.units.values().map(|unit| &**unit)
    }

    /// Returns the unit with this ID.
    pub fn unit(&self, id: &str) -> Option<&OrganizationalUnit> {
        self.units.get(id).map(|unit| &**unit)
    }

    /// Like [`Self::unit`], but fails with `OrganizationalUnitNotFound`.
    pub fn require_unit(&self, id: &str) -> Result<&OrganizationalUnit, Rejection> {
        Ok(self.unit(id).ok_or(OrganizationError::OrganizationalUnitNotFound)?)
    }

    /// Returns all members, including the management account.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().map(|member| &**member)
    }

    /// Returns an account's place in this organization.
    pub fn member(&self, account: AccountId) -> Option<&Member> {
        self.members.get(&account.as_u64()).map(|member| &**member)
    }

    /// Like [`Self::member`], but fails with `AccountNotFound`.
    pub fn require_member(&self, account: u64) -> Result<&Member, Rejection> {
        Ok(self.members.get(&account).ok_or(OrganizationError::AccountNotFound)?)
    }

    /// Returns the root, then the units, then the members.
    pub fn targets(&self) -> impl Iterator<Item = Target<'_>> {
        let root = self.parent(&self.record.root_id).into_iter();
        root.chain(self.units().map(Target::Unit)).chain(self.members().map(Target::Account))
    }

    /// Returns the root, unit or member with this ID.
    pub fn target(&self, id: &str) -> Option<Target<'_>> {
        self.parent(id).or_else(|| self.member(id.parse().ok()?).map(Target::Account))
    }

    /// Like [`Self::target`], but fails with `TargetNotFound`.
    pub fn require_target(&self, id: &str) -> Result<Target<'_>, Rejection> {
        Ok(self.target(id).ok_or(OrganizationError::TargetNotFound)?)
    }

    /// Returns the root or unit with this ID.
    pub fn parent(&self, id: &str) -> Option<Target<'_>> {
        if !id.is_empty() && id == self.record.root_id {
            return Some(Target::Root(&self.record));
        }
        self.unit(id).map(Target::Unit)
    }

    /// Like [`Self::parent`], but fails with `ParentNotFound`.
    pub fn require_parent(&self, id: &str) -> Result<Target<'_>, Rejection> {
        Ok(self.parent(id).ok_or(OrganizationError::ParentNotFound)?)
    }

    /// Returns the targets from the root down to `target`, or `None` if one of them is missing.
    pub fn ancestry<'a>(&'a self, target: Target<'a>) -> Option<Vec<Target<'a>>> {
        let upward = core::iter::successors(Some(target), |child| self.parent(child.parent()?));
        let mut targets: Vec<_> = upward.take(UNIT_DEPTH_MAX + 2).collect();
        targets.reverse();
        matches!(targets.first(), Some(Target::Root(_))).then_some(targets)
    }

    /// Returns the path that ends with the target `id` and a slash: `o-.../r-.../ou-.../`.
    pub fn path(&self, id: &str) -> Option<String> {
        let ids: Vec<_> = self.ancestry(self.target(id)?)?.into_iter().map(Target::id).collect();
        Some(format!("{}/{}/", self.id(), ids.join("/")))
    }

    /// Returns the tags of the target or policy with this ID. It has none if it does not exist.
    pub fn tags(&self, id: &str) -> &[Tag] {
        self.tags.get(id).map_or_default(|record| record.tags.as_slice())
    }

    /// Returns the statuses of the most recent `CreateAccount` requests.
    pub fn account_creations(&self) -> impl Iterator<Item = &AccountCreation> {
        self.creations.values().map(|creation| &**creation)
    }

    /// Returns the status of a request, or fails with `CreateAccountStatusNotFound`.
    pub fn require_account_creation(&self, id: &str) -> Result<&AccountCreation, Rejection> {
        Ok(self.creations.get(id).ok_or(OrganizationError::CreateAccountStatusNotFound)?)
    }
}

//! The directory (Raft group 0), which stores the cluster's nodes, Raft groups and account
//! placements.

pub(crate) mod organizations;
pub(crate) mod registry;
pub(crate) mod spares;
mod trust;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use tidegate_base::AccountId;
use tidegate_replica::{GroupId, Record};

use self::{
    organizations::{Organizations, account_quota::SponsoredAccounts},
    registry::Registry,
};
use super::{decode, idempotency::IdempotencyStore, records::apply_entry};
use crate::{
    BadRecord, Key, Rejection, ids,
    record::{
        AccountPlacement, ApplyVersion, Cluster, ControlMinimum, DepartedNode, EmailOwner,
        KeyOwner, Node, Placement, SignedRoster, SigningKey, version::SPANNING_VERSION,
    },
};

/// The directory's state machine. Clones are cheap because they share structure.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DirectoryState {
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) nodes: OrdMap<u64, Arc<Node>>,
    pub(crate) departed: OrdMap<u64, Arc<DepartedNode>>,
    pub(crate) placements: OrdMap<u32, Arc<Placement>>,
    pub(crate) accounts: OrdMap<u64, Arc<AccountPlacement>>,
    /// Accounts with a migration that is requested or in progress.
    migrating: OrdSet<u64>,
    /// IDs of closed accounts, which are never reused.
    pub(crate) closed: OrdSet<u64>,
    pub(crate) emails: OrdMap<Arc<str>, u64>,
    /// The account that owns each alias, and the log index of the reservation.
    pub(crate) aliases: OrdMap<Arc<str>, (u64, u64)>,
    pub(crate) organizations: Organizations,
    pub(crate) sponsored: SponsoredAccounts,
    /// The account that owns each custom access key ID.
    pub(crate) reserved_keys: OrdMap<Arc<str>, u64>,
    /// Keyed by node ID and key number.
    pub(crate) signing_keys: OrdMap<(u64, u32), Arc<SigningKey>>,
    /// Keyed by position.
    rosters: OrdMap<u64, Arc<SignedRoster>>,
    pub(crate) registry: Registry,
    pub(crate) requests: IdempotencyStore,
    version: Option<u32>,
}

impl DirectoryState {
    /// Returns the cluster record, or `None` before bootstrap.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_deref()
    }

    /// Returns the directory's apply version.
    pub fn version(&self) -> u32 {
        self.version.unwrap_or(1)
    }

    /// Returns true if one state is a copy of the other, and no node, signing key or placement has
    /// changed since. It takes constant time, and may return false for equal states.
    pub fn shares_members_with(&self, other: &Self) -> bool {
        self.nodes.ptr_eq(&other.nodes)
            && self.departed.ptr_eq(&other.departed)
            && self.signing_keys.ptr_eq(&other.signing_keys)
            && self.placements.ptr_eq(&other.placements)
    }

    /// Returns all nodes, ordered by ID.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().map(|n| &**n)
    }

    /// Returns the node with the given ID.
    pub fn node(&self, id: u64) -> Option<&Node> {
        self.nodes.get(&id).map(|n| &**n)
    }

    /// Returns the record of a removed or evicted node.
    pub fn departed(&self, id: u64) -> Option<&DepartedNode> {
        self.departed.get(&id).map(|n| &**n)
    }

    /// Returns the placements of all Raft groups, ordered by ID. The directory is first.
    pub fn placements(&self) -> impl Iterator<Item = &Placement> {
        self.placements.values().map(|p| &**p)
    }

    /// Returns the placement of a Raft group.
    pub fn placement(&self, group: GroupId) -> Option<&Placement> {
        self.placements.get(&group.0).map(|p| &**p)
    }

    /// Returns the number of accounts.
    pub fn account_count(&self) -> usize {
        self.accounts.len()
    }

    /// Returns all accounts, ordered by ID.
    pub fn accounts(&self) -> impl Iterator<Item = &AccountPlacement> {
        self.accounts_from(0)
    }

    /// Returns the accounts from the ID `start` on.
    pub fn accounts_from(&self, start: u64) -> impl Iterator<Item = &AccountPlacement> {
        self.accounts.range(start..).map(|(_, a)| &**a)
    }

    /// Returns the accounts that are migrating to another Raft group, ordered by ID.
    pub fn migrating(&self) -> impl Iterator<Item = &AccountPlacement> {
        self.migrations().filter(|account| account.previous != 0)
    }

    /// Like [`Self::migrating`], and includes the migrations that have not started.
    pub fn migrations(&self) -> impl Iterator<Item = &AccountPlacement> {
        self.migrating.iter().filter_map(|a| self.accounts.get(a)).map(|a| &**a)
    }

    /// Returns the placement of an account.
    pub fn account(&self, id: AccountId) -> Option<&AccountPlacement> {
        self.accounts.get(&id.as_u64()).map(|a| &**a)
    }

    /// Returns `true` if an account with this ID was closed.
    pub fn was_closed(&self, account: u64) -> bool {
        self.closed.contains(&account)
    }

    /// Returns a node's current and former signing keys, oldest first. The keys remain after the
    /// node leaves the cluster.
    pub fn signing_keys_of(&self, node: u64) -> impl Iterator<Item = &SigningKey> {
        self.signing_keys.range((node, 0)..=(node, u32::MAX)).map(|(_, key)| &**key)
    }

    /// Returns `true` if any node has a signing key.
    pub fn has_signing_keys(&self) -> bool {
        !self.signing_keys.is_empty()
    }

    /// Returns the Raft group for a new account, in the directory's home region. If no group for
    /// accounts has that home, the region of the first one is used.
    pub fn group_for(&self, account: u64) -> Option<GroupId> {
        let group = self.group_in(&self.placements.get(&0)?.region, account);
        if group.is_some() || self.version() < SPANNING_VERSION {
            return group;
        }
        self.group_in(&self.placements().nth(1)?.region, account)
    }

    /// Returns the Raft group for a new account, chosen by a hash of its ID from the groups with
    /// the home region `home`. Groups whose voters are all there are preferred: a cluster that has
    /// both kinds keeps the other for the operator's account.
    pub(crate) fn group_in(&self, home: &str, account: u64) -> Option<GroupId> {
        let mut groups: Vec<&Placement> =
            self.placements().filter(|p| p.group != 0 && p.region == home).collect();
        let is_local = |placement: &&Placement| {
            placement.voters.iter().all(|id| self.node(*id).is_some_and(|n| n.region == home))
        };
        if self.version() >= SPANNING_VERSION && groups.iter().any(is_local) {
            groups.retain(is_local);
        }
        let n = usize::try_from(account.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33).ok()?;
        groups.get(n.checked_rem(groups.len())?).map(|placement| GroupId(placement.group))
    }

    /// Returns the account that has reserved `alias`.
    pub fn alias(&self, alias: &str) -> Option<u64> {
        self.aliases.get(alias).map(|(account, _)| *account)
    }

    /// Returns the account whose root user has this email address, ignoring case.
    pub fn email(&self, email: &str) -> Option<u64> {
        self.emails.get(email.to_ascii_lowercase().as_str()).copied()
    }

    /// Applies a record to the state. All changes to the directory go through this method.
    ///
    /// # Errors
    ///
    /// Fails if the record cannot be decoded or does not belong to the directory.
    pub fn apply_record(&mut self, record: &Record) -> Result<(), BadRecord> {
        let key = Key::decode(&record.key).ok_or_else(|| BadRecord("unknown key".to_owned()))?;
        let value = record.value.as_ref();
        match key {
            Key::Cluster => self.cluster = value.map(decode).transpose()?.map(Arc::new),
            Key::Node(n) => apply_entry(&mut self.nodes, n, value)?,
            Key::Departed(n) => apply_entry(&mut self.departed, n, value)?,
            Key::Roster(position) => apply_entry(&mut self.rosters, position, value)?,
            Key::Placement(g) => apply_entry(&mut self.placements, g, value)?,
            Key::AccountPlacement(a) => {
                let account = value.map(decode::<AccountPlacement>).transpose()?;
                self.sponsored.set(a, account.as_ref());
                if account.as_ref().is_some_and(|account| account.closed != 0) {
                    self.closed.insert(a);
                } else {
                    self.closed.remove(&a);
                }
                let account = account.filter(|account| account.closed == 0);
                if account.as_ref().is_some_and(|a| a.previous != 0 || a.requested_group != 0) {
                    self.migrating.insert(a);
                } else {
                    self.migrating.remove(&a);
                }
                match account {
                    Some(account) => drop(self.accounts.insert(a, Arc::new(account))),
                    None => drop(self.accounts.remove(&a)),
                }
            }
            Key::Email(e) => match value.map(decode::<EmailOwner>).transpose()? {
                Some(owner) => drop(self.emails.insert(e.into(), owner.account)),
                None => drop(self.emails.remove(e.as_str())),
            },
            Key::Alias(a) => match value.map(decode::<EmailOwner>).transpose()? {
                Some(owner) => {
                    self.aliases.insert(a.into(), (owner.account, record.stamp.revision));
                }
                None => {
                    self.aliases.remove(a.as_str());
                }
            },
            Key::ApplyVersion(0) => {
                self.version = value.map(decode::<ApplyVersion>).transpose()?.map(|v| v.version);
            }
            Key::Organization(manager)
            | Key::OrganizationalUnit(manager, _)
            | Key::ControlPolicy(manager, _)
            | Key::OrganizationTags(manager, _)
            | Key::AccountCreation(manager, _) => self.organizations.set(manager, key, value)?,
            Key::OrganizationMember(account) => self.organizations.set_member(account, value)?,
            Key::CustomKeyId(id) => match value.map(decode::<KeyOwner>).transpose()? {
                Some(owner) => drop(self.reserved_keys.insert(id.into(), owner.account)),
                None => drop(self.reserved_keys.remove(id.as_str())),
            },
            Key::SigningKey(node, number) => {
                apply_entry(&mut self.signing_keys, (node, number), value)?;
            }
            Key::Registration(key) => self.registry.set(&key, value.map(decode).transpose()?)?,
            Key::Unregistered(..) if value.is_none() => {}
            _ => return Err(BadRecord("account key found in the directory".to_owned())),
        }
        Ok(())
    }

    /// Returns the directory's idempotency records, to load or store them.
    pub fn requests_mut(&mut self) -> &mut IdempotencyStore {
        &mut self.requests
    }

    pub(crate) fn require_node(&self, node: u64) -> Result<&Node, Rejection> {
        self.node(node).ok_or_else(|| no_such_node(node))
    }

    /// Returns `true` if the cluster was restored and its audit sinks have not been resumed.
    pub fn are_sinks_paused(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.sinks_paused)
    }

    /// Returns `true` if the node that signed an audit event at `time` has been revoked, in this
    /// cluster or in one that it was restored from.
    pub fn is_signer_revoked(&self, node: u64, time: u64) -> bool {
        let was_revoked = |cluster: &Cluster| {
            cluster.formerly_revoked.contains(&node)
                && cluster.audit_gaps.last().is_some_and(|gap| time <= gap.end)
        };
        self.is_revoked(node) || self.cluster().is_some_and(was_revoked)
    }

    /// Returns the node of each revoked signing key.
    pub fn revoked_nodes(&self) -> impl Iterator<Item = u64> {
        self.signing_keys.values().filter(|key| key.revoked).map(|key| key.node)
    }

    pub(crate) fn bootstrapped(&self) -> Result<Cluster, Rejection> {
        self.cluster().cloned().ok_or_else(|| Rejection::invalid("The cluster does not exist yet."))
    }

    pub(crate) fn require_account(&self, account: u64) -> Result<&AccountPlacement, Rejection> {
        let found = self.accounts.get(&account);
        found.map(|a| &**a).ok_or_else(|| Rejection::no_such("account", &format!("{account:012}")))
    }

    pub(crate) fn require_group(&self, group: u32) -> Result<&Placement, Rejection> {
        let found = self.placement(GroupId(group));
        found.ok_or_else(|| Rejection::no_such("group", &format!("g{group}")))
    }

    /// Returns the cluster-wide minimum. Its version is 0 if it has never been set.
    pub fn control_minimum(&self) -> ControlMinimum {
        self.cluster().and_then(|cluster| cluster.control_minimum.clone()).unwrap_or_default()
    }

    /// Returns the account that reserved the access key ID or, if it is not reserved, the account
    /// that the ID encodes.
    pub fn account_of_key(&self, id: &str) -> Option<AccountId> {
        match self.reserved_keys.get(id) {
            Some(account) => AccountId::from_u64(*account).ok(),
            None => ids::account_of_key(id),
        }
    }

    /// Returns the IDs that an account has reserved, in order.
    pub fn keys_of(&self, account: u64) -> impl Iterator<Item = &str> {
        self.reserved_keys.iter().filter(move |(_, owner)| **owner == account).map(|(id, _)| &**id)
    }

    /// Returns `true` if an ID reserved by another account encodes `account`.
    pub(crate) fn is_encoded_in_reserved_key(&self, account: u64) -> bool {
        let encodes_account =
            |id: &str| ids::account_of_key(id).is_some_and(|a| a.as_u64() == account);
        self.reserved_keys.iter().any(|(id, owner)| *owner != account && encodes_account(id))
    }
}

pub(crate) fn no_such_node(node: u64) -> Rejection {
    Rejection::no_such("node", &format!("n{node}"))
}

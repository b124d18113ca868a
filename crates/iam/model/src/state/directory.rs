//! The directory (Raft group 0), which stores the cluster's nodes, Raft groups and account
//! placements.

mod backups;
mod closing;
mod controls;
mod keys;
mod membership;
mod recovery;
mod registry;
mod time_reset;
mod trust;

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use prost::Message;
use tidegate_base::AccountId;
use tidegate_replica::{GroupId, Record};

use crate::{
    Command, Envelope, Key, LocalPlacement, Outcome, Reply,
    apply::{
        Changes, check_batch, check_request_id, check_sizes, merge, origin, raise_version, records,
    },
    command::{SetClock, VersionedReply, caller_kind, clock_run},
    idempotency::IdempotencyStore,
    record::{
        AccountPlacement, ApplyVersion, Cluster, DepartedNode, EmailOwner, Features, KeyOwner,
        Node, Placement, SigningKey, VirtualClock,
    },
    rejection::{Rejection, RejectionKind},
    state::{ApplyOutput, BadRecord, LocalRow},
};

pub use registry::{RegisteredResource, check_resource_policy};

/// Allowed numbers of voters. An even number tolerates no more failures than the odd number below
/// it.
const VALID_VOTER_COUNTS: [usize; 4] = [1, 3, 5, 7];

/// Valid AWS partitions. Empty means `aws`.
const PARTITIONS: [&str; 4] = ["", "aws", "aws-cn", "aws-us-gov"];

/// Maximum offset of the development-mode clock from wall-clock time. Ten years is longer than any
/// expiry that a test needs to reach.
const CLOCK_OFFSET_MILLIS_MAX: u64 = 3_650 * 24 * 3_600_000;

/// The directory's state machine. Clones are cheap because they share structure.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DirectoryState {
    cluster: Option<Arc<Cluster>>,
    nodes: OrdMap<u64, Arc<Node>>,
    departed: OrdMap<u64, Arc<DepartedNode>>,
    placements: OrdMap<u32, Arc<Placement>>,
    accounts: OrdMap<u64, Arc<AccountPlacement>>,
    /// Accounts with a migration in progress.
    migrating: OrdSet<u64>,
    /// IDs of closed accounts, which are never reused.
    closed: OrdSet<u64>,
    emails: OrdMap<Arc<str>, u64>,
    /// The account that owns each alias, and the log index of the reservation.
    aliases: OrdMap<Arc<str>, (u64, u64)>,
    features: Features,
    /// The account that owns each custom access key ID.
    reserved_keys: OrdMap<Arc<str>, u64>,
    /// Keyed by node ID and key number.
    signing_keys: OrdMap<(u64, u32), Arc<SigningKey>>,
    registry: registry::Registry,
    requests: IdempotencyStore,
    version: Option<u32>,
}

fn decode<M: Message + Default>(value: &Bytes) -> Result<M, BadRecord> {
    M::decode(value.clone()).map_err(|e| BadRecord(e.to_string()))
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

    /// Returns the Raft group for a new account, chosen by a hash of its ID from the groups in the
    /// directory's home region.
    pub fn group_for(&self, account: u64) -> Option<GroupId> {
        let home = &self.placements.get(&0)?.region;
        let groups = self.placements.values().filter(|p| p.group != 0 && p.region == *home);
        let groups: Vec<u32> = groups.map(|p| p.group).collect();
        let n = usize::try_from(account.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33).ok()?;
        groups.get(n.checked_rem(groups.len())?).map(|g| GroupId(*g))
    }

    /// Returns the enabled organization features.
    pub fn features(&self) -> Features {
        self.features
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
            Key::Node(n) => match value.map(decode).transpose()? {
                Some(node) => drop(self.nodes.insert(n, Arc::new(node))),
                None => drop(self.nodes.remove(&n)),
            },
            Key::Departed(n) => match value.map(decode).transpose()? {
                Some(node) => drop(self.departed.insert(n, Arc::new(node))),
                None => drop(self.departed.remove(&n)),
            },
            Key::Placement(g) => match value.map(decode).transpose()? {
                Some(placement) => drop(self.placements.insert(g, Arc::new(placement))),
                None => drop(self.placements.remove(&g)),
            },
            Key::AccountPlacement(a) => {
                let account = value.map(decode::<AccountPlacement>).transpose()?;
                if account.as_ref().is_some_and(|account| account.closed != 0) {
                    self.closed.insert(a);
                } else {
                    self.closed.remove(&a);
                }
                let account = account.filter(|account| account.closed == 0);
                if account.as_ref().is_some_and(|account| account.previous != 0) {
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
            Key::Features => self.features = value.map(decode).transpose()?.unwrap_or_default(),
            Key::CustomKeyId(id) => match value.map(decode::<KeyOwner>).transpose()? {
                Some(owner) => drop(self.reserved_keys.insert(id.into(), owner.account)),
                None => drop(self.reserved_keys.remove(id.as_str())),
            },
            Key::SigningKey(node, number) => match value.map(decode).transpose()? {
                Some(key) => drop(self.signing_keys.insert((node, number), Arc::new(key))),
                None => drop(self.signing_keys.remove(&(node, number))),
            },
            Key::Registration(key) => self.registry.set(&key, value.map(decode).transpose()?)?,
            _ => return Err(BadRecord("account key found in the directory".to_owned())),
        }
        Ok(())
    }

    /// Restores a row that was previously returned in [`ApplyOutput::local`].
    pub fn apply_local_row(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), BadRecord> {
        self.requests.apply_row(key, value)
    }

    /// Returns the directory's local rows, which contain its idempotency records.
    pub fn local_rows(&self) -> impl Iterator<Item = LocalRow> + '_ {
        self.requests.rows()
    }

    /// Applies the command in the log entry with the given index and timestamp.
    ///
    /// The proposer must already have authorized it with a fresh read of the caller's Raft group.
    pub fn apply(&mut self, index: u64, time: u64, envelope: &Envelope) -> ApplyOutput {
        if let Some(outcome) = self.requests.lookup(envelope) {
            return ApplyOutput { records: Vec::new(), local: Vec::new(), outcome };
        }
        let before = self.clone();
        let result = check_request_id(envelope)
            .and_then(|()| self.execute(index, time, envelope))
            .and_then(|(records, reply)| {
                let outcome =
                    Outcome::new(Ok(VersionedReply { reply: Some(reply), revision: index }));
                check_sizes(&records, &outcome)?;
                for record in &records {
                    self.apply_record(record)
                        .map_err(|error| Rejection::invalid(error.to_string()))?;
                }
                Ok((records, outcome))
            });
        let (records, outcome) = result.unwrap_or_else(|rejection| {
            *self = before;
            (Vec::new(), Outcome::new(Err(rejection)))
        });
        let local = if records.is_empty() {
            Vec::new()
        } else {
            self.requests.record(envelope, time, &outcome)
        };
        ApplyOutput { records, local, outcome }
    }

    /// Returns the records that a command writes. Each command in a batch sees the effects of the
    /// earlier ones.
    fn execute(
        &self,
        index: u64,
        time: u64,
        envelope: &Envelope,
    ) -> Result<(Vec<Record>, Reply), Rejection> {
        let mut changes = Changes::default();
        let Some(Command::Batch(batch)) = &envelope.command else {
            let reply = self.run(time, envelope, &mut changes)?;
            let placement = LocalPlacement::default();
            let records = records(origin(GroupId::DIRECTORY), index, &placement, changes.writes);
            return Ok((records, reply));
        };
        check_batch(envelope, batch)?;
        let mut state = self.clone();
        let mut merged = Vec::new();
        for inner in &batch.commands {
            let (records, _reply) = state.execute(index, time, inner)?;
            for record in &records {
                state
                    .apply_record(record)
                    .map_err(|error| Rejection::invalid(error.to_string()))?;
            }
            merge(&mut merged, records);
        }
        Ok((merged, Reply::Done(true)))
    }

    fn run(
        &self,
        time: u64,
        envelope: &Envelope,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        match envelope.command.as_ref() {
            Some(Command::CreateCluster(c)) => self.create_cluster(time, c, changes),
            Some(Command::RegisterNode(c)) => self.register_node(c, changes),
            Some(Command::RemoveNode(c)) => self.remove_node(time, c.node, false, changes),
            Some(Command::ChangeMembership(c)) => self.change_membership(time, c, changes),
            Some(Command::RaiseVersion(c)) => {
                let group = GroupId::DIRECTORY;
                changes.writes.extend(raise_version(envelope, c.version, self.version(), group)?);
                Ok(Reply::Done(true))
            }
            Some(Command::AnnounceNode(c)) => self.announce_node(c, changes),
            Some(Command::RecoverGroups(c)) => self.recover_groups(time, c, changes),
            Some(Command::ChangeVoters(c)) => self.change_voters(c, changes),
            Some(Command::AddSigningKey(c)) => {
                let is_system =
                    envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
                self.add_signing_key(time, is_system, c, changes)
            }
            Some(Command::SetIssuing(c)) => self.set_issuing(c, changes),
            Some(Command::ChangeRegistration(c)) => self.change_registration(time, c, changes),
            Some(Command::RecordBackup(c)) => self.record_backup(c.time, changes),
            Some(Command::ResumeSinks(_)) => self.resume_sinks(changes),
            Some(Command::SetControlMinimum(c)) => self.set_control_minimum(time, c, changes),
            Some(Command::SetClock(c)) => self.set_clock(c, changes),
            Some(Command::ResetTime(c)) => Ok(self.reset_time(*c, changes)),
            Some(Command::VotersChanged(c)) => Ok(self.voters_changed(time, c, changes)),
            Some(Command::ReserveAccount(c)) => self.reserve_account(time, c, changes),
            Some(Command::ReserveAccessKey(c)) => self.reserve_access_key(c, changes),
            Some(Command::CloseAccount(c)) => self.close_account(c.account, changes),
            Some(Command::ForgetAccount(c)) => self.forget_account(time, c.account, changes),
            Some(Command::ActivateAccount(c)) => {
                let account = self.accounts.get(&c.account);
                let account = account
                    .ok_or_else(|| Rejection::no_such("account", &format!("{:012}", c.account)))?;
                let account =
                    AccountPlacement { active: true, root_key: None, ..(**account).clone() };
                changes.put(Key::AccountPlacement(c.account), &account);
                Ok(Reply::AccountPlacement(account))
            }
            Some(Command::ReserveAlias(c)) => self.reserve_alias(c, changes),
            Some(Command::ReleaseAlias(c)) => {
                let should_release = |alias: &str, (account, reserved_at): &(u64, u64)| {
                    let is_selected =
                        if c.alias.is_empty() { alias != c.keep } else { alias == c.alias };
                    is_selected && *account == c.account && *reserved_at <= c.up_to
                };
                for (alias, _) in self.aliases.iter().filter(|(a, owner)| should_release(a, owner))
                {
                    changes.delete(Key::Alias(alias.to_string()));
                }
                Ok(Reply::Done(true))
            }
            Some(Command::ChangeFeatures(c)) => {
                let features = Features {
                    root_credentials: c.root_credentials.unwrap_or(self.features.root_credentials),
                    root_sessions: c.root_sessions.unwrap_or(self.features.root_sessions),
                };
                changes.put(Key::Features, &features);
                Ok(Reply::Done(true))
            }
            _ => Err(Rejection::invalid("This command cannot be applied to the directory.")),
        }
    }

    fn create_cluster(
        &self,
        time: u64,
        c: &crate::command::CreateCluster,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        if self.cluster.is_some() {
            return Err(Rejection::exists("Cluster", "here"));
        }
        let cluster = c
            .cluster
            .as_ref()
            .ok_or_else(|| Rejection::invalid("The cluster definition is missing."))?;
        changes.put(Key::Cluster, &Cluster { created: time, ..cluster.clone() });
        for node in &c.nodes {
            changes.put(Key::Node(node.id), node);
        }
        for placement in &c.placements {
            changes.put(Key::Placement(placement.group), placement);
        }
        if let Some(operator) = &c.operator {
            reserve(time, operator, changes);
        }
        Ok(Reply::Done(true))
    }

    /// Reserves an alias. Aliases are unique across the cluster.
    fn reserve_alias(
        &self,
        c: &crate::command::ReserveAlias,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        crate::validate::alias(&c.alias)?;
        if !self.accounts.contains_key(&c.account) {
            return Err(Rejection::no_such("account", &format!("{:012}", c.account)));
        }
        if self.aliases.get(c.alias.as_str()).is_some_and(|(owner, _)| *owner != c.account) {
            let message = format!("The account alias {} already exists.", c.alias);
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        changes.put(Key::Alias(c.alias.clone()), &EmailOwner { account: c.account });
        Ok(Reply::Done(true))
    }

    fn change_voters(
        &self,
        c: &crate::command::ChangeVoters,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let voters: BTreeSet<u64> = c.voters.iter().copied().collect();
        if voters.len() != c.voters.len() || !VALID_VOTER_COUNTS.contains(&voters.len()) {
            let message = "A Raft group must have 1, 3, 5 or 7 distinct voters.";
            return Err(Rejection::invalid(message));
        }
        let mut regions = BTreeSet::new();
        for voter in &voters {
            let node = self.nodes.get(voter);
            let node = node.ok_or_else(|| Rejection::no_such("node", &format!("n{voter}")))?;
            regions.insert(node.region.as_str());
        }
        let all_groups = || self.placements.keys().copied().collect();
        let groups: BTreeSet<u32> =
            if c.groups.is_empty() { all_groups() } else { c.groups.iter().copied().collect() };
        for group in groups {
            let placement = self
                .placements
                .get(&group)
                .ok_or_else(|| Rejection::no_such("group", &format!("g{group}")))?;
            if regions.iter().any(|region| *region != placement.region) {
                let message = format!(
                    "The voters of g{group} must be in its home region, {}.",
                    placement.region
                );
                return Err(Rejection::invalid(message));
            }
            let leaving = placement.members().filter(|n| !voters.contains(n)).collect();
            let changed = Placement {
                voters: voters.iter().copied().collect(),
                leaving,
                changes: placement.changes + 1,
                ..(**placement).clone()
            };
            changes.put(Key::Placement(group), &changed);
        }
        Ok(Reply::Done(true))
    }

    fn voters_changed(
        &self,
        time: u64,
        c: &crate::command::VotersChanged,
        changes: &mut Changes,
    ) -> Reply {
        let placement = self.placements.get(&c.group).filter(|p| p.changes == c.change);
        // Ignore a report for a superseded change. The later change is reported separately.
        if let Some(placement) = placement {
            let settled = Placement {
                leaving: Vec::new(),
                settled: c.change,
                former_voters: Self::updated_former_voters(
                    &placement.former_voters,
                    placement.leaving.iter().copied(),
                    time,
                ),
                ..(**placement).clone()
            };
            changes.put(Key::Placement(c.group), &settled);
        }
        Reply::Done(true)
    }

    /// Sets the cluster's virtual clock, which never moves backward.
    fn set_clock(&self, c: &SetClock, changes: &mut Changes) -> Result<Reply, Rejection> {
        let cluster = self.cluster().filter(|c| c.development).ok_or_else(|| {
            Rejection::invalid("The cluster clock can be set only in development mode.")
        })?;
        let before = cluster.clock.unwrap_or_default();
        let new_time = before.time_at(c.wall_time).saturating_add(c.advance);
        let is_frozen = match c.run {
            clock_run::UNCHANGED => before.frozen > 0,
            clock_run::FROZEN => true,
            clock_run::RUNNING => false,
            other => {
                let message = format!("Unknown clock run state {other}.");
                return Err(Rejection::invalid(message));
            }
        };
        if new_time.abs_diff(c.wall_time) > CLOCK_OFFSET_MILLIS_MAX || new_time == 0 {
            let message = "The clock must stay within ten years of wall-clock time.";
            return Err(Rejection::invalid(message));
        }
        let clock = if is_frozen {
            VirtualClock { ahead: 0, frozen: new_time }
        } else {
            // Cannot overflow: the offset was just checked to be at most ten years.
            let offset = i64::try_from(new_time.abs_diff(c.wall_time)).unwrap_or(i64::MAX);
            VirtualClock { ahead: if new_time < c.wall_time { -offset } else { offset }, frozen: 0 }
        };
        changes.put(Key::Cluster, &Cluster { clock: Some(clock), ..cluster.clone() });
        Ok(Reply::Done(true))
    }

    fn reserve_account(
        &self,
        time: u64,
        c: &crate::command::ReserveAccount,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let requested = c
            .placement
            .as_ref()
            .ok_or_else(|| Rejection::invalid("The account definition is missing."))?;
        let well_formed = requested.email.len() <= 254
            && requested.email.split_once('@').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty());
        if !well_formed || requested.email.contains('\0') {
            return Err(Rejection::invalid("A valid email address is required for the root user."));
        }
        let is_name_valid = !requested.name.is_empty() && requested.name.chars().count() <= 50;
        if !is_name_valid {
            return Err(Rejection::invalid("The account name must be 1 to 50 characters long."));
        }
        let id = AccountId::from_u64(requested.account)
            .map_err(|e| Rejection::invalid(e.to_string()))?;
        if self.accounts.contains_key(&requested.account) {
            return Err(Rejection::exists("Account", &id.to_string()));
        }
        if self.closed.contains(&requested.account) {
            let message =
                format!("The account ID {id} belonged to a closed account and cannot be reused.");
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        if self.is_encoded_in_reserved_key(requested.account) {
            let message =
                format!("The account ID {id} is encoded in an access key ID of another account.");
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        if !PARTITIONS.contains(&requested.partition.as_str()) {
            let message = format!(
                "`{}` is not a valid partition. Use aws, aws-cn or aws-us-gov.",
                requested.partition
            );
            return Err(Rejection::invalid(message));
        }
        if self.emails.contains_key(requested.email.to_ascii_lowercase().as_str()) {
            let message =
                format!("The email address {} belongs to another account.", requested.email);
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        let group = self
            .group_for(requested.account)
            .ok_or_else(|| Rejection::invalid("The cluster has no Raft group for accounts."))?;
        let placement = AccountPlacement { group: group.0, active: false, ..requested.clone() };
        reserve(time, &placement, changes);
        Ok(Reply::AccountPlacement(AccountPlacement { created: time, ..placement }))
    }
}

fn reserve(time: u64, placement: &AccountPlacement, changes: &mut Changes) {
    let placement = AccountPlacement { created: time, ..placement.clone() };
    changes.put(
        Key::Email(placement.email.to_ascii_lowercase()),
        &EmailOwner { account: placement.account },
    );
    changes.put(Key::AccountPlacement(placement.account), &placement);
}

#[cfg(test)]
mod tests;

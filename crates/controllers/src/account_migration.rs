//! Migrates accounts between Raft groups, on the leader of the source group.
//!
//! Each step follows from this node's view of both groups and is idempotent, so a new leader
//! resumes where the previous one stopped. `tidegate_model::membership` describes the steps.

use std::{collections::BTreeMap, time::Duration};

use tidegate_cluster::{Cluster, gossip::Input};
use tidegate_model::{
    CallerRef, Command, Envelope, GroupState, Key,
    command::caller_kind,
    membership::{
        AccountMoved, AccountReleased, AdoptAccount, Change, FenceAccount, ReleaseAccount,
        Relocation, Row,
    },
    record::{AccountPlacement, Fence},
};
use tidegate_policy::AccountId;
use tidegate_replica::{Clock, GroupId, Record};
use tidegate_service::{Reason, ServiceError};
use tidegate_store::{NodeStore, StoreError};
use tokio::sync::oneshot;

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The longest wait for a view change.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The minimum delay between passes.
const DEBOUNCE: Duration = Duration::from_millis(20);
/// The timeout of one step.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// Row bytes per part, so that a part fits a log entry. A larger row is sent alone.
const PART_BYTES: usize = 40 << 10;
/// Rows per store read.
const ROWS_AT_ONCE: usize = 256;
/// The cursor prefix of idempotency records, which sorts after every row key.
const REQUESTS: u8 = 0xff;

/// Migrates accounts out of the Raft groups that this node leads.
#[derive(Default)]
pub(crate) struct AccountMigration {
    /// By account and epoch, the positions at which the migration was first seen to be complete.
    settled: BTreeMap<(u64, u64), Clock>,
}

impl Controller for AccountMigration {
    const NAME: &'static str = "account_migration";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        Migrator { cluster, settled: &mut self.settled }.advance_all().await;
        Ok(Requeue::OnViewChange { at_most: POLL_INTERVAL, debounce: DEBOUNCE })
    }
}

/// One pass over the migrations in progress.
struct Migrator<'a> {
    cluster: &'a Cluster,
    settled: &'a mut BTreeMap<(u64, u64), Clock>,
}

fn failed(error: &StoreError) -> ServiceError {
    ServiceError::new(Reason::Internal, format!("rows of the account can't be read: {error}"))
}

fn unknown(account: AccountId) -> ServiceError {
    ServiceError::new(Reason::AccountNotFound, format!("the account {account} is not here yet"))
}

/// A batch of an account's rows and idempotency records.
#[derive(Debug, Default)]
struct Part {
    rows: Vec<Row>,
    requests: Vec<Vec<u8>>,
    bytes: usize,
    upto: Vec<u8>,
    last: bool,
}

impl Part {
    /// Counts an item of this size, and returns true if it fits.
    fn takes(&mut self, bytes: usize) -> bool {
        let takes = self.bytes == 0 || self.bytes + bytes <= PART_BYTES;
        self.bytes += bytes;
        takes
    }
}

/// A migration in progress.
struct Migration<'a> {
    account: AccountId,
    old: GroupId,
    new: GroupId,
    placement: &'a AccountPlacement,
}

impl Migration<'_> {
    /// The epoch that ends.
    fn old_epoch(&self) -> u64 {
        self.placement.epoch - 1
    }

    /// Returns about [`ROWS_AT_ONCE`] live rows from the source group, ordered by their epoch-free
    /// key and starting after `after`.
    fn rows(
        &self,
        store: &NodeStore,
        after: &[u8],
    ) -> Result<Vec<(Vec<u8>, Record)>, ServiceError> {
        let mut found = Vec::new();
        // Keys of one kind and account are adjacent. Account rows have kinds below 64.
        for kind in after.first().copied().unwrap_or(1)..64 {
            let number = self.account.as_u64().to_be_bytes();
            let plain = [&[kind][..], &number].concat();
            let (mut prefix, mut last) = (plain.clone(), after.to_vec());
            if self.old_epoch() > 0 {
                let placed = |key: &[u8]| {
                    let (kind, rest) = (key.first().copied()?, key.get(9..)?);
                    let epoch = self.old_epoch().to_be_bytes();
                    Some([&[76][..], &number, &epoch, &[kind], rest].concat())
                };
                prefix = placed(&plain).unwrap_or_default();
                last = placed(after).unwrap_or_default();
            }
            loop {
                let step = store.records_under(&prefix, &last, ROWS_AT_ONCE);
                let step = step.map_err(|e| failed(&e))?;
                let Some(end) = step.last() else { break };
                last = end.key.to_vec();
                for record in step {
                    let ours = record.dot.origin.group() == Some(self.old);
                    if !ours || record.value.is_none() {
                        continue;
                    }
                    let (_, key) = Key::decode_at(&record.key).ok_or_else(|| {
                        let message =
                            "a row of the account is of a kind that this build does not know";
                        ServiceError::new(Reason::Internal, message)
                    })?;
                    found.push((key.encode().to_vec(), record));
                }
                if found.len() >= ROWS_AT_ONCE {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }

    /// Returns the part that follows `after`.
    fn part(
        &self,
        store: &NodeStore,
        old: &GroupState,
        after: &[u8],
    ) -> Result<Part, ServiceError> {
        let mut part = Part { upto: after.to_vec(), ..Part::default() };
        while part.upto.first() != Some(&REQUESTS) {
            let rows = self.rows(store, &part.upto)?;
            if rows.is_empty() {
                part.upto = vec![REQUESTS];
            }
            for (key, record) in rows {
                let value = record.value.unwrap_or_default().to_vec();
                if !part.takes(key.len() + value.len() + 32) {
                    return Ok(part);
                }
                part.upto.clone_from(&key);
                part.rows.push(Row { key, value, revision: record.stamp.revision });
            }
        }
        let id =
            part.upto.get(1..).and_then(|id| core::str::from_utf8(id).ok()).unwrap_or_default();
        let id = (!id.is_empty()).then(|| id.to_owned());
        for (id, row) in old.requests_after(self.account, id.as_deref()) {
            if !part.takes(row.len() + 16) {
                return Ok(part);
            }
            part.upto = [&[REQUESTS], id.as_bytes()].concat();
            part.requests.push(row);
        }
        part.last = true;
        Ok(part)
    }
}

impl Migrator<'_> {
    async fn advance_all(&mut self) {
        let view = self.cluster.views.load();
        self.settled.retain(|(account, epoch), _| {
            view.directory.moving().any(|m| m.account == *account && m.epoch == *epoch)
        });
        for placement in view.directory.moving() {
            let Ok(account) = AccountId::from_u64(placement.account) else { continue };
            let (old, new) = (GroupId(placement.previous), GroupId(placement.group));
            if !self.cluster.group(old).is_some_and(|group| group.is_leading()) {
                continue;
            }
            let moving = Migration { account, old, new, placement };
            let done = if placement.moved {
                self.release(&moving).await
            } else {
                self.transfer(&moving).await
            };
            if let Err(error) = done {
                tracing::info!(%account, from = %old, to = %new, %error, "a move of an account goes on");
            }
        }
    }

    /// Proposes a step, and waits until this node's view has it.
    async fn propose(
        &self,
        group: GroupId,
        account: AccountId,
        command: impl Into<Command>,
    ) -> Result<(), ServiceError> {
        let envelope = Envelope {
            account: account.as_u64(),
            caller: Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }),
            command: Some(command.into()),
            ..Envelope::default()
        };
        let (index, _) = self.cluster.propose(group, &envelope, STEP_TIMEOUT).await?;
        self.covering(&Clock::from_iter([(self.cluster.origin(group), index)])).await
    }

    async fn covering(&self, positions: &Clock) -> Result<(), ServiceError> {
        let covering = self.cluster.views.covering(positions, STEP_TIMEOUT).await;
        covering.map(drop).ok_or_else(|| {
            ServiceError::new(Reason::NotReady, "timed out waiting for the local view to catch up")
        })
    }

    /// Fences the account in the source group, and transfers it part by part.
    async fn transfer(&self, moving: &Migration<'_>) -> Result<(), ServiceError> {
        let Migration { account, old, new, placement } = moving;
        // Catch up with the log first: gossip does not replicate idempotency records.
        let positions = self.cluster.read_index_here(vec![*old]).await;
        if positions.is_empty() {
            return Ok(());
        }
        self.covering(&positions.into_iter().collect()).await?;
        let fence = loop {
            if let Some(fence) = self.fence_of(moving)? {
                break fence;
            }
            let fence = FenceAccount { epoch: placement.epoch, to: new.0 };
            self.propose(*old, *account, Relocation::Fence(fence)).await?;
        };
        loop {
            let view = self.cluster.views.load();
            let place = view.groups.get(&new.0).and_then(|group| group.place(*account));
            let place = place.filter(|place| place.epoch == placement.epoch);
            if place.is_some_and(tidegate_model::Place::is_installed) {
                break;
            }
            let home = place.and_then(|place| place.home.as_ref());
            let after = home.map(|home| home.upto.clone()).unwrap_or_default();
            let state = view.groups.get(&old.0).ok_or_else(|| unknown(*account))?;
            let Part { rows, requests, upto, last, .. } =
                moving.part(&self.cluster.store, state, &after)?;
            let adopt = AdoptAccount {
                epoch: placement.epoch,
                from: old.0,
                fence: fence.index,
                base: fence.base,
                after,
                upto,
                last,
                rows,
                requests,
            };
            self.propose(*new, *account, Relocation::Adopt(adopt)).await?;
        }
        tracing::info!(%account, from = %old, to = %new, "an account was moved");
        let moved = AccountMoved { account: account.as_u64(), epoch: placement.epoch };
        self.propose(GroupId::DIRECTORY, *account, Change::Moved(moved)).await
    }

    /// The fence of the account, as this node's view has it.
    fn fence_of(&self, moving: &Migration<'_>) -> Result<Option<Fence>, ServiceError> {
        let view = self.cluster.views.load();
        let place = view.groups.get(&moving.old.0).and_then(|group| group.place(moving.account));
        let place = place.filter(|place| place.epoch == moving.old_epoch());
        let place = place.ok_or_else(|| unknown(moving.account))?;
        Ok(place.fence.as_deref().cloned())
    }

    /// Deletes the account from the source group, once every node serves it from the new one.
    async fn release(&mut self, moving: &Migration<'_>) -> Result<(), ServiceError> {
        let Migration { account, old, new, placement } = moving;
        let view = self.cluster.views.load();
        let name = (account.as_u64(), placement.epoch);
        let now = || view.positions_of(&[GroupId::DIRECTORY, *new]);
        let settled = self.settled.entry(name).or_insert_with(now).clone();
        let (reply, status) = oneshot::channel();
        self.cluster.gossip.tell(Input::Status(reply)).await;
        let Ok(status) = status.await else { return Ok(()) };
        // This node's own view already covered these positions when they were recorded.
        let mut others = status.peers.iter().filter(|peer| peer.node != self.cluster.me);
        if !others.all(|peer| peer.published.covers_clock(&settled)) {
            return Ok(());
        }
        loop {
            let rows = moving.rows(&self.cluster.store, &[])?;
            if rows.is_empty() {
                break;
            }
            let mut part = Part::default();
            let keys = rows.into_iter().map(|(key, _)| key);
            let keys = keys.take_while(|key| part.takes(key.len() + 8)).collect();
            let release = ReleaseAccount { epoch: moving.old_epoch(), keys };
            self.propose(*old, *account, Relocation::Release(release)).await?;
        }
        let released = AccountReleased { account: account.as_u64(), epoch: placement.epoch };
        self.propose(GroupId::DIRECTORY, *account, Change::Released(released)).await
    }
}

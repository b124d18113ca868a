//! Migrates accounts between Raft groups, on the leader of the source group.
//!
//! Each step follows from this node's view of both groups and is idempotent, so a new leader
//! resumes where the previous one stopped. `tidegate_model::membership` describes the steps.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_base::{AccountId, Timeout};
use tidegate_cluster::{Cluster, state_machine::fetch_request};
use tidegate_model::{
    Command, GroupState, Key, LocalPlacement,
    membership::{
        AccountMoved, AccountReleased, AdoptAccount, FenceAccount, MembershipChange, MigratedRow,
        MigrationAction, MigrationStep, ReleaseAccount, ResumeMigration, StartMigration,
    },
    record::AccountPlacement,
};
use tidegate_replica::{Clock, GroupId, Record};
use tidegate_service::{Reason, ServiceError, View};
use tidegate_store::{NodeStore, StoreError};

use crate::{
    error::ControllerError,
    proposal::{confirmed_view, system_envelope, wait_for_view},
    runner::{Controller, RECHECK_INTERVAL, Requeue},
};

/// The longest wait for a view change during a migration.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often a recovered directory's leader compares all placements with the Raft groups.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of one step.
const STEP_TIMEOUT: Timeout = Timeout::from_secs(10);
/// How long the destination has to confirm its quorum before a migration starts.
const QUORUM_TIMEOUT: Timeout = Timeout::from_secs(3);
/// Row bytes per part, so that a part fits a log entry. A larger row is sent alone.
const PART_BYTES: usize = 40 << 10;
/// Rows per store read.
const ROWS_PER_READ: usize = 256;
/// The cursor prefix of idempotency records, which sorts after every row key.
const IDEMPOTENCY_PREFIX: u8 = 0xff;

/// Migrates accounts out of the Raft groups that this node leads.
#[derive(Default)]
pub(crate) struct AccountMigration {
    /// By account and epoch, the positions at which the migration was first seen to be complete.
    completed_at: BTreeMap<(u64, u64), Clock>,
    /// When to look for lost migrations again, on the monotonic clock.
    next_scan: Duration,
}

impl Controller for AccountMigration {
    const NAME: &'static str = "account_migration";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = Duration::from_millis(20);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let mut migrator = Migrator { cluster, completed_at: &mut self.completed_at };
        let is_recovered = !cluster.views.load().generation_ends(GroupId::DIRECTORY).is_empty();
        let now = cluster.platform.monotonic();
        if is_recovered && now >= self.next_scan && cluster.leads(GroupId::DIRECTORY) {
            self.next_scan = now + SCAN_INTERVAL;
            migrator.resume_lost().await;
        }
        migrator.start_requested().await;
        migrator.advance_all().await;
        let delay = if cluster.views.load().directory.migrations().next().is_some() {
            POLL_INTERVAL
        } else if is_recovered && cluster.leads(GroupId::DIRECTORY) {
            self.next_scan.saturating_sub(cluster.platform.monotonic())
        } else {
            RECHECK_INTERVAL
        };
        Ok(Requeue::on_view(Some(delay)))
    }
}

/// One pass over the migrations in progress.
struct Migrator<'a> {
    cluster: &'a Cluster,
    completed_at: &'a mut BTreeMap<(u64, u64), Clock>,
}

fn read_error(error: &StoreError) -> ServiceError {
    ServiceError::new(Reason::Internal, format!("failed to read account rows: {error}"))
}

fn account_not_found(account: AccountId) -> ServiceError {
    ServiceError::new(
        Reason::AccountNotFound,
        format!("this node has no complete copy of account {account} in either Raft group"),
    )
}

/// Fails if this node must not copy accounts from `old` to `new`.
fn check_can_copy(view: &View, old: GroupId, new: GroupId) -> Result<(), ServiceError> {
    // Otherwise all voters of the new group would agree on rows that may be damaged.
    if view.has_fences(old) {
        let message = format!("this node's state of {old} differs from a voter's");
        return Err(ServiceError::new(Reason::NotReady, message));
    }
    // Otherwise older nodes would accept the account's records as those of their version.
    if view.apply_version(new) < view.apply_version(old) {
        let message = format!("{new} has an older apply version: upgrade its voters");
        return Err(ServiceError::new(Reason::NotReady, message));
    }
    Ok(())
}

/// A batch of an account's rows and idempotency records.
#[derive(Debug, Default)]
struct Part {
    rows: Vec<MigratedRow>,
    requests: Vec<Vec<u8>>,
    bytes: usize,
    upto: Vec<u8>,
    last: bool,
}

impl Part {
    /// Counts an item of this size, and returns true if it fits.
    fn try_reserve(&mut self, bytes: usize) -> bool {
        let fits = self.bytes == 0 || self.bytes + bytes <= PART_BYTES;
        self.bytes += bytes;
        fits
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
        self.placement.previous_epoch
    }

    /// Returns the account's placement in the destination.
    fn arrived(&self, view: &View) -> Option<LocalPlacement> {
        view.groups.get(&self.new.0)?.placement(self.account).cloned()
    }

    /// Returns about [`ROWS_PER_READ`] live rows from the source group, ordered by their epoch-free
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
                let with_epoch = |key: &[u8]| {
                    let (kind, rest) = (key.first().copied()?, key.get(9..)?);
                    let epoch = self.old_epoch().to_be_bytes();
                    Some([&[76][..], &number, &epoch, &[kind], rest].concat())
                };
                prefix = with_epoch(&plain).unwrap_or_default();
                last = with_epoch(after).unwrap_or_default();
            }
            loop {
                let step = store.records_with_prefix(&prefix, &last, ROWS_PER_READ);
                let step = step.map_err(|e| read_error(&e))?;
                let Some(end) = step.last() else { break };
                last = end.key.to_vec();
                for record in step {
                    let ours = record.dot.origin.group() == Some(self.old);
                    if !ours || record.value.is_none() {
                        continue;
                    }
                    let (_, key) = Key::decode_at(&record.key).ok_or_else(|| {
                        let message =
                            "account has a row of a kind that this build does not support";
                        ServiceError::new(Reason::Internal, message)
                    })?;
                    found.push((key.encode().to_vec(), record));
                }
                if found.len() >= ROWS_PER_READ {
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
        while part.upto.first() != Some(&IDEMPOTENCY_PREFIX) {
            let rows = self.rows(store, &part.upto)?;
            if rows.is_empty() {
                part.upto = vec![IDEMPOTENCY_PREFIX];
            }
            for (key, record) in rows {
                let value = record.value.unwrap_or_default().to_vec();
                if !part.try_reserve(key.len() + value.len() + 32) {
                    return Ok(part);
                }
                part.upto.clone_from(&key);
                part.rows.push(MigratedRow { key, value, revision: record.stamp.revision });
            }
        }
        let cursor = part.upto.get(1..).and_then(|id| core::str::from_utf8(id).ok());
        let ids = old.requests().ids_after(self.account.as_u64(), cursor.unwrap_or_default());
        let (account, mut requests) = (self.account.as_u64(), old.requests().clone());
        for id in ids {
            // This fails if the record was evicted after the view was published. The next pass has
            // a newer view.
            fetch_request(store, self.old, &mut requests, account, id)
                .map_err(|error| read_error(&error))?;
            let Some(row) = requests.row(account, id) else { continue };
            if !part.try_reserve(row.len() + 16) {
                return Ok(part);
            }
            part.upto = [&[IDEMPOTENCY_PREFIX], id.as_bytes()].concat();
            part.requests.push(row.to_vec());
        }
        part.last = true;
        Ok(part)
    }
}

impl Migrator<'_> {
    /// Records the migrations again that a recovery of the directory has discarded.
    async fn resume_lost(&self) {
        let view = self.cluster.views.load();
        let find = |placement| ResumeMigration::find(&view.directory, &view.groups, placement);
        let lost: Vec<_> = view.directory.accounts().filter_map(find).collect();
        for resume in lost {
            let Ok(account) = AccountId::from_u64(resume.account) else { continue };
            tracing::warn!(%account, to = resume.to, "resuming a migration after a recovery");
            let command = MembershipChange::Resume(resume);
            if let Err(error) = self.propose(GroupId::DIRECTORY, account, command).await {
                tracing::info!(%account, %error, "failed to resume the migration; will retry");
                return;
            }
        }
    }

    /// Starts the requested migrations that can finish. Until then, they block nothing.
    async fn start_requested(&self) {
        let view = self.cluster.views.load();
        // Otherwise each account would wait for the same timeout.
        let mut blocked = BTreeSet::new();
        for placement in view.directory.migrations().filter(|p| p.requested_group != 0) {
            let Ok(account) = AccountId::from_u64(placement.account) else { continue };
            let (old, new) = (GroupId(placement.group), GroupId(placement.requested_group));
            if !self.cluster.leads(old) || blocked.contains(&(old, new)) {
                continue;
            }
            if let Err(error) = self.start(account, placement).await {
                tracing::debug!(%account, from = %old, to = %new, %error, "migration cannot start");
                blocked.insert((old, new));
            }
        }
    }

    async fn start(
        &self,
        account: AccountId,
        placement: &AccountPlacement,
    ) -> Result<(), ServiceError> {
        let (old, new) = (GroupId(placement.group), GroupId(placement.requested_group));
        let positions = self.cluster.read_indexes(&[old, new], QUORUM_TIMEOUT.get()).await?;
        wait_for_view(self.cluster, &positions, STEP_TIMEOUT.get()).await?;
        let view = self.cluster.views.load();
        check_can_copy(&view, old, new)?;
        let source = view.groups.get(&old.0);
        match source.and_then(|source| StartMigration::next(&view.directory, placement, source)) {
            Some(start) => {
                self.propose(GroupId::DIRECTORY, account, MembershipChange::Start(start)).await
            }
            None => Ok(()),
        }
    }

    async fn advance_all(&mut self) {
        let view = self.cluster.views.load();
        self.completed_at.retain(|(account, epoch), positions| {
            view.directory.migrating().any(|m| m.account == *account && m.epoch == *epoch)
                && view.check_positions(positions).is_ok()
        });
        for placement in view.directory.migrating() {
            let Ok(account) = AccountId::from_u64(placement.account) else { continue };
            let (old, new) = (GroupId(placement.previous), GroupId(placement.group));
            if !self.cluster.leads(old) {
                continue;
            }
            let migration = Migration { account, old, new, placement };
            let action = view.groups.get(&old.0).and_then(|source| {
                MigrationAction::next(placement, source, migration.arrived(&view).as_ref())
            });
            let result = if action == Some(MigrationAction::Release) {
                self.release(&migration).await
            } else {
                self.transfer(&migration).await
            };
            if let Err(error) = result {
                tracing::info!(
                    %account,
                    from = %old,
                    to = %new,
                    %error,
                    "account migration step failed; will retry"
                );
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
        let envelope = system_envelope(account.as_u64(), command);
        let (index, _) = self.cluster.propose(group, &envelope, STEP_TIMEOUT.get()).await?;
        let position = Clock::from_iter([(self.cluster.origin(group), index)]);
        wait_for_view(self.cluster, &position, STEP_TIMEOUT.get()).await.map(drop)
    }

    /// Fences the account in the source group, and transfers it part by part.
    async fn transfer(&self, migration: &Migration<'_>) -> Result<(), ServiceError> {
        let Migration { account, old, new, placement } = migration;
        // A recovered source can lack the fence of chunks that the destination has.
        if self.cluster.generation(&self.cluster.views.load(), *old) > 0 {
            confirmed_view(self.cluster, *new, STEP_TIMEOUT.get()).await?;
        }
        let mut arrived = migration.arrived(&self.cluster.views.load());
        // Catch up with the log first: gossip does not replicate idempotency records.
        let positions = self.cluster.local_read_index(vec![*old]).await;
        if positions.is_empty() {
            return Ok(());
        }
        wait_for_view(self.cluster, &positions.into_iter().collect(), STEP_TIMEOUT.get()).await?;
        let (epoch, missing) = (placement.epoch, || account_not_found(*account));
        let report = loop {
            let view = self.cluster.views.load();
            let source = view.groups.get(&old.0).ok_or_else(missing)?;
            check_can_copy(&view, *old, *new)?;
            match MigrationAction::next(placement, source, arrived.as_ref()).ok_or_else(missing)? {
                MigrationAction::Fence => {
                    let fence = FenceAccount { epoch, to: new.0 };
                    self.propose(*old, *account, MigrationStep::Fence(fence)).await?;
                }
                MigrationAction::Adopt { fence, after } => {
                    let Part { rows, requests, upto, last, .. } =
                        migration.part(self.cluster.store(), source, &after)?;
                    let adopt = AdoptAccount {
                        epoch,
                        from: old.0,
                        fence: fence.index,
                        base: fence.base,
                        after,
                        up_to: upto,
                        is_last: last,
                        rows,
                        requests,
                    };
                    self.propose(*new, *account, MigrationStep::Adopt(adopt)).await?;
                }
                MigrationAction::Restart => {
                    break MembershipChange::Resume(ResumeMigration::restart(placement));
                }
                MigrationAction::ReportMoved => {
                    tracing::info!(%account, from = %old, to = %new, "account migrated");
                    break MembershipChange::Moved(AccountMoved {
                        account: account.as_u64(),
                        epoch,
                    });
                }
                MigrationAction::Release => return Ok(()),
            }
            arrived = migration.arrived(&self.cluster.views.load());
        };
        self.propose(GroupId::DIRECTORY, *account, report).await
    }

    /// Deletes the account from the source group, once every node serves it from the new one.
    async fn release(&mut self, migration: &Migration<'_>) -> Result<(), ServiceError> {
        let Migration { account, old, new, placement } = migration;
        let view = self.cluster.views.load();
        let key = (account.as_u64(), placement.epoch);
        let now = || view.positions_of(&[GroupId::DIRECTORY, *new]);
        let completed_at = self.completed_at.entry(key).or_insert_with(now).clone();
        let Some(status) = self.cluster.gossip().status().await else { return Ok(()) };
        // This node's own view already covered these positions when they were recorded.
        let mut others = status.peers.iter().filter(|(node, _)| **node != self.cluster.me);
        if !others.all(|(_, published)| published.covers_clock(&completed_at)) {
            return Ok(());
        }
        loop {
            let rows = migration.rows(self.cluster.store(), &[])?;
            if rows.is_empty() {
                break;
            }
            let mut part = Part::default();
            let keys = rows.into_iter().map(|(key, _)| key);
            let keys = keys.take_while(|key| part.try_reserve(key.len() + 8)).collect();
            let release = ReleaseAccount { epoch: migration.old_epoch(), keys };
            self.propose(*old, *account, MigrationStep::Release(release)).await?;
        }
        let released = AccountReleased { account: account.as_u64(), epoch: placement.epoch };
        self.propose(GroupId::DIRECTORY, *account, MembershipChange::Released(released)).await
    }
}

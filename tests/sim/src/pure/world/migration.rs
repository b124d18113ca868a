//! Account migration under client load.
//!
//! As in production, the leader of the source Raft group drives each step, based on its own view of
//! both groups.

use std::time::Duration;

use rand::RngExt;
use tidegate_model::{
    Envelope,
    membership::{
        AccountMoved, AccountReleased, AdoptAccount, FenceAccount, MembershipChange as Membership,
        MigrateAccount, MigrationStep, ReleaseAccount,
    },
    record::AccountPlacement,
};
use tidegate_replica::{Clock, GroupId, NodeId};

use super::{PureWorld, WorldEvent};
use crate::pure::{
    account::{self, CommittedWrite, INITIAL_GROUP, MigratingAccount, REGISTERS},
    bug::Bug,
    group_log::{GroupLog, origin},
    invariants::Observation,
};

/// How often a leader checks for an outgoing migration.
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// Rows per chunk, small so that a migration takes several.
const CHUNK_ROWS: usize = 2;
/// A cursor after all rows, at which idempotency records are transferred.
const IDEMPOTENCY_CURSOR: u8 = 0xff;
/// One response in this many is lost, which makes its client retry.
const RESPONSE_LOSS_ODDS: u32 = 4;

/// A client of the account.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccountSession {
    /// The write being retried until it is acknowledged, and its register.
    pending_write: Option<(u64, u32)>,
    /// Positions from the session's consistency tokens.
    tokens: Clock,
    /// Number of committed writes that the session must observe.
    floor: usize,
}

/// The migrating account and its clients.
#[derive(Debug)]
pub(crate) struct MigrationState {
    pub(crate) account: MigratingAccount,
    sessions: Vec<AccountSession>,
    /// The current migration's epoch, and the positions that all nodes must publish before the
    /// source drops the account.
    release_positions: Option<(u64, Clock)>,
    /// Set once repair is complete, to resume unfinished migrations and writes.
    finishing: bool,
}

impl PureWorld {
    /// Creates the account if the plan has migrations.
    pub(super) fn create_account(&mut self) {
        if !self.plan.has_migrations || !self.options.checks {
            return;
        }
        let account = MigratingAccount::new(self.logs.keys().copied());
        let sessions = vec![AccountSession::default(); self.plan.clients as usize];
        for session in 0..sessions.len() {
            self.schedule(Duration::from_millis(300), WorldEvent::AccountClientStep(session));
        }
        self.migration =
            Some(MigrationState { account, sessions, release_positions: None, finishing: false });
        let Some(directory) = self.logs.get_mut(&GroupId::DIRECTORY) else { return };
        let placement = MigratingAccount::placement_record(directory.end() + 1);
        let stored = account::to_store_record(GroupId::DIRECTORY, placement.clone());
        directory.append(self.now, placement.dot.sequence, vec![stored]);
        if let Some(migration) = &mut self.migration {
            let applied = migration.account.directory.apply_record(&placement);
            debug_assert!(applied.is_ok(), "the directory accepts placement records");
        }
        for envelope in account::bootstrap_commands() {
            let Some(home) = self.logs.get(&INITIAL_GROUP) else { return };
            self.propose(home.leader, INITIAL_GROUP, &envelope);
        }
        self.schedule(POLL_INTERVAL, WorldEvent::MigrationStep);
    }

    /// Proposes a command through `via` and commits it. Returns the log index, the revision and
    /// whether it wrote records, or `None` if the leader is unreachable or the command is rejected.
    fn propose(
        &mut self,
        via: NodeId,
        group: GroupId,
        envelope: &Envelope,
    ) -> Option<(u64, u64, bool)> {
        let home = self.logs.get_mut(&group)?;
        let (leader, index) = (home.leader, home.end() + 1);
        if self.now > Duration::ZERO {
            let reaches = via == leader
                || self.net.can_communicate(via, leader) && self.net.can_communicate(leader, via);
            if !reaches || !self.leads(leader, group) {
                self.counts.rejected_writes += 1;
                return None;
            }
        }
        let time = u64::try_from(self.now.as_millis()).unwrap_or(u64::MAX);
        let account = &mut self.migration.as_mut()?.account;
        let (records, revision) = account.apply(group, index, time, envelope);
        // Rejected and duplicate commands still occupy a log entry.
        let wrote = !records.is_empty();
        let stored = records.into_iter().map(|r| account::to_store_record(group, r)).collect();
        self.logs.get_mut(&group)?.append(self.now, index, stored);
        self.counts.commits += 1;
        self.apply_log(leader);
        revision.map(|revision| (index, revision, wrote))
    }

    /// Starts migrating the account to the other of the first two Raft groups. Returns `false` if
    /// the directory is unavailable or rejects it.
    pub(super) fn start_migration(&mut self) -> bool {
        let Some(migration) = &self.migration else { return false };
        let Some(placement) = migration.account.placement() else { return false };
        let change = MigrateAccount { account: placement.account, group: 3 - placement.group };
        let Some(leader) = self.logs.get(&GroupId::DIRECTORY).map(|d| d.leader) else {
            return false;
        };
        let envelope = account::system_command(Membership::Move(change));
        let started = self.propose(leader, GroupId::DIRECTORY, &envelope).is_some();
        self.counts.migrations_started += u64::from(started);
        started
    }

    /// Returns `true` if no migration or client write is in progress.
    pub(crate) fn account_is_done(&self) -> bool {
        self.migration.as_ref().is_none_or(|migration| {
            !migration.account.is_migrating()
                && migration.sessions.iter().all(|s| s.pending_write.is_none())
        })
    }

    /// Returns `true` while account activity is suspended for repair.
    fn is_account_paused(&self) -> bool {
        self.healed && !self.migration.as_ref().is_some_and(|migration| migration.finishing)
    }

    /// Resumes unfinished migrations and writes. Returns `false` if the run has no migrating
    /// account.
    pub(crate) fn finish_account(&mut self) -> bool {
        self.migration.as_mut().is_some_and(|migration| {
            migration.finishing = true;
            true
        })
    }

    /// Lets the source Raft group's leader take the next migration step.
    pub(super) fn drive_migrations(&mut self) {
        let leaders: Vec<(GroupId, NodeId)> =
            self.logs.values().map(|h| (h.group, h.leader)).collect();
        for (old, leader) in leaders {
            if old != GroupId::DIRECTORY && !self.is_account_paused() && self.leads(leader, old) {
                self.migration_step(leader, old);
            }
        }
        self.schedule(POLL_INTERVAL, WorldEvent::MigrationStep);
    }

    #[expect(clippy::too_many_lines, reason = "a linear sequence of steps")]
    fn migration_step(&mut self, leader: NodeId, old: GroupId) {
        let Some(node) = self.nodes.get(&leader) else { return };
        let state = node.disk.view();
        let view = account::view(state);
        let Some(placement) = view.directory.migrating().next().cloned() else { return };
        if placement.previous != old.0 {
            return;
        }
        if placement.moved {
            self.release_account(leader, old, &placement);
            return;
        }
        // The leader must have applied its whole log.
        if state.clock.get(origin(old)) < self.logs.get(&old).map_or(0, GroupLog::end) {
            return;
        }
        let new = GroupId(placement.group);
        let placement_in = |group: GroupId, epoch: u64| {
            let placement_in = view.groups.get(&group.0).and_then(|g| g.placement(account::id()));
            placement_in.filter(|placement_in| placement_in.epoch == epoch)
        };
        let fence = placement_in(old, placement.epoch - 1)
            .and_then(|placement_in| placement_in.fence.as_deref());
        let (fence, base) = match fence {
            Some(fence) => (fence.index, fence.base),
            None if self.options.bug == Bug::MigrateWithoutFence => {
                let position = state.clock.get(origin(old));
                let home = placement_in(old, placement.epoch - 1)
                    .and_then(|placement_in| placement_in.source.as_ref());
                (position, home.map_or(0, |home| home.base) + position)
            }
            None => {
                let fence = FenceAccount { epoch: placement.epoch, to: new.0 };
                let envelope = account::system_command(MigrationStep::Fence(fence));
                self.propose(leader, old, &envelope);
                return;
            }
        };
        let target = placement_in(new, placement.epoch);
        if target.is_some_and(tidegate_model::LocalPlacement::is_installed) {
            let moved = AccountMoved { account: placement.account, epoch: placement.epoch };
            let envelope = account::system_command(Membership::Moved(moved));
            let result = self.propose(leader, GroupId::DIRECTORY, &envelope);
            self.counts.migrations_completed += u64::from(result.is_some_and(|(.., wrote)| wrote));
            return;
        }
        let after = target
            .and_then(|placement_in| placement_in.source.as_ref())
            .map(|home| home.up_to.clone());
        let after = after.unwrap_or_default();
        let rows = account::rows(state, old, placement.epoch - 1);
        let mut rows: Vec<_> = rows.into_values().filter(|row| row.key > after).collect();
        let last = rows.len() <= CHUNK_ROWS || after.first() == Some(&IDEMPOTENCY_CURSOR);
        rows.truncate(CHUNK_ROWS);
        let upto = match rows.last() {
            Some(row) if !last => row.key.clone(),
            _ => vec![IDEMPOTENCY_CURSOR],
        };
        let source = self.migration.as_ref().and_then(|m| m.account.groups.get(&old));
        let mut requests = source.map_or_default(|group| {
            let (records, number) = (group.requests(), account::id().as_u64());
            let rows = records.ids_after(number, "").filter_map(|id| records.row(number, id));
            rows.map(|row| row.to_vec()).collect::<Vec<_>>()
        });
        if !last || self.options.bug == Bug::IdempotencyNotMigrated {
            requests.clear();
        }
        let last = last || self.options.bug == Bug::PartialMigration;
        let (epoch, from) = (placement.epoch, old.0);
        let adopt = AdoptAccount {
            epoch,
            from,
            fence,
            base,
            after,
            up_to: upto,
            is_last: last,
            rows,
            requests,
        };
        let envelope = account::system_command(MigrationStep::Adopt(adopt));
        let result = self.propose(leader, new, &envelope);
        self.counts.chunks_migrated += u64::from(result.is_some_and(|(.., wrote)| wrote));
    }

    /// Drops the account from the source Raft group once every member has published the target's
    /// copy.
    fn release_account(&mut self, leader: NodeId, old: GroupId, placement: &AccountPlacement) {
        let (epoch, bug) = (placement.epoch, self.options.bug);
        let Some(node) = self.nodes.get(&leader) else { return };
        let Some(replica) = &node.replica else { return };
        let state = node.disk.view();
        let positions = [GroupId::DIRECTORY, GroupId(placement.group)]
            .map(|g| (origin(g), state.clock.get(origin(g))));
        let Some(migration) = &mut self.migration else { return };
        if migration.release_positions.as_ref().is_none_or(|(known_epoch, _)| *known_epoch != epoch)
        {
            migration.release_positions = Some((epoch, Clock::from_iter(positions)));
        }
        let release_positions =
            migration.release_positions.as_ref().map_or_default(|(_, clock)| clock.clone());
        let is_lagging = |member: NodeId| {
            member != leader
                && !replica.peer_clock(member).is_some_and(|c| c.covers_clock(&release_positions))
        };
        if bug != Bug::ReleasedTooEarly && replica.members().any(|m| is_lagging(m.node)) {
            return;
        }
        let keys: Vec<_> =
            account::rows(state, old, epoch - 1).into_keys().take(CHUNK_ROWS).collect();
        if !keys.is_empty() {
            let release = ReleaseAccount { epoch: epoch - 1, keys };
            self.propose(leader, old, &account::system_command(MigrationStep::Release(release)));
            return;
        }
        let released = AccountReleased { account: placement.account, epoch };
        let envelope = account::system_command(Membership::Released(released));
        self.propose(leader, GroupId::DIRECTORY, &envelope);
    }

    /// Issues one request for a client of the account.
    pub(super) fn account_client_step(&mut self, session: usize) {
        let (writes, pause) =
            (self.random.account.random_bool(0.5), self.random.account.random_range(5..60));
        if !self.is_account_paused()
            && let Some(via) = self.pick_account_node()
        {
            // Pending writes are retried even after faults end.
            let pending_write =
                self.migration.as_ref().and_then(|m| m.sessions.get(session)?.pending_write);
            if pending_write.is_some() || writes && !self.healed {
                self.write_account(session, via);
            } else {
                self.read_account(session, via);
            }
        }
        self.schedule(Duration::from_millis(pause), WorldEvent::AccountClientStep(session));
    }

    fn pick_account_node(&mut self) -> Option<NodeId> {
        let up: Vec<NodeId> =
            self.nodes.iter().filter(|(_, n)| n.is_running()).map(|(id, _)| *id).collect();
        let index = self.random.account.random_range(0..up.len().max(1));
        up.get(index).copied()
    }

    /// Writes a register through a node, which routes it according to its own view.
    fn write_account(&mut self, session: usize, via: NodeId) {
        let (register, lost) = (
            self.random.account.random_range(0..REGISTERS),
            self.random.account.random_ratio(1, RESPONSE_LOSS_ODDS),
        );
        let Some(migration) = &mut self.migration else { return };
        let Some(client) = migration.sessions.get_mut(session) else { return };
        let (write, register) = *client.pending_write.get_or_insert_with(|| {
            migration.account.writes_started += 1;
            (migration.account.writes_started, register)
        });
        let Some(node) = self.nodes.get(&via) else { return };
        let view = account::view(node.disk.view());
        let Ok(group) = view.group_of(account::id()) else { return };
        let epoch = view.directory.account(account::id()).map_or(0, |p| p.epoch);
        let directory = node.disk.view().clock.get(origin(GroupId::DIRECTORY));
        let result = self.propose(via, group, &account::write(write, register));
        let Some((index, revision, wrote)) = result else { return };
        let Some(migration) = &mut self.migration else { return };
        if wrote {
            migration.account.committed.push(CommittedWrite { write, register, revision });
        }
        let write_index =
            migration.account.committed.iter().position(|committed| committed.write == write);
        let Some(client) = migration.sessions.get_mut(session).filter(|_| !lost) else { return };
        self.counts.account_writes += 1;
        self.counts.deduplicated_writes += u64::from(!wrote);
        client.pending_write = None;
        client.floor = client.floor.max(write_index.map_or(0, |write_index| write_index + 1));
        client.tokens.advance(origin(group), index);
        if epoch > 0 {
            client.tokens.advance(origin(GroupId::DIRECTORY), directory);
        }
        let observation = Observation::AccountWritten {
            write,
            revision,
            committed: &migration.account.committed,
        };
        self.checker.check(self.now, &observation, &self.logs);
    }

    /// Reads the account from a node, and checks the session's floor if the node covers its tokens.
    fn read_account(&mut self, session: usize, via: NodeId) {
        let Some(migration) = &self.migration else { return };
        let Some(client) = migration.sessions.get(session) else { return };
        let Some(node) = self.nodes.get(&via) else { return };
        let state = node.disk.view();
        let covers = state.clock.covers_clock(&client.tokens);
        let floor = if covers { client.floor } else { 0 };
        self.counts.account_reads += 1;
        self.counts.account_reads_migrating += u64::from(migration.account.is_migrating());
        let view = account::view(state);
        // The tokens of an account that never migrated do not cover the directory, so the node may
        // not know the account yet.
        if view.directory.account(account::id()).is_none() {
            return;
        }
        let values = account::register_values(&view);
        let committed = &migration.account.committed;
        let observation = Observation::AccountRead { node: via, values, floor, committed };
        self.checker.check(self.now, &observation, &self.logs);
    }

    /// Checks that every node shows all committed writes.
    pub(crate) fn check_final_account(&mut self) {
        let Some(migration) = &self.migration else { return };
        let committed = &migration.account.committed;
        for (id, node) in &self.nodes {
            let values = account::register_values(&account::view(node.disk.view()));
            let observation =
                Observation::AccountRead { node: *id, values, floor: committed.len(), committed };
            self.checker.check(self.now, &observation, &self.logs);
        }
        let observation =
            Observation::AccountSettled { migrating: migration.account.is_migrating() };
        self.checker.check(self.now, &observation, &self.logs);
    }
}

//! A minimal driver that implements the contract of `Replica`.

use std::{sync::Arc, time::Duration};

use rand::{Rng, RngExt};
use tidegate_replica::{
    Alarm, Clock, ConfirmId, Dot, GroupId, Members, MergeBatch, NodeId, Origin, Output,
    PropagationEvent, Replica, ReplicaConfig,
};

use super::{PureWorld, TICK, WorldEvent, is_poison};
use crate::pure::{
    bug::Bug,
    clocks::{DRIFT_PPM_MAX, LocalClock, max_real_duration},
    disk::{OnDurable, PendingWrite},
    group_log::origin,
    invariants::Observation,
    layout::{self, MEMBERS},
    quarantine::local_origin,
    state::WriteBatch,
};

/// Delay before a follower learns of a commit.
const REPLICATION_DELAY: Duration = Duration::from_millis(2);

impl PureWorld {
    /// Starts a node from its disk.
    pub(crate) fn start(&mut self, id: NodeId) {
        let bug = self.options.bug;
        let seed = if bug == Bug::NonceReused { id.0 } else { self.random.restarts.next_u64() };
        let reading = Duration::from_millis(self.random.restarts.random_range(0..1_000_000_000));
        let drift = self.random.restarts.random_range(-DRIFT_PPM_MAX..=DRIFT_PPM_MAX);
        let phase = Duration::from_micros(self.random.restarts.random_range(0..20_000));
        let now = self.now;
        if self.nodes.get(&id).is_some_and(|n| n.disk.is_damaged()) {
            // Startup scans the whole store.
            self.replace_damaged_node(id);
            return;
        }
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let config = ReplicaConfig::new(id, layout::region_name(node.region));
        let clock = node.disk.clock();
        let mut replica = Replica::new(config, clock.clone(), seed);
        replica.set_validator(|r| {
            if is_poison(r) { Err("unknown record format".to_owned()) } else { Ok(()) }
        });
        replica.set_incarnation(1);
        node.pushed_upto = clock.get(local_origin(id));
        replica.published(&clock, &node.disk.durable.digests(&clock));
        node.replica = Some(replica);
        node.clock = LocalClock::new(now, reading, drift);
        let boot = node.boot;
        self.counts.node_starts += 1;
        self.refresh_members(id);
        let changed: Vec<GroupId> = clock.iter().filter_map(|(o, _)| o.group()).collect();
        self.check_view(id, &changed);
        self.check_quarantines(id);
        self.record_publish_times(id, &clock);
        self.schedule(phase, WorldEvent::Tick { node: id, boot });
        self.mark(id, "start", || "starts".to_owned());
        self.drain(id);
    }

    /// Cuts a node's power, keeping `kept` unsynced writes.
    pub(crate) fn stop(&mut self, id: NodeId, kept: usize) {
        let Some(node) = self.nodes.get_mut(&id).filter(|n| n.replica.is_some()) else { return };
        if let Some(replica) = &node.replica {
            self.counts.add(&replica.counters());
        }
        self.counts.writes_lost += node.stop(kept) as u64;
        self.mark(id, "stop", || "stops".to_owned());
    }

    pub(super) fn tick(&mut self, id: NodeId, boot: u32) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id).filter(|n| n.boot == boot) else { return };
        if node.replica.is_none() {
            return;
        }
        if !node.paused {
            self.apply_log(id);
            // Retry writes that were blocked by a full disk.
            self.sync(id);
            if let Some(node) = self.nodes.get_mut(&id) {
                node.with_replica(now, |replica, local, _| replica.tick(local));
            }
            self.drain(id);
            if self.options.checks {
                self.check_staleness(id);
            }
        }
        self.schedule(TICK, WorldEvent::Tick { node: id, boot });
    }

    /// Applies a voter's outstanding log entries.
    pub(super) fn apply_log(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id).filter(|n| n.is_running()) else { return };
        let mut wrote = false;
        for group in node.voter_of.clone() {
            let Some(log) = self.logs.get(&group) else { continue };
            let origin = origin(group);
            let applied = node.disk.written.clock.get(origin);
            let upto = if log.leader == id {
                log.end()
            } else if self.net.can_communicate(log.leader, id) {
                log.end_at(self.now.saturating_sub(REPLICATION_DELAY))
            } else {
                continue;
            };
            if upto <= applied {
                continue;
            }
            let entries = log.entries_after(applied).iter().take_while(|e| e.frame.upto <= upto);
            let mut frames: Vec<_> = entries.map(|e| e.frame.clone()).collect();
            let records: Vec<_> = frames.iter().flat_map(|f| f.records.iter().cloned()).collect();
            let poisoned = records.iter().filter(|r| is_poison(r)).map(|r| r.dot).collect();
            let clock = Clock::from_iter([(origin, upto)]);
            let leads = log.leader == id;
            if !leads {
                for frame in &mut frames {
                    frame.records.clear();
                }
            }
            let rows = WriteBatch { records, poisoned, clock, ..WriteBatch::default() };
            node.disk.write(rows, OnDurable::Applied { frames, leads });
            wrote = true;
        }
        if wrote {
            self.sync(id);
        }
    }

    /// Starts a sync, unless one is running or nothing is pending.
    pub(super) fn sync(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        if node.disk.syncing > 0 || node.disk.pending.is_empty() {
            return;
        }
        if node.disk.full && self.options.bug != Bug::FullDiskIgnored {
            return;
        }
        node.disk.syncing = match self.options.bug {
            // Sync one write at a time, so that power can fail between the clock and its records.
            Bug::ClockFirst => 1,
            _ => node.disk.pending.len(),
        };
        let (latency, boot) = (node.sync_latency, node.boot);
        self.schedule(latency, WorldEvent::Synced { node: id, boot });
    }

    pub(super) fn on_synced(&mut self, id: NodeId, boot: u32) {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id).filter(|n| n.boot == boot) else { return };
        if node.paused {
            node.inbox.push(WorldEvent::Synced { node: id, boot });
            return;
        }
        if node.disk_fails {
            self.counts.disks_failed += 1;
            self.stop(id, 0);
            return;
        }
        if node.tears_next_sync {
            self.tear_write(id);
            return;
        }
        if node.disk.full && self.options.bug != Bug::FullDiskIgnored {
            node.disk.syncing = 0;
            self.counts.disk_full_syncs += 1;
            return;
        }
        let mut changed = Clock::default();
        for PendingWrite { rows, on_durable } in node.disk.complete_sync() {
            let Some(node) = self.nodes.get_mut(&id) else { return };
            match on_durable {
                OnDurable::Merged { id: merge, publish } => {
                    node.with_replica(now, |replica, _, _| replica.persisted(merge));
                    if publish {
                        changed.join(&rows.clock);
                    }
                }
                OnDurable::Applied { frames, leads } => {
                    changed.join(&rows.clock);
                    for frame in frames {
                        if leads {
                            for record in &frame.records {
                                self.commit_times.entry((id, record.dot)).or_insert(now);
                            }
                        }
                        node.with_replica(now, |replica, local, _| {
                            replica.committed(local, frame, leads);
                        });
                    }
                }
                OnDurable::Appended { record } => {
                    changed.join(&rows.clock);
                    self.on_appended(id, record);
                }
                OnDurable::Nothing => {}
            }
        }
        self.publish(id, &changed);
        self.sync(id);
        self.drain(id);
    }

    /// Publishes the durable state of the origins in `changed`.
    pub(super) fn publish(&mut self, id: NodeId, changed: &Clock) {
        if changed.is_empty() {
            return;
        }
        let groups: Vec<GroupId> = changed.iter().filter_map(|(o, _)| o.group()).collect();
        self.check_view(id, &groups);
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let view = node.disk.view();
        let positions: Clock = changed.iter().map(|(o, _)| (o, view.clock.get(o))).collect();
        let digests = view.digests(&positions);
        if let Some(replica) = &mut node.replica {
            replica.published(&positions, &digests);
        }
        self.record_publish_times(id, &positions);
        self.counts.publications += 1;
        if positions.iter().any(|(o, _)| o.group().is_none()) {
            self.check_quarantines(id);
        }
        if groups.contains(&GroupId::DIRECTORY) {
            self.refresh_members(id);
        }
        self.mark(id, "publish", || {
            positions.iter().map(|(o, n)| format!("{o}:{n}")).collect::<Vec<_>>().join(" ")
        });
    }

    fn record_publish_times(&mut self, id: NodeId, positions: &Clock) {
        for (origin, position) in positions.iter() {
            let times = self.published.entry((id, origin)).or_default();
            if times.last().is_none_or(|(last, _)| *last < position) {
                times.push((position, self.now));
            }
        }
    }

    fn check_view(&mut self, id: NodeId, changed: &[GroupId]) {
        if !self.options.checks {
            return;
        }
        let Some(node) = self.nodes.get(&id) else { return };
        let (view, durable) = (node.disk.view(), &node.disk.durable.clock);
        let observation =
            Observation::Published { node: id, view, positions: &view.clock, changed, durable };
        self.checker.check(self.now, &observation, &self.logs);
    }

    /// Reloads members and voter roles from the node's copy of the directory.
    fn refresh_members(&mut self, id: NodeId) {
        let bug = self.options.bug;
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let record = node.disk.view().record(GroupId::DIRECTORY, MEMBERS);
        let Some(value) = record.and_then(|r| r.value.clone()) else { return };
        if self.members_cache.0 != value {
            let members: Members = layout::decode(&value).into_iter().collect();
            self.members_cache = (value.clone(), Arc::new(members));
        }
        let members = Arc::clone(&self.members_cache.1);
        node.voter_of = members.get(id).map_or_default(|m| m.voter_of.clone());
        if let Some(replica) = &mut node.replica {
            let own = if bug == Bug::OwnGossip { Vec::new() } else { node.voter_of.clone() };
            replica.share_members(members);
            replica.set_own_groups(own);
        }
    }

    /// Executes a state machine's pending outputs.
    pub(super) fn drain(&mut self, id: NodeId) {
        while !self.nodes.get(&id).is_some_and(|n| n.damaged)
            && let Some(output) =
                self.nodes.get_mut(&id).and_then(|n| n.replica.as_mut()).and_then(Replica::poll)
        {
            match output {
                Output::Send { to, message, .. } => self.send_message(id, to, message),
                Output::Merge(batch) => self.merge(id, batch),
                // This world does not model signatures, so every check passes.
                Output::Check(state) => {
                    let now = self.now;
                    let Some(node) = self.nodes.get_mut(&id) else { return };
                    node.with_replica(now, |replica, local, records| {
                        replica.checked(local, state, true, records);
                    });
                }
                Output::ContinueResponse(reply) => {
                    let now = self.now;
                    let Some(node) = self.nodes.get_mut(&id) else { return };
                    node.with_replica(now, |replica, _, records| {
                        replica.send_next_page(reply, records);
                    });
                }
                Output::Confirm { id: confirm, groups } => self.confirm(id, confirm, &groups),
                Output::Propagated(event) => self.on_propagated(id, &event),
                Output::Alarm(alarm) => self.on_alarm(id, &alarm),
            }
        }
        if self.nodes.get(&id).is_some_and(|n| n.damaged && n.replica.is_some()) {
            self.replace_damaged_node(id);
        }
    }

    fn merge(&mut self, id: NodeId, batch: MergeBatch) {
        let bug = self.options.bug;
        let MergeBatch { id: merge, writes, rejected: poisoned, clock, replaced, publish, .. } =
            batch;
        let first = writes.first().map(|r| r.dot.origin);
        let Some(node) = self.nodes.get_mut(&id) else { return };
        for origin in first.into_iter().chain(clock.iter().map(|(o, _)| o)) {
            let votes = origin.group().is_some_and(|g| node.voter_of.contains(&g));
            let observation = Observation::Merging { node: id, origin, votes };
            self.checker.check(self.now, &observation, &self.logs);
        }
        self.counts.merges += 1;
        // Overwriting a row reads it first.
        if node.disk.corruption().is_some_and(|rot| writes.iter().any(|r| r.key == rot.key)) {
            node.damaged = true;
            return;
        }
        if bug == Bug::PoisonStops && !poisoned.is_empty() {
            return;
        }
        let is_full_state = replaced.is_some();
        let rows = WriteBatch {
            records: writes,
            poisoned,
            clock: clock.clone(),
            replaced,
            ..WriteBatch::default()
        };
        node.disk.write(rows, OnDurable::Merged { id: merge, publish });
        if is_full_state {
            self.mark(id, "full-state", || "installs a full state".to_owned());
        }
        if bug == Bug::PublishBeforeDurable && publish {
            self.publish(id, &clock);
        }
        self.sync(id);
    }

    /// Starts a `ReadIndex` for those of `groups` that the node leads.
    fn confirm(&mut self, id: NodeId, confirm: ConfirmId, groups: &[GroupId]) {
        let Some(node) = self.nodes.get(&id) else { return };
        let boot = node.boot;
        if self.options.bug == Bug::EchoByLease {
            let leads = |g: &&GroupId| self.logs.get(g).is_some_and(|h| h.leader == id);
            let led = groups.iter().filter(|g| leads(g) || node.assumed_leader_of.contains(g));
            let own = |g: &GroupId| (origin(*g), node.disk.written.clock.get(origin(*g)));
            let positions = led.map(own).collect();
            self.on_confirmed(id, boot, confirm, positions);
            return;
        }
        let led = groups.iter().filter(|g| self.leads(id, **g));
        let positions: Vec<_> =
            led.filter_map(|g| self.logs.get(g).map(|h| (origin(*g), h.end()))).collect();
        if positions.is_empty() {
            self.on_confirmed(id, boot, confirm, positions);
        } else {
            let event = WorldEvent::Confirmed { node: id, boot, id: confirm, positions };
            self.schedule(REPLICATION_DELAY, event);
        }
    }

    pub(super) fn on_confirmed(
        &mut self,
        id: NodeId,
        boot: u32,
        confirm: ConfirmId,
        mut positions: Vec<(Origin, u64)>,
    ) {
        if self.options.bug != Bug::EchoByLease {
            positions.retain(|(o, _)| o.group().is_some_and(|g| self.leads(id, g)));
        }
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id).filter(|n| n.boot == boot) else { return };
        if node.paused {
            node.inbox.push(WorldEvent::Confirmed { node: id, boot, id: confirm, positions });
            return;
        }
        self.counts.confirmations += u64::from(!positions.is_empty());
        node.with_replica(now, |replica, local, _| replica.confirmed(local, confirm, positions));
        self.drain(id);
    }

    /// Returns when a change was published on a node.
    pub(crate) fn published_at(&self, node: NodeId, dot: Dot) -> Option<Duration> {
        let times = self.published.get(&(node, dot.origin))?;
        let index = times.partition_point(|(position, _)| *position < dot.sequence);
        times.get(index).map(|(_, time)| *time)
    }

    fn on_propagated(&mut self, home: NodeId, event: &PropagationEvent) {
        self.counts.propagation_events += 1;
        if !self.options.checks {
            return;
        }
        let committed_at = self.commit_times.get(&(home, event.dot)).copied().unwrap_or_default();
        let took = self
            .published_at(event.node, event.dot)
            .map(|position| position.saturating_sub(committed_at));
        self.checker.check(self.now, &Observation::Propagated { home, event, took }, &self.logs);
    }

    fn on_alarm(&mut self, id: NodeId, alarm: &Alarm) {
        self.counts.alarms += 1;
        self.mark(id, "alarm", || alarm.to_string());
        let observation = Observation::Alarmed { node: id, alarm, poison: &self.poison };
        self.checker.check(self.now, &observation, &self.logs);
    }

    /// Compares each staleness bound with the age of the first unpublished commit.
    fn check_staleness(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(&id) else { return };
        let Some(replica) = &node.replica else { return };
        let local = node.clock.at(self.now);
        for (group, log) in &self.logs {
            let Some(bound) = replica.staleness(local, &[*group]) else { continue };
            let position = replica.published_clock().get(origin(*group));
            let first_missing = log.entries_after(position).first();
            let actual =
                first_missing.map_or(Duration::ZERO, |e| self.now.saturating_sub(e.committed_at));
            let observation = Observation::Bound {
                node: id,
                group: *group,
                bound: max_real_duration(bound),
                actual,
            };
            self.checker.check(self.now, &observation, &self.logs);
        }
    }
}

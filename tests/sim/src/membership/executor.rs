//! Executes the steps of a membership run.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use futures::future::LocalBoxFuture;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_client::Operation;
use tidegate_proto::{
    cluster::v1::{ChangeVotersRequest, Node, RegisterNodeRequest, RemoveNodeRequest},
    membership::v1::{MigrateAccountRequest, TransferLeaderRequest},
};
use tidegate_replica::Clock;
use tokio::sync::{mpsc, oneshot};
use turmoil::Sim;

use super::{
    admin::{Admin, RECOVERY_TIMEOUT},
    steps::NODES_MAX,
};
use crate::{
    BoxError,
    network::{address, elapsed, host},
    operator::{ACCOUNT, GROUPS, SharedRoster},
    plan::HOME,
    scenario::Step,
    settings::Settings,
    world::{CLIENTS_HOST, DiskImage, KeyFiles, SimCluster, peer_config, raft_rows::StoredLog},
};

/// The node that joins at the end of every run.
pub(super) const LAST_NODE: u64 = NODES_MAX + 1;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the cluster must be free of faults before and after a rollback to be sure to detect it.
const DETECTION_TIME: Duration = Duration::from_secs(3);

/// The simulation, and what the operator knows about its machines.
pub(super) struct Executor<'a, 'b> {
    pub(super) sim: &'a mut Sim<'b>,
    pub(super) cluster: SimCluster,
    pub(super) admin: Admin,
    pub(super) random: ChaCha8Rng,
    /// Tasks for the clients' host.
    tasks: mpsc::UnboundedSender<LocalBoxFuture<'static, ()>>,
    /// Nodes that were started and not destroyed.
    pub(super) present: BTreeSet<u64>,
    destroyed: BTreeSet<u64>,
    /// Nodes that the operator tried to remove.
    pub(super) removed: BTreeSet<u64>,
    /// Stopped nodes, each with the directory's voters at that time.
    stopped: BTreeMap<u64, BTreeSet<u64>>,
    copies: BTreeMap<u64, (Duration, DiskImage)>,
    /// When each log was rolled back, by group and Raft ID.
    pub(super) rolled_back: BTreeMap<(u32, u64), Duration>,
    /// The positions that a recovery kept, for each group whose only copy was destroyed.
    pub(super) lost_copies: Vec<Clock>,
    /// The error of the last recovery after the faults ended, or an empty string.
    pub(super) recovery_error: String,
    has_network_fault: bool,
    /// When a fault last started or ended.
    last_fault: Duration,
    /// Whether a node's task has failed, after which the simulation cannot continue.
    pub(super) is_broken: bool,
    /// Whether the run has failed. Further violations must not interrupt its report.
    pub(super) is_reporting: bool,
}

pub(super) fn registration(id: u64) -> RegisterNodeRequest {
    let (peer_address, client_address) = address(id);
    let node = Node { id, region: HOME.to_owned(), peer_address, client_address };
    RegisterNodeRequest { node: Some(node), ..Default::default() }
}

impl<'a, 'b> Executor<'a, 'b> {
    /// Creates all hosts in one region, and starts the first `voters` of them.
    pub(super) fn new(
        sim: &'a mut Sim<'b>,
        files: &KeyFiles,
        settings: &Settings,
        voters: u64,
    ) -> Self {
        let (roster, present) = (SharedRoster::default(), (1..=voters).collect::<BTreeSet<_>>());
        roster.lock().regions = (1..=LAST_NODE).map(|node| (node, HOME.to_owned())).collect();
        roster.lock().serving.clone_from(&present);
        roster.lock().voters.clone_from(&present);
        let cluster = SimCluster::start(sim, files, settings.seed, settings.bug, roster);
        for node in voters + 1..=LAST_NODE {
            sim.crash(host(node));
        }
        let (tasks, mut queue) = mpsc::unbounded_channel::<LocalBoxFuture<'static, ()>>();
        sim.client(CLIENTS_HOST, async move {
            while let Some(task) = queue.recv().await {
                tokio::task::spawn_local(task);
            }
            Ok(())
        });
        Self {
            sim,
            admin: Admin { ledger: Rc::default(), observer: cluster.observe() },
            cluster,
            random: ChaCha8Rng::seed_from_u64(!settings.seed),
            tasks,
            present,
            destroyed: BTreeSet::new(),
            removed: BTreeSet::new(),
            stopped: BTreeMap::new(),
            copies: BTreeMap::new(),
            rolled_back: BTreeMap::new(),
            lost_copies: Vec::new(),
            recovery_error: String::new(),
            has_network_fault: false,
            last_fault: Duration::ZERO,
            is_broken: false,
            is_reporting: false,
        }
    }

    /// Waits for the new cluster, and starts the workload.
    pub(super) fn bootstrap(&mut self) -> Result<(), BoxError> {
        if !self.settle()? {
            return Err("the cluster did not bootstrap".into());
        }
        self.call(self.admin.clone().create_key())??;
        self.spawn(self.admin.clone().run_workload());
        self.advance(1_000)
    }

    fn tick(&mut self) -> Result<(), BoxError> {
        self.cluster.supervise(self.sim);
        self.sim.step().inspect_err(|_| self.is_broken = true)?;
        let violation = self.admin.observer.lock().violation.take().filter(|_| !self.is_reporting);
        violation.map_or(Ok(()), |error| Err(error.into()))
    }

    fn run_until(
        &mut self,
        timeout: Duration,
        done: impl Fn(&Self) -> bool,
    ) -> Result<(), BoxError> {
        let end = self.sim.elapsed() + timeout;
        while self.sim.elapsed() < end && !done(self) {
            self.tick()?;
        }
        Ok(())
    }

    pub(super) fn advance(&mut self, millis: u64) -> Result<(), BoxError> {
        self.run_until(Duration::from_millis(millis), |_| false)
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        drop(self.tasks.send(Box::pin(task)));
    }

    /// Runs a task on the clients' host, and returns its output.
    pub(super) fn call<T: 'static>(
        &mut self,
        task: impl Future<Output = T> + 'static,
    ) -> Result<T, BoxError> {
        let (sender, mut receiver) = oneshot::channel();
        self.spawn(async move { drop(sender.send(task.await)) });
        loop {
            self.tick()?;
            if let Ok(output) = receiver.try_recv() {
                return Ok(output);
            }
        }
    }

    /// Repeats a request for long enough to outlast an election.
    pub(super) fn require<T: 'static, F>(
        &mut self,
        what: &str,
        request: impl Fn(Admin) -> F,
    ) -> Result<(), BoxError>
    where
        F: Future<Output = Result<T, BoxError>> + 'static,
    {
        let end = self.sim.elapsed() + SETTLE_TIMEOUT;
        while let Err(error) = self.call(request(self.admin.clone()))? {
            if self.sim.elapsed() > end {
                return Err(format!("failed to {what}: {error}").into());
            }
            self.advance(500)?;
        }
        Ok(())
    }

    /// Runs a command in the background, and counts `events` if it succeeds.
    fn background<T>(
        &self,
        step: &Step,
        events: Vec<&'static str>,
        command: impl Future<Output = Result<T, BoxError>> + 'static,
    ) {
        let (admin, step) = (self.admin.clone(), step.clone());
        admin.ledger.borrow_mut().pending += 1;
        self.spawn(async move {
            if let Err(error) = command.await {
                admin.note(elapsed(), &format!("  {step:?} failed: {error}"));
            } else {
                admin.note(elapsed(), &format!("  {step:?} succeeded"));
                admin.ledger.borrow_mut().events.extend(events);
            }
            admin.ledger.borrow_mut().pending -= 1;
        });
    }

    fn command<O: Operation + 'static>(&self, step: &Step, events: Vec<&'static str>, request: O) {
        let admin = self.admin.clone();
        self.background(step, events, async move { admin.send(request).await });
    }

    fn await_commands(&mut self) -> Result<(), BoxError> {
        self.run_until(2 * RECOVERY_TIMEOUT, |this| this.admin.ledger.borrow().pending == 0)
    }

    /// Returns `false` if the cluster did not settle in time.
    fn settle(&mut self) -> Result<bool, BoxError> {
        self.await_commands()?;
        let end = self.sim.elapsed() + SETTLE_TIMEOUT;
        while self.sim.elapsed() < end {
            self.advance(200)?;
            let Some(cluster) = self.survey()?.cluster else { continue };
            let mut running = cluster.nodes.iter().filter(|node| self.is_running(node.id));
            if running.all(|node| self.is_ready(node.id))
                && cluster.groups.iter().all(|g| !g.changing)
            {
                return Ok(true);
            }
        }
        self.note("  did not settle");
        Ok(false)
    }

    pub(super) fn note(&self, text: &str) {
        self.admin.note(self.sim.elapsed(), text);
    }

    pub(super) fn is_running(&self, node: u64) -> bool {
        self.present.contains(&node) && !self.stopped.contains_key(&node)
    }

    pub(super) fn is_ready(&self, node: u64) -> bool {
        self.admin.observer.lock().is_ready(node)
    }

    /// Returns the most up-to-date surviving log of a group.
    pub(super) fn newest_log(&self, group: u32) -> Option<StoredLog> {
        let logs = self.present.iter().filter_map(|node| self.cluster.stored_log(*node, group));
        logs.filter(|log| log.last.is_some()).max_by_key(|log| (log.identity.generation, log.last))
    }

    fn directory_voters(&self) -> BTreeSet<u64> {
        self.newest_log(0).map_or_default(|log| log.membership.voting_nodes())
    }

    /// Returns `true` if a group has a learner or a joint membership.
    pub(super) fn is_changing(&self) -> bool {
        let mut all = (0..=GROUPS).filter_map(|group| Some(self.newest_log(group)?.membership));
        all.any(|m| m.is_joint() || m.ids.len() > m.voters().len())
    }

    fn has_empty_log(&self, node: u64) -> bool {
        let mut logs = (0..=GROUPS).filter_map(|group| self.cluster.stored_log(node, group));
        self.is_running(node) && logs.any(|log| log.last.is_none())
    }

    fn is_in_joint_state(&self, node: u64) -> bool {
        let mut logs = (0..=GROUPS).filter_map(|group| self.cluster.stored_log(node, group));
        self.is_running(node) && logs.any(|log| log.membership.is_joint())
    }

    /// Returns `true` if another member is ready, so that a backup will rarely be needed.
    fn is_expendable(&self, node: u64) -> bool {
        let mut members = self.present.difference(&self.removed);
        self.present.contains(&node) && members.any(|n| *n != node && self.is_ready(*n))
    }

    /// Records a fault, which may keep peers from detecting the recent rollbacks.
    fn disturb(&mut self) {
        let now = self.sim.elapsed();
        self.last_fault = now;
        let recent = self.rolled_back.iter().filter(|(_, time)| now < **time + DETECTION_TIME);
        self.admin.observer.lock().undetectable.extend(recent.map(|(log, _)| *log));
    }

    /// Stops a node, which keeps its first `kept` unsynced batches.
    fn stop(&mut self, node: u64, kept: usize) {
        if self.has_empty_log(node) {
            self.admin.count("crashes before the first snapshot");
        }
        if self.is_in_joint_state(node) {
            self.admin.count("crashes in the joint state");
        }
        if self.is_running(node) {
            self.disturb();
            self.stopped.insert(node, self.directory_voters());
            self.cluster.cut_power(self.sim, node, kept);
        }
    }

    fn start(&mut self, node: u64) {
        let Some(known) = self.stopped.remove(&node) else { return };
        let voters = self.directory_voters();
        if !known.is_empty() && !voters.is_empty() && known.is_disjoint(&voters) {
            self.admin.count("members that missed the replacement of all voters");
        }
        self.last_fault = self.sim.elapsed();
        self.cluster.restart(self.sim, node);
    }

    /// Starts or restarts a node with `members` as its peers.
    pub(super) fn start_with_peers(&mut self, node: u64, members: &BTreeSet<u64>, resync: bool) {
        let peers = members.iter().filter(|n| **n != node).map(|n| peer_config(*n, HOME)).collect();
        self.cluster.cut_power(self.sim, node, usize::MAX);
        self.cluster.configure(node, |config| (config.peers, config.resync) = (peers, resync));
        self.present.insert(node);
        self.cluster.restart(self.sim, node);
    }

    fn replace_disk(&mut self, node: u64, rows: DiskImage, event: &'static str) {
        self.admin.count(event);
        if self.is_changing() {
            self.admin.count("disks lost during a change");
        }
        self.stop(node, 0);
        self.disturb();
        self.cluster.replace_store(self.sim, node, rows);
        self.start(node);
    }

    fn restore_disk(&mut self, node: u64) {
        let Some((copied, rows)) = self.copies.get(&node).cloned() else { return };
        let now = self.sim.elapsed();
        let is_detectable = !self.has_network_fault
            && now >= copied.max(self.last_fault) + DETECTION_TIME
            && self.removed.is_empty()
            && self.destroyed.is_empty()
            && self.present.iter().all(|n| self.is_ready(*n));
        self.replace_disk(node, rows, "old disks restored");
        for group in 0..=GROUPS {
            let stored = self.cluster.stored_log(node, group).map(|log| log.identity.id);
            let mut ids = Vec::from_iter(stored);
            // A copy with a pending claim creates the log of an earlier disk again.
            if self.cluster.has_pending_claim(node, group) {
                ids.extend(self.admin.observer.lock().ids_of(node, group));
            }
            self.rolled_back.extend(ids.into_iter().map(|id| ((group, id), now)));
        }
        if !is_detectable {
            self.disturb();
        }
    }

    /// Applies `fault` to the links between `side` and the other nodes.
    fn separate(&mut self, side: &[u64], fault: impl Fn(&Sim<'b>, String, String)) {
        self.disturb();
        self.has_network_fault = true;
        for other in (1..=LAST_NODE).filter(|node| !side.contains(node)) {
            for node in side {
                fault(self.sim, host(*node), host(other));
            }
        }
    }

    fn heal(&mut self) {
        if core::mem::take(&mut self.has_network_fault) {
            self.last_fault = self.sim.elapsed();
            for node in 1..=LAST_NODE {
                for other in (1..node).map(host).chain([CLIENTS_HOST.to_owned()]) {
                    self.sim.release(host(node), other.as_str());
                    self.sim.repair(host(node), other);
                }
            }
        }
        for node in 1..=LAST_NODE {
            self.start(node);
        }
    }

    fn change_voters(&self, step: &Step, groups: Vec<u32>, voters: Vec<u64>) {
        let overlap =
            if *step == Step::Cancel { "voter changes canceled" } else { "voter changes replaced" };
        let mut events = vec!["voter changes accepted"];
        events.extend(self.is_changing().then_some(overlap));
        self.command(step, events, ChangeVotersRequest { voters, groups, ..Default::default() });
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each step")]
    pub(super) fn execute(&mut self, step: &Step) -> Result<(), BoxError> {
        if !matches!(step, Step::Wait(_)) {
            self.note(&format!("{step:?}"));
        }
        if let Step::Destroy(node) | Step::NewDisk(node) | Step::OldDisk(node) = *step
            && self.is_expendable(node)
        {
            self.record_lost_copies(node)?;
        }
        let admin = self.admin.clone();
        match step.clone() {
            Step::Add(node) if self.present.contains(&node) || self.destroyed.contains(&node) => {
                self.note("  skipped");
            }
            Step::Destroy(node) | Step::NewDisk(node) | Step::OldDisk(node)
                if !self.is_expendable(node) =>
            {
                self.note("  skipped, to keep a copy of the data");
            }
            Step::Register(node) => self.command(step, Vec::new(), registration(node)),
            Step::Add(node) => {
                self.command(step, Vec::new(), registration(node));
                self.await_commands()?;
                self.start_with_peers(node, &self.present.clone(), false);
            }
            Step::Remove(id) => {
                self.removed.insert(id);
                let event = self.is_running(id).then_some("removed nodes left running");
                let request = RemoveNodeRequest { id, ..Default::default() };
                self.command(step, event.into_iter().collect(), request);
            }
            Step::Voters(voters) => self.change_voters(step, (0..=GROUPS).collect(), voters),
            Step::GroupVoters(group, voters) => self.change_voters(step, vec![group], voters),
            Step::Cancel => {
                let voters = self.directory_voters().into_iter().collect();
                self.change_voters(step, (0..=GROUPS).collect(), voters);
            }
            Step::Lead(id) => {
                self.command(step, Vec::new(), TransferLeaderRequest { id, groups: Vec::new() });
            }
            Step::Move(group) => {
                let account_id = ACCOUNT.to_owned();
                let request = MigrateAccountRequest { account_id, group, ..Default::default() };
                self.command(step, vec!["account migrations"], request);
            }
            Step::Recover(voters) => {
                self.background(step, Vec::new(), admin.recover(voters, self.is_changing()));
            }
            Step::DeleteKey => self.background(step, Vec::new(), admin.delete_key()),
            Step::Start(node) => self.start(node),
            Step::Crash(node) => self.stop(node, usize::MAX),
            Step::PowerLoss(nodes) => {
                for node in nodes {
                    let kept = self.random.random_range(0..4);
                    self.stop(node, kept);
                }
            }
            Step::CrashInJointState | Step::CrashNewLearner => {
                let is_due = if *step == Step::CrashNewLearner {
                    Self::has_empty_log
                } else {
                    Self::is_in_joint_state
                };
                let find = |this: &Self| (1..=NODES_MAX).find(|n| is_due(this, *n));
                self.run_until(Duration::from_secs(2), |this| find(this).is_some())?;
                if let Some(node) = find(self) {
                    self.execute(&Step::PowerLoss(vec![node]))?;
                }
            }
            Step::Destroy(node) => {
                self.stop(node, 0);
                self.stopped.remove(&node);
                self.present.remove(&node);
                self.destroyed.insert(node);
            }
            Step::NewDisk(node) => {
                self.replace_disk(node, DiskImage::default(), "disks replaced");
                self.forget_lost_generations()?;
            }
            Step::CopyDisk(node) => {
                self.copies.insert(node, (self.sim.elapsed(), self.cluster.copy(node)));
            }
            Step::OldDisk(node) => {
                self.restore_disk(node);
                self.forget_lost_generations()?;
            }
            Step::Pause(node) => {
                self.separate(&[node], Sim::hold);
                self.sim.hold(host(node), CLIENTS_HOST);
            }
            Step::Partition(side) => self.separate(&side, Sim::partition),
            Step::Heal => self.heal(),
            Step::Wait(millis) => self.advance(millis)?,
            Step::Jitter(max) => {
                let millis = self.random.random_range(0..=max);
                self.advance(millis)?;
            }
            Step::Await => self.await_commands()?,
            Step::AwaitDirectory(node) => {
                self.run_until(SETTLE_TIMEOUT, |_| {
                    admin.observer.lock().with_directory.contains(&node)
                })?;
            }
            Step::Settle => _ = self.settle()?,
            Step::ExpectWrite => self.require("write", Admin::write)?,
        }
        Ok(())
    }
}

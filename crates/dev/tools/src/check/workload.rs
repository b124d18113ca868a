//! The checker's workload. Each session writes registers, reads them on random nodes in random
//! consistency modes, passes tokens between nodes and waits for propagation.

mod changes;
mod followers;
mod prepare;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tidegate_client::{CallError, Client, request_id};
use tidegate_history::log::{EventKind, ReadConsistency, State, WriteId};
use tidegate_proto::common::v1::{ErrorReason, ResponseMetadata};
use tokio::sync::watch;

use super::{
    fleet::{Fleet, FleetNode},
    followers::FleetFollower,
    operations::{self, DesiredState, ReadOptions, ReadResult, Register, RegisterKind},
    recorder::{Metric, Recorder},
    requests::Outcome,
};
use crate::duration::from_proto;

const RETRY_DELAY: Duration = Duration::from_millis(150);
/// How long a write is retried before its outcome is recorded as unknown.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Reads target only this many of the most recently created users.
const RECENT_USERS: usize = 24;
const MAX_SESSION_TOKENS: usize = 4;
/// Staleness bound for bounded reads.
const STALENESS_BOUND: Duration = Duration::from_secs(2);
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(3);

/// An acknowledged write.
#[derive(Clone, Debug, Default)]
pub(super) struct AcknowledgedWrite {
    id: WriteId,
    revision: u64,
    token: String,
    /// Time of the acknowledgment.
    pub(super) acknowledged: Duration,
}

impl AcknowledgedWrite {
    /// Returns the options of a read that must see this write and all earlier ones.
    pub(super) fn read_options(&self) -> ReadOptions {
        let mode = ReadConsistency::AtLeast(vec![self.id]);
        ReadOptions { mode, tokens: vec![self.token.clone()], use_alternate: false }
    }
}

/// State shared by all sessions.
#[derive(Debug)]
pub(crate) struct WorkloadState {
    pub(crate) fleet: Fleet,
    pub(crate) followers: Vec<FleetFollower>,
    pub(crate) recorder: Recorder,
    /// Name prefix of every resource that the run creates.
    pub(crate) prefix: String,
    /// Set to stop the sessions.
    pub(crate) stopped: AtomicBool,
    /// The acknowledged write with the highest revision.
    pub(super) last_write: watch::Sender<AcknowledgedWrite>,
    /// Registers that all sessions write.
    shared_registers: Mutex<Vec<Register>>,
    /// The users that every change set writes.
    set_users: Mutex<Vec<changes::SetUser>>,
    /// Short-lived users, oldest first.
    users: Mutex<Vec<Register>>,
    /// The last token that each node returned, with the log index of that read.
    last_tokens: Mutex<BTreeMap<u64, (usize, String)>>,
    /// Recent tokens from all sessions, with the write that each covers.
    token_pool: Mutex<Vec<(WriteId, String)>>,
}

impl WorkloadState {
    /// Creates the state for a new run.
    pub(crate) fn new(fleet: Fleet, followers: Vec<FleetFollower>, prefix: String) -> Self {
        Self {
            fleet,
            followers,
            recorder: Recorder::new(),
            prefix,
            stopped: AtomicBool::new(false),
            last_write: watch::Sender::new(AcknowledgedWrite::default()),
            shared_registers: Mutex::default(),
            set_users: Mutex::default(),
            users: Mutex::default(),
            last_tokens: Mutex::default(),
            token_pool: Mutex::default(),
        }
    }

    /// Returns the IAM path of the run's resources.
    pub(crate) fn path(&self) -> String {
        format!("/{}/", self.prefix)
    }

    /// Returns all registers of the run.
    pub(crate) fn registers(&self) -> Vec<Register> {
        let mut all = self.shared_registers.lock().clone();
        all.extend(self.users.lock().iter().cloned());
        all
    }

    /// Returns `true` once the run has ended.
    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Notes that the write `id` was just acknowledged.
    fn acknowledge(&self, id: WriteId, metadata: &ResponseMetadata) {
        self.last_write.send_if_modified(|last| {
            let is_later = metadata.revision > last.revision;
            if is_later {
                *last = AcknowledgedWrite {
                    id,
                    revision: metadata.revision,
                    token: metadata.token.clone(),
                    acknowledged: self.recorder.now(),
                };
            }
            is_later
        });
    }

    fn add_register(&self, name: String, kind: RegisterKind) -> Register {
        Register { number: self.recorder.add_register(name), kind }
    }
}

/// Returns `true` if `error` is the request's final outcome rather than a transient failure.
fn is_definitive(error: &CallError) -> bool {
    matches!(
        error.kind(),
        ErrorReason::NoSuchEntity
            | ErrorReason::EntityAlreadyExists
            | ErrorReason::DeleteConflict
            | ErrorReason::LimitExceeded
            | ErrorReason::ConcurrentModification
            | ErrorReason::MalformedPolicyDocument
            | ErrorReason::ValidationError
            | ErrorReason::UnmodifiableEntity
            | ErrorReason::IdempotencyMismatch
    )
}

/// One sequential client of the workload.
pub(crate) struct Session {
    number: u32,
    shared: Arc<WorkloadState>,
    rng: StdRng,
    /// Recent tokens with the write that each covers, oldest first.
    tokens: Vec<(WriteId, String)>,
    /// Users that this session created and has not yet deleted.
    own_users: Vec<Register>,
    /// The start time and event of the write in flight.
    pending_write: Option<(Duration, EventKind)>,
}

impl Session {
    /// Creates session `number` of the run with the given seed.
    pub(crate) fn new(number: u32, seed: u64, shared: Arc<WorkloadState>) -> Self {
        let rng = StdRng::seed_from_u64(seed ^ u64::from(number).rotate_left(32));
        Self { number, shared, rng, tokens: Vec::new(), own_users: Vec::new(), pending_write: None }
    }

    fn random_node(&mut self) -> Option<FleetNode> {
        self.shared.fleet.nodes.choose(&mut self.rng).cloned()
    }

    fn save_token(&mut self, id: WriteId, token: String) {
        if token.is_empty() {
            return;
        }
        let mut pool = self.shared.token_pool.lock();
        if pool.len() == 64 {
            pool.remove(0);
        }
        pool.push((id, token.clone()));
        drop(pool);
        if self.tokens.len() == MAX_SESSION_TOKENS {
            self.tokens.remove(0);
        }
        self.tokens.push((id, token));
    }

    /// Retries `attempt` on random nodes until it succeeds or fails definitively. Returns
    /// `Ok(None)` on timeout.
    async fn retry<T>(
        &mut self,
        label: &'static str,
        mut attempt: impl AsyncFnMut(Client) -> Result<T, CallError>,
    ) -> Result<Option<T>, CallError> {
        let start = self.shared.recorder.now();
        loop {
            let Some(node) = self.random_node() else { return Ok(None) };
            let mut client = node.client();
            if let Some((_, token)) = self.tokens.last()
                && self.rng.random_bool(0.3)
            {
                client = client.session();
                client.observe_token(token);
            }
            let sent = self.shared.recorder.now();
            let result = attempt(client).await;
            self.shared.recorder.count_request(label, Outcome::of(&result));
            match result {
                Ok(result) => {
                    self.shared.recorder.sample_since(Metric::WriteLatency, node.number, sent);
                    return Ok(Some(result));
                }
                Err(error) if is_definitive(&error) => return Err(error),
                Err(error) => {
                    tracing::debug!(node = node.name, %error, "{label} failed, retrying");
                    if self.shared.recorder.now().saturating_sub(start) > WRITE_TIMEOUT {
                        return Ok(None);
                    }
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Writes a register. Returns `true` if the write was acknowledged.
    async fn write(&mut self, register: &Register, desired: DesiredState) -> bool {
        let (id, request_id) = (self.shared.recorder.next_write_id(), request_id());
        let (shared, path) = (Arc::clone(&self.shared), self.shared.path());
        let start = shared.recorder.now();
        let event = |revision| EventKind::Write {
            register: register.number,
            id,
            state: register.state(desired, id),
            denies: desired == DesiredState::Deny,
            revision,
        };
        self.pending_write = Some((start, event(None)));
        let result = self
            .retry(register.write_label(), async |client| {
                operations::write(&client, register, (id, desired), &path, request_id.clone()).await
            })
            .await;
        self.pending_write = None;
        // A definitive error means that nothing was written.
        let Ok(outcome) = result else { return false };
        let revision = outcome.as_ref().map(|m| m.revision);
        shared.recorder.record(self.number, 0, start, event(revision));
        let Some(metadata) = outcome else { return false };
        shared.acknowledge(id, &metadata);
        self.save_token(id, metadata.token);
        true
    }

    /// Silently reverts an acknowledged write if the lost-write bug is being injected.
    async fn maybe_lose_write(&mut self, register: &Register) {
        if self.shared.fleet.should_lose_write() {
            let request_id = request_id();
            let undone = self
                .retry("inject bug", async |client| {
                    let removal = (0, DesiredState::Absent);
                    operations::write(&client, register, removal, "", request_id.clone())
                        .await
                        .map(drop)
                })
                .await;
            tracing::debug!(?undone, "reverted a write to simulate data loss");
        }
    }

    fn random_read_options(&mut self, register: &Register) -> ReadOptions {
        let use_alternate = self.rng.random_bool(0.3);
        let mut options = ReadOptions { use_alternate, ..ReadOptions::eventual() };
        let uses_session_tokens = matches!(register.kind, RegisterKind::Trust { .. })
            || matches!(register.kind, RegisterKind::Key { .. }) && use_alternate;
        let roll = self.rng.random_range(0..10);
        let with_tokens = |options: &mut ReadOptions, tokens: &[(WriteId, String)]| {
            options.mode = ReadConsistency::AtLeast(tokens.iter().map(|(id, _)| *id).collect());
            options.tokens = tokens.iter().map(|(_, token)| token.clone()).collect();
        };
        match roll {
            0..=2 if !self.tokens.is_empty() => with_tokens(&mut options, &self.tokens),
            3 => {
                let pool = self.shared.token_pool.lock();
                if let Some(token) = pool.choose(&mut self.rng) {
                    with_tokens(&mut options, std::slice::from_ref(token));
                }
            }
            4..=5 if !uses_session_tokens => {
                options.mode = ReadConsistency::Strong;
            }
            6 if !uses_session_tokens => {
                options.mode = ReadConsistency::Bounded(STALENESS_BOUND);
            }
            _ => {}
        }
        options
    }

    fn random_register(&mut self) -> Option<Register> {
        let (common, users) = (self.shared.shared_registers.lock(), self.shared.users.lock());
        let recent = users.len().saturating_sub(RECENT_USERS);
        let recent = users.get(recent..).unwrap_or_default();
        let total = common.len() * 3 + recent.len();
        let index = self.rng.random_range(0..total.max(1));
        let found = if index < common.len() * 3 {
            common.get(index / 3)
        } else {
            recent.get(index - common.len() * 3)
        };
        found.cloned()
    }

    /// Reads a random register on a random node. Errors are ignored unless the node rejects a token
    /// that it issued itself.
    async fn read(&mut self) {
        let (Some(register), Some(node)) = (self.random_register(), self.random_node()) else {
            return;
        };
        let mut options = self.random_read_options(&register);
        let last_token = self.shared.last_tokens.lock().get(&node.number).cloned();
        let own_token = last_token
            .filter(|_| options.mode == ReadConsistency::Eventual && self.rng.random_bool(0.1));
        if let Some((_, token)) = &own_token {
            options.mode = ReadConsistency::AtLeast(Vec::new());
            options.tokens = vec![token.clone()];
        }
        let shared = Arc::clone(&self.shared);
        let start = shared.recorder.now();
        let result = operations::read(&node.client(), &register, &options).await;
        shared.recorder.count_request(register.read_label(), Outcome::of_read(&register, &result));
        match result {
            Ok(read) => {
                shared.recorder.sample_since(Metric::ReadLatency, node.number, start);
                self.record_read(node.number, &register, options.mode, start, read);
            }
            Err(error) => {
                if let Some((last_token, _)) = own_token
                    && error.kind() == ErrorReason::NotYetPropagated
                {
                    let action = EventKind::TokenRejected { issued_at: last_token };
                    shared.recorder.record(self.number, node.number, start, action);
                }
            }
        }
    }

    /// Records a read that a node or follower served, and keeps its token.
    fn record_read(
        &mut self,
        server: u64,
        register: &Register,
        consistency: ReadConsistency,
        start: Duration,
        (state, denies, evidence): ReadResult,
    ) {
        let shared = Arc::clone(&self.shared);
        let state =
            shared.fleet.filter_read(server, register.number, (state, denies), &consistency);
        let staleness = evidence.as_ref().and_then(|e| e.staleness_bound).map(from_proto);
        if let Some(staleness) = staleness {
            shared.recorder.sample(Metric::Staleness, server, staleness);
        }
        let observed = if let State::WrittenBy(id) = state { Some(id) } else { None };
        let action = EventKind::Read { register: register.number, state, consistency, staleness };
        let index = shared.recorder.record(self.number, server, start, action);
        if let Some(token) = evidence.map(|e| e.token).filter(|token| !token.is_empty()) {
            shared.last_tokens.lock().insert(server, (index, token.clone()));
            if let Some(observed) = observed
                && shared.fleet.violation.is_none()
                && self.rng.random_bool(0.2)
            {
                self.save_token(observed, token);
            }
        }
    }

    /// Waits until the session's last write has propagated to all nodes.
    async fn wait_for_propagation(&mut self) {
        let (Some((id, token)), Some(node)) = (self.tokens.last().cloned(), self.random_node())
        else {
            return;
        };
        let shared = Arc::clone(&self.shared);
        let start = shared.recorder.now();
        let waited =
            node.client().wait_for_propagation(&token, None, PROPAGATION_TIMEOUT, drop).await;
        shared.recorder.count_request("wait for propagation", Outcome::of_wait(&waited));
        if waited.is_ok_and(|end| end.covered) {
            shared.recorder.record(self.number, node.number, start, EventKind::Propagated { id });
        }
    }

    /// Creates a user, or deletes one that this session created.
    async fn create_or_delete_user(&mut self) {
        let shared = Arc::clone(&self.shared);
        if self.own_users.len() > 2 || (!self.own_users.is_empty() && self.rng.random_bool(0.4)) {
            let register = self.own_users.remove(0);
            self.write(&register, DesiredState::Absent).await;
            return;
        }
        let user = format!("{}-{}-{}", shared.prefix, self.number, shared.recorder.next_write_id());
        let register = shared.add_register(format!("user {user}"), RegisterKind::User { user });
        shared.users.lock().push(register.clone());
        if self.write(&register, DesiredState::Present).await {
            self.own_users.push(register.clone());
            self.maybe_lose_write(&register).await;
        }
    }

    async fn write_shared_register(&mut self) {
        let common = self.shared.shared_registers.lock().clone();
        let Some(register) = common.choose(&mut self.rng) else { return };
        let desired = match self.rng.random_range(0..10) {
            0..=2 if matches!(register.kind, RegisterKind::Grant { .. }) => DesiredState::Deny,
            0..=6 => DesiredState::Present,
            _ => DesiredState::Absent,
        };
        self.write(register, desired).await;
    }

    /// Runs operations until stopped, sleeping `pause` between them on average.
    pub(crate) async fn run(mut self, pause: Duration) {
        let has_followers = !self.shared.followers.is_empty();
        while !self.shared.is_stopped() {
            match self.rng.random_range(0..100) {
                0..=3 => self.create_or_delete_user().await,
                4..=5 => self.wait_for_propagation().await,
                6..=24 => self.write_shared_register().await,
                25..=26 if has_followers => self.write_and_wait_for_followers().await,
                27..=44 if has_followers => self.read_follower().await,
                _ => self.read().await,
            }
            tokio::time::sleep(pause.mul_f64(2.0 * self.rng.random::<f64>())).await;
        }
    }
}

impl Drop for Session {
    /// Records an interrupted write as unacknowledged, because it may still take effect.
    fn drop(&mut self) {
        if let Some((start, write)) = self.pending_write.take() {
            self.shared.recorder.record(self.number, 0, start, write);
        }
    }
}

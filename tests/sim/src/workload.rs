//! Simulated clients that write and read registers, track consistency tokens and quarantine users.
//! Every operation is recorded in the history.

pub mod bulk;
pub mod changes;
pub mod followers;
mod quarantine;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_client::{CallError, Client, ClientError};
use tidegate_follower::Follower;
use tidegate_history::{log::Log, quarantines};
use tidegate_proto::{
    common::v1::{AtLeastAsFresh, Consistency, consistency::Mode},
    decision::v1::{AuthorizationRequest, AuthorizeRequest, AuthorizeResponse},
    iam::v1::{CreateUserRequest, ListUsersRequest, PutUserPolicyRequest},
    membership::v1::DescribeMembershipRequest,
    propagation::v1::GetReplicationStatusRequest,
};

use crate::{
    BoxError,
    history::{FinalState, History, Op, OpKind, WriteId},
    network::{client, elapsed},
    operator::SharedRoster,
    pure::clocks::max_real_duration,
    world::NodeBug,
};

/// Number of registers. Each is the inline policy of one user.
pub const REGISTERS: u32 = 4;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Everything that the clients observed.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    pub registers: History,
    pub quarantines: quarantines::History,
    /// Change sets, decisions on them, and the checkpoints of a watch.
    pub changes: Log,
    /// Acknowledged writes.
    pub written: u64,
    /// Acknowledged writes of large policies, which are not registers.
    pub large_writes: u64,
    /// Acknowledged change sets.
    pub change_sets: u64,
    /// Those of them that take several rows of the Raft log.
    pub large_change_sets: u64,
    /// Quarantines accepted.
    pub quarantined: u64,
    /// Quarantines accepted by a partitioned node.
    pub quarantined_partitioned: u64,
    /// Quarantines lifted.
    pub lifted: u64,
    /// Quarantines lifted during a partition.
    pub lifted_partitioned: u64,
    /// Streams that the followers opened.
    pub follower_connections: u64,
    /// Reads that a follower rejected because it had passed its staleness limit.
    pub follower_timeouts: u64,
    /// Migrations in progress at the end of the run, according to each node.
    pub migrations: BTreeMap<u64, Option<usize>>,
    /// Quarantines that no client has tried to lift yet.
    liftable: Vec<quarantines::Id>,
}

/// The observations shared by all clients.
pub type SharedObservations = Arc<Mutex<Observations>>;

/// Configuration and shared state for one client.
#[derive(Clone, Debug)]
pub struct ClientContext {
    pub client_id: u32,
    /// The run's seed.
    pub seed: u64,
    /// When fault injection and the workload end.
    pub end: Duration,
    /// Total writes that must be acknowledged before the client stops.
    pub min_writes: u64,
    /// Maximum pause between requests.
    pub pause_ms: u64,
    pub bug: NodeBug,
    pub shared: SharedObservations,
    pub roster: SharedRoster,
    /// The followers and their numbers in the history. Empty until setup has finished.
    pub followers: Arc<Mutex<Vec<(u64, Follower)>>>,
}

fn register_name(register: u32) -> String {
    format!("register-{register}")
}

/// A client session. Its recent operations set the floor for its next read.
struct Session {
    context: ClientContext,
    clients: BTreeMap<u64, Client>,
    random: ChaCha8Rng,
    ids_issued: u64,
    tokens: Vec<String>,
    floor: Vec<WriteId>,
}

fn describe_error(error: &CallError) -> String {
    format!("{} {}", error.reason(), error.to_string().lines().next().unwrap_or_default())
}

impl Session {
    fn new(context: ClientContext) -> Self {
        let seed = context.seed ^ u64::from(context.client_id).rotate_left(32);
        Self {
            context,
            clients: BTreeMap::new(),
            random: ChaCha8Rng::seed_from_u64(seed),
            ids_issued: 0,
            tokens: Vec::new(),
            floor: Vec::new(),
        }
    }

    /// Returns an ID that is unique within the run.
    fn next_id(&mut self) -> WriteId {
        self.ids_issued += 1;
        u64::from(self.context.client_id) * 1_000_000 + self.ids_issued
    }

    /// Picks a serving node and returns a token-free client for it.
    fn random_client(&mut self) -> Result<(u64, Client), ClientError> {
        let serving: Vec<u64> = self.context.roster.lock().serving.iter().copied().collect();
        let index = self.random.random_range(0..serving.len().max(1));
        let node = serving.get(index).copied().unwrap_or(1);
        Ok((node, self.client_for(node)?))
    }

    /// Returns a client for `node` that has no consistency tokens.
    fn client_for(&mut self, node: u64) -> Result<Client, ClientError> {
        if let Some(client) = self.clients.get(&node) {
            return Ok(client.session());
        }
        let client = client(node, REQUEST_TIMEOUT)?;
        let session = client.session();
        self.clients.insert(node, client);
        Ok(session)
    }

    fn record(&self, start: Duration, kind: OpKind) {
        let op = Op { start, end: elapsed(), kind };
        tracing::info!(session = self.context.client_id, start = ?op.start, op = ?op.kind, "done");
        self.context.shared.lock().registers.ops.push(op);
    }

    fn remember(&mut self, token: String, id: WriteId) {
        // A token covers everything its session had seen, so the last few are enough.
        self.tokens.push(token);
        self.floor.push(id);
        if self.tokens.len() > 4 {
            self.tokens.remove(0);
            self.floor.remove(0);
        }
    }

    /// Writes a register, retrying on random nodes with one request ID until it is acknowledged.
    async fn write(&mut self) -> Result<(), ClientError> {
        let register = self.random.random_range(0..REGISTERS);
        let id = self.next_id();
        let effect = if self.random.random_bool(0.5) { "Allow" } else { "Deny" };
        let message = PutUserPolicyRequest {
            user_name: register_name(register),
            policy_name: "state".to_owned(),
            policy_document: format!(
                "{{\"Version\":\"2012-10-17\",\"Statement\":{{\"Sid\":\"W{id}\",\
                 \"Effect\":\"{effect}\",\"Action\":\"s3:*\",\"Resource\":\"*\"}}}}"
            ),
            request_id: format!("write-{id}"),
            validate_only: false,
        };
        let start = elapsed();
        // The write can become visible before it is acknowledged.
        self.record(start, OpKind::Write { register, id, revision: None });
        loop {
            let (node, client) = self.random_client()?;
            match client.send(&message).await {
                Ok(response) => {
                    let metadata = response.metadata.unwrap_or_default();
                    let revision = Some(metadata.revision);
                    self.record(start, OpKind::Write { register, id, revision });
                    self.context.shared.lock().written += 1;
                    self.remember(metadata.token, id);
                    return Ok(());
                }
                Err(error) => {
                    tracing::info!(node, id, error = describe_error(&error), "retrying write");
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Creates a user, retrying like [`Session::write`].
    async fn create(&mut self, name: String) -> Result<(), ClientError> {
        let message = CreateUserRequest {
            user_name: name.clone(),
            request_id: format!("create-{name}"),
            ..CreateUserRequest::default()
        };
        loop {
            let (node, client) = self.random_client()?;
            match client.send(&message).await {
                Ok(_) => {
                    tracing::info!(name, "created");
                    self.context.shared.lock().registers.created.insert(name);
                    return Ok(());
                }
                Err(error) => tracing::info!(
                    node,
                    name,
                    error = describe_error(&error),
                    "retrying user creation"
                ),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Reads a register from a random node in a random consistency mode. Errors are logged but not
    /// recorded.
    async fn read(&mut self) -> Result<(), ClientError> {
        let register = self.random.random_range(0..REGISTERS);
        let (node, client) = self.random_client()?;
        let mut floor = Vec::new();
        let mode = match self.random.random_range(0..4) {
            0 => None,
            1 => Some(Mode::Strong(true)),
            2 if !self.tokens.is_empty() => {
                floor.clone_from(&self.floor);
                Some(Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: self.tokens.clone() }))
            }
            _ => Some(Mode::Bounded(prost_types::Duration { seconds: 2, nanos: 0 })),
        };
        let strong = matches!(mode, Some(Mode::Strong(_)));
        let start = elapsed();
        match read_register(&client, register, mode).await {
            Ok((value, staleness, token)) => {
                if let (Some(value), true) = (value, self.random.random_bool(0.3)) {
                    self.remember(token, value);
                }
                self.record(
                    start,
                    OpKind::Read { register, node, seen: value, strong, floor, staleness },
                );
            }
            Err(error) => {
                tracing::info!(node, register, error = describe_error(&error), "read failed");
            }
        }
        Ok(())
    }

    /// Waits briefly for the session's last write to fully propagate.
    async fn wait(&mut self) -> Result<(), ClientError> {
        let (Some(token), Some(id)) = (self.tokens.last().cloned(), self.floor.last().copied())
        else {
            return Ok(());
        };
        let (node, client) = self.random_client()?;
        let start = elapsed();
        let result = client.wait_for_propagation(&token, None, Duration::from_secs(2), drop).await;
        match result {
            Ok(end) if end.covered => self.record(start, OpKind::Propagated { id }),
            Ok(end) => tracing::info!(node, id, missing = ?end.missing, "not fully propagated yet"),
            Err(error) => {
                tracing::info!(node, id, error = describe_error(&error), "propagation wait failed");
            }
        }
        Ok(())
    }
}

type RegisterRead = (Option<WriteId>, Option<Duration>, String);

fn register_request(register: u32) -> AuthorizationRequest {
    AuthorizationRequest {
        principal: format!("arn:aws:iam::000000000001:user/{}", register_name(register)),
        action: "s3:GetObject".to_owned(),
        resource: "arn:aws:s3:::bucket/key".to_owned(),
        ..AuthorizationRequest::default()
    }
}

async fn read_register(
    client: &Client,
    register: u32,
    mode: Option<Mode>,
) -> Result<RegisterRead, CallError> {
    let consistency = mode.map(|mode| Consistency { mode: Some(mode) });
    let message = AuthorizeRequest { request: Some(register_request(register)), consistency };
    Ok(parse_read(client.send(&message).await?))
}

pub(crate) fn parse_read(response: AuthorizeResponse) -> RegisterRead {
    let consistency_metadata = response.consistency_metadata.unwrap_or_default();
    let statements = response.decision.map_or_default(|a| a.statements);
    let value = statements.first().and_then(|s| s.sid.strip_prefix('W')?.parse().ok());
    // The node's clock may run slow.
    let staleness = consistency_metadata.staleness_bound.map(|bound| {
        max_real_duration(Duration::new(bound.seconds.unsigned_abs(), bound.nanos.unsigned_abs()))
    });
    (value, staleness, consistency_metadata.token)
}

/// Creates the registers and the quarantine targets and starts the followers.
pub async fn prepare(context: ClientContext) -> Result<(), BoxError> {
    let mut session = Session::new(context);
    session.create_targets().await?;
    for register in 0..REGISTERS {
        session.create(register_name(register)).await?;
    }
    Ok(followers::start(&session.context)?)
}

/// Runs one client from the end of setup until faults end and enough writes are acknowledged.
pub async fn run_client(context: ClientContext) -> Result<(), BoxError> {
    let mut session = Session::new(context.clone());
    let prepared = |observations: &Observations| {
        observations.registers.created.contains(&register_name(REGISTERS - 1))
    };
    while !prepared(&context.shared.lock()) {
        tokio::time::sleep(RETRY_DELAY).await;
    }
    let mut users = 0;
    while elapsed() < context.end || context.shared.lock().written < context.min_writes {
        if elapsed() >= context.end {
            // Catch up to the minimum number of writes.
            session.write().await?;
            continue;
        }
        match session.random.random_range(0..31) {
            0 => {
                users += 1;
                session.create(format!("user-{}-{users}", context.client_id)).await?;
            }
            1 => session.wait().await?,
            2..=8 => session.write().await?,
            9 => session.quarantine().await?,
            10 => session.lift().await?,
            11..=13 => session.authorize_target().await?,
            14..=18 => session.read_follower().await,
            19..=20 => session.write_and_wait_for_followers().await?,
            _ => session.read().await?,
        }
        let pause = session.random.random_range(0..context.pause_ms);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
    Ok(())
}

/// Records each node's final state once all nodes agree or `timeout` passes.
pub async fn collect_final_state(
    timeout: Duration,
    context: ClientContext,
) -> Result<(), BoxError> {
    let mut session = Session::new(context);
    let (serving, removed) = {
        let roster = session.context.roster.lock();
        (roster.serving.clone(), roster.removed.clone())
    };
    let end = elapsed() + timeout;
    loop {
        let (mut finals, mut active, mut migrations) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for node in &serving {
            let client = session.client_for(*node)?;
            match final_state(&client).await {
                Ok(state) => drop(finals.insert(*node, state)),
                Err(error) => tracing::info!(
                    node,
                    error = describe_error(&error),
                    "failed to read final state"
                ),
            }
            match quarantine::active_quarantines(&client).await {
                Ok(ids) => drop(active.insert(*node, ids)),
                Err(error) => tracing::info!(
                    node,
                    error = describe_error(&error),
                    "failed to list quarantines"
                ),
            }
            let members = client.send(&DescribeMembershipRequest {}).await;
            migrations.insert(*node, members.ok().map(|members| members.migrations.len()));
        }
        let all_migrated = migrations.values().all(|count| *count == Some(0));
        let is_complete =
            all_migrated && finals.len() == serving.len() && active.len() == serving.len();
        let equal = finals.values().zip(finals.values().skip(1)).all(|(a, b)| a == b)
            && active.values().zip(active.values().skip(1)).all(|(a, b)| a == b);
        if is_complete && equal || elapsed() >= end {
            let mut observations = session.context.shared.lock();
            for node in &serving {
                finals.entry(*node).or_default();
                active.entry(*node).or_default();
            }
            observations.registers.finals = finals;
            (observations.quarantines.finals, observations.quarantines.destroyed) =
                (active, removed);
            observations.migrations = migrations;
            return Ok(());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn final_state(client: &Client) -> Result<FinalState, CallError> {
    let mut state = FinalState::default();
    let status = client.send(&GetReplicationStatusRequest {}).await?;
    state.digests =
        status.groups.into_iter().map(|g| (g.group, g.published, g.digest.to_vec())).collect();
    for register in 0..REGISTERS {
        state.registers.insert(register, read_register(client, register, None).await?.0);
    }
    let mut message = ListUsersRequest { page_size: 100, ..ListUsersRequest::default() };
    loop {
        let page = client.send(&message).await?;
        state.users.extend(page.users.into_iter().map(|u| u.user_name));
        message.page_token = page.next_page_token;
        if message.page_token.is_empty() {
            return Ok(state);
        }
    }
}

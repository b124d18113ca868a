//! What the parts of one node share, and the way of a command to the leader of its group.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message as _;
use tidegate_authn::{ClusterKey, PUBLIC_KEY_BYTES, SigningKeyCache};
use tidegate_consensus::{Group, ProposeError, ReadError};
use tidegate_model::{
    Envelope, Outcome,
    command::{ReplyBox, caller_kind},
};
use tidegate_policy::{AccountId, UnixMillis};
use tidegate_proto::peer::v1::{
    ForwardRequest, GroupPosition, ReadIndexRequest, forward_response::Result as Forwarded,
};
use tidegate_replica::{Clock, GroupId, NodeId, Origin, RegionName};
use tidegate_service::{Reason, STORE_LACKS, ServiceError, Token, View};
use tidegate_store::{Engine, NodeStore};
use tonic::Code;

use crate::{
    attestation::Attestation,
    clock::ClusterClock,
    config::NodeConfig,
    forks::{self, Forks},
    gossip::Gossip,
    local_log::{self, LocalLog, Usage},
    peer_authz::PeerAuthz,
    peers::{CallError, Peers},
    propagation_delay::{Model, PropagationDelay},
    recovery::Recoveries,
    state_machine::Digests,
    views::Views,
};
use tidegate_api::{context, forward, jwks_cache::JwksCache, limits::attempts::Attempts};
use tidegate_audit_log::log::{self, Trail};
use tidegate_controllers::{
    consistency_check::Fences, membership::voter_admission::Admissions, rollback_detection::Marks,
};
use tidegate_frontend::grpc::timeout;
use tidegate_net::{
    connection_limiter::ConnectionLimiter,
    fair_limiter::{FairLimiter, Heavy},
    fault_injection::LinkModel,
    platform::Platform,
    telemetry::metrics::Metrics,
};

/// Pause before a leader is looked for again.
pub const LEADER_RETRY: Duration = Duration::from_millis(40);
/// Pause before a group is asked again that an account is moved away from.
const MOVE_RETRY: Duration = Duration::from_millis(250);
/// How long one try at a peer may take before another is asked.
const FORWARD_TRY: Duration = Duration::from_secs(3);

/// How long a call of a client waits for a group of which voters answer that nobody leads it. An election is over long before.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);

/// One node's shared parts.
pub struct Cluster {
    pub config: NodeConfig,
    pub me: NodeId,
    pub region: RegionName,
    pub platform: Arc<dyn Platform>,
    /// The clock that the platform shows.
    pub clock: Arc<ClusterClock>,
    pub link: Arc<LinkModel>,
    /// What holds back changes that have arrived, in development mode.
    pub gate: Arc<PropagationDelay>,
    /// What there is to say of the node itself.
    pub own: OwnHealth,
    pub views: Arc<Views>,
    pub digests: Arc<Digests>,
    pub gossip: Gossip,
    pub local_log: Arc<LocalLog>,
    pub uses: Usage,
    pub trail: Trail,
    pub vouching: Arc<Attestation>,
    /// What all calls of a second have in common.
    pub moment: context::Moment,
    pub attempts: Attempts,
    /// Messages of clients that are on their way in.
    pub arrivals: Arc<ConnectionLimiter>,
    /// Calls that anybody may make without a signature, until their answers have ended.
    pub open_calls: Arc<ConnectionLimiter>,
    /// Calls under way, by account.
    pub calls: Arc<FairLimiter>,
    /// Work that takes a processor for long.
    pub heavy: Heavy,
    pub peers: Arc<Peers>,
    pub peer_door: PeerAuthz,
    pub metrics: Arc<Metrics>,
    pub cluster_key: ClusterKey,
    pub signing_keys: SigningKeyCache,
    /// The keys of identity providers.
    pub issuers: JwksCache,
    pub groups: RwLock<BTreeMap<GroupId, Group>>,
    /// The token that was written last, and what it covers.
    pub last_token: ArcSwap<Option<(Clock, String)>>,
    /// When the view was known to be fresh last, before this start, on this node's own wall clock. `None`: never, or not written down.
    pub fresh_before_start: Option<UnixMillis>,
    /// Who answered for a group last.
    pub leaders: RwLock<BTreeMap<GroupId, NodeId>>,
    /// Whether this node takes part.
    pub standing: tokio::sync::watch::Sender<NodeStatus>,
    pub store: NodeStore,
    /// What was done towards the recovery of groups whose voters are lost.
    pub recoveries: Arc<Recoveries>,
    /// Where this node may vote.
    pub admissions: Admissions,
    /// How far stores are.
    pub marks: Marks,
    /// The histories that voters have signed.
    pub forks: Arc<Forks>,
    /// The public half of the recovery key, where the settings name it.
    pub recovery_key: Option<[u8; PUBLIC_KEY_BYTES]>,
    /// Accounts whose state differs here.
    pub fences: Fences,
    /// Held during a step of a recovery.
    pub recovering: tokio::sync::Mutex<()>,
    /// Wakes whoever follows the directory, for what is not in it.
    pub look_again: tokio::sync::Notify,
}

/// Whether a node takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// It does.
    Serving,
    /// It leaves, and takes nothing more.
    Leaving,
    /// It was evicted: what it has is too old to decide on.
    Evicted,
    /// The same, and it has handed over what it alone had.
    Void,
}

/// What there is to say of the node itself.
pub struct OwnHealth {
    /// When it started, on its monotonic clock.
    pub started: Duration,
    /// When its certificate ends, and the first of its authorities.
    pub expires: (Option<UnixMillis>, Option<UnixMillis>),
    /// Where it stores.
    pub engine: Arc<dyn Engine>,
}

impl core::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Core").field("me", &self.me).finish_non_exhaustive()
    }
}

pub fn no_quorum(group: GroupId) -> ServiceError {
    ServiceError::new(
        Reason::NoQuorum,
        format!("group {group} has no leader, or its leader no quorum; nothing was changed"),
    )
}

pub fn unknown(group: GroupId) -> ServiceError {
    let message = format!(
        "no outcome from group {group} in time: the change may yet take effect; retry under the same request id"
    );
    ServiceError::new(Reason::UnknownOutcome, message)
}

impl Cluster {
    /// How long the present call may wait.
    pub fn patience(&self) -> Duration {
        timeout::left(self.platform.monotonic(), self.config.wait_max())
    }

    /// Refuses where this node does not take part.
    pub fn check_ready(&self) -> Result<(), ServiceError> {
        let why = match *self.standing.borrow() {
            // Such a node knows no key. Clients would take theirs for revoked.
            NodeStatus::Serving if self.views.load().directory.cluster().is_none() => {
                "does not know its cluster yet"
            }
            NodeStatus::Serving if self.admissions.lacks() => STORE_LACKS,
            NodeStatus::Serving => return Ok(()),
            NodeStatus::Leaving => "leaves the cluster",
            NodeStatus::Evicted | NodeStatus::Void => {
                "was evicted while it was away, and has to begin anew"
            }
        };
        let message = format!("{} {why}: ask another node", self.me);
        Err(ServiceError::new(Reason::NotReady, message).with("node", self.me))
    }

    /// A copy of a group handle, where this node votes in it.
    pub fn group(&self, group: GroupId) -> Option<Group> {
        self.groups.read().get(&group).cloned()
    }

    /// The present generation of a group.
    pub fn origin(&self, group: GroupId) -> Origin {
        self.recoveries.origin(&self.views.load(), group)
    }

    /// Whether the cluster was created in development mode.
    pub fn development(view: &View) -> bool {
        view.directory.cluster().is_some_and(|c| c.development)
    }

    /// The cluster's id; empty before it was founded.
    pub fn cluster_id(view: &View) -> String {
        view.directory.cluster().map(|c| c.id.clone()).unwrap_or_default()
    }

    /// The consistency token of positions.
    pub fn token(&self, view: &View, positions: Clock) -> Result<String, ServiceError> {
        // Decisions on one view carry one token: it is written once.
        if let Some((written, token)) = &*self.last_token.load_full()
            && *written == positions
        {
            return Ok(token.clone());
        }
        let token = Token { cluster: Self::cluster_id(view), positions: positions.clone() }
            .write(&self.cluster_key)?;
        self.last_token.store(Arc::new(Some((positions, token.clone()))));
        Ok(token)
    }

    /// Whom to ask about a group, the likeliest leader first.
    pub fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        let view = self.views.load();
        let mut voters: Vec<NodeId> = match view.directory.placement(group) {
            Some(placement) => placement.speakers().map(NodeId).collect(),
            None => self
                .config
                .founding
                .iter()
                .flat_map(|f| f.voters.iter().map(|v| NodeId(*v)))
                .collect(),
        };
        if let Some(seed) = self.recoveries.seed(&view, group) {
            // The directory does not name it yet.
            voters.push(seed);
        }
        let known = self
            .group(group)
            .and_then(|g| g.leader())
            .or_else(|| self.leaders.read().get(&group).copied());
        voters.sort_by_key(|v| (Some(*v) != known, *v));
        voters
    }

    /// True for a node that votes in nothing: it holds no secrets, and changes nothing for clients.
    pub fn votes_nowhere(&self) -> bool {
        self.groups.read().is_empty()
    }

    /// True where what clients want changed may have to be carried to a voter of another group.
    pub fn carries(&self) -> bool {
        let (view, own) = (self.views.load(), self.groups.read());
        own.is_empty() || view.directory.placements().any(|p| !own.contains_key(&GroupId(p.group)))
    }

    /// Opens a secret for a call of an account; where only voters can, the call is carried to one.
    pub fn open_secret(
        &self,
        account: AccountId,
        owner: &str,
        sealed: &[u8],
    ) -> Result<Vec<u8>, ServiceError> {
        self.cluster_key.open_secret(owner, sealed).map_err(|e| match e {
            e if e.is_unknown_key() => {
                let group = self.views.load().group_of(account).unwrap_or(GroupId::DIRECTORY);
                let _no_door = forward::want(group);
                forward::elsewhere()
            }
            _ => ServiceError::new(Reason::Internal, e.to_string()),
        })
    }

    /// Brings a command to the leader of its group and waits for the outcome.
    pub async fn propose(
        &self,
        group: GroupId,
        envelope: &Envelope,
        patience: Duration,
    ) -> Result<(u64, ReplyBox), ServiceError> {
        forks::check(self, group)?;
        let system = envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
        if !system && self.group(group).is_none() && forward::want(group) {
            return Err(forward::elsewhere());
        }
        let bytes = if system { envelope.to_bytes() } else { log::call::entry(self, envelope)? };
        let end = self.platform.monotonic() + patience;
        let mut last = no_quorum(group);
        // Whether an earlier try may yet take effect.
        let mut is_open = false;
        let mut leaderless_since = None;
        loop {
            for node in self.candidates(group) {
                let left = end.saturating_sub(self.platform.monotonic());
                if left.is_zero() {
                    return Err(last);
                }
                match self.propose_at(node, group, bytes.clone(), left.min(FORWARD_TRY)).await {
                    Ok((index, outcome)) => {
                        self.leaders.write().insert(group, node);
                        let outcome = Outcome::decode(outcome)
                            .map_err(|e| ServiceError::new(Reason::Internal, e.to_string()))?;
                        log::call::note("position", &format_args!("{group}:{index}"));
                        let reply = outcome.into_result()?;
                        log::call::note("revision", &reply.revision);
                        if !system && self.propagation_delay.setting().0 == Model::Settled {
                            let made = Clock::from_iter([(self.origin(group), index)]);
                            let left = end.saturating_sub(self.platform.monotonic());
                            Box::pin(context::everywhere(self, &made, left)).await?;
                        }
                        return Ok((index, reply));
                    }
                    Err(Tried::Elsewhere(leader)) => {
                        if let Some(leader) = leader {
                            self.leaders.write().insert(group, leader);
                        }
                    }
                    Err(Tried::Leaderless) if system => {}
                    Err(Tried::Leaderless) => {
                        let now = self.platform.monotonic();
                        let since = *leaderless_since.get_or_insert(now);
                        if now.saturating_sub(since) >= LEADERLESS_MAX {
                            return Err(last);
                        }
                    }
                    // Without an id a second try could do the same thing twice.
                    Err(Tried::Lost) if envelope.request_id.is_empty() => {
                        return Err(unknown(group));
                    }
                    Err(Tried::Lost) => {
                        is_open = true;
                        last = unknown(group);
                    }
                    // It says nothing of the earlier one. Of an account that was moved the new group knows what was done.
                    Err(Tried::Refused(error)) if is_open && error.reason != Reason::NotReady => {
                        return Err(unknown(group));
                    }
                    Err(Tried::Refused(error)) => return Err(error),
                }
            }
            tokio::time::sleep(LEADER_RETRY).await;
        }
    }

    /// Brings a command of an account to the group that it lives in, also while it is moved to another: nothing is lost or done twice on the
    /// way, since what was done under a request id goes along. Gives the group, the index in its log, and the reply.
    pub async fn propose_for(
        &self,
        account: AccountId,
        envelope: &Envelope,
        patience: Duration,
    ) -> Result<(GroupId, u64, ReplyBox), ServiceError> {
        let end = self.platform.monotonic() + patience;
        let mut changes = self.views.changes();
        loop {
            let group = self.views.load().group_of(account)?;
            let left = end.saturating_sub(self.platform.monotonic());
            match self.propose(group, envelope, left).await {
                // It goes on at a voter, as a whole.
                Err(error) if forward::wanted() => return Err(error),
                Ok((index, reply)) => return Ok((group, index, reply)),
                // It lives elsewhere, or will at once.
                Err(error) if error.reason == Reason::NotReady => {
                    let left = end.saturating_sub(self.platform.monotonic());
                    if left.is_zero() {
                        return Err(error);
                    }
                    let elsewhere = async {
                        while self.views.load().group_of(account) == Ok(group) {
                            if changes.changed().await.is_err() {
                                return;
                            }
                        }
                    };
                    let _looks_again = tokio::time::timeout(left.min(MOVE_RETRY), elsewhere).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn propose_at(
        &self,
        node: NodeId,
        group: GroupId,
        envelope: Bytes,
        patience: Duration,
    ) -> Result<(u64, Bytes), Tried> {
        if node == self.me {
            return self.propose_here(group, envelope, patience).await;
        }
        let patience_ms = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX);
        let request = ForwardRequest { group: group.0, envelope, patience_ms };
        let answer = self
            .peers
            .call(node, patience, |mut client| async move { client.forward(request).await })
            .await;
        match answer.map(|a| a.result) {
            Ok(Some(Forwarded::Applied(applied))) => Ok((applied.index, applied.outcome)),
            Ok(Some(Forwarded::Leader(leader))) => {
                Err(Tried::Elsewhere((leader != 0).then_some(NodeId(leader))))
            }
            Ok(Some(Forwarded::Reason(number))) => match Reason::from_number(number) {
                Some(Reason::UnknownOutcome) => Err(Tried::Lost),
                Some(Reason::NoQuorum) => Err(Tried::Leaderless),
                None => Err(Tried::Elsewhere(None)),
                Some(reason) => Err(Tried::Refused(ServiceError::new(
                    reason,
                    format!("{node} refused the change: {}", reason.row().0),
                ))),
            },
            Ok(None) | Err(CallError::Unknown(_) | CallError::Connect(..)) => {
                Err(Tried::Elsewhere(None))
            }
            // It did not look at the command: it may not know yet that this node votes there.
            Err(CallError::Status(status)) if status.code() == Code::PermissionDenied => {
                Err(Tried::Elsewhere(None))
            }
            Err(
                CallError::Deadline
                | CallError::Status(_)
                | CallError::Refused(_)
                | CallError::Broken,
            ) => Err(Tried::Lost),
        }
    }

    /// Proposes in a group of this node.
    pub async fn propose_here(
        &self,
        group: GroupId,
        envelope: Bytes,
        patience: Duration,
    ) -> Result<(u64, Bytes), Tried> {
        let Some(handle) = self.group(group) else { return Err(Tried::Elsewhere(None)) };
        forks::check(self, group).map_err(Tried::Refused)?;
        local_log::check_proposal(self, &envelope).map_err(Tried::Refused)?;
        let refuse =
            |reason, message: String| Err(Tried::Refused(ServiceError::new(reason, message)));
        match handle.propose(envelope, patience).await {
            Ok(done) => Ok((done.index, done.response)),
            Err(ProposeError::NotLeader { leader: None } | ProposeError::NoQuorum) => {
                Err(Tried::Leaderless)
            }
            Err(ProposeError::NotLeader { leader }) => {
                Err(Tried::Elsewhere(leader.filter(|l| *l != self.me)))
            }
            Err(ProposeError::Unknown) => Err(Tried::Lost),
            Err(e @ ProposeError::Overloaded) => refuse(Reason::Overloaded, e.to_string()),
            Err(e @ ProposeError::DiskFull) => refuse(Reason::DiskFull, e.to_string()),
            Err(e @ ProposeError::TooLarge(_)) => refuse(Reason::TooLarge, e.to_string()),
            Err(ProposeError::Stopped(why)) => {
                tracing::error!(%group, why, "the group has stopped");
                // It may have been appended and sent before.
                Err(Tried::Lost)
            }
        }
    }

    /// Positions of those of the groups that this node leads, confirmed by a quorum after the call began.
    pub async fn read_index_here(&self, groups: Vec<GroupId>) -> Vec<(Origin, u64)> {
        // A peer may name a group a million times.
        let mut handles: Vec<Group> = self.groups.read().values().cloned().collect();
        handles.retain(|g| groups.contains(&g.id()) && forks::check(self, g.id()).is_ok());
        let reads = handles.iter().map(|handle| async move {
            match handle.read_index().await {
                Ok(index) => Some((self.origin(handle.id()), index)),
                Err(ReadError::NotLeader { .. } | ReadError::NoQuorum | ReadError::Stopped(_)) => {
                    None
                }
            }
        });
        futures::future::join_all(reads).await.into_iter().flatten().collect()
    }

    /// A position of a group that is no older than this call, from wherever its leader is.
    pub async fn read_index(
        &self,
        group: GroupId,
        patience: Duration,
    ) -> Result<Clock, ServiceError> {
        forks::check(self, group)?;
        let end = self.platform.monotonic() + patience;
        loop {
            for node in self.candidates(group) {
                let left = end.saturating_sub(self.platform.monotonic());
                if left.is_zero() {
                    return Err(no_quorum(group));
                }
                let wait = left.min(FORWARD_TRY);
                let positions = if node == self.me {
                    // A leader without a quorum would wait for it.
                    let here = self.read_index_here(vec![group]);
                    tokio::time::timeout(wait, here).await.unwrap_or_default()
                } else {
                    let request = ReadIndexRequest { groups: vec![group.0] };
                    let answer = self
                        .peers
                        .call(node, wait, |mut c| async move { c.read_index(request).await })
                        .await;
                    let positions = answer.map(|a| a.positions).unwrap_or_default();
                    let of = |p: GroupPosition| {
                        let group = GroupId(p.group);
                        (Origin::Group { group, generation: p.generation }, p.index)
                    };
                    positions.into_iter().map(of).collect()
                };
                if !positions.is_empty() {
                    self.leaders.write().insert(group, node);
                    return Ok(positions.into_iter().collect());
                }
            }
            tokio::time::sleep(LEADER_RETRY).await;
        }
    }
}

/// What became of one try.
#[derive(Debug)]
pub enum Tried {
    /// Another node may lead. Nothing was changed.
    Elsewhere(Option<NodeId>),
    /// A voter answers that nobody leads, or that it leads and no quorum hears it. Nothing was changed.
    Leaderless,
    /// No answer: it may have taken effect.
    Lost,
    /// Refused for good. Nothing was changed.
    Refused(ServiceError),
}

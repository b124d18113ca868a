//! Selects the view that a read uses, and describes how fresh it is.

use core::ops::Deref;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidegate_base::AccountId;
use tidegate_cluster::{
    Cluster, ClusterHandle,
    gossip::{GossipInput, max_staleness},
};
use tidegate_model::node_local::LastUses;
use tidegate_net::platform::random_id;
use tidegate_replica::{Clock, CoverageScope, GroupId};
use tidegate_service::{Reason, ServiceError, Token, View};
use tokio::sync::oneshot;

/// How often [`wait_for_all_nodes`] polls. Acknowledgments take about this long.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How recent a read must be.
#[derive(Clone, Debug, Default)]
pub enum Consistency {
    /// The node's current view.
    #[default]
    Eventual,
    /// A view that covers these log positions.
    AtLeast(Clock),
    /// A view that is at most this old.
    Bounded(Duration),
    /// A view that includes every write acknowledged before the request.
    Strong,
}

impl Consistency {
    /// Parses `eventual`, `strong` or `bounded:MILLISECONDS`.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "eventual" => Self::Eventual,
            "strong" => Self::Strong,
            _ => Self::Bounded(Duration::from_millis(name.strip_prefix("bounded:")?.parse().ok()?)),
        })
    }

    /// Returns a mode that also requires `positions`. A bounded or strong read stays as it is.
    pub(crate) fn covering(self, positions: &Clock) -> Self {
        match self {
            Self::Eventual if positions.iter().next().is_some() => Self::AtLeast(positions.clone()),
            Self::AtLeast(mut required) => {
                required.join(positions);
                Self::AtLeast(required)
            }
            other => other,
        }
    }
}

/// Verifies consistency tokens and returns the union of their positions.
///
/// # Errors
/// `InvalidToken` if this cluster did not issue one of them.
pub(crate) fn parse_tokens<'t>(
    cluster: &Cluster,
    tokens: impl IntoIterator<Item = &'t str>,
) -> Result<Clock, ServiceError> {
    let view = cluster.views.load();
    let mut positions = Clock::default();
    for token in tokens {
        positions.join(&Token::decode_in_view(cluster.cluster_key(), &view, token)?.positions);
    }
    Ok(positions)
}

/// Returns the error for a view that did not reach `required` in time, with its current position.
pub fn not_propagated(cluster: &ClusterHandle, required: &Clock) -> ServiceError {
    let view = cluster.views.load();
    if let Err(dropped) = view.check_positions(required) {
        return dropped;
    }
    let message = format!("{} has not yet caught up to the requested position", cluster.me);
    let behind = required.iter().find(|(origin, index)| view.positions.get(*origin) < *index);
    let Some((origin, required)) = behind else {
        // The view caught up after the deadline.
        return ServiceError::new(Reason::NotYetPropagated, message)
            .with_detail("node", cluster.me);
    };
    let position = view.positions.get(origin);
    let message = format!("{message}: {origin} is at {position} of {required}");
    ServiceError::new(Reason::NotYetPropagated, message)
        .with_detail("node", cluster.me)
        .with_detail("origin", origin)
        .with_detail("position", position)
        .with_detail("required", required)
}

/// A view together with its freshness. The freshness is loaded first, so the view can only be newer
/// than its staleness bound reports.
#[derive(Clone, Debug)]
pub struct ReadView {
    view: Arc<View>,
    freshness: Arc<BTreeMap<GroupId, Duration>>,
    /// When a bounded read checked its bound, on the monotonic clock. The response reports the
    /// staleness at that time, so that it never exceeds the bound.
    checked_at: Option<Duration>,
}

impl Deref for ReadView {
    type Target = View;

    fn deref(&self) -> &View {
        &self.view
    }
}

/// The consistency metadata of a response.
#[derive(Clone, Debug)]
pub struct ConsistencyMetadata {
    /// A consistency token that covers the response.
    pub token: String,
    /// An upper bound on the view's age. `None` for a write, and until the node first reaches the
    /// account's home region.
    pub staleness: Option<Duration>,
    /// Identifies the response in the audit log: 128 random bits in hexadecimal.
    pub decision_id: String,
}

impl ReadView {
    /// Returns the node's current view.
    pub fn current(cluster: &Cluster) -> Self {
        let freshness = cluster.gossip().freshness.load_full();
        Self { freshness, view: cluster.views.load(), checked_at: None }
    }

    /// Wraps a view that a [`History`](crate::history::History) has selected. Its staleness is
    /// unknown.
    pub(crate) fn selected(view: Arc<View>) -> Self {
        Self { view, freshness: Arc::default(), checked_at: None }
    }

    /// Returns a view of `groups` that satisfies `consistency`, waiting up to `timeout`.
    ///
    /// # Errors
    /// `NotYetPropagated`, `TooStale`, `NoQuorum` or `AccountFenced`.
    pub async fn for_groups(
        cluster: &Cluster,
        consistency: &Consistency,
        groups: &[GroupId],
        timeout: Duration,
    ) -> Result<Self, ServiceError> {
        if !matches!(consistency, Consistency::Eventual) {
            // Boxed to keep the future of an eventual read small.
            Box::pin(wait_for(cluster, consistency, groups, timeout)).await?;
        }
        // Views never go back, so the current one is at least as new as the one waited for.
        let mut view = Self::current(cluster);
        if let Consistency::Bounded(bound) = consistency {
            view.check_bound(cluster, groups, *bound)?;
        }
        view.check_replayed(groups.iter().copied())?;
        // A strong read has just proved that the view is current.
        if !matches!(consistency, Consistency::Strong) {
            cluster.check_not_stuck(groups)?;
        }
        view.check_ceiling(cluster, groups)?;
        Ok(view)
    }

    /// Like [`Self::for_groups`], for the Raft groups of one account. A strong or bounded read of
    /// an account that is being migrated confirms with both groups.
    pub async fn for_account(
        cluster: &Cluster,
        consistency: &Consistency,
        account: AccountId,
        timeout: Duration,
    ) -> Result<Self, ServiceError> {
        let mut groups = cluster.views.load().groups_of(account);
        let deadline = cluster.platform.monotonic() + timeout;
        loop {
            let remaining = deadline.saturating_sub(cluster.platform.monotonic());
            let view = Self::for_groups(cluster, consistency, &groups, remaining).await?;
            if !matches!(consistency, Consistency::Strong | Consistency::Bounded(_)) {
                return Ok(view);
            }
            let current = view.groups_of(account);
            if current.iter().all(|group| groups.contains(group)) {
                return Ok(view);
            }
            groups = current;
        }
    }

    /// Returns the view without its freshness.
    pub(crate) fn into_shared(self) -> Arc<View> {
        self.view
    }

    /// Returns the last-used data as of `now`, in milliseconds since the Unix epoch.
    pub fn last_uses(&self, now: u64) -> LastUses<'_> {
        self.view.region.usage(now)
    }

    /// Returns the staleness bound of `groups`, unless it is unknown.
    pub(crate) fn staleness(
        &self,
        cluster: &ClusterHandle,
        groups: &[GroupId],
    ) -> Option<Duration> {
        let now = self.checked_at.unwrap_or_else(|| cluster.platform.monotonic());
        max_staleness(&self.freshness, now, groups)
    }

    /// Fails with `TooStale` unless this view of `groups` is at most `bound` old.
    fn check_bound(
        &mut self,
        cluster: &Cluster,
        groups: &[GroupId],
        bound: Duration,
    ) -> Result<(), ServiceError> {
        self.checked_at = Some(cluster.platform.monotonic());
        let current_bound = match self.staleness(cluster, groups) {
            Some(age) if age <= bound => return Ok(()),
            Some(age) => format!("{} ms", age.as_millis()),
            None => "unknown".to_owned(),
        };
        let message = format!(
            "the view of {} may be older than {} ms: its staleness bound is {current_bound}",
            cluster.me,
            bound.as_millis()
        );
        Err(ServiceError::new(Reason::TooStale, message).with_detail("node", cluster.me))
    }

    /// Rejects a view that is older than `limits.staleness_hard_ms`.
    pub fn check_ceiling(&self, cluster: &Cluster, groups: &[GroupId]) -> Result<(), ServiceError> {
        cluster.check_staleness_ceiling(&self.freshness, groups)
    }

    /// Returns the metadata of a response that depends on `groups` in this view.
    pub fn metadata(
        &self,
        cluster: &Cluster,
        groups: &[GroupId],
    ) -> Result<ConsistencyMetadata, ServiceError> {
        let staleness = self.staleness(cluster, groups);
        if let Some(staleness) = staleness {
            cluster.metrics.decision_lag.observe(staleness.as_secs_f64());
        }
        let token = cluster.token(self, self.positions_of(groups))?;
        let decision_id = hex::encode(random_id(cluster.platform.as_ref()));
        Ok(ConsistencyMetadata { token, staleness, decision_id })
    }
}

/// Waits until this node's view covers `positions`.
///
/// # Errors
/// `NotYetPropagated` after `timeout`, or as soon as this node stops serving writes because its
/// disk has stalled.
pub(crate) async fn wait_for_positions(
    cluster: &Cluster,
    positions: &Clock,
    timeout: Duration,
) -> Result<(), ServiceError> {
    let view = tokio::select! {
        biased;
        view = cluster.views.wait_for(positions, timeout) => view,
        () = cluster.wait_until_yielded(None) => None,
    };
    view.map(drop).ok_or_else(|| not_propagated(cluster, positions))
}

/// Waits until every node's view covers `positions`, as the propagation model `none` requires.
pub(crate) async fn wait_for_all_nodes(
    cluster: &Cluster,
    positions: &Clock,
    timeout: Duration,
) -> Result<(), ServiceError> {
    let deadline = cluster.platform.monotonic() + timeout;
    loop {
        let (reply, response) = oneshot::channel();
        let positions = positions.clone();
        cluster
            .gossip()
            .send(GossipInput::Coverage { positions, scope: CoverageScope::All, reply })
            .await;
        let coverage = response
            .await
            .map_err(|_| ServiceError::internal("gossip has stopped on this node"))?;
        if coverage.covered {
            return Ok(());
        }
        if cluster.platform.monotonic() >= deadline {
            let missing: Vec<String> = coverage.missing.iter().map(ToString::to_string).collect();
            let message = format!(
                "the change was committed but has not reached {}: propagation model `none` waits \
                 for every node",
                missing.join(", ")
            );
            let error = ServiceError::new(Reason::NotYetPropagated, message);
            return Err(error.with_detail("node", cluster.me));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns once the current view has the positions that `consistency` requires.
async fn wait_for(
    cluster: &Cluster,
    consistency: &Consistency,
    groups: &[GroupId],
    timeout: Duration,
) -> Result<(), ServiceError> {
    match consistency {
        Consistency::Eventual | Consistency::Bounded(_) => Ok(()),
        Consistency::AtLeast(positions) => wait_for_positions(cluster, positions, timeout).await,
        Consistency::Strong => {
            let deadline = cluster.platform.monotonic() + timeout;
            let remaining = || deadline.saturating_sub(cluster.platform.monotonic());
            let positions = cluster.read_indexes(groups, timeout).await?;
            wait_for_positions(cluster, &positions, remaining()).await
        }
    }
}

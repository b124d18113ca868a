//! Which view a read sees, and what its answer says about that view.

use core::ops::Deref;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidegate_model::region::LastUses;
use tidegate_policy::AccountId;
use tidegate_replica::{Clock, GroupId, Scope};
use tidegate_service::{Caller, Reason, ServiceError, Token, View};
use tokio::sync::oneshot;

use tidegate_cluster::{
    cluster::Cluster,
    gossip::{Input, oldest},
};

/// Pause between two looks at how far a change has come. Acknowledgements take about as long.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// How fresh a view must be.
#[derive(Clone, Debug)]
pub(crate) enum Consistency {
    /// The present one.
    Eventual,
    /// One that covers these positions.
    AtLeast(Clock),
    /// One that is at most this old.
    Bounded(Duration),
    /// One that is no older than the question.
    Strong,
}

impl Consistency {
    /// At least as fresh as these tokens of callers.
    pub(crate) fn at_least<'t>(
        cluster: &Cluster,
        tokens: impl Iterator<Item = &'t str>,
    ) -> Result<Self, ServiceError> {
        let present = cluster.views.load();
        let mut positions = Clock::default();
        for text in tokens {
            let token = Token::read_in(&cluster.cluster_key, &present, text)?;
            positions.join(&token.positions);
        }
        Ok(Self::AtLeast(positions))
    }
}

fn too_stale(cluster: &Cluster, message: String) -> ServiceError {
    ServiceError::new(Reason::TooStale, message).with("node", cluster.me)
}

/// What a view that did not become fresh enough in time is refused with: how far it is.
pub(crate) fn not_yet(cluster: &Cluster, wanted: &Clock) -> ServiceError {
    let view = cluster.views.load();
    if let Err(dropped) = view.check_positions(wanted) {
        return dropped;
    }
    let message = format!("{} has not yet what was asked for", cluster.me);
    let behind = wanted.iter().find(|(o, n)| view.positions.get(*o) < *n);
    let Some((origin, wanted)) = behind else {
        // It has arrived since.
        return ServiceError::new(Reason::NotYetPropagated, message).with("node", cluster.me);
    };
    let position = view.positions.get(origin);
    let message = format!("{message}: {origin} is at {position} of {wanted}");
    ServiceError::new(Reason::NotYetPropagated, message)
        .with("node", cluster.me)
        .with("origin", origin)
        .with("position", position)
        .with("wanted", wanted)
}

/// A view, and what was known of its freshness before it was loaded: what is published meanwhile makes the view newer than its bound says,
/// never older.
#[derive(Clone, Debug)]
pub(crate) struct ReadView {
    view: Arc<View>,
    fresh: Arc<BTreeMap<GroupId, Duration>>,
}

impl Deref for ReadView {
    type Target = View;

    fn deref(&self) -> &View {
        &self.view
    }
}

impl ReadView {
    /// The present view.
    pub(crate) fn present(cluster: &Cluster) -> Self {
        let fresh = cluster.gossip.freshness.load_full();
        Self { fresh, view: cluster.views.load() }
    }

    /// The last uses, judged by this node's clock.
    pub(crate) fn uses(&self, cluster: &Cluster) -> LastUses<'_> {
        self.view.region.uses(cluster.platform.wall().0)
    }

    /// How stale it may be now: `None` while the home of one of the groups was never heard.
    fn staleness(&self, cluster: &Cluster, groups: &[GroupId]) -> Option<Duration> {
        oldest(&self.fresh, cluster.platform.monotonic(), groups)
    }

    /// Refuses a view that is older than the hard ceiling. Before the home was heard for the first time, the age is what this node's own
    /// wall clock says since it last knew itself fresh, before it was started.
    pub(crate) fn check_ceiling(
        &self,
        cluster: &Cluster,
        groups: &[GroupId],
    ) -> Result<(), ServiceError> {
        let hard = Duration::from_millis(cluster.config.limits.staleness_hard_ms);
        let before = || {
            let at = cluster.fresh_before_start?;
            Some(Duration::from_millis(cluster.platform.real_wall().0.saturating_sub(at.0)))
        };
        if self.staleness(cluster, groups).or_else(before).is_some_and(|s| s > hard) {
            let message = format!(
                "the view of {} is older than its hard ceiling of {} s",
                cluster.me,
                hard.as_secs()
            );
            return Err(too_stale(cluster, message));
        }
        Ok(())
    }
}

/// Waits until the published view covers `positions`, as long as the call may.
pub(crate) async fn covering(cluster: &Cluster, positions: &Clock) -> Result<(), ServiceError> {
    let covering = cluster.views.covering(positions, cluster.patience()).await;
    covering.map(drop).ok_or_else(|| not_yet(cluster, positions))
}

/// Waits until every node decides on `positions`, for `patience` at most. The `none` model of
/// propagation asks for it, in development mode.
pub(crate) async fn everywhere(
    cluster: &Cluster,
    positions: &Clock,
    patience: Duration,
) -> Result<(), ServiceError> {
    let end = cluster.platform.monotonic() + patience;
    loop {
        let (reply, answer) = oneshot::channel();
        let positions = positions.clone();
        cluster.gossip.tell(Input::Coverage { positions, scope: Scope::All, reply }).await;
        let now = answer.await.map_err(|_| {
            ServiceError::new(Reason::Internal, "the gossip of this node has stopped")
        })?;
        if now.covered {
            return Ok(());
        }
        if cluster.platform.monotonic() >= end {
            let missing: Vec<String> = now.missing.iter().map(ToString::to_string).collect();
            let message = format!(
                "the change was made, but has not reached {}: the propagation model `none` waits \
                 for every node",
                missing.join(", ")
            );
            return Err(
                ServiceError::new(Reason::NotYetPropagated, message).with("node", cluster.me)
            );
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// A view that is fresh enough, reading `groups`. Waits as long as it must and may.
pub(crate) async fn view(
    cluster: &Cluster,
    fresh: &Consistency,
    groups: &[GroupId],
) -> Result<ReadView, ServiceError> {
    if !matches!(fresh, Consistency::Eventual) {
        // On the heap: those who need not wait should not carry the future of those who must.
        Box::pin(fresh_enough(cluster, fresh, groups)).await?;
    }
    // Views never go back: the present one is at least what was waited for.
    let seen = ReadView::present(cluster);
    seen.check_ceiling(cluster, groups)?;
    Ok(seen)
}

/// A view that is fresh enough, reading an account. While it is moved a strong view has asked both of its groups.
pub(crate) async fn view_of(
    cluster: &Cluster,
    fresh: &Consistency,
    account: AccountId,
) -> Result<ReadView, ServiceError> {
    let mut groups = cluster.views.load().groups_of(account);
    loop {
        let seen = view(cluster, fresh, &groups).await?;
        let now = seen.groups_of(account);
        if !matches!(fresh, Consistency::Strong) || now.iter().all(|group| groups.contains(group)) {
            return Ok(seen);
        }
        groups = now;
    }
}

/// Returns once the present view is fresh enough.
async fn fresh_enough(
    cluster: &Cluster,
    fresh: &Consistency,
    groups: &[GroupId],
) -> Result<(), ServiceError> {
    match fresh {
        Consistency::Eventual => {}
        Consistency::AtLeast(positions) => covering(cluster, positions).await?,
        Consistency::Bounded(bound) => {
            let staleness = ReadView::present(cluster).staleness(cluster, groups);
            if staleness.is_none_or(|s| s > *bound) {
                let known = staleness
                    .map_or_else(|| "not known".to_owned(), |s| format!("{} ms", s.as_millis()));
                let message = format!(
                    "the view of {} may be older than {} ms: its staleness bound is {known}",
                    cluster.me,
                    bound.as_millis()
                );
                return Err(too_stale(cluster, message));
            }
        }
        Consistency::Strong => {
            let mut positions = Clock::default();
            for group in groups {
                positions.join(&cluster.read_index(*group, cluster.patience()).await?);
            }
            covering(cluster, &positions).await?;
        }
    }
    Ok(())
}

/// What an answer rests on.
#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    /// The consistency token.
    pub(crate) token: String,
    /// How old the view can be at most; `None` while the home was never heard, and for what was changed just now.
    pub(crate) staleness: Option<Duration>,
    /// A name for the answer: 128 random bits.
    pub(crate) decision_id: String,
    /// The caller, sealed for services that ask about him.
    pub(crate) caller: Option<String>,
}

/// What an answer from `seen` about `groups` rests on.
pub(crate) fn evidence(
    cluster: &Cluster,
    seen: &ReadView,
    groups: &[GroupId],
) -> Result<Evidence, ServiceError> {
    let staleness = seen.staleness(cluster, groups);
    if let Some(staleness) = staleness {
        cluster.metrics.decision_lag.observe(staleness.as_secs_f64());
    }
    let token = cluster.token(seen, seen.positions_of(groups))?;
    let decision_id = decision_id(cluster);
    crate::audit::record::note("decisionId", &decision_id);
    crate::audit::record::note("token", &token);
    Ok(Evidence { token, staleness, decision_id, caller: None })
}

/// The caller as it stands in a view: its key or session must still be good.
pub(crate) fn still(
    cluster: &Cluster,
    view: &View,
    caller: &Caller,
) -> Result<Caller, ServiceError> {
    let mut caller = caller.clone();
    caller.renew(view, cluster.platform.wall())?;
    Ok(caller)
}

/// A name for an answer: 128 random bits.
pub(crate) fn decision_id(cluster: &Cluster) -> String {
    let mut id = [0; 16];
    cluster.platform.entropy(&mut id);
    hex::encode(id)
}

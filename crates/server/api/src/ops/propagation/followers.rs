//! Finds an account's followers by asking every node, and waits until a change has reached them.

mod tracker;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, future::join_all};
use tidegate_base::AccountId;
use tidegate_proto::{
    peer::v1::{FollowerStream, OriginPosition, ReadFollowersRequest, ReadFollowersResponse},
    propagation::v1::{self as pb, wait_for_propagation_response::Event},
};
use tidegate_replica::{Clock, NodeId, Origin};
use tidegate_service::View;

use self::tracker::Tracker;
use crate::{
    followers::{FOLLOWERS_MAX, FollowerStatus},
    ops::wire,
    state::Api,
};

/// How long a node has to report its followers. It is not scaled, because it must be shorter than
/// the time for which nodes remember a closed stream.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a node's report: its open and its recently closed streams.
const REPORT_STREAMS_MAX: usize = 2 * FOLLOWERS_MAX;
/// Maximum length of the text fields of one reported follower, in bytes.
const FOLLOWER_BYTES_MAX: usize = 4_096;
/// The first and the longest pause between two rounds of a wait.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(250));

/// Each node's report, or `None` if it did not respond.
type Reports = BTreeMap<NodeId, Option<ReadFollowersResponse>>;

/// The accounts whose followers a request is about.
#[derive(Clone, Copy, Debug)]
pub(in crate::ops) struct Accounts {
    pub(super) account: AccountId,
    /// True to include the members of the organization that `account` manages.
    pub(super) includes_members: bool,
    /// True to include the accounts that `account` sponsors.
    pub(super) includes_sponsored: bool,
}

impl Accounts {
    pub(in crate::ops) fn only(account: AccountId) -> Self {
        Self { account, includes_members: false, includes_sponsored: false }
    }

    pub(in crate::ops) fn of_tenant(sponsor: AccountId) -> Self {
        Self { includes_sponsored: true, ..Self::only(sponsor) }
    }

    pub(super) fn contains(self, view: &View, account: AccountId) -> bool {
        let manager = || view.directory.membership(account).map(|m| m.management_account);
        account == self.account
            || (self.includes_members && manager() == Some(self.account))
            || (self.includes_sponsored
                && view.directory.account_quota(account).sponsor == self.account.as_u64())
    }
}

/// Reports this node's followers to a peer. Returns `None` if the request is malformed.
pub fn read_followers(api: &Api, request: &ReadFollowersRequest) -> Option<ReadFollowersResponse> {
    let position = |p: &OriginPosition| Some((Origin::from_bytes(&p.origin)?, p.sequence));
    let positions: Option<Clock> = request.positions.iter().map(position).collect();
    let account = AccountId::from_u64(request.account).ok()?;
    let accounts = Accounts {
        account,
        includes_members: request.includes_members,
        includes_sponsored: request.includes_sponsored,
    };
    Some(local_report(api, accounts, &positions?))
}

fn local_report(api: &Api, accounts: Accounts, positions: &Clock) -> ReadFollowersResponse {
    // The view is read before the registry, and a stream is registered before it reads a view. A
    // follower that is not in this report therefore gets this view or a later one.
    let (view, now) = (api.cluster.views.load(), api.cluster.platform.monotonic());
    let node_local: Clock = view.positions.iter().filter(|(o, _)| o.group().is_none()).collect();
    let stream = |status: FollowerStatus, closed: bool| {
        let mut current = view.positions_of(&view.groups_of(status.account));
        current.join(&node_local);
        let (sent, age) =
            (&status.acknowledged, now.saturating_sub(status.acknowledged.current_at));
        let lag = if sent.positions.covers_clock(&current) { Duration::ZERO } else { age };
        let staleness = sent.staleness.map(|staleness| staleness + age);
        FollowerStream {
            reached: sent.positions.covers_clock(positions),
            closed,
            follower: Some(pb::Follower {
                follower_id: status.follower_id,
                name: status.name,
                principal_arn: status.principal,
                lag: Some(wire::duration(lag)),
                staleness_bound: staleness.map(wire::duration),
                ..pb::Follower::default()
            }),
        }
    };
    let is_selected = |account| accounts.contains(&view, account);
    // Open streams are read first, so that one that closes in between is not missed.
    let open = api.followers.connected(is_selected).into_iter().map(|status| stream(status, false));
    let closed = api.followers.recently_closed(is_selected);
    let streams = open.chain(closed.into_iter().map(|status| stream(status, true))).collect();
    ReadFollowersResponse { published: view.positions.covers_clock(positions), streams }
}

fn is_within_limits(report: &ReadFollowersResponse) -> bool {
    let is_small =
        |stream: &FollowerStream| prost::Message::encoded_len(stream) <= FOLLOWER_BYTES_MAX;
    report.streams.len() <= REPORT_STREAMS_MAX && report.streams.iter().all(is_small)
}

async fn report_of(
    api: &Api,
    node: NodeId,
    accounts: Accounts,
    positions: &Clock,
) -> Option<ReadFollowersResponse> {
    if node == api.cluster.me {
        return Some(local_report(api, accounts, positions));
    }
    let position = |(origin, sequence): (Origin, u64)| OriginPosition {
        origin: Bytes::copy_from_slice(&origin.to_bytes()),
        sequence,
    };
    let positions = positions.iter().map(position).collect();
    let Accounts { account, includes_members, includes_sponsored } = accounts;
    let request = ReadFollowersRequest {
        account: account.as_u64(),
        positions,
        includes_members,
        includes_sponsored,
    };
    let response = api.cluster.peers().call(node, REPORT_TIMEOUT, |mut client| async move {
        client.read_followers(request).await
    });
    response.await.ok().filter(is_within_limits)
}

/// Asks all nodes for their reports.
async fn collect(api: &Api, accounts: Accounts, positions: &Clock) -> Reports {
    let view = api.cluster.views.load();
    let nodes: Vec<NodeId> = view.directory.nodes().map(|node| NodeId(node.id)).collect();
    let reports: Vec<_> =
        nodes.iter().map(|node| report_of(api, *node, accounts, positions)).collect();
    nodes.into_iter().zip(join_all(reports).await).collect()
}

/// Returns an account's connected followers with their nodes, and the nodes that did not respond.
pub(super) async fn list(
    api: &Api,
    account: AccountId,
) -> (Vec<(NodeId, pb::Follower)>, Vec<NodeId>) {
    let (mut followers, mut unreachable) = (Vec::new(), Vec::new());
    for (node, report) in collect(api, Accounts::only(account), &Clock::default()).await {
        let Some(report) = report else {
            unreachable.push(node);
            continue;
        };
        let open = report.streams.into_iter().filter(|stream| !stream.closed);
        followers.extend(open.filter_map(|stream| Some((node, stream.follower?))));
    }
    (followers, unreachable)
}

/// Reports on the followers of `accounts` until all have acknowledged `positions` or `timeout`
/// expires. The followers in `required` count even if they are not connected. The last item is
/// `Finished`, with an empty `reached`.
pub(super) fn track(
    api: Arc<Api>,
    accounts: Accounts,
    required: Vec<String>,
    positions: Clock,
    timeout: Duration,
) -> impl Stream<Item = Event> + Send {
    let deadline = api.cluster.platform.monotonic() + timeout;
    async_stream::stream! {
        let (mut tracker, mut pause) = (Tracker::new(required), POLL_INTERVALS.0);
        loop {
            // A round may outlast the deadline, so that the last item can list what is missing.
            let reports = collect(&api, accounts, &positions).await;
            let (changed, result) = tracker.update(&reports);
            for follower in changed {
                yield Event::Follower(follower);
            }
            let remaining = deadline.saturating_sub(api.cluster.platform.monotonic());
            if result.covered || remaining.is_zero() {
                yield Event::Finished(result);
                return;
            }
            tokio::time::sleep(pause.min(remaining)).await;
            pause = POLL_INTERVALS.1.min(2 * pause);
        }
    }
}

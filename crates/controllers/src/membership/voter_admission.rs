//! A new store asks before its node votes.
//!
//! A voter is worth what it remembers: what it confirmed, and whom it voted for. A store that is new
//! remembers nothing, whether the node is new as well or its disk was replaced. So the store says of
//! itself, from its first moment, where its node may vote:
//!
//! - A cluster is founded once every node of the settings has said that it knows none.
//! - In a cluster that exists, the new store reads the directory as a quorum has it. In groups where its
//!   node votes already, the node waits until the group's leader has taken it out: no confirmation that it
//!   gave before counts from then on. The leader takes it in again as it does any new voter.
//! - Groups that begin later find a store that would remember them.
//!
//! A store that was put back from an older copy has forgotten as well. [`crate::rollback_detection`] finds it out, and it
//! goes the same way. Its logs are kept until the leaders have taken its node out, and it decides nothing
//! before it has heard what it lacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use parking_lot::RwLock;
use prost::Message;
use tidegate_consensus::{Group, forget_group};
use tidegate_model::record::Placement;
use tidegate_proto::peer::v1::{IntroduceRequest, IntroduceResponse};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tonic::Status;

use crate::rollback_detection::{self, Found};
use tidegate_cluster::{
    cluster::{Cluster, NodeStatus},
    gossip::oldest,
    peers::CallError,
    recovery::phase,
};
use tidegate_net::connection::OTHER_KEY;
use tidegate_node::node::StartError;

/// The name of the row in the store.
const NAME: &str = "admission";
/// Pause between two questions.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// How long one answer may take: a leader changes the group's membership for it.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// A node that starts waits this long for its peers.
const START_MAX: Duration = Duration::from_secs(1);
/// A view of that age lacks nothing that a copy would have lacked.
const FRESH: Duration = Duration::from_secs(5);
/// A wait is reported this often.
const SAY_EVERY: Duration = Duration::from_secs(10);

/// A group in which a store's node waits.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Waiting {
    /// The group.
    #[prost(uint32, tag = "1")]
    pub group: u32,
    /// Its generation. A later one knows nothing of what the node once said.
    #[prost(uint32, tag = "2")]
    pub generation: u32,
    /// The leader has taken the node out. Its log comes from the leader, and is never begun here.
    #[prost(bool, tag = "3")]
    pub(crate) out: bool,
}

/// The word of a store on itself.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Admission {
    /// The store knows of no cluster yet.
    #[prost(bool, tag = "1")]
    pub new: bool,
    /// The groups that had begun before the store did.
    #[prost(message, repeated, tag = "2")]
    pub older: Vec<Waiting>,
    /// The store counts on from what others remember of it once it has all that it lacks.
    #[prost(bool, tag = "3")]
    pub behind: bool,
    /// It took the place of a store that had more, and nothing is decided from it until then.
    #[prost(bool, tag = "4")]
    pub copied: bool,
}

/// Where a store's node may vote.
#[derive(Debug)]
pub struct Admissions {
    store: NodeStore,
    row: RwLock<Admission>,
    /// The store lacks what its node should know, being new or an older copy. Every call asks.
    lacks: AtomicBool,
}

impl Admissions {
    /// Those of a store. One that is new says so before anything else is written to it.
    pub async fn open(store: &NodeStore, view: &View) -> Result<Self, StoreError> {
        let known = store.fact(NAME)?.map(Admission::decode).transpose();
        let known = known.map_err(|e| StoreError::Corrupt(format!("the admission: {e}")))?;
        let admissions =
            Self { store: store.clone(), row: RwLock::default(), lacks: AtomicBool::default() };
        if let Some(row) = known {
            admissions.lacks.store(row.new || row.copied, Ordering::Release);
            *admissions.row.write() = row;
        } else {
            // A store that was restored from a backup has no such row, but it has a directory.
            let new = view.directory.cluster().is_none();
            admissions.write(Admission { new, ..Admission::default() }).await?;
        }
        Ok(admissions)
    }

    async fn write(&self, row: Admission) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.put(Tree::Store, NAME, row.encode_to_vec());
        self.store.committer().commit(&batch).await?;
        self.lacks.store(row.new || row.copied, Ordering::Release);
        *self.row.write() = row;
        Ok(())
    }

    /// True until the store has learned whether there is a cluster.
    pub fn is_new(&self) -> bool {
        self.row.read().new
    }

    /// Notes that the store is an older copy: its node waits in every group.
    pub async fn distrust(&self) -> Result<(), StoreError> {
        self.write(Admission { new: true, behind: true, copied: true, older: Vec::new() }).await
    }

    /// True once nothing of the store is in doubt.
    pub(crate) fn is_settled(&self) -> bool {
        let row = self.row.read();
        !row.new && !row.behind && row.older.iter().all(|w| w.out)
    }

    /// True while the store lacks what its node should know: nothing is decided from it.
    pub(crate) fn lacks(&self) -> bool {
        self.lacks.load(Ordering::Acquire)
    }

    /// True while the group's log is kept though its node does not vote.
    pub(crate) fn keeps(&self, group: GroupId) -> bool {
        let row = self.row.read();
        row.new || row.older.iter().any(|w| w.group == group.0 && !w.out)
    }

    /// True where the node waits to be taken out and in again.
    pub fn waits(&self, group: GroupId, generation: u32) -> bool {
        let row = self.row.read();
        let of = |w: &Waiting| w.group == group.0 && w.generation == generation && !w.out;
        row.new || row.older.iter().any(of)
    }

    /// True where the group began before the store did: it is never begun here.
    pub(crate) fn is_older(&self, group: GroupId) -> bool {
        self.row.read().older.iter().any(|w| w.group == group.0)
    }

    /// The groups in which the node waits.
    pub fn waiting(&self) -> Vec<GroupId> {
        let row = self.row.read();
        row.older.iter().filter(|w| !w.out).map(|w| GroupId(w.group)).collect()
    }

    /// Replaces what the store says of some groups: they began before it, or they did not.
    async fn settle(&self, group: GroupId, began: bool) -> Result<(), StoreError> {
        let mut row = self.row.read().clone();
        if began {
            // Whatever an older copy has of the log, the leader brings it anew.
            let forgotten = forget_group(group, &self.store).await;
            forgotten.map_err(|e| StoreError::Io(e.to_string()))?;
            let mut of = row.older.iter_mut().filter(|w| w.group == group.0);
            of.by_ref().for_each(|w| w.out = true);
        } else {
            row.older.retain(|w| w.group != group.0);
        }
        self.write(row).await
    }
}

/// The generation of a group, as this node knows it.
pub fn generation(cluster: &Cluster, view: &View, group: GroupId) -> u32 {
    u32::try_from(cluster.recoveries.ended(view, group).len()).unwrap_or(u32::MAX)
}

/// Says if this node may vote in a group.
pub fn counts(cluster: &Cluster, view: &View, group: GroupId) -> bool {
    let generation = generation(cluster, view, group);
    // A recovery let the group begin anew here.
    let began = |row: tidegate_cluster::recovery::Row| {
        row.phase == phase::OPEN
            && row.seed == cluster.me.0
            && u32::try_from(row.ended.len()) == Ok(generation)
    };
    !cluster.admissions.waits(group, generation) || cluster.recoveries.row(group).is_some_and(began)
}

/// Why the node does not vote yet.
#[derive(Debug, thiserror::Error)]
enum NotYet {
    #[error(
        "a new cluster needs a `recovery_key` in the settings of its nodes: docs/recovery.md says how to make one"
    )]
    Unkeyed,
    #[error("a new cluster begins once n{0} answers: it may know one that exists")]
    Silent(u64),
    #[error("n{0} knows a cluster, and this node's store is new: it waits to hear of it")]
    Known(u64),
    #[error("this node's store is new, and no quorum of the directory answers")]
    Unconfirmed,
    #[error(
        "this node's store is new: it votes in {0} once their leaders have taken it out and in"
    )]
    Waiting(String),
    #[error("another node runs under the same number, and keeps it")]
    Runs,
    #[error("this node's store was an older copy, and it has not heard yet what that lacks")]
    Behind,
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Refuses a cluster key that the cluster refuses. One peer that takes the key is enough, so that a
/// taken peer keeps no node from starting.
async fn check_key(cluster: &Cluster) -> Result<(), StartError> {
    let peers = cluster.peers.known();
    let asked = peers.iter().map(|peer| {
        let request = IntroduceRequest { node: cluster.me.0, ..IntroduceRequest::default() };
        cluster.peers.call(*peer, START_MAX, |mut c| async move { c.introduce(request).await })
    });
    let answers = join_all(asked).await;
    let refuses =
        |a: &Result<_, _>| matches!(a, Err(CallError::Status(s)) if s.message() == OTHER_KEY);
    if answers.iter().any(refuses) && !answers.iter().flatten().any(|answer| answer.knows) {
        let (path, why) =
            (cluster.config.cluster_key.clone(), "the other nodes have another one".to_owned());
        return Err(StartError::ClusterKey { path, why });
    }
    Ok(())
}

/// Asks at the start of a node if its store is the newest, and if its number is its own.
pub async fn look(cluster: &Cluster) -> Result<(), StartError> {
    // A new store asks once it knows the directory.
    if cluster.views.load().directory.cluster().is_none() {
        return check_key(cluster).await;
    }
    match rollback_detection::compare(cluster).await {
        Found::Runs => Err(StartError::Runs(cluster.me)),
        Found::Older if cluster.admissions.is_settled() => {
            tracing::error!(
                "this node's store was put back from an older copy: it votes again once the groups have taken it out and in"
            );
            Ok(cluster.admissions.distrust().await?)
        }
        Found::Older | Found::Newest => Ok(()),
    }
}

/// Asks, as long as the node votes less than the directory says. Then it is done for good.
pub async fn run(cluster: Arc<Cluster>) {
    let mut said: Option<Duration> = None;
    let began = cluster.platform.monotonic();
    loop {
        let view = cluster.views.load();
        let is_known = view.directory.cluster().is_some();
        let waiting = cluster.admissions.waiting();
        let done = match (cluster.admissions.is_new(), is_known) {
            (true, true) => learn(&cluster).await,
            (true, false) if leads_founding(&cluster) => found(&cluster).await,
            (false, _) if !waiting.is_empty() => ask(&cluster, &view, &waiting).await,
            (false, true) if !cluster.admissions.is_settled() => catch_up(&cluster, &view).await,
            (false, true) => return,
            (_, false) => Ok(()),
        };
        let now = cluster.platform.monotonic();
        if let Err(why) = done
            && now.saturating_sub(said.unwrap_or(began)) > SAY_EVERY
        {
            tracing::warn!(%why, "this node does not vote yet");
            said = Some(now);
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// The first voter of the settings begins a new cluster; the others are told.
fn first_founder(cluster: &Cluster) -> Option<u64> {
    cluster.config.founding.as_ref()?.voters.iter().min().copied()
}

fn leads_founding(cluster: &Cluster) -> bool {
    first_founder(cluster) == Some(cluster.me.0)
}

async fn introduce(
    cluster: &Cluster,
    to: NodeId,
    request: IntroduceRequest,
) -> Option<IntroduceResponse> {
    let request = IntroduceRequest { node: cluster.me.0, ..request };
    let call =
        cluster.peers.call(to, ANSWER_MAX, |mut c| async move { c.introduce(request).await });
    call.await.inspect_err(|error| tracing::debug!(%to, %error, "an introduction")).ok()
}

/// Lets a new cluster begin, where every node of the settings says that it knows none.
async fn found(cluster: &Cluster) -> Result<(), NotYet> {
    let peers = cluster.peers.known();
    let founders = cluster.config.founding.as_ref().map(|f| f.voters.clone()).unwrap_or_default();
    // First everybody is asked, and only then somebody begins.
    for begin in [false, true] {
        let guards = cluster.config.founding.as_ref().is_some_and(|founding| !founding.development);
        if begin && guards && cluster.recovery_key.is_none() {
            return Err(NotYet::Unkeyed);
        }
        let to = peers.iter().filter(|peer| !begin || founders.contains(&peer.0));
        let request = || IntroduceRequest { begin, ..IntroduceRequest::default() };
        let answers = to.map(|peer| async { (*peer, introduce(cluster, *peer, request()).await) });
        for (peer, answer) in join_all(answers).await {
            match answer {
                None => return Err(NotYet::Silent(peer.0)),
                Some(answer) if answer.knows => return Err(NotYet::Known(peer.0)),
                Some(_) => {}
            }
        }
    }
    cluster.admissions.write(Admission::default()).await?;
    cluster.look_again.notify_one();
    Ok(())
}

/// Reads in the directory, as a quorum has it, where the node votes already.
async fn learn(cluster: &Cluster) -> Result<(), NotYet> {
    let confirmed = cluster.read_index(GroupId::DIRECTORY, ANSWER_MAX).await;
    let confirmed = confirmed.map_err(|_| NotYet::Unconfirmed)?;
    let view = cluster.views.covering(&confirmed, ANSWER_MAX).await.ok_or(NotYet::Unconfirmed)?;
    // Else the groups would take out the node that has the number by right.
    let found = rollback_detection::compare(cluster).await;
    if found == Found::Runs {
        // The next start knows the directory, and ends with the reason.
        cluster.status.send_replace(NodeStatus::Void);
        return Err(NotYet::Runs);
    }
    let votes = view.directory.placements().filter(|p| p.speakers().any(|n| n == cluster.me.0));
    let waiting = |group: u32| Waiting {
        group,
        generation: generation(cluster, &view, GroupId(group)),
        out: false,
    };
    let older: Vec<Waiting> = votes.map(|p| waiting(p.group)).collect();
    if !older.is_empty() {
        tracing::warn!(
            groups = older.len(),
            "this node votes in the cluster, and its store is new: it was replaced, or lost"
        );
    }
    // Clients know a node that had a store before: it must not answer them from half a state.
    let copied = cluster.admissions.row.read().copied || found == Found::Older;
    cluster.admissions.write(Admission { new: false, older, behind: true, copied }).await?;
    cluster.look_again.notify_one();
    Ok(())
}

/// True once every group was fresh here. A group with voters of its own holds up only its own accounts:
/// one node that was taken, or one lost region, must not keep this node from serving all others.
fn has_heard_all(cluster: &Cluster, view: &View) -> bool {
    let (fresh, now) = (cluster.gossip.freshness.load(), cluster.platform.monotonic());
    let serves = !cluster.admissions.lacks();
    let is_unheard = |placement: &&Placement| {
        let group = GroupId(placement.group);
        (!serves || view.unheard.contains(&group))
            && oldest(&fresh, now, &[group]).is_none_or(|age| age > FRESH)
    };
    let waiting = || view.directory.placements().filter(is_unheard);
    if !serves
        && waiting()
            .flat_map(Placement::speakers)
            .any(|node| view.directory.votes(node, GroupId::DIRECTORY))
    {
        return false;
    }
    let unheard = waiting().map(|placement| GroupId(placement.group)).collect();
    if view.unheard != unheard {
        cluster.views.publish(|view| view.unheard = unheard);
    }
    let is_done = waiting().next().is_none();
    if !is_done {
        cluster.admissions.lacks.store(false, Ordering::Release);
    }
    is_done
}

/// Ends the doubt once the store has what it lacked.
async fn catch_up(cluster: &Cluster, view: &View) -> Result<(), NotYet> {
    if cluster.admissions.row.read().copied && !has_heard_all(cluster, view) {
        return Err(NotYet::Behind);
    }
    rollback_detection::go_on(cluster).await?;
    let row = cluster.admissions.row.read().clone();
    cluster.admissions.write(Admission { behind: false, copied: false, ..row }).await?;
    Ok(())
}

/// Asks the other voters of the groups in which this node waits.
async fn ask(cluster: &Cluster, view: &View, waiting: &[GroupId]) -> Result<(), NotYet> {
    // A recovery has begun the group anew: nothing that the node once said counts there.
    if let Some(group) = waiting.iter().find(|group| counts(cluster, view, **group)) {
        return Ok(cluster.admissions.settle(*group, false).await?);
    }
    let mut voters: BTreeMap<GroupId, BTreeSet<NodeId>> = BTreeMap::new();
    for group in waiting {
        let speakers = view.directory.placement(*group).into_iter().flat_map(Placement::speakers);
        let others = speakers.map(NodeId).filter(|n| *n != cluster.me).collect();
        voters.insert(*group, others);
    }
    let groups = waiting.iter().map(|g| g.0).collect();
    let request = IntroduceRequest { groups, ..IntroduceRequest::default() };
    let to: BTreeSet<NodeId> = voters.values().flatten().copied().collect();
    let answers =
        to.iter().map(|peer| async { (*peer, introduce(cluster, *peer, request.clone()).await) });
    let answers: BTreeMap<NodeId, IntroduceResponse> =
        join_all(answers).await.into_iter().filter_map(|(peer, a)| Some((peer, a?))).collect();
    let mut left = Vec::new();
    for (group, voters) in voters {
        let said = |of: fn(&IntroduceResponse) -> &Vec<u32>| {
            voters
                .iter()
                .filter(|v| answers.get(v).is_some_and(|a| of(a).contains(&group.0)))
                .count()
        };
        let votes = view
            .directory
            .placement(group)
            .is_some_and(|p| p.speakers().any(|n| n == cluster.me.0));
        let heard = view.positions.get(cluster.origin(group)) > 0;
        // Where nobody has anything of a group, nothing can be lost of it.
        let is_empty = !voters.is_empty() && !heard && said(|a| &a.empty) == voters.len();
        if said(|a| &a.out) > 0 || !votes {
            cluster.admissions.settle(group, true).await?;
            tracing::info!(%group, "this node begins in the group with nothing");
        } else if is_empty {
            cluster.admissions.settle(group, false).await?;
        } else {
            left.push(group.to_string());
            continue;
        }
        cluster.look_again.notify_one();
    }
    if left.is_empty() { Ok(()) } else { Err(NotYet::Waiting(left.join(", "))) }
}

/// Answers a node whose store is new.
///
/// # Errors
/// It asks this node to begin a cluster, and may not.
pub async fn answer(
    cluster: &Cluster,
    request: IntroduceRequest,
) -> Result<IntroduceResponse, Status> {
    let view = cluster.views.load();
    let running: Vec<_> = cluster.groups.read().values().cloned().collect();
    let knows = view.directory.cluster().is_some() || running.iter().any(Group::has_begun);
    if request.begin && !knows && cluster.admissions.is_new() {
        if first_founder(cluster) != Some(request.node) {
            return Err(Status::permission_denied("another node begins the cluster"));
        }
        let begun = cluster.admissions.write(Admission::default()).await;
        begun.map_err(|e| Status::unavailable(e.to_string()))?;
        cluster.look_again.notify_one();
    }
    let speaks = |group: &GroupId| {
        let placement = view.directory.placement(*group);
        placement.is_some_and(|p| p.speakers().any(|n| n == request.node))
    };
    let asked: BTreeSet<GroupId> = request.groups.into_iter().map(GroupId).collect();
    let asked = asked.into_iter().filter(speaks).filter_map(|group| cluster.group(group));
    let answers = asked.map(|group| async move {
        let out = if group.is_leading() {
            let taken_out = group.take_out(NodeId(request.node), ANSWER_MAX).await;
            let log =
                |error: &_| tracing::info!(group = %group.id(), %error, "a voter with a new store");
            taken_out.inspect_err(log).is_ok()
        } else {
            false
        };
        (group.id().0, out, !group.has_begun())
    });
    let answers = join_all(answers).await;
    let of = |pick: fn(&(u32, bool, bool)) -> bool| {
        answers.iter().filter(|a| pick(a)).map(|(group, ..)| *group).collect()
    };
    Ok(IntroduceResponse { knows, out: of(|a| a.1), empty: of(|a| a.2) })
}

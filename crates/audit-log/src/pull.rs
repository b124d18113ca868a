//! Brings the blocks of all nodes to all nodes.
//!
//! A node asks each peer for the names of the blocks that have arrived there, and fetches those that
//! it lacks. The trail is a set, so a peer that leaves a block out keeps nobody else from giving it.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use prost::Message as _;
use tidegate_archive::ArchiveError;
use tidegate_audit::{Block, Contents, Kind, Opened};
use tidegate_proto::peer::v1::{BlockPlace, PullTrailRequest, PullTrailResponse};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};

use crate::{
    log::{days_ago, internal, now},
    writer,
};
use tidegate_cluster::{cluster::Cluster, peer_authz};

/// A node asks each peer this often, and after the shorter pause while it is behind.
const EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(20));
/// The time that a peer has for a list, and for blocks.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(15));
/// A peer's events may be missing if its list was not read to the end for this long, in milliseconds.
const GAP_MILLIS: u64 = 5_000;
/// Names in a list or a request.
pub(crate) const NAMES_MAX: usize = 256;
/// An answer takes no more blocks once it has this many bytes.
const ANSWER_BYTES: usize = 512 << 10;
/// Events that are held before they are stored.
const EVENTS_AT_ONCE: usize = 4_096;

/// The state of the pull from one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// All blocks that the peer had at this time are here.
    complete_at: Option<u64>,
    /// True if its last list was full.
    is_behind: bool,
}

/// True while a voter of the directory has many blocks that this node has not looked at.
pub(super) fn is_behind(cluster: &Cluster) -> bool {
    let view = cluster.views.load();
    cluster
        .trail
        .peers
        .lock()
        .iter()
        .any(|(node, p)| p.is_behind && view.directory.votes(*node, GroupId::DIRECTORY))
}

/// The members whose latest events may be missing here, each with its region and the time up to which
/// they are here.
pub fn gaps(cluster: &Cluster) -> Vec<(NodeId, String, Option<u64>)> {
    let (view, peers) = (cluster.views.load(), cluster.trail.peers.lock());
    let others = view.directory.nodes().filter(|node| node.id != cluster.me.0);
    let known = others
        .map(|n| (NodeId(n.id), n.region.clone(), peers.get(&n.id).and_then(|p| p.complete_at)));
    known.filter(|(.., at)| at.is_none_or(|at| now(cluster).abs_diff(at) > GAP_MILLIS)).collect()
}

/// Answers a peer.
pub async fn answer(
    cluster: &Cluster,
    peer: NodeId,
    request: PullTrailRequest,
) -> Result<PullTrailResponse, ServiceError> {
    let share = cluster.trail.pulls.take(peer.0);
    let share = share
        .ok_or_else(|| ServiceError::new(Reason::Overloaded, "this node pulls too much at once"))?;
    let work = cluster.trail.with(move |archive| {
        let (_share, mut answer, mut bytes) = (share, PullTrailResponse::default(), 0);
        if request.wanted.is_empty() {
            let BlockPlace { row, name } = request.after.unwrap_or_default();
            let names = archive.names_after(row, &name, NAMES_MAX)?.into_iter();
            answer.places =
                names.map(|(row, name)| BlockPlace { row, name: name.to_vec().into() }).collect();
        }
        for name in &request.wanted {
            let block = archive.encoded(name)?.unwrap_or_default();
            bytes += block.len();
            answer.blocks.push(block.into());
            if bytes >= ANSWER_BYTES {
                break;
            }
        }
        Ok(answer)
    });
    work.await
}

/// Stores blocks, together with this node's countersignature of digests from other regions.
fn append(cluster: &Cluster, mut blocks: Vec<Opened>) -> Result<(), ArchiveError> {
    let view = cluster.views.load();
    let is_far =
        |node| view.directory.node(node).is_some_and(|n| n.region != cluster.config.region);
    let digests = blocks.iter().filter(|b| !b.contents.digests.is_empty() && is_far(b.block.node));
    let witnessed: Vec<Bytes> = digests.map(|b| b.name.to_vec().into()).collect();
    if !witnessed.is_empty() {
        blocks.push(writer::notes(
            cluster,
            Kind::Witness,
            Contents { witnessed, ..Contents::default() },
        ));
    }
    let now = now(cluster);
    let new = cluster.trail.archive.append(&blocks, &[], now)?;
    let mut watch = cluster.trail.watch.lock();
    for event in blocks.iter().zip(new).filter(|(_, is_new)| *is_new).flat_map(|(b, _)| &b.refusals)
    {
        watch.observe(event, false, now);
    }
    Ok(())
}

/// Stores those of a peer's blocks that pass the peer door.
fn take(cluster: &Cluster, from: NodeId, given: Vec<(Bytes, Bytes)>) -> Result<(), ArchiveError> {
    let (mut taken, mut events) = (Vec::new(), 0);
    for (name, bytes) in given.into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
        let block = Block::decode(bytes)
            .ok()
            .filter(|block| peer_authz::admits_block(&cluster.views.load(), from, block));
        let Some(mut opened) =
            block.and_then(|block| block.open().ok()).filter(|b| b.name[..] == name)
        else {
            tracing::debug!(%from, "a block of the audit trail was refused");
            continue;
        };
        // Each block and event also takes room in the index.
        let unpacked = opened.contents.encoded_len();
        let bytes = unpacked + 256 * (1 + opened.index.ids.len());
        // The archive needs only their index, and the next block can have their memory.
        opened.contents.events = Vec::new();
        cluster.trail.pulled.lock().spend(from.0, bytes, now(cluster));
        if opened.block.sealed >= days_ago(cluster, cluster.config.audit.keep_days) {
            events += opened.index.ids.len().max(unpacked >> 10);
            taken.push(opened);
        }
        if events >= EVENTS_AT_ONCE {
            append(cluster, core::mem::take(&mut taken))?;
            events = 0;
        }
    }
    append(cluster, taken)
}

async fn ask(
    cluster: &Cluster,
    peer: NodeId,
    request: PullTrailRequest,
) -> Result<PullTrailResponse, ServiceError> {
    let patience = if request.wanted.is_empty() { PATIENCE.0 } else { PATIENCE.1 };
    let answer = cluster
        .peers
        .call(peer, patience, |mut client| async move { client.pull_trail(request).await });
    answer.await.map_err(internal)
}

async fn fetch(
    cluster: &Arc<Cluster>,
    peer: NodeId,
    mut wanted: Vec<Bytes>,
) -> Result<(), ServiceError> {
    while !wanted.is_empty() {
        // Another peer may have given some meanwhile.
        wanted = cluster.trail.with(|archive| archive.lacking(wanted)).await?;
        if wanted.is_empty() {
            break;
        }
        let is_voter = cluster.views.load().directory.votes(peer.0, GroupId::DIRECTORY);
        let has_room = is_voter || cluster.trail.pulled.lock().has_room(peer.0, now(cluster));
        let is_low = cluster.trail.backlog.lock().is_low;
        if is_low || !has_room {
            return Err(internal("there is no room for its blocks"));
        }
        let blocks = ask(cluster, peer, PullTrailRequest { after: None, wanted: wanted.clone() })
            .await?
            .blocks;
        if !(1..=wanted.len()).contains(&blocks.len()) {
            return Err(internal("it gives other blocks than it has listed"));
        }
        let (given, shared) =
            (wanted.drain(..blocks.len()).zip(blocks).collect(), Arc::clone(cluster));
        cluster.trail.with(move |_| take(&shared, peer, given)).await?;
    }
    Ok(())
}

/// Reads one list of a peer. True if it was full.
async fn round(
    cluster: &Arc<Cluster>,
    peer: NodeId,
    cursor: &mut BlockPlace,
) -> Result<bool, ServiceError> {
    let request = PullTrailRequest { after: Some(cursor.clone()), wanted: Vec::new() };
    let mut places = ask(cluster, peer, request).await?.places;
    if places.len() > NAMES_MAX
        || places.iter().any(|place| place.name.len() != size_of::<tidegate_audit::Name>())
    {
        return Err(internal("its list is beyond the bounds"));
    }
    let is_full = places.len() == NAMES_MAX;
    fetch(cluster, peer, places.iter().map(|place| place.name.clone()).collect()).await?;
    if let Some(last) = places.pop() {
        // A restart lists at most so many blocks again.
        if last.row / NAMES_MAX as u64 != cursor.row / NAMES_MAX as u64 {
            let fact = (format!("peer/{peer}"), last.encode_to_vec());
            cluster.trail.with(|archive| archive.append(&[], &[fact], 0)).await?;
        }
        *cursor = last;
    }
    Ok(is_full)
}

fn is_heard(cluster: &Cluster, node: u64) -> bool {
    let view = cluster.views.load();
    node != cluster.me.0
        && view.directory.node(node).is_some()
        && !view.directory.is_distrusted(node)
}

async fn follow(cluster: &Arc<Cluster>, peer: NodeId) {
    let known = cluster.trail.with(move |archive| archive.fact(&format!("peer/{peer}"))).await;
    let mut cursor = known
        .ok()
        .flatten()
        .and_then(|fact| BlockPlace::decode(&fact[..]).ok())
        .unwrap_or_default();
    let (mut progress, mut damaged) = (Progress::default(), 0);
    while is_heard(cluster, peer.0) {
        let began = now(cluster);
        if core::mem::replace(&mut damaged, cluster.trail.damaged.load(Ordering::Acquire))
            != damaged
        {
            cursor = BlockPlace::default();
        }
        let done = round(cluster, peer, &mut cursor).await;
        progress.is_behind = matches!(done, Ok(true));
        match done {
            Ok(false) => progress.complete_at = Some(began),
            Ok(true) => {}
            Err(error) => tracing::debug!(%peer, %error, "its audit trail was not pulled"),
        }
        cluster.trail.peers.lock().insert(peer.0, progress);
        tokio::time::sleep(if progress.is_behind { EVERY.1 } else { EVERY.0 }).await;
    }
    cluster.trail.peers.lock().remove(&peer.0);
}

/// Follows every member, as long as the node runs.
pub async fn run(cluster: Arc<Cluster>) {
    let mut following = FuturesUnordered::new();
    loop {
        for node in
            cluster.views.load().directory.nodes().filter(|node| is_heard(&cluster, node.id))
        {
            cluster.trail.peers.lock().entry(node.id).or_insert_with(|| {
                following.push(follow(&cluster, NodeId(node.id)));
                Progress::default()
            });
        }
        tokio::select! {
            biased;
            Some(()) = following.next() => {}
            () = tokio::time::sleep(EVERY.0) => {}
        }
    }
}

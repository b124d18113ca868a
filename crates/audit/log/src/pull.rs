//! Replicates every node's blocks to every other node.
//!
//! A node lists the ids of the blocks that each neighbor has stored and fetches those that it
//! lacks. The log is a set, so a block that one peer withholds still arrives from another. The
//! directory's voters also report how complete it is for the other nodes, which a read replica does
//! not poll.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use prost::Message as _;
use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{Block, BlockContents, BlockKind, DecodedBlock, Pool};
use tidegate_base::Timeout;
use tidegate_cluster::{
    config::audit::Keep,
    peer_authz::{self, PULL_BLOCKS_MAX},
};
use tidegate_net::fair_limiter::Client;
use tidegate_proto::peer::v1::{
    AuditAllowance, AuditProgress, BlockRef, PullAuditLogRequest, PullAuditLogResponse,
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};

use crate::{
    backlog::INDEX_BYTES,
    blocks,
    log::{AuditLog, PeerProgress, internal},
    shares::Allowance,
};

/// A voter from which nothing could be pulled for this long no longer reports for other nodes.
const UNREACHABLE_AFTER: Duration = Duration::from_mins(1);
/// How often each peer is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The shorter interval used while this node is behind the peer.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout for listing block ids.
const LIST_TIMEOUT: Timeout = Timeout::from_secs(4);
/// Timeout for fetching blocks.
const FETCH_TIMEOUT: Timeout = Timeout::from_secs(15);
/// A peer's events may be missing if this node has not caught up with it for this long.
const GAP_MILLIS: u64 = 5_000;
/// A response stops growing once it reaches this size.
const RESPONSE_BYTES: usize = 512 << 10;
/// Events buffered before they are stored.
const STORE_BATCH_EVENTS: usize = 4_096;

/// Returns whether a directory voter has many blocks that this node has not listed yet.
pub(crate) fn is_behind(log: &AuditLog) -> bool {
    log.peers.lock().iter().any(|(node, peer)| peer.is_behind && is_voter(log, NodeId(*node)))
}

/// Returns the nodes whose latest events may be missing here, each with its region and the time up
/// to which its events are complete.
pub fn gaps(log: &AuditLog) -> Vec<(NodeId, String, Option<u64>)> {
    let (view, peers) = (log.cluster.views.load(), log.peers.lock());
    let nodes = view.directory.nodes().chain(view.directory.unaccounted_nodes());
    let others = nodes.filter(|node| node.id != log.cluster.me.0);
    let known = others
        .map(|n| (NodeId(n.id), n.region.clone(), peers.get(&n.id).and_then(|p| p.complete_at)));
    known
        .filter(|(.., complete_at)| {
            complete_at.is_none_or(|complete_at| log.now().abs_diff(complete_at) > GAP_MILLIS)
        })
        .collect()
}

/// Returns true unless a directory voter with a lower ID has been reachable in the last minute.
/// Every voter precedes the nodes that are not voters.
pub(crate) fn is_first_reachable_voter(log: &AuditLog) -> bool {
    let me = log.cluster.me.0;
    let is_reachable = |node: &u64| *node == me || silence(log, *node) < UNREACHABLE_AFTER;
    first_voter(log, is_reachable).is_none_or(|first| first == me)
}

/// Returns the lowest ID among the directory's eligible voters. Revoked nodes are never eligible.
pub(crate) fn first_voter(log: &AuditLog, is_eligible: impl Fn(&u64) -> bool) -> Option<u64> {
    let view = log.cluster.views.load();
    let voters = view.directory.placement(GroupId::DIRECTORY)?.settled_voters.iter().copied();
    voters.filter(|node| !view.directory.is_revoked(*node) && is_eligible(node)).min()
}

/// Returns the time since this node last caught up with `node`, or its uptime if it never has.
pub(crate) fn silence(log: &AuditLog, node: u64) -> Duration {
    let last = log.peers.lock().get(&node).and_then(|peer| peer.complete_at);
    last.map_or_else(|| log.uptime(), |last| Duration::from_millis(log.now().abs_diff(last)))
}

/// Handles a peer's request for block ids or blocks.
pub async fn handle(
    log: &AuditLog,
    peer: NodeId,
    request: PullAuditLogRequest,
) -> Result<PullAuditLogResponse, ServiceError> {
    let permit = log.pulls.try_acquire(Client::Peer(peer));
    let permit = permit.ok_or_else(|| {
        ServiceError::new(Reason::Overloaded, "too many concurrent audit log pulls from this peer")
    })?;
    // A read replica must not be able to make this node evict blocks.
    let is_archiving = request.keeps_all && is_voter(log, peer);
    let needs_allowances = !request.keeps_all && request.wanted.is_empty();
    // Read before the listing, which then includes every block that this progress covers.
    let progress = if request.wants_progress { report_progress(log) } else { Vec::new() };
    let work = log.with_archive(move |archive| {
        let mut archived_row = 0;
        let (_permit, mut response, mut bytes) = (permit, PullAuditLogResponse::default(), 0);
        if request.wanted.is_empty() {
            let BlockRef { row, name } = request.after.unwrap_or_default();
            if is_archiving && archive.row_of(&name)? == Some(row) {
                archived_row = row;
            }
            let names =
                archive.block_ids_after(row, &name, request.since, PULL_BLOCKS_MAX)?.into_iter();
            response.has_evicted = archive.window_start()? > 0;
            response.refs =
                names.map(|(row, name)| BlockRef { row, name: name.to_vec().into() }).collect();
        }
        for name in &request.wanted {
            let block = archive.encoded_block(name)?.unwrap_or_default();
            bytes += block.len();
            response.blocks.push(block.into());
            if bytes >= RESPONSE_BYTES {
                break;
            }
        }
        Ok((response, archived_row))
    });
    let (mut response, archived_row) = work.await?;
    log.archived_row.fetch_max(archived_row, Ordering::AcqRel);
    response.keeps_all = keeps_all(log);
    response.progress = progress;
    if needs_allowances && response.keeps_all {
        let strained = log.backlog.lock().shares.strained();
        response.strained = strained.into_iter().map(to_wire).collect();
    }
    Ok(response)
}

/// Returns the time since this node last had all blocks of each other node.
fn report_progress(log: &AuditLog) -> Vec<AuditProgress> {
    let (now, peers) = (log.now(), log.peers.lock());
    let progress = peers.iter().filter_map(|(node, peer)| {
        Some(AuditProgress { node: *node, age_ms: now.abs_diff(peer.complete_at?) })
    });
    progress.collect()
}

/// Adopts a voter's progress for the nodes that this one does not poll. This node must have all
/// blocks that the voter had at `asked_at`.
fn adopt_progress(log: &AuditLog, asked_at: u64, progress: &[AuditProgress]) {
    let mut peers = log.peers.lock();
    for AuditProgress { node, age_ms } in progress {
        if let Some(peer) = peers.get_mut(node)
            && !log.cluster.peers().is_linked(NodeId(*node))
        {
            // A time in the future was recorded before the clock was set back.
            let known = peer.complete_at.filter(|known| *known <= log.now());
            peer.complete_at = known.max(Some(asked_at.saturating_sub(*age_ms)));
        }
    }
}

fn to_wire(Allowance { pool, account, bytes, limit_bytes }: Allowance) -> AuditAllowance {
    AuditAllowance { pool: pool.into(), account, bytes, limit_bytes }
}

fn from_wire(allowance: AuditAllowance) -> Option<Allowance> {
    let AuditAllowance { pool, account, bytes, limit_bytes } = allowance;
    Some(Allowance { pool: Pool::try_from(pool).ok()?, account, bytes, limit_bytes })
}

/// Returns true if `node` is a trusted voter of the directory.
pub(crate) fn is_voter(log: &AuditLog, node: NodeId) -> bool {
    log.cluster.views.load().directory.is_trusted_voter(node.0, GroupId::DIRECTORY)
}

fn keeps_all(log: &AuditLog) -> bool {
    log.cluster.config.audit.keep == Keep::Full
}

/// Stores blocks, together with this node's countersignature of digests from other regions.
fn append(log: &AuditLog, mut blocks: Vec<DecodedBlock>) -> Result<(), ArchiveError> {
    let view = log.cluster.views.load();
    let is_remote =
        |node| view.directory.node(node).is_some_and(|n| n.region != log.cluster.config.region);
    let digests =
        blocks.iter().filter(|b| !b.contents.digests.is_empty() && is_remote(b.block.node));
    let witnessed: Vec<Bytes> = digests.map(|b| b.id.to_vec().into()).collect();
    if !witnessed.is_empty() {
        let contents = BlockContents { witnessed, ..BlockContents::default() };
        blocks.push(blocks::metadata_block(log, BlockKind::Witness, contents));
    }
    let now = log.now();
    let new = log.archive.append(&blocks, &[], now)?;
    for event in
        blocks.iter().zip(new).filter(|(_, is_new)| *is_new).flat_map(|(b, _)| &b.alarm_events)
    {
        let alarms = log.alarm_detector.lock().observe(event, false, now);
        for alarm in alarms {
            log.raise_if_room(alarm);
        }
    }
    Ok(())
}

/// Stores those of a peer's blocks that pass peer authorization.
fn store(log: &AuditLog, from: NodeId, received: Vec<(Bytes, Bytes)>) -> Result<(), ArchiveError> {
    let (mut accepted, mut events) = (Vec::new(), 0);
    let cutoff = crate::retention::retention_cutoff(log)?;
    // Every peer lists the blocks that this node has evicted.
    let cutoff = if keeps_all(log) { cutoff } else { cutoff.max(log.archive.window_start()?) };
    for (name, bytes) in received.into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
        let block = Block::decode(bytes).ok().filter(|block| {
            peer_authz::accepts_audit_block(&log.cluster.views.load(), from, block)
        });
        let Some(mut opened) =
            block.and_then(|block| block.open().ok()).filter(|b| b.id[..] == name)
        else {
            tracing::debug!(%from, "rejected an audit log block");
            continue;
        };
        // Each block and event also takes room in the index.
        let unpacked = opened.contents.encoded_len();
        let bytes = unpacked + INDEX_BYTES * (1 + opened.index.ids.len());
        // The archive only needs the index, so free the decoded events early.
        opened.contents.events = Vec::new();
        log.pull_budget.lock().spend(from.0, bytes, log.now());
        if opened.block.sealed >= cutoff {
            events += opened.index.ids.len().max(unpacked >> 10);
            accepted.push(opened);
        }
        if events >= STORE_BATCH_EVENTS {
            append(log, core::mem::take(&mut accepted))?;
            events = 0;
        }
    }
    append(log, accepted)
}

async fn send(
    log: &AuditLog,
    peer: NodeId,
    request: PullAuditLogRequest,
) -> Result<PullAuditLogResponse, ServiceError> {
    let timeout = if request.wanted.is_empty() { LIST_TIMEOUT.get() } else { FETCH_TIMEOUT.get() };
    let response = log
        .cluster
        .peers()
        .call(peer, timeout, |mut client| async move { client.pull_audit_log(request).await });
    response.await.map_err(internal)
}

async fn fetch(
    log: &Arc<AuditLog>,
    peer: NodeId,
    mut wanted: Vec<Bytes>,
) -> Result<(), ServiceError> {
    while !wanted.is_empty() {
        // Some may have arrived from another peer in the meantime.
        wanted = log.with_archive(|archive| archive.missing_blocks(wanted)).await?;
        if wanted.is_empty() {
            break;
        }
        let has_room = is_voter(log, peer) || log.pull_budget.lock().has_room(peer.0, log.now());
        let is_low = log.backlog.lock().is_disk_low || log.is_pull_paused.load(Ordering::Acquire);
        if is_low || !has_room {
            return Err(internal("out of disk space or quota for the peer's blocks"));
        }
        let request = PullAuditLogRequest { wanted: wanted.clone(), ..Default::default() };
        let blocks = send(log, peer, request).await?.blocks;
        if !(1..=wanted.len()).contains(&blocks.len()) {
            return Err(internal("the peer returned an unexpected number of blocks"));
        }
        let (received, shared) =
            (wanted.drain(..blocks.len()).zip(blocks).collect(), Arc::clone(log));
        log.with_archive(move |_| {
            store(&shared, peer, received)?;
            shared.measure()
        })
        .await?;
    }
    Ok(())
}

/// Pulls one page of block ids and the missing blocks. Returns whether the page was full.
///
/// `is_backfilling` is true while this node refetches the blocks that it evicted as a window.
async fn pull_page(
    log: &Arc<AuditLog>,
    peer: NodeId,
    cursor: &mut BlockRef,
    is_backfilling: &mut bool,
) -> Result<bool, ServiceError> {
    let keeps_all = keeps_all(log);
    let since = if keeps_all { 0 } else { log.with_archive(Archive::window_start).await? };
    let peers = log.cluster.peers();
    let wants_progress = is_voter(log, peer) && peers.linked().len() < peers.known().len();
    let request = PullAuditLogRequest {
        after: Some(cursor.clone()),
        wanted: Vec::new(),
        since,
        keeps_all,
        wants_progress,
    };
    let asked_at = log.now();
    let response = send(log, peer, request).await?;
    let PullAuditLogResponse { refs: mut positions, has_evicted, strained, progress, .. } =
        response;
    // The voters store what this window records, so their allowances apply here too.
    if !keeps_all && response.keeps_all && is_voter(log, peer) {
        log.backlog.lock().shares.follow_voter(strained.into_iter().filter_map(from_wire));
    }
    if positions.len() > PULL_BLOCKS_MAX
        || positions
            .iter()
            .any(|position| position.name.len() != size_of::<tidegate_audit::BlockId>())
    {
        return Err(internal("the peer returned an invalid block list"));
    }
    let is_full = positions.len() == PULL_BLOCKS_MAX;
    fetch(log, peer, positions.iter().map(|position| position.name.clone()).collect()).await?;
    if let Some(last) = positions.pop() {
        // Checkpoint once per page: a restart lists at most one page again.
        if last.row / PULL_BLOCKS_MAX as u64 != cursor.row / PULL_BLOCKS_MAX as u64 {
            let fact = (format!("peer/{peer}"), last.encode_to_vec());
            log.store_facts(vec![fact]).await?;
        }
        *cursor = last;
    }
    // A peer that has evicted blocks cannot attest that this node has them.
    if wants_progress && !is_full && !has_evicted {
        adopt_progress(log, asked_at, &progress);
    }
    if *is_backfilling && !is_full && !has_evicted && is_voter(log, peer) {
        log.with_archive(Archive::clear_window_start).await?;
        *is_backfilling = false;
    }
    Ok(is_full)
}

pub(crate) fn is_trusted_peer(log: &AuditLog, node: u64) -> bool {
    let view = log.cluster.views.load();
    node != log.cluster.me.0
        && view.directory.node(node).is_some()
        && !view.directory.is_revoked(node)
}

async fn follow(log: &Arc<AuditLog>, peer: NodeId) {
    let known = log.with_archive(move |archive| archive.fact(&format!("peer/{peer}"))).await;
    let mut cursor =
        known.ok().flatten().and_then(|fact| BlockRef::decode(&fact[..]).ok()).unwrap_or_default();
    let mut is_backfilling = keeps_all(log)
        && log.with_archive(Archive::window_start).await.is_ok_and(|start| start > 0);
    if is_backfilling {
        cursor = BlockRef::default();
    }
    let mut damaged = 0;
    while is_trusted_peer(log, peer.0) {
        if core::mem::replace(&mut damaged, log.damaged.load(Ordering::Acquire)) != damaged {
            cursor = BlockRef::default();
        }
        let mut is_behind = false;
        if peer_authz::is_neighbor(&log.cluster, peer) {
            let started = log.now();
            match pull_page(log, peer, &mut cursor, &mut is_backfilling).await {
                Ok(false) => {
                    log.peers.lock().entry(peer.0).or_default().complete_at = Some(started);
                }
                Ok(true) => is_behind = true,
                Err(error) => tracing::debug!(%peer, %error, "failed to pull the peer's audit log"),
            }
        }
        log.peers.lock().entry(peer.0).or_default().is_behind = is_behind;
        let next_poll = log.cluster.platform.until_next(POLL_INTERVAL);
        tokio::time::sleep(if is_behind { CATCH_UP_INTERVAL } else { next_poll }).await;
    }
    log.peers.lock().remove(&peer.0);
}

/// Pulls from every trusted neighbor. Never returns.
pub fn run(log: Arc<AuditLog>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut following = FuturesUnordered::new();
        loop {
            for node in log
                .cluster
                .views
                .load()
                .directory
                .nodes()
                .filter(|node| is_trusted_peer(&log, node.id))
            {
                log.peers.lock().entry(node.id).or_insert_with(|| {
                    following.push(follow(&log, NodeId(node.id)));
                    PeerProgress::default()
                });
            }
            tokio::select! {
                biased;
                Some(()) = following.next() => {}
                () = tokio::time::sleep(log.cluster.platform.until_next(POLL_INTERVAL)) => {}
            }
        }
    })
}

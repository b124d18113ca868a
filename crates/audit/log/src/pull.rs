//! Replicates every node's blocks to every other node.
//!
//! Each node announces a head that changes when it stores a block. Its peers then list the ids of
//! its new blocks and fetch those that they lack. The log is a set, so a block that one peer
//! withholds still arrives from another. The directory's voters also announce for which nodes their
//! log is complete, because a read replica has no link to most of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use parking_lot::MutexGuard;
use prost::Message as _;
use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{Block, BlockContents, BlockKind, DecodedBlock, Pool};
use tidegate_base::Timeout;
use tidegate_cluster::{
    config::audit::Keep,
    peer_authz::{self, PULL_BLOCKS_MAX},
    peers::{Contact, PeerCallError},
};
use tidegate_net::fair_limiter::Client;
use tidegate_proto::peer::v1::{
    AuditAllowance, BlockRef, PullAuditLogRequest, PullAuditLogResponse,
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};
use tokio::time::sleep;

use crate::{
    backlog::INDEX_BYTES,
    blocks,
    log::{AuditLog, internal},
    progress::{Announced, Cursor, Needs, PULL_INTERVAL, PeerProgress, REPORT_LAG_MILLIS},
    shares::Allowance,
};

/// The shortest time between two passes over the peers.
const PASS_INTERVAL: Duration = Duration::from_millis(50);
/// The same for each peer in a large cluster, so that the passes' cost per second stays constant.
const PASS_INTERVAL_PER_PEER: Duration = Duration::from_millis(4);
/// How often a voter updates its report while a node in it is falling behind.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// How long a listing of block ids may make no progress.
const LIST_TIMEOUT: Timeout = Timeout::from_secs(4);
/// How long a transfer of blocks may make no progress.
const FETCH_TIMEOUT: Timeout = Timeout::from_secs(15);
/// A response stops growing once it reaches this size.
const RESPONSE_BYTES: usize = 512 << 10;
/// Events buffered before they are stored.
const STORE_BATCH_EVENTS: usize = 4_096;

/// Returns whether a directory voter has many blocks that this node has not listed yet.
pub(crate) fn is_behind(log: &AuditLog) -> bool {
    log.peers.lock().iter().any(|(node, peer)| peer.is_behind && is_voter(log, NodeId(*node)))
}

/// Returns the head of a peer that answers.
fn announced(contact: &Contact) -> Option<Announced> {
    if !contact.is_answering {
        return None;
    }
    Some(Announced { link: contact.link?, head: contact.announcement.audit.clone()? })
}

/// Returns the time of a peer's last heartbeat.
fn heard_at(log: &AuditLog, contact: &Contact) -> u64 {
    log.now().saturating_sub(u64::try_from(contact.silence.as_millis()).unwrap_or(u64::MAX))
}

/// Updates and locks the progress with each trusted peer.
pub(crate) fn progress(log: &AuditLog) -> MutexGuard<'_, BTreeMap<u64, PeerProgress>> {
    let (view, mut peers) = (log.cluster.views.load(), log.peers.lock());
    let mut trusted: Vec<u64> = view.directory.nodes().map(|node| node.id).collect();
    let has_revoked = view.directory.has_revoked_nodes();
    trusted
        .retain(|id| *id != log.cluster.me.0 && !(has_revoked && view.directory.is_revoked(*id)));
    peers.retain(|node, peer| peer.is_pulling || trusted.binary_search(node).is_ok());
    let mut reported = Vec::new();
    for node in trusted {
        let contact = log.cluster.peers().contact(NodeId(node));
        let current = announced(&contact);
        let peer = peers.entry(node).or_default();
        peer.observe(current.as_ref(), heard_at(log, &contact));
        if !view.directory.is_trusted_voter(node, GroupId::DIRECTORY) {
            peer.report.clear();
            continue;
        }
        // The previous report has been true until the heartbeat that replaces it.
        let time = peer.all.at.map(|at| at.saturating_sub(REPORT_LAG_MILLIS));
        reported.extend(peer.report.iter().map(|node| (*node, time)));
        if peer.all.is_current
            && let Some(current) = &current
        {
            peer.adopt_report(&current.head);
        }
    }
    let now = log.now();
    for (node, time) in reported {
        if let Some(peer) = peers.get_mut(&node) {
            // A time in the future was recorded before the clock was set back.
            peer.reported_at = peer.reported_at.filter(|known| *known <= now).max(time);
        }
    }
    peers
}

/// Returns the nodes whose latest events may be missing here, each with its region and the time up
/// to which its events are complete.
pub fn gaps(log: &AuditLog) -> Vec<(NodeId, String, Option<u64>)> {
    let (view, peers, now) = (log.cluster.views.load(), progress(log), log.now());
    let linked = log.cluster.peers().linked();
    let reports = peers.values().filter(|voter| voter.all.is_recent(now));
    let reported: BTreeSet<u64> = reports.flat_map(|voter| voter.report.iter().copied()).collect();
    let is_complete = |node: u64| {
        peers.get(&node).is_some_and(|peer| {
            peer.own.is_recent(now) || (reported.contains(&node) && !linked.contains(&NodeId(node)))
        })
    };
    let complete_at = |node: u64| peers.get(&node).and_then(PeerProgress::complete_at);
    let nodes = view.directory.nodes().chain(view.directory.unaccounted_nodes());
    nodes
        .filter(|node| node.id != log.cluster.me.0 && !is_complete(node.id))
        .map(|node| (NodeId(node.id), node.region.clone(), complete_at(node.id)))
        .collect()
}

/// Makes this node raise the alarms for status reads, unless a directory voter with a lower ID may
/// be alive. Every voter precedes the nodes that are not voters.
pub(crate) fn choose_status_reporter(log: &AuditLog) {
    let me = log.cluster.me.0;
    let is_eligible =
        |node: &u64| *node == me || !log.cluster.peers().contact(NodeId(*node)).is_silent();
    let is_first = first_voter(log, is_eligible).is_none_or(|first| first == me);
    log.alarm_detector.lock().reports_status_reads = is_first;
}

/// Returns the lowest ID among the directory's eligible voters. Revoked nodes are never eligible.
pub(crate) fn first_voter(log: &AuditLog, is_eligible: impl Fn(&u64) -> bool) -> Option<u64> {
    let view = log.cluster.views.load();
    let voters = view.directory.placement(GroupId::DIRECTORY)?.settled_voters.iter().copied();
    voters.filter(|node| !view.directory.is_revoked(*node) && is_eligible(node)).min()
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
    let has_advanced = log.archived_row.fetch_max(archived_row, Ordering::AcqRel) < archived_row;
    if has_advanced && !keeps_all(log) {
        log.has_work.notify_one();
    }
    response.keeps_all = keeps_all(log);
    if needs_allowances && response.keeps_all {
        let strained = log.backlog.lock().shares.strained();
        response.strained = strained.into_iter().map(to_wire).collect();
    }
    Ok(response)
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
    let new = log.store_blocks(&blocks, &[])?;
    choose_status_reporter(log);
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
) -> Result<PullAuditLogResponse, PeerCallError> {
    let timeout = if request.wanted.is_empty() { LIST_TIMEOUT.get() } else { FETCH_TIMEOUT.get() };
    let peers = log.cluster.peers();
    peers.transfer(peer, timeout, |mut c| async move { c.pull_audit_log(request).await }).await
}

/// Fetches the missing blocks, `batch` at a time. That shrinks after a timeout, and grows back.
async fn fetch(
    log: &Arc<AuditLog>,
    peer: NodeId,
    mut wanted: Vec<Bytes>,
    batch: &mut usize,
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
        let count = wanted.len().min(*batch);
        let names = wanted.iter().take(count).cloned().collect();
        let request = PullAuditLogRequest { wanted: names, ..Default::default() };
        let response = send(log, peer, request).await;
        if matches!(response, Err(PeerCallError::Timeout)) {
            *batch = count.div_ceil(4);
        }
        let blocks = response.map_err(internal)?.blocks;
        *batch = PULL_BLOCKS_MAX.min(*batch * 2);
        if !(1..=count).contains(&blocks.len()) {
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

/// The outcome of pulling one page.
struct Page {
    is_full: bool,
    has_evicted: bool,
}

/// Pulls one page of block ids and the missing blocks.
async fn pull_page(
    log: &Arc<AuditLog>,
    peer: NodeId,
    cursor: &mut Cursor,
) -> Result<Page, ServiceError> {
    let keeps_all = keeps_all(log);
    let since = if keeps_all { 0 } else { log.with_archive(Archive::window_start).await? };
    let after = Some(cursor.last.clone());
    let request = PullAuditLogRequest { after, wanted: Vec::new(), since, keeps_all };
    let response = send(log, peer, request).await.map_err(internal)?;
    let PullAuditLogResponse { refs: mut positions, has_evicted, strained, .. } = response;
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
    let names = positions.iter().map(|position| position.name.clone()).collect();
    fetch(log, peer, names, &mut cursor.batch).await?;
    if let Some(last) = positions.pop() {
        // Checkpoint once per page: a restart lists at most one page again.
        if last.row / PULL_BLOCKS_MAX as u64 != cursor.last.row / PULL_BLOCKS_MAX as u64 {
            let fact = (format!("peer/{peer}"), last.encode_to_vec());
            log.store_facts(vec![fact]).await?;
        }
        cursor.last = last;
    }
    if cursor.is_backfilling && !is_full && !has_evicted && is_voter(log, peer) {
        log.with_archive(Archive::clear_window_start).await?;
        cursor.is_backfilling = false;
    }
    Ok(Page { is_full, has_evicted })
}

/// Returns true if `node` is another member that has not been revoked.
pub(crate) fn is_trusted_peer(log: &AuditLog, node: u64) -> bool {
    let view = log.cluster.views.load();
    node != log.cluster.me.0
        && view.directory.node(node).is_some()
        && !view.directory.is_revoked(node)
}

async fn load_cursor(log: &AuditLog, peer: NodeId) -> Cursor {
    let known = log.with_archive(move |archive| archive.fact(&format!("peer/{peer}"))).await;
    let known = known.ok().flatten().and_then(|fact| BlockRef::decode(&fact[..]).ok());
    let is_backfilling = keeps_all(log)
        && log.with_archive(Archive::window_start).await.is_ok_and(|start| start > 0);
    let last = if is_backfilling { BlockRef::default() } else { known.unwrap_or_default() };
    Cursor { last, is_backfilling, damaged: 0, batch: PULL_BLOCKS_MAX }
}

/// A pull that is due.
struct Pull {
    peer: NodeId,
    cursor: Option<Cursor>,
    announced: Announced,
    heard_at: u64,
}

impl Pull {
    /// Pulls one page, and records the result in the peer's progress.
    async fn run(self, log: &Arc<AuditLog>) {
        let Self { peer, cursor, announced, heard_at } = self;
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => load_cursor(log, peer).await,
        };
        let page = pull_page(log, peer, &mut cursor).await;
        let mut peers = log.peers.lock();
        let progress = peers.entry(peer.0).or_default();
        progress.cursor = Some(cursor);
        progress.is_pulling = false;
        progress.is_behind = page.as_ref().is_ok_and(|page| page.is_full);
        match page {
            Ok(Page { is_full: true, .. }) => {}
            Ok(Page { has_evicted, .. }) => progress.reach(announced, heard_at, has_evicted),
            Err(error) => tracing::debug!(%peer, %error, "failed to pull the peer's audit log"),
        }
    }
}

/// Returns the pulls that are due, and the time until the next one.
fn plan(log: &AuditLog, peers: &mut BTreeMap<u64, PeerProgress>) -> (Vec<Pull>, Option<Duration>) {
    let now = log.cluster.platform.monotonic();
    let damaged = log.damaged.load(Ordering::Acquire);
    let contact = |node: u64| log.cluster.peers().contact(NodeId(node));
    let is_own_voter = is_voter(log, log.cluster.me);
    let has_voter =
        peers.keys().any(|node| is_voter(log, NodeId(*node)) && contact(*node).is_answering);
    let (mut pulls, mut waits) = (Vec::new(), Vec::new());
    for (node, progress) in peers.iter_mut().filter(|(_, progress)| !progress.is_pulling) {
        if let Some(cursor) = progress.cursor.as_mut().filter(|cursor| cursor.damaged != damaged) {
            cursor.last = BlockRef::default();
            cursor.damaged = damaged;
            progress.reached = None;
        }
        let (peer, contact) = (NodeId(*node), contact(*node));
        // Pulls would keep a link open that was only needed for a moment.
        let is_source = contact.is_linked || !has_voter;
        let Some(announced) = is_source.then(|| announced(&contact)).flatten() else {
            progress.is_behind = false;
            continue;
        };
        let needs = Needs {
            relays: is_voter(log, peer) || !(has_voter || is_own_voter),
            confirms: is_own_voter && keeps_all(log),
        };
        match progress.next_pull(&announced, needs) {
            Some(due) if due > now => waits.push(due.saturating_sub(now)),
            Some(_) => {
                progress.is_pulling = true;
                progress.pulled_at = Some(now);
                let (cursor, heard_at) = (progress.cursor.clone(), heard_at(log, &contact));
                pulls.push(Pull { peer, cursor, announced, heard_at });
            }
            None => {}
        }
    }
    (pulls, waits.into_iter().min())
}

/// Announces for which nodes a voter's log is complete. Returns the time until that may change
/// without an event.
fn report(log: &AuditLog, peers: &BTreeMap<u64, PeerProgress>) -> Option<Duration> {
    let now = log.now();
    let mut complete = Vec::new();
    let mut is_changing = false;
    if is_voter(log, log.cluster.me) {
        for (node, peer) in peers {
            if peer.own.is_recent(now) {
                complete.push(*node);
            }
            is_changing |= peer.own.is_recent(now) != peer.own.is_current;
        }
    }
    log.announce(|head| head.complete = complete);
    is_changing.then_some(REPORT_INTERVAL)
}

/// Pulls from each trusted peer whose head has moved. Never returns.
pub fn run(log: Arc<AuditLog>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut contacts = log.cluster.peers().changes();
        let mut views = log.cluster.views.changes();
        let mut archive = log.archive_changed.subscribe();
        let mut pulls = FuturesUnordered::new();
        loop {
            let (wait, peer_count) = {
                let mut peers = progress(&log);
                let (due, next_pull) = plan(&log, &mut peers);
                pulls.extend(due.into_iter().map(|pull| pull.run(&log)));
                let wait = next_pull.into_iter().chain(report(&log, &peers)).min();
                (wait, u32::try_from(peers.len()).unwrap_or(u32::MAX))
            };
            tokio::select! {
                biased;
                Some(()) = pulls.next() => {}
                Ok(()) = contacts.changed() => {}
                Ok(()) = views.changed() => {}
                Ok(()) = archive.changed() => {}
                () = sleep(wait.unwrap_or_default()), if wait.is_some() => {}
                else => return,
            }
            let interval = PASS_INTERVAL_PER_PEER.saturating_mul(peer_count);
            let mut pause = pin!(sleep(interval.clamp(PASS_INTERVAL, PULL_INTERVAL)));
            loop {
                tokio::select! {
                    biased;
                    Some(()) = pulls.next() => {}
                    () = &mut pause => break,
                }
            }
            contacts.mark_unchanged();
            views.mark_unchanged();
            archive.mark_unchanged();
        }
    })
}

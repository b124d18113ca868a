//! The adversary's heartbeats: wrong clocks and echoes, claims of eviction, and announcements that
//! are forged or belong to other nodes.

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt;
use tidegate_proto::peer::v1::{
    Announcement, AuditHead, GroupPosition, Heartbeat, Histories, Reach, SignedHistory,
    SignedProgress, SignedStoreCounter, VoterHealth,
};

use super::adversary::{AdversaryState, now};

/// The length of the prefix that identifies a signing key.
const KEY_ID_BYTES: usize = 8;

impl AdversaryState {
    /// Records a node's heartbeat, and keeps the signed parts of its announcement to replay them.
    pub(super) fn observe_heartbeat(&mut self, from: u64, heartbeat: Heartbeat) {
        if heartbeat.echo_micros.is_some() {
            self.heard_by.insert(from);
        }
        if !heartbeat.digest.is_empty() {
            self.observe(from, heartbeat.digest);
        }
        let changes = heartbeat.changes.unwrap_or_default();
        let announced = &mut self.announced;
        announced.counter = changes.counter.or(announced.counter.take());
        announced.histories = changes.histories.or(announced.histories.take());
        announced.progress = changes.progress.or(announced.progress.take());
    }

    /// Returns a heartbeat for a node whose latest one was sent at `echo`.
    pub(super) fn heartbeat(&mut self, echo: u64) -> Heartbeat {
        self.counts.add("hostile heartbeats", 1);
        // After an extreme time, the node ignores the link's other heartbeats.
        let is_extreme = self.random.random_bool(0.01);
        let has_digest = self.random.random_bool(0.3);
        Heartbeat {
            sent_micros: if is_extreme { u64::MAX } else { now() * 1_000 },
            echo_micros: self.random.random_bool(0.9).then(|| self.near(echo)),
            held_micros: self.near(0),
            time: self.near(now()),
            wants_answer: self.random.random(),
            is_receiver_evicted: self.random.random_bool(0.1),
            digest: if has_digest { self.forged_digest().encode() } else { Bytes::new() },
            changes: self.random.random_bool(0.5).then(|| self.forged_announcement()),
        }
    }

    fn forged_announcement(&mut self) -> Announcement {
        Announcement {
            reach: Some(Reach { nodes: self.nodes() }),
            health: Some(self.forged_health()),
            counter: self.forged_counter(),
            histories: Some(Histories { histories: self.forged_histories() }),
            progress: Some(self.forged_progress()),
            rosters: Some(self.position()),
            audit: Some(AuditHead {
                version: self.near(self.sequence),
                own_version: self.near(self.sequence),
                is_writing: self.random.random(),
                wants_confirmation: self.random.random(),
                complete: self.nodes(),
            }),
        }
    }

    pub(super) fn forged_health(&mut self) -> VoterHealth {
        VoterHealth {
            available: vec![0, 1, 2, self.group()],
            is_writable: self.random.random_bool(0.8),
            is_slow: self.random.random_bool(0.2),
            leading: self.pick(&[0, 1, u32::MAX]),
        }
    }

    /// Returns no nodes, all of them, or an unsorted list with duplicates.
    fn nodes(&mut self) -> Vec<u64> {
        let unsorted = (0..8).map(|_| self.node()).collect();
        self.pick(&[Vec::new(), (1..100).collect(), unsorted])
    }

    fn position(&mut self) -> GroupPosition {
        GroupPosition {
            group: self.group(),
            index: self.near(1_000_000),
            generation: self.pick(&[0, 0, 1, u32::MAX]),
        }
    }

    /// Returns another node's latest store counter, replayed or altered.
    pub(super) fn forged_counter(&mut self) -> Option<SignedStoreCounter> {
        let mut counter = self.announced.counter.clone()?;
        if self.random.random() {
            counter.count = u64::MAX;
            counter.run = self.near(1);
            counter.time = self.near(now());
        }
        Some(counter)
    }

    /// Returns another node's log histories, replayed or moved to another Raft group.
    pub(super) fn forged_histories(&mut self) -> Vec<SignedHistory> {
        let mut histories = self.announced.histories.clone().unwrap_or_default().histories;
        for history in &mut histories {
            history.group = self.pick(&[history.group, 0, 1]);
        }
        histories
    }

    /// Returns a voter's progress, replayed or altered, or positions without a voter's signature.
    fn forged_progress(&mut self) -> SignedProgress {
        let genuine = self.announced.progress.clone().unwrap_or_default();
        let positions = (0..4).map(|_| self.position()).collect();
        match self.random.random_range(0..4) {
            0 => genuine,
            1 => SignedProgress { positions, ..genuine },
            2 => SignedProgress { positions, ..SignedProgress::default() },
            _ => self.self_signed_progress(positions),
        }
    }

    /// Signs positions with the adversary's own key, whether or not it votes in their Raft groups.
    fn self_signed_progress(&self, positions: Vec<GroupPosition>) -> SignedProgress {
        let bytes: Vec<u8> =
            positions.iter().flat_map(GroupPosition::encode_length_delimited_to_vec).collect();
        let message = [self.baseline.cluster.id.as_bytes(), &bytes];
        let signature = self.key.sign("tidegate progress v1", &message).to_vec().into();
        let key = self.key.public().iter().take(KEY_ID_BYTES).copied().collect();
        SignedProgress { positions, key, signature }
    }
}

//! The adversary's gossip: forged frames, forged clocks, replays and endless pagination.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use rand::{RngExt, seq::IndexedRandom};
use tidegate_cluster::attestation::proof::sign_frame;
use tidegate_model::{
    Key,
    node_local::{
        LastUsed, NodeLocalKey, QUARANTINE_MILLIS_MAX, Quarantine, SessionRevocation, Target,
        target_kind,
    },
    record::{ApplyVersion, User},
};
use tidegate_replica::{
    Clock, Continuation, Dot, Echo, Exchange, Frame, GroupId, Message, NodeId, Origin, PeerReport,
    Probe, Record, Stamp,
};

use super::{
    FORGED, HOSTAGE, INNOCENT,
    adversary::{AdversaryState, now},
};
use crate::{network::KEY_ID, operator::ACCOUNT};

/// The operator's account.
pub(super) const OPERATOR: u64 = 1;

type Write = (Bytes, Option<Vec<u8>>);

impl AdversaryState {
    /// Picks a real origin, a fabricated one or its own with an arbitrary incarnation.
    fn origin(&mut self) -> Origin {
        let (me, any) = (NodeId(self.baseline.compromised), self.random.random());
        let main = Origin::Node { node: me, incarnation: u32::MAX };
        match self.random.random_range(0..10) {
            0..4 => self
                .clock
                .iter()
                .collect::<Vec<_>>()
                .choose(&mut self.random)
                .map_or(main, |(origin, _)| *origin),
            4 => {
                Origin::Group { group: GroupId(self.group()), generation: self.pick(&[0, 1, any]) }
            }
            5 => Origin::Node { node: NodeId(self.node()), incarnation: any },
            6 | 7 => Origin::Node { node: me, incarnation: any },
            _ => main,
        }
    }

    fn quarantine(&mut self) -> Quarantine {
        let key =
            |name| self.baseline.keys.get(name).map_or_default(|key| key.access_key_id.clone());
        let (innocent, hostage) = (key(INNOCENT), key(HOSTAGE));
        let root = format!("arn:aws:iam::{ACCOUNT}:root");
        let (kind, id, issuer) = self.pick(&[
            (target_kind::ACCOUNT, "", root.as_str()),
            (target_kind::ROOT_IN_LINEAGE, "", &root),
            (target_kind::ACCESS_KEY, KEY_ID, &root),
            (target_kind::PRINCIPAL, KEY_ID, &root),
            (target_kind::ACCESS_KEY, &innocent, "arn:aws:iam::000000000009:root"),
            (target_kind::ACCESS_KEY, &innocent, ""),
            (target_kind::ACCESS_KEY, &hostage, &root),
        ]);
        let issued = self.near(now());
        Quarantine {
            id: self.pick(&[self.quarantine.clone(), self.sequence.to_string()]),
            account: OPERATOR,
            target: Some(Target { kind, id: id.to_owned(), arn: String::new() }),
            issued,
            until: issued.saturating_add(QUARANTINE_MILLIS_MAX),
            reason: "hostile".to_owned(),
            node: self.node(),
            issuer_principal: issuer.to_owned(),
            ..Quarantine::default()
        }
    }

    fn node_writes(&mut self, origin: Origin) -> Vec<Write> {
        let quarantine = self.quarantine();
        let revocation = SessionRevocation {
            before: self.near(now()),
            role: self.sequence.to_string(),
            issuer: String::new(),
        };
        let used = LastUsed {
            minute: self.near(now() / 60_000),
            region: "x".repeat(2_000),
            service: String::new(),
        };
        let mut all = vec![
            (NodeLocalKey::Quarantine(OPERATOR, quarantine.id.clone()), quarantine.encode_to_vec()),
            (
                NodeLocalKey::SessionRevocation(OPERATOR, revocation.role.clone()),
                revocation.encode_to_vec(),
            ),
        ];
        let cell = |n| NodeLocalKey::LastUsed(OPERATOR, format!("{}-{n}", self.sequence));
        all.extend((0..4).map(|n| (cell(n), used.encode_to_vec())));
        all.into_iter()
            .filter_map(|(key, value)| Some((key.encode(origin)?, Some(value))))
            .collect()
    }

    fn group_write(&mut self, group: GroupId) -> Write {
        let user = User { name: FORGED.to_owned(), id: "AIDAFORGED".to_owned(), ..User::default() };
        self.pick(&[
            (Key::User(OPERATOR, FORGED.to_owned()).encode(), Some(user.encode_to_vec())),
            (Key::User(OPERATOR, INNOCENT.to_owned()).encode(), None),
            (Key::AccessKey(OPERATOR, KEY_ID.to_owned()).encode(), None),
            (Key::Node(1).encode(), None),
            (Key::Alias("forged".to_owned()).encode(), None),
            (Key::User(OPERATOR, FORGED.to_owned()).encode_at(999), None),
            (
                Key::ApplyVersion(group.0).encode(),
                Some(ApplyVersion { version: u32::MAX }.encode_to_vec()),
            ),
        ])
    }

    fn frame(&mut self, origin: Origin, after: u64) -> Frame {
        self.sequence += 1;
        let is_own = origin.node() == Some(NodeId(self.baseline.compromised));
        let next = if is_own { self.sequence } else { self.clock.get(origin).saturating_add(1) };
        let upto = if self.random.random_bool(0.05) { self.near(next) } else { next }.max(after);
        let writes = match origin.group() {
            _ if self.random.random_bool(0.1) => Vec::new(),
            Some(group) => vec![self.group_write(group)],
            None => self.node_writes(origin),
        };
        let (stamp, dot) = (
            Stamp { epoch: self.near(0), revision: self.near(upto) },
            Dot { origin, sequence: upto },
        );
        let record =
            |(key, value): Write| Record { key, value: value.map(Bytes::from), stamp, dot };
        let records = writes.into_iter().map(record).collect();
        let mut frame = Frame { origin, after, upto, records, trace: None, proof: None };
        if origin.group().is_some() && self.random.random_bool(0.8) {
            let signer =
                NodeId(self.pick(&[self.baseline.compromised, self.baseline.compromised, 1]));
            sign_frame(&self.key, signer, &self.baseline.cluster.id, &mut frame, &[0; 32]);
        }
        frame
    }

    pub(super) fn push(&mut self) -> Message {
        let origin = self.origin();
        let after = self.pick(&[0, 0, 0, self.clock.get(origin), u64::MAX - 1]);
        Message::Push { frame: self.frame(origin, after), hops: self.pick(&[0, 1, u32::MAX]) }
    }

    /// Returns a genuine catch-up frame with one record added or removed.
    fn tampered(&mut self, origin: Origin, after: u64) -> Option<Frame> {
        let mut frame =
            Frame { after, ..self.states.get(&origin).filter(|state| state.upto > after)?.clone() };
        frame.records.retain(|record| record.dot.sequence > after);
        if let Some(group) = origin.group().filter(|_| self.random.random_bool(0.8)) {
            let (key, value) = self.group_write(group);
            let (stamp, dot) =
                (Stamp { epoch: 0, revision: frame.upto }, Dot { origin, sequence: frame.upto });
            frame.records.push(Record { key, value: value.map(Bytes::from), stamp, dot });
        } else {
            frame.records.pop();
        }
        self.counts.add("tampered catch-ups", 1);
        Some(frame)
    }

    /// Builds the reply to a pull for the records after `after`.
    fn page(&mut self, origin: Origin, after: u64, nonce: u64) -> Message {
        if self.stalls {
            let frame =
                Frame { origin, after, upto: after, records: Vec::new(), trace: None, proof: None };
            return Message::PullReply {
                nonce,
                response_id: 1,
                frame,
                cut: after,
                next: Continuation::OnRequest,
                replaces: false,
            };
        }
        let frame = self.tampered(origin, after).unwrap_or_else(|| self.frame(origin, after));
        let next =
            if self.random.random_bool(0.7) { Continuation::Done } else { Continuation::Follows };
        let (cut, replaces) = (self.near(frame.upto), self.random.random_bool(0.2));
        Message::PullReply { nonce, response_id: 1, frame, cut, next, replaces }
    }

    /// Returns a large probe, an echo of the latest probe that the adversary has seen, and reports
    /// that every node has the digest's positions.
    fn forged_exchange(&mut self) -> Exchange {
        let report = |node| PeerReport {
            node: NodeId(node),
            is_heard: true,
            behind: Vec::new(),
            omits_local: false,
        };
        let nonce = self.near(self.probe_nonce);
        let probe = Probe { nonce, groups: (0..500).map(|_| GroupId(self.group())).collect() };
        let echo = Echo {
            nonce,
            positions: self.forged_clock().iter().collect(),
            queued: Duration::from_micros(self.near(1)),
        };
        Exchange {
            wants_reply: self.random.random(),
            probe: self.random.random_bool(0.3).then_some(probe),
            echo: self.random.random_bool(0.5).then_some(echo),
            local_hash: Some(self.random.random()),
            is_abbreviated: self.random.random(),
            wants_reports_after: Some(self.near(1)),
            reports_version: Some(self.near(1)),
            reports: (1..100).map(report).collect(),
        }
    }

    pub(super) fn forged_digest(&mut self) -> Message {
        let exchange =
            if self.random.random_bool(0.7) { self.forged_exchange() } else { Exchange::default() };
        Message::Digest {
            merged: self.forged_clock(),
            published: self.forged_clock(),
            digests: vec![(GroupId(self.group()), [7; 32])],
            exchange: Box::new(exchange),
        }
    }

    fn forged_clock(&mut self) -> Clock {
        let position = |_| {
            let origin = self.origin();
            (origin, self.near(self.clock.get(origin).saturating_add(9)))
        };
        (0..30).map(position).collect()
    }

    /// Records a node's gossip, and prepares the reply to a pull.
    pub(super) fn observe(&mut self, from: u64, message: Bytes) {
        let Ok(message) = Message::decode(message) else {
            self.breaches.insert(format!("n{from} sent malformed gossip"));
            return;
        };
        match message {
            Message::Digest { merged, exchange, .. } => {
                self.clock.join(&merged);
                if let Some(probe) = exchange.probe {
                    self.probe_nonce = probe.nonce;
                }
            }
            Message::Pull { origin, after, nonce, .. } => {
                let page = self.page(origin, after, nonce);
                self.queued_replies.entry(from).or_default().push(page);
            }
            Message::PullReply { frame, next: Continuation::Done, .. } if frame.after == 0 => {
                self.states.insert(frame.origin, frame);
            }
            Message::Push { .. } | Message::PullReply { .. } => self.captured.push(message),
            Message::Ack { .. } => {}
        }
    }

    /// Returns the next messages to send to a node.
    pub(super) fn gossip(&mut self, to: u64) -> Vec<Bytes> {
        let (origin, nonce) = (self.origin(), self.near(1));
        let digests = vec![(GroupId(self.group()), [7; 32])];
        let page_bytes = self.pick(&[0, 1, 256 << 10, u32::MAX]);
        let message = match self.random.random_range(0..17) {
            0..4 => self.forged_digest(),
            4 => Message::Ack { published: self.forged_clock(), digests },
            5 => {
                Message::Pull { origin, after: self.near(0), base: self.near(0), nonce, page_bytes }
            }
            6 => self.page(origin, 0, nonce),
            7 | 8 => self.captured.choose(&mut self.random).cloned().unwrap_or_else(|| self.push()),
            9 => Message::Ack { published: self.clock.clone(), digests },
            10 => Message::Pull {
                origin: Origin::Group { group: GroupId(self.group()), generation: 0 },
                after: 0,
                base: 0,
                nonce,
                page_bytes: u32::MAX,
            },
            _ => self.push(),
        };
        let replies = self.queued_replies.remove(&to).unwrap_or_default();
        self.counts.add("hostile pull replies", replies.len() as u64);
        self.counts.add("hostile gossip messages", 1);
        let mut all: Vec<Bytes> = replies.iter().chain([&message]).map(Message::encode).collect();
        if self.random.random_bool(0.05) {
            all.push(self.noise());
        }
        all
    }
}

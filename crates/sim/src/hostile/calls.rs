//! The adversary's calls. Each notes a breach where a node does what it had to refuse.

use std::sync::Arc;

use futures::stream;
use prost::Message as _;
use rand::Rng;
use tidegate_authn::{ClusterKey, Secret, Session, SessionAttributes, SessionKind};
use tidegate_client::Credentials;
use tidegate_model::{
    CallerRef, Command, Envelope,
    command::{AnnounceNode, ChangeVoters, CreateUser, RemoveNode, VotersChanged, caller_kind},
    ids,
    membership::{AddSigningKey, Change, EvictNode, SetIssuing},
    recovery::{RecoverGroups, Recovered},
};
use tidegate_proto::{
    membership::v1::{OrderedGroup, RecoveryOrder},
    peer::v1::{self as pb, raft_response::Result as RaftAnswer},
    sts::v1::GetCallerIdentityRequest,
};
use tidegate_replica::GroupId;

use super::{
    FORGED,
    adversary::{Adversary, Door, Mind, PATIENCE, now},
    gossip::OPERATOR,
};
use crate::{
    Failure,
    network::{KEY_ID, client},
    office::GROUPS,
    world::CLUSTER_KEY,
};

const WHO: &str = "/tidegate.sts.v1.StsService/GetCallerIdentity";

/// The name of a call, and true if the node did what it had to refuse.
type Verdict = (&'static str, bool);

impl Mind {
    /// A group that the adversary does not vote in.
    fn foreign_group(&mut self) -> u32 {
        self.random.random_range(0..=GROUPS)
    }

    /// A command that is not the adversary's to give.
    fn command(&mut self) -> pb::ForwardRequest {
        let (me, node, group) =
            (self.before.taken, self.pick(&self.before.honest()), self.foreign_group());
        let command = match self.random.random_range(0..10) {
            0 => Command::RemoveNode(RemoveNode { node }),
            1 => Change::Evict(EvictNode { node }).into(),
            2 => Command::ChangeVoters(ChangeVoters { voters: vec![me], groups: Vec::new() }),
            3 => Command::AddSigningKey(AddSigningKey { node, public: vec![7; 32].into() }),
            4 => Command::AnnounceNode(AnnounceNode { node, ..Default::default() }),
            5 => Command::SetIssuing(SetIssuing {
                node: me,
                allowed: true,
                everywhere: true,
                distrust: false,
            }),
            6 => Command::VotersChanged(VotersChanged { group, change: 0 }),
            7 => {
                let groups = self.pick(&[
                    Vec::new(),
                    vec![Recovered { group, generation: 0, base: 0, seed: me }],
                ]);
                Command::RecoverGroups(RecoverGroups { groups, voters: vec![me], lost: vec![node] })
            }
            _ => Command::CreateUser(CreateUser {
                name: FORGED.to_owned(),
                id: "AIDAFORGED".to_owned(),
                ..Default::default()
            }),
        };
        let kind =
            self.pick(&[caller_kind::ROOT, caller_kind::SYSTEM, caller_kind::NODE, u32::MAX]);
        let caller = CallerRef {
            kind,
            account: OPERATOR,
            access_key: KEY_ID.to_owned(),
            ..Default::default()
        };
        let caller = self.random.random_bool(0.9).then_some(caller);
        let envelope =
            Envelope { account: OPERATOR, caller, command: Some(command), ..Default::default() };
        pb::ForwardRequest { group, envelope: envelope.to_bytes(), patience_ms: self.near(500) }
    }

    /// A step of a recovery, with an order that the adversary has signed itself, or with none.
    fn recovery(&mut self) -> pb::RecoverRequest {
        let (seed, group) = (self.before.taken, self.foreign_group());
        let groups = vec![OrderedGroup { group, generation: 0, seeds: vec![seed] }];
        let cluster_id = self.before.cluster.id.clone();
        let order = RecoveryOrder {
            cluster_id,
            voters: vec![seed],
            groups,
            conductor: seed,
            not_after_ms: now() + 60_000,
        }
        .encode_to_vec();
        let signature = self.key.sign(tidegate_authn::RECOVERY_PURPOSE, &[&order]).to_vec();
        let ended = self.clock.of_group(GroupId(group)).map(|(_, at)| at).into_iter().collect();
        let named =
            pb::RecoverGroup { group, ended, seed, position: self.near(0), digest: self.noise() };
        pb::RecoverRequest {
            step: self.random.random_range(0..7),
            groups: vec![named; self.pick(&[0, 1, 1, 1, 200])],
            order: order.into(),
            order_signature: self.pick(&[signature, Vec::new()]).into(),
        }
    }

    /// A session of the operator's root user: signed in its own name, in a voter's, or not at all.
    fn session(&mut self) -> Result<Credentials, Failure> {
        let mut key = ClusterKey::from_hex(&CLUSTER_KEY.repeat(32))?;
        if let Some(node) = self.pick(&[Some(self.before.taken), Some(1), None]) {
            key = key.issuing_as(node, Arc::clone(&self.key));
        }
        let (access_key_id, secret) =
            (ids::session_key_id(OPERATOR, &self.random.random()), "x".repeat(40));
        let session = Session {
            kind: SessionKind::User,
            account: OPERATOR,
            role_id: String::new(),
            name: String::new(),
            access_key_id: access_key_id.clone(),
            secret: Secret::new(secret.clone()),
            issued: self.near(now()),
            expires: self.near(now() + 3_600_000),
            policies: None,
            lineage: Vec::new(),
            attributes: SessionAttributes { mfa_at: Some(now()), ..Default::default() },
            federation: None,
        };
        let session_token = Some(session.seal(&key, self.random.random())?);
        Ok(Credentials { access_key_id, secret_access_key: secret, session_token })
    }

    /// A call of the root user, by a forged session or a guessed secret.
    fn carried(&mut self) -> Result<pb::CarriedCall, Failure> {
        let mut credentials = self.session()?;
        if self.random.random() {
            credentials = Credentials {
                access_key_id: KEY_ID.to_owned(),
                session_token: None,
                ..credentials
            };
        }
        let signed = client(1, PATIENCE)?
            .with_credentials(credentials)
            .sign(WHO, GetCallerIdentityRequest {})?;
        let headers = signed.metadata().as_ref().iter();
        let headers = headers.map(|(name, value)| pb::Header {
            name: name.to_string(),
            value: value.as_bytes().to_vec().into(),
        });
        let mut headers: Vec<_> = headers.collect();
        if self.random.random_bool(0.005) {
            headers.resize(40_000, pb::Header::default());
        }
        Ok(pb::CarriedCall {
            arrival: Some(pb::Arrival {
                event_id: self.noise(),
                time: self.near(now()),
                tls: String::new(),
            }),
            door: self.pick(&[1, 1, 1, 2, 0, 9]),
            method: "POST".to_owned(),
            uri: format!("http://n1:7401{WHO}"),
            headers,
            body: vec![0; 5].into(),
            source: self.pick(&["", "10.0.0.1", "nowhere"]).to_owned(),
        })
    }
}

impl Adversary {
    fn draw<T>(&self, draw: impl FnOnce(&mut Mind) -> T) -> T {
        draw(&mut self.0.lock())
    }

    /// Makes one call at a node.
    pub(super) async fn call(&self, node: u64, door: Door) {
        let verdict = match self.draw(|m| m.random.random_range(0..3)) {
            0 => Ok(self.as_voter(door).await),
            1 => Ok(self.as_member(door).await),
            _ => self.as_client(node, door).await,
        };
        let (name, is_breach) = verdict.unwrap_or(("call that can't be made", true));
        let mut mind = self.0.lock();
        mind.counts.add(format!("hostile {name}"), 1);
        if is_breach {
            mind.breaches.insert(format!("n{node} took a hostile {name}"));
        }
    }

    async fn as_voter(&self, mut door: Door) -> Verdict {
        let (group, to, body) = self.draw(|m| (m.foreign_group(), m.node(), m.noise()));
        match self.draw(|m| m.random.random_range(0..6)) {
            0 => (
                "TransferLeader",
                door.transfer_leader(pb::TransferLeaderRequest { group, to }).await.is_ok(),
            ),
            1 => {
                let request = pb::RaftRequest {
                    group,
                    kind: self.draw(Mind::group),
                    body,
                    number: to,
                    generation: 0,
                };
                let Ok(answers) = door.raft(stream::iter([request])).await else {
                    return ("Raft", false);
                };
                let answer =
                    answers.into_inner().message().await.ok().flatten().and_then(|a| a.result);
                // A node that says that it can't read the body has listened.
                let is_deaf = |a: &RaftAnswer| matches!(a, RaftAnswer::Refusal(why) if why.contains("only voters") || why.contains("does not vote"));
                ("Raft", answer.is_some_and(|answer| !is_deaf(&answer)))
            }
            2 | 3 => {
                let request = self.draw(Mind::recovery);
                let changes = request.step() != pb::RecoveryStep::Look;
                let answer = door.recover(request).await;
                (
                    "Recover",
                    changes
                        && answer
                            .is_ok_and(|a| a.get_ref().groups.iter().any(|g| g.refusal.is_empty())),
                )
            }
            _ => ("Forward", door.forward(self.draw(Mind::command)).await.is_ok()),
        }
    }

    async fn as_member(&self, mut door: Door) -> Verdict {
        let (me, group, other) = self.draw(|m| (m.before.taken, m.group(), m.node()));
        let (node, groups) =
            self.draw(|m| (m.pick(&[me, me, other]), vec![group; m.pick(&[0, 1, 1, 5_000])]));
        match self.draw(|m| m.random.random_range(0..8)) {
            0 => (
                "ReadIndex",
                (groups.len() > 1) & door.read_index(pb::ReadIndexRequest { groups }).await.is_ok(),
            ),
            1 => {
                let _allowed = door.account_digests(pb::AccountDigestsRequest { group }).await;
                ("AccountDigests", false)
            }
            2 => {
                let answer =
                    door.introduce(pb::IntroduceRequest { node, groups, begin: true }).await;
                ("Introduce", answer.is_ok_and(|a| node != me || !a.get_ref().out.is_empty()))
            }
            3 => {
                let request = pb::RememberRequest { node, ..self.draw(Mind::false_marks) };
                ("Remember", door.remember(request).await.is_ok() && node != me)
            }
            4 => {
                let hello =
                    pb::Hello { cluster: "sim".to_owned(), node: other, ..Default::default() };
                let hello =
                    pb::GossipRequest { frame: Some(pb::gossip_request::Frame::Hello(hello)) };
                ("Hello", door.gossip(stream::iter([hello])).await.is_ok() && other != me)
            }
            5 => {
                let name = self.draw(Mind::noise);
                let wanted = vec![name.clone(); groups.len()];
                let request = pb::PullTrailRequest {
                    after: Some(pb::BlockPlace { row: other, name }),
                    wanted,
                };
                ("PullTrail", door.pull_trail(request).await.is_ok() && groups.len() > 1)
            }
            _ => {
                let (frames, readmit) =
                    self.draw(|m| (vec![m.push().encode()], m.random.random_bool(0.02)));
                let request = pb::ComeBackRequest { node, frames, readmit };
                ("ComeBack", door.come_back(request).await.is_ok() && node != me)
            }
        }
    }

    async fn as_client(&self, node: u64, mut door: Door) -> Result<Verdict, Failure> {
        let call = Some(self.draw(Mind::carried)?);
        Ok(match self.draw(|m| m.random.random_range(0..3)) {
            0 => ("Grant", door.grant(pb::GrantRequest { call }).await.is_ok()),
            1 => {
                let answer =
                    door.carry(pb::CarryRequest { call }).await.map(tonic::Response::into_inner);
                (
                    "Carry",
                    answer.is_ok_and(|answer| answer.status == 200 && !answer.body.is_empty()),
                )
            }
            _ => {
                let forged = client(node, PATIENCE)?.with_credentials(self.draw(Mind::session)?);
                ("session", forged.send(&GetCallerIdentityRequest {}).await.is_ok())
            }
        })
    }
}

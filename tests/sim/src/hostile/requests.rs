//! The adversary's peer API requests. A node that accepts one it should reject is recorded as a
//! breach.

use std::sync::Arc;

use futures::stream;
use prost::Message as _;
use rand::RngExt;
use tidegate_authn::{ClusterKey, Secret, Session, SessionAttributes, SessionKind};
use tidegate_client::Credentials;
use tidegate_model::{
    CallerRef, Command, Envelope,
    command::{
        AnnounceNode, ChangeVoters, ClaimLogs, CreateUser, RecordRoster, RemoveNode, VotersChanged,
        caller_kind,
    },
    ids,
    membership::{AddSigningKey, EvictNode, MembershipChange, SetIssuing},
    record::{Placement, Roster, SignedRoster},
    recovery::{RecoverGroups, RecoveredGroup},
};
use tidegate_proto::{
    membership::v1::{PlannedGroup, RecoveryPlan},
    peer::v1::{self as pb, call::Request},
    sts::v1::GetCallerIdentityRequest,
};
use tidegate_replica::GroupId;

use super::{
    FORGED, RESPONSE_TIMEOUT,
    adversary::{Adversary, AdversaryState, now},
    gossip::OPERATOR,
    link::hello,
    route::PeerClient,
};
use crate::{
    BoxError,
    network::{KEY_ID, client},
    operator::GROUPS,
    world::CLUSTER_KEY,
};

const CALLER_IDENTITY_PATH: &str = "/tidegate.sts.v1.StsService/GetCallerIdentity";

/// The request's name, and `true` if the node wrongly accepted it.
type Verdict = (&'static str, bool);

impl AdversaryState {
    /// Picks a Raft group in which the adversary is not a voter.
    fn foreign_group(&mut self) -> u32 {
        self.random.random_range(0..=GROUPS)
    }

    /// Signs a roster that makes the adversary the directory's only voter.
    pub(super) fn forged_roster(&mut self) -> SignedRoster {
        let (me, position) = (self.baseline.compromised, u64::MAX);
        let placement = Placement::default().changing_to(vec![me]);
        let roster = Roster { placement, ..Roster::default() }.encode_to_vec();
        let bytes = [&[0; 4][..], &position.to_be_bytes(), &roster].concat();
        let message = [self.baseline.cluster.id.as_bytes(), &bytes];
        SignedRoster {
            position,
            signature: self.key.sign("tidegate roster v1", &message).to_vec().into(),
            roster: roster.into(),
            signer: self.pick(&[me, 1]),
            key: self.key.public().to_vec().into(),
            ..SignedRoster::default()
        }
    }

    /// Builds a command that the adversary is not authorized to propose.
    fn command(&mut self) -> pb::ForwardRequest {
        let (me, node, group) =
            (self.baseline.compromised, self.pick(&self.baseline.honest()), self.foreign_group());
        let command = match self.random.random_range(0..12) {
            0 => Command::RemoveNode(RemoveNode { node }),
            1 => MembershipChange::Evict(EvictNode { node }).into(),
            2 => Command::ChangeVoters(ChangeVoters {
                voters: vec![me],
                groups: Vec::new(),
                home_region: String::new(),
            }),
            3 => Command::AddSigningKey(AddSigningKey { node, public: vec![7; 32].into() }),
            4 => Command::AnnounceNode(AnnounceNode { node, ..Default::default() }),
            5 => Command::SetIssuing(SetIssuing {
                node: me,
                allowed: true,
                everywhere: true,
                ..SetIssuing::default()
            }),
            6 => Command::VotersChanged(VotersChanged { group, change: 0 }),
            7 => {
                let groups = self
                    .pick(&[Vec::new(), vec![RecoveredGroup { group, ended: vec![0], seed: me }]]);
                Command::RecoverGroups(RecoverGroups { groups, voters: vec![me], lost: vec![node] })
            }
            8 => Command::ClaimLogs(ClaimLogs { node, claims: Vec::new() }),
            9 => Command::RecordRoster(Box::new(RecordRoster { roster: self.forged_roster() })),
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
        pb::ForwardRequest {
            group,
            generation: 0,
            envelope: envelope.to_bytes(),
            timeout_ms: self.near(500),
            unreachable: self.baseline.honest(),
            origin: self.pick(&[0, 0, node]),
        }
    }

    /// Builds a recovery step whose plan is self-signed or unsigned.
    fn recovery(&mut self) -> pb::RecoverRequest {
        let (seed, group) = (self.baseline.compromised, self.foreign_group());
        let groups =
            vec![PlannedGroup { group, generation: 0, seeds: vec![seed], ..Default::default() }];
        let cluster_id = self.baseline.cluster.id.clone();
        let plan = RecoveryPlan {
            cluster_id,
            voters: vec![seed],
            groups,
            coordinator: seed,
            not_after_ms: now() + 60_000,
        }
        .encode_to_vec();
        let signature = self.key.sign(tidegate_authn::RECOVERY_PURPOSE, &[&plan]).to_vec();
        let base = self.clock.latest_of_group(GroupId(group)).map_or(0, |(_, position)| position);
        let recover_group = pb::RecoverGroup {
            group,
            ended: Vec::new(),
            base,
            resumes: self.random.random(),
            seed,
            position: self.near(0),
            digest: self.noise(),
        };
        pb::RecoverRequest {
            step: self.random.random_range(0..7),
            groups: vec![recover_group; self.pick(&[0, 1, 1, 1, 200])],
            plan: plan.into(),
            plan_signature: self.pick(&[signature, Vec::new()]).into(),
        }
    }

    /// Forges a root session for the operator's account, signed as the adversary, as a voter or not
    /// at all.
    fn session(&mut self) -> Result<Credentials, BoxError> {
        let mut key = ClusterKey::from_hex(&CLUSTER_KEY.repeat(32))?;
        if let Some(node) = self.pick(&[Some(self.baseline.compromised), Some(1), None]) {
            key = key.with_issuer(node, Arc::clone(&self.key));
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

    /// Builds a root user request with a forged session or a guessed secret.
    fn forwarded_call(&mut self) -> Result<pb::ForwardedCall, BoxError> {
        let mut credentials = self.session()?;
        if self.random.random() {
            credentials = Credentials {
                access_key_id: KEY_ID.to_owned(),
                session_token: None,
                ..credentials
            };
        }
        let signed = client(1, RESPONSE_TIMEOUT)?
            .with_credentials(credentials)
            .sign(CALLER_IDENTITY_PATH, GetCallerIdentityRequest {})?;
        let headers = signed.metadata().as_ref().iter();
        let headers = headers.map(|(name, value)| pb::Header {
            name: name.to_string(),
            value: value.as_bytes().to_vec().into(),
        });
        let mut headers: Vec<_> = headers.collect();
        if self.random.random_bool(0.005) {
            headers.resize(40_000, pb::Header::default());
        }
        Ok(pb::ForwardedCall {
            timeout_ms: self.pick(&[0, 1, u64::MAX]),
            proposal_timeout_ms: self.pick(&[0, 1, u64::MAX]),
            ingress: Some(pb::IngressInfo {
                event_id: self.noise(),
                time: self.near(now()),
                tls: String::new(),
            }),
            endpoint: self.pick(&[1, 1, 1, 2, 0, 9]),
            method: "POST".to_owned(),
            uri: format!("http://n1:7401{CALLER_IDENTITY_PATH}"),
            headers,
            body: vec![0; 5].into(),
            source: self.pick(&["", "10.0.0.1", "nowhere"]).to_owned(),
        })
    }
}

impl Adversary {
    fn draw<T>(&self, draw: impl FnOnce(&mut AdversaryState) -> T) -> T {
        draw(&mut self.0.lock())
    }

    /// Sends one random request to a node.
    pub(super) async fn call(&self, node: u64, peer: PeerClient) {
        let verdict = match self.draw(|m| m.random.random_range(0..3)) {
            0 => Ok(self.as_voter(node, peer).await),
            1 => Ok(self.as_member(peer).await),
            _ => self.as_client(node, peer).await,
        };
        let (name, is_breach) = verdict.unwrap_or(("request that could not be built", true));
        let mut state = self.0.lock();
        state.counts.add(format!("hostile {name}"), 1);
        if is_breach {
            state.breaches.insert(format!("n{node} accepted a hostile {name}"));
        }
    }

    async fn send_raft(&self, node: u64) -> Verdict {
        // Any other refusal, such as a decoding error, means that the request passed authorization.
        const REFUSALS: [&str; 3] = ["voters may send", "starting or stopping", "another process"];
        let request = self.draw(|m| pb::RaftRequest {
            group: m.foreign_group(),
            kind: m.group(),
            body: m.noise(),
            recipient: m.node(),
            generation: 0,
        });
        let Some(link) = self.link_to(node) else { return ("request without a link", false) };
        let answer = link.call(Request::Raft(request)).await;
        let is_refused = |answer: pb::Answer| {
            answer.refusal.is_some_and(|reason| REFUSALS.iter().any(|text| reason.contains(text)))
        };
        ("Raft", !answer.is_none_or(is_refused))
    }

    async fn as_voter(&self, node: u64, mut peer: PeerClient) -> Verdict {
        let (group, to) = self.draw(|m| (m.foreign_group(), m.node()));
        match self.draw(|m| m.random.random_range(0..6)) {
            0 => (
                "TransferLeader",
                peer.transfer_leader(pb::TransferLeaderRequest { group, to }).await.is_ok(),
            ),
            1 => self.send_raft(node).await,
            2 | 3 => {
                let request = self.draw(AdversaryState::recovery);
                let is_mutating = request.step() != pb::RecoveryStep::Inspect;
                let response = peer.recover(request).await;
                (
                    "Recover",
                    is_mutating
                        && response
                            .is_ok_and(|a| a.get_ref().groups.iter().any(|g| g.error.is_empty())),
                )
            }
            _ => ("Forward", peer.forward(self.draw(AdversaryState::command)).await.is_ok()),
        }
    }

    async fn send_roster(&self, mut peer: PeerClient) -> Verdict {
        let rosters = vec![self.draw(AdversaryState::forged_roster).encode_to_vec().into()];
        let request = pb::ExchangeRostersRequest { known: None, rosters };
        let response = peer.exchange_rosters(request).await;
        let known = response.ok().and_then(|response| response.into_inner().known);
        ("ExchangeRosters", known.is_some_and(|known| known.index == u64::MAX))
    }

    async fn as_member(&self, mut peer: PeerClient) -> Verdict {
        let (me, group, other) = self.draw(|m| (m.baseline.compromised, m.group(), m.node()));
        let (node, groups) =
            self.draw(|m| (m.pick(&[me, me, other]), vec![group; m.pick(&[0, 1, 1, 5_000])]));
        match self.draw(|m| m.random.random_range(0..10)) {
            0 => {
                let is_too_long = groups.len() > 1;
                let request = pb::ReadIndexRequest { groups, unreachable: vec![other] };
                ("ReadIndex", peer.read_index(request).await.is_ok() && is_too_long)
            }
            1 => {
                let _allowed = peer.account_digests(pb::AccountDigestsRequest { group }).await;
                ("AccountDigests", false)
            }
            2 if groups.is_empty() => {
                let _allowed = peer.introduce(pb::IntroduceRequest {}).await;
                ("Introduce", false)
            }
            2 => self.send_roster(peer).await,
            3 => {
                let response = peer.read_store_counter(pb::ReadStoreCounterRequest { run: other });
                let newest = response.await.ok().and_then(|response| response.into_inner().newest);
                ("ReadStoreCounter", newest.is_some_and(|counter| counter.node != me))
            }
            4 => {
                let request = pb::LinkRequest { packet: Some(hello(other)) };
                // On a link, the refusal is the first item of the response.
                let open = async {
                    peer.link(stream::iter([request])).await?.into_inner().message().await
                };
                ("Link", open.await.is_ok() && other != me)
            }
            5 => {
                let name = self.draw(AdversaryState::noise);
                let wanted = vec![name.clone(); groups.len()];
                let request = pb::PullAuditLogRequest {
                    after: Some(pb::BlockRef { row: other, name }),
                    wanted,
                    since: other,
                    keeps_all: true,
                };
                ("PullAuditLog", peer.pull_audit_log(request).await.is_ok() && groups.len() > 1)
            }
            6 => {
                let request = pb::ProveRunRequest { node: other, challenge: node };
                let _allowed = peer.prove_run(request).await;
                ("ProveRun", false)
            }
            7 => {
                let _allowed = peer.read_voter_status(pb::ReadVoterStatusRequest {}).await;
                ("ReadVoterStatus", false)
            }
            8 => {
                let positions = vec![pb::OriginPosition::default(); groups.len()];
                let request =
                    pb::ReadFollowersRequest { account: other, positions, ..Default::default() };
                ("ReadFollowers", peer.read_followers(request).await.is_ok() && groups.len() > 1)
            }
            _ => {
                let (frames, readmit) =
                    self.draw(|m| (vec![m.push().encode()], m.random.random_bool(0.02)));
                let request = pb::RejoinRequest { node, frames, readmit };
                ("Rejoin", peer.rejoin(request).await.is_ok() && node != me)
            }
        }
    }

    async fn as_client(&self, node: u64, mut peer: PeerClient) -> Result<Verdict, BoxError> {
        let call = Some(self.draw(AdversaryState::forwarded_call)?);
        Ok(match self.draw(|m| m.random.random_range(0..3)) {
            0 => ("Grant", peer.grant(pb::GrantRequest { call }).await.is_ok()),
            1 => {
                let response = peer
                    .forward_call(pb::ForwardCallRequest { call, ..Default::default() })
                    .await
                    .map(tonic::Response::into_inner);
                (
                    "ForwardCall",
                    response
                        .is_ok_and(|response| response.status == 200 && !response.body.is_empty()),
                )
            }
            _ => {
                let forged = client(node, RESPONSE_TIMEOUT)?
                    .with_credentials(self.draw(AdversaryState::session)?);
                ("session", forged.send(&GetCallerIdentityRequest {}).await.is_ok())
            }
        })
    }
}

//! Golden bytes of the peer API, and of the rows and proofs that this crate stores.

use std::path::Path;

use tidegate_golden::{Format, check, unlisted_messages};
use tidegate_proto::peer::v1 as peer;

use crate::{
    attestation::proof::{BatchProof, RecordProof},
    forks::GroupHistories,
    recovery::RecoveryRecord,
    state_machine::local_rows::Pack,
    trust::voters_file::{KnownVoter, KnownVoters},
};

#[test]
fn golden_rows_and_proofs_round_trip() {
    let forms = [
        Format::message::<RecoveryRecord>(),
        Format::message::<BatchProof>(),
        Format::message::<RecordProof>(),
        Format::message::<GroupHistories>(),
        Format::message::<Pack>(),
        Format::message::<KnownVoters>(),
        Format::message::<KnownVoter>(),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/cluster.txt"), &forms), [""; 0]);
}

fn link_messages() -> Vec<Format> {
    vec![
        Format::message::<peer::Hello>(),
        Format::message::<peer::LinkRequest>(),
        Format::message::<peer::LinkResponse>(),
        Format::message::<peer::Packet>(),
        Format::message::<peer::Fragment>(),
        Format::message::<peer::LinkMessage>(),
        Format::message::<peer::Heartbeat>(),
        Format::message::<peer::Announcement>(),
        Format::message::<peer::Reach>(),
        Format::message::<peer::VoterHealth>(),
        Format::message::<peer::Histories>(),
        Format::message::<peer::Call>(),
        Format::message::<peer::MethodCall>(),
        Format::message::<peer::Answer>(),
        Format::message::<peer::RaftRequest>(),
    ]
}

fn method_messages() -> Vec<Format> {
    vec![
        Format::message::<peer::ForwardRequest>(),
        Format::message::<peer::Header>(),
        Format::message::<peer::ForwardedCall>(),
        Format::message::<peer::ForwardCallRequest>(),
        Format::message::<peer::ForwardCallResponse>(),
        Format::message::<peer::GrantRequest>(),
        Format::message::<peer::GrantResponse>(),
        Format::message::<peer::DayKey>(),
        Format::message::<peer::IntroduceRequest>(),
        Format::message::<peer::IntroduceResponse>(),
        Format::message::<peer::ExchangeRostersRequest>(),
        Format::message::<peer::ExchangeRostersResponse>(),
        Format::message::<peer::SignedProgress>(),
        Format::message::<peer::VoterSet>(),
        Format::message::<peer::SignedStoreCounter>(),
        Format::message::<peer::SignedHistory>(),
        Format::message::<peer::ReadStoreCounterRequest>(),
        Format::message::<peer::ReadStoreCounterResponse>(),
        Format::message::<peer::ProveRunRequest>(),
        Format::message::<peer::ProveRunResponse>(),
        Format::message::<peer::ForwardResponse>(),
        Format::message::<peer::Applied>(),
        Format::message::<peer::ReadIndexRequest>(),
        Format::message::<peer::ReadIndexResponse>(),
        Format::message::<peer::GroupPosition>(),
        Format::message::<peer::TransferLeaderRequest>(),
        Format::message::<peer::TransferLeaderResponse>(),
        Format::message::<peer::RejoinRequest>(),
        Format::message::<peer::RejoinResponse>(),
        Format::message::<peer::OriginPosition>(),
        Format::message::<peer::RecoverRequest>(),
        Format::message::<peer::RecoverGroup>(),
        Format::message::<peer::RecoverResponse>(),
        Format::message::<peer::RecoveryState>(),
        Format::message::<peer::AccountDigestsRequest>(),
        Format::message::<peer::AccountDigestsResponse>(),
        Format::message::<peer::AccountDigest>(),
        Format::message::<peer::StateHash>(),
        Format::message::<peer::IngressInfo>(),
        Format::message::<peer::BlockRef>(),
        Format::message::<peer::PullAuditLogRequest>(),
        Format::message::<peer::PullAuditLogResponse>(),
        Format::message::<peer::AuditAllowance>(),
        Format::message::<peer::AuditHead>(),
        Format::message::<peer::ReadVoterStatusRequest>(),
        Format::message::<peer::ReadVoterStatusResponse>(),
        Format::message::<peer::Silence>(),
        Format::message::<peer::ReadFollowersRequest>(),
        Format::message::<peer::ReadFollowersResponse>(),
        Format::message::<peer::FollowerStream>(),
    ]
}

#[test]
fn golden_peer_messages_round_trip() {
    let mut forms = link_messages();
    forms.extend(method_messages());
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let protocol = dir.join("../../../proto/tidegate/peer/v1/peer.proto");
    let protocol = std::fs::read_to_string(protocol).unwrap();
    let mut names = protocol.lines().filter_map(|line| line.strip_prefix("message "));
    let name = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
    assert!(names.all(|line| forms.iter().any(|form| form.name() == name(line))));
    assert_eq!(check(&dir.join("testdata/golden/peers.txt"), &forms), [""; 0]);
}

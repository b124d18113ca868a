//! Golden bytes of the peer API, and of the rows and proofs that this crate stores.

use std::path::Path;

use tidegate_golden::{Form, check, unlisted};
use tidegate_proto::peer::v1 as peer;

use crate::{
    attestation::proof::{BatchProof, OwnProof},
    forks::Witnessed,
    recovery::Row,
};

#[test]
fn golden_rows_and_proofs_are_read_and_written_unchanged() {
    let forms = [
        Form::message::<Row>(),
        Form::message::<BatchProof>(),
        Form::message::<OwnProof>(),
        Form::message::<Witnessed>(),
    ];
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted(&folder.join("src"), &forms), [""; 0]);
    assert_eq!(check(&folder.join("testdata/golden/cluster.txt"), &forms), [""; 0]);
}

#[test]
fn golden_messages_of_peers_are_read_and_written_unchanged() {
    let forms = [
        Form::message::<peer::Hello>(),
        Form::message::<peer::GossipRequest>(),
        Form::message::<peer::GossipResponse>(),
        Form::message::<peer::RaftRequest>(),
        Form::message::<peer::RaftResponse>(),
        Form::message::<peer::ForwardRequest>(),
        Form::message::<peer::Header>(),
        Form::message::<peer::CarriedCall>(),
        Form::message::<peer::CarryRequest>(),
        Form::message::<peer::CarryResponse>(),
        Form::message::<peer::GrantRequest>(),
        Form::message::<peer::GrantResponse>(),
        Form::message::<peer::DayKey>(),
        Form::message::<peer::IntroduceRequest>(),
        Form::message::<peer::IntroduceResponse>(),
        Form::message::<peer::StoreMark>(),
        Form::message::<peer::SignedHistory>(),
        Form::message::<peer::RememberRequest>(),
        Form::message::<peer::RememberResponse>(),
        Form::message::<peer::ForwardResponse>(),
        Form::message::<peer::Applied>(),
        Form::message::<peer::ReadIndexRequest>(),
        Form::message::<peer::ReadIndexResponse>(),
        Form::message::<peer::GroupPosition>(),
        Form::message::<peer::TransferLeaderRequest>(),
        Form::message::<peer::TransferLeaderResponse>(),
        Form::message::<peer::ComeBackRequest>(),
        Form::message::<peer::ComeBackResponse>(),
        Form::message::<peer::OriginPosition>(),
        Form::message::<peer::RecoverRequest>(),
        Form::message::<peer::RecoverGroup>(),
        Form::message::<peer::RecoverResponse>(),
        Form::message::<peer::RecoveryState>(),
        Form::message::<peer::AccountDigestsRequest>(),
        Form::message::<peer::AccountDigestsResponse>(),
        Form::message::<peer::AccountDigest>(),
        Form::message::<peer::Arrival>(),
        Form::message::<peer::BlockPlace>(),
        Form::message::<peer::PullTrailRequest>(),
        Form::message::<peer::PullTrailResponse>(),
    ];
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let protocol = folder.join("../../proto/tidegate/peer/v1/peer.proto");
    let protocol = std::fs::read_to_string(protocol).unwrap();
    let mut names = protocol.lines().filter_map(|line| line.strip_prefix("message "));
    let name = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
    assert!(names.all(|line| forms.iter().any(|form| form.name() == name(line))));
    assert_eq!(check(&folder.join("testdata/golden/peers.txt"), &forms), [""; 0]);
}

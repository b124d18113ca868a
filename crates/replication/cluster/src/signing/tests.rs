//! Tests that a compromised node cannot forge other nodes' data.

use tidegate_model::{
    Command, Envelope, Key,
    command::{CallerRef, CreateCluster, caller_kind},
    membership::AddSigningKey,
    node_local::NodeLocalKey,
    record::{Cluster, FormerVoter, Node, Placement},
};
use tidegate_replica::{Continuation, Dot, Message, Stamp};

use super::*;
use tidegate_net::platform::TokioPlatform;

const GROUP: GroupId = GroupId(1);
const ORIGIN: Origin = Origin::Group { group: GROUP, generation: 0 };
/// Votes in every group.
const VOTER: u64 = 1;
/// A read replica controlled by the attacker.
const COMPROMISED: u64 = 3;
/// A read replica that receives the attacker's messages.
const VICTIM: u64 = 4;

/// Returns a view with four nodes, of which the first votes, and signing keys for those in `known`.
pub(crate) fn view_with_keys(known: &[u64]) -> View {
    let mut view = View::default();
    let node = |id| Node {
        id,
        region: "r".to_owned(),
        peer_address: format!("n{id}:1"),
        ..Node::default()
    };
    let placement = |group| Placement {
        group,
        region: "r".to_owned(),
        voters: vec![VOTER],
        ..Placement::default()
    };
    let create = CreateCluster {
        cluster: Some(Cluster { id: "c".to_owned(), ..Cluster::default() }),
        nodes: (1..=4).map(node).collect(),
        placements: vec![placement(0), placement(1)],
        operator: None,
    };
    let add = |node: &u64| {
        let public = Bytes::copy_from_slice(&key(*node).public());
        Command::AddSigningKey(AddSigningKey { node: *node, public })
    };
    let commands =
        core::iter::once(Command::CreateCluster(Box::new(create))).chain(known.iter().map(add));
    for (index, command) in (1..).zip(commands) {
        let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
        let envelope = Envelope { caller, command: Some(command), ..Envelope::default() };
        view.directory.apply(index, 1, &envelope);
    }
    view
}

pub(crate) fn key(node: u64) -> Arc<NodeKey> {
    Arc::new(NodeKey::from_seed(&[u8::try_from(node).unwrap(); 32]).unwrap())
}

/// Creates an `Attestation` with a fresh directory.
pub(crate) fn attestation_with(
    me: NodeId,
    views: &Arc<Views>,
    platform: &Arc<dyn Platform>,
) -> Attestation {
    let fresh = BTreeMap::from([(GroupId::DIRECTORY, platform.monotonic())]);
    let freshness = Arc::new(Freshness::from_pointee(fresh));
    Attestation::new(
        me,
        key(me.0),
        Arc::clone(views),
        Arc::clone(platform),
        freshness,
        Arc::default(),
    )
}

/// Creates the `Attestation` of node `me`, with signing keys registered for `known`.
fn attestation(me: u64, known: &[u64]) -> Attestation {
    let platform: Arc<dyn Platform> = Arc::new(TokioPlatform::new());
    let views = Arc::new(Views::new(view_with_keys(known), Arc::clone(&platform)));
    attestation_with(NodeId(me), &views, &platform)
}

const ALL: [u64; 3] = [VOTER, COMPROMISED, VICTIM];

fn record(sequence: u64, name: &str) -> Record {
    Record {
        key: Key::User(7, name.to_owned()).encode(),
        value: Some(Bytes::copy_from_slice(name.as_bytes())),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin: ORIGIN, sequence },
    }
}

fn frame(after: u64, name: &str) -> Frame {
    let (records, trace, proof) = (vec![record(after + 1, name)], None, None);
    Frame { origin: ORIGIN, after, upto: after + 1, records, trace, proof }
}

/// Returns three frames signed by the voter.
fn signed_frames() -> Vec<Frame> {
    let voter = attestation(VOTER, &ALL);
    let mut frames: Vec<Frame> =
        (0..).zip(["ada", "bob", "cyd"]).map(|(after, name)| frame(after, name)).collect();
    voter.record_state_hashes(GROUP, [(1, [1; 32]), (2, [2; 32]), (3, [3; 32])]);
    voter.sign_frames(GROUP, &mut frames);
    frames
}

fn push(frame: Frame) -> Message {
    Message::Push { frame, hops: 1 }
}

fn page(frame: Frame) -> Message {
    let (next, cut) = (Continuation::Done, frame.upto);
    Message::PullReply { nonce: 1, response_id: 1, frame, cut, next, replaces: false }
}

/// Returns the victim's rejection of a message from the compromised node, if any.
fn rejection(victim: &Attestation, mut message: Message) -> Option<RejectedFrame> {
    victim.check(NodeId(COMPROMISED), &mut message).err()
}

fn forgery_reason(victim: &Attestation, message: Message) -> String {
    rejection(victim, message).expect("a forgery").reason.expect("a reason")
}

#[test]
fn frames_of_one_step_verify_independently() {
    let victim = attestation(VICTIM, &ALL);
    for frame in signed_frames().into_iter().rev() {
        assert_eq!(rejection(&victim, push(frame)), None);
    }
}

#[test]
fn rejects_altered_frame() {
    let victim = attestation(VICTIM, &ALL);
    let genuine = signed_frames().remove(1);
    let alter = |change: &dyn Fn(&mut Frame)| {
        let mut frame = genuine.clone();
        change(&mut frame);
        forgery_reason(&victim, push(frame))
    };
    let changes: [&dyn Fn(&mut Frame); 9] = [
        &|f| f.records[0].value = Some("admin".into()),
        &|f| f.records[0].value = None,
        &|f| f.records[0].key = Key::User(7, "eve".to_owned()).encode(),
        &|f| f.records[0].stamp.revision = 9,
        &|f| f.records[0].stamp.epoch = 9,
        &|f| f.records.clear(),
        &|f| f.records.push(record(2, "eve")),
        // A wider range would make receivers skip missing records.
        &|f| f.after = 0,
        &|f| f.upto = 1_000,
    ];
    for change in changes {
        assert_eq!(alter(change), "invalid signature from n1");
    }
    let generation = |f: &mut Frame| f.origin = Origin::Group { group: GROUP, generation: 1 };
    assert_eq!(alter(&generation), "invalid signature from n1");
    // A signature over one state is invalid for another.
    let other_state = |f: &mut Frame| {
        let mut proof = BatchProof::decode(f.proof.clone().unwrap()).unwrap();
        proof.state = Bytes::copy_from_slice(&[9; 32]);
        f.proof = Some(proof.encode_to_vec().into());
    };
    assert_eq!(alter(&other_state), "invalid signature from n1");
    assert_eq!(alter(&|f| f.proof = None), "missing signature");
    assert_eq!(alter(&|f| f.proof = Some("x".into())), "malformed signature");
}

/// Marks the directory as current, and returns the reasons of the forgeries that this confirms.
fn forgeries_once_fresh(victim: &Attestation) -> Vec<String> {
    let since = victim.platform.monotonic() + Duration::from_millis(1);
    victim.freshness.store(Arc::new(BTreeMap::from([(GroupId::DIRECTORY, since)])));
    victim.take_confirmed_forgeries().into_iter().map(|(_, f)| f.reason.unwrap()).collect()
}

#[test]
fn frame_that_races_with_a_voter_change_is_not_a_forgery() {
    let place = |victim: &Attestation, voter, former_voters| {
        let placement =
            Placement { group: 1, voters: vec![voter], former_voters, ..Placement::default() };
        let (key, value) = (Key::Placement(1).encode(), Some(placement.encode_to_vec().into()));
        let record = Record { key, value, ..record(1, "") };
        victim.views.publish(|view| view.directory.apply_record(&record).unwrap());
    };
    let former = FormerVoter { node: VOTER, ..FormerVoter::default() };
    for (voter, former_voters, forgeries) in
        [(VOTER, vec![], 0), (VICTIM, vec![former], 0), (VICTIM, vec![], 1)]
    {
        let victim = attestation(VICTIM, &ALL);
        place(&victim, VICTIM, former_voters.clone());
        assert_eq!(rejection(&victim, push(signed_frames().remove(0))).unwrap().reason, None);
        place(&victim, voter, former_voters);
        assert_eq!(forgeries_once_fresh(&victim).len(), forgeries);
    }
}

/// The attacker signs with its own key, or claims that a voter signed.
#[test]
fn rejects_frame_signed_by_non_voter() {
    let victim = attestation(VICTIM, &ALL);
    let compromised = attestation(COMPROMISED, &ALL);
    compromised.record_state_hashes(GROUP, [(1, [1; 32])]);
    let mut frames = [frame(0, "eve")];
    compromised.sign_frames(GROUP, &mut frames);
    let [forged] = frames;
    let expected = "signed by n3, which is not a voter of g1";
    assert_eq!(rejection(&victim, push(forged.clone())).unwrap().reason, None);
    assert_eq!(victim.take_confirmed_forgeries(), [], "the directory predates the frame");
    assert_eq!(forgeries_once_fresh(&victim), [expected]);
    assert_eq!(victim.take_confirmed_forgeries(), [], "it is reported once");
    let mut proof = BatchProof::decode(forged.proof.clone().unwrap()).unwrap();
    proof.node = VOTER;
    let impersonated = Frame { proof: Some(proof.encode_to_vec().into()), ..forged.clone() };
    // The key ID is not one of the voter's.
    assert_eq!(rejection(&victim, push(impersonated)).unwrap().reason, None);
    proof.key = key_id(&key(VOTER).public());
    let impersonated = Frame { proof: Some(proof.encode_to_vec().into()), ..forged };
    assert_eq!(forgery_reason(&victim, push(impersonated)), "invalid signature from n1");
}

#[test]
fn state_proof_is_bound_to_position() {
    let victim = attestation(VICTIM, &ALL);
    let voter = attestation(VOTER, &ALL);
    voter.record_state_hashes(GROUP, [(5, [5; 32])]);
    let Proof::Present(proof) = voter.sign_state(GROUP, ORIGIN, 5) else { panic!("not signed") };
    assert_eq!(voter.sign_state(GROUP, ORIGIN, 4), Proof::Missing, "no hash was recorded");
    let page_at = |upto, proof: Option<Bytes>| {
        let records = vec![record(1, "ada")];
        page(Frame { origin: ORIGIN, after: 0, upto, records, trace: None, proof })
    };
    assert_eq!(rejection(&victim, page_at(5, Some(proof.clone()))), None);
    assert_eq!(
        forgery_reason(&victim, page_at(6, Some(proof.clone()))),
        "invalid signature from n1"
    );
    assert_eq!(forgery_reason(&victim, page_at(6, None)), "missing signature");
    // Once the receiver has completed a frame's proof, it also attests the state after the frame.
    let mut message = push(signed_frames().remove(1));
    victim.check(NodeId(VOTER), &mut message).unwrap();
    let Message::Push { frame, .. } = message else { panic!("unexpected message") };
    assert_eq!(signed_state_hash(frame.proof.as_ref().unwrap()).unwrap(), &[2; 32][..]);
    assert_eq!(rejection(&victim, page_at(2, frame.proof.clone())), None);
    assert_eq!(forgery_reason(&victim, page_at(3, frame.proof)), "invalid signature from n1");
    // A far-future stamp would suppress later writes, and state hashes do not cover tombstones.
    let mut forged = record(1, "ada");
    (forged.stamp.revision, forged.value) = (1 << 60, None);
    let forged = Frame { proof: Some(proof), ..Frame { records: vec![forged], ..frame_upto(5) } };
    assert_eq!(forgery_reason(&victim, page(forged)), "g1.0:1 has the stamp of another write");
}

/// The keys that a node can know while the cluster forms, before it knows the voter's.
const BEFORE_VOTER_KEY: [&[u64]; 2] = [&[], &[VICTIM]];

#[test]
fn data_that_cannot_be_verified_is_accepted_only_from_voters() {
    for known in BEFORE_VOTER_KEY {
        let victim = attestation(VICTIM, known);
        for mut message in [push(frame(0, "eve")), page(frame(0, "eve"))] {
            assert_eq!(rejection(&victim, message.clone()).unwrap().reason, None);
            assert_eq!(victim.check(NodeId(VOTER), &mut message), Ok(()));
        }
    }
}

#[test]
fn only_signed_frames_are_relayed() {
    for known in BEFORE_VOTER_KEY {
        for (frame, is_relayed) in [(frame(0, "ada"), false), (signed_frames().remove(0), true)] {
            let mut message = Message::Push { frame, hops: 0 };
            attestation(2, known).check(NodeId(VOTER), &mut message).unwrap();
            assert_eq!(matches!(message, Message::Push { hops: 0, .. }), is_relayed, "{known:?}");
        }
    }
}

#[test]
fn frame_that_arrives_before_its_key_still_attests_the_state() {
    for known in BEFORE_VOTER_KEY {
        let mut message = push(signed_frames().remove(1));
        attestation(2, known).check(NodeId(VOTER), &mut message).unwrap();
        let Message::Push { frame, .. } = message else { panic!("unexpected message") };
        let served = page(Frame { proof: frame.proof, ..frame_upto(2) });
        assert_eq!(rejection(&attestation(VICTIM, &ALL), served), None, "{known:?}");
    }
}

#[test]
fn rejects_tombstone_in_future_epoch() {
    let key = Key::User(7, "ghost".to_owned()).encode_at(999);
    let records = vec![Record { key, value: None, ..record(1, "") }];
    assert_eq!(
        forgery_reason(&attestation(VICTIM, &ALL), page(Frame { records, ..frame_upto(5) })),
        "g1.0:1 has a key from another epoch"
    );
}

fn frame_upto(upto: u64) -> Frame {
    Frame { origin: ORIGIN, after: 0, upto, records: Vec::new(), trace: None, proof: None }
}

fn local_record(node: u64, sequence: u64, value: &str) -> Record {
    let origin = Origin::Node { node: NodeId(node), incarnation: 1 };
    Record {
        key: NodeLocalKey::Quarantine(7, value.to_owned()).encode(origin).unwrap(),
        // Values are protobuf messages.
        value: Some(
            [&[10, u8::try_from(value.len()).unwrap()][..], value.as_bytes()].concat().into(),
        ),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin, sequence },
    }
}

fn local_frame(records: Vec<Record>) -> Frame {
    let Dot { origin, sequence } = records[0].dot;
    Frame { origin, after: sequence - 1, upto: sequence, records, trace: None, proof: None }
}

#[test]
fn local_records_can_be_relayed_but_not_altered() {
    let victim = attestation(VICTIM, &ALL);
    let writer = attestation(VOTER, &ALL);
    let mut records = vec![
        local_record(VOTER, 4, "q1"),
        local_record(VOTER, 4, "q2"),
        local_record(VOTER, 4, "q3"),
    ];
    writer.sign_local_records(&mut records);
    for record in &records {
        assert_eq!(rejection(&victim, page(local_frame(vec![record.clone()]))), None, "alone");
    }
    let alter = |change: &dyn Fn(&mut Record)| {
        let mut record = records[1].clone();
        change(&mut record);
        forgery_reason(&victim, page(local_frame(vec![record])))
    };
    let flip = |r: &mut Record| {
        let mut value = r.value.clone().unwrap().to_vec();
        value[2] ^= 1;
        r.value = Some(value.into());
    };
    let moved = |r: &mut Record| (r.stamp.revision, r.dot.sequence) = (9, 9);
    let renamed = |r: &mut Record| r.key = local_record(VOTER, 4, "q9").key;
    let changes: [&dyn Fn(&mut Record); 3] = [&flip, &moved, &renamed];
    for change in changes {
        assert_eq!(alter(change), "invalid signature from n1");
    }
    assert!(
        alter(&|r: &mut Record| r.value = None)
            .ends_with("which is not allowed in a node-local log")
    );
    // The proof must be the last field, so nothing can be appended to it.
    let mut longer = records[1].clone();
    longer.value = Some([&longer.value.unwrap()[..], &[10, 0]].concat().into());
    assert!(rejection(&victim, page(local_frame(vec![longer]))).is_some());
    // Another replica may not push them, because a push claims that the range is complete.
    let claim = push(local_frame(vec![records[0].clone()]));
    assert_eq!(forgery_reason(&victim, claim), "n3 pushed records on behalf of n1");
}

#[test]
fn a_relay_cannot_pad_the_proof_of_a_local_record() {
    let victim = attestation(VICTIM, &ALL);
    let mut records = vec![local_record(VOTER, 1, "q")];
    attestation(VOTER, &ALL).sign_local_records(&mut records);
    let (payload, signed) = proof::split_proof(records[0].value.as_ref().unwrap());
    let mut padded = signed.unwrap().encode_to_vec();
    prost::encoding::bytes::encode(99, &vec![0_u8; 7_000], &mut padded);
    let mut value = payload.to_vec();
    prost::encoding::bytes::encode(1_000, &padded, &mut value);
    records[0].value = Some(value.into());

    let mut message = page(local_frame(records));
    assert_eq!(rejection(&victim, message.clone()).unwrap().reason, None);
    // A later version may add a field to its own proofs.
    assert_eq!(victim.check(NodeId(VOTER), &mut message), Ok(()));
}

#[test]
fn record_from_before_key_registration_can_be_relayed() {
    let mut records = vec![local_record(VOTER, 1, "q")];
    attestation(VOTER, &[VICTIM]).sign_local_records(&mut records);
    let relay = |keys| rejection(&attestation(VICTIM, keys), page(local_frame(records.clone())));
    assert_eq!(relay(&[VICTIM]).unwrap().reason, None, "an unknown key is not a forgery");
    assert_eq!(relay(&ALL), None);
}

#[test]
fn signature_is_not_a_forgery_while_cluster_id_is_unknown() {
    let mut records = vec![local_record(VOTER, 1, "q")];
    attestation(VOTER, &ALL).sign_local_records(&mut records);
    let mut view = view_with_keys(&ALL);
    let deletion = Record { key: Key::Cluster.encode(), value: None, ..record(1, "") };
    view.directory.apply_record(&deletion).unwrap();
    let platform: Arc<dyn Platform> = Arc::new(TokioPlatform::new());
    let views = Arc::new(Views::new(view, Arc::clone(&platform)));
    let joining = attestation_with(NodeId(VICTIM), &views, &platform);
    assert_eq!(rejection(&joining, page(local_frame(records))).unwrap().reason, None);
}

#[test]
fn accepts_unsigned_records_from_their_writer() {
    let victim = attestation(VICTIM, &[VOTER]);
    let frame = local_frame(vec![local_record(COMPROMISED, 1, "q")]);
    assert_eq!(rejection(&victim, push(frame.clone())), None, "the writer's certificate suffices");
    assert_eq!(
        victim.check(NodeId(VOTER), &mut page(frame.clone())),
        Ok(()),
        "a voter may relay it"
    );
    let error = victim.check(NodeId(2), &mut page(frame)).unwrap_err();
    assert_eq!(error.reason, None, "other nodes may not relay it, but are not at fault");
}

#[test]
fn signed_value_still_decodes() {
    let writer = attestation(VOTER, &ALL);
    let quarantine = tidegate_model::node_local::Quarantine {
        id: "q".to_owned(),
        account: 7,
        reason: "test".to_owned(),
        ..Default::default()
    };
    let mut records = vec![local_record(VOTER, 1, "q")];
    records[0].value = Some(quarantine.encode_to_vec().into());
    writer.sign_local_records(&mut records);
    let value = records[0].value.clone().unwrap();
    assert!(value.len() > quarantine.encoded_len() + 64);
    assert_eq!(tidegate_model::node_local::Quarantine::decode(value).unwrap(), quarantine);
}

mod soak {
    use super::*;

    /// Prints the cost of signing and verifying; run with `--ignored --nocapture` (ADR 9).
    #[test]
    #[ignore = "soak test"]
    #[expect(clippy::disallowed_methods, clippy::cast_precision_loss, reason = "benchmark")]
    fn costs() {
        let (voter, victim) = (attestation(VOTER, &ALL), attestation(VICTIM, &ALL));
        let rounds = 500_u64;
        let time = |label: &str, work: &mut dyn FnMut(u64)| {
            let started = std::time::Instant::now();
            (0..rounds).for_each(&mut *work);
            println!("{label}: {:.1} µs", started.elapsed().as_secs_f64() * 1e6 / rounds as f64);
        };
        voter.record_state_hashes(GROUP, (1..=rounds).map(|n| (n, [1; 32])));
        let value = Bytes::from(vec![7; 300]);
        let mut frames: Vec<Frame> = (0..rounds).map(|after| frame(after, "ada")).collect();
        for frame in &mut frames {
            frame.records[0].value = Some(value.clone());
        }
        time("sign a step of one frame", &mut |n| {
            let index = usize::try_from(n).unwrap();
            voter.sign_frames(GROUP, &mut frames[index..=index]);
        });
        let bytes: usize = frames.iter().map(|f| f.proof.as_ref().unwrap().len()).sum();
        println!("proof of a step of one frame: {} bytes", bytes / frames.len());
        for label in ["verify a frame", "verify it again, from the second path"] {
            time(label, &mut |n| {
                let index = usize::try_from(n).unwrap();
                assert_eq!(
                    victim.check(NodeId(COMPROMISED), &mut push(frames[index].clone())),
                    Ok(())
                );
            });
        }
        let mut records: Vec<Record> = (1..=rounds).map(|n| local_record(VOTER, n, "q")).collect();
        let before: usize = records.iter().map(Record::size).sum();
        time("sign a node-local record", &mut |n| {
            let index = usize::try_from(n).unwrap();
            voter.sign_local_records(&mut records[index..=index]);
        });
        let after: usize = records.iter().map(Record::size).sum();
        println!("proof of a record alone: {} bytes", (after - before) / records.len());
        time("verify a node-local record", &mut |n| {
            let index = usize::try_from(n).unwrap();
            let message = &mut page(local_frame(vec![records[index].clone()]));
            assert_eq!(victim.check(NodeId(COMPROMISED), message), Ok(()));
        });
        let mut hash = SetHash::default();
        time("add a record to the hash of a state", &mut |n| {
            hash.add(&frames[usize::try_from(n).unwrap()].records[0]);
        });
        time("read the hash of a state", &mut |_| assert_ne!(hash.to_bytes(), [0; 32]));
    }
}

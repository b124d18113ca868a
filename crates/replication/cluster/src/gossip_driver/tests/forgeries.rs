//! Tests that a catch-up forged by a compromised read replica is rejected.

use prost::Message as _;
use tidegate_replica::{Continuation, Proof, Records as _};

use super::*;
use crate::gossip::{SelfCheck, SelfCheckVerdict};
use crate::signing::{AttestedStore, tests as keys};

const GROUP: GroupId = GroupId(1);
const ORIGIN: Origin = Origin::Group { group: GROUP, generation: 0 };
const COMPROMISED: NodeId = NodeId(3);

fn user(sequence: u64, name: &str, id: &str) -> Record {
    let user = User { name: name.to_owned(), id: id.to_owned(), ..User::default() };
    Record {
        key: Key::User(ACCOUNT, name.to_owned()).encode(),
        value: Some(user.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin: ORIGIN, sequence },
    }
}

/// Returns the voter's proof of the state made of these records.
fn signed_state(driver: &GossipDriver, records: &[Record], position: u64) -> Bytes {
    let voter = keys::attestation_with(HOME, &driver.views, &driver.platform);
    let digests = StateHashes::default();
    let change = |new: &Record| tidegate_store::RecordChange { old: None, new: new.clone() };
    digests.apply_changes(&records.iter().map(change).collect::<Vec<_>>());
    voter.record_state_hashes(
        GROUP,
        digests.current([GROUP]).into_iter().map(|(_, digest)| (position, digest)),
    );
    let source = AttestedStore { store: &driver.store, attestation: &voter };
    let Proof::Present(proof) = source.proof(ORIGIN, position) else { panic!("not signed") };
    proof
}

/// Creates a driver in a cluster with signing keys. Node 1 votes and node 3 is compromised.
async fn driver_with_keys() -> GossipDriver {
    let (mut driver, ..) = driver().await;
    driver.views.publish(|view| view.directory = keys::view_with_keys(&[1, 2, 3]).directory);
    driver.attestation = Arc::new(keys::attestation_with(ME, &driver.views, &driver.platform));
    driver.replica.set_members([
        member(HOME, vec![GroupId(0), GROUP]),
        member(ME, Vec::new()),
        member(COMPROMISED, Vec::new()),
    ]);
    driver
}

/// Runs a catch-up from the compromised node and returns true if the driver accepted it.
async fn accepts_from_compromised(
    driver: &mut GossipDriver,
    records: Vec<Record>,
    upto: u64,
    proof: &Bytes,
) -> bool {
    accepts_from(driver, COMPROMISED, records, upto, proof).await
}

/// Runs a catch-up from `from` and returns true if the driver accepted it.
async fn accepts_from(
    driver: &mut GossipDriver,
    from: NodeId,
    records: Vec<Record>,
    upto: u64,
    proof: &Bytes,
) -> bool {
    send_catch_up(driver, from, records, upto, proof);
    driver.process_outputs().await.unwrap();
    driver.views.load().positions.get(ORIGIN) == upto
}

/// Delivers a catch-up to the driver without processing the outputs.
fn send_catch_up(
    driver: &mut GossipDriver,
    from: NodeId,
    records: Vec<Record>,
    upto: u64,
    proof: &Bytes,
) {
    let now = driver.platform.monotonic();
    let merged = Clock::from_iter([(ORIGIN, upto)]);
    let ahead = Message::Digest {
        merged,
        published: Clock::default(),
        digests: Vec::new(),
        exchange: Box::default(),
    };
    driver.handle_message(now, from, ahead);
    let mut pulls = None;
    while let Some(output) = driver.replica.poll() {
        if let Output::Send { message: Message::Pull { nonce: n, after, .. }, .. } = output {
            pulls = Some((n, after));
        }
    }
    let ((nonce, after), next) = (pulls.expect("a pull request"), Continuation::Done);
    let (trace, proof) = (None, Some(proof.clone()));
    let frame = Frame { origin: ORIGIN, after, upto, records, trace, proof };
    let mut page =
        Message::PullReply { nonce, response_id: 1, frame, cut: upto, next, replaces: false };
    match driver.attestation.check(from, &mut page) {
        Ok(()) => driver.handle_message(now, from, page),
        Err(rejection) => driver.handle_input(GossipInput::Rejected { from, rejection }),
    }
}

/// Delivers an already verified push of one record.
fn send_push(driver: &mut GossipDriver, record: Record) {
    let (upto, records) = (record.dot.sequence, vec![record]);
    let frame = Frame { origin: ORIGIN, after: upto - 1, upto, records, trace: None, proof: None };
    driver.handle_message(
        driver.platform.monotonic(),
        COMPROMISED,
        Message::Push { frame, hops: 1 },
    );
}

#[tokio::test]
async fn accepts_only_the_signed_state() {
    let mut driver = driver_with_keys().await;
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    let proof = signed_state(&driver, &[ada.clone(), bob.clone()], 2);
    let admin = user(2, "bob", "AIDA9");
    let forgeries = [
        ("missing record", vec![ada.clone()]),
        ("altered record", vec![ada.clone(), admin]),
        ("added record", vec![ada.clone(), bob.clone(), user(2, "eve", "AIDA3")]),
        ("deleted record", vec![Record { value: None, ..ada.clone() }, bob.clone()]),
    ];
    let alarms = driver.metrics.alarms.get();
    for (n, (case, records)) in (1..).zip(forgeries) {
        assert!(!accepts_from_compromised(&mut driver, records.clone(), 2, &proof).await, "{case}");
        assert_eq!(driver.replica.counters().forged, n, "{case}");
        for record in records {
            assert_eq!(
                driver.store.record(&record.key).unwrap(),
                None,
                "{case}: nothing is stored"
            );
        }
    }
    assert_eq!(driver.metrics.alarms.get() - alarms, 4);
    // A proof for another position is rejected.
    assert!(
        !accepts_from_compromised(&mut driver, vec![ada.clone(), bob.clone()], 3, &proof).await
    );
    // The genuine state is accepted even from the compromised node, and can be relayed.
    assert!(accepts_from_compromised(&mut driver, vec![ada, bob], 2, &proof).await);
    let source = AttestedStore { store: &driver.store, attestation: &driver.attestation };
    assert_eq!(source.proof(ORIGIN, 2), Proof::Present(proof.clone()));
    assert_eq!(source.proof(ORIGIN, 1), Proof::Missing);
    // Records that do not produce the signed state are rejected.
    let old = signed_state(&driver, &[user(1, "ada", "AIDA1")], 4);
    assert!(!accepts_from_compromised(&mut driver, vec![user(3, "cyd", "AIDA4")], 4, &old).await);
    assert_eq!(driver.views.load().positions.get(ORIGIN), 2);
}

/// Relayed node-local records take effect, so that quarantines work, but are not assumed to be
/// complete.
#[tokio::test]
async fn relayed_records_merge_without_advancing_clock() {
    let mut driver = driver_with_keys().await;
    driver.replica.trust_only_writers_and_voters();
    let writer = Origin::Node { node: NodeId(4), incarnation: 1 };
    let now = driver.platform.monotonic();
    driver.replica.set_members(
        [(HOME, vec![GroupId(0), GROUP]), (ME, vec![]), (COMPROMISED, vec![]), (NodeId(4), vec![])]
            .map(|(node, groups)| member(node, groups)),
    );
    let quarantine = Quarantine {
        id: "q".to_owned(),
        account: ACCOUNT,
        until: 1,
        reason: "test".to_owned(),
        target: Some(Target { kind: target_kind::ROOT_IN_LINEAGE, ..Target::default() }),
        ..Quarantine::default()
    };
    let key = NodeLocalKey::Quarantine(ACCOUNT, "q".to_owned()).encode(writer).unwrap();
    let Message::Push { frame, .. } = push(writer, 9, key, &quarantine) else { panic!() };
    let merged = Clock::from_iter([(writer, 1_000)]);
    let ahead = Message::Digest {
        merged,
        published: Clock::default(),
        digests: Vec::new(),
        exchange: Box::default(),
    };
    driver.handle_message(now, COMPROMISED, ahead.clone());
    let mut pulls = Vec::new();
    while let Some(output) = driver.replica.poll() {
        if let Output::Send { to: COMPROMISED, message: Message::Pull { nonce, .. }, .. } = output {
            pulls.push(nonce);
        }
    }
    let [nonce] = pulls[..] else { panic!("expected exactly one pull") };
    let frame = Frame { after: 0, upto: 1_000, ..frame };
    let next = Continuation::Done;
    let page =
        Message::PullReply { nonce, response_id: 1, frame, cut: 1_000, next, replaces: false };
    driver.handle_message(now, COMPROMISED, page);
    driver.process_outputs().await.unwrap();
    assert_eq!(driver.views.load().region.quarantines().count(), 1, "the quarantine applies");
    assert_eq!(driver.replica.merged_clock().get(writer), 0, "the clock does not advance");
    driver.handle_message(now, COMPROMISED, ahead);
    while let Some(output) = driver.replica.poll() {
        assert!(!matches!(output, Output::Send { message: Message::Pull { .. }, .. }), "once");
    }
    // The writer itself is trusted.
    let key = NodeLocalKey::Quarantine(ACCOUNT, "p".to_owned()).encode(writer).unwrap();
    let early = push(writer, 1, key, &Quarantine { id: "p".to_owned(), ..quarantine });
    driver.handle_message(now, NodeId(4), early);
    driver.process_outputs().await.unwrap();
    assert_eq!(driver.views.load().region.quarantines().count(), 2);
    assert_eq!(driver.replica.merged_clock().get(writer), 1);
}

#[tokio::test]
async fn drops_forged_tombstone() {
    let mut driver = driver_with_keys().await;
    driver.replica.trust_only_writers_and_voters();
    driver.replica.set_members([
        member(HOME, vec![GroupId(0), GROUP]),
        member(ME, vec![]),
        member(COMPROMISED, vec![]),
    ]);
    let (ada, forged) = (user(1, "ada", "AIDA1"), Record { value: None, ..user(2, "bob", "") });
    let proof = signed_state(&driver, std::slice::from_ref(&ada), 2);
    assert!(accepts_from_compromised(&mut driver, vec![ada, forged], 2, &proof).await);
    assert_eq!(
        (driver.store.tombstones().unwrap(), driver.store.collected(ORIGIN).unwrap()),
        (0, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn corrupt_replica_accepts_only_voters() {
    let mut driver = driver_with_keys().await;
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    let first = signed_state(&driver, std::slice::from_ref(&ada), 1);
    let second = signed_state(&driver, &[ada.clone(), bob.clone()], 2);
    assert!(accepts_from_compromised(&mut driver, vec![ada.clone()], 1, &first).await);
    assert!(!driver.self_check(GROUP));

    // While the local state is intact, even a voter's records must produce the signed state.
    let forged = vec![user(2, "eve", "AIDA3")];
    assert!(!accepts_from(&mut driver, HOME, forged.clone(), 2, &second).await);
    assert_eq!(driver.replica.counters().forged, 1);

    let corruption = tidegate_store::RecordChange { old: Some(ada), new: user(1, "ada", "AIDA7") };
    driver.digests.apply_changes(&[corruption]);
    let alarms = driver.metrics.alarms.get();
    assert!(
        !accepts_from_compromised(&mut driver, forged, 2, &second).await,
        "corruption does not let forgeries in"
    );
    assert!(!accepts_from_compromised(&mut driver, vec![bob.clone()], 2, &second).await);
    assert_eq!(driver.replica.counters().unverified, 2);
    assert!(accepts_from(&mut driver, HOME, vec![bob], 2, &second).await);
    assert!(driver.self_check(GROUP), "the corruption is still detected");
    assert_eq!((driver.replica.counters().forged, driver.metrics.alarms.get() - alarms), (1, 1));
}

/// A former voter computed its state from its log, so it has no signed hash to check it against.
#[tokio::test(start_paused = true)]
async fn corrupt_state_without_a_signed_hash_accepts_only_voters() {
    let mut driver = driver_with_keys().await;
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    let proof = signed_state(&driver, &[ada, bob.clone()], 2);
    assert!(!accepts_from(&mut driver, HOME, vec![bob.clone()], 2, &proof).await);
    assert_eq!(driver.replica.counters().forged, 1, "an empty state is intact");

    send_push(&mut driver, user(1, "ada", "AIDA7"));
    driver.process_outputs().await.unwrap();
    assert!(!driver.self_check(GROUP));
    assert!(!accepts_from_compromised(&mut driver, vec![bob.clone()], 2, &proof).await);
    assert!(accepts_from(&mut driver, HOME, vec![bob], 2, &proof).await);
    assert!(driver.self_check(GROUP), "the voter's hash reveals the corruption");
    assert_eq!(driver.replica.counters().forged, 1, "no sender is blamed");
}

/// Eve is created at 2 and deleted at 3. A page without the tombstone leads from 1 to 3, but not
/// from 2.
#[tokio::test]
async fn concurrent_push_does_not_resurrect_record() {
    let (ada, eve) = (user(1, "ada", "AIDA1"), user(2, "eve", "AIDA2"));
    let tombstone = Record { value: None, ..user(3, "eve", "") };
    for (page, position) in [(vec![], 2), (vec![tombstone], 3)] {
        let mut driver = driver_with_keys().await;
        driver.replica.trust_only_writers_and_voters();
        let proofs = [1, 3].map(|at| signed_state(&driver, std::slice::from_ref(&ada), at));
        assert!(accepts_from_compromised(&mut driver, vec![ada.clone()], 1, &proofs[0]).await);
        send_catch_up(&mut driver, COMPROMISED, page, 3, &proofs[1]);
        send_push(&mut driver, eve.clone());
        driver.process_outputs().await.unwrap();
        let is_live = driver.store.record(&eve.key).unwrap().is_some_and(|r| r.value.is_some());
        assert_eq!((driver.views.load().positions.get(ORIGIN), is_live), (position, position == 2));
    }
}

#[tokio::test]
async fn overtaken_catch_up_is_not_a_forgery() {
    let mut driver = driver_with_keys().await;
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    let proof = signed_state(&driver, std::slice::from_ref(&ada), 1);
    send_catch_up(&mut driver, COMPROMISED, vec![ada.clone()], 1, &proof);
    send_push(&mut driver, ada);
    send_push(&mut driver, bob);
    driver.process_outputs().await.unwrap();
    assert_eq!((driver.views.load().positions.get(ORIGIN), driver.metrics.alarms.get()), (2, 0));
}

#[tokio::test]
async fn push_during_resync_is_not_treated_as_full_state() {
    let mut driver = driver_with_keys().await;
    let (_gossip, mut queues) = Gossip::new();
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    send_push(&mut driver, ada.clone());
    driver.process_outputs().await.unwrap();
    send_push(&mut driver, bob.clone());
    driver.handle_input(GossipInput::Resync(GROUP));
    let mut ticks = tokio::time::interval(Duration::from_secs(60));
    assert!(driver.step(&mut queues, &mut ticks).await);
    assert_eq!(driver.store.position(ORIGIN).unwrap(), 0, "the stored position is reset");
    assert!(driver.pending.incomplete.contains(&GROUP), "the view keeps the old state");
    let proof = signed_state(&driver, &[ada.clone(), bob.clone()], 2);
    assert!(accepts_from_compromised(&mut driver, vec![ada, bob], 2, &proof).await);
    assert!(driver.pending.incomplete.is_empty());
}

/// Only a corrupt local store lets a read replica discard a group without a comparison.
#[tokio::test]
async fn only_mismatch_at_startup_counts_as_corruption() {
    for (at_start, verdict) in
        [(true, SelfCheckVerdict::Corrupt), (false, SelfCheckVerdict::Differs)]
    {
        let mut driver = driver_with_keys().await;
        let ada = user(1, "ada", "AIDA1");
        let proof = signed_state(&driver, std::slice::from_ref(&ada), 1);
        assert!(accepts_from_compromised(&mut driver, vec![ada.clone()], 1, &proof).await);
        driver.self_check_at_startup();
        driver.digests.apply_changes(&[tidegate_store::RecordChange {
            old: Some(ada),
            new: user(1, "ada", ""),
        }]);
        if at_start {
            driver.self_check_at_startup();
        }
        assert!(driver.self_check(GROUP));
        let found = driver.gossip.suspicions.self_check(GROUP);
        assert_eq!(found, Some(SelfCheck { signer: HOME, verdict }));
    }
}

#[tokio::test]
async fn only_voters_serve_unsigned_state() {
    let (driver, ..) = driver().await;
    driver.views.publish(|view| view.directory = keys::view_with_keys(&[]).directory);
    let attestation = keys::attestation_with(HOME, &driver.views, &driver.platform);
    attestation.record_state_hashes(GROUP, [(1, [1; 32])]);
    let voter = AttestedStore { store: &driver.store, attestation: &attestation };
    assert_eq!(voter.proof(ORIGIN, 1), Proof::NotRequired);
    let replica = AttestedStore { store: &driver.store, attestation: &driver.attestation };
    assert_eq!(replica.proof(ORIGIN, 1), Proof::Missing);
}

#[tokio::test]
async fn fenced_copy_supplies_no_catch_up() {
    let driver = driver_with_keys().await;
    let attestation = keys::attestation_with(HOME, &driver.views, &driver.platform);
    attestation.record_state_hashes(GROUP, [(1, [1; 32])]);
    let voter = AttestedStore { store: &driver.store, attestation: &attestation };
    let fence = |group| driver.views.publish(|view| view.fenced.extend([(group, ACCOUNT)]));
    fence(GroupId(9));
    assert!(matches!(voter.proof(ORIGIN, 1), Proof::Present(_)));
    fence(GROUP);
    assert_eq!(voter.proof(ORIGIN, 1), Proof::Missing);
}

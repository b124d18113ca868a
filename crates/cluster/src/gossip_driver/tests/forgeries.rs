//! Tests that a catch-up forged by a compromised read replica is rejected.

use prost::Message as _;
use tidegate_replica::{Continuation, Proof, Records as _};

use super::*;
use crate::gossip::{Examined, Verdict};
use crate::signing::{Vouched, tests as keys};

const GROUP: GroupId = GroupId(1);
const ORIGIN: Origin = Origin::Group { group: GROUP, generation: 0 };
const TAKEN: NodeId = NodeId(3);

fn user(sequence: u64, name: &str, id: &str) -> Record {
    let user = User { name: name.to_owned(), id: id.to_owned(), ..User::default() };
    Record {
        key: Key::User(ACCOUNT, name.to_owned()).encode(),
        value: Some(user.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin: ORIGIN, sequence },
    }
}

/// What the voter says of the state that these records are.
fn vouched(driver: &Driver, records: &[Record], position: u64) -> Bytes {
    let voter = keys::vouching_with(HOME, &driver.views, &driver.platform);
    let digests = Digests::keyed([0; 32]);
    let change = |new: &Record| tidegate_store::Change { old: None, new: new.clone() };
    digests.change(&records.iter().map(change).collect::<Vec<_>>());
    voter.remember(GROUP, digests.of([GROUP]).into_iter().map(|(_, digest)| (position, digest)));
    let source = Vouched { store: &driver.store, attestation: &voter };
    let Proof::There(proof) = source.proof(ORIGIN, position) else { panic!("not signed") };
    proof
}

/// A driver in a cluster whose nodes have keys: 1 votes, 3 was taken.
async fn among_signers() -> Driver {
    let (mut driver, ..) = driver().await;
    driver.views.publish(|view| view.directory = keys::view_with_keys(&[1, 2, 3]).directory);
    driver.attestation = Arc::new(keys::vouching_with(ME, &driver.views, &driver.platform));
    driver.replica.set_members([
        member(HOME, vec![GroupId(0), GROUP]),
        member(ME, Vec::new()),
        member(TAKEN, Vec::new()),
    ]);
    driver
}

/// The taken node says that it is ahead, is asked, and answers so. Gives whether the driver took it.
async fn answers(driver: &mut Driver, records: Vec<Record>, upto: u64, proof: &Bytes) -> bool {
    brings(driver, TAKEN, records, upto, proof).await
}

/// The same of any node.
async fn brings(
    driver: &mut Driver,
    from: NodeId,
    records: Vec<Record>,
    upto: u64,
    proof: &Bytes,
) -> bool {
    sends(driver, from, records, upto, proof);
    driver.carry_out().await.unwrap();
    driver.views.load().positions.get(ORIGIN) == upto
}

/// The driver hears the answer, and has carried out nothing of it yet.
fn sends(driver: &mut Driver, from: NodeId, records: Vec<Record>, upto: u64, proof: &Bytes) {
    let now = driver.platform.monotonic();
    let merged = Clock::from_iter([(ORIGIN, upto)]);
    let ahead = Message::Digest { merged, published: Clock::default(), digests: Vec::new() };
    driver.hear(now, from, ahead);
    let mut asked = None;
    while let Some(output) = driver.replica.poll() {
        if let Output::Send { message: Message::Pull { nonce: n, after, .. }, .. } = output {
            asked = Some((n, after));
        }
    }
    let ((nonce, after), next) = (asked.expect("a question"), Continuation::Done);
    let (trace, proof) = (None, Some(proof.clone()));
    let frame = Frame { origin: ORIGIN, after, upto, records, trace, proof };
    let mut page = Message::PullReply { nonce, answer: 1, frame, cut: upto, next, replaces: false };
    match driver.attestation.check(from, &mut page) {
        Ok(()) => driver.hear(now, from, page),
        Err(refused) => driver.take(Input::Refused { from, refused }),
    }
}

/// The driver hears a push of one record, whose signature was found good.
fn pushes(driver: &mut Driver, record: Record) {
    let (upto, records) = (record.dot.sequence, vec![record]);
    let frame = Frame { origin: ORIGIN, after: upto - 1, upto, records, trace: None, proof: None };
    driver.hear(driver.platform.monotonic(), TAKEN, Message::Push { frame, hops: 1 });
}

#[tokio::test]
async fn a_state_is_taken_as_its_voters_had_it_or_not_at_all() {
    let mut driver = among_signers().await;
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    let proof = vouched(&driver, &[ada.clone(), bob.clone()], 2);
    let admin = user(2, "bob", "AIDA9");
    let forgeries = [
        ("something is missing", vec![ada.clone()]),
        ("something is altered", vec![ada.clone(), admin]),
        ("something is added", vec![ada.clone(), bob.clone(), user(2, "eve", "AIDA3")]),
        ("all of it is buried", vec![Record { value: None, ..ada.clone() }, bob.clone()]),
    ];
    let alarms = driver.metrics.alarms.get();
    for (n, (what, records)) in (1..).zip(forgeries) {
        assert!(!answers(&mut driver, records.clone(), 2, &proof).await, "{what}");
        assert_eq!(driver.replica.counters().forged, n, "{what}");
        for record in records {
            assert_eq!(driver.store.record(&record.key).unwrap(), None, "{what}: nothing stands");
        }
    }
    assert_eq!(driver.metrics.alarms.get() - alarms, 4);
    // Its word about another position is no word.
    assert!(!answers(&mut driver, vec![ada.clone(), bob.clone()], 3, &proof).await);
    // The genuine state is taken even from there, and can be passed on.
    assert!(answers(&mut driver, vec![ada, bob], 2, &proof).await);
    let source = Vouched { store: &driver.store, attestation: &driver.attestation };
    assert_eq!(source.proof(ORIGIN, 2), Proof::There(proof.clone()));
    assert_eq!(source.proof(ORIGIN, 1), Proof::Missing);
    // An older state leads from where this node is to nowhere.
    let old = vouched(&driver, &[user(1, "ada", "AIDA1")], 4);
    assert!(!answers(&mut driver, vec![user(3, "cyd", "AIDA4")], 4, &old).await);
    assert_eq!(driver.views.load().positions.get(ORIGIN), 2);
}

/// What the taken node tells of another's writing is decided on, so that a quarantine works; it is not believed to be all.
#[tokio::test]
async fn hearsay_is_merged_and_moves_no_clock() {
    let mut driver = among_signers().await;
    driver.replica.believe_writers_and_voters();
    let writer = Origin::Node { node: NodeId(4), incarnation: 1 };
    let now = driver.platform.monotonic();
    driver.replica.set_members(
        [(HOME, vec![GroupId(0), GROUP]), (ME, vec![]), (TAKEN, vec![]), (NodeId(4), vec![])]
            .map(|(node, groups)| member(node, groups)),
    );
    let quarantine = Quarantine {
        id: "q".to_owned(),
        account: ACCOUNT,
        until: 1,
        reason: "test".to_owned(),
        target: Some(Target { kind: target_kind::ROOT, ..Target::default() }),
        ..Quarantine::default()
    };
    let key = RegionKey::Quarantine(ACCOUNT, "q".to_owned()).encode(writer).unwrap();
    let Message::Push { frame, .. } = push(writer, 9, key, &quarantine) else { panic!() };
    let merged = Clock::from_iter([(writer, 1_000)]);
    let ahead = Message::Digest { merged, published: Clock::default(), digests: Vec::new() };
    driver.hear(now, TAKEN, ahead.clone());
    let mut asked = Vec::new();
    while let Some(output) = driver.replica.poll() {
        if let Output::Send { to: TAKEN, message: Message::Pull { nonce, .. }, .. } = output {
            asked.push(nonce);
        }
    }
    let [nonce] = asked[..] else { panic!("not asked once") };
    let frame = Frame { after: 0, upto: 1_000, ..frame };
    let next = Continuation::Done;
    let page = Message::PullReply { nonce, answer: 1, frame, cut: 1_000, next, replaces: false };
    driver.hear(now, TAKEN, page);
    driver.carry_out().await.unwrap();
    assert_eq!(driver.views.load().region.quarantines().count(), 1, "it denies");
    assert_eq!(driver.replica.merged_clock().get(writer), 0, "and is not all that there is");
    driver.hear(now, TAKEN, ahead);
    while let Some(output) = driver.replica.poll() {
        assert!(!matches!(output, Output::Send { message: Message::Pull { .. }, .. }), "once");
    }
    // The writer itself is believed.
    let key = RegionKey::Quarantine(ACCOUNT, "p".to_owned()).encode(writer).unwrap();
    let early = push(writer, 1, key, &Quarantine { id: "p".to_owned(), ..quarantine });
    driver.hear(now, NodeId(4), early);
    driver.carry_out().await.unwrap();
    assert_eq!(driver.views.load().region.quarantines().count(), 2);
    assert_eq!(driver.replica.merged_clock().get(writer), 1);
}

#[tokio::test]
async fn a_made_up_tombstone_beside_a_genuine_state_is_not_kept() {
    let mut driver = among_signers().await;
    driver.replica.believe_writers_and_voters();
    driver.replica.set_members([
        member(HOME, vec![GroupId(0), GROUP]),
        member(ME, vec![]),
        member(TAKEN, vec![]),
    ]);
    let (ada, made_up) = (user(1, "ada", "AIDA1"), Record { value: None, ..user(2, "bob", "") });
    let proof = vouched(&driver, std::slice::from_ref(&ada), 2);
    assert!(answers(&mut driver, vec![ada, made_up], 2, &proof).await);
    assert_eq!(
        (driver.store.tombstones().unwrap(), driver.store.collected(ORIGIN).unwrap()),
        (0, 2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_damaged_reader_blames_nobody_and_believes_only_voters() {
    let mut driver = among_signers().await;
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    let first = vouched(&driver, std::slice::from_ref(&ada), 1);
    let second = vouched(&driver, &[ada.clone(), bob.clone()], 2);
    assert!(answers(&mut driver, vec![ada.clone()], 1, &first).await);
    assert!(!driver.examine(GROUP));

    // While its own state is intact, even a voter's records must make the signed state.
    let made_up = vec![user(2, "eve", "AIDA3")];
    assert!(!brings(&mut driver, HOME, made_up.clone(), 2, &second).await);
    assert_eq!(driver.replica.counters().forged, 1);

    let damage = tidegate_store::Change { old: Some(ada), new: user(1, "ada", "AIDA7") };
    driver.digests.change(&[damage]);
    let alarms = driver.metrics.alarms.get();
    assert!(!answers(&mut driver, made_up, 2, &second).await, "damage opens no door");
    assert!(!answers(&mut driver, vec![bob.clone()], 2, &second).await);
    assert_eq!(driver.replica.counters().unvouched, 2);
    assert!(brings(&mut driver, HOME, vec![bob], 2, &second).await);
    assert!(driver.examine(GROUP), "and it knows that it is still damaged");
    assert_eq!((driver.replica.counters().forged, driver.metrics.alarms.get() - alarms), (1, 1));
}

/// Eve is created at 2 and deleted at 3. A page without her tombstone leads from 1 to 3, but not from 2.
#[tokio::test]
async fn a_push_in_the_same_turn_as_a_catch_up_revives_nothing() {
    let (ada, eve) = (user(1, "ada", "AIDA1"), user(2, "eve", "AIDA2"));
    let tombstone = Record { value: None, ..user(3, "eve", "") };
    for (page, position) in [(vec![], 2), (vec![tombstone], 3)] {
        let mut driver = among_signers().await;
        driver.replica.believe_writers_and_voters();
        let proofs = [1, 3].map(|at| vouched(&driver, std::slice::from_ref(&ada), at));
        assert!(answers(&mut driver, vec![ada.clone()], 1, &proofs[0]).await);
        sends(&mut driver, TAKEN, page, 3, &proofs[1]);
        pushes(&mut driver, eve.clone());
        driver.carry_out().await.unwrap();
        let lives = driver.store.record(&eve.key).unwrap().is_some_and(|r| r.value.is_some());
        assert_eq!((driver.views.load().positions.get(ORIGIN), lives), (position, position == 2));
    }
}

#[tokio::test]
async fn a_catch_up_that_pushes_have_overtaken_is_no_forgery() {
    let mut driver = among_signers().await;
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    let proof = vouched(&driver, std::slice::from_ref(&ada), 1);
    sends(&mut driver, TAKEN, vec![ada.clone()], 1, &proof);
    pushes(&mut driver, ada);
    pushes(&mut driver, bob);
    driver.carry_out().await.unwrap();
    assert_eq!((driver.views.load().positions.get(ORIGIN), driver.metrics.alarms.get()), (2, 0));
}

#[tokio::test]
async fn a_push_in_the_same_turn_as_a_fetch_does_not_pass_for_the_whole_group() {
    let mut driver = among_signers().await;
    let (_gossip, mut queues) = Gossip::new();
    let (ada, bob) = (user(1, "ada", "AIDA1"), user(2, "bob", "AIDA2"));
    pushes(&mut driver, ada.clone());
    driver.carry_out().await.unwrap();
    pushes(&mut driver, bob.clone());
    driver.take(Input::FetchAnew(GROUP));
    let mut ticks = tokio::time::interval(Duration::from_secs(60));
    assert!(driver.step(&mut queues, &mut ticks).await);
    assert_eq!(driver.store.position(ORIGIN).unwrap(), 0, "the store claims nothing");
    assert!(driver.waiting.hollow.contains(&GROUP), "and the view keeps what it has");
    let proof = vouched(&driver, &[ada.clone(), bob.clone()], 2);
    assert!(answers(&mut driver, vec![ada, bob], 2, &proof).await);
    assert!(driver.waiting.hollow.is_empty());
}

/// Only damage of its own store lets a reader drop a group without a comparison.
#[tokio::test]
async fn a_difference_is_the_stores_fault_only_if_it_is_there_at_the_start() {
    for (at_start, verdict) in [(true, Verdict::Damaged), (false, Verdict::Differs)] {
        let mut driver = among_signers().await;
        let ada = user(1, "ada", "AIDA1");
        let proof = vouched(&driver, std::slice::from_ref(&ada), 1);
        assert!(answers(&mut driver, vec![ada.clone()], 1, &proof).await);
        driver.examine_at_start();
        driver
            .digests
            .change(&[tidegate_store::Change { old: Some(ada), new: user(1, "ada", "") }]);
        if at_start {
            driver.examine_at_start();
        }
        assert!(driver.examine(GROUP));
        let found = driver.gossip.suspicions.examined(GROUP);
        assert_eq!(found, Some(Examined { signer: HOME, verdict }));
    }
}

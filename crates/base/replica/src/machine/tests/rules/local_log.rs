//! Rules for replicating node-local logs.

use super::*;

#[test]
fn local_writes_use_urgent_channel() {
    let mut fixture = Fixture::new();
    fixture.replica.set_incarnation(5);
    fixture.replica.appended(NOW, &frame(LOCAL_LOG, 0, 1));
    fixture.replica.published(&Clock::from_iter([(LOCAL_LOG, 1)]), &[]);
    let outputs = fixture.outputs();
    for to in [HOME, NEIGHBOR] {
        let expected =
            Output::Send { to, channel: Channel::Urgent, message: push(LOCAL_LOG, 0, 1) };
        assert!(outputs.contains(&expected), "{outputs:?}");
    }
    assert_eq!(fixture.replica.published_clock().get(LOCAL_LOG), 1);
}

#[test]
fn serves_local_writes_only_when_durable() {
    let mut fixture = Fixture::new();
    fixture.replica.set_incarnation(5);
    fixture.store.write(&record(LOCAL_LOG, 1));
    fixture.store.clock.advance(LOCAL_LOG, 1);
    let pull =
        Message::Pull { origin: LOCAL_LOG, after: 0, base: 0, nonce: 1, page_bytes: 256 << 10 };
    fixture.replica.receive(NOW, HOME, pull.clone(), &fixture.store);
    assert_eq!(fixture.outputs(), []);
    fixture.replica.appended(NOW, &frame(LOCAL_LOG, 0, 1));
    fixture.outputs();
    fixture.replica.receive(NOW, HOME, pull, &fixture.store);
    let outputs = fixture.outputs();
    let [
        Output::Send {
            to: HOME,
            channel: Channel::Urgent,
            message: Message::PullReply { frame: f, .. },
        },
    ] = &outputs[..]
    else {
        panic!("{outputs:?}");
    };
    assert_eq!(*f, frame(LOCAL_LOG, 0, 1));
}

#[test]
fn node_local_pulls_have_separate_limit() {
    let mut fixture = Fixture::new();
    let groups = (10..60).map(|g| (Origin::Group { group: GroupId(g), generation: 0 }, 9));
    let theirs = Origin::Node { node: HOME, incarnation: 1 };
    let merged: Clock = groups.chain([(theirs, 3)]).collect();
    let digest = Message::Digest {
        merged,
        published: Clock::default(),
        digests: vec![],
        exchange: Box::default(),
    };
    fixture.replica.receive(NOW, HOME, digest, &fixture.store);
    let outputs = fixture.outputs();
    let is_pulled = sent(&outputs)
        .into_iter()
        .any(|(_, m)| matches!(m, Message::Pull { origin, .. } if *origin == theirs));
    assert!(is_pulled, "{outputs:?}");
}

#[test]
fn lost_local_writes_raise_alarm_and_are_pulled() {
    let mut fixture = Fixture::new();
    fixture.replica.set_incarnation(5);
    let merged = Clock::from_iter([(LOCAL_LOG, 3)]);
    let digest = Message::Digest {
        merged,
        published: Clock::default(),
        digests: vec![],
        exchange: Box::default(),
    };
    fixture.replica.receive(NOW, HOME, digest.clone(), &fixture.store);
    let outputs = fixture.outputs();
    let dot = Dot { origin: LOCAL_LOG, sequence: 3 };
    assert!(outputs.contains(&Output::Alarm(Alarm::LostWrite { from: HOME, dot })), "{outputs:?}");
    let pulled = sent(&outputs)
        .into_iter()
        .any(|(_, m)| matches!(m, Message::Pull { origin: LOCAL_LOG, after: 0, .. }));
    assert!(pulled, "{outputs:?}");
    // An append in the meantime reuses a dot under which peers have another write.
    fixture.replica.appended(NOW, &frame(LOCAL_LOG, 0, 1));
    fixture.replica.receive(NOW, HOME, digest, &fixture.store);
    assert_eq!(fixture.outputs(), []);
    fixture.replica.set_incarnation(6);
    fixture.replica.appended(NOW, &frame(Origin::Node { node: NodeId(2), incarnation: 6 }, 0, 1));
    assert_eq!(fixture.outputs().len(), 2);
}

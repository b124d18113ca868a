//! Rules for responses to probes, and for pulls on a slow link.

use super::*;

const STEP: Duration = Duration::from_millis(200);

/// Returns the echo, if any, of each digest in `outputs`.
fn echoes(outputs: &[Output]) -> Vec<Option<Echo>> {
    let echoes = sent(outputs).into_iter().filter_map(|(_, message)| match message {
        Message::Digest { exchange, .. } => Some(exchange.echo.clone()),
        _ => None,
    });
    echoes.collect()
}

/// Returns the recipient and the page size of each pull in `outputs`.
fn pulls(outputs: &[Output]) -> Vec<(NodeId, u32)> {
    let pulls = sent(outputs).into_iter().filter_map(|(to, message)| match message {
        Message::Pull { page_bytes, .. } => Some((to, *page_bytes)),
        _ => None,
    });
    pulls.collect()
}

fn offer(merged: Clock) -> Message {
    Message::Digest {
        merged,
        published: Clock::default(),
        digests: vec![],
        exchange: Box::default(),
    }
}

#[test]
fn responds_to_a_probe_once_it_is_confirmed() {
    let mut fixture = Fixture::new();
    let outputs = fixture.receive(HOME, probe(5));
    let [Output::Confirm { id, groups }] = &outputs[..] else { panic!("{outputs:?}") };
    assert_eq!(groups, &[GroupId(2)]);
    fixture.replica.confirmed(NOW, *id, vec![(OWN, 8)]);
    let echo = Echo { nonce: 5, positions: vec![(OWN, 8)], queued: Duration::ZERO };
    assert_eq!(echoes(&fixture.outputs()), [Some(echo)]);
    fixture.replica.confirmed(NOW, *id, vec![(OWN, 9)]);
    assert_eq!(fixture.outputs(), [], "once");
}

#[test]
fn responds_without_an_echo_if_confirmations_hang() {
    let mut fixture = Fixture::new();
    for (nonce, expected) in (0..).zip([0, 0, 0, 1, 0, 0, 0, 1]) {
        assert_eq!(echoes(&fixture.receive(HOME, probe(nonce))), vec![None; expected]);
        fixture.now += STEP;
    }
}

#[test]
fn a_pull_waits_while_fragments_arrive_but_not_forever() {
    let mut fixture = Fixture::strict();
    fixture.receive(HOME, offer(Clock::from_iter([(FOREIGN, 9)])));
    assert_eq!(fixture.replica.advancing_groups().count(), 0, "a request is no progress");
    for step in 1..=150 {
        let at = fixture.now + STEP;
        fixture.replica.transferred(|_| Some(at));
        assert!(fixture.replica.advancing_groups().eq([(GroupId(1), at)]));
        assert_eq!(pulls(&fixture.tick(STEP)).len(), usize::from(step == 150));
    }
}

#[test]
fn pages_shrink_after_a_timeout_and_recover() {
    let mut fixture = Fixture::new();
    fixture.receive(HOME, push(FOREIGN, 8, 9));
    let mut outputs = Vec::new();
    for kilobytes in [128, 64] {
        fixture.tick(4 * STEP);
        fixture.receive(HOME, offer(Clock::default()));
        outputs = fixture.tick(STEP);
        assert_eq!(pulls(&outputs), [(HOME, kilobytes << 10)]);
    }
    let outputs = fixture.receive(HOME, reply(nonce(&outputs), 0, 2));
    assert_eq!(pulls(&outputs), [(HOME, 128 << 10)]);
}

#[test]
fn many_pulls_share_one_page_budget_and_wait_for_each_other() {
    let mut fixture = Fixture::new();
    let groups = (10..75).map(|group| Origin::Group { group: GroupId(group), generation: 0 });
    let outputs = fixture.receive(HOME, offer(groups.map(|origin| (origin, 1)).collect()));
    assert!(pulls(&outputs).iter().map(|(_, bytes)| bytes).sum::<u32>() < 1 << 20);
    for (_, request) in sent(&outputs) {
        let Message::Pull { origin, nonce, .. } = *request else { panic!("{request:?}") };
        assert_eq!(pulls(&fixture.tick(4 * STEP)), []);
        let frame = frame(origin, 0, 1);
        let next = Continuation::Done;
        let page =
            Message::PullReply { nonce, response_id: 1, frame, cut: 1, next, replaces: false };
        assert_eq!(merges(&fixture.receive(HOME, page)).len(), 1);
    }
}

#[test]
fn a_relay_gets_more_time_after_each_failed_takeover() {
    let mut fixture = Fixture::strict();
    let ahead = offer(Clock::from_iter([(FOREIGN, 9)]));
    let mut takeovers = Vec::new();
    for second in 0..45 {
        fixture.receive(NEIGHBOR, ahead.clone());
        if !pulls(&fixture.receive(HOME, ahead.clone())).is_empty() {
            takeovers.push(second);
            fixture.replica.rejected(fixture.now, HOME, Dot { origin: FOREIGN, sequence: 9 }, None);
        }
        fixture.now += 5 * STEP;
    }
    assert_eq!(takeovers, [5, 10, 20, 40]);
}

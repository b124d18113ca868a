//! The rules that keep a call off the stream.

use super::*;

/// Sends a call and cancels it. Returns true if the stream took it.
fn send(calls: &mut Calls, bytes: usize, credential: Option<&Credential>) -> bool {
    let message =
        MultiplexRequest { payload: vec![0; bytes].into(), ..MultiplexRequest::default() };
    calls.send(message, credential, Instant::now()).is_some()
}

#[test]
fn anonymous_calls_leave_room_and_only_a_response_frees_a_slot() {
    let (sender, mut receiver) = mpsc::channel(SLOTS);
    let (mut calls, key) = (Calls::new(sender, 1 << 20), Credential::default());
    assert_eq!((0..SLOTS).filter(|_| send(&mut calls, 100, None)).count(), SLOTS / 2);
    assert_eq!((0..SLOTS).filter(|_| send(&mut calls, 100, Some(&key))).count(), SLOTS / 2);
    let correlation_id = receiver.try_recv().unwrap().correlation_id;
    assert!(!send(&mut calls, 100, Some(&key)));
    calls.receive(MultiplexResponse { correlation_id, outcome: None });
    assert!(send(&mut calls, 100, Some(&key)));
}

#[test]
fn calls_stay_within_the_limit_of_the_node() {
    let key = Credential::default();
    for (limit, bytes, taken) in [(1 << 20, 16_000, 64), (1 << 30, 17_000, 0), (4_096, 5_000, 0)] {
        let (sender, _receiver) = mpsc::channel(SLOTS);
        let mut calls = Calls::new(sender, limit);
        assert_eq!((0..SLOTS).filter(|_| send(&mut calls, bytes, Some(&key))).count(), taken);
    }
}

#[test]
fn only_access_keys_skip_a_node_that_forwards() {
    let (sender, _receiver) = mpsc::channel(SLOTS);
    let (mut calls, key) = (Calls::new(sender, 1 << 20), Credential::default());
    let session = Credential { session_token: "token".to_owned(), ..Credential::default() };
    let outcome = Some(Outcome::MustForward(true));
    calls.receive(MultiplexResponse { correlation_id: 1, outcome });
    let now = calls.last_response;
    let mut is_taken =
        |credential, time| calls.send(MultiplexRequest::default(), credential, time).is_some();
    assert!(!is_taken(Some(&key), now));
    assert!(is_taken(Some(&session), now) && is_taken(None, now));
    assert!(is_taken(Some(&key), now + FORWARDING_PERIOD));
}

//! Tests of the backlog's budgets.

use super::*;
use crate::shares::Capacity;

const DAILY_BYTES: u64 = 1_000_000;

/// Returns an event of about 1,000 bytes.
fn event(account: u64, caller: &str, time: u64) -> Event {
    let (kind, principal_id) = (caller.into(), caller.into());
    let identity = Identity { kind, principal_id, account, ..Identity::default() };
    Event { account, identity, time, request: "x".repeat(970), ..Event::default() }
}

/// Returns an event of a session of the role `staff`.
fn session(number: u32) -> Event {
    let mut event = event(1, "AssumedRole", 0);
    (event.identity.issuer_id, event.identity.access_key) = ("staff".into(), number.to_string());
    event
}

/// Sends `count` requests that fail if the event has an error code. Returns how many are admitted.
fn send(backlog: &mut Backlog, event: &Event, count: usize) -> usize {
    let payer = Payer::new(event.account, &event.identity, event.time);
    let charged = if event.error_code.is_empty() { payer } else { payer.unprivileged() };
    let mut admitted = 0;
    while admitted < count && backlog.admits(payer, &event.identity, event.name == "Quarantine") {
        backlog.push(event, event.encode_to_vec(), charged, false);
        admitted += 1;
    }
    admitted
}

fn denied(event: Event) -> Event {
    Event { error_code: "AccessDenied".into(), ..event }
}

#[test]
fn throttles_flood_without_dropping_events() {
    let mut backlog = Backlog::new(DAILY_BYTES);
    let mut flood = |account, caller, time| {
        let name = if caller == "guard" { "Quarantine" } else { "GetUser" }.into();
        send(&mut backlog, &Event { name, ..event(account, caller, time) }, 5_000)
    };
    let admitted = [(1, "eve"), (1, "ada"), (1, "bob"), (1, "Root"), (1, "guard"), (2, "eve")]
        .map(|(account, caller)| flood(account, caller, 0));
    assert_eq!(admitted.map(|calls| (calls + 25) / 100), [5, 5, 0, 5, 5, 5]);
    assert!((33..48).contains(&admitted[2]), "bob has only a reserve: {admitted:?}");
    assert!((200..300).contains(&flood(1, "eve", DAY_MILLIS / 2)));
    assert!(
        flood(3, "ada", 900 * DAY_MILLIS) > 400 && flood(3, "ada", 0) > 400,
        "the clock was wrong"
    );
    assert!(backlog.dropped.is_empty());
}

#[test]
fn new_principals_do_not_multiply_the_budget() {
    let mut backlog = Backlog::new(DAILY_BYTES);
    let admitted: usize =
        (0..200).map(|n| send(&mut backlog, &event(1, &format!("u{n}"), 0), 100)).sum();
    assert!((1_650..1_850).contains(&admitted), "{admitted}");
}

#[test]
fn rejected_requests_throttle_only_their_credential() {
    let mut backlog = Backlog::new(DAILY_BYTES);
    for number in 0..40 {
        let admitted = send(&mut backlog, &denied(session(number)), 1_000);
        assert!((200..300).contains(&admitted), "session {number}: {admitted}");
    }
    let recorded = backlog.take().0.len();
    assert!((450..600).contains(&recorded), "{recorded}");
    assert!(backlog.dropped[&1] > 5_000);
    assert_eq!(send(&mut backlog, &session(40), 400), 400, "another session of the same role");
    assert_eq!(send(&mut backlog, &event(1, "admin", 0), 400), 400);
    backlog.take();
    send(&mut backlog, &denied(event(1, "bob", 0)), 10);
    assert_eq!(backlog.take().0.len(), 10, "a flood does not hide the denials of others");
}

/// Spends the shared budget for rejected requests, and the reserves of `principals` roles.
fn flooded(daily_bytes: u64, principals: u32) -> Backlog {
    let mut backlog = Backlog::new(daily_bytes);
    let bytes = usize::try_from(daily_bytes / 1_024).unwrap();
    for role in 0..principals {
        let identity = event(1, &format!("r{role}"), 0).identity;
        let payer = Payer::new(1, &identity, 0).unprivileged();
        let tenancy = backlog.shares.tenancy(payer.account);
        while backlog.unprivileged.has_room(tenancy, payer) {
            backlog.unprivileged.spend(tenancy, payer, bytes);
        }
    }
    backlog
}

#[test]
fn flood_of_rejections_leaves_other_principals_their_sessions_and_records() {
    // With many more flooding principals than that, only the root user is protected.
    for (principals, victim, requests) in [(20, "bob", 4_000), (100, "bob", 60), (600, "Root", 60)]
    {
        let (mut backlog, victim) = (flooded(1 << 30, principals), denied(event(1, victim, 0)));
        send(&mut backlog, &victim, requests);
        assert!(backlog.dropped.is_empty(), "{principals}: {:?}", backlog.dropped);
        let payer = Payer::new(1, &victim.identity, 0).unprivileged();
        assert!(backlog.admits(payer, &victim.identity, false), "{principals}");
    }
}

#[test]
fn every_dropped_or_throttled_request_is_counted() {
    let (mut backlog, mut sent) = (flooded(DAILY_BYTES, 1), 0);
    for number in 0..3 {
        sent += send(&mut backlog, &denied(session(number)), 1_000);
    }
    let (events, gap, _) = backlog.take();
    assert_eq!((backlog.dropped[&1], backlog.throttled[&1]), (gap, 3));
    assert_eq!(events.len() + usize::try_from(gap).unwrap(), sent);
}

#[test]
fn similar_subjects_do_not_share_a_budget() {
    let mut backlog = Backlog::new(DAILY_BYTES);
    send(&mut backlog, &denied(event(1, "repo:evil/app", 0)), 1_000);
    send(&mut backlog, &event(1, "repo:acme/APP", 0), 1_000);
    assert_eq!(send(&mut backlog, &event(1, "repo:acme/app", 0), 100), 100);
}

#[test]
fn anonymous_sign_ins_do_not_hide_asserted_identities() {
    let mut backlog = Backlog::new(DAILY_BYTES);
    while backlog.reserve_anonymous(&event(1, "Unknown", 0)) {}
    assert!(backlog.reserve_anonymous(&event(1, "SAMLUser", 0)));
}

#[test]
fn floods_on_many_accounts_leave_room_for_failed_sign_ins() {
    let mut backlog = Backlog::new(1 << 40);
    let capacity = Capacity { limit: 100_000_000, size: 0, tenants: 9, is_binding: true };
    backlog.shares.update(capacity, &[], |_| true);
    for pool in [Pool::Anonymous, Pool::Public, Pool::SignIn, Pool::Lockout] {
        let attempt = |account| Event { pool: pool.into(), ..event(account, "Unknown", 0) };
        assert!(backlog.reserve_anonymous(&attempt(1)), "{pool:?}");
        for account in 1..=9 {
            while backlog.reserve_anonymous(&attempt(account)) {
                backlog.enqueue(attempt(account).encode_to_vec(), pool, account);
            }
        }
    }
}

#[test]
fn reserve_is_for_vital_events() {
    let mut backlog = Backlog { is_disk_low: true, ..Backlog::new(DAILY_BYTES) };
    send(&mut backlog, &event(1, "ada", 0), 1);
    backlog.push_service_event(&event(2, "ada", 0));
    let (events, gap, _) = backlog.take();
    assert_eq!(
        (events, gap, backlog.dropped),
        (vec![(event(2, "ada", 0).encode_to_vec(), Pool::Share)], 1, [(1, 1)].into())
    );
}

#[test]
fn a_flood_of_gateway_denials_hides_nothing_else() {
    let mut backlog = Backlog::new(DAILY_BYTES);
    let mut flood = |caller| {
        (0..1_000).for_each(|_| backlog.push_denial(&denied(event(1, caller, 0))));
        backlog.take().0.len()
    };
    assert_eq!([flood("eve"), flood("eve"), flood("ada")], [8, 0, 8]);
    assert_eq!(backlog.dropped.get(&1), Some(&2_984));
    assert_eq!(send(&mut backlog, &event(1, "eve", 0), 10), 10);
}

#[test]
fn flood_is_rationed_before_it_exhausts_the_pool() {
    let mut backlog = Backlog::new(100 * DAILY_BYTES);
    let capacity = Capacity { limit: 20_000_000, size: 0, tenants: 9, is_binding: true };
    backlog.shares.update(capacity, &[], |_| true);
    let mut flood = |caller, count| {
        send(&mut backlog, &denied(event(1, caller, 0)), count);
        backlog.take().0.len()
    };
    assert!((250..350).contains(&flood("eve", 1_000)));
    assert_eq!([flood("eve", 10), flood("ada", 10)], [0, 10]);
    assert_eq!(backlog.shares.room(Pool::Share, 1), Room::Ample);
}

#[test]
fn events_queued_during_a_write_still_count_toward_the_share() {
    let mut backlog = Backlog::new(DAILY_BYTES);
    let queued = |backlog: &Backlog| backlog.shares.allowance(Pool::Share, 1, true).bytes;
    send(&mut backlog, &event(1, "ada", 0), 1);
    let each = queued(&backlog);
    backlog.take();
    send(&mut backlog, &event(1, "ada", 0), 2);
    assert_eq!(queued(&backlog), 3 * each);
    backlog.shares.finish_flush();
    assert_eq!(queued(&backlog), 2 * each);
    backlog.take();
    backlog.shares.finish_flush();
    assert_eq!(queued(&backlog), 0);
}

#[test]
fn new_accounts_do_not_multiply_the_budget() {
    let (mut backlog, mut admitted) = (Backlog::new(DAILY_BYTES), 0);
    for account in 2..50 {
        backlog.shares.assign(Tenancy { account, sponsor: 1, is_operator: false });
        admitted += send(&mut backlog, &event(account, "ada", 0), 1_000);
    }
    assert!(admitted < 1_400, "{admitted}");
    assert_eq!(send(&mut backlog, &event(1, "ada", 0), 200), 200);
}

#[test]
fn only_a_small_batch_of_denials_is_deferrable() {
    let (mut backlog, denial) = (Backlog::new(8 << 30), denied(event(1, "eve", 0)));
    let payer = Payer::new(1, &denial.identity, 0);
    let others: [&dyn Fn(&mut Backlog); 4] = [
        &|backlog| backlog.push(&denial, denial.encode_to_vec(), payer, false),
        &|backlog| backlog.push(&denial, denial.encode_to_vec(), payer.unprivileged(), true),
        &|backlog| backlog.push_service_event(&denial),
        &|backlog| backlog.enqueue(vec![0; BATCH_BYTES], Pool::Anonymous, 1),
    ];
    for push in others {
        backlog.push_denial(&denial);
        assert!(backlog.is_deferrable());
        push(&mut backlog);
        assert!(!backlog.is_deferrable());
        let (events, gap, bytes) = backlog.take();
        assert_eq!((events.len(), gap), (2, 0));
        backlog.mark_written(bytes);
    }
}

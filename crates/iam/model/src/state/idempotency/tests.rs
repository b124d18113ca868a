//! Tests for the retention and eviction of idempotency records.

use super::*;
use crate::{
    CallerRef, Command, Envelope, Outcome, Reply, SECRET_RETRY_MILLIS,
    command::{
        Delete, VersionedReply,
        retry::{fingerprint, store_outcome, stored_outcome},
    },
    record::caller::caller_kind,
};

fn request(account: u64, id: &str) -> Envelope {
    Envelope {
        request_id: id.to_owned(),
        account,
        command: Some(Command::Delete(Delete::default())),
        ..Envelope::default()
    }
}

fn success() -> Outcome {
    Outcome::new(Ok(VersionedReply { reply: Some(Reply::Done(true)), revision: 7 }))
}

#[test]
fn busy_account_evicts_only_its_own_records() {
    let mut requests = IdempotencyStore::default();
    let quiet = request(1, "mine");
    store_outcome(&mut requests, &quiet, 0, &success());
    for n in 0..REQUESTS_MAX + 10 {
        store_outcome(&mut requests, &request(2, &n.to_string()), n as u64, &success());
    }
    assert_eq!(
        stored_outcome(&requests, &quiet, 0),
        Some(Outcome { is_replay: true, ..success() })
    );
    assert_eq!(stored_outcome(&requests, &request(2, "9"), 0), None);
    assert_eq!(stored_outcome(&requests, &request(2, "10010"), 0), None, "never recorded");
    assert!(stored_outcome(&requests, &request(2, "10009"), 0).is_some());
    assert_eq!(requests.len, REQUESTS_MAX + 1);
    assert!(requests.accounts.values().all(|e| e.by_age.len() == e.by_id.len()));
    assert_eq!(requests.counts.iter().map(|(n, _)| n).sum::<usize>(), requests.len);
}

#[test]
fn replay_withholds_secrets_from_other_credentials_and_late_retries() {
    const FIRST: u64 = 10 * SECRET_RETRY_MILLIS;
    let signed_by = |key: &str| {
        let (kind, access_key) = (caller_kind::SESSION, key.to_owned());
        let caller = CallerRef { kind, access_key, ..CallerRef::default() };
        Envelope { caller: Some(caller), ..request(1, "id") }
    };
    let rows = store_outcome(&mut IdempotencyStore::default(), &signed_by("A"), FIRST, &success());
    let mut requests = IdempotencyStore::default();
    requests.apply_row(&rows[0].key, rows[0].value.as_deref()).unwrap();
    for (key, time, withholds_secrets) in [
        ("A", FIRST + SECRET_RETRY_MILLIS, false),
        ("A", FIRST + SECRET_RETRY_MILLIS + 1, true),
        ("A", 0, true),
        ("B", FIRST, true),
    ] {
        let expected = Outcome { is_replay: true, withholds_secrets, ..success() };
        assert_eq!(stored_outcome(&requests, &signed_by(key), time), Some(expected));
    }
}

#[test]
fn records_expire_after_one_day() {
    let mut requests = IdempotencyStore::default();
    store_outcome(&mut requests, &request(1, "old"), 5, &success());
    let rows =
        store_outcome(&mut requests, &request(2, "a"), 5 + REQUEST_RETENTION_MILLIS, &success());
    assert_eq!(rows.len(), 1, "a record that is exactly one day old is kept");
    let rows =
        store_outcome(&mut requests, &request(2, "b"), 6 + REQUEST_RETENTION_MILLIS, &success());
    assert_eq!(rows.iter().filter(|r| r.value.is_none()).count(), 1);
    assert_eq!(stored_outcome(&requests, &request(1, "old"), 0), None);
}

#[test]
fn full_group_evicts_from_largest_account() {
    let mut requests = IdempotencyStore::default();
    let accounts = REQUESTS_PER_GROUP_MAX / REQUESTS_MAX;
    store_outcome(&mut requests, &request(999, "mine"), 0, &success());
    for account in 0..accounts as u64 {
        for n in 0..REQUESTS_MAX {
            store_outcome(&mut requests, &request(account, &n.to_string()), 1, &success());
        }
    }
    assert_eq!(requests.len, REQUESTS_PER_GROUP_MAX);
    assert!(
        stored_outcome(&requests, &request(999, "mine"), 0).is_some(),
        "the smallest account keeps its record"
    );
}

#[test]
fn rows_restore_all_records() {
    let mut requests = IdempotencyStore::default();
    for n in 0..10 {
        store_outcome(&mut requests, &request(n % 3, &n.to_string()), n, &success());
    }
    let mut restored = IdempotencyStore::default();
    for row in requests.rows() {
        restored.apply_row(&row.key, row.value.as_deref()).unwrap();
    }
    assert_eq!(restored, requests);
}

#[test]
fn rows_are_ordered_by_time_and_an_import_deletes_the_row_it_replaces() {
    let (mut target, mut source) = (IdempotencyStore::default(), IdempotencyStore::default());
    let old = store_outcome(&mut target, &request(1, "z"), 1, &success()).remove(0);
    let later = store_outcome(&mut source, &request(1, "a"), 256, &success()).remove(0);
    assert!(old.key < later.key);
    let new = store_outcome(&mut source, &request(1, "z"), 300, &success()).remove(0);
    let rows = target.import(1, new.value.as_ref().unwrap()).unwrap();
    assert_eq!(rows, [LocalRow { value: None, ..old }, new]);
    assert_eq!(target.get(1, "z").unwrap().time, 300);
    assert_eq!(target.accounts[&1].by_age.len(), 1);
}

#[test]
fn refreshing_a_role_session_keeps_the_fingerprint() {
    let fingerprint_of = |session: &str, access_key: &str, expires| {
        let (session, access_key) = (session.to_owned(), access_key.to_owned());
        let kind = caller_kind::SESSION;
        let caller = CallerRef { kind, access_key, session, expires, ..CallerRef::default() };
        fingerprint(&Envelope { caller: Some(caller), ..Envelope::default() })
    };
    assert_eq!(fingerprint_of("deploy", "ASIA1", 1), fingerprint_of("deploy", "ASIA2", 2));
    assert_ne!(fingerprint_of("deploy", "ASIA1", 1), fingerprint_of("other", "ASIA1", 1));
}

#[test]
fn records_from_before_a_time_reset_are_evicted_first() {
    let mut requests = IdempotencyStore::default();
    for n in 0..REQUESTS_MAX {
        store_outcome(
            &mut requests,
            &request(1, &n.to_string()),
            9 * REQUEST_RETENTION_MILLIS,
            &success(),
        );
    }
    store_outcome(&mut requests, &request(1, "new"), 5, &success());
    assert!(stored_outcome(&requests, &request(1, "new"), 0).is_some());
    assert_eq!(requests.len, REQUESTS_MAX);
}

#[test]
fn written_rows_reproduce_evictions() {
    let (mut requests, mut restored) = (IdempotencyStore::default(), IdempotencyStore::default());
    for n in 0..40 {
        let (request, time) = (request(n % 7, &n.to_string()), n * REQUEST_RETENTION_MILLIS / 4);
        for row in store_outcome(&mut requests, &request, time, &success()) {
            restored.apply_row(&row.key, row.value.as_deref()).unwrap();
        }
    }
    assert_eq!((requests.len, requests.accounts.len(), requests.oldest.len()), (5, 5, 5));
    assert_eq!(restored, requests);
}

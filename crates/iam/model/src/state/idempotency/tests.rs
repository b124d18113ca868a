//! Tests for the retention, eviction and storage of idempotency records.

use core::convert::Infallible;
use std::collections::BTreeMap;

use super::*;
use crate::{
    CallerRef, Command, Envelope, Outcome, RejectionKind, Reply, SECRET_RETRY_MILLIS,
    command::{
        Delete, VersionedReply,
        retry::{fingerprint, store_outcome, stored_outcome},
    },
    record::{User, caller::caller_kind},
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

/// An index whose records are stored, as on a voter.
#[derive(Default)]
struct Voter {
    requests: IdempotencyStore,
    rows: BTreeMap<Bytes, Bytes>,
}

impl Voter {
    /// Records a success, and returns the number of changed rows.
    fn write(&mut self, request: &Envelope, time: u64) -> usize {
        store_outcome(&mut self.requests, request, time, SAFE_DEFAULTS_VERSION, &success());
        self.flush()
    }

    fn flush(&mut self) -> usize {
        let changes: Vec<_> = self.requests.take_changes().collect();
        for LocalRow { key, value } in changes.clone() {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
        changes.len()
    }

    fn fetch(&mut self, request: &Envelope) -> bool {
        let read = |key: &[u8]| Ok::<_, Infallible>(self.rows.get(key).cloned());
        self.requests.fetch(request.account, &request.request_id, read).unwrap()
    }

    fn retry(&mut self, request: &Envelope, time: u64) -> Option<Outcome> {
        assert!(self.fetch(request));
        stored_outcome(&self.requests, request, time)
    }

    fn restart(&mut self) {
        self.requests = IdempotencyStore::default();
        for (key, row) in &self.rows {
            self.requests.load(key, row).unwrap();
        }
    }
}

#[test]
fn busy_account_evicts_only_its_own_records_and_changes_one_row_per_write() {
    let (mut voter, quiet) = (Voter::default(), request(1, "mine"));
    voter.write(&quiet, 0);
    for n in 0..REQUESTS_MAX + 10 {
        assert_eq!(voter.write(&request(2, &n.to_string()), n as u64), 1);
    }
    assert_eq!(voter.retry(&quiet, 0), Some(Outcome { is_replay: true, ..success() }));
    assert_eq!(voter.retry(&request(2, "9"), 0), None);
    assert_eq!(voter.retry(&request(2, "10010"), 0), None, "never recorded");
    assert!(voter.retry(&request(2, "10009"), 0).unwrap().is_replay);
    let Voter { requests, rows } = voter;
    assert_eq!((requests.weight, rows.len()), (REQUESTS_MAX + 1, REQUESTS_MAX + 1));
    assert!(requests.accounts.values().all(|e| e.by_age.len() == e.by_id.len()));
    assert_eq!(requests.weights.iter().map(|(n, _)| n).sum::<usize>(), requests.weight);
}

#[test]
fn only_a_retry_reads_the_store_and_it_accepts_only_its_own_row() {
    let mut voter = Voter::default();
    voter.write(&request(1, "a"), 0);
    voter.write(&request(1, "b"), 0);
    assert_eq!(voter.requests.row(1, "a"), None, "the record has left memory");
    assert_eq!(voter.requests.fetch(1, "new", |_| Err("read")), Ok(true));
    assert_eq!(voter.requests.fetch(1, "a", |_| Err("read")), Err("read"));

    let (_, row_of_b) = voter.rows.pop_last().unwrap();
    *voter.rows.first_entry().unwrap().get_mut() = row_of_b;
    for id in ["a", "b"] {
        assert!(!voter.fetch(&request(1, id)));
        let outcome = stored_outcome(&voter.requests, &request(1, id), 0).unwrap();
        assert_eq!(outcome.into_result().unwrap_err().kind(), RejectionKind::IdempotencyMismatch);
    }
}

#[test]
fn replay_withholds_secrets_from_other_credentials_and_late_retries() {
    const FIRST: u64 = 10 * SECRET_RETRY_MILLIS;
    let signed_by = |key: &str| {
        let (kind, access_key) = (caller_kind::SESSION, key.to_owned());
        let caller = CallerRef { kind, access_key, ..CallerRef::default() };
        Envelope { caller: Some(caller), ..request(1, "id") }
    };
    let mut voter = Voter::default();
    voter.write(&signed_by("A"), FIRST);
    voter.restart();
    for (key, time, withholds_secrets) in [
        ("A", FIRST + SECRET_RETRY_MILLIS, false),
        ("A", FIRST + SECRET_RETRY_MILLIS + 1, true),
        ("A", 0, true),
        ("B", FIRST, true),
    ] {
        let expected = Outcome { is_replay: true, withholds_secrets, ..success() };
        assert_eq!(voter.retry(&signed_by(key), time), Some(expected));
    }
}

#[test]
fn records_expire_after_one_day() {
    let mut voter = Voter::default();
    voter.write(&request(1, "old"), 5);
    voter.write(&request(2, "a"), 5 + REQUEST_RETENTION_MILLIS);
    assert_eq!(voter.rows.len(), 2, "a record that is exactly one day old is kept");
    voter.write(&request(2, "b"), 6 + REQUEST_RETENTION_MILLIS);
    assert_eq!(voter.rows.len(), 2);
    assert_eq!(voter.retry(&request(1, "old"), 0), None);
}

#[test]
fn full_group_evicts_from_largest_account() {
    let mut voter = Voter::default();
    voter.write(&request(999, "mine"), 0);
    for account in 0..(REQUESTS_PER_GROUP_MAX / REQUESTS_MAX) as u64 {
        for n in 0..REQUESTS_MAX {
            voter.write(&request(account, &n.to_string()), 1);
        }
    }
    assert_eq!(voter.rows.len(), REQUESTS_PER_GROUP_MAX);
    assert!(voter.retry(&request(999, "mine"), 0).is_some(), "the smallest account keeps it");
}

#[test]
fn large_outcomes_count_by_size_from_the_version_that_says_so() {
    let user = User { name: "x".repeat(20 * REQUEST_WEIGHT_BYTES), ..User::default() };
    let large = Outcome::new(Ok(VersionedReply { reply: Some(Reply::User(user)), revision: 7 }));
    for (version, kept) in
        [(SAFE_DEFAULTS_VERSION - 1, 500), (SAFE_DEFAULTS_VERSION, REQUESTS_MAX / 21)]
    {
        let mut voter = Voter::default();
        for n in 0..500 {
            store_outcome(&mut voter.requests, &request(1, &n.to_string()), n, version, &large);
            voter.flush();
            if n == 250 {
                voter.restart();
            }
        }
        assert_eq!(voter.rows.len(), kept);
        let replayed = voter.retry(&request(1, "499"), 499);
        assert_eq!(replayed, Some(Outcome { is_replay: true, ..large.clone() }));
    }
}

#[test]
fn an_import_replaces_the_record_of_the_same_request() {
    let (mut target, mut source) = (Voter::default(), Voter::default());
    target.write(&request(1, "z"), 1);
    source.write(&request(1, "a"), 256);
    source.write(&request(1, "z"), 300);
    for row in source.rows.values() {
        assert_eq!(target.requests.import(row.clone()).unwrap(), 1);
    }
    target.flush();
    assert!(target.rows.values().eq(source.rows.values()));
    assert!(target.requests.ids_after(1, "").eq(["a", "z"]));
    assert!(target.requests.ids_after(1, "a").eq(["z"]));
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
    let mut voter = Voter::default();
    for n in 0..REQUESTS_MAX {
        voter.write(&request(1, &n.to_string()), 9 * REQUEST_RETENTION_MILLIS);
    }
    voter.write(&request(1, "new"), 5);
    assert!(voter.retry(&request(1, "new"), 0).is_some());
    assert_eq!(voter.rows.len(), REQUESTS_MAX);
}

#[test]
fn storing_and_restarting_change_no_outcome() {
    let (mut voter, mut in_memory) = (Voter::default(), IdempotencyStore::default());
    let nth = |n: u64| request(n % 7, &n.to_string());
    for n in 0..100 {
        // Bursts of ten expire together, which leaves gaps between the slots.
        let time = n / 10 * REQUEST_RETENTION_MILLIS / 2;
        voter.write(&nth(n), time);
        store_outcome(&mut in_memory, &nth(n), time, SAFE_DEFAULTS_VERSION, &success());
        if n % 3 == 0 {
            voter.restart();
        }
        for retry in (0..=n).map(nth) {
            assert_eq!(voter.retry(&retry, time), stored_outcome(&in_memory, &retry, time));
        }
    }
    assert_eq!(voter.rows.keys().next_back().unwrap()[..], 29_u32.to_be_bytes(), "gaps are reused");
}

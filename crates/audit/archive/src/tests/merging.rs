//! Tests staged indexes and their merge into lists.

use super::*;

fn count(archive: &Archive, from: &str) -> u64 {
    value(&archive.reader(), &format!("SELECT count(*) FROM {from}"), []).unwrap().unwrap()
}

fn empty() -> Archive {
    Archive::in_memory().unwrap()
}

/// Returns blocks of events in account 1, with even ids starting at `2 * first`.
fn request_blocks(first: u16, count: u16, time: u64) -> Vec<DecodedBlock> {
    blocks(1, BlockKind::Requests, (first..first + count).map(|n| event(2 * n, time)).collect())
}

/// Runs every kind of query for these events and returns the results.
pub(super) fn query_results(
    archive: &Archive,
    events: &[Event],
) -> impl PartialEq + core::fmt::Debug + use<> {
    let mut found = Vec::new();
    for event in events.iter().step_by(1 + events.len() / 4) {
        let pairs = [
            (Attribute::ReadOnly, "false".to_owned()),
            (Attribute::Username, event.identity.name.clone()),
            (Attribute::EventName, event.name.clone()),
            (Attribute::EventId, uuid(&event.id)),
        ];
        for part in [1..2, 0..3, 3..4] {
            let attributes = pairs[part].to_vec();
            found.push(search_all(
                archive,
                &Filter { account: event.account, attributes, ..filter() },
                99,
            ));
        }
    }
    let end = archive.last_row().unwrap();
    for (account, after, upto) in [(1, 0, end), (2, end / 3, end / 2), (3, 0, end)] {
        found.push(archive.events(after, upto, (account, 2), usize::MAX).unwrap().0);
    }
    let mut signers = archive.signers(events.iter()).unwrap();
    for event_signers in &mut signers {
        event_signers.sort_by_key(|(node, _)| *node);
    }
    (found, signers)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn index_agrees_with_blocks(
        arrivals in prop::collection::vec(
            (
                1_u64..4,
                0_u16..400,
                prop_oneof![8 => 1_u16..14, 1 => 60_u16..257],
                1_u16..3,
                0_usize..30,
            ),
            1..24,
        ),
    ) {
        let (indexed, unindexed, mut all) = (empty(), empty(), Vec::new());
        for (time, (node, first, length, step, steps)) in (0..).zip(arrivals) {
            let events: Vec<_> = (0..length).map(|n| event(first + n * step, time)).collect();
            all.extend(events.clone());
            for archive in [&indexed, &unindexed] {
                archive.append(&blocks(node, BlockKind::Requests, events.clone()), &[], 9).unwrap();
            }
            for _ in 0..steps {
                indexed.summarize().unwrap();
            }
        }
        while unindexed.expire(u64::MAX / 2, 0).unwrap() {}
        prop_assert_eq!(query_results(&indexed, &all), query_results(&unindexed, &all));
    }
}

#[test]
fn staged_index_survives_restart_and_merges_with_segment() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Archive::open(&dir.path().join("trail"), false).unwrap();
    let attributes = vec![(Attribute::ReadOnly, "false".to_owned())];
    let changes = Filter { attributes, ..filter() };
    // Four of these blocks fill a segment.
    for (block, staged) in (0..).zip([1, 2, 3, 4, 1]) {
        open().append(&request_blocks(15 * block, 15, 7), &[], 9).unwrap();
        assert_eq!(["waiting", "terms"].map(|table| count(&open(), table)), [staged, 0]);
        assert_eq!(count(&open(), "lists") > 0, block == 4);
        assert_eq!(search_all(&open(), &changes, 99).len(), 15 * usize::from(block + 1));
    }
    let term = Attribute::Username.term(1, "user0");
    assert_eq!(count(&open(), &format!("lists WHERE term = {term}")), 2, "two blocks in each");
}

#[test]
fn small_blocks_are_staged_and_merged_within_a_segment() {
    let archive = empty();
    let by_id =
        Filter { attributes: vec![(Attribute::EventId, uuid(&event(0, 0).id))], ..filter() };
    let by_user = Filter { attributes: vec![(Attribute::Username, "user0".into())], ..filter() };
    for block in 0..13 {
        let events = vec![event(0, 2 * block), event(0, 2 * block + 1)];
        archive.append(&blocks(1, BlockKind::Requests, events), &[], 9).unwrap();
        let rows = ["epochs", "waiting", "terms"].map(|table| count(&archive, table));
        assert_eq!(rows, [1, block % 6 + 1, block / 6 * 6]);
        for filter in [&by_id, &by_user] {
            assert_eq!(search_all(&archive, filter, 99).len() as u64, 2 * (block + 1));
        }
    }
}

#[test]
fn failed_merge_changes_nothing() {
    let (failing, intact) = (empty(), empty());
    let events: Vec<_> = (0..128).map(|n| event(2 * n, 7)).collect();
    for archive in [&failing, &intact] {
        archive.append(&request_blocks(0, 64, 7), &[], 9).unwrap();
    }
    let fault = "CREATE TRIGGER fault BEFORE INSERT ON lists WHEN (SELECT count(*) FROM lists) = 3
        BEGIN SELECT raise(FAIL, 'the disk is full'); END";
    failing.writer.lock().execute_batch(fault).unwrap();
    assert!(failing.append(&request_blocks(64, 64, 7), &[], 9).is_err());
    assert_eq!(["waiting", "ids", "lists"].map(|table| count(&failing, table)), [1, 0, 0]);
    assert_eq!(query_results(&failing, &events), query_results(&intact, &events));
    failing.writer.lock().execute_batch("DROP TRIGGER fault").unwrap();
    for archive in [&failing, &intact] {
        assert_eq!(archive.append(&request_blocks(64, 64, 7), &[], 9).unwrap(), [true]);
    }
    assert_eq!(query_results(&failing, &events), query_results(&intact, &events));
}

#[test]
fn sink_skips_blocks_of_other_accounts() {
    let archive = empty();
    for block in 0..3 {
        archive.append(&request_blocks(40 * block, 40, 7), &[], 9).unwrap();
    }
    let wanted = |account| blocks_of_account(&archive, (0, 9), account, 0).unwrap();
    assert_eq!(count(&archive, "waiting"), 1);
    assert_eq!(wanted(1), [(1, true), (2, true), (3, true)]);
    assert_eq!(wanted(2), [(1, false), (2, false), (3, false)]);
}

#[test]
fn staged_rows_and_lists_expire_with_segments() {
    let archive = empty();
    archive.append(&request_blocks(0, 64, 1), &[], 9).unwrap();
    archive.append(&request_blocks(64, 8, 2), &[], 9).unwrap();
    for (from, left) in [(1, [true, true]), (2, [false, true]), (3, [false, false])] {
        while archive.expire(from, 0).unwrap() {}
        assert_eq!(["lists", "waiting"].map(|table| count(&archive, table) > 0), left);
        assert_eq!(archive.events(0, 9, (1, 0), usize::MAX).unwrap().0.len(), 72);
    }
}

#[test]
fn block_with_many_terms_is_not_staged() {
    let archive = empty();
    let wide = |id: u16| {
        let resources = (0..12).map(|n| format!("arn:aws:iam::1:role/{id}-{n}")).collect();
        Event { resources, ..event(2 * id, 7) }
    };
    archive.append(&blocks(1, BlockKind::Requests, (0..8).map(wide).collect()), &[], 9).unwrap();
    assert_eq!(count(&archive, "waiting"), 0);
    let attributes = vec![(Attribute::ResourceName, "3-3".to_owned())];
    assert_eq!(search_all(&archive, &Filter { attributes, ..filter() }, 9).len(), 1);
}

#[test]
fn rebuilds_damaged_staged_row() {
    let events: Vec<_> = (0..128).map(|n| event(2 * n, 7)).collect();
    for damage in [
        "terms = CAST(terms AS TEXT)",
        "terms = NULL",
        "terms = substr(terms, 1, 20)",
        "ids = zeroblob(length(ids))",
        "checksum = -1",
    ] {
        let (damaged, intact) = (empty(), empty());
        // The second block triggers the merge.
        for first in [0, 64] {
            for archive in [&damaged, &intact] {
                archive.append(&request_blocks(first, 64, 7), &[], 9).unwrap();
            }
            run(&damaged.writer.lock(), &format!("UPDATE waiting SET {damage}"), []).unwrap();
            assert_eq!(
                query_results(&damaged, &events),
                query_results(&intact, &events),
                "{damage}"
            );
        }
    }
}

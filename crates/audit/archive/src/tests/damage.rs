//! Damaged index rows never change the result of a query.

use super::{merging::query_results, *};

/// Returns an archive with rows in every index table, and its events. Segments 1 to 3 fill two
/// groups.
fn populated_archive(summary_steps: usize) -> (Archive, Vec<Event>) {
    let (archive, mut all) = (Archive::in_memory().unwrap(), Vec::new());
    for (time, length) in (2..).zip([3, 60, 3, 60, 3, 60, 3, 20]) {
        let first = u16::try_from(all.len()).unwrap();
        let events: Vec<_> = (first..first + length).map(|id| event(id, time)).collect();
        archive.append(&blocks(1, BlockKind::Requests, events.clone()), &[], 9).unwrap();
        all.extend(events);
    }
    for _ in 0..summary_steps {
        if !archive.summarize().unwrap() {
            break;
        }
    }
    (archive, all)
}

/// Applies an `UPDATE`, and compares all queries with those of an intact archive, before and after
/// the summaries are completed.
fn check(summary_steps: usize, updates: impl IntoIterator<Item = String>) {
    let (intact, events) = populated_archive(summary_steps);
    let expected = query_results(&intact, &events);
    assert!(!intact.take_index_damage());
    for update in updates {
        let (damaged, _) = populated_archive(summary_steps);
        assert!(run(&damaged.writer.lock(), &update, []).unwrap() > 0, "{update}");
        assert!(query_results(&damaged, &events) == expected, "{update}");
        assert!(damaged.take_index_damage() && !damaged.take_index_damage(), "{update}");
        while damaged.summarize().unwrap() {}
        assert!(query_results(&damaged, &events) == expected, "summarized after {update}");
    }
}

fn value_damage(table: &str, column: &str) -> [String; 6] {
    [
        format!("{column} = x''"),
        format!("{column} = NULL"),
        format!("{column} = CAST({column} AS TEXT)"),
        format!("{column} = substr({column}, 2)"),
        format!("{column} = zeroblob(length({column}))"),
        "checksum = checksum + 1".to_owned(),
    ]
    .map(|change| format!("UPDATE {table} SET {change}"))
}

#[test]
fn damaged_segment_index_falls_back_to_blocks() {
    for (table, column) in [("terms", "places"), ("lists", "items"), ("ids", "items")] {
        check(0, value_damage(table, column));
    }
}

#[test]
fn damaged_summary_falls_back_to_segment_index() {
    check(usize::MAX, value_damage("summaries", "postings"));
    check(usize::MAX, value_damage("runs", "items"));
}

#[test]
fn damaged_summary_progress_is_not_trusted() {
    let changes = ["x''", "NULL", "x'ffffffffffffff7f'"];
    check(3, changes.map(|value| format!("UPDATE eras SET next_term = {value}")));
}

#[test]
fn checksum_covers_the_key() {
    // Each row stays where queries find it. A row whose key moves it out of range goes unnoticed;
    // see the consequences in ADR 23.
    let copy = |table: &str, column: &str| {
        format!(
            "UPDATE {table} SET ({column}, checksum) = (SELECT {column}, checksum FROM {table})"
        )
    };
    let moved = "UPDATE lists SET first = first - 1".to_owned();
    check(0, [copy("terms", "places"), copy("ids", "items"), moved]);
    check(usize::MAX, [copy("summaries", "postings"), copy("runs", "items")]);
}

#[test]
fn summarizing_drops_only_the_damaged_index() {
    let (archive, _) = populated_archive(0);
    run(&archive.writer.lock(), "UPDATE lists SET items = x'' WHERE epoch = 2", []).unwrap();
    while archive.summarize().unwrap() {}
    let unindexed = rows(&archive.reader(), "SELECT epoch FROM epochs WHERE NOT is_indexed", []);
    assert_eq!(unindexed.ok(), Some(vec![(2,)]));
    let mut segment_filter = summaries::SegmentFilter::default();
    let candidates =
        (1..=3).filter(|segment| segment_filter.may_match(&archive, *segment, &[0]).unwrap());
    assert_eq!(candidates.collect::<Vec<_>>(), [2]);
}

#[test]
fn damage_to_both_index_and_block_fails_queries_but_not_writes() {
    for is_merged in [false, true] {
        let archive = Archive::in_memory().unwrap();
        let calls = |first: u16| {
            blocks(1, BlockKind::Requests, (first..first + 64).map(|n| event(2 * n, 7)).collect())
        };
        archive.append(&calls(0), &[], 9).unwrap();
        let damage = "UPDATE waiting SET terms = NULL; UPDATE bodies SET bytes = x'00'";
        archive.writer.lock().execute_batch(damage).unwrap();
        if is_merged {
            assert_eq!(archive.append(&calls(64), &[], 9).unwrap(), [true]);
        }
        let attributes = vec![(Attribute::EventId, uuid(&event(0, 7).id))];
        let by_id = Filter { attributes, ..filter() };
        assert!(matches!(archive.search(&by_id, None, 9, |_| true), Err(ArchiveError::Damaged(1))));
        assert!(matches!(archive.events(0, 9, (1, 0), 1 << 20), Err(ArchiveError::Damaged(1))));
        assert_eq!(archive.signers([event(0, 7)].iter()).unwrap(), [[]]);
        // The node sets the block aside and fetches it from a peer.
        archive.set_aside(1).unwrap();
        archive.append(&calls(0), &[], 9).unwrap();
        assert_eq!(search_all(&archive, &by_id, 9).len(), 1);
    }
}

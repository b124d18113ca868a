//! Compares the archive with a plain list of events.

use proptest::prelude::*;
use tidegate_audit::{BlockKind, DecodedBlock, Filter, Identity, id_term, uuid};

use super::*;

mod damage;
mod merging;

fn event(id: u16, time: u64) -> Event {
    Event {
        id: id.to_be_bytes().repeat(8).into(),
        time,
        account: 1 + u64::from(id % 2),
        name: format!("Call{}", id % 3),
        identity: Identity { name: format!("user{}", id % 5), ..Identity::default() },
        ..Event::default()
    }
}

fn blocks(node: u64, kind: BlockKind, events: Vec<Event>) -> Vec<DecodedBlock> {
    Block { node, kind: kind.into(), ..Block::default() }.with_events(events)
}

fn filter() -> Filter {
    Filter { account: 1, times: 0..=u64::MAX, attributes: Vec::new(), region: None }
}

fn search_all(archive: &Archive, filter: &Filter, limit: usize) -> Vec<LoggedEvent> {
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let page = archive.search(filter, cursor, limit, |node| node <= 3).unwrap();
        assert!(page.events.len() <= limit && (cursor.is_none() || page.next < cursor));
        found.extend(page.events);
        cursor = page.next;
        if cursor.is_none() {
            return found;
        }
    }
}

#[test]
fn failures_are_found_without_an_index_term() {
    let archive = Archive::in_memory().unwrap();
    // More blocks than one page opens.
    for time in 0..20 {
        let mut events = vec![event(2 * time, time.into())];
        match time {
            1 => events[0].fail("AccessDenied", ""),
            2 => events[0].fail("", "No username found"),
            _ => {}
        }
        archive.append(&blocks(1, BlockKind::Requests, events), &[], 9).unwrap();
    }
    let count = |value: &str| {
        let attributes = vec![(Attribute::Failed, value.to_owned())];
        search_all(&archive, &Filter { attributes, ..filter() }, 9).len()
    };
    assert_eq!((count("true"), count("false")), (2, 18));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn pages_contain_each_match_once_in_order(
        arrivals in prop::collection::vec(
            (0_u64..60, prop::collection::vec((0_u16..90, 0_u64..4), 1..12)),
            1..40,
        ),
        limit in 1_usize..20, attributes in 0_usize..3, from in 0_u64..30, cold in 0_u64..90,
        steps in 0_usize..12,
    ) {
        let (archive, mut expected) = (Archive::in_memory().unwrap(), Vec::new());
        for (start, events) in arrivals {
            let events: Vec<_> =
                events.into_iter().map(|(id, later)| event(id, start + later)).collect();
            expected.extend(events.clone());
            archive.append(&blocks(1, BlockKind::Requests, events), &[], 100).unwrap();
            // Summaries can be missing, partial or complete.
            for _ in 0..steps {
                archive.summarize().unwrap();
            }
        }
        while archive.expire(cold, 0).unwrap() {}
        for target in expected.iter().step_by(7) {
            let attributes = vec![
                (Attribute::EventName, target.name.clone()),
                (Attribute::EventId, uuid(&target.id)),
            ];
            let by_id = Filter { account: target.account, attributes, ..filter() };
            let found = search_all(&archive, &by_id, 9);
            prop_assert!(found.iter().any(|found| found.event == *target));
            let signers = archive.signers([target].into_iter()).unwrap().concat();
            prop_assert!(signers.contains(&(1, BlockKind::Requests)));
        }
        let pairs =
            [(Attribute::EventName, "Call1".to_owned()), (Attribute::Username, "USER4".to_owned())];
        let filter =
            Filter { times: from..=55, attributes: pairs[..attributes].to_vec(), ..filter() };
        expected.retain(|e| e.account == 1 && (from..=55).contains(&e.time));
        expected.retain(|e| {
            (attributes < 1 || e.name == "Call1") && (attributes < 2 || e.identity.name == "user4")
        });
        expected.sort_by_key(|e| core::cmp::Reverse((e.time, e.content_hash())));
        expected.dedup();
        let found: Vec<_> =
            search_all(&archive, &filter, limit).into_iter().map(|found| found.event).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn summaries_skip_segments_and_expire_with_them() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Archive::open(&dir.path().join("trail"), false).unwrap();
    // Each block fills a segment. Ada appears in all of them but is denied only in the fourth.
    for segment in 1..=6 {
        let mut events: Vec<_> =
            (0..64).map(|n| event(128 * segment + 2 * n, segment.into())).collect();
        events[7].identity.name = "ada".into();
        events[if segment == 4 { 7 } else { 8 }].fail("AccessDenied", "");
        open().append(&blocks(1, BlockKind::Requests, events), &[], 9).unwrap();
    }
    let pairs = [
        (Attribute::Username, "ada"),
        (Attribute::ErrorCode, "AccessDenied"),
        (Attribute::ReadOnly, "false"),
    ];
    let terms = pairs.map(|(attribute, value)| attribute.term(1, value));
    let denied =
        Filter { attributes: pairs.map(|(a, value)| (a, value.to_owned())).into(), ..filter() };
    let candidates = |terms: &[i64]| -> Vec<u64> {
        let (archive, mut segment_filter) = (open(), summaries::SegmentFilter::default());
        (1..=6)
            .filter(|segment| segment_filter.may_match(&archive, *segment, terms).unwrap())
            .collect()
    };
    assert_eq!(candidates(&terms), [1, 2, 3, 4, 5, 6]);
    // Reopen the archive after each step, as if the node restarted.
    while open().summarize().unwrap() {
        assert_eq!(search_all(&open(), &denied, 9).len(), 1);
    }
    assert_eq!(candidates(&terms), [4, 6], "the last group is not complete");
    assert_eq!(candidates(&terms[2..]), [1, 2, 3, 4, 5, 6], "the term is too common");
    assert_eq!(candidates(&[0]), [6]);
    let archive = open();
    while archive.expire(5, 0).unwrap() {}
    assert_eq!(
        rows(&archive.reader(), "SELECT DISTINCT era FROM summaries", []).ok(),
        Some(vec![(2,)])
    );
    assert_eq!(search_all(&archive, &denied, 9).len(), 1);
    assert!(!archive.summarize().unwrap());
}

#[test]
fn ids_in_buckets_are_summarized_and_expire() {
    let archive = Archive::in_memory().unwrap();
    for segment in 1..=4 {
        let events = (0..64).map(|n| event(128 * segment + 2 * n, segment.into())).collect();
        archive.append(&blocks(1, BlockKind::Requests, events), &[], 9).unwrap();
    }
    let count = |sql| value::<u64>(&archive.reader(), sql, []).unwrap().unwrap();
    assert_eq!(count("SELECT count(*) FROM lists"), 3 * 16, "a block has 16 other terms");
    while archive.summarize().unwrap() {}
    assert_eq!(count("SELECT sum(length(items)) / 12 FROM runs"), 3 * 64);
    for id in (0..512).step_by(2) {
        let (term, mut segment_filter) =
            (id_term(1, &event(id, 0).id), summaries::SegmentFilter::default());
        let candidates = (1..=3)
            .filter(|segment| segment_filter.may_match(&archive, *segment, &[term]).unwrap());
        assert!(candidates.eq((id >= 128).then_some(u64::from(id / 128))), "id {id}");
    }
    while archive.expire(4, 0).unwrap() {}
    assert_eq!(count("SELECT count(*) FROM waiting"), 1);
    assert_eq!(count("SELECT count(*) FROM ids"), 0);
    assert_eq!(count("SELECT count(*) FROM runs"), 0);
}

#[test]
fn run_lists_every_segment_with_id() {
    let archive = Archive::in_memory().unwrap();
    // Segments 2 and 3 form one group, and two nodes signed the same events.
    for (node, first) in [(1, 128), (2, 0), (3, 0), (4, 256)] {
        let events = (0..64).map(|n| event(first + 2 * n, 7)).collect();
        archive.append(&blocks(node, BlockKind::Requests, events), &[], 9).unwrap();
    }
    while archive.summarize().unwrap() {}
    for id in (0..128).step_by(2) {
        let term = id_term(1, &event(id, 0).id);
        assert_eq!(runs::segments_with(&archive.reader(), 1, term).unwrap(), 0b11);
    }
}

#[test]
fn summary_drops_terms_of_trimmed_failures() {
    let archive = Archive::in_memory().unwrap();
    let summarized = |id| {
        let term = Attribute::EventId.term(1, &uuid(&event(id, 0).id));
        value::<u64>(&archive.reader(), "SELECT era FROM summaries WHERE term = ?", [term]).unwrap()
    };
    for minute in 0..4 {
        while archive.summarize().unwrap() {}
        assert_eq!(summarized(0), (minute > 1).then_some(0));
        let events = (0..64).map(|n| event(128 * minute + 2 * n, minute.into())).collect();
        archive.append(&blocks(1, BlockKind::AuthenticationFailures, events), &[], 9).unwrap();
    }
    assert_eq!(summarized(0), None);
}

#[test]
fn trimming_failures_keeps_real_events_in_summary() {
    let archive = Archive::in_memory().unwrap();
    let append = |kind, first: u16, time| {
        let events = (0..64).map(|n| event(first + 2 * n, time)).collect();
        archive.append(&blocks(1, kind, events), &[], 9).unwrap();
    };
    append(BlockKind::Requests, 128, 9);
    // One group has a forged block whose index is dropped, and a real block with the same ids.
    append(BlockKind::AuthenticationFailures, 0, 1);
    append(BlockKind::Requests, 0, 9);
    append(BlockKind::Requests, 256, 9);
    while archive.expire(5, 0).unwrap() {}
    while archive.summarize().unwrap() {}
    for minute in 3..6 {
        append(BlockKind::AuthenticationFailures, 128 * minute, 9);
    }
    let attributes = vec![(Attribute::EventId, uuid(&event(0, 9).id))];
    assert_eq!(search_all(&archive, &Filter { attributes, ..filter() }, 9).len(), 1);
}

#[test]
fn node_cannot_hide_event_by_reusing_id() {
    let archive = Archive::in_memory().unwrap();
    let signers = |node, kind, event| {
        archive.append(&blocks(node, kind, vec![event]), &[], 9).unwrap();
        search_all(&archive, &filter(), 1).iter().map(|found| found.node).collect::<BTreeSet<_>>()
    };
    assert_eq!(signers(5, BlockKind::Requests, event(0, 7)), [5].into());
    assert_eq!(signers(2, BlockKind::Recovered, event(0, 7)), [2].into());
    assert_eq!(signers(1, BlockKind::Requests, event(0, 7)), [1].into());
    assert_eq!(
        signers(4, BlockKind::Requests, Event { name: "Harmless".into(), ..event(0, 7) }),
        [1, 4].into()
    );
    let event_signers = archive.signers([event(0, 7), event(2, 7)].iter()).unwrap();
    assert!(event_signers[0].contains(&(2, BlockKind::Recovered)) && event_signers[1].is_empty());
}

#[test]
fn finds_signers_in_segments_open_at_event_time() {
    const HOUR: u64 = 3_600_000;
    let dir = tempfile::tempdir().unwrap();
    let open = || Archive::open(&dir.path().join("trail"), false).unwrap();
    let events: Vec<_> = (0..64).map(|id| event(id, 3 * HOUR)).collect();
    // Each block fills a segment. The first block claims events from the future.
    for node in 1..=4 {
        let now = [HOUR, 2 * HOUR, 3 * HOUR, 99 * HOUR][usize::try_from(node - 1).unwrap()];
        open().append(&blocks(node, BlockKind::Requests, events.clone()), &[], now).unwrap();
    }
    let mut expected = vec![[2, 3, 4].map(|node| (node, BlockKind::Requests)).to_vec(); 64];
    expected.push(Vec::new());
    assert_eq!(open().signers(events.iter().chain([&event(64, 3 * HOUR)])).unwrap(), expected);
    assert_eq!(
        value(&open().reader(), "SELECT count(DISTINCT row) FROM ids", []).unwrap(),
        Some(3),
        "the last block is still staged"
    );
}

#[test]
fn only_serving_nodes_event_clears_outbox_entry() {
    let archive = Archive::in_memory().unwrap();
    let clears = |(node, kind, event)| {
        archive.append(&blocks(node, kind, vec![event]), &[], 0).unwrap();
        let mut open = vec![(1, id_term(1, &[0; 16]))];
        archive.drop_just_stored(&mut open, |call| *call);
        open.is_empty()
    };
    let stored = [
        (2, BlockKind::Requests, event(0, 7)),
        (1, BlockKind::Recovered, event(0, 7)),
        (1, BlockKind::Requests, Event { account: 2, ..event(0, 7) }),
        (1, BlockKind::Requests, event(0, 7)),
    ];
    assert_eq!(stored.map(clears), [false, false, false, true]);
}

#[test]
fn failure_blocks_evict_only_failure_blocks() {
    let archive = Archive::in_memory().unwrap();
    for time in 0..9 {
        let kind = if time == 0 { BlockKind::Requests } else { BlockKind::AuthenticationFailures };
        archive.append(&blocks(1, kind, vec![event(0, time)]), &[], 9).unwrap();
    }
    assert_eq!(
        search_all(&archive, &filter(), 9).iter().map(|f| f.event.time).collect::<Vec<_>>(),
        [8, 7, 6, 0]
    );
    let sql = "SELECT count(*) FROM (SELECT row FROM terms UNION SELECT row FROM waiting)";
    let indexed = value(&archive.reader(), sql, []).unwrap();
    assert_eq!(indexed, Some(write::FAILURE_BLOCKS_MAX + 1));
}

#[test]
fn retains_blocks_until_expiry_and_detects_corruption() {
    const DAY: u64 = 86_400_000;
    let dir = tempfile::tempdir().unwrap();
    let open = || Archive::open(&dir.path().join("trail"), false).unwrap();
    for (time, now) in [(DAY, DAY), (9_000 * DAY, 2 * DAY), (9 * DAY, 9 * DAY)] {
        let blocks = blocks(1, BlockKind::Requests, vec![event(0, time)]);
        assert_eq!(open().append(&blocks, &[], now).unwrap(), [true]);
        assert_eq!(open().append(&blocks, &[], now).unwrap(), [false]);
    }
    let archive = open();
    let names = archive.block_ids_after(0, b"", 0, 9).unwrap();
    assert_eq!(archive.block_ids_after(2, &names[1].1, 0, 9).unwrap(), names[2..]);
    assert_eq!(
        archive.block_ids_after(2, &names[0].1, 0, 9).unwrap(),
        names,
        "the file was replaced"
    );
    while archive.expire(5 * DAY, 5 * DAY).unwrap() {}
    assert_eq!(archive.events(0, 9, (1, 0), 1 << 20).unwrap().0.len(), 1);
    let other = blocks(1, BlockKind::Requests, vec![event(2, 9 * DAY)]).remove(0).block;
    run(&archive.writer.lock(), "UPDATE bodies SET bytes = ?", [other.encode_to_vec()]).unwrap();
    assert!(matches!(archive.search(&filter(), None, 9, |_| true), Err(ArchiveError::Damaged(3))));
    archive.set_aside(3).unwrap();
    archive.append(&blocks(1, BlockKind::Requests, vec![event(0, 9 * DAY)]), &[], 9 * DAY).unwrap();
    assert_eq!(search_all(&archive, &filter(), 9).len(), 1);
}

#[test]
fn wide_time_ranges_do_not_break_search() {
    let archive = Archive::in_memory().unwrap();
    archive.append(&blocks(1, BlockKind::Requests, vec![event(0, 7)]), &[], 9).unwrap();
    for id in 0..200 {
        archive
            .append(&blocks(5, BlockKind::Requests, vec![event(id, 0), event(id, 1 << 50)]), &[], 9)
            .unwrap();
    }
    assert_eq!(search_all(&archive, &Filter { times: 5..=9, ..filter() }, 9).len(), 1);
    let page = archive.search(&Filter { times: 5..=9, ..filter() }, None, 9, |_| true).unwrap();
    assert!(page.is_truncated, "the skipped blocks could have had matches");
}

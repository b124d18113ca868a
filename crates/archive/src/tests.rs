//! The archive beside a plain list of events.

use proptest::prelude::*;
use tidegate_audit::{Filter, Identity, Kind, Opened, id_term, uuid};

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

fn blocks(node: u64, kind: Kind, events: Vec<Event>) -> Vec<Opened> {
    Block { node, kind: kind.into(), ..Block::default() }.filled(events)
}

fn filter() -> Filter {
    Filter { account: 1, times: 0..=u64::MAX, attributes: Vec::new() }
}

fn all(archive: &Archive, filter: &Filter, limit: usize) -> Vec<Found> {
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

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn pages_hold_each_match_once_and_in_order(
        arrivals in prop::collection::vec((0_u64..60, prop::collection::vec((0_u16..90, 0_u64..4), 1..12)), 1..40),
        limit in 1_usize..20, attributes in 0_usize..3, from in 0_u64..30, cold in 0_u64..90,
        steps in 0_usize..12,
    ) {
        let (archive, mut expected) = (Archive::in_memory().unwrap(), Vec::new());
        for (start, events) in arrivals {
            let events: Vec<_> = events.into_iter().map(|(id, later)| event(id, start + later)).collect();
            expected.extend(events.clone());
            archive.append(&blocks(1, Kind::Calls, events), &[], 100).unwrap();
            // Summaries are missing, half made or whole.
            for _ in 0..steps {
                archive.summarize().unwrap();
            }
        }
        while archive.expire(cold, 0).unwrap() {}
        for wanted in expected.iter().step_by(7) {
            let attributes = vec![(Attribute::EventName, wanted.name.clone()), (Attribute::EventId, uuid(&wanted.id))];
            let found = all(&archive, &Filter { account: wanted.account, attributes, ..filter() }, 9);
            prop_assert!(found.iter().any(|found| found.event == *wanted));
            let signers = archive.signers([wanted].into_iter()).unwrap().concat();
            prop_assert!(signers.contains(&(1, Kind::Calls)));
        }
        let named = [(Attribute::EventName, "Call1".to_owned()), (Attribute::Username, "USER4".to_owned())];
        let filter = Filter { times: from..=55, attributes: named[..attributes].to_vec(), ..filter() };
        expected.retain(|e| e.account == 1 && (from..=55).contains(&e.time));
        expected.retain(|e| (attributes < 1 || e.name == "Call1") && (attributes < 2 || e.identity.name == "user4"));
        expected.sort_by_key(|e| core::cmp::Reverse((e.time, e.essence())));
        expected.dedup();
        let found: Vec<_> = all(&archive, &filter, limit).into_iter().map(|found| found.event).collect();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn summaries_pass_over_epochs_without_a_match_and_expire_with_them() {
    let folder = tempfile::tempdir().unwrap();
    let open = || Archive::open(&folder.path().join("trail"), false).unwrap();
    // Each block fills an epoch. Ada calls in all of them, and is denied in the fourth alone.
    for epoch in 1..=6 {
        let mut events: Vec<_> =
            (0..64).map(|n| event(128 * epoch + 2 * n, epoch.into())).collect();
        events[7].identity.name = "ada".into();
        events[if epoch == 4 { 7 } else { 8 }].fail("AccessDenied", "");
        open().append(&blocks(1, Kind::Calls, events), &[], 9).unwrap();
    }
    let named = [
        (Attribute::Username, "ada"),
        (Attribute::ErrorCode, "AccessDenied"),
        (Attribute::ReadOnly, "false"),
    ];
    let terms = named.map(|(attribute, value)| attribute.term(1, value));
    let denied =
        Filter { attributes: named.map(|(a, value)| (a, value.to_owned())).into(), ..filter() };
    let opened = |terms: &[i64]| -> Vec<u64> {
        let (archive, mut sieve) = (open(), eras::Sieve::default());
        (1..=6).filter(|epoch| sieve.passes(&archive, *epoch, terms).unwrap()).collect()
    };
    assert_eq!(opened(&terms), [1, 2, 3, 4, 5, 6]);
    // The node starts anew behind each step.
    while open().summarize().unwrap() {
        assert_eq!(all(&open(), &denied, 9).len(), 1);
    }
    assert_eq!(opened(&terms), [4, 6], "the last era is not over");
    assert_eq!(opened(&terms[2..]), [1, 2, 3, 4, 5, 6], "the term is too common");
    assert_eq!(opened(&[0]), [6]);
    let archive = open();
    while archive.expire(5, 0).unwrap() {}
    assert_eq!(
        rows(&archive.reader(), "SELECT DISTINCT era FROM summaries", []).ok(),
        Some(vec![(2,)])
    );
    assert_eq!(all(&archive, &denied, 9).len(), 1);
    assert!(!archive.summarize().unwrap());
}

#[test]
fn ids_in_buckets_are_summarized_and_expire() {
    let archive = Archive::in_memory().unwrap();
    for epoch in 1..=4 {
        let events = (0..64).map(|n| event(128 * epoch + 2 * n, epoch.into())).collect();
        archive.append(&blocks(1, Kind::Calls, events), &[], 9).unwrap();
    }
    let count = |sql| value::<u64>(&archive.reader(), sql, []).unwrap().unwrap();
    assert_eq!(count("SELECT count(*) FROM lists"), 3 * 16, "a block has 16 other terms");
    while archive.summarize().unwrap() {}
    assert_eq!(count("SELECT sum(length(items)) / 12 FROM runs"), 3 * 64);
    for id in (0..512).step_by(2) {
        let (term, mut sieve) = (id_term(1, &event(id, 0).id), eras::Sieve::default());
        let opened = (1..=3).filter(|epoch| sieve.passes(&archive, *epoch, &[term]).unwrap());
        assert!(opened.eq((id >= 128).then_some(u64::from(id / 128))), "id {id}");
    }
    while archive.expire(4, 0).unwrap() {}
    assert_eq!(count("SELECT count(*) FROM waiting"), 1);
    assert_eq!(count("SELECT count(*) FROM ids"), 0);
    assert_eq!(count("SELECT count(*) FROM runs"), 0);
}

#[test]
fn a_run_names_each_epoch_that_has_an_id() {
    let archive = Archive::in_memory().unwrap();
    // Epochs 2 and 3 are one era, and two nodes have signed the same events.
    for (node, first) in [(1, 128), (2, 0), (3, 0), (4, 256)] {
        let events = (0..64).map(|n| event(first + 2 * n, 7)).collect();
        archive.append(&blocks(node, Kind::Calls, events), &[], 9).unwrap();
    }
    while archive.summarize().unwrap() {}
    for id in (0..128).step_by(2) {
        let term = id_term(1, &event(id, 0).id);
        assert_eq!(runs::epochs_with(&archive.reader(), 1, term).unwrap(), 0b11);
    }
}

#[test]
fn a_summary_lets_the_terms_of_strangers_go() {
    let archive = Archive::in_memory().unwrap();
    let summarized = |id| {
        let term = Attribute::EventId.term(1, &uuid(&event(id, 0).id));
        value::<u64>(&archive.reader(), "SELECT era FROM summaries WHERE term = ?", [term]).unwrap()
    };
    for minute in 0..4 {
        while archive.summarize().unwrap() {}
        assert_eq!(summarized(0), (minute > 1).then_some(0));
        let events = (0..64).map(|n| event(128 * minute + 2 * n, minute.into())).collect();
        archive.append(&blocks(1, Kind::Strangers, events), &[], 9).unwrap();
    }
    assert_eq!(summarized(0), None);
}

#[test]
fn a_stranger_takes_no_real_event_out_of_a_summary() {
    let archive = Archive::in_memory().unwrap();
    let append = |kind, first: u16, time| {
        let events = (0..64).map(|n| event(first + 2 * n, time)).collect();
        archive.append(&blocks(1, kind, events), &[], 9).unwrap();
    };
    append(Kind::Calls, 128, 9);
    // One era has a forged block that leaves the index, and the real one with the same ids.
    append(Kind::Strangers, 0, 1);
    append(Kind::Calls, 0, 9);
    append(Kind::Calls, 256, 9);
    while archive.expire(5, 0).unwrap() {}
    while archive.summarize().unwrap() {}
    for minute in 3..6 {
        append(Kind::Strangers, 128 * minute, 9);
    }
    let attributes = vec![(Attribute::EventId, uuid(&event(0, 9).id))];
    assert_eq!(all(&archive, &Filter { attributes, ..filter() }, 9).len(), 1);
}

#[test]
fn no_node_hides_anothers_event_under_its_id() {
    let archive = Archive::in_memory().unwrap();
    let signers = |node, kind, event| {
        archive.append(&blocks(node, kind, vec![event]), &[], 9).unwrap();
        all(&archive, &filter(), 1).iter().map(|found| found.node).collect::<BTreeSet<_>>()
    };
    assert_eq!(signers(5, Kind::Calls, event(0, 7)), [5].into());
    assert_eq!(signers(2, Kind::Recovered, event(0, 7)), [2].into());
    assert_eq!(signers(1, Kind::Calls, event(0, 7)), [1].into());
    assert_eq!(
        signers(4, Kind::Calls, Event { name: "Harmless".into(), ..event(0, 7) }),
        [1, 4].into()
    );
    let known = archive.signers([event(0, 7), event(2, 7)].iter()).unwrap();
    assert!(known[0].contains(&(2, Kind::Recovered)) && known[1].is_empty());
}

#[test]
fn signers_are_found_in_all_epochs_that_were_not_over_before_the_event() {
    const HOUR: u64 = 3_600_000;
    let folder = tempfile::tempdir().unwrap();
    let open = || Archive::open(&folder.path().join("trail"), false).unwrap();
    let events: Vec<_> = (0..64).map(|id| event(id, 3 * HOUR)).collect();
    // Each block fills an epoch. The first one claims events of the future.
    for node in 1..=4 {
        let now = [HOUR, 2 * HOUR, 3 * HOUR, 99 * HOUR][usize::try_from(node - 1).unwrap()];
        open().append(&blocks(node, Kind::Calls, events.clone()), &[], now).unwrap();
    }
    let mut expected = vec![[2, 3, 4].map(|node| (node, Kind::Calls)).to_vec(); 64];
    expected.push(Vec::new());
    assert_eq!(open().signers(events.iter().chain([&event(64, 3 * HOUR)])).unwrap(), expected);
    assert_eq!(
        value(&open().reader(), "SELECT count(DISTINCT row) FROM ids", []).unwrap(),
        Some(3),
        "the last block still waits for its merge"
    );
}

#[test]
fn only_the_called_nodes_own_call_settles_a_pending_event() {
    let archive = Archive::in_memory().unwrap();
    let settles = |(node, kind, event)| {
        archive.append(&blocks(node, kind, vec![event]), &[], 0).unwrap();
        let mut open = vec![(1, id_term(1, &[0; 16]))];
        archive.drop_just_stored(&mut open, |call| *call);
        open.is_empty()
    };
    let stored = [
        (2, Kind::Calls, event(0, 7)),
        (1, Kind::Recovered, event(0, 7)),
        (1, Kind::Calls, Event { account: 2, ..event(0, 7) }),
        (1, Kind::Calls, event(0, 7)),
    ];
    assert_eq!(stored.map(settles), [false, false, false, true]);
}

#[test]
fn strangers_push_out_only_strangers() {
    let archive = Archive::in_memory().unwrap();
    for time in 0..9 {
        let kind = if time == 0 { Kind::Calls } else { Kind::Strangers };
        archive.append(&blocks(1, kind, vec![event(0, time)]), &[], 9).unwrap();
    }
    assert_eq!(
        all(&archive, &filter(), 9).iter().map(|f| f.event.time).collect::<Vec<_>>(),
        [8, 7, 6, 0]
    );
    let indexed = value(&archive.reader(), "SELECT count(DISTINCT row) FROM terms", []).unwrap();
    assert_eq!(indexed, Some(write::STRANGERS_MAX + 1));
}

#[test]
fn a_file_keeps_blocks_until_they_expire_and_notices_a_change() {
    const DAY: u64 = 86_400_000;
    let folder = tempfile::tempdir().unwrap();
    let open = || Archive::open(&folder.path().join("trail"), false).unwrap();
    for (time, now) in [(DAY, DAY), (9_000 * DAY, 2 * DAY), (9 * DAY, 9 * DAY)] {
        let blocks = blocks(1, Kind::Calls, vec![event(0, time)]);
        assert_eq!(open().append(&blocks, &[], now).unwrap(), [true]);
        assert_eq!(open().append(&blocks, &[], now).unwrap(), [false]);
    }
    let archive = open();
    let names = archive.names_after(0, b"", 9).unwrap();
    assert_eq!(archive.names_after(2, &names[1].1, 9).unwrap(), names[2..]);
    assert_eq!(archive.names_after(2, &names[0].1, 9).unwrap(), names, "the file was replaced");
    while archive.expire(5 * DAY, 5 * DAY).unwrap() {}
    assert_eq!(archive.events(0, 9, (1, 0), 1 << 20).unwrap().0.len(), 1);
    let other = blocks(1, Kind::Calls, vec![event(2, 9 * DAY)]).remove(0).block;
    run(&archive.writer.lock(), "UPDATE bodies SET bytes = ?", [other.encode_to_vec()]).unwrap();
    assert!(matches!(archive.search(&filter(), None, 9, |_| true), Err(ArchiveError::Damaged(3))));
    archive.set_aside(3).unwrap();
    archive.append(&blocks(1, Kind::Calls, vec![event(0, 9 * DAY)]), &[], 9 * DAY).unwrap();
    assert_eq!(all(&archive, &filter(), 9).len(), 1);
}

#[test]
fn a_replicas_wide_blocks_break_no_search() {
    let archive = Archive::in_memory().unwrap();
    archive.append(&blocks(1, Kind::Calls, vec![event(0, 7)]), &[], 9).unwrap();
    for id in 0..200 {
        archive
            .append(&blocks(5, Kind::Calls, vec![event(id, 0), event(id, 1 << 50)]), &[], 9)
            .unwrap();
    }
    assert_eq!(all(&archive, &Filter { times: 5..=9, ..filter() }, 9).len(), 1);
}

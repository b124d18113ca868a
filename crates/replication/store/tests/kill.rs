//! Kills a writing process and checks that synced data survives and nothing is partially written.
#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used, reason = "a test")]

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    sync::Arc,
};

use bytes::Bytes;
use tidegate_replica::{Clock, Dot, GroupId, Origin, Record, Stamp};
use tidegate_store::{Committer, NodeStore, SledEngine, SledOptions};

const FOLDER: &str = "TIDEGATE_TEST_KILL_FOLDER";
const ORIGIN: Origin = Origin::Group { group: GroupId(1), generation: 0 };
/// Number of keys, which are overwritten repeatedly.
const KEYS: u64 = 50;

fn open(dir: &std::path::Path) -> NodeStore {
    let engine = Arc::new(
        SledEngine::open(dir, SledOptions { cache_bytes: 4 << 20, ..SledOptions::default() })
            .unwrap(),
    );
    NodeStore::open(engine.clone(), Committer::threaded(engine).unwrap()).unwrap()
}

/// Writes until the process is killed, and prints the position after each sync.
fn write_until_killed(dir: &std::path::Path) {
    let store = open(dir);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        let from = store.clock().unwrap().get(ORIGIN);
        for sequence in from + 1..u64::MAX {
            let dot = Dot { origin: ORIGIN, sequence };
            let stamp = Stamp { epoch: 0, revision: sequence };
            let value = Bytes::from(format!("{sequence:0>200}"));
            let key = |n: u64| Bytes::from(format!("k{n}"));
            let records: Vec<Record> = [sequence % KEYS, (sequence * 7 + 1) % KEYS]
                .map(|n| Record { key: key(n), value: Some(value.clone()), stamp, dot })
                .into();
            let (batch, _) =
                store.merge(&records, &Clock::from_iter([(ORIGIN, sequence)]), None).unwrap();
            store.engine().apply(&batch).unwrap();
            if sequence % 3 == 0 {
                store.committer().sync().await.unwrap();
                println!("synced {sequence}");
            }
        }
    });
}

#[test]
fn a_killed_process_loses_nothing_that_was_synced() {
    // The test runs itself in a child process, with `FOLDER` set, as the writer.
    if let Some(dir) = std::env::var_os(FOLDER) {
        return write_until_killed(dir.as_ref());
    }
    let dir = tempfile::tempdir().unwrap();
    let mut synced = 0;
    for round in 1..=4u64 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["a_killed_process", "--nocapture", "--test-threads=1"])
            .env(FOLDER, dir.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // Keep the pipe open, so that the child dies from the signal and not from a failed write.
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let target = synced + 40 * round;
        for line in lines.by_ref() {
            let line = line.unwrap();
            // The test harness prints the test name before the first line.
            if let Some(n) = line.rsplit_once("synced ").and_then(|(_, n)| n.parse().ok()) {
                synced = n;
            }
            if synced >= target {
                break;
            }
        }
        child.kill().unwrap();
        child.wait().unwrap();

        let store = open(dir.path());
        let position = store.clock().unwrap().get(ORIGIN);
        assert!(position >= synced, "round {round}: synced {synced}, but recovered {position}");
        // The store must contain exactly the newest write of each key up to the recovered position.
        let mut expected = std::collections::BTreeMap::new();
        for sequence in 1..=position {
            for n in [sequence % KEYS, (sequence * 7 + 1) % KEYS] {
                expected.insert(Bytes::from(format!("k{n}")), sequence);
            }
        }
        let mut found = std::collections::BTreeMap::new();
        store.for_each_record(|r| found.extend([(r.key, r.dot.sequence)])).unwrap();
        assert_eq!(found, expected, "round {round}");
    }
    assert!(synced >= 160);
}

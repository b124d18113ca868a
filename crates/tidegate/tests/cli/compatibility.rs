//! This build opens the files that each release wrote. See `tests/compatibility/README.md`.

#![expect(clippy::indexing_slicing, reason = "test helpers fail by panicking")]

mod fixture;
mod node;
mod records;

use std::{collections::BTreeMap, fs};

use prost::{Message, bytes::Bytes};
use serde_json::{Value, json};
use tidegate_archive::Archive;
use tidegate_audit::files::DigestFile;
use tidegate_authn::{Secret, payload_hash, verify_password};
use tidegate_cluster::{Storage, read_keys, state_machine::AnyGroupState};
use tidegate_model::{Envelope, ResourceKind, resource::ResourceBody};
use tidegate_replica::GroupId;
use tidegate_store::{NodeStore, Tree, decode_row};

use self::fixture::{ACCOUNT, Fixture, files, read_gzip, release_dir};

/// Each release, with the checksum of its `cluster` directory. Never change an existing entry.
const RELEASES: &[(&str, &str)] = &[
    ("0.1", "e477e75c9c8c8ec4ec4d2f00464f8f0d1b8db4b3c607cf130f442085c7d0daae"),
    ("0.2", "3886224d959abda73fdc2e6bf5d7017782f8ec54c10d40f6159db34f9bf7be35"),
];

fn fixtures() -> impl Iterator<Item = Fixture> {
    RELEASES.iter().map(|(release, _)| Fixture::copy(release))
}

#[test]
fn fixtures_are_never_regenerated() {
    for (release, checksum) in RELEASES {
        let root = release_dir(release).join("cluster");
        let lines = files(&root).into_iter().map(|name| {
            format!("{}  {name}\n", payload_hash(&fs::read(root.join(&name)).unwrap()))
        });
        assert_eq!(
            payload_hash(lines.collect::<Vec<_>>().concat().as_bytes()),
            *checksum,
            "the files of {release} changed; restore them, and migrate the old format instead"
        );
    }
}

#[tokio::test]
async fn every_record_kind_is_in_a_fixture() {
    let mut missing = records::required_kinds();
    for fixture in fixtures() {
        for record in records::read(&fixture.open().await.store) {
            if record.value.is_some() {
                missing.remove(&records::describe(&record).0);
            }
        }
    }
    assert!(
        missing.is_empty(),
        "no fixture has these kinds: {missing:?}. Create them in \
         tests/compatibility/write_fixture.py, and list them in UNRELEASED until the next release"
    );
}

#[tokio::test]
async fn records_keep_their_values() {
    for fixture in fixtures() {
        let storage = fixture.open().await;
        records::check(fixture.release, &storage.store);
        check_secrets(&fixture, &storage);
    }
}

fn check_secrets(fixture: &Fixture, storage: &Storage) {
    let keys = read_keys(&storage.config).unwrap();
    let account = storage.view.account(ACCOUNT.parse().unwrap()).unwrap();
    let secrets: BTreeMap<_, _> = account
        .sealed_secrets()
        .map(|secret| (secret.id, keys.open_secret(&secret.owner, secret.sealed).unwrap()))
        .collect();
    assert_eq!(secrets["imported-key"], b"a-throwaway-imported-secret");
    assert_eq!(hex::encode(&secrets["phone"]), fixture.expected["mfa_seed"]);
    assert!(String::from_utf8_lossy(&secrets["hook"]).contains("throwaway"));

    let hash = account.resources(ResourceKind::LoginProfile).find_map(|r| match &r.value.body {
        Some(ResourceBody::LoginProfile(login)) => Some(login.hash.as_str()),
        _ => None,
    });
    let verify = |text: &str| verify_password(&Secret::new(text.to_owned()), hash.unwrap());
    verify(fixture.expected["password"].as_str().unwrap()).unwrap();
    verify("another password").unwrap_err();
}

/// The fields of a Raft log row that determine the state.
#[derive(Message)]
struct LogRow {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    commands: Vec<Bytes>,
    #[prost(uint64, tag = "3")]
    time: u64,
}

/// Voters that run different builds must derive the same state from the same log.
#[tokio::test]
async fn raft_logs_replay_to_the_stored_records() {
    for fixture in fixtures() {
        let Storage { store, view, .. } = fixture.open().await;
        let mut replayed = BTreeMap::new();
        for group in view.directory.placements().map(|placement| GroupId(placement.group)) {
            let (mut state, mut position, mut time) = (AnyGroupState::new(group), 1, 0);
            let prefix = NodeStore::group_key(group, &[]);
            for (_, row) in store.pages(Tree::Log, &prefix).flat_map(Result::unwrap) {
                let row: LogRow = decode_row(&row).unwrap();
                time = row.time.max(time);
                position += u64::from(row.commands.is_empty());
                for command in row.commands {
                    let envelope: Envelope = records::decode(&command);
                    let output = match &mut state {
                        AnyGroupState::Directory(state) => state.apply(position, time, &envelope),
                        AnyGroupState::Accounts(state) => state.apply(position, time, &envelope),
                    };
                    replayed.extend(output.records.into_iter().map(|r| (r.key.clone(), r)));
                    position += 1;
                }
            }
        }
        for record in records::read(&store) {
            if record.dot.origin.group().is_some() {
                assert_eq!(replayed.remove(&record.key), Some(record));
            }
        }
        // The crash can leave the last change in the log only.
        let others: Vec<_> = replayed.keys().filter(|k| !k.ends_with(b"after-backup")).collect();
        assert!(others.is_empty(), "the release did not write {others:?}");
    }
}

#[tokio::test]
async fn audit_signatures_and_digest_chain_verify() {
    for fixture in fixtures() {
        let Storage { config, view, .. } = fixture.open().await;
        let key = view.directory.signing_keys_of(1).next().unwrap();
        let archive = Archive::open(&config.data.join("trail.sqlite"), false).unwrap();
        let (mut row, last) = (0, archive.last_row().unwrap());
        let mut events = 0;
        while row < last {
            let (blocks, reached) = archive.blocks((row, last), 0, usize::MAX).unwrap();
            for block in blocks {
                assert!(block.is_signed_by(&key.public, view.cluster_id()));
                events += block.open().unwrap().contents.events.len();
            }
            row = reached;
        }
        assert!(events >= 100, "only {events} events");
        check_digest_chain(&fixture, &archive.public_keys().unwrap()[0].0);
    }
}

/// Checks the sink's files. `tidegate audit verify` would compare them with the system's clock.
fn check_digest_chain(fixture: &Fixture, public_key: &[u8]) {
    let (sink, prefix) = (fixture.path("sink"), format!("AWSLogs/{ACCOUNT}/CloudTrail-Digest/"));
    let (mut hashes, mut log_files) = (Vec::new(), 0);
    for name in files(&sink).iter().filter(|name| name.starts_with(&prefix)) {
        let Some(path) = name.strip_suffix(".signature") else { continue };
        let signature = fs::read_to_string(sink.join(name)).unwrap();
        let text = read_gzip(&sink.join(path));
        let digest: DigestFile = serde_json::from_slice(&text).unwrap();
        assert!(digest.is_signed_by(public_key, path, &text, &signature), "{path}");
        assert_eq!(digest.previous_digest_hash_value.as_ref(), hashes.last());
        hashes.push(payload_hash(&text));
        for file in digest.log_files {
            assert_eq!(payload_hash(&read_gzip(&sink.join(file.s3_object))), file.hash_value);
            log_files += 1;
        }
    }
    assert!(hashes.len() > 1 && log_files > 0);
}

/// Asserts that `actual` has every value of `expected`. Paths may have become absolute.
fn assert_includes(actual: &Value, expected: &Value, root: &str) {
    match expected {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_includes(&actual[name], value, root);
            }
        }
        Value::Array(items) => {
            assert_eq!(actual.as_array().map(Vec::len), Some(items.len()), "{expected}");
            for (index, item) in items.iter().enumerate() {
                assert_includes(&actual[index], item, root);
            }
        }
        _ => assert_eq!(actual.to_string().replace(root, ""), expected.to_string()),
    }
}

#[test]
fn settings_keep_their_values() {
    for fixture in fixtures() {
        // Since 0.2, a profile also has the members that it learned from the cluster.
        if fixture.release != "0.1" {
            let endpoints = json!(fixture.profile())["endpoints"].take();
            assert_eq!(endpoints[1]["node"], "n3", "{endpoints}");
            assert_eq!(endpoints[1]["untrusted"], true, "{endpoints}");
            fs::remove_file(fixture.path("admin/profile.toml.members")).unwrap();
        }
        for (directory, file, parsed) in [
            ("n1/", "node.toml", json!(fixture.config())),
            ("admin/", "profile.toml", json!(fixture.profile())),
        ] {
            let root = fixture.path(directory);
            let written = toml::from_str(&fs::read_to_string(root.join(file)).unwrap()).unwrap();
            assert_includes(&parsed, &written, root.to_str().unwrap());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_serves_the_data_directory() {
    for fixture in fixtures() {
        node::check(&fixture, false).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_serves_the_restored_backup() {
    for fixture in fixtures() {
        fixture.restore();
        node::check(&fixture, true).await;
    }
}

#[tokio::test]
async fn backup_has_the_records_of_the_data_directory() {
    // A restore rewrites these kinds, and drops tombstones, sessions and node-local records.
    const REWRITTEN: [&str; 7] = [
        "Cluster",
        "Node",
        "Departed",
        "SigningKey",
        "Placement",
        "AccountPlacement",
        "Registration",
    ];
    for (original, fixture) in fixtures().zip(fixtures()) {
        let summary = fixture.run("backup verify backup --cluster-key safe/cluster.key");
        assert_eq!((&summary["accounts"], &summary["users"]), (&json!(3), &json!(3)));

        fixture.restore();
        let (old, new) = (original.open().await, fixture.open().await);
        assert_eq!(new.view.directory.cluster().unwrap().restored_from, old.view.cluster_id());
        for record in records::read(&old.store) {
            let (kind, text) = records::describe(&record);
            let is_dropped = ["SignInSession", "Roster"].contains(&kind.as_str())
                || record.dot.origin.group().is_none()
                || record.key.ends_with(b"after-backup");
            let restored = new.store.record(&record.key).unwrap().and_then(|found| found.value);
            if !REWRITTEN.contains(&kind.as_str()) {
                assert_eq!(restored, record.value.filter(|_| !is_dropped), "{text}");
            }
        }
        check_secrets(&fixture, &new);
    }
}

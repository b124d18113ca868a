//! Tests which rosters a node accepts, and how long it uses them.

use std::sync::Arc;

use tidegate_authn::NodeKey;
use tidegate_model::record::SigningKey;
use tidegate_net::platform::TokioPlatform;
use tidegate_proto::membership::v1::PlannedGroup;
use tidegate_store::{Committer, Engine, MemoryEngine, NodeStore};

use super::*;
use crate::views::Views;

/// The number of the key that serves as the recovery key.
const OPERATOR: u8 = 99;

fn key(node: u8) -> NodeKey {
    NodeKey::from_seed(&[node; 32]).unwrap()
}

fn public(node: u8) -> Bytes {
    Bytes::copy_from_slice(&key(node).public())
}

/// Returns a roster with the keys of n1 to n4, of which `revoked` is revoked.
fn roster(generation: u32, voters: &[u64], revoked: u8) -> Roster {
    let generation_ends = (1..=generation.into()).collect();
    let placement = Placement { voters: voters.to_vec(), generation_ends, ..Placement::default() };
    let keys = (1..=4).map(|node| SigningKey {
        node: node.into(),
        public: public(node),
        revoked: node == revoked,
        ..SigningKey::default()
    });
    Roster { placement, nodes: Vec::new(), keys: keys.collect() }
}

/// Returns a view in which n1 votes, n2 is a revoked voter, and n4 is a read replica.
fn view() -> View {
    let mut view = View::default();
    view.directory.overlay(&roster(0, &[1, 2, 3], 2));
    view
}

fn signed(signer: u8, (generation, position): DirectoryVersion) -> SignedRoster {
    let unsigned = SignedRoster {
        generation,
        position,
        roster: roster(generation, &[4], 0).encode_to_vec().into(),
        signer: signer.into(),
        key: public(signer),
        ..SignedRoster::default()
    };
    let signature = key(signer).sign(ROSTER_PURPOSE, &[b"", &roster_bytes(&unsigned)]);
    SignedRoster { signature: signature.to_vec().into(), ..unsigned }
}

/// Adds a plan by `author` that ends generation 0, with n4 as the voter and `seed` as the seed.
fn planned(signed: SignedRoster, author: u8, seed: u8) -> SignedRoster {
    let groups = vec![PlannedGroup { seed_keys: vec![public(seed)], ..PlannedGroup::default() }];
    let plan = RecoveryPlan { voters: vec![4], groups, ..RecoveryPlan::default() }.encode_to_vec();
    let plan_signature = key(author).sign(RECOVERY_PURPOSE, &[&plan]).to_vec().into();
    SignedRoster { plan: plan.into(), plan_signature, ..signed }
}

fn is_accepted(signed: &SignedRoster, from: u64, has_quorum: bool) -> bool {
    let recovery_key = Some(key(OPERATOR).public());
    let verifier = Verifier { view: &view(), version: (0, 10), recovery_key, has_quorum };
    verifier.verify(NodeId(from), signed).is_some()
}

#[test]
fn only_a_voter_or_a_planned_seed_names_the_next_voters() {
    let (next, recovered) = ((0, 11), (1, 5));
    assert!(is_accepted(&signed(1, next), 5, true));
    let seeded = planned(signed(4, recovered), OPERATOR, 4);
    assert!(is_accepted(&seeded, 5, false) && is_accepted(&seeded, 4, true));
    assert!(!is_accepted(&seeded, 5, true), "the directory works, and n5 is not in the plan");
    for (case, roster) in [
        ("old", signed(1, (0, 10))),
        ("revoked voter", signed(2, next)),
        ("read replica", signed(4, next)),
        ("another node's name", SignedRoster { signer: 1, ..signed(4, next) }),
        ("altered position", SignedRoster { position: 11, ..signed(1, (0, 9)) }),
        ("no plan", signed(4, recovered)),
        ("forged plan", planned(signed(4, recovered), 4, 4)),
        ("another seed", planned(signed(4, recovered), OPERATOR, 5)),
        ("revoked seed", planned(signed(2, recovered), OPERATOR, 2)),
        ("same generation", planned(signed(4, next), OPERATOR, 4)),
        ("later generation", planned(signed(4, (2, 5)), OPERATOR, 4)),
    ] {
        assert!(!is_accepted(&roster, 4, false), "{case}");
    }
}

#[test]
fn roster_applies_until_the_directory_catches_up() {
    let views = Views::new(view(), Arc::new(TokioPlatform::new()));
    let voters_at = |position| {
        views.publish(|view| view.positions.advance(view.origin(GroupId::DIRECTORY), position));
        let is_voter = |n: &u64| views.load().directory.is_trusted_voter(*n, GroupId::DIRECTORY);
        (1..=4).filter(is_voter).collect::<Vec<_>>()
    };
    views.overlay((0, 20), roster(0, &[2, 3, 4], 0));
    views.overlay((0, 15), roster(0, &[1], 0));
    assert_eq!(voters_at(19), [3, 4], "n1 has left, and n2 stays revoked");
    assert_eq!(views.replicated_directory(), view().directory);
    assert_eq!(voters_at(20), [1, 3], "the replicated records apply again");
}

#[tokio::test]
async fn roster_of_a_missed_recovery_survives_a_restart() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
    let start = |is_resync| {
        let views = Views::new(view(), Arc::new(TokioPlatform::new()));
        stored::restore(&store, &views, is_resync).unwrap();
        views
    };
    let version_after_start = |is_resync| start(is_resync).load_with_version().1;
    stored::save(&store, &start(false), &signed(1, (0, 11)));
    assert_eq!(version_after_start(false), (0, 0), "peers send an ordinary roster again");
    stored::save(&store, &start(false), &signed(4, (1, 5)));
    stored::save(&store, &start(false), &signed(4, (1, 3)));
    assert_eq!(version_after_start(false), (1, 5));
    assert_eq!(start(false).load().generation_ends(GroupId::DIRECTORY), [1]);
    assert_eq!([true, false].map(version_after_start), [(0, 0); 2], "a resync deletes it");
}

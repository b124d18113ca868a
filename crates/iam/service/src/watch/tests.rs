//! Tests of tokens. `tidegate-api` tests updates against a store.

use tidegate_authn::ClusterKey;
use tidegate_base::UnixMillis;
use tidegate_replica::{NodeId, Origin};

use super::*;
use crate::Reason;

const GROUP: Origin = Origin::Group { group: GroupId(1), generation: 0 };
const NODE: Origin = Origin::Node { node: NodeId(1), incarnation: 1 };

fn scope(account: u64) -> Scope {
    Scope::Account(AccountId::from_u64(account).unwrap())
}

fn token(group: u64, node: u64) -> WatchToken {
    WatchToken {
        scope: scope(7),
        positions: [(GROUP, group), (NODE, node)].into(),
        epoch: 0,
        current_at: UnixMillis(1),
        tenant_quarantines: Vec::new(),
    }
}

#[test]
fn a_token_is_bound_to_its_cluster_and_scope() {
    let key = ClusterKey::new(&[7; 32]).unwrap();
    let text = token(5, 9).encode(&key, "c");
    assert_eq!(WatchToken::decode(&key, "c", scope(7), &text), Ok(Some(token(5, 9))));
    assert_eq!(WatchToken::decode(&key, "restored", scope(7), &text), Ok(None));

    let forged = token(5, 9).encode(&ClusterKey::new(&[8; 32]).unwrap(), "c");
    let relabeled = token(5, 9).encode(&key, "d").replacen("w1.d.", "w1.c.", 1);
    for (scope, text) in [
        (scope(8), text.as_str()),
        (Scope::All, text.as_str()),
        (scope(7), forged.as_str()),
        (scope(7), relabeled.as_str()),
        (scope(7), "garbage"),
    ] {
        let error = WatchToken::decode(&key, "c", scope, text).unwrap_err();
        assert_eq!(error.reason, Reason::InvalidToken, "{text}");
    }
}

#[test]
fn a_view_must_cover_raft_groups_but_not_node_local_logs() {
    let view = View { positions: [(GROUP, 5), (NODE, 3)].into_iter().collect(), ..View::default() };
    let next = token(5, 3);
    assert_eq!(token(4, 9).starts(&next, &view).unwrap(), token(4, 3).positions);
    assert!(matches!(token(6, 3).starts(&next, &view), Err(Obstacle::Lagging(_))));
}

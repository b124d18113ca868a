//! Tests for the rules that accept a request.

use tidegate_authn::{ROOT_RECOVERY_PURPOSE, recovery_public_key};
use tidegate_model::{
    Command,
    command::CreateCluster,
    record::{AccountPlacement, Cluster, Node, Placement},
};

use super::*;
use crate::proposal::system_envelope;

// RFC 8410, sections 10.1 and 10.3.
const PRIVATE: &str = "-----BEGIN PRIVATE KEY-----\n\
     MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n-----END PRIVATE KEY-----\n";
const PUBLIC: &str = "-----BEGIN PUBLIC KEY-----\n\
     MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";
const NOW: u64 = 10 * DAY_MILLIS;

fn placement(group: u32, voters: &[u64]) -> Placement {
    Placement::new(group, "home".into(), voters.to_vec())
}

/// Returns a directory in which n1 is the only voter, except perhaps of `last`.
fn directory(last: Placement) -> DirectoryState {
    let node = |id| Node {
        id,
        region: "home".into(),
        peer_address: format!("n{id}:1"),
        client_address: format!("n{id}:2"),
        ..Node::default()
    };
    let operator =
        AccountPlacement { account: 1, group: 1, email: "a@b".into(), ..Default::default() };
    let create = CreateCluster {
        cluster: Some(Cluster { id: "one".into(), operator: 1, ..Cluster::default() }),
        nodes: vec![node(1), node(2), node(3)],
        placements: vec![placement(0, &[1]), placement(1, &[1]), last],
        operator: Some(operator),
    };
    let mut directory = DirectoryState::default();
    let envelope = system_envelope(0, Command::CreateCluster(Box::new(create)));
    directory.apply(1, 7, &envelope).outcome.into_result().unwrap();
    directory
}

fn request() -> Request {
    let step = RecoverRootOffline { requested_at: NOW, ..RecoverRootOffline::default() };
    Request { cluster_id: "one".into(), account: 1, account_created: 7, step }
}

#[test]
fn signature_covers_every_byte_and_the_purpose() {
    let key = RecoveryKey::from_pem(PRIVATE).unwrap();
    let public = recovery_public_key(PUBLIC).unwrap();
    let contents = request().sign(&key);
    assert_eq!(Request::verify(&contents, &public), Ok(request()));
    assert_eq!(Request::verify(&contents, &[1; 32]), Err(InvalidRequest::WrongKey));
    for index in 0..contents.len() {
        let mut altered = contents.clone();
        altered[index] ^= 1;
        assert!(Request::verify(&altered, &public).is_err(), "{index}");
        assert!(Request::verify(&contents[..index], &public).is_err(), "{index}");
    }
    let request = request().encode_to_vec();
    let signature = key.sign(ROOT_RECOVERY_PURPOSE, &[&request]).to_vec();
    let other = SignedRequest { request, signature }.encode_to_vec();
    assert_eq!(Request::verify(&other, &public), Err(InvalidRequest::WrongKey));
}

#[test]
fn request_is_bound_to_a_cluster_an_account_and_a_day() {
    let directory = directory(placement(2, &[1]));
    let check = |request: Request, now| request.check(&directory, NodeId(1), now).map(drop);
    assert_eq!(check(request(), NOW + DAY_MILLIS), Ok(()));
    assert_eq!(check(request(), NOW + DAY_MILLIS + 1), Err(InvalidRequest::Expired));
    assert_eq!(check(request(), NOW - DAY_MILLIS - 1), Err(InvalidRequest::Expired));
    let restored = Request { cluster_id: "two".into(), ..request() };
    assert_eq!(check(restored, NOW), Err(InvalidRequest::WrongCluster));
    for other in [Request { account: 2, ..request() }, Request { account_created: 6, ..request() }]
    {
        assert_eq!(check(other, NOW), Err(InvalidRequest::WrongAccount));
    }
}

#[test]
fn node_must_be_the_only_voter_of_every_group() {
    for last in [
        placement(2, &[2]),
        placement(2, &[1, 2, 3]),
        placement(2, &[1]).changing_to(vec![1, 2, 3]),
        placement(2, &[1, 2, 3]).changing_to(vec![1]),
    ] {
        let result = request().check(&directory(last), NodeId(1), NOW);
        assert_eq!(result, Err(InvalidRequest::NotSoleVoter { node: NodeId(1), group: 2 }));
    }
}

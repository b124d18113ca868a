//! Fuzzes the stream from a node to a follower. Changes that no checkpoint commits must have no
//! effect, a published replica must never change, and a quarantined principal is never allowed.

#![no_main]

use std::{collections::BTreeSet, sync::Arc};

use libfuzzer_sys::fuzz_target;
use prost::{Message as _, bytes::Bytes};
use tidegate_policy::{Budget, Effect, UnixMillis};
use tidegate_proto::follower::v1::{Changes, FollowResponse, follow_response::Event};
use tidegate_service::{
    AuthorizationRequest, DetailLevel, ServiceError, decide,
    follower::{Entry, Fold, FoldError, Replica, snapshot},
};

/// A time at which the quarantine in the seeds is in effect.
const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
/// The follower itself, and the user and the role in the seeds.
const PRINCIPALS: [&str; 3] =
    ["", "arn:aws:iam::123456789012:user/ada", "arn:aws:iam::123456789012:role/worker"];
const RESOURCES: [&str; 2] = ["*", "arn:aws:s3:::photos/cat.jpg"];

/// A replica's records and decisions.
#[derive(Debug, PartialEq)]
struct Observation {
    records: BTreeSet<(Bytes, Option<Bytes>)>,
    decisions: Vec<Result<Option<Effect>, ServiceError>>,
}

/// Returns the effect of a request, or `None` if only a node can decide it.
fn effect(
    replica: &Replica,
    principal: &str,
    resource: &str,
) -> Result<Option<Effect>, ServiceError> {
    let now = replica.now(NOW);
    let caller = replica.caller(now)?;
    let request =
        AuthorizationRequest { principal, action: "s3:GetObject", resource, ..Default::default() };
    if replica.needs_node(&request).is_some() {
        return Ok(None);
    }
    let response =
        decide(replica.view(), &caller, DetailLevel::Reasons, &request, now, Budget::UNLIMITED)?;
    assert!(response.quarantine.is_none() || !response.decision.is_allowed());
    Ok(Some(response.decision.effect))
}

fn observe(replica: &Replica) -> Observation {
    let records = snapshot(replica.account()).map(|entry| (entry.key, entry.value)).collect();
    let mut decisions = Vec::new();
    for principal in PRINCIPALS {
        decisions.extend(RESOURCES.map(|resource| effect(replica, principal, resource)));
    }
    Observation { records, decisions }
}

fn apply(fold: &mut Fold, changes: Changes) -> Result<(), FoldError> {
    let entries = changes.entries.into_iter().map(|e| Entry { key: e.key, value: e.value });
    fold.apply(changes.starts_snapshot, entries)
}

#[derive(Default)]
struct Follower {
    /// Receives every message.
    fold: Fold,
    /// Receives only the changes that a checkpoint commits.
    reference: Fold,
    uncommitted: Vec<Changes>,
    /// The latest replica, and how it behaved when it was published.
    published: Option<(Arc<Replica>, Observation)>,
}

impl Follower {
    /// Handles one message. Returns `None` if the stream ends.
    fn receive(&mut self, response: FollowResponse) -> Option<()> {
        match response.event? {
            Event::Changes(changes) => {
                self.uncommitted.push(changes.clone());
                apply(&mut self.fold, changes).ok()
            }
            Event::Checkpoint(_) => self.checkpoint(),
            Event::Revocation(_) => None,
        }
    }

    fn checkpoint(&mut self) -> Option<()> {
        let replica = self.fold.checkpoint().ok()?;
        assert!(self.fold.checkpoint().is_ok_and(|again| Arc::ptr_eq(&again, &replica)));
        for changes in self.uncommitted.drain(..) {
            apply(&mut self.reference, changes).expect("the changes were accepted before");
        }
        let expected = self.reference.checkpoint().expect("the checkpoint was accepted before");
        let observation = observe(&replica);
        assert_eq!(observation, observe(&expected), "discarded changes had an effect");
        self.check_published();
        self.published = Some((replica, observation));
        Some(())
    }

    fn reconnect(&mut self) {
        self.fold.restart();
        self.reference.restart();
        self.uncommitted.clear();
    }

    fn check_published(&self) {
        if let Some((replica, observation)) = &self.published {
            assert_eq!(&observe(replica), observation, "a published replica changed");
        }
    }
}

fuzz_target!(|data: &[u8]| {
    // Each `FollowResponse` is preceded by its length as a varint. After one that is rejected, the
    // remaining messages form a new stream.
    let (mut follower, mut input) = (Follower::default(), data);
    while let Ok(response) = FollowResponse::decode_length_delimited(&mut input) {
        if follower.receive(response).is_none() {
            follower.reconnect();
        }
    }
    follower.check_published();
});

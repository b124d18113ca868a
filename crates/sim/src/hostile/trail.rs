//! The adversary's blocks of the audit trail, and the check that none of them counts for another node.

use std::collections::BTreeSet;

use prost::Message as _;
use tidegate_audit::{Block, Contents, Event, Kind, Opened, SinkStatus};
use tidegate_proto::{
    audit::v1::{ListSinksRequest, LookupAttribute, LookupEventsRequest},
    peer::v1::{BlockPlace, PullTrailRequest, PullTrailResponse},
};

use super::{FORGED, PATIENCE, adversary::Mind};
use crate::{
    Failure,
    network::{EPOCH, client},
    office::ACCOUNT,
};

impl Mind {
    /// In each node's name: a call, one with an extreme time, and a sink with a key for digests.
    fn false_blocks() -> Vec<Opened> {
        let sealed = EPOCH.as_secs() * 1_000;
        let event = |time| Event {
            id: vec![1; 16].into(),
            time,
            account: ACCOUNT.parse().unwrap_or_default(),
            name: "CreateUser".to_owned(),
            user_agent: FORGED.to_owned(),
            ..Event::default()
        };
        let statuses = vec![SinkStatus {
            name: FORGED.to_owned(),
            public_key: "key".into(),
            ..SinkStatus::default()
        }];
        let mut blocks = Vec::new();
        for node in 1..=5 {
            let blank = Block { node, sealed, ..Block::default() };
            blocks.extend(
                [sealed + node, u64::MAX]
                    .into_iter()
                    .flat_map(|time| blank.clone().filled(vec![event(time)])),
            );
            for kind in [Kind::Delivery, Kind::Calls] {
                let contents = Contents { statuses: statuses.clone(), ..Contents::default() };
                blocks.push(Block { kind: kind.into(), ..blank.clone() }.holding(contents));
            }
        }
        blocks
    }

    pub(super) fn false_trail(&mut self, request: &PullTrailRequest) -> PullTrailResponse {
        let (mut answer, row) = (PullTrailResponse::default(), self.near(1));
        for mut opened in Self::false_blocks() {
            answer.places.push(BlockPlace { row, name: opened.name.to_vec().into() });
            if request.wanted.iter().any(|name| **name == opened.name) {
                opened.sign(&self.key, &self.before.cluster.id);
                let noise = self.noise();
                answer.blocks.push(self.pick(&[opened.block.encode_to_vec().into(), noise]));
            }
        }
        answer
    }
}

/// Fails unless a node has a record of each of these users, and forgeries under the taken node alone.
pub(super) async fn check(
    node: u64,
    taken: u64,
    mut users: BTreeSet<String>,
) -> Result<(), Failure> {
    let client = client(node, PATIENCE)?;
    if !client.send(&ListSinksRequest::default()).await?.sinks.is_empty() {
        return Err(format!("n{node} believes in a forged sink").into());
    }
    let named =
        LookupAttribute { attribute_key: "EventName".into(), attribute_value: "CreateUser".into() };
    let mut request = LookupEventsRequest {
        lookup_attributes: vec![named],
        page_size: 1_000,
        ..Default::default()
    };
    loop {
        let page = client.send(&request).await?;
        for event in page.events {
            if event.record.contains(&format!("\"userAgent\":\"{FORGED}"))
                && event.node != format!("n{taken}")
            {
                return Err(
                    format!("n{node} has a forged record in the name of {}", event.node).into()
                );
            }
            if !event.record.contains("errorCode") {
                users.retain(|user| !event.record.contains(&format!("user/{user}\"")));
            }
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return users
                .first()
                .map_or(Ok(()), |user| Err(format!("n{node} has no record of {user}").into()));
        }
    }
}

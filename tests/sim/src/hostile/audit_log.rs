//! Forged audit log blocks, and the check that none is attributed to an honest node.

use std::collections::BTreeSet;

use prost::Message as _;
use tidegate_audit::{Block, BlockContents, BlockKind, DecodedBlock, Event, SinkStatus};
use tidegate_proto::{
    audit::v1::{ListSinksRequest, LookupAttribute, LookupEventsRequest},
    peer::v1::{BlockRef, PullAuditLogRequest, PullAuditLogResponse},
};

use super::{FORGED, REQUEST_TIMEOUT, adversary::AdversaryState};
use crate::{
    BoxError,
    network::{EPOCH, client},
    operator::ACCOUNT,
};

impl AdversaryState {
    /// Forges, for each node, an event, an event with an extreme timestamp and a sink with a digest
    /// key.
    fn forged_blocks() -> Vec<DecodedBlock> {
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
                    .flat_map(|time| blank.clone().with_events(vec![event(time)])),
            );
            for kind in [BlockKind::Delivery, BlockKind::Requests] {
                let contents =
                    BlockContents { statuses: statuses.clone(), ..BlockContents::default() };
                blocks.push(Block { kind: kind.into(), ..blank.clone() }.with_contents(contents));
            }
        }
        blocks
    }

    pub(super) fn forged_audit_log(
        &mut self,
        request: &PullAuditLogRequest,
    ) -> PullAuditLogResponse {
        let (mut response, row) = (PullAuditLogResponse::default(), self.near(1));
        for mut opened in Self::forged_blocks() {
            response.refs.push(BlockRef { row, name: opened.id.to_vec().into() });
            if request.wanted.iter().any(|name| **name == opened.id) {
                opened.sign(&self.key, &self.baseline.cluster.id);
                let noise = self.noise();
                response.blocks.push(self.pick(&[opened.block.encode_to_vec().into(), noise]));
            }
        }
        response
    }
}

/// Checks that `node` has an audit record for each of `users` and attributes forgeries only to the
/// compromised node.
pub(super) async fn check(
    node: u64,
    compromised: u64,
    mut users: BTreeSet<String>,
) -> Result<(), BoxError> {
    let client = client(node, REQUEST_TIMEOUT)?;
    if !client.send(&ListSinksRequest::default()).await?.sinks.is_empty() {
        return Err(format!("n{node} accepted a forged sink").into());
    }
    let attribute =
        LookupAttribute { attribute_key: "EventName".into(), attribute_value: "CreateUser".into() };
    let mut request = LookupEventsRequest {
        lookup_attributes: vec![attribute],
        page_size: 1_000,
        ..Default::default()
    };
    loop {
        let page = client.send(&request).await?;
        for event in page.events {
            if event.record.contains(&format!("\"userAgent\":\"{FORGED}"))
                && event.node != format!("n{compromised}")
            {
                return Err(format!("n{node} attributes a forged record to {}", event.node).into());
            }
            if !event.record.contains("errorCode") {
                users.retain(|user| !event.record.contains(&format!("user/{user}\"")));
            }
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return users.first().map_or(Ok(()), |user| {
                Err(format!("n{node} has no audit record for {user}").into())
            });
        }
    }
}

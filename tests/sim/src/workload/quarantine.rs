//! Client operations that quarantine users, lift quarantines and check their effect on
//! authorization.

use std::{collections::BTreeSet, time::Duration};

use rand::RngExt;
use tidegate_client::{CallError, Client, ClientError, QuarantineEvent};
use tidegate_history::quarantines::{Id, Op, OpKind};
use tidegate_proto::{
    decision::v1::{AuthorizationRequest, AuthorizeRequest, AuthorizeResponse, Effect},
    iam::v1::PutUserPolicyRequest,
    region::v1::{
        LiftQuarantineRequest, ListQuarantinesRequest, QuarantineRequest, Target, target,
    },
};

use super::{REQUEST_TIMEOUT, RETRY_DELAY, Session, describe_error};
use crate::network::elapsed;

/// Number of users that clients quarantine.
pub(super) const TARGETS: u32 = 2;
/// Quarantine duration, longer than any run.
const DURATION_SECS: i64 = 24 * 3_600;
/// Attempts to lift a quarantine, which may have been lost with the node that accepted it.
const LIFT_ATTEMPTS_MAX: u32 = 20;

fn target_name(target: u32) -> String {
    format!("target-{target}")
}

fn arn(target: u32) -> String {
    format!("arn:aws:iam::000000000001:user/{}", target_name(target))
}

/// Returns a request that the target's policy allows.
pub(super) fn target_request(target: u32) -> AuthorizationRequest {
    AuthorizationRequest {
        principal: arn(target),
        action: "s3:GetObject".to_owned(),
        resource: "arn:aws:s3:::bucket/key".to_owned(),
        ..AuthorizationRequest::default()
    }
}

impl Session {
    fn record_quarantine_op(&self, start: Duration, kind: OpKind) {
        let op = Op { start, end: elapsed(), kind };
        tracing::info!(session = self.context.client_id, start = ?op.start, op = ?op.kind, "done");
        self.context.shared.lock().quarantines.ops.push(op);
    }

    /// Creates the target users, each allowed `s3:*`.
    pub(super) async fn create_targets(&mut self) -> Result<(), ClientError> {
        for target in 0..TARGETS {
            self.create(target_name(target)).await?;
            let message = PutUserPolicyRequest {
                user_name: target_name(target),
                policy_name: "all".to_owned(),
                policy_document: concat!(
                    r#"{"Version":"2012-10-17","#,
                    r#""Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#
                )
                .to_owned(),
                request_id: format!("policy-{target}"),
                validate_only: false,
            };
            loop {
                let (node, client) = self.random_client()?;
                match client.send(&message).await {
                    Ok(_) => break,
                    Err(error) => tracing::info!(
                        node,
                        target,
                        error = describe_error(&error),
                        "retrying policy creation"
                    ),
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        Ok(())
    }

    /// Quarantines a user through a random, possibly partitioned, node. Without a response the
    /// outcome is unknown.
    pub(super) async fn quarantine(&mut self) -> Result<(), ClientError> {
        let target = self.random.random_range(0..TARGETS);
        let (node, client) = self.random_client()?;
        let wait_for_followers = self.random.random_bool(0.5);
        let request = QuarantineRequest {
            request_id: format!("quarantine-{}", self.next_id()),
            target: Some(Target { target: Some(target::Target::PrincipalArn(arn(target))) }),
            reason: "simulated".to_owned(),
            duration: Some(prost_types::Duration { seconds: DURATION_SECS, nanos: 0 }),
            timeout: None,
            wait_for_followers,
        };
        let (start, streams) = (elapsed(), self.open_streams());
        let result = tokio::time::timeout(2 * REQUEST_TIMEOUT, async {
            let mut receipts = client.quarantine(request, REQUEST_TIMEOUT).await?;
            let mut accepted_id = Id::new();
            while let Some(receipt) = receipts.next().await? {
                match receipt {
                    QuarantineEvent::Accepted(quarantine) => {
                        accepted_id.clone_from(&quarantine.quarantine_id);
                        self.record_accepted(start, target, node, quarantine.quarantine_id);
                    }
                    QuarantineEvent::Finished(end) => return Ok(Some((accepted_id, end))),
                    QuarantineEvent::Acknowledged(_) => {}
                }
            }
            Ok::<_, CallError>(None)
        });
        match result.await {
            Ok(Ok(Some((id, end)))) => {
                if end.covered {
                    self.record_quarantine_op(start, OpKind::Propagated { id: id.clone() });
                }
                if wait_for_followers {
                    self.record_quarantined_followers(start, &id, streams, &end).await;
                }
            }
            Ok(Ok(None)) => {}
            Ok(Err(error)) => {
                tracing::info!(node, error = describe_error(&error), "quarantine request failed");
            }
            Err(_elapsed) => tracing::info!(node, "quarantine request timed out"),
        }
        Ok(())
    }

    fn record_accepted(&self, start: Duration, target: u32, node: u64, id: Id) {
        let partitioned = self.context.roster.lock().partitioned.contains(&node);
        let mut observations = self.context.shared.lock();
        observations.liftable.push(id.clone());
        observations.quarantined += 1;
        observations.quarantined_partitioned += u64::from(partitioned);
        drop(observations);
        self.record_quarantine_op(start, OpKind::Issued { id, target, node });
    }

    /// Lifts a random accepted quarantine, retrying until a node knows about it.
    pub(super) async fn lift(&mut self) -> Result<(), ClientError> {
        let id = {
            let mut observations = self.context.shared.lock();
            let count = observations.liftable.len();
            if count == 0 {
                return Ok(());
            }
            observations.liftable.swap_remove(self.random.random_range(0..count))
        };
        let request = LiftQuarantineRequest {
            request_id: format!("lift-{}", self.next_id()),
            quarantine_ids: vec![id.clone()],
            ..Default::default()
        };
        let start = elapsed();
        self.record_quarantine_op(start, OpKind::Lifted { id: id.clone(), acknowledged: false });
        for _ in 0..LIFT_ATTEMPTS_MAX {
            let (node, client) = self.random_client()?;
            match client.send(&request).await {
                Ok(_) => {
                    let partitioned = !self.context.roster.lock().partitioned.is_empty();
                    self.record_quarantine_op(start, OpKind::Lifted { id, acknowledged: true });
                    let mut observations = self.context.shared.lock();
                    observations.lifted += 1;
                    observations.lifted_partitioned += u64::from(partitioned);
                    return Ok(());
                }
                Err(error) => {
                    tracing::info!(node, id, error = describe_error(&error), "retrying lift");
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    /// Authorizes a request that a target's policy allows, and records whether a quarantine denied
    /// it.
    pub(super) async fn authorize_target(&mut self) -> Result<(), ClientError> {
        let target = self.random.random_range(0..TARGETS);
        let (node, client) = self.random_client()?;
        let message = AuthorizeRequest { request: Some(target_request(target)), consistency: None };
        let start = elapsed();
        match client.send(&message).await {
            Ok(response) => self.record_decision(start, target, node, response),
            Err(error) => tracing::info!(
                node,
                target,
                error = describe_error(&error),
                "authorization request failed"
            ),
        }
        Ok(())
    }

    /// Records the response of a node or follower to a [`target_request`].
    pub(super) fn record_decision(
        &self,
        start: Duration,
        target: u32,
        node: u64,
        response: AuthorizeResponse,
    ) {
        let decision = response.decision.unwrap_or_default();
        let is_allowed = decision.effect() == Effect::Allow;
        let denied_by = decision.quarantine.map(|q| q.quarantine_id);
        // A denial for any other reason is irrelevant here.
        if denied_by.is_some() || is_allowed {
            self.record_quarantine_op(start, OpKind::Authorize { target, node, denied_by });
        }
    }
}

/// Returns the active quarantines according to one node.
pub(super) async fn active_quarantines(client: &Client) -> Result<BTreeSet<Id>, CallError> {
    let mut message = ListQuarantinesRequest { page_size: 100, ..Default::default() };
    let mut all = BTreeSet::new();
    loop {
        let page = client.send(&message).await?;
        all.extend(page.quarantines.into_iter().map(|q| q.quarantine_id));
        message.page_token = page.next_page_token;
        if message.page_token.is_empty() {
            return Ok(all);
        }
    }
}

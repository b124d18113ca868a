//! Requests to a gateway that change a resource's configuration, and their management events.
//!
//! A change in the upstream is recorded durably before the gateway may forward it, so its outcome
//! is unknown. A write to the registry is recorded with its commit.

use serde_json::{Map, Value, json};
use tidegate_audit::{Event, OUTCOME, OutboxEvent, Pool};
use tidegate_audit_log::{Payer, Purpose, over_budget};
use tidegate_base::{AccountId, ArnRef};
use tidegate_gateway_protocol::{DOCUMENT_BYTES_MAX, changes_configuration, s3::Operation};
use tidegate_policy::catalog;
use tidegate_service::{Caller, GatewayDecision, Reason, ServiceError, check};

use super::{
    Batch, Client, ClientRequest, Permission,
    audit::{Decided, Recorder},
};
use crate::context::ClusterContext;

type Results = [Result<GatewayDecision, ServiceError>];

/// Returns true if the request's only effect is a write to the registry, which is then its record.
pub(super) fn changes_only_registry(origin: &ClientRequest) -> bool {
    let is_named = |operation: &Operation| operation.name() == origin.operation;
    Operation::ALL.iter().any(|found| found.changes_only_registry() && is_named(found))
}

impl Recorder<'_> {
    /// Returns the management event of a request that the gateway is going to execute. `None` if it
    /// changes no configuration, or another call records it.
    pub(super) fn change_event(
        &self,
        permissions: &[Permission],
        results: &Results,
    ) -> Option<Event> {
        let first = &permissions.first()?.request;
        if self.origin.is_already_allowed
            || changes_only_registry(self.origin)
            || !changes_configuration(&first.action, &first.resource)
        {
            return None;
        }
        let required = permissions.iter().zip(results).filter(|(found, _)| !found.is_optional);
        let decisions = required.map(|(found, result)| Some((found, result.as_ref().ok()?)));
        let decisions: Vec<_> = decisions.collect::<Option<_>>()?;
        let is_permitted = |decided: &Decided<'_>| {
            decided.1.decision.is_allowed()
                || (self.origin.is_audit_only && self.is_overridden(*decided))
        };
        let owner = decisions.first()?.1.owner;
        decisions.iter().all(is_permitted).then(|| self.management_event(decisions, owner))
    }

    fn management_event(&self, mut decisions: Vec<Decided<'_>>, owner: Option<AccountId>) -> Event {
        let first = decisions.first().copied().map(|(permission, _)| &permission.request);
        let mut event = self.event(first.and_then(|first| catalog::action(&first.action)), owner);
        decisions.sort_by_key(|(_, outcome)| outcome.decision.is_allowed());
        self.describe(&mut event, &decisions, true);
        let mut members: Map<_, _> = serde_json::from_str(&event.request).unwrap_or_default();
        let arn = first.and_then(|first| ArnRef::parse(&first.resource));
        if let Some(ArnRef { service: "s3", region: "", account: "", resource, .. }) = arn {
            members.insert("bucketName".to_owned(), json!(resource));
        }
        event.request = Value::Object(members).to_string();
        event.is_data = false;
        event
    }

    /// Adds the request's document or parameters to its event.
    ///
    /// # Errors
    /// `TooLarge` if they do not fit. Omitting them would let padding hide a change.
    fn add_document(&self, event: &mut Event) -> Result<(), ServiceError> {
        let document = self.origin.document.as_str();
        if document.is_empty() {
            return Ok(());
        }
        if document.len() <= DOCUMENT_BYTES_MAX {
            let mut members: Map<_, _> = serde_json::from_str(&event.request).unwrap_or_default();
            match serde_json::from_str(document) {
                Ok(parameters) => members.insert("parameters".to_owned(), parameters),
                Err(_) => members.insert("document".to_owned(), Value::from(document)),
            };
            event.request = Value::Object(members).to_string();
            if event.request.len() <= DOCUMENT_BYTES_MAX
                && OutboxEvent::has_room_for(&event.request)
            {
                return Ok(());
            }
        }
        let message = "The configuration is too large to be recorded in the audit log";
        Err(ServiceError::new(Reason::TooLarge, message))
    }

    /// Makes the event of a change durable.
    ///
    /// # Errors
    /// The change is too large, the client has no audit budget or share left, or this node cannot
    /// write audit records. The change must then not be made.
    pub(super) async fn record_change(&self, mut event: Event) -> Result<(), ServiceError> {
        let log = &self.api.audit_log;
        log.check_disk()?;
        self.add_document(&mut event)?;
        event.set_fact(OUTCOME, "unknown");
        let payer = self.signer.map(|_| Payer::new(event.account, &event.identity, event.time));
        let is_admitted = if let Some(payer) = payer {
            event.set_pool(log.select_pool(event.account, true, Purpose::default)?);
            log.admits(payer, &event.identity, false)
        } else {
            event.set_pool(Pool::Public);
            log.reserve_unauthenticated(&event)
        };
        if !is_admitted {
            return Err(over_budget());
        }
        log.persist(&event, true).await?;
        match payer {
            Some(payer) => log.append(&event, payer, true),
            None => log.append_reserved(&event),
        }
        Ok(())
    }
}

impl Client {
    /// Decides the permissions for a write to a resource of `owner` in the registry, and attributes
    /// the write's audit record to the client. Returns the client.
    ///
    /// # Errors
    /// `AccessDenied` unless all are allowed, or audit-only mode may override their denial.
    pub(crate) async fn authorize_write(
        self,
        cx: &ClusterContext,
        origin: &ClientRequest,
        requests: Vec<Permission>,
        owner: AccountId,
    ) -> Result<Caller, ServiceError> {
        let (api, gateway) = (cx.api()?, cx.caller()?);
        let denied = |message: &str| ServiceError::new(Reason::AccessDenied, message);
        let Batch { client, requests, results, .. } = self.evaluate(api, origin, requests).await?;
        let signer = client.signer.ok_or_else(|| denied("the client is anonymous"))?;
        let results: Vec<_> = results.into_iter().collect::<Result<_, _>>()?;
        if let Some(denial) = results.iter().find(|found| !found.decision.is_allowed()) {
            if !origin.is_audit_only || signer.account != owner {
                return Err(denied(denial.message.as_deref().unwrap_or_default()));
            }
            check(gateway, "tidegate:OverrideDenials", "*")?;
        }
        let metadata =
            client.view.metadata(&api.cluster, &client.view.groups_of(signer.account))?;
        let recorder =
            Recorder { api, gateway, signer: Some(&signer), origin, metadata: &metadata };
        let event = recorder.management_event(requests.iter().zip(&results).collect(), Some(owner));
        cx.audit().attribute_to_client(event, changes_only_registry(origin));
        Ok(signer)
    }
}

//! The audit record of a change that a gateway makes for its client, or could have made.

use serde_json::Value;
use tidegate_audit::{Event, alarms};
use tidegate_audit_log::Payer;

use super::{Attribution, AuditRecord, Members};

impl AuditRecord {
    /// Records the request as one to `service`, for a change that a gateway can also make.
    pub(crate) fn set_event_source(&self, service: &str) {
        self.with_draft(|draft| service.clone_into(&mut draft.event.service));
    }

    /// Adds the resource that the request acts on, ahead of those of its permission checks.
    pub(crate) fn add_resource(&self, arn: &str) {
        self.with_draft(|draft| draft.event.add_resource(arn));
    }

    /// Moves the record to the account of a gateway's client, whose request `client` describes.
    /// The gateway's own permission checks are left out, because they belong to the operator.
    ///
    /// With `is_whole_request`, the record also takes the name of the client's operation.
    pub(crate) fn attribute_to_client(&self, client: Event, is_whole_request: bool) {
        self.with_draft(|draft| {
            let own = core::mem::take(&mut draft.event);
            let mut request: Members = serde_json::from_str(&own.request).unwrap_or_default();
            let described: Members = serde_json::from_str(&client.request).unwrap_or_default();
            request.extend(described.into_iter().filter(|(name, _)| name == "bucketName"));
            let mut event = Event {
                id: own.id,
                time: own.time,
                request: Value::Object(request).to_string(),
                error_code: String::new(),
                error_message: String::new(),
                facts: own.facts,
                is_data: false,
                ..client
            };
            if !is_whole_request {
                event.set_fact("clientOperation", format!("{}:{}", event.service, event.name));
                (event.service, event.name) = (own.service, own.name);
            }
            event.facts.remove(alarms::DORMANT);
            if let Some(days) = client.facts.get(alarms::DORMANT) {
                event.set_fact(alarms::DORMANT, days);
            }
            event.set_fact("gatewayKeyId", own.identity.access_key);
            let payer = Payer::new(event.account, &event.identity, event.time);
            draft.attribution = Attribution::Caller(payer);
            (draft.event, draft.account, draft.is_delegated) = (event, None, true);
        });
    }
}

//! Audit records of the decisions on a request that a gateway relays.

use std::collections::BTreeMap;

use serde_json::json;
use tidegate_audit::{Event, Identity, truncate_text};
use tidegate_base::AccountId;
use tidegate_gateway_protocol::s3::Operation;
use tidegate_net::platform::random_id;
use tidegate_policy::{
    PolicySource,
    catalog::{self, AccessLevel},
};
use tidegate_service::{Caller, GatewayDecision, PermissionCheck, ServiceError};

use super::{ClientRequest, Permission, changes::changes_only_registry};
use crate::{
    audit::facts, authenticate::is_known_region, consistency::ConsistencyMetadata, decide::record,
    state::Api,
};

/// The most decisions in one event.
const DECISIONS_MAX: usize = 8;

pub(super) type Decided<'a> = (&'a Permission, &'a GatewayDecision);

/// Writes the audit records of one client request.
pub(super) struct Recorder<'a> {
    pub(super) api: &'a Api,
    pub(super) gateway: &'a Caller,
    /// `None` for an anonymous client.
    pub(super) signer: Option<&'a Caller>,
    pub(super) origin: &'a ClientRequest,
    pub(super) metadata: &'a ConsistencyMetadata,
}

impl Recorder<'_> {
    /// Records the denials, and the other decisions that `audit.decisions` selects. Each resource
    /// owner has separate events. If the request `is_change`, it has a management event, and this
    /// adds only the selected uses of other resources, such as the object with a function's code.
    ///
    /// # Errors
    /// A signed request is selected and would proceed, but cannot be recorded.
    pub(super) fn record(
        &self,
        permissions: &[Permission],
        results: &[Result<GatewayDecision, ServiceError>],
        is_change: bool,
    ) -> Result<(), ServiceError> {
        let required = || {
            let all = permissions.iter().zip(results).filter(|(found, _)| !found.is_optional);
            all.filter_map(|(permission, result)| Some((permission, result.as_ref().ok()?)))
        };
        let is_selected = |(permission, outcome): &Decided<'_>| {
            record::is_selected(&self.api.cluster, &outcome.decision, &permission.request.resource)
        };
        let changed = permissions.first().map(|first| &first.request.resource);
        // The registry records such a change in a later call, when the key is no longer dormant.
        let is_dormant = |signer| facts::unused_days(&self.api.cluster, signer).is_some();
        let is_dormant_change =
            self.signer.is_some_and(is_dormant) && changes_only_registry(self.origin);
        let is_recorded = |decided: &Decided<'_>| {
            if is_change {
                is_selected(decided) && changed != Some(&decided.0.request.resource)
            } else {
                is_dormant_change || is_selected(decided) || !decided.1.decision.is_allowed()
            }
        };
        let mut by_owner: BTreeMap<Option<AccountId>, Vec<Decided<'_>>> = BTreeMap::new();
        for decided in required().filter(is_recorded) {
            by_owner.entry(decided.1.owner).or_default().push(decided);
        }
        if by_owner.is_empty() {
            return Ok(());
        }
        let is_forwarded = self.origin.is_audit_only
            && permissions.iter().zip(results).all(|(p, result)| p.is_optional || result.is_ok())
            && required().all(|decided| self.is_overridden(decided));
        // `iam:PassRole` is the only one of Tidegate's own actions that gets a decision.
        let action = required()
            .filter_map(|(permission, _)| catalog::action(&permission.request.action))
            .find(|action| action.service != "iam");
        let groups = by_owner.iter_mut().flat_map(|(owner, decisions)| {
            self.split(decisions).map(move |decisions| (*owner, decisions))
        });
        for (owner, decisions) in groups {
            let mut event = self.event(action, owner);
            self.describe(&mut event, decisions, is_forwarded);
            let mut selected = decisions.iter().filter(|decided| is_selected(decided));
            if self.signer.is_some() {
                let proceeds = selected.any(|d| is_forwarded || d.1.decision.is_allowed());
                record::append(self.api, &event, proceeds)?;
            } else {
                self.api.audit_log.append_anonymous(event, selected.next().is_some());
            }
        }
        Ok(())
    }

    /// Divides decisions into events. A denied request has one event. Allowed decisions get as many
    /// as it takes to name them all, so that padding a batch cannot hide one.
    fn split<'d, 'a>(
        &self,
        decisions: &'d mut [Decided<'a>],
    ) -> impl Iterator<Item = &'d [Decided<'a>]> + use<'d, 'a> {
        decisions.sort_by_key(|(_, outcome)| outcome.decision.is_allowed());
        let denials = decisions.partition_point(|(_, outcome)| !outcome.decision.is_allowed());
        // This operation deletes the allowed keys even if others are denied.
        let proceeds = denials == 0 || self.origin.operation == Operation::DeleteObjects.name();
        let (denied, allowed) =
            decisions.split_at(if proceeds { denials } else { decisions.len() });
        (!denied.is_empty()).then_some(denied).into_iter().chain(allowed.chunks(DECISIONS_MAX))
    }

    /// Returns true unless the decision stops the request even in audit-only mode.
    pub(super) fn is_overridden(&self, (permission, outcome): Decided<'_>) -> bool {
        let owner = outcome.owner.or_else(|| AccountId::in_arn(&permission.request.resource));
        outcome.decision.is_allowed()
            || self.signer.is_some_and(|signer| {
                !permission.is_enforced_across_accounts
                    || owner.is_none_or(|owner| owner == signer.account)
            })
    }

    /// Returns the data event of the request, for the accounts that get it.
    pub(super) fn event(
        &self,
        action: Option<&catalog::CatalogAction>,
        owner: Option<AccountId>,
    ) -> Event {
        let Self { api, gateway, signer, origin, metadata } = *self;
        let (service, name) = match action.filter(|_| !origin.operation.is_empty()) {
            Some(action) => (action.service, origin.operation.as_str()),
            None => ("tidegate", "AuthorizeSignedRequest"),
        };
        // A client can sign for any region, and must not choose one that nobody can search.
        let is_known = is_known_region(&api.cluster.views.load(), &origin.region);
        let region = if is_known { origin.region.as_str() } else { api.cluster.region.as_str() };
        let mut event = Event {
            id: random_id(api.cluster.platform.as_ref()).to_vec().into(),
            time: api.audit_log.now(),
            service: service.to_owned(),
            name: truncate_text(name),
            region: region.to_owned(),
            address: origin.address.clone(),
            user_agent: truncate_text(origin.user_agent.as_deref().unwrap_or_default()),
            request_id: truncate_text(&origin.request_id),
            read_only: action.is_some_and(|action| {
                matches!(action.access_level, AccessLevel::List | AccessLevel::Read)
            }),
            is_data: true,
            ..Event::default()
        };
        if let Some(signer) = signer {
            (event.account, event.identity) = (signer.account.as_u64(), facts::identity(signer));
            let other = owner.filter(|owner| *owner != signer.account);
            event.shared_with = other.map_or(0, AccountId::as_u64);
            facts::describe_credentials(&mut event, &api.cluster, signer);
        } else {
            event.account = owner.unwrap_or(gateway.account).as_u64();
            event.identity =
                Identity { principal_id: "anonymous".to_owned(), ..Identity::unknown() };
        }
        event.set_fact("decisionId", &metadata.decision_id);
        event.set_fact("token", &metadata.token);
        event
    }

    /// Adds `decisions`, which start with the denials.
    pub(super) fn describe(
        &self,
        event: &mut Event,
        decisions: &[Decided<'_>],
        is_forwarded: bool,
    ) {
        for (Permission { request, .. }, outcome) in decisions.iter().take(DECISIONS_MAX) {
            let mut decision = outcome.decision.clone();
            if self.signer.zip(outcome.owner).is_some_and(|(signer, of)| signer.account != of) {
                // The signer's account must not learn about the owner's statements.
                decision
                    .statements
                    .retain(|found| !matches!(found.policy.source(), PolicySource::Resource(..)));
            }
            let (action, resource) = (truncate_text(&request.action), request.resource.clone());
            facts::add_check(event, &PermissionCheck { action, resource, decision });
        }
        if decisions.len() > DECISIONS_MAX {
            event.set_fact("omittedDecisions", (decisions.len() - DECISIONS_MAX).to_string());
        }
        let Some((Permission { request, .. }, outcome)) = decisions.first() else { return };
        let mut parameters = serde_json::Map::new();
        parameters.insert("action".to_owned(), json!(truncate_text(&request.action)));
        parameters.insert("resource".to_owned(), json!(truncate_text(&request.resource)));
        if !outcome.decision.is_allowed() {
            event.fail("AccessDenied", outcome.message.as_deref().unwrap_or_default());
            // This is a parameter so that the owner's copy of the event has it too.
            parameters.extend(is_forwarded.then(|| ("auditOnly".to_owned(), json!(true))));
        }
        event.request = serde_json::Value::Object(parameters).to_string();
    }
}

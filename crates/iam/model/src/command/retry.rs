//! Recognizes a retried request by its fingerprint, and returns its original outcome.

use prost::Message;
use tidegate_replica::sha256;

use super::OutcomeResult;
use crate::{
    CallerRef, Envelope, Outcome, Rejection, RejectionKind, SECRET_RETRY_MILLIS,
    record::caller::caller_kind,
    state::idempotency::{IdempotencyRecord, IdempotencyStore},
};

/// Identifies a role session by its role and name, because an SDK may refresh its credentials
/// between two attempts of a request.
fn stable_identity(caller: &CallerRef) -> CallerRef {
    if caller.kind != caller_kind::SESSION {
        // The issuer is local to only one of the nodes that an attempt can reach.
        return CallerRef { issuer: None, ..caller.clone() };
    }
    CallerRef {
        kind: caller.kind,
        account: caller.account,
        id: caller.id.clone(),
        session: caller.session.clone(),
        ..CallerRef::default()
    }
}

/// Hashes the parts of a request that all of its attempts have in common.
pub(crate) fn fingerprint(envelope: &Envelope) -> [u8; 32] {
    let mut normalized = Envelope {
        request_id: envelope.request_id.clone(),
        account: envelope.account,
        caller: envelope.caller.as_ref().map(stable_identity),
        command: envelope.command.clone(),
        ..Envelope::default()
    };
    if let Some(command) = normalized.command.as_mut() {
        command.clear_generated();
    }
    sha256(&normalized.encode_to_vec())
}

/// Returns the ID of the access key or session that signed a request.
fn access_key(envelope: &Envelope) -> &str {
    envelope.caller.as_ref().map_or("", |caller| &caller.access_key)
}

/// Returns the stored outcome if the request ID was used before, or an `IdempotencyMismatch`
/// rejection if it was used for a different request. `time` is that of the log entry.
pub(crate) fn stored_outcome(
    requests: &IdempotencyStore,
    envelope: &Envelope,
    time: u64,
) -> Option<Outcome> {
    if envelope.request_id.is_empty() {
        return None;
    }
    let original = requests.get(envelope.account, &envelope.request_id)?;
    if let Ok(original) = original
        && original.fingerprint == fingerprint(envelope)
        && let Ok(outcome) = Outcome::decode(&*original.outcome)
    {
        // The group's time moves backward if an operator resets it.
        let withholds_secrets = original.access_key != access_key(envelope)
            || time.abs_diff(original.time) > SECRET_RETRY_MILLIS;
        return Some(Outcome { is_replay: true, withholds_secrets, ..outcome });
    }
    let message = format!(
        "The request ID `{}` was already used for a different request.",
        envelope.request_id
    );
    Some(Outcome::new(Err(Rejection::new(RejectionKind::IdempotencyMismatch, message))))
}

/// Stores an outcome for retries, if the request has an ID. `version` is the apply version.
///
/// A success is stored even if it changed nothing, because a delayed attempt of the same request
/// could otherwise undo a later change. A rejection is not stored, because a retry may succeed.
pub(crate) fn store_outcome(
    requests: &mut IdempotencyStore,
    envelope: &Envelope,
    time: u64,
    version: u32,
    outcome: &Outcome,
) {
    if envelope.request_id.is_empty() || matches!(outcome.result, Some(OutcomeResult::Rejection(_)))
    {
        return;
    }
    let record = IdempotencyRecord {
        account: envelope.account,
        request_id: envelope.request_id.clone(),
        time,
        fingerprint: fingerprint(envelope).into(),
        outcome: outcome.encode_to_vec(),
        access_key: access_key(envelope).to_owned(),
        extra_weight: 0,
    };
    requests.record(record, version);
}

//! Recognizes a retried request by its fingerprint, and returns its original outcome.

use prost::Message;
use sha2::{Digest, Sha256};

use crate::{
    CallerRef, Envelope, LocalRow, Outcome, Rejection, RejectionKind, record::caller::caller_kind,
    state::idempotency::IdempotencyStore,
};

/// Identifies a role session by its role and name, because an SDK may refresh its credentials
/// between two attempts of a request.
fn stable_identity(caller: &CallerRef) -> CallerRef {
    if caller.kind != caller_kind::SESSION {
        return caller.clone();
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
    Sha256::digest(normalized.encode_to_vec()).into()
}

/// Returns the stored outcome if the request ID was used before, or an `IdempotencyMismatch`
/// rejection if it was used for a different request.
pub(crate) fn stored_outcome(requests: &IdempotencyStore, envelope: &Envelope) -> Option<Outcome> {
    if envelope.request_id.is_empty() {
        return None;
    }
    let (original, outcome) = requests.get(envelope.account, &envelope.request_id)?;
    if *original == fingerprint(envelope)
        && let Ok(outcome) = Outcome::decode(outcome)
    {
        return Some(Outcome { is_replay: true, ..outcome });
    }
    let message = format!(
        "The request ID `{}` was already used for a different request.",
        envelope.request_id
    );
    Some(Outcome::new(Err(Rejection::new(RejectionKind::IdempotencyMismatch, message))))
}

/// Stores an outcome for retries, if the request has an ID. Returns the rows to write.
pub(crate) fn store_outcome(
    requests: &mut IdempotencyStore,
    envelope: &Envelope,
    time: u64,
    outcome: &Outcome,
) -> Vec<LocalRow> {
    if envelope.request_id.is_empty() {
        return Vec::new();
    }
    let request = (envelope.account, envelope.request_id.as_str());
    requests.record(request, time, fingerprint(envelope), outcome.encode_to_vec())
}

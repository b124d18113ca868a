//! Encoded authorization messages: the details of a denied request, in AWS's format.
//!
//! A denied caller learns only the type of policy that denied it. The matched statements and the
//! request context are included in the error in encrypted form, and only principals in the same
//! account with `sts:DecodeAuthorizationMessage` can read them.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value as Json, json};
use tidegate_authn::{ClusterKey, SealError};
use tidegate_base::AccountId;
use tidegate_policy::{Decision, Effect, Principal, Request, StatementRef};

/// Maximum length of an encoded message in characters, as in AWS.
pub const AUTHORIZATION_MESSAGE_MAX: usize = 10_240;

/// The details of a denied request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    account: Option<AccountId>,
    message: String,
}

/// Returns the label that binds a sealed message to one account.
fn seal_label(account: AccountId) -> String {
    format!("authorization message v1 {account}")
}

fn principal(principal: &Principal) -> Json {
    let name = principal.username.as_deref().or_else(|| principal.arn.rsplit('/').next());
    json!({ "id": &*principal.user_id, "name": name, "arn": &*principal.arn })
}

fn statement(statement_ref: &StatementRef, effect: Effect) -> Json {
    let source = statement_ref.policy.source();
    json!({
        "statementId": statement_ref.sid().unwrap_or_default(),
        "effect": if effect == Effect::Allow { "ALLOW" } else { "DENY" },
        "policy": source.arn().map_or_else(|| source.to_string(), str::to_owned),
    })
}

fn conditions(request: &Request<'_>) -> Json {
    let condition = |(key, values): (&str, &[String])| {
        let values: Vec<Json> = values.iter().map(|value| json!({ "value": value })).collect();
        json!({ "key": key, "values": { "items": values } })
    };
    let session = request.principal.session.iter().flat_map(|s| s.iter());
    let entries = request.context.iter().chain(session).map(|(key, value)| (key, value.as_slice()));
    json!({ "items": entries.map(condition).collect::<Vec<_>>() })
}

impl Denial {
    /// Describes the request that `decision` denied.
    pub fn new(request: &Request<'_>, decision: &Decision) -> Self {
        let matched = decision
            .statements
            .iter()
            .map(|statement_ref| statement(statement_ref, decision.effect));
        let message = json!({
            "allowed": false,
            "explicitDeny": decision.effect == Effect::ExplicitDeny,
            "matchedStatements": { "items": matched.collect::<Vec<_>>() },
            "failures": { "items": [] },
            "context": {
                "principal": principal(request.principal),
                "action": request.action.to_string(),
                "resource": request.resource,
                "conditions": conditions(request),
            },
        });
        Self { account: request.principal.account, message: message.to_string() }
    }

    /// Encrypts the details for the caller's account. `nonce` must be random and never reused.
    /// Returns `None` if the result would exceed [`AUTHORIZATION_MESSAGE_MAX`] or the caller has no
    /// account.
    pub fn encode(&self, key: &ClusterKey, nonce: [u8; 12]) -> Option<String> {
        let sealed = key.seal(&seal_label(self.account?), self.message.as_bytes(), nonce).ok()?;
        let encoded = URL_SAFE_NO_PAD.encode(sealed);
        (encoded.len() <= AUTHORIZATION_MESSAGE_MAX).then_some(encoded)
    }
}

/// Decrypts a message that [`Denial::encode`] produced for `account` and returns its JSON.
pub fn decode_authorization_message(
    key: &ClusterKey,
    account: AccountId,
    encoded: &str,
) -> Result<String, SealError> {
    let sealed = URL_SAFE_NO_PAD.decode(encoded.trim()).map_err(|_| SealError::Altered)?;
    let plaintext = key.open(&seal_label(account), &sealed)?;
    String::from_utf8(plaintext).map_err(|_| SealError::Altered)
}

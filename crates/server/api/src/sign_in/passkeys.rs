//! Registers and verifies passkeys with `webauthn-rs`.
//!
//! No node stores a challenge: it is derived from the browser's cookie and a time, so any node can
//! verify the response. The Raft group accepts only a time later than the passkey's last one, so
//! each challenge works once.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use tidegate_authn::payload_hash;
use tidegate_cluster::config::NodeConfig;
use tidegate_console::sign_in::Ceremony;
use tidegate_model::{
    AccountState,
    sign_in::{Passkey, PasskeyAssertion},
};
use tidegate_service::{ServiceError, View};
use webauthn_rs_core::{
    WebauthnCore,
    proto::{COSEAlgorithm, Credential, PublicKeyCredential, UserVerificationPolicy},
};

use super::{reply::invalid, request::Request};

/// How long a challenge is valid, in milliseconds.
const CHALLENGE_LIFETIME_MS: u64 = 15 * 60_000;
/// Maximum size of a stored credential.
const CREDENTIAL_BYTES_MAX: usize = 4_096;
/// How long the browser waits for the user.
const TIMEOUT: Duration = Duration::from_mins(5);
/// The position of the flags in authenticator data (`WebAuthn`, section 6.1).
const FLAGS_OFFSET: usize = 32;
/// The flag of a credential that can be synced between devices.
const BACKUP_ELIGIBLE: u8 = 1 << 3;

/// Rejects a `console.url` that would accidentally invalidate the cluster's passkeys.
///
/// # Errors
/// A message for the operator.
pub fn check_console_name(config: &NodeConfig, view: &View) -> Result<(), String> {
    let name = config.console.host();
    let accounts = view.groups.values().flat_map(tidegate_model::GroupState::accounts);
    let mut names = accounts
        .flat_map(|account| {
            let states = account.resources(tidegate_model::ResourceKind::SignInState);
            let users = states.filter_map(|state| account.user_name(&state.value.name));
            users.flat_map(|user| account.passkeys(user))
        })
        .map(|passkey| &passkey.console);
    match names.find(|old| **old != name && !config.console.former_names.contains(old)) {
        Some(old) if !name.is_empty() => Err(format!(
            "users have passkeys for `{old}`, which browsers will not offer to `{name}`: restore \
             console.url, or have users generate recovery codes and then set \
             console.former_names = [\"{old}\"]"
        )),
        _ => Ok(()),
    }
}

/// Uses the library's core, because its facade requires user verification and so rejects keys that
/// are only used for MFA.
fn verifier(req: &Request<'_>) -> Result<WebauthnCore, ServiceError> {
    let origins = vec![req.origin().parse().map_err(ServiceError::internal)?];
    Ok(WebauthnCore::new_unsafe_experts_only(
        "Tidegate",
        &req.cluster.config.console.host(),
        origins,
        TIMEOUT,
        None,
        None,
    ))
}

fn challenge(req: &Request<'_>, time: u64) -> Value {
    URL_SAFE_NO_PAD.encode(req.flow_hash(&["passkey", &time.to_string()])).into()
}

/// Returns the time of the challenge that the form responds to, unless it is too old.
pub(super) fn challenge_time(req: &Request<'_>) -> Option<u64> {
    req.field("challenged")
        .parse()
        .ok()
        .filter(|time| req.real_now().abs_diff(*time) < CHALLENGE_LIFETIME_MS)
}

fn short_id(credential_id: &[u8]) -> String {
    payload_hash(credential_id).chars().take(26).collect::<String>().to_ascii_uppercase()
}

/// Requests any passkey of this console. Listing a user's passkeys would reveal that it exists.
pub(super) fn request_options(req: &Request<'_>) -> Ceremony {
    req.begin_flow();
    let time = req.real_now();
    let options = json!({
        "challenge": challenge(req, time),
        "rpId": req.cluster.config.console.host(),
        "userVerification": "preferred",
        "timeout": TIMEOUT.as_millis(),
    });
    Ceremony { options: options.to_string(), time }
}

pub(super) fn verify<'p>(
    req: &Request<'_>,
    response: &PublicKeyCredential,
    passkeys: &'p [Passkey],
) -> Option<(&'p Passkey, PasskeyAssertion)> {
    let (id, challenged) = (short_id(response.get_credential_id()), challenge_time(req)?);
    let passkey =
        passkeys.iter().find(|passkey| passkey.id == id && passkey.challenged_at < challenged)?;
    let state = json!({
        "credentials": [],
        "policy": "preferred",
        "challenge": challenge(req, challenged),
        "allow_backup_eligible_upgrade": false,
    });
    let state = serde_json::from_value(state).ok()?;
    let mut credential: Credential = serde_json::from_str(&passkey.credential).ok()?;
    // Providers change a passkey's backup flags, and no control depends on them. The library
    // therefore gets the current eligibility, and only rejects a backup that contradicts it.
    let flags = response.response.authenticator_data.get(FLAGS_OFFSET)?;
    credential.backup_eligible = flags & BACKUP_ELIGIBLE != 0;
    // The Raft group checks the counter, because it has the latest value.
    credential.counter = 0;
    let result =
        verifier(req).ok()?.authenticate_single_credential(response, &state, &credential).ok()?;
    // A thief can set a PIN on a key that was registered without one.
    let is_user_verified = result.user_verified() && credential.user_verified;
    let counter = (!result.backup_eligible()).then(|| result.counter());
    Some((passkey, PasskeyAssertion { id, challenged_at: challenged, counter, is_user_verified }))
}

/// Returns the browser's options and the library's state for registering a passkey.
fn registration(
    req: &Request<'_>,
    account: &AccountState,
    user: &str,
    time: u64,
) -> Result<[Value; 2], ServiceError> {
    let entity =
        account.user_id(user).ok_or_else(|| ServiceError::internal("the user does not exist"))?;
    let handle = format!("{}/{entity}", account.id());
    let name =
        format!("{} in {}", if user.is_empty() { "The root user" } else { user }, account.id());
    let existing = account
        .passkeys(user)
        .iter()
        .filter_map(|p| serde_json::from_str::<Credential>(&p.credential).ok());
    let verifier = verifier(req)?;
    let builder = verifier
        .new_challenge_register_builder(handle.as_bytes(), &name, &name)
        .map_err(ServiceError::internal)?
        .credential_algorithms(COSEAlgorithm::secure_algs())
        .user_verification_policy(UserVerificationPolicy::Preferred)
        .require_resident_key(true)
        .exclude_credentials(Some(existing.map(|credential| credential.cred_id).collect()));
    let (options, state) =
        verifier.generate_challenge_register(builder).map_err(ServiceError::internal)?;
    let mut documents = [json!(options.public_key), json!(state)];
    for members in documents.iter_mut().filter_map(Value::as_object_mut) {
        members.insert("challenge".to_owned(), challenge(req, time));
    }
    Ok(documents)
}

pub(super) fn creation_options(
    req: &Request<'_>,
    account: &AccountState,
    user: &str,
) -> Result<Ceremony, ServiceError> {
    req.begin_flow();
    let time = req.real_now();
    let [options, _] = registration(req, account, user, time)?;
    Ok(Ceremony { options: options.to_string(), time })
}

pub(super) fn register(
    req: &Request<'_>,
    account: &AccountState,
    user: &str,
) -> Result<Passkey, ServiceError> {
    let rejected =
        |reason: &dyn core::fmt::Display| invalid(format!("The passkey was not added: {reason}"));
    let time = challenge_time(req).ok_or_else(|| rejected(&"the page has expired"))?;
    let [_, state] = registration(req, account, user, time)?;
    let response = serde_json::from_str(req.field("credential"))
        .map_err(|_| rejected(&"the browser sent no credential"))?;
    let created = verifier(req)?
        .register_credential(
            &response,
            &serde_json::from_value(state).map_err(ServiceError::internal)?,
            None,
        )
        .map_err(|e| rejected(&e))?;
    let credential = json!(created).to_string();
    if credential.len() > CREDENTIAL_BYTES_MAX {
        return Err(rejected(&"it is too large"));
    }
    Ok(Passkey {
        id: short_id(&created.cred_id),
        label: req.field("label").chars().filter(|c| !c.is_control()).take(40).collect(),
        credential,
        console: req.cluster.config.console.host(),
        counter: created.counter,
        ..Passkey::default()
    })
}

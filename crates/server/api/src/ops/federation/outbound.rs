//! Outbound federation: an account as the issuer of identity tokens for its own principals.

use serde_json::{Map, Value, json};
use tidegate_authn::{JwsAlgorithm, SIGNING_ALGORITHMS, TokenKey};
use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{
    Command,
    federation::{ChangeOutbound, Outbound, OutboundKey},
};
use tidegate_service::{CALLER_CLAIM, STS_CLAIM, add_session_context_keys, check, check_tags};

use super::published;
use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::{
        iam::{
            shapes,
            support::{replay_or, reply},
        },
        sts,
    },
};

/// The default lifetime of a token in seconds, as in AWS.
const DURATION_SECONDS_DEFAULT: u64 = 300;
/// The maximum size of the claims. With its signature, a token still fits in most servers' headers.
const CLAIMS_BYTES_MAX: usize = 4_096;

fn disabled(code: Code) -> ApiError {
    ApiError::new(code, "Outbound web identity federation is not enabled for this account.")
        .with_detail("issuer", "disabled")
}

/// Generates and seals a signing key, on a blocking thread because RSA takes up to a second.
async fn generate_key(cx: &Context, algorithm: JwsAlgorithm) -> Result<OutboundKey, ApiError> {
    let id = hex::encode(cx.random_id());
    let created = cx.run_blocking(move || {
        let key = TokenKey::generate(algorithm)?;
        Ok::<_, tidegate_authn::SigningError>((key.to_pkcs8()?, key))
    });
    let (private, key) = created.await?.map_err(ApiError::internal)?;
    let sealed = cx.seal_secret(&id, &private)?;
    let jwk = key.jwk(&id).to_string();
    Ok(OutboundKey { id, algorithm: algorithm.name().to_owned(), sealed, jwk, created: 0 })
}

pub(crate) async fn enable(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    // Key generation is expensive, so the permission and the state are checked first.
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let mut change = ChangeOutbound { enabled: true, ..ChangeOutbound::default() };
    let committed = if account.outbound().is_some_and(|o| o.enabled) {
        let message = "Outbound web identity federation is already enabled for this account.";
        let error = ApiError::new(Code::FeatureEnabled, message);
        // Without keys the command can only succeed as a replay.
        replay_or(cx, Command::ChangeOutbound(change), error).await?
    } else {
        change.issuer = published::issuer(&cx.config().issuer_url(), account.id());
        for algorithm in SIGNING_ALGORITHMS {
            change.keys.push(generate_key(cx, algorithm).await?);
        }
        cx.commit(Command::ChangeOutbound(change)).await?
    };
    Ok(Fields::new().with("IssuerIdentifier", reply!(committed, Outbound)?.issuer))
}

pub(crate) async fn disable(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let command = Command::ChangeOutbound(ChangeOutbound::default());
    if account.outbound().is_some_and(|o| o.enabled) {
        cx.commit(command).await?;
    } else {
        replay_or(cx, command, disabled(Code::FeatureDisabled)).await?;
    }
    Ok(Fields::new())
}

pub(crate) async fn get_info(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let outbound = account.outbound().filter(|o| o.enabled);
    let outbound = outbound.ok_or_else(|| disabled(Code::FeatureDisabled))?;
    Ok(Fields::new()
        .with("IssuerIdentifier", &*outbound.issuer)
        .with("JwtVendingEnabled", outbound.enabled))
}

/// Returns a token's expiry in seconds since the Unix epoch. It never outlives the caller's
/// session.
fn expiry(cx: &Context, input: &Fields, now: u64) -> Result<u64, ApiError> {
    let requested = input.integer("DurationSeconds").and_then(|n| u64::try_from(n).ok());
    let session_end = match cx.caller()?.reference.expires {
        0 => u64::MAX,
        millis => millis / 1000,
    };
    match requested {
        Some(seconds) if now + seconds > session_end => Err(ApiError::new(
            Code::SessionDurationEscalation,
            "The requested token duration would extend the session beyond its original \
             expiration time.",
        )),
        Some(seconds) => Ok(now + seconds),
        None => Ok((now + DURATION_SECONDS_DEFAULT).min(session_end)),
    }
}

/// Returns the claims of a token.
fn claims(
    cx: &Context,
    input: &Fields,
    outbound: &Outbound,
    now: u64,
    expires: u64,
) -> Result<Value, ApiError> {
    let caller = cx.caller()?;
    let principal = &caller.resolved.principal;
    let tags = |all: Vec<(String, String)>| -> Map<String, Value> {
        all.into_iter().map(|(key, value)| (key, Value::String(value))).collect()
    };
    let mut sts_claim = Map::new();
    sts_claim.insert("aws_account".to_owned(), json!(caller.account.to_string()));
    sts_claim.insert("source_region".to_owned(), json!(cx.node_region()));
    sts_claim.insert("principal_id".to_owned(), json!(&*principal.arn));
    let principal_tags =
        principal.tags.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let request_tags = shapes::read_tags(input).into_iter().map(|t| (t.key, t.value)).collect();
    for (name, tags) in
        [("principal_tags", tags(principal_tags)), ("request_tags", tags(request_tags))]
    {
        if !tags.is_empty() {
            sts_claim.insert(name.to_owned(), Value::Object(tags));
        }
    }
    if let Some(federation) = &caller.reference.federation
        && !federation.provider.is_empty()
    {
        sts_claim.insert("federated_provider".to_owned(), json!(federation.provider));
    }
    if !caller.reference.source_identity.is_empty() {
        sts_claim.insert("source_identity".to_owned(), json!(caller.reference.source_identity));
    }
    if caller.reference.expires != 0 {
        let session_end = UnixMillis(caller.reference.expires / 1000 * 1000);
        sts_claim.insert("original_session_exp".to_owned(), json!(session_end.to_string()));
    }
    let audiences = input.texts("Audience");
    let audience = match audiences.as_slice() {
        [one] => json!(one),
        many => json!(many),
    };
    Ok(json!({
        "iss": outbound.issuer,
        "sub": &*principal.principal_arn,
        "aud": audience,
        "iat": now,
        "exp": expires,
        "jti": hex::encode(cx.random_id()),
        STS_CLAIM: sts_claim,
    }))
}

pub(crate) async fn get_token(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("SigningAlgorithm");
    let algorithm = SIGNING_ALGORITHMS.into_iter().find(|a| a.name() == name).ok_or_else(|| {
        let message = format!(
            "1 validation error detected: Value '{name}' at 'signingAlgorithm' failed to satisfy \
             constraint: Member must satisfy enum value set: [ES384, RS256]"
        );
        ApiError::invalid(message)
    })?;
    let view = cx.view().await?;
    let now = cx.now().0 / 1000;
    let expires = expiry(cx, input, now)?;
    let mut caller = cx.revalidate(&view)?;
    caller.context.insert("sts:IdentityTokenAudience", input.texts("Audience"));
    caller.context.insert("sts:SigningAlgorithm", &*name);
    caller.context.insert("sts:DurationSeconds", (expires - now).to_string());
    let tags = shapes::read_tags(input);
    check_tags(&tags)?;
    add_session_context_keys(&mut caller.context, &tags, &[], "");
    cx.authorize_with(|| check(&caller, "sts:GetWebIdentityToken", "*"))?;
    if input.structures("Tags").next().is_some() {
        check(&caller, "sts:TagGetWebIdentityToken", "*")?;
    }
    let account = view.account(cx.caller()?.account)?;
    let outbound = account.outbound().filter(|o| o.enabled);
    let outbound = outbound.ok_or_else(|| disabled(Code::OutboundFederationDisabled))?;
    let mut claims = claims(cx, input, outbound, now, expires)?;
    if claims.to_string().len() > CLAIMS_BYTES_MAX {
        let message = format!(
            "The requested token payload size exceeds the maximum of {CLAIMS_BYTES_MAX} bytes. \
             Reduce the number of request tags or audiences."
        );
        return Err(ApiError::new(Code::JwtPayloadSizeExceeded, message));
    }
    // A quarantine of the caller must also cover sessions that this cluster issues for the token. A
    // token without the caller would bypass it.
    let Some(caller_token_text) = sts::caller_token(cx)? else {
        let message = "The session's policies and tags are too large to fit in a token.";
        return Err(ApiError::new(Code::JwtPayloadSizeExceeded, message));
    };
    if let Some(sts_claim) = claims.get_mut(STS_CLAIM).and_then(Value::as_object_mut) {
        sts_claim.insert(CALLER_CLAIM.to_owned(), json!(caller_token_text));
    }
    let stored = outbound.signing_key(algorithm.name());
    let stored = stored.ok_or_else(|| disabled(Code::OutboundFederationDisabled))?;
    let private = cx.open_secret(cx.caller()?.account, &stored.id, &stored.sealed)?;
    let private = zeroize::Zeroizing::new(private);
    let key = TokenKey::from_pkcs8(algorithm, &private).map_err(ApiError::internal)?;
    let token = key.sign(&stored.id, &claims).map_err(ApiError::internal)?;
    Ok(Fields::new().with("WebIdentityToken", token).with("Expiration", UnixMillis(expires * 1000)))
}

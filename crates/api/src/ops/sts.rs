//! Sessions, and who is asking.

use tidegate_authn::Session;
use tidegate_aws_protocol::{AwsError, Code, Fields};
use tidegate_model::AccountState;
use tidegate_policy::{Arn, UnixMillis, aws_managed};
use tidegate_service::{
    AssumeRole, GetFederationToken, assume_role as assume, check, check_may_assume,
    decode_authorization_message, get_federation_token as federate, get_session_token as begin,
};

use super::iam::{mfa, shapes};
use crate::context::{self, Evidence};
use tidegate_frontend::aws::{
    call::Call,
    response::{Answered, Outcome},
};

/// Bytes of a session's policies, their ARNs and its tags together, once they are packed.
const PACKED_MAX: usize = 2_048;
/// The same before they are packed: a token carries them as they are.
const UNPACKED_MAX: usize = 2 * PACKED_MAX;
/// Managed policies of one session.
const ARNS_MAX: usize = 10;

/// Parameters that are not served: to pass over one of them would give another session than was asked for.
const NOT_SERVED: [&str; 2] = ["ProvidedContexts", "MinimumSessionTokenSize"];

fn check_served(call: &Call<'_>) -> Result<(), AwsError> {
    let Some(name) = NOT_SERVED.into_iter().find(|n| call.input.get(n).is_some()) else {
        return Ok(());
    };
    let operation = &call.asked.operation.name;
    let message = format!("The parameter {name} of {operation} is not served here.");
    Err(AwsError::new(Code::UnsupportedOperation, message))
}

/// The policies of a session, inline and managed; managed ones of the account or of AWS.
fn policies(input: &Fields, account: &AccountState) -> Result<Vec<String>, AwsError> {
    let mut all: Vec<String> = input.text("Policy").map(ToOwned::to_owned).into_iter().collect();
    for descriptor in input.structures("PolicyArns") {
        let arn = descriptor.text_or_empty("arn");
        let own = account.policy(&arn).and_then(|p| p.versions.get(&p.meta.default_version));
        // AWS's own are too long for a token, and each node has them.
        let text = own.map(|v| v.document.clone()).or_else(|| {
            let name = account.aws_managed(&arn)?;
            aws_managed::find(&name).map(|p| p.arn.to_string())
        });
        all.push(text.ok_or_else(|| {
            let message = format!("Session policy {arn} does not exist or is not attachable.");
            AwsError::new(Code::MalformedPolicyDocument, message)
        })?);
    }
    Ok(all)
}

/// The same, with what is wrong with them apart: whoever may not have the session does not learn which
/// policies there are.
pub(in tidegate_frontend::aws) fn policies_later(
    input: &Fields,
    account: &AccountState,
) -> (Vec<String>, Result<(), AwsError>) {
    match policies(input, account) {
        Ok(policies) => (policies, Ok(())),
        Err(refusal) => (Vec::new(), Err(refusal)),
    }
}

/// How much of what a session may carry its policies, ARNs and tags use, in percent. It may be more than 100.
pub(crate) fn packed_percent<'t>(texts: impl Iterator<Item = &'t str>) -> usize {
    let all: Vec<u8> = texts.flat_map(|text| text.bytes().chain([0])).collect();
    // Nothing is packed that is longer than a token can carry.
    let size = if all.len() > UNPACKED_MAX {
        all.len()
    } else {
        miniz_oxide::deflate::compress_to_vec(&all, 6).len().min(all.len())
    };
    (size * 100).div_ceil(PACKED_MAX)
}

/// How much of what a session may carry is used, in percent; `None` where it carries nothing.
pub(in tidegate_frontend::aws) fn packed(input: &Fields) -> Result<Option<i64>, AwsError> {
    let mut texts: Vec<String> =
        input.structures("PolicyArns").map(|d| d.text_or_empty("arn")).collect();
    if texts.len() > ARNS_MAX {
        let message = format!(
            "The limit of ARNs for the PolicyArns parameter was exceeded. {ARNS_MAX} ARNs can be requested at most in an API request."
        );
        return Err(AwsError::new(Code::ValidationError, message));
    }
    for tag in input.structures("Tags") {
        texts.extend(["Key", "Value"].map(|member| tag.text_or_empty(member)));
    }
    texts.extend(input.text("Policy").map(ToOwned::to_owned));
    if texts.is_empty() {
        return Ok(None);
    }
    let percent = packed_percent(texts.iter().map(String::as_str));
    if percent > 100 {
        let message = format!(
            "Packed policy consumes {percent}% of allotted space, please use smaller policy."
        );
        return Err(AwsError::new(Code::PackedPolicyTooLarge, message));
    }
    Ok(Some(i64::try_from(percent).unwrap_or(100)))
}

/// A session as answers have it. The door may give a voter's session in its place.
pub(in tidegate_frontend::aws) fn credentials(
    cluster: &tidegate_cluster::cluster::Cluster,
    session: &Session,
    token: &str,
) -> Result<Fields, AwsError> {
    crate::forward::sessions::begun(cluster, session)?;
    Ok(Fields::new()
        .with("AccessKeyId", &*session.access_key_id)
        .with("SecretAccessKey", session.secret.expose())
        .with("SessionToken", token)
        .with("Expiration", UnixMillis(session.expires)))
}

fn seconds(call: &Call<'_>) -> u32 {
    let seconds = call.input.integer("DurationSeconds").unwrap_or_default();
    u32::try_from(seconds).unwrap_or_default()
}

pub(super) async fn assume_role(call: &Call<'_>) -> Outcome {
    check_served(call)?;
    check_may_assume(call.caller)?;
    let packed = packed(call.input)?;
    let mfa_at = mfa::authenticated(call).await?;
    let role_arn = call.text("RoleArn");
    let groups = call.groups_with(Arn::parse(&role_arn).ok().and_then(|arn| arn.account_id()));
    let seen = call.view_of(&groups).await?;
    let caller = context::still(call.cluster, &seen, call.caller)?;
    let (policies, readable) = policies_later(call.input, seen.account(call.caller.account)?);
    let request = AssumeRole {
        role_arn,
        session_name: call.text("RoleSessionName"),
        duration_seconds: seconds(call),
        policies,
        tags: shapes::read_tags(call.input),
        transitive_tag_keys: call.input.texts("TransitiveTagKeys"),
        source_identity: call.text("SourceIdentity"),
        external_id: call.text("ExternalId"),
        mfa_at,
    };
    let cluster = call.cluster;
    let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
    let now = cluster.platform.wall();
    let assumed = assume(&seen, &caller, &request, now, &mut entropy, &cluster.cluster_key)?;
    readable?;
    let session = &assumed.session;
    let user = Fields::new()
        .with("AssumedRoleId", format!("{}:{}", session.role_id, session.name))
        .with("Arn", &*assumed.arn);
    let output = Fields::new()
        .with("Credentials", credentials(cluster, session, &assumed.token)?)
        .with("AssumedRoleUser", user)
        .with_some("PackedPolicySize", packed)
        .with_text("SourceIdentity", &session.attributes.source_identity);
    call.seen_of(&seen, &groups, output)
}

pub(super) async fn get_session_token(call: &Call<'_>) -> Outcome {
    check_served(call)?;
    let mfa_at = mfa::authenticated(call).await?;
    let seen = call.view().await?;
    let caller = context::still(call.cluster, &seen, call.caller)?;
    let cluster = call.cluster;
    let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
    let now = cluster.platform.wall();
    let key = &cluster.cluster_key;
    let issued = begin(&seen, &caller, seconds(call), mfa_at, now, &mut entropy, key)?;
    let fields = credentials(cluster, &issued.session, &issued.token)?;
    call.seen(&seen, Fields::new().with("Credentials", fields))
}

pub(super) async fn get_federation_token(call: &Call<'_>) -> Outcome {
    check_served(call)?;
    let packed = packed(call.input)?;
    let seen = call.view().await?;
    let caller = context::still(call.cluster, &seen, call.caller)?;
    let (policies, readable) = policies_later(call.input, seen.account(call.caller.account)?);
    let request = GetFederationToken {
        name: call.text("Name"),
        duration_seconds: seconds(call),
        policies,
        tags: shapes::read_tags(call.input),
    };
    let cluster = call.cluster;
    let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
    let now = cluster.platform.wall();
    let issued = federate(&seen, &caller, &request, now, &mut entropy, &cluster.cluster_key)?;
    readable?;
    let (account, name) = (call.caller.account, &request.name);
    let partition = call.caller.state.partition();
    let user = Fields::new()
        .with("FederatedUserId", format!("{account}:{name}"))
        .with("Arn", format!("arn:{partition}:sts::{account}:federated-user/{name}"));
    let output = Fields::new()
        .with("Credentials", credentials(cluster, &issued.session, &issued.token)?)
        .with("FederatedUser", user)
        .with_some("PackedPolicySize", packed);
    call.seen(&seen, output)
}

/// Reads what a refusal of this account's said to whoever may read it.
pub(super) async fn decode_message(call: &Call<'_>) -> Outcome {
    let seen = call.view().await?;
    let caller = context::still(call.cluster, &seen, call.caller)?;
    check(&caller, "sts:DecodeAuthorizationMessage", "*")?;
    let (key, encoded) = (&call.cluster.cluster_key, call.text("EncodedMessage"));
    let message = decode_authorization_message(key, call.caller.account, &encoded);
    let message = message.map_err(|_| {
        let message =
            "The encoded message is not valid: this cluster did not make it for this account.";
        AwsError::new(Code::InvalidAuthorizationMessage, message)
    })?;
    call.seen(&seen, Fields::new().with("DecodedMessage", message))
}

/// Needs no permission, as with AWS.
pub(super) async fn get_caller_identity(call: &Call<'_>) -> Outcome {
    let principal = &call.caller.resolved.principal;
    let output = Fields::new()
        .with("UserId", &*principal.user_id)
        .with("Account", call.caller.account.to_string())
        .with("Arn", &*principal.arn);
    let Answered { output, evidence } = call.seen(&call.view().await?, output)?;
    let caller = context::shown(call.cluster, call.caller);
    let evidence = evidence.map(|evidence| Evidence { caller, ..evidence });
    Ok(Answered { output, evidence })
}

pub(super) async fn get_access_key_info(call: &Call<'_>) -> Outcome {
    let id = call.text("AccessKeyId");
    let seen = call.view().await?;
    let caller = context::still(call.cluster, &seen, call.caller)?;
    check(&caller, "sts:GetAccessKeyInfo", "*")?;
    let account = seen.directory.account_of_key(&id).ok_or_else(|| {
        AwsError::new(Code::ValidationError, format!("Invalid AccessKeyId: {id}"))
    })?;
    let output = Fields::new().with("Account", account.to_string());
    Ok(Answered { output, evidence: None })
}

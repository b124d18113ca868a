//! STS operations for signed requests: sessions and caller identity.

use http::HeaderName;
use tidegate_authn::Session;
use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::{AccountId, Arn, UnixMillis};
use tidegate_model::AccountState;
use tidegate_policy::aws_managed;
use tidegate_replica::GroupId;
use tidegate_service::{
    self as service, AssumeRole, AssumeRoot, GetFederationToken, check_can_assume_roles,
    decode_authorization_message,
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::{iam::shapes, mfa_codes},
};

/// In a response to `GetCallerIdentity`, the caller token.
const CALLER_HEADER: HeaderName = HeaderName::from_static("x-tidegate-caller");

/// The maximum packed size of a session's policies, policy ARNs and tags, in bytes.
const PACKED_MAX: usize = 2_048;
/// Their maximum size before packing, which is how a session token stores them.
const UNPACKED_MAX: usize = 2 * PACKED_MAX;
/// The maximum number of managed session policies.
const ARNS_MAX: usize = 10;

/// Rejected, because ignoring one would issue a different session than the client requested.
const UNSUPPORTED_PARAMETERS: [&str; 2] = ["ProvidedContexts", "MinimumSessionTokenSize"];

fn reject_unsupported(cx: &Context, input: &Fields) -> Result<(), ApiError> {
    let Some(name) = UNSUPPORTED_PARAMETERS.into_iter().find(|n| input.probe(n).is_some()) else {
        return Ok(());
    };
    let operation = cx.operation().name;
    let message = format!("The parameter {name} of {operation} is not supported.");
    Err(ApiError::new(Code::UnsupportedOperation, message))
}

/// Returns the inline session policies: AWS's one `Policy`, or gRPC's list of them.
fn inline_policies(input: &Fields) -> impl Iterator<Item = String> {
    let listed = match input.extension("Policies") {
        Some(Value::List(policies)) => policies.as_slice(),
        _ => &[],
    };
    input.get("Policy").into_iter().chain(listed).filter_map(Value::as_text).map(str::to_owned)
}

/// Returns the inline and managed session policies of a request.
fn policies(input: &Fields, account: &AccountState) -> Result<Vec<String>, ApiError> {
    let mut all: Vec<String> = inline_policies(input).collect();
    for descriptor in input.structures("PolicyArns") {
        let arn = descriptor.text_or_empty("arn");
        let customer = account.policy(&arn).and_then(|p| p.versions.get(&p.meta.default_version));
        // AWS managed policies are too long for a token, and every node has them.
        let text = customer.map(|v| v.document.clone()).or_else(|| {
            let policy = account.aws_policy(&arn)?;
            let is_built_in = aws_managed::find(policy.arn.as_str()).is_some();
            Some(if is_built_in { policy.arn.to_string() } else { policy.document.to_string() })
        });
        all.push(text.ok_or_else(|| {
            let message = format!("Session policy {arn} does not exist or is not attachable.");
            ApiError::new(Code::MalformedPolicyDocument, message)
        })?);
    }
    Ok(all)
}

/// Returns the session policies, and separately any error in looking them up. Report that error
/// only after authorization, so that it does not reveal which policies exist.
pub(crate) fn session_policies(
    input: &Fields,
    account: &AccountState,
) -> (Vec<String>, Result<(), ApiError>) {
    match policies(input, account) {
        Ok(policies) => (policies, Ok(())),
        Err(error) => (Vec::new(), Err(error)),
    }
}

/// Returns the packed size of session policies, ARNs and tags as a percentage of the limit. It can
/// exceed 100.
fn packed_percent<'t>(texts: impl Iterator<Item = &'t str>) -> usize {
    let all: Vec<u8> = texts.flat_map(|text| text.bytes().chain([0])).collect();
    // Input that does not fit in a token is not worth compressing.
    let size = if all.len() > UNPACKED_MAX {
        all.len()
    } else {
        miniz_oxide::deflate::compress_to_vec(&all, 6).len().min(all.len())
    };
    (size * 100).div_ceil(PACKED_MAX)
}

/// Returns `PackedPolicySize`, or `None` if the request has no policies or tags.
pub(crate) fn packed_size(input: &Fields) -> Result<Option<i64>, ApiError> {
    let mut texts: Vec<String> =
        input.structures("PolicyArns").map(|d| d.text_or_empty("arn")).collect();
    if texts.len() > ARNS_MAX {
        let message = format!(
            "The limit of ARNs for the PolicyArns parameter was exceeded. {ARNS_MAX} ARNs can be \
             requested at most in an API request."
        );
        return Err(ApiError::invalid(message));
    }
    // The operations for federated identities have no `Tags`.
    if input.probe("Tags").is_some() {
        texts.extend(shapes::read_tags(input).into_iter().flat_map(|tag| [tag.key, tag.value]));
    }
    texts.extend(inline_policies(input));
    if texts.is_empty() {
        return Ok(None);
    }
    let percent = packed_percent(texts.iter().map(String::as_str));
    if percent > 100 {
        let message = format!(
            "Packed policy consumes {percent}% of allotted space, please use smaller policy."
        );
        return Err(ApiError::new(Code::PackedPolicyTooLarge, message));
    }
    Ok(Some(i64::try_from(percent).unwrap_or(100)))
}

/// Returns the `Credentials` of a session. If only this node would accept them, the pipeline tries
/// to get a voter's instead.
pub(crate) fn credentials(
    cx: &Context,
    session: &Session,
    token: &str,
) -> Result<Fields, ApiError> {
    cx.prefer_voter_for(session)?;
    cx.record_session(session);
    Ok(Fields::new()
        .with("AccessKeyId", &*session.access_key_id)
        .with("SecretAccessKey", session.secret.expose())
        .with("SessionToken", token)
        .with("Expiration", UnixMillis(session.expires)))
}

/// Returns the requested session duration; 0 selects the default.
pub(crate) fn duration_seconds(input: &Fields) -> u32 {
    input.unsigned("DurationSeconds").unwrap_or_default()
}

/// Returns the Raft groups that hold the caller's account and `other`.
fn groups_of(cx: &Context, other: Option<AccountId>) -> Result<Vec<GroupId>, ApiError> {
    let view = cx.current_view()?;
    let mut groups = view.groups_of(cx.caller()?.account);
    for group in other.iter().flat_map(|account| view.groups_of(*account)) {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    Ok(groups)
}

pub(crate) async fn assume_role(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    reject_unsupported(cx, input)?;
    check_can_assume_roles(cx.caller()?)?;
    let packed_size = packed_size(input)?;
    let mfa_at = mfa_codes::consume(cx, input).await?;
    let role_arn = input.required_text("RoleArn");
    let role_account = Arn::parse(&role_arn).ok().and_then(|arn| arn.account_id());
    let view = cx.view_of(&groups_of(cx, role_account)?).await?;
    let caller = cx.revalidate(&view)?;
    let (policies, policies_found) = session_policies(input, view.account(cx.caller()?.account)?);
    let request = AssumeRole {
        role_arn,
        session_name: input.required_text("RoleSessionName"),
        duration_seconds: duration_seconds(input),
        policies,
        tags: shapes::read_tags(input),
        transitive_tag_keys: input.texts("TransitiveTagKeys"),
        source_identity: input.text_or_empty("SourceIdentity"),
        external_id: input.text_or_empty("ExternalId"),
        mfa_at,
    };
    let mut entropy = |bytes: &mut [u8]| cx.fill_random(bytes);
    let now = cx.now();
    let assumed = cx.authorize_with(|| {
        service::assume_role(&view, &caller, &request, now, &mut entropy, cx.cluster_key())
    })?;
    policies_found?;
    let session = &assumed.session;
    let user = Fields::new()
        .with("AssumedRoleId", format!("{}:{}", session.role_id, session.name))
        .with("Arn", &*assumed.arn);
    Ok(Fields::new()
        .with("Credentials", credentials(cx, session, &assumed.token)?)
        .with("AssumedRoleUser", user)
        .with_some("PackedPolicySize", packed_size)
        .with_text("SourceIdentity", &session.attributes.source_identity))
}

pub(crate) async fn get_session_token(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    reject_unsupported(cx, input)?;
    let mfa_at = mfa_codes::consume(cx, input).await?;
    let view = cx.view().await?;
    let caller = cx.revalidate(&view)?;
    let mut entropy = |bytes: &mut [u8]| cx.fill_random(bytes);
    let (seconds, now, key) = (duration_seconds(input), cx.now(), cx.cluster_key());
    let issued =
        service::get_session_token(&view, &caller, seconds, mfa_at, now, &mut entropy, key)?;
    let fields = credentials(cx, &issued.session, &issued.token)?;
    Ok(Fields::new().with("Credentials", fields))
}

pub(crate) async fn get_federation_token(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    reject_unsupported(cx, input)?;
    let packed_size = packed_size(input)?;
    let view = cx.view().await?;
    let caller = cx.revalidate(&view)?;
    let (policies, policies_found) = session_policies(input, view.account(cx.caller()?.account)?);
    let request = GetFederationToken {
        name: input.required_text("Name"),
        duration_seconds: duration_seconds(input),
        policies,
        tags: shapes::read_tags(input),
    };
    let mut entropy = |bytes: &mut [u8]| cx.fill_random(bytes);
    let now = cx.now();
    let issued = cx.authorize_with(|| {
        service::get_federation_token(&view, &caller, &request, now, &mut entropy, cx.cluster_key())
    })?;
    policies_found?;
    let (account, name) = (cx.caller()?.account, &request.name);
    let partition = cx.caller()?.state.partition();
    let user = Fields::new()
        .with("FederatedUserId", format!("{account}:{name}"))
        .with("Arn", format!("arn:{partition}:sts::{account}:federated-user/{name}"));
    Ok(Fields::new()
        .with("Credentials", credentials(cx, &issued.session, &issued.token)?)
        .with("FederatedUser", user)
        .with_some("PackedPolicySize", packed_size))
}

/// Decodes the details of an authorization failure in the caller's account.
pub(crate) async fn decode_message(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    cx.read(ResourceRef::Account).await?;
    let (key, encoded) = (cx.cluster_key(), input.required_text("EncodedMessage"));
    let message = decode_authorization_message(key, cx.caller()?.account, &encoded);
    let message = message.map_err(|_| {
        let message =
            "The encoded message is not valid: it was not issued by this cluster for this account.";
        ApiError::new(Code::InvalidAuthorizationMessage, message)
    })?;
    Ok(Fields::new().with("DecodedMessage", message))
}

pub(crate) async fn get_access_key_info(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let id = input.required_text("AccessKeyId");
    let (view, _) = cx.read(ResourceRef::Account).await?;
    let account = view
        .directory
        .account_of_key(&id)
        .ok_or_else(|| ApiError::invalid(format!("Invalid AccessKeyId: {id}")))?;
    Ok(Fields::new().with("Account", account.to_string()))
}

/// Parses an account ID or the ARN of a root user.
fn parse_root_target(text: &str) -> Option<AccountId> {
    let Ok(arn) = Arn::parse(text) else { return text.parse().ok() };
    let is_root = arn.service() == "iam" && arn.region().is_empty() && arn.resource() == "root";
    arn.account_id().filter(|_| is_root)
}

pub(crate) async fn assume_root(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let principal = input.required_text("TargetPrincipal");
    let target_account = parse_root_target(&principal).ok_or_else(|| {
        let message = format!("The target {principal} is not an account ID or a root user ARN.");
        ApiError::invalid(message)
    })?;
    let task = match input.get("TaskPolicyArn") {
        Some(Value::Structure(fields)) => fields.text_or_empty("arn"),
        _ => String::new(),
    };
    let view = cx.view().await?;
    let caller = cx.revalidate(&view)?;
    let request = AssumeRoot {
        target: target_account,
        task_policy: task,
        duration_seconds: duration_seconds(input),
    };
    let mut entropy = |bytes: &mut [u8]| cx.fill_random(bytes);
    let now = cx.now();
    let assumed = cx.authorize_with(|| {
        service::assume_root(&view, &caller, &request, now, &mut entropy, cx.cluster_key())
    })?;
    let issued = credentials(cx, &assumed.session, &assumed.token)?;
    let source = &assumed.session.attributes.source_identity;
    Ok(Fields::new().with("Credentials", issued).with_text("SourceIdentity", source))
}

/// Returns the caller's sealed identity, which services pass on in authorization requests; `None`
/// if it is too large.
pub(crate) fn caller_token(cx: &Context) -> Result<Option<String>, ApiError> {
    Ok(service::seal_caller_token(&cx.caller()?.reference, cx.cluster_key(), cx.random()))
}

/// Needs no permission, as in AWS.
pub(crate) async fn get_caller_identity(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    cx.view().await?;
    if let Some(token) = caller_token(cx)? {
        cx.set_header(CALLER_HEADER, &token);
    }
    let caller = cx.caller()?;
    let principal = &caller.resolved.principal;
    Ok(Fields::new()
        .with("UserId", &*principal.user_id)
        .with("Account", caller.account.to_string())
        .with("Arn", &*principal.arn))
}

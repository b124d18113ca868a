//! The kinds of register that the checker uses, and how each is read and written through the public
//! API.

use tidegate_base::AccountId;
use tidegate_client::{CallError, Client, Credentials, Operation};
use tidegate_history::log::{ReadConsistency, State, WriteId};
use tidegate_proto::{
    common::v1::{
        AtLeastAsFresh, Consistency, ConsistencyMetadata, ErrorReason, ResponseMetadata,
        consistency::Mode,
    },
    decision::v1::{AuthorizationRequest, AuthorizeRequest, AuthorizeResponse, Effect},
    iam::v1::{
        AttachUserPolicyRequest, CreateUserRequest, DeleteUserPolicyRequest, DeleteUserRequest,
        DetachUserPolicyRequest, GetUserPolicyRequest, GetUserRequest, ListAccessKeysRequest,
        ListAttachedUserPoliciesRequest, PutUserPolicyRequest, Tag, UpdateAccessKeyRequest,
        UpdateAssumeRolePolicyRequest,
    },
    sts::v1::{AssumeRoleRequest, GetCallerIdentityRequest},
};
use tonic::Status;

use crate::duration::to_proto;

/// Name of the inline policy that backs a grant register.
pub(crate) const INLINE_POLICY_NAME: &str = "state";
/// Key of the tag that records which write created a user.
const WRITE_ID_TAG: &str = "write-id";

/// The IAM state that backs a register.
#[derive(Clone, Debug)]
pub(crate) enum RegisterKind {
    /// A user's inline policy. Its `Sid` identifies the write.
    Grant { user: String, arn: String },
    /// The existence of a user. Each user is created once and deleted at most once.
    User { user: String },
    /// The attachment of a managed policy to a user.
    Attached {
        user: String,
        /// The policy ARN.
        policy: String,
    },
    /// The status of an access key.
    Key { user: String, credentials: Credentials },
    /// A role's trust policy, observed by trying to assume the role.
    Trust {
        role: String,
        arn: String,
        /// The account that the policy trusts when the register is set.
        account: String,
        /// Credentials of the user that assumes the role. A root user cannot assume roles.
        assumer: Credentials,
    },
}

/// A piece of IAM state that the checker models as a read/write register.
#[derive(Clone, Debug)]
pub(crate) struct Register {
    /// Index of the register in the log.
    pub(crate) number: u32,
    pub(crate) kind: RegisterKind,
}

/// The value to write to a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DesiredState {
    /// An allowing grant, an existing user, an attached policy, an active key or a trusting role.
    Present,
    /// A grant with an explicit deny.
    Deny,
    /// Deleted, detached, inactive or not trusting.
    Absent,
}

impl Register {
    /// Returns the register's state after the write `id`.
    pub(crate) fn state(&self, desired: DesiredState, id: WriteId) -> State {
        match self.kind {
            // A missing key and an inactive key fail with the same error. The same goes for roles.
            _ if desired == DesiredState::Absent => State::Absent,
            RegisterKind::Grant { .. } | RegisterKind::User { .. } => State::WrittenBy(id),
            RegisterKind::Attached { .. } => State::Literal("attached"),
            RegisterKind::Key { .. } => State::Literal("active"),
            RegisterKind::Trust { .. } => State::Literal("trusted"),
        }
    }

    /// Returns the label under which writes are counted.
    pub(crate) fn write_label(&self) -> &'static str {
        match self.kind {
            RegisterKind::Grant { .. } => "write grant",
            RegisterKind::User { .. } => "write user",
            RegisterKind::Attached { .. } => "write attachment",
            RegisterKind::Key { .. } => "write key",
            RegisterKind::Trust { .. } => "write trust",
        }
    }

    /// Returns the label under which reads are counted.
    pub(crate) fn read_label(&self) -> &'static str {
        match self.kind {
            RegisterKind::Grant { .. } => "read grant",
            RegisterKind::User { .. } => "read user",
            RegisterKind::Attached { .. } => "read attachment",
            RegisterKind::Key { .. } => "read key",
            RegisterKind::Trust { .. } => "assume role",
        }
    }
}

/// Returns a trust policy that trusts `account`, or none of the checker's callers if `trusted` is
/// `false`.
pub(crate) fn trust_policy(account: &str, trusted: bool) -> String {
    let principal = if trusted {
        format!(r#"{{"AWS":"arn:aws:iam::{account}:root"}}"#)
    } else {
        r#"{"Service":"ec2.amazonaws.com"}"#.to_owned()
    };
    format!(
        r#"{{"Version":"2012-10-17",
        "Statement":{{"Effect":"Allow","Principal":{principal},"Action":"sts:AssumeRole"}}}}"#
    )
}

fn grant_policy(id: WriteId, effect: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17",
        "Statement":{{"Sid":"W{id}","Effect":"{effect}","Action":"s3:*","Resource":"*"}}}}"#
    )
}

async fn send_write<O: Operation>(
    client: &Client,
    request: O,
    metadata: impl Fn(O::Response) -> Option<ResponseMetadata>,
) -> Result<ResponseMetadata, CallError> {
    let missing = || CallError::from_status(Status::internal("the response has no metadata"));
    metadata(client.send(&request).await?).ok_or_else(missing)
}

async fn write_grant(
    client: &Client,
    user_name: String,
    (id, desired): (WriteId, DesiredState),
    request_id: String,
) -> Result<ResponseMetadata, CallError> {
    let (policy_name, validate_only) = (INLINE_POLICY_NAME.to_owned(), false);
    let effect = match desired {
        DesiredState::Present => "Allow",
        DesiredState::Deny => "Deny",
        DesiredState::Absent => {
            let request =
                DeleteUserPolicyRequest { user_name, policy_name, request_id, validate_only };
            return send_write(client, request, |a| a.metadata).await;
        }
    };
    let request = PutUserPolicyRequest {
        user_name,
        policy_name,
        policy_document: grant_policy(id, effect),
        request_id,
        validate_only,
    };
    send_write(client, request, |a| a.metadata).await
}

/// Writes a register. `request_id` makes retries idempotent, and `path` is the IAM path for new
/// users.
pub(crate) async fn write(
    client: &Client,
    register: &Register,
    (id, desired): (WriteId, DesiredState),
    path: &str,
    request_id: String,
) -> Result<ResponseMetadata, CallError> {
    let is_removal = desired == DesiredState::Absent;
    let validate_only = false;
    match register.kind.clone() {
        RegisterKind::Grant { user, .. } => {
            write_grant(client, user, (id, desired), request_id).await
        }
        RegisterKind::User { user: user_name } if is_removal => {
            let request = DeleteUserRequest { user_name, request_id, ..Default::default() };
            send_write(client, request, |a| a.metadata).await
        }
        RegisterKind::User { user } => {
            let request = CreateUserRequest {
                user_name: user,
                path: path.to_owned(),
                tags: vec![Tag { key: WRITE_ID_TAG.to_owned(), value: id.to_string() }],
                request_id,
                ..CreateUserRequest::default()
            };
            send_write(client, request, |a| a.metadata).await
        }
        RegisterKind::Attached { user: user_name, policy: policy_arn } if is_removal => {
            let request =
                DetachUserPolicyRequest { user_name, policy_arn, request_id, validate_only };
            send_write(client, request, |a| a.metadata).await
        }
        RegisterKind::Attached { user: user_name, policy: policy_arn } => {
            let request =
                AttachUserPolicyRequest { user_name, policy_arn, request_id, validate_only };
            send_write(client, request, |a| a.metadata).await
        }
        RegisterKind::Key { user, credentials } => {
            let request = UpdateAccessKeyRequest {
                user_name: user,
                access_key_id: credentials.access_key_id.clone(),
                status: if is_removal { "Inactive" } else { "Active" }.to_owned(),
                request_id,
                validate_only,
            };
            send_write(client, request, |a| a.metadata).await
        }
        RegisterKind::Trust { role, account, .. } => {
            let request = UpdateAssumeRolePolicyRequest {
                role_name: role,
                policy_document: trust_policy(&account, !is_removal),
                request_id,
                ..UpdateAssumeRolePolicyRequest::default()
            };
            send_write(client, request, |a| a.metadata).await
        }
    }
}

/// The observed state, an explicit-deny flag, and the consistency metadata if the response has any.
pub(crate) type ReadResult = (State, bool, Option<ConsistencyMetadata>);

/// Options for one read.
#[derive(Clone, Debug)]
pub(crate) struct ReadOptions {
    /// The consistency mode.
    pub(crate) mode: ReadConsistency,
    /// Consistency tokens that the response must cover.
    pub(crate) tokens: Vec<String>,
    /// Selects the alternate read path: fetch the policy instead of authorizing, or sign with the
    /// key instead of listing keys.
    pub(crate) use_alternate: bool,
}

impl ReadOptions {
    /// Returns options for an eventually consistent read.
    pub(crate) fn eventual() -> Self {
        Self { mode: ReadConsistency::Eventual, tokens: Vec::new(), use_alternate: false }
    }

    /// Returns the request's consistency field.
    pub(crate) fn consistency(&self) -> Option<Consistency> {
        let mode = match &self.mode {
            ReadConsistency::Eventual => return None,
            ReadConsistency::AtLeast(_) => {
                Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: self.tokens.clone() })
            }
            ReadConsistency::Bounded(bound) => Mode::Bounded(to_proto(*bound)),
            ReadConsistency::Strong => Mode::Strong(true),
        };
        Some(Consistency { mode: Some(mode) })
    }

    /// Returns a client that sends the tokens, for requests that have no consistency field.
    fn client_with_tokens(&self, client: &Client) -> Client {
        let client = client.session();
        for token in &self.tokens {
            client.observe_token(token);
        }
        client
    }
}

/// The result of a read whose error shows that the register is not set.
const ABSENT: ReadResult = (State::Absent, false, None);

/// Sends a read request. Returns `None` if the entity does not exist.
async fn find<O: Operation>(client: &Client, request: O) -> Result<Option<O::Response>, CallError> {
    match client.send(&request).await {
        Err(error) if error.kind() == ErrorReason::NoSuchEntity => Ok(None),
        result => result.map(Some),
    }
}

fn parse_write_id(sid: &str) -> Option<WriteId> {
    sid.strip_prefix('W')?.parse().ok()
}

async fn read_grant(
    client: &Client,
    (user, arn): (&str, &str),
    options: &ReadOptions,
) -> Result<ReadResult, CallError> {
    if options.use_alternate {
        let request = GetUserPolicyRequest {
            user_name: user.to_owned(),
            policy_name: INLINE_POLICY_NAME.to_owned(),
            consistency: options.consistency(),
        };
        let Some(response) = find(client, request).await? else { return Ok(ABSENT) };
        let document: serde_json::Value =
            serde_json::from_str(&response.policy_document).unwrap_or_default();
        let text =
            |name: &str| document.pointer(&format!("/Statement/{name}")).and_then(|v| v.as_str());
        let id = text("Sid").and_then(parse_write_id);
        let state = id.map_or(State::Literal("an unknown policy"), State::WrittenBy);
        return Ok((state, text("Effect") == Some("Deny"), response.consistency_metadata));
    }
    let request =
        AuthorizeRequest { request: Some(grant_request(arn)), consistency: options.consistency() };
    Ok(parse_grant(client.send(&request).await?))
}

/// Returns a request whose decision reveals the grant of the user `arn`.
pub(crate) fn grant_request(arn: &str) -> AuthorizationRequest {
    AuthorizationRequest {
        principal: arn.to_owned(),
        action: "s3:GetObject".to_owned(),
        resource: "arn:aws:s3:::tidegate-check/key".to_owned(),
        // Otherwise the bucket could belong to another account, and a follower would not decide.
        resource_owner: AccountId::in_arn(arn).map_or_default(|id| id.to_string()),
        ..AuthorizationRequest::default()
    }
}

/// Interprets the response to a [`grant_request`].
pub(crate) fn parse_grant(response: AuthorizeResponse) -> ReadResult {
    let Some(decision) = response.decision else {
        return (State::Literal("no decision"), false, response.consistency_metadata);
    };
    let id = decision.statements.first().and_then(|s| parse_write_id(&s.sid));
    let denies = decision.effect() == Effect::ExplicitDeny;
    (id.map_or(State::Absent, State::WrittenBy), denies, response.consistency_metadata)
}

async fn read_key(
    client: &Client,
    (user, key): (&str, &Credentials),
    options: &ReadOptions,
) -> Result<ReadResult, CallError> {
    let state = |active| if active { State::Literal("active") } else { State::Absent };
    if options.use_alternate {
        let key_client = options.client_with_tokens(client).with_credentials(key.clone());
        return match key_client.send(&GetCallerIdentityRequest {}).await {
            Ok(_) => Ok((state(true), false, None)),
            Err(error) if error.kind() == ErrorReason::InvalidClientTokenId => Ok(ABSENT),
            Err(error) => Err(error),
        };
    }
    let request = ListAccessKeysRequest {
        user_name: user.to_owned(),
        page_size: 10,
        consistency: options.consistency(),
        ..ListAccessKeysRequest::default()
    };
    let Some(response) = find(client, request).await? else { return Ok(ABSENT) };
    let found = response.access_keys.iter().find(|k| k.access_key_id == key.access_key_id);
    let state = found.map_or(State::Absent, |k| state(k.status == "Active"));
    Ok((state, false, response.consistency_metadata))
}

/// Reads a register once.
///
/// # Errors
///
/// Fails if the request is rejected for a reason unrelated to the register's state.
pub(crate) async fn read(
    client: &Client,
    register: &Register,
    options: &ReadOptions,
) -> Result<ReadResult, CallError> {
    match &register.kind {
        RegisterKind::Grant { user, arn } => read_grant(client, (user, arn), options).await,
        RegisterKind::Key { user, credentials } => {
            read_key(client, (user, credentials), options).await
        }
        RegisterKind::User { user } => {
            let request =
                GetUserRequest { user_name: user.clone(), consistency: options.consistency() };
            let Some(response) = find(client, request).await? else { return Ok(ABSENT) };
            let tags = response.user.unwrap_or_default().tags;
            let id = tags.iter().find(|t| t.key == WRITE_ID_TAG).and_then(|t| t.value.parse().ok());
            Ok((
                id.map_or(State::Literal("an unknown user"), State::WrittenBy),
                false,
                response.consistency_metadata,
            ))
        }
        RegisterKind::Attached { user, policy } => {
            let request = ListAttachedUserPoliciesRequest {
                user_name: user.clone(),
                page_size: 10,
                consistency: options.consistency(),
                ..ListAttachedUserPoliciesRequest::default()
            };
            let Some(response) = find(client, request).await? else { return Ok(ABSENT) };
            let is_attached = response.attached_policies.iter().any(|p| p.policy_arn == *policy);
            let state = if is_attached { State::Literal("attached") } else { State::Absent };
            Ok((state, false, response.consistency_metadata))
        }
        RegisterKind::Trust { arn, assumer, .. } => {
            let request = AssumeRoleRequest {
                role_arn: arn.clone(),
                role_session_name: "check".to_owned(),
                ..AssumeRoleRequest::default()
            };
            let assumer_client =
                options.client_with_tokens(client).with_credentials(assumer.clone());
            match assumer_client.send(&request).await {
                Ok(response) => {
                    Ok((State::Literal("trusted"), false, response.consistency_metadata))
                }
                Err(error) if error.kind() == ErrorReason::AccessDenied => Ok(ABSENT),
                Err(error) => Err(error),
            }
        }
    }
}

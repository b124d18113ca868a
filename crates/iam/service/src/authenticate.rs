//! Authenticates signed requests and enforces the caller's permissions.

pub(crate) mod bearer_validity;
pub(crate) mod cache;
pub(crate) mod guardrails;
pub(crate) mod issuer;

use std::sync::{Arc, OnceLock};

use tidegate_authn::{
    AuthnError, CachedKey, ClusterKey, RequestSignature, Secret, Session, SessionError,
    SessionKind, SessionTag, SigningKey,
};
use tidegate_base::{AccountId, Arn, UnixMillis};
use tidegate_model::{
    AccountState, CallerRef, Membership, RequiredPermission, ResolvedCaller, TargetResource,
    command::caller_kind, record::Tag,
};
use tidegate_policy::{Budget, Context, Request, WorkLimit, global_keys};
use tidegate_replica::GroupId;

use self::{
    bearer_validity::BearerValidity,
    cache::{CredentialCache, VerifiedSession},
};
use crate::{CheckLog, Denial, Reason, ServiceError, View, check_caller_status, federation};

/// The work that authorizing an API request may do on a serving thread: a few tens of milliseconds,
/// and thousands of times what is typical. Headers and tags are condition values, so without a
/// limit a caller could match long values against all of its own patterns.
pub(crate) const ENFORCEMENT_STEPS: u64 = 20_000_000;

/// An authenticated principal. Other crates get one only from functions that check its status.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Caller {
    /// The caller's identity as recorded in the Raft log.
    pub reference: CallerRef,
    /// The caller's account.
    pub account: AccountId,
    /// The Raft group that stores the account.
    pub group: GroupId,
    /// The account state that the caller was resolved against.
    pub state: Arc<AccountState>,
    /// The identity with its policies.
    pub resolved: Arc<ResolvedCaller>,
    /// The request's condition keys.
    pub context: Context,
    /// The account's place in its organization, from the same view as `state`.
    pub membership: Option<Arc<Membership>>,
    /// Collects the decisions about the caller's own permissions, for the audit record.
    pub checks: Option<CheckLog>,
    /// Set if a bearer token authenticated the caller, which is then only as valid as that token.
    pub(crate) bearer: Option<Arc<BearerValidity>>,
}

/// Returns the error for an access key that this node does not know.
pub fn unknown_key_error(id: &str) -> ServiceError {
    let message = format!(
        "the access key `{id:.24}` is inactive or unknown to this node; it may not have \
         propagated yet"
    );
    ServiceError::new(Reason::InvalidClientTokenId, message)
}

/// How far a session's issue time may be ahead of this node's clock. Signatures allow no more.
const ISSUED_AHEAD_MILLIS_MAX: u64 = 15 * 60_000;

/// Rejects a session from a clock that was far ahead, which would outlive its duration and escape
/// session revocations.
fn check_issue_time(issued: u64, now: UnixMillis) -> Result<(), ServiceError> {
    if issued <= now.0.saturating_add(ISSUED_AHEAD_MILLIS_MAX) {
        return Ok(());
    }
    let message = format!(
        "the session's issue time, {}, is in the future; request a new session",
        UnixMillis(issued)
    );
    Err(ServiceError::new(Reason::InvalidClientTokenId, message))
}

/// Converts a session to the form recorded in the Raft log.
pub(crate) fn caller_ref_from_session(session: Session) -> CallerRef {
    let attributes = session.attributes;
    let tag = |t: SessionTag| Tag { key: t.key, value: t.value };
    let transitive = attributes.tags.iter().filter(|t| t.transitive).map(|t| t.key.clone());
    CallerRef {
        kind: match session.kind {
            SessionKind::Role => caller_kind::SESSION,
            SessionKind::User => caller_kind::USER_SESSION,
            SessionKind::Federated => caller_kind::FEDERATED_SESSION,
        },
        account: session.account,
        id: session.role_id,
        access_key: session.access_key_id,
        session: session.name,
        expires: session.expires,
        has_session_policies: session.policies.is_some(),
        session_policies: session.policies.unwrap_or_default(),
        lineage: session.lineage,
        issued: session.issued,
        transitive_tag_keys: transitive.collect(),
        session_tags: attributes.tags.into_iter().map(tag).collect(),
        source_identity: attributes.source_identity,
        mfa_at: attributes.mfa_at,
        issued_ahead: attributes.ahead,
        time_resets: attributes.time_resets,
        import_id: 0,
        issuer: None,
        federation: session.federation.map(federation::to_log_record),
    }
}

/// Returns the error for a secret that is sealed with a key that only voters have.
fn secret_unavailable(id: &str) -> ServiceError {
    let message =
        format!("this node stores no secrets and needs a voter to verify access key {id}");
    ServiceError::new(Reason::NotReady, message)
}

/// The reason that a signed request has no caller.
#[derive(Debug)]
pub enum AuthenticationError {
    /// The signature is not valid.
    Signature(AuthnError),
    /// The credentials are unknown or unusable. The reason is [`Reason::NotReady`] if this node has
    /// neither the secret nor a signing key derived from it.
    Credentials(ServiceError),
}

impl From<ServiceError> for AuthenticationError {
    fn from(error: ServiceError) -> Self {
        Self::Credentials(error)
    }
}

/// Returns the caller of a signed request. `verify` checks the signature with the signing key.
///
/// The caller's status is checked only after that. An access key ID is no secret, so a client that
/// knows nothing else must not learn of a quarantine, a revocation or a disabled user.
pub fn authenticate(
    view: &View,
    cluster_key: &ClusterKey,
    cache: &CredentialCache,
    presented: &RequestSignature,
    now: UnixMillis,
    context: Context,
    verify: impl FnOnce(&SigningKey) -> Result<(), AuthnError>,
) -> Result<Caller, AuthenticationError> {
    let Credentials { state, reference, key, new_session } =
        look_up(view, cluster_key, cache, presented, now)?;
    verify(&key.key).map_err(AuthenticationError::Signature)?;
    let caller = Caller::resolve(view, state, reference, now, context)?;
    cache.signing_keys.insert(key);
    if let Some(session) = new_session {
        cache.insert_session(view, cluster_key, presented, *session);
    }
    Ok(caller)
}

/// Like [`authenticate`], for a request that a gateway relays. Accepts a service account.
pub fn authenticate_relayed(
    view: &View,
    cluster_key: &ClusterKey,
    cache: &CredentialCache,
    presented: &RequestSignature,
    now: UnixMillis,
    verify: impl FnOnce(&SigningKey) -> Result<(), AuthnError>,
) -> Result<Caller, AuthenticationError> {
    let Credentials { state, reference, key, new_session } =
        look_up(view, cluster_key, cache, presented, now)?;
    verify(&key.key).map_err(AuthenticationError::Signature)?;
    let resolved = state.resolve_relayed(&reference, now.0).map_err(ServiceError::from)?;
    let caller = Caller::checked(view, state, reference, resolved, now, Context::default())?;
    cache.signing_keys.insert(key);
    if let Some(session) = new_session {
        cache.insert_session(view, cluster_key, presented, *session);
    }
    Ok(caller)
}

/// Checks that the session token of an authenticated request, and its issuer's key, are still
/// valid. [`Caller::revalidate`] checks the rest.
pub fn revalidate_session_token(
    view: &View,
    cluster_key: &ClusterKey,
    cache: &CredentialCache,
    presented: &RequestSignature,
    now: UnixMillis,
) -> Result<(), ServiceError> {
    look_up(view, cluster_key, cache, presented, now).map(drop)
}

/// The credentials that a signature names.
struct Credentials<'v> {
    state: &'v Arc<AccountState>,
    reference: CallerRef,
    key: CachedKey,
    /// A session to cache once `key` has verified the signature.
    new_session: Option<Box<VerifiedSession>>,
}

/// Returns the credentials that a signature names. Its errors reach clients that have proved
/// nothing.
fn look_up<'v>(
    view: &'v View,
    cluster_key: &ClusterKey,
    cache: &CredentialCache,
    presented: &RequestSignature,
    now: UnixMillis,
) -> Result<Credentials<'v>, ServiceError> {
    let id = &presented.access_key_id;
    let account = view.directory.account_of_key(id).ok_or_else(|| unknown_key_error(id))?;
    // If the account is fenced, the key may be valid; this node just cannot verify it.
    let state = view.find_account(account)?.ok_or_else(|| unknown_key_error(id))?;
    if let Some(token) = &presented.session_token {
        let is_current = |session: &Arc<VerifiedSession>| {
            let VerifiedSession { reference, issuer_key, .. } = &**session;
            reference.account == account.as_u64()
                && now.0 < reference.expires
                && check_issue_time(reference.issued, now).is_ok()
                && issuer::is_listed(view, reference, issuer_key)
        };
        let credentials = |session: &VerifiedSession| Credentials {
            state,
            reference: session.reference.clone(),
            key: CachedKey::uncached(session.signing_key.clone()),
            new_session: None,
        };
        if let Some(session) = cache.session(cluster_key, presented).filter(is_current) {
            return Ok(credentials(&session));
        }
        let session = open_session(view, cluster_key, cache, presented, token, account, now)?;
        let found = credentials(&session);
        return Ok(Credentials { new_session: Some(Box::new(session)), ..found });
    }
    let stored = state.access_key(id).filter(|k| k.active).ok_or_else(|| unknown_key_error(id))?;
    let mut lineage = state.access_key_lineage(&stored.user);
    lineage.extend(stored.service_account.iter().flat_map(|s| &s.owner_keys).cloned());
    let key = cache.signing_keys.get(presented, stored.secret_version(), || {
        let plaintext = cluster_key.open_secret(id, &stored.sealed_secret).map_err(|e| {
            if e.is_unknown_key() { secret_unavailable(id) } else { unknown_key_error(id) }
        })?;
        String::from_utf8(plaintext).map(Secret::new).map_err(|_| unknown_key_error(id))
    })?;
    let kind = if stored.user.is_empty() { caller_kind::ROOT } else { caller_kind::USER };
    let reference = CallerRef {
        kind,
        account: account.as_u64(),
        access_key: id.clone(),
        import_id: stored.import_id,
        lineage,
        ..CallerRef::default()
    };
    Ok(Credentials { state, reference, key, new_session: None })
}

/// Opens the session token of a request for `account`, and verifies its issuer's signature.
fn open_session(
    view: &View,
    cluster_key: &ClusterKey,
    cache: &CredentialCache,
    presented: &RequestSignature,
    token: &str,
    account: AccountId,
    now: UnixMillis,
) -> Result<VerifiedSession, ServiceError> {
    let opened = Session::open_with_issuer(cluster_key, token, now.0);
    let (session, signature) = opened.map_err(|e| match e {
        SessionError::Expired => ServiceError::new(Reason::ExpiredToken, e.to_string()),
        _ => ServiceError::new(Reason::InvalidClientTokenId, e.to_string()),
    })?;
    if session.access_key_id != presented.access_key_id || session.account != account.as_u64() {
        return Err(unknown_key_error(&presented.access_key_id));
    }
    check_issue_time(session.issued, now)?;
    let (issuer, issuer_key) =
        issuer::verify(view, cluster_key.node(), &cache.signing_keys, signature.as_ref())?;
    let signing_key = SigningKey::derive(&session.secret, presented);
    let reference = CallerRef { issuer: Some(issuer), ..caller_ref_from_session(session) };
    Ok(VerifiedSession { reference, issuer_key, signing_key })
}

impl Caller {
    /// Resolves verified credentials of the account in `state`, and checks that they are usable.
    pub fn resolve(
        view: &View,
        state: &Arc<AccountState>,
        reference: CallerRef,
        now: UnixMillis,
        context: Context,
    ) -> Result<Self, ServiceError> {
        let resolved = state.resolve(&reference, now.0)?;
        Self::checked(view, state, reference, resolved, now, context)
    }

    /// Creates a caller, unless it is quarantined, revoked or disabled.
    fn checked(
        view: &View,
        state: &Arc<AccountState>,
        reference: CallerRef,
        resolved: Arc<ResolvedCaller>,
        now: UnixMillis,
        context: Context,
    ) -> Result<Self, ServiceError> {
        check_caller_status(view, state, &reference, &resolved, now)?;
        let (account, state) = (state.id(), Arc::clone(state));
        let membership = view.membership(account);
        let group = view.group_of(account)?;
        Ok(Self {
            reference,
            account,
            group,
            state,
            resolved,
            context,
            membership,
            checks: None,
            bearer: None,
        })
    }

    /// Returns a copy whose permission checks are neither recorded nor metered.
    #[must_use]
    pub fn without_check_log(&self) -> Self {
        Self { checks: None, ..self.clone() }
    }

    /// Returns a copy with other condition keys.
    #[must_use]
    pub fn with_context(&self, context: Context) -> Self {
        Self { context, ..self.clone() }
    }

    /// Runs a permission check of up to `steps_max` steps.
    ///
    /// A [`WorkLimit`] first polls for cancellation after about a million steps. Only a check that
    /// gets that far needs room in its tenant's allowance, and is charged to it.
    pub(crate) fn metered<T>(
        &self,
        steps_max: u64,
        evaluate: impl FnOnce(Budget<'_>) -> Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        let Some(meter) = self.checks.as_ref().and_then(CheckLog::meter) else {
            return evaluate(WorkLimit::new(steps_max).budget());
        };
        let is_admitted = OnceLock::<bool>::new();
        let is_throttled = || !*is_admitted.get_or_init(|| meter.has_room());
        let limit = WorkLimit::cancellable(steps_max, &is_throttled);
        let result = evaluate(limit.budget());
        match is_admitted.get().copied() {
            Some(true) => meter.charge(limit.spent().min(steps_max)),
            Some(false) => {
                let message = "too many expensive permission checks: retry later, or use shorter \
                               condition values or fewer wildcard patterns";
                return Err(ServiceError::new(Reason::Overloaded, message));
            }
            None => {}
        }
        result
    }

    /// Updates the time condition keys. Returns true if they changed.
    fn update_time(&mut self, now: UnixMillis) -> bool {
        let seconds = now.0 / 1000;
        let previous =
            self.context.get(global_keys::EPOCH_TIME).and_then(|value| value.as_slice().first());
        if previous.is_none_or(|previous| previous.parse() == Ok(seconds)) {
            return false;
        }
        self.context.insert(global_keys::EPOCH_TIME, seconds.to_string());
        self.context.insert(global_keys::CURRENT_TIME, now.to_string());
        true
    }

    /// Checks that the caller's credentials are still valid in `view` and that the caller is not
    /// quarantined. Resolves the caller again if its account changed or time has passed.
    pub fn revalidate(&mut self, view: &View, now: UnixMillis) -> Result<(), ServiceError> {
        let state = view.account(self.account)?;
        if let Some(bearer) = &self.bearer {
            bearer.check(state, now)?;
        }
        self.group = view.group_of(self.account)?;
        self.membership = view.membership(self.account);
        let is_unexpired = (self.reference.expires == 0 || now.0 < self.reference.expires)
            && !state.have_credentials_lapsed(&self.reference, now.0);
        // Policies can depend on the time since MFA authentication.
        let has_aged = self.update_time(now) && self.reference.mfa_at.is_some();
        if !(is_unexpired && !has_aged && Arc::ptr_eq(state, &self.state)) {
            self.resolved = state.resolve(&self.reference, now.0)?;
            self.state = Arc::clone(state);
        }
        check_caller_status(view, state, &self.reference, &self.resolved, now)
    }
}

/// Checks that the caller's policies grant every required permission, and that its organization's
/// policies allow it.
///
/// # Errors
///
/// `AccessDenied` with AWS's message and the encoded authorization message, or `LimitExceeded` if
/// evaluating the policies takes too much work. `Overloaded` if the check is expensive and the
/// tenant has spent its allowance.
pub fn check_permissions(
    caller: &Caller,
    required: &[RequiredPermission],
) -> Result<(), ServiceError> {
    caller.metered(ENFORCEMENT_STEPS, |budget| check_permissions_within(caller, required, budget))
}

/// Like [`check_permissions`], within `budget`.
pub(crate) fn check_permissions_within(
    caller: &Caller,
    required: &[RequiredPermission],
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    for permission in required {
        permission.check_root(&caller.resolved)?;
        let evaluate = |request: &Request<'_>| -> Result<(), ServiceError> {
            let decision = caller.authorize(&Request { budget, ..*request });
            budget.check()?;
            if let Some(checks) = &caller.checks {
                checks.record(permission.action(), permission.resource(), &decision);
            }
            let Some(message) = decision.access_denied_message(request) else { return Ok(()) };
            let denial = Denial::new(request, &decision);
            Err(ServiceError::denied(message).with_denial(denial))
        };
        let result = permission
            .with_request(&caller.resolved.principal, &caller.context, evaluate)
            .unwrap_or_else(|error| Err(ServiceError::internal(error)));
        tracing::debug!(
            target: "tidegate::needs",
            caller = &*caller.resolved.principal.arn,
            action = permission.action(),
            resource = permission.resource(),
            keys = %permission.keys().map(|(key, _)| key).collect::<Vec<_>>().join(" "),
            allowed = result.is_ok(),
        );
        result?;
    }
    Ok(())
}

/// Checks that the caller is allowed to perform `action` on `resource`, which must be `*` or an ARN
/// from the cluster's own records.
pub fn check(caller: &Caller, action: &str, resource: &str) -> Result<(), ServiceError> {
    check_permissions(
        caller,
        &[RequiredPermission::new(action, TargetResource::from_trusted_arn(resource))],
    )
}

/// Like [`check`], for a resource that may be in another account.
pub fn check_in(
    view: &View,
    caller: &Caller,
    action: &str,
    resource: &str,
) -> Result<(), ServiceError> {
    let permission = RequiredPermission::new(action, TargetResource::from_trusted_arn(resource));
    check_permissions(caller, &[view.with_resource_organization(permission)])
}

/// Like [`check`], for an entity in any account, including its tags.
pub(crate) fn check_entity(
    view: &View,
    caller: &Caller,
    action: &str,
    arn: &str,
) -> Result<(), ServiceError> {
    let account = Arn::parse(arn).ok().and_then(|arn| arn.account_id());
    // Without a fenced account's tags, a `Deny` that depends on them would not match.
    let state = account.map(|account| view.find_account(account)).transpose()?.flatten();
    let subject = state.map_or_else(
        || TargetResource::from_trusted_arn(arn),
        |state| TargetResource::entity_by_arn(state, arn),
    );
    check_permissions(
        caller,
        &[view.with_resource_organization(RequiredPermission::new(action, subject))],
    )
}

/// Like [`check`], for a resolved principal. A session is checked against its role's ARN, so a deny
/// on the role cannot be bypassed by naming a session.
pub(crate) fn check_principal(
    caller: &Caller,
    action: &str,
    resolved: &ResolvedCaller,
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    check_permissions_within(caller, &[principal_permission(action, resolved)], budget)
}

/// Returns the permission to perform `action` on a resolved principal.
pub(crate) fn principal_permission(action: &str, resolved: &ResolvedCaller) -> RequiredPermission {
    let mut permission = RequiredPermission::new(
        action,
        TargetResource::from_trusted_arn(&resolved.principal.principal_arn),
    );
    for (key, value) in resolved.principal.tags.iter() {
        permission =
            permission.with(&global_keys::tag_key(global_keys::RESOURCE_TAG, key), &**value);
        permission = permission.with(&format!("iam:ResourceTag/{key}"), &**value);
    }
    permission
}

//! Subjects that an OIDC token identifies. The decision is about the session that
//! `AssumeRoleWithWebIdentity` would issue, and is a deny if it would issue none.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, Weak},
};

use tidegate_authn::{FederatedIdentity, IdentityToken, JwkSet, OidcError};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState, CallerRef, ResolvedCaller, ResourceKind, TenantCache, command::caller_kind,
};
use tidegate_policy::{
    Budget, Principal, PrincipalKind, ProviderClaims, SessionContext, StatementEffect,
};

use super::{Veto, asserted::role_session, invalid};
use crate::{
    Caller, ProviderAssertion, Reason, ServiceError, View, derived_session_name,
    federation::{check_trust, session_federation, to_log_record},
    find_oidc_provider,
};

/// The cost of verifying a signature with one of the slower algorithms, in steps of a [`Budget`].
const SIGNATURE_STEPS: usize = 550_000;
/// The cost of checking a token's claims and building its session.
const CLAIM_STEPS: usize = 50_000;
/// Estimated size of the cached tokens.
const CACHE_BYTES_MAX: usize = 8 << 20;

/// The keys that have verified each token's signature. An entry counts only for that very set, so
/// it ends when the provider's keys are fetched again.
static VERIFIED: LazyLock<TenantCache<Weak<JwkSet>>> =
    LazyLock::new(|| TenantCache::new(CACHE_BYTES_MAX));

/// The signing keys for each token, or the reason that they are unavailable. Tokens of one issuer
/// have separate entries, so that a forged one cannot make the others fail.
pub type ProviderKeys = BTreeMap<String, Result<Arc<JwkSet>, ServiceError>>;

/// An unverified OIDC token.
#[derive(Clone, Debug)]
pub struct WebIdentity<'a> {
    /// The token as it was sent.
    pub text: &'a str,
    /// The parsed token.
    pub token: Box<IdentityToken>,
    /// The caller that requested the token, if it claims to come from this cluster.
    pub requester: Option<Box<CallerRef>>,
    /// The keys that were fetched for this request.
    pub keys: Option<&'a Result<Arc<JwkSet>, ServiceError>>,
}

/// The ways in which a token does not lead to a session.
enum Failure {
    Denied(Veto),
    Error(ServiceError),
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        Self::Error(error)
    }
}

impl From<OidcError> for Failure {
    fn from(error: OidcError) -> Self {
        denied(&error.to_string())
    }
}

fn denied(reason: &str) -> Failure {
    let message = format!("The web identity token was rejected: {reason:.400}");
    Failure::Denied(Veto::Credentials(message))
}

/// Returns the session of `role` for the token's subject. If the token is rejected, returns `role`
/// itself, because nothing in the token can be trusted.
pub(super) fn resolve(
    view: &View,
    caller: &Caller,
    role: Arc<ResolvedCaller>,
    web: &WebIdentity<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(Arc<ResolvedCaller>, Option<Veto>), ServiceError> {
    if role.principal.kind != PrincipalKind::AssumedRole {
        return Err(invalid(format!(
            "{} is not a role: a web identity token needs a role as the principal",
            role.principal.arn
        )));
    }
    match session(view, caller, &role, web, now, budget) {
        Ok((session, veto)) => Ok((Arc::new(session), veto)),
        Err(Failure::Denied(veto)) => Ok((role, Some(veto))),
        Err(Failure::Error(error)) => Err(error),
    }
}

/// Verifies the token, and returns its provider's ARN and its identity.
fn verify(
    view: &View,
    state: &AccountState,
    web: &WebIdentity<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(String, FederatedIdentity), Failure> {
    let issuer = web.token.issuer();
    let (name, provider) = issuer
        .split_once("://")
        .and_then(|(_, name)| find_oidc_provider(state, name))
        .ok_or_else(|| denied(&format!("the account has no OIDC provider for {issuer}")))?;
    budget.spend(CLAIM_STEPS);
    budget.check().map_err(ServiceError::from)?;
    let checked = IdentityToken::clone(&web.token).check(name, &provider.client_ids, now)?;
    let keys = web.keys.ok_or_else(|| {
        let message = format!("the keys of the identity provider {name} are not available yet");
        ServiceError::new(Reason::NotReady, message)
    })?;
    let keys = keys.as_ref().map_err(ServiceError::clone)?;
    let (scope, current) = (state.cache_scope(), Arc::downgrade(keys));
    let identity = if VERIFIED.get(scope, &[web.text]).is_some_and(|used| used.ptr_eq(&current)) {
        checked.verify_with(|_| Ok(()))?
    } else {
        budget.spend(SIGNATURE_STEPS);
        budget.check().map_err(ServiceError::from)?;
        let identity = checked.verify(keys)?;
        let holder = view.directory.tenancy(state.id().as_u64()).part();
        VERIFIED.insert(holder, scope, &[web.text], current, 0);
        identity
    };
    Ok((ResourceKind::OidcProvider.arn(state, "", name), identity))
}

fn session(
    view: &View,
    caller: &Caller,
    role: &ResolvedCaller,
    web: &WebIdentity<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(ResolvedCaller, Option<Veto>), Failure> {
    let state = view.account(caller.account)?;
    let (provider, identity) = verify(view, state, web, now, budget)?;
    let name = derived_session_name(&provider, &identity.subject);
    let role_arn = &role.principal.principal_arn;
    let record = role_arn.rsplit('/').next().and_then(|name| state.role(name));
    let record = record.ok_or_else(|| ServiceError::new(Reason::Internal, "the role vanished"))?;
    let assertion = ProviderAssertion {
        action: "sts:AssumeRoleWithWebIdentity",
        provider: &provider,
        identity: &identity,
        seconds_max: None,
        not_after: None,
        requester: web.requester.as_deref(),
    };
    // The request's own context could otherwise stand in for claims and satisfy the trust policy.
    let context = caller.context.clone().with("sts:RoleSessionName", name.as_str());
    match check_trust(view, state, &record.value, &assertion, context, budget) {
        Err(error) if error.reason == Reason::AccessDenied => {
            return Err(denied(&format!("{} on {role_arn}", error.message)));
        }
        result => result?,
    }
    // The session begins with the token, so that revoking the role's sessions covers it.
    let issued = web.token.issued_at().map_or(0, |time| time.0.min(now.0));
    let is_shared = trusts_other_provider(state, &record.value.name, &provider, budget);
    let session = to_session(state, role, &name, &assertion, UnixMillis(issued), is_shared);
    let credentials = CallerRef {
        kind: caller_kind::SESSION,
        account: caller.account.as_u64(),
        id: record.value.id.clone(),
        issued,
        ..CallerRef::default()
    };
    let veto = match (Veto::find(view, state, &credentials, &session, now)?, &web.requester) {
        (None, Some(requester)) => requester_veto(view, caller, requester, now)?,
        (veto, _) => veto,
    };
    Ok((session, veto))
}

/// Returns `true` if the role may trust an OIDC provider besides `provider`. A `sub` is unique only
/// within its issuer, so it then does not identify a user of the role.
fn trusts_other_provider(
    state: &AccountState,
    role: &str,
    provider: &str,
    budget: Budget<'_>,
) -> bool {
    let Some(trust) = state.trust(role) else { return true };
    let kind = ResourceKind::OidcProvider;
    let arns = state.resources(kind).map(|found| kind.arn(state, "", &found.value.name));
    arns.filter(|arn| arn != provider).any(|arn| {
        let other = Principal::federated(&arn);
        budget.spend(trust.statements().len() * arn.len());
        trust.statements().iter().any(|statement| {
            statement.effect == StatementEffect::Allow
                && statement.match_principal(&other, false).is_some()
        })
    })
}

fn to_session(
    state: &AccountState,
    role: &ResolvedCaller,
    name: &str,
    assertion: &ProviderAssertion<'_>,
    issued: UnixMillis,
    is_subject_shared: bool,
) -> ResolvedCaller {
    let identity = assertion.identity;
    let federation = to_log_record(session_federation(state, assertion));
    let mut context = federation.add_claims(SessionContext::new(issued));
    if let Some(source) = &identity.source_identity {
        context = context.with_source_identity(source);
    }
    if is_subject_shared {
        let claims = context.provider_claims().cloned().map(ProviderClaims::with_shared_subject);
        context = context.with_provider_claims(claims);
    }
    let context = context.with_claim(SessionContext::SUBJECT_KEY, identity.subject.as_str());
    // The trust policy has allowed `sts:TagSession`, so the token's tags replace the role's.
    let is_replaced =
        |key: &str| identity.tags.iter().any(|(own, _)| own.eq_ignore_ascii_case(key));
    let retained = role.principal.tags.iter().filter(|(key, _)| !is_replaced(key));
    let tags = retained
        .map(|(key, value)| (&**key, &**value))
        .chain(identity.tags.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    role.with_principal(role_session(&role.principal, name).with_session(context).with_tags(tags))
}

/// Returns the veto on the caller that requested a token from this cluster.
fn requester_veto(
    view: &View,
    caller: &Caller,
    requester: &CallerRef,
    now: UnixMillis,
) -> Result<Option<Veto>, ServiceError> {
    let account = AccountId::from_u64(requester.account).map_err(|e| invalid(e.to_string()))?;
    let home = view.account(account)?;
    let veto = match home.resolve(requester, now.0) {
        Ok(resolved) => Veto::find(view, home, requester, &resolved, now)?,
        Err(rejection) => Some(Veto::Credentials(rejection.message)),
    };
    if account == caller.account {
        return Ok(veto);
    }
    // The reason belongs to another account.
    let message = "The credentials that requested the web identity token are no longer valid";
    Ok(veto.map(|_| Veto::Credentials(message.to_owned())))
}

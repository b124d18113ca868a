//! Role sessions for identities that an external provider has authenticated. There is no IAM
//! caller, so only the role's trust policy and its account's RCPs are evaluated.

use std::sync::Arc;

use prost::Message as _;
use tidegate_authn::{
    ClusterKey, FederatedIdentity, FederationKey, SessionAttributes, SessionFederation, SessionTag,
    payload_hash,
};
use tidegate_base::{AccountId, Arn, UnixMillis};
use tidegate_model::{
    AccountState, CallerRef, ResourceKind,
    command::ContextEntry,
    federation::{Federation, to_condition_value},
    node_local::QuarantineSubject,
    record::{Role, Tag},
    resource::{OidcProvider, ResourceBody},
};
use tidegate_policy::{
    Action, Assumption, Budget, Context, Guardrails, PolicySet, Principal, ProviderClaims, Request,
    UnknownKeys, WorkLimit,
};

use crate::{
    AssumedRole, ServiceError, View,
    authenticate::ENFORCEMENT_STEPS,
    authenticate::guardrails::role_guardrails,
    error::invalid,
    quarantine_status::check_caller_status,
    quarantine_status::check_not_quarantined,
    sts::{
        DERIVED_NAME_HASH_DIGITS, DERIVED_NAME_MARKER, IssuedSession, SESSION_SECONDS_MIN,
        SessionSpec, add_session_context_keys, check_policies, check_session_name, foreign_name,
        is_derived_name, issue, lineage_of, role_facts,
    },
};

/// Default session duration, as in AWS.
const DEFAULT_DURATION_SECONDS: u32 = 3_600;
/// Maximum size of the names of the claims that a session records as unknown. GitHub's take 400.
const UNKNOWN_NAMES_BYTES_MAX: usize = 512;

/// Returns the session name of a subject whose provider asserts none. It ends in a hash of the
/// provider's ARN and the exact subject, so distinct subjects get distinct values of `aws:userid`.
pub fn derived_session_name(provider: &str, subject: &str) -> String {
    let readable =
        subject.replace(|c: char| !c.is_ascii_alphanumeric() && !"_+=,.@".contains(c), "-");
    let hash = payload_hash(format!("{}:{provider}{subject}", provider.len()).as_bytes());
    format!("{readable:.27}{DERIVED_NAME_MARKER}{hash:.DERIVED_NAME_HASH_DIGITS$}")
}

/// Returns true if `name` looks like the derived name of another subject.
fn is_foreign_name(name: &str, assertion: &ProviderAssertion<'_>) -> bool {
    is_derived_name(name)
        && name != derived_session_name(assertion.provider, &assertion.identity.subject)
}

fn check_federated_name(name: &str, assertion: &ProviderAssertion<'_>) -> Result<(), ServiceError> {
    check_session_name(name)?;
    if is_foreign_name(name, assertion) {
        return Err(foreign_name(name));
    }
    Ok(())
}

/// Returns the registered name and the settings of the OIDC provider for `name`, an issuer URL
/// without its scheme.
pub fn find_oidc_provider<'s>(
    state: &'s AccountState,
    name: &str,
) -> Option<(&'s str, &'s OidcProvider)> {
    let find = |name: &str| {
        state.resource(ResourceKind::OidcProvider, name).filter(|found| found.value.name == name)
    };
    // The provider may be registered without the issuer's trailing slash.
    let found = &find(name).or_else(|| find(name.trim_end_matches('/')))?.value;
    match &found.body {
        Some(ResourceBody::OidcProvider(provider)) => Some((found.name.as_str(), provider)),
        _ => None,
    }
}

/// A verified identity and the provider that asserted it.
#[derive(Clone, Copy, Debug)]
pub struct ProviderAssertion<'a> {
    /// `sts:AssumeRoleWithWebIdentity` or `sts:AssumeRoleWithSAML`.
    pub action: &'static str,
    /// ARN of the provider.
    pub provider: &'a str,
    /// The identity that the provider asserted.
    pub identity: &'a FederatedIdentity,
    /// The maximum session duration that the provider allows, in seconds.
    pub seconds_max: Option<u32>,
    /// The time by which the provider requires the session to end.
    pub not_after: Option<UnixMillis>,
    /// The caller that requested the token, if this cluster issued it.
    pub requester: Option<&'a CallerRef>,
}

/// A request to assume a role with a federated identity.
#[derive(Clone, Debug)]
pub struct AssumeFederated<'a> {
    /// The ARN of the role to assume.
    pub role_arn: &'a str,
    /// The session's name.
    pub session_name: &'a str,
    /// The requested duration in seconds; 0 for the default.
    pub duration_seconds: u32,
    /// Session policies, as JSON.
    pub policies: Vec<String>,
    /// The request's condition keys.
    pub context: Context,
}

impl ProviderAssertion<'_> {
    /// Returns `true` if the provider has more claims at its userinfo endpoint, which was not
    /// called. Every claim that the identity lacks is then unknown.
    fn lacks_userinfo(&self, state: &AccountState) -> bool {
        !self.identity.has_userinfo && state.uses_userinfo(self.provider)
    }
}

/// Returns what a session stores of an identity: its verified claims, and the names of the others.
/// If those are too long or incomplete, every claim that the session does not store is unknown.
pub(crate) fn session_federation(
    state: &AccountState,
    assertion: &ProviderAssertion<'_>,
) -> SessionFederation {
    let ProviderAssertion { provider, identity, .. } = *assertion;
    let prefix = ProviderClaims::prefix(provider);
    let name = |key: &str| key.strip_prefix(&prefix).unwrap_or(ProviderClaims::ALL).to_owned();
    let values = identity.claims.unretained_keys().map(name).collect();
    let mut unknown = FederationKey { key: String::new(), values };
    if unknown.encoded_len() > UNKNOWN_NAMES_BYTES_MAX || assertion.lacks_userinfo(state) {
        unknown.values = vec![ProviderClaims::ALL.to_owned()];
    }
    let mut federation = SessionFederation::new(provider, identity);
    if !unknown.values.is_empty() {
        let key = ProviderClaims::UNKNOWN_KEY.to_owned();
        federation.keys.push(FederationKey { key, ..unknown });
    }
    federation
}

/// Converts a session token's provider details to the form recorded in the Raft log.
pub(crate) fn to_log_record(sealed: SessionFederation) -> Federation {
    let key = |k: FederationKey| ContextEntry { key: k.key, values: k.values };
    Federation { provider: sealed.provider, keys: sealed.keys.into_iter().map(key).collect() }
}

/// Adds the identity's condition keys for evaluating the trust policy. A claim that cannot be added
/// is unknown, so it satisfies no `Allow` and lifts no `Deny`.
fn trust_context(
    mut context: Context,
    state: &AccountState,
    assertion: &ProviderAssertion<'_>,
) -> Context {
    let identity = assertion.identity;
    let tag = |(key, value): &(String, String)| Tag { key: key.clone(), value: value.clone() };
    let tags: Vec<Tag> = identity.tags.iter().map(tag).collect();
    let source = identity.source_identity.as_deref().unwrap_or_default();
    add_session_context_keys(&mut context, &tags, &identity.transitive_tag_keys, source);
    // The request's own value for a key stays valid, whatever the provider claims.
    let is_unset = |key: &str| context.get(key).is_none();
    let mut unknown: Vec<&str> =
        identity.claims.unknown_keys().filter(|key| is_unset(key)).collect();
    let known: Vec<_> = identity.claims.iter().filter(|(key, _)| is_unset(key)).collect();
    let known = known.into_iter().map(|(key, values)| (key, to_condition_value(values)));
    let ignored = context.insert_claims(known);
    unknown.extend(ignored);
    // A final `*` would be a wildcard. A second one makes it part of the name.
    let escape = |key: &str| if key.ends_with('*') { format!("{key}*") } else { key.to_owned() };
    let mut undetermined: Vec<String> = unknown.into_iter().map(escape).collect();
    if assertion.lacks_userinfo(state) {
        undetermined.push(format!("{}*", ProviderClaims::prefix(assertion.provider)));
    }
    let unknown = UnknownKeys { undetermined, inherited: Vec::new() };
    context.set_unknown_keys(Arc::new(unknown), Assumption::Worst);
    context
}

/// Returns an unknown claim that caused a denial, if other values could have allowed the request.
fn deciding_unknown_claim(
    guardrails: &Guardrails<'_>,
    set: &PolicySet,
    request: &Request<'_>,
) -> Option<String> {
    let key = guardrails.add_to(set).missing_keys(None, request).into_iter().next()?;
    let context = request.context.clone().assuming(Assumption::Best);
    guardrails
        .authorize(set, &Request { context: &context, ..*request })
        .is_allowed()
        .then_some(key)
}

fn not_authorized(action: &str) -> ServiceError {
    ServiceError::denied(format!("Not authorized to perform {action}"))
}

/// Checks that the trust policy of `role` accepts the assertion, with its tags and source identity.
///
/// # Errors
///
/// `AccessDenied`, or `LimitExceeded` if `budget` runs out.
pub(crate) fn check_trust(
    view: &View,
    state: &AccountState,
    role: &Role,
    assertion: &ProviderAssertion<'_>,
    context: Context,
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    let trust = state.trust(&role.name).ok_or_else(|| not_authorized(assertion.action))?;
    let set = PolicySet { resource: Some(trust), ..PolicySet::default() };
    let role_arn = state.arn(tidegate_model::EntityKind::Role, &role.path, &role.name);
    let principal = Principal::federated(assertion.provider);
    let mut context = trust_context(context, state, assertion);
    context.set_provider_claims(Some(ProviderClaims::new(assertion.provider, &[])));
    let facts = role_facts(role, &mut context);
    let membership = view.membership(state.id());
    let guardrails = role_guardrails(membership.as_deref(), role);
    let required = [
        Some(assertion.action),
        (!assertion.identity.tags.is_empty()).then_some("sts:TagSession"),
        assertion.identity.source_identity.is_some().then_some("sts:SetSourceIdentity"),
    ];
    for action in required.into_iter().flatten() {
        let parsed = Action::parse(action).map_err(|e| invalid(e.to_string()))?;
        let request = Request {
            resource_facts: Some(&facts),
            budget,
            ..Request::new(&principal, &parsed, &role_arn, &context)
        };
        let decision = guardrails.authorize(&set, &request);
        budget.check()?;
        if !decision.is_allowed() {
            return Err(match deciding_unknown_claim(&guardrails, &set, &request) {
                Some(key)
                    if assertion.lacks_userinfo(state)
                        && !assertion.identity.claims.contains(&key) =>
                {
                    ServiceError::denied(format!(
                        "Not authorized to perform {action}: a policy tests {key:.400}, but the \
                         token lacks it, and this request does not read the provider's userinfo"
                    ))
                }
                Some(key) => ServiceError::denied(format!(
                    "Not authorized to perform {action}: a policy tests {key:.400}, but the \
                     identity provider did not send its values as one list of text"
                )),
                None => not_authorized(action),
            });
        }
    }
    Ok(())
}

/// Returns the session's tags and source identity.
fn attributes(identity: &FederatedIdentity) -> SessionAttributes {
    let is_transitive = |key: &String| identity.transitive_tag_keys.contains(key);
    let tag = |(key, value): &(String, String)| SessionTag {
        key: key.clone(),
        value: value.clone(),
        transitive: is_transitive(key),
    };
    SessionAttributes {
        tags: identity.tags.iter().map(tag).collect(),
        source_identity: identity.source_identity.clone().unwrap_or_default(),
        ..SessionAttributes::default()
    }
}

/// Returns the requested duration, checked against the limits of the role and the provider.
fn session_duration_ms(
    request: &AssumeFederated<'_>,
    assertion: &ProviderAssertion<'_>,
    role_max: u32,
    now: UnixMillis,
) -> Result<u64, ServiceError> {
    let seconds = match (request.duration_seconds, assertion.seconds_max) {
        (0, None) => DEFAULT_DURATION_SECONDS,
        (0, Some(allowed)) => allowed,
        // The shorter duration applies (AWS, `AssumeRoleWithSAML`).
        (requested, allowed) => requested.min(allowed.unwrap_or(requested)),
    };
    if seconds < SESSION_SECONDS_MIN {
        return Err(invalid(format!(
            "The requested DurationSeconds is below the minimum of {SESSION_SECONDS_MIN} seconds."
        )));
    }
    if seconds > role_max {
        return Err(invalid(
            "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.",
        ));
    }
    let requested = u64::from(seconds) * 1000;
    Ok(assertion.not_after.map_or(requested, |until| requested.min(until.0.saturating_sub(now.0))))
}

/// Returns the lineage of a session created with a token that this cluster issued. The caller that
/// requested the token must still be valid.
fn requester_lineage(
    view: &View,
    requester: &CallerRef,
    state: &AccountState,
    now: UnixMillis,
) -> Result<Vec<String>, ServiceError> {
    let home =
        view.account(AccountId::from_u64(requester.account).map_err(|e| invalid(e.to_string()))?)?;
    let resolved = home.resolve(requester, now.0)?;
    check_caller_status(view, home, requester, &resolved, now)?;
    lineage_of(home, &QuarantineSubject::from_caller(requester, &resolved), state.id().as_u64())
}

/// Issues a session for a role in the provider's account if the role's trust policy allows it.
/// Session tags and a source identity also require `sts:TagSession` and `sts:SetSourceIdentity`.
///
/// A denied request gets the same error whether or not the role exists.
pub fn assume_federated(
    view: &View,
    assertion: &ProviderAssertion<'_>,
    request: &AssumeFederated<'_>,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<AssumedRole, ServiceError> {
    let arn = Arn::parse(request.role_arn).map_err(|e| invalid(e.to_string()))?;
    let name = request.session_name;
    check_federated_name(name, assertion)?;
    let access_denied = || not_authorized(assertion.action);
    let provider_account = Arn::parse(assertion.provider).ok().and_then(|p| p.account_id());
    let account = arn
        .account_id()
        .filter(|a| Some(a) == provider_account.as_ref())
        .ok_or_else(access_denied)?;
    let state = view.find_account(account)?.ok_or_else(access_denied)?;
    let role =
        arn.resource().rsplit('/').next().and_then(|n| state.role(n)).ok_or_else(access_denied)?;
    let role_arn = state.arn(tidegate_model::EntityKind::Role, &role.value.path, &role.value.name);
    if role_arn != request.role_arn {
        return Err(access_denied());
    }
    let context = request.context.clone().with("sts:RoleSessionName", name);
    let limit = WorkLimit::new(ENFORCEMENT_STEPS);
    check_trust(view, state, &role.value, assertion, context, limit.budget())?;
    let duration_ms = session_duration_ms(request, assertion, role.value.session_seconds_max, now)?;
    check_not_quarantined(view, state, &role.value.id, now)?;
    check_policies(&request.policies)?;
    let lineage = assertion
        .requester
        .map_or(Ok(Vec::new()), |requester| requester_lineage(view, requester, state, now))?;
    let spec = SessionSpec {
        policies: (!request.policies.is_empty()).then(|| request.policies.clone()),
        lineage,
        attributes: attributes(assertion.identity),
        federation: Some(session_federation(state, assertion)),
        ..SessionSpec::for_role(view, state, &role.value, name, now, duration_ms)
    };
    let IssuedSession { session, token } = issue(view, spec, entropy, key)?;
    let arn = state.session_arn(&role.value.name, name);
    Ok(AssumedRole { session, arn, token })
}

#[cfg(test)]
mod tests;

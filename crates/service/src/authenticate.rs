//! From a signature to a caller, and from a caller to what it may.

use std::sync::Arc;

use tidegate_authn::{
    CachedKey, ClusterKey, Issued, Presented, Secret, Session, SessionError, SessionKind,
    SessionTag, SigningKey, SigningKeyCache,
};
use tidegate_model::{
    AccountState, CallerRef, Need, Resolved, Subject, command::caller_kind, record::Tag,
};
use tidegate_policy::{
    AccountId, Arn, Budget, Context, Organization, Request, UnixMillis, WorkLimit,
};
use tidegate_replica::GroupId;

use crate::{CheckLog, Denial, Reason, ServiceError, View, check_standing, federation};

/// The work that authorizing an API request may do on a serving thread: a few tens of milliseconds,
/// and thousands of times what is typical. Headers and tags are condition values, so without a
/// limit a caller could match long values against all of its own patterns.
pub(crate) const ENFORCEMENT_STEPS: u64 = 20_000_000;

/// Somebody who proved who he is.
#[derive(Clone, Debug)]
pub struct Caller {
    /// As the log has it.
    pub reference: CallerRef,
    /// The account.
    pub account: AccountId,
    /// The group that the account lives in.
    pub group: GroupId,
    /// The state of the account in which it was looked up.
    pub state: Arc<AccountState>,
    /// The identity with its policies.
    pub resolved: Arc<Resolved>,
    /// Condition keys that the node knows of the call.
    pub context: Context,
    /// The organization of the account: the cluster.
    pub organization: Option<Arc<Organization>>,
    /// Collects the decisions about the caller's own permissions, for the audit record.
    pub checks: Option<CheckLog>,
}

/// The refusal of an access key that a node does not know.
pub fn unknown_key(id: &str) -> ServiceError {
    let shown: String = id.chars().take(24).collect();
    let message = format!(
        "the access key `{shown}` is not known at this node, or not active; it may not have arrived yet"
    );
    ServiceError::new(Reason::InvalidClientTokenId, message)
}

/// Whether a node issued a session after it had left the cluster.
fn is_late(view: &View, node: u64, at: u64) -> bool {
    let gone = view.directory.departed(node).filter(|_| view.directory.node(node).is_none());
    gone.is_some_and(|gone| at > gone.at)
}

/// True if a session that `node` began counts at other nodes, too.
pub(crate) fn counts_everywhere(view: &View, node: u64, session: &Session) -> bool {
    let directory = &view.directory;
    AccountId::from_u64(session.account).is_ok_and(|account| {
        directory.issues_everywhere(node, account)
            || directory.spoke_for(node, account, session.issued, session.expires)
    })
}

/// Refuses a session that none of the cluster's nodes issued: to seal its token takes the key of the cluster, which all nodes have; to
/// sign it takes the key of one node, which the directory names.
pub(crate) fn check_issuer(
    view: &View,
    me: Option<u64>,
    cache: &SigningKeyCache,
    session: &Session,
    issued: Option<&Issued>,
) -> Result<(), ServiceError> {
    let refuse = |message: String| Err(ServiceError::new(Reason::InvalidClientTokenId, message));
    let Some(issued) = issued else {
        return refuse("the session token is not signed by a node of this cluster".to_owned());
    };
    let key = view.directory.signing_keys_of(issued.node).find(|k| issued.names(&k.public));
    match key {
        None => refuse(format!(
            "the session token names a key of node n{} that is not known at this node; it may not have arrived yet",
            issued.node
        )),
        Some(key) if key.barred => {
            refuse(format!("sessions that node n{} issued are void", issued.node))
        }
        Some(_) if is_late(view, issued.node, session.issued) => {
            refuse(format!("node n{} was taken out before it issued the session", issued.node))
        }
        Some(_) if me != Some(issued.node) && !counts_everywhere(view, issued.node, session) => {
            refuse(format!(
                "node n{} began the session without a voter, so it counts only there and changes nothing: ask for a new session",
                issued.node
            ))
        }
        Some(key) if !cache.is_issued(issued, &key.public) => {
            refuse(format!("node n{} has not signed the session token", issued.node))
        }
        Some(_) => Ok(()),
    }
}

/// A session as the log has it.
pub(crate) fn reference_of(session: Session) -> CallerRef {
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
        federation: session.federation.map(federation::in_log),
    }
}

/// The secret is sealed with a key that only voters hold.
fn not_here(id: &str) -> ServiceError {
    let message = format!("this node holds no secrets, and must ask a voter about access key {id}");
    ServiceError::new(Reason::NotReady, message)
}

/// Finds the key that a signature claims and gives the caller with the key that verifies it. The signature itself is still to be
/// verified with that key, and the key then to be kept.
///
/// Whoever is contained gets no further, whatever he signs with: a key or session of a target is refused here, before its signature is
/// looked at, so that no door can forget to ask.
///
/// # Errors
/// [`Reason::NotReady`]: this node holds neither the secret nor a key that was derived from it.
pub fn authenticate(
    view: &View,
    cluster_key: &ClusterKey,
    cache: &SigningKeyCache,
    presented: &Presented,
    now: UnixMillis,
    context: Context,
) -> Result<(Caller, CachedKey), ServiceError> {
    let id = &presented.access_key_id;
    let account = view.directory.account_of_key(id).ok_or_else(|| unknown_key(id))?;
    let group = view.group_of(account).map_err(|_| unknown_key(id))?;
    let state = view.account(account).map_err(|error| match error.reason {
        // The key is good; it is this node that can't tell.
        Reason::AccountFenced => error,
        _ => unknown_key(id),
    })?;
    let (reference, key) = match &presented.session_token {
        None => {
            let stored =
                state.access_key(id).filter(|k| k.active).ok_or_else(|| unknown_key(id))?;
            let key = cache.get(presented, stored.created, || {
                let plain = cluster_key
                    .open_secret(id, &stored.sealed_secret)
                    .map_err(|e| if e.is_unknown_key() { not_here(id) } else { unknown_key(id) })?;
                String::from_utf8(plain).map(Secret::new).map_err(|_| unknown_key(id))
            })?;
            let kind = if stored.user.is_empty() { caller_kind::ROOT } else { caller_kind::USER };
            let reference = CallerRef {
                kind,
                account: account.as_u64(),
                access_key: id.clone(),
                ..CallerRef::default()
            };
            (reference, key)
        }
        Some(token) => {
            let opened = Session::open_issued(cluster_key, token, now.0);
            let (session, issued) = opened.map_err(|e| match e {
                SessionError::Expired => ServiceError::new(Reason::ExpiredToken, e.to_string()),
                _ => ServiceError::new(Reason::InvalidClientTokenId, e.to_string()),
            })?;
            if session.access_key_id != *id || session.account != account.as_u64() {
                return Err(unknown_key(id));
            }
            check_issuer(view, cluster_key.node(), cache, &session, issued.as_ref())?;
            let key = SigningKey::derive(&session.secret, presented);
            (reference_of(session), CachedKey::passing(key))
        }
    };
    let resolved = state.resolve(&reference, now.0)?;
    check_standing(view, state, &reference, &resolved, now)?;
    let state = Arc::clone(state);
    let organization = view.organization();
    Ok((
        Caller { reference, account, group, state, resolved, context, organization, checks: None },
        key,
    ))
}

impl Caller {
    /// Tells policies the present time. Gives whether a second has passed since they were told it.
    fn tell_time(&mut self, now: UnixMillis) -> bool {
        let seconds = now.0 / 1000;
        let told = self.context.get("aws:EpochTime").and_then(|value| value.as_slice().first());
        if told.is_none_or(|told| told.parse() == Ok(seconds)) {
            return false;
        }
        self.context.insert("aws:EpochTime", seconds.to_string());
        self.context.insert("aws:CurrentTime", now.to_string());
        true
    }

    /// Looks the caller up again in `view`, where its account has changed since or time has passed: its
    /// key or session must still be good, and it must not be contained.
    pub fn renew(&mut self, view: &View, now: UnixMillis) -> Result<(), ServiceError> {
        let state = view.account(self.account)?;
        self.group = view.group_of(self.account)?;
        // Long-term credentials name no end.
        let lasts = self.reference.expires == 0 || now.0 < self.reference.expires;
        // Policies may ask how long ago the session gave a code.
        let has_aged = self.tell_time(now) && self.reference.mfa_at.is_some();
        if !(lasts && !has_aged && Arc::ptr_eq(state, &self.state)) {
            self.resolved = state.resolve(&self.reference, now.0)?;
            self.state = Arc::clone(state);
        }
        check_standing(view, state, &self.reference, &self.resolved, now)
    }
}

/// Refuses unless the caller's policies allow everything that an operation needs.
///
/// # Errors
/// `AccessDenied` with AWS's sentence, and the encoded message for whoever may read it;
/// `LimitExceeded` if evaluating the policies takes too much work.
pub fn check_needs(caller: &Caller, needs: &[Need]) -> Result<(), ServiceError> {
    check_needs_within(caller, needs, WorkLimit::new(ENFORCEMENT_STEPS).budget())
}

/// Like [`check_needs`], within `budget`.
pub(crate) fn check_needs_within(
    caller: &Caller,
    needs: &[Need],
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    for need in needs {
        need.check_root(&caller.resolved)?;
        let evaluate = |request: &Request<'_>| -> Result<(), ServiceError> {
            let decision = caller.resolved.authorize(&Request { budget, ..*request });
            budget.check()?;
            if let Some(checks) = &caller.checks {
                checks.record(need.action(), need.resource(), &decision);
            }
            let Some(sentence) = decision.denied_sentence(request) else { return Ok(()) };
            let denial = Denial::new(request, &decision);
            Err(ServiceError::new(Reason::AccessDenied, sentence).denying(denial))
        };
        let (principal, organization) =
            (&caller.resolved.principal, caller.organization.as_deref());
        let result = need
            .with_request(principal, &caller.context, organization, evaluate)
            .unwrap_or_else(|error| Err(ServiceError::new(Reason::Internal, error.to_string())));
        tracing::debug!(
            target: "tidegate::needs",
            caller = &*caller.resolved.principal.arn,
            action = need.action(),
            resource = need.resource(),
            keys = %need.keys().map(|(key, _)| key).collect::<Vec<_>>().join(" "),
            allowed = result.is_ok(),
        );
        result?;
    }
    Ok(())
}

/// Refuses unless the caller may do `action` on `resource`: an ARN that the cluster took from its own
/// records, or `*`.
pub fn check(caller: &Caller, action: &str, resource: &str) -> Result<(), ServiceError> {
    check_needs(caller, &[Need::new(action, Subject::recorded(resource))])
}

/// The same for an entity of any account, with its tags.
pub(crate) fn check_entity(
    view: &View,
    caller: &Caller,
    action: &str,
    arn: &str,
) -> Result<(), ServiceError> {
    let account = Arn::parse(arn).ok().and_then(|arn| arn.account_id());
    let state = account.and_then(|account| view.account(account).ok());
    let subject = state.map_or_else(|| Subject::recorded(arn), |state| Subject::named(state, arn));
    check_needs(caller, &[Need::new(action, subject)])
}

/// The same for a principal who was looked up. Whoever is denied a role is denied it by whatever session he calls it.
pub(crate) fn check_principal(
    caller: &Caller,
    action: &str,
    found: &Resolved,
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    let mut need = Need::new(action, Subject::recorded(&found.principal.principal_arn));
    for (key, value) in found.principal.tags.iter() {
        need = need.with(&format!("aws:ResourceTag/{key}"), &**value);
        need = need.with(&format!("iam:ResourceTag/{key}"), &**value);
    }
    check_needs_within(caller, &[need], budget)
}

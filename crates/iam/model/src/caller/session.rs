//! Resolves the policies, tags and condition keys of a session.

use std::{sync::Arc, time::Duration};

use tidegate_base::UnixMillis;
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal, SessionContext,
    aws_managed,
};

use super::ResolvedCaller;
use crate::{
    AccountState,
    command::{CallerRef, caller_kind},
    node_local::ROOT_ENTITY,
    record::Tag,
};

/// Tags as key-value pairs, with the keys in their original case.
type Tags = Arc<[(Arc<str>, Arc<str>)]>;

/// Merges a principal's tags with its session tags. Session tags override tags with the same key,
/// ignoring case.
fn merge_tags(own: &Tags, session: &[Tag]) -> Tags {
    if session.is_empty() {
        return Arc::clone(own);
    }
    let replaced = |key: &str| session.iter().any(|t| t.key.eq_ignore_ascii_case(key));
    let retained = own.iter().filter(|(key, _)| !replaced(key)).cloned();
    retained
        .chain(session.iter().map(|t| (t.key.as_str().into(), t.value.as_str().into())))
        .collect()
}

/// Returns the session's condition keys at `now`, in milliseconds since the Unix epoch.
fn context(caller: &CallerRef, now: u64) -> SessionContext {
    // AWS reports the issue time in whole seconds.
    let issued = caller.issued.saturating_sub(caller.issued_ahead);
    let mut context = SessionContext::new(UnixMillis(issued / 1000 * 1000));
    if let Some(mfa_at) = caller.mfa_at {
        context = context.with_mfa(Duration::from_millis(now.saturating_sub(mfa_at)));
    }
    if !caller.source_identity.is_empty() {
        context = context.with_source_identity(&caller.source_identity);
    }
    if let Some(federation) = &caller.federation {
        context = federation.add_claims(context);
    }
    context
}

/// Compiles the session policies. Returns `None` if one cannot be parsed.
pub(super) fn compile_session_policies(texts: &[String]) -> Option<Vec<Arc<CompiledPolicy>>> {
    let compile = |(n, text): (usize, &String)| {
        if let Some(managed) = aws_managed::compiled(text) {
            return Some(managed);
        }
        let document = PolicyDocument::parse(text, PolicyKind::Session).ok()?;
        Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(n), &document)))
    };
    texts.iter().enumerate().map(compile).collect()
}

/// Returns the identity policy of a federated session issued by the root user, which has no
/// policies of its own.
fn allow_everything() -> Option<Arc<CompiledPolicy>> {
    let text =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
    let document = PolicyDocument::parse(text, PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(usize::MAX), &document)))
}

impl AccountState {
    /// Resolves a session at `now`. Returns `None` if its user or role does not exist, or if its
    /// policies cannot be parsed.
    pub(super) fn session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        match caller.kind {
            caller_kind::USER_SESSION => self.user_session(caller, now),
            caller_kind::FEDERATED_SESSION => self.federated_session(caller, now),
            _ if caller.id == ROOT_ENTITY => self.assumed_root(caller, now),
            _ => self.role_session(caller, now),
        }
    }

    /// Resolves an `AssumeRoot` session from the management account. It is valid only with a task
    /// policy.
    fn assumed_root(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let session = context(caller, now).with_assumed_root();
        let principal = Principal::root(self.id()).with_session(session);
        let session = Some(compile_session_policies(&caller.session_policies)?);
        let policies = PolicySet { session, ..PolicySet::default() };
        caller.has_session_policies.then(|| Arc::new(ResolvedCaller::new(principal, policies)))
    }

    fn role_session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let policies = caller.has_session_policies.then_some(caller.session_policies.as_slice());
        let role = self.resolve_role(&caller.id, &caller.session, policies)?;
        let mut principal = role.principal.clone().with_session(context(caller, now));
        principal.tags = merge_tags(&principal.tags, &caller.session_tags);
        Some(Arc::new(role.with_principal(principal)))
    }

    /// Resolves a user by unique ID. An empty ID means the root user.
    fn resolve_user_by_id(&self, id: &str) -> Option<Arc<ResolvedCaller>> {
        if id.is_empty() { Some(self.root()) } else { self.resolve_user(self.user_ids.get(id)?) }
    }

    fn user_session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let user = self.resolve_user_by_id(&caller.id)?;
        let principal = user.principal.clone().with_session(context(caller, now));
        Some(Arc::new(user.with_principal(principal)))
    }

    fn federated_session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let user = self.resolve_user_by_id(&caller.id)?;
        let issuer = &user.principal;
        let mut principal =
            Principal::federated_user(self.id(), "/", "", &caller.id, &caller.session)
                .in_partition(self.partition())
                .with_session(context(caller, now));
        principal.entity_arn = Arc::clone(&issuer.arn);
        principal.tags = merge_tags(&issuer.tags, &caller.session_tags);
        let mut policies = user.policies.clone();
        if caller.id.is_empty() {
            policies.identity = vec![allow_everything()?];
        }
        policies.session = if caller.has_session_policies {
            Some(compile_session_policies(&caller.session_policies)?)
        } else {
            None
        };
        Some(Arc::new(ResolvedCaller::new(principal, policies)))
    }
}

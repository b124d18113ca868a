//! The immutable, indexed form of a policy, shared through an `Arc`.

use core::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use crate::{
    PolicySource, Request,
    document::{PolicyDocument, PolicyKind},
    index::{Candidate, StatementIndex},
    statement::CompiledStatement,
};

/// A compiled policy and its source text.
#[derive(Debug)]
pub struct CompiledPolicy {
    source: PolicySource,
    kind: PolicyKind,
    text: Arc<str>,
    statements: Box<[CompiledStatement]>,
    estimated_bytes: usize,
    /// Built lazily, because most identity policies are only evaluated through the index of a
    /// [`crate::ComposedPolicies`].
    index: OnceLock<StatementIndex>,
}

impl CompiledPolicy {
    /// Compiles a parsed policy. Resource, trust and session policies are evaluated on their own,
    /// so they are indexed immediately. Other policies are indexed on first use.
    pub fn compile(source: PolicySource, document: &PolicyDocument) -> Self {
        let (kind, version) = (document.kind(), document.version());
        let statements: Box<[CompiledStatement]> = document
            .statements()
            .iter()
            .map(|s| CompiledStatement::new(s, kind, version))
            .collect();
        let text = Arc::clone(&document.source);
        // Each of these starts a statement, a list item, a variable or a segment of a pattern.
        let parts = text.bytes().filter(|b| matches!(b, b'{' | b',' | b'*' | b'?')).count();
        let estimated_bytes = 1_536 + 4 * text.len() + 256 * parts;
        let policy =
            Self { source, kind, text, statements, estimated_bytes, index: OnceLock::new() };
        if matches!(kind, PolicyKind::Resource | PolicyKind::Trust | PolicyKind::Session) {
            policy.prepare();
        }
        policy
    }

    /// Returns a stand-in that has only this policy's source.
    pub(crate) fn without_text(&self) -> Self {
        Self {
            source: self.source.clone(),
            kind: self.kind,
            text: Arc::default(),
            statements: Box::default(),
            estimated_bytes: 0,
            index: OnceLock::new(),
        }
    }

    /// Builds the index now, so that the first evaluation does not pay for it.
    pub fn prepare(&self) {
        self.index();
    }

    /// Returns where the policy comes from.
    pub fn source(&self) -> &PolicySource {
        &self.source
    }

    /// Returns the source text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns a generous estimate of the policy's size in memory, including its index.
    pub fn estimated_bytes(&self) -> usize {
        self.estimated_bytes
    }

    /// Returns the number of statements.
    pub fn len(&self) -> usize {
        self.statements.len()
    }

    /// Returns `true` if the policy has no statements.
    pub fn is_empty(&self) -> bool {
        self.statements.is_empty()
    }

    /// Reparses the source text. The parsed document is not retained because only explanations need
    /// it.
    pub fn document(&self) -> Option<PolicyDocument> {
        PolicyDocument::parse(&self.text, self.kind).ok()
    }

    /// Returns `true` if an allow statement matches the action, ignoring resources and conditions.
    pub fn may_allow(&self, request: &Request<'_>) -> bool {
        self.statements
            .iter()
            .any(|s| s.effect == crate::StatementEffect::Allow && s.covers_action(request))
    }

    /// Returns `false` if no allow statement can match an action of `service`, which must be
    /// lowercase. This is a quick filter that checks only the first letter of each pattern.
    pub fn may_allow_service(&self, service: &str) -> bool {
        let first = service.bytes().next();
        let fits = |pattern: &str| {
            matches!(pattern.bytes().next(), Some(b'*' | b'?')) || pattern.bytes().next() == first
        };
        self.statements.iter().any(|s| {
            s.effect == crate::StatementEffect::Allow
                && (s.actions.negated || s.actions.patterns.iter().any(|pattern| fits(pattern)))
        })
    }

    /// Returns `true` if any statement has a condition or a policy variable.
    pub(crate) fn uses_context(&self) -> bool {
        self.statements.iter().any(CompiledStatement::uses_context)
    }

    /// Returns the compiled statements in document order.
    pub fn statements(&self) -> &[CompiledStatement] {
        &self.statements
    }

    pub(crate) fn index(&self) -> &StatementIndex {
        self.index.get_or_init(|| StatementIndex::new(core::iter::once(&*self.statements)))
    }

    /// Calls `visit` for each statement that matches the action and resource, until it breaks. A
    /// statement may be visited more than once.
    pub(crate) fn for_each_candidate<'a>(
        policy: &'a Arc<Self>,
        request: &'a Request<'a>,
        visit: impl FnMut(Candidate<'a>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        policy.index().for_each_candidate(core::slice::from_ref(policy), request, visit)
    }
}

//! A policy whose document may be missing or invalid.

use std::sync::{Arc, OnceLock};

use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, internals::Key};

use crate::used_keys::keys;

/// The reason why a policy is unknown. Such a policy may allow or deny anything.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unknown(Arc<str>);

impl Unknown {
    pub(crate) fn missing(name: &str) -> Self {
        Self(format!("{name} is not in the account details").into())
    }

    /// Returns the reason why `policy` is unknown, if it tests the account's organization.
    pub(crate) fn without_organization(policy: &Arc<CompiledPolicy>) -> Option<Self> {
        let is_organization_key = |key: &Key| {
            matches!(
                key,
                Key::PrincipalOrgId
                    | Key::PrincipalOrgPaths
                    | Key::ResourceOrgId(_)
                    | Key::ResourceOrgPaths(_)
            )
        };
        if !keys(policy).any(is_organization_key) {
            return None;
        }
        Some(Self(format!("`{}` tests the organization; pass --org", policy.source()).into()))
    }
}

/// A shared policy that is compiled on first use, and so within the time limit of an analysis.
#[derive(Clone, Debug)]
pub struct StoredPolicy(Arc<State>);

type Compiled = Result<Arc<CompiledPolicy>, Unknown>;

#[derive(Debug)]
enum State {
    /// The policy was compiled elsewhere, or it is missing.
    Ready(Compiled),
    /// The policy is compiled on first use.
    Text { text: String, kind: PolicyKind, source: PolicySource, compiled: OnceLock<Compiled> },
}

impl StoredPolicy {
    /// Stores the JSON text of a policy. If it is invalid, the policy is unknown.
    pub fn new(text: &str, kind: PolicyKind, source: PolicySource) -> Self {
        Self(Arc::new(State::Text { text: text.into(), kind, source, compiled: OnceLock::new() }))
    }

    pub(super) fn missing(name: &str) -> Self {
        Self(Arc::new(State::Ready(Err(Unknown::missing(name)))))
    }

    /// Returns a policy with the same source and another document, unless this one is missing.
    pub(crate) fn with_text(&self, text: &str, kind: PolicyKind) -> Option<Self> {
        let source = match &*self.0 {
            State::Ready(result) => result.as_ref().ok()?.source(),
            State::Text { source, .. } => source,
        };
        Some(Self::new(text, kind, source.clone()))
    }

    /// Returns the compiled policy.
    ///
    /// # Errors
    ///
    /// Fails if the document is missing or invalid.
    pub fn compiled(&self) -> Result<&Arc<CompiledPolicy>, Unknown> {
        let result = match &*self.0 {
            State::Ready(result) => result,
            State::Text { text, kind, source, compiled } => {
                compiled.get_or_init(|| compile(text, *kind, source))
            }
        };
        result.as_ref().map_err(Clone::clone)
    }

    /// Returns the document without compiling it, or `None` if it is missing.
    pub(crate) fn text(&self) -> Option<&str> {
        match &*self.0 {
            State::Ready(result) => result.as_ref().ok().map(|policy| policy.text()),
            State::Text { text, .. } => Some(text),
        }
    }
}

fn compile(text: &str, kind: PolicyKind, source: &PolicySource) -> Compiled {
    match PolicyDocument::parse(text, kind) {
        Ok(document) => Ok(Arc::new(CompiledPolicy::compile(source.clone(), &document))),
        Err(error) => Err(Unknown(format!("invalid policy `{source}`: {error}").into())),
    }
}

impl From<Arc<CompiledPolicy>> for StoredPolicy {
    fn from(policy: Arc<CompiledPolicy>) -> Self {
        Self(Arc::new(State::Ready(Ok(policy))))
    }
}

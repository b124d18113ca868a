//! A finding before it is prepared for printing.

use std::collections::BTreeSet;

use super::{change::UnexaminedChange, finding::Kind, statements::PolicyStatement};
use crate::{escalation::Rule, snapshot::Slot};

/// A finding that can still contain placeholders and sensitive values.
#[derive(Clone, Debug, Default)]
pub(super) struct RawFinding {
    pub(super) kind: Kind,
    pub(super) principal: Option<String>,
    /// The resource whose policy names the principal.
    pub(super) resource: Option<String>,
    /// The statements that cause the finding.
    pub(super) statements: Vec<PolicyStatement>,
    /// Lowercase clauses that explain the finding.
    pub(super) details: Vec<String>,
    /// Further clauses, such as advice. Unlike `details`, they are not part of an acceptance.
    pub(super) notes: BTreeSet<String>,
    /// Whether the access is new because a condition, a Deny or a boundary was loosened.
    pub(super) is_loosened: bool,

    /// The addresses in the source that cause the finding, if they are known directly.
    pub(super) addresses: BTreeSet<String>,
    /// Policies besides those of `statements` whose changes cause the finding.
    pub(super) slots: BTreeSet<Slot>,
    /// Further entities and resources whose changes can cause the finding.
    pub(super) related: BTreeSet<String>,

    /// Everything besides `statements` that determines the extent of the access, such as the
    /// denies around it. An acceptance lapses if any of it changes.
    pub(super) scope: BTreeSet<String>,
    /// Whether the extent of the access depends on something that the input does not show.
    pub(super) is_unbounded: bool,
    /// The statements that `principal` or `details` quote. If one is sensitive, so are they.
    pub(super) quoted: Vec<Rule>,
}

impl RawFinding {
    pub(super) fn new(kind: Kind, principal: &str, statements: Vec<PolicyStatement>) -> Self {
        Self { kind, principal: Some(principal.to_owned()), statements, ..Self::default() }
    }

    /// Returns `true` if both findings are about the same principal and resource.
    pub(super) fn has_same_subject(&self, other: &Self) -> bool {
        self.principal == other.principal && self.resource == other.resource
    }

    pub(super) fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.details.push(detail.into());
        self
    }

    /// Makes an acceptance of this finding depend on `statements`.
    pub(super) fn add_to_scope<'a>(
        &mut self,
        statements: impl IntoIterator<Item = &'a PolicyStatement>,
    ) {
        self.scope.extend(statements.into_iter().map(scope_entry));
    }

    /// Restates a finding that holds for only some values of the placeholders.
    pub(super) fn into_undecided(self) -> Self {
        let result = match self.kind {
            Kind::Public => "public access",
            Kind::External | Kind::Indirect => "access from outside the account",
            _ => "a path to administrator",
        };
        let detail = format!("this may be {result}, depending on a value that is not known yet");
        Self {
            kind: Kind::Unknown,
            is_unbounded: true,
            details: vec![detail],
            notes: BTreeSet::new(),
            ..self
        }
    }
}

/// Formats a statement for [`RawFinding::scope`]. Stored acceptances have a hash of this text.
pub(super) fn scope_entry(statement: &PolicyStatement) -> String {
    format!("{:?} {}", statement.slot.kind, statement.rule.to_json())
}

impl From<&UnexaminedChange> for RawFinding {
    fn from(change: &UnexaminedChange) -> Self {
        let mut scope = BTreeSet::from([change.address.clone()]);
        scope.extend(change.content.clone());
        Self {
            kind: Kind::Unknown,
            addresses: [change.address.clone()].into(),
            details: vec![change.reason.clone()],
            scope,
            is_unbounded: change.content.is_none(),
            ..Self::default()
        }
    }
}

//! A finding before it is prepared for printing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{change::UnexaminedChange, statements::Entry};
use crate::{escalation::Rule, snapshot::Slot};

/// The kind of a finding, from the most to the least serious.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// New access for anyone, including any user of a shared identity provider.
    Public,
    /// New access for another account or a federated identity.
    External,
    /// A new administrator, or a new or wider way to become one.
    Administrator,
    /// New access for a role that the public, another account or a federated identity can assume.
    Indirect,
    /// A change that may be any of the above.
    #[default]
    Unknown,
    /// Any other new access.
    Access,
    /// Access that is lost.
    Lost,
}

/// A finding that can still contain placeholders and sensitive values.
#[derive(Clone, Debug, Default)]
pub(super) struct Draft {
    pub(super) kind: Kind,
    pub(super) principal: Option<String>,
    /// The resource whose policy names the principal.
    pub(super) resource: Option<String>,
    /// The statements to list.
    pub(super) entries: Vec<Entry>,
    pub(super) details: Vec<String>,
    /// The policies that lead to its addresses.
    pub(super) slots: BTreeSet<Slot>,
    /// The addresses that are known already.
    pub(super) addresses: BTreeSet<String>,
    /// Further subjects whose changes can cause the finding.
    pub(super) related: BTreeSet<String>,
    /// Everything besides `entries` that bounds the access. An acceptance is bound to it.
    pub(super) bounds: BTreeSet<String>,
    /// Whether the input does not bound the access, so that the finding cannot be accepted.
    pub(super) is_open: bool,
    /// The statements that name the principal, or that the details are derived from.
    pub(super) sources: Vec<Rule>,
}

impl Draft {
    pub(super) fn new(kind: Kind, principal: &str, entries: Vec<Entry>) -> Self {
        Self { kind, principal: Some(principal.to_owned()), entries, ..Self::default() }
    }

    pub(super) fn key(&self) -> [Option<&str>; 2] {
        [self.principal.as_deref(), self.resource.as_deref()]
    }

    pub(super) fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.details.push(detail.into());
        self
    }

    pub(super) fn bounded_by<'a>(mut self, entries: impl IntoIterator<Item = &'a Entry>) -> Self {
        let text = |entry: &Entry| format!("{:?} {}", entry.slot.kind, entry.rule.to_json());
        self.bounds.extend(entries.into_iter().map(text));
        self
    }

    /// Restates a finding that holds for only some values of the placeholders.
    pub(super) fn undecided(self) -> Self {
        let result = match self.kind {
            Kind::Public => "public access",
            Kind::External | Kind::Indirect => "access from outside the account",
            _ => "a way to administrator",
        };
        let detail = format!("this may be {result}, depending on a value that is not known yet");
        Self { kind: Kind::Unknown, is_open: true, details: vec![detail], ..self }
    }
}

impl From<&UnexaminedChange> for Draft {
    fn from(gap: &UnexaminedChange) -> Self {
        Self {
            addresses: [gap.address.clone()].into(),
            details: vec![gap.reason.clone()],
            bounds: gap.content.iter().chain([&gap.address]).cloned().collect(),
            is_open: gap.content.is_none(),
            ..Self::default()
        }
    }
}

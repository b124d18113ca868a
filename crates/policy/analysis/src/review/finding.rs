//! The findings of a review, in a form that is safe to print.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    Context,
    acceptance::Acceptance,
    addresses,
    raw_finding::RawFinding,
    redact::{Redactor, SENSITIVE},
    statements::{Edit, PolicyStatement},
};

/// The kind of a finding, from the most to the least serious.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// New access for anyone, including any user of a shared identity provider.
    Public,
    /// New access for another account or a federated identity that is not trusted.
    External,
    /// A new administrator, or a new or wider path to becoming one.
    Administrator,
    /// New access for a role that the public, another account or a federated identity can assume.
    Indirect,
    /// An SCP or RCP that allows more, or a Block Public Access setting that is switched off.
    Guardrail,
    /// A change that may be any of the above.
    #[default]
    Unknown,
    /// Any other new access.
    Access,
    /// Access that is lost.
    Lost,
}

impl Kind {
    /// Returns `true` for the kinds that fail a review by default.
    pub fn is_serious(self) -> bool {
        self <= Self::Unknown
    }
}

/// One principal's change in access. Its text has no sensitive values, but is not escaped.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub kind: Kind,
    pub principal: Option<String>,
    /// The resource or role whose own policy changes.
    pub resource: Option<String>,
    /// The changed resources in the source that cause the finding.
    pub addresses: Vec<String>,
    pub statements: Vec<ListedStatement>,
    /// Lowercase clauses, such as the steps of a path or the reason for an unknown result.
    pub details: Vec<String>,
    /// The record that accepts exactly this finding, or `None` if its extent is not known.
    #[serde(skip)]
    pub acceptance: Option<Acceptance>,
}

/// A statement that causes a finding.
#[derive(Clone, Debug, Serialize)]
pub struct ListedStatement {
    pub change: Edit,
    /// The policy that has it, such as `trust policy` or `policy NAME`.
    pub policy: String,
    /// The statement as policy JSON, without the actions or resources that both versions have.
    /// `None` if its policy is sensitive.
    pub statement: Option<Value>,
    /// The same on one line.
    #[serde(skip)]
    pub text: String,
}

impl Finding {
    /// Removes the sensitive values from `raw`, and finds its addresses.
    pub(super) fn new(raw: &RawFinding, context: &Context<'_>, redactor: &Redactor) -> Self {
        let quotes_sensitive = raw.quoted.iter().any(|rule| redactor.hides(rule));
        let principal = raw.principal.as_deref().map(|name| {
            if raw.resource.is_some() && quotes_sensitive {
                // The name comes from the `Principal` element of a sensitive policy.
                SENSITIVE.to_owned()
            } else if raw.resource.is_none() && raw.statements.is_empty() {
                redactor.prose(name)
            } else {
                redactor.value(name)
            }
        });
        // The description of a loss paraphrases the conditions of a guardrail.
        let details = if quotes_sensitive && raw.kind == Kind::Lost {
            Vec::new()
        } else {
            raw.details.iter().map(|detail| redactor.prose(detail)).collect()
        };
        let list = |statement| ListedStatement::new(statement, redactor);

        let mut finding = Self {
            kind: raw.kind,
            principal,
            resource: raw.resource.as_deref().map(|arn| redactor.value(arn)),
            addresses: addresses::of_finding(raw, &context.change.origins),
            statements: raw.statements.iter().map(list).collect(),
            details,
            acceptance: None,
        };
        finding.acceptance = Acceptance::new(raw, &finding, context);

        // These only help the reader, so an acceptance does not depend on them.
        finding.statements = with_replaced(&raw.statements).into_iter().map(list).collect();
        finding.details.extend(raw.notes.iter().map(|note| redactor.prose(note)));
        finding
    }
}

/// Puts the statements that each one replaces before it. A statement that only gains actions or
/// resources is shown as that difference instead.
fn with_replaced(statements: &[PolicyStatement]) -> Vec<&PolicyStatement> {
    let mut all = Vec::<&PolicyStatement>::new();
    for statement in statements {
        if statement.shown == statement.rule {
            for old in &statement.replaces {
                if !all.iter().any(|listed| listed.rule == old.rule) {
                    all.push(old);
                }
            }
        }
        all.push(statement);
    }
    all
}

impl ListedStatement {
    fn new(statement: &PolicyStatement, redactor: &Redactor) -> Self {
        let change = statement.edit;
        let policy = redactor.value(&statement.slot.to_string());
        if redactor.hides(&statement.rule) {
            return Self { change, policy, statement: None, text: SENSITIVE.to_owned() };
        }
        let shown = statement.shown.map(&|text| redactor.value(text));
        Self { change, policy, statement: Some(shown.to_json()), text: shown.to_string() }
    }
}

//! The findings of a review, and their acceptance.

use core::fmt::Write as _;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{
    change::{Change, Origin},
    draft::{Draft, Kind},
    placeholders::Placeholders,
    redact::{Redactor, SENSITIVE},
    statements::{Edit, Entry},
};
use crate::snapshot::Slot;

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

/// An entry in the file of accepted findings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acceptance {
    /// A note for readers of the file. It is the only member that need not match.
    #[serde(default)]
    pub reason: String,
    kind: Kind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resource: Option<String>,
    statements: Vec<Value>,
    details: Vec<String>,
    /// The SHA-256 hash of the finding before redaction, with the limits that apply to it.
    digest: String,
}

impl Acceptance {
    /// Returns `true` if this accepts `finding`.
    pub fn accepts(&self, finding: &Finding) -> bool {
        finding.acceptance == Some(Self { reason: String::new(), ..self.clone() })
    }
}

impl Finding {
    pub(super) fn new(draft: &Draft, change: &Change, redactor: &Redactor) -> Self {
        let is_derived = draft.sources.iter().any(|rule| redactor.hides(rule));
        let principal = draft.principal.as_deref().map(|name| match draft.resource {
            Some(_) if is_derived => SENSITIVE.to_owned(),
            None if draft.entries.is_empty() => redactor.prose(name),
            _ => redactor.value(name),
        });
        let details = draft.details.iter().filter(|_| !is_derived || draft.kind != Kind::Lost);
        let listed = |entry: &Entry| {
            let rule =
                (!redactor.hides(&entry.rule)).then(|| entry.shown.map(&|t| redactor.value(t)));
            ListedStatement {
                change: entry.edit,
                policy: redactor.value(&entry.slot.to_string()),
                text: rule.as_ref().map_or_else(|| SENSITIVE.to_owned(), ToString::to_string),
                statement: rule.map(|rule| rule.to_json()),
            }
        };
        let finding = Self {
            kind: draft.kind,
            principal,
            resource: draft.resource.as_deref().map(|arn| redactor.value(arn)),
            addresses: addresses(draft, &change.origins),
            statements: draft.entries.iter().map(listed).collect(),
            details: details.map(|detail| redactor.prose(detail)).collect(),
            acceptance: None,
        };
        Self { acceptance: digest(draft).map(|digest| finding.accept(digest)), ..finding }
    }

    fn accept(&self, digest: String) -> Acceptance {
        let record = |s: &ListedStatement| json!({"change": s.change, "statement": s.statement});
        let mut statements: Vec<Value> = self.statements.iter().map(record).collect();
        statements.sort_by_cached_key(Value::to_string);
        let Self { kind, principal, resource, details, .. } = self.clone();
        Acceptance { reason: String::new(), kind, principal, resource, statements, details, digest }
    }
}

/// Hashes everything that bounds a finding, unless some of it can have any value.
fn digest(draft: &Draft) -> Option<String> {
    let bounds = draft.clone().bounded_by(&draft.entries).bounds;
    let text = json!([draft.key(), draft.details, bounds]).to_string();
    (!draft.is_open && !Placeholders::is_arbitrary(&text)).then(|| {
        Sha256::digest(text).iter().fold(String::new(), |mut hex, byte| {
            let _ = write!(hex, "{byte:02x}");
            hex
        })
    })
}

/// Returns the addresses that are most closely tied to a finding.
fn addresses(draft: &Draft, origins: &[Origin]) -> Vec<String> {
    let select = |test: &dyn Fn(&Origin) -> bool| -> Vec<&String> {
        origins.iter().filter(|origin| test(origin)).map(|origin| &origin.address).collect()
    };
    let of_slot = |slot: &Slot, sid: Option<&String>| {
        let part = sid.filter(|_| slot.name.is_empty()).unwrap_or(&slot.name);
        let exact = select(&|origin| {
            let is =
                |subject, part| Some(&origin.subject) == subject && origin.part.as_ref() == part;
            is(Some(&slot.owner), Some(part))
                || is(Some(&slot.name), None)
                || is(draft.principal.as_ref(), Some(&slot.owner))
        });
        if exact.is_empty() {
            select(&|o| o.subject == slot.owner && o.part.is_none())
        } else {
            exact
        }
    };
    let edited = draft.entries.iter().filter(|entry| entry.edit != Edit::Kept);
    let edited = edited.flat_map(|entry| of_slot(&entry.slot, entry.sid.as_ref()));
    let subject = draft.resource.as_ref().or(draft.principal.as_ref());
    let choices = [
        draft.addresses.iter().collect(),
        edited.chain(draft.slots.iter().flat_map(|slot| of_slot(slot, None))).collect(),
        select(&|o| Some(&o.subject) == subject || draft.related.contains(&o.subject)),
        select(&|_| true),
    ];
    let (best, mut seen) = (choices.into_iter().find(|list| !list.is_empty()), BTreeSet::new());
    best.into_iter().flatten().filter(|address| seen.insert(*address)).cloned().collect()
}

//! The record with which a team accepts one finding.
//!
//! An acceptance matches only the same finding, so it never hides a wider one (ADR 49).

use core::fmt::Write as _;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{
    Context, Placeholders,
    finding::{Finding, Kind},
    raw_finding::{RawFinding, scope_entry},
};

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
    /// Returns the record that accepts `finding`, which is the redacted form of `raw`.
    ///
    /// If the extent of the access is not known, the record is bound to the resources that cause it
    /// and to the source code. There is no record if the input lacks those.
    pub(super) fn new(raw: &RawFinding, finding: &Finding, context: &Context<'_>) -> Option<Self> {
        let mut scope = raw.scope.clone();
        scope.extend(raw.statements.iter().map(scope_entry));
        let mut texts = scope.iter().chain(&raw.details).chain(&raw.principal).chain(&raw.resource);
        if raw.is_unbounded || texts.any(|text| Placeholders::is_arbitrary(text)) {
            scope.insert(format!("source {}", context.source_digest.as_ref()?));
            for address in &finding.addresses {
                scope.insert(format!("{address} {}", context.change.fingerprints.get(address)?));
            }
        }
        let hashed = json!([[raw.principal, raw.resource], raw.details, scope]);

        let mut statements = Vec::new();
        for listed in &finding.statements {
            statements.push(json!({"change": listed.change, "statement": listed.statement}));
        }
        statements.sort_by_cached_key(Value::to_string);
        Some(Self {
            reason: String::new(),
            kind: finding.kind,
            principal: finding.principal.clone(),
            resource: finding.resource.clone(),
            statements,
            details: finding.details.clone(),
            digest: sha256_hex(&hashed.to_string()),
        })
    }

    /// Returns `true` if this has the kind, principal and resource of `finding`. It may have been
    /// written for an earlier version of that finding.
    pub fn is_about(&self, finding: &Finding) -> bool {
        self.kind == finding.kind
            && self.principal == finding.principal
            && self.resource == finding.resource
    }

    /// Returns `true` if this accepts `finding`.
    pub fn accepts(&self, finding: &Finding) -> bool {
        finding.acceptance == Some(Self { reason: String::new(), ..self.clone() })
    }
}

pub(super) fn sha256_hex(text: &str) -> String {
    let mut hex = String::new();
    for byte in Sha256::digest(text) {
        let _ = write!(hex, "{byte:02x}");
    }
    hex
}

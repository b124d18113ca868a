//! Detects a grant that drops or widens a condition of an earlier one.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySet, PolicySource};

use super::{proof::may_allow_more, statements::PolicyStatement};
use crate::snapshot::StoredPolicy;

/// Returns `true` if `grant` may allow a request that the `earlier` grants denied only because of
/// their conditions.
///
/// The principals of all statements are ignored, so the caller passes only the earlier grants that
/// concern the same principal, or that `grant` replaces.
pub(super) fn is_loosened(grant: &PolicyStatement, earlier: &[&PolicyStatement]) -> bool {
    if earlier.iter().all(|statement| statement.parsed.conditions.is_empty()) {
        return false;
    }
    // If the statements cannot be compared, the condition counts as loosened.
    compare(grant, earlier).unwrap_or(true)
}

fn compare(grant: &PolicyStatement, earlier: &[&PolicyStatement]) -> Option<bool> {
    // These policies allow the requests that `grant` allows, and that the earlier grants would
    // allow without their conditions. A permissions boundary expresses that intersection.
    let new_within_earlier = PolicySet {
        identity: vec![as_identity_policy(&[grant], &[])?],
        boundary: Some(as_identity_policy(earlier, &["Condition"])?),
        ..PolicySet::default()
    };
    let old =
        PolicySet { identity: vec![as_identity_policy(earlier, &[])?], ..PolicySet::default() };
    Some(may_allow_more(&new_within_earlier, &old))
}

/// Compiles statements without their principals, and without the `omitted` elements.
fn as_identity_policy(
    statements: &[&PolicyStatement],
    omitted: &[&str],
) -> Option<Arc<CompiledPolicy>> {
    let mut converted = Vec::new();
    for statement in statements {
        let Value::Object(mut elements) = statement.rule.to_json() else { return None };
        for name in ["Principal", "NotPrincipal"].iter().chain(omitted) {
            elements.remove(*name);
        }
        // A trust policy has no `Resource` element, but an identity policy needs one.
        if statement.parsed.resources.listed().is_empty() {
            elements.insert("Resource".to_owned(), "*".into());
        }
        converted.push(elements);
    }
    let text = json!({"Version": "2012-10-17", "Statement": converted}).to_string();
    let source = PolicySource::Input("conditions".into());
    StoredPolicy::new(&text, PolicyKind::Identity, source).compiled().ok().cloned()
}

//! A resource instance whose unknown values are not filled in yet.

use std::collections::BTreeSet;

use serde_json::Value;

use super::untyped::Resource;
use super::value::{Json, UNKNOWN};

pub(super) const DOCUMENT: &str = "aws_iam_policy_document";

pub(super) struct Instance {
    /// The instance, with [`UNKNOWN`] in `after` where neither plan has a value.
    pub(super) resource: Resource,
    /// Its block in the configuration, or null.
    pub(super) block: Value,
    /// The masks of the sensitive values in `after`, from both plans.
    pub(super) marks: Vec<Value>,
    /// The attributes that the real plan does not show completely.
    pub(super) deferred: BTreeSet<String>,
    /// Its attributes in the latest round of the second plan, or null.
    pub(super) second: Value,
}

impl Instance {
    pub(super) fn after(&self) -> &Value {
        self.resource.after.as_ref().unwrap_or(&Value::Null)
    }

    pub(super) fn is_new(&self) -> bool {
        self.resource.before.is_none() || self.resource.is_replaced
    }

    /// Returns `true` if an attribute is unknown, and not merely left to the provider.
    pub(super) fn is_hidden(&self, name: &str) -> bool {
        let value = self.after().at(name);
        value.has_unknown()
            && (value != UNKNOWN
                || self.resource.configured.contains(name)
                || self.block.is_null()
                || self.resource.is_data
                || (name == "inline_policy" && !self.is_new()))
    }

    /// Returns `true` for a new role that shows no `inline_policy`. It looks the same as one with a
    /// `dynamic` block whose `for_each` is unknown.
    pub(super) fn may_hide_blocks(&self) -> bool {
        self.after().at("inline_policy") == UNKNOWN && !self.is_hidden("inline_policy")
    }
}

/// Returns `true` if an attribute with this name can hold the text of a policy.
pub(super) fn holds_policy(name: &str) -> bool {
    let endings = ["policy", "policies", "document", "documents", "content", "json"];
    endings.iter().any(|ending| name.ends_with(ending)) && !name.starts_with("redrive")
}

//! A resource instance whose unknown values are not filled in yet.
//!
//! A plan has two sorts of unknown attributes. A *computed* one, such as an ARN, is chosen by the
//! provider. A *hidden* one is set by the configuration, in an expression with an unknown input.

use std::collections::BTreeSet;

use serde_json::Value as Raw;

use super::code::BlockCode;
use super::raw::RawExt;
use crate::resource::Resource;
use crate::value::{Text, Value};

/// The type of the data source that builds a policy from `statement` blocks.
pub(super) const DOCUMENT: &str = "aws_iam_policy_document";

/// The endings of the names of the attributes that can hold a policy.
const POLICY_ENDINGS: [&str; 6] =
    ["policy", "policies", "document", "documents", "content", "json"];

pub(super) struct Instance {
    /// The instance, with [`Value::Unknown`] in `after` where neither plan has a value.
    pub(super) resource: Resource,
    /// Its block in the configuration, or null.
    pub(super) block: Raw,
    pub(super) code: BlockCode,
    /// The masks of the sensitive values in `after`, from both plans.
    pub(super) sensitive_masks: Vec<Raw>,
    /// The attributes that the first plan does not show completely.
    pub(super) deferred: BTreeSet<String>,
    /// Its attributes in the latest round of the second plan, if that included it.
    pub(super) second: Option<Value>,
    /// Whether it is a managed resource whose arguments were all known in that round.
    pub(super) is_importable: bool,
}

impl Instance {
    /// Returns the attributes after the change, or null if the instance is destroyed.
    pub(super) fn after(&self) -> &Value {
        self.resource.after.as_ref().unwrap_or(&Value::Null)
    }

    /// Returns the expression of an argument, the list of its nested blocks, or null.
    pub(super) fn expression(&self, name: &str) -> &Raw {
        self.block.at("expressions").at(name)
    }

    /// Returns the label of an attribute's unknown value.
    pub(super) fn label(&self, name: &str) -> String {
        format!("{}.{name}", self.resource.address)
    }

    pub(super) fn is_new(&self) -> bool {
        self.resource.before.is_none() || self.resource.is_replaced
    }

    pub(super) fn is_document(&self) -> bool {
        self.resource.kind == DOCUMENT
    }

    /// Returns `true` if an attribute is unknown, and not merely computed.
    pub(super) fn is_hidden(&self, name: &str) -> bool {
        let value = self.after().get(name);
        if !value.is_unknown() {
            return value.has_unknown_leaf();
        }
        self.resource.configured.contains(name)
            || self.code.hidden_blocks.contains(name)
            || self.block.is_null()
            || self.resource.is_data
            // The provider keeps an existing role's value, so a `dynamic` block made it unknown.
            || (name == "inline_policy" && !self.is_new())
    }

    /// Returns `true` for a new role whose code was not read, and whose `inline_policy` depends on
    /// no unknown attribute. A function such as `timestamp` could still hide a `dynamic` block.
    pub(super) fn may_hide_blocks(&self) -> bool {
        self.code.flows.is_none()
            && self.after().get("inline_policy").is_unknown()
            && !self.is_hidden("inline_policy")
    }
}

/// Returns `true` if an attribute with this name can hold the text of a policy.
pub(super) fn holds_policy(name: &str) -> bool {
    // The redrive policies of SQS and SNS are not access policies.
    POLICY_ENDINGS.iter().any(|ending| name.ends_with(ending)) && !name.starts_with("redrive")
}

/// Queries for values that are still being filled in.
impl Value {
    /// Returns `true` if a value at any depth is unknown as a whole. A string with unknown
    /// segments does not count, because it is already filled in.
    pub(super) fn has_unknown_leaf(&self) -> bool {
        match self {
            Self::List(items) => items.iter().any(Self::has_unknown_leaf),
            Self::Object(fields) => fields.values().any(Self::has_unknown_leaf),
            _ => self.is_unknown(),
        }
    }

    /// Iterates over the fields of an object. Any other value has none.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&String, &Self)> {
        self.as_object().into_iter().flatten()
    }

    /// Returns the strings at all depths, including those that are partly known.
    pub(super) fn string_leaves(&self) -> Vec<&Text> {
        let mut strings = Vec::new();
        for leaf in self.leaves() {
            if let Self::String(text) = leaf {
                strings.push(text);
            }
        }
        strings
    }
}

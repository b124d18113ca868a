//! Converts resources with placeholder strings to typed values.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_base::AccountId;
use tidegate_policy_analysis::review::{PlaceholderKind, Placeholders};

use crate::value::{self, Text, Unknown};

/// One instance of a resource or data source.
#[derive(Clone, Debug)]
pub(super) struct Resource {
    /// The full address, such as `module.app["a"].aws_iam_role.worker[0]`.
    pub(super) address: String,
    /// The type, such as `aws_iam_role`.
    pub(super) kind: String,
    pub(super) is_data: bool,
    /// Whether the object is destroyed and created again.
    pub(super) is_replaced: bool,
    /// Whether the replacement is created before the old object is destroyed.
    pub(super) is_created_first: bool,
    /// The account of its provider, which is `UNKNOWN_ACCOUNT` if the input does not identify it.
    pub(super) account: AccountId,
    pub(super) partition: String,
    /// Its region, or a placeholder.
    pub(super) region: String,
    /// Its attributes, or `None` if it is new.
    pub(super) before: Option<Value>,
    /// Its attributes, or `None` if it is destroyed. A forgotten object is unchanged.
    ///
    /// An unknown value is filled in as far as possible. What remains is a string with
    /// placeholders, even in place of a list or block. A new resource has its `arn`, `id` and name.
    /// Other unknown attributes that the configuration does not set are absent.
    pub(super) after: Option<Value>,
    /// The attributes and blocks that the configuration sets. The provider computes the others, so
    /// their values in `after` can be out of date. A plan does not show `dynamic` blocks.
    pub(super) configured: BTreeSet<String>,
}

impl Resource {
    pub(super) fn typed(self, labels: &Placeholders) -> crate::Resource {
        crate::Resource {
            address: self.address,
            kind: self.kind,
            is_data: self.is_data,
            is_replaced: self.is_replaced,
            is_created_first: self.is_created_first,
            account: self.account,
            partition: self.partition,
            region: typed_text(&self.region, labels),
            before: self.before.map(|values| typed(&values, labels)),
            after: self.after.map(|values| typed(&values, labels)),
            configured: self.configured,
            fingerprint: String::new(),
        }
    }
}

fn typed(json: &Value, labels: &Placeholders) -> value::Value {
    match json {
        Value::String(text) => {
            let text = typed_text(text, labels);
            match text.segments() {
                [value::Segment::Unknown(unknown)] if text.is_arbitrary() => unknown.clone().into(),
                _ => text.into(),
            }
        }
        Value::Array(items) => value::Value::List(items.iter().map(|v| typed(v, labels)).collect()),
        Value::Object(fields) => value::Value::Object(
            fields.iter().map(|(name, field)| (name.clone(), typed(field, labels))).collect(),
        ),
        _ => json.into(),
    }
}

fn typed_text(rendered: &str, labels: &Placeholders) -> Text {
    let mut text = Text::default();
    let mut rest = rendered;
    for (word, kind) in Placeholders::find(rendered) {
        let Some((known, tail)) = rest.split_once(word) else { continue };
        let shown = labels.display(word);
        let label = shown.trim_start_matches('<').trim_end_matches('>');
        let is_name = kind == PlaceholderKind::Name;
        text.push_str(known);
        text.push(&if is_name { Unknown::name(label) } else { Unknown::any(label) }.into());
        rest = tail;
    }
    text.push_str(rest);
    text
}

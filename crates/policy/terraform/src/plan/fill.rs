//! Replaces unknown values with what can be derived, and with placeholders.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_policy_analysis::review::{PlaceholderKind, Placeholders};

use super::instance::{DOCUMENT, Instance, holds_policy};
use super::parse::Plan;
use super::untyped::Resource;
use super::value::{Json, UNKNOWN, collect_marked, has_marked_unknown};
use super::{document, identifiers, links};
use crate::resource::Resources;

/// The longest chain of unknown values that is followed.
const DEPTH_MAX: usize = 32;
/// The longest derived value. Documents that include each other can grow exponentially.
const TEXT_BYTES_MAX: usize = 1 << 20;

const LINKED_NAME: &str =
    "an unknown name or ARN equals the one value that its expression refers to";
const LINKED_POLICY: &str = "an unknown policy equals the policy document that its expression \
    refers to; a plan does not show functions such as `replace`";
const NO_HIDDEN_BLOCKS: &str =
    "no new role has a dynamic `inline_policy` with an unknown `for_each`; `--resolve` checks this";

impl Plan {
    /// Returns the plan's resources, with their unknown values filled in.
    pub fn resources(&self) -> Resources {
        let mut filler = Filler::new(self);
        let mut sensitive = self.sensitive.clone();
        sensitive.extend(self.unmarked_policies());
        let mut instances = Vec::new();
        for instance in self.instances.values() {
            let after = instance.resource.after.as_ref().map(|_| filler.attributes(instance));
            for marks in &instance.marks {
                collect_marked(after.as_ref().unwrap_or(&Value::Null), marks, &mut sensitive);
            }
            if instance.may_hide_blocks() {
                filler.assumptions.insert(NO_HIDDEN_BLOCKS);
            }
            instances
                .push(Resource { after, ..instance.resource.clone() }.typed(&filler.placeholders));
        }
        let mut assumptions: Vec<_> = self.assumptions.iter().cloned().collect();
        assumptions.extend(filler.assumptions.into_iter().map(String::from));
        Resources { instances, placeholders: filler.placeholders, sensitive, assumptions }
    }

    /// Returns the revealed policies that may include a document's unknown, sensitive argument.
    ///
    /// If the second plan reads a document, it shows neither its arguments nor a mark on its JSON.
    /// Such a policy is therefore recognized by the known actions of the sensitive statement.
    fn unmarked_policies(&self) -> Vec<String> {
        let mut secret_actions: Vec<Vec<&str>> = Vec::new();
        for instance in self.instances.values().filter(|i| i.resource.kind == DOCUMENT) {
            for (name, value) in instance.after().fields() {
                if instance.marks.iter().any(|marks| has_marked_unknown(value, marks.at(name))) {
                    let parts =
                        if value.is_array() { value.items() } else { std::slice::from_ref(value) };
                    let unknown = parts.iter().filter(|part| part.has_unknown());
                    secret_actions.extend(unknown.map(|part| part.at("actions").strings()));
                }
            }
        }
        let mut policies = Vec::new();
        for instance in self.instances.values() {
            for text in instance.deferred.iter().flat_map(|n| instance.after().at(n).strings()) {
                let has = |action: &&str| *action == UNKNOWN || text.contains(*action);
                if text.contains("\"Statement\"")
                    && secret_actions.iter().any(|actions| actions.iter().all(has))
                {
                    policies.push(text.to_owned());
                }
            }
        }
        policies
    }
}

pub(super) struct Filler<'a> {
    plan: &'a Plan,
    pub(super) placeholders: Placeholders,
    assumptions: BTreeSet<&'static str>,
    /// The attributes that were filled in, by label.
    filled: BTreeMap<String, Value>,
    depth: usize,
}

impl<'a> Filler<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        let placeholders = plan.placeholders.clone();
        Self { plan, placeholders, assumptions: BTreeSet::new(), filled: BTreeMap::new(), depth: 0 }
    }

    fn attributes(&mut self, instance: &'a Instance) -> Value {
        let present = instance.after().fields().filter(|(name, value)| {
            *value != UNKNOWN
                || instance.is_hidden(name)
                || matches!(name.as_str(), "arn" | "id")
                || identifiers::format(instance, name).is_some()
        });
        present.map(|(name, _)| (name, self.attribute(instance, name))).collect()
    }

    /// Returns an attribute with its unknown parts filled in.
    pub(super) fn attribute(&mut self, instance: &'a Instance, name: &str) -> Value {
        let value = instance.after().at(name);
        if !value.has_unknown() {
            return value.clone();
        }
        let label = format!("{}.{name}", instance.resource.address);
        if let Some(filled) = self.filled.get(&label) {
            return filled.clone();
        }
        // A cycle of references ends at this entry.
        let hidden = self.hidden(&label);
        self.filled.insert(label.clone(), hidden.clone());
        self.depth += 1;
        let filled = if self.depth > DEPTH_MAX {
            None
        } else if instance.resource.kind == DOCUMENT && matches!(name, "json" | "minified_json") {
            let arguments = document::ARGUMENTS.map(|name| (name, self.attribute(instance, name)));
            document::build(&arguments.into_iter().collect()).map(Value::from)
        } else if let Some(format) =
            identifiers::format(instance, name).filter(|_| value == UNKNOWN)
        {
            Some(self.identifier(instance, &format, &label).into())
        } else {
            let expression = instance.block.at("expressions").at(name);
            Some(self.argument(instance, name, value, expression, &label))
        };
        self.depth -= 1;
        let filled = filled.filter(|value| value.text().len() <= TEXT_BYTES_MAX).unwrap_or(hidden);
        self.filled.insert(label, filled.clone());
        filled
    }

    pub(super) fn hidden(&mut self, label: &str) -> Value {
        self.placeholders.insert(PlaceholderKind::Any, label).into()
    }

    pub(super) fn identifier(
        &mut self,
        instance: &'a Instance,
        format: &str,
        label: &str,
    ) -> String {
        let resource = &instance.resource;
        let generated = self.placeholders.insert(PlaceholderKind::Name, label);
        identifiers::render(format, &generated, |name| match name {
            "partition" => resource.partition.clone(),
            "region" => resource.region.clone(),
            "account" => resource.account.to_string(),
            _ => match self.attribute(instance, name) {
                // Arguments such as `function_name` also accept an ARN.
                Value::String(text) if name.ends_with("_name") && text.starts_with("arn:") => {
                    text.rsplit([':', '/']).next().unwrap_or_default().into()
                }
                Value::String(text) if !Placeholders::is_arbitrary(&text) => text,
                Value::Null if name == "path" => "/".into(),
                // A path is the only such argument in which AWS accepts a wildcard.
                Value::String(text) if name == "path" => format!("/{text}/"),
                _ => {
                    let label = format!("{}.{name}", resource.address);
                    self.placeholders.insert(PlaceholderKind::Name, &label)
                }
            },
        })
    }

    fn argument(
        &mut self,
        instance: &'a Instance,
        name: &str,
        value: &Value,
        expression: &'a Value,
        label: &str,
    ) -> Value {
        match value {
            _ if !value.has_unknown() => value.clone(),
            Value::Object(fields) => {
                let fields = fields.iter().map(|(key, field)| {
                    let label = format!("{label}.{key}");
                    (key, self.argument(instance, key, field, expression.at(key), &label))
                });
                fields.collect()
            }
            Value::Array(items) => {
                let count = items.iter().filter(|item| *item == UNKNOWN).count();
                let mut linked = self.link(instance, name, expression, Some(count)).into_iter();
                let filled = items.iter().enumerate().map(|(index, item)| {
                    let label = format!("{label}[{index}]");
                    if item == UNKNOWN {
                        return linked.next().unwrap_or_else(|| self.hidden(&label));
                    }
                    let block = links::nested(name, expression, items, index);
                    self.argument(instance, name, item, block, &label)
                });
                filled.collect()
            }
            _ => self
                .link(instance, name, expression, None)
                .pop()
                .unwrap_or_else(|| self.hidden(label)),
        }
    }

    fn link(
        &mut self,
        instance: &'a Instance,
        name: &str,
        expression: &'a Value,
        count: Option<usize>,
    ) -> Vec<Value> {
        let sources = links::sources(self.plan, instance, name, expression, count);
        let values: Vec<_> = sources.iter().flatten().map(|(i, a)| self.attribute(i, a)).collect();
        // Where an ARN is expected, a name or ID is only a part of a template.
        let needs_arn =
            ["arn", "arns", "boundary", "identifiers"].iter().any(|e| name.ends_with(e));
        let fits = |v: &Value| v.is_string() && (!needs_arn || v.text().starts_with("arn:"));
        if values.is_empty() || !values.iter().all(fits) {
            return Vec::new();
        }
        self.assumptions.insert(if holds_policy(name) { LINKED_POLICY } else { LINKED_NAME });
        values
    }
}

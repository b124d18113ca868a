//! Fills in the unknown values of a plan, as far as they can be derived.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Raw;
use tidegate_policy_analysis::review::UnexaminedChange;

use super::code::Flow;
use super::fingerprint::Fingerprinter;
use super::identifiers::{self, Format, Part};
use super::instance::{Instance, holds_policy};
use super::links::{self, Argument, Extent};
use super::parse::Plan;
use super::providers::data_sources;
use super::raw::RawExt;
use super::{document, sensitive};
use crate::resource::{Resource, Resources};
use crate::value::{Text, Unknown, Value};

/// The longest chain of unknown values that is followed.
const DEPTH_MAX: usize = 32;
/// The longest derived value. Documents that include each other can grow exponentially.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// The endings of the names of the arguments that take an ARN.
const ARN_ENDINGS: [&str; 4] = ["arn", "arns", "boundary", "identifiers"];
/// The endings of the names of the arguments that select an identity or a policy. With any more
/// text, they select another one.
const SELECTOR_ENDINGS: [&str; 13] = [
    "boundary",
    "group",
    "groups",
    "identifiers",
    "policy_arn",
    "policy_arns",
    "profile",
    "role",
    "role_arn",
    "role_name",
    "roles",
    "user",
    "users",
];

const LINKED_NAME: &str =
    "an unknown name or ARN equals the one value that its expression refers to";
const LINKED_POLICY: &str = "an unknown policy equals the policy document that its expression \
    refers to; a plan does not show functions such as `replace`";
const NO_HIDDEN_BLOCKS: &str = "no `dynamic` block depends on a function such as `timestamp`; the \
    project's code would show that, but is neither beside the plan nor in the current directory";
const ASSUMED_BLOCKS: &str = "a block that is known only after apply, such as a new role's \
    `inline_policy`, may be `dynamic`; the project's code would rule that out, but is neither \
    beside the plan nor in the current directory";
const ALTERED_POLICY: &str =
    "its expression alters a policy document that is known only after apply; pass --resolve";

impl Plan {
    /// Returns the plan's resources, with their unknown values filled in.
    pub fn resources(&self) -> Resources {
        let mut resources = Resources { sensitive: self.sensitive.clone(), ..Resources::default() };
        resources.sensitive.extend(sensitive::unmarked_policies(self));

        let mut filler = Filler::new(self);
        let mut fingerprinter = Fingerprinter::new(self);
        for instance in self.instances.values() {
            let mut resource = instance.resource.clone();
            resource.fingerprint = fingerprinter.fingerprint(instance);
            if let Some(after) = &mut resource.after {
                *after = filler.attributes(instance);
                for mask in &instance.sensitive_masks {
                    sensitive::collect(after, mask, &mut resources.sensitive);
                }
            }
            if instance.may_hide_blocks() {
                filler.assumptions.insert(NO_HIDDEN_BLOCKS);
            }
            let mut blocks = instance.code.hidden_blocks.iter();
            if instance.code.flows.is_none()
                && blocks.any(|name| instance.after().get(name).is_unknown())
            {
                filler.assumptions.insert(ASSUMED_BLOCKS);
            }
            resources.instances.push(resource);
        }

        for address in filler.altered_policies {
            let reason = ALTERED_POLICY.to_owned();
            resources.unexamined.push(UnexaminedChange { address, reason, content: None });
        }
        resources.assumptions.extend(self.assumptions.iter().cloned());
        resources.assumptions.extend(filler.assumptions.into_iter().map(String::from));
        register_unknowns(&mut resources);
        resources
    }
}

/// Records the label of every unknown value, so that a report can show it.
pub(super) fn register_unknowns(resources: &mut Resources) {
    for Resource { region, after, .. } in &resources.instances {
        for unknown in region.unknowns().chain(after.iter().flat_map(Value::unknowns)) {
            unknown.register(&mut resources.placeholders);
        }
    }
}

/// Derives the values of unknown attributes, which can depend on each other.
pub(super) struct Filler<'a> {
    plan: &'a Plan,
    assumptions: BTreeSet<&'static str>,
    /// The addresses of the instances that were given a document which their code alters.
    altered_policies: BTreeSet<String>,
    /// The attributes that were filled in, by label.
    filled: BTreeMap<String, Value>,
    /// The number of attributes that are being filled in.
    depth: usize,
}

impl<'a> Filler<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            assumptions: BTreeSet::new(),
            altered_policies: BTreeSet::new(),
            filled: BTreeMap::new(),
            depth: 0,
        }
    }

    /// Returns the attributes of an instance. Of the computed ones, it has only the identifiers.
    fn attributes(&mut self, instance: &'a Instance) -> Value {
        let mut attributes = BTreeMap::new();
        for (name, value) in instance.after().entries() {
            let is_included = !value.is_unknown()
                || instance.is_hidden(name)
                || matches!(name.as_str(), "arn" | "id")
                || identifiers::format(instance, name).is_some();
            if is_included {
                attributes.insert(name.clone(), self.attribute(instance, name));
            }
        }
        Value::Object(attributes)
    }

    /// Returns an attribute with its unknown parts filled in.
    pub(super) fn attribute(&mut self, instance: &'a Instance, name: &str) -> Value {
        let value = instance.after().get(name);
        if !value.has_unknown_leaf() {
            return value.clone();
        }
        let label = instance.label(name);
        if let Some(filled) = self.filled.get(&label) {
            return filled.clone();
        }

        // A cycle of references ends at this entry.
        let unknown = Value::from(Unknown::any(&label));
        self.filled.insert(label.clone(), unknown.clone());
        if self.depth >= DEPTH_MAX {
            return unknown;
        }

        self.depth += 1;
        let derived = self.derive(instance, name);
        self.depth -= 1;

        let filled = derived.filter(|value| !is_too_long(value)).unwrap_or(unknown);
        self.filled.insert(label, filled.clone());
        filled
    }

    fn derive(&mut self, instance: &'a Instance, name: &str) -> Option<Value> {
        if instance.is_document() && matches!(name, "json" | "minified_json") {
            let mut arguments = BTreeMap::new();
            for argument in document::ARGUMENTS {
                arguments.insert(argument.to_owned(), self.attribute(instance, argument));
            }
            return Some(document::build(&Value::Object(arguments))?.to_pretty_text().into());
        }

        let value = instance.after().get(name);
        if value.is_unknown()
            && let Some(format) = identifiers::format(instance, name)
        {
            return Some(self.identifier(instance, &format, &instance.label(name)).into());
        }

        let argument =
            Argument { instance, name, expression: instance.expression(name), condition_key: None };
        Some(self.argument(argument, value))
    }

    /// Returns an identifier of `instance`. Its generated parts are labeled with `label`.
    pub(super) fn identifier(
        &mut self,
        instance: &'a Instance,
        format: &Format,
        label: &str,
    ) -> Text {
        let resource = &instance.resource;
        format.evaluate(|part| match part {
            Part::Literal(text) => text.as_str().into(),
            Part::Partition => resource.partition.as_str().into(),
            Part::Region => resource.region.clone(),
            Part::Account => resource.account.as_str().into(),
            Part::Generated => Unknown::name(label).into(),
            Part::Attribute(name) => self.attribute_in_identifier(instance, name),
        })
    }

    /// Returns an attribute as it appears in an identifier.
    fn attribute_in_identifier(&mut self, instance: &'a Instance, name: &str) -> Text {
        let value = self.attribute(instance, name);
        match value.text() {
            // Arguments such as `function_name` also accept an ARN.
            Some(arn) if name.ends_with("_name") && is_arn(&arn) => {
                arn.replace(":", "/").split('/').pop().unwrap_or_default()
            }
            Some(text) if !text.is_arbitrary() => text,
            // A path is the only such argument in which AWS accepts a wildcard.
            Some(path) if name == "path" => Text::from_iter(["/".into(), path, "/".into()]),
            None if name == "path" => "/".into(),
            _ => Unknown::name(instance.label(name)).into(),
        }
    }

    /// Replaces the unknown parts of an argument's `value` with the values that they are linked to.
    fn argument(&mut self, argument: Argument<'a, '_>, value: &Value) -> Value {
        if !value.has_unknown_leaf() {
            return value.clone();
        }
        match value {
            Value::Object(fields) => {
                let mut filled = BTreeMap::new();
                let condition_key = value.get("variable").known_str();
                for (name, field) in fields {
                    let expression = argument.expression.at(name);
                    let nested =
                        Argument { instance: argument.instance, name, expression, condition_key };
                    filled.insert(name.clone(), self.argument(nested, field));
                }
                Value::Object(filled)
            }
            Value::List(items) => Value::List(self.list_argument(argument, items)),
            _ => self.linked_values(argument, Extent::Whole).pop().unwrap_or_else(|| value.clone()),
        }
    }

    fn list_argument(&mut self, argument: Argument<'a, '_>, items: &[Value]) -> Vec<Value> {
        let unknown_count = items.iter().filter(|item| item.is_unknown()).count();
        let mut linked = self.linked_values(argument, Extent::Items(unknown_count)).into_iter();

        let mut filled = Vec::new();
        for (index, item) in items.iter().enumerate() {
            if item.is_unknown() {
                filled.push(linked.next().unwrap_or_else(|| item.clone()));
            } else {
                let expressions = links::nested_expressions(argument, items, index);
                let block = Argument { expression: expressions.unwrap_or(&Raw::Null), ..argument };
                filled.push(self.argument(block, item));
            }
        }
        filled
    }

    /// Returns a value for each unknown value in an argument, or none at all.
    fn linked_values(&mut self, argument: Argument<'a, '_>, extent: Extent) -> Vec<Value> {
        let flows = argument.instance.code.flows.as_ref();
        let flow = flows.map(|flows| flows.get(argument.name).copied().unwrap_or_default());
        let is_policy = holds_policy(argument.name);
        let is_exact =
            is_policy || SELECTOR_ENDINGS.iter().any(|ending| argument.name.ends_with(ending));
        let is_altered = flow > Some(if is_exact { Flow::Selected } else { Flow::Extended });
        // The statements of an altered document are still worth reviewing.
        if is_altered && !is_policy {
            return Vec::new();
        }
        // Where an ARN is expected, a name or ID is only a part of a template.
        let needs_arn = ARN_ENDINGS.iter().any(|ending| argument.name.ends_with(ending));

        let mut values = Vec::new();
        for source in links::sources(self.plan, argument, extent).unwrap_or_default() {
            let value = self.attribute(source.instance, source.attribute);
            let Some(text) = value.text() else { return Vec::new() };
            let fits = if data_sources::describes_provider(source.instance) {
                let consumer = argument.condition_key.unwrap_or(argument.name);
                data_sources::is_whole_value(source.instance, source.attribute, consumer)
            } else {
                !needs_arn || is_arn(&text)
            };
            if !fits {
                return Vec::new();
            }
            values.push(value);
        }

        if values.is_empty() {
            return values;
        }
        let resource = &argument.instance.resource;
        if is_altered && resource.kind.starts_with("aws") {
            self.altered_policies.insert(resource.address.clone());
        } else if flow.is_none_or(|flow| flow > Flow::Selected) {
            self.assumptions.insert(if is_policy { LINKED_POLICY } else { LINKED_NAME });
        }
        values
    }
}

fn is_arn(text: &Text) -> bool {
    text.known_prefix().starts_with("arn:")
}

fn is_too_long(value: &Value) -> bool {
    matches!(value, Value::String(text) if text.render().len() > TEXT_BYTES_MAX)
}

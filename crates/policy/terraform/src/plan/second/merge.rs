//! Copies the values that a round of the second plan reveals into the first plan.

use std::collections::BTreeMap;

use super::output::Output;
use super::words::{FIRST_RUN, SECOND_RUN};
use super::{SecondPlan, written_policies};
use crate::plan::address::without_keys;
use crate::plan::identifiers;
use crate::plan::instance::Instance;
use crate::plan::json::Json;
use crate::plan::parse::{Plan, PlanError};
use crate::plan::raw::{RawExt, planned_value};
use crate::value::{Segment, Text, Unknown, Value};

const PLACEHOLDERS_ARE_NEUTRAL: &str =
    "the configuration treats the second plan's placeholders like real values";

impl Plan {
    /// Takes the hidden values from the output of `terraform test -verbose -json`.
    pub fn merge(&mut self, round: &SecondPlan, output: &str) -> Result<(), PlanError> {
        let output = match Output::parse(output) {
            // For example, the project imports one of the resources itself. The next round
            // does without imports, and what they would reveal stays unknown.
            Err(PlanError::SecondPlan(_)) if !round.imported.is_empty() => {
                self.rejects_imports = true;
                return Ok(());
            }
            result => result?,
        };

        let mut hidden_names = Vec::new();
        for (address, instance) in &mut self.instances {
            instance.second = None;
            instance.is_importable = false;
            let (Some(first), Some(second)) =
                (output.first.get(address), output.second.get(address))
            else {
                if round.targets.contains(address) {
                    return Err(PlanError::Mismatch(without_keys(address)));
                }
                continue;
            };

            let first_values =
                planned_value(address, first, &|text| round.words.decode(text, &FIRST_RUN));
            let second_values =
                planned_value(address, second, &|text| round.words.decode(text, &SECOND_RUN));
            let agreed = common_parts(&first_values, &second_values, address);
            if contradicts_known_policy(instance, &agreed) {
                return Err(PlanError::Mismatch(without_keys(address)));
            }

            if instance.is_hidden(identifiers::name_attribute(&instance.resource.kind)) {
                hidden_names.push(address.clone());
            }
            for name in instance.deferred.clone() {
                reveal(instance, &name, agreed.get(&name));
            }
            instance.sensitive_masks.push(first.at("after_sensitive").clone());
            instance.second = Some(agreed);
            instance.is_importable = is_importable(instance, &first_values);
        }

        for address in hidden_names {
            self.substitute_name(&address);
        }
        self.assumptions.insert(PLACEHOLDERS_ARE_NEUTRAL.into());
        Ok(())
    }

    /// Replaces the unknown that stood for a resource's name with the name that was revealed.
    fn substitute_name(&mut self, address: &str) {
        let Some(instance) = self.instances.get(address) else { return };
        let attribute = identifiers::name_attribute(&instance.resource.kind);
        let Value::String(name) = instance.after().get(attribute) else { return };
        // The name of an OIDC provider is its URL, whose scheme is not in its ARN.
        let name = name.replace("https://", "");
        let unknown = Unknown::name(instance.label(attribute));

        // The unknown can be inside of a policy, where a quote would change the JSON.
        let is_usable = |segment: &Segment| match segment {
            Segment::Known(known) => !known.contains(['"', '\\']),
            Segment::Unknown(other) => *other != unknown,
        };
        if name.is_empty() || !name.segments().iter().all(is_usable) {
            return;
        }

        for instance in self.instances.values_mut() {
            if !instance.deferred.is_empty()
                && let Some(after) = &mut instance.resource.after
            {
                substitute(after, &unknown, &name);
            }
        }
    }
}

/// Returns `true` if a run planned a managed resource without any unknown argument. An override
/// builds the imported state from the arguments, and a state cannot have unknown values.
fn is_importable(instance: &Instance, planned: &Value) -> bool {
    let resource = &instance.resource;
    let is_unknown_argument = |(name, value): (&String, &Value)| {
        let is_computed = value.is_unknown() && !resource.configured.contains(name);
        value.has_unknown_leaf() && !is_computed
    };
    !resource.is_data && !planned.entries().any(is_unknown_argument)
}

/// Returns the parts that the values of both runs have in common. The other parts are unknown.
fn common_parts(first: &Value, second: &Value, label: &str) -> Value {
    if first == second {
        return first.clone();
    }
    match (first, second) {
        (Value::List(items), Value::List(others)) if items.len() == others.len() => {
            let mut common = Vec::new();
            for (index, (item, other)) in items.iter().zip(others).enumerate() {
                common.push(common_parts(item, other, &format!("{label}[{index}]")));
            }
            Value::List(common)
        }
        (Value::Object(fields), Value::Object(others)) if fields.keys().eq(others.keys()) => {
            let mut common = BTreeMap::new();
            for (name, field) in fields {
                let label = format!("{label}.{name}");
                common.insert(name.clone(), common_parts(field, second.get(name), &label));
            }
            Value::Object(common)
        }
        _ => Unknown::any(label).into(),
    }
}

/// Returns `true` if the second plan has another policy where the first plan has a known one.
fn contradicts_known_policy(instance: &Instance, second: &Value) -> bool {
    written_policies(instance).into_iter().any(|name| {
        let found = second.get(name);
        !found.has_unknown_leaf() && !keeps_known_strings(found, instance.after().get(name))
    })
}

/// Sets an attribute to the value `found` in the second plan, if the attribute is hidden.
fn reveal(instance: &mut Instance, name: &str, found: &Value) {
    let is_hidden =
        instance.is_hidden(name) || (name == "inline_policy" && instance.may_hide_blocks());
    if !is_hidden || !keeps_known_strings(found, instance.after().get(name)) {
        return;
    }

    // If the expression is null, Terraform returns the value from the override, or an empty list.
    let overridden = Value::String(Unknown::any(instance.label(name)).into());
    let is_unset = *found == overridden || (instance.is_new() && *found == Value::List(Vec::new()));
    let is_used = !instance.resource.is_data || instance.is_document();

    let resource = &mut instance.resource;
    let Some(Value::Object(after)) = &mut resource.after else { return };
    if is_unset {
        resource.configured.remove(name);
        after.remove(name);
    } else if is_used {
        resource.configured.insert(name.to_owned());
        // Arbitrary text inside of JSON could add statements.
        if !found.string_leaves().into_iter().any(Text::is_arbitrary) {
            after.insert(name.to_owned(), found.clone());
        }
    }
}

/// Returns `true` if `found` has each string of `known`. Sets can change their order, and JSON its
/// formatting.
fn keeps_known_strings(found: &Value, known: &Value) -> bool {
    let normalize = |text: &Text| Json::parse(text).unwrap_or_else(|| Json::String(text.clone()));
    let found: Vec<_> = found.string_leaves().into_iter().map(normalize).collect();
    known
        .string_leaves()
        .into_iter()
        .all(|text| text.is_empty() || found.contains(&normalize(text)))
}

/// Replaces the segment `unknown` in all strings of `value`.
fn substitute(value: &mut Value, unknown: &Unknown, replacement: &Text) {
    match value {
        Value::String(text) if text.unknowns().any(|other| other == unknown) => {
            let parts = text.segments().iter().map(|segment| match segment {
                Segment::Known(known) => known.as_str().into(),
                Segment::Unknown(other) if other == unknown => replacement.clone(),
                Segment::Unknown(other) => other.clone().into(),
            });
            *text = parts.collect();
        }
        Value::List(items) => {
            for item in items {
                substitute(item, unknown, replacement);
            }
        }
        Value::Object(fields) => {
            for field in fields.values_mut() {
                substitute(field, unknown, replacement);
            }
        }
        _ => {}
    }
}

//! Digests everything that a plan shows about a resource, so that an acceptance can lapse.
//!
//! A fingerprint covers the resource's planned values and its block. For its hidden arguments, it
//! also covers their *inputs*: whatever they refer to, directly or through other inputs.
//!
//! A plan shows only the references in `jsonencode({...})`, so an edit to the constants in a hidden
//! policy leaves no trace in it. An acceptance therefore needs the source code too.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_json::{Value as Raw, json};
use sha2::{Digest, Sha256};

use super::address::{in_module, module_path, split_resource, steps, without_keys};
use super::config::references;
use super::document;
use super::instance::Instance;
use super::parse::Plan;
use super::raw::RawExt;
use crate::value::Value;

/// Something that an expression refers to. Addresses and module paths have no instance keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Input {
    /// All instances of a resource block.
    Resource {
        address: String,
    },
    /// An attribute that is known in all instances of a resource block.
    KnownAttribute {
        address: String,
        name: String,
    },
    Variable {
        module: Vec<String>,
        name: String,
    },
    Output {
        module: Vec<String>,
        name: String,
    },
    /// Everything in a module. It stands for a local or a `dynamic` block, which a plan omits.
    Module {
        module: Vec<String>,
    },
}

/// The parts of an [`Input`] that are visible in a plan.
struct Description {
    digest: String,
    inputs: BTreeSet<Input>,
}

pub(super) struct Fingerprinter<'a> {
    plan: &'a Plan,
    /// The instances of each block, by its address.
    blocks: BTreeMap<String, Vec<&'a Instance>>,
    descriptions: BTreeMap<Input, Rc<Description>>,
}

impl<'a> Fingerprinter<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        let mut blocks = BTreeMap::<_, Vec<_>>::new();
        for (address, instance) in &plan.instances {
            blocks.entry(without_keys(address)).or_default().push(instance);
        }
        Self { plan, blocks, descriptions: BTreeMap::new() }
    }

    pub(super) fn fingerprint(&mut self, instance: &Instance) -> String {
        let mut digests = Vec::new();
        let mut pending: Vec<_> = self.inputs_of_instance(instance).into_iter().collect();
        let mut visited = BTreeSet::new();
        while let Some(input) = pending.pop() {
            if visited.insert(input.clone()) {
                let description = self.description(input);
                digests.push(description.digest.clone());
                pending.extend(description.inputs.iter().cloned());
            }
        }
        digest(&json!([planned_values(instance), instance.block, digests]))
    }

    fn description(&mut self, input: Input) -> Rc<Description> {
        if let Some(description) = self.descriptions.get(&input) {
            return Rc::clone(description);
        }
        let mut inputs = BTreeSet::new();
        let content = self.describe(&input, &mut inputs);
        let description = Rc::new(Description { digest: digest(&content), inputs });
        self.descriptions.insert(input, Rc::clone(&description));
        description
    }

    /// Returns what the plan shows about `input`, and adds its own inputs to `inputs`.
    fn describe(&self, input: &Input, inputs: &mut BTreeSet<Input>) -> Raw {
        let config = &self.plan.config;
        match input {
            Input::Resource { address } => {
                let mut content = vec![config.block(address).clone()];
                for instance in self.instances(address) {
                    inputs.extend(self.inputs_of_instance(instance));
                    content.push(planned_values(instance));
                }
                content.into()
            }
            Input::KnownAttribute { address, name } => {
                let instances = self.instances(address).iter();
                instances.map(|instance| instance.after().get(name).render()).collect()
            }
            Input::Variable { module, name } => {
                let module = as_path(module);
                let Some((call, parent)) = module.split_last() else {
                    return config.variables.at(name).clone();
                };
                let block = config.call(parent, call);
                let argument = block.at("expressions").at(name);
                self.add_inputs(parent, block, argument, inputs);
                json!([argument, config.module(&module).at("variables").at(name)])
            }
            Input::Output { module, name } => {
                let module = as_path(module);
                let block = config.module(&module).at("outputs").at(name);
                self.add_inputs(&module, block, block.at("expression"), inputs);
                block.clone()
            }
            Input::Module { module } => {
                let contents = config.module(&as_path(module));
                for (name, _) in contents.at("variables").fields() {
                    inputs.insert(Input::Variable { module: module.clone(), name: name.clone() });
                }
                // Of the values, only those of documents count. Others can be timestamps.
                let documents = self.plan.instances.values().filter(|instance| {
                    let address = without_keys(&instance.resource.address);
                    instance.is_document() && module_path(&address).starts_with(&as_path(module))
                });
                json!([contents, documents.map(planned_values).collect::<Raw>()])
            }
        }
    }

    fn instances(&self, block_address: &str) -> &[&'a Instance] {
        self.blocks.get(block_address).map_or(&[], Vec::as_slice)
    }

    /// Returns what the hidden arguments of an instance refer to directly.
    fn inputs_of_instance(&self, instance: &Instance) -> BTreeSet<Input> {
        let address = without_keys(&instance.resource.address);
        let module = module_path(&address);
        let mut inputs = BTreeSet::new();
        for name in hidden_arguments(instance) {
            let expression = instance.expression(name);
            self.add_inputs(&module, &instance.block, expression, &mut inputs);
            if !has_expressions(instance.after().get(name), expression) {
                inputs.insert(Input::Module { module: to_owned(&module) });
            }
        }
        inputs
    }

    /// Adds what an expression of `block` refers to. It can also be a list of nested blocks.
    fn add_inputs(
        &self,
        module: &[&str],
        block: &Raw,
        expression: &Raw,
        inputs: &mut BTreeSet<Input>,
    ) {
        for (_, nested) in expression.items().iter().flat_map(RawExt::fields) {
            self.add_inputs(module, block, nested, inputs);
        }

        for reference in references(expression) {
            match steps(&without_keys(reference)).as_slice() {
                ["count" | "path" | "terraform", ..] => {}
                ["each", ..] => {
                    self.add_inputs(module, &Raw::Null, block.at("for_each_expression"), inputs);
                }
                other => {
                    inputs.insert(self.input(module, other));
                }
            }
        }
    }

    /// Returns the input that the steps of a reference name.
    fn input(&self, path: &[&str], reference: &[&str]) -> Input {
        let module = to_owned(path);
        let child = |call: &str| to_owned(&[path, &[call]].concat());
        match reference {
            ["var", name, ..] => Input::Variable { module, name: (*name).to_owned() },
            ["module", call, name, ..] => {
                Input::Output { module: child(call), name: (*name).to_owned() }
            }
            ["module", call] => Input::Module { module: child(call) },
            ["local", ..] => Input::Module { module },
            _ => self.resource_input(path, reference).unwrap_or(Input::Module { module }),
        }
    }

    fn resource_input(&self, module: &[&str], reference: &[&str]) -> Option<Input> {
        let (resource, attribute) = split_resource(reference)?;
        let address = in_module(module, resource);
        // The other attributes of a known data source can vary, like the caller's session name.
        if let Some(&name) = attribute.first()
            && self.instances(&address).iter().all(|instance| !instance.deferred.contains(name))
        {
            return Some(Input::KnownAttribute { address, name: name.to_owned() });
        }
        Some(Input::Resource { address })
    }
}

fn hidden_arguments(instance: &Instance) -> Vec<&str> {
    let resource = &instance.resource;
    let mut names = Vec::new();
    for name in &instance.deferred {
        let is_result = resource.is_data
            && !resource.configured.contains(name)
            && !document::ARGUMENTS.contains(&name.as_str());
        if instance.is_hidden(name) && !is_result {
            names.push(name.as_str());
        }
    }
    names
}

/// Returns `true` if each unknown part of `value` has an expression. A `dynamic` block has none.
fn has_expressions(value: &Value, expression: &Raw) -> bool {
    if !value.has_unknown_leaf() {
        return true;
    }
    let Raw::Array(declared) = expression else { return !expression.is_null() };
    let Value::List(blocks) = value else { return false };

    let declares = |expressions: &Raw, block: &Value| {
        block.entries().all(|(name, field)| has_expressions(field, expressions.at(name)))
    };
    blocks.len() == declared.len()
        && blocks.iter().all(|block| declared.iter().any(|candidate| declares(candidate, block)))
}

fn planned_values(instance: &Instance) -> Raw {
    json!([instance.resource.address, instance.after().render()])
}

fn digest(content: &Raw) -> String {
    hex::encode(Sha256::digest(content.to_string()))
}

fn as_path(module: &[String]) -> Vec<&str> {
    module.iter().map(String::as_str).collect()
}

fn to_owned(path: &[&str]) -> Vec<String> {
    path.iter().copied().map(String::from).collect()
}

#[cfg(test)]
mod tests;

//! Reads what a plan does not show from the project's code: `dynamic` blocks, locals and functions.
//!
//! Nothing is evaluated. `flow` only traces how the plan's unknown values reach each argument.
//! Without the code, `absent` assumes the worst that the plan allows.

pub(super) mod absent;
mod flow;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use hcl_edit::structure::{Block, Body};

pub(super) use self::flow::Flow;
use self::flow::Tracer;
use super::address::{module_path, steps, without_keys};
use super::instance::Instance;
use super::parse::Plan;
use super::raw::RawExt;

/// The arguments that Terraform reads itself, and that a plan does not list among the expressions.
const META_ARGUMENTS: [&str; 4] = ["count", "depends_on", "for_each", "provider"];

/// The texts of each module's `.tf` files. A key joins the names of module calls with dots, and is
/// empty for the root module.
pub type ModuleFiles = BTreeMap<String, Vec<String>>;

/// The facts and assumptions about the code of a resource or data source.
#[derive(Clone, Default)]
pub(super) struct BlockCode {
    /// The top-level blocks that may be `dynamic`, with an unknown `for_each`.
    pub(super) hidden_blocks: BTreeSet<String>,
    /// The top-level blocks in which such a `dynamic` block may have a sensitive value. The plan
    /// has no mark for it.
    pub(super) unmarked_blocks: BTreeSet<String>,
    /// The flow into the arguments of each name, at any depth. `None` if the code was not read.
    pub(super) flows: Option<BTreeMap<String, Flow>>,
}

impl Plan {
    /// Replaces the assumptions about the project's code with what `files` show. Returns `false`,
    /// and changes nothing, if they are invalid or evidently not the code of this plan.
    pub fn read_code(&mut self, files: &ModuleFiles) -> bool {
        let Some(code) = Code::parse(files) else { return false };
        if !self.is_plan_of(&code, files) {
            return false;
        }

        let mut tracer = Tracer::new(self, &code);
        let mut traced = BTreeMap::new();
        for instance in self.instances.values().filter(|instance| !instance.block.is_null()) {
            let address = without_keys(&instance.resource.address);
            traced.entry(address).or_insert_with_key(|address| {
                tracer.trace(&module_path(address), &code.declarations(instance))
            });
        }
        for instance in self.instances.values_mut() {
            if let Some(found) = traced.get(&without_keys(&instance.resource.address)) {
                instance.code = found.clone();
            }
        }
        true
    }

    /// Returns `true` if the code has the plan's resources, with their arguments and references.
    fn is_plan_of(&self, code: &Code, files: &ModuleFiles) -> bool {
        let is_referenced = |address: &String| {
            let module = module_path(address);
            let local: Vec<_> = steps(address).into_iter().skip(module.len() * 2).collect();
            let local = local.join(".");
            files.get(&module.join(".")).into_iter().flatten().any(|text| text.contains(&local))
        };
        let mut declared = self.instances.values().filter(|instance| !instance.block.is_null());
        declared.all(|instance| has_same_arguments(instance, &code.declarations(instance)))
            && self.referenced.keys().all(is_referenced)
    }
}

fn has_same_arguments(instance: &Instance, declarations: &[&Block]) -> bool {
    let expressions = instance.block.at("expressions");
    let is_declared = |name: &str| {
        declarations
            .iter()
            .any(|block| block.body.has_attribute(name) || block.body.has_blocks(name))
    };
    let attributes = declarations.iter().flat_map(|block| block.body.attributes());
    let mut names = attributes.map(|attribute| attribute.key.as_str());

    !declarations.is_empty()
        && expressions.fields().all(|(name, _)| is_declared(name))
        && names.all(|name| META_ARGUMENTS.contains(&name) || expressions.get(name).is_some())
}

/// The parsed files of each module.
struct Code(BTreeMap<String, Vec<Body>>);

impl Code {
    fn parse(files: &ModuleFiles) -> Option<Self> {
        let mut modules = BTreeMap::new();
        for (key, texts) in files {
            let bodies = texts.iter().map(|text| hcl_edit::parser::parse_body(text).ok());
            modules.insert(key.clone(), bodies.collect::<Option<_>>()?);
        }
        Some(Self(modules))
    }

    /// Returns the top-level blocks with a type and labels. An override file can repeat a block.
    fn blocks(&self, module: &[&str], kind: &str, labels: &[&str]) -> Vec<&Block> {
        let bodies = self.0.get(&module.join(".")).into_iter().flatten();
        let blocks = bodies.flat_map(Body::blocks);
        blocks.filter(|block| block.has_ident(kind) && block.has_labels(labels)).collect()
    }

    /// Returns the blocks that declare an instance.
    fn declarations(&self, instance: &Instance) -> Vec<&Block> {
        let address = without_keys(&instance.resource.address);
        let kind = if instance.resource.is_data { "data" } else { "resource" };
        let labels = [instance.resource.kind.as_str(), instance.block.at("name").text()];
        self.blocks(&module_path(&address), kind, &labels)
    }
}

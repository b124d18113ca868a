//! The `configuration` section of a plan.
//!
//! It has the blocks of each module. Of an expression, it shows only the constant value or the
//! references. Functions, templates, locals and `dynamic` blocks are not in it.

use serde_json::Value as Raw;

use super::address::{module_path, step_name, without_keys};
use super::only;
use super::raw::RawExt;

/// The configuration, and the values of the root module's variables.
///
/// The methods identify a module by its `path`, which lists the module calls that lead to it.
pub(super) struct Config {
    pub(super) root: Raw,
    /// The provider blocks, by the key that a resource's `provider_config_key` names.
    pub(super) providers: Raw,
    pub(super) variables: Raw,
}

impl Config {
    pub(super) fn of_plan(plan: &Raw) -> Self {
        let configuration = plan.at("configuration");
        let variables = plan.at("variables").fields();
        Self {
            root: configuration.at("root_module").clone(),
            providers: configuration.at("provider_config").clone(),
            variables: variables.map(|(name, entry)| (name, entry.at("value").clone())).collect(),
        }
    }

    /// Returns the contents of a module, or null.
    pub(super) fn module(&self, path: &[&str]) -> &Raw {
        let mut module = &self.root;
        for call in path {
            module = module.at("module_calls").at(step_name(call)).at("module");
        }
        module
    }

    /// Returns the `module` block named `call` in the module at `parent`, or null.
    pub(super) fn call(&self, parent: &[&str], call: &str) -> &Raw {
        self.module(parent).at("module_calls").at(step_name(call))
    }

    /// Returns the block that declares an instance, or null.
    pub(super) fn block(&self, address: &str) -> &Raw {
        let address = without_keys(address);
        let path = module_path(&address);
        // Each module call takes two steps of the address.
        let local_address = address.splitn(path.len() * 2 + 1, '.').last().unwrap_or_default();

        let mut blocks = self.module(&path).at("resources").items().iter();
        blocks.find(|block| block.at("address") == local_address).unwrap_or(&Raw::Null)
    }

    /// Returns the value of a constant, or of the only variable in an expression.
    pub(super) fn constant<'a>(&'a self, path: &[&str], expression: &'a Raw) -> Option<&'a Raw> {
        if let Some(constant) = expression.get("constant_value") {
            return Some(constant);
        }
        let name = only(references(expression))?.strip_prefix("var.")?;
        self.variable(path, name)
    }

    /// Returns the value of a module's variable, if it goes back to a constant or a root variable.
    pub(super) fn variable(&self, path: &[&str], name: &str) -> Option<&Raw> {
        let Some((call, parent)) = path.split_last() else { return self.variables.get(name) };
        match self.call(parent, call).at("expressions").get(name) {
            Some(argument) => self.constant(parent, argument),
            None => Some(self.module(path).at("variables").get(name)?.at("default")),
        }
    }

    /// Returns the values of the sensitive variables in a module and its descendants.
    pub(super) fn sensitive_variables(&self, path: &[&str]) -> Vec<&Raw> {
        let module = self.module(path);
        let mut values = Vec::new();
        for (name, variable) in module.at("variables").fields() {
            if *variable.at("sensitive") == true {
                values.extend(self.variable(path, name));
            }
        }
        for (call, _) in module.at("module_calls").fields() {
            values.extend(self.sensitive_variables(&[path, &[call.as_str()]].concat()));
        }
        values
    }
}

/// Returns an expression's references, without the prefixes that Terraform lists after each one.
/// For example, `aws_iam_role.app` follows `aws_iam_role.app.arn`.
pub(super) fn references(expression: &Raw) -> Vec<&str> {
    let mut references = Vec::new();
    let mut previous = "";
    for reference in expression.at("references").strings() {
        let rest = previous.strip_prefix(reference);
        let is_prefix = rest.is_some_and(|rest| rest.starts_with(['.', '[']));
        if !is_prefix {
            references.push(reference);
        }
        previous = reference;
    }
    references
}

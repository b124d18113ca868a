//! Addresses, and the `configuration` section of a plan.

use serde_json::Value;

use super::value::{Json, only};

/// Splits an address at the dots that are outside of its instance keys.
pub(super) fn steps(address: &str) -> Vec<&str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_separator = |c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        c == '.' && !is_quoted
    };
    address.split(is_separator).collect()
}

/// Splits a step such as `worker[0]` into `worker` and `[0]`.
pub(super) fn split_key(step: &str) -> (&str, &str) {
    step.split_at(step.find('[').unwrap_or(step.len()))
}

/// Returns the address of the block that declares an instance.
pub(super) fn without_keys(address: &str) -> String {
    steps(address).iter().map(|step| split_key(step).0).collect::<Vec<_>>().join(".")
}

/// Returns the module calls at the start of an address, such as `app["a"]`.
pub(super) fn module_path(address: &str) -> Vec<&str> {
    let steps = steps(address);
    let calls = steps.chunks(2).map_while(|pair| match pair {
        ["module", call] => Some(*call),
        _ => None,
    });
    calls.collect()
}

/// Returns an expression's references, without the prefixes that Terraform lists after each one.
pub(super) fn references(expression: &Value) -> Vec<&str> {
    let mut previous = "";
    let mut references = expression.at("references").strings();
    references.retain(|reference| {
        let rest = std::mem::replace(&mut previous, reference).strip_prefix(reference);
        !rest.is_some_and(|rest| rest.starts_with(['.', '[']))
    });
    references
}

/// The configuration, and the values of the root module's variables.
pub(super) struct Config {
    pub(super) root: Value,
    pub(super) providers: Value,
    pub(super) variables: Value,
}

impl Config {
    pub(super) fn module(&self, path: &[&str]) -> &Value {
        path.iter().fold(&self.root, |module, call| {
            module.at("module_calls").at(split_key(call).0).at("module")
        })
    }

    pub(super) fn call(&self, parent: &[&str], call: &str) -> &Value {
        self.module(parent).at("module_calls").at(split_key(call).0)
    }

    /// Returns the block that declares an instance, or null.
    pub(super) fn block(&self, address: &str) -> &Value {
        let address = without_keys(address);
        let path = module_path(&address);
        let local = address.splitn(path.len() * 2 + 1, '.').last().unwrap_or_default();
        let mut blocks = self.module(&path).at("resources").items().iter();
        blocks.find(|block| block.at("address") == local).unwrap_or(&Value::Null)
    }

    /// Returns the value of a constant, or of the only variable in an expression.
    pub(super) fn constant<'a>(
        &'a self,
        path: &[&str],
        expression: &'a Value,
    ) -> Option<&'a Value> {
        let variable = || self.variable(path, only(references(expression))?.strip_prefix("var.")?);
        expression.get("constant_value").or_else(variable)
    }

    pub(super) fn variable(&self, path: &[&str], name: &str) -> Option<&Value> {
        let Some((call, parent)) = path.split_last() else { return self.variables.get(name) };
        match self.call(parent, call).at("expressions").get(name) {
            Some(argument) => self.constant(parent, argument),
            None => Some(self.module(path).at("variables").get(name)?.at("default")),
        }
    }

    /// Returns the values of the sensitive variables in a module and its descendants.
    pub(super) fn sensitive(&self, path: &[&str]) -> Vec<&Value> {
        let module = self.module(path);
        let marked = module.at("variables").fields().filter(|(_, v)| *v.at("sensitive") == true);
        let mut values: Vec<_> = marked.filter_map(|(name, _)| self.variable(path, name)).collect();
        for (call, _) in module.at("module_calls").fields() {
            values.extend(self.sensitive(&[path, &[call.as_str()]].concat()));
        }
        values
    }
}

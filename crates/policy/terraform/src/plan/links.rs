//! Follows the references of an expression to the unknown attributes that it uses.
//!
//! A plan shows neither functions, templates nor locals. That an expression equals the attribute
//! it refers to is therefore an assumption.

use serde_json::Value;

use super::config::{module_path, references, split_key, steps};
use super::instance::{Instance, holds_policy};
use super::parse::Plan;
use super::value::{Json, UNKNOWN, only};

/// The most references that are followed for one expression.
const REFERENCES_MAX: usize = 256;

/// The place of an expression.
#[derive(Clone, Copy)]
struct Scope<'a, 'p> {
    module: &'p [&'a str],
    /// The enclosing resource or module call.
    block: &'a Value,
    /// The instance key of that block, in brackets.
    key: &'a str,
}

struct Search<'a> {
    plan: &'a Plan,
    /// The attribute to use where a reference omits it, as for `aws_iam_role.x[each.key].id`.
    implied: &'static str,
    found: Vec<(&'a Instance, &'a str)>,
    has_known_input: bool,
    budget: usize,
}

/// Returns the sources of the `count` unknown values in the argument `name`, if they are
/// unambiguous. `count` is `None` if the argument is unknown as a whole.
pub(super) fn sources<'a>(
    plan: &'a Plan,
    instance: &'a Instance,
    name: &str,
    expression: &'a Value,
    count: Option<usize>,
) -> Option<Vec<(&'a Instance, &'a str)>> {
    // A list that is unknown as a whole can have constant elements, which the plan omits.
    let implied = match (name.rsplit('_').next()?, count) {
        ("documents", None) => return None,
        _ if holds_policy(name) => "json",
        ("arn" | "boundary", None) | ("arns", Some(_)) | ("identifiers" | "values", Some(1)) => {
            "arn"
        }
        ("id" | "url" | "name" | "role" | "user" | "group" | "bucket" | "repository", None)
        | ("roles" | "users" | "groups", Some(_)) => "id",
        ("names", Some(_)) => "name",
        _ => return None,
    };
    let address = &instance.resource.address;
    let key = split_key(steps(address).last()?).1;
    let mut search =
        Search { plan, implied, found: Vec::new(), has_known_input: false, budget: REFERENCES_MAX };
    search
        .follow(Scope { module: &module_path(address), block: &instance.block, key }, expression)?;
    let is_policy = implied == "json";
    let fits = search.found.iter().all(|(source, attribute)| {
        // If the second plan had the source but not the result, the two are not the same.
        let is_refuted = !instance.second.is_null() && source.second.at(attribute) != UNKNOWN;
        let is_fragment = implied == "arn" && source.resource.kind.starts_with("random_");
        holds_policy(attribute) == is_policy && !is_refuted && !is_fragment
    });
    let is_combined = is_policy && count.is_none() && search.has_known_input;
    (fits && !is_combined && search.found.len() == count.unwrap_or(1)).then_some(search.found)
}

/// Returns the expressions of one of the nested `blocks`, or null if it may be `dynamic`.
pub(super) fn nested<'a>(
    name: &str,
    declared: &'a Value,
    blocks: &[Value],
    index: usize,
) -> &'a Value {
    let found =
        blocks.get(index).filter(|_| declared.items().len() == blocks.len()).and_then(|block| {
            if name == "statement" {
                return declared.get(index);
            }
            // The other blocks are sets, which Terraform reorders.
            only(declared.items().iter().filter(|candidate| {
                candidate.fields().all(|(key, expression)| match expression.get("constant_value") {
                    Some(constant @ Value::String(_)) => block.at(key) == constant,
                    Some(_) => !block.at(key).has_unknown(),
                    None => true,
                })
            }))
        });
    found.unwrap_or(&Value::Null)
}

impl<'a> Search<'a> {
    /// Records the sources of an expression. Returns `None` if one of them is not visible.
    fn follow(&mut self, scope: Scope<'a, '_>, expression: &'a Value) -> Option<()> {
        let (config, all) = (&self.plan.config, references(expression));
        let is_indexed = all.iter().any(|r| matches!(*r, "each.key" | "count.index"));
        let key = if is_indexed { scope.key } else { "" };
        for reference in all {
            self.budget = self.budget.checked_sub(1)?;
            match steps(reference).as_slice() {
                ["each", "key"] | ["count", "index"] => {}
                ["each", "value", rest @ ..] => {
                    let each = scope.block.at("for_each_expression");
                    let collection = only(references(each)).map_or_default(steps);
                    let member = [collection.as_slice(), rest].concat();
                    if self.resource(scope.module, &member, scope.key).is_none() {
                        self.follow(scope, each)?;
                    }
                }
                ["var", name, ..] => {
                    let name = split_key(name).0;
                    if let Some(value) = config.variable(scope.module, name) {
                        self.has_known_input |= value.strings().iter().any(|s| !s.is_empty());
                    } else {
                        let (call, module) = scope.module.split_last()?;
                        let block = config.call(module, call);
                        let outer = Scope { module, block, key: split_key(call).1 };
                        self.follow(outer, block.at("expressions").at(name))?;
                    }
                }
                ["module", call, output] => {
                    let module = &[scope.module, &[*call]].concat();
                    let block = config.module(module).at("outputs").get(output)?;
                    self.follow(Scope { module, block, key: "" }, block.at("expression"))?;
                }
                other => self.resource(scope.module, other, key)?,
            }
        }
        Some(())
    }

    fn resource(&mut self, module: &[&str], reference: &[&'a str], key: &str) -> Option<()> {
        let length = if reference.first() == Some(&"data") { 3 } else { 2 };
        let (local, rest) = reference.split_at_checked(length)?;
        let attribute = if rest.is_empty() { self.implied } else { only(rest)? };
        let calls = module.iter().flat_map(|call| ["module", call]);
        let address = calls.chain(local.iter().copied()).collect::<Vec<_>>().join(".");
        let (instances, prefix) = (&self.plan.instances, format!("{address}["));
        let members = instances.range(prefix.clone()..).take_while(|(a, _)| a.starts_with(&prefix));
        let source = [format!("{address}{key}"), address]
            .iter()
            .find_map(|address| instances.get(address))
            .or_else(|| only(members.map(|(_, member)| member)));
        let Some(source) = source else {
            // An alternative in `try` or a conditional can have `count = 0`.
            return (local.last()?.ends_with("[0]") && *local.first()? != "local").then_some(());
        };
        if !source.deferred.contains(attribute) {
            self.has_known_input = true;
        } else if !self.found.iter().any(|(i, a)| std::ptr::eq(*i, source) && *a == attribute) {
            self.found.push((source, attribute));
        }
        Some(())
    }
}

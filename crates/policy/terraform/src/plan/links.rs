//! Follows the references of an expression to the unknown attributes that it uses.
//!
//! An unknown argument is *linked* to such an attribute, its *source*, if it has exactly one. A
//! plan shows neither functions, templates nor locals. That the argument equals its source is
//! therefore an assumption.

use serde_json::Value as Raw;

use super::address::{in_module, module_path, split_resource, step_key, step_name, steps};
use super::config::references;
use super::instance::{Instance, holds_policy};
use super::only;
use super::parse::Plan;
use super::raw::RawExt;
use crate::value::Value;

/// The most references that are followed for one expression.
const REFERENCES_MAX: usize = 256;

/// An unknown argument of a resource or of a nested block.
#[derive(Clone, Copy)]
pub(super) struct Argument<'a, 'n> {
    pub(super) instance: &'a Instance,
    pub(super) name: &'n str,
    pub(super) expression: &'a Raw,
    /// The `variable` of the `condition` block that it is in.
    pub(super) condition_key: Option<&'n str>,
}

/// The part of an argument that is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    Whole,
    /// This many items of a list.
    Items(usize),
}

/// An unknown attribute that an expression refers to.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) instance: &'a Instance,
    pub(super) attribute: &'a str,
}

/// Returns one source for each unknown value in an argument, if they are unambiguous.
pub(super) fn sources<'a>(
    plan: &'a Plan,
    argument: Argument<'a, '_>,
    extent: Extent,
) -> Option<Vec<Source<'a>>> {
    let address = &argument.instance.resource.address;
    let scope = Scope {
        module: &module_path(address),
        block: &argument.instance.block,
        key: step_key(steps(address).last()?),
    };
    let mut search = Search {
        plan,
        default_attribute: default_attribute(argument.name, extent)?,
        sources: Vec::new(),
        has_known_input: false,
        references_left: REFERENCES_MAX,
    };
    search.follow(scope, argument.expression)?;

    let expected_count = match extent {
        Extent::Whole => 1,
        Extent::Items(count) => count,
    };
    if search.sources.len() != expected_count {
        return None;
    }
    // A known input could add statements to the policy.
    if holds_policy(argument.name) && extent == Extent::Whole && search.has_known_input {
        return None;
    }
    let all_fit = search.sources.iter().all(|source| search.fits(argument, *source));
    all_fit.then_some(search.sources)
}

/// Returns the attribute that an argument usually refers to, or `None` if it is never linked.
///
/// A list that is unknown as a whole is never linked. It can have constant items, which the plan
/// omits.
fn default_attribute(argument: &str, extent: Extent) -> Option<&'static str> {
    let last_word = argument.rsplit('_').next()?;
    if last_word == "documents" && extent == Extent::Whole {
        return None;
    }
    if holds_policy(argument) {
        return Some("json");
    }
    if let Some([usual, _]) = version_sources(argument) {
        return (extent == Extent::Whole).then_some(usual);
    }
    match (last_word, extent) {
        ("arn" | "boundary", Extent::Whole)
        | ("arns", Extent::Items(_))
        | ("identifiers" | "values", Extent::Items(1)) => Some("arn"),
        (
            "id" | "url" | "name" | "role" | "profile" | "user" | "group" | "bucket" | "repository",
            Extent::Whole,
        )
        | ("roles" | "users" | "groups", Extent::Items(_)) => Some("id"),
        ("account", Extent::Whole) => Some("account_id"),
        ("names", Extent::Items(_)) => Some("name"),
        _ => None,
    }
}

/// Returns the only attributes that an argument is linked to, if it selects a version of a launch
/// template or a task definition. With any other one, it could select an old version.
fn version_sources(argument: &str) -> Option<[&'static str; 2]> {
    match argument {
        "version" => Some(["latest_version", "default_version"]),
        "task_definition" => Some(["arn", "revision"]),
        _ => None,
    }
}

/// Returns the expressions of the block at `index` among the nested `blocks` of an argument.
/// Returns `None` if the block may be `dynamic`.
pub(super) fn nested_expressions<'a>(
    argument: Argument<'a, '_>,
    blocks: &[Value],
    index: usize,
) -> Option<&'a Raw> {
    let declared = argument.expression.items();
    if declared.len() != blocks.len() {
        return None;
    }
    if argument.name == "statement" {
        return declared.get(index);
    }
    // The other blocks are sets, which Terraform reorders.
    let block = blocks.get(index)?;
    only(declared.iter().filter(|expressions| may_declare(expressions, block)))
}

/// Returns `true` if the constants among `expressions` are consistent with `block`.
fn may_declare(expressions: &Raw, block: &Value) -> bool {
    expressions.fields().all(|(name, expression)| match expression.get("constant_value") {
        Some(Raw::String(constant)) => block.get(name).known_str() == Some(constant),
        Some(_) => !block.get(name).has_unknown_leaf(),
        None => true,
    })
}

/// The place of an expression.
#[derive(Clone, Copy)]
struct Scope<'a, 'p> {
    module: &'p [&'a str],
    /// The enclosing resource or module call.
    block: &'a Raw,
    /// The instance key of that block, in brackets.
    key: &'a str,
}

/// The search for the sources of one argument. Its methods return `None` if a source is not
/// visible in the plan.
struct Search<'a> {
    plan: &'a Plan,
    /// The attribute to use where a reference omits it, as for `aws_iam_role.x[each.key].id`.
    default_attribute: &'static str,
    sources: Vec<Source<'a>>,
    /// Whether the expression also refers to a known value.
    has_known_input: bool,
    references_left: usize,
}

impl<'a> Search<'a> {
    /// Returns `true` if `argument` can be equal to `source`.
    fn fits(&self, argument: Argument<'_, '_>, source: Source<'_>) -> bool {
        // If the second plan had the source but not the result, the two are not the same.
        let second_value = source.instance.second.as_ref().map(|all| all.get(source.attribute));
        let is_refuted =
            argument.instance.second.is_some() && !second_value.is_some_and(Value::is_unknown);
        // A random value is only a part of an ARN.
        let is_fragment =
            self.default_attribute == "arn" && source.instance.resource.kind.starts_with("random_");
        let is_other_version =
            version_sources(argument.name).is_some_and(|names| !names.contains(&source.attribute));

        holds_policy(source.attribute) == holds_policy(argument.name)
            && !is_refuted
            && !is_fragment
            && !is_other_version
    }

    /// Records the sources of an expression.
    fn follow(&mut self, scope: Scope<'a, '_>, expression: &'a Raw) -> Option<()> {
        let references = references(expression);
        // An expression that uses its own key is taken to select the instance with the same key.
        let uses_key = references.contains(&"each.key") || references.contains(&"count.index");
        let key = if uses_key { scope.key } else { "" };

        for reference in references {
            self.references_left = self.references_left.checked_sub(1)?;
            match steps(reference).as_slice() {
                ["each", "key"] | ["count", "index"] => {}
                ["each", "value", attribute @ ..] => self.follow_each_value(scope, attribute)?,
                ["var", name, ..] => self.follow_variable(scope, step_name(name))?,
                ["module", call, output] => {
                    let module = &[scope.module, &[*call]].concat();
                    let block = self.plan.config.module(module).at("outputs").get(output)?;
                    self.follow(Scope { module, block, key: "" }, block.at("expression"))?;
                }
                resource => self.add_resource(scope.module, resource, key)?,
            }
        }
        Some(())
    }

    /// Follows `each.value` into the block's `for_each`, which is often another resource.
    fn follow_each_value(&mut self, scope: Scope<'a, '_>, attribute: &[&'a str]) -> Option<()> {
        let for_each = scope.block.at("for_each_expression");
        let collection = only(references(for_each)).map_or_default(steps);
        let reference = [collection.as_slice(), attribute].concat();
        self.add_resource(scope.module, &reference, scope.key)
            .or_else(|| self.follow(scope, for_each))
    }

    /// Follows a variable to the argument of the module call.
    fn follow_variable(&mut self, scope: Scope<'a, '_>, name: &str) -> Option<()> {
        let config = &self.plan.config;
        if let Some(value) = config.variable(scope.module, name) {
            self.has_known_input |= value.strings().iter().any(|text| !text.is_empty());
            return Some(());
        }

        let (call, module) = scope.module.split_last()?;
        let block = config.call(module, call);
        let caller = Scope { module, block, key: step_key(call) };
        self.follow(caller, block.at("expressions").at(name))
    }

    /// Records a reference to a resource. `key` selects an instance if the reference does not.
    fn add_resource(&mut self, module: &[&str], reference: &[&'a str], key: &str) -> Option<()> {
        let (resource, path) = split_resource(reference)?;
        let attribute = match path {
            [] => self.default_attribute,
            [attribute] => attribute,
            _ => return None,
        };

        let Some(instance) = self.find_instance(&in_module(module, resource), key) else {
            // An alternative in `try` or a conditional can have `count = 0`.
            let is_absent = resource.last()?.ends_with("[0]") && *resource.first()? != "local";
            return if is_absent { Some(()) } else { None };
        };

        let is_same = |source: &Source<'_>| {
            std::ptr::eq(source.instance, instance) && source.attribute == attribute
        };
        if !instance.deferred.contains(attribute) {
            self.has_known_input = true;
        } else if !self.sources.iter().any(is_same) {
            self.sources.push(Source { instance, attribute });
        }
        Some(())
    }

    /// Returns the instance with `key`, the one at `address` itself, or the block's only instance.
    fn find_instance(&self, address: &str, key: &str) -> Option<&'a Instance> {
        let instances = &self.plan.instances;
        let exact = instances.get(&format!("{address}{key}")).or_else(|| instances.get(address));
        if exact.is_some() {
            return exact;
        }

        let prefix = format!("{address}[");
        let following = instances.range(prefix.clone()..);
        let members = following.take_while(|(address, _)| address.starts_with(&prefix));
        only(members.map(|(_, member)| member))
    }
}

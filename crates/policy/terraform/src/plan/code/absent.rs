//! Finds the blocks that may be `dynamic`, from the plan alone.
//!
//! A block with an unknown `for_each` looks like one that the provider computes. The plan does list
//! every attribute that its changes depend on. If one of those is unknown, a `for_each` can use it,
//! unless that would be a cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde_json::Value as Raw;

use crate::plan::address::{in_module, module_path, split_resource, steps, without_keys};
use crate::plan::config::Config;
use crate::plan::instance::Instance;
use crate::plan::parse::Plan;
use crate::plan::raw::RawExt;
use crate::value::Value;

/// The blocks within a `statement` of a policy document.
const STATEMENT_BLOCKS: [&str; 3] = ["condition", "not_principals", "principals"];

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
static ACCESS_BLOCKS: LazyLock<BTreeMap<String, BTreeSet<String>>> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("../../../data/access-blocks.yaml"))
        .expect("access-blocks.yaml is valid")
});

/// Returns `true` if a review reads the block `name` of a resource type.
pub(in crate::plan) fn is_access_block(kind: &str, name: &str) -> bool {
    ACCESS_BLOCKS.get(kind).is_some_and(|names| names.contains(name))
}

/// Marks the blocks that may be `dynamic`, with an unknown `for_each`.
pub(in crate::plan) fn assume_dynamic_blocks(plan: &mut Plan) {
    let inputs = unknown_inputs(plan);
    let upstream: Vec<_> = inputs.iter().map(|input| dependencies(&plan.config, input)).collect();

    for instance in plan.instances.values_mut() {
        let address = without_keys(&instance.resource.address);
        if upstream.iter().any(|blocks| !blocks.contains(&address)) {
            instance.code.hidden_blocks = unknown_access_blocks(instance);
        }
        if instance.is_document() && has_unknown_block(instance.after().get("statement")) {
            instance.code.unmarked_blocks.insert("statement".to_owned());
        }
    }
}

/// Returns the addresses of the blocks with an unknown attribute that some change depends on.
fn unknown_inputs(plan: &Plan) -> BTreeSet<String> {
    let mut inputs = BTreeSet::new();
    for instance in plan.instances.values().filter(|instance| !instance.deferred.is_empty()) {
        let address = without_keys(&instance.resource.address);
        // An empty path is a reference to the whole resource.
        let is_unknown = |path: &Raw| {
            let name = path.items().first().and_then(Raw::as_str);
            name.is_none_or(|name| instance.deferred.contains(name))
        };
        if plan.referenced.get(&address).into_iter().flatten().any(is_unknown) {
            inputs.insert(address);
        }
    }
    inputs
}

/// Returns a block, and those in its module that it evidently depends on.
fn dependencies(config: &Config, address: &str) -> BTreeSet<String> {
    let module = module_path(address);
    let mut found = BTreeSet::from([address.to_owned()]);
    let mut pending = vec![config.block(address).at("expressions")];
    while let Some(expression) = pending.pop() {
        for reference in expression.at("references").strings() {
            let reference = steps(reference);
            let Some((resource, _)) = split_resource(&reference) else { continue };
            let other = without_keys(&in_module(&module, resource));
            if found.insert(other.clone()) {
                pending.push(config.block(&other).at("expressions"));
            }
        }
        if expression.get("constant_value").is_none() {
            pending.extend(expression.items());
            pending.extend(expression.fields().map(|(_, nested)| nested));
        }
    }
    found
}

fn unknown_access_blocks(instance: &Instance) -> BTreeSet<String> {
    let resource = &instance.resource;
    // The provider rejects a block next to a canned ACL.
    let has_canned_acl = instance.after().get("acl").known_str().is_some_and(|acl| !acl.is_empty());
    if resource.is_data || has_canned_acl {
        return BTreeSet::new();
    }
    let names = ACCESS_BLOCKS.get(&resource.kind).into_iter().flatten();
    names.filter(|name| instance.after().get(name).is_unknown()).cloned().collect()
}

fn has_unknown_block(statements: &Value) -> bool {
    let mut statements = statements.items().iter();
    statements.any(|statement| STATEMENT_BLOCKS.iter().any(|name| statement.get(name).is_unknown()))
}

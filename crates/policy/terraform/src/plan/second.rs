//! The second plan, in which Terraform evaluates hidden values with placeholders as their inputs.
//!
//! A generated test file plans the configuration in two *runs*, which use different placeholders.
//! A value counts only if both runs agree, which excludes the random text that Terraform generates.
//!
//! The test is repeated in *rounds*. It starts from an empty state, so it defers each policy
//! document that refers to a resource, even an overridden one. It does show the document's
//! arguments. The next round *stubs* the document: it removes the arguments with an override file
//! and supplies the document's JSON, which reveals the expressions that use it.
//!
//! | module | purpose |
//! |--|--|
//! | `overrides` | the values that stand in for the results of providers |
//! | `words` | the placeholders of each run |
//! | `files` | the files that Terraform reads |
//! | `output` | what Terraform prints |
//! | `merge` | copies the revealed values into the first plan |

mod files;
mod merge;
mod output;
mod overrides;
#[cfg(test)]
mod tests;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use self::files::BlockLocation;
use self::overrides::Override;
use self::words::Words;
use super::address::without_keys;
use super::fill::Filler;
use super::instance::{Instance, holds_policy};
use super::json::Json;
use super::parse::Plan;
use crate::value::Value;

const ROUNDS_MAX: usize = 5;
/// Parts of the names of the types in which any argument can affect access.
const ACCESS_TYPES: [&str; 7] =
    ["_iam_", "_organizations_", "_ssoadmin_", "_policy", "_permission", "_grant", "_access_block"];

/// The files for one round of the second plan. They contain sensitive values.
pub struct SecondPlan {
    /// The contents of a `.tftest.json` file.
    pub test: String,
    /// The contents of a `.tfvars.json` file.
    pub variables: String,
    /// The contents of an `_override.tf.json` file, by module directory.
    pub overrides: BTreeMap<String, String>,
    round: usize,
    /// The addresses of the instances that Terraform must plan.
    targets: BTreeSet<String>,
    /// The documents whose arguments are removed.
    stubs: BTreeSet<BlockLocation>,
    words: Words,
}

impl std::fmt::Debug for SecondPlan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecondPlan").field("round", &self.round).finish_non_exhaustive()
    }
}

impl Plan {
    /// Prepares the round after `previous`, or returns `None` if it could reveal nothing.
    ///
    /// `manifest` is the text of `.terraform/modules/modules.json`, or empty if there is none.
    pub fn second_plan(&self, manifest: &str, previous: Option<&SecondPlan>) -> Option<SecondPlan> {
        let declared: Vec<_> = self.instances.values().filter(|i| is_declared(i)).collect();
        let round = previous.map_or(1, |previous| previous.round + 1);
        if round > ROUNDS_MAX || !declared.iter().any(|instance| hides_access(instance)) {
            return None;
        }

        let manifest = serde_json::from_str(manifest).unwrap_or_default();
        let mut filler = Filler::new(self);
        let mut overrides = Vec::new();
        let mut stubs = previous.map_or_default(|previous| previous.stubs.clone());
        // The instances of a block share its arguments, so either all are stubbed or none is.
        let mut incomplete_documents = BTreeSet::new();
        for instance in &declared {
            let values = overrides::values(self, &mut filler, instance);
            if instance.is_document()
                && let Some(block) = BlockLocation::of(instance, &manifest)
            {
                if values.is_none() {
                    incomplete_documents.insert(block);
                } else if instance.second.is_some() {
                    stubs.insert(block);
                }
            }
            overrides.extend(values.map(|values| Override { instance, values }));
        }
        stubs.retain(|block| !incomplete_documents.contains(block));
        if previous.is_some_and(|previous| previous.stubs == stubs) {
            return None;
        }

        let targets = targets(&declared);
        let words = Words::new(&overrides);
        Some(SecondPlan {
            test: files::test(&targets, &overrides, &words),
            variables: self.config.variables.to_string(),
            overrides: files::override_files(&stubs),
            round,
            targets,
            stubs,
            words,
        })
    }
}

/// Returns `true` if an instance is in the configuration. A forgotten or deposed object is not.
fn is_declared(instance: &Instance) -> bool {
    let is_deposed = instance.resource.address.ends_with(')');
    !instance.block.is_null() && instance.resource.after.is_some() && !is_deposed
}

/// Returns all instances of the blocks that hide access or write a policy.
///
/// Unrelated resources are left out, since their providers might reject a placeholder.
fn targets(declared: &[&Instance]) -> BTreeSet<String> {
    let mut blocks = BTreeSet::new();
    for instance in declared {
        if hides_access(instance) || !written_policies(instance).is_empty() {
            blocks.insert(without_keys(&instance.resource.address));
        }
    }
    let addresses = declared.iter().map(|instance| &instance.resource.address);
    addresses.filter(|address| blocks.contains(&without_keys(address))).cloned().collect()
}

/// Returns `true` if an instance has a hidden argument that can affect access.
fn hides_access(instance: &Instance) -> bool {
    let resource = &instance.resource;
    if !resource.kind.starts_with("aws") || resource.is_data {
        return false;
    }
    let is_access_type = ACCESS_TYPES.iter().any(|part| resource.kind.contains(part));
    let affects_access =
        |name: &str| holds_policy(name) || (is_access_type && !name.starts_with("tags"));

    instance.may_hide_blocks()
        || instance.deferred.iter().any(|name| affects_access(name) && instance.is_hidden(name))
}

/// Returns the attributes in which the first plan writes a known policy. The second plan must have
/// the same. AWS may have reformatted an unchanged policy, so that does not count.
fn written_policies(instance: &Instance) -> Vec<&str> {
    let resource = &instance.resource;
    if resource.is_data {
        return Vec::new();
    }

    let mut names = Vec::new();
    for (name, value) in instance.after().entries() {
        let is_changed = resource.before.as_ref().is_none_or(|before| before.get(name) != value);
        if holds_policy(name)
            && is_changed
            && resource.configured.contains(name)
            && !instance.deferred.contains(name)
            && matches!(value, Value::String(text) if Json::parse_policy(text).is_some())
        {
            names.push(name.as_str());
        }
    }
    names
}

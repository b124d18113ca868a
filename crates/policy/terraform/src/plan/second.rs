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
//! `depends_on` defers even an overridden data source, as long as a dependency is to be created.
//! Later rounds then *import* the overridden resources, so that Terraform plans no change for them.
//! An override also replaces the import itself, so no provider is asked.
//!
//! | module | purpose |
//! |--|--|
//! | `overrides` | the values that stand in for the results of providers |
//! | `data_sources` | keeps data sources from being read with placeholders |
//! | `words` | the placeholders of each run |
//! | `files` | the files that Terraform reads |
//! | `output` | what Terraform prints |
//! | `merge` | copies the revealed values into the first plan |

mod data_sources;
mod files;
mod merge;
mod output;
mod overrides;
#[cfg(test)]
mod tests;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Raw;

use self::files::BlockLocation;
use self::overrides::Override;
use self::words::Words;
use super::address::without_keys;
use super::code::absent::is_access_block;
use super::instance::{Instance, holds_policy};
use super::json::Json;
use super::parse::Plan;
use crate::value::Value;

const ROUNDS_MAX: usize = 8;
/// Parts of the names of the types in which any argument can affect access.
const ACCESS_TYPES: [&str; 7] =
    ["_iam_", "_organizations_", "_ssoadmin_", "_policy", "_permission", "_grant", "_access_block"];

/// The files for one round of the second plan. They contain sensitive values.
pub struct SecondPlan {
    /// The contents of a `.tftest.hcl` file.
    pub test: String,
    /// The contents of a `.tfvars.json` file.
    pub variables: String,
    /// The contents of an `_override.tf.json` file, by module directory.
    pub overrides: BTreeMap<String, String>,
    /// The contents of a `.tf` file in the root module. It is empty if nothing is imported.
    pub imports: String,
    round: usize,
    /// The addresses of the instances that Terraform must plan.
    targets: BTreeSet<String>,
    /// The documents whose arguments are removed.
    stubs: BTreeSet<BlockLocation>,
    /// The addresses of the imported resources.
    imported: BTreeSet<String>,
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
        let deferred = data_sources::deferred_blocks(&declared, &manifest);
        let mut imported = BTreeSet::new();
        if let Some(previous) = previous
            && !self.rejects_imports
        {
            imported.clone_from(&previous.imported);

            if declared.iter().any(|i| awaits_dependencies(i, &manifest, previous, &deferred)) {
                let importable = declared.iter().filter(|instance| instance.is_importable);
                imported.extend(importable.map(|instance| instance.resource.address.clone()));
            }
        }

        let overrides = overrides::choose(self, &declared, &imported);
        // Without an override, the provider would really import the resource.
        let overridden = overrides.iter().map(|entry| entry.instance.resource.address.clone());
        let imported: BTreeSet<_> =
            overridden.filter(|address| imported.contains(address)).collect();

        let stubs = stubs(&declared, &overrides, &manifest, previous);
        if previous.is_some_and(|previous| previous.stubs == stubs && previous.imported == imported)
        {
            return None;
        }

        let targets = targets(&declared);
        let words = Words::new(&overrides);
        Some(SecondPlan {
            test: files::test(&targets, &overrides, &words),
            variables: self.config.variables.to_string(),
            overrides: files::override_files(&stubs, &deferred),
            imports: files::imports(&imported),
            round,
            targets,
            stubs,
            imported,
            words,
        })
    }
}

/// Returns `true` if an instance is in the configuration. A forgotten or deposed object is not.
fn is_declared(instance: &Instance) -> bool {
    let address = &instance.resource.address;
    let is_deposed = address.ends_with(')');
    // Terraform escapes line breaks in an address. A raw one could add commands to the test.
    let is_valid = !address.contains(char::is_control);
    !instance.block.is_null() && instance.resource.after.is_some() && !is_deposed && is_valid
}

/// Returns `true` if the previous round deferred a data source that only imports can reveal.
fn awaits_dependencies(
    instance: &Instance,
    manifest: &Raw,
    previous: &SecondPlan,
    deferred: &BTreeMap<BlockLocation, &str>,
) -> bool {
    // A data source that was read is not among the changes.
    if !instance.resource.is_data || instance.second.is_none() {
        return false;
    }
    let Some(block) = BlockLocation::of(instance, manifest) else { return false };
    if instance.is_document() {
        previous.stubs.contains(&block)
    } else {
        !deferred.contains_key(&block)
    }
}

/// Returns the blocks of the documents that an earlier round deferred, and whose JSON is known.
fn stubs(
    declared: &[&Instance],
    overrides: &[Override<'_>],
    manifest: &Raw,
    previous: Option<&SecondPlan>,
) -> BTreeSet<BlockLocation> {
    let overridden: BTreeSet<_> =
        overrides.iter().map(|entry| &entry.instance.resource.address).collect();
    let mut stubs = previous.map_or_default(|previous| previous.stubs.clone());
    let mut incomplete = BTreeSet::new();
    for document in declared.iter().filter(|instance| instance.is_document()) {
        let Some(block) = BlockLocation::of(document, manifest) else { continue };
        if !overridden.contains(&document.resource.address) {
            incomplete.insert(block);
        } else if document.second.is_some() {
            stubs.insert(block);
        }
    }
    // The instances of a block share its arguments, so either all are stubbed or none is.
    &stubs - &incomplete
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
    let affects_access = |name: &str| {
        holds_policy(name)
            || is_access_block(&resource.kind, name)
            || (is_access_type && !name.starts_with("tags"))
    };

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

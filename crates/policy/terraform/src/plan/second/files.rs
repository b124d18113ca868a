//! Writes the files that Terraform reads in a round of the second plan.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Raw, json};

use super::overrides::Override;
use super::words::{FIRST_RUN, Run, SECOND_RUN, Words};
use crate::plan::address::{module_path, without_keys};
use crate::plan::instance::{DOCUMENT, Instance};
use crate::plan::raw::RawExt;
use crate::value::Value;

/// The place of a block in the project's files. Several module calls can share a directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BlockLocation {
    directory: String,
    name: String,
}

impl BlockLocation {
    /// Finds the block of an instance. `manifest` lists the directories of the installed modules.
    pub(super) fn of(instance: &Instance, manifest: &Raw) -> Option<Self> {
        let key = module_path(&without_keys(&instance.resource.address)).join(".");
        let directory = if key.is_empty() {
            "."
        } else {
            let mut modules = manifest.at("Modules").items().iter();
            modules.find(|module| *module.at("Key") == key)?.at("Dir").as_str()?
        };
        Some(Self { directory: directory.into(), name: instance.block.at("name").as_str()?.into() })
    }
}

/// Returns the test file, which plans `targets` in both runs.
pub(super) fn test(
    targets: &BTreeSet<String>,
    overrides: &[Override<'_>],
    words: &Words,
) -> String {
    let mut runs = BTreeMap::new();
    for run in [&FIRST_RUN, &SECOND_RUN] {
        let mut resources = Vec::new();
        let mut data = Vec::new();
        for Override { instance, values } in overrides {
            let list = if instance.resource.is_data { &mut data } else { &mut resources };
            list.push(json!({
                "target": instance.resource.address,
                "override_during": "plan",
                "values": encode(values, words, run),
            }));
        }
        let block = json!({
            "command": "plan",
            "plan_options": {"target": targets},
            "override_resource": resources,
            "override_data": data,
        });
        runs.insert(run.name, block);
    }
    json!({"run": runs}).to_string()
}

fn encode(value: &Value, words: &Words, run: &Run) -> Raw {
    let escape = |text: &str| text.replace("${", "$${").replace("%{", "%%{");
    match value {
        Value::Unknown(_) => run.digit.into(),
        Value::String(text) => escape(&words.encode(text, run)).into(),
        Value::List(items) => items.iter().map(|item| encode(item, words, run)).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| (escape(name), encode(field, words, run))).collect()
        }
        _ => value.render(),
    }
}

/// Returns the override file of each directory.
pub(super) fn override_files(stubs: &BTreeSet<BlockLocation>) -> BTreeMap<String, String> {
    // The provider rejects a duplicate `sid`. If a crash leaves the file behind, later plans fail
    // instead of using a wrong policy.
    let statement = json!({"sid": "DeleteTheTidegateOverrideFile"});
    let stub = json!({
        "statement": [statement, statement],
        "source_policy_documents": null,
        "override_policy_documents": null,
    });

    let mut blocks = BTreeMap::<_, BTreeMap<_, _>>::new();
    for BlockLocation { directory, name } in stubs {
        blocks.entry(directory).or_default().insert(name, &stub);
    }
    let file = |blocks| json!({"data": {DOCUMENT: blocks}}).to_string();
    blocks.into_iter().map(|(directory, blocks)| (directory.clone(), file(blocks))).collect()
}

//! Writes the files that Terraform reads in a round of the second plan.
//!
//! The test is in Terraform's native syntax. In its JSON syntax, `${` in an override is literal
//! text for Terraform 1.11 and starts a template for 1.15, so no escaping is right for both.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde_json::{Value as Raw, json};

use super::overrides::Override;
use super::words::{FIRST_RUN, Run, SECOND_RUN, Words};
use crate::plan::address::{module_path, without_keys};
use crate::plan::instance::Instance;
use crate::plan::raw::RawExt;
use crate::value::Value;

/// An invalid value that makes later runs fail if a crash leaves a file behind.
const LEFTOVER_HINT: &str = "DeleteTheTidegateOverrideFile";

/// An expression of any type that is unknown in a plan. It fails on apply, since it is not JSON.
const UNKNOWN_EXPRESSION: &str = "${jsondecode(uuid())}";

/// The place of a `data` block in the project's files. Several module calls can share a directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BlockLocation {
    directory: String,
    kind: String,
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
        Some(Self {
            directory: directory.into(),
            kind: instance.resource.kind.clone(),
            name: instance.block.at("name").as_str()?.into(),
        })
    }
}

/// Returns the test file, which plans `targets` in both runs.
pub(super) fn test(
    targets: &BTreeSet<String>,
    overrides: &[Override<'_>],
    words: &Words,
) -> String {
    let targets = targets.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let mut lines = Vec::new();
    for run in [&FIRST_RUN, &SECOND_RUN] {
        lines.push(format!("run \"{}\" {{", run.name));
        lines.push("command = plan".into());
        lines.push(format!("plan_options {{ target = [{targets}] }}"));
        for Override { instance, values } in overrides {
            let mode = if instance.resource.is_data { "data" } else { "resource" };
            lines.push(format!("override_{mode} {{"));
            lines.push(format!("target = {}", instance.resource.address));
            lines.push("override_during = plan".into());
            lines.push(format!("values = {}", expression(values, words, run)));
            lines.push("}".into());
        }
        lines.push("}\n".into());
    }
    lines.join("\n")
}

/// Returns an expression that evaluates to exactly `value`.
fn expression(value: &Value, words: &Words, run: &Run) -> String {
    match value {
        Value::Unknown(_) => quote(run.digit),
        Value::String(text) => quote(&words.encode(text, run)),
        Value::List(items) => {
            let items: Vec<_> = items.iter().map(|item| expression(item, words, run)).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(fields) => {
            let mut members = Vec::new();
            for (name, field) in fields {
                members.push(format!("{}: {}", quote(name), expression(field, words, run)));
            }
            format!("{{{}}}", members.join(", "))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.render().to_string(),
    }
}

/// Returns a string literal. An escaped `$` or `%` never starts a template, whatever surrounds it.
fn quote(text: &str) -> String {
    let mut literal = String::from('"');
    for character in text.chars() {
        if character.is_control() || matches!(character, '"' | '\\' | '$' | '%') {
            let _ = write!(literal, "\\u{:04x}", u32::from(character));
        } else {
            literal.push(character);
        }
    }
    literal.push('"');
    literal
}

/// Returns the `import` blocks for the root module.
pub(super) fn imports(addresses: &BTreeSet<String>) -> String {
    let mut blocks = String::new();
    for address in addresses {
        let _ = writeln!(blocks, "import {{\nto = {address}\nid = \"{LEFTOVER_HINT}\"\n}}");
    }
    blocks
}

/// Returns the override file of each directory. It removes the arguments of the `stubs`, and makes
/// one argument unknown in each of the `deferred` blocks.
pub(super) fn override_files(
    stubs: &BTreeSet<BlockLocation>,
    deferred: &BTreeMap<BlockLocation, &str>,
) -> BTreeMap<String, String> {
    // The provider rejects a duplicate `sid`, so that a later plan cannot use a wrong policy.
    let statement = json!({"sid": LEFTOVER_HINT});
    let stub = json!({
        "statement": [statement, statement],
        "source_policy_documents": null,
        "override_policy_documents": null,
    });

    let mut files = BTreeMap::<_, BTreeMap<_, BTreeMap<_, _>>>::new();
    let mut add = |BlockLocation { directory, kind, name }, body| {
        files.entry(directory).or_default().entry(kind).or_default().insert(name, body);
    };
    for block in stubs {
        add(block.clone(), stub.clone());
    }
    for (block, &argument) in deferred {
        add(block.clone(), json!({argument: UNKNOWN_EXPRESSION}));
    }
    let files = files.into_iter();
    files.map(|(directory, blocks)| (directory, json!({"data": blocks}).to_string())).collect()
}

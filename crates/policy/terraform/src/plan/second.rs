//! The second plan, in which Terraform evaluates hidden values with placeholders as their inputs.
//!
//! A generated test file plans the configuration twice, with different words for the placeholders.
//! A value counts only if both runs agree, which excludes the random text that Terraform generates.
//!
//! A test starts from an empty state, so it defers each policy document that refers to a resource,
//! even an overridden one. It does show the document's arguments. The next round removes these with
//! an override file and supplies the document's JSON, which reveals the expressions that use it.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_policy_analysis::review::{PlaceholderKind, Placeholders};

use super::config::{module_path, without_keys};
use super::fill::Filler;
use super::instance::{DOCUMENT, Instance, holds_policy};
use super::parse::{Plan, PlanError};
use super::value::{self, Json, UNKNOWN, agreement, map_text, parsed};
use super::{identifiers, overrides};

const ROUNDS_MAX: usize = 5;
/// Parts of the names of the types in which any argument can affect access.
const ACCESS_TYPES: [&str; 7] =
    ["_iam_", "_organizations_", "_ssoadmin_", "_policy", "_permission", "_grant", "_access_block"];
const FAITHFUL: &str = "the configuration treats the second plan's placeholders like real values";

/// The files for one round of the second plan. They contain sensitive values.
pub struct SecondPlan {
    /// The contents of a `.tftest.json` file.
    pub test: String,
    /// The contents of a `.tfvars.json` file.
    pub variables: String,
    /// The contents of an `_override.tf.json` file, by module directory.
    pub overrides: BTreeMap<String, String>,
    round: usize,
    targets: BTreeSet<String>,
    /// The directories and names of the documents whose arguments are removed.
    stubs: BTreeSet<(String, String)>,
    /// The word for each placeholder, in each run.
    words: [BTreeMap<String, String>; 2],
    placeholders: Placeholders,
}

impl std::fmt::Debug for SecondPlan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecondPlan").field("round", &self.round).finish_non_exhaustive()
    }
}

/// A line from `terraform test -json`, without its provider schemas.
#[derive(Deserialize)]
struct Message {
    test_plan: Option<TestPlan>,
    diagnostic: Option<Value>,
}

#[derive(Deserialize)]
struct TestPlan {
    #[serde(default)]
    resource_changes: Value,
}

impl Plan {
    /// Prepares the round after `previous`, or returns `None` if it could reveal nothing.
    ///
    /// `manifest` is the text of `.terraform/modules/modules.json`, or empty if there is none.
    pub fn second_plan(&self, manifest: &str, previous: Option<&SecondPlan>) -> Option<SecondPlan> {
        // A forgotten or deposed object is not in the configuration.
        let declared: Vec<_> = (self.instances.values())
            .filter(|i| {
                !i.block.is_null() && !i.after().is_null() && !i.resource.address.ends_with(')')
            })
            .collect();
        let round = previous.map_or(1, |previous| previous.round + 1);
        if round > ROUNDS_MAX || !declared.iter().any(|i| hides_access(i)) {
            return None;
        }
        let mut filler = Filler::new(self);
        let (mut resources, mut data, mut unready) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut stubs = previous.map_or_default(|previous| previous.stubs.clone());
        let manifest = parsed(manifest);
        for instance in &declared {
            let stub = stub(instance, &manifest);
            let Some(values) = overrides::values(self, &mut filler, instance) else {
                unready.extend(stub);
                continue;
            };
            stubs.extend(stub.filter(|_| !instance.second.is_null()));
            let values = map_text(&values, &|text| text.replace("${", "$${").replace("%{", "%%{"));
            let list = if instance.resource.is_data { &mut data } else { &mut resources };
            let target = &instance.resource.address;
            list.push(json!({"target": target, "override_during": "plan", "values": values}));
        }
        stubs.retain(|stub| !unready.contains(stub));
        if previous.is_some_and(|previous| previous.stubs == stubs) {
            return None;
        }
        // Unrelated resources are left out, since their providers might reject a placeholder.
        let wanted = declared.iter().filter(|i| hides_access(i) || written_policies(i).count() > 0);
        let blocks: BTreeSet<_> = wanted.map(|i| without_keys(&i.resource.address)).collect();
        let addresses = declared.iter().map(|instance| instance.resource.address.clone());
        let targets = addresses.filter(|address| blocks.contains(&without_keys(address))).collect();
        let run = json!({
            "command": "plan",
            "plan_options": {"target": targets},
            "override_resource": resources,
            "override_data": data,
        });
        let words = words(&run.to_string());
        let [first_words, second_words] = &words;
        // Terraform converts these digits to a string, a number or a Boolean, as needed.
        let [first, second] = [(first_words, "0"), (second_words, "1")].map(|(words, digit)| {
            map_text(&run, &|text| encode(if text == UNKNOWN { digit } else { text }, words))
        });
        Some(SecondPlan {
            test: json!({"run": {"first": first, "second": second}}).to_string(),
            variables: self.config.variables.to_string(),
            overrides: override_files(&stubs),
            round,
            targets,
            stubs,
            words,
            placeholders: filler.placeholders,
        })
    }

    /// Takes the hidden values from the output of `terraform test -verbose -json`.
    pub fn merge(&mut self, round: &SecondPlan, output: &str) -> Result<(), PlanError> {
        let [first, second] = runs(output)?;
        let [first_words, second_words] = &round.words;
        self.placeholders = round.placeholders.clone();
        let mut names = Vec::new();
        for (address, instance) in &mut self.instances {
            let mismatch = || PlanError::Mismatch(without_keys(address));
            instance.second = Value::Null;
            let (Some(a), Some(b)) = (first.get(address), second.get(address)) else {
                if round.targets.contains(address) {
                    return Err(mismatch());
                }
                continue;
            };
            instance.second = agreement(&decode(a, first_words), &decode(b, second_words));
            let differs = |(name, real)| {
                let found = instance.second.at(name);
                !found.has_unknown() && !refines(found, real)
            };
            if written_policies(instance).any(differs) {
                return Err(mismatch());
            }
            instance.marks.push(a.at("after_sensitive").clone());
            let name = identifiers::name_attribute(&instance.resource.kind);
            if instance.is_hidden(name) {
                names.push((address.clone(), name));
            }
            learn(instance, &mut self.placeholders);
        }
        for (address, name) in names {
            self.rename(&address, name);
        }
        self.assumptions.insert(FAITHFUL.into());
        Ok(())
    }

    /// Replaces the placeholder for a resource's name with the name that was revealed.
    fn rename(&mut self, address: &str, attribute: &str) {
        let word =
            self.placeholders.insert(PlaceholderKind::Name, &format!("{address}.{attribute}"));
        let name = self.instances.get(address).map_or("", |i| i.after().at(attribute).text());
        let name = name.trim_start_matches("https://").to_owned();
        if name.is_empty() || name == UNKNOWN || name.contains(&word) || name.contains(['"', '\\'])
        {
            return;
        }
        let changed = self.instances.values_mut().filter(|instance| !instance.deferred.is_empty());
        for after in changed.filter_map(|instance| instance.resource.after.as_mut()) {
            *after = map_text(after, &|text| text.replace(&word, &name));
        }
    }
}

/// Copies the values of an instance's hidden attributes from the second plan.
fn learn(instance: &mut Instance, placeholders: &mut Placeholders) {
    for name in &instance.deferred {
        let found = instance.second.at(name);
        let is_hidden =
            instance.is_hidden(name) || (name == "inline_policy" && instance.may_hide_blocks());
        if !is_hidden || !refines(found, instance.after().at(name)) {
            continue;
        }
        let label = format!("{}.{name}", instance.resource.address);
        let is_unset = *found == placeholders.insert(PlaceholderKind::Any, &label)
            || (instance.is_new() && *found == json!([]));
        let resource = &mut instance.resource;
        let Some(Value::Object(after)) = &mut resource.after else { continue };
        if is_unset {
            resource.configured.remove(name);
            after.remove(name);
        } else if !resource.is_data || resource.kind == DOCUMENT {
            resource.configured.insert(name.clone());
            // Arbitrary text inside of JSON could add statements.
            if !found.strings().iter().any(|s| *s != UNKNOWN && Placeholders::is_arbitrary(s)) {
                after.insert(name.clone(), found.clone());
            }
        }
    }
}

/// Returns `true` if `found` has each known string of `real`. Sets can change their order.
fn refines(found: &Value, real: &Value) -> bool {
    let found: Vec<_> = found.strings().into_iter().map(parsed).collect();
    real.strings().iter().all(|text| ["", UNKNOWN].contains(text) || found.contains(&parsed(text)))
}

fn hides_access(instance: &Instance) -> bool {
    let resource = &instance.resource;
    let is_access_type = ACCESS_TYPES.iter().any(|part| resource.kind.contains(part));
    let matters = |name: &str| holds_policy(name) || (is_access_type && !name.starts_with("tags"));
    let is_hidden = instance.deferred.iter().any(|name| matters(name) && instance.is_hidden(name));
    resource.kind.starts_with("aws")
        && !resource.is_data
        && (is_hidden || instance.may_hide_blocks())
}

/// Iterates over the known policies that the plan writes. AWS may have reformatted the others.
fn written_policies(instance: &Instance) -> impl Iterator<Item = (&str, &Value)> {
    let resource = &instance.resource;
    instance.after().fields().map(|(name, value)| (name.as_str(), value)).filter(|(name, value)| {
        holds_policy(name)
            && value.text().contains("\"Statement\"")
            && !resource.is_data
            && resource.configured.contains(*name)
            && !instance.deferred.contains(*name)
            && resource.before.as_ref().is_none_or(|before| before.at(name) != *value)
    })
}

/// Returns the directory and name of a policy document's block. Modules can share a directory.
fn stub(instance: &Instance, manifest: &Value) -> Option<(String, String)> {
    let name = instance.block.at("name").as_str().filter(|_| instance.resource.kind == DOCUMENT)?;
    let key = module_path(&without_keys(&instance.resource.address)).join(".");
    let module = manifest.at("Modules").items().iter().find(|module| *module.at("Key") == key);
    let dir = if key.is_empty() { "." } else { module?.at("Dir").as_str()? };
    Some((dir.into(), name.into()))
}

fn override_files(stubs: &BTreeSet<(String, String)>) -> BTreeMap<String, String> {
    // The provider rejects a duplicate `sid`. If a crash leaves the file behind, later plans fail
    // instead of using a wrong policy.
    let statement = json!({"sid": "DeleteTheTidegateOverrideFile"});
    let body = json!({
        "statement": [statement, statement],
        "source_policy_documents": null,
        "override_policy_documents": null,
    });
    let mut files = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (dir, name) in stubs {
        files.entry(dir).or_default().insert(name, &body);
    }
    let file = |blocks| json!({"data": {DOCUMENT: blocks}}).to_string();
    files.into_iter().map(|(dir, blocks)| (dir.clone(), file(blocks))).collect()
}

/// Chooses the words for each run. They are short, since providers limit the length of names, and
/// they sort alike in both runs.
fn words(text: &str) -> [BTreeMap<String, String>; 2] {
    let found: BTreeSet<_> = Placeholders::find(text).map(|(word, _)| word).collect();
    [("qx", "jv"), ("qzy", "kw")].map(|(start, end)| {
        let numbered = found.iter().enumerate();
        numbered.map(|(n, word)| ((*word).to_owned(), format!("{start}{n:04x}{end}"))).collect()
    })
}

fn encode(text: &str, words: &BTreeMap<String, String>) -> String {
    let used = Placeholders::find(text).filter_map(|(word, _)| words.get_key_value(word));
    used.fold(text.into(), |text, (placeholder, word)| text.replace(placeholder, word))
}

fn decode(change: &Value, words: &BTreeMap<String, String>) -> Value {
    let after = value::after(change);
    let all = after.to_string();
    let used: Vec<_> = words.iter().filter(|(_, word)| all.contains(*word)).collect();
    map_text(&after, &|text| {
        used.iter().fold(text.into(), |text, (placeholder, word)| text.replace(*word, placeholder))
    })
}

/// Returns the changes of each run, by address.
fn runs(output: &str) -> Result<[Value; 2], PlanError> {
    let mut runs = Vec::new();
    for message in output.lines().filter_map(|line| serde_json::from_str::<Message>(line).ok()) {
        if let Some(error) = message.diagnostic.filter(|d| d.at("severity") == "error") {
            return Err(PlanError::SecondPlan(describe(&error)));
        }
        if let Some(TestPlan { resource_changes }) = message.test_plan {
            if value::has_placeholder(&resource_changes) {
                return Err(PlanError::Reserved);
            }
            let entries = resource_changes.items().iter();
            runs.push(entries.map(|e| (e.at("address").text(), e.at("change").clone())).collect());
        }
    }
    runs.try_into().map_err(|_| PlanError::SecondPlan("Terraform printed no plan".into()))
}

/// Describes a diagnostic without any value. Providers put values into their summaries, so a
/// summary is shown only if it is a plain heading, like Terraform's own.
fn describe(diagnostic: &Value) -> String {
    let (summary, range) = (diagnostic.at("summary").text(), diagnostic.at("range"));
    let is_heading = summary.starts_with(char::is_uppercase)
        && summary.chars().skip(1).all(|c| c.is_ascii_lowercase() || " _".contains(c));
    let summary = if is_heading { summary } else { "Terraform or a provider reported an error" };
    match range.at("filename").as_str() {
        Some(file) => {
            format!("{summary} at {}:{}", file.escape_debug(), range.at("start").at("line"))
        }
        None => summary.into(),
    }
}

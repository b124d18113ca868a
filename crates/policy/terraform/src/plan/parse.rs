//! Validates the output of `terraform show -json`, and lists its instances.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::{Value as Raw, json};
use tidegate_base::AccountId;
use tidegate_policy_analysis::review::UNKNOWN_ACCOUNT;

use super::address::without_keys;
use super::code::{self, BlockCode};
use super::config::Config;
use super::instance::Instance;
use super::raw::{self, RawExt};
use super::{providers, sensitive};
use crate::resource::Resource;
use crate::value::{Text, Value};

const PARTIAL_PLAN: &str = "only this partial plan is applied; it omits changes, as with `-target`";

/// Error returned for a plan that cannot be reviewed. It never quotes an attribute's value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error(
        "expected a Terraform plan in JSON, found {0}; run `terraform plan -out=tfplan`, then \
         `terraform show -json tfplan > plan.json`"
    )]
    NotAPlan(&'static str),
    #[error("the plan errored and is incomplete; fix the errors and run `terraform plan` again")]
    Errored,
    #[error("the plan has {0}, which this version of Tidegate cannot review")]
    Unsupported(&'static str),
    #[error("the plan contains a word starting with `tgzq`, which is reserved for unknown values")]
    Reserved,
    #[error("the second plan failed: {0}")]
    SecondPlan(String),
    #[error(
        "the directory does not match the plan at {0}; use the code and workspace that produced \
         the plan"
    )]
    Mismatch(String),
}

/// A Terraform plan.
pub struct Plan {
    /// The instances by address.
    pub(super) instances: BTreeMap<String, Instance>,
    pub(super) config: Config,
    /// The paths of the attributes that changes depend on, by the address of their block.
    pub(super) referenced: BTreeMap<String, Vec<Raw>>,
    /// The known values that the plan marks as sensitive.
    pub(super) sensitive: BTreeSet<String>,
    pub(super) assumptions: BTreeSet<String>,
    /// Whether a round of the second plan has failed with imports.
    pub(super) rejects_imports: bool,
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plan").field("instances", &self.instances.keys()).finish_non_exhaustive()
    }
}

impl Plan {
    /// Parses a plan. `default_account` applies to providers whose account the plan does not show.
    pub fn parse(text: &str, default_account: Option<AccountId>) -> Result<Self, PlanError> {
        let json = validate(text.trim_start_matches('\u{feff}'))?;
        let account = default_account.or(UNKNOWN_ACCOUNT.parse().ok());
        let account = account.ok_or(PlanError::Unsupported("no account"))?;

        let config = Config::of_plan(&json);
        let mut plan = Self {
            instances: BTreeMap::new(),
            referenced: referenced_attributes(&json),
            sensitive: sensitive::known_values(&json, &config),
            assumptions: BTreeSet::new(),
            rejects_imports: false,
            config,
        };
        for entry in json.at("resource_changes").items() {
            plan.add(entry, entry.at("change"), account)?;
        }
        plan.add_unlisted(&json, account)?;

        plan.assumptions.extend(providers::locate(&mut plan.instances, &plan.config));
        code::absent::assume_dynamic_blocks(&mut plan);
        if *json.at("complete") == false {
            plan.assumptions.insert(PARTIAL_PLAN.into());
        }
        Ok(plan)
    }

    /// Adds the instances that are only in the state: data sources that were read, and resources
    /// outside of `-target`.
    fn add_unlisted(&mut self, json: &Raw, account: AccountId) -> Result<(), PlanError> {
        let changes = json.at("resource_changes").items().iter();
        let moved: BTreeSet<_> = changes.map(|entry| entry.at("previous_address").text()).collect();

        for entry in raw::state_entries(json) {
            let address = entry.at("address").text();
            let is_listed = self.instances.contains_key(address) || moved.contains(address);
            if !is_listed && entry.at("deposed_key").is_null() {
                let values = entry.at("values");
                let change = json!({"actions": ["no-op"], "before": values, "after": values});
                self.add(entry, &change, account)?;
            }
        }
        Ok(())
    }

    /// Adds the instance that `entry` identifies.
    fn add(&mut self, entry: &Raw, change: &Raw, account: AccountId) -> Result<(), PlanError> {
        let mut address = entry.at("address").text().to_owned();
        let block = self.config.block(&address).clone();
        // A deposed object is an old one that is still to be destroyed. It shares its address.
        if let Some(key) = entry.at("deposed").as_str() {
            address = format!("{address} (deposed {key})");
        }

        let old = Value::from(change.at("before"));
        let new = raw::planned_value(&address, change, &|text| text.into());
        let actions = change.at("actions").strings();
        let (before, after) = match actions.as_slice() {
            ["create" | "read"] => (None, Some(new)),
            ["no-op"] if old.is_null() && new.is_null() => return Ok(()),
            ["no-op" | "update"] | ["delete", "create"] | ["create", "delete"] => {
                (Some(old), Some(new))
            }
            ["delete"] => (Some(old), None),
            // A forgotten object leaves the state, but stays in AWS.
            ["forget"] => (Some(old.clone()), Some(old)),
            ["forget", "create"] | ["create", "forget"] => {
                let kept =
                    json!({"address": address, "type": entry.at("type"), "deposed": "object"});
                let forget = json!({"actions": ["forget"], "before": change.at("before")});
                self.add(&kept, &forget, account)?;
                (None, Some(new))
            }
            _ => return Err(PlanError::Unsupported("an unknown action")),
        };

        let kind = entry.at("type").text().to_owned();
        let has_objects = before.iter().chain(&after).all(|values| values.as_object().is_some());
        if kind.is_empty() || !has_objects || self.instances.contains_key(&address) {
            return Err(PlanError::NotAPlan("a malformed resource change"));
        }

        let deferred = after.as_ref().map_or_default(unknown_attributes);
        let resource = Resource {
            address: address.clone(),
            kind,
            is_data: entry.at("mode") == "data",
            is_replaced: actions.contains(&"create") && actions.contains(&"delete"),
            is_created_first: actions == ["create", "delete"],
            // `providers::locate` sets these three.
            account,
            partition: "aws".into(),
            region: Text::default(),
            before,
            after,
            configured: configured_attributes(&block),
            // `Plan::resources` sets this.
            fingerprint: String::new(),
        };
        let sensitive_masks = vec![change.at("after_sensitive").clone()];
        let instance = Instance {
            resource,
            block,
            code: BlockCode::default(),
            sensitive_masks,
            deferred,
            second: None,
            is_importable: false,
        };
        self.instances.insert(address, instance);
        Ok(())
    }
}

fn unknown_attributes(after: &Value) -> BTreeSet<String> {
    let unknown = after.entries().filter(|(_, value)| value.has_unknown_leaf());
    unknown.map(|(name, _)| name.clone()).collect()
}

/// Returns the arguments that a block sets to anything but a literal `null`.
fn configured_attributes(block: &Raw) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (name, expression) in block.at("expressions").fields() {
        if expression.get("constant_value") != Some(&Raw::Null) {
            names.insert(name.clone());
        }
    }
    names
}

fn referenced_attributes(json: &Raw) -> BTreeMap<String, Vec<Raw>> {
    let mut referenced = BTreeMap::<_, Vec<_>>::new();
    for entry in json.at("relevant_attributes").items() {
        let block = without_keys(entry.at("resource").text());
        referenced.entry(block).or_default().push(entry.at("attribute").clone());
    }
    referenced
}

/// Parses `text`, and checks that it is a complete plan in a supported format.
fn validate(text: &str) -> Result<Raw, PlanError> {
    let json: Raw = serde_json::from_str(text).unwrap_or_default();
    if *json.at("errored") == true {
        return Err(PlanError::Errored);
    }

    let version = json.at("format_version").text();
    let has_changes = match json.at("resource_changes") {
        // Terraform omits an empty list.
        Raw::Null => json.at("planned_values").is_object(),
        changes => changes.is_array(),
    };
    if version.is_empty() || !has_changes {
        return Err(PlanError::NotAPlan(describe_other_input(text, &json)));
    }
    if !matches!(version.split('.').next(), Some("0" | "1")) {
        return Err(PlanError::Unsupported("a newer format version"));
    }
    if !json.at("deferred_changes").items().is_empty() {
        return Err(PlanError::Unsupported("deferred changes"));
    }
    if raw::has_reserved_word(&json) {
        return Err(PlanError::Reserved);
    }
    Ok(json)
}

/// Guesses what was passed instead of a plan. `json` is null if `text` is not JSON.
fn describe_other_input(text: &str, json: &Raw) -> &'static str {
    if text.starts_with("PK") {
        "a binary plan"
    } else if text.contains("\"@level\"") {
        "the log of `terraform plan -json`"
    } else if json.is_null() {
        "invalid JSON"
    } else if json.get("values").is_some() || json.get("lineage").is_some() {
        "a Terraform state"
    } else {
        "other JSON"
    }
}

//! Validates the output of `terraform show -json`, and lists its instances.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::{Value, json};
use tidegate_base::AccountId;
use tidegate_policy_analysis::review::{Placeholders, UNKNOWN_ACCOUNT};

use super::config::{Config, without_keys};
use super::instance::Instance;
use super::providers;
use super::untyped::Resource;
use super::value::{self, Json, collect_marked};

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
    pub(super) instances: BTreeMap<String, Instance>,
    pub(super) config: Config,
    /// The paths of the attributes that changes depend on, by the address of their block.
    pub(super) referenced: BTreeMap<String, Vec<Value>>,
    pub(super) placeholders: Placeholders,
    pub(super) sensitive: BTreeSet<String>,
    pub(super) assumptions: BTreeSet<String>,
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
        let variables = json.at("variables").fields();
        let mut plan = Self {
            instances: BTreeMap::new(),
            config: Config {
                root: json.at("configuration").at("root_module").clone(),
                providers: json.at("configuration").at("provider_config").clone(),
                variables: variables.map(|(name, v)| (name, v.at("value").clone())).collect(),
            },
            referenced: BTreeMap::new(),
            placeholders: Placeholders::default(),
            sensitive: BTreeSet::new(),
            assumptions: BTreeSet::new(),
        };
        let changes = json.at("resource_changes").items();
        for entry in changes {
            plan.add(entry, entry.at("change"), account)?;
        }
        // Data sources that were read, and resources outside of `-target`, are only in the state.
        let moved: BTreeSet<_> = changes.iter().map(|c| c.at("previous_address").text()).collect();
        let mut modules = vec![json.at("prior_state").at("values").at("root_module")];
        while let Some(module) = modules.pop() {
            modules.extend(module.at("child_modules").items());
            for entry in module.at("resources").items() {
                let (address, values) = (entry.at("address").text(), entry.at("values"));
                collect_marked(values, entry.at("sensitive_values"), &mut plan.sensitive);
                let is_listed = plan.instances.contains_key(address) || moved.contains(address);
                if !is_listed && entry.at("deposed_key").is_null() {
                    let change = json!({"actions": ["no-op"], "before": values, "after": values});
                    plan.add(entry, &change, account)?;
                }
            }
        }
        for entry in json.at("relevant_attributes").items() {
            let block = without_keys(entry.at("resource").text());
            plan.referenced.entry(block).or_default().push(entry.at("attribute").clone());
        }
        plan.collect_sensitive(&json);
        let merged = providers::locate(&mut plan.instances, &plan.config, &mut plan.placeholders);
        plan.assumptions.extend(merged);
        if *json.at("complete") == false {
            let partial = "only this partial plan is applied; it omits changes, as with `-target`";
            plan.assumptions.insert(partial.into());
        }
        Ok(plan)
    }

    fn add(&mut self, entry: &Value, change: &Value, account: AccountId) -> Result<(), PlanError> {
        let (old, new) = (change.at("before").clone(), value::after(change));
        let mut address = entry.at("address").text().to_owned();
        let block = self.config.block(&address).clone();
        if let Some(key) = entry.at("deposed").as_str() {
            address = format!("{address} (deposed {key})");
        }
        let (before, after, is_replaced) = match change.at("actions").strings().as_slice() {
            ["create" | "read"] => (None, Some(new), false),
            ["no-op"] if old.is_null() && new.is_null() => return Ok(()),
            ["no-op" | "update"] => (Some(old), Some(new), false),
            ["delete"] => (Some(old), None, false),
            ["forget"] => (Some(old.clone()), Some(old), false),
            ["delete", "create"] | ["create", "delete"] => (Some(old), Some(new), true),
            ["forget", "create"] | ["create", "forget"] => {
                let kept =
                    json!({"address": address, "type": entry.at("type"), "deposed": "object"});
                self.add(&kept, &json!({"actions": ["forget"], "before": old}), account)?;
                (None, Some(new), false)
            }
            _ => return Err(PlanError::Unsupported("an unknown action")),
        };
        let kind = entry.at("type").text().to_owned();
        let is_valid = !kind.is_empty() && before.iter().chain(&after).all(Value::is_object);
        if !is_valid || self.instances.contains_key(&address) {
            return Err(PlanError::NotAPlan("a malformed resource change"));
        }
        let unknown = after.iter().flat_map(Json::fields).filter(|(_, value)| value.has_unknown());
        let deferred = unknown.map(|(name, _)| name.clone()).collect();
        let expressions = block.at("expressions").fields();
        let set = expressions.filter(|(_, e)| e.get("constant_value") != Some(&Value::Null));
        let resource = Resource {
            address: address.clone(),
            kind,
            is_data: entry.at("mode") == "data",
            is_replaced,
            is_created_first: change.at("actions").strings() == ["create", "delete"],
            account,
            partition: "aws".into(),
            region: String::new(),
            before,
            after,
            configured: set.map(|(name, _)| name.clone()).collect(),
        };
        let marks = vec![change.at("after_sensitive").clone()];
        let instance = Instance { resource, block, marks, deferred, second: Value::Null };
        self.instances.insert(address, instance);
        Ok(())
    }

    fn collect_sensitive(&mut self, json: &Value) {
        let found = &mut self.sensitive;
        let entries = ["resource_changes", "resource_drift"].map(|key| json.at(key).items());
        let changes = entries.into_iter().flatten().map(|entry| entry.at("change"));
        for change in changes.chain(json.at("output_changes").fields().map(|(_, change)| change)) {
            collect_marked(change.at("before"), change.at("before_sensitive"), found);
            collect_marked(change.at("after"), change.at("after_sensitive"), found);
        }
        for (_, output) in json.at("prior_state").at("values").at("outputs").fields() {
            collect_marked(output.at("value"), output.at("sensitive"), found);
        }
        for value in self.config.sensitive(&[]) {
            collect_marked(value, &Value::Bool(true), found);
        }
    }
}

fn validate(text: &str) -> Result<Value, PlanError> {
    let json: Value = serde_json::from_str(text).unwrap_or_default();
    let version = json.at("format_version").text();
    let has_changes = match json.at("resource_changes") {
        Value::Null => json.at("planned_values").is_object(),
        changes => changes.is_array(),
    };
    if *json.at("errored") == true {
        Err(PlanError::Errored)
    } else if version.is_empty() || !has_changes {
        Err(PlanError::NotAPlan(match &json {
            _ if text.starts_with("PK") => "a binary plan",
            _ if text.contains("\"@level\"") => "the log of `terraform plan -json`",
            Value::Null => "invalid JSON",
            _ if json.get("values").or(json.get("lineage")).is_some() => "a Terraform state",
            _ => "other JSON",
        }))
    } else if !matches!(version.split('.').next(), Some("0" | "1")) {
        Err(PlanError::Unsupported("a newer format version"))
    } else if !json.at("deferred_changes").items().is_empty() {
        Err(PlanError::Unsupported("deferred changes"))
    } else if value::has_placeholder(&json) {
        Err(PlanError::Reserved)
    } else {
        Ok(json)
    }
}

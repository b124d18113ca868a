//! Policy statements in a canonical form.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_policy::{
    ActionBlock, PolicyDocument, PrincipalBlock, ResourceBlock, Statement, StatementEffect,
    Version, wildcard_matches,
};

use crate::escalation::services::is_federated;

type Names = BTreeSet<String>;
pub(crate) type Rules = BTreeSet<Rule>;

/// A statement with sorted elements and no `Sid`. It is serialized as in a policy of 2012-10-17.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Rule {
    effect: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    principal: BTreeMap<String, Names>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    not_principal: BTreeMap<String, Names>,
    #[serde(skip_serializing_if = "Names::is_empty")]
    pub(crate) action: Names,
    #[serde(skip_serializing_if = "Names::is_empty")]
    pub(crate) not_action: Names,
    #[serde(skip_serializing_if = "Names::is_empty")]
    resource: Names,
    #[serde(skip_serializing_if = "Names::is_empty")]
    not_resource: Names,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    condition: BTreeMap<String, BTreeMap<String, Names>>,
}

impl Rule {
    pub(crate) fn new(statement: &Statement, version: Version) -> Self {
        // The older version has no variables.
        let start = if version == Version::V2012 { "${" } else { "${$}{" };
        let names = |list: &[Box<str>]| list.iter().map(|s| s.replace("${", start)).collect();
        let effect = if statement.effect == StatementEffect::Allow { "Allow" } else { "Deny" };
        let mut rule = Self { effect: effect.to_owned(), ..Self::default() };
        let principals = match statement.principals {
            PrincipalBlock::NotPrincipal(_) => &mut rule.not_principal,
            _ => &mut rule.principal,
        };
        for (kind, name) in statement.principals.listed() {
            principals.entry(kind.replace('*', "AWS")).or_default().insert(name.to_string());
        }
        match &statement.actions {
            ActionBlock::Action(list) => rule.action = names(list),
            ActionBlock::NotAction(list) => rule.not_action = names(list),
        }
        match &statement.resources {
            ResourceBlock::NotResource(list) => rule.not_resource = names(list),
            other => rule.resource = names(other.listed()),
        }
        for entry in &statement.conditions {
            let keys = rule.condition.entry(entry.operator.to_string()).or_default();
            if keys.insert(entry.key.to_string(), names(&entry.values)).is_some() {
                // This form cannot hold both tests. No proof uses a statement that is invalid.
                rule.effect = format!("{effect} with a repeated condition");
            }
        }
        rule
    }

    /// Converts each statement of a policy.
    pub(crate) fn all_of(document: &PolicyDocument) -> Vec<Self> {
        let statements = document.statements().iter();
        statements.map(|statement| Self::new(statement, document.version())).collect()
    }

    pub(crate) fn allow_all() -> Self {
        let all = || Names::from(["*".to_owned()]);
        Self { effect: "Allow".to_owned(), action: all(), resource: all(), ..Self::default() }
    }

    pub(crate) fn is_allow(&self) -> bool {
        self.effect == "Allow"
    }

    /// Returns `true` if the statement applies to a lowercase action.
    pub(crate) fn covers(&self, action: &str) -> bool {
        let mut patterns = self.action.iter().chain(&self.not_action);
        let is_listed =
            patterns.any(|pattern| wildcard_matches(&pattern.to_ascii_lowercase(), action));
        if self.action.is_empty() { !is_listed } else { is_listed }
    }

    /// Iterates over the principals of a trust statement, with `*` for `NotPrincipal`.
    pub(crate) fn principals(&self) -> impl Iterator<Item = &str> {
        let named = self.principal.values().flatten().map(String::as_str);
        named.chain(self.principal.is_empty().then_some("*"))
    }

    /// Iterates over the services among the principals of a trust statement.
    pub(crate) fn services(&self) -> impl Iterator<Item = &str> {
        let named = self.principal.get("Service").into_iter().flatten().map(String::as_str);
        named.chain(self.principals().filter(|name| is_federated(name)))
    }

    /// Returns patterns without variables that match at least the statement's resources.
    pub(crate) fn resource_bounds(&self) -> impl Iterator<Item = String> {
        let bounds = self.resource.iter().map(|pattern| match pattern.split_once("${") {
            Some((head, _)) => format!("{head}*"),
            None => pattern.clone(),
        });
        bounds.chain(self.resource.is_empty().then(|| "*".to_owned()))
    }

    /// Iterates over the keys of the conditions and variables.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let tests = || self.condition.values().flatten();
        let texts = tests().flat_map(|test| test.1).chain(&self.resource).chain(&self.not_resource);
        let variables = texts.flat_map(|text| text.split("${").skip(1));
        let variables = variables.filter_map(|rest| rest.split([',', '}']).next()).map(str::trim);
        variables.chain(tests().map(|(key, _)| key.as_str()))
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        serde_json::json!(self)
    }

    /// Removes the actions or the resources of a statement that differs only in that element,
    /// unless none would remain.
    pub(crate) fn without(self, other: &Self) -> Self {
        let action = &self.action - &other.action;
        let resource = &self.resource - &other.resource;
        let aligned =
            Self { action: other.action.clone(), resource: other.resource.clone(), ..self.clone() };
        match (action.is_empty(), resource.is_empty()) {
            (false, true) if aligned == *other => Self { action, ..self },
            (true, false) if aligned == *other => Self { resource, ..self },
            _ => self,
        }
    }

    /// Applies `f` to every value and condition key.
    pub(crate) fn map(&self, f: &dyn Fn(&str) -> String) -> Self {
        let names = |names: &Names| names.iter().map(|name| f(name)).collect();
        let table =
            |all: &BTreeMap<String, Names>| all.iter().map(|(k, v)| (f(k), names(v))).collect();
        Self {
            effect: self.effect.clone(),
            principal: table(&self.principal),
            not_principal: table(&self.not_principal),
            action: names(&self.action),
            not_action: names(&self.not_action),
            resource: names(&self.resource),
            not_resource: names(&self.not_resource),
            condition: self.condition.iter().map(|(op, keys)| (op.clone(), table(keys))).collect(),
        }
    }

    /// Describes each condition.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = String> {
        self.condition.iter().flat_map(|(operator, keys)| {
            keys.iter().map(move |(key, values)| format!("{key} {operator} {}", join(values)))
        })
    }
}

fn join<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    names.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.effect)?;
        let parts = [
            ("", join(&self.action)),
            ("all but ", join(&self.not_action)),
            ("on ", join(&self.resource)),
            ("on all but ", join(&self.not_resource)),
            ("for ", join(self.principal.values().flatten())),
            ("for all but ", join(self.not_principal.values().flatten())),
            ("if ", self.conditions().collect::<Vec<_>>().join(" and ")),
        ];
        let mut present = parts.iter().filter(|(_, text)| !text.is_empty());
        present.try_for_each(|(label, text)| write!(f, " {label}{text}"))
    }
}

/// Joins the statements that differ only in `Action`.
pub(crate) fn merge(rules: impl IntoIterator<Item = Rule>) -> Rules {
    let mut merged = BTreeMap::<Rule, Names>::new();
    for mut rule in rules {
        let actions = core::mem::take(&mut rule.action);
        merged.entry(rule).or_default().extend(actions);
    }
    merged.into_iter().map(|(rule, action)| Rule { action, ..rule }).collect()
}

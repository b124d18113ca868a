//! Shows a policy as a summary by service, followed by its text.
//!
//! The summary restates the statements, and never subtracts a deny from an allow. It always shows
//! the action patterns as written, because they can match actions that the catalog lacks.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use tidegate_policy::{
    ActionBlock, ConditionEntry, PolicyDocument, PolicyKind, PrincipalBlock, PrincipalPair,
    ResourceBlock, Statement, StatementEffect,
    catalog::{AccessLevel, Catalog, Service},
    resource_control,
};

use crate::{code, conditions, context::PageContext, html::Html};

/// Maximum number of rows. AWS's `ReadOnlyAccess` has about 300.
const ROWS_MAX: usize = 500;
/// Maximum number of values in a cell.
const VALUES_MAX: usize = 4;
/// Maximum length of a value.
const VALUE_CHARS_MAX: usize = 200;
/// Maximum number of comparisons of a pattern with an action. A long pattern counts several times.
const COMPARISONS_MAX: usize = 400_000;

/// Renders a stored policy: its summary, and its text with line numbers.
pub(crate) fn document(ctx: &PageContext<'_>, json: &str, kind: PolicyKind) -> Html {
    let listing = code::listing(&code::indent_if_minified(json), |_| false);
    [summary(ctx, json, kind), listing].into_iter().collect()
}

/// Renders a policy's summary, or nothing if `json` is empty.
pub(crate) fn summary(ctx: &PageContext<'_>, json: &str, kind: PolicyKind) -> Html {
    if json.is_empty() {
        return Html::default();
    }
    // An organization's policies apply to other accounts, which define their own services.
    let has_definitions = !matches!(kind, PolicyKind::ServiceControl | PolicyKind::ResourceControl)
        && ctx.is_allowed("tidegate:ListServiceDefinitions", "*");
    if has_definitions {
        Html::render(&Summary::new(&Catalog::new(&ctx.viewer.services), json, kind))
    } else {
        Html::render(&Summary::new(Catalog::built_in(), json, kind))
    }
}

#[derive(Template)]
#[template(path = "parts/policy_summary.html")]
struct Summary {
    kind: PolicyKind,
    /// Empty if the policy is not valid.
    rows: Vec<SummaryRow>,
    /// The number of rows beyond [`ROWS_MAX`].
    omitted: usize,
}

/// The statements that have the same effect, principals, resources and conditions, for one service.
struct SummaryRow {
    is_deny: bool,
    service: String,
    actions: Cell,
    principals: Cell,
    resources: Cell,
    conditions: Cell,
}

/// A description, followed by values from the policy.
#[derive(Default)]
struct Cell {
    text: String,
    values: Vec<String>,
    /// The number of values beyond [`VALUES_MAX`].
    omitted: usize,
}

impl Cell {
    /// Creates a cell. Values with wildcards come first, so that they are the last to be omitted.
    fn new<'a>(text: &str, values: impl IntoIterator<Item = &'a str>) -> Self {
        let mut values: Vec<&str> = values.into_iter().collect();
        values.sort_by_key(|value| !value.contains(['*', '?']));
        Self {
            text: text.to_owned(),
            omitted: values.len().saturating_sub(VALUES_MAX),
            values: values.into_iter().take(VALUES_MAX).map(clip).collect(),
        }
    }

    fn plain(text: &str) -> Self {
        Self { text: text.to_owned(), ..Self::default() }
    }
}

fn clip(value: &str) -> String {
    let mut chars = value.chars();
    let head: String = chars.by_ref().take(VALUE_CHARS_MAX).collect();
    if chars.next().is_some() { head + "… (truncated)" } else { head }
}

/// The actions that a row is about, in the order of the rows.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// Patterns with a wildcard in the service prefix.
    AnyService,
    /// The `NotAction` of the statement with this index. Two such lists cannot be merged.
    AllExcept(usize),
    /// The patterns with this lowercase prefix.
    Service(String),
}

impl Subject {
    fn of(pattern: &str) -> Self {
        match pattern.split_once(':') {
            Some((prefix, _)) if !prefix.contains(['*', '?']) => {
                Self::Service(prefix.to_ascii_lowercase())
            }
            _ => Self::AnyService,
        }
    }
}

impl Summary {
    fn new(catalog: &Catalog<'_>, json: &str, kind: PolicyKind) -> Self {
        let document = PolicyDocument::parse(json, kind).ok();
        let statements = document.as_ref().map_or_default(PolicyDocument::statements);
        let mut groups: BTreeMap<(bool, Subject, usize), BTreeSet<&str>> = BTreeMap::new();
        for (index, statement) in statements.iter().enumerate() {
            let is_allow = statement.effect == StatementEffect::Allow;
            let first = statements.iter().position(|other| has_same_scope(other, statement));
            for pattern in statement.actions.listed() {
                let subject = match statement.actions {
                    ActionBlock::Action(_) => Subject::of(pattern),
                    ActionBlock::NotAction(_) => Subject::AllExcept(index),
                };
                let key = (is_allow, subject, first.unwrap_or(index));
                groups.entry(key).or_default().insert(pattern);
            }
            if matches!(&statement.actions, ActionBlock::NotAction(list) if list.is_empty()) {
                groups.insert((is_allow, Subject::AnyService, index), BTreeSet::from(["*"]));
            }
        }
        let (mut rows, mut budget) = (Vec::new(), COMPARISONS_MAX);
        for ((is_allow, subject, index), patterns) in groups.iter().take(ROWS_MAX) {
            let Some(statement) = statements.get(*index) else { continue };
            let (service, mut access) = describe(catalog, subject, patterns, &mut budget);
            // "Limited: write" would be a misleading description of `sts:AssumeRole`.
            if kind == PolicyKind::Trust && matches!(subject, Subject::Service(_)) {
                access.clear();
            }
            if kind == PolicyKind::ResourceControl && !is_allow {
                let is_ignored =
                    |text: &&str| resource_control::supported_patterns(text).is_empty();
                if patterns.iter().all(is_ignored) {
                    "No effect: RCPs do not apply to these actions".clone_into(&mut access);
                }
            }
            rows.push(SummaryRow {
                is_deny: !is_allow,
                service,
                actions: Cell::new(&access, patterns.iter().copied()),
                principals: principals(&statement.principals),
                resources: resources(&statement.resources),
                conditions: condition_cell(&statement.conditions),
            });
        }
        Self { kind, rows, omitted: groups.len().saturating_sub(ROWS_MAX) }
    }

    fn has_resources(&self) -> bool {
        self.kind != PolicyKind::Trust
    }

    fn note(&self) -> &'static str {
        match self.kind {
            PolicyKind::ServiceControl => "An SCP limits access. Its Allow grants nothing.",
            PolicyKind::ResourceControl => {
                "An RCP limits access, and only to the services and actions that support RCPs."
            }
            _ => "This policy only. A Deny overrides an Allow wherever both apply.",
        }
    }
}

fn has_same_scope(a: &Statement, b: &Statement) -> bool {
    a.effect == b.effect
        && a.resources == b.resources
        && a.principals == b.principals
        && a.conditions == b.conditions
}

/// Returns the name of the service, and a description of the actions.
fn describe(
    catalog: &Catalog<'_>,
    subject: &Subject,
    patterns: &BTreeSet<&str>,
    budget: &mut usize,
) -> (String, String) {
    let is_all = |name: &str| name.bytes().all(|byte| byte == b'*');
    let has_all_names = patterns.iter().any(|p| p.split_once(':').is_some_and(|p| is_all(p.1)));
    let (service, access) = match subject {
        Subject::AllExcept(_) => ("All services", "All actions except"),
        Subject::AnyService if patterns.iter().any(|text| text.split(':').all(is_all)) => {
            ("All services", "All actions")
        }
        Subject::AnyService => ("Any matching service", "All actions that match"),
        Subject::Service(prefix) => {
            let service = catalog.service(prefix);
            let name = service.map_or_else(|| clip(prefix), |service| clip(service.name));
            let access = match service {
                _ if has_all_names => "All actions".to_owned(),
                Some(service) => access_levels(catalog, service, patterns, budget),
                None => "Access levels unknown: the service is not in the catalog".to_owned(),
            };
            return (name, access);
        }
    };
    (service.to_owned(), access.to_owned())
}

/// Says for each access level whether `patterns` match all of its actions, or only some.
fn access_levels(
    catalog: &Catalog<'_>,
    service: &Service<'_>,
    patterns: &BTreeSet<&str>,
    budget: &mut usize,
) -> String {
    let wildcards = patterns.iter().filter(|pattern| pattern.contains(['*', '?']));
    let passes: usize = wildcards.map(|pattern| 1 + pattern.len() / 32).sum();
    let Some(rest) = budget.checked_sub((passes + 1) * service.actions().len()) else {
        return "Access levels unknown: the policy has too many wildcards".to_owned();
    };
    *budget = rest;
    let (mut matched, mut has_unknown) = (BTreeSet::new(), false);
    for pattern in patterns {
        let actions = catalog.expand(pattern);
        has_unknown |= actions.is_empty();
        matched.extend(actions.into_iter().map(|action| (action.access_level, action.name)));
    }
    let (mut full, mut limited) = (Vec::new(), Vec::new());
    for level in matched.iter().map(|(level, _)| *level).collect::<BTreeSet<AccessLevel>>() {
        let mut actions = service.actions().iter().filter(|action| action.access_level == level);
        let is_full = actions.all(|action| matched.contains(&(level, action.name)));
        let list = if is_full { &mut full } else { &mut limited };
        list.push(level.to_string());
    }
    let levels = [("Full", full), ("Limited", limited)].into_iter().filter(|l| !l.1.is_empty());
    let mut parts: Vec<_> = levels.map(|(name, l)| format!("{name}: {}", l.join(", "))).collect();
    parts.extend(has_unknown.then(|| "Includes actions that are not in the catalog".to_owned()));
    parts.join(". ")
}

fn principals(block: &PrincipalBlock) -> Cell {
    let names = || block.listed().iter().map(principal_name);
    match block {
        PrincipalBlock::NotPrincipal(_) => Cell::new("Anyone except", names()),
        _ if names().any(|name| name == "*") => Cell::plain("Anyone"),
        _ => Cell::new("", names()),
    }
}

/// Only the wildcard of an `AWS` principal stands for anyone.
fn principal_name((kind, name): &PrincipalPair) -> &str {
    match (&**kind, &**name) {
        ("Service", "*") => "* (services only)",
        ("Federated", "*") => "* (identity providers only)",
        (_, name) => name,
    }
}

fn resources(block: &ResourceBlock) -> Cell {
    let arns = || block.listed().iter().map(|arn| &**arn);
    match block {
        ResourceBlock::None => Cell::plain("This resource"),
        ResourceBlock::NotResource(_) => Cell::new("All resources except", arns()),
        ResourceBlock::Resource(_) if arns().any(|arn| arn == "*") => Cell::plain("All resources"),
        ResourceBlock::Resource(_) => Cell::new("", arns()),
    }
}

fn condition_cell(entries: &[ConditionEntry]) -> Cell {
    let shown = entries.iter().take(VALUES_MAX);
    Cell {
        text: if entries.is_empty() { "None" } else { "" }.to_owned(),
        values: shown.map(|entry| clip(&conditions::describe_entry(entry, true))).collect(),
        omitted: entries.len().saturating_sub(VALUES_MAX),
    }
}

#[cfg(test)]
mod tests;

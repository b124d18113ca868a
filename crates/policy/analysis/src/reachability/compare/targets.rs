//! Partitions actions and resources into cells and picks realistic representatives.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    glob::Glob,
    reachability::{
        cells::{CellFilter, Cells, Matcher, Signature, cells, is_action_char, signature},
        dimension::{example, instances, template_dimensions},
        known::PartialRequest,
        witness::BaseRequest,
    },
};
use tidegate_policy::{
    Action,
    catalog::{Catalog, CatalogAction, ResourceType, Service},
    internals::CompiledStatement,
};

/// A class of actions that no policy distinguishes.
#[derive(Clone, Debug)]
pub(crate) struct ActionCell<'c> {
    /// The representative, taken from the catalog if possible.
    pub(crate) action: Action,
    /// All catalog actions in the cell.
    pub(crate) catalog_actions: Vec<&'c CatalogAction<'c>>,
}

impl ActionCell<'_> {
    /// Restricts the cell to one service. Returns `None` if nothing remains.
    pub(crate) fn restrict_to_service(mut self, service: &str) -> Option<Self> {
        self.catalog_actions.retain(|action| action.service == service);
        match self.catalog_actions.first() {
            Some(first) => Some(Self { action: Action::parse(&first.to_string()).ok()?, ..self }),
            None => (self.action.service() == service).then_some(self),
        }
    }

    /// Returns the cell's catalog actions that apply to `resource`, if given. Falls back to the
    /// representative.
    pub(crate) fn action_names(&self, resource: Option<&TypedResource>) -> Vec<String> {
        let fits = |action: &&&CatalogAction| resource.is_none_or(|typed| typed.supports(action));
        let known: Vec<String> =
            self.catalog_actions.iter().filter(fits).map(ToString::to_string).collect();
        if known.is_empty() { vec![self.action.to_string()] } else { known }
    }
}

/// Returns the distinct action patterns of `statements`.
fn action_patterns<'a>(
    statements: impl IntoIterator<Item = &'a CompiledStatement>,
) -> BTreeSet<&'a str> {
    let statements = statements.into_iter();
    statements
        .flat_map(|s| s.actions.patterns.iter().map(|p| &**p).chain(s.exempt_action))
        .collect()
}

/// Returns the action cells, and `true` if they are complete.
pub(crate) fn action_cells<'a, 'c>(
    catalog: &'c Catalog<'c>,
    statements: impl IntoIterator<Item = &'a CompiledStatement>,
    should_continue: &dyn Fn() -> bool,
) -> (Vec<ActionCell<'c>>, bool) {
    let patterns = action_patterns(statements);
    let listed: Vec<&str> = patterns.iter().copied().filter(|pattern| *pattern != "*").collect();
    let mut covered: BTreeMap<(&str, &str), Signature> = BTreeMap::new();
    for (index, pattern) in listed.iter().enumerate() {
        for action in catalog.expand(pattern) {
            covered.entry((action.service, action.name)).or_default().push(index);
        }
    }
    let mut known: BTreeMap<Signature, Vec<&'c CatalogAction<'c>>> = BTreeMap::new();
    for action in catalog.services().flat_map(Service::actions) {
        let cell_signature = covered.remove(&(action.service, action.name)).unwrap_or_default();
        known.entry(cell_signature).or_default().push(action);
    }
    let matchers: Vec<Matcher> =
        listed.iter().map(|pattern| Matcher::glob(&Glob::new(pattern))).collect();
    let seeds = known.values().filter_map(|actions| actions.first());
    let seeds: Vec<String> = seeds.map(|action| action.to_string().to_ascii_lowercase()).collect();
    let any = Matcher::any_action();
    let Cells { texts, complete, .. } = cells(
        &matchers,
        seeds,
        CellFilter { must_match: Some(&any), allows_char: is_action_char },
        should_continue,
    );
    let cell = |text: String| {
        let known = known.remove(&signature(&matchers, &text)).unwrap_or_default();
        let name = known.first().map_or(text, ToString::to_string);
        Some(ActionCell { action: Action::parse(&name).ok()?, catalog_actions: known })
    };
    (texts.into_iter().filter_map(cell).collect(), complete)
}

/// A resource and the catalog types that it can have.
#[derive(Clone, Debug)]
pub(crate) struct TypedResource<'c> {
    pub(crate) text: String,
    types: Vec<&'c ResourceType<'c>>,
}

impl<'c> TypedResource<'c> {
    pub(crate) fn new(catalog: &'c Catalog<'c>, text: String) -> Self {
        let types = if text == "*" { Vec::new() } else { catalog.resource_types_of(&text) };
        Self { text, types }
    }

    /// Returns `true` if `action` applies to this resource.
    pub(crate) fn supports(&self, action: &CatalogAction) -> bool {
        if self.text == "*" {
            return action.resource_types.is_empty();
        }
        self.types.iter().any(|resource_type| action.supports_resource_type(resource_type))
    }
}

/// Examples of a class of resources that no policy distinguishes, most readable first.
pub(crate) type ResourceCell<'c> = Vec<TypedResource<'c>>;

/// Returns the resource cells for one caller, and `true` if they are complete.
pub(crate) fn resource_cells<'a, 'c>(
    catalog: &'c Catalog<'c>,
    statements: impl IntoIterator<Item = &'a CompiledStatement>,
    types: &[&ResourceType<'_>],
    known: PartialRequest<'_>,
    base: &BaseRequest,
    should_continue: &dyn Fn() -> bool,
) -> (Vec<ResourceCell<'c>>, bool) {
    let elements = statements.into_iter().filter_map(|s| s.resources.as_ref());
    let mut globs = BTreeSet::new();
    let mut exact = true;
    for template in elements.flat_map(|element| element.patterns.iter()) {
        let is_open = !template_dimensions(template, base, known.open).is_empty();
        exact &= !is_open;
        globs.extend(instances(template, known, is_open));
    }
    let matchers: Vec<Matcher> = globs.iter().map(Matcher::glob).collect();
    let any = Matcher::any_arn(true);
    let account = base.resource_account.or(base.principal.account);
    let account = account.map_or_default(|a| a.to_string());
    let mut seeds: Vec<String> = types.iter().map(|t| fill_placeholders(t.arn, &account)).collect();
    seeds.extend(globs.iter().map(example));
    let mut groups: BTreeMap<Signature, Vec<String>> = BTreeMap::new();
    let star = core::iter::once("*".to_owned());
    for text in star.chain(seeds.into_iter().filter(|text| any.matches(text))) {
        let group = groups.entry(signature(&matchers, &text)).or_default();
        if !group.contains(&text) {
            group.push(text);
        }
    }
    let firsts: Vec<String> = groups.values().filter_map(|texts| texts.first()).cloned().collect();
    let is_policy_char = |c: char| (' '..='\u{ff}').contains(&c);
    let found = cells(
        &matchers,
        firsts,
        CellFilter { must_match: Some(&any), allows_char: is_policy_char },
        should_continue,
    );
    for text in found.texts {
        let group = groups.entry(signature(&matchers, &text)).or_default();
        if group.is_empty() {
            group.push(text);
        }
    }
    let typed = |texts: Vec<String>| {
        texts.into_iter().map(|text| TypedResource::new(catalog, text)).collect()
    };
    (groups.into_values().map(typed).collect(), found.complete && exact)
}

/// Replaces the placeholders in a catalog ARN template with sample values.
fn fill_placeholders(arn: &str, account: &str) -> String {
    let mut text = String::with_capacity(arn.len());
    let mut rest = arn;
    while let Some((before, tail)) = rest.split_once("${") {
        let Some((name, after)) = tail.split_once('}') else { break };
        text.push_str(before);
        text.push_str(match name {
            "Partition" => "aws",
            "Region" => "eu-west-1",
            name if name.starts_with("Account") => account,
            _ => "x",
        });
        rest = after;
    }
    text.push_str(rest);
    text
}

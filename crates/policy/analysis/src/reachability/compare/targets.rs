//! Partitions actions and resources into cells and picks realistic representatives.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    glob::Glob,
    reachability::{
        cells::{
            CellFilter, Cells, Matcher, Signature, cells, is_action_char, is_policy_char, signature,
        },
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

/// Maximum services whose resource types are considered. Policies with more are effectively global.
const SERVICES_MAX: usize = 40;
/// The number of a cell's actions that are tried against every resource of another cell.
const TRIED_ACTIONS_MAX: usize = 64;
/// The number of a cell's resources that are tried against every action of another cell.
const TRIED_RESOURCES_MAX: usize = 4;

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
        let mut names = Vec::new();
        for action in &self.catalog_actions {
            if resource.is_none_or(|resource| resource.supports(action)) {
                names.push(action.to_string());
            }
        }
        if names.is_empty() { vec![self.action.to_string()] } else { names }
    }
}

/// Returns the distinct action patterns of `statements` that do not match every action.
fn action_patterns<'a>(
    statements: impl IntoIterator<Item = &'a CompiledStatement>,
) -> Vec<&'a str> {
    let mut patterns = BTreeSet::new();
    for statement in statements {
        patterns.extend(statement.actions.patterns.iter().map(|pattern| &**pattern));
        patterns.extend(statement.exempt_action);
    }
    patterns.remove("*");
    patterns.into_iter().collect()
}

/// Groups all catalog actions by the patterns that match them.
fn group_catalog_actions<'c>(
    catalog: &'c Catalog<'c>,
    patterns: &[&str],
) -> BTreeMap<Signature, Vec<&'c CatalogAction<'c>>> {
    // The signatures of the matched actions, by service and name.
    let mut signatures: BTreeMap<&str, BTreeMap<&str, Signature>> = BTreeMap::new();
    for (index, pattern) in patterns.iter().enumerate() {
        for action in catalog.expand(pattern) {
            let by_name = signatures.entry(action.service).or_default();
            by_name.entry(action.name).or_default().push(index);
        }
    }

    let mut groups: BTreeMap<Signature, Vec<_>> = BTreeMap::new();
    for service in catalog.services() {
        // No pattern mentions most services.
        let Some(mut by_name) = signatures.remove(service.prefix) else {
            groups.entry(Signature::new()).or_default().extend(service.actions());
            continue;
        };
        for action in service.actions() {
            groups.entry(by_name.remove(action.name).unwrap_or_default()).or_default().push(action);
        }
    }
    groups
}

/// Returns the action cells, and `true` if they are complete.
pub(crate) fn action_cells<'a, 'c>(
    catalog: &'c Catalog<'c>,
    statements: impl IntoIterator<Item = &'a CompiledStatement>,
    should_continue: &dyn Fn() -> bool,
) -> (Vec<ActionCell<'c>>, bool) {
    let patterns = action_patterns(statements);
    let mut groups = group_catalog_actions(catalog, &patterns);

    // The search also finds the cells that have no action in the catalog.
    let matchers: Vec<Matcher> =
        patterns.iter().map(|pattern| Matcher::glob(&Glob::new(pattern))).collect();
    let seeds = groups.values().filter_map(|actions| actions.first());
    let seeds: Vec<String> = seeds.map(|action| action.to_string().to_ascii_lowercase()).collect();
    let any_action = Matcher::any_action();
    let filter = CellFilter { must_match: Some(&any_action), allows_char: is_action_char };
    let Cells { texts, complete, .. } = cells(&matchers, seeds, filter, should_continue);

    let mut action_cells = Vec::new();
    for text in texts {
        let catalog_actions = groups.remove(&signature(&matchers, &text)).unwrap_or_default();
        let name = catalog_actions.first().map_or(text, ToString::to_string);
        if let Ok(action) = Action::parse(&name) {
            action_cells.push(ActionCell { action, catalog_actions });
        }
    }
    (action_cells, complete)
}

/// Returns the resource types of the services of `actions`.
pub(crate) fn resource_types_for<'c>(
    catalog: &'c Catalog<'c>,
    actions: &[ActionCell<'_>],
) -> Vec<&'c ResourceType<'c>> {
    let prefixes: BTreeSet<&str> = actions.iter().map(|cell| cell.action.service()).collect();
    let prefixes = prefixes.into_iter().take(SERVICES_MAX);
    prefixes
        .filter_map(|prefix| catalog.service(prefix))
        .flat_map(Service::resource_types)
        .collect()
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
    let elements = statements.into_iter().filter_map(|statement| statement.resources.as_ref());
    let mut globs = BTreeSet::new();
    let mut has_open_variables = false;
    for template in elements.flat_map(|element| element.patterns.iter()) {
        has_open_variables |= !template_dimensions(template, base, known.open).is_empty();
        globs.extend(instances(template, known, base));
    }
    let matchers: Vec<Matcher> = globs.iter().map(Matcher::glob).collect();

    // Realistic examples come from the catalog's ARN formats and from the patterns themselves.
    let any_arn = Matcher::well_formed_arn();
    let account = base.resource_account.or(base.principal.account);
    let account = account.map_or_default(|account| account.to_string());
    let formats = types.iter().map(|resource_type| fill_placeholders(resource_type.arn, &account));
    let seeds = formats.chain(globs.iter().map(example)).filter(|text| any_arn.matches(text));
    let mut groups: BTreeMap<Signature, Vec<String>> = BTreeMap::new();
    for text in ["*".to_owned()].into_iter().chain(seeds) {
        let group = groups.entry(signature(&matchers, &text)).or_default();
        if !group.contains(&text) {
            group.push(text);
        }
    }

    // The search finds the cells that have no such example.
    let seeds: Vec<String> = groups.values().filter_map(|texts| texts.first()).cloned().collect();
    let filter = CellFilter { must_match: Some(&any_arn), allows_char: is_policy_char };
    let found = cells(&matchers, seeds, filter, should_continue);
    for text in found.texts {
        groups.entry(signature(&matchers, &text)).or_insert_with(|| vec![text]);
    }

    let mut resource_cells = Vec::new();
    for texts in groups.into_values() {
        resource_cells
            .push(texts.into_iter().map(|text| TypedResource::new(catalog, text)).collect());
    }
    (resource_cells, found.complete && !has_open_variables)
}

/// An action and a resource that represent a pair of cells.
pub(crate) struct Representatives<'a> {
    pub(crate) action: Action,
    pub(crate) resource: &'a TypedResource<'a>,
    /// True if the action applies to the resource's type.
    pub(crate) is_applicable: bool,
}

/// Picks an action and a resource from their cells, preferring an action that applies to the
/// resource.
pub(crate) fn pick_representatives<'a>(
    actions: &ActionCell<'a>,
    resources: &'a ResourceCell<'a>,
) -> Option<Representatives<'a>> {
    let applicable = |action: &CatalogAction<'_>, resource| {
        let action = Action::parse(&action.to_string()).ok()?;
        Some(Representatives { action, resource, is_applicable: true })
    };
    let mut shortest_first: Vec<&TypedResource> = resources.iter().collect();
    shortest_first.sort_by_key(|resource| resource.text.len());

    for action in actions.catalog_actions.iter().take(TRIED_ACTIONS_MAX) {
        if let Some(resource) = shortest_first.iter().find(|resource| resource.supports(action)) {
            return applicable(action, *resource);
        }
    }
    for resource in shortest_first.into_iter().take(TRIED_RESOURCES_MAX) {
        if let Some(action) =
            actions.catalog_actions.iter().find(|action| resource.supports(action))
        {
            return applicable(action, resource);
        }
    }
    let resource = resources.first()?;
    Some(Representatives { action: actions.action.clone(), resource, is_applicable: false })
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

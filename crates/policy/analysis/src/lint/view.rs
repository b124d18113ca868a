//! A statement with the source spans of its values, as the lints see it.

use tidegate_policy::{
    ActionBlock, ConditionEntry, PolicyDocument, PolicyKind, ResourceBlock, Span, Statement,
    StatementEffect, Version,
    catalog::{Catalog, CatalogAction},
    internals::json::{Children, Json, Located},
};

/// A string value and its span.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpannedStr<'a> {
    pub(super) text: &'a str,
    pub(super) span: Span,
}

/// A principal's type and value.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpannedPrincipal<'a> {
    pub(super) kind: &'a str,
    pub(super) value: SpannedStr<'a>,
}

/// One operator with one key and its values.
#[derive(Clone, Debug)]
pub(super) struct SpannedCondition<'a> {
    pub(super) entry: &'a ConditionEntry,
    pub(super) key: SpannedStr<'a>,
    pub(super) values: Vec<SpannedStr<'a>>,
    /// The operator's span if this is its only key, so that a fix to the operator affects nothing
    /// else.
    pub(super) sole_operator_span: Option<Span>,
}

/// A statement prepared for linting. Each list has the values of an element or of its `Not` form.
#[derive(Clone, Debug)]
pub(super) struct StatementView<'a> {
    pub(super) catalog: &'a Catalog<'a>,
    pub(super) kind: PolicyKind,
    pub(super) version: Version,
    pub(super) statement: &'a Statement,
    pub(super) actions: Vec<SpannedStr<'a>>,
    /// The catalog actions that each action pattern matches. Empty for unknown actions.
    pub(super) expanded_actions: Vec<Vec<&'a CatalogAction<'a>>>,
    pub(super) resources: Vec<SpannedStr<'a>>,
    pub(super) principals: Vec<SpannedPrincipal<'a>>,
    pub(super) conditions: Vec<SpannedCondition<'a>>,
    located: Option<Located<'a, 'a>>,
}

impl<'a> StatementView<'a> {
    /// `located` is the JSON that the statement was parsed from.
    pub(super) fn new(
        document: &PolicyDocument,
        statement: &'a Statement,
        located: Option<Located<'a, 'a>>,
        catalog: &'a Catalog<'a>,
    ) -> Self {
        let actions = statement.actions.listed();
        let resources = statement.resources.listed();
        Self {
            catalog,
            kind: document.kind(),
            version: document.version(),
            statement,
            actions: with_spans(actions, element(located, "Action", "NotAction"), statement.span),
            expanded_actions: actions.iter().map(|action| catalog.expand(action)).collect(),
            resources: with_spans(
                resources,
                element(located, "Resource", "NotResource"),
                statement.span,
            ),
            principals: principals(statement, located),
            conditions: conditions(statement, located),
            located,
        }
    }

    pub(super) fn allows(&self) -> bool {
        self.statement.effect == StatementEffect::Allow
    }

    /// Returns the values of `Action`, or `None` if the statement uses `NotAction`.
    pub(super) fn positive_actions(&self) -> Option<&[SpannedStr<'a>]> {
        matches!(self.statement.actions, ActionBlock::Action(_)).then_some(&self.actions)
    }

    /// Returns the span of an element's key, or of the statement if the element is absent.
    pub(super) fn element_span(&self, name: &str) -> Span {
        let found = self.located.and_then(|located| member(located, name));
        found.map_or(self.statement.span, Located::key_span)
    }

    /// Returns `true` if the statement uses `Resource: *` or `NotResource`.
    pub(super) fn has_wildcard_resource(&self) -> bool {
        match &self.statement.resources {
            ResourceBlock::Resource(resources) => {
                resources.iter().any(|resource| is_star(resource))
            }
            ResourceBlock::NotResource(_) => true,
            ResourceBlock::None => false,
        }
    }
}

/// Returns `true` if the pattern consists only of `*`.
pub(super) fn is_star(pattern: &str) -> bool {
    pattern.bytes().all(|byte| byte == b'*')
}

/// Returns the JSON of each statement in a policy.
pub(super) fn statements<'d, 't>(root: Located<'d, 't>) -> Vec<Located<'d, 't>> {
    member(root, "Statement").map_or_else(Vec::new, |statement| statement.one_or_many().collect())
}

/// Returns the object's member called `name`.
pub(super) fn member<'d, 't>(object: Located<'d, 't>, name: &str) -> Option<Located<'d, 't>> {
    members(object).find(|member| member.key() == name)
}

/// Returns an object's members, or nothing for other values.
pub(super) fn members<'d, 't>(object: Located<'d, 't>) -> Children<'d, 't> {
    match object.value() {
        Json::Object => object.children(),
        _ => Children::default(),
    }
}

/// Returns the JSON of an element of a statement, or of its `Not` form.
fn element<'d, 't>(
    statement: Option<Located<'d, 't>>,
    name: &str,
    negated_name: &str,
) -> Option<Located<'d, 't>> {
    let statement = statement?;
    member(statement, name).or_else(|| member(statement, negated_name))
}

/// Pairs values with the spans of an array's items or of a single value.
fn with_spans<'a>(
    values: &'a [Box<str>],
    json: Option<Located<'_, '_>>,
    fallback: Span,
) -> Vec<SpannedStr<'a>> {
    // The parser skips `null` in lists.
    let items = json.into_iter().flat_map(Located::one_or_many);
    let spans = items.filter(|item| !matches!(item.value(), Json::Null)).map(Located::span);
    let spans = spans.chain(core::iter::repeat(fallback));
    values.iter().zip(spans).map(|(text, span)| SpannedStr { text, span }).collect()
}

/// Pairs the principals with their spans. The parser keeps the order of the JSON.
fn principals<'a>(
    statement: &'a Statement,
    located: Option<Located<'_, '_>>,
) -> Vec<SpannedPrincipal<'a>> {
    let spans: Vec<Span> = match element(located, "Principal", "NotPrincipal") {
        Some(by_type) if matches!(by_type.value(), Json::Object) => {
            by_type.children().flat_map(Located::one_or_many).map(Located::span).collect()
        }
        Some(star) => vec![star.span()],
        None => Vec::new(),
    };

    let mut principals = Vec::new();
    for (index, (kind, text)) in statement.principals.listed().iter().enumerate() {
        let span = spans.get(index).copied().unwrap_or(statement.span);
        principals.push(SpannedPrincipal { kind, value: SpannedStr { text, span } });
    }
    principals
}

/// The place of one condition in the JSON.
struct ConditionLocation<'d, 't> {
    /// The member that has the condition's key and values.
    key: Located<'d, 't>,
    sole_operator_span: Option<Span>,
}

fn condition_locations<'d, 't>(statement: Located<'d, 't>) -> Vec<ConditionLocation<'d, 't>> {
    let mut locations = Vec::new();
    for operator in member(statement, "Condition").map_or_default(members) {
        let has_one_key = members(operator).count() == 1;
        let sole_operator_span = has_one_key.then_some(operator.key_span());
        locations
            .extend(members(operator).map(|key| ConditionLocation { key, sole_operator_span }));
    }
    locations
}

/// Pairs the conditions with their spans. The parser keeps the order of the JSON.
fn conditions<'a>(
    statement: &'a Statement,
    located: Option<Located<'_, '_>>,
) -> Vec<SpannedCondition<'a>> {
    let locations = located.map_or_default(condition_locations);

    let mut conditions = Vec::new();
    for (index, entry) in statement.conditions.iter().enumerate() {
        let location = locations.get(index);
        let json = location.map(|location| location.key);
        let span = json.map_or(statement.span, Located::key_span);
        conditions.push(SpannedCondition {
            entry,
            key: SpannedStr { text: &entry.key, span },
            values: with_spans(&entry.values, json, span),
            sole_operator_span: location.and_then(|location| location.sole_operator_span),
        });
    }
    conditions
}

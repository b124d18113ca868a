//! One statement as decisions run on it: lower-cased, variables and typed values found, elements in the order of their price.

use std::sync::OnceLock;

use crate::{
    Principal, Request,
    condition::Condition,
    deliberate::{Bug, bug},
    document::{
        ActionBlock, PolicyKind, PrincipalBlock, ResourceBlock, Span, Statement, StatementEffect,
        Version,
    },
    principal_element::{Named, PrincipalElement},
    rules::Rules,
    template::Template,
    truth::Truth,
    wildcard::matches_within,
};

/// A compiled statement.
#[derive(Clone, Debug)]
pub struct CompiledStatement {
    pub(crate) sid: Option<Box<str>>,
    /// `Allow` or `Deny`.
    pub effect: StatementEffect,
    pub(crate) span: Span,
    /// Line and column of where it starts, once somebody has asked.
    pub(crate) start: OnceLock<(usize, usize)>,
    /// `None` where the policy's kind names nobody: whoever it is attached to.
    principals: Option<Box<PrincipalElement>>,
    /// The `Action` or `NotAction` patterns.
    pub actions: Element<Box<str>>,
    /// `None` where the policy's kind names no resource: whatever it is attached to.
    pub resources: Option<Element<Template>>,
    /// The same patterns under [`Rules::Strict`], if they differ.
    pub(crate) strict_resources: Option<Box<[Template]>>,
    /// The conditions, all of which must be true.
    pub conditions: Box<[Condition]>,
}

/// A list that is either what is meant (`Action`) or what is not (`NotAction`).
#[derive(Clone, Debug)]
pub struct Element<P> {
    /// Whether this is the `Not` form of the element.
    pub negated: bool,
    /// The listed patterns.
    pub patterns: Box<[P]>,
}

impl CompiledStatement {
    pub(crate) fn new(statement: &Statement, kind: PolicyKind, version: Version) -> Self {
        let variables = version == Version::V2012 || bug(Bug::OldVersionKnowsVariables);
        let (no_action, actions) = match &statement.actions {
            ActionBlock::Action(actions) => (false, actions),
            ActionBlock::NotAction(actions) => (true, actions),
        };
        let resources = match &statement.resources {
            ResourceBlock::Resource(resources) => Some((false, resources)),
            ResourceBlock::NotResource(resources) => Some((true, resources)),
            ResourceBlock::None => None,
        };
        let listed: &[_] = resources.map_or(&[], |(_, list)| list);
        let read_strict = |text: &str| Template::strict(text, variables);
        let differ = listed.iter().any(|text| read_strict(text).is_some());
        Self {
            strict_resources: differ.then(|| {
                let read = |text: &str| {
                    read_strict(text).unwrap_or_else(|| Template::new(text, variables))
                };
                listed.iter().map(|text| read(text)).collect()
            }),
            sid: statement.sid.clone(),
            effect: statement.effect,
            span: statement.span,
            start: OnceLock::new(),
            principals: match &statement.principals {
                _ if !kind.names_principals() => None,
                PrincipalBlock::Principal(list) => {
                    Some(Box::new(PrincipalElement::new(false, list)))
                }
                PrincipalBlock::NotPrincipal(list) => {
                    Some(Box::new(PrincipalElement::new(true, list)))
                }
                PrincipalBlock::None => None,
            },
            actions: Element {
                negated: no_action,
                patterns: actions
                    .iter()
                    .map(|action| in_lower_case(action))
                    .chain(never_by_exception(statement).map(Into::into))
                    .collect(),
            },
            resources: resources.map(|(negated, list)| Element {
                negated,
                patterns: list.iter().map(|r| Template::new(r, variables)).collect(),
            }),
            conditions: statement.conditions.iter().map(|c| Condition::new(c, variables)).collect(),
        }
    }

    /// True where it has a condition or a variable.
    pub(crate) fn asks_for_context(&self) -> bool {
        let mut resources = self.resources.iter().flat_map(|element| &element.patterns);
        !self.conditions.is_empty() || resources.any(|pattern| pattern.as_plain().is_none())
    }

    /// Whether it says whom it speaks of.
    pub fn names_principals(&self) -> bool {
        self.principals.is_some()
    }

    /// How the statement names the caller, who may have a permissions boundary; `None` when it does not.
    pub fn names(&self, principal: &Principal, bounded: bool) -> Option<Named> {
        match &self.principals {
            None => Some(Named::Identity),
            Some(element) => element.names(principal, self.effect, bounded),
        }
    }

    /// Whether it speaks of the request's action.
    pub fn covers_action(&self, request: &Request<'_>) -> bool {
        let (list, action) = (&self.actions, request.action.lower());
        list.patterns.iter().any(|pattern| matches_within(pattern, action, request.budget))
            != list.negated
    }

    /// Whether it speaks of the request's resource. A variable without a value matches nothing. In `NotResource` nobody knows then
    /// what is excluded: such a statement denies everything else and allows nothing.
    pub fn covers_resource(&self, request: &Request<'_>) -> bool {
        self.by_rules(request, |statement, rules| statement.covers_by(rules, request))
    }

    /// Whether the pattern of this number, which is no exclusion, covers the request's resource.
    pub(crate) fn covers_by_pattern(&self, number: usize, request: &Request<'_>) -> bool {
        self.by_rules(request, |statement, rules| {
            let pattern = statement.patterns(rules).get(number);
            pattern.is_some_and(|pattern| pattern.like(request.resource, request, rules))
        })
    }

    /// Evaluates `covers` under AWS's rules and, for a deny, also under the strict rules.
    fn by_rules(&self, request: &Request<'_>, covers: impl Fn(&Self, Rules) -> bool) -> bool {
        // Rules count the characters of other texts alike.
        let may_differ = || self.strict_resources.is_some() || !request.resource.is_ascii();
        covers(self, Rules::Aws)
            || self.effect == StatementEffect::Deny && may_differ() && covers(self, Rules::Strict)
    }

    fn patterns(&self, rules: Rules) -> &[Template] {
        match (&self.strict_resources, &self.resources) {
            (Some(strict), _) if rules != Rules::Aws => strict,
            (_, Some(element)) => &element.patterns,
            (_, None) => &[],
        }
    }

    fn covers_by(&self, rules: Rules, request: &Request<'_>) -> bool {
        let Some(element) = &self.resources else { return true };
        let patterns = self.patterns(rules);
        let listed = patterns.iter().any(|p| p.like(request.resource, request, rules));
        if !element.negated || listed {
            return listed != element.negated;
        }
        self.effect == StatementEffect::Deny
            || patterns.iter().all(|pattern| pattern.resolves(request))
    }

    /// The first condition that keeps the statement from applying. One that can't be evaluated keeps an allow from it, but no deny.
    pub(crate) fn failing_condition(&self, request: &Request<'_>) -> Option<usize> {
        let needed = self.needed();
        self.conditions.iter().position(|condition| condition.holds(request) < needed)
    }

    /// Whether the condition of this number, alone, lets the statement apply.
    pub(crate) fn lets_apply(&self, number: usize, request: &Request<'_>) -> bool {
        let needed = self.needed();
        self.conditions.get(number).is_none_or(|condition| condition.holds(request) >= needed)
    }

    /// How true every condition must be.
    fn needed(&self) -> Truth {
        match self.effect {
            StatementEffect::Allow => Truth::True,
            StatementEffect::Deny => Truth::Unknown,
        }
    }
}

/// What an allow with `NotAction` leaves out besides its list. Such policies, AWS's `PowerUserAccess` among them, mean the
/// services of applications: nobody becomes the cluster's operator by what a list forgets.
fn never_by_exception(statement: &Statement) -> Option<&'static str> {
    let by_exception = matches!(statement.actions, ActionBlock::NotAction(_));
    (by_exception && statement.effect == StatementEffect::Allow).then_some("tidegate:*")
}

fn in_lower_case(action: &str) -> Box<str> {
    if bug(Bug::ActionsKeepTheirCase) { action.into() } else { action.to_ascii_lowercase().into() }
}

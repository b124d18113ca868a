//! Compiled statements.

use std::sync::OnceLock;

use crate::{
    Assumption, Principal, Request,
    condition::Condition,
    document::{
        ActionBlock, PolicyKind, PrincipalBlock, ResourceBlock, Span, Statement, StatementEffect,
        Version,
    },
    injected_bugs::{Bug, bug},
    key::Key,
    principal_element::{PrincipalElement, PrincipalMatch},
    resource_control::{EXEMPT_ACTION, supported_patterns},
    rules::Rules,
    template::{SubjectDelimiters, Template},
    truth::Truth,
    wildcard::{matches_within, wildcard_matches},
};

/// A compiled statement.
#[derive(Clone, Debug)]
pub struct CompiledStatement {
    pub(crate) sid: Option<Box<str>>,
    /// `Allow` or `Deny`.
    pub effect: StatementEffect,
    pub(crate) span: Span,
    /// Start line and column, computed lazily.
    pub(crate) start: OnceLock<(usize, usize)>,
    /// `None` for policy kinds without a `Principal` element.
    principals: Option<Box<PrincipalElement>>,
    /// The `Action` or `NotAction` patterns.
    pub actions: Element<Box<str>>,
    /// A lowercase action that matches `actions`, but to which the statement does not apply.
    pub exempt_action: Option<&'static str>,
    /// `None` if the statement applies to the attached resource.
    pub resources: Option<Element<Template>>,
    /// The same patterns under [`Rules::Strict`], if they differ.
    pub(crate) strict_resources: Option<Box<[Template]>>,
    /// The delimiters in the resource patterns.
    pub(crate) delimiters: SubjectDelimiters,
    /// The conditions, all of which must be true.
    pub conditions: Box<[Condition]>,
}

/// The patterns of an element or its `Not` form.
#[derive(Clone, Debug)]
pub struct Element<P> {
    /// Whether this is the `Not` form of the element.
    pub negated: bool,
    /// The listed patterns.
    pub patterns: Box<[P]>,
}

impl CompiledStatement {
    pub(crate) fn new(statement: &Statement, kind: PolicyKind, version: Version) -> Self {
        let variables = version == Version::V2012 || bug(Bug::OldVersionExpandsVariables);
        let (no_action, actions) = match &statement.actions {
            ActionBlock::Action(actions) => (false, actions),
            ActionBlock::NotAction(actions) => (true, actions),
        };
        let is_rcp_deny =
            kind == PolicyKind::ResourceControl && statement.effect == StatementEffect::Deny;
        let patterns: Box<[Box<str>]> = if is_rcp_deny {
            actions.iter().flat_map(|action| supported_patterns(action)).collect()
        } else {
            let listed = actions.iter().map(|action| in_lower_case(action));
            listed.chain(implicit_exclusion(statement).map(Into::into)).collect()
        };
        let exempt_action = Some(EXEMPT_ACTION).filter(|action| {
            is_rcp_deny && patterns.iter().any(|pattern| wildcard_matches(pattern, action))
        });
        let resources = match &statement.resources {
            ResourceBlock::Resource(resources) => Some((false, resources)),
            ResourceBlock::NotResource(resources) => Some((true, resources)),
            ResourceBlock::None => None,
        };
        let listed: &[_] = resources.map_or(&[], |(_, list)| list);
        let read_strict = |text: &str| Template::strict(text, variables);
        let differ = listed.iter().any(|text| read_strict(text).is_some());
        let strict_resources: Option<Box<[Template]>> = differ.then(|| {
            let read =
                |text: &str| read_strict(text).unwrap_or_else(|| Template::new(text, variables));
            listed.iter().map(|text| read(text)).collect()
        });
        let resources = resources.map(|(negated, list)| Element {
            negated,
            patterns: list.iter().map(|r| Template::new(r, variables)).collect(),
        });
        let templates = resources.iter().flat_map(|element| &element.patterns);
        Self {
            delimiters: SubjectDelimiters::new(templates.chain(strict_resources.iter().flatten())),
            strict_resources,
            sid: statement.sid.clone(),
            effect: statement.effect,
            span: statement.span,
            start: OnceLock::new(),
            principals: match &statement.principals {
                _ if !kind.has_principals() => None,
                PrincipalBlock::Principal(list) => {
                    Some(Box::new(PrincipalElement::new(false, list)))
                }
                PrincipalBlock::NotPrincipal(list) => {
                    Some(Box::new(PrincipalElement::new(true, list)))
                }
                PrincipalBlock::None => None,
            },
            actions: Element { negated: no_action, patterns },
            exempt_action,
            resources,
            conditions: statement.conditions.iter().map(|c| Condition::new(c, variables)).collect(),
        }
    }

    /// Returns `true` if the statement has a condition or variable.
    pub(crate) fn uses_context(&self) -> bool {
        let mut resources = self.resources.iter().flat_map(|element| &element.patterns);
        !self.conditions.is_empty() || resources.any(|pattern| pattern.as_plain().is_none())
    }

    /// Returns `true` if the statement has a principal element.
    pub fn has_principals(&self) -> bool {
        self.principals.is_some()
    }

    /// Returns how the statement matches the caller, if it does.
    pub fn match_principal(
        &self,
        principal: &Principal,
        has_boundary: bool,
    ) -> Option<PrincipalMatch> {
        match &self.principals {
            None => Some(PrincipalMatch::Identity),
            Some(element) => element.match_principal(principal, self.effect, has_boundary),
        }
    }

    /// Returns `true` if the statement matches the request's action.
    pub fn covers_action(&self, request: &Request<'_>) -> bool {
        let (list, action) = (&self.actions, request.action.lower());
        list.patterns.iter().any(|pattern| matches_within(pattern, action, request.budget))
            != list.negated
            && self.exempt_action != Some(action)
    }

    /// Returns `true` if the statement matches the request's resource. An unresolved variable
    /// matches nothing, and in `NotResource` it prevents an allow.
    pub fn covers_resource(&self, request: &Request<'_>) -> bool {
        self.by_rules(request, |statement, rules| statement.covers_by(rules, request))
    }

    /// Matches the resource against one non-negated pattern.
    pub(crate) fn covers_by_pattern(&self, number: usize, request: &Request<'_>) -> bool {
        self.by_rules(request, |statement, rules| {
            let pattern = statement.patterns(rules).get(number);
            pattern.is_some_and(|pattern| statement.is_listed(pattern, rules, request))
        })
    }

    /// Matches the resource against a pattern. A pattern with an ambiguous variable matches in a
    /// way that fails closed: a `Deny` applies, and an `Allow` does not.
    pub fn is_listed(&self, pattern: &Template, rules: Rules, request: &Request<'_>) -> bool {
        let is_deny = self.effect == StatementEffect::Deny;
        let is_negated = self.resources.as_ref().is_some_and(|all| all.negated);
        if let Some(listed) = self.delimiters.assume_match(pattern, is_deny, is_negated, request) {
            return listed;
        }
        let applies = self
            .assume(pattern.variable_keys(), request)
            .or_else(|| pattern.is_ambiguous(request).then_some(is_deny));
        match (applies, request.unknown_resource()) {
            (Some(applies), _) => applies != is_negated,
            (None, None) => pattern.like(request.resource, request, rules),
            (None, Some((prefix, assumption))) => {
                let applies_in_doubt = is_deny == (assumption == Assumption::Worst);
                if applies_in_doubt == is_negated {
                    // The pattern must match every possible resource.
                    pattern.is_open_ended() && pattern.like(prefix, request, rules)
                } else {
                    request.budget.spend(prefix.len());
                    pattern.may_match_prefix(prefix)
                }
            }
        }
    }

    /// Returns whether the statement is assumed to apply, if one of `keys` is unknown.
    #[inline]
    fn assume<'k>(
        &self,
        keys: impl Iterator<Item = &'k Key>,
        request: &Request<'_>,
    ) -> Option<bool> {
        let (unknown, assumption) = request.context.unknown_keys()?;
        unknown.assume(keys, *assumption, self.effect, request)
    }

    /// Returns the rules under any of which the statement can cover a resource.
    pub fn rules(&self) -> &'static [Rules] {
        match self.effect {
            StatementEffect::Allow => &[Rules::Aws],
            StatementEffect::Deny => &[Rules::Aws, Rules::Strict],
        }
    }

    /// Evaluates `covers` under AWS's rules and, for a deny, also under the strict rules.
    fn by_rules(&self, request: &Request<'_>, covers: impl Fn(&Self, Rules) -> bool) -> bool {
        // The rules agree on ASCII text.
        let may_differ = || self.strict_resources.is_some() || !request.resource.is_ascii();
        self.rules()
            .iter()
            .any(|&rules| (rules == Rules::Aws || may_differ()) && covers(self, rules))
    }

    /// Returns the resource patterns as `rules` parse them.
    pub fn patterns(&self, rules: Rules) -> &[Template] {
        match (&self.strict_resources, &self.resources) {
            (Some(strict), _) if rules != Rules::Aws => strict,
            (_, Some(element)) => &element.patterns,
            (_, None) => &[],
        }
    }

    fn covers_by(&self, rules: Rules, request: &Request<'_>) -> bool {
        let Some(element) = &self.resources else { return true };
        let patterns = self.patterns(rules);
        let listed = patterns.iter().any(|pattern| self.is_listed(pattern, rules, request));
        if !element.negated || listed {
            return listed != element.negated;
        }
        self.effect == StatementEffect::Deny
            || patterns.iter().all(|pattern| {
                pattern.resolves(request)
                    || self.assume(pattern.variable_keys(), request) == Some(true)
            })
    }

    /// Returns the first failing condition. An unknown result fails an allow, but not a deny.
    pub(crate) fn failing_condition(&self, request: &Request<'_>) -> Option<usize> {
        self.conditions.iter().position(|condition| !self.passes(condition, request))
    }

    /// Returns `true` if the condition at `number` passes.
    pub(crate) fn condition_passes(&self, number: usize, request: &Request<'_>) -> bool {
        self.conditions.get(number).is_none_or(|condition| self.passes(condition, request))
    }

    #[inline]
    fn passes(&self, condition: &Condition, request: &Request<'_>) -> bool {
        self.assume(condition.referenced_keys(), request)
            .unwrap_or_else(|| condition.evaluate(request) >= self.required_truth())
    }

    /// Returns the minimum result that each condition needs.
    fn required_truth(&self) -> Truth {
        match self.effect {
            StatementEffect::Allow => Truth::True,
            StatementEffect::Deny => Truth::Unknown,
        }
    }
}

/// Returns the implicit exclusion for an allow with `NotAction`, so that policies such as
/// `PowerUserAccess` never grant cluster administration.
fn implicit_exclusion(statement: &Statement) -> Option<&'static str> {
    let by_exception = matches!(statement.actions, ActionBlock::NotAction(_));
    (by_exception && statement.effect == StatementEffect::Allow).then_some("tidegate:*")
}

fn in_lower_case(action: &str) -> Box<str> {
    if bug(Bug::ActionsAreCaseSensitive) {
        action.into()
    } else {
        action.to_ascii_lowercase().into()
    }
}

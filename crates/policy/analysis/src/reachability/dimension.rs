//! The free variables of a request, and candidate values that cover every outcome of the conditions
//! on each.
//!
//! A *dimension* is one such variable. A policy variable is *open* if its value depends on a
//! dimension.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    cells::{CellFilter, Cells, Matcher, cells, is_policy_char},
    known::{PartialRequest, Unknowns},
    values,
    witness::{Assignment, BaseRequest},
};
use crate::glob::{Glob, Step};
use tidegate_policy::{
    ConditionEntry, Context, Request, Value,
    global_keys::{self, Presence},
    internals::{Comparison, Condition, Key, Qualifier, Template, TemplatePart, Truth},
};

/// One independently variable part of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dimension {
    /// A request context key, in lowercase.
    Context(Box<str>),
    /// A session key, in lowercase.
    Session(Box<str>),
    /// A principal tag key, in lowercase.
    PrincipalTag(Box<str>),
    /// The organization of the caller's account.
    Organization,
    /// The role session name.
    SessionName,
}

/// A value of a [`Dimension`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DimensionValue {
    Missing,
    One(String),
    /// Multiple values. For an organization, its ID and path.
    Many(Vec<String>),
}

impl DimensionValue {
    pub(crate) fn value(&self) -> Option<Value> {
        match self {
            Self::Missing => None,
            Self::One(text) => Some(Value::One(text.clone())),
            Self::Many(texts) => Some(Value::Many(texts.clone())),
        }
    }
}

/// A condition in compiled and source form.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConditionSource<'a> {
    pub(crate) compiled: &'a Condition,
    pub(crate) entry: &'a ConditionEntry,
}

/// Candidate values for each dimension.
#[derive(Clone, Debug, Default)]
pub(crate) struct CandidatePool {
    pub(crate) candidates: BTreeMap<Dimension, Vec<DimensionValue>>,
    /// True if the candidates cover every possible outcome for this caller.
    pub(crate) complete: bool,
}

/// Returns the dimensions that `key` depends on for this caller.
pub(crate) fn key_dimensions(key: &Key, base: &BaseRequest, open: Unknowns) -> Vec<Dimension> {
    let context = |name: &str| Dimension::Context(name.into());
    let has_no_account = base.principal.kind.is_accountless();
    match key {
        Key::Context(name) | Key::ResourceTag(name) => vec![context(name)],
        Key::Session(name) if open >= Unknowns::Session && !has_no_account => {
            vec![Dimension::Session(name.clone())]
        }
        Key::UserId if open >= Unknowns::SessionName && base.principal.kind.is_session() => {
            vec![Dimension::SessionName]
        }
        Key::PrincipalTag(tag) if open.includes_tags(base.principal.kind) && !has_no_account => {
            vec![Dimension::PrincipalTag(tag.clone())]
        }
        Key::PrincipalOrgId | Key::PrincipalOrgPaths
            if open >= Unknowns::Attributes && !has_no_account =>
        {
            vec![Dimension::Organization]
        }
        Key::ResourceOrgId(name) | Key::ResourceOrgPaths(name) => {
            if open >= Unknowns::Attributes && !has_no_account {
                vec![Dimension::Organization, context(name)]
            } else {
                vec![context(name)]
            }
        }
        Key::CalledViaFirst(name) | Key::CalledViaLast(name) => {
            vec![context(&global_keys::CALLED_VIA.to_ascii_lowercase()), context(name)]
        }
        _ => Vec::new(),
    }
}

/// Returns the dimensions that the variables in `template` depend on.
pub(crate) fn template_dimensions(
    template: &Template,
    base: &BaseRequest,
    open: Unknowns,
) -> Vec<Dimension> {
    let Template::Parts(parts) = template else { return Vec::new() };
    let keys = parts.iter().filter_map(|part| match part {
        TemplatePart::Variable { key, .. } => key.as_ref(),
        _ => None,
    });
    keys.flat_map(|key| key_dimensions(key, base, open)).collect()
}

/// Values for open variables. Two are enough to make any pair of variables equal or different.
const SAMPLE_VALUES: [&str; 2] = ["x", "y"];

/// Replaces every open variable with `sample`. Returns `None` if a known variable has no value.
pub(crate) fn substitute(
    template: &Template,
    known: PartialRequest<'_>,
    sample: &str,
) -> Option<Glob> {
    let parts = match template {
        Template::Plain(text) => return Some(Glob::new(text)),
        Template::Parts(parts) => &***parts,
    };
    let mut steps = Vec::new();
    for part in parts {
        match part {
            TemplatePart::Pattern(text) => steps.extend_from_slice(Glob::new(text).steps()),
            TemplatePart::Escape(text) => steps.extend(text.chars().map(Step::Char)),
            TemplatePart::Variable { key: Some(key), .. } if !known.is_known(key) => {
                steps.extend(sample.chars().map(Step::Char));
            }
            TemplatePart::Variable { key, default } => {
                let value = key.as_ref().and_then(|key| key.single(known.request));
                steps.extend(value.or(default.as_deref())?.chars().map(Step::Char));
            }
        }
    }
    Some(Glob::from_steps(steps))
}

/// Returns the instances of `template` that the analysis considers.
pub(crate) fn instances(
    template: &Template,
    known: PartialRequest<'_>,
    base: &BaseRequest,
) -> Vec<Glob> {
    let is_open = !template_dimensions(template, base, known.open).is_empty();
    let samples = SAMPLE_VALUES.iter().take(if is_open { SAMPLE_VALUES.len() } else { 1 });
    samples.filter_map(|sample| substitute(template, known, sample)).collect()
}

/// Returns a readable string that `glob` matches.
pub(crate) fn example(glob: &Glob) -> String {
    let plain = glob.steps().iter().map(|step| match step {
        Step::Star | Step::Any => 'x',
        Step::Char(c) => *c,
    });
    plain.collect()
}

impl CandidatePool {
    /// Builds candidates for the dimensions of `conditions` and for the resource `variables`. Stops
    /// early, leaving the pool incomplete, once `should_continue` returns `false`.
    pub(crate) fn new(
        conditions: &[ConditionSource<'_>],
        variables: &BTreeSet<Dimension>,
        base: &BaseRequest,
        open: Unknowns,
        should_continue: &dyn Fn() -> bool,
    ) -> Self {
        Self::with_filter(conditions, variables, base, open, &|_, _| true, should_continue)
    }

    /// Like [`CandidatePool::new`], for a search restricted by `is_permitted`. Two values with the
    /// same outcome are merged only if both are permitted or neither is.
    pub(crate) fn with_filter(
        conditions: &[ConditionSource<'_>],
        variables: &BTreeSet<Dimension>,
        base: &BaseRequest,
        open: Unknowns,
        is_permitted: &dyn Fn(&Dimension, &DimensionValue) -> bool,
        should_continue: &dyn Fn() -> bool,
    ) -> Self {
        let mut pool = Self { candidates: BTreeMap::new(), complete: true };
        let mut by_dimension: BTreeMap<Dimension, Vec<ConditionSource<'_>>> = BTreeMap::new();
        let mut variables = variables.clone();
        for condition in conditions {
            for dimension in key_dimensions(&condition.compiled.key, base, open) {
                by_dimension.entry(dimension).or_default().push(*condition);
            }
            for template in condition.compiled.templates() {
                variables.extend(template_dimensions(template, base, open));
            }
        }

        pool.complete &= variables.is_empty();
        for dimension in &variables {
            by_dimension.entry(dimension.clone()).or_default();
        }

        for (dimension, conditions) in by_dimension {
            if !should_continue() {
                pool.complete = false;
                break;
            }
            let builder = CandidateBuilder {
                dimension: &dimension,
                conditions: &conditions,
                base,
                open,
                is_permitted,
                should_continue,
            };
            let (candidates, complete) = builder.build(variables.contains(&dimension));
            pool.complete &= complete;
            pool.candidates.insert(dimension, candidates);
        }
        pool
    }
}

/// Builds the candidates for one dimension.
struct CandidateBuilder<'a> {
    dimension: &'a Dimension,
    conditions: &'a [ConditionSource<'a>],
    base: &'a BaseRequest,
    open: Unknowns,
    is_permitted: &'a dyn Fn(&Dimension, &DimensionValue) -> bool,
    should_continue: &'a dyn Fn() -> bool,
}

/// Maximum values of a multivalued key for which all subsets are tried.
const COMBINED_MAX: usize = 5;
/// Maximum candidates for a key that is used as a policy variable.
const VARIABLE_MAX: usize = 6;

impl CandidateBuilder<'_> {
    /// Returns the candidates, and `true` if they are complete. `is_variable` is set if a policy
    /// variable depends on the dimension.
    fn build(&self, is_variable: bool) -> (Vec<DimensionValue>, bool) {
        if *self.dimension == Dimension::Organization {
            return self.organizations();
        }
        let (mut texts, mut complete) = self.cell_values();
        // With open variables, a value's outcome depends on other dimensions, so it cannot be
        // deduplicated.
        let is_open = |template| !template_dimensions(template, self.base, self.open).is_empty();
        let uses_open_variable = self
            .conditions
            .iter()
            .any(|condition| condition.compiled.templates().iter().any(is_open));
        let is_independent = !is_variable && !uses_open_variable;
        if is_variable {
            let samples = SAMPLE_VALUES.iter().map(|sample| (*sample).to_owned());
            texts = samples.chain(texts).collect();
            texts.truncate(VARIABLE_MAX);
        }

        let mut candidates = vec![DimensionValue::Missing];
        candidates.extend(texts.into_iter().map(DimensionValue::One));
        if *self.dimension == Dimension::SessionName {
            candidates.retain(|candidate| match candidate {
                DimensionValue::One(name) => !name.is_empty() && !name.contains(['/', ':']),
                _ => true,
            });
        }
        if self.is_always_present() {
            // An example without the key would be unrealistic, so that is tried last.
            candidates.rotate_left(1);
        }
        if is_independent {
            candidates = self.distinct(candidates);
        }

        if self.is_multivalued() {
            let single: Vec<String> = candidates
                .iter()
                .filter_map(|candidate| match candidate {
                    DimensionValue::One(text) => Some(text.clone()),
                    _ => None,
                })
                .collect();
            complete &= single.len() <= COMBINED_MAX;
            candidates.extend(combinations(&single).into_iter().map(DimensionValue::Many));
            if is_independent {
                candidates = self.distinct(candidates);
            }
        }
        (candidates, complete)
    }

    fn is_multivalued(&self) -> bool {
        self.conditions.iter().any(|condition| {
            condition.compiled.key.is_multivalued()
                || condition.entry.operator.qualifier != Qualifier::None
        })
    }

    fn is_always_present(&self) -> bool {
        let Dimension::Context(name) = self.dimension else { return false };
        global_keys::lookup(name).is_some_and(|global| global.presence == Presence::Always)
    }

    /// Returns one value per cell, most readable first, and `true` if they are complete.
    fn cell_values(&self) -> (Vec<String>, bool) {
        let context = Context::default();
        let request = Request {
            resource_account: self.base.resource_account,
            ..Request::new(&self.base.principal, &self.base.action, &self.base.resource, &context)
        };
        let known = PartialRequest::new(&request, self.open);

        let mut patterns = Vec::new();
        let mut seeds = Vec::new();
        let mut listed = Vec::new();
        for condition in self.conditions {
            let comparison = condition.entry.operator.comparison;
            listed.extend(values::boundary_values(comparison, &condition.entry.values));
            for template in condition.compiled.templates() {
                for glob in instances(template, known, self.base) {
                    let (pattern, text) = match comparison {
                        Comparison::StringLike => (Some(Matcher::glob(&glob)), example(&glob)),
                        Comparison::ArnLike => (Matcher::arn(&glob), example(&glob)),
                        other => {
                            let text = literal(template, known, &glob);
                            let matcher = if other == Comparison::StringEqualsIgnoreCase {
                                Matcher::literal_ignore_case(&text)
                            } else {
                                Matcher::literal(&text)
                            };
                            (Some(matcher), text)
                        }
                    };
                    patterns.extend(pattern);
                    seeds.push(text);
                }
            }
            if comparison == Comparison::ArnLike {
                patterns.push(Matcher::any_arn());
                seeds.push("arn:aws:x:::x".to_owned());
            }
        }
        seeds.push("x".to_owned());
        seeds.push(String::new());

        let Cells { texts, complete, .. } = cells(
            &patterns,
            seeds,
            CellFilter { must_match: None, allows_char: is_policy_char },
            self.should_continue,
        );
        let all = listed.into_iter().chain(texts);
        let (plain, empty): (Vec<String>, Vec<String>) = all.partition(|text| !text.is_empty());
        (plain.into_iter().chain(empty).collect(), complete)
    }

    /// Evaluates each condition with only this dimension set.
    fn outcome(&self, candidate: &DimensionValue) -> Vec<Truth> {
        let witness = self.base.with_assignment(&Assignment::from([(self.dimension, candidate)]));
        let request = witness.request();
        self.conditions.iter().map(|condition| condition.compiled.evaluate(&request)).collect()
    }

    /// Keeps the first candidate for each combination of outcome and permission.
    fn distinct(&self, candidates: Vec<DimensionValue>) -> Vec<DimensionValue> {
        let mut seen = BTreeSet::new();
        let mut is_new = |candidate: &DimensionValue| {
            seen.insert((self.outcome(candidate), (self.is_permitted)(self.dimension, candidate)))
        };
        candidates.into_iter().filter(|candidate| is_new(candidate)).collect()
    }

    /// Returns the organization candidates: none, plus each distinguishable ID and path.
    fn organizations(&self) -> (Vec<DimensionValue>, bool) {
        // A resource in the caller's account shares the caller's organization.
        let values_for = |is_relevant: fn(&Key) -> bool| {
            let conditions =
                self.conditions.iter().filter(|condition| is_relevant(&condition.compiled.key));
            let conditions: Vec<ConditionSource<'_>> = conditions.copied().collect();
            CandidateBuilder { conditions: &conditions, ..*self }.cell_values()
        };
        let (ids, ids_complete) =
            values_for(|key| matches!(key, Key::PrincipalOrgId | Key::ResourceOrgId(_)));
        let (paths, complete) =
            values_for(|key| matches!(key, Key::PrincipalOrgPaths | Key::ResourceOrgPaths(_)));
        let mut candidates = vec![DimensionValue::Missing];
        for id in &ids {
            candidates.extend(
                paths.iter().map(|path| DimensionValue::Many(vec![id.clone(), path.clone()])),
            );
        }
        (self.distinct(candidates), ids_complete && complete)
    }
}

/// Returns the text of a condition value that is compared without wildcards.
fn literal(template: &Template, known: PartialRequest<'_>, glob: &Glob) -> String {
    let parts = match template {
        Template::Plain(text) => return text.to_string(),
        Template::Parts(parts) => &***parts,
    };
    let mut text = String::new();
    for part in parts {
        let value = match part {
            TemplatePart::Pattern(text) | TemplatePart::Escape(text) => Some(&**text),
            TemplatePart::Variable { key: Some(key), .. } if !known.is_known(key) => None,
            TemplatePart::Variable { key, default } => {
                key.as_ref().and_then(|key| key.single(known.request)).or(default.as_deref())
            }
        };
        // `glob` has a sample in place of each open variable.
        let Some(value) = value else { return glob.to_string() };
        text.push_str(value);
    }
    text
}

/// Returns all subsets of a small set. For a larger one, returns the empty set, the full set and
/// all pairs.
fn combinations(values: &[String]) -> Vec<Vec<String>> {
    let pick = |bits: u32| {
        let chosen = values.iter().enumerate().filter(|(n, _)| bits >> n & 1 == 1);
        chosen.map(|(_, value)| value.clone()).collect::<Vec<_>>()
    };
    if values.len() <= COMBINED_MAX {
        return (0..1_u32 << values.len()).map(pick).collect();
    }
    let mut all = vec![Vec::new(), values.to_vec()];
    for (n, one) in values.iter().enumerate() {
        all.extend(values.iter().skip(n + 1).map(|two| vec![one.clone(), two.clone()]));
    }
    all
}

//! Boolean formulas over statement elements, which can be displayed and evaluated against requests.

use core::fmt;
use std::collections::BTreeSet;

use tidegate_policy::{
    ConditionEntry, Request, StatementRef,
    internals::{Comparison, Key, Qualifier, Rules, Truth},
    wildcard_matches,
};

use super::compare::compiled;
use crate::used_keys::variables;

/// A boolean formula over requests, in negation normal form.
///
/// Lists have at least two items and never directly contain a list of the same kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Formula {
    True,
    False,
    /// A literal.
    Is(Literal),
    /// A negated literal.
    Not(Literal),
    /// A conjunction.
    All(Vec<Formula>),
    /// A disjunction.
    Any(Vec<Formula>),
}

/// One test from a statement: an action pattern, a resource pattern or a condition. Equality
/// ignores which statement it came from.
#[derive(Clone, Debug)]
pub struct Literal {
    pub(crate) predicate: Predicate,
    pub(crate) statement: StatementRef,
    /// Index within the statement element.
    pub(crate) index: usize,
    /// The minimum truth value that satisfies the literal. An unknown condition satisfies a deny
    /// but not an allow.
    pub(crate) min_truth: Truth,
}

/// The test that a literal performs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Predicate {
    /// The action matches.
    Action(Box<str>),
    /// The resource matches. `variables` is set if `${...}` is substituted.
    Resource { pattern: Box<str>, variables: bool, rules: Rules },
    /// Every variable in a pattern has a value.
    Resolves { pattern: Box<str>, variables: bool },
    /// A condition is true.
    Condition { entry: ConditionEntry, variables: bool },
}

impl PartialEq for Literal {
    fn eq(&self, other: &Self) -> bool {
        self.predicate == other.predicate && self.min_truth == other.min_truth
    }
}
impl Eq for Literal {}

impl Literal {
    /// Returns the statement that the literal came from.
    pub fn statement(&self) -> &StatementRef {
        &self.statement
    }

    /// Returns the test that the literal performs.
    pub fn predicate(&self) -> &Predicate {
        &self.predicate
    }

    /// Returns the condition keys that the literal reads, including those in policy variables.
    pub(super) fn keys(&self) -> Vec<&Key> {
        let Some(statement) = compiled(&self.statement) else { return Vec::new() };
        let in_pattern = |rules| {
            let pattern = statement.patterns(rules).get(self.index);
            pattern.map_or_default(|pattern| variables(core::slice::from_ref(pattern)).collect())
        };
        match &self.predicate {
            Predicate::Action(_) => Vec::new(),
            Predicate::Resource { rules, .. } => in_pattern(*rules),
            Predicate::Resolves { .. } => in_pattern(Rules::Aws),
            Predicate::Condition { .. } => {
                let Some(condition) = statement.conditions.get(self.index) else {
                    return Vec::new();
                };
                let in_values =
                    variables(condition.templates()).chain(variables(condition.strict_templates()));
                in_values.chain([&condition.key]).collect()
            }
        }
    }

    /// Evaluates the literal against a request.
    pub fn evaluate(&self, request: &Request<'_>) -> bool {
        let statement = self.statement.policy.statements().get(self.statement.index);
        let pattern = |rules| statement?.patterns(rules).get(self.index);
        match &self.predicate {
            Predicate::Action(pattern) => {
                wildcard_matches(&pattern.to_ascii_lowercase(), request.action.lower())
            }
            Predicate::Resource { rules, .. } => statement
                .zip(pattern(*rules))
                .is_some_and(|(statement, pattern)| statement.is_listed(pattern, *rules, request)),
            Predicate::Resolves { .. } => pattern(Rules::Aws).is_some_and(|p| p.resolves(request)),
            Predicate::Condition { .. } => statement
                .and_then(|s| s.conditions.get(self.index))
                .is_some_and(|condition| condition.evaluate(request) >= self.min_truth),
        }
    }
}

/// A literal that compares a key with exact values.
#[derive(Clone, Copy)]
pub(super) struct Equality<'a> {
    pub(super) entry: &'a ConditionEntry,
    /// True if the key must have one of the values, and false if it must not.
    pub(super) must_match: bool,
}

impl From<bool> for Formula {
    fn from(known: bool) -> Self {
        if known { Self::True } else { Self::False }
    }
}

impl Formula {
    /// Returns the simplified conjunction of `parts`.
    pub fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        Connective::And.join(parts)
    }

    /// Returns the simplified disjunction of `parts`.
    pub fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        Connective::Or.join(parts)
    }

    /// Returns the negation.
    #[must_use]
    pub fn negated(self) -> Self {
        match self {
            Self::True => Self::False,
            Self::False => Self::True,
            Self::Is(literal) => Self::Not(literal),
            Self::Not(literal) => Self::Is(literal),
            Self::All(parts) => Self::any(parts.into_iter().map(Self::negated)),
            Self::Any(parts) => Self::all(parts.into_iter().map(Self::negated)),
        }
    }

    /// Evaluates the formula against a request.
    pub fn evaluate(&self, request: &Request<'_>) -> bool {
        match self {
            Self::True => true,
            Self::False => false,
            Self::Is(literal) => literal.evaluate(request),
            Self::Not(literal) => !literal.evaluate(request),
            Self::All(parts) => parts.iter().all(|part| part.evaluate(request)),
            Self::Any(parts) => parts.iter().any(|part| part.evaluate(request)),
        }
    }

    /// Returns all literals, from left to right.
    pub fn literals(&self) -> Vec<&Literal> {
        match self {
            Self::True | Self::False => Vec::new(),
            Self::Is(literal) | Self::Not(literal) => vec![literal],
            Self::All(parts) | Self::Any(parts) => parts.iter().flat_map(Self::literals).collect(),
        }
    }

    /// Substitutes a concrete lowercase action and simplifies.
    pub(crate) fn specialize_action(&self, action: &str) -> Self {
        self.substitute(&|literal| match &literal.predicate {
            Predicate::Action(pattern) => {
                Some(wildcard_matches(&pattern.to_ascii_lowercase(), action))
            }
            _ => None,
        })
    }

    /// Replaces the literals whose value is `known` and simplifies.
    pub(crate) fn substitute(&self, known: &impl Fn(&Literal) -> Option<bool>) -> Self {
        match self {
            Self::True | Self::False => self.clone(),
            Self::Is(literal) => known(literal).map_or_else(|| self.clone(), Self::from),
            Self::Not(literal) => known(literal).map_or_else(|| self.clone(), |is| (!is).into()),
            Self::All(parts) => Self::all(parts.iter().map(|part| part.substitute(known))),
            Self::Any(parts) => Self::any(parts.iter().map(|part| part.substitute(known))),
        }
    }

    /// Returns the parts of a conjunction. Any other formula is its own only part.
    pub(super) fn conjuncts(&self) -> &[Self] {
        Connective::And.operands(self)
    }

    /// Returns the formula as a comparison of a key with exact values, if it is one.
    pub(super) fn equality(&self) -> Option<Equality<'_>> {
        let (Self::Is(literal) | Self::Not(literal)) = self else { return None };
        let Predicate::Condition { entry, variables: false } = literal.predicate() else {
            return None;
        };
        let operator = entry.operator;
        let is_plain = operator.comparison == Comparison::StringEquals
            && operator.qualifier == Qualifier::None
            && !operator.if_exists;
        let must_match = matches!(self, Self::Is(_)) != operator.negated;
        is_plain.then_some(Equality { entry, must_match })
    }

    /// Returns `true` if the two are a literal and its negation.
    fn contradicts(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Is(a), Self::Not(b)) | (Self::Not(a), Self::Is(b)) => a == b,
            _ => false,
        }
    }
}

/// The operator of a list of formulas.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Connective {
    And,
    Or,
}

impl Connective {
    fn dual(self) -> Self {
        match self {
            Self::And => Self::Or,
            Self::Or => Self::And,
        }
    }

    /// Returns the constant that has no effect on a list.
    fn identity(self) -> Formula {
        Formula::from(self == Self::And)
    }

    /// Returns the items of a list with this operator. Any other formula is its own only item.
    fn operands(self, formula: &Formula) -> &[Formula] {
        match (self, formula) {
            (Self::And, Formula::All(parts)) | (Self::Or, Formula::Any(parts)) => parts,
            _ => core::slice::from_ref(formula),
        }
    }

    /// Builds a list, with flattening, deduplication and absorption.
    fn join(self, parts: impl IntoIterator<Item = Formula>) -> Formula {
        let identity = self.identity();
        let decisive = self.dual().identity();

        let mut operands: Vec<Formula> = Vec::new();
        for part in parts {
            if part == decisive {
                return decisive;
            }
            if part == identity {
                continue;
            }
            let flattened = match (self, part) {
                (Self::And, Formula::All(parts)) | (Self::Or, Formula::Any(parts)) => parts,
                (_, other) => vec![other],
            };
            for operand in flattened {
                if operands.iter().any(|known| known.contradicts(&operand)) {
                    return decisive;
                }
                if !operands.contains(&operand) {
                    operands.push(operand);
                }
            }
        }

        let mut operands = self.remove_absorbed(operands);
        match (operands.len(), self) {
            (0 | 1, _) => operands.pop().unwrap_or(identity),
            (_, Self::And) => Formula::All(operands),
            (_, Self::Or) => Formula::Any(operands),
        }
    }

    /// Removes the operands that another makes redundant, such as the second in `a and (a or b)`.
    fn remove_absorbed(self, operands: Vec<Formula>) -> Vec<Formula> {
        let absorbs = |one: &Formula, other: &Formula| {
            let fewer = self.dual().operands(one);
            let more = self.dual().operands(other);
            fewer.len() < more.len() && fewer.iter().all(|part| more.contains(part))
        };
        let is_absorbed = |operand| operands.iter().any(|other| absorbs(other, operand));
        let absorbed: Vec<bool> = operands.iter().map(is_absorbed).collect();

        let kept = operands.into_iter().zip(absorbed).filter(|(_, is_absorbed)| !is_absorbed);
        kept.map(|(operand, _)| operand).collect()
    }
}

impl fmt::Display for Literal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.predicate {
            Predicate::Action(pattern) => write!(f, "action `{pattern}`"),
            Predicate::Resource { pattern, .. } => write!(f, "resource `{pattern}`"),
            Predicate::Resolves { pattern, .. } => {
                write!(f, "the variables in `{pattern}` are set")
            }
            Predicate::Condition { entry: ConditionEntry { operator, key, values }, .. } => {
                write!(f, "{operator} {key} `{}`", values.join("`, `"))
            }
        }
    }
}

impl fmt::Display for Formula {
    /// Formats the formula like `a and (b or not c)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (parts, separator) = match self {
            Self::True => return f.write_str("always"),
            Self::False => return f.write_str("never"),
            Self::Is(literal) => return literal.fmt(f),
            Self::Not(literal) => return write!(f, "not {literal}"),
            Self::All(parts) => (parts, " and "),
            Self::Any(parts) => (parts, " or "),
        };
        let texts = parts.iter().map(|part| match part {
            Self::All(_) | Self::Any(_) => format!("({part})"),
            one => one.to_string(),
        });
        // A deny can test the same pattern under two sets of rules.
        let mut seen = BTreeSet::new();
        let texts: Vec<String> = texts.filter(|text| seen.insert(text.clone())).collect();
        f.write_str(&texts.join(separator))
    }
}

#[cfg(test)]
mod tests;

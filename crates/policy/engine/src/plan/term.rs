//! Boolean terms that are simplified as they are built.

use core::ops::Not;
use std::collections::BTreeSet;

use super::{
    PlanError,
    filter::{Attribute, Comparison, Filter, Test},
};
use crate::{Exhausted, Request, StatementRef, key::Key};

/// The approximate memory that a leaf of a term takes, besides its text.
const LEAF_BYTES: usize = 96;
/// The steps that finding out whether a key is declared absent takes, besides reading its name.
const DECLARATION_STEPS: usize = 512;

/// A [`Filter`] under construction. Operands are sorted, distinct and never constant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Term {
    Constant(bool),
    Comparison(Comparison),
    /// A condition that no filter can express, by its number in the [`Builder`].
    Opaque(usize),
    Not(Box<Self>),
    All(BTreeSet<Self>),
    Any(BTreeSet<Self>),
}

impl Not for Term {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::Constant(value) => Self::Constant(!value),
            Self::Not(operand) => *operand,
            term => Self::Not(Box::new(term)),
        }
    }
}

impl Term {
    pub(super) fn all(operands: impl IntoIterator<Item = Self>) -> Self {
        Self::join(true, operands)
    }

    pub(super) fn any(operands: impl IntoIterator<Item = Self>) -> Self {
        Self::join(false, operands)
    }

    pub(super) fn not_if(self, negated: bool) -> Self {
        if negated { !self } else { self }
    }

    /// Builds a conjunction if `is_all`, and a disjunction otherwise.
    fn join(is_all: bool, operands: impl IntoIterator<Item = Self>) -> Self {
        let mut set = BTreeSet::new();
        for operand in operands {
            match operand {
                Self::Constant(value) if value == is_all => {}
                Self::Constant(value) => return Self::Constant(value),
                Self::All(nested) if is_all => set.extend(nested),
                Self::Any(nested) if !is_all => set.extend(nested),
                term => set.extend([term]),
            }
        }
        if set.iter().any(|term| matches!(term, Self::Not(operand) if set.contains(&**operand))) {
            return Self::Constant(!is_all);
        }
        // `a or (a and b)` is `a`, and so is `a and (a or b)`.
        let is_absorbed = |term: &Self| match term {
            Self::All(nested) | Self::Any(nested) => nested.iter().any(|term| set.contains(term)),
            _ => false,
        };
        let mut absorbed = set.iter().map(is_absorbed).collect::<Vec<_>>().into_iter();
        set.retain(|_| absorbed.next() != Some(true));
        match set.len() {
            0 | 1 => set.pop_first().unwrap_or(Self::Constant(is_all)),
            _ if is_all => Self::All(set),
            _ => Self::Any(set),
        }
    }

    /// Evaluates the term, given the result of each test. Returns `None` if the result depends on
    /// an opaque part.
    pub(super) fn evaluate(&self, passes: &impl Fn(&Test) -> bool) -> Option<bool> {
        let join = |operands: &BTreeSet<Self>, decisive: bool| {
            let results: Vec<_> = operands.iter().map(|term| term.evaluate(passes)).collect();
            if results.contains(&Some(decisive)) {
                Some(decisive)
            } else {
                (!results.contains(&None)).then_some(!decisive)
            }
        };
        match self {
            Self::Constant(value) => Some(*value),
            Self::Comparison(comparison) => Some(passes(&comparison.test)),
            Self::Opaque(_) => None,
            Self::Not(operand) => Some(!operand.evaluate(passes)?),
            Self::All(operands) => join(operands, false),
            Self::Any(operands) => join(operands, true),
        }
    }

    /// Fails with the number of an opaque part.
    fn into_filter(self) -> Result<Filter, usize> {
        let convert = |operands: BTreeSet<Self>| {
            operands.into_iter().map(Self::into_filter).collect::<Result<Vec<_>, _>>()
        };
        Ok(match self {
            Self::Constant(value) => Filter::Constant(value),
            Self::Comparison(comparison) => Filter::Comparison(comparison),
            Self::Opaque(number) => return Err(number),
            Self::Not(operand) => Filter::Not(Box::new(operand.into_filter()?)),
            Self::All(operands) => Filter::All(convert(operands)?),
            Self::Any(operands) => Filter::Any(convert(operands)?),
        })
    }
}

/// The reason why a term is opaque.
enum Cause {
    Unsupported(&'static str),
    UndeclaredKey(Box<str>),
}

/// Creates the leaves of terms, and charges them to the request's budget.
pub(super) struct Builder<'a> {
    pub(super) request: &'a Request<'a>,
    is_absent: &'a dyn Fn(&str) -> bool,
    /// The reason for each opaque term.
    reasons: Vec<Cause>,
    /// The statement of each opaque term, except for those of the current statement.
    statements: Vec<StatementRef>,
}

impl<'a> Builder<'a> {
    pub(super) fn new(request: &'a Request<'a>, is_absent: &'a dyn Fn(&str) -> bool) -> Self {
        Self { request, is_absent, reasons: Vec::new(), statements: Vec::new() }
    }

    pub(super) fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        self.request.budget.spend(steps).then_some(()).ok_or(Exhausted)
    }

    /// Charges for `bytes` bytes of memory.
    pub(super) fn retain(&self, bytes: usize) -> Result<(), Exhausted> {
        self.request.budget.retain(bytes).then_some(()).ok_or(Exhausted)
    }

    pub(super) fn compare(&self, attribute: &Attribute, test: Test) -> Result<Term, Exhausted> {
        if (attribute, &test) == (&Attribute::Name, &Test::Exists) {
            return Ok(Term::Constant(true));
        }
        let comparison = Comparison { attribute: attribute.clone(), test };
        self.retain(LEAF_BYTES + comparison.text_len())?;
        Ok(Term::Comparison(comparison))
    }

    /// Returns a new opaque term, which simplification assumes nothing about.
    pub(super) fn opaque(&mut self, reason: &'static str) -> Result<Term, Exhausted> {
        self.push_opaque(Cause::Unsupported(reason))
    }

    /// Returns an opaque term if one of `keys` is an application's key that the request neither
    /// has nor declares absent. Individual decisions may send a different value for each resource.
    pub(super) fn undeclared<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k Key>,
    ) -> Result<Option<Term>, Exhausted> {
        for key in keys {
            let Key::Context(name) = key else { continue };
            self.spend(self.request.context.lookup_cost())?;
            if name.starts_with("aws:") || key.values(self.request).is_some() {
                continue;
            }
            self.spend(DECLARATION_STEPS + name.len())?;
            if !(self.is_absent)(name) {
                self.retain(name.len())?;
                return self.push_opaque(Cause::UndeclaredKey(name.clone())).map(Some);
            }
        }
        Ok(None)
    }

    fn push_opaque(&mut self, cause: Cause) -> Result<Term, Exhausted> {
        self.retain(LEAF_BYTES)?;
        self.reasons.push(cause);
        Ok(Term::Opaque(self.reasons.len() - 1))
    }

    /// Records `statement` as the source of the opaque terms since the previous call.
    pub(super) fn attribute_to(&mut self, statement: &StatementRef) {
        self.statements.resize_with(self.reasons.len(), || statement.clone());
    }

    /// Fails with the statement and the reason of an opaque part of `term`.
    pub(super) fn finish(mut self, term: Term) -> Result<Filter, PlanError> {
        term.into_filter().map_err(|number| {
            let statement = self.statements.swap_remove(number);
            match self.reasons.swap_remove(number) {
                Cause::Unsupported(reason) => PlanError::Unsupported { statement, reason },
                Cause::UndeclaredKey(key) => {
                    PlanError::UndeclaredKey { key: as_written(&key, &statement), statement }
                }
            }
        })
    }
}

/// Returns a lowercase key as the statement's policy spells it.
fn as_written(key: &str, statement: &StatementRef) -> String {
    let text = statement.policy.text();
    let start = text.to_ascii_lowercase().find(key);
    start.and_then(|start| text.get(start..start + key.len())).unwrap_or(key).to_owned()
}

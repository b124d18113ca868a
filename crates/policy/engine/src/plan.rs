//! Partial evaluation: the condition under which a request is allowed, for a resource whose name
//! and tags are not known yet.
//!
//! Each statement is reduced to a term over the name and the tags, and the terms are combined
//! by the same rules as the results of [`authorize`](crate::authorize). Any part that no [`Filter`]
//! can express becomes an opaque term. Planning fails only if one survives simplification, so a
//! filter is never an approximation.
//!
//! The nesting of a filter follows the structure of the evaluation rules, not that of the policies,
//! so its depth has a small fixed bound.

mod condition;
mod filter;
mod order;
mod pattern;
mod statement;
mod term;

use std::{collections::BTreeSet, sync::Arc};

pub use self::filter::{Attribute, Comparison, Filter, Test};
use self::term::{Builder, Term};
use crate::{
    CompiledPolicy, Exhausted, PolicySet, PolicyType, Request, StatementEffect, StatementRef,
    logic::{Logic, Requirement, requirements},
    principal_element::PrincipalMatch,
};

/// Maximum number of comparisons in a filter.
pub const COMPARISONS_MAX: usize = 2_000;
/// Maximum total size of the tag keys and values in a filter.
pub const TEXT_BYTES_MAX: usize = 256 << 10;

/// The steps that inspecting a statement takes, besides matching it.
const STATEMENT_STEPS: usize = 64;

/// The reason why there is no filter.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PlanError {
    /// The result depends on a statement that no filter can express.
    #[error("{} cannot be expressed as a filter: {reason}", describe(.statement))]
    Unsupported {
        /// The statement.
        statement: StatementRef,
        /// The part of it that cannot be expressed.
        reason: &'static str,
    },
    /// The result depends on an application's key that is neither in the request nor known to be
    /// absent.
    #[error(
        "{} tests the condition key `{key:.200}`, which the request neither sends nor declares \
         absent: if it is the same for all resources, send it in the context; if no check sends \
         it, declare it as an absent key; if it differs between resources, make it a resource tag",
        describe(.statement)
    )]
    UndeclaredKey {
        /// The statement.
        statement: StatementRef,
        /// The key.
        key: String,
    },
    /// The filter exceeds [`COMPARISONS_MAX`] or [`TEXT_BYTES_MAX`].
    #[error(
        "the filter exceeds the limit of {COMPARISONS_MAX} comparisons or {} KiB: use a longer \
         prefix, or grant access by tag instead of by name",
        TEXT_BYTES_MAX >> 10
    )]
    TooLarge,
    /// The request's budget ran out.
    #[error(transparent)]
    Exhausted(#[from] Exhausted),
}

fn describe(statement: &StatementRef) -> String {
    let sid = statement.sid().map_or_default(|sid| format!(" `{sid}`"));
    let (line, column) = statement.start();
    let (policy, number) = (statement.policy.source(), statement.index + 1);
    if line == 0 {
        return format!("{policy} statement {number}");
    }
    format!("{policy} statement {number}{sid} (line {line}, column {column})")
}

/// Returns a filter that is true for a name and tags exactly if `set` allows `request` with that
/// name appended to its resource and those tags as `aws:ResourceTag/KEY`.
///
/// The request's resource must include the colon that ends an ARN's account field. The request must
/// have neither resource tags nor [unknown keys](crate::UnknownKeys).
///
/// A key outside the `aws` namespace that the request lacks is unknown, unless `is_absent` returns
/// `true` for its lowercase name.
pub fn plan(
    set: &PolicySet,
    request: &Request<'_>,
    is_absent: &dyn Fn(&str) -> bool,
) -> Result<Filter, PlanError> {
    let mut planner =
        Planner { set, builder: Builder::new(request, is_absent), denies: Vec::new() };
    let allowed = meets_all(requirements(&mut planner, set, request)?);
    let term = Term::all([allowed, !Term::any(planner.denies)]);
    request.budget.check()?;
    let filter = planner.builder.finish(term)?;
    let (comparisons, bytes) = filter.size();
    if comparisons > COMPARISONS_MAX || bytes > TEXT_BYTES_MAX {
        return Err(PlanError::TooLarge);
    }
    Ok(filter)
}

/// Returns the condition under which every requirement is met. A waiver that they share appears in
/// it only once, because `(w or a) and (w or b)` is `w or (a and b)`.
fn meets_all(requirements: Vec<Requirement<Term>>) -> Term {
    let (fixed, waivable): (Vec<_>, Vec<_>) =
        requirements.into_iter().partition(|required| required.waivers.is_empty());
    let waivers = waivable.iter().map(|required| required.waivers.iter().cloned().collect());
    let shared = waivers.reduce(|a: BTreeSet<Term>, b| &a & &b).unwrap_or_default();
    let otherwise =
        Term::all(waivable.into_iter().map(|Requirement { allowed, waivers, .. }| {
            Term::any(
                waivers.into_iter().filter(|waiver| !shared.contains(waiver)).chain([allowed]),
            )
        }));
    let waivable = Term::any(shared.into_iter().chain([otherwise]));
    Term::all(fixed.into_iter().map(|required| required.allowed).chain([waivable]))
}

struct Planner<'a> {
    set: &'a PolicySet,
    builder: Builder<'a>,
    /// The deny statements of all policies that have been visited.
    denies: Vec<Term>,
}

impl Logic for Planner<'_> {
    type Value = Term;
    type Error = Exhausted;

    fn any(&mut self, values: Vec<Term>) -> Term {
        Term::any(values)
    }

    fn allows(
        &mut self,
        _: PolicyType,
        policies: &[Arc<CompiledPolicy>],
    ) -> Result<Vec<(PrincipalMatch, Term)>, Exhausted> {
        let (request, has_boundary) = (self.builder.request, self.set.boundary.is_some());
        let mut allows = Vec::new();
        for policy in policies {
            for (index, statement) in policy.statements().iter().enumerate() {
                self.builder.spend(STATEMENT_STEPS)?;
                let named = statement.match_principal(request.principal, has_boundary);
                let Some(named) = named.filter(|_| statement.covers_action(request)) else {
                    continue;
                };
                let term = statement::applies(&mut self.builder, statement)?;
                self.builder.attribute_to(&StatementRef { policy: Arc::clone(policy), index });
                match statement.effect {
                    StatementEffect::Allow => allows.push((named, term)),
                    StatementEffect::Deny => self.denies.push(term),
                }
            }
        }
        Ok(allows)
    }
}

#[cfg(test)]
mod tests;

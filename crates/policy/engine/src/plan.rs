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
mod pattern;
mod statement;
mod term;

use std::sync::Arc;

pub use self::filter::{Attribute, Comparison, Filter, Test};
use self::term::{Builder, Term};
use crate::{
    CompiledPolicy, Exhausted, PolicySet, PrincipalKind, Request, StatementEffect, StatementRef,
    decide::Waived,
    principal_element::PrincipalMatch,
    type_results::{LEVELS_MAX, rcps_apply, resource_must_allow, resource_type, scps_apply},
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
    let sid = statement.sid().map(|sid| format!(" `{sid}`")).unwrap_or_default();
    let (line, column) = statement.start();
    let (policy, number) = (statement.policy.source(), statement.index + 1);
    format!("{policy} statement {number}{sid} (line {line}, column {column})")
}

/// Returns a filter that is true for a name and tags exactly if `set` allows `request` with that
/// name appended to its resource and those tags as `aws:ResourceTag/KEY`.
///
/// The request's resource must include the colon that ends an ARN's account field. The request must
/// have neither resource tags nor [unknown keys](crate::UnknownKeys).
pub fn plan(set: &PolicySet, request: &Request<'_>) -> Result<Filter, PlanError> {
    let mut planner = Planner { set, builder: Builder::new(request), denies: Vec::new() };
    let allowed = planner.required_allows()?;
    let term = Term::all([allowed, !Term::any(planner.denies)]);
    request.budget.check()?;
    let filter = planner
        .builder
        .finish(term)
        .map_err(|(statement, reason)| PlanError::Unsupported { statement, reason })?;
    let (comparisons, bytes) = filter.size();
    if comparisons > COMPARISONS_MAX || bytes > TEXT_BYTES_MAX {
        return Err(PlanError::TooLarge);
    }
    Ok(filter)
}

struct Planner<'a> {
    set: &'a PolicySet,
    builder: Builder<'a>,
    /// The deny statements of all policies that have been visited.
    denies: Vec<Term>,
}

impl Planner<'_> {
    /// Visits every applicable policy, and returns the condition under which all required allows
    /// exist. This is the symbolic counterpart of `decide::find_allows`.
    fn required_allows(&mut self) -> Result<Term, Exhausted> {
        let (set, request) = (self.set, self.builder.request);
        let mut required = Vec::new();
        for (levels, applies) in [
            (&set.resource_control, rcps_apply(request)),
            (&set.service_control, scps_apply(request)),
        ] {
            if applies {
                required.push(Term::Constant(levels.len() <= LEVELS_MAX));
                for level in levels {
                    required.push(self.any_allow(level)?);
                }
            }
        }
        if set.endpoint.is_some() {
            required.push(self.any_allow(set.endpoint.as_slice())?);
        }
        let resource_allows = self.visit(set.resource.as_slice())?;
        if resource_must_allow(resource_type(set.resource.as_ref()), request) {
            required.push(Term::any(resource_allows.iter().map(|(_, term)| term.clone())));
        }
        required.push(self.principal_allows(resource_allows)?);
        Ok(Term::all(required))
    }

    /// Returns the condition under which the principal's own policies allow the request, or the
    /// resource policy waives them.
    fn principal_allows(
        &mut self,
        resource_allows: Vec<(PrincipalMatch, Term)>,
    ) -> Result<Term, Exhausted> {
        let (set, request) = (self.set, self.builder.request);
        let kind = request.principal.kind;
        let is_root = Term::Constant(kind == PrincipalKind::Root);
        let mut grants = vec![self.any_allow(&set.identity)?, is_root.clone()];
        let boundary = match &set.boundary {
            Some(_) => Term::any([self.any_allow(set.boundary.as_slice())?, is_root]),
            None => Term::Constant(true),
        };
        let session = match &set.session {
            Some(policies) => self.any_allow(policies)?,
            None => Term::Constant(kind != PrincipalKind::FederatedUser),
        };
        let mut sufficient = vec![Term::Constant(kind.is_accountless())];
        for (named, term) in resource_allows.into_iter().filter(|_| !request.is_cross_account()) {
            match Waived::for_match(named, kind) {
                Waived { identity: true, boundary: true, session: true } => sufficient.push(term),
                Waived { identity: true, .. } => grants.push(term),
                Waived { .. } => {}
            }
        }
        sufficient.push(Term::all([Term::any(grants), boundary, session]));
        Ok(Term::any(sufficient))
    }

    fn any_allow(&mut self, policies: &[Arc<CompiledPolicy>]) -> Result<Term, Exhausted> {
        Ok(Term::any(self.visit(policies)?.into_iter().map(|(_, term)| term)))
    }

    /// Records the deny statements of `policies`, and returns their allow statements.
    fn visit(
        &mut self,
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

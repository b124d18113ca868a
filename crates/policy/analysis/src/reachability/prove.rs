//! Proves that no request meets a query, or finds one that does.
//!
//! [`callers`] divides all principals into classes that `Principal` elements cannot distinguish.
//! For each class, [`circuit`] turns the query into a boolean circuit over patterns and conditions,
//! and [`search`] enumerates its satisfying assignments. An assignment is discarded only if it is
//! impossible: no action or resource matches its patterns ([`patterns`]), or no value of some key
//! meets its conditions ([`keys`]). Keys are assumed to be independent, and a policy variable to
//! have any value. This admits more requests than exist, so if every assignment is discarded, there
//! is no request.
//!
//! One that remains is only a candidate. [`concretize`] tries to build a request from it, and
//! [`tidegate_policy::authorize`] must confirm that request. If it cannot, or if the [`Budget`]
//! runs out, the result is unknown.

use core::cell::Cell;
use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy::{
    ConditionEntry, PolicySet, StatementRef, authorize,
    internals::{Condition, Key, Qualifier, Truth},
};

use super::{
    compare::{SearchLimit, compiled},
    documents::{DocumentCache, policies},
    known::KnownResource,
    witness::Witness,
};
use crate::glob::Glob;

mod callers;
mod circuit;
mod concretize;
mod keys;
mod patterns;
mod search;

pub(crate) use callers::{CallerClass, all_classes};

/// The result of checking a claim that there is no request of some kind. Ordered so that the
/// maximum is the result for several claims together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// There is no such request.
    #[default]
    Proved,
    /// Neither a proof nor a request was found. A gate must treat this as a failure.
    Unknown,
    /// There is such a request, and the evaluator confirmed it.
    Refuted,
}

impl Outcome {
    /// Returns the name used in machine-readable output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Proved => "proved",
            Self::Unknown => "unknown",
            Self::Refuted => "refuted",
        }
    }
}

/// An [`Outcome`] with its evidence.
#[derive(Clone, Debug)]
pub(crate) enum Proof {
    Proved,
    Unknown(SearchLimit),
    Refuted(Box<Witness>),
}

impl Proof {
    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            Self::Proved => Outcome::Proved,
            Self::Unknown(_) => Outcome::Unknown,
            Self::Refuted(_) => Outcome::Refuted,
        }
    }

    pub(crate) fn witness(&self) -> Option<&Witness> {
        match self {
            Self::Refuted(witness) => Some(witness),
            _ => None,
        }
    }
}

/// Steps in a budget. A step takes roughly as long as advancing one pattern by one character.
const STEPS_MAX: usize = 20_000_000;

/// Error returned when a [`Budget`] has run out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exhausted;

/// The work that a series of proofs may still do.
pub(crate) struct Budget<'a> {
    steps: Cell<usize>,
    should_continue: &'a dyn Fn() -> bool,
}

impl<'a> Budget<'a> {
    /// Creates a full budget that also ends once `should_continue` returns `false`.
    pub(crate) fn new(should_continue: &'a dyn Fn() -> bool) -> Self {
        Self { steps: Cell::new(STEPS_MAX), should_continue }
    }

    pub(crate) fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        self.steps.set(self.steps.get().saturating_sub(steps));
        if self.steps.get() > 0 && (self.should_continue)() { Ok(()) } else { Err(Exhausted) }
    }
}

/// A description of requests.
#[derive(Clone, Copy)]
pub(crate) struct Query<'a> {
    /// The parsed policies of both sets.
    pub(crate) documents: &'a DocumentCache,
    /// Policies that allow the request.
    pub(crate) allowed_by: &'a PolicySet,
    /// Policies that do not allow it.
    pub(crate) denied_by: Option<&'a PolicySet>,
    /// An allow statement that applies to it.
    pub(crate) statement: Option<&'a StatementRef>,
    /// Allow statements that do not apply to it.
    pub(crate) excluded_statements: &'a [StatementRef],
    /// Lowercase patterns, one of which matches the action. Empty for any action.
    pub(crate) actions: &'a [Glob],
    /// Patterns, one of which matches the resource. Empty for any resource.
    pub(crate) resources: &'a [Glob],
    /// Conditions that are not true.
    pub(crate) excluded: &'a [ConditionEntry],
    /// The account that owns the resource. If `None`, it can be any account, and the request is
    /// evaluated without the cross-account rules.
    pub(crate) owner: Option<AccountId>,
    /// Requires an allow in the resource policy.
    pub(crate) policy_must_allow: bool,
    /// Facts about the resource.
    pub(crate) known_resource: Option<&'a KnownResource>,
}

impl<'a> Query<'a> {
    /// Describes all requests that `allowed_by` allows.
    pub(crate) fn new(documents: &'a DocumentCache, allowed_by: &'a PolicySet) -> Self {
        Self {
            documents,
            allowed_by,
            denied_by: None,
            statement: None,
            excluded_statements: &[],
            actions: &[],
            resources: &[],
            excluded: &[],
            owner: None,
            policy_must_allow: false,
            known_resource: None,
        }
    }

    /// Searches for a request by any of `classes`.
    pub(crate) fn prove<'c>(
        &self,
        classes: impl IntoIterator<Item = &'c CallerClass>,
        budget: &Budget<'_>,
    ) -> Proof {
        let set_keys = self.set_keys();
        let mut result = Proof::Proved;
        for class in classes {
            let circuit = circuit::build(self, class, &set_keys, budget);
            match circuit.and_then(|circuit| search::run(self, class, &circuit, budget)) {
                Ok(Proof::Proved) => {}
                Ok(refuted @ Proof::Refuted(_)) => return refuted,
                Ok(unknown) => result = unknown,
                Err(Exhausted) => return Proof::Unknown(SearchLimit::Budget),
            }
        }
        result
    }

    fn is_resource_fact(&self, key: &Key) -> bool {
        self.known_resource.is_some_and(|known| known.determines(key))
    }

    /// Returns the lowercase keys that a policy tests with a set operator.
    fn set_keys(&self) -> BTreeSet<String> {
        let sets = [self.allowed_by].into_iter().chain(self.denied_by);
        sets.flat_map(policies)
            .filter_map(|policy| self.documents.get(policy))
            .flat_map(tidegate_policy::PolicyDocument::statements)
            .flat_map(|statement| &statement.conditions)
            .filter(|entry| entry.operator.qualifier != Qualifier::None)
            .map(|entry| entry.key.to_ascii_lowercase())
            .collect()
    }

    /// Returns `true` if the evaluator agrees that `witness` meets the query.
    fn confirms(&self, witness: &Witness) -> bool {
        let request = witness.request();
        let allows = |set| authorize(&witness.policies(set), &request).is_allowed();
        let is_true = |entry| Condition::new(entry, true).evaluate(&request) == Truth::True;
        allows(self.allowed_by)
            && !self.denied_by.is_some_and(allows)
            && self.statement.is_none_or(|statement| allows_witness(statement, witness))
            && !self.excluded_statements.iter().any(|found| allows_witness(found, witness))
            && !self.excluded.iter().any(is_true)
    }
}

/// Returns `true` if the allow statement applies to `witness`.
pub(crate) fn allows_witness(statement: &StatementRef, witness: &Witness) -> bool {
    let request = witness.request();
    compiled(statement).is_some_and(|statement| {
        statement.match_principal(&witness.principal, witness.has_boundary).is_some()
            && statement.covers_action(&request)
            && statement.covers_resource(&request)
            && statement.conditions.iter().all(|c| c.evaluate(&request) == Truth::True)
    })
}

//! The result of a comparison.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::CHANGES;
use crate::{
    reachability::{prove::Outcome, symbolic::Verdict, witness::Witness},
    snapshot::Unknown,
};

/// The direction of a change in access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccessChange {
    /// Previously denied requests are now allowed.
    Widened,
    /// Previously allowed requests are now denied.
    Narrowed,
}

/// A class of requests that the two versions decide differently.
#[derive(Clone, Debug)]
pub struct Difference {
    pub change: AccessChange,
    /// The affected callers, by [`Caller::name`].
    pub callers: Vec<Arc<str>>,
    /// When the old version allows these requests.
    pub before: Verdict,
    /// When the new version allows them.
    pub after: Verdict,
    /// True for a loss of all these requests, whatever their context.
    pub is_total: bool,
    /// The affected catalog actions, or one example if none are in the catalog.
    pub actions: Vec<String>,
    /// One example of each class of affected resources.
    pub resources: Vec<String>,
    /// A concrete request that was confirmed to be decided differently.
    pub witness: Witness,
    /// The other policies with which the change has this effect, if it depends on policies that
    /// were not given. A phrase such as "with another policy that allows it".
    pub assumption: Option<&'static str>,
}

impl Difference {
    /// Returns `true` if both describe the same change, apart from their callers.
    fn is_like(&self, other: &Self) -> bool {
        self.change == other.change
            && self.assumption == other.assumption
            && self.actions == other.actions
            && self.resources == other.resources
            && self.before.to_string() == other.before.to_string()
            && self.after.to_string() == other.after.to_string()
    }

    /// Returns `true` if exactly one of the verdicts allows `witness`.
    pub(super) fn verdicts_differ(&self, witness: &Witness) -> bool {
        let request = witness.request();
        self.before.holds(&request) != self.after.holds(&request)
    }

    /// Returns `true` if this lists the requests of `other`, for its own callers.
    fn includes(&self, other: &Self) -> bool {
        let includes = |all: &[String], some: &[String]| {
            let all: BTreeSet<&String> = all.iter().collect();
            some.iter().all(|one| all.contains(one))
        };
        self.change == other.change
            && includes(&self.actions, &other.actions)
            && includes(&self.resources, &other.resources)
            && self.verdicts_differ(&other.witness)
    }
}

/// A reason why an analysis may be incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SearchLimit {
    /// A policy variable depends on the request.
    OpenVariables,
    /// Action or resource patterns produce too many cells.
    Cells,
    /// Conditions have too many value combinations.
    Values,
    /// A search for a request context was aborted.
    Choices,
    /// There are too many action and resource pairs, or the comparison was canceled.
    Pairs,
    /// The input has a role without its trust policy.
    NoTrustPolicy,
    /// Only representative callers were checked.
    Callers,
    /// A proof ran out of steps or time.
    Budget,
    /// A proof could not rule out a request, and none was found.
    Unconfirmed,
    /// A principal's tags or ID changed, and a policy may depend on them.
    Attributes,
    /// The result depends on an ID, but only the principal's ARN was given.
    UniqueId,
    /// A policy depends on an account's path or another attribute that changed.
    Position,
    /// An organization export lacks an account's users and roles.
    UnreadAccount,
    /// A policy or group is missing from the input, or a policy is invalid.
    UnknownPolicy,
    /// An export has no list of roles.
    NoRoles,
    /// A grant does not test the source of a service that is not known to need that.
    ServiceSource,
}

impl SearchLimit {
    /// Returns a human-readable description.
    pub fn description(self) -> &'static str {
        match self {
            Self::OpenVariables => "policy variables depend on the request",
            Self::Cells => "action or resource patterns are too complex",
            Self::Values => "conditions have too many value combinations",
            Self::Choices => "a search for a request context was aborted",
            Self::Pairs => "there are too many action and resource pairs",
            Self::NoTrustPolicy => "its trust policy was not given",
            Self::Callers => "only representative callers were checked",
            Self::Budget => "the policies are too complex for the analysis budget",
            Self::Unconfirmed => "a request could be neither ruled out nor constructed",
            Self::Attributes => "a principal's tags or ID changed, and a policy may refer to them",
            Self::Position => "a policy tests an organization path or attribute that changed",
            Self::UnreadAccount => "the account was not read",
            Self::UnknownPolicy => "a policy or group is missing or invalid",
            Self::NoRoles => "the export has no `RoleDetailList`",
            Self::ServiceSource => {
                "a service may act for any account; test aws:SourceAccount or aws:SourceArn"
            }
            Self::UniqueId => "a policy names an ID, which the principal's ARN does not determine",
        }
    }
}

/// The result of comparing two versions.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    /// The differences, widened ones first and then by caller.
    pub differences: Vec<Difference>,
    /// Reasons why `differences` may lack further examples of a change that it contains.
    pub limits: BTreeSet<SearchLimit>,
    /// The users and roles that could not be compared, by ARN.
    pub unknown_principals: BTreeMap<Arc<str>, Unknown>,
    /// The facts about AWS that the result relies on, to be shown with it.
    pub assumptions: BTreeSet<&'static str>,
    /// The changes that are not proved to be absent, other than by a difference, and why.
    pub(super) unproved: BTreeMap<AccessChange, SearchLimit>,
}

impl Comparison {
    /// Creates a comparison that decides nothing.
    pub fn unknown(reason: SearchLimit) -> Self {
        Self { unproved: CHANGES.map(|change| (change, reason)).into(), ..Self::default() }
    }

    /// Adds the result for another set of requests.
    pub fn merge(&mut self, other: Self) {
        self.differences.extend(other.differences);
        self.limits.extend(other.limits.into_iter().chain(other.unproved.values().copied()));
        self.assumptions.extend(other.assumptions);
        self.unproved.extend(other.unproved);
        self.unknown_principals.extend(other.unknown_principals);
    }

    /// Like [`Self::merge`], for requests that overlap with those compared so far. Omits the
    /// differences that are already listed.
    pub fn merge_overlapping(&mut self, mut other: Self) {
        for new in core::mem::take(&mut other.differences) {
            let mut unlisted: Vec<&Arc<str>> = new.callers.iter().collect();
            for listed in &self.differences {
                let shares_caller = unlisted.iter().any(|caller| listed.callers.contains(caller));
                if shares_caller && listed.includes(&new) {
                    unlisted.retain(|caller| !listed.callers.contains(caller));
                }
            }
            if !unlisted.is_empty() {
                self.add(new);
            }
        }
        self.merge(other);
        self.differences.sort_by_key(|difference| difference.change);
    }

    /// Adds a difference, or only its callers if a similar one is listed.
    pub(super) fn add(&mut self, mut new: Difference) {
        match self.differences.iter_mut().find(|listed| listed.is_like(&new)) {
            Some(listed) => {
                new.callers.retain(|caller| !listed.callers.contains(caller));
                listed.callers.extend(new.callers);
            }
            None => self.differences.push(new),
        }
    }

    /// Lists only the actions for which `keep` returns `true`. Actions are examples, so a change
    /// for which none remains becomes unknown.
    pub fn retain_actions(&mut self, keep: impl Fn(&str) -> bool) {
        self.differences.retain_mut(|difference| {
            self.unproved.entry(difference.change).or_insert(SearchLimit::Unconfirmed);
            difference.actions.retain(|action| keep(action));
            !difference.actions.is_empty()
        });
    }

    /// Records that a comparison with further policies has proved `change` to be absent.
    pub fn rule_out(&mut self, change: AccessChange) {
        self.differences.retain(|difference| difference.change != change);
        self.unproved.remove(&change);
    }

    /// Records the assumption on which all differences depend.
    pub(super) fn assuming(mut self, assumption: &'static str) -> Self {
        for difference in &mut self.differences {
            difference.assumption = Some(assumption);
        }
        self
    }

    /// Returns the result for the claim that no request has this change.
    pub fn outcome(&self, change: AccessChange) -> Outcome {
        if self.has_change(change) {
            Outcome::Refuted
        } else if self.unproved.contains_key(&change) {
            Outcome::Unknown
        } else {
            Outcome::Proved
        }
    }

    /// Returns the reason if the result for `change` is unknown.
    pub fn unknown_reason(&self, change: AccessChange) -> Option<SearchLimit> {
        if self.has_change(change) { None } else { self.unproved.get(&change).copied() }
    }

    /// Returns `true` if some requests are undecided, even if others have a difference.
    pub fn has_unknown(&self) -> bool {
        !self.unproved.is_empty()
    }

    /// Returns `true` if any difference is in the given direction.
    pub fn has_change(&self, change: AccessChange) -> bool {
        self.of(change).next().is_some()
    }

    /// Iterates over the differences in one direction.
    pub fn of(&self, change: AccessChange) -> impl Iterator<Item = &Difference> {
        self.differences.iter().filter(move |difference| difference.change == change)
    }
}

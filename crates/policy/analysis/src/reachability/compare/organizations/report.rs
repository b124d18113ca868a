//! The result of comparing two organizations, grouped by what the principals gain or lose.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_policy::{Principal, PrincipalKind, iam_arn};

use super::super::{AccessChange, CHANGES, Comparison, Difference, SearchLimit, extend_unique};
use crate::{
    reachability::{Outcome, Witness},
    snapshot::Member,
};

/// The requests that a difference is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessKind {
    /// Access that the principal's own policies allow, regardless of the resource owner's RCPs.
    Identity,
    /// Access that its own policies allow in its own account, with that account's RCPs.
    OwnAccount,
    /// Assuming the role with this ARN.
    Role(String),
    /// Access that a resource policy, which the export lacks, could grant the principal.
    ResourcePolicy,
    /// Access that a resource policy could grant any caller. The listed callers are examples.
    AnyCaller,
}

/// The principals that gain or lose the same actions under the same conditions.
#[derive(Clone, Debug)]
pub struct DifferenceGroup {
    pub kind: AccessKind,
    /// Its resources and its witness are examples, each for some of its callers.
    pub difference: Difference,
    /// The accounts whose RCPs cause the difference, unless they follow from `kind`.
    pub resource_accounts: BTreeSet<AccountId>,
}

impl DifferenceGroup {
    /// Returns the policy outside the export that the difference depends on.
    pub fn assumption(&self) -> Option<&'static str> {
        match self.kind {
            AccessKind::ResourcePolicy | AccessKind::AnyCaller => {
                Some("only with a resource policy that allows it")
            }
            _ => self.difference.assumption,
        }
    }
}

/// The result of [`super::compare_organizations`].
#[derive(Clone, Debug, Default)]
pub struct OrganizationComparison {
    /// Sorted by kind, with gains before losses, and then with groups of root users last.
    pub groups: Vec<DifferenceGroup>,
    /// By reason and change, the principals and accounts for which it was not decided.
    pub unknown: BTreeMap<(&'static str, AccessChange), BTreeSet<Arc<str>>>,
    /// The accounts whose path in the organization changed.
    pub moved: BTreeSet<AccountId>,
    /// Reasons why `groups` may lack further examples.
    pub limits: BTreeSet<SearchLimit>,
    /// See [`Comparison::assumptions`].
    pub assumptions: BTreeSet<&'static str>,
}

impl OrganizationComparison {
    /// Returns the result for the claim that no request has this change.
    pub fn outcome(&self, change: AccessChange) -> Outcome {
        if self.of(change).next().is_some() {
            Outcome::Refuted
        } else if self.unknown.keys().any(|(_, unknown)| *unknown == change) {
            Outcome::Unknown
        } else {
            Outcome::Proved
        }
    }

    /// Iterates over the groups with one direction of change.
    pub fn of(&self, change: AccessChange) -> impl Iterator<Item = &DifferenceGroup> {
        self.groups.iter().filter(move |group| group.difference.change == change)
    }

    /// Records that neither change was decided for a principal or an account.
    pub(super) fn add_unknown(&mut self, subject: &str, reason: &'static str) {
        for change in CHANGES {
            self.unknown.entry((reason, change)).or_default().insert(subject.into());
        }
    }
}

/// One comparison, and everything that it applies to.
struct SharedResult {
    kind: AccessKind,
    comparison: Rc<Comparison>,
    change: AccessChange,
    /// If empty, the comparison names its own callers.
    principals: Vec<Arc<str>>,
    /// The first of the principals.
    example: Option<Member>,
    resource_accounts: BTreeSet<AccountId>,
}

/// The properties that the differences in one [`DifferenceGroup`] share.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey<'a> {
    kind: &'a AccessKind,
    change: AccessChange,
    assumption: Option<&'static str>,
    resource_accounts: &'a BTreeSet<AccountId>,
    actions: BTreeSet<&'a String>,
    before: String,
    after: String,
}

impl SharedResult {
    fn group_key<'a>(&'a self, difference: &'a Difference) -> GroupKey<'a> {
        GroupKey {
            kind: &self.kind,
            change: self.change,
            assumption: difference.assumption,
            resource_accounts: &self.resource_accounts,
            actions: difference.actions.iter().collect(),
            before: difference.before.to_string(),
            after: difference.after.to_string(),
        }
    }

    /// Creates a group for `difference` that has no callers yet.
    fn new_group(&self, difference: &Difference) -> DifferenceGroup {
        let witness = made_by(&difference.witness, self.example.as_ref());
        DifferenceGroup {
            kind: self.kind.clone(),
            difference: Difference { callers: Vec::new(), witness, ..difference.clone() },
            resource_accounts: self.resource_accounts.clone(),
        }
    }
}

/// Restates a shared example for `member`, which is equivalent to the example's principal.
fn made_by(witness: &Witness, member: Option<&Member>) -> Witness {
    let found = &witness.principal;
    let Some(member) = member.filter(|member| member.principal.entity_arn != found.entity_arn)
    else {
        return witness.clone();
    };
    let own = member.with_session_name(iam_arn::name(&found.arn)).principal;
    let mut principal = Principal { session: found.session.clone(), ..own };
    if found.kind == PrincipalKind::AssumedRole {
        // The example can depend on session tags.
        principal.tags = Arc::clone(&found.tags);
    }
    Witness { principal, ..witness.clone() }
}

/// The subject of a comparison.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    /// A principal, and optionally another account whose resources it uses.
    Principal(&'a Member, Option<AccountId>),
    /// Any callers that the user or role with this ARN affects.
    Entity(&'a str),
    /// Any callers of an account's resources.
    Resources(AccountId),
}

/// Collects comparisons. A shared one is grouped only once.
#[derive(Default)]
pub(super) struct Collector {
    pub(super) report: OrganizationComparison,
    results: Vec<SharedResult>,
    /// The index in `results` for the address of a comparison, a kind and a change.
    positions: BTreeMap<(usize, AccessKind, AccessChange), usize>,
}

impl Collector {
    /// Records what `comparison` found in the directions `changes`.
    pub(super) fn add(
        &mut self,
        subject: Subject<'_>,
        kind: &AccessKind,
        comparison: &Rc<Comparison>,
        changes: &[AccessChange],
    ) {
        let (name, principal, owner) = match &subject {
            Subject::Principal(member, owner) => (&*member.arn, Some(*member), *owner),
            Subject::Entity(arn) => (*arn, None, None),
            Subject::Resources(owner) => (owner.as_str(), None, Some(*owner)),
        };
        self.report.assumptions.extend(&comparison.assumptions);
        for &change in changes {
            if let Some(reason) = comparison.unknown_reason(change) {
                let subjects = self.report.unknown.entry((reason.description(), change));
                subjects.or_default().insert(name.into());
            }
            if !comparison.has_change(change) {
                continue;
            }
            let key = (Rc::as_ptr(comparison).addr(), kind.clone(), change);
            let position = *self.positions.entry(key).or_insert_with(|| {
                self.results.push(SharedResult {
                    kind: kind.clone(),
                    comparison: Rc::clone(comparison),
                    change,
                    principals: Vec::new(),
                    example: principal.cloned(),
                    resource_accounts: BTreeSet::new(),
                });
                self.results.len() - 1
            });
            if let Some(result) = self.results.get_mut(position) {
                result.principals.extend(principal.map(|member| Arc::clone(&member.arn)));
                result.resource_accounts.extend(owner);
            }
        }
    }

    /// Groups the equal differences of all comparisons.
    pub(super) fn finish(mut self) -> OrganizationComparison {
        let mut groups = BTreeMap::new();
        for result in &self.results {
            self.report.limits.extend(&result.comparison.limits);
            for difference in result.comparison.of(result.change) {
                let entry = groups.entry(result.group_key(difference));
                let merged = &mut entry.or_insert_with(|| result.new_group(difference)).difference;
                if result.principals.is_empty() {
                    merged.callers.extend_from_slice(&difference.callers);
                } else {
                    merged.callers.extend_from_slice(&result.principals);
                }
                extend_unique(&mut merged.resources, difference.resources.iter().cloned());
            }
        }

        for mut group in groups.into_values() {
            group.difference.callers.sort();
            group.difference.callers.dedup();
            self.report.groups.push(group);
        }
        self.report.groups.sort_by_cached_key(|group| {
            let only_roots = group.difference.callers.iter().all(|arn| iam_arn::is_root(arn));
            (group.kind.clone(), group.difference.change, only_roots)
        });
        self.report
    }
}

//! Finds the callers that one statement of a resource policy affects, and tells outsiders apart.
//!
//! For each class of callers, it lists hypotheses such as "this is public access", from the most to
//! the least serious. The first one that the prover cannot rule out is the result.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::{ConditionEntry, Operator, PolicySet, PrincipalKind, global_keys};

use super::services::{self, ROLES_ANYWHERE, SourceCondition};
use crate::{
    reachability::{
        Caller, CallerKind, Outcome, TrustZone,
        compare::compiled,
        documents::DocumentCache,
        external::{internal_conditions, restricting_conditions},
        prove::{CallerClass, Query, all_classes},
        simplify::has_deny,
    },
    review::{
        Placeholders, conditions,
        finding::Kind,
        proof::search,
        statements::{Diff, PolicyStatement},
        trusted::Trusted,
        versions::{Direction, Versions},
    },
};

const NO_SOURCE: &str = "any account can have this service make the request; add a condition on \
                         aws:SourceAccount or aws:SourceArn";
const UNLISTED_SERVICE: &str = "this service may act for any account; if it supplies \
                                aws:SourceAccount or aws:SourceArn, add a condition on one";
const LOOSENED: &str = "the caller is trusted, but a condition or a principal is wider than before";
const TRUSTED: &str = "the caller is trusted";

/// A resource, and both versions of its policies.
pub(super) struct Resource<'a> {
    pub(super) owner: AccountId,
    pub(super) documents: &'a DocumentCache,
    pub(super) sets: &'a Versions<PolicySet>,
    pub(super) diff: &'a Diff,
}

/// The information that tells an account's own callers and the trusted ones from outsiders.
#[derive(Clone, Copy)]
pub(in crate::review) struct Perimeter<'a> {
    /// The ARNs of the buckets that the accounts own.
    pub(in crate::review) buckets: &'a BTreeSet<String>,
    pub(in crate::review) trusted: &'a Trusted,
    pub(in crate::review) placeholders: &'a Placeholders,
}

/// All possible callers of one resource.
pub(super) struct Callers<'a> {
    resource: Resource<'a>,
    perimeter: Perimeter<'a>,
    /// The groups of principals that the policies treat alike, or `None` if there are too many.
    classes: Option<Vec<CallerClass>>,
    /// Conditions that no request from outside the account meets.
    internal: Vec<ConditionEntry>,
    /// Conditions that no request from outside the account and the trusted ones meets.
    internal_or_trusted: Vec<ConditionEntry>,
    /// Conditions that no public request meets.
    not_public: Vec<ConditionEntry>,
}

/// The kind of a caller's finding.
#[derive(Clone)]
pub(super) struct Verdict {
    pub(super) kind: Kind,
    /// The reason for the kind, if the statement alone does not show it.
    pub(super) note: Option<String>,
}

/// A verdict that holds if there is a request which meets none of the `excluded` conditions.
struct Hypothesis {
    verdict: Verdict,
    excluded: Vec<ConditionEntry>,
}

impl Hypothesis {
    fn new(kind: Kind, excluded: &[ConditionEntry]) -> Self {
        Self { verdict: Verdict { kind, note: None }, excluded: excluded.to_vec() }
    }

    fn with_note(mut self, note: impl Into<String>) -> Self {
        self.verdict.note = Some(note.into());
        self
    }
}

impl<'a> Callers<'a> {
    pub(super) fn new(resource: Resource<'a>, perimeter: Perimeter<'a>) -> Self {
        let conditions_within = |zone: &TrustZone| {
            let mut conditions = internal_conditions(zone, true);
            conditions.extend(source_is_one_of(perimeter.buckets));
            conditions
        };
        let mut zone = TrustZone { accounts: [resource.owner].into(), ..TrustZone::default() };
        let internal = conditions_within(&zone);
        let trusted_accounts = perimeter.trusted.accounts.iter();
        zone.accounts.extend(trusted_accounts.filter_map(|id| id.parse::<AccountId>().ok()));
        zone.organization.clone_from(&perimeter.trusted.organization);
        let internal_or_trusted = conditions_within(&zone);

        let documents = resource.documents.all();
        let mut not_public = internal.clone();
        not_public.extend(restricting_conditions(&documents));
        let classes = all_classes(&documents, &[resource.owner], &[]);
        Self { resource, perimeter, classes, internal, internal_or_trusted, not_public }
    }

    /// Drops the callers other than services.
    pub(super) fn only_services(mut self) -> Self {
        if let Some(classes) = &mut self.classes {
            classes.retain(|class| class.caller.principal.kind == PrincipalKind::Service);
        }
        self
    }

    /// Returns the callers that gain or lose a request through `grant`, by the name under which the
    /// statement admits them. `lifts_limit` is set if the change also loosens a Deny.
    pub(super) fn affected_by(
        &self,
        grant: &PolicyStatement,
        direction: Direction,
        lifts_limit: bool,
    ) -> BTreeMap<String, Verdict> {
        let Some(classes) = &self.classes else {
            return [("*".to_owned(), Verdict { kind: Kind::Unknown, note: None })].into();
        };
        let query = self.query(grant, direction);

        let mut affected = BTreeMap::<String, Verdict>::new();
        for class in classes.iter().filter(|class| admits(grant, class)) {
            let name = self.name(grant, class);
            let mut hypotheses = Vec::new();
            if direction == Direction::Gain {
                hypotheses = self.outside_hypotheses(grant, class, &name, lifts_limit);
            }
            hypotheses.push(Hypothesis::new(direction.ordinary_kind(), &[]));

            for Hypothesis { mut verdict, excluded } in hypotheses {
                let known = affected.get(&name).map(|known| known.kind);
                if known.is_some_and(|known| known <= verdict.kind) {
                    continue;
                }
                match search(&Query { excluded: &excluded, ..query }, class) {
                    Outcome::Proved => continue,
                    Outcome::Unknown => verdict.kind = verdict.kind.max(Kind::Unknown),
                    Outcome::Refuted => {}
                }
                if known.is_none_or(|known| verdict.kind < known) {
                    affected.insert(name.clone(), verdict);
                }
            }
        }
        affected
    }

    /// Returns the hypotheses that a class gives access to someone outside the account.
    fn outside_hypotheses(
        &self,
        grant: &PolicyStatement,
        class: &CallerClass,
        name: &str,
        lifts_limit: bool,
    ) -> Vec<Hypothesis> {
        let mut hypotheses = Vec::new();
        if class.caller.principal.kind == PrincipalKind::Service {
            hypotheses.extend(self.missing_source(name, grant));
        }
        if !self.is_outside(grant, class, name) {
            return hypotheses;
        }
        if class.is_public() {
            hypotheses.push(Hypothesis::new(Kind::Public, &self.not_public));
        }

        if name == ROLES_ANYWHERE {
            // The owners of certificates are outsiders even if the source is in the account.
            hypotheses.push(Hypothesis::new(Kind::External, &[]));
        } else if self.perimeter.trusted.is_empty() {
            hypotheses.push(Hypothesis::new(Kind::External, &self.internal));
        } else {
            hypotheses.extend(self.untrusted_hypotheses(grant, class));
            hypotheses.push(if lifts_limit || self.is_loosened(grant, class) {
                Hypothesis::new(Kind::External, &self.internal).with_note(LOOSENED)
            } else {
                Hypothesis::new(Kind::Access, &self.internal).with_note(TRUSTED)
            });
        }
        hypotheses
    }

    /// Returns the hypothesis that a service can make a request for any source.
    fn missing_source(&self, service: &str, grant: &PolicyStatement) -> Option<Hypothesis> {
        let (kind, note) = match services::source_condition(service, grant) {
            SourceCondition::Required => (Kind::External, NO_SOURCE),
            SourceCondition::Unknown => (Kind::Unknown, UNLISTED_SERVICE),
            SourceCondition::NotRequired => return None,
        };
        Some(Hypothesis::new(kind, &self.not_public).with_note(note))
    }

    /// Returns the hypotheses that a class outside the account is not covered by a declaration.
    fn untrusted_hypotheses(
        &self,
        grant: &PolicyStatement,
        class: &CallerClass,
    ) -> Vec<Hypothesis> {
        let Perimeter { trusted, placeholders, .. } = self.perimeter;
        let principal = &class.caller.principal;
        if principal.account.is_some_and(|account| trusted.accounts.contains(account.as_str())) {
            return Vec::new();
        }
        let mut hypotheses = vec![Hypothesis::new(Kind::External, &self.internal_or_trusted)];
        if principal.kind != PrincipalKind::Federated {
            return hypotheses;
        }

        // A provider whose name is not known yet is declared as the report shows it.
        let shown = placeholders.display(&principal.arn);
        for provider in trusted.providers_for(&shown) {
            hypotheses.clear();
            for claim in provider.restricted_claims(&principal.arn) {
                let note = format!("its {} is not limited to the trusted ones", claim.noun);
                hypotheses.push(Hypothesis::new(Kind::External, &claim.declared).with_note(note));
            }
            // One provider can have several declarations, of which any may cover the grant.
            if hypotheses.iter().all(|hypothesis| self.is_ruled_out(hypothesis, grant, class)) {
                return Vec::new();
            }
        }
        hypotheses
    }

    /// Returns `true` if `grant` is proved to give `class` no new request that a hypothesis covers.
    fn is_ruled_out(
        &self,
        hypothesis: &Hypothesis,
        grant: &PolicyStatement,
        class: &CallerClass,
    ) -> bool {
        let query = self.query(grant, Direction::Gain);
        search(&Query { excluded: &hypothesis.excluded, ..query }, class) == Outcome::Proved
    }

    /// Describes the requests that are gained or lost through `grant`.
    fn query<'q>(&'q self, grant: &'q PolicyStatement, direction: Direction) -> Query<'q> {
        let Resource { owner, documents, sets, .. } = self.resource;
        Query {
            denied_by: Some(sets.denying(direction)),
            statement: Some(&grant.reference),
            owner: Some(owner),
            policy_must_allow: true,
            ..Query::new(documents, sets.allowing(direction))
        }
    }

    /// Returns `true` if `grant` gives a class what an earlier grant gave only under a stricter
    /// condition, or only to principals that it named.
    fn is_loosened(&self, grant: &PolicyStatement, class: &CallerClass) -> bool {
        let earlier = self.resource.diff.0.before.iter().filter(|old| old.is_grant());
        let (for_class, for_others): (Vec<_>, Vec<_>) = earlier.partition(|old| admits(old, class));
        let overlapping: Vec<_> = for_class.into_iter().filter(|old| old.overlaps(grant)).collect();
        if !overlapping.is_empty() {
            return conditions::is_loosened(grant, &overlapping);
        }

        // The class is new to these actions, so the grant is compared with those that it replaces.
        let is_whole_account = class.caller.generalized().kind == CallerKind::Account;
        let names_same_account = |old: &&PolicyStatement| {
            let mut accounts = old.rule.principals().filter_map(AccountId::in_arn);
            old.overlaps(grant) && accounts.any(|id| Some(id) == class.caller.principal.account)
        };
        let replaced: Vec<_> = grant.replaces.iter().collect();
        let becomes_wildcard =
            !replaced.is_empty() && grant.rule.principals().any(|name| name == "*");
        becomes_wildcard
            || (is_whole_account && for_others.iter().any(names_same_account))
            || conditions::is_loosened(grant, &replaced)
    }

    /// Returns `true` if a class is outside the account, or is a service that may act for someone
    /// who is.
    fn is_outside(&self, grant: &PolicyStatement, class: &CallerClass, name: &str) -> bool {
        let Resource { owner, sets, diff, .. } = self.resource;
        let principal = &class.caller.principal;
        // Only services can use the service-linked roles that RCPs do not restrict.
        let mut rcps = sets.after.resource_control.iter().flatten();
        if principal.service_linked && rcps.any(|policy| has_deny(policy)) {
            return false;
        }
        if principal.kind == PrincipalKind::Service {
            return services::may_act_for_outsider(name, grant, &diff.0.before, owner);
        }
        principal.account != Some(owner)
    }

    /// Returns the name by which a statement admits a class.
    fn name(&self, grant: &PolicyStatement, class: &CallerClass) -> String {
        if grant.rule.principals().any(|name| name == "*") {
            return "*".to_owned();
        }
        let owner = self.resource.owner;
        let listed = grant.parsed.principals.listed().iter();
        let mut named = listed.flat_map(|pair| Caller::from_principal_entry(pair, owner));
        let caller = named.find(|caller| caller.represents(class));
        caller.unwrap_or_else(|| class.caller.generalized()).name.to_string()
    }
}

/// Returns `true` if the `Principal` element of a statement may match a class.
fn admits(statement: &PolicyStatement, class: &CallerClass) -> bool {
    let matcher = compiled(&statement.reference);
    matcher.is_none_or(|matcher| matcher.match_principal(&class.caller.principal, true).is_some())
}

/// Returns the condition that the source is one of `buckets`. The ARN of a bucket does not name its
/// account, so the conditions for the account's other resources miss it.
fn source_is_one_of(buckets: &BTreeSet<String>) -> Option<ConditionEntry> {
    if buckets.is_empty() {
        return None;
    }
    Some(ConditionEntry {
        operator: Operator::parse("ForAnyValue:ArnLike")?,
        key: global_keys::SOURCE_ARN.into(),
        values: buckets.iter().map(|arn| arn.replace(":::", ":*:*:").into()).collect(),
    })
}

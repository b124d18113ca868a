//! Finds the callers that one statement of a resource policy affects, and tells outsiders apart.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::{ConditionEntry, Operator, PolicySet, PrincipalKind};

use super::services::{self, ROLES_ANYWHERE};
use crate::{
    reachability::{
        Caller, Outcome, TrustZone,
        compare::compiled,
        documents::DocumentCache,
        external::{internal_conditions, restricting_conditions},
        prove::{CallerClass, Query, all_classes},
        simplify::has_deny,
    },
    review::{
        finding::Kind,
        proof::search,
        statements::{Diff, PolicyStatement},
        versions::{Direction, Versions},
    },
};

/// All possible callers of one resource, and both versions of its policies.
pub(super) struct Callers<'a> {
    documents: &'a DocumentCache,
    sets: &'a Versions<PolicySet>,
    diff: &'a Diff,
    /// The account of the resource.
    owner: AccountId,
    /// The groups of principals that the policies treat alike, or `None` if there are too many.
    classes: Option<Vec<CallerClass>>,
    /// Conditions that no request from outside the account meets.
    internal: Vec<ConditionEntry>,
    /// Conditions that no public request meets.
    not_public: Vec<ConditionEntry>,
}

/// A kind of finding, and the conditions that a request of that kind does not meet.
struct Hypothesis<'a> {
    kind: Kind,
    excluded: &'a [ConditionEntry],
}

impl<'a> Callers<'a> {
    pub(super) fn new(
        documents: &'a DocumentCache,
        sets: &'a Versions<PolicySet>,
        diff: &'a Diff,
        owner: AccountId,
        buckets: &BTreeSet<String>,
    ) -> Self {
        let zone = TrustZone { accounts: [owner].into(), ..TrustZone::default() };
        let mut internal = internal_conditions(&zone, true);
        internal.extend(source_is_one_of(buckets));

        let all_documents = documents.all();
        let mut not_public = internal.clone();
        not_public.extend(restricting_conditions(&all_documents));
        let classes = all_classes(&all_documents, &[owner], &[]);
        Self { documents, sets, diff, owner, classes, internal, not_public }
    }

    /// Returns the callers that gain or lose a request through `grant`, by the name under which the
    /// statement admits them. Each has the most serious kind that applies to it.
    pub(super) fn affected_by(
        &self,
        grant: &PolicyStatement,
        direction: Direction,
    ) -> BTreeMap<String, Kind> {
        let (Some(classes), Some(matcher)) = (&self.classes, compiled(&grant.reference)) else {
            return [("*".to_owned(), Kind::Unknown)].into();
        };
        let query = Query {
            denied_by: Some(self.sets.denying(direction)),
            statement: Some(&grant.reference),
            owner: Some(self.owner),
            policy_must_allow: true,
            ..Query::new(self.documents, self.sets.allowing(direction))
        };

        let mut affected = BTreeMap::<String, Kind>::new();
        for class in classes {
            if matcher.match_principal(&class.caller.principal, true).is_none() {
                continue;
            }
            let name = self.name(grant, class);
            for Hypothesis { kind, excluded } in self.hypotheses(grant, class, &name, direction) {
                if affected.get(&name).is_some_and(|known| *known <= kind) {
                    continue;
                }
                let kind = match search(&Query { excluded, ..query }, class) {
                    Outcome::Proved => continue,
                    Outcome::Unknown => kind.max(Kind::Unknown),
                    Outcome::Refuted => kind,
                };
                let known = affected.entry(name.clone()).or_insert(kind);
                *known = kind.min(*known);
            }
        }
        affected
    }

    /// Returns the kinds of finding that a class can have, with the most serious first.
    fn hypotheses(
        &self,
        grant: &PolicyStatement,
        class: &CallerClass,
        name: &str,
        direction: Direction,
    ) -> Vec<Hypothesis<'_>> {
        let mut hypotheses = Vec::new();
        if direction == Direction::Gain && self.is_outside(grant, class, name) {
            if class.is_public() {
                hypotheses.push(Hypothesis { kind: Kind::Public, excluded: &self.not_public });
            }
            // The owners of certificates are outsiders even if the source is in the account.
            let excluded: &[_] = if name == ROLES_ANYWHERE { &[] } else { &self.internal };
            hypotheses.push(Hypothesis { kind: Kind::External, excluded });
        }
        hypotheses.push(Hypothesis { kind: direction.ordinary_kind(), excluded: &[] });
        hypotheses
    }

    /// Returns `true` if a class is outside the account, or is a service that may act for someone
    /// who is.
    fn is_outside(&self, grant: &PolicyStatement, class: &CallerClass, name: &str) -> bool {
        let principal = &class.caller.principal;
        // Only services can use the service-linked roles that RCPs do not restrict.
        let mut rcps = self.sets.after.resource_control.iter().flatten();
        if principal.service_linked && rcps.any(|policy| has_deny(policy)) {
            return false;
        }
        if principal.kind == PrincipalKind::Service {
            return services::may_act_for_outsider(name, grant, &self.diff.0.before, self.owner);
        }
        principal.account != Some(self.owner)
    }

    /// Returns the name by which a statement admits a class.
    fn name(&self, grant: &PolicyStatement, class: &CallerClass) -> String {
        if grant.rule.principals().any(|name| name == "*") {
            return "*".to_owned();
        }
        let listed = grant.parsed.principals.listed().iter();
        let mut named = listed.flat_map(|pair| Caller::from_principal_entry(pair, self.owner));
        let caller = named.find(|caller| caller.represents(class));
        caller.unwrap_or_else(|| class.caller.generalized()).name.to_string()
    }
}

/// Returns the condition that the source is one of `buckets`. The ARN of a bucket does not name its
/// account, so the conditions for the account's other resources miss it.
fn source_is_one_of(buckets: &BTreeSet<String>) -> Option<ConditionEntry> {
    if buckets.is_empty() {
        return None;
    }
    Some(ConditionEntry {
        operator: Operator::parse("ForAnyValue:ArnLike")?,
        key: "aws:SourceArn".into(),
        values: buckets.iter().map(|arn| arn.replace(":::", ":*:*:").into()).collect(),
    })
}

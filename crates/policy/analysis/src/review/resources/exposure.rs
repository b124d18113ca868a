//! Applies the review's rule for grants to services to a report of external access.

use std::collections::BTreeSet;

use super::callers::{Callers, Perimeter, Resource};
use crate::{
    reachability::{
        Exposure, ExternalAccessReport, SearchLimit, TrustZone, documents::DocumentCache,
        foreign_set,
    },
    review::{
        Placeholders, Trusted,
        finding::Kind,
        statements::{Diff, resource_policy},
        versions::{Direction, Versions},
    },
    snapshot::Account,
};

/// Marks the findings in the `report` on `arn` whose service can act for someone outside of `zone`,
/// as it can without a condition on the source.
pub fn mark_services_for_outsiders(
    account: &Account,
    zone: &TrustZone,
    arn: &str,
    report: &mut ExternalAccessReport,
) {
    if report.findings.iter().all(|finding| finding.exposure() != Exposure::Any) {
        return;
    }
    let empty = Account::empty(account.id, &account.partition);
    let accounts = Versions { before: &empty, after: account };
    let sets = accounts
        .map(|account| foreign_set(resource_policy(account, arn), account, account.id, arn));
    let diff = Diff::new(accounts.map(|account| super::statements_for(account, arn)));
    let documents = DocumentCache::new(&[&sets.before, &sets.after]);
    let trusted = Trusted {
        accounts: zone.accounts.iter().map(ToString::to_string).collect(),
        organization: zone.organization.clone(),
        providers: Vec::new(),
    };
    let buckets = BTreeSet::new();
    let placeholders = Placeholders::default();
    let perimeter = Perimeter { buckets: &buckets, trusted: &trusted, placeholders: &placeholders };
    let resource = Resource { owner: account.id, documents: &documents, sets: &sets, diff: &diff };
    let services = Callers::new(resource, perimeter).only_services();

    for grant in diff.candidate_grants(Direction::Gain, false) {
        for (name, verdict) in services.affected_by(&grant, Direction::Gain, false) {
            let is_marked = verdict.kind <= Kind::External && mark(report, &name);
            if !is_marked && verdict.kind <= Kind::Unknown {
                report.unknown.insert((
                    arn.to_owned(),
                    Exposure::Account,
                    SearchLimit::ServiceSource,
                ));
            }
        }
    }
}

/// Marks the findings of the service `name`, which can be `*`. Returns `false` if there are none.
fn mark(report: &mut ExternalAccessReport, name: &str) -> bool {
    let mut is_found = false;
    for finding in &mut report.findings {
        if finding.is_by_service() && (name == "*" || *finding.caller.name == *name) {
            finding.is_for_outsiders = true;
            is_found = true;
        }
    }
    is_found
}

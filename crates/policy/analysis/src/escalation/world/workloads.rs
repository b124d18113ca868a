//! The known links from an account's workloads, such as functions and instances, to its roles.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::iam_arn;

use super::Entity;
use crate::{
    escalation::ServiceStep,
    snapshot::{self, Placeholders},
};

/// A workload that runs as some role.
pub(crate) struct Link {
    /// The workload's ARN.
    pub(crate) workload: String,
    /// The service principal that assumes the role.
    pub(crate) service: String,
}

/// An index of [`snapshot::Account::workloads`].
#[derive(Default)]
pub(crate) struct Workloads {
    /// The ARNs of the workloads whose roles are all known, by service principal.
    complete: BTreeMap<String, BTreeSet<String>>,
    /// The known links, by the lowercase name of the role. Names are unique in an account.
    by_role: BTreeMap<String, Vec<Link>>,
}

impl Workloads {
    pub(super) fn new(account: &snapshot::Account) -> Self {
        // A role in another account is a sign that one of the two account IDs is a stand-in.
        let is_known = |role: &&String| {
            Placeholders::is_known(role) && AccountId::in_arn(role) == Some(account.id)
        };

        let mut index = Self::default();
        for (arn, workload) in &account.workloads {
            if workload.roles.iter().all(|role| is_known(&role)) {
                index.complete.entry(workload.service.clone()).or_default().insert(arn.clone());
            }
            for role in workload.roles.iter().filter(is_known) {
                let link = Link { workload: arn.clone(), service: workload.service.clone() };
                let name = iam_arn::name(role).to_ascii_lowercase();
                index.by_role.entry(name).or_default().push(link);
            }
        }
        index
    }

    /// Returns the workloads that are known to run as `role`.
    pub(crate) fn of_role(&self, role: &Entity) -> &[Link] {
        if self.by_role.is_empty() {
            return &[];
        }
        self.by_role.get(&role.name().to_ascii_lowercase()).map_or(&[], Vec::as_slice)
    }

    /// Returns `true` if a known link may refute the guess that `row` makes.
    pub(crate) fn may_refute(&self, row: &ServiceStep) -> bool {
        !row.pass_role && row.trusts.iter().any(|service| self.complete.contains_key(service))
    }

    /// Returns `true` if the resource `pattern` matches only a workload whose roles are all known.
    pub(crate) fn is_known(&self, row: &ServiceStep, pattern: &str) -> bool {
        let mut workloads = row.trusts.iter().filter_map(|service| self.complete.get(service));
        workloads.any(|arns| arns.contains(unqualified(pattern)))
    }
}

/// Removes the version or alias from the ARN of a Lambda function, or from a pattern for it.
///
/// A published version keeps the role that it had, but its code cannot change. A qualified ARN can
/// therefore only be used to change `$LATEST`, which has the function's current role.
pub(crate) fn unqualified(arn: &str) -> &str {
    if let Some(parsed) = ArnRef::parse(arn)
        && parsed.service == "lambda"
        && let Some(name) = parsed.resource.strip_prefix("function:")
        && let Some(colon) = name.find(':')
    {
        return arn.get(..arn.len() - name.len() + colon).unwrap_or(arn);
    }
    arn
}

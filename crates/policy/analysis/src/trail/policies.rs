//! Selects the policies that apply to a call, and caches what they decide.
//!
//! Many events differ only in their condition keys or in the name of a resource. They have the same
//! [`Scope`], and so share one evaluation of each snapshot.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::wildcard_matches;

use super::{
    OldAndNew,
    callers::{LoggedCaller, session_in_principal, session_name},
    evaluate::{Evaluator, SymbolicDecision},
    event::Event,
    permissions::Permission,
    report::Reason,
    resources::Resource,
};
use crate::snapshot::{Snapshot, StoredPolicy};

/// Maximum number of cached scopes.
const CACHE_MAX: usize = 50_000;

/// The parts of a call that select its policies.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope<'a> {
    caller: Arc<str>,
    /// The action in lowercase.
    pub(super) action: String,
    /// The account that owns the resource.
    pub(super) owner: AccountId,
    /// Whether `owner` is only the account that logged the event.
    pub(super) is_owner_assumed: bool,
    /// The ARN of the resource whose policy applies, if either snapshot has one.
    pub(super) policy_resource: Option<&'a str>,
    /// The session's name, if that policy names a session with this name.
    pub(super) session: Option<String>,
}

/// A resource that has a policy in either snapshot.
#[derive(Clone, Copy, Debug)]
struct ResourceWithPolicy<'a> {
    arn: &'a str,
    owner: AccountId,
}

/// The decisions of both snapshots, by scope.
#[derive(Debug)]
pub(super) struct PolicyCache<'a> {
    snapshots: OldAndNew<&'a Snapshot>,
    evaluator: Evaluator<'a>,
    /// The resources that have a policy, by ARN.
    resources: BTreeMap<&'a str, ResourceWithPolicy<'a>>,
    /// The ARNs of the resources whose policy differs between the snapshots.
    changed: Vec<&'a str>,
    /// The session names in each resource's policies, by ARN. A policy is parsed on first use.
    session_names: BTreeMap<&'a str, BTreeSet<String>>,
    decisions: BTreeMap<Scope<'a>, Result<OldAndNew<SymbolicDecision>, Reason>>,
}

/// Returns the policy of the resource `arn`.
pub(super) fn stored_policy<'a>(
    snapshot: &'a Snapshot,
    owner: AccountId,
    arn: &str,
) -> Option<&'a StoredPolicy> {
    snapshot.accounts.get(&owner)?.resource_policies.get(arn)
}

impl<'a> PolicyCache<'a> {
    pub(super) fn new(snapshots: OldAndNew<&'a Snapshot>) -> Self {
        let mut resources = BTreeMap::new();
        for account in snapshots.old.accounts.values().chain(snapshots.new.accounts.values()) {
            for arn in account.resource_policies.keys() {
                resources.insert(arn.as_str(), ResourceWithPolicy { arn, owner: account.id });
            }
        }

        let mut changed = Vec::new();
        for &ResourceWithPolicy { arn, owner } in resources.values() {
            let old = stored_policy(snapshots.old, owner, arn).map(StoredPolicy::text);
            let new = stored_policy(snapshots.new, owner, arn).map(StoredPolicy::text);
            if old != new {
                changed.push(arn);
            }
        }

        Self {
            snapshots,
            evaluator: Evaluator::new(snapshots),
            resources,
            changed,
            session_names: BTreeMap::new(),
            decisions: BTreeMap::new(),
        }
    }

    /// Returns what each snapshot decides about one permission of a call.
    pub(super) fn decisions(
        &mut self,
        event: Event<'_>,
        caller: &LoggedCaller<'_>,
        permission: &Permission,
    ) -> Result<&OldAndNew<SymbolicDecision>, Reason> {
        let scope = self.scope(event, caller, permission)?;
        if self.decisions.len() >= CACHE_MAX {
            self.decisions.clear();
        }
        let entry = self.decisions.entry(scope);
        let result = entry.or_insert_with_key(|scope| self.evaluator.evaluate(scope, caller));
        result.as_ref().map_err(|reason| *reason)
    }

    fn scope(
        &mut self,
        event: Event<'_>,
        caller: &LoggedCaller<'_>,
        permission: &Permission,
    ) -> Result<Scope<'a>, Reason> {
        let Permission { action, resource, .. } = permission;
        let service = action.split(':').next().unwrap_or_default();
        let with_policy = self.find_policy_resource(service, resource)?;

        let known_owner = with_policy
            .map(|found| found.owner)
            .or_else(|| AccountId::in_arn(&resource.text))
            .or_else(|| logged_owner(event, service, &resource.text));
        let owner = known_owner.or(event.account()).ok_or(Reason::MissingDetail)?;
        // An action without a resource always applies to the account that logs it.
        let has_no_resource = resource.is_exact && resource.text == "*";

        let mut session = None;
        if let Some(with_policy) = with_policy
            && let Some(name) = session_name(event)
            && self.names_session(with_policy, name)
        {
            session = Some(name.to_owned());
        }

        Ok(Scope {
            caller: Arc::clone(&caller.name),
            action: action.to_ascii_lowercase(),
            owner,
            is_owner_assumed: known_owner.is_none() && !has_no_resource,
            policy_resource: with_policy.map(|found| found.arn),
            session,
        })
    }

    /// Returns the resource whose policy governs an action of `service` on `resource`. Fails if the
    /// event has too little of the ARN to rule out a policy that has changed.
    fn find_policy_resource(
        &self,
        service: &str,
        resource: &Resource,
    ) -> Result<Option<ResourceWithPolicy<'a>>, Reason> {
        let candidates = || self_and_parents(service, &resource.text);
        if policy_governs(&resource.text, service)
            && let Some(found) = candidates().find_map(|arn| self.resources.get(arn))
        {
            return Ok(Some(*found));
        }

        if !resource.is_exact {
            for changed in self.changed.iter().filter(|arn| policy_governs(arn, service)) {
                if candidates().any(|pattern| wildcard_matches(pattern, changed)) {
                    return Err(Reason::MissingDetail);
                }
            }
        }
        Ok(None)
    }

    /// Returns `true` if either version of a resource's policy names a session called `name`.
    fn names_session(&mut self, resource: ResourceWithPolicy<'a>, name: &str) -> bool {
        let names = self.session_names.entry(resource.arn).or_insert_with(|| {
            let mut names = named_sessions(self.snapshots.old, resource);
            names.extend(named_sessions(self.snapshots.new, resource));
            names
        });
        names.contains(name)
    }
}

/// Returns the names of the role sessions among the principals of a resource's policy.
fn named_sessions(snapshot: &Snapshot, resource: ResourceWithPolicy<'_>) -> BTreeSet<String> {
    let policy = stored_policy(snapshot, resource.owner, resource.arn);
    // A policy that is invalid is reported when it is evaluated.
    let Some(document) = policy.and_then(|policy| policy.compiled().ok()?.document()) else {
        return BTreeSet::new();
    };
    document.aws_principals().filter_map(session_in_principal).map(str::to_owned).collect()
}

/// Returns `true` if a policy of the resource `arn` applies to the actions of `service`.
fn policy_governs(arn: &str, service: &str) -> bool {
    match ArnRef::parse(arn).map(|arn| arn.service) {
        // A role's trust policy governs only STS actions.
        Some("iam") => service == "sts",
        Some(own) => service == own,
        None => false,
    }
}

/// Iterates over `arn` and the resources that contain it, innermost first. The policy of a bucket
/// or table also governs its objects or indexes.
fn self_and_parents<'r>(service: &str, arn: &'r str) -> impl Iterator<Item = &'r str> {
    let has_parents = matches!(service, "dynamodb" | "s3");
    std::iter::successors(Some(arn), move |child| {
        if has_parents { child.rsplit_once('/').map(|(parent, _)| parent) } else { None }
    })
}

/// Returns the owner that the event lists for `arn`, or for a resource that contains it.
fn logged_owner(event: Event<'_>, service: &str, arn: &str) -> Option<AccountId> {
    for listed in event.items(&["resources"]) {
        if let Some(listed_arn) = listed.text(&["ARN"])
            && self_and_parents(service, arn).any(|candidate| candidate == listed_arn)
            && let Some(Ok(owner)) = listed.text(&["accountId"]).map(str::parse)
        {
            return Some(owner);
        }
    }
    None
}

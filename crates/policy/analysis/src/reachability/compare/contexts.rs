//! Compares policies together with the other policies that could apply, but were not given.
//!
//! For one request, a policy denies, allows or does neither. An allow in a resource policy can also
//! waive the caller's identity policies, or its boundary and session policies too. Judged alone,
//! only "allows" differs from the rest. Each other distinction needs one context that reveals it,
//! so versions that are equal in these contexts are equal with any other policies.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::{Value, json};
use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, PrincipalKind,
};

use super::{
    CHANGES, CompareScope, Comparer, Comparison, Detail, SearchLimit, Versions, isolate_policy,
};
use crate::{reachability::who_can::allow_all_policy, snapshot::Member};

const OTHER_ALLOW: &str = "with another policy that allows it";
const IDENTITY_ALLOW: &str =
    "within the resource's account, with an identity policy that allows it";
const NO_IDENTITY_ALLOW: &str =
    "within the resource's account, without an identity policy that allows it";
const LIMITED: &str =
    "within the resource's account, with a boundary or session policy that omits it";
const RESOURCE_ALLOW: &str = "with a resource policy that allows it";
const FOREIGN: &str = "on another account's resource, which the RCPs do not govern";
const EXEMPTION: &str = "with a resource policy that exempts it from a deny through NotPrincipal";

/// Whether the input has every trust policy that can name a principal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TrustPolicies {
    Known,
    Unknown,
}

/// Compares two versions of a policy of type `kind`, next to any other policies. `sets` are the
/// results of [`super::isolate_policy`]. Stops as [`super::compare_while`] does.
pub fn compare_policies(
    sets: [&PolicySet; 2],
    kind: PolicyKind,
    scope: &CompareScope,
    should_continue: &dyn Fn() -> bool,
) -> Comparison {
    Comparer::new(should_continue).compare_policies(sets.into(), kind, scope)
}

/// Compares two versions of a policy that could be of several types. A change is proved absent only
/// if it is absent for each type.
///
/// `readings` has both versions for each type, starting with the most likely one. The other types
/// only add examples of the changes that it lacks. `scope` receives the isolated versions.
pub fn compare_as_each_kind(
    readings: &[(PolicyKind, [Arc<CompiledPolicy>; 2])],
    scope: impl Fn([&PolicySet; 2]) -> CompareScope,
) -> Comparison {
    let compare_as = |kind, versions: &[Arc<CompiledPolicy>; 2], detail| {
        let sets = versions.each_ref().map(|policy| isolate_policy(policy, kind));
        let scope = scope(sets.each_ref());
        Comparer::with_detail(detail).compare_policies(sets.each_ref().into(), kind, &scope)
    };
    let [(likely_kind, versions), others @ ..] = readings else { return Comparison::default() };
    let mut total = compare_as(*likely_kind, versions, Detail::Differences);

    for (kind, versions) in others {
        if CHANGES.iter().all(|change| total.has_change(*change)) {
            break;
        }
        let mut found = compare_as(*kind, versions, Detail::Example);
        found.differences.retain(|difference| !total.has_change(difference.change));
        found.unproved.retain(|change, _| !total.has_change(*change));
        found.limits.clear();
        total.merge_overlapping(found.assuming(match kind {
            PolicyKind::ServiceControl => "as an SCP, with other policies that allow it",
            PolicyKind::ResourceControl => "as an RCP, with other policies that allow it",
            _ => "as another type of policy, with other policies that allow it",
        }));
    }
    total
}

/// Compares what two versions of one principal's policies let a resource policy grant it. That
/// depends on their denies and, for a role, on its boundary, even where they allow nothing.
pub fn compare_with_resource_policy(
    sets: [&PolicySet; 2],
    scope: &CompareScope,
    should_continue: &dyn Fn() -> bool,
) -> Comparison {
    let comparer = Comparer::new(should_continue);
    comparer.compare_with_resource_policy(sets.into(), scope, TrustPolicies::Unknown)
}

impl Comparer<'_> {
    /// Compares `sets` after applying `edit` to both.
    pub(super) fn compare_edited(
        self,
        sets: Versions<&PolicySet>,
        scope: &CompareScope,
        edit: impl Fn(&mut PolicySet),
    ) -> Comparison {
        let mut sets = sets.map(PolicySet::clone);
        edit(&mut sets.old);
        edit(&mut sets.new);
        self.compare(sets.as_ref(), scope)
    }

    /// Implements [`compare_policies`].
    fn compare_policies(
        self,
        sets: Versions<&PolicySet>,
        kind: PolicyKind,
        scope: &CompareScope,
    ) -> Comparison {
        let mut total = self.compare(sets, scope);

        // Another allow reveals whether the policy denies a request or only omits it.
        let with_other_allow =
            |edit: fn(&mut PolicySet)| self.compare_edited(sets, scope, edit).assuming(OTHER_ALLOW);
        total.merge_overlapping(match kind {
            PolicyKind::Identity => with_other_allow(|set| set.identity.extend(allow_all_policy())),
            // A resource policy can waive a boundary, but not its denies.
            PolicyKind::Boundary => {
                with_other_allow(|set| set.identity.extend(set.boundary.take()))
            }
            PolicyKind::Session => with_other_allow(|set| {
                set.session.get_or_insert_default().extend(allow_all_policy());
            }),
            PolicyKind::ServiceControl => with_other_allow(|set| {
                set.service_control.iter_mut().for_each(|level| level.extend(allow_all_policy()));
            }),
            PolicyKind::Resource => {
                let scope = CompareScope { policy_must_allow: false, ..scope.clone() };
                self.compare(sets, &scope).assuming(IDENTITY_ALLOW)
            }
            // Nothing replaces a trust policy's allow, and an RCP is already next to an allow.
            PolicyKind::Trust | PolicyKind::ResourceControl => Comparison::default(),
        });

        if matches!(kind, PolicyKind::Resource | PolicyKind::Trust) {
            let mut waived = self.compare_waivers(sets, scope);
            // A root user has no policies to waive, so its differences only repeat those above.
            waived.differences.retain(|difference| {
                let is_root = difference.witness.principal.kind == PrincipalKind::Root;
                !(is_root && difference.callers.len() == 1 && total.has_change(difference.change))
            });
            total.merge_overlapping(waived);
        }
        total
    }

    /// Compares which of a caller's own policies two isolated resource policies waive.
    pub(super) fn compare_waivers(
        self,
        sets: Versions<&PolicySet>,
        scope: &CompareScope,
    ) -> Comparison {
        let mut scope = scope.clone();
        if scope.coverage.is_open() {
            // The root user has no policies to waive, so it is a poor example.
            scope.callers.retain(|caller| caller.principal.kind != PrincipalKind::Root);
        }
        let identity = self.compare_edited(sets, &scope, |set| set.identity.clear());
        let limits = self.compare_edited(sets, &scope, |set| set.session = Some(Vec::new()));
        let mut total = identity.assuming(NO_IDENTITY_ALLOW);
        total.merge_overlapping(limits.assuming(LIMITED));
        total
    }

    /// Like [`compare_with_resource_policy`]. Known trust policies are compared separately, so
    /// they do not count.
    pub(super) fn compare_with_resource_policy(
        self,
        sets: Versions<&PolicySet>,
        scope: &CompareScope,
        trust: TrustPolicies,
    ) -> Comparison {
        // The resources of IAM and Tidegate have no policies, apart from trust policies.
        let mut excluded = vec!["iam:*", "tidegate:*"];
        if trust == TrustPolicies::Known {
            excluded.push("sts:*");
        }

        // Naming a role waives less than `*` does.
        let principals = scope.callers.iter().map(|caller| &caller.principal);
        let roles = principals.filter(|principal| principal.kind == PrincipalKind::AssumedRole);
        let mut total = Comparison::default();
        for name in ["*"].into_iter().chain(roles.map(|role| &*role.entity_arn)) {
            let policy = resource_policy(&json!([
                {"Effect": "Allow", "Principal": {"AWS": name}, "Action": "*", "Resource": "*"},
                {"Effect": "Deny", "Principal": "*", "Action": excluded, "Resource": "*"},
            ]));
            let found = match policy {
                Some(_) => self.compare_edited(sets, scope, |set| set.resource.clone_from(&policy)),
                None => Comparison::unknown(SearchLimit::Callers),
            };
            total.merge_overlapping(found.assuming(RESOURCE_ALLOW));
        }
        total
    }

    /// Adds the differences that the RCPs of the account `home` hide from `total`, because those
    /// policies do not govern the resources of other accounts.
    pub(super) fn add_foreign_resources(
        self,
        total: &mut Comparison,
        sets: Versions<&PolicySet>,
        scope: &CompareScope,
        home: AccountId,
    ) {
        if sets.iter().all(|set| set.resource_control.is_empty()) {
            return;
        }

        // The wildcards of this deny also match colons, so it would hide a foreign resource whose
        // name contains the ID. S3 is left out because its ARNs do not name their owners.
        let mut policies = sets.into_iter().flat_map(PolicySet::all);
        let deny_own = if policies.any(|policy| has_id_in_name(policy, home)) {
            None
        } else {
            resource_policy(&json!({
                "Effect": "Deny", "Principal": "*", "NotAction": "s3:*",
                "Resource": format!("arn:*:*:*:{home}:*"),
            }))
        };
        let mut found = self.compare_edited(sets, scope, |set| {
            set.resource_control.clear();
            set.identity.extend(deny_own.clone());
        });

        // Only the actions that `total` lacks are worth a second entry.
        found.differences.retain_mut(|new| {
            let listed = total.differences.iter().filter(|listed| listed.change == new.change);
            let listed: BTreeSet<&String> = listed.flat_map(|listed| &listed.actions).collect();
            new.actions.retain(|action| !listed.contains(action));
            listed.is_empty() || !new.actions.is_empty()
        });
        total.merge(found.assuming(FOREIGN));
    }

    /// Compares a member's policies next to a `Deny` whose `NotPrincipal` lists the member. Having
    /// a boundary cancels that exemption, whatever the boundary allows.
    pub(super) fn compare_with_exemption(
        self,
        sets: Versions<&PolicySet>,
        member: &Member,
    ) -> Comparison {
        // A `NotPrincipal` must list a role's session by name. A user stays as it is.
        let member = &member.with_session_name("exempt");
        let principal = &member.principal;
        let account = principal.account.as_ref().map(AccountId::as_str);
        let names = json!({"AWS": [account, &*principal.entity_arn, &*principal.arn]});
        let actions = json!(["iam:*", "sts:*", "tidegate:*"]);
        let policy = resource_policy(&json!([
            {"Effect": "Allow", "Principal": "*", "NotAction": actions, "Resource": "*"},
            {"Effect": "Deny", "NotPrincipal": names, "NotAction": actions, "Resource": "*"},
        ]));
        if policy.is_none() {
            return Comparison::unknown(SearchLimit::Callers);
        }
        let scope = CompareScope::for_member(member);
        self.compare_edited(sets, &scope, |set| set.resource.clone_from(&policy))
            .assuming(EXEMPTION)
    }
}

/// Returns `true` if a resource pattern has `id` after a colon, but not as its account.
fn has_id_in_name(policy: &CompiledPolicy, id: AccountId) -> bool {
    let Some(document) = policy.document() else { return true };
    let field = format!(":{id}");
    let mut patterns =
        document.statements().iter().flat_map(|statement| statement.resources.listed());
    patterns.any(|arn| {
        let is_s3 = arn.split(':').nth(2) == Some("s3");
        arn.contains(&field) && !is_s3 && AccountId::in_arn(arn) != Some(id)
    })
}

/// Compiles a resource policy that stands in for one that was not given.
pub(crate) fn resource_policy(statements: &Value) -> Option<Arc<CompiledPolicy>> {
    let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    let document = PolicyDocument::parse(&text, PolicyKind::Resource).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Resource("assumed".into()), &document)))
}

#[cfg(test)]
mod tests;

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

use super::{CHANGES, CompareScope, Comparison, Effort, isolate_policy};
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

/// Compares two versions of a policy of type `kind`, next to any other policies. `sets` are the
/// results of [`super::isolate_policy`]. Stops as [`super::compare_while`] does.
pub fn compare_policies(
    sets: [&PolicySet; 2],
    kind: PolicyKind,
    scope: &CompareScope,
    should_continue: &dyn Fn() -> bool,
) -> Comparison {
    Effort::listing(should_continue).compare_policies(sets, kind, scope)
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
    let mut total = Comparison::default();
    for (index, (kind, versions)) in readings.iter().enumerate() {
        let sets = versions.each_ref().map(|policy| isolate_policy(policy, *kind));
        let effort = Effort { lists_differences: index == 0, ..Effort::listing(&|| true) };
        let mut found = effort.compare_policies(sets.each_ref(), *kind, &scope(sets.each_ref()));
        if index == 0 {
            total = found;
        } else {
            found.differences.retain(|difference| !total.has_change(difference.change));
            found.unproved.retain(|change, _| !total.has_change(*change));
            found.limits.clear();
            total.merge_overlapping(found.assuming(match kind {
                PolicyKind::ServiceControl => "as an SCP, with other policies that allow it",
                PolicyKind::ResourceControl => "as an RCP, with other policies that allow it",
                _ => "as another type of policy, with other policies that allow it",
            }));
        }
        if CHANGES.iter().all(|change| total.has_change(*change)) {
            break;
        }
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
    Effort::listing(should_continue).compare_with_resource_policy(sets, scope, true)
}

impl Effort<'_> {
    /// Compares `sets` after applying `edit` to both.
    pub(super) fn compare_edited(
        self,
        sets: [&PolicySet; 2],
        scope: &CompareScope,
        edit: impl Fn(&mut PolicySet),
    ) -> Comparison {
        let mut sets = sets.map(PolicySet::clone);
        sets.iter_mut().for_each(edit);
        self.compare(sets.each_ref(), scope)
    }

    pub(super) fn compare_policies(
        self,
        sets: [&PolicySet; 2],
        kind: PolicyKind,
        scope: &CompareScope,
    ) -> Comparison {
        let mut total = self.compare(sets, scope);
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
    pub(super) fn compare_waivers(self, sets: [&PolicySet; 2], scope: &CompareScope) -> Comparison {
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

    /// Like [`compare_with_resource_policy`]. Trust policies count only if `includes_trust` is set.
    pub(super) fn compare_with_resource_policy(
        self,
        sets: [&PolicySet; 2],
        scope: &CompareScope,
        includes_trust: bool,
    ) -> Comparison {
        // The resources of IAM and Tidegate have no policies, apart from trust policies.
        let mut excluded = vec!["iam:*", "tidegate:*"];
        excluded.extend((!includes_trust).then_some("sts:*"));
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
                None => Comparison::unknown(super::SearchLimit::Callers),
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
        sets: [&PolicySet; 2],
        scope: &CompareScope,
        home: AccountId,
    ) {
        if sets.iter().all(|set| set.resource_control.is_empty()) {
            return;
        }
        // An S3 ARN does not name its owner, and an object's key can contain any account ID.
        let deny_own = resource_policy(&json!({
            "Effect": "Deny", "Principal": "*", "NotAction": "s3:*",
            "Resource": format!("arn:*:*:*:{home}:*"),
        }));
        // Those wildcards also match colons, so they would hide a foreign name that has the ID.
        let mut policies = sets.into_iter().flat_map(PolicySet::all);
        let deny_own = deny_own.filter(|_| !policies.any(|policy| has_id_in_name(policy, home)));
        let mut found = self.compare_edited(sets, scope, |set| {
            set.resource_control.clear();
            set.identity.extend(deny_own.clone());
        });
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
        sets: [&PolicySet; 2],
        member: &Member,
    ) -> Comparison {
        let session = member.is_any_session().then(|| member.with_session_name("exempt"));
        let member = session.as_ref().unwrap_or(member);
        let principal = &member.principal;
        let account = principal.account.as_ref().map(AccountId::as_str);
        let names = json!({"AWS": [account, &*principal.entity_arn, &*principal.arn]});
        let actions = json!(["iam:*", "sts:*", "tidegate:*"]);
        let policy = resource_policy(&json!([
            {"Effect": "Allow", "Principal": "*", "NotAction": actions, "Resource": "*"},
            {"Effect": "Deny", "NotPrincipal": names, "NotAction": actions, "Resource": "*"},
        ]));
        if policy.is_none() {
            return Comparison::unknown(super::SearchLimit::Callers);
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
    let mut patterns = document.statements().iter().flat_map(|s| s.resources.listed());
    patterns.any(|arn| {
        arn.contains(&field) && !arn.contains(":s3:") && AccountId::in_arn(arn) != Some(id)
    })
}

/// Compiles a resource policy that stands in for one that was not given.
pub(crate) fn resource_policy(statements: &Value) -> Option<Arc<CompiledPolicy>> {
    let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    let document = PolicyDocument::parse(&text, PolicyKind::Resource).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Resource("assumed".into()), &document)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reachability::Outcome::{Proved, Refuted};

    #[test]
    fn a_proof_holds_for_each_kind() {
        use PolicyKind::{Boundary, Identity, ServiceControl, Session};
        let allow = |action| json!({"Effect": "Allow", "Action": action, "Resource": "*"});
        let deny_root = |action| {
            json!({"Effect": "Deny", "Action": action, "Resource": "*",
                "Condition": {"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::*:root"}}})
        };
        let all: &[_] = &[Identity, Boundary, Session, ServiceControl];
        for (versions, kinds, expected) in [
            (["*", "sqs:*"].map(deny_root), all, [Refuted, Proved]),
            (["*", "sqs:*"].map(deny_root), &[Identity], [Proved, Proved]),
            (["sqs:*", "sqs:Get*"].map(allow), all, [Proved, Refuted]),
            (["sqs:*", "SQS:**"].map(allow), all, [Proved, Proved]),
        ] {
            let read = |&kind: &PolicyKind| {
                let compile = |statement: &Value| {
                    let text = json!({"Statement": statement}).to_string();
                    let document = PolicyDocument::parse(&text, kind).unwrap();
                    Arc::new(CompiledPolicy::compile(PolicySource::Resource("p".into()), &document))
                };
                (kind, versions.each_ref().map(compile))
            };
            let readings: Vec<_> = kinds.iter().map(read).collect();
            let found = compare_as_each_kind(&readings, |[old, new]| {
                CompareScope::all_callers(old, new, None)
            });
            assert_eq!(CHANGES.map(|change| found.outcome(change)), expected, "{versions:?}");
        }
    }
}

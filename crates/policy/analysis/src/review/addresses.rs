//! Attributes a finding to the resources in the source that cause it.

use std::collections::BTreeSet;

use super::{change::Origin, raw_finding::RawFinding, statements::Edit};
use crate::snapshot::Slot;

/// Returns the addresses that are most closely tied to a finding, without duplicates.
pub(super) fn of_finding(finding: &RawFinding, origins: &[Origin]) -> Vec<String> {
    if !finding.addresses.is_empty() {
        return finding.addresses.iter().cloned().collect();
    }

    let mut causes = origins_of_policies(finding, origins);
    if causes.is_empty() {
        let subject = finding.resource.as_ref().or(finding.principal.as_ref());
        causes.extend(origins.iter().filter(|origin| {
            Some(&origin.subject) == subject || finding.related.contains(&origin.subject)
        }));
    }
    if causes.is_empty() {
        causes.extend(origins);
    }

    let mut seen = BTreeSet::new();
    causes.retain(|origin| seen.insert(origin.address.clone()));
    causes.into_iter().map(|origin| origin.address.clone()).collect()
}

/// Returns the origins of the changed policies that a finding refers to.
fn origins_of_policies<'a>(finding: &RawFinding, origins: &'a [Origin]) -> Vec<&'a Origin> {
    let principal = finding.principal.as_deref();
    let mut causes = Vec::new();
    for statement in finding.statements.iter().filter(|statement| statement.edit != Edit::Kept) {
        let sid = statement.parsed.sid.as_deref();
        causes.extend(origins_of_policy(&statement.slot, sid, principal, origins));
    }
    for slot in &finding.slots {
        causes.extend(origins_of_policy(slot, None, principal, origins));
    }
    causes
}

/// Returns the origins that change one policy, or make it apply to `principal`. If there are none,
/// it returns those that change the policy's owner.
fn origins_of_policy<'a>(
    slot: &Slot,
    sid: Option<&str>,
    principal: Option<&str>,
    origins: &'a [Origin],
) -> Vec<&'a Origin> {
    // A resource policy has no name, but each of its statements can be managed on its own.
    let part = if slot.name.is_empty() { sid.unwrap_or_default() } else { &slot.name };
    let is_direct_cause = |origin: &&Origin| {
        let origin_part = origin.part.as_deref();
        let edits_part = origin.subject == slot.owner && origin_part == Some(part);
        let edits_managed_policy = origin.subject == slot.name && origin_part.is_none();
        let joins_group = Some(&*origin.subject) == principal && origin_part == Some(&slot.owner);
        edits_part || edits_managed_policy || joins_group
    };

    let direct: Vec<_> = origins.iter().filter(is_direct_cause).collect();
    if !direct.is_empty() {
        return direct;
    }
    origins.iter().filter(|origin| origin.subject == slot.owner && origin.part.is_none()).collect()
}

//! Reports the changed policies that are hidden, invalid or missing, and sets them aside.
//!
//! The other analyses report a principal with such a policy as unknown. That would fail every
//! change to it, even if the policy itself is unchanged.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy::{PolicyKind, PolicySource};

use super::{draft::Draft, placeholders::Placeholders, statements::account_pairs};
use crate::{
    escalation::ALLOW_ALL,
    snapshot::{Account, Slot, Snapshot, StoredPolicy},
};

const ALLOW_NONE: &str = r#"{"Statement":{"Effect":"Allow","Action":"none:None","Resource":"*"}}"#;
const ADMIT_NONE: &str =
    r#"{"Statement":{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}"#;

/// Snapshots without unknown policies, and what is to be said about those.
#[derive(Default)]
pub(super) struct Known {
    pub(super) snapshots: [Snapshot; 2],
    pub(super) drafts: Vec<Draft>,
    /// The users and roles that have a policy which was set aside.
    pub(super) partial: BTreeSet<String>,
    pub(super) assumptions: Vec<String>,
}

/// Replaces each policy that is unknown in either version with one that has no effect.
pub(super) fn remove(snapshots: &[Snapshot; 2], sensitive: &BTreeSet<String>) -> Known {
    let (mut known, mut removed, mut ignored) =
        (Known::default(), BTreeSet::new(), BTreeSet::new());
    for accounts @ [_, latest] in account_pairs(snapshots) {
        let [old, new] = accounts.map(policies);
        for key @ (subject, slot) in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let versions = [&old, &new].map(|all| all.get(key).copied());
            let [before, after] = versions.map(|p| p.filter(|policy| policy.compiled().is_err()));
            // A policy that is gone matters only if it may have limited a remaining principal.
            let may_have_limited =
                |_: &_| !slot.kind.has_principals() && latest.member(subject).is_some();
            let Some(policy) = after.or(before.filter(may_have_limited)) else { continue };
            removed.extend(after.map(|_| slot.clone()));
            let [old_text, new_text] = versions.map(|policy| policy.map(StoredPolicy::text));
            // A boundary grants nothing. The removal of an earlier one is examined on its own.
            if old_text == new_text || slot.kind == PolicyKind::Boundary && new_text == Some(None) {
                known.partial.insert((*subject).to_owned());
                ignored.insert(if slot.name.is_empty() {
                    slot.owner.clone()
                } else {
                    slot.name.clone()
                });
            } else {
                known.drafts.push(draft(subject, slot, policy, after.is_some(), sensitive));
            }
        }
        known.drafts.extend(unknown_tags(latest, &new));
    }
    if !ignored.is_empty() {
        let names = Vec::from_iter(ignored).join(", ");
        known
            .assumptions
            .push(format!("these missing or invalid policies have no effect: {names}"));
    }
    known.snapshots = snapshots.each_ref().map(|snapshot| {
        snapshot.map_policies(&mut |slot, policy| {
            let text = match slot.kind {
                _ if policy.compiled().is_ok() && !removed.contains(slot) => return None,
                PolicyKind::Identity => ALLOW_NONE,
                PolicyKind::Boundary => ALLOW_ALL,
                _ => ADMIT_NONE,
            };
            Some(StoredPolicy::new(text, slot.kind, PolicySource::Input("unreadable".into())))
        })
    });
    known
}

/// An account's policies, by the member or resource that they apply to.
type Policies<'a> = BTreeMap<(&'a str, Slot), &'a StoredPolicy>;

fn policies(account: &Account) -> Policies<'_> {
    let members = account.members.iter();
    let of_members = members.flat_map(|m| m.slots().map(|(slot, p)| ((&*m.arn, slot), p)));
    let resources = account.resource_policies.iter();
    of_members.chain(resources.map(|(arn, p)| ((&**arn, Slot::of_resource(arn)), p))).collect()
}

fn draft(
    subject: &str,
    slot: &Slot,
    policy: &StoredPolicy,
    is_current: bool,
    sensitive: &BTreeSet<String>,
) -> Draft {
    let text = policy.text().unwrap_or(&slot.name);
    let is_open = !Placeholders::is_known(text);
    let is_sensitive = sensitive.iter().any(|value| text.contains(value.as_str()));
    let detail = match policy.compiled() {
        _ if !is_current => format!("the old {slot} cannot be read, and may have denied something"),
        _ if is_open => format!("the {slot} is known only after apply"),
        _ if policy.text().is_none() => format!("the {slot} is attached from outside the input"),
        Err(error) if !is_sensitive => error.to_string(),
        _ => format!("the {slot} is invalid"),
    };
    let is_resource = slot.kind.has_principals();
    Draft {
        principal: (!is_resource).then(|| subject.to_owned()),
        resource: is_resource.then(|| subject.to_owned()),
        details: vec![detail],
        slots: [slot.clone()].into(),
        bounds: [text.to_owned()].into(),
        is_open,
        ..Draft::default()
    }
}

/// Reports the users and roles with a tag that is not known yet, if a policy may test it.
fn unknown_tags(account: &Account, policies: &Policies<'_>) -> Vec<Draft> {
    let is_tested = |key: &str| {
        let key = if Placeholders::is_known(key) { key.to_lowercase() } else { String::new() };
        let guardrails = account.service_control.iter().chain(&account.resource_control).flatten();
        let mut texts =
            policies.values().filter_map(|p| p.text()).chain(guardrails.map(|p| p.text()));
        texts.any(|text| text.to_lowercase().contains(&format!("tag/{key}")))
    };
    let members = account.members.iter().filter(|member| {
        let mut tags = member.principal.tags.iter();
        tags.any(|(key, value)| {
            !Placeholders::is_known(&format!("{key}={value}")) && is_tested(key)
        })
    });
    let drafts = members.map(|member| Draft {
        principal: Some(member.arn.to_string()),
        details: vec!["a tag that a policy tests is known only after apply".to_owned()],
        is_open: true,
        ..Draft::default()
    });
    drafts.collect()
}

//! Finds the effects of changed SCPs and RCPs.

use std::collections::BTreeMap;

use tidegate_policy::{
    PolicyKind, PolicySet, PolicySource, catalog::ServiceDefinitions, with_rcp_full_access,
};

use super::{
    change::{Change, UnexaminedChange, UnplacedPolicy},
    draft::{Draft, Kind},
    placeholders::Placeholders,
    statements::{self, Edit, Entry, account_pairs, edited, may_allow_more},
};
use crate::{
    reachability::{AccessChange, Loss, allow_all_policy, compare_organizations},
    snapshot::{PolicyLevels, Slot, Snapshot, StoredPolicy},
};

const KINDS: [PolicyKind; 2] = [PolicyKind::ServiceControl, PolicyKind::ResourceControl];
const LOOSENED: &str = "the guardrail is loosened, and the input lacks policies that it limits";

/// Compares all guardrails, and adds to `assumed` what the list of losses relies on.
pub(super) fn examine(
    change: &Change,
    snapshots: &[Snapshot; 2],
    assumed: &mut Vec<String>,
) -> Vec<Draft> {
    // The accounts of one unit usually have the same change.
    let mut groups = BTreeMap::<_, (_, Vec<_>)>::new();
    for (accounts @ [account, _], kind) in
        account_pairs(snapshots).flat_map(|pair| KINDS.map(|kind| (pair, kind)))
    {
        let [old, new] = accounts.map(|account| {
            let levels = account.guardrails(kind).iter();
            levels.map(|level| level.iter().map(|p| p.text()).collect()).collect::<Vec<Vec<_>>>()
        });
        // An export has no resource policies, which are what an RCP limits.
        let is_seen = change.exported.contains(&account.id) && kind == PolicyKind::ServiceControl;
        if old != new {
            let (_, ids) =
                groups.entry((kind, old, new, is_seen)).or_insert((accounts, Vec::new()));
            ids.push(account.id.to_string());
        }
    }
    let mut drafts = Vec::new();
    for ((kind, _, _, is_seen), (accounts, ids)) in groups {
        let entries = accounts.map(|account| statements::of_guardrails(account, kind));
        let levels = accounts.map(|account| account.guardrails(kind).clone());
        let found = compare(kind, &format!("account {}", ids.join(", ")), levels, entries, is_seen);
        drafts.extend(found.map(|d| Draft { related: ids.iter().cloned().collect(), ..d }));
    }
    let mut all = losses(snapshots, &drafts, assumed);
    all.extend(drafts.into_iter().chain(change.unplaced.iter().flat_map(unplaced)));
    all
}

/// Compares guardrails on their own. `is_seen` is set if the input has all that they limit.
fn compare(
    kind: PolicyKind,
    target: &str,
    levels: [PolicyLevels; 2],
    entries: [Vec<Entry>; 2],
    is_seen: bool,
) -> impl Iterator<Item = Draft> + use<> {
    let [before, after] = levels.map(|levels| {
        let all = Vec::from_iter(allow_all_policy());
        let open = PolicySet { identity: all.clone(), session: Some(all), ..PolicySet::default() };
        if kind == PolicyKind::ServiceControl {
            return PolicySet { service_control: levels, ..open };
        }
        let resource_control = with_rcp_full_access(levels);
        PolicySet { resource: allow_all_policy(), resource_control, ..open }
    });
    let marked = statements::mark(entries);
    let [old, new] = &marked;
    let draft = |kind| Draft::new(kind, target, edited(&marked).collect()).bounded_by(new);
    // A value that is not known can turn the replacement of a Deny into nothing.
    let is_open = new.iter().any(|entry| Placeholders::is_arbitrary(&entry.rule.to_string()))
        && old.iter().any(|entry| entry.edit == Edit::Removed);
    let gained = (is_open || may_allow_more(&after, &before)).then(|| {
        if is_seen { draft(Kind::Access) } else { draft(Kind::Unknown).with_detail(LOOSENED) }
    });
    let lost = may_allow_more(&before, &after).then(|| draft(Kind::Lost));
    gained.into_iter().chain(lost.map(|draft| draft.with_detail("its guardrails are tightened")))
}

/// Compares a policy whose level is not known. Its denies matter most if that level has
/// `FullAWSAccess`, and its allows only if it does not.
fn unplaced(policy: &UnplacedPolicy) -> Vec<Draft> {
    let UnplacedPolicy { address, kind, target, versions } = policy;
    let compiled = versions.each_ref().map(|text| {
        let source = PolicySource::ServiceControl(address.as_str().into());
        text.as_ref().map(|t| StoredPolicy::new(t, *kind, source).compiled().cloned()).transpose()
    });
    let [Ok(old), Ok(new)] = compiled else {
        let reason = "the policy is invalid or known only after apply".to_owned();
        return vec![Draft::from(&UnexaminedChange {
            address: address.clone(),
            reason,
            content: None,
        })];
    };
    let slot = Slot::new(*kind, target, "");
    let mut drafts = BTreeMap::new();
    for neighbor in [allow_all_policy(), None] {
        let levels = [&old, &new].map(|p| vec![p.iter().chain(&neighbor).cloned().collect()]);
        let entries =
            [&old, &new].map(|p| p.iter().flat_map(|p| statements::of_policy(&slot, p)).collect());
        drafts.extend(compare(*kind, target, levels, entries, false).map(|d| (d.kind, d)));
    }
    drafts.into_values().map(|d| Draft { addresses: [address.clone()].into(), ..d }).collect()
}

/// Lists what the existing principals lose to the guardrails that `drafts` report as tightened.
fn losses(snapshots: &[Snapshot; 2], drafts: &[Draft], assumed: &mut Vec<String>) -> Vec<Draft> {
    let tightened = || drafts.iter().filter(|draft| draft.kind == Kind::Lost);
    if tightened().next().is_none() {
        return Vec::new();
    }
    let guarded = account_pairs(snapshots).map(|[old, new]| {
        let [scps, rcps] = KINDS.map(|kind| new.guardrails(kind).clone());
        old.clone().in_organization(new.organization.clone(), scps, rcps)
    });
    let [before, _] = snapshots;
    let after = Snapshot { unread: before.unread.clone(), ..guarded.collect() };
    let result = compare_organizations([before, &after], None, &ServiceDefinitions::default());
    let draft = |principals: &str, detail: String| Draft {
        related: tightened().flat_map(|draft| draft.related.clone()).collect(),
        sources: tightened().flat_map(|d| &d.entries).map(|entry| entry.rule.clone()).collect(),
        ..Draft::new(Kind::Lost, principals, Vec::new()).with_detail(detail)
    };
    assumed.extend(result.assumptions.iter().map(ToString::to_string));
    // The finding for the guardrail itself stands for the losses that need a policy we cannot see.
    let losses = result.losses().into_iter().filter(|loss| loss.assumption.is_none());
    let known = losses.map(|loss| {
        let Loss { is_certain, principals, actions, condition, .. } = loss;
        let verb = if is_certain { "loses" } else { "may lose" };
        let condition = condition.map_or_default(|text| format!(" {text}"));
        draft(&principals.join(", "), format!("{verb} {actions}{condition}"))
    });
    let unknown =
        result.unknown.iter().filter(|((_, change), _)| *change == AccessChange::Narrowed);
    let unknown = unknown.map(|((reason, _), subjects)| {
        let subjects = subjects.iter().cloned().collect::<Vec<_>>().join(", ");
        draft(&subjects, format!("the loss is unknown: {reason}"))
    });
    known.chain(unknown).collect()
}

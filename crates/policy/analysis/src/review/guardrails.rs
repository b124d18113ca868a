//! Finds the effects of changed service control policies (SCPs), resource control policies (RCPs)
//! and Block Public Access settings.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_policy::{
    CompiledPolicy, PolicyKind, PolicySet, PolicySource, catalog::ServiceDefinitions,
    with_rcp_full_access,
};

use super::{
    Context, Placeholders,
    change::{DisabledPublicAccessBlock, UnexaminedChange, UnplacedPolicy},
    finding::Kind,
    proof::may_allow_more,
    raw_finding::RawFinding,
    statements::{self, Diff, Edit},
    versions::Versions,
};
use crate::{
    reachability::{AccessChange, allow_all_policy, compare_organizations},
    snapshot::{Account, PolicyLevels, Slot, Snapshot, StoredPolicy, Unknown},
};

const LOOSENED: &str = "the guardrail allows more than before";
const UNDECIDED: &str = "the guardrail may allow more, depending on a value that is not known yet";

/// Compares all guardrails, and adds to `assumptions` what the list of losses relies on.
pub(super) fn examine(
    snapshots: Versions<&Snapshot>,
    context: &Context<'_>,
    assumptions: &mut Vec<String>,
) -> Vec<RawFinding> {
    (context.options.on_progress)(format_args!("comparing guardrails"));
    let mut findings = Vec::new();
    for (edit, accounts) in group_by_edit(snapshots) {
        let ids: Vec<String> = accounts.iter().map(|both| both.after.id.to_string()).collect();
        let Some(example) = accounts.first() else { continue };
        let guardrails = Guardrails {
            kind: edit.kind,
            target: &format!("account {}", ids.join(", ")),
            levels: example.map(|account| account.guardrails(edit.kind).clone()),
            diff: Diff::new(example.map(|account| statements::of_guardrails(account, edit.kind))),
        };
        for mut finding in guardrails.compare() {
            finding.related.extend(ids.iter().cloned());
            findings.push(finding);
        }
    }

    let mut all = losses(snapshots, &findings, context, assumptions);
    all.extend(findings);
    all.extend(context.change.unplaced.iter().flat_map(examine_unplaced));
    for block in &context.change.disabled_public_access_blocks {
        all.push(disabled_block(block, context));
    }
    all
}

fn disabled_block(block: &DisabledPublicAccessBlock, context: &Context<'_>) -> RawFinding {
    let settings: Vec<&str> = block.settings.iter().map(String::as_str).collect();
    RawFinding {
        kind: Kind::Guardrail,
        resource: Some(block.resource.clone()),
        addresses: [block.address.clone()].into(),
        // Some settings have more than two values, so an acceptance is bound to the resource.
        scope: context.change.fingerprints.get(&block.address).cloned().into_iter().collect(),
        details: vec![format!("Block Public Access is switched off: {}", settings.join(", "))],
        ..RawFinding::default()
    }
}

/// A change to the SCPs or RCPs of an account.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GuardrailEdit<'a> {
    kind: PolicyKind,
    /// The documents of each level.
    documents: Versions<Vec<Vec<&'a str>>>,
}

/// Groups the accounts that have the same change, as those of one organizational unit usually do.
fn group_by_edit(
    snapshots: Versions<&Snapshot>,
) -> BTreeMap<GuardrailEdit<'_>, Vec<Versions<&Account>>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for accounts in snapshots.accounts() {
        for kind in [PolicyKind::ServiceControl, PolicyKind::ResourceControl] {
            let documents = accounts.map(|account| documents_of(account.guardrails(kind)));
            if documents.is_changed() {
                groups.entry(GuardrailEdit { kind, documents }).or_default().push(accounts);
            }
        }
    }
    groups
}

fn documents_of(levels: &PolicyLevels) -> Vec<Vec<&str>> {
    levels.iter().map(|level| level.iter().map(|policy| policy.text()).collect()).collect()
}

/// Both versions of the SCPs or RCPs that apply to some accounts.
struct Guardrails<'a> {
    kind: PolicyKind,
    /// A noun phrase for the accounts.
    target: &'a str,
    levels: Versions<PolicyLevels>,
    diff: Diff,
}

impl Guardrails<'_> {
    /// Compares the guardrails on their own, as if all other policies allowed everything.
    fn compare(&self) -> Vec<RawFinding> {
        let sets = self.levels.clone().map(|levels| limited_only_by(self.kind, levels));
        let mut findings = Vec::new();
        if self.replaces_with_unknown() {
            findings.push(self.finding(Kind::Unknown).with_detail(UNDECIDED));
        } else if may_allow_more(&sets.after, &sets.before) {
            findings.push(self.finding(Kind::Guardrail).with_detail(LOOSENED));
        }
        if may_allow_more(&sets.before, &sets.after) {
            findings.push(self.finding(Kind::Lost).with_detail("its guardrails are tightened"));
        }
        findings
    }

    /// Returns `true` if a statement is removed, and its replacement may have no effect because it
    /// has a value that is not known.
    fn replaces_with_unknown(&self) -> bool {
        let Versions { before, after } = &self.diff.0;
        before.iter().any(|statement| statement.edit == Edit::Removed)
            && after.iter().any(|statement| Placeholders::has_arbitrary_value(&statement.parsed))
    }

    fn finding(&self, kind: Kind) -> RawFinding {
        let mut finding = RawFinding::new(kind, self.target, self.diff.edited().cloned().collect());
        finding.add_to_scope(&self.diff.0.after);
        finding
    }
}

/// Returns policies that allow every request that the given SCPs or RCPs allow.
fn limited_only_by(kind: PolicyKind, levels: PolicyLevels) -> PolicySet {
    let allow_all = Vec::from_iter(allow_all_policy());
    let mut set =
        PolicySet { identity: allow_all.clone(), session: Some(allow_all), ..PolicySet::default() };
    if kind == PolicyKind::ServiceControl {
        set.service_control = levels;
    } else {
        set.resource = allow_all_policy();
        set.resource_control = with_rcp_full_access(levels);
    }
    set
}

/// Compares a policy whose neighbors at its level are not known.
///
/// Its denies matter most if that level has `FullAWSAccess`, and its allows only if it does not.
/// Both cases are compared.
fn examine_unplaced(policy: &UnplacedPolicy) -> Vec<RawFinding> {
    let Ok(versions) = compile(policy) else {
        let address = policy.address.clone();
        let reason = "the policy is invalid or known only after apply".to_owned();
        return vec![RawFinding::from(&UnexaminedChange { address, reason, content: None })];
    };
    let slot = Slot::new(policy.kind, &policy.target, "");
    let list = |version: &Option<Arc<CompiledPolicy>>| {
        version.as_ref().map_or_default(|compiled| statements::of_policy(&slot, compiled))
    };

    let mut by_kind = BTreeMap::new();
    for neighbor in [allow_all_policy(), None] {
        let one_level = |version: &Option<_>| version.iter().chain(&neighbor).cloned().collect();
        let guardrails = Guardrails {
            kind: policy.kind,
            target: &policy.target,
            levels: versions.as_ref().map(|version| vec![one_level(version)]),
            diff: Diff::new(versions.as_ref().map(list)),
        };
        for mut finding in guardrails.compare() {
            finding.addresses.insert(policy.address.clone());
            by_kind.insert(finding.kind, finding);
        }
    }
    by_kind.into_values().collect()
}

fn compile(policy: &UnplacedPolicy) -> Result<Versions<Option<Arc<CompiledPolicy>>>, Unknown> {
    let compile_text = |text: &String| {
        let source = PolicySource::ServiceControl(policy.address.as_str().into());
        StoredPolicy::new(text, policy.kind, source).compiled().cloned()
    };
    let [before, after] = &policy.versions;
    Ok(Versions {
        before: before.as_ref().map(compile_text).transpose()?,
        after: after.as_ref().map(compile_text).transpose()?,
    })
}

/// Lists what the existing principals lose to the guardrails that `findings` report as tightened.
fn losses(
    snapshots: Versions<&Snapshot>,
    findings: &[RawFinding],
    context: &Context<'_>,
    assumptions: &mut Vec<String>,
) -> Vec<RawFinding> {
    let tightened: Vec<_> = findings.iter().filter(|finding| finding.kind == Kind::Lost).collect();
    if tightened.is_empty() {
        return Vec::new();
    }
    let mut template = RawFinding { kind: Kind::Lost, ..RawFinding::default() };
    for finding in tightened {
        template.related.extend(finding.related.iter().cloned());
        template.quoted.extend(finding.statements.iter().map(|statement| statement.rule.clone()));
    }
    let loss_of = |principals: &[Arc<str>], detail: String| RawFinding {
        principal: Some(principals.join(", ")),
        details: vec![detail],
        ..template.clone()
    };

    let after = with_only_new_guardrails(snapshots);
    let services = ServiceDefinitions::default();
    let on_progress = |done: usize, total: usize| {
        (context.options.on_progress)(format_args!(
            "listed the losses of {done} of {total} principals"
        ));
    };
    let comparison =
        compare_organizations([snapshots.before, &after], None, &services, &on_progress);
    assumptions.extend(comparison.assumptions.iter().map(ToString::to_string));

    let mut losses = Vec::new();
    // The finding for the guardrail itself stands for the losses that need a policy we cannot see.
    for loss in comparison.losses().into_iter().filter(|loss| loss.assumption.is_none()) {
        let verb = if loss.is_certain { "loses" } else { "may lose" };
        let condition = loss.condition.map_or_default(|text| format!(" {text}"));
        losses.push(loss_of(&loss.principals, format!("{verb} {}{condition}", loss.actions)));
    }
    for ((reason, direction), principals) in &comparison.unknown {
        if *direction == AccessChange::Narrowed {
            let principals: Vec<_> = principals.iter().cloned().collect();
            losses.push(loss_of(&principals, format!("the loss is unknown: {reason}")));
        }
    }
    losses
}

/// Returns the old snapshot under the new guardrails, so that no other change causes a loss.
fn with_only_new_guardrails(snapshots: Versions<&Snapshot>) -> Snapshot {
    let accounts = snapshots.accounts().map(|Versions { before, after }| {
        before.clone().in_organization(
            after.organization.clone(),
            after.service_control.clone(),
            after.resource_control.clone(),
        )
    });
    Snapshot { unread: snapshots.before.unread.clone(), ..accounts.collect() }
}

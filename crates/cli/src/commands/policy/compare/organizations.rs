//! Compares two organization exports, and prints who gains and loses what.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    sync::Arc,
};

use serde_json::{Value, json};
use tidegate_base::{AccountId, ArnRef, text::escape};
use tidegate_policy::{
    LintCode, LintLevel,
    catalog::{Catalog, ServiceDefinitions},
};
use tidegate_policy_analysis::{
    Finding,
    export::{ExportedPolicy, OrganizationExport},
    lint_text_with,
    reachability::{
        AccessChange, AccessKind, DifferenceGroup, OrganizationComparison, compare_organizations,
    },
};

use super::{
    CompareArgs, Outcomes, losses, parse_principal, reject_policy_flags,
    report::{change_name, difference_json, truncated_list, write_gain},
};
use crate::{
    BoxError,
    commands::{
        output::{OutputFormat, print, print_structured},
        policy::{
            assumptions::Assumptions,
            files::pluralize,
            organization::{Gaps, find_principal},
            progress::Progress,
            trail,
        },
    },
};

/// Maximum lines of principals for one difference in text output.
const PRINCIPAL_LINES_MAX: usize = 20;
/// The same limit for a possible loss.
const POSSIBLE_LINES_MAX: usize = 3;

/// Reads and compares the exports, and prints the result.
pub(super) fn run(
    args: &CompareArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<Outcomes, BoxError> {
    reject_policy_flags(args)?;
    let old = args.context.read_organization(&args.old, |_| true)?;
    let new = args.context.read_organization(&args.new, |_| true)?;

    let find = |name| find_principal(name, &[&old.compiled, &new.compiled]);
    let only = args.principal.as_ref().map(find).transpose()?;
    let only = only.as_deref();
    let accounts = || old.compiled.accounts.values().chain(new.compiled.accounts.values());
    if let Some(arn) = only {
        if accounts().any(|account| AccountId::in_arn(arn) == Some(account.id)) {
            old.member(arn).or_else(|_| new.member(arn))?;
        } else {
            parse_principal(arn)?;
        }
    }

    let snapshots = [&old.compiled, &new.compiled];
    let replay = args.trail.replay_for(snapshots, true, only)?;
    let progress = Progress::start();
    let result = compare_organizations(snapshots, only, services, &|done, total| {
        progress.report(|| format!("compared {done} of {total} principals"));
    });

    let assumed =
        Assumptions::for_organization(&new.compiled).and_versions(accounts()).and_comparison(only);
    let assumed = assumed.and_all(result.assumptions.iter().copied());
    let gaps = Gaps(Some(old.compiled.unread.into_iter().chain(new.compiled.unread).collect()));
    let findings = lint_changed(&old.export, &new.export, &Catalog::new(services));
    let unattached = new.export.policies.iter().filter(|policy| {
        policy.targets.is_empty() && old.export.policies.iter().all(|known| known.id != policy.id)
    });

    if format == OutputFormat::Table {
        let mut text = to_text(&result, &new.export)?;
        for (policy, finding) in &findings {
            let name = escape(&policy.name);
            let message = escape(&finding.message);
            writeln!(text, "warning: `{name}` has {}: {message}", finding.code)?;
        }
        for policy in unattached {
            let name = escape(&policy.name);
            writeln!(text, "note: `{name}` has no effect until you add it to attachments.txt")?;
        }
        print(&(text + &assumed.to_text() + &gaps.to_text()))?;
        print(&trail::to_text(replay.as_ref()))?;
    } else {
        let json = assumed.add_to(to_json(&result, &findings, unattached));
        print_structured(format, &gaps.add_to(trail::add_to(json, replay.as_ref())))?;
    }
    Ok(Outcomes {
        widened: result.outcome(AccessChange::Widened),
        narrowed: result.outcome(AccessChange::Narrowed),
        has_unknown: !result.unknown.is_empty(),
        replay,
    })
}

/// Returns the errors and unknown names in new, edited and newly attached SCPs and RCPs.
fn lint_changed<'a>(
    old: &OrganizationExport,
    new: &'a OrganizationExport,
    catalog: &Catalog<'_>,
) -> Vec<(&'a ExportedPolicy, Finding)> {
    let mut findings = Vec::new();
    for policy in &new.policies {
        let text = policy.compiled.text();
        let is_unchanged = old.policies.iter().any(|known| {
            known.id == policy.id
                && known.compiled.text() == text
                && policy.targets.iter().all(|target| known.targets.contains(target))
        });
        if !is_unchanged && !policy.is_aws_managed {
            let found = lint_text_with(text, policy.kind, catalog);
            findings.extend(found.into_iter().map(|finding| (policy, finding)));
        }
    }
    findings.retain(|(_, Finding { code, .. })| {
        code.level() == LintLevel::Error
            || matches!(code, LintCode::UnknownAction | LintCode::UnknownService)
    });
    findings
}

fn to_json<'a>(
    result: &OrganizationComparison,
    findings: &[(&ExportedPolicy, Finding)],
    unattached: impl Iterator<Item = &'a ExportedPolicy>,
) -> Value {
    let findings = findings.iter().map(|(policy, Finding { code, subject, message, .. })| {
        let code = code.as_str();
        json!({"policy": policy.name, "code": code, "subject": subject, "message": message})
    });
    let ids = |ids: &BTreeSet<AccountId>| ids.iter().map(AccountId::as_str).collect::<Value>();
    let differences = result.groups.iter().map(|group| {
        let access = match group.kind {
            AccessKind::Identity => "identity",
            AccessKind::OwnAccount => "own_account",
            AccessKind::Role(_) => "role",
            AccessKind::ResourcePolicy => "resource_policy",
            AccessKind::AnyCaller => "any_caller",
        };
        let mut entry = difference_json(&group.difference);
        if let Value::Object(members) = &mut entry {
            members.insert("access".into(), access.into());
            members.insert("assumption".into(), group.assumption().into());
            members.insert("resource_accounts".into(), ids(&group.resource_accounts));
        }
        entry
    });
    let unknown = result.unknown.iter().map(|((reason, change), subjects)| {
        let subjects: Value = subjects.iter().map(|subject| &**subject).collect();
        json!({"change": change_name(*change), "reason": reason, "subjects": subjects})
    });
    json!({
        "not_widened": {"result": result.outcome(AccessChange::Widened).name()},
        "not_narrowed": {"result": result.outcome(AccessChange::Narrowed).name()},
        "differences": differences.collect::<Value>(),
        "losses": losses::to_json(&result.losses()),
        "unknown": unknown.collect::<Value>(),
        "findings": findings.collect::<Value>(),
        "unattached_policies": unattached.map(|policy| policy.name.as_str()).collect::<Value>(),
        "moved_accounts": ids(&result.moved),
        "limits": result.limits.iter().map(|limit| limit.description()).collect::<Value>(),
    })
}

fn to_text(
    result: &OrganizationComparison,
    export: &OrganizationExport,
) -> Result<String, BoxError> {
    let mut out = String::new();
    for group in result.of(AccessChange::Widened) {
        let mut conditions = Vec::new();
        conditions.extend(group.assumption().map(str::to_owned));
        conditions.extend(place(&group.kind, &group.resource_accounts, export));
        let applies = if conditions.is_empty() { None } else { Some(conditions.join(", ")) };

        let callers = callers(&group.kind, &group.difference.callers, export, PRINCIPAL_LINES_MAX);
        write_gain(&mut out, &group.difference, &callers, applies.as_deref())?;
        out.push('\n');
    }
    losses::write(&mut out, &result.losses(), |loss| {
        let lines_max = if loss.is_certain { PRINCIPAL_LINES_MAX } else { POSSIBLE_LINES_MAX };
        losses::Labels {
            resources: truncated_list(&loss.resources),
            principals: callers(&loss.kind, &loss.principals, export, lines_max),
            place: place(&loss.kind, &loss.resource_accounts, export),
        }
    })?;

    if !result.limits.is_empty() {
        let limits: Vec<&str> = result.limits.iter().map(|limit| limit.description()).collect();
        writeln!(out, "there may be more examples: {}", limits.join(", "))?;
    }

    // Subjects that are unknown in both directions for the same reason share a line.
    let mut unknown = BTreeMap::<_, Vec<_>>::new();
    for ((reason, change), subjects) in &result.unknown {
        unknown.entry((reason, subjects)).or_default().push(change_name(*change));
    }
    for ((reason, subjects), changes) in unknown {
        let subjects: Vec<String> = subjects.iter().map(ToString::to_string).collect();
        let subjects = truncated_list(&subjects);
        let changes = changes.join(" or ");
        writeln!(out, "unknown whether {changes} for {subjects}: {reason}")?;
    }

    writeln!(out, "gain access: {}", summary(result, AccessChange::Widened))?;
    writeln!(out, "lose access: {}", summary(result, AccessChange::Narrowed))?;
    if !result.moved.is_empty() {
        let moved = account_list(&result.moved, export);
        writeln!(out, "note: {moved} moved; check resource policies for aws:PrincipalOrgPaths")?;
    }
    Ok(out)
}

/// Names the accounts to whose resources a difference is limited.
fn place(
    kind: &AccessKind,
    owners: &BTreeSet<AccountId>,
    export: &OrganizationExport,
) -> Option<String> {
    if *kind == AccessKind::OwnAccount {
        Some("in the principal's own account".to_owned())
    } else if owners.is_empty() {
        None
    } else {
        Some(format!("in {}", account_list(owners, export)))
    }
}

/// Lists the callers of a difference, on lines that are indented to follow its `by` label.
fn callers(
    kind: &AccessKind,
    principals: &[Arc<str>],
    export: &OrganizationExport,
    lines_max: usize,
) -> String {
    let prefix = if *kind == AccessKind::AnyCaller { "callers such as " } else { "" };
    format!("{prefix}{}", principal_lines(principals, export, lines_max).join("\n           "))
}

/// How certain it is that a principal has a change, starting with the most certain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Certainty {
    Certain,
    Conditional,
    Assumed,
}

impl Certainty {
    fn of(group: &DifferenceGroup) -> Self {
        if group.assumption().is_some() {
            Self::Assumed
        } else if group.difference.change == AccessChange::Narrowed && !group.difference.is_total {
            Self::Conditional
        } else {
            Self::Certain
        }
    }

    fn suffix(self) -> &'static str {
        match self {
            Self::Certain => "",
            Self::Conditional => " under a condition",
            Self::Assumed => " depending on policies outside the export",
        }
    }
}

/// Counts the principals that have a change. Each counts once, for its most certain difference.
fn summary(result: &OrganizationComparison, change: AccessChange) -> String {
    let mut by_certainty = BTreeMap::<Certainty, Vec<&Arc<str>>>::new();
    for group in result.of(change).filter(|group| group.kind != AccessKind::AnyCaller) {
        by_certainty.entry(Certainty::of(group)).or_default().extend(&group.difference.callers);
    }

    let mut parts = Vec::<String>::new();
    let mut counted = BTreeSet::new();
    for (certainty, principals) in by_certainty {
        let suffix = certainty.suffix();
        match principals.into_iter().filter(|arn| counted.insert(*arn)).count() {
            0 => {}
            count if parts.is_empty() => {
                parts.push(pluralize(count, "principal", "principals") + suffix);
            }
            count => parts.push(format!("{count} more{suffix}")),
        }
    }

    if result.of(change).any(|group| group.kind == AccessKind::AnyCaller) {
        parts.push("callers that resource policies allow".to_owned());
    }
    if result.unknown.keys().any(|(_, unknown)| *unknown == change) {
        let text = if parts.is_empty() { "none found, but some are" } else { "others are" };
        parts.push(format!("{text} unknown"));
    }
    if parts.is_empty() { "nobody (proved)".to_owned() } else { parts.join("; ") }
}

/// Lists principals by name, since most roles exist in many accounts.
fn principal_lines(
    principals: &[Arc<str>],
    export: &OrganizationExport,
    lines_max: usize,
) -> Vec<String> {
    let mut by_name = BTreeMap::<&str, BTreeSet<AccountId>>::new();
    let mut outside = Vec::new();
    for arn in principals {
        let account = AccountId::in_arn(arn).filter(|id| export.accounts.contains_key(id));
        match account.zip(ArnRef::parse(arn).map(|arn| arn.resource)) {
            Some((account, name)) => by_name.entry(name).or_default().extend([account]),
            None => outside.push(arn.to_string()),
        }
    }

    let mut lines = Vec::new();
    if !outside.is_empty() {
        lines.push(truncated_list(&outside));
    }
    let mut by_name = Vec::from_iter(by_name);
    by_name.sort_by_key(|(name, _)| *name == "root");
    for (name, accounts) in by_name.iter().take(lines_max) {
        lines.push(format!("{} in {}", escape(name), account_list(accounts, export)));
    }
    let omitted: usize = by_name.iter().skip(lines_max).map(|(_, ids)| ids.len()).sum();
    if omitted > 0 {
        lines.push(format!("and {omitted} more; `-o json` lists all"));
    }
    lines
}

fn account_list(ids: &BTreeSet<AccountId>, export: &OrganizationExport) -> String {
    let label = |id: &AccountId| {
        export.accounts.get(id).map_or_else(|| id.to_string(), |a| format!("{} ({id})", a.name))
    };
    truncated_list(&ids.iter().map(label).collect::<Vec<_>>())
}

//! `tidegate policy compare`: finds requests that two versions of a policy, account or
//! organization decide differently.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use serde_json::{Value as Json, json};
use tidegate_base::{AccountId, ArnRef, text::escape};
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, Principal, Value,
    catalog::ServiceDefinitions,
};
use tidegate_policy_analysis::{
    cases::PrincipalSpec,
    reachability::{
        AccessChange, CompareScope, Comparison, Difference, Outcome, SearchLimit, Witness,
        compare_accounts, compare_as_each_kind,
    },
    snapshot::{Account, Snapshot},
    trail::Report,
};

use super::{
    PolicyKindArg,
    account::{self, AccountContextArgs},
    assumptions::Assumptions,
    files,
    organization::{find_principal, not_a_member},
    trail::{self, TrailArgs},
    who_can::verdict_json,
};
use crate::{
    commands::{
        BoxError,
        output::{OutputFormat, notice, print, print_structured},
        report::{CheckStatus, UsageError, usage_error},
    },
    export::is_export,
    names::Name,
};

mod losses;
mod organizations;

/// Arguments of `tidegate policy compare`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompareArgs {
    /// Old version: a policy file, account export, organization export or policy directory
    old: PathBuf,
    /// New version
    new: PathBuf,
    /// Policy type [default: every type that both files could be]
    #[arg(long, value_enum)]
    kind: Option<PolicyKindArg>,
    /// Principal to compare for: a name, an ARN, a service or `anonymous`
    ///
    /// For a role outside the input, name one of its sessions. Defaults to every principal.
    #[arg(long)]
    principal: Option<Name>,
    /// Account that owns the resources of a resource policy
    #[arg(long, value_name = "ACCOUNT")]
    resource_account: Option<AccountId>,
    /// Exit with 5 on this kind of difference, and with 6 if it cannot be ruled out
    #[arg(long, value_enum, default_value = "widened", value_name = "DIFFERENCE")]
    fail_on: FailOn,
    #[command(flatten)]
    trail: TrailArgs,
    #[command(flatten)]
    context: AccountContextArgs,
}

/// The differences that make the command fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FailOn {
    /// Fail only if a result is unknown
    Never,
    /// A request is newly allowed
    Widened,
    /// A request is newly denied
    Narrowed,
    /// Any difference
    Different,
    /// A call in the --trail files is newly denied
    Broken,
}

const CHANGES: [AccessChange; 2] = [AccessChange::Widened, AccessChange::Narrowed];

/// Runs the comparison.
pub(crate) fn run(
    args: &CompareArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    if args.fail_on == FailOn::Broken && !args.trail.is_given() {
        return Err(usage_error("--fail-on broken requires --trail"));
    }
    let ([widened, narrowed], is_partial, replay) = if is_export(&args.old) || is_export(&args.new)
    {
        organizations::run(args, services, format)?
    } else {
        compare_and_print(args, services, format)?
    };
    let checked: &[Outcome] = match args.fail_on {
        FailOn::Never => &[],
        FailOn::Widened => &[widened],
        FailOn::Narrowed => &[narrowed],
        FailOn::Different => &[widened, narrowed],
        FailOn::Broken => match &replay {
            Some(report) if report.has_broken_calls() => &[Outcome::Refuted],
            Some(report) if !report.has_unknown() => &[Outcome::Proved],
            _ => &[Outcome::Unknown],
        },
    };
    let has_unknown = checked.contains(&Outcome::Unknown) || checked.is_empty() && is_partial;
    Ok(CheckStatus { has_finding: checked.contains(&Outcome::Refuted), has_unknown }.exit_code())
}

/// The outcome for each of [`CHANGES`], whether any of the comparison is unknown, and the replay.
type Outcomes = ([Outcome; 2], bool, Option<Report>);

/// Compares two policies or accounts.
fn compare_and_print(
    args: &CompareArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<Outcomes, BoxError> {
    let ((comparison, assumed), replay) =
        match (account::is_account(&args.old)?, account::is_account(&args.new)?) {
            (true, true) => compare_account_files(args, services)?,
            (false, false) => (compare_policy_files(args, services)?, None),
            _ => return Err(usage_error("cannot compare an account with a policy")),
        };
    let assumed = assumed.and_all(comparison.assumptions.iter().copied());
    let json = trail::add_to(to_json(&comparison), replay.as_ref());
    if !print_structured(format, &assumed.add_to(json))? {
        print(&(to_text(&comparison)? + &assumed.to_text()))?;
        print(&trail::to_text(replay.as_ref()))?;
    }
    Ok((CHANGES.map(|change| comparison.outcome(change)), comparison.has_unknown(), replay))
}

fn compare_account_files(
    args: &CompareArgs,
    services: &ServiceDefinitions,
) -> Result<((Comparison, Assumptions), Option<Report>), BoxError> {
    reject_policy_flags(args)?;
    let (old, new) = (args.context.read(&args.old)?, args.context.read(&args.new)?);
    account::require_organization(&new)?;
    let new = Account { services: services.clone(), ..new };
    let snapshots = [old.clone(), new.clone()].map(Snapshot::from);
    let only = args.principal.as_ref().map(|name| find_principal(name, &snapshots.each_ref()));
    let only = only.transpose()?;
    let only = only.as_deref();
    if let Some(arn) = only.filter(|a| old.member(a).is_none() && new.member(a).is_none()) {
        if let Some(home) = [&new, &old].into_iter().find(|a| AccountId::in_arn(arn) == Some(a.id))
        {
            return Err(not_a_member(arn, home));
        }
        parse_principal(arn)?;
    }
    let assumed = Assumptions::for_account(&new).and_versions([&old, &new]).and_comparison(only);
    let comparison = compare_accounts(&old, &new, only);
    let replay = args.trail.replay_for(snapshots.each_ref(), true, only)?;
    Ok(((comparison, assumed), replay))
}

fn reject_policy_flags(args: &CompareArgs) -> Result<(), BoxError> {
    if args.kind.is_some() || args.resource_account.is_some() {
        return Err(usage_error("--kind and --resource-account apply only to policy files"));
    }
    Ok(())
}

/// Parses a `--principal` that the input does not describe.
fn parse_principal(arn: &str) -> Result<Principal, UsageError> {
    let principal = PrincipalSpec::new(arn).principal().map_err(|e| UsageError(e.to_string()))?;
    Ok(principal.in_partition(ArnRef::parse(arn).map_or("aws", |arn| arn.partition)))
}

fn compare_policy_files(
    args: &CompareArgs,
    services: &ServiceDefinitions,
) -> Result<(Comparison, Assumptions), BoxError> {
    if args.trail.is_given() {
        return Err(usage_error("--trail applies only to accounts and organizations"));
    }
    if args.context.is_given() {
        let message = "--account-id, --org, --scp and --rcp do not apply to policy files";
        return Err(usage_error(message));
    }
    let (old, new) = (files::read_policy(&args.old)?, files::read_policy(&args.new)?);
    let (kind, others) = match args.kind {
        Some(kind) => (PolicyKind::from(kind), Vec::new()),
        None => possible_kinds(&old, &new),
    };
    let read = |kind: PolicyKind| -> Result<_, BoxError> {
        Ok((
            kind,
            [compile_version(&args.old, &old, kind)?, compile_version(&args.new, &new, kind)?],
        ))
    };
    let mut readings = vec![read(kind)?];
    readings.extend(others.into_iter().filter_map(|kind| read(kind).ok()));
    let owner = args.resource_account;
    if owner.is_some() && !kind.has_principals() {
        return Err(usage_error("--resource-account applies only to policies with a Principal"));
    }
    let mut only = None;
    let name = args.principal.as_ref().map(Name::as_str);
    if let Some(arn) = name {
        let principal = parse_principal(arn)?;
        let policy_must_allow = kind.has_principals();
        only = Some(CompareScope { owner, policy_must_allow, ..CompareScope::for_arn(principal) });
    }
    let comparison = compare_as_each_kind(&readings, |[old, new]| {
        let scope = only.clone().unwrap_or_else(|| CompareScope::all_callers(old, new, owner));
        CompareScope { services: services.clone(), ..scope }
    });
    let mut widened = comparison.differences.iter().filter(|d| d.change == AccessChange::Widened);
    if kind.has_principals() && owner.is_none() && widened.any(|d| d.assumption.is_some()) {
        notice!(
            "note: any account may own the resource; to name its owner, pass --resource-account"
        );
    }
    let kinds: Vec<&str> = readings.iter().map(|(kind, _)| kind_name(*kind)).collect();
    let kinds = format!("the policy's type is {} (see --kind)", kinds.join(" or "));
    Ok((comparison, Assumptions::default().and(kinds).and_owner(owner).and_comparison(name)))
}

fn kind_name(kind: PolicyKind) -> &'static str {
    match kind {
        PolicyKind::Identity => "identity",
        PolicyKind::Resource => "resource",
        PolicyKind::Trust => "trust",
        PolicyKind::Boundary => "boundary",
        PolicyKind::Session => "session",
        PolicyKind::ServiceControl => "SCP",
        PolicyKind::ResourceControl => "RCP",
    }
}

/// Returns the most likely type of two versions, and the other types that have the same elements.
fn possible_kinds(old: &str, new: &str) -> (PolicyKind, Vec<PolicyKind>) {
    use PolicyKind::{
        Boundary, Identity, Resource, ResourceControl, ServiceControl, Session, Trust,
    };
    match [old, new].map(files::infer_kind) {
        [Identity, _] => (Identity, vec![Boundary, Session, ServiceControl]),
        [Trust, Trust] => (Trust, Vec::new()),
        // A resource policy is also compared as one that must allow, which covers trust policies.
        _ => (Resource, vec![ResourceControl]),
    }
}

fn compile_version(
    path: &Path,
    text: &str,
    kind: PolicyKind,
) -> Result<Arc<CompiledPolicy>, BoxError> {
    let name = files::display_name(path);
    // A reference policy need not be attachable, so a trust policy may use the grammar of other
    // resource policies, such as `"Principal": "*"`.
    let grammar = if kind == PolicyKind::Trust { PolicyKind::Resource } else { kind };
    let document = PolicyDocument::parse(text, grammar)
        .map_err(|e| format!("invalid policy `{name}`: {e}"))?;
    // Use the same source for both versions so that they are treated as one policy.
    let source = match kind {
        PolicyKind::Trust => PolicySource::Trust("role".into()),
        _ => PolicySource::Resource("policy".into()),
    };
    Ok(CompiledPolicy::compile(source, &document).into())
}

/// Converts an example request to JSON.
pub(crate) fn witness_json(witness: &Witness) -> Json {
    let mut context = serde_json::Map::new();
    for (key, value) in witness.context_entries() {
        let value = match value {
            Value::One(value) => value.into(),
            Value::Many(values) => values.into(),
        };
        context.insert(key, value);
    }
    json!({
        "principal": &*witness.principal.arn,
        "action": witness.action.as_str(),
        "resource": witness.resource,
        "resource_account": witness.resource_account.map(|account| account.to_string()),
        "has_boundary": witness.has_boundary,
        "context": context,
    })
}

fn change_name(change: AccessChange) -> &'static str {
    match change {
        AccessChange::Widened => "widened",
        AccessChange::Narrowed => "narrowed",
    }
}

fn difference_json(difference: &Difference) -> Json {
    json!({
        "change": change_name(difference.change),
        "principals": difference.callers.iter().map(|name| &**name).collect::<Vec<_>>(),
        "actions": difference.actions,
        "resources": difference.resources,
        "assumption": difference.assumption,
        "before": verdict_json(&difference.before),
        "after": verdict_json(&difference.after),
        "witness": witness_json(&difference.witness),
    })
}

fn to_json(comparison: &Comparison) -> Json {
    let result_json = |change| {
        json!({
            "result": comparison.outcome(change).name(),
            "reason": comparison.unknown_reason(change).map(SearchLimit::description),
        })
    };
    let unknown = comparison.unknown_principals.iter();
    let unknown = unknown.map(|(arn, why)| json!({"principal": &**arn, "reason": why.to_string()}));
    json!({
        "unknown_principals": unknown.collect::<Vec<_>>(),
        "not_widened": result_json(AccessChange::Widened),
        "not_narrowed": result_json(AccessChange::Narrowed),
        "differences": comparison.differences.iter().map(difference_json).collect::<Vec<_>>(),
        "losses": losses::to_json(&comparison.losses()),
        "limits": comparison.limits.iter().map(|limit| limit.description()).collect::<Vec<_>>(),
    })
}

/// Maximum number of items shown in a list in text output.
const MAX_LISTED: usize = 6;

/// Joins the first few items, followed by a count of the rest.
pub(crate) fn truncated_list(list: &[String]) -> String {
    let listed =
        list.iter().take(MAX_LISTED).map(|item| escape(item)).collect::<Vec<_>>().join(", ");
    match list.len().checked_sub(MAX_LISTED) {
        None | Some(0) => listed,
        Some(more) => format!("{listed} and {more} more"),
    }
}

/// Describes new access. `callers` and `assumption` must already be escaped.
fn write_gain(
    out: &mut String,
    difference: &Difference,
    callers: &str,
    assumption: Option<&str>,
) -> std::fmt::Result {
    // For a wildcard, the comparison lists only the actions that apply to its example.
    let services: BTreeSet<&str> =
        difference.actions.iter().filter_map(|action| action.split(':').next()).collect();
    let count = difference.actions.len();
    let actions = match difference.actions.split_at_checked(MAX_LISTED) {
        _ if services.len() > MAX_LISTED => {
            format!("at least {count} actions in {} services; `-o json` lists them", services.len())
        }
        Some((first, rest @ [_, ..])) if services.len() > 1 => {
            let services = services.into_iter().map(escape).collect::<Vec<_>>().join(", ");
            format!("{} and at least {} more ({services})", truncated_list(first), rest.len())
        }
        Some((first, rest @ [_, ..])) => {
            format!("{} and at least {} more", truncated_list(first), rest.len())
        }
        _ => truncated_list(&difference.actions),
    };
    writeln!(out, "newly allowed: {actions}")?;
    writeln!(out, "  on       {}", truncated_list(&difference.resources))?;
    writeln!(out, "  by       {callers}")?;
    if let Some(assumption) = assumption {
        writeln!(out, "  applies  {assumption}")?;
    }
    writeln!(out, "  before   {}", escape(&difference.before.to_string()))?;
    writeln!(out, "  after    {}", escape(&difference.after.to_string()))?;
    writeln!(out, "  example  {}", escape(&difference.witness.to_string()))?;
    Ok(())
}

fn to_text(comparison: &Comparison) -> Result<String, BoxError> {
    let mut out = String::new();
    let list = |names: &[Arc<str>]| {
        truncated_list(&names.iter().map(ToString::to_string).collect::<Vec<_>>())
    };
    for gain in comparison.differences.iter().filter(|d| d.change == AccessChange::Widened) {
        write_gain(&mut out, gain, &list(&gain.callers), gain.assumption)?;
    }
    losses::write(&mut out, &comparison.losses(), |loss| losses::Labels {
        resources: truncated_list(&loss.resources),
        principals: list(&loss.principals),
        place: None,
    })?;
    for (arn, reason) in &comparison.unknown_principals {
        writeln!(out, "unknown for {}: {}", escape(arn), escape(&reason.to_string()))?;
    }
    if !comparison.differences.is_empty() && !comparison.limits.is_empty() {
        let limits: Vec<&str> = comparison.limits.iter().map(|limit| limit.description()).collect();
        writeln!(out, "there may be more examples: {}", limits.join(", "))?;
    }
    if CHANGES.iter().all(|change| comparison.outcome(*change) == Outcome::Proved) {
        writeln!(out, "equal: no request is decided differently")?;
        return Ok(out);
    }
    let [widened, narrowed] = CHANGES.map(|change| {
        let count = comparison.differences.iter().filter(|d| d.change == change).count();
        match (comparison.unknown_reason(change), change_name(change)) {
            (Some(reason), name) => format!("unknown whether {name} ({})", reason.description()),
            (None, name) if count == 0 => format!("0 {name} (proved)"),
            (None, name) => format!("{count} {name}"),
        }
    });
    writeln!(out, "{widened}, {narrowed}")?;
    Ok(out)
}

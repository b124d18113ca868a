//! `tidegate policy who-can`: lists the principals, inside or outside an account, that can perform
//! an action on a resource.

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode};

use serde_json::{Value, json};
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    PolicyKind, PolicySource,
    catalog::{Catalog, ServiceDefinitions},
};
use tidegate_policy_analysis::{
    NameValidator,
    reachability::{Outcome, PrincipalAccess, Target, Verdict, who_can, who_can_in_organization},
};

use super::{
    account::{AccountArgs, check_owner, compile_policy},
    assumptions::Assumptions,
    compare::witness_json,
    decision::statement_json,
    organization::{Gaps, LoadedExport},
    registry::{Registry, note_restriction},
    services::CatalogArgs,
};
use crate::commands::{
    BoxError, human,
    output::{OutputFormat, eprint, merge, notice, print, print_structured},
    report::{CheckStatus, UsageError},
};

/// Arguments of `tidegate policy who-can`.
#[derive(Debug, clap::Args)]
pub(crate) struct WhoCanArgs {
    /// Action or pattern, such as `s3:GetObject`
    action: String,
    /// Resource ARN or pattern
    #[arg(default_value = "*")]
    resource: String,
    #[command(flatten)]
    account: AccountArgs,
    /// Resource policy (role trust policies are read from the account)
    #[arg(long, value_name = "FILE")]
    resource_policy: Option<PathBuf>,
    /// Account that owns the resource
    ///
    /// Defaults to the account in its ARN, or else the analyzed account.
    #[arg(long, value_name = "ACCOUNT")]
    resource_account: Option<AccountId>,
    /// Read the resource's owner and policy from the cluster
    #[arg(long, conflicts_with_all = ["resource_policy", "resource_account"])]
    pub(super) registry: bool,
    /// Also list principals that are never allowed
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    catalog: CatalogArgs,
}

/// Returns `true` for a KMS key, whose resource policy must allow a request regardless of identity
/// policies.
pub(crate) fn policy_must_allow(resource: &str) -> bool {
    // A pattern such as `arn:aws:kms:*:key/*` has too few fields to be parsed as an ARN.
    resource.starts_with("arn:") && resource.contains(":kms:") && resource.contains(":key/")
}

/// Returns `true` if `action` applies only to KMS keys, so that even `*` names nothing else.
fn is_key_action(action: &str) -> bool {
    Catalog::built_in().action(action).is_some_and(|action| {
        action.service == "kms" && matches!(&*action.resource_types, [only] if only.name == "key")
    })
}

/// Returns `true` for one resource whose ARN has no account, such as a bucket, or for its contents.
fn has_one_unnamed_owner(resource: &str) -> bool {
    let container = resource.split('/').next().filter(|arn| !arn.contains(['*', '?']));
    container.and_then(ArnRef::parse).is_some_and(|arn| arn.account.is_empty())
}

/// Runs the analysis. Exits with 6 if any result is unknown.
pub(super) async fn run(
    args: &WhoCanArgs,
    services: &ServiceDefinitions,
    registry: Option<&Registry>,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    NameValidator::new(&Catalog::new(services), args.catalog.allow_unknown_actions)
        .access(&[&args.action], &[&args.resource])
        .map_err(|error| UsageError(error.to_string()))?;
    check_owner(&args.resource, args.resource_account)?;
    let read = |path: &PathBuf| {
        let is_trust = Target::new(&args.action, &args.resource).is_only_roles();
        let name = args.resource.as_str().into();
        let source =
            if is_trust { PolicySource::Trust(name) } else { PolicySource::Resource(name) };
        compile_policy(path, PolicyKind::Resource, source)
    };
    let resource_policy = args.resource_policy.as_ref().map(read).transpose()?;
    let target = Target {
        policy: resource_policy.as_ref(),
        owner: args.resource_account,
        policy_must_allow: policy_must_allow(&args.resource) || is_key_action(&args.action),
        is_policy_unknown: resource_policy.is_none(),
        ..Target::new(&args.action, &args.resource)
    };
    if let Some(export) = args.account.read_organization(|_| true)? {
        let found = search_organization(args, &export, &target)?;
        let assumed = Assumptions::for_organization(&export.compiled).and_all(
            target.known_owner().is_none().then_some("the organization owns the resource"),
        );
        let is_own =
            target.known_owner().is_none_or(|id| export.compiled.accounts.contains_key(&id));
        let assumed =
            assumed.and_all((!is_own).then_some("only the organization's principals matter"));
        return report(args, &found, &export.gaps(), assumed, format);
    }
    let account = args.account.read()?;
    let found = if let Some(registry) = registry {
        let resource = registry.containing(&args.resource).await?;
        note_restriction(&resource);
        if resource.owner != account.id {
            note_other_owner(resource.owner);
        }
        resource.who_can(&account, &args.action, &args.resource)
    } else {
        let owner =
            target.owner.or_else(|| has_one_unnamed_owner(&args.resource).then_some(account.id));
        let mut rows = who_can(&account, &Target { owner, ..target });
        note_missing_policy(&target, account.id, &rows);
        discard_assumed_examples(&mut rows);
        rows
    };
    let is_default_owner = target.known_owner().is_none() && registry.is_none();
    let assumed =
        Assumptions::for_account(&account).and_owner(is_default_owner.then_some(account.id));
    report(args, &found, &Gaps::default(), assumed, format)
}

fn search_organization(
    args: &WhoCanArgs,
    export: &LoadedExport,
    target: &Target<'_>,
) -> Result<Vec<PrincipalAccess>, UsageError> {
    if args.registry {
        return Err(UsageError("--registry does not apply to an organization export".to_owned()));
    }
    let owner = target.known_owner();
    if owner.is_none() && target.policy.is_some() {
        return Err(UsageError("the owner is unknown; pass --resource-account".to_owned()));
    }
    let mut rows = who_can_in_organization(&export.compiled, target);
    if owner.is_none() {
        notice!(
            "note: each account is analyzed as the owner; to name one, pass --resource-account"
        );
    }
    let analyzed = owner.filter(|owner| export.compiled.accounts.contains_key(owner));
    note_missing_policy(target, analyzed.unwrap_or(export.export.management_account), &rows);
    discard_assumed_examples(&mut rows);
    Ok(rows)
}

/// Marks the rows as unknown whose example was confirmed only against an assumed policy.
fn discard_assumed_examples(rows: &mut [PrincipalAccess]) {
    for row in rows.iter_mut().filter(|row| row.requires_resource_policy_allow) {
        (row.outcome, row.witness) = (Outcome::Unknown, None);
    }
}

/// Prints the rows, and returns the exit code.
fn report(
    args: &WhoCanArgs,
    found: &[PrincipalAccess],
    gaps: &Gaps,
    assumed: Assumptions,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let shown: Vec<&PrincipalAccess> =
        found.iter().filter(|access| args.all || access.outcome != Outcome::Proved).collect();
    let rows: Value = shown.iter().map(|access| access_json(access)).collect();
    let has_policy = args.resource_policy.is_some()
        || args.registry
        || Target::new(&args.action, &args.resource).is_only_roles();
    let assumed = assumed
        .and_owner(args.resource_account)
        .and_all((!has_policy).then_some("no resource policy grants more (see --resource-policy)"))
        .and("callers do not first assume a role or change a policy (see `policy escalation`)");
    let json = gaps.add_to(assumed.add_to(json!({ "access": rows })));
    if !print_structured(format, &json)? {
        let principals: BTreeSet<_> = found.iter().map(|access| &access.caller.name).collect();
        print(&(to_text(&shown, principals.len()) + &gaps.to_text()))?;
        // Scripts read the table line by line.
        if shown.is_empty() {
            print(&assumed.to_text())?;
        } else {
            eprint(&assumed.to_text());
        }
    }
    // One unknown row makes the list unreliable, even if other rows are confirmed.
    let has_unknown =
        found.iter().any(|access| access.outcome == Outcome::Unknown) || gaps.has_unread_accounts();
    Ok(CheckStatus { has_finding: false, has_unknown }.exit_code())
}

fn note_other_owner(owner: AccountId) {
    notice!(
        "note: account {owner} owns the resource; the access that its own policies grant is not \
         listed"
    );
}

/// Says which access is not listed because the resource's policy was not given.
fn note_missing_policy(target: &Target<'_>, account: AccountId, rows: &[PrincipalAccess]) {
    let action = target.action.to_ascii_lowercase();
    let has_no_policy = ["iam:", "sts:", "tidegate:"].iter().any(|s| action.starts_with(s));
    let is_assumed = rows.iter().any(|row| row.requires_resource_policy_allow);
    if let Some(owner) = target.known_owner().filter(|owner| *owner != account) {
        note_other_owner(owner);
    } else if target.is_policy_unknown && !has_no_policy && !is_assumed {
        notice!(
            "note: a resource policy can grant more access; to include it, pass --resource-policy"
        );
    }
    if is_assumed {
        let missing = if target.is_only_roles() {
            "the input has no trust policy for the role; check its ARN, or"
        } else {
            "the resource's policy was not given;"
        };
        notice!("note: the result is unknown because {missing} pass --resource-policy");
    }
}

/// Converts a verdict to JSON.
pub(crate) fn verdict_json(verdict: &Verdict) -> Value {
    let (label, when) = match verdict {
        Verdict::Always => ("always", Value::Null),
        Verdict::Never => ("never", Value::Null),
        Verdict::When(formula) => ("when", formula.to_string().into()),
    };
    json!({ "verdict": label, "when": when })
}

fn access_json(access: &PrincipalAccess) -> Value {
    let entry = json!({
        "kind": access.caller.kind.name(),
        "principal": &*access.caller.name,
        "role": access.role,
        "own_account_decides": access.requires_caller_account_allow,
        "resource_policy_decides": access.requires_resource_policy_allow,
        "unknown_reason": access.unknown.as_ref().map(ToString::to_string),
        "no_access": access.outcome.name(),
        "witness": access.witness.as_ref().map(witness_json),
        "statements": access.grants.iter()
            .map(|part| statement_json(&part.statement))
            .collect::<Vec<_>>(),
    });
    merge(entry, access_verdict_json(access))
}

/// Like [`verdict_json`], but the verdict is `unknown` if it is only an upper bound.
pub(super) fn access_verdict_json(access: &PrincipalAccess) -> Value {
    let verdict = verdict_json(&access.verdict);
    match access.outcome {
        Outcome::Unknown => merge(verdict, json!({ "verdict": "unknown" })),
        _ => verdict,
    }
}

/// Describes a verdict, and says so if it is only an upper bound.
pub(super) fn describe_access(access: &PrincipalAccess) -> String {
    if let Some(reason) = &access.unknown {
        return format!("unknown: {reason}");
    }
    let assumed = "if the resource's policy allows it";
    match (access.outcome, &access.verdict) {
        (_, when @ Verdict::When(_)) if access.requires_resource_policy_allow => {
            format!("{when}, {assumed}")
        }
        _ if access.requires_resource_policy_allow => assumed.to_owned(),
        (Outcome::Unknown, Verdict::When(formula)) => format!("unknown; at most when {formula}"),
        (Outcome::Unknown, _) => "unknown".to_owned(),
        (_, verdict) => verdict.to_string(),
    }
}

fn to_text(shown: &[&PrincipalAccess], total: usize) -> String {
    if shown.is_empty() {
        return format!("none of {total} principals is allowed\n");
    }
    let mut table = human::new_table(&["principal", "kind", "allowed", "granted by"]);
    for access in shown {
        let granted_by: Vec<String> =
            access.grants.iter().map(|part| part.statement.to_string()).collect();
        let caveat = if access.requires_caller_account_allow {
            ", if its own account allows it"
        } else {
            ""
        };
        let allowed = describe_access(access);
        let role = access.role.as_ref().map_or_default(|role| format!(", on {role}"));
        table.add_row([
            access.caller.name.to_string(),
            access.caller.kind.name().to_owned(),
            format!("{allowed}{caveat}{role}"),
            granted_by.join(", "),
        ]);
    }
    human::render_table(&table)
}

//! `tidegate policy compare`: finds requests that two versions of a policy or account decide
//! differently.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

use serde_json::{Value as Json, json};
use tidegate_policy::{AccountId, CompiledPolicy, PolicyKind, PolicySet, PolicySource, Value};
use tidegate_policy_analysis::{
    cases::PrincipalSpec,
    reachability::{
        AccessChange, CompareScope, Comparison, Difference, Witness, compare, compare_accounts,
        isolate_policy,
    },
};

use super::{
    super::{
        BoxError,
        output::{OutputFormat, print, print_structured},
        report::UsageError,
    },
    PolicyKindArg,
    account::{self, AccountContextArgs},
    files,
    who_can::verdict_json,
};

/// Arguments of `tidegate policy compare`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompareArgs {
    /// Old version: a policy file, account export or policy directory
    old: PathBuf,
    /// New version
    new: PathBuf,
    /// Policy type [default: inferred]
    #[arg(long, value_enum)]
    kind: Option<PolicyKindArg>,
    /// Principal to compare for: an ARN, a service or `anonymous`
    ///
    /// When comparing accounts, it must belong to one of them. Defaults to every principal that the
    /// policies mention.
    #[arg(long, value_name = "ARN")]
    principal: Option<String>,
    /// Account that owns the resources of a resource policy
    #[arg(long, value_name = "ACCOUNT")]
    resource_account: Option<AccountId>,
    /// Exit with 1 on this kind of difference
    #[arg(long, value_enum, default_value = "never", value_name = "DIFFERENCE")]
    fail_on: FailOn,
    #[command(flatten)]
    context: AccountContextArgs,
}

/// The differences that make the command fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FailOn {
    /// Never fail
    Never,
    /// A request is newly allowed
    Widened,
    /// A request is newly denied
    Narrowed,
    /// Any difference
    Different,
}

/// Runs the comparison.
pub(crate) fn run(args: &CompareArgs, format: OutputFormat) -> Result<ExitCode, BoxError> {
    let comparison = match (account::is_account(&args.old)?, account::is_account(&args.new)?) {
        (true, true) => {
            let (old, new) = (args.context.read(&args.old)?, args.context.read(&args.new)?);
            let only = args.principal.as_deref();
            if let Some(arn) = only.filter(|a| old.member(a).is_none() && new.member(a).is_none()) {
                return Err(
                    UsageError(format!("principal `{arn}` not found in either account")).into()
                );
            }
            compare_accounts(&old, &new, only)
        }
        (false, false) => compare_policies(args)?,
        _ => {
            let message = "cannot compare an account with a policy";
            return Err(UsageError(message.to_owned()).into());
        }
    };
    if !print_structured(format, &to_json(&comparison))? {
        print(&to_text(&comparison)?)?;
    }
    let (widened, narrowed) = (
        comparison.has_change(AccessChange::Widened),
        comparison.has_change(AccessChange::Narrowed),
    );
    let fails = match args.fail_on {
        FailOn::Never => false,
        FailOn::Widened => widened,
        FailOn::Narrowed => narrowed,
        FailOn::Different => widened || narrowed,
    };
    Ok(if fails { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn compare_policies(args: &CompareArgs) -> Result<Comparison, BoxError> {
    let (old, kind) = load_version(&args.old, args.kind.map(Into::into))?;
    let (new, _) = load_version(&args.new, Some(kind))?;
    let scope = match &args.principal {
        None => CompareScope::all_callers(&old, &new, args.resource_account),
        Some(arn) => {
            let principal =
                PrincipalSpec::new(arn).principal().map_err(|e| UsageError(e.to_string()))?;
            CompareScope { owner: args.resource_account, ..CompareScope::for_principal(principal) }
        }
    };
    Ok(compare(&old, &new, &scope))
}

/// Loads a policy as the only one in a policy set, and returns its type too.
fn load_version(
    path: &Path,
    kind: Option<PolicyKind>,
) -> Result<(PolicySet, PolicyKind), BoxError> {
    let name = files::display_name(path);
    let document = files::parse(&files::read_policy(path)?, kind)
        .map_err(|e| format!("invalid policy `{name}`: {e}"))?;
    let kind = document.kind();
    // Use the same source for both versions so that they are treated as one policy.
    let source = match kind {
        PolicyKind::Trust => PolicySource::Trust("role".into()),
        _ => PolicySource::Resource("policy".into()),
    };
    let policy = CompiledPolicy::compile(source, &document);
    Ok((isolate_policy(&policy.into(), kind), kind))
}

/// Converts an example request to JSON.
pub(crate) fn witness_json(witness_json: &Witness) -> Json {
    let mut context = serde_json::Map::new();
    for (key, value) in witness_json.context_entries() {
        let value = match value {
            Value::One(value) => value.into(),
            Value::Many(values) => values.into(),
        };
        context.insert(key, value);
    }
    json!({
        "principal": &*witness_json.principal.arn,
        "action": witness_json.action.as_str(),
        "resource": witness_json.resource,
        "resource_account": witness_json.resource_account.map(|account| account.to_string()),
        "context": context,
    })
}

fn change_name(change_name: AccessChange) -> &'static str {
    match change_name {
        AccessChange::Widened => "widened",
        AccessChange::Narrowed => "narrowed",
    }
}

fn to_json(comparison: &Comparison) -> Json {
    let difference_json = |difference: &Difference| {
        json!({
            "change": change_name(difference.change),
            "principals": difference.callers.iter().map(|name| &**name).collect::<Vec<_>>(),
            "actions": difference.actions,
            "resources": difference.resources,
            "before": verdict_json(&difference.before),
            "after": verdict_json(&difference.after),
            "witness": witness_json(&difference.witness),
        })
    };
    json!({
        "differences": comparison.differences.iter().map(difference_json).collect::<Vec<_>>(),
        "limits": comparison.limits.iter().map(|limit| limit.description()).collect::<Vec<_>>(),
    })
}

/// Maximum number of items shown in a list in text output.
const MAX_LISTED: usize = 6;

/// Joins the first few items, followed by a count of the rest.
pub(crate) fn truncated_list(list: &[String]) -> String {
    let listed = list.iter().take(MAX_LISTED).cloned().collect::<Vec<_>>().join(", ");
    match list.len().checked_sub(MAX_LISTED) {
        None | Some(0) => listed,
        Some(more) => format!("{listed} and {more} more"),
    }
}

fn to_text(comparison: &Comparison) -> Result<String, BoxError> {
    let mut out = String::new();
    for difference in &comparison.differences {
        let heading = match difference.change {
            AccessChange::Widened => "newly allowed",
            AccessChange::Narrowed => "newly denied",
        };
        writeln!(out, "{heading}: {}", truncated_list(&difference.actions))?;
        writeln!(out, "  on       {}", truncated_list(&difference.resources))?;
        let callers: Vec<String> = difference.callers.iter().map(ToString::to_string).collect();
        writeln!(out, "  by       {}", truncated_list(&callers))?;
        writeln!(out, "  before   {}", difference.before)?;
        writeln!(out, "  after    {}", difference.after)?;
        writeln!(out, "  example  {}", difference.witness)?;
    }
    let count =
        |change_name| comparison.differences.iter().filter(|d| d.change == change_name).count();
    let (widened, narrowed) = (count(AccessChange::Widened), count(AccessChange::Narrowed));
    let limits: Vec<&str> = comparison.limits.iter().map(|limit| limit.description()).collect();
    let caveat = if limits.is_empty() {
        String::new()
    } else {
        format!("; analysis incomplete: {}", limits.join(", "))
    };
    let summary = match (widened + narrowed, limits.is_empty()) {
        (0, true) => "equal: no request is decided differently".to_owned(),
        (0, false) => "equal for every request examined".to_owned(),
        _ => format!("{widened} widened, {narrowed} narrowed"),
    };
    writeln!(out, "{summary}{caveat}")?;
    Ok(out)
}

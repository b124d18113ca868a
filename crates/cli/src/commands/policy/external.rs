//! `tidegate policy external`: finds principals outside the zone of trust that can access
//! resources.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use serde_json::{Value, json};
use tidegate_base::AccountId;
use tidegate_base::text::escape;
use tidegate_policy::{PolicyKind, PolicySource, PrincipalKind, catalog::ServiceDefinitions};
use tidegate_policy_analysis::reachability::{
    Account, Exposure, ExternalAccess, ExternalAccessReport, Outcome, SearchLimit, TrustZone,
    external_access,
};

use super::{
    super::{
        BoxError, human,
        output::{OutputFormat, print_result},
        report::UsageError,
    },
    account::{AccountContextArgs, compile_policy},
    compare::{truncated_list, witness_json},
    decision::statement_json,
    files::pluralize,
    registry::{Registry, note_restriction},
    scenario::parse_pair,
    who_can::{policy_must_allow, verdict_json},
};

/// Arguments of `tidegate policy external`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExternalArgs {
    /// Account whose roles to analyze
    ///
    /// The output of `aws iam get-account-authorization-details`, or a policy directory.
    #[arg(long, value_name = "PATH")]
    account: Option<PathBuf>,
    #[command(flatten)]
    context: AccountContextArgs,
    /// Resource and its policy file (repeatable)
    #[arg(long, value_name = "ARN=FILE", value_parser = parse_pair)]
    resource_policy: Vec<(String, String)>,
    /// Also analyze the account's resources in the cluster
    #[arg(long)]
    pub(super) registry: bool,
    /// Additional trusted account (repeatable)
    ///
    /// All accounts in the --org organization are trusted.
    #[arg(long, value_name = "ACCOUNT")]
    trust: Vec<AccountId>,
    /// Trusted VPC or VPC endpoint, vpc-… or vpce-… (repeatable)
    #[arg(long, value_name = "ID")]
    network: Vec<String>,
    /// Exit with 1 unless this kind of access is proved absent
    #[arg(long, value_enum, default_value = "never", value_name = "ACCESS")]
    fail_on: FailOn,
}

/// The kinds of access that make the command fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FailOn {
    /// Never fail
    Never,
    /// Public access
    Public,
    /// External access by anything other than a service
    Account,
    /// Any external access
    Any,
}

/// Analyzes the account's roles and the given resource policies.
pub(super) async fn run(
    args: &ExternalArgs,
    services: &ServiceDefinitions,
    registry: Option<&Registry>,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let account = Account { services: services.clone(), ..load_account(args, registry).await? };
    let registered = match registry {
        Some(registry) => registry.owned_by(account.id).await?,
        None => Vec::new(),
    };
    let zone = TrustZone {
        accounts: args.trust.iter().copied().chain([account.id]).collect(),
        organization: args.context.org.as_ref().map(|(id, _)| id.clone()),
        networks: args.network.iter().cloned().collect(),
    };
    let mut result = ExternalAccessReport::default();
    let mut analyze = |resource: &str, policy: &_| {
        let must_allow = policy_must_allow(resource);
        let ExternalAccessReport { findings: found, limits, unknown } =
            external_access(&account, &zone, resource, policy, must_allow);
        result.findings.extend(found);
        result.limits.extend(limits);
        result.unknown.extend(unknown);
    };
    for (role, policy) in &account.trust {
        analyze(role, policy);
    }
    for (resource, file) in &args.resource_policy {
        let source = PolicySource::Resource(resource.as_str().into());
        analyze(resource, &compile_policy(Path::new(file), PolicyKind::Resource, source)?);
    }
    for resource in &registered {
        note_restriction(resource);
        if let Some(policy) = resource.policy.as_ref().filter(|_| !resource.is_restricted) {
            analyze(&resource.arn, policy);
        }
    }
    let roles = account.members.iter().filter(|m| m.principal.kind == PrincipalKind::AssumedRole);
    for role in roles.filter(|role| !account.trust.contains_key(&*role.arn)) {
        result.unknown.insert((role.arn.to_string(), Exposure::Public, SearchLimit::NoTrustPolicy));
    }
    let is_registered = |arn: &str| registered.iter().any(|resource| resource.arn == arn);
    result
        .findings
        .retain(|found| !(found.caller.is_unique_id() && is_registered(&found.resource)));
    let (roles, resources) = (account.trust.len(), args.resource_policy.len() + registered.len());
    print_result(format, &to_json(&result), || to_text(&result, roles, resources))?;
    let exposure = match args.fail_on {
        FailOn::Never => None,
        FailOn::Public => Some(Exposure::Public),
        FailOn::Account => Some(Exposure::Account),
        FailOn::Any => Some(Exposure::Any),
    };
    let fails = exposure.is_some_and(|exposure| result.outcome(exposure) != Outcome::Proved);
    Ok(if fails { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn load_account(
    args: &ExternalArgs,
    registry: Option<&Registry>,
) -> Result<Account, BoxError> {
    if let Some(path) = &args.account {
        return args.context.read(path);
    }
    if args.resource_policy.is_empty() && registry.is_none() {
        let message = "--account or --resource-policy is required, unless --registry is given";
        return Err(UsageError(message.to_owned()).into());
    }
    match (args.context.account_id, registry) {
        (Some(id), _) => args.context.empty(id),
        (None, Some(registry)) => args.context.empty(registry.own_account().await?),
        (None, None) => {
            Err(UsageError("--account-id is required without --account".to_owned()).into())
        }
    }
}

fn exposure_name(exposure: Exposure) -> &'static str {
    match exposure {
        Exposure::Public => "public",
        Exposure::Account => "account",
        Exposure::Any => "service",
    }
}

fn to_json(result: &ExternalAccessReport) -> Value {
    let access_json = |access: &ExternalAccess| {
        let mut entry = json!({
            "resource": access.resource,
            "kind": access.caller.kind.name(),
            "principal": &*access.caller.name,
            "public": access.public,
            "actions": access.actions,
            "statements": access.grants.iter()
                .map(|part| statement_json(&part.statement))
                .collect::<Vec<_>>(),
            "witness": witness_json(&access.witness),
        });
        if let (Value::Object(members), Value::Object(extra)) =
            (&mut entry, verdict_json(&access.when))
        {
            members.extend(extra);
        }
        entry
    };
    let unknown = result.unknown.iter().map(|(resource, exposure, reason)| {
        json!({
            "resource": resource,
            "access": exposure_name(*exposure),
            "reason": reason.description(),
        })
    });
    json!({
        "no_public_access": result.outcome(Exposure::Public).name(),
        "no_account_access": result.outcome(Exposure::Account).name(),
        "no_external_access": result.outcome(Exposure::Any).name(),
        "unknown": unknown.collect::<Vec<_>>(),
        "access": result.findings.iter().map(access_json).collect::<Vec<_>>(),
        "limits": result.limits.iter().map(|limit| limit.description()).collect::<Vec<_>>(),
    })
}

fn to_text(result: &ExternalAccessReport, roles: usize, resources: usize) -> String {
    let unknown = result.unknown.iter().map(|(resource, exposure, reason)| {
        let (access, reason) = (exposure_name(*exposure), reason.description());
        let resource = escape(resource);
        format!("unknown whether {resource} allows external {access} access: {reason}\n")
    });
    let mut notes: Vec<String> = unknown.collect();
    if result.findings.is_empty() {
        return if notes.is_empty() {
            let roles = pluralize(roles, "role", "roles");
            let resources = pluralize(resources, "other resource", "other resources");
            format!("no external access (proved) to {roles} and {resources}\n")
        } else {
            notes.concat()
        };
    }
    if !result.limits.is_empty() {
        let limits: Vec<&str> = result.limits.iter().map(|limit| limit.description()).collect();
        notes.push(format!("there may be more examples: {}\n", limits.join(", ")));
    }
    let mut table =
        human::new_table(&["resource", "principal", "kind", "actions", "condition", "example"]);
    for access in &result.findings {
        let public = if access.public { "public: " } else { "" };
        table.add_row([
            access.resource.clone(),
            access.caller.name.to_string(),
            format!("{public}{}", access.caller.kind.name()),
            truncated_list(&access.actions),
            access.when.to_string(),
            access.witness.to_string(),
        ]);
    }
    human::render_table(&table) + &notes.concat()
}

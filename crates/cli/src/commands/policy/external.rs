//! `tidegate policy external`: finds principals outside the zone of trust that can access
//! resources.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use serde_json::{Value, json};
use tidegate_base::{AccountId, text::escape};
use tidegate_policy::{PolicyKind, PolicySource, catalog::ServiceDefinitions};
use tidegate_policy_analysis::{
    reachability::{
        Exposure, ExternalAccess, ExternalAccessReport, Outcome, Registered, SearchLimit,
        TrustZone, external_access,
    },
    review::mark_services_for_outsiders,
    snapshot::{Account, StoredPolicy},
};

use super::{
    account::{AccountContextArgs, check_owner, compile_policy},
    assumptions::Assumptions,
    compare::{truncated_list, witness_json},
    decision::statement_json,
    files::pluralize,
    organization::Gaps,
    registry::{Registry, note_restriction},
    scenario::parse_pair,
    who_can::{policy_must_allow, verdict_json},
};
use crate::{
    commands::{
        BoxError, human,
        output::{OutputFormat, merge, print_result},
        report::{CheckStatus, UsageError, usage_error},
    },
    export::is_export,
};

/// Arguments of `tidegate policy external`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExternalArgs {
    /// Account or organization whose roles to analyze
    ///
    /// The output of `aws iam get-account-authorization-details`, an organization export or a
    /// policy directory. Also named --export.
    #[arg(long, alias = "export", value_name = "PATH")]
    account: Option<PathBuf>,
    #[command(flatten)]
    context: AccountContextArgs,
    /// Resource and its policy file (repeatable)
    #[arg(long, value_name = "ARN=FILE", value_parser = parse_pair)]
    resource_policy: Vec<(String, String)>,
    /// Account in an organization export that owns the resources whose ARNs name none
    #[arg(long, value_name = "ACCOUNT", requires_all = ["account", "resource_policy"])]
    resource_account: Option<AccountId>,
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
    /// Exit with 5 on this kind of access, and with 6 if it cannot be ruled out
    #[arg(long, value_enum, default_value = "account", value_name = "ACCESS")]
    fail_on: FailOn,
}

/// The kinds of access that make the command fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FailOn {
    /// Fail only if a result is unknown
    Never,
    /// Public access
    Public,
    /// External access, except by a service that acts only for trusted accounts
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
    let (mut accounts, gaps) = match args.account.as_ref().filter(|path| is_export(path)) {
        Some(_) if registry.is_some() => {
            return Err(usage_error("--registry does not apply to an organization export"));
        }
        Some(path) => {
            let export = args.context.read_organization(path, |_| true)?;
            let gaps = export.gaps();
            (export.compiled.accounts.into_values().collect(), gaps)
        }
        None => (vec![load_account(args, registry).await?], Gaps::default()),
    };
    let mut registered = Vec::new();
    for account in &mut accounts {
        account.services = services.clone();
        if let Some(registry) = registry {
            registered.extend(registry.owned_by(account.id).await?);
        }
    }
    add_resource_policies(args, &mut accounts, &registered)?;
    let mut result = analyze(args, &accounts, &registered);
    for (id, _) in gaps.0.iter().flatten() {
        result.unknown.insert((id.to_string(), Exposure::Public, SearchLimit::UnreadAccount));
    }
    let roles = accounts.iter().map(|account| account.roles().count()).sum();
    let resources = args.resource_policy.len() + registered.len();
    let assumed = assumptions(args, &accounts);
    print_result(format, &gaps.add_to(assumed.add_to(to_json(&result))), || {
        to_text(&result, roles, resources) + &assumed.to_text() + &gaps.to_text()
    })?;
    let exposure = match args.fail_on {
        FailOn::Never => None,
        FailOn::Public => Some(Exposure::Public),
        FailOn::Account => Some(Exposure::Account),
        FailOn::Any => Some(Exposure::Any),
    };
    let outcome = exposure.map(|exposure| result.outcome(exposure));
    let has_unknown = outcome.map_or(!result.unknown.is_empty(), |o| o == Outcome::Unknown);
    Ok(CheckStatus { has_finding: outcome == Some(Outcome::Refuted), has_unknown }.exit_code())
}

/// Describes the zone of trust and the policies that were read. SCPs do not bind outside callers.
fn assumptions(args: &ExternalArgs, accounts: &[Account]) -> Assumptions {
    let own = accounts.first().map(|account| match &account.organization {
        Some(organization) => organization.id().to_owned(),
        None => account.id.to_string(),
    });
    let others = args.trust.iter().map(ToString::to_string).chain(args.network.iter().cloned());
    let trusted: Vec<String> = own.into_iter().chain(others).collect();
    let sources = [
        args.account.is_some().then_some("the roles' trust policies"),
        (!args.resource_policy.is_empty()).then_some("the given resource policies"),
        args.registry.then_some("the registry's resource policies"),
    ];
    let sources: Vec<&str> = sources.into_iter().flatten().collect();
    let has_rcps = accounts.iter().any(|account| !account.resource_control.is_empty());
    Assumptions::default()
        .and(format!("every caller in {} is trusted", trusted.join(", ")))
        .and(format!("only {} grant access", sources.join(" and ")))
        .and(if has_rcps { "the given RCPs apply" } else { "no RCPs apply" })
        .and_all(
            args.registry.then_some("the cluster's RCPs, which were not read, deny nothing more"),
        )
}

/// Adds the registered and the given resource policies to the accounts that own them.
fn add_resource_policies(
    args: &ExternalArgs,
    accounts: &mut [Account],
    registered: &[Registered],
) -> Result<(), BoxError> {
    let is_single = accounts.len() == 1;
    let mut add = |resource: &str, policy: StoredPolicy| {
        let id = AccountId::in_arn(resource).or(args.resource_account);
        let owner = accounts.iter_mut().find(|account| id.map_or(is_single, |id| id == account.id));
        let owner = owner.ok_or_else(|| {
            UsageError(format!("no analyzed account owns `{resource}`; see --resource-account"))
        })?;
        match owner.resource_policies.insert(resource.to_owned(), policy) {
            Some(_) => Err(UsageError(format!("the input has two policies for `{resource}`"))),
            None => Ok(()),
        }
    };
    for (resource, file) in &args.resource_policy {
        check_owner(resource, None)?;
        let source = PolicySource::Resource(resource.as_str().into());
        add(resource, compile_policy(Path::new(file), PolicyKind::Resource, source)?.into())?;
    }
    for resource in registered {
        note_restriction(resource);
        if let Some(policy) = resource.policy.clone().filter(|_| !resource.is_restricted) {
            add(&resource.arn, policy.into())?;
        }
    }
    Ok(())
}

/// Finds access from outside of `accounts`, which are all in the zone of trust.
fn analyze(
    args: &ExternalArgs,
    accounts: &[Account],
    registered: &[Registered],
) -> ExternalAccessReport {
    let zone = TrustZone {
        accounts: accounts.iter().map(|account| account.id).chain(args.trust.clone()).collect(),
        organization: accounts.iter().find_map(|a| Some(a.organization.as_ref()?.id().to_owned())),
        networks: args.network.iter().cloned().collect(),
    };
    let mut result = ExternalAccessReport::default();
    for account in accounts {
        let mut add_unknown = |subject: &str, reason| {
            result.unknown.insert((subject.to_owned(), Exposure::Public, reason));
        };
        if account.omitted.contains(&"RoleDetailList") {
            add_unknown(account.id.as_str(), SearchLimit::NoRoles);
        }
        for role in account.roles().filter(|arn| !account.resource_policies.contains_key(&***arn)) {
            add_unknown(role, SearchLimit::NoTrustPolicy);
        }
        for (arn, policy) in &account.resource_policies {
            let Ok(policy) = policy.compiled() else {
                result.unknown.insert((arn.clone(), Exposure::Public, SearchLimit::UnknownPolicy));
                continue;
            };
            let mut found = external_access(account, &zone, arn, policy, policy_must_allow(arn));
            mark_services_for_outsiders(account, &zone, arn, &mut found);
            result.findings.extend(found.findings);
            result.limits.extend(found.limits);
            result.unknown.extend(found.unknown);
        }
    }
    let is_registered = |arn: &str| registered.iter().any(|resource| resource.arn == arn);
    result
        .findings
        .retain(|found| !(found.caller.is_unique_id() && is_registered(&found.resource)));
    result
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
        return Err(usage_error(message));
    }
    match (args.context.account_id, registry) {
        (Some(id), _) => args.context.empty(id),
        (None, Some(registry)) => args.context.empty(registry.own_account().await?),
        (None, None) => Err(usage_error("--account-id is required without --account")),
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
        let entry = json!({
            "resource": access.resource,
            "kind": access.caller.kind.name(),
            "principal": &*access.caller.name,
            "public": access.public,
            "service_linked_roles_only": access.is_service_linked,
            "service_acts_for_outsiders": access.is_for_outsiders,
            "actions": access.actions,
            "statements": access.grants.iter()
                .map(|part| statement_json(&part.statement))
                .collect::<Vec<_>>(),
            "witness": witness_json(&access.witness),
        });
        merge(entry, verdict_json(&access.when))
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
        let kind = if access.is_service_linked {
            "service-linked roles only"
        } else if access.is_for_outsiders {
            "service, for outsiders"
        } else {
            access.caller.kind.name()
        };
        table.add_row([
            access.resource.clone(),
            access.caller.name.to_string(),
            format!("{public}{kind}"),
            truncated_list(&access.actions),
            access.when.to_string(),
            access.witness.to_string(),
        ]);
    }
    human::render_table(&table) + &notes.concat()
}

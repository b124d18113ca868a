//! `tidegate policy what-can`: lists what a principal is allowed to do.

use std::{fmt::Write as _, process::ExitCode};

use serde_json::{Map, Value, json};
use tidegate_base::AccountId;
use tidegate_policy::{
    StatementEffect,
    catalog::{Catalog, ServiceDefinitions},
};
use tidegate_policy_analysis::{
    reachability::{
        Formula, Grant, Outcome, ServiceAccess, StatementAccess, Verdict, WhatCan, what_can,
    },
    snapshot::{Account, Snapshot},
};

use super::{
    account::AccountArgs,
    assumptions::Assumptions,
    decision::statement_json,
    organization::{Gaps, find_principal, member_arns, not_a_member},
    registry::Registry,
    who_can::{access_verdict_json, describe_access, verdict_json},
};
use crate::{
    commands::{
        BoxError, human,
        output::{OutputFormat, merge, print, print_structured},
        report::{CheckStatus, UnknownResult},
    },
    names::{Kind, Name},
};

/// Arguments of `tidegate policy what-can`.
#[derive(Debug, clap::Args)]
pub(crate) struct WhatCanArgs {
    /// Name or ARN of the root user, a user, a role or a role session
    principal: Name,
    #[command(flatten)]
    account: AccountArgs,
    /// Expand wildcards into individual actions
    #[arg(long)]
    expand: bool,
    /// Also list what the account's resource policies in the cluster grant and deny
    #[arg(long)]
    pub(super) registry: bool,
}

/// Lists the principal's permissions. Exits with 6 if any result is unknown.
pub(super) async fn run(
    args: &WhatCanArgs,
    services: &ServiceDefinitions,
    registry: Option<&Registry>,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let name = &args.principal;
    let is_needed = |id| name.short().is_some() || Some(id) == AccountId::in_arn(name.as_str());
    let (arn, assumed, account, gaps) =
        if let Some(export) = args.account.read_organization(is_needed)? {
            let arn = find_principal(name, &[&export.compiled])?;
            let account = export.member(&arn)?.0.clone();
            let own = Snapshot { unread: export.compiled.unread.clone(), ..account.clone().into() };
            (arn, Assumptions::for_organization(&own), account, export.gaps())
        } else {
            let account = args.account.read()?;
            let arn = name.find(Kind::PRINCIPALS, &member_arns([&account]), "the input")?;
            (arn, Assumptions::for_account(&account), account, Gaps::default())
        };
    let other = if registry.is_some() { " outside the account's registry" } else { "" };
    let assumed = assumed
        .and(format!("no trust policy, and no resource policy{other}, grants more"))
        .and("aws:ResourceAccount is the principal's own account");
    let account = Account { services: services.clone(), ..account };
    let member = account.member(&arn).ok_or_else(|| not_a_member(&arn, &account))?;
    let found = what_can(&account, &member).map_err(UnknownResult::because)?;
    let catalog = Catalog::new(services);
    let expand = args.expand.then_some(&catalog);
    let mut json = to_json(&found, expand);
    let mut statements = Vec::new();
    if let (Some(registry), Value::Object(members)) = (registry, &mut json) {
        for resource in registry.owned_by(account.id).await? {
            statements.extend(resource.what_can(&account, &member));
        }
        members.insert("resource_policies".into(), statements.iter().map(access_json).collect());
    }
    if !print_structured(format, &gaps.add_to(assumed.add_to(json)))? {
        let has_own_table = !found.grants.is_empty() || statements.is_empty();
        if has_own_table {
            print(&to_text(&found, expand)?)?;
        }
        if !statements.is_empty() {
            let separator = if has_own_table { "\n" } else { "" };
            print(&format!("{separator}{}", statements_table(&statements)))?;
        }
        print(&(assumed.to_text() + &gaps.to_text()))?;
    }
    let has_unknown = statements.iter().any(|found| found.access.outcome == Outcome::Unknown);
    Ok(CheckStatus { has_finding: false, has_unknown }.exit_code())
}

fn effect_name(found: &StatementAccess) -> &'static str {
    if found.effect == StatementEffect::Allow { "Allow" } else { "Deny" }
}

fn access_json(found: &StatementAccess) -> Value {
    let entry = json!({
        "action": found.action,
        "resource": found.resource,
        "effect": effect_name(found),
        "statement": statement_json(&found.statement),
    });
    merge(access_verdict_json(&found.access), entry)
}

fn statements_table(statements: &[StatementAccess]) -> String {
    let mut table = human::new_table(&["actions", "resources", "allowed", "resource policy"]);
    for found in statements {
        table.add_row([
            found.action.clone(),
            found.resource.clone(),
            describe_access(&found.access),
            format!("{} by {}", effect_name(found), found.statement),
        ]);
    }
    human::render_table(&table)
}

fn action_names(grant: &Grant, catalog: &Catalog<'_>) -> Vec<String> {
    grant.actions(catalog).iter().map(ToString::to_string).collect()
}

fn to_json(found: &WhatCan, expand: Option<&Catalog<'_>>) -> Value {
    let grant = |grant: &Grant| {
        let mut entry = json!({
            "action": grant.action,
            "resource": grant.resource,
            "other_accounts_only": grant.is_foreign,
            "statement": grant.statement.as_ref().map(statement_json),
        });
        if let Some(catalog) = expand {
            entry = merge(entry, json!({ "actions": action_names(grant, catalog) }));
        }
        merge(entry, verdict_json(&Verdict::from(grant.when.clone())))
    };
    let service = |service: &ServiceAccess| {
        let mut levels = Map::new();
        for (name, level) in &service.levels {
            let counts =
                json!({"total": level.total, "full": level.full, "limited": level.limited});
            levels.insert(name.to_string().replace(' ', "_"), counts);
        }
        json!({ "service": service.service, "levels": levels })
    };
    json!({
        "grants": found.grants.iter().map(grant).collect::<Vec<_>>(),
        "services": found.services.iter().map(service).collect::<Vec<_>>(),
    })
}

/// Maximum number of services in text output.
const SERVICES_MAX: usize = 40;

fn to_text(found: &WhatCan, expand: Option<&Catalog<'_>>) -> Result<String, BoxError> {
    if found.grants.is_empty() {
        return Ok("no permissions from its own policies\n".to_owned());
    }
    let mut grants = human::new_table(&["actions", "resources", "condition", "granted by"]);
    for grant in &found.grants {
        let granted_by = grant.statement.as_ref().map(ToString::to_string);
        let actions =
            expand.map_or_else(|| vec![grant.action.clone()], |all| action_names(grant, all));
        let mut actions = actions.into_iter();
        let when = match &grant.when {
            Formula::True => "always".to_owned(),
            when => when.to_string(),
        };
        let granted_by = granted_by.unwrap_or_else(|| "root user privileges".to_owned());
        let place = if grant.is_foreign { " in other accounts" } else { "" };
        grants.add_row([
            actions.next().unwrap_or_default(),
            format!("{}{place}", grant.resource),
            when,
            granted_by,
        ]);
        for action in actions {
            grants.add_row([action]);
        }
    }
    let mut services = human::new_table(&["service", "access level", "full", "limited", "total"]);
    for service in found.services.iter().take(SERVICES_MAX) {
        for (name, level) in service.levels.iter().filter(|(_, l)| l.full + l.limited > 0) {
            services.add_row([
                service.service.clone(),
                name.to_string(),
                level.full.to_string(),
                level.limited.to_string(),
                level.total.to_string(),
            ]);
        }
    }
    let mut out = format!("{}\n{}", human::render_table(&grants), human::render_table(&services));
    if let Some(more @ 1..) = found.services.len().checked_sub(SERVICES_MAX) {
        writeln!(out, "and {more} more services")?;
    }
    Ok(out)
}

//! `tidegate policy what-can`: lists what a principal is allowed to do.

use std::{fmt::Write as _, process::ExitCode};

use serde_json::{Map, Value, json};
use tidegate_policy_analysis::reachability::{
    Formula, Grant, LevelAccess, ServiceAccess, Verdict, WhatCan, what_can,
};

use super::{
    super::{
        BoxError, human,
        output::{OutputFormat, print, print_structured},
        report::{UsageError, exit_code},
    },
    account::AccountArgs,
    decision::statement_json,
    who_can::verdict_json,
};

/// Arguments of `tidegate policy what-can`.
#[derive(Debug, clap::Args)]
pub(crate) struct WhatCanArgs {
    /// ARN of the root user, a user, a role or a role session
    principal: String,
    #[command(flatten)]
    account: AccountArgs,
    /// Expand wildcards into individual AWS actions
    #[arg(long)]
    expand: bool,
}

/// Lists the principal's permissions. Exits with 2 if it has none.
pub(crate) fn run(args: &WhatCanArgs, format: OutputFormat) -> Result<ExitCode, BoxError> {
    let account = args.account.read()?;
    let member = account.member(&args.principal).ok_or_else(|| {
        UsageError(format!("`{}` is not a user or role in account {}", args.principal, account.id))
    })?;
    let found = what_can(&account, &member);
    if !print_structured(format, &to_json(&found, args.expand))? {
        print(&to_text(&found, args.expand)?)?;
    }
    let is_empty = found.grants.is_empty();
    Ok(if is_empty { ExitCode::from(exit_code::DENIED) } else { ExitCode::SUCCESS })
}

fn action_names(grant: &Grant) -> Vec<String> {
    grant.actions().iter().map(ToString::to_string).collect()
}

fn to_json(found: &WhatCan, expand: bool) -> Value {
    let grant = |grant: &Grant| {
        let mut entry = json!({
            "action": grant.action,
            "resource": grant.resource,
            "statement": grant.statement.as_ref().map(statement_json),
        });
        if let (Value::Object(members), Value::Object(extra)) =
            (&mut entry, verdict_json(&Verdict::from(grant.when.clone())))
        {
            members.extend(extra);
            if expand {
                members.insert("actions".to_owned(), action_names(grant).into());
            }
        }
        entry
    };
    let service = |service: &ServiceAccess| {
        let level = |level: &LevelAccess| {
            json!({
                "total": level.total,
                "full": level.full,
                "limited": level.limited,
            })
        };
        let levels: Map<String, Value> = service
            .levels
            .iter()
            .map(|(name, found)| (name.to_string().replace(' ', "_"), level(found)))
            .collect();
        json!({ "service": service.service, "levels": levels })
    };
    json!({
        "grants": found.grants.iter().map(grant).collect::<Vec<_>>(),
        "services": found.services.iter().map(service).collect::<Vec<_>>(),
    })
}

/// Maximum number of services in text output.
const SERVICES_MAX: usize = 40;

fn to_text(found: &WhatCan, expand: bool) -> Result<String, BoxError> {
    if found.grants.is_empty() {
        return Ok("no permissions\n".to_owned());
    }
    let mut grants = human::new_table(&["actions", "resources", "condition", "granted by"]);
    for grant in &found.grants {
        let granted_by = grant.statement.as_ref().map(ToString::to_string);
        let action_list =
            if expand { action_names(grant).join("\n") } else { grant.action.clone() };
        let when = match &grant.when {
            Formula::True => "always".to_owned(),
            when => when.to_string(),
        };
        let granted_by = granted_by.unwrap_or_else(|| "root user privileges".to_owned());
        grants.add_row([action_list, grant.resource.clone(), when, granted_by]);
    }
    let mut services = human::new_table(&["service", "access level", "full", "limited", "total"]);
    for service in found.services.iter().take(SERVICES_MAX) {
        for (name, level) in service.levels.iter().filter(|(_, l)| l.full + l.limited > 0) {
            services.add_row([
                service.service.to_owned(),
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

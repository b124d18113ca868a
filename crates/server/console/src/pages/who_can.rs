//! "Who can do this?": the principals that have access to a resource, and the statements that grant
//! it.

use std::{sync::Arc, time::Duration};

use askama::Template;
use tidegate_model::registered_resource::ResourceArn;
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySource,
    catalog::{self, Catalog},
};
use tidegate_policy_analysis::reachability::Registered;
use tidegate_proto::resource::v1::{ListResourcesRequest, ListResourcesResponse, Resource};

use self::{
    analysis::{Analysis, Ownership},
    findings::Findings,
    question::{ACCESS_KINDS, Input, Question, is_pattern, owner_in},
    rows::{PrincipalRow, RowBuilder},
};
use super::{quarantine, resources};
use crate::{
    command::Command,
    context::PageContext,
    humanize::count,
    layout::Page,
    node::{ConsoleError, Snapshot},
    request::link,
};

mod analysis;
mod chains;
mod findings;
mod question;
mod rows;

const TITLE: &str = "Who can do this?";
/// The analysis returns its partial results after this long.
const ANALYSIS_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum number of resources that the empty page suggests.
const EXAMPLES_MAX: u32 = 10;

#[derive(Template)]
#[template(path = "who_can.html")]
struct WhoCanPage<'a> {
    ctx: &'a PageContext<'a>,
    heading: String,
    lead: String,
    /// The name, type and result URL of some of the account's resources.
    examples: Vec<(String, &'static str, String)>,
    answer: Option<Answer>,
}

struct Answer {
    /// The reasons that the list is incomplete.
    warnings: Vec<String>,
    rows: Vec<PrincipalRow>,
    next_url: Option<String>,
    notes: Vec<String>,
    commands: Vec<Command>,
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    ctx.require("iam:GetAccountAuthorizationDetails", "*")?;
    let input = Input {
        resource: ctx.query("resource"),
        access: ctx.query("access"),
        action: ctx.query("action"),
    };
    let blank = |heading: &str, lead: &str, examples| WhoCanPage {
        ctx,
        heading: heading.to_owned(),
        lead: lead.to_owned(),
        examples,
        answer: None,
    };
    if input.resource.is_empty() && input.action.is_empty() {
        let lead =
            "Enter a bucket’s name, role/NAME or any ARN to see who has access to it, and why.";
        let page = match examples(ctx).await {
            Ok(examples) => blank(TITLE, lead, examples),
            Err(error) => {
                let lead = format!("{lead} Failed to list resources: {}", error.message);
                blank(TITLE, &lead, Vec::new())
            }
        };
        return Ok(Page::new(TITLE, &page));
    }
    let snapshot = ctx.node.snapshot("GetAccountAuthorizationDetails", None).await?;
    let question = Question::parse(
        input,
        &snapshot.account,
        &Catalog::new(&ctx.viewer.services),
        ctx.viewer.allow_unknown_actions,
    );
    let page = match question {
        Ok(question) => answer(ctx, &snapshot, question).await?,
        Err(error) => blank("Check your input", &error.message, Vec::new()),
    };
    Ok(Page::new(TITLE, &page))
}

async fn examples(
    ctx: &PageContext<'_>,
) -> Result<Vec<(String, &'static str, String)>, ConsoleError> {
    if !ctx.is_allowed("tidegate:ListResources", "*") {
        return Ok(Vec::new());
    }
    let request = ListResourcesRequest {
        account_id: ctx.viewer.account.to_string(),
        page_size: EXAMPLES_MAX,
        ..ListResourcesRequest::default()
    };
    let path = "/tidegate.resource.v1.ResourceService/ListResources";
    let response: ListResourcesResponse = ctx.grpc(path, &request).await?;
    let example = |resource: &Resource| {
        let (kind, name) = resources::describe(&resource.arn);
        (name.to_owned(), kind, link("/who-can", &[("resource", &resource.arn)]))
    };
    Ok(response.resources.iter().map(example).collect())
}

/// Reads a resource from the registry. The error says why its policy is unknown.
async fn registered(ctx: &PageContext<'_>, arn: &str) -> Result<Registered, String> {
    let name = resources::describe(arn).1;
    let unreadable = |reason: &str| format!("The policy of {name} could not be read. {reason}");
    ctx.require("tidegate:GetResource", "*").map_err(|error| unreadable(&error.message))?;
    let resource = match resources::get(ctx, arn).await {
        Ok(resource) if resource.state == "ACTIVE" => resource,
        Ok(_) => return Err(format!("The creation of {name} is unfinished.")),
        Err(error) if error.status() == 404 => {
            return Err(format!(
                "{name} is not among this account’s resources. Check the name: it may not exist, \
                 belong to another account, or not be behind a gateway."
            ));
        }
        Err(error) => return Err(unreadable(&error.message)),
    };
    let policy = if resource.policy.is_empty() {
        None
    } else {
        let document = PolicyDocument::parse(&resource.policy, PolicyKind::Resource)
            .map_err(|error| unreadable(&error.to_string()))?;
        let source = PolicySource::Resource(resource.arn.as_str().into());
        Some(Arc::new(CompiledPolicy::compile(source, &document)))
    };
    Ok(Registered {
        owner: resource.account_id.parse().map_err(|_| unreadable("Its owner is not valid."))?,
        is_restricted: resource.is_public && resources::is_restricted(&resource),
        arn: resource.arn,
        policy,
    })
}

/// Looks up the resource's owner and policy. If they are unknown, also returns the reason.
async fn ownership(ctx: &PageContext<'_>, question: &Question) -> (Ownership, Option<String>) {
    let arn = question.resource.as_str();
    let container = ResourceArn::containing(arn).map(|found| found.as_str());
    let reason = match container.filter(|container| !is_pattern(container)) {
        Some(container) => match registered(ctx, container).await {
            Ok(registered) => return (Ownership::Registered(registered), None),
            Err(reason) => reason,
        },
        None if is_pattern(arn) => {
            "Resource and trust policies are evaluated only if you enter one resource.".to_owned()
        }
        None => "Tidegate does not store policies for this type of resource.".to_owned(),
    };
    if let Some(owner) = owner_in(arn).filter(|owner| *owner != ctx.viewer.account) {
        let reason =
            format!("The resource belongs to account {owner}, which must also allow access.");
        return (Ownership::Foreign(owner), Some(reason));
    }
    let has_no_policy = |action: &str| {
        let service = action.split(':').next().unwrap_or_default().to_ascii_lowercase();
        ["iam", "tidegate"].contains(&service.as_str())
            || catalog::action(action).is_some_and(|found| found.resource_types.is_empty())
    };
    if question.role().is_some() || question.checks.iter().all(|check| has_no_policy(&check.action))
    {
        return (Ownership::Iam, None);
    }
    (Ownership::Unknown, Some(reason))
}

async fn answer<'a>(
    ctx: &'a PageContext<'a>,
    snapshot: &Snapshot,
    question: Question,
) -> Result<WhoCanPage<'a>, ConsoleError> {
    let (ownership, unknown_policy) = ownership(ctx, &question).await;
    let is_policy_known = unknown_policy.is_none();
    let mut warnings = Vec::from_iter(unknown_policy.map(|reason| {
        format!("{reason} This list is based only on this account’s identity policies.")
    }));
    let mut notes = vec![assumptions(&question, &ownership)];
    if let Ownership::Registered(resource) = &ownership {
        if resource.owner != ctx.viewer.account {
            warnings.push(format!(
                "Account {} owns the resource. Access that its own policies grant is not listed, \
                 and its resource control policies were not examined.",
                resource.owner
            ));
        }
        if resource.is_restricted {
            notes.push(
                "The policy is public, but Block Public Access denies all other accounts.".into(),
            );
        }
    }
    let commands = commands(&question, &ownership);
    let source = snapshot.clone();
    let analysis = Analysis {
        model: Arc::new(ctx.compute(move || source.for_analysis(None)).await??),
        snapshot: snapshot.clone(),
        question: question.clone(),
        ownership,
        name_filter: ctx.query("q").to_ascii_lowercase(),
        after: ctx.query("after").to_owned(),
    };
    let findings = ctx.compute_within(ANALYSIS_TIME_MAX, move |more| analysis.run(more)).await?;
    warnings.extend(limitations(&findings));
    let quarantines = quarantine::list_active(ctx).await.unwrap_or_else(|error| {
        notes.push(format!("Quarantined principals are not marked. {}", error.message));
        Vec::new()
    });
    let builder = RowBuilder {
        ctx,
        account: &snapshot.account,
        quarantined: quarantines.into_iter().map(|found| found.principal_id).collect(),
        shows_status: ctx.is_allowed("tidegate:ListUserStatuses", "*"),
        is_policy_known,
    };
    if !builder.shows_status {
        notes
            .push("Disabled users are not marked. That requires tidegate:ListUserStatuses.".into());
    }
    let last = findings.page.last_key_value().filter(|_| findings.has_more);
    let heading =
        heading(&findings, &question.phrase, ctx.query("q"), is_policy_known, warnings.is_empty());
    let answer = Answer {
        warnings,
        rows: findings.page.values().filter_map(|checks| builder.row(checks)).collect(),
        next_url: last.map(|(key, _)| ctx.request.url_with("after", key)),
        notes,
        commands,
    };
    let lead = lead(&findings, &question);
    Ok(WhoCanPage { ctx, heading, lead, examples: Vec::new(), answer: Some(answer) })
}

fn assumptions(question: &Question, ownership: &Ownership) -> String {
    let mut text = "This list assumes that all tags stay as they are, and that no session policy \
                    or VPC endpoint policy limits a request."
        .to_owned();
    if matches!(ownership, Ownership::Unknown) && owner_in(&question.resource).is_none() {
        text += " The resource’s owner is unknown. The list assumes that it is this account, but \
                 keeps the conditions on s3:ResourceAccount and on the owner’s organization.";
    }
    text
}

fn limitations(findings: &Findings) -> impl Iterator<Item = String> {
    let timed_out = findings.is_timed_out.then_some(
        "The time limit was reached before all users and roles were analyzed. Filter by name, or \
         enter a single action.",
    );
    let unknown = (findings.unknown > 0).then_some(
        "The analysis could not decide the results that are marked Unknown. Assume that they are \
         allowed.",
    );
    let chains = findings.are_chains_unknown.then_some(
        "The search for role chains reached a limit, so it is unknown who else can get this access \
         by assuming roles. Filter by name, or enter a single action.",
    );
    timed_out.into_iter().chain(chains).chain(unknown).map(str::to_owned)
}

fn heading(
    findings: &Findings,
    phrase: &str,
    name_filter: &str,
    is_policy_known: bool,
    is_complete: bool,
) -> String {
    let matching = if name_filter.is_empty() {
        String::new()
    } else {
        format!(" matching “{name_filter}”")
    };
    let principals = count(findings.confirmed.len(), "principal") + &matching;
    match findings.confirmed.len() {
        _ if findings.is_public && !is_policy_known => format!("Anyone may be able to {phrase}"),
        _ if findings.is_public => format!("Anyone can {phrase}"),
        0 if is_complete => format!("No one{matching} can {phrase}"),
        1.. if is_complete => format!("{principals} can {phrase}"),
        1.. if is_policy_known => format!("At least {principals} can {phrase}"),
        1.. => format!("{principals} may be able to {phrase}"),
        0 => format!("It is unknown who can {phrase}"),
    }
}

fn lead(findings: &Findings, question: &Question) -> String {
    let mut actions: Vec<&str> = question.checks.iter().map(|check| &*check.action).collect();
    actions.dedup();
    let outside = match findings.outside {
        0 => String::new(),
        _ => "The list starts with access from outside this account. ".to_owned(),
    };
    format!("{outside}Checked {}.", actions.join(", "))
}

/// Returns the commands that run the first check.
fn commands(question: &Question, ownership: &Ownership) -> Vec<Command> {
    let Some(check) = question.checks.first() else { return Vec::new() };
    let mut analyze = Command::new("tidegate policy who-can")
        .value("", &check.action)
        .value("", &check.resource)
        .literal("--account account.json");
    if catalog::expand(&check.action).is_empty() {
        analyze = analyze.literal("--allow-unknown-actions");
    }
    let is_registered = matches!(ownership, Ownership::Registered(_));
    vec![
        Command::iam("GetAccountAuthorizationDetails").literal("--output json > account.json"),
        if is_registered { analyze.literal("--registry") } else { analyze },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_analysis_reports_no_one() {
        let none = Findings::default();
        assert_eq!(heading(&none, "read x", "", true, true), "No one can read x");
        assert_eq!(heading(&none, "read x", "", true, false), "It is unknown who can read x");
        assert_eq!(limitations(&none).count(), 0);
        assert_eq!(limitations(&Findings { is_timed_out: true, ..none }).count(), 1);
        let cut_off = Findings { are_chains_unknown: true, ..Findings::default() };
        assert_eq!(limitations(&cut_off).count(), 1);
    }
}

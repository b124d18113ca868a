//! The policy simulator: the decision in each region, the deciding statement and a suggested fix.

use std::sync::Arc;

use askama::Template;
use tidegate_policy::{
    CompiledPolicy, Context, Effect, PolicyDocument, PolicySource, PrincipalKind, StatementEffect,
    StatementRef, catalog,
    explain::{Change, Edit, ElementComparison, NearMiss},
};
use tidegate_service::{ANONYMOUS, AuthorizationRequest};

use super::{policy, resources};
use crate::{
    access, code,
    command::Command,
    conditions::phrase,
    context::PageContext,
    html::Html,
    humanize::{join_names, short_name},
    kind::{Kind, page_url_for_arn},
    layout::Page,
    node::{ConsoleError, ExplainedDecision, Member},
    policy_view,
    replication::region_of,
    xml::Xml,
};

/// Maximum number of key-value pairs in the request context.
const CONDITIONS_MAX: usize = 64;

#[derive(Template)]
#[template(path = "simulator.html")]
struct SimulatorPage<'a> {
    ctx: &'a PageContext<'a>,
    heading: String,
    lead: String,
    result: Option<Simulation>,
}

struct Simulation {
    commands: Vec<Command>,
    regions: Vec<RegionDecision>,
    statement: Option<StatementView>,
    is_allowed: bool,
    is_quarantined: bool,
    fixes: Vec<SuggestedFix>,
    /// The note that replaces the fixes if there are none.
    no_fix: &'static str,
    principal_page: String,
    missing_keys: String,
    reasoning: String,
}

/// The decision in one region.
struct RegionDecision {
    region: String,
    /// `None` if the decision is unknown.
    allows: Option<bool>,
    label: &'static str,
    staleness: String,
    differs: bool,
}

/// A statement, highlighted within its policy.
struct StatementView {
    title: &'static str,
    policy: String,
    page: String,
    /// Empty if the user is not allowed to read the policy.
    text: Html,
}

struct SuggestedFix {
    summary: String,
    /// The statement to add, if the fix adds one.
    text: Html,
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let blank = |heading: &str, lead| SimulatorPage {
        ctx,
        heading: heading.to_owned(),
        lead,
        result: None,
    };
    let page = if ctx.query("action").contains(':') {
        simulate(ctx).await.unwrap_or_else(|error| blank("The simulation failed", error.message))
    } else {
        blank(
            "Policy simulator",
            "Check whether a principal can perform an action, such as s3:GetObject or \
             s3:ListBucket."
                .to_owned(),
        )
    };
    Ok(Page::new("Policy simulator", &page))
}

/// Calls an IAM read on an entity whose ARN is unknown, unless it is certain to be denied. See
/// [`PageContext::require`].
async fn get(
    ctx: &PageContext<'_>,
    operation: &str,
    input: &[(&str, &str)],
) -> Result<Xml, ConsoleError> {
    ctx.require_offered(&format!("iam:{operation}"))?;
    ctx.iam(operation, input).await
}

/// Looks up an entity's ARN, which includes its path.
async fn arn_of(ctx: &PageContext<'_>, kind: Kind, name: &str) -> Result<String, ConsoleError> {
    let response = get(ctx, &kind.operation("Get*"), &[(kind.parameter(), name)]).await?;
    Ok(response.child(kind.title()).get("Arn").to_owned())
}

/// Resolves an ARN, `user/ada`, `role/deploy`, a bare name or `anonymous`. An empty field means the
/// signed-in user.
async fn principal(ctx: &PageContext<'_>) -> String {
    let input = ctx.query("principal");
    let (kinds, name): (&[Kind], _) = match input.split_once('/') {
        _ if input.is_empty() => return ctx.viewer.principal.arn.to_string(),
        _ if input.starts_with("arn:") || input == ANONYMOUS => return input.to_owned(),
        _ if input == "root" => return ctx.arn(input),
        Some(("role", name)) => (&[Kind::Role], name),
        Some((_, name)) => (&[Kind::User], name),
        None => (&[Kind::User, Kind::Role], input),
    };
    for kind in kinds {
        if let Ok(arn) = arn_of(ctx, *kind, name).await {
            return arn;
        }
    }
    ctx.arn(&format!("{}/{name}", kinds.first().map_or("", |kind| kind.as_str())))
}

/// Expands S3 shorthand such as `photos/cat.jpg` to an ARN. For object-level actions, a bare bucket
/// name becomes a sample object in it, because the bucket's own ARN would produce a meaningless
/// decision and fix.
fn resource(ctx: &PageContext<'_>) -> String {
    match ctx.query("resource") {
        "" | "*" => "*".to_owned(),
        name if !name.starts_with("arn:") && ctx.query("action").starts_with("s3:") => {
            let name = name.trim_start_matches("s3://");
            let types = catalog::action(ctx.query("action")).map(|a| &*a.resource_types);
            let has = |kind| types.unwrap_or_default().iter().any(|t| t.name == kind);
            let needs_object_key = !name.contains('/') && has("object") && !has("bucket");
            let file = if needs_object_key { "/some-file" } else { "" };
            format!("arn:{}:s3:::{name}{file}", ctx.viewer.partition)
        }
        arn => arn.to_owned(),
    }
}

/// Returns the request context as `key=value` pairs.
fn conditions<'a>(ctx: &PageContext<'a>) -> impl Iterator<Item = &'a str> {
    let mfa = ctx.request.query.has("mfa").then_some("aws:MultiFactorAuthPresent=true");
    ctx.query("context").split_whitespace().chain(mfa)
}

fn context(ctx: &PageContext<'_>) -> Result<Context, ConsoleError> {
    if conditions(ctx).count() > CONDITIONS_MAX {
        return Err(ConsoleError::invalid(format!(
            "Enter at most {CONDITIONS_MAX} condition keys."
        )));
    }
    let mut context = Context::default();
    for pair in conditions(ctx) {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| ConsoleError::invalid(format!("Enter {pair} in the form key=value.")))?;
        match catalog::condition_key(key).or_else(|| ctx.viewer.services.condition_key(key)) {
            Some(known) if !known.value_type.accepts(value) => {
                return Err(ConsoleError::invalid(format!(
                    "The value of {key} must be of type {}.",
                    known.value_type
                )));
            }
            Some(known) if known.multivalued => {
                let earlier = context.get(key).map(|values| values.as_slice().to_vec());
                context.insert(key, [earlier.unwrap_or_default(), vec![value.to_owned()]].concat());
            }
            _ => context.insert(key, value),
        }
    }
    Ok(context)
}

async fn simulate<'a>(ctx: &'a PageContext<'a>) -> Result<SimulatorPage<'a>, ConsoleError> {
    let (principal, action, resource) = (principal(ctx).await, ctx.query("action"), resource(ctx));
    let request = AuthorizationRequest {
        principal: &principal,
        action,
        resource: &resource,
        context: context(ctx)?,
        ..AuthorizationRequest::default()
    };
    let lagging = ctx.replication.members.iter().filter(|member| member.lag.is_some());
    let mut positions: Vec<u64> = lagging.map(|member| member.position).collect();
    positions.sort_unstable();
    positions.dedup();
    let explained = ctx.node.explain(request, &positions).await?;
    if explained.result.is_unknown {
        let heading = format!("Unknown whether {} can perform {action}", short_name(&principal));
        let lead = format!(
            "{resource} belongs to another account. The result depends on its resource policy, \
             which only that account can see."
        );
        return Ok(SimulatorPage { ctx, heading, lead, result: None });
    }
    let is_allowed = explained.result.decision.is_allowed();
    let regions: Vec<RegionDecision> = ctx
        .replication
        .regions()
        .filter_map(|region| region_decision(ctx, &explained, region))
        .collect();
    let verb = if is_allowed { "is allowed to" } else { "is not allowed to" };
    let mut heading = format!("{} {verb} perform {action}", short_name(&principal));
    for (prefix, allows) in [(", except in ", Some(!is_allowed)), (", not confirmed in ", None)] {
        let names: Vec<_> = regions
            .iter()
            .filter(|region| region.allows == allows)
            .map(|region| &region.region)
            .collect();
        if !names.is_empty() {
            heading.extend([prefix, &join_names(&names)]);
        }
    }
    let explanation = &explained.explanation;
    let result = Simulation {
        commands: commands(ctx, &principal, &resource, &explained),
        regions,
        statement: statement_view(ctx, &explained).await,
        is_allowed,
        is_quarantined: explained.result.quarantine.is_some(),
        fixes: explanation.suggestion.iter().flat_map(|s| &s.changes).map(suggested_fix).collect(),
        no_fix: no_fix(explanation),
        principal_page: access::link_if_open(
            ctx,
            page_url_for_arn(&principal, ctx.viewer.account.as_str()),
        ),
        missing_keys: explanation.missing_keys.join(", "),
        reasoning: explanation.to_string(),
    };
    let mut lead = spelling_note(ctx, action) + &reason(&explained, &resource);
    if *principal == *ctx.viewer.principal.arn {
        lead.push_str(
            " This result applies to your current session and its MFA status. The result for \
             your access keys may differ.",
        );
    }
    Ok(SimulatorPage { ctx, heading, lead, result: Some(result) })
}

/// Returns a sentence if the action's service is known and has no such action, or else nothing.
fn spelling_note(ctx: &PageContext<'_>, action: &str) -> String {
    let known = catalog::Catalog::new(&ctx.viewer.services);
    let service = action.split_once(':').and_then(|(prefix, _)| known.service(prefix));
    if service.is_none() || known.action(action).is_some() {
        return String::new();
    }
    format!("{action} is not a known action: check its spelling. ")
}

/// Returns the text to show if no change is suggested.
fn no_fix(explanation: &tidegate_policy::Explanation) -> &'static str {
    if explanation.checks.iter().any(tidegate_policy::explain::Check::is_hidden_guardrail) {
        "A policy of the organization denies this request. Contact its administrator."
    } else if explanation.has_hidden_policy() {
        "The result also depends on a policy that you cannot view, so no change is suggested. \
         Viewing a trust policy requires iam:GetRole on a role in this account."
    } else {
        "No simple policy change would allow this request."
    }
}

/// Returns the commands that ask the same question.
fn commands(
    ctx: &PageContext<'_>,
    principal: &str,
    resource: &str,
    explained: &ExplainedDecision,
) -> Vec<Command> {
    let action = ctx.query("action");
    let aws_command = Command::iam("SimulatePrincipalPolicy")
        .value("--policy-source-arn ", principal)
        .value("--action-names ", action)
        .value("--resource-arns ", resource);
    let explain = Command::new("tidegate explain")
        .value("", action)
        .value("", resource)
        .value("--principal ", principal);
    let explain = conditions(ctx).fold(explain, |command, pair| command.value("--context ", pair));
    let policies = explained.explanation.checks.iter().flat_map(|check| &check.groups);
    let has_resource_policy = policies
        .flat_map(|group| &group.policies)
        .any(|source| matches!(source, PolicySource::Resource(_)));
    // The AWS command omits the request context and the resource's policy.
    let is_same_in_aws =
        conditions(ctx).next().is_none() && !has_resource_policy && principal != ANONYMOUS;
    [explain].into_iter().chain(is_same_in_aws.then_some(aws_command)).collect()
}

/// Returns a node's decision based on its last confirmed state, or `None` if it is unknown.
fn allows(ctx: &PageContext<'_>, explained: &ExplainedDecision, member: &Member) -> Option<bool> {
    let replication = &ctx.replication;
    let by_policies = if member.lag.is_some() {
        explained.allowed_at.get(&member.position).copied()
    } else {
        // The other node may be ahead of this one.
        let is_in_sync = member.position == replication.position
            && !(replication.is_stale() && member.unreachable_for.is_some());
        is_in_sync.then(|| explained.explanation.decision.is_allowed())
    };
    match &explained.result.quarantine {
        Some(q) if member.unconfirmed_origins.contains(&q.node) => {
            by_policies.filter(|allows| !allows)
        }
        Some(_) => Some(false),
        None => by_policies,
    }
}

fn region_decision(
    ctx: &PageContext<'_>,
    explained: &ExplainedDecision,
    region: &[Member],
) -> Option<RegionDecision> {
    // An unreachable node may still serve clients, so any node that disagrees represents its
    // region.
    let local = Some(explained.result.decision.is_allowed());
    let decisions = region.iter().map(|member| (member, allows(ctx, explained, member)));
    let (member, allows) = decisions
        .min_by_key(|(member, allows)| (*allows == local, allows.is_none(), member.position))?;
    let differs = allows != local;
    let label = match (allows, differs) {
        (None, _) => "Unknown",
        (Some(true), false) => "Allowed",
        (Some(false), false) => "Denied",
        (Some(true), true) => "Still allowed",
        (Some(false), true) => "Still denied",
    };
    Some(RegionDecision {
        region: region_of(region).to_owned(),
        allows,
        label,
        staleness: ctx.replication.member_status(member),
        differs,
    })
}

fn nearest_allow(explained: &ExplainedDecision) -> Option<&NearMiss> {
    let blocking = explained.explanation.checks.iter().filter(|check| check.outcome.blocks());
    blocking
        .flat_map(|check| &check.groups)
        .flat_map(|part| &part.near_misses)
        .find(|miss| miss.effect == StatementEffect::Allow)
}

fn statement_name(statement: &StatementRef) -> String {
    let name = statement.sid().map_or_else(|| (statement.index + 1).to_string(), str::to_owned);
    if let PolicySource::Resource(arn) = statement.policy.source() {
        return format!("Statement {name} of the resource policy of “{}”", short_name(arn));
    }
    if let Some(arn) = statement.policy.source().arn().filter(|_| statement.is_guardrail()) {
        return format!("Statement {name} of the organization’s policy {arn}");
    }
    format!("Statement {name} of “{}”", short_name(&statement.policy.source().name()))
}

/// Describes why an element of a statement does not match the request.
fn describe_mismatch(failed: &ElementComparison) -> String {
    let expected = join_names(failed.resolved.as_ref().unwrap_or(&failed.expected));
    match &failed.condition {
        Some(condition) => {
            let values: Vec<&str> = failed.expected.iter().map(String::as_str).collect();
            // `join_names` shortens a longer list.
            let plain = phrase(condition.operator, &condition.key, &values, true)
                .filter(|_| values.len() <= 3);
            format!("only {}", plain.unwrap_or_else(|| format!("if {condition} {expected}")))
        }
        None if failed.negated => format!("not for {expected}"),
        None => format!("only for {expected}"),
    }
}

fn reason(explained: &ExplainedDecision, resource: &str) -> String {
    if let Some(quarantine) = &explained.result.quarantine {
        return format!("A quarantine denies all requests: “{}”", quarantine.reason);
    }
    if let Some(veto) = explained.result.message.as_ref().filter(|_| explained.result.is_vetoed) {
        return format!("All requests are denied: {veto}.");
    }
    let decision = &explained.explanation.decision;
    match (decision.effect, decision.statements.first()) {
        (Effect::Allow, None) if explained.result.subject.principal.kind == PrincipalKind::Root => {
            "The root user does not need a policy.".to_owned()
        }
        (Effect::Allow, None) => format!("The policies of both accounts allow it on {resource}."),
        // The operation rejects the request regardless of policies.
        _ if decision.policy_type.is_none() && !decision.is_allowed() => {
            explained.explanation.message.clone().unwrap_or_default()
        }
        (Effect::Allow, Some(statement)) => {
            format!("{} allows it on {resource}.", statement_name(statement))
        }
        (Effect::ExplicitDeny, Some(statement)) => {
            format!("{} denies it on {resource}.", statement_name(statement))
        }
        _ => {
            let kind =
                decision.policy_type.map_or_else(|| "policy".to_owned(), |kind| kind.to_string());
            let near_miss = nearest_allow(explained).and_then(|miss| {
                Some(format!(
                    " {} would allow it, but {}.",
                    statement_name(&miss.statement),
                    describe_mismatch(miss.failures.first()?)
                ))
            });
            format!("No {kind} allows it on {resource}.{}", near_miss.unwrap_or_default())
        }
    }
}

async fn statement_view(
    ctx: &PageContext<'_>,
    explained: &ExplainedDecision,
) -> Option<StatementView> {
    let decision = &explained.explanation.decision;
    let (title, statement) =
        match decision.statements.first().filter(|_| decision.effect != Effect::ImplicitDeny) {
            Some(statement) if explained.result.quarantine.is_some() => {
                ("Without the quarantine", statement)
            }
            Some(statement) => ("Deciding statement", statement),
            None => ("Closest match", &nearest_allow(explained)?.statement),
        };
    let source = statement.policy.source();
    let page = readable_policy_url(ctx, source).await;
    let text = page.as_ref().and_then(|_| highlight_statement(ctx, statement)).unwrap_or_default();
    let policy = source.arn().map_or_else(|| source.to_string(), str::to_owned);
    Some(StatementView { title, policy, page: page.unwrap_or_default(), text })
}

/// Returns the URL of a policy if the user may read it. Permission to call `Explain` does not
/// extend to whole policies.
async fn readable_policy_url(ctx: &PageContext<'_>, source: &PolicySource) -> Option<String> {
    let (kind, owner, name) = match source {
        PolicySource::Managed(arn) | PolicySource::Boundary(arn) => {
            let arn = arn.as_str();
            let found = ctx.iam_if_permitted("GetPolicy", arn, &[("PolicyArn", arn)]).await.ok()?;
            policy::document(ctx, arn, found.child("Policy").get("DefaultVersionId")).await.ok()?;
            return Some(Kind::Policy.page_url(arn));
        }
        PolicySource::UserInline { user, name } => (Kind::User, user, name),
        PolicySource::GroupInline { group, name } => (Kind::Group, group, name),
        PolicySource::RoleInline { role, name } => (Kind::Role, role, name),
        PolicySource::Resource(arn) => {
            ctx.require("tidegate:GetResource", "*").ok()?;
            return resources::get(ctx, arn).await.ok().map(|_| resources::page_url(arn));
        }
        _ => return None,
    };
    let input = [(kind.parameter(), &**owner), ("PolicyName", &**name)];
    get(ctx, &kind.operation("Get*Policy"), &input).await.ok()?;
    Some(kind.inline_policy_url(owner, name))
}

/// Renders a policy with one statement highlighted. The policy is parsed again because indenting
/// changes line numbers.
fn highlight_statement(ctx: &PageContext<'_>, statement: &StatementRef) -> Option<Html> {
    let text = code::indent_if_minified(statement.policy.text());
    let document = PolicyDocument::parse(&text, statement.policy.document()?.kind()).ok()?;
    let policy = Arc::new(CompiledPolicy::compile(statement.policy.source().clone(), &document));
    let ((first, _), (last, _)) = StatementRef { policy, index: statement.index }.position();
    let listing = code::listing(&text, |line| (first..=last).contains(&line));
    Some([listing, policy_view::summary(ctx, &text, document.kind())].into_iter().collect())
}

fn suggested_fix(change: &Change) -> SuggestedFix {
    let (mut change, mut text) = (change.clone(), Html::default());
    if let Change::Policy(change) = &mut change {
        // The location refers to the stored text, but the page may show a reformatted version.
        change.location = None;
        if let Edit::AddStatement(statement) = &change.edit {
            text = code::listing(&statement.to_json(), |_| false);
        }
    }
    SuggestedFix { summary: change.to_string().replace('`', ""), text }
}

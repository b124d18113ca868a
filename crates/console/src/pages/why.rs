//! Why somebody may or may not: the answer in each region, the statement that decided, and the
//! change that would allow it.

use std::sync::Arc;

use askama::Template;
use tidegate_policy::{
    CompiledPolicy, Context, Effect, PolicyDocument, PolicyKind, PolicySource, PrincipalKind,
    StatementEffect, StatementRef, catalogue,
    explain::{Change, Compared, Edit, NearMiss},
};
use tidegate_service::Question;

use crate::{
    code,
    command::Command,
    frame::Page,
    html::Html,
    kind::{Kind, page_of},
    node::{Explained, Member, Offer, Refusal},
    pulse::region_of,
    request::link,
    visit::Visit,
    words::{several, short},
    xml::Xml,
};

/// Pairs of key and value in one question.
const CONDITIONS_MAX: usize = 64;

#[derive(Template)]
#[template(path = "why.html")]
struct Why<'a> {
    visit: &'a Visit<'a>,
    heading: String,
    lead: String,
    answer: Option<Answer>,
}

struct Answer {
    commands: Vec<Command>,
    regions: Vec<Says>,
    evidence: Option<Evidence>,
    is_allowed: bool,
    is_quarantined: bool,
    remedies: Vec<Remedy>,
    principal_page: String,
    missing_keys: String,
    reasoning: String,
}

/// The answer of one region.
struct Says {
    region: String,
    /// `None`: it can't be told.
    allows: Option<bool>,
    word: &'static str,
    age: String,
    differs: bool,
}

/// A statement in its policy.
struct Evidence {
    title: &'static str,
    policy: String,
    page: String,
    /// Empty if the person may not read the policy.
    text: Html,
}

struct Remedy {
    sentence: String,
    /// The statement to add, where the change adds one.
    text: Html,
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let blank =
        |heading: &str, lead| Why { visit, heading: heading.to_owned(), lead, answer: None };
    let why = if visit.query("action").contains(':') {
        ask(visit).await.unwrap_or_else(|refusal| blank("That can’t be answered", refusal.message))
    } else {
        blank(
            "Ask who may do what",
            "To read a file of a bucket is s3:GetObject. To list a bucket is s3:ListBucket."
                .to_owned(),
        )
    };
    Ok(Page::new("Why", &why))
}

/// Reads about an entity whose ARN is not known, unless that is sure to be refused. See
/// [`Visit::require`].
async fn get(visit: &Visit<'_>, operation: &str, input: &[(&str, &str)]) -> Result<Xml, Refusal> {
    let action = format!("iam:{operation}");
    if visit.node.offer(&action, None) == Offer::Refused {
        return Err(Refusal::lacking(&action));
    }
    visit.iam(operation, input).await
}

/// Finds the ARN of an entity, which holds its path.
async fn arn_of(visit: &Visit<'_>, kind: Kind, name: &str) -> Result<String, Refusal> {
    let answer = get(visit, &format!("Get{}", kind.title()), &[(kind.parameter(), name)]).await?;
    Ok(answer.child(kind.title()).get("Arn").to_owned())
}

/// Reads an ARN, `user/ada`, `role/deploy` or a bare name. An empty field means the person herself.
async fn principal(visit: &Visit<'_>) -> String {
    let typed = visit.query("who");
    let (kinds, name): (&[Kind], _) = match typed.split_once('/') {
        _ if typed.is_empty() => return visit.viewer.principal.arn.to_string(),
        _ if typed.starts_with("arn:") => return typed.to_owned(),
        _ if typed == "root" => return visit.arn(typed),
        Some(("role", name)) => (&[Kind::Role], name),
        Some((_, name)) => (&[Kind::User], name),
        None => (&[Kind::User, Kind::Role], typed),
    };
    for kind in kinds {
        if let Ok(arn) = arn_of(visit, *kind, name).await {
            return arn;
        }
    }
    visit.arn(&format!("{}/{name}", kinds.first().map_or("", |kind| kind.word())))
}

/// Takes `photos/cat.jpg` for the ARN of that object. A bare bucket stands for a file in it where the
/// action works on files: the bucket's own ARN would give an answer and a remedy that mean nothing.
fn resource(visit: &Visit<'_>) -> String {
    match visit.query("on") {
        "" | "*" => "*".to_owned(),
        name if !name.starts_with("arn:") && visit.query("action").starts_with("s3:") => {
            let name = name.trim_start_matches("s3://");
            let types = catalogue::action(visit.query("action")).map(|a| &*a.resource_types);
            let has = |kind| types.unwrap_or_default().iter().any(|t| t.name == kind);
            let lacks_file = !name.contains('/') && has("object") && !has("bucket");
            let file = if lacks_file { "/some-file" } else { "" };
            format!("arn:{}:s3:::{name}{file}", visit.viewer.partition)
        }
        arn => arn.to_owned(),
    }
}

/// The condition keys of the question, each as `key=value`.
fn conditions<'a>(visit: &Visit<'a>) -> impl Iterator<Item = &'a str> {
    let factor = visit.request.query.has("factor").then_some("aws:MultiFactorAuthPresent=true");
    visit.query("context").split_whitespace().chain(factor)
}

fn context(visit: &Visit<'_>) -> Result<Context, Refusal> {
    if conditions(visit).count() > CONDITIONS_MAX {
        return Err(Refusal::invalid(format!("Give at most {CONDITIONS_MAX} conditions.")));
    }
    let mut context = Context::default();
    for pair in conditions(visit) {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| Refusal::invalid(format!("Write {pair} as key=value.")))?;
        match catalogue::condition_key(key) {
            Some(known) if !known.value_type.admits(value) => {
                return Err(Refusal::invalid(format!("{key} has the type {}.", known.value_type)));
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

async fn ask<'a>(visit: &'a Visit<'a>) -> Result<Why<'a>, Refusal> {
    let (principal, action, resource) =
        (principal(visit).await, visit.query("action"), resource(visit));
    let question = Question {
        principal: &principal,
        shown: None,
        action,
        resource: &resource,
        context: context(visit)?,
    };
    let behind = visit.pulse.members.iter().filter(|member| member.behind.is_some());
    let mut positions: Vec<u64> = behind.map(|member| member.position).collect();
    positions.sort_unstable();
    positions.dedup();
    let explained = visit.node.explain(question, &positions).await?;
    let is_allowed = explained.answered.decision.is_allowed();
    let regions: Vec<Says> =
        visit.pulse.regions().filter_map(|region| says(visit, &explained, region)).collect();
    let verb = if is_allowed { "may" } else { "may not" };
    let mut heading = format!("{} {verb} do {action}", short(&principal));
    for (words, allows) in [(", except in ", Some(!is_allowed)), (", not confirmed in ", None)] {
        let places: Vec<_> =
            regions.iter().filter(|says| says.allows == allows).map(|says| &says.region).collect();
        if !places.is_empty() {
            heading.extend([words, &several(&places)]);
        }
    }
    let simulate = Command::iam("SimulatePrincipalPolicy")
        .value("--policy-source-arn ", &principal)
        .value("--action-names ", action)
        .value("--resource-arns ", &resource);
    let explain = Command::new("tidegate explain")
        .value("", action)
        .value("", &resource)
        .value("--principal ", &principal);
    let explain =
        conditions(visit).fold(explain, |command, pair| command.value("--context ", pair));
    let explanation = &explained.explanation;
    let answer = Answer {
        // The second command has no condition keys, and would answer another question.
        commands: [explain]
            .into_iter()
            .chain(conditions(visit).next().is_none().then_some(simulate))
            .collect(),
        regions,
        evidence: evidence(visit, &explained).await,
        is_allowed,
        is_quarantined: explained.answered.quarantine.is_some(),
        remedies: explanation.suggestion.iter().flat_map(|s| &s.changes).map(remedy).collect(),
        principal_page: page_of(&principal, visit.viewer.account.as_str()),
        missing_keys: explanation.missing_keys.join(", "),
        reasoning: explanation.to_string(),
    };
    let mut lead = reason(&explained, &resource);
    if *principal == *visit.viewer.principal.arn {
        lead.push_str(
            " This holds for your present sign-in, with the factor that it has or lacks. An access \
             key of yours may get another answer.",
        );
    }
    Ok(Why { visit, heading, lead, answer: Some(answer) })
}

/// The decision of a node, from the state that it has confirmed last. `None`: it can't be told.
fn allows(visit: &Visit<'_>, explained: &Explained, member: &Member) -> Option<bool> {
    let pulse = &visit.pulse;
    let by_policies = if member.behind.is_some() {
        explained.earlier.get(&member.position).copied()
    } else {
        // Another node may know more than this one.
        let is_level =
            member.position == pulse.position && !(pulse.is_old() && member.silent.is_some());
        is_level.then(|| explained.explanation.decision.is_allowed())
    };
    match &explained.answered.quarantine {
        Some(q) if member.lacks_writes_of.contains(&q.node) => by_policies.filter(|allows| !allows),
        Some(_) => Some(false),
        None => by_policies,
    }
}

fn says(visit: &Visit<'_>, explained: &Explained, region: &[Member]) -> Option<Says> {
    // A silent node may still serve, so any node with another answer speaks for its region.
    let here = Some(explained.answered.decision.is_allowed());
    let answers = region.iter().map(|member| (member, allows(visit, explained, member)));
    let (member, allows) = answers
        .min_by_key(|(member, allows)| (*allows == here, allows.is_none(), member.position))?;
    let differs = allows != here;
    let word = match (allows, differs) {
        (None, _) => "Can’t tell",
        (Some(true), false) => "Yes",
        (Some(false), false) => "No",
        (Some(true), true) => "Yes, still",
        (Some(false), true) => "No, still",
    };
    Some(Says {
        region: region_of(region).to_owned(),
        allows,
        word,
        age: visit.pulse.age_of(member),
        differs,
    })
}

fn nearest_allow(explained: &Explained) -> Option<&NearMiss> {
    let blocking = explained.explanation.checks.iter().filter(|check| check.outcome.blocks());
    blocking
        .flat_map(|check| &check.parts)
        .flat_map(|part| &part.near_misses)
        .find(|miss| miss.effect == StatementEffect::Allow)
}

fn named(statement: &StatementRef) -> String {
    let name = statement.sid().map_or_else(|| (statement.index + 1).to_string(), str::to_owned);
    format!("Statement {name} of “{}”", short(&statement.policy.source().to_string()))
}

/// Says why an element of a statement does not cover the request.
fn shortfall(failed: &Compared) -> String {
    let wanted = several(failed.resolved.as_ref().unwrap_or(&failed.wanted));
    match &failed.condition {
        Some(condition) => format!("only if {condition} {wanted}"),
        None if failed.negated => format!("not for {wanted}"),
        None => format!("only for {wanted}"),
    }
}

fn reason(explained: &Explained, resource: &str) -> String {
    if let Some(quarantine) = &explained.answered.quarantine {
        return format!("A quarantine denies everything: “{}”", quarantine.reason);
    }
    let decision = &explained.explanation.decision;
    match (decision.effect, decision.statements.first()) {
        (Effect::Allow, None)
            if explained.answered.subject.principal.kind == PrincipalKind::Root =>
        {
            "The root user needs no policy.".to_owned()
        }
        (Effect::Allow, None) => format!("The policies of both accounts allow it on {resource}."),
        // The operation rejects the request regardless of policies.
        _ if decision.policy_type.is_none() && !decision.is_allowed() => {
            explained.explanation.sentence.clone().unwrap_or_default()
        }
        (Effect::Allow, Some(statement)) => {
            format!("{} allows it on {resource}.", named(statement))
        }
        (Effect::ExplicitDeny, Some(statement)) => {
            format!("{} denies it on {resource}.", named(statement))
        }
        _ => {
            let kind =
                decision.policy_type.map_or_else(|| "policy".to_owned(), |kind| kind.to_string());
            let nearly = nearest_allow(explained).and_then(|miss| {
                Some(format!(
                    " {} would, but {}.",
                    named(&miss.statement),
                    shortfall(miss.failures.first()?)
                ))
            });
            format!("No {kind} allows it on {resource}.{}", nearly.unwrap_or_default())
        }
    }
}

async fn evidence(visit: &Visit<'_>, explained: &Explained) -> Option<Evidence> {
    let decision = &explained.explanation.decision;
    let (title, statement) =
        match decision.statements.first().filter(|_| decision.effect != Effect::ImplicitDeny) {
            Some(statement) if explained.answered.quarantine.is_some() => {
                ("Without the quarantine", statement)
            }
            Some(statement) => ("What decided", statement),
            None => ("What came nearest", &nearest_allow(explained)?.statement),
        };
    let source = statement.policy.source();
    let page = readable_at(visit, source).await;
    let text = page.as_ref().and_then(|_| marked(statement)).unwrap_or_default();
    Some(Evidence { title, policy: source.to_string(), page: page.unwrap_or_default(), text })
}

/// The page of a policy, if the person may read it. `Explain` alone does not give whole policies.
async fn readable_at(visit: &Visit<'_>, source: &PolicySource) -> Option<String> {
    let (kind, holder, name) = match source {
        PolicySource::Managed(arn) | PolicySource::Boundary(arn) => {
            let (arn, named) = (arn.as_str(), ("PolicyArn", arn.as_str()));
            let policy = visit.read("GetPolicy", arn, &[named]).await.ok()?;
            let version = ("VersionId", policy.child("Policy").get("DefaultVersionId"));
            return visit
                .read("GetPolicyVersion", arn, &[named, version])
                .await
                .ok()
                .map(|_| Kind::Policy.page(arn));
        }
        PolicySource::UserInline { user, name } => (Kind::User, user, name),
        PolicySource::GroupInline { group, name } => (Kind::Group, group, name),
        PolicySource::RoleInline { role, name } => (Kind::Role, role, name),
        _ => return None,
    };
    let input = [(kind.parameter(), &**holder), ("PolicyName", &**name)];
    get(visit, &format!("Get{}Policy", kind.title()), &input).await.ok()?;
    Some(link("/edit", &[("kind", kind.word()), ("name", holder), ("inline", name)]))
}

/// Draws a statement's policy. It is read again, since indenting moves the statement's lines.
fn marked(statement: &StatementRef) -> Option<Html> {
    let text = code::readable(statement.policy.text());
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).ok()?;
    let policy = Arc::new(CompiledPolicy::compile(statement.policy.source().clone(), &document));
    let ((first, _), (last, _)) = StatementRef { policy, index: statement.index }.position();
    Some(code::listing(&text, |line| (first..=last).contains(&line)))
}

fn remedy(change: &Change) -> Remedy {
    let (mut change, mut text) = (change.clone(), Html::default());
    if let Change::Policy(change) = &mut change {
        // The place counts in the stored text, and the page may show an indented one.
        change.place = None;
        if let Edit::AddStatement(statement) = &change.edit {
            text = code::listing(&statement.to_json(), |_| false);
        }
    }
    Remedy { sentence: change.to_string().replace('`', ""), text }
}

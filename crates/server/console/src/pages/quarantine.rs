//! Quarantines a user or role and shows the status on each node.

use std::time::Duration;

use askama::Template;
use tidegate_base::AccountId;
use tidegate_policy::PrincipalKind;
use tidegate_proto::region::v1::{self as pb, quarantine_response::Event, target::Target};

use super::entity::Entity;
use crate::{
    command::Command,
    context::{PageContext, decode_error},
    form::{Field, Form},
    html::Html,
    humanize::{self, short_name},
    layout::DetailPage,
    node::{ConsoleError, Member, TargetNode},
    outcome::Outcome,
    section::{Row, Section},
};

const SERVICE: &str = "/tidegate.region.v1.QuarantineService";
/// Duration choices, in CLI syntax and in hours.
const DURATIONS: [(&str, u64); 4] = [("1h", 1), ("4h", 4), ("1day", 24), ("7days", 168)];
/// How long the receipt page waits for other nodes to acknowledge.
const RECEIPT_WAIT: Duration = Duration::from_secs(2);

/// The quarantine sidebar on a user or role page.
#[derive(Template)]
#[template(path = "parts/quarantine.html")]
pub(crate) struct QuarantinePanel<'a> {
    name: &'a str,
    members: &'a [Member],
    active: Vec<ActiveQuarantine>,
    /// The error message, if listing quarantines failed.
    list_error: Option<String>,
    form: Html,
}

struct ActiveQuarantine {
    quarantine: pb::Quarantine,
    /// `None` if no policy could allow the signed-in user to lift it.
    lift: Option<Html>,
    /// True if the target's own account issued it.
    is_own: bool,
}

impl ActiveQuarantine {
    fn has_reached(&self, member: &Member) -> bool {
        // A revoked node's records reach the other nodes only through the import.
        if self.quarantine.node_revoked && !self.quarantine.imported {
            return false;
        }
        !member.unconfirmed_origins.iter().any(|node| format!("n{node}") == self.quarantine.node)
    }
}

fn describe(quarantine: &pb::Quarantine) -> String {
    let end = match quarantine.expire_date {
        Some(expiry) => format!("expires {}", humanize::proto_date(Some(expiry))),
        None => "lasts until it is lifted".to_owned(),
    };
    format!("“{}” Issued by {}, {end}.", quarantine.reason, short_name(&quarantine.issued_by))
}

impl<'a> QuarantinePanel<'a> {
    pub(crate) async fn load(entity: &'a Entity<'a>) -> Self {
        let (ctx, name, arn) = (entity.ctx, entity.name(), entity.arn());
        let mut active = Vec::new();
        let listed = list_active(ctx).await;
        let list_error = listed.as_ref().err().map(|error| error.message.clone());
        let entity_id = entity.details().get(&format!("{}Id", entity.kind.title()));
        let is_root = ctx.viewer.principal.kind == PrincipalKind::Root;
        for quarantine in
            listed.unwrap_or_default().into_iter().filter(|q| q.principal_id == entity_id)
        {
            let id = &quarantine.quarantine_id;
            let is_own = AccountId::in_arn(&quarantine.issued_by) == Some(ctx.viewer.account);
            let can_lift = ctx.viewer.is_operator || (is_root && is_own);
            let lift = Form::tidegate("LiftQuarantine", "Lift quarantine")
                .resource(arn)
                .hidden("id", id)
                .dialog(
                    format!("Lift the quarantine on {name}?"),
                    "Its credentials will work again. Deactivate any leaked access keys first.",
                )
                .command(Command::new("tidegate quarantine lift").value("", id));
            active.push(ActiveQuarantine {
                lift: can_lift.then(|| lift.into_html(ctx)),
                is_own,
                quarantine,
            });
        }
        let form = Form::tidegate("Quarantine", &format!("Quarantine {name}"))
            .resource(arn)
            .hidden("arn", arn)
            .field(Field::text("reason", "Reason (visible to the target)"))
            .field(
                Field::choice("duration", "Duration", &DURATIONS.map(|(label, _)| label))
                    .value("4h"),
            )
            .command(
                Command::new("tidegate quarantine add")
                    .value("", arn)
                    .field("--reason ", "reason", "")
                    .field("--for ", "duration", "4h"),
            );
        Self {
            name,
            members: &ctx.replication.members,
            active,
            list_error,
            form: form.into_html(ctx),
        }
    }

    pub(crate) fn is_quarantined(&self) -> bool {
        !self.active.is_empty()
    }
}

/// Lists the account's active quarantines on users and roles.
pub(super) async fn list_active(
    ctx: &PageContext<'_>,
) -> Result<Vec<pb::Quarantine>, ConsoleError> {
    let account_id = ctx.viewer.account.to_string();
    ctx.require("tidegate:ListQuarantines", &ctx.arn("root"))?;
    let mut request =
        pb::ListQuarantinesRequest { account_id, page_size: 1_000, page_token: String::new() };
    let mut found = Vec::new();
    loop {
        let page: pb::ListQuarantinesResponse =
            ctx.grpc(&format!("{SERVICE}/ListQuarantines"), &request).await?;
        found.extend(page.quarantines.into_iter().filter(|q| !q.principal_id.is_empty()));
        if page.next_page_token.is_empty() {
            return Ok(found);
        }
        request.page_token = page.next_page_token;
    }
}

pub(crate) async fn create(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let duration = DURATIONS.iter().find(|(label, _)| *label == ctx.posted("duration"));
    let request = pb::QuarantineRequest {
        request_id: String::new(),
        target: Some(pb::Target {
            target: Some(Target::PrincipalArn(ctx.posted("arn").to_owned())),
        }),
        reason: ctx.posted("reason").to_owned(),
        duration: duration.and_then(|(_, hours)| Duration::from_hours(*hours).try_into().ok()),
        timeout: RECEIPT_WAIT.try_into().ok(),
        wait_for_followers: false,
    };
    let responses =
        ctx.stream(TargetNode::Local, &format!("{SERVICE}/Quarantine"), &request).await?;
    Ok(Outcome::Show(receipt(ctx, responses)?.into()))
}

fn receipt(
    ctx: &PageContext<'_>,
    responses: Vec<pb::QuarantineResponse>,
) -> Result<DetailPage, ConsoleError> {
    let (mut quarantine, mut missing) = (None, Vec::new());
    let mut nodes = Section::new("Status by node");
    for event in responses.into_iter().filter_map(|response| response.event) {
        match event {
            Event::Accepted(accepted) => quarantine = Some(accepted),
            Event::Acknowledged(arrival) => {
                let after = humanize::from_proto_duration(arrival.estimate)
                    .map(|time| format!(" after {}", humanize::duration(time)));
                let label = format!("{} {}", arrival.node, arrival.region);
                nodes.rows.push(Row::new(label, after.unwrap_or_default()).success("Enforced"));
            }
            Event::Finished(finished) => missing = finished.missing,
        }
    }
    let quarantine = quarantine.ok_or_else(decode_error)?;
    let (name, reached) = (short_name(&quarantine.target_arn), nodes.rows.len());
    let retry_command = Command::new("tidegate quarantine add")
        .value("", &quarantine.target_arn)
        .value("--reason ", &quarantine.reason)
        .value("--for ", ctx.posted("duration"));
    let advice = "It will apply the quarantine once it is reachable. To apply it there now, run \
                  the command below.";
    nodes.rows.extend(missing.iter().map(|node| Row::new(node, advice).warning("Not confirmed.")));
    nodes.body = missing
        .iter()
        .map(|node| Html::render(&retry_command.clone().value("--at ", node)))
        .collect();
    let mut next = Section::new("Next steps").with_note(
        "Deactivate access keys, reset the password or detach policies as needed. \
         Then lift the quarantine.",
    );
    for access in &quarantine.remaining {
        let text =
            format!("{}. To revoke or review it, run: {}", access.description, access.command);
        next.rows.push(Row::new("Still valid", text));
    }
    let receipt_section = Section::new("Quarantine ID").with_note(&quarantine.quarantine_id);
    let heading = match missing.len() {
        0 => format!("{name} is quarantined on all nodes"),
        rest => format!("{name} is quarantined on {reached} of {} nodes", reached + rest),
    };
    let sections = vec![nodes.into_html(), next.into_html(), receipt_section.into_html()];
    let page = DetailPage::new(heading, describe(&quarantine), sections)
        .link(ctx.request.url_with("saved", ""), format!("Back to {name}"));
    Ok(page)
}

pub(crate) async fn lift(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request = pb::LiftQuarantineRequest {
        quarantine_ids: vec![ctx.posted("id").to_owned()],
        ..Default::default()
    };
    let response: pb::LiftQuarantineResponse =
        ctx.grpc(&format!("{SERVICE}/LiftQuarantine"), &request).await?;
    Ok(Outcome::saved(ctx, response.metadata))
}

pub(crate) fn revoke_sessions_form(role: &Entity<'_>) -> Html {
    Form::tidegate("RevokeSessionsBefore", "Revoke active sessions")
        .resource(role.arn())
        .hidden("arn", role.arn())
        .dialog(
            format!("Revoke all active sessions for {}?", role.name()),
            "Existing sessions will be denied from their next request. The role can still be \
             assumed.",
        )
        .command(Command::new("tidegate quarantine revoke-sessions").value("", role.arn()))
        .into_html(role.ctx)
}

pub(crate) async fn revoke_sessions(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request = pb::RevokeSessionsBeforeRequest {
        role_arn: ctx.posted("arn").to_owned(),
        issued_before: None,
    };
    let response: pb::RevokeSessionsBeforeResponse =
        ctx.grpc(&format!("{SERVICE}/RevokeSessionsBefore"), &request).await?;
    let name = short_name(&request.role_arn);
    let heading = format!("Sessions for {name} were revoked");
    let lead = format!(
        "Each node rejects sessions issued before {} as soon as the revocation reaches it.",
        humanize::proto_date(response.issued_before)
    );
    let page = DetailPage::new(heading, lead, Vec::new())
        .link(ctx.request.url_with("saved", ""), format!("Back to {name}"));
    Ok(Outcome::Show(page.into()))
}

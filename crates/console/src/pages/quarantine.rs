//! Stops a user or a role at once, and shows node by node how far that has come.

use std::time::Duration;

use askama::Template;
use tidegate_policy::PrincipalKind;
use tidegate_proto::region::v1::{self as pb, quarantine_response::Event, target::Target};

use super::entity::Entity;
use crate::{
    command::Command,
    form::{Field, Form},
    frame::Sheet,
    html::Html,
    node::{At, Member, Refusal},
    outcome::Outcome,
    section::{Row, Section},
    visit::Visit,
    words::{self, short},
};

const SERVICE: &str = "/tidegate.region.v1.QuarantineService";
/// The lengths that the form offers, as the command line writes them and in hours.
const LENGTHS: [(&str, u64); 4] = [("1h", 1), ("4h", 4), ("1day", 24), ("7days", 168)];
/// The receipt waits so long for the other nodes.
const RECEIPT_WAIT: Duration = Duration::from_secs(2);

/// The column at the side of a user or a role.
#[derive(Template)]
#[template(path = "parts/quarantine.html")]
pub(crate) struct Panel<'a> {
    name: &'a str,
    members: &'a [Member],
    standing: Vec<Standing>,
    /// The reason why the quarantines could not be listed.
    unknown: Option<String>,
    form: Html,
}

struct Standing {
    quarantine: pb::Quarantine,
    /// `None`: no policy can let this person lift it.
    lift: Option<Html>,
}

impl Standing {
    fn has_reached(&self, member: &Member) -> bool {
        !member.lacks_writes_of.iter().any(|node| format!("n{node}") == self.quarantine.node)
    }
}

fn terms(quarantine: &pb::Quarantine) -> String {
    let until = words::date(words::read_timestamp(quarantine.expire_date.unwrap_or_default()));
    format!("“{}” Set by {}, until {until}.", quarantine.reason, short(&quarantine.issued_by))
}

impl<'a> Panel<'a> {
    pub(crate) async fn of(entity: &'a Entity<'a>) -> Self {
        let (visit, name, arn) = (entity.visit, entity.name(), entity.arn());
        let mut standing = Vec::new();
        let listed = all_standing(visit).await;
        let unknown = listed.as_ref().err().map(|refusal| refusal.message.clone());
        let own = entity.facts().get(&format!("{}Id", entity.kind.title()));
        let may_lift =
            visit.viewer.is_operator || visit.viewer.principal.kind == PrincipalKind::Root;
        for quarantine in listed.unwrap_or_default().into_iter().filter(|q| q.principal_id == own) {
            let id = &quarantine.quarantine_id;
            let lift =
                Form::new("LiftQuarantine", "tidegate:LiftQuarantine", "Lift the quarantine")
                    .on(arn)
                    .with("id", id)
                    .asking(
                        format!("Lift the quarantine of {name}?"),
                        "Its keys work again. Turn off the ones that have leaked first.",
                    )
                    .command(Command::new("tidegate quarantine lift").value("", id));
            standing.push(Standing { lift: may_lift.then(|| lift.draw(visit)), quarantine });
        }
        let form = Form::new("Quarantine", "tidegate:Quarantine", &format!("Quarantine {name}"))
            .on(arn)
            .with("arn", arn)
            .field(Field::text("reason", "Reason; its target can read it"))
            .field(Field::choice("length", "For", &LENGTHS.map(|(word, _)| word)).value("4h"))
            .command(
                Command::new("tidegate quarantine add")
                    .value("", arn)
                    .field("--reason ", "reason", "")
                    .field("--for ", "length", "4h"),
            );
        Self { name, members: &visit.pulse.members, standing, unknown, form: form.draw(visit) }
    }

    pub(crate) fn is_quarantined(&self) -> bool {
        !self.standing.is_empty()
    }
}

/// The account's quarantines of users and roles.
pub(super) async fn all_standing(visit: &Visit<'_>) -> Result<Vec<pb::Quarantine>, Refusal> {
    let account_id = visit.viewer.account.to_string();
    visit.require("tidegate:ListQuarantines", &visit.arn("root"))?;
    let mut request =
        pb::ListQuarantinesRequest { account_id, page_size: 1_000, page_token: String::new() };
    let mut found = Vec::new();
    loop {
        let page: pb::ListQuarantinesResponse =
            visit.grpc(&format!("{SERVICE}/ListQuarantines"), &request).await?;
        found.extend(page.quarantines.into_iter().filter(|q| !q.principal_id.is_empty()));
        if page.next_page_token.is_empty() {
            return Ok(found);
        }
        request.page_token = page.next_page_token;
    }
}

pub(crate) async fn begin(visit: &Visit<'_>) -> Result<Outcome, Refusal> {
    let length = LENGTHS.iter().find(|(word, _)| *word == visit.posted("length"));
    let request = pb::QuarantineRequest {
        request_id: String::new(),
        target: Some(pb::Target {
            target: Some(Target::PrincipalArn(visit.posted("arn").to_owned())),
        }),
        reason: visit.posted("reason").to_owned(),
        duration: length.and_then(|(_, hours)| Duration::from_hours(*hours).try_into().ok()),
        timeout: RECEIPT_WAIT.try_into().ok(),
    };
    let answers = visit.stream(At::Here, &format!("{SERVICE}/Quarantine"), &request).await?;
    Ok(Outcome::Show(receipt(visit, answers).into()))
}

fn receipt(visit: &Visit<'_>, answers: Vec<pb::QuarantineResponse>) -> Sheet {
    let (mut quarantine, mut missing) = (pb::Quarantine::default(), Vec::new());
    let mut nodes = Section::new("Node by node");
    for event in answers.into_iter().filter_map(|answer| answer.event) {
        match event {
            Event::Accepted(accepted) => quarantine = accepted,
            Event::Acknowledged(arrival) => {
                let after = words::read_duration(arrival.estimate)
                    .map(|time| format!(" after {}", words::span(time)));
                nodes.rows.push(Row::new(
                    format!("{} {}", arrival.node, arrival.region),
                    format!("Denies{}", after.unwrap_or_default()),
                ));
            }
            Event::Finished(finished) => missing = finished.missing,
        }
    }
    let (name, reached) = (short(&quarantine.target_arn), nodes.rows.len());
    let again = Command::new("tidegate quarantine add")
        .value("", &quarantine.target_arn)
        .value("--reason ", &quarantine.reason)
        .value("--for ", visit.posted("length"));
    for node in &missing {
        nodes.rows.push(
            Row::new(
                node,
                "It gets the quarantine once it is reached. The command below sets one there now.",
            )
            .warning_if(true, "Not confirmed."),
        );
    }
    nodes.body = missing.iter().map(|node| Html::of(&again.clone().value("--at ", node))).collect();
    let mut next = Section::new("What to do next");
    next.rows = quarantine
        .remaining
        .iter()
        .map(|open| Row::new("Still open", format!("{} End it with: {}", open.what, open.command)))
        .collect();
    next.notes.push("Use the time: turn keys off, reset the password, or detach policies. Then lift the quarantine.".to_owned());
    let mut number = Section::new("Receipt");
    number.notes.push(quarantine.quarantine_id.clone());
    Sheet {
        heading: match missing.len() {
            0 => format!("{name} is denied everywhere"),
            lacking => format!("{name} is denied on {reached} of {} nodes", reached + lacking),
        },
        lead: terms(&quarantine),
        links: vec![(visit.request.with("saved", ""), format!("Back to {name}"))],
        sections: vec![nodes.draw(), next.draw(), number.draw()],
        ..Sheet::default()
    }
}

pub(crate) async fn lift(visit: &Visit<'_>) -> Result<Outcome, Refusal> {
    let request = pb::LiftQuarantineRequest {
        quarantine_ids: vec![visit.posted("id").to_owned()],
        ..Default::default()
    };
    let answer: pb::LiftQuarantineResponse =
        visit.grpc(&format!("{SERVICE}/LiftQuarantine"), &request).await?;
    Ok(Outcome::back(visit, &answer.metadata.unwrap_or_default().token))
}

pub(crate) fn void_form(role: &Entity<'_>) -> Html {
    Form::new("VoidSessions", "tidegate:VoidSessions", "Void all sessions")
        .on(role.arn())
        .with("arn", role.arn())
        .asking(
            format!("Void all sessions of {}?", role.name()),
            "They are refused from their next call on. The role can be assumed again.",
        )
        .command(Command::new("tidegate quarantine void-sessions").value("", role.arn()))
        .draw(role.visit)
}

pub(crate) async fn void_sessions(visit: &Visit<'_>) -> Result<Outcome, Refusal> {
    let request =
        pb::VoidSessionsRequest { role_arn: visit.posted("arn").to_owned(), issued_before: None };
    let answer: pb::VoidSessionsResponse =
        visit.grpc(&format!("{SERVICE}/VoidSessions"), &request).await?;
    let (name, before) =
        (short(&request.role_arn), words::read_timestamp(answer.issued_before.unwrap_or_default()));
    let sheet = Sheet {
        heading: format!("The sessions of {name} are void"),
        lead: format!(
            "Every node that hears of it refuses those from before {}.",
            words::date(before)
        ),
        links: vec![(visit.request.with("saved", ""), format!("Back to {name}"))],
        ..Sheet::default()
    };
    Ok(Outcome::Show(sheet.into()))
}

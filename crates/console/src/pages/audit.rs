//! The search in the audit trail, and one event with the decisions behind it.

use askama::Template;
use serde_json::Value;
use tidegate_proto::audit::v1::LookupEventsRequest;

use crate::{
    code,
    command::Command,
    frame::{Page, Sheet},
    html::Html,
    kind::page_of,
    node::Refusal,
    request::link,
    section::{Link, Row, Section},
    trail::{self, Event, Found, text},
    visit::Visit,
    words,
};

/// The fields of a search: each one's name, label, example and attribute.
const FIELDS: [(&str, &str, &str, &str); 4] = [
    ("who", "Who", "A whole name", "Principal"),
    ("did", "Did", "CreateAccessKey", "EventName"),
    ("on", "To", "A whole name or ARN", "ResourceName"),
    ("from", "From", "An IP address", "SourceIPAddress"),
];
/// The kinds of event: each one's value, label and attribute. The first is the default.
const KINDS: [(&str, &str, (&str, &str)); 6] = [
    ("", "Changes", ("ReadOnly", "false")),
    ("refused", "Denied calls", ("ErrorCode", "AccessDenied")),
    ("sign-ins", "Sign-ins, also failed ones", ("EventName", "ConsoleLogin")),
    ("strangers", "Wrong keys", ("EventName", "AuthenticationFailed")),
    ("all", "All calls", ("", "")),
    ("decisions", "Recorded decisions", ("Category", "Data")),
];

#[derive(Template)]
#[template(path = "audit.html")]
struct Search<'a> {
    visit: &'a Visit<'a>,
    found: Found,
    command: Command,
}

pub(crate) async fn search(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let mut attributes = FIELDS.map(|(name, .., key)| (key, visit.query(name))).to_vec();
    attributes.extend(KINDS.iter().find(|kind| kind.0 == visit.query("show")).map(|kind| kind.2));
    attributes.retain(|(_, value)| !value.is_empty());
    let mut command = Command::new("aws cloudtrail lookup-events");
    for (place, (key, value)) in attributes.iter().enumerate() {
        let option = if place == 0 { "--lookup-attributes " } else { "" };
        command = command.value(option, &format!("AttributeKey={key},AttributeValue={value}"));
    }
    let day = words::read_time(&format!("{}T23:59:59Z", visit.query("until")));
    let end_time = day.map(|end| prost_types::Timestamp {
        seconds: (end.0 / 1_000).cast_signed(),
        nanos: 999_000_000,
    });
    command = command.value("--end-time ", &day.map(|end| end.to_string()).unwrap_or_default());
    let request = LookupEventsRequest {
        page_token: visit.query("after").to_owned(),
        end_time,
        ..trail::having(&attributes, 50)
    };
    Ok(Page::new("Audit", &Search { visit, found: trail::search(visit, request).await?, command }))
}

pub(crate) async fn event(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let event = trail::by_id(visit, visit.query("id")).await?;
    let mut decisions = Section::new("What decided");
    decisions.rows =
        event.list("/additionalEventData/decisions").iter().map(|d| decision(&event, d)).collect();
    let mut record = Section::new("The record");
    record.body = code::listing(&format!("{:#}", event.record), |_| false);
    let map =
        (!event.token().is_empty()).then(|| (event.map(), "Where has it arrived?".to_owned()));
    Ok(Sheet {
        heading: event.sentence(),
        lead: format!("{}, {}.", words::date(event.time()), event.ago(visit)),
        links: map.into_iter().collect(),
        sections: vec![
            facts(visit, &event),
            decisions.draw_or("No policy was asked."),
            record.draw(),
        ],
        ..Sheet::default()
    }
    .into())
}

fn facts(visit: &Visit<'_>, event: &Event) -> Html {
    let (account, mut section) = (visit.viewer.account.as_str(), Section::new("The call"));
    section.rows.push(
        Row::new(format!("By {}", event.who()), event.get("/userIdentity/arn"))
            .linked(page_of(event.principal(), account)),
    );
    for resource in event.list("/resources") {
        let arn = text(resource, "/ARN");
        section
            .rows
            .push(Row::new(format!("On {}", words::short(arn)), arn).linked(page_of(arn, account)));
    }
    let texts = [
        ("Error", "/errorMessage"),
        ("Signed with the key", "/userIdentity/accessKeyId"),
        ("From", "/sourceIPAddress"),
        ("Program", "/userAgent"),
    ];
    let given = texts.into_iter().filter(|(_, pointer)| !event.get(pointer).is_empty());
    section.rows.extend(given.map(|(label, pointer)| Row::new(label, event.get(pointer))));
    section.rows.push(
        Row::new("Recorded by", event.get("/additionalEventData/node"))
            .warning_if(event.is_distrusted, "A distrusted node, which may have made it up:"),
    );
    section.draw()
}

/// The decision as it was made then, and a link that asks the same question now.
fn decision(event: &Event, decision: &Value) -> Row {
    let (action, resource) = (text(decision, "/action"), text(decision, "/resource"));
    let outcome = match (text(decision, "/effect"), text(decision, "/statements/0")) {
        ("Allow", "") => "Allowed.".to_owned(),
        ("Allow", statement) => format!("Allowed by {statement}."),
        ("ImplicitDeny", _) => "No statement allowed it.".to_owned(),
        (_, "") => "Denied.".to_owned(),
        (_, statement) => format!("Denied by {statement}."),
    };
    let mut question = vec![("who", event.subject()), ("action", action), ("on", resource)];
    let address = event.get("/sourceIPAddress");
    let mut context = Vec::new();
    if event.name() != "Authorize" && !address.is_empty() {
        context.push(format!("aws:SourceIp={address}"));
    }
    match event.get("/userIdentity/sessionContext/attributes/mfaAuthenticated") {
        _ if event.subject() != event.principal() => {}
        "true" => question.push(("factor", "on")),
        "false" => context.push("aws:MultiFactorAuthPresent=false".to_owned()),
        _ => {}
    }
    let context = context.join(" ");
    question.extend((!context.is_empty()).then_some(("context", &*context)));
    Row::new(action, outcome).action(Link::new("Ask why", link("/why", &question)).draw())
}

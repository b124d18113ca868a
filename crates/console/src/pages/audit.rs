//! The audit log search page and the event detail page.

use askama::Template;
use serde_json::Value;
use tidegate_proto::audit::v1::LookupEventsRequest;

use crate::{
    audit_log::{self, Event, EventPage, text},
    code,
    command::Command,
    context::PageContext,
    html::Html,
    humanize,
    kind::page_url_for_arn,
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    section::{Link, Row, Section},
};

/// Search fields: name, label, placeholder and lookup attribute.
const FIELDS: [(&str, &str, &str, &str); 4] = [
    ("principal", "Principal", "Exact name", "Principal"),
    ("action", "Action", "CreateAccessKey", "EventName"),
    ("resource", "Resource", "Exact name or ARN", "ResourceName"),
    ("source_ip", "Source IP", "IP address", "SourceIPAddress"),
];
/// Event filters: value, label and lookup attribute. The first is the default.
const KINDS: [(&str, &str, (&str, &str)); 6] = [
    ("", "Changes", ("ReadOnly", "false")),
    ("denied", "Denied requests", ("ErrorCode", "AccessDenied")),
    ("sign-ins", "Sign-in attempts", ("EventName", "ConsoleLogin")),
    ("auth-failures", "Authentication failures", ("EventName", "AuthenticationFailed")),
    ("all", "All requests", ("", "")),
    ("decisions", "Authorization decisions", ("Category", "Data")),
];

#[derive(Template)]
#[template(path = "audit.html")]
struct SearchPage<'a> {
    ctx: &'a PageContext<'a>,
    results: EventPage,
    command: Command,
}

pub(crate) async fn search(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let mut attributes = FIELDS.map(|(name, .., key)| (key, ctx.query(name))).to_vec();
    attributes.extend(KINDS.iter().find(|kind| kind.0 == ctx.query("show")).map(|kind| kind.2));
    attributes.retain(|(_, value)| !value.is_empty());
    let mut command = Command::new("aws cloudtrail lookup-events");
    for (index, (key, value)) in attributes.iter().enumerate() {
        let option = if index == 0 { "--lookup-attributes " } else { "" };
        command = command.value(option, &format!("AttributeKey={key},AttributeValue={value}"));
    }
    let day = humanize::parse_time(&format!("{}T23:59:59Z", ctx.query("until")));
    let end_time = day.map(|end| prost_types::Timestamp {
        seconds: (end.0 / 1_000).cast_signed(),
        nanos: 999_000_000,
    });
    command = command.value("--end-time ", &day.map(|end| end.to_string()).unwrap_or_default());
    let request = LookupEventsRequest {
        page_token: ctx.query("after").to_owned(),
        end_time,
        ..audit_log::lookup_request(&attributes, 50)
    };
    Ok(Page::new(
        "Audit",
        &SearchPage { ctx, results: audit_log::search(ctx, request).await?, command },
    ))
}

pub(crate) async fn event(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let event = audit_log::by_id(ctx, ctx.query("id")).await?;
    let mut decisions = Section::new("Policy decisions");
    decisions.rows = event
        .list("/additionalEventData/decisions")
        .iter()
        .map(|d| decision_row(&event, d))
        .collect();
    let mut record = Section::new("Event record");
    record.body = code::listing(&format!("{:#}", event.record), |_| false);
    let propagation_link = (!event.token().is_empty())
        .then(|| (event.propagation_url(), "View propagation".to_owned()));
    Ok(DetailPage {
        heading: event.summary(),
        lead: format!("{}, {}.", humanize::date(event.time()), event.ago(ctx)),
        links: propagation_link.into_iter().collect(),
        sections: vec![
            request_details(ctx, &event),
            decisions.into_html_or("No policies were evaluated."),
            record.into_html(),
        ],
        ..DetailPage::default()
    }
    .into())
}

fn request_details(ctx: &PageContext<'_>, event: &Event) -> Html {
    let (account, mut section) = (ctx.viewer.account.as_str(), Section::new("Request"));
    section.rows.push(
        Row::new(format!("Principal: {}", event.caller_name()), event.get("/userIdentity/arn"))
            .linked(page_url_for_arn(event.principal(), account)),
    );
    for resource in event.list("/resources") {
        let arn = text(resource, "/ARN");
        section.rows.push(
            Row::new(format!("Resource: {}", humanize::short_name(arn)), arn)
                .linked(page_url_for_arn(arn, account)),
        );
    }
    let texts = [
        ("Error", "/errorMessage"),
        ("Access key ID", "/userIdentity/accessKeyId"),
        ("Source IP", "/sourceIPAddress"),
        ("User agent", "/userAgent"),
    ];
    let present = texts.into_iter().filter(|(_, pointer)| !event.get(pointer).is_empty());
    section.rows.extend(present.map(|(label, pointer)| Row::new(label, event.get(pointer))));
    section.rows.push(
        Row::new("Recorded by", event.get("/additionalEventData/node"))
            .warning_if(event.is_from_revoked_node, "Revoked node; the record may be forged:"),
    );
    section.into_html()
}

/// Shows a recorded decision, with a link that evaluates the same request now.
fn decision_row(event: &Event, record: &Value) -> Row {
    let (action, resource) = (text(record, "/action"), text(record, "/resource"));
    let outcome = match (text(record, "/effect"), text(record, "/statements/0")) {
        ("Allow", "") => "Allowed.".to_owned(),
        ("Allow", statement) => format!("Allowed by {statement}."),
        ("ImplicitDeny", _) => "Denied: no statement allowed it.".to_owned(),
        (_, "") => "Denied.".to_owned(),
        (_, statement) => format!("Denied by {statement}."),
    };
    let mut params =
        vec![("principal", event.subject()), ("action", action), ("resource", resource)];
    let address = event.get("/sourceIPAddress");
    let mut context = Vec::new();
    if event.name() != "Authorize" && !address.is_empty() {
        context.push(format!("aws:SourceIp={address}"));
    }
    match event.get("/userIdentity/sessionContext/attributes/mfaAuthenticated") {
        _ if event.subject() != event.principal() => {}
        "true" => params.push(("mfa", "on")),
        "false" => context.push("aws:MultiFactorAuthPresent=false".to_owned()),
        _ => {}
    }
    let context = context.join(" ");
    params.extend((!context.is_empty()).then_some(("context", &*context)));
    Row::new(action, outcome)
        .action(Link::new("Open in simulator", link("/simulator", &params)).into_html())
}

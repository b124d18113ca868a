//! The audit log search page and the event detail page.

use askama::Template;
use serde_json::Value;

use self::filter::{FIELDS, Filter, KINDS};
use crate::{
    access,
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

pub(crate) mod export;
mod filter;

/// Events per page.
const ROWS_MAX: u32 = 50;

#[derive(Template)]
#[template(path = "audit.html")]
struct SearchPage<'a> {
    ctx: &'a PageContext<'a>,
    /// The results and the equivalent command, or the reason that the filter is invalid.
    found: Result<(EventPage, Command), String>,
}

impl SearchPage<'_> {
    fn heading(&self) -> &'static str {
        match &self.found {
            Ok((page, _)) if page.events.is_empty() && page.is_complete() => "No matching events",
            _ => "Audit log",
        }
    }

    fn export_url(&self, format: &str) -> String {
        link(&filter::url(self.ctx, "/audit/export"), &[("format", format)])
    }
}

pub(crate) async fn search(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    ctx.require("cloudtrail:LookupEvents", "*")?;
    let found = match Filter::parse(ctx) {
        Ok(filter) => {
            let page = filter.search(ctx, ROWS_MAX, ctx.query("after")).await?;
            Ok((page, filter.command()))
        }
        Err(error) => Err(error.message),
    };
    Ok(Page::new("Audit", &SearchPage { ctx, found }))
}

pub(crate) async fn event(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let event = audit_log::by_id(ctx, ctx.query("id")).await?;
    let mut decisions = Section::new("Policy decisions");
    decisions.rows = event
        .list("/additionalEventData/decisions")
        .iter()
        .map(|d| decision_row(ctx, &event, d))
        .collect();
    let mut record = Section::new("Event record");
    record.body = code::listing(&format!("{:#}", event.record), |_| false);
    let propagation_link = (!event.token().is_empty() && access::can_open(ctx, "/propagation"))
        .then(|| (event.propagation_url(), "View propagation".to_owned()));
    Ok(DetailPage {
        heading: event.summary(),
        lead: format!("{}, {}.", humanize::date(event.time()), event.ago(ctx)),
        links: propagation_link.into_iter().collect(),
        sections: vec![
            request_details(ctx, &event),
            decisions.into_html_or("The record contains no policy decisions."),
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
            .linked_if_open(ctx, page_url_for_arn(event.principal(), account)),
    );
    for resource in event.list("/resources") {
        let arn = text(resource, "/ARN");
        section.rows.push(
            Row::new(format!("Resource: {}", event.resource_label(arn)), arn)
                .linked_if_open(ctx, page_url_for_arn(arn, account)),
        );
    }
    let texts = [
        ("Error", "/errorMessage"),
        ("Identity provider’s error", "/additionalEventData/providerError"),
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
fn decision_row(ctx: &PageContext<'_>, event: &Event, record: &Value) -> Row {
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
        .action(Link::new("Open in simulator", link("/simulator", &params)).into_html_if_open(ctx))
}

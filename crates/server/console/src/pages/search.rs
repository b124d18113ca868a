//! Searches users, groups, roles, managed policies and resources by name.
//!
//! Each kind requires the permission of its list page. Its section reports "No matches" only if
//! every name was examined.

use tidegate_base::ArnRef;
use tidegate_model::{AccountState, registered_resource::ResourceArn};

use super::{
    listing::{self, Manager},
    resources,
};
use crate::{
    context::PageContext,
    html::Html,
    humanize,
    kind::Kind,
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    section::{Link, Row, Section},
};

/// Maximum number of matches shown for each IAM kind. Its list page has the rest.
const ENTITY_ROWS_MAX: usize = 10;
/// Resources per `ListResources` call.
const RESOURCE_PAGE_SIZE: u32 = 250;
/// Maximum number of `ListResources` calls for one request.
const RESOURCE_PAGES_MAX: usize = 20;
/// No further page of resources is read after this many matches.
const RESOURCE_MATCHES_ENOUGH: usize = 100;
const NO_MATCHES: &str = "No matches.";

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let text = search_text(ctx.query("q"));
    let mut page = DetailPage::default();
    if text.is_empty() {
        page.heading = "Search".into();
        page.lead = "Enter an ARN or any part of a name in the search box.".into();
        return Ok(page.into());
    }
    page.heading = format!("Names matching “{text}”");
    if ctx.query("after").is_empty() {
        for kind in Kind::ALL {
            page.sections.push(search_entities(ctx, kind, text).await);
        }
    } else {
        page.links.push((link("/search", &[("q", text)]), "Back to first page".to_owned()));
    }
    page.sections.push(search_resources(ctx, text).await);
    Ok(page.into())
}

/// Returns the name in an ARN, or any other query unchanged. A session stands for its role, and an
/// object for its bucket.
fn search_text(query: &str) -> &str {
    match ArnRef::parse(query).map(|arn| arn.service) {
        Some("iam") => humanize::short_name(query),
        Some("sts") => query.split('/').nth(1).unwrap_or(query),
        Some(_) => {
            resources::describe(ResourceArn::containing(query).map_or(query, |arn| arn.as_str())).1
        }
        None => query.strip_prefix("s3://").and_then(|uri| uri.split('/').next()).unwrap_or(query),
    }
}

async fn search_entities(ctx: &PageContext<'_>, kind: Kind, text: &str) -> Html {
    let mut section = Section::new(match kind {
        Kind::Policy => "Managed policies",
        _ => kind.list_operation().trim_start_matches("List"),
    });
    let snapshot = match ctx.list_snapshot(kind).await {
        Ok(snapshot) => snapshot,
        Err(error) => return section.into_html_or(&format!("Not searched. {}", error.message)),
    };
    let mut found: Vec<_> = listing::find(&snapshot.account, kind, text).collect();
    // An exact match comes first, so that it is never cut off.
    found.sort_by_key(|entry| !entry.name.eq_ignore_ascii_case(text));
    for entry in found.iter().take(ENTITY_ROWS_MAX) {
        let url = kind.page_url(&entry.identifier(ctx, kind));
        section.rows.push(Row::new(entry.name, entry.arn(ctx, kind)).linked_if_open(ctx, url));
    }
    if found.len() > ENTITY_ROWS_MAX {
        let label = format!("Show all {}", humanize::count(found.len(), kind.as_str()));
        let url = list_url(&snapshot.account, kind, text);
        section.actions.push(Link::new(&label, url).into_html());
    }
    section.into_html_or(NO_MATCHES)
}

/// Returns the URL of the filtered list. For policies, it opens the first tab that has a match.
fn list_url(account: &AccountState, kind: Kind, text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let manager = Manager::ALL.into_iter().find(|manager| {
        listing::entries(account, kind, *manager, "").any(|entry| entry.contains(&lower))
    });
    link(kind.list_path(), &[("q", text), ("scope", manager.map_or("", Manager::scope))])
}

async fn search_resources(ctx: &PageContext<'_>, text: &str) -> Html {
    let mut section = Section::new("Buckets and other resources");
    if let Err(error) = ctx.require("tidegate:ListResources", "*") {
        return section.into_html_or(&format!("Not searched. {}", error.message));
    }
    let (lower, start) = (text.to_ascii_lowercase(), ctx.query("after"));
    let (mut token, mut examined) = (start.to_owned(), 0);
    for _ in 0..RESOURCE_PAGES_MAX {
        let response = match resources::read_page(ctx, RESOURCE_PAGE_SIZE, &token).await {
            Ok(response) => response,
            Err(error) => {
                section.notes.push(format!("Failed to list resources: {}", error.message));
                break;
            }
        };
        for resource in &response.resources {
            if resources::describe(&resource.arn).1.to_ascii_lowercase().contains(&lower) {
                section.rows.push(resources::row(ctx, resource));
            }
        }
        examined += response.resources.len();
        token = response.next_page_token;
        if token.is_empty() {
            let empty = if start.is_empty() { NO_MATCHES } else { "No further matches." };
            return section.into_html_or(empty);
        }
        if section.rows.len() >= RESOURCE_MATCHES_ENOUGH {
            break;
        }
    }
    let examined = humanize::count(examined, "resource");
    section.notes.push(format!("The results are incomplete. The search stopped after {examined}."));
    let url = link("/search", &[("q", text), ("after", &token)]);
    section.actions.push(Link::new("Continue search", url).into_html());
    section.into_html()
}

//! The layout shared by all pages: the menu, the signed-in user and the staleness of the data.

use askama::Template;

use crate::{
    Reply, asset_path,
    context::PageContext,
    html::Html,
    humanize::join_names,
    node::{ConsoleError, ReplicationState},
    request::link,
};

const MENU: [(&str, &str); 10] = [
    ("/", "Home"),
    ("/propagation", "Propagation"),
    ("/users", "Users"),
    ("/groups", "Groups"),
    ("/roles", "Roles"),
    ("/policies", "Policies"),
    ("/resources", "Resources"),
    ("/simulator", "Simulator"),
    ("/audit", "Audit"),
    ("/compliance", "Compliance"),
];

/// The path, label and description of each entry in the submenu of the compliance pages.
pub(crate) const COMPLIANCE_MENU: [(&str, &str, &str); 3] = [
    ("/compliance/reviews", "Access reviews", "Decide who keeps their access, and sign off."),
    ("/compliance/controls", "Controls", "Inactivity, MFA, access key age and exceptions."),
    ("/compliance/report", "Report", "The status of each PCI DSS requirement, with evidence."),
];

/// A page's title and body, without the layout.
pub(crate) struct Page {
    title: String,
    body: Html,
    /// If set, it is sent instead of the page.
    download: Option<Reply>,
}

impl Page {
    pub(crate) fn new(title: &str, body: &impl Template) -> Self {
        Self { title: title.to_owned(), body: Html::render(body), download: None }
    }

    /// Creates a file for the browser to save. See [`Reply::Download`].
    pub(crate) fn download(name: String, content_type: &'static str, body: String) -> Self {
        let download = Some(Reply::Download { name, content_type, body });
        Self { title: String::new(), body: Html::default(), download }
    }
}

/// The standard page: a heading, a summary, sections and a sidebar.
#[derive(Default, Template)]
#[template(path = "detail.html")]
pub(crate) struct DetailPage {
    pub(crate) heading: String,
    pub(crate) lead: String,
    /// Pairs of URL and label.
    pub(crate) links: Vec<(String, String)>,
    pub(crate) sections: Vec<Html>,
    pub(crate) aside: Html,
}

impl From<DetailPage> for Page {
    fn from(detail: DetailPage) -> Self {
        Self::new(&detail.heading, &detail)
    }
}

/// A notification that shows the propagation of the change that the user just saved.
struct Toast {
    indicators: Html,
    text: String,
    propagation_url: String,
    is_done: bool,
}

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    ctx: &'a PageContext<'a>,
    page: Page,
    /// Path, label and whether it is the current page.
    menu: Vec<(&'a str, &'a str, bool)>,
    /// Like `menu`. Empty outside the compliance pages.
    submenu: Vec<(&'a str, &'a str, bool)>,
    indicators: Html,
    toast: Option<Toast>,
    /// Tells the script whether to keep the draft of the submitted form.
    submission: &'static str,
}

#[derive(Template)]
#[template(path = "live.html")]
struct LiveStatus<'a> {
    replication: &'a ReplicationState,
}

/// Returns the page that the browser script polls for the layout and each node's staleness.
pub(crate) fn live(ctx: &PageContext<'_>) -> Page {
    Page::new("Nodes", &LiveStatus { replication: &ctx.replication })
}

fn toast(ctx: &PageContext<'_>) -> Option<Toast> {
    let replication = &ctx.replication;
    let is_visible = replication.has_saved_change?;
    let (coverage, missing) = (
        replication.coverage(|m| m.has_saved_change),
        replication.locations(|m| !m.has_saved_change),
    );
    let text = if !is_visible {
        "Saved. Not yet visible on this node.".to_owned()
    } else if replication.members.is_empty() {
        "Saved.".to_owned()
    } else if missing.is_empty() {
        format!("Saved. Propagated to {coverage}.")
    } else {
        format!("Saved. Propagated to {coverage}; waiting for {}.", join_names(&missing))
    };
    Some(Toast {
        indicators: replication.indicators(|m| m.has_saved_change),
        text,
        propagation_url: link("/propagation", &[("change", ctx.query("saved"))]),
        is_done: is_visible && missing.is_empty(),
    })
}

fn error_page(error: ConsoleError) -> Page {
    let heading = match error.status() {
        400 => "Invalid request",
        403 => "Access denied",
        404 => "Not found",
        _ => "This page is temporarily unavailable",
    };
    DetailPage { heading: heading.to_owned(), lead: error.message, ..DetailPage::default() }.into()
}

pub(crate) fn render_page(
    ctx: &PageContext<'_>,
    current: &str,
    page: Result<Page, ConsoleError>,
) -> Reply {
    if let Ok(Page { download: Some(download), .. }) = page {
        return download;
    }
    let status = page.as_ref().map_or_else(ConsoleError::status, |_| 200);
    let is_operator = ctx.viewer.is_operator && ctx.is_allowed("tidegate:DescribeCluster", "*");
    let menu = MENU.into_iter().chain(is_operator.then_some(("/cluster", "Cluster")));
    let submenu = COMPLIANCE_MENU.into_iter().filter(|_| current == "/compliance");
    let frame = Layout {
        ctx,
        page: page.unwrap_or_else(error_page),
        menu: menu.map(|(path, label)| (path, label, path == current)).collect(),
        submenu: submenu
            .map(|(path, label, _)| (path, label, ctx.request.path.starts_with(path)))
            .collect(),
        indicators: ctx
            .replication
            .indicators(|member| member.unreachable_for.is_none() && member.lag.is_none()),
        toast: toast(ctx),
        submission: match ctx.request.form.iter().next() {
            None => "none",
            _ if ctx.request.form.has("Action") && ctx.failure.is_none() && status == 200 => "done",
            _ => "unsaved",
        },
    };
    Reply::Page { status, html: Html::render(&frame).to_string() }
}

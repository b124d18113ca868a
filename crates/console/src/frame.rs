//! The layout shared by all pages: the menu, the signed-in user and the staleness of the data.

use askama::Template;

use crate::{
    Reply, asset_path,
    html::Html,
    node::{ConsoleError, ReplicationState},
    request::link,
    visit::PageContext,
    words::several,
};

const MENU: [(&str, &str); 8] = [
    ("/", "Home"),
    ("/map", "Map"),
    ("/users", "Users"),
    ("/groups", "Groups"),
    ("/roles", "Roles"),
    ("/policies", "Policies"),
    ("/why", "Why"),
    ("/audit", "Audit"),
];

/// A page's title and body, without the layout.
pub(crate) struct Page {
    title: String,
    body: Html,
}

impl Page {
    pub(crate) fn new(title: &str, body: &impl Template) -> Self {
        Self { title: title.to_owned(), body: Html::render(body) }
    }
}

/// The standard page: a heading, a summary, sections and a sidebar.
#[derive(Default, Template)]
#[template(path = "sheet.html")]
pub(crate) struct DetailPage {
    pub(crate) heading: String,
    pub(crate) lead: String,
    /// Pairs of URL and label.
    pub(crate) links: Vec<(String, String)>,
    pub(crate) sections: Vec<Html>,
    pub(crate) aside: Html,
}

impl From<DetailPage> for Page {
    fn from(sheet: DetailPage) -> Self {
        Self::new(&sheet.heading, &sheet)
    }
}

/// A notification that shows the propagation of the change that the user just saved.
struct Toast {
    marks: Html,
    text: String,
    map: String,
    is_done: bool,
}

#[derive(Template)]
#[template(path = "frame.html")]
struct Layout<'a> {
    visit: &'a PageContext<'a>,
    page: Page,
    /// Path, label and whether it is the current page.
    menu: Vec<(&'a str, &'a str, bool)>,
    marks: Html,
    tray: Option<Toast>,
}

#[derive(Template)]
#[template(path = "live.html")]
struct LiveStatus<'a> {
    pulse: &'a ReplicationState,
}

/// Returns the page that the browser script polls for the layout and each node's staleness.
pub(crate) fn live(ctx: &PageContext<'_>) -> Page {
    Page::new("Nodes", &LiveStatus { pulse: &ctx.pulse })
}

fn tray(ctx: &PageContext<'_>) -> Option<Toast> {
    let replication = &ctx.pulse;
    let is_visible = replication.has_saved_change?;
    let (coverage, missing) = (
        replication.coverage(|m| m.has_saved_change),
        replication.locations(|m| !m.has_saved_change),
    );
    let text = if !is_visible {
        "Saved. This node does not show it yet.".to_owned()
    } else if replication.members.is_empty() {
        "Saved.".to_owned()
    } else if missing.is_empty() {
        format!("Saved. On {coverage}.")
    } else {
        format!("Saved. On {coverage}, not yet in {}.", several(&missing))
    };
    Some(Toast {
        marks: replication.marks(|m| m.has_saved_change),
        text,
        map: link("/map", &[("change", ctx.query("saved"))]),
        is_done: is_visible && missing.is_empty(),
    })
}

fn error_page(error: ConsoleError) -> Page {
    let heading = match error.status() {
        400 => "That can’t be asked",
        403 => "You may not see this",
        404 => "That is not here",
        _ => "This page can’t be shown now",
    };
    DetailPage { heading: heading.to_owned(), lead: error.message, ..DetailPage::default() }.into()
}

pub(crate) fn render_page(
    ctx: &PageContext<'_>,
    current: &str,
    page: Result<Page, ConsoleError>,
) -> Reply {
    let status = page.as_ref().map_or_else(ConsoleError::status, |_| 200);
    let is_operator = ctx.viewer.is_operator && ctx.may("tidegate:DescribeCluster", "*");
    let menu = MENU.into_iter().chain(is_operator.then_some(("/cluster", "Cluster")));
    let frame = Layout {
        visit: ctx,
        page: page.unwrap_or_else(error_page),
        menu: menu.map(|(path, label)| (path, label, path == current)).collect(),
        marks: ctx.pulse.marks(|member| member.silent.is_none() && member.lag.is_none()),
        tray: tray(ctx),
    };
    Reply::Page { status, html: Html::render(&frame).to_string() }
}

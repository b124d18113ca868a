//! The layout shared by all pages: the menu, the signed-in user and the staleness of the data.

use askama::Template;

use crate::{
    Reply, asset_path,
    context::PageContext,
    html::{Html, IDENTITY_FIELD, bind_forms},
    humanize::join_names,
    menu::Menu,
    node::{ConsoleError, ReplicationState},
    request::link,
};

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

impl DetailPage {
    pub(crate) fn new(
        heading: impl Into<String>,
        lead: impl Into<String>,
        sections: Vec<Html>,
    ) -> Self {
        Self { heading: heading.into(), lead: lead.into(), sections, ..Self::default() }
    }

    /// Adds a link below the summary.
    pub(crate) fn link(mut self, url: String, label: impl Into<String>) -> Self {
        self.links.push((url, label.into()));
        self
    }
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
    menu: Menu,
    indicators: Html,
    toast: Option<Toast>,
    /// Tells the script whether to keep the draft of the submitted form.
    submission: &'static str,
}

impl Layout<'_> {
    fn is_home(&self) -> bool {
        self.ctx.request.path == "/"
    }

    /// Returns the text of the header's search box. Other pages use `q` for their own filters.
    fn search_query(&self) -> &str {
        if self.ctx.request.path == "/search" { self.ctx.query("q") } else { "" }
    }

    fn role_bar(&self) -> Html {
        let (role, url) = (&self.ctx.viewer.switched_role, self.ctx.request.url_with("saved", ""));
        role.as_ref().map_or_default(|role| role.bar(&url, false))
    }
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

/// Rejects a form that was rendered for another identity than the current one. A form that names
/// none is accepted only from a browser that has not switched roles.
pub(crate) fn check_form_identity(ctx: &PageContext<'_>) -> Result<(), ConsoleError> {
    let (current, rendered_for) = (&*ctx.viewer.principal.arn, ctx.posted(IDENTITY_FIELD));
    let is_current =
        rendered_for == current || (rendered_for.is_empty() && ctx.viewer.switched_role.is_none());
    if is_current || ctx.request.form.iter().next().is_none() {
        return Ok(());
    }
    let previous = if rendered_for.is_empty() { "another identity" } else { rendered_for };
    let message = format!(
        "The form was opened as {previous}, but you are now {current}. Nothing was changed. To \
         submit it, switch to that identity again and return to the form."
    );
    Err(ConsoleError::new("IdentityChanged", message))
}

fn error_page(error: ConsoleError) -> Page {
    let heading = match error.status() {
        400 => "Invalid request",
        403 => "Access denied",
        404 => "Not found",
        409 => "Your identity has changed",
        _ => "This page is temporarily unavailable",
    };
    DetailPage::new(heading, error.message, Vec::new()).into()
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
    let frame = Layout {
        ctx,
        page: page.unwrap_or_else(error_page),
        menu: Menu::new(ctx, current),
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
    let html = bind_forms(&Html::render(&frame).to_string(), &ctx.viewer.principal.arn);
    Reply::Page { status, html }
}

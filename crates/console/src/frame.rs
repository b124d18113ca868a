//! The frame around every page: the menu, who is signed in, and how fresh the page is.

use askama::Template;

use crate::{
    Reply, asset_path,
    html::Html,
    node::{Pulse, Refusal},
    request::link,
    visit::Visit,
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

/// A page without its frame.
pub(crate) struct Page {
    title: String,
    body: Html,
}

impl Page {
    pub(crate) fn new(title: &str, body: &impl Template) -> Self {
        Self { title: title.to_owned(), body: Html::of(body) }
    }
}

/// The usual page: a heading, a sentence, sections, and a column at their side.
#[derive(Default, Template)]
#[template(path = "sheet.html")]
pub(crate) struct Sheet {
    pub(crate) heading: String,
    pub(crate) lead: String,
    /// Addresses with their labels.
    pub(crate) links: Vec<(String, String)>,
    pub(crate) sections: Vec<Html>,
    pub(crate) aside: Html,
}

impl From<Sheet> for Page {
    fn from(sheet: Sheet) -> Self {
        Self::new(&sheet.heading, &sheet)
    }
}

/// Tells how far the change is that the person has just saved.
struct Tray {
    marks: Html,
    text: String,
    map: String,
    is_done: bool,
}

#[derive(Template)]
#[template(path = "frame.html")]
struct Frame<'a> {
    visit: &'a Visit<'a>,
    page: Page,
    /// Each entry's path and label, and true for the present one.
    menu: Vec<(&'a str, &'a str, bool)>,
    marks: Html,
    tray: Option<Tray>,
}

#[derive(Template)]
#[template(path = "live.html")]
struct Live<'a> {
    pulse: &'a Pulse,
}

/// The page that the script polls: the frame, and the age of each node's view.
pub(crate) fn live(visit: &Visit<'_>) -> Page {
    Page::new("Nodes", &Live { pulse: &visit.pulse })
}

fn tray(visit: &Visit<'_>) -> Option<Tray> {
    let pulse = &visit.pulse;
    let is_shown = pulse.shows_saved?;
    let (reach, missing) = (pulse.reach(|m| m.has_saved), pulse.places(|m| !m.has_saved));
    let text = if !is_shown {
        "Saved. This node does not show it yet.".to_owned()
    } else if pulse.members.is_empty() {
        "Saved.".to_owned()
    } else if missing.is_empty() {
        format!("Saved. On {reach}.")
    } else {
        format!("Saved. On {reach}, not yet in {}.", several(&missing))
    };
    Some(Tray {
        marks: pulse.marks(|m| m.has_saved),
        text,
        map: link("/map", &[("change", visit.query("saved"))]),
        is_done: is_shown && missing.is_empty(),
    })
}

fn refused(refusal: Refusal) -> Page {
    let heading = match refusal.status() {
        400 => "That can’t be asked",
        403 => "You may not see this",
        404 => "That is not here",
        _ => "This page can’t be shown now",
    };
    Sheet { heading: heading.to_owned(), lead: refusal.message, ..Sheet::default() }.into()
}

pub(crate) fn around(visit: &Visit<'_>, current: &str, page: Result<Page, Refusal>) -> Reply {
    let status = page.as_ref().map_or_else(Refusal::status, |_| 200);
    let is_operator = visit.viewer.is_operator && visit.may("tidegate:DescribeCluster", "*");
    let menu = MENU.into_iter().chain(is_operator.then_some(("/cluster", "Cluster")));
    let frame = Frame {
        visit,
        page: page.unwrap_or_else(refused),
        menu: menu.map(|(path, label)| (path, label, path == current)).collect(),
        marks: visit.pulse.marks(|member| member.silent.is_none() && member.behind.is_none()),
        tray: tray(visit),
    };
    Reply::Page { status, html: Html::of(&frame).to_string() }
}

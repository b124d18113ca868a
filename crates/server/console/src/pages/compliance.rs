//! The overview of the compliance pages.

use crate::{
    context::PageContext,
    layout::{DetailPage, Page},
    menu,
    section::{Row, Section},
};

/// The path, label and description of each page.
const PAGES: [(&str, &str, &str); 3] = [
    ("/compliance/reviews", "Access reviews", "Decide who keeps their access, and sign off."),
    ("/compliance/controls", "Controls", "Inactivity, MFA, access key age and exceptions."),
    ("/compliance/report", "Report", "The status of each PCI DSS requirement, with evidence."),
];

pub(crate) fn page(ctx: &PageContext<'_>) -> Page {
    let mut section = Section::new("This account");
    for (path, label, description) in PAGES {
        if menu::is_offered(ctx, path) {
            section.rows.push(Row::new(label, description).linked(path.to_owned()));
        }
    }
    let lead = "Review access, enforce controls and collect evidence for an assessor.";
    let sections = vec![section.into_html_or("You are not allowed to view any compliance page.")];
    DetailPage::new("Compliance", lead, sections).into()
}

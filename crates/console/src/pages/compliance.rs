//! The overview of the compliance pages.

use crate::{
    layout::{COMPLIANCE_MENU, DetailPage, Page},
    section::{Row, Section},
};

pub(crate) fn page() -> Page {
    let mut section = Section::new("This account");
    for (path, label, description) in COMPLIANCE_MENU {
        section.rows.push(Row::new(label, description).linked(path.to_owned()));
    }
    let page = DetailPage {
        heading: "Compliance".to_owned(),
        lead: "Review access, enforce controls and collect evidence for an assessor.".to_owned(),
        sections: vec![section.into_html()],
        ..DetailPage::default()
    };
    page.into()
}

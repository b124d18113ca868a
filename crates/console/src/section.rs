//! A named part of a page: rows, notes, and the forms that change them.

use askama::Template;

use crate::{
    html::Html,
    node::{Offer, Refusal},
    visit::Visit,
};

#[derive(Default, Template)]
#[template(path = "parts/section.html")]
pub(crate) struct Section {
    title: String,
    pub(crate) rows: Vec<Row>,
    pub(crate) notes: Vec<String>,
    /// Stands below the rows.
    pub(crate) body: Html,
    pub(crate) actions: Vec<Html>,
}

#[derive(Default)]
pub(crate) struct Row {
    label: String,
    address: String,
    warning: String,
    text: String,
    actions: Vec<Html>,
}

impl Section {
    pub(crate) fn new(title: &str) -> Self {
        Self { title: title.to_owned(), ..Self::default() }
    }

    /// Gives the value of a read. If the read has failed, the section says why.
    pub(crate) fn noting<T: Default>(&mut self, read: Result<T, Refusal>) -> T {
        read.unwrap_or_else(|refusal| {
            self.notes.push(refusal.message);
            T::default()
        })
    }

    /// Draws the section, with `empty` if it has neither rows nor notes.
    pub(crate) fn draw_or(mut self, empty: &str) -> Html {
        if self.rows.is_empty() && self.notes.is_empty() {
            self.notes.push(empty.to_owned());
        }
        self.draw()
    }

    pub(crate) fn draw(self) -> Html {
        Html::of(&self)
    }
}

impl Row {
    pub(crate) fn new(label: impl Into<String>, text: impl Into<String>) -> Self {
        Self { label: label.into(), text: text.into(), ..Self::default() }
    }

    pub(crate) fn linked(self, address: String) -> Self {
        Self { address, ..self }
    }

    pub(crate) fn warning_if(self, applies: bool, warning: &str) -> Self {
        if applies { Self { warning: warning.to_owned(), ..self } } else { self }
    }

    pub(crate) fn action(mut self, action: Html) -> Self {
        self.actions.push(action);
        self
    }
}

/// A link that stands among buttons.
#[derive(Template)]
#[template(path = "parts/link.html")]
pub(crate) struct Link<'a> {
    label: &'a str,
    address: String,
    lacks: Option<&'a str>,
}

impl<'a> Link<'a> {
    pub(crate) fn new(label: &'a str, address: String) -> Self {
        Self { label, address, lacks: None }
    }

    /// Offers the link only if the person may do what it leads to.
    pub(crate) fn needing(self, visit: &Visit<'_>, action: &'a str, arn: Option<&str>) -> Self {
        Self { lacks: (visit.node.offer(action, arn) == Offer::Refused).then_some(action), ..self }
    }

    pub(crate) fn draw(self) -> Html {
        Html::of(&self)
    }
}

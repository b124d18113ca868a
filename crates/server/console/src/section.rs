//! A titled page section with rows, notes and forms.

use askama::Template;

use crate::{access, context::PageContext, form, html::Html, node::ConsoleError};

#[derive(Default, Template)]
#[template(path = "parts/section.html")]
pub(crate) struct Section {
    title: String,
    pub(crate) rows: Vec<Row>,
    pub(crate) notes: Vec<String>,
    /// Rendered below the rows.
    pub(crate) body: Html,
    pub(crate) actions: Vec<Html>,
}

#[derive(Default)]
pub(crate) struct Row {
    label: String,
    url: String,
    status: String,
    /// CSS class that sets the color and icon of the status.
    status_class: &'static str,
    text: String,
    actions: Vec<Html>,
}

impl Section {
    pub(crate) fn new(title: &str) -> Self {
        Self { title: title.to_owned(), ..Self::default() }
    }

    pub(crate) fn with_rows(self, rows: Vec<Row>) -> Self {
        Self { rows, ..self }
    }

    pub(crate) fn with_note(mut self, note: impl Into<String>) -> Self {
        self.notes.push(note.into());
        self
    }

    pub(crate) fn with_body(self, body: Html) -> Self {
        Self { body, ..self }
    }

    /// Unwraps `result`, or adds its error as a note and returns the default value.
    pub(crate) fn or_note<T: Default>(&mut self, result: Result<T, ConsoleError>) -> T {
        result.unwrap_or_else(|error| {
            self.notes.push(error.message);
            T::default()
        })
    }

    /// Renders the section, showing `empty` if it has no rows or notes.
    pub(crate) fn into_html_or(mut self, empty: &str) -> Html {
        if self.rows.is_empty() && self.notes.is_empty() {
            self.notes.push(empty.to_owned());
        }
        self.into_html()
    }

    pub(crate) fn into_html(self) -> Html {
        Html::render(&self)
    }
}

impl Row {
    pub(crate) fn new(label: impl Into<String>, text: impl Into<String>) -> Self {
        Self { label: label.into(), text: text.into(), ..Self::default() }
    }

    pub(crate) fn linked(self, url: String) -> Self {
        Self { url, ..self }
    }

    /// Links the row, unless the user cannot open `url`.
    pub(crate) fn linked_if_open(self, ctx: &PageContext<'_>, url: String) -> Self {
        self.linked(access::link_if_open(ctx, url))
    }

    pub(crate) fn success(self, label: &str) -> Self {
        Self { status: label.to_owned(), status_class: "status-ok", ..self }
    }

    pub(crate) fn warning(self, label: &str) -> Self {
        Self { status: label.to_owned(), status_class: "status-warning", ..self }
    }

    pub(crate) fn error(self, label: &str) -> Self {
        Self { status: label.to_owned(), status_class: "status-error", ..self }
    }

    pub(crate) fn success_if(self, applies: bool, label: &str) -> Self {
        if applies { self.success(label) } else { self }
    }

    pub(crate) fn warning_if(self, applies: bool, label: &str) -> Self {
        if applies { self.warning(label) } else { self }
    }

    pub(crate) fn error_if(self, applies: bool, label: &str) -> Self {
        if applies { self.error(label) } else { self }
    }

    pub(crate) fn action(mut self, action: Html) -> Self {
        self.actions.push(action);
        self
    }
}

/// A link styled as a button.
#[derive(Template)]
#[template(path = "parts/link.html")]
pub(crate) struct Link<'a> {
    label: &'a str,
    url: String,
    missing_permission: Option<&'a str>,
    /// True if the required action is destructive.
    is_destructive: bool,
}

impl<'a> Link<'a> {
    pub(crate) fn new(label: &'a str, url: String) -> Self {
        Self { label, url, missing_permission: None, is_destructive: false }
    }

    /// Renders the link, or nothing if the user cannot open it.
    pub(crate) fn into_html_if_open(self, ctx: &PageContext<'_>) -> Html {
        if access::can_open(ctx, &self.url) { self.into_html() } else { Html::default() }
    }

    /// Enables the link only if the user may be allowed to perform `action`.
    pub(crate) fn requiring(
        self,
        ctx: &PageContext<'_>,
        action: &'a str,
        arn: Option<&str>,
    ) -> Self {
        let missing_permission = ctx.is_denied(action, arn).then_some(action);
        let is_destructive = action.strip_prefix("iam:").is_some_and(form::is_destructive);
        Self { missing_permission, is_destructive, ..self }
    }

    pub(crate) fn into_html(self) -> Html {
        Html::render(&self)
    }
}

/// Renders a link that sets the query field `field` to `marker`, unless the marker is empty.
pub(crate) fn next_page_link(ctx: &PageContext<'_>, field: &str, marker: &str) -> Option<Html> {
    let link = Link::new("Next page", ctx.request.url_with(field, marker));
    (!marker.is_empty()).then(|| link.into_html())
}

//! The controls and the page of a form that is too large for a dialog.

use askama::Template;

use crate::{code, context::PageContext, html::Html, section::Section};

/// Maximum number of values in a [`list`].
const LIST_MAX: usize = 8;
/// The fields of the two kinds of [`list`].
pub(super) const GROUP_FIELDS: [&str; LIST_MAX] =
    ["group1", "group2", "group3", "group4", "group5", "group6", "group7", "group8"];
pub(super) const POLICY_FIELDS: [&str; LIST_MAX] =
    ["policy1", "policy2", "policy3", "policy4", "policy5", "policy6", "policy7", "policy8"];

/// A form that fills a page.
#[derive(Template)]
#[template(path = "create/form.html")]
pub(super) struct FormPage<'a> {
    pub(super) heading: String,
    pub(super) lead: &'a str,
    /// The label and URL of each variant of the form, and whether it is the current one.
    pub(super) variants: Vec<(&'a str, String, bool)>,
    pub(super) hidden: Vec<(&'a str, &'a str)>,
    pub(super) sections: Vec<Html>,
    /// The label and the form action of the submit button.
    pub(super) submit: (&'a str, &'a str),
    pub(super) can_go_back: bool,
    pub(super) cancel_url: &'a str,
    pub(super) commands: Html,
}

#[derive(Default)]
pub(super) enum Input {
    #[default]
    Text,
    Password,
    Checkbox,
    Json,
    /// A text input that suggests names of the given kind.
    Autocomplete(&'static str),
    /// A drop-down list of values and their labels.
    Choice(Vec<(String, String)>),
}

#[derive(Default, Template)]
#[template(path = "create/control.html")]
pub(super) struct Control {
    name: String,
    label: String,
    hint: String,
    input: Input,
    value: String,
    is_required: bool,
    has_focus: bool,
}

impl Control {
    pub(super) fn new(name: &str, label: &str, input: Input) -> Self {
        Self { name: name.to_owned(), label: label.to_owned(), input, ..Self::default() }
    }

    pub(super) fn text(name: &str, label: &str) -> Self {
        Self::new(name, label, Input::Text)
    }

    pub(super) fn checkbox(name: &str, label: &str, is_checked: bool) -> Self {
        Self::new(name, label, Input::Checkbox).initially(if is_checked { "true" } else { "" })
    }

    pub(super) fn initially(self, value: &str) -> Self {
        Self { value: value.to_owned(), ..self }
    }

    pub(super) fn hint(self, hint: &str) -> Self {
        Self { hint: hint.to_owned(), ..self }
    }

    pub(super) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Renders the control with the submitted value, if the form has been submitted.
    pub(super) fn into_html(mut self, ctx: &PageContext<'_>) -> Html {
        if ctx.request.form.iter().next().is_some() {
            ctx.posted(&self.name).clone_into(&mut self.value);
        }
        Html::render(&self)
    }
}

#[derive(Template)]
#[template(path = "create/list.html")]
struct List<'a> {
    name: &'a str,
    controls: Vec<Html>,
    can_grow: bool,
}

/// Returns the distinct values that were entered in a [`list`].
pub(super) fn list_values<'a>(ctx: &PageContext<'a>, kind: &str) -> Vec<&'a str> {
    let mut values = Vec::new();
    for value in (1..=LIST_MAX).map(|number| ctx.posted(&format!("{kind}{number}")).trim()) {
        if !value.is_empty() && !values.contains(&value) {
            values.push(value);
        }
    }
    values
}

/// Returns the number of inputs that a [`list`] shows.
pub(super) fn list_len(ctx: &PageContext<'_>, kind: &str) -> usize {
    (list_values(ctx, kind).len() + usize::from(ctx.posted("add") == kind)).clamp(1, LIST_MAX)
}

/// Renders inputs for several entities of one kind, and a button that adds another input.
pub(super) fn list(ctx: &PageContext<'_>, kind: &'static str, label: &str) -> Html {
    let values = list_values(ctx, kind);
    let is_growing = ctx.posted("add") == kind;
    let count = list_len(ctx, kind);
    let values = values.into_iter().chain(core::iter::repeat(""));
    let controls = (1..=count).zip(values).map(|(number, value)| {
        let label = if number == 1 { label.to_owned() } else { format!("{label} {number}") };
        let control = Control::new(&format!("{kind}{number}"), &label, Input::Autocomplete(kind));
        let has_focus = is_growing && number == count;
        Html::render(&Control { has_focus, ..control.initially(value) })
    });
    Html::render(&List { name: kind, controls: controls.collect(), can_grow: count < LIST_MAX })
}

pub(super) fn section(title: &str, controls: impl IntoIterator<Item = Html>) -> Html {
    Section::new(title).with_body(controls.into_iter().collect()).into_html()
}

/// Like [`section`], but shows the missing permission if the user is denied `action`.
pub(super) fn section_requiring(
    ctx: &PageContext<'_>,
    action: &str,
    title: &str,
    controls: impl IntoIterator<Item = Html>,
) -> Html {
    if ctx.is_offered(action) {
        return section(title, controls);
    }
    Section::new(title).into_html_or(&format!("Requires {action}."))
}

#[derive(Template)]
#[template(path = "create/more.html")]
struct MoreOptions {
    controls: Html,
    is_open: bool,
}

/// Renders the path and the permissions boundary, which few users and roles have.
pub(super) fn more_options(ctx: &PageContext<'_>) -> Html {
    let path = Control::text("Path", "Path").hint("Starts and ends with a slash, as in /team/.");
    let boundary =
        Control::new("PermissionsBoundary", "Permissions boundary", Input::Autocomplete("policy"))
            .hint("The maximum permissions that other policies can grant.");
    Html::render(&MoreOptions {
        controls: [path, boundary].into_iter().map(|control| control.into_html(ctx)).collect(),
        is_open: ctx.request.form.has("Path") || ctx.request.form.has("PermissionsBoundary"),
    })
}

#[derive(Template)]
#[template(path = "create/snippet.html")]
struct Snippet<'a> {
    label: &'a str,
    text: &'a str,
    is_secret: bool,
    is_json: bool,
}

/// Renders text with a button that copies it.
pub(crate) fn snippet(label: &str, text: &str) -> Html {
    Html::render(&Snippet { label, text, is_secret: false, is_json: false })
}

/// Like [`snippet`], with syntax colors.
pub(crate) fn json_snippet(label: &str, text: &str) -> Html {
    Html::render(&Snippet { label, text, is_secret: false, is_json: true })
}

/// Like [`snippet`], for text that the browser must not store.
pub(crate) fn secret_snippet(label: &str, text: &str) -> Html {
    Html::render(&Snippet { label, text, is_secret: true, is_json: false })
}

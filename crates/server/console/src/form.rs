//! Forms: a button, an optional confirmation dialog, fields and the equivalent CLI command.

use askama::Template;

use crate::{
    command::{Command, option},
    context::PageContext,
    html::Html,
};

/// The input control of a field.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    Hidden,
    Text,
    /// A document, which the equivalent command reads from `file`.
    TextArea {
        file: &'static str,
    },
    Password,
    Checkbox,
    /// A text input that suggests names of the given kind.
    Autocomplete(&'static str),
    /// A drop-down list.
    Choice(Vec<String>),
}

#[derive(Clone, Debug)]
pub(crate) struct Field {
    name: &'static str,
    label: &'static str,
    input: Input,
    value: String,
    is_required: bool,
}

impl Field {
    pub(crate) fn new(name: &'static str, label: &'static str, input: Input) -> Self {
        Self { name, label, input, value: String::new(), is_required: true }
    }

    pub(crate) fn text(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, Input::Text)
    }

    pub(crate) fn checked(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, Input::Checkbox).value("true")
    }

    pub(crate) fn flag(name: &'static str, label: &'static str, is_checked: bool) -> Self {
        Self::new(name, label, Input::Checkbox).value(if is_checked { "true" } else { "" })
    }

    pub(crate) fn choice(name: &'static str, label: &'static str, values: &[&str]) -> Self {
        let input = Input::Choice(values.iter().copied().map(str::to_owned).collect());
        Self::new(name, label, input).value(values.first().copied().unwrap_or_default())
    }

    pub(crate) fn value(self, value: &str) -> Self {
        Self { value: value.to_owned(), ..self }
    }

    pub(crate) fn optional(self) -> Self {
        Self { is_required: false, ..self }
    }
}

/// A form for one operation. Fields with capitalized names are passed as the operation's
/// parameters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Form {
    operation: String,
    permission: String,
    resource: Option<String>,
    label: String,
    is_destructive: bool,
    /// If set, the form opens in a dialog with this title. Otherwise it is rendered inline.
    dialog_title: String,
    dialog_text: String,
    fields: Vec<Field>,
    commands: Vec<Command>,
}

#[derive(Template)]
#[template(path = "parts/form.html")]
struct FormView<'a> {
    form: Form,
    id: usize,
    is_permitted: bool,
    failure: Option<&'a str>,
}

impl Form {
    /// Creates a form for an IAM operation.
    pub(crate) fn iam(operation: &str, label: &str) -> Self {
        Self::new(operation, &format!("iam:{operation}"), label)
    }

    /// Creates a form for an operation that requires the `tidegate:` action of the same name.
    pub(crate) fn tidegate(operation: &str, label: &str) -> Self {
        Self::new(operation, &format!("tidegate:{operation}"), label)
    }

    /// Creates a form for any operation that `submit::handle_form` supports. An empty `permission`
    /// means that none is required.
    pub(crate) fn new(operation: &str, permission: &str, label: &str) -> Self {
        Self {
            operation: operation.to_owned(),
            permission: permission.to_owned(),
            label: label.to_owned(),
            is_destructive: is_destructive(operation),
            ..Self::default()
        }
    }

    /// Sets the resource for the permission check. Omit it if a field selects the resource.
    pub(crate) fn resource(self, arn: &str) -> Self {
        Self { resource: Some(arn.to_owned()), ..self }
    }

    pub(crate) fn dialog(self, title: impl Into<String>, text: &str) -> Self {
        Self { dialog_title: title.into(), dialog_text: text.to_owned(), ..self }
    }

    /// Adds a hidden field, unless `value` is empty.
    pub(crate) fn hidden(self, name: &'static str, value: &str) -> Self {
        if value.is_empty() {
            self
        } else {
            self.field(Field::new(name, "", Input::Hidden).value(value))
        }
    }

    pub(crate) fn field(mut self, field: Field) -> Self {
        self.fields.push(field);
        self
    }

    pub(crate) fn command(mut self, command: Command) -> Self {
        self.commands.push(command);
        self
    }

    /// Styles the button as destructive, for an operation whose name does not imply that.
    pub(crate) fn destructive(self) -> Self {
        Self { is_destructive: true, ..self }
    }

    fn aws_command(&self) -> Command {
        let parameters = self.fields.iter().filter(|field| is_parameter(field.name));
        parameters.fold(Command::iam(&self.operation), |command, field| {
            let prefix = option(field.name);
            match field.input {
                Input::Password => command.literal(&format!("{prefix}\"$PASSWORD\"")),
                Input::TextArea { file } => command.literal(&format!("{prefix}file://{file}")),
                Input::Checkbox => {
                    command.flag(field.name, prefix.trim_end(), !field.value.is_empty())
                }
                _ => command.field(&prefix, field.name, &field.value),
            }
        })
    }

    fn was_posted(&self, ctx: &PageContext<'_>) -> bool {
        let mut hidden = self.fields.iter().filter(|field| matches!(field.input, Input::Hidden));
        ctx.posted("Action") == self.operation && hidden.all(|f| ctx.posted(f.name) == f.value)
    }

    /// Renders the form, or the missing permission if the user is not allowed to submit it.
    pub(crate) fn into_html(mut self, ctx: &PageContext<'_>) -> Html {
        let failure = ctx.failure.as_ref().filter(|_| self.was_posted(ctx));
        if failure.is_some() {
            for field in self.fields.iter_mut().filter(|f| !matches!(f.input, Input::Password)) {
                ctx.posted(field.name).clone_into(&mut field.value);
            }
        }
        if self.permission.strip_prefix("iam:") == Some(&self.operation) {
            self.commands.insert(0, self.aws_command());
        }
        let is_permitted = self.permission.is_empty()
            || !ctx.is_denied(&self.permission, self.resource.as_deref());
        Html::render(&FormView {
            form: self,
            id: ctx.next_id(),
            is_permitted,
            failure: failure.map(|f| f.message.as_str()),
        })
    }
}

pub(crate) fn is_parameter(field: &str) -> bool {
    field.starts_with(|c: char| c.is_ascii_uppercase()) && field != "Action"
}

/// Returns whether an API operation always removes something or takes access away.
pub(crate) fn is_destructive(operation: &str) -> bool {
    ["Deactivate", "Delete", "Detach", "Disable", "Quarantine", "Remove", "Revoke", "Untag"]
        .iter()
        .any(|verb| operation.starts_with(verb))
}

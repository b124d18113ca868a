//! A form for one change: its button, its question, its fields, and the command that does the same.

use askama::Template;

use crate::{
    command::{Command, option},
    html::Html,
    node::Offer,
    visit::Visit,
};

/// The control of a field.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    Hidden,
    Text,
    Password,
    Checkbox,
    /// A text with suggestions of this kind.
    Suggested(&'static str),
    /// One of these values.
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

    pub(crate) fn ticked(name: &'static str, label: &'static str) -> Self {
        Self::new(name, label, Input::Checkbox).value("true")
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

/// A form. Fields whose names begin with a capital are parameters of its operation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Form {
    operation: String,
    permission: String,
    resource: Option<String>,
    label: String,
    /// With a question the form opens as a dialog. Without one it stands in the page.
    question: String,
    consequence: String,
    fields: Vec<Field>,
    commands: Vec<Command>,
}

#[derive(Template)]
#[template(path = "parts/form.html")]
struct Drawn<'a> {
    form: Form,
    id: usize,
    is_offered: bool,
    failure: Option<&'a str>,
}

impl Form {
    /// A form for an operation of IAM.
    pub(crate) fn iam(operation: &str, label: &str) -> Self {
        Self::new(operation, &format!("iam:{operation}"), label)
    }

    /// A form for any other operation that `changes::carry_out` knows. An empty permission: it needs none.
    pub(crate) fn new(operation: &str, permission: &str, label: &str) -> Self {
        Self {
            operation: operation.to_owned(),
            permission: permission.to_owned(),
            label: label.to_owned(),
            ..Self::default()
        }
    }

    /// Names the resource that the permission is checked on, where no field chooses it.
    pub(crate) fn on(self, arn: &str) -> Self {
        Self { resource: Some(arn.to_owned()), ..self }
    }

    pub(crate) fn asking(self, question: impl Into<String>, consequence: &str) -> Self {
        Self { question: question.into(), consequence: consequence.to_owned(), ..self }
    }

    /// Adds a value that the person does not choose, unless it is empty.
    pub(crate) fn with(self, name: &'static str, value: &str) -> Self {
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

    fn aws_command(&self) -> Command {
        let parameters = self.fields.iter().filter(|field| is_parameter(field.name));
        parameters.fold(Command::iam(&self.operation), |command, field| {
            let prefix = option(field.name);
            match field.input {
                Input::Password => command.words(&format!("{prefix}\"$PASSWORD\"")),
                Input::Checkbox => command.field("", field.name, prefix.trim_end()),
                _ => command.field(&prefix, field.name, &field.value),
            }
        })
    }

    fn was_posted(&self, visit: &Visit<'_>) -> bool {
        let mut hidden = self.fields.iter().filter(|field| matches!(field.input, Input::Hidden));
        visit.posted("Action") == self.operation && hidden.all(|f| visit.posted(f.name) == f.value)
    }

    /// Draws the form, or names the permission that the person lacks for it.
    pub(crate) fn draw(mut self, visit: &Visit<'_>) -> Html {
        let failure = visit.failure.as_ref().filter(|_| self.was_posted(visit));
        if failure.is_some() {
            for field in self.fields.iter_mut().filter(|f| !matches!(f.input, Input::Password)) {
                visit.posted(field.name).clone_into(&mut field.value);
            }
        }
        if self.permission.strip_prefix("iam:") == Some(&self.operation) {
            self.commands.insert(0, self.aws_command());
        }
        let is_offered = self.permission.is_empty()
            || visit.node.offer(&self.permission, self.resource.as_deref()) != Offer::Refused;
        Html::of(&Drawn {
            form: self,
            id: visit.next_id(),
            is_offered,
            failure: failure.map(|f| f.message.as_str()),
        })
    }
}

pub(crate) fn is_parameter(field: &str) -> bool {
    field.starts_with(|c: char| c.is_ascii_uppercase()) && field != "Action"
}

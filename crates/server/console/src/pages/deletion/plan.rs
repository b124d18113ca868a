//! The API calls that delete an entity, in the order in which they run.

use aws_lc_rs::digest::{SHA256, digest};

use crate::{
    access::link_if_open,
    command::{Command, option},
    context::PageContext,
    humanize::short_name,
    kind::Kind,
    node::{Permission, PermissionTarget},
};

/// The only step that is not an IAM operation.
pub(super) const DISABLE_USER: &str = "DisableUser";
pub(super) const DISABLE_REASON: &str = "Deletion in progress";
pub(super) const BOUNDARY_KEY: &str = "iam:PermissionsBoundary";

/// The entity to delete.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) arn: String,
    /// The unique ID, which a new entity with the same name does not share.
    pub(super) id: String,
    /// The ARN of the permissions boundary, or an empty string.
    pub(super) boundary: String,
    pub(super) tag_keys: Vec<String>,
}

impl Subject {
    /// Returns the name or ARN that identifies the entity in requests.
    pub(super) fn identifier(&self) -> &str {
        if self.kind == Kind::Policy { &self.arn } else { &self.name }
    }

    /// Creates a step that acts on this entity. A `*` in `operation` is replaced by its kind.
    pub(super) fn step(&self, operation: &str) -> Step {
        let operation = self.kind.operation(operation);
        Step::new(&operation, PermissionTarget::Arn(self.arn.clone()))
            .input(self.kind.parameter(), self.identifier())
    }

    /// Returns the step that disables a user, which also ends all of their sessions.
    pub(super) fn disable_step(&self) -> Step {
        let effect = "Disable the user, which ends all of their sessions, including role sessions";
        let mut step = self.step(DISABLE_USER).shown("Access", "All access", effect);
        step.permission.action = format!("tidegate:{DISABLE_USER}");
        step
    }
}

/// One API call.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) operation: String,
    pub(super) input: Vec<(&'static str, String)>,
    pub(super) permission: Permission,
    /// The title of the section that lists the step.
    pub(super) section: &'static str,
    pub(super) label: String,
    pub(super) effect: &'static str,
    /// The page of the item that the step affects, or an empty string.
    pub(super) url: String,
}

impl Step {
    pub(super) fn new(operation: &str, target: PermissionTarget) -> Self {
        Self {
            operation: operation.to_owned(),
            input: Vec::new(),
            permission: Permission { action: format!("iam:{operation}"), target, keys: Vec::new() },
            section: "",
            label: String::new(),
            effect: "",
            url: String::new(),
        }
    }

    pub(super) fn input(mut self, name: &'static str, value: &str) -> Self {
        self.input.push((name, value.to_owned()));
        self
    }

    /// Adds a condition key that the request will have.
    pub(super) fn key(mut self, name: &'static str, value: &str) -> Self {
        self.permission.keys.push((name, value.to_owned()));
        self
    }

    pub(super) fn shown(self, section: &'static str, label: &str, effect: &'static str) -> Self {
        Self { section, label: label.to_owned(), effect, ..self }
    }

    /// Links the step to its item, unless the user cannot open `url`.
    pub(super) fn linked(self, ctx: &PageContext<'_>, url: String) -> Self {
        Self { url: link_if_open(ctx, url), ..self }
    }

    pub(super) fn sets_boundary(&self) -> bool {
        self.operation.ends_with("PermissionsBoundary")
    }

    pub(super) fn command(&self) -> Command {
        if self.operation == DISABLE_USER {
            let user = self.input.first().map_or("", |(_, name)| name.as_str());
            let command = Command::new("tidegate user disable").value("", user);
            return command.value("--reason ", DISABLE_REASON);
        }
        self.input.iter().fold(Command::iam(&self.operation), |command, (name, value)| {
            command.value(&option(name), value)
        })
    }
}

/// Everything that a deletion does.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) subject: Subject,
    /// The last step deletes the entity itself.
    pub(super) steps: Vec<Step>,
    /// The label and description of each item that the last step removes with the entity.
    pub(super) included: Vec<(String, &'static str)>,
    pub(super) warnings: Vec<String>,
    /// Reasons why the entity cannot be deleted by any caller.
    pub(super) conflicts: Vec<String>,
}

impl Plan {
    /// Creates a plan that only calls `operation`.
    ///
    /// The permissions boundary needs no step of its own, so it applies until the very end.
    pub(super) fn new(subject: Subject, operation: &str) -> Self {
        let last = subject.step(operation).shown("", &subject.name, "Delete");
        let boundary = (!subject.boundary.is_empty()).then(|| {
            let effect = "Remove as the permissions boundary. The policy is kept.";
            (short_name(&subject.boundary).to_owned(), effect)
        });
        let tags = subject.tag_keys.iter().map(|key| (key.clone(), "Delete the tag"));
        let included = boundary.into_iter().chain(tags).collect();
        Self { subject, steps: vec![last], included, warnings: Vec::new(), conflicts: Vec::new() }
    }

    /// Adds a step before the last one.
    pub(super) fn push(&mut self, step: Step) {
        self.steps.insert(self.steps.len().saturating_sub(1), step);
    }

    /// Returns all steps but the last.
    pub(super) fn removals(&self) -> &[Step] {
        self.steps.split_last().map_or(&[], |(_, removals)| removals)
    }

    /// Starts the plan by setting `deny_all` as the permissions boundary.
    ///
    /// Unlike a session revocation, a boundary is in the same log as the later steps, so no node
    /// can see one of them without it. It also covers sessions that are issued in the meantime.
    pub(super) fn deny_all_first(&mut self, deny_all: &str) {
        let subject = &self.subject;
        let with_boundary_key = ["Detach*Policy", "Delete*Policy", "DeleteRole"]
            .map(|operation| subject.kind.operation(operation));
        for step in self.steps.iter_mut().filter(|s| with_boundary_key.contains(&s.operation)) {
            step.permission.keys.push((BOUNDARY_KEY, deny_all.to_owned()));
        }
        let effect = "Set AWSDenyAll as the permissions boundary, so that active sessions gain \
                      nothing when Deny statements are removed";
        let step = subject.step("Put*PermissionsBoundary").shown("Access", "All access", effect);
        let step = step.input("PermissionsBoundary", deny_all).key(BOUNDARY_KEY, deny_all);
        self.steps.insert(0, step);
    }

    /// Returns a hash of everything that the confirmation page lists.
    pub(super) fn digest(&self) -> String {
        let steps: Vec<_> = self.steps.iter().map(|step| (&step.operation, &step.input)).collect();
        let listed = serde_json::json!([self.subject.id, steps, self.included]);
        hex::encode(digest(&SHA256, listed.to_string().as_bytes()))
    }
}

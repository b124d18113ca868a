//! The result of a search. All text in it can come from a tenant.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_policy::iam_arn;

use super::{AttackSurface, Call, Goal};

/// The result for each starting principal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub goal: Goal,
    /// One finding per starting principal, sorted by principal. Root users are not listed.
    pub findings: Vec<Finding>,
    /// The possible steps into or out of accounts that are not in the input, sorted.
    pub not_examined: Vec<NotExamined>,
    /// The IDs of the accounts that could not be read, with the reason.
    pub unread: BTreeMap<String, String>,
    /// The entrances of the roles that meet the goal or have a path, starting with the public ones.
    pub entrances: Vec<Entrance>,
    /// The attack surface, if [`super::Options::include_surface`] is set.
    #[serde(default, rename = "ways", skip_serializing_if = "Option::is_none")]
    pub surface: Option<AttackSurface>,
}

impl Report {
    /// Returns the finding for a starting principal.
    pub fn finding(&self, principal: &str) -> Option<&Finding> {
        let index = self.findings.binary_search_by(|f| f.principal.as_str().cmp(principal));
        self.findings.get(index.ok()?)
    }
}

/// The result for one starting principal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// An ARN, the domain of a built-in identity provider, or `*` for anyone.
    pub principal: String,
    pub kind: StartKind,
    pub outcome: Outcome,
    /// The result for escaping some or all of the exceptions that the path of `outcome` ends with.
    /// `None` if it has no exceptions, or if there is no such path. It is also unknown if a path
    /// may avoid the conditions of access that the principal has already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beyond: Option<Outcome>,
    /// The result for becoming an administrator of another account, if `outcome` ends in the
    /// principal's own account and no account was chosen. `None` if there is no such path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub onward: Option<Outcome>,
    /// The IDs of the accounts outside the input in which the principal may be able to assume a
    /// role, with `*` for any. Without a path, this includes the identities that it can obtain.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unexamined_accounts: BTreeSet<String>,
}

/// The kind of a starting principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartKind {
    /// A user, with an access key.
    User,
    /// A session of a role, without session tags or MFA.
    Role,
    /// A user of an identity provider that a role trusts.
    Federated,
    /// A principal that a role trusts, in an account that is not in the input.
    Outside,
}

/// Whether a principal can reach the goal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "snake_case")]
pub enum Outcome {
    /// The path works as things stand.
    Certain(Path),
    /// The path works whenever its conditions are met, such as MFA or an available service.
    Conditional(Path),
    /// The path rests on a guess about something that the input does not show, such as a function
    /// that already has the role. See [`ConditionKind::Data`].
    Possible(Path),
    /// No path was found, but there may be one.
    Unknown { reason: Limit },
    /// No sequence of the documented steps reaches the goal, however long it is.
    NoPath,
}

impl Outcome {
    /// Returns the certain, conditional or possible path.
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::Certain(path) | Self::Conditional(path) | Self::Possible(path) => Some(path),
            Self::Unknown { .. } | Self::NoPath => None,
        }
    }
}

impl From<Path> for Outcome {
    /// Labels a path by its most doubtful step.
    fn from(path: Path) -> Self {
        let unlisted = path.steps.iter().find(|step| step.doubt() == Doubt::Unlisted);
        if let Some(Step { action, resource, call: Call::Service { service, .. }, .. }) = unlisted {
            let reason = Limit::PassRole {
                role: resource.clone(),
                service: service.clone(),
                action: action.clone(),
            };
            return Self::Unknown { reason };
        }
        match path.doubt() {
            Doubt::None => Self::Certain(path),
            Doubt::Condition => Self::Conditional(path),
            Doubt::Guess | Doubt::Unlisted => Self::Possible(path),
        }
    }
}

/// The reason why a step may not work, in increasing order of doubt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Doubt {
    None,
    Condition,
    Guess,
    /// The step passes a role to a service, but is no known technique.
    Unlisted,
}

/// The limit that cut a search off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    #[error("a path with more than two changes may exist")]
    Changes,
    #[error("the search reached its work limit")]
    Work,
    #[error("the search was stopped before it finished")]
    Stopped,
    /// A role that reaches the goal can be passed to a service, but not by a documented step.
    #[error("{role} can be passed to {service}, and a call such as {action} may use it")]
    PassRole { role: String, service: String, action: String },
    /// A policy or group that the result depends on is missing or invalid.
    #[error("{0}")]
    Unreadable(String),
    /// A call that is not a step may lead to the goal.
    #[error("{0}")]
    Unmodeled(String),
}

/// A sequence of API calls that reaches the goal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Path {
    /// Empty if the principal meets the goal already.
    pub steps: Vec<Step>,
    /// The ID of the account in which the goal is reached.
    pub account: String,
    /// A request that the goal allows after the steps. Its actor is the identity that meets the
    /// goal, and its call is [`Call::Request`]. For [`Goal::Principals`], it has no action.
    pub end: Box<Step>,
    /// The requests that the own policies of an administrator with exceptions exclude, such as
    /// `s3:DeleteBucket on arn:aws:s3:::logs`. Empty for a full administrator and for other goals.
    /// A text does not depend on the order of statements, and changes if the exception is narrowed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub exceptions: BTreeSet<String>,
}

impl Path {
    /// Returns the distinct conditions of the steps and of the end.
    pub fn conditions(&self) -> BTreeSet<&Condition> {
        self.steps.iter().chain([&*self.end]).flat_map(|step| &step.conditions).collect()
    }

    pub(super) fn doubt(&self) -> Doubt {
        self.steps.iter().map(Step::doubt).fold(self.end.doubt(), Doubt::max)
    }
}

/// One API call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The caller, in the form of [`Finding::principal`].
    pub actor: String,
    /// The index of the step that yielded the caller's credentials. `None` for those of the start.
    pub credentials: Option<usize>,
    /// The action, such as `iam:PutUserPolicy`.
    pub action: String,
    /// The ARN that the call acts on. For [`Call::Service`], the role that it yields.
    pub resource: String,
    pub call: Call,
    /// The ID of the technique at pathfinding.cloud, such as `iam-007`.
    pub technique: Option<String>,
    /// The identity and trust policy statements that allow the call.
    pub statements: Vec<StatementId>,
    /// Requirements that the caller may not meet. Empty if the call is certain.
    pub conditions: Vec<Condition>,
    /// Values that replace those of [`super::Options::request_context`], by lowercase key. `None`
    /// removes the key. A certain step has only those that any caller can choose, as the region.
    pub context: BTreeMap<String, Option<String>>,
}

impl Step {
    pub(super) fn doubt(&self) -> Doubt {
        if matches!(self.call, Call::Service { .. }) && self.technique.is_none() {
            Doubt::Unlisted
        } else if self.conditions.iter().any(Condition::is_guess) {
            Doubt::Guess
        } else if self.conditions.is_empty() {
            Doubt::None
        } else {
            Doubt::Condition
        }
    }
}

impl fmt::Display for Step {
    /// Formats the call without its actor, as `iam:AddUserToGroup on ARN (user ARN)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { action, resource, call, .. } = self;
        match (call, call.to_string()) {
            (Call::Service { actions, resource: through, .. }, _) => {
                write!(f, "{} to run code as {resource}", actions.join(", "))?;
                through.iter().try_for_each(|arn| write!(f, " (through {arn})"))
            }
            (_, arguments) if arguments.is_empty() => write!(f, "{action} on {resource}"),
            (_, arguments) => write!(f, "{action} on {resource} ({arguments})"),
        }
    }
}

/// A statement's location, which is unique in an organization.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StatementId {
    /// The ARN of a managed policy, or of the entity that has the inline or trust policy.
    pub owner: String,
    /// The name of an inline policy. `None` for a managed or trust policy.
    pub policy: Option<String>,
    /// The zero-based position in the policy.
    pub index: usize,
    pub sid: Option<String>,
    /// Whether an earlier step of the path wrote the statement.
    pub is_new: bool,
}

impl fmt::Display for StatementId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "statement {}", self.index + 1)?;
        if let Some(sid) = &self.sid {
            write!(f, " ({sid})")?;
        }
        let owner = &self.owner;
        let new = if self.is_new { "new " } else { "" };
        match &self.policy {
            Some(name) => write!(f, " of the {new}inline policy {name} of {owner}"),
            None if iam_arn::has_type(owner, "role") => {
                write!(f, " of the {new}trust policy of {owner}")
            }
            None if self.is_new => write!(f, " of the new version of {owner}"),
            None => write!(f, " of {owner}"),
        }
    }
}

/// Something that a step needs besides the actor's credentials.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Condition {
    pub kind: ConditionKind,
    /// A noun phrase that can follow "needs".
    pub text: String,
    /// The value that `text` describes, if the condition is about a condition key. It is not
    /// serialized, so it is `None` in a report that was read from JSON.
    #[serde(skip)]
    pub context: Option<ContextValue>,
}

/// A value of a condition key with which a step is allowed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContextValue {
    /// The key as spelled in the policy.
    pub key: String,
    /// One value that works, or `None` if the request must not have the key.
    pub value: Option<String>,
}

impl Condition {
    /// Returns `true` if the condition makes a path [possible](Outcome::Possible).
    pub fn is_guess(&self) -> bool {
        self.kind == ConditionKind::Data
    }

    /// Returns the text after its verb, which is "assumes" for a guess and otherwise "needs".
    pub fn phrase(&self) -> String {
        format!("{} {self}", if self.is_guess() { "assumes" } else { "needs" })
    }

    /// Returns every text that can mention an entity.
    pub(super) fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let context = self.context.iter_mut().flat_map(|c| c.value.iter_mut().chain([&mut c.key]));
        context.chain([&mut self.text])
    }

    pub(super) fn hidden() -> Self {
        ConditionKind::Guardrail.needs("a condition of an organization policy")
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The kind of a [`Condition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConditionKind {
    /// Multi-factor authentication.
    Mfa,
    /// Something that the caller cannot simply choose, such as a source address or a later date.
    Context,
    /// A service that runs code.
    Service,
    /// Something that the input does not show, such as a password or a resource.
    Data,
    /// A token or assertion from an identity provider.
    Federation,
    /// Credentials and permission in an account that is not in the input.
    OutsideAccount,
    /// A condition of an SCP or RCP whose text is hidden.
    Guardrail,
}

impl ConditionKind {
    pub(super) fn needs(self, text: impl Into<String>) -> Condition {
        Condition { kind: self, text: text.into(), context: None }
    }

    /// Returns the condition that `key` has a value such as `value`, or is absent.
    pub(super) fn needs_value(self, key: &str, value: Option<String>) -> Condition {
        let text = match &value {
            Some(value) => format!("a value of {key} such as `{value}`"),
            None => format!("a request without {key}"),
        };
        Condition { kind: self, text, context: Some(ContextValue { key: key.to_owned(), value }) }
    }
}

/// A trust statement that lets federated or outside principals assume a role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entrance {
    pub role: String,
    /// The callers, in the form of [`Finding::principal`].
    pub principals: Vec<String>,
    /// The statement's conditions, with all their values.
    pub conditions: Vec<String>,
    /// The trust policy's `Deny` statements.
    pub denies: Vec<String>,
    /// Whether anyone on the internet can be such a caller.
    pub is_public: bool,
    /// Whether a request was neither found nor ruled out.
    pub is_unknown: bool,
}

/// A possible `sts:AssumeRole` call of which only one side is in the input.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NotExamined {
    /// The caller's ARN, or `*`.
    pub from: String,
    /// The role's ARN, or a pattern from the caller's policy.
    pub to: String,
}

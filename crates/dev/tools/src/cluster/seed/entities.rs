//! The entities of a seed file, and the commands that create them.

use std::collections::BTreeMap;

use serde::Deserialize;
use tidegate_model::{
    Command, EntityKind, ResourceKind,
    command::{Attach, CreateGroup, CreatePolicy, CreateRole, CreateUser, Membership, PutInline},
    compliance::{ChangeUserStatus, ControlOperation, ControlUpdate, StatusChange},
    ids::{self, IdKind},
    record::Tag,
    resource::{self, ChangeResource, Resource, ResourceBody, ResourceChange},
};
use tidegate_policy::catalog::{DefinitionError, ServiceDefinition};
use toml::Spanned;

use super::{IdSource, KeySpec, Step};

/// A policy document, as a JSON string or a TOML table.
#[derive(Clone, Deserialize)]
#[serde(untagged)]
pub(super) enum Document {
    Text(String),
    Table(toml::Table),
}

impl Document {
    fn json(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            // Every TOML value except a date converts to JSON, and policies contain no TOML dates.
            Self::Table(table) => serde_json::to_string(table).unwrap_or_default(),
        }
    }
}

type Inline = BTreeMap<String, Document>;

/// The account that an entity belongs to.
pub(super) struct AccountContext<'a> {
    pub(super) account: &'a str,
    pub(super) partition: &'a str,
    pub(super) policies: &'a [Policy],
}

impl AccountContext<'_> {
    /// Resolves a managed policy, given by ARN or by name, to its ARN.
    fn arn(&self, policy: &str) -> String {
        if policy.starts_with("arn:") || policy.is_empty() {
            return policy.to_owned();
        }
        let local = self.policies.iter().find(|p| p.name.get_ref() == policy);
        let path = local.map_or("", |p| p.path.as_str());
        let path = if path.is_empty() { "/" } else { path };
        format!("arn:{}:iam::{}:policy{path}{policy}", self.partition, self.account)
    }
}

fn tags(tags: &BTreeMap<String, String>) -> Vec<Tag> {
    tags.iter().map(|(key, value)| Tag { key: key.clone(), value: value.clone() }).collect()
}

/// Appends the commands for an entity's attached and inline policies.
fn policy_steps(
    (kind, name): (EntityKind, &Spanned<String>),
    attached: &[Spanned<String>],
    inline: &Inline,
    context: &AccountContext<'_>,
    steps: &mut Vec<Step>,
) {
    steps.extend(attached.iter().map(|policy| Step {
        offset: policy.span().start,
        command: Command::Attach(Attach::new(
            kind,
            name.get_ref().clone(),
            context.arn(policy.get_ref()),
            true,
        )),
    }));
    steps.extend(inline.iter().map(|(policy, document)| Step {
        offset: name.span().start,
        command: Command::PutInline(PutInline::new(
            kind,
            name.get_ref().clone(),
            policy.clone(),
            document.json(),
        )),
    }));
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Policy {
    pub(super) name: Spanned<String>,
    #[serde(default)]
    path: String,
    document: Document,
    #[serde(default)]
    description: String,
    #[serde(default)]
    tags: BTreeMap<String, String>,
}

impl Policy {
    pub(super) fn steps(&self, next_id: IdSource<'_>, steps: &mut Vec<Step>) {
        let command = Command::CreatePolicy(CreatePolicy {
            name: self.name.get_ref().clone(),
            path: self.path.clone(),
            id: ids::unique_id(IdKind::ManagedPolicy, &next_id()),
            document: self.document.json(),
            description: self.description.clone(),
            tags: tags(&self.tags),
        });
        steps.push(Step { offset: self.name.span().start, command });
    }
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Group {
    name: Spanned<String>,
    #[serde(default)]
    path: String,
    #[serde(default)]
    policies: Vec<Spanned<String>>,
    #[serde(default)]
    inline: Inline,
}

impl Group {
    pub(super) fn steps(
        &self,
        context: &AccountContext<'_>,
        next_id: IdSource<'_>,
        steps: &mut Vec<Step>,
    ) {
        let command = Command::CreateGroup(CreateGroup {
            name: self.name.get_ref().clone(),
            path: self.path.clone(),
            id: ids::unique_id(IdKind::Group, &next_id()),
        });
        steps.push(Step { offset: self.name.span().start, command });
        policy_steps((EntityKind::Group, &self.name), &self.policies, &self.inline, context, steps);
    }
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    name: Spanned<String>,
    #[serde(default)]
    path: String,
    #[serde(default)]
    boundary: String,
    #[serde(default)]
    groups: Vec<Spanned<String>>,
    #[serde(default)]
    policies: Vec<Spanned<String>>,
    #[serde(default)]
    inline: Inline,
    #[serde(default)]
    tags: BTreeMap<String, String>,
    #[serde(default)]
    require_mfa: bool,
    #[serde(default)]
    pub(super) key: Vec<KeySpec>,
}

impl User {
    pub(super) fn name(&self) -> &str {
        self.name.get_ref()
    }

    pub(super) fn steps(
        &self,
        context: &AccountContext<'_>,
        next_id: IdSource<'_>,
        steps: &mut Vec<Step>,
    ) {
        let command = Command::CreateUser(CreateUser {
            name: self.name.get_ref().clone(),
            path: self.path.clone(),
            id: ids::unique_id(IdKind::User, &next_id()),
            boundary: context.arn(&self.boundary),
            tags: tags(&self.tags),
        });
        steps.push(Step { offset: self.name.span().start, command });
        if self.require_mfa {
            let command = Command::ChangeUserStatus(ChangeUserStatus {
                user: self.name.get_ref().clone(),
                change: Some(StatusChange::RequireMfa(true)),
            });
            steps.push(Step { offset: self.name.span().start, command });
        }
        steps.extend(self.groups.iter().map(|group| Step {
            offset: group.span().start,
            command: Command::Membership(Membership {
                group: group.get_ref().clone(),
                user: self.name.get_ref().clone(),
                member: true,
            }),
        }));
        policy_steps((EntityKind::User, &self.name), &self.policies, &self.inline, context, steps);
    }
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Role {
    name: Spanned<String>,
    #[serde(default)]
    path: String,
    trust: Document,
    #[serde(default)]
    description: String,
    #[serde(default)]
    session_seconds_max: u32,
    #[serde(default)]
    boundary: String,
    #[serde(default)]
    policies: Vec<Spanned<String>>,
    #[serde(default)]
    inline: Inline,
    #[serde(default)]
    tags: BTreeMap<String, String>,
}

impl Role {
    pub(super) fn steps(
        &self,
        context: &AccountContext<'_>,
        next_id: IdSource<'_>,
        steps: &mut Vec<Step>,
    ) {
        let command = Command::CreateRole(CreateRole {
            name: self.name.get_ref().clone(),
            path: self.path.clone(),
            id: ids::unique_id(IdKind::Role, &next_id()),
            trust_policy: self.trust.json(),
            description: self.description.clone(),
            session_seconds_max: self.session_seconds_max,
            boundary: context.arn(&self.boundary),
            tags: tags(&self.tags),
            ..CreateRole::default()
        });
        steps.push(Step { offset: self.name.span().start, command });
        policy_steps((EntityKind::Role, &self.name), &self.policies, &self.inline, context, steps);
    }
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct InstanceProfile {
    name: Spanned<String>,
    #[serde(default)]
    path: String,
    /// Role name, or empty for none.
    #[serde(default)]
    role: String,
}

impl InstanceProfile {
    pub(super) fn steps(&self, next_id: IdSource<'_>, steps: &mut Vec<Step>) {
        let profile = Resource {
            name: self.name.get_ref().clone(),
            path: self.path.clone(),
            id: ids::unique_id(IdKind::InstanceProfile, &next_id()),
            body: Some(ResourceBody::InstanceProfile(resource::InstanceProfile::default())),
            ..Resource::default()
        };
        let role = (!self.role.is_empty()).then(|| ResourceChange::Add(self.role.clone()));
        let change = |change| {
            ChangeResource::new(ResourceKind::InstanceProfile, self.name.get_ref().clone(), change)
        };
        steps.extend(core::iter::once(ResourceChange::Create(profile)).chain(role).map(|c| Step {
            offset: self.name.span().start,
            command: Command::ChangeResource(change(c)),
        }));
    }
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Service {
    definition: Spanned<Definition>,
}

/// A valid service definition.
#[derive(Clone, Deserialize)]
#[serde(try_from = "Document")]
struct Definition {
    prefix: String,
    text: String,
}

impl TryFrom<Document> for Definition {
    type Error = DefinitionError;

    fn try_from(document: Document) -> Result<Self, Self::Error> {
        let text = document.json();
        Ok(Self { prefix: ServiceDefinition::parse(&text)?.prefix().to_owned(), text })
    }
}

impl Service {
    pub(super) fn step(&self) -> Step {
        let Definition { prefix, text } = self.definition.get_ref();
        let command = resource::StoredDefinition::put(prefix, text.clone());
        Step { offset: self.definition.span().start, command }
    }
}

/// The account's own control settings.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Controls {
    #[serde(default)]
    preset: String,
    inactive_days: Option<u32>,
    inactive_warning_days: Option<u32>,
    key_age_days_max: Option<u32>,
    require_mfa: Option<bool>,
    require_root_reason: Option<bool>,
}

impl Controls {
    pub(super) fn step(spanned: &Spanned<Self>) -> Step {
        let controls = spanned.get_ref();
        let update = ControlUpdate {
            preset: controls.preset.clone(),
            inactive_days: controls.inactive_days,
            inactive_warning_days: controls.inactive_warning_days,
            key_age_days_max: controls.key_age_days_max,
            require_mfa: controls.require_mfa,
            require_root_reason: controls.require_root_reason,
        };
        Step { offset: spanned.span().start, command: ControlOperation::Update(update).into() }
    }
}

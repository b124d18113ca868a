//! The entities of a seed file, and their translation into the changes of an import plan.

use std::collections::BTreeMap;

use serde::Deserialize;
use tidegate_import_plan::{Change, Content, Entity, Item};
use tidegate_model::{
    Command,
    compliance::{ChangeUserStatus, ControlOperation, ControlUpdate, StatusChange},
    resource::StoredDefinition,
};
use tidegate_policy::catalog::{DefinitionError, ServiceDefinition};
use toml::Spanned;

use super::KeySpec;

/// A policy document, as a JSON string or a TOML table.
#[derive(Deserialize)]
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

/// Collects the changes to one account.
pub(super) struct Translator<'a> {
    pub(super) account: &'a str,
    pub(super) partition: &'a str,
    pub(super) policies: &'a [Policy],
    /// Each change, with the byte offset of its source in the file.
    pub(super) changes: Vec<(usize, Change)>,
}

impl Translator<'_> {
    pub(super) fn add<T>(&mut self, source: &Spanned<T>, change: impl Into<Change>) {
        self.changes.push((source.span().start, change.into()));
    }

    fn policy_arn(&self, path: &str, name: &str) -> String {
        format!("arn:{}:iam::{}:policy{path}{name}", self.partition, self.account)
    }

    /// Resolves a managed policy, given by ARN or by name, to its ARN.
    fn resolve(&self, policy: &str) -> String {
        if policy.starts_with("arn:") || policy.is_empty() {
            return policy.to_owned();
        }
        let local = self.policies.iter().find(|p| p.name.get_ref() == policy);
        self.policy_arn(local.map_or("/", Policy::path), policy)
    }

    /// Adds a user, group or role with its attached and inline policies.
    fn entity(
        &mut self,
        kind: fn(String) -> Entity,
        name: &Spanned<String>,
        content: Content,
        attached: &[Spanned<String>],
        inline: &Inline,
    ) {
        let entity = || kind(name.get_ref().clone());
        self.add(name, Change::Create(Item::Entity(entity()), content));
        for policy in attached {
            self.add(policy, Item::Attachment(entity(), self.resolve(policy.get_ref())));
        }
        for (policy, document) in inline {
            let content = Content { document: document.json(), ..Content::default() };
            self.add(name, Change::Create(Item::Inline(entity(), policy.clone()), content));
        }
    }
}

fn tags(tags: &BTreeMap<String, String>) -> Vec<(String, String)> {
    tags.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

#[derive(Deserialize)]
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
    pub(super) fn translate(&self, all: &mut Translator<'_>) {
        let content = Content {
            document: self.document.json(),
            path: self.path().to_owned(),
            description: self.description.clone(),
            tags: tags(&self.tags),
            ..Content::default()
        };
        let arn = all.policy_arn(self.path(), self.name.get_ref());
        all.add(&self.name, Change::Create(Item::Policy(arn), content));
    }

    fn path(&self) -> &str {
        if self.path.is_empty() { "/" } else { &self.path }
    }
}

#[derive(Deserialize)]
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
    pub(super) fn translate(&self, all: &mut Translator<'_>) {
        let content = Content { path: self.path.clone(), ..Content::default() };
        all.entity(Entity::Group, &self.name, content, &self.policies, &self.inline);
    }
}

#[derive(Deserialize)]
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

    pub(super) fn translate(&self, all: &mut Translator<'_>) {
        let content = Content {
            path: self.path.clone(),
            boundary: all.resolve(&self.boundary),
            tags: tags(&self.tags),
            ..Content::default()
        };
        all.entity(Entity::User, &self.name, content, &self.policies, &self.inline);
        let user = || self.name().to_owned();
        if self.require_mfa {
            let status =
                ChangeUserStatus { user: user(), change: Some(StatusChange::RequireMfa(true)) };
            all.add(&self.name, Command::ChangeUserStatus(status));
        }
        for group in &self.groups {
            all.add(group, Item::Member { user: user(), group: group.get_ref().clone() });
        }
    }
}

#[derive(Deserialize)]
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
    pub(super) fn translate(&self, all: &mut Translator<'_>) {
        let content = Content {
            document: self.trust.json(),
            path: self.path.clone(),
            description: self.description.clone(),
            boundary: all.resolve(&self.boundary),
            session_seconds: self.session_seconds_max,
            tags: tags(&self.tags),
        };
        all.entity(Entity::Role, &self.name, content, &self.policies, &self.inline);
    }
}

#[derive(Deserialize)]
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
    pub(super) fn translate(&self, all: &mut Translator<'_>) {
        let (name, path) = (self.name.get_ref().clone(), self.path.clone());
        let content = Content { path, ..Content::default() };
        all.add(&self.name, Change::Create(Item::InstanceProfile(name.clone()), content));
        if !self.role.is_empty() {
            all.add(&self.name, Item::ProfileRole { profile: name, role: self.role.clone() });
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Service {
    definition: Spanned<Definition>,
}

/// A valid service definition.
#[derive(Deserialize)]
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
    pub(super) fn translate(&self, all: &mut Translator<'_>) {
        let Definition { prefix, text } = self.definition.get_ref();
        all.add(&self.definition, StoredDefinition::put(prefix, text.clone()));
    }
}

/// The account's own control settings.
#[derive(Deserialize)]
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
    pub(super) fn command(&self) -> Command {
        let update = ControlUpdate {
            preset: self.preset.clone(),
            inactive_days: self.inactive_days,
            inactive_warning_days: self.inactive_warning_days,
            key_age_days_max: self.key_age_days_max,
            require_mfa: self.require_mfa,
            require_root_reason: self.require_root_reason,
        };
        ControlOperation::Update(update).into()
    }
}

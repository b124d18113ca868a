//! The policy being edited and the operation that saves it.

use tidegate_policy::{Arn, PolicyKind, PolicySource};

use crate::{
    command::{Command, option},
    kind::Kind,
    node::ConsoleError,
    pages::{entity::Entity, policy},
    visit::PageContext,
};

/// The initial text of a new policy.
const EXAMPLE: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::example-bucket/*"}]}"#;

pub(super) struct Target {
    pub(super) heading: String,
    /// URL of the page that the editor was opened from.
    pub(super) back: String,
    /// The saved text, or the example for a new policy.
    pub(super) text: String,
    /// `None` for a new managed policy, which is not attached to anything.
    pub(super) source: Option<PolicySource>,
    pub(super) operation: String,
    /// The operation's resource, if it already exists.
    pub(super) arn: Option<String>,
    pub(super) fixed: Vec<(&'static str, String)>,
    pub(super) text_field: &'static str,
    /// The request parameter for the name, when creating a policy or role.
    pub(super) name_field: Option<&'static str>,
    /// Name of the existing inline policy that the new one would replace.
    pub(super) existing_name: Option<String>,
}

impl Target {
    pub(super) async fn read(ctx: &PageContext<'_>) -> Result<Self, ConsoleError> {
        match (ctx.query("kind"), ctx.query("name")) {
            ("policy", "") => Ok(Self::new_policy()),
            ("policy", _) => Self::managed(&Entity::get(ctx, Kind::Policy).await?).await,
            ("trust", "") => Ok(Self::new_role(ctx)),
            ("trust", _) => Ok(Self::trust(&Entity::get(ctx, Kind::Role).await?)),
            (kind_name, _) => {
                let kind = Kind::parse(kind_name)
                    .ok_or_else(|| ConsoleError::invalid("The address names no policy."))?;
                Self::inline(&Entity::get(ctx, kind).await?).await
            }
        }
    }

    fn new_policy() -> Self {
        Self {
            heading: "A new policy".to_owned(),
            back: Kind::Policy.list_path().to_owned(),
            text: EXAMPLE.to_owned(),
            source: None,
            operation: "CreatePolicy".to_owned(),
            arn: None,
            fixed: Vec::new(),
            text_field: "PolicyDocument",
            name_field: Some("PolicyName"),
            existing_name: None,
        }
    }

    fn new_role(ctx: &PageContext<'_>) -> Self {
        let root = ctx.arn("root");
        Self {
            heading: "A new role, and who may use it".to_owned(),
            back: Kind::Role.list_path().to_owned(),
            text: format!(
                r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Principal":{{"AWS":"{root}"}},"Action":"sts:AssumeRole"}}]}}"#
            ),
            source: Some(PolicySource::Trust("new".into())),
            operation: "CreateRole".to_owned(),
            text_field: "AssumeRolePolicyDocument",
            name_field: Some("RoleName"),
            ..Self::new_policy()
        }
    }

    /// Fills in the fields common to all policies of an existing entity.
    fn for_entity(entity: &Entity<'_>, operation: &str) -> Self {
        let (kind, reference) = (entity.kind, entity.identifier());
        Self {
            heading: entity.name().to_owned(),
            back: kind.page(reference),
            operation: operation.to_owned(),
            arn: Some(entity.arn().to_owned()),
            fixed: vec![(kind.parameter(), reference.to_owned())],
            name_field: None,
            ..Self::new_policy()
        }
    }

    async fn managed(entity: &Entity<'_>) -> Result<Self, ConsoleError> {
        let mut target = Self::for_entity(entity, "CreatePolicyVersion");
        target.text =
            policy::document(entity.visit, entity.arn(), entity.details().get("DefaultVersionId"))
                .await?;
        target.source = Arn::parse(entity.arn()).ok().map(PolicySource::Managed);
        target.fixed.push(("SetAsDefault", "true".to_owned()));
        Ok(target)
    }

    fn trust(role: &Entity<'_>) -> Self {
        Self {
            heading: format!("Who may use {}", role.name()),
            text: role.details().document("AssumeRolePolicyDocument"),
            source: Some(PolicySource::Trust(role.name().into())),
            ..Self::for_entity(role, "UpdateAssumeRolePolicy")
        }
    }

    async fn inline(entity: &Entity<'_>) -> Result<Self, ConsoleError> {
        let (ctx, kind, owner) = (entity.visit, entity.kind, entity.name());
        let mut target = Self::for_entity(entity, &format!("Put{}Policy", kind.title()));
        let mut name = ctx.query("inline");
        if name.is_empty() {
            // Reusing a name replaces that policy, and the comparison must reflect this.
            name = ctx.posted("PolicyName");
            target.heading = format!("A new policy of {owner}");
            target.name_field = Some("PolicyName");
            if ctx.request.form.has("Action") {
                let listed = entity.list("List*Policies").await.unwrap_or_default();
                let mut names = listed.list("PolicyNames").iter().map(|old| &old.text);
                target.existing_name = names.find(|old| old.eq_ignore_ascii_case(name)).cloned();
            }
        } else {
            let response = ctx
                .iam(
                    &format!("Get{}Policy", kind.title()),
                    &[(kind.parameter(), owner), ("PolicyName", name)],
                )
                .await?;
            target.heading = format!("{name}, a policy of {owner}");
            target.text = response.document("PolicyDocument");
            target.fixed.push(("PolicyName", name.to_owned()));
        }
        let (owner, name) = (owner.into(), name.into());
        target.source = Some(match kind {
            Kind::Group => PolicySource::GroupInline { group: owner, name },
            Kind::Role => PolicySource::RoleInline { role: owner, name },
            _ => PolicySource::UserInline { user: owner, name },
        });
        Ok(target)
    }

    pub(super) fn kind(&self) -> PolicyKind {
        if matches!(self.source, Some(PolicySource::Trust(_))) {
            PolicyKind::Trust
        } else {
            PolicyKind::Identity
        }
    }

    pub(super) fn command(&self) -> Command {
        let mut command = Command::iam(&self.operation);
        for (name, value) in &self.fixed {
            command = if *name == "SetAsDefault" {
                command.words("--set-as-default")
            } else {
                command.value(&option(name), value)
            };
        }
        if let Some(name) = self.name_field {
            command = command.field(&option(name), name, "");
        }
        command.words(&format!("{}file://policy.json", option(self.text_field)))
    }
}

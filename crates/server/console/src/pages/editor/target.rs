//! The policy being edited and the operation that saves it.

use tidegate_base::Arn;
use tidegate_policy::{PolicyKind, PolicySource};

use crate::{
    code,
    command::{Command, option},
    context::PageContext,
    kind::Kind,
    node::ConsoleError,
    pages::{entity::Entity, policy, storage},
};

/// The initial text of a new policy.
const EXAMPLE: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","#,
    r#""Resource":"arn:aws:s3:::example-bucket/*"}]}"#,
);

#[derive(Default)]
pub(super) struct Target {
    pub(super) heading: String,
    /// URL of the page that the editor was opened from.
    pub(super) back_url: String,
    /// The saved text, or the example for a new policy.
    pub(super) text: String,
    /// `None` for a new managed policy, which is not attached to anything.
    pub(super) source: Option<PolicySource>,
    pub(super) operation: String,
    /// The operation's resource, if it already exists.
    pub(super) arn: Option<String>,
    pub(super) hidden_fields: Vec<(&'static str, String)>,
    pub(super) text_field: &'static str,
    /// The request parameter for the name, when creating a policy or role.
    pub(super) name_field: Option<&'static str>,
    /// Name of the existing inline policy that the new one would replace.
    pub(super) existing_name: Option<String>,
    /// The error message, if listing the inline policies failed. The name is then assumed to exist.
    pub(super) list_error: Option<String>,
    /// For a bucket's policy, whether the user can save it. The node decides that.
    can_save_bucket: Option<bool>,
}

impl Target {
    pub(super) async fn read(ctx: &PageContext<'_>) -> Result<Self, ConsoleError> {
        if ctx.request.path == storage::POLICY_PATH {
            return Self::bucket(ctx).await;
        }
        match (ctx.query("kind"), ctx.query("name")) {
            ("policy", "") => Ok(Self::new_policy()),
            ("policy", _) => Self::managed(&Entity::get(ctx, Kind::Policy).await?).await,
            ("trust", "") => Ok(Self::new_role(ctx)),
            ("trust", _) => Self::trust(&Entity::get(ctx, Kind::Role).await?),
            (kind_name, _) => {
                let kind = Kind::parse(kind_name)
                    .ok_or_else(|| ConsoleError::invalid("The URL does not specify a policy."))?;
                Self::inline(&Entity::get(ctx, kind).await?).await
            }
        }
    }

    fn new_policy() -> Self {
        Self {
            heading: "Create policy".to_owned(),
            back_url: Kind::Policy.list_path().to_owned(),
            text: EXAMPLE.to_owned(),
            operation: "CreatePolicy".to_owned(),
            text_field: "PolicyDocument",
            name_field: Some("PolicyName"),
            ..Self::default()
        }
    }

    fn new_role(ctx: &PageContext<'_>) -> Self {
        let root = ctx.arn("root");
        let statement = format!(
            r#"{{"Effect":"Allow","Principal":{{"AWS":"{root}"}},"Action":"sts:AssumeRole"}}"#
        );
        Self {
            heading: "Create role".to_owned(),
            back_url: Kind::Role.list_path().to_owned(),
            text: format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#),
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
            back_url: kind.page_url(reference),
            operation: operation.to_owned(),
            arn: Some(entity.arn().to_owned()),
            hidden_fields: vec![(kind.parameter(), reference.to_owned())],
            name_field: None,
            ..Self::new_policy()
        }
    }

    async fn managed(entity: &Entity<'_>) -> Result<Self, ConsoleError> {
        let mut target = Self::for_entity(entity, "CreatePolicyVersion");
        target.text =
            policy::document(entity.ctx, entity.arn(), entity.details().get("DefaultVersionId"))
                .await?;
        target.source = Arn::parse(entity.arn()).ok().map(PolicySource::Managed);
        target.hidden_fields.push(("SetAsDefault", "true".to_owned()));
        Ok(target)
    }

    fn trust(role: &Entity<'_>) -> Result<Self, ConsoleError> {
        Ok(Self {
            heading: format!("Trust policy for {}", role.name()),
            text: role.details().document("AssumeRolePolicyDocument")?,
            source: Some(PolicySource::Trust(role.name().into())),
            ..Self::for_entity(role, "UpdateAssumeRolePolicy")
        })
    }

    async fn inline(entity: &Entity<'_>) -> Result<Self, ConsoleError> {
        let (ctx, kind, owner) = (entity.ctx, entity.kind, entity.name());
        let mut target = Self::for_entity(entity, &kind.operation("Put*Policy"));
        let mut name = ctx.query("inline");
        if name.is_empty() {
            // Reusing a name replaces that policy, and the comparison must reflect this.
            name = ctx.posted("PolicyName");
            target.heading = format!("Create inline policy for {owner}");
            target.name_field = Some("PolicyName");
            if ctx.request.form.has("Action") {
                target.existing_name = match entity.list("List*Policies").await {
                    Ok(listed) => {
                        let mut names = listed.list("PolicyNames").iter().map(|old| &old.text);
                        names.find(|old| old.eq_ignore_ascii_case(name)).cloned()
                    }
                    Err(error) => {
                        target.list_error = Some(error.message);
                        Some(name.to_owned())
                    }
                };
            }
        } else {
            let input = [(kind.parameter(), owner), ("PolicyName", name)];
            let response = ctx.iam(&kind.operation("Get*Policy"), &input).await?;
            target.heading = format!("Inline policy {name} of {owner}");
            target.text = response.document("PolicyDocument")?;
            target.hidden_fields.push(("PolicyName", name.to_owned()));
        }
        let (owner, name) = (owner.into(), name.into());
        target.source = Some(match kind {
            Kind::Group => PolicySource::GroupInline { group: owner, name },
            Kind::Role => PolicySource::RoleInline { role: owner, name },
            _ => PolicySource::UserInline { user: owner, name },
        });
        Ok(target)
    }

    async fn bucket(ctx: &PageContext<'_>) -> Result<Self, ConsoleError> {
        let (name, saved) = (ctx.query("name"), storage::get_policy(ctx).await?);
        let (heading, text) = if !saved.policy.is_empty() {
            (format!("Bucket policy for {name}"), saved.policy)
        } else if saved.can_put_policy {
            let arn = format!("arn:{}:s3:::{name}", ctx.viewer.partition);
            let user = ctx.arn("user/example");
            let example = format!(
                r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow",
                "Principal":{{"AWS":"{user}"}},"Action":["s3:ListBucket","s3:GetObject"],
                "Resource":["{arn}","{arn}/*"]}}]}}"#
            );
            (format!("Create bucket policy for {name}"), code::indent_json(&example))
        } else {
            return Err(ConsoleError::new("NoSuchEntity", format!("{name} has no bucket policy.")));
        };
        Ok(Self {
            heading,
            back_url: storage::PATH.to_owned(),
            text,
            source: Some(PolicySource::Resource(name.into())),
            operation: "PutBucketPolicy".to_owned(),
            text_field: "PolicyDocument",
            can_save_bucket: Some(saved.can_put_policy),
            ..Self::default()
        })
    }

    pub(super) fn kind(&self) -> PolicyKind {
        match self.source {
            Some(PolicySource::Trust(_)) => PolicyKind::Trust,
            Some(PolicySource::Resource(_)) => PolicyKind::Resource,
            _ => PolicyKind::Identity,
        }
    }

    /// Returns the action that saving requires.
    pub(super) fn action(&self) -> String {
        let service = if self.kind() == PolicyKind::Resource { "s3" } else { "iam" };
        format!("{service}:{}", self.operation)
    }

    pub(super) fn can_save(&self, ctx: &PageContext<'_>) -> bool {
        self.can_save_bucket.unwrap_or_else(|| !ctx.is_denied(&self.action(), self.arn.as_deref()))
    }

    pub(super) fn command(&self) -> Command {
        if let Some(PolicySource::Resource(bucket)) = &self.source {
            let command = Command::new("aws s3api put-bucket-policy").value("--bucket ", bucket);
            return command.literal("--policy file://policy.json");
        }
        let mut command = Command::iam(&self.operation);
        for (name, value) in &self.hidden_fields {
            command = if *name == "SetAsDefault" {
                command.literal("--set-as-default")
            } else {
                command.value(&option(name), value)
            };
        }
        if let Some(name) = self.name_field {
            command = command.field(&option(name), name, "");
        }
        command.literal(&format!("{}file://policy.json", option(self.text_field)))
    }
}

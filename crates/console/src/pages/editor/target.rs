//! The policy that the editor works on, and the operation that saves it.

use tidegate_policy::{Arn, PolicyKind, PolicySource};

use crate::{
    command::{Command, option},
    kind::Kind,
    node::Refusal,
    pages::{entity::Entity, policy},
    visit::Visit,
};

/// The text that a new policy begins with.
const EXAMPLE: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::example-bucket/*"}]}"#;

pub(super) struct Target {
    pub(super) heading: String,
    /// The page that the editor was opened from.
    pub(super) back: String,
    /// The saved text, or the example for a new one.
    pub(super) text: String,
    /// `None`: a new managed policy, which nobody has.
    pub(super) source: Option<PolicySource>,
    pub(super) operation: String,
    /// The resource of the operation, if it exists already.
    pub(super) arn: Option<String>,
    pub(super) fixed: Vec<(&'static str, String)>,
    pub(super) text_field: &'static str,
    /// The parameter for the name of something new.
    pub(super) name_field: Option<&'static str>,
    /// The name of the inline policy that a new one would replace.
    pub(super) taken: Option<String>,
}

impl Target {
    pub(super) async fn read(visit: &Visit<'_>) -> Result<Self, Refusal> {
        match (visit.query("kind"), visit.query("name")) {
            ("policy", "") => Ok(Self::new_policy()),
            ("policy", _) => Self::managed(&Entity::get(visit, Kind::Policy).await?).await,
            ("trust", "") => Ok(Self::new_role(visit)),
            ("trust", _) => Ok(Self::trust(&Entity::get(visit, Kind::Role).await?)),
            (word, _) => {
                let kind = Kind::named(word)
                    .ok_or_else(|| Refusal::invalid("The address names no policy."))?;
                Self::inline(&Entity::get(visit, kind).await?).await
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
            taken: None,
        }
    }

    fn new_role(visit: &Visit<'_>) -> Self {
        let root = visit.arn("root");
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

    /// The parts that all policies of an existing entity share.
    fn of(entity: &Entity<'_>, operation: &str) -> Self {
        let (kind, reference) = (entity.kind, entity.reference());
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

    async fn managed(entity: &Entity<'_>) -> Result<Self, Refusal> {
        let mut target = Self::of(entity, "CreatePolicyVersion");
        target.text =
            policy::document(entity.visit, entity.arn(), entity.facts().get("DefaultVersionId"))
                .await?;
        target.source = Arn::parse(entity.arn()).ok().map(PolicySource::Managed);
        target.fixed.push(("SetAsDefault", "true".to_owned()));
        Ok(target)
    }

    fn trust(role: &Entity<'_>) -> Self {
        Self {
            heading: format!("Who may use {}", role.name()),
            text: role.facts().document("AssumeRolePolicyDocument"),
            source: Some(PolicySource::Trust(role.name().into())),
            ..Self::of(role, "UpdateAssumeRolePolicy")
        }
    }

    async fn inline(entity: &Entity<'_>) -> Result<Self, Refusal> {
        let (visit, kind, holder) = (entity.visit, entity.kind, entity.name());
        let mut target = Self::of(entity, &format!("Put{}Policy", kind.title()));
        let mut name = visit.query("inline");
        if name.is_empty() {
            // A name that is taken replaces that policy, and the comparison must show it.
            name = visit.posted("PolicyName");
            target.heading = format!("A new policy of {holder}");
            target.name_field = Some("PolicyName");
            if visit.request.form.has("Action") {
                let listed = entity.list("List*Policies").await.unwrap_or_default();
                let mut names = listed.list("PolicyNames").iter().map(|old| &old.text);
                target.taken = names.find(|old| old.eq_ignore_ascii_case(name)).cloned();
            }
        } else {
            let answer = visit
                .iam(
                    &format!("Get{}Policy", kind.title()),
                    &[(kind.parameter(), holder), ("PolicyName", name)],
                )
                .await?;
            target.heading = format!("{name}, a policy of {holder}");
            target.text = answer.document("PolicyDocument");
            target.fixed.push(("PolicyName", name.to_owned()));
        }
        let (holder, name) = (holder.into(), name.into());
        target.source = Some(match kind {
            Kind::Group => PolicySource::GroupInline { group: holder, name },
            Kind::Role => PolicySource::RoleInline { role: holder, name },
            _ => PolicySource::UserInline { user: holder, name },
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

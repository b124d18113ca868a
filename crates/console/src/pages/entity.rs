//! The user, group and role pages, and the sections that they share.

use tidegate_model::node_local::last_access_key;
use tidegate_policy::catalog;

use super::{credentials, quarantine, user_security};
use crate::{
    audit_log, code,
    form::{Field, Form, Input},
    frame::{DetailPage, Page},
    html::Html,
    kind::Kind,
    node::ConsoleError,
    request::link,
    section::{Link, Row, Section},
    visit::PageContext,
    words::{self, short},
    xml::Xml,
};

/// The entity shown on a page.
pub(crate) struct Entity<'a> {
    pub(crate) visit: &'a PageContext<'a>,
    pub(crate) kind: Kind,
    /// The response of `GetUser`, `GetGroup`, `GetRole` or `GetPolicy`.
    answer: Xml,
}

pub(crate) async fn user(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let user = Entity::get(ctx, Kind::User).await?;
    let sections = vec![
        user.policies().await,
        user.groups().await,
        credentials::keys(ctx, user.name(), user.arn()).await,
        credentials::password(ctx, user.name(), user.arn()).await,
        user_security::mfa_devices(ctx, user.name(), user.arn()).await,
        user_security::sessions(ctx, Kind::User, user.name(), user.arn()).await,
        user.last_use().await,
    ];
    Ok(user.page(sections).await)
}

pub(crate) async fn group(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let group = Entity::get(ctx, Kind::Group).await?;
    let sections = vec![group.policies().await, group.members()];
    Ok(group.page(sections).await)
}

pub(crate) async fn role(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let role = Entity::get(ctx, Kind::Role).await?;
    let sections = vec![
        role.trust(),
        role.policies().await,
        user_security::sessions(ctx, Kind::Role, role.name(), role.arn()).await,
        role.last_use().await,
        role.recent_sessions().await,
    ];
    Ok(role.page(sections).await)
}

impl<'a> Entity<'a> {
    /// Loads the entity named in the query string.
    pub(crate) async fn get(ctx: &'a PageContext<'a>, kind: Kind) -> Result<Self, ConsoleError> {
        if ctx.query("name").is_empty() {
            return Err(ConsoleError::invalid(format!("The address names no {}.", kind.word())));
        }
        let marker = if kind == Kind::Group { ctx.query("after") } else { "" };
        let input = [(kind.parameter(), ctx.query("name")), ("Marker", marker)];
        Ok(Self {
            visit: ctx,
            kind,
            answer: ctx.iam(&format!("Get{}", kind.title()), &input).await?,
        })
    }

    pub(crate) fn details(&self) -> &Xml {
        self.answer.child(self.kind.title())
    }

    pub(crate) fn arn(&self) -> &str {
        self.details().get("Arn")
    }

    pub(crate) fn name(&self) -> &str {
        short(self.arn())
    }

    /// Returns the name or ARN that identifies the entity in requests.
    pub(crate) fn identifier(&self) -> &str {
        if self.kind == Kind::Policy { self.arn() } else { self.name() }
    }

    /// Creates a form that acts on this entity. A `*` in `operation` is replaced by the entity
    /// kind.
    pub(crate) fn form(&self, operation: &str, label: &str) -> Form {
        Form::iam(&operation.replace('*', self.kind.title()), label)
            .on(self.arn())
            .with(self.kind.parameter(), self.identifier())
    }

    /// Calls a list operation whose results quotas limit to one page.
    pub(crate) async fn list(&self, operation: &str) -> Result<Xml, ConsoleError> {
        let input = [(self.kind.parameter(), self.identifier()), ("MaxItems", "1000")];
        self.visit
            .iam_if_permitted(&operation.replace('*', self.kind.title()), self.arn(), &input)
            .await
    }

    /// Builds the page from `sections` plus the sections common to all entities.
    pub(crate) async fn page(&self, mut sections: Vec<Html>) -> Page {
        let (ctx, name, arn, details) = (self.visit, self.name(), self.arn(), self.details());
        let mut timeline = Section::new("Timeline");
        timeline.body = audit_log::timeline(ctx, arn, &audit_log::changes(ctx, arn).await);
        sections.push(timeline.into_html());
        if !self.is_aws_managed() {
            sections.extend((self.kind != Kind::Group).then(|| self.tags()));
            sections.push(self.settings());
        }
        let lead = format!(
            "A {}{}, made {}. {}",
            self.kind.word(),
            if self.is_aws_managed() { " of AWS" } else { "" },
            ctx.ago(details.time("CreateDate")),
            details.get("Description")
        );
        let mut page =
            DetailPage { heading: name.to_owned(), lead, sections, ..DetailPage::default() };
        if matches!(self.kind, Kind::User | Kind::Role) {
            let panel = quarantine::QuarantinePanel::load(self).await;
            let mut quarantine_label = format!("Stop {name} now");
            if panel.is_quarantined() {
                "See or lift the quarantine".clone_into(&mut quarantine_label);
                page.heading = format!("{name} is quarantined");
            }
            page.aside = Html::render(&panel);
            page.links = vec![
                (
                    link("/why", &[("who", &format!("{}/{name}", self.kind.word()))]),
                    "Why is something allowed or refused?".to_owned(),
                ),
                (
                    link("/audit", &[("who", arn), ("show", "all")]),
                    format!("What has {name} done?"),
                ),
                ("#quarantine".to_owned(), quarantine_label),
            ];
        }
        page.into()
    }

    pub(crate) fn is_aws_managed(&self) -> bool {
        self.arn().split(':').nth(4) == Some("aws")
    }

    async fn policies(&self) -> Html {
        let (ctx, name) = (self.visit, self.name());
        let mut section = Section::new("Policies");
        let warning = "Its allows and its denies both end.";
        for policy in
            section.or_note(self.list("ListAttached*Policies").await).list("AttachedPolicies")
        {
            let (arn, policy) = (policy.get("PolicyArn"), policy.get("PolicyName"));
            let detach = self
                .form("Detach*Policy", "Detach")
                .with("PolicyArn", arn)
                .dialog(format!("Detach {policy} from {name}?"), warning);
            section.rows.push(
                Row::new(policy, "Attached")
                    .linked(Kind::Policy.page(arn))
                    .action(detach.into_html(ctx)),
            );
        }
        let editor = |inline: &str| {
            link("/edit", &[("kind", self.kind.word()), ("name", name), ("inline", inline)])
        };
        for policy in section.or_note(self.list("List*Policies").await).list("PolicyNames") {
            let policy = &policy.text;
            let delete = self
                .form("Delete*Policy", "Delete")
                .with("PolicyName", policy)
                .dialog(format!("Delete {policy}?"), warning);
            section.rows.push(
                Row::new(policy, "Inline").linked(editor(policy)).action(delete.into_html(ctx)),
            );
        }
        let attach = self
            .form("Attach*Policy", "Attach a policy")
            .dialog(format!("Attach a policy to {name}"), "Type a part of its name, and pick it.")
            .field(Field::new("PolicyArn", "Policy", Input::Suggested("policy")));
        let put = format!("iam:Put{}Policy", self.kind.title());
        section.actions = vec![
            attach.into_html(ctx),
            Link::new("Write an inline policy", editor(""))
                .requiring(ctx, &put, Some(self.arn()))
                .into_html(),
        ];
        if self.kind != Kind::Group {
            self.add_boundary(&mut section);
        }
        section.into_html_or("No policy of its own.")
    }

    fn add_boundary(&self, section: &mut Section) {
        let arn = self.details().child("PermissionsBoundary").get("PermissionsBoundaryArn");
        if !arn.is_empty() {
            let remove = self
                .form("Delete*PermissionsBoundary", "Remove")
                .dialog("Remove the boundary?", "The other policies then count in full.");
            section.rows.push(
                Row::new(short(arn), "Boundary: never more than this")
                    .linked(Kind::Policy.page(arn))
                    .action(remove.into_html(self.visit)),
            );
        }
        let set = self
            .form("Put*PermissionsBoundary", "Set a boundary")
            .dialog(
                format!("Set the boundary of {}", self.name()),
                "No other policy can allow more than this one does.",
            )
            .field(Field::new("PermissionsBoundary", "Policy", Input::Suggested("policy")));
        section.actions.push(set.into_html(self.visit));
    }

    fn remove_from_group_form(&self, user: &str, group: &Xml) -> Html {
        let name = group.get("GroupName");
        Form::iam("RemoveUserFromGroup", "Take out")
            .on(group.get("Arn"))
            .with("GroupName", name)
            .with("UserName", user)
            .dialog(
                format!("Take {user} out of {name}?"),
                "The group’s policies no longer count for this user.",
            )
            .into_html(self.visit)
    }

    async fn groups(&self) -> Html {
        let mut section = Section::new("Groups");
        for group in section.or_note(self.list("ListGroupsForUser").await).list("Groups") {
            let name = group.get("GroupName");
            section.rows.push(
                Row::new(name, "Its policies count, too")
                    .linked(Kind::Group.page(name))
                    .action(self.remove_from_group_form(self.name(), group)),
            );
        }
        let add = Form::iam("AddUserToGroup", "Add to a group")
            .with("UserName", self.name())
            .dialog(
                format!("Add {} to a group", self.name()),
                "The group’s policies then count for this user.",
            )
            .field(Field::new("GroupName", "Group", Input::Suggested("group")));
        section.actions.push(add.into_html(self.visit));
        section.into_html_or("In no group.")
    }

    fn members(&self) -> Html {
        let mut section = Section::new("Members");
        for user in self.answer.list("Users") {
            let name = user.get("UserName");
            section.rows.push(
                Row::new(name, "")
                    .linked(Kind::User.page(name))
                    .action(self.remove_from_group_form(name, self.details())),
            );
        }
        let add = self
            .form("AddUserToGroup", "Add a user")
            .dialog(
                format!("Add a user to {}", self.name()),
                "The group’s policies then count for this user.",
            )
            .field(Field::new("UserName", "User", Input::Suggested("user")));
        section.actions = vec![add.into_html(self.visit), self.next_page_link(&self.answer)];
        section.into_html_or("No member.")
    }

    /// Returns a link to the next page of a list, if there is one.
    pub(crate) fn next_page_link(&self, list: &Xml) -> Html {
        match list.get("Marker") {
            "" => Html::default(),
            marker => Link::new("Show the next ones", self.visit.request.with("after", marker))
                .into_html(),
        }
    }

    fn trust(&self) -> Html {
        let mut section = Section::new("Who may use it");
        section.body = code::listing(
            &code::indent_if_minified(&self.details().document("AssumeRolePolicyDocument")),
            |_| false,
        );
        let edit = Link::new(
            "Edit the trust policy",
            link("/edit", &[("kind", "trust"), ("name", self.name())]),
        );
        section.actions.push(
            edit.requiring(self.visit, "iam:UpdateAssumeRolePolicy", Some(self.arn())).into_html(),
        );
        section.into_html()
    }

    async fn last_use(&self) -> Html {
        let mut section = Section::new("Last use");
        section.rows = section.or_note(self.used_services().await);
        section.into_html_or("No use is known. Nodes report uses with a delay.")
    }

    /// Returns service last accessed data without generating a stored report on every page view.
    async fn used_services(&self) -> Result<Vec<Row>, ConsoleError> {
        let (ctx, generate) = (self.visit, "iam:GenerateServiceLastAccessedDetails");
        if !ctx.may(generate, self.arn()) {
            return Err(ConsoleError::missing_permission(generate));
        }
        ctx.require("iam:GetServiceLastAccessedDetails", "*")?;
        let snapshot = ctx.node.snapshot("GetServiceLastAccessedDetails", None).await?;
        let id = self.details().get(&format!("{}Id", self.kind.title()));
        let used = |service: &catalog::Service| {
            let time = snapshot.last_used(&last_access_key(id, service.prefix, None))?;
            Some(
                Row::new(service.prefix, ctx.ago(Some(time)))
                    .warning_if(words::is_old(time, ctx.viewer.now), "Idle."),
            )
        };
        Ok(catalog::services().iter().filter_map(used).collect())
    }

    /// Lists a role's recent sessions. Sessions are not stored, so they come from the audit log.
    async fn recent_sessions(&self) -> Html {
        let mut section = Section::new("Assumed lately");
        let search = audit_log::lookup_request(
            &[("EventSource", "sts.amazonaws.com"), ("ResourceName", self.arn())],
            8,
        );
        for event in section.or_note(audit_log::search(self.visit, search).await).events {
            let text = format!("{}, from {}", event.ago(self.visit), event.get("/sourceIPAddress"));
            section.rows.push(
                Row::new(event.who(), text)
                    .linked(event.page())
                    .warning_if(!event.error().is_empty(), "Refused."),
            );
        }
        section.actions.push(quarantine::revoke_sessions_form(self));
        section.into_html_or("The trail shows nobody who has assumed it.")
    }

    fn tags(&self) -> Html {
        let mut section = Section::new("Tags");
        let warning = "Policies with conditions on this tag may then decide otherwise.";
        for tag in self.details().list("Tags") {
            let key = tag.get("Key");
            let remove = self
                .form("Untag*", "Remove")
                .with("TagKeys.member.1", key)
                .dialog(format!("Remove the tag {key}?"), warning);
            section.rows.push(Row::new(key, tag.get("Value")).action(remove.into_html(self.visit)));
        }
        let set = self
            .form("Tag*", "Set a tag")
            .dialog(format!("Set a tag on {}", self.name()), warning)
            .field(Field::text("Tags.member.1.Key", "Key"))
            .field(Field::text("Tags.member.1.Value", "Value").optional());
        section.actions.push(set.into_html(self.visit));
        section.into_html_or("No tag.")
    }

    fn settings(&self) -> Html {
        let (name, details) = (self.name(), self.details());
        let mut section = Section::new(&format!("This {}", self.kind.word()));
        section.notes.push(self.arn().to_owned());
        let rename = |field| {
            self.form("Update*", "Rename")
                .dialog(
                    format!("Rename {name}"),
                    "Its ARN changes. Check the policies that name the old one.",
                )
                .field(Field::text(field, "New name").value(name))
        };
        let change = match self.kind {
            Kind::User => Some(rename("NewUserName")),
            Kind::Group => Some(rename("NewGroupName")),
            Kind::Role => Some(
                self.form("Update*", "Change")
                    .dialog(format!("Change {name}"), "Running sessions keep their length.")
                    .field(
                        Field::text("Description", "Description")
                            .value(details.get("Description"))
                            .optional(),
                    )
                    .field(
                        Field::text("MaxSessionDuration", "Longest session, in seconds")
                            .value(details.get("MaxSessionDuration")),
                    ),
            ),
            Kind::Policy => None,
        };
        let delete = self.form("Delete*", &format!("Delete the {}", self.kind.word())).dialog(
            format!("Delete {name}?"),
            "This can’t be undone. IAM refuses while anything is attached to it or belongs to it.",
        );
        section.actions =
            change.into_iter().chain([delete]).map(|form| form.into_html(self.visit)).collect();
        section.into_html()
    }
}

//! The user, group and role pages, and the sections that they share.

use tidegate_model::node_local::last_access_key;
use tidegate_policy::{PolicyKind, catalog, iam_arn};

use super::{
    create::usage, credentials, inherited, instance_profiles, listing::Manager, quarantine,
    switch_link, user_security, user_status,
};
use crate::{
    access, audit_log,
    context::PageContext,
    form::{Field, Form, Input},
    html::Html,
    humanize::{self, short_name},
    kind::Kind,
    layout::{DetailPage, Page},
    node::ConsoleError,
    policy_view,
    request::link,
    section::{Link, Row, Section, next_page_link},
    xml::Xml,
};

/// The entity shown on a page.
pub(crate) struct Entity<'a> {
    pub(crate) ctx: &'a PageContext<'a>,
    pub(crate) kind: Kind,
    /// The response of `GetUser`, `GetGroup`, `GetRole` or `GetPolicy`.
    response: Xml,
}

pub(crate) async fn user(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let user = Entity::get(ctx, Kind::User).await?;
    let groups = user.list("ListGroupsForUser").await;
    let mut policies = user.policy_section().await;
    inherited::add_rows(ctx, &groups, &mut policies).await;
    let sections = vec![
        user_status::section(ctx, user.name(), user.arn()).await,
        policies.into_html_or("No attached, inline or inherited policies."),
        user.groups(groups),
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
        switch_link::section(ctx, role.arn()),
        role.policies().await,
        instance_profiles::of_role(ctx, role.name(), role.arn()).await,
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
            return Err(ConsoleError::invalid(format!(
                "The URL does not specify a {}.",
                kind.as_str()
            )));
        }
        let marker = if kind == Kind::Group { ctx.query("after") } else { "" };
        let input = [(kind.parameter(), ctx.query("name")), ("Marker", marker)];
        Ok(Self { ctx, kind, response: ctx.iam(&kind.operation("Get*"), &input).await? })
    }

    pub(crate) fn details(&self) -> &Xml {
        self.response.child(self.kind.title())
    }

    pub(crate) fn arn(&self) -> &str {
        self.details().get("Arn")
    }

    pub(crate) fn name(&self) -> &str {
        short_name(self.arn())
    }

    /// Returns the name or ARN that identifies the entity in requests.
    pub(crate) fn identifier(&self) -> &str {
        if self.kind == Kind::Policy { self.arn() } else { self.name() }
    }

    /// Creates a form that acts on this entity. A `*` in `operation` is replaced by the entity
    /// kind.
    pub(crate) fn form(&self, operation: &str, label: &str) -> Form {
        Form::iam(&self.kind.operation(operation), label)
            .resource(self.arn())
            .hidden(self.kind.parameter(), self.identifier())
    }

    /// Calls a list operation whose results quotas limit to one page.
    pub(crate) async fn list(&self, operation: &str) -> Result<Xml, ConsoleError> {
        let input = [(self.kind.parameter(), self.identifier()), ("MaxItems", "1000")];
        self.ctx.iam_if_permitted(&self.kind.operation(operation), self.arn(), &input).await
    }

    /// Builds the page from `sections` plus the sections common to all entities.
    pub(crate) async fn page(&self, mut sections: Vec<Html>) -> Page {
        let (ctx, name, arn, details) = (self.ctx, self.name(), self.arn(), self.details());
        let mut timeline = Section::new("Timeline");
        timeline.body = audit_log::timeline(ctx, arn, &audit_log::changes(ctx, arn).await);
        sections.push(timeline.into_html());
        if !self.is_aws_managed() {
            sections.extend((self.kind != Kind::Group).then(|| self.tags()));
            sections.push(self.settings());
        }
        let lead = format!(
            "IAM {}{}, created {}. {}",
            self.kind.as_str(),
            match Manager::of_built_in(name) {
                _ if !self.is_aws_managed() => "",
                Manager::Tidegate => " managed by Tidegate",
                _ => " managed by AWS",
            },
            ctx.ago(details.time("CreateDate")),
            details.get("Description")
        );
        let mut page = DetailPage::new(name, lead, sections);
        if matches!(self.kind, Kind::User | Kind::Role) {
            let panel = quarantine::QuarantinePanel::load(self).await;
            let mut quarantine_label = format!("Quarantine {name}");
            if panel.is_quarantined() {
                "View or lift the quarantine".clone_into(&mut quarantine_label);
                page.heading = format!("{name} is quarantined");
            }
            page.aside = Html::render(&panel);
            page.links = vec![
                (
                    link("/simulator", &[("principal", &format!("{}/{name}", self.kind.as_str()))]),
                    "Simulate a request".to_owned(),
                ),
                (
                    link("/audit", &[("principal", arn), ("show", "all")]),
                    "View activity".to_owned(),
                ),
            ];
            if panel.is_quarantined() || ctx.may("tidegate:Quarantine", arn) {
                page.links.push(("#quarantine".to_owned(), quarantine_label));
            }
            if self.kind == Kind::Role {
                page.links.insert(0, (usage::page_url(name), "How to use this role".to_owned()));
                let url = link("/who-can", &[("resource", arn)]);
                page.links.insert(1, (url, "Who can assume it?".to_owned()));
            }
            page.links.retain(|(url, _)| access::can_open(ctx, url));
        }
        page.into()
    }

    pub(crate) fn is_aws_managed(&self) -> bool {
        iam_arn::is_aws_managed(self.arn())
    }

    async fn policies(&self) -> Html {
        self.policy_section().await.into_html_or("No attached or inline policies.")
    }

    async fn policy_section(&self) -> Section {
        let (ctx, name) = (self.ctx, self.name());
        let mut section = Section::new("Policies");
        let warning = "Both its Allow and Deny statements will stop applying.";
        for policy in
            section.or_note(self.list("ListAttached*Policies").await).list("AttachedPolicies")
        {
            let (arn, policy) = (policy.get("PolicyArn"), policy.get("PolicyName"));
            let detach = self
                .form("Detach*Policy", "Detach")
                .hidden("PolicyArn", arn)
                .dialog(format!("Detach {policy} from {name}?"), warning);
            section.rows.push(
                Row::new(policy, "Attached")
                    .linked_if_open(self.ctx, Kind::Policy.page_url(arn))
                    .action(detach.into_html(ctx)),
            );
        }
        let editor = |inline: &str| self.kind.inline_policy_url(name, inline);
        for policy in section.or_note(self.list("List*Policies").await).list("PolicyNames") {
            let policy = &policy.text;
            let delete = self
                .form("Delete*Policy", "Delete")
                .hidden("PolicyName", policy)
                .dialog(format!("Delete {policy}?"), warning);
            section.rows.push(
                Row::new(policy, "Inline")
                    .linked_if_open(self.ctx, editor(policy))
                    .action(delete.into_html(ctx)),
            );
        }
        let attach = self
            .form("Attach*Policy", "Attach policy")
            .dialog(
                format!("Attach a policy to {name}"),
                "Start typing a name, then select the policy.",
            )
            .field(Field::new("PolicyArn", "Policy", Input::Autocomplete("policy")));
        let put = self.kind.operation("iam:Put*Policy");
        section.actions = vec![
            attach.into_html(ctx),
            Link::new("Create inline policy", editor(""))
                .requiring(ctx, &put, Some(self.arn()))
                .into_html(),
        ];
        if self.kind != Kind::Group {
            self.add_boundary(&mut section);
        }
        section
    }

    fn add_boundary(&self, section: &mut Section) {
        let arn = self.details().child("PermissionsBoundary").get("PermissionsBoundaryArn");
        if !arn.is_empty() {
            let remove = self.form("Delete*PermissionsBoundary", "Remove").dialog(
                "Remove the permissions boundary?",
                "The other policies will apply without this limit.",
            );
            section.rows.push(
                Row::new(short_name(arn), "Permissions boundary")
                    .linked_if_open(self.ctx, Kind::Policy.page_url(arn))
                    .action(remove.into_html(self.ctx)),
            );
        }
        let set = self
            .form("Put*PermissionsBoundary", "Set permissions boundary")
            .dialog(
                format!("Set the permissions boundary for {}", self.name()),
                "The boundary sets the maximum permissions that other policies can grant.",
            )
            .field(Field::new("PermissionsBoundary", "Policy", Input::Autocomplete("policy")));
        section.actions.push(set.into_html(self.ctx));
    }

    fn remove_from_group_form(&self, user: &str, group: &Xml) -> Html {
        let name = group.get("GroupName");
        Form::iam("RemoveUserFromGroup", "Remove")
            .resource(group.get("Arn"))
            .hidden("GroupName", name)
            .hidden("UserName", user)
            .dialog(
                format!("Remove {user} from {name}?"),
                "The group’s policies will no longer apply to this user.",
            )
            .into_html(self.ctx)
    }

    fn groups(&self, listed: Result<Xml, ConsoleError>) -> Html {
        let mut section = Section::new("Groups");
        for group in section.or_note(listed).list("Groups") {
            let name = group.get("GroupName");
            section.rows.push(
                Row::new(name, "The group’s policies apply")
                    .linked_if_open(self.ctx, Kind::Group.page_url(name))
                    .action(self.remove_from_group_form(self.name(), group)),
            );
        }
        let add = Form::iam("AddUserToGroup", "Add to group")
            .hidden("UserName", self.name())
            .dialog(
                format!("Add {} to a group", self.name()),
                "The group’s policies will apply to this user.",
            )
            .field(Field::new("GroupName", "Group", Input::Autocomplete("group")));
        section.actions.push(add.into_html(self.ctx));
        section.into_html_or("Not a member of any group.")
    }

    fn members(&self) -> Html {
        let mut section = Section::new("Members");
        for user in self.response.list("Users") {
            let name = user.get("UserName");
            section.rows.push(
                Row::new(name, "")
                    .linked_if_open(self.ctx, Kind::User.page_url(name))
                    .action(self.remove_from_group_form(name, self.details())),
            );
        }
        let add = self
            .form("AddUserToGroup", "Add user")
            .dialog(
                format!("Add a user to {}", self.name()),
                "The group’s policies will apply to this user.",
            )
            .field(Field::new("UserName", "User", Input::Autocomplete("user")));
        section.actions.push(add.into_html(self.ctx));
        section.actions.extend(next_page_link(self.ctx, "after", self.response.get("Marker")));
        section.into_html_or("No members.")
    }

    fn trust(&self) -> Html {
        let mut section = Section::new("Trust policy");
        let policy = section.or_note(self.details().document("AssumeRolePolicyDocument"));
        section.body = policy_view::document(self.ctx, &policy, PolicyKind::Trust);
        let edit = Link::new(
            "Edit trust policy",
            link("/edit", &[("kind", "trust"), ("name", self.name())]),
        );
        section.actions.push(
            edit.requiring(self.ctx, "iam:UpdateAssumeRolePolicy", Some(self.arn())).into_html(),
        );
        section.into_html()
    }

    async fn last_use(&self) -> Html {
        let mut section = Section::new("Last accessed");
        section.rows = section.or_note(self.used_services().await);
        section.into_html_or(
            "No recorded activity. Only requests that Tidegate serves or authorizes are tracked, \
             and they can take a few minutes to appear.",
        )
    }

    /// Returns service last accessed data without generating a stored report on every page view.
    async fn used_services(&self) -> Result<Vec<Row>, ConsoleError> {
        let (ctx, generate) = (self.ctx, "iam:GenerateServiceLastAccessedDetails");
        if !ctx.is_allowed(generate, self.arn()) {
            return Err(ConsoleError::missing_permission(generate));
        }
        ctx.require("iam:GetServiceLastAccessedDetails", "*")?;
        let snapshot = ctx.node.snapshot("GetServiceLastAccessedDetails", None).await?;
        let id = self.details().get(&format!("{}Id", self.kind.title()));
        let used = |service: &catalog::Service| {
            let time = snapshot.last_used(&last_access_key(id, service.prefix, None))?;
            Some(
                Row::new(service.prefix, ctx.ago(Some(time)))
                    .warning_if(humanize::is_old(time, ctx.viewer.now), "No recent use recorded."),
            )
        };
        // This includes the services that are not in the catalog.
        let overall = match snapshot.last_used(id) {
            None => {
                let created = self.details().time("CreateDate").map_or(0, |time| time.0);
                let is_unknown = snapshot.is_use_unknown(id, created);
                is_unknown.then(|| "Unknown, because last-used data is incomplete.".to_owned())
            }
            time => Some(ctx.ago(time)),
        };
        let overall = overall.map(|text| Row::new("Any service", text));
        Ok(overall.into_iter().chain(catalog::services().iter().filter_map(used)).collect())
    }

    /// Lists a role's recent sessions. Sessions are not stored, so they come from the audit log.
    async fn recent_sessions(&self) -> Html {
        let mut section = Section::new("Recent sessions");
        let search = audit_log::lookup_request(
            &[("EventSource", "sts.amazonaws.com"), ("ResourceName", self.arn())],
            8,
        );
        let found = section.or_note(audit_log::search(self.ctx, search).await);
        for event in &found.events {
            let text = format!("{}, from {}", event.ago(self.ctx), event.get("/sourceIPAddress"));
            section.rows.push(
                Row::new(event.caller_name(), text)
                    .linked(event.page_url())
                    .error_if(event.has_failed(), "Failed."),
            );
        }
        section.actions.push(quarantine::revoke_sessions_form(self));
        section.into_html_or(&found.describe_empty("sessions"))
    }

    fn tags(&self) -> Html {
        let mut section = Section::new("Tags");
        let warning = "This can change the result of policies that have conditions on this tag.";
        for tag in self.details().list("Tags") {
            let key = tag.get("Key");
            let remove = self
                .form("Untag*", "Remove")
                .hidden("TagKeys.member.1", key)
                .dialog(format!("Remove tag {key}?"), warning);
            section.rows.push(Row::new(key, tag.get("Value")).action(remove.into_html(self.ctx)));
        }
        let set = self
            .form("Tag*", "Add tag")
            .dialog(format!("Add or update a tag on {}", self.name()), warning)
            .field(Field::text("Tags.member.1.Key", "Key"))
            .field(Field::text("Tags.member.1.Value", "Value").optional());
        section.actions.push(set.into_html(self.ctx));
        section.into_html_or("No tags.")
    }

    fn settings(&self) -> Html {
        let (name, details) = (self.name(), self.details());
        let mut section =
            Section::new(&format!("Manage {}", self.kind.as_str())).with_note(self.arn());
        let rename = |field| {
            self.form("Update*", "Rename")
                .dialog(
                    format!("Rename {name}"),
                    "This changes the ARN. Update any policies that refer to the old one.",
                )
                .field(Field::text(field, "New name").value(name))
        };
        let change = match self.kind {
            Kind::User => Some(rename("NewUserName")),
            Kind::Group => Some(rename("NewGroupName")),
            Kind::Role => Some(
                self.form("Update*", "Edit")
                    .dialog(format!("Edit {name}"), "Active sessions keep their current duration.")
                    .field(
                        Field::text("Description", "Description")
                            .value(details.get("Description"))
                            .optional(),
                    )
                    .field(
                        Field::text("MaxSessionDuration", "Maximum session duration (seconds)")
                            .value(details.get("MaxSessionDuration")),
                    ),
            ),
            Kind::Policy => None,
        };
        let action = if iam_arn::is_service_linked_role(self.arn()) {
            "iam:DeleteServiceLinkedRole".to_owned()
        } else {
            self.kind.operation("iam:Delete*")
        };
        let label = format!("Delete {}", self.kind.as_str());
        let delete = Link::new(&label, self.kind.deletion_url(self.identifier()));
        section.actions.extend(change.map(|form| form.into_html(self.ctx)));
        section.actions.push(delete.requiring(self.ctx, &action, Some(self.arn())).into_html());
        section.into_html()
    }
}

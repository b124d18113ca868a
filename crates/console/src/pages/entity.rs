//! The pages of a user, a group and a role, and the sections that they share.

use tidegate_model::region::access_cell;
use tidegate_policy::catalogue;

use super::{credentials, people, quarantine};
use crate::{
    code,
    form::{Field, Form, Input},
    frame::{Page, Sheet},
    html::Html,
    kind::Kind,
    node::Refusal,
    request::link,
    section::{Link, Row, Section},
    trail,
    visit::Visit,
    words::{self, short},
    xml::Xml,
};

/// The entity that a page is about.
pub(crate) struct Entity<'a> {
    pub(crate) visit: &'a Visit<'a>,
    pub(crate) kind: Kind,
    /// The answer of `GetUser` or its like.
    answer: Xml,
}

pub(crate) async fn user(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let user = Entity::get(visit, Kind::User).await?;
    let sections = vec![
        user.policies().await,
        user.groups().await,
        credentials::keys(visit, user.name(), user.arn()).await,
        credentials::password(visit, user.name(), user.arn()).await,
        people::factors(visit, user.name(), user.arn()).await,
        people::sessions(visit, Kind::User, user.name(), user.arn()).await,
        user.last_use().await,
    ];
    Ok(user.page(sections).await)
}

pub(crate) async fn group(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let group = Entity::get(visit, Kind::Group).await?;
    let sections = vec![group.policies().await, group.members()];
    Ok(group.page(sections).await)
}

pub(crate) async fn role(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let role = Entity::get(visit, Kind::Role).await?;
    let sections = vec![
        role.trust(),
        role.policies().await,
        people::sessions(visit, Kind::Role, role.name(), role.arn()).await,
        role.last_use().await,
        role.assumptions().await,
    ];
    Ok(role.page(sections).await)
}

impl<'a> Entity<'a> {
    /// Reads the entity that the query names.
    pub(crate) async fn get(visit: &'a Visit<'a>, kind: Kind) -> Result<Self, Refusal> {
        if visit.query("name").is_empty() {
            return Err(Refusal::invalid(format!("The address names no {}.", kind.word())));
        }
        let marker = if kind == Kind::Group { visit.query("after") } else { "" };
        let input = [(kind.parameter(), visit.query("name")), ("Marker", marker)];
        Ok(Self { visit, kind, answer: visit.iam(&format!("Get{}", kind.title()), &input).await? })
    }

    pub(crate) fn facts(&self) -> &Xml {
        self.answer.child(self.kind.title())
    }

    pub(crate) fn arn(&self) -> &str {
        self.facts().get("Arn")
    }

    pub(crate) fn name(&self) -> &str {
        short(self.arn())
    }

    /// The text by which operations name it.
    pub(crate) fn reference(&self) -> &str {
        if self.kind == Kind::Policy { self.arn() } else { self.name() }
    }

    /// A form about it. A `*` in the operation stands for its kind.
    pub(crate) fn form(&self, operation: &str, label: &str) -> Form {
        Form::iam(&operation.replace('*', self.kind.title()), label)
            .on(self.arn())
            .with(self.kind.parameter(), self.reference())
    }

    /// Reads a list about it that quotas keep within one page.
    pub(crate) async fn list(&self, operation: &str) -> Result<Xml, Refusal> {
        let input = [(self.kind.parameter(), self.reference()), ("MaxItems", "1000")];
        self.visit.read(&operation.replace('*', self.kind.title()), self.arn(), &input).await
    }

    /// Completes a page with the sections that every entity has.
    pub(crate) async fn page(&self, mut sections: Vec<Html>) -> Page {
        let (visit, name, arn, facts) = (self.visit, self.name(), self.arn(), self.facts());
        let mut timeline = Section::new("Timeline");
        timeline.body = trail::timeline(visit, arn, &trail::changes(visit, arn).await);
        sections.push(timeline.draw());
        if !self.is_of_aws() {
            sections.extend((self.kind != Kind::Group).then(|| self.tags()));
            sections.push(self.identity());
        }
        let lead = format!(
            "A {}{}, made {}. {}",
            self.kind.word(),
            if self.is_of_aws() { " of AWS" } else { "" },
            visit.ago(facts.time("CreateDate")),
            facts.get("Description")
        );
        let mut sheet = Sheet { heading: name.to_owned(), lead, sections, ..Sheet::default() };
        if matches!(self.kind, Kind::User | Kind::Role) {
            let panel = quarantine::Panel::of(self).await;
            let mut jump = format!("Stop {name} now");
            if panel.is_quarantined() {
                "See or lift the quarantine".clone_into(&mut jump);
                sheet.heading = format!("{name} is quarantined");
            }
            sheet.aside = Html::of(&panel);
            sheet.links = vec![
                (
                    link("/why", &[("who", &format!("{}/{name}", self.kind.word()))]),
                    "Why is something allowed or refused?".to_owned(),
                ),
                (
                    link("/audit", &[("who", arn), ("show", "all")]),
                    format!("What has {name} done?"),
                ),
                ("#quarantine".to_owned(), jump),
            ];
        }
        sheet.into()
    }

    pub(crate) fn is_of_aws(&self) -> bool {
        self.arn().split(':').nth(4) == Some("aws")
    }

    async fn policies(&self) -> Html {
        let (visit, name) = (self.visit, self.name());
        let mut section = Section::new("Policies");
        let effect = "Its allows and its denies both end.";
        for policy in
            section.noting(self.list("ListAttached*Policies").await).list("AttachedPolicies")
        {
            let (arn, policy) = (policy.get("PolicyArn"), policy.get("PolicyName"));
            let detach = self
                .form("Detach*Policy", "Detach")
                .with("PolicyArn", arn)
                .asking(format!("Detach {policy} from {name}?"), effect);
            section.rows.push(
                Row::new(policy, "Attached")
                    .linked(Kind::Policy.page(arn))
                    .action(detach.draw(visit)),
            );
        }
        let editor = |inline: &str| {
            link("/edit", &[("kind", self.kind.word()), ("name", name), ("inline", inline)])
        };
        for policy in section.noting(self.list("List*Policies").await).list("PolicyNames") {
            let policy = &policy.text;
            let delete = self
                .form("Delete*Policy", "Delete")
                .with("PolicyName", policy)
                .asking(format!("Delete {policy}?"), effect);
            section
                .rows
                .push(Row::new(policy, "Inline").linked(editor(policy)).action(delete.draw(visit)));
        }
        let attach = self
            .form("Attach*Policy", "Attach a policy")
            .asking(format!("Attach a policy to {name}"), "Type a part of its name, and pick it.")
            .field(Field::new("PolicyArn", "Policy", Input::Suggested("policy")));
        let put = format!("iam:Put{}Policy", self.kind.title());
        section.actions = vec![
            attach.draw(visit),
            Link::new("Write an inline policy", editor(""))
                .needing(visit, &put, Some(self.arn()))
                .draw(),
        ];
        if self.kind != Kind::Group {
            self.add_boundary(&mut section);
        }
        section.draw_or("No policy of its own.")
    }

    fn add_boundary(&self, section: &mut Section) {
        let arn = self.facts().child("PermissionsBoundary").get("PermissionsBoundaryArn");
        if !arn.is_empty() {
            let remove = self
                .form("Delete*PermissionsBoundary", "Remove")
                .asking("Remove the boundary?", "The other policies then count in full.");
            section.rows.push(
                Row::new(short(arn), "Boundary: never more than this")
                    .linked(Kind::Policy.page(arn))
                    .action(remove.draw(self.visit)),
            );
        }
        let set = self
            .form("Put*PermissionsBoundary", "Set a boundary")
            .asking(
                format!("Set the boundary of {}", self.name()),
                "No other policy can allow more than this one does.",
            )
            .field(Field::new("PermissionsBoundary", "Policy", Input::Suggested("policy")));
        section.actions.push(set.draw(self.visit));
    }

    fn leaving(&self, user: &str, group: &Xml) -> Html {
        let name = group.get("GroupName");
        Form::iam("RemoveUserFromGroup", "Take out")
            .on(group.get("Arn"))
            .with("GroupName", name)
            .with("UserName", user)
            .asking(
                format!("Take {user} out of {name}?"),
                "The group’s policies no longer count for this user.",
            )
            .draw(self.visit)
    }

    async fn groups(&self) -> Html {
        let mut section = Section::new("Groups");
        for group in section.noting(self.list("ListGroupsForUser").await).list("Groups") {
            let name = group.get("GroupName");
            section.rows.push(
                Row::new(name, "Its policies count, too")
                    .linked(Kind::Group.page(name))
                    .action(self.leaving(self.name(), group)),
            );
        }
        let add = Form::iam("AddUserToGroup", "Add to a group")
            .with("UserName", self.name())
            .asking(
                format!("Add {} to a group", self.name()),
                "The group’s policies then count for this user.",
            )
            .field(Field::new("GroupName", "Group", Input::Suggested("group")));
        section.actions.push(add.draw(self.visit));
        section.draw_or("In no group.")
    }

    fn members(&self) -> Html {
        let mut section = Section::new("Members");
        for user in self.answer.list("Users") {
            let name = user.get("UserName");
            section.rows.push(
                Row::new(name, "")
                    .linked(Kind::User.page(name))
                    .action(self.leaving(name, self.facts())),
            );
        }
        let add = self
            .form("AddUserToGroup", "Add a user")
            .asking(
                format!("Add a user to {}", self.name()),
                "The group’s policies then count for this user.",
            )
            .field(Field::new("UserName", "User", Input::Suggested("user")));
        section.actions = vec![add.draw(self.visit), self.more(&self.answer)];
        section.draw_or("No member.")
    }

    /// The link to the next page of a list, if it has one.
    pub(crate) fn more(&self, list: &Xml) -> Html {
        match list.get("Marker") {
            "" => Html::default(),
            marker => {
                Link::new("Show the next ones", self.visit.request.with("after", marker)).draw()
            }
        }
    }

    fn trust(&self) -> Html {
        let mut section = Section::new("Who may use it");
        section.body = code::listing(
            &code::readable(&self.facts().document("AssumeRolePolicyDocument")),
            |_| false,
        );
        let edit = Link::new(
            "Edit the trust policy",
            link("/edit", &[("kind", "trust"), ("name", self.name())]),
        );
        section
            .actions
            .push(edit.needing(self.visit, "iam:UpdateAssumeRolePolicy", Some(self.arn())).draw());
        section.draw()
    }

    async fn last_use(&self) -> Html {
        let mut section = Section::new("Last use");
        section.rows = section.noting(self.used_services().await);
        section.draw_or("No use is known. Nodes report uses with a delay.")
    }

    /// Reads what a report on last access tells, without storing a report for each look.
    async fn used_services(&self) -> Result<Vec<Row>, Refusal> {
        let (visit, generate) = (self.visit, "iam:GenerateServiceLastAccessedDetails");
        if !visit.may(generate, self.arn()) {
            return Err(Refusal::lacking(generate));
        }
        visit.require("iam:GetServiceLastAccessedDetails", "*")?;
        let snapshot = visit.node.snapshot("GetServiceLastAccessedDetails", None).await?;
        let id = self.facts().get(&format!("{}Id", self.kind.title()));
        let used = |service: &catalogue::Service| {
            let time = snapshot.last_used(&access_cell(id, service.prefix, None))?;
            Some(
                Row::new(service.prefix, visit.ago(Some(time)))
                    .warning_if(words::is_old(time, visit.viewer.now), "Idle."),
            )
        };
        Ok(catalogue::services().iter().filter_map(used).collect())
    }

    /// The latest sessions of a role. No table holds them, but the trail has their beginnings.
    async fn assumptions(&self) -> Html {
        let mut section = Section::new("Assumed lately");
        let search =
            trail::having(&[("EventSource", "sts.amazonaws.com"), ("ResourceName", self.arn())], 8);
        for event in section.noting(trail::search(self.visit, search).await).events {
            let text = format!("{}, from {}", event.ago(self.visit), event.get("/sourceIPAddress"));
            section.rows.push(
                Row::new(event.who(), text)
                    .linked(event.page())
                    .warning_if(!event.error().is_empty(), "Refused."),
            );
        }
        section.actions.push(quarantine::void_form(self));
        section.draw_or("The trail shows nobody who has assumed it.")
    }

    fn tags(&self) -> Html {
        let mut section = Section::new("Tags");
        let effect = "Policies with conditions on this tag may then decide otherwise.";
        for tag in self.facts().list("Tags") {
            let key = tag.get("Key");
            let remove = self
                .form("Untag*", "Remove")
                .with("TagKeys.member.1", key)
                .asking(format!("Remove the tag {key}?"), effect);
            section.rows.push(Row::new(key, tag.get("Value")).action(remove.draw(self.visit)));
        }
        let set = self
            .form("Tag*", "Set a tag")
            .asking(format!("Set a tag on {}", self.name()), effect)
            .field(Field::text("Tags.member.1.Key", "Key"))
            .field(Field::text("Tags.member.1.Value", "Value").optional());
        section.actions.push(set.draw(self.visit));
        section.draw_or("No tag.")
    }

    fn identity(&self) -> Html {
        let (name, facts) = (self.name(), self.facts());
        let mut section = Section::new(&format!("This {}", self.kind.word()));
        section.notes.push(self.arn().to_owned());
        let rename = |field| {
            self.form("Update*", "Rename")
                .asking(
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
                    .asking(format!("Change {name}"), "Running sessions keep their length.")
                    .field(
                        Field::text("Description", "Description")
                            .value(facts.get("Description"))
                            .optional(),
                    )
                    .field(
                        Field::text("MaxSessionDuration", "Longest session, in seconds")
                            .value(facts.get("MaxSessionDuration")),
                    ),
            ),
            Kind::Policy => None,
        };
        let delete = self.form("Delete*", &format!("Delete the {}", self.kind.word())).asking(
            format!("Delete {name}?"),
            "This can’t be undone. IAM refuses while anything is attached to it or belongs to it.",
        );
        section.actions =
            change.into_iter().chain([delete]).map(|form| form.draw(self.visit)).collect();
        section.draw()
    }
}

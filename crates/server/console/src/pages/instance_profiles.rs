//! Instance profiles: a list, one profile's page, and the section on a role's page.

use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form, Input},
    html::Html,
    kind::Kind,
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    section::{Row, Section, next_page_link},
    xml::Xml,
};

/// Rows per page.
const ROWS_MAX: &str = "50";
const NAME: &str = "InstanceProfileName";

pub(crate) fn page_url(name: &str) -> String {
    link("/instance-profile", &[("name", name)])
}

fn profile_row(ctx: &PageContext<'_>, profile: &Xml, text: String) -> Row {
    let row = Row::new(profile.get(NAME), text);
    let may_view = ctx.may("iam:GetInstanceProfile", profile.get("Arn"));
    if may_view { row.linked(page_url(profile.get(NAME))) } else { row }
}

fn profile_form(operation: &str, label: &str, profile: &Xml) -> Form {
    Form::iam(operation, label).resource(profile.get("Arn")).hidden(NAME, profile.get(NAME))
}

fn remove_role_form(ctx: &PageContext<'_>, profile: &Xml, role: &str) -> Html {
    profile_form("RemoveRoleFromInstanceProfile", "Remove", profile)
        .hidden("RoleName", role)
        .dialog(
            format!("Remove {role} from {}?", profile.get(NAME)),
            "Instances with this profile will get no new credentials. The role is not deleted.",
        )
        .into_html(ctx)
}

pub(crate) async fn list(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let input = [("MaxItems", ROWS_MAX), ("Marker", ctx.query("after"))];
    let listed = ctx.iam("ListInstanceProfiles", &input).await?;
    let mut section = Section::new("This account");
    for profile in listed.list("InstanceProfiles") {
        let role = profile.list("Roles").first().map(|role| role.get("RoleName"));
        let text = role.map_or_default(|role| format!("Role {role}"));
        section.rows.push(profile_row(ctx, profile, text).warning_if(role.is_none(), "No role"));
    }
    let create = Form::iam("CreateInstanceProfile", "Create instance profile")
        .dialog("Create an instance profile", "You add its role in the next step.")
        .field(Field::text(NAME, "Name"))
        .field(Field::text("Path", "Path").value("/"));
    section.actions.push(create.into_html(ctx));
    section.actions.extend(next_page_link(ctx, "after", listed.get("Marker")));
    let lead = "An instance profile passes a role to the machines that are registered with it.";
    let sections = vec![
        section.into_html_or("No instance profiles."),
        Html::render(&Command::iam("ListInstanceProfiles")),
    ];
    Ok(DetailPage::new("Instance profiles", lead, sections).into())
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    if ctx.query("name").is_empty() {
        return Err(ConsoleError::invalid("The URL does not specify an instance profile."));
    }
    let response = ctx.iam("GetInstanceProfile", &[(NAME, ctx.query("name"))]).await?;
    let profile = response.child("InstanceProfile");
    let name = profile.get(NAME);
    let (mut roles, mut manage) = (Section::new("Role"), Section::new("Manage profile"));
    manage.notes.push(profile.get("Arn").to_owned());
    if let Some(role) = profile.list("Roles").first() {
        let (role, arn) = (role.get("RoleName"), role.get("Arn"));
        let row = Row::new(role, arn).action(remove_role_form(ctx, profile, role));
        let may_view = ctx.may("iam:GetRole", arn);
        roles.rows.push(if may_view { row.linked(Kind::Role.page_url(role)) } else { row });
        manage.notes.push("To delete this instance profile, first remove its role.".to_owned());
    } else {
        let add = profile_form("AddRoleToInstanceProfile", "Add role", profile)
            .dialog(
                format!("Add a role to {name}"),
                "The role must trust ec2.amazonaws.com, and you need iam:PassRole for it.",
            )
            .field(Field::new("RoleName", "Role", Input::Autocomplete("role")));
        roles.actions.push(add.into_html(ctx));
        let delete = profile_form("DeleteInstanceProfile", "Delete instance profile", profile)
            .dialog(format!("Delete {name}?"), "This can’t be undone.");
        manage.actions.push(delete.into_html(ctx));
    }
    let mut register = Section::new("Instances")
        .with_note("To give a machine the role, register it with this profile.");
    register.body =
        Html::render(&Command::new("tidegate instance register").value("--profile-name ", name));
    let lead = format!("Instance profile, created {}.", ctx.ago(profile.time("CreateDate")));
    let sections = vec![
        roles.into_html_or("No role, so its instances get no credentials."),
        register.into_html(),
        manage.into_html(),
    ];
    Ok(DetailPage::new(name, lead, sections).into())
}

/// Lists the instance profiles that contain a role.
pub(crate) async fn of_role(ctx: &PageContext<'_>, role: &str, arn: &str) -> Html {
    let mut section = Section::new("Instance profiles");
    let input = [("RoleName", role), ("MaxItems", ROWS_MAX), ("Marker", ctx.query("profiles"))];
    let listed =
        section.or_note(ctx.iam_if_permitted("ListInstanceProfilesForRole", arn, &input).await);
    for profile in listed.list("InstanceProfiles") {
        let row = profile_row(ctx, profile, "Its instances use this role".to_owned());
        section.rows.push(row.action(remove_role_form(ctx, profile, role)));
    }
    let add = Form::iam("AddRoleToInstanceProfile", "Add to instance profile")
        .hidden("RoleName", role)
        .dialog(
            format!("Add {role} to an instance profile"),
            "The profile must exist and have no role. This role must trust ec2.amazonaws.com.",
        )
        .field(Field::text(NAME, "Instance profile"));
    section.actions.push(add.into_html(ctx));
    section.actions.extend(next_page_link(ctx, "profiles", listed.get("Marker")));
    section.into_html_or("Not in any instance profile.")
}

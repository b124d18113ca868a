//! The access key and password sections of a user's page.

use tidegate_proto::audit::v1::LookupEventsRequest;

use crate::{
    audit_log::{self, Event},
    form::{Field, Form, Input},
    frame::{DetailPage, Page},
    html::Html,
    section::{Row, Section},
    visit::PageContext,
    words,
    xml::Xml,
};

/// Lists a user's access keys. An empty `user` means the root user.
pub(crate) async fn keys(ctx: &PageContext<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Access keys");
    let listed =
        section.or_note(ctx.iam_if_permitted("ListAccessKeys", arn, &[("UserName", user)]).await);
    let keys = listed.list("AccessKeyMetadata");
    let form = |operation, label| Form::iam(operation, label).on(arn).with("UserName", user);
    let mut creations = Vec::new();
    if !keys.is_empty() {
        let search = audit_log::lookup_request(
            &[("EventName", "CreateAccessKey"), ("ResourceName", arn)],
            50,
        );
        creations = audit_log::search(ctx, search).await.unwrap_or_default().events;
    }
    for key in keys {
        let id = key.get("AccessKeyId");
        let toggle = if key.get("Status") == "Active" {
            form("UpdateAccessKey", "Turn off").with("Status", "Inactive").dialog(
                "Turn this key off?",
                "Programs that use it stop working. You can turn it on again.",
            )
        } else {
            form("UpdateAccessKey", "Turn on")
                .with("Status", "Active")
                .dialog("Turn this key on?", "Everybody who has its secret can use it again.")
        };
        let delete = form("DeleteAccessKey", "Delete")
            .dialog("Delete this key?", "Programs that use it stop working. This can’t be undone.");
        let [toggle, delete] =
            [toggle, delete].map(|form| form.with("AccessKeyId", id).into_html(ctx));
        let is_creation =
            |e: &&Event| !e.is_distrusted && e.get("/responseElements/accessKey/accessKeyId") == id;
        if !creations.iter().any(|event| is_creation(&event)) {
            creations.extend(creation_events_near(ctx, key).await);
        }
        let creation = creations.iter().find(is_creation);
        section.rows.push(key_row(ctx, arn, key, creation).await.action(toggle).action(delete));
    }
    let create = form("CreateAccessKey", "Make a key").dialog(
        "Make an access key?",
        "It works until somebody turns it off. Its secret is shown once.",
    );
    section.actions.push(create.into_html(ctx));
    section.into_html_or("No access key.")
}

/// Searches for a key's creation event by time. A search by name misses it after a rename or many
/// denied attempts.
async fn creation_events_near(ctx: &PageContext<'_>, key: &Xml) -> Vec<Event> {
    let created = key.time("CreateDate").map_or(0, |time| (time.0 / 1_000).cast_signed());
    let timestamp = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
    let search = LookupEventsRequest {
        start_time: timestamp(created - 60),
        end_time: timestamp(created + 2),
        ..audit_log::lookup_request(&[("EventName", "CreateAccessKey")], 50)
    };
    audit_log::search(ctx, search).await.unwrap_or_default().events
}

async fn key_row(ctx: &PageContext<'_>, arn: &str, key: &Xml, creation: Option<&Event>) -> Row {
    let (id, created) = (key.get("AccessKeyId"), key.time("CreateDate"));
    let mut details = Vec::new();
    if created.is_some() {
        let creator = match creation {
            Some(event) => format!(" by {}", event.who()),
            None if ctx.may("cloudtrail:LookupEvents", "*") => {
                "; the trail does not show by whom".to_owned()
            }
            None => String::new(),
        };
        details.push(format!("Made {}{creator}.", ctx.ago(created)));
    }
    if let Ok(response) =
        ctx.iam_if_permitted("GetAccessKeyLastUsed", arn, &[("AccessKeyId", id)]).await
    {
        let used = response.child("AccessKeyLastUsed");
        details.push(match used.time("LastUsedDate") {
            None => "No use is known.".to_owned(),
            time => format!("Used {} for {}.", ctx.ago(time), used.get("ServiceName")),
        });
    }
    Row::new(id, details.join(" "))
        .linked(creation.map(Event::page).unwrap_or_default())
        .warning_if(created.is_some_and(|time| words::is_old(time, ctx.viewer.now)), "Old.")
        .warning_if(key.get("Status") != "Active", "Turned off.")
}

/// Shows the secret of a newly created access key.
pub(crate) fn new_key_page(ctx: &PageContext<'_>, result: &Xml, token: &str) -> Page {
    let key = result.child("AccessKey");
    let mut section = Section::new("The new key");
    section.rows = vec![
        Row::new("Access key ID", key.get("AccessKeyId")),
        Row::new("Secret access key", key.get("SecretAccessKey")),
    ];
    DetailPage {
        heading: "Copy the secret now".to_owned(),
        lead: "It is shown only once. If it gets lost, delete the key and make another.".to_owned(),
        links: vec![(ctx.request.with("saved", token), "I have copied it".to_owned())],
        sections: vec![section.into_html()],
        ..DetailPage::default()
    }
    .into()
}

pub(crate) async fn password(ctx: &PageContext<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Password");
    let form = |operation, label| Form::iam(operation, label).on(arn).with("UserName", user);
    let password_form = |operation, label| {
        form(operation, label)
            .dialog(format!("Set the password of {user}"), "It opens the console and aws login.")
            .field(Field::new("Password", "Password", Input::Password))
            .field(Field::checked("PasswordResetRequired", "Must be changed at the next sign-in"))
            .into_html(ctx)
    };
    match ctx.iam_if_permitted("GetLoginProfile", arn, &[("UserName", user)]).await {
        Ok(response) => {
            let profile = response.child("LoginProfile");
            let remove = form("DeleteLoginProfile", "Remove")
                .dialog(format!("Remove the password of {user}?"), "Access keys go on working.");
            let row = Row::new(
                "Has a password",
                format!("First set {}.", ctx.ago(profile.time("CreateDate"))),
            )
            .warning_if(profile.get("PasswordResetRequired") == "true", "Must be changed.");
            section.rows.push(
                row.action(password_form("UpdateLoginProfile", "Reset"))
                    .action(remove.into_html(ctx)),
            );
        }
        Err(error) if error.status() == 404 => {
            section.actions.push(password_form("CreateLoginProfile", "Set a password"));
        }
        Err(error) => section.notes.push(error.message),
    }
    section.into_html_or("No password.")
}

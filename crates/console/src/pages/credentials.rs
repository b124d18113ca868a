//! The access keys and the password of a user.

use tidegate_proto::audit::v1::LookupEventsRequest;

use crate::{
    form::{Field, Form, Input},
    frame::{Page, Sheet},
    html::Html,
    section::{Row, Section},
    trail::{self, Event},
    visit::Visit,
    words,
    xml::Xml,
};

/// Lists the keys of a user. An empty name means the root user.
pub(crate) async fn keys(visit: &Visit<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Access keys");
    let listed = section.noting(visit.read("ListAccessKeys", arn, &[("UserName", user)]).await);
    let keys = listed.list("AccessKeyMetadata");
    let form = |operation, label| Form::iam(operation, label).on(arn).with("UserName", user);
    let mut makings = Vec::new();
    if !keys.is_empty() {
        let search = trail::having(&[("EventName", "CreateAccessKey"), ("ResourceName", arn)], 50);
        makings = trail::search(visit, search).await.unwrap_or_default().events;
    }
    for key in keys {
        let id = key.get("AccessKeyId");
        let switch = if key.get("Status") == "Active" {
            form("UpdateAccessKey", "Turn off").with("Status", "Inactive").asking(
                "Turn this key off?",
                "Programs that use it stop working. You can turn it on again.",
            )
        } else {
            form("UpdateAccessKey", "Turn on")
                .with("Status", "Active")
                .asking("Turn this key on?", "Everybody who has its secret can use it again.")
        };
        let delete = form("DeleteAccessKey", "Delete")
            .asking("Delete this key?", "Programs that use it stop working. This can’t be undone.");
        let [switch, delete] =
            [switch, delete].map(|form| form.with("AccessKeyId", id).draw(visit));
        let made =
            |e: &&Event| !e.is_distrusted && e.get("/responseElements/accessKey/accessKeyId") == id;
        if !makings.iter().any(|event| made(&event)) {
            makings.extend(makings_around(visit, key).await);
        }
        let making = makings.iter().find(made);
        section.rows.push(key_row(visit, arn, key, making).await.action(switch).action(delete));
    }
    let make = form("CreateAccessKey", "Make a key").asking(
        "Make an access key?",
        "It works until somebody turns it off. Its secret is shown once.",
    );
    section.actions.push(make.draw(visit));
    section.draw_or("No access key.")
}

/// Searches by the time of a key's making. A rename or many refused tries hide it from a search by name.
async fn makings_around(visit: &Visit<'_>, key: &Xml) -> Vec<Event> {
    let created = key.time("CreateDate").map_or(0, |time| (time.0 / 1_000).cast_signed());
    let at = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
    let search = LookupEventsRequest {
        start_time: at(created - 60),
        end_time: at(created + 2),
        ..trail::having(&[("EventName", "CreateAccessKey")], 50)
    };
    trail::search(visit, search).await.unwrap_or_default().events
}

async fn key_row(visit: &Visit<'_>, arn: &str, key: &Xml, making: Option<&Event>) -> Row {
    let (id, created) = (key.get("AccessKeyId"), key.time("CreateDate"));
    let mut facts = Vec::new();
    if created.is_some() {
        let maker = match making {
            Some(event) => format!(" by {}", event.who()),
            None if visit.may("cloudtrail:LookupEvents", "*") => {
                "; the trail does not show by whom".to_owned()
            }
            None => String::new(),
        };
        facts.push(format!("Made {}{maker}.", visit.ago(created)));
    }
    if let Ok(answer) = visit.read("GetAccessKeyLastUsed", arn, &[("AccessKeyId", id)]).await {
        let used = answer.child("AccessKeyLastUsed");
        facts.push(match used.time("LastUsedDate") {
            None => "No use is known.".to_owned(),
            time => format!("Used {} for {}.", visit.ago(time), used.get("ServiceName")),
        });
    }
    Row::new(id, facts.join(" "))
        .linked(making.map(Event::page).unwrap_or_default())
        .warning_if(created.is_some_and(|time| words::is_old(time, visit.viewer.now)), "Old.")
        .warning_if(key.get("Status") != "Active", "Turned off.")
}

/// Shows the secret of a key that was just made.
pub(crate) fn new_key(visit: &Visit<'_>, result: &Xml, token: &str) -> Page {
    let key = result.child("AccessKey");
    let mut section = Section::new("The new key");
    section.rows = vec![
        Row::new("Access key ID", key.get("AccessKeyId")),
        Row::new("Secret access key", key.get("SecretAccessKey")),
    ];
    Sheet {
        heading: "Copy the secret now".to_owned(),
        lead: "It is shown only once. If it gets lost, delete the key and make another.".to_owned(),
        links: vec![(visit.request.with("saved", token), "I have copied it".to_owned())],
        sections: vec![section.draw()],
        ..Sheet::default()
    }
    .into()
}

pub(crate) async fn password(visit: &Visit<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Password");
    let form = |operation, label| Form::iam(operation, label).on(arn).with("UserName", user);
    let setting = |operation, label| {
        form(operation, label)
            .asking(format!("Set the password of {user}"), "It opens the console and aws login.")
            .field(Field::new("Password", "Password", Input::Password))
            .field(Field::ticked("PasswordResetRequired", "Must be changed at the next sign-in"))
            .draw(visit)
    };
    match visit.read("GetLoginProfile", arn, &[("UserName", user)]).await {
        Ok(answer) => {
            let profile = answer.child("LoginProfile");
            let remove = form("DeleteLoginProfile", "Remove")
                .asking(format!("Remove the password of {user}?"), "Access keys go on working.");
            let row = Row::new(
                "Has a password",
                format!("First set {}.", visit.ago(profile.time("CreateDate"))),
            )
            .warning_if(profile.get("PasswordResetRequired") == "true", "Must be changed.");
            section.rows.push(
                row.action(setting("UpdateLoginProfile", "Reset")).action(remove.draw(visit)),
            );
        }
        Err(refusal) if refusal.status() == 404 => {
            section.actions.push(setting("CreateLoginProfile", "Set a password"));
        }
        Err(refusal) => section.notes.push(refusal.message),
    }
    section.draw_or("No password.")
}

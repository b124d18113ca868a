//! The access key and password sections of a user's page.

use tidegate_base::UnixMillis;
use tidegate_policy::global_keys;
use tidegate_proto::{audit::v1::LookupEventsRequest, iam::v1 as pb};

use super::{create::password::sign_in_link, storage, user_status::MFA_ACTION};
use tidegate_service::inactivity::LastUse;

use crate::{
    audit_log::{self, Event},
    command::Command,
    context::PageContext,
    form::{Field, Form, Input},
    html::Html,
    humanize,
    layout::{DetailPage, Page},
    node::{AccessKey, ConsoleError},
    section::{Row, Section},
    xml::Xml,
};

/// Returns all of a user's keys, service accounts last. AWS's API does not distinguish them.
async fn list_keys(
    ctx: &PageContext<'_>,
    user: &str,
    arn: &str,
) -> Result<Vec<pb::AccessKey>, ConsoleError> {
    ctx.require("iam:ListAccessKeys", arn)?;
    // The largest page contains all of a user's keys.
    let request = pb::ListAccessKeysRequest {
        user_name: user.to_owned(),
        page_size: 1000,
        ..Default::default()
    };
    let mut response: pb::ListAccessKeysResponse =
        ctx.grpc("/tidegate.iam.v1.IamService/ListAccessKeys", &request).await?;
    response.access_keys.sort_by_key(|key| key.service_account);
    Ok(response.access_keys)
}

/// Lists a user's access keys. An empty `user` means the root user.
pub(crate) async fn keys(ctx: &PageContext<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Access keys");
    let keys = section.or_note(list_keys(ctx, user, arn).await);
    let form =
        |operation, label| Form::iam(operation, label).resource(arn).hidden("UserName", user);
    let mut creations = Creations::default();
    if !keys.is_empty() {
        let search = audit_log::lookup_request(
            &[("EventName", "CreateAccessKey"), ("ResourceName", arn), ("Failed", "false")],
            50,
        );
        creations.search(ctx, search).await;
    }
    for key in &keys {
        let id = key.access_key_id.as_str();
        let toggle = if key.status == "Active" {
            form("UpdateAccessKey", "Deactivate").destructive().hidden("Status", "Inactive").dialog(
                "Deactivate this access key?",
                "Applications that use it will stop working. You can reactivate it later.",
            )
        } else {
            form("UpdateAccessKey", "Activate").hidden("Status", "Active").dialog(
                "Activate this access key?",
                "Anyone who has the secret access key will be able to use it again.",
            )
        };
        let delete = form("DeleteAccessKey", "Delete").dialog(
            "Delete this access key?",
            "Applications that use it will stop working. This can’t be undone.",
        );
        let [toggle, delete] =
            [toggle, delete].map(|form| form.hidden("AccessKeyId", id).into_html(ctx));
        let is_creation = |e: &&Event| {
            let is_import = e.get("/eventName") == "ImportAccessKey"
                && e.has_succeeded()
                && e.get("/requestParameters/accessKeyId") == id;
            !e.is_from_revoked_node
                && (is_import || e.get("/responseElements/accessKey/accessKeyId") == id)
        };
        for name in ["CreateAccessKey", "ImportAccessKey"] {
            // A user can have too many service accounts to search for each one.
            if !key.service_account && !creations.events.iter().any(|event| is_creation(&event)) {
                creations.search(ctx, lookup_by_time(key, name)).await;
            }
        }
        let creation = creations.events.iter().find(is_creation);
        let row = key_row(ctx, arn, key, creation, creations.is_incomplete).await;
        section.rows.push(row.action(toggle).action(delete));
    }
    let create = form("CreateAccessKey", "Create access key").dialog(
        "Create an access key?",
        "The key works until it expires or is deactivated or deleted. Its secret is shown only \
         once.",
    );
    section.actions.push(create.into_html(ctx));
    let principal = &ctx.viewer.principal;
    let lacks_mfa = principal
        .session
        .as_ref()
        .is_some_and(|session| session.get(global_keys::MULTI_FACTOR_AUTH_AGE).is_none());
    let may_need_mfa = *principal.arn == *arn && lacks_mfa && !ctx.may("iam:CreateAccessKey", arn);
    section.into_html_or(if may_need_mfa {
        "No access keys. Your policies may allow creating one after you sign in with MFA."
    } else {
        "No access keys."
    })
}

/// The audit events that may have created a user's access keys.
#[derive(Default)]
struct Creations {
    events: Vec<Event>,
    /// True if a search failed, so that a missing event may still be in the log.
    is_incomplete: bool,
}

impl Creations {
    async fn search(&mut self, ctx: &PageContext<'_>, request: LookupEventsRequest) {
        match audit_log::search(ctx, request).await {
            Ok(page) => self.events.extend(page.events),
            Err(_) => self.is_incomplete = true,
        }
    }
}

/// Returns a search for a key's creation event by time. A search by name misses it after a rename
/// or many later keys.
fn lookup_by_time(key: &pb::AccessKey, name: &str) -> LookupEventsRequest {
    let created = key.create_date.map_or(0, |time| time.seconds);
    let timestamp = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
    LookupEventsRequest {
        start_time: timestamp(created - 60),
        end_time: timestamp(created + 2),
        ..audit_log::lookup_request(&[("EventName", name), ("Failed", "false")], 50)
    }
}

async fn key_row(
    ctx: &PageContext<'_>,
    arn: &str,
    key: &pb::AccessKey,
    creation: Option<&Event>,
    has_search_failed: bool,
) -> Row {
    let id = key.access_key_id.as_str();
    let created = key.create_date.map(humanize::from_proto_timestamp);
    let mut details = Vec::new();
    if key.service_account {
        let limit = if key.policy_document.is_empty() { "without" } else { "with" };
        details.push(format!(
            "Service account {limit} a policy of its own. It works only through a gateway. \
             Imported {}.",
            ctx.ago(created)
        ));
    } else if created.is_some() {
        let creator = match creation {
            Some(event) => format!(" by {}", event.caller_name()),
            None if !ctx.is_allowed("cloudtrail:LookupEvents", "*") => String::new(),
            None if has_search_failed => " (creator unknown: the audit search failed)".to_owned(),
            None => " (creator not found in the audit log)".to_owned(),
        };
        details.push(format!("Created {}{creator}.", ctx.ago(created)));
    }
    if let Ok(response) =
        ctx.iam_if_permitted("GetAccessKeyLastUsed", arn, &[("AccessKeyId", id)]).await
    {
        let used = response.child("AccessKeyLastUsed");
        details.push(match used.time("LastUsedDate") {
            None if used.get("Region") == LastUse::UNKNOWN => "Last use unknown.".to_owned(),
            None => "No recorded use.".to_owned(),
            time => format!("Last used {} with {}.", ctx.ago(time), used.get("ServiceName")),
        });
    }
    let age_max = u64::from(ctx.viewer.key_age_days_max) * humanize::DAY_MILLIS;
    let expiration = created.filter(|_| age_max > 0).map(|time| UnixMillis(time.0 + age_max));
    let is_too_old = expiration.is_some_and(|time| time.0 <= ctx.viewer.now.0);
    let end_date = key.end_date.map(humanize::from_proto_timestamp);
    let has_ended = end_date.is_some_and(|time| time.0 <= ctx.viewer.now.0);
    let first = expiration.into_iter().chain(end_date).min_by_key(|time| time.0);
    if let Some(time) = first.filter(|_| !is_too_old && !has_ended) {
        details.push(format!("Expires {}.", humanize::date(time)));
    }
    Row::new(id, details.join(" "))
        .linked(creation.map_or_default(Event::page_url))
        .warning_if(
            created.is_some_and(|time| humanize::is_old(time, ctx.viewer.now)),
            "Over 90 days old.",
        )
        .error_if(is_too_old, "Expired, unless its owner has an exception.")
        .error_if(has_ended, "Expired.")
        .warning_if(key.status != "Active", "Inactive.")
}

/// Shows the secret of a newly created access key.
pub(crate) fn new_key_page(ctx: &PageContext<'_>, result: &Xml, token: &str) -> Page {
    let key = result.child("AccessKey");
    let mut section = Section::new("New access key");
    let (id, secret) = (key.get("AccessKeyId"), key.get("SecretAccessKey"));
    section.rows = vec![Row::new("Access key ID", id), Row::new("Secret access key", secret)];
    let mut sections = vec![section.into_html()];
    if ctx.request.path == storage::PATH {
        sections.push(storage::key_settings(ctx, Some(AccessKey { id, secret })));
    }
    let heading = "Copy the secret access key now";
    let lead = "This is the only time it is shown. If you lose it, delete the key and create a \
        new one.";
    DetailPage::new(heading, lead, sections)
        .link(ctx.request.url_with("saved", token), "Done")
        .into()
}

pub(crate) async fn password(ctx: &PageContext<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Password");
    let form =
        |operation, label| Form::iam(operation, label).resource(arn).hidden("UserName", user);
    let password_form = |operation, label| {
        let mut form = form(operation, label)
            .hidden("shows_link", "true")
            .dialog(
                format!("Set password for {user}"),
                "The password is used for the console and for aws login. Leave it empty to \
                 generate one.",
            )
            .field(Field::new("Password", "Password (optional)", Input::Password).optional())
            .field(Field::checked(
                "PasswordResetRequired",
                "Require a new password at next sign-in",
            ));
        if ctx.may(MFA_ACTION, arn) {
            let require = Command::new("tidegate user require-mfa").value("", user);
            form = form
                .field(Field::flag("require_mfa", "Also require MFA from now on", false))
                .command(require.only_with("require_mfa"));
        }
        form.into_html(ctx)
    };
    match ctx.iam_if_permitted("GetLoginProfile", arn, &[("UserName", user)]).await {
        Ok(response) => {
            let profile = response.child("LoginProfile");
            let remove = form("DeleteLoginProfile", "Remove").dialog(
                format!("Remove the password for {user}?"),
                "Access keys will continue to work.",
            );
            let row = Row::new(
                "Console password",
                format!("Created {}.", ctx.ago(profile.time("CreateDate"))),
            )
            .warning_if(profile.get("PasswordResetRequired") == "true", "Reset required.");
            section.rows.push(
                row.action(password_form("UpdateLoginProfile", "Reset"))
                    .action(remove.into_html(ctx)),
            );
            section.rows.push(Row::new("Sign-in link", sign_in_link(ctx, user)));
        }
        Err(error) if error.status() == 404 => {
            section.actions.push(password_form("CreateLoginProfile", "Set password"));
        }
        Err(error) => section.notes.push(error.message),
    }
    section.into_html_or("No password.")
}

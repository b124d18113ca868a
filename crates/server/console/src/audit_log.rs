//! Searches the audit log and summarizes its events.

use askama::Template;
use serde_json::Value;
use tidegate_audit::{DISPLAY_NAME, Outcome, with_display_name};
use tidegate_base::{ArnRef, UnixMillis};
use tidegate_policy::iam_arn;
use tidegate_proto::audit::v1::{LookupAttribute, LookupEventsRequest, LookupEventsResponse};

use crate::{
    context::{PageContext, decode_error},
    html::Html,
    humanize::{self, short_name},
    kind::Kind,
    node::ConsoleError,
    request::link,
};

/// Maximum number of changes in a timeline.
const TIMELINE_MAX: usize = 8;

/// Summary templates by event name. `*` is an entity kind, `{it}` is the affected entity, and any
/// other name in braces is a request parameter.
const SUMMARY_TEMPLATES: &[(&str, &str)] = &[
    ("Create*", "created {kind} {it}"),
    ("Delete*", "deleted {kind} {it}"),
    ("Update*", "updated {kind} {it}"),
    ("Tag*", "tagged {it}"),
    ("Untag*", "removed a tag from {it}"),
    ("Attach*Policy", "attached {policyArn} to {it}"),
    ("Detach*Policy", "detached {policyArn} from {it}"),
    ("Put*Policy", "saved inline policy {policyName} on {it}"),
    ("Delete*Policy", "deleted inline policy {policyName} from {it}"),
    ("Put*PermissionsBoundary", "set the permissions boundary of {it} to {permissionsBoundary}"),
    ("Delete*PermissionsBoundary", "removed the permissions boundary of {it}"),
    ("AddUserToGroup", "added {userName} to {groupName}"),
    ("RemoveUserFromGroup", "removed {userName} from {groupName}"),
    ("CreateAccessKey", "created an access key for {it}"),
    ("ImportAccessKey", "imported an access key for {userName}"),
    ("UpdateAccessKey", "updated an access key of {it}"),
    ("DeleteAccessKey", "deleted an access key of {it}"),
    ("CreateLoginProfile", "set a password for {it}"),
    ("UpdateLoginProfile", "reset the password of {it}"),
    ("DeleteLoginProfile", "removed the password of {it}"),
    ("CreatePolicyVersion", "created a new version of {policyArn}"),
    ("SetDefaultPolicyVersion", "set {versionId} as the default version of {policyArn}"),
    ("DeletePolicyVersion", "deleted {versionId} of {policyArn}"),
    ("UpdateAssumeRolePolicy", "updated the trust policy of {roleName}"),
    ("Quarantine", "quarantined {it}"),
    ("LiftQuarantine", "lifted the quarantine on {it}"),
    ("AdoptResource", "adopted {it}"),
    ("CreateSink", "created audit sink {sinkName}"),
    ("DeleteSink", "deleted audit sink {sinkName}"),
    ("ResumeSinks", "resumed the audit sinks"),
    ("RevokeSessions", "revoked sign-in sessions of {it}"),
    ("EnableMFADevice", "added an MFA device for {it}"),
    ("DeactivateMFADevice", "removed an MFA device from {it}"),
    ("ChangePassword", "changed their password"),
    ("SetUserMfaRequirement", "changed the MFA requirement of {it}"),
    ("UnlockUser", "unlocked {it}"),
    ("RevokeSessionsBefore", "revoked the sessions of {it}"),
];

/// The events whose resource `arn:aws:iam::ACCOUNT:root` is the account, not its root user.
const ACCOUNT_EVENTS: &[&str] = &[
    "ActivateResource",
    "AddOrganizationMember",
    "AdoptResource",
    "ClaimResource",
    "ConfirmResourceClaim",
    "DeleteAccount",
    "DeleteResourcePolicy",
    "GetAccount",
    "ImportAccessKey",
    "ListQuotas",
    "MigrateAccount",
    "PutCorsConfiguration",
    "PutPublicAccessBlock",
    "PutResourcePolicy",
    "ReleaseResource",
    "RemoveOrganizationMember",
    "ReopenAccount",
    "SetQuota",
];

/// The request parameters that can name the subject of an event, each with a prefix for its value.
const SUBJECT_PARAMETERS: [(&str, &str); 9] = [
    ("arn", ""),
    ("bucketName", ""),
    ("sinkName", ""),
    ("accountAlias", ""),
    ("accountName", ""),
    ("name", ""),
    ("reviewId", "review "),
    ("node", ""),
    ("accessKeyId", ""),
];

/// An audit record in `CloudTrail` format.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) record: Value,
    /// True if an operator has revoked the node that signed the record.
    pub(crate) is_from_revoked_node: bool,
}

/// A page of events, newest first.
#[derive(Default)]
pub(crate) struct EventPage {
    pub(crate) events: Vec<Event>,
    pub(crate) next: String,
    /// Nothing is known about events before this time, in milliseconds since the Unix epoch.
    pub(crate) covered_since: u64,
    /// Sentences that explain why later events may be missing too.
    pub(crate) caveats: Vec<String>,
}

impl EventPage {
    /// Returns true if the search proves that no other event matches in the period that it covers.
    pub(crate) fn is_complete(&self) -> bool {
        self.next.is_empty() && self.caveats.is_empty()
    }

    pub(crate) fn start_date(&self) -> String {
        humanize::date(UnixMillis(self.covered_since))
    }

    /// Describes an empty result of a search for `events`, such as `alarms`.
    pub(crate) fn describe_empty(&self, events: &str) -> String {
        if self.is_complete() {
            format!("No {events} since {}.", self.start_date())
        } else {
            let caveats = self.caveats.join(" ");
            format!("No {events} were found, but the search was incomplete. {caveats}")
        }
    }
}

/// Converts a message of the API to a sentence.
pub(crate) fn sentence(message: &str) -> String {
    let mut letters = message.chars();
    let first = letters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(letters).chain(['.']).collect()
}

/// Returns the string at a JSON pointer, or an empty string if there is none.
pub(crate) fn text<'v>(value: &'v Value, pointer: &str) -> &'v str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

impl Event {
    pub(crate) fn get(&self, pointer: &str) -> &str {
        text(&self.record, pointer)
    }

    pub(crate) fn list(&self, pointer: &str) -> &[Value] {
        self.record.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn name(&self) -> &str {
        self.get("/eventName")
    }

    pub(crate) fn outcome(&self) -> Outcome<'_> {
        Outcome::of(&self.record)
    }

    pub(crate) fn has_succeeded(&self) -> bool {
        self.outcome() == Outcome::Succeeded
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.outcome().failure().is_some()
    }

    /// Returns the outcome of an event that did not succeed, with a capital letter.
    pub(crate) fn outcome_label(&self) -> String {
        let mut label = self.outcome().to_string();
        if let Some(first) = label.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        label
    }

    pub(crate) fn time(&self) -> UnixMillis {
        UnixMillis::parse(self.get("/eventTime")).unwrap_or(UnixMillis(0))
    }

    pub(crate) fn date(&self) -> String {
        humanize::date(self.time())
    }

    /// Returns the event's age by the system clock, which the audit log uses even if the
    /// development clock is set.
    pub(crate) fn ago(&self, ctx: &PageContext<'_>) -> String {
        humanize::ago(self.time(), ctx.node.system_time())
    }

    pub(crate) fn page_url(&self) -> String {
        link("/event", &[("id", self.get("/eventID"))])
    }

    /// Returns the consistency token of the event's write, or an empty string if it wrote nothing.
    pub(crate) fn token(&self) -> &str {
        let is_change =
            self.has_succeeded() && !self.get("/additionalEventData/position").is_empty();
        if is_change { self.get("/additionalEventData/token") } else { "" }
    }

    pub(crate) fn propagation_url(&self) -> String {
        link("/propagation", &[("change", self.token()), ("event", self.get("/eventID"))])
    }

    /// Returns the ARN of the caller or, for a role session, of its role.
    pub(crate) fn principal(&self) -> &str {
        match self.get("/userIdentity/sessionContext/sessionIssuer/arn") {
            "" => self.get("/userIdentity/arn"),
            issuer => issuer,
        }
    }

    /// Returns the principal that the decisions apply to. Services call `Authorize` on behalf of
    /// others.
    pub(crate) fn subject(&self) -> &str {
        let requested = self.get("/requestParameters/principal");
        if self.name() == "Authorize" && !requested.is_empty() {
            requested
        } else {
            self.principal()
        }
    }

    pub(crate) fn caller_name(&self) -> String {
        let arn = self.get("/userIdentity/arn");
        let name = match iam_arn::qualified_name(arn, "assumed-role") {
            Some(session) => session,
            // An IAM user can be named `root` and must not be mistaken for the root user.
            None if arn.ends_with("/root") => arn,
            None => short_name(arn),
        };
        let others = ["userName", "invokedBy", "accountId"]
            .map(|key| self.get(&format!("/userIdentity/{key}")));
        let name = [name].into_iter().chain(others).find(|name| !name.is_empty());
        let display_name = self.get(&format!("/additionalEventData/{DISPLAY_NAME}"));
        with_display_name(name.unwrap_or("Unknown"), display_name)
    }

    /// Returns the name of one of the event's resources.
    pub(crate) fn resource_label(&self, arn: &str) -> String {
        match ArnRef::parse(arn) {
            Some(ArnRef { service: "iam", resource: "root", account, .. })
                if ACCOUNT_EVENTS.contains(&self.name()) =>
            {
                format!("account {account}")
            }
            _ => humanize::resource_name(arn).to_owned(),
        }
    }

    /// Returns the name of the event's subject. The resources also include those that permissions
    /// were only checked on: a wildcard, the account, or the parent of a new unit.
    pub(crate) fn target(&self) -> String {
        let named = SUBJECT_PARAMETERS.iter().find_map(|(name, prefix)| {
            let value = self.get(&format!("/requestParameters/{name}"));
            (!value.is_empty()).then(|| format!("{prefix}{}", humanize::resource_name(value)))
        });
        let is_wildcard = |arn: &str| arn.ends_with('*') && !arn.contains(":s3:::");
        let arns = self.list("/resources").iter().map(|resource| text(resource, "/ARN"));
        let listed = arns
            .filter(|arn| !is_wildcard(arn))
            .min_by_key(|arn| humanize::resource_part(arn) == Some("root"))
            .map(|arn| self.resource_label(arn));
        let is_organizations = self.get("/eventSource").starts_with("organizations.");
        let found = if is_organizations { named.or(listed) } else { listed.or(named) };
        found.unwrap_or_default()
    }

    pub(crate) fn summary(&self) -> String {
        let (caller, name, target) = (self.caller_name(), self.name(), self.target());
        if let Outcome::NotEnforced(_) = self.outcome() {
            return format!("{caller} called {name}, which was denied in audit-only mode");
        }
        if self.has_failed() {
            return format!("{caller} called {name}, which failed");
        }
        let mut all = SUMMARY_TEMPLATES.iter().flat_map(|row| Kind::ALL.map(|kind| (row, kind)));
        let Some(((_, pattern), kind)) = all.find(|((key, _), kind)| kind.operation(key) == name)
        else {
            let on = if target.is_empty() { "" } else { " on " };
            return format!("{caller} called {name}{on}{target}");
        };
        let filled = pattern.split(' ').map(|word| {
            match word.strip_prefix('{').and_then(|w| w.strip_suffix('}')) {
                None => word,
                Some("kind") => kind.as_str(),
                Some("it") if target.is_empty() => caller.as_str(),
                Some("it") => target.as_str(),
                Some(parameter) => short_name(self.get(&format!("/requestParameters/{parameter}"))),
            }
        });
        format!("{caller} {}", filled.collect::<Vec<_>>().join(" "))
    }
}

/// Builds a request for events that match all `attributes`. Empty values are ignored.
pub(crate) fn lookup_request(attributes: &[(&str, &str)], page_size: u32) -> LookupEventsRequest {
    let non_empty = attributes.iter().filter(|(_, value)| !value.is_empty());
    let lookup_attributes = non_empty
        .map(|&(key, value)| LookupAttribute {
            attribute_key: key.to_owned(),
            attribute_value: value.to_owned(),
        })
        .collect();
    LookupEventsRequest { lookup_attributes, page_size, ..LookupEventsRequest::default() }
}

pub(crate) async fn search(
    ctx: &PageContext<'_>,
    request: LookupEventsRequest,
) -> Result<EventPage, ConsoleError> {
    ctx.require("cloudtrail:LookupEvents", "*")?;
    let response: LookupEventsResponse =
        ctx.grpc("/tidegate.audit.v1.AuditService/LookupEvents", &request).await?;
    let (mut events, mut malformed) = (Vec::new(), None);
    for event in &response.events {
        match serde_json::from_str(&event.record) {
            Ok(record) => events.push(Event { record, is_from_revoked_node: event.node_revoked }),
            Err(_) => malformed = Some("Some records are malformed and were left out.".to_owned()),
        }
    }
    let gaps: Vec<_> =
        response.gaps.iter().map(|gap| format!("{} in {}", gap.node, gap.region)).collect();
    let gaps = (!gaps.is_empty())
        .then(|| format!("The latest events of {} may be missing.", humanize::join_names(&gaps)));
    let reported = response.caveats.iter().map(|caveat| sentence(caveat));
    let covered_since = response.covered_since.ok_or_else(decode_error)?;
    Ok(EventPage {
        events,
        next: response.next_page_token,
        covered_since: humanize::from_proto_timestamp(covered_since).0,
        caveats: gaps.into_iter().chain(reported).chain(malformed).collect(),
    })
}

pub(crate) async fn by_id(ctx: &PageContext<'_>, id: &str) -> Result<Event, ConsoleError> {
    let found = search(ctx, lookup_request(&[("EventId", id)], 1)).await?.events.pop();
    found.filter(|_| !id.is_empty()).ok_or_else(|| {
        ConsoleError::new(
            "NoSuchEntity",
            "The event was not found in this node’s copy of the audit log.",
        )
    })
}

/// Returns the latest changes to an entity, or to the whole account if `arn` is empty.
pub(crate) async fn changes(ctx: &PageContext<'_>, arn: &str) -> Result<Vec<Event>, ConsoleError> {
    let writes = [("ReadOnly", "false"), ("Failed", "false"), ("ResourceName", arn)];
    let mut found = search(ctx, lookup_request(&writes, 50)).await?;
    let is_change = |event: &Event| {
        event.get("/eventSource").starts_with("iam.")
            || SUMMARY_TEMPLATES.iter().any(|(name, _)| *name == event.name())
    };
    found.events.retain(is_change);
    // Sign-ins count as writes and may have filled the page.
    if found.events.len() < TIMELINE_MAX && !found.next.is_empty() {
        let iam_only = [writes.as_slice(), &[("EventSource", "iam.amazonaws.com")]].concat();
        let mut more = search(ctx, lookup_request(&iam_only, 50)).await?.events;
        more.retain(|event| found.events.iter().all(|e| e.record != event.record));
        found.events.extend(more);
        found.events.sort_by_key(|event| core::cmp::Reverse(event.time()));
    }
    found.events.truncate(TIMELINE_MAX);
    Ok(found.events)
}

#[derive(Template)]
#[template(path = "parts/timeline.html")]
struct Timeline<'a> {
    ctx: &'a PageContext<'a>,
    changes: &'a Result<Vec<Event>, ConsoleError>,
    all_changes_url: String,
}

/// Renders the result of [`changes`].
pub(crate) fn timeline(
    ctx: &PageContext<'_>,
    arn: &str,
    changes: &Result<Vec<Event>, ConsoleError>,
) -> Html {
    Html::render(&Timeline { ctx, changes, all_changes_url: link("/audit", &[("resource", arn)]) })
}

#[cfg(test)]
mod tests;

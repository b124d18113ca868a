//! Searches the audit trail, and puts its records into sentences.

use askama::Template;
use serde_json::Value;
use tidegate_policy::UnixMillis;
use tidegate_proto::audit::v1::{LookupAttribute, LookupEventsRequest, LookupEventsResponse};

use crate::{
    html::Html,
    kind::Kind,
    node::Refusal,
    request::link,
    visit::Visit,
    words::{self, short},
};

/// Changes in a timeline.
const TIMELINE_MAX: usize = 8;

/// The sentences of changes. `*` stands for a kind of entity, `{it}` for that entity, and any other
/// name in braces for a parameter of the request.
const SENTENCES: &[(&str, &str)] = &[
    ("Create*", "made the {kind} {it}"),
    ("Delete*", "deleted the {kind} {it}"),
    ("Update*", "changed the {kind} {it}"),
    ("Tag*", "tagged {it}"),
    ("Untag*", "took a tag off {it}"),
    ("Attach*Policy", "attached {policyArn} to {it}"),
    ("Detach*Policy", "detached {policyArn} from {it}"),
    ("Put*Policy", "wrote the policy {policyName} of {it}"),
    ("Delete*Policy", "deleted the policy {policyName} of {it}"),
    ("Put*PermissionsBoundary", "limited {it} to {permissionsBoundary}"),
    ("Delete*PermissionsBoundary", "removed the boundary of {it}"),
    ("AddUserToGroup", "added {userName} to {groupName}"),
    ("RemoveUserFromGroup", "took {userName} out of {groupName}"),
    ("CreateAccessKey", "gave {it} an access key"),
    ("UpdateAccessKey", "changed an access key of {it}"),
    ("DeleteAccessKey", "deleted an access key of {it}"),
    ("CreateLoginProfile", "gave {it} a password"),
    ("UpdateLoginProfile", "reset the password of {it}"),
    ("DeleteLoginProfile", "removed the password of {it}"),
    ("CreatePolicyVersion", "saved a new version of {policyArn}"),
    ("SetDefaultPolicyVersion", "put {versionId} of {policyArn} in force"),
    ("DeletePolicyVersion", "deleted {versionId} of {policyArn}"),
    ("UpdateAssumeRolePolicy", "changed who may use {roleName}"),
    ("Quarantine", "quarantined {it}"),
    ("LiftQuarantine", "lifted the quarantine of {it}"),
    ("RevokeSessions", "ended sessions of {it}"),
    ("EnableMFADevice", "added a second factor for {it}"),
    ("DeactivateMFADevice", "removed a second factor of {it}"),
    ("ChangePassword", "chose a new password"),
    ("UnlockUser", "unlocked {it}"),
    ("VoidSessions", "ended the sessions of {it}"),
];

/// A record in `CloudTrail`'s form.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) record: Value,
    /// True if an operator has distrusted the node that signed it.
    pub(crate) is_distrusted: bool,
}

/// A page of events, the newest first.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) events: Vec<Event>,
    pub(crate) next: String,
    /// The nodes whose latest events may be missing.
    pub(crate) gaps: Vec<String>,
}

/// The text at a JSON pointer; empty if there is none.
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

    pub(crate) fn error(&self) -> &str {
        // As at AWS, a failed sign-in has a message and no code.
        match self.get("/errorCode") {
            "" => self.get("/errorMessage"),
            code => code,
        }
    }

    pub(crate) fn time(&self) -> UnixMillis {
        words::read_time(self.get("/eventTime")).unwrap_or(UnixMillis(0))
    }

    pub(crate) fn date(&self) -> String {
        words::date(self.time())
    }

    /// The trail goes by the machine's clock, also where the cluster's was set.
    pub(crate) fn ago(&self, visit: &Visit<'_>) -> String {
        words::ago(self.time(), visit.node.machine_time())
    }

    pub(crate) fn page(&self) -> String {
        link("/event", &[("id", self.get("/eventID"))])
    }

    /// The token of the change that the call has made; empty if it has made none.
    pub(crate) fn token(&self) -> &str {
        let is_change =
            self.error().is_empty() && !self.get("/additionalEventData/position").is_empty();
        if is_change { self.get("/additionalEventData/token") } else { "" }
    }

    pub(crate) fn map(&self) -> String {
        link("/map", &[("change", self.token()), ("event", self.get("/eventID"))])
    }

    /// The ARN of the caller, or of its role.
    pub(crate) fn principal(&self) -> &str {
        match self.get("/userIdentity/sessionContext/sessionIssuer/arn") {
            "" => self.get("/userIdentity/arn"),
            issuer => issuer,
        }
    }

    /// The principal that the decisions are about. A service asks `Authorize` about others.
    pub(crate) fn subject(&self) -> &str {
        let asked = self.get("/requestParameters/principal");
        if self.name() == "Authorize" && !asked.is_empty() { asked } else { self.principal() }
    }

    pub(crate) fn who(&self) -> &str {
        let arn = self.get("/userIdentity/arn");
        let name = match arn.split_once(":assumed-role/") {
            Some((_, session)) => session,
            // A user may be called `root`, and must not pass for the root user.
            None if arn.ends_with("/root") => arn,
            None => short(arn),
        };
        let others = ["userName", "invokedBy", "accountId"]
            .map(|key| self.get(&format!("/userIdentity/{key}")));
        [name].into_iter().chain(others).find(|name| !name.is_empty()).unwrap_or("Somebody")
    }

    /// The name of the first resource.
    pub(crate) fn target(&self) -> &str {
        short(self.get("/resources/0/ARN")).trim_end_matches('*')
    }

    pub(crate) fn sentence(&self) -> String {
        let (who, name) = (self.who(), self.name());
        if !self.error().is_empty() {
            return format!("{who} tried {name}, and was refused");
        }
        let mut all = SENTENCES.iter().flat_map(|row| Kind::ALL.map(|kind| (row, kind)));
        let Some(((_, pattern), kind)) =
            all.find(|((key, _), kind)| key.replace('*', kind.title()) == name)
        else {
            return format!("{who} called {name}");
        };
        let filled = pattern.split(' ').map(|word| {
            match word.strip_prefix('{').and_then(|w| w.strip_suffix('}')) {
                None => word,
                Some("kind") => kind.word(),
                Some("it") if self.target().is_empty() => who,
                Some("it") => self.target(),
                Some(parameter) => short(self.get(&format!("/requestParameters/{parameter}"))),
            }
        });
        format!("{who} {}", filled.collect::<Vec<_>>().join(" "))
    }
}

/// A search for the events that have all these attributes. An empty value asks for nothing.
pub(crate) fn having(attributes: &[(&str, &str)], page_size: u32) -> LookupEventsRequest {
    let given = attributes.iter().filter(|(_, value)| !value.is_empty());
    let lookup_attributes = given
        .map(|&(key, value)| LookupAttribute {
            attribute_key: key.to_owned(),
            attribute_value: value.to_owned(),
        })
        .collect();
    LookupEventsRequest { lookup_attributes, page_size, ..LookupEventsRequest::default() }
}

pub(crate) async fn search(
    visit: &Visit<'_>,
    request: LookupEventsRequest,
) -> Result<Found, Refusal> {
    visit.require("cloudtrail:LookupEvents", "*")?;
    let answer: LookupEventsResponse =
        visit.grpc("/tidegate.audit.v1.AuditService/LookupEvents", &request).await?;
    let events = answer.events.iter().map(|event| Event {
        record: serde_json::from_str(&event.record).unwrap_or_default(),
        is_distrusted: event.distrusted,
    });
    Ok(Found {
        events: events.collect(),
        next: answer.next_page_token,
        gaps: answer.gaps.iter().map(|gap| format!("{} in {}", gap.node, gap.region)).collect(),
    })
}

pub(crate) async fn by_id(visit: &Visit<'_>, id: &str) -> Result<Event, Refusal> {
    let found = search(visit, having(&[("EventId", id)], 1)).await?.events.pop();
    found.filter(|_| !id.is_empty()).ok_or_else(|| {
        Refusal::new("NoSuchEntity", "This node’s copy of the trail has no such event.")
    })
}

/// The latest changes of an entity, or with an empty ARN those of the whole account.
pub(crate) async fn changes(visit: &Visit<'_>, arn: &str) -> Result<Vec<Event>, Refusal> {
    let mut found =
        search(visit, having(&[("ReadOnly", "false"), ("ResourceName", arn)], 50)).await?;
    let is_change = |event: &Event| {
        event.error().is_empty()
            && (event.get("/eventSource").starts_with("iam.")
                || SENTENCES.iter().any(|(name, _)| *name == event.name()))
    };
    found.events.retain(is_change);
    // Sign-ins count as writes, and may have filled the page.
    if found.events.len() < TIMELINE_MAX && !found.next.is_empty() {
        let of_iam =
            [("ReadOnly", "false"), ("ResourceName", arn), ("EventSource", "iam.amazonaws.com")];
        let mut more = search(visit, having(&of_iam, 50)).await?.events;
        more.retain(|event| {
            is_change(event) && found.events.iter().all(|e| e.record != event.record)
        });
        found.events.extend(more);
        found.events.sort_by_key(|event| core::cmp::Reverse(event.time()));
    }
    found.events.truncate(TIMELINE_MAX);
    Ok(found.events)
}

#[derive(Template)]
#[template(path = "parts/timeline.html")]
struct Timeline<'a> {
    visit: &'a Visit<'a>,
    changes: &'a Result<Vec<Event>, Refusal>,
    all: String,
}

/// Draws the result of [`changes`].
pub(crate) fn timeline(
    visit: &Visit<'_>,
    arn: &str,
    changes: &Result<Vec<Event>, Refusal>,
) -> Html {
    Html::of(&Timeline { visit, changes, all: link("/audit", &[("on", arn)]) })
}

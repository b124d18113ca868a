//! Formats events as `CloudTrail` records.

use std::borrow::Cow;

use serde_json::{Map, Value, json};
use tidegate_authn::merkle;
use tidegate_base::{ArnRef, UnixMillis};

use crate::{Check, Event, Identity, event::short_name, resource_type, uuid};

/// An event with its position in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedEvent {
    /// The event.
    pub event: Event,
    /// The node that signed it.
    pub node: u64,
    /// The event's sequence number at that node.
    pub sequence: u64,
    /// True if a voter recovered it from the Raft log because the serving node wrote no event.
    pub is_recovered: bool,
}

/// Removes null and empty members from an object.
fn without_empty(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, v| !(v.is_null() || v == "" || v.as_array().is_some_and(Vec::is_empty)));
    }
    object
}

fn depth(value: &Value) -> usize {
    let deepest = match value {
        Value::Array(items) => items.iter().map(depth).max(),
        Value::Object(members) => members.values().map(depth).max(),
        _ => None,
    };
    1 + deepest.unwrap_or(0)
}

/// Parses an event's members. Deeply nested JSON stays a string, because it would make the whole
/// log file unparsable.
fn parse_members(text: &str) -> Value {
    let value = serde_json::from_str(text).unwrap_or_default();
    if depth(&value) > 16 { json!({ "unparsed": text }) } else { value }
}

fn account(number: u64) -> Option<String> {
    (number != 0).then(|| format!("{number:012}"))
}

fn session_context(identity: &Identity) -> Value {
    let kind = match resource_type(&identity.issuer_arn) {
        "AWS::IAM::Role" => "Role",
        "AWS::IAM::User" => "IAMUser",
        _ => "Root",
    };
    let issuer = without_empty(json!({
        "type": kind,
        "principalId": identity.issuer_id,
        "arn": identity.issuer_arn,
        "accountId": account(identity.account),
        "userName": (kind != "Root").then(|| short_name(&identity.issuer_arn)),
    }));
    let federation = json!({ "federatedProvider": identity.provider, "attributes": {} });
    without_empty(json!({
        "sessionIssuer": (!identity.issuer_arn.is_empty()).then_some(issuer),
        "attributes": {
            "creationDate": UnixMillis(identity.issued).to_string(),
            "mfaAuthenticated": identity.has_mfa.to_string(),
        },
        "sourceIdentity": identity.source_identity,
        "webIdFederationData": identity.provider.contains(":oidc-provider/").then_some(federation),
    }))
}

fn user_identity(identity: &Identity) -> Value {
    let is_federated = matches!(&*identity.kind, "SAMLUser" | "WebIdentityUser");
    without_empty(json!({
        "type": identity.kind,
        "principalId": identity.principal_id,
        "arn": identity.arn,
        "accountId": account(identity.account),
        "accessKeyId": identity.access_key,
        "userName": (is_federated || identity.kind == "IAMUser").then_some(&identity.name),
        "identityProvider": is_federated.then_some(&identity.provider),
        "invokedBy": (identity.kind == "AWSService").then_some(&identity.provider),
        "sessionContext": (identity.issued != 0).then(|| session_context(identity)),
    }))
}

fn resource(arn: &str) -> Value {
    let account = ArnRef::parse(arn).map(|arn| arn.account);
    without_empty(json!({ "ARN": arn, "accountId": account, "type": resource_type(arn) }))
}

fn decision(check: &Check) -> Value {
    without_empty(json!({
        "action": check.action,
        "resource": check.resource,
        "effect": check.effect,
        "policyType": check.policy_type,
        "statements": check.statements,
    }))
}

/// Returns the `eventSource` of a service.
pub(crate) fn source(service: &str) -> Cow<'static, str> {
    match service {
        "iam" => "iam.amazonaws.com".into(),
        "tidegate" => "tidegate.dev".into(),
        _ => [service, ".amazonaws.com"].concat().into(),
    }
}

impl Event {
    /// Returns the `eventSource`. Tools derive an action's service prefix from it.
    pub fn source(&self) -> String {
        source(&self.service).into_owned()
    }

    /// Returns the `awsRegion`. AWS reports global services, and the root user's sign-ins, in
    /// `us-east-1`.
    pub(crate) fn aws_region(&self) -> &str {
        match (self.service.as_str(), self.identity.kind.as_str()) {
            ("iam" | "organizations", _) | ("signin", "Root") => "us-east-1",
            _ => &self.region,
        }
    }

    fn type_name(&self) -> &'static str {
        if self.is_report {
            "AwsServiceEvent"
        } else if self.service == "signin" && !self.name.contains("OAuth2") {
            "AwsConsoleSignIn"
        } else {
            "AwsApiCall"
        }
    }

    /// Returns a hash of the caller, operation and outcome. Two events with the same id are
    /// duplicates only if this also matches.
    pub fn content_hash(&self) -> u64 {
        let identity = &self.identity;
        let parts = [
            &self.name,
            &identity.principal_id,
            &identity.access_key,
            &self.address,
            &self.request,
            &self.error_code,
        ];
        let hash = merkle::leaf(parts.map(String::as_bytes).into_iter().chain([&self.id[..]]));
        hash.first_chunk().copied().map_or(0, u64::from_be_bytes)
    }
}

impl LoggedEvent {
    fn additional_data(&self) -> Option<Value> {
        let event = &self.event;
        if event.identity.kind == "AWSAccount" {
            return None;
        }
        let mut data: Map<_, _> = event.facts.iter().map(|(k, v)| (k.clone(), json!(v))).collect();
        data.insert("decisions".to_owned(), event.checks.iter().map(decision).collect());
        data.insert("node".to_owned(), json!(format!("n{}", self.node)));
        data.insert("sequence".to_owned(), json!(self.sequence));
        Some(without_empty(Value::Object(data)))
    }

    /// Returns the `CloudTrail` record (version 1.11).
    pub fn record(&self) -> Value {
        let event = &self.event;
        let tls = event.tls.split_once(' ').map(|(version, suite)| {
            json!({
                "tlsVersion": version,
                "cipherSuite": suite,
                "clientProvidedHostHeader": event.host,
            })
        });
        let mut record = without_empty(json!({
            "eventVersion": "1.11",
            "userIdentity": user_identity(&event.identity),
            "eventTime": UnixMillis(event.time).to_string(),
            "eventSource": event.source(),
            "eventName": event.name,
            "awsRegion": event.aws_region(),
            "sourceIPAddress": event.address,
            "userAgent": event.user_agent,
            "errorCode": event.error_code,
            "errorMessage": event.error_message,
            "additionalEventData": self.additional_data(),
            "requestID": if event.request_id.is_empty() {
                uuid(&event.id)
            } else {
                event.request_id.clone()
            },
            "eventID": uuid(&event.id),
            "readOnly": event.read_only,
            "resources": event.resources.iter().map(|arn| resource(arn)).collect::<Value>(),
            "eventType": event.type_name(),
            "managementEvent": !event.is_data,
            "recipientAccountId": account(event.account),
            "sharedEventID": (!event.shared_id.is_empty()).then(|| uuid(&event.shared_id)),
            "eventCategory": if event.is_data { "Data" } else { "Management" },
            "tlsDetails": tls,
            "addendum": self.is_recovered.then(|| json!({ "reason": "SERVICE_OUTAGE" })),
        }));
        if let Some(members) = record.as_object_mut() {
            for (name, text) in
                [("requestParameters", &event.request), ("responseElements", &event.response)]
            {
                members.insert(name.to_owned(), parse_members(text));
            }
        }
        record
    }

    /// Returns the event in the format of a `LookupEvents` response.
    pub fn to_lookup_event(&self) -> Value {
        let event = &self.event;
        let resource = |arn: &String| {
            let kind = resource_type(arn);
            let has_name = matches!(kind, "AWS::IAM::User" | "AWS::IAM::Group" | "AWS::IAM::Role")
                && event.service != "sts";
            json!({
                "ResourceType": kind,
                "ResourceName": if has_name { short_name(arn) } else { arn },
            })
        };
        let mut entry = without_empty(json!({
            "EventId": uuid(&event.id),
            "EventName": event.name,
            "ReadOnly": event.read_only.to_string(),
            "AccessKeyId": event.identity.access_key,
            "EventTime": event.time / 1_000,
            "EventSource": event.source(),
            "Username": event.identity.name,
            "CloudTrailEvent": self.record().to_string(),
        }));
        if let Some(members) = entry.as_object_mut() {
            let issued = event.credential_resources().into_iter();
            let issued =
                issued.map(|(kind, name)| json!({ "ResourceType": kind, "ResourceName": name }));
            let resources = event.resources.iter().map(resource).chain(issued);
            members.insert("Resources".to_owned(), resources.collect());
        }
        entry
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deeply_nested_request_keeps_file_parsable() {
        let event = Event { request: "[".repeat(127) + &"]".repeat(127), ..Event::default() };
        let file = crate::files::records(&[crate::Block::default().logged_event(0, event)]);
        assert!(serde_json::from_str::<Value>(&file).is_ok());
    }

    #[test]
    fn global_events_are_in_us_east_1() {
        for (service, kind, expected) in [
            ("iam", "IAMUser", "us-east-1"),
            ("organizations", "IAMUser", "us-east-1"),
            ("signin", "Root", "us-east-1"),
            ("signin", "IAMUser", "home"),
            ("sts", "Root", "home"),
            ("tidegate", "Root", "home"),
        ] {
            let identity = Identity { kind: kind.into(), ..Identity::default() };
            let (service, region) = (service.into(), "home".into());
            let event = Event { service, region, identity, ..Event::default() };
            assert_eq!(event.aws_region(), expected, "{event:?}");
        }
    }

    #[test]
    fn shares_only_successes_and_denials() {
        let copy = |code: &str| {
            let mut event = Event {
                service: "sts".into(),
                account: 1,
                shared_with: 2,
                request: "{}".into(),
                ..Event::default()
            };
            event.fail(code, "arn:aws:iam::000000000001:user/ada");
            event.split_cross_account().map(|copy| copy.request + &copy.error_message)
        };
        assert_eq!(
            [copy(""), copy("AccessDenied"), copy("ValidationError")],
            [Some("{}".into()), Some(String::new()), None]
        );
    }
}

//! The `CloudTrail` API over the audit log.
//!
//! Each sink that writes files appears as a trail. Logging is always on, so the operations that
//! would reconfigure a trail fail.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::HeaderName;
use serde_json::{Value, json};
use tidegate_archive::Archive;
use tidegate_audit::{LoggedEvent, SinkStatus, files::fingerprint};
use tidegate_audit_log::{
    AuditLog, DAY_MILLIS, pull,
    search::{AuditReader, Search, SearchResults, invalid},
    sinks,
};
use tidegate_base::UnixMillis;
use tidegate_service::{Reason, ServiceError};

use crate::{condition_keys::requested_region, context::Context, error::ApiError};

/// The response header that lists the nodes whose latest events may be missing.
const GAPS_HEADER: HeaderName = HeaderName::from_static("x-tidegate-gaps");
/// The response header that has the time before which a search knows of no events.
const COVERED_SINCE_HEADER: HeaderName = HeaderName::from_static("x-tidegate-covered-since");
/// The response header that lists other reasons why events may be missing.
pub(super) const CAVEATS_HEADER: HeaderName = HeaderName::from_static("x-tidegate-caveats");
/// The name of the placeholder trail that is reported when no sink writes files.
const DEFAULT_TRAIL: &str = "tidegate";
/// Maximum events per page, as in AWS.
const RESULTS_MAX: usize = 50;
/// `ListTags` ignores the resources after this many.
const TAGGED_RESOURCES: usize = 20;
/// A signing key that is in use is announced at least this often.
const KEY_ANNOUNCEMENT_INTERVAL_MS: u64 = DAY_MILLIS;
/// The request members that handlers may read, as the `CloudTrail` API reference spells them.
const MEMBERS: [&str; 12] = [
    "AttributeKey",
    "AttributeValue",
    "EndTime",
    "EventCategory",
    "LookupAttributes",
    "MaxResults",
    "Name",
    "NextToken",
    "ResourceIdList",
    "StartTime",
    "TrailName",
    "trailNameList",
];

pub(crate) async fn lookup_events(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    let (log, reader) = authorize(cx, "*")?;
    let limit =
        member(input, "MaxResults").map_or(Some(RESULTS_MAX), |n| n.as_u64()?.try_into().ok());
    let limit = limit.filter(|limit| (1..=RESULTS_MAX).contains(limit));
    let pair = |a| (text(a, "AttributeKey").to_owned(), text(a, "AttributeValue").to_owned());
    let search = Search {
        attributes: list(input, "LookupAttributes").map(pair).collect(),
        region: Some(requested_region(cx.caller()?).unwrap_or(cx.endpoint_region()).to_owned()),
        start: time(input, "StartTime")?,
        end: time(input, "EndTime")?.map(|second| second.saturating_add(999)),
        limit: limit.ok_or_else(|| {
            invalid("InvalidMaxResultsException", "MaxResults must be between 1 and 50.")
        })?,
        token: text(input, "NextToken").to_owned(),
    };
    let found = match text(input, "EventCategory") {
        "" => reader.search(log, &search).await?,
        "insight" => SearchResults::default(),
        _ => {
            let message = "EventCategory must be insight.";
            return Err(invalid("InvalidEventCategoryException", message).into());
        }
    };
    if found.covered_since > 0 {
        cx.set_header(COVERED_SINCE_HEADER, &UnixMillis(found.covered_since).to_string());
    }
    if !found.caveats.is_empty() {
        let caveats: Vec<String> = found.caveats.iter().map(ToString::to_string).collect();
        cx.set_header(CAVEATS_HEADER, &caveats.join("; "));
    }
    let token = found.next_token;
    let events: Value = found.events.iter().map(LoggedEvent::to_lookup_event).collect();
    respond(cx, json!({ "Events": events, "NextToken": (!token.is_empty()).then_some(token) }))
}

pub(crate) async fn list_public_keys(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    let (log, _) = authorize(cx, "*")?;
    let now = cx.real_now().0;
    let start = time(input, "StartTime")?.unwrap_or(now);
    let end = time(input, "EndTime")?.unwrap_or(now);
    let keys = log.with_archive(Archive::public_keys).await?.into_iter();
    let keys = keys
        .filter(|(_, first, last)| {
            first.saturating_sub(KEY_ANNOUNCEMENT_INTERVAL_MS) <= end
                && start <= last + KEY_ANNOUNCEMENT_INTERVAL_MS
        })
        .map(|(key, first, last)| {
            json!({
                "Value": BASE64_STANDARD.encode(&key),
                "Fingerprint": fingerprint(&key),
                "ValidityStartTime": first / 1_000,
                "ValidityEndTime": (last + KEY_ANNOUNCEMENT_INTERVAL_MS) / 1_000,
            })
        });
    respond(cx, json!({ "PublicKeyList": keys.collect::<Value>() }))
}

pub(crate) async fn describe_trails(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    let trails = matching_trails(cx, input).await?;
    respond(cx, json!({ "trailList": trails }))
}

pub(crate) async fn list_trails(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    let trails = matching_trails(cx, input).await?;
    respond(cx, json!({ "Trails": trails }))
}

async fn matching_trails(cx: &Context, input: &Value) -> Result<Value, ServiceError> {
    let (log, reader) = authorize(cx, "*")?;
    let names: Vec<&str> = list(input, "trailNameList").filter_map(Value::as_str).collect();
    let mut trails = Trail::all(cx, reader.sinks(log).await?)?;
    trails.retain(|trail| names.is_empty() || names.iter().any(|name| trail.has_name(name)));
    Ok(trails.iter().map(Trail::describe).collect())
}

pub(crate) async fn list_tags(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    if list(input, "ResourceIdList").next().is_none() {
        authorize(cx, "*")?;
    }
    let mut resources = Vec::new();
    for arn in list(input, "ResourceIdList").take(TAGGED_RESOURCES) {
        let trail = Trail::find(cx, arn.as_str().unwrap_or_default()).await?;
        resources.push(json!({ "ResourceId": trail.arn, "TagsList": [] }));
    }
    respond(cx, json!({ "ResourceTagList": resources }))
}

pub(crate) async fn get_trail(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    let trail = Trail::find(cx, trail_name(input)).await?;
    respond(cx, json!({ "Trail": trail.describe() }))
}

pub(crate) async fn get_trail_status(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    let SinkStatus { delivered, digested, error, .. } =
        Trail::find(cx, trail_name(input)).await?.status;
    let seconds = |millis: u64| (millis > 0).then_some(millis / 1_000);
    let status = json!({
        "IsLogging": true,
        "LatestDeliveryTime": seconds(delivered),
        "LatestDigestDeliveryTime": seconds(digested),
        "LatestDeliveryError": (!error.is_empty()).then_some(error),
    });
    respond(cx, status)
}

pub(crate) async fn get_event_selectors(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    let trail = Trail::find(cx, trail_name(input)).await?;
    let selector = json!({
        "ReadWriteType": "All",
        "IncludeManagementEvents": true,
        "DataResources": [],
        "ExcludeManagementEventSources": [],
    });
    respond(cx, json!({ "TrailARN": trail.arn, "EventSelectors": [selector] }))
}

pub(crate) async fn get_insight_selectors(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    Trail::find(cx, trail_name(input)).await?;
    Err(invalid("InsightNotEnabledException", "Insights are not enabled for this trail.").into())
}

/// Rejects any change to a trail. A caller without the permission gets `AccessDenied` instead.
pub(crate) async fn reject_change(cx: &Context, input: &Value) -> Result<Value, ApiError> {
    match Trail::find(cx, trail_name(input)).await {
        Err(error) if error.reason == Reason::AccessDenied => Err(error.into()),
        _ => {
            let message = "Logging is always on, and trails cannot be modified.";
            Err(invalid("OperationNotPermittedException", message).into())
        }
    }
}

/// Authorizes the operation's own action on `resource` in the caller's account.
fn authorize<'cx>(
    cx: &'cx Context,
    resource: &str,
) -> Result<(&'cx AuditLog, AuditReader), ServiceError> {
    let log = cx.audit_log()?;
    Ok((log, AuditReader::authorize(log, cx.caller()?, "", &cx.operation().action(), resource)?))
}

/// Returns `output`, and sets [`GAPS_HEADER`] if any node's events may be missing.
fn respond(cx: &Context, output: Value) -> Result<Value, ApiError> {
    let gaps = pull::gaps(cx.audit_log()?);
    if !gaps.is_empty() {
        let nodes: Vec<String> = gaps.iter().map(|(node, ..)| node.to_string()).collect();
        cx.set_header(GAPS_HEADER, &nodes.join(","));
    }
    Ok(output)
}

/// A sink that writes files, as the caller's account sees it.
struct Trail {
    arn: String,
    status: SinkStatus,
}

impl Trail {
    fn all(cx: &Context, sinks: Vec<(u64, SinkStatus)>) -> Result<Vec<Self>, ServiceError> {
        let statuses = sinks.into_iter().map(|(_, status)| status);
        let mut statuses: Vec<_> = statuses.filter(|status| !status.bucket.is_empty()).collect();
        if statuses.is_empty() {
            let view = cx.current_view()?;
            let region =
                view.directory.nodes().next().map_or(cx.node_region(), |node| &node.region);
            statuses.push(SinkStatus {
                name: DEFAULT_TRAIL.to_owned(),
                region: region.to_owned(),
                ..SinkStatus::default()
            });
        }
        let caller = cx.caller()?;
        let (partition, account) = (caller.state.partition(), caller.account);
        let arn = |SinkStatus { region, name, .. }: &SinkStatus| {
            format!("arn:{partition}:cloudtrail:{region}:{account}:trail/{name}")
        };
        Ok(statuses.into_iter().map(|status| Self { arn: arn(&status), status }).collect())
    }

    /// Finds a trail by name or ARN, and authorizes the operation on it (on `*` if there is none).
    async fn find(cx: &Context, name: &str) -> Result<Self, ServiceError> {
        let find = |trails: Vec<Self>| trails.into_iter().find(|trail| trail.has_name(name));
        let unredacted = sinks::statuses(cx.audit_log()?, cx.caller()?.account).await?;
        let arn = find(Self::all(cx, unredacted)?).map(|trail| trail.arn);
        let (log, reader) = authorize(cx, arn.as_deref().unwrap_or("*"))?;
        find(Self::all(cx, reader.sinks(log).await?)?)
            .ok_or_else(|| invalid("TrailNotFoundException", format!("Unknown trail: {name:.256}")))
    }

    fn has_name(&self, name: &str) -> bool {
        self.arn == name || self.status.name == name
    }

    fn describe(&self) -> Value {
        let SinkStatus { name, bucket, prefix, region, .. } = &self.status;
        json!({
            "Name": name,
            "TrailARN": self.arn,
            "HomeRegion": region,
            "S3BucketName": bucket,
            "S3KeyPrefix": (!prefix.is_empty()).then_some(prefix),
            "IncludeGlobalServiceEvents": true,
            "IsMultiRegionTrail": true,
            "LogFileValidationEnabled": !bucket.is_empty(),
            "HasCustomEventSelectors": false,
            "HasInsightSelectors": false,
            "IsOrganizationTrail": false,
        })
    }
}

/// Returns a request member. No service model is bundled, so names are checked against a list.
fn member<'v>(input: &'v Value, name: &str) -> Option<&'v Value> {
    debug_assert!(MEMBERS.contains(&name), "`{name}` is not a member of a CloudTrail request");
    input.get(name)
}

fn trail_name(input: &Value) -> &str {
    member(input, "Name")
        .or_else(|| member(input, "TrailName"))
        .and_then(Value::as_str)
        .unwrap_or_default()
}

fn text<'v>(input: &'v Value, name: &str) -> &'v str {
    member(input, name).and_then(Value::as_str).unwrap_or_default()
}

fn list<'v>(input: &'v Value, name: &str) -> impl Iterator<Item = &'v Value> + use<'v> {
    member(input, name).and_then(Value::as_array).into_iter().flatten()
}

/// Parses a timestamp field into milliseconds, truncated to whole seconds like event times.
fn time(input: &Value, name: &str) -> Result<Option<u64>, ServiceError> {
    let parse = |value: &Value| {
        Duration::try_from_secs_f64(value.as_f64()?).ok()?.as_secs().checked_mul(1_000)
    };
    let malformed =
        || invalid("InvalidTimeRangeException", format!("{name} is not a valid timestamp."));
    member(input, name).map(|value| parse(value).ok_or_else(malformed)).transpose()
}

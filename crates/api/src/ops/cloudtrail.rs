//! `CloudTrail`'s JSON protocol, at the same address as IAM and STS.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header, request::Parts};
use http_body_util::Full;
use serde_json::{Value, json};
use tidegate_audit::{Found, SinkStatus, files::fingerprint, members};
use tidegate_authn::{AuthnError, Presented};
use tidegate_aws_protocol::{AwsError, Code};
use tidegate_service::{Caller, Reason, ServiceError};

use crate::authenticate::{self, Came, GLOBAL};
use crate::{audit::record, context};
use tidegate_audit_log::{
    pull,
    search::{Reader, Search, invalid},
    sinks,
};
use tidegate_cluster::cluster::Cluster;
use tidegate_frontend::aws::{
    call::throttled,
    headers::{self, Wanted},
};
use tidegate_net::telemetry::metrics::ReasonLabel;

const SERVICE: &str = "cloudtrail";
/// The header that names the operation.
const TARGET: &str = "x-amz-target";
/// The header that names the nodes whose latest events may be missing.
const GAPS: &str = "x-tidegate-gaps";
/// The name of the trail while no sink gets files.
const ALWAYS: &str = "tidegate";
/// The members of requests that are recorded. Others could pass for those of another operation.
const MEMBERS: &str = "Name TrailName trailNameList ResourceIdList LookupAttributes StartTime EndTime \
    MaxResults EventCategory S3BucketName S3KeyPrefix EventSelectors IsMultiRegionTrail \
    EnableLogFileValidation IncludeGlobalServiceEvents";
/// Events of a page, as at AWS.
const RESULTS_MAX: usize = 50;

/// True for a request in the JSON protocol.
pub(super) fn is_meant(parts: &Parts) -> bool {
    parts
        .headers
        .get(TARGET)
        .and_then(|value| value.to_str().ok())
        .is_some_and(|target| target.contains("CloudTrail_20131101."))
}

/// Any region of the cluster may be signed for: `validate-logs` finds files by its client's region.
pub(super) fn check_scope(cluster: &Cluster, presented: &Presented) -> Result<(), AuthnError> {
    if !presented.signs(TARGET) {
        return Err(AuthnError::IncompleteSignature("'X-Amz-Target' must be a 'SignedHeader'"));
    }
    let view = cluster.views.load();
    let regions: Vec<&str> =
        view.directory.nodes().map(|node| &*node.region).chain([GLOBAL]).collect();
    presented.check_scope(SERVICE, &regions)
}

fn answer(cluster: &Cluster, id: &str, status: StatusCode, body: &Value) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.to_string().into()));
    *response.status_mut() = status;
    headers::write(cluster, response.headers_mut(), id, None);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-amz-json-1.1"));
    response
}

/// A refusal, under `CloudTrail`'s own exception where there is one.
pub(super) fn refused(
    cluster: &Cluster,
    id: &str,
    refusal: &AwsError,
    exception: Option<&str>,
) -> Response<Full<Bytes>> {
    let (code, _, is_callers_fault) = refusal.code.row();
    cluster.metrics.refused.get_or_create(&ReasonLabel { reason: code.to_owned() }).inc();
    record::refused_as(refusal, exception);
    let name = exception.unwrap_or(match refusal.code {
        Code::AccessDenied => "AccessDeniedException",
        Code::InvalidClientTokenId => "UnrecognizedClientException",
        Code::SignatureDoesNotMatch => "InvalidSignatureException",
        Code::ExpiredToken => "ExpiredTokenException",
        Code::Throttling => "ThrottlingException",
        _ => code,
    });
    let status =
        if is_callers_fault { StatusCode::BAD_REQUEST } else { StatusCode::SERVICE_UNAVAILABLE };
    answer(cluster, id, status, &json!({ "__type": name, "message": refusal.message }))
}

async fn caller(cluster: &Cluster, came: &Came<'_>) -> Result<Caller, AwsError> {
    cluster.check_ready()?;
    let wanted = Wanted::read(cluster, came.parts.uri.path(), &came.parts.headers)?;
    context::view(cluster, &wanted.before, &[]).await?;
    let (_, caller) = authenticate::caller(cluster, came).await?;
    if let Some(place) = came.place {
        place.belongs_to(caller.account.as_u64());
    }
    Ok(caller)
}

pub(super) async fn serve(cluster: &Cluster, came: &Came<'_>, id: &str) -> Response<Full<Bytes>> {
    let target = authenticate::header(came.parts, TARGET).unwrap_or_default();
    // A made-up name could pass for another service's call, or for an alarm.
    let actions = tidegate_policy::catalogue::service(SERVICE)
        .map(tidegate_policy::catalogue::Service::actions)
        .unwrap_or_default();
    let known = actions.iter().find(|action| target.rsplit('.').next() == Some(action.name));
    let operation = known.map_or("UnknownOperation", |action| action.name);
    record::name(SERVICE, operation);
    let caller = match caller(cluster, came).await {
        Ok(caller) => caller,
        Err(refusal) => return refused(cluster, id, &refusal, None),
    };
    let Some(_share) = cluster.calls.take(caller.account.as_u64()) else {
        return refused(cluster, id, &throttled(), None);
    };
    cluster.uses.accesses.note_call(
        &caller.resolved.principal,
        SERVICE,
        operation,
        cluster.platform.wall(),
    );
    match run(cluster, &caller, operation, came.body).await {
        Ok(body) => {
            let mut response = answer(cluster, id, StatusCode::OK, &body);
            let gaps: Vec<String> =
                pull::gaps(cluster).iter().map(|(node, ..)| node.to_string()).collect();
            if let Some(gaps) =
                HeaderValue::try_from(gaps.join(",")).ok().filter(|gaps| !gaps.is_empty())
            {
                response.headers_mut().insert(GAPS, gaps);
            }
            response
        }
        Err(error) => {
            let exception = error
                .details
                .iter()
                .find(|(key, _)| *key == "exception")
                .map(|(_, name)| name.clone());
            refused(cluster, id, &error.into(), exception.as_deref())
        }
    }
}

fn text<'v>(input: &'v Value, name: &str) -> &'v str {
    input.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn list<'v>(input: &'v Value, name: &str) -> impl Iterator<Item = &'v Value> + use<'v> {
    input.get(name).and_then(Value::as_array).into_iter().flatten()
}

/// The start of the second that a member names, in milliseconds. Records have whole seconds.
fn time(input: &Value, name: &str) -> Result<Option<u64>, ServiceError> {
    let read = |value: &Value| {
        core::time::Duration::try_from_secs_f64(value.as_f64()?).ok()?.as_secs().checked_mul(1_000)
    };
    let wrong = || invalid("InvalidTimeRangeException", format!("{name} is no time."));
    input.get(name).map(|value| read(value).ok_or_else(wrong)).transpose()
}

async fn lookup(cluster: &Cluster, reader: Reader, input: &Value) -> Result<Value, ServiceError> {
    let limit = input.get("MaxResults").map_or(Some(RESULTS_MAX), |n| n.as_u64()?.try_into().ok());
    let limit = limit.filter(|limit| (1..=RESULTS_MAX).contains(limit));
    let pair = |a| (text(a, "AttributeKey").to_owned(), text(a, "AttributeValue").to_owned());
    let search = Search {
        attributes: list(input, "LookupAttributes").map(pair).collect(),
        start: time(input, "StartTime")?,
        end: time(input, "EndTime")?.map(|second| second.saturating_add(999)),
        limit: limit.ok_or_else(|| {
            invalid("InvalidMaxResultsException", "MaxResults lies between 1 and 50.")
        })?,
        token: text(input, "NextToken").to_owned(),
    };
    let (events, token) = match text(input, "EventCategory") {
        "" => reader.search(cluster, &search).await?,
        "insight" => Default::default(),
        _ => return Err(invalid("InvalidEventCategoryException", "The only category is insight.")),
    };
    Ok(
        json!({ "Events": events.iter().map(Found::listed).collect::<Value>(), "NextToken": (!token.is_empty()).then_some(token) }),
    )
}

/// A sink that gets files, as one account sees it.
struct Trail {
    arn: String,
    status: SinkStatus,
}

impl Trail {
    fn all(cluster: &Cluster, caller: &Caller, sinks: Vec<(u64, SinkStatus)>) -> Vec<Self> {
        let mut all: Vec<_> = sinks
            .into_iter()
            .map(|(_, status)| status)
            .filter(|status| !status.bucket.is_empty())
            .collect();
        if all.is_empty() {
            let home =
                cluster.views.load().directory.nodes().next().map(|node| node.region.clone());
            all.push(SinkStatus {
                name: ALWAYS.to_owned(),
                region: home.unwrap_or_default(),
                ..SinkStatus::default()
            });
        }
        let (partition, account) = (caller.state.partition(), caller.account);
        let arn = |s: &SinkStatus| {
            format!("arn:{partition}:cloudtrail:{}:{account}:trail/{}", s.region, s.name)
        };
        all.into_iter().map(|status| Self { arn: arn(&status), status }).collect()
    }

    fn is(&self, name: &str) -> bool {
        self.arn == name || self.status.name == name
    }

    fn described(&self) -> Value {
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

    fn answer(&self, operation: &str) -> Result<Value, ServiceError> {
        let SinkStatus { delivered, digested, error, .. } = &self.status;
        let seconds = |millis: &u64| (*millis > 0).then_some(millis / 1_000);
        Ok(match operation {
            "GetTrail" => json!({ "Trail": self.described() }),
            "GetTrailStatus" => json!({
                "IsLogging": true,
                "LatestDeliveryTime": seconds(delivered),
                "LatestDigestDeliveryTime": seconds(digested),
                "LatestDeliveryError": (!error.is_empty()).then_some(error),
            }),
            "GetEventSelectors" => json!({
                "TrailARN": self.arn,
                "EventSelectors": [{
                    "ReadWriteType": "All",
                    "IncludeManagementEvents": true,
                    "DataResources": [],
                    "ExcludeManagementEventSources": [],
                }],
            }),
            _ => return Err(invalid("InsightNotEnabledException", "The trail has no insights.")),
        })
    }
}

async fn public_keys(cluster: &Cluster, input: &Value) -> Result<Value, ServiceError> {
    /// A key is announced at least once in this time while it is in use, in milliseconds.
    const SLACK: u64 = 86_400_000;
    let now = cluster.platform.real_wall().0;
    let (start, end) =
        (time(input, "StartTime")?.unwrap_or(now), time(input, "EndTime")?.unwrap_or(now));
    let keys = cluster.trail.with(tidegate_archive::Archive::public_keys).await?.into_iter();
    let keys = keys
        .filter(|(_, first, last)| first.saturating_sub(SLACK) <= end && start <= last + SLACK)
        .map(|(key, first, last)| {
            json!({
                "Value": BASE64_STANDARD.encode(&key),
                "Fingerprint": fingerprint(&key),
                "ValidityStartTime": first / 1_000,
                "ValidityEndTime": (last + SLACK) / 1_000,
            })
        });
    Ok(json!({ "PublicKeyList": keys.collect::<Value>() }))
}

async fn run(
    cluster: &Cluster,
    caller: &Caller,
    operation: &str,
    body: &[u8],
) -> Result<Value, ServiceError> {
    let input = serde_json::from_slice(body).ok().filter(Value::is_object);
    let input =
        &input.ok_or_else(|| invalid("SerializationException", "The body is no JSON object."))?;
    record::request(|sieve| {
        let known =
            MEMBERS.split(' ').filter_map(|name| Some((members::name(name), input.get(name)?)));
        known
            .filter_map(|(name, value)| sieve.json(&name, value).map(|value| (name, value)))
            .collect()
    });
    let admit = |resource: &str| {
        Reader::admit(cluster, caller, "", &format!("{SERVICE}:{operation}"), resource)
    };
    // The permission is checked on the trail that was found.
    let find = async |name: &str| {
        let known = Trail::all(cluster, caller, sinks::statuses(cluster, caller.account).await?);
        let reader =
            admit(known.iter().find(|trail| trail.is(name)).map_or("*", |trail| &trail.arn))?;
        let found = Trail::all(cluster, caller, reader.sinks(cluster).await?)
            .into_iter()
            .find(|trail| trail.is(name));
        found
            .ok_or_else(|| invalid("TrailNotFoundException", format!("Unknown trail: {name:.256}")))
    };
    let name =
        input.get("Name").or(input.get("TrailName")).and_then(Value::as_str).unwrap_or_default();
    match operation {
        "LookupEvents" => lookup(cluster, admit("*")?, input).await,
        "ListPublicKeys" => {
            admit("*")?;
            public_keys(cluster, input).await
        }
        "DescribeTrails" | "ListTrails" => {
            let names: Vec<&str> = list(input, "trailNameList").filter_map(Value::as_str).collect();
            let mut trails = Trail::all(cluster, caller, admit("*")?.sinks(cluster).await?);
            trails.retain(|trail| names.is_empty() || names.iter().any(|name| trail.is(name)));
            let member = if operation == "ListTrails" { "Trails" } else { "trailList" };
            Ok(json!({ member: trails.iter().map(Trail::described).collect::<Value>() }))
        }
        "ListTags" => {
            if list(input, "ResourceIdList").next().is_none() {
                admit("*")?;
            }
            let mut tagged = Vec::new();
            for arn in list(input, "ResourceIdList").take(20) {
                tagged.push(json!({ "ResourceId": find(arn.as_str().unwrap_or_default()).await?.arn, "TagsList": [] }));
            }
            Ok(json!({ "ResourceTagList": tagged }))
        }
        "GetTrail" | "GetTrailStatus" | "GetEventSelectors" | "GetInsightSelectors" => {
            find(name).await?.answer(operation)
        }
        "StopLogging" | "DeleteTrail" | "UpdateTrail" | "PutEventSelectors" => {
            match find(name).await {
                Err(error) if error.reason == Reason::AccessDenied => Err(error),
                _ => Err(invalid(
                    "OperationNotPermittedException",
                    "The trail is always on, and no call changes it.",
                )),
            }
        }
        _ => Err(invalid(
            "UnsupportedOperationException",
            "Tidegate does not serve this operation. `tidegate sink create` adds a place for the records.",
        )),
    }
}

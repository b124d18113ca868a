//! Tests of the mapping, of recorded requests and of error responses.

mod cases;
mod sdk;
mod stack_services;

use bytes::Bytes;
use http::{StatusCode, request::Parts};
use proptest::prelude::*;
use serde_json::{Value as Json, json};
use tidegate_gateway_protocol::{Error, ErrorKind, Permission, Scope};

use super::{
    ErrorFormat, Failure, Plan, Services, Step,
    catalog::{Confidence, DEVELOPMENT, Service},
    dynamodb::canonical_number,
    form,
    template::{Reference, pieces},
    value::Value,
};

const SCOPE: Scope<'static> =
    Scope { partition: "aws", region: "us-east-1", account: "123456789012" };

/// Expands `~` to the region and account.
fn expand(text: &str) -> String {
    text.replace('~', "us-east-1:123456789012")
}

/// Parses `SERVICE Operation BODY` for JSON, or `SERVICE METHOD URI [NAME:VALUE]... [BODY]`.
fn request(text: &str) -> (String, Parts, Bytes) {
    let text = expand(text);
    let word = |text: &str| {
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        (word.to_owned(), rest.to_owned())
    };
    let (service, rest) = word(&text);
    let (verb, mut rest) = word(&rest);
    let mut head = http::Request::builder();
    if verb.chars().all(|c| c.is_ascii_uppercase()) {
        let uri;
        (uri, rest) = word(&rest);
        head = head.method(verb.as_str()).uri(uri);
        while rest.starts_with("x-") || rest.starts_with("content-") {
            let header;
            (header, rest) = word(&rest);
            let (name, value) = header.split_once(':').unwrap();
            head = head.header(name, value);
        }
    } else {
        let prefix = match service.as_str() {
            "dynamodb" => "DynamoDB_20120810",
            "events" => "AWSEvents",
            "kms" => "TrentService",
            "logs" => "Logs_20140328",
            "monitoring" => "GraniteServiceVersion20100801",
            "sqs" => "AmazonSQS",
            "states" => "AWSStepFunctions",
            "ssm" => "AmazonSSM",
            other => other,
        };
        head = head.method("POST").header("x-amz-target", format!("{prefix}.{verb}"));
    }
    (service, head.body(()).unwrap().into_parts().0, rest.into())
}

/// Responds to look-ups. Resources named `missing` do not exist.
fn upstream(request: &http::Request<Bytes>) -> Option<Json> {
    let body = str::from_utf8(request.body()).unwrap();
    let schema = |name: &str| json!([{"AttributeName": name, "KeyType": "HASH"}]);
    let key = expand("arn:aws:kms:~:key/k1");
    let account = if body.contains("foreign") { "us-east-1:999999999999" } else { "~" };
    let secret = expand(&format!("arn:aws:secretsmanager:{account}:secret:s-AbCdEf"));
    let response = match request.headers()["x-amz-target"].to_str().unwrap() {
        _ if body.contains("empty") => json!({}),
        "DynamoDB_20120810.DescribeTable" => json!({"Table": {
            "KeySchema": schema(if body.contains("users") { "id" } else { "pk" }),
            "GlobalSecondaryIndexes": [{"IndexName": "i", "KeySchema": schema("city")}],
        }}),
        "TrentService.DescribeKey" => json!({"KeyMetadata": {"Arn": key}}),
        "TrentService.Decrypt" => json!({"KeyId": key}),
        "secretsmanager.DescribeSecret" => json!({"ARN": secret}),
        other => panic!("unexpected look-up {other}"),
    };
    (!body.contains("missing")).then_some(response)
}

fn resolve(
    request: &(String, Parts, Bytes),
    upstream: impl FnMut(&http::Request<Bytes>) -> Option<Json>,
) -> Result<Plan, Error> {
    let mut services = Services::default();
    services.enable("ec2").unwrap();
    resolve_with(&services, request, upstream)
}

fn resolve_with(
    services: &Services,
    (service, head, body): &(String, Parts, Bytes),
    mut upstream: impl FnMut(&http::Request<Bytes>) -> Option<Json>,
) -> Result<Plan, Error> {
    let mut step = services.parse(service, head, body)?.resolve(SCOPE)?;
    loop {
        step = match step {
            Step::Ready(plan) => return Ok(*plan),
            Step::Failed(failure) => {
                let Failure { permissions, error } = *failure;
                let resources: Vec<_> = permissions.into_iter().map(|p| p.resource).collect();
                let message = format!("{error} (if allowed on {})", resources.join(" "));
                return Err(Error::new(error.kind, message));
            }
            Step::Lookup(lookup) => match upstream(&lookup.request()?) {
                Some(response) => lookup.resume(StatusCode::OK, response.to_string().as_bytes())?,
                None => {
                    lookup.resume(StatusCode::BAD_REQUEST, br#"{"__type":"NotFoundException"}"#)?
                }
            },
        };
    }
}

fn plan(text: &str) -> Result<Plan, Error> {
    resolve(&request(text), upstream)
}

fn permissions(plan: &Plan) -> Vec<String> {
    let line = |Permission { action, resource, context }: &Permission| {
        let mut words = vec![action.clone(), resource.clone()];
        words.extend(context.iter().map(|(key, values)| format!("{key}={}", values.join(","))));
        words.join(" ")
    };
    plan.permissions.iter().map(line).collect()
}

fn policy_operations(plan: &Plan) -> Vec<String> {
    let operations = plan.policy_operations.iter();
    operations.map(|o| format!("{:?} {}", o.action, o.resource.as_deref().unwrap_or("-"))).collect()
}

/// The requests were sent by boto3 1.45.8 to a loopback proxy in front of moto 5.2.7. Headers and
/// look-up responses are reduced to the relevant fields; the expectations were reviewed by hand.
#[test]
fn recorded_requests_are_mapped_and_keep_their_meaning() {
    for line in include_str!("../../testdata/services.jsonl").lines() {
        let case: Json = serde_json::from_str(line).unwrap();
        let text = |name: &str| case[name].as_str().unwrap().to_owned();
        let list = |name: &str| case[name].as_array().cloned().unwrap_or_default();
        let mut head = http::Request::builder().method(&*text("method")).uri(text("target"));
        for (name, value) in case["headers"].as_object().unwrap() {
            head = head.header(name, value.as_str().unwrap());
        }
        let original =
            (text("service"), head.body(()).unwrap().into_parts().0, text("body").into());
        let mut lookups = list("lookups").into_iter();
        let plan = resolve(&original, |_| lookups.next()).unwrap();
        assert_eq!(list("permissions"), permissions(&plan), "{line}");
        assert_eq!(list("policy"), policy_operations(&plan), "{line}");

        let ((head, body), (service, sent, sent_body)) = (plan.request.into_parts(), original);
        assert_eq!((&head.method, &head.uri), (&sent.method, &sent.uri));
        for name in sent.headers.keys().filter(|name| name.as_str().starts_with("x-")) {
            assert_eq!(head.headers.get(name), sent.headers.get(name));
        }
        let is_pinned = service != "dynamodb" && !list("lookups").is_empty();
        if service == "sns" {
            let decode = |body| form::decode(str::from_utf8(body).unwrap()).unwrap();
            assert_eq!(decode(&body), decode(&sent_body));
        } else if !is_pinned {
            let decode = |body| serde_json::from_slice::<Json>(body).ok();
            let mut expected = decode(&sent_body);
            if let Some(Json::Object(members)) = &mut expected {
                members.retain(|name, _| !["Policy", "ResourcePolicy"].contains(&name.as_str()));
            }
            assert_eq!(decode(&body), expected);
        }
    }
}

#[test]
fn every_line_of_the_data_is_loaded() {
    let loaded: usize = Service::all().map(|service| service.operations().len()).sum();
    assert_eq!(loaded, include_str!("../../data/operations.jsonl").lines().count());
}

#[test]
fn templates_of_the_default_services_are_understood() {
    let (services, mut unsupported) = (Services::default(), Vec::new());
    let is_default = |name| services.enabled().contains(&name) && !DEVELOPMENT.contains(&name);
    for service in Service::all().filter(|service| is_default(service.name)) {
        for operation in service.operations().iter().filter(|o| o.confidence != Confidence::Guess) {
            assert!(!operation.rules.is_empty(), "{}", operation.name);
            let rules = operation.rules.iter();
            let policy = operation.policy.iter().flat_map(|policy| &policy.resource);
            let templates = rules.clone().flat_map(|rule| &rule.resources).chain(policy);
            let keys = operation.keys.values().chain(rules.clone().flat_map(|r| r.keys.values()));
            let keys = keys.filter(|key| !["*|leading", "*|attributes"].contains(&key.as_str()));
            let mut references = (templates.flat_map(|t| pieces(t).filter_map(|piece| piece.1)))
                .chain(keys.map(String::as_str))
                .chain(rules.filter_map(|rule| rule.when.as_ref()?.strip_prefix(['?', '!'])));
            if operation.deny.is_some() || references.any(|r| Reference::parse(r).is_err()) {
                unsupported.push(operation.name.as_str());
            }
        }
    }
    // `BatchGetSecretValue` and `SendCommand` are denied only if they select resources by a filter.
    let expected = "ExportTableToPointInTime ImportTable SendDurableExecutionCallbackFailure \
        SendDurableExecutionCallbackHeartbeat SendDurableExecutionCallbackSuccess \
        BatchGetSecretValue CancelMessageMoveTask CancelMaintenanceWindowExecution GetAccessToken \
        GetCalendarState GetDefaultPatchBaseline SendCommand";
    assert_eq!(unsupported.join(" "), expected);
}

#[test]
fn other_services_must_be_enabled_by_their_exact_name() {
    let (_, head, body) = request("rds GET /?Action=DescribeDBClusters&Version=2014-10-31");
    let mut services = Services::default();
    assert!(services.enable("RDS").is_err());
    let error = services.parse("rds", &head, &body).unwrap_err();
    assert!(error.message.ends_with("--enable-service rds"), "{error}");

    services.enable("rds").unwrap();
    assert_eq!(services.parse("rds", &head, &body).unwrap().operation(), "DescribeDBClusters");
}

#[test]
fn only_a_service_that_is_enabled_by_name_works_outside_development_mode() {
    let mut services = Services::default();
    assert!(services.unreviewed().is_empty());
    services.enable("ec2").unwrap();
    services.enable_all();
    services.enable("logs").unwrap();
    assert_eq!(services.enabled().len(), Services::known().count());
    for (name, expected) in
        [("sqs", false), ("ec2", true), ("logs", false), ("events", true), ("kinesis", true)]
    {
        assert_eq!(services.requires_development(name), expected, "{name}");
    }
}

#[test]
fn errors_are_encoded_in_each_protocol() {
    let cases = [
        ("kms ListKeys", 400, "", r#""__type":"AccessDeniedException""#),
        ("dynamodb Scan", 400, "", r#""com.amazon.coral.service#AccessDeniedException""#),
        ("sqs ListQueues", 403, "x-amzn-query-error:AccessDenied;Sender", "#AccessDeniedException"),
        ("sqs POST /", 403, "content-type:text/xml", "<Code>AccessDenied</Code><Message>&lt;"),
        ("sns POST /", 403, "x-amzn-requestid:id", "<Code>AuthorizationError</Code>"),
        ("ec2 POST /", 403, "", "<Errors><Error><Code>UnauthorizedOperation</Code>"),
        ("lambda GET /", 403, "x-amzn-errortype:AccessDeniedException", r#"{"Message":"<"#),
        ("unknown Operation", 400, "", r#""__type":"AccessDeniedException""#),
    ];
    for (text, status, header, fragment) in cases {
        let (service, head, _) = request(text);
        let error = Error::new(ErrorKind::AccessDenied, "<\"\0&");
        let response = ErrorFormat::new(&service, &head).encode(&error, "id");
        let body = str::from_utf8(response.body()).unwrap();
        assert_eq!(response.status(), status, "{text}");
        assert!(body.contains(fragment), "{text}: {body}");
        assert!(
            serde_json::from_str::<Json>(body).is_ok() || roxmltree::Document::parse(body).is_ok()
        );
        if let Some((name, value)) = header.split_once(':') {
            assert_eq!(response.headers()[name], value, "{text}");
        }
    }
}

#[test]
fn denials_name_the_principal_and_spell_the_action_as_aws_does() {
    let (service, head, _) = request("sns POST /");
    for (action, spelled) in [("sns:Publish", "SNS:Publish"), ("sqs:PurgeQueue", "sqs:purgequeue")]
    {
        let permission =
            Permission { action: action.into(), resource: "r".into(), context: [].into() };
        let reason = format!("because no policy allows the {action} action");
        assert_eq!(
            ErrorFormat::new(&service, &head).denial("u", &permission, &reason).message,
            format!(
                "User: u is not authorized to perform: {spelled} on resource: r \
                 because no policy allows the {spelled} action"
            )
        );
    }
}

#[test]
fn regions_have_one_spelling_and_belong_to_the_partition() {
    let is_valid = |region| Scope { region, ..SCOPE }.check_region().is_ok();
    assert!(is_valid("us-east-1") && is_valid("ap-southeast-12"));
    for region in ["", "aws", "US-EAST-1", "us-east-01", "us-east-+1", "cn-north-1", "a:b-c-1"] {
        assert!(!is_valid(region), "{region}");
    }
}

#[test]
fn a_key_policy_must_not_lock_out_the_caller() {
    let arn = |resource: &str| format!("arn:aws:iam::123456789012:{resource}");
    let session = "arn:aws:sts::123456789012:assumed-role/r/s".to_owned();
    for (caller, principal, action, is_accepted) in [
        (arn("user/a"), "root", "kms:*", true),
        (arn("user/a"), "root", "kms:Decrypt", false),
        (arn("user/p/a"), "user/p/a", "kms:Put*", true),
        (arn("user/a"), "user/b", "kms:*", false),
        (arn("root"), "user/b", "kms:*", false),
        (session.clone(), "role/p/r", "kms:*", true),
        (session, "role/other", "kms:*", false),
    ] {
        let statement = json!({
            "Effect": "Allow", "Principal": {"AWS": arn(principal)}, "Action": action,
            "Resource": "*",
        });
        let policy = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
        let request = plan("kms CreateKey {}").unwrap().parsed;
        let result = request.check_lockout(&expand("arn:aws:kms:~:key/k"), &policy, &caller, "id");
        assert_eq!(result.is_ok(), is_accepted, "{caller} {policy}");
    }
}

#[test]
fn numeric_keys_have_one_spelling() {
    for (text, canonical) in [("007", "7"), ("1E+2", "100"), ("-.50", "-0.5"), ("-0e3", "0")] {
        assert_eq!(canonical_number(text).as_deref(), Some(canonical));
    }
    for text in ["", " 1", "1_0", "1e999", "1e-999", "NaN", "--1", "\u{661}"] {
        assert_eq!(canonical_number(text), None, "{text}");
    }
}

#[test]
fn oversized_requests_are_rejected() {
    let names: Vec<String> = (0..300).map(|index| format!("p{index}")).collect();
    for (text, fragment) in [
        (format!("kms ListKeys {}", "[".repeat(1000)), "nested too deeply"),
        (format!("ssm GetParameters {}", json!({"Names": names})), "256 permissions"),
        (
            format!("secretsmanager BatchGetSecretValue {}", json!({"SecretIdList": names})),
            "25 look-ups",
        ),
    ] {
        let error = plan(&text).unwrap_err();
        assert!(error.message.contains(fragment), "{error}");
    }
}

proptest! {
    #[test]
    fn json_is_read_as_serde_json_reads_it(tokens in prop::collection::vec(
        prop::sample::select(&[
            "{", "}", "[", "]", ",", ":", " ", "\"a\"", "\"\\u0062\":", "0", "-1", ".5", "e1",
            "null",
        ][..]),
        0..6,
    )) {
        for text in [format!("[{}]", tokens.concat()), format!("{{\"k\":{}}}", tokens.concat())] {
            let rebuilt = Value::parse(text.as_bytes()).ok().map(|value| value.to_json());
            let rebuilt = rebuilt.map(|json| serde_json::from_str::<Json>(&json).unwrap());
            prop_assert_eq!(rebuilt, serde_json::from_str::<Json>(&text).ok(), "{}", text);
        }
    }

    /// moto reads a queue's name from the last segment of its URL.
    #[test]
    fn the_authorized_queue_is_the_last_segment_of_the_url(tokens in prop::collection::vec(
        prop::sample::select(&["a", "b", "/", ".", "?", "#", "%2F", ":", "*", " "][..]),
        0..4,
    )) {
        let url = format!("http://h/123456789012/{}", tokens.concat());
        if let Ok(plan) = plan(&format!("sqs PurgeQueue {}", json!({"QueueUrl": url}))) {
            let name = url.rsplit('/').next().unwrap();
            prop_assert!(name.chars().all(|c| "ab.".contains(c)));
            let arn = expand(&format!("arn:aws:sqs:~:{name}"));
            prop_assert_eq!(&plan.permissions[0].resource, &arn);
        }
    }
}

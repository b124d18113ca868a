//! Tests of the names that events are shown with.

use serde_json::json;

use super::*;

const ROOT: &str = "arn:aws:iam::000000000002:root";

#[track_caller]
fn check(action: &str, resources: &[&str], request: &Value, expected: &str) {
    let (service, name) = action.split_once(':').unwrap();
    let record = json!({
        "eventSource": format!("{service}.amazonaws.com"),
        "eventName": name,
        "resources": resources.iter().map(|arn| json!({ "ARN": arn })).collect::<Value>(),
        "requestParameters": request,
    });
    assert_eq!(Event { record, is_from_revoked_node: false }.target(), expected);
}

#[test]
fn target_is_the_whole_name_of_the_resource() {
    for (arn, name) in [
        ("arn:aws:iam::000000000002:role/ci/deploy", "deploy"),
        ("arn:aws:iam::000000000002:user/root", "user/root"),
        ("arn:aws:iam::000000000002:user/*", ""),
        ("arn:aws:iam::000000000002:oidc-provider/sso.example.com/id/7", "sso.example.com/id/7"),
        ("arn:aws:s3:::photos/2026/", "photos/2026/"),
        ("arn:aws:s3:::photos/*", "photos/*"),
        ("arn:aws:lambda:us-east-1:000000000002:function:resize:1", "function:resize:1"),
    ] {
        check("any:Call", &[arn], &Value::Null, name);
    }
}

#[test]
fn target_tells_an_account_from_its_root_user() {
    let user = "arn:aws:iam::000000000002:user/ada";
    check("iam:CreateAccessKey", &[ROOT], &Value::Null, "root");
    check("tidegate:Quarantine", &[ROOT], &Value::Null, "root");
    check("tidegate:SetQuota", &[ROOT], &Value::Null, "account 000000000002");
    check("tidegate:ImportAccessKey", &[ROOT, user], &Value::Null, "ada");
}

#[test]
fn target_can_be_a_request_parameter() {
    let parent = "arn:aws:organizations::000000000002:root/o-1/r-1";
    check("tidegate:DeleteSink", &[], &json!({ "sinkName": "siem" }), "siem");
    check("tidegate:GetResource", &[], &json!({ "arn": "arn:aws:s3:::photos" }), "photos");
    check("tidegate:CancelAccessReview", &[], &json!({ "reviewId": "3" }), "review 3");
    check("organizations:CreateOrganizationalUnit", &[parent], &json!({ "name": "prod" }), "prod");
}

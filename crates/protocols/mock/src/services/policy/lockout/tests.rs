//! Tests of the key policy lockout safety check.

use bytes::Bytes;

use crate::services::Services;

const KEY: &str = "arn:aws:kms:us-east-1:123456789012:key/k";
const SESSION: &str = "arn:aws:sts::123456789012:assumed-role/worker/session";

/// Checks whether a session of the role `worker` can set a policy with this `Principal` element and
/// any elements that follow it.
#[track_caller]
fn check(principal: &str, is_accepted: bool) {
    let head = http::Request::post("/").header("x-amz-target", "TrentService.PutKeyPolicy");
    let (head, ()) = head.body(()).unwrap().into_parts();
    let request = Services::default().parse("kms", &head, &Bytes::from("{}")).unwrap();
    let policy = format!(
        r#"{{"Version": "2012-10-17", "Statement": {{
            "Effect": "Allow", "Action": "kms:*", "Resource": "*", "Principal": {principal}
        }}}}"#
    );
    let result = request.check_lockout(KEY, &policy, SESSION, "AROAEXAMPLE:session");
    assert_eq!(result.is_ok(), is_accepted, "{principal}");
}

#[test]
fn the_policy_must_allow_the_callers_role() {
    check(r#"{"AWS": "arn:aws:iam::123456789012:role/worker"}"#, true);
    check(r#"{"AWS": "arn:aws:iam::123456789012:role/team/worker"}"#, true);
    check(r#"{"AWS": "arn:aws:iam::123456789012:role/team/other"}"#, false);
}

#[test]
fn a_condition_can_have_the_path_of_the_role() {
    let principal = r#""*", "Condition": {
        "ArnEquals": {"aws:PrincipalArn": "arn:aws:iam::123456789012:role/team/worker"}
    }"#;
    check(principal, true);
}

#[test]
fn escapes_do_not_hide_the_path_of_the_role() {
    check(r#"{"AWS": "arn:aws:iam::123456789012:role/team/w\u006frker"}"#, true);
    check(r#"{"AWS": "arn:aws:iam::123456789012:role\/team\/worker"}"#, true);
}

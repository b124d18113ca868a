//! Runs the cases in `testdata/trail`.
//!
//! A case replays a log against two versions of one account. The account has the role `app`, the
//! role `team/worker` and the user `ada`. Unless the case says otherwise, a session of `app` named
//! `worker` makes one call, and every principal may do everything.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_policy::{PolicyKind, PolicySource};

use super::*;
use crate::snapshot::{Account, AccountDetails, StoredPolicy};

const IAM: &str = "arn:aws:iam::111111111111";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    #[serde(default)]
    old: AccountVersion,
    #[serde(default)]
    new: AccountVersion,
    /// The event's source and name. The default is a read of `arn:aws:s3:::data/a`.
    call: Option<String>,
    parameters: Option<Value>,
    /// Fields that replace those of the default event.
    #[serde(default)]
    event: BTreeMap<String, Value>,
    /// The text of the log, in which `$EVENT` stands for the event.
    log: Option<String>,
    only_principal: Option<String>,
    #[serde(default)]
    is_incomplete: bool,
    /// The result of every event: `unaffected`, `broken` or a [`Reason`]. `error` if reading fails.
    expect: String,
    /// The number of events, if it is not 1.
    events: Option<u64>,
    /// The broken calls, each as its action and resource.
    broken: Option<Vec<String>>,
    /// The count of the first broken call.
    count: Option<u64>,
}

/// One version of the account. A policy is a list of statements, or the text of such a list.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AccountVersion {
    /// The policy of each principal.
    policy: Option<Value>,
    /// The trust policy of each role.
    trust: Option<Value>,
    /// The policy of the bucket `data`.
    bucket: Option<Value>,
    /// Fields that replace those of the role `app`.
    role: BTreeMap<String, Value>,
}

fn policy_text(statements: &Value) -> String {
    let list = statements.as_str().map_or_else(|| statements.to_string(), str::to_owned);
    format!(r#"{{"Version": "2012-10-17", "Statement": {list}}}"#)
}

fn with_fields(mut object: Value, fields: &BTreeMap<String, Value>) -> Value {
    object.as_object_mut().unwrap().extend(fields.clone());
    object
}

impl AccountVersion {
    fn snapshot(&self) -> Snapshot {
        let allow_all = json!([{"Effect": "Allow", "Action": "*", "Resource": "*"}]);
        let policy = policy_text(self.policy.as_ref().unwrap_or(&allow_all));
        let policies = json!([{"PolicyName": "inline", "PolicyDocument": policy}]);
        let trust_account = json!([{
            "Effect": "Allow",
            "Action": "sts:AssumeRole",
            "Principal": {"AWS": "111111111111"},
        }]);
        let trust = policy_text(self.trust.as_ref().unwrap_or(&trust_account));
        let role = |name: &str, id: &str| {
            json!({
                "Arn": format!("{IAM}:role/{name}"),
                "RoleId": id,
                "AssumeRolePolicyDocument": trust,
                "RolePolicyList": policies,
            })
        };
        let details = json!({
            "UserDetailList": [{"Arn": format!("{IAM}:user/ada"), "UserPolicyList": policies}],
            "RoleDetailList": [
                with_fields(role("app", "AROAAPP0000000000EXAM"), &self.role),
                role("team/worker", "AROAWORKER0000000EXAM"),
            ],
        });

        let details = AccountDetails::parse(&details.to_string()).unwrap();
        let mut account = Account::new(&details, None).unwrap();
        if let Some(statements) = &self.bucket {
            let arn = "arn:aws:s3:::data";
            let source = PolicySource::Resource(arn.into());
            let policy = StoredPolicy::new(&policy_text(statements), PolicyKind::Resource, source);
            account.resource_policies.insert(arn.to_owned(), policy);
        }
        account.into()
    }
}

impl Case {
    fn event(&self) -> Value {
        let (call, default_parameters) = match &self.call {
            Some(call) => (call.as_str(), Value::Null),
            None => ("s3:GetObject", json!({"bucketName": "data", "key": "a"})),
        };
        let (source, name) = call.split_once(':').unwrap();
        let event = json!({
            "userIdentity": {
                "type": "AssumedRole",
                "arn": "arn:aws:sts::111111111111:assumed-role/app/worker",
                "sessionContext": {"attributes": {"mfaAuthenticated": "false"}},
            },
            "eventTime": "2026-03-01T10:00:00Z",
            "eventSource": format!("{source}.amazonaws.com"),
            "eventName": name,
            "awsRegion": "eu-west-1",
            "sourceIPAddress": "203.0.113.7",
            "requestParameters": self.parameters.as_ref().unwrap_or(&default_parameters),
            "recipientAccountId": "111111111111",
        });
        with_fields(event, &self.event)
    }

    fn replay(&self) -> serde_json::Result<Report> {
        let old = self.old.snapshot();
        let new = self.new.snapshot();
        let options = ReplayOptions {
            is_complete: !self.is_incomplete,
            only_principal: self.only_principal.as_deref(),
        };
        let log = self.log.as_deref().unwrap_or("$EVENT");

        let mut replayer = Replayer::new(&old, &new, options);
        replayer.read(log.replace("$EVENT", &self.event().to_string()).as_bytes())?;
        Ok(replayer.finish())
    }

    /// Returns the report if it is not the expected one.
    fn run(&self) -> Result<(), String> {
        let report = match self.replay() {
            Ok(report) => report,
            Err(_) if self.expect == "error" => return Ok(()),
            Err(error) => return Err(error.to_string()),
        };
        let json = serde_json::to_value(&report).unwrap();
        let with_result = match self.expect.as_str() {
            "unaffected" => &json["unaffected_events"],
            "broken" => &json["broken_events"],
            reason => &json["not_replayed"][reason],
        };
        let broken: Vec<String> =
            report.broken.iter().map(|call| format!("{} {}", call.action, call.resource)).collect();

        let events = self.events.unwrap_or(1);
        let is_expected = report.events == events
            && *with_result == events
            && self.broken.as_ref().is_none_or(|expected| *expected == broken)
            && self.count.is_none_or(|count| report.broken[0].count == count);
        if is_expected {
            Ok(())
        } else {
            Err(format!("{} {broken:?}", report.summary().join("; ")))
        }
    }
}

fn check(cases: &str) {
    let cases: Vec<Case> = tidegate_yaml::from_str(cases).unwrap();
    let mut failures = Vec::new();
    for case in &cases {
        if let Err(actual) = case.run() {
            failures.push(format!("{}: expected {}, but got {actual}", case.name, case.expect));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn callers() {
    check(include_str!("../../testdata/trail/callers.yaml"));
}

#[test]
fn condition_keys() {
    check(include_str!("../../testdata/trail/keys.yaml"));
}

#[test]
fn logs_and_reports() {
    check(include_str!("../../testdata/trail/logs.yaml"));
}

#[test]
fn permissions_and_resources() {
    check(include_str!("../../testdata/trail/permissions.yaml"));
}

#[test]
fn policies() {
    check(include_str!("../../testdata/trail/policies.yaml"));
}

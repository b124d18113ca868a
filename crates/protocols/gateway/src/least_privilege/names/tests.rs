//! Tests of the recognition of generated names.

use super::*;

const ID: &str = "0b1e6a52-7c1d-4f0e-9a55-3d2c8e7f6a10";

fn arn(service: &str, resource: &str) -> String {
    format!("arn:aws:{service}:us-east-1:123456789012:{resource}")
}

#[test]
fn replaces_generated_parts() {
    for (service, resource, expected) in [
        ("s3", "logs2026123101020304050000000a/a*", "logs*/a${*}"),
        ("s3", "app-bucket83908e77-k3jdhsuwnqpz", "app-bucket83908e77-*"),
        ("s3", &format!("b/in/{ID}.json"), &format!("b/in/{UUID}.json")),
        ("sqs", "jobs-1a2b3c4d.fifo", "jobs-*.fifo"),
        ("sqs", &format!("jobs-{ID}"), "jobs-*"),
        ("iam", "role/App-Role1ABCC5F0-QWERTYUIOPAS", "role/App-Role1ABCC5F0-*"),
        ("lambda", "function:app_x7k2pq:live", "function:app_*:live"),
        ("sqs", &format!("{ID}-jobs"), &format!("{UUID}-jobs")),
        ("sqs", &format!("app-{ID}-jobs"), "app-*-jobs"),
        ("sqs", &format!("app_{}", ID.replace('-', "_")), "app_*"),
        ("sqs", &format!("app{}", ID.replace('-', "")), "app*"),
        ("sqs", "1a2b3c4d", "????????"),
        ("sqs", "-1a2b3c4d", "-????????"),
        ("sqs", "x7k2pq9zr4mw", "????????????"),
        ("sqs", "1a2b3c4d_jobs.fifo", "????????_jobs.fifo"),
        ("sqs", "app-abc123", "app-*"),
        ("sqs", "app-1767225600-jobs", "app-*-jobs"),
        ("sqs", "app1767225600", "app*"),
        ("sqs", "app-2026-01-31-12-00-59", "app-*"),
        ("sqs", "app-20260131T120059Z-jobs", "app-*-jobs"),
        ("kms", &format!("key/{ID}"), &format!("key/{UUID}")),
        ("dynamodb", "table/t/stream/2026-12-31T01:02:03.456", "table/t/stream/*"),
        ("apigateway", "/restapis/abcde12345/stages/v1", "/restapis/??????????/stages/v1"),
    ] {
        assert_eq!(generalize(&arn(service, resource)), Some(arn(service, expected)));
    }
}

#[test]
fn keeps_chosen_names_and_never_leaves_a_bare_wildcard() {
    for name in [
        "app-notifications",
        "my-app-transactions",
        "app-s3bucket",
        "app-oauth2proxy",
        "app-v2",
        "logs-123456789012",
        "cdk-hnb659fds-deploy-role-123456789012-us-east-1",
        "ec2s3sync",
        "report-2026",
        "123456789012",
        "é-ééééééééééééééééééé",
    ] {
        assert_eq!(generalize(&arn("iam", &format!("role/{name}"))), None, "{name}");
    }
}

#[test]
fn splits_what_a_service_appends() {
    for (service, resource, expected) in [
        ("secretsmanager", "secret:a/b-AbC123", Some(("secret:a/b", "-??????"))),
        ("cloudformation", &format!("stack/app/{ID}"), Some(("stack/app/", "*"))),
        ("cloudformation", "stack/app/*", Some(("stack/app/", "*"))),
        ("logs", "log-group:/a/b:*", Some(("log-group:/a/b:", "*"))),
        ("logs", "log-group:*", None),
        ("ssm", "parameter/a/*", None),
    ] {
        let resource = arn(service, resource);
        let found = split_service_suffix(&resource).map(|(stem, end)| (stem.to_owned(), end));
        assert_eq!(found, expected.map(|(stem, end)| (arn(service, stem), end)));
    }
}

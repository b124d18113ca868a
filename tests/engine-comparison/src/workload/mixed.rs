//! An exact port of the workload in `crates/policy/engine/testdata/decision-workload/generate.py`.

use super::RequestBuilder;
use crate::policy::{Effect, Policy, Statement};

pub(super) fn policy(team: &str) -> Policy {
    let allow = |number, actions: &[&str], resources: &[String]| {
        Statement::new(number, Effect::Allow, actions, resources.to_vec())
    };
    let deny = |number, actions: &[&str], resources: &[String]| {
        Statement::new(number, Effect::Deny, actions, resources.to_vec())
    };
    Policy::new(vec![
        allow(1, &["GetObject", "GetObjectVersion", "PutObject"], &[format!("{team}-data/*")])
            .in_regions(&["us-east-1", "eu-west-1"]),
        allow(2, &["Get*", "List*"], &[format!("{team}-pub"), format!("{team}-pub/*")])
            .on_networks(&["10.0.0.0/8", "192.168.0.0/16"]),
        allow(3, &["GetObject", "Put*"], &[format!("{team}-work/*/tmp/*")])
            .with_mfa(true)
            .in_regions(&["us-east-1"]),
        allow(4, &["DeleteObject", "DeleteObjectVersion"], &[format!("{team}-data/trash/*")])
            .with_mfa(true)
            .on_networks(&["10.0.0.0/8"]),
        allow(5, &["PutBucket*", "GetBucket*"], &[format!("{team}-*")]).in_regions(&["us-east-1"]),
        allow(6, &["ListBucket", "ListBucketVersions"], &[format!("{team}-data")])
            .on_networks(&["10.0.0.0/8", "172.16.0.0/12"]),
        deny(7, &["Delete*"], &[format!("{team}-*/protected/*")]).with_mfa(false),
        deny(8, &["*"], &[format!("{team}-data/restricted/*")])
            .on_networks(&["203.0.113.0/24"])
            .in_regions(&["us-east-1", "us-west-2"]),
    ])
}

pub(super) fn fill_request(builder: &mut RequestBuilder, kind: usize, team: &str) {
    let suffix = builder.number.clone();
    let report = format!("{team}-data/reports/2026/{suffix}.csv");
    match kind {
        0 => _ = builder.target("s3:GetObject", &report),
        1 => _ = builder.target("s3:ListBucket", &format!("{team}-pub")),
        2 => {
            _ = builder
                .target("s3:PutObject", &format!("{team}-work/u{suffix}/tmp/f{suffix}"))
                .mfa()
        }
        3 => _ = builder.target("s3:DeleteObject", &format!("{team}-data/trash/{suffix}")).mfa(),
        4 => builder
            .target("s3:GetObject", &report)
            .region("ap-south-1")
            .source_ip("172.16.3.4")
            .denied(),
        5 => {
            builder
                .target("s3:GetObject", &format!("other-bucket-{suffix}/some/key/{suffix}"))
                .denied();
        }
        6 => {
            let restricted = format!("{team}-data/restricted/{suffix}");
            builder.target("s3:GetObject", &restricted).source_ip("203.0.113.7").denied();
        }
        _ => {
            builder
                .target("s3:DeleteObject", &format!("{team}-data/trash/protected/{suffix}"))
                .denied();
        }
    }
}

//! The worst case for an index: wildcards everywhere, a leading wildcard in three of eight
//! resources, and decisive conditions.

use super::RequestBuilder;
use crate::policy::{Effect, Policy, Statement};

pub(super) fn policy(team: &str) -> Policy {
    let allow = |number, actions: &[&str], resource: String| {
        Statement::new(number, Effect::Allow, actions, vec![resource])
    };
    let deny = |number, actions: &[&str], resource: String| {
        Statement::new(number, Effect::Deny, actions, vec![resource])
    };
    Policy::new(vec![
        allow(1, &["Get*", "List*"], format!("{team}-*"))
            .in_regions(&["us-east-1", "eu-west-1"])
            .on_networks(&["10.0.0.0/8"]),
        allow(2, &["Put*"], format!("{team}-*/in/*")).with_mfa(true).in_regions(&["us-east-1"]),
        allow(3, &["*Object"], format!("*-{team}-share/*"))
            .on_networks(&["10.0.0.0/8", "172.16.0.0/12"]),
        allow(4, &["*Tagging"], format!("{team}-*/tags/*"))
            .in_regions(&["us-east-1"])
            .on_networks(&["10.0.0.0/8", "192.168.0.0/16"]),
        allow(5, &["Delete*"], format!("*/{team}/trash/*"))
            .with_mfa(true)
            .on_networks(&["10.0.0.0/8"]),
        allow(6, &["*"], format!("{team}-sandbox/*"))
            .in_regions(&["eu-west-1"])
            .on_networks(&["192.168.0.0/16"]),
        deny(7, &["Delete*"], format!("*{team}-*/protected/*")).with_mfa(false),
        deny(8, &["*"], format!("{team}-*/restricted/*")).on_networks(&["203.0.113.0/24"]),
    ])
}

pub(super) fn fill_request(builder: &mut RequestBuilder, kind: usize, team: &str) {
    let suffix = builder.number.clone();
    match kind {
        0 => _ = builder.target("s3:GetObject", &format!("{team}-data/reports/{suffix}.csv")),
        1 => _ = builder.target("s3:PutObject", &format!("{team}-logs/in/{suffix}")).mfa(),
        2 => {
            builder
                .target("s3:GetObject", &format!("org{suffix}-{team}-share/{suffix}"))
                .region("ap-south-1");
        }
        3 => {
            _ = builder
                .target("s3:DeleteObject", &format!("bucket{suffix}/{team}/trash/{suffix}"))
                .mfa()
        }
        4 => {
            let report = format!("{team}-data/reports/{suffix}.csv");
            builder
                .target("s3:GetObject", &report)
                .region("ap-south-1")
                .source_ip("172.16.3.4")
                .denied();
        }
        5 => builder
            .target("s3:PutObject", &format!("other-bucket-{suffix}/some/key/{suffix}"))
            .mfa()
            .denied(),
        6 => {
            let restricted = format!("{team}-logs/restricted/in/{suffix}");
            builder.target("s3:PutObject", &restricted).mfa().source_ip("203.0.113.7").denied();
        }
        _ => builder
            .target("s3:DeleteObject", &format!("org-{team}-share/protected/{suffix}"))
            .denied(),
    }
}

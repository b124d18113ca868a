//! The startup statement: the requests that a gateway enforces, and those that it cannot see.

use tidegate_gateway_protocol::s3::{Operation, Profile};

use crate::{Config, namespace::Namespace, s3_replies::requested_region, state::Gateway};

pub(super) fn sentences(gateway: &Gateway) -> Vec<String> {
    let (config, upstream) = (&gateway.config, &gateway.upstream);
    let mut sentences = Vec::new();
    if config.audit_only {
        sentences.push(
            "WARNING: AUDIT-ONLY MODE. Policies are NOT enforced: every valid access key can read \
             and change the data of every account. Denials are only logged."
                .to_owned(),
        );
    }
    let services = &config.services;
    if !services.unreviewed().is_empty() {
        sentences.push(format!(
            "WARNING: The permissions of these services have not been reviewed, so a decision can \
             differ from AWS's, and a request can reach more than it was authorized for: {}.",
            services.unreviewed().join(", ")
        ));
    }
    describe_upstream(gateway, &mut sentences);

    let verb = if config.audit_only { "evaluated" } else { "enforced" };
    let supported = Operation::ALL.iter().filter(|known| upstream.profile.supports(**known));
    let (development_only, others): (Vec<&str>, Vec<&str>) =
        services.enabled().iter().partition(|name| services.requires_development(name));
    let (count, mut others) = (supported.count(), others.join(", "));
    if !development_only.is_empty() {
        others = format!("{others} (in development mode, also {})", development_only.join(", "));
    }
    let others = match &gateway.namespace {
        Namespace::Separate => format!(" and for {others}"),
        Namespace::Shared { account, region } => {
            let region = region.as_ref().map_or_default(|name| format!(" and {name}"));
            format!(" and, in account {account}{region} only, for {others}")
        }
        Namespace::Unassigned => String::new(),
    };
    sentences.push(format!(
        "Policies are {verb} for {count} S3 operations{others}. IAM and STS are served by \
         Tidegate. All other requests are rejected."
    ));
    sentences.push(match config.max_staleness {
        Some(bound) => format!("Decisions use state that is at most {bound:?} old."),
        None => {
            "A change of a policy or key applies once it has reached the gateway's node.".into()
        }
    });
    sentences.extend(ignored_headers(config));
    if let Some(region) = requested_region(gateway) {
        sentences.push(format!("For S3 requests, aws:RequestedRegion is {region}."));
    }
    sentences.push(
        "The gateway cannot see requests that reach the upstream directly, or actions inside it, \
         such as lifecycle rules and the delivery of bucket notifications and topic messages. Make \
         the upstream unreachable for everyone else."
            .into(),
    );
    sentences
}

fn ignored_headers(config: &Config) -> impl Iterator<Item = String> {
    let acls = "ACLs are accepted and ignored: `public-read` makes nothing public.";
    let others = config.ignored_headers.iter().map(|header| {
        let (name, consequence) = (header.name(), header.consequence());
        format!("WARNING: --ignore-header {name}: where the store lacks it, {consequence}.")
    });
    config.ignore_acls.then(|| acls.to_owned()).into_iter().chain(others)
}

fn describe_upstream(gateway: &Gateway, sentences: &mut Vec<String>) {
    let (config, upstream) = (&gateway.config, &gateway.upstream);
    let kind = match upstream.profile {
        Profile::UNPROBED => "an unrecognized store, so the strictest profile applies",
        Profile::Conservative(_) => "an unrecognized store, with the features in its profile file",
        profile => profile.name(),
    };
    let (host, region) = (upstream.s3().host, &upstream.region);
    sentences.push(format!("The upstream at {host} is {kind} (S3 region {region})."));
    if config.upstream.profile.is_some() && !upstream.profile.is_unrecognized() {
        sentences.push(format!("--upstream-profile is ignored: {kind} has a built-in profile."));
    }
}

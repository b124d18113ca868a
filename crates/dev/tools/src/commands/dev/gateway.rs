//! The gateway options of `tidegate dev`.

use http::Uri;
use tidegate_cli::{
    BoxError,
    commands::{
        report::UsageError,
        upstream::{IgnoredHeader, UpstreamKind, upstream_key},
    },
};
use tidegate_gateway::UpstreamConfig;
use tidegate_mock_protocol::services::Services;

use crate::cluster::gateway::GatewayOptions;

/// Arguments of `tidegate dev` that configure its gateways.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Gateway options")]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
pub(super) struct DevGatewayArgs {
    /// Start moto, and enforce IAM policies in front of it
    ///
    /// Implies --in-memory. It is the default for `dev run`. `TIDEGATE_PYTHON` selects the
    /// interpreter. See docs/getting-started/test-with-moto.md.
    #[arg(long, conflicts_with = "upstream")]
    pub(super) mock: bool,
    /// Enforce IAM policies in front of this AWS mock or S3 store
    ///
    /// An upstream other than moto needs its key in `TIDEGATE_UPSTREAM_ACCESS_KEY_ID` and
    /// `TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY`.
    #[arg(long, value_name = "URL")]
    pub(super) upstream: Option<Uri>,
    /// Kind of upstream [default: detected]
    #[arg(long, value_name = "KIND", requires = "backend")]
    upstream_kind: Option<UpstreamKind>,
    /// Region that the upstream's S3 expects [default: detected]
    #[arg(long, value_name = "REGION", requires = "backend")]
    upstream_region: Option<String>,
    /// Account that may use services other than S3, if the upstream is not moto
    #[arg(long, value_name = "ID", requires = "backend")]
    upstream_account: Option<String>,
    /// Log requests that a policy denies, but forward them
    ///
    /// `tidegate policy generate` then writes the policy that allows them.
    #[arg(long, requires = "backend")]
    pub(super) audit_only: bool,
    /// Also forward this service, such as kinesis (repeatable)
    #[arg(long, value_name = "NAME", requires = "backend")]
    enable_service: Vec<String>,
    /// Forward every known service, including those whose permissions have not been reviewed
    #[arg(long, requires = "backend")]
    enable_all_services: bool,
    /// Allow HTTP endpoints in SNS and Firehose, which let clients run code in moto
    #[arg(long, requires = "backend")]
    allow_http_subscriptions: bool,
    /// Accept and ignore S3 ACLs such as public-read, instead of rejecting them
    #[arg(long, requires = "backend")]
    ignore_acls: bool,
    /// Ignore these S3 headers where the store lacks them, instead of rejecting them (repeatable)
    #[arg(long, value_name = "KIND", value_delimiter = ',', requires = "backend")]
    ignore_header: Vec<IgnoredHeader>,
    /// Accept presigned S3 URLs and browser uploads with Signature Version 2
    #[arg(long, requires = "backend")]
    pub(super) allow_signature_v2: bool,
    /// Domain whose subdomains are buckets, in addition to localhost (repeatable)
    #[arg(long, value_name = "NAME", requires = "backend")]
    domain: Vec<String>,
}

impl DevGatewayArgs {
    /// Returns the settings of gateways in front of `url`.
    pub(super) fn options(&self, url: Uri) -> Result<GatewayOptions, BoxError> {
        let mut services = Services::default();
        services.allow_http_subscriptions = self.allow_http_subscriptions;
        if self.enable_all_services {
            services.enable_all();
        }
        for name in &self.enable_service {
            services.enable(name).map_err(|error| UsageError(error.message))?;
        }
        Ok(GatewayOptions {
            upstream: UpstreamConfig {
                kind: self.upstream_kind.map(Into::into),
                region: self.upstream_region.clone(),
                account: self.upstream_account.clone(),
                key: if self.mock { None } else { upstream_key()? },
                ..UpstreamConfig::new(url)
            },
            services,
            domains: self.domain.clone(),
            audit_only: self.audit_only,
            ignore_acls: self.ignore_acls,
            ignored_headers: self.ignore_header.iter().map(Into::into).collect(),
            allow_signature_v2: self.allow_signature_v2,
            test_suite: None,
        })
    }
}

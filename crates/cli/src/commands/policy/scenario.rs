//! Arguments that describe a simulated request: the principal and the policies that apply.

use tidegate_policy_analysis::cases::{PrincipalSpec, Query};

use crate::commands::{BoxError, report::UsageError};

/// The principal, resource and policies of a simulated request. Each policy is a JSON or YAML file,
/// or the ARN of an AWS managed policy.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ScenarioArgs {
    /// Principal making the request
    ///
    /// The ARN of a root user, user, role session or federated session, a service, or `anonymous`.
    #[arg(long)]
    pub(super) principal: Option<String>,
    /// Unique ID of the user or role (AIDA… or AROA…)
    #[arg(long, value_name = "ID")]
    principal_id: Option<String>,
    /// ARN of the role (with its path) or user that issued the session
    #[arg(long, value_name = "ARN")]
    pub(super) session_issuer: Option<String>,
    /// Organization ID of the principal's account, and the account's path
    #[arg(long, value_name = "ID=PATH", value_parser = parse_pair)]
    principal_org: Option<(String, String)>,
    /// Principal tag (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    principal_tag: Vec<(String, String)>,
    /// Session condition key, such as aws:MultiFactorAuthPresent (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    session_key: Vec<(String, String)>,
    /// Identity policy of the user, its groups or the role (repeatable)
    #[arg(long, value_name = "FILE")]
    identity: Vec<String>,
    /// Permissions boundary
    #[arg(long, value_name = "FILE")]
    boundary: Option<String>,
    /// Session policy (repeatable)
    #[arg(long, value_name = "FILE")]
    session_policy: Vec<String>,
    /// Resource policy
    #[arg(long, value_name = "FILE", conflicts_with = "trust_policy")]
    resource_policy: Option<String>,
    /// Trust policy of the role being assumed
    #[arg(long, value_name = "FILE")]
    trust_policy: Option<String>,
    /// Service control policies for one organization level
    ///
    /// Repeat for each level, from the root to the account. Each level needs an Allow. The name
    /// `FullAWSAccess` stands for the default policy.
    #[arg(long, value_name = "FILE,FILE")]
    scp: Vec<String>,
    /// Resource control policies for one organization level
    ///
    /// Repeat for each level, from the root to the account that owns the resource.
    #[arg(long, value_name = "FILE,FILE")]
    rcp: Vec<String>,
    /// Policy of the VPC endpoint that the request passes through
    #[arg(long, value_name = "FILE")]
    endpoint_policy: Option<String>,
    /// Account that owns the resource [default: the principal's]
    #[arg(long, value_name = "ACCOUNT")]
    resource_account: Option<String>,
    /// Require an allow from the resource policy, as for KMS keys
    #[arg(long)]
    resource_policy_must_allow: bool,
    /// Resource tag (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    resource_tag: Vec<(String, String)>,
    /// Condition key and value; repeat a key for multiple values
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    context: Vec<(String, String)>,
}

/// Parses `KEY=VALUE`. The value may contain `=`.
pub(crate) fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

impl ScenarioArgs {
    /// Builds the scenario for the given actions and resources.
    pub(crate) fn to_scenario(
        &self,
        actions: &[String],
        resources: &[String],
    ) -> Result<Query, BoxError> {
        let name = self.principal.as_deref();
        let name = name.ok_or_else(|| UsageError("--principal is required".to_owned()))?;
        let mut principal = PrincipalSpec::new(name)
            .with_id(self.principal_id.clone())
            .with_issuer_arn(self.session_issuer.clone());
        for (key, value) in &self.principal_tag {
            principal = principal.with_tag(key, value);
        }
        for (key, value) in &self.session_key {
            principal = principal.with_session_key(key, value);
        }
        if let Some((id, path)) = &self.principal_org {
            principal = principal.in_organization(id, path);
        }
        principal.principal().map_err(|e| UsageError(e.to_string()))?;
        let level = |files: &String| files.split(',').map(str::to_owned).collect();
        Ok(Query {
            principal,
            actions: actions.to_vec(),
            resources: resources.to_vec(),
            resource_account: self.resource_account.clone(),
            resource_policy_must_allow: self.resource_policy_must_allow,
            resource_tags: self.resource_tag.clone(),
            context: self.context.clone(),
            identity: self.identity.clone(),
            boundary: self.boundary.clone(),
            session: self.session_policy.clone(),
            resource_policy: self.resource_policy.clone(),
            trust_policy: self.trust_policy.clone(),
            scp: self.scp.iter().map(level).collect(),
            rcp: self.rcp.iter().map(level).collect(),
            endpoint_policy: self.endpoint_policy.clone(),
        })
    }
}

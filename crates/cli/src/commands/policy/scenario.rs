//! Arguments that describe a simulated request: the principal and the policies that apply.

use std::path::Path;

use tidegate_policy_analysis::cases::{PrincipalSpec, Query};

use crate::{
    commands::{BoxError, report::UsageError},
    names::{Kind, Name, aws_policies},
};

/// The principal, resource and policies of a simulated request. Each policy is a JSON or YAML file,
/// or the name or ARN of an AWS managed policy.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ScenarioArgs {
    /// Principal making the request
    ///
    /// The ARN of a root user, user, role session or federated session, a service, or `anonymous`.
    #[arg(long)]
    pub(super) principal: Option<Name>,
    /// Unique ID of the user or role (AIDA… or AROA…)
    #[arg(long, value_name = "ID")]
    principal_id: Option<String>,
    /// Role (with its path) or user that issued the session
    #[arg(long, value_name = "NAME")]
    pub(super) session_issuer: Option<Name>,
    /// Organization ID of the principal's account, and the account's path
    #[arg(long, value_name = "ID=PATH", value_parser = parse_pair)]
    principal_org: Option<(String, String)>,
    /// Principal tag (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    principal_tag: Vec<(String, String)>,
    /// Session condition key, such as aws:MultiFactorAuthPresent (repeatable)
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    session_key: Vec<(String, String)>,
    /// Identity policy: a file, or the name of an AWS managed policy (repeatable)
    #[arg(long, value_name = "FILE")]
    identity: Vec<Name>,
    /// Permissions boundary
    #[arg(long, value_name = "FILE")]
    boundary: Option<Name>,
    /// Session policy (repeatable)
    #[arg(long, value_name = "FILE")]
    session_policy: Vec<Name>,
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
    /// Account that owns the resource [default: its ARN's, or the principal's]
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

/// Returns the ARN of the AWS managed policy that `name` selects, or else the name of a file.
fn policy_reference(name: &Name) -> Result<String, BoxError> {
    if name.short().is_none_or(|parts| parts.kind.is_some_and(|kind| kind != Kind::Policy)) {
        return Ok(name.to_string());
    }
    let (known, is_file) = (aws_policies(), Path::new(name.as_str()).exists());
    match name.select(&[Kind::Policy], &known)? {
        Some(arn) if is_file => Err(name.ambiguous([format!("./{name}"), arn]).into()),
        Some(arn) => Ok(arn),
        None => match name.suggest(&[Kind::Policy], &known).filter(|_| !is_file) {
            Some(hint) => {
                Err(format!("no file or AWS managed policy is named `{name}`; {hint}").into())
            }
            None => Ok(name.to_string()),
        },
    }
}

/// Returns the ARN of a session's issuer, which is in the session's account.
fn issuer_arn(issuer: &Name, session: &Name) -> String {
    let complete = || {
        let (issuer, session) = (issuer.short()?, session.parts()?);
        let implied = if session.kind == Some(Kind::Session) { Kind::Role } else { Kind::User };
        Some(issuer.to_arn(issuer.kind.unwrap_or(implied), session.owner?))
    };
    complete().unwrap_or_else(|| issuer.to_string())
}

impl ScenarioArgs {
    /// Builds the scenario for the given actions and resources.
    pub(crate) fn to_scenario(
        &self,
        actions: &[String],
        resources: &[String],
    ) -> Result<Query, BoxError> {
        let name = self.principal.as_ref();
        let name = name.ok_or_else(|| UsageError("--principal is required".to_owned()))?;
        let mut principal = PrincipalSpec::new(name.as_str())
            .with_id(self.principal_id.clone())
            .with_issuer_arn(self.session_issuer.as_ref().map(|issuer| issuer_arn(issuer, name)));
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
            identity: self.identity.iter().map(policy_reference).collect::<Result<_, _>>()?,
            boundary: self.boundary.as_ref().map(policy_reference).transpose()?,
            session: self.session_policy.iter().map(policy_reference).collect::<Result<_, _>>()?,
            resource_policy: self.resource_policy.clone(),
            trust_policy: self.trust_policy.clone(),
            scp: self.scp.iter().map(level).collect(),
            rcp: self.rcp.iter().map(level).collect(),
            endpoint_policy: self.endpoint_policy.clone(),
        })
    }
}

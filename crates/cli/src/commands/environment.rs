//! `tidegate dev env`: prints the environment variables that point standard AWS clients and
//! Tidegate's client libraries at the cluster.

mod failure;

use std::{collections::BTreeMap, env, path::Path, process::ExitCode};

use tidegate_base::{Timeout, shell};
use tidegate_client::Credentials;
use tidegate_cluster::propagation_delay::PropagationModel;
use tidegate_proto::{cluster::v1::DescribeNodeRequest, common::v1::ErrorReason};

pub use self::failure::print_failure;
use crate::{
    BoxError,
    commands::{CommandFuture, GlobalOptions, output},
    profile::{self, Endpoint, Profile},
};

/// Timeout for querying a node's propagation model.
const DESCRIBE_TIMEOUT: Timeout = Timeout::from_secs(5);
/// Prefixes of the variables that AWS clients read.
const PREFIXES: [&str; 5] = ["AMAZON_", "AWS_", "CDK_DEFAULT_", "EC2_", "TF_AWS_"];
/// Words in the names of those variables that select an identity or an endpoint.
const SELECTORS: [&str; 7] =
    ["ACCESS_KEY", "CREDENTIAL", "ENDPOINT", "PROFILE", "_ROLE_", "SECRET_KEY", "TOKEN"];

/// Arguments of `tidegate dev env`.
#[derive(Debug, clap::Args)]
pub struct EnvArgs {
    /// Read consistency for the client's IAM and STS requests
    ///
    /// `eventual` matches AWS. `read-your-writes` applies to the chosen node.
    #[arg(
        long,
        default_value = "eventual",
        value_parser = ["eventual", "read-your-writes", "strong"]
    )]
    reads: String,
    /// Use the gateway's plain HTTP port, for clients that cannot be given a CA
    #[arg(long, conflicts_with = "reads")]
    http: bool,
}

impl Default for EnvArgs {
    fn default() -> Self {
        Self { reads: "eventual".to_owned(), http: false }
    }
}

/// Environment variables by name. An empty value means that the variable must be unset.
pub type Variables = BTreeMap<String, String>;

/// Returns the names of the AWS clients' variables that this process inherited.
pub fn inherited() -> impl Iterator<Item = String> {
    env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(|name| {
        PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    })
}

/// Returns those of the [`inherited`] variables that select an identity or an endpoint.
pub fn inherited_selectors() -> impl Iterator<Item = String> {
    inherited().filter(|name| SELECTORS.iter().any(|word| name.contains(word)))
}

/// Returns the gRPC URLs of all nodes in failover order: `first`, its region, then the rest.
fn grpc_endpoints(profile: &Profile, first: &Endpoint) -> String {
    let mut endpoints: Vec<&Endpoint> = profile.endpoints.iter().collect();
    endpoints.sort_by_key(|e| (e.node != first.node, e.region != first.region));
    endpoints.iter().map(|e| e.address.as_str()).collect::<Vec<_>>().join(",")
}

fn of_endpoint(profile: &Profile, endpoint: &Endpoint, ca: &Path, args: &EnvArgs) -> Variables {
    let reads = &args.reads;
    let path = if reads == "eventual" { String::new() } else { format!("/{reads}") };
    // The gateway of `tidegate serve` has the user's own certificate, and relays IAM and STS.
    let is_public = !endpoint.gateway.is_empty() && endpoint.gateway_http.is_empty();
    let url = match (args.http, is_public) {
        (true, _) => endpoint.gateway_http.clone(),
        (false, true) => endpoint.gateway.clone(),
        (false, false) => endpoint.aws.clone() + &path,
    };
    let default_url =
        if args.http || endpoint.gateway.is_empty() { &url } else { &endpoint.gateway };
    let admin = profile.admin.as_ref();
    let variables = [
        ("AWS_PROFILE", String::new()),
        // The per-service URLs take precedence, so users can point the generic one at another
        // server.
        ("AWS_ENDPOINT_URL", default_url.clone()),
        ("AWS_ENDPOINT_URL_ACCESSANALYZER", url.clone()),
        ("AWS_ENDPOINT_URL_CLOUDTRAIL", url.clone()),
        ("AWS_ENDPOINT_URL_ORGANIZATIONS", url.clone()),
        ("AWS_ENDPOINT_URL_IAM", url.clone()),
        // SDKs prefix the account ID to this host, which cannot work with an IP address.
        ("AWS_ENDPOINT_URL_S3_CONTROL", endpoint.gateway_http.replace("127.0.0.1", "localhost")),
        ("AWS_ENDPOINT_URL_STS", url),
        ("AWS_ENDPOINT_URL_SIGNIN", endpoint.console.clone()),
        ("AWS_CA_BUNDLE", ca.display().to_string()),
        ("NODE_EXTRA_CA_CERTS", ca.display().to_string()),
        ("AWS_ACCESS_KEY_ID", profile.access_key_id.clone()),
        ("AWS_SECRET_ACCESS_KEY", profile.secret_access_key.clone()),
        ("AWS_SESSION_TOKEN", profile.session_token.clone().unwrap_or_default()),
        ("AWS_REGION", endpoint.region.clone()),
        ("AWS_DEFAULT_REGION", endpoint.region.clone()),
        ("TIDEGATE_ENDPOINTS", grpc_endpoints(profile, endpoint)),
        // A gateway does not serve AuthZEN, so this is always the address of the node.
        ("TIDEGATE_AUTHZEN_URL", endpoint.aws.clone()),
        ("TIDEGATE_ADMIN", admin.map_or_default(|a| format!("http://{}", a.address))),
        ("TIDEGATE_ADMIN_TOKEN", admin.map_or_default(|a| a.token.clone())),
    ];
    let is_ca = |name: &str| ["AWS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"].contains(&name);
    let variables = variables.into_iter().filter(|(name, _)| !(is_public && is_ca(name)));
    variables.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns the `export` and `unset` lines for a shell to evaluate.
pub fn shell_exports(variables: &Variables) -> String {
    let (mut exports, mut unsets) = (String::new(), String::new());
    for (name, value) in variables {
        if value.is_empty() {
            unsets.extend(["unset ", name.as_str(), "\n"]);
        } else {
            // The names are not quoted, so they must be identifiers.
            exports.extend([shell::export("NAME", value).replacen("NAME", name, 1).as_str(), "\n"]);
        }
    }
    // An unquoted `eval $(...)` joins the lines into one command, which must be `export`.
    exports + &unsets
}

/// Returns the node's propagation model if it delays changes, or `None` if it does not or the
/// model cannot be read.
async fn delay_model(profile: &Profile, endpoint: &Endpoint) -> Option<String> {
    let describe = async {
        let client = profile::connect(profile, &endpoint.node).await.ok()?;
        Some(client.send(&DescribeNodeRequest {}).await)
    };
    let name = &endpoint.node;
    let node = match tokio::time::timeout(DESCRIBE_TIMEOUT.get(), describe).await {
        Ok(Some(Ok(node))) => node,
        Ok(Some(Err(error))) if error.kind() == ErrorReason::AccessDenied => {
            output::notice!("Using the home region. To test with delays, add `--at {name}`.");
            return None;
        }
        _ => {
            output::notice!("{name} did not respond: using the home region, without delays");
            return None;
        }
    };
    let model = node.propagation_model;
    model.parse::<PropagationModel>().is_ok_and(PropagationModel::has_delay).then_some(model)
}

/// Prints the environment for the node selected by `--at`.
///
/// The default is the first node, which is in the home region. If a propagation model is set, the
/// default is the delayed node, because tests would never see a delay in the home region.
pub fn print<'a>(args: &'a EnvArgs, globals: &'a GlobalOptions) -> CommandFuture<'a> {
    Box::pin(async move {
        output::print(&shell_exports(
            &variables(args, &globals.profile, &globals.at, None).await?,
        ))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the variables of [`print()`], with `credentials` instead of the profile's, if any.
pub async fn variables(
    args: &EnvArgs,
    profile_path: &Path,
    at: &str,
    credentials: Option<Credentials>,
) -> Result<Variables, BoxError> {
    // The client libraries fail over to every endpoint that they are given.
    let profile = profile::restrict(&profile::read(profile_path)?, at)?;
    let mut chosen = profile::endpoints(&profile, at)?
        .into_iter()
        .find(|e| !e.aws.is_empty())
        .ok_or("no endpoint in the profile has an `aws` address")?;
    if let (true, Some(delayed)) = (at.is_empty(), &profile.delayed)
        && let Some(model) = delay_model(&profile, delayed).await
    {
        output::notice!(
            "Using {} in {}, where changes are delayed by the `{model}` propagation model. Use \
             `--at {}` for the home region.",
            delayed.node,
            delayed.region,
            chosen.node
        );
        chosen = delayed;
    }
    if args.http && chosen.gateway_http.is_empty() {
        return Err("--http needs a gateway: start the cluster with --mock or --upstream".into());
    }
    // An empty path unsets the variables, which leaves the system's CAs.
    let ca = profile.ca.clone().unwrap_or_default();
    let ca = ca.canonicalize().unwrap_or(ca);
    let (chosen, mut profile) = (chosen.clone(), profile);
    if let Some(credentials) = credentials {
        profile.access_key_id = credentials.access_key_id;
        profile.secret_access_key = credentials.secret_access_key;
        profile.session_token = credentials.session_token;
    }
    Ok(of_endpoint(&profile, &chosen, &ca, args))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_set_variables_and_unsets_empty_ones() {
        let endpoint = Endpoint {
            region: "eu-central-1".into(),
            node: "n1".into(),
            aws: "https://127.0.0.1:7701".into(),
            gateway_http: "http://127.0.0.1:7491".into(),
            ..Endpoint::default()
        };
        let profile = Profile {
            memory: None,
            access_key_id: "AKIA1".into(),
            secret_access_key: "it's".into(),
            session_token: None,
            ca: Some("ca.pem".into()),
            recovery_key: None,
            endpoints: vec![endpoint.clone()],
            admin: None,
            delayed: None,
            login: None,
        };
        let args = EnvArgs { reads: "read-your-writes".into(), http: false };
        let script =
            shell_exports(&of_endpoint(&profile, &endpoint, Path::new("/d/ca.pem"), &args));
        for line in [
            "export AWS_ENDPOINT_URL='https://127.0.0.1:7701/read-your-writes'",
            "export AWS_ENDPOINT_URL_ACCESSANALYZER='https://127.0.0.1:7701/read-your-writes'",
            "export AWS_ENDPOINT_URL_S3_CONTROL='http://localhost:7491'",
            r"export AWS_SECRET_ACCESS_KEY='it'\''s'",
            "export AWS_REGION='eu-central-1'",
            "export TIDEGATE_AUTHZEN_URL='https://127.0.0.1:7701'",
            "unset AWS_SESSION_TOKEN",
        ] {
            assert!(script.lines().any(|l| l == line), "{line} is missing from:\n{script}");
        }
    }
}

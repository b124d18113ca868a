//! The subcommands of `tidegate dev`: clients of the development cluster's admin endpoint.

use std::{io::ErrorKind, path::Path, process::ExitCode, time::Duration};

use http::{Request, StatusCode, header::AUTHORIZATION};
use serde_json::{Value, json};
use tidegate_base::{Timeout, text::escape};
use tidegate_client::Credentials;
use tidegate_net::http_client;
use tokio::{net::TcpStream, time::timeout};

use tidegate_cli::{
    BoxError,
    commands::{GlobalOptions, environment, output, report::CheckStatus},
    names::Name,
    profile::{self, AdminEndpoint},
};

use super::{isolation, terraform};
use crate::cluster::denials;

const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(60);
/// A reset loads an imported organization again, which can be large.
const RESET_TIMEOUT: Timeout = Timeout::from_secs(3_600);
const RESET_PATH: &str = "/reset";
const STOP_PATH: &str = "/stop";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Arguments of `tidegate dev env`.
#[derive(Debug, clap::Args)]
pub(super) struct DevEnvArgs {
    #[command(flatten)]
    common: environment::EnvArgs,
    /// Act as this user, role, role session or root user, whatever its policies allow
    ///
    /// A user without an active access key gets a new one.
    #[arg(long, value_name = "NAME", conflicts_with = "role")]
    principal: Option<Name>,
    /// Use a session of this role, as the service that the role trusts would get it
    ///
    /// Also accepts a Lambda function or an EC2 instance's ID, whose region is then selected, or
    /// the logical ID of a role, function or instance, as `ID` or `STACK/ID`.
    #[arg(long, value_name = "NAME")]
    role: Option<Name>,
    /// Service that assumes the role, such as lambda.amazonaws.com [default: the only trusted one]
    #[arg(long, value_name = "NAME", requires = "role")]
    service: Option<String>,
    /// Have clients get the credentials of the instance in --role from a local metadata service
    #[arg(long, requires = "role", conflicts_with = "service")]
    imds: bool,
}

/// Calls the profile's admin endpoint, with `POST` if there is a body. Returns the response body
/// and the endpoint.
async fn admin_request(
    globals: &GlobalOptions,
    path: &str,
    body: Option<Value>,
) -> Result<(Value, AdminEndpoint), BoxError> {
    let profile = profile::read(&globals.profile)?;
    let admin = profile
        .admin
        .ok_or("the profile has no admin endpoint: use the profile written by `tidegate dev`")?;
    let request = if body.is_some() { Request::post(path) } else { Request::get(path) };
    let request = request.header(AUTHORIZATION, format!("Bearer {}", admin.token));
    let body = body.as_ref().map_or_default(Value::to_string);
    let request = http_client::send(&admin.address, request, body, MAX_RESPONSE_BYTES);
    let limit = if path == RESET_PATH { RESET_TIMEOUT.get() } else { RESPONSE_TIMEOUT.get() };
    let result = timeout(limit, request)
        .await
        .map_err(|_| format!("`{}` did not respond within {limit:?}", admin.address))?;
    if path == STOP_PATH && result.as_ref().is_err_and(|e| e.kind() == ErrorKind::UnexpectedEof) {
        // The process exited before it sent a response.
        return Ok((Value::Null, admin));
    }
    let response =
        result.map_err(|e| format!("no cluster is running at `{}`: {e}", admin.address))?;
    let body: Value = serde_json::from_slice(response.body())?;
    if response.status() != StatusCode::OK {
        let message = body.get("message").and_then(Value::as_str);
        return Err(message.unwrap_or("the cluster rejected the request").to_owned().into());
    }
    Ok((body, admin))
}

fn text<'a>(object: &'a Value, name: &str) -> Result<&'a str, String> {
    object.get(name).and_then(Value::as_str).ok_or_else(|| format!("the response has no `{name}`"))
}

/// Prints the environment variables, with a principal's credentials if one is specified.
pub(super) async fn env(args: &DevEnvArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    output::print(&environment::shell_exports(&variables(args, globals).await?))?;
    Ok(ExitCode::SUCCESS)
}

async fn variables(
    args: &DevEnvArgs,
    globals: &GlobalOptions,
) -> Result<environment::Variables, BoxError> {
    let (status, admin) = admin_request(globals, "/status", None).await?;
    let (mut credentials, mut region, mut metadata) = (None, None, None);
    if args.role.is_some() || args.principal.is_some() {
        let DevEnvArgs { principal, role, service, imds, .. } = args;
        let [principal, role] = [principal, role].map(|name| name.as_ref().map(Name::as_str));
        let request =
            json!({ "principal": principal, "role": role, "service": service, "imds": imds });
        let (body, _) = admin_request(globals, "/credentials", Some(request)).await?;
        metadata = text(&body, "MetadataEndpoint").ok().map(str::to_owned);
        region = text(&body, "Region").ok().map(str::to_owned);
        credentials = Some(Credentials {
            access_key_id: text(&body, "AccessKeyId")?.to_owned(),
            secret_access_key: text(&body, "SecretAccessKey")?.to_owned(),
            session_token: body.get("SessionToken").and_then(Value::as_str).map(str::to_owned),
        });
    }
    let is_set_up = std::env::var("TIDEGATE_ADMIN_TOKEN").is_ok_and(|token| token == admin.token);
    let keeps_region = is_set_up && credentials.is_some() && globals.at.is_empty();
    let mut variables =
        environment::variables(&args.common, &globals.profile, &globals.at, credentials).await?;
    for (name, value) in variables.iter_mut().filter(|(name, _)| name.ends_with("_REGION")) {
        // A script that has deployed to another region only wants to change its identity.
        let current = std::env::var(name).ok().filter(|_| keeps_region);
        if let Some(region) = region.clone().or(current) {
            *value = region;
        }
    }
    variables.insert(terraform::WORKSPACE_VARIABLE.to_owned(), terraform::WORKSPACE.to_owned());
    // An AWS config file can run programs, so only a cluster on this machine may supply one.
    let is_local = matches!(admin.address.rsplit_once(':'), Some(("127.0.0.1" | "localhost", _)));
    let data = Path::new(text(&status, "data")?);
    if is_local && text(&status, "gateway").is_ok() && data.is_dir() {
        isolation::isolate(&mut variables, data);
        if let Some(url) = metadata {
            isolation::use_metadata_service(&mut variables, data, &url);
        }
    } else if args.imds {
        return Err("--imds needs a cluster on this machine".into());
    }
    Ok(variables)
}

/// Prints the running cluster's addresses and mode.
pub(super) async fn status(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (body, _) = admin_request(globals, "/status", None).await?;
    if !output::print_structured(globals.output, &body)? {
        output::print("The cluster is running.\n")?;
        for (name, value) in body.as_object().into_iter().flatten().filter(|(_, v)| !v.is_null()) {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            output::print(&format!(
                "  {:<11} {}\n",
                escape(&name.replace('_', " ")),
                escape(&value)
            ))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the denials. Tests often expect some, so they do not change the exit code.
pub(super) async fn denials(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (body, _) = admin_request(globals, "/denials", None).await?;
    let denials = body.get("denials").and_then(Value::as_array).ok_or("invalid response")?;
    if !output::print_structured(globals.output, &body)? {
        for denial in denials {
            output::print(&format!("{}\n", escape(text(denial, "message")?)))?;
        }
        output::print(&denials::total(denials.len()))?;
        if let Some(lost @ 1..) = body.get("lost_records").and_then(Value::as_u64) {
            output::print(&format!("{lost} earlier requests are no longer in the access log.\n"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the findings, and what was not checked. Only a `strict` check fails for the latter.
pub(super) async fn findings(strict: bool, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (body, _) = admin_request(globals, "/findings", None).await?;
    let list = |name: &str| body.get(name).and_then(Value::as_array).ok_or("invalid response");
    let (wrong, unchecked) = (list("findings")?, list("not_checked")?);
    if !output::print_structured(globals.output, &body)? {
        output::print(&describe_findings(wrong, unchecked)?)?;
    }
    let has_unknown = strict && !unchecked.is_empty();
    Ok(CheckStatus { has_finding: !wrong.is_empty(), has_unknown }.exit_code())
}

/// Describes the two lists in the response to `GET /findings`.
pub(super) fn describe_findings(wrong: &[Value], unchecked: &[Value]) -> Result<String, String> {
    let mut lines = Vec::new();
    for (label, all) in [("not checked: ", unchecked), ("", wrong)] {
        for finding in all {
            let field = |name: &str| text(finding, name).map(escape);
            let (kind, message) = (field("kind")?, field("message")?);
            let (source, target) = (field("source")?, field("target")?);
            let arrow = if target.is_empty() { "" } else { " -> " };
            lines.push(format!("{label}{kind}: {source}{arrow}{target}\n  {message}\n\n"));
        }
    }
    let count = match wrong.len() {
        0 => "No findings in the deployed resources".to_owned(),
        1 => "1 finding".to_owned(),
        count => format!("{count} findings"),
    };
    lines.push(match unchecked.len() {
        0 => format!("{count}.\n"),
        others => format!("{count}, {others} not checked.\n"),
    });
    Ok(lines.concat())
}

/// Returns once all earlier writes have taken effect on every node.
pub(super) async fn settle(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (body, _) = admin_request(globals, "/settle", Some(json!({}))).await?;
    if !output::print_structured(globals.output, &body)? {
        eprintln!("All writes have taken effect.");
    }
    Ok(ExitCode::SUCCESS)
}

/// Resets the cluster and prints the result.
pub(super) async fn reset(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (body, _) = admin_request(globals, RESET_PATH, Some(json!({}))).await?;
    if !output::print_structured(globals.output, &body)? {
        let id = text(&body, "cluster_id")?;
        let elapsed_ms = body.get("milliseconds").and_then(Value::as_f64);
        let elapsed_ms = elapsed_ms.ok_or("the response has no `milliseconds`")?;
        output::print(&format!("Reset cluster {id} in {elapsed_ms:.0} ms.\n"))?;
        match body.get("upstream_reset").and_then(Value::as_bool) {
            Some(true) => output::print("Deleted all data in moto.\n")?,
            Some(false) => output::print(
                "The upstream's data was kept. Its buckets have no owner now: register them with \
                 `tidegate gateway adopt`.\n",
            )?,
            None => {}
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Deletes moto's data, and keeps the rest of the cluster.
pub(super) async fn reset_mock(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (body, _) = admin_request(globals, "/reset-mock", Some(json!({}))).await?;
    if !output::print_structured(globals.output, &body)? {
        output::print("Deleted all data in moto.\n")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Stops the cluster. Returns once its ports and data directory are released.
pub(super) async fn stop(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (_, admin) = admin_request(globals, STOP_PATH, Some(json!({}))).await?;
    // The admin port stays open until the process exits.
    let exited = async {
        while TcpStream::connect(&admin.address).await.is_ok() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let timed_out = |_| format!("the cluster is still running after {:?}", RESPONSE_TIMEOUT.get());
    timeout(RESPONSE_TIMEOUT.get(), exited).await.map_err(timed_out)?;
    eprintln!("Cluster stopped.");
    Ok(ExitCode::SUCCESS)
}

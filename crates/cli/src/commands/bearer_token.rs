//! `tidegate key token`: prints a bearer token for clients that cannot sign their requests.

use std::process::ExitCode;

use clap::ArgMatches;
use tidegate_client::CallError;
use tidegate_proto::{
    iam::v1::EnableOutboundWebIdentityFederationRequest, sts::v1::GetWebIdentityTokenRequest,
};

use super::{
    BoxError, GlobalOptions,
    client::wait,
    connect,
    output::{notice, print_result},
    report::usage_error,
    rpc,
    verbs::Verb,
};

/// The audience that nodes require of a bearer token, over gRPC as well as `AuthZEN`.
const AUDIENCE: &str = "tidegate-authzen";
/// The algorithm with the shorter signature.
const SIGNING_ALGORITHM: &str = "ES384";

pub(super) fn handles(verb: &Verb) -> bool {
    verb.noun == "key" && verb.name == "token"
}

fn is_issuer_disabled(error: &BoxError) -> bool {
    let issuer = error.downcast_ref::<CallError>().and_then(|error| error.detail("issuer"));
    issuer == Some("disabled")
}

/// Returns the requested lifetime in seconds, or 0 for the node's default.
fn parse_duration(matches: &ArgMatches) -> Result<u32, BoxError> {
    let Some(text) = matches.get_one::<String>("duration-seconds") else { return Ok(0) };
    let seconds = text.parse().ok().filter(|seconds| (60..=3_600).contains(seconds));
    seconds.ok_or_else(|| {
        usage_error(format!("invalid value `{text}` for duration-seconds: expected 60 to 3600"))
    })
}

/// Prints the token, and nothing else, to standard output.
pub(super) async fn run(
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    globals.allow_only(&["--wait"])?;
    let request = GetWebIdentityTokenRequest {
        audience: vec![AUDIENCE.to_owned()],
        signing_algorithm: SIGNING_ALGORITHM.to_owned(),
        duration_seconds: parse_duration(matches)?,
    };
    let client = &connect(globals).await?;
    let mut change = None;
    let (response, json) = match rpc::send(client, request.clone()).await {
        Err(error) if is_issuer_disabled(&error) => {
            if !matches.get_flag("enable-issuer") {
                return Err("the account's token issuer is not enabled; as an administrator, run \
                            `tidegate key token --enable-issuer` once"
                    .into());
            }
            let enable = EnableOutboundWebIdentityFederationRequest::default();
            change = client.send(&enable).await?.metadata.map(|metadata| metadata.token);
            notice!("enabled the account's token issuer");
            rpc::send(client, request).await?
        }
        result => result?,
    };
    print_result(globals.output, &json, || format!("{}\n", response.web_identity_token))?;
    wait(client, change, globals).await
}

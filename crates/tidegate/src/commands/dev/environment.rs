//! `tidegate dev env`: the environment in which unmodified clients of AWS call this cluster.

use std::{path::Path, process::ExitCode, time::Duration};

use tidegate_cluster::propagation_delay::Model;
use tidegate_proto::cluster::v1::DescribeNodeRequest;

use crate::{
    Failure,
    commands::{Globals, output},
    profile::{self, Endpoint, Profile},
};

/// How long a node may take to say which propagation model it has.
const MODEL_WAIT_MAX: Duration = Duration::from_secs(5);

/// Which reads.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// What a whole run of a client may rely on: `eventual`, as with AWS, `read-your-writes` at this node, or `strong`.
    #[arg(long, default_value = "eventual", value_parser = ["eventual", "read-your-writes", "strong"])]
    reads: String,
}

/// A value in quotes that a shell takes as it is.
pub(crate) fn quoted(value: &str) -> String {
    format!("'{}'", value.replace('\'', r"'\''"))
}

/// The lines for a shell to evaluate.
fn lines(profile: &Profile, endpoint: &Endpoint, ca: &Path, reads: &str) -> String {
    let path = if reads == "eventual" { String::new() } else { format!("/{reads}") };
    let url = format!("{}{path}", endpoint.aws);
    let admin = profile.admin.as_ref();
    let set = [
        // Those of the two services go before the first, which may then name a server for the rest.
        ("AWS_ENDPOINT_URL", url.clone()),
        ("AWS_ENDPOINT_URL_IAM", url.clone()),
        ("AWS_ENDPOINT_URL_STS", url),
        ("AWS_ENDPOINT_URL_SIGNIN", endpoint.console.clone()),
        ("AWS_CA_BUNDLE", ca.display().to_string()),
        ("AWS_ACCESS_KEY_ID", profile.access_key_id.clone()),
        ("AWS_SECRET_ACCESS_KEY", profile.secret_access_key.clone()),
        ("AWS_SESSION_TOKEN", profile.session_token.clone().unwrap_or_default()),
        ("AWS_REGION", endpoint.region.clone()),
        ("AWS_DEFAULT_REGION", endpoint.region.clone()),
        ("TIDEGATE_ADMIN", admin.map(|a| format!("http://{}", a.address)).unwrap_or_default()),
        ("TIDEGATE_ADMIN_TOKEN", admin.map(|a| a.token.clone()).unwrap_or_default()),
    ];
    let mut lines = String::from("unset AWS_PROFILE\n");
    for (name, value) in set {
        if value.is_empty() {
            lines.extend(["unset ", name, "\n"]);
        } else {
            lines.extend(["export ", name, "=", &quoted(&value), "\n"]);
        }
    }
    lines
}

/// The propagation model of a node, where it delays changes. `None` also where the node does not
/// run.
async fn delaying(profile: &Profile, endpoint: &Endpoint) -> Option<String> {
    let asked = async {
        let client = profile::connect(profile, &endpoint.node).await.ok()?;
        client.send(&DescribeNodeRequest {}).await.ok()
    };
    let model = tokio::time::timeout(MODEL_WAIT_MAX, asked).await.ok()??.propagation_model;
    model.parse::<Model>().is_ok_and(Model::delays).then_some(model)
}

/// Prints the lines of a node at the chosen place. Without one it is the first node, at home, or
/// the one where changes are late, if a propagation model is set: at home a test would never see a
/// delay.
pub(super) async fn print(args: &Args, globals: &Globals) -> Result<ExitCode, Failure> {
    let profile = profile::read(&globals.profile)?;
    let mut chosen = profile::endpoints(&profile, &globals.at)?
        .into_iter()
        .find(|e| !e.aws.is_empty())
        .ok_or("no endpoint of the profile has an `aws` address")?;
    if let (true, Some(late)) = (globals.at.is_empty(), &profile.delayed)
        && let Some(model) = delaying(&profile, late).await
    {
        eprintln!(
            "Clients call {} in {}, where changes are late: the propagation is `{model}`. \
             `--at {}` is at home.",
            late.node, late.region, chosen.node
        );
        chosen = late;
    }
    let ca = profile.ca.canonicalize().unwrap_or_else(|_| profile.ca.clone());
    output::print(&lines(&profile, chosen, &ca, &args.reads))?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_set_what_clients_read_and_unset_the_rest() {
        let endpoint = Endpoint {
            region: "eu-central-1".into(),
            node: "n1".into(),
            address: String::new(),
            aws: "https://127.0.0.1:7701".into(),
            console: String::new(),
        };
        let profile = Profile {
            access_key_id: "AKIA1".into(),
            secret_access_key: "it's".into(),
            session_token: None,
            ca: "ca.pem".into(),
            recovery_key: None,
            endpoints: vec![endpoint.clone()],
            admin: None,
            delayed: None,
            login: None,
        };
        let lines = lines(&profile, &endpoint, Path::new("/d/ca.pem"), "read-your-writes");
        for line in [
            "export AWS_ENDPOINT_URL='https://127.0.0.1:7701/read-your-writes'",
            r"export AWS_SECRET_ACCESS_KEY='it'\''s'",
            "export AWS_REGION='eu-central-1'",
            "unset AWS_SESSION_TOKEN",
        ] {
            assert!(lines.lines().any(|l| l == line), "{line} is missing in:\n{lines}");
        }
    }
}

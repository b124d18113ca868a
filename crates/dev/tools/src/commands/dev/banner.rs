//! The startup banner of `tidegate dev`: node addresses and suggested next steps.

use std::{
    fmt::Write as _,
    net::IpAddr,
    path::{Path, PathBuf},
};

use tidegate_base::shell;
use tidegate_cli::profile::Profile;
use tidegate_cluster::propagation_delay::PropagationModel;

use crate::cluster::{
    gateway::DevGateways,
    layout::{OPERATOR_ACCOUNT, OPERATOR_EMAIL},
};

/// Returns the security warnings printed before startup.
pub(super) fn warning(listen: Option<IpAddr>) -> String {
    let mut text = String::from(
        "DEVELOPMENT MODE: clients can inject faults, and keys are stored unprotected on disk. \
         Do not use in production.\n",
    );
    if let Some(address) = listen.filter(|a| !a.is_loopback()) {
        let _written = writeln!(
            text,
            "WARNING: listening on {address}. Anyone who can reach this machine can call the \
             cluster, and anyone with the profile's token can reset or stop it over plain HTTP."
        );
    }
    text
}

/// Returns a command that runs this program from any directory.
fn program() -> String {
    let argv0 = std::env::args_os().next().map_or_default(PathBuf::from);
    match std::env::current_exe() {
        Ok(path) if argv0.components().count() > 1 => shell::quote(&path.display().to_string()),
        _ => "tidegate".to_owned(),
    }
}

/// Returns the two lines that set up a shell for the profile at `path`.
fn shell_setup(path: &Path) -> String {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
    let export = shell::export("TIDEGATE_PROFILE", &path.display().to_string());
    format!("  {export}\n  eval \"$({} dev env)\"\n", program())
}

/// Returns a paragraph about the propagation model, or an empty string if it has no delay.
fn delay_notice(profile: &Profile, model: PropagationModel) -> String {
    let Some(delayed) = profile.delayed.as_ref().filter(|_| model.has_delay()) else {
        return String::new();
    };
    let node = &delayed.node;
    format!(
        "\nPropagation model: `{model}`. `dev env` selects {node}, where changes are delayed.\n"
    )
}

/// Returns the short banner of `--detach`. It repeats only the warnings in the gateways'
/// `statement`, which is empty if there are no gateways.
pub(super) fn summary(
    profile: &Profile,
    path: &Path,
    model: PropagationModel,
    statement: &[String],
    password: &str,
) -> String {
    let mut text = format!("Cluster ready. Set up your shell:\n\n{}\n", shell_setup(path));
    if let Some(first) = profile.endpoints.first() {
        if !statement.is_empty() {
            let note = "requests sent directly to the upstream are not checked";
            let _written = writeln!(text, "Gateway  {} ({note})", first.gateway);
        }
        if !first.console.is_empty() {
            let _written = writeln!(
                text,
                "Console  {}/signin?as=root\n\
                 Sign in  {OPERATOR_EMAIL}, initial password {password}",
                first.console
            );
        }
    }
    for sentence in statement.iter().filter(|sentence| sentence.starts_with("WARNING")) {
        let _written = writeln!(text, "{sentence}");
    }
    text + &delay_notice(profile, model)
}

/// Returns the gateways' addresses and their statement of what they enforce.
pub(super) fn gateway_summary(gateways: &DevGateways, log: &Path, is_in_memory: bool) -> String {
    let mut text = String::from("\nGateway ready: each node decides the requests to its own.\n\n");
    for endpoint in gateways.endpoints() {
        let (node, https, http) = (&endpoint.node, &endpoint.gateway, &endpoint.gateway_http);
        let _written = writeln!(text, "  {node:<3} {:<15} {https}   {http}", endpoint.region);
    }
    text.push('\n');
    let mut sentences = gateways.statement();
    sentences.push(if is_in_memory && gateways.resets_upstream() {
        "If moto has data from an earlier run, delete it with `tidegate dev reset`.".to_owned()
    } else {
        "Register buckets that were created elsewhere with `tidegate gateway adopt`.".to_owned()
    });
    sentences.push(format!("Access log, for `tidegate policy generate`: {}", log.display()));
    for sentence in sentences {
        let _written = writeln!(text, "  {sentence}");
    }
    text
}

/// Returns the node list, the summary of the gateways if there are any, and example commands.
pub(super) fn startup_banner(
    profile: &Profile,
    path: &Path,
    model: PropagationModel,
    gateways: Option<&str>,
) -> String {
    let nodes =
        if profile.endpoints.len() == 1 { "one node" } else { "five nodes in three regions" };
    let mut text = format!("\nCluster ready: {nodes}.\n\n");
    for endpoint in &profile.endpoints {
        let _written = writeln!(
            text,
            "  {:<3} {:<15} gRPC {}   AWS {}",
            endpoint.node, endpoint.region, endpoint.address, endpoint.aws
        );
    }
    text.push_str(gateways.unwrap_or_default());
    text.push_str(&delay_notice(profile, model));
    let (program, setup) = (program(), shell_setup(path));
    let _written = write!(
        text,
        r#"
Run the first two lines to set up your shell, then try any of the examples:

{setup}
  aws iam create-user --user-name ada                            # AWS CLI
  python3 -c 'import boto3; print(boto3.client("iam").list_users()["Users"])'   # pip install boto3
  terraform apply                                                # with `provider "aws" {{}}`
  {program} can-i s3:GetObject arn:aws:s3:::photos/cat.jpg       # authorize over gRPC
"#
    );
    if gateways.is_some() {
        let command = "aws s3 mb s3://photos";
        let _written = writeln!(text, "  {command:<62} # through the gateway");
    }
    text
}

/// Returns the instructions for signing in to the console, if the profile has one.
pub(super) fn console_instructions(profile: &Profile, password: &str) -> String {
    let Some(first) = profile.endpoints.first().filter(|e| !e.console.is_empty()) else {
        return String::new();
    };
    format!(
        "
Or open the console and sign in as the root user:

  {}/signin?as=root
  Email             {OPERATOR_EMAIL}
  Initial password  {password}

Users you create there can sign in to account {OPERATOR_ACCOUNT} without an access key:

  aws login --profile ada                                        # AWS CLI v2
  aws iam get-user --profile ada
",
        first.console
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_only_for_non_loopback_address() {
        assert!(!warning(None).contains("WARNING"));
        assert!(!warning("127.0.0.1".parse().ok()).contains("WARNING"));
        assert!(warning("0.0.0.0".parse().ok()).contains("WARNING: listening on 0.0.0.0"));
    }
}

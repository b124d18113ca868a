//! The text that `tidegate dev` prints once it serves: where the nodes are, and what to type next.

use std::{
    fmt::Write as _,
    net::IpAddr,
    path::{Path, PathBuf},
};

use tidegate_cluster::propagation_delay::Model;

use super::environment::quoted;
use crate::{
    dev::layout::{OPERATOR_ACCOUNT, OPERATOR_EMAIL},
    profile::Profile,
};

/// The warnings that come before anything else.
pub(super) fn warning(listen: Option<IpAddr>) -> String {
    let mut text = String::from(
        "DEVELOPMENT MODE: links can be broken on purpose and keys lie in a folder. \
         It must guard nothing.\n",
    );
    if let Some(address) = listen.filter(|a| !a.is_loopback()) {
        let _written = writeln!(
            text,
            "WARNING: it listens on {address}. Whoever reaches this machine can call it, and who has \
             the profile's token can reset and stop it, over HTTP without TLS."
        );
    }
    text
}

/// This program as a shell finds it from any folder.
fn program() -> String {
    let typed = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
    match std::env::current_exe() {
        Ok(path) if typed.components().count() > 1 => quoted(&path.display().to_string()),
        _ => "tidegate".to_owned(),
    }
}

/// The nodes, and commands that are ready to paste.
pub(super) fn text(profile: &Profile, path: &Path, model: Model) -> String {
    let mut text = String::from("\nThe cluster serves: five nodes in three regions.\n\n");
    for endpoint in &profile.endpoints {
        let _written = writeln!(
            text,
            "  {:<3} {:<15} gRPC {}   AWS {}",
            endpoint.node, endpoint.region, endpoint.address, endpoint.aws
        );
    }
    if let Some(late) = profile.delayed.as_ref().filter(|_| model.delays()) {
        let _written = writeln!(
            text,
            "\nPropagation is `{model}`. `dev env` chooses {}, where changes are late.",
            late.node
        );
    }
    let (program, path) = (program(), path.canonicalize().unwrap_or_else(|_| path.to_path_buf()));
    let path = quoted(&path.display().to_string());
    let _written = write!(
        text,
        r#"
Paste this into a terminal, and then any of the lines below it. It holds until that terminal is closed:

  export TIDEGATE_PROFILE={path}
  eval "$({program} dev env)"

  aws iam create-user --user-name ada                            # AWS CLI
  python3 -c 'import boto3; print(boto3.client("iam").list_users()["Users"])'   # pip install boto3
  terraform apply                                                # with `provider "aws" {{}}`
  {program} can-i s3:GetObject arn:aws:s3:::photos/cat.jpg       # a decision, over gRPC
"#
    );
    text
}

/// Returns the instructions for signing in to the console, if the profile has one.
pub(super) fn console(profile: &Profile, password: &str) -> String {
    let Some(first) = profile.endpoints.first().filter(|e| !e.console.is_empty()) else {
        return String::new();
    };
    format!(
        "
Or open the console, and sign in as the root user:

  {}/signin?as=root
  E-mail          {OPERATOR_EMAIL}
  First password  {password}

Users whom you make there sign in to the account {OPERATOR_ACCOUNT}. They need no access key:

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
    fn only_a_cluster_that_others_reach_is_warned_of() {
        assert!(!warning(None).contains("WARNING"));
        assert!(!warning("127.0.0.1".parse().ok()).contains("WARNING"));
        assert!(warning("0.0.0.0".parse().ok()).contains("WARNING: it listens on 0.0.0.0"));
    }
}

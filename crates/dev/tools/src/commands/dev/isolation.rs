//! Settings that keep the clients of a development cluster's gateway away from AWS.

use std::{env, io, path::Path};

use tidegate_cli::{
    commands::environment::{Variables, inherited_selectors},
    profile::Endpoint,
};
use tidegate_files::{Access, OutputDir};

const CONFIG_FILE: &str = "aws-config";
/// The configuration without a credential process, which would precede the metadata service.
const IMDS_CONFIG_FILE: &str = "aws-config-imds";
const CREDENTIALS_FILE: &str = "aws-credentials";
/// A client that names the `default` profile ignores the credentials in its environment. This
/// script returns them, so that such a client follows `dev env --role` instead of staying root.
const CREDENTIAL_SCRIPT: &str = r#"printf '{"Version":1,"AccessKeyId":"%s","SecretAccessKey":"%s"' \
  "${AWS_ACCESS_KEY_ID:?}" "${AWS_SECRET_ACCESS_KEY:?}"
[ -z "${AWS_SESSION_TOKEN-}" ] || printf ',"SessionToken":"%s"' "$AWS_SESSION_TOKEN"
echo '}'
"#;
/// The variables that select a region.
const REGIONS: [&str; 2] = ["AWS_DEFAULT_REGION", "AWS_REGION"];

/// Writes the files that replace those in `~/.aws`.
pub(super) fn write_files(dir: &Path, endpoint: &Endpoint) -> io::Result<()> {
    let Endpoint { region, gateway, .. } = endpoint;
    let common = format!("[default]\nregion = {region}\nendpoint_url = {gateway}\n");
    let config = format!("{common}credential_process = /bin/sh -c '. \"$AWS_CONFIG_FILE.sh\"'\n");
    // A client that loses the endpoint's variable must not fall back to the machine's own service.
    let for_imds = format!("{common}ec2_metadata_service_endpoint = http://127.0.0.1:1\n");
    let output = OutputDir::open(dir, Access::Private)?;
    output.replace(IMDS_CONFIG_FILE, for_imds.as_bytes())?;
    output.replace(CONFIG_FILE, config.as_bytes())?;
    output.replace(format!("{CONFIG_FILE}.sh"), CREDENTIAL_SCRIPT.as_bytes())?;
    output.replace(CREDENTIALS_FILE, b"")
}

/// Adds the variables that select the files in `dir`, and disable all other credentials and
/// endpoints.
pub(super) fn isolate(variables: &mut Variables, dir: &Path) {
    for name in inherited_selectors() {
        variables.entry(name).or_default();
    }
    let mut set = |name: &str, value: String| variables.insert(name.to_owned(), value);
    set("AWS_CONFIG_FILE", dir.join(CONFIG_FILE).display().to_string());
    set("AWS_SHARED_CREDENTIALS_FILE", dir.join(CREDENTIALS_FILE).display().to_string());
    set("AWS_EC2_METADATA_DISABLED", "true".to_owned());
    set("BOTO_CONFIG", "/dev/null".to_owned());
    for (name, other) in [("no_proxy", "NO_PROXY"), ("NO_PROXY", "no_proxy")] {
        let hosts = env::var(name).or_else(|_| env::var(other)).unwrap_or_default();
        if !hosts.split(',').any(|host| matches!(host, "*" | "127.0.0.1")) {
            set(name, format!("{hosts},127.0.0.1").trim_start_matches(',').to_owned());
        }
    }
}

/// Keeps the caller's region in `variables` and in the files in `dir`. Without one, selects
/// `default`, if that is set.
pub(super) fn keep_region(
    variables: &mut Variables,
    dir: &Path,
    default: Option<&str>,
) -> io::Result<()> {
    let get = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let Some(region) = REGIONS.into_iter().find_map(get).or(default.map(str::to_owned)) else {
        return Ok(());
    };
    // Clients that read only the other variable find the region in the config file.
    variables.extend(REGIONS.map(|name| (name.to_owned(), get(name).unwrap_or_default())));
    let gateway = variables.get("AWS_ENDPOINT_URL").cloned().unwrap_or_default();
    write_files(dir, &Endpoint { region, gateway, ..Endpoint::default() })
}

/// Makes the metadata service at `url` the only source of credentials in isolated `variables`.
pub(super) fn use_metadata_service(variables: &mut Variables, dir: &Path, url: &str) {
    let config = dir.join(IMDS_CONFIG_FILE).display().to_string();
    let changes = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_SESSION_TOKEN", ""),
        ("AWS_CONFIG_FILE", config.as_str()),
        ("AWS_EC2_METADATA_DISABLED", "false"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url),
        // The service queries moto, which can take longer than the default of one second.
        ("AWS_METADATA_SERVICE_TIMEOUT", "30"),
    ];
    variables.extend(changes.map(|(name, value)| (name.to_owned(), value.to_owned())));
}

/// Returns the proxy variables with which Terraform reaches S3 Control at `ACCOUNT.localhost`, even
/// if that name does not resolve. Go prefers the uppercase names, and most other clients prefer the
/// lowercase ones, which keep the user's proxy.
pub(super) fn s3_control_proxy(variables: &Variables) -> [(&'static str, String); 4] {
    let get = |name: &str| variables.get(name).cloned().or_else(|| env::var(name).ok());
    let hosts = get("no_proxy").or_else(|| get("NO_PROXY")).unwrap_or_default();
    // Go never uses a proxy for `localhost` itself, and the entry would match its subdomains.
    let others = hosts.split(',').filter(|host| *host != "*" && !host.ends_with("localhost"));
    let others = others.collect::<Vec<_>>().join(",");
    [
        ("HTTP_PROXY", get("AWS_ENDPOINT_URL_S3_CONTROL").unwrap_or_default()),
        ("NO_PROXY", if others.is_empty() { "127.0.0.1".to_owned() } else { others }),
        ("http_proxy", get("http_proxy").or_else(|| get("HTTP_PROXY")).unwrap_or_default()),
        ("no_proxy", if hosts == "*" { hosts } else { hosts + ",localhost" }),
    ]
}

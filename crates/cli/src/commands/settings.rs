//! Loads a node's settings. Flags override environment variables, which override the config file.
//!
//! One file can serve many nodes: see `node_from_hostname` in `docs/guides/operations.md`.

use std::path::Path;

use serde::Deserialize;
use tidegate_cluster::config::NodeConfig;
use tidegate_store::check_data_directory;
use toml::{Table, Value};

use super::{
    BoxError,
    report::{UsageError, usage_error},
};
use crate::{
    files,
    redact::{self, REDACTED},
};

/// Prefix of a node's environment variables. A double underscore separates sections, as in
/// `TIDEGATE_NODE_LISTEN__GRPC`.
const ENV_PREFIX: &str = "TIDEGATE_NODE_";

/// Settings that name a file that the node reads.
const FILES: &[&str] = &[
    "audit.ca",
    "audit.sinks.secret_file",
    "bootstrap.operator_secret_file",
    "cluster_key",
    "console.certificate",
    "console.key",
    "federation.ca",
    "recovery_key",
    "sealing_key",
    "tls.ca",
    "tls.certificate",
    "tls.client_certificate",
    "tls.client_key",
    "tls.key",
];
/// Settings that name a directory that the node creates.
const DIRECTORIES: &[&str] = &["audit.directory", "data"];
/// Other settings in which `{node}` and `{hostname}` are expanded.
const ADDRESSES: &[&str] = &["listen.advertised_grpc", "listen.advertised_peer"];
/// Other text settings whose values can look like numbers.
const NAMES: &[&str] = &["bootstrap.operator_account", "cluster", "region"];

/// The sources of a node's settings.
struct Sources<'a> {
    /// The text of the config file.
    file: &'a str,
    /// The directory at which the file's relative paths start.
    directory: &'a Path,
    environment: &'a [(String, String)],
    /// The `KEY=VALUE` arguments of `--set`.
    flags: &'a [String],
    hostname: Option<&'a str>,
}

/// The `node_from_hostname` setting.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeFromHostname {
    /// The ID of the node with ordinal 0.
    offset: u32,
}

/// Parses the value of an override as TOML, falling back to plain text.
fn parse_value(key: &str, text: &str) -> Value {
    let is_text = [FILES, DIRECTORIES, NAMES].iter().any(|keys| keys.contains(&key));
    let table = format!("v = {text}").parse::<Table>().ok().filter(|table| table.len() == 1);
    let value = table.and_then(|mut table| table.remove("v"));
    value.filter(|value| !is_text || value.is_str()).unwrap_or_else(|| text.into())
}

fn set(table: &mut Table, key: &str, value: Value) -> Result<(), UsageError> {
    let Some((section, rest)) = key.split_once('.') else {
        table.insert(key.to_owned(), value);
        return Ok(());
    };
    let inner = table.entry(section).or_insert_with(|| Value::Table(Table::new())).as_table_mut();
    set(inner.ok_or_else(|| UsageError(format!("`{section}` is not a section")))?, rest, value)
}

/// Returns `true` for the variables that Kubernetes sets for a Service whose name starts with
/// `tidegate-node`, such as `TIDEGATE_NODE_SERVICE_HOST` and `TIDEGATE_NODE_PORT_7401_TCP`.
fn is_service_link(name: &str) -> bool {
    name.ends_with("_SERVICE_HOST") || name.split('_').any(|word| word == "PORT")
}

/// Returns the overrides in increasing order of precedence.
fn overrides<'a>(sources: &Sources<'a>) -> Result<Vec<(String, &'a str)>, UsageError> {
    let mut overrides: Vec<(String, &str)> = sources
        .environment
        .iter()
        .filter(|(name, _)| !is_service_link(name))
        .filter_map(|(name, text)| {
            Some((name.strip_prefix(ENV_PREFIX)?.to_lowercase().replace("__", "."), text.as_str()))
        })
        .collect();
    overrides.sort();
    for flag in sources.flags {
        let (key, text) =
            flag.split_once('=').ok_or_else(|| UsageError("--set expects KEY=VALUE".to_owned()))?;
        overrides.push((key.to_owned(), text));
    }
    Ok(overrides)
}

/// Calls `visit` with the dotted key and the text of every string in `value`.
fn visit_strings(
    key: &str,
    value: &mut Value,
    visit: &mut impl FnMut(&str, &mut String) -> Result<(), String>,
) -> Result<(), String> {
    match value {
        Value::String(text) => visit(key, text),
        Value::Array(items) => items.iter_mut().try_for_each(|v| visit_strings(key, v, visit)),
        Value::Table(table) => table.iter_mut().try_for_each(|(name, value)| {
            let key = if key.is_empty() { name.clone() } else { format!("{key}.{name}") };
            visit_strings(&key, value, visit)
        }),
        _ => Ok(()),
    }
}

/// Replaces `node_from_hostname` with `node`.
fn derive_node(table: &mut Table, hostname: Option<&str>) -> Result<(), String> {
    let Some(setting) = table.remove("node_from_hostname") else { return Ok(()) };
    let invalid = |reason: &str| format!("invalid `node_from_hostname`: {reason}");
    let NodeFromHostname { offset } =
        setting.try_into().map_err(|_| invalid("expected a table such as { offset = 1 }"))?;
    if table.contains_key("node") {
        return Err(invalid("`node` is also set; remove one of them"));
    }
    let hostname = hostname.ok_or_else(|| invalid("the host name is unknown; set HOSTNAME"))?;
    let label = hostname.split('.').next().unwrap_or_default();
    let ordinal = label.rsplit_once('-').and_then(|(_, ordinal)| ordinal.parse::<u32>().ok());
    let ordinal = ordinal.ok_or_else(|| {
        invalid(&format!("the host name `{hostname}` does not end in an ordinal, as in `iam-0`"))
    })?;
    table.insert("node".to_owned(), Value::Integer(i64::from(ordinal) + i64::from(offset)));
    Ok(())
}

/// Loads the config file, then applies environment variables and the `set` overrides.
pub fn load(file: Option<&Path>, set: &[String]) -> Result<NodeConfig, BoxError> {
    let text = match file {
        Some(path) => files::read(path)?,
        None => String::new(),
    };
    let environment: Vec<(String, String)> = std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()))
        .collect();
    let hostname = std::env::var("HOSTNAME").ok().filter(|name| !name.is_empty());
    let hostname = hostname.or_else(|| std::fs::read_to_string("/proc/sys/kernel/hostname").ok());
    let settings = merge(&Sources {
        file: &text,
        directory: file.and_then(Path::parent).unwrap_or(Path::new("")),
        environment: &environment,
        flags: set,
        hostname: hostname.as_deref().map(str::trim),
    })?;
    // An incompatible build's settings may be invalid too, so report its data directory first.
    if let Some(data) = settings.get("data").and_then(Value::as_str) {
        check_data_directory(Path::new(data))?;
    }
    parse(settings)
}

/// Merges the sources, expands placeholders and resolves paths. Rejects misplaced secrets, so that
/// any value in the result can be printed.
fn merge(sources: &Sources<'_>) -> Result<Value, BoxError> {
    let mut table: Table =
        redact::parse_toml(sources.file).map_err(|e| format!("invalid configuration: {e}"))?;
    let overrides = overrides(sources)?;
    for (key, text) in &overrides {
        set(&mut table, key, parse_value(key, text))?;
    }
    if table.is_empty() {
        return Err(usage_error("no configuration: pass a config file with --config"));
    }
    derive_node(&mut table, sources.hostname)?;
    let node = table.get("node").and_then(Value::as_integer).unwrap_or_default().to_string();
    let mut settings = Value::Table(table);
    let base_of = |key: &str| {
        let is_override =
            overrides.iter().any(|(k, _)| key == k || key.starts_with(&format!("{k}.")));
        if is_override { Path::new("") } else { sources.directory }
    };
    visit_strings("", &mut settings, &mut |key, text| {
        let is_path = FILES.contains(&key) || DIRECTORIES.contains(&key);
        if is_path || ADDRESSES.contains(&key) {
            *text = text.replace("{node}", &node);
            if text.contains("{hostname}") {
                let unknown = || format!("invalid `{key}`: the host name is unknown; set HOSTNAME");
                *text = text.replace("{hostname}", sources.hostname.ok_or_else(unknown)?);
            }
        }
        let base = base_of(key);
        reject_secret(key, text, base)?;
        if is_path {
            *text = base.join(&*text).display().to_string();
        }
        Ok(())
    })?;
    resolve_folder_sinks(&mut settings, base_of("audit.sinks.address"));
    Ok(settings)
}

/// Resolves the addresses of folder sinks against `base`. Other sinks' addresses are not paths.
fn resolve_folder_sinks(settings: &mut Value, base: &Path) {
    let sinks = settings.get_mut("audit").and_then(|audit| audit.get_mut("sinks")?.as_array_mut());
    for sink in sinks.into_iter().flatten() {
        if sink.get("kind").and_then(Value::as_str) == Some("folder")
            && let Some(Value::String(address)) = sink.get_mut("address")
            && !address.is_empty()
        {
            *address = base.join(&*address).display().to_string();
        }
    }
}

fn reject_secret(key: &str, text: &str, base: &Path) -> Result<(), String> {
    // A webhook's URL may contain a token, and some S3 stores have hexadecimal key IDs.
    let is_url = key == "audit.sinks.address" && text.contains("://");
    let is_key_id = key == "audit.sinks.access_key_id" && text.len() <= 32;
    let problem = if FILES.contains(&key) {
        if redact::is_path(text, base) {
            return Ok(());
        }
        "no such file; the setting takes the path of a file, not its contents"
    } else if is_url || is_key_id || redact::secrets_in(text).is_empty() {
        return Ok(());
    } else {
        "the value looks like a secret; secrets belong in files"
    };
    let key = redact::scrub(key, &[key]);
    Err(format!("invalid `{key}`: {problem} (the value is not shown)"))
}

/// Validates merged settings, and drops the parts of a shared file that are for other nodes.
fn parse(settings: Value) -> Result<NodeConfig, BoxError> {
    let mut config: NodeConfig = settings.try_into().map_err(|error: toml::de::Error| {
        format!("invalid configuration: {}", redact::without_value(&error.to_string()))
    })?;
    let node = config.node;
    if let Some(index) = config.peers.iter().position(|peer| peer.node == node) {
        let own = config.peers.remove(index);
        config.listen.advertised_peer.get_or_insert(own.address);
        if !own.grpc.is_empty() {
            config.listen.advertised_grpc.get_or_insert(own.grpc);
        }
    }
    config.bootstrap.take_if(|bootstrap| !bootstrap.voters.contains(&node));
    config.check()?;
    Ok(config)
}

/// Formats the settings for `--print-config`, without the credentials that URLs can contain.
pub fn display(mut config: NodeConfig) -> Result<String, BoxError> {
    let hide_after_origin = |text: &mut String| {
        let Ok(url) = url::Url::parse(text) else { return };
        let origin = url.origin().ascii_serialization();
        if url.has_host() && text.trim_end_matches('/') != origin {
            *text = format!("{origin}/{REDACTED}");
        }
    };
    hide_after_origin(&mut config.telemetry.otlp_endpoint);
    if let Some(url) = &mut config.proxy.url {
        url.hide_credentials(REDACTED);
    }
    for sink in config.audit.sinks.iter_mut().filter(|sink| sink.kind == "webhook") {
        hide_after_origin(&mut sink.address);
    }
    Ok(config.to_toml()?)
}

#[cfg(test)]
mod tests;

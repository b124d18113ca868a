//! Parsing and execution of the admin endpoint's commands.

use std::time::Duration;

use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Value, json};
use tidegate_cli::faults::{FaultError, FaultInjector, NodeHeldChange, describe_change};
use tidegate_cluster::propagation_delay::PropagationModel;
use tidegate_proto::cluster::v1::{Clock, DescribeNodeResponse, Link, SetClockRequest};

use super::AdminState;
use crate::duration::{from_proto, to_proto};

/// The valid paths, listed in 404 responses.
const PATHS: &str = "/, /reset, /reset-mock, /settle, /stop, /propagation, /freeze, /thaw, \
                     /partition, /heal, /link, /clock, /held, /credentials, /status, /denials and \
                     /findings";

/// A request that could not be parsed. Nothing was changed.
#[derive(Debug)]
pub(super) struct BadRequest {
    pub(super) status: u16,
    pub(super) message: String,
}

/// A body with no fields.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EmptyBody {}

/// Selects a node or region. Empty selects all nodes.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TargetBody {
    #[serde(default)]
    at: String,
}

/// Body of `POST /partition`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PartitionBody {
    region: String,
}

/// Body of `POST /heal`. Without a region, all partitions are healed.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HealBody {
    region: Option<String>,
}

/// Body of `POST /propagation`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PropagationBody {
    model: String,
    #[serde(default = "default_seed")]
    seed: u64,
    #[serde(default)]
    at: String,
}

/// Matches the default of `--propagation-seed`.
fn default_seed() -> u64 {
    1
}

/// Body of `POST /link`: faults for messages from one region to another.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LinkBody {
    from: String,
    to: String,
    #[serde(default, deserialize_with = "deserialize_duration")]
    delay: Option<Duration>,
    #[serde(default, deserialize_with = "deserialize_duration")]
    delay_max: Option<Duration>,
    #[serde(default)]
    loss: f64,
    #[serde(default)]
    frozen: bool,
    #[serde(default)]
    partitioned: bool,
}

/// Body of `POST /clock`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClockBody {
    #[serde(default, deserialize_with = "deserialize_duration")]
    advance: Option<Duration>,
    #[serde(default)]
    freeze: bool,
    #[serde(default)]
    thaw: bool,
}

/// Deserializes a duration such as `40ms`.
fn deserialize_duration<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    let Some(text) = Option::<String>::deserialize(deserializer)? else { return Ok(None) };
    let invalid = |_| {
        serde::de::Error::custom(format!(
            "invalid duration `{text}`: expected a value such as 40ms or 2h"
        ))
    };
    tidegate_base::duration::parse(&text).map(Some).map_err(invalid)
}

/// A parsed admin request.
#[derive(Debug)]
pub(super) enum AdminCommand {
    Show,
    Held(TargetBody),
    Propagation(PropagationBody),
    Freeze(TargetBody),
    Thaw(TargetBody),
    Partition(PartitionBody),
    Heal(HealBody),
    Link(LinkBody),
    Clock(ClockBody),
}

pub(super) fn parse_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, BadRequest> {
    // Treat an empty body as `{}`.
    let body = if body.is_empty() { b"{}" } else { body };
    let invalid = |e: serde_json::Error| BadRequest {
        status: 400,
        message: format!("invalid request body: {e}"),
    };
    serde_json::from_slice(body).map_err(invalid)
}

/// Parses an HTTP request into a command.
pub(super) fn parse(method: &str, path: &str, body: &[u8]) -> Result<AdminCommand, BadRequest> {
    let (expected_method, command) = match path {
        "/" | "/status" | "/denials" | "/findings" => {
            ("GET", parse_body(body).map(|EmptyBody {}| AdminCommand::Show))
        }
        "/held" => ("GET", parse_body(body).map(AdminCommand::Held)),
        "/reset" | "/reset-mock" | "/settle" | "/stop" | "/credentials" => {
            ("POST", parse_body(body).map(|EmptyBody {}| AdminCommand::Show))
        }
        "/propagation" => ("POST", parse_body(body).map(AdminCommand::Propagation)),
        "/freeze" => ("POST", parse_body(body).map(AdminCommand::Freeze)),
        "/thaw" => ("POST", parse_body(body).map(AdminCommand::Thaw)),
        "/partition" => ("POST", parse_body(body).map(AdminCommand::Partition)),
        "/heal" => ("POST", parse_body(body).map(AdminCommand::Heal)),
        "/link" => ("POST", parse_body(body).map(AdminCommand::Link)),
        "/clock" => ("POST", parse_body(body).map(AdminCommand::Clock)),
        _ => {
            return Err(BadRequest {
                status: 404,
                message: format!("unknown path; valid paths are {PATHS}"),
            });
        }
    };
    if method != expected_method {
        return Err(BadRequest {
            status: 405,
            message: format!("{path} requires {expected_method}"),
        });
    }
    command
}

fn format_duration(duration: prost_types::Duration) -> String {
    tidegate_base::duration::format(from_proto(duration))
}

fn link_json(link: &Link) -> Value {
    json!({
        "from": link.from_region,
        "to": link.to_region,
        "delay": format_duration(link.delay.unwrap_or_default()),
        "delay_max": link.delay_max.map(format_duration),
        "loss": link.loss,
        "frozen": link.frozen,
        "partitioned": link.partitioned,
    })
}

fn clock_json(clock: Option<Clock>) -> Value {
    let Some(clock) = clock else { return Value::Null };
    let seconds = clock.now.map(|t| t.seconds);
    let ahead = clock.offset.map_or_default(|d| d.seconds);
    json!({ "unix_seconds": seconds, "frozen": clock.frozen, "ahead_seconds": ahead })
}

fn held_json(all: &[NodeHeldChange]) -> Value {
    let entry =
        |h: &NodeHeldChange| json!({ "node": h.node, "description": describe_change(&h.change) });
    all.iter().map(entry).collect()
}

fn node_json(node: &DescribeNodeResponse) -> Value {
    let model = match node.propagation_model.as_str() {
        "" => PropagationModel::Instant.to_string(),
        model => model.to_owned(),
    };
    json!({
        "node": node.node,
        "region": node.region,
        "propagation": model,
        "seed": node.propagation_seed,
        "frozen": node.propagation_frozen,
    })
}

async fn show(faults: &FaultInjector) -> Result<Value, FaultError> {
    let nodes: Vec<Value> = faults.nodes().await?.iter().map(node_json).collect();
    let links: Vec<Value> = faults.links().await?.iter().map(link_json).collect();
    let clock = clock_json(faults.current_clock().await?);
    let held = held_json(&faults.held_changes("").await?);
    Ok(json!({ "nodes": nodes, "links": links, "clock": clock, "held": held }))
}

impl AdminCommand {
    /// Executes the command and returns the resulting fault state.
    pub(super) async fn execute(self, state: &AdminState) -> Result<Value, FaultError> {
        let faults = FaultInjector::connect(&state.profile).await?;
        match self {
            Self::Show => {}
            Self::Held(TargetBody { at }) => {
                return Ok(held_json(&faults.held_changes(&at).await?));
            }
            Self::Propagation(PropagationBody { model, seed, at }) => {
                let parsed = model.parse::<PropagationModel>();
                let parsed = parsed.map_err(|e| FaultError::InvalidRequest(e.to_string()))?;
                if at.is_empty() {
                    // A model that is set on all nodes survives a reset.
                    let result = state.cluster.lock().await.set_propagation(parsed, seed);
                    result.map_err(|e| FaultError::InvalidRequest(e.to_string()))?;
                }
                faults.set_model(&at, &model, seed).await?;
            }
            Self::Freeze(TargetBody { at }) if at.is_empty() => {
                let message = "specify a region or node, such as {\"at\": \"us-east-1\"}";
                return Err(FaultError::InvalidRequest(message.to_owned()));
            }
            Self::Freeze(TargetBody { at }) => faults.freeze(&at, true).await?,
            Self::Thaw(TargetBody { at }) => faults.freeze(&at, false).await?,
            Self::Partition(PartitionBody { region }) => {
                faults.partition(Some(&region), true).await?;
            }
            Self::Heal(HealBody { region }) => {
                faults.partition(region.as_deref(), false).await?;
            }
            Self::Link(body) => {
                let LinkBody { from, to, delay, delay_max, loss, frozen, partitioned } = body;
                let link = Link {
                    from_region: from,
                    to_region: to,
                    delay: delay.map(to_proto),
                    delay_max: delay_max.map(to_proto),
                    loss,
                    frozen,
                    partitioned,
                    ..Link::default()
                };
                faults.set_link(link).await?;
            }
            Self::Clock(ClockBody { advance, freeze, thaw }) => {
                let request = SetClockRequest {
                    advance: advance.map(to_proto),
                    freeze,
                    thaw,
                    ..Default::default()
                };
                faults.set_clock(request).await?;
            }
        }
        show(&faults).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_invalid_requests() {
        for (method, path, body, status, expected) in [
            ("GET", "/freeze", "", 405, "/freeze requires POST"),
            ("GET", "/reset", "", 405, "POST"),
            ("POST", "/faults", "", 404, "/partition"),
            ("POST", "/partition", "{}", 400, "missing field `region`"),
            ("POST", "/partition", r#"{"region": "a", "for": 3}"#, 400, "unknown field `for`"),
            ("POST", "/clock", r#"{"advance": "soon"}"#, 400, "invalid duration `soon`"),
            ("POST", "/clock", "advance=2h", 400, "invalid request body"),
        ] {
            let error = parse(method, path, body.as_bytes()).unwrap_err();
            assert_eq!(error.status, status, "{path} {body}");
            assert!(error.message.contains(expected), "{}", error.message);
        }
    }

    #[test]
    fn serves_every_listed_path() {
        for path in PATHS.split([',', ' ']).filter(|word| word.starts_with('/')) {
            let status = parse("PUT", path, b"").unwrap_err().status;
            assert_eq!(status, 405, "{path}");
        }
    }
}

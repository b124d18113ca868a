//! The orders that the admin endpoint takes, from their JSON to what becomes of them.

use std::time::Duration;

use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Value, json};
use tidegate_cluster::propagation_delay::Model;
use tidegate_proto::cluster::v1::{Clock, DescribeNodeResponse, Link, SetClockRequest};

use super::Served;
use crate::dev::faults::{FaultError, Faults, HeldAt, sentence};

/// The paths that there are, for whoever asks for another one.
const PATHS: &str = "/, /reset, /stop, /propagation, /freeze, /thaw, /partition, /heal, /link, \
                     /clock and /held";

/// An order that can't be read. Nothing was changed.
#[derive(Debug)]
pub(super) struct Refusal {
    /// The HTTP status.
    pub(super) status: u16,
    /// What is wrong.
    pub(super) message: String,
}

/// Nothing is said.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

/// A node or a region; empty: all.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Place {
    #[serde(default)]
    at: String,
}

/// A region that must be named.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cut {
    region: String,
}

/// A region; without one all.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Heal {
    region: Option<String>,
}

/// How long changes take.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Propagation {
    model: String,
    #[serde(default = "first_seed")]
    seed: u64,
    #[serde(default)]
    at: String,
}

/// The seed of `--propagation-seed` where none is given.
fn first_seed() -> u64 {
    1
}

/// The fate of messages from one region to another.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Shaped {
    from: String,
    to: String,
    #[serde(default, deserialize_with = "time")]
    delay: Option<Duration>,
    #[serde(default, deserialize_with = "time")]
    delay_max: Option<Duration>,
    #[serde(default)]
    loss: f64,
    #[serde(default)]
    frozen: bool,
    #[serde(default)]
    cut: bool,
}

/// Another clock.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Time {
    #[serde(default, deserialize_with = "time")]
    advance: Option<Duration>,
    #[serde(default)]
    freeze: bool,
    #[serde(default)]
    thaw: bool,
}

/// A time with its unit, such as `40ms`.
fn time<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    let Some(text) = Option::<String>::deserialize(from)? else { return Ok(None) };
    let wrong = |_| serde::de::Error::custom(format!("`{text}` is no time, such as 40ms or 2h"));
    humantime::parse_duration(&text).map(Some).map_err(wrong)
}

/// One order.
#[derive(Debug)]
pub(super) enum Order {
    Show,
    Held(Place),
    Propagation(Propagation),
    Freeze(Place),
    Thaw(Place),
    Partition(Cut),
    Heal(Heal),
    Link(Shaped),
    Clock(Time),
}

fn said<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    // An empty body says as much as `{}`.
    let body = if body.is_empty() { b"{}" } else { body };
    let wrong = |e: serde_json::Error| Refusal { status: 400, message: format!("the body: {e}") };
    serde_json::from_slice(body).map_err(wrong)
}

/// The order that a request stands for.
pub(super) fn read(method: &str, path: &str, body: &[u8]) -> Result<Order, Refusal> {
    let (wanted, order) = match path {
        "/" => ("GET", said(body).map(|Nothing {}| Order::Show)),
        "/held" => ("GET", said(body).map(Order::Held)),
        "/reset" | "/stop" => ("POST", said(body).map(|Nothing {}| Order::Show)),
        "/propagation" => ("POST", said(body).map(Order::Propagation)),
        "/freeze" => ("POST", said(body).map(Order::Freeze)),
        "/thaw" => ("POST", said(body).map(Order::Thaw)),
        "/partition" => ("POST", said(body).map(Order::Partition)),
        "/heal" => ("POST", said(body).map(Order::Heal)),
        "/link" => ("POST", said(body).map(Order::Link)),
        "/clock" => ("POST", said(body).map(Order::Clock)),
        _ => {
            return Err(Refusal { status: 404, message: format!("there are {PATHS}") });
        }
    };
    if method != wanted {
        return Err(Refusal { status: 405, message: format!("{path} is asked for with {wanted}") });
    }
    order
}

fn wire(d: Duration) -> prost_types::Duration {
    let seconds = i64::try_from(d.as_secs()).unwrap_or(i64::MAX);
    prost_types::Duration { seconds, nanos: i32::try_from(d.subsec_nanos()).unwrap_or(0) }
}

fn written(d: Option<&prost_types::Duration>) -> String {
    let read =
        |d: &prost_types::Duration| Duration::new(d.seconds.unsigned_abs(), d.nanos.unsigned_abs());
    humantime::format_duration(d.map(read).unwrap_or_default()).to_string()
}

fn link(link: &Link) -> Value {
    json!({
        "from": link.from_region,
        "to": link.to_region,
        "delay": written(link.delay.as_ref()),
        "delay_max": link.delay_max.as_ref().map(|d| written(Some(d))),
        "loss": link.loss,
        "frozen": link.frozen,
        "cut": link.partitioned,
    })
}

fn clock(clock: Option<Clock>) -> Value {
    let Some(clock) = clock else { return Value::Null };
    let seconds = clock.now.map(|t| t.seconds).unwrap_or_default();
    let ahead = clock.ahead.map(|d| d.seconds).unwrap_or_default();
    json!({ "unix_seconds": seconds, "frozen": clock.frozen, "ahead_seconds": ahead })
}

fn held(all: &[HeldAt]) -> Value {
    let one = |h: &HeldAt| json!({ "node": h.node, "what": sentence(&h.change) });
    all.iter().map(one).collect()
}

fn node(node: &DescribeNodeResponse) -> Value {
    let model = match node.propagation_model.as_str() {
        "" => Model::Instant.to_string(),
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

async fn show(faults: &Faults) -> Result<Value, FaultError> {
    let nodes: Vec<Value> = faults.nodes().await?.iter().map(node).collect();
    let links: Vec<Value> = faults.links().await?.iter().map(link).collect();
    let clock = clock(faults.clock_now().await?);
    let held = held(&faults.held("").await?);
    Ok(json!({ "nodes": nodes, "links": links, "clock": clock, "held": held }))
}

impl Order {
    /// Does it, and gives what is set now.
    pub(super) async fn carry_out(self, served: &Served) -> Result<Value, FaultError> {
        let faults = Faults::connect(&served.profile).await?;
        match self {
            Self::Show => {}
            Self::Held(Place { at }) => return Ok(held(&faults.held(&at).await?)),
            Self::Propagation(Propagation { model, seed, at }) => {
                let parsed = model.parse::<Model>();
                let parsed = parsed.map_err(|e| FaultError::Asked(e.to_string()))?;
                faults.model(&at, &model, seed).await?;
                if at.is_empty() {
                    // What holds for all nodes holds after a reset, too.
                    served.cluster.lock().await.set_propagation(parsed, seed);
                }
            }
            Self::Freeze(Place { at }) if at.is_empty() => {
                let message = "say where: {\"at\": \"us-east-1\"}, a region or a node";
                return Err(FaultError::Asked(message.to_owned()));
            }
            Self::Freeze(Place { at }) => faults.freeze(&at, true).await?,
            Self::Thaw(Place { at }) => faults.freeze(&at, false).await?,
            Self::Partition(Cut { region }) => faults.partition(Some(&region), true).await?,
            Self::Heal(Heal { region }) => faults.partition(region.as_deref(), false).await?,
            Self::Link(shaped) => {
                let Shaped { from, to, delay, delay_max, loss, frozen, cut } = shaped;
                let link = Link {
                    from_region: from,
                    to_region: to,
                    delay: delay.map(wire),
                    delay_max: delay_max.map(wire),
                    loss,
                    frozen,
                    partitioned: cut,
                    ..Link::default()
                };
                faults.link(link).await?;
            }
            Self::Clock(Time { advance, freeze, thaw }) => {
                let request = SetClockRequest {
                    advance: advance.map(wire),
                    freeze,
                    thaw,
                    ..Default::default()
                };
                faults.clock(request).await?;
            }
        }
        show(&faults).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_order_says_what_is_wrong_with_it() {
        for (method, path, body, status, said) in [
            ("GET", "/freeze", "", 405, "/freeze is asked for with POST"),
            ("GET", "/reset", "", 405, "POST"),
            ("POST", "/faults", "", 404, "/partition"),
            ("POST", "/partition", "{}", 400, "missing field `region`"),
            ("POST", "/partition", r#"{"region": "a", "for": 3}"#, 400, "unknown field `for`"),
            ("POST", "/clock", r#"{"advance": "soon"}"#, 400, "`soon` is no time"),
            ("POST", "/clock", "advance=2h", 400, "the body"),
        ] {
            let refusal = read(method, path, body.as_bytes()).unwrap_err();
            assert_eq!(refusal.status, status, "{path} {body}");
            assert!(refusal.message.contains(said), "{}", refusal.message);
        }
    }

    #[test]
    fn every_path_that_is_named_is_served() {
        for path in PATHS.split([',', ' ']).filter(|word| word.starts_with('/')) {
            let status = read("PUT", path, b"").unwrap_err().status;
            assert_eq!(status, 405, "{path}");
        }
    }
}

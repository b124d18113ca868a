//! An OPA server with the workload's policy, and a client for its REST API.

use std::{fs, path::Path, process::Command};

use http::{Method, Request};
use http_body_util::{BodyExt, Full};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use prost::bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tidegate_bench::BoxError;

use super::{
    engine::{Call, Engine},
    workload::{Case, project_name, team_name, user_name},
};
use crate::process::{Process, free_ports};

/// OPA has no batch endpoint, so `batch` applies the same rules to a list.
const POLICY: &str = r#"package docs

default allow := false

allow if {
	granted
	not denied
}

granted if {
	input.action in {"Read", "Edit"}
	input.resource.project == data.users[input.user].project
	net.cidr_contains("10.0.0.0/8", input.source_ip)
}

granted if {
	input.action == "Read"
	input.resource.team == data.users[input.user].team
}

denied if {
	input.resource.classification == "confidential"
	not input.mfa
}

batch := [result | some request in input; result := allow with input as request]
"#;

/// A client for OPA.
#[derive(Clone)]
pub(super) struct Opa {
    client: Client<HttpConnector, Full<Bytes>>,
    address: String,
}

#[derive(Deserialize)]
struct Response<T> {
    result: T,
}

fn user_data(user: usize, revision: usize) -> Value {
    json!({"project": project_name(user), "team": team_name(user), "revision": revision})
}

fn input(case: &Case) -> Value {
    json!({
        "user": user_name(case.user),
        "action": case.action,
        "resource": {
            "id": case.document,
            "project": project_name(case.project),
            "team": team_name(case.project),
            "classification": case.classification(),
        },
        "source_ip": case.source_ip(),
        "mfa": case.has_mfa,
    })
}

/// Starts OPA in `dir` with one policy and its data, without waiting until it is ready.
pub(super) fn serve(
    dir: &Path,
    address: &str,
    policy: &str,
    data: &Value,
) -> Result<Process, BoxError> {
    fs::write(dir.join("policy.rego"), policy)?;
    fs::write(dir.join("data.json"), data.to_string())?;
    let mut command = Command::new("opa");
    command.current_dir(dir).args(["run", "--server", "--addr", address]);
    // At the default level, OPA logs every request.
    command.args(["--skip-version-check", "--log-level", "error", "policy.rego", "data.json"]);
    Process::start(&mut command, &dir.join("opa.log"))
}

impl Opa {
    /// Starts OPA with the data of `users` users.
    pub(super) async fn start(dir: &Path, users: usize) -> Result<(Process, Self), BoxError> {
        let users: Map<_, _> = (0..users).map(|n| (user_name(n), user_data(n, 0))).collect();
        let [port] = free_ports()?;
        let address = format!("127.0.0.1:{port}");
        let mut process = serve(dir, &address, POLICY, &json!({ "users": users }))?;
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let opa = Self { client: Client::builder(TokioExecutor::new()).build(connector), address };
        process.wait_for(async |_| opa.send(Method::GET, "health", Bytes::new()).await).await?;
        Ok((process, opa))
    }

    async fn send(&self, method: Method, path: &str, body: Bytes) -> Result<Bytes, BoxError> {
        let uri = format!("http://{}/{path}", self.address);
        let request = Request::builder().method(method).uri(uri).body(Full::new(body))?;
        let (head, body) = self.client.request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        if !head.status.is_success() {
            return Err(format!("{}: {}", head.status, String::from_utf8_lossy(&body)).into());
        }
        Ok(body)
    }
}

#[tonic::async_trait]
impl Engine for Opa {
    fn prepare(&self, cases: &[Case]) -> Result<Call, BoxError> {
        let (is_batch, input) = match cases {
            [case] => (false, input(case)),
            _ => (true, cases.iter().map(input).collect()),
        };
        let (opa, body) = (self.clone(), Bytes::from(json!({ "input": input }).to_string()));
        Ok(Box::new(move |_| {
            let (opa, body) = (opa.clone(), body.clone());
            Box::pin(async move {
                if is_batch {
                    let body = opa.send(Method::POST, "v1/data/docs/batch", body).await?;
                    return Ok(serde_json::from_slice::<Response<_>>(&body)?.result);
                }
                let body = opa.send(Method::POST, "v1/data/docs/allow", body).await?;
                Ok(vec![serde_json::from_slice::<Response<_>>(&body)?.result])
            })
        }))
    }

    async fn write(&self, user: usize, revision: usize) -> Result<(), BoxError> {
        let path = format!("v1/data/users/{}", user_name(user));
        self.send(Method::PUT, &path, user_data(user, revision).to_string().into()).await.map(drop)
    }
}

//! A Cerbos server with the workload's policy, and a minimal gRPC client for it.

use std::{collections::BTreeMap, fs, path::Path, process::Command, sync::Arc};

use prost_types::Value;
use tidegate_bench::BoxError;
use tonic::{
    Request,
    transport::{Channel, Endpoint},
};

use super::{
    engine::{CONNECTIONS, Call, Engine, for_task, unary},
    workload::{Case, project_name, team_name, user_name},
};
use crate::process::{Process, free_ports};

const CHECK_RESOURCES: &str = "/cerbos.svc.v1.CerbosService/CheckResources";
/// Values of `cerbos.effect.v1.Effect`.
const ALLOW: i32 = 1;
const DENY: i32 = 2;

/// The address and the MFA flag are attributes of the resource, because the cases of a batch share
/// their principal.
const POLICY: &str = r#"apiVersion: api.cerbos.dev/v1
resourcePolicy:
  version: default
  resource: document
  rules:
    - actions: [Read, Edit]
      effect: EFFECT_ALLOW
      roles: [user]
      condition:
        match:
          expr: R.attr.project == P.attr.project && R.attr.source_ip.inIPAddrRange("10.0.0.0/8")
    - actions: [Read]
      effect: EFFECT_ALLOW
      roles: [user]
      condition:
        match:
          expr: R.attr.team == P.attr.team
    - actions: ["*"]
      effect: EFFECT_DENY
      roles: [user]
      condition:
        match:
          expr: R.attr.classification == "confidential" && !R.attr.mfa
"#;

/// `cerbos.request.v1.CheckResourcesRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct CheckRequest {
    #[prost(message, optional, tag = "3")]
    principal: Option<Principal>,
    #[prost(message, repeated, tag = "4")]
    resources: Vec<ResourceEntry>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Principal {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    #[prost(btree_map = "string, message", tag = "4")]
    attr: BTreeMap<String, Value>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResourceEntry {
    #[prost(string, repeated, tag = "1")]
    actions: Vec<String>,
    #[prost(message, optional, tag = "2")]
    resource: Option<Resource>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Resource {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "3")]
    id: String,
    #[prost(btree_map = "string, message", tag = "4")]
    attr: BTreeMap<String, Value>,
}

/// `cerbos.response.v1.CheckResourcesResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct CheckResponse {
    #[prost(message, repeated, tag = "2")]
    results: Vec<ResultEntry>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResultEntry {
    #[prost(btree_map = "string, int32", tag = "2")]
    actions: BTreeMap<String, i32>,
}

/// A client for Cerbos. The server is stateless, so requests carry the user's attributes.
pub(super) struct Cerbos {
    channels: Arc<[Channel]>,
}

fn resource_entry(case: &Case) -> ResourceEntry {
    let attr = [
        ("project".into(), project_name(case.project).into()),
        ("team".into(), team_name(case.project).into()),
        ("classification".into(), case.classification().into()),
        ("source_ip".into(), case.source_ip().into()),
        ("mfa".into(), case.has_mfa.into()),
    ];
    let (kind, id) = ("document".into(), case.document.to_string());
    let resource = Some(Resource { kind, id, attr: attr.into() });
    ResourceEntry { actions: vec![case.action.into()], resource }
}

impl Cerbos {
    /// Starts Cerbos, with a limit of `batch` resources per request.
    pub(super) async fn start(dir: &Path, batch: usize) -> Result<(Process, Self), BoxError> {
        let [grpc, http] = free_ports()?;
        fs::create_dir(dir.join("policies"))?;
        fs::write(dir.join("policies/document.yaml"), POLICY)?;
        let config = serde_json::json!({
            "server": {
                "grpcListenAddr": format!("127.0.0.1:{grpc}"),
                "httpListenAddr": format!("127.0.0.1:{http}"),
                "requestLimits": {"maxResourcesPerRequest": batch},
            },
            "storage": {"driver": "disk", "disk": {"directory": dir.join("policies")}},
            "telemetry": {"disabled": true},
        });
        fs::write(dir.join("cerbos.yaml"), config.to_string())?;
        let mut command = Command::new("cerbos");
        command.current_dir(dir).env("CERBOS_NO_TELEMETRY", "1");
        // At the default level, Cerbos logs every request.
        command.args(["server", "--config", "cerbos.yaml", "--log-level", "error"]);
        let mut process = Process::start(&mut command, &dir.join("cerbos.log"))?;
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{grpc}"))?;
        let mut channels = Vec::new();
        for _ in 0..CONNECTIONS {
            channels.push(process.wait_for(async |_| Ok(endpoint.connect().await?)).await?);
        }
        Ok((process, Self { channels: channels.into() }))
    }
}

impl Engine for Cerbos {
    fn prepare(&self, cases: &[Case]) -> Result<Call, BoxError> {
        let user = cases.first().ok_or("no case")?.user;
        let attr = [
            ("project".into(), project_name(user).into()),
            ("team".into(), team_name(user).into()),
        ];
        let principal =
            Some(Principal { id: user_name(user), roles: vec!["user".into()], attr: attr.into() });
        let message =
            CheckRequest { principal, resources: cases.iter().map(resource_entry).collect() };
        let channels = Arc::clone(&self.channels);
        Ok(Box::new(move |task| {
            let (channel, request) = (for_task(&channels, task), Request::new(message.clone()));
            Box::pin(async move {
                let response: CheckResponse = unary(channel?, CHECK_RESOURCES, request).await?;
                let is_allowed = |result: &ResultEntry| match result.actions.values().next() {
                    Some(&ALLOW) => Ok(true),
                    Some(&DENY) => Ok(false),
                    effect => Err(format!("unexpected effect {effect:?}").into()),
                };
                response.results.iter().map(is_allowed).collect()
            })
        }))
    }

    fn has_one_user_per_batch(&self) -> bool {
        true
    }
}

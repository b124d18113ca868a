//! `POST /credentials`: credentials for any principal, or a role's session as the service that the
//! role trusts would get it.

use futures::future::join_all;
use serde::Deserialize;
use serde_json::json;
use tidegate_base::{Timeout, UnixMillis};
use tidegate_cli::{
    http::HttpResponse,
    names::{Kind, Name, NameError},
};
use tidegate_mock_protocol::{
    references::LAMBDA,
    role_aliases::{Instance, RoleAlias, instance_id},
};
use tidegate_model::resource::EC2;
use tidegate_node::{AssumeRoleAsService, Node, PrincipalCredentials};

use super::{AdminState, commands::parse_body, error_response, instances};
use crate::cluster::DevCluster;

/// How long to wait for a new access key to reach all nodes. A test may have partitioned some.
const PROPAGATION_TIMEOUT: Timeout = Timeout::from_secs(10);
/// The most functions and logical IDs that an error lists.
const LISTED_MAX: usize = 30;
const NO_INSTANCE: &str = "a metadata service needs an EC2 instance: pass its ID as the role";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    principal: Option<String>,
    role: Option<String>,
    service: Option<String>,
    session_name: Option<String>,
    #[serde(default)]
    imds: bool,
}

/// The role of a function, instance or logical ID, with the defaults for its session.
#[derive(Default)]
struct Target {
    role: String,
    service: Option<&'static str>,
    session_name: Option<String>,
    region: Option<String>,
    instance: Option<Instance>,
}

/// Returns the ARN for a short name: in the operator's account, or else in any other. The inner
/// error means that nothing matches.
async fn complete(
    node: &Node,
    wanted: &str,
    kinds: &[Kind],
) -> Result<Result<String, NameError>, HttpResponse> {
    let invalid = |error: NameError| failure(("VALIDATION_ERROR", false), &error.to_string());
    let name: Name = wanted.parse().map_err(invalid)?;
    let groups = node.principal_arns().await;
    for arns in &groups {
        if let Some(arn) = name.select(kinds, arns).map_err(invalid)? {
            return Ok(Ok(arn));
        }
    }
    Ok(Err(name.not_found(kinds, &groups.concat(), "the cluster")))
}

async fn find_principal(node: &Node, name: Option<&str>) -> Result<Option<String>, HttpResponse> {
    let Some(name) = name else { return Ok(None) };
    let found = complete(node, name, Kind::PRINCIPALS).await?;
    found.map(Some).map_err(|error| failure(("NO_SUCH_ENTITY", false), &error.to_string()))
}

/// Finds the role that `wanted` stands for.
async fn resolve(cluster: &DevCluster, node: &Node, wanted: &str) -> Result<Target, HttpResponse> {
    let mut arn = wanted.to_owned();
    if instance_id(wanted).is_none() {
        let missing = match complete(node, wanted, &[Kind::Role]).await? {
            Ok(role) => {
                let request = AssumeRoleAsService { role: &role, ..Default::default() };
                match node.assume_role_as_service(request).await {
                    Err(error) if error.reason.row().0 == "NO_SUCH_ENTITY" => error.to_string(),
                    _ => return Ok(Target { role, ..Target::default() }),
                }
            }
            Err(error) => error.to_string(),
        };
        let Some(gateways) = cluster.gateways() else {
            return Err(failure(("NO_SUCH_ENTITY", false), &missing));
        };
        let all = gateways.role_aliases(&node.account_ids().await).await;
        let alias = select(all, wanted, &missing)
            .map_err(|(code, message)| failure((code, true), &message))?;
        if instance_id(&alias.arn).is_none() {
            return Ok(Target {
                service: alias.function().map(|_| LAMBDA),
                // A function's name can be shorter than a session's.
                session_name: alias.function().map(|(name, _)| format!("{name:_<2.64}")),
                region: alias.function().map(|(_, region)| region.to_owned()),
                role: alias.role,
                instance: None,
            });
        }
        arn = alias.arn;
    }
    let found = instances::find(cluster, &arn).await;
    let found = found.map_err(|message| error_response(404, "NO_SUCH_ENTITY", &message))?;
    Ok(Target {
        role: found.role.clone(),
        service: Some(EC2),
        session_name: Some(found.id.clone()),
        region: Some(found.region.clone()),
        instance: Some(found),
    })
}

/// Waits until a new key has propagated. It is part of a test's setup, so no call races it.
async fn wait_for_key(cluster: &DevCluster, token: &str) {
    let timeout = PROPAGATION_TIMEOUT.get();
    join_all(cluster.nodes().iter().map(|node| node.covers(token, timeout))).await;
    cluster.forget_writes();
}

pub(super) async fn issue(state: &AdminState, body: &[u8]) -> HttpResponse {
    let body: Body = match parse_body(body) {
        Ok(body) => body,
        Err(error) => return error_response(error.status, "VALIDATION_ERROR", &error.message),
    };
    let cluster = state.cluster.lock().await;
    let Some(node) = cluster.nodes().first() else {
        return error_response(503, "NOT_READY", "the cluster is not running");
    };
    let (service, session_name) = (body.service.as_deref(), body.session_name.as_deref());
    let target = match &body.role {
        Some(role) => match resolve(&cluster, node, role).await {
            Ok(target) => target,
            Err(response) => return response,
        },
        None => Target::default(),
    };
    let instance = target.instance.as_ref().map(|instance| instance.arn.clone());
    let metadata = match target.instance {
        _ if !body.imds => None,
        Some(instance) => match state.metadata.start(&state.cluster, instance).await {
            Ok(url) => Some(url),
            Err(error) => return error_response(500, "INTERNAL", &error.to_string()),
        },
        None => return error_response(400, "VALIDATION_ERROR", NO_INSTANCE),
    };
    let principal = match find_principal(node, body.principal.as_deref()).await {
        Ok(principal) => principal,
        Err(response) => return response,
    };
    let result = match (&principal, &body.role) {
        (Some(arn), None) if service.or(session_name).is_none() => node.impersonate(arn).await,
        (None, Some(_)) => {
            let service = service.or(target.service);
            let session_name = session_name.or(target.session_name.as_deref());
            let (role, instance) = (target.role.as_str(), instance.as_deref());
            let request = AssumeRoleAsService { role, service, session_name, instance };
            let issued = node.assume_role_as_service(request).await;
            issued.map(|issued| PrincipalCredentials::Session(Box::new(issued)))
        }
        _ => {
            let message = "specify either `role`, or `principal` and no other member";
            return error_response(400, "VALIDATION_ERROR", message);
        }
    };
    match result {
        Ok(PrincipalCredentials::AccessKey(key, token)) => {
            if let Some(token) = &token {
                wait_for_key(&cluster, token).await;
            }
            let (id, secret) = (key.id, key.secret);
            let body = json!({ "AccessKeyId": id, "SecretAccessKey": secret, "Arn": principal });
            HttpResponse::json(200, &body)
        }
        Ok(PrincipalCredentials::Session(issued)) => {
            let body = json!({
                "AccessKeyId": issued.session.access_key_id,
                "SecretAccessKey": issued.session.secret.expose(),
                "SessionToken": issued.token,
                "Expiration": UnixMillis(issued.session.expires).to_string(),
                "Arn": issued.arn,
                "Region": target.region,
                "MetadataEndpoint": metadata,
            });
            HttpResponse::json(200, &body)
        }
        Err(error) => failure(error.reason.row(), &error.to_string()),
    }
}

/// Returns the only alias named `wanted`, or an error's code and message. `missing` is the error
/// that no role has this name.
fn select(
    all: Result<Vec<RoleAlias>, String>,
    wanted: &str,
    missing: &str,
) -> Result<RoleAlias, (&'static str, String)> {
    // A suggestion already ends the sentence.
    let missing = format!("{missing}{}", if missing.ends_with('?') { "" } else { "." });
    let all = all.map_err(|e| ("NOT_READY", format!("{missing} Failed to list functions: {e}")))?;
    let (code, text, listed) = match RoleAlias::select(&all, wanted).as_slice() {
        [one] => return Ok((*one).clone()),
        [] if all.is_empty() => {
            ("NO_SUCH_ENTITY", format!("{missing} No function is deployed"), vec![])
        }
        [] => (
            "NO_SUCH_ENTITY",
            format!("{missing} Functions and logical IDs: "),
            all.iter().collect(),
        ),
        many => {
            ("VALIDATION_ERROR", format!("`{wanted}` is ambiguous: specify one of "), many.to_vec())
        }
    };
    let names: Vec<String> = listed.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    let more = if listed.len() > LISTED_MAX { ", and more" } else { "" };
    Err((code, format!("{text}{}{more}", names.join(", "))))
}

fn failure((code, is_retryable): (&str, bool), message: &str) -> HttpResponse {
    let status = match code {
        "NO_SUCH_ENTITY" => 404,
        "VALIDATION_ERROR" => 400,
        _ if is_retryable => 503,
        _ => 403,
    };
    error_response(status, code, message)
}

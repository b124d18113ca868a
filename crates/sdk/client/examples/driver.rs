//! Runs cases that all client libraries share. See `clients/testdata/README.md`.

use std::{env, error::Error, fs, time::Duration};

use serde_json::{Value, json};
use tidegate_client::{
    CallError, ChangeSet, Client, Credentials, EvaluationError, Retries, Watch, into_result,
};
use tidegate_proto::{
    change::v1::{Change, WatchRequest, watch_response::Event},
    common::v1::ConsistencyMetadata,
    decision::v1::{AuthorizationRequest, AuthorizeRequest, Decision, Effect},
    iam::v1::CreateAccessKeyRequest,
};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

fn text(object: &Value, name: &str) -> String {
    object.get(name).and_then(Value::as_str).unwrap_or_default().to_owned()
}

fn flag(object: &Value, name: &str) -> bool {
    object.get(name) == Some(&Value::Bool(true))
}

fn list<'a>(object: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.get(name).and_then(Value::as_array).into_iter().flatten()
}

fn to_request(fields: &Value) -> AuthorizationRequest {
    AuthorizationRequest {
        principal: text(fields, "principal"),
        as_caller: fields.get("principal").is_none(),
        action: text(fields, "action"),
        resource: text(fields, "resource"),
        include_message: flag(fields, "include_message"),
        ..AuthorizationRequest::default()
    }
}

fn from_result(result: Result<Decision, EvaluationError>, metadata: &ConsistencyMetadata) -> Value {
    match result {
        Ok(decision) => json!({
            "allowed": decision.effect() == Effect::Allow,
            "message": decision.message,
            "node": metadata.node,
            "token": metadata.token,
        }),
        Err(error) => json!({"error": {"retryable": error.retryable, "message": error.message}}),
    }
}

fn from_error(error: &CallError) -> Value {
    json!({"error": {
        "reason": error.reason(),
        "retryable": error.retryable(),
        "outcome_unknown": error.outcome_unknown(),
        "step": error.step(),
        "precondition": error.precondition(),
        "message": error.to_string(),
    }})
}

fn to_change_set(command: &Value) -> ChangeSet {
    let mut set = ChangeSet::new();
    for step in list(command, "steps") {
        set.step(&text(step, "operation"), step.get("parameters").cloned().unwrap_or_default());
    }
    for precondition in list(command, "preconditions") {
        let revision = precondition.get("revision").and_then(Value::as_u64).unwrap_or_default();
        set.require(&text(precondition, "arn"), revision);
    }
    set.dry_run(flag(command, "dry_run")).request_id(&text(command, "request_id"));
    set
}

fn from_change(change: &Change) -> Value {
    json!({
        "account": change.account,
        "arn": change.arn,
        "revision": change.revision,
        "deleted": change.deleted,
    })
}

fn from_event(event: &Event) -> Value {
    match event {
        Event::Changes(batch) => {
            json!({"changes": batch.changes.iter().map(from_change).collect::<Vec<_>>()})
        }
        Event::Checkpoint(checkpoint) => json!({"checkpoint": {
            "token": checkpoint.token,
            "consistency_token": checkpoint.consistency_token,
        }}),
        Event::Reset(reset) => json!({"reset": reset.reason}),
    }
}

fn open(command: &Value) -> Result<Client, Box<dyn Error>> {
    let endpoints: Vec<String> =
        list(command, "endpoints").filter_map(Value::as_str).map(str::to_owned).collect();
    let ca = fs::read_to_string(env::var("AWS_CA_BUNDLE")?)?;
    let credentials = Credentials {
        access_key_id: env::var("AWS_ACCESS_KEY_ID")?,
        secret_access_key: env::var("AWS_SECRET_ACCESS_KEY")?,
        session_token: None,
    };
    Ok(Client::connect_lazy(&endpoints, &ca, credentials)?)
}

async fn check(client: Client, request: AuthorizationRequest) -> Value {
    match client.send(&AuthorizeRequest { request: Some(request), consistency: None }).await {
        Ok(response) => from_result(
            into_result(response.decision.unwrap_or_default()),
            &response.consistency_metadata.unwrap_or_default(),
        ),
        Err(error) => from_error(&error),
    }
}

async fn run(
    client: &Client,
    watch: &mut Option<Watch>,
    command: &Value,
) -> Result<Value, Box<dyn Error>> {
    let mut retries = Retries::default();
    if let Some(millis) = command.get("timeout_ms").and_then(Value::as_u64) {
        // The other libraries retry until the deadline.
        retries.total_timeout = Duration::from_millis(millis);
        retries.max_attempts = u32::MAX;
    }
    let client = client.with_retries(retries);
    let requests: Vec<_> = list(command, "requests").map(to_request).collect();
    let result = match text(command, "op").as_str() {
        "check" => Ok(check(client, to_request(command)).await),
        "concurrent" => {
            let spawn = |request| tokio::spawn(check(client.clone(), request));
            let calls: Vec<_> = requests.into_iter().map(spawn).collect();
            let mut results = Vec::new();
            for call in calls {
                results.push(call.await?);
            }
            Ok(json!({"results": results}))
        }
        "batch" => client.authorize_all(requests, None).await.map(|(results, metadata)| {
            let results: Vec<_> = results.into_iter().map(|r| from_result(r, &metadata)).collect();
            json!({"results": results})
        }),
        "wait" => {
            let token = text(command, "token");
            let wait = client.wait_for_propagation(&token, None, retries.total_timeout, drop);
            let missing = json!({"error": {"reason": "NOT_YET_PROPAGATED", "retryable": true}});
            wait.await.map(|end| if end.covered { json!({}) } else { missing })
        }
        "create_access_key" => {
            let user_name = text(command, "user");
            let request = CreateAccessKeyRequest { user_name, ..CreateAccessKeyRequest::default() };
            client.send(&request).await.map(|_| json!({}))
        }
        "apply" => client.apply_change_set(&to_change_set(command)).await.map(|applied| {
            json!({
                "outputs": applied.outputs,
                "token": applied.metadata.token,
                "revision": applied.metadata.revision,
                "request_id": applied.metadata.request_id,
            })
        }),
        "watch" => {
            let token = text(command, "token");
            let all_accounts = flag(command, "all_accounts");
            *watch = Some(client.watch(WatchRequest { token, all_accounts }));
            Ok(json!({}))
        }
        "next" => {
            let watch = watch.as_mut().ok_or("`next` must follow `watch`")?;
            watch.next().await.map(|event| from_event(&event))
        }
        "close_watch" => {
            *watch = None;
            Ok(json!({}))
        }
        op => return Err(format!("unknown command `{op}`").into()),
    };
    Ok(result.unwrap_or_else(|error| from_error(&error)))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut lines = BufReader::new(stdin()).lines();
    let mut client = None;
    let mut watch = None;
    while let Some(line) = lines.next_line().await? {
        let command: Value = serde_json::from_str(&line)?;
        let result = if text(&command, "op") == "open" {
            client = Some(open(&command)?);
            watch = None;
            json!({})
        } else {
            let client = client.as_ref().ok_or("the first command must be `open`")?;
            Box::pin(run(client, &mut watch, &command)).await?
        };
        println!("{result}");
    }
    Ok(())
}

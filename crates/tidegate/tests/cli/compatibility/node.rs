//! Starts a node on a fixture, and checks it through the API.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use serde_json::Value;
use tidegate_client::{Client, Credentials, Retries};
use tidegate_net::platform::Platform as _;
use tidegate_node::Node;
use tidegate_proto::{
    audit::v1::{LookupAttribute, LookupEventsRequest},
    decision::v1::{AuthorizationRequest, AuthorizeRequest, Decision, Effect},
    iam::v1::{CreateUserRequest, ListUsersRequest},
    sts::v1::GetCallerIdentityRequest,
};
use tonic::transport::Endpoint;

use super::{
    assert_includes,
    fixture::{ACCOUNT, Fixture},
};

const TIMEOUT: Duration = Duration::from_secs(90);

/// Returns the node and the operator's client.
async fn start(fixture: &Fixture) -> (Node, Client) {
    let (config, platform) = (fixture.config(), Arc::new(fixture.platform()));
    let (grpc, shared) = (config.listen.grpc.clone(), Arc::clone(&platform));
    let node = Node::start(config, shared).await.unwrap();
    tokio::time::timeout(TIMEOUT, node.ready()).await.unwrap();
    tokio::time::timeout(TIMEOUT, node.bootstrapped(&[1])).await.unwrap();

    let address = format!("http://{}", platform.addresses.lock().unwrap()[&grpc]);
    let channel = Endpoint::from_shared(address.clone()).unwrap().connect_lazy();
    let credentials = fixture.profile().access_key().unwrap();
    let client = Client::from_channels(vec![(address, channel)], credentials)
        .unwrap()
        .with_retries(Retries { total_timeout: TIMEOUT, max_attempts: 200, ..Retries::default() })
        .with_clock(move || UNIX_EPOCH + Duration::from_millis(platform.wall().0));
    (node, client)
}

async fn decide(client: &Client, principal: &str, action: &str, path: &str) -> Decision {
    let request = Some(AuthorizationRequest {
        principal: format!("arn:aws:iam::{ACCOUNT}:{principal}"),
        action: action.to_owned(),
        resource: format!("arn:aws:s3:::{path}"),
        ..AuthorizationRequest::default()
    });
    client.send(&AuthorizeRequest { request, consistency: None }).await.unwrap().decision.unwrap()
}

/// Returns the ARN that `key` authenticates as, or `None` if it is rejected.
async fn caller(client: &Client, key: &Value) -> Option<String> {
    let field = |name: &str| key[name].as_str().map(str::to_owned);
    let client = client.with_credentials(Credentials {
        access_key_id: field("AccessKeyId").unwrap(),
        secret_access_key: field("SecretAccessKey").unwrap(),
        session_token: field("SessionToken"),
    });
    // The error for another cluster's session is retryable.
    let client = client.with_retries(Retries { max_attempts: 1, ..Retries::default() });
    Some(client.send(&GetCallerIdentityRequest::default()).await.ok()?.arn)
}

/// Checks a write, reads, credentials, decisions and the audit log.
pub(super) async fn check(fixture: &Fixture, is_restored: bool) {
    let (node, client) = start(fixture).await;
    let create = CreateUserRequest { user_name: "new".to_owned(), ..CreateUserRequest::default() };
    client.send(&create).await.unwrap();
    let users = client.send(&ListUsersRequest::default()).await.unwrap().users;
    let mut names = vec!["Ada", "after-backup", "disabled", "new"];
    names.retain(|name| !is_restored || *name != "after-backup");
    assert_eq!(users.iter().map(|user| user.user_name.as_str()).collect::<Vec<_>>(), names);

    let ada = Some(format!("arn:aws:iam::{ACCOUNT}:user/staff/Ada"));
    assert_eq!(caller(&client, &fixture.expected["access_key"]).await, ada);
    assert_eq!(caller(&client, &fixture.expected["session"]).await, ada.filter(|_| !is_restored));

    for (action, path, effect) in [
        ("s3:GetObject", "files/a", Effect::Allow),
        ("s3:GetObject", "files/private/a", Effect::ExplicitDeny),
        ("s3:ListBucket", "files", Effect::ImplicitDeny),
    ] {
        assert_eq!(decide(&client, "user/staff/Ada", action, path).await.effect(), effect);
    }
    for (role, is_quarantined) in [("role/quarantined", true), ("role/lifted", false)] {
        let decision = decide(&client, role, "s3:GetObject", "files/a").await;
        assert_eq!(decision.quarantine.is_some(), is_quarantined, "{role}");
    }

    let lookup_attributes = vec![LookupAttribute {
        attribute_key: "EventName".to_owned(),
        attribute_value: "CreateRole".to_owned(),
    }];
    let lookup = LookupEventsRequest { lookup_attributes, ..LookupEventsRequest::default() };
    let events = client.send(&lookup).await.unwrap().events;
    let records = events.iter().map(|event| serde_json::from_str::<Value>(&event.record).unwrap());
    assert_includes(&records.collect(), &fixture.expected["events"], "");
    node.shutdown().await;
}

//! The embedded follower: it has the same results as a node, keeps deciding through outages up to
//! its staleness limit, and stops when it loses access.

mod faults;

use tidegate_client::{CallError, Client, Retries};
use tidegate_follower::{DecideError, Follower};
use tidegate_proto::{
    common::v1::{AtLeastAsFresh, Consistency, ErrorReason, consistency::Mode},
    decision::v1::{
        AuthorizationRequest, AuthorizeRequest, BatchAuthorizeRequest, ContextEntry, Decision,
        Effect, ExternalSubject,
    },
    iam::v1::{
        AddUserToGroupRequest, CreateGroupRequest, CreateRoleRequest, DeleteAccessKeyRequest,
        PutGroupPolicyRequest, PutRolePolicyRequest,
    },
    region::v1::{LiftQuarantineRequest, target::Target as Whom},
};
use tonic::Code;

use crate::{
    harness::{Cluster, NODES, TIMEOUT, create_user, eventually, set_policy, setup, until},
    quarantine::{add_quarantine, user_with_key},
};

const ADA: &str = "arn:aws:iam::000000000001:user/ada";
const CUSTOMER: &str = "arn:aws:iam::000000000001:role/customer";
const ORDER: &str = "arn:aws:shop::000000000001:order/17";
const AUDITED: &str = "arn:aws:shop::000000000001:card/1";
const ORDERS: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Sid":"Read","Effect":"Allow","Action":"shop:Get*","Resource":"*"},
    {"Effect":"Allow","Action":"shop:Refund","Resource":"*","Condition":{
        "IpAddress":{"aws:SourceIp":"10.0.0.0/8"},
        "DateGreaterThan":{"aws:CurrentTime":"2020-01-01T00:00:00Z"}}},
    {"Effect":"Allow","Action":"shop:Search","Resource":"*","Condition":{
        "StringLike":{"shop:Query":"x*"},"StringNotLike":{"shop:Query":"y*"},
        "StringNotEquals":{"shop:Query":"y"},"StringNotEqualsIgnoreCase":{"shop:Query":"y"}}},
    {"Effect":"Allow","Action":"shop:Review","Resource":"*","Condition":{
        "StringEquals":{"aws:PrincipalTag/tier":"gold"}}}]}"#;
const DENY_SECRETS: &str = r#"{"Version":"2012-10-17",
    "Statement":{"Effect":"Deny","Action":"shop:GetSecret","Resource":"*"}}"#;
const TRUST: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Principal":{"AWS":"arn:aws:iam::000000000001:root"},"Action":"sts:AssumeRole"}}"#;

fn request(principal: &str, action: &str, resource: &str) -> AuthorizationRequest {
    AuthorizationRequest {
        principal: principal.to_owned(),
        as_caller: principal.is_empty(),
        action: action.to_owned(),
        resource: resource.to_owned(),
        include_message: true,
        ..AuthorizationRequest::default()
    }
}

fn get_order() -> AuthorizationRequest {
    request(ADA, "shop:GetOrder", ORDER)
}

fn message(request: AuthorizationRequest, mode: Option<Mode>) -> AuthorizeRequest {
    AuthorizeRequest { request: Some(request), consistency: Some(Consistency { mode }) }
}

fn at_least(token: &str) -> Mode {
    Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token.to_owned()] })
}

/// Returns a client that gives a follower as long to connect as a test waits.
fn patient(client: &Client) -> Client {
    client.with_retries(Retries { total_timeout: TIMEOUT, ..Retries::default() })
}

/// Creates a user `ada` in a group, and a role `customer`.
async fn populate(root: &Client) {
    create_user(root, "ada").await;
    set_policy(root, "ada", ORDERS).await;
    let staff = || "staff".to_owned();
    setup(root, &CreateGroupRequest { group_name: staff(), ..Default::default() }).await;
    let deny = PutGroupPolicyRequest {
        group_name: staff(),
        policy_name: "secrets".to_owned(),
        policy_document: DENY_SECRETS.to_owned(),
        ..Default::default()
    };
    setup(root, &deny).await;
    let (group_name, user_name) = (staff(), "ada".to_owned());
    setup(root, &AddUserToGroupRequest { group_name, user_name, ..Default::default() }).await;
    let role = CreateRoleRequest {
        role_name: "customer".to_owned(),
        assume_role_policy_document: TRUST.to_owned(),
        ..Default::default()
    };
    setup(root, &role).await;
    let allow = PutRolePolicyRequest {
        role_name: "customer".to_owned(),
        policy_name: "orders".to_owned(),
        policy_document: ORDERS.to_owned(),
        ..Default::default()
    };
    setup(root, &allow).await;
}

/// Returns requests that need no node, with their effects. `Unspecified` stands for an error.
fn local_requests() -> Vec<(AuthorizationRequest, Effect)> {
    let refund_from = |address: &str| {
        let entry = ContextEntry { key: "aws:SourceIp".to_owned(), values: vec![address.into()] };
        AuthorizationRequest { context: vec![entry], ..request(ADA, "shop:Refund", ORDER) }
    };
    let review_as = |tier: &str| {
        let attributes = [("tier".to_owned(), tier.to_owned())].into();
        let subject = Some(ExternalSubject { id: "eve".to_owned(), attributes });
        AuthorizationRequest { subject, ..request(CUSTOMER, "shop:Review", ORDER) }
    };
    let with_policy =
        |policy: &str| AuthorizationRequest { resource_policy: policy.to_owned(), ..get_order() };
    let deny = r#"{"Version":"2012-10-17",
        "Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}"#;
    vec![
        (get_order(), Effect::Allow),
        (request("", "shop:Cancel", ORDER), Effect::Allow),
        (AuthorizationRequest { principal: String::new(), ..get_order() }, Effect::Unspecified),
        (request(CUSTOMER, "shop:GetOrder", ORDER), Effect::Allow),
        (request(ADA, "shop:Cancel", ORDER), Effect::ImplicitDeny),
        (request(ADA, "shop:GetSecret", ORDER), Effect::ExplicitDeny),
        (request(ADA, "iam:GetUser", ADA), Effect::ImplicitDeny),
        (refund_from("10.1.2.3"), Effect::Allow),
        (refund_from("192.0.2.1"), Effect::ImplicitDeny),
        (refund_from("nowhere"), Effect::Unspecified),
        (review_as("gold"), Effect::Allow),
        (review_as("iron"), Effect::ImplicitDeny),
        (with_policy(deny), Effect::ExplicitDeny),
        (with_policy("{"), Effect::Unspecified),
        (request(ADA, "GetOrder", ORDER), Effect::Unspecified),
        (request(ADA, "shop:GetOrder", "order/17"), Effect::Unspecified),
        (request(&ADA.replace("ada", "nobody"), "shop:GetOrder", ORDER), Effect::Unspecified),
    ]
}

/// Returns requests that only a node can decide.
fn remote_requests() -> Vec<AuthorizationRequest> {
    let foreign_role = "arn:aws:iam::000000000002:role/other";
    // Each of the four conditions reads the whole value.
    let query = ContextEntry { key: "shop:Query".to_owned(), values: vec!["x".repeat(300_000)] };
    let expensive =
        AuthorizationRequest { context: vec![query], ..request(ADA, "shop:Search", ORDER) };
    vec![
        request("caller:AAAA", "shop:GetOrder", ORDER),
        AuthorizationRequest {
            web_identity_token: "a.b.c".to_owned(),
            ..request(CUSTOMER, "shop:GetOrder", ORDER)
        },
        request(ADA, "sts:AssumeRole", foreign_role),
        request(ADA, "shop:GetCard", AUDITED),
        expensive,
    ]
}

/// Returns the parts of a result that a follower and a node must agree on.
fn comparable(
    result: Result<Option<Decision>, CallError>,
) -> Result<Decision, (Code, String, bool, String)> {
    result.map(Option::unwrap).map_err(|error| {
        let CallError::Rpc { status, reason, retryable, .. } = error else { unreachable!() };
        (status.code(), reason, retryable, status.message().to_owned())
    })
}

/// Checks that the follower and the node agree, and returns the effect and whether it was local.
async fn compare(follower: &Follower, node: &Client, message: &AuthorizeRequest) -> (Effect, bool) {
    let forwarded = follower.status().forwarded_decisions;
    let ours = comparable(follower.authorize(message).await.map(|response| response.decision));
    let theirs = comparable(node.send(message).await.map(|response| response.decision));
    assert_eq!(ours, theirs, "{message:?}");
    let effect = ours.map_or(Effect::Unspecified, |decision| decision.effect());
    (effect, follower.status().forwarded_decisions == forwarded)
}

async fn check_requests(follower: &Follower, node: &Client) {
    for (request, effect) in local_requests() {
        let decided = follower.decide(&request);
        assert!(matches!(decided, Ok(_) | Err(DecideError::Rejected(_))), "{decided:?}");
        assert_eq!(decided.map_or(Effect::Unspecified, |decision| decision.effect()), effect);
        assert_eq!(compare(follower, node, &message(request, None)).await, (effect, true));
    }
    for request in remote_requests() {
        let decided = follower.decide(&request);
        assert!(matches!(decided, Err(DecideError::NeedsNode(_))), "{decided:?}");
        assert!(!compare(follower, node, &message(request, None)).await.1);
    }
    compare(follower, node, &AuthorizeRequest::default()).await;

    let local: Vec<_> = local_requests().into_iter().map(|(request, _)| request).collect();
    let mixed = [local.clone(), remote_requests()].concat();
    for (requests, is_local) in [(local, true), (vec![get_order(); 1_000], true), (mixed, false)] {
        let batch = BatchAuthorizeRequest { requests, consistency: None };
        let forwarded = follower.status().forwarded_decisions;
        let ours = follower.batch_authorize(&batch).await.unwrap();
        assert_eq!(ours.decisions, node.send(&batch).await.unwrap().decisions);
        assert_eq!(follower.status().forwarded_decisions == forwarded, is_local);
    }
    let batch = BatchAuthorizeRequest { requests: vec![get_order(); 1_001], consistency: None };
    assert_eq!(follower.batch_authorize(&batch).await.unwrap_err().kind(), ErrorReason::TooLarge);
}

async fn check_consistency(follower: &Follower, root: &Client, node: &Client) {
    let seconds = |seconds| Mode::Bounded(prost_types::Duration { seconds, nanos: 0 });
    let own_token = follower.decide(&get_order()).unwrap().token().to_owned();
    for (mode, expected) in [
        (Mode::Strong(true), (Effect::Allow, false)),
        (Mode::Strong(false), (Effect::Allow, true)),
        (seconds(3_600), (Effect::Allow, true)),
        (seconds(-1), (Effect::Unspecified, true)),
        (at_least(&own_token), (Effect::Allow, true)),
        (at_least("forged"), (Effect::Unspecified, false)),
    ] {
        assert_eq!(compare(follower, node, &message(get_order(), Some(mode))).await, expected);
    }
    let exact = follower.decide_with(&get_order(), &Consistency { mode: Some(seconds(0)) });
    assert!(matches!(exact, Err(DecideError::TooStale { .. })), "{exact:?}");

    for (document, effect) in [(DENY_SECRETS, Effect::ImplicitDeny), (ORDERS, Effect::Allow)] {
        let token = set_policy(root, "ada", document).await.metadata.unwrap().token;
        let fresh = message(get_order(), Some(at_least(&token)));
        assert_eq!(compare(follower, node, &fresh).await.0, effect);
        follower.wait_for(&[token]).await.unwrap();
        assert_eq!(compare(follower, node, &fresh).await, (effect, true));
    }
}

/// Waits until the follower decides [`get_order`] with `effect`.
async fn wait_for_effect(follower: &Follower, effect: Effect) {
    eventually("the follower has the change", async || {
        follower.decide(&get_order()).is_ok_and(|decision| decision.effect() == effect)
    })
    .await;
}

/// Quarantines a principal until `check` has finished.
async fn while_quarantined(root: &Client, arn: &str, check: impl AsyncFnOnce()) {
    let quarantine = add_quarantine(root, Whom::PrincipalArn(arn.to_owned())).await;
    check().await;
    let quarantine_ids = vec![quarantine.quarantine_id];
    setup(root, &LiftQuarantineRequest { quarantine_ids, ..Default::default() }).await;
}

/// Waits until the follower has stopped deciding, and returns the reason.
async fn wait_until_stopped(follower: &Follower) -> &'static str {
    until("the follower stops deciding", async || match follower.decide(&get_order()) {
        Err(DecideError::Unavailable(error)) => Some(error.reason.row().0),
        _ => None,
    })
    .await
}

async fn check_loss_of_access(follower: &Follower, root: &Client, key: String) {
    while_quarantined(root, &ADA.replace("ada", "shop"), async || {
        wait_until_stopped(follower).await;
        let error = follower.authorize(&message(get_order(), None)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorReason::Quarantined);
    })
    .await;
    wait_for_effect(follower, Effect::Allow).await;

    let (user_name, access_key_id) = ("shop".to_owned(), key);
    setup(root, &DeleteAccessKeyRequest { user_name, access_key_id, ..Default::default() }).await;
    wait_until_stopped(follower).await;
    assert!(!follower.status().is_ready);
    follower.set_credentials(user_with_key(root, "successor").await);
    wait_for_effect(follower, Effect::Allow).await;

    set_policy(root, "successor", ORDERS).await;
    eventually("the follower reports the lost permission", async || {
        wait_until_stopped(follower).await == "ACCESS_DENIED"
    })
    .await;
    let error = Follower::builder(follower.client()).connect().await.unwrap_err();
    assert_eq!(error.kind(), ErrorReason::AccessDenied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_follower_has_the_same_results_as_a_node() {
    let mut cluster = Cluster::configured().await;
    for node in NODES {
        cluster.configure(node, |settings| {
            let audit = settings.entry("audit").or_insert_with(|| toml::Table::new().into());
            let filter = toml::Table::from_iter([("resource".to_owned(), AUDITED.into())]);
            audit.as_table_mut().unwrap().insert("decisions".to_owned(), vec![filter].into());
        });
    }
    cluster.start_all().await;
    let root = cluster.client(1).await;
    populate(&root).await;
    let shop = user_with_key(&root, "shop").await;
    let node = patient(&root.with_credentials(shop.clone()));
    let follower = Follower::builder(node.clone()).name("test").connect().await.unwrap();

    check_requests(&follower, &node).await;
    check_consistency(&follower, &root, &node).await;
    while_quarantined(&root, ADA, async || {
        wait_for_effect(&follower, Effect::ExplicitDeny).await;
        let result = compare(&follower, &node, &message(get_order(), None)).await;
        assert_eq!(result, (Effect::ExplicitDeny, true));
    })
    .await;
    wait_for_effect(&follower, Effect::Allow).await;
    check_loss_of_access(&follower, &root, shop.access_key_id).await;
}

//! Each kind of invalid input is rejected with the right reason, retryability and message, and
//! changes nothing.

use prost::Message;
use tidegate_client::{Client, Credentials, reason};
use tidegate_proto::{
    common::v1::{AtLeastAsFresh, Consistency, consistency::Mode},
    decision::v1::{AuthorizationRequest, AuthorizeRequest},
    iam::v1::{
        AttachUserPolicyRequest, CreatePolicyRequest, CreateUserRequest, DeleteUserRequest,
        GetAccountRequest, GetUserRequest, ListPoliciesRequest, ListUsersRequest,
        PutUserPolicyRequest, UpdateUserRequest,
    },
};
use tonic::{Code, Request, Status};

use crate::{
    harness::{
        AUTHORIZE, CREATE_USER, Cluster, LIST_USERS, NODES, PUT_USER_POLICY, call, create,
        create_user, eventually, rejection, retry, send, set_policy, setup, status, until, user,
        users, users_strong,
    },
    store_counters,
};

const ATTACH: &str = "/tidegate.iam.v1.IamService/AttachUserPolicy";
const CREATE_POLICY: &str = "/tidegate.iam.v1.IamService/CreatePolicy";
const DELETE_USER: &str = "/tidegate.iam.v1.IamService/DeleteUser";
const GET_ACCOUNT: &str = "/tidegate.iam.v1.AccountService/GetAccount";
const GET_USER: &str = "/tidegate.iam.v1.IamService/GetUser";
const UPDATE_USER: &str = "/tidegate.iam.v1.IamService/UpdateUser";

/// Runs cases and collects their failures.
struct Checker {
    client: Client,
    failures: Vec<String>,
}

impl Checker {
    /// Checks that the result is an error with the expected code, reason, retryability and message.
    fn expect_error(
        &mut self,
        case: &str,
        result: Result<Vec<u8>, Status>,
        expected: (Code, &str, bool, &str),
    ) {
        let (code, name, is_retryable, needle) = expected;
        let Err(error) = result else {
            return self.failures.push(format!("{case}: it was accepted"));
        };
        let (reason, retryable) = reason(&error);
        if (error.code(), &*reason, retryable) != (code, name, is_retryable)
            || !error.message().contains(needle)
        {
            self.failures.push(format!(
                "{case}:\n  expected {code:?} {name} {is_retryable} `{needle}`\n  but got  {:?} \
                 {reason} {retryable} `{}`",
                error.code(),
                error.message()
            ));
        }
    }

    /// Checks a correctly signed request.
    async fn check_signed<M: Message + Clone + Default + 'static>(
        &mut self,
        case: &str,
        (path, message): (&'static str, M),
        expected: (Code, &str, bool, &str),
    ) {
        let result =
            retry(async || call::<M, IgnoredResponse>(&self.client, path, message.clone()).await)
                .await;
        let result = result.map(|_| Vec::new());
        self.expect_error(case, result, expected);
    }

    /// Checks a request that is modified after signing.
    async fn check_tampered(
        &mut self,
        case: &str,
        change: impl FnOnce(&mut Request<CreateUserRequest>),
        expected: (Code, &str, bool, &str),
    ) {
        let mut request = self.client.sign(CREATE_USER, user("byhand")).unwrap();
        change(&mut request);
        let result = send::<_, IgnoredResponse>(&self.client, CREATE_USER, request)
            .await
            .map(|_| Vec::new());
        self.expect_error(case, result, expected);
    }
}

/// Placeholder type for responses that are never read.
type IgnoredResponse = tidegate_proto::iam::v1::CreateUserResponse;

fn policy(document: &str) -> (&'static str, PutUserPolicyRequest) {
    let message = PutUserPolicyRequest {
        user_name: "ada".to_owned(),
        policy_name: "p".to_owned(),
        policy_document: document.to_owned(),
        request_id: format!("{:032x}", rand::random::<u128>()),
        validate_only: false,
    };
    (PUT_USER_POLICY, message)
}

fn create_user_request(name: &str) -> (&'static str, CreateUserRequest) {
    let request_id = format!("{:032x}", rand::random::<u128>());
    (CREATE_USER, CreateUserRequest { request_id, ..user(name) })
}

fn authorize_request(
    principal: &str,
    action: &str,
    mode: Option<Mode>,
) -> (&'static str, AuthorizeRequest) {
    let authorization = AuthorizationRequest {
        principal: principal.to_owned(),
        as_caller: principal.is_empty(),
        action: action.to_owned(),
        resource: "*".to_owned(),
        ..AuthorizationRequest::default()
    };
    let consistency = mode.map(|mode| Consistency { mode: Some(mode) });
    (AUTHORIZE, AuthorizeRequest { request: Some(authorization), consistency })
}

fn page(token: &str) -> (&'static str, ListUsersRequest) {
    (LIST_USERS, ListUsersRequest { page_token: token.to_owned(), ..ListUsersRequest::default() })
}

const MALFORMED: &str = "MALFORMED_POLICY_DOCUMENT";
const INVALID: &str = "VALIDATION_ERROR";

async fn policies(checker: &mut Checker) {
    let bad = |needle| (Code::InvalidArgument, MALFORMED, false, needle);
    for (case, document, needle) in [
        ("no JSON", "{\n  \"Version\": }", "Line 2, column 14"),
        ("no statement", r#"{"Version":"2012-10-17"}"#, "at least one statement"),
        (
            "a wrong effect",
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Maybe","Action":"*",
                "Resource":"*"}}"#,
            "`Allow`",
        ),
        (
            "no action",
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*"}}"#,
            "Action",
        ),
        (
            "a key twice",
            r#"{"Version":"2012-10-17","Version":"2012-10-17","Statement":[]}"#,
            "column 25",
        ),
        (
            "an unknown operator",
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*",
                "Condition":{"StringLooksLike":{"a:b":"c"}}}}"#,
            "StringLooksLike",
        ),
        (
            "a principal in an identity policy",
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"*",
                "Resource":"*"}}"#,
            "Principal",
        ),
    ] {
        checker.check_signed(&format!("a policy: {case}"), policy(document), bad(needle)).await;
    }
}

async fn names(checker: &mut Checker) {
    let bad = |needle| (Code::InvalidArgument, INVALID, false, needle);
    checker.check_signed("a name with a space", create_user_request("a b"), bad("userName")).await;
    checker.check_signed("no name", create_user_request(""), bad("userName")).await;
    checker.check_signed("a long name", create_user_request(&"x".repeat(65)), bad("64")).await;
    let (path, message) = create_user_request("pathless");
    let wrong_path = CreateUserRequest { path: "no/slash".to_owned(), ..message };
    checker.check_signed("a wrong path", (path, wrong_path), bad("path")).await;
    let attach = |arn: &str| AttachUserPolicyRequest {
        user_name: "ada".to_owned(),
        policy_arn: arn.to_owned(),
        request_id: format!("{:032x}", rand::random::<u128>()),
        validate_only: false,
    };
    checker.check_signed("a wrong ARN", (ATTACH, attach("arn:aws:iam")), bad("policyArn")).await;
    let not_found = (Code::NotFound, "NO_SUCH_ENTITY", false, "NoSuchPolicy");
    let arn = "arn:aws:iam::aws:policy/NoSuchPolicy";
    checker.check_signed("a nonexistent ARN", (ATTACH, attach(arn)), not_found).await;
    let exists = (Code::AlreadyExists, "ENTITY_ALREADY_EXISTS", false, "User with name ada");
    checker.check_signed("a name that is taken", create_user_request("ADA"), exists).await;
    let other = CreateUserRequest { user_name: "other".to_owned(), ..user("ada") };
    let mismatch = (Code::InvalidArgument, "IDEMPOTENCY_MISMATCH", false, "ada");
    checker.check_signed("a request id of another request", (CREATE_USER, other), mismatch).await;
    let get = GetUserRequest { user_name: "missing".to_owned(), consistency: None };
    let not_found = (Code::NotFound, "NO_SUCH_ENTITY", false, "missing");
    checker.check_signed("a nonexistent user", (GET_USER, get), not_found).await;
}

async fn conflicts(checker: &mut Checker) {
    let delete = |name: &str, etag: &str| DeleteUserRequest {
        user_name: name.to_owned(),
        etag: etag.to_owned(),
        request_id: format!("{:032x}", rand::random::<u128>()),
        validate_only: false,
    };
    let conflict = (Code::FailedPrecondition, "DELETE_CONFLICT", false, "polic");
    checker.check_signed("a user with a policy", (DELETE_USER, delete("ada", "")), conflict).await;
    let stale = (Code::Aborted, "CONCURRENT_MODIFICATION", false, "its etag");
    checker.check_signed("an old etag", (DELETE_USER, delete("bob", "stale")), stale).await;
    let rename = UpdateUserRequest {
        user_name: "bob".to_owned(),
        new_user_name: "ada".to_owned(),
        request_id: "rename".to_owned(),
        ..UpdateUserRequest::default()
    };
    let exists = (Code::AlreadyExists, "ENTITY_ALREADY_EXISTS", false, "ada");
    checker.check_signed("a new name that is taken", (UPDATE_USER, rename), exists).await;
    let long = CreatePolicyRequest {
        policy_name: "long".to_owned(),
        policy_document: format!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"*",
                "Resource":"arn:aws:s3:::{}"}}}}"#,
            "x".repeat(6_200)
        ),
        request_id: "long".to_owned(),
        ..CreatePolicyRequest::default()
    };
    let quota = (Code::ResourceExhausted, "LIMIT_EXCEEDED", false, "6144");
    checker.check_signed("a policy past its quota", (CREATE_POLICY, long), quota).await;
}

async fn authorization_requests(checker: &mut Checker) {
    let bad = |needle| (Code::InvalidArgument, INVALID, false, needle);
    checker
        .check_signed(
            "an action without a service",
            authorize_request("", "GetObject", None),
            bad("GetObject"),
        )
        .await;
    checker
        .check_signed(
            "an invalid principal",
            authorize_request("ada", "s3:GetObject", None),
            bad("ada"),
        )
        .await;
    let foreign = (Code::PermissionDenied, "ACCESS_DENIED", false, "not in the caller's account");
    let arn = "arn:aws:iam::999999999999:user/ada";
    checker
        .check_signed(
            "another account's user",
            authorize_request(arn, "s3:GetObject", None),
            foreign,
        )
        .await;
    let unknown = (Code::NotFound, "ACCOUNT_NOT_FOUND", true, "999999999999");
    let account_id = "999999999999".to_owned();
    let get = GetAccountRequest { account_id, ..Default::default() };
    checker.check_signed("an unknown account", (GET_ACCOUNT, get), unknown).await;
    let token = |t: &str| Some(Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![t.to_owned()] }));
    let forged = (Code::InvalidArgument, "INVALID_TOKEN", false, "token");
    checker
        .check_signed(
            "a forged token",
            authorize_request("", "s3:GetObject", token("AAAA")),
            forged,
        )
        .await;
    let empty = AuthorizeRequest::default();
    checker
        .check_signed("an empty request", (AUTHORIZE, empty), bad("no authorization request"))
        .await;
}

async fn pages(checker: &mut Checker) {
    let bad = |needle| (Code::InvalidArgument, INVALID, false, needle);
    checker.check_signed("a malformed page token", page("???"), bad("Invalid Marker")).await;
    let first = setup(
        &checker.client,
        &ListPoliciesRequest { scope: "AWS".to_owned(), page_size: 1, ..Default::default() },
    )
    .await;
    assert!(!first.next_page_token.is_empty(), "there is more than one AWS managed policy");
    let others = page(&first.next_page_token);
    checker.check_signed("a page token of another list", others, bad("Invalid Marker")).await;
    let first =
        setup(&checker.client, &ListUsersRequest { page_size: 1, ..ListUsersRequest::default() })
            .await;
    let mut token = first.next_page_token;
    let last = token.pop().unwrap();
    token.push(if last == 'A' { 'B' } else { 'A' });
    checker
        .check_signed("a page token that was changed", page(&token), bad("Invalid Marker"))
        .await;
    let many = ListUsersRequest { page_size: 1_001, ..ListUsersRequest::default() };
    checker.check_signed("too large a page", (LIST_USERS, many), bad("1000")).await;
}

async fn signatures(checker: &mut Checker) {
    let error = |name, needle| (Code::Unauthenticated, name, false, needle);
    let unsigned = error("MISSING_AUTHENTICATION_TOKEN", "authorization");
    let remove =
        |r: &mut Request<CreateUserRequest>| drop(r.metadata_mut().remove("authorization"));
    checker.check_tampered("no signature", remove, unsigned).await;
    let garbage = error("INCOMPLETE_SIGNATURE", "");
    let insert = |name: &'static str, value: &'static str| {
        move |r: &mut Request<CreateUserRequest>| {
            drop(r.metadata_mut().insert(name, value.parse().unwrap()));
        }
    };
    checker
        .check_tampered("a garbled header", insert("authorization", "AWS4-HMAC-SHA256 no"), garbage)
        .await;
    let skewed = error("REQUEST_TIME_TOO_SKEWED", "clock");
    // Twelve hours off, on the same day as the credential's scope.
    let shift = |r: &mut Request<CreateUserRequest>| {
        let date = r.metadata().get("x-amz-date").unwrap().to_str().unwrap().to_owned();
        let hour: u32 = date[9..11].parse().unwrap();
        let shifted = format!("{}{:02}{}", &date[..9], (hour + 12) % 24, &date[11..]);
        drop(r.metadata_mut().insert("x-amz-date", shifted.parse().unwrap()));
    };
    checker.check_tampered("a clock that is off", shift, skewed).await;
    let changed = error("SIGNATURE_DOES_NOT_MATCH", "");
    let rename =
        |r: &mut Request<CreateUserRequest>| "mallory".clone_into(&mut r.get_mut().user_name);
    checker.check_tampered("a message that was changed", rename, changed).await;
    let original = checker.client.clone();
    let with = |id: &str, secret: &str| {
        original.with_credentials(Credentials {
            access_key_id: id.to_owned(),
            secret_access_key: secret.to_owned(),
            session_token: None,
        })
    };
    let unknown = (Code::Unauthenticated, "INVALID_CLIENT_TOKEN_ID", true, "AKIAAAAAAAAAAAAAAAAA");
    checker.client = with("AKIAAAAAAAAAAAAAAAAA", "secret");
    checker.check_signed("an unknown key", create_user_request("byhand"), unknown).await;
    checker.client = original;
}

/// Returns each Raft group's state digest. Log positions are excluded because rejected writes
/// advance them.
async fn state(cluster: &Cluster) -> Vec<Vec<u8>> {
    cluster.wait_converged(&NODES).await;
    let replication = status(&cluster.profile, 1).await.unwrap();
    replication.groups.into_iter().map(|g| g.digest.to_vec()).collect()
}

/// Like `state`, but first waits until the nodes have persisted their keys and versions.
async fn state_at_rest(cluster: &Cluster) -> Vec<Vec<u8>> {
    let mut last = state(cluster).await;
    until("the cluster is at rest", async || {
        store_counters::rounds(cluster, &NODES, 3).await;
        let before = std::mem::replace(&mut last, state(cluster).await);
        (before == last).then_some(before)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn rejects_bad_input_without_side_effects() {
    let cluster = Cluster::running().await;
    let client = cluster.client(1).await;
    for name in ["ada", "bob"] {
        create_user(&client, name).await;
    }
    let allow =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
    set_policy(&client, "ada", allow).await;
    let at_rest = state_at_rest(&cluster).await;
    let before = (users_strong(&client).await, at_rest);

    let mut checker = Checker { client: client.clone(), failures: Vec::new() };
    policies(&mut checker).await;
    names(&mut checker).await;
    conflicts(&mut checker).await;
    authorization_requests(&mut checker).await;
    pages(&mut checker).await;
    signatures(&mut checker).await;
    let large = (Code::ResourceExhausted, "TOO_LARGE", false, "bytes");
    checker.check_signed("a message that is too large", policy(&"x".repeat(8 << 20)), large).await;

    assert!(
        checker.failures.is_empty(),
        "{} cases failed:\n{}",
        checker.failures.len(),
        checker.failures.join("\n")
    );
    let after = (users_strong(&client).await, state(&cluster).await);
    assert_eq!(before, after, "a rejected request changed state");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn rejects_writes_and_serves_reads_without_quorum() {
    let mut cluster = Cluster::running().await;
    let client = cluster.client(1).await;
    create_user(&client, "ada").await;
    cluster.wait_converged(&NODES).await;
    cluster.kill_nine(2);
    cluster.kill_nine(3);
    let check = async |node| {
        let client = cluster.client(node).await;
        let error = rejection(&client, &user("lost")).await;
        let (name, is_retryable) = reason(&error);
        assert!(is_retryable, "n{node}: {name} {}", error.message());
        assert!(["NO_QUORUM", "UNKNOWN_OUTCOME"].contains(&&*name), "n{node}: {name}");
        assert!(error.message().contains("group"), "{}", error.message());
        assert!(users(&client, None).await.unwrap().contains("ada"), "n{node} still serves reads");
        let consistency = Some(Consistency { mode: Some(Mode::Strong(true)) });
        let message = ListUsersRequest { consistency, ..ListUsersRequest::default() };
        let strong = rejection(&client, &message).await;
        assert_eq!(reason(&strong), ("NO_QUORUM".to_owned(), true), "n{node}");
    };
    tokio::join!(check(1), check(4));
    cluster.start(2);
    cluster.wait_ready(2).await;
    let home = cluster.client(2).await;
    // Reuse the request ID, so there is one user whether or not the first attempt took effect.
    eventually("the write succeeds", async || create(&home, "lost").await.is_ok()).await;
    cluster.start(3);
    cluster.wait_ready(3).await;
    cluster.wait_converged(&NODES).await;
    assert_eq!(users_strong(&home).await.len(), 2);
}

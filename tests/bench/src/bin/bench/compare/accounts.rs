//! Creates the workload's accounts, users and policies in a cluster, through its API.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use futures::future::try_join_all;
use serde_json::json;
use tidegate_bench::{BoxError, Cluster};
use tidegate_client::{Client, Credentials, Operation, Retries, request_id};
use tidegate_proto::iam::v1::{
    AddUserToGroupRequest, CreateAccessKeyRequest, CreateAccountRequest, CreateGroupRequest,
    CreateUserRequest, CreatedAccessKey, PutGroupPolicyRequest, PutUserPolicyRequest,
    SetQuotaRequest,
};

use super::workload::{TEAMS, project_name, team_name, user_name};

/// The default quota of users, to which each account adds its application's user.
pub(super) const USERS_PER_ACCOUNT: usize = 5_000;
/// The name of each user's inline policy.
pub(crate) const POLICY_NAME: &str = "access";
/// Concurrent writes. A node admits 256 requests per account.
const WRITERS: usize = 240;
/// Number of users between progress messages.
const PROGRESS_USERS: usize = 50_000;
const APPLICATION_POLICY: &str = concat!(
    r#"{"Version":"2012-10-17","#,
    r#""Statement":{"Effect":"Allow","Action":["iam:*","tidegate:*"],"Resource":"*"}}"#
);

/// An account, and the IAM user that manages it and requests its decisions.
#[derive(Clone)]
pub(crate) struct Account {
    pub(crate) id: String,
    pub(super) group: u32,
    pub(crate) credentials: Credentials,
}

/// Generates the configuration of a production-mode cluster and starts it. Nodes 1 to 3 are voters
/// and the others are read replicas.
pub(super) fn start_cluster(run: &super::Run<'_>, nodes: &[u64]) -> Result<Cluster, BoxError> {
    let mut cluster = Cluster::create(run.binary, &run.dir.join("tidegate"))?;
    cluster.retain_nodes(nodes)?;
    for node in nodes {
        cluster.disable_development_mode(*node)?;
        cluster.start(*node)?;
    }
    Ok(cluster)
}

/// Sends a request with retries, without recording its token in the client's session.
pub(crate) async fn write<O: Operation>(
    client: &Client,
    mut request: O,
) -> Result<O::Response, BoxError> {
    if let Some(id) = request.request_id() {
        *id = request_id();
    }
    Ok(client.call(O::PATH, &request).await.map_err(|e| format!("{}: {e}", O::PATH))?)
}

/// Returns a write of a user's inline policy.
pub(super) fn put_policy(user_name: String, policy_document: String) -> PutUserPolicyRequest {
    let policy_name = POLICY_NAME.to_owned();
    PutUserPolicyRequest { user_name, policy_name, policy_document, ..Default::default() }
}

/// Returns the policy for the workload's first rule. Revisions differ only in their `Sid`.
pub(super) fn user_policy(user: usize, revision: usize) -> String {
    let statement = json!({
        "Sid": format!("Revision{revision}"),
        "Effect": "Allow",
        "Action": ["docs:Read", "docs:Edit"],
        "Resource": format!("arn:aws:docs:::{}/*", project_name(user)),
        "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}},
    });
    json!({"Version": "2012-10-17", "Statement": statement}).to_string()
}

/// Returns the policy for the other two rules.
fn team_policy(team: usize) -> String {
    let read = json!({
        "Effect": "Allow",
        "Action": "docs:Read",
        "Resource": "*",
        "Condition": {"StringEquals": {"aws:ResourceTag/team": team_name(team)}},
    });
    let require_mfa = json!({
        "Effect": "Deny",
        "Action": "docs:*",
        "Resource": "*",
        "Condition": {
            "StringEquals": {"aws:ResourceTag/classification": "confidential"},
            "BoolIfExists": {"aws:MultiFactorAuthPresent": "false"},
        },
    });
    json!({"Version": "2012-10-17", "Statement": [read, require_mfa]}).to_string()
}

fn credentials(key: Option<CreatedAccessKey>) -> Result<Credentials, BoxError> {
    let key = key.ok_or("the response has no access key")?;
    Ok(Credentials {
        access_key_id: key.access_key.unwrap_or_default().access_key_id,
        secret_access_key: key.secret_access_key,
        session_token: None,
    })
}

/// Creates a user with a policy and an access key.
pub(crate) async fn create_user(
    client: &Client,
    user_name: String,
    policy: String,
) -> Result<Credentials, BoxError> {
    write(client, CreateUserRequest { user_name: user_name.clone(), ..Default::default() }).await?;
    write(client, put_policy(user_name.clone(), policy)).await?;
    let created = write(client, CreateAccessKeyRequest { user_name, ..Default::default() }).await?;
    credentials(created.access_key)
}

/// Creates the `n`th account, with its application's user.
pub(crate) async fn create_account(operator: &Client, n: usize) -> Result<Account, BoxError> {
    // The session's tokens make each step wait for the previous one on a node that lags.
    let operator = operator.session();
    let (name, email) = (format!("account {n}"), format!("root{n}@example.com"));
    let created =
        operator.send(&CreateAccountRequest { name, email, ..Default::default() }).await?;
    let account = created.account.ok_or("the response has no account")?;
    let quota = SetQuotaRequest {
        account_id: account.id.clone(),
        name: "UsersPerAccount".to_owned(),
        value: u32::try_from(USERS_PER_ACCOUNT + 1)?,
        ..Default::default()
    };
    operator.send(&quota).await?;
    let root = operator.with_credentials(credentials(created.root_access_key)?);
    let credentials = create_user(&root, "application".into(), APPLICATION_POLICY.into()).await?;
    Ok(Account { id: account.id, group: account.group, credentials })
}

/// Calls `work` concurrently for `0..count`, or for a prefix of it if `time` runs out. Returns the
/// number of calls.
pub(crate) async fn for_each(
    count: usize,
    time: Duration,
    work: impl AsyncFn(usize) -> Result<(), BoxError>,
) -> Result<usize, BoxError> {
    let (start, next) = (Instant::now(), AtomicUsize::new(0));
    let writers = (0..WRITERS).map(|_| async {
        while start.elapsed() < time {
            let n = next.fetch_add(1, Ordering::Relaxed);
            if n >= count {
                break;
            }
            if n > 0 && n.is_multiple_of(PROGRESS_USERS) {
                eprintln!("{n} of {count} users after {} s", start.elapsed().as_secs());
            }
            work(n).await?;
        }
        Ok::<_, BoxError>(())
    });
    try_join_all(writers).await?;
    Ok(next.into_inner().min(count))
}

/// Creates users, each with a policy and an access key, in as many accounts as they need. Stops
/// early after `time`. Returns the accounts that have users, and the number of users.
pub(crate) async fn fill(
    operator: &Client,
    users: usize,
    time: Duration,
) -> Result<(Vec<Account>, usize), BoxError> {
    let operator = operator.with_retries(Retries { max_attempts: 20, ..Retries::default() });
    let (mut accounts, mut clients) = (Vec::new(), Vec::new());
    for n in 0..users.div_ceil(USERS_PER_ACCOUNT) {
        let account = create_account(&operator, n).await?;
        clients.push(operator.with_credentials(account.credentials.clone()));
        accounts.push(account);
    }
    let created = for_each(users, time, async |n| {
        let client = clients.get(n / USERS_PER_ACCOUNT).ok_or("no account")?;
        create_user(client, user_name(n), user_policy(n, 0)).await.map(drop)
    })
    .await?;
    if created == 0 {
        return Err("no users were created".into());
    }
    accounts.truncate(created.div_ceil(USERS_PER_ACCOUNT));
    Ok((accounts, created))
}

/// Creates a group for each team in the client's account, and adds the users to them.
pub(super) async fn create_teams(client: &Client, users: usize) -> Result<(), BoxError> {
    for_each(TEAMS, Duration::MAX, async |team| {
        let group_name = team_name(team);
        let policy = PutGroupPolicyRequest {
            group_name: group_name.clone(),
            policy_name: "team".to_owned(),
            policy_document: team_policy(team),
            ..Default::default()
        };
        write(client, CreateGroupRequest { group_name, ..Default::default() }).await?;
        write(client, policy).await.map(drop)
    })
    .await?;
    let memberships = for_each(users, Duration::MAX, async |user| {
        let (group_name, user_name) = (team_name(user), user_name(user));
        let request = AddUserToGroupRequest { group_name, user_name, ..Default::default() };
        write(client, request).await.map(drop)
    });
    memberships.await.map(drop)
}

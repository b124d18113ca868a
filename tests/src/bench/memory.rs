//! Benchmarks the memory use and startup time of one node with many users.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Instant,
};

use tidegate_client::{Client, Credentials};
use tidegate_proto::iam::v1::{
    AttachUserPolicyRequest, CreateAccountRequest, CreateUserRequest,
    account_service_client::AccountServiceClient, iam_service_client::IamServiceClient,
};
use tidegate_tests::{BoxError, Cluster};

/// Options for the memory benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of users
    #[arg(long, default_value_t = 10_000)]
    users: usize,
}

/// AWS's quota for users per account.
const USERS_PER_ACCOUNT: usize = 5_000;
const TASKS: usize = 128;
/// Every nth user has a managed policy attached.
const ATTACH_EVERY: usize = 10;

async fn create_account(operator: &Client, n: usize) -> Result<Client, BoxError> {
    let message = CreateAccountRequest {
        name: format!("account {n}"),
        email: format!("root{n}@example.com"),
        request_id: format!("account-{n}"),
        ..Default::default()
    };
    let request = operator.sign("/tidegate.iam.v1.AccountService/CreateAccount", message)?;
    let created =
        AccountServiceClient::new(operator.channel()).create_account(request).await?.into_inner();
    let key = created.root_access_key.ok_or("no key")?;
    Ok(operator
        .with_credentials(Credentials {
            access_key_id: key.access_key.unwrap_or_default().access_key_id,
            secret_access_key: key.secret_access_key,
            session_token: None,
        })
        .session())
}

async fn create_user(root: &Client, n: usize) -> Result<(), BoxError> {
    let mut iam = IamServiceClient::new(root.channel());
    let user_name = format!("user{n:07}");
    let message = CreateUserRequest {
        user_name: user_name.clone(),
        request_id: format!("u{n}"),
        ..Default::default()
    };
    iam.create_user(root.sign("/tidegate.iam.v1.IamService/CreateUser", message)?).await?;
    if n.is_multiple_of(ATTACH_EVERY) {
        let message = AttachUserPolicyRequest {
            user_name,
            policy_arn: "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess".to_owned(),
            request_id: format!("a{n}"),
            validate_only: false,
        };
        iam.attach_user_policy(root.sign("/tidegate.iam.v1.IamService/AttachUserPolicy", message)?)
            .await?;
    }
    Ok(())
}

/// Creates `users` users in as many accounts as needed, and attaches a policy to some.
pub(crate) async fn fill(operator: &Client, users: usize) -> Result<(), BoxError> {
    let mut roots = Vec::new();
    for n in 0..users.div_ceil(USERS_PER_ACCOUNT) {
        roots.push(create_account(operator, n).await?);
    }
    let (roots, next) = (Arc::new(roots), Arc::new(AtomicUsize::new(0)));
    let running: Vec<_> = (0..TASKS)
        .map(|_| {
            let (roots, next) = (Arc::clone(&roots), Arc::clone(&next));
            tokio::spawn(async move {
                loop {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    if n >= users {
                        return Ok::<_, BoxError>(());
                    }
                    create_user(roots.get(n / USERS_PER_ACCOUNT).ok_or("no account")?, n).await?;
                }
            })
        })
        .collect();
    for task in running {
        task.await??;
    }
    Ok(())
}

/// Populates one node, measures its memory before and after a restart, and prints the results.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::create(binary, dir.path())?;
    cluster.retain_nodes(&[1])?;
    cluster.start(1)?;
    let operator = cluster.client(1).await?;
    let empty = cluster.resident_bytes(1)?;
    let start = Instant::now();
    fill(&operator, args.users).await?;
    let filled = start.elapsed();
    let full = cluster.resident_bytes(1)?;
    cluster.kill(1)?;
    let start = Instant::now();
    cluster.start(1)?;
    cluster.client(1).await?;
    let ready = start.elapsed();
    let restarted = cluster.resident_bytes(1)?;
    let mib = |bytes: u64| bytes / (1024 * 1024);
    println!(
        "| users | resident, empty | resident, filled | resident, restarted | start to first \
         response | filled in |\n|---|---|---|---|---|---|"
    );
    println!(
        "| {} | {} MiB | {} MiB | {} MiB | {:.2} s | {:.0} s |",
        args.users,
        mib(empty),
        mib(full),
        mib(restarted),
        ready.as_secs_f64(),
        filled.as_secs_f64()
    );
    Ok(())
}

//! Hashes and compares passwords for callers who are known, at every door.

use tidegate_authn::{Secret, hash_password, verify_password};
use tidegate_model::AccountState;
use tidegate_service::{Reason, ServiceError};

use crate::context::draw;
use tidegate_cluster::cluster::Cluster;
use tidegate_frontend::sign_in::internal;

/// Runs slow work on a thread of its own. The simulator, which has no TLS, has no threads either.
pub(super) async fn blocking<T: Send + 'static>(
    has_threads: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ServiceError> {
    if has_threads { tokio::task::spawn_blocking(work).await.map_err(internal) } else { Ok(work()) }
}

async fn in_turn<T: Send + 'static>(
    cluster: &Cluster,
    account: &AccountState,
    password: &str,
    work: impl FnOnce(&Secret) -> T + Send + 'static,
) -> Result<T, ServiceError> {
    let password = Secret::new(password.to_owned());
    let turn = cluster.heavy.hashes.of(account.id().as_u64()).await;
    blocking(cluster.platform.tls(), move || {
        let _turn = turn;
        work(&password)
    })
    .await
}

/// True if the password is one of the user's last `count`.
pub(crate) async fn is_recent(
    cluster: &Cluster,
    account: &AccountState,
    user: &str,
    password: &str,
    count: usize,
) -> Result<bool, ServiceError> {
    let hashes = account
        .password(user)
        .into_iter()
        .flat_map(|login| core::iter::once(&login.hash).chain(&login.previous));
    let hashes: Vec<String> = hashes.take(count).cloned().collect();
    in_turn(cluster, account, password, move |password| {
        hashes.iter().any(|hash| verify_password(password, hash).is_ok())
    })
    .await
}

/// Checks a caller's present password. Gives `None` after too many wrong ones.
pub(crate) async fn is_present(
    cluster: &Cluster,
    account: &AccountState,
    user: &str,
    password: &str,
) -> Result<Option<bool>, ServiceError> {
    let guessed = format!("password of {}", user.to_ascii_lowercase());
    if !cluster.attempts.take(account.id(), &guessed, cluster.platform.monotonic()) {
        return Ok(None);
    }
    let is_right = is_recent(cluster, account, user, password, 1).await?;
    if is_right {
        cluster.attempts.right(account.id(), &guessed);
    }
    Ok(Some(is_right))
}

/// Hashes a user's new password.
///
/// # Errors
/// `PasswordPolicyViolation`: the account's rules refuse it, or it is one of her last `remembered`.
pub(crate) async fn hash(
    cluster: &Cluster,
    account: &AccountState,
    user: &str,
    password: &str,
    remembered: usize,
) -> Result<String, ServiceError> {
    let refuse = |why| Err(ServiceError::new(Reason::PasswordPolicyViolation, why));
    if let Some(why) = account.password_violation(user, password) {
        return refuse(why);
    }
    if remembered > 0 && is_recent(cluster, account, user, password, remembered).await? {
        return refuse(match remembered {
            1 => "Password can't be the same as before".to_owned(),
            _ => format!("Password can't be one of the last {remembered} passwords"),
        });
    }
    let salt = draw(cluster);
    in_turn(cluster, account, password, move |password| hash_password(password, &salt))
        .await?
        .map_err(internal)
}

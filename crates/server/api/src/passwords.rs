//! Hashes and verifies the passwords of authenticated callers.

use tidegate_authn::{Secret, hash_password, normalize_password, verify_password};
use tidegate_model::AccountState;

use tidegate_service::{Reason, ServiceError};

use crate::context::Context;

/// Runs `work` on a blocking thread once the account has a permit.
async fn run_queued<T: Send + 'static>(
    cx: &Context,
    account: &AccountState,
    password: &str,
    work: impl FnOnce(&Secret) -> T + Send + 'static,
) -> Result<T, ServiceError> {
    let password = Secret::new(password.to_owned());
    let permit = cx.limits().password_hashes.acquire(cx.tenancy(account.id())).await;
    cx.run_blocking(move || {
        let _permit = permit;
        work(&password)
    })
    .await
}

/// Returns true if a new password and its confirmation are the same after normalization.
pub(crate) fn is_confirmed(password: &str, confirmation: &str) -> bool {
    normalize_password(password) == normalize_password(confirmation)
}

/// Returns true if `password` is one of the user's last `count` passwords.
pub(crate) async fn is_recent(
    cx: &Context,
    account: &AccountState,
    user: &str,
    password: &str,
    count: usize,
) -> Result<bool, ServiceError> {
    let login = account.password(user).into_iter();
    let hashes = login.flat_map(|login| core::iter::once(&login.hash).chain(&login.previous));
    let hashes: Vec<String> = hashes.take(count).cloned().collect();
    run_queued(cx, account, password, move |password| {
        hashes.iter().any(|hash| verify_password(password, hash).is_ok())
    })
    .await
}

/// Verifies the user's current password. Returns `None` after too many failed attempts.
pub(crate) async fn is_current(
    cx: &Context,
    account: &AccountState,
    user: &str,
    password: &str,
) -> Result<Option<bool>, ServiceError> {
    let (attempts, secret) =
        (&cx.limits().attempts, format!("password of {}", user.to_ascii_lowercase()));
    if !attempts.try_attempt(account.id(), &secret, cx.monotonic()) {
        return Ok(None);
    }
    let is_correct = is_recent(cx, account, user, password, 1).await?;
    if is_correct {
        attempts.record_success(account.id(), &secret);
    }
    Ok(Some(is_correct))
}

/// Hashes a user's new password.
///
/// # Errors
///
/// `PasswordPolicyViolation` if it violates the account's password policy or is one of the user's
/// last `history_size` passwords.
pub(crate) async fn hash(
    cx: &Context,
    account: &AccountState,
    user: &str,
    password: &str,
    history_size: usize,
) -> Result<String, ServiceError> {
    let reject = |message| Err(ServiceError::new(Reason::PasswordPolicyViolation, message));
    if let Some(violation) = account.password_violation(user, normalize_password(password).expose())
    {
        return reject(violation);
    }
    if history_size > 0 && is_recent(cx, account, user, password, history_size).await? {
        return reject(match history_size {
            1 => "Password can't be the same as before".to_owned(),
            _ => format!("Password can't be one of the last {history_size} passwords"),
        });
    }
    let salt = cx.random_id();
    let hashed = run_queued(cx, account, password, move |password| hash_password(password, &salt));
    hashed.await?.map_err(ServiceError::internal)
}

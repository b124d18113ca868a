//! The search for administrators that access reviews and the evidence report share.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::Arc,
};

use tidegate_account_analysis::{Administrators, snapshot_account};
use tidegate_model::AccountState;
use tidegate_policy_analysis::{
    escalation::{Goal, Options},
    snapshot::Account,
};
use tidegate_service::View;

use crate::{context::Context, error::ApiError, limits::CachedSearch, operation::Queue};

/// Searches for paths to administrator. The result contains no text from SCPs and RCPs. It is
/// unknown for everyone in an account that is too large to search.
///
/// The search takes at most half of the request's remaining time. A review makes many requests, so
/// the next one reuses the result if the input is the same, and continues where it stopped.
///
/// The request must be authorized, and must not hold a permit of [`Queue::Analysis`].
pub(crate) async fn find_administrators(
    cx: &Context,
    view: &View,
    account: &Arc<AccountState>,
) -> Result<Arc<Administrators>, ApiError> {
    let (view, account, id) = (view.clone(), Arc::clone(account), account.id());
    let (cache, now, salt) = (Arc::clone(&cx.limits().searches), cx.now(), cx.random_id());
    let has_time = cx.timer(cx.remaining() / 2);
    let job = cx.limits().queues.run(Queue::Analysis, cx.tenancy(id), |cancellation| async move {
        let Ok(input) = snapshot_account(&view, &account, now) else { return Arc::default() };
        let cached = cache.get(id, now);
        let salt = cached.as_ref().map_or(salt, |cached| cached.salt);
        let fingerprint = fingerprint(salt, &input);
        let new = CachedSearch { salt, fingerprint, started: now, result: Arc::default() };
        let mut search = cached.filter(|cached| cached.fingerprint == fingerprint).unwrap_or(new);
        if !search.result.is_finished() {
            let options =
                Options { hide_guardrails: true, ..Options::new(Goal::Administrator, now) };
            let should_continue = || !cancellation.is_cancelled() && has_time();
            let result = Arc::make_mut(&mut search.result);
            result.advance(
                &|arn| account.is_administrator(arn),
                &input.into(),
                &options,
                &should_continue,
            );
        }
        cache.insert(id, search.clone());
        search.result
    });
    Ok(job.await?)
}

/// Hashes everything that a search reads. The secret `salt` keeps a tenant from finding collisions.
fn fingerprint(salt: [u8; 16], input: &Account) -> u64 {
    let mut hasher = DefaultHasher::new();
    salt.hash(&mut hasher);
    input.fingerprint(&mut hasher);
    hasher.finish()
}

//! The result of a review as JSON Lines: a header, and then one line per item.
//!
//! Sign-off stores the SHA-256 of these exact bytes, so the format is part of the state machine's
//! behavior. Members are listed alphabetically, which makes the output independent of whether
//! `serde_json` preserves their order.

use aws_lc_rs::digest::{Context, SHA256};
use serde_json::{Value, json};
use tidegate_base::{AccountId, UnixMillis, text::escape};

use super::{Entry, access::to_hex};
use crate::record::compliance::{
    administrator::AdministratorStatus,
    reviews::{Change, Counts, Decision, IdentityKind, Review, Usage},
};

fn time(millis: u64) -> String {
    UnixMillis(millis).to_string()
}

fn header(account: AccountId, review: &Review, counts: Counts) -> Value {
    json!({
        "account": account.as_str(),
        "changed": counts.changed,
        "due": time(review.due),
        "format": "tidegate-access-review-1",
        "items": counts.total(),
        "keep": counts.keep,
        "name": review.name,
        "review": review.id.to_string(),
        "revoke": counts.revoke,
        "scope": review.scope().as_str(),
        "started": time(review.started),
        "startedBy": if review.started_by.is_empty() { "schedule" } else { &review.started_by },
    })
}

fn item(review: &Review, entry: &Entry, decision: &Decision) -> Value {
    let access = &decision.access;
    let last_used = match decision.usage {
        Usage { last_used: 0, is_complete: true } => "never".to_owned(),
        Usage { last_used: 0, is_complete: false } => "unknown".to_owned(),
        Usage { last_used, .. } => time(last_used),
    };
    json!({
        "access": {
            "accessKeys": access.access_keys,
            "administrator": match access.administrator.status() {
                AdministratorStatus::No => json!(false),
                AdministratorStatus::Unknown => json!("unknown"),
                AdministratorStatus::Yes => json!(true),
            },
            "administratorAction": access.administrator.action,
            "administratorBasis": access.administrator.basis().as_str(),
            "boundary": access.boundary,
            "disabled": access.is_disabled,
            "groups": access.groups,
            "mfa": access.has_mfa,
            "password": access.has_password,
            "policies": access.policies,
            "policyCount": access.policy_count,
            "trustPolicy": access.trust_policy,
        },
        "arn": entry.item.arn,
        "change": match decision.change() {
            Change::Unchanged => "none",
            Change::Modified => "modified",
            Change::Created => "created",
            Change::Deleted => "deleted",
        },
        "decided": time(decision.time),
        "decidedBy": decision.by,
        "decision": if decision.revoke { "revoke" } else { "keep" },
        "fingerprint": decision.fingerprint,
        "id": entry.item.id,
        "kind": match entry.item.kind() {
            IdentityKind::User => "user",
            IdentityKind::ServiceUser => "service-user",
            IdentityKind::Role => "role",
        },
        "lastUsed": last_used,
        "lastUsedComplete": decision.usage.is_complete,
        "reason": decision.reason,
        "reviewer": entry.reviewer(review).map(|reviewer| &reviewer.arn),
    })
}

/// Returns the lines of the result, each with its newline. No entry may be pending.
pub fn result_lines<'a>(
    account: AccountId,
    review: &'a Review,
    entries: &'a [Entry],
) -> impl Iterator<Item = String> + 'a {
    let items = entries.iter().filter_map(|e| Some(item(review, e, e.current_decision()?)));
    let header = header(account, review, entries.iter().collect());
    core::iter::once(header).chain(items).map(|line| format!("{}\n", escape(&line.to_string())))
}

/// Returns the hex-encoded SHA-256 of [`result_lines`].
pub fn result_digest(account: AccountId, review: &Review, entries: &[Entry]) -> String {
    let mut hasher = Context::new(&SHA256);
    for line in result_lines(account, review, entries) {
        hasher.update(line.as_ref());
    }
    to_hex(hasher.finish().as_ref().iter().copied())
}

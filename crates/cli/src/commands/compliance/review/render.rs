//! Output of the review commands.

use std::{fmt::Write as _, process::ExitCode};

use prost_types::Timestamp;
use serde_json::Value;
use tidegate_client::Client;
use tidegate_proto::{common::v1::ResponseMetadata, compliance::v1 as pb};

use crate::commands::{
    BoxError, GlobalOptions, client,
    compliance::to_json,
    human::{new_table, render_table, short_arn},
    output::print_result,
};

/// Prints a message in the requested format. `text` is its human-readable form.
pub(super) fn emit(
    name: &str,
    message: &impl prost::Message,
    text: &str,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    print_result(globals.output, &to_json(name, message)?, || text.to_owned())?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the result of a write, and waits for it to propagate if `--wait` is set.
pub(super) async fn finish_write(
    client: &Client,
    json: &Value,
    summary: &str,
    metadata: Option<ResponseMetadata>,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let prefix = if globals.dry_run { "dry run, nothing changed: " } else { "" };
    print_result(globals.output, &globals.mark_dry_run(json.clone()), || {
        format!("{prefix}{summary}\n")
    })?;
    client::wait(client, metadata.map(|metadata| metadata.token), globals).await
}

/// Shortens the ARN of a user or role to its type and name, such as `user/ada`.
pub(super) fn short_name(arn: &str) -> String {
    let resource = short_arn(arn);
    match resource.split_once('/').zip(resource.rsplit_once('/')) {
        Some(((kind @ ("user" | "role"), _), (_, name))) => format!("{kind}/{name}"),
        _ => resource.to_owned(),
    }
}

fn short_names(arns: &[String]) -> String {
    arns.iter().map(|arn| short_name(arn)).collect::<Vec<_>>().join(", ")
}

/// Converts an enum value's name, such as `REVIEW_STATE_SIGNED_OFF`, to `signed off`.
fn label(name: &str) -> String {
    let words = name.split('_').skip(2).filter(|word| !matches!(*word, "KIND" | "UNSPECIFIED"));
    words.collect::<Vec<_>>().join(" ").to_lowercase()
}

fn date(time: Option<Timestamp>) -> String {
    time.map_or_default(|time| format!("{:.10}", time.to_string()))
}

fn progress(counts: Option<pb::ReviewCounts>) -> String {
    let Some(counts) = counts else { return "unknown".to_owned() };
    let pb::ReviewCounts { total, pending, keep, revoke, changed } = counts;
    let noun = if total == 1 { "item" } else { "items" };
    format!("{total} {noun}: {pending} pending, {keep} keep, {revoke} revoke; {changed} changed")
}

fn last_used(usage: &pb::ReviewUsage) -> String {
    match (usage.last_used, usage.complete) {
        (None, true) => "never".to_owned(),
        (None, false) => "unknown".to_owned(),
        (time, true) => date(time),
        (time, false) => format!("{} or later", date(time)),
    }
}

pub(super) fn is_administrator_unknown(access: &pb::ReviewAccess) -> bool {
    !matches!(access.administrator(), pb::ReviewAdministrator::Yes | pb::ReviewAdministrator::No)
}

fn flags(access: &pb::ReviewAccess) -> String {
    let flags = [
        (access.administrator() == pb::ReviewAdministrator::Yes, "administrator"),
        (is_administrator_unknown(access), "administrator unknown"),
        (access.disabled, "disabled"),
        (access.has_password, "password"),
        (access.has_mfa, "MFA"),
        (!access.access_key_ids.is_empty(), "keys"),
    ];
    flags
        .into_iter()
        .filter_map(|(is_set, name)| is_set.then_some(name))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Formats the fields that are not empty, one per line.
fn fields(fields: &[(&str, String)]) -> String {
    let mut text = String::new();
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        let _ = writeln!(text, "{name:<14}{}", value.replace('\n', "\n              "));
    }
    text
}

pub(super) fn reviews(list: &pb::ListAccessReviewsResponse) -> String {
    let mut table = new_table(&["id", "name", "scope", "state", "started", "due", "closed"]);
    for review in &list.reviews {
        table.add_row([
            review.review_id.clone(),
            review.name.clone(),
            label(review.scope().as_str_name()),
            label(review.state().as_str_name()),
            date(review.start_time),
            date(review.due_time),
            date(review.close_time),
        ]);
    }
    let mut text =
        if list.reviews.is_empty() { "no reviews\n".to_owned() } else { render_table(&table) };
    for schedule in &list.schedules {
        let _ = writeln!(
            text,
            "scheduled: {} every {} days, next on {}",
            label(schedule.scope().as_str_name()),
            schedule.interval_days,
            date(schedule.next_start_time)
        );
    }
    text
}

pub(super) fn review(review: &pb::AccessReview) -> String {
    let started_by = if review.started_by.is_empty() { "a schedule" } else { &review.started_by };
    fields(&[
        ("review", review.review_id.clone()),
        ("name", review.name.clone()),
        ("scope", label(review.scope().as_str_name())),
        ("state", label(review.state().as_str_name())),
        ("started", format!("{} by {started_by}", date(review.start_time))),
        ("due", date(review.due_time)),
        ("reviewers", short_names(&review.reviewer_arns)),
        ("progress", progress(review.counts)),
        ("closed", date(review.close_time)),
        ("closed by", review.closed_by.clone()),
        ("comment", review.comment.clone()),
        ("digest", review.result_digest.clone()),
    ])
}

pub(super) fn items(list: &pb::ListAccessReviewItemsResponse) -> String {
    let mut table = new_table(&[
        "identity",
        "groups",
        "policies",
        "access",
        "last used",
        "reviewer",
        "decision",
        "change",
    ]);
    for item in &list.items {
        let access = item.access.clone().unwrap_or_default();
        table.add_row([
            short_name(&item.arn),
            access.groups.join(", "),
            access.policy_count.to_string(),
            flags(&access),
            item.usage.as_ref().map_or_default(last_used),
            short_name(&item.reviewer_arn),
            label(item.decision().as_str_name()),
            label(item.change().as_str_name()),
        ]);
    }
    let table = if list.items.is_empty() { String::new() } else { render_table(&table) };
    format!("{table}{}\n", progress(list.matching))
}

pub(super) fn item(item: &pb::ReviewItem) -> String {
    let access = item.access.clone().unwrap_or_default();
    let usage = item.usage.clone().unwrap_or_default();
    let mut policies = access.policies.join("\n");
    if access.policy_count as usize > access.policies.len() {
        let _ = write!(policies, "\n({} in total)", access.policy_count);
    }
    fields(&[
        ("identity", item.arn.clone()),
        ("unique ID", item.identity_id.clone()),
        ("kind", label(item.kind().as_str_name())),
        ("access", flags(&access)),
        ("escalation", access.administrator_reason),
        ("groups", access.groups.join(", ")),
        ("policies", policies),
        ("boundary", access.permissions_boundary),
        ("trust policy", access.trust_policy),
        ("access keys", access.access_key_ids.join(", ")),
        ("last used", last_used(&usage)),
        ("services used", usage.services.join(", ")),
        ("change", label(item.change().as_str_name())),
        ("reviewer", item.reviewer_arn.clone()),
        ("decision", label(item.decision().as_str_name())),
        ("reason", item.reason.clone()),
        ("decided by", item.decided_by.clone()),
        ("cannot decide", item.blocked_reason.clone()),
    ])
}

//! Counts how often principals recently used the access that a draft would remove.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_policy::{Action, PolicySet, Request, UnixMillis, authorize};
use tidegate_policy_analysis::reachability::{Difference, Verdict};
use tidegate_proto::audit::v1::LookupEventsRequest;

use super::comparison::service;
use crate::{
    audit_log::{self, text},
    context::PageContext,
    humanize::{self, DAY_MILLIS, join_names, short_name},
    node::ConsoleError,
};

/// Maximum number of principals whose audit events are read for one draft.
const MAX_PRINCIPALS: usize = 5;
const LOOKBACK_DAYS: u64 = 30;

/// The requests that one principal was allowed to make.
#[derive(Default)]
struct Activity {
    /// Request times by action and resource.
    times: BTreeMap<(String, String), Vec<UnixMillis>>,
    /// True if there was more than one page of events, or a node's events may be missing.
    is_partial: bool,
}

/// The activity loaded so far, by principal ARN.
#[derive(Default)]
pub(super) struct Usage(BTreeMap<Arc<str>, Arc<Activity>>);

async fn load_activity(ctx: &PageContext<'_>, arn: &str) -> Result<Activity, ConsoleError> {
    let since = ctx.node.system_time().0.saturating_sub(LOOKBACK_DAYS * DAY_MILLIS);
    let start_time =
        Some(prost_types::Timestamp { seconds: (since / 1_000).cast_signed(), nanos: 0 });
    let (mut activity, mut events) = (Activity::default(), BTreeMap::new());
    // Its own API calls, its own authorization requests, and those that services made about it.
    for (category, attribute) in
        [("Management", "Principal"), ("Data", "Principal"), ("Data", "ResourceName")]
    {
        let search = LookupEventsRequest {
            start_time,
            ..audit_log::lookup_request(&[(attribute, arn), ("Category", category)], 1_000)
        };
        let found = audit_log::search(ctx, search).await?;
        activity.is_partial |= !found.next.is_empty() || !found.gaps.is_empty();
        events.extend(
            found.events.into_iter().map(|event| (event.get("/eventID").to_owned(), event)),
        );
    }
    for event in
        events.values().filter(|event| event.subject() == arn && !event.is_from_revoked_node)
    {
        for decision in event
            .list("/additionalEventData/decisions")
            .iter()
            .filter(|d| text(d, "/effect") == "Allow")
        {
            let key =
                (text(decision, "/action").to_owned(), text(decision, "/resource").to_owned());
            activity.times.entry(key).or_default().push(event.time());
        }
    }
    Ok(activity)
}

/// Returns whether the draft newly denies this request, using the request context of the loss's
/// example.
fn is_lost(
    loss: &Difference,
    [before, after]: [&PolicySet; 2],
    action: &str,
    resource: &str,
) -> bool {
    // A loss does not list every action of a wildcard, so check all actions of its services.
    let action_service = service(action);
    loss.actions.iter().any(|lost| service(lost) == action_service)
        && Action::parse(action).is_ok_and(|action| {
            let request =
                Request::new(&loss.witness.principal, &action, resource, &loss.witness.context);
            authorize(before, &request).is_allowed() && !authorize(after, &request).is_allowed()
        })
}

impl Usage {
    /// Returns the number of recorded requests that a loss would affect, and a summary of them.
    pub(super) async fn summarize(
        &mut self,
        ctx: &PageContext<'_>,
        arns: &[Arc<str>],
        loss: &Difference,
        policies: [&PolicySet; 2],
    ) -> (usize, String) {
        let (mut searched, mut users, mut times, mut is_partial) =
            (Vec::new(), Vec::new(), Vec::new(), false);
        let mut actions = BTreeSet::new();
        for arn in arns.iter().take(MAX_PRINCIPALS) {
            if !self.0.contains_key(arn) && self.0.len() < MAX_PRINCIPALS {
                match load_activity(ctx, arn).await {
                    Ok(activity) => self.0.insert(Arc::clone(arn), Arc::new(activity)),
                    Err(error) => {
                        return (0, format!("Could not read the audit log. {}", error.message));
                    }
                };
            }
            let Some(activity) = self.0.get(arn) else { break };
            let (all, loss, policies) =
                (Arc::clone(activity), loss.clone(), policies.map(Clone::clone));
            let find = move || {
                let mut lost = all.times.clone();
                lost.retain(|(action, resource), _| {
                    is_lost(&loss, policies.each_ref(), action, resource)
                });
                lost
            };
            let Ok(lost) = ctx.compute(find).await else { break };
            let lost_times: Vec<UnixMillis> = lost.values().flatten().copied().collect();
            actions.extend(lost.into_keys().map(|(action, _)| action));
            searched.push(short_name(arn));
            users.extend((!lost_times.is_empty()).then(|| short_name(arn)));
            times.extend(lost_times);
            is_partial |= activity.is_partial;
        }
        // Audit records omit most of the request context.
        let caveat = if matches!(loss.after, Verdict::When(_)) {
            " The audit log does not show whether these requests meet the draft’s condition."
        } else {
            ""
        };
        let sentence = match times.iter().max() {
            Some(last) => format!(
                "{} used this {}{} in the last {LOOKBACK_DAYS} days, most recently {}: {}.{caveat}",
                join_names(&users),
                if is_partial { "at least " } else { "" },
                humanize::count(times.len(), "time"),
                humanize::ago(*last, ctx.node.system_time()),
                join_names(&Vec::from_iter(actions))
            ),
            None if searched.is_empty() => {
                "Recent use was not checked for these principals.".to_owned()
            }
            None if is_partial => {
                format!(
                    "No use by {} was found, but only part of the audit log was searched.",
                    join_names(&searched)
                )
            }
            None => format!(
                "No use by {} was recorded in the last {LOOKBACK_DAYS} days.",
                join_names(&searched)
            ),
        };
        (times.len(), sentence)
    }
}

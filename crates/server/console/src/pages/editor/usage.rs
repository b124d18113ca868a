//! Counts how often principals recently used the access that a draft would remove.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::UnixMillis;
use tidegate_policy::{Action, PolicySet, Request, authorize};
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
    /// True if API calls may be missing, for example because there was more than one page.
    is_partial: bool,
    /// The time at which the audit log starts, if that is within the lookback period.
    log_start: Option<UnixMillis>,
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
        // A search for decisions is never complete. See `Findings::unrecorded`.
        activity.is_partial |= !found.next.is_empty()
            || category == "Management" && !found.is_complete()
            || found.events.iter().any(|event| event.is_from_revoked_node);
        activity.log_start =
            (found.covered_since > since).then_some(UnixMillis(found.covered_since));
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

/// Returns true if every use of the action is an API call that the audit log records. Any other use
/// is an authorization decision, which is recorded only if `audit.decisions` selects it.
fn is_always_recorded(action: &str) -> bool {
    let is_served = matches!(service(action).as_deref(), Some("iam" | "sts"));
    let name = action.split_once(':').map_or("", |(_, name)| name);
    // Other services check these two on behalf of their callers.
    is_served
        && !name.contains(['*', '?'])
        && !["PassRole", "CreateServiceLinkedRole"].contains(&name)
}

/// The recorded use of one permission that the edit removes.
#[derive(Default)]
struct Findings<'a> {
    /// The principals whose events were searched.
    searched: Vec<&'a str>,
    /// The number of affected principals whose events were not.
    skipped: usize,
    /// The principals that used the lost access, and when and with which actions they did.
    users: Vec<&'a str>,
    times: Vec<UnixMillis>,
    actions: BTreeSet<String>,
    /// The lost actions whose use can go unrecorded.
    unrecorded: Vec<&'a str>,
    is_partial: bool,
    log_start: Option<UnixMillis>,
}

impl Findings<'_> {
    /// Describes the findings. It claims that there was no use only if the audit log proves it.
    fn describe(&self, now: UnixMillis) -> String {
        if self.searched.is_empty() {
            return "Recent use was not checked for these principals.".to_owned();
        }
        let unknowns = [
            (!self.unrecorded.is_empty()).then(|| {
                format!(
                    "The audit log records {} only if the audit.decisions setting selects it.",
                    join_names(&self.unrecorded)
                )
            }),
            self.log_start
                .map(|start| format!("The audit log starts on {}.", humanize::date(start))),
            self.is_partial.then(|| "Some events may be missing from the search.".to_owned()),
            (self.skipped > 0).then(|| {
                format!("Not checked: {}.", humanize::count(self.skipped, "other principal"))
            }),
        ];
        let unknowns: Vec<String> = unknowns.into_iter().flatten().collect();
        let summary = match self.times.iter().max() {
            Some(last) => format!(
                "{} used this {}{} in the last {LOOKBACK_DAYS} days, most recently {}: {}.",
                join_names(&self.users),
                if unknowns.is_empty() { "" } else { "at least " },
                humanize::count(self.times.len(), "time"),
                humanize::ago(*last, now),
                join_names(&Vec::from_iter(&self.actions))
            ),
            None if unknowns.is_empty() => format!(
                "No use by {} was recorded in the last {LOOKBACK_DAYS} days.",
                join_names(&self.searched)
            ),
            None => "Recent use is unknown.".to_owned(),
        };
        [vec![summary], unknowns].concat().join(" ")
    }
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
        let mut findings = Findings::default();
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
            findings.searched.push(short_name(arn));
            findings.users.extend((!lost.is_empty()).then(|| short_name(arn)));
            findings.times.extend(lost.values().flatten());
            findings.actions.extend(lost.into_keys().map(|(action, _)| action));
            findings.is_partial |= activity.is_partial;
            findings.log_start = findings.log_start.max(activity.log_start);
        }
        findings.skipped = arns.len() - findings.searched.len();
        findings.unrecorded =
            loss.actions.iter().map(String::as_str).filter(|a| !is_always_recorded(a)).collect();
        let mut summary = findings.describe(ctx.node.system_time());
        // Audit records omit most of the request context.
        if !findings.times.is_empty() && matches!(loss.after, Verdict::When(_)) {
            summary += " The audit log does not show whether these requests meet the draft’s \
                        condition.";
        }
        (findings.times.len(), summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_no_use_only_if_nothing_is_unknown() {
        let complete = || Findings { searched: vec!["ada"], ..Findings::default() };
        let now = UnixMillis(DAY_MILLIS);
        assert_eq!(complete().describe(now), "No use by ada was recorded in the last 30 days.");
        for (mut findings, reason) in [
            (Findings { unrecorded: vec!["s3:GetObject"], ..complete() }, "s3:GetObject only if"),
            (Findings { log_start: Some(now), ..complete() }, "The audit log starts on"),
            (Findings { is_partial: true, ..complete() }, "may be missing"),
            (Findings { skipped: 2, ..complete() }, "2 other principals"),
        ] {
            let text = findings.describe(now);
            assert!(text.starts_with("Recent use is unknown.") && text.contains(reason), "{text}");
            findings.times.push(now);
            let text = findings.describe(now);
            assert!(text.contains("at least 1 time") && text.contains(reason), "{text}");
        }
    }

    #[test]
    fn only_own_api_calls_are_always_recorded() {
        assert!(is_always_recorded("iam:CreateUser") && is_always_recorded("sts:AssumeRole"));
        for action in ["s3:GetObject", "iam:PassRole", "iam:*", "*", "tidegate:Authorize"] {
            assert!(!is_always_recorded(action), "{action}");
        }
    }
}

//! Counts how often principals have lately done what a draft takes from them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_policy::{Action, PolicySet, Request, UnixMillis, authorize};
use tidegate_policy_analysis::reachability::{Difference, Verdict};
use tidegate_proto::audit::v1::LookupEventsRequest;

use super::comparison::service;
use crate::{
    node::Refusal,
    trail::{self, text},
    visit::Visit,
    words::{self, DAY_MILLIS, several, short},
};

/// Principals whose trails are read for one draft.
const TRAILS_MAX: usize = 5;
const DAYS: u64 = 30;

/// The allowed requests of one principal.
#[derive(Default)]
struct Deeds {
    /// The times of each action on each resource.
    times: BTreeMap<(String, String), Vec<UnixMillis>>,
    /// True if the trail has more events than one page, or lacks those of a node.
    is_partial: bool,
}

/// The trails that were read so far, by ARN.
#[derive(Default)]
pub(super) struct Usage(BTreeMap<Arc<str>, Arc<Deeds>>);

async fn deeds(visit: &Visit<'_>, arn: &str) -> Result<Deeds, Refusal> {
    let since = visit.node.machine_time().0.saturating_sub(DAYS * DAY_MILLIS);
    let start_time =
        Some(prost_types::Timestamp { seconds: (since / 1_000).cast_signed(), nanos: 0 });
    let (mut deeds, mut events) = (Deeds::default(), BTreeMap::new());
    // Its own calls, its questions about itself, and the questions of services about it.
    for (category, part) in
        [("Management", "Principal"), ("Data", "Principal"), ("Data", "ResourceName")]
    {
        let search = LookupEventsRequest {
            start_time,
            ..trail::having(&[(part, arn), ("Category", category)], 1_000)
        };
        let found = trail::search(visit, search).await?;
        deeds.is_partial |= !found.next.is_empty() || !found.gaps.is_empty();
        events.extend(
            found.events.into_iter().map(|event| (event.get("/eventID").to_owned(), event)),
        );
    }
    for event in events.values().filter(|event| event.subject() == arn && !event.is_distrusted) {
        for decision in event
            .list("/additionalEventData/decisions")
            .iter()
            .filter(|d| text(d, "/effect") == "Allow")
        {
            let deed =
                (text(decision, "/action").to_owned(), text(decision, "/resource").to_owned());
            deeds.times.entry(deed).or_default().push(event.time());
        }
    }
    Ok(deeds)
}

/// True if the draft refuses this request, under the circumstances in which the loss shows.
fn is_lost(
    loss: &Difference,
    [before, after]: [&PolicySet; 2],
    action: &str,
    resource: &str,
) -> bool {
    // A loss does not list every action of a wildcard, so all actions of its services are tried.
    let wanted = service(action);
    loss.actions.iter().any(|lost| service(lost) == wanted)
        && Action::parse(action).is_ok_and(|action| {
            let request =
                Request::new(&loss.witness.principal, &action, resource, &loss.witness.context);
            authorize(before, &request).is_allowed() && !authorize(after, &request).is_allowed()
        })
}

impl Usage {
    /// Gives the number of recorded requests that a loss concerns, and a sentence about them.
    pub(super) async fn of(
        &mut self,
        visit: &Visit<'_>,
        arns: &[Arc<str>],
        loss: &Difference,
        policies: [&PolicySet; 2],
    ) -> (usize, String) {
        let (mut read, mut doers, mut times, mut is_partial) =
            (Vec::new(), Vec::new(), Vec::new(), false);
        let mut actions = BTreeSet::new();
        for arn in arns.iter().take(TRAILS_MAX) {
            if !self.0.contains_key(arn) && self.0.len() < TRAILS_MAX {
                match deeds(visit, arn).await {
                    Ok(deeds) => self.0.insert(Arc::clone(arn), Arc::new(deeds)),
                    Err(refusal) => {
                        return (0, format!("The trail was not read. {}", refusal.message));
                    }
                };
            }
            let Some(deeds) = self.0.get(arn) else { break };
            let (all, loss, policies) =
                (Arc::clone(deeds), loss.clone(), policies.map(Clone::clone));
            let find = move || {
                let mut lost = all.times.clone();
                lost.retain(|(action, resource), _| {
                    is_lost(&loss, policies.each_ref(), action, resource)
                });
                lost
            };
            let Ok(lost) = visit.compute(find).await else { break };
            let own: Vec<UnixMillis> = lost.values().flatten().copied().collect();
            actions.extend(lost.into_keys().map(|(action, _)| action));
            read.push(short(arn));
            doers.extend((!own.is_empty()).then(|| short(arn)));
            times.extend(own);
            is_partial |= deeds.is_partial;
        }
        // A record lacks most of the circumstances of its request.
        let unchecked = if matches!(loss.after, Verdict::When(_)) {
            " These calls may have met the draft’s condition: the trail can’t tell."
        } else {
            ""
        };
        let sentence = match times.iter().max() {
            Some(last) => format!(
                "{} did so {}{} in {DAYS} days, most recently {}: {}.{unchecked}",
                several(&doers),
                if is_partial { "at least " } else { "" },
                words::count(times.len(), "time"),
                words::ago(*last, visit.node.machine_time()),
                several(&Vec::from_iter(actions))
            ),
            None if read.is_empty() => "The trail was not read for them.".to_owned(),
            None if is_partial => {
                format!(
                    "Only a part of the trail of {} was read. It shows no such call.",
                    several(&read)
                )
            }
            None => format!("No such call of {} is recorded in {DAYS} days.", several(&read)),
        };
        (times.len(), sentence)
    }
}

//! Moves each Raft group's members toward its placement, on the group's leader. Nothing else
//! changes them. See `docs/adr/0042-give-each-raft-log-its-own-id.md`.

mod plan;

use std::time::Duration;

use futures::future::join_all;
use tidegate_cluster::{Cluster, rosters};
use tidegate_consensus::Group;
use tidegate_model::{
    Command,
    command::{RecordRoster, VotersChanged},
    record::Placement,
};
use tidegate_net::platform::InjectedBug;
use tidegate_replica::GroupId;

use self::plan::{Goal, Step};
use crate::{
    error::ControllerError,
    leaders,
    proposal::{STEP_TIMEOUT, confirmed_view, propose, system_envelope},
    runner::{Controller, RECHECK_INTERVAL, Requeue},
    sealing_keys::can_decrypt_secrets,
};

/// The longest delay between passes during a change.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

type StepResult = Result<(), Box<dyn core::error::Error + Send + Sync>>;

/// Applies voter changes to the Raft groups that this node leads.
pub(crate) struct Voters;

impl Controller for Voters {
    const NAME: &'static str = "voters";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = Duration::from_millis(20);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let led = cluster.groups().into_iter().filter(|group| has_work(cluster, group));
        let steps = led.map(|group| async move {
            let result = tokio::time::timeout(STEP_TIMEOUT.get(), step(cluster, &group)).await;
            if let Err(error) = result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                tracing::info!(group = %group.id(), %error, "voter change failed; will retry");
            }
        });
        let is_idle = join_all(steps).await.is_empty();
        // Each step publishes a view, which starts the next one.
        Ok(Requeue::on_view(Some(if is_idle { RECHECK_INTERVAL } else { POLL_INTERVAL })))
    }
}

/// Returns false during a recovery, while the directory still lists the lost voters.
fn describes(placement: &Placement, group: &Group) -> bool {
    placement.generation() == group.identity().generation
}

fn has_work(cluster: &Cluster, group: &Group) -> bool {
    let view = cluster.views.load();
    let placement = view.directory.placement(group.id()).filter(|p| describes(p, group));
    placement.filter(|_| group.is_leading()).is_some_and(|placement| {
        placement.is_changing()
            || !Goal::of(placement).is_reached(&group.members())
            || group.id() == GroupId::DIRECTORY && !rosters::is_recorded(&view)
    })
}

async fn step(cluster: &Cluster, group: &Group) -> StepResult {
    // In this order, no other leader can have acted on a later placement than this one.
    let observed = group.confirm_members().await?;
    let view = confirmed_view(cluster, GroupId::DIRECTORY, STEP_TIMEOUT.get()).await?;
    let placement = view.directory.placement(group.id()).filter(|p| describes(p, group));
    let placement = placement.ok_or("the Raft group has been recovered")?;
    let (members, goal, me) = (&observed.members, Goal::of(placement), group.identity().id());
    // A learner's snapshot must contain the roster that proves it to the other nodes. A joint
    // membership adds no learner, and must end even if the clocks do not allow a proposal.
    if group.id() == GroupId::DIRECTORY && members.voters.len() == 1 && !rosters::is_recorded(&view)
    {
        let Some(roster) = rosters::sign(cluster) else { return Ok(()) };
        let record = Command::RecordRoster(Box::new(RecordRoster { roster }));
        propose(cluster, GroupId::DIRECTORY, &system_envelope(0, record)).await?;
        return Ok(());
    }
    let mut next = goal.next_step(members, me, &[me].into());
    if next == Step::Wait {
        let mut caught_up = group.caught_up(&goal.logs).await;
        // Voters without the sealing key could not even authenticate a request to undo the change.
        caught_up.retain(|id| {
            members.voters.iter().flatten().any(|voter| voter.node() == id.node())
                || can_decrypt_secrets(&view, id.node().0)
        });
        if cluster.platform.has_bug(InjectedBug::PromoteEarly) {
            caught_up.clone_from(&members.all);
        }
        next = goal.next_step(members, me, &caught_up);
    }
    match next {
        Step::Set(next) => {
            assert!(next.voters.iter().any(|set| set.contains(&me)), "{me} leaves in {next:?}");
            assert!(next.voters.iter().any(|set| members.voters.contains(set)), "{next:?}");
            group.set_members(&observed, &next).await?;
            tracing::info!(group = %group.id(), ?next.voters, ?next.all, "changed the members");
        }
        Step::HandOver(candidates) => {
            let candidates = candidates.iter().map(|id| id.node()).collect();
            leaders::hand_over(cluster, group, &candidates).await?;
        }
        // The report retires IDs, so this node must still have led after it read the placement.
        Step::Done if placement.is_changing() && group.confirm_members().await? == observed => {
            let report = VotersChanged { group: placement.group, change: placement.changes };
            let envelope = system_envelope(0, Command::VotersChanged(report));
            propose(cluster, GroupId::DIRECTORY, &envelope).await?;
        }
        Step::Done | Step::Wait => {}
    }
    Ok(())
}

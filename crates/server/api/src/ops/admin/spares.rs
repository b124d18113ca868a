//! Names and describes spares: read replicas that replace a dead voter automatically (ADR 57).

use std::time::Duration;

use tidegate_base::units;
use tidegate_model::membership::{MembershipChange, SetSpare};
use tidegate_proto::{cluster::v1::Spare, membership::v1 as pb};
use tidegate_service::View;

use super::confirm_operator;
use crate::{context::Context, error::ApiError, ops::wire};

/// For how long a voter must be dead, unless the request specifies it.
const REPLACE_AFTER_DEFAULT: Duration = Duration::from_mins(10);
/// The shortest delay. It outlasts an election.
const REPLACE_AFTER_MIN: Duration = Duration::from_secs(5);
/// The longest delay.
const REPLACE_AFTER_MAX: Duration = Duration::from_hours(7 * 24);

pub(crate) async fn set_spare(
    cx: &Context,
    request: pb::SetSpareRequest,
) -> Result<pb::SetSpareResponse, ApiError> {
    let pb::SetSpareRequest { node, spare, replace_after, .. } = request;
    let resource = cx.registered_node_arn(node).await?;
    let caller = confirm_operator(cx, "tidegate:SetSpare", &resource).await?;
    cx.limit_join_token(&caller, "tidegate:SetSpare");

    let requested = replace_after.as_ref().map(wire::parse_duration).transpose()?;
    if !spare && requested.is_some() {
        return Err(ApiError::invalid("a delay can be set only for a spare"));
    }
    let delay = requested.unwrap_or(REPLACE_AFTER_DEFAULT);
    if !(REPLACE_AFTER_MIN..=REPLACE_AFTER_MAX).contains(&delay) {
        return Err(ApiError::invalid(format!(
            "the delay before a voter is replaced must be between {} and {}",
            units::duration(REPLACE_AFTER_MIN),
            units::duration(REPLACE_AFTER_MAX)
        )));
    }
    let replace_after = if spare { delay.as_secs() * 1_000 } else { 0 };
    let change = MembershipChange::SetSpare(SetSpare { node, replace_after });
    let result = cx.commit_to_directory(&caller, change.into()).await?;
    Ok(pb::SetSpareResponse { metadata: wire::write_metadata(cx, &result)? })
}

/// Returns the spares, each with the reason why the directory would not let it replace a voter.
pub(super) fn describe(view: &View) -> Vec<Spare> {
    let directory = &view.directory;
    let spares = directory.spares().map(|(node, spare)| {
        let obstacle = if spare.replaces == 0 {
            directory.check_spare(node).and_then(|()| directory.check_swaps_allowed()).err()
        } else {
            None
        };
        Spare {
            node: node.id,
            replace_after: Some(wire::duration(Duration::from_millis(spare.replace_after))),
            replaces: spare.replaces,
            obstacle: obstacle.map_or_default(|obstacle| obstacle.to_string()),
        }
    });
    spares.collect()
}

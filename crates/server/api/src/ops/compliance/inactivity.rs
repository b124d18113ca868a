//! Lists the users and access keys that the inactivity control affects.

use tidegate_base::UnixMillis;
use tidegate_model::sign_in::DAY_MILLIS;
use tidegate_proto::compliance::v1 as pb;
use tidegate_service::inactivity::{AccountActivity, Inactive, Stage};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::wire,
};

pub(crate) async fn list(
    cx: &Context,
    request: pb::ListInactiveIdentitiesRequest,
) -> Result<pb::ListInactiveIdentitiesResponse, ApiError> {
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let (now, controls) = (cx.now().0, account.controls());
    let activity = AccountActivity::new(&view, &account, now);
    let mut all: Vec<_> =
        activity.inactive(controls).into_iter().map(|entry| (sort_key(&entry), entry)).collect();
    all.sort_by(|a, b| a.0.cmp(&b.0));
    let (page, next_page_token) =
        cx.page(request.page_size, &request.page_token, all.into_iter())?;
    let coverage = activity.coverage();
    let period_start = now.saturating_sub(u64::from(controls.inactive_days) * DAY_MILLIS);
    Ok(pb::ListInactiveIdentitiesResponse {
        identities: page.iter().map(|entry| to_identity(&activity, entry)).collect(),
        next_page_token,
        inactive_days: controls.inactive_days,
        missing_nodes: coverage.missing_nodes.iter().map(ToString::to_string).collect(),
        missing_followers: u32::try_from(coverage.missing_followers).unwrap_or(u32::MAX),
        reported_through: Some(timestamp(coverage.reported_through)),
        data_lost_until: (coverage.lost_until > period_start)
            .then(|| timestamp(coverage.lost_until)),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

fn timestamp(millis: u64) -> prost_types::Timestamp {
    wire::timestamp(UnixMillis(millis))
}

fn sort_key(entry: &Inactive<'_>) -> String {
    let key = entry.key.map_or("", |key| &key.id);
    format!("{} {key}", entry.user.name.to_ascii_lowercase())
}

fn to_identity(activity: &AccountActivity<'_>, entry: &Inactive<'_>) -> pb::InactiveIdentity {
    let state = match entry.stage {
        _ if activity.is_blocked(entry) => "blocked",
        Stage::WarningDue => "warning-due",
        Stage::Warned => "warned",
        Stage::Overdue => "overdue",
        Stage::Excepted => "exception",
        Stage::LastAdministrator => "last-administrator",
    };
    pb::InactiveIdentity {
        user_name: entry.user.name.clone(),
        access_key_id: entry.key.map_or_default(|key| key.id.clone()),
        state: state.to_owned(),
        last_used: entry.activity.last_used.map(timestamp),
        idle_since: Some(timestamp(entry.idle_since)),
        warn_date: entry.warning.map(|warning| timestamp(warning.time)),
        deadline: (!entry.is_exempt()).then(|| timestamp(entry.deadline)),
    }
}

//! The permissions that changes to access reviews require.

use super::{RequiredPermission, TargetResource};
use crate::{
    AccountState,
    compliance::reviews::{ChangeReview, ReviewChange},
};

pub(super) fn required_permissions(
    account: &AccountState,
    c: &ChangeReview,
) -> Vec<RequiredPermission> {
    let action = match &c.change {
        None | Some(ReviewChange::StartScheduled(_)) => return Vec::new(),
        Some(ReviewChange::Start(_)) => "tidegate:StartAccessReview",
        Some(ReviewChange::Assign(_)) => "tidegate:AssignAccessReviewItems",
        Some(ReviewChange::Decide(_)) => "tidegate:DecideAccessReviewItems",
        Some(ReviewChange::SignOff(_)) => "tidegate:SignOffAccessReview",
        Some(ReviewChange::Cancel(_)) => "tidegate:CancelAccessReview",
        Some(ReviewChange::PutSchedule(_)) => "tidegate:PutAccessReviewSchedule",
    };
    let mut permissions = vec![RequiredPermission::new(action, TargetResource::wildcard())];
    let signed = account.review(&c.review);
    let signed = signed.filter(|_| matches!(c.change, Some(ReviewChange::SignOff(_))));
    // The signer must be allowed to make each revocation directly.
    for item in signed.into_iter().flat_map(|review| account.review_items(review)) {
        if !item.decision.as_ref().is_some_and(|decision| decision.revoke) {
            continue;
        }
        if let Some(user) = account.user_by_id(&item.id) {
            let target = TargetResource::user(account, &user.name);
            permissions.push(RequiredPermission::new("tidegate:DisableUser", target));
        } else if let Some(name) = account.role_ids.get(item.id.as_str()) {
            for action in ["iam:UpdateAssumeRolePolicy", "iam:PutRolePolicy"] {
                let target = TargetResource::role(account, name);
                permissions.push(RequiredPermission::new(action, target));
            }
        }
    }
    permissions
}

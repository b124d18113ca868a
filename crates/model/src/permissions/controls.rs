//! The permissions that changes to controls and exceptions require.

use super::{RequiredPermission, TargetResource};
use crate::{
    AccountState,
    compliance::{ChangeControls, ControlOperation},
};

/// Returns `None` if only the cluster itself can make the change.
pub(super) fn required(account: &AccountState, c: &ChangeControls) -> Option<RequiredPermission> {
    let (action, target) = match c.change.as_ref()? {
        ControlOperation::Update(_) => ("tidegate:SetControls", TargetResource::wildcard()),
        ControlOperation::CopyMinimum(_) => return None,
        ControlOperation::CreateException(new) => {
            ("tidegate:CreateControlException", TargetResource::user(account, &new.user))
        }
        ControlOperation::RevokeException(id) => {
            let user = account.exception(id).and_then(|found| account.user_name(&found.entity));
            let target = user.map(|user| TargetResource::user(account, user));
            ("tidegate:DeleteControlException", target.unwrap_or_else(TargetResource::wildcard))
        }
    };
    Some(RequiredPermission::new(action, target))
}

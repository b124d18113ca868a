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
            ("tidegate:CreateControlException", subject(account, &new.user))
        }
        ControlOperation::RevokeException(id) => {
            let user = account.exception(id).and_then(|found| account.user_name(&found.entity));
            let target = user.map(|user| subject(account, user));
            ("tidegate:DeleteControlException", target.unwrap_or_else(TargetResource::wildcard))
        }
    };
    Some(RequiredPermission::new(action, target))
}

/// Unlike with credentials, callers other than the root user can name it as a subject.
fn subject(account: &AccountState, user: &str) -> TargetResource {
    if user.is_empty() {
        TargetResource::from_trusted_arn(&account.root_arn())
    } else {
        TargetResource::user(account, user)
    }
}

//! Raises an account's quotas.

use super::{Apply, ApplyContext, ApplyResult};
use crate::{
    AccountState, Key, Quota, Rejection, Reply, RequiredPermission, TargetResource,
    record::RaisedQuota,
};

messages! {
    /// Sets one quota of an account. Lowering a quota deletes nothing and only blocks further
    /// additions.
    ///
    /// An account's Raft group does not know which account is the operator's, so the proposing
    /// leader checks that the caller is an operator.
    SetQuota {
        /// A [`Quota::name`].
        name: String = (string, tag = "1");
        /// A value from [`Quota::default`] to [`Quota::max`], inclusive.
        value: u32 = (uint32, tag = "2");
    }
}

impl SetQuota {
    /// The action that the operator must be allowed on the account's root ARN.
    pub const ACTION: &str = "tidegate:SetQuota";
}

impl Apply for SetQuota {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let target = TargetResource::from_trusted_arn(&account.root_arn());
        vec![RequiredPermission::new(Self::ACTION, target)]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let Quota { name, default, max } = Quota::from_name(&self.name)?;
        let value = self.value as usize;
        if !(default..=max).contains(&value) {
            let message = format!("The quota {name} must be between {default} and {max}.");
            return Err(Rejection::invalid(message));
        }
        let missing = || Rejection::no_such("account", &cx.account.id().to_string());
        let mut account = cx.account.account().ok_or_else(missing)?.clone();
        account.quotas.retain(|raised| raised.name != name);
        if value > default {
            account.quotas.push(RaisedQuota { name: name.to_owned(), value: self.value });
        }
        cx.changes.put(Key::Account(cx.account_id), &account);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

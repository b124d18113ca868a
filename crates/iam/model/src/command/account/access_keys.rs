//! Access key commands.

use tidegate_policy::PolicyKind;

use super::{Apply, ApplyContext, ApplyResult, iam};
use crate::{
    ACCESS_KEYS_MAX, AccountState, Key, MANAGED_POLICY_MAX, Rejection, Reply, RequiredPermission,
    SERVICE_ACCOUNTS_MAX, TargetResource,
    command::content::Content,
    ids,
    record::{AccessKey, ServiceAccount, version::SAFE_DEFAULTS_VERSION},
    validate,
};

/// Checks that `user`, a lowercase name, has room for another key, and that `id` is unused.
fn check_can_add(
    account: &AccountState,
    user: &str,
    id: &str,
    is_service_account: bool,
) -> Result<(), Rejection> {
    let (quota, max) = if is_service_account {
        ("ServiceAccountsPerUser", SERVICE_ACCOUNTS_MAX)
    } else {
        ("AccessKeysPerUser", ACCESS_KEYS_MAX)
    };
    let keys = account.access_keys(user);
    if keys.filter(|key| key.service_account.is_some() == is_service_account).count() >= max {
        return Err(Rejection::limit(quota, max));
    }
    if account.access_key(id).is_some() {
        return Err(Rejection::exists("AccessKey", id));
    }
    Ok(())
}

impl AccessKey {
    /// Returns a number that, together with the key's ID, identifies its secret.
    pub fn secret_version(&self) -> u64 {
        if self.import_id == 0 { self.created } else { self.import_id }
    }

    /// Returns `true` for a service account that is past its end date.
    pub fn has_ended(&self, now: u64) -> bool {
        self.service_account.as_ref().and_then(|found| found.end_date).is_some_and(|end| now >= end)
    }
}

impl Apply for CreateAccessKey {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("CreateAccessKey", TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = cx.owner_name(&self.user)?;
        check_can_add(cx.account, &user, &self.id, false)?;
        let key = AccessKey {
            id: self.id.clone(),
            user,
            active: true,
            sealed_secret: self.sealed_secret.clone(),
            created: cx.time,
            creators: cx.creators.clone(),
            ..AccessKey::default()
        };
        cx.changes.put(Key::AccessKey(cx.account_id, self.id.clone()), &key);
        Ok(Reply::AccessKey(key))
    }

    fn clear_generated(&mut self) {
        self.id.clear();
        self.sealed_secret.clear();
    }
}

impl ImportAccessKey {
    /// The action that the operator must be allowed on the account's root ARN.
    pub const ACTION: &str = "tidegate:ImportAccessKey";

    /// Checks that `account` can take the key, and returns the user's lowercase name.
    pub fn check(&self, account: &AccountState) -> Result<String, Rejection> {
        ids::check_custom_key_id(&self.id).map_err(Rejection::invalid)?;
        let user = account.require_user(&self.user)?.value.name.to_ascii_lowercase();
        check_can_add(account, &user, &self.id, self.is_service_account)?;
        if !self.is_service_account && (!self.policy.is_empty() || self.end_date.is_some()) {
            return Err(Rejection::invalid("Only a service account has a policy or an end date."));
        }
        if !self.policy.is_empty() {
            let too_long = || Rejection::limit("PolicySize", MANAGED_POLICY_MAX);
            if self.policy.len() > MANAGED_POLICY_MAX {
                return Err(too_long());
            }
            validate::document(&self.policy, PolicyKind::Session, MANAGED_POLICY_MAX, too_long)?;
        }
        Ok(user)
    }

    /// Returns `true` if `key` has the restrictions that this command requests.
    pub fn has_same_restrictions(&self, key: &AccessKey) -> bool {
        let stored = key.service_account.as_ref();
        self.is_service_account == stored.is_some()
            && self.policy == stored.map_or("", |found| found.policy.as_str())
            && self.end_date == stored.and_then(|found| found.end_date)
    }
}

impl Apply for ImportAccessKey {
    /// These apply only in the operator's own account, where an import must not get around a deny
    /// of `iam:CreateAccessKey`.
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let root = TargetResource::from_trusted_arn(&account.root_arn());
        vec![
            RequiredPermission::new(Self::ACTION, root),
            iam("CreateAccessKey", TargetResource::user(account, &self.user)),
        ]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let is_own_account = cx.caller.is_some_and(|caller| caller.account == cx.account_id);
        let user = self.check(cx.account)?;
        let service_account = ServiceAccount {
            owner_id: cx.account.require_user(&user)?.value.id.clone(),
            owner_keys: cx.account.own_access_keys(&user).map(|key| key.id.clone()).collect(),
            policy: self.policy.clone(),
            end_date: self.end_date,
        };
        let key = AccessKey {
            id: self.id.clone(),
            user,
            active: self.active,
            sealed_secret: self.sealed_secret.clone(),
            created: cx.time,
            creators: if is_own_account { &cx.creators } else { &self.creators }.clone(),
            import_id: self.import_id,
            service_account: self.is_service_account.then(|| Box::new(service_account)),
            ..AccessKey::default()
        };
        cx.changes.put(Key::AccessKey(cx.account_id, self.id.clone()), &key);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {
        self.sealed_secret.clear();
        self.creators.clear();
        self.import_id = 0;
    }

    fn content(&self) -> Content<'_> {
        Content { document: &self.policy, ..Content::default() }
    }
}

/// Returns the active service accounts that end with `parent`. One that was activated again after
/// the parent had been deactivated outlives its deletion, so that the parent can be rotated.
fn dependents<'a>(account: &'a AccountState, parent: &'a AccessKey) -> Vec<&'a AccessKey> {
    let is_dependent = |key: &&AccessKey| {
        key.service_account.as_ref().is_some_and(|found| found.owner_keys.contains(&parent.id))
            && key.active
            && (parent.active || key.reactivated == 0)
    };
    account.access_keys(&parent.user).map(|key| &**key).filter(is_dependent).collect()
}

impl Apply for UpdateAccessKey {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let action = if self.delete { "DeleteAccessKey" } else { "UpdateAccessKey" };
        vec![iam(action, TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = cx.owner_name(&self.user)?;
        let key = cx.account.access_key(&self.id).filter(|k| k.user == user);
        let key = key.ok_or_else(|| {
            Rejection::not_found(format!("The Access Key with id {} cannot be found.", self.id))
        })?;
        if (self.delete || !self.active) && cx.version >= SAFE_DEFAULTS_VERSION {
            cx.deactivate_keys(dependents(cx.account, key));
        }
        let record_key = Key::AccessKey(cx.account_id, self.id.clone());
        if self.delete {
            cx.changes.delete(record_key);
            return Ok(Reply::Done(true));
        }
        let mut key = (**key).clone();
        if key.active != self.active {
            (key.active, key.inactivity_warning) = (self.active, None);
            if self.active {
                key.reactivated = cx.time;
            }
        }
        cx.changes.put(record_key, &key);
        Ok(Reply::AccessKey(key))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Creates an access key.
    CreateAccessKey {
        /// User name, or empty for the root user.
        user: String = (string, tag = "1");
        /// Access key ID (`AKIA...`).
        id: String = (string, tag = "2");
        /// The secret, sealed with a cluster key.
        sealed_secret: Vec<u8> = (bytes = "vec", tag = "3");
    }

    /// Gives a user an access key that another system issued. The key works only if the directory
    /// has reserved its ID for the account.
    ///
    /// The proposing leader checks that the caller is an operator.
    ImportAccessKey {
        /// User name.
        user: String = (string, tag = "1");
        /// Access key ID.
        id: String = (string, tag = "2");
        /// The secret, sealed with a cluster key.
        sealed_secret: Vec<u8> = (bytes = "vec", tag = "3");
        /// The key's initial status.
        active: bool = (bool, tag = "4");
        /// See [`AccessKey::import_id`].
        import_id: u64 = (uint64, tag = "5");
        /// The key's creators if the caller is in another account, which this Raft group cannot
        /// read.
        creators: Vec<String> = (string, repeated, tag = "6");
        /// `true` to import the key as a [`ServiceAccount`].
        is_service_account: bool = (bool, tag = "7");
        /// See [`ServiceAccount::policy`].
        policy: String = (string, tag = "8");
        /// See [`ServiceAccount::end_date`].
        end_date: Option<u64> = (uint64, optional, tag = "9");
    }

    /// Activates, deactivates or deletes an access key.
    UpdateAccessKey {
        /// User name, or empty for the root user.
        user: String = (string, tag = "1");
        /// Access key ID (`AKIA...`).
        id: String = (string, tag = "2");
        /// New status. Ignored if `delete` is set.
        active: bool = (bool, tag = "3");
        /// `true` to delete the key.
        delete: bool = (bool, tag = "4");
    }
}

//! Access key commands.

use super::{Apply, ApplyContext, ApplyResult, iam};
use crate::{
    ACCESS_KEYS_MAX, AccountState, Key, Rejection, RejectionKind, Reply, RequiredPermission,
    TargetResource, record::AccessKey,
};

impl Apply for CreateAccessKey {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("CreateAccessKey", TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = cx.owner_name(&self.user)?;
        if cx.account.access_keys(&user).count() >= ACCESS_KEYS_MAX {
            return Err(Rejection::limit("AccessKeysPerUser", ACCESS_KEYS_MAX));
        }
        if cx.account.access_key(&self.id).is_some() {
            return Err(Rejection::exists("AccessKey", &self.id));
        }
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

impl Apply for UpdateAccessKey {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let action = if self.delete { "DeleteAccessKey" } else { "UpdateAccessKey" };
        vec![iam(action, TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = cx.owner_name(&self.user)?;
        let key = cx.account.access_key(&self.id).filter(|k| k.user == user);
        let key = key.ok_or_else(|| {
            let message = format!("The Access Key with id {} cannot be found.", self.id);
            Rejection::new(RejectionKind::NoSuchEntity, message)
        })?;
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

//! Access key commands.

use crate::{
    ACCESS_KEYS_MAX, Key, Reply,
    apply::{ApplyContext, ApplyResult},
    command::{CreateAccessKey, UpdateAccessKey},
    record::AccessKey,
    rejection::{Rejection, RejectionKind},
};

impl ApplyContext<'_> {
    fn key_owner(&self, user: &str) -> Result<String, Rejection> {
        if user.is_empty() {
            return Ok(String::new());
        }
        let user = self.account.user(user).ok_or_else(|| Rejection::no_such("user", user))?;
        Ok(user.value.name.to_ascii_lowercase())
    }

    pub(crate) fn create_access_key(&mut self, c: &CreateAccessKey) -> ApplyResult {
        let user = self.key_owner(&c.user)?;
        if self.account.access_keys(&user).count() >= ACCESS_KEYS_MAX {
            return Err(Rejection::limit("AccessKeysPerUser", ACCESS_KEYS_MAX));
        }
        if self.account.access_key(&c.id).is_some() {
            return Err(Rejection::exists("AccessKey", &c.id));
        }
        let key = AccessKey {
            id: c.id.clone(),
            user,
            active: true,
            sealed_secret: c.sealed_secret.clone(),
            created: self.time,
            creators: self.creators.clone(),
            ..AccessKey::default()
        };
        self.changes.put(Key::AccessKey(self.account_id, c.id.clone()), &key);
        Ok(Reply::AccessKey(key))
    }

    pub(crate) fn update_access_key(&mut self, c: &UpdateAccessKey) -> ApplyResult {
        let user = self.key_owner(&c.user)?;
        let key = self.account.access_key(&c.id).filter(|k| k.user == user);
        let key = key.ok_or_else(|| {
            let message = format!("The Access Key with id {} cannot be found.", c.id);
            Rejection::new(RejectionKind::NoSuchEntity, message)
        })?;
        let record_key = Key::AccessKey(self.account_id, c.id.clone());
        if c.delete {
            self.changes.delete(record_key);
            return Ok(Reply::Done(true));
        }
        let mut key = (**key).clone();
        if key.active != c.active {
            (key.active, key.inactivity_warning) = (c.active, None);
            if c.active {
                key.reactivated = self.time;
            }
        }
        self.changes.put(record_key, &key);
        Ok(Reply::AccessKey(key))
    }
}

//! Copies the entities of an exported account into a development cluster.

use bytes::Bytes;
use prost::Message;

use super::{Apply, ApplyContext, ApplyResult};
use crate::{
    AccountState, Key, Rejection, Reply, RequiredPermission, ResourceKind,
    record::{Group, Policy, Role, User, resource::Resource},
    validate,
};

messages! {
    /// Stores one record of an exported account. Only the cluster itself can run this command.
    ///
    /// The source has already accepted the entity, so quotas, reserved paths and references are not
    /// checked. Dates and version numbers are kept. Credentials cannot be imported.
    ImportRecord {
        /// The encoded [`Key`].
        key: Bytes = (bytes = "bytes", tag = "1");
        /// The encoded record.
        value: Bytes = (bytes = "bytes", tag = "2");
    }
}

/// Maximum length of a policy's ARN, with the longest path and name.
const POLICY_ARN_MAX: usize = 700;

impl ImportRecord {
    /// Creates the command.
    pub fn new(key: &Key, value: &impl Message) -> Self {
        Self { key: key.encode(), value: value.encode_to_vec().into() }
    }

    /// Validates the name and path of the entity, which `parts` extracts from the record.
    fn check_entity<M: Message + Default>(
        &self,
        key_name: &str,
        name_max: usize,
        parts: fn(M) -> (String, String),
    ) -> Result<(), Rejection> {
        let value = M::decode(self.value.clone()).map_err(|e| Rejection::invalid(e.to_string()))?;
        let (name, path) = parts(value);
        validate::device_path(&path)?;
        if validate::name("name", &name, name_max)? != key_name {
            return Err(Rejection::invalid("The record's name does not match its key."));
        }
        Ok(())
    }
}

impl Apply for ImportRecord {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        Vec::new()
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let unsupported = || Rejection::invalid("The record cannot be imported into this account.");
        let key = Key::decode(&self.key).filter(|_| Key::account(&self.key) == Some(cx.account_id));
        let key = key.ok_or_else(unsupported)?;
        match &key {
            Key::User(_, name) => self.check_entity(name, 64, |u: User| (u.name, u.path))?,
            Key::Role(_, name) => self.check_entity(name, 64, |r: Role| (r.name, r.path))?,
            Key::Group(_, name) => self.check_entity(name, 128, |g: Group| (g.name, g.path))?,
            Key::Policy(_, name) => self.check_entity(name, 128, |p: Policy| (p.name, p.path))?,
            Key::Resource(_, ResourceKind::InstanceProfile, name) => {
                self.check_entity(name, 128, |r: Resource| (r.name, r.path))?;
            }
            Key::Inline(.., name) | Key::PolicyVersion(_, name, _) => {
                validate::inline_name(name)?;
            }
            Key::Attachment(.., arn) | Key::AwsPolicy(_, arn) if arn.len() <= POLICY_ARN_MAX => {}
            Key::Member(..) => {}
            _ => return Err(unsupported()),
        }
        cx.changes.writes.push((key, Some(self.value.clone())));
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

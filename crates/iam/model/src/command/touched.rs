//! Adds the ARNs to a command's writes that `Watch` could not derive from them (ADR 62).
//!
//! A key has no path, original case or owner, and a tombstone has no value. Each such ARN therefore
//! gets a tombstone of its own, which is replicated and collected like any other.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;

use super::group::Changes;
use crate::{
    AccountState, DirectoryState, Key, ResourceKind, Subject,
    record::{mfa::as_mfa_device, registered_resource::Registration, resource::Resource},
};

/// The fields that users, groups, roles, policies and resources have in common.
#[derive(Clone, PartialEq, Message)]
struct Named {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    path: String,
}

fn decode<M: Message + Default>(value: Option<&Bytes>) -> Option<M> {
    M::decode(value?.clone()).ok()
}

/// Returns the name and path of the entity that is stored under `key`.
fn name_and_path<'a>(account: &'a AccountState, key: &Key) -> Option<(&'a String, &'a String)> {
    match key {
        Key::User(_, name) => account.user(name).map(|e| (&e.value.name, &e.value.path)),
        Key::Group(_, name) => account.group(name).map(|e| (&e.value.name, &e.value.path)),
        Key::Role(_, name) => account.role(name).map(|e| (&e.value.name, &e.value.path)),
        Key::Policy(_, name) => account.policy_by_name(name).map(|p| (&p.meta.name, &p.meta.path)),
        Key::Resource(_, kind, name) => {
            account.resource(*kind, name).map(|e| (&e.value.name, &e.value.path))
        }
        _ => None,
    }
}

/// Returns the ARNs that `key` leads to in `account`, but no longer once it has `value`.
fn lost_arns(account: &AccountState, key: &Key, value: Option<&Bytes>) -> Vec<String> {
    let loses_arn = name_and_path(account, key)
        .is_some_and(|old| decode::<Named>(value).is_none_or(|new| (&new.name, &new.path) != old));
    let loses_owner = match key {
        Key::AccessKey(..) => value.is_none(),
        Key::Resource(_, kind @ ResourceKind::MfaDevice, name) => {
            let user_of = |resource: &Resource| as_mfa_device(resource)?.user.clone();
            let old = account.resource(*kind, name).and_then(|old| user_of(&old.value));
            old != decode::<Resource>(value).and_then(|new| user_of(&new))
        }
        _ => false,
    };
    if !loses_arn && !loses_owner {
        return Vec::new();
    }
    let lost = account.subjects(key).into_iter().filter_map(|subject| match subject {
        Subject::Entity(arn, _) if loses_arn => Some(arn),
        Subject::Part(arn) if loses_owner => Some(arn),
        _ => None,
    });
    lost.collect()
}

impl Changes {
    /// Adds a [`Key::Touched`] for each entity that loses its ARN, an access key or an MFA device.
    /// `account` is the state before the writes.
    pub(super) fn add_touched(&mut self, account: &AccountState) {
        let lost = self.writes.iter().flat_map(|(key, new)| lost_arns(account, key, new.as_ref()));
        for arn in lost.collect::<BTreeSet<String>>() {
            self.delete(Key::Touched(account.id().as_u64(), arn));
        }
    }

    /// Adds a [`Key::Unregistered`] for each registered resource that its owner loses.
    pub(super) fn add_unregistered(&mut self, directory: &DirectoryState) {
        let lost = self.writes.iter().filter_map(|(key, value)| {
            let Key::Registration(name) = key else { return None };
            let old = directory.registry.all.get(name.as_str())?.record();
            let new = decode::<Registration>(value.as_ref());
            let is_kept = new.is_some_and(|new| new.owner == old.owner && new.arn == old.arn);
            (!is_kept).then(|| Key::Unregistered(old.owner, old.arn.clone()))
        });
        for key in lost.collect::<BTreeSet<Key>>() {
            self.delete(key);
        }
    }
}

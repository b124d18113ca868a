//! The part of an organization that a follower receives: its account's path, and the SCPs and RCPs
//! that are in effect for that account.
//!
//! The profile lists the policies by ARN. Each document is a separate entry, so that no message
//! grows with the number of policies, and only a changed policy is sent and compiled again.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use imbl::OrdMap;
use prost::Message;
use tidegate_base::AccountId;
use tidegate_model::Membership;
use tidegate_policy::{CompiledPolicy, Organization, PolicyDocument, PolicyKind, PolicySource};

use super::{Entry, FoldError, projector::changed_keys};

/// The prefixes of the keys of SCPs and RCPs, which the policy's ARN follows. No record's key
/// starts with 0.
const SCP_PREFIX: &[u8] = &[0, 1];
const RCP_PREFIX: &[u8] = &[0, 2];

/// The policies that are attached to the root, a unit or the account.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Level {
    /// The keys of the policies' entries.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    policies: Vec<Bytes>,
}

/// A [`Membership`] without the policies' documents.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct MembershipOutline {
    #[prost(string, tag = "1")]
    organization: String,
    #[prost(string, tag = "2")]
    path: String,
    #[prost(uint64, tag = "3")]
    management_account: u64,
    #[prost(message, repeated, tag = "4")]
    service_control: Vec<Level>,
    #[prost(message, repeated, tag = "5")]
    resource_control: Vec<Level>,
}

impl MembershipOutline {
    pub(super) fn new(membership: &Membership) -> Self {
        let level = |policies: &Vec<Arc<CompiledPolicy>>| Level {
            policies: policies.iter().map(|policy| key_of(policy)).collect(),
        };
        Self {
            organization: membership.organization.id().to_owned(),
            path: membership.organization.paths().concat(),
            management_account: membership.management_account.as_u64(),
            service_control: membership.service_control.iter().map(level).collect(),
            resource_control: membership.resource_control.iter().map(level).collect(),
        }
    }
}

/// Returns the key of a policy's entry. Any other kind of policy gets a key that followers reject.
fn key_of(policy: &CompiledPolicy) -> Bytes {
    match policy.source() {
        PolicySource::ServiceControl(arn) => [SCP_PREFIX, arn.as_bytes()].concat().into(),
        PolicySource::ResourceControl(arn) => [RCP_PREFIX, arn.as_bytes()].concat().into(),
        _ => Bytes::new(),
    }
}

/// Returns the kind and source of the policy that `key` identifies, or `None` for another key.
pub(super) fn parse_key(key: &[u8]) -> Option<(PolicyKind, PolicySource)> {
    let arn = |prefix: &[u8]| str::from_utf8(key.strip_prefix(prefix)?).ok();
    Some(match arn(SCP_PREFIX) {
        Some(arn) => (PolicyKind::ServiceControl, PolicySource::ServiceControl(arn.into())),
        None => {
            (PolicyKind::ResourceControl, PolicySource::ResourceControl(arn(RCP_PREFIX)?.into()))
        }
    })
}

fn documents(membership: Option<&Membership>) -> BTreeMap<Bytes, &str> {
    let levels = membership.into_iter().flat_map(|m| [&m.service_control, &m.resource_control]);
    levels.flatten().flatten().map(|policy| (key_of(policy), policy.text())).collect()
}

/// Returns the entries that replace the policies of `old` with those of `new`.
pub(super) fn changed_policies(old: Option<&Membership>, new: Option<&Membership>) -> Vec<Entry> {
    let (old, new) = (documents(old), documents(new));
    let entry = |key: &Bytes| Entry {
        key: key.clone(),
        value: new.get(key).map(|text| Bytes::copy_from_slice(text.as_bytes())),
    };
    changed_keys(&old, &new).map(entry).collect()
}

/// The SCPs and RCPs that a follower has received on its current stream, by key.
#[derive(Clone, Debug, Default)]
pub(super) struct ControlPolicies(OrdMap<Bytes, Arc<CompiledPolicy>>);

impl ControlPolicies {
    /// Applies an entry whose key [`parse_key`] has parsed.
    pub(super) fn apply(
        &mut self,
        Entry { key, value }: Entry,
        (kind, source): (PolicyKind, PolicySource),
    ) -> Result<(), FoldError> {
        let Some(value) = value else {
            self.0.remove(&key);
            return Ok(());
        };
        let text = str::from_utf8(&value).map_err(|error| FoldError(error.to_string()))?;
        let document =
            PolicyDocument::parse(text, kind).map_err(|error| FoldError(error.to_string()))?;
        self.0.insert(key, Arc::new(CompiledPolicy::compile(source, &document)));
        Ok(())
    }

    /// Rebuilds the account's membership. A missing policy is an error, because it might deny.
    pub(super) fn resolve(&self, outline: &MembershipOutline) -> Result<Membership, FoldError> {
        let find = |key: &Bytes| {
            let missing = || FoldError("a policy of the organization is missing".to_owned());
            self.0.get(key).cloned().ok_or_else(missing)
        };
        let resolve = |levels: &[Level]| -> Result<Vec<Vec<_>>, FoldError> {
            levels.iter().map(|level| level.policies.iter().map(find).collect()).collect()
        };
        Ok(Membership {
            organization: Arc::new(Organization::new(&outline.organization, &outline.path)),
            management_account: AccountId::from_u64(outline.management_account)
                .map_err(|error| FoldError(error.to_string()))?,
            service_control: resolve(&outline.service_control)?,
            resource_control: resolve(&outline.resource_control)?,
        })
    }
}

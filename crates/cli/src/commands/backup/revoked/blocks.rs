//! Turns revocations into the quarantines and locks that a restore stores.

use serde::Serialize;
use tidegate_authn::payload_hash;
use tidegate_base::UnixMillis;
use tidegate_controllers::backup::Blocks;
use tidegate_model::{
    AccountState, EntityKind, ResourceKind,
    node_local::{NO_EXPIRY, Quarantine, Target, target_kind},
};

use super::{
    entry::Entry,
    replay::{Cause, Revocation, Snapshot, Subject},
};

/// The number of hexadecimal digits in a quarantine ID.
const ID_DIGITS: usize = 32;

/// The description of a block.
#[derive(Debug, Serialize)]
pub(super) struct Block {
    pub(super) account: String,
    pub(super) kind: &'static str,
    /// The ARN of the subject, or of the owner of a key, password or MFA device.
    pub(super) arn: String,
    pub(super) access_key_id: Option<String>,
    pub(super) change: &'static str,
    pub(super) time: String,
    /// `None` for a password or MFA device.
    pub(super) quarantine_id: Option<String>,
    /// `None` if the block lasts until it is lifted.
    pub(super) expires: Option<String>,
}

impl Cause {
    fn describe(&self) -> &'static str {
        match self {
            Self::Deleted => "deleted",
            Self::Deactivated => "deactivated",
            Self::Disabled => "disabled",
            Self::Replaced => "changed or deleted",
            Self::Removed => "removed",
            Self::MfaDeviceRemoved => "MFA device removed",
            Self::Quarantined { .. } => "quarantined",
        }
    }
}

impl Subject {
    fn describe(&self) -> &'static str {
        match self {
            Self::Key(_) => "access key",
            Self::User(_) | Self::Root => "user",
            Self::Role(_) => "role",
            Self::Password(_) => "password",
            Self::Factor { .. } => "MFA device",
            Self::Instance(_) => "instance",
            Self::Account => "account",
            Self::Tenant => "tenant",
        }
    }
}

/// Returns the ARN of a user, or of the root user if there is none with this name.
fn user_arn(state: &AccountState, name: &str) -> String {
    let arn = state.user(name).map(|u| state.arn(EntityKind::User, &u.value.path, &u.value.name));
    arn.unwrap_or_else(|| state.root_arn())
}

/// Returns the target that covers a subject. That of a password or factor is its user.
fn target(state: &AccountState, revocation: &Revocation) -> Option<Target> {
    let (kind, id, arn) = match &revocation.subject {
        Subject::Key(id) => {
            let owner = state.access_key(id).map_or("", |key| key.user.as_str());
            (target_kind::ACCESS_KEY, id.clone(), user_arn(state, owner))
        }
        Subject::User(name) | Subject::Password(name) | Subject::Factor { user: name, .. } => {
            (target_kind::PRINCIPAL, state.user_id(name)?.to_owned(), user_arn(state, name))
        }
        Subject::Role(name) => {
            let role = &state.role(name)?.value;
            let arn = state.arn(EntityKind::Role, &role.path, &role.name);
            (target_kind::PRINCIPAL, role.id.clone(), arn)
        }
        Subject::Instance(id) => {
            let instance = &state.resource(ResourceKind::Instance, id)?.value;
            let arn = ResourceKind::Instance.arn(state, &instance.path, &instance.name);
            (target_kind::PRINCIPAL, instance.name.clone(), arn)
        }
        Subject::Root => (target_kind::ROOT_IN_LINEAGE, String::new(), state.root_arn()),
        Subject::Account => (target_kind::ACCOUNT, String::new(), state.root_arn()),
        Subject::Tenant => {
            let sponsor = format!("{:012}", revocation.account);
            let arn = format!("arn:{}:iam::{sponsor}:root", state.partition());
            (target_kind::TENANT, sponsor, arn)
        }
    };
    Some(Target { kind, id, arn })
}

/// Adds the block that keeps a revocation in effect, and returns its description.
pub(super) fn add(
    blocks: &mut Blocks,
    snapshot: &Snapshot,
    (revocation, entry): &(Revocation, &Entry),
    now: u64,
) -> Option<Block> {
    let Revocation { account, subject, cause } = revocation;
    let home = if *subject == Subject::Tenant { snapshot.operator() } else { *account };
    let state = snapshot.accounts.get(&home)?;
    let target = target(state, revocation)?;
    let mut block = Block {
        account: format!("{account:012}"),
        kind: subject.describe(),
        arn: target.arn.clone(),
        access_key_id: (target.kind == target_kind::ACCESS_KEY).then(|| target.id.clone()),
        change: cause.describe(),
        time: UnixMillis(entry.time).to_string(),
        quarantine_id: None,
        expires: None,
    };
    if let Subject::Password(user) = subject {
        blocks.lock_password(state, user);
        return Some(block);
    }
    if let Subject::Factor { user, name } = subject {
        blocks.block_factor(state, user, name);
        return Some(block);
    }
    // One record can revoke several subjects. A repeated restore must choose the same IDs.
    let name = format!("{} {} {} {}", entry.id, block.account, target.kind, target.id);
    let id: String = payload_hash(name.as_bytes()).chars().take(ID_DIGITS).collect();
    let (until, issued) = match cause {
        Cause::Quarantined { until, .. } if *until != NO_EXPIRY => (*until, entry.time + 999),
        _ => (NO_EXPIRY, now),
    };
    let quarantine = Quarantine {
        until,
        id: id.clone(),
        account: home,
        target: Some(target),
        reason: format!("{} at {}, after the restored backup", block.change, block.time),
        issuer: "tidegate restore".to_owned(),
        // Lifting it takes the rank of the caller who revoked the subject.
        issuer_principal: entry.caller.clone(),
        issued,
        ..Quarantine::default()
    };
    block.quarantine_id = Some(id);
    block.expires = quarantine.expiry().map(|time| UnixMillis(time).to_string());
    blocks.quarantine(quarantine);
    Some(block)
}

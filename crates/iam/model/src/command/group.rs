//! Applies commands: reauthorizes and validates them, converts them to records, and merges the
//! records.

mod authentication;
mod batch;
mod controls;
mod credentials;
mod entities;
mod erase;
mod federation;
mod fingerprint;
mod inactivity;
mod mfa;
mod migration;
mod node_local;
mod policies;
mod resources;
mod reviews;
mod service_definitions;
mod service_linked;
mod session;
mod sign_in;
mod sinks;
mod tags;
pub(crate) mod time_reset;
mod trusted;
mod user_credentials;
mod user_status;

pub(crate) use batch::{check_batch, merge};
pub use resources::no_such_resource;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tidegate_base::AccountId;
use tidegate_policy::Context;
use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

use crate::{
    AccountState, CallerRef, Command, ENTITY_BYTES_MAX, Envelope, GroupState, Key, LocalPlacement,
    Outcome, REQUEST_ID_BYTES_MAX, Reply, RequiredPermission, ResolvedCaller,
    command::{VersionedReply, caller_kind},
    node_local::QuarantineSubject,
    permissions::{reauthorize, required_permissions},
    record,
    rejection::{Rejection, RejectionKind},
    state::{AccountState as Account, ApplyOutput},
    validate::check_reserved_tags,
    version::{TEST_VERSION, TEST_VERSION_PREFIX},
};

/// The key writes and deletions that a command produces.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) writes: Vec<(Key, Option<Bytes>)>,
}

impl Changes {
    pub(crate) fn put(&mut self, key: Key, value: &impl Message) {
        self.writes.push((key, Some(value.encode_to_vec().into())));
    }

    pub(crate) fn delete(&mut self, key: Key) {
        self.writes.push((key, None));
    }
}

/// The context for applying one command: the account at the command's log index, and the entry's
/// time.
pub(crate) struct ApplyContext<'a> {
    pub(crate) account: &'a Account,
    pub(crate) account_id: u64,
    pub(crate) time: u64,
    /// The caller of the command.
    pub(crate) caller: Option<&'a CallerRef>,
    /// The principal recorded as the creator of new entities.
    pub(crate) author: String,
    /// The provenance of new entities: principals and access keys.
    pub(crate) creators: Vec<String>,
    /// True if the cluster itself proposed the command. Its trust policies can name principals that
    /// are created later.
    pub(crate) is_seeding: bool,
    pub(crate) changes: Changes,
}

pub(crate) type ApplyResult = Result<Reply, Rejection>;

/// Converts an entry's writes to records. `placement` is that of the account they belong to.
pub(crate) fn records(
    origin: Origin,
    index: u64,
    placement: &LocalPlacement,
    writes: Vec<(Key, Option<Bytes>)>,
) -> Vec<Record> {
    let stamp = Stamp { epoch: placement.epoch, revision: placement.base() + index };
    let dot = Dot { origin, sequence: index };
    let record =
        |(key, value): (Key, _)| Record { key: key.encode_at(placement.epoch), value, stamp, dot };
    writes.into_iter().map(record).collect()
}

/// Rejects records that are too large for the store. This runs before anything is merged, because
/// a committed entry that cannot be stored would permanently halt the Raft group on every voter.
pub(crate) fn check_sizes(records: &[Record], outcome: &Outcome) -> Result<(), Rejection> {
    let largest = records.iter().filter_map(|r| r.value.as_ref()).map(Bytes::len).max();
    if largest.unwrap_or(0).max(outcome.encoded_len()) > ENTITY_BYTES_MAX {
        return Err(Rejection::limit("EntityBytes", ENTITY_BYTES_MAX));
    }
    Ok(())
}

/// Rejects a request id that is too long for an idempotency record.
pub(crate) fn check_request_id(envelope: &Envelope) -> Result<(), Rejection> {
    if envelope.request_id.len() > REQUEST_ID_BYTES_MAX {
        return Err(Rejection::invalid(format!(
            "The request id is longer than {REQUEST_ID_BYTES_MAX} bytes."
        )));
    }
    Ok(())
}

pub(crate) fn origin(group: GroupId) -> Origin {
    Origin::Group { group, generation: 0 }
}

/// Returns the writes that raise a Raft group's apply version; none if it is already raised.
pub(crate) fn raise_version(
    envelope: &Envelope,
    to: u32,
    from: u32,
    group: GroupId,
) -> Result<Vec<(Key, Option<Bytes>)>, Rejection> {
    let is_system = envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
    if !is_system {
        let message = "Only the cluster itself may do this.";
        return Err(Rejection::new(RejectionKind::AccessDenied, message));
    }
    if to > from.saturating_add(1) {
        let message = format!("{group} is at apply version {from} and cannot skip to {to}.");
        return Err(Rejection::invalid(message));
    }
    let mut changes = Changes::default();
    if to > from {
        changes.put(Key::ApplyVersion(group.0), &record::ApplyVersion { version: to });
    }
    Ok(changes.writes)
}

/// Rejects a request whose etag does not match the current revision. An empty etag always matches.
pub(crate) fn check_etag(etag: &str, revision: u64) -> Result<(), Rejection> {
    if etag.is_empty() || etag == revision.to_string() {
        return Ok(());
    }
    let message =
        format!("The entity has changed: its etag is `{revision}`, the request has `{etag}`.");
    Err(Rejection::new(RejectionKind::ConcurrentModification, message))
}

fn account_not_found(account_number: u64) -> Rejection {
    Rejection::new(
        RejectionKind::AccountNotFound,
        format!("The account {account_number:012} is not in this Raft group."),
    )
}

/// Enforces the restrictions that no policy can override: commands that the caller's kind of
/// session cannot use, the root user's credentials, and other users' MFA codes and passwords.
///
/// The serving node calls this before it checks a secret, and `apply` calls it again at the
/// command's log index.
pub fn check_command(
    account: &AccountState,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
    command: &Command,
) -> Result<(), Rejection> {
    session::check_command(caller, command)?;
    session::check_root_credentials_access(command, resolved)?;
    match command {
        Command::UseMfaCode(c) => mfa::check_device_owner(account, c, caller, resolved),
        Command::ChangePassword(c) => mfa::check_own_password(c, resolved),
        Command::ChangeSignIn(c) => sign_in::check_caller_is_root(c, caller),
        _ => Ok(()),
    }
}

/// Authorizes the command against the state at this log index.
fn check_caller(
    account: &AccountState,
    envelope: &Envelope,
    command: &Command,
    time: u64,
) -> Result<(), Rejection> {
    let Some(caller) = &envelope.caller else {
        return Err(Rejection::new(RejectionKind::AccessDenied, "The request has no caller."));
    };
    let is_sign_in_endpoint =
        caller.kind == caller_kind::SIGN_IN_ENDPOINT && matches!(command, Command::SignIn(_));
    if caller.kind == caller_kind::SYSTEM || is_sign_in_endpoint {
        return Ok(());
    }
    // For an operator in another account, no Raft group has both accounts, so the proposing leader
    // has already authorized the command.
    if caller.account != envelope.account
        && !matches!(command, Command::LiftQuarantine(c) if c.by_operator)
        && !matches!(command, Command::SetQuota(_))
    {
        let message = format!(
            "The caller's account {:012} is not the account {:012}.",
            caller.account, envelope.account
        );
        return Err(Rejection::new(RejectionKind::AccessDenied, message));
    }
    if caller.account != envelope.account {
        return Ok(());
    }
    let resolved = account.resolve(caller, time)?;
    node_local::check_not_quarantined_or_revoked(account, caller, &resolved, time)?;
    account
        .check_caller_user(caller, &resolved.principal.entity_id, time)
        .map_err(|d| Rejection::new(RejectionKind::InvalidClientTokenId, d.to_string()))?;
    if let Command::LiftQuarantine(lift) = command {
        node_local::check_lift(lift, caller, &resolved)?;
    }
    check_command(account, caller, &resolved, command)?;
    sign_in::check_recent_sign_in(account, caller, command, time)?;
    sign_in::check_keeps_required_mfa(account, caller, &resolved, command, time)?;
    if matches!(command, Command::UseMfaCode(_)) || sign_in::ends_own_sessions(command) {
        return Ok(());
    }
    // Each required permission layers its own keys on top, so share the context instead of copying
    // it.
    let request_context = if resolved.uses_request_context() {
        Context::default().with_fallback(Arc::new(envelope.context()?))
    } else {
        Context::default()
    };
    check_permissions(&required_permissions(command, account), &resolved, &request_context)?;
    check_reserved_tags(command)
}

fn check_permissions(
    required: &[RequiredPermission],
    resolved: &ResolvedCaller,
    request_context: &Context,
) -> Result<(), Rejection> {
    if required.is_empty() {
        let message = "Only the cluster itself may do this.";
        return Err(Rejection::new(RejectionKind::AccessDenied, message));
    }
    reauthorize(required, resolved, request_context)
}

impl GroupState {
    /// Applies a command at a log index, using the entry's time. A rejected command changes
    /// nothing.
    pub fn apply(&mut self, index: u64, time: u64, envelope: &Envelope) -> ApplyOutput {
        if let Some(Command::Migrate(relocate)) = &envelope.command {
            return self.apply_migration(index, envelope, relocate);
        }
        // Check this before the idempotency records, because the account's current Raft group has
        // them too.
        if let Some(rejection) = self.migration_rejection(envelope.account) {
            let outcome = Outcome::new(Err(rejection));
            return ApplyOutput { records: Vec::new(), local: Vec::new(), outcome };
        }
        if let Some(outcome) = self.requests.lookup(envelope) {
            return ApplyOutput { records: Vec::new(), local: Vec::new(), outcome };
        }
        let result = self.execute(index, time, envelope).and_then(|(records, reply)| {
            let revision = records.first().map_or(index, |r| r.stamp.revision);
            let outcome = Outcome::new(Ok(VersionedReply { reply: Some(reply), revision }));
            check_sizes(&records, &outcome)?;
            self.apply_records(&records).map_err(|error| Rejection::invalid(error.to_string()))?;
            Ok((records, outcome))
        });
        let (records, outcome) =
            result.unwrap_or_else(|rejection| (Vec::new(), Outcome::new(Err(rejection))));
        // Rejections are not recorded for idempotency, because a retry may succeed.
        let local = if records.is_empty() {
            Vec::new()
        } else {
            self.requests.record(envelope, time, &outcome)
        };
        ApplyOutput { records, local, outcome }
    }

    fn execute(
        &self,
        index: u64,
        time: u64,
        envelope: &Envelope,
    ) -> Result<(Vec<Record>, Reply), Rejection> {
        check_request_id(envelope)?;
        let command = envelope
            .command
            .as_ref()
            .ok_or_else(|| Rejection::invalid("The request contains no command."))?;
        if let Command::RaiseVersion(raise) = command {
            let writes = raise_version(envelope, raise.version, self.version(), self.group)?;
            let placement = LocalPlacement::default();
            return Ok((records(origin(self.group), index, &placement, writes), Reply::Done(true)));
        }
        if let Command::ResetTime(reset) = command {
            return Ok(self.reset_time(index, time, *reset));
        }
        if let Command::Batch(batch) = command {
            return self.run_batch(index, time, envelope, batch);
        }
        let account_number = envelope.account;
        let id =
            AccountId::from_u64(account_number).map_err(|e| Rejection::invalid(e.to_string()))?;
        if let Command::InitAccount(c) = command {
            let is_system = envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
            if !is_system {
                return Err(Rejection::new(
                    RejectionKind::AccessDenied,
                    "Only the cluster itself may do this.",
                ));
            }
            return Ok(self.init_account(index, time, account_number, c));
        }
        // An account that is being erased no longer counts as existing but still has records.
        let is_erase = matches!(command, Command::EraseAccount(_));
        let found = if is_erase { self.accounts.get(&account_number) } else { self.account(id) };
        let account = found.ok_or_else(|| account_not_found(account_number))?;
        let caller = envelope.caller.as_ref();
        if caller.is_some_and(|c| c.account == account_number && account.is_from_deleted_account(c))
        {
            let message = "The session is older than the account.";
            return Err(Rejection::new(RejectionKind::InvalidClientTokenId, message));
        }
        check_caller(account, envelope, command, time)?;
        let mut context = ApplyContext {
            account,
            account_id: account_number,
            time,
            caller,
            author: self.author(envelope),
            creators: Self::creators(account, envelope, time),
            is_seeding: envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM),
            changes: Changes::default(),
        };
        let access_key = envelope.caller.as_ref().map_or("", |c| &c.access_key);
        context.check_service_password(command)?;
        context.prepare_sign_in(command);
        let reply = context.run(command, access_key)?;
        context.apply_sign_in_effects(command, access_key);
        let placement = context.account.placement();
        Ok((records(origin(self.group), index, placement, context.changes.writes), reply))
    }

    /// Returns the creator to record for a new user.
    fn author(&self, envelope: &Envelope) -> String {
        let author = match &envelope.caller {
            None => String::new(),
            Some(caller) if caller.id.is_empty() => format!("{:012}", caller.account),
            Some(caller) if caller.session.is_empty() => caller.id.clone(),
            Some(caller) => format!("{}:{}", caller.id, caller.session),
        };
        if self.version() >= TEST_VERSION {
            format!("{TEST_VERSION_PREFIX}{author}")
        } else {
            author
        }
    }

    /// Returns the principals and access keys to record as the provenance of new credentials.
    fn creators(account: &AccountState, envelope: &Envelope, time: u64) -> Vec<String> {
        let caller = envelope.caller.as_ref();
        let resolved = caller.and_then(|c| Some((c, account.resolve(c, time).ok()?)));
        let mut creators = resolved.map_or_else(Vec::new, |(c, resolved)| {
            QuarantineSubject::from_caller(c, &resolved).child_lineage()
        });
        if let Some(
            Command::CreateAccessKey(_)
            | Command::ChangeResource(_)
            | Command::ChangePassword(_)
            | Command::ChangeSignIn(_),
        ) = &envelope.command
        {
            creators.extend(account.inherited_creators(&creators));
        }
        creators
    }

    fn init_account(
        &self,
        index: u64,
        time: u64,
        account_number: u64,
        c: &crate::command::InitAccount,
    ) -> (Vec<Record>, Reply) {
        let existing = self.accounts.get(&account_number).and_then(|a| a.account.clone());
        if let Some(existing) = existing {
            // A retry of the saga's second step.
            return (Vec::new(), Reply::Account(existing));
        }
        let account = record::Account {
            id: account_number,
            name: c.name.clone(),
            email: c.email.clone(),
            created: time,
            partition: c.partition.clone(),
            aliases_up_to: 0,
            quotas: Vec::new(),
            time_resets: Vec::new(),
        };
        let mut changes = Changes::default();
        changes.put(Key::Account(account_number), &account);
        if let Some(minimum) = c.control_minimum.clone() {
            let empty = crate::compliance::ControlSettings::default();
            let settings: crate::resource::Resource =
                empty.changed(empty.own, minimum, time, String::new()).into();
            let kind = crate::ResourceKind::ControlSettings;
            changes.put(Key::Resource(account_number, kind, settings.name.clone()), &settings);
        }
        if let Some(key) = &c.root_key {
            let key = record::AccessKey {
                user: String::new(),
                active: true,
                created: time,
                ..key.clone()
            };
            changes.put(Key::AccessKey(account_number, key.id.clone()), &key);
        }
        let placement = LocalPlacement::default();
        (records(origin(self.group), index, &placement, changes.writes), Reply::Account(account))
    }
}

impl ApplyContext<'_> {
    fn run(&mut self, command: &Command, access_key: &str) -> ApplyResult {
        match command {
            Command::CreateUser(c) => self.create_user(c),
            Command::UpdateUser(c) => self.update_user(c),
            Command::ChangeUserStatus(c) => self.change_user_status(c),
            Command::Delete(c) => self.delete(c),
            Command::CreateGroup(c) => self.create_group(c),
            Command::Membership(c) => self.membership(c),
            Command::CreateRole(c) => self.create_role(c),
            Command::UpdateRole(c) => self.update_role(c),
            Command::PutBoundary(c) => self.put_boundary(c),
            Command::CreatePolicy(c) => self.create_policy(c),
            Command::CreatePolicyVersion(c) => self.create_policy_version(c),
            Command::PolicyVersion(c) => self.policy_version(c),
            Command::Attach(c) => self.attach(c),
            Command::PutInline(c) => self.put_inline(c),
            Command::CreateAccessKey(c) => self.create_access_key(c),
            Command::UpdateAccessKey(c) => self.update_access_key(c),
            Command::ChangeResource(c) => self.change_resource(c),
            Command::ChangeTags(c) => self.change_tags(c),
            Command::UpdateGroup(c) => self.update_group(c),
            Command::CreateServiceLinkedRole(c) => self.create_service_linked_role(c),
            Command::DeleteServiceLinkedRole(c) => self.delete_service_linked_role(c),
            Command::ChangeReview(c) => self.change_review(c),
            Command::ChangeOutbound(c) => self.change_outbound(c),
            Command::EnableMfaDevice(c) => self.enable_mfa_device(c),
            Command::ResyncMfaDevice(c) => self.resync_mfa_device(c),
            Command::DeactivateMfaDevice(c) => self.deactivate_mfa_device(c),
            Command::UseMfaCode(c) => self.use_mfa_code(c),
            Command::ChangePassword(c) => self.change_password(c),
            Command::ImportLocalRecords(c) => Ok(self.import_local_records(c)),
            Command::ExpireIdentity(c) => self.expire_identity(c),
            Command::LiftQuarantine(c) => self.lift_quarantine(c, access_key),
            Command::EraseAccount(c) => Ok(self.erase_account(c)),
            Command::Reseal(c) => self.reseal(c),
            Command::SetQuota(c) => self.set_quota(c),
            Command::ChangeControls(c) => self.change_controls(c),
            Command::SignIn(c) => self.sign_in(c),
            Command::ChangeSignIn(c) => self.change_sign_in(c, access_key),
            Command::InitAccount(_)
            | Command::CreateCluster(_)
            | Command::RegisterNode(_)
            | Command::RemoveNode(_)
            | Command::ReserveAccount(_)
            | Command::ActivateAccount(_)
            | Command::ChangeVoters(_)
            | Command::AddSigningKey(_)
            | Command::SetIssuing(_)
            | Command::VotersChanged(_)
            | Command::Migrate(_)
            | Command::ChangeMembership(_)
            | Command::RecoverGroups(_)
            | Command::RaiseVersion(_)
            | Command::AnnounceNode(_)
            | Command::ReserveAlias(_)
            | Command::ReleaseAlias(_)
            | Command::ChangeFeatures(_)
            | Command::SetControlMinimum(_)
            | Command::RecordBackup(_)
            | Command::ResumeSinks(_)
            | Command::ChangeRegistration(_)
            | Command::ReserveAccessKey(_)
            | Command::CloseAccount(_)
            | Command::ForgetAccount(_)
            | Command::Batch(_)
            | Command::ResetTime(_)
            | Command::SetClock(_) => {
                Err(Rejection::invalid("This command belongs to the directory."))
            }
        }
    }
}

#[cfg(test)]
mod tests;

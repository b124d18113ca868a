//! Puts a request's event into the Raft log entry of its change.

use bytes::Bytes;
use prost::Message as _;
use tidegate_audit::{Event, OutboxEvent};
use tidegate_audit_log::{
    Reservation,
    administrator::{flag_command, flag_external_access},
    organization::flag_organization_change,
};
use tidegate_consensus::ENTRY_MAX;
use tidegate_model::{Command, Envelope};
use tidegate_service::ServiceError;

use super::{Attribution, AuditRecord, too_large};
use crate::operation::Kind;

/// Upper bound on the key and length prefix of [`Envelope::audit`].
const AUDIT_PREFIX_BYTES: usize = 8;

impl AuditRecord {
    /// Encodes a Raft log entry that contains both the command and the event, so that they commit
    /// together.
    ///
    /// # Errors
    /// `DiskFull` if this node cannot write audit records; `LimitExceeded` if the entry has no room
    /// for the whole event.
    pub(crate) fn log_entry(&self, envelope: &Envelope) -> Result<Bytes, ServiceError> {
        if !carries_event(envelope) || self.with_draft(|draft| draft.is_lookup) == Some(true) {
            return Ok(envelope.to_bytes());
        }
        let available_bytes = match envelope.command {
            // The entry of a change set can exceed a row.
            Some(Command::ChangeSet(_)) => ENTRY_MAX,
            _ => ENTRY_MAX.saturating_sub(envelope.encoded_len() + AUDIT_PREFIX_BYTES),
        };
        Ok(match self.entry_event(envelope, available_bytes)? {
            Some(audit) => envelope.to_bytes_with_audit(audit),
            None => envelope.to_bytes(),
        })
    }

    /// Completes and encodes the event that commits with `envelope`, if there is one.
    pub(super) fn entry_event(
        &self,
        envelope: &Envelope,
        bytes_max: usize,
    ) -> Result<Option<Bytes>, ServiceError> {
        self.check_size()?;
        let log = &self.api.audit_log;
        self.check_room()?;
        let audit = self.with_draft(|draft| {
            // Other session operations only consume an MFA code, and are recorded when they finish.
            let is_sign_in = matches!(envelope.command, Some(Command::SignIn(_)));
            if self.operation().kind != Kind::Write && !is_sign_in {
                return None;
            }
            if !matches!(draft.attribution, Attribution::Caller(_)) {
                draft.event.abridge();
            }
            match draft.attribution {
                Attribution::Caller(_) => self.describe(draft, true),
                // Voters record every event in an entry, so it must fit the budget now.
                Attribution::Unauthenticated
                    if draft.is_in_log_entry || log.reserve_unauthenticated(&draft.event) => {}
                Attribution::Unauthenticated | Attribution::Unknown => return None,
            }
            self.flag_command(&mut draft.event, envelope);
            if draft.reservation.is_some() {
                // The event has grown by its checks and resources.
                draft.reservation = Some(Reservation::new(log, &draft.event));
            }
            let audit = OutboxEvent::to_entry(&draft.event, self.api.cluster.me.0, bytes_max);
            draft.is_in_log_entry |= audit.is_some();
            Some(audit.ok_or_else(too_large))
        });
        audit.flatten().transpose()
    }

    /// Adds the alarm facts that depend on the command.
    fn flag_command(&self, event: &mut Event, envelope: &Envelope) {
        let view = self.head.load_view(&self.api.cluster);
        flag_external_access(event, &view, envelope);
        flag_organization_change(event, &view.directory, envelope);
        let id = tidegate_base::AccountId::from_u64(envelope.account).ok();
        let account = id.and_then(|id| view.account(id).ok());
        if let Some((account, command)) = account.zip(envelope.command.as_ref()) {
            flag_command(event, account, command);
        }
    }

    /// Notes that `envelope` was applied. The record then stays complete even if the request fails.
    pub(crate) fn note_applied(&self, envelope: &Envelope) {
        if self.operation().kind == Kind::Write && carries_event(envelope) {
            self.with_draft(|draft| draft.has_taken_effect = draft.is_in_log_entry);
        }
    }
}

/// Returns false for a recovery, which must always go through, and for the reservations that only
/// accompany the actual change. A change set without steps changes nothing: it only looks for an
/// earlier attempt, and needs no permission.
fn carries_event(envelope: &Envelope) -> bool {
    if let Some(Command::ChangeSet(set)) = &envelope.command {
        return !set.steps.is_empty();
    }
    !matches!(
        envelope.command,
        Some(
            Command::RecoverGroups(_)
                | Command::ReserveAlias(_)
                | Command::ReleaseAlias(_)
                | Command::ReserveAccessKey(_)
        )
    )
}

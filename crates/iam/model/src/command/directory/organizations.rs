//! Commands that create, change and delete organizations (ADR 40).
//!
//! The serving node checks the caller's IAM permissions. Applying a command checks which account
//! the caller is in, because the organization may have changed since. The cluster's own commands
//! import an organization that AWS has accepted, so they are exempt from the quotas.

mod members;
pub(crate) mod messages;
mod policies;
mod services;
mod units;

use tidegate_base::AccountId;
use tidegate_policy::TagKeyCase;

use self::messages::{ChangeOrganization, NewOrganization, OrganizationChange, TagUpdate};
use super::{ApplyToDirectory, DirectoryContext};
use crate::{
    Key, OrganizationState, Rejection, RejectionKind, Reply,
    command::{
        account::{ApplyResult, tags::updated_tags},
        content::Content,
    },
    record::{
        Tag,
        organization::{
            BYTES_PER_MEMBER, ControlPolicyType, ORGANIZATION_BYTES_MAX, Organization,
            OrganizationTags, error::OrganizationError as Error,
        },
    },
    state::{authors::merge, directory::organizations::tree::counted_size},
};

/// Maximum length of the name of a unit, a policy or a service principal, in characters.
const NAME_MAX: usize = 128;

/// The context for changing one organization on behalf of its management account.
struct Editor<'a, 'b> {
    cx: &'b mut DirectoryContext<'a>,
    organization: &'a OrganizationState,
    /// The management account, which is part of the organization's keys.
    manager: u64,
    /// The organization's record, if this change has written it.
    written: Option<Organization>,
}

impl ApplyToDirectory for ChangeOrganization {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        use OrganizationChange as Change;
        let change = self.change.as_ref().ok_or(Error::InvalidInput)?;
        if let Change::Create(new) = change {
            return cx.create_organization(self.account, new);
        }
        let mut editor = Editor::new(cx, self.account)?;
        let reply = match change {
            Change::Create(_) => Err(Error::AlreadyInOrganization.into()),
            Change::Delete(_) => editor.cx.delete_organization(editor.organization),
            Change::CreateUnit(new) => editor.create_unit(new),
            Change::UpdateUnit(update) => editor.update_unit(update),
            Change::DeleteUnit(id) => editor.delete_unit(id),
            Change::MoveAccount(request) => editor.move_account(request),
            Change::RemoveAccount(account) => editor.remove_account(*account),
            Change::CloseAccount(account) | Change::SuspendAccount(account) => {
                editor.close_account(*account)
            }
            Change::CreatePolicy(new) => editor.create_policy(new, &self.authors),
            Change::UpdatePolicy(update) => editor.update_policy(update, &self.authors),
            Change::DeletePolicy(id) => editor.delete_policy(id),
            Change::AttachPolicy(request) => editor.attach(request, &self.authors),
            Change::DetachPolicy(request) => editor.detach(request, &self.authors),
            Change::EnablePolicyType(request) => editor.set_policy_type(request, true),
            Change::DisablePolicyType(request) => editor.set_policy_type(request, false),
            Change::EnableServiceAccess(service) => editor.enable_service(service),
            Change::DisableServiceAccess(service) => editor.disable_service(service),
            Change::RegisterAdministrator(delegation) => editor.register(delegation),
            Change::DeregisterAdministrator(delegation) => editor.deregister(delegation),
            Change::Tags(update) => editor.update_tags(update),
        }?;
        // These can lengthen a record slightly, but are needed to delete units and policies.
        if !matches!(change, Change::MoveAccount(_) | Change::DetachPolicy(_)) {
            editor.check_size()?;
        }
        if change.is_traced_in_root() {
            editor.add_root_authors(&self.authors);
        }
        Ok(reply)
    }

    fn clear_generated(&mut self) {
        self.authors.clear();
        match &mut self.change {
            Some(OrganizationChange::Create(new)) => *new = NewOrganization::default(),
            Some(OrganizationChange::CreateUnit(new)) => new.id.clear(),
            Some(OrganizationChange::CreatePolicy(new)) => new.id.clear(),
            _ => {}
        }
    }
}

impl OrganizationChange {
    /// Returns `true` if the change affects access, but leaves no policy to record its author in.
    fn is_traced_in_root(&self) -> bool {
        match self {
            Self::AttachPolicy(request) | Self::DetachPolicy(request) => {
                request.policy == ControlPolicyType::ServiceControl.full_access_id()
            }
            Self::MoveAccount(_)
            | Self::RemoveAccount(_)
            | Self::CloseAccount(_)
            | Self::SuspendAccount(_)
            | Self::DeletePolicy(_)
            | Self::DisablePolicyType(_)
            | Self::EnableServiceAccess(_)
            | Self::RegisterAdministrator(_) => true,
            _ => false,
        }
    }
}

impl DirectoryContext<'_> {
    /// Checks that the caller is in `account`, or is the cluster itself.
    fn check_caller_is_in(&self, account: u64) -> Result<(), Rejection> {
        let is_in_account = self.envelope.caller.as_ref().is_some_and(|c| c.account == account);
        if is_in_account || self.envelope.is_from_cluster() {
            return Ok(());
        }
        Err(Error::AccessDenied.into())
    }

    fn create_organization(&mut self, account: u64, new: &NewOrganization) -> ApplyResult {
        self.check_caller_is_in(account)?;
        let placement = self.require_standalone(account)?;
        check_new_id("o-", &new.id, self.directory.organization(&new.id).is_some())?;
        check_new_id("r-", &new.root_id, false)?;
        let organization = Organization {
            id: new.id.clone(),
            root_id: new.root_id.clone(),
            management_account: account,
            partition: placement.partition_name().to_owned(),
            ..Organization::default()
        };
        self.changes.put(Key::Organization(account), &organization);
        self.put_member(&self.new_member(&organization, account));
        Ok(Reply::Organization(organization))
    }

    /// Deletes all of an organization's records. Its size limit bounds their number.
    pub(super) fn delete_organization(&mut self, organization: &OrganizationState) -> ApplyResult {
        if organization.members().filter(|member| !self.is_suspended(member)).count() > 1 {
            return Err(Error::OrganizationNotEmpty.into());
        }
        for key in organization.sizes.keys() {
            self.changes.delete(key.clone());
        }
        Ok(Reply::Done(true))
    }

    fn delete_tags(&mut self, organization: &OrganizationState, id: &str) {
        if !organization.tags(id).is_empty() {
            let manager = organization.management_account().as_u64();
            self.changes.delete(Key::OrganizationTags(manager, id.to_owned()));
        }
    }
}

impl<'a, 'b> Editor<'a, 'b> {
    /// Checks that the caller is in the account `manager`, and that it manages an organization.
    fn new(cx: &'b mut DirectoryContext<'a>, manager: u64) -> Result<Self, Rejection> {
        cx.check_caller_is_in(manager)?;
        let organization = cx.directory.require_organization_of(account_id(manager)?)?;
        if organization.management_account().as_u64() != manager {
            return Err(Error::AccessDenied.into());
        }
        Ok(Self { cx, organization, manager, written: None })
    }

    fn put_organization(&mut self, organization: &Organization) {
        let key = Key::Organization(self.manager);
        self.cx.changes.writes.retain(|(earlier, _)| *earlier != key);
        self.cx.changes.put(key, organization);
        self.written = Some(organization.clone());
    }

    fn add_root_authors(&mut self, authors: &[String]) {
        let mut record = self.written.take().unwrap_or_else(|| self.organization.record().clone());
        if !authors.iter().all(|author| record.authors.contains(author)) {
            record.authors = merge(authors.to_vec(), &record.authors);
            self.put_organization(&record);
        }
    }

    /// Fails with a `ConstraintViolation` for `reason` if `count` exceeds `max`.
    fn check_quota(
        &self,
        reason: &str,
        unit: &str,
        count: usize,
        max: usize,
    ) -> Result<(), Rejection> {
        if count <= max || self.cx.envelope.is_from_cluster() {
            return Ok(());
        }
        let message = format!("You have exceeded the limit of {max} {unit}.");
        Err(Error::ConstraintViolation.because(reason, message))
    }

    /// Rejects the changes so far if they make the organization grow beyond its size limit.
    fn check_size(&self) -> Result<(), Rejection> {
        let (organization, writes) = (self.organization, &self.cx.changes.writes);
        let added: usize = writes.iter().map(|(_, value)| counted_size(value.as_ref())).sum();
        let removed: usize = writes.iter().filter_map(|(key, _)| organization.sizes.get(key)).sum();
        if added <= removed {
            return Ok(());
        }
        let max = ORGANIZATION_BYTES_MAX + BYTES_PER_MEMBER * organization.members.len();
        let unit = "bytes for the organization's policies, units and tags";
        let bytes = organization.bytes + added - removed;
        self.check_quota("POLICY_CONTENT_LIMIT_EXCEEDED", unit, bytes, max)
    }

    fn update_tags(&mut self, update: &TagUpdate) -> ApplyResult {
        let id = &update.resource;
        if self.organization.policy(id).is_some() {
            self.require_own_policy(id)?;
        } else {
            self.organization.require_target(id)?;
        }
        self.put_tags(id, checked_tags(self.organization.tags(id), &update.set, &update.remove)?);
        Ok(Reply::Done(true))
    }

    fn put_tags(&mut self, id: &str, tags: Vec<Tag>) {
        if tags.is_empty() {
            self.cx.delete_tags(self.organization, id);
        } else {
            let key = Key::OrganizationTags(self.manager, id.to_owned());
            self.cx.changes.put(key, &OrganizationTags { tags });
        }
    }
}

/// Returns the tags after a change. IAM's rules apply, with the errors of Organizations.
fn checked_tags(old: &[Tag], set: &[Tag], remove: &[String]) -> Result<Vec<Tag>, Rejection> {
    let invalid = |reason| move |rejection| Error::InvalidInput.wrap(reason, rejection);
    let content = Content { tags: set, removed_tags: remove, ..Content::default() };
    content.check_reserved_tags().map_err(invalid("INVALID_SYSTEM_TAGS_PARAMETER"))?;
    content.check_control_characters().map_err(invalid("INVALID_PATTERN"))?;
    updated_tags(old, set, remove, TagKeyCase::Distinct).map_err(|rejection| {
        if rejection.kind() == RejectionKind::LimitExceeded {
            return Error::ConstraintViolation.wrap("MAX_TAG_LIMIT_EXCEEDED", rejection);
        }
        let is_repeated = |tag: &Tag| set.iter().filter(|other| other.key == tag.key).count() > 1;
        let has_duplicate = set.iter().any(is_repeated);
        invalid(if has_duplicate { "DUPLICATE_TAG_KEY" } else { "INVALID_PATTERN" })(rejection)
    })
}

/// Checks that a name or description has `min` to `max` characters, and no control characters.
fn check_text(parameter: &str, text: &str, min: usize, max: usize) -> Result<(), Rejection> {
    let length = text.chars().count();
    let reason = if length < min {
        "MIN_LENGTH_EXCEEDED"
    } else if length > max {
        "MAX_LENGTH_EXCEEDED"
    } else if (Content { description: text, ..Content::default() })
        .check_control_characters()
        .is_err()
    {
        "INVALID_PATTERN"
    } else {
        return Ok(());
    };
    let message =
        format!("The {parameter} must have {min} to {max} characters, and no control characters.");
    Err(Error::InvalidInput.because(reason, message))
}

/// Checks a generated or imported ID, which becomes part of keys, paths and ARNs.
fn check_new_id(prefix: &str, id: &str, is_in_use: bool) -> Result<(), Rejection> {
    let rest = id.strip_prefix(prefix).unwrap_or_default();
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"-_".contains(&b);
    if !(1..=NAME_MAX).contains(&rest.len()) || !rest.bytes().all(is_allowed) {
        let message = format!("The ID must be `{prefix}` followed by letters and digits.");
        return Err(Error::InvalidInput.because("INVALID_PATTERN", message));
    }
    if is_in_use {
        let message = format!("The ID {id} is already in use. Try again.");
        return Err(Error::ConcurrentModification.because("", message));
    }
    Ok(())
}

fn account_id(account: u64) -> Result<AccountId, Rejection> {
    AccountId::from_u64(account).map_err(|_| Error::AccountNotFound.into())
}

#[cfg(test)]
mod tests;

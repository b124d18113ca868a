//! How accounts join and leave an organization, and the operator's commands.

use tidegate_replica::GroupId;

use super::{
    ApplyToDirectory, DirectoryContext, Editor, Error, account_id, check_new_id, check_text,
    checked_tags,
    messages::{CreatedAccount, NewMember, PlaceAccount, RemoveMember, SetAccountLimit},
};
use crate::{
    DirectoryState, Key, Rejection, Reply,
    command::{
        CloseAccount,
        account::ApplyResult,
        directory::accounts::{ACCOUNT_NAME_MAX, is_valid_email},
    },
    record::{
        AccountPlacement,
        organization::{
            ACCOUNT_CLOSURES_MAX, ACCOUNT_CREATIONS_MAX, ACCOUNT_LIMIT_MAX, AccountCreation,
            Member, Organization,
        },
        version::SAFE_DEFAULTS_VERSION,
    },
    state::directory::organizations::account_quota::AccountQuota,
};

/// The period in which [`ACCOUNT_CLOSURES_MAX`] applies.
const CLOSURE_PERIOD_MILLIS: u64 = 30 * 24 * 3_600_000;

impl<'a> DirectoryContext<'a> {
    /// Returns an account that can join or create an organization.
    pub(super) fn require_standalone(
        &self,
        account: u64,
    ) -> Result<&'a AccountPlacement, Rejection> {
        let placement = self.directory.require_account(account)?;
        if placement.closing {
            return Err(Error::AccountAlreadyClosed.into());
        }
        if self.directory.organizations.of(account).is_some() {
            return Err(Error::AlreadyInOrganization.into());
        }
        Ok(placement)
    }

    /// Returns the record of an account that joins under the root.
    pub(super) fn new_member(&self, organization: &Organization, account: u64) -> Member {
        Member {
            account,
            management_account: organization.management_account,
            parent: organization.root_id.clone(),
            joined: self.time,
            ..Member::default()
        }
    }

    /// Returns `true` for a closed member, which keeps no unit or organization from being deleted.
    pub(super) fn is_suspended(&self, member: &Member) -> bool {
        self.directory.accounts.get(&member.account).is_some_and(|found| found.is_suspended())
    }

    pub(super) fn put_member(&mut self, member: &Member) {
        self.changes.put(Key::OrganizationMember(member.account), member);
    }

    /// Removes an account from its organization, if it is in one.
    pub(crate) fn leave_organization(&mut self, account: u64) -> Result<(), Rejection> {
        let Some(organization) = self.directory.organizations.of(account) else { return Ok(()) };
        if organization.management_account().as_u64() == account {
            return Err(Error::MasterCannotLeaveOrganization.into());
        }
        self.changes.delete(Key::OrganizationMember(account));
        self.delete_tags(organization, &format!("{account:012}"));
        Ok(())
    }

    /// Checks that the caller is an operator or the cluster, and returns the operator's account.
    fn check_operator(&self) -> Result<u64, Rejection> {
        let operator = self.directory.bootstrapped()?.operator;
        self.check_caller_is_in(operator).map(|()| operator)
    }
}

impl NewMember {
    /// Reserves an account and makes it a member. As in AWS, an unusable email address or an
    /// exhausted limit is not an error, but a status that has failed.
    pub(crate) fn apply(
        &self,
        cx: &mut DirectoryContext<'_>,
        requested: &AccountPlacement,
    ) -> ApplyResult {
        let directory = cx.directory;
        let mut editor = Editor::new(cx, self.management_account)?;
        let organization = editor.organization;
        let is_in_use = organization.creations.contains_key(&self.creation_id);
        check_new_id("car-", &self.creation_id, is_in_use)?;
        check_text("account name", &requested.name, 1, ACCOUNT_NAME_MAX)?;
        let tags = checked_tags(&[], &self.tags, &[])?;
        let quota = directory.account_quota(organization.management_account());
        check_orphans(directory, quota)?;
        // The limit comes first, so that a tenant without an allowance cannot probe for addresses.
        let failure_reason = if quota.used >= quota.limit {
            "ACCOUNT_LIMIT_EXCEEDED"
        } else if !is_valid_email(&requested.email) || requested.email.contains(char::is_control) {
            "INVALID_EMAIL"
        } else if directory.email(&requested.email).is_some() {
            "EMAIL_ALREADY_EXISTS"
        } else {
            ""
        };
        let placement = if failure_reason.is_empty() {
            editor.put_tags(&format!("{:012}", requested.account), tags);
            editor.check_size()?;
            let member = editor.cx.new_member(organization.record(), requested.account);
            editor.cx.put_member(&Member { was_created: true, ..member });
            let manager = directory.require_account(editor.manager)?;
            let placement = AccountPlacement {
                partition: manager.partition.clone(),
                sponsor: Some(quota.sponsor),
                account_limit: None,
                ..requested.clone()
            };
            let home = directory.placement(GroupId(manager.group)).map(|p| p.region.as_str());
            Some(editor.cx.reserve_account(&placement, home)?)
        } else {
            None
        };
        let status = AccountCreation {
            id: self.creation_id.clone(),
            account_name: requested.name.clone(),
            account: placement.as_ref().map_or(0, |placement| placement.account),
            failure_reason: failure_reason.to_owned(),
            requested: editor.cx.time,
        };
        editor.put_creation(&status);
        Ok(Reply::CreatedAccount(CreatedAccount { status, placement }))
    }
}

/// Fails if closed accounts with orphaned buckets use up the rest of the limit. The caller cannot
/// list those accounts and a failed status has no message, so this is an error.
fn check_orphans(directory: &DirectoryState, quota: AccountQuota) -> Result<(), Rejection> {
    let AccountQuota { sponsor, limit, used } = quota;
    let closed = directory.accounts_with_orphans(sponsor);
    if used >= limit || closed < (limit - used) as usize {
        return Ok(());
    }
    let message = format!(
        "You have reached the limit on created accounts ({limit}), which includes closed accounts \
         that still have buckets ({closed}). Ask an operator to reassign or delete those buckets."
    );
    Err(Error::ConstraintViolation.because("ACCOUNT_NUMBER_LIMIT_EXCEEDED", message))
}

impl Editor<'_, '_> {
    /// Stores a status, in place of the oldest one if there are too many.
    fn put_creation(&mut self, status: &AccountCreation) {
        if self.organization.creations.len() >= ACCOUNT_CREATIONS_MAX
            && let Some(oldest) = self.organization.account_creations().min_by_key(|c| c.requested)
        {
            self.cx.changes.delete(Key::AccountCreation(self.manager, oldest.id.clone()));
        }
        self.cx.changes.put(Key::AccountCreation(self.manager, status.id.clone()), status);
    }

    pub(super) fn remove_account(&mut self, account: u64) -> ApplyResult {
        if !self.organization.require_member(account)?.delegations.is_empty() {
            let reason = "CANNOT_REMOVE_DELEGATED_ADMINISTRATOR_FROM_ORG";
            let message = "The account is a delegated administrator. Deregister it first.";
            return Err(Error::ConstraintViolation.because(reason, message));
        }
        self.cx.leave_organization(account)?;
        Ok(Reply::Done(true))
    }

    pub(super) fn close_account(&mut self, account: u64) -> ApplyResult {
        let directory = self.cx.directory;
        self.organization.require_member(account)?;
        if account == self.manager {
            let reason = "CANNOT_CLOSE_MANAGEMENT_ACCOUNT";
            let message = "You can't close the management account.";
            return Err(Error::ConstraintViolation.because(reason, message));
        }
        if directory.require_account(account)?.closing {
            return Err(Error::AccountAlreadyClosed.into());
        }
        // A closed account leaves a permanent record, so creating and closing must be bounded too.
        let quota = directory.account_quota(self.organization.management_account());
        let since = self.cx.time.saturating_sub(CLOSURE_PERIOD_MILLIS);
        let count = directory.sponsored.closed_since(quota.sponsor, self.manager, since) + 1;
        let max = quota.limit.max(ACCOUNT_CLOSURES_MAX) as usize;
        self.check_quota("CLOSE_ACCOUNT_QUOTA_EXCEEDED", "closed accounts in 30 days", count, max)?;
        // It fails only while the account is being created or migrated.
        let closed = if directory.version() >= SAFE_DEFAULTS_VERSION {
            self.cx.suspend_account(account)
        } else {
            CloseAccount { account }.apply(self.cx)
        };
        closed.map_err(|rejection| Error::ConcurrentModification.wrap("", rejection))
    }
}

impl ApplyToDirectory for PlaceAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        if cx.check_operator()? == self.account {
            let message = "The operator account cannot join another account's organization.";
            return Err(Rejection::invalid(message));
        }
        let organization = cx.directory.organization(&self.organization_id);
        let organization = organization
            .ok_or_else(|| Rejection::no_such("organization", &self.organization_id))?;
        if cx.require_standalone(self.account)?.partition_name() != organization.record().partition
        {
            return Err(Rejection::invalid("The account must be in the organization's partition."));
        }
        let mut member = cx.new_member(organization.record(), self.account);
        if !self.parent.is_empty() {
            member.parent = organization.require_parent(&self.parent)?.id();
        }
        cx.put_member(&member);
        Ok(Reply::Member(member))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for RemoveMember {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        cx.check_operator()?;
        let account = account_id(self.account)?;
        let organization = cx.directory.organization(&self.organization_id);
        let member = organization.and_then(|found| found.member(account)).ok_or_else(|| {
            let message = format!("The account {account} is not a member of that organization.");
            Error::AccountNotFound.because("", message)
        })?;
        cx.leave_organization(self.account)?;
        Ok(Reply::Member(member.clone()))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for SetAccountLimit {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        cx.check_operator()?;
        if self.limit > ACCOUNT_LIMIT_MAX {
            let message = format!("The limit can be at most {ACCOUNT_LIMIT_MAX} accounts.");
            return Err(Rejection::invalid(message));
        }
        let old = cx.directory.require_account(self.account)?;
        let placement = AccountPlacement { account_limit: Some(self.limit), ..old.clone() };
        cx.changes.put(Key::AccountPlacement(self.account), &placement);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

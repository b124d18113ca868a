//! The messages of the commands that change organizations.
//!
//! A target is the ID of the root, of a unit, or of an account (12 digits).

use prost::Oneof;

use crate::{
    Command,
    record::{
        AccountPlacement, Tag,
        organization::{AccountCreation, ControlPolicyType},
    },
};

/// The change that a [`ChangeOrganization`] makes. The reply is `Reply::Done` unless noted.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum OrganizationChange {
    /// Creates an organization with no policy type enabled. Returns `Reply::Organization`.
    #[prost(message, tag = "2")]
    Create(NewOrganization),
    /// Deletes an organization without other members, including its units and policies. The value
    /// is ignored.
    #[prost(bool, tag = "3")]
    Delete(bool),
    /// Creates a unit. Returns `Reply::OrganizationalUnit`.
    #[prost(message, tag = "4")]
    CreateUnit(NewUnit),
    /// Renames a unit. Returns `Reply::OrganizationalUnit`.
    #[prost(message, tag = "5")]
    UpdateUnit(UnitUpdate),
    /// Deletes the empty unit with this ID.
    #[prost(string, tag = "6")]
    DeleteUnit(String),
    /// Moves an account to another parent.
    #[prost(message, tag = "7")]
    MoveAccount(AccountMove),
    /// Removes a member. It still counts against the limit of the account that created it.
    #[prost(uint64, tag = "8")]
    RemoveAccount(u64),
    /// Like [`Self::SuspendAccount`], but deletes the member before apply version 3. Stored logs
    /// contain it.
    #[prost(uint64, tag = "9")]
    CloseAccount(u64),
    /// Creates a policy. Returns `Reply::ControlPolicy`, without the document.
    #[prost(message, tag = "10")]
    CreatePolicy(NewControlPolicy),
    /// Changes a policy. Returns `Reply::ControlPolicy`, without the document.
    #[prost(message, tag = "11")]
    UpdatePolicy(ControlPolicyUpdate),
    /// Deletes the unattached policy with this ID.
    #[prost(string, tag = "12")]
    DeletePolicy(String),
    /// Attaches a policy to a target.
    #[prost(message, tag = "13")]
    AttachPolicy(PolicyTarget),
    /// Detaches a policy from a target.
    #[prost(message, tag = "14")]
    DetachPolicy(PolicyTarget),
    /// Enables a type and attaches AWS's full access policy to every target. Returns
    /// `Reply::Organization`, without its services.
    #[prost(message, tag = "15")]
    EnablePolicyType(RootPolicyType),
    /// Disables a type and detaches its policies. Returns the same as enabling it.
    #[prost(message, tag = "16")]
    DisablePolicyType(RootPolicyType),
    /// Gives this service principal access to the organization.
    #[prost(string, tag = "17")]
    EnableServiceAccess(String),
    /// Removes the access of a service principal that has no delegated administrator.
    #[prost(string, tag = "18")]
    DisableServiceAccess(String),
    /// Makes a member a delegated administrator for a service that has access.
    #[prost(message, tag = "19")]
    RegisterAdministrator(Delegation),
    /// Ends a delegation.
    #[prost(message, tag = "20")]
    DeregisterAdministrator(Delegation),
    /// Sets and removes tags.
    #[prost(message, tag = "21")]
    Tags(TagUpdate),
    /// Closes a member, which can then be reopened. Returns `Reply::AccountPlacement`.
    #[prost(uint64, tag = "22")]
    SuspendAccount(u64),
}

impl OrganizationChange {
    /// Returns the command that makes this change on behalf of `account`.
    pub fn by(self, account: u64) -> Command {
        self.authored_by(account, Vec::new())
    }

    /// Like [`Self::by`], with [`ChangeOrganization::authors`].
    pub fn authored_by(self, account: u64, authors: Vec<String>) -> Command {
        Command::ChangeOrganization(ChangeOrganization { account, change: Some(self), authors })
    }
}

messages! {
    /// Creates or changes the organization that an account manages.
    ChangeOrganization {
        /// The management account. The caller must be in it, or be the cluster itself.
        account: u64 = (uint64, tag = "1");
        change: Option<OrganizationChange> = (
            oneof = "OrganizationChange",
            tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22"
        );
        /// The caller's lineage, which a change to a policy or its attachments records.
        authors: Vec<String> = (string, repeated, tag = "30");
    }

    /// Enables or disables features of the caller's organization. Fields that are `None` are left
    /// unchanged. IAM's delegated administrator can disable features, but not enable them.
    ChangeFeatures {
        /// Allows the management account to manage root user credentials.
        root_credentials: Option<bool> = (bool, optional, tag = "1");
        /// Allows the management account to create task-scoped root sessions.
        root_sessions: Option<bool> = (bool, optional, tag = "2");
    }

    /// The IDs of a new organization and its root.
    NewOrganization {
        id: String = (string, tag = "1");
        root_id: String = (string, tag = "2");
    }

    /// A new organizational unit.
    NewUnit {
        id: String = (string, tag = "1");
        /// ID of the root or of a unit.
        parent: String = (string, tag = "2");
        name: String = (string, tag = "3");
        tags: Vec<Tag> = (message, repeated, tag = "4");
    }

    /// A unit's new name. `None` leaves it unchanged.
    UnitUpdate {
        id: String = (string, tag = "1");
        name: Option<String> = (string, optional, tag = "2");
    }

    /// An account with the IDs of its current and new parents.
    AccountMove {
        account: u64 = (uint64, tag = "1");
        source: String = (string, tag = "2");
        destination: String = (string, tag = "3");
    }

    /// A new SCP or RCP.
    NewControlPolicy {
        id: String = (string, tag = "1");
        policy_type: i32 = (enumeration = "ControlPolicyType", tag = "2");
        name: String = (string, tag = "3");
        description: String = (string, tag = "4");
        document: String = (string, tag = "5");
        tags: Vec<Tag> = (message, repeated, tag = "6");
    }

    /// A change to an SCP or RCP. Fields that are `None` are left unchanged.
    ControlPolicyUpdate {
        id: String = (string, tag = "1");
        name: Option<String> = (string, optional, tag = "2");
        description: Option<String> = (string, optional, tag = "3");
        document: Option<String> = (string, optional, tag = "4");
    }

    /// The IDs of a policy and a target.
    PolicyTarget {
        policy: String = (string, tag = "1");
        target: String = (string, tag = "2");
    }

    /// A policy type of a root.
    RootPolicyType {
        root_id: String = (string, tag = "1");
        policy_type: i32 = (enumeration = "ControlPolicyType", tag = "2");
    }

    /// A member and the service that it administers.
    Delegation {
        account: u64 = (uint64, tag = "1");
        service_principal: String = (string, tag = "2");
    }

    /// A change to the tags of a target or a policy.
    TagUpdate {
        /// ID of the target or policy.
        resource: String = (string, tag = "1");
        set: Vec<Tag> = (message, repeated, tag = "2");
        /// Keys of the tags to remove.
        remove: Vec<String> = (string, repeated, tag = "3");
    }

    /// The part of a `ReserveAccount` that creates the account under an organization's root, and in
    /// its partition.
    NewMember {
        /// The caller must be in this account, or be the cluster itself.
        management_account: u64 = (uint64, tag = "1");
        /// ID of the [`AccountCreation`].
        creation_id: String = (string, tag = "2");
        tags: Vec<Tag> = (message, repeated, tag = "3");
    }

    /// The reply to a `ReserveAccount` with a [`NewMember`].
    CreatedAccount {
        status: AccountCreation = (message, required, tag = "1");
        /// The reserved account, or `None` if the status is a failure.
        placement: Option<AccountPlacement> = (message, optional, tag = "2");
    }

    /// An operator's command that adds an existing account to an organization. Returns
    /// `Reply::Member`.
    PlaceAccount {
        account: u64 = (uint64, tag = "1");
        organization_id: String = (string, tag = "2");
        /// ID of the root or of a unit. Empty means the root.
        parent: String = (string, tag = "3");
    }

    /// An operator's command that removes an account from its organization, even if it is a
    /// delegated administrator. Returns the former `Reply::Member`.
    RemoveMember {
        account: u64 = (uint64, tag = "1");
        organization_id: String = (string, tag = "2");
    }

    /// An operator's command that sets how many accounts an account can create. The account need
    /// not have an organization yet.
    SetAccountLimit {
        account: u64 = (uint64, tag = "1");
        limit: u32 = (uint32, tag = "2");
    }
}

//! Organizations, their units, members and policies (ADR 40).
//!
//! Times are in milliseconds since the Unix epoch. Unless noted otherwise, the limits are those of
//! "Quotas and service limits for AWS Organizations".

pub(crate) mod error;

use tidegate_policy::{PolicyKind, PolicySource};

use super::{Features, Tag};

/// Maximum number of organizational units in an organization.
pub const UNITS_MAX: usize = 2_000;
/// Maximum number of levels of units under the root.
pub const UNIT_DEPTH_MAX: usize = 5;
/// Number of accounts that an account can create until an operator sets its limit.
pub const ACCOUNT_LIMIT_DEFAULT: u32 = 10;
/// The same in a development cluster, where tests create accounts repeatedly.
pub const ACCOUNT_LIMIT_DEVELOPMENT: u32 = 1_000;
/// Highest account limit that an operator can set.
pub const ACCOUNT_LIMIT_MAX: u32 = 50_000;
/// Number of created accounts that can be closed in 30 days, unless the account limit is higher.
pub const ACCOUNT_CLOSURES_MAX: u32 = 250;
/// Number of [`AccountCreation`] records that an organization keeps. This is Tidegate's limit.
pub const ACCOUNT_CREATIONS_MAX: usize = 1_000;
/// Maximum number of services with access to an organization. This is Tidegate's limit.
pub const TRUSTED_SERVICES_MAX: usize = 200;
/// Maximum size of an organization's records in bytes, in addition to [`BYTES_PER_MEMBER`]. This is
/// Tidegate's limit: every node holds every organization.
pub const ORGANIZATION_BYTES_MAX: usize = 8 << 20;
/// Number of bytes that each member adds to [`ORGANIZATION_BYTES_MAX`].
pub const BYTES_PER_MEMBER: usize = 8 << 10;
/// The service principal whose delegated administrator manages root access.
pub const IAM_SERVICE_PRINCIPAL: &str = "iam.amazonaws.com";

/// A type of policy that an organization enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ControlPolicyType {
    /// A service control policy (SCP).
    ServiceControl = 0,
    /// A resource control policy (RCP).
    ResourceControl = 1,
}

impl ControlPolicyType {
    /// Both types.
    pub const ALL: [Self; 2] = [Self::ServiceControl, Self::ResourceControl];

    /// Returns the name in the Organizations API, such as `SERVICE_CONTROL_POLICY`.
    pub fn aws_name(self) -> &'static str {
        match self {
            Self::ServiceControl => tidegate_policy::PolicyType::ServiceControl.aws_name(),
            Self::ResourceControl => tidegate_policy::PolicyType::ResourceControl.aws_name(),
        }
    }

    /// Returns the type with this [`Self::aws_name`].
    pub fn from_aws_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|policy_type| policy_type.aws_name() == name)
    }

    /// Returns the grammar of the type's documents.
    pub fn kind(self) -> PolicyKind {
        match self {
            Self::ServiceControl => PolicyKind::ServiceControl,
            Self::ResourceControl => PolicyKind::ResourceControl,
        }
    }

    /// Returns the source that decisions report for the policy with this ARN.
    pub fn source(self, arn: &str) -> PolicySource {
        match self {
            Self::ServiceControl => PolicySource::ServiceControl(arn.into()),
            Self::ResourceControl => PolicySource::ResourceControl(arn.into()),
        }
    }

    /// Returns the ID of AWS's policy that allows everything, which every target starts with.
    pub fn full_access_id(self) -> &'static str {
        match self {
            Self::ServiceControl => "p-FullAWSAccess",
            Self::ResourceControl => "p-RCPFullAWSAccess",
        }
    }

    /// Returns the maximum number of characters in a document, including whitespace.
    pub fn characters_max(self) -> usize {
        match self {
            Self::ServiceControl => 10_240,
            Self::ResourceControl => 5_120,
        }
    }

    /// Returns the maximum number of policies attached to one target, including AWS's.
    pub fn attachments_max(self) -> usize {
        match self {
            Self::ServiceControl => 10,
            Self::ResourceControl => 5,
        }
    }

    /// Returns the maximum number of an organization's own policies.
    pub fn policies_max(self) -> usize {
        match self {
            Self::ServiceControl => 10_000,
            Self::ResourceControl => 2_000,
        }
    }
}

messages! {
    /// An organization and its root.
    Organization {
        /// ID (`o-...`).
        id: String = (string, tag = "1");
        /// ID of the root (`r-...`).
        root_id: String = (string, tag = "2");
        management_account: u64 = (uint64, tag = "3");
        /// AWS partition of all members, such as `aws`.
        partition: String = (string, tag = "4");
        policy_types: Vec<EnabledPolicyType> = (message, repeated, tag = "5");
        /// Highest [`EnabledPolicyType::generation`] assigned so far.
        last_generation: u64 = (uint64, tag = "6");
        /// The root's policies.
        attachments: Vec<Attachments> = (message, repeated, tag = "7");
        /// The services with access to the organization, ordered by principal.
        services: Vec<ServiceGrant> = (message, repeated, tag = "8");
        /// IAM's features for centralized root access.
        features: Features = (message, required, tag = "9");
        /// The lineages of the callers whose changes to access no [`ControlPolicy::authors`] has.
        authors: Vec<String> = (string, repeated, tag = "20");
    }

    /// A policy type that is enabled in the root.
    #[derive(Copy)]
    EnabledPolicyType {
        policy_type: i32 = (enumeration = "ControlPolicyType", tag = "1");
        /// Increases each time that the type is enabled.
        generation: u64 = (uint64, tag = "2");
    }

    /// The policies of one type that are attached to a target. A target without an entry of the
    /// current generation has only AWS's full access policy. Enabling or disabling a type therefore
    /// writes one record, however many targets there are.
    Attachments {
        policy_type: i32 = (enumeration = "ControlPolicyType", tag = "1");
        /// The [`EnabledPolicyType::generation`] in which the list was written.
        generation: u64 = (uint64, tag = "2");
        /// Policy IDs, in order.
        policies: Vec<String> = (string, repeated, tag = "3");
    }

    /// A service that has access to an organization, or that a member administers.
    ServiceGrant {
        /// A service principal, such as `iam.amazonaws.com`.
        principal: String = (string, tag = "1");
        /// When the access or delegation was enabled.
        enabled: u64 = (uint64, tag = "2");
    }

    /// An organizational unit.
    OrganizationalUnit {
        /// ID (`ou-...`).
        id: String = (string, tag = "1");
        name: String = (string, tag = "2");
        /// ID of the root or of another unit.
        parent: String = (string, tag = "3");
        attachments: Vec<Attachments> = (message, repeated, tag = "4");
    }

    /// An account's place in an organization. The management account has one too.
    Member {
        account: u64 = (uint64, tag = "1");
        management_account: u64 = (uint64, tag = "2");
        /// ID of the root or of a unit.
        parent: String = (string, tag = "3");
        /// When the account joined.
        joined: u64 = (uint64, tag = "4");
        /// `true` if the organization created the account (`CREATED`, as opposed to `INVITED`).
        was_created: bool = (bool, tag = "5");
        attachments: Vec<Attachments> = (message, repeated, tag = "6");
        /// The services for which it is a delegated administrator, ordered by principal.
        delegations: Vec<ServiceGrant> = (message, repeated, tag = "7");
    }

    /// An SCP or RCP.
    ControlPolicy {
        /// ID (`p-...`).
        id: String = (string, tag = "1");
        arn: String = (string, tag = "2");
        policy_type: i32 = (enumeration = "ControlPolicyType", tag = "3");
        name: String = (string, tag = "4");
        description: String = (string, tag = "5");
        /// Policy document, as submitted.
        document: String = (string, tag = "6");
        /// The lineages of the callers who wrote, attached or detached it. See [`crate::authors`].
        authors: Vec<String> = (string, repeated, tag = "7");
    }

    /// The tags of a root, unit, member or policy.
    OrganizationTags {
        tags: Vec<Tag> = (message, repeated, tag = "1");
    }

    /// The status of a `CreateAccount` request. Unless it failed, it is in progress until the
    /// account's placement is active.
    AccountCreation {
        /// ID (`car-...`).
        id: String = (string, tag = "1");
        account_name: String = (string, tag = "2");
        /// The new account, or 0 if the request failed.
        account: u64 = (uint64, tag = "3");
        /// AWS's `FailureReason`, such as `EMAIL_ALREADY_EXISTS`, or empty.
        failure_reason: String = (string, tag = "4");
        /// When the request was made.
        requested: u64 = (uint64, tag = "5");
    }
}

impl Organization {
    /// Returns the organization's ARN.
    pub fn arn(&self) -> String {
        self.arn_of_type("organization")
    }

    /// Returns the ARN of the root, unit or account with this ID, whether or not it exists.
    pub fn target_arn(&self, id: &str) -> String {
        let resource_type = match id.split_once('-') {
            Some(("r", _)) => "root",
            Some(_) => "ou",
            None => "account",
        };
        format!("{}/{id}", self.arn_of_type(resource_type))
    }

    /// Returns the ARN of the policy with this ID, whether or not it exists.
    pub fn policy_arn(&self, policy_type: ControlPolicyType, id: &str) -> String {
        let type_name = policy_type.aws_name().to_ascii_lowercase();
        if id == policy_type.full_access_id() {
            format!("arn:{}:organizations::aws:policy/{type_name}/{id}", self.partition)
        } else {
            format!("{}/{type_name}/{id}", self.arn_of_type("policy"))
        }
    }

    /// Returns `true` if the policy type is enabled in the root.
    pub fn is_enabled(&self, policy_type: ControlPolicyType) -> bool {
        self.generation(policy_type).is_some()
    }

    /// Returns `true` if the service with this principal has access to the organization.
    pub fn has_service_access(&self, principal: &str) -> bool {
        self.services.iter().any(|service| service.principal == principal)
    }

    pub(crate) fn generation(&self, policy_type: ControlPolicyType) -> Option<u64> {
        let enabled = self.policy_types.iter().find(|e| e.policy_type() == policy_type);
        enabled.map(|enabled| enabled.generation)
    }

    fn arn_of_type(&self, resource_type: &str) -> String {
        let Self { partition, management_account, id, .. } = self;
        format!("arn:{partition}:organizations::{management_account:012}:{resource_type}/{id}")
    }
}

impl ControlPolicy {
    /// Returns `true` for `FullAWSAccess` and `RCPFullAWSAccess`.
    pub fn is_aws_managed(&self) -> bool {
        self.id == self.policy_type().full_access_id()
    }
}

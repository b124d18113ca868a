//! Account resources other than users, groups, roles and policies, such as instance profiles,
//! identity providers, login profiles, MFA devices and certificates.
//!
//! They all share one record type. Adding a kind takes a [`ResourceBody`] variant, an entry in the
//! kind table and its validation rules.

mod credentials;
mod instance;
mod password;
mod service_definition;
mod sink;

use prost::{Message, Oneof};

use crate::{AccountState, Quota, compliance::reviews, mfa::MfaDevice, record::Tag, sign_in};

pub use crate::command::{ChangeResource, ChangeTags};
pub use credentials::{
    AccessReport, AccountProperties, CredentialReport, ReportKind, RoleDeletion, ServerCertificate,
    ServiceCredential, SigningCertificate, SshPublicKey, TokenPreferences, owned_name,
    split_owned_name,
};
pub(crate) use instance::instance_entity_id;
pub use instance::{EC2, instance_role, trusts_service};
pub use password::PasswordState;
pub use service_definition::StoredDefinition;
pub use sink::{AuditSink, DELETED_SINKS_MAX, SINK_GRACE_MILLIS, SinkDeletion, deleted_sink_name};

/// The kind of a [`Resource`]. The numbers are stored and must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    /// A container that passes a role to an instance.
    InstanceProfile = 1,
    /// An OIDC identity provider.
    OidcProvider = 2,
    /// A SAML identity provider.
    SamlProvider = 3,
    /// The account's alias.
    AccountAlias = 4,
    /// The account's password policy.
    PasswordPolicy = 5,
    /// A user's password.
    LoginProfile = 6,
    /// See [`crate::compliance::DeletedUser`].
    DeletedUser = 90,
    /// A TLS server certificate.
    ServerCertificate = 50,
    /// A user's X.509 signing certificate.
    SigningCertificate = 51,
    /// A user's SSH public key.
    SshPublicKey = 52,
    /// A user's service-specific credential.
    ServiceCredential = 53,
    /// The deletion task of a service-linked role.
    RoleDeletion = 54,
    /// A requested report of last-accessed services.
    AccessReport = 55,
    /// The account's named properties.
    AccountProperties = 56,
    /// The account's preferred session token version.
    TokenPreferences = 57,
    /// The time that a credential report was last requested.
    CredentialReport = 58,
    /// A workload that receives a role's credentials.
    Instance = 65,
    /// A virtual MFA device or a hardware token.
    MfaDevice = 40,
    /// A destination for the account's audit records.
    AuditSink = 70,
    /// The actions, resource types and condition keys of one of the account's own services.
    ServiceDefinition = 71,
    /// See [`crate::compliance::ControlSettings`].
    ControlSettings = 92,
    /// See [`crate::compliance::Exception`].
    ControlException = 93,
    /// See [`sign_in::SignInState`].
    SignInState = 80,
    /// See [`sign_in::SignInSession`].
    SignInSession = 81,
    /// See [`sign_in::SignInRules`].
    SignInRules = 82,
    /// See [`sign_in::SignInProvider`].
    SignInProvider = 83,
    /// See [`sign_in::UsedAssertion`].
    UsedAssertion = 84,
    /// See [`reviews::Review`].
    AccessReview = 98,
    /// See [`reviews::Item`].
    ReviewItem = 99,
    /// See [`reviews::Schedule`].
    ReviewSchedule = 100,
}

/// A kind's name in error messages, its resource type in ARNs, and its quota name and default.
struct KindInfo {
    title: &'static str,
    arn: &'static str,
    quota: (&'static str, usize),
}

impl ResourceKind {
    /// All resource kinds.
    pub const ALL: &[Self] = &[
        Self::InstanceProfile,
        Self::OidcProvider,
        Self::SamlProvider,
        Self::AccountAlias,
        Self::PasswordPolicy,
        Self::LoginProfile,
        Self::DeletedUser,
        Self::ServerCertificate,
        Self::SigningCertificate,
        Self::SshPublicKey,
        Self::ServiceCredential,
        Self::RoleDeletion,
        Self::AccessReport,
        Self::AccountProperties,
        Self::TokenPreferences,
        Self::CredentialReport,
        Self::Instance,
        Self::MfaDevice,
        Self::AuditSink,
        Self::ServiceDefinition,
        Self::ControlSettings,
        Self::ControlException,
        Self::SignInState,
        Self::SignInSession,
        Self::SignInRules,
        Self::SignInProvider,
        Self::UsedAssertion,
        Self::AccessReview,
        Self::ReviewItem,
        Self::ReviewSchedule,
    ];

    /// Returns the kind encoded as `number`, or `None` if it is unknown.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.iter().copied().find(|k| *k as u32 == number)
    }

    fn info(self) -> KindInfo {
        let info = |title, arn, quota| KindInfo { title, arn, quota };
        match self {
            Self::InstanceProfile => info(
                "Instance Profile",
                "instance-profile",
                Quota::INSTANCE_PROFILES.name_and_default(),
            ),
            Self::OidcProvider => info(
                "OpenIDConnect Provider",
                "oidc-provider",
                Quota::OIDC_PROVIDERS.name_and_default(),
            ),
            Self::SamlProvider => {
                info("SAML Provider", "saml-provider", ("SAMLProvidersPerAccount", 100))
            }
            Self::AccountAlias => info("Account Alias", "", ("AccountAliasesPerAccount", 1)),
            Self::PasswordPolicy => info("Password Policy", "", ("PasswordPoliciesPerAccount", 1)),
            Self::LoginProfile => info("Login Profile", "", Quota::USERS.name_and_default()),
            Self::DeletedUser => info("User", "", ("DeletedUsersPerAccount", 50_000)),
            Self::ServerCertificate => info(
                "Server Certificate",
                "server-certificate",
                Quota::SERVER_CERTIFICATES.name_and_default(),
            ),
            Self::SigningCertificate => {
                info("Certificate", "", ("CertificatesPerUser", crate::SIGNING_CERTIFICATES_MAX))
            }
            Self::SshPublicKey => {
                info("Public Key", "", ("SSHPublicKeysPerUser", crate::SSH_KEYS_MAX))
            }
            Self::ServiceCredential => info(
                "Service Specific Credential",
                "",
                ("ServiceSpecificCredentialsPerUser", crate::SERVICE_CREDENTIALS_MAX),
            ),
            Self::RoleDeletion => {
                info("Deletion Task", "", ("RoleDeletionsPerAccount", crate::TASKS_MAX))
            }
            Self::AccessReport => info("Job", "", ("AccessReportsPerAccount", crate::TASKS_MAX)),
            Self::AccountProperties => {
                info("Account Properties", "", ("AccountPropertiesPerAccount", 1))
            }
            Self::CredentialReport => {
                info("Credential Report", "", ("CredentialReportsPerAccount", 1))
            }
            Self::TokenPreferences => {
                info("Token Preferences", "", ("TokenPreferencesPerAccount", 1))
            }
            Self::SignInState | Self::SignInRules => info("Sign-in", "", ("", usize::MAX)),
            Self::ControlSettings => info("Controls", "", ("ControlSettingsPerAccount", 1)),
            Self::ControlException => {
                info("Exception", "", ("ExceptionsPerAccount", crate::compliance::EXCEPTIONS_MAX))
            }
            Self::SignInSession => info("Session", "", ("SignInSessionsPerAccount", 10_000)),
            Self::SignInProvider => info("Provider", "", ("SignInProvidersPerAccount", 20)),
            Self::UsedAssertion => info("Assertion", "", ("AssertionsPerAccount", 10_000)),
            Self::AuditSink => info("Sink", "", ("SinksPerAccount", 5)),
            Self::ServiceDefinition => {
                info("Service Definition", "", ("ServiceDefinitionsPerAccount", 50))
            }
            Self::AccessReview | Self::ReviewItem | Self::ReviewSchedule => {
                info("Access Review", "", ("", usize::MAX))
            }
            Self::Instance => info("Instance", "instance", ("InstancesPerAccount", 10_000)),
            Self::MfaDevice => {
                info("VirtualMFADevice", "mfa", ("VirtualMFADevicesPerAccount", 5_000))
            }
        }
    }

    /// Returns the quota's name and default value.
    pub(crate) fn quota(self) -> (&'static str, usize) {
        self.info().quota
    }

    /// Returns the name that AWS uses for this kind in error messages.
    pub fn title(self) -> &'static str {
        self.info().title
    }

    /// Returns the ARN of a resource of this kind.
    ///
    /// Kinds without their own ARN use that of the owning user, or `*`. For an instance, `path` is
    /// its region.
    pub fn arn(self, account: &AccountState, path: &str, name: &str) -> String {
        let path = if path.is_empty() { "/" } else { path };
        match self {
            Self::AccountAlias
            | Self::PasswordPolicy
            | Self::DeletedUser
            | Self::RoleDeletion
            | Self::AccessReport
            | Self::ControlSettings
            | Self::ControlException
            | Self::AccountProperties
            | Self::TokenPreferences
            | Self::AuditSink
            | Self::SignInState
            | Self::SignInSession
            | Self::SignInRules
            | Self::SignInProvider
            | Self::UsedAssertion
            | Self::AccessReview
            | Self::ReviewItem
            | Self::ReviewSchedule
            | Self::CredentialReport => "*".to_owned(),
            Self::SigningCertificate | Self::SshPublicKey | Self::ServiceCredential => {
                credentials::owner_arn(account, name)
            }
            Self::LoginProfile => {
                let path = account.user(name).map_or("/", |u| u.value.path.as_str());
                account.arn(crate::EntityKind::User, path, name)
            }
            Self::Instance => instance::arn(account, path, name),
            // Policies can name only AWS's own resource types in `iam` ARNs.
            Self::ServiceDefinition => {
                format!("arn:{}:tidegate::{}:service/{name}", account.partition(), account.id())
            }
            Self::InstanceProfile
            | Self::OidcProvider
            | Self::SamlProvider
            | Self::MfaDevice
            | Self::ServerCertificate => {
                let (partition, resource_type) = (account.partition(), self.info().arn);
                format!("arn:{partition}:iam::{}:{resource_type}{path}{name}", account.id())
            }
        }
    }
}

macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        $name:ident { $($(#[$field_doc:meta])* $field:ident : $type:ty = $attr:tt);* $(;)? }
    )*) => {
        $($(#[$doc])* #[derive(Clone, PartialEq, Eq, Message)]
        pub struct $name { $($(#[$field_doc])* #[prost $attr] pub $field: $type,)* })*
    };
}
pub(crate) use messages;

messages! {
    /// The stored record of a resource.
    Resource {
        /// Name, in its original case. For an OIDC provider, this is the URL without the scheme.
        name: String = (string, tag = "1");
        /// Path, if the kind has one. For an instance, this is the region.
        path: String = (string, tag = "2");
        /// Unique ID, if the kind has one.
        id: String = (string, tag = "3");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "4");
        tags: Vec<Tag> = (message, repeated, tag = "5");
        /// Kind-specific data.
        body: Option<ResourceBody> = (oneof = "ResourceBody", tags = "16, 17, 18, 19, 20, 21, \
             40, 50, 51, 52, 53, 54, 55, 56, 57, 58, 70, 71, 80, 81, 82, 83, 84, 90, \
             92, 93, \
             98, 99, 100, 120");
        /// For resources that grant credentials, the creators of the current secret. See
        /// [`crate::record::AccessKey::creators`].
        creators: Vec<String> = (string, repeated, tag = "190");
    }
    /// The body of a [`ResourceKind::InstanceProfile`].
    InstanceProfile {
        /// Lowercase name of the role, or empty for none.
        role: String = (string, tag = "1");
    }
    /// The body of a [`ResourceKind::OidcProvider`].
    OidcProvider {
        /// Accepted audiences.
        client_ids: Vec<String> = (string, repeated, tag = "1");
        /// SHA-1 fingerprints of certificates, in hexadecimal.
        thumbprints: Vec<String> = (string, repeated, tag = "2");
    }
    /// The body of a [`ResourceKind::SamlProvider`].
    SamlProvider {
        /// The metadata document, compressed with DEFLATE. Real documents do not fit in a Raft log
        /// entry otherwise.
        metadata: Vec<u8> = (bytes = "vec", tag = "1");
        /// Expiry of the metadata, in milliseconds since the Unix epoch.
        valid_until: u64 = (uint64, tag = "2");
    }
    /// The body of a [`ResourceKind::AccountAlias`].
    AccountAlias {
        /// Directory log index at which the alias was reserved.
        reserved: u64 = (uint64, tag = "1");
    }
    /// The body of a [`ResourceKind::PasswordPolicy`]. A value of 0 means no requirement.
    PasswordPolicy {
        /// Minimum length.
        length_min: u32 = (uint32, tag = "1");
        /// Requires a symbol.
        symbols: bool = (bool, tag = "2");
        /// Requires a digit.
        numbers: bool = (bool, tag = "3");
        /// Requires an uppercase letter.
        uppercase: bool = (bool, tag = "4");
        /// Requires a lowercase letter.
        lowercase: bool = (bool, tag = "5");
        /// Allows users to change their own password.
        users_can_change: bool = (bool, tag = "6");
        /// Days until a password expires, or 0 for never.
        age_days_max: u32 = (uint32, tag = "7");
        /// Number of previous passwords that cannot be reused.
        reuse_prevention: u32 = (uint32, tag = "8");
        /// Prevents users from changing their own expired password.
        hard_expiry: Option<bool> = (bool, optional, tag = "9");
    }
    /// The body of a [`ResourceKind::LoginProfile`]. The resource name is the user name.
    LoginProfile {
        /// The password hash, including its algorithm and parameters.
        hash: String = (string, tag = "1");
        /// `true` if the password must be changed at the next sign-in. In an update, `None` keeps
        /// the current value.
        reset_required: Option<bool> = (bool, optional, tag = "2");
        /// Time the password was set, in milliseconds since the Unix epoch.
        changed: u64 = (uint64, tag = "3");
        /// Hashes of previous passwords, newest first, up to the largest history that a password
        /// policy can require.
        previous: Vec<String> = (string, repeated, tag = "4");
    }
    /// The body of a [`ResourceKind::Instance`]. The resource name is the instance ID (`i-...`).
    Instance {
        /// Lowercase name of the instance profile, or empty if `role` is set.
        profile: String = (string, tag = "1");
        /// Lowercase name of the role, or empty if `profile` is set.
        role: String = (string, tag = "2");
        /// SHA-256 of the instance secret. The secret is 256 random bits, so a slow hash is
        /// unnecessary.
        secret_hash: Vec<u8> = (bytes = "vec", tag = "3");
        /// Unique ID of the instance profile or role, which distinguishes it from a later one with
        /// the same name. Empty in a command.
        entity_id: String = (string, tag = "190");
    }
    /// Changes an IAM group's name or path.
    UpdateGroup {
        name: String = (string, tag = "1");
        /// New name, or empty to keep the current one.
        new_name: String = (string, tag = "2");
        /// New path, or empty to keep the current one.
        new_path: String = (string, tag = "3");
    }
}

/// The kind-specific data of a [`Resource`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ResourceBody {
    #[prost(message, tag = "16")]
    InstanceProfile(InstanceProfile),
    #[prost(message, tag = "17")]
    OidcProvider(OidcProvider),
    #[prost(message, tag = "18")]
    SamlProvider(SamlProvider),
    #[prost(message, tag = "19")]
    AccountAlias(AccountAlias),
    #[prost(message, tag = "20")]
    PasswordPolicy(PasswordPolicy),
    #[prost(message, tag = "21")]
    LoginProfile(LoginProfile),
    #[prost(message, tag = "90")]
    DeletedUser(crate::compliance::DeletedUser),
    #[prost(message, tag = "50")]
    ServerCertificate(ServerCertificate),
    #[prost(message, tag = "51")]
    SigningCertificate(SigningCertificate),
    #[prost(message, tag = "52")]
    SshPublicKey(SshPublicKey),
    #[prost(message, tag = "53")]
    ServiceCredential(ServiceCredential),
    #[prost(message, tag = "54")]
    RoleDeletion(RoleDeletion),
    #[prost(message, tag = "55")]
    AccessReport(AccessReport),
    #[prost(message, tag = "56")]
    AccountProperties(AccountProperties),
    #[prost(message, tag = "57")]
    TokenPreferences(TokenPreferences),
    #[prost(message, tag = "58")]
    CredentialReport(CredentialReport),
    #[prost(message, tag = "120")]
    Instance(Instance),
    #[prost(message, tag = "40")]
    MfaDevice(MfaDevice),
    #[prost(message, tag = "70")]
    AuditSink(AuditSink),
    #[prost(message, tag = "71")]
    ServiceDefinition(StoredDefinition),
    #[prost(message, tag = "92")]
    ControlSettings(Box<crate::compliance::ControlSettings>),
    #[prost(message, tag = "93")]
    ControlException(Box<crate::compliance::Exception>),
    #[prost(message, tag = "80")]
    SignInState(Box<sign_in::SignInState>),
    #[prost(message, tag = "81")]
    SignInSession(Box<sign_in::SignInSession>),
    #[prost(message, tag = "82")]
    SignInRules(sign_in::SignInRules),
    #[prost(message, tag = "83")]
    SignInProvider(Box<sign_in::SignInProvider>),
    #[prost(message, tag = "84")]
    UsedAssertion(sign_in::UsedAssertion),
    #[prost(message, tag = "98")]
    AccessReview(Box<reviews::Review>),
    #[prost(message, tag = "99")]
    ReviewItem(Box<reviews::Item>),
    #[prost(message, tag = "100")]
    ReviewSchedule(reviews::Schedule),
}

impl ResourceBody {
    /// Returns `true` if the body sets a new secret that grants access.
    pub(crate) fn has_new_secret(&self) -> bool {
        match self {
            Self::Instance(instance) => !instance.secret_hash.is_empty(),
            Self::LoginProfile(login) => !login.hash.is_empty(),
            Self::ServiceCredential(credential) => !credential.hash.is_empty(),
            // The owner of an identity provider can use it to gain access.
            Self::OidcProvider(_) | Self::SamlProvider(_) => true,
            _ => false,
        }
    }

    /// Returns the resource kind of this body.
    pub fn kind(&self) -> ResourceKind {
        match self {
            Self::InstanceProfile(_) => ResourceKind::InstanceProfile,
            Self::OidcProvider(_) => ResourceKind::OidcProvider,
            Self::SamlProvider(_) => ResourceKind::SamlProvider,
            Self::AccountAlias(_) => ResourceKind::AccountAlias,
            Self::PasswordPolicy(_) => ResourceKind::PasswordPolicy,
            Self::LoginProfile(_) => ResourceKind::LoginProfile,
            Self::DeletedUser(_) => ResourceKind::DeletedUser,
            Self::ServerCertificate(_) => ResourceKind::ServerCertificate,
            Self::SigningCertificate(_) => ResourceKind::SigningCertificate,
            Self::SshPublicKey(_) => ResourceKind::SshPublicKey,
            Self::ServiceCredential(_) => ResourceKind::ServiceCredential,
            Self::RoleDeletion(_) => ResourceKind::RoleDeletion,
            Self::AccessReport(_) => ResourceKind::AccessReport,
            Self::AccountProperties(_) => ResourceKind::AccountProperties,
            Self::TokenPreferences(_) => ResourceKind::TokenPreferences,
            Self::CredentialReport(_) => ResourceKind::CredentialReport,
            Self::Instance(_) => ResourceKind::Instance,
            Self::AuditSink(_) => ResourceKind::AuditSink,
            Self::ServiceDefinition(_) => ResourceKind::ServiceDefinition,
            Self::ControlSettings(_) => ResourceKind::ControlSettings,
            Self::ControlException(_) => ResourceKind::ControlException,
            Self::SignInState(_) => ResourceKind::SignInState,
            Self::SignInSession(_) => ResourceKind::SignInSession,
            Self::SignInRules(_) => ResourceKind::SignInRules,
            Self::SignInProvider(_) => ResourceKind::SignInProvider,
            Self::UsedAssertion(_) => ResourceKind::UsedAssertion,
            Self::AccessReview(_) => ResourceKind::AccessReview,
            Self::ReviewItem(_) => ResourceKind::ReviewItem,
            Self::ReviewSchedule(_) => ResourceKind::ReviewSchedule,
            Self::MfaDevice(_) => ResourceKind::MfaDevice,
        }
    }
}

/// An operation on a resource.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ResourceChange {
    #[prost(message, tag = "16")]
    Create(Resource),
    /// Updates the fields that the body specifies and keeps the rest.
    #[prost(message, tag = "17")]
    Update(Resource),
    #[prost(bool, tag = "18")]
    Delete(bool),
    /// Adds a role or client ID.
    #[prost(string, tag = "19")]
    Add(String),
    /// Removes a role or client ID.
    #[prost(string, tag = "20")]
    Remove(String),
}

/// Returns the action that a resource change requires. The `iam:` prefix is omitted. An empty
/// string means that only the cluster itself can make the change.
pub(crate) fn required_action(kind: ResourceKind, change: &ResourceChange) -> &'static str {
    match (kind, change) {
        (ResourceKind::InstanceProfile, ResourceChange::Create(_)) => "CreateInstanceProfile",
        (ResourceKind::InstanceProfile, ResourceChange::Add(_)) => "AddRoleToInstanceProfile",
        (ResourceKind::InstanceProfile, ResourceChange::Remove(_)) => {
            "RemoveRoleFromInstanceProfile"
        }
        (ResourceKind::InstanceProfile, _) => "DeleteInstanceProfile",
        (ResourceKind::OidcProvider, ResourceChange::Create(_)) => "CreateOpenIDConnectProvider",
        (ResourceKind::OidcProvider, ResourceChange::Update(_)) => {
            "UpdateOpenIDConnectProviderThumbprint"
        }
        (ResourceKind::OidcProvider, ResourceChange::Add(_)) => {
            "AddClientIDToOpenIDConnectProvider"
        }
        (ResourceKind::OidcProvider, ResourceChange::Remove(_)) => {
            "RemoveClientIDFromOpenIDConnectProvider"
        }
        (ResourceKind::OidcProvider, _) => "DeleteOpenIDConnectProvider",
        (ResourceKind::SamlProvider, ResourceChange::Create(_)) => "CreateSAMLProvider",
        (ResourceKind::SamlProvider, ResourceChange::Update(_)) => "UpdateSAMLProvider",
        (ResourceKind::SamlProvider, _) => "DeleteSAMLProvider",
        (ResourceKind::AccountAlias, ResourceChange::Create(_)) => "CreateAccountAlias",
        (ResourceKind::AccountAlias, _) => "DeleteAccountAlias",
        (ResourceKind::PasswordPolicy, ResourceChange::Delete(_)) => "DeleteAccountPasswordPolicy",
        (ResourceKind::PasswordPolicy, _) => "UpdateAccountPasswordPolicy",
        (ResourceKind::LoginProfile, ResourceChange::Create(_)) => "CreateLoginProfile",
        (ResourceKind::LoginProfile, ResourceChange::Update(_)) => "UpdateLoginProfile",
        (ResourceKind::LoginProfile, _) => "DeleteLoginProfile",
        (ResourceKind::Instance, ResourceChange::Create(_)) => "tidegate:RegisterInstance",
        (ResourceKind::Instance, _) => "tidegate:DeregisterInstance",
        (ResourceKind::AuditSink, ResourceChange::Create(_)) => "tidegate:CreateSink",
        (ResourceKind::AuditSink, _) => "tidegate:DeleteSink",
        (ResourceKind::ServiceDefinition, ResourceChange::Delete(_)) => {
            "tidegate:DeleteServiceDefinition"
        }
        (ResourceKind::ServiceDefinition, _) => "tidegate:PutServiceDefinition",
        (ResourceKind::MfaDevice, ResourceChange::Create(_)) => "CreateVirtualMFADevice",
        (ResourceKind::MfaDevice, _) => "DeleteVirtualMFADevice",
        (kind, change) => credentials::required_action(kind, change),
    }
}

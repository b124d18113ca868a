//! Account resources other than users, groups, roles and policies, such as instance profiles,
//! identity providers, login profiles, MFA devices and certificates.
//!
//! They all share one record type. Adding a kind takes a [`ResourceBody`] variant, an entry in the
//! kind table and its validation rules.

pub(crate) mod credentials;
pub(crate) mod sink;

use prost::Oneof;

use self::{
    credentials::{
        AccessReport, AccountProperties, CredentialReport, RoleDeletion, ServerCertificate,
        ServiceCredential, SigningCertificate, SshPublicKey, TokenPreferences,
    },
    sink::AuditSink,
};
use super::{
    Tag,
    compliance::{
        DeletedUser,
        controls::ControlSettings,
        exceptions::{EXCEPTIONS_MAX, Exception},
        reviews::{Item, Review, Schedule},
    },
    mfa::MfaDevice,
    sign_in::{SignInProvider, SignInRules, SignInSession, SignInState, UsedAssertion},
};
use crate::{Quota, SERVICE_CREDENTIALS_MAX, SIGNING_CERTIFICATES_MAX, SSH_KEYS_MAX, TASKS_MAX};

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
    /// See `sign_in::SignInState`.
    SignInState = 80,
    /// See `sign_in::SignInSession`.
    SignInSession = 81,
    /// See `sign_in::SignInRules`.
    SignInRules = 82,
    /// See `sign_in::SignInProvider`.
    SignInProvider = 83,
    /// See `sign_in::UsedAssertion`.
    UsedAssertion = 84,
    /// See `reviews::Review`.
    AccessReview = 98,
    /// See `reviews::Item`.
    ReviewItem = 99,
    /// See `reviews::Schedule`.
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
                info("Certificate", "", ("CertificatesPerUser", SIGNING_CERTIFICATES_MAX))
            }
            Self::SshPublicKey => info("Public Key", "", ("SSHPublicKeysPerUser", SSH_KEYS_MAX)),
            Self::ServiceCredential => info(
                "Service Specific Credential",
                "",
                ("ServiceSpecificCredentialsPerUser", SERVICE_CREDENTIALS_MAX),
            ),
            Self::RoleDeletion => info("Deletion Task", "", ("RoleDeletionsPerAccount", TASKS_MAX)),
            Self::AccessReport => info("Job", "", ("AccessReportsPerAccount", TASKS_MAX)),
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
                info("Exception", "", ("ExceptionsPerAccount", EXCEPTIONS_MAX))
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

    /// Returns the resource type in ARNs, or an empty string if the kind has none.
    pub(crate) fn arn_type(self) -> &'static str {
        self.info().arn
    }
}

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

    /// The body of a [`ResourceKind::ServiceDefinition`]. The resource name is the service prefix.
    StoredDefinition {
        /// The JSON document, as it was submitted.
        document: String = (string, tag = "1");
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
    DeletedUser(DeletedUser),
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
    ControlSettings(Box<ControlSettings>),
    #[prost(message, tag = "93")]
    ControlException(Box<Exception>),
    #[prost(message, tag = "80")]
    SignInState(Box<SignInState>),
    #[prost(message, tag = "81")]
    SignInSession(Box<SignInSession>),
    #[prost(message, tag = "82")]
    SignInRules(SignInRules),
    #[prost(message, tag = "83")]
    SignInProvider(Box<SignInProvider>),
    #[prost(message, tag = "84")]
    UsedAssertion(UsedAssertion),
    #[prost(message, tag = "98")]
    AccessReview(Box<Review>),
    #[prost(message, tag = "99")]
    ReviewItem(Box<Item>),
    #[prost(message, tag = "100")]
    ReviewSchedule(Schedule),
}

impl ResourceBody {
    /// Returns `true` if the body sets a new secret that grants access.
    pub(crate) fn has_new_secret(&self) -> bool {
        match self {
            Self::Instance(instance) => !instance.secret_hash.is_empty(),
            Self::LoginProfile(login) => !login.hash.is_empty(),
            Self::ServiceCredential(credential) => !credential.hash.is_empty(),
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

impl StoredDefinition {
    /// Returns the document of `resource`, or `None` if it is not a service definition.
    pub fn document_of(resource: &Resource) -> Option<&str> {
        match &resource.body {
            Some(ResourceBody::ServiceDefinition(stored)) => Some(&stored.document),
            _ => None,
        }
    }
}

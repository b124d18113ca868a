//! Certificates, SSH keys, service-specific credentials, reports and account settings.
//!
//! A resource that belongs to a user is named `user/id`. It can be looked up by user, and it
//! follows the user through a rename.

use std::collections::BTreeMap;

use prost::Message;

use crate::ResourceKind;

messages! {
    /// The body of a [`ResourceKind::ServerCertificate`]. The private key is checked against the
    /// certificate on upload and is not stored.
    ServerCertificate {
        /// The certificate in PEM.
        certificate: String = (string, tag = "1");
        /// The certificate chain in PEM, or empty.
        chain: String = (string, tag = "2");
        /// Expiry, in milliseconds since the Unix epoch.
        expires: u64 = (uint64, tag = "3");
    }

    /// The body of a [`ResourceKind::SigningCertificate`].
    SigningCertificate {
        /// The certificate in PEM.
        certificate: String = (string, tag = "1");
        /// SHA-256 of the certificate, in hexadecimal.
        fingerprint: String = (string, tag = "2");
        active: bool = (bool, tag = "3");
    }

    /// The body of a [`ResourceKind::SshPublicKey`].
    SshPublicKey {
        /// The key in OpenSSH format.
        key: String = (string, tag = "1");
        /// MD5 fingerprint, in colon-separated hexadecimal.
        fingerprint: String = (string, tag = "2");
        active: bool = (bool, tag = "3");
    }

    /// The body of a [`ResourceKind::ServiceCredential`].
    ServiceCredential {
        /// Service name, such as `codecommit.amazonaws.com`.
        service: String = (string, tag = "1");
        /// The user name for that service.
        user_name: String = (string, tag = "2");
        /// The password hash, including its algorithm and parameters. In an update, empty keeps the
        /// current one.
        hash: String = (string, tag = "3");
        active: bool = (bool, tag = "4");
        /// Expiry in milliseconds since the Unix epoch, or 0 for never.
        expires: u64 = (uint64, tag = "5");
    }

    /// The body of a [`ResourceKind::RoleDeletion`]. The resource name is the task ID.
    RoleDeletion {
        role: String = (string, tag = "1");
    }

    /// The body of a [`ResourceKind::AccountProperties`]. The resource name is the account ID.
    AccountProperties {
        /// Values keyed by `Namespace/PropertyName`. An update contains only the changed ones.
        properties: BTreeMap<String, String> = (btree_map = "string, string", tag = "1");
    }

    /// The body of a [`ResourceKind::CredentialReport`]. The resource name is the account ID.
    CredentialReport {
        /// Time of the latest request, in milliseconds since the Unix epoch.
        generated: u64 = (uint64, tag = "1");
    }

    /// The body of a [`ResourceKind::TokenPreferences`]. The resource name is the account ID.
    TokenPreferences {
        /// Token version: 1 or 2.
        version: u32 = (uint32, tag = "1");
    }
}

/// The body of a [`ResourceKind::AccessReport`]. The resource name is the job ID.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccessReport {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// ARN of the user, group, role or policy; for an organization report, the entity path.
    #[prost(string, tag = "2")]
    pub subject: String,
}

impl AccessReport {
    /// Creates the report.
    pub fn new(kind: ReportKind, subject: String) -> Self {
        Self { kind: kind as u32, subject }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<ReportKind> {
        ReportKind::from_number(self.kind)
    }
}

/// The scope of an [`AccessReport`]. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportKind {
    /// Services that an entity can use.
    Services = 1,
    /// Services and actions that an entity can use.
    Actions = 2,
    /// Services used in an organization.
    Organization = 3,
}

impl ReportKind {
    fn from_number(number: u32) -> Option<Self> {
        [Self::Services, Self::Actions, Self::Organization]
            .into_iter()
            .find(|k| *k as u32 == number)
    }
}

/// Builds the `user/id` name of a user-owned resource. An empty `user` means the root user.
pub fn owned_name(user: &str, id: &str) -> String {
    format!("{user}/{id}")
}

/// Splits the name of a user-owned resource into the user name and the ID.
pub fn split_owned_name(name: &str) -> (&str, &str) {
    name.split_once('/').unwrap_or(("", name))
}

impl ResourceKind {
    /// The kinds that belong to users.
    pub const USER_OWNED: [Self; 3] =
        [Self::SigningCertificate, Self::SshPublicKey, Self::ServiceCredential];

    /// Returns `true` for singleton account settings, which are created by their first update.
    pub(crate) fn is_setting(self) -> bool {
        matches!(
            self,
            Self::PasswordPolicy
                | Self::AccountProperties
                | Self::TokenPreferences
                | Self::CredentialReport
        )
    }

    /// Returns `true` if resources of this kind belong to a user.
    pub fn is_user_owned(self) -> bool {
        Self::USER_OWNED.contains(&self)
    }
}

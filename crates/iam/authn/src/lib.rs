//! Authentication primitives: request signatures, sealed secrets, session tokens and federation.
//!
//! Verification is a pure function of bytes, keys and a time that the caller passes in; this crate
//! does no I/O.
//!
//! - AWS Signature Version 4 ([`sigv4`]): [`RequestSignature`] and [`RequestSigner`].
//! - Encryption and authentication with the cluster key: [`ClusterKey`], [`Session`], [`Mac`].
//! - Federation: [`IdentityToken`] for OIDC and [`verify_saml`] for SAML.
//! - Console sign-in: [`hash_password`] and the TOTP [`Seed`].
//! - Node signatures: [`NodeKey`] and [`merkle`].
//!
//! # Invariants
//!
//! - Secrets and MACs are compared in constant time.
//! - No `Debug` implementation reveals a secret.

mod certificate;
mod dpop;
mod federated;
#[cfg(test)]
mod golden;
mod instance;
mod jose;
mod mac;
pub mod merkle;
mod node_key;
mod oidc;
mod outbound;
mod password;
mod qr_code;
mod recovery_key;
mod saml;
mod seal;
mod secret;
mod session;
pub mod sigv4;
mod ssh_key;
mod totp;
mod verified;

pub use certificate::{Certificate, CertificateError};
pub use dpop::{pkce_challenge, sign_dpop, verify_dpop};
pub use federated::{Claims, FederatedIdentity, is_session_name};
pub use instance::{InstanceSecret, InstanceSecretError};
pub use jose::{JwkError, JwkSet, Jws, JwsAlgorithm, JwsError};
pub use mac::{Mac, MacError};
pub use node_key::{NodeKey, NodeKeyError, PUBLIC_KEY_BYTES, SIGNATURE_BYTES, verify_signature};
pub use oidc::{
    CLOCK_SKEW_SECONDS, CheckedToken, Discovery, IdentityToken, JwksAction, JwksCacheEntry,
    JwksCachePolicy, OidcError, UserinfoError, certificate_thumbprint,
};
pub use outbound::{SIGNING_ALGORITHMS, SigningError, TokenKey, verify_rsa};
pub use password::{PasswordError, hash_password, normalize_password, verify_password};
pub use qr_code::{QrCodeError, qr_code_png};
pub use recovery_key::{
    OFFLINE_ROOT_RECOVERY_PURPOSE, RECOVERY_PURPOSE, RECOVERY_REQUEST_PURPOSE,
    ROOT_RECOVERY_PURPOSE, RecoveryKey, RecoveryKeyError, recovery_public_key,
};
pub use saml::{
    MetadataError, SamlError, SamlExpected, SamlIdentity, SamlKey, SamlMetadata, SamlRejection,
    XmlError, saml_recipients, verify_saml,
};
pub use seal::{
    CLUSTER_KEYS_MAX, ClusterKey, SEALING_KEYS_MAX, SealError, cluster_key_id, sealing_key_id,
};
pub use secret::Secret;
pub use session::{
    FederationKey, IssuerSignature, Session, SessionAttributes, SessionError, SessionFederation,
    SessionKind, SessionTag,
};
pub use sigv4::{
    AuthnError, CachedKey, HttpRequest, RELAY_HEADER, RELAY_PATH, RelayHeader, RelayedCredential,
    RequestSignature, RequestSigner, SignatureDetails, SigningKey, SigningKeyCache,
    UNSIGNED_PAYLOAD, amz_date, is_own_service, payload_hash,
};
pub use ssh_key::{SshKey, SshKeyError};
pub use totp::{SEED_BYTES, Seed, SeedError};
pub use verified::VerifiedSignatures;

//! Parses an identity provider's SAML metadata: entity id, validity and signing keys.

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_base::UnixMillis;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{
    SamlError,
    xml::{self, DSIG, METADATA},
};

/// Maximum number of keys used per provider. AWS accepts two.
const KEYS_MAX: usize = 10;
/// Maximum number of namespace declarations. AD FS repeats one for each claim type that it lists.
const NAMESPACES_MAX: usize = 512;

/// Public key algorithm OIDs.
const OID_RSA: &str = "1.2.840.113549.1.1.1";
const OID_EC: &str = "1.2.840.10045.2.1";

/// A public key extracted from a certificate in the metadata.
///
/// The certificate's validity period is ignored: metadata is trusted because an administrator
/// uploaded it, not because of who signed its certificates (SAML V2.0 Metadata Interoperability
/// Profile, section 2.5.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SamlKey {
    /// An RSA key in DER (PKCS #1).
    Rsa(Vec<u8>),
    /// A point on P-256 or P-384: 65 or 97 bytes.
    Ec(Vec<u8>),
}

impl SamlKey {
    fn from_certificate(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let info = certificate.public_key();
        let bits = info.subject_public_key.data.to_vec();
        match info.algorithm.algorithm.to_id_string().as_str() {
            OID_RSA => Some(Self::Rsa(bits)),
            OID_EC if matches!(bits.len(), 65 | 97) => Some(Self::Ec(bits)),
            _ => None,
        }
    }

    /// Verifies a signature. `algorithm` is an XML Signature algorithm URI.
    pub(super) fn verifies(&self, algorithm: &str, message: &[u8], signature_bytes: &[u8]) -> bool {
        let verify = |verification: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(verification, key).verify(message, signature_bytes).is_ok()
        };
        let name = algorithm.strip_prefix("http://www.w3.org/2001/04/xmldsig-more#");
        match (self, name) {
            (Self::Rsa(key), Some("rsa-sha256")) => {
                verify(&signature::RSA_PKCS1_2048_8192_SHA256, key)
            }
            (Self::Rsa(key), Some("rsa-sha384")) => {
                verify(&signature::RSA_PKCS1_2048_8192_SHA384, key)
            }
            (Self::Rsa(key), Some("rsa-sha512")) => {
                verify(&signature::RSA_PKCS1_2048_8192_SHA512, key)
            }
            (Self::Ec(key), Some("ecdsa-sha256")) if key.len() == 65 => {
                verify(&signature::ECDSA_P256_SHA256_FIXED, key)
            }
            (Self::Ec(key), Some("ecdsa-sha384")) if key.len() == 97 => {
                verify(&signature::ECDSA_P384_SHA384_FIXED, key)
            }
            _ => false,
        }
    }
}

/// An identity provider's parsed metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SamlMetadata {
    /// The provider's entity id, which is the issuer of its responses.
    pub entity_id: String,
    /// When the metadata expires, if specified.
    pub valid_until: Option<UnixMillis>,
    /// The provider's signing keys.
    pub keys: Vec<SamlKey>,
    /// The URL of the single sign-on service with the HTTP-Redirect binding.
    pub sign_in_url: Option<String>,
}

impl SamlMetadata {
    /// Parses the metadata of one provider. Metadata without a supported key is accepted, but no
    /// response will verify against it.
    ///
    /// # Errors
    ///
    /// [`SamlError::Malformed`] if `text` is not identity provider metadata.
    pub fn parse(text: &str) -> Result<Self, SamlError> {
        let malformed = SamlError::Malformed;
        let document = xml::parse(text, NAMESPACES_MAX)?;
        let root = document.root_element();
        if !xml::is_element(root, METADATA, "EntityDescriptor") {
            return Err(malformed("the root element is not an EntityDescriptor"));
        }
        let entity_id =
            xml::attribute(root, "entityID").filter(|id| (1..=1024).contains(&id.len()));
        let entity_id = entity_id.ok_or(malformed("entityID is missing or too long"))?.to_owned();
        let valid_until = xml::attribute(root, "validUntil")
            .map(|text| UnixMillis::parse(text).ok_or(malformed("validUntil is not a valid date")))
            .transpose()?;
        let mut descriptors = xml::children(root, METADATA, "IDPSSODescriptor").peekable();
        descriptors
            .peek()
            .ok_or(malformed("the metadata does not describe an identity provider"))?;
        let keys: Vec<SamlKey> = descriptors
            .flat_map(|d| xml::children(d, METADATA, "KeyDescriptor"))
            .filter(|d| xml::attribute(*d, "use").is_none_or(|purpose| purpose == "signing"))
            .flat_map(|d| d.descendants().filter(|n| xml::is_element(*n, DSIG, "X509Certificate")))
            .filter_map(|n| {
                let text: String = xml::text(n).split_whitespace().collect();
                SamlKey::from_certificate(&STANDARD.decode(text).ok()?)
            })
            .take(KEYS_MAX)
            .collect();
        let sign_in_url = root
            .descendants()
            .filter(|n| xml::is_element(*n, METADATA, "SingleSignOnService"))
            .find(|n| xml::attribute(*n, "Binding").is_some_and(|b| b.ends_with(":HTTP-Redirect")))
            .and_then(|n| xml::attribute(n, "Location").map(str::to_owned));
        Ok(Self { entity_id, valid_until, keys, sign_in_url })
    }
}

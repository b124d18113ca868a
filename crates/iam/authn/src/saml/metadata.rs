//! Parses an identity provider's SAML metadata: entity id, validity and signing keys.

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use roxmltree::Node;
use tidegate_base::UnixMillis;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::xml::{self, DSIG, METADATA, XmlError};

/// Maximum number of keys used per provider. AWS accepts two.
const KEYS_MAX: usize = 10;
/// Maximum number of namespace declarations. AD FS repeats one for each claim type that it lists.
const NAMESPACES_MAX: usize = 512;
/// Maximum length of an entity ID (SAML metadata, section 2.2.1).
const ENTITY_ID_BYTES_MAX: usize = 1_024;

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
    /// The earliest expiration of the provider and of the elements around it, if any has one.
    pub valid_until: Option<UnixMillis>,
    /// The provider's signing keys.
    pub keys: Vec<SamlKey>,
    /// The URL of the single sign-on service with the HTTP-Redirect binding.
    pub sign_in_url: Option<String>,
}

/// The reason why a document was not accepted as an identity provider's metadata.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// The text is not acceptable XML.
    #[error(transparent)]
    Xml(#[from] XmlError),
    /// The document is not SAML 2.0 metadata.
    #[error(
        "the root element must be an EntityDescriptor or an EntitiesDescriptor in the namespace \
         {METADATA}"
    )]
    Root,
    /// The document describes no identity provider.
    #[error(
        "no entity has an IDPSSODescriptor; use the metadata of the identity provider, not that \
         of a service provider"
    )]
    NoProvider,
    /// The document describes this many identity providers.
    #[error("it describes {0} identity providers; keep only the EntityDescriptor of one")]
    SeveralProviders(usize),
    /// The provider has no valid entity ID.
    #[error("the entityID of the identity provider must have 1 to {ENTITY_ID_BYTES_MAX} bytes")]
    EntityId,
    /// An expiration date is invalid.
    #[error("validUntil must be a date such as 2036-01-01T00:00:00Z")]
    ValidUntil,
}

impl SamlMetadata {
    /// Parses metadata that describes exactly one identity provider, and any number of other
    /// entities. Metadata without a supported key is accepted, but no response will verify against
    /// it.
    ///
    /// # Errors
    ///
    /// A [`MetadataError`] for the first check that fails.
    pub fn parse(text: &str) -> Result<Self, MetadataError> {
        let document = xml::parse(text, NAMESPACES_MAX)?;
        let root = document.root_element();
        let entity = only_provider(root)?;
        let entity_id = xml::attribute(entity, "entityID")
            .filter(|id| (1..=ENTITY_ID_BYTES_MAX).contains(&id.len()))
            .ok_or(MetadataError::EntityId)?;
        let keys: Vec<SamlKey> = provider_descriptors(entity)
            .flat_map(|d| xml::children(d, METADATA, "KeyDescriptor"))
            .filter(|d| xml::attribute(*d, "use").is_none_or(|purpose| purpose == "signing"))
            .flat_map(|d| xml::children(d, DSIG, "KeyInfo"))
            .flat_map(|info| xml::children(info, DSIG, "X509Data"))
            .flat_map(|data| xml::children(data, DSIG, "X509Certificate"))
            .filter_map(|n| {
                let text: String = xml::text(n).split_whitespace().collect();
                SamlKey::from_certificate(&STANDARD.decode(text).ok()?)
            })
            .take(KEYS_MAX)
            .collect();
        let sign_in_url = provider_descriptors(entity)
            .flat_map(|d| xml::children(d, METADATA, "SingleSignOnService"))
            .find(|n| xml::attribute(*n, "Binding").is_some_and(|b| b.ends_with(":HTTP-Redirect")))
            .and_then(|n| xml::attribute(n, "Location").map(str::to_owned));
        Ok(Self {
            entity_id: entity_id.to_owned(),
            valid_until: valid_until(entity)?,
            keys,
            sign_in_url,
        })
    }
}

fn provider_descriptors<'a, 'i>(entity: Node<'a, 'i>) -> impl Iterator<Item = Node<'a, 'i>> {
    xml::children(entity, METADATA, "IDPSSODescriptor")
}

/// Returns the `EntityDescriptor` of the document's only identity provider.
fn only_provider<'a, 'i>(root: Node<'a, 'i>) -> Result<Node<'a, 'i>, MetadataError> {
    let is_entity = |node| xml::is_element(node, METADATA, "EntityDescriptor");
    let is_wrapper = |node| xml::is_element(node, METADATA, "EntitiesDescriptor");
    if !is_entity(root) && !is_wrapper(root) {
        return Err(MetadataError::Root);
    }
    // Only wrappers are searched. An extension or a signature can contain any element.
    let mut pending = vec![root];
    let mut providers = Vec::new();
    while let Some(node) = pending.pop() {
        if is_wrapper(node) {
            pending.extend(node.children());
        } else if is_entity(node) && provider_descriptors(node).next().is_some() {
            providers.push(node);
        }
    }
    match providers.as_slice() {
        [] => Err(MetadataError::NoProvider),
        [provider] => Ok(*provider),
        several => Err(MetadataError::SeveralProviders(several.len())),
    }
}

/// Returns the earliest expiration of an entity and its wrappers (SAML metadata, section 2.3.1).
fn valid_until(entity: Node<'_, '_>) -> Result<Option<UnixMillis>, MetadataError> {
    let texts = entity.ancestors().filter_map(|node| xml::attribute(node, "validUntil"));
    let dates: Option<Vec<UnixMillis>> = texts.map(UnixMillis::parse).collect();
    Ok(dates.ok_or(MetadataError::ValidUntil)?.into_iter().min())
}

#[cfg(test)]
mod tests;

//! Validates uploaded X.509 certificates, their private keys and their chains.

use aws_lc_rs::{
    digest::{SHA256, digest},
    signature::{
        self, ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING,
        ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _, RsaKeyPair, UnparsedPublicKey,
        VerificationAlgorithm,
    },
};
use x509_parser::{
    pem::Pem,
    prelude::{FromDer as _, X509Certificate},
};

/// An invalid certificate or key. The messages match AWS's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// Not a PEM certificate.
    #[error("Unable to parse certificate. Please ensure the certificate is in PEM format.")]
    Malformed,
    /// Not a PEM private key of a supported type.
    #[error(
        "Unable to parse key; the private key must be an unencrypted RSA or EC key in PEM format."
    )]
    MalformedKey,
    /// The private key does not match the certificate.
    #[error("Public key certificate and private key doesn't match.")]
    KeyMismatch,
    /// The chain certificate at this index did not sign its predecessor.
    #[error(
        "Unable to validate certificate chain. The certificate chain must start with the \
         immediate signing certificate, followed by any intermediaries in order. The index \
         within the chain of the invalid certificate is: {0}"
    )]
    BrokenChain(usize),
}

/// Maximum chain length. Longer chains are rejected as malformed.
const CHAIN_MAX: usize = 10;

/// A parsed X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Start of the validity period, in milliseconds since the Unix epoch.
    pub not_before: u64,
    /// End of the validity period, in milliseconds since the Unix epoch.
    pub not_after: u64,
    /// Hex-encoded SHA-256 of the DER encoding.
    pub fingerprint: String,
    der: Vec<u8>,
}

fn millis(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000)
}

fn parse_pem_blocks(text: &str) -> Option<Vec<Pem>> {
    Pem::iter_from_buffer(text.as_bytes()).take(CHAIN_MAX + 1).collect::<Result<_, _>>().ok()
}

/// Returns the verification algorithm for a signature OID and public key length, if supported.
fn algorithm(oid: &str, curve: usize) -> Option<&'static dyn VerificationAlgorithm> {
    Some(match (oid, curve) {
        ("1.2.840.113549.1.1.11", _) => &signature::RSA_PKCS1_2048_8192_SHA256,
        ("1.2.840.113549.1.1.12", _) => &signature::RSA_PKCS1_2048_8192_SHA384,
        ("1.2.840.113549.1.1.13", _) => &signature::RSA_PKCS1_2048_8192_SHA512,
        ("1.2.840.10045.4.3.2", 65) => &signature::ECDSA_P256_SHA256_ASN1,
        ("1.2.840.10045.4.3.2", 97) => &signature::ECDSA_P384_SHA256_ASN1,
        ("1.2.840.10045.4.3.3", 65) => &signature::ECDSA_P256_SHA384_ASN1,
        ("1.2.840.10045.4.3.3", 97) => &signature::ECDSA_P384_SHA384_ASN1,
        ("1.2.840.10045.4.3.4", 133) => &signature::ECDSA_P521_SHA512_ASN1,
        ("1.3.101.112", _) => &signature::ED25519,
        _ => return None,
    })
}

fn is_signed_by(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let key: &[u8] = &issuer.public_key().subject_public_key.data;
    let oid = certificate.signature_algorithm.algorithm.to_id_string();
    let names_match = certificate.issuer() == issuer.subject();
    names_match
        && algorithm(&oid, key.len()).is_some_and(|algorithm| {
            let signed: &[u8] = certificate.tbs_certificate.as_ref();
            UnparsedPublicKey::new(algorithm, key)
                .verify(signed, &certificate.signature_value.data)
                .is_ok()
        })
}

impl Certificate {
    /// Parses a single PEM certificate.
    ///
    /// # Errors
    ///
    /// [`CertificateError::Malformed`] unless the text contains exactly one certificate with no
    /// trailing data.
    pub fn parse(text: &str) -> Result<Self, CertificateError> {
        let blocks = parse_pem_blocks(text).ok_or(CertificateError::Malformed)?;
        let [pem] = blocks.as_slice() else { return Err(CertificateError::Malformed) };
        Self::from_pem(pem)
    }

    fn from_pem(pem: &Pem) -> Result<Self, CertificateError> {
        if pem.label != "CERTIFICATE" {
            return Err(CertificateError::Malformed);
        }
        let (rest, certificate) =
            X509Certificate::from_der(&pem.contents).map_err(|_| CertificateError::Malformed)?;
        if !rest.is_empty() {
            return Err(CertificateError::Malformed);
        }
        Ok(Self {
            not_before: millis(certificate.validity().not_before.timestamp()),
            not_after: millis(certificate.validity().not_after.timestamp()),
            fingerprint: hex::encode(digest(&SHA256, &pem.contents)),
            der: pem.contents.clone(),
        })
    }

    fn parsed(&self) -> Result<X509Certificate<'_>, CertificateError> {
        X509Certificate::from_der(&self.der)
            .map(|(_, c)| c)
            .map_err(|_| CertificateError::Malformed)
    }

    /// Checks that a PEM private key matches this certificate.
    ///
    /// # Errors
    ///
    /// [`CertificateError::MalformedKey`] if the key cannot be parsed, or
    /// [`CertificateError::KeyMismatch`] if it does not match.
    pub fn check_key(&self, text: &str) -> Result<(), CertificateError> {
        let blocks = parse_pem_blocks(text).ok_or(CertificateError::MalformedKey)?;
        // OpenSSL writes an EC key's parameters before the key.
        let mut keys = blocks.iter().filter(|pem| pem.label != "EC PARAMETERS");
        let (Some(pem), None) = (keys.next(), keys.next()) else {
            return Err(CertificateError::MalformedKey);
        };
        let public = public_key(&pem.label, &pem.contents).ok_or(CertificateError::MalformedKey)?;
        if *self.parsed()?.public_key().subject_public_key.data == *public {
            Ok(())
        } else {
            Err(CertificateError::KeyMismatch)
        }
    }

    /// Checks that each certificate in a PEM chain signed its predecessor, starting from this one.
    ///
    /// # Errors
    ///
    /// [`CertificateError::Malformed`] if the chain cannot be parsed, or
    /// [`CertificateError::BrokenChain`] with the index of the first invalid link.
    pub fn check_chain(&self, text: &str) -> Result<(), CertificateError> {
        let blocks = parse_pem_blocks(text).ok_or(CertificateError::Malformed)?;
        if blocks.is_empty() || blocks.len() > CHAIN_MAX {
            return Err(CertificateError::Malformed);
        }
        let mut child = self.clone();
        for (index, pem) in blocks.iter().enumerate() {
            let parent = Self::from_pem(pem)?;
            if !is_signed_by(&child.parsed()?, &parent.parsed()?) {
                return Err(CertificateError::BrokenChain(index));
            }
            child = parent;
        }
        Ok(())
    }
}

/// Returns the public key of a private key, encoded as in a certificate.
fn public_key(label: &str, der: &[u8]) -> Option<Vec<u8>> {
    let rsa = match label {
        "RSA PRIVATE KEY" => RsaKeyPair::from_der(der).ok(),
        "PRIVATE KEY" => RsaKeyPair::from_pkcs8(der).ok(),
        "EC PRIVATE KEY" => None,
        _ => return None,
    };
    if let Some(pair) = rsa {
        return Some(pair.public_key().as_ref().to_vec());
    }
    let curves = [
        &ECDSA_P256_SHA256_ASN1_SIGNING,
        &ECDSA_P384_SHA384_ASN1_SIGNING,
        &ECDSA_P521_SHA512_ASN1_SIGNING,
    ];
    let pair = curves.into_iter().find_map(|c| EcdsaKeyPair::from_private_key_der(c, der).ok())?;
    Some(pair.public_key().as_ref().to_vec())
}

#[cfg(test)]
mod tests;

//! The certificate authority (CA) of a production cluster.

use std::{
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rand::RngExt;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType, SerialNumber, string::Ia5String,
};
use x509_parser::{
    oid_registry::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, parse_x509_certificate, pem::Pem,
};

use super::topology::{Node, Topology};
use crate::{BoxError, files::read};

const DAY: Duration = Duration::from_secs(86_400);
/// The lifetime of the CA that `tidegate init` generates.
pub(super) const CA_DAYS: u32 = 3_650;
/// The lifetime of a node's certificate.
pub(crate) const NODE_DAYS: u32 = 365;

/// A CA that issues node certificates.
pub(crate) struct Ca {
    issuer: Issuer<'static, KeyPair>,
    /// The DER encoding of the issuer's name.
    subject: Vec<u8>,
    bundle: String,
}

/// Returns the parameters of a certificate that is valid for `days` from now.
fn params(name: &str, names: Vec<String>, days: u32) -> Result<CertificateParams, BoxError> {
    let now = rcgen::date_time_ymd(1970, 1, 1) + SystemTime::now().duration_since(UNIX_EPOCH)?;
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, name);
    // Backdated for machines whose clocks are behind.
    params.not_before = now - DAY;
    params.not_after = now + DAY * days;
    // The default is derived from the key, which a renewal keeps.
    params.serial_number = Some(SerialNumber::from_slice(&rand::rng().random::<[u8; 16]>()));
    Ok(params)
}

/// Returns whether a PEM certificate is valid now, and will be for at least `margin`.
pub(super) fn is_valid_for(pem: &str, margin: Duration) -> bool {
    let Some(Ok(pem)) = Pem::iter_from_buffer(pem.as_bytes()).next() else { return false };
    let remaining = pem.parse_x509().ok().and_then(|parsed| parsed.validity().time_to_expiration());
    remaining.is_some_and(|remaining| remaining.unsigned_abs() >= margin)
}

/// Returns whether two PEM certificates name the same CA and the same key of that CA.
pub(super) fn have_same_issuer(first: &str, second: &str) -> bool {
    let issuer = |text: &str| {
        let pem = Pem::iter_from_buffer(text.as_bytes()).next()?.ok()?;
        let certificate = pem.parse_x509().ok()?;
        let key =
            certificate.get_extension_unique(&OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER).ok()??;
        Some((certificate.issuer().as_raw().to_vec(), key.value.to_vec()))
    };
    issuer(first).is_some_and(|first| issuer(second) == Some(first))
}

impl Ca {
    /// Generates a CA. Also returns its private key in PEM format.
    pub(super) fn generate(cluster: &str, days: u32) -> Result<(Self, String), BoxError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let mut params = params(&format!("Tidegate CA for {cluster}"), Vec::new(), days)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let (bundle, pem) = (params.self_signed(&key)?.pem(), key.serialize_pem());
        Ok((Self::from_bundle(bundle, key)?, pem))
    }

    /// Loads an existing CA. The certificate file may be a bundle that contains it.
    pub(crate) fn load(certificate: &Path, key: &Path) -> Result<Self, BoxError> {
        let key = KeyPair::from_pem(&read(key)?)
            .map_err(|_| format!("`{}` is not an unencrypted PEM private key", key.display()))?;
        Ok(Self::from_bundle(read(certificate)?, key)
            .map_err(|error| format!("cannot use the CA `{}`: {error}", certificate.display()))?)
    }

    fn from_bundle(bundle: String, key: KeyPair) -> Result<Self, BoxError> {
        if bundle.contains("PRIVATE KEY") {
            return Err("the file is copied to every node, so it must not contain a key".into());
        }
        for pem in Pem::iter_from_buffer(bundle.as_bytes()).collect::<Result<Vec<_>, _>>()? {
            let certificate = pem.parse_x509()?;
            if *certificate.public_key().subject_public_key.data != *key.public_key_raw() {
                continue;
            }
            if !certificate.is_ca() {
                return Err("it is not a CA certificate".into());
            }
            if !certificate.validity().is_valid() {
                return Err("it has expired or is not yet valid".into());
            }
            let subject = certificate.subject().as_raw().to_vec();
            let issuer = Issuer::from_ca_cert_der(&pem.contents.clone().into(), key)?;
            return Ok(Self { issuer, subject, bundle });
        }
        Err("it contains no certificate for the CA key".into())
    }

    /// Returns the PEM certificates that nodes and clients trust.
    pub(super) fn bundle(&self) -> &str {
        &self.bundle
    }

    /// Issues a node's certificate, in PEM format.
    pub(super) fn issue(
        &self,
        topology: &Topology,
        node: &Node,
        key: &impl PublicKeyData,
    ) -> Result<String, BoxError> {
        let (cluster, id, region) = (&topology.cluster, node.id, &node.region);
        let mut params = params(&format!("n{id}"), topology.certificate_names(node), NODE_DAYS)?;
        let spiffe = format!("spiffe://{cluster}/tidegate/node/{region}/{id}");
        params.subject_alt_names.push(SanType::URI(Ia5String::try_from(spiffe)?));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(key, &self.issuer)?;
        // rcgen keeps only one value of a repeated attribute, as in `DC=example,DC=com`.
        if parse_x509_certificate(certificate.der())?.1.issuer().as_raw() != self.subject {
            return Err("the CA's name repeats an attribute, which init does not support".into());
        }
        Ok(certificate.pem())
    }
}

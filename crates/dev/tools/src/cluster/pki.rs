//! A development cluster's certificate authority (CA) and node certificates.

use std::{fs, io, path::Path};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, string::Ia5String,
};
use tidegate_authn::Secret;
use tidegate_cli::files::{WriteFileError, write_private};

/// Failure to create a certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PkiError {
    #[error("failed to generate a certificate")]
    Certificate(#[from] rcgen::Error),
    #[error("failed to read `{path}`")]
    Read { path: String, source: io::Error },
    #[error(transparent)]
    Write(#[from] WriteFileError),
}

/// A CA that signs node certificates.
pub(crate) struct DevCa {
    issuer: Issuer<'static, KeyPair>,
    cluster: String,
}

impl DevCa {
    /// Creates a CA and writes `ca.pem` and `ca.key` to `dir`.
    pub(crate) fn create(dir: &Path, cluster: &str) -> Result<Self, PkiError> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, format!("Tidegate CA for {cluster}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?;
        write_private(&dir.join("ca.pem"), &certificate.pem())?;
        write_private(&dir.join("ca.key"), &key.serialize_pem())?;
        Ok(Self { issuer: Issuer::new(params, key), cluster: cluster.to_owned() })
    }

    /// Loads the CA that [`Self::create`] wrote to `dir`.
    pub(crate) fn open(dir: &Path, cluster: &str) -> Result<Self, PkiError> {
        let read = |name: &str| {
            let path = dir.join(name);
            fs::read_to_string(&path)
                .map_err(|source| PkiError::Read { path: path.display().to_string(), source })
        };
        let key = KeyPair::from_pem(&read("ca.key")?)?;
        let issuer = Issuer::from_ca_cert_pem(&read("ca.pem")?, key)?;
        Ok(Self { issuer, cluster: cluster.to_owned() })
    }

    /// Writes `node.pem` and `node.key` to `dir`. The certificate covers the node's name, its
    /// SPIFFE ID, the loopback names and `host`.
    pub(crate) fn issue(
        &self,
        dir: &Path,
        number: u64,
        region: &str,
        host: Option<&str>,
    ) -> Result<(), PkiError> {
        let cluster = &self.cluster;
        let mut names = vec![
            format!("n{number}.{cluster}.tidegate"),
            "localhost".to_owned(),
            "127.0.0.1".to_owned(),
        ];
        names.extend(host.map(str::to_owned));
        let mut params = CertificateParams::new(names)?;
        let spiffe = format!("spiffe://{cluster}/tidegate/node/{region}/{number}");
        params.subject_alt_names.push(SanType::URI(Ia5String::try_from(spiffe)?));
        params.distinguished_name.push(DnType::CommonName, format!("n{number}"));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // RFC 5280, section 4.2.1.1. Python 3.13 rejects certificates without this extension.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        write_private(&dir.join("node.pem"), &certificate.pem())?;
        Ok(write_private(&dir.join("node.key"), &key.serialize_pem())?)
    }

    /// Returns a server certificate for `names` and its private key, in PEM format. It has no node
    /// identity, so nodes do not accept it from a peer.
    pub(crate) fn issue_gateway(&self, names: Vec<String>) -> Result<(String, Secret), PkiError> {
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name.push(DnType::CommonName, "gateway");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok((params.signed_by(&key, &self.issuer)?.pem(), Secret::new(key.serialize_pem())))
    }
}

#[cfg(test)]
mod tests;

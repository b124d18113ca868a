//! A development cluster's certificate authority (CA) and the certificates that it issues.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, NameConstraints, SanType, string::Ia5String,
};
use rustls::{
    pki_types::DnsName,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tidegate_net::tls::{PemFile, TlsError};

use super::data_dir::{DataDirError, read, write};

/// The name of every development cluster.
pub(super) const CLUSTER: &str = "dev";
const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Failure to create a certificate.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PkiError {
    #[error("failed to generate a certificate")]
    Certificate(#[from] rcgen::Error),
    #[error("invalid domain or host `{0}`: expected a DNS name or an IP address")]
    InvalidName(String),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// The domains for which clients accept the CA's certificates (RFC 5280, section 4.2.1.10). A
/// developer who trusts the CA thus does not let its key impersonate other sites.
///
/// IP addresses are not constrained. The TLS library of gRPC for Python and C++ does not implement
/// such constraints, and would reject every certificate that contains `127.0.0.1`.
pub(crate) struct PermittedNames(Vec<GeneralSubtree>);

impl PermittedNames {
    /// Permits `localhost`, the nodes' names, `host` and `domains`.
    pub(crate) fn new(host: &str, domains: &[String]) -> Result<Self, PkiError> {
        let nodes = format!("{CLUSTER}.tidegate");
        let names = ["localhost", &nodes, host.trim_matches(['[', ']'])];
        let names = names.into_iter().chain(domains.iter().map(String::as_str));
        let names = names.filter(|name| name.parse::<IpAddr>().is_err());
        let names: BTreeSet<String> = names.map(str::to_ascii_lowercase).collect();
        // An empty name would permit every host. A malformed one makes rustls reject every
        // certificate of the CA.
        let subtree = |name: String| {
            if DnsName::try_from(name.as_str()).is_ok() && !name.ends_with('.') {
                Ok(GeneralSubtree::DnsName(name))
            } else {
                Err(PkiError::InvalidName(name))
            }
        };
        names.into_iter().map(subtree).collect::<Result<_, _>>().map(Self)
    }
}

/// Returns the loopback names and `others`, without duplicates or the brackets of IPv6 addresses.
fn with_loopback<'a>(others: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let names = others.into_iter().chain(LOOPBACK_NAMES);
    let names = names.map(|name| name.trim_matches(['[', ']']).to_ascii_lowercase());
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns a CA certificate in PEM format.
fn ca_certificate(key: &KeyPair, names: &PermittedNames) -> Result<String, PkiError> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, format!("Tidegate CA for {CLUSTER}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: names.0.clone(),
        excluded_subtrees: Vec::new(),
    });
    Ok(params.self_signed(key)?.pem())
}

/// Returns a certificate's subject, and everything that its signature covers.
fn subject_and_contents(certificate: &str) -> Option<(String, Vec<u8>)> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()).ok()?;
    let parsed = pem.parse_x509().ok()?;
    Some((parsed.subject().to_string(), parsed.tbs_certificate.as_ref().to_vec()))
}

/// A CA that signs node certificates.
pub(crate) struct DevCa {
    issuer: Issuer<'static, KeyPair>,
    dir: PathBuf,
}

impl DevCa {
    /// Creates a CA and writes `ca.pem` and `ca.key` to `dir`.
    pub(crate) fn create(dir: &Path, names: &PermittedNames) -> Result<Self, PkiError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        write(dir, "ca.pem", &ca_certificate(&key, names)?)?;
        write(dir, "ca.key", &key.serialize_pem())?;
        Self::open(dir)
    }

    /// Loads the CA that [`Self::create`] wrote to `dir`.
    pub(crate) fn open(dir: &Path) -> Result<Self, PkiError> {
        let key = KeyPair::from_pem(&read(dir, "ca.key")?)?;
        let issuer = Issuer::from_ca_cert_pem(&read(dir, "ca.pem")?, key)?;
        Ok(Self { issuer, dir: dir.to_owned() })
    }

    /// Reissues `ca.pem` if it permits other names. The key stays the same, so the nodes'
    /// certificates remain valid. A CA that the user supplied is left alone.
    pub(crate) fn permit(&self, names: &PermittedNames) -> Result<(), PkiError> {
        let certificate = ca_certificate(self.issuer.key(), names)?;
        if let Some((old_subject, old)) = subject_and_contents(&read(&self.dir, "ca.pem")?)
            && let Some((subject, new)) = subject_and_contents(&certificate)
            && old_subject == subject
            && old != new
        {
            write(&self.dir, "ca.pem", &certificate)?;
        }
        Ok(())
    }

    /// Writes `node.pem` and `node.key` to a node's directory. The certificate covers the node's
    /// name, its SPIFFE ID, the loopback names and `host`.
    pub(crate) fn issue(
        &self,
        number: u64,
        region: &str,
        host: Option<&str>,
    ) -> Result<(), PkiError> {
        let mut names = vec![format!("n{number}.{CLUSTER}.tidegate")];
        names.extend(with_loopback(host));
        let mut params = CertificateParams::new(names)?;
        let spiffe = format!("spiffe://{CLUSTER}/tidegate/node/{region}/{number}");
        params.subject_alt_names.push(SanType::URI(Ia5String::try_from(spiffe)?));
        params.distinguished_name.push(DnType::CommonName, format!("n{number}"));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // RFC 5280, section 4.2.1.1. Python 3.13 rejects certificates without this extension.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        write(&self.dir, &format!("n{number}/node.pem"), &certificate.pem())?;
        Ok(write(&self.dir, &format!("n{number}/node.key"), &key.serialize_pem())?)
    }

    /// Returns a server certificate for `names`. It is not valid for clients, so nodes do not
    /// accept it from a peer.
    fn issue_gateway(&self, names: Vec<String>) -> Result<Arc<CertifiedKey>, PkiError> {
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name.push(DnType::CommonName, "gateway");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let chain = PemFile::from_text("certificate", &params.signed_by(&key, &self.issuer)?.pem());
        Ok(chain.with_key(&PemFile::from_text("key", &key.serialize_pem()))?)
    }
}

/// The certificates of the gateways. A connection to a bucket's host name gets one for that name.
///
/// A wildcard cannot do this. OpenSSL does not match `*.localhost`, because only one label follows
/// the asterisk. rustls considers that name malformed, and under a CA with name constraints it then
/// rejects the certificate for all of its names.
pub(crate) struct GatewayCertificates {
    ca: DevCa,
    /// The endings of the buckets' host names, such as `.localhost`.
    suffixes: Vec<String>,
    default: Arc<CertifiedKey>,
}

impl GatewayCertificates {
    /// Covers the loopback names, `host`, and `domains` with their subdomains.
    pub(crate) fn new(ca: DevCa, host: &str, domains: &[String]) -> Result<Self, PkiError> {
        ca.permit(&PermittedNames::new(host, domains)?)?;
        let names = with_loopback(domains.iter().map(String::as_str).chain([host]));
        let default = ca.issue_gateway(names)?;
        let suffixes = domains.iter().map(|name| format!(".{name}"));
        Ok(Self { ca, suffixes: suffixes.collect(), default })
    }
}

impl std::fmt::Debug for GatewayCertificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GatewayCertificates").finish_non_exhaustive()
    }
}

impl ResolvesServerCert for GatewayCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // rustls has validated the name and converted it to lowercase.
        let name = hello.server_name().unwrap_or_default().trim_end_matches('.');
        if self.suffixes.iter().any(|suffix| name.ends_with(suffix)) {
            // This costs about as much as the handshake, so it needs no cache.
            self.ca.issue_gateway(vec![name.to_owned()]).ok()
        } else {
            Some(Arc::clone(&self.default))
        }
    }
}

#[cfg(test)]
mod tests;

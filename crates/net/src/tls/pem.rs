//! Reads and parses PEM files. No error contains any of their contents.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject},
    sign::CertifiedKey,
};
use tidegate_authn::certificate_thumbprint;
use tidegate_base::UnixMillis;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::{TlsError, provider};

/// Maximum size of a file. A bundle of all public CAs has about 250 KiB.
const PEM_FILE_BYTES_MAX: u64 = 4 << 20;

/// The contents of a file of certificates or of a private key.
#[derive(Clone, PartialEq, Eq)]
pub struct PemFile {
    path: PathBuf,
    bytes: Vec<u8>,
}

impl std::fmt::Debug for PemFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PemFile").field("path", &self.path).finish_non_exhaustive()
    }
}

impl PemFile {
    /// Wraps text that does not come from a file. Errors refer to it as `name`.
    pub fn from_text(name: &str, text: &str) -> Self {
        Self { path: name.into(), bytes: text.into() }
    }

    pub(super) fn read(path: &Path) -> Result<Self, TlsError> {
        let read = || {
            let mut bytes = Vec::new();
            let length = File::open(path)?.take(PEM_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
            if length as u64 == PEM_FILE_BYTES_MAX {
                return Err(io::Error::from(io::ErrorKind::FileTooLarge));
            }
            // A byte order mark would hide the first section.
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec();
            Ok(Self { path: path.to_owned(), bytes })
        };
        read().map_err(|error| {
            let path = path.display().to_string();
            if path.contains("-----") || path.contains('\n') {
                return TlsError("a setting contains PEM text instead of a file's path".into());
            }
            TlsError(format!("failed to read `{path}`: {error}"))
        })
    }

    pub(super) fn path(&self) -> std::path::Display<'_> {
        self.path.display()
    }

    /// Returns an error about this file. `problem` completes a sentence that starts with its path.
    pub(super) fn error(&self, problem: impl std::fmt::Display) -> TlsError {
        TlsError(format!("`{}` {problem}", self.path()))
    }

    /// Returns the file's certificates, of which there is at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let found = CertificateDer::pem_slice_iter(&self.bytes).collect::<Result<Vec<_>, _>>();
        let found = found.map_err(|_| self.error("is not valid PEM"))?;
        if found.is_empty() {
            return Err(self.error("contains no PEM certificate"));
        }
        Ok(found)
    }

    /// Returns the file's certificates as trusted CAs.
    pub fn roots(&self) -> Result<RootCertStore, TlsError> {
        let mut roots = RootCertStore::empty();
        for ca in self.certificates()? {
            roots.add(ca).map_err(|e| self.error(format!("contains an invalid CA: {e}")))?;
        }
        Ok(roots)
    }

    /// Combines this certificate chain with its private key.
    pub fn with_key(&self, key: &Self) -> Result<Arc<CertifiedKey>, TlsError> {
        let der = PrivateKeyDer::from_pem_slice(&key.bytes)
            .map_err(|_| key.error("contains no unencrypted PEM private key"))?;
        match CertifiedKey::from_der(self.certificates()?, der, &provider()) {
            Ok(certified) => Ok(Arc::new(certified)),
            Err(rustls::Error::InconsistentKeys(_)) => {
                Err(self.error(format!("does not match the private key in `{}`", key.path())))
            }
            Err(e) => Err(self.error(format!("cannot be used with `{}`: {e}", key.path()))),
        }
    }

    /// Returns the validity period of each certificate.
    pub(super) fn periods(&self) -> Result<Vec<Period>, TlsError> {
        let period = |der: &CertificateDer<'_>| {
            let (_, parsed) = X509Certificate::from_der(der)
                .map_err(|_| self.error("contains a malformed certificate"))?;
            let millis =
                |seconds| UnixMillis(u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000));
            let validity = parsed.validity();
            Ok(Period {
                start: millis(validity.not_before.timestamp()),
                end: millis(validity.not_after.timestamp()),
            })
        };
        self.certificates()?.iter().map(period).collect()
    }

    /// Checks that the first certificate is valid now, by the clock that handshakes use.
    pub(super) fn check_period(&self) -> Result<(), TlsError> {
        match self.periods()?.first() {
            Some(period) if period.end < now() => {
                Err(self.error(format!("expired on {}", period.end)))
            }
            Some(period) if now() < period.start => {
                Err(self.error(format!("is not valid before {}", period.start)))
            }
            _ => Ok(()),
        }
    }

    /// Checks that at least one certificate has not expired.
    pub(super) fn check_any_unexpired(&self) -> Result<(), TlsError> {
        if self.periods()?.iter().all(|period| period.end < now()) {
            return Err(self.error("contains only expired certificates"));
        }
        Ok(())
    }
}

/// The validity period of a certificate.
pub(super) struct Period {
    start: UnixMillis,
    pub(super) end: UnixMillis,
}

fn now() -> UnixMillis {
    UnixMillis(UnixTime::now().as_secs().saturating_mul(1_000))
}

/// Returns a certificate's common name and the start of its fingerprint.
pub(super) fn display_name(certificate: &CertificateDer<'_>) -> String {
    let parsed = X509Certificate::from_der(certificate).ok();
    let name = parsed.as_ref().and_then(|(_, parsed)| parsed.subject().iter_common_name().next());
    let name = name.and_then(|name| name.as_str().ok()).unwrap_or("CA");
    format!("{name} ({:.8})", certificate_thumbprint(certificate))
}

/// Returns the DNS names of the first certificate in `chain`.
pub(super) fn dns_names(chain: &[CertificateDer<'_>]) -> Vec<String> {
    let parsed = chain.first().and_then(|leaf| X509Certificate::from_der(leaf).ok());
    let Some((_, parsed)) = parsed else { return Vec::new() };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return Vec::new() };
    let dns = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(dns) => Some((*dns).to_owned()),
        _ => None,
    };
    names.value.general_names.iter().filter_map(dns).collect()
}

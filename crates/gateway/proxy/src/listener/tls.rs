//! A listener's certificate, which can be replaced while it serves.

use std::sync::Arc;

use tidegate_net::tls::{self, FileKind, PemFile, Reloadable, Reloader, TlsError};
use tokio_rustls::TlsAcceptor;

use crate::TlsIdentity;

/// Returns an acceptor that presents the current contents of the identity's files.
pub(crate) fn acceptor(
    identity: &TlsIdentity,
    reloader: &Reloader,
) -> Result<TlsAcceptor, TlsError> {
    let certificate = match identity {
        TlsIdentity::Files { certificate, key } => reloader.load(
            [(FileKind::Chain("listener"), certificate.as_path()), (FileKind::Key, key.as_path())],
            |[chain, key]| chain.with_key(key),
        )?,
        TlsIdentity::Pem { certificate, key } => {
            let key = PemFile::from_text("key", key.expose());
            Reloadable::fixed(PemFile::from_text("certificate", certificate).with_key(&key)?)
        }
    };
    tls::acceptor(Arc::new(certificate), &["http/1.1"])
}

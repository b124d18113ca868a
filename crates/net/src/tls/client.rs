//! Connections to the gRPC port of a node, for gateways and joining nodes.

use std::{io, path::Path, sync::Arc};

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tonic::transport::{Channel, Endpoint, Uri};

use super::{
    FileKind, Reloadable, Reloader, TlsError, system_roots,
    trust::{self, Trust},
};
use crate::platform::{BoxedIo, Platform as _, TokioPlatform};

/// Opens gRPC channels that follow changes to a CA file.
#[derive(Clone, Debug)]
pub struct GrpcConnector(Reloadable<Trust>);

impl GrpcConnector {
    /// Trusts the CAs in the file `ca`, or else the system's.
    pub fn new(ca: Option<&Path>, reloader: &Reloader) -> Result<Self, TlsError> {
        Ok(Self(match ca {
            Some(path) => reloader
                .load([(FileKind::ClusterCas, path)], |[ca]| Trust::new(ca.roots()?, None))?,
            None => Reloadable::fixed(Trust::new(system_roots(), None)?),
        }))
    }

    /// Trusts the cluster's CAs, and sends no server name. A node then presents its node
    /// certificate, even if its client certificate also covers the host.
    pub fn for_node_certificates(ca: &Path) -> Result<Self, TlsError> {
        let mut trust = Trust::new(super::PemFile::read(ca)?.roots()?, None)?;
        Arc::make_mut(&mut trust.config).enable_sni = false;
        Ok(Self(Reloadable::fixed(trust)))
    }

    /// Returns a channel to `url` (`https://host:port`) that connects on first use. `configure`
    /// sets its timeouts.
    pub fn channel(&self, url: &Uri, configure: impl FnOnce(Endpoint) -> Endpoint) -> Channel {
        let (this, target) = (self.clone(), url.clone());
        let connector = tower::service_fn(move |_: Uri| {
            let (this, target) = (this.clone(), target.clone());
            async move { this.connect(&target).await.map(TokioIo::new) }
        });
        // tonic would attempt its own handshake for an `https` endpoint.
        configure(Endpoint::from_static("http://node").origin(url.clone()))
            .connect_with_connector_lazy(connector)
    }

    /// Connects to `url` and verifies the server's certificate for its host.
    pub async fn connect(&self, url: &Uri) -> io::Result<BoxedIo> {
        let host = url.host().ok_or_else(|| io::Error::other(format!("`{url}` has no host")))?;
        // An IPv6 address has brackets in a URL but not in a certificate.
        let host = host.trim_matches(['[', ']']);
        let name = &ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let platform = &TokioPlatform::new();
        let addresses = platform.resolve(host, url.port_u16().unwrap_or(443)).await?;
        tidegate_dial::race(addresses, |address| async move {
            let io = platform.connect(&address.to_string()).await?;
            trust::connect(&self.0, name.clone(), io).await.map(|(io, _)| io)
        })
        .await
    }
}

//! Logs why a listener rejected a connection.

use std::{io, net::IpAddr};

use rustls::InvalidMessage;

use crate::{log_throttle::LogThrottle, proxy_protocol::InvalidHeader, tls};

/// A listener's log of rejected connections. Each kind of reason is logged once a minute, so that
/// a port scan does not hide a misconfigured load balancer.
#[derive(Debug, Default)]
pub(crate) struct RejectionLog {
    listener: String,
    limit: LogThrottle,
    timeout: LogThrottle,
    proxy_header: LogThrottle,
    wrong_protocol: LogThrottle,
    certificate: LogThrottle,
    other: LogThrottle,
}

impl RejectionLog {
    /// Creates the log of the listener at the address `listener`.
    pub(crate) fn new(listener: String) -> Self {
        Self { listener, ..Self::default() }
    }

    /// Logs a connection that exceeded the listener's limit.
    pub(crate) fn limit_reached(&self, source: IpAddr) {
        self.log(&self.limit, source, "too many connections");
    }

    /// Logs a connection that did not start with the listener's protocol.
    pub(crate) fn wrong_protocol(&self, source: IpAddr, expected: &str) {
        let reason = format!(
            "not {expected}; if a load balancer sends a PROXY protocol header from this address, \
             configure it as a trusted proxy"
        );
        self.log(&self.wrong_protocol, source, &reason);
    }

    /// Logs a failure to read the PROXY protocol header or to complete the TLS handshake.
    pub(crate) fn handshake_failed(&self, source: IpAddr, error: &io::Error) {
        use io::ErrorKind::{
            BrokenPipe, ConnectionAborted, ConnectionReset, PermissionDenied, TimedOut,
            UnexpectedEof,
        };
        let is_header =
            error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<InvalidHeader>);
        let throttle = match (tls::cause(error), error.kind()) {
            _ if is_header => &self.proxy_header,
            (Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)), _) => {
                return self.wrong_protocol(source, "TLS");
            }
            (Some(rustls::Error::InvalidCertificate(_)), _) | (_, PermissionDenied) => {
                &self.certificate
            }
            (_, TimedOut) => return self.log(&self.timeout, source, "the handshake timed out"),
            (_, ConnectionAborted) => return self.limit_reached(source),
            // The client closed the connection, as the health check of a load balancer does.
            (_, UnexpectedEof | ConnectionReset | BrokenPipe) => {
                tracing::debug!(%source, %error, "connection closed during the handshake");
                return;
            }
            _ => &self.other,
        };
        self.log(throttle, source, &error.to_string());
    }

    fn log(&self, throttle: &LogThrottle, source: IpAddr, reason: &str) {
        let listener = &self.listener;
        if throttle.is_due() {
            tracing::warn!(%listener, %source, reason, "rejected a connection");
        } else {
            tracing::debug!(%listener, %source, reason, "rejected a connection");
        }
    }
}

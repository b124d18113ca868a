//! Warns about expiring certificates. An expired one otherwise looks like a network partition.

use std::time::Duration;

use tidegate_cluster::Cluster;
use tidegate_net::telemetry::metrics::CertificateLabel;
use tidegate_policy::UnixMillis;

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// How long before expiry the warnings start.
const WARN_BEFORE: Duration = Duration::from_hours(30 * 24);
/// The interval between warnings.
const WARN_INTERVAL: Duration = Duration::from_hours(24);

/// Exports certificate expiry times, and warns daily about those less than 30 days away.
pub(crate) struct CertExpiry {
    /// The expiry time of the console's own certificate, if it has one.
    pub(crate) console: Option<UnixMillis>,
}

impl Controller for CertExpiry {
    const NAME: &'static str = "cert_expiry";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let (node, ca) = cluster.health.certificate_expiry;
        let all = [("node", node), ("ca", ca), ("console", self.console)];
        for (certificate, expiry) in all {
            let Some(expiry) = expiry else { continue };
            let seconds = i64::try_from(expiry.0 / 1_000).unwrap_or(i64::MAX);
            let label = CertificateLabel { certificate };
            cluster.metrics.certificate_expiration.get_or_create(&label).set(seconds);
            if let Some(warning) = warning(expiry, cluster.platform.real_wall()) {
                tracing::warn!(certificate, "{warning}");
            }
        }
        Ok(Requeue::After(WARN_INTERVAL))
    }
}

fn warning(expiry: UnixMillis, now: UnixMillis) -> Option<String> {
    let Some(remaining) = expiry.0.checked_sub(now.0) else {
        return Some(
            "certificate has expired and peers reject this node; issue a new one and \
             restart the node"
                .into(),
        );
    };
    let remaining = Duration::from_millis(remaining);
    let days = remaining.as_secs() / (24 * 3_600);
    (remaining < WARN_BEFORE).then(|| {
        format!("certificate expires in {days} days; issue a new one and restart the node")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_thirty_days_before_expiry() {
        const DAY: u64 = 24 * 3_600 * 1_000;
        let now = UnixMillis(1_000 * DAY);
        let warning_at = |expiry| warning(UnixMillis(expiry), now);
        assert_eq!(warning_at(1_030 * DAY), None);
        assert!(warning_at(1_030 * DAY - 1).unwrap().contains("in 29 days"));
        assert!(warning_at(1_000 * DAY - 1).unwrap().contains("has expired"));
    }
}

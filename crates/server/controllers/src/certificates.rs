//! Reloads certificates, and warns about expiring ones. An expired certificate otherwise looks
//! like a network partition.

use std::time::Duration;

use tidegate_base::UnixMillis;
use tidegate_cluster::Cluster;
use tidegate_net::telemetry::metrics::CertificateLabel;

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// How long before expiry the warnings start.
const WARN_BEFORE: Duration = Duration::from_hours(30 * 24);
/// The interval between warnings.
const WARN_INTERVAL: Duration = Duration::from_hours(24);

/// Reloads changed TLS files and exports their state. Warns daily about certificates that expire
/// in less than 30 days.
#[derive(Default)]
pub(crate) struct Certificates {
    /// The monotonic time at which warnings were last considered. `None` before the first pass.
    warned_at: Option<Duration>,
}

impl Controller for Certificates {
    const NAME: &'static str = "certificates";

    async fn triggered(&mut self, cluster: &Cluster) {
        if self.warned_at.is_some() {
            cluster.health().certificates.next_check().await;
        }
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        if !cluster.platform.tls() {
            return Ok(Requeue::Done);
        }
        let (status, now) = (cluster.health().certificates.status(), cluster.platform.monotonic());
        let is_warning_due = self.warned_at.is_none_or(|at| now.saturating_sub(at) > WARN_INTERVAL);
        if is_warning_due {
            self.warned_at = Some(now);
        }
        for (certificate, expiry) in status.expirations {
            let seconds = i64::try_from(expiry.0 / 1_000).unwrap_or(i64::MAX);
            let label = CertificateLabel { certificate };
            cluster.metrics.certificate_expiration.get_or_create(&label).set(seconds);
            if is_warning_due && let Some(warning) = warning(expiry, cluster.platform.real_wall()) {
                tracing::warn!(certificate, "{warning}");
            }
        }
        cluster.metrics.tls_reload_failing.set(i64::from(!status.errors.is_empty()));
        Ok(Requeue::NOW)
    }
}

fn warning(expiry: UnixMillis, now: UnixMillis) -> Option<String> {
    let Some(remaining) = expiry.0.checked_sub(now.0) else {
        return Some("certificate has expired; replace its file with a new one".into());
    };
    let remaining = Duration::from_millis(remaining);
    let days = remaining.as_secs() / (24 * 3_600);
    (remaining < WARN_BEFORE)
        .then(|| format!("certificate expires in {days} days; replace its file with a new one"))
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

//! Certificates that end or are refused, said aloud: nodes that refuse each other's look like a network that is cut.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_policy::UnixMillis;
use tokio::time::Instant;

use tidegate_cluster::cluster::Cluster;
use tidegate_net::telemetry::metrics::CertificateLabel;

/// From when on the end of a certificate is warned of, before it comes.
const WARN_BEFORE: Duration = Duration::from_hours(30 * 24);
/// How often it is warned of.
const WARN_EVERY: Duration = Duration::from_hours(24);
/// Pause between two reports of the same.
const SAY_EVERY: Duration = Duration::from_mins(1);

/// Warns every day of what ends within 30 days, or has ended.
pub async fn run(cluster: Arc<Cluster>, console: Option<UnixMillis>) {
    let (node, authority) = cluster.own.expires;
    let ends = [("node", node), ("authority", authority), ("console", console)];
    for (certificate, ends) in ends {
        let Some(ends) = ends else { continue };
        let seconds = i64::try_from(ends.0 / 1_000).unwrap_or(i64::MAX);
        cluster
            .metrics
            .certificate_ends
            .get_or_create(&CertificateLabel { certificate })
            .set(seconds);
    }
    loop {
        for (certificate, ends) in ends {
            if let Some(warning) = ends.and_then(|e| warning(e, cluster.platform.real_wall())) {
                tracing::warn!(certificate, "{warning}");
            }
        }
        tokio::time::sleep(WARN_EVERY).await;
    }
}

fn warning(ends: UnixMillis, now: UnixMillis) -> Option<String> {
    let Some(left) = ends.0.checked_sub(now.0) else {
        return Some("the certificate has ended: others refuse this node; issue a new one and start the node with it".into());
    };
    let left = Duration::from_millis(left);
    let days = left.as_secs() / (24 * 3_600);
    (left < WARN_BEFORE).then(|| {
        format!("the certificate ends in {days} days: issue a new one and start the node with it")
    })
}

/// Says something of other nodes once a minute at most: they try again twice a second.
#[derive(Debug, Default)]
pub struct Seldom(Mutex<Option<Instant>>);

impl Seldom {
    /// Whether it may be said again now. Then it counts as said.
    pub fn is_due(&self) -> bool {
        let mut told = self.0.lock();
        let due = told.is_none_or(|told| told.elapsed() >= SAY_EVERY);
        if due {
            *told = Some(Instant::now());
        }
        due
    }
}

/// Names certificates of other nodes that were refused.
#[derive(Debug, Default)]
pub struct Refused(Seldom);

impl Refused {
    /// Looks at why a handshake with `peer` failed.
    pub fn look(&self, peer: &str, error: &io::Error) {
        let Some(why) = refusal(error) else { return };
        if self.0.is_due() {
            tracing::warn!("the certificate of {peer} is refused: {why}");
        }
    }
}

/// Why a certificate was refused, where a handshake failed of that.
fn refusal(error: &io::Error) -> Option<String> {
    match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(why) => Some(why.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
    use tidegate_replica::NodeId;

    use super::*;
    use tidegate_cluster::config;
    use tidegate_net::tls::NodeTls;

    /// The files of a node whose certificate ends with `year`.
    fn node(folder: &Path, ca: &Issuer<'_, KeyPair>, number: u64, year: i32) -> NodeTls {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![format!("n{number}.test.tidegate")]).unwrap();
        params.not_after = date_time_ymd(year, 12, 31);
        let [certificate, private] = ["pem", "key"].map(|e| folder.join(format!("{number}.{e}")));
        std::fs::write(&certificate, params.signed_by(&key, ca).unwrap().pem()).unwrap();
        std::fs::write(&private, key.serialize_pem()).unwrap();
        let tls = config::Tls { ca: folder.join("ca.pem"), certificate, key: private };
        NodeTls::load(&tls, "test").unwrap()
    }

    #[tokio::test]
    async fn nodes_say_whose_certificate_has_ended() {
        let folder = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = params.self_signed(&key).unwrap();
        std::fs::write(folder.path().join("ca.pem"), ca.pem()).unwrap();
        let ca = Issuer::new(params, key);
        let ended = node(folder.path(), &ca, 1, 2001);
        let good = node(folder.path(), &ca, 2, 4000);
        for (dials, to, accepts) in [(&good, 1, &ended), (&ended, 2, &good)] {
            let (near, far) = tokio::io::duplex(1 << 16);
            let (dialled, accepted) = tokio::join!(
                dials.dial_peer(Box::new(near), NodeId(to)),
                accepts.accept_peer(Box::new(far)),
            );
            let errors = [dialled.err(), accepted.err()];
            let why: Vec<_> = errors.iter().flatten().filter_map(refusal).collect();
            assert!(matches!(&why[..], [why] if why.contains("expired")), "{errors:?}");
        }
    }

    #[test]
    fn the_end_is_warned_of_from_thirty_days_on() {
        const DAY: u64 = 24 * 3_600 * 1_000;
        let now = UnixMillis(1_000 * DAY);
        let said = |ends| warning(UnixMillis(ends), now);
        assert_eq!(said(1_030 * DAY), None);
        assert!(said(1_030 * DAY - 1).unwrap().contains("in 29 days"));
        assert!(said(1_000 * DAY - 1).unwrap().contains("has ended"));
    }
}

//! Tests of loading, validating and reloading certificates.

use std::fs;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{reload::Trigger, *};

struct Ca {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    fn new(name: &str) -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self { pem: params.self_signed(&key).unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// Returns a certificate for `nodes` that expires at the end of `year`, and its key.
    fn issue(&self, nodes: &[u64], year: i32) -> (String, String) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let names: Vec<_> = nodes.iter().map(|node| node_name("test", NodeId(*node))).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.not_after = date_time_ymd(year, 12, 31);
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }
}

struct Files(TempDir);

impl Files {
    fn new(ca: &str, (certificate, key): &(String, String)) -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        files.write("ca.pem", ca);
        files.write("node.pem", certificate);
        files.write("node.key", key);
        files
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn load(&self, node: u64) -> Result<NodeTls, TlsError> {
        let [ca, certificate, key] =
            ["ca.pem", "node.pem", "node.key"].map(|name| self.0.path().join(name));
        let files = TlsFiles { ca, certificate, key, ..TlsFiles::default() };
        NodeTls::load(&files, "test", NodeId(node))
    }
}

/// Connects `client` to `server`, which is node `to`, and returns both ends.
async fn connect(client: &NodeTls, server: &NodeTls, to: u64) -> io::Result<(BoxedIo, BoxedIo)> {
    let (near, far) = tokio::io::duplex(1 << 16);
    let (dialed, accepted) = tokio::join!(
        client.dial_peer(Box::new(near), NodeId(to)),
        server.accept_peer(Box::new(far)),
    );
    let (mut dialed, mut accepted) = (dialed?, accepted?.0);
    // This also delivers the session tickets.
    transfer(&mut accepted, &mut dialed).await?;
    Ok((dialed, accepted))
}

async fn transfer(from: &mut BoxedIo, to: &mut BoxedIo) -> io::Result<u8> {
    from.write_u8(1).await?;
    from.flush().await?;
    to.read_u8().await
}

#[test]
fn rejects_unusable_files_at_startup_and_on_reload() {
    let ca = Ca::new("ours");
    let good = ca.issue(&[1], 4000);
    for (bad, reason) in [
        (ca.issue(&[2], 4001), "is not the certificate of node n1"),
        (ca.issue(&[1, 2], 4001), "and no other node"),
        (ca.issue(&[1], 2001), "expired on 2001-12-31"),
        (Ca::new("theirs").issue(&[1], 4001), "was not issued by a CA in"),
        (Ca::new("ours").issue(&[1], 4001), "was not issued by a CA in"),
        ((ca.issue(&[1], 4001).0, good.1.clone()), "does not match the private key"),
        ((String::new(), good.1.clone()), "contains no PEM certificate"),
        ((good.0.clone(), good.1.replace('\n', " ")), "contains no unencrypted PEM private key"),
    ] {
        let files = Files::new(&ca.pem, &good);
        let reloader = files.load(1).unwrap().reloader;
        let before = reloader.status();
        files.write("node.pem", &bad.0);
        files.write("node.key", &bad.1);
        let error = files.load(1).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        reloader.check(Trigger::Request);
        assert_eq!(reloader.status(), ReloadStatus { errors: vec![error], ..before.clone() });
        files.write("node.pem", &good.0);
        files.write("node.key", &good.1);
        reloader.check(Trigger::Timer);
        assert_eq!(reloader.status(), before);
    }
}

#[test]
fn waits_until_files_stop_changing() {
    let ca = Ca::new("ours");
    let files = Files::new(&ca.pem, &ca.issue(&[1], 4000));
    let reloader = files.load(1).unwrap().reloader;
    let (before, (certificate, key)) = (reloader.status(), ca.issue(&[1], 4001));
    for (name, text) in [("node.pem", certificate), ("node.key", key)] {
        files.write(name, &text);
        reloader.check(Trigger::Timer);
        assert_eq!(reloader.status(), before);
    }
    reloader.check(Trigger::Timer);
    assert!(reloader.status().expiration("node") > before.expiration("node"));
}

#[tokio::test]
async fn removing_a_ca_closes_only_its_connections() {
    let (old, new) = (Ca::new("old"), Ca::new("new"));
    let both = old.pem.clone() + &new.pem;
    let files = Files::new(&both, &new.issue(&[1], 4000));
    let node = files.load(1).unwrap();
    let renewed = Files::new(&both, &new.issue(&[2], 4000)).load(2).unwrap();
    let outdated = Files::new(&both, &old.issue(&[3], 4000)).load(3).unwrap();
    let mut kept = connect(&renewed, &node, 1).await.unwrap();
    let mut inbound = connect(&outdated, &node, 1).await.unwrap();
    let mut outbound = connect(&node, &outdated, 3).await.unwrap();

    files.write("ca.pem", &new.pem);
    node.reloader.check(Trigger::Request);
    transfer(&mut kept.0, &mut kept.1).await.unwrap();
    transfer(&mut inbound.0, &mut inbound.1).await.unwrap_err();
    transfer(&mut outbound.1, &mut outbound.0).await.unwrap_err();
    transfer(&mut outbound.0, &mut outbound.1).await.unwrap_err();
    // Neither side resumes a session from before the change.
    assert!(connect(&outdated, &node, 1).await.is_err());
    assert!(connect(&node, &outdated, 3).await.is_err());
}

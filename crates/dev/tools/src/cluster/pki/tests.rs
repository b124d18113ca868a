//! Clients in other languages accept the certificates of a development cluster with their default
//! checks.

use std::{path::Path, process::Command, sync::Arc};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        crypto::aws_lc_rs,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    },
};

use super::*;

fn acceptor(dir: &Path) -> TlsAcceptor {
    let certificate = CertificateDer::from_pem_file(dir.join("n1/node.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("n1/node.key")).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = builder.unwrap().with_no_client_auth().with_single_cert(vec![certificate], key);
    TlsAcceptor::from(Arc::new(config.unwrap()))
}

/// Responds to every request with an empty page.
async fn serve(listener: TcpListener, acceptor: TlsAcceptor) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let acceptor = acceptor.clone();
        tokio::spawn(async move {
            // A client that rejects the certificate reports the failure itself.
            let Ok(mut stream) = acceptor.accept(stream).await else { return };
            let mut head = [0; 4096];
            let _read = stream.read(&mut head).await;
            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
            let _written = stream.write_all(response).await;
            let _closed = stream.shutdown().await;
        });
    }
}

/// Asserts that a client accepts a node's certificate. It is run with `arguments`, the server's URL
/// and the CA file.
async fn check(program: &str, arguments: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    DevCa::create(dir.path(), &PermittedNames::new("localhost", &[]).unwrap()).unwrap();
    // Reopen the CA from its files, as `--add-node` does.
    let ca = DevCa::open(dir.path()).unwrap();
    ca.issue(1, "eu-central-1", None).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://127.0.0.1:{}/", listener.local_addr().unwrap().port());
    tokio::spawn(serve(listener, acceptor(dir.path())));
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/cluster/pki/clients");
    let mut command = Command::new(program);
    command.current_dir(scripts).args(arguments).arg(url);
    if program == "curl" {
        command.arg("--cacert");
    }
    command.arg(dir.path().join("ca.pem"));
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap();
    let output = output.unwrap_or_else(|error| panic!("failed to run `{program}`: {error}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "`{program}` rejected the certificate:\n{stderr}");
}

#[tokio::test]
#[ignore = "integration tier"]
async fn python_accepts_the_certificate() {
    check("python3", &["strict.py"]).await;
}

#[tokio::test]
#[ignore = "integration tier"]
async fn nodejs_accepts_the_certificate() {
    check("node", &["client.mjs"]).await;
}

#[tokio::test]
#[ignore = "integration tier"]
async fn go_accepts_the_certificate() {
    check("go", &["run", "client.go"]).await;
}

#[tokio::test]
#[ignore = "integration tier"]
async fn java_accepts_the_certificate() {
    check("java", &["Client.java"]).await;
}

#[tokio::test]
#[ignore = "integration tier"]
async fn curl_accepts_the_certificate() {
    check("curl", &["--silent", "--show-error", "--fail", "--url"]).await;
}

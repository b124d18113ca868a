//! Checks how connections end: by shutdown, by expiry and by eviction.

use http_body_util::Full;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream},
    sync::mpsc,
    time::Instant,
};

use super::*;
use crate::platform::{AcceptFuture, Listener};

/// The bytes that a connection buffers in each direction.
pub(crate) const SOCKET_BUFFER_BYTES: usize = 32 << 10;
const SECOND: Duration = Duration::from_secs(1);

struct MemoryListener(mpsc::UnboundedReceiver<DuplexStream>);

impl Listener for MemoryListener {
    fn accept(&mut self) -> AcceptFuture<'_> {
        Box::pin(async {
            let Some(io) = self.0.recv().await else { return pending().await };
            Ok((Box::new(io) as BoxedIo, [127, 0, 0, 1].into()))
        })
    }

    fn local_address(&self) -> String {
        "memory".to_owned()
    }
}

/// Returns a listener and a function that connects to it.
pub(crate) fn listen() -> (Box<dyn Listener>, impl Fn() -> DuplexStream) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let connect = move || {
        let (client, server) = tokio::io::duplex(SOCKET_BUFFER_BYTES);
        sender.send(server).unwrap();
        client
    };
    (Box::new(MemoryListener(receiver)), connect)
}

/// Sends a request, and returns everything that arrives until the server closes the connection.
pub(crate) async fn exchange(mut io: DuplexStream, request: &str) -> String {
    io.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    io.read_to_string(&mut response).await.unwrap();
    response
}

/// Returns a server that responds after two seconds. A request for `/login` authenticates.
fn slow_server() -> Server {
    Server::new(Versions::Http1And2, |request, peer| async move {
        if request.uri() == "/login" {
            peer.slot.as_ref().unwrap().trust();
        }
        sleep(2 * SECOND).await;
        Ok(Response::new(Full::new(Bytes::from("done"))))
    })
}

#[tokio::test(start_paused = true)]
async fn a_stopping_server_finishes_requests_until_the_drain_timeout() {
    for (drain_timeout, is_answered) in [(Duration::MAX, true), (SECOND / 2, false)] {
        let ((listener, connect), stop) = (listen(), watch::Sender::new(false));
        let server = Server { stop: Some(stop.subscribe()), drain_timeout, ..slow_server() };
        let (connections, started) = (server.connections.clone(), Instant::now());
        let serving = tokio::spawn(server.serve(Acceptor::plain(listener, 8)));
        let _idle = connect();
        let busy = tokio::spawn(exchange(connect(), "GET / HTTP/1.1\r\n\r\n"));
        sleep(SECOND).await;
        assert_eq!(connections.get(), 2);
        stop.send_replace(true);
        serving.await.unwrap();
        assert_eq!(busy.await.unwrap().ends_with("done"), is_answered);
        assert_eq!(started.elapsed(), SECOND + drain_timeout.min(SECOND));
        assert_eq!(connections.get(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn only_unauthenticated_connections_expire_or_are_evicted() {
    let (listener, connect) = listen();
    let acceptor = Acceptor::plain(listener, 2);
    let (overflows, started) = (acceptor.overflows.clone(), Instant::now());
    let server = Server { unauthenticated_timeout: Some(10 * SECOND), ..slow_server() };
    tokio::spawn(server.serve(acceptor));
    let login = || tokio::spawn(exchange(connect(), "GET /login HTTP/1.1\r\n\r\n"));

    let first = login();
    assert!(exchange(connect(), "GET / HTTP/1.1\r\n\r\n").await.ends_with("done"));
    assert_eq!(started.elapsed(), 10 * SECOND);

    let (idle, second) = (connect(), login());
    assert_eq!(exchange(idle, "").await, "");
    assert_eq!(started.elapsed(), 10 * SECOND);

    sleep(60 * SECOND).await;
    assert_eq!(exchange(connect(), "").await, "", "every connection is trusted");
    assert_eq!(overflows.get(), 2);
    assert!(!first.is_finished() && !second.is_finished());
}

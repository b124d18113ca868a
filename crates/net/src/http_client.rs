//! Plain HTTP requests from the CLI to a health or admin port. Nodes use [`crate::egress`].

use std::io::{self, ErrorKind};

use bytes::Bytes;
use http::{Response, header::HOST, request::Builder};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use crate::platform::{BoxFuture, Platform as _, TokioPlatform};

/// Sends a request to `address` (`host:port`), and reads a response body of at most `limit` bytes.
/// The caller sets the timeout.
///
/// # Errors
///
/// The error's kind is `UnexpectedEof` if the server closes the connection without a response, and
/// `InvalidData` if the response is not HTTP.
pub fn send(
    address: &str,
    request: Builder,
    body: String,
    limit: usize,
) -> BoxFuture<io::Result<Response<Bytes>>> {
    let request = request.header(HOST, address).body(Full::<Bytes>::from(body));
    let connect = TokioPlatform::new().connect(address);
    Box::pin(async move {
        let (io, request) = (TokioIo::new(connect.await?), request.map_err(io::Error::other)?);
        let (mut sender, connection) = http1::handshake(io).await.map_err(to_io_error)?;
        // The task ends when the sender and the body are dropped.
        tokio::spawn(connection);
        let (head, body) = sender.send_request(request).await.map_err(to_io_error)?.into_parts();
        let body = Limited::new(body, limit).collect().await.map_err(io::Error::other)?;
        Ok(Response::from_parts(head, body.to_bytes()))
    })
}

fn to_io_error(error: hyper::Error) -> io::Error {
    if error.is_incomplete_message() || error.is_canceled() {
        io::Error::new(ErrorKind::UnexpectedEof, error)
    } else if error.is_parse() {
        io::Error::new(ErrorKind::InvalidData, error)
    } else {
        io::Error::other(error)
    }
}

#[cfg(test)]
mod tests {
    use http::Request;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn reports_why_there_is_no_response() {
        for (reply, expected) in [
            ("HTTP/1.1 503 Unavailable\r\n\r\nbody", Ok((503, Bytes::from("body")))),
            ("HTTP/1.1 200 OK\r\n\r\nlong body", Err(ErrorKind::Other)),
            ("SSH-2.0\r\n", Err(ErrorKind::InvalidData)),
            ("", Err(ErrorKind::UnexpectedEof)),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            tokio::spawn(async move {
                let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                stream.write_all(reply.as_bytes()).await.unwrap();
            });
            let result = send(&address, Request::get("/"), String::new(), 4)
                .await
                .map_err(|error| error.kind());
            assert_eq!(result.map(|r| (r.status().as_u16(), r.into_body())), expected, "{reply}");
        }
    }
}

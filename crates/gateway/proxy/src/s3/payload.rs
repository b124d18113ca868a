//! Passes a client's body through the payload decoder, into memory or to the upstream.

use std::{io, pin::pin};

use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Request, request::Parts};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tidegate_gateway_protocol::{
    Error, ErrorKind, UpstreamBody,
    payload::{Algorithm, Checksum, Decoder, Encoder, Step},
    s3::{Forward, Operation, form::FILE_BYTES_MAX},
    signature::Signature,
};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    authorize,
    body::{BUFFERING_TIMEOUT, ClientBody, PROGRESS_TIMEOUT, Response, timed_out},
    buckets::UploadTarget,
    spool::Spool,
    state::Gateway,
    upstream::WRITE_TIMEOUT,
};

/// The number of pieces of an upload that can wait for the upstream's connection.
const PIECES_QUEUED: usize = 2;
/// Allowance for the chunk headers and the trailer of a buffered body.
const FRAMING_BYTES: usize = 64 << 10;

/// The body of an S3 request, which is verified as it is read.
pub(crate) struct Payload<'a> {
    gateway: &'a Gateway,
    signature: Option<&'a Signature>,
    body: &'a mut ClientBody,
    /// The file in `body`, if that is a form.
    file: Option<Box<Spool>>,
    decoder: Decoder,
    input: Bytes,
}

impl<'a> Payload<'a> {
    /// Checks the headers that describe the body, without reading it.
    pub(crate) fn new(
        gateway: &'a Gateway,
        head: &Parts,
        signature: Option<&'a Signature>,
        body: &'a mut ClientBody,
        file: Option<Box<Spool>>,
    ) -> Result<Self, Error> {
        let decoder = Decoder::new(head, signature.map(|signature| &signature.signed))?;
        Ok(Self { gateway, signature, body, file, decoder, input: Bytes::new() })
    }

    /// If the body is a form, receives its file, which is decoded from then on.
    async fn receive_file(&mut self, limit: u64) -> Result<(), Error> {
        if let Some(file) = &mut self.file {
            self.decoder = Decoder::new(Box::pin(file.fill(self.body, limit)).await?, None)?;
        }
        Ok(())
    }

    /// Returns the decoded and verified body, which may have at most `limit` bytes, and the body as
    /// it was received.
    pub(crate) async fn collect(&mut self, limit: usize) -> Result<(Bytes, Bytes), Error> {
        // The request has not been authorized yet, so it does not get the time of an upload.
        timeout(BUFFERING_TIMEOUT, self.receive_file(limit as u64)).await.map_err(timed_out)??;
        let received = self.body.read_all(limit + FRAMING_BYTES).await?;
        self.input = received.clone();
        let mut decoded = BytesMut::new();
        loop {
            match self.next().await? {
                Step::Start(framing) if framing.content_length() > limit as u64 => {
                    let message = format!("The request body exceeds the limit of {limit} bytes");
                    return Err(Error::new(ErrorKind::TooLarge, message));
                }
                Step::Data(data) => decoded.extend_from_slice(&data),
                Step::Done(_) => return Ok((decoded.freeze(), received)),
                _ => {}
            }
        }
    }

    /// Returns the algorithm of the checksum that the request declares.
    pub(super) fn algorithm(&self) -> Option<Algorithm> {
        self.decoder.algorithm()
    }

    /// Streams the body to the upstream. If it fails verification, the upstream's connection is
    /// closed before the declared length has been sent.
    pub(super) async fn upload(
        mut self,
        forward: &Forward,
        mut request: Request<UpstreamBody>,
        target: UploadTarget<'_>,
    ) -> Result<Response, Error> {
        self.receive_file(FILE_BYTES_MAX).await?;
        let upstream = &self.gateway.upstream;
        let Step::Start(framing) = self.next().await? else {
            return Err(Error::new(ErrorKind::IncompleteBody, "The request body is malformed"));
        };
        target.check(self.signature).await?;
        let length = framing.content_length();
        let encoder = forward.encoder(&framing, request.headers_mut());
        let verified_parts = &self.gateway.verified_parts;
        let (sender, mut receiver) = mpsc::channel(PIECES_QUEUED);
        let frames = futures::stream::poll_fn(move |cx| {
            receiver
                .poll_recv(cx)
                .map(|data| data.map(|data| Ok::<_, io::Error>(Frame::data(data))))
        });
        let mut exchange = pin!(upstream.upload(request, StreamBody::new(frames).boxed_unsync()));
        let mut pump = pin!(self.pump(sender, encoder, length, &target));
        let (checksum, mut response) = tokio::select! {
            biased;
            checksum = &mut pump => {
                let checksum = checksum?;
                let response = timeout(WRITE_TIMEOUT, exchange).await;
                (checksum, response.map_err(|error| upstream.failed(&error))??)
            }
            response = &mut exchange => {
                let response = response?;
                if !response.status().is_success() {
                    return Ok(response);
                }
                // Success is reported only for a body that has been verified.
                (pump.await?, response)
            }
        };
        if !response.status().is_success() {
            return Ok(response);
        }
        if let Some(Checksum { algorithm, value }) = &checksum
            && let Ok(value) = HeaderValue::try_from(value)
        {
            response.headers_mut().insert(algorithm.header(), value);
        }
        if forward.head().operation() == Operation::UploadPart {
            verified_parts.lock().insert(forward, response.headers(), length, checksum);
        }
        Ok(response)
    }

    /// Sends the decoded body to `sender`, and returns its checksum.
    async fn pump(
        &mut self,
        sender: mpsc::Sender<Bytes>,
        mut encoder: Encoder,
        mut remaining: u64,
        target: &UploadTarget<'_>,
    ) -> Result<Option<Checksum>, Error> {
        let (upstream, sender) = (&self.gateway.upstream, &sender);
        // If the upstream has closed the connection, its response reports the reason.
        let send = |piece| async move {
            let sent = timeout(PROGRESS_TIMEOUT, sender.send(piece)).await;
            sent.map(drop).map_err(|error| upstream.failed(&error))
        };
        loop {
            match self.next().await? {
                Step::Data(data) => {
                    remaining = remaining.saturating_sub(data.len() as u64);
                    if remaining == 0 {
                        target.check(self.signature).await?;
                    }
                    for piece in encoder.encode(data) {
                        send(piece).await?;
                    }
                }
                Step::Done(checksum) => {
                    if let Some(trailer) = encoder.finish(checksum.as_ref()) {
                        send(trailer).await?;
                    }
                    return Ok(checksum);
                }
                _ => {}
            }
        }
    }

    /// Returns the next `Start`, `Data` or `Done` step.
    async fn next(&mut self) -> Result<Step, Error> {
        loop {
            let is_end = self.file.as_deref().map_or(self.body.is_finished(), Spool::is_finished);
            match (self.decoder.step(&mut self.input, is_end)?, self.signature) {
                (Step::NeedInput, _) => {
                    self.input = match &mut self.file {
                        Some(file) => file.next().await?,
                        None => self.body.next().await?.unwrap_or_default(),
                    };
                }
                (Step::Verify(batch), Some(signature)) => {
                    Box::pin(authorize::verify_chunks(self.gateway, &signature.credential, &batch))
                        .await?;
                    self.decoder.confirm(batch);
                }
                // The decoder fails at its next step, because the batch is not confirmed.
                (Step::Verify(_), None) => {}
                (step, _) => return Ok(step),
            }
        }
    }
}

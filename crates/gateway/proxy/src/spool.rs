//! Holds the file of a browser upload until it is complete.
//!
//! Every store needs an object's length in advance, and a form does not declare it: any number of
//! ignored fields can follow the file. A large file is kept in a temporary file that has no name,
//! so nothing is left behind after a crash.

use std::{io, time::Duration};

use bytes::{Bytes, BytesMut};
use http::{header::CONTENT_LENGTH, request::Parts};
use tidegate_gateway_protocol::{Error, ErrorKind, s3::form::FileReader};
use tidegate_net::budget::Charge;
use tokio::{
    fs::File,
    io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _},
    time::timeout,
};

use crate::body::{ClientBody, timed_out};

/// The content that is collected before it is written to the file.
const BUFFER_BYTES: usize = 64 << 10;
/// Maximum time to receive a file.
const SPOOL_TIMEOUT: Duration = Duration::from_hours(2);

/// The file of a browser upload.
pub(crate) struct Spool {
    /// The head of the equivalent `PutObject` request.
    head: Parts,
    reader: FileReader,
    /// The size of the temporary file, in MiB.
    charge: Charge,
    /// The content that is not in `file`.
    buffer: BytesMut,
    file: Option<File>,
    /// The number of bytes that have been received and not yet returned.
    size: u64,
}

fn failed(error: &io::Error) -> Error {
    tracing::error!(%error, "cannot use a temporary file for a browser upload; check TMPDIR");
    Error::new(ErrorKind::Unavailable, "The gateway cannot store the upload. Please try again.")
}

impl Spool {
    pub(crate) fn new(head: Parts, reader: FileReader, charge: Charge) -> Self {
        Self { head, reader, charge, buffer: BytesMut::new(), file: None, size: 0 }
    }

    /// Reads the rest of the form, whose file may have at most `limit` bytes. Returns the head of
    /// the request that has the file as its body.
    pub(crate) async fn fill(
        &mut self,
        body: &mut ClientBody,
        limit: u64,
    ) -> Result<&Parts, Error> {
        self.reader.restrict(0..=limit);
        timeout(SPOOL_TIMEOUT, self.receive(body)).await.map_err(timed_out)??;
        self.head.headers.insert(CONTENT_LENGTH, self.reader.finish()?.into());
        if self.file.is_some() {
            self.write().await.map_err(|error| failed(&error))?;
        }
        if let Some(file) = &mut self.file {
            file.rewind().await.map_err(|error| failed(&error))?;
        }
        Ok(&self.head)
    }

    async fn receive(&mut self, body: &mut ClientBody) -> Result<(), Error> {
        let mut input = Some(Bytes::new());
        while let Some(data) = input {
            let content = self.reader.push(&data)?;
            self.size += content.len() as u64;
            self.buffer.extend_from_slice(&content);
            if self.buffer.len() > BUFFER_BYTES {
                let mebibytes = u32::try_from(self.size.div_ceil(1 << 20)).unwrap_or(u32::MAX);
                self.charge.set(mebibytes as usize);
                self.write().await.map_err(|error| failed(&error))?;
            }
            input = body.next().await?;
        }
        Ok(())
    }

    /// Moves the buffer to the temporary file.
    async fn write(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tokio::task::spawn_blocking(tempfile::tempfile).await??.into()),
        };
        file.set_max_buf_size(2 * BUFFER_BYTES);
        file.write_all(&std::mem::take(&mut self.buffer)).await?;
        file.flush().await
    }

    /// Returns whether [`Self::next`] has returned the whole file.
    pub(crate) fn is_finished(&self) -> bool {
        self.size == 0
    }

    /// Returns the next bytes of a file that has been received.
    pub(crate) async fn next(&mut self) -> Result<Bytes, Error> {
        if let Some(file) = &mut self.file {
            self.buffer.reserve(2 * BUFFER_BYTES);
            if file.read_buf(&mut self.buffer).await.map_err(|error| failed(&error))? == 0 {
                return Err(failed(&io::ErrorKind::UnexpectedEof.into()));
            }
        }
        self.size = self.size.saturating_sub(self.buffer.len() as u64);
        Ok(self.buffer.split().freeze())
    }
}

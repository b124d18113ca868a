//! The `aws-chunked` encoding.
//!
//! ```text
//! SIZE[;chunk-signature=HEX] CRLF DATA CRLF    zero or more times
//! 0[;chunk-signature=HEX] CRLF
//! [x-amz-checksum-NAME:BASE64 CRLF [x-amz-trailer-signature:HEX CRLF]]
//! CRLF
//! ```

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use tidegate_authn::sigv4::parse_hex;

use super::{Batch, incomplete};
use crate::Error;

/// Maximum size of a chunk's header line, or of everything after the last chunk.
const FRAMING_BYTES_MAX: usize = 512;
/// Minimum size of a signed chunk other than the last, as in S3. It limits the RPCs per byte.
const SIGNED_CHUNK_BYTES_MIN: u64 = 8192;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Header,
    /// Inside a chunk, with this many bytes left.
    Data(u64),
    AfterData,
    Trailer,
}

/// An incremental parser.
pub(super) struct Chunked {
    position: Position,
    /// The incomplete line or trailer.
    buffer: Vec<u8>,
    /// The signatures that await verification, if chunks are signed.
    batch: Option<Batch>,
    /// The running hash and the signature of the current signed chunk.
    current: Option<(digest::Context, [u8; 32])>,
    had_short_chunk: bool,
    /// The name of the declared trailer.
    trailer: Option<&'static str>,
}

impl Chunked {
    pub(super) fn new(batch: Option<Batch>, trailer: Option<&'static str>) -> Self {
        let (position, buffer) = (Position::Header, Vec::new());
        Self { position, buffer, batch, current: None, had_short_chunk: false, trailer }
    }

    pub(super) fn take_batch(&mut self, is_end: bool) -> Option<Batch> {
        self.batch.as_mut()?.take(is_end)
    }

    /// Consumes data or up to one line of framing, and returns the data.
    pub(super) fn read(&mut self, input: &mut Bytes) -> Result<Bytes, Error> {
        if let Position::Data(left) = self.position {
            let data = input.split_to(usize::try_from(left).unwrap_or(usize::MAX).min(input.len()));
            if let Some((hash, _)) = &mut self.current {
                hash.update(&data);
            }
            let left = left - data.len() as u64;
            self.position = if left == 0 { Position::AfterData } else { Position::Data(left) };
            return Ok(data);
        }
        let newline = input.iter().take(FRAMING_BYTES_MAX).position(|b| *b == b'\n');
        let length = newline.map_or(input.len(), |index| index + 1);
        if self.buffer.len() + length > FRAMING_BYTES_MAX {
            return Err(incomplete("a chunk header or the trailer is too long"));
        }
        self.buffer.extend_from_slice(&input.split_to(length));
        if newline.is_none() || self.position == Position::Trailer {
            return Ok(Bytes::new());
        }
        if self.position == Position::Header {
            self.start_chunk()?;
        } else if self.buffer == b"\r\n" {
            self.end_chunk(Position::Header);
        } else {
            return Err(incomplete("a chunk is longer than its declared size"));
        }
        self.buffer.clear();
        Ok(Bytes::new())
    }

    fn start_chunk(&mut self) -> Result<(), Error> {
        let (size, signature) = parse_header(&self.buffer)
            .filter(|(_, signature)| signature.is_some() == self.batch.is_some())
            .ok_or_else(|| incomplete("a chunk header is malformed"))?;
        self.current = signature.map(|signature| (digest::Context::new(&SHA256), signature));
        if size == 0 {
            self.end_chunk(Position::Trailer);
            return Ok(());
        }
        if self.had_short_chunk {
            return Err(Error::service(
                403,
                "InvalidChunkSizeError",
                "Only the last chunk is allowed to have a size less than 8192 bytes",
            ));
        }
        self.had_short_chunk = signature.is_some() && size < SIGNED_CHUNK_BYTES_MIN;
        self.position = Position::Data(size);
        Ok(())
    }

    fn end_chunk(&mut self, next: Position) {
        if let (Some(batch), Some((hash, signature))) = (&mut self.batch, self.current.take()) {
            batch.push_chunk(&hash.finish(), signature);
        }
        self.position = next;
    }

    /// Checks that the body is complete, and returns the value of the declared trailer.
    pub(super) fn finish(&mut self) -> Result<Option<String>, Error> {
        if self.position != Position::Trailer {
            return Err(incomplete("the body ends before its final chunk"));
        }
        let malformed = || incomplete("the trailer is malformed or differs from `x-amz-trailer`");
        let Some(name) = self.trailer else {
            return if self.buffer == b"\r\n" { Ok(None) } else { Err(malformed()) };
        };
        let text = str::from_utf8(&self.buffer).ok().filter(|text| text.ends_with("\n\r\n"));
        // Some clients end the checksum's line with LF, followed by CRLF.
        let mut lines = text.ok_or_else(malformed)?.lines().filter(|line| !line.is_empty());
        let mut field = |expected: &str| {
            let (name, value) = lines.next()?.split_once(':')?;
            name.eq_ignore_ascii_case(expected).then(|| value.trim_matches(' '))
        };
        let value = field(name).ok_or_else(malformed)?;
        if let Some(batch) = &mut self.batch {
            let signature = field("x-amz-trailer-signature").and_then(parse_hex);
            let hash = digest::digest(&SHA256, format!("{name}:{value}\n").as_bytes());
            batch.push_trailer(&hash, signature.ok_or_else(malformed)?);
        }
        if lines.next().is_some() { Err(malformed()) } else { Ok(Some(value.to_owned())) }
    }
}

/// Returns a chunk's size and signature.
fn parse_header(line: &[u8]) -> Option<(u64, Option<[u8; 32]>)> {
    let line = str::from_utf8(line).ok()?.strip_suffix("\r\n")?;
    let (size, signature) = match line.split_once(";chunk-signature=") {
        Some((size, signature)) => (size, Some(parse_hex(signature)?)),
        None => (line, None),
    };
    if size.len() > 16 || !size.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    Some((u64::from_str_radix(size, 16).ok()?, signature))
}

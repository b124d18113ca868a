//! The encoding of blocks, log entries and outbox rows: protobuf, compressed with LZ4.

use bytes::Bytes;
use prost::Message;

/// Malformed input, which a correct node never produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid audit log block")]
pub struct InvalidBlock;

/// Encodes and compresses a message. The first four bytes are its uncompressed size.
pub(crate) fn compress(message: &impl Message) -> Bytes {
    lz4_flex::block::compress_prepend_size(&message.encode_to_vec()).into()
}

/// Reverses [`compress`]. Input that exceeds `bytes_max`, compressed or not, is rejected before
/// anything is allocated for it.
pub(crate) fn decompress<M: Message + Default>(
    bytes: &[u8],
    bytes_max: usize,
) -> Result<M, InvalidBlock> {
    let (size, compressed) = lz4_flex::block::uncompressed_size(bytes).map_err(|_| InvalidBlock)?;
    if size.max(compressed.len()) > bytes_max {
        return Err(InvalidBlock);
    }
    let decompressed = lz4_flex::block::decompress(compressed, size).map_err(|_| InvalidBlock)?;
    if decompressed.len() != size {
        return Err(InvalidBlock);
    }
    M::decode(Bytes::from(decompressed)).map_err(|_| InvalidBlock)
}

//! The descriptors of the gRPC API, which almost every command needs at its start.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::DescriptorPool;

use crate::BoxError;

/// A `google.protobuf.FileDescriptorSet`.
#[derive(Message)]
struct FileSet {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

/// A `google.protobuf.FileDescriptorProto` without `source_code_info`. Its comments and positions
/// would take more time to load than everything else. The definitions stay encoded.
#[derive(Message)]
struct File {
    #[prost(string, optional, tag = "1")]
    name: Option<String>,
    #[prost(string, optional, tag = "2")]
    package: Option<String>,
    #[prost(string, repeated, tag = "3")]
    dependencies: Vec<String>,
    #[prost(bytes = "vec", repeated, tag = "4")]
    messages: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "5")]
    enums: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "6")]
    services: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "7")]
    extensions: Vec<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "8")]
    options: Option<Vec<u8>>,
    #[prost(string, optional, tag = "12")]
    syntax: Option<String>,
}

fn load() -> Result<DescriptorPool, BoxError> {
    let without_comments = FileSet::decode(tidegate_proto::FILE_DESCRIPTORS)?.encode_to_vec();
    Ok(DescriptorPool::decode(without_comments.as_slice())?)
}

/// Returns the descriptors of the gRPC API.
pub(crate) fn pool() -> Result<DescriptorPool, BoxError> {
    // Decoding takes milliseconds, and a list needs the descriptors for each of its items.
    static POOL: LazyLock<Result<DescriptorPool, String>> =
        LazyLock::new(|| load().map_err(|error| error.to_string()));
    Ok(POOL.clone()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_comments_are_left_out() {
        let full = DescriptorPool::decode(tidegate_proto::FILE_DESCRIPTORS).unwrap();
        let loaded = pool().unwrap();
        for file in full.files() {
            let mut expected = file.file_descriptor_proto().clone();
            expected.source_code_info = None;
            let found = loaded.get_file_by_name(file.name()).unwrap();
            assert_eq!(found.file_descriptor_proto(), &expected);
        }
    }
}

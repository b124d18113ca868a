//! JSON and YAML output, and the function through which commands write to stdout. Human-readable
//! output is in `human.rs`.

use std::io::Write as _;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::Value;

use super::BoxError;

/// Output format of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum OutputFormat {
    /// Human-readable text
    #[default]
    Table,
    /// The full response, with the API's field names
    Json,
    /// Like json, in YAML
    Yaml,
}

/// Returns the descriptors of the gRPC API.
pub(crate) fn descriptor_pool() -> Result<DescriptorPool, BoxError> {
    Ok(DescriptorPool::decode(tidegate_proto::FILE_DESCRIPTORS)?)
}

/// Converts a message to JSON, including fields that have default values.
pub(crate) fn message_to_json(message: &DynamicMessage) -> Result<Value, BoxError> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false)
        .stringify_64_bit_integers(false);
    Ok(message.serialize_with_options(serde_json::value::Serializer, &options)?)
}

/// Converts a generated message with the full protobuf name `name` to JSON.
pub(crate) fn proto_to_json(name: &str, message: &impl Message) -> Result<Value, BoxError> {
    message_to_json(&to_dynamic(name, message)?)
}

/// Converts a generated message to a reflective one.
pub(crate) fn to_dynamic(name: &str, message: &impl Message) -> Result<DynamicMessage, BoxError> {
    let descriptor: MessageDescriptor = descriptor_pool()?
        .get_message_by_name(name)
        .ok_or_else(|| format!("message {name} not found in the protobuf descriptors"))?;
    Ok(DynamicMessage::decode(descriptor, message.encode_to_vec().as_slice())?)
}

/// Writes to stdout.
///
/// # Errors
///
/// Fails if the pipe is closed, as with `| head`. The program then exits quietly.
pub fn print(text: &str) -> Result<(), BoxError> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

/// Escapes control characters other than newlines, so that untrusted text is safe to print.
pub(crate) fn escape_control(text: &str) -> String {
    let escape = |c: char| {
        if c.is_control() && c != '\n' { c.escape_unicode().collect() } else { c.to_string() }
    };
    text.chars().map(escape).collect()
}

/// Prints `value` as JSON or YAML. Returns `false` without printing if the format is `table`.
pub fn print_structured(format: OutputFormat, value: &Value) -> Result<bool, BoxError> {
    match format {
        OutputFormat::Table => return Ok(false),
        OutputFormat::Json => print(&format!("{}\n", serde_json::to_string_pretty(value)?))?,
        OutputFormat::Yaml => print(&serde_yaml_ng::to_string(value)?)?,
    }
    Ok(true)
}

/// Prints `value` as JSON or YAML, or the result of `text` if the format is `table`.
pub(crate) fn print_result(
    format: OutputFormat,
    value: &Value,
    text: impl FnOnce() -> String,
) -> Result<(), BoxError> {
    if print_structured(format, value)? { Ok(()) } else { print(&text()) }
}

/// Prints one item of a stream as a JSON line or YAML document. Returns `false` without printing if
/// the format is `table`.
pub(crate) fn print_structured_item(format: OutputFormat, value: &Value) -> Result<bool, BoxError> {
    match format {
        OutputFormat::Table => return Ok(false),
        OutputFormat::Json => print(&format!("{value}\n"))?,
        OutputFormat::Yaml => print(&format!("---\n{}", serde_yaml_ng::to_string(value)?))?,
    }
    Ok(true)
}

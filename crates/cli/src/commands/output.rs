//! JSON and YAML output, and the functions through which all output passes. They escape whatever
//! could control a terminal. Human-readable output is in `human.rs`.

use std::io::Write as _;

use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::Value;
use tidegate_base::text::{escape, escape_multiline};

use super::{BoxError, descriptors};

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
    let descriptor: MessageDescriptor = descriptors::pool()?
        .get_message_by_name(name)
        .ok_or_else(|| format!("message {name} not found in the protobuf descriptors"))?;
    Ok(DynamicMessage::decode(descriptor, message.encode_to_vec().as_slice())?)
}

/// Returns the string at a dotted `path` in a message, unless it is missing or empty.
pub(crate) fn string_field(message: &DynamicMessage, path: &str) -> Option<String> {
    if let Some((head, rest)) = path.split_once('.') {
        return string_field(message.get_field_by_name(head)?.as_message()?, rest);
    }
    message.get_field_by_name(path)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// Merges the members of two JSON objects. Those of `extra` take precedence.
pub(crate) fn merge(mut value: Value, extra: Value) -> Value {
    if let (Value::Object(members), Value::Object(extra)) = (&mut value, extra) {
        members.extend(extra);
    }
    value
}

/// Escapes what a terminal or a CI runner would interpret, and keeps line breaks.
///
/// A name needs no line break to issue a command to a runner. GitHub Actions accepts `::name` at
/// the start of a line, as in a table's first column, and `##[name]` anywhere. Azure Pipelines
/// accepts `##vso[name]`.
pub fn sanitize(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for line in escape_multiline(text).split_inclusive('\n') {
        match line.trim_start().strip_prefix("::") {
            // An IPv6 address such as `::1` is not a command.
            Some(rest) if !rest.starts_with(|c: char| c.is_ascii_digit()) => {
                safe += &line.replacen(':', r"\u003a", 1);
            }
            _ => safe += line,
        }
    }
    safe.replace("##[", r"#\u0023[").replace("##vso[", r"#\u0023vso[")
}

/// Writes to stdout, with unprintable characters escaped. JSON keeps its value.
///
/// Line breaks are kept. Put untrusted text into a table, or [`escape`] it, so that it cannot add
/// lines.
///
/// # Errors
///
/// Fails if the pipe is closed, as with `| head`. The program then exits quietly.
pub fn print(text: &str) -> Result<(), BoxError> {
    write_stdout(&sanitize(text))
}

fn write_stdout(text: &str) -> Result<(), BoxError> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    Ok(out.flush()?)
}

/// Writes a line to stdout. `style` has the parameters of an ANSI color sequence, or is empty.
pub(crate) fn print_styled(line: &str, style: &'static str) -> Result<(), BoxError> {
    let line = sanitize(&escape(line));
    write_stdout(&match style {
        "" => format!("{line}\n"),
        _ => format!("\u{1b}[{style}m{line}\u{1b}[0m\n"),
    })
}

/// Like [`print`], but writes to stderr.
pub fn eprint(text: &str) {
    tidegate_net::telemetry::stderr::write(sanitize(text));
}

/// Formats a message and writes it to stderr as exactly one line.
macro_rules! notice {
    ($($argument:tt)*) => {{
        let message = format!($($argument)*);
        $crate::commands::output::eprint(&format!("{}\n", tidegate_base::text::escape(&message)))
    }};
}
pub(crate) use notice;

/// Serializes `value` as YAML. Escapes are valid only in double quotes, which the serializer does
/// not always choose, so a value that needs them is written in YAML's JSON subset.
fn to_yaml(value: &Value) -> Result<String, BoxError> {
    let yaml = tidegate_yaml::to_string(value)?;
    Ok(if sanitize(&yaml) == yaml { yaml } else { format!("{value:#}\n") })
}

/// Prints `value` as JSON or YAML. Returns `false` without printing if the format is `table`.
pub fn print_structured(format: OutputFormat, value: &Value) -> Result<bool, BoxError> {
    match format {
        OutputFormat::Table => return Ok(false),
        OutputFormat::Json => print(&format!("{}\n", serde_json::to_string_pretty(value)?))?,
        OutputFormat::Yaml => print(&to_yaml(value)?)?,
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
        OutputFormat::Yaml => print(&format!("---\n{}", to_yaml(value)?))?,
    }
    Ok(true)
}

//! Human-readable output: tables and field lists.

use std::{fmt::Write as _, io::IsTerminal, time::Duration};

use comfy_table::{ContentArrangement, presets};
use prost_reflect::{DynamicMessage, MapKey, ReflectMessage, Value};
use tidegate_base::{ArnRef, text::escape, units};

use super::{BoxError, document::pretty_print, output};

/// Shortens an ARN to its resource, such as `user/ada`. Returns other names unchanged.
pub(crate) fn short_arn(name: &str) -> &str {
    ArnRef::parse(name).map_or(name, |arn| arn.resource)
}

/// Formats a duration in a unit that suits its size.
pub(crate) fn format_duration(d: Duration) -> String {
    match d.as_micros() {
        0 => "0 ms".to_owned(),
        1..1_000 => format!("{:.1} ms", d.as_secs_f64() * 1e3),
        1_000..10_000_000 => format!("{} ms", d.as_millis()),
        _ => format!("{:.1} s", d.as_secs_f64()),
    }
}

/// Formats a protobuf duration, or `-` if it is absent.
pub fn format_proto_duration(d: Option<&prost_types::Duration>) -> String {
    let convert =
        |d: &prost_types::Duration| Duration::new(d.seconds.unsigned_abs(), d.nanos.unsigned_abs());
    d.map_or_else(|| "-".to_owned(), |d| format_duration(convert(d)))
}

/// Formats a time as RFC 3339, without a fraction of a second.
pub(crate) fn whole_seconds(time: prost_types::Timestamp) -> String {
    prost_types::Timestamp { nanos: 0, ..time }.to_string()
}

/// A table whose cells are escaped, so that their text cannot add rows.
pub(crate) struct Table(comfy_table::Table);

impl Table {
    pub(crate) fn add_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        let cells = cells.into_iter().map(|cell| escape(cell.as_ref()).into_owned());
        self.0.add_row(cells.collect::<Vec<_>>());
    }
}

/// Creates an empty table. Borders are drawn only on a terminal.
pub(crate) fn new_table<S: AsRef<str>>(header: &[S]) -> Table {
    let mut table = comfy_table::Table::new();
    let preset =
        if std::io::stdout().is_terminal() { presets::UTF8_BORDERS_ONLY } else { presets::NOTHING };
    if std::io::stdout().is_terminal() {
        table.set_content_arrangement(ContentArrangement::Dynamic);
    }
    table.load_style(preset).set_header(header.iter().map(|h| h.as_ref().replace('_', " ")));
    Table(table)
}

/// Renders a table. Trailing whitespace is trimmed if stdout is not a terminal.
pub(crate) fn render_table(table: &Table) -> String {
    let text = table.0.to_string();
    if std::io::stdout().is_terminal() {
        return text + "\n";
    }
    text.lines().fold(String::new(), |all, line| {
        all + line.strip_prefix(' ').unwrap_or(line).trim_end() + "\n"
    })
}

/// Renders a table that has one row for each item of `rows`.
pub(crate) fn format_table(
    header: &[&str],
    rows: impl IntoIterator<Item = impl IntoIterator<Item = impl AsRef<str>>>,
) -> String {
    let mut table = new_table(header);
    for row in rows {
        table.add_row(row);
    }
    render_table(&table)
}

fn format_map_key(key: &MapKey) -> String {
    match key {
        MapKey::Bool(v) => v.to_string(),
        MapKey::I32(v) => v.to_string(),
        MapKey::I64(v) => v.to_string(),
        MapKey::U32(v) => v.to_string(),
        MapKey::U64(v) => v.to_string(),
        MapKey::String(v) => escape(v).into_owned(),
    }
}

fn format_field(message: &DynamicMessage, name: &str) -> String {
    message.get_field_by_name(name).map_or_else(|| "unknown".to_owned(), |v| format_cell(&v))
}

/// Formats a message for a table cell.
fn format_message(message: &DynamicMessage) -> String {
    let text = |name: &str| format_field(message, name);
    let number = |name: &str| match message.get_field_by_name(name).as_deref() {
        Some(Value::I64(n)) => n.unsigned_abs(),
        Some(Value::I32(n)) => u64::from(n.unsigned_abs()),
        _ => 0,
    };
    match message.descriptor().full_name() {
        "google.protobuf.Duration" => format_duration(
            Duration::from_secs(number("seconds")) + Duration::from_nanos(number("nanos")),
        ),
        "google.protobuf.Timestamp" => {
            let text = output::message_to_json(message).ok();
            text.and_then(|t| t.as_str().map(str::to_owned)).unwrap_or_else(|| "unknown".into())
        }
        "tidegate.iam.v1.Tag" => format!("{}={}", text("key"), text("value")),
        _ => {
            let field = |(f, v): (prost_reflect::FieldDescriptor, &Value)| {
                format!("{}={}", f.name(), format_cell(v))
            };
            message.fields().map(field).collect::<Vec<_>>().join(" ")
        }
    }
}

/// Formats a value for a table cell.
fn format_cell(value: &Value) -> String {
    match value {
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::I32(v) | Value::EnumNumber(v) => v.to_string(),
        Value::I64(v) => v.to_string(),
        Value::U32(v) => v.to_string(),
        Value::U64(v) => v.to_string(),
        Value::F32(v) => v.to_string(),
        Value::F64(v) => v.to_string(),
        Value::String(v) => escape(v).into_owned(),
        Value::Bytes(v) => hex::encode(v),
        Value::Message(m) => format_message(m),
        Value::List(items) => items.iter().map(format_cell).collect::<Vec<_>>().join(", "),
        Value::Map(entries) => {
            let mut all: Vec<String> = entries
                .iter()
                .map(|(k, v)| format!("{}={}", format_map_key(k), format_cell(v)))
                .collect();
            all.sort();
            all.join(" ")
        }
    }
}

/// Returns the cells of `item` for `columns`. A scalar item has a single cell.
pub(crate) fn table_row(item: &Value, columns: &[&str]) -> Vec<String> {
    let Value::Message(message) = item else { return vec![format_cell(item)] };
    let cell = |column: &&str| {
        let field = message.descriptor().get_field_by_name(column);
        let set = field.filter(|f| !f.supports_presence() || message.has_field(f));
        set.map_or_default(|f| format_cell(&message.get_field(&f)))
    };
    columns.iter().map(cell).collect()
}

/// Prints `items` as a table.
pub(crate) fn print_list(items: &[Value], columns: &[&str]) -> Result<(), BoxError> {
    output::print(&format_table(columns, items.iter().map(|item| table_row(item, columns))))
}

/// Prints each non-empty field on its own line, in protobuf order. Policy documents are
/// pretty-printed. The serving node comes last, and the consistency token is omitted.
pub(crate) fn print_fields(message: &DynamicMessage) -> Result<(), BoxError> {
    let (mut rows, mut footer) = (Vec::new(), Vec::new());
    flatten(message, &mut rows, &mut footer);
    rows.append(&mut footer);
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let mut text = String::new();
    for (name, value) in rows {
        let name = name.replace('_', " ");
        if value.contains('\n') {
            let indented = value.replace('\n', "\n  ");
            writeln!(text, "{name}\n  {indented}")?;
        } else {
            writeln!(text, "{name:width$}  {value}")?;
        }
    }
    output::print(&text)
}

type Rows = Vec<(String, String)>;

fn flatten(message: &DynamicMessage, rows: &mut Rows, footer: &mut Rows) {
    for field in message.descriptor().fields() {
        if !message.has_field(&field) {
            continue;
        }
        let value = message.get_field(&field);
        match (field.name(), value.as_ref()) {
            ("consistency_metadata", Value::Message(consistency)) => {
                let field_text = |name: &str| format_field(consistency, name);
                let has_bound = consistency.has_field_by_name("staleness_bound");
                let age =
                    if has_bound { field_text("staleness_bound") } else { "unknown".to_owned() };
                let (node, region) = (field_text("node"), field_text("region"));
                let text = format!("{node} in {region}, max staleness {age}");
                footer.push(("served by".to_owned(), text));
            }
            ("metadata", Value::Message(_)) => {}
            ("audit_share", Value::Message(share)) => {
                let number = |name| share.get_field_by_name(name).and_then(|v| v.as_u64());
                let size = |name| units::size(number(name).unwrap_or(0));
                let text = if share.has_field_by_name("unknown") {
                    "unknown: this node keeps only a window of the log; use --at with a voter"
                        .into()
                } else {
                    let [used, limit] = ["bytes", "limit_bytes"].map(size);
                    format!("{used} of {limit} used")
                };
                rows.push(("audit_share".to_owned(), text));
            }
            (name, Value::String(text)) if name.ends_with("document") => {
                rows.push((name.to_owned(), pretty_print(text)));
            }
            (_, Value::Message(inner))
                if !inner.descriptor().full_name().starts_with("google.") =>
            {
                flatten(inner, rows, footer);
            }
            (name, Value::List(items))
                if items
                    .iter()
                    .any(|i| matches!(i, Value::Message(m) if m.descriptor().name() != "Tag")) =>
            {
                for item in items {
                    rows.push((name.trim_end_matches('s').to_owned(), summarize_item(item)));
                }
            }
            (name, other) => rows.push((name.to_owned(), format_cell(other))),
        }
    }
}

/// Returns the name and ARN of a nested item.
fn summarize_item(item: &Value) -> String {
    let Value::Message(message) = item else { return format_cell(item) };
    let fields: Vec<_> = message.descriptor().fields().collect();
    let is_identifying = |name: &str| name.ends_with("_name") || name == "arn";
    let found: Vec<String> = fields
        .iter()
        .filter(|f| is_identifying(f.name()))
        .map(|f| format_cell(&message.get_field(f)))
        .collect();
    if found.is_empty() { format_cell(item) } else { found.join("  ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_durations_in_readable_units() {
        let formatted = [0, 300, 9_940, 78_889, 9_999_999, 12_345_678]
            .map(|us| format_duration(Duration::from_micros(us)));
        assert_eq!(formatted, ["0 ms", "0.3 ms", "9 ms", "78 ms", "9999 ms", "12.3 s"]);
    }
}

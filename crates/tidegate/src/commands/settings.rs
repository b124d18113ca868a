//! Merges a node's settings. Flags override environment variables, which override the config file.

use toml::{Table, Value};

use super::{BoxError, report::UsageError};

/// Prefix of a node's environment variables. A double underscore separates sections, as in
/// `TIDEGATE_NODE_LISTEN__GRPC`.
const ENV_PREFIX: &str = "TIDEGATE_NODE_";

/// Parses a TOML value, falling back to a plain string.
fn parse_value(text: &str) -> Value {
    let line = format!("v = {text}");
    let parsed =
        line.parse::<Table>().ok().filter(|t| t.len() == 1).and_then(|mut t| t.remove("v"));
    parsed.unwrap_or_else(|| Value::String(text.to_owned()))
}

fn set(table: &mut Table, key: &str, text: &str) -> Result<(), BoxError> {
    let Some((section, rest)) = key.split_once('.') else {
        table.insert(key.to_owned(), parse_value(text));
        return Ok(());
    };
    let inner = table.entry(section).or_insert_with(|| Value::Table(Table::new()));
    let inner = inner.as_table_mut();
    set(
        inner.ok_or_else(|| UsageError(format!("`{section}` is not a config section")))?,
        rest,
        text,
    )
}

/// Returns the merged settings as TOML. Keys are validated later, when the result is parsed.
pub(crate) fn merge(
    file: &str,
    environment: impl Iterator<Item = (String, String)>,
    flags: &[String],
) -> Result<String, BoxError> {
    let mut overrides: Vec<(String, String)> = environment
        .filter_map(|(name, text)| {
            let key = name.strip_prefix(ENV_PREFIX)?.to_lowercase().replace("__", ".");
            Some((key, text))
        })
        .collect();
    overrides.sort();
    for flag in flags {
        let (key, text) = flag
            .split_once('=')
            .ok_or_else(|| UsageError(format!("invalid setting `{flag}`: expected KEY=VALUE")))?;
        overrides.push((key.to_owned(), text.to_owned()));
    }
    if overrides.is_empty() {
        // Return the file verbatim so that line numbers in errors match it.
        return Ok(file.to_owned());
    }
    let mut table: Table = file.parse()?;
    for (key, text) in overrides {
        set(&mut table, &key, &text)?;
    }
    Ok(toml::to_string(&table)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(all: &[(&str, &str)]) -> impl Iterator<Item = (String, String)> {
        all.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect::<Vec<_>>().into_iter()
    }

    #[test]
    fn flags_override_environment_and_file() {
        let file = "node = 1\nregion = \"a\"\n[listen]\ngrpc = \"h:1\"\npeer = \"h:2\"\n";
        let environment = variables(&[
            ("TIDEGATE_NODE_LISTEN__GRPC", "0.0.0.0:7"),
            ("TIDEGATE_NODE_REGION", "b"),
            ("TIDEGATE_AT", "n1"),
        ]);
        let flags = ["region=c".to_owned(), "bootstrap.voters=[1, 2]".to_owned()];
        let table: Table = merge(file, environment, &flags).unwrap().parse().unwrap();
        let expected: Table = "node = 1\nregion = \"c\"\n[listen]\ngrpc = \"0.0.0.0:7\"\npeer = \
             \"h:2\"\n[bootstrap]\nvoters = [1, 2]\n"
            .parse()
            .unwrap();
        assert_eq!(table, expected);
    }

    #[test]
    fn returns_file_verbatim_without_overrides() {
        assert_eq!(
            merge("# comment\nnode = 1\n", variables(&[]), &[]).unwrap(),
            "# comment\nnode = 1\n"
        );
    }

    #[test]
    fn treats_non_toml_as_string_and_rejects_bad_keys() {
        assert_eq!(parse_value("n1.example:7401"), Value::String("n1.example:7401".into()));
        assert_eq!(parse_value("\"12\""), Value::String("12".into()));
        assert_eq!(parse_value("12"), Value::Integer(12));
        assert_eq!(
            parse_value("1\nx = 2"),
            Value::String("1\nx = 2".into()),
            "one value, not a whole file"
        );
        assert!(merge("", variables(&[]), &["region".to_owned()]).is_err());
        assert!(merge("node = 1", variables(&[]), &["node.x=1".to_owned()]).is_err());
    }
}

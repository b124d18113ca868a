//! The permissions of DynamoDB's PartiQL statements, in front of moto.
//!
//! Only the start of a statement is parsed, up to its table. That part is rebuilt, so that moto
//! finds the same table. The condition keys that depend on the rest remain unknown.

use tidegate_gateway_protocol::{ErrorKind, Permission};

use super::{
    convert::Evaluator,
    invalid,
    lookup::{Stop, Subject},
    names, quote,
    request::Request,
    template::{Context, PERMISSIONS_MAX, add_distinct, too_many},
    unmapped,
    value::Value,
};

struct Statement<'a> {
    /// The end of the action's name.
    verb: &'static str,
    table: &'a str,
    index: Option<&'a str>,
    /// The value of `dynamodb:Select`.
    select: Option<&'static str>,
    /// The text to forward.
    rebuilt: String,
}

/// Removes the first word from `text`, and returns it.
fn take_word<'a>(text: &mut &'a str) -> &'a str {
    let trimmed = text.trim_ascii_start();
    let end = trimmed.find(|c: char| c.is_ascii_whitespace()).unwrap_or(trimmed.len());
    let (word, rest) = trimmed.split_at(end);
    *text = rest.trim_ascii_start();
    word
}

/// Splits `table`, `table.index` or the same with double quotes.
fn parse_source(source: &str) -> Option<(&str, Option<&str>)> {
    let (table, rest) = match source.strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?,
        None => source.split_at(source.find('.').unwrap_or(source.len())),
    };
    let index =
        if rest.is_empty() { None } else { Some(rest.strip_prefix('.')?.trim_matches('"')) };
    let is_valid = index.into_iter().chain([table]).all(|name| names::check(name, "-_.").is_ok());
    is_valid.then_some((table, index))
}

fn parse(mut rest: &str) -> Option<Statement<'_>> {
    let mut projection = Vec::new();
    let keyword = take_word(&mut rest).to_ascii_uppercase();
    let (verb, preposition) = match keyword.as_str() {
        "DELETE" => ("Delete", Some("FROM")),
        "INSERT" => ("Insert", Some("INTO")),
        "SELECT" => ("Select", Some("FROM")),
        "UPDATE" => ("Update", None),
        _ => return None,
    };
    while let Some(preposition) = preposition {
        match take_word(&mut rest) {
            word if word.eq_ignore_ascii_case(preposition) => break,
            word if word.is_empty() || !word.is_ascii() => return None,
            word => projection.push(word),
        }
    }
    let source = take_word(&mut rest);
    let (table, index) = parse_source(source)?;
    let name = index.map_or_else(|| table.to_owned(), |index| format!("{table}.{index}"));
    let name = if source.contains('"') { format!("\"{name}\"") } else { name };
    let start = projection.iter().copied().chain(preposition).chain([name.as_str()]);
    let start = start.collect::<Vec<_>>().join(" ");
    let is_query = verb == "Select";
    if is_query == projection.is_empty() || (index.is_some() && !is_query) {
        return None;
    }
    let mut rebuilt = format!("{keyword} {start}");
    if is_query {
        // moto splits a query wherever it finds these, and takes the third piece as the table.
        let padded = format!(" {start} ").to_ascii_lowercase();
        if padded.contains("select ") || padded.contains(" where ") {
            return None;
        }
        if !rest.is_empty() {
            take_word(&mut rest).eq_ignore_ascii_case("WHERE").then_some(())?;
            rebuilt.push_str(" WHERE");
        }
    }
    if !rest.is_empty() {
        rebuilt.extend([" ", rest]);
    }
    let select = match (start.contains('*'), index) {
        (false, _) => "SPECIFIC_ATTRIBUTES",
        (true, Some(_)) => "ALL_PROJECTED_ATTRIBUTES",
        (true, None) => "ALL_ATTRIBUTES",
    };
    Some(Statement { verb, table, index, select: is_query.then_some(select), rebuilt })
}

impl Request {
    /// Returns the member that contains the request's PartiQL statements, if it has any.
    pub(super) fn partiql_member(&self) -> Option<&'static str> {
        match (self.service(), self.operation()) {
            ("dynamodb", "BatchExecuteStatement") => Some("Statements"),
            ("dynamodb", "ExecuteStatement") => Some("Statement"),
            ("dynamodb", "ExecuteTransaction") => Some("TransactStatements"),
            _ => None,
        }
    }
}

impl Evaluator<'_> {
    /// Returns the permissions of the request's statements, and pins their rebuilt text.
    pub(super) fn partiql_permissions(&self) -> Result<Vec<Permission>, Stop> {
        let Some(member) = self.request.partiql_member() else { return Ok(Vec::new()) };
        if !self.request.is_for_moto {
            return Err(unmapped("PartiQL is supported only in front of moto").into());
        }
        let (value, mut permissions) = (self.request.body.required(member)?, Vec::new());
        let rebuilt = if member == "Statement" {
            self.add_statement(value, &mut permissions)?
        } else {
            let mut entries = Vec::new();
            for entry in value.list()? {
                let text = self.add_statement(entry.required("Statement")?, &mut permissions)?;
                let mut entry = entry.map()?.clone();
                entry.insert("Statement".to_owned(), text);
                entries.push(Value::Map(entry));
            }
            Value::List(entries)
        };
        self.pinned.borrow_mut().insert(member.to_owned(), rebuilt);
        Ok(permissions)
    }

    /// Adds the permissions of one statement, and returns the text to forward.
    fn add_statement(
        &self,
        text: &Value,
        permissions: &mut Vec<Permission>,
    ) -> Result<Value, Stop> {
        let text = text.text()?;
        let malformed = || invalid(format!("The gateway cannot find the table in {}", quote(text)));
        let Statement { verb, table, index, select, rebuilt } =
            parse(text).ok_or_else(malformed)?;
        let operation = Some(self.request.operation()).filter(|name| name.ends_with("Transaction"));
        let keys = [("dynamodb:Select", select), ("dynamodb:EnclosingOperation", operation)];
        let context: Context = keys
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), vec![value?.to_owned()])))
            .collect();
        let arn = names::arn(self.scope, "dynamodb", &format!("table/{table}"));
        // moto returns whole items from an index, so that needs the permission on the table too.
        for resource in index.map(|index| format!("{arn}/index/{index}")).into_iter().chain([arn]) {
            let action = format!("dynamodb:PartiQL{verb}");
            add_distinct(permissions, Permission { action, resource, context: context.clone() });
        }
        if permissions.len() > PERMISSIONS_MAX {
            return Err(too_many().into());
        }
        self.require_unique_source(table, index)?;
        Ok(Value::String(rebuilt))
    }

    /// moto has the same name for the table `a.b` and for the index `b` of the table `a`.
    fn require_unique_source(&self, table: &str, index: Option<&str>) -> Result<(), Stop> {
        let name = index.map_or_else(|| table.to_owned(), |index| format!("{table}.{index}"));
        let ends = name.match_indices('.').map(|(end, _)| end).chain([name.len()]);
        for end in ends.filter(|end| *end != table.len()) {
            let (other, rest) = name.split_at(end);
            let (other, index) = (Subject::Table(other.to_owned()), rest.get(1..).unwrap_or(""));
            match self.look_up(other, index)? {
                Ok(_) => self.fail(names::ambiguous(&name), ()),
                Err(error) if error.kind == ErrorKind::Unavailable => self.fail(error, ()),
                Err(_) => {}
            }
        }
        Ok(())
    }
}

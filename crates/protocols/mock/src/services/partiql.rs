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

/// The table, or the index of a table, that a statement reads or writes.
#[derive(Clone, Copy)]
struct Source<'a> {
    table: &'a str,
    index: Option<&'a str>,
}

impl<'a> Source<'a> {
    /// Parses `table`, `table.index` or the same with double quotes.
    fn parse(text: &'a str) -> Option<Self> {
        let (table, rest) = match text.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => text.split_at(text.find('.').unwrap_or(text.len())),
        };
        names::check(table, "-_.").ok()?;
        if rest.is_empty() {
            return Some(Self { table, index: None });
        }
        let index = rest.strip_prefix('.')?.trim_matches('"');
        names::check(index, "-_.").ok()?;
        Some(Self { table, index: Some(index) })
    }

    /// Returns the name by which moto knows the source.
    fn name(self) -> String {
        match self.index {
            Some(index) => format!("{}.{index}", self.table),
            None => self.table.to_owned(),
        }
    }
}

struct Statement<'a> {
    /// The action, such as `dynamodb:PartiQLSelect`.
    action: &'static str,
    source: Source<'a>,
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

/// Removes the words up to and including `keyword` from `text`, and returns those before it.
fn take_until<'a>(text: &mut &'a str, keyword: &str) -> Option<Vec<&'a str>> {
    let mut words = Vec::new();
    loop {
        let word = take_word(text);
        if word.eq_ignore_ascii_case(keyword) {
            return Some(words);
        }
        if word.is_empty() || !word.is_ascii() {
            return None;
        }
        words.push(word);
    }
}

/// Parses `KEYWORD [PROJECTION] [FROM | INTO] SOURCE [REST]`.
fn parse(mut rest: &str) -> Option<Statement<'_>> {
    let keyword = take_word(&mut rest).to_ascii_uppercase();
    let (action, preposition) = match keyword.as_str() {
        "DELETE" => ("dynamodb:PartiQLDelete", Some("FROM")),
        "INSERT" => ("dynamodb:PartiQLInsert", Some("INTO")),
        "SELECT" => ("dynamodb:PartiQLSelect", Some("FROM")),
        "UPDATE" => ("dynamodb:PartiQLUpdate", None),
        _ => return None,
    };
    let projection = match preposition {
        Some(preposition) => take_until(&mut rest, preposition)?,
        None => Vec::new(),
    };
    let written_source = take_word(&mut rest);
    let source = Source::parse(written_source)?;

    // A query has a projection. Any other statement has neither that nor an index.
    let is_query = keyword == "SELECT";
    let has_projection = !projection.is_empty();
    if has_projection != is_query || (source.index.is_some() && !is_query) {
        return None;
    }

    let name = source.name();
    let name = if written_source.contains('"') { format!("\"{name}\"") } else { name };
    let mut words = projection;
    words.extend(preposition);
    words.push(&name);
    let head = words.join(" ");
    let mut rebuilt = format!("{keyword} {head}");

    let mut select = None;
    if is_query {
        // moto splits a query wherever it finds these, and takes the third piece as the table.
        let padded = format!(" {head} ").to_ascii_lowercase();
        if padded.contains("select ") || padded.contains(" where ") {
            return None;
        }
        if !rest.is_empty() {
            if !take_word(&mut rest).eq_ignore_ascii_case("WHERE") {
                return None;
            }
            rebuilt.push_str(" WHERE");
        }
        select = Some(match (head.contains('*'), source.index) {
            (false, _) => "SPECIFIC_ATTRIBUTES",
            (true, Some(_)) => "ALL_PROJECTED_ATTRIBUTES",
            (true, None) => "ALL_ATTRIBUTES",
        });
    }
    if !rest.is_empty() {
        rebuilt.push(' ');
        rebuilt.push_str(rest);
    }
    Some(Statement { action, source, select, rebuilt })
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
        let value = self.request.body.required(member)?;
        let mut permissions = Vec::new();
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
        let Statement { action, source, select, rebuilt } = parse(text).ok_or_else(malformed)?;

        let mut context = Context::new();
        if let Some(select) = select {
            context.insert("dynamodb:Select".to_owned(), vec![select.to_owned()]);
        }
        let operation = self.request.operation();
        if operation == "ExecuteTransaction" {
            context.insert("dynamodb:EnclosingOperation".to_owned(), vec![operation.to_owned()]);
        }
        let on =
            |resource| Permission { action: action.into(), resource, context: context.clone() };

        let table_arn = names::arn(self.scope, "dynamodb", &format!("table/{}", source.table));
        if let Some(index) = source.index {
            add_distinct(permissions, on(format!("{table_arn}/index/{index}")));
        }
        // moto returns whole items from an index, so that needs the permission on the table too.
        add_distinct(permissions, on(table_arn));
        if permissions.len() > PERMISSIONS_MAX {
            return Err(too_many().into());
        }

        self.require_unique_source(source)?;
        Ok(Value::String(rebuilt))
    }

    /// Fails the request if another table or index has the name of `source`. moto has the same name
    /// for the table `a.b` and for the index `b` of the table `a`.
    fn require_unique_source(&self, source: Source<'_>) -> Result<(), Stop> {
        let name = source.name();
        let dots = name.match_indices('.').map(|(position, _)| position);
        for table_end in dots.chain([name.len()]) {
            let (table, rest) = name.split_at(table_end);
            if table == source.table {
                continue;
            }
            // Without an index, the look-up finds the table itself.
            let index = rest.strip_prefix('.').unwrap_or_default();
            match self.look_up(Subject::Table(table.to_owned()), index)? {
                Ok(_) => self.fail(names::ambiguous(&name), ()),
                Err(error) if error.kind == ErrorKind::Unavailable => self.fail(error, ()),
                Err(_) => {}
            }
        }
        Ok(())
    }
}

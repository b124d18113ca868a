//! Converts the names in a generated command to the form that its request needs.

use clap::ArgMatches;

use super::{
    BoxError,
    report::usage_error,
    verbs::{NameUse, Verb},
};
use crate::names::{Name, Resolver};

/// Returns the path and the value of each request field that the names determine.
pub(super) async fn resolve(
    resolver: &mut Resolver<'_>,
    verb: &Verb,
    matches: &ArgMatches,
) -> Result<Vec<(&'static str, String)>, BoxError> {
    let text = |path: &str| {
        let field = verb.fields.iter().find(|field| field.path == path)?;
        matches.get_one::<String>(field.name).map(String::as_str)
    };
    let mut values = Vec::new();
    for field in verb.fields {
        let Some((name_use, kinds)) = verb.name_use(field) else { continue };
        let Some(name) = matches.get_one::<Name>(field.name) else { continue };
        let value = match name_use {
            NameUse::Arn => resolver.arn(name, kinds).await?,
            NameUse::Existing => resolver.bare_name(name, kinds, text("account_id")).await?,
            NameUse::New => {
                let parts = resolver.in_account(name, kinds, None).await?;
                if let Some(path) = parts.path {
                    if text("path").is_some_and(|option| option != path) {
                        return Err(usage_error(format!("--path contradicts `{name}`")));
                    }
                    values.push(("path", path.to_owned()));
                }
                parts.name.to_owned()
            }
        };
        values.push((field.path, value));
    }
    Ok(values)
}

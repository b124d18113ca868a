//! Validates the actions and resources that a query names. A misspelled name matches no statement,
//! so the query would prove that nobody has access.

use tidegate_base::ArnRef;
use tidegate_policy::{
    Action,
    catalog::{Catalog, Service},
    wildcard_matches,
};

use crate::{
    glob::Glob,
    lint::suggest::{intended_action, nearest},
};

/// AWS actions that Tidegate enforces, but that are newer than the catalog.
const UNLISTED_ACTIONS: [&str; 2] = ["iam:getaccountproperties", "iam:putaccountproperties"];

/// Error returned for an action or a resource that no request can have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NameError(String);

/// A validator for the names in a query.
#[derive(Clone, Copy, Debug)]
pub struct NameValidator<'a> {
    catalog: &'a Catalog<'a>,
    allow_unknown_actions: bool,
}

impl<'a> NameValidator<'a> {
    /// Creates a validator. With `allow_unknown_actions`, it also accepts well-formed actions and
    /// services that are not in `catalog`.
    pub fn new(catalog: &'a Catalog<'a>, allow_unknown_actions: bool) -> Self {
        Self { catalog, allow_unknown_actions }
    }

    /// Validates an action or an action pattern.
    ///
    /// # Errors
    ///
    /// Fails if `action` is malformed, or matches no action in the catalog.
    pub fn action(self, action: &str) -> Result<(), NameError> {
        if action == "*" {
            return Ok(());
        }
        let malformed = || NameError(format!("invalid action `{action}`: expected `service:Name`"));
        // A wildcard is valid wherever a letter is.
        Action::parse(&action.replace(['*', '?'], "x")).map_err(|_| malformed())?;
        let (prefix, name) = action.split_once(':').ok_or_else(malformed)?;

        let prefix = prefix.to_ascii_lowercase();
        let mut services =
            self.catalog.services().filter(|service| wildcard_matches(&prefix, service.prefix));
        if self.allow_unknown_actions
            || UNLISTED_ACTIONS.iter().any(|unlisted| unlisted.eq_ignore_ascii_case(action))
            || services.any(|service| self.has_action(service, name))
        {
            return Ok(());
        }
        Err(unknown(&format!("action `{action}`"), self.suggest(&prefix, name)))
    }

    /// Validates a query about any of `actions` on any of `resources`. Both can be patterns.
    ///
    /// # Errors
    ///
    /// Fails if an action is invalid, if a resource can match no ARN of a known service, or if
    /// every pair confuses an S3 bucket with its objects.
    pub fn access<T: AsRef<str>>(self, actions: &[T], resources: &[T]) -> Result<(), NameError> {
        for action in actions {
            self.action(action.as_ref())?;
        }
        for resource in resources {
            self.resource(resource.as_ref())?;
        }

        let mut first_mismatch = None;
        for action in actions {
            for resource in resources {
                // One pair that a request can have is enough.
                let Some(mismatch) = self.s3_mismatch(action.as_ref(), resource.as_ref()) else {
                    return Ok(());
                };
                first_mismatch.get_or_insert(mismatch);
            }
        }
        first_mismatch.map_or(Ok(()), Err)
    }

    /// Checks that `resource` can match an ARN of a known service.
    fn resource(self, resource: &str) -> Result<(), NameError> {
        if !Glob::new(resource).intersects(&Glob::new("arn:*:*:*:*:*")) {
            return Err(NameError(format!("`{resource}` is not an ARN or a pattern for ARNs")));
        }
        let Some(ArnRef { service, .. }) = ArnRef::parse(resource) else { return Ok(()) };

        let prefixes = || self.catalog.services().map(|known| known.prefix);
        let mut types = self.catalog.services().flat_map(Service::resource_types);
        if self.allow_unknown_actions
            || service.contains(['*', '?'])
            || prefixes().any(|prefix| prefix == service)
            || types.any(|known| known.arn_service() == service)
        {
            return Ok(());
        }
        let suggestion = nearest(service, prefixes()).map(str::to_owned);
        Err(unknown(&format!("service `{service}` in the resource's ARN"), suggestion))
    }

    /// Detects an object action on a bucket, and the reverse. For other services, the catalog's
    /// resource types are too incomplete to reject a query.
    fn s3_mismatch(self, action: &str, resource: &str) -> Option<NameError> {
        let action = self.catalog.action(action).filter(|action| action.service == "s3")?;
        let arn =
            ArnRef::parse(resource).filter(|arn| arn.service == "s3" && arn.account.is_empty())?;

        let supports = |name| action.resource_types.iter().any(|known| known.name == name);
        let (kind, intended) = match (supports("bucket"), supports("object")) {
            (true, false) => ("buckets", resource.split_once('/')?.0.to_owned()),
            (false, true) if !arn.resource.contains(['/', '*', '?']) => {
                ("objects", format!("{resource}/*"))
            }
            _ => return None,
        };
        Some(NameError(format!("`{action}` applies to {kind}: did you mean `{intended}`?")))
    }

    fn has_action(self, service: &Service<'_>, pattern: &str) -> bool {
        !self.catalog.expand(&format!("{}:{pattern}", service.prefix)).is_empty()
    }

    /// Returns a similar action of the same service, or else the same name in another service.
    fn suggest(self, prefix: &str, name: &str) -> Option<String> {
        if let Some(service) = self.catalog.service(prefix)
            && let Some(known) = intended_action(service, name)
        {
            return Some(format!("{prefix}:{known}"));
        }

        let others = self.catalog.services().filter(|service| self.has_action(service, name));
        let others: Vec<&str> = others.map(|service| service.prefix).collect();
        let other = match others.as_slice() {
            [only] => *only,
            _ => nearest(prefix, others.iter().copied())?,
        };
        Some(format!("{other}:{name}"))
    }
}

fn unknown(subject: &str, suggestion: Option<String>) -> NameError {
    let hint = match suggestion {
        Some(known) => format!("did you mean `{known}`?"),
        None => {
            "it matches nothing in the built-in catalog or your service definitions.".to_owned()
        }
    };
    NameError(format!(
        "unknown {subject}: {hint} If it is newer than the catalog, pass --allow-unknown-actions \
         to an offline command or `tidegate dev`, or set `allow_unknown_actions` on the node"
    ))
}

#[cfg(test)]
mod tests;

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
        let is_well_formed = Action::parse(&action.replace(['*', '?'], "x")).is_ok();
        let Some((prefix, name)) = action.split_once(':').filter(|_| is_well_formed) else {
            return Err(NameError(format!("invalid action `{action}`: expected `service:Name`")));
        };
        let prefix = prefix.to_ascii_lowercase();
        let mut services = self.catalog.services().filter(|s| wildcard_matches(&prefix, s.prefix));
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
        actions.iter().try_for_each(|action| self.action(action.as_ref()))?;
        resources.iter().try_for_each(|resource| self.resource(resource.as_ref()))?;
        let pairs = actions.iter().flat_map(|a| resources.iter().map(move |r| (a, r)));
        let mut mismatches = pairs.map(|(a, r)| self.s3_mismatch(a.as_ref(), r.as_ref()));
        let first = mismatches.next().flatten();
        first.filter(|_| mismatches.all(|other| other.is_some())).map_or(Ok(()), Err)
    }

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
        let arn = ArnRef::parse(resource).filter(|a| a.service == "s3" && a.account.is_empty())?;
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
        if let Some(known) = self.catalog.service(prefix).and_then(|s| intended_action(s, name)) {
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
    let hint = suggestion.map_or_else(
        || "it matches nothing in the built-in catalog or your service definitions.".to_owned(),
        |known| format!("did you mean `{known}`?"),
    );
    NameError(format!(
        "unknown {subject}: {hint} If it is newer than the catalog, pass --allow-unknown-actions \
         to an offline command or `tidegate dev`, or set `allow_unknown_actions` on the node"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(actions: &str, resources: &str, allow_unknown: bool) -> Result<(), NameError> {
        let [actions, resources] =
            [actions, resources].map(|text| text.split_whitespace().collect::<Vec<_>>());
        NameValidator::new(Catalog::built_in(), allow_unknown).access(&actions, &resources)
    }

    #[test]
    fn accepts_names_that_can_match() {
        for (actions, resources) in [
            ("* *:* s3:Get* S3:getobject s?:*Object *:PassRole tidegate:CreateBackup", "*"),
            ("iam:GetAccountProperties", ""),
            ("", "arn:aws:kms:*:key/* arn:* *photos* arn:aws:*:::x arn:aws:iam::111122223333:root"),
            ("s3:GetObject", "arn:aws:s3:::b arn:aws:s3:::b/*"),
            ("s3:GetObject s3:ListBucket", "arn:aws:s3:::b"),
            ("s3:GetObject", "arn:aws:s3:::b*"),
            ("s3:ListBucket", "arn:aws:s3:us-east-1:111122223333:accesspoint/a"),
        ] {
            assert_eq!(check(actions, resources, false), Ok(()));
        }
    }

    #[test]
    fn rejects_unknown_names_unless_they_are_allowed() {
        for (actions, resources, hint) in [
            ("secretmanager:GetSecretValue", "", "`secretsmanager:GetSecretValue`?"),
            ("secretmanager:*", "", "`secretsmanager:*`?"),
            ("s3:GetObject sts:PassRole", "", "`iam:PassRole`?"),
            ("iam:PassRolee", "", "`iam:PassRole`?"),
            ("s3:HeadObject", "", "`s3:GetObject`?"),
            ("s3:Gte*", "", "matches nothing"),
            ("*:NotInTheCatalogYet", "", "matches nothing"),
            ("shop:Refund", "", "matches nothing"),
            ("", "arn:aws:secretmanager:*:*:secret:*", "`secretsmanager`?"),
        ] {
            let error = check(actions, resources, false).unwrap_err().to_string();
            assert!(error.contains(hint) && error.contains("allow_unknown_actions"), "{error}");
            assert_eq!(check(actions, resources, true), Ok(()));
        }
    }

    #[test]
    fn always_rejects_impossible_requests() {
        for (actions, resources, hint) in [
            ("GetObject", "", "expected `service:Name`"),
            ("", "photos/*", "not an ARN"),
            ("", "arn:aws:s3::photos", "not an ARN"),
            ("s3:GetObject s3:PutObject", "arn:aws:s3:::b", "`arn:aws:s3:::b/*`?"),
            ("s3:DeleteBucket", "arn:aws:s3:::b/*", "`arn:aws:s3:::b`?"),
        ] {
            let error = check(actions, resources, true).unwrap_err().to_string();
            assert!(error.contains(hint), "{error}");
        }
    }
}

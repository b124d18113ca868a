//! Determines which services a policy grants access to, ignoring resources and conditions. Used for
//! last accessed reports.

use crate::{
    PolicyDocument,
    document::{ActionBlock, StatementEffect},
    wildcard::wildcard_matches,
};

/// Returns `true` if a statement allows some action of `service`, a lowercase prefix. Deny
/// statements are ignored.
///
/// ```
/// use tidegate_policy::{PolicyDocument, PolicyKind, grants_service};
///
/// let text = r#"{"Statement": {
///     "Effect": "Allow", "NotAction": ["s3:*", "ec2:Run*"], "Resource": "*"}}"#;
/// let document = PolicyDocument::parse(text, PolicyKind::Identity)?;
/// assert!(!grants_service(&document, "s3"));
/// assert!(grants_service(&document, "ec2"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn grants_service(document: &PolicyDocument, service: &str) -> bool {
    let allows = document.statements().iter().filter(|s| s.effect == StatementEffect::Allow);
    allows.into_iter().any(|statement| match &statement.actions {
        ActionBlock::Action(patterns) => patterns.iter().any(|p| matches_any_action(p, service)),
        // `NotAction` never grants `tidegate:` actions. See `CompiledStatement`.
        ActionBlock::NotAction(patterns) => {
            service != "tidegate" && !patterns.iter().any(|p| matches_all_actions(p, service))
        }
    })
}

/// Returns `true` if `pattern` can match an action of the service.
fn matches_any_action(pattern: &str, service: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    match pattern.split_once(':') {
        Some((prefix, _)) => wildcard_matches(prefix, service),
        // A wildcard can also match the colon.
        None => wildcard_matches(&pattern, &format!("{service}:any")),
    }
}

/// Returns `true` if `pattern` matches every action of the service.
fn matches_all_actions(pattern: &str, service: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    match pattern.split_once(':') {
        Some((prefix, "*")) => wildcard_matches(prefix, service),
        Some(_) => false,
        None => pattern.ends_with('*') && wildcard_matches(&pattern, &format!("{service}:any")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PolicyKind;

    #[test]
    fn considers_only_allow_statements() {
        let check = |statements: &str, service: &str, granted: bool| {
            let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
            let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
            assert_eq!(grants_service(&document, service), granted, "{text} {service}");
        };
        let allow = |action: &str| {
            format!(r#"{{"Effect": "Allow", "Action": "{action}", "Resource": "*"}}"#)
        };
        for (action, service, granted) in [
            ("*", "s3", true),
            ("S3:GetObject", "s3", true),
            ("s3:GetObject", "s3tables", false),
            ("s3*:Get*", "s3tables", true),
            ("ec2:*", "s3", false),
        ] {
            check(&allow(action), service, granted);
        }
        check(&allow("s3:*").replace("Allow", "Deny"), "s3", false);
        let all_but = |action: &str| allow(action).replace("\"Action\"", "\"NotAction\"");
        check(&all_but("s3:*"), "s3", false);
        check(&all_but("s3:Get*"), "s3", true);
        check(&all_but("*"), "ec2", false);
        check(&format!("{},{}", allow("ec2:*"), allow("s3:*")), "s3", true);
    }
}

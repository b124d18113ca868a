//! Reads the type and the name of an IAM or STS resource from its ARN.
//!
//! A path can contain text such as `:role/`, so searching the whole ARN for it gives wrong answers.

use tidegate_base::ArnRef;

/// Returns the path and the name, such as `ci/deploy`, if the resource has the type `kind`, such as
/// `role`. Returns `None` for other types and for text that is not an ARN.
pub fn qualified_name<'a>(arn: &'a str, kind: &str) -> Option<&'a str> {
    ArnRef::parse(arn)?.resource.strip_prefix(kind)?.strip_prefix('/')
}

/// Returns `true` if the resource has the type `kind`, such as `role`.
pub fn has_type(arn: &str, kind: &str) -> bool {
    qualified_name(arn, kind).is_some()
}

/// Returns the name after the path, or all of `arn` if it has no path.
pub fn name(arn: &str) -> &str {
    arn.rsplit_once('/').map_or(arn, |(_, name)| name)
}

/// Returns `true` for the ARN of a root user, in any partition.
pub fn is_root(arn: &str) -> bool {
    ArnRef::parse(arn).is_some_and(|arn| arn.resource == "root")
}

/// Returns `true` for the ARN of a service-linked role.
pub fn is_service_linked_role(arn: &str) -> bool {
    qualified_name(arn, "role").is_some_and(|name| name.starts_with("aws-service-role/"))
}

/// Returns `true` if AWS owns the resource, and not an account.
pub fn is_aws_managed(arn: &str) -> bool {
    ArnRef::parse(arn).is_some_and(|arn| arn.account == "aws")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_cannot_change_the_type_or_the_owner() {
        let arn = "arn:aws:iam::111122223333:user/:role/:aws:policy/ada";
        assert_eq!(qualified_name(arn, "user"), Some(":role/:aws:policy/ada"));
        assert_eq!(name(arn), "ada");
        assert!(!has_type(arn, "role"));
        assert!(!is_aws_managed(arn));
    }
}

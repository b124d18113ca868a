//! Finds the role that a user means by a function's name or by a logical ID.

use std::fmt;

use tidegate_base::ArnRef;

use crate::references::function_name;

/// The length of the hash that the CDK appends to a logical ID.
const CDK_HASH_DIGITS: usize = 8;

/// A function, or a role of a stack.
#[derive(Clone, Debug)]
pub struct RoleAlias {
    /// The ARN of the function or role.
    pub arn: String,
    /// The ARN of the role that it stands for.
    pub role: String,
    /// `STACK/LOGICAL_ID`, if a stack created it.
    pub path: Option<String>,
}

impl RoleAlias {
    /// Returns the name and region, if this is a function.
    pub fn function(&self) -> Option<(&str, &str)> {
        let arn = ArnRef::parse(&self.arn)?;
        Some((function_name(arn)?, arn.region))
    }

    /// Returns the aliases that are named `wanted`, or else those that are without the CDK's hash.
    pub fn select<'a>(all: &'a [Self], wanted: &str) -> Vec<&'a Self> {
        let is_path = |path: &str| path == wanted || path.rsplit('/').next() == Some(wanted);
        let mut found = Vec::new();
        found.extend(all.iter().filter(|alias| {
            alias.arn == wanted
                || alias.function().is_some_and(|(name, _)| name == wanted)
                || alias.path.as_deref().is_some_and(is_path)
        }));
        if found.is_empty() {
            found.extend(all.iter().filter(|alias| alias.path_without_hash().is_some_and(is_path)));
        }
        found
    }

    fn path_without_hash(&self) -> Option<&str> {
        let path = self.path.as_deref()?;
        let (start, hash) = path.split_at_checked(path.len().checked_sub(CDK_HASH_DIGITS)?)?;
        hash.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'A'..=b'F')).then_some(start)
    }
}

impl fmt::Display for RoleAlias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "{path} ({})", self.arn),
            None => f.write_str(&self.arn),
        }
    }
}

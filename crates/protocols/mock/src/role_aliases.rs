//! Finds the role that a user means by a function's name, an instance or a logical ID.

use std::fmt;

use tidegate_base::ArnRef;

use crate::{references::function_name, services::InstanceProfile};

/// The length of the hash that the CDK appends to a logical ID.
const CDK_HASH_DIGITS: usize = 8;

/// An EC2 instance in the mock that has a role.
#[derive(Clone, Debug)]
pub struct Instance {
    /// The instance's ARN.
    pub arn: String,
    /// The instance's ID.
    pub id: String,
    /// The account's ID.
    pub account: String,
    /// The region.
    pub region: String,
    /// The availability zone.
    pub zone: String,
    /// The instance type.
    pub kind: String,
    /// The associated profile.
    pub profile: InstanceProfile,
    /// The ARN of the profile's role.
    pub role: String,
}

/// Returns the ID if `text` is the ID or ARN of an instance.
pub fn instance_id(text: &str) -> Option<&str> {
    let id = match ArnRef::parse(text) {
        Some(arn) => arn.resource.strip_prefix("instance/")?,
        None => text,
    };
    let digits = id.strip_prefix("i-")?;
    let is_valid = matches!(digits.len(), 8 | 17) && digits.bytes().all(|b| b.is_ascii_hexdigit());
    is_valid.then_some(id)
}

/// A function, or a role or instance of a stack.
#[derive(Clone, Debug)]
pub struct RoleAlias {
    /// The ARN of the function, role or instance.
    pub arn: String,
    /// The ARN of the role that it stands for. It is empty for an instance.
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

    /// Returns the aliases that are named `wanted`. If there are none, returns those that would be
    /// without the hash that the CDK appends.
    pub fn select<'a>(all: &'a [Self], wanted: &str) -> Vec<&'a Self> {
        let exact: Vec<_> = all.iter().filter(|alias| alias.is_named(wanted)).collect();
        if !exact.is_empty() {
            return exact;
        }
        all.iter().filter(|alias| path_matches(alias.path_without_hash(), wanted)).collect()
    }

    fn is_named(&self, wanted: &str) -> bool {
        self.arn == wanted
            || self.function().is_some_and(|(name, _)| name == wanted)
            || path_matches(self.path.as_deref(), wanted)
    }

    fn path_without_hash(&self) -> Option<&str> {
        let path = self.path.as_deref()?;
        let (start, hash) = path.split_at_checked(path.len().checked_sub(CDK_HASH_DIGITS)?)?;
        hash.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'A'..=b'F')).then_some(start)
    }
}

/// Returns whether `wanted` is the whole `STACK/LOGICAL_ID`, or the logical ID alone.
fn path_matches(path: Option<&str>, wanted: &str) -> bool {
    path.is_some_and(|path| path == wanted || path.rsplit('/').next() == Some(wanted))
}

impl fmt::Display for RoleAlias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path {
            Some(path) => write!(f, "{path} ({})", self.arn),
            None => f.write_str(&self.arn),
        }
    }
}

//! The condition keys that are not tied to a service, and what is known about each.
//!
//! Code that needs one key uses its constant. Code that needs a class of keys asks the table, so
//! that a new key takes one new row. Every function here ignores the case of a key's name.
//!
//! ```
//! use tidegate_policy::global_keys::{self, Influence, Source};
//!
//! // Compare a key from a policy with a constant. The constant of a tag key is its prefix.
//! assert!(global_keys::is("AWS:sourceip", global_keys::SOURCE_IP));
//! assert!(global_keys::is("aws:principaltag/team", global_keys::PRINCIPAL_TAG));
//! assert_eq!(global_keys::tag_name("aws:requesttag/Env", global_keys::REQUEST_TAG), Some("Env"));
//!
//! // Match a key against several constants.
//! let name = global_keys::canonical_name("aws:epochtime");
//! assert!(matches!(name, Some(global_keys::CURRENT_TIME | global_keys::EPOCH_TIME)));
//!
//! // Ask about a class of keys.
//! let key = global_keys::lookup("aws:useragent").unwrap();
//! assert_eq!((key.source, key.influence()), (Source::Client, Influence::Chosen));
//! assert!(global_keys::is_service_source("aws:SourceOrgID"));
//! ```
//!
//! [`crate::PolicyDocument::referenced_keys`] and [`crate::Statement::referenced_keys`] list the
//! keys that a policy uses.

use std::sync::LazyLock;

use crate::catalog::{ConditionKey, ValueType};

mod names;
mod table;

pub use names::*;

/// A global condition key: one row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "the columns of a table are independent")]
pub struct GlobalKey {
    /// The key's constant. For a tag key, it is the prefix.
    pub name: &'static str,
    /// The name in the catalog, where a tag key ends in a placeholder.
    catalog_name: &'static str,
    pub value_type: ValueType,
    /// Whether a request can have several values.
    pub multivalued: bool,
    pub presence: Presence,
    pub source: Source,
    /// The kind of origin, if the value reliably tells where a request comes from. A condition that
    /// requires a fixed value of such a key makes a grant to everyone non-public.
    pub origin: Option<Origin>,
    /// Whether the key tells the users and roles of one account apart.
    pub identifies_caller: bool,
    /// Whether the values are service principals, such as `lambda.amazonaws.com`.
    pub names_service: bool,
    /// Whether only the actions that list the key in the catalog support it.
    pub is_per_action: bool,
    /// Whether AWS has deprecated the key. The catalog omits such keys, so the linter reports them.
    pub is_deprecated: bool,
}

/// When a key is present in the request context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Presence {
    /// Present in every signed request.
    Always,
    /// Depends on the caller, the network path or the resource, so conditions must handle its
    /// absence.
    Sometimes,
}

/// Where a key's value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// The authenticated principal and its account.
    Principal,
    /// The principal's temporary credentials. Long-term credentials have no such keys.
    Session,
    /// The network path of the request.
    Network,
    /// The resource and its account.
    Resource,
    /// The time of the request.
    Clock,
    /// The endpoint, the protocol or a header that the client uses.
    Client,
    /// The parameters of the action.
    Parameter,
    /// A service that forwards the request with the principal's credentials.
    CallingService,
    /// An AWS Model Context Protocol (MCP) server that handles the request.
    McpServer,
    /// The resource or account that a service principal acts for (AWS, "The confused deputy
    /// problem").
    ServiceSource,
}

/// How a caller can affect a key's value in a request for a given action and resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Influence {
    /// It cannot, short of changing the principal or the resource.
    Fixed,
    /// Through the way in which it obtains its credentials, for example with MFA.
    Credentials,
    /// By having a service or an MCP server make the request.
    Forwarding,
    /// By making the request at another time, or from a network that it may not have access to.
    Environment,
    /// It chooses the value freely, so a condition on the key does not keep anyone out.
    Chosen,
}

/// The kind of value that tells where a request comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    /// An account ID.
    Account,
    /// An ARN in the account that the request comes from.
    Arn,
    /// An organization ID, or a path that starts with one.
    Organization,
    /// The ID of a VPC or of a VPC endpoint.
    Vpc,
    /// A public IP address.
    PublicAddress,
    /// The unique ID of a principal.
    UniqueId,
}

impl GlobalKey {
    /// Returns how a caller can affect the key's value.
    pub fn influence(&self) -> Influence {
        match self.source {
            Source::Principal | Source::Resource | Source::ServiceSource => Influence::Fixed,
            Source::Session => Influence::Credentials,
            Source::CallingService | Source::McpServer => Influence::Forwarding,
            Source::Network | Source::Clock => Influence::Environment,
            Source::Client | Source::Parameter => Influence::Chosen,
        }
    }

    /// Returns `true` if [`Self::name`] is a prefix, which the name of a tag follows.
    pub fn is_tag(&self) -> bool {
        self.name.ends_with('/')
    }

    /// Returns the key as the catalog describes it.
    pub fn condition_key(&self) -> ConditionKey<'static> {
        ConditionKey {
            name: self.catalog_name,
            value_type: self.value_type,
            multivalued: self.multivalued,
        }
    }
}

/// Returns all global keys in AWS's order, including the session keys that have a service's prefix.
pub fn all() -> &'static [GlobalKey] {
    table::KEYS
}

/// Returns the row of `key`. A tag key must include the name of a tag.
pub fn lookup(key: &str) -> Option<&'static GlobalKey> {
    static TAGS: LazyLock<Vec<&GlobalKey>> =
        LazyLock::new(|| all().iter().filter(|global| global.is_tag()).collect());

    let names_tag = |prefix| tag_name(key, prefix).is_some_and(|name| !name.is_empty());
    lookup_plain(key).or_else(|| TAGS.iter().copied().find(|global| names_tag(global.name)))
}

/// Like [`lookup`], but skips the tag keys.
pub(crate) fn lookup_plain(key: &str) -> Option<&'static GlobalKey> {
    // Every key of every decision is looked up, and few names have the same length.
    static BY_LENGTH: LazyLock<Vec<Vec<&GlobalKey>>> = LazyLock::new(|| {
        let plain = || all().iter().filter(|global| !global.is_tag());
        let longest = plain().map(|global| global.name.len()).max().unwrap_or(0);
        let with_length = |length| plain().filter(|global| global.name.len() == length).collect();
        (0..=longest).map(with_length).collect()
    });

    let candidates = BY_LENGTH.get(key.len())?;
    candidates.iter().copied().find(|global| global.name.eq_ignore_ascii_case(key))
}

/// Returns the constant of `key`, for use in a `match`.
pub fn canonical_name(key: &str) -> Option<&'static str> {
    lookup(key).map(|global| global.name)
}

/// Returns `true` if `key` is the key named by `constant`, or starts with that tag prefix.
#[inline]
pub fn is(key: &str, constant: &str) -> bool {
    if constant.ends_with('/') {
        tag_name(key, constant).is_some()
    } else {
        key.eq_ignore_ascii_case(constant)
    }
}

/// Returns what follows `prefix` in `key`, such as `team` in `aws:RequestTag/team`.
#[inline]
pub fn tag_name<'k>(key: &'k str, prefix: &str) -> Option<&'k str> {
    let (head, name) = key.split_at_checked(prefix.len())?;
    head.eq_ignore_ascii_case(prefix).then_some(name)
}

/// Returns the condition key of the tag `name`, such as `aws:RequestTag/team`.
pub fn tag_key(prefix: &str, name: &str) -> String {
    [prefix, name].concat()
}

/// Returns `true` if `key` starts with `aws:`, whether or not such a key exists.
pub fn has_aws_prefix(key: &str) -> bool {
    tag_name(key, "aws:").is_some()
}

/// Returns the source of `key`, or `None` if it is not a global key.
pub fn source(key: &str) -> Option<Source> {
    lookup(key).map(|global| global.source)
}

/// Returns what `key` identifies, if it reliably tells where a request comes from.
pub fn origin(key: &str) -> Option<Origin> {
    lookup_plain(key)?.origin
}

/// Returns `true` if `key` names the resource, account or organization that a service acts for.
pub fn is_service_source(key: &str) -> bool {
    source(key) == Some(Source::ServiceSource)
}

/// Returns `true` if `key` tells the users and roles of one account apart.
pub fn identifies_caller(key: &str) -> bool {
    lookup(key).is_some_and(|global| global.identifies_caller)
}

#[cfg(test)]
mod tests;

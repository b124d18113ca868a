//! The scope of resource control policies (AWS, "Resource control policies (RCPs)").
//!
//! An RCP's deny is limited to the supported services when it is compiled. Decisions, plans and
//! analysis therefore all see the same statement.

use crate::wildcard_matches;

/// The prefixes of the services that support RCPs, one per line.
const SERVICES: &str = include_str!("../data/rcp-services.txt");
/// The only action of those services that RCPs do not affect.
pub(crate) const EXEMPT_ACTION: &str = "kms:retiregrant";

/// Returns patterns for the actions that match `pattern` and belong to a service that supports
/// RCPs. They are lowercase. There are none if an RCP that lists `pattern` has no effect.
pub fn supported_patterns(pattern: &str) -> Vec<Box<str>> {
    let pattern = pattern.to_ascii_lowercase();
    let (prefix, name) = pattern.split_once(':').unwrap_or(("*", "*"));
    let services = SERVICES.lines().filter(|service| wildcard_matches(prefix, service));
    let patterns = services.map(|service| format!("{service}:{name}"));
    patterns.filter(|pattern| pattern != EXEMPT_ACTION).map(Into::into).collect()
}

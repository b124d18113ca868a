//! The conditions that keep access from being public.
//!
//! As in Amazon S3 ("Blocking public access to your Amazon S3 storage", the meaning of public),
//! access is public if a caller that no policy names can get it without meeting a condition that
//! lists fixed values for the request's source.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy::{
    ConditionEntry, PolicyDocument,
    global_keys::{self, Origin},
    internals::{Comparison, Network, Qualifier},
};

use crate::shared_providers;

/// KMS sets this key to the caller's account.
pub(super) const KMS_CALLER_ACCOUNT: &str = "kms:CallerAccount";

/// A service's own key that tells where a request comes from, as some global keys do.
struct ServiceKey {
    name: &'static str,
    origin: Origin,
}

const SERVICE_KEYS: [ServiceKey; 3] = [
    ServiceKey { name: KMS_CALLER_ACCOUNT, origin: Origin::Account },
    ServiceKey { name: "s3:DataAccessPointAccount", origin: Origin::Account },
    ServiceKey { name: "s3:DataAccessPointArn", origin: Origin::Arn },
];

/// The shortest IPv4 prefix that counts as a restriction.
const IPV4_PREFIX_MIN: u32 = 8;
/// The shortest IPv6 prefix that counts as a restriction.
const IPV6_PREFIX_MIN: u32 = 32;
/// The most IPv4 addresses that the networks of a restriction contain together.
const ADDRESSES_MAX: u64 = 1 << 28;

/// Returns conditions that are true for the fixed sources that `documents` list. A request is
/// public only if none is true.
pub(crate) fn restricting_conditions(documents: &[&PolicyDocument]) -> Vec<ConditionEntry> {
    let statements = documents.iter().flat_map(|document| document.statements());
    let mut all = Vec::new();
    for entry in statements.flat_map(|statement| &statement.conditions) {
        let key = entry.key.to_ascii_lowercase();
        let mut values = entry.values.clone();
        values.retain(|value| is_fixed(&key, entry.operator.comparison, value));
        if values.is_empty() {
            continue;
        }
        let plain = entry.operator.plain();
        for operator in [plain, plain.with_qualifier(Qualifier::ForAnyValue)] {
            all.push(ConditionEntry { operator, key: entry.key.clone(), values: values.clone() });
        }
    }

    if count_addresses(&all) > ADDRESSES_MAX {
        all.retain(|entry| entry.operator.comparison != Comparison::IpAddress);
    }
    all
}

/// Returns the total size of the distinct IPv4 networks in `entries`.
fn count_addresses(entries: &[ConditionEntry]) -> u64 {
    let blocks: BTreeSet<_> = entries.iter().flat_map(|entry| &entry.values).collect();
    let size = |block: &str| match Network::parse(block) {
        Some(Network::V4 { mask, .. }) => u64::from(!mask) + 1,
        _ => 0,
    };
    blocks.into_iter().map(|block| size(block)).sum()
}

/// Returns `true` if `value` identifies an account, organization, network, tenant or principal.
fn is_fixed(key: &str, comparison: Comparison, value: &str) -> bool {
    let is_string = comparison.is_string();
    // The text before the first wildcard or variable.
    let head = value.split(['*', '?', '$']).next().unwrap_or_default();
    let is_literal = !value.is_empty() && head == value;
    if shared_providers::issuer_of_tenant_key(key).is_some() {
        return is_string && (is_literal || shared_providers::names_tenant(head));
    }

    let Some(origin) = origin(key) else { return false };
    if origin == Origin::PublicAddress && comparison == Comparison::IpAddress {
        return is_narrow_network(value);
    }
    if origin == Origin::Arn && comparison == Comparison::ArnLike {
        return names_account(value) || (is_literal && is_complete_arn(value));
    }
    if !is_string || value.eq_ignore_ascii_case("anonymous") {
        return false;
    }
    if is_literal {
        return true;
    }

    let is_path = global_keys::lookup(key).is_some_and(|key| key.multivalued);
    match origin {
        // In a string comparison, a wildcard before the account can extend into the resource name.
        Origin::Arn => is_complete_arn(head) && names_account(head),
        // Any session of one role.
        Origin::UniqueId => head.contains(':'),
        // Any path in one organization.
        Origin::Organization if is_path && head.contains('/') => true,
        _ => is_owner_variable(value),
    }
}

/// Returns what `key` identifies, if it reliably tells where a request comes from.
fn origin(key: &str) -> Option<Origin> {
    let service_key = SERVICE_KEYS.iter().find(|known| known.name.eq_ignore_ascii_case(key));
    service_key.map(|known| known.origin).or_else(|| global_keys::origin(key))
}

/// Returns `true` if `value` is a variable for the account or the organization of the resource.
fn is_owner_variable(value: &str) -> bool {
    let name = value.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    let key = name.and_then(global_keys::canonical_name);
    matches!(key, Some(global_keys::RESOURCE_ACCOUNT | global_keys::RESOURCE_ORG_ID))
}

/// Returns `true` if `text` has all six fields. An ARN operator ignores the fields that are
/// missing.
fn is_complete_arn(text: &str) -> bool {
    text.split(':').count() >= 6
}

/// Returns `true` if the account field of an ARN pattern is an account ID. A variable before that
/// field can contain colons, and so move it.
fn names_account(pattern: &str) -> bool {
    let mut fields = pattern.split(':');
    !fields.by_ref().take(4).any(|field| field.contains('$'))
        && fields.next().is_some_and(|field| field.parse::<AccountId>().is_ok())
}

fn is_narrow_network(block: &str) -> bool {
    match Network::parse(block) {
        Some(Network::V4 { mask, .. }) => mask.count_ones() >= IPV4_PREFIX_MIN,
        Some(Network::V6 { mask, .. }) => mask.count_ones() >= IPV6_PREFIX_MIN,
        None => false,
    }
}

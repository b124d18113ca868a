//! Decides whether a grant to an AWS service gives access to someone outside the account.
//!
//! A service acts on behalf of a *source*: a resource or an account of any of its customers. A
//! resource policy must therefore test the source (AWS, "The confused deputy problem"). A trust
//! policy need not, because a role can be passed to a service only within its own account.

use std::{collections::BTreeSet, sync::LazyLock};

use serde::Deserialize;
use tidegate_base::AccountId;
use tidegate_policy::{
    ConditionEntry, PolicyKind,
    global_keys::{self, Origin},
};

use crate::review::{
    Placeholders,
    statements::{Edit, PolicyStatement},
};

/// The service that returns data to any of its customers, unless a condition names the source.
pub(super) const CLOUDFRONT: &str = "cloudfront.amazonaws.com";
/// The service that gives sessions to the owners of certificates, who are federated identities.
pub(super) const ROLES_ANYWHERE: &str = "rolesanywhere.amazonaws.com";

/// The contents of `data/service-sources.yaml`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct SourceTable {
    supply_a_source: BTreeSet<String>,
    exceptions: Vec<Exception>,
}

/// Grants to one service that need no source condition.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exception {
    service: String,
    /// The services of the resources that the exception holds for. `None` stands for all.
    resources: Option<Vec<String>>,
    /// The start of a condition key that the grant must test instead of the source.
    condition_key: Option<String>,
    /// A folder that each resource of the grant must have in its path, followed by an account ID.
    account_folder: Option<String>,
}

impl Exception {
    fn covers(&self, grant: &PolicyStatement, resource_service: &str) -> bool {
        let lists_service = |services: &Vec<String>| services.iter().any(|s| s == resource_service);
        let tests_key = |prefix: &String| {
            let prefix = prefix.to_lowercase();
            grant.tests_key(|key| key.starts_with(&prefix))
        };
        let names_accounts = |folder: &String| {
            grant.rule.resource_bounds().all(|resource| {
                let mut parts = resource.split('/').skip_while(|part| part != folder);
                parts.nth(1).is_some_and(|id| id.parse::<AccountId>().is_ok())
            })
        };
        self.resources.as_ref().is_none_or(lists_service)
            && self.condition_key.as_ref().is_none_or(tests_key)
            && self.account_folder.as_ref().is_none_or(names_accounts)
    }
}

/// If the file were malformed, every service would be unknown. The unit tests read it.
static SOURCES: LazyLock<SourceTable> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("../../../data/service-sources.yaml")).unwrap_or_default()
});

/// Whether a grant to a service must test the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SourceCondition {
    Required,
    NotRequired,
    /// The table does not list the service.
    Unknown,
}

/// Decides whether `grant` must test the source of the service `principal`, which can be `*`.
pub(super) fn source_condition(principal: &str, grant: &PolicyStatement) -> SourceCondition {
    if grant.slot.kind == PolicyKind::Trust {
        return SourceCondition::NotRequired;
    }
    let resource_service = grant.slot.owner.split(':').nth(2).unwrap_or_default();
    let service = service_name(principal);
    let mut exceptions = SOURCES.exceptions.iter().filter(|exception| exception.service == service);

    if exceptions.any(|exception| exception.covers(grant, resource_service)) {
        SourceCondition::NotRequired
    } else if principal == "*" || SOURCES.supply_a_source.contains(&service) {
        SourceCondition::Required
    } else {
        SourceCondition::Unknown
    }
}

/// Removes the region and the domain from a principal such as `logs.eu-west-1.amazonaws.com`.
fn service_name(principal: &str) -> String {
    let is_region = |label: &str| {
        let ends_in_number = label.rsplit_once('-').is_some_and(|(_, n)| n.parse::<u8>().is_ok());
        ends_in_number || !Placeholders::is_known(label)
    };
    let labels = principal.split('.').take_while(|label| !["amazonaws", "amazon"].contains(label));
    let labels: Vec<&str> = labels.filter(|label| !is_region(label)).collect();
    labels.join(".").to_ascii_lowercase()
}

/// Returns `true` if `grant` is written so that `service` may act for an outsider. `earlier` are
/// the statements before the change, and `owner` is the resource's account.
pub(super) fn may_act_for_outsider(
    service: &str,
    grant: &PolicyStatement,
    earlier: &[PolicyStatement],
    owner: AccountId,
) -> bool {
    matches!(service, CLOUDFRONT | ROLES_ANYWHERE)
        || drops_source_condition(service, grant, earlier)
        || grant.parsed.conditions.iter().any(|condition| names_foreign_source(condition, owner))
}

/// Returns `true` if `grant` replaces a grant to `service` that tested a source key which it does
/// not test.
fn drops_source_condition(
    service: &str,
    grant: &PolicyStatement,
    earlier: &[PolicyStatement],
) -> bool {
    let is_dropped =
        |key: &str| global_keys::is_service_source(key) && !grant.tests_key(|tested| tested == key);
    let mut removed = earlier.iter().filter(|old| old.edit == Edit::Removed && old.is_grant());
    removed.any(|old| old.tests_key(is_dropped) && old.rule.principals().any(|n| n == service))
}

/// Returns `true` if a condition names an organization or another account as the source.
fn names_foreign_source(condition: &ConditionEntry, owner: AccountId) -> bool {
    if !global_keys::is_service_source(&condition.key) {
        return false;
    }
    // An account ID is either the whole value, or the fifth field of an ARN.
    let fields = condition.values.iter().flat_map(|value| value.split(':').take(5));
    let mut accounts = fields.filter_map(|field| field.parse::<AccountId>().ok());
    global_keys::origin(&condition.key) == Some(Origin::Organization)
        || accounts.any(|account| account != owner)
}

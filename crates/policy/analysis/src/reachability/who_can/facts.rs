//! Derives condition keys from a target's owner and tags. A key stays symbolic unless every request
//! for the target has the same value.

use tidegate_base::AccountId;
use tidegate_policy::catalog;

use super::Target;
use crate::reachability::known::KnownResource;
use crate::snapshot::{Account, Member};

/// The services that repeat `aws:ResourceAccount` under their own prefix.
const OWNER_KEY_SERVICES: [&str; 2] = ["s3", "s3express"];

/// The actions on a user or role whose requests need not have its current tags.
const UNTAGGED_ACTIONS: [&str; 4] =
    ["CreateRole", "CreateServiceLinkedRole", "CreateUser", "PassRole"];

/// Returns the facts about the target's resource. `account` need not be its owner.
pub(super) fn known_resource(account: &Account, target: &Target<'_>) -> KnownResource {
    let mut known = KnownResource::default();
    let given = if target.is_owner_assumed { None } else { target.owner };
    let Some(owner) = given.or_else(|| AccountId::in_arn(target.resource)) else { return known };

    let service = target.action.split(':').next().unwrap_or_default().to_ascii_lowercase();
    // The bucket behind an access point can belong to another account.
    if OWNER_KEY_SERVICES.contains(&&*service) && !target.resource.contains(":accesspoint/") {
        known.context.insert(&format!("{service}:ResourceAccount"), owner.as_str());
    }
    if owner != account.id {
        return known;
    }

    known.facts.organization.clone_from(&account.organization);
    if let Some(entity) = tagged_entity(account, target) {
        known.has_all_tags = true;
        known.facts.tags = entity.principal.tags.to_vec();
        for (key, value) in &known.facts.tags {
            known.context.insert(&format!("iam:ResourceTag/{key}"), &**value);
        }
    }
    known
}

/// Returns the user or role whose tags are known, and are in every request for `target`.
fn tagged_entity<'a>(account: &'a Account, target: &Target<'_>) -> Option<&'a Member> {
    let action = catalog::action(target.action)?;
    let entity = account.members.iter().find(|member| *member.arn == *target.resource)?;
    let kind = if entity.is_any_session() { "role" } else { "user" };
    let has_tags = matches!(action.service, "iam" | "sts")
        && action.resource_types.iter().any(|supported| supported.name == kind)
        && !UNTAGGED_ACTIONS.contains(&action.name);
    // An input without unique IDs, such as a policy directory, may also have left out the tags.
    let is_complete = !entity.principal.tags.is_empty() || !entity.has_unknown_id();
    (has_tags && is_complete).then_some(entity)
}

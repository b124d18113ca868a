//! Finds the policies that grant an entity access, and the identities that a last-accessed report
//! covers.

use std::sync::Arc;

use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::Arn;
use tidegate_model::{AccountState, EntityKind};
use tidegate_policy::{PolicyDocument, PolicyKind};

use crate::{
    error::ApiError,
    ops::iam::support::{Entity, find_entity, name_in, no_such},
};

/// The entity or policy that a report is about.
pub(crate) enum Target {
    /// A user, group or role, by its name in lower case.
    Entity(EntityKind, String),
    /// A managed policy, by its ARN.
    Policy(String),
}

/// A user or role in a report.
pub(crate) struct Identity {
    pub(crate) arn: String,
    pub(crate) name: String,
    pub(crate) kind: &'static str,
    pub(crate) id: String,
    pub(crate) path: String,
    pub(crate) created: u64,
}

/// A policy of an entity: its entry in a report, and its parsed document.
pub(crate) struct GrantingPolicy {
    pub(crate) fields: Fields,
    pub(crate) document: PolicyDocument,
}

/// Resolves the ARN of a user, group, role or policy.
///
/// # Errors
/// `InvalidInput` for any other ARN; `NoSuchEntity` if it does not exist.
pub(crate) fn target(account: &AccountState, arn: &str) -> Result<Target, ApiError> {
    let invalid = || ApiError::from(tidegate_model::Rejection::invalid_arn(arn));
    let parsed = Arn::parse(arn).map_err(|_| invalid())?;
    if parsed.service() != "iam" {
        return Err(invalid());
    }
    let (resource_type, path) = parsed.resource().split_once('/').ok_or_else(invalid)?;
    match resource_type {
        "user" | "group" | "role" => account
            .find_entity_by_arn(arn)
            .map(|(kind, name)| Target::Entity(kind, name.to_owned()))
            .ok_or_else(|| no_such(resource_type, name_in(path))),
        "policy" => {
            let exists = managed_text(account, arn).is_some();
            exists.then(|| Target::Policy(arn.to_owned())).ok_or_else(|| {
                ApiError::new(Code::NoSuchEntity, format!("Policy {arn} was not found."))
            })
        }
        _ => Err(invalid()),
    }
}

fn managed_text(account: &AccountState, arn: &str) -> Option<String> {
    let customer = account.policy(arn).and_then(|p| p.versions.get(&p.meta.default_version));
    Some(match customer {
        Some(version) => version.document.clone(),
        None => account.aws_policy(arn)?.document.to_string(),
    })
}

/// Parses a policy. A report that left it out would hide the access that it grants.
fn parse(name: &str, text: Option<&str>) -> Result<PolicyDocument, ApiError> {
    text.and_then(|text| PolicyDocument::parse(text, PolicyKind::Identity).ok()).ok_or_else(|| {
        let message = format!("The report would be incomplete: policy {name} cannot be read.");
        ApiError::new(Code::InvalidInput, message)
    })
}

fn managed_document(account: &AccountState, arn: &str) -> Result<PolicyDocument, ApiError> {
    parse(arn, managed_text(account, arn).as_deref())
}

/// Returns an entity's inline and attached policies.
fn policies_of(
    account: &AccountState,
    kind: EntityKind,
    name: &str,
) -> Result<Vec<GrantingPolicy>, ApiError> {
    let canonical_name = find_entity(account, kind, name).map_or(name, |entity| entity.name);
    let inline = account.inline(kind, name).map(|policy| {
        let document = parse(&policy.name, Some(&policy.document))?;
        let fields = Fields::new()
            .with("PolicyName", &*policy.name)
            .with("PolicyType", "INLINE")
            .with("EntityType", entity_type(kind))
            .with("EntityName", canonical_name);
        Ok(GrantingPolicy { fields, document })
    });
    let attached = account.attached(kind, name).map(|arn: &Arc<str>| {
        let document = managed_document(account, arn)?;
        let fields = Fields::new()
            .with("PolicyName", name_in(arn))
            .with("PolicyType", "MANAGED")
            .with("PolicyArn", &**arn);
        Ok(GrantingPolicy { fields, document })
    });
    inline.chain(attached).collect()
}

/// Returns an entity's policies, including those of a user's groups.
pub(crate) fn policies(
    account: &AccountState,
    target: &Target,
) -> Result<Vec<GrantingPolicy>, ApiError> {
    match target {
        Target::Entity(kind, name) => {
            let mut all = policies_of(account, *kind, name)?;
            if *kind == EntityKind::User {
                for group in account.groups_of(name) {
                    all.extend(policies_of(account, EntityKind::Group, group)?);
                }
            }
            Ok(all)
        }
        Target::Policy(_) => Ok(Vec::new()),
    }
}

/// Returns the policy documents that a report covers.
pub(crate) fn documents(
    account: &AccountState,
    target: &Target,
) -> Result<Vec<PolicyDocument>, ApiError> {
    Ok(match target {
        Target::Policy(arn) => vec![managed_document(account, arn)?],
        Target::Entity(..) => policies(account, target)?.into_iter().map(|p| p.document).collect(),
    })
}

fn identity(account: &AccountState, kind: EntityKind, name: &str) -> Option<Identity> {
    let Entity { name, path, id, created } = find_entity(account, kind, name).ok()?;
    Some(Identity {
        arn: account.arn(kind, path, name),
        name: name.to_owned(),
        kind: entity_type(kind),
        id: id.to_owned(),
        path: path.to_owned(),
        created,
    })
}

/// Returns the users and roles that a report covers: the entity itself, a group's members, or those
/// that a policy is attached to.
pub(crate) fn entities(account: &AccountState, target: &Target) -> Vec<Identity> {
    let members = |group: &str| {
        let users: Vec<_> = account.members_of(group).map(ToString::to_string).collect();
        users.into_iter().map(|u| (EntityKind::User, u))
    };
    let mut named: Vec<(EntityKind, String)> = match target {
        Target::Entity(EntityKind::Group, name) => members(name).collect(),
        Target::Entity(kind, name) => vec![(*kind, name.clone())],
        Target::Policy(arn) => account
            .entities_for(arn)
            .flat_map(|(kind, name)| match kind {
                EntityKind::Group => members(name).collect::<Vec<_>>(),
                kind => vec![(kind, name.to_string())],
            })
            .collect(),
    };
    named.sort();
    named.dedup();
    named.into_iter().filter_map(|(kind, name)| identity(account, kind, &name)).collect()
}

/// Returns an entity's type as reports spell it.
pub(crate) fn entity_type(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "USER",
        EntityKind::Group => "GROUP",
        EntityKind::Role => "ROLE",
    }
}

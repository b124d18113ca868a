//! Completes a request with the principal, the resource and the policies in an organization export.

use std::{path::Path, sync::Arc};

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{Principal, PrincipalKind, ResourceFacts, global_keys};
use tidegate_policy_analysis::{
    cases::ResolvedCase,
    reachability::{Target, depends_on_resource_policy},
};

use super::ExplainArgs;
use crate::{
    BoxError,
    commands::{
        policy::{
            account::check_owner,
            files,
            organization::{Gaps, LoadedExport, find_principal},
            who_can::policy_must_allow,
        },
        report::UnknownResult,
    },
};

/// The session name for a principal that is given as a role.
const SESSION_NAME: &str = "any-session";

/// Builds the request. Policies and tags on the command line add to those in the export.
///
/// Fails if the decision depends on a principal or a policy that is not available.
pub(super) fn resolve(args: &ExplainArgs, path: &Path) -> Result<(ResolvedCase, Gaps), BoxError> {
    let mut scenario = args.scenario.clone();
    if let Some(name) = args.scenario.principal.as_ref().filter(|name| name.short().is_some()) {
        let all = LoadedExport::read(path, |_| true)?.compiled;
        scenario.principal = Some(find_principal(name, &[&all])?.parse()?);
    }
    let name = scenario.principal.as_ref().map_or_default(ToString::to_string);
    let partition = ArnRef::parse(&name).map_or("aws", |arn| arn.partition);
    let home = AccountId::in_arn(&name);
    if let (Some(id), Some((_, role))) = (home, name.rsplit_once('/'))
        && name.contains(&format!(":{id}:role/"))
    {
        let session = format!("arn:{partition}:sts::{id}:assumed-role/{role}/{SESSION_NAME}");
        (scenario.principal, scenario.session_issuer) =
            (Some(session.parse()?), Some(name.parse()?));
    }
    let (actions, resources) = ([args.action.clone()], [args.resource.clone()]);
    let query = scenario.to_scenario(&actions, &resources)?;
    let mut case = query.resolve(&files::load_named)?;
    case.principal = case.principal.in_partition(partition);
    check_owner(&args.resource, case.resource_account)?;
    let owner = case.resource_account.or_else(|| AccountId::in_arn(&args.resource)).or(home);
    let owner = owner.ok_or("the resource's owner is unknown; pass --resource-account")?;
    case.resource_account = Some(owner);
    let organization = LoadedExport::read(path, |id| id == owner || Some(id) == home)?;
    if home.is_some_and(|id| organization.export.accounts.contains_key(&id)) {
        add_principal(&mut case, &organization)?;
    } else if home.is_some() && case.principal.kind != PrincipalKind::Root {
        let unknown =
            || UnknownResult(format!("`{name}` is outside the organization; pass --identity"));
        case.policies.identity.first().ok_or_else(unknown)?;
    }
    add_resource(&mut case, &organization, args)?;
    if case.requests().any(|request| depends_on_resource_policy(&case.policies, &request)) {
        let reason = "it depends on the resource's policy, which is not in the export; pass \
                      --resource-policy or --trust-policy";
        return Err(UnknownResult::because(reason).into());
    }
    Ok((case, organization.gaps()))
}

fn add_principal(case: &mut ResolvedCase, organization: &LoadedExport) -> Result<(), BoxError> {
    let given = case.principal.clone();
    let is_federated = given.kind == PrincipalKind::FederatedUser;
    let (account, member) =
        organization.member(if is_federated { &given.entity_arn } else { &given.arn })?;
    let own = account.policy_set(&member, None).map_err(UnknownResult::because)?;
    let own_tags = member.principal.tags.iter().filter(|(key, _)| given.tag(key).is_none());
    case.principal = Principal {
        tags: own_tags.chain(given.tags.iter()).cloned().collect(),
        session: given.session.clone(),
        organization: account.organization.clone(),
        ..if is_federated { given } else { member.principal }
    };
    let policies = &mut case.policies;
    policies.identity.extend(own.identity);
    policies.boundary = policies.boundary.take().or(own.boundary);
    policies.service_control = own.service_control;
    Ok(())
}

fn add_resource(
    case: &mut ResolvedCase,
    organization: &LoadedExport,
    ExplainArgs { action, resource, .. }: &ExplainArgs,
) -> Result<(), BoxError> {
    let owner = case.resource_account.and_then(|id| organization.compiled.accounts.get(&id));
    let is_assumed = Target::new(action, resource).is_only_roles();
    let facts = case.resource_facts.get_or_insert_with(ResourceFacts::default);
    facts.organization = owner.and_then(|owner| owner.organization.clone());
    facts.policy_must_allow |= is_assumed || policy_must_allow(resource);
    // The facts replace the context as the source of the resource's tags.
    case.context.split_resource_tags();
    for (key, value) in case.context.iter() {
        let tag =
            global_keys::tag_name(key, global_keys::RESOURCE_TAG).zip(value.as_slice().first());
        facts.tags.extend(tag.map(|(key, value)| (key.into(), value.as_str().into())));
    }
    let Some(owner) = owner else { return Ok(()) };
    case.policies.resource_control = owner.resource_control_for(resource);
    if let Some(entity) = owner.member(resource) {
        for (key, value) in entity.principal.tags.iter() {
            if facts.tag(key).is_none() {
                facts.tags.push((key.clone(), value.clone()));
                case.context.add(&format!("iam:ResourceTag/{key}"), &**value);
            }
        }
    }
    if is_assumed && case.policies.resource.is_none() && resource != "*" {
        organization.member(resource)?;
        case.policies.resource =
            Some(Arc::clone(owner.trust(resource).map_err(UnknownResult::because)?));
    }
    Ok(())
}

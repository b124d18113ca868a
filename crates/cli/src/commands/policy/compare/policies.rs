//! Compares two versions of a policy file.

use std::{path::Path, sync::Arc};

use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, catalog::ServiceDefinitions,
};
use tidegate_policy_analysis::reachability::{AccessChange, CompareScope, compare_as_each_kind};

use super::{CompareArgs, Compared, parse_principal};
use crate::{
    commands::{
        BoxError,
        output::notice,
        policy::{assumptions::Assumptions, files},
        report::usage_error,
    },
    names::Name,
};

/// Reads two policy files, and compares them as each type of policy that they could be.
pub(super) fn compare(
    args: &CompareArgs,
    services: &ServiceDefinitions,
) -> Result<Compared, BoxError> {
    if args.trail.is_given() {
        return Err(usage_error("--trail applies only to accounts and organizations"));
    }
    if args.context.is_given() {
        let message = "--account-id, --org, --scp and --rcp do not apply to policy files";
        return Err(usage_error(message));
    }

    let old = files::read_policy(&args.old)?;
    let new = files::read_policy(&args.new)?;
    let (kind, other_kinds) = match args.kind {
        Some(kind) => (PolicyKind::from(kind), Vec::new()),
        None => possible_kinds(&old, &new),
    };
    let compile_as = |kind: PolicyKind| -> Result<_, BoxError> {
        let old = compile_version(&args.old, &old, kind)?;
        let new = compile_version(&args.new, &new, kind)?;
        Ok((kind, [old, new]))
    };
    // The files must be valid as the most likely type. Another type counts only if they are.
    let mut readings = vec![compile_as(kind)?];
    readings.extend(other_kinds.into_iter().filter_map(|kind| compile_as(kind).ok()));

    let owner = args.resource_account;
    if owner.is_some() && !kind.has_principals() {
        return Err(usage_error("--resource-account applies only to policies with a Principal"));
    }
    let name = args.principal.as_ref().map(Name::as_str);
    let principal = name.map(parse_principal).transpose()?;

    let comparison = compare_as_each_kind(&readings, |[old, new]| {
        let scope = match principal.clone() {
            Some(principal) => CompareScope {
                owner,
                policy_must_allow: kind.has_principals(),
                ..CompareScope::for_arn(principal)
            },
            None => CompareScope::all_callers(old, new, owner),
        };
        CompareScope { services: services.clone(), ..scope }
    });
    let has_assumed_gain =
        comparison.of(AccessChange::Widened).any(|gain| gain.assumption.is_some());
    if kind.has_principals() && owner.is_none() && has_assumed_gain {
        notice!(
            "note: any account may own the resource; to name its owner, pass --resource-account"
        );
    }

    let kinds: Vec<&str> = readings.iter().map(|(kind, _)| kind_name(*kind)).collect();
    let kinds = format!("the policy's type is {} (see --kind)", kinds.join(" or "));
    let assumptions = Assumptions::default().and(kinds).and_owner(owner).and_comparison(name);
    Ok(Compared { comparison, assumptions, replay: None })
}

fn kind_name(kind: PolicyKind) -> &'static str {
    match kind {
        PolicyKind::Identity => "identity",
        PolicyKind::Resource => "resource",
        PolicyKind::Trust => "trust",
        PolicyKind::Boundary => "boundary",
        PolicyKind::Session => "session",
        PolicyKind::ServiceControl => "SCP",
        PolicyKind::ResourceControl => "RCP",
    }
}

/// Returns the most likely type of two versions, and the other types that have the same elements.
fn possible_kinds(old: &str, new: &str) -> (PolicyKind, Vec<PolicyKind>) {
    use PolicyKind::{
        Boundary, Identity, Resource, ResourceControl, ServiceControl, Session, Trust,
    };
    match (files::infer_kind(old), files::infer_kind(new)) {
        (Identity, _) => (Identity, vec![Boundary, Session, ServiceControl]),
        (Trust, Trust) => (Trust, Vec::new()),
        // A resource policy is also compared as one that must allow, which covers trust policies.
        _ => (Resource, vec![ResourceControl]),
    }
}

fn compile_version(
    path: &Path,
    text: &str,
    kind: PolicyKind,
) -> Result<Arc<CompiledPolicy>, BoxError> {
    let name = files::display_name(path);
    // A reference policy need not be attachable, so a trust policy may use the grammar of other
    // resource policies, such as `"Principal": "*"`.
    let grammar = if kind == PolicyKind::Trust { PolicyKind::Resource } else { kind };
    let document = PolicyDocument::parse(text, grammar)
        .map_err(|e| format!("invalid policy `{name}`: {e}"))?;
    // Use the same source for both versions so that they are treated as one policy.
    let source = match kind {
        PolicyKind::Trust => PolicySource::Trust("role".into()),
        _ => PolicySource::Resource("policy".into()),
    };
    Ok(CompiledPolicy::compile(source, &document).into())
}

//! Proves that there is no external access of some kind, or finds the access that the listing of
//! representative callers missed.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, ConditionEntry, Operator, PolicySet, PolicyType, PrincipalKind,
};

use super::{Exposure, ExternalAccess, ExternalAccessReport, TrustZone, restricting_conditions};
use crate::{
    glob::{Glob, Step},
    reachability::{
        compare::{SearchLimit, literal_glob},
        documents::DocumentCache,
        prove::{Budget, CallerClass, Proof, Query, all_classes},
        simplify::has_deny,
        symbolic::evaluate_witness,
        who_can::foreign_set,
        witness::Witness,
    },
    snapshot::Account,
};

/// A resource to analyze.
#[derive(Clone, Copy)]
pub(super) struct Resource<'a> {
    pub(super) arn: &'a str,
    pub(super) policy: &'a Arc<CompiledPolicy>,
    pub(super) owner: AccountId,
    pub(super) policy_must_allow: bool,
}

/// Adds findings to `report` until each kind of exposure has a finding, is proved absent, or is
/// recorded as unknown. Also marks the public findings.
pub(super) fn complete(
    account: &Account,
    zone: &TrustZone,
    resource: Resource<'_>,
    report: &mut ExternalAccessReport,
    should_continue: &dyn Fn() -> bool,
) {
    let set = foreign_set(Some(resource.policy), account, resource.owner, resource.arn);
    let documents = DocumentCache::new(&[&set]);
    let trusted: Vec<AccountId> =
        zone.accounts.iter().copied().chain([account.id, resource.owner]).collect();
    let Some(mut classes) = all_classes(&documents.all(), &trusted, &[]) else {
        report.add_unknown(resource.arn, Exposure::Public, SearchLimit::Budget);
        return;
    };
    classes.retain(|class| class.caller.principal.account.is_none_or(|a| !trusted.contains(&a)));
    let has_rcps = set.resource_control.iter().flatten().any(|policy| has_deny(policy));
    let is_exempt = |class: &CallerClass| has_rcps && class.caller.principal.service_linked;
    classes.sort_by_key(is_exempt);
    let public_classes = classes.iter().filter(|class| class.is_public() && !is_exempt(class));
    let itself = literal_glob(resource.arn);
    let within = |separator| {
        Glob::from_steps(itself.steps().iter().copied().chain([Step::Char(separator), Step::Star]))
    };
    let internal = internal_conditions(zone, true);
    let internal_to_services = internal_conditions(zone, false);
    let query = Query {
        resources: &[itself.clone(), within('/'), within(':')],
        excluded: &internal,
        owner: Some(resource.owner),
        policy_must_allow: resource.policy_must_allow,
        ..Query::new(&documents, &set)
    };
    let not_public = [internal.clone(), restricting_conditions(&documents.all())].concat();
    let public = Query { excluded: &not_public, ..query };
    let budget = Budget::new(should_continue);
    for finding in &mut report.findings {
        let action = [literal_glob(finding.witness.action.lower())];
        let path = [literal_glob(&finding.witness.resource)];
        let members = public_classes.clone().filter(|c| finding.caller.represents(c));
        let query = Query { actions: &action, resources: &path, ..public };
        finding.public = query.prove(members, &budget).witness().is_some();
    }
    for (class, query, is_public) in (public_classes.map(|class| (class, public, true)))
        .chain(classes.iter().map(|class| (class, query, false)))
    {
        let exposure = match class.caller.principal.kind {
            _ if is_public => Exposure::Public,
            kind if kind == PrincipalKind::Service || is_exempt(class) => Exposure::Any,
            _ => Exposure::Account,
        };
        if !should_continue() {
            return report.add_unknown(resource.arn, Exposure::Public, SearchLimit::Budget);
        }
        let is_listed = |f: &ExternalAccess| f.exposure() <= exposure && f.caller.covers(class);
        if report.findings.iter().any(is_listed) {
            continue;
        }
        let excluded = if exposure == Exposure::Any && !is_exempt(class) {
            internal_to_services.as_slice()
        } else {
            query.excluded
        };
        let query = Query { excluded, ..query };
        match query.prove([class], &budget) {
            Proof::Proved => {}
            Proof::Unknown(limit) => report.add_unknown(resource.arn, exposure, limit),
            Proof::Refuted(witness) => {
                let access = finding(&set, resource.arn, class, *witness);
                let access = ExternalAccess { is_service_linked: is_exempt(class), ..access };
                report.findings.push(ExternalAccess { public: is_public, ..access });
            }
        }
    }
}

fn finding(
    set: &PolicySet,
    resource: &str,
    class: &CallerClass,
    witness: Witness,
) -> ExternalAccess {
    let caller = class.caller.generalized();
    let mut decision = evaluate_witness(set, &witness, caller.open);
    decision.grants.retain(|part| part.policy_type != PolicyType::Identity);
    ExternalAccess {
        resource: resource.to_owned(),
        caller,
        public: false,
        is_service_linked: false,
        when: decision.verdict(),
        actions: vec![witness.action.to_string()],
        grants: decision.grants,
        witness,
    }
}

/// Returns conditions that no external request meets. Unless `knows_caller_account`, the request
/// can be made for any account, as a service's can.
pub(crate) fn internal_conditions(
    zone: &TrustZone,
    knows_caller_account: bool,
) -> Vec<ConditionEntry> {
    let accounts: BTreeSet<String> = zone.accounts.iter().map(ToString::to_string).collect();
    let arns = accounts.iter().map(|account| format!("arn:*:*:*:{account}:*")).collect();
    let organization = zone.organization.iter().flat_map(|id| [id.clone(), format!("{id}/*")]);
    let own_account =
        knows_caller_account.then(|| "${aws:PrincipalAccount}".to_owned()).into_iter().collect();
    let (like, arn_like) = ("ForAnyValue:StringLike", "ForAnyValue:ArnLike");
    let organization_keys = [
        "aws:PrincipalOrgID",
        "aws:PrincipalOrgPaths",
        "aws:SourceOrgID",
        "aws:SourceOrgPaths",
        "aws:VpceOrgID",
        "aws:VpceOrgPaths",
    ];
    let rules: [(&str, &[&str], &BTreeSet<String>); 5] = [
        (like, &["aws:SourceAccount", "aws:SourceOwner", "aws:VpceAccount"], &accounts),
        (arn_like, &["aws:SourceArn", "aws:SourceVpcArn"], &arns),
        (like, &organization_keys, &organization.collect()),
        (like, &["aws:SourceVpc", "aws:SourceVpce"], &zone.networks),
        // KMS sets this key to the caller's account.
        ("ForAnyValue:StringNotEquals", &["kms:CallerAccount"], &own_account),
    ];
    let mut all = Vec::new();
    let trusted_caller = (like, &["kms:CallerAccount"][..], &accounts);
    for (operator, keys, values) in rules.into_iter().chain([trusted_caller]) {
        let Some(operator) = Operator::parse(operator) else { continue };
        for key in keys.iter().filter(|_| !values.is_empty()) {
            let values = values.iter().map(|value| value.as_str().into()).collect();
            all.push(ConditionEntry { operator, key: (*key).into(), values });
        }
    }
    all
}

//! Proves that there is no external access of some kind, or finds the access that the listing of
//! representative callers missed.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, ConditionEntry, Operator, PolicyType, PrincipalKind,
    global_keys::{self, Origin, Source},
    internals::Qualifier,
};

use super::{
    Exposure, ExternalAccess, ExternalAccessReport, TrustZone, public::KMS_CALLER_ACCOUNT,
    restricting_conditions,
};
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
    classes.retain(|class| class.caller.principal.account.is_none_or(|id| !trusted.contains(&id)));

    // Only services can use a service-linked role. That matters if it escapes an RCP.
    let has_rcps = set.resource_control.iter().flatten().any(|policy| has_deny(policy));
    let is_exempt = |class: &CallerClass| has_rcps && class.caller.principal.service_linked;
    classes.sort_by_key(is_exempt);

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
    let public_query = Query { excluded: &not_public, ..query };
    let service_query = Query { excluded: &internal_to_services, ..query };

    let budget = Budget::new(should_continue);
    let public_classes: Vec<&CallerClass> =
        classes.iter().filter(|class| class.is_public() && !is_exempt(class)).collect();
    for finding in &mut report.findings {
        finding.public = is_public(finding, &public_classes, public_query, &budget);
    }

    // Public access comes first, so that a class is reported with its worst exposure.
    let mut checks = Vec::new();
    for class in public_classes {
        checks.push(Check { class, exposure: Exposure::Public, query: public_query });
    }
    for class in &classes {
        checks.push(if is_exempt(class) {
            Check { class, exposure: Exposure::Any, query }
        } else if class.caller.principal.kind == PrincipalKind::Service {
            Check { class, exposure: Exposure::Any, query: service_query }
        } else {
            Check { class, exposure: Exposure::Account, query }
        });
    }
    for check in checks {
        if !should_continue() {
            return report.add_unknown(resource.arn, Exposure::Public, SearchLimit::Budget);
        }
        check.run(resource.arn, report, &budget);
    }
}

/// Returns `true` if anyone can make a request with the action and resource of `finding`.
fn is_public(
    finding: &ExternalAccess,
    public_classes: &[&CallerClass],
    public_query: Query<'_>,
    budget: &Budget<'_>,
) -> bool {
    let query = Query {
        actions: &[literal_glob(finding.witness.action.lower())],
        resources: &[literal_glob(&finding.witness.resource)],
        ..public_query
    };
    let classes = public_classes.iter().copied().filter(|class| finding.caller.represents(class));
    query.prove(classes, budget).witness().is_some()
}

/// A search for one kind of exposure to one class of callers.
struct Check<'a> {
    class: &'a CallerClass,
    exposure: Exposure,
    query: Query<'a>,
}

impl Check<'_> {
    /// Adds the result to `report`, unless a finding already covers it.
    fn run(&self, resource: &str, report: &mut ExternalAccessReport, budget: &Budget<'_>) {
        let is_covered = report.findings.iter().any(|finding| {
            finding.exposure() <= self.exposure && finding.caller.covers(self.class)
        });
        if is_covered {
            return;
        }
        match self.query.prove([self.class], budget) {
            Proof::Proved => {}
            Proof::Unknown(limit) => report.add_unknown(resource, self.exposure, limit),
            Proof::Refuted(witness) => report.findings.push(self.finding(resource, *witness)),
        }
    }

    fn finding(&self, resource: &str, witness: Witness) -> ExternalAccess {
        let caller = self.class.caller.generalized();
        let mut decision = evaluate_witness(self.query.allowed_by, &witness, caller.open);
        // The caller's identity policy is only an assumption.
        decision.grants.retain(|grant| grant.policy_type != PolicyType::Identity);
        ExternalAccess {
            resource: resource.to_owned(),
            public: self.exposure == Exposure::Public,
            is_service_linked: self.exposure == Exposure::Any && caller.principal.service_linked,
            is_for_outsiders: false,
            caller,
            when: decision.verdict(),
            actions: vec![witness.action.to_string()],
            grants: decision.grants,
            witness,
        }
    }
}

/// Returns conditions that no external request meets. Unless `knows_caller_account`, the request
/// can be made for any account, as a service's can.
pub(crate) fn internal_conditions(
    zone: &TrustZone,
    knows_caller_account: bool,
) -> Vec<ConditionEntry> {
    let accounts: Vec<String> = zone.accounts.iter().map(ToString::to_string).collect();
    let arns: Vec<String> = accounts.iter().map(|id| format!("arn:*:*:*:{id}:*")).collect();
    let organization = zone.organization.iter().flat_map(|id| [id.clone(), format!("{id}/*")]);
    let organization: Vec<String> = organization.collect();
    let networks: Vec<String> = zone.networks.iter().cloned().collect();

    let mut conditions = Vec::new();
    for key in global_keys::all() {
        // The caller's class already decides whether its account is trusted.
        let describes_caller = key.source == Source::Principal;
        conditions.extend(match key.origin {
            Some(Origin::Account) if !describes_caller => {
                any_value("StringLike", key.name, &accounts)
            }
            Some(Origin::Arn) if !describes_caller => any_value("ArnLike", key.name, &arns),
            Some(Origin::Organization) => any_value("StringLike", key.name, &organization),
            Some(Origin::Vpc) => any_value("StringLike", key.name, &networks),
            _ => None,
        });
    }

    if knows_caller_account {
        let own_account = format!("${{{}}}", global_keys::PRINCIPAL_ACCOUNT);
        conditions.extend(any_value("StringNotEquals", KMS_CALLER_ACCOUNT, &[own_account]));
    }
    conditions.extend(any_value("StringLike", KMS_CALLER_ACCOUNT, &accounts));
    conditions
}

/// Returns a `ForAnyValue` condition, or `None` if there are no values.
fn any_value(operator: &str, key: &str, values: &[String]) -> Option<ConditionEntry> {
    if values.is_empty() {
        return None;
    }
    Some(ConditionEntry {
        operator: Operator::parse(operator)?.with_qualifier(Qualifier::ForAnyValue),
        key: key.into(),
        values: values.iter().map(|value| value.as_str().into()).collect(),
    })
}

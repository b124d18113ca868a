//! Finds access to a resource from outside a zone of trust, with its conditions and a witness
//! request.
//!
//! As in IAM Access Analyzer, principals in the zone (accounts or an organization) are trusted, and
//! external accounts are assumed to allow their principals everything. Conditions are evaluated
//! only with values that an external request can have. For example, it cannot have the zone's
//! organization in `aws:PrincipalOrgID`, its accounts in `aws:SourceAccount` or `aws:SourceArn`, or
//! its networks in `aws:SourceVpc`.
//!
//! This file lists the access of representative callers. [`proof`] then covers all other callers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    caller::{self, Caller, CallerKind},
    compare::{
        ActionCell, Representatives, ResourceCell, SearchLimit, TypedResource, action_cells,
        callers_in_condition, compiled, conditions, extend_unique, literal_glob,
        pick_representatives, resource_cells, resource_types_for, statements,
    },
    dimension::{CandidatePool, Dimension, DimensionValue, template_dimensions},
    documents::DocumentCache,
    formula::Formula,
    known::{PartialRequest, Unknowns},
    prove::Outcome,
    satisfy::{MAX_STEPS, Search, satisfy},
    symbolic::{StatementMatch, Verdict, evaluate_symbolic_with},
    who_can::foreign_set,
    witness::{Assignment, BaseRequest, Witness},
};
use crate::snapshot::Account;
use tidegate_base::{AccountId, Arn};
use tidegate_policy::{
    Action, CompiledPolicy, PolicySet, PolicyType, StatementRef, authorize,
    catalog::{Catalog, ResourceType},
    global_keys::{self, Origin},
};

mod proof;
mod public;

pub(crate) use proof::internal_conditions;
pub(crate) use public::restricting_conditions;

/// The zone of trust.
#[derive(Clone, Debug, Default)]
pub struct TrustZone {
    /// Trusted accounts.
    pub accounts: BTreeSet<AccountId>,
    /// An organization (`o-…`) whose accounts are all trusted.
    pub organization: Option<String>,
    /// Trusted VPCs and VPC endpoints (`vpc-…`, `vpce-…`).
    pub networks: BTreeSet<String>,
}

/// Access to a resource by one external caller.
#[derive(Clone, Debug)]
pub struct ExternalAccess {
    pub resource: String,
    pub caller: Caller,
    /// True if anyone has access, with no restriction on the request's source.
    pub public: bool,
    /// True if the access is that of the caller's service-linked roles, which RCPs do not restrict.
    /// Only services can use those roles, so it counts as access by a service.
    pub is_service_linked: bool,
    /// True if the caller is a service that can make the request for someone outside the zone.
    /// [`crate::review::mark_services_for_outsiders`] sets it.
    pub is_for_outsiders: bool,
    /// When access is allowed, assuming that the caller's own account allows it.
    pub when: Verdict,
    /// The allowed catalog actions, or one example if none are in the catalog.
    pub actions: Vec<String>,
    /// The statements that grant the access.
    pub grants: Vec<StatementMatch>,
    /// A concrete request that is allowed.
    pub witness: Witness,
}

impl ExternalAccess {
    /// Returns `true` if the caller is a service principal.
    pub fn is_by_service(&self) -> bool {
        self.caller.kind == CallerKind::Service
    }

    /// Returns the narrowest kind of exposure that includes this access.
    pub fn exposure(&self) -> Exposure {
        if self.public {
            Exposure::Public
        } else if self.is_by_service() && !self.is_for_outsiders || self.is_service_linked {
            Exposure::Any
        } else {
            Exposure::Account
        }
    }
}

/// A kind of external access. Each includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exposure {
    /// Access by anyone, from anywhere.
    Public,
    /// Access by anything other than a service that acts only for the zone.
    Account,
    /// Any external access.
    Any,
}

/// The result of [`external_access`].
#[derive(Clone, Debug, Default)]
pub struct ExternalAccessReport {
    pub findings: Vec<ExternalAccess>,
    /// Reasons why `findings` may lack further actions or conditions of a caller that it contains.
    pub limits: BTreeSet<SearchLimit>,
    /// Resources for which some access was neither found nor proved absent, and why.
    pub unknown: BTreeSet<(String, Exposure, SearchLimit)>,
}

impl ExternalAccessReport {
    /// Returns the result for the claim that there is no such access.
    pub fn outcome(&self, exposure: Exposure) -> Outcome {
        if self.findings.iter().any(|finding| finding.exposure() <= exposure) {
            Outcome::Refuted
        } else if self.unknown.iter().any(|(_, unknown, _)| *unknown <= exposure) {
            Outcome::Unknown
        } else {
            Outcome::Proved
        }
    }

    fn add_unknown(&mut self, resource: &str, exposure: Exposure, reason: SearchLimit) {
        self.unknown.insert((resource.to_owned(), exposure, reason));
    }
}

/// Finds the external callers that can access `resource` under its `policy` and the account's
/// resource control policies. For a role, pass its trust policy.
pub fn external_access(
    account: &Account,
    zone: &TrustZone,
    resource: &str,
    policy: &Arc<CompiledPolicy>,
    policy_must_allow: bool,
) -> ExternalAccessReport {
    let in_arn = Arn::parse(resource).ok().and_then(|arn| arn.account_id());
    let owner = in_arn.unwrap_or(account.id);
    let resource = proof::Resource { arn: resource, policy, owner, policy_must_allow };
    let mut report = ExternalAccessReport::default();
    list_representatives(account, zone, resource, &mut report);
    proof::complete(account, zone, resource, &mut report, &|| true);
    report
}

/// Like [`external_access`], but finds only one action for each caller. Once `should_continue`
/// returns `false`, the rest is reported as unknown.
pub fn external_callers(
    account: &Account,
    zone: &TrustZone,
    resource: &str,
    policy: &Arc<CompiledPolicy>,
    should_continue: &dyn Fn() -> bool,
) -> ExternalAccessReport {
    let owner = AccountId::in_arn(resource).unwrap_or(account.id);
    // Access from another account always needs an allow in the resource's policy.
    let resource = proof::Resource { arn: resource, policy, owner, policy_must_allow: false };
    let mut report = ExternalAccessReport::default();
    proof::complete(account, zone, resource, &mut report, should_continue);
    report
}

/// Lists the access of one caller for each name in the policy, with all actions.
fn list_representatives(
    account: &Account,
    zone: &TrustZone,
    resource: proof::Resource<'_>,
    report: &mut ExternalAccessReport,
) {
    let proof::Resource { arn: resource, policy, owner, policy_must_allow } = resource;
    let Some(document) = policy.document() else { return };
    let trusted: Vec<AccountId> =
        zone.accounts.iter().copied().chain([account.id, owner]).collect();
    let Some(outside_account) = caller::unmentioned_account([&document], &trusted) else { return };

    let rcp_statements =
        account.resource_control.iter().flatten().flat_map(|policy| policy.statements());
    let catalog = Catalog::new(&account.services);
    let (actions, complete) =
        action_cells(&catalog, policy.statements().iter().chain(rcp_statements), &|| true);
    if !complete {
        report.limits.insert(SearchLimit::Cells);
    }

    for caller in candidate_callers(&document, outside_account) {
        let is_trusted = caller.principal.account.is_some_and(|id| trusted.contains(&id));
        let is_listed =
            report.findings.iter().any(|listed| listed.caller.principal == caller.principal);
        if is_trusted || is_listed {
            continue;
        }
        let set = foreign_set(Some(policy), account, owner, resource);
        let documents = DocumentCache::new(&[&set]);
        let statements: Vec<StatementRef> = statements(&set).collect();
        let finder = AccessFinder {
            catalog: &catalog,
            zone,
            set: &set,
            documents: &documents,
            statements: &statements,
            caller: &caller,
            base: BaseRequest {
                principal: caller.principal.clone(),
                action: Action::placeholder(),
                resource: resource.to_owned(),
                resource_account: Some(owner),
                policy_must_allow,
            },
        };
        finder.run(&actions, report);
    }
}

/// Returns the callers that a policy names in its principals and, for a wildcard principal, in its
/// conditions.
fn candidate_callers(
    document: &tidegate_policy::PolicyDocument,
    outside_account: AccountId,
) -> Vec<Caller> {
    let mut all = caller::named_callers(document, outside_account);
    if all.iter().any(|caller| caller.kind == CallerKind::AnyAccount) {
        let entries = document.statements().iter().flat_map(|statement| &statement.conditions);
        all.extend(entries.flat_map(|entry| callers_in_condition(entry, outside_account)));
    }
    caller::remove_duplicates(&mut all);
    all
}

/// Lists the access of one caller.
struct AccessFinder<'a> {
    catalog: &'a Catalog<'a>,
    zone: &'a TrustZone,
    set: &'a PolicySet,
    documents: &'a DocumentCache,
    statements: &'a [StatementRef],
    caller: &'a Caller,
    base: BaseRequest,
}

impl AccessFinder<'_> {
    /// Only the type and name of an external caller are known.
    const OPEN: Unknowns = Unknowns::Attributes;

    fn run(&self, actions: &[ActionCell], report: &mut ExternalAccessReport) {
        let compiled_statements: Vec<_> = self.statements.iter().filter_map(compiled).collect();
        let resources = self.resources(&resource_types_for(self.catalog, actions), report);
        let conditions = conditions(self.documents, self.statements);
        let elements =
            compiled_statements.iter().filter_map(|statement| statement.resources.as_ref());
        let templates = elements.flat_map(|element| element.patterns.iter());
        let variables = templates
            .flat_map(|template| template_dimensions(template, &self.base, Self::OPEN))
            .collect::<BTreeSet<_>>();
        let is_permitted = |dimension: &Dimension, value: &DimensionValue| {
            self.is_possible_externally(dimension, value)
        };
        let pool = CandidatePool::with_filter(
            &conditions,
            &variables,
            &self.base,
            Self::OPEN,
            &is_permitted,
            &|| true,
        );
        if !pool.complete {
            let limit =
                if variables.is_empty() { SearchLimit::Values } else { SearchLimit::OpenVariables };
            report.limits.insert(limit);
        }

        // Actions that are allowed under the same condition share a finding.
        let mut findings: BTreeMap<String, ExternalAccess> = BTreeMap::new();
        for action_cell in actions {
            for resource_cell in &resources {
                let Some(Representatives { action, resource, is_applicable }) =
                    pick_representatives(action_cell, resource_cell)
                else {
                    continue;
                };
                let base =
                    BaseRequest { action, resource: resource.text.clone(), ..self.base.clone() };
                let Some(access) = self.find_access(&base, &pool, report) else { continue };

                let finding = findings.entry(access.when.to_string()).or_insert(access);
                let resource = if is_applicable { Some(resource) } else { None };
                extend_unique(&mut finding.actions, action_cell.action_names(resource));
            }
        }
        report.findings.extend(findings.into_values());
    }

    /// Returns the resource itself and the cells of its sub-resources.
    fn resources(
        &self,
        types: &[&ResourceType<'_>],
        report: &mut ExternalAccessReport,
    ) -> Vec<ResourceCell<'_>> {
        let resource_arn = &self.base.resource;
        let mut resources = vec![vec![TypedResource::new(self.catalog, resource_arn.clone())]];
        let witness = self.base.with_assignment(&Assignment::new());
        let request = witness.request();
        let known = PartialRequest::new(&request, Self::OPEN);
        let compiled_statements = self.statements.iter().filter_map(compiled);
        let (cells, complete) =
            resource_cells(self.catalog, compiled_statements, types, known, &self.base, &|| true);
        if !complete {
            report.limits.insert(SearchLimit::Cells);
        }
        let within = |resource: &TypedResource| {
            resource
                .text
                .strip_prefix(resource_arn.as_str())
                .is_some_and(|rest| rest.starts_with(['/', ':']))
        };
        for texts in cells {
            let texts: ResourceCell = texts.into_iter().filter(within).collect();
            if !texts.is_empty() {
                resources.push(texts);
            }
        }
        resources
    }

    /// Returns the access that an external request like `base` has, without a list of actions.
    fn find_access(
        &self,
        base: &BaseRequest,
        pool: &CandidatePool,
        report: &mut ExternalAccessReport,
    ) -> Option<ExternalAccess> {
        let request = base.query(Self::OPEN);
        let action = literal_glob(base.action.lower());
        let resource = literal_glob(&base.resource);
        let mut decision =
            evaluate_symbolic_with(self.documents, self.set, &request, (&action, &resource));
        // The caller's identity policy is only an assumption, so do not report it as a grant.
        decision.grants.retain(|part| part.policy_type != PolicyType::Identity);
        let formula = decision.formula();
        if formula == Formula::False {
            return None;
        }

        let is_permitted = |dimension: &Dimension, value: &DimensionValue| {
            self.is_possible_externally(dimension, value)
        };
        let search =
            Search { base, open: Self::OPEN, pool, filter: &is_permitted, max_steps: MAX_STEPS };
        let witness = match satisfy(&formula, search) {
            Ok(Some(witness)) if authorize(self.set, &witness.request()).is_allowed() => witness,
            Ok(None) => return None,
            Ok(Some(_)) | Err(_) => {
                report.limits.insert(SearchLimit::Choices);
                return None;
            }
        };

        Some(ExternalAccess {
            resource: self.base.resource.clone(),
            caller: self.caller.clone(),
            public: false,
            is_service_linked: false,
            is_for_outsiders: false,
            when: Verdict::from(formula),
            actions: Vec::new(),
            grants: decision.grants,
            witness,
        })
    }

    /// Returns `true` if an external request can have this value.
    fn is_possible_externally(&self, dimension: &Dimension, value: &DimensionValue) -> bool {
        let texts: &[String] = match value {
            DimensionValue::Missing => return true,
            DimensionValue::One(text) => core::slice::from_ref(text),
            DimensionValue::Many(texts) => texts,
        };
        let is_zone_organization = |text: &String| {
            let own = self.zone.organization.as_deref();
            own.is_some_and(|own| text.split('/').next() == Some(own))
        };
        let is_zone_account =
            |text: &str| text.parse().is_ok_and(|a| self.zone.accounts.contains(&a));
        let is_zone_arn =
            |text: &String| Arn::parse(text).is_ok_and(|arn| is_zone_account(arn.account()));
        let Dimension::Context(key) = dimension else {
            return *dimension != Dimension::Organization
                || !texts.iter().any(is_zone_organization);
        };

        if key.eq_ignore_ascii_case(public::KMS_CALLER_ACCOUNT) {
            let own = self.caller.principal.account;
            return texts.iter().all(|text| own.is_some_and(|own| own.as_str() == text));
        }
        let is_in_zone = |text: &String| match global_keys::origin(key) {
            Some(Origin::Account) => is_zone_account(text),
            Some(Origin::Arn) => is_zone_arn(text),
            Some(Origin::Organization) => is_zone_organization(text),
            Some(Origin::Vpc) => self.zone.networks.contains(text),
            _ => false,
        };
        !texts.iter().any(is_in_zone)
    }
}

#[cfg(test)]
mod tests;

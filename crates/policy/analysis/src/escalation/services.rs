//! The steps in which an AWS service runs the caller's code as a role.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::Deserialize;
use tidegate_policy::catalog::{self, ResourceType};

/// A technique for obtaining a role's credentials through a service.
#[derive(Clone, Debug)]
pub struct ServiceStep {
    /// The step's name in `docs/reference/escalation-steps.md`. Steps that differ only in their
    /// service principals share it.
    pub id: String,
    /// The service principal that the role must trust.
    pub service: String,
    /// The actions that the caller needs, apart from `iam:PassRole`.
    pub actions: Vec<String>,
    /// False if the caller enters a resource that already has the role.
    pub pass_role: bool,
    /// Whether the role must be in an instance profile.
    pub instance_profile: bool,
    /// A noun phrase for the resources that must exist, which IAM does not list.
    pub needs: Option<String>,
    /// Whether `needs` is a guess about the account, which the caller cannot make true.
    pub is_guess: bool,
    /// The types that the step's resource can have. Empty if no action takes a resource.
    pub(super) resource_types: Vec<&'static ResourceType<'static>>,
    /// The names of the types whose ARN is `aws:SourceArn` when the service assumes the role.
    pub(super) source_types: Vec<String>,
    /// The actions that give a workload another role, or recreate it with one.
    pub(super) set_role: Vec<String>,
    /// The service principals of all steps that share `id`.
    pub(super) trusts: Vec<String>,
    passed_to: String,
}

impl ServiceStep {
    /// Returns the value of `iam:PassedToService`.
    pub fn passed_to(&self) -> &str {
        &self.passed_to
    }

    /// Returns the first action of the step, if it runs code in the workload with this ARN.
    pub(crate) fn entering_action(&self, workload: &str) -> Option<&String> {
        let fits = self.resource_types.iter().any(|kind| kind.can_match(workload));
        if fits && !self.pass_role { self.actions.first() } else { None }
    }
}

/// The steps in the data file that have the same requirements for the role.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    /// The role must trust one of these service principals.
    trusts: Vec<String>,
    /// A value that `iam:PassedToService` may have instead of the trusted service principal.
    also_passed_to: Option<String>,
    #[serde(default)]
    instance_profile: bool,
    #[serde(default)]
    source_types: Vec<String>,
    /// The steps that pass the role to a resource.
    pass_role: Vec<Row>,
    /// The actions that give the resource of an `existing` step another role, or recreate it with
    /// one. They also need `iam:PassRole`.
    #[serde(default)]
    set_role: Vec<String>,
    /// The steps that enter a resource that already has the role.
    #[serde(default)]
    existing: Vec<Row>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    id: String,
    actions: Vec<String>,
    needs: Option<String>,
    /// Whether the caller can provide `needs` itself.
    #[serde(default)]
    can_provide: bool,
    /// The catalog's names for the types of the step's resource. The default is the first required
    /// type of the last action that has one.
    #[serde(default)]
    types: Vec<String>,
}

impl Row {
    fn resource_types(&self) -> Vec<&'static ResourceType<'static>> {
        let supported = || self.actions.iter().rev().flat_map(|action| resource_types(action));
        if self.types.is_empty() {
            let required = supported().find(|(_, is_required)| *is_required);
            return required.map(|(kind, _)| kind).into_iter().collect();
        }
        let find = |name: &String| supported().map(|(kind, _)| kind).find(|kind| kind.name == name);
        self.types.iter().filter_map(find).collect()
    }
}

impl Section {
    /// Returns one step for each row, trusted service and value of `iam:PassedToService`.
    fn steps(&self) -> Vec<ServiceStep> {
        let mut steps = Vec::new();
        for row in &self.pass_role {
            for service in &self.trusts {
                let step = ServiceStep { pass_role: true, ..self.step(row, service) };
                steps.push(step.clone());
                if let Some(other) = &self.also_passed_to
                    && other != service
                {
                    steps.push(ServiceStep { passed_to: other.clone(), ..step });
                }
            }
        }
        for row in &self.existing {
            steps.extend(self.trusts.iter().map(|service| self.step(row, service)));
        }
        steps
    }

    /// Returns the step for a row that does not pass the role.
    fn step(&self, row: &Row, service: &str) -> ServiceStep {
        ServiceStep {
            id: row.id.clone(),
            service: service.to_owned(),
            actions: row.actions.clone(),
            pass_role: false,
            instance_profile: self.instance_profile,
            needs: row.needs.clone(),
            is_guess: row.needs.is_some() && !row.can_provide,
            resource_types: row.resource_types(),
            source_types: self.source_types.clone(),
            set_role: self.set_role.clone(),
            trusts: self.trusts.clone(),
            passed_to: service.to_owned(),
        }
    }
}

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
static STEPS: LazyLock<Vec<ServiceStep>> = LazyLock::new(|| {
    let sections: Vec<Section> =
        tidegate_yaml::from_str(include_str!("../../data/service-steps.yaml"))
            .expect("service-steps.yaml is valid");
    let mut steps: Vec<_> = sections.iter().flat_map(Section::steps).collect();
    steps.sort_by_key(|step| (!step.pass_role, step.is_guess, step.needs.is_some()));
    steps
});

/// Returns every service step, starting with those that assume the least about the account.
pub fn service_steps() -> &'static [ServiceStep] {
    &STEPS
}

/// Iterates over the resource types that an action supports, each with whether it is required.
pub(super) fn resource_types(
    action: &str,
) -> impl Iterator<Item = (&'static ResourceType<'static>, bool)> {
    catalog::action(action).into_iter().flat_map(|known| {
        let service = catalog::service(known.service);
        let types = known.resource_types.iter();
        types.filter_map(move |kind| Some((service?.resource_type(kind.name)?, kind.required)))
    })
}

/// Returns `true` if roles trust the service as a web identity provider.
pub(super) fn is_federated(service: &str) -> bool {
    service.starts_with("cognito-identity")
}

/// Returns `true` if the name of an action, or a pattern for it, starts with a verb for reading.
pub(super) fn is_read(name: &str) -> bool {
    let has = |verb: &&str| name.get(..verb.len()).is_some_and(|v| v.eq_ignore_ascii_case(verb));
    ["get", "list", "describe", "batchget", "search", "view"].iter().any(has)
}

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
pub(super) static PRINCIPALS: LazyLock<BTreeMap<String, Vec<String>>> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("../../data/service-principals.yaml"))
        .expect("service-principals.yaml is valid")
});

/// Returns lowercase patterns for the actions that may hand a role to a service principal. For an
/// unknown principal, they cover all actions.
pub(super) fn passing_actions(principal: &str) -> Vec<String> {
    let name = principal.to_ascii_lowercase();
    let mut patterns = Vec::new();
    let mut is_known = false;
    for label in name.split('.').take_while(|label| *label != "amazonaws") {
        let others = PRINCIPALS.get(label);
        is_known |= others.is_some() || catalog::service(label).is_some();
        patterns.push(format!("{label}:*"));
        patterns.extend(others.into_iter().flatten().cloned());
    }
    if !is_known {
        patterns.push("*:*".to_owned());
    }
    patterns
}

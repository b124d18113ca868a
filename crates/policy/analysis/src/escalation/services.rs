//! The steps in which an AWS service runs the caller's code as a role.

use std::sync::LazyLock;

use serde::Deserialize;

/// A way to obtain a role's credentials through a service.
#[derive(Clone, Debug)]
pub struct ServiceStep {
    /// The step's name in `docs/reference/escalation-steps.md`. Steps that differ only in their
    /// service principals share it.
    pub id: String,
    /// The service principal that the role must trust.
    pub service: String,
    /// The actions that the caller needs, each on some resource, apart from `iam:PassRole`.
    pub actions: Vec<String>,
    /// False if the caller enters a resource that already has the role.
    pub pass_role: bool,
    /// Whether the role must be in an instance profile.
    pub instance_profile: bool,
    /// A noun phrase for the resources that must exist, which IAM does not list.
    pub needs: Option<String>,
    passed_to: String,
}

impl ServiceStep {
    /// Returns the value of `iam:PassedToService`.
    pub fn passed_to(&self) -> &str {
        &self.passed_to
    }

    /// Returns whether the role trusts the service as a web identity provider.
    pub fn is_federated(&self) -> bool {
        self.service == "cognito-identity.amazonaws.com"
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
    /// The steps that pass the role to a resource.
    pass_role: Vec<Row>,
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
}

impl Section {
    /// Returns one step for each row, trusted service and value of `iam:PassedToService`.
    fn steps(&self) -> Vec<ServiceStep> {
        let passing = self.pass_role.iter().map(|row| (row, true));
        let mut steps = Vec::new();
        for (row, pass_role) in passing.chain(self.existing.iter().map(|row| (row, false))) {
            for service in &self.trusts {
                let other = self.also_passed_to.iter().filter(|to| pass_role && *to != service);
                steps.extend([service].into_iter().chain(other).map(|passed_to| ServiceStep {
                    id: row.id.clone(),
                    service: service.clone(),
                    actions: row.actions.clone(),
                    pass_role,
                    instance_profile: self.instance_profile,
                    needs: row.needs.clone(),
                    passed_to: passed_to.clone(),
                }));
            }
        }
        steps
    }
}

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
static STEPS: LazyLock<Vec<ServiceStep>> = LazyLock::new(|| {
    let sections: Vec<Section> =
        serde_yaml_ng::from_str(include_str!("../../data/service-steps.yaml"))
            .expect("service-steps.yaml is valid");
    let mut steps: Vec<_> = sections.iter().flat_map(Section::steps).collect();
    steps.sort_by_key(|step| (!step.pass_role, step.needs.is_some()));
    steps
});

/// Returns every service step, starting with those that assume the least about the account.
pub fn service_steps() -> &'static [ServiceStep] {
    &STEPS
}

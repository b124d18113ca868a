//! Compares a stack's template with the resources that moto lists for it.
//!
//! The result is a [`Stack`]: the resources with their policies and references, and an *omission*
//! for each part of the template that moto or Tidegate did not apply as AWS would.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_gateway_protocol::Scope;
use tidegate_yaml::{Mapping, Value};

use super::{
    Member,
    functions::{Functions, Parameters},
    nested::processed,
    policies::{Omission, Policies, is_policy},
    references::{References, is_reference},
    resource::{Resource, Uncertainty},
    transform,
    tree::resource_type,
    values::{self, resource_arn},
    yaml,
};
use crate::services::inventory::Declared;

/// The types that have no effect on a running application.
const INERT: [&str; 3] = [
    "AWS::CDK::Metadata",
    "AWS::CloudFormation::WaitCondition",
    "AWS::CloudFormation::WaitConditionHandle",
];
/// The longest physical ID, as in AWS. Each policy of a resource has a copy of it.
const PHYSICAL_ID_BYTES_MAX: usize = 1024;
const REDEPLOY: &str = "delete the stack and deploy it again";
/// The logical ID in an omission that concerns the whole stack.
const WHOLE_STACK: &str = "";

/// Returns the properties of a type that affect access, and that moto ignores.
fn ignored_properties(kind: &str) -> &'static [&'static str] {
    match kind {
        "AWS::ApiGateway::RestApi" => &["Body", "BodyS3Location"],
        "AWS::EC2::Instance" => &["LaunchTemplate"],
        "AWS::IAM::User" => &["Groups", "LoginProfile", "PermissionsBoundary", "Tags"],
        _ => &[],
    }
}

/// Returns the properties of a type that affect access, and that moto does not update.
fn create_only_properties(kind: &str) -> &'static [&'static str] {
    match kind {
        "AWS::IAM::Role" => &["Path", "PermissionsBoundary", "Tags"],
        "AWS::SQS::Queue" => &["KmsMasterKeyId", "RedrivePolicy", "Tags"],
        _ => &[],
    }
}

/// The resources of a stack, and what moto left out of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stack {
    /// The resources, by logical ID.
    pub resources: BTreeMap<String, Resource>,
    /// A logical ID and a message for each part of the template that is not checked.
    pub omissions: Vec<(String, String)>,
    /// The permissions that the omissions can affect.
    #[serde(rename = "doubts")]
    pub uncertainties: BTreeSet<Uncertainty>,
    /// The outputs whose values are known.
    pub outputs: BTreeMap<String, String>,
    /// The references in the template that moto may not have.
    #[serde(default)]
    pub references: BTreeSet<Declared>,
    /// The source of each event source mapping, by its UUID. moto keeps the first one.
    #[serde(default)]
    pub event_sources: BTreeMap<String, String>,
}

/// moto's description of a stack.
#[derive(Debug)]
pub struct Deployment<'a> {
    /// The stack's account and region.
    pub scope: Scope<'a>,
    /// The result of `GetTemplate`.
    pub template: &'a str,
    /// The result of `ListStackResources`.
    pub listed: &'a [Member],
    /// The parameters and pseudo parameters, `ID.ATTRIBUTE` for the attributes that cannot be
    /// computed, and `Export NAME` for the region's exports.
    pub values: &'a Parameters,
    /// The ARNs of the buckets, functions, queues and topics before the deployment, if known.
    pub existing: Option<&'a BTreeSet<String>>,
}

impl Deployment<'_> {
    /// Returns whether the deployment is known to have created a resource that moto lists.
    fn has_created(&self, kind: &str, id: &str) -> bool {
        // moto accepts a name that spells an alias, index or stream of another resource. Only the
        // physical IDs of topics and queues, an ARN and a URL, have such separators.
        if id.contains([':', '/']) && !matches!(kind, "AWS::SNS::Topic" | "AWS::SQS::Queue") {
            return false;
        }
        let Some(existing) = self.existing else { return false };
        resource_arn(self.scope, kind, id).is_some_and(|arn| !existing.contains(&arn))
    }
}

/// One entry in the `Resources` of a template.
#[derive(Clone, Copy)]
struct Declaration<'n, 'a> {
    /// The logical ID.
    name: &'n str,
    kind: &'a str,
    properties: &'a Value,
    /// The whole entry, which also has attributes such as `Condition`.
    entry: &'a Value,
}

impl Stack {
    /// Returns the stack after a deployment. `self` is the stack before it.
    #[must_use]
    pub fn deployed(&self, deployment: &Deployment<'_>) -> Self {
        let scope = deployment.scope;
        let source = processed(deployment.template);
        let source = source.as_deref().unwrap_or(deployment.template);
        let template = yaml::parse(source).unwrap_or_default();

        let mut stack = Self { resources: self.listed_resources(deployment), ..Self::default() };
        for name in transform::ignored(&template) {
            stack.omit(WHOLE_STACK, format!("moto ignores the transform {name}"));
            stack.uncertainties.insert(Uncertainty::All);
        }
        let Some(declared) = template.get("Resources").and_then(Value::as_mapping) else {
            let message = "the template cannot be read, so what moto left out is unknown";
            stack.omit(WHOLE_STACK, message.into());
            stack.uncertainties.insert(Uncertainty::All);
            return stack;
        };
        stack.keep_unlisted_resources(self, declared);

        let values = values::resolve(&template, scope, deployment.values, &stack.resources);
        stack.outputs = values::outputs(&template, scope, &values);

        let functions = Functions::deployed(&template, scope, &values);
        let mut policies = Policies::new(functions, scope, &stack.resources);
        for (name, entry) in declared {
            let declaration = Declaration {
                name: &policies.functions.text(name).unwrap_or_default(),
                kind: resource_type(entry),
                properties: entry.get("Properties").unwrap_or(&Value::Null),
                entry,
            };
            stack.compare(declaration, &mut policies);
            stack.read_references(declaration, &mut policies.functions, scope);
        }
        stack
    }

    /// Returns the resources that moto lists. Those that `self` already had keep their state.
    fn listed_resources(&self, deployment: &Deployment<'_>) -> BTreeMap<String, Resource> {
        let mut resources = BTreeMap::new();
        for member in deployment.listed {
            let name = member.get("LogicalResourceId");
            let kind = member.get("ResourceType");
            let id = member.get("PhysicalResourceId");
            if kind.is_empty() || id.len() > PHYSICAL_ID_BYTES_MAX {
                continue;
            }
            let resource = match self.resources.get(name) {
                Some(old) if old.kind == kind && old.id == id => old.clone(),
                _ => Resource {
                    kind: kind.to_owned(),
                    id: id.to_owned(),
                    is_own: deployment.has_created(kind, id),
                    ..Resource::default()
                },
            };
            resources.insert(name.to_owned(), resource);
        }
        resources
    }

    /// Adds the resources of the `previous` stack that are still declared. moto no longer lists a
    /// resource that it cannot update.
    fn keep_unlisted_resources(&mut self, previous: &Self, declared: &Mapping) {
        for (name, old) in &previous.resources {
            let kind = old.kind.as_str();
            let declared_kind =
                declared.get(name.as_str()).and_then(|entry| entry.get("Type")?.as_str());
            if declared_kind != Some(kind) || self.resources.contains_key(name) {
                continue;
            }
            self.resources.insert(name.clone(), old.clone());
            if !is_policy(kind) {
                self.omit(name, format!("moto did not update {kind} {name}; {REDEPLOY}"));
            }
        }
    }

    fn omit(&mut self, name: &str, message: String) {
        self.omissions.push((name.to_owned(), message));
    }

    /// Reads the policies of a declared resource, and records how moto's differs from it.
    fn compare<'a>(&mut self, declaration: Declaration<'_, 'a>, policies: &mut Policies<'a>) {
        let Declaration { name, kind, properties, entry } = declaration;
        let is_enabled = policies.functions.is_enabled(entry);
        if is_enabled.is_none() && !INERT.contains(&kind) {
            self.omit(name, format!("the condition of {kind} {name} cannot be resolved"));
            self.uncertainties.insert(Uncertainty::All);
        }

        let listed = self.resources.remove(name);
        // A policy applies only if its condition is known to be true, whatever moto has created.
        if is_enabled != Some(true) && (listed.is_none() || is_policy(kind)) {
            return;
        }
        let Some(mut resource) = listed.or_else(|| self.unlisted_resource(name, kind)) else {
            return;
        };

        if is_enabled == Some(false) {
            self.omit(name, format!("moto has {kind} {name}, although its condition is false"));
        }
        if kind.starts_with("Custom::") {
            self.omit(name, format!("the effects of {kind} {name} are unknown"));
        }
        if kind == "AWS::IAM::AccessKey" {
            self.omit(name, format!("{kind} {name} exists only in moto"));
        }
        self.compare_properties(declaration, &mut resource, &mut policies.functions);

        for Omission { reason, affected } in policies.read(name, &mut resource, properties) {
            self.omit(name, format!("a policy of {kind} {name} is not fully applied: {reason}"));
            self.uncertainties.insert(affected);
        }
        let deletion_policy = entry.get("DeletionPolicy");
        resource.is_retained = deletion_policy.is_some_and(|policy| policy == "Retain");
        self.resources.insert(name.to_owned(), resource);
    }

    /// Handles an enabled resource that moto did not create. Returns it if it is a policy that
    /// Tidegate can apply without moto, and records an omission if its absence matters.
    fn unlisted_resource(&mut self, name: &str, kind: &str) -> Option<Resource> {
        if INERT.contains(&kind) || is_reference(kind) {
            return None;
        }
        // A managed policy needs the ARN that moto gives it.
        if is_policy(kind) && kind != "AWS::IAM::ManagedPolicy" {
            return Some(Resource { kind: kind.into(), ..Resource::default() });
        }
        if kind == "AWS::Lambda::Alias" {
            self.uncertainties.insert(Uncertainty::Policy("lambda".into(), None));
        }
        self.omit(name, format!("moto did not create {kind} {name}"));
        None
    }

    /// Records an omission for each property that moto ignores or has not updated.
    fn compare_properties<'a>(
        &mut self,
        declaration: Declaration<'_, 'a>,
        resource: &mut Resource,
        functions: &mut Functions<'a>,
    ) {
        let Declaration { name, kind, properties, .. } = declaration;
        for property in ignored_properties(kind) {
            if properties.get(property).is_some_and(|value| !functions.is_absent(value)) {
                self.omit(name, format!("moto ignores {property} of {kind} {name}"));
            }
        }
        for property in create_only_properties(kind) {
            let current = properties.get(property).and_then(|value| functions.json(value));
            if !resource.differs_from_initial(property, &current.unwrap_or_default().to_string()) {
                continue;
            }
            self.omit(name, format!("moto did not update {property} of {kind} {name}; {REDEPLOY}"));
            self.uncertainties.insert(match kind {
                "AWS::IAM::Role" => Uncertainty::Role(Some(resource.id.clone())),
                _ => Uncertainty::Keys,
            });
        }
    }

    /// Adds the references and the event source of a declared resource.
    fn read_references<'a>(
        &mut self,
        declaration: Declaration<'_, 'a>,
        functions: &mut Functions<'a>,
        scope: Scope<'a>,
    ) {
        let Declaration { name, kind, properties, entry } = declaration;
        // `compare` has reported an unknown condition, and a resource that moto did not create.
        if functions.is_enabled(entry) != Some(true) {
            return;
        }
        let id = match self.resources.get(name) {
            Some(resource) => resource.id.clone(),
            None if is_reference(kind) => String::new(),
            None => return,
        };

        let mut has_unresolved_source = false;
        if kind == "AWS::Lambda::EventSourceMapping"
            && let Some(resource) = self.resources.get_mut(name)
            && let Some(source) = properties.get("EventSourceArn")
        {
            let expression = serde_json::to_string(source).unwrap_or_default();
            let is_changed = resource.differs_from_initial("EventSourceArn", &expression);
            if let Some(arn) = functions.text(source) {
                self.event_sources.insert(id.clone(), arn);
            } else {
                // moto may have resolved it, but only at the first deployment.
                has_unresolved_source = is_changed;
            }
        }

        let mut references = References::new(functions, scope);
        references.read(kind, &id, properties);
        self.references.append(&mut references.found);
        if has_unresolved_source || references.has_unresolved {
            let reason = "has a value that Tidegate cannot resolve";
            self.omit(name, format!("a reference of {kind} {name} {reason}"));
        }
    }
}

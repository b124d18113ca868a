//! Compares a stack's template with the resources that moto lists for it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_yaml_ng::Value;
use tidegate_gateway_protocol::Scope;

use super::{
    Member,
    functions::{Functions, Parameters},
    nested::processed,
    policies::{Policies, is_policy},
    references::{References, is_reference},
    resource::{Doubt, Resource},
    transform,
    values::{self, resource_arn},
    yaml,
};
use crate::services::{inventory::Declared, words};

/// The types that have no effect on a running application.
const INERT: [&str; 3] = [
    "AWS::CDK::Metadata",
    "AWS::CloudFormation::WaitCondition",
    "AWS::CloudFormation::WaitConditionHandle",
];
/// The properties that affect access, and that moto ignores.
const IGNORED: [(&str, &str); 3] = [
    ("AWS::ApiGateway::RestApi", "Body BodyS3Location"),
    ("AWS::EC2::Instance", "LaunchTemplate"),
    ("AWS::IAM::User", "Groups LoginProfile PermissionsBoundary Tags"),
];
/// The properties that affect access, and that moto reads only when it creates the resource.
const FIXED: [(&str, &str); 2] = [
    ("AWS::IAM::Role", "Path PermissionsBoundary Tags"),
    ("AWS::SQS::Queue", "KmsMasterKeyId RedrivePolicy Tags"),
];
/// The longest physical ID, as in AWS. Each policy of a resource has a copy of it.
const PHYSICAL_ID_BYTES_MAX: usize = 1024;
const REDEPLOY: &str = "delete the stack and deploy it again";

/// The resources of a stack, and what moto left out of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stack {
    /// The resources, by logical ID.
    pub resources: BTreeMap<String, Resource>,
    /// A logical ID and a message for each part of the template that is not checked.
    pub omissions: Vec<(String, String)>,
    /// The permissions that the omissions can affect.
    pub doubts: BTreeSet<Doubt>,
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

impl Stack {
    /// Returns the stack after a deployment. `self` is the stack before it.
    #[must_use]
    pub fn deployed(&self, deployment: &Deployment<'_>) -> Self {
        let Deployment { scope, template, listed, values, existing } = *deployment;
        let tree = yaml::parse(processed(template).as_deref().unwrap_or(template));
        let (tree, mut stack) = (tree.unwrap_or_default(), Self::default());
        for name in transform::ignored(&tree) {
            stack.omit("", format!("moto ignores the transform {name}"));
            stack.doubts.insert(Doubt::All);
        }
        for member in listed.iter().filter(|member| !member.get("ResourceType").is_empty()) {
            let [name, kind, id] = ["LogicalResourceId", "ResourceType", "PhysicalResourceId"]
                .map(|key| member.get(key).to_owned());
            if id.len() > PHYSICAL_ID_BYTES_MAX {
                continue;
            }
            let old = self.resources.get(&name).filter(|old| old.kind == kind && old.id == id);
            // moto accepts a name that spells an alias, index or stream of another resource.
            let is_plain = !id.contains([':', '/'])
                || matches!(kind.as_str(), "AWS::SNS::Topic" | "AWS::SQS::Queue");
            let arn = resource_arn(scope, &kind, &id).filter(|_| is_plain);
            let is_own = existing.zip(arn).is_some_and(|(all, arn)| !all.contains(&arn));
            let new = Resource { kind, id, is_own, ..Resource::default() };
            stack.resources.insert(name, old.cloned().unwrap_or(new));
        }
        let Some(declared) = tree.get("Resources").and_then(Value::as_mapping) else {
            stack.omit("", "the template cannot be read, so what moto left out is unknown".into());
            stack.doubts.insert(Doubt::All);
            return stack;
        };
        // moto no longer lists a resource that it cannot update.
        for (name, old) in &self.resources {
            let kind = old.kind.as_str();
            let is_declared =
                declared.get(name).and_then(|d| d.get("Type")?.as_str()) == Some(kind);
            if is_declared && !stack.resources.contains_key(name) {
                stack.resources.insert(name.clone(), old.clone());
                if !is_policy(kind) {
                    stack.omit(name, format!("moto did not update {kind} {name}; {REDEPLOY}"));
                }
            }
        }
        let values = values::resolve(&tree, scope, values, &stack.resources);
        stack.outputs = values::outputs(&tree, scope, &values);
        let functions = Functions::deployed(&tree, scope, &values);
        let mut policies = Policies::new(functions, scope, &stack.resources);
        for (name, declaration) in declared {
            let name = policies.functions.text(name).unwrap_or_default();
            stack.compare(&name, declaration, &mut policies);
            stack.read_references(&name, declaration, &mut policies.functions, scope);
        }
        stack
    }

    fn omit(&mut self, name: &str, message: String) {
        self.omissions.push((name.to_owned(), message));
    }

    fn read_references<'a>(
        &mut self,
        name: &str,
        declared: &'a Value,
        functions: &mut Functions<'a>,
        scope: Scope<'a>,
    ) {
        let kind = declared.get("Type").and_then(Value::as_str).unwrap_or_default();
        let properties = declared.get("Properties").unwrap_or(&Value::Null);
        // `compare` has reported an unknown condition, and a resource that moto did not create.
        let is_enabled = declared.get("Condition").map_or(Some(true), |c| functions.condition(c));
        let resource = self.resources.get_mut(name);
        if is_enabled != Some(true) || (resource.is_none() && !is_reference(kind)) {
            return;
        }
        let id = resource.as_ref().map_or_default(|found| found.id.clone());
        let mut has_unresolved = false;
        if kind == "AWS::Lambda::EventSourceMapping"
            && let Some((resource, source)) = resource.zip(properties.get("EventSourceArn"))
        {
            let written = serde_json::to_string(source).unwrap_or_default();
            let first = resource.fixed.entry("EventSourceArn".into()).or_insert(written.clone());
            match functions.text(source) {
                Some(arn) => drop(self.event_sources.insert(id.clone(), arn)),
                // moto may have resolved it, but only at the first deployment.
                None => has_unresolved = *first != written,
            }
        }
        let mut references = References::new(functions, scope);
        references.read(kind, &id, properties);
        self.references.append(&mut references.found);
        if has_unresolved || references.has_unresolved {
            let reason = "has a value that Tidegate cannot resolve";
            self.omit(name, format!("a reference of {kind} {name} {reason}"));
        }
    }

    fn compare<'a>(&mut self, name: &str, declared: &'a Value, policies: &mut Policies<'a>) {
        let kind = declared.get("Type").and_then(Value::as_str).unwrap_or_default();
        let properties = declared.get("Properties").unwrap_or(&Value::Null);
        let condition = declared.get("Condition");
        let is_enabled = condition.map_or(Some(true), |name| policies.functions.condition(name));
        if is_enabled.is_none() && !INERT.contains(&kind) {
            self.omit(name, format!("the condition of {kind} {name} cannot be resolved"));
            self.doubts.insert(Doubt::All);
        }
        let mut resource = match self.resources.remove(name) {
            found if is_enabled != Some(true) && (found.is_none() || is_policy(kind)) => return,
            Some(found) => found,
            None if INERT.contains(&kind) || is_reference(kind) => return,
            None if is_policy(kind) && kind != "AWS::IAM::ManagedPolicy" => {
                Resource { kind: kind.into(), ..Resource::default() }
            }
            None => {
                if kind == "AWS::Lambda::Alias" {
                    self.doubts.insert(Doubt::Policy("lambda".into(), None));
                }
                return self.omit(name, format!("moto did not create {kind} {name}"));
            }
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
        for ignored in words(&IGNORED, kind) {
            if properties.get(ignored).is_some_and(|value| !policies.functions.is_absent(value)) {
                self.omit(name, format!("moto ignores {ignored} of {kind} {name}"));
            }
        }
        for fixed in words(&FIXED, kind) {
            let current = properties.get(fixed).and_then(|value| policies.functions.json(value));
            let current = current.unwrap_or_default().to_string();
            if *resource.fixed.entry(fixed.into()).or_insert_with(|| current.clone()) != current {
                let message = format!("moto did not update {fixed} of {kind} {name}; {REDEPLOY}");
                self.omit(name, message);
                let role = (kind == "AWS::IAM::Role").then(|| Some(resource.id.clone()));
                self.doubts.insert(role.map_or(Doubt::Keys, Doubt::Role));
            }
        }
        policies.read(name, &mut resource, properties);
        for (reason, doubt) in std::mem::take(&mut policies.gaps) {
            self.omit(name, format!("a policy of {kind} {name} is not fully applied: {reason}"));
            self.doubts.insert(doubt);
        }
        resource.is_retained = declared.get("DeletionPolicy").is_some_and(|p| p == "Retain");
        self.resources.insert(name.to_owned(), resource);
    }
}

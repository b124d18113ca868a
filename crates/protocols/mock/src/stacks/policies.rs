//! Evaluates the policies in a deployed template. moto skips some, does not update others, and
//! silently drops the values that it cannot compute.
//!
//! Properties are evaluated to JSON in which `null` is a value that is not known. A part of a
//! policy that cannot be applied is recorded as an [`Omission`], so that it is reported to the
//! user.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use tidegate_gateway_protocol::Scope;
use tidegate_yaml::Value;

use super::{
    functions::Functions,
    resource::{Identity, PolicyLocation, Resource, Uncertainty},
    values::resource_arn,
};
use crate::{references::service_of, services::function_statement};

/// A resource type that sets the policy of other resources.
struct ResourcePolicyType {
    kind: &'static str,
    /// The property that names those resources.
    targets: &'static str,
    /// The service of those resources.
    service: &'static str,
}

const RESOURCE_POLICIES: [ResourcePolicyType; 5] = [
    ResourcePolicyType { kind: "AWS::S3::BucketPolicy", targets: "Bucket", service: "s3" },
    ResourcePolicyType { kind: "AWS::SNS::TopicInlinePolicy", targets: "TopicArn", service: "sns" },
    ResourcePolicyType { kind: "AWS::SNS::TopicPolicy", targets: "Topics", service: "sns" },
    ResourcePolicyType { kind: "AWS::SQS::QueueInlinePolicy", targets: "Queue", service: "sqs" },
    ResourcePolicyType { kind: "AWS::SQS::QueuePolicy", targets: "Queues", service: "sqs" },
];
const INLINE_POLICIES: [&str; 3] =
    ["AWS::IAM::Policy", "AWS::IAM::RolePolicy", "AWS::IAM::UserPolicy"];
/// The settings of Block Public Access, in the order of a bucket's [`Resource::document`].
const PUBLIC_ACCESS: [&str; 4] =
    ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];

const ANY_ROLE: Uncertainty = Uncertainty::Role(None);

/// A policy's location and its document, which is empty for a location that has none.
type Policy = (PolicyLocation, String);

/// A part of a policy that is not applied.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Omission {
    pub(super) reason: &'static str,
    /// The permissions that can differ as a result.
    pub(super) affected: Uncertainty,
}

/// Returns whether a resource of this type consists only of a policy from the template.
pub fn is_policy(kind: &str) -> bool {
    matches!(kind, "AWS::IAM::ManagedPolicy" | "AWS::Lambda::Permission")
        || INLINE_POLICIES.contains(&kind)
        || RESOURCE_POLICIES.iter().any(|row| row.kind == kind)
}

/// The evaluator of one stack's policies.
pub(super) struct Policies<'a> {
    pub(super) functions: Functions<'a>,
    scope: Scope<'a>,
    /// The ARNs of the resources that the stack created, by service and by physical ID, ARN or
    /// name.
    own_resources: BTreeMap<(String, String), String>,
    /// The ARNs of the resources that have been given a policy.
    with_policy: BTreeSet<String>,
    /// The omissions in the policies of the resource that is being read.
    omissions: BTreeSet<Omission>,
}

impl<'a> Policies<'a> {
    pub(super) fn new(
        functions: Functions<'a>,
        scope: Scope<'a>,
        resources: &BTreeMap<String, Resource>,
    ) -> Self {
        let mut own_resources = BTreeMap::new();
        for Resource { kind, id, .. } in resources.values().filter(|resource| resource.is_own) {
            let Some(arn) = resource_arn(scope, kind, id) else { continue };
            let service = service_of(&arn).unwrap_or_default();
            let name = arn.rsplit(':').next().unwrap_or_default();
            for spelling in [id, &arn, name] {
                own_resources.insert((service.to_owned(), spelling.to_owned()), arn.clone());
            }
        }
        let with_policy = BTreeSet::new();
        Self { functions, scope, own_resources, with_policy, omissions: BTreeSet::new() }
    }

    /// Sets the policies of a resource from its `declared` properties, and returns the parts that
    /// could not be applied.
    pub(super) fn read(
        &mut self,
        logical_id: &str,
        resource: &mut Resource,
        declared: &'a Value,
    ) -> BTreeSet<Omission> {
        let properties = &self.functions.json(declared).unwrap_or_default();
        resource.document = self.own_document(resource, properties);
        resource.policies = self.other_policies(logical_id, resource, properties);
        std::mem::take(&mut self.omissions)
    }

    /// Returns the value of [`Resource::document`].
    fn own_document(&mut self, resource: &Resource, properties: &Json) -> Option<String> {
        match resource.kind.as_str() {
            "AWS::IAM::Role" => {
                let affected = Uncertainty::Role(Some(resource.id.clone()));
                if properties.get("PermissionsBoundary").is_some_and(|arn| !arn.is_string()) {
                    self.omit_unknown(&affected);
                }
                self.document(properties.get("AssumeRolePolicyDocument"), &affected)
            }
            "AWS::IAM::ManagedPolicy" => self.document(properties.get("PolicyDocument"), &ANY_ROLE),
            "AWS::KMS::Key" => self.document(properties.get("KeyPolicy"), &Uncertainty::Keys),
            "AWS::S3::Bucket" if resource.is_own => {
                let settings = public_access(properties.get("PublicAccessBlockConfiguration"));
                self.require(settings, &Uncertainty::Policy("s3".into(), None))
            }
            _ => None,
        }
    }

    /// Returns the value of [`Resource::policies`].
    fn other_policies(
        &mut self,
        logical_id: &str,
        resource: &Resource,
        properties: &Json,
    ) -> Vec<Policy> {
        let id = &resource.id;
        let mut policies = Vec::new();
        match resource.kind.as_str() {
            "AWS::IAM::Role" => {
                return self.identity_policies(&Identity::Role(id.clone()), properties);
            }
            "AWS::IAM::User" => {
                return self.identity_policies(&Identity::User(id.clone()), properties);
            }
            "AWS::IAM::ManagedPolicy" => {
                for identity in self.identities(properties) {
                    let location = PolicyLocation::Attachment(identity, id.clone());
                    policies.push((location, String::new()));
                }
            }
            "AWS::IAM::InstanceProfile" => {
                for identity in self.identities(properties) {
                    if let Identity::Role(role) = identity {
                        let location = PolicyLocation::ProfileRole { profile: id.clone(), role };
                        policies.push((location, String::new()));
                    }
                }
            }
            "AWS::Lambda::Permission" => {
                policies.extend(self.function_permission(logical_id, properties));
            }
            "AWS::DynamoDB::Table" => {
                if let Some(policy) = properties.get("ResourcePolicy") {
                    return self.resource_policies("dynamodb", &[json!(id)], policy);
                }
            }
            kind if INLINE_POLICIES.contains(&kind) => {
                for identity in self.identities(properties) {
                    policies.extend(self.inline_policy(identity, properties));
                }
            }
            kind => {
                if let Some(row) = RESOURCE_POLICIES.iter().find(|row| row.kind == kind) {
                    let targets = as_list(properties.get(row.targets).unwrap_or(&Json::Null));
                    return self.resource_policies(row.service, targets, properties);
                }
            }
        }
        policies
    }

    fn omit_unknown(&mut self, affected: &Uncertainty) {
        let reason = "it has a value that Tidegate cannot resolve";
        self.omissions.insert(Omission { reason, affected: affected.clone() });
    }

    /// Returns `value`, and records an omission if it is not known.
    fn require<T>(&mut self, value: Option<T>, affected: &Uncertainty) -> Option<T> {
        if value.is_none() {
            self.omit_unknown(affected);
        }
        value
    }

    /// Returns the text of a policy, or of the part of it that can be applied.
    fn document(&mut self, document: Option<&Json>, affected: &Uncertainty) -> Option<String> {
        let document = self.require(document, affected)?;
        // A policy can be set on many identities or resources, so each copy counts as work.
        let text = self.functions.copy(document);
        let text = self.require(text, affected)?;
        if is_known(document) {
            return Some(text);
        }
        self.omit_unknown(affected);
        Some(known_part(document)?.to_string())
    }

    /// Returns the managed and inline policies in the declaration of a role or user.
    fn identity_policies(&mut self, identity: &Identity, properties: &Json) -> Vec<Policy> {
        let mut policies = Vec::new();
        for arn in items(properties, "ManagedPolicyArns") {
            if let Some(arn) = self.require(arn.as_str(), &Uncertainty::about(identity)) {
                let location = PolicyLocation::Attachment(identity.clone(), arn.to_owned());
                policies.push((location, String::new()));
            }
        }
        for policy in items(properties, "Policies") {
            policies.extend(self.inline_policy(identity.clone(), policy));
        }
        policies
    }

    /// Returns the roles and users that a policy or an instance profile names.
    fn identities(&mut self, properties: &Json) -> Vec<Identity> {
        if !properties.is_object() {
            self.omit_unknown(&ANY_ROLE);
        }
        let mut identities = Vec::new();
        for key in ["RoleName", "Roles"] {
            identities.extend(self.names(properties, key).into_iter().map(Identity::Role));
        }
        for key in ["UserName", "Users"] {
            identities.extend(self.names(properties, key).into_iter().map(Identity::User));
        }
        identities
    }

    /// Returns the known names of identities in one property.
    fn names(&mut self, properties: &Json, key: &str) -> Vec<String> {
        let mut names = Vec::new();
        for name in items(properties, key) {
            match name.as_str() {
                Some(name) => names.push(name.to_owned()),
                None => self.omit_unknown(&ANY_ROLE),
            }
        }
        names
    }

    fn inline_policy(&mut self, identity: Identity, policy: &Json) -> Option<Policy> {
        let affected = &Uncertainty::about(&identity);
        let document = self.document(policy.get("PolicyDocument"), affected)?;
        let name = match policy.get("PolicyName") {
            Some(name) if name.is_string() => self.functions.copy(name),
            _ => None,
        };
        let name = self.require(name, affected)?;
        Some((PolicyLocation::Inline(identity, name), document))
    }

    /// Returns the ARN of a policy's resource if the stack created it, and otherwise records an
    /// omission. `principal` is the only service principal that the policy is for, if it has one.
    fn own_arn(
        &mut self,
        service: &str,
        id: Option<&str>,
        principal: Option<&str>,
    ) -> Option<String> {
        let policy_of = |arn_or_service: &str| {
            Uncertainty::Policy(arn_or_service.to_owned(), principal.map(str::to_owned))
        };
        let id = self.require(id, &policy_of(service))?;
        if let Some(arn) = self.own_resources.get(&(service.to_owned(), id.to_owned())) {
            return Some(arn.clone());
        }

        let arn = if id.starts_with("arn:") {
            Some(id.to_owned())
        } else if service == "sqs" {
            resource_arn(self.scope, "AWS::SQS::Queue", id)
        } else {
            None
        };
        self.omissions.insert(Omission {
            reason: "it is for a resource that this stack did not create",
            affected: policy_of(arn.as_deref().unwrap_or(service)),
        });
        None
    }

    /// Returns the `PolicyDocument` in `properties` once for each resource in `ids`.
    fn resource_policies(&mut self, service: &str, ids: &[Json], properties: &Json) -> Vec<Policy> {
        let arns: BTreeSet<String> =
            ids.iter().filter_map(|id| self.own_arn(service, id.as_str(), None)).collect();
        let mut policies = Vec::new();
        for arn in &arns {
            let affected = Uncertainty::Policy(arn.clone(), None);
            if !self.with_policy.insert(arn.clone()) {
                let reason = "its resource has two policies, of which AWS keeps only one";
                self.omissions.insert(Omission { reason, affected });
                continue;
            }
            if let Some(shared) = self.document(properties.get("PolicyDocument"), &affected)
                && let Some(text) = without_other_resources(shared, arn, &arns)
            {
                policies.push((PolicyLocation::Resource(arn.clone()), text));
            }
        }
        policies
    }

    /// Returns the statement of an `AWS::Lambda::Permission`, whose ID is the logical ID.
    fn function_permission(&mut self, logical_id: &str, properties: &Json) -> Option<Policy> {
        let text = |key: &str| properties.get(key)?.as_str();
        let principal = text("Principal").filter(|name| name.ends_with(".amazonaws.com"));
        let name = text("FunctionName").map(split_qualifier);
        let arn = self.own_arn("lambda", name.map(|(function, _)| function), principal)?;
        let (_, qualifier) = name?;

        let statement = if is_known(properties) {
            function_statement(&format!("{arn}{qualifier}"), logical_id, |key| Ok(text(key))).ok()
        } else {
            None
        };
        let affected = Uncertainty::Policy(arn.clone(), principal.map(str::to_owned));
        let statement = self.require(statement, &affected)?;
        Some((PolicyLocation::Statement(arn, logical_id.to_owned()), statement.to_string()))
    }
}

/// Splits a function's name or ARN before its `:VERSION` or `:ALIAS`, which can be empty.
fn split_qualifier(function: &str) -> (&str, &str) {
    let name = function.rsplit(":function:").next().unwrap_or(function);
    let qualifier_len = name.find(':').map_or(0, |colon| name.len() - colon);
    function.split_at(function.len() - qualifier_len)
}

/// Returns a bucket's Block Public Access settings as JSON, or `None` if they are not known.
fn public_access(configuration: Option<&Json>) -> Option<String> {
    let settings = match configuration {
        // A new bucket blocks all public access.
        None => [true; PUBLIC_ACCESS.len()],
        Some(configuration) if is_known(configuration) => {
            PUBLIC_ACCESS.map(|name| configuration.get(name).is_some_and(|value| value == "true"))
        }
        Some(_) => return None,
    };
    Some(json!(settings).to_string())
}

/// Returns a policy without its unknown resources and statements. Returns `None` if nothing is
/// left, or if the rest could allow more than the whole, because a `Deny` may be missing.
fn known_part(document: &Json) -> Option<Json> {
    for statement in items(document, "Statement") {
        let is_allow = statement.get("Effect").is_some_and(|effect| effect == "Allow");
        if !is_allow && !is_known(statement) {
            return None;
        }
    }
    let mut document = document.clone();
    remove_resources(&mut document, Json::is_null);
    let statements = document.get_mut("Statement")?.as_array_mut()?;
    statements.retain(is_known);
    if statements.is_empty() || !is_known(&document) {
        return None;
    }
    Some(document)
}

/// Returns the part of a policy for all `arns` that concerns `arn`, or `None` if there is none. The
/// registry rejects the parts that are for the other resources.
fn without_other_resources(policy: String, arn: &str, arns: &BTreeSet<String>) -> Option<String> {
    if arns.len() == 1 {
        return Some(policy);
    }
    let Ok(mut document) = serde_json::from_str::<Json>(&policy) else { return Some(policy) };
    remove_resources(&mut document, |resource| {
        resource.as_str().is_some_and(|resource| resource != arn && arns.contains(resource))
    });
    if document.get("Statement") == Some(&json!([])) {
        return None;
    }
    Some(document.to_string())
}

/// Removes some resources from a policy, and the statements that have no others.
fn remove_resources(document: &mut Json, should_remove: impl Fn(&Json) -> bool) {
    let Some(Json::Array(statements)) = document.get_mut("Statement") else { return };
    statements.retain_mut(|statement| match statement.get_mut("Resource") {
        Some(Json::Array(resources)) if !resources.is_empty() => {
            resources.retain(|resource| !should_remove(resource));
            !resources.is_empty()
        }
        Some(resource) => !should_remove(resource),
        None => true,
    });
}

/// Returns whether no part of an evaluated value is unknown.
fn is_known(value: &Json) -> bool {
    match value {
        Json::Array(items) => items.iter().all(is_known),
        Json::Object(members) => members.values().all(is_known),
        scalar => !scalar.is_null(),
    }
}

/// Returns the items of a list. Any other value counts as a list of one item.
fn as_list(value: &Json) -> &[Json] {
    match value {
        Json::Array(items) => items,
        other => std::slice::from_ref(other),
    }
}

/// Applies [`as_list`] to a member. An absent member has no items.
fn items<'v>(parent: &'v Json, key: &str) -> &'v [Json] {
    parent.get(key).map_or_default(as_list)
}

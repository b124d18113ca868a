//! Evaluates the policies in a deployed template. moto skips some, does not update others, and
//! silently drops the values that it cannot compute.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use serde_yaml_ng::Value;
use tidegate_gateway_protocol::Scope;

use super::{
    functions::Functions,
    resource::{Doubt, Holder, Resource, Slot},
    values::resource_arn,
};
use crate::services::function_statement;

/// The types of resource policies, with the property that names the resources, and their service.
const RESOURCE_POLICIES: [(&str, &str, &str); 5] = [
    ("AWS::S3::BucketPolicy", "Bucket", "s3"),
    ("AWS::SNS::TopicInlinePolicy", "TopicArn", "sns"),
    ("AWS::SNS::TopicPolicy", "Topics", "sns"),
    ("AWS::SQS::QueueInlinePolicy", "Queue", "sqs"),
    ("AWS::SQS::QueuePolicy", "Queues", "sqs"),
];
const INLINE_POLICIES: [&str; 3] =
    ["AWS::IAM::Policy", "AWS::IAM::RolePolicy", "AWS::IAM::UserPolicy"];
const PUBLIC_ACCESS: [&str; 4] =
    ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
const UNKNOWN: &str = "it has a value that Tidegate cannot resolve";

/// Returns whether a resource of this type consists only of a policy from the template.
pub fn is_policy(kind: &str) -> bool {
    ["AWS::IAM::ManagedPolicy", "AWS::Lambda::Permission"].contains(&kind)
        || INLINE_POLICIES.contains(&kind)
        || RESOURCE_POLICIES.iter().any(|row| row.0 == kind)
}

fn is_known(value: &Json) -> bool {
    match value {
        Json::Array(items) => items.iter().all(is_known),
        Json::Object(members) => members.values().all(is_known),
        other => !other.is_null(),
    }
}

/// Returns the items of a list, or else the value itself.
fn each(value: Option<&Json>) -> &[Json] {
    match value {
        Some(Json::Array(items)) => items,
        Some(value) => std::slice::from_ref(value),
        None => &[],
    }
}

fn text<'a>(value: &'a Json, key: &str) -> Option<&'a str> {
    value.get(key)?.as_str()
}

/// Removes some resources from a policy, and the statements that have no others.
fn remove_resources(document: &mut Json, remove: impl Fn(&Json) -> bool) {
    let Some(Json::Array(statements)) = document.get_mut("Statement") else { return };
    statements.retain_mut(|statement| match statement.get_mut("Resource") {
        Some(Json::Array(all)) if !all.is_empty() => {
            all.retain(|resource| !remove(resource));
            !all.is_empty()
        }
        resource => resource.is_none_or(|resource| !remove(resource)),
    });
}

/// The evaluator of one stack's policies.
pub(super) struct Policies<'a> {
    pub(super) functions: Functions<'a>,
    scope: Scope<'a>,
    /// The ARNs of the resources that the stack created, by service and physical ID or ARN.
    own: BTreeMap<(String, String), String>,
    /// The resources that have been given a policy.
    used: BTreeSet<String>,
    /// The reasons why the last resource's policies are incomplete, and what each affects.
    pub(super) gaps: BTreeSet<(&'static str, Doubt)>,
}

impl<'a> Policies<'a> {
    pub(super) fn new(
        functions: Functions<'a>,
        scope: Scope<'a>,
        resources: &BTreeMap<String, Resource>,
    ) -> Self {
        let mut own = BTreeMap::new();
        for Resource { kind, id, .. } in resources.values().filter(|found| found.is_own) {
            let Some(arn) = resource_arn(scope, kind, id) else { continue };
            let service = arn.split(':').nth(2).unwrap_or_default();
            for name in [id.as_str(), &arn, arn.rsplit(':').next().unwrap_or_default()] {
                own.insert((service.to_owned(), name.to_owned()), arn.clone());
            }
        }
        Self { functions, scope, own, used: BTreeSet::new(), gaps: BTreeSet::new() }
    }

    fn known<T>(&mut self, value: Option<T>, doubt: &Doubt) -> Option<T> {
        if value.is_none() {
            self.gaps.insert((UNKNOWN, doubt.clone()));
        }
        value
    }

    /// Returns a policy without the parts that are unknown, unless it would then allow more.
    fn document(&mut self, document: Option<&Json>, doubt: &Doubt) -> Option<String> {
        let document = self.known(document, doubt)?;
        // A policy can have many holders, so each copy counts.
        let copy = self.functions.copy(document);
        let copy = self.known(copy, doubt)?;
        if is_known(document) {
            return Some(copy);
        }
        self.gaps.insert((UNKNOWN, doubt.clone()));
        let mut document = document.clone();
        let is_optional = |found: &Json| is_known(found) || text(found, "Effect") == Some("Allow");
        each(document.get("Statement")).iter().all(is_optional).then_some(())?;
        remove_resources(&mut document, Json::is_null);
        let statements = document.get_mut("Statement")?.as_array_mut()?;
        statements.retain(is_known);
        (!statements.is_empty() && is_known(&document)).then(|| document.to_string())
    }

    /// Sets the policies of a resource from its declared properties.
    pub(super) fn read(&mut self, name: &str, resource: &mut Resource, declared: &'a Value) {
        let Resource { kind, id, document, policies, is_own, .. } = resource;
        let all = &self.functions.json(declared).unwrap_or_default();
        let any_role = &Doubt::Role(None);
        (*document, *policies) = (None, Vec::new());
        match kind.as_str() {
            "AWS::IAM::Role" => {
                let holder = Holder::Role(id.clone());
                if let Some(boundary) = all.get("PermissionsBoundary") {
                    self.known(boundary.as_str(), &doubt_of(&holder));
                }
                *document = self.document(all.get("AssumeRolePolicyDocument"), &doubt_of(&holder));
                *policies = self.entity(&holder, all);
            }
            "AWS::IAM::User" => *policies = self.entity(&Holder::User(id.clone()), all),
            "AWS::IAM::ManagedPolicy" => {
                *document = self.document(all.get("PolicyDocument"), any_role);
                let attach = |holder| (Slot::Attachment(holder, id.clone()), String::new());
                *policies = self.holders(all).into_iter().map(attach).collect();
            }
            "AWS::IAM::InstanceProfile" => {
                for holder in self.holders(all) {
                    if let Holder::Role(role) = holder {
                        let slot = Slot::ProfileRole { profile: id.clone(), role };
                        policies.push((slot, String::new()));
                    }
                }
            }
            "AWS::KMS::Key" => *document = self.document(all.get("KeyPolicy"), &Doubt::Keys),
            "AWS::Lambda::Permission" => policies.extend(self.permission(name, all)),
            "AWS::S3::Bucket" if *is_own => {
                let block = all.get("PublicAccessBlockConfiguration");
                let is_on = |key: &str| block.is_none_or(|block| text(block, key) == Some("true"));
                let settings = json!(PUBLIC_ACCESS.map(is_on)).to_string();
                let settings = block.is_none_or(is_known).then_some(settings);
                *document = self.known(settings, &Doubt::Policy("s3".into(), None));
            }
            "AWS::DynamoDB::Table" => {
                if let Some(policy) = all.get("ResourcePolicy") {
                    *policies = self.resource_policy("dynamodb", &[json!(id.as_str())], policy);
                }
            }
            kind if INLINE_POLICIES.contains(&kind) => {
                for holder in self.holders(all) {
                    policies.extend(self.inline(holder, all));
                }
            }
            kind => {
                if let Some(&(_, key, service)) = RESOURCE_POLICIES.iter().find(|r| r.0 == kind) {
                    let targets = all.get(key).unwrap_or(&Json::Null);
                    *policies = self.resource_policy(service, each(Some(targets)), all);
                }
            }
        }
    }

    fn entity(&mut self, holder: &Holder, all: &Json) -> Vec<(Slot, String)> {
        let mut found = Vec::new();
        for arn in each(all.get("ManagedPolicyArns")) {
            if let Some(arn) = self.known(arn.as_str(), &doubt_of(holder)) {
                found.push((Slot::Attachment(holder.clone(), arn.to_owned()), String::new()));
            }
        }
        for policy in each(all.get("Policies")) {
            found.extend(self.inline(holder.clone(), policy));
        }
        found
    }

    fn holders(&mut self, all: &Json) -> Vec<Holder> {
        self.known(all.as_object(), &Doubt::Role(None));
        let mut found = Vec::new();
        for key in ["RoleName", "Roles", "UserName", "Users"] {
            let new = if key.starts_with("Role") { Holder::Role } else { Holder::User };
            for name in each(all.get(key)) {
                found.extend(self.known(name.as_str(), &Doubt::Role(None)).map(|n| new(n.into())));
            }
        }
        found
    }

    fn inline(&mut self, holder: Holder, policy: &Json) -> Option<(Slot, String)> {
        let doubt = &doubt_of(&holder);
        let document = self.document(policy.get("PolicyDocument"), doubt)?;
        let name = policy.get("PolicyName").filter(|name| name.is_string());
        let name = name.and_then(|name| self.functions.copy(name));
        Some((Slot::Inline(holder, self.known(name, doubt)?), document))
    }

    /// Returns the ARN of a policy's resource, if the stack created it.
    fn target(&mut self, service: &str, id: Option<&str>, who: Option<&str>) -> Option<String> {
        let doubt = |subject: &str| Doubt::Policy(subject.to_owned(), who.map(str::to_owned));
        let id = self.known(id, &doubt(service))?;
        let own = self.own.get(&(service.to_owned(), id.to_owned())).cloned();
        if own.is_none() {
            let arn = match service {
                _ if id.starts_with("arn:") => Some(id.to_owned()),
                "sqs" => resource_arn(self.scope, "AWS::SQS::Queue", id),
                _ => None,
            };
            let reason = "it is for a resource that this stack did not create";
            self.gaps.insert((reason, doubt(arn.as_deref().unwrap_or(service))));
        }
        own
    }

    fn resource_policy(&mut self, service: &str, ids: &[Json], all: &Json) -> Vec<(Slot, String)> {
        let arns: BTreeSet<String> =
            ids.iter().filter_map(|id| self.target(service, id.as_str(), None)).collect();
        let mut found = Vec::new();
        for arn in &arns {
            let doubt = Doubt::Policy(arn.clone(), None);
            if !self.used.insert(arn.clone()) {
                let reason = "its resource has two policies, of which AWS keeps only one";
                self.gaps.insert((reason, doubt));
                continue;
            }
            let Some(mut text) = self.document(all.get("PolicyDocument"), &doubt) else { continue };
            // The registry rejects the parts of a shared policy that are for the other resources.
            if arns.len() > 1
                && let Ok(mut document) = serde_json::from_str::<Json>(&text)
            {
                let is_other = |name: &str| name != arn && arns.contains(name);
                remove_resources(&mut document, |name| name.as_str().is_some_and(is_other));
                if document.get("Statement") == Some(&json!([])) {
                    continue;
                }
                text = document.to_string();
            }
            found.push((Slot::Resource(arn.clone()), text));
        }
        found
    }

    fn permission(&mut self, id: &str, all: &Json) -> Option<(Slot, String)> {
        let who = text(all, "Principal").filter(|name| name.ends_with(".amazonaws.com"));
        let parts = text(all, "FunctionName").map(|name| {
            let last = name.rsplit(":function:").next().unwrap_or(name);
            name.split_at(name.len() - last.find(':').map_or(0, |colon| last.len() - colon))
        });
        let arn = self.target("lambda", parts.map(|(function, _)| function), who)?;
        let qualified = format!("{arn}{}", parts?.1);
        let statement = function_statement(&qualified, id, |key| Ok(text(all, key))).ok();
        let doubt = Doubt::Policy(arn.clone(), who.map(str::to_owned));
        let statement = self.known(statement.filter(|_| is_known(all)), &doubt)?;
        Some((Slot::Statement(arn, id.to_owned()), statement.to_string()))
    }
}

fn doubt_of(holder: &Holder) -> Doubt {
    let (Holder::Role(name) | Holder::User(name)) = holder;
    Doubt::Role(Some(name.clone()))
}

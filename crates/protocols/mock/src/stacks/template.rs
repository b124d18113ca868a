//! Compares a stack's template with the resources that moto lists for it.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_yaml_ng::Value as Yaml;

use super::{Member, nested::processed, transform, yaml};
use crate::services::words;

/// The types that have no effect on a running application.
const INERT: [&str; 3] = [
    "AWS::CDK::Metadata",
    "AWS::CloudFormation::WaitCondition",
    "AWS::CloudFormation::WaitConditionHandle",
];
/// The types that moto creates, but that are not copied.
const NOT_COPIED: [&str; 2] = ["AWS::IAM::AccessKey", "AWS::IAM::InstanceProfile"];
/// The properties that affect access, and that moto ignores.
const IGNORED: [(&str, &str); 5] = [
    ("AWS::ApiGateway::RestApi", "Body BodyS3Location"),
    ("AWS::DynamoDB::Table", "ResourcePolicy"),
    ("AWS::IAM::User", "Groups LoginProfile PermissionsBoundary Policies Tags"),
    ("AWS::Lambda::Function", "DeadLetterConfig"),
    ("AWS::S3::Bucket", "NotificationConfiguration"),
];
/// The properties that affect access, and that moto reads only when it creates the resource.
const FIXED: [(&str, &str); 2] = [
    ("AWS::IAM::Role", "AssumeRolePolicyDocument Path PermissionsBoundary Policies Tags"),
    ("AWS::SQS::Queue", "KmsMasterKeyId RedrivePolicy Tags"),
];
const REDEPLOY: &str = "delete the stack and deploy it again";

/// A resource that moto has created for a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// The type, such as `AWS::IAM::Role`.
    pub kind: String,
    /// The physical ID, which is empty for some types.
    pub id: String,
    /// The ARNs in `ManagedPolicyArns`, which moto ignores.
    pub managed_policies: Vec<String>,
    /// True if the resource outlives its stack.
    pub is_retained: bool,
    /// The text of the [`FIXED`] properties when the resource was created.
    fixed: BTreeMap<String, String>,
}

/// The resources of a stack, and what moto left out of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stack {
    /// The resources, by logical ID.
    pub resources: BTreeMap<String, Resource>,
    /// A logical ID and a message for each difference from the template.
    pub omissions: Vec<(String, String)>,
}

/// The values that moto reports for the names in a template.
struct Names<'a> {
    parameters: BTreeMap<&'a str, &'a str>,
    others: BTreeMap<&'a str, &'a str>,
}

impl Names<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).or(self.others.get(name)).copied()
    }

    /// Returns an ARN that is spelled with only text and references.
    fn spell(&self, value: &Value) -> Option<String> {
        if let Some(name) = value.get("Ref") {
            return self.get(name.as_str()?).map(str::to_owned);
        }
        if let Some([separator, parts]) = value.get("Fn::Join").and_then(as_slice) {
            let parts = as_slice(parts)?.iter().map(|part| self.spell(part));
            return Some(parts.collect::<Option<Vec<_>>>()?.join(separator.as_str()?));
        }
        let Some(pattern) = value.get("Fn::Sub") else { return value.as_str().map(str::to_owned) };
        let mut pieces = pattern.as_str()?.split("${");
        let start = pieces.next()?.to_owned();
        pieces.try_fold(start, |text, piece| {
            let (name, rest) = piece.split_once('}')?;
            Some(format!("{text}{}{rest}", self.get(name)?))
        })
    }

    /// Returns a text that changes with a property, or with a parameter that it mentions.
    fn fingerprint(&self, property: &Value) -> String {
        let text = property.to_string();
        let used: Vec<_> = self.parameters.iter().filter(|p| text.contains(p.0)).collect();
        hex::encode(digest(&SHA256, format!("{text}{used:?}").as_bytes()))
    }
}

fn as_slice(value: &Value) -> Option<&[Value]> {
    value.as_array().map(Vec::as_slice)
}

fn to_json(yaml: Yaml) -> Value {
    match yaml {
        Yaml::Sequence(items) => items.into_iter().map(to_json).collect(),
        Yaml::Mapping(map) => {
            let name = |key| match to_json(key) {
                Value::String(text) => text,
                other => other.to_string(),
            };
            map.into_iter().map(|(key, value)| (name(key), to_json(value))).collect()
        }
        scalar => serde_json::to_value(scalar).unwrap_or_default(),
    }
}

impl Stack {
    /// Returns the stack after a deployment. `self` is the stack before it, and `listed` and
    /// `parameters` are from `ListStackResources` and `DescribeStacks`.
    #[must_use]
    pub fn deployed(
        &self,
        account: &str,
        template: &str,
        listed: &[Member],
        parameters: &[Member],
    ) -> Self {
        let tree = yaml::parse(processed(template).as_deref().unwrap_or(template));
        let mut stack = Self::default();
        for name in tree.iter().flat_map(transform::ignored) {
            stack.omit("", format!("moto ignores the transform {name}"));
        }
        let template = tree.map(to_json).unwrap_or_default();
        for member in listed.iter().filter(|member| !member.get("ResourceType").is_empty()) {
            let (kind, id) = (member.get("ResourceType"), member.get("PhysicalResourceId"));
            let resource = Resource { kind: kind.into(), id: id.into(), ..Resource::default() };
            stack.resources.insert(member.get("LogicalResourceId").to_owned(), resource);
        }
        let Some(declared) = template.get("Resources").and_then(Value::as_object) else {
            stack.omit("", "the template cannot be read, so what moto left out is unknown".into());
            return stack;
        };
        let earlier = self.resources.iter().map(|(name, old)| (name.as_str(), old.id.as_str()));
        let ids = listed.iter().map(|m| (m.get("LogicalResourceId"), m.get("PhysicalResourceId")));
        let constants = [("AWS::Partition", "aws"), ("AWS::AccountId", account)];
        let values = parameters.iter().map(|m| (m.get("ParameterKey"), m.get("ParameterValue")));
        let others = earlier.chain(ids).chain(constants).collect();
        let names = Names { parameters: values.collect(), others };
        for (name, declaration) in declared {
            stack.compare(name, declaration, self.resources.get(name), &names);
        }
        let removed = || self.resources.iter().filter(|(name, _)| !declared.contains_key(*name));
        // The permissions of a function that is gone do not matter.
        if removed().all(|(_, old)| old.kind != "AWS::Lambda::Function") {
            for (name, old) in removed().filter(|(_, old)| old.kind == "AWS::Lambda::Permission") {
                stack.resources.insert(name.clone(), old.clone());
                stack.omit(name, format!("moto did not remove {} {name}; {REDEPLOY}", old.kind));
            }
        }
        stack
    }

    fn omit(&mut self, name: &str, message: String) {
        self.omissions.push((name.to_owned(), message));
    }

    fn compare(&mut self, name: &str, declared: &Value, old: Option<&Resource>, names: &Names<'_>) {
        let kind = declared.get("Type").and_then(Value::as_str).unwrap_or_default();
        let property = |property: &str| declared.get("Properties")?.get(property);
        let Some(mut resource) = self.resources.remove(name) else {
            // moto creates every resource of a copied type, unless its condition is false.
            let is_disabled = declared.get("Condition").is_some()
                && "IAM::ManagedPolicy IAM::Policy IAM::Role IAM::User DynamoDB::Table KMS::Alias \
                    KMS::Key Lambda::Function Lambda::Permission S3::Bucket SNS::Topic SQS::Queue"
                    .split(' ')
                    .any(|known| kind.strip_prefix("AWS::") == Some(known));
            if let Some(old) = old {
                // moto no longer lists a resource that it cannot update.
                self.resources.insert(name.to_owned(), old.clone());
                self.omit(name, format!("moto did not update {kind} {name}; {REDEPLOY}"));
            } else if !is_disabled && !INERT.contains(&kind) {
                self.omit(name, format!("moto did not create {kind} {name}"));
            }
            return;
        };
        if NOT_COPIED.contains(&kind) {
            self.omit(name, format!("{kind} {name} exists only in moto"));
        }
        for ignored in words(&IGNORED, kind).filter(|ignored| property(ignored).is_some()) {
            self.omit(name, format!("moto ignores {ignored} of {kind} {name}"));
        }
        for fixed in words(&FIXED, kind) {
            let current = names.fingerprint(property(fixed).unwrap_or(&Value::Null));
            let first =
                old.filter(|old| old.id == resource.id).and_then(|old| old.fixed.get(fixed));
            if first.is_some_and(|first| *first != current) {
                self.omit(
                    name,
                    format!("moto did not update {fixed} of {kind} {name}; {REDEPLOY}"),
                );
            }
            resource.fixed.insert(fixed.to_owned(), first.cloned().unwrap_or(current));
        }
        if let Some(arns) = property("ManagedPolicyArns") {
            let arns = as_slice(arns).unwrap_or(std::slice::from_ref(arns));
            let spelled = arns.iter().filter_map(|arn| names.spell(arn));
            resource.managed_policies = spelled.filter(|arn| arn.starts_with("arn:")).collect();
            if resource.managed_policies.len() < arns.len() {
                let message = format!(
                    "moto ignores ManagedPolicyArns of {kind} {name}, and only the ARNs that \
                     consist of text and references were attached"
                );
                self.omit(name, message);
            }
        }
        resource.is_retained = declared.get("DeletionPolicy").is_some_and(|p| p == "Retain");
        self.resources.insert(name.to_owned(), resource);
    }
}

//! Translates the resources that set a resource policy, or that add one statement to it.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::Deserialize;

pub(super) use self::snapshot::fill_account;
use super::{
    attributes::{first_string, is_written, json, string, text, versions},
    state::{Entry, ObjectId, ObjectKind, Property},
    transition::Declarations,
};
use crate::{
    resource::Resource,
    value::{Text, Value},
};

mod permission;
mod snapshot;

/// How a Terraform type sets a resource policy. The *target* is the resource that has the policy.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyType {
    /// Whether the type is the target itself, as `aws_sqs_queue` is and `aws_sqs_queue_policy` is
    /// not. Its policy attribute then also mirrors a policy that another resource sets.
    #[serde(default)]
    is_resource: bool,
    /// The attribute with the policy. A type without one adds a single statement.
    policy_attribute: Option<String>,
    /// The attributes that can have the target's name, ID, URL or ARN. The first one that is set
    /// counts. Without any, the name is `default`.
    #[serde(default)]
    name_attributes: Vec<String>,
    /// The attribute whose value precedes the name in the ARN, such as a repository's domain.
    parent_attribute: Option<String>,
    /// The service in the target's ARN.
    service: String,
    /// The text between the account and the name in the target's ARN.
    #[serde(default)]
    resource_prefix: String,
    /// Whether the target is an S3 bucket, whose ARN has neither region nor account.
    #[serde(default)]
    is_bucket: bool,
}

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
static TYPES: LazyLock<BTreeMap<String, PolicyType>> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("../../data/resource-policies.yaml"))
        .expect("resource-policies.yaml is valid")
});

/// Returns the attribute that [`declare`] takes the resource's policy from.
pub(super) fn policy_attribute(resource: &Resource) -> Option<&'static str> {
    TYPES.get(&resource.kind)?.policy_attribute.as_deref()
}

/// Adds what one version of a resource declares.
pub(super) fn declare(
    resource: &Resource,
    attributes: &Value,
    all: &[Resource],
    declarations: &mut Declarations,
) {
    let Some(policy_type) = TYPES.get(&resource.kind) else { return };
    // A data source can read the resources of other accounts.
    if resource.is_data {
        return;
    }

    let arn = policy_type.target_arn(resource, attributes, all);
    let target = ObjectId::new(Some(resource.account), ObjectKind::Resource, &arn);
    if policy_type.is_resource {
        declarations.manage(Entry::single(&target, Property::Exists, arn.clone()));
    }

    let Some(attribute) = &policy_type.policy_attribute else {
        if let Some(statement) = permission::statement(resource, attributes, &arn) {
            let sid = string(&statement, "Sid");
            let statement = json::to_text(&statement);
            declarations.manage(Entry::named(&target, Property::Statements, sid, statement));
        }
        return;
    };
    // The provider deletes a policy that is set to `{}`.
    let document = first_string(attributes, &[attribute])
        .filter(|policy| json::canonical(policy).known() != Some("{}"))
        .map(|policy| Entry::single(&target, Property::Document, policy));
    if !policy_type.is_resource || is_written(resource, attribute) {
        declarations.manage_all(&target, Property::Document, document);
    } else {
        declarations.observed.extend(document);
    }
}

impl PolicyType {
    fn target_arn(&self, resource: &Resource, attributes: &Value, all: &[Resource]) -> Text {
        let name = self.target_name(attributes).unwrap_or_else(|| "default".into());
        let arn = if text::is_arn(&name) { name } else { self.arn_of_name(resource, &name, all) };
        // Each version and alias of a function has a policy of its own.
        match first_string(attributes, &["qualifier"]) {
            Some(qualifier) => text::join(&[&arn, &qualifier], ":"),
            None => arn,
        }
    }

    fn target_name(&self, attributes: &Value) -> Option<Text> {
        let name = first_string(attributes, &self.name_attributes)?;
        let Some(parent_attribute) = &self.parent_attribute else { return Some(name) };
        let parent = first_string(attributes, &[parent_attribute])?;
        Some(text::join(&[&parent, &name], "/"))
    }

    /// Returns the ARN of the target with this name, ID or URL.
    fn arn_of_name(&self, resource: &Resource, name: &Text, all: &[Resource]) -> Text {
        let prefix = self.arn_prefix(resource);
        if let Some(arn) = find_arn(name, &prefix, all) {
            return arn;
        }
        let bare_name = if self.service == "sqs" {
            text::base_name(name)
        } else {
            // Lambda accepts a partial ARN, such as `111122223333:function:worker`.
            text::after(name, ":function:").unwrap_or_else(|| name.clone())
        };
        text::join(&[&prefix, &bare_name], "")
    }

    fn arn_prefix(&self, resource: &Resource) -> Text {
        let Resource { partition, region, account, .. } = resource;
        if self.is_bucket {
            return format!("arn:{partition}:s3:::").as_str().into();
        }
        let mut prefix = text::prefixed(&format!("arn:{partition}:{}:", self.service), region);
        prefix.push_str(&format!(":{account}:{}", self.resource_prefix));
        prefix
    }
}

/// Returns the ARN of the resource in the plan that has this identifier and ARN prefix.
fn find_arn(identifier: &Text, arn_prefix: &Text, all: &[Resource]) -> Option<Text> {
    // An S3 object has the name of its bucket, but another ARN.
    let candidates = all.iter().filter(|resource| !resource.kind.contains("_object"));
    for attributes in candidates.flat_map(versions) {
        let is_match = ["id", "url", "key_id", "bucket"]
            .iter()
            .any(|name| string(attributes, name) == *identifier);
        if is_match
            && let Some(arn) = first_string(attributes, &["execution_arn", "arn"])
            && text::starts_with(&arn, arn_prefix)
        {
            return Some(arn);
        }
    }
    None
}

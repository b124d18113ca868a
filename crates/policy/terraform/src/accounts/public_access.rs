//! Finds the settings of S3 Block Public Access, and of similar features, that a plan weakens.
//!
//! The *target* of a setting is the bucket, account or other resource that it protects. Settings
//! are compared by target, and not by Terraform address.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use serde::Deserialize;
use serde_json::Value as Json;
use tidegate_base::AccountId;
use tidegate_policy_analysis::review::DisabledPublicAccessBlock;

use super::attributes::{AttributePath, first_string, skips_destroy, string, text};
use crate::{
    resource::Resource,
    value::{Text, Value},
};

/// How a Terraform type blocks public access.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BlockType {
    scope: Scope,
    /// The attributes that can identify the target. The first one that is set counts.
    #[serde(default)]
    target_attributes: Vec<String>,
    /// The nested block that has the settings, if any. Without the block, they have their default.
    block: Option<AttributePath>,
    /// The attributes that are compared.
    settings: Vec<String>,
    /// The values of a setting, from the weakest to the strongest. By default, `false` and `true`.
    #[serde(default = "boolean_levels")]
    levels: Vec<Json>,
    /// The level that a target is assumed to have before Terraform manages it.
    default: Json,
    /// Whether destroying the resource switches the settings off.
    #[serde(default)]
    is_off_when_destroyed: bool,
    exceptions: Option<Exceptions>,
}

/// The kind of a target.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Scope {
    /// An account, which by default is that of the provider.
    Account,
    /// The provider's account, in one region.
    Region,
    /// A bucket, given by its name.
    Bucket,
    /// Another resource, given by its ARN or ID.
    Resource,
}

/// A list of what is exempt from the block. Any new item weakens the block.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exceptions {
    attribute: String,
    /// The items that a target has before Terraform manages it.
    default: Vec<Json>,
}

fn boolean_levels() -> Vec<Json> {
    vec![false.into(), true.into()]
}

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
static TYPES: LazyLock<BTreeMap<String, BlockType>> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("../../data/public-access.yaml"))
        .expect("public-access.yaml is valid")
});

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    account: AccountId,
    /// Set only for [`Scope::Region`].
    region: Option<Text>,
    /// An ARN or ID.
    id: Text,
}

/// The resources of one type that manage one target.
#[derive(Default)]
struct Managers<'a> {
    /// The attributes of one of them before the plan.
    previous: Option<&'a Value>,
    /// Those that the plan creates or changes.
    writers: Vec<&'a Resource>,
    /// Those that the plan destroys, or points at another target.
    removers: Vec<&'a Resource>,
}

/// Returns the blocks that the plan switches off, weakens, or makes unknown.
pub(super) fn disabled_blocks(resources: &[Resource]) -> Vec<DisabledPublicAccessBlock> {
    let mut disabled = Vec::new();
    for (kind, block_type) in TYPES.iter() {
        for (target, managers) in block_type.managers(kind, resources) {
            let mut report = |resource: &Resource, settings: BTreeSet<String>| {
                if !settings.is_empty() {
                    let address = resource.address.clone();
                    let resource = target.id.render();
                    disabled.push(DisabledPublicAccessBlock { address, resource, settings });
                }
            };

            let is_bucket_destroyed =
                block_type.scope == Scope::Bucket && is_bucket_destroyed(&target, resources);
            for writer in &managers.writers {
                report(writer, block_type.weakened(managers.previous, writer.after.as_ref()));
            }
            // Terraform can destroy one resource after another one has written the same settings.
            if block_type.is_off_when_destroyed && !is_bucket_destroyed {
                for remover in &managers.removers {
                    report(remover, block_type.weakened(remover.before.as_ref(), None));
                }
            }
        }
    }
    disabled.sort();
    disabled
}

/// Returns `true` if the plan destroys the bucket. A replacement has all settings on again.
fn is_bucket_destroyed(target: &Target, resources: &[Resource]) -> bool {
    resources.iter().any(|resource| {
        let Some(before) = &resource.before else { return false };
        resource.kind == "aws_s3_bucket"
            && (resource.after.is_none() || resource.is_replaced)
            && bucket_arn(resource, &string(before, "bucket")) == target.id
    })
}

fn bucket_arn(resource: &Resource, name: &Text) -> Text {
    text::prefixed(&format!("arn:{}:s3:::", resource.partition), name)
}

impl BlockType {
    /// Groups the resources of the type `kind` by their targets before and after the plan.
    fn managers<'a>(&self, kind: &str, all: &'a [Resource]) -> BTreeMap<Target, Managers<'a>> {
        let mut by_target = BTreeMap::<_, Managers<'_>>::new();
        for resource in all.iter().filter(|resource| resource.kind == kind && !resource.is_data) {
            let old_target = resource.before.as_ref().map(|old| self.target(resource, old));
            let new_target = resource.after.as_ref().map(|new| self.target(resource, new));
            let is_removed = old_target != new_target && !skips_destroy(resource);
            // The old object is destroyed last, which deletes the settings that both of them share.
            let deletes_itself = old_target == new_target
                && resource.is_created_first
                && self.is_off_when_destroyed
                && !skips_destroy(resource);

            if let Some(target) = old_target {
                let managers = by_target.entry(target).or_default();
                managers.previous = resource.before.as_ref();
                if is_removed || deletes_itself {
                    managers.removers.push(resource);
                }
            }
            let is_written = resource.is_replaced || resource.before != resource.after;
            if let Some(target) = new_target
                && is_written
                && !deletes_itself
            {
                by_target.entry(target).or_default().writers.push(resource);
            }
        }
        by_target
    }

    fn target(&self, resource: &Resource, attributes: &Value) -> Target {
        let account = resource.account;
        let given = first_string(attributes, &self.target_attributes);
        let id = match self.scope {
            Scope::Account | Scope::Region => given.unwrap_or_else(|| account.as_str().into()),
            Scope::Bucket => bucket_arn(resource, &given.unwrap_or_default()),
            Scope::Resource => given.unwrap_or_else(|| resource.address.as_str().into()),
        };
        let region = (self.scope == Scope::Region).then(|| {
            first_string(attributes, &["region"]).unwrap_or_else(|| resource.region.clone())
        });
        Target { account, region, id }
    }

    /// Returns the settings that are weaker in `new` than in `old`. Without `old`, they had their
    /// default. Without `new`, they are off.
    fn weakened(&self, old: Option<&Value>, new: Option<&Value>) -> BTreeSet<String> {
        let mut weakened = BTreeSet::new();
        for setting in &self.settings {
            let old_level = old.map_or(self.default_level(), |old| self.level(old, setting));
            let new_level = new.map_or(0, |new| self.level(new, setting));
            if new_level < old_level {
                weakened.insert(setting.clone());
            }
        }

        if let (Some(exceptions), Some(new)) = (&self.exceptions, new) {
            let known = match old {
                Some(old) => old.get(&exceptions.attribute).items().to_vec(),
                None => exceptions.default.iter().map(Value::from).collect(),
            };
            if new.get(&exceptions.attribute).items().iter().any(|item| !known.contains(item)) {
                weakened.insert(exceptions.attribute.clone());
            }
        }
        weakened
    }

    /// Returns the index of a setting's value in `levels`.
    fn level(&self, attributes: &Value, setting: &str) -> usize {
        let Some(path) = &self.block else { return self.level_of(attributes.get(setting)) };
        match path.select(attributes).first() {
            Some(block) => self.level_of(block.get(setting)),
            None => self.default_level(),
        }
    }

    fn default_level(&self) -> usize {
        self.level_of(&Value::from(&self.default))
    }

    /// An unset or unknown value counts as the weakest.
    fn level_of(&self, value: &Value) -> usize {
        self.levels.iter().position(|level| Value::from(level) == *value).unwrap_or(0)
    }
}

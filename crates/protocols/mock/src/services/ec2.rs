//! Gives each resource of an EC2 request its own condition keys, and answers dry runs.
//!
//! The service authorization reference lists the keys of each action and resource type. Those that
//! the request does not determine are declared unknown, and a [`Property`] can look them up. All
//! other keys are absent.

mod changes;
mod creation;
mod indirect;
mod listing;
mod properties;
mod resources;

use tidegate_gateway_protocol::{Error, Permission};
use tidegate_policy::{catalog, global_keys};

pub(crate) use self::properties::Property;
use self::resources::{resource_id, resource_type};
pub(super) use self::{
    changes::{check, tag_keys},
    resources::{NAME_PUNCTUATION, arn},
};
use super::{
    convert::Evaluator,
    invalid,
    lookup::Stop,
    template::{CONTEXT_BYTES_MAX, Context, PERMISSIONS_MAX, add_distinct, too_many},
};

/// The keys that are absent unless the request sets them, without the prefix `ec2:`.
const REQUEST_KEYS: &[&str] = &[
    "Add/group",
    "Add/userId",
    "AssociatePublicIpAddress",
    "Attribute",
    "AuthorizedService",
    "Ipv4IpamPoolId",
    "Ipv6IpamPoolId",
    "IsLaunchTemplateResource",
    "KmsKeyId",
    "LaunchTemplate",
    "ManagedResourceOperator",
    "NewInstanceProfile",
    "OutpostArn",
    "Remove/group",
    "Remove/userId",
    "SourceOutpostArn",
    "VolumeInitializationRate",
];
/// The further keys for which that is true of a new resource.
const CREATION_KEYS: &[&str] = &["ParentSnapshot", "VolumeIops", "VolumeThroughput"];
/// The keys that repeat the last part of a resource's ARN, besides those that end with `ID`.
const IDENTIFIER_KEYS: &[&str] = &["AllocationId", "KeyPairName", "PlacementGroupName"];
/// The operations that create a resource whose ARN has a name from the request.
const NAMED_CREATIONS: &[&str] = &["CreateKeyPair", "CreatePlacementGroup", "ImportKeyPair"];

/// One of EC2's own condition keys, with a single value.
struct Key {
    /// The name without the prefix `ec2:`.
    name: &'static str,
    value: String,
}

impl Key {
    fn new(name: &'static str, value: impl Into<String>) -> Self {
        Self { name, value: value.into() }
    }
}

/// Sets the condition key `ec2:NAME` to a single value.
pub(super) fn set_key(context: &mut Context, name: &str, value: &str) {
    context.insert(format!("ec2:{name}"), vec![value.to_owned()]);
}

/// Returns the reference's keys for a permission, or `None` if its action lacks the resource type.
fn listed_keys(permission: &Permission) -> Option<&'static [&'static str]> {
    let action = catalog::action(&permission.action)?;
    let kind = resource_type(&permission.resource);
    let listed = action.resource_types.iter().find(|listed| listed.name == kind)?;
    Some(&listed.condition_keys)
}

/// Returns whether `ec2:NAME` is among the result of [`listed_keys`].
fn is_listed(listed: &[&str], name: &str) -> bool {
    listed.iter().any(|key| key.strip_prefix("ec2:") == Some(name))
}

/// Returns one copy of each permission for each of the alternative keys, if there are any.
fn for_each_key(permissions: Vec<Permission>, keys: &[Key]) -> Result<Vec<Permission>, Error> {
    if keys.is_empty() {
        return Ok(permissions);
    }
    if permissions.len() * keys.len() > PERMISSIONS_MAX {
        return Err(too_many());
    }

    let mut copies = Vec::new();
    for key in keys {
        for mut permission in permissions.iter().cloned() {
            set_key(&mut permission.context, key.name, &key.value);
            copies.push(permission);
        }
    }
    Ok(copies)
}

/// Returns the total length of a permission's condition keys and their values.
fn context_bytes(permission: &Permission) -> usize {
    let context = &permission.context;
    context.keys().chain(context.values().flatten()).map(String::len).sum()
}

impl Evaluator<'_> {
    /// Completes the permissions of an EC2 request. Those of other services are unchanged.
    pub(super) fn complete_ec2(
        &self,
        mut mapped: Vec<Permission>,
    ) -> Result<Vec<Permission>, Stop> {
        let request = self.request;
        if request.service() != "ec2" {
            return Ok(mapped);
        }

        self.correct_resources(&mut mapped)?;
        let mut permissions = self.with_condition_keys(&mapped)?;
        // A launch already has its tags, which can also come from its template.
        if request.operation() != "RunInstances" {
            self.add_creation_tags(&mut permissions)?;
        }
        if permissions.iter().map(context_bytes).sum::<usize>() > CONTEXT_BYTES_MAX {
            return Err(invalid("The request's condition keys exceed 1 MiB").into());
        }

        // moto carries out many operations in spite of this flag.
        if request.text("DryRun")?.is_some_and(|flag| !flag.eq_ignore_ascii_case("false")) {
            let message = "Request would have succeeded, but DryRun flag is set.";
            self.fail(Error::service(412, "DryRunOperation", message), ());
        }
        self.check_attachment()?;
        Ok(permissions)
    }

    /// Adds and removes resources where an operation's mapping cannot express them.
    fn correct_resources(&self, permissions: &mut Vec<Permission>) -> Result<(), Stop> {
        let request = self.request;
        match request.operation() {
            // The group is created in the default VPC.
            "CreateSecurityGroup" if request.text("VpcId")?.is_none_or(str::is_empty) => {
                for vpc in self.resolve_indirect("vpc", "IsDefault", "true")?.unwrap_or_default() {
                    permissions.push(Permission::new("ec2:CreateSecurityGroup", vpc));
                }
            }
            // An address leads to its interface, which this operation does not act on.
            "ReleaseAddress" => {
                permissions
                    .retain(|permission| resource_type(&permission.resource) == "elastic-ip");
            }
            "DeleteVpc" if request.is_for_moto => self.add_dhcp_deletion(permissions)?,
            _ => {}
        }
        if request.is_long_tail() {
            self.add_named_resources("", &request.body, permissions)?;
        }
        Ok(())
    }

    /// Returns the permissions with the keys that the request determines, and the unknown ones.
    fn with_condition_keys(&self, mapped: &[Permission]) -> Result<Vec<Permission>, Error> {
        let mut permissions = Vec::new();
        for mut permission in mapped.iter().cloned() {
            let is_ec2_action = permission.action.starts_with("ec2:");
            if is_ec2_action {
                set_key(&mut permission.context, "Region", self.scope.region);
            }
            if !is_ec2_action || self.request.is_long_tail() || permission.resource == "*" {
                permissions.push(permission);
                continue;
            }

            // If a single-valued key would have several values, each gets its own permission.
            let is_launch = self.request.operation() == "RunInstances";
            let variants = if self.is_new_resource(&permission) && !is_launch {
                self.creation_variants(permission, mapped)?
            } else {
                self.attribute_variants(permission)?
            };
            for mut variant in variants {
                self.declare_keys(&mut variant);
                add_distinct(&mut permissions, variant);
            }
            if permissions.len() > PERMISSIONS_MAX {
                return Err(too_many());
            }
        }
        Ok(permissions)
    }

    /// Returns whether the request creates the resource of a permission.
    fn is_new_resource(&self, permission: &Permission) -> bool {
        NAMED_CREATIONS.contains(&self.request.operation())
            || resource_id(&permission.resource) == "*"
    }

    /// Returns one copy of a permission for each attribute that the request sets, and for each
    /// grantee of a snapshot. An action without the key `ec2:Attribute` keeps its one permission.
    fn attribute_variants(&self, permission: Permission) -> Result<Vec<Permission>, Error> {
        let listed = listed_keys(&permission).unwrap_or_default();
        if !is_listed(listed, "Attribute") {
            return Ok(vec![permission]);
        }

        let attributes = changes::attributes(self.request, resource_id(&permission.resource))?;
        // moto applies only one of the attributes in such a request.
        let applies_one = self.request.operation().ends_with("Attribute");
        let mut variants = Vec::new();
        for current in &attributes {
            let mut variant = permission.clone();
            set_key(&mut variant.context, "Attribute", &current.name);
            for attribute in &attributes {
                if !applies_one || attribute == current {
                    attribute.set_value_key(&mut variant);
                }
            }
            variants.push(variant);
        }
        if attributes.is_empty() {
            variants.push(permission);
        }

        if is_listed(listed, "Add/group") {
            variants = for_each_key(variants, &changes::grantees(self.request)?)?;
        }
        Ok(variants)
    }

    /// Sets the key that repeats the resource's ID, and declares the remaining keys unknown.
    fn declare_keys(&self, permission: &mut Permission) {
        let is_new = self.is_new_resource(permission);
        let is_launch = self.request.operation() == "RunInstances";
        let id = resource_id(&permission.resource).to_owned();
        if !is_new {
            permission.set_unknown(&global_keys::tag_key(global_keys::RESOURCE_TAG, "*"));
            permission.set_unknown("ec2:ResourceTag/*");
        }

        for &key in listed_keys(permission).unwrap_or_default() {
            let Some(name) = key.strip_prefix("ec2:") else { continue };
            // A name such as `ResourceTag/${TagKey}` stands for many keys.
            if name.contains('$') || permission.context.contains_key(key) {
                continue;
            }
            if name.ends_with("ID") || IDENTIFIER_KEYS.contains(&name) {
                set_key(&mut permission.context, name, &id);
                continue;
            }

            let is_absent = REQUEST_KEYS.contains(&name)
                || (is_new && (is_launch || CREATION_KEYS.contains(&name)))
                // Only a snapshot in a Local Zone has a zone.
                || (name == "AvailabilityZone" && id.starts_with("snap-"));
            if !is_absent {
                permission.set_unknown(key);
            }
        }
    }
}

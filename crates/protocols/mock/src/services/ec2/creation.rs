//! The condition keys and tags of the resources that an EC2 request creates.

use tidegate_gateway_protocol::{Error, Permission, Scope};
use tidegate_policy::global_keys::{self, REQUEST_TAG, TAG_KEYS};

use super::{
    Key, arn,
    changes::{self, TagSpecification},
    for_each_key, is_listed, listed_keys, resource_id, resource_type, set_key,
};
use crate::services::{
    convert::Evaluator,
    invalid, names,
    template::{Context, PERMISSIONS_MAX, add_distinct, too_many},
};

const CREATE_TAGS: &str = "ec2:CreateTags";

/// Returns the key that names an existing snapshot or volume as the source of a new resource.
fn parent_key(arn: &str) -> Option<Key> {
    if resource_id(arn) == "*" {
        return None;
    }
    match resource_type(arn) {
        "snapshot" => Some(Key::new("ParentSnapshot", arn)),
        "volume" => Some(Key::new("ParentVolume", arn)),
        _ => None,
    }
}

impl Evaluator<'_> {
    /// Adds the keys of a new resource to its permission. Returns one copy for each parent: a
    /// snapshot or volume in the request's other permissions that the resource is created from.
    pub(super) fn creation_variants(
        &self,
        mut permission: Permission,
        mapped: &[Permission],
    ) -> Result<Vec<Permission>, Error> {
        let listed = listed_keys(&permission).unwrap_or_default();
        let mut parents: Vec<Key> =
            mapped.iter().filter_map(|other| parent_key(&other.resource)).collect();
        parents.retain(|key| is_listed(listed, key.name));

        for key in self.creation_keys(&parents)? {
            if is_listed(listed, key.name) {
                set_key(&mut permission.context, key.name, &key.value);
            }
        }
        for_each_key(vec![permission], &parents)
    }

    /// Returns the keys of a new resource that are not simply members of the request.
    fn creation_keys(&self, parents: &[Key]) -> Result<Vec<Key>, Error> {
        let scope = self.scope;
        let is_encrypted = self.member_or("Encrypted", "")?.eq_ignore_ascii_case("true");

        let mut keys = Vec::new();
        match self.request.operation() {
            "CopyImage" | "CopySnapshot" | "CreateImage" | "RegisterImage" => {
                keys.push(Key::new("Owner", scope.account));
                if is_encrypted {
                    keys.push(Key::new("Encrypted", "true"));
                }
            }
            "CreateKeyPair" => match self.member_or("KeyType", "rsa")? {
                key_type @ ("ed25519" | "rsa") => keys.push(Key::new("KeyPairType", key_type)),
                _ => return Err(invalid("KeyType must be rsa or ed25519")),
            },
            "CreateSnapshot" | "CreateSnapshots" => {
                keys.push(Key::new("Location", self.member_or("Location", "regional")?));
            }
            "CreateVolume" => {
                keys.push(Key::new("VolumeType", self.member_or("VolumeType", "gp2")?));
                // Otherwise the volume is encrypted if its snapshot is, which needs a look-up.
                if is_encrypted || parents.is_empty() {
                    keys.push(Key::new("Encrypted", is_encrypted.to_string()));
                }
            }
            "CreateVpcPeeringConnection" => {
                let account = self.member_or("PeerOwnerId", scope.account)?;
                let region = self.member_or("PeerRegion", scope.region)?;
                let peer = Scope { region, account, ..scope };
                let accepter = arn(peer, "vpc", self.member_or("PeerVpcId", "")?);
                let requester = arn(scope, "vpc", self.member_or("VpcId", "")?);
                keys.push(Key::new("AccepterVpc", accepter));
                keys.push(Key::new("RequesterVpc", requester));
            }
            _ => {}
        }
        Ok(keys)
    }

    /// Returns the checked text of a member, or `default` if the member is absent or empty.
    fn member_or<'t>(&'t self, member: &str, default: &'t str) -> Result<&'t str, Error> {
        match self.request.text(member)? {
            None | Some("") => Ok(default),
            Some(text) => names::check(text, "-"),
        }
    }

    /// Gives each new resource its own tags, which also need `ec2:CreateTags`.
    pub(super) fn add_creation_tags(&self, permissions: &mut Vec<Permission>) -> Result<(), Error> {
        for (kind, tags) in changes::creation_tags(self.request)? {
            let mut tagged = Vec::new();
            for permission in permissions.iter_mut() {
                if self.is_new_resource(permission) && resource_type(&permission.resource) == kind {
                    permission.context.extend(tags.clone());
                    tagged.push(permission.clone());
                }
            }
            // moto often applies the tags whatever their resource type is.
            if tagged.is_empty() {
                self.check_unmapped_type(kind)?;
                tagged.push(self.tagging_permission(kind, tags.clone()));
            }

            if !tags.is_empty() {
                for mut permission in tagged {
                    CREATE_TAGS.clone_into(&mut permission.action);
                    set_key(&mut permission.context, "CreateAction", self.request.operation());
                    add_distinct(permissions, permission);
                }
            }
            if permissions.len() > PERMISSIONS_MAX {
                return Err(too_many());
            }
        }
        self.add_spot_fleet_tags(permissions)
    }

    /// Rejects tags for a type of which the mapping has no new resource, unless the mapping is
    /// known to be incomplete.
    fn check_unmapped_type(&self, kind: &str) -> Result<(), Error> {
        let is_reservation = self.request.operation() == "CreateSubnetCidrReservation"
            && kind == "subnet-cidr-reservation";
        if is_reservation || self.request.is_long_tail() {
            return Ok(());
        }
        Err(invalid(format!("'{kind}' is not a valid taggable resource type for this operation.")))
    }

    /// Returns the permission to tag a new resource that has no permission of its own.
    fn tagging_permission(&self, kind: &str, tags: Context) -> Permission {
        let mut permission = Permission::new(CREATE_TAGS, arn(self.scope, kind, "*"));
        permission.context = tags;
        set_key(&mut permission.context, "CreateAction", self.request.operation());
        set_key(&mut permission.context, "Region", self.scope.region);
        permission
    }

    /// Requires `ec2:CreateTags` for the tags of a Spot Fleet and of its instances.
    fn add_spot_fleet_tags(&self, permissions: &mut Vec<Permission>) -> Result<(), Error> {
        let mut specifications = changes::spot_fleet_tags(self.request)?;
        specifications.retain(|specification| !specification.keys.is_empty());
        if specifications.is_empty() {
            return Ok(());
        }
        if permissions.len() + specifications.len() > PERMISSIONS_MAX {
            return Err(too_many());
        }

        for permission in permissions.iter_mut() {
            if permission.action.starts_with("ec2:") {
                permission.set_unknown(&global_keys::tag_key(REQUEST_TAG, "*"));
                permission.set_unknown(TAG_KEYS);
            }
        }
        for TagSpecification { resource_type, keys } in specifications {
            add_distinct(permissions, self.tagging_permission(resource_type, keys));
        }
        Ok(())
    }
}

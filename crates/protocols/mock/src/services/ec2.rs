//! Gives each resource of an EC2 request its own condition keys, and answers dry runs.
//!
//! The service authorization reference lists the keys of each action and resource type. Those that
//! the request does not determine are declared unknown, and a [`Property`] can look them up. All
//! other keys are absent.

mod changes;
mod properties;
mod resources;

use tidegate_gateway_protocol::{Error, Permission, Scope};
use tidegate_policy::catalog;

pub(crate) use self::properties::Property;
use self::{changes::has, resources::split};
pub(super) use self::{
    changes::{check, key, tags},
    resources::arn,
};
use super::{
    convert::Evaluator,
    invalid,
    lookup::Stop,
    names,
    template::{CONTEXT_BYTES_MAX, PERMISSIONS_MAX, add_distinct, too_many},
};

/// The keys that are absent unless the request sets them.
const REQUEST_KEYS: &str = "Add/group Add/userId AssociatePublicIpAddress Attribute \
    AuthorizedService Ipv4IpamPoolId Ipv6IpamPoolId IsLaunchTemplateResource KmsKeyId \
    LaunchTemplate ManagedResourceOperator NewInstanceProfile OutpostArn Remove/group \
    Remove/userId SourceOutpostArn VolumeInitializationRate";
/// The further keys for which that is true of a new resource.
const CREATION_KEYS: &str = "ParentSnapshot VolumeIops VolumeThroughput";

/// Returns the reference's keys for a permission, or `None` if its action lacks the resource type.
fn listed_keys(permission: &Permission) -> Option<&'static [&'static str]> {
    let (types, kind) =
        (&catalog::action(&permission.action)?.resource_types, split(&permission.resource).0);
    types.iter().find(|known| known.name == kind).map(|known| &*known.condition_keys)
}

/// Returns one copy of each permission for each of the alternative keys, if there are any.
fn for_each_key(
    all: Vec<Permission>,
    keys: &[(String, Vec<String>)],
) -> Result<Vec<Permission>, Error> {
    if all.len() * keys.len() > PERMISSIONS_MAX {
        return Err(too_many());
    }
    let mut copies = Vec::new();
    for entry in keys {
        for mut permission in all.iter().cloned() {
            permission.context.extend([entry.clone()]);
            copies.push(permission);
        }
    }
    Ok(if keys.is_empty() { all } else { copies })
}

impl Evaluator<'_> {
    /// Completes the permissions of an EC2 request. Those of other services are unchanged.
    pub(super) fn complete_ec2(&self, mut all: Vec<Permission>) -> Result<Vec<Permission>, Stop> {
        let request = self.request;
        if request.service() != "ec2" {
            return Ok(all);
        }
        if request.operation() == "CreateSecurityGroup"
            && request.text("VpcId")?.is_none_or(str::is_empty)
        {
            let vpcs = self.follow_link("vpc", "IsDefault", "true")?.unwrap_or_default();
            all.extend(vpcs.iter().map(|vpc| Permission::new("ec2:CreateSecurityGroup", vpc)));
        }
        // An address leads to its interface, which this operation does not act on.
        if request.operation() == "ReleaseAddress" {
            all.retain(|permission| split(&permission.resource).0 == "elastic-ip");
        }
        if request.is_for_moto && request.operation() == "DeleteVpc" {
            self.add_dhcp_deletion(&mut all)?;
        }
        if request.is_long_tail() {
            self.add_named_resources("", &request.body, &mut all)?;
        }
        let mut complete = Vec::new();
        for mut permission in all.iter().cloned() {
            let is_own = permission.action.starts_with("ec2:");
            permission.context.extend(is_own.then(|| key("Region", self.scope.region)));
            if !is_own || request.is_long_tail() || permission.resource == "*" {
                complete.push(permission);
                continue;
            }
            for mut variant in self.ec2_variants(permission, &all)? {
                self.declare_keys(&mut variant);
                add_distinct(&mut complete, variant);
            }
            if complete.len() > PERMISSIONS_MAX {
                return Err(too_many().into());
            }
        }
        if request.operation() != "RunInstances" {
            self.add_creation_tags(&mut complete)?;
        }
        let texts =
            complete.iter().flat_map(|p| p.context.keys().chain(p.context.values().flatten()));
        if texts.map(String::len).sum::<usize>() > CONTEXT_BYTES_MAX {
            return Err(invalid("The request's condition keys exceed 1 MiB").into());
        }
        // moto carries out many operations in spite of this flag.
        if request.text("DryRun")?.is_some_and(|flag| !flag.eq_ignore_ascii_case("false")) {
            let message = "Request would have succeeded, but DryRun flag is set.";
            self.fail(Error::service(412, "DryRunOperation", message), ());
        }
        self.check_attachment()?;
        Ok(complete)
    }

    fn creates(&self, permission: &Permission) -> bool {
        has("CreateKeyPair CreatePlacementGroup ImportKeyPair", self.request.operation())
            || split(&permission.resource).1 == "*"
    }

    /// Adds the keys that follow from the request. If a single-valued key would have several
    /// values, each gets its own permission.
    fn ec2_variants(
        &self,
        mut permission: Permission,
        all: &[Permission],
    ) -> Result<Vec<Permission>, Error> {
        let (request, listed) = (self.request, listed_keys(&permission).unwrap_or_default());
        if self.creates(&permission) && request.operation() != "RunInstances" {
            let parent = |other: &Permission| match split(&other.resource) {
                (_, "*") => None,
                ("snapshot", _) => Some(key("ParentSnapshot", &other.resource)),
                ("volume", _) => Some(key("ParentVolume", &other.resource)),
                _ => None,
            };
            let parents = all.iter().filter_map(parent);
            let parents: Vec<_> = parents.filter(|key| listed.contains(&key.0.as_str())).collect();
            self.add_creation_keys(&mut permission, !parents.is_empty())?;
            return for_each_key(vec![permission], &parents);
        }
        if !listed.contains(&"ec2:Attribute") {
            return Ok(vec![permission]);
        }
        let attributes = changes::attributes(request, split(&permission.resource).1)?;
        // moto applies only one of the attributes in such a request.
        let is_single = request.operation().ends_with("Attribute");
        let mut variants = Vec::new();
        for own in &attributes {
            let mut variant = permission.clone();
            variant.context.extend([key("Attribute", &own.0)]);
            for (name, value) in attributes.iter().filter(|other| !is_single || *other == own) {
                match value {
                    Some(value) => {
                        variant.context.extend([key(&format!("Attribute/{name}"), value)]);
                    }
                    None => variant.set_unknown(&format!("ec2:Attribute/{name}")),
                }
            }
            variants.push(variant);
        }
        variants.extend(attributes.is_empty().then_some(permission));
        if listed.contains(&"ec2:Add/group") {
            variants = for_each_key(variants, &changes::grantees(request)?)?;
        }
        Ok(variants)
    }

    /// Adds the keys of a new resource that are not simply members of the request.
    fn add_creation_keys(
        &self,
        permission: &mut Permission,
        has_parent: bool,
    ) -> Result<(), Error> {
        let scope = self.scope;
        let text = |member: &str, default: &str| -> Result<String, Error> {
            let text = self.request.text(member)?.filter(|text| !text.is_empty());
            Ok(text.map_or(Ok(default), |text| names::check(text, "-"))?.to_owned())
        };
        let encrypts = text("Encrypted", "")?.eq_ignore_ascii_case("true");
        let keys = match self.request.operation() {
            "CopyImage" | "CopySnapshot" | "CreateImage" | "RegisterImage" => {
                let mut keys = vec![key("Owner", scope.account)];
                keys.extend(encrypts.then(|| key("Encrypted", "true")));
                keys
            }
            "CreateKeyPair" => match text("KeyType", "rsa")?.as_str() {
                kind @ ("ed25519" | "rsa") => vec![key("KeyPairType", kind)],
                _ => return Err(invalid("KeyType must be rsa or ed25519")),
            },
            "CreateSnapshot" | "CreateSnapshots" => {
                vec![key("Location", &text("Location", "regional")?)]
            }
            "CreateVolume" => {
                let mut keys = vec![key("VolumeType", &text("VolumeType", "gp2")?)];
                keys.extend(
                    (encrypts || !has_parent).then(|| key("Encrypted", &encrypts.to_string())),
                );
                keys
            }
            "CreateVpcPeeringConnection" => {
                let account = &text("PeerOwnerId", scope.account)?;
                let peer = Scope { account, region: &text("PeerRegion", scope.region)?, ..scope };
                vec![
                    key("AccepterVpc", &arn(peer, "vpc", &text("PeerVpcId", "")?)),
                    key("RequesterVpc", &arn(scope, "vpc", &text("VpcId", "")?)),
                ]
            }
            _ => Vec::new(),
        };
        let listed = listed_keys(permission).unwrap_or_default();
        permission.context.extend(keys.into_iter().filter(|key| listed.contains(&key.0.as_str())));
        Ok(())
    }

    /// Sets the key that repeats the resource's ID, and declares the remaining keys unknown.
    fn declare_keys(&self, permission: &mut Permission) {
        let (is_new, id) = (self.creates(permission), split(&permission.resource).1.to_owned());
        if !is_new {
            permission.set_unknown("aws:ResourceTag/*");
            permission.set_unknown("ec2:ResourceTag/*");
        }
        for &listed in listed_keys(permission).unwrap_or_default() {
            let name = listed.strip_prefix("ec2:").filter(|name| !name.contains('$'));
            let Some(name) = name.filter(|_| !permission.context.contains_key(listed)) else {
                continue;
            };
            let is_optional =
                has(CREATION_KEYS, name) || self.request.operation() == "RunInstances";
            // Only a snapshot in a Local Zone has a zone.
            let is_regional = name == "AvailabilityZone" && id.starts_with("snap-");
            if name.ends_with("ID") || has("AllocationId KeyPairName PlacementGroupName", name) {
                permission.context.extend([key(name, &id)]);
            } else if !(has(REQUEST_KEYS, name) || is_regional || (is_new && is_optional)) {
                permission.set_unknown(listed);
            }
        }
    }

    /// Gives each new resource its own tags, which also need `ec2:CreateTags`.
    fn add_creation_tags(&self, all: &mut Vec<Permission>) -> Result<(), Error> {
        let operation = self.request.operation();
        for (kind, tags) in changes::creation_tags(self.request)? {
            let mut tagged = Vec::new();
            for new in all.iter_mut().filter(|p| self.creates(p) && split(&p.resource).0 == kind) {
                new.context.extend(tags.clone());
                tagged.push(new.clone());
            }
            // moto often applies the tags whatever their resource type is.
            if tagged.is_empty() {
                let is_reservation =
                    (operation, kind) == ("CreateSubnetCidrReservation", "subnet-cidr-reservation");
                if !(is_reservation || self.request.is_long_tail()) {
                    return Err(invalid(format!(
                        "'{kind}' is not a valid taggable resource type for this operation."
                    )));
                }
                let mut other = Permission::new("", arn(self.scope, kind, "*"));
                other
                    .context
                    .extend(tags.clone().into_iter().chain([key("Region", self.scope.region)]));
                tagged.push(other);
            }
            for mut permission in tagged.into_iter().filter(|_| !tags.is_empty()) {
                "ec2:CreateTags".clone_into(&mut permission.action);
                permission.context.extend([key("CreateAction", operation)]);
                add_distinct(all, permission);
            }
            if all.len() > PERMISSIONS_MAX {
                return Err(too_many());
            }
        }
        self.add_spot_fleet_tags(all)
    }

    /// Requires `ec2:CreateTags` for the tags of a Spot Fleet and of its instances.
    fn add_spot_fleet_tags(&self, all: &mut Vec<Permission>) -> Result<(), Error> {
        let mut specifications = changes::spot_fleet_tags(self.request)?;
        specifications.retain(|(_, tags)| !tags.is_empty());
        if specifications.is_empty() {
            return Ok(());
        }
        if all.len() + specifications.len() > PERMISSIONS_MAX {
            return Err(too_many());
        }
        for permission in all.iter_mut().filter(|p| p.action.starts_with("ec2:")) {
            permission.set_unknown("aws:RequestTag/*");
            permission.set_unknown("aws:TagKeys");
        }
        for (kind, tags) in specifications {
            let mut permission = Permission::new("ec2:CreateTags", arn(self.scope, kind, "*"));
            permission.context.extend(tags);
            permission.context.extend([
                key("CreateAction", self.request.operation()),
                key("Region", self.scope.region),
            ]);
            add_distinct(all, permission);
        }
        Ok(())
    }
}

//! The permissions of `RunInstances`: one for each resource, with that resource's condition keys.
//!
//! The launch template, the default subnet and the names of security groups are resolved here.
//! The forwarded request contains the results, so the upstream launches what was authorized.
//! Throughout, `merged` is that request: the client's parameters over those of the template.

mod keys;
mod network;
mod parameters;

use std::cell::Cell;

use tidegate_gateway_protocol::{Error, Permission};

pub(super) use self::parameters::flatten;
use self::{
    keys::{INSTANCE_KEYS, VOLUME_KEYS, read_keys},
    parameters::{Tags, set, structure, text},
};
use super::{
    convert::Evaluator,
    ec2::{self, set_key},
    invalid,
    lookup::{Stop, Subject},
    names, quote,
    template::{Context, PERMISSIONS_MAX, add_distinct, too_many},
    value::Value,
};

const RUN_INSTANCES: &str = "ec2:RunInstances";
/// Bounds the work that one request causes in the upstream.
const INSTANCES_MAX: u32 = 1000;

/// The look-up of one type of resource by its ID.
struct DescribeById {
    operation: &'static str,
    id_parameter: &'static str,
    /// The member of the response that has the descriptions.
    list: &'static str,
    not_found_code: &'static str,
}

const NETWORK_INTERFACE: DescribeById = DescribeById {
    operation: "DescribeNetworkInterfaces",
    id_parameter: "NetworkInterfaceId.1",
    list: "NetworkInterface",
    not_found_code: "InvalidNetworkInterfaceID.NotFound",
};
const SNAPSHOT: DescribeById = DescribeById {
    operation: "DescribeSnapshots",
    id_parameter: "SnapshotId.1",
    list: "Snapshot",
    not_found_code: "InvalidSnapshot.NotFound",
};
const SUBNET: DescribeById = DescribeById {
    operation: "DescribeSubnets",
    id_parameter: "SubnetId.1",
    list: "Subnet",
    not_found_code: "InvalidSubnetID.NotFound",
};

/// A parameter that names an existing resource which needs no look-up.
struct ResourceParameter {
    path: &'static str,
    resource_type: &'static str,
}

const RESOURCE_PARAMETERS: &[ResourceParameter] = &[
    ResourceParameter { path: "ImageId", resource_type: "image" },
    ResourceParameter { path: "KernelId", resource_type: "image" },
    ResourceParameter { path: "RamdiskId", resource_type: "image" },
    ResourceParameter { path: "KeyName", resource_type: "key-pair" },
    ResourceParameter { path: "Placement.GroupName", resource_type: "placement-group" },
];

/// The reason why a resource is part of a launch. It determines `ec2:IsLaunchTemplateResource`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The client's own parameters select the resource.
    Request,
    /// The resource comes from the launch template, or from a default.
    Implied,
}

/// A launch whose permissions are being collected.
struct Launch<'e, 'a> {
    evaluator: &'e Evaluator<'a>,
    /// The parameters without those of the template.
    requested: Value,
    template_arn: Option<String>,
    tags: Tags,
    permissions: Vec<Permission>,
    /// The number of descriptions that were read, including repeated ones.
    reads: Cell<usize>,
}

/// Returns the permissions of a launch, and pins all its parameters.
pub(super) fn permissions(evaluator: &Evaluator<'_>) -> Result<Vec<Permission>, Stop> {
    let mut merged = parameters::normalize("", &evaluator.request.body)?;
    let min_count = text(&merged, "MinCount")?.unwrap_or("1");
    if !matches!(min_count.parse::<u32>(), Ok(1..=INSTANCES_MAX)) {
        return Err(invalid(format!("MinCount must be from 1 to {INSTANCES_MAX}")).into());
    }

    let mut launch = Launch {
        evaluator,
        requested: merged.clone(),
        template_arn: None,
        tags: Tags::new(),
        permissions: Vec::new(),
        reads: Cell::new(0),
    };
    launch.apply_template(&mut merged)?;
    parameters::add_tags(&mut launch.tags, &launch.requested)?;
    let tags = launch.tags.iter().map(|(kind, tags)| parameters::tag_specification(kind, tags));
    set(&mut merged, "TagSpecification", Value::List(tags.collect()));

    let zone_keys = launch.add_network(&mut merged)?;
    launch.add_volumes(&merged, &zone_keys)?;
    launch.add_instance(&merged, zone_keys)?;
    evaluator.pinned.replace(merged.map()?.clone());

    // EC2 reports a denial of the instance first.
    launch.permissions.sort_by_key(|permission| {
        (permission.action != RUN_INSTANCES, !permission.resource.ends_with(":instance/*"))
    });
    Ok(launch.permissions)
}

impl Launch<'_, '_> {
    fn arn(&self, kind: &str, id: &str) -> String {
        ec2::arn(self.evaluator.scope, kind, id)
    }

    /// Returns whether the request itself has a member, as opposed to its template.
    fn is_requested(&self, member: &str) -> bool {
        !matches!(self.requested.member(member), Ok(None))
    }

    /// Returns the origin of the resources in a top-level member.
    fn origin_of(&self, member: &str) -> Origin {
        if self.is_requested(member) { Origin::Request } else { Origin::Implied }
    }

    /// Adds the permissions for a resource. The ID of a new resource is `*`.
    fn add(
        &mut self,
        kind: &str,
        id: &str,
        origin: Origin,
        mut keys: Context,
    ) -> Result<(), Error> {
        if let Some(template) = &self.template_arn {
            set_key(&mut keys, "LaunchTemplate", template);
        }
        let is_from_template = self.template_arn.is_some() && origin == Origin::Implied;
        set_key(&mut keys, "IsLaunchTemplateResource", &is_from_template.to_string());

        let resource = self.arn(kind, id);
        if id == "*"
            && let Some(tags) = self.tags.get(kind)
        {
            keys.extend(ec2::tag_keys(&parameters::tag_specification(kind, tags))?);
            let mut tagging = Permission::new("ec2:CreateTags", &resource);
            tagging.context.clone_from(&keys);
            set_key(&mut tagging.context, "CreateAction", "RunInstances");
            add_distinct(&mut self.permissions, tagging);
        }

        let permission = Permission { action: RUN_INSTANCES.to_owned(), resource, context: keys };
        add_distinct(&mut self.permissions, permission);
        if self.permissions.len() >= PERMISSIONS_MAX { Err(too_many()) } else { Ok(()) }
    }

    /// Returns the items in the member `list` of a look-up's response.
    fn describe(
        &self,
        operation: &'static str,
        query: &[(&'static str, &str)],
        list: &str,
    ) -> Result<Vec<Value>, Stop> {
        if self.reads.get() >= PERMISSIONS_MAX {
            return Err(too_many().into());
        }
        self.reads.update(|reads| reads + 1);

        let query = query.iter().map(|&(name, value)| (name, value.to_owned())).collect();
        let subject = Subject::Ec2(operation, query);
        // The caller reports a missing resource, with the error code for its type.
        if self.evaluator.found.contains(&(subject.clone(), Err(subject.not_found()))) {
            return Ok(Vec::new());
        }
        let Some(response) = self.evaluator.look_up_all(subject)? else { return Ok(Vec::new()) };
        Ok(parameters::from_response(response)?.items(list)?.to_vec())
    }

    /// Returns a description. Without one, it returns an empty structure, and the launch fails
    /// after it is authorized.
    fn require(&self, description: Option<Value>, code: &'static str, name: &str) -> Value {
        description.unwrap_or_else(|| {
            let error = Error::service(400, code, format!("{} does not exist", quote(name)));
            self.evaluator.fail(error, structure([]))
        })
    }

    fn describe_by_id(&self, lookup: &DescribeById, id: &str) -> Result<Value, Stop> {
        let query = [(lookup.id_parameter, names::check(id, "-")?)];
        let mut descriptions = self.describe(lookup.operation, &query, lookup.list)?;
        Ok(self.require(descriptions.pop(), lookup.not_found_code, id))
    }

    /// Merges the launch template, if there is one, and pins its ID and version.
    fn apply_template(&mut self, merged: &mut Value) -> Result<(), Stop> {
        let Some(reference) = merged.member("LaunchTemplate")?.cloned() else { return Ok(()) };
        let id = text(&reference, "LaunchTemplateId")?;
        let name = text(&reference, "LaunchTemplateName")?;
        let (parameter, identifier) = match (id, name) {
            (Some(id), _) => ("LaunchTemplateId", names::check(id, "-")?),
            (None, Some(name)) => ("LaunchTemplateName", name),
            (None, None) => return Err(invalid("A launch template needs an ID or a name").into()),
        };
        let version = text(&reference, "Version")?.unwrap_or("$Default");

        let query = [(parameter, identifier), ("LaunchTemplateVersion.1", version)];
        let mut versions =
            self.describe("DescribeLaunchTemplateVersions", &query, "LaunchTemplateVersion")?;
        let code = match id {
            Some(_) => "InvalidLaunchTemplateId.NotFound",
            None => "InvalidLaunchTemplateName.NotFoundException",
        };
        let template =
            self.require(versions.pop(), code, &format!("{identifier}, version {version}"));

        let id = text(&template, "LaunchTemplateId")?.or(id).unwrap_or("*");
        let version = text(&template, "VersionNumber")?.unwrap_or(version);
        set(merged, "LaunchTemplate", structure([("LaunchTemplateId", id), ("Version", version)]));
        if let Some(data) = template.member("LaunchTemplateData")? {
            parameters::inherit(merged, &parameters::normalize("", data)?);
            parameters::add_tags(&mut self.tags, data)?;
            // moto stores the template's own tags among its data.
            self.tags.remove("launch-template");
        }

        self.template_arn = Some(self.arn("launch-template", id));
        Ok(self.add("launch-template", id, Origin::Implied, Context::new())?)
    }

    /// Adds the volumes and their snapshots. There is a root volume even if none is mapped.
    fn add_volumes(&mut self, merged: &Value, zone_keys: &Context) -> Result<(), Stop> {
        let mut volumes = Vec::new();
        let mut has_root = false;
        for mapping in merged.items("BlockDeviceMapping")? {
            // moto stops reading a list at an element without a known member.
            let device = mapping.required("DeviceName")?.text()?;
            if let Some(volume) = mapping.member("Ebs")? {
                has_root |= matches!(device, "/dev/sda1" | "/dev/xvda");
                volumes.push(volume.clone());
            }
        }

        for volume in volumes {
            self.add_volume(volume, self.origin_of("BlockDeviceMapping"), zone_keys.clone())?;
        }
        if !has_root {
            self.add_volume(structure([]), Origin::Implied, zone_keys.clone())?;
        }
        Ok(())
    }

    fn add_volume(
        &mut self,
        mut volume: Value,
        origin: Origin,
        mut keys: Context,
    ) -> Result<(), Stop> {
        if let Some(id) = text(&volume, "SnapshotId")? {
            let snapshot = self.describe_by_id(&SNAPSHOT, id)?;
            self.add("snapshot", id, origin, Context::new())?;
            set_key(&mut keys, "ParentSnapshot", &self.arn("snapshot", id));
            // The snapshot supplies the defaults for the size and the encryption.
            parameters::inherit(&mut volume, &snapshot);
        }
        keys.extend(read_keys(&volume, VOLUME_KEYS)?);
        Ok(self.add("volume", "*", origin, keys)?)
    }

    /// Adds the instance, and the remaining resources that it uses.
    fn add_instance(&mut self, merged: &Value, mut keys: Context) -> Result<(), Error> {
        if merged.member("ImageId")?.is_none() {
            let message = "The request must contain the parameter ImageId";
            self.evaluator.fail(Error::service(400, "MissingParameter", message), ());
        }

        for &ResourceParameter { path, resource_type } in RESOURCE_PARAMETERS {
            let Some(id) = text(merged, path)? else { continue };
            names::check(id, if resource_type == "image" { "-" } else { ec2::NAME_PUNCTUATION })?;
            if resource_type == "placement-group" {
                set_key(&mut keys, "PlacementGroup", &self.arn(resource_type, id));
            }
            let origin = match text(&self.requested, path)? {
                Some(_) => Origin::Request,
                None => Origin::Implied,
            };
            self.add(resource_type, id, origin, Context::new())?;
        }
        self.add_spot_request(merged)?;

        if let Some(profile) = merged.member("IamInstanceProfile")? {
            let arn = self.evaluator.instance_profile(profile)?;
            set_key(&mut keys, "InstanceProfile", &arn);
            let mut pass_role = Permission::new("iam:PassRole", arn);
            let service = "ec2.amazonaws.com".to_owned();
            pass_role.context.insert("iam:PassedToService".to_owned(), vec![service]);
            self.permissions.push(pass_role);
        }

        keys.extend(read_keys(merged, INSTANCE_KEYS)?);
        set_key(&mut keys, "RootDeviceType", "ebs");
        self.add("instance", "*", Origin::Implied, keys)
    }

    fn add_spot_request(&mut self, merged: &Value) -> Result<(), Error> {
        let Some(market) = text(merged, "InstanceMarketOptions.MarketType")? else { return Ok(()) };
        // moto launches a Spot Instance for any market type.
        if market != "spot" {
            return Err(invalid(format!("The market type {} is not supported", quote(market))));
        }
        // EC2 evaluates the Spot Instance request only if it is tagged.
        if self.tags.contains_key("spot-instances-request") {
            let origin = self.origin_of("InstanceMarketOptions");
            self.add("spot-instances-request", "*", origin, Context::new())?;
        }
        Ok(())
    }
}

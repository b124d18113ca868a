//! The permissions of `RunInstances`: one for each resource, with that resource's condition keys.
//!
//! The launch template, the default subnet and the names of security groups are resolved here.
//! The forwarded request contains the results, so the upstream launches what was authorized.

mod parameters;

use std::cell::Cell;

use tidegate_gateway_protocol::{Error, Permission};

pub(super) use self::parameters::flatten;
use self::parameters::{Tags, set, structure, text};
use super::{
    convert::Evaluator,
    ec2::{self, key},
    invalid,
    lookup::{Stop, Subject},
    names, quote,
    template::{Context, PERMISSIONS_MAX, add_distinct, too_many},
    value::{Value, require_distinct},
};

const RUN: &str = "ec2:RunInstances";
/// Bounds the work that one request causes in the upstream.
const INSTANCES_MAX: u32 = 1000;

/// A condition key, the path of its value, and its default. An empty default leaves it absent.
type Key = (&'static str, &'static str, &'static str);

const INSTANCE_KEYS: [Key; 11] = [
    ("CpuOptionsAmdSevSnp", "CpuOptions.AmdSevSnp", ""),
    ("EbsOptimized", "EbsOptimized", "false"),
    ("InstanceAutoRecovery", "MaintenanceOptions.AutoRecovery", "default"),
    ("InstanceBandwidthWeighting", "NetworkPerformanceOptions.BandwidthWeighting", "default"),
    ("InstanceMarketType", "InstanceMarketOptions.MarketType", "on-demand"),
    ("InstanceMetadataTags", "MetadataOptions.InstanceMetadataTags", "disabled"),
    ("InstanceType", "InstanceType", "m1.small"),
    ("MetadataHttpEndpoint", "MetadataOptions.HttpEndpoint", "enabled"),
    ("MetadataHttpPutResponseHopLimit", "MetadataOptions.HttpPutResponseHopLimit", "1"),
    ("MetadataHttpTokens", "MetadataOptions.HttpTokens", "optional"),
    ("Tenancy", "Placement.Tenancy", "default"),
];
const VOLUME_KEYS: [Key; 6] = [
    ("Encrypted", "Encrypted", "false"),
    ("VolumeInitializationRate", "VolumeInitializationRate", ""),
    ("VolumeIops", "Iops", ""),
    ("VolumeSize", "VolumeSize", "8"),
    ("VolumeThroughput", "Throughput", ""),
    ("VolumeType", "VolumeType", "gp2"),
];
const ZONE_KEYS: [Key; 2] = [
    ("AvailabilityZone", "AvailabilityZone", ""),
    ("AvailabilityZoneId", "AvailabilityZoneId", ""),
];

/// The operation that describes a resource, its parameter, and the error for an unknown ID.
type Getter = (&'static str, &'static str, &'static str);

const INTERFACE: Getter =
    ("DescribeNetworkInterfaces", "NetworkInterfaceId.1", "InvalidNetworkInterfaceID.NotFound");
const SNAPSHOT: Getter = ("DescribeSnapshots", "SnapshotId.1", "InvalidSnapshot.NotFound");
const SUBNET: Getter = ("DescribeSubnets", "SubnetId.1", "InvalidSubnetID.NotFound");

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

fn read_keys(value: &Value, keys: &[Key]) -> Result<Context, Error> {
    let mut context = Context::new();
    for &(name, path, default) in keys {
        let value = text(value, path)?.unwrap_or(default);
        if !value.is_empty() {
            context.extend([key(name, names::check(value, "-_.")?)]);
        }
    }
    Ok(context)
}

/// Returns the permissions of a launch, and pins all its parameters.
pub(super) fn permissions(evaluator: &Evaluator<'_>) -> Result<Vec<Permission>, Stop> {
    let mut merged = parameters::normalize("", &evaluator.request.body)?;
    if !matches!(text(&merged, "MinCount")?.unwrap_or("1").parse::<u32>(), Ok(1..=INSTANCES_MAX)) {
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
    let zone = launch.add_network(&mut merged)?;
    launch.add_volumes(&merged, &zone)?;
    launch.add_instance(&merged, zone)?;
    evaluator.pinned.replace(merged.map()?.clone());
    // EC2 reports a denial of the instance first.
    launch.permissions.sort_by_key(|p| (p.action != RUN, !p.resource.ends_with(":instance/*")));
    Ok(launch.permissions)
}

impl Launch<'_, '_> {
    fn arn(&self, kind: &str, id: &str) -> String {
        ec2::arn(self.evaluator.scope, kind, id)
    }

    /// Returns whether the request itself has a member, as opposed to its template.
    fn overrides(&self, member: &str) -> bool {
        !matches!(self.requested.member(member), Ok(None))
    }

    /// Adds the permissions for a resource. The ID of a new resource is `*`.
    fn add(
        &mut self,
        kind: &str,
        id: &str,
        is_override: bool,
        mut keys: Context,
    ) -> Result<(), Error> {
        let is_inherited = self.template_arn.is_some() && !is_override;
        keys.extend(self.template_arn.iter().map(|arn| key("LaunchTemplate", arn)));
        keys.extend([key("IsLaunchTemplateResource", &is_inherited.to_string())]);
        let resource = self.arn(kind, id);
        if let Some(tags) = self.tags.get(kind).filter(|_| id == "*") {
            keys.extend(ec2::tags(&parameters::tag_specification(kind, tags))?);
            let mut tagging = Permission::new("ec2:CreateTags", &resource);
            tagging.context.extend(keys.clone());
            tagging.context.extend([key("CreateAction", "RunInstances")]);
            add_distinct(&mut self.permissions, tagging);
        }
        let permission = Permission { action: RUN.to_owned(), resource, context: keys };
        add_distinct(&mut self.permissions, permission);
        if self.permissions.len() >= PERMISSIONS_MAX { Err(too_many()) } else { Ok(()) }
    }

    /// Returns the items in the member `list` of a look-up's response.
    fn describe(
        &self,
        action: &'static str,
        query: &[(&'static str, &str)],
        list: &str,
    ) -> Result<Vec<Value>, Stop> {
        if self.reads.replace(self.reads.get() + 1) >= PERMISSIONS_MAX {
            return Err(too_many().into());
        }
        let subject = Subject::Ec2(action, query.iter().map(|&(k, v)| (k, v.to_owned())).collect());
        if self.evaluator.found.contains(&(subject.clone(), Err(subject.not_found()))) {
            return Ok(Vec::new());
        }
        let Some(found) = self.evaluator.look_up_all(subject)? else { return Ok(Vec::new()) };
        Ok(parameters::from_response(found)?.items(list)?.to_vec())
    }

    /// Returns a description. Without one, the launch fails after it is authorized.
    fn require(&self, found: Option<Value>, code: &'static str, name: &str) -> Value {
        found.unwrap_or_else(|| {
            let error = Error::service(400, code, format!("{} does not exist", quote(name)));
            self.evaluator.fail(error, structure([]))
        })
    }

    fn get(&self, (action, member, code): Getter, id: &str) -> Result<Value, Stop> {
        let list = member.trim_end_matches("Id.1");
        let mut found = self.describe(action, &[(member, names::check(id, "-")?)], list)?;
        Ok(self.require(found.pop(), code, id))
    }

    fn apply_template(&mut self, merged: &mut Value) -> Result<(), Stop> {
        let Some(reference) = merged.member("LaunchTemplate")?.cloned() else { return Ok(()) };
        let id = text(&reference, "LaunchTemplateId")?;
        let selector = match (id, text(&reference, "LaunchTemplateName")?) {
            (Some(id), _) => ("LaunchTemplateId", names::check(id, "-")?),
            (None, Some(name)) => ("LaunchTemplateName", name),
            _ => return Err(invalid("A launch template needs an ID or a name").into()),
        };
        let version = text(&reference, "Version")?.unwrap_or("$Default");
        let query = [selector, ("LaunchTemplateVersion.1", version)];
        let mut found =
            self.describe("DescribeLaunchTemplateVersions", &query, "LaunchTemplateVersion")?;
        let code = match id {
            Some(_) => "InvalidLaunchTemplateId.NotFound",
            None => "InvalidLaunchTemplateName.NotFoundException",
        };
        let found = self.require(found.pop(), code, &format!("{}, version {version}", selector.1));
        let id = text(&found, "LaunchTemplateId")?.or(id).unwrap_or("*");
        let version = text(&found, "VersionNumber")?.unwrap_or(version);
        set(merged, "LaunchTemplate", structure([("LaunchTemplateId", id), ("Version", version)]));
        if let Some(data) = found.member("LaunchTemplateData")? {
            parameters::inherit(merged, &parameters::normalize("", data)?);
            parameters::add_tags(&mut self.tags, data)?;
            // moto stores the template's own tags among its data.
            self.tags.remove("launch-template");
        }
        self.template_arn = Some(self.arn("launch-template", id));
        Ok(self.add("launch-template", id, false, Context::new())?)
    }

    /// Adds the interfaces with their subnets and groups. Returns the keys of the instance's zone.
    fn add_network(&mut self, merged: &mut Value) -> Result<Context, Stop> {
        let mut interfaces = merged.items("NetworkInterface")?.to_vec();
        let (is_implicit, is_override) =
            (interfaces.is_empty(), self.overrides("NetworkInterface"));
        if is_override && self.overrides("SubnetId") {
            let message = "Network interfaces and an instance-level subnet ID may not be \
                 specified on the same request";
            self.evaluator.fail(Error::service(400, "InvalidParameterCombination", message), ());
        }
        if is_implicit {
            interfaces.push(structure([]));
        }
        for interface in &mut interfaces {
            parameters::inherit(interface, &structure([("DeviceIndex", "0")]));
        }
        // moto puts every interface with the index 0 in the first subnet of the list.
        require_distinct(interfaces.iter().filter_map(|i| text(i, "DeviceIndex").ok()?))?;
        interfaces
            .sort_by_key(|interface| !matches!(text(interface, "DeviceIndex"), Ok(Some("0"))));
        let mut primary = None;
        for interface in &mut interfaces {
            let subnet = self.add_interface(merged, interface, primary.as_ref())?;
            primary.get_or_insert(subnet);
        }
        let subnet = primary.unwrap_or_else(|| structure([]));
        for member in ["SecurityGroupId", "SecurityGroup"] {
            let mut ids = Vec::new();
            for group in merged.items(member)? {
                ids.push(self.add_group(group.text()?, &subnet, self.overrides(member))?);
            }
            // moto accepts IDs as names, and would use the template's names if there were none.
            set(merged, member, Value::List(ids));
        }
        let id = subnet.member("SubnetId")?.filter(|_| is_implicit);
        set(merged, "SubnetId", id.cloned().unwrap_or(Value::Null));
        if !is_implicit {
            set(merged, "NetworkInterface", Value::List(interfaces));
        }
        Ok(read_keys(&subnet, &ZONE_KEYS)?)
    }

    /// Adds an interface and returns its subnet. `primary` is the subnet of the first interface.
    fn add_interface(
        &mut self,
        merged: &Value,
        interface: &mut Value,
        primary: Option<&Value>,
    ) -> Result<Value, Stop> {
        let is_override = self.overrides("NetworkInterface");
        let id = text(interface, "NetworkInterfaceId")?;
        let existing = id.map(|id| self.get(INTERFACE, id)).transpose()?;
        if let Some(found) = &existing {
            let instance = text(found, "Attachment.InstanceId")?;
            self.evaluator.require_detached(instance, "InvalidNetworkInterface.InUse")?;
        }
        let sources = [existing.as_ref(), Some(merged), Some(&*interface), primary];
        let named = sources.into_iter().flatten().find_map(|v| text(v, "SubnetId").transpose());
        let named = named.transpose()?;
        let subnet = match named {
            Some(id) => self.get(SUBNET, id)?,
            None => self.default_subnet(merged)?,
        };
        let subnet_id = text(&subnet, "SubnetId")?.or(named).unwrap_or("*").to_owned();
        let mut keys = read_keys(&subnet, &ZONE_KEYS)?;
        keys.extend(text(&subnet, "VpcId")?.map(|vpc| key("Vpc", &self.arn("vpc", vpc))));
        let selects_subnet =
            self.overrides("SubnetId") || (named.is_none() && self.overrides("Placement"));
        self.add("subnet", &subnet_id, is_override || selects_subnet, keys.clone())?;

        keys.extend([key("Subnet", &self.arn("subnet", &subnet_id))]);
        let default = text(&subnet, "MapPublicIpOnLaunch")?;
        let default = default.filter(|_| id.is_none() && primary.is_none());
        let is_public = text(interface, "AssociatePublicIpAddress")?.or(default);
        keys.extend([key("AssociatePublicIpAddress", is_public.unwrap_or("false"))]);
        self.add("network-interface", id.unwrap_or("*"), is_override, keys)?;

        let mut groups = Vec::new();
        for group in interface.items("SecurityGroupId")? {
            groups.push(self.add_group(group.text()?, &subnet, is_override)?);
        }
        let shared = merged.member("SecurityGroupId")?.or(merged.member("SecurityGroup")?);
        if id.is_none() && groups.is_empty() && shared.is_none() {
            groups.push(self.add_group("default", &subnet, is_override)?);
        }
        set(interface, "SecurityGroupId", Value::List(groups));
        set(interface, "SubnetId", Value::String(subnet_id));
        Ok(subnet)
    }

    fn default_subnet(&self, merged: &Value) -> Result<Value, Stop> {
        let first = format!("{}a", self.evaluator.scope.region);
        let zone = text(merged, "Placement.AvailabilityZone")?;
        let zone = zone.or(text(merged, "Placement.AvailabilityZoneId")?).unwrap_or(&first);
        let query = [("Filter.1.Name", "default-for-az"), ("Filter.1.Value.1", "true")];
        let subnets = self.describe("DescribeSubnets", &query, "Subnet")?;
        let found = subnets.into_iter().find(|s| ZONE_KEYS.iter().any(|key| has(s, key.1, zone)));
        Ok(self.require(found, "InvalidInput", &format!("default subnet in {zone}")))
    }

    /// Adds a security group by its ID, or by its name in the subnet's VPC. Returns its ID.
    fn add_group(&mut self, name: &str, subnet: &Value, is_override: bool) -> Result<Value, Stop> {
        let id = name.starts_with("sg-").then(|| names::check(name, "-")).transpose()?;
        let filter = if id.is_some() { "group-id" } else { "group-name" };
        // moto compiles a filter as a regular expression, which can block it for all clients.
        let pattern = names::check(name, "-_./ ").unwrap_or("*");
        let mut query = vec![("Filter.1.Name", filter), ("Filter.1.Value.1", pattern)];
        if let (None, Some(vpc)) = (id, text(subnet, "VpcId")?) {
            query.extend([("Filter.2.Name", "vpc-id"), ("Filter.2.Value.1", vpc)]);
        }
        let groups = self.describe("DescribeSecurityGroups", &query, "SecurityGroupInfo")?;
        let group = groups.into_iter().find(|group| id.is_some() || has(group, "GroupName", name));
        let group = self.require(group, "InvalidGroup.NotFound", name);
        let id = text(&group, "GroupId")?.or(id).unwrap_or("*");
        self.add("security-group", id, is_override, Context::new())?;
        Ok(Value::String(id.to_owned()))
    }

    fn add_volumes(&mut self, merged: &Value, zone: &Context) -> Result<(), Stop> {
        let (mut volumes, mut has_root) = (Vec::new(), false);
        for mapping in merged.items("BlockDeviceMapping")? {
            // moto stops reading a list at an element without a known member.
            let device = mapping.required("DeviceName")?.text()?;
            if let Some(volume) = mapping.member("Ebs")? {
                has_root |= matches!(device, "/dev/sda1" | "/dev/xvda");
                volumes.push((volume.clone(), self.overrides("BlockDeviceMapping")));
            }
        }
        if !has_root {
            volumes.push((structure([]), false));
        }
        for (mut volume, is_override) in volumes {
            let mut keys = zone.clone();
            if let Some(id) = text(&volume, "SnapshotId")? {
                let snapshot = self.get(SNAPSHOT, id)?;
                self.add("snapshot", id, is_override, Context::new())?;
                keys.extend([key("ParentSnapshot", &self.arn("snapshot", id))]);
                // The snapshot supplies the defaults for the size and the encryption.
                parameters::inherit(&mut volume, &snapshot);
            }
            keys.extend(read_keys(&volume, &VOLUME_KEYS)?);
            self.add("volume", "*", is_override, keys)?;
        }
        Ok(())
    }

    fn add_instance(&mut self, merged: &Value, mut keys: Context) -> Result<(), Error> {
        if merged.member("ImageId")?.is_none() {
            let message = "The request must contain the parameter ImageId";
            self.evaluator.fail(Error::service(400, "MissingParameter", message), ());
        }
        for (kind, path) in [
            ("image", "ImageId"),
            ("image", "KernelId"),
            ("image", "RamdiskId"),
            ("key-pair", "KeyName"),
            ("placement-group", "Placement.GroupName"),
        ] {
            let Some(id) = text(merged, path)? else { continue };
            names::check(id, if kind == "image" { "-" } else { "-_./+=@,:#$() " })?;
            if kind == "placement-group" {
                keys.extend([key("PlacementGroup", &self.arn(kind, id))]);
            }
            self.add(kind, id, text(&self.requested, path)?.is_some(), Context::new())?;
        }
        if let Some(market) = text(merged, "InstanceMarketOptions.MarketType")? {
            // moto launches a Spot Instance for any market type.
            if market != "spot" {
                return Err(invalid(format!("The market type {} is not supported", quote(market))));
            }
            // EC2 evaluates the Spot Instance request only if it is tagged.
            if self.tags.contains_key("spot-instances-request") {
                let is_override = self.overrides("InstanceMarketOptions");
                self.add("spot-instances-request", "*", is_override, Context::new())?;
            }
        }
        if let Some(profile) = merged.member("IamInstanceProfile")? {
            let arn = self.evaluator.instance_profile(profile)?;
            keys.extend([key("InstanceProfile", &arn)]);
            let service = vec!["ec2.amazonaws.com".to_owned()];
            let context = [("iam:PassedToService".to_owned(), service)].into();
            self.permissions.push(Permission { context, ..Permission::new("iam:PassRole", &arn) });
        }
        keys.extend(read_keys(merged, &INSTANCE_KEYS)?);
        keys.extend([key("RootDeviceType", "ebs")]);
        self.add("instance", "*", false, keys)
    }
}

fn has(value: &Value, member: &str, expected: &str) -> bool {
    text(value, member).is_ok_and(|text| text == Some(expected))
}

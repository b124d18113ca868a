//! The permissions for the network interfaces, subnets and security groups of a launch.

use tidegate_gateway_protocol::Error;

use super::{
    Launch, NETWORK_INTERFACE, Origin, SUBNET,
    keys::{ZONE_KEYS, read_keys},
    parameters::{inherit, set, structure, text},
};
use crate::services::{
    ec2::set_key,
    lookup::Stop,
    names,
    template::Context,
    value::{Value, require_distinct},
};

impl Launch<'_, '_> {
    /// Adds the interfaces with their subnets and groups. Returns the keys of the instance's zone.
    pub(super) fn add_network(&mut self, merged: &mut Value) -> Result<Context, Stop> {
        let mut interfaces = merged.items("NetworkInterface")?.to_vec();
        if self.is_requested("NetworkInterface") && self.is_requested("SubnetId") {
            let message = "Network interfaces and an instance-level subnet ID may not be \
                 specified on the same request";
            self.evaluator.fail(Error::service(400, "InvalidParameterCombination", message), ());
        }
        // EC2 creates an interface if the launch specifies none.
        let is_implicit = interfaces.is_empty();
        if is_implicit {
            interfaces.push(structure([]));
        }
        put_primary_first(&mut interfaces)?;

        let mut primary_subnet = None;
        for interface in &mut interfaces {
            let subnet = self.add_interface(merged, interface, primary_subnet.as_ref())?;
            primary_subnet.get_or_insert(subnet);
        }
        let subnet = primary_subnet.unwrap_or_else(|| structure([]));

        for member in ["SecurityGroupId", "SecurityGroup"] {
            let ids = self.add_groups(merged.items(member)?, &subnet, self.origin_of(member))?;
            // moto accepts IDs as names, and would use the template's names if there were none.
            set(merged, member, Value::List(ids));
        }

        let subnet_id = subnet.member("SubnetId")?;
        if is_implicit {
            set(merged, "SubnetId", subnet_id.cloned().unwrap_or(Value::Null));
        } else {
            set(merged, "SubnetId", Value::Null);
            set(merged, "NetworkInterface", Value::List(interfaces));
        }
        Ok(read_keys(&subnet, ZONE_KEYS)?)
    }

    /// Adds an interface, pins its subnet and groups, and returns the description of its subnet.
    /// `primary_subnet` is `None` for the primary interface itself.
    fn add_interface(
        &mut self,
        merged: &Value,
        interface: &mut Value,
        primary_subnet: Option<&Value>,
    ) -> Result<Value, Stop> {
        let origin = self.origin_of("NetworkInterface");
        let id = text(interface, "NetworkInterfaceId")?;
        let is_new = id.is_none();
        let existing = id.map(|id| self.describe_detached_interface(id)).transpose()?;

        let named_subnet =
            first_subnet_id(&[existing.as_ref(), Some(merged), Some(interface), primary_subnet])?;
        let subnet = match named_subnet {
            Some(id) => self.describe_by_id(&SUBNET, id)?,
            None => self.default_subnet(merged)?,
        };
        let subnet_id = text(&subnet, "SubnetId")?.or(named_subnet).unwrap_or("*").to_owned();
        let mut keys = read_keys(&subnet, ZONE_KEYS)?;
        if let Some(vpc) = text(&subnet, "VpcId")? {
            set_key(&mut keys, "Vpc", &self.arn("vpc", vpc));
        }
        // A placement selects the default subnet of its zone.
        let selects_subnet = self.is_requested("SubnetId")
            || (named_subnet.is_none() && self.is_requested("Placement"));
        let subnet_origin = if selects_subnet { Origin::Request } else { origin };
        self.add("subnet", &subnet_id, subnet_origin, keys.clone())?;

        // The subnet's setting applies only to a new primary interface.
        let subnet_setting = text(&subnet, "MapPublicIpOnLaunch")?;
        let default = if is_new && primary_subnet.is_none() { subnet_setting } else { None };
        let is_public = text(interface, "AssociatePublicIpAddress")?.or(default).unwrap_or("false");
        set_key(&mut keys, "AssociatePublicIpAddress", is_public);
        set_key(&mut keys, "Subnet", &self.arn("subnet", &subnet_id));
        self.add("network-interface", id.unwrap_or("*"), origin, keys)?;

        let mut groups = self.add_groups(interface.items("SecurityGroupId")?, &subnet, origin)?;
        let instance_groups = merged.member("SecurityGroupId")?.or(merged.member("SecurityGroup")?);
        if is_new && groups.is_empty() && instance_groups.is_none() {
            groups.push(self.add_group("default", &subnet, origin)?);
        }

        set(interface, "SecurityGroupId", Value::List(groups));
        set(interface, "SubnetId", Value::String(subnet_id));
        Ok(subnet)
    }

    /// Describes an existing interface. The launch fails if another instance uses it.
    fn describe_detached_interface(&self, id: &str) -> Result<Value, Stop> {
        let interface = self.describe_by_id(&NETWORK_INTERFACE, id)?;
        let instance = text(&interface, "Attachment.InstanceId")?;
        self.evaluator.require_detached(instance, "InvalidNetworkInterface.InUse")?;
        Ok(interface)
    }

    /// Describes the default subnet in the zone of the placement, or in the region's first zone.
    fn default_subnet(&self, merged: &Value) -> Result<Value, Stop> {
        let zone_name = text(merged, "Placement.AvailabilityZone")?;
        let zone_id = text(merged, "Placement.AvailabilityZoneId")?;
        let first_zone = format!("{}a", self.evaluator.scope.region);
        let zone = zone_name.or(zone_id).unwrap_or(&first_zone);

        let query = [("Filter.1.Name", "default-for-az"), ("Filter.1.Value.1", "true")];
        let subnets = self.describe("DescribeSubnets", &query, "Subnet")?;
        let is_in_zone =
            |subnet: &Value| ZONE_KEYS.iter().any(|key| has_text(subnet, key.path, zone));
        let subnet = subnets.into_iter().find(is_in_zone);
        Ok(self.require(subnet, "InvalidInput", &format!("default subnet in {zone}")))
    }

    /// Adds each security group in a list, and returns their IDs.
    fn add_groups(
        &mut self,
        groups: &[Value],
        subnet: &Value,
        origin: Origin,
    ) -> Result<Vec<Value>, Stop> {
        groups.iter().map(|group| self.add_group(group.text()?, subnet, origin)).collect()
    }

    /// Adds a security group by its ID, or by its name in the subnet's VPC. Returns its ID.
    fn add_group(&mut self, name: &str, subnet: &Value, origin: Origin) -> Result<Value, Stop> {
        let id = if name.starts_with("sg-") { Some(names::check(name, "-")?) } else { None };
        let vpc = text(subnet, "VpcId")?;

        let filter = if id.is_some() { "group-id" } else { "group-name" };
        // moto compiles a filter as a regular expression, which can block it for all clients.
        let pattern = names::check(name, "-_./ ").unwrap_or("*");
        let mut query = vec![("Filter.1.Name", filter), ("Filter.1.Value.1", pattern)];
        if id.is_none()
            && let Some(vpc) = vpc
        {
            query.extend([("Filter.2.Name", "vpc-id"), ("Filter.2.Value.1", vpc)]);
        }
        let groups = self.describe("DescribeSecurityGroups", &query, "SecurityGroupInfo")?;
        let group =
            groups.into_iter().find(|group| id.is_some() || has_text(group, "GroupName", name));
        let group = self.require(group, "InvalidGroup.NotFound", name);

        let id = text(&group, "GroupId")?.or(id).unwrap_or("*");
        self.add("security-group", id, origin, Context::new())?;
        Ok(Value::String(id.to_owned()))
    }
}

/// Gives each interface a distinct device index, and moves the one with the index 0 to the front.
fn put_primary_first(interfaces: &mut [Value]) -> Result<(), Error> {
    for interface in interfaces.iter_mut() {
        inherit(interface, &structure([("DeviceIndex", "0")]));
    }
    // moto puts every interface with the index 0 in the first subnet of the list.
    let indexes = interfaces.iter().filter_map(|interface| text(interface, "DeviceIndex").ok()?);
    require_distinct(indexes)?;
    interfaces.sort_by_key(|interface| !has_text(interface, "DeviceIndex", "0"));
    Ok(())
}

/// Returns the `SubnetId` of the first structure that has one.
fn first_subnet_id<'v>(structures: &[Option<&'v Value>]) -> Result<Option<&'v str>, Error> {
    for structure in structures.iter().flatten() {
        if let Some(id) = text(structure, "SubnetId")? {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

fn has_text(structure: &Value, path: &str, expected: &str) -> bool {
    text(structure, path).is_ok_and(|text| text == Some(expected))
}

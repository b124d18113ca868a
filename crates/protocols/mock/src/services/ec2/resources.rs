//! Converts EC2's IDs and names to ARNs, and checks the resources that moto changes implicitly.

use tidegate_gateway_protocol::{Error, Permission, Scope};

use super::{
    listed_keys,
    listing::{fields, first_value},
};
use crate::services::{
    convert::Evaluator,
    lookup::{Stop, Subject},
    names, quote,
    template::{PERMISSIONS_MAX, too_many},
    unmapped,
    value::Value,
};

/// The punctuation that the name of a key pair or placement group may contain.
pub(in crate::services) const NAME_PUNCTUATION: &str = "-_./+=@,:#$() ";

/// Returns the resource type in the ARN for an ID such as `vol-1234`.
pub(super) fn type_of_id(id: &str) -> Option<&'static str> {
    let (prefix, _) = names::check(id, "-").ok()?.rsplit_once('-')?;
    Some(match prefix {
        "acl" => "network-acl",
        "ami" => "image",
        "cagw" => "carrier-gateway",
        "cgw" => "customer-gateway",
        "dopt" => "dhcp-options",
        "eigw" => "egress-only-internet-gateway",
        "eipalloc" => "elastic-ip",
        "eni" => "network-interface",
        "fl" => "vpc-flow-log",
        "h" => "dedicated-host",
        "i" => "instance",
        "igw" => "internet-gateway",
        "lt" => "launch-template",
        "nat" => "natgateway",
        "pcx" => "vpc-peering-connection",
        "pl" => "prefix-list",
        "rtb" => "route-table",
        "scr" => "subnet-cidr-reservation",
        "sg" => "security-group",
        "sgr" => "security-group-rule",
        "sir" => "spot-instances-request",
        "snap" => "snapshot",
        "subnet" => "subnet",
        "tgw" => "transit-gateway",
        "tgw-attach" => "transit-gateway-attachment",
        "tgw-rtb" => "transit-gateway-route-table",
        "vgw" => "vpn-gateway",
        "vol" => "volume",
        "vpc" => "vpc",
        "vpce" => "vpc-endpoint",
        "vpce-svc" => "vpc-endpoint-service",
        "vpn" => "vpn-connection",
        _ => return None,
    })
}

/// Returns the ARN of a resource. Those of images and snapshots have no account.
pub(in crate::services) fn arn(scope: Scope<'_>, kind: &str, id: &str) -> String {
    let account = if matches!(kind, "image" | "snapshot") { "" } else { scope.account };
    names::arn(Scope { account, ..scope }, "ec2", &format!("{kind}/{id}"))
}

/// Returns the resource type in an ARN. It is empty for `*`.
pub(super) fn resource_type(arn: &str) -> &str {
    split_resource(arn).map_or("", |(kind, _)| kind)
}

/// Returns the ID or name in an ARN. It is `*` for a new resource, and empty for the ARN `*`.
pub(super) fn resource_id(arn: &str) -> &str {
    split_resource(arn).map_or("", |(_, id)| id)
}

fn split_resource(arn: &str) -> Option<(&str, &str)> {
    arn.splitn(6, ':').nth(5)?.split_once('/')
}

/// Returns the parameters of a `Describe` operation that select by one filter.
pub(super) fn filter(name: &str, value: &str) -> Vec<(&'static str, String)> {
    vec![("Filter.1.Name", name.to_owned()), ("Filter.1.Value.1", value.to_owned())]
}

/// A type of resource that can be attached to an instance.
struct Attachable {
    /// The member of the client's request that has the resource's ID.
    member: &'static str,
    /// The operation that describes the resource, and its filter for the ID.
    operation: &'static str,
    filter: &'static str,
    /// The error code if the resource is attached.
    in_use_code: &'static str,
}

const VOLUME: Attachable = Attachable {
    member: "VolumeId",
    operation: "DescribeVolumes",
    filter: "volume-id",
    in_use_code: "VolumeInUse",
};
const NETWORK_INTERFACE: Attachable = Attachable {
    member: "NetworkInterfaceId",
    operation: "DescribeNetworkInterfaces",
    filter: "network-interface-id",
    in_use_code: "InvalidNetworkInterface.InUse",
};

impl Evaluator<'_> {
    /// Returns the ARNs that the value of a member stands for. `prefix` is the start of an ARN with
    /// the expected type, or empty if an ID can have any type. `path` is the member's name, after
    /// those of its parents and a dot.
    pub(in crate::services) fn ec2_resources(
        &self,
        prefix: &str,
        path: &str,
        text: &str,
    ) -> Result<Vec<String>, Stop> {
        let mut kind = resource_type(prefix);
        let mut member = path.rsplit('.').next().unwrap_or(path);
        // A key pair's ARN has its name and not its ID. Whichever member contains such an ID is
        // therefore resolved like `KeyPairId`, by looking up the name.
        if kind.is_empty() && text.starts_with("key-") {
            kind = "key-pair";
            member = "KeyPairId";
        }
        if let Some(arns) = self.resolve_indirect(kind, member, text)? {
            return Ok(arns);
        }

        let is_name = matches!(kind, "key-pair" | "placement-group");
        names::check(text, if is_name { NAME_PUNCTUATION } else { "-_" })?;
        if kind.is_empty() {
            let Some(kind) = type_of_id(text) else {
                return Err(unmapped(format!("the type of {} is not known", quote(text))).into());
            };
            return Ok(vec![arn(self.scope, kind, text)]);
        }
        // moto would take any other text for a group's name.
        if kind == "security-group" && type_of_id(text) != Some(kind) {
            let message = format!("Invalid id: {} (expecting \"sg-...\")", quote(text));
            return Err(Error::service(400, "InvalidGroupId.Malformed", message).into());
        }
        Ok(vec![format!("{prefix}{text}")])
    }

    /// Adds a permission for each ID in a member whose resource type the action supports. The
    /// generated table of operations usually lists only the required resources.
    pub(super) fn add_named_resources(
        &self,
        member: &str,
        value: &Value,
        permissions: &mut Vec<Permission>,
    ) -> Result<(), Error> {
        let is_id = member.ends_with("Id") || member.ends_with("Ids");
        match value {
            Value::List(items) => {
                for item in items {
                    self.add_named_resources(member, item, permissions)?;
                }
            }
            Value::Map(members) => {
                for (name, value) in members {
                    self.add_named_resources(name, value, permissions)?;
                }
            }
            // A peer can be in another account and region.
            Value::String(id) if is_id && !member.starts_with("Peer") => {
                let Some(kind) = type_of_id(id) else { return Ok(()) };
                let action = format!("ec2:{}", self.request.operation());
                let mut permission = Permission::new(&action, arn(self.scope, kind, id));
                let is_mapped =
                    permissions.iter().any(|other| other.resource == permission.resource);
                let is_supported = listed_keys(&permission).is_some();
                if is_supported && !is_mapped {
                    self.declare_keys(&mut permission);
                    permissions.push(permission);
                }
            }
            _ => {}
        }
        if permissions.len() > PERMISSIONS_MAX { Err(too_many()) } else { Ok(()) }
    }

    /// Requires permission to delete a VPC's DHCP options, which moto deletes with the VPC.
    pub(super) fn add_dhcp_deletion(&self, permissions: &mut Vec<Permission>) -> Result<(), Stop> {
        let id = names::check(self.request.body.required("VpcId")?.text()?, "-_")?;
        let subject = Subject::Ec2("DescribeVpcs", filter("vpc-id", id));
        let Some(listing) = self.look_up_all(subject)? else { return Ok(()) };
        for options in fields(listing, &["dhcpOptionsId"]) {
            if let Some(kind) = type_of_id(options.value) {
                let resource = arn(self.scope, kind, options.value);
                permissions.push(Permission::new("ec2:DeleteDhcpOptions", resource));
            }
        }
        Ok(())
    }

    /// Stops moto from attaching or deleting a volume or an interface that an instance uses.
    pub(super) fn check_attachment(&self) -> Result<(), Stop> {
        let attachable = match self.request.operation() {
            "AttachVolume" => VOLUME,
            "AttachNetworkInterface" | "DeleteNetworkInterface" => NETWORK_INTERFACE,
            _ => return Ok(()),
        };
        let id = self.request.body.required(attachable.member)?.text()?;
        let subject = Subject::Ec2(attachable.operation, filter(attachable.filter, id));
        let Some(listing) = self.look_up_all(subject)? else { return Ok(()) };
        if first_value(listing, &["multiAttachEnabled"]) == Some("true") {
            return Ok(());
        }

        let instance = first_value(listing, &["attachment.instanceId", "attachmentSet.instanceId"]);
        self.require_detached(instance, attachable.in_use_code)
    }

    /// Fails the request with `code` if a resource has an instance that is not terminated.
    pub(in crate::services) fn require_detached(
        &self,
        instance: Option<&str>,
        code: &'static str,
    ) -> Result<(), Stop> {
        let Some(id) = instance else { return Ok(()) };
        let subject = Subject::Ec2("DescribeInstances", vec![("InstanceId.1", id.to_owned())]);
        let state = self.look_up(subject, "reservationSet.1.instancesSet.1.instanceState.name")?;
        // `state` is an error if the instance does not exist. The request is still authorized in
        // full, and `fail` only keeps it from being forwarded.
        if !matches!(state, Ok("terminated")) {
            self.fail(Error::service(400, code, "The resource is attached to an instance"), ());
        }
        Ok(())
    }
}

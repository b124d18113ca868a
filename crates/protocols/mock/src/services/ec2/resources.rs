//! Converts EC2's IDs, names, addresses and associations to the ARNs that they stand for.

use tidegate_gateway_protocol::{Error, Permission, Scope};

use super::listed_keys;
use crate::services::{
    convert::Evaluator,
    lookup::{Found, Stop, Subject},
    names, quote,
    template::{PERMISSIONS_MAX, too_many},
    unmapped,
    value::Value,
};

/// The prefixes of IDs, with the resource types in ARNs.
const TYPES: &str = "acl:network-acl ami:image cagw:carrier-gateway cgw:customer-gateway \
    dopt:dhcp-options eigw:egress-only-internet-gateway eipalloc:elastic-ip eni:network-interface \
    fl:vpc-flow-log h:dedicated-host i:instance igw:internet-gateway lt:launch-template \
    nat:natgateway pcx:vpc-peering-connection pl:prefix-list rtb:route-table \
    scr:subnet-cidr-reservation sg:security-group sgr:security-group-rule \
    sir:spot-instances-request snap:snapshot subnet:subnet tgw:transit-gateway \
    tgw-attach:transit-gateway-attachment tgw-rtb:transit-gateway-route-table vgw:vpn-gateway \
    vol:volume vpc:vpc vpce:vpc-endpoint vpce-svc:vpc-endpoint-service vpn:vpn-connection";

/// The members that identify resources indirectly. Each row has the type in the template, the
/// member, the error if nothing matches, the operation that lists the candidates, the fields that
/// can have the member's value, and the fields with the IDs of the resources.
const LINKS: [&str; 15] = [
    "elastic-ip AssociationId InvalidAssociationID.NotFound DescribeAddresses associationId \
     allocationId,networkInterfaceId",
    "elastic-ip PublicIp InvalidAddress.NotFound DescribeAddresses publicIp \
     allocationId,networkInterfaceId",
    "instance AssociationId InvalidAssociationID.NotFound DescribeIamInstanceProfileAssociations \
     associationId instanceId",
    "instance VolumeId InvalidVolume.NotFound DescribeVolumes volumeId \
     volumeId,attachmentSet.instanceId",
    "key-pair KeyPairId InvalidKeyPair.NotFound DescribeKeyPairs keyPairId keyName",
    "launch-template LaunchTemplateName InvalidLaunchTemplateName.NotFoundException \
     DescribeLaunchTemplates launchTemplateName launchTemplateId",
    "network-acl AssociationId InvalidAssociationID.NotFound DescribeNetworkAcls \
     associationSet.networkAclAssociationId associationSet.subnetId",
    "network-interface AttachmentId InvalidAttachmentID.NotFound DescribeNetworkInterfaces \
     attachment.attachmentId networkInterfaceId,attachment.instanceId",
    "route-table AssociationId InvalidAssociationID.NotFound DescribeRouteTables \
     associationSet.routeTableAssociationId \
     routeTableId,associationSet.subnetId,associationSet.gatewayId",
    "security-group GroupName InvalidGroup.NotFound DescribeSecurityGroups groupName groupId",
    "subnet AssociationId InvalidSubnetCidrBlockAssociationID.NotFound DescribeSubnets \
     ipv6CidrBlockAssociationSet.associationId subnetId",
    "volume InstanceId InvalidInstanceID.NotFound DescribeVolumes attachmentSet.instanceId \
     volumeId",
    "vpc AssociationId InvalidVpcCidrBlockAssociationID.NotFound DescribeVpcs \
     cidrBlockAssociationSet.associationId,ipv6CidrBlockAssociationSet.associationId vpcId",
    "vpc IsDefault VPCIdNotSpecified DescribeVpcs isDefault vpcId",
    "vpc VpcPeeringConnectionId InvalidVpcPeeringConnectionID.NotFound \
     DescribeVpcPeeringConnections vpcPeeringConnectionId accepterVpcInfo.vpcId",
];

fn type_of(id: &str) -> Option<&'static str> {
    let prefix = names::check(id, "-").ok()?.rsplit_once('-')?.0;
    TYPES.split(' ').find_map(|entry| entry.strip_prefix(prefix)?.strip_prefix(':'))
}

pub(in crate::services) fn arn(scope: Scope<'_>, kind: &str, id: &str) -> String {
    let account = if matches!(kind, "image" | "snapshot") { "" } else { scope.account };
    names::arn(Scope { account, ..scope }, "ec2", &format!("{kind}/{id}"))
}

/// Returns the resource type and the ID in an ARN. Both are empty for `*`.
pub(super) fn split(arn: &str) -> (&str, &str) {
    arn.splitn(6, ':').nth(5).and_then(|resource| resource.split_once('/')).unwrap_or_default()
}

/// Returns the values of comma-separated fields in a listing, each with its list indexes.
pub(super) fn fields<'a>(found: &'a Found, wanted: &str) -> Vec<(Vec<&'a str>, &'a str)> {
    let mut values = Vec::new();
    for (path, value) in found {
        let segments = path.split('.').skip(1).filter(|segment| *segment != "instancesSet");
        let (indexes, words): (Vec<&str>, Vec<&str>) =
            segments.partition(|segment| segment.parse::<usize>().is_ok());
        if wanted.split(',').any(|field| field.split('.').eq(words.iter().copied())) {
            values.push((indexes, value.as_str()));
        }
    }
    values
}

impl Evaluator<'_> {
    /// Returns the ARNs that the value of a member stands for. `prefix` is the start of an ARN with
    /// the expected type, or empty if an ID can have any type.
    pub(in crate::services) fn ec2_resources(
        &self,
        prefix: &str,
        path: &str,
        text: &str,
    ) -> Result<Vec<String>, Stop> {
        let (kind, member) = match split(prefix).0 {
            "" if text.starts_with("key-") => ("key-pair", "KeyPairId"),
            kind => (kind, path.rsplit('.').next().unwrap_or(path)),
        };
        if let Some(arns) = self.follow_link(kind, member, text)? {
            return Ok(arns);
        }
        let is_name = matches!(kind, "key-pair" | "placement-group");
        names::check(text, if is_name { "-_./+=@,:#$() " } else { "-_" })?;
        if kind.is_empty() {
            let unknown = || unmapped(format!("the type of {} is not known", quote(text)));
            return Ok(vec![arn(self.scope, type_of(text).ok_or_else(unknown)?, text)]);
        }
        // moto would take any other text for a group's name.
        if kind == "security-group" && type_of(text) != Some(kind) {
            let message = format!("Invalid id: {} (expecting \"sg-...\")", quote(text));
            return Err(Error::service(400, "InvalidGroupId.Malformed", message).into());
        }
        Ok(vec![format!("{prefix}{text}")])
    }

    /// Adds the resources in a member that the action supports, but that an unreviewed mapping
    /// omits. Most mappings have only the required resources.
    pub(super) fn add_named_resources(
        &self,
        name: &str,
        value: &Value,
        all: &mut Vec<Permission>,
    ) -> Result<(), Error> {
        // A peer can be in another account and region.
        let is_id = (name.ends_with("Id") || name.ends_with("Ids")) && !name.starts_with("Peer");
        match value {
            Value::List(items) => {
                items.iter().try_for_each(|item| self.add_named_resources(name, item, all))?;
            }
            Value::Map(members) => {
                members.iter().try_for_each(|(k, v)| self.add_named_resources(k, v, all))?;
            }
            Value::String(id) if is_id => {
                let Some(kind) = type_of(id) else { return Ok(()) };
                let action = format!("ec2:{}", self.request.operation());
                let mut permission = Permission::new(action.as_str(), arn(self.scope, kind, id));
                let is_mapped = all.iter().any(|other| other.resource == permission.resource);
                if !is_mapped && listed_keys(&permission).is_some() {
                    self.declare_keys(&mut permission);
                    all.push(permission);
                }
            }
            _ => {}
        }
        if all.len() > PERMISSIONS_MAX { Err(too_many()) } else { Ok(()) }
    }

    /// Requires permission to delete a VPC's DHCP options, which moto deletes with the VPC.
    pub(super) fn add_dhcp_deletion(&self, all: &mut Vec<Permission>) -> Result<(), Stop> {
        let id = names::check(self.request.body.required("VpcId")?.text()?, "-_")?;
        let query =
            vec![("Filter.1.Name", "vpc-id".to_owned()), ("Filter.1.Value.1", id.to_owned())];
        let subject = Subject::Ec2("DescribeVpcs", query);
        let Some(found) = self.look_up_all(subject)? else { return Ok(()) };
        for (_, options) in fields(found, "dhcpOptionsId") {
            if let Some(kind) = type_of(options) {
                all.push(Permission::new("ec2:DeleteDhcpOptions", arn(self.scope, kind, options)));
            }
        }
        Ok(())
    }

    /// Stops moto from attaching or deleting a volume or an interface that an instance uses.
    pub(super) fn check_attachment(&self) -> Result<(), Stop> {
        let (member, operation, filter, code) = match self.request.operation() {
            "AttachVolume" => ("VolumeId", "DescribeVolumes", "volume-id", "VolumeInUse"),
            "AttachNetworkInterface" | "DeleteNetworkInterface" => (
                "NetworkInterfaceId",
                "DescribeNetworkInterfaces",
                "network-interface-id",
                "InvalidNetworkInterface.InUse",
            ),
            _ => return Ok(()),
        };
        let id = self.request.body.required(member)?.text()?;
        let query = vec![("Filter.1.Name", filter.to_owned()), ("Filter.1.Value.1", id.to_owned())];
        let Some(found) = self.look_up_all(Subject::Ec2(operation, query))? else { return Ok(()) };
        let get = |names: &str| fields(found, names).first().map(|field| field.1);
        if get("multiAttachEnabled") == Some("true") {
            return Ok(());
        }
        self.require_detached(get("attachment.instanceId,attachmentSet.instanceId"), code)
    }

    /// Fails the request with `code` if a resource has an instance that is not terminated.
    pub(in crate::services) fn require_detached(
        &self,
        instance: Option<&str>,
        code: &'static str,
    ) -> Result<(), Stop> {
        let Some(id) = instance else { return Ok(()) };
        let subject = Subject::Ec2("DescribeInstances", vec![("InstanceId.1", id.to_owned())]);
        let state = "reservationSet.1.instancesSet.1.instanceState.name";
        if !matches!(self.look_up(subject, state)?, Ok("terminated")) {
            self.fail(Error::service(400, code, "The resource is attached to an instance"), ());
        }
        Ok(())
    }

    /// Returns the resources of all matches, because moto's names and addresses are not unique.
    /// Returns `None` if the member is not in [`LINKS`].
    pub(super) fn follow_link(
        &self,
        kind: &str,
        member: &str,
        text: &str,
    ) -> Result<Option<Vec<String>>, Stop> {
        let start = format!("{kind} {member} ");
        let row = LINKS.into_iter().find_map(|row| row.strip_prefix(start.as_str()));
        let row: Vec<&'static str> = row.unwrap_or_default().split(' ').collect();
        let &[code, operation, source, targets] = row.as_slice() else { return Ok(None) };
        // moto splits only these listings into pages.
        let query = match (kind, member) {
            ("instance", "AssociationId") => vec![("AssociationId.1", text.to_owned())],
            ("launch-template", _) => vec![("MaxResults", i32::MAX.to_string())],
            _ => Vec::new(),
        };
        let mut arns = Vec::new();
        if let Some(found) = self.look_up_all(Subject::Ec2(operation, query))? {
            let mut matches = fields(found, source);
            matches.retain(|(_, value)| *value == text);
            for (indexes, id) in fields(found, targets) {
                if matches.iter().any(|(at, _)| at.iter().zip(&indexes).all(|(a, b)| a == b)) {
                    let own = type_of(id).filter(|_| kind != "key-pair");
                    arns.push(arn(self.scope, own.unwrap_or(kind), id));
                }
            }
            // An address outside a VPC has no allocation ID.
            if kind == "elastic-ip"
                && arns.iter().filter(|a| split(a).0 == kind).count() < matches.len()
            {
                arns.push(arn(self.scope, kind, names::check(text, "-.")?));
            }
        }
        if arns.is_empty() {
            let message = format!("No resource has the {member} {}", quote(text));
            arns.push(self.fail(Error::service(400, code, message), arn(self.scope, kind, "*")));
        }
        Ok(Some(arns))
    }
}

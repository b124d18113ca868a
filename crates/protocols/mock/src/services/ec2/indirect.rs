//! Finds the resources that an EC2 request identifies by something other than their IDs, such as a
//! name, an address or an association.

use tidegate_gateway_protocol::Error;

use super::{
    listing::fields,
    resources::{arn, resource_type, type_of_id},
};
use crate::services::{
    convert::Evaluator,
    lookup::{Found, Stop, Subject},
    names, quote,
};

/// A member of a request that identifies resources indirectly.
struct IndirectMember {
    /// The resource type in the operation's template.
    resource_type: &'static str,
    member: &'static str,
    /// The operation that lists the candidates.
    operation: &'static str,
    /// The fields of a candidate that can have the member's value.
    match_fields: &'static [&'static str],
    /// The fields of a matching candidate that have the IDs of the resources.
    id_fields: &'static [&'static str],
    /// The error code if no candidate matches.
    not_found_code: &'static str,
}

const INDIRECT_MEMBERS: &[IndirectMember] = &[
    IndirectMember {
        resource_type: "elastic-ip",
        member: "AssociationId",
        operation: "DescribeAddresses",
        match_fields: &["associationId"],
        id_fields: &["allocationId", "networkInterfaceId"],
        not_found_code: "InvalidAssociationID.NotFound",
    },
    IndirectMember {
        resource_type: "elastic-ip",
        member: "PublicIp",
        operation: "DescribeAddresses",
        match_fields: &["publicIp"],
        id_fields: &["allocationId", "networkInterfaceId"],
        not_found_code: "InvalidAddress.NotFound",
    },
    IndirectMember {
        resource_type: "instance",
        member: "AssociationId",
        operation: "DescribeIamInstanceProfileAssociations",
        match_fields: &["associationId"],
        id_fields: &["instanceId"],
        not_found_code: "InvalidAssociationID.NotFound",
    },
    IndirectMember {
        resource_type: "instance",
        member: "VolumeId",
        operation: "DescribeVolumes",
        match_fields: &["volumeId"],
        id_fields: &["volumeId", "attachmentSet.instanceId"],
        not_found_code: "InvalidVolume.NotFound",
    },
    IndirectMember {
        resource_type: "key-pair",
        member: "KeyPairId",
        operation: "DescribeKeyPairs",
        match_fields: &["keyPairId"],
        id_fields: &["keyName"],
        not_found_code: "InvalidKeyPair.NotFound",
    },
    IndirectMember {
        resource_type: "launch-template",
        member: "LaunchTemplateName",
        operation: "DescribeLaunchTemplates",
        match_fields: &["launchTemplateName"],
        id_fields: &["launchTemplateId"],
        not_found_code: "InvalidLaunchTemplateName.NotFoundException",
    },
    IndirectMember {
        resource_type: "network-acl",
        member: "AssociationId",
        operation: "DescribeNetworkAcls",
        match_fields: &["associationSet.networkAclAssociationId"],
        id_fields: &["associationSet.subnetId"],
        not_found_code: "InvalidAssociationID.NotFound",
    },
    IndirectMember {
        resource_type: "network-interface",
        member: "AttachmentId",
        operation: "DescribeNetworkInterfaces",
        match_fields: &["attachment.attachmentId"],
        id_fields: &["networkInterfaceId", "attachment.instanceId"],
        not_found_code: "InvalidAttachmentID.NotFound",
    },
    IndirectMember {
        resource_type: "route-table",
        member: "AssociationId",
        operation: "DescribeRouteTables",
        match_fields: &["associationSet.routeTableAssociationId"],
        id_fields: &["routeTableId", "associationSet.subnetId", "associationSet.gatewayId"],
        not_found_code: "InvalidAssociationID.NotFound",
    },
    IndirectMember {
        resource_type: "security-group",
        member: "GroupName",
        operation: "DescribeSecurityGroups",
        match_fields: &["groupName"],
        id_fields: &["groupId"],
        not_found_code: "InvalidGroup.NotFound",
    },
    IndirectMember {
        resource_type: "subnet",
        member: "AssociationId",
        operation: "DescribeSubnets",
        match_fields: &["ipv6CidrBlockAssociationSet.associationId"],
        id_fields: &["subnetId"],
        not_found_code: "InvalidSubnetCidrBlockAssociationID.NotFound",
    },
    IndirectMember {
        resource_type: "volume",
        member: "InstanceId",
        operation: "DescribeVolumes",
        match_fields: &["attachmentSet.instanceId"],
        id_fields: &["volumeId"],
        not_found_code: "InvalidInstanceID.NotFound",
    },
    IndirectMember {
        resource_type: "vpc",
        member: "AssociationId",
        operation: "DescribeVpcs",
        match_fields: &[
            "cidrBlockAssociationSet.associationId",
            "ipv6CidrBlockAssociationSet.associationId",
        ],
        id_fields: &["vpcId"],
        not_found_code: "InvalidVpcCidrBlockAssociationID.NotFound",
    },
    IndirectMember {
        resource_type: "vpc",
        member: "IsDefault",
        operation: "DescribeVpcs",
        match_fields: &["isDefault"],
        id_fields: &["vpcId"],
        not_found_code: "VPCIdNotSpecified",
    },
    IndirectMember {
        resource_type: "vpc",
        member: "VpcPeeringConnectionId",
        operation: "DescribeVpcPeeringConnections",
        match_fields: &["vpcPeeringConnectionId"],
        id_fields: &["accepterVpcInfo.vpcId"],
        not_found_code: "InvalidVpcPeeringConnectionID.NotFound",
    },
];

impl IndirectMember {
    fn find(resource_type: &str, member: &str) -> Option<&'static Self> {
        INDIRECT_MEMBERS
            .iter()
            .find(|row| row.resource_type == resource_type && row.member == member)
    }

    /// Returns the look-up that lists the candidates for a value of the member.
    fn listing(&self, value: &str) -> Subject {
        // moto splits only these listings into pages.
        let parameters = match (self.resource_type, self.member) {
            ("instance", "AssociationId") => vec![("AssociationId.1", value.to_owned())],
            ("launch-template", _) => vec![("MaxResults", i32::MAX.to_string())],
            _ => Vec::new(),
        };
        Subject::Ec2(self.operation, parameters)
    }
}

impl Evaluator<'_> {
    /// Returns the ARNs of all matches, because moto's names and addresses are not unique.
    /// Returns `None` if the member is not in [`INDIRECT_MEMBERS`].
    pub(super) fn resolve_indirect(
        &self,
        kind: &str,
        member: &str,
        value: &str,
    ) -> Result<Option<Vec<String>>, Stop> {
        let Some(indirect) = IndirectMember::find(kind, member) else { return Ok(None) };
        let mut arns = match self.look_up_all(indirect.listing(value))? {
            Some(listing) => self.matching_arns(indirect, listing, value)?,
            None => Vec::new(),
        };
        if arns.is_empty() {
            let message = format!("No resource has the {member} {}", quote(value));
            let error = Error::service(400, indirect.not_found_code, message);
            arns.push(self.fail(error, arn(self.scope, kind, "*")));
        }
        Ok(Some(arns))
    }

    /// Returns the ARNs in those items of a listing that have the member's `value`.
    fn matching_arns(
        &self,
        indirect: &IndirectMember,
        listing: &Found,
        value: &str,
    ) -> Result<Vec<String>, Error> {
        let kind = indirect.resource_type;
        let mut matches = fields(listing, indirect.match_fields);
        matches.retain(|field| field.value == value);

        let mut arns = Vec::new();
        for id in fields(listing, indirect.id_fields) {
            if matches.iter().any(|field| field.is_in_same_item(&id)) {
                // A key pair's ARN has its name, which could look like the ID of another type.
                let id_type = if kind == "key-pair" { None } else { type_of_id(id.value) };
                arns.push(arn(self.scope, id_type.unwrap_or(kind), id.value));
            }
        }

        // An address outside a VPC has no allocation ID.
        if kind == "elastic-ip" {
            let allocations = arns.iter().filter(|arn| resource_type(arn) == kind).count();
            if allocations < matches.len() {
                arns.push(arn(self.scope, kind, names::check(value, "-.")?));
            }
        }
        Ok(arns)
    }
}

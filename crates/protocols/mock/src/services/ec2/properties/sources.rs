//! The operations that describe EC2's resources, and the fields that have their condition keys.

/// The operation that describes one type of resource.
pub(super) struct DescribeOperation {
    resource_type: &'static str,
    pub name: &'static str,
    /// The parameter for the ID or name in the resource's ARN.
    pub parameter: &'static str,
}

const DESCRIBE_OPERATIONS: &[DescribeOperation] = &[
    DescribeOperation {
        resource_type: "elastic-ip",
        name: "DescribeAddresses",
        parameter: "AllocationId.1",
    },
    DescribeOperation { resource_type: "image", name: "DescribeImages", parameter: "ImageId.1" },
    DescribeOperation {
        resource_type: "instance",
        name: "DescribeInstances",
        parameter: "InstanceId.1",
    },
    DescribeOperation {
        resource_type: "key-pair",
        name: "DescribeKeyPairs",
        parameter: "KeyName.1",
    },
    DescribeOperation {
        resource_type: "natgateway",
        name: "DescribeNatGateways",
        parameter: "NatGatewayId.1",
    },
    DescribeOperation {
        resource_type: "network-acl",
        name: "DescribeNetworkAcls",
        parameter: "NetworkAclId.1",
    },
    DescribeOperation {
        resource_type: "network-interface",
        name: "DescribeNetworkInterfaces",
        parameter: "NetworkInterfaceId.1",
    },
    DescribeOperation {
        resource_type: "route-table",
        name: "DescribeRouteTables",
        parameter: "RouteTableId.1",
    },
    DescribeOperation {
        resource_type: "security-group",
        name: "DescribeSecurityGroups",
        parameter: "GroupId.1",
    },
    DescribeOperation {
        resource_type: "snapshot",
        name: "DescribeSnapshots",
        parameter: "SnapshotId.1",
    },
    DescribeOperation { resource_type: "subnet", name: "DescribeSubnets", parameter: "SubnetId.1" },
    DescribeOperation { resource_type: "volume", name: "DescribeVolumes", parameter: "VolumeId.1" },
    DescribeOperation { resource_type: "vpc", name: "DescribeVpcs", parameter: "VpcId.1" },
    DescribeOperation {
        resource_type: "vpc-endpoint",
        name: "DescribeVpcEndpoints",
        parameter: "VpcEndpointId.1",
    },
    DescribeOperation {
        resource_type: "vpc-peering-connection",
        name: "DescribeVpcPeeringConnections",
        parameter: "VpcPeeringConnectionId.1",
    },
];

impl DescribeOperation {
    pub(super) fn find(resource_type: &str) -> Option<&'static Self> {
        DESCRIBE_OPERATIONS.iter().find(|operation| operation.resource_type == resource_type)
    }
}

/// The place of a condition key's value in the description of a resource.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeySource {
    /// The key in lowercase, without the prefix `ec2:`.
    pub key: &'static str,
    /// The fields that can have the value. The first that is not empty is used.
    pub fields: &'static [&'static str],
    pub fallback: Fallback,
    /// If set, the field has the ID of a resource of this type, and the key has its ARN.
    pub arn_type: Option<&'static str>,
}

/// The state of a key if the description has none of its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fallback {
    Unknown,
    Absent,
    Value(&'static str),
}

const KEY_SOURCES: &[KeySource] = &[
    KeySource::new("acceptervpc", &["accepterVpcInfo.vpcId"]).arn_of("vpc"),
    KeySource::new("availabilityzone", &["availabilityZone", "placement.availabilityZone"]),
    KeySource::new("availabilityzoneid", &["availabilityZoneId", "placement.availabilityZoneId"]),
    KeySource::new("domain", &["domain"]),
    KeySource::new("ebsoptimized", &["ebsOptimized"]),
    KeySource::new("encrypted", &["encrypted"]),
    KeySource::new("imagetype", &["imageType"]),
    KeySource::new("instancemarkettype", &["instanceLifecycle"]).or(Fallback::Value("on-demand")),
    KeySource::new("instancemetadatatags", &["metadataOptions.instanceMetadataTags"]),
    KeySource::new("instanceprofile", &["iamInstanceProfile.arn"]).or(Fallback::Absent),
    KeySource::new("instancetype", &["instanceType"]),
    KeySource::new("keypairtype", &["keyType"]),
    KeySource::new("metadatahttpendpoint", &["metadataOptions.httpEndpoint"]),
    KeySource::new("metadatahttpputresponsehoplimit", &["metadataOptions.httpPutResponseHopLimit"]),
    KeySource::new("metadatahttptokens", &["metadataOptions.httpTokens"]),
    KeySource::new("owner", &["imageOwnerAlias", "imageOwnerId", "ownerAlias", "ownerId"]),
    KeySource::new("parentsnapshot", &["snapshotId"]).arn_of("snapshot").or(Fallback::Absent),
    KeySource::new("parentvolume", &["volumeId"]).arn_of("volume"),
    KeySource::new("placementgroup", &["placement.groupName"])
        .arn_of("placement-group")
        .or(Fallback::Absent),
    KeySource::new("productcode", &["productCodes.productCode"]).or(Fallback::Absent),
    KeySource::new("public", &["isPublic"]),
    KeySource::new("publicipaddress", &["publicIp"]),
    KeySource::new("requestervpc", &["requesterVpcInfo.vpcId"]).arn_of("vpc"),
    KeySource::new("rootdevicetype", &["rootDeviceType"]),
    KeySource::new("snapshottime", &["startTime"]),
    KeySource::new("sourceavailabilityzone", &["availabilityZone"]),
    KeySource::new("subnet", &["subnetId"]).arn_of("subnet"),
    KeySource::new("tenancy", &["instanceTenancy", "placement.tenancy"]),
    KeySource::new("volumeiops", &["iops"]).or(Fallback::Absent),
    KeySource::new("volumesize", &["size", "volumeSize"]),
    KeySource::new("volumethroughput", &["throughput"]).or(Fallback::Absent),
    KeySource::new("volumetype", &["volumeType"]),
    KeySource::new("vpc", &["vpcId"]).arn_of("vpc"),
    KeySource::new("vpceservicename", &["serviceName"]),
];

impl KeySource {
    /// Returns the source of a key that is given in lowercase, such as `ec2:instancetype`.
    pub(super) fn find(key: &str) -> Option<&'static Self> {
        let name = key.strip_prefix("ec2:")?;
        KEY_SOURCES.iter().find(|source| source.key == name)
    }

    const fn new(key: &'static str, fields: &'static [&'static str]) -> Self {
        Self { key, fields, fallback: Fallback::Unknown, arn_type: None }
    }

    const fn or(self, fallback: Fallback) -> Self {
        Self { fallback, ..self }
    }

    const fn arn_of(self, resource_type: &'static str) -> Self {
        Self { arn_type: Some(resource_type), ..self }
    }
}

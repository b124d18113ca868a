//! Looks up the tags and other condition keys of an EC2 resource when a decision depends on them.

use http::StatusCode;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{
    Permission, Scope,
    condition_keys::{Values, tags::is_resource_tag},
};

use super::resources::{arn, fields, split};
use crate::services::{
    form,
    lookup::{Found, Subject},
};

/// The operation that describes each type of resource, and its parameter for the ID.
const DESCRIPTIONS: [(&str, &str, &str); 15] = [
    ("elastic-ip", "DescribeAddresses", "AllocationId.1"),
    ("image", "DescribeImages", "ImageId.1"),
    ("instance", "DescribeInstances", "InstanceId.1"),
    ("key-pair", "DescribeKeyPairs", "KeyName.1"),
    ("natgateway", "DescribeNatGateways", "NatGatewayId.1"),
    ("network-acl", "DescribeNetworkAcls", "NetworkAclId.1"),
    ("network-interface", "DescribeNetworkInterfaces", "NetworkInterfaceId.1"),
    ("route-table", "DescribeRouteTables", "RouteTableId.1"),
    ("security-group", "DescribeSecurityGroups", "GroupId.1"),
    ("snapshot", "DescribeSnapshots", "SnapshotId.1"),
    ("subnet", "DescribeSubnets", "SubnetId.1"),
    ("volume", "DescribeVolumes", "VolumeId.1"),
    ("vpc", "DescribeVpcs", "VpcId.1"),
    ("vpc-endpoint", "DescribeVpcEndpoints", "VpcEndpointId.1"),
    ("vpc-peering-connection", "DescribeVpcPeeringConnections", "VpcPeeringConnectionId.1"),
];

/// The sources of the keys, as `KEY:FIELD,FIELD=DEFAULT>TYPE`. The first nonempty field is used.
/// Without one, the key is absent if its default is empty, and unknown if it has no default. A type
/// turns the value into an ARN.
const KEYS: &str = "acceptervpc:accepterVpcInfo.vpcId>vpc \
    availabilityzone:availabilityZone,placement.availabilityZone \
    availabilityzoneid:availabilityZoneId,placement.availabilityZoneId domain:domain \
    ebsoptimized:ebsOptimized encrypted:encrypted imagetype:imageType \
    instancemarkettype:instanceLifecycle=on-demand \
    instancemetadatatags:metadataOptions.instanceMetadataTags \
    instanceprofile:iamInstanceProfile.arn= instancetype:instanceType keypairtype:keyType \
    metadatahttpendpoint:metadataOptions.httpEndpoint \
    metadatahttpputresponsehoplimit:metadataOptions.httpPutResponseHopLimit \
    metadatahttptokens:metadataOptions.httpTokens \
    owner:imageOwnerAlias,imageOwnerId,ownerAlias,ownerId parentsnapshot:snapshotId=>snapshot \
    parentvolume:volumeId>volume placementgroup:placement.groupName=>placement-group \
    productcode:productCodes.productCode= public:isPublic publicipaddress:publicIp \
    requestervpc:requesterVpcInfo.vpcId>vpc rootdevicetype:rootDeviceType snapshottime:startTime \
    sourceavailabilityzone:availabilityZone subnet:subnetId>subnet \
    tenancy:instanceTenancy,placement.tenancy volumeiops:iops= volumesize:size,volumeSize \
    volumethroughput:throughput= volumetype:volumeType vpc:vpcId>vpc vpceservicename:serviceName";

/// The tags of a resource, or one of its other keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Property {
    /// The ARN of the resource to describe.
    pub arn: String,
    /// An entry of [`KEYS`], split at its colon. `None` stands for the tags.
    key: Option<(&'static str, &'static str)>,
    operation: &'static str,
    query: Vec<(&'static str, String)>,
}

impl Property {
    /// Returns `None` if the upstream cannot be asked for the key.
    pub(crate) fn new(permission: &Permission, pattern: &str) -> Option<Self> {
        let mut keys = KEYS.split(' ').filter_map(|entry| entry.split_once(':'));
        let key = keys.find(|key| pattern.strip_prefix("ec2:") == Some(key.0));
        let mut arn = &permission.resource;
        // A new volume or snapshot has the size and the encryption of its source.
        if arn.ends_with('*') {
            let parent = |name: &str| permission.context.get(name)?.first();
            arn = key.and(parent("ec2:ParentSnapshot").or_else(|| parent("ec2:ParentVolume")))?;
        }
        let (kind, id) = split(arn);
        let (operation, query) = match key {
            None if !is_resource_tag(pattern) => return None,
            // The ARNs of these types have a name, whereas tags are listed by ID. moto omits a Spot
            // Fleet's initial tags from the listing.
            None if !matches!(kind, "key-pair" | "placement-group" | "spot-fleet-request") => (
                "DescribeTags",
                vec![
                    ("Filter.1.Name", "resource-id".to_owned()),
                    ("Filter.1.Value.1", id.to_owned()),
                ],
            ),
            _ => {
                let (_, operation, member) = DESCRIPTIONS.into_iter().find(|row| row.0 == kind)?;
                (operation, vec![(member, id.to_owned())])
            }
        };
        Some(Self { arn: arn.clone(), key, operation, query })
    }

    /// Returns the body of the request.
    pub(crate) fn form(&self) -> String {
        let pairs = self.query.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        format!("Action={}&Version=2016-11-15&{}", self.operation, form::encode(&pairs.collect()))
    }

    /// Reads a response from `account`. Returns `None` if the key remains unknown.
    pub(crate) fn read(&self, account: &str, status: StatusCode, body: &[u8]) -> Option<Values> {
        let subject = Subject::Ec2(self.operation, Vec::new());
        let found = match subject.read(status, body) {
            Ok(found) => found,
            Err(error) => return (error.kind == subject.not_found().kind).then(Values::new),
        };
        let Some((key, source)) = self.key else { return Some(tags(&found)) };
        let (source, kind) = source.split_once('>').unwrap_or((source, ""));
        let (names, default) = source.split_once('=').map_or((source, None), |(a, b)| (a, Some(b)));
        // A key has one value here, so testing the first product code would hide the others.
        if key == "productcode" && fields(&found, names).len() > 1 {
            return None;
        }
        let get = |name: &str| fields(&found, name).first().map(|field| field.1);
        let value = match names.split(',').find_map(get).or(default)? {
            "" => return Some(Values::new()),
            value if kind.is_empty() => value.to_owned(),
            // A resource is not its own parent.
            id if id == split(&self.arn).1 => return Some(Values::new()),
            id => {
                // A peer can be in another account and region.
                let peer = |name: &str| get(&format!("{}.{name}", names.strip_suffix(".vpcId")?));
                let ArnRef { partition, region, .. } = ArnRef::parse(&self.arn)?;
                let region = peer("region").unwrap_or(region);
                arn(
                    Scope { partition, region, account: peer("ownerId").unwrap_or(account) },
                    kind,
                    id,
                )
            }
        };
        Some([(format!("ec2:{key}"), vec![value])].into())
    }
}

fn tags(found: &Found) -> Values {
    let tag = |(path, key): (&String, &String)| {
        let value = found.get(&format!("{}.value", path.strip_suffix(".key")?));
        Some((key.clone(), vec![value.cloned().unwrap_or_default()]))
    };
    found.iter().filter_map(tag).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_product_codes_are_unknown() {
        let arn = "arn:aws:ec2:us-east-1:123456789012:instance/i-1";
        let permission = Permission::new("ec2:StopInstances", arn);
        let property = Property::new(&permission, "ec2:productcode").unwrap();
        let read = |count: usize| {
            let codes = "<item><productCode>a</productCode></item>".repeat(count);
            let body = format!(
                "<DescribeInstancesResponse><reservationSet><item><instancesSet><item>\
                 <productCodes>{codes}</productCodes></item></instancesSet></item>\
                 </reservationSet></DescribeInstancesResponse>"
            );
            property.read("123456789012", StatusCode::OK, body.as_bytes())
        };
        assert_eq!(read(1), Some([("ec2:productcode".to_owned(), vec!["a".to_owned()])].into()));
        assert_eq!(read(2), None);
    }
}

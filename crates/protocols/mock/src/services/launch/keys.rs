//! The condition keys of a launch that are copied from its parameters, or from a description.

use tidegate_gateway_protocol::Error;

use super::parameters::text;
use crate::services::{ec2::set_key, names, template::Context, value::Value};

/// A condition key whose value is a member of a structure.
pub(super) struct MemberKey {
    /// The name without the prefix `ec2:`.
    name: &'static str,
    pub path: &'static str,
    /// The value if the member is missing. Without a default, the key is then absent.
    default: Option<&'static str>,
}

/// The keys of an instance, with paths in the launch's parameters.
pub(super) const INSTANCE_KEYS: &[MemberKey] = &[
    MemberKey { name: "CpuOptionsAmdSevSnp", path: "CpuOptions.AmdSevSnp", default: None },
    MemberKey { name: "EbsOptimized", path: "EbsOptimized", default: Some("false") },
    MemberKey {
        name: "InstanceAutoRecovery",
        path: "MaintenanceOptions.AutoRecovery",
        default: Some("default"),
    },
    MemberKey {
        name: "InstanceBandwidthWeighting",
        path: "NetworkPerformanceOptions.BandwidthWeighting",
        default: Some("default"),
    },
    MemberKey {
        name: "InstanceMarketType",
        path: "InstanceMarketOptions.MarketType",
        default: Some("on-demand"),
    },
    MemberKey {
        name: "InstanceMetadataTags",
        path: "MetadataOptions.InstanceMetadataTags",
        default: Some("disabled"),
    },
    MemberKey { name: "InstanceType", path: "InstanceType", default: Some("m1.small") },
    MemberKey {
        name: "MetadataHttpEndpoint",
        path: "MetadataOptions.HttpEndpoint",
        default: Some("enabled"),
    },
    MemberKey {
        name: "MetadataHttpPutResponseHopLimit",
        path: "MetadataOptions.HttpPutResponseHopLimit",
        default: Some("1"),
    },
    MemberKey {
        name: "MetadataHttpTokens",
        path: "MetadataOptions.HttpTokens",
        default: Some("optional"),
    },
    MemberKey { name: "Tenancy", path: "Placement.Tenancy", default: Some("default") },
];

/// The keys of a volume, with paths in the `Ebs` structure of a block device mapping.
pub(super) const VOLUME_KEYS: &[MemberKey] = &[
    MemberKey { name: "Encrypted", path: "Encrypted", default: Some("false") },
    MemberKey { name: "VolumeInitializationRate", path: "VolumeInitializationRate", default: None },
    MemberKey { name: "VolumeIops", path: "Iops", default: None },
    MemberKey { name: "VolumeSize", path: "VolumeSize", default: Some("8") },
    MemberKey { name: "VolumeThroughput", path: "Throughput", default: None },
    MemberKey { name: "VolumeType", path: "VolumeType", default: Some("gp2") },
];

/// The keys of an Availability Zone, with paths in the description of a subnet.
pub(super) const ZONE_KEYS: &[MemberKey] = &[
    MemberKey { name: "AvailabilityZone", path: "AvailabilityZone", default: None },
    MemberKey { name: "AvailabilityZoneId", path: "AvailabilityZoneId", default: None },
];

/// Returns the values that `keys` have in a structure.
pub(super) fn read_keys(structure: &Value, keys: &[MemberKey]) -> Result<Context, Error> {
    let mut context = Context::new();
    for key in keys {
        if let Some(value) = text(structure, key.path)?.or(key.default)
            && !value.is_empty()
        {
            set_key(&mut context, key.name, names::check(value, "-_.")?);
        }
    }
    Ok(context)
}

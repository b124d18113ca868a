//! Validates the tags and attributes that an EC2 request sets, and derives their condition keys.

use std::collections::BTreeMap;

use tidegate_gateway_protocol::{Error, Permission};
use tidegate_policy::global_keys::{self, REQUEST_TAG, TAG_KEYS};

use super::{Key, set_key};
use crate::services::{
    invalid, names, quote,
    request::{Encoding, Request},
    template::Context,
    value::{Value, require_distinct},
};

const TAGS_MAX: usize = 50;
/// EC2's limit on a tag's value, which also bounds the keys of tags and the values of attributes.
const VALUE_CHARS_MAX: usize = 256;
const ATTRIBUTES_MAX: usize = 16;

/// The attributes that can be set by name. moto would set any field of an instance, even its ID.
const INSTANCE_ATTRIBUTES: &[&str] = &[
    "disableApiStop",
    "disableApiTermination",
    "ebsOptimized",
    "enaSupport",
    "instanceInitiatedShutdownBehavior",
    "instanceType",
    "kernel",
    "ramdisk",
    "sourceDestCheck",
    "sriovNetSupport",
    "userData",
];
/// The members of `ModifyInstanceAttribute` that moto implements. Without one, it replaces the
/// instance's security groups.
const MOTO_ATTRIBUTES: &[&str] = &[
    "Attribute",
    "BlockDeviceMapping[].Ebs.DeleteOnTermination",
    "DisableApiStop.Value",
    "DisableApiTermination.Value",
    "EbsOptimized.Value",
    "InstanceType.Value",
    "Kernel.Value",
    "SourceDestCheck.Value",
    "UserData.Value",
];
/// The members of a modification that are not attributes, besides the ID of its resource.
const NOT_ATTRIBUTES: &[&str] = &[
    "Action",
    "ClientToken",
    "DryRun",
    "LaunchTemplateName",
    "UserGroup",
    "UserId",
    "Value",
    "Version",
];
/// The parameters and attributes that must be `true` or `false`.
const BOOLEANS: &[&str] = &[
    "AssignIpv6AddressOnCreation",
    "DisableApiStop",
    "DisableApiTermination",
    "EbsOptimized",
    "EnableDnsHostnames",
    "EnableDnsSupport",
    "EnableNetworkAddressUsageMetrics",
    "EnableResourceNameDnsARecordOnLaunch",
    "MapPublicIpOnLaunch",
    "MultiAttachEnabled",
    "SourceDestCheck",
];
/// The parameters and attributes that must be plain decimal numbers.
const INTEGERS: &[&str] = &["HttpPutResponseHopLimit", "Iops", "Size", "Throughput"];
/// The operations whose parameter is `TagSpecifications` instead of `TagSpecification`.
const PLURAL_TAGS: &[&str] = &[
    "CreateCapacityReservation",
    "CreateNetworkingFlexCostAllocationPolicy",
    "CreateTransitGatewayMeteringPolicy",
    "CreateTransitGatewayPolicyTable",
    "CreateTransitGatewayRouteTable",
    "CreateTransitGatewayVpcAttachment",
];

/// A list of the groups or accounts that gain or lose access to a snapshot.
struct GranteeList {
    /// The condition key, without the prefix `ec2:`.
    key: &'static str,
    /// The path of the list in the request.
    path: &'static str,
    /// The path of a second list, which counts if `OperationType` is `operation_type`.
    flat_path: &'static str,
    operation_type: &'static str,
}

const GRANTEE_LISTS: &[GranteeList] = &[
    GranteeList {
        key: "Add/group",
        path: "CreateVolumePermission.Add[].Group",
        flat_path: "UserGroup[]",
        operation_type: "Add",
    },
    GranteeList {
        key: "Add/userId",
        path: "CreateVolumePermission.Add[].UserId",
        flat_path: "UserId[]",
        operation_type: "Add",
    },
    GranteeList {
        key: "Remove/group",
        path: "CreateVolumePermission.Remove[].Group",
        flat_path: "UserGroup[]",
        operation_type: "Remove",
    },
    GranteeList {
        key: "Remove/userId",
        path: "CreateVolumePermission.Remove[].UserId",
        flat_path: "UserId[]",
        operation_type: "Remove",
    },
];

/// Rejects parameters that moto would read differently than the gateway.
pub(in crate::services) fn check(request: &Request) -> Result<(), Error> {
    let Encoding::Form(pairs) = &request.encoding else { return Ok(()) };
    let has_parameter = |wanted: &str| pairs.iter().any(|(name, _)| name == wanted);
    for (name, value) in pairs {
        if is_query_protocol_list(name) {
            return Err(invalid(format!("The parameter {} is not recognized", quote(name))));
        }
        check_value(name, value)?;

        match (request.operation(), name.as_str()) {
            ("ModifyInstanceAttribute", "Attribute")
                if !INSTANCE_ATTRIBUTES.contains(&value.as_str()) =>
            {
                return Err(invalid(format!("The attribute {} is not supported", quote(value))));
            }
            ("CreateSecurityGroup", "GroupName") if value.starts_with("sg-") => {
                return Err(invalid("Group names may not be in the format sg-*"));
            }
            // moto ignores the ID, which would still satisfy a condition.
            ("CreateVolume", "AvailabilityZoneId") if has_parameter("AvailabilityZone") => {
                return Err(invalid("Specify either AvailabilityZone or AvailabilityZoneId"));
            }
            ("DescribeSecurityGroupRules" | "DescribeSecurityGroups", _) => check_filter(value)?,
            _ => {}
        }
    }
    tag_keys(&request.body)?;
    Ok(())
}

/// Returns whether a parameter is a list element in the form of the Query protocol, such as
/// `Tag.member.1` or `Tags.Tag.1`. moto ignores these in EC2, whose form is `Tag.1`.
fn is_query_protocol_list(name: &str) -> bool {
    let has_index = name.contains(|c: char| c.is_ascii_digit());
    let mut adjacent_segments = name.split('.').zip(name.split('.').skip(1));
    has_index
        && adjacent_segments.any(|(list, item)| {
            matches!(item, "entry" | "member") || list.strip_suffix('s') == Some(item)
        })
}

/// Rejects a complex filter. moto compiles it as a regular expression, which can block all clients.
fn check_filter(value: &str) -> Result<(), Error> {
    let operators = value.matches(['*', '+', '?', '{', '|']).count();
    if operators > 3 || (operators > 0 && value.contains(')')) {
        return Err(invalid(format!("The filter {} is too complex", quote(value))));
    }
    Ok(())
}

/// Requires the plain form of a value. moto also accepts `1_0`, and reads `no` as false.
fn check_value(name: &str, value: &str) -> Result<(), Error> {
    let is_valid = if INTEGERS.contains(&name) {
        value.parse::<u64>().is_ok_and(|number| number.to_string() == value)
    } else {
        !BOOLEANS.contains(&name) || value.parse::<bool>().is_ok()
    };
    if is_valid { Ok(()) } else { Err(invalid(format!("{name} cannot be {}", quote(value)))) }
}

/// Returns the condition keys for the list of tags in a structure.
pub(in crate::services) fn tag_keys(parent: &Value) -> Result<Context, Error> {
    let is_too_long = |text: &str| text.chars().count() > VALUE_CHARS_MAX;
    let mut context = Context::new();
    let mut names = Vec::new();
    for tag in parent.items("Tag")? {
        let name = tag.required("Key")?.text()?;
        let value = tag.optional_text("Value")?.unwrap_or_default();
        let is_reserved = name.to_ascii_lowercase().starts_with("aws:");
        if name.is_empty() || is_reserved || is_too_long(name) || is_too_long(value) {
            return Err(invalid(format!("The tag {} is empty, reserved or too long", quote(name))));
        }
        if names.len() == TAGS_MAX {
            return Err(Error::service(400, "TagLimitExceeded", "A resource can have 50 tags"));
        }
        context.insert(global_keys::tag_key(REQUEST_TAG, name), vec![value.to_owned()]);
        names.push(name.to_owned());
    }

    require_distinct(names.iter().map(String::as_str))?;
    if !names.is_empty() {
        context.insert(TAG_KEYS.to_owned(), names);
    }
    Ok(context)
}

/// The tags that a request gives to its new resources of one type.
pub(super) struct TagSpecification<'a> {
    pub resource_type: &'a str,
    /// The condition keys for the tags.
    pub keys: Context,
}

impl<'a> TagSpecification<'a> {
    fn parse(value: &'a Value) -> Result<Self, Error> {
        let resource_type = names::check(value.required("ResourceType")?.text()?, "-")?;
        Ok(Self { resource_type, keys: tag_keys(value)? })
    }
}

/// Returns the keys for the tags of new resources, by resource type.
pub(super) fn creation_tags(request: &Request) -> Result<BTreeMap<&str, Context>, Error> {
    let is_plural = PLURAL_TAGS.contains(&request.operation());
    let member = if is_plural { "TagSpecifications" } else { "TagSpecification" };

    let mut by_type = BTreeMap::new();
    for value in request.body.items(member)? {
        let TagSpecification { resource_type, keys } = TagSpecification::parse(value)?;
        // moto often applies only the first.
        if by_type.insert(resource_type, keys).is_some() {
            return Err(invalid("The same resource type may not be specified more than once"));
        }
    }
    Ok(by_type)
}

/// Returns the tag specifications in a Spot Fleet's configuration. A type can occur once for each
/// launch specification.
pub(super) fn spot_fleet_tags(request: &Request) -> Result<Vec<TagSpecification<'_>>, Error> {
    let Some(config) = request.body.member("SpotFleetRequestConfig")? else {
        return Ok(Vec::new());
    };
    let mut values: Vec<&Value> = config.items("TagSpecification")?.iter().collect();
    for launch in config.items("LaunchSpecifications")? {
        values.extend(launch.items("TagSpecificationSet")?);
    }
    values.into_iter().map(TagSpecification::parse).collect()
}

/// An attribute that a request sets.
#[derive(PartialEq)]
pub(super) struct Attribute<'a> {
    /// The name as in a condition key, such as `InstanceType`.
    pub name: String,
    /// `None` if the value is a structure, is long, or must stay out of logs.
    value: Option<&'a str>,
}

impl<'a> Attribute<'a> {
    fn new(name: &str, value: Option<&'a Value>) -> Result<Self, Error> {
        let (initial, rest) = name.split_at_checked(1).unwrap_or_default();
        let name = format!("{}{rest}", initial.to_ascii_uppercase());
        let Some(Value::String(text)) = value else { return Ok(Self { name, value: None }) };
        check_value(&name, text)?;

        let is_hidden = name == "UserData" || text.len() > VALUE_CHARS_MAX;
        Ok(Self { name, value: if is_hidden { None } else { Some(text) } })
    }

    /// Sets the key `ec2:Attribute/NAME`, or declares it unknown.
    pub(super) fn set_value_key(&self, permission: &mut Permission) {
        let name = &self.name;
        match self.value {
            Some(value) => set_key(&mut permission.context, &format!("Attribute/{name}"), value),
            None => permission.set_unknown(&format!("ec2:Attribute/{name}")),
        }
    }
}

/// Returns the attributes that a request sets on the resource `id`.
pub(super) fn attributes<'a>(request: &'a Request, id: &str) -> Result<Vec<Attribute<'a>>, Error> {
    let mut attributes = Vec::new();
    if request.operation() == "ModifyInstanceAttribute"
        && !MOTO_ATTRIBUTES.iter().any(|path| has_text(request, path))
    {
        attributes.push(Attribute::new("GroupId", None)?);
    }

    // Such an operation takes `Attribute=NAME&Value=VALUE`, or `NAME.Value=VALUE`.
    let is_generic = request.operation().ends_with("Attribute");
    for (member, value) in request.body.map()? {
        let is_own_id =
            member.ends_with("Id") && matches!(value, Value::String(text) if text == id);
        if is_own_id || NOT_ATTRIBUTES.contains(&member.as_str()) {
            continue;
        }
        attributes.push(match (member.as_str(), value) {
            ("Attribute", _) if is_generic => {
                Attribute::new(names::check(value.text()?, "")?, request.member("Value")?)?
            }
            // moto shares the resource, whichever attribute the request names.
            ("OperationType", _) if id.starts_with("snap-") => {
                Attribute::new("CreateVolumePermission", None)?
            }
            ("OperationType", _) => Attribute::new("LaunchPermission", None)?,
            (name, Value::Map(members)) if is_generic => {
                Attribute::new(name, members.get("Value"))?
            }
            (name, _) => Attribute::new(name, Some(value))?,
        });
    }

    if attributes.len() > ATTRIBUTES_MAX {
        return Err(invalid("The request has too many members"));
    }
    Ok(attributes)
}

/// Returns whether the first value at a path is a string.
fn has_text(request: &Request, path: &str) -> bool {
    let Ok(values) = request.values(path) else { return false };
    values.first().is_some_and(|value| value.text().is_ok())
}

/// Returns a key for each account or group that gains or loses access to a snapshot.
pub(super) fn grantees(request: &Request) -> Result<Vec<Key>, Error> {
    let operation_type = request.text("OperationType")?.unwrap_or_default();
    let mut keys = Vec::new();
    for list in GRANTEE_LISTS {
        let mut grantees = request.values(list.path)?;
        let flat = request.values(list.flat_path)?;
        if operation_type.eq_ignore_ascii_case(list.operation_type) {
            grantees.extend(flat);
        }
        for grantee in grantees {
            keys.push(Key::new(list.key, names::check(grantee.text()?, "")?));
        }
    }
    Ok(keys)
}

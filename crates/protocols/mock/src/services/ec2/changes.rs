//! The condition keys for the tags and attributes that an EC2 request sets.

use std::collections::BTreeMap;

use tidegate_gateway_protocol::Error;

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
const INSTANCE_ATTRIBUTES: &str = "disableApiStop disableApiTermination ebsOptimized enaSupport \
    instanceInitiatedShutdownBehavior instanceType kernel ramdisk sourceDestCheck sriovNetSupport \
    userData";
/// The members that moto implements. Without one, it replaces the instance's security groups.
const MOTO_ATTRIBUTES: &str = "Attribute BlockDeviceMapping[].Ebs.DeleteOnTermination \
    DisableApiStop.Value DisableApiTermination.Value EbsOptimized.Value InstanceType.Value \
    Kernel.Value SourceDestCheck.Value UserData.Value";
/// The members of a modification that are not attributes, besides the ID of its resource.
const NOT_ATTRIBUTES: &str = "Action ClientToken DryRun LaunchTemplateName UserGroup UserId Value \
    Version";
const BOOLEANS: &str = "AssignIpv6AddressOnCreation DisableApiStop DisableApiTermination \
    EbsOptimized EnableDnsHostnames EnableDnsSupport EnableNetworkAddressUsageMetrics \
    EnableResourceNameDnsARecordOnLaunch MapPublicIpOnLaunch MultiAttachEnabled SourceDestCheck";
const INTEGERS: &str = "HttpPutResponseHopLimit Iops Size Throughput";
/// The operations whose parameter is `TagSpecifications` instead of `TagSpecification`.
const PLURAL_TAGS: &str = "CreateCapacityReservation CreateNetworkingFlexCostAllocationPolicy \
    CreateTransitGatewayMeteringPolicy CreateTransitGatewayPolicyTable \
    CreateTransitGatewayRouteTable CreateTransitGatewayVpcAttachment";

pub(super) fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

pub(in crate::services) fn key(name: &str, value: &str) -> (String, Vec<String>) {
    (format!("ec2:{name}"), vec![value.to_owned()])
}

/// Rejects parameters that moto would read differently than the gateway.
pub(in crate::services) fn check(request: &Request) -> Result<(), Error> {
    let Encoding::Form(pairs) = &request.encoding else { return Ok(()) };
    for (name, value) in pairs {
        // moto ignores lists in the form of the Query protocol.
        let is_wrapped = name.split('.').zip(name.split('.').skip(1)).any(|(list, item)| {
            matches!(item, "entry" | "member") || list.strip_suffix('s') == Some(item)
        });
        if is_wrapped && name.contains(|c: char| c.is_ascii_digit()) {
            return Err(invalid(format!("The parameter {} is not recognized", quote(name))));
        }
        check_value(name, value)?;
        match (request.operation(), name.as_str()) {
            ("ModifyInstanceAttribute", "Attribute") if !has(INSTANCE_ATTRIBUTES, value) => {
                return Err(invalid(format!("The attribute {} is not supported", quote(value))));
            }
            ("CreateSecurityGroup", "GroupName") if value.starts_with("sg-") => {
                return Err(invalid("Group names may not be in the format sg-*"));
            }
            // moto ignores the ID, which would still satisfy a condition.
            ("CreateVolume", "AvailabilityZoneId")
                if pairs.iter().any(|pair| pair.0 == "AvailabilityZone") =>
            {
                return Err(invalid("Specify either AvailabilityZone or AvailabilityZoneId"));
            }
            // moto compiles these filters as regular expressions, which can block all clients.
            ("DescribeSecurityGroupRules" | "DescribeSecurityGroups", _) => {
                let choices = value.matches(['*', '+', '?', '{', '|']).count();
                if choices > 3 || (choices > 0 && value.contains(')')) {
                    return Err(invalid(format!("The filter {} is too complex", quote(value))));
                }
            }
            _ => {}
        }
    }
    tags(&request.body).map(drop)
}

/// Requires the plain form of a value. moto also accepts `1_0`, and reads `no` as false.
fn check_value(name: &str, value: &str) -> Result<(), Error> {
    let is_valid = if has(INTEGERS, name) {
        value.parse::<u64>().is_ok_and(|number| number.to_string() == value)
    } else {
        !has(BOOLEANS, name) || value.parse::<bool>().is_ok()
    };
    if is_valid { Ok(()) } else { Err(invalid(format!("{name} cannot be {}", quote(value)))) }
}

/// Returns the keys for the list of tags in a structure.
pub(in crate::services) fn tags(parent: &Value) -> Result<Context, Error> {
    let (mut context, mut keys) = (Context::new(), Vec::new());
    for tag in parent.items("Tag")? {
        let name = tag.required("Key")?.text()?;
        let value = tag.optional_text("Value")?.unwrap_or_default();
        let is_long = [name, value].iter().any(|text| text.chars().count() > VALUE_CHARS_MAX);
        if is_long || name.is_empty() || name.to_ascii_lowercase().starts_with("aws:") {
            return Err(invalid(format!("The tag {} is empty, reserved or too long", quote(name))));
        }
        if keys.len() == TAGS_MAX {
            return Err(Error::service(400, "TagLimitExceeded", "A resource can have 50 tags"));
        }
        context.insert(format!("aws:RequestTag/{name}"), vec![value.to_owned()]);
        keys.push(name.to_owned());
    }
    require_distinct(keys.iter().map(String::as_str))?;
    context.extend((!keys.is_empty()).then(|| ("aws:TagKeys".to_owned(), keys)));
    Ok(context)
}

/// Returns the keys for the tags of new resources, by resource type.
pub(super) fn creation_tags(request: &Request) -> Result<BTreeMap<&str, Context>, Error> {
    let mut all = BTreeMap::new();
    let is_plural = has(PLURAL_TAGS, request.operation());
    let member = if is_plural { "TagSpecifications" } else { "TagSpecification" };
    for specification in request.body.items(member)? {
        let kind = names::check(specification.required("ResourceType")?.text()?, "-")?;
        // moto often applies only the first.
        if all.insert(kind, tags(specification)?).is_some() {
            return Err(invalid("The same resource type may not be specified more than once"));
        }
    }
    Ok(all)
}

/// Returns the resource type and the keys of each tag specification in a Spot Fleet's
/// configuration. A type can occur once for each launch specification.
pub(super) fn spot_fleet_tags(request: &Request) -> Result<Vec<(&str, Context)>, Error> {
    let Some(config) = request.body.member("SpotFleetRequestConfig")? else {
        return Ok(Vec::new());
    };
    let mut specifications: Vec<&Value> = config.items("TagSpecification")?.iter().collect();
    for launch in config.items("LaunchSpecifications")? {
        specifications.extend(launch.items("TagSpecificationSet")?);
    }
    let mut all = Vec::new();
    for specification in specifications {
        let kind = names::check(specification.required("ResourceType")?.text()?, "-")?;
        all.push((kind, tags(specification)?));
    }
    Ok(all)
}

/// Returns the attributes that a request sets on the resource `id`. A value is `None` if it is a
/// structure, is long, or must stay out of logs.
pub(super) fn attributes<'a>(
    request: &'a Request,
    id: &str,
) -> Result<Vec<(String, Option<&'a str>)>, Error> {
    let (mut all, is_generic) = (Vec::new(), request.operation().ends_with("Attribute"));
    let is_set = |path: &str| {
        request.values(path).is_ok_and(|all| all.first().is_some_and(|v| v.text().is_ok()))
    };
    if request.operation() == "ModifyInstanceAttribute" && !MOTO_ATTRIBUTES.split(' ').any(is_set) {
        all.push(("GroupId".to_owned(), None));
    }
    for (name, value) in request.body.map()? {
        let (name, value) = match (name.as_str(), value) {
            (name, _) if has(NOT_ATTRIBUTES, name) => continue,
            (name, Value::String(text)) if name.ends_with("Id") && text == id => continue,
            ("Attribute", _) if is_generic => {
                (names::check(value.text()?, "")?, request.member("Value")?)
            }
            // moto shares the resource, whichever attribute the request names.
            ("OperationType", _) if id.starts_with("snap-") => ("CreateVolumePermission", None),
            ("OperationType", _) => ("LaunchPermission", None),
            (name, Value::Map(map)) if is_generic => (name, map.get("Value")),
            (name, _) => (name, Some(value)),
        };
        let (first, rest) = name.split_at_checked(1).unwrap_or_default();
        let name = format!("{}{rest}", first.to_ascii_uppercase());
        let text = value.and_then(|value| value.text().ok());
        text.map_or(Ok(()), |text| check_value(&name, text))?;
        let text = text.filter(|text| name != "UserData" && text.len() <= VALUE_CHARS_MAX);
        all.push((name, text));
    }
    if all.len() > ATTRIBUTES_MAX {
        Err(invalid("The request has too many members"))
    } else {
        Ok(all)
    }
}

/// Returns a key for each account or group that gains or loses access to a snapshot.
pub(super) fn grantees(request: &Request) -> Result<Vec<(String, Vec<String>)>, Error> {
    let mut all = Vec::new();
    for verb in ["Add", "Remove"] {
        let is_flat = request.text("OperationType")?.is_some_and(|t| t.eq_ignore_ascii_case(verb));
        for (name, nested, flat) in
            [("group", "Group", "UserGroup[]"), ("userId", "UserId", "UserId[]")]
        {
            let mut values =
                request.values(&format!("CreateVolumePermission.{verb}[].{nested}"))?;
            values.extend(request.values(flat)?.into_iter().filter(|_| is_flat));
            for value in values {
                all.push(key(&format!("{verb}/{name}"), names::check(value.text()?, "")?));
            }
        }
    }
    Ok(all)
}

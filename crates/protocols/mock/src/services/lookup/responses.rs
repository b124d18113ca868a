//! Reduces the successful response of each kind of look-up to the entries of a [`Found`].
//!
//! A set, such as the regions of a key, is stored as entries with empty values.

use roxmltree::Node;
use tidegate_gateway_protocol::Error;

use super::{Found, MAIN_ENTRY, PRIMARY_REGION, TABLE_KEY};
use crate::services::{
    rewrite::{child_text, parse_xml},
    unmapped,
    value::Value,
};

/// The name of a table itself in the entries that are named after an index.
const NO_INDEX: &str = "";

/// Returns the string at a path of a JSON response as the [`MAIN_ENTRY`].
pub(super) fn single_value(body: &[u8], path: &[&str]) -> Result<Found, Error> {
    let response = Value::parse(body)?;
    let mut value = &response;
    for member in path {
        value = value.required(member)?;
    }
    Ok(Found::from([(MAIN_ENTRY.to_owned(), value.text()?.to_owned())]))
}

/// Maps the path of each text in an EC2 response to that text, as in `subnetSet.1.vpcId`.
pub(super) fn ec2(body: &[u8]) -> Result<Found, Error> {
    let document = parse_xml(body)?;
    let mut found = Found::new();
    let mut pending = vec![(String::new(), document.root_element())];
    while let Some((prefix, parent)) = pending.pop() {
        for (position, node) in (1..).zip(parent.children().filter(Node::is_element)) {
            let name = node.tag_name().name();
            let is_list_item =
                name == "item" || (name == "groupId" && prefix.ends_with("groupSet."));
            let path = if is_list_item {
                format!("{prefix}{position}")
            } else {
                format!("{prefix}{name}")
            };

            if node.first_element_child().is_some() {
                pending.push((format!("{path}."), node));
            } else if let Some(text) = node.text() {
                found.insert(path, text.to_owned());
            } else if path.ends_with(".noDevice") {
                // Unlike other elements, this one has a meaning when it is empty.
                found.insert(path, String::new());
            }
        }
    }
    Ok(found)
}

/// Returns whether an error response of EC2 reports a missing resource.
pub(super) fn is_ec2_not_found(body: &[u8]) -> bool {
    let Ok(response) = ec2(body) else { return false };
    response.get("Errors.Error.Code").is_some_and(|code| code.contains("NotFound"))
}

/// Returns the set of a key's aliases from the response of `ListAliases`.
pub(super) fn key_aliases(body: &[u8]) -> Result<Found, Error> {
    let listing = Value::parse(body)?;
    if listing.member("NextMarker")?.is_some() {
        return Err(unmapped("the key has too many aliases"));
    }
    set_of(listing.required("Aliases")?.list()?, "AliasName")
}

/// Returns the set of a multi-Region key's regions from the response of `DescribeKey`.
pub(super) fn key_regions(body: &[u8]) -> Result<Found, Error> {
    let response = Value::parse(body)?;
    let Some(keys) = response.required("KeyMetadata")?.member("MultiRegionConfiguration")? else {
        return Ok(Found::new());
    };
    let replicas = keys.items("ReplicaKeys")?;
    set_of(replicas.iter().chain([keys.required("PrimaryKey")?]), "Region")
}

/// Returns the set of the values that one member has in `items`.
fn set_of<'a>(items: impl IntoIterator<Item = &'a Value>, member: &str) -> Result<Found, Error> {
    let mut found = Found::new();
    for item in items {
        found.insert(item.required(member)?.text()?.to_owned(), String::new());
    }
    Ok(found)
}

/// Reads the attributes of an SNS resource, or a page of `ListSubscriptionsByTopic`. In a page,
/// `PROTOCOL ENDPOINT` maps to a subscription's ARN, and the [`MAIN_ENTRY`] is the next token.
pub(in crate::services) fn sns_entries(body: &[u8]) -> Result<Found, Error> {
    let document = parse_xml(body)?;
    let mut found = Found::new();
    for node in document.descendants() {
        let field = |name| child_text(node, name).to_owned();
        match node.tag_name().name() {
            "entry" => {
                found.insert(field("key"), field("value"));
            }
            "member" => {
                let destination = format!("{} {}", field("Protocol"), field("Endpoint"));
                found.insert(destination, field("SubscriptionArn"));
            }
            "NextToken" => {
                if let Some(token) = node.text() {
                    found.insert(MAIN_ENTRY.to_owned(), token.to_owned());
                }
            }
            _ => {}
        }
    }
    Ok(found)
}

/// Reads the response of `DescribeSecret`. The result has the ARN as its [`MAIN_ENTRY`], the
/// [`PRIMARY_REGION`] of a replicated secret, and the set of the IDs of pending versions.
pub(super) fn secret(body: &[u8]) -> Result<Found, Error> {
    let description = Value::parse(body)?;
    let mut found = Found::new();
    if let Some(versions) = description.member("VersionIdsToStages")? {
        for (id, stages) in versions.map()? {
            if stages.list()?.iter().any(|stage| matches!(stage.text(), Ok("AWSPENDING"))) {
                found.insert(id.clone(), String::new());
            }
        }
    }
    if let Some(region) = description.optional_text(PRIMARY_REGION)? {
        found.insert(PRIMARY_REGION.to_owned(), region.to_owned());
    }
    found.insert(MAIN_ENTRY.to_owned(), description.required("ARN")?.text()?.to_owned());
    Ok(found)
}

/// Reads the response of `DescribeTable`. The name of each index maps to its partition key, and the
/// [`MAIN_ENTRY`] is that of the table. The result also has the [`TABLE_KEY`], and the entries that
/// [`is_projected`] reads.
pub(super) fn table(body: &[u8]) -> Result<Found, Error> {
    let response = Value::parse(body)?;
    let table = response.required("Table")?;

    let mut found = Found::new();
    add_schema(&mut found, NO_INDEX, table)?;
    for member in ["GlobalSecondaryIndexes", "LocalSecondaryIndexes"] {
        for index in table.items(member)? {
            add_schema(&mut found, index.required("IndexName")?.text()?, index)?;
        }
    }

    let kms_key = match table.member("SSEDescription")? {
        Some(encryption) => encryption.optional_text("KMSMasterKeyArn")?,
        None => None,
    };
    found.insert(TABLE_KEY.to_owned(), kms_key.unwrap_or_default().to_owned());
    Ok(found)
}

/// Adds the partition key and the projected attributes of a table or one of its indexes.
fn add_schema(found: &mut Found, index: &str, schema: &Value) -> Result<(), Error> {
    for key in schema.required("KeySchema")?.list()? {
        let attribute = key.required("AttributeName")?.text()?;
        found.insert(attribute_entry(index, attribute), String::new());
        if key.required("KeyType")?.text()? == "HASH" {
            // An upstream may accept a schema that AWS would reject.
            if found.insert(index.to_owned(), attribute.to_owned()).is_some() {
                return Err(unmapped("the table has several partition keys"));
            }
        }
    }

    let Some(projection) = schema.member("Projection")? else { return Ok(()) };
    match projection.optional_text("ProjectionType")? {
        Some("ALL") => {
            found.insert(full_projection_entry(index), String::new());
        }
        Some("INCLUDE") => {
            for attribute in projection.items("NonKeyAttributes")? {
                found.insert(attribute_entry(index, attribute.text()?), String::new());
            }
        }
        _ => {}
    }
    Ok(())
}

/// Returns whether an index contains an attribute. Every index contains the table's keys.
pub(in crate::services) fn is_projected(table: &Found, index: &str, attribute: &str) -> bool {
    table.contains_key(&full_projection_entry(index))
        || table.contains_key(&attribute_entry(index, attribute))
        || table.contains_key(&attribute_entry(NO_INDEX, attribute))
}

/// Returns the entry that is present if an index has an attribute as a key, or includes it.
fn attribute_entry(index: &str, attribute: &str) -> String {
    format!("{index}/{attribute}")
}

/// Returns the entry that is present if an index contains all attributes.
fn full_projection_entry(index: &str) -> String {
    format!("{index}:all")
}

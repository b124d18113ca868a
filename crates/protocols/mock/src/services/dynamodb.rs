//! The condition keys of DynamoDB's fine-grained access control.
//!
//! Keys are computed for each table of a batch and each item of a transaction.

use std::collections::BTreeSet;

use base64::{Engine, engine::general_purpose::STANDARD};
use tidegate_gateway_protocol::Error;

use super::{
    convert::Evaluator,
    expression::{self, Kind},
    invalid,
    lookup::{Stop, Subject},
    names,
    template::{Context, Resource},
    value::Value,
};

/// Members that map attribute names to values or conditions.
const ATTRIBUTE_MAPS: [&str; 7] =
    ["Key", "Item", "AttributeUpdates", "Expected", "KeyConditions", "QueryFilter", "ScanFilter"];

/// The members that contain expressions.
const EXPRESSIONS: [(&str, Kind); 5] = [
    ("ConditionExpression", Kind::Condition),
    ("FilterExpression", Kind::Condition),
    ("KeyConditionExpression", Kind::Condition),
    ("ProjectionExpression", Kind::Projection),
    ("UpdateExpression", Kind::Update),
];

const RETURN_VALUES: &str = "dynamodb:ReturnValues";
const SELECT: &str = "dynamodb:Select";

/// Returns the items and keys in one table's part of a `BatchWriteItem` request.
fn written_items(writes: &[Value]) -> Result<Vec<&Value>, Error> {
    let mut items = Vec::new();
    for write in writes {
        items.push(match (write.member("PutRequest")?, write.member("DeleteRequest")?) {
            (Some(put), None) => put.required("Item")?,
            (None, Some(delete)) => delete.required("Key")?,
            _ => return Err(invalid("A write must have either a PutRequest or a DeleteRequest")),
        });
    }
    Ok(items)
}

/// Returns the values of `dynamodb:LeadingKeys`. There is at least one, because `ForAllValues`
/// is true for a missing key.
pub(super) fn leading_keys(
    evaluator: &Evaluator<'_>,
    action: &str,
    resource: &Resource<'_>,
) -> Result<Vec<String>, Stop> {
    let (table, index) = names::table(&resource.arn)?;
    // The name of the partition key.
    let key = evaluator.look_up(Subject::Table(table.to_owned()), index)??;
    let request = resource.element;
    let items = match action {
        "dynamodb:Query" => {
            let partition = key_text(queried_partition(request, key)?)?;
            pin_key_condition(evaluator, request)?;
            return Ok(vec![partition]);
        }
        // moto would change the attribute, and report the item as one of another partition.
        "dynamodb:UpdateItem" if updates_attribute(request, key)? => {
            let message = format!("Cannot update attribute {key}. It is part of the key");
            return Err(invalid(message).into());
        }
        "dynamodb:BatchWriteItem" => written_items(request.list()?)?,
        "dynamodb:BatchGetItem" => request.required("Keys")?.list()?.iter().collect(),
        "dynamodb:PutItem" => vec![request.required("Item")?],
        _ => vec![request.required("Key")?],
    };

    let missing = || invalid("The request has no value for the partition key");
    let mut values = BTreeSet::new();
    for item in items {
        values.insert(key_text(item.map()?.get(key).ok_or_else(missing)?)?);
    }
    if values.is_empty() { Err(missing().into()) } else { Ok(values.into_iter().collect()) }
}

/// Returns whether the legacy member `AttributeUpdates` changes an attribute.
fn updates_attribute(request: &Value, name: &str) -> Result<bool, Error> {
    let updates = request.member("AttributeUpdates")?.map(Value::map).transpose()?;
    Ok(updates.is_some_and(|updates| updates.contains_key(name)))
}

/// Forwards the key condition with plain spaces. moto reads other whitespace as a part of a value.
fn pin_key_condition(evaluator: &Evaluator<'_>, request: &Value) -> Result<(), Error> {
    const MEMBER: &str = "KeyConditionExpression";
    if let Some(text) = request.optional_text(MEMBER)? {
        let text = text.trim_ascii().replace(|c: char| c.is_ascii_whitespace(), " ");
        evaluator.pinned.borrow_mut().insert(MEMBER.to_owned(), Value::String(text));
    }
    Ok(())
}

/// Returns the value that a `Query` requires for the partition key `key`.
fn queried_partition<'a>(request: &'a Value, key: &str) -> Result<&'a Value, Error> {
    match (request.optional_text("KeyConditionExpression")?, request.member("KeyConditions")?) {
        (Some(text), None) => return expression::partition_value(request, text, key),
        (None, Some(conditions)) => {
            if let Some(condition) = conditions.map()?.get(key)
                && condition.required("ComparisonOperator")?.text()? == "EQ"
                && let [value] = condition.required("AttributeValueList")?.list()?
            {
                return Ok(value);
            }
        }
        _ => {}
    }
    Err(invalid("The key condition does not select exactly one partition"))
}

/// Returns the canonical text of a key, so that another spelling cannot evade a `Deny`.
fn key_text(value: &Value) -> Result<String, Error> {
    let malformed = || invalid("A partition key must be one string, number or binary value");
    let mut entries = value.map()?.iter();
    let (Some((data_type, Value::String(text))), None) = (entries.next(), entries.next()) else {
        return Err(malformed());
    };
    match data_type.as_str() {
        "S" => Ok(text.clone()),
        "N" => canonical_number(text).ok_or_else(malformed),
        "B" if STANDARD.decode(text).is_ok() => Ok(text.clone()),
        _ => Err(malformed()),
    }
}

/// Writes a decimal number without an exponent or redundant zeros.
pub(super) fn canonical_number(text: &str) -> Option<String> {
    // DynamoDB's numbers are between 1E-130 and 1E+126.
    const PADDING: usize = 200;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let sign = if mantissa.starts_with('-') { "-" } else { "" };
    let mantissa = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    // The exponent moves the decimal point within digits that have zeros on both sides.
    let point = (PADDING + whole.len()).checked_add_signed(exponent.parse().ok()?)?;
    let padded = format!("{0}{digits}{0}", "0".repeat(PADDING));
    let (whole, fraction) = padded.split_at_checked(point)?;
    Some(match (whole.trim_start_matches('0'), fraction.trim_end_matches('0')) {
        ("", "") => "0".to_owned(),
        (whole, "") => format!("{sign}{whole}"),
        (whole, fraction) => format!("{sign}{whole:0>1}.{fraction}"),
    })
}

/// Returns the values of `dynamodb:Attributes`: every top-level attribute that a request names.
pub(super) fn attributes(request: &Value) -> Result<Vec<String>, Error> {
    let mut names = BTreeSet::new();
    // The maps whose keys are attribute names.
    let mut maps = Vec::new();
    if let Value::List(writes) = request {
        maps = written_items(writes)?;
    } else {
        expression::check_placeholders(request)?;
        maps.extend(request.items("Keys")?);
        for member in ATTRIBUTE_MAPS {
            maps.extend(request.member(member)?);
        }
        for name in request.items("AttributesToGet")? {
            names.insert(name.text()?);
        }
        for (member, kind) in EXPRESSIONS {
            names.extend(expression::attributes(request, member, kind)?);
        }
    }
    for map in maps {
        names.extend(map.map()?.keys().map(String::as_str));
    }
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// Adds the keys that have a value even if the request omits the parameter. Policies test these
/// with `IfExists`, so a missing key would expose all attributes.
pub(super) fn add_implied_keys(
    operation: &str,
    action: &str,
    resource: &Resource<'_>,
    context: &mut Context,
) -> Result<(), Error> {
    if operation.starts_with("Transact") {
        set_default(context, "dynamodb:EnclosingOperation", operation);
    }
    match action.trim_start_matches("dynamodb:") {
        "GetItem" | "BatchGetItem" | "Query" | "Scan" => add_select(operation, resource, context)?,
        "PutItem" | "UpdateItem" | "DeleteItem" => set_default(context, RETURN_VALUES, "NONE"),
        _ => {}
    }

    // The error for a failed condition then contains the whole item. The request's own
    // `ReturnValues` does not count in a transaction, which has no such parameter.
    let has_all_new = |values: &Vec<String>| values.iter().any(|value| value == "ALL_NEW");
    if action != "dynamodb:BatchWriteItem"
        && resource.element.optional_text("ReturnValuesOnConditionCheckFailure")? == Some("ALL_OLD")
        && !context.get(RETURN_VALUES).is_some_and(has_all_new)
    {
        context.insert(RETURN_VALUES.to_owned(), vec!["ALL_OLD".to_owned()]);
    }
    Ok(())
}

/// Sets `dynamodb:Select` to the attributes that the upstream returns for a read.
fn add_select(
    operation: &str,
    resource: &Resource<'_>,
    context: &mut Context,
) -> Result<(), Error> {
    let request = resource.element;
    let has_expression = request.member("ProjectionExpression")?.is_some();
    let has_list = request.member("AttributesToGet")?.is_some_and(|list| !list.is_empty());
    let is_specific = request.optional_text("Select")? == Some("SPECIFIC_ATTRIBUTES");
    if is_specific && !has_expression && !has_list {
        return Err(invalid("SPECIFIC_ATTRIBUTES requires a ProjectionExpression"));
    }

    // moto ignores the other projections, and returns whole items.
    let is_projected = match operation {
        "BatchGetItem" => has_expression || has_list,
        "TransactGetItems" => false,
        _ => has_expression,
    };
    let select = if is_projected {
        "SPECIFIC_ATTRIBUTES"
    } else if resource.arn.contains("/index/") {
        "ALL_PROJECTED_ATTRIBUTES"
    } else {
        "ALL_ATTRIBUTES"
    };
    if is_specific {
        context.insert(SELECT.to_owned(), vec![select.to_owned()]);
    } else {
        set_default(context, SELECT, select);
    }
    Ok(())
}

/// Gives a condition key a value unless it has one.
fn set_default(context: &mut Context, key: &str, value: &str) {
    context.entry(key.to_owned()).or_insert_with(|| vec![value.to_owned()]);
}

//! Builds the statement that a Lambda or `EventBridge` permission adds to a resource policy.

use std::collections::BTreeMap;

use tidegate_policy::global_keys;

use crate::{
    accounts::attributes::{first_string, json, string, text},
    resource::Resource,
    value::{Text, Value},
};

/// An attribute of a Lambda permission that becomes a condition.
struct ConditionAttribute {
    attribute: &'static str,
    operator: &'static str,
    key: &'static str,
}

const CONDITION_ATTRIBUTES: [ConditionAttribute; 7] = [
    ConditionAttribute {
        attribute: "source_arn",
        operator: "ArnLike",
        key: global_keys::SOURCE_ARN,
    },
    ConditionAttribute {
        attribute: "source_account",
        operator: "StringEquals",
        key: global_keys::SOURCE_ACCOUNT,
    },
    ConditionAttribute {
        attribute: "principal_org_id",
        operator: "StringEquals",
        key: global_keys::PRINCIPAL_ORG_ID,
    },
    ConditionAttribute {
        attribute: "event_source_token",
        operator: "StringEquals",
        key: "lambda:EventSourceToken",
    },
    ConditionAttribute {
        attribute: "function_url_auth_type",
        operator: "StringEquals",
        key: "lambda:FunctionUrlAuthType",
    },
    ConditionAttribute {
        attribute: "authorization_type",
        operator: "StringEquals",
        key: "lambda:FunctionUrlAuthType",
    },
    ConditionAttribute {
        attribute: "invoked_via_function_url",
        operator: "Bool",
        key: "lambda:InvokedViaFunctionUrl",
    },
];

/// The elements of a statement that differ between permissions and function URLs.
struct Grant {
    sid: Text,
    principal: Text,
    action: Text,
}

/// Returns the statement that a permission or function URL adds to the policy of `target_arn`.
pub(super) fn statement(
    resource: &Resource,
    attributes: &Value,
    target_arn: &Text,
) -> Option<Value> {
    let Grant { sid, principal, action } = grant(resource, attributes)?;
    let has_dot = text::known_parts(&principal).any(|part| part.contains('.'));
    let principal_type = if has_dot && !text::is_arn(&principal) { "Service" } else { "AWS" };

    let mut elements = vec![
        ("Sid", sid.into()),
        ("Effect", "Allow".into()),
        ("Principal", json::object([(principal_type, principal.into())])),
        ("Action", action.into()),
        ("Resource", target_arn.clone().into()),
    ];
    if let Some(conditions) = conditions(attributes) {
        elements.push(("Condition", conditions));
    }
    Some(json::object(elements))
}

fn grant(resource: &Resource, attributes: &Value) -> Option<Grant> {
    // Only a function URL has this attribute.
    match string(attributes, "authorization_type").known() {
        Some("") => Some(Grant {
            sid: first_string(attributes, &["statement_id", "id"])
                .unwrap_or_else(|| resource.address.as_str().into()),
            principal: string(attributes, "principal"),
            action: first_string(attributes, &["action"])
                .unwrap_or_else(|| "events:PutEvents".into()),
        }),
        Some("AWS_IAM") => None,
        // The provider adds this statement for a function URL without authentication.
        _ => Some(Grant {
            sid: "FunctionURLAllowPublicAccess".into(),
            principal: "*".into(),
            action: "lambda:InvokeFunctionUrl".into(),
        }),
    }
}

/// Returns the statement's `Condition` element, if it has one.
fn conditions(attributes: &Value) -> Option<Value> {
    let mut by_operator = BTreeMap::<&str, Vec<(&str, Value)>>::new();
    for ConditionAttribute { attribute, operator, key } in CONDITION_ATTRIBUTES {
        let value = match attributes.get(attribute) {
            Value::Bool(true) => Some("true".into()),
            _ => first_string(attributes, &[attribute]),
        };
        if let Some(value) = value {
            by_operator.entry(operator).or_default().push((key, value.into()));
        }
    }
    for block in attributes.get("condition").items() {
        // These defaults are the only operator and key that EventBridge accepts.
        let operator = block.get("type").known_str().unwrap_or("StringEquals");
        let key = block.get("key").known_str().unwrap_or(global_keys::PRINCIPAL_ORG_ID);
        by_operator.entry(operator).or_default().push((key, string(block, "value").into()));
    }

    if by_operator.is_empty() {
        return None;
    }
    let operators = by_operator.into_iter().map(|(name, tests)| (name, json::object(tests)));
    Some(json::object(operators))
}

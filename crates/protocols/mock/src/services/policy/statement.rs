//! Builds the statement that `AddPermission` adds to the policy of a function, queue or topic.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidegate_gateway_protocol::Error;
use tidegate_policy::global_keys;

use super::document::root;
use crate::services::{Request, accounts::is_account_id, invalid, quote, value::Value};

/// The longest statement ID.
const ID_BYTES_MAX: usize = 100;

/// A parameter of Lambda's `AddPermission` that becomes a condition.
struct FunctionCondition {
    member: &'static str,
    operator: &'static str,
    /// The condition key as clients read it back. Lambda writes some with an uppercase `AWS:`, so
    /// those cannot be the constants of [`global_keys`].
    key: &'static str,
}

const FUNCTION_CONDITIONS: [FunctionCondition; 6] = [
    FunctionCondition {
        member: "EventSourceToken",
        operator: "StringEquals",
        key: "lambda:EventSourceToken",
    },
    FunctionCondition {
        member: "FunctionUrlAuthType",
        operator: "StringEquals",
        key: "lambda:FunctionUrlAuthType",
    },
    FunctionCondition {
        member: "InvokedViaFunctionUrl",
        operator: "Bool",
        key: "lambda:InvokedViaFunctionUrl",
    },
    FunctionCondition {
        member: "PrincipalOrgID",
        operator: "StringEquals",
        key: global_keys::PRINCIPAL_ORG_ID,
    },
    FunctionCondition {
        member: "SourceAccount",
        operator: "StringEquals",
        key: "AWS:SourceAccount",
    },
    FunctionCondition { member: "SourceArn", operator: "ArnLike", key: "AWS:SourceArn" },
];

impl Request {
    /// Builds the statement of an `AddPermission` request.
    pub(super) fn statement(&self, arn: &str, id: &str) -> Result<Json, Error> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if id.len() > ID_BYTES_MAX || !id.chars().all(is_allowed) {
            return Err(invalid(format!("The statement ID {} is not valid", quote(id))));
        }
        if self.service() == "lambda" {
            return function_statement(arn, id, |key| {
                self.member(key)?.map(Value::scalar).transpose()
            });
        }

        let accounts = self.required_list("AWSAccountIds", "AWSAccountId", is_account_id)?;
        let actions = self.required_list("Actions", "ActionName", is_action_name)?;
        let service = self.service().to_ascii_uppercase();
        let principals: Vec<_> = accounts.into_iter().map(root).collect();
        let actions: Vec<_> = actions.iter().map(|name| format!("{service}:{name}")).collect();
        Ok(json!({
            "Sid": id,
            "Effect": "Allow",
            "Principal": {"AWS": one_or_many(&principals)},
            "Action": one_or_many(&actions),
            "Resource": arn,
        }))
    }

    /// Returns a non-empty list that has different names in the JSON and Query protocols.
    fn required_list(
        &self,
        json_name: &str,
        query_name: &str,
        is_valid: fn(&str) -> bool,
    ) -> Result<Vec<&str>, Error> {
        let mut texts = Vec::new();
        if let Some(list) = self.member(json_name)?.or(self.member(query_name)?) {
            for item in list.list()? {
                texts.push(item.text()?);
            }
        }
        if texts.is_empty() || !texts.iter().all(|text| is_valid(text)) {
            return Err(invalid(format!("The parameter {query_name} is missing or not valid")));
        }
        Ok(texts)
    }
}

fn is_action_name(name: &str) -> bool {
    name == "*" || name.bytes().all(|byte| byte.is_ascii_alphabetic())
}

/// Returns a single value as a string, and several as a list.
fn one_or_many(values: &[String]) -> Json {
    match values {
        [value] => json!(value),
        values => json!(values),
    }
}

/// Builds a statement of a function's policy. `get` returns a parameter of `AddPermission`.
pub(crate) fn function_statement<'a>(
    arn: &str,
    id: &str,
    get: impl Fn(&'static str) -> Result<Option<&'a str>, Error>,
) -> Result<Json, Error> {
    let required = |key: &'static str| {
        get(key)?.ok_or_else(|| invalid(format!("The member {key} is required")))
    };
    let principal = match required("Principal")? {
        "*" => json!("*"),
        account if is_account_id(account) => json!({"AWS": root(account)}),
        principal if principal.starts_with("arn:") => json!({"AWS": principal}),
        service => json!({"Service": service}),
    };

    let mut conditions = BTreeMap::<_, serde_json::Map<_, _>>::new();
    for FunctionCondition { member, operator, key } in FUNCTION_CONDITIONS {
        if let Some(value) = get(member)? {
            conditions.entry(operator).or_default().insert(key.to_owned(), value.into());
        }
    }

    let action = required("Action")?;
    let mut statement = json!({
        "Sid": id, "Effect": "Allow", "Principal": principal, "Action": action, "Resource": arn,
    });
    if !conditions.is_empty()
        && let Some(members) = statement.as_object_mut()
    {
        members.insert("Condition".to_owned(), json!(conditions));
    }
    Ok(statement)
}

//! Measures how often a comparison of AWS managed policies has an unknown result.

use serde_json::{Value, json};
use tidegate_policy::aws_managed;

use crate::checks::{CheckError, CheckResult, PolicyType, no_new_access};

/// Returns the policy after `edit` has been applied to each of its allow statements.
fn edited(document: &str, edit: fn(&mut Value)) -> String {
    let mut policy: Value = serde_json::from_str(document).unwrap();
    let statements = match &mut policy["Statement"] {
        Value::Array(statements) => statements.as_mut_slice(),
        statement => core::slice::from_mut(statement),
    };
    statements.iter_mut().filter(|statement| statement["Effect"] == "Allow").for_each(edit);
    policy.to_string()
}

fn remove_action(statement: &mut Value) {
    if let Some(Value::Array(actions)) = statement.get_mut("Action") {
        actions.truncate((actions.len() - 1).max(1));
    }
}

fn narrow_resources(statement: &mut Value) {
    let resources = match statement.get_mut("Resource") {
        Some(Value::Array(resources)) => resources.as_mut_slice(),
        resource => resource.map_or_default(core::slice::from_mut),
    };
    for resource in resources {
        match resource.as_str().unwrap() {
            "*" => *resource = json!("arn:aws:*:*:*:team/${aws:PrincipalTag/team}/*"),
            arn if arn.ends_with('*') => *resource = json!(format!("{arn}-test*")),
            _ => {}
        }
    }
}

fn add_condition(statement: &mut Value) {
    statement["Condition"]["ArnLike"]["aws:PrincipalArn"] = json!("arn:aws:iam::*:role/ci-*");
}

type Edit = fn(&mut Value);

/// Compares each policy, in both directions, with three edits of it and with the next policy.
#[test]
#[ignore = "release check"]
fn unknown_rate_over_managed_policies() {
    let all = aws_managed::all();
    let edits: [(&str, Option<Edit>); 4] = [
        ("remove an action", Some(remove_action)),
        ("narrow the resources", Some(narrow_resources)),
        ("add a condition", Some(add_condition)),
        ("the next policy", None),
    ];
    for (name, edit) in edits {
        let (mut proved, mut refuted, mut unknown) = (0, 0, 0);
        for (policy, next) in all.iter().zip(all.iter().cycle().skip(1)) {
            let other =
                edit.map_or_else(|| next.document.to_string(), |e| edited(&policy.document, e));
            for (old, new) in [(&*policy.document, &*other), (&*other, &*policy.document)] {
                match no_new_access(old, new, PolicyType::Identity, &|| true) {
                    Ok(CheckResult::Pass) => proved += 1,
                    Ok(CheckResult::Fail(_)) => refuted += 1,
                    Ok(CheckResult::Unknown(reason)) => {
                        println!("{}, {name}: {reason}", policy.name);
                        unknown += 1;
                    }
                    Err(error) => {
                        assert_eq!(error, CheckError::NoAllowStatement, "{}", policy.name);
                    }
                }
            }
        }
        println!("{name}: {proved} proved, {refuted} refuted, {unknown} unknown");
        assert!(unknown * 100 < proved + refuted, "more than 1% of the results are unknown");
    }
}

//! Computes the results of `Ref` and `Fn::GetAtt` in a deployed stack.

use std::collections::BTreeMap;

use serde_yaml_ng::Value;
use tidegate_gateway_protocol::Scope;

use super::{
    functions::{Functions, Parameters},
    resource::Resource,
};

/// The service of each type, and the resource in its ARN. `{}` is the name.
const ARNS: [(&str, &str, &str); 16] = [
    ("AWS::DynamoDB::Table", "dynamodb", "table/{}"),
    ("AWS::ECR::Repository", "ecr", "repository/{}"),
    ("AWS::Events::EventBus", "events", "event-bus/{}"),
    ("AWS::Events::Rule", "events", "rule/{}"),
    ("AWS::IAM::InstanceProfile", "iam", "instance-profile/{}"),
    ("AWS::IAM::Role", "iam", "role/{}"),
    ("AWS::IAM::User", "iam", "user/{}"),
    ("AWS::KMS::Key", "kms", "key/{}"),
    ("AWS::Kinesis::Stream", "kinesis", "stream/{}"),
    ("AWS::Lambda::Function", "lambda", "function:{}"),
    ("AWS::Logs::LogGroup", "logs", "log-group:{}:*"),
    ("AWS::S3::Bucket", "s3", "{}"),
    ("AWS::SNS::Topic", "sns", "{}"),
    ("AWS::SQS::Queue", "sqs", "{}"),
    ("AWS::SSM::Parameter", "ssm", "parameter/{}"),
    ("AWS::StepFunctions::StateMachine", "states", "stateMachine:{}"),
];

/// Returns whether a text has something that moto leaves in place of a value that it lacks.
pub fn is_placeholder(text: &str) -> bool {
    ["${", "{{resolve:", "{'", "<moto.", "<bound "].iter().any(|mark| text.contains(mark))
        || text.split([':', '/']).any(|part| part == "None")
}

/// Returns the ARN of the resource of a type that has this physical ID.
pub fn resource_arn(scope: Scope<'_>, kind: &str, id: &str) -> Option<String> {
    let &(_, service, pattern) = ARNS.iter().find(|row| row.0 == kind)?;
    let name = match service {
        "sns" | "sqs" | "states" => id.rsplit([':', '/']).next()?,
        "ssm" => id.trim_start_matches('/'),
        _ => id,
    };
    let region = if matches!(service, "iam" | "s3") { "" } else { scope.region };
    let account = if service == "s3" { "" } else { scope.account };
    let resource = pattern.replace("{}", name);
    Some(format!("arn:{}:{service}:{region}:{account}:{resource}", scope.partition))
}

/// Returns the values that moto `reported`, with those of the `resources` added.
pub(super) fn resolve(
    tree: &Value,
    scope: Scope<'_>,
    reported: &Parameters,
    resources: &BTreeMap<String, Resource>,
) -> Parameters {
    let mut all = reported.clone();
    for text in all.values_mut().flatten().filter(|text| text.rfind(['[', '{']) == Some(0)) {
        // moto reports a list in Python's syntax, which is also YAML.
        if !text.contains('&')
            && let Ok(items) = serde_yaml_ng::from_str::<Vec<String>>(text)
        {
            *text = items.join(",");
        }
    }
    // A rule's ARN depends on its event bus, whose name can depend on another resource.
    for _ in 0..3 {
        let known = all.clone();
        let mut functions = Functions::deployed(tree, scope, &known);
        for (name, Resource { kind, id, .. }) in resources {
            let declared = tree.get("Resources").and_then(|all| all.get(name)?.get("Properties"));
            let mut property = |key: &str| {
                let value = declared.and_then(|all| all.get(key));
                let value = value.filter(|value| !functions.is_absent(value));
                value.map_or(Some(String::new()), |value| functions.text(value))
            };
            let is_bus = kind == "AWS::Events::EventBus";
            let id = if is_bus { property("Name") } else { Some(id.clone()) };
            let Some(id) = id.filter(|id| !id.is_empty() && !is_placeholder(id)) else { continue };
            let prefix = match kind.as_str() {
                "AWS::IAM::InstanceProfile" | "AWS::IAM::Role" | "AWS::IAM::User" => {
                    property("Path")
                }
                "AWS::Events::Rule" => property("EventBusName").map(|bus| {
                    let bus = bus.rsplit(":event-bus/").next().filter(|bus| *bus != "default");
                    format!("{}/", bus.unwrap_or_default())
                }),
                _ => Some(String::new()),
            };
            let path = prefix.map(|prefix| format!("{}{id}", prefix.trim_start_matches('/')));
            let arn = path.and_then(|path| resource_arn(scope, kind, &path));
            let short = arn.as_ref().and(id.rsplit([':', '/']).next()).map(str::to_owned);
            let id = Some(id);
            for (attributes, value) in [
                (".Arn .TopicArn", &arn),
                (".Name .QueueName .TopicName", &short),
                (".KeyId .PolicyArn .QueueUrl .RestApiId", &id),
            ] {
                all.extend(attributes.split(' ').map(|a| (format!("{name}{a}"), value.clone())));
            }
            all.insert(name.clone(), id);
        }
    }
    all
}

/// Returns the outputs that are enabled, and that can be computed from the resolved `values`.
pub(super) fn outputs(
    tree: &Value,
    scope: Scope<'_>,
    values: &Parameters,
) -> BTreeMap<String, String> {
    let (mut functions, mut all) = (Functions::deployed(tree, scope, values), BTreeMap::new());
    for (name, output) in tree.get("Outputs").and_then(Value::as_mapping).into_iter().flatten() {
        if output.get("Condition").is_none_or(|name| functions.condition(name) == Some(true)) {
            let value = output.get("Value").and_then(|value| functions.text(value));
            all.extend(functions.text(name).zip(value));
        }
    }
    all
}

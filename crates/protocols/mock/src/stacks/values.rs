//! Computes the results of `Ref` and `Fn::GetAtt` in a deployed stack.
//!
//! moto reports only the physical ID of each resource, such as its name or URL. Its ARN and other
//! attributes are derived from that ID and from the template.

use std::collections::BTreeMap;

use tidegate_gateway_protocol::Scope;
use tidegate_yaml::Value;

use super::{
    functions::{Functions, Parameters},
    resource::Resource,
    tree::{get_path, section},
};

/// The parts of an ARN that depend only on the resource's type.
struct ArnFormat {
    kind: &'static str,
    service: &'static str,
    /// The text before the name, in the ARN's last field.
    prefix: &'static str,
}

const ARN_FORMATS: [ArnFormat; 16] = [
    ArnFormat { kind: "AWS::DynamoDB::Table", service: "dynamodb", prefix: "table/" },
    ArnFormat { kind: "AWS::ECR::Repository", service: "ecr", prefix: "repository/" },
    ArnFormat { kind: "AWS::Events::EventBus", service: "events", prefix: "event-bus/" },
    ArnFormat { kind: "AWS::Events::Rule", service: "events", prefix: "rule/" },
    ArnFormat { kind: "AWS::IAM::InstanceProfile", service: "iam", prefix: "instance-profile/" },
    ArnFormat { kind: "AWS::IAM::Role", service: "iam", prefix: "role/" },
    ArnFormat { kind: "AWS::IAM::User", service: "iam", prefix: "user/" },
    ArnFormat { kind: "AWS::KMS::Key", service: "kms", prefix: "key/" },
    ArnFormat { kind: "AWS::Kinesis::Stream", service: "kinesis", prefix: "stream/" },
    ArnFormat { kind: "AWS::Lambda::Function", service: "lambda", prefix: "function:" },
    ArnFormat { kind: "AWS::Logs::LogGroup", service: "logs", prefix: "log-group:" },
    ArnFormat { kind: "AWS::S3::Bucket", service: "s3", prefix: "" },
    ArnFormat { kind: "AWS::SNS::Topic", service: "sns", prefix: "" },
    ArnFormat { kind: "AWS::SQS::Queue", service: "sqs", prefix: "" },
    ArnFormat { kind: "AWS::SSM::Parameter", service: "ssm", prefix: "parameter/" },
    ArnFormat {
        kind: "AWS::StepFunctions::StateMachine",
        service: "states",
        prefix: "stateMachine:",
    },
];

/// The attributes that equal a resource's ARN.
const ARN_ATTRIBUTES: [&str; 2] = ["Arn", "TopicArn"];
/// The attributes that equal a resource's name.
const NAME_ATTRIBUTES: [&str; 3] = ["Name", "QueueName", "TopicName"];
/// The attributes that equal a resource's physical ID.
const ID_ATTRIBUTES: [&str; 4] = ["KeyId", "PolicyArn", "QueueUrl", "RestApiId"];

/// The texts that show an unevaluated function, a dynamic reference or a printed Python object.
const PLACEHOLDER_MARKS: [&str; 5] = ["${", "{{resolve:", "{'", "<moto.", "<bound "];

/// The number of passes over the resources. A rule's ARN depends on its event bus, whose name can
/// depend on another resource.
const PASSES: usize = 3;

/// Returns whether a text has something that moto leaves in place of a value that it lacks.
pub fn is_placeholder(text: &str) -> bool {
    PLACEHOLDER_MARKS.iter().any(|mark| text.contains(mark))
        || text.split([':', '/']).any(|part| part == "None")
}

/// Returns the ARN of the resource of a type that has this physical ID.
pub fn resource_arn(scope: Scope<'_>, kind: &str, id: &str) -> Option<String> {
    let &ArnFormat { service, prefix, .. } = ARN_FORMATS.iter().find(|row| row.kind == kind)?;
    let name = match service {
        // The physical ID is an ARN or a URL.
        "sns" | "sqs" | "states" => id.rsplit([':', '/']).next()?,
        "ssm" => id.trim_start_matches('/'),
        _ => id,
    };
    let partition = scope.partition;
    let region = if matches!(service, "iam" | "s3") { "" } else { scope.region };
    let account = if service == "s3" { "" } else { scope.account };
    let suffix = if service == "logs" { ":*" } else { "" };
    Some(format!("arn:{partition}:{service}:{region}:{account}:{prefix}{name}{suffix}"))
}

/// Returns the values that moto `reported`, with those of the `resources` added under the keys `ID`
/// and `ID.ATTRIBUTE`.
pub(super) fn resolve(
    template: &Value,
    scope: Scope<'_>,
    reported: &Parameters,
    resources: &BTreeMap<String, Resource>,
) -> Parameters {
    let mut values = reported.clone();
    for text in values.values_mut().flatten() {
        if let Some(items) = parse_python_list(text) {
            *text = items.join(",");
        }
    }

    for _ in 0..PASSES {
        let known = values.clone();
        let mut functions = Functions::deployed(template, scope, &known);
        for (logical_id, resource) in resources {
            let declared = get_path(template, &["Resources", logical_id, "Properties"]);
            let mut properties = Properties { declared, functions: &mut functions };
            if let Some(attributes) = Attributes::new(scope, resource, &mut properties) {
                attributes.add_to(&mut values, logical_id);
            }
        }
    }
    values
}

/// Parses a list that moto reports in Python's syntax, which is also YAML.
fn parse_python_list(text: &str) -> Option<Vec<String>> {
    // Anchors can expand to megabytes, and a flat list needs none.
    let is_flat = text.rfind(['[', '{']) == Some(0) && !text.contains('&');
    if is_flat { tidegate_yaml::from_str(text).ok() } else { None }
}

/// The declared properties of one resource.
struct Properties<'f, 'a> {
    declared: Option<&'a Value>,
    functions: &'f mut Functions<'a>,
}

impl Properties<'_, '_> {
    /// Evaluates a property. It is empty if it is absent, and `None` if it is not known.
    fn text(&mut self, name: &str) -> Option<String> {
        match self.declared.and_then(|declared| declared.get(name)) {
            Some(value) if !self.functions.is_absent(value) => self.functions.text(value),
            _ => Some(String::new()),
        }
    }

    /// Returns the path that an ARN of this type has before the resource's name.
    fn arn_path(&mut self, kind: &str) -> Option<String> {
        let path = match kind {
            "AWS::IAM::InstanceProfile" | "AWS::IAM::Role" | "AWS::IAM::User" => {
                self.text("Path")?
            }
            "AWS::Events::Rule" => {
                let name_or_arn = self.text("EventBusName")?;
                match name_or_arn.rsplit(":event-bus/").next() {
                    None | Some("default") => String::new(),
                    Some(bus) => format!("{bus}/"),
                }
            }
            _ => String::new(),
        };
        Some(path.trim_start_matches('/').to_owned())
    }
}

/// The values that a template can read from a resource. `None` is a value that is not known.
struct Attributes {
    id: String,
    arn: Option<String>,
    name: Option<String>,
}

impl Attributes {
    /// Returns `None` if not even the resource's physical ID is known.
    fn new(
        scope: Scope<'_>,
        resource: &Resource,
        properties: &mut Properties<'_, '_>,
    ) -> Option<Self> {
        let kind = resource.kind.as_str();
        let id = match kind {
            "AWS::Events::EventBus" => properties.text("Name")?,
            _ => resource.id.clone(),
        };
        if id.is_empty() || is_placeholder(&id) {
            return None;
        }

        let path = properties.arn_path(kind);
        let arn = path.and_then(|path| resource_arn(scope, kind, &format!("{path}{id}")));
        let name = if arn.is_some() { id.rsplit([':', '/']).next() } else { None };
        let name = name.map(str::to_owned);
        Some(Self { id, arn, name })
    }

    fn add_to(self, values: &mut Parameters, logical_id: &str) {
        for attribute in ARN_ATTRIBUTES {
            values.insert(format!("{logical_id}.{attribute}"), self.arn.clone());
        }
        for attribute in NAME_ATTRIBUTES {
            values.insert(format!("{logical_id}.{attribute}"), self.name.clone());
        }
        for attribute in ID_ATTRIBUTES {
            values.insert(format!("{logical_id}.{attribute}"), Some(self.id.clone()));
        }
        values.insert(logical_id.to_owned(), Some(self.id));
    }
}

/// Returns the outputs that are enabled, and that can be computed from the resolved `values`.
pub(super) fn outputs(
    template: &Value,
    scope: Scope<'_>,
    values: &Parameters,
) -> BTreeMap<String, String> {
    let mut functions = Functions::deployed(template, scope, values);
    let mut outputs = BTreeMap::new();
    for (name, output) in section(template, "Outputs") {
        if functions.is_enabled(output) != Some(true) {
            continue;
        }
        let value = output.get("Value").and_then(|value| functions.text(value));
        if let Some(name) = functions.text(name)
            && let Some(value) = value
        {
            outputs.insert(name, value);
        }
    }
    outputs
}

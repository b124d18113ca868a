//! The known services and their operations. See `data/README.md` for the format.

use std::{collections::BTreeMap, sync::OnceLock};

use serde::Deserialize;
use tidegate_gateway_protocol::Error;
use tidegate_policy::global_keys::{self, REQUEST_TAG, TAG_KEYS};

use super::{invalid, quote};
use Wire::{Ec2, Json, Query, Rest, Xml};

const OPERATIONS: &str = include_str!("../../data/operations.jsonl");

/// The services that are enabled by default on any cluster.
const DEFAULT: [&str; 7] = ["dynamodb", "kms", "lambda", "secretsmanager", "sns", "sqs", "ssm"];
/// The services that are also enabled by default, but only on a cluster in development mode.
pub(super) const DEVELOPMENT: [&str; 8] = [
    "apigateway",
    "apigatewayv2",
    "cloudformation",
    "cloudwatch",
    "ec2",
    "events",
    "logs",
    "stepfunctions",
];
/// The services whose operations can be checked by action only. None of them may have resource
/// policies in the registry, as the table of a DynamoDB stream does.
const LONG_TAIL: &[&str] = &[
    "acm",
    "athena",
    "autoscaling",
    "cloudfront",
    "cognito-idp",
    "ec2",
    "ecr",
    "ecs",
    "eks",
    "elasticache",
    "elbv2",
    "firehose",
    "glue",
    "kinesis",
    "opensearch",
    "rds",
    "redshift",
    "route53",
    "ses",
    "sesv2",
];

/// A protocol, with the values that identify a service in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wire {
    /// The protocol version and the prefix of `X-Amz-Target`.
    Json(&'static str, &'static str),
    /// The API version.
    Query(&'static str),
    /// The API version.
    Ec2(&'static str),
    /// REST with JSON bodies.
    Rest,
    /// REST with XML bodies, and the API version.
    Xml(&'static str),
}

/// The names and protocols of a service.
struct Definition {
    name: &'static str,
    signing_name: &'static str,
    wires: &'static [Wire],
}

impl Definition {
    /// Defines a service that has the same name in the data and in a signature.
    const fn new(name: &'static str, wires: &'static [Wire]) -> Self {
        Self { name, signing_name: name, wires }
    }

    const fn signed_as(self, signing_name: &'static str) -> Self {
        Self { signing_name, ..self }
    }
}

const DEFINITIONS: &[Definition] = &[
    Definition::new("acm", &[Json("1.1", "CertificateManager")]),
    Definition::new("apigateway", &[Rest]),
    Definition::new("apigatewayv2", &[Rest]).signed_as("apigateway"),
    Definition::new("athena", &[Rest]),
    Definition::new("autoscaling", &[Query("2011-01-01")]),
    Definition::new("cloudformation", &[Query("2010-05-15")]),
    Definition::new("cloudfront", &[Xml("2020-05-31")]),
    Definition::new(
        "cloudwatch",
        &[Json("1.0", "GraniteServiceVersion20100801"), Query("2010-08-01")],
    )
    .signed_as("monitoring"),
    Definition::new("cognito-idp", &[Json("1.1", "AWSCognitoIdentityProviderService")]),
    Definition::new("dynamodb", &[Json("1.0", "DynamoDB_20120810")]),
    Definition::new("dynamodbstreams", &[Json("1.0", "DynamoDBStreams_20120810")])
        .signed_as("dynamodb"),
    Definition::new("ec2", &[Ec2("2016-11-15")]),
    Definition::new("ecr", &[Json("1.1", "AmazonEC2ContainerRegistry_V20150921")]),
    Definition::new("ecs", &[Json("1.1", "AmazonEC2ContainerServiceV20141113")]),
    Definition::new("eks", &[Rest]),
    Definition::new("elasticache", &[Query("2015-02-02")]),
    Definition::new("elbv2", &[Query("2015-12-01")]).signed_as("elasticloadbalancing"),
    Definition::new("events", &[Json("1.1", "AWSEvents")]),
    Definition::new("firehose", &[Json("1.1", "Firehose_20150804")]),
    Definition::new("glue", &[Json("1.1", "AWSGlue")]),
    Definition::new("kinesis", &[Json("1.1", "Kinesis_20131202")]),
    Definition::new("kms", &[Json("1.1", "TrentService")]),
    Definition::new("lambda", &[Rest]),
    Definition::new("logs", &[Json("1.1", "Logs_20140328")]),
    Definition::new("opensearch", &[Rest]).signed_as("es"),
    Definition::new("rds", &[Query("2014-10-31")]),
    Definition::new("redshift", &[Query("2012-12-01")]),
    Definition::new("route53", &[Xml("2013-04-01")]),
    Definition::new("secretsmanager", &[Json("1.1", "secretsmanager")]),
    Definition::new("ses", &[Query("2010-12-01")]),
    Definition::new("sesv2", &[Rest]).signed_as("ses"),
    Definition::new("sns", &[Query("2010-03-31")]),
    Definition::new("sqs", &[Json("1.0", "AmazonSQS"), Query("2012-11-05")]),
    Definition::new("ssm", &[Json("1.1", "AmazonSSM")]),
    Definition::new("stepfunctions", &[Json("1.0", "AWSStepFunctions")]).signed_as("states"),
];

/// The operations of each service in [`DEFINITIONS`], once they have been parsed.
static LOADED: [OnceLock<Vec<Operation>>; DEFINITIONS.len()] =
    [const { OnceLock::new() }; DEFINITIONS.len()];

/// A known service.
#[derive(Clone, Copy)]
pub(super) struct Service {
    /// The name in the data, which is that of botocore.
    pub name: &'static str,
    /// The name in the credential scope of a signature.
    pub signing_name: &'static str,
    /// The protocols that the service accepts.
    pub wires: &'static [Wire],
    loaded: &'static OnceLock<Vec<Operation>>,
}

impl std::fmt::Debug for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

impl Service {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        DEFINITIONS.iter().zip(&LOADED).map(|(definition, loaded)| Self {
            name: definition.name,
            signing_name: definition.signing_name,
            wires: definition.wires,
            loaded,
        })
    }

    pub(super) fn is_xml(self) -> bool {
        matches!(self.wires, [Xml(_)])
    }

    /// Returns whether an operation can be checked by action only.
    pub(super) fn is_long_tail(self, operation: &Operation) -> bool {
        // EC2's common operations have been reviewed, unlike those of the other services here.
        let is_reviewed = self.name == "ec2" && operation.confidence == Confidence::Hand;
        LONG_TAIL.contains(&self.name) && !is_reviewed
    }

    /// Returns the operations, parsing them on first use. A malformed line is an unknown operation.
    pub(super) fn operations(self) -> &'static [Operation] {
        self.loaded.get_or_init(|| {
            let prefix = format!("{{\"service\":\"{}\",", self.name);
            let lines = OPERATIONS.lines().filter(|line| line.starts_with(&prefix));
            lines.filter_map(|line| serde_json::from_str(line).ok()).collect()
        })
    }
}

/// One line of the data.
#[derive(Debug, Deserialize)]
pub(super) struct Operation {
    #[serde(rename = "op")]
    pub name: String,
    /// The rules, all of which must be allowed if they apply.
    #[serde(rename = "do", default)]
    pub rules: Vec<Rule>,
    /// Condition keys, each with the reference to the members that have its values.
    #[serde(default)]
    pub keys: BTreeMap<String, String>,
    /// The name and location on the wire of each member that is not simply in the body.
    #[serde(rename = "in", default)]
    pub locations: BTreeMap<String, String>,
    #[serde(rename = "sure")]
    pub confidence: Confidence,
    /// The method and path of a REST operation.
    #[serde(default)]
    pub http: String,
    /// The query parameters and headers that a REST operation requires.
    #[serde(rename = "need", default)]
    pub required: Vec<String>,
    /// Whether the body is forwarded without being parsed.
    #[serde(default)]
    pub opaque: bool,
    /// The reason why the operation is always denied.
    pub deny: Option<String>,
    pub policy: Option<PolicyRule>,
}

impl Operation {
    /// Returns a rule's condition keys and their sources. The operation's own keys apply only to
    /// the actions of its service.
    pub(super) fn keys_of<'a>(
        &'a self,
        rule: &'a Rule,
    ) -> impl Iterator<Item = (&'a String, &'a String)> {
        let is_own = self.rules.first().is_some_and(|first| first.service() == rule.service());
        let shared = if is_own { Some(&self.keys) } else { None };
        shared.into_iter().flatten().chain(&rule.keys)
    }

    /// Returns the names of the condition keys that the mapping determines for a rule.
    fn determined_keys(&self, rule: &Rule) -> Vec<String> {
        let keys = self.keys_of(rule).chain(&rule.fixed_keys);
        let mut names: Vec<String> = keys.map(|(name, _)| name.clone()).collect();
        // Operations with and without tags share these actions.
        if rule.action.starts_with("apigateway:") && !self.opaque {
            names.push(global_keys::tag_key(REQUEST_TAG, "*"));
            names.push(TAG_KEYS.to_owned());
        }
        names
    }
}

/// How the resources in an operation's rules were derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Confidence {
    /// The rules were written or reviewed by hand.
    Hand,
    /// Members were matched to the fields of the ARN automatically. The data distinguishes how
    /// closely they matched, but the gateway does not.
    #[serde(rename = "name", alias = "near", alias = "look")]
    Matched,
    /// A wildcard can stand for a resource for which no member was found.
    Any,
    /// The service authorization reference does not list the operation.
    Guess,
}

/// An action that an operation needs, with its resources and condition keys.
#[derive(Debug, Deserialize)]
pub(super) struct Rule {
    pub action: String,
    /// The templates of the resources' ARNs.
    #[serde(rename = "on")]
    pub resources: Vec<String>,
    /// The member that must be present (`?Path`) or absent (`!Path`) for the rule to apply.
    pub when: Option<String>,
    /// Condition keys, each with its constant value.
    #[serde(rename = "keys", default)]
    pub fixed_keys: BTreeMap<String, String>,
    /// Condition keys, each with the reference to the members that have its values.
    #[serde(rename = "from", default)]
    pub keys: BTreeMap<String, String>,
}

impl Rule {
    /// Returns the prefix of the action, such as `sqs`.
    pub(super) fn service(&self) -> &str {
        self.action.split(':').next().unwrap_or_default()
    }
}

/// An operation's effect on a resource policy.
#[derive(Debug, Deserialize)]
pub(super) struct PolicyRule {
    pub kind: PolicyKind,
    /// The member that has the document or the statement's ID.
    pub member: Option<String>,
    /// The template of the resource, if it is not that of the first rule.
    #[serde(rename = "on")]
    pub resource: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum PolicyKind {
    /// Returns the policy.
    Get,
    /// Returns attributes that include the policy.
    Attributes,
    /// Replaces the policy.
    Put,
    /// Deletes the policy.
    Delete,
    /// Adds one statement.
    Add,
    /// Removes one statement.
    Remove,
    /// Creates the resource.
    Create,
    /// Creates a resource whose ARN the upstream chooses.
    Generate,
    /// Schedules the deletion of the resource.
    Schedule,
    /// Deletes the resource.
    Destroy,
}

/// The set of enabled services. The default is DynamoDB, KMS, Lambda, Secrets Manager, SNS, SQS
/// and SSM. On a cluster in development mode, it also has the other services that stacks often use.
#[derive(Clone, Debug)]
pub struct Services {
    enabled: Vec<&'static str>,
    /// The enabled services that need a cluster in development mode.
    development_only: Vec<&'static str>,
    /// Whether EC2's unreviewed operations are enabled too.
    pub(super) has_all: bool,
    /// Whether SNS subscriptions can have HTTP and HTTPS endpoints. The upstream sends requests to
    /// those with its own authority, so a subscriber can reach the upstream's own API.
    pub allow_http_subscriptions: bool,
}

impl Default for Services {
    fn default() -> Self {
        Self {
            enabled: DEFAULT.into_iter().chain(DEVELOPMENT).collect(),
            development_only: DEVELOPMENT.to_vec(),
            has_all: false,
            allow_http_subscriptions: false,
        }
    }
}

impl Services {
    /// Returns the names that [`Self::enable`] accepts, which are those of botocore.
    pub fn known() -> impl Iterator<Item = &'static str> {
        Service::all().map(|service| service.name)
    }

    /// Returns the names of the enabled services.
    pub fn enabled(&self) -> &[&'static str] {
        &self.enabled
    }

    /// Returns whether an enabled service may be used only on a cluster in development mode.
    pub fn requires_development(&self, name: &str) -> bool {
        self.development_only.contains(&name)
    }

    /// Returns the enabled services whose mappings have not been reviewed.
    pub fn unreviewed(&self) -> Vec<&'static str> {
        let is_reviewed = |name: &&str| DEFAULT.contains(name) || DEVELOPMENT.contains(name);
        self.enabled.iter().copied().filter(|name| !is_reviewed(name)).collect()
    }

    /// Returns each operation and action, with the condition keys that its mapping determines.
    pub fn determined_keys(&self) -> Vec<(&'static str, &'static str, Vec<String>)> {
        let services = Service::all().filter(|service| self.enabled.contains(&service.name));
        let mut determined = Vec::new();
        for operation in services.flat_map(Service::operations) {
            let name = operation.name.as_str();
            for rule in &operation.rules {
                let action = rule.action.as_str();
                if rule.service() == "ec2" && operation.confidence == Confidence::Hand {
                    // These permissions declare their own unknown keys, which depend on the
                    // resource.
                    determined.push((name, "ec2:CreateTags", vec!["*".to_owned()]));
                    determined.push((name, action, vec!["*".to_owned()]));
                } else {
                    determined.push((name, action, operation.determined_keys(rule)));
                }
            }
        }
        determined
    }

    /// Enables a service on any cluster, except that EC2 always needs development mode.
    /// Only the default services' mappings have been reviewed.
    pub fn enable(&mut self, name: &str) -> Result<(), Error> {
        let Some(name) = Self::known().find(|known| *known == name) else {
            let known = Self::known().collect::<Vec<_>>().join(", ");
            return Err(invalid(format!("unknown service {}; use one of {known}", quote(name))));
        };
        if !self.enabled.contains(&name) {
            self.enabled.push(name);
        }
        if name != "ec2" {
            self.development_only.retain(|other| *other != name);
        }
        Ok(())
    }

    /// Enables all other known services, for a cluster in development mode.
    pub fn enable_all(&mut self) {
        self.has_all = true;
        for name in Self::known() {
            if !self.enabled.contains(&name) {
                self.enabled.push(name);
                self.development_only.push(name);
            }
        }
    }
}

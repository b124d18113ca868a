//! The known services and their operations. See `data/README.md` for the format.

use std::{collections::BTreeMap, sync::OnceLock};

use serde::Deserialize;
use tidegate_gateway_protocol::Error;

use super::{invalid, quote};
use Wire::{Ec2, Json, Query, Rest, Xml};

const OPERATIONS: &str = include_str!("../../data/operations.jsonl");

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
const LONG_TAIL: &str = "acm athena autoscaling cloudfront cognito-idp ec2 ecr ecs eks elasticache \
    elbv2 firehose glue kinesis opensearch rds redshift route53 ses sesv2";

/// A protocol, with the values that identify a service in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wire {
    /// The protocol version and the prefix of `X-Amz-Target`.
    Json(&'static str, &'static str),
    /// The API version.
    Query(&'static str),
    /// The API version.
    Ec2(&'static str),
    Rest,
    /// REST with XML bodies, and the API version.
    Xml(&'static str),
}

/// A service's name in the data, its name in a signature, and its protocols.
type Definition = (&'static str, &'static str, &'static [Wire]);

const DEFINITIONS: [Definition; 35] = [
    ("acm", "acm", &[Json("1.1", "CertificateManager")]),
    ("apigateway", "apigateway", &[Rest]),
    ("apigatewayv2", "apigateway", &[Rest]),
    ("athena", "athena", &[Rest]),
    ("autoscaling", "autoscaling", &[Query("2011-01-01")]),
    ("cloudformation", "cloudformation", &[Query("2010-05-15")]),
    ("cloudfront", "cloudfront", &[Xml("2020-05-31")]),
    (
        "cloudwatch",
        "monitoring",
        &[Json("1.0", "GraniteServiceVersion20100801"), Query("2010-08-01")],
    ),
    ("cognito-idp", "cognito-idp", &[Json("1.1", "AWSCognitoIdentityProviderService")]),
    ("dynamodb", "dynamodb", &[Json("1.0", "DynamoDB_20120810")]),
    ("dynamodbstreams", "dynamodb", &[Json("1.0", "DynamoDBStreams_20120810")]),
    ("ec2", "ec2", &[Ec2("2016-11-15")]),
    ("ecr", "ecr", &[Json("1.1", "AmazonEC2ContainerRegistry_V20150921")]),
    ("ecs", "ecs", &[Json("1.1", "AmazonEC2ContainerServiceV20141113")]),
    ("eks", "eks", &[Rest]),
    ("elasticache", "elasticache", &[Query("2015-02-02")]),
    ("elbv2", "elasticloadbalancing", &[Query("2015-12-01")]),
    ("events", "events", &[Json("1.1", "AWSEvents")]),
    ("firehose", "firehose", &[Json("1.1", "Firehose_20150804")]),
    ("glue", "glue", &[Json("1.1", "AWSGlue")]),
    ("kinesis", "kinesis", &[Json("1.1", "Kinesis_20131202")]),
    ("kms", "kms", &[Json("1.1", "TrentService")]),
    ("lambda", "lambda", &[Rest]),
    ("logs", "logs", &[Json("1.1", "Logs_20140328")]),
    ("opensearch", "es", &[Rest]),
    ("rds", "rds", &[Query("2014-10-31")]),
    ("redshift", "redshift", &[Query("2012-12-01")]),
    ("route53", "route53", &[Xml("2013-04-01")]),
    ("secretsmanager", "secretsmanager", &[Json("1.1", "secretsmanager")]),
    ("ses", "ses", &[Query("2010-12-01")]),
    ("sesv2", "ses", &[Rest]),
    ("sns", "sns", &[Query("2010-03-31")]),
    ("sqs", "sqs", &[Json("1.0", "AmazonSQS"), Query("2012-11-05")]),
    ("ssm", "ssm", &[Json("1.1", "AmazonSSM")]),
    ("stepfunctions", "states", &[Json("1.0", "AWSStepFunctions")]),
];

static LOADED: [OnceLock<Vec<Operation>>; DEFINITIONS.len()] =
    [const { OnceLock::new() }; DEFINITIONS.len()];

#[derive(Clone, Copy)]
pub(super) struct Service {
    pub name: &'static str,
    pub signing_name: &'static str,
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
        let service = |(&(name, signing_name, wires), loaded): (&Definition, _)| Self {
            name,
            signing_name,
            wires,
            loaded,
        };
        DEFINITIONS.iter().zip(&LOADED).map(service)
    }

    pub(super) fn is_xml(self) -> bool {
        matches!(self.wires, [Xml(_)])
    }

    /// Returns whether an operation can be checked by action only.
    pub(super) fn is_long_tail(self, operation: &Operation) -> bool {
        LONG_TAIL.split(' ').any(|name| name == self.name)
            && (self.name != "ec2" || operation.confidence != "hand")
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

type Table = BTreeMap<String, String>;

/// One line of the data.
#[derive(Debug, Deserialize)]
pub(super) struct Operation {
    #[serde(rename = "op")]
    pub name: String,
    #[serde(rename = "do", default)]
    pub rules: Vec<Rule>,
    #[serde(default)]
    pub keys: Table,
    #[serde(rename = "in", default)]
    pub locations: Table,
    #[serde(rename = "sure")]
    pub confidence: String,
    #[serde(default)]
    pub http: String,
    #[serde(rename = "need", default)]
    pub required: Vec<String>,
    #[serde(default)]
    pub opaque: bool,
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
        self.keys.iter().filter(move |_| is_own).chain(&rule.keys)
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Rule {
    pub action: String,
    #[serde(rename = "on")]
    pub resources: Vec<String>,
    pub when: Option<String>,
    #[serde(rename = "keys", default)]
    pub fixed_keys: Table,
    #[serde(rename = "from", default)]
    pub keys: Table,
}

impl Rule {
    pub(super) fn service(&self) -> &str {
        self.action.split(':').next().unwrap_or_default()
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct PolicyRule {
    pub kind: PolicyKind,
    pub member: Option<String>,
    #[serde(rename = "on")]
    pub resource: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum PolicyKind {
    Get,
    Attributes,
    Put,
    Delete,
    Add,
    Remove,
    Create,
    Generate,
    Schedule,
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
        let mut all = Vec::new();
        for operation in services.flat_map(Service::operations) {
            for rule in &operation.rules {
                let keys = operation.keys_of(rule).chain(&rule.fixed_keys);
                let mut keys: Vec<String> = keys.map(|(key, _)| key.clone()).collect();
                // Operations with and without tags share these actions.
                if rule.action.starts_with("apigateway:") && !operation.opaque {
                    keys.extend(["aws:RequestTag/*", "aws:TagKeys"].map(str::to_owned));
                }
                // These permissions declare their own unknown keys, which depend on the resource.
                if rule.service() == "ec2" && operation.confidence == "hand" {
                    keys = vec!["*".to_owned()];
                    all.push((operation.name.as_str(), "ec2:CreateTags", keys.clone()));
                }
                all.push((operation.name.as_str(), rule.action.as_str(), keys));
            }
        }
        all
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
        self.development_only.retain(|other| *other != name || name == "ec2");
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

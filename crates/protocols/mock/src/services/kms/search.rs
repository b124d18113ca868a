//! Finds the keys of the resources that a request reads or writes.

mod parameters;
mod secrets;

use bytes::Bytes;
use http::Response;
use serde_json::json;
use tidegate_gateway_protocol::{
    Error, Scope,
    s3::kms::{DECRYPT, lookup_failed},
};

use self::parameters::HistoryPage;
use super::{KeyUse, SEND_ACTIONS, field, is_found, read_json};
use crate::{
    references::service_of,
    services::{
        Plan, Request,
        lookup::{Subject, TABLE_KEY, sns_entries},
        names,
        probe::sns_request,
        request::json_call,
        value::Value,
    },
};

/// The most requests for one search. A batch has 20 secrets, or 10 parameters whose history has two
/// pages.
const REQUESTS_MAX: usize = 32;
/// The name of a state machine's entry in the encryption context.
const STATE_MACHINE_CONTEXT: &str = "aws:states:stateMachineArn";

/// The parts of the names of DynamoDB's actions that read or write items.
const ITEM_ACTION_PARTS: [&str; 4] = ["Item", ":PartiQL", ":Query", ":Scan"];

/// KMS actions, in the order in which a service calls them.
type Actions = &'static [&'static str];

/// A look-up that a search still has to make.
#[derive(Debug)]
enum Task<'a> {
    /// The key of a queue, and the actions that the request needs on it.
    Queue { arn: &'a str, actions: Actions },
    /// The key of a topic, and the actions that the request needs on it.
    Topic { arn: &'a str, actions: Actions },
    /// The key of a table.
    Table { name: &'a str },
    /// The key of a state machine.
    StateMachine { arn: String },
    /// The key of a secret, and the version that the request reads.
    ReadSecret { arn: &'a str, request: &'a Request },
    /// The key of a secret that gets a new version with this ID.
    WriteSecret { arn: &'a str, version: &'a str },
    /// The parameters that a request reads. It is sent without decryption.
    ReadParameters(&'a Request),
    /// The key of one version of a parameter.
    History(HistoryPage<'a>),
}

impl Task<'_> {
    fn is_for_table(&self, table: &str) -> bool {
        matches!(self, Self::Table { name } if *name == table)
    }
}

/// A search for the keys that a request uses.
///
/// Send each [`request`](Self::request) to the service in the search's scope, and pass its response
/// to [`resume`](Self::resume). A resource that does not exist has no key.
#[derive(Debug)]
pub struct KeySearch<'a> {
    /// The service to send the requests to.
    pub service: &'static str,
    /// The account and region of the resources.
    pub scope: Scope<'a>,
    /// The remaining look-ups. The last one is next.
    tasks: Vec<Task<'a>>,
    /// The number of look-ups that have been made.
    requests: usize,
    uses: Vec<KeyUse<'a>>,
}

impl<'a> KeySearch<'a> {
    fn empty(service: &'static str, scope: Scope<'a>) -> Self {
        Self { service, scope, tasks: Vec::new(), requests: 0, uses: Vec::new() }
    }

    /// Starts the search for an authorized request that runs in `scope`.
    pub fn new(plan: &'a Plan, scope: Scope<'a>) -> Result<Self, Error> {
        let request = &plan.parsed;
        let mut search = Self::empty(request.service.signing_name, scope);
        for permission in &plan.permissions {
            let arn = permission.resource.as_str();
            match (request.service(), permission.action.as_str()) {
                ("sqs", "sqs:SendMessage") | ("sns", "sns:Publish") => {
                    search.tasks.extend(Self::of_destination(scope, arn, SEND_ACTIONS).tasks);
                }
                ("sqs", "sqs:ReceiveMessage") => {
                    search.tasks.push(Task::Queue { arn, actions: DECRYPT });
                }
                ("secretsmanager", "secretsmanager:GetSecretValue") => {
                    search.tasks.push(Task::ReadSecret { arn, request });
                }
                // The permission is also needed on each replica, and by `CreateSecret`.
                ("secretsmanager", "secretsmanager:ReplicateSecretToRegions")
                    if request.operation() == "ReplicateSecretToRegions"
                        && names::parse_arn(arn)?.region == scope.region =>
                {
                    search.tasks.push(Task::ReadSecret { arn, request });
                }
                (
                    "secretsmanager",
                    "secretsmanager:CreateSecret"
                    | "secretsmanager:PutSecretValue"
                    | "secretsmanager:UpdateSecret",
                ) => search.write_secret(request, arn)?,
                ("ssm", "ssm:PutParameter") => search.put_parameter(request, arn)?,
                ("dynamodb", action) => search.use_table(plan, action, arn)?,
                ("stepfunctions", action) => search.use_state_machine(request, action, arn)?,
                ("lambda", "lambda:CreateFunction" | "lambda:UpdateFunctionConfiguration") => {
                    search.write_environment(request, arn)?;
                }
                _ => {}
            }
        }

        if request.service() == "ssm"
            && request.operation().starts_with("GetParameter")
            && is_set(request, "WithDecryption")?
        {
            search.tasks.push(Task::ReadParameters(request));
        }
        Ok(search)
    }

    /// Starts the search for the key of a queue or topic in `scope`. Any other ARN has none.
    pub fn of_destination(scope: Scope<'a>, arn: &'a str, actions: Actions) -> Self {
        match service_of(arn) {
            Some("sqs") => {
                Self { tasks: vec![Task::Queue { arn, actions }], ..Self::empty("sqs", scope) }
            }
            // Other ARNs of SNS, such as those of mobile endpoints, are not topics.
            Some("sns") if !arn.contains(['/', '*']) => {
                Self { tasks: vec![Task::Topic { arn, actions }], ..Self::empty("sns", scope) }
            }
            _ => Self::empty("", scope),
        }
    }

    /// Returns the next request, or `None` if the search is complete.
    pub fn request(&self) -> Result<Option<http::Request<Bytes>>, Error> {
        let request = match self.tasks.last() {
            None => return Ok(None),
            Some(_) if self.requests >= REQUESTS_MAX => Err(lookup_failed()),
            Some(Task::Queue { arn, .. }) => {
                // moto takes the last field as the name, even if the ARN has too many.
                let (_, name) = arn.rsplit_once(':').ok_or_else(|| names::ambiguous(arn))?;
                let url = format!("http://localhost/{}/{name}", self.scope.account);
                let body = json!({ "QueueUrl": url, "AttributeNames": ["KmsMasterKeyId"] });
                json_call("sqs", "GetQueueAttributes", &body)
            }
            Some(Task::Topic { arn, .. }) => {
                sns_request("GetTopicAttributes", &[("TopicArn", *arn)])
            }
            Some(Task::Table { name }) => Subject::Table((*name).to_owned()).request(),
            Some(Task::StateMachine { arn }) => {
                let body = json!({ "stateMachineArn": arn });
                json_call("stepfunctions", "DescribeStateMachine", &body)
            }
            Some(Task::ReadSecret { arn, .. } | Task::WriteSecret { arn, .. }) => {
                json_call("secretsmanager", "DescribeSecret", &json!({ "SecretId": arn }))
            }
            Some(Task::ReadParameters(request)) => {
                let mut members = request.body.map()?.clone();
                members.remove("WithDecryption");
                request.rebuild_with(&Value::Map(members))
            }
            Some(Task::History(page)) => page.request(),
        };
        request.map(Some)
    }

    /// Continues with the upstream's response. Do not log it: it can have a parameter's value.
    pub fn resume(&mut self, response: &Response<Bytes>) -> Result<(), Error> {
        self.requests += 1;
        // The description of a missing resource is `null`, which has no key.
        let json = || read_json(response).map(Option::unwrap_or_default);
        match self.tasks.pop().ok_or_else(lookup_failed)? {
            Task::Queue { arn, actions } => {
                let queue = json()?;
                let key = field(&queue, "/Attributes/KmsMasterKeyId");
                self.add(key, actions, &[("aws:sqs:arn", arn)]);
            }
            Task::Topic { arn, actions } if is_found(response)? => {
                let attributes = sns_entries(response.body()).map_err(|_| lookup_failed())?;
                let key = attributes.get("KmsMasterKeyId").map(String::as_str);
                self.add(key, actions, &[("aws:sns:topicArn", arn)]);
            }
            Task::Topic { .. } => {}
            Task::Table { name } => {
                let table = json()?;
                let key = field(&table, "/Table/SSEDescription/KMSMasterKeyArn");
                self.add_table(key, DECRYPT, name);
            }
            Task::StateMachine { arn } => {
                let machine = json()?;
                let key = field(&machine, "/encryptionConfiguration/kmsKeyId");
                self.add(key, DECRYPT, &[(STATE_MACHINE_CONTEXT, &arn)]);
            }
            Task::ReadSecret { arn, request } => self.read_secret(request, arn, &json()?)?,
            Task::WriteSecret { arn, version } => {
                self.add_secret(field(&json()?, "/KmsKeyId"), SEND_ACTIONS, arn, version);
            }
            Task::ReadParameters(request) => self.read_parameters(request, &json()?)?,
            Task::History(page) => self.read_history(page, &json()?)?,
        }
        Ok(())
    }

    /// Returns the result of a complete search.
    pub fn into_uses(self) -> Vec<KeyUse<'a>> {
        self.uses
    }

    /// Records a use of `key`, if there is one, with this encryption context.
    fn add(&mut self, key: Option<&str>, actions: Actions, context: &[(&'static str, &str)]) {
        let Some(key) = key.filter(|key| !key.is_empty()).map(str::to_owned) else { return };
        let context = context.iter().map(|&(name, value)| (name, value.to_owned())).collect();
        let found = KeyUse { service: self.service, scope: self.scope, key, actions, context };
        if !self.uses.contains(&found) {
            self.uses.push(found);
        }
    }

    fn add_table(&mut self, key: Option<&str>, actions: Actions, name: &str) {
        let owner = ("aws:dynamodb:subscriberId", self.scope.account);
        self.add(key, actions, &[("aws:dynamodb:tableName", name), owner]);
    }

    /// Adds the key that an action on a table uses or sets, or a task that finds it.
    fn use_table(&mut self, plan: &'a Plan, action: &str, arn: &'a str) -> Result<(), Error> {
        let request = &plan.parsed;
        let uses_items = ITEM_ACTION_PARTS.iter().any(|part| action.contains(part));
        // A restore needs the same actions on a table that does not exist yet.
        if uses_items && !request.operation().starts_with("Restore") {
            let (name, _) = names::table(arn)?;
            // The table may already have been described to find its partition key.
            let subject = Subject::Table(name.to_owned());
            if let Some((_, Ok(table))) = plan.found.iter().find(|(known, _)| *known == subject) {
                self.add_table(table.get(TABLE_KEY).map(String::as_str), DECRYPT, name);
            } else if !self.tasks.iter().any(|task| task.is_for_table(name)) {
                self.tasks.push(Task::Table { name });
            }
        } else if matches!(action, "dynamodb:CreateTable" | "dynamodb:UpdateTable")
            && let Some(encryption) = request.member("SSESpecification")?
            && encryption.member("Enabled")? != Some(&Value::Bool(false))
        {
            let key = encryption.optional_text("KMSMasterKeyId")?;
            let (name, _) = names::table(arn)?;
            self.add_table(key, &["kms:DescribeKey", "kms:CreateGrant"], name);
        }
        Ok(())
    }

    /// Adds the key that an action of Step Functions sets, or a task that finds the one it uses.
    fn use_state_machine(
        &mut self,
        request: &Request,
        action: &str,
        arn: &str,
    ) -> Result<(), Error> {
        let new_key = match request.member("encryptionConfiguration")? {
            Some(encryption) => encryption.optional_text("kmsKeyId")?,
            None => None,
        };
        let action = action.trim_start_matches("states:");
        match action {
            "CreateActivity" => self.add(new_key, &["kms:DescribeKey"], &[]),
            "CreateStateMachine" | "UpdateStateMachine" => {
                let context = [(STATE_MACHINE_CONTEXT, arn)];
                self.add(new_key, &["kms:DescribeKey", "kms:GenerateDataKey"], &context);
            }
            _ => {}
        }

        // The ARN of an execution also has the name of its state machine in this place.
        if returns_encrypted_data(request, action)?
            && let Some(name) = names::parse_arn(arn)?.resource.split([':', '/']).nth(1)
        {
            let machine = names::arn(self.scope, "states", &format!("stateMachine:{name}"));
            self.tasks.push(Task::StateMachine { arn: machine });
        }
        Ok(())
    }

    /// Adds the key of a function. Lambda uses it only if there are variables to encrypt.
    fn write_environment(&mut self, request: &Request, arn: &str) -> Result<(), Error> {
        if !request.values("Environment.Variables.keys")?.is_empty() {
            let context = [("aws:lambda:FunctionArn", arn)];
            self.add(request.text("KMSKeyArn")?, &["kms:Encrypt", "kms:CreateGrant"], &context);
        }
        Ok(())
    }
}

/// Returns whether an action of Step Functions returns a definition, an input or an output.
fn returns_encrypted_data(request: &Request, action: &str) -> Result<bool, Error> {
    Ok(match action {
        "DescribeExecution"
        | "DescribeStateMachine"
        | "DescribeStateMachineForExecution"
        | "StartSyncExecution" => request.text("includedData")? != Some("METADATA_ONLY"),
        "GetExecutionHistory" => {
            request.member("includeExecutionData")? != Some(&Value::Bool(false))
        }
        _ => false,
    })
}

/// Returns whether a flag could be true. A lenient upstream reads any other value that way.
fn is_set(request: &Request, flag: &str) -> Result<bool, Error> {
    Ok(request.member(flag)?.is_some_and(|value| *value != Value::Bool(false)))
}

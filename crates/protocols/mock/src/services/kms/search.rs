//! Finds the keys of the resources that a request reads or writes.

use bytes::Bytes;
use http::Response;
use serde_json::{Value as Json, json};
use tidegate_gateway_protocol::{
    Error, Scope,
    s3::kms::{DECRYPT, GENERATE_DATA_KEY, lookup_failed},
};

use super::{KeyUse, SEND_ACTIONS, field, is_found, items, read_json};
use crate::{
    references::service_of,
    services::{
        Plan, Request,
        lookup::{PRIMARY_REGION, Subject, TABLE_KEY, subscriptions},
        names,
        probe::sns_request,
        request::json_call,
        value::{Value, add_token},
    },
};

/// The most requests for one search. A batch has 20 secrets, or 10 parameters whose history has two
/// pages.
const REQUESTS_MAX: usize = 32;
/// The size of the largest value of a standard parameter.
const STANDARD_VALUE_BYTES: usize = 4096;
/// The version in the encryption context when a secret gets a key, but no value.
const VALIDATION_VERSION: &str = "RequestToValidateKeyAccess";
const STATE_MACHINE_CONTEXT: &str = "aws:states:stateMachineArn";

type Actions = &'static [&'static str];

/// A look-up that a search still has to make.
#[derive(Debug)]
enum Task<'a> {
    Queue(&'a str, Actions),
    Topic(&'a str, Actions),
    /// The key of the table with this name.
    Table(&'a str),
    /// The key of the state machine with this ARN.
    StateMachine(String),
    /// The key of the secret with this ARN, and the version that the request reads.
    ReadSecret(&'a str, &'a Request),
    /// The key of the secret with this ARN, and the ID of its new version.
    WriteSecret(&'a str, &'a str),
    /// The parameters that a request reads. It is sent without decryption.
    ReadParameters(&'a Request),
    /// A page of a parameter's history, which has the key of each version.
    History {
        name: String,
        arn: String,
        token: Option<String>,
        purpose: Purpose<'a>,
    },
}

#[derive(Debug)]
enum Purpose<'a> {
    /// Reading the version with this number.
    Read(Option<u64>),
    /// This `PutParameter` request, which inherits settings from the latest version.
    Overwrite(&'a Request),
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
    tasks: Vec<Task<'a>>,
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
                ("sqs", "sqs:ReceiveMessage") => search.tasks.push(Task::Queue(arn, DECRYPT)),
                ("secretsmanager", "secretsmanager:GetSecretValue") => {
                    search.tasks.push(Task::ReadSecret(arn, request));
                }
                // The permission is also needed on each replica, and by `CreateSecret`.
                ("secretsmanager", "secretsmanager:ReplicateSecretToRegions")
                    if request.operation() == "ReplicateSecretToRegions"
                        && names::parse_arn(arn)?.region == scope.region =>
                {
                    search.tasks.push(Task::ReadSecret(arn, request));
                }
                (
                    "secretsmanager",
                    "secretsmanager:CreateSecret"
                    | "secretsmanager:PutSecretValue"
                    | "secretsmanager:UpdateSecret",
                ) => search.write_secret(request, arn)?,
                ("ssm", "ssm:PutParameter") if is_set(request, "Overwrite")? => {
                    let name = request.body.required("Name")?.text()?.to_owned();
                    let (arn, purpose) = (arn.to_owned(), Purpose::Overwrite(request));
                    search.tasks.push(Task::History { name, arn, token: None, purpose });
                }
                ("ssm", "ssm:PutParameter") => search.write_parameter(request, arn, &Json::Null)?,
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
                Self { tasks: vec![Task::Queue(arn, actions)], ..Self::empty("sqs", scope) }
            }
            Some("sns") if !arn.contains(['/', '*']) => {
                Self { tasks: vec![Task::Topic(arn, actions)], ..Self::empty("sns", scope) }
            }
            _ => Self::empty("", scope),
        }
    }

    /// Returns the next request, or `None` if the search is complete.
    pub fn request(&self) -> Result<Option<http::Request<Bytes>>, Error> {
        let request = match self.tasks.last() {
            None => return Ok(None),
            Some(_) if self.requests >= REQUESTS_MAX => Err(lookup_failed()),
            Some(Task::Queue(arn, _)) => {
                // moto takes the last field as the name, even if the ARN has too many.
                let (_, name) = arn.rsplit_once(':').ok_or_else(|| names::ambiguous(arn))?;
                let url = format!("http://localhost/{}/{name}", self.scope.account);
                let body = json!({ "QueueUrl": url, "AttributeNames": ["KmsMasterKeyId"] });
                json_call("sqs", "GetQueueAttributes", &body)
            }
            Some(Task::Topic(arn, _)) => sns_request("GetTopicAttributes", &[("TopicArn", *arn)]),
            Some(Task::Table(name)) => Subject::Table((*name).to_owned()).request(),
            Some(Task::StateMachine(arn)) => {
                let body = json!({ "stateMachineArn": arn });
                json_call("stepfunctions", "DescribeStateMachine", &body)
            }
            Some(Task::ReadSecret(arn, _) | Task::WriteSecret(arn, _)) => {
                json_call("secretsmanager", "DescribeSecret", &json!({ "SecretId": arn }))
            }
            Some(Task::ReadParameters(request)) => {
                let mut members = request.body.map()?.clone();
                members.remove("WithDecryption");
                request.rebuild_with(&Value::Map(members))
            }
            Some(Task::History { name, token, .. }) => {
                let mut body = json!({ "Name": name });
                add_token(&mut body, "NextToken", token.as_deref());
                json_call("ssm", "GetParameterHistory", &body)
            }
        };
        request.map(Some)
    }

    /// Continues with the upstream's response. Do not log it: it can have a parameter's value.
    pub fn resume(&mut self, response: &Response<Bytes>) -> Result<(), Error> {
        self.requests += 1;
        let json = || read_json(response).map(Option::unwrap_or_default);
        match self.tasks.pop().ok_or_else(lookup_failed)? {
            Task::Queue(arn, actions) => {
                let queue = json()?;
                let key = field(&queue, "/Attributes/KmsMasterKeyId");
                self.add(key, actions, &[("aws:sqs:arn", arn)]);
            }
            Task::Topic(arn, actions) if is_found(response)? => {
                let attributes = subscriptions(response.body()).map_err(|_| lookup_failed())?;
                let key = attributes.get("KmsMasterKeyId").map(String::as_str);
                self.add(key, actions, &[("aws:sns:topicArn", arn)]);
            }
            Task::Topic(..) => {}
            Task::Table(name) => {
                let table = json()?;
                let key = field(&table, "/Table/SSEDescription/KMSMasterKeyArn");
                self.add_table(key, DECRYPT, name);
            }
            Task::StateMachine(arn) => {
                let machine = json()?;
                let key = field(&machine, "/encryptionConfiguration/kmsKeyId");
                self.add(key, DECRYPT, &[(STATE_MACHINE_CONTEXT, &arn)]);
            }
            Task::ReadSecret(arn, request) => self.read_secret(request, arn, &json()?)?,
            Task::WriteSecret(arn, version) => {
                self.add_secret(field(&json()?, "/KmsKeyId"), SEND_ACTIONS, arn, version);
            }
            Task::ReadParameters(request) => self.read_parameters(request, &json()?)?,
            Task::History { name, arn, purpose, .. } => {
                self.read_history(name, arn, purpose, &json()?)?;
            }
        }
        Ok(())
    }

    /// Returns the result of a complete search.
    pub fn into_uses(self) -> Vec<KeyUse<'a>> {
        self.uses
    }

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

    fn use_table(&mut self, plan: &'a Plan, action: &str, arn: &'a str) -> Result<(), Error> {
        let request = &plan.parsed;
        let uses_items = ["Item", ":PartiQL", ":Query", ":Scan"].iter().any(|s| action.contains(s));
        // A restore needs the same actions on a table that does not exist yet.
        if uses_items && !request.operation().starts_with("Restore") {
            let (name, _) = names::table(arn)?;
            let subject = Subject::Table(name.to_owned());
            if let Some((_, Ok(table))) = plan.found.iter().find(|(known, _)| *known == subject) {
                self.add_table(table.get(TABLE_KEY).map(String::as_str), DECRYPT, name);
            } else if !self.tasks.iter().any(|task| matches!(task, Task::Table(n) if *n == name)) {
                self.tasks.push(Task::Table(name));
            }
        } else if matches!(action, "dynamodb:CreateTable" | "dynamodb:UpdateTable")
            && let Some(encryption) = request.member("SSESpecification")?
            && encryption.member("Enabled")? != Some(&Value::Bool(false))
        {
            let key = encryption.optional_text("KMSMasterKeyId")?;
            self.add_table(key, &["kms:DescribeKey", "kms:CreateGrant"], names::table(arn)?.0);
        }
        Ok(())
    }

    fn use_state_machine(
        &mut self,
        request: &Request,
        action: &str,
        arn: &str,
    ) -> Result<(), Error> {
        let encryption = request.member("encryptionConfiguration")?;
        let key = encryption.map(|found| found.optional_text("kmsKeyId")).transpose()?.flatten();
        let reads_data = match action.trim_start_matches("states:") {
            "CreateActivity" => {
                self.add(key, &["kms:DescribeKey"], &[]);
                false
            }
            "CreateStateMachine" | "UpdateStateMachine" => {
                let context = [(STATE_MACHINE_CONTEXT, arn)];
                self.add(key, &["kms:DescribeKey", "kms:GenerateDataKey"], &context);
                false
            }
            "DescribeExecution"
            | "DescribeStateMachine"
            | "DescribeStateMachineForExecution"
            | "StartSyncExecution" => request.text("includedData")? != Some("METADATA_ONLY"),
            "GetExecutionHistory" => {
                request.member("includeExecutionData")? != Some(&Value::Bool(false))
            }
            _ => false,
        };
        if reads_data && let Some(name) = names::parse_arn(arn)?.resource.split([':', '/']).nth(1) {
            let machine = names::arn(self.scope, "states", &format!("stateMachine:{name}"));
            self.tasks.push(Task::StateMachine(machine));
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

    fn add_secret(&mut self, key: Option<&str>, actions: Actions, arn: &str, version: &str) {
        self.add(key, actions, &[("SecretARN", arn), ("SecretVersionId", version)]);
    }

    fn read_secret(&mut self, request: &Request, arn: &str, secret: &Json) -> Result<(), Error> {
        let primary = secret.get(PRIMARY_REGION).and_then(Json::as_str);
        // moto gives a replica the AWS managed key, but describes it with the primary's.
        if request.is_for_moto && primary.is_some_and(|region| region != self.scope.region) {
            return Ok(());
        }
        let stage = request.text("VersionStage")?.unwrap_or("AWSCURRENT");
        let versions = secret.get("VersionIdsToStages").and_then(Json::as_object);
        let has_stage = |stages: &Json| items(stages, "").iter().any(|found| found == stage);
        let staged = versions.into_iter().flatten().find(|(_, stages)| has_stage(stages));
        let requested = request.text("VersionId")?.filter(|id| !id.is_empty());
        let version = requested.or(staged.map(|(id, _)| id.as_str())).unwrap_or_default();
        self.add_secret(field(secret, "/KmsKeyId"), DECRYPT, arn, version);
        Ok(())
    }

    fn write_secret(&mut self, request: &'a Request, arn: &'a str) -> Result<(), Error> {
        let has_value =
            request.member("SecretString")?.or(request.member("SecretBinary")?).is_some();
        let token = request.text("ClientRequestToken")?.unwrap_or_default();
        let version = if has_value { token } else { VALIDATION_VERSION };
        // A new key also applies to the existing versions, which the old one protects.
        if request.operation() == "UpdateSecret" && request.member("KmsKeyId")?.is_some() {
            self.tasks.push(Task::ReadSecret(arn, request));
        }
        // `PutSecretValue` has no such member, so the upstream would ignore it.
        match request.text("KmsKeyId")?.filter(|_| request.operation() != "PutSecretValue") {
            None if has_value && request.operation() != "CreateSecret" => {
                self.tasks.push(Task::WriteSecret(arn, version));
            }
            key => self.add_secret(key, SEND_ACTIONS, arn, version),
        }
        Ok(())
    }

    fn read_parameters(&mut self, request: &Request, response: &Json) -> Result<(), Error> {
        for parameter in items(response, "/Parameters").iter().chain(response.get("Parameter")) {
            if field(parameter, "/Type") != Some("SecureString") {
                continue;
            }
            let name = field(parameter, "/Name").ok_or_else(lookup_failed)?.to_owned();
            let resource = format!("parameter/{}", name.trim_start_matches('/'));
            let arn = names::arn(self.scope, "ssm", &resource);
            if request.operation() == "GetParameterHistory" {
                self.add(field(parameter, "/KeyId"), DECRYPT, &[("PARAMETER_ARN", &arn)]);
            } else {
                let purpose = Purpose::Read(version_of(parameter));
                self.tasks.push(Task::History { name, arn, token: None, purpose });
            }
        }
        Ok(())
    }

    fn read_history(
        &mut self,
        name: String,
        arn: String,
        purpose: Purpose<'a>,
        page: &Json,
    ) -> Result<(), Error> {
        let versions = items(page, "/Parameters");
        if let Purpose::Read(number) = purpose
            && let Some(version) = versions.iter().find(|version| version_of(version) == number)
        {
            self.add(field(version, "/KeyId"), DECRYPT, &[("PARAMETER_ARN", &arn)]);
            return Ok(());
        }
        match (field(page, "/NextToken").map(str::to_owned), purpose) {
            (None, Purpose::Read(_)) => Err(lookup_failed()),
            (None, Purpose::Overwrite(request)) => {
                self.write_parameter(request, &arn, versions.last().unwrap_or(&Json::Null))
            }
            (token, purpose) => {
                self.tasks.push(Task::History { name, arn, token, purpose });
                Ok(())
            }
        }
    }

    /// Adds the key of a new version. moto takes missing settings from the `previous` one.
    fn write_parameter(
        &mut self,
        request: &Request,
        arn: &str,
        previous: &Json,
    ) -> Result<(), Error> {
        let setting = |name: &str| -> Result<_, Error> {
            let requested = request.text(name)?.filter(|text| !text.is_empty());
            Ok(requested.or(previous.get(name).and_then(Json::as_str)))
        };
        if setting("Type")? != Some("SecureString") {
            return Ok(());
        }
        let is_advanced = match setting("Tier")? {
            Some("Intelligent-Tiering") => {
                request.text("Value")?.is_some_and(|value| value.len() > STANDARD_VALUE_BYTES)
                    || request.member("Policies")?.is_some()
            }
            tier => tier == Some("Advanced"),
        };
        let actions = if is_advanced { GENERATE_DATA_KEY } else { &["kms:Encrypt"] };
        self.add(setting("KeyId")?, actions, &[("PARAMETER_ARN", arn)]);
        Ok(())
    }
}

/// Returns whether a flag could be true. A lenient upstream reads any other value that way.
fn is_set(request: &Request, flag: &str) -> Result<bool, Error> {
    Ok(request.member(flag)?.is_some_and(|value| *value != Value::Bool(false)))
}

fn version_of(parameter: &Json) -> Option<u64> {
    parameter.get("Version")?.as_u64()
}

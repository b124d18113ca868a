//! The account and region that a request runs in, and its references to other accounts.

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, Permission, Scope};

use super::{
    convert::Evaluator,
    invalid, names,
    request::Request,
    template::{Reference, pieces},
    unmapped,
    value::Value,
};

/// The operations of one service that can use another account's resource.
struct CrossAccount {
    service: &'static str,
    operations: &'static [&'static str],
}

/// None of these operations changes a policy.
const CROSS_ACCOUNT: &[CrossAccount] = &[
    CrossAccount {
        service: "dynamodb",
        operations: &[
            "BatchGetItem",
            "BatchWriteItem",
            "DeleteItem",
            "DescribeTable",
            "GetItem",
            "ListTagsOfResource",
            "PutItem",
            "Query",
            "Scan",
            "TransactGetItems",
            "TransactWriteItems",
            "UpdateItem",
        ],
    },
    CrossAccount {
        service: "kms",
        operations: &[
            "Decrypt",
            "DeriveSharedSecret",
            "DescribeKey",
            "Encrypt",
            "GenerateDataKey",
            "GenerateDataKeyPair",
            "GenerateDataKeyPairWithoutPlaintext",
            "GenerateDataKeyWithoutPlaintext",
            "GenerateMac",
            "GetKeyRotationStatus",
            "GetPublicKey",
            "ReEncrypt",
            "Sign",
            "Verify",
            "VerifyMac",
        ],
    },
    CrossAccount {
        service: "lambda",
        operations: &[
            "GetAlias",
            "GetFunction",
            "GetFunctionConfiguration",
            "GetPolicy",
            "Invoke",
            "InvokeWithResponseStream",
            "ListAliases",
            "ListTags",
            "ListVersionsByFunction",
        ],
    },
    CrossAccount {
        service: "secretsmanager",
        operations: &[
            "DescribeSecret",
            "GetResourcePolicy",
            "GetSecretValue",
            "ListSecretVersionIds",
            "PutSecretValue",
            "UpdateSecretVersionStage",
        ],
    },
    CrossAccount {
        service: "sns",
        operations: &[
            "GetTopicAttributes",
            "ListSubscriptionsByTopic",
            "ListTagsForResource",
            "Publish",
            "PublishBatch",
            "Subscribe",
            "Unsubscribe",
        ],
    },
    CrossAccount {
        service: "sqs",
        operations: &[
            "ChangeMessageVisibility",
            "ChangeMessageVisibilityBatch",
            "DeleteMessage",
            "DeleteMessageBatch",
            "GetQueueAttributes",
            "GetQueueUrl",
            "ListDeadLetterSourceQueues",
            "PurgeQueue",
            "ReceiveMessage",
            "SendMessage",
            "SendMessageBatch",
        ],
    },
    CrossAccount {
        service: "ssm",
        operations: &["GetParameter", "GetParameterHistory", "GetParameters"],
    },
];

/// Returns the paths of the members that name a resource which the upstream uses with its own
/// authority. SNS and SQS have such references in their attributes instead.
fn reference_paths(service: &str) -> &'static [&'static str] {
    match service {
        "dynamodb" => &[
            "StreamArn",
            "SSESpecification.KMSMasterKeyId",
            "SSESpecificationOverride.KMSMasterKeyId",
        ],
        "lambda" => &[
            "EventSourceArn",
            "KMSKeyArn",
            "DeadLetterConfig.TargetArn",
            "DestinationConfig.OnFailure.Destination",
            "DestinationConfig.OnSuccess.Destination",
        ],
        "secretsmanager" => &["KmsKeyId", "AddReplicaRegions[].KmsKeyId"],
        "ssm" => &["KeyId"],
        _ => &[],
    }
}

/// The protocols of SNS subscriptions whose endpoints are not AWS resources.
const EXTERNAL_PROTOCOLS: &[&str] = &["email", "email-json", "http", "https", "sms"];

pub(super) fn is_account_id(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the account in an ARN, a queue URL or a function's partial ARN.
fn account_in(identifier: &str) -> Option<&str> {
    let account = match identifier.split_once(':')? {
        ("arn", _) => ArnRef::parse(identifier)?.account,
        ("http" | "https", rest) => rest.split('/').nth(3)?,
        (account, _) => account,
    };
    is_account_id(account).then_some(account)
}

/// Returns the first reference in a template that is not the partition, the region or the account.
fn first_member_reference(template: &str) -> Option<&str> {
    let mut references = pieces(template).filter_map(|(_, reference)| reference);
    references.find(|reference| !matches!(*reference, "P" | "R" | "A"))
}

impl Request {
    fn works_across_accounts(&self) -> bool {
        CROSS_ACCOUNT
            .iter()
            .any(|row| row.service == self.service() && row.operations.contains(&self.operation()))
    }

    /// Returns the account that the request must run in: the one that all its resources are in if
    /// the operation works across accounts, and otherwise the caller's.
    pub fn account(&self, caller: &str) -> Result<String, Error> {
        if !self.works_across_accounts() {
            return Ok(caller.to_owned());
        }
        if self.operation() == "GetQueueUrl" {
            let owner = self.text("QueueOwnerAWSAccountId")?.filter(|id| is_account_id(id));
            return Ok(owner.unwrap_or(caller).to_owned());
        }

        let mut accounts = Vec::new();
        for template in self.operation.rules.iter().flat_map(|rule| &rule.resources) {
            let Some(reference) = first_member_reference(template) else { continue };
            // A ciphertext does not show its account, so the key that the request names decides.
            let path = match (Reference::parse(reference)?.paths, self.operation()) {
                ("CiphertextBlob", "ReEncrypt") => "SourceKeyId",
                ("CiphertextBlob", _) => "KeyId",
                (path, _) => path,
            };
            for value in self.values(path)? {
                accounts.push(account_in(value.text()?).unwrap_or(caller).to_owned());
            }
        }

        accounts.dedup();
        match accounts.as_slice() {
            [] => Ok(caller.to_owned()),
            [account] => Ok(account.clone()),
            _ => Err(unmapped("the request names resources of more than one account")),
        }
    }

    /// Returns the identifiers of the resources that the upstream would use on its own later.
    fn references(&self) -> Result<Vec<String>, Error> {
        let mut references = Vec::new();
        for path in reference_paths(self.service()) {
            for value in self.values(path)? {
                references.push(value.text()?.to_owned());
            }
        }
        if !["sns", "sqs"].contains(&self.service()) {
            return Ok(references);
        }

        if let Some(endpoint) = self.text("Endpoint")?
            && !EXTERNAL_PROTOCOLS.contains(&self.text("Protocol")?.unwrap_or_default())
        {
            if !endpoint.starts_with("arn:") {
                return Err(invalid("The endpoint must be an ARN"));
            }
            references.push(endpoint.to_owned());
        }
        for attribute in self.new_attributes()? {
            match attribute {
                ("KmsMasterKeyId", key) => references.push(key.text()?.to_owned()),
                ("RedrivePolicy", policy) => {
                    let policy = Value::parse(policy.text()?.as_bytes())?;
                    let target = policy.optional_text("deadLetterTargetArn")?;
                    references.extend(target.map(str::to_owned));
                }
                _ => {}
            }
        }
        Ok(references)
    }

    /// Returns the attributes to which an SNS or SQS request gives a value that is not empty.
    fn new_attributes(&self) -> Result<Vec<(&str, &Value)>, Error> {
        let mut entries = self.entries("Attributes")?;
        if let Some(value) = self.member("AttributeValue")?
            && let Some(name) = self.text("AttributeName")?
        {
            entries.push((name, Some(value)));
        }

        let mut attributes = Vec::new();
        for (name, value) in entries {
            if let Some(value) = value
                && !value.is_empty()
            {
                attributes.push((name, value));
            }
        }
        Ok(attributes)
    }
}

impl Evaluator<'_> {
    /// Returns the permission to pass one of the caller's roles to the request's service.
    pub(super) fn pass_role(&self, role: &str) -> Result<Permission, Error> {
        names::check_arn(Scope { account: self.caller, ..self.scope }, "iam", role)?;
        let service = format!("{}.amazonaws.com", self.request.service.signing_name);
        let context = [("iam:PassedToService".to_owned(), vec![service])].into();
        Ok(Permission { context, ..Permission::new("iam:PassRole", role) })
    }

    /// Returns the permissions for the roles in SNS attributes, and for the request's references
    /// to accounts other than the caller's.
    pub(super) fn reference_permissions(&self) -> Result<Vec<Permission>, Error> {
        let mut permissions = Vec::new();
        if self.request.service() == "sns" {
            for (name, role) in self.request.new_attributes()? {
                if name.ends_with("RoleArn") {
                    permissions.push(self.pass_role(role.text()?)?);
                }
            }
        }
        for reference in self.request.references()? {
            // A plain name refers to a resource in the request's own account.
            if reference.starts_with("arn:") {
                let actions = self.actions_on_target(&reference)?;
                permissions
                    .extend(actions.iter().map(|action| Permission::new(action, &reference)));
            }
        }
        Ok(permissions)
    }

    /// Returns the actions that the caller needs on the target of a reference. There are none if
    /// the target and the request are both in the caller's account.
    fn actions_on_target(&self, arn: &str) -> Result<&'static [&'static str], Error> {
        let parsed = ArnRef::parse(arn).filter(|arn| is_account_id(arn.account));
        let ArnRef { partition, service, account, resource, .. } =
            parsed.ok_or_else(|| names::out_of_scope(arn))?;
        // moto delivers to the queue in the last field, whatever the partition is. Another
        // spelling of the ARN would evade a condition on `sns:Endpoint`.
        if partition != self.scope.partition || (service == "sqs" && resource.contains(':')) {
            return Err(names::ambiguous(arn));
        }

        let is_in_scope = account == self.scope.account;
        if is_in_scope && account == self.caller {
            return Ok(&[]);
        }
        // An upstream may look for a function's or queue's name in the account that the request
        // runs in, so only a key can be elsewhere.
        let actions: &[&str] = match service {
            "kms" if arn.contains(":key/") => &["kms:GenerateDataKey", "kms:Decrypt"],
            "lambda" if is_in_scope => &["lambda:InvokeFunction"],
            "sqs" if is_in_scope => &["sqs:SendMessage"],
            _ => return Err(names::out_of_scope(arn)),
        };
        names::check_arn(Scope { account, ..self.scope }, service, arn)?;
        Ok(actions)
    }
}

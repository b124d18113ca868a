//! Turns the form's fields into the pairs of action and resource to analyze.

use tidegate_base::{AccountId, Arn, ArnRef};
use tidegate_model::{AccountState, EntityKind, registered_resource::ResourceArn};
use tidegate_policy::catalog::{self, AccessLevel, Catalog};
use tidegate_policy_analysis::NameValidator;

use crate::{humanize::short_name, node::ConsoleError};

/// Maximum length of the action and of the resource, in bytes.
const INPUT_BYTES_MAX: usize = 2_048;
/// Maximum number of actions that a kind of access can stand for.
const ACTIONS_MAX: usize = 32;

/// The kinds of access: form value, label and verb. The first is the default.
pub(super) const ACCESS_KINDS: [(&str, &str, &str); 3] = [
    ("read", "Read, or assume a role", "read"),
    ("write", "Write", "write to"),
    ("manage", "Change permissions or delete", "manage"),
];

/// The main actions for each of [`ACCESS_KINDS`], by resource type. The catalog's access levels do
/// not fit these types: for example, it classifies `kms:Decrypt` as a write.
const PRESETS: [(&str, [&str; 3]); 9] = [
    (
        "s3",
        [
            "s3:GetObject s3:GetObjectVersion s3:ListBucket s3:ListBucketVersions",
            "s3:PutObject s3:DeleteObject s3:DeleteObjectVersion",
            "s3:PutBucketPolicy s3:DeleteBucketPolicy s3:PutBucketPublicAccessBlock \
             s3:DeleteBucket",
        ],
    ),
    (
        "role",
        [
            "sts:AssumeRole sts:AssumeRoleWithWebIdentity sts:AssumeRoleWithSAML",
            "iam:UpdateRole iam:TagRole iam:UntagRole",
            "iam:UpdateAssumeRolePolicy iam:AttachRolePolicy iam:DetachRolePolicy \
             iam:PutRolePolicy iam:DeleteRolePolicy iam:PutRolePermissionsBoundary \
             iam:DeleteRolePermissionsBoundary iam:DeleteRole",
        ],
    ),
    (
        "sqs",
        [
            "sqs:ReceiveMessage",
            "sqs:SendMessage sqs:DeleteMessage sqs:PurgeQueue",
            "sqs:SetQueueAttributes sqs:AddPermission sqs:RemovePermission sqs:DeleteQueue",
        ],
    ),
    (
        "sns",
        [
            "sns:Subscribe",
            "sns:Publish",
            "sns:SetTopicAttributes sns:AddPermission sns:RemovePermission sns:DeleteTopic",
        ],
    ),
    (
        "dynamodb",
        [
            "dynamodb:GetItem dynamodb:BatchGetItem dynamodb:Query dynamodb:Scan",
            "dynamodb:PutItem dynamodb:UpdateItem dynamodb:DeleteItem dynamodb:BatchWriteItem",
            "dynamodb:PutResourcePolicy dynamodb:DeleteResourcePolicy dynamodb:DeleteTable",
        ],
    ),
    (
        "lambda",
        [
            "lambda:GetFunction lambda:GetFunctionConfiguration",
            "lambda:InvokeFunction lambda:UpdateFunctionCode lambda:UpdateFunctionConfiguration",
            "lambda:AddPermission lambda:RemovePermission lambda:DeleteFunction",
        ],
    ),
    (
        "kms",
        [
            "kms:Decrypt kms:ReEncryptFrom",
            "kms:Encrypt kms:GenerateDataKey kms:Sign",
            "kms:PutKeyPolicy kms:CreateGrant kms:ScheduleKeyDeletion",
        ],
    ),
    (
        "secretsmanager",
        [
            "secretsmanager:GetSecretValue",
            "secretsmanager:PutSecretValue secretsmanager:UpdateSecret",
            "secretsmanager:PutResourcePolicy secretsmanager:DeleteResourcePolicy \
             secretsmanager:DeleteSecret",
        ],
    ),
    (
        "ssm",
        [
            "ssm:GetParameter ssm:GetParameters ssm:GetParameterHistory",
            "ssm:PutParameter",
            "ssm:PutResourcePolicy ssm:DeleteResourcePolicy ssm:DeleteParameter",
        ],
    ),
];

/// The form's fields.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) resource: &'a str,
    pub(super) access: &'a str,
    /// Overrides `access` unless it is empty.
    pub(super) action: &'a str,
}

/// An action and a resource. Both can be patterns.
#[derive(Clone, Debug)]
pub(super) struct Check {
    pub(super) action: String,
    pub(super) resource: String,
}

#[derive(Clone, Debug)]
pub(super) struct Question {
    /// An ARN, a pattern or `*`.
    pub(super) resource: String,
    /// The words after "can", such as `read photos`.
    pub(super) phrase: String,
    pub(super) checks: Vec<Check>,
}

pub(super) fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?'])
}

/// Returns the name in the ARN of one role. Its path can contain `*` and `?`, but its name cannot.
fn role_name(arn: &str) -> Option<&str> {
    let ArnRef { service, resource, .. } = ArnRef::parse(arn)?;
    let is_role = service == "iam" && resource.starts_with("role/");
    Some(short_name(arn)).filter(|name| is_role && !is_pattern(name) && owner_in(arn).is_some())
}

impl Question {
    pub(super) fn parse(
        input: Input<'_>,
        account: &AccountState,
        catalog: &Catalog<'_>,
        allow_unknown_actions: bool,
    ) -> Result<Self, ConsoleError> {
        if input.action.len().max(input.resource.len()) > INPUT_BYTES_MAX {
            return Err(ConsoleError::invalid(format!(
                "The action and the resource can have at most {INPUT_BYTES_MAX} bytes each."
            )));
        }
        let resource = expand_resource(input, account)?;
        let (verb, actions) = if input.action.is_empty() {
            actions_for(input.access, &resource, catalog)?
        } else {
            NameValidator::new(catalog, allow_unknown_actions)
                .action(input.action)
                .map_err(|error| ConsoleError::invalid(error.to_string().replace('`', "")))?;
            let known = catalog.action(input.action).map(ToString::to_string);
            // Policies can allow another service's actions on any ARN, but they have no effect.
            let container = ResourceArn::containing(&resource).filter(|_| input.action == "*");
            let of_service = container.map(|found| format!("{}:*", found.service()));
            let action = known.or(of_service).unwrap_or_else(|| input.action.to_owned());
            (format!("perform {action} on"), vec![action])
        };
        let name =
            role_name(&resource).or_else(|| ArnRef::parse(&resource).map(|arn| arn.resource));
        let phrase = format!("{verb} {}", name.unwrap_or("any resource"));
        let is_preset = input.action.is_empty();
        let mut checks = Vec::new();
        for action in actions {
            for resource in resources_for(&action, &resource, is_preset) {
                checks.push(Check { action: action.clone(), resource });
            }
        }
        Ok(Self { resource, phrase, checks })
    }

    /// Returns the role's name if the question is about one role.
    pub(super) fn role(&self) -> Option<&str> {
        role_name(&self.resource)
    }
}

/// Expands `photos`, `s3://photos/reports/`, `role/deploy` or `user/ada` to an ARN.
fn expand_resource(input: Input<'_>, account: &AccountState) -> Result<String, ConsoleError> {
    let text = input.resource;
    let service = input.action.split_once(':').map(|(service, _)| service.to_ascii_lowercase());
    let (is_iam, is_s3) = match service.as_deref() {
        None => (true, true),
        Some(service) => (["iam", "sts"].contains(&service), service == "s3"),
    };
    if text.is_empty() || text == "*" {
        return Ok("*".to_owned());
    }
    let arn = if text.starts_with("arn:") {
        text.to_owned()
    } else if is_iam && ["role/", "user/"].iter().any(|kind| text.starts_with(kind)) {
        format!("arn:{}:iam::{}:{text}", account.partition(), account.id())
    } else if is_s3 {
        format!("arn:{}:s3:::{}", account.partition(), text.trim_start_matches("s3://"))
    } else if service.as_deref() == Some("sts") {
        format!("arn:{}:iam::{}:role/{text}", account.partition(), account.id())
    } else {
        return Err(ConsoleError::invalid(format!("Enter the ARN of {text}.")));
    };
    let Ok(parsed) = Arn::parse(&arn) else {
        return Err(ConsoleError::invalid(format!(
            "{text} is not a valid ARN. The format is arn:partition:service:region:account:name."
        )));
    };
    let partition = account.partition();
    if parsed.partition() != partition {
        return Err(ConsoleError::invalid(format!("The ARN must start with arn:{partition}:.")));
    }
    if parsed.service() == "iam" && !parsed.region().is_empty() {
        return Err(ConsoleError::invalid("The ARN of an IAM resource has no region."));
    }
    match ResourceArn::containing(&arn).filter(ResourceArn::is_bucket).map(|found| found.as_str()) {
        Some(bucket) if !is_pattern(bucket) && ResourceArn::parse(bucket).is_err() => {
            Err(ConsoleError::invalid(format!(
                "{text} is not a valid bucket name. Enter a name in lowercase, role/NAME or an ARN."
            )))
        }
        Some(bucket) if arn.strip_prefix(bucket) == Some("/") => Ok(bucket.to_owned()),
        Some(_) if arn.ends_with('/') => Ok(format!("{arn}*")),
        _ => resolve_entity(arn, input.action, account),
    }
}

/// Corrects the path and the case in the ARN of one of the account's entities, because requests are
/// authorized against the entity and not against its spelling.
fn resolve_entity(
    arn: String,
    action: &str,
    account: &AccountState,
) -> Result<String, ConsoleError> {
    let prefix = format!("arn:{}:iam::{}:", account.partition(), account.id());
    let name = short_name(&arn);
    let entity = arn.strip_prefix(&prefix).filter(|_| !is_pattern(name));
    let kind = entity.and_then(|entity| entity.split_once('/')).map(|(kind, _)| kind);
    let found = match kind {
        // The request chooses the path of a new entity.
        Some(kind) if action.eq_ignore_ascii_case(&format!("iam:Create{kind}")) => return Ok(arn),
        Some("role") => {
            account.role(name).map(|r| account.arn(EntityKind::Role, &r.value.path, &r.value.name))
        }
        Some("user") => {
            account.user(name).map(|u| account.arn(EntityKind::User, &u.value.path, &u.value.name))
        }
        Some("group") => account
            .group(name)
            .map(|g| account.arn(EntityKind::Group, &g.value.path, &g.value.name)),
        Some("policy") => account.policy_by_name(name).map(|p| account.policy_arn(&p.meta)),
        _ => return Ok(arn),
    };
    found.ok_or_else(|| ConsoleError::invalid(format!("{arn} does not exist.")))
}

/// Returns the account in an ARN, if it has one.
pub(super) fn owner_in(arn: &str) -> Option<AccountId> {
    Arn::parse(arn).ok()?.account_id()
}

/// Returns the verb and the actions for a kind of access to `resource`.
fn actions_for(
    access: &str,
    resource: &str,
    catalog: &Catalog<'_>,
) -> Result<(String, Vec<String>), ConsoleError> {
    let kind =
        ACCESS_KINDS.iter().enumerate().find(|(_, kind)| access.is_empty() || kind.0 == access);
    let (index, &(_, _, verb)) =
        kind.ok_or_else(|| ConsoleError::invalid("The access must be read, write or manage."))?;
    let is_role = role_name(resource).is_some();
    let key =
        if is_role { Some("role") } else { ResourceArn::containing(resource).map(|r| r.service()) };
    let preset = PRESETS.iter().find(|(name, _)| Some(*name) == key);
    if let Some(actions) = preset.and_then(|(_, actions)| actions.get(index)) {
        let verb = if is_role && index == 0 { "assume" } else { verb };
        return Ok((verb.to_owned(), actions.split(' ').map(str::to_owned).collect()));
    }
    let levels: &[AccessLevel] = match index {
        0 => &[AccessLevel::List, AccessLevel::Read],
        1 => &[AccessLevel::Write, AccessLevel::Tagging],
        _ => &[AccessLevel::PermissionsManagement],
    };
    let mut actions = Vec::new();
    for resource_type in catalog.resource_types_of(resource).into_iter().filter(|_| resource != "*")
    {
        let all =
            catalog.service(resource_type.service).into_iter().flat_map(catalog::Service::actions);
        let found = all.filter(|a| {
            levels.contains(&a.access_level) && a.supports_resource_type(resource_type)
        });
        actions.extend(found.map(ToString::to_string));
    }
    actions.sort_unstable();
    actions.dedup();
    if !(1..=ACTIONS_MAX).contains(&actions.len()) {
        return Err(ConsoleError::invalid(format!(
            "Enter an action. There is no short list of the actions that {verb} {resource}."
        )));
    }
    Ok((verb.to_owned(), actions))
}

/// Returns the resources to analyze for `action`. In S3, some actions apply to the bucket and
/// others to its objects, whichever of the two the user has entered.
fn resources_for(action: &str, resource: &str, is_preset: bool) -> Vec<String> {
    let bucket = ResourceArn::containing(resource).filter(ResourceArn::is_bucket);
    let Some(bucket) = bucket.map(|found| found.as_str()) else {
        return vec![resource.to_owned()];
    };
    let objects = if resource == bucket { format!("{bucket}/*") } else { resource.to_owned() };
    let is_whole_bucket = objects.strip_prefix(bucket) == Some("/*");
    let types = catalog::action(action).map_or_default(|found| &*found.resource_types);
    let supports = |name| types.iter().any(|found| found.name == name);
    match (supports("bucket"), supports("object")) {
        (false, true) => vec![objects],
        // Listing a bucket does not read one of its objects.
        (true, false) if is_preset && !is_whole_bucket && action.starts_with("s3:List") => {
            Vec::new()
        }
        (true, false) => vec![bucket.to_owned()],
        _ if resource == bucket => vec![bucket.to_owned(), objects],
        _ => vec![objects],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preset_actions_are_in_the_catalog() {
        let lists = PRESETS.iter().flat_map(|(_, lists)| lists);
        for action in lists.flat_map(|list| list.split(' ')) {
            assert!(catalog::action(action).is_some(), "{action}");
        }
    }
}

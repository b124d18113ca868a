//! Derives the resources of a call from its event and the catalog's ARN formats.
//!
//! For each resource type of the action, the event either has a matching ARN, or its parameters are
//! filled into the type's format, such as `arn:${Partition}:s3:::${BucketName}`. A part that the
//! event lacks becomes a wildcard.

use tidegate_base::AccountId;
use tidegate_policy::catalog::{self, ActionResource, CatalogAction, ResourceType};

use super::{callers::PrincipalIndex, event::Event};

/// The services that authorize a call on each of its required resource types.
const MULTI_RESOURCE_SERVICES: [&str; 3] = ["ec2", "elasticache", "rds"];
/// The services whose optional resource types are alternatives, such as a bucket's access point.
const SINGLE_RESOURCE_SERVICES: [&str; 6] = ["dynamodb", "iam", "lambda", "logs", "s3", "sts"];

/// The length of the random suffix that Secrets Manager appends to the ARN of a secret.
const SECRET_SUFFIX_LEN: usize = 6;
/// The number of colons in the ARN of a Lambda function without a version or alias.
const UNQUALIFIED_FUNCTION_COLONS: usize = 6;

/// An ARN, or a pattern that the ARN is known to match.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Resource {
    pub(super) text: String,
    pub(super) is_exact: bool,
}

impl Resource {
    pub(super) fn exact(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_exact: true }
    }

    fn pattern(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_exact: false }
    }

    /// Returns a resource about which nothing is known.
    pub(super) fn any() -> Self {
        Self::pattern("*")
    }
}

/// A resource that a call used or may have used.
#[derive(PartialEq, Eq)]
pub(super) struct UsedResource {
    pub(super) resource: Resource,
    pub(super) is_certain: bool,
}

impl UsedResource {
    fn certain(resource: Resource) -> Self {
        Self { resource, is_certain: true }
    }
}

/// Returns the resources of a call. At least one of them is certain.
pub(super) fn derive(
    event: Event<'_>,
    action: &CatalogAction<'_>,
    principals: &PrincipalIndex<'_>,
) -> Vec<UsedResource> {
    if action.resource_types.is_empty() {
        return vec![UsedResource::certain(Resource::exact("*"))];
    }

    let call = Call { event, action, principals };
    let logged = logged_arns(event, action.service);
    let mut resources = Vec::new();
    for listed in &action.resource_types {
        let Some(kind) = call.resource_type(listed) else { continue };
        let arns: Vec<_> = logged.iter().filter(|arn| kind.can_match(arn)).collect();
        if arns.is_empty() {
            resources.extend(call.resource_from_parameters(listed, kind));
        } else {
            resources.extend(arns.into_iter().map(|arn| call.resource_from_arn(kind, arn)));
        }
    }

    // A call on an index or an alias is not also authorized on the table or the function.
    if matches!(action.service, "dynamodb" | "lambda") {
        remove_parents(&mut resources);
    }
    resources.dedup();

    if resources.iter().any(|used| used.is_certain) {
        resources
    } else {
        vec![UsedResource::certain(Resource::any())]
    }
}

/// A logged call whose action is known.
struct Call<'a> {
    event: Event<'a>,
    action: &'a CatalogAction<'a>,
    principals: &'a PrincipalIndex<'a>,
}

impl Call<'_> {
    fn resource_type(&self, listed: &ActionResource<'_>) -> Option<&'static ResourceType<'static>> {
        catalog::service(self.action.service)?.resource_type(listed.name)
    }

    fn resource_from_arn(&self, kind: &ResourceType<'_>, arn: &str) -> UsedResource {
        let mut resource = Resource::exact(arn);
        // A request can name a role without its path.
        if kind.arn_service() == "iam"
            && let Some(member) = self.principals.member(arn).old
        {
            resource = Resource::exact(&*member.arn);
        }
        UsedResource::certain(with_suffix(self.event, kind, resource))
    }

    /// Builds a resource of one type from the parameters, unless the call cannot have used one.
    fn resource_from_parameters(
        &self,
        listed: &ActionResource<'_>,
        kind: &ResourceType<'_>,
    ) -> Option<UsedResource> {
        let mut resource = fill_format(self.event, kind.arn);
        // A format that ends in fixed text can be complete without any parameter.
        let is_named = resource.is_exact && kind.arn.ends_with('}');
        let is_certain = (is_named && !self.shares_parameter(kind))
            || (listed.required && self.uses_every_required_type())
            || (kind.name == "object" && self.event.has_parameter("bucketName"));
        let is_alternative =
            !listed.required && SINGLE_RESOURCE_SERVICES.contains(&self.action.service);
        if is_alternative && !is_certain {
            return None;
        }

        if is_named && kind.arn.ends_with("WithPath}") {
            resource = self.with_path(&resource.text);
        }
        Some(UsedResource { resource: with_suffix(self.event, kind, resource), is_certain })
    }

    /// Returns `false` if the action's required types may be alternatives.
    fn uses_every_required_type(&self) -> bool {
        let required = self.action.resource_types.iter().filter(|listed| listed.required);
        MULTI_RESOURCE_SERVICES.contains(&self.action.service) || required.count() == 1
    }

    /// Returns `true` if the parameter that names a resource also fits another of the action's
    /// types, as the `resourceId` of a tagging operation does.
    fn shares_parameter(&self, kind: &ResourceType<'_>) -> bool {
        let last_part = kind.arn.rsplit('$').next();
        let others = self.action.resource_types.iter().filter(|listed| listed.name != kind.name);
        others.filter_map(|listed| self.resource_type(listed)).any(|other| {
            other.arn.rsplit('$').next() == last_part && fill_format(self.event, other.arn).is_exact
        })
    }

    /// Adds the path to the ARN of an IAM entity. An unknown entity can have any path.
    fn with_path(&self, arn: &str) -> Resource {
        match self.principals.member(arn).old {
            Some(member) => Resource::exact(&*member.arn),
            None => Resource::pattern(arn.replacen('/', "/*", 1)),
        }
    }
}

/// Removes each resource whose ARN is a parent of one that the call certainly used.
fn remove_parents(resources: &mut Vec<UsedResource>) {
    let certain: Vec<String> = resources
        .iter()
        .filter(|used| used.is_certain)
        .map(|used| used.resource.text.clone())
        .collect();
    resources.retain(|used| !certain.iter().any(|child| is_parent(&used.resource.text, child)));
}

fn is_parent(parent: &str, child: &str) -> bool {
    child.strip_prefix(parent).is_some_and(|rest| rest.starts_with(['/', ':']))
}

/// Returns the ARNs in the event's list of resources and among its parameters.
fn logged_arns(event: Event<'_>, service: &str) -> Vec<String> {
    // The `resources` of a copy include its source, which needs another action.
    if event.has_parameter("x-amz-copy-source") {
        return Vec::new();
    }

    let mut texts: Vec<&str> =
        event.items(&["resources"]).filter_map(|resource| resource.text(&["ARN"])).collect();
    // The key of an object can be any text, including an ARN.
    if service != "s3" {
        texts.extend(event.parameters().map(|(_, value)| value));
    }
    let arns = texts.into_iter().filter(|text| text.starts_with("arn:")).map(str::to_owned);
    arns.chain(queue_arn(event)).collect()
}

/// Converts the parameter `https://HOST/ACCOUNT/NAME` to the ARN of an SQS queue.
fn queue_arn(event: Event<'_>) -> Option<String> {
    let mut segments = event.parameter("queueUrl")?.rsplit('/');
    let name = segments.next()?;
    let account = segments.next()?;
    let region = event.text(&["awsRegion"])?;
    Some(format!("arn:{}:sqs:{region}:{account}:{name}", event.partition()))
}

/// Fills an ARN format with the request's parameters, and with `*` where it has none.
fn fill_format(event: Event<'_>, format: &str) -> Resource {
    let account = event.account();
    let mut parts = format.split("${");
    let mut resource = Resource::exact(parts.next().unwrap_or_default());

    for (variable, following_text) in parts.filter_map(|part| part.split_once('}')) {
        let value = match variable {
            "Partition" => Some(event.partition()),
            "Region" => event.text(&["awsRegion"]),
            "Account" | "AccountId" => account.as_ref().map(AccountId::as_str),
            _ => parameter_value(event, variable),
        };
        if value.is_none() {
            resource.is_exact = false;
        }
        resource.text.push_str(value.unwrap_or("*"));
        resource.text.push_str(following_text);
    }
    resource
}

/// Returns the request's value for a variable of an ARN format.
fn parameter_value<'a>(event: Event<'a>, variable: &str) -> Option<&'a str> {
    let parameter = match variable {
        "DbClusterInstanceName" => "dBClusterIdentifier",
        "DbInstanceName" => "dBInstanceIdentifier",
        "ObjectName" => "key",
        "ParameterNameWithoutLeadingSlash" => "name",
        "SecurityGroupId" => "groupId",
        _ => variable.trim_end_matches("WithPath"),
    };
    let value = event.parameter(parameter)?;

    match variable {
        "ObjectName" => Some(value),
        "ParameterNameWithoutLeadingSlash" => Some(value.trim_start_matches('/')),
        // A value with a slash is an alias or an ARN.
        "KeyId" => (!value.contains('/')).then_some(value),
        // A value with a colon is an ARN or a part of one.
        _ => (!value.contains(':')).then_some(value),
    }
}

/// Appends the suffix that AWS authorizes, and that requests can leave out.
fn with_suffix(event: Event<'_>, kind: &ResourceType<'_>, resource: Resource) -> Resource {
    if !resource.is_exact {
        return resource;
    }
    let arn = &resource.text;
    match (kind.service, kind.name) {
        ("logs", "log-group") => Resource::pattern(format!("{arn}*")),
        ("secretsmanager", _) if !has_secret_suffix(event, arn) => {
            Resource::pattern(format!("{arn}-{}", "?".repeat(SECRET_SUFFIX_LEN)))
        }
        ("lambda", "function") if arn.matches(':').count() == UNQUALIFIED_FUNCTION_COLONS => {
            match event.parameter("qualifier") {
                Some(qualifier) => Resource::exact(format!("{arn}:{qualifier}")),
                None => resource,
            }
        }
        _ => resource,
    }
}

/// Returns `true` if the ARN of a secret ends in its random suffix.
fn has_secret_suffix(event: Event<'_>, arn: &str) -> bool {
    // The name of a secret can end in something that only looks like a suffix.
    let ends_with_name =
        event.parameter("secretId").is_some_and(|id| !id.starts_with("arn:") && arn.ends_with(id));
    let last_part = arn.rsplit('-').next().unwrap_or_default();
    !ends_with_name && last_part.len() == SECRET_SUFFIX_LEN
}

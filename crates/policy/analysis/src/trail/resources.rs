//! Derives the resources of a call from its event and the catalog's ARN formats.

use tidegate_policy::catalog::{self, CatalogAction, ResourceType};

use super::{callers::Directory, event::Event};

/// The services that authorize a call on each of its required resource types.
const MULTI_RESOURCE_SERVICES: [&str; 3] = ["ec2", "elasticache", "rds"];
/// The services whose optional resource types are alternatives, such as a bucket's access point.
const SINGLE_RESOURCE_SERVICES: [&str; 6] = ["dynamodb", "iam", "lambda", "logs", "s3", "sts"];

/// The parts of ARN formats whose request parameter has another name.
const PARAMETERS: [(&str, &str); 5] = [
    ("DbClusterInstanceName", "dBClusterIdentifier"),
    ("DbInstanceName", "dBInstanceIdentifier"),
    ("ObjectName", "key"),
    ("ParameterNameWithoutLeadingSlash", "name"),
    ("SecurityGroupId", "groupId"),
];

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

    pub(super) fn pattern(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_exact: false }
    }
}

/// Returns the resources of a call, each with `true` if the call certainly used it.
pub(super) fn derive(
    event: Event<'_>,
    action: &CatalogAction<'_>,
    directory: &Directory<'_>,
) -> Vec<(Resource, bool)> {
    let types = &action.resource_types;
    if types.is_empty() {
        return vec![(Resource::exact("*"), true)];
    }
    let is_multiple = MULTI_RESOURCE_SERVICES.contains(&action.service);
    let is_unambiguous = is_multiple || types.iter().filter(|used| used.required).count() == 1;
    let (logged, mut all) = (logged_arns(event, action.service), Vec::new());
    for used in types {
        let service = catalog::service(action.service);
        let Some(kind) = service.and_then(|s| s.resource_type(used.name)) else { continue };
        let mut arns = logged.iter().filter(|arn| kind.can_match(arn)).peekable();
        if arns.peek().is_some() {
            // A request can name a role without its path.
            let arns = arns.map(|arn| match directory.members(arn) {
                [Some(member), _] if kind.arn_service() == "iam" => &*member.arn,
                _ => arn.as_str(),
            });
            all.extend(arns.map(|arn| (complete(event, kind, Resource::exact(arn)), true)));
            continue;
        }
        let mut resource = fill(event, kind.arn);
        let is_named = resource.is_exact && kind.arn.ends_with('}');
        let is_certain = is_named && !shares_parameter(event, action, kind)
            || used.required && is_unambiguous
            || kind.name == "object" && event.has_parameter("bucketName");
        if is_named && kind.arn.ends_with("WithPath}") {
            resource = match directory.members(&resource.text) {
                [Some(member), _] => Resource::exact(&*member.arn),
                _ => Resource::pattern(resource.text.replacen('/', "/*", 1)),
            };
        }
        if is_certain || used.required || !SINGLE_RESOURCE_SERVICES.contains(&action.service) {
            all.push((complete(event, kind, resource), is_certain));
        }
    }
    // A call on an index or an alias is not also authorized on the table or the function.
    if matches!(action.service, "dynamodb" | "lambda") {
        let texts: Vec<_> = all.iter().filter(|r| r.1).map(|r| r.0.text.clone()).collect();
        all.retain(|(outer, _)| {
            let mut rests = texts.iter().filter_map(|text| text.strip_prefix(&outer.text));
            !rests.any(|rest| rest.starts_with(['/', ':']))
        });
    }
    all.dedup();
    if !all.iter().any(|(_, is_certain)| *is_certain) {
        all = vec![(Resource::pattern("*"), true)];
    }
    all
}

/// Returns `true` if the parameter that names a resource also fits another of the action's types,
/// as the `resourceId` of a tagging operation does.
fn shares_parameter(event: Event<'_>, action: &CatalogAction<'_>, kind: &ResourceType<'_>) -> bool {
    let Some(service) = catalog::service(action.service) else { return false };
    let last = kind.arn.rsplit('$').next();
    let others = action.resource_types.iter().filter(|used| used.name != kind.name);
    others
        .filter_map(|used| service.resource_type(used.name))
        .any(|other| other.arn.rsplit('$').next() == last && fill(event, other.arn).is_exact)
}

fn logged_arns(event: Event<'_>, service: &str) -> Vec<String> {
    // The `resources` of a copy include its source, which needs another action.
    if event.has_parameter("x-amz-copy-source") {
        return Vec::new();
    }
    let listed = event.items(&["resources"]).filter_map(|resource| resource.text(&["ARN"]));
    let given = event.parameters().map(|(_, value)| value).filter(|_| service != "s3");
    let queue = event.parameter("queueUrl").and_then(|url| {
        let (mut parts, region) = (url.rsplit('/'), event.text(&["awsRegion"])?);
        let (name, account) = (parts.next()?, parts.next()?);
        Some(format!("arn:{}:sqs:{region}:{account}:{name}", event.partition()))
    });
    let arns = listed.chain(given).filter(|text| text.starts_with("arn:"));
    arns.map(str::to_owned).chain(queue).collect()
}

/// Fills an ARN format with the request's parameters, and with `*` where it has none.
fn fill(event: Event<'_>, format: &str) -> Resource {
    let (mut parts, account) = (format.split("${"), event.account());
    let mut resource = Resource::exact(parts.next().unwrap_or_default());
    for (name, rest) in parts.filter_map(|part| part.split_once('}')) {
        let parameter = PARAMETERS.iter().find(|row| row.0 == name).map_or(name, |row| row.1);
        let given = || event.parameter(parameter.trim_end_matches("WithPath"));
        let value = match name {
            "Partition" => Some(event.partition()),
            "Region" => event.text(&["awsRegion"]),
            "Account" | "AccountId" => account.as_ref().map(tidegate_base::AccountId::as_str),
            "ObjectName" => given(),
            "KeyId" => given().filter(|id| !id.contains('/')),
            "ParameterNameWithoutLeadingSlash" => given().map(|name| name.trim_start_matches('/')),
            // A value with a colon is an ARN or a part of one.
            _ => given().filter(|value| !value.contains(':')),
        };
        resource.is_exact &= value.is_some();
        resource.text.extend([value.unwrap_or("*"), rest]);
    }
    resource
}

/// Appends the suffix that AWS authorizes, and that requests can leave out.
fn complete(event: Event<'_>, kind: &ResourceType<'_>, resource: Resource) -> Resource {
    let text = &resource.text;
    let is_full_secret = || {
        event.parameter("secretId").is_none_or(|id| id.starts_with("arn:") || !text.ends_with(id))
            && text.rsplit('-').next().is_some_and(|suffix| suffix.len() == 6)
    };
    match (kind.service, kind.name, event.parameter("qualifier")) {
        _ if !resource.is_exact => resource,
        ("logs", "log-group", _) => Resource::pattern(format!("{text}*")),
        ("secretsmanager", ..) if !is_full_secret() => Resource::pattern(format!("{text}-??????")),
        ("lambda", "function", Some(qualifier)) if text.matches(':').count() == 6 => {
            Resource::exact(format!("{text}:{qualifier}"))
        }
        _ => resource,
    }
}

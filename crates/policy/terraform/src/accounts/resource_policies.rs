//! Reads resource policies, including those that are managed one statement at a time.

use std::{collections::BTreeMap, sync::LazyLock};

use serde_json::{Map, Value, json};
use tidegate_base::ArnRef;
use tidegate_policy::{PolicyKind, PolicySource, iam_arn};
use tidegate_policy_analysis::{
    review::Change,
    snapshot::{Account, StoredPolicy},
};

use super::{
    attributes::{canonical, first, is_valid, is_written, list, short_type, sides, text},
    facts::{Claims, Facts, Kind, Object, Slot},
};
use crate::resource::Resource;

static TYPES: LazyLock<BTreeMap<&str, [&str; 3]>> = LazyLock::new(|| {
    let lines = include_str!("resource_policies.txt").lines().filter(|l| !l.starts_with('#'));
    let rows = lines.map(str::split_whitespace);
    rows.filter_map(|mut row| Some((row.next()?, [row.next()?, row.next()?, row.next()?])))
        .collect()
});

/// The attributes of a Lambda permission that become conditions, with their operators and keys.
const CONDITIONS: [(&str, &str, &str); 7] = [
    ("source_arn", "ArnLike", "aws:SourceArn"),
    ("source_account", "StringEquals", "aws:SourceAccount"),
    ("principal_org_id", "StringEquals", "aws:PrincipalOrgID"),
    ("event_source_token", "StringEquals", "lambda:EventSourceToken"),
    ("function_url_auth_type", "StringEquals", "lambda:FunctionUrlAuthType"),
    ("authorization_type", "StringEquals", "lambda:FunctionUrlAuthType"),
    ("invoked_via_function_url", "Bool", "lambda:InvokedViaFunctionUrl"),
];

/// Returns the attribute that [`read`] takes the resource's policy from.
pub(super) fn attribute(resource: &Resource) -> Option<&'static str> {
    TYPES.get(short_type(resource)).map(|[attribute, ..]| *attribute)
}

/// Adds the claims of one side of a resource.
pub(super) fn read(resource: &Resource, values: &Value, all: &[Resource], claims: &mut Claims) {
    // A data source can read the resources of other accounts.
    let row = TYPES.get(short_type(resource)).filter(|_| !resource.is_data);
    let Some(&[attribute, names, prefix]) = row else { return };
    let name = names.split(',').find_map(|path| {
        let parts: Option<Vec<_>> = path.split('/').map(|name| first(values, &[name])).collect();
        Some(parts?.join("/"))
    });
    let mut arn = target(resource, name.as_deref().unwrap_or("default"), prefix, all);
    if let Some(qualifier) = first(values, &["qualifier"]) {
        arn = format!("{arn}:{qualifier}");
    }
    let object = Object::new(Some(resource.account), Kind::Resource, &arn);
    let policy = first(values, &[attribute]).filter(|policy| canonical(policy) != "{}");
    let is_self = names.starts_with("self,");
    if is_self {
        claims.own(&object, Slot::Exists, "", &arn);
    }
    if attribute != "-" {
        let is_owned = !is_self || is_written(resource, attribute);
        claims.fill(&object, Slot::Document, policy.map(|p| ("", p)).as_slice(), is_owned);
    } else if let Some(statement) = statement(resource, values, &arn) {
        claims.own(&object, Slot::Statement, text(&statement, "Sid"), &statement.to_string());
    }
}

/// Returns the ARN of the resource with this name, ID, URL or ARN.
fn target(resource: &Resource, name: &str, prefix: &str, all: &[Resource]) -> String {
    if name.starts_with("arn:") {
        return name.to_owned();
    }
    let Resource { partition, region, account, .. } = resource;
    let (service, rest) = prefix.split_once(':').unwrap_or_default();
    let prefix = match prefix {
        "s3:" => format!("arn:{partition}:s3:::"),
        _ => format!("arn:{partition}:{service}:{region}:{account}:{rest}"),
    };
    // An S3 object has the name of its bucket, but another ARN.
    let owners = all.iter().filter(|r| !r.kind.contains("_object"));
    let owner = owners.flat_map(sides).find_map(|values| {
        let arn = first(values, &["execution_arn", "arn"]).filter(|a| a.starts_with(&prefix))?;
        ["id", "url", "key_id", "bucket"].iter().any(|id| text(values, id) == name).then_some(arn)
    });
    let name = match service {
        "sqs" => iam_arn::name(name),
        _ => name.split_once(":function:").map_or(name, |partial| partial.1),
    };
    owner.map_or_else(|| format!("{prefix}{name}"), str::to_owned)
}

/// Returns the statement that a permission adds. The provider also adds one for a function URL
/// without authentication.
fn statement(resource: &Resource, values: &Value, arn: &str) -> Option<Value> {
    let (sid, principal, action) = match text(values, "authorization_type") {
        "AWS_IAM" => return None,
        "" => (
            first(values, &["statement_id", "id"]).unwrap_or(&resource.address),
            text(values, "principal"),
            first(values, &["action"]).unwrap_or("events:PutEvents"),
        ),
        _ => ("FunctionURLAllowPublicAccess", "*", "lambda:InvokeFunctionUrl"),
    };
    let is_service = principal.contains('.') && !principal.starts_with("arn:");
    let principal = json!({ if is_service { "Service" } else { "AWS" }: principal });
    let mut conditions = BTreeMap::<_, Map<_, _>>::new();
    let fixed = CONDITIONS.into_iter().filter_map(|(name, operator, key)| {
        let flag = (values.get(name)? == true).then_some("true");
        Some([operator, key, flag.or(first(values, &[name]))?])
    });
    let blocks = list(values, "condition").iter();
    let blocks = blocks.map(|block| ["type", "key", "value"].map(|name| text(block, name)));
    for [operator, key, value] in fixed.chain(blocks) {
        conditions.entry(operator).or_default().insert(key.into(), value.into());
    }
    let mut statement = json!({
        "Sid": sid, "Effect": "Allow", "Principal": principal, "Action": action, "Resource": arn,
    });
    if !conditions.is_empty() {
        statement.as_object_mut()?.insert("Condition".into(), json!(conditions));
    }
    Some(statement)
}

/// Adds the resource policies in `facts` to `account`.
pub(super) fn resolve(facts: &Facts, all: &[Resource], account: &mut Account, change: &mut Change) {
    let iam = format!("arn:{}:iam::{}", account.partition, account.id);
    let identities = all.iter().filter(|resource| {
        resource.kind == "aws_cloudfront_origin_access_identity" && resource.account == account.id
    });
    let identities: Vec<_> = identities.flat_map(sides).collect();
    for object in facts.objects(Kind::Resource).filter(|o| o.account == Some(account.id)) {
        let arn = &object.name;
        let service = ArnRef::parse(arn).map_or("", |arn| arn.service);
        if service == "s3" && arn.contains(":::") {
            change.buckets.insert(arn.clone());
        }
        let document = facts.get(object, Slot::Document);
        let added = || facts.items(object, Slot::Statement).map(|fact| fact.value.as_str());
        let mut statements: Vec<_> = added().filter_map(|s| serde_json::from_str(s).ok()).collect();
        if service == "kms" && document.is_none() {
            statements.push(json!({
                "Effect": "Allow", "Principal": {"AWS": format!("{iam}:root")},
                "Action": "kms:*", "Resource": "*",
            }));
        }
        let Some(policy) = assemble(document, statements) else { continue };
        // API Gateway expands this abbreviation when it stores the policy.
        let mut policy = policy.replace("\"execute-api:/", &format!("\"{arn}/"));
        // The ARN of an origin access identity does not name the account that owns it.
        for identity in &identities {
            if let Some(name) = first(identity, &["iam_arn"]) {
                let own = format!("\"{iam}:user/cloudfront~{}\"", text(identity, "id"));
                policy = policy.replace(&format!("\"{name}\""), &own);
            }
        }
        let is_sensitive = |part: &str| change.sensitive.iter().any(|s| part.contains(s));
        if document != Some(&policy) && added().chain(document).any(is_sensitive) {
            change.sensitive.insert(policy.clone());
        }
        let source = PolicySource::Resource(arn.as_str().into());
        // A resource with a made-up ARN must not replace the trust policy of a role.
        let entry = account.resource_policies.entry(arn.clone());
        entry.or_insert_with(|| StoredPolicy::new(&policy, PolicyKind::Resource, source));
    }
}

/// Adds statements to a policy. A hidden or invalid policy stays as it is.
fn assemble(document: Option<&str>, mut statements: Vec<Value>) -> Option<String> {
    if statements.is_empty() {
        return document.map(str::to_owned);
    }
    if let Some(text) = document {
        let parsed =
            serde_json::from_str(text).ok().filter(|_| is_valid(text, PolicyKind::Resource));
        let Some(parsed) = parsed else { return Some(text.to_owned()) };
        statements.extend_from_slice(list(&parsed, "Statement"));
    }
    Some(json!({"Version": "2012-10-17", "Statement": statements}).to_string())
}

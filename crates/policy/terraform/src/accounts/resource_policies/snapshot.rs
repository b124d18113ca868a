//! Adds resource policies to a snapshot, in the form in which AWS stores them.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy::{PolicyKind, PolicySource};
use tidegate_policy_analysis::{
    review::Change,
    snapshot::{Account, StoredPolicy},
};

use crate::{
    accounts::{
        attributes::{first_string, json, policy, string, text, versions},
        state::{ObjectId, ObjectKind, Property, State},
    },
    resource::Resource,
    value::{Text, Value},
};

/// Adds the resource policies in `state` to `account`, and its buckets to `change`.
pub(crate) fn fill_account(
    state: &State,
    resources: &[Resource],
    account: &mut Account,
    change: &mut Change,
) {
    let iam_prefix = format!("arn:{}:iam::{}:", account.partition, account.id);
    let aliases = origin_access_identities(resources, account, &iam_prefix);
    let bucket_prefix = format!("arn:{}:s3:::", account.partition);

    for target in state.objects(ObjectKind::Resource) {
        if target.account != Some(account.id) {
            continue;
        }
        let arn = target.name.render();
        if arn.starts_with(&bucket_prefix) {
            change.buckets.insert(arn.clone());
        }

        let Some(assembled) = assemble(state, target, &iam_prefix) else { continue };
        let document = expand(assembled, &target.name, &aliases);
        let rendered = document.render();
        // A sensitive policy is recognized by its text, which may have changed here.
        let is_rewritten = state.get(target, Property::Document) != Some(&document);
        if is_rewritten && has_sensitive_part(state, target, &change.sensitive) {
            change.sensitive.insert(rendered.clone());
        }

        let source = PolicySource::Resource(arn.as_str().into());
        // A resource with a made-up ARN must not replace the trust policy of a role.
        account
            .resource_policies
            .entry(arn)
            .or_insert_with(|| StoredPolicy::new(&rendered, PolicyKind::Resource, source));
    }
}

/// Maps the ARN of each of the account's `CloudFront` origin access identities to an ARN within the
/// account. The real ARN does not name its owner, so a grant to it would seem external.
fn origin_access_identities(
    resources: &[Resource],
    account: &Account,
    iam_prefix: &str,
) -> BTreeMap<Text, Text> {
    let identities = resources.iter().filter(|resource| {
        resource.kind == "aws_cloudfront_origin_access_identity" && resource.account == account.id
    });
    let alias_prefix = format!("{iam_prefix}user/cloudfront~");
    let mut aliases = BTreeMap::new();
    for identity in identities.flat_map(versions) {
        if let Some(arn) = first_string(identity, &["iam_arn"]) {
            aliases.insert(arn, text::prefixed(&alias_prefix, &string(identity, "id")));
        }
    }
    aliases
}

/// Combines a target's policy with the statements that are added to it. An unknown or invalid
/// policy stays as it is, so that the review reports it.
fn assemble(state: &State, target: &ObjectId, iam_prefix: &str) -> Option<Text> {
    let document = state.get(target, Property::Document);
    let added = state.items(target, Property::Statements);
    let mut statements: Vec<_> = added.filter_map(|entry| json::parse(&entry.value)).collect();
    if document.is_none() && text::arn_service(&target.name) == Some("kms") {
        statements.push(default_key_statement(iam_prefix));
    }
    if statements.is_empty() {
        return document.cloned();
    }

    if let Some(document) = document {
        if !policy::is_valid(document, PolicyKind::Resource) {
            return Some(document.clone());
        }
        statements.extend(policy::statements(document));
    }
    let elements = [("Version", "2012-10-17".into()), ("Statement", Value::List(statements))];
    Some(json::to_text(&json::object(elements)))
}

/// Returns the statement that KMS gives to a key without a policy.
fn default_key_statement(iam_prefix: &str) -> Value {
    let root = format!("{iam_prefix}root");
    json::object([
        ("Effect", "Allow".into()),
        ("Principal", json::object([("AWS", root.as_str().into())])),
        ("Action", "kms:*".into()),
        ("Resource", "*".into()),
    ])
}

/// Replaces ARNs with their `aliases`, and expands the abbreviation `execute-api:/` as API Gateway
/// does when it stores a policy.
fn expand(document: Text, target_arn: &Text, aliases: &BTreeMap<Text, Text>) -> Text {
    let is_api = text::arn_service(target_arn) == Some("execute-api");
    if !is_api && aliases.is_empty() {
        return document;
    }
    let Some(original) = json::parse(&document) else { return document };

    let mut expanded = original.clone();
    json::edit_strings(
        &mut expanded,
        &|string| match text::strip_prefix(string, "execute-api:/") {
            Some(route) => Some(text::join(&[target_arn, &route], "/")),
            None => aliases.get(string).cloned(),
        },
    );
    if expanded == original { document } else { json::to_text(&expanded) }
}

fn has_sensitive_part(state: &State, target: &ObjectId, sensitive: &BTreeSet<String>) -> bool {
    let statements = state.items(target, Property::Statements).map(|entry| &entry.value);
    let mut parts = statements.chain(state.get(target, Property::Document)).map(Text::render);
    parts.any(|part| sensitive.iter().any(|secret| part.contains(secret)))
}

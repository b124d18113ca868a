//! Translates MinIO's policies, which look like AWS's but are evaluated differently.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    actions::{self, Actions},
    conditions,
};
use crate::plan::document;

const ARN_PREFIX: &str = "arn:aws:s3:::";
/// MinIO sets [`LISTING_KEYS`] for this action, but AWS and a gateway do not.
const LIST_UPLOADS: &str = "s3:ListBucketMultipartUploads";
const LISTING_KEYS: [&str; 2] = ["s3:prefix", "s3:delimiter"];
/// MinIO denies this action to anonymous requests, whatever the bucket policy says.
const PUT_RETENTION: &str = "s3:PutObjectRetention";

/// An element with one value or a list.
#[derive(Deserialize)]
#[serde(untagged)]
enum List<T> {
    Many(Vec<T>),
    One(T),
}

impl<T> List<T> {
    fn as_slice(&self) -> &[T] {
        match self {
            Self::Many(values) => values,
            Self::One(value) => std::slice::from_ref(value),
        }
    }
}

fn list<'de, D: Deserializer<'de>, T: DeserializeOwned>(input: D) -> Result<Vec<T>, D::Error> {
    Ok(match Option::deserialize(input)? {
        Some(List::Many(values)) => values,
        Some(List::One(value)) => vec![value],
        None => Vec::new(),
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Document {
    #[serde(deserialize_with = "list")]
    statement: Vec<Statement>,
}

#[derive(Deserialize, PartialEq)]
enum Effect {
    Allow,
    Deny,
}

/// An unknown element could restrict an `Allow` or extend a `Deny`, so it is an error.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Statement {
    #[serde(default, rename = "Sid")]
    _sid: String,
    effect: Effect,
    #[serde(default)]
    principal: Value,
    #[serde(default, deserialize_with = "list")]
    action: Vec<String>,
    #[serde(default, deserialize_with = "list")]
    not_action: Vec<String>,
    #[serde(default, deserialize_with = "list")]
    resource: Vec<String>,
    #[serde(default, deserialize_with = "list")]
    not_resource: Vec<String>,
    #[serde(default)]
    condition: BTreeMap<String, BTreeMap<String, List<Value>>>,
}

/// The statements of a translated policy, and its differences from the original.
#[derive(Default)]
pub(super) struct Translation {
    pub(super) statements: Vec<Value>,
    pub(super) notes: Vec<String>,
}

/// A translated bucket policy.
#[derive(Debug)]
pub struct BucketPolicy {
    /// The policy, which applies only to anonymous requests. `None` if it would allow nothing.
    pub document: Option<String>,
    /// The differences from the original.
    pub notes: Vec<String>,
}

/// Translates a bucket policy. MinIO evaluates it only for anonymous requests, so the result
/// neither allows nor denies anything to a user.
pub fn bucket_policy(text: &[u8]) -> Result<BucketPolicy, String> {
    let original = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    let Translation { statements, notes } = translate(&original, true)?;
    let allows = statements.iter().any(|s| s.get("Effect").is_some_and(|e| e == "Allow"));
    Ok(BucketPolicy { document: allows.then(|| document(&statements)), notes })
}

/// Returns whether a policy has no statements.
pub(super) fn is_empty(policy: &Value) -> bool {
    Document::deserialize(policy).is_ok_and(|document| document.statement.is_empty())
}

pub(super) fn translate(policy: &Value, is_bucket_policy: bool) -> Result<Translation, String> {
    let document = Document::deserialize(policy).map_err(|_| "it has an unknown element")?;
    let mut translation = Translation::default();
    for (statement, number) in document.statement.iter().zip(1..) {
        let mut notes = Vec::new();
        translation.statements.extend(statement.translate(is_bucket_policy, &mut notes)?);
        translation.notes.extend(notes.iter().map(|note| format!("statement {number} {note}")));
    }
    Ok(translation)
}

/// The resource patterns of a statement, without [`ARN_PREFIX`].
#[derive(Default)]
struct Patterns {
    bucket: BTreeSet<String>,
    object: BTreeSet<String>,
}

impl Patterns {
    /// Adds a pattern. For a request without a key, MinIO matches it against `BUCKET/`, or compares
    /// it with `BUCKET`. `photos/*` thus includes the bucket, and `*-logs` includes none.
    fn add(&mut self, pattern: &str, is_restriction: bool) {
        let has_wildcard = |text: &str| text.contains(['*', '?']);
        let is_name = |text: &&str| !text.is_empty() && !has_slash(text);
        let whole = Some(pattern).filter(|p| p.ends_with('*') || !has_wildcard(p));
        let before_slash = pattern.trim_end_matches('*').strip_suffix(['/', '?']);
        self.bucket
            .extend([whole, before_slash].into_iter().flatten().filter(is_name).map(str::to_owned));
        self.object.insert(pattern.to_owned());
        // MinIO also compares a pattern with the key without its final slash.
        if is_restriction && has_slash(pattern) && !has_wildcard(pattern) && !pattern.ends_with('/')
        {
            self.object.insert(format!("{pattern}/"));
        }
    }

    /// Returns the actions that have no effect in a bucket policy, and that a node would reject.
    fn inapplicable(&self, actions: &Actions, is_negated: bool) -> BTreeSet<String> {
        let has_bucket = is_negated || !self.bucket.is_empty();
        let has_objects =
            is_negated || self.object.iter().any(|p| p.contains(['/', '*', '?', '$']));
        let bucket = actions.bucket.iter().filter(|action| {
            !has_bucket || matches!(action.as_str(), "s3:CreateBucket" | "s3:ListAllMyBuckets")
        });
        let is_acl = |action: &str| actions::OBJECT_ACLS.contains(&action);
        let object = actions.object.iter().filter(|action| !has_objects && !is_acl(action));
        bucket.chain(object).cloned().collect()
    }

    /// Returns the patterns for all objects of the buckets, unless those are the object patterns.
    fn whole_buckets(&self, is_restriction: bool) -> Option<BTreeSet<String>> {
        // A wildcard within a name could also match a part of a key.
        let is_exact = |name: &&String| !name.trim_end_matches('*').contains(['*', '?']);
        let names = self.bucket.iter().filter(|name| is_restriction || is_exact(name));
        let whole: BTreeSet<String> =
            names.map(|n| if n.ends_with('*') { n.clone() } else { format!("{n}/*") }).collect();
        let objects = self.object.iter().filter(|p| has_slash(p) || p.contains(['*', '?']));
        (!objects.eq(&whole)).then_some(whole)
    }

    /// Returns whether one list of both kinds of patterns matches the same buckets and objects.
    fn can_merge(&self) -> bool {
        self.bucket.iter().all(|p| !p.contains(['*', '?']) || self.object.contains(p))
            && self.object.iter().all(|p| has_slash(p) || self.bucket.contains(p))
    }
}

/// Returns whether a pattern has a slash other than in the name of a policy variable.
fn has_slash(pattern: &str) -> bool {
    pattern.replace("${aws:PrincipalTag/", "").contains('/')
}

/// Returns the position of the first `?` that can match a part of an object's key. MinIO matches it
/// with one byte, and IAM with one character.
fn ambiguous_wildcard(pattern: &str) -> Option<usize> {
    let name_end = pattern.find(['/', '*', '?', '$'])?;
    pattern.match_indices('?').map(|(at, _)| at).find(|at| *at > name_end)
}

impl Statement {
    fn translate(
        &self,
        is_bucket_policy: bool,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Value>, String> {
        let is_deny = self.effect == Effect::Deny;
        if self.action.is_empty() && self.not_action.is_empty() {
            return Err("a statement has no action".to_owned());
        }
        if is_bucket_policy && !self.applies_to_anonymous() {
            notes.push("names users, so it has no effect in MinIO and is omitted".to_owned());
            return Ok(Vec::new());
        }
        let unserved: Vec<&str> =
            self.action.iter().filter(|a| !actions::is_served(a)).map(String::as_str).collect();
        if !unserved.is_empty() {
            notes.push(format!("has actions that no gateway serves: {}", unserved.join(", ")));
        }
        let actions = Actions::new(&self.action, &self.not_action, is_deny);
        if actions.all().is_empty() {
            return Ok(Vec::new());
        }
        let (is_negated, patterns) = self.patterns(is_bucket_policy, notes)?;
        let Some(mut condition) = self.conditions(&actions.all(), is_bucket_policy, notes) else {
            return Ok(Vec::new());
        };
        let mut omitted = BTreeSet::new();
        if is_bucket_policy {
            omitted = patterns.inapplicable(&actions, is_negated);
            let listed = omitted.iter().filter(|action| self.action.contains(*action));
            notes
                .extend(listed.map(|action| {
                    format!("omits {action}, which does not apply to its resources")
                }));
            omitted.extend((!is_deny).then(|| PUT_RETENTION.to_owned()));
            let equals = condition.entry("StringEquals").or_default();
            equals.insert("aws:PrincipalType".to_owned(), vec!["Anonymous".to_owned()]);
        }
        let parts = self.parts(actions, patterns, &condition, notes);
        let mut statements = Vec::new();
        for (mut actions, patterns, condition) in parts {
            actions.retain(|action| !omitted.contains(action));
            if actions.is_empty() {
                continue;
            }
            let arns: Vec<String> = patterns.iter().map(|p| format!("{ARN_PREFIX}{p}")).collect();
            let resources = match (is_negated, arns.is_empty()) {
                (false, true) => continue,
                (false, false) => ("Resource", json!(arns)),
                (true, true) => ("Resource", json!([format!("{ARN_PREFIX}*")])),
                (true, false) => ("NotResource", json!(arns)),
            };
            let effect = if is_deny { "Deny" } else { "Allow" };
            let mut elements =
                vec![("Effect", json!(effect)), ("Action", json!(actions)), resources];
            elements.extend(is_bucket_policy.then(|| ("Principal", json!("*"))));
            elements.extend((!condition.is_empty()).then(|| ("Condition", json!(condition))));
            statements.push(elements.into_iter().collect());
        }
        Ok(statements)
    }

    /// Groups the actions by the patterns and conditions that their translation needs.
    fn parts<'a>(
        &self,
        mut actions: Actions,
        patterns: Patterns,
        condition: &Conditions<'a>,
        notes: &mut Vec<String>,
    ) -> Vec<(Vec<String>, BTreeSet<String>, Conditions<'a>)> {
        let is_deny = self.effect == Effect::Deny;
        let mut parts = Vec::new();
        let mut unlisted = condition.clone();
        unlisted.retain(|_, keys| {
            keys.retain(|key, _| !LISTING_KEYS.contains(&key.as_str()));
            !keys.is_empty()
        });
        if unlisted != *condition && actions.bucket.iter().any(|action| action == LIST_UPLOADS) {
            actions.bucket.retain(|action| action != LIST_UPLOADS);
            let effect = if is_deny { "always denies" } else { "omits" };
            notes.push(format!("{effect} {LIST_UPLOADS}, which has no prefix or delimiter in IAM"));
            if is_deny {
                parts.push((vec![LIST_UPLOADS.to_owned()], patterns.bucket.clone(), unlisted));
            }
        }
        if let Some(whole) = patterns.whole_buckets(is_deny != self.resource.is_empty()) {
            let is_acl = |action: &mut String| actions::OBJECT_ACLS.contains(&action.as_str());
            let acls: Vec<String> = actions.object.extract_if(.., is_acl).collect();
            parts.push((acls, whole, condition.clone()));
        }
        if actions.bucket.is_empty() || actions.object.is_empty() || !patterns.can_merge() {
            parts.push((actions.bucket, patterns.bucket, condition.clone()));
            parts.push((actions.object, patterns.object, condition.clone()));
        } else {
            parts.push((actions.all(), &patterns.bucket | &patterns.object, condition.clone()));
        }
        parts
    }

    /// Returns whether a principal matches the empty name, which anonymous requests have.
    fn applies_to_anonymous(&self) -> bool {
        let names = self.principal.get("AWS").unwrap_or(&self.principal);
        let is_any = |name: &String| !name.is_empty() && name.bytes().all(|b| b == b'*');
        List::<String>::deserialize(names).is_ok_and(|names| names.as_slice().iter().any(is_any))
    }

    /// Returns whether the statement has `NotResource`, and its patterns.
    fn patterns(
        &self,
        is_bucket_policy: bool,
        notes: &mut Vec<String>,
    ) -> Result<(bool, Patterns), String> {
        let is_negated = self.resource.is_empty();
        if is_negated == self.not_resource.is_empty() {
            return Err("a statement must have either Resource or NotResource".to_owned());
        }
        let is_restriction = (self.effect == Effect::Deny) != is_negated;
        let mut patterns = Patterns::default();
        for arn in self.resource.iter().chain(&self.not_resource) {
            let pattern = arn.strip_prefix(ARN_PREFIX).or((arn == "*").then_some("*"));
            let ambiguous = pattern.and_then(ambiguous_wildcard);
            let portable = pattern.filter(|_| ambiguous.is_none());
            if let Some(pattern) = portable.and_then(|p| conditions::variables(p, is_bucket_policy))
            {
                patterns.add(&pattern, is_restriction);
            } else if is_restriction {
                let known = pattern.and_then(|p| p.get(..ambiguous.unwrap_or(p.len())));
                let known = known.and_then(|p| p.split("${").next()).unwrap_or_default();
                notes.push(format!("treats the resource {arn} as {ARN_PREFIX}{known}*"));
                patterns.add(&format!("{known}*"), true);
            } else {
                notes.push(format!("omits the resource {arn}, which cannot be translated"));
            }
        }
        Ok((is_negated, patterns))
    }

    /// Returns the values by operator and key, or `None` if the statement must be omitted.
    fn conditions(
        &self,
        actions: &[String],
        is_bucket_policy: bool,
        notes: &mut Vec<String>,
    ) -> Option<Conditions<'_>> {
        let (mut translated, is_deny) = (Conditions::new(), self.effect == Effect::Deny);
        for (operator, keys) in &self.condition {
            for (key, values) in keys {
                let is_new = |(key, _): &(String, _)| {
                    translated.get(operator.as_str()).is_none_or(|keys| !keys.contains_key(key))
                };
                let entry = conditions::translate(
                    operator,
                    key,
                    values.as_slice(),
                    actions,
                    is_deny,
                    is_bucket_policy,
                );
                if let Some((key, values)) = entry.filter(is_new) {
                    if let Some(tag) = key.strip_prefix("s3:ExistingObjectTag/") {
                        notes.push(format!("also matches the tag key {tag} in another case"));
                    }
                    translated.entry(operator).or_default().insert(key, values);
                    continue;
                }
                let cause = format!("{operator} on {key} cannot be translated");
                if !is_deny {
                    notes.push(format!("is omitted, because {cause}"));
                    return None;
                }
                notes.push(format!("denies more, because {cause}"));
            }
        }
        Some(translated)
    }
}

type Conditions<'a> = BTreeMap<&'a str, BTreeMap<String, Vec<String>>>;

//! The built-in AWS managed policies and Tidegate's own managed policies, addressable by ARN.

use std::sync::{Arc, LazyLock, OnceLock};

use crate::{
    Arn, CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, catalog,
    json::{self, Json},
};

static COMPRESSED: &[u8] = include_bytes!("../data/aws-managed-policies.jsonl.zlib");
/// Tidegate's managed policies, in the same format.
static TIDEGATE_POLICIES: &str = include_str!("../data/tidegate-managed-policies.jsonl");
/// Decompression limit in bytes, in case the data is corrupt.
const INFLATED_MAX: usize = 64 << 20;

/// Name prefix of AWS's policies for compromised keys. They deny actions that create credentials or
/// incur costs.
const COMPROMISED_KEY_PREFIX: &str = "AWSCompromisedKeyQuarantine";

/// A built-in, read-only managed policy.
#[derive(Debug)]
pub struct ManagedPolicy {
    /// The ARN, starting with `arn:aws:iam::aws:policy/`.
    pub arn: Arn,
    pub name: Box<str>,
    /// The path, such as `/` or `/service-role/`.
    pub path: Box<str>,
    /// The default version ID, such as `v7`.
    pub default_version: Box<str>,
    /// Creation time in ISO 8601 format.
    pub create_date: Box<str>,
    /// Last update time in ISO 8601 format.
    pub update_date: Box<str>,
    /// The policy document as JSON.
    pub document: Box<str>,
    compiled: OnceLock<Option<Arc<CompiledPolicy>>>,
}

impl ManagedPolicy {
    /// Returns the compiled policy, compiling it on first use.
    pub fn compiled(&self) -> Option<Arc<CompiledPolicy>> {
        self.compiled
            .get_or_init(|| {
                let document = PolicyDocument::parse(&self.document, PolicyKind::Identity).ok()?;
                Some(Arc::new(CompiledPolicy::compile(
                    PolicySource::Managed(self.arn.clone()),
                    &document,
                )))
            })
            .clone()
    }
}

static ALL: LazyLock<Vec<ManagedPolicy>> = LazyLock::new(|| {
    let text = miniz_oxide::inflate::decompress_to_vec_zlib_with_limit(COMPRESSED, INFLATED_MAX)
        .unwrap_or_default();
    let lines = text.split(|b| *b == b'\n').chain(TIDEGATE_POLICIES.lines().map(str::as_bytes));
    let mut all: Vec<ManagedPolicy> = lines.filter_map(parse_line).collect();
    all.sort_by(|a, b| a.arn.cmp(&b.arn));
    all
});

fn parse_line(line: &[u8]) -> Option<ManagedPolicy> {
    let line = core::str::from_utf8(line).ok()?;
    let policy = json::parse(line).ok()?;
    let policy = policy.root()?;
    let member = |key: &str| policy.children().find(|member| member.key() == key);
    let text = |key: &str| match member(key)?.value() {
        Json::String(text) => Some(Box::<str>::from(&**text)),
        _ => None,
    };
    let (name, path) = (text("name")?, text("path")?);
    let document = member("document")?.span();
    let mut document = line.get(document.start..document.end)?.to_owned();
    if name.starts_with(COMPROMISED_KEY_PREFIX) && !document.contains("\"TidegateChanges\"") {
        document = deny_tidegate_changes(&document);
    }
    Some(ManagedPolicy {
        arn: Arn::parse(&format!("arn:aws:iam::aws:policy{path}{name}")).ok()?,
        name,
        path,
        default_version: text("default_version_id")?,
        create_date: text("create_date")?,
        update_date: text("update_date")?,
        document: document.into(),
        compiled: OnceLock::new(),
    })
}

/// Adds a statement that denies every mutating `tidegate:` action to a policy document. It also
/// denies backups, which only read but copy the whole cluster.
fn deny_tidegate_changes(document: &str) -> String {
    const START: &str = r#""Statement":["#;
    let backup = "tidegate:CreateBackup".to_owned();
    let actions: serde_json::Value = catalog::mutating_tidegate_actions().chain([backup]).collect();
    let statement =
        format!(r#"{{"Sid":"TidegateChanges","Effect":"Deny","Resource":"*","Action":{actions}}}"#);
    document.replacen(START, &format!("{START}{statement},"), 1)
}

/// Compresses a policy for storage, because the largest ones do not fit in a record otherwise.
///
/// `policy` is a JSON object with the strings `name`, `path`, `default_version_id`, `create_date`
/// and `update_date`, and the object `document`.
pub fn compress(policy: &str) -> Vec<u8> {
    miniz_oxide::deflate::compress_to_vec_zlib(policy.as_bytes(), 6)
}

/// Reads the output of [`compress`]. Returns `None` if it is malformed.
pub fn decompress(bytes: &[u8]) -> Option<ManagedPolicy> {
    let limit = crate::parse::DOCUMENT_MAX;
    parse_line(&miniz_oxide::inflate::decompress_to_vec_zlib_with_limit(bytes, limit).ok()?)
}

/// Returns all built-in policies, sorted by ARN. They are decompressed on first use.
pub fn all() -> &'static [ManagedPolicy] {
    &ALL
}

/// Returns the policy with the given ARN.
pub fn find(arn: &str) -> Option<&'static ManagedPolicy> {
    let found = ALL.binary_search_by(|p| p.arn.as_str().cmp(arn)).ok()?;
    ALL.get(found)
}

/// Returns the compiled policy with the given ARN.
pub fn compiled(arn: &str) -> Option<Arc<CompiledPolicy>> {
    find(arn)?.compiled()
}

#[cfg(test)]
mod tests;

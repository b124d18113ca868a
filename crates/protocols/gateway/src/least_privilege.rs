//! Generates the identity policy that allows the permissions a principal was observed to use.
//!
//! The policy allows exactly the observed pairs of action and resource, and has no conditions. The
//! resource `*` is an exception: it can only be allowed together with every other resource. So is
//! the random part of a secret's or a stack's ARN, and the ID of an EC2 resource. They change
//! whenever the resource is created.
//!
//! # Generalization
//!
//! If the policy is too large, S3 objects that share an action and their first N directories are
//! replaced by their longest common directory and a wildcard. N decreases until the policy fits,
//! and replacements that turn out to be unnecessary are undone. An object that shares its
//! directories with no other is kept, and a wildcard never spans buckets or adds an action. The
//! same mechanism limits memory while recording. If that is not enough, the wildcards for EC2's
//! resource types are merged into one for each account and region.
//!
//! Keys that differ in every run can be generalized on request, with
//! [`Observations::with_key_prefixes`], and so can generated names and IDs, with
//! [`Observations::wildcard_suffixes`], which also covers all object keys and log streams.
//!
//! The result does not depend on the order of the observations, unless some were dropped.

mod names;

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use serde::Serialize;
use tidegate_base::ArnRef;
use tidegate_policy::Action;

use crate::Permission;

/// Maximum size of a managed policy, in characters, excluding whitespace.
pub const POLICY_SIZE_MAX: usize = 6_144;
/// Maximum number of action and resource pairs in memory.
const PAIRS_MAX: usize = 2_048;
/// Maximum length of a resource, in bytes.
const RESOURCE_BYTES_MAX: usize = 2_048;
/// Maximum total length of the resources that a group remembers after they are generalized.
const MEMBER_BYTES_MAX: usize = 1_024;
/// The number of directories at which generalization starts.
const DEPTH_MAX: usize = 16;
/// Maximum number of resources that are remembered for each pattern that replaces them.
const REPLACED_MAX: usize = 8;

/// Patterns, each with the first few resources whose generated names it replaces.
pub type Replacements = BTreeMap<String, BTreeSet<String>>;

/// The permissions observed for one principal.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    key_prefixes: Vec<String>,
    /// `None` unless generated names are replaced.
    replacements: Option<Replacements>,
    pairs: Pairs,
    dropped: u64,
}

/// A generated policy and the ways in which it differs from the observations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GeneratedPolicy {
    /// The policy, as indented JSON.
    pub document: String,
    /// The patterns that replace object keys and log streams. They allow more than was observed.
    pub generalized: BTreeSet<String>,
    /// The patterns that replace generated names and IDs. They allow more than was observed.
    pub replacements: Replacements,
    /// The resources that are named by a generated ID, which differs if they are created again.
    pub generated_ids: BTreeSet<String>,
    /// The patterns that replace the IDs of EC2 resources. They allow more than was observed.
    pub ec2_wildcards: BTreeSet<String>,
    /// True if the policy exceeds [`POLICY_SIZE_MAX`] even when generalized. The document is then
    /// generalized no further than memory required, and must be split into several policies.
    pub exceeds_size_limit: bool,
    /// The number of observations that the policy may not allow, because they were malformed or
    /// exceeded the memory limit.
    pub dropped: u64,
}

impl Observations {
    /// Creates observations that replace each S3 object key that starts with one of `key_prefixes`
    /// by the longest such prefix and a wildcard.
    pub fn with_key_prefixes(key_prefixes: Vec<String>) -> Self {
        Self { key_prefixes, ..Self::default() }
    }

    /// Replaces the generated names and IDs of the resources that are recorded from now on. Widens
    /// log streams to their group, and object keys without a listed prefix to their bucket.
    pub fn wildcard_suffixes(&mut self) {
        self.replacements.get_or_insert_default();
    }

    /// Records a permission. Its condition keys are ignored.
    pub fn record(&mut self, permission: &Permission) {
        let action = &permission.action;
        let resource = if permission.has_resource() { &*permission.resource } else { "*" };
        if Action::parse(action).is_err() || !is_expressible(resource) {
            self.dropped = self.dropped.saturating_add(1);
            return;
        }
        let pattern = match resource.strip_suffix('*') {
            Some(prefix) if permission.has_unknown_resource() => {
                Pattern { text: names::escape(prefix) + "*", is_prefix: false }
            }
            _ => self.pattern(resource),
        };
        loop {
            let key = self.pairs.key(action, &pattern);
            if self.pairs.groups.len() < PAIRS_MAX || self.pairs.groups.contains_key(&key) {
                let members = Some([pattern.clone()].into());
                return self.pairs.insert(key, Group { pattern, members });
            }
            let Some(coarser) = self.pairs.coarser() else {
                self.dropped = self.dropped.saturating_add(1);
                return;
            };
            self.pairs = coarser;
        }
    }

    fn pattern(&mut self, resource: &str) -> Pattern {
        if resource == "*" {
            return Pattern { text: resource.to_owned(), is_prefix: false };
        }
        let prefix = object_key(resource).and_then(|key| {
            let matching = self.key_prefixes.iter().filter(|prefix| key.starts_with(*prefix));
            let longest = matching.max_by_key(|prefix| prefix.len())?;
            resource.get(..resource.len() - key.len() + longest.len())
        });
        let prefix = match prefix {
            None if self.replacements.is_some() => container(resource),
            prefix => prefix,
        };
        let (name, suffix) = match prefix {
            Some(prefix) => (prefix, ""),
            None => names::split_service_suffix(resource).unwrap_or((resource, "")),
        };
        let text = self.replace(name).unwrap_or_else(|| names::escape(name)) + suffix;
        Pattern { text, is_prefix: prefix.is_some() }
    }

    /// Returns the pattern for a generated name, unless there is no room to report it.
    fn replace(&mut self, name: &str) -> Option<String> {
        let replacements = self.replacements.as_mut()?;
        let pattern = names::generalize(name)?;
        if replacements.len() >= PAIRS_MAX && !replacements.contains_key(&pattern) {
            return None;
        }
        let replaced = replacements.entry(pattern.clone()).or_default();
        replaced.insert(name.to_owned());
        if replaced.len() > REPLACED_MAX {
            replaced.pop_last();
        }
        Some(pattern)
    }

    /// Returns the policy, or `None` if nothing was recorded: a policy must have a statement.
    pub fn policy(&self) -> Option<GeneratedPolicy> {
        if self.pairs.groups.is_empty() {
            return None;
        }
        let fitted = self.fit().or_else(|| self.without_ec2_types().fit());
        let exceeds_size_limit = fitted.is_none();
        let pairs = fitted.unwrap_or_else(|| self.pairs.narrowest().map(owned).collect());
        let document = Document::new(pairs.iter().map(borrowed));
        Some(GeneratedPolicy {
            generalized: pairs
                .iter()
                .filter(|(_, p)| p.is_prefix)
                .map(|(_, p)| p.render())
                .collect(),
            replacements: self.replacements.clone().unwrap_or_default(),
            generated_ids: pairs
                .iter()
                .filter(|(_, p)| has_generated_id(&p.text))
                .map(|(_, p)| p.render())
                .collect(),
            ec2_wildcards: pairs
                .iter()
                .filter(|(_, p)| ec2_scope(&p.text).is_some())
                .map(|(_, p)| p.render())
                .collect(),
            document: escape_json(&serde_json::to_string_pretty(&document).ok()?),
            exceeds_size_limit,
            dropped: self.dropped,
        })
    }

    /// Returns the pairs with each wildcard for an EC2 resource type widened to all types.
    fn without_ec2_types(&self) -> Self {
        let mut pairs = Pairs { depth: self.pairs.depth, groups: BTreeMap::new() };
        for ((action, _), group) in &self.pairs.groups {
            let widen = |scope: &str| {
                let pattern = Pattern { text: format!("{scope}*"), is_prefix: false };
                Group { pattern, members: None }
            };
            let group = ec2_scope(&group.pattern.text).map_or_else(|| group.clone(), widen);
            pairs.insert(pairs.key(action, &group.pattern), group);
        }
        Self { pairs, ..Self::default() }
    }

    /// Returns pairs that fit in a policy, or `None` if no generalization is sufficient.
    fn fit(&self) -> Option<BTreeSet<(String, Pattern)>> {
        let mut coarse = self.pairs.clone();
        while !Document::new(coarse.iter()).fits() {
            coarse = coarse.coarser()?;
        }
        let mut members: BTreeMap<Key, Vec<(String, Pattern)>> = BTreeMap::new();
        for pair in self.pairs.narrowest() {
            members.entry(coarse.key(pair.0, pair.1)).or_default().push(owned(pair));
        }
        // Undo the smallest replacements first, since they are the most likely to fit.
        let mut replaced: Vec<_> = members.into_iter().filter(|(_, all)| all.len() > 1).collect();
        replaced.sort_by_key(|(_, all)| all.len());
        let mut pairs: BTreeSet<_> = coarse.iter().map(owned).collect();
        for (key, originals) in replaced {
            let wildcard = (key.0.clone(), coarse.groups.get(&key)?.pattern.clone());
            let others = pairs.iter().filter(|pair| **pair != wildcard);
            if Document::new(others.chain(&originals).map(borrowed)).fits() {
                pairs.remove(&wildcard);
                pairs.extend(originals);
            }
        }
        Some(pairs)
    }
}

fn owned((action, pattern): (&str, &Pattern)) -> (String, Pattern) {
    (action.to_owned(), pattern.clone())
}

fn borrowed((action, pattern): &(String, Pattern)) -> (&str, &Pattern) {
    (action, pattern)
}

/// Returns the key if `resource` is the ARN of an S3 object.
fn object_key(resource: &str) -> Option<&str> {
    let ArnRef { service: "s3", region: "", account: "", resource: path, .. } =
        ArnRef::parse(resource)?
    else {
        return None;
    };
    path.split_once('/').map(|(_, key)| key)
}

/// Returns the part of an ARN that precedes an object's key or a log stream's name.
fn container(arn: &str) -> Option<&str> {
    let ArnRef { service, resource, .. } = ArnRef::parse(arn)?;
    let member = match service {
        "logs" => resource.split_once(":log-stream:")?.1,
        _ => object_key(arn)?,
    };
    arn.strip_suffix(member)
}

/// Returns the ARN up to its resource type, if `pattern` matches EC2 resources with any ID.
fn ec2_scope(pattern: &str) -> Option<&str> {
    let ArnRef { service, resource, .. } = ArnRef::parse(pattern)?;
    let id = resource.split_once('/').map_or(resource, |(_, id)| id);
    pattern.strip_suffix(resource).filter(|_| service == "ec2" && id == "*")
}

fn has_generated_id(resource: &str) -> bool {
    let Some(arn) = ArnRef::parse(resource) else { return false };
    matches!(
        (arn.service, arn.resource.split_once([':', '/'])),
        ("kms", Some(("key", id))) | ("lambda", Some(("event-source-mapping", id)))
            if !id.contains(['*', '?', ':', '/'])
    )
}

/// Returns true if a policy can name `resource`. Escapes are valid only in an ARN's last field.
fn is_expressible(resource: &str) -> bool {
    let is_literal = |arn: ArnRef<'_>| {
        let fields = [arn.partition, arn.service, arn.region, arn.account];
        !arn.resource.is_empty() && fields.iter().all(|field| !field.contains(['*', '?', '$']))
    };
    resource == "*"
        || (resource.len() <= RESOURCE_BYTES_MAX && ArnRef::parse(resource).is_some_and(is_literal))
}

/// A resource, or all resources with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern {
    /// The resource or the prefix, in the policy language.
    text: String,
    is_prefix: bool,
}

impl Pattern {
    /// Widens the pattern to the longest directory that also contains `other`.
    fn merge(&mut self, other: &Self) {
        if self != other {
            let common = self.text.bytes().zip(other.text.bytes()).take_while(|(a, b)| a == b);
            let last_slash = common.enumerate().filter(|(_, (byte, _))| *byte == b'/').last();
            self.text.truncate(last_slash.map_or(self.text.len(), |(index, _)| index + 1));
            self.is_prefix = true;
        }
    }

    /// Returns the pattern in the policy language.
    fn render(&self) -> String {
        format!("{}{}", self.text, if self.is_prefix { "*" } else { "" })
    }
}

/// An action and the part of a resource that identifies its group.
type Key = (String, String);

/// Resources that are allowed by one pattern.
#[derive(Clone, Debug)]
struct Group {
    pattern: Pattern,
    /// The observed resources, while they are few. They let a small group stay exact when a large
    /// one exhausts the memory limit.
    members: Option<BTreeSet<Pattern>>,
}

impl Group {
    fn merge(&mut self, other: Self) {
        if self.pattern == other.pattern && !self.pattern.is_prefix {
            return;
        }
        self.pattern.merge(&other.pattern);
        self.members = self.members.take().zip(other.members).and_then(|(mut all, more)| {
            all.extend(more);
            let size: usize = all.iter().map(|member| member.text.len()).sum();
            (size <= MEMBER_BYTES_MAX).then_some(all)
        });
    }
}

/// Action and resource pairs, with one pattern for each group of resources.
#[derive(Clone, Debug, Default)]
struct Pairs {
    /// The number of leading directories by which objects are grouped. `None` disables grouping.
    depth: Option<usize>,
    groups: BTreeMap<Key, Group>,
}

impl Pairs {
    fn key(&self, action: &str, pattern: &Pattern) -> Key {
        let text = pattern.text.as_str();
        let directory = || {
            let depth = self.depth?;
            let ArnRef { partition, service: "s3", region: "", account: "", .. } =
                ArnRef::parse(text)?
            else {
                return None;
            };
            let slash = text.match_indices('/').nth(depth).filter(|_| !partition.contains('/'))?;
            text.get(..=slash.0)
        };
        (action.to_owned(), directory().unwrap_or(text).to_owned())
    }

    fn insert(&mut self, key: Key, group: Group) {
        match self.groups.entry(key) {
            Entry::Occupied(mut entry) => entry.get_mut().merge(group),
            Entry::Vacant(entry) => drop(entry.insert(group)),
        }
    }

    fn iter(&self) -> impl Iterator<Item = (&str, &Pattern)> {
        self.groups.iter().map(|((action, _), group)| (action.as_str(), &group.pattern))
    }

    /// Like `iter`, but returns a group's members instead of its pattern if they are known.
    fn narrowest(&self) -> impl Iterator<Item = (&str, &Pattern)> {
        self.groups.iter().flat_map(|((action, _), Group { pattern, members })| {
            let patterns = members.iter().flatten().chain(members.is_none().then_some(pattern));
            patterns.map(|pattern| (action.as_str(), pattern))
        })
    }

    /// Groups by one directory fewer. Returns `None` if objects are already grouped by bucket.
    fn coarser(&self) -> Option<Self> {
        let depth = self.depth.map_or(Some(DEPTH_MAX), |depth| depth.checked_sub(1))?;
        let mut coarser = Self { depth: Some(depth), groups: BTreeMap::new() };
        for ((action, _), group) in &self.groups {
            coarser.insert(coarser.key(action, &group.pattern), group.clone());
        }
        Some(coarser)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Document<'a> {
    version: &'static str,
    statement: Vec<Statement<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Statement<'a> {
    effect: &'static str,
    action: Vec<&'a str>,
    resource: BTreeSet<String>,
}

impl<'a> Document<'a> {
    /// Creates one statement for each distinct set of resources.
    fn new(pairs: impl Iterator<Item = (&'a str, &'a Pattern)>) -> Self {
        let mut by_action: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for (action, pattern) in pairs {
            by_action.entry(action).or_default().insert(pattern.render());
        }
        let mut by_resources: BTreeMap<BTreeSet<String>, Vec<&str>> = BTreeMap::new();
        for (action, mut resources) in by_action {
            if resources.contains("*") {
                resources.retain(|resource| resource == "*");
            }
            by_resources.entry(resources).or_default().push(action);
        }
        let statement = |(resource, action)| Statement { effect: "Allow", action, resource };
        let mut statement: Vec<_> = by_resources.into_iter().map(statement).collect();
        statement.sort_by(|a, b| a.action.cmp(&b.action));
        Self { version: "2012-10-17", statement }
    }

    fn fits(&self) -> bool {
        serde_json::to_string(self).is_ok_and(|json| {
            json.len() <= POLICY_SIZE_MAX && escape_json(&json).len() <= POLICY_SIZE_MAX
        })
    }
}

/// Escapes characters outside printable ASCII. IAM accepts most of them only as JSON escapes.
fn escape_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in json.chars() {
        if c <= '~' {
            out.push(c);
        } else {
            out.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        }
    }
    out
}

#[cfg(test)]
mod tests;

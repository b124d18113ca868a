//! Selects one principal's permissions from access log records.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use tidegate_authn::is_own_service;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{
    Permission,
    access_log::{Effect, Outcome, Record},
    least_privilege::{Observations, POLICY_SIZE_MAX, Replacements},
};

use crate::names::{Kind, Name, Parts, distance};

/// Maximum number of principals or actions that a message lists.
const LISTED_MAX: usize = 20;
/// Maximum number of access keys whose undecided requests are remembered.
const ACCESS_KEYS_MAX: usize = 4_096;
/// The operations after which `CloudFormation` calls other services.
const STACK_OPERATIONS: [&str; 4] =
    ["CreateStack", "DeleteStack", "ExecuteChangeSet", "UpdateStack"];

/// Returns `true` if `signer` is the principal or one of its sessions.
fn is_signer(principal: Parts<'_>, signer: Parts<'_>) -> bool {
    principal.matches(signer) && principal.session.is_none_or(|own| Some(own) == signer.session)
}

/// Returns the ARN that all requests of a signer share: without a session name or a path.
fn identity(signer: Parts<'_>) -> Option<String> {
    let (name, owner) = (signer.name.to_ascii_lowercase(), signer.owner?);
    let arn = match signer.entity_kind()? {
        Kind::FederatedUser => format!("arn:{}:sts::{}:federated-user/{name}", owner.0, owner.1),
        kind => Parts { name: &name, ..Parts::default() }.to_arn(kind, owner),
    };
    Some(arn)
}

/// The first [`LISTED_MAX`] distinct names.
#[derive(Debug, Default)]
struct Names {
    names: BTreeSet<String>,
    has_more: bool,
}

impl Names {
    fn insert(&mut self, name: &str) {
        if self.names.len() < LISTED_MAX {
            self.names.insert(name.to_owned());
        } else {
            self.has_more |= !self.names.contains(name);
        }
    }

    fn list(&self) -> Option<String> {
        let names = self.names.iter().map(String::as_str);
        let all: Vec<_> = names.chain(self.has_more.then_some("and others")).collect();
        (!all.is_empty()).then(|| all.join(", "))
    }
}

/// The generated policy or the reason why there is none, and notes on its accuracy.
#[derive(Debug)]
pub struct Report {
    /// The document, or an error message.
    pub policy: Result<String, String>,
    /// The ways in which the policy differs from the requests.
    pub notes: Vec<String>,
    /// The wildcards that need a review.
    pub warnings: Vec<String>,
}

/// The logged use of an access key. Only decided requests name its principal.
#[derive(Debug, Default)]
struct AccessKey {
    is_of_principal: bool,
    /// The operations that were relayed or rejected without a decision.
    undecided: Names,
}

/// The permissions that one principal used.
#[derive(Debug)]
pub struct Usage {
    principal: Name,
    since: Option<SystemTime>,
    include_denied: bool,
    observations: Observations,
    /// An ARN of each matching principal, by its [`identity`].
    signers: BTreeMap<String, String>,
    /// The principals whose names resemble the requested one.
    similar_principals: Names,
    other_principals: Names,
    omitted_actions: Names,
    explicitly_denied_actions: Names,
    access_keys: BTreeMap<String, AccessKey>,
    /// The principal's operations that were rejected without a decision.
    undecided: Names,
    /// The operations that were checked by action only.
    action_only: Names,
    has_changed_stacks: bool,
    has_node_records: bool,
    lost_records: u64,
    /// The number of invalid lines and the location of the first.
    invalid_lines: Option<(u64, String)>,
}

impl Usage {
    pub(super) fn new(
        principal: Name,
        since: Option<SystemTime>,
        key_prefixes: Vec<String>,
        include_denied: bool,
    ) -> Self {
        Self {
            principal,
            since,
            include_denied,
            observations: Observations::with_key_prefixes(key_prefixes),
            signers: BTreeMap::new(),
            similar_principals: Names::default(),
            other_principals: Names::default(),
            omitted_actions: Names::default(),
            explicitly_denied_actions: Names::default(),
            access_keys: BTreeMap::new(),
            undecided: Names::default(),
            action_only: Names::default(),
            has_changed_stacks: false,
            has_node_records: false,
            lost_records: 0,
            invalid_lines: None,
        }
    }

    /// Replaces generated suffixes and IDs with wildcards.
    pub(super) fn wildcard_suffixes(&mut self) {
        self.observations.wildcard_suffixes();
    }

    /// Returns true if the logs include the permissions of IAM and STS requests.
    pub(super) fn has_node_records(&self) -> bool {
        self.has_node_records
    }

    fn access_key(&mut self, record: &Record) -> Option<&mut AccessKey> {
        let id = record.access_key_id.as_ref()?;
        let has_room =
            self.access_keys.len() < ACCESS_KEYS_MAX || self.access_keys.contains_key(id);
        has_room.then(|| self.access_keys.entry(id.clone()).or_default())
    }

    /// Adds a line of an access log. `location` returns its file name and number.
    pub(super) fn add_line(&mut self, line: &[u8], location: impl FnOnce() -> String) {
        if line.trim_ascii().is_empty() {
            return;
        }
        let parsed = serde_json::from_slice::<Record>(line).ok().and_then(|record| {
            let time = crate::clock::parse_date(&record.time)?;
            Some((record, time))
        });
        let Some((record, time)) = parsed else {
            self.invalid_lines.get_or_insert_with(|| (0, location())).0 += 1;
            return;
        };
        // A record's time is rounded down to a second.
        if self.since.is_none_or(|since| time + Duration::from_secs(1) > since) {
            self.add_record(&record);
        }
    }

    /// Adds a record, whatever its time.
    pub fn add_record(&mut self, record: &Record) {
        self.lost_records = self.lost_records.saturating_add(record.lost_records.unwrap_or(0));
        let is_undecided = record.is_relayed()
            || (record.outcome == Outcome::Rejected && record.permissions.is_empty());
        let undecided = is_undecided.then(|| match &record.error {
            Some(error) if record.operation.is_empty() => format!("{} ({error})", record.service),
            _ => format!("{} {}", record.service, record.operation),
        });
        let Some(arn) = &record.principal else {
            if let Some(operation) = undecided
                && let Some(key) = self.access_key(record)
            {
                key.undecided.insert(&operation);
            }
            return;
        };
        self.has_node_records |= is_own_service(&record.service);
        let pair = self.principal.parts().zip(Parts::parse(arn));
        let signer = pair.filter(|(wanted, signer)| is_signer(*wanted, *signer));
        let Some((identity, session)) = signer.and_then(|(_, s)| Some((identity(s)?, s.session)))
        else {
            self.other_principals.insert(arn);
            if let Some((wanted, signer)) = pair
                && distance(wanted.name, signer.name).is_some()
                && let Some(role) = identity(signer)
            {
                self.similar_principals.insert(if signer.session.is_some() { &role } else { arn });
            }
            return;
        };
        if self.signers.len() < LISTED_MAX {
            let shown = if session.is_some() { &identity } else { arn }.clone();
            self.signers.insert(identity, shown);
        }
        if let Some(key) = self.access_key(record) {
            key.is_of_principal = true;
        }
        if let Some(operation) = undecided {
            self.undecided.insert(&operation);
        }
        self.has_changed_stacks |=
            record.service == "cloudformation" && STACK_OPERATIONS.contains(&&*record.operation);
        for permission in record.permissions.iter().filter(|permission| permission.needed) {
            let is_allowed = permission.effect == Effect::Allow;
            let is_denied =
                [Effect::ImplicitDeny, Effect::ExplicitDeny].contains(&permission.effect);
            let is_included = match record.outcome {
                Outcome::Forwarded | Outcome::AuditOnly => true,
                Outcome::Denied | Outcome::Failed if self.include_denied => is_allowed || is_denied,
                // `DeleteObjects` deletes the keys that are allowed.
                Outcome::Denied => is_allowed && record.operation == "DeleteObjects",
                Outcome::Failed => is_allowed,
                // A client may expect the error, as it does when it waits for a deletion.
                Outcome::Rejected if is_allowed => true,
                Outcome::Rejected => continue,
            };
            if is_included {
                if record.action_only {
                    self.action_only.insert(&format!("{} {}", record.service, record.operation));
                }
                let (action, resource) = (&permission.action, &permission.resource);
                let prefix = resource.strip_suffix('*').filter(|_| record.action_only);
                self.observations.record(&match prefix {
                    Some(prefix) => Permission::on_unknown_resource(action, prefix),
                    None => Permission::new(action, resource),
                });
                if permission.effect == Effect::ExplicitDeny {
                    self.explicitly_denied_actions.insert(&permission.action);
                }
            } else if is_denied {
                self.omitted_actions.insert(&permission.action);
            }
        }
    }

    /// Generates the policy.
    pub fn finish(mut self) -> Report {
        for key in self.access_keys.values().filter(|key| key.is_of_principal) {
            key.undecided.names.iter().for_each(|name| self.undecided.insert(name));
            self.undecided.has_more |= key.undecided.has_more;
        }
        let (mut notes, mut warnings) = (self.input_notes(), Vec::new());
        let name = &self.principal;
        let similar = Vec::from_iter(&self.similar_principals.names);
        let hint = name.suggest(Kind::PRINCIPALS, &similar).map(|hint| format!("; {hint}"));
        let policy = match (self.signers.len(), self.observations.policy()) {
            (0, _) => Err(match self.other_principals.list() {
                Some(others) => {
                    let hint = hint.unwrap_or_default();
                    format!("found no requests from {name}, only from: {others}{hint}")
                }
                None => "found no requests from any principal".to_owned(),
            }),
            (2.., _) => Err(name.ambiguous(self.signers.values().cloned()).to_string()),
            (1, None) => Err(format!("found no allowed requests from {name}")),
            (1, Some(policy)) => {
                let generalized = policy.generalized.iter();
                notes.extend(generalized.map(|pattern| format!("generalized keys to {pattern}")));
                notes.extend(replacement_notes(&policy.replacements));
                warnings.extend(policy.replacements.keys().filter_map(|pattern| warning(pattern)));
                notes.extend(ec2_note(&policy.ec2_wildcards));
                notes.extend(policy.generated_ids.iter().map(|arn| {
                    format!(
                        "{arn} has a generated ID: if each run creates it, pass --wildcard-suffixes"
                    )
                }));
                if policy.dropped > 0 {
                    notes.push(format!(
                        "permissions omitted because they are invalid or too many: {}",
                        policy.dropped
                    ));
                }
                if policy.exceeds_size_limit {
                    notes.push(format!(
                        "the policy exceeds the limit of {POLICY_SIZE_MAX} characters for a \
                         managed policy: split it"
                    ));
                }
                Ok(policy.document)
            }
        };
        Report { policy, notes, warnings }
    }

    fn input_notes(&self) -> Vec<String> {
        let notes = [
            self.invalid_lines.as_ref().map(|(count, first)| {
                format!("truncated or malformed lines skipped: {count}, the first at {first}")
            }),
            (self.lost_records > 0).then(|| {
                let count = self.lost_records;
                format!("records lost from the log: {count}; the policy may be incomplete")
            }),
            self.undecided.list().map(|operations| {
                format!("omitted requests whose permissions are not in the log: {operations}")
            }),
            self.action_only.list().map(|operations| {
                format!("checked by action only, so AWS may need other permissions: {operations}")
            }),
            self.has_changed_stacks.then(|| {
                "omitted the calls that CloudFormation makes for a stack; on AWS, the stack's role \
                 needs their permissions, or else the caller does"
                    .to_owned()
            }),
            self.omitted_actions.list().map(|actions| {
                format!("omitted denied requests for {actions}; --include-denied allows them")
            }),
            self.explicitly_denied_actions.list().map(|actions| {
                format!("this policy cannot override the explicit deny of {actions}")
            }),
        ];
        notes.into_iter().flatten().collect()
    }
}

fn replacement_notes(replacements: &Replacements) -> impl Iterator<Item = String> {
    replacements.iter().flat_map(|(pattern, resources)| {
        resources.iter().map(move |resource| format!("replaced {resource} with {pattern}"))
    })
}

fn ec2_note(patterns: &BTreeSet<String>) -> Option<String> {
    let mut resources = Names::default();
    for arn in patterns.iter().filter_map(|pattern| ArnRef::parse(pattern)) {
        resources.insert(arn.resource);
    }
    Some(format!(
        "replaced EC2's random IDs with {}; these match other resources too, so consider a \
         condition on aws:ResourceTag",
        resources.list()?
    ))
}

/// Returns the risk of a pattern that replaces a generated name, if it is more than the usual one.
fn warning(pattern: &str) -> Option<String> {
    let ArnRef { service, resource, .. } = ArnRef::parse(pattern)?;
    let risk = match service {
        "iam" | "sts" => {
            "is a wildcard in an IAM resource: a principal that can change, pass or assume any \
             matching entity can gain its permissions"
        }
        "kms" if resource.starts_with("key/") => {
            "matches other keys of the account too: add a condition on aws:ResourceTag or \
             kms:ResourceAliases"
        }
        _ if resource.contains("??") => {
            "also matches resources with any other ID, because an ID has no prefix"
        }
        _ => return None,
    };
    Some(format!("{pattern} {risk}"))
}

#[cfg(test)]
mod tests;

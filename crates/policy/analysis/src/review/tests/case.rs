//! The format of the cases in `testdata/review`.
//!
//! Each file maps names to cases. A policy is a list of statements, in which `Effect` defaults to
//! `Allow` and `Resource` to `*`. In all text, `~` stands for the start of the account's IAM ARNs,
//! `<name>` for an unknown part of a name, and `<any>` for an unknown value.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::Deserialize;
use serde_json::{Map, Value, json};
use tidegate_policy::{PolicyKind, PolicySource};

use crate::{
    review::{
        Change, DisabledPublicAccessBlock, Origin, PlaceholderKind, Placeholders, UnplacedPolicy,
    },
    snapshot::{Account, AccountDetails, PolicyLevels, StoredPolicy, Workload},
};

const ACCOUNT: &str = "111111111111";
const FUNCTION: &str = "arn:aws:lambda:eu-west-1:111111111111:function:";
const IAM: &str = "arn:aws:iam::111111111111:";

type Policy = Vec<Map<String, Value>>;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Case {
    /// The parts of the account that do not change.
    both: Version,
    before: Version,
    after: Version,
    /// Whether the input has all users and roles.
    exported: bool,
    /// The roles that may have more policies.
    partial: Vec<String>,
    sensitive: Vec<String>,
    /// The settings of Block Public Access that are switched off for the bucket `data`.
    disabled_blocks: BTreeSet<String>,
    pub(super) trusted: Option<Value>,
    pub(super) source_code: Option<String>,
    /// The fingerprint of every address.
    fingerprint: String,

    /// The kind, principal and resource of every finding, in order.
    pub(super) findings: Vec<String>,
    /// Text that the report must contain.
    pub(super) shows: Vec<String>,
    /// Text that it must not contain.
    pub(super) hides: Vec<String>,
    pub(super) accepted_in: Option<AcceptedIn>,
}

/// Another case whose findings were accepted, and whether this case then passes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AcceptedIn {
    pub(super) case: String,
    pub(super) still_holds: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Version {
    /// Roles by name.
    roles: BTreeMap<String, Role>,
    /// Resource policies by ARN.
    resources: BTreeMap<String, Policy>,
    /// The ARNs of the roles of Lambda functions, by the function's name.
    functions: BTreeMap<String, Vec<String>>,
    /// An SCP, which is attached next to `FullAWSAccess`.
    scp: Option<Policy>,
    rcp: Option<Policy>,
    /// An SCP whose accounts are not in the input.
    unplaced_scp: Option<Policy>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Role {
    /// By default, the role trusts Lambda.
    trust: Option<Policy>,
    policy: Option<Policy>,
    /// The ARNs of managed policies.
    attached: Vec<String>,
    boundary: Option<String>,
    tags: BTreeMap<String, String>,
}

impl Case {
    pub(super) fn change(&self) -> Change {
        let mut change = Change {
            before: self.account(&self.before).into(),
            after: self.account(&self.after).into(),
            partial: self.partial.iter().map(|arn| expand(arn)).collect(),
            sensitive: self.sensitive.iter().cloned().collect(),
            ..Change::default()
        };
        change.placeholders.insert(PlaceholderKind::Name, "name");
        change.placeholders.insert(PlaceholderKind::Any, "any");
        if self.exported {
            change.exported.insert(ACCOUNT.parse().unwrap());
        }
        for name in self.after.roles.keys() {
            let subject = format!("{IAM}role/{name}");
            change.origins.push(Origin { address: format!("role.{name}"), subject, part: None });
        }
        for arn in self.after.resources.keys() {
            let address = "resource".to_owned();
            change.origins.push(Origin { address, subject: expand(arn), part: None });
        }

        for name in self.after.functions.keys() {
            let subject = format!("{FUNCTION}{name}");
            change.origins.push(Origin {
                address: format!("function.{name}"),
                subject,
                part: None,
            });
        }
        for origin in &change.origins {
            change.fingerprints.insert(origin.address.clone(), self.fingerprint.clone());
        }
        if !self.disabled_blocks.is_empty() {
            change.disabled_public_access_blocks.push(DisabledPublicAccessBlock {
                address: "block".to_owned(),
                resource: "arn:aws:s3:::data".to_owned(),
                settings: self.disabled_blocks.clone(),
            });
        }

        let versions = [&self.before, &self.after].map(|version| {
            version.unplaced_scp.as_ref().map(|policy| document(policy, PolicyKind::ServiceControl))
        });
        if versions != [None, None] {
            change.unplaced.push(UnplacedPolicy {
                address: "scp".to_owned(),
                kind: PolicyKind::ServiceControl,
                target: "a unit".to_owned(),
                versions,
            });
        }
        change
    }

    fn account(&self, version: &Version) -> Account {
        let roles = self.both.roles.iter().chain(&version.roles);
        let roles: Vec<Value> = roles.map(|(name, role)| role.details(name)).collect();
        let details = AccountDetails::parse(&json!({"RoleDetailList": roles}).to_string()).unwrap();
        let mut account = Account::new(&details, ACCOUNT.parse().ok()).unwrap();

        for (arn, policy) in self.both.resources.iter().chain(&version.resources) {
            let source = PolicySource::Resource(arn.as_str().into());
            let text = document(policy, PolicyKind::Resource);
            let stored = StoredPolicy::new(&text, PolicyKind::Resource, source);
            account.resource_policies.insert(expand(arn), stored);
        }

        for (name, roles) in self.both.functions.iter().chain(&version.functions) {
            let service = "lambda.amazonaws.com".to_owned();
            let roles = roles.iter().map(|arn| expand(arn)).collect();
            account.workloads.insert(format!("{FUNCTION}{name}"), Workload { service, roles });
        }

        let mut scps = levels(version.scp.as_ref(), PolicyKind::ServiceControl);
        let full_access = vec![Map::from_iter([("Action".to_owned(), json!("*"))])];
        for level in &mut scps {
            level.extend(levels(Some(&full_access), PolicyKind::ServiceControl).concat());
        }
        let rcps = levels(version.rcp.as_ref(), PolicyKind::ResourceControl);
        account.in_organization(None, scps, rcps)
    }
}

impl Role {
    fn details(&self, name: &str) -> Value {
        let lambda = json!([{"Principal": {"Service": "lambda.amazonaws.com"}}]);
        let trust = self.trust.clone().unwrap_or_else(|| serde_json::from_value(lambda).unwrap());
        let inline = self.policy.iter().map(|policy| {
            json!({"PolicyName": "p", "PolicyDocument": document(policy, PolicyKind::Identity)})
        });
        let attached = self.attached.iter().map(|arn| json!({"PolicyArn": expand(arn)}));
        let tags = self.tags.iter().map(|(key, value)| json!({"Key": key, "Value": expand(value)}));
        let boundary = self.boundary.as_ref().map(|arn| json!({"PermissionsBoundaryArn": arn}));
        json!({
            "Arn": format!("{IAM}role/{name}"),
            "RoleId": format!("AROA{:A<17}", name.to_uppercase()),
            "AssumeRolePolicyDocument": document(&trust, PolicyKind::Trust),
            "RolePolicyList": inline.collect::<Vec<_>>(),
            "AttachedManagedPolicies": attached.collect::<Vec<_>>(),
            "PermissionsBoundary": boundary,
            "Tags": tags.collect::<Vec<_>>(),
        })
    }
}

/// Returns one level with `policy`, or no level.
fn levels(policy: Option<&Policy>, kind: PolicyKind) -> PolicyLevels {
    let compile = |policy: &Policy| {
        let source = PolicySource::ServiceControl("guardrail".into());
        Arc::clone(StoredPolicy::new(&document(policy, kind), kind, source).compiled().unwrap())
    };
    policy.into_iter().map(|policy| vec![compile(policy)]).collect()
}

/// Fills in the defaults of each statement, and returns the policy as JSON.
fn document(policy: &Policy, kind: PolicyKind) -> String {
    let mut statements = policy.clone();
    for statement in &mut statements {
        statement.entry("Effect").or_insert(json!("Allow"));
        if kind == PolicyKind::Trust {
            statement.entry("Action").or_insert(json!("sts:AssumeRole"));
        } else {
            statement.entry("Resource").or_insert(json!("*"));
        }
    }
    expand(&json!({"Version": "2012-10-17", "Statement": statements}).to_string())
}

fn expand(text: &str) -> String {
    let mut placeholders = Placeholders::default();
    text.replace('~', IAM)
        .replace("<name>", &placeholders.insert(PlaceholderKind::Name, "name"))
        .replace("<any>", &placeholders.insert(PlaceholderKind::Any, "any"))
}

pub(super) fn abbreviate(text: &str) -> String {
    text.replace(IAM, "~").replace(FUNCTION, "function/")
}

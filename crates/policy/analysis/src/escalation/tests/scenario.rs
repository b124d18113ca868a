//! Builds the input of a search from the notation in `testdata/escalation/README.md`.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::{Value, json};
use tidegate_base::UnixMillis;
use tidegate_policy::{CompiledPolicy, Organization, PolicyDocument, PolicyKind, PolicySource};

use crate::{
    escalation::{Goal, Options, Outcome, Report, search},
    snapshot::{AccountDetails, Facts, PolicyLevels, Snapshot, Tag, Workload},
};

/// 2026-01-01T00:00:00Z.
pub(super) const NOW: UnixMillis = UnixMillis(1_767_225_600_000);

#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub(super) struct Scenario {
    accounts: BTreeMap<&'static str, Account>,
    options: Options,
    is_export: bool,
    is_stopped: bool,
    is_management: bool,
    /// Whether trust policies spell each dot as a JSON escape.
    is_escaped: bool,
}

#[derive(Default)]
struct Account {
    /// The authorization details of each entity, by its short name.
    entities: BTreeMap<String, Value>,
    facts: Facts,
    workloads: BTreeMap<String, Workload>,
    service_control: PolicyLevels,
    resource_control: PolicyLevels,
}

impl Scenario {
    pub(super) fn parse(text: &str) -> Self {
        let options = Options::new(Goal::Administrator, NOW);
        let mut this = Self {
            accounts: BTreeMap::new(),
            options,
            is_export: false,
            is_stopped: false,
            is_management: false,
            is_escaped: false,
        };
        for line in text.lines() {
            let (subject, clauses) = line.split_once(": ").unwrap_or((line, ""));
            let clauses = clauses.split_terminator(';').map(|c| c.split_whitespace().collect());
            let clauses: Vec<Vec<&str>> = clauses.collect();
            if subject == "search" {
                for clause in &clauses {
                    this.set(clause);
                }
                continue;
            }
            if this.options.principals.is_empty() {
                this.set(&["from", subject]);
            }
            this.accounts.entry(split(subject).0).or_default().add(subject, &clauses);
        }
        this
    }

    fn set(&mut self, clause: &[&str]) {
        match *clause {
            ["from", start] => self.options.principals = [expand(start)].into(),
            ["to", action, resource] => {
                self.options.goal =
                    Goal::Access { action: action.to_owned(), resource: expand(resource) };
            }
            ["become", target] => self.options.goal = Goal::Principals([expand(target)].into()),
            ["in", root] => self.options.account = Some(split(root).0.parse().unwrap()),
            ["work", limit] => self.options.work_limit = limit.parse().unwrap(),
            ["roles-only"] => self.options.roles_only = true,
            ["hide-guardrails"] => self.options.hide_guardrails = true,
            ["surface"] => {
                self.options.include_surface = true;
                self.options.principals.clear();
            }
            ["escaped"] => self.is_escaped = true,
            ["export"] => self.is_export = true,
            ["management"] => self.is_management = true,
            ["operator"] => self.accounts.values_mut().for_each(|a| a.facts.is_operator = true),
            ["stopped"] => self.is_stopped = true,
            _ => panic!("unknown option {clause:?}"),
        }
    }

    pub(super) fn search(self) -> Outcome {
        let start = self.options.principals.first().unwrap().clone();
        let finding = self.report().finding(&start).expect(&start).clone();
        finding.beyond.unwrap_or(finding.outcome)
    }

    pub(super) fn report(self) -> Report {
        let options = self.options.clone();
        let is_stopped = self.is_stopped;
        search(&self.snapshot(), &options, &|| !is_stopped)
    }

    pub(super) fn snapshot(self) -> Snapshot {
        let accounts = self.accounts.into_iter().map(|(id, mut account)| {
            if self.is_escaped {
                let entities = account.entities.values_mut();
                for trust in entities.filter_map(|role| role.get_mut("AssumeRolePolicyDocument")) {
                    *trust = trust.to_string().replace('.', r"\u002e").into();
                }
            }
            let list = |kind: &str| -> Vec<&Value> {
                account.entities.iter().filter(|e| e.0.starts_with(kind)).map(|e| e.1).collect()
            };
            let details = json!({
                "UserDetailList": list("user/"),
                "GroupDetailList": list("group/"),
                "RoleDetailList": list("role/"),
                "Policies": list("policy/"),
            });
            let details = AccountDetails::parse(&details.to_string()).unwrap();
            crate::snapshot::Account {
                organization: Some(Arc::new(Organization::new("o-ours", "o-ours/r-root/"))),
                workloads: account.workloads,
                service_control: account.service_control,
                resource_control: account.resource_control,
                is_management: self.is_management && id == split("root").0,
                facts: (!self.is_export).then_some(account.facts),
                ..crate::snapshot::Account::new(&details, id.parse().ok()).unwrap()
            }
        });
        accounts.collect()
    }
}

impl Account {
    fn add(&mut self, subject: &str, clauses: &[Vec<&str>]) {
        let name = split(subject).1;
        let arn = expand(subject);
        if let [clause] = clauses
            && let ["runs", service, "as", roles] = clause[..]
        {
            let roles = roles.split(',').map(expand).collect();
            self.workloads.insert(arn, Workload { service: service.to_owned(), roles });
            return;
        }
        let entity = self.entities.entry(name.to_owned()).or_insert_with(
            || json!({ "Arn": arn, "GroupName": name.rsplit('/').next().unwrap() }),
        );
        let mut policy = Value::Null;
        let user = self.facts.users.entry(arn.clone()).or_default();
        for clause in clauses {
            match clause[..] {
                ["allow" | "deny", ..] => append(&mut policy, statement(clause)),
                ["trust" | "deny-trust", ..] => {
                    append(&mut entity["AssumeRolePolicyDocument"], statement(clause));
                }
                ["attach", policy] => {
                    let attached = json!({ "PolicyArn": expand(policy) });
                    push(&mut entity["AttachedManagedPolicies"], attached);
                }
                ["boundary", policy] => {
                    entity["PermissionsBoundary"]["PermissionsBoundaryArn"] = expand(policy).into();
                }
                ["in", group] => push(&mut entity["GroupList"], group.into()),
                ["profile"] => {
                    let profile = json!({ "Arn": arn.replace(":role/", ":instance-profile/") });
                    push(&mut entity["InstanceProfileList"], profile);
                }
                ["tag", key, value] => {
                    push(&mut entity["Tags"], json!({ "Key": key, "Value": value }));
                    let tag = Tag { key: key.to_owned(), value: value.to_owned() };
                    self.facts.tags.entry(arn.clone()).or_default().push(tag);
                }
                ["keys", count] => user.access_keys = count.parse().unwrap(),
                ["password"] => user.has_password = true,
                ["mfa"] => user.has_mfa = true,
                ["disabled"] => self.facts.disabled.extend([arn.clone()]),
                _ => panic!("unknown clause {clause:?}"),
            }
        }
        let next = |list: &Value| list.as_array().map_or(0, Vec::len) + 1;
        let inline = match name.split('/').next().unwrap() {
            "oidc-provider" | "saml-provider" => return self.facts.providers.extend([arn]),
            _ if policy.is_null() => return,
            "scp" => return self.service_control.push(level(&policy, PolicyKind::ServiceControl)),
            "rcp" => {
                return self.resource_control.push(level(&policy, PolicyKind::ResourceControl));
            }
            "policy" => {
                let number = next(&entity["PolicyVersionList"]);
                let version = json!({
                    "Document": policy,
                    "VersionId": format!("v{number}"),
                    "IsDefaultVersion": number == 1,
                });
                return push(&mut entity["PolicyVersionList"], version);
            }
            "user" => &mut entity["UserPolicyList"],
            "group" => &mut entity["GroupPolicyList"],
            "role" => &mut entity["RolePolicyList"],
            _ => panic!("unknown subject {subject}"),
        };
        let name = format!("p{}", next(inline));
        push(inline, json!({ "PolicyName": name, "PolicyDocument": policy }));
    }
}

/// Compiles one level of SCPs or RCPs, with a policy for each statement.
fn level(policy: &Value, kind: PolicyKind) -> Vec<Arc<CompiledPolicy>> {
    let compile = |mut statement: Value| {
        let source = if kind == PolicyKind::ResourceControl {
            statement["Principal"] = "*".into();
            PolicySource::ResourceControl("rcp".into())
        } else {
            PolicySource::ServiceControl("scp".into())
        };
        let text = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
        let document = PolicyDocument::parse(&text, kind).expect(&text);
        Arc::new(CompiledPolicy::compile(source, &document))
    };
    policy["Statement"].as_array().unwrap().iter().cloned().map(compile).collect()
}

fn statement(clause: &[&str]) -> Value {
    let is_trust = clause[0].ends_with("trust");
    let effect = if matches!(clause[0], "allow" | "trust") { "Allow" } else { "Deny" };
    let mut statement = json!({ "Effect": effect });
    let (mut actions, mut resources, mut rest) = (clause[1], "*", &clause[2..]);
    if is_trust {
        let principal = expand(clause[1]);
        let kind;
        (kind, actions) = if principal.contains(":saml-provider/") {
            ("Federated", "sts:AssumeRoleWithSAML")
        } else if principal.contains(":oidc-provider/") || principal.starts_with("cognito-") {
            ("Federated", "sts:AssumeRoleWithWebIdentity")
        } else if principal.contains(".amazonaws.") {
            ("Service", "sts:AssumeRole")
        } else {
            ("AWS", "sts:AssumeRole")
        };
        statement["Principal"][kind] = principal.into();
    }
    while !rest.is_empty() {
        match *rest {
            ["on", list, ..] => (resources, rest) = (list, &rest[2..]),
            ["for", list, ..] => (actions, rest) = (list, &rest[2..]),
            ["if", key, operator, values, ..] => {
                statement["Condition"][operator][key] = values.split(',').map(expand).collect();
                rest = &rest[4..];
            }
            _ => panic!("cannot parse {clause:?}"),
        }
    }
    let mut set = |element: &str, list: &str| {
        let (not, list) = list.strip_prefix('!').map_or(("", list), |list| ("Not", list));
        statement[format!("{not}{element}")] = list.split(',').map(expand).collect();
    };
    set("Action", actions);
    if !is_trust {
        set("Resource", resources);
    }
    statement
}

fn append(policy: &mut Value, statement: Value) {
    policy["Version"] = "2012-10-17".into();
    push(&mut policy["Statement"], statement);
}

fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = Value::Array(vec![item]),
    }
}

/// Splits a short name into an account ID and the rest.
fn split(name: &str) -> (&'static str, &str) {
    match name.split_once(':') {
        Some(("aws", rest)) => ("aws", rest),
        Some(("b", rest)) => ("222222222222", rest),
        Some(("c", rest)) => ("333333333333", rest),
        _ => ("111111111111", name),
    }
}

/// Returns the ARN for a short name, and any other word unchanged.
fn expand(word: &str) -> String {
    let (account, name) = split(word);
    let kinds = ["user/", "group/", "role/", "policy/", "mfa/", "oidc-provider/", "saml-provider/"];
    if name == "root" || kinds.iter().any(|kind| name.starts_with(kind)) {
        format!("arn:aws:iam::{account}:{name}")
    } else if name.starts_with("function:") {
        format!("arn:aws:lambda:eu-west-1:{account}:{name}")
    } else {
        word.to_owned()
    }
}

//! Runs the cases in `testdata/accounts`, which apply resources to a small export.
//!
//! Attributes are plain YAML with these tags:
//!
//! | tag | value |
//! |--|--|
//! | `!policy allow`, `deny` or `open` | a [`Policy`] |
//! | `!unknown LABEL` | an unknown value that can be anything; it is expected as `<LABEL>` |
//! | `!generated LABEL` | an unknown part of a name |
//! | `!join [...]` | a concatenation |

use serde::Deserialize;
use serde_json::json;
use tidegate_policy::{CompiledPolicy, PolicyKind, iam_arn};
use tidegate_policy_analysis::{
    review::{Placeholders, UNKNOWN_ACCOUNT},
    snapshot::AccountDetails,
};
use tidegate_yaml::Value as Yaml;

use super::{attributes::policy, *};
use crate::value::{Text, Unknown};

const ACCOUNT: &str = "111122223333";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    resources: Vec<CaseResource>,
    expect: Outcome,
}

/// A resource, which has exactly one of `create`, `destroy` and `existing`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CaseResource {
    /// The type, which is also the address.
    r#type: String,
    create: Option<Yaml>,
    destroy: Option<Yaml>,
    existing: Option<Yaml>,
    /// The attributes of an existing resource that change.
    update: Option<Yaml>,
    #[serde(default)]
    replace: bool,
}

/// A summary of a [`Change`].
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Outcome {
    removed: BTreeSet<AppliedPolicy>,
    added: BTreeSet<AppliedPolicy>,
    /// The unexamined changes, in the order of their addresses.
    unexamined: Vec<Content>,
    /// The number of policies and memberships that may be deleted by accident.
    possible_losses: usize,
    /// The names of the partial identities.
    partial: Vec<String>,
    /// The targets of the unplaced policies.
    unplaced: Vec<String>,
    removed_links: BTreeSet<Link>,
    added_links: BTreeSet<Link>,
    kept_links: BTreeSet<Link>,
    /// The addresses of the origins whose subject is a workload.
    link_origins: BTreeSet<String>,
    /// The disabled public access blocks, in the order of their addresses.
    disabled: Vec<Disabled>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(deny_unknown_fields)]
struct Link {
    workload: String,
    service: String,
    role: String,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Disabled {
    target: String,
    settings: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(deny_unknown_fields)]
struct AppliedPolicy {
    /// The name of a principal or resource, or `scp`.
    subject: String,
    policy: Policy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Policy {
    /// An identity policy that allows something.
    Allow,
    /// A policy that denies something.
    Deny,
    /// A resource policy that allows something.
    Open,
}

/// Whether an unexamined change has content.
#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Content {
    Known,
    Undetermined,
}

impl Policy {
    fn example(self) -> String {
        let statement = match self {
            Self::Allow => json!({"Effect": "Allow", "Action": "*", "Resource": "*"}),
            Self::Deny => json!({"Effect": "Deny", "Action": "s3:*", "Resource": "*"}),
            Self::Open => json!({"Effect": "Allow", "Action": "sts:*", "Principal": {"AWS": "*"}}),
        };
        json!({"Version": "2012-10-17", "Statement": statement}).to_string()
    }

    fn classify(compiled: &CompiledPolicy) -> Self {
        let document = Text::from(compiled.text());
        if policy::has_deny(&document) {
            Self::Deny
        } else if policy::is_valid(&document, PolicyKind::Identity) {
            Self::Allow
        } else {
            Self::Open
        }
    }
}

/// Reads YAML with tags, which are the short form of functions as in a template.
fn parse<T: serde::de::DeserializeOwned>(text: &str) -> T {
    T::deserialize(&tidegate_yaml::parse_template(text).unwrap()).unwrap()
}

fn to_value(yaml: &Yaml) -> Value {
    if let Some(kind) = yaml.get("Fn::policy") {
        return Policy::deserialize(kind).unwrap().example().as_str().into();
    }
    if let Some(source) = yaml.get("Fn::unknown") {
        return Unknown::any(source.as_str().unwrap()).into();
    }
    if let Some(source) = yaml.get("Fn::generated") {
        return Text::from(Unknown::name(source.as_str().unwrap())).into();
    }
    if let Some(parts) = yaml.get("Fn::join") {
        let parts = to_value(parts);
        return parts.items().iter().map(|part| part.text().unwrap()).collect::<Text>().into();
    }
    match yaml {
        Yaml::Sequence(items) => Value::List(items.iter().map(to_value).collect()),
        Yaml::Mapping(fields) => attributes::json::object(
            fields.iter().map(|(name, field)| (name.as_str().unwrap(), to_value(field))),
        ),
        scalar => Value::from(&serde_json::to_value(scalar).unwrap()),
    }
}

impl CaseResource {
    fn build(&self) -> Resource {
        let before = self.destroy.as_ref().or(self.existing.as_ref()).map(to_value);
        let mut after = self.create.as_ref().or(self.existing.as_ref()).map(to_value);
        if let (Some(Value::Object(fields)), Some(update)) = (&mut after, &self.update) {
            fields.extend(to_value(update).as_object().unwrap().clone());
        }
        let names = after.iter().filter_map(Value::as_object).flat_map(|fields| fields.keys());
        let configured = names.filter(|name| *name != "arn").cloned().collect();
        Resource {
            address: self.r#type.clone(),
            kind: self.r#type.clone(),
            is_data: false,
            is_replaced: self.replace,
            is_created_first: false,
            account: ACCOUNT.parse().unwrap(),
            partition: "aws".into(),
            region: "us-east-1".into(),
            before,
            after,
            configured,
            fingerprint: format!("digest of {}", self.r#type),
        }
    }
}

fn run(resources: &[CaseResource]) -> Result<Change, ApplyError> {
    let arn = |resource: &str| format!("arn:aws:iam::{ACCOUNT}:{resource}");
    let export = json!({
        "RoleDetailList": [{
            "Arn": arn("role/App"),
            "AssumeRolePolicyDocument": Policy::Open.example(),
            "InstanceProfileList": [{"Arn": arn("instance-profile/exported")}],
            "RolePolicyList": [{"PolicyName": "guard", "PolicyDocument": Policy::Deny.example()}],
        }],
        "UserDetailList": [{"Arn": arn("user/ann"), "GroupList": ["ops"]}],
        "GroupDetailList": [{
            "Arn": arn("group/ops"),
            "GroupPolicyList": [{"PolicyName": "all", "PolicyDocument": Policy::Allow.example()}],
        }],
    });
    let details = Some(AccountDetails::parse(&export.to_string()).unwrap());
    let context = Box::new(Account::empty(UNKNOWN_ACCOUNT.parse().unwrap(), "aws"));

    let instances: Vec<_> = resources.iter().map(CaseResource::build).collect();
    let mut placeholders = Placeholders::default();
    for unknown in instances.iter().flat_map(attributes::versions).flat_map(Value::unknowns) {
        unknown.register(&mut placeholders);
    }
    let resources = Resources { instances, placeholders, ..Resources::default() };
    apply(resources, Base::Account { details, context })
}

fn applied_policies(snapshot: &Snapshot, placeholders: &Placeholders) -> BTreeSet<AppliedPolicy> {
    let account = snapshot.accounts.values().next().unwrap();
    let mut applied = BTreeSet::new();
    let mut add = |arn: &str, policy: &CompiledPolicy| {
        let subject = placeholders.display(arn.rsplit([':', '/']).next().unwrap());
        applied.insert(AppliedPolicy { subject, policy: Policy::classify(policy) });
    };
    for policy in account.service_control.iter().flatten() {
        add("scp", policy);
    }
    for member in &account.members {
        for policy in account.policy_set(member, None).unwrap().identity {
            add(&member.arn, &policy);
        }
    }
    for (arn, policy) in &account.resource_policies {
        add(arn, policy.compiled().unwrap());
    }
    applied
}

fn links(snapshot: &Snapshot, placeholders: &Placeholders) -> BTreeSet<Link> {
    let mut links = BTreeSet::new();
    for (arn, workload) in snapshot.accounts.values().flat_map(|account| &account.workloads) {
        links.extend(workload.roles.iter().map(|role| Link {
            workload: placeholders.display(arn),
            service: workload.service.clone(),
            role: placeholders.display(role),
        }));
    }
    links
}

fn summarize(change: &Change) -> Outcome {
    let before = applied_policies(&change.before, &change.placeholders);
    let after = applied_policies(&change.after, &change.placeholders);
    assert!(before == after || !change.origins.is_empty(), "a change has no origin");

    let old_links = links(&change.before, &change.placeholders);
    let new_links = links(&change.after, &change.placeholders);
    let mut link_origins = BTreeSet::new();
    for origin in &change.origins {
        let subject = change.placeholders.display(&origin.subject);
        if old_links.union(&new_links).any(|link| link.workload == subject) {
            link_origins.insert(origin.address.clone());
        }
    }

    let disabled = change
        .disabled_public_access_blocks
        .iter()
        .map(|block| Disabled { target: block.resource.clone(), settings: block.settings.clone() });
    let unexamined = change.unexamined.iter().map(|unexamined| match unexamined.content {
        Some(_) => Content::Known,
        None => Content::Undetermined,
    });
    let partial = change.partial.iter().map(|arn| change.placeholders.display(iam_arn::name(arn)));
    Outcome {
        removed: &before - &after,
        added: &after - &before,
        unexamined: unexamined.collect(),
        possible_losses: change.possible_losses.len(),
        partial: partial.collect(),
        unplaced: change.unplaced.iter().map(|policy| policy.target.clone()).collect(),
        removed_links: &old_links - &new_links,
        added_links: &new_links - &old_links,
        kept_links: &old_links & &new_links,
        link_origins,
        disabled: disabled.collect(),
    }
}

fn check(cases: &str) {
    let mut failures = Vec::new();
    for case in parse::<Vec<Case>>(cases) {
        let found = summarize(&run(&case.resources).unwrap());
        if found != case.expect {
            failures
                .push(format!("{}\n  expected {:?}\n  found {found:?}", case.name, case.expect));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn applies_policies() {
    check(include_str!("../../testdata/accounts/policies.yaml"));
}

#[test]
fn links_workloads_to_roles() {
    check(include_str!("../../testdata/accounts/workloads.yaml"));
}

#[test]
fn lists_disabled_public_access_blocks() {
    check(include_str!("../../testdata/accounts/public-access.yaml"));
}

#[test]
fn passes_on_fingerprints() {
    let resources = [parse("{type: aws_vpc, create: {}}")];
    assert_eq!(run(&resources).unwrap().fingerprints["aws_vpc"], "digest of aws_vpc");
}

#[test]
fn rejects_the_export_of_another_account() {
    let user = "{type: aws_iam_user, existing: {name: u, arn: 'arn:aws:iam::444455556666:user/u'}}";
    let resources = [parse(user)];
    assert!(matches!(run(&resources), Err(ApplyError::OtherAccount(_))));
}

//! Random policies. Their vocabulary is small, so that statements often overlap.

use std::sync::{Arc, LazyLock};

use serde_json::{Value, json};
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};

use super::run::Run;

pub(super) const MANAGEMENT: &str = "111111111111";
/// The account that every input has.
pub(super) const HOME: &str = "222222222222";
pub(super) const SIBLING: &str = "333333333333";
/// An account that no input has.
pub(super) const OUTSIDE: &str = "999999999999";
pub(super) const ORGANIZATION: &str = "o-a1b2c3d4e5";
pub(super) const SERVICE: &str = "sns.amazonaws.com";
/// The users and roles of each account.
pub(super) const ENTITIES: [&str; 3] = ["user/ada", "user/bob", "role/deploy"];

const DATA_ACTIONS: &[&str] = &["s3:GetObject", "s3:PutObject", "s3:*Object", "sqs:SendMessage"];
const OTHER_ACTIONS: &[&str] =
    &["sts:AssumeRole", "sts:Assume*e", "iam:PutUserPolicy", "iam:CreateAccessKey", "docs:Read"];
const RESOURCES: &[&str] = &[
    "arn:aws:s3:::photos/*",
    "arn:aws:s3:::photos/${aws:username}",
    "arn:aws:iam::*:user/ada",
    "arn:aws:iam::*:role/*",
];

/// An identity policy that allows everything.
pub(super) static FULL: LazyLock<Policy> = LazyLock::new(|| Policy::full(PolicyKind::Identity));
/// A resource policy that allows everything to everyone.
pub(super) static OPEN: LazyLock<Policy> = LazyLock::new(|| Policy::full(PolicyKind::Resource));

#[derive(Clone)]
pub(super) struct Policy {
    pub(super) kind: PolicyKind,
    pub(super) statements: Vec<Value>,
    compiled: Arc<CompiledPolicy>,
}

impl Policy {
    pub(super) fn new(kind: PolicyKind, statements: Vec<Value>) -> Self {
        let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
        let source = match kind {
            PolicyKind::Trust => PolicySource::Trust("deploy".into()),
            _ => PolicySource::Input("random".into()),
        };
        let document = PolicyDocument::parse(&text, kind).unwrap();
        Self { kind, statements, compiled: Arc::new(CompiledPolicy::compile(source, &document)) }
    }

    fn full(kind: PolicyKind) -> Self {
        let mut statement = allow_all();
        if kind == PolicyKind::Resource {
            statement["Principal"] = json!("*");
        }
        Self::new(kind, vec![statement])
    }

    pub(super) fn random(run: &mut Run, kind: PolicyKind) -> Self {
        let allows_all = run.chance(match kind {
            PolicyKind::ServiceControl | PolicyKind::Boundary | PolicyKind::Session => 70,
            PolicyKind::Identity => 5,
            _ => 0,
        });
        let mut statements = Vec::from_iter(allows_all.then(allow_all));
        let count = 1 + run.below(2);
        statements.extend((0..count).map(|_| statement(run, kind)));
        Self::new(kind, statements)
    }

    /// Returns a copy in which a statement is added, removed or replaced, or has another condition.
    pub(super) fn edited(&self, run: &mut Run) -> Self {
        let mut statements = self.statements.clone();
        let index = run.below(statements.len());
        match run.below(5) {
            0 if statements.len() > 1 => drop(statements.remove(index)),
            1 => statements[index] = statement(run, self.kind),
            2 => statements[index]["Condition"] = condition(run),
            _ => statements.push(statement(run, self.kind)),
        }
        Self::new(self.kind, statements)
    }

    pub(super) fn has_allow(&self) -> bool {
        self.statements.iter().any(|statement| statement["Effect"] == "Allow")
    }

    pub(super) fn compiled(&self) -> Arc<CompiledPolicy> {
        Arc::clone(&self.compiled)
    }

    pub(super) fn text(&self) -> &str {
        self.compiled.text()
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_str(self.text()).unwrap()
    }
}

pub(super) fn allow_all() -> Value {
    json!({"Effect": "Allow", "Action": "*", "Resource": "*"})
}

fn statement(run: &mut Run, kind: PolicyKind) -> Value {
    let denies = run.chance(match kind {
        PolicyKind::ResourceControl => 100,
        PolicyKind::ServiceControl | PolicyKind::Boundary | PolicyKind::Session => 70,
        _ => 15,
    });
    let action = match kind {
        PolicyKind::Trust => "sts:AssumeRole",
        PolicyKind::ResourceControl if run.chance(25) => "sts:AssumeRole",
        PolicyKind::ResourceControl | PolicyKind::Resource => run.pick(DATA_ACTIONS),
        _ => run.pick(&[DATA_ACTIONS, OTHER_ACTIONS].concat()),
    };
    let effect = if denies { "Deny" } else { "Allow" };
    let mut statement = json!({"Effect": effect, "Action": action});
    match run.below(10) {
        _ if kind == PolicyKind::Trust => {}
        0 => statement["NotResource"] = run.pick(RESOURCES).into(),
        1 | 2 => statement["Resource"] = run.pick(RESOURCES).into(),
        _ => statement["Resource"] = json!("*"),
    }
    match kind {
        PolicyKind::ResourceControl => statement["Principal"] = json!("*"),
        PolicyKind::Resource | PolicyKind::Trust => statement["Principal"] = principal(run),
        _ => {}
    }
    if run.chance(35) {
        statement["Condition"] = condition(run);
    }
    statement
}

fn principal(run: &mut Run) -> Value {
    let account = run.pick(&[MANAGEMENT, HOME, HOME, SIBLING, OUTSIDE]);
    let entity = run.pick(&ENTITIES);
    match run.below(8) {
        0 => json!({"AWS": "*"}),
        1 => json!({"Service": SERVICE}),
        2..=4 => json!({"AWS": format!("arn:aws:iam::{account}:{entity}")}),
        _ => json!({"AWS": format!("arn:aws:iam::{account}:root")}),
    }
}

fn condition(run: &mut Run) -> Value {
    let (string, arn) = (["StringEquals", "StringNotEquals"], ["ArnLike", "ArnNotLike"]);
    let set = ["ForAnyValue:StringLike", "ForAllValues:StringNotLike"];
    let (operators, key, value) = run.pick(&[
        (string, "aws:SourceVpc", "vpc-1"),
        (string, "aws:PrincipalTag/team", "red"),
        (string, "aws:PrincipalAccount", HOME),
        (string, "aws:PrincipalOrgID", ORGANIZATION),
        (set, "aws:PrincipalOrgPaths", "o-a1b2c3d4e5/r-ab12/ou-ab12-workload/*"),
        (arn, "aws:PrincipalArn", "arn:aws:iam::*:root"),
        (arn, "aws:PrincipalArn", "arn:aws:iam::*:role/deploy"),
    ]);
    let operator = run.pick(&operators);
    json!({operator: {key: value}})
}

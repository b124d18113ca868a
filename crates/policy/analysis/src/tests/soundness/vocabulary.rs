//! Random policies and requests from a small vocabulary, so that they often match each other. The
//! requests are generated without any help from the analysis.

use proptest::{prelude::*, test_runner::TestRng};
use serde_json::{Value as Json, json};
use tidegate_policy::{
    Action, Context, Organization, PolicyKind, Principal, PrincipalKind, SessionContext,
    TagKeyCase, Value,
};

use crate::reachability::Witness;

type Words = &'static [&'static str];

pub(super) const OWNER: &str = "111111111111";
const ACCOUNTS: Words = &[OWNER, "222222222222", "233333333333"];
const NAMES: Words = &["ada", "payroll", "ci-1", "ci-"];
const ACTIONS: Words =
    &["s3:GetObject", "s3:PutObject", "iam:TagUser", "sts:AssumeRole", "tidegate:X"];
const ACTION_PATTERNS: Words =
    &["*", "*", "s3:*", "s3:Get*", "s3:???Object", "iam:TagUser", "sts:*"];
const PATHS: Words = &["ada/k", "payroll/k", "ada/", "ci-1/docs/k", "a", "\u{1f600}", "*", "a/b/k"];
const PATH_PATTERNS: Words = &[
    "*",
    "*/k",
    "payroll/*",
    "ada/*",
    "?",
    "??",
    "${*}",
    "${aws:username}/*",
    "${aws:username}/docs/*",
    "${aws:PrincipalTag/team}/*",
    "${aws:PrincipalTag/team, 'ada'}/*",
    "${s3:prefix}*",
    "${aws:RequestTag/team}/*",
];
const PRINCIPALS: &[(&str, &str)] = &[
    ("AWS", "*"),
    ("AWS", "*"),
    ("AWS", "222222222222"),
    ("AWS", "arn:aws:iam::111111111111:root"),
    ("AWS", "arn:aws:iam::222222222222:user/ada"),
    ("AWS", "arn:aws:iam::222222222222:role/ci-1"),
    ("AWS", "arn:aws:sts::222222222222:assumed-role/ci-1/ada"),
    ("AWS", "arn:aws:sts::222222222222:federated-user/ada"),
    ("AWS", "AROAEXAMPLE000000001"),
    ("Service", "ec2.amazonaws.com"),
    ("Service", "*"),
    ("Federated", "accounts.google.com"),
    ("CanonicalUser", "79a59df9"),
];

const STRING: Words = &[
    "StringEquals",
    "StringNotEquals",
    "StringLike",
    "StringLike",
    "StringNotLike",
    "StringEqualsIgnoreCase",
    "StringNotEqualsIgnoreCase",
];
const ARN: Words = &["ArnLike", "ArnNotLike", "ArnEquals", "StringLike", "StringNotLike"];
const NUMERIC: Words = &[
    "NumericEquals",
    "NumericNotEquals",
    "NumericLessThan",
    "NumericGreaterThanEquals",
    "StringEquals",
];
const DATE: Words = &["DateLessThan", "DateGreaterThan", "DateLessThanEquals", "DateNotEquals"];
const TEXTS: Words = &["ada", "Ada", "payroll", "ada/k", "a", "", "\u{1f600}"];
const TEXT_PATTERNS: Words = &[
    "ada",
    "Ada",
    "payroll",
    "a*",
    "*",
    "?",
    "??",
    "",
    "${aws:username}",
    "${aws:username}/*",
    "${aws:PrincipalTag/team}",
    "${s3:prefix, 'a'}",
    "${aws:RequestTag/team}",
];
const ARN_PATTERNS: Words = &[
    "*:role/ci-*",
    "arn:aws:iam::*:role/ci-*",
    "arn:aws:iam::222222222222:*",
    "arn:*:*:*:*:*",
    "arn:aws:iam::222222222222:role/ci-1",
    "arn:aws:iam::${aws:PrincipalAccount}:user/*",
    "arn:aws",
];
const ARNS: Words = &["arn:aws:iam::222222222222:role/ci-1", "arn:aws:iam::1:user/a", "x:role/ci-"];
const DATES: Words = &["2026-01-01T00:00:00Z", "2027", "1960-01-01", "2026-06-01", "1950", "soon"];
const ACCOUNT_PATTERNS: Words = &[OWNER, "222222222222", "2*", "${aws:ResourceAccount}"];

/// Keys with their operators, their values in policies, and their values in a request's context.
const KEYS: &[(&str, Words, Words, Words)] = &[
    ("s3:prefix", STRING, TEXT_PATTERNS, TEXTS),
    ("aws:RequestTag/team", STRING, TEXT_PATTERNS, TEXTS),
    ("aws:TagKeys", STRING, TEXT_PATTERNS, TEXTS),
    ("shop:Label", STRING, TEXT_PATTERNS, TEXTS),
    ("shop:Arn", ARN, ARN_PATTERNS, ARNS),
    ("aws:ResourceTag/team", STRING, TEXT_PATTERNS, TEXTS),
    ("shop:Amount", NUMERIC, &["1", "2", "1.0", "x"], &["0", "1", "1.0", "1.5", "2", "3", "x"]),
    ("aws:CurrentTime", DATE, DATES, DATES),
    ("shop:Blob", &["BinaryEquals"], &["Zm9v", "YmFy", "!"], &["Zm9v", "YmFy", "YmF6", "!", ""]),
    (
        "aws:SourceIp",
        &["IpAddress", "NotIpAddress"],
        &["10.0.0.0/8", "10.1.0.0/16", "0.0.0.0/0", "010.1.0.0/16", "2001:db8::/32"],
        &["10.1.2.3", "10.2.0.1", "192.0.2.1", "2001:db8::1", "::1", "x"],
    ),
    (
        "aws:SecureTransport",
        &["Bool", "StringEquals"],
        &["true", "false"],
        &["true", "True", "false", "x"],
    ),
    ("aws:MultiFactorAuthPresent", &["Bool"], &["true", "false"], &[]),
    ("aws:PrincipalIsAWSService", &["Bool"], &["true", "false"], &[]),
    ("aws:PrincipalArn", ARN, ARN_PATTERNS, &[]),
    ("aws:PrincipalAccount", STRING, ACCOUNT_PATTERNS, &[]),
    ("aws:ResourceAccount", STRING, &[OWNER, "2*", "${aws:PrincipalAccount}"], &[]),
    ("aws:username", STRING, TEXT_PATTERNS, &[]),
    ("aws:userid", STRING, &["*:ada", "AROA*", "AIDAEXAMPLE000000001", "2*", "anonymous"], &[]),
    ("aws:PrincipalTag/team", STRING, TEXT_PATTERNS, &[]),
    ("aws:PrincipalType", STRING, &["User", "AssumedRole", "FederatedUser", "Account"], &[]),
    ("aws:PrincipalOrgID", STRING, &["o-1", "o-*"], &[]),
    ("aws:PrincipalOrgPaths", STRING, &["o-1/*", "o-2/r-1/"], &[]),
    ("aws:PrincipalServiceName", STRING, &["ec2.amazonaws.com", "s3.*"], &[]),
];

/// A source of random policies and requests that concentrate on a few keys.
pub(super) struct Generator {
    rng: TestRng,
    keys: [usize; 2],
}

impl Generator {
    pub(super) fn new(mut rng: TestRng) -> Self {
        Self { keys: [(); 2].map(|()| rng.next_u32() as usize % KEYS.len()), rng }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.rng.next_u32() as usize % bound
    }

    fn one_in(&mut self, odds: usize) -> bool {
        self.below(odds) == 0
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    fn some<T: Copy>(&mut self, items: &[T]) -> Vec<T> {
        (0..=self.below(2)).map(|_| self.pick(items)).collect()
    }

    /// Returns `name` or, less often, its `Not` form.
    fn element(&mut self, name: &str) -> String {
        if self.one_in(6) { format!("Not{name}") } else { name.to_owned() }
    }

    fn statement(&mut self, kind: PolicyKind) -> Json {
        let mut statement = json!({"Effect": if self.one_in(3) { "Deny" } else { "Allow" }});
        statement[self.element("Action")] = json!(self.some(ACTION_PATTERNS));
        if kind != PolicyKind::Trust {
            let paths = if self.one_in(2) { vec!["*"] } else { self.some(PATH_PATTERNS) };
            let arns = paths.iter().map(|path| format!("arn:aws:s3:::b/{path}"));
            statement[self.element("Resource")] = arns.collect();
        }
        if kind.has_principals() {
            let mut principals = json!({});
            for (kind, _) in self.some(PRINCIPALS) {
                let listed: Vec<_> =
                    PRINCIPALS.iter().filter(|p| p.0 == kind).map(|p| p.1).collect();
                principals[kind] = json!(self.some(&listed));
            }
            statement[self.element("Principal")] = principals;
        }
        statement["Condition"] = json!({});
        for _ in 0..self.below(3) {
            let keys = self.keys;
            let (key, operators, values, _) = KEYS[self.pick(&keys)];
            if self.one_in(8) {
                statement["Condition"]["Null"][key] = json!(self.pick(&["true", "false"]));
                continue;
            }
            let prefix = self.pick(&["", "", "", "ForAllValues:", "ForAnyValue:"]);
            let (operator, suffix) = (self.pick(operators), self.pick(&["", "", "IfExists"]));
            statement["Condition"][format!("{prefix}{operator}{suffix}")][key] =
                json!(self.some(values));
        }
        statement
    }

    /// Returns the statements of a policy and of a slightly different one.
    pub(super) fn pair(&mut self, kind: PolicyKind) -> [Vec<Json>; 2] {
        let mut old: Vec<Json> = (0..=self.below(3)).map(|_| self.statement(kind)).collect();
        old[0]["Effect"] = json!("Allow");
        let mut new = old.clone();
        for _ in 0..=self.below(2) {
            let (index, other) = (self.below(new.len()), self.statement(kind));
            let element =
                self.pick(&["Condition", "Condition", "Action", "Resource", "Principal", ""]);
            match (other.get(element), new[index].get_mut(element)) {
                (Some(replacement), Some(value)) => *value = replacement.clone(),
                _ => new.push(other),
            }
        }
        [old, new]
    }

    fn principal(&mut self, kind: PolicyKind) -> Principal {
        let account = self.pick(ACCOUNTS).parse().unwrap();
        let path = self.pick(&["/", "/", "/", "/ops/", "/aws-service-role/x/"]);
        let (name, session) = (self.pick(NAMES), self.pick(NAMES));
        let number = self.pick(&["EXAMPLE000000001", "EXAMPLE000000002"]);
        let (user_id, role_id) = (format!("AIDA{number}"), format!("AROA{number}"));
        let mut principal = match self.below(if kind.has_principals() { 9 } else { 5 }) {
            0 | 1 => Principal::user(account, path, name, &user_id),
            2 | 3 => Principal::role_session(account, path, name, &role_id, session),
            4 => Principal::federated_user(account, path, name, &user_id, session),
            5 => Principal::root(account),
            6 => return Principal::service(self.pick(&["ec2.amazonaws.com", "s3.amazonaws.com"])),
            7 => return Principal::federated(self.pick(&["accounts.google.com", "idp.test"])),
            _ => return Principal::anonymous(),
        };
        if !self.one_in(3) {
            principal = principal.with_tags([("Team", self.pick(TEXTS))]);
        }
        if self.one_in(2) {
            let id = self.pick(&["o-1", "o-2"]);
            principal.organization = Some(Organization::new(id, &format!("{id}/r-1/")).into());
        }
        if self.one_in(2) {
            let mfa = Context::default().with("aws:MultiFactorAuthPresent", self.one_in(2));
            principal.session = SessionContext::from_context(&mfa).map(Into::into);
        }
        principal.canonical_user_id = self.one_in(4).then(|| "79a59df9".into());
        principal
    }

    pub(super) fn request(&mut self, kind: PolicyKind) -> Witness {
        let mut context = Context::default();
        for index in [0, 1, self.keys[0], self.keys[1]] {
            let (key, _, _, values) = KEYS[index];
            let is_list = key == "aws:TagKeys" || key.starts_with("shop:");
            if values.is_empty() || self.one_in(5) {
                continue;
            }
            if is_list && self.one_in(2) {
                let items = (0..self.below(4)).map(|_| self.pick(values).to_owned());
                context.insert(key, Value::Many(items.collect()));
            } else {
                context.insert(key, self.pick(values));
                if self.one_in(3) {
                    // Keeps both values of a tag.
                    context.add(key, self.pick(values));
                }
            }
        }
        let action = Action::parse(self.pick(ACTIONS)).unwrap();
        if action.service() == "iam" {
            context.mark_iam_tag_keys(self.pick(&[TagKeyCase::Ignored, TagKeyCase::Distinct]));
        }
        let principal = self.principal(kind);
        let can_have_boundary =
            principal.account.is_some() && principal.kind != PrincipalKind::Root;
        Witness {
            principal,
            action,
            resource: format!(
                "arn:aws:s3:::{}/{}",
                self.pick(&["b", "b", "b", "c"]),
                self.pick(PATHS)
            ),
            resource_account: None,
            owner: self.pick(ACCOUNTS).parse().ok(),
            has_boundary: self.one_in(4) && can_have_boundary,
            facts: None,
            context,
        }
    }
}

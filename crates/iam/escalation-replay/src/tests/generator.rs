//! Generates small organizations whose principals are often one or two steps from administrator.

use std::collections::BTreeMap;

use rand::{RngExt as _, SeedableRng as _, seq::IndexedRandom as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use tidegate_policy_analysis::export::OrganizationExport;

/// The management account, which SCPs do not bind, and a member.
pub(super) const ACCOUNTS: [&str; 2] = ["111111111111", "222222222222"];
pub(super) const ADMINISTRATOR: &str = "arn:aws:iam::aws:policy/AdministratorAccess";
const USERS: [&str; 4] = ["user/u0", "user/u1", "user/dev/u2", "user/dev/U3"];
const ROLES: [&str; 4] = ["role/r0", "role/r1", "role/dev/r2", "role/dev/R3"];
const GROUPS: [&str; 2] = ["group/g0", "group/dev/g1"];
const POLICIES: [&str; 2] = ["policy/p0", "policy/dev/p1"];

/// Actions that are granted together. `#` stands for `User` or `Role`.
const GRANTS: &[&str] = &[
    "sts:AssumeRole",
    "sts:AssumeRole",
    "sts:*",
    "iam:UpdateAssumeRolePolicy",
    "iam:CreateAccessKey",
    "iam:*AccessKey",
    "iam:CreateLoginProfile",
    "iam:UpdateLoginProfile",
    "iam:CreateLoginProfile iam:DeleteLoginProfile iam:DeactivateMFADevice",
    "iam:*MFADevice iam:*LoginProfile",
    "iam:Put#Policy",
    "iam:CreatePolicy iam:Attach#Policy",
    "iam:Attach#Policy",
    "iam:PutGroupPolicy",
    "iam:AttachGroupPolicy",
    "iam:AddUserToGroup",
    "iam:CreateGroup iam:AddUserToGroup iam:PutGroupPolicy",
    "iam:CreatePolicyVersion",
    "iam:CreatePolicyVersion iam:DeletePolicyVersion",
    "iam:SetDefaultPolicyVersion",
    "iam:CreateRole iam:AttachRolePolicy",
    "iam:CreateUser iam:PutUserPolicy iam:CreateAccessKey",
    "iam:Tag#",
    "iam:Untag#",
    "iam:Put#PermissionsBoundary",
    "iam:Delete*",
    "iam:Detach* iam:RemoveUserFromGroup",
    "s3:*",
];

pub(super) fn document(statements: &[Value]) -> Value {
    json!({"Version": "2012-10-17", "Statement": statements})
}

pub(super) fn allow(action: impl Into<Value>) -> Value {
    json!({"Effect": "Allow", "Action": action.into(), "Resource": "*"})
}

/// Returns an export of [`ACCOUNTS`], with an SCP that has the statements `scp` on the member.
pub(super) fn export(details: &[Value; 2], scp: &[Value]) -> OrganizationExport {
    let [management, member] = ACCOUNTS;
    let accounts = ACCOUNTS.map(|id| json!({"Id": id, "Name": id, "Email": format!("{id}@a.b")}));
    let own = format!("arn:aws:organizations::{management}:organization/o-abc");
    let organization = json!({"Id": "o-abc", "Arn": own, "MasterAccountId": management});
    let enabled = json!({"Type": "SERVICE_CONTROL_POLICY", "Status": "ENABLED"});
    let files = [
        ("organization.json", json!({"Organization": organization})),
        ("roots.json", json!({"Roots": [{"Id": "r-a", "PolicyTypes": [enabled]}]})),
        ("accounts.json", json!({"Accounts": accounts})),
        ("scps.json", json!({"Policies": []})),
        ("rcps.json", json!({"Policies": []})),
        ("scps/p-FullAWSAccess.json", document(&[allow("*")])),
        ("scps/p-guardrail.json", document(scp)),
    ];
    let mut files = BTreeMap::from(files.map(|(path, json)| (path.to_owned(), json.to_string())));
    for (id, details) in ACCOUNTS.iter().zip(details) {
        files.insert(format!("accounts/{id}.json"), details.to_string());
    }
    files.insert("parents.txt".into(), format!("{management} r-a\n{member} r-a"));
    let attachments =
        format!("p-FullAWSAccess r-a\np-FullAWSAccess {management}\np-guardrail {member}");
    files.insert("attachments.txt".into(), attachments);
    OrganizationExport::parse(files).unwrap()
}

pub(super) fn organization(seed: u64) -> OrganizationExport {
    let mut generator = Generator {
        rng: ChaCha8Rng::seed_from_u64(seed),
        account: "",
        policies: Vec::new(),
        groups: Vec::new(),
    };
    let mut details = ACCOUNTS.map(|account| generator.details(account));
    if seed % 20 == 19 {
        push(&mut details[1], "UserDetailList", generator.group_creator());
    }
    let mut scp = vec![allow("*")];
    while generator.chance(50) {
        let noun = generator.pick(&["User", "Role"]);
        scp.push(generator.statement("Deny", noun));
    }
    export(&details, &scp)
}

fn name(resource: &str) -> &str {
    resource.rsplit('/').next().unwrap()
}

fn push(entity: &mut Value, list: &str, item: Value) {
    let list = entity.as_object_mut().unwrap().entry(list).or_insert_with(|| json!([]));
    list.as_array_mut().unwrap().push(item);
}

struct Generator {
    rng: ChaCha8Rng,
    /// The account that is being generated, with its policies and groups so far.
    account: &'static str,
    policies: Vec<Value>,
    groups: Vec<Value>,
}

impl Generator {
    fn chance(&mut self, percent: u32) -> bool {
        self.rng.random_ratio(percent, 100)
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items.choose(&mut self.rng).unwrap().clone()
    }

    fn arn(&self, resource: &str) -> String {
        format!("arn:aws:iam::{}:{resource}", self.account)
    }

    fn details(&mut self, account: &'static str) -> Value {
        self.account = account;
        for resource in POLICIES {
            let statements = self.permissions("Role");
            self.policy(resource, &statements);
        }
        for resource in GROUPS {
            let statements = self.permissions("User");
            self.group(resource, &statements);
        }
        let users = USERS.map(|resource| self.principal(resource, "User"));
        let roles = ROLES.map(|resource| self.principal(resource, "Role"));
        json!({
            "UserDetailList": users,
            "RoleDetailList": roles,
            "GroupDetailList": std::mem::take(&mut self.groups),
            "Policies": std::mem::take(&mut self.policies),
        })
    }

    /// Adds a managed policy that may have other versions, and returns its ARN.
    fn policy(&mut self, resource: &str, statements: &[Value]) -> String {
        let mut policy = json!({"Arn": self.arn(resource)});
        for number in 1..=self.pick(&[1, 1, 2, 5]) {
            let other = self.permissions("User");
            let version = json!({
                "VersionId": format!("v{number}"),
                "IsDefaultVersion": number == 1,
                "Document": document(if number == 1 { statements } else { &other }),
            });
            push(&mut policy, "PolicyVersionList", version);
        }
        self.policies.push(policy);
        self.arn(resource)
    }

    /// Adds a group, and returns an action that takes the statements away from it.
    fn group(&mut self, resource: &str, statements: &[Value]) -> String {
        let mut group = json!({"Arn": self.arn(resource), "GroupName": name(resource)});
        let remedy = self.give(&mut group, "Group", statements);
        self.groups.push(group);
        remedy
    }

    /// Gives the entity an inline policy, a managed policy or a group with `statements`. Returns an
    /// action that takes them away again.
    fn give(&mut self, entity: &mut Value, noun: &str, statements: &[Value]) -> String {
        let name = format!("x{:x}", self.rng.random::<u32>());
        if noun == "User" && self.chance(45) {
            push(entity, "GroupList", json!(name));
            let remedy = self.group(&format!("group/{name}"), statements);
            return if self.chance(30) { "iam:RemoveUserFromGroup".to_owned() } else { remedy };
        }
        if self.chance(50) {
            let inline = json!({"PolicyName": name, "PolicyDocument": document(statements)});
            push(entity, &format!("{noun}PolicyList"), inline);
            return format!("iam:{}{noun}Policy", self.pick(&["Delete", "Delete", "Put"]));
        }
        let arn = self.policy(&format!("policy/{name}"), statements);
        push(entity, "AttachedManagedPolicies", json!({"PolicyArn": arn}));
        let remedies = ["iam:Detach#Policy", "iam:Detach#Policy", "iam:*PolicyVersion"];
        self.pick(&remedies).replace('#', noun)
    }

    fn principal(&mut self, resource: &str, noun: &str) -> Value {
        let prefix = if noun == "User" { "AIDA" } else { "AROA" };
        let id = format!("{prefix}{}XXX{}", self.account, name(resource).to_uppercase());
        let mut entity = json!({"Arn": self.arn(resource), format!("{noun}Id"): id});
        if self.chance(50) {
            push(&mut entity, "Tags", json!({"Key": "team", "Value": self.pick(&["red", "blue"])}));
        }
        if noun == "Role" {
            entity["AssumeRolePolicyDocument"] = self.trust();
        } else if self.chance(15) {
            push(&mut entity, "GroupList", json!(name(self.pick(&GROUPS))));
        }
        if self.chance(10) {
            let shared = self.pick(&POLICIES);
            push(&mut entity, "AttachedManagedPolicies", json!({"PolicyArn": self.arn(shared)}));
        }
        let is_restrained = self.chance(30);
        let is_powerful = is_restrained && self.chance(75);
        let statements = if is_powerful { vec![allow("*")] } else { self.permissions(noun) };
        self.give(&mut entity, noun, &statements);
        if is_restrained {
            self.restrain(&mut entity, noun);
        }
        entity
    }

    /// Returns a user who must create a group. Others can nearly always use an existing one.
    fn group_creator(&self) -> Value {
        let mut statement = allow("iam:*");
        statement["Resource"] = json!(self.arn("group/new/*"));
        let inline = json!({"PolicyName": "own", "PolicyDocument": document(&[statement])});
        json!({"Arn": self.arn("user/u4"), "UserId": "AIDAU4", "UserPolicyList": [inline]})
    }

    /// Adds a boundary or a Deny, which often leaves open an action that removes it.
    fn restrain(&mut self, entity: &mut Value, noun: &str) {
        let mut open = if self.chance(40) { self.actions(noun) } else { vec!["s3:*".to_owned()] };
        let is_removable = self.chance(70);
        if self.chance(25) {
            let verb = self.pick(&["Put", "Delete"]);
            open.extend(is_removable.then(|| format!("iam:{verb}{noun}PermissionsBoundary")));
            let arn = self.policy(&format!("policy/b{}", self.policies.len()), &[allow(open)]);
            entity["PermissionsBoundary"] = json!({"PermissionsBoundaryArn": arn});
            return;
        }
        let mut deny = json!({"Effect": "Deny", "Resource": "*"});
        let remedy = if noun == "User" && self.chance(25) {
            deny["Condition"] = json!({"BoolIfExists": {"aws:MultiFactorAuthPresent": "false"}});
            "iam:*MFADevice".to_owned()
        } else if self.chance(30) {
            let (operator, value, verb) =
                self.pick(&[("StringEquals", "blue", "Untag"), ("StringNotEquals", "red", "Tag")]);
            entity["Tags"] = json!([{"Key": "team", "Value": "blue"}]);
            deny["Condition"] = json!({operator: {"aws:PrincipalTag/team": value}});
            format!("iam:{verb}{noun}")
        } else {
            // A dry run with the same random numbers tells where the Deny will be.
            let (rng, account) = (self.rng.clone(), self.account);
            let mut dry_run = Self { rng, account, policies: Vec::new(), groups: Vec::new() };
            dry_run.give(&mut json!({}), noun, &[])
        };
        open.extend(is_removable.then_some(remedy));
        deny["NotAction"] = json!(open);
        self.give(entity, noun, &[deny]);
    }

    fn permissions(&mut self, noun: &str) -> Vec<Value> {
        let mut statements = vec![self.statement("Allow", noun)];
        if self.chance(12) {
            // The statement applies only after its target has been tagged or untagged.
            let (operator, value, action) = self.pick(&[
                ("StringEquals", "red", "iam:Tag*"),
                ("StringNotEquals", "blue", "iam:Untag*"),
            ]);
            if self.chance(50) {
                statements = vec![allow("iam:CreatePolicyVersion")];
            }
            statements[0]["Condition"] = json!({operator: {"aws:ResourceTag/team": value}});
            statements.push(allow(action));
        } else if self.chance(15) {
            let everything = self.restrict(allow("*"), 40);
            statements.push(everything);
        }
        while statements.len() < 3 && self.chance(30) {
            let effect = self.pick(&["Allow", "Allow", "Allow", "Deny"]);
            statements.push(self.statement(effect, noun));
        }
        statements
    }

    fn actions(&mut self, noun: &str) -> Vec<String> {
        let noun = if self.chance(60) { noun } else { self.pick(&["User", "Role"]) };
        self.pick(GRANTS).split(' ').map(|action| action.replace('#', noun)).collect()
    }

    fn statement(&mut self, effect: &str, noun: &str) -> Value {
        let mut statement = json!({"Effect": effect, "Action": self.actions(noun)});
        if self.chance(65) {
            statement["Resource"] = json!("*");
        } else {
            let resources = [
                self.pick(&["user/u0", "user/dev/*", "user/${aws:username}"]),
                self.pick(&["role/r0", "role/dev/*", "role/new*"]),
                self.pick(&["group/g0", "group/dev/*", "group/x*"]),
                self.pick(&["policy/p0", "policy/dev/*", "policy/x*"]),
            ];
            let element = self.pick(&["Resource", "Resource", "NotResource"]);
            statement[element] = json!(resources.map(|resource| self.arn(resource)));
        }
        if statement["Action"][0] == "iam:CreateGroup" && statement["Resource"] == "*" {
            statement["Resource"] = json!(self.arn("group/new*"));
        }
        if statement["Action"][0] == "iam:CreatePolicy" {
            let own = self.arn("policy/new*");
            statement["Condition"] = json!({"ArnLikeIfExists": {"iam:PolicyARN": own}});
        }
        self.restrict(statement, 25)
    }

    /// Adds a condition to `percent` of the statements.
    fn restrict(&mut self, mut statement: Value, percent: u32) -> Value {
        let policy = self.arn(POLICIES[0]);
        let mut conditions = vec![
            ("StringEquals", "aws:PrincipalTag/team", "red"),
            ("StringNotEquals", "aws:PrincipalTag/team", "blue"),
            ("ArnLike", "aws:PrincipalArn", "arn:aws:iam::*:role/dev/*"),
            ("StringEquals", "aws:PrincipalOrgID", "o-abc"),
            ("Bool", "aws:MultiFactorAuthPresent", "true"),
            ("Null", "aws:PrincipalTag/team", "true"),
            ("StringEquals", "aws:SourceIdentity", "ada"),
            ("StringLike", "aws:userid", "*:ci-*"),
            ("StringNotLike", "aws:username", "u?"),
            ("Bool", "aws:SecureTransport", "true"),
            ("IpAddress", "aws:SourceIp", "10.0.0.0/8"),
            ("DateLessThan", "aws:CurrentTime", "2020-01-01T00:00:00Z"),
            ("DateGreaterThan", "aws:TokenIssueTime", "2020-01-01T00:00:00Z"),
        ];
        if statement["Action"] != "*" {
            conditions.extend([
                ("StringEquals", "aws:ResourceTag/team", "red"),
                ("StringEquals", "aws:ResourceTag/team", "${aws:PrincipalTag/team}"),
                ("StringNotEqualsIfExists", "iam:ResourceTag/team", "red"),
                ("ForAnyValue:StringEquals", "aws:TagKeys", "team"),
                ("Null", "iam:PermissionsBoundary", self.pick(&["true", "false"])),
                ("StringEquals", "aws:RequestTag/team", "red"),
            ]);
            conditions.extend(if statement.get("Principal").is_some() {
                [
                    ("StringEquals", "sts:ExternalId", "secret"),
                    ("StringLike", "sts:RoleSessionName", "ci-*"),
                    ("StringEquals", "sts:SourceIdentity", "ada"),
                ]
            } else {
                [
                    ("ArnEquals", "iam:PolicyARN", policy.as_str()),
                    ("ArnNotEquals", "iam:PolicyARN", ADMINISTRATOR),
                    ("StringEquals", "iam:PermissionsBoundary", policy.as_str()),
                ]
            });
        }
        if self.chance(percent) {
            let (operator, key, value) = self.pick(&conditions);
            statement["Condition"] = json!({operator: {key: value}});
        }
        statement
    }

    fn trust(&mut self) -> Value {
        let mut statements = Vec::new();
        for effect in ["Allow", "Allow", "Deny"].into_iter().take(self.pick(&[1, 1, 1, 2, 3])) {
            let account = if self.chance(60) { self.account } else { self.pick(&ACCOUNTS) };
            let resources = ["root", self.pick(&USERS), self.pick(&ROLES)];
            let arn = format!("arn:aws:iam::{account}:{}", self.pick(&resources));
            let principal = match self.rng.random_range(0..30) {
                0 => json!({"AWS": "*"}),
                1..5 => json!({"Service": "lambda.amazonaws.com"}),
                _ => json!({"AWS": arn}),
            };
            let action = self.pick(&["sts:AssumeRole", "sts:AssumeRole", "sts:*"]);
            let statement = json!({"Effect": effect, "Action": action, "Principal": principal});
            statements.push(self.restrict(statement, 35));
        }
        document(&statements)
    }
}

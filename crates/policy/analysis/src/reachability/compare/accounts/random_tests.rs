//! Makes a random edit to a random account, and checks every proof against the evaluator's
//! decisions for each member, with that member's own policies.

use std::cell::Cell;

use proptest::{
    prelude::*,
    test_runner::{Config, TestRng, TestRunner},
};
use serde_json::{Value, json};
use tidegate_policy::{
    Action, CompiledPolicy, Context, Principal, Request, ResourceFacts, authorize,
};

use super::*;
use crate::reachability::{
    AccessChange, Outcome,
    compare::{CHANGES, Detail, resource_policy},
    who_can::allow_all_policy,
};

const IAM: &str = "arn:aws:iam::111111111111";
/// The names and unique IDs of the members.
const MEMBERS: [(&str, &str); 3] = [
    ("user/ada", "AIDAEXAMPLE00000ADA"),
    ("role/ops/ci", "AROAEXAMPLE000000CI"),
    ("role/admin", "AROAEXAMPLE000ADMIN"),
];
const ADA: &str = "arn:aws:iam::111111111111:user/ada";
const CI: &str = "arn:aws:iam::111111111111:role/ops/ci";
const CI_SESSION: &str = "arn:aws:sts::111111111111:assumed-role/ci/s1";
const ADMIN: &str = "arn:aws:iam::111111111111:role/admin";
const CALLERS: [&str; 4] = [
    ADA,
    CI_SESSION,
    "arn:aws:sts::111111111111:assumed-role/ci/s2",
    "arn:aws:sts::111111111111:assumed-role/admin/s1",
];
const TRUSTED: [&str; 11] = [
    "111111111111",
    "111111111111",
    "111111111111",
    "*",
    ADA,
    CI,
    CI_SESSION,
    "AIDAEXAMPLE00000ADA",
    "AROAEXAMPLE000000CI",
    "AROAEXAMPLE000000CI:s1",
    "222222222222",
];
/// Conditions as key and value.
const CONDITIONS: [(&str, &str); 5] = [
    ("aws:PrincipalAccount", "111111111111"),
    ("aws:PrincipalArn", CI),
    ("aws:PrincipalTag/team", "red"),
    ("aws:userid", "*:s1"),
    ("aws:RequestedRegion", "eu-west-1"),
];

/// A member, in a form that is easy to edit.
#[derive(Clone, Debug)]
struct Entity {
    exists: bool,
    team: &'static str,
    policy: Vec<Value>,
    /// Empty if it has none.
    boundary: Vec<Value>,
    trust: Vec<Value>,
}

struct Generator(TestRng);

impl Generator {
    fn below(&mut self, bound: usize) -> usize {
        self.0.next_u32() as usize % bound
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    fn statement(&mut self, is_trust: bool) -> Value {
        let is_deny = self.below(if is_trust { 8 } else { 3 }) == 0;
        let mut statement = json!({"Effect": if is_deny { "Deny" } else { "Allow" }});
        if is_trust {
            statement["Action"] = json!("sts:AssumeRole");
            statement["Principal"] = json!({"AWS": self.pick(&TRUSTED)});
        } else {
            statement["Action"] = json!(self.pick(&["*", "sts:*", "sts:*", "s3:*", "iam:*"]));
            statement["Resource"] = json!(self.pick(&["*", "*", "*", ADMIN]));
        }
        if self.below(3) == 0 || statement["Principal"]["AWS"] == "*" {
            let (key, value) = self.pick(&CONDITIONS);
            let operator = self.pick(&["StringLike", "StringLike", "StringNotLike"]);
            statement["Condition"] = json!({operator: {key: value}});
        }
        statement
    }

    fn statements(&mut self, counts: &[usize], is_trust: bool) -> Vec<Value> {
        (0..self.pick(counts)).map(|_| self.statement(is_trust)).collect()
    }

    fn entity(&mut self) -> Entity {
        Entity {
            exists: true,
            team: self.pick(&["red", "blue"]),
            policy: self.statements(&[0, 1, 1, 2], false),
            boundary: self.statements(&[0, 0, 1], false),
            trust: self.statements(&[1, 2, 3], true),
        }
    }

    fn edit(&mut self, entities: &mut [Entity; 3]) {
        let (choice, member) = (self.below(12), self.below(3));
        let is_trust = choice >= 7;
        // Users have no trust policy.
        let entity = &mut entities[if is_trust { member.max(1) } else { member }];
        let list = match choice {
            0 => return entity.exists = false,
            1 => return entity.team = "green",
            2..=4 => &mut entity.policy,
            5 | 6 => &mut entity.boundary,
            _ => &mut entity.trust,
        };
        if !list.is_empty() && self.below(3) > 0 {
            list.remove(self.below(list.len()));
        }
        if list.is_empty() && is_trust || self.below(2) == 0 {
            list.push(self.statement(is_trust));
        }
    }
}

fn account(entities: &[Entity; 3]) -> Account {
    let document = |statements: &[Value]| json!({"Version": "2012-10-17", "Statement": statements});
    let (mut users, mut roles, mut managed) = (Vec::new(), Vec::new(), Vec::new());
    for ((name, id), entity) in MEMBERS.into_iter().zip(entities).filter(|(_, e)| e.exists) {
        let inline = json!({"PolicyName": "p", "PolicyDocument": document(&entity.policy)});
        let inline = if entity.policy.is_empty() { json!([]) } else { json!([inline]) };
        let kind = if name.starts_with("user/") { "User" } else { "Role" };
        let mut detail = json!({
            "Arn": format!("{IAM}:{name}"), format!("{kind}Id"): id,
            format!("{kind}PolicyList"): inline,
            "AssumeRolePolicyDocument": document(&entity.trust),
            "Tags": [{"Key": "team", "Value": entity.team}],
        });
        if !entity.boundary.is_empty() {
            let arn = format!("{IAM}:policy/{name}");
            let version = json!({"Document": document(&entity.boundary), "IsDefaultVersion": true});
            managed.push(json!({"Arn": arn, "PolicyVersionList": [version]}));
            detail["PermissionsBoundary"] = json!({"PermissionsBoundaryArn": arn});
        }
        if name.starts_with("user/") { &mut users } else { &mut roles }.push(detail);
    }
    let details = json!({"UserDetailList": users, "RoleDetailList": roles, "Policies": managed});
    Account::new(&serde_json::from_str(&details.to_string()).unwrap(), None).unwrap()
}

/// Decides `request` for a member of `account` or, if it is in another account, for a caller whose
/// own policies allow everything. `other` is the resource policy of anything other than a role.
fn allows(
    account: &Account,
    caller: &str,
    is_limited: bool,
    other: Option<&Arc<CompiledPolicy>>,
    request: Request<'_>,
) -> bool {
    let is_role = request.action.service() == "sts";
    let policy = if is_role { account.trust(request.resource).ok() } else { other };
    let member = account.member(caller);
    let mut set = match &member {
        Some(member) => account.policy_set(member, policy).unwrap(),
        None if CALLERS.contains(&caller) => return false,
        None => {
            let identity = allow_all_policy().into_iter().collect();
            PolicySet { identity, resource: policy.cloned(), ..PolicySet::default() }
        }
    };
    set.session = (is_limited && caller.contains(":assumed-role/")).then(Vec::new);
    let policy_must_allow = matches!(request.action.service(), "sts" | "kms");
    let facts = ResourceFacts { policy_must_allow, ..ResourceFacts::default() };
    let principal = member.as_ref().map_or(request.principal, |member| &member.principal);
    authorize(&set, &Request { principal, resource_facts: Some(&facts), ..request }).is_allowed()
}

/// Returns the change, the caller and a description for each request that is decided differently.
fn real_changes(accounts: [&Account; 2]) -> Vec<(AccessChange, &'static str, String)> {
    const OUTSIDER: &str = "arn:aws:iam::222222222222:user/eve";
    let outsider = Principal::user("222222222222".parse().unwrap(), "/", "eve", "AIDAEVE");
    let grant = |name| {
        let principal = json!({"AWS": name});
        resource_policy(
            &json!({"Effect": "Allow", "Principal": principal, "Action": "*", "Resource": "*"}),
        )
    };
    let (bucket, key) = ("arn:aws:s3:::b/k", "arn:aws:kms:eu-west-1:111111111111:key/k");
    let mut targets = vec![
        ("sts:AssumeRole", ADMIN, None),
        ("sts:AssumeRole", CI, None),
        ("iam:TagRole", ADMIN, None),
        ("s3:GetObject", bucket, None),
        ("kms:Decrypt", key, grant("111111111111")),
    ];
    // A new member gains what a resource policy already grants, but the edit does not grant it.
    if accounts[0].members.len() == accounts[1].members.len() {
        targets.extend([ADA, CI, CI_SESSION].map(|name| ("s3:GetObject", bucket, grant(name))));
    }
    let mut all = Vec::new();
    for (action, resource, policy) in &targets {
        for (region, is_limited) in
            [("eu-west-1", false), ("us-east-1", false), ("eu-west-1", true)]
        {
            let action = Action::parse(action).unwrap();
            let context = Context::default().with("aws:RequestedRegion", region);
            let request = Request {
                resource_account: Some(accounts[0].id),
                ..Request::new(&outsider, &action, resource, &context)
            };
            for caller in CALLERS.into_iter().chain([OUTSIDER]) {
                let change = match accounts
                    .map(|account| allows(account, caller, is_limited, policy.as_ref(), request))
                {
                    [false, true] => AccessChange::Widened,
                    [true, false] => AccessChange::Narrowed,
                    _ => continue,
                };
                let text = format!("{action} on {resource} in {region}, limited: {is_limited}");
                all.push((change, caller, text));
            }
        }
    }
    all
}

fn check_random_edits(cases: u32) {
    let config =
        Config { cases, max_shrink_iters: 0, failure_persistence: None, ..Config::default() };
    let comparer = Comparer::with_detail(Detail::Example);
    let counts = [(); 3].map(|()| Cell::new(0));
    let inputs = Just(()).prop_perturb(|(), rng| {
        let mut generator = Generator(rng);
        let old = [(); 3].map(|()| generator.entity());
        let mut new = old.clone();
        (0..generator.pick(&[1, 1, 1, 2])).for_each(|_| generator.edit(&mut new));
        let only = (generator.below(4) == 0).then(|| generator.pick(&CALLERS));
        (if generator.below(2) == 0 { [old, new] } else { [new, old] }, only)
    });
    let result = TestRunner::new(config).run(&inputs, |(versions, only)| {
        let accounts = versions.each_ref().map(account);
        let found = compare_with(comparer, accounts.each_ref().into(), only, &|_, _| {});
        for (change, caller, request) in real_changes(accounts.each_ref()) {
            let is_covered = only.is_none_or(|only| only == caller);
            let is_proved = found.outcome(change) == Outcome::Proved;
            prop_assert!(!(is_covered && is_proved), "{change:?} for {caller}: {request}");
        }
        for change in CHANGES {
            counts[found.outcome(change) as usize].update(|count| count + 1);
        }
        Ok(())
    });
    assert!(result.is_ok(), "{}", result.unwrap_err());
    let [proved, unknown, refuted] = counts.map(Cell::into_inner);
    println!("{proved} proved, {unknown} unknown, {refuted} refuted");
    assert!(proved * 2 > refuted && refuted * 4 > proved && unknown * 5 < proved + refuted);
}

#[test]
fn no_decision_contradicts_a_proof() {
    check_random_edits(300);
}

mod release {
    #[test]
    #[ignore = "release check"]
    fn no_decision_contradicts_a_proof() {
        super::check_random_edits(10_000);
    }
}

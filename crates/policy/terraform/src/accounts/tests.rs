//! Tests of applying resources to accounts.

use serde_json::{Value, json};
use tidegate_policy::iam_arn;

use super::*;

const ID: &str = "111122223333";

/// Parses JSON in which `ALLOW`, `DENY`, `OPEN` and `HIDDEN` stand for policies.
fn parse(text: &str) -> Value {
    let statements = [
        ("ALLOW", json!({"Effect": "Allow", "Action": "*", "Resource": "*"})),
        ("DENY", json!({"Effect": "Deny", "Action": "s3:*", "Resource": "*"})),
        ("OPEN", json!({"Effect": "Allow", "Action": "sts:*", "Principal": {"AWS": "*"}})),
    ];
    let text = text.replace("HIDDEN", "\"tgzqa0123456789\"").replace("$ID", ID);
    let text = statements.iter().fold(text, |text, (name, statement)| {
        let policy = json!({"Version": "2012-10-17", "Statement": statement});
        text.replace(name, &json!(policy.to_string()).to_string())
    });
    serde_json::from_str(&text).unwrap()
}

fn resource(line: &str) -> Resource {
    let (action, rest) = line.split_once(' ').unwrap();
    let (kind, values) = rest.split_once(' ').unwrap();
    let (old, update) = values.split_once(" -> ").unwrap_or((values, "{}"));
    let mut new = parse(old);
    new.as_object_mut().unwrap().append(parse(update).as_object_mut().unwrap());
    Resource {
        address: kind.into(),
        kind: format!("aws_{kind}"),
        is_data: false,
        is_replaced: false,
        is_created_first: false,
        account: ID.parse().unwrap(),
        partition: "aws".into(),
        region: "us-east-1".into(),
        before: (action != "+").then(|| parse(old)),
        after: (action != "-").then_some(new),
        configured: BTreeSet::new(),
    }
}

fn run(instances: Vec<Resource>) -> Result<Change, ApplyError> {
    let export = parse(
        r#"{"RoleDetailList": [{"Arn": "arn:aws:iam::$ID:role/App",
              "AssumeRolePolicyDocument": OPEN,
              "RolePolicyList": [{"PolicyName": "guard", "PolicyDocument": DENY}]}],
            "UserDetailList": [{"Arn": "arn:aws:iam::$ID:user/ann", "GroupList": ["ops"]}],
            "GroupDetailList": [{"Arn": "arn:aws:iam::$ID:group/ops",
              "GroupPolicyList": [{"PolicyName": "all", "PolicyDocument": ALLOW}]}]}"#,
    );
    let details = Some(AccountDetails::parse(&export.to_string()).unwrap());
    let context = Box::new(Account::empty(UNKNOWN_ACCOUNT.parse().unwrap(), "aws"));
    apply(Resources { instances, ..Resources::default() }, Base::Account { details, context })
}

/// Lists the effect of each statement with the name of its holder.
fn statements(snapshot: &Snapshot) -> BTreeSet<String> {
    let account = snapshot.accounts.values().next().unwrap();
    let mut all = vec![("scp", account.service_control.concat())];
    for member in &account.members {
        all.push((
            &member.arn,
            account.policy_set(member, None).unwrap().identity.into_iter().collect(),
        ));
    }
    for (arn, policy) in &account.resource_policies {
        all.push((arn, vec![policy.compiled().unwrap().clone()]));
    }
    let mut found = BTreeSet::new();
    for (arn, policies) in all {
        let name = arn.rsplit([':', '/']).next().unwrap();
        for policy in policies {
            let kinds = ["Deny", "Principal", "Allow"];
            let kind = kinds.iter().find(|word| policy.text().contains(**word)).unwrap();
            found.insert(format!("{name}:{kind}"));
        }
    }
    found
}

#[test]
fn applies_resources() {
    for case in include_str!("../../testdata/accounts.txt").split("\n\n").skip(1) {
        let (plan, expected) = case.split_once("\n=>").unwrap();
        let change = run(plan.lines().skip(1).map(resource).collect()).unwrap();
        let (before, after) = (statements(&change.before), statements(&change.after));
        assert!(before == after || !change.origins.is_empty(), "{case}");
        let mut found: Vec<_> = before.difference(&after).map(|s| format!("-{s}")).collect();
        found.extend(after.difference(&before).map(|s| format!("+{s}")));
        let gaps =
            change.unexamined.iter().map(|g| if g.content.is_some() { "gap" } else { "unknown" });
        found.extend(gaps.map(str::to_owned));
        found.extend(change.partial.iter().map(|arn| format!("partial:{}", iam_arn::name(arn))));
        found.extend(change.unplaced.iter().map(|policy| format!("unplaced:{}", policy.target)));
        assert_eq!(found.join(" "), expected.trim(), "{case}");
    }
}

#[test]
fn rejects_the_export_of_another_account() {
    let user = resource(r#"~ iam_user {"name": "u", "arn": "arn:aws:iam::444455556666:user/u"}"#);
    assert!(matches!(run(vec![user]), Err(ApplyError::OtherAccount(_))));
}

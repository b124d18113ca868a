//! Tests of seed file parsing and error messages.

use super::*;
use crate::cluster::import::to_seed;

const VALID_SEED: &str = r#"
[[account]]
id = "111122223333"
name = "shop"
root_key = [{ id = "AKIAROOTROOTROOTROOT", secret = "root" }]

[[account.policy]]
name = "reads"
document = { Version = "2012-10-17", Statement = [
    { Effect = "Allow", Action = "s3:GetObject", Resource = "*" },
] }

[[account.group]]
name = "devs"
policies = ["reads"]

[[account.user]]
name = "ada"
groups = ["devs"]
policies = ["arn:aws:iam::aws:policy/ReadOnlyAccess"]
tags = { team = "a" }
require_mfa = true
inline.own = '''{"Version":"2012-10-17",
    "Statement":{"Effect":"Allow","Action":"iam:GetUser","Resource":"*"}}'''

[[account.user.key]]
id = "AKIAIOSFODNN7EXAMPLE"
secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"

[[account.role]]
name = "web"
trust = '''{"Version":"2012-10-17",
    "Statement":{"Effect":"Allow","Principal":{"Service":"ec2.amazonaws.com"},
    "Action":"sts:AssumeRole"}}'''

[[account.instance_profile]]
name = "web"
role = "web"

[[account]]
id = "444455556666"
partition = "aws-cn"

[[account.user]]
name = "li"
policies = ["arn:aws-cn:iam::aws:policy/ReadOnlyAccess"]
"#;

#[test]
fn parses_accounts_and_entities() {
    let plan = parse("seed.toml", VALID_SEED).unwrap();
    let counts = "  accounts: 2, users: 2, groups: 1, roles: 1, IAM policies: 1\n";
    assert_eq!(plan.report.to_string(), counts);
    let accounts: Vec<_> = plan.accounts.iter().map(to_seed).collect();
    let names: Vec<_> = accounts.iter().map(|a| a.account.name.as_str()).collect();
    assert_eq!(names, ["shop", "account-444455556666"]);
    let keys: Vec<_> = accounts[0].keys.iter().map(|k| (k.user.as_str(), k.id.as_str())).collect();
    assert_eq!(keys, [("", "AKIAROOTROOTROOTROOT"), ("ada", "AKIAIOSFODNN7EXAMPLE")]);
    assert_eq!(accounts[0].commands.len(), 11);
    assert_eq!(accounts[1].account.partition, "aws-cn");
    assert_eq!(parse("empty.toml", "").unwrap().accounts.len(), 0);
}

#[test]
fn reports_errors_with_line_numbers() {
    let check = |text: &str, expected: &str| {
        let error = parse("seed.toml", text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "`{error}` does not start with `{expected}`");
    };
    check("account = 1", "seed.toml:1: invalid type");
    check("\n[[account]]\nid = \"1\"", "seed.toml:3: an account ID must have 12 digits");
    check("[[account]]\nid = \"111122223333\"\ncolour = 1", "seed.toml:3: unknown field `colour`");
    let account = "[[account]]\nid = \"111122223333\"\n";
    check(&format!("{account}{account}"), "seed.toml:4: duplicate account 111122223333");
    check(&format!("{account}partition = \"mars\""), "seed.toml:2: invalid partition `mars`");
    let with = |rest: &str| format!("{account}{rest}");
    check(
        &with("[[account.user]]\nname = \"a b\""),
        "seed.toml:4: The specified value for userName",
    );
    check(
        &with("[[account.user]]\nname = \"ada\"\ngroups = [\n\"none\"]"),
        "seed.toml:6: The group with name none cannot be found.",
    );
    check(
        &with("[[account.user]]\nname = \"ada\"\n[[account.user]]\nname = \"Ada\""),
        "seed.toml:6: User with name",
    );
    check(
        &with("[[account.policy]]\nname = \"p\"\ndocument = \"{\""),
        "seed.toml:4: Syntax errors in policy",
    );
    check(
        &with("[[account.user]]\nname = \"ada\"\ntags = { \"tidegate:require-mfa\" = \"true\" }"),
        "seed.toml:4: Tag keys that begin with `tidegate:` are reserved",
    );
    let key = |id: &str| format!("{account}root_key = [{{ id = \"{id}\", secret = \"s\" }}]\n");
    check(&key("ab"), "seed.toml:3: an access key ID must have 3 to 128");
    check(&key("ASIAIOSFODNN7EXAMPLE"), "seed.toml:3: an access key ID must not start");
    let second = "[[account]]\nid = \"444455556666\"\n";
    let duplicate = "root_key = [{ id = \"AKIAIOSFODNN7EXAMPLE\", secret = \"s\" }]\n";
    check(
        &format!("{}{second}{duplicate}", key("AKIAIOSFODNN7EXAMPLE")),
        "seed.toml:6: duplicate access key ID AKIAIOSFODNN7EXAMPLE",
    );
    let foreign_key = tidegate_model::ids::access_key_id(444_455_556_666, &[1; 16]);
    check(
        &format!("{}{second}", key(&foreign_key)),
        &format!("seed.toml:3: access key ID {foreign_key} encodes another"),
    );
}

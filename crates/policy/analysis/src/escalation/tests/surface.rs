//! Compares the attack surface before and after an edit, and lists entrances.

use super::{edit, scenario::Scenario};
use crate::escalation::{AttackSurface, Report, widenings};

const ACCOUNT: &str = "\
role/api: allow *; trust GITHUB if SUB StringLike repo:acme/api:*
role/web: allow *; trust GITHUB if SUB StringLike repo:acme/web:*
role/vendor: allow *; trust c:root if sts:ExternalId StringEquals one
role/function: allow *; trust lambda.amazonaws.com; trust iotevents.amazonaws.com
role/ops: allow *; tag team red; trust root
role/last: allow *; trust role/middle; trust user/denied
role/middle: trust user/carol if aws:SourceVpc StringEquals vpc-1
user/carol: allow sts:AssumeRole if aws:ResourceTag/team StringEquals blue
user/deployer: allow lambda:UpdateFunctionCode on arn:aws:lambda:*:*:function:web
user/passer: allow iam:PassRole,sts:AssumeRole on role/function,role/ops
user/denied: allow iam:PutUserPolicy; deny sts:AssumeRole
user/bounded: allow iam:*; boundary policy/limit
user/joiner: allow iam:AddUserToGroup,iam:AttachUserPolicy on group/a*,user/joiner
user/remote: allow * if aws:SourceIp IpAddress 10.0.0.0/16
policy/limit: allow iam:CreateAccessKey
group/admins: allow *
scp: allow *; deny iam:AttachUserPolicy; deny s3:DeleteBucket
rcp: deny sts:AssumeRole if aws:SourceVpc StringEquals vpc-9";

/// Edits of [`ACCOUNT`], each with the name of an identity that must be reported.
const EDITS: &str = "\
~ repo:acme/web:* -> repo:* => web
~ repo:acme/web:* -> repo:acme/web:*,repo:evil/x:* => web
~ c:root if sts:ExternalId StringEquals one -> c:root => vendor
~ StringEquals one -> StringEquals one,two => vendor
~ function:web -> function:* => deployer
+ user/deployer: allow iam:PutUserPolicy => deployer
+ user/deployer: allow sts:AssumeRole on role/ops => deployer
+ role/ops: trust user/deployer => deployer
+ user/passer: allow iotevents:* => passer
+ user/passer: allow lambda:CreateFunction,lambda:InvokeFunction => passer
~ ; deny sts:AssumeRole -> ; => denied
~ ; boundary policy/limit -> ; => bounded
~ ; deny iam:AttachUserPolicy; -> ; => joiner
~ vpc-9 -> vpc-8 => vendor
~ vpc-1 -> vpc-1,vpc-2 => middle
~ 10.0.0.0/16 -> 10.0.0.0/8 => remote
+ user/new: allow * => new
+ user/deployer: in admins => deployer
+ group/also: allow * => also
+ role/web: trust ec2.amazonaws.com => web
+ role/web: trust b:root => web
~ tag team red -> tag team blue => ops
+ role/new: trust user/deployer; allow iam:PutUserPolicy on user/deployer => new
+ role/new: allow s3:GetObject; trust GITHUB; trust c:root => none
+ role/new: trust root & + user/deployer: allow sts:AssumeRole,iam:PassRole on role/new => none
+ user/deployer: allow s3:GetObject,lambda:GetFunction,ec2:RunInstances; tag cost 1 => none
+ user/passer: allow iotevents:List* => none
+ group/auditors: allow s3:GetObject => none
~ repo:acme/web:* -> repo:acme/web:ref:main => none
~ function:web -> function:web if aws:PrincipalTag/x StringNotEquals y => none
~ trust c:root -> trust c:role/one => none
~ trust root -> trust user/passer => none
~ ,role/ops -> ; allow iam:PassRole,sts:AssumeRole on role/ops => none
~ ; deny s3:DeleteBucket -> ; => none";

fn survey(text: &str) -> Report {
    let issuer = "token.actions.githubusercontent.com";
    let text = text.replace("GITHUB", &format!("oidc-provider/{issuer}"));
    let text = text.replace("SUB", &format!("{issuer}:sub"));
    let text = text.replace("COGNITO", "cognito-identity.amazonaws.com");
    Scenario::parse(&format!("{text}\nsearch: export; surface")).report()
}

/// Checks each line of `edits`, and returns the file for `account`.
fn check(account: &str, edits: &str, principals: &[String]) -> String {
    let file = serde_json::to_string(&survey(account).surface).unwrap();
    let old: AttackSurface = serde_json::from_str(&file).unwrap();
    let failed = edits.lines().filter_map(|line| {
        let (edits, expected) = line.split_once(" => ").unwrap();
        let new = survey(&edits.split(" & ").fold(account.to_owned(), edit));
        let found = widenings(&old, &new.surface.unwrap(), &new.goal, principals, &|| true);
        let is_right = match expected {
            "none" => found.is_empty(),
            "unknown" => found.iter().any(|one| one.is_unknown),
            name => found.iter().any(|one| one.subject.ends_with(name) && !one.is_unknown),
        };
        (!is_right).then(|| format!("{line}\n  {found:?}"))
    });
    let failed: Vec<_> = failed.collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    file
}

#[test]
fn only_new_and_wider_paths_are_reported() {
    check(ACCOUNT, EDITS, &[]);
}

#[test]
fn a_principal_selects_the_identities_that_it_can_use() {
    let edits = "~ function:web -> function:* => deployer\n~ vpc-1 -> vpc-2 => none";
    let account = ACCOUNT.replace("role/function: allow *", "role/function: allow s3:*");
    let deployer = ["arn:aws:iam::111111111111:user/deployer".to_owned()];
    check(&format!("{account}\nsearch: to s3:GetObject *"), edits, &deployer);
}

#[test]
fn policies_that_a_principal_can_attach_or_restore_are_recorded() {
    let account = "user/a: allow iam:PutUserPolicy,iam:SetDefaultPolicyVersion; attach policy/own\n\
                   user/a: allow iam:AttachUserPolicy if iam:PolicyARN ArnLike policy/team-*\n\
                   policy/own: allow s3:GetObject";
    let edits = "+ policy/own: allow * => v2\n+ policy/team-a: allow iam:* => team-a\n\
                 + policy/team-a: allow s3:GetObject => none\n+ policy/other: allow * => none";
    check(account, edits, &[]);
}

#[test]
fn large_managed_policies_are_compared() {
    let account = "role/a: attach aws:policy/PowerUserAccess; attach aws:policy/ReadOnlyAccess\n\
                   role/a: allow iam:PassRole on role/x; trust root\n\
                   role/b: allow *; trust lambda.amazonaws.com; trust ec2.amazonaws.com";
    check(account, "~ role/x -> role/* => a\n+ role/a: allow lambda:*; deny ec2:* => none", &[]);
}

#[test]
fn an_action_goal_compares_the_access_itself() {
    let account = "user/a: allow s3:GetObject on arn:aws:s3:::pay/a\n\
                   search: to s3:Get* arn:aws:s3:::pay/*";
    let edits = "~ pay/a -> pay/a* => a\n+ user/a: allow s3:* on arn:aws:s3:::docs/* => none";
    check(account, edits, &[]);
}

#[test]
fn an_administrator_gains_paths_only_into_other_accounts() {
    let account = "user/a: allow *\nb:role/b: allow *; trust root\n\
                   scp: allow *; deny sts:AssumeRole; deny iam:CreateRole";
    check(account, "~ sts:AssumeRole -> s3:* => a\n~ iam:CreateRole -> s3:* => none", &[]);
}

#[test]
fn hidden_guardrails_are_compared_without_their_text() {
    let account = "user/a: allow iam:PutUserPolicy\nsearch: hide-guardrails\n\
                   scp: allow *; deny iam:* if aws:SourceVpc StringNotEquals secret";
    let file = check(account, "~ secret -> secret,other => unknown\n+ user/b => none", &[]);
    assert!(!file.contains("secret"), "{file}");
}

#[test]
fn an_exception_cannot_be_removed_or_narrowed() {
    let edits = "~ kms:* -> kms:D* => a\n~ ; deny kms:* -> ; => a\n+ user/a: deny s3:* => none\n\
                 + user/b: deny s3:* => none\n+ role/new: trust root => none";
    check("user/a: allow *; deny kms:*\nuser/b: allow *\ngroup/admins: allow *", edits, &[]);
}

#[test]
fn the_exceptions_at_the_end_of_a_path_are_compared() {
    let edits = "~ kms:*, -> kms:D*, => x\n+ user/x: allow s3:GetObject => none";
    for account in [
        "allow iam:PutUserPolicy; boundary policy/x\npolicy/x: allow *; deny kms:*,iam:*Bound*",
        "allow iam:AddUserToGroup\ngroup/x: allow *; deny kms:*,iam:*",
        "allow iam:AttachUserPolicy if iam:PolicyARN ArnLike policy/x\n\
         policy/x: allow *; deny kms:*,iam:*",
    ] {
        check(&format!("user/x: {account},iam:Create*,iam:Delete*,iam:Update*"), edits, &[]);
    }
}

#[test]
fn an_action_that_the_end_of_a_path_lacks_is_compared() {
    let account = "role/x: allow *; deny kms:*,iam:*; deny s3:* on arn:aws:s3:::pay/*\n\
                   role/x: trust user/a\nuser/a: allow sqs:SendMessage";
    let edits = "+ user/a: allow kms:Decrypt => a\n+ user/a: allow sns:Publish => none\n\
                 + user/a: allow s3:GetObject on arn:aws:s3:::pay/a => a\n\
                 + user/a: allow s3:GetObject on arn:aws:s3:::docs/a => none";
    check(account, edits, &[]);
}

const SHARED_STEP: &str = "\
role/admin: allow *; trust glue.amazonaws.com
user/a: allow iam:PassRole,glue:CreateJob
role/hop: trust user/a";

#[test]
fn an_identity_that_supplies_one_call_of_a_second_path_is_recorded() {
    let edits = "+ role/hop: allow glue:StartJobRun => hop\n\
                 + role/hop: allow glue:GetJob => none\n\
                 + role/new: allow glue:StartJobRun; trust role/hop => new\n\
                 + role/new: allow glue:StartJobRun; trust c:root => none";
    for first_path in ["role/admin: trust user/a", "user/a: allow iam:PutUserPolicy on user/a"] {
        check(&format!("{SHARED_STEP}\n{first_path}"), edits, &[]);
    }

    let recorded = format!("{SHARED_STEP}; allow glue:StartJobRun on arn:aws:glue:*:*:job/a");
    let edits = "~ job/a -> job/* => hop\n+ role/hop: allow glue:CreateTrigger => hop\n\
                 + role/hop: allow s3:GetObject => none";
    check(&recorded, edits, &[]);
}

#[test]
fn an_identity_that_makes_room_for_a_key_is_recorded() {
    let account = "role/admin: allow *; trust user/a\nuser/admin: allow *\n\
                   user/a: allow iam:CreateAccessKey on user/admin\nrole/hop: trust user/a";
    let edits = "+ role/hop: allow iam:DeleteAccessKey => hop\n\
                 + role/hop: allow iam:DeleteAccessKey on user/other => none";
    check(account, edits, &[]);
}

#[test]
fn a_conditional_administrator_is_compared_on_all_actions() {
    let account = "user/a: allow * if aws:SourceVpc StringEquals vpc-1; allow s3:Get*";
    check(account, "~ s3:Get* -> s3:* => a\n~ s3:Get* -> s3:GetObject => none", &[]);
}

#[test]
fn paths_into_unread_accounts_are_compared() {
    let account = "role/hop: allow sts:AssumeRole on c:role/admin; trust root";
    let edits = "+ role/hop: trust GITHUB => hop\n+ role/hop: allow s3:GetObject => none\n\
                 + user/a: allow sts:AssumeRole on role/hop => unknown";
    check(account, edits, &[]);
}

#[test]
fn a_new_role_adds_nothing_for_a_principal_that_controls_the_account() {
    let pass = "allow iam:PassRole,lambda:CreateFunction,lambda:InvokeFunction";
    let edits = "+ role/new: allow s3:GetObject; trust lambda.amazonaws.com => none";
    let keys = "user/a: allow iam:CreateAccessKey\nuser/admin: allow *\nuser/editor";
    for start in [keys, "role/admin: allow *; trust user/a\nuser/a"] {
        check(&format!("{start}: allow iam:PutRo*\nuser/a: {pass}"), edits, &[]);
    }
}

#[test]
fn a_role_can_be_edited_through_its_managed_policy() {
    let account = "role/admin: allow *; trust user/a\npolicy/p: allow s3:GetObject\n\
                   user/a: allow iam:CreatePolicyVersion on policy/p\nrole/app: trust user/a";
    check(account, "+ role/app: attach policy/p => app", &[]);
    let file = check(&format!("{account}; attach policy/p"), "", &[]);
    assert!(file.contains(r#""used_by":"arn:aws:iam::111111111111:user/a""#), "{file}");
}

const DEPLOYER: &str = "\
role/admin: allow *; trust user/a; trust ec2.amazonaws.com
user/a: allow iam:PassRole on role/admin; allow iam:PutRolePolicy on role/app-1,role/app-2
role/app-1: trust role/hop
role/hop: trust c:root";

#[test]
fn calls_that_are_not_steps_are_compared() {
    let edits = "+ user/a: allow sts:AssumeRoot => a\n+ user/a: allow sso:* => a\n\
                 + user/a: allow iam:UpdateGroup => a\n+ user/a: allow ec2:ImportImage => a\n\
                 + user/a: allow sso:List*,ec2:Search*,s3:PutObject => none\n\
                 + user/a: allow sso:* & + scp: allow * => none";
    check(DEPLOYER, edits, &[]);
}

#[test]
fn an_editable_role_counts_only_if_it_can_be_obtained() {
    let edits = "+ role/app-1: trust user/a => app-1\n+ role/hop: trust user/a => hop\n\
                 + role/other: trust user/a => none\n+ role/app-2: trust c:root => none\n\
                 ~ app-2 -> app-* => none\n~ app-2 -> a* => a\n\
                 ~ app-2 -> web & + role/web: trust user/a => web";
    check(DEPLOYER, edits, &[]);
    let attacher = format!("{DEPLOYER}\nuser/a: allow iam:AttachRolePolicy on role/web");
    let attacher = attacher + " if iam:PolicyARN ArnLike aws:policy/Admin*";
    check(&attacher, "+ role/web: trust user/a => web", &[]);
}

#[test]
fn statements_can_be_reordered_split_and_moved() {
    let pass = "allow iam:PassRole on role/admin";
    let edits = format!(
        "~ {pass}; allow -> allow & + user/a: {pass} => none\n\
         ~ {pass} -> in team & + group/team: {pass} => none\n\
         ~ {pass} -> attach policy/own & + policy/own: {pass} => none\n\
         ~ ,role/app-2 -> ; allow iam:putrolepolicy on role/app-2 => none\n\
         ~ user/a; trust ec2 -> ec2 & + role/admin: trust user/a => none"
    );
    check(DEPLOYER, &edits, &[]);
}

#[test]
fn an_unknown_principal_is_compared_too() {
    let account = "role/a: allow sts:AssumeRoot on b:root; trust GITHUB if SUB StringLike repo:a/*";
    let edits = "~ b:root -> * => a\n~ repo:a/* -> repo:* => a\n+ role/a: allow s3:* => none\n\
                 + role/new: trust role/a; allow iam:CreateRole => new";
    check(account, edits, &[]);
    assert!(survey(account).entrances.iter().map(|one| one.is_unknown).eq([true]));
}

#[test]
fn a_new_link_to_a_privileged_role_is_a_new_path() {
    let account = "\
role/admin: allow *; trust lambda.amazonaws.com; trust user/second; trust user/denied
role/app: trust lambda.amazonaws.com
user/only: allow lambda:UpdateFunctionCode on function:worker
user/any: allow lambda:UpdateFunctionCode on function:work*
user/second: allow lambda:UpdateFunctionCode on function:worker
user/denied: allow lambda:UpdateFunctionCode; deny lambda:* on function:*
function:worker: runs lambda.amazonaws.com as role/app";
    let edits = "~ as role/app -> as role/admin => only\n~ as role/app -> as role/admin => any\n\
                 ~ as role/app -> as role/admin => second\n~ as role/app -> as role/web => none\n\
                 + function:other: runs lambda.amazonaws.com as role/admin => none\n\
                 + user/new: allow lambda:UpdateFunctionCode on function:worker => none";
    check(account, edits, &[]);
}

#[test]
fn a_stopped_comparison_is_unknown() {
    let Report { surface, goal, .. } = survey(DEPLOYER);
    let found = widenings(&AttackSurface::default(), &surface.unwrap(), &goal, &[], &|| false);
    assert!(found.iter().map(|one| one.is_unknown).eq([true]));
}

#[test]
fn entrances_say_whether_anyone_can_use_them() {
    let pool = "COGNITO if COGNITO:aud StringEquals pool if COGNITO:amr ForAnyValue:StringLike";
    let cases = [
        ("*", Some(true)),
        ("GITHUB", Some(true)),
        ("GITHUB if SUB StringLike repo:*", Some(true)),
        ("GITHUB if SUB StringLike repo:acme*", Some(true)),
        (&format!("{pool} unauthenticated"), Some(true)),
        (&format!("{pool} authenticated"), Some(false)),
        ("GITHUB if SUB StringLike repo:acme/*", Some(false)),
        ("GITHUB; deny-trust GITHUB if SUB StringNotLike repo:acme/*", Some(false)),
        ("saml-provider/corp", Some(false)),
        ("333333333333", Some(false)),
        ("* if aws:PrincipalOrgID StringEquals o-other", Some(false)),
        ("* if aws:PrincipalAccount StringEquals 111111111111", None),
        ("* if aws:PrincipalArn ArnLike role/*", None),
        ("c:root; deny-trust *", None),
        ("root", None),
    ];
    let failed = cases.iter().filter(|(trust, expected)| {
        let roles = format!("role/a: allow *; trust {trust}\nrole/b: deny *; trust {trust}");
        let report = survey(&roles);
        let found = report.entrances.iter().map(|one| (one.is_public, one.is_unknown));
        !found.eq(expected.map(|is_public| (is_public, false)))
    });
    let failed: Vec<_> = failed.collect();
    assert!(failed.is_empty(), "{failed:?}");
}

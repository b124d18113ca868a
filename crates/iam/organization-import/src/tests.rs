//! Tests that apply a plan to an empty model.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_base::AccountId;
use tidegate_import_plan::{DryRun, Plan, Report};
use tidegate_model::{AccountState, Quota, ResourceKind};
use tidegate_policy::{Action, Context, Request, authorize, aws_managed};
use tidegate_policy_analysis::export::OrganizationExport;

use crate::{ImportError, Operator, directory::Directory, envelope};

const OPERATOR: &str = "000000000001";
const MANAGEMENT: &str = "111111111111";
const MEMBER: &str = "222222222222";

fn id(text: &str) -> AccountId {
    text.parse().unwrap()
}

fn arn(resource: &str) -> String {
    format!("arn:aws:iam::{MEMBER}:{resource}")
}

fn allow(action: &str) -> Value {
    let statement = json!({"Effect": "Allow", "Action": action, "Resource": "*"});
    json!({"Version": "2012-10-17", "Statement": [statement]})
}

fn managed(arn: &str, document: &Value) -> Value {
    let version = json!({"VersionId": "v999", "IsDefaultVersion": true, "Document": document});
    json!({"Arn": arn, "PolicyVersionList": [version]})
}

fn role(arn: &str, id: &str, trusted: &[&str]) -> Value {
    let principal = json!({"AWS": trusted, "Service": "unheard-of.amazonaws.com"});
    let statement = json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal});
    json!({"Arn": arn, "RoleId": id, "AssumeRolePolicyDocument": {"Statement": statement}})
}

/// The files of an export whose two accounts are in a unit that allows only S3.
struct Files(BTreeMap<String, String>);

impl Files {
    fn new(member: &Value) -> Self {
        let account = |id| json!({"Id": id, "Name": id, "Email": format!("{id}@example.com")});
        let organization_arn = format!("arn:aws:organizations::{MANAGEMENT}:organization/o-abc");
        let organization =
            json!({"Id": "o-abc", "Arn": organization_arn, "MasterAccountId": MANAGEMENT});
        let enabled = json!({"Type": "SERVICE_CONTROL_POLICY", "Status": "ENABLED"});
        let attachments = format!(
            "p-FullAWSAccess r-a\np-FullAWSAccess {MEMBER}\np-only_s3_ {MEMBER}\np-only_s3_ ou-a-b"
        );
        Self(BTreeMap::new())
            .with("organization.json", &json!({"Organization": organization}))
            .with("roots.json", &json!({"Roots": [{"Id": "r-a", "PolicyTypes": [enabled]}]}))
            .with("accounts.json", &json!({"Accounts": [account(MANAGEMENT), account(MEMBER)]}))
            .with("scps.json", &json!({"Policies": []}))
            .with("rcps.json", &json!({"Policies": []}))
            .with("scps/p-FullAWSAccess.json", &allow("*"))
            .with("scps/p-only_s3_.json", &allow("s3:*"))
            .with("parents.txt", &format!("ou-a-b r-a\n{MANAGEMENT} ou-a-b\n{MEMBER} ou-a-b"))
            .with("attachments.txt", &attachments)
            .with(&format!("accounts/{MANAGEMENT}.json"), &json!({"UserDetailList": []}))
            .with(&format!("accounts/{MEMBER}.json"), member)
    }

    fn empty() -> Self {
        Self::new(&json!({"UserDetailList": []}))
    }

    fn with(mut self, path: &str, text: &impl ToString) -> Self {
        self.0.insert(path.to_owned(), text.to_string());
        self
    }

    fn replace(self, old: &str, new: &str) -> Self {
        Self(self.0.iter().map(|(p, text)| (p.replace(old, new), text.replace(old, new))).collect())
    }

    fn plan(self) -> Result<Plan, ImportError> {
        crate::plan(&OrganizationExport::parse(self.0).unwrap(), operator())
    }

    /// Returns the member account after the import, and the report.
    fn import(self) -> (AccountState, Report) {
        let mut plan = self.plan().unwrap();
        let state = DryRun::of(&mut plan, &[]).state;
        assert!(plan.accounts.iter().all(|a| a.steps.len() == 1), "{}", plan.report);
        (AccountState::clone(state.account(id(MEMBER)).unwrap()), plan.report)
    }
}

fn operator() -> Operator<'static> {
    Operator { account: id(OPERATOR), email: "operator@example.com" }
}

fn is_allowed(account: &AccountState, action: &str) -> bool {
    let ada = account.resolve_user("ada").unwrap();
    let (action, context) = (Action::parse(action).unwrap(), Context::default());
    authorize(&ada.policies, &Request::new(&ada.principal, &action, "*", &context)).is_allowed()
}

#[test]
fn whatever_cannot_be_imported_denies_everything_and_is_reported() {
    let broken = json!({"Statement": {"Effect": "Deny", "Novelty": 1}});
    let inline = |name: &str, text: &Value| json!({"PolicyName": name, "PolicyDocument": text});
    let import = |member: &str, value: Value| {
        let mut ada = json!({"Arn": arn("user/ada"), "GroupList": ["Admins"]});
        ada[member] = value;
        let admins = json!({"GroupName": "admins", "GroupPolicyList": [inline("a", &allow("*"))]});
        let policies = [
            managed(&arn("policy/broken"), &broken),
            managed("arn:aws:iam::aws:policy/ReadOnlyAccess", &broken),
            managed(&arn("policy/all"), &allow("*")),
        ];
        let details =
            json!({"UserDetailList": [ada], "GroupDetailList": [admins], "Policies": policies});
        Files::new(&details).import()
    };
    assert!(is_allowed(&import("Tags", json!([])).0, "s3:GetObject"));
    let check = |member: &str, value: Value, subject: &str| {
        let (account, report) = import(member, value.clone());
        assert!(!is_allowed(&account, "s3:GetObject"), "{member}: {value}");
        assert!(report.differences.iter().any(|d| d.subject == subject), "{value}: {report}");
    };
    let (ada, all) = (arn("user/ada"), allow("*"));
    check("GroupList", json!(["admins", "gone"]), &ada);
    check("UserPolicyList", json!([inline("a", &broken)]), &ada);
    check("UserPolicyList", json!([inline("a b", &all), inline("NotImported", &all)]), &ada);
    let own = ["policy/broken", "policy/gone", "policy/elsewhere/all"].map(arn);
    let aws = ["ReadOnlyAccess", "Gone"].map(|name| format!("arn:aws:iam::aws:policy/{name}"));
    for policy in own.iter().chain(&aws) {
        check("AttachedManagedPolicies", json!([{"PolicyArn": policy}]), policy);
        check("PermissionsBoundary", json!({"PermissionsBoundaryArn": policy}), policy);
    }
}

#[test]
fn the_exported_version_of_an_aws_managed_policy_decides() {
    let largest = aws_managed::all().iter().max_by_key(|policy| policy.document.len()).unwrap();
    let policies = [
        managed("arn:aws:iam::aws:policy/AdministratorAccess", &allow("docs:Read")),
        managed("arn:aws:iam::aws:policy/service-role/Novel", &allow("docs:List")),
        managed(largest.arn.as_str(), &serde_json::from_str(&largest.document).unwrap()),
    ];
    let attached: Vec<_> = policies.iter().map(|p| json!({"PolicyArn": p["Arn"]})).collect();
    let ada = json!({"Arn": arn("user/ada"), "AttachedManagedPolicies": attached});
    for prefix in ["arn:aws:", "arn:aws-us-gov:"] {
        let files = Files::new(&json!({"UserDetailList": [ada], "Policies": policies}));
        let (account, report) = files.replace("arn:aws:", prefix).import();
        assert!(report.differences.is_empty(), "{report}");
        assert!(account.root_arn().starts_with(prefix));
        let decisions = ["docs:Read", "docs:List", "docs:Write"].map(|a| is_allowed(&account, a));
        assert_eq!(decisions, [true, true, false]);
        assert_eq!(account.aws_policies().len(), aws_managed::all().len() + 1);
    }
}

#[test]
fn trust_is_bound_whatever_the_order() {
    let first = arn("role/aws-reserved/sso.amazonaws.com/eu-west-1/first");
    let second = arn("role/aws-service-role/unheard-of.amazonaws.com/second");
    let hub = format!("arn:aws:iam::{MANAGEMENT}:role/hub");
    let outside = ["arn:aws:iam::999999999999:role/vendor", "AROADELETEDDELETED123"];
    let roles = [
        role(&first, "AROAFIRST", &[&first, &second, &hub, outside[0], outside[1]]),
        role(&second, "AROASECOND", &[&first]),
    ];
    let management = json!({"RoleDetailList": [role(&hub, "AROAHUB", &[&first])]});
    let (account, report) = Files::new(&json!({"RoleDetailList": roles}))
        .with(&format!("accounts/{MANAGEMENT}.json"), &management)
        .import();
    assert!(report.differences.is_empty(), "{report}");
    let role = &account.role("first").unwrap().value;
    let bound: Vec<_> = role.trusted.iter().map(|principal| principal.id.as_str()).collect();
    assert_eq!(bound, ["AROAHUB", "AROAFIRST", "AROASECOND"]);
    assert!(outside.iter().all(|name| role.trust_policy.contains(name)));
}

#[test]
fn a_taken_unique_id_and_a_missing_trust_policy_are_replaced() {
    let roles =
        [role(&arn("role/a"), "AROA1", &["*"]), json!({"Arn": arn("role/b"), "RoleId": "AROA1"})];
    let (account, report) = Files::new(&json!({"RoleDetailList": roles})).import();
    assert_eq!(account.name_of_principal("AROA1"), Some(arn("role/a")));
    assert!(account.trust("b").unwrap().text().contains("Deny"));
    assert_eq!(report.differences.len(), 2, "{report}");
}

#[test]
fn exceeded_quotas_are_raised() {
    let role = |n| {
        let mut role = role(&arn(&format!("role/r{n}")), "", &["*"]);
        role["InstanceProfileList"] = json!([{"Arn": arn(&format!("instance-profile/p{n}"))}]);
        role
    };
    let roles: Vec<_> = (0..=Quota::ROLES.default).map(role).collect();
    let (account, _) = Files::new(&json!({"RoleDetailList": roles})).import();
    assert_eq!(account.roles().len(), roles.len());
    assert_eq!(account.resource_count(ResourceKind::InstanceProfile), roles.len());
    assert_eq!(account.quota(Quota::ROLES), Quota::ROLES.max);
    assert_eq!(account.quota(Quota::USERS), Quota::USERS.default);
}

#[test]
fn full_access_is_attached_only_where_the_export_has_it() {
    let export = OrganizationExport::parse(Files::empty().0).unwrap();
    let mut directory = Directory::new(&export, operator()).unwrap();
    for (id, account) in &export.accounts {
        directory.reserve(*id, account, &mut Report::default()).unwrap();
    }
    for command in Files::empty().plan().unwrap().directory {
        directory.state.apply(1, 0, &envelope(0, command)).outcome.into_result().unwrap();
    }
    let membership = directory.state.membership(id(MEMBER)).unwrap();
    assert_eq!(membership.service_control.iter().map(Vec::len).collect::<Vec<_>>(), [1, 1, 2]);
    assert_eq!(membership.service_control[1][0].text(), allow("s3:*").to_string());
}

#[test]
fn an_scp_that_cannot_be_imported_fails_the_import() {
    let padded = " ".repeat(60_000) + &allow("s3:*").to_string();
    for (policy, text) in [("p-FullAWSAccess", padded.trim()), ("p-only_s3_", &padded)] {
        let error = Files::empty().with(&format!("scps/{policy}.json"), &text).plan().unwrap_err();
        assert!(error.to_string().contains(policy), "{error}");
    }
}

#[test]
fn an_invalid_account_file_fails_the_import() {
    let ada = json!({"Arn": arn("user/ada")});
    for (details, expected) in [
        (json!({"UserDetailList": [], "IsTruncated": true}), "truncated"),
        (json!({"UserDetailList": [ada, ada]}), "listed twice"),
    ] {
        let error = Files::new(&details).plan().unwrap_err().to_string();
        assert!(error.contains(MEMBER) && error.contains(expected), "{error}");
    }
}

#[test]
fn accounts_that_differ_are_reported() {
    let mut unread = Files::empty().with("unread.txt", &format!("{MEMBER} denied\u{1b}[2J"));
    unread.0.remove(&format!("accounts/{MEMBER}.json"));
    for (files, accounts, expected) in [
        (unread, 2, "it was not read: denied"),
        (Files::empty().replace(MANAGEMENT, OPERATOR), 2, "merged into the operator account"),
        (Files::empty().replace(MEMBER, OPERATOR), 1, "cannot be a member"),
        (Files::empty().replace(&format!("{MEMBER}@"), "operator@"), 2, "were replaced"),
    ] {
        let plan = files.plan().unwrap();
        let report = plan.report.to_string();
        assert!(report.contains(expected) && !report.contains('\u{1b}'), "{report}");
        assert_eq!(plan.accounts.len(), accounts);
    }
}

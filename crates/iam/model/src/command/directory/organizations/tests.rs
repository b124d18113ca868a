//! Tests for the commands that change organizations.

mod accounts;
mod replay;

use std::sync::Arc;

use tidegate_replica::Record;

use super::{messages::OrganizationChange as Change, *};
use crate::{
    CallerRef, Command, DirectoryState, Envelope,
    command::{
        ActivateAccount, CloseAccount, CreateCluster, ForgetAccount, ReserveAccount, caller_kind,
    },
    organization::*,
    record::{AccountPlacement, Cluster, Placement},
};

/// Stands for the cluster itself as a caller.
const SYSTEM: u64 = 0;
const OPERATOR: u64 = 1;
const MANAGER: u64 = 2;
const MEMBER: u64 = 3;
const OUTSIDER: u64 = 4;
const ROOT: &str = "r-root";
const FULL_ACCESS: &str = "p-FullAWSAccess";
const SCP: ControlPolicyType = ControlPolicyType::ServiceControl;
const RCP: ControlPolicyType = ControlPolicyType::ResourceControl;

fn id(account: u64) -> AccountId {
    AccountId::from_u64(account).unwrap()
}

fn placement(account: u64) -> AccountPlacement {
    let email = format!("{account}@example.com");
    AccountPlacement { account, name: "a".into(), email, ..AccountPlacement::default() }
}

fn tags(keys: &[&str]) -> Vec<Tag> {
    keys.iter().map(|key| Tag { key: (*key).into(), value: String::new() }).collect()
}

fn create(manager: u64) -> Change {
    Change::Create(NewOrganization { id: format!("o-{manager}"), root_id: ROOT.into() })
}

fn create_account(manager: u64, placement: AccountPlacement) -> Command {
    let creation_id = format!("car-{}", placement.account);
    let member = NewMember { management_account: manager, creation_id, tags: tags(&["a"]) };
    Command::ReserveAccount(ReserveAccount {
        placement: Some(placement),
        member: Some(member),
        home_region: String::new(),
    })
}

fn place(account: u64, manager: u64) -> Command {
    let organization_id = format!("o-{manager}");
    Command::PlaceAccount(PlaceAccount { account, organization_id, parent: String::new() })
}

fn unit(id: &str, parent: &str) -> Change {
    let (name, parent) = (id.into(), parent.into());
    Change::CreateUnit(NewUnit { id: id.into(), parent, name, tags: tags(&["a"]) })
}

/// Creates a policy whose document is padded with spaces to `size` characters.
fn policy(id: &str, policy_type: ControlPolicyType, size: usize) -> Change {
    let principal = if policy_type == RCP { r#""Principal":"*","# } else { "" };
    let statement = format!(r#"{{"Effect":"Deny",{principal}"Action":"s3:*","Resource":"*"}}"#);
    let document = format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#);
    Change::CreatePolicy(NewControlPolicy {
        id: id.into(),
        policy_type: policy_type.into(),
        name: id.into(),
        description: String::new(),
        document: format!("{document:size$}"),
        tags: tags(&["a"]),
    })
}

fn attach(policy: &str, target: &str) -> Change {
    Change::AttachPolicy(PolicyTarget { policy: policy.into(), target: target.into() })
}

fn detach(policy: &str, target: &str) -> Change {
    Change::DetachPolicy(PolicyTarget { policy: policy.into(), target: target.into() })
}

fn move_account(account: u64, source: &str, destination: &str) -> Change {
    let (source, destination) = (source.into(), destination.into());
    Change::MoveAccount(AccountMove { account, source, destination })
}

fn in_root(policy_type: ControlPolicyType) -> RootPolicyType {
    RootPolicyType { root_id: ROOT.into(), policy_type: policy_type.into() }
}

fn delegation(account: u64) -> Delegation {
    Delegation { account, service_principal: IAM_SERVICE_PRINCIPAL.into() }
}

fn envelope(account: u64, command: Command) -> Envelope {
    let kind = if account == SYSTEM { caller_kind::SYSTEM } else { caller_kind::ROOT };
    let caller = Some(CallerRef { kind, account, ..CallerRef::default() });
    Envelope { caller, command: Some(command), ..Envelope::default() }
}

#[derive(Default)]
struct Fixture {
    directory: DirectoryState,
    records: Vec<Record>,
    time: u64,
}

impl Fixture {
    /// Creates an organization in which `MEMBER` is in the unit `ou-a`, which has the SCP `p-a`.
    fn new() -> Self {
        let mut f = Self::default();
        let cluster = CreateCluster {
            cluster: Some(Cluster { operator: OPERATOR, ..Cluster::default() }),
            nodes: Vec::new(),
            placements: [0, 1].map(|group| Placement { group, ..Placement::default() }).into(),
            operator: None,
        };
        assert_eq!(f.run(SYSTEM, Command::CreateCluster(Box::new(cluster))), "");
        for account in [OPERATOR, MANAGER, MEMBER, OUTSIDER] {
            let reserve = ReserveAccount {
                placement: Some(placement(account)),
                member: None,
                home_region: String::new(),
            };
            assert_eq!(f.run(SYSTEM, Command::ReserveAccount(reserve)), "");
            assert_eq!(f.run(SYSTEM, Command::ActivateAccount(ActivateAccount { account })), "");
        }
        f.change([create(MANAGER), unit("ou-a", ROOT), Change::EnablePolicyType(in_root(SCP))]);
        assert_eq!(f.run(OPERATOR, place(MEMBER, MANAGER)), "");
        f.change([policy("p-a", SCP, 0), attach("p-a", "ou-a")]);
        f.change([move_account(MEMBER, ROOT, "ou-a")]);
        f
    }

    /// Returns the most specific name of the command's failure, or an empty string for success.
    fn run(&mut self, caller: u64, command: Command) -> String {
        self.time += 1;
        let output = self.directory.apply(self.time, self.time, &envelope(caller, command));
        self.records.extend(output.records);
        match output.outcome.into_result().map(|versioned| versioned.reply) {
            Ok(Some(Reply::CreatedAccount(created))) => created.status.failure_reason,
            Ok(_) => String::new(),
            Err(error) if !error.exception_reason.is_empty() => error.exception_reason,
            Err(error) if !error.exception.is_empty() => error.exception.replace("Exception", ""),
            Err(error) => format!("{:?}", error.kind()),
        }
    }

    #[track_caller]
    fn check(&mut self, cases: impl IntoIterator<Item = (Change, &'static str)>) {
        for (change, expected) in cases {
            assert_eq!(self.run(MANAGER, change.clone().by(MANAGER)), expected, "{change:?}");
        }
    }

    #[track_caller]
    fn change(&mut self, changes: impl IntoIterator<Item = Change>) {
        self.check(changes.into_iter().map(|change| (change, "")));
    }

    fn organization(&self) -> &OrganizationState {
        self.directory.organization_of(id(MANAGER)).unwrap()
    }

    fn membership(&self, account: u64) -> Arc<Membership> {
        self.directory.membership(id(account)).unwrap()
    }

    /// Returns the number of SCPs at each of an account's levels.
    fn scp_counts(&self, account: u64) -> Vec<usize> {
        self.membership(account).service_control.iter().map(Vec::len).collect()
    }
}

#[test]
fn membership_follows_the_tree() {
    let mut f = Fixture::new();
    assert_eq!((f.scp_counts(MEMBER), f.scp_counts(MANAGER)), (vec![1, 2, 1], vec![]));
    assert!(f.directory.membership(id(OUTSIDER)).is_none());
    let membership = f.membership(MEMBER);
    assert_eq!(membership.organization.paths(), ["o-2/r-root/ou-a/"]);
    let arn = "arn:aws:organizations::000000000002:policy/o-2/service_control_policy/p-a";
    assert_eq!(*membership.service_control[1][1].source(), SCP.source(arn));
    assert!(membership.resource_control.is_empty());

    f.change([move_account(MEMBER, "ou-a", ROOT), Change::EnablePolicyType(in_root(RCP))]);
    f.change([policy("p-r", RCP, 0), attach("p-r", "000000000003")]);
    assert_eq!(f.scp_counts(MEMBER), [1, 1]);
    assert!(f.membership(MEMBER).resource_control.iter().map(Vec::len).eq([1, 2]));
}

#[test]
fn disabling_a_type_detaches_its_policies() {
    let mut f = Fixture::new();
    f.change([Change::DisablePolicyType(in_root(SCP))]);
    assert!(f.scp_counts(MEMBER).is_empty());
    f.change([Change::EnablePolicyType(in_root(SCP))]);
    assert_eq!(f.scp_counts(MEMBER), [1, 1, 1]);
    f.change([Change::DeletePolicy("p-a".into())]);
}

#[test]
fn only_a_changed_policy_is_compiled_again() {
    let mut f = Fixture::new();
    let (old_view, old) = (f.directory.clone(), f.membership(MEMBER));
    assert_eq!(f.run(OUTSIDER, create(OUTSIDER).by(OUTSIDER)), "");
    assert!(Arc::ptr_eq(&old, &f.membership(MEMBER)));
    let document = Some(f.organization().policy(FULL_ACCESS).unwrap().document.clone());
    let update = ControlPolicyUpdate { id: "p-a".into(), document, ..Default::default() };
    f.change([Change::UpdatePolicy(update)]);
    let new = f.membership(MEMBER);
    let is_shared = |n: usize| Arc::ptr_eq(&old.service_control[1][n], &new.service_control[1][n]);
    assert_eq!([0, 1].map(is_shared), [true, false]);
    assert!(Arc::ptr_eq(&old, &old_view.membership(id(MEMBER)).unwrap()));
}

#[test]
fn only_the_management_account_makes_changes() {
    let mut f = Fixture::new();
    for (caller, account, expected) in [
        (MEMBER, MEMBER, "AccessDenied"),
        (MEMBER, MANAGER, "AccessDenied"),
        (OPERATOR, MANAGER, "AccessDenied"),
        (OUTSIDER, OUTSIDER, "AWSOrganizationsNotInUse"),
    ] {
        assert_eq!(f.run(caller, Change::RemoveAccount(MEMBER).by(account)), expected);
        assert_eq!(f.run(caller, create_account(account, placement(9))), expected);
    }
    assert_eq!(f.run(MEMBER, create(MEMBER).by(MEMBER)), "AlreadyInOrganization");
    assert_eq!(f.run(MEMBER, create(OUTSIDER).by(OUTSIDER)), "AccessDenied");
    assert_eq!(f.run(OUTSIDER, create(MANAGER).by(OUTSIDER)), "ConcurrentModification");
}

#[test]
fn enforces_the_rules_of_the_tree() {
    let rename =
        |n: &str| Change::UpdateUnit(UnitUpdate { id: "ou-1".into(), name: Some(n.into()) });
    let mut f = Fixture::new();
    f.change([unit("ou-1", ROOT)]);
    f.change((2..=5).map(|n| unit(&format!("ou-{n}"), &format!("ou-{}", n - 1))));
    f.check([
        (unit("ou-6", "ou-5"), "OU_DEPTH_LIMIT_EXCEEDED"),
        (unit("ou-6", "000000000003"), "ParentNotFound"),
        (unit("ou-6/", ROOT), "INVALID_PATTERN"),
        (rename("ou-a"), "DuplicateOrganizationalUnit"),
        (rename(""), "MIN_LENGTH_EXCEEDED"),
        (rename("\x1b"), "INVALID_PATTERN"),
        (rename("ou-2"), ""),
        (Change::DeleteUnit("ou-a".into()), "OrganizationalUnitNotEmpty"),
        (Change::DeleteUnit("ou-4".into()), "OrganizationalUnitNotEmpty"),
        (move_account(OUTSIDER, ROOT, "ou-1"), "AccountNotFound"),
        (move_account(MEMBER, ROOT, "ou-1"), "SourceParentNotFound"),
        (move_account(MEMBER, "ou-a", "ou-x"), "DestinationParentNotFound"),
        (move_account(MEMBER, "ou-a", "ou-a"), "DuplicateAccount"),
        (move_account(MEMBER, "ou-a", "ou-5"), ""),
        (Change::Delete(true), "OrganizationNotEmpty"),
        (Change::RemoveAccount(MANAGER), "MasterCannotLeaveOrganization"),
        (Change::CloseAccount(MANAGER), "CANNOT_CLOSE_MANAGEMENT_ACCOUNT"),
        (Change::CloseAccount(OUTSIDER), "AccountNotFound"),
    ]);
    assert_eq!(f.scp_counts(MEMBER), [1; 7]);
}

#[test]
fn enforces_the_rules_of_policies_and_tags() {
    let update = |name: &str, document: Option<&str>| {
        let (id, name, document) = ("p-a".into(), Some(name.into()), document.map(Into::into));
        Change::UpdatePolicy(ControlPolicyUpdate { id, name, description: None, document })
    };
    let tag = |id: &str, keys: &[&str]| {
        Change::Tags(TagUpdate { resource: id.into(), set: tags(keys), remove: Vec::new() })
    };
    let mut f = Fixture::new();
    for id in (1..10).map(|n| format!("p-{n}")) {
        f.change([policy(&id, SCP, 10_240), attach(&id, ROOT)]);
    }
    f.check([
        (policy("p-b", SCP, 10_241), "POLICY_CONTENT_LIMIT_EXCEEDED"),
        (policy("p-r", RCP, 5_121), "POLICY_CONTENT_LIMIT_EXCEEDED"),
        (policy("p-r", RCP, 5_120), ""),
        (update("p-1", None), "DuplicatePolicy"),
        (update("p-a", Some("{}")), "MalformedPolicyDocument"),
        (attach("p-a", ROOT), "MAX_POLICY_TYPE_ATTACHMENT_LIMIT_EXCEEDED"),
        (attach("p-a", "ou-a"), "DuplicatePolicyAttachment"),
        (attach("p-a", "000000000004"), "TargetNotFound"),
        (attach("p-r", ROOT), "PolicyTypeNotEnabled"),
        (detach("p-a", ROOT), "PolicyNotAttached"),
        (detach(FULL_ACCESS, "ou-a"), ""),
        (detach("p-a", "ou-a"), "MIN_POLICY_TYPE_ATTACHMENT_LIMIT_EXCEEDED"),
        (Change::DeletePolicy("p-a".into()), "PolicyInUse"),
        (Change::DeletePolicy(FULL_ACCESS.into()), "IMMUTABLE_POLICY"),
        (Change::EnablePolicyType(in_root(SCP)), "PolicyTypeAlreadyEnabled"),
        (Change::EnablePolicyType(in_root(RCP)), ""),
        (detach("p-RCPFullAWSAccess", ROOT), "NON_DETACHABLE_POLICY"),
        (tag(FULL_ACCESS, &["b"]), "IMMUTABLE_POLICY"),
        (tag("ou-x", &["b"]), "TargetNotFound"),
        (tag(ROOT, &["AWS:b"]), "INVALID_SYSTEM_TAGS_PARAMETER"),
        (tag(ROOT, &["b", "b"]), "DUPLICATE_TAG_KEY"),
        (tag("p-a", &["A"]), ""),
    ]);
    assert_eq!(f.organization().tags("p-a"), tags(&["a", "A"]));
}

#[test]
fn a_delegated_administrator_reads_and_disables_features() {
    let features = |root_credentials, root_sessions| {
        Command::ChangeFeatures(ChangeFeatures { root_credentials, root_sessions })
    };
    let (mut f, iam) = (Fixture::new(), || IAM_SERVICE_PRINCIPAL.to_owned());
    let register = |account| Change::RegisterAdministrator(delegation(account));
    assert_eq!(f.run(MANAGER, features(Some(true), None)), "");
    assert_eq!(f.run(MANAGER, features(None, Some(true))), "");
    assert_eq!(f.run(MEMBER, features(Some(false), None)), "AccessDenied");
    f.check([
        (register(MEMBER), "SERVICE_ACCESS_NOT_ENABLED"),
        (Change::EnableServiceAccess(iam()), ""),
        (register(MANAGER), "CANNOT_REGISTER_MASTER_AS_DELEGATED_ADMINISTRATOR"),
        (register(MEMBER), ""),
        (register(MEMBER), "AccountAlreadyRegistered"),
        (Change::DisableServiceAccess(iam()), "DELEGATED_ADMINISTRATOR_EXISTS_FOR_THIS_SERVICE"),
        (Change::RemoveAccount(MEMBER), "CANNOT_REMOVE_DELEGATED_ADMINISTRATOR_FROM_ORG"),
    ]);
    assert!(f.organization().is_readable_by(id(MEMBER)));
    assert_eq!(f.run(MEMBER, features(Some(false), None)), "");
    assert_eq!(f.run(MEMBER, features(Some(true), None)), "AccessDenied");
    let enabled = f.organization().record().features;
    assert_eq!((enabled.root_credentials, enabled.root_sessions), (false, true));
    f.change([Change::DeregisterAdministrator(delegation(MEMBER))]);
    assert!(!f.organization().is_readable_by(id(MEMBER)));
}

#[test]
fn an_import_can_exceed_the_size_limit_and_then_only_shrink() {
    let mut f = Fixture::new();
    for n in 0..ORGANIZATION_BYTES_MAX / 40_000 {
        assert_eq!(f.run(SYSTEM, policy(&format!("p-{n}"), SCP, 40_000).by(MANAGER)), "");
    }
    f.check([(policy("p-b", SCP, 0), "POLICY_CONTENT_LIMIT_EXCEEDED")]);
    f.change((0..10).map(|n| Change::DeletePolicy(format!("p-{n}"))));
    f.change([policy("p-b", SCP, 0)]);
}

#[test]
fn a_retry_with_other_generated_ids_is_replayed() {
    let mut f = Fixture::new();
    let account = |account| create_account(MANAGER, AccountPlacement { account, ..placement(8) });
    for (caller, attempts) in
        [(MANAGER, [8, 9].map(account)), (OUTSIDER, [8, 9].map(|n| create(n).by(OUTSIDER)))]
    {
        let [first, second] = attempts.map(|command| {
            let request = Envelope { request_id: caller.to_string(), ..envelope(caller, command) };
            f.directory.apply(99, 99, &request).outcome.into_result().unwrap()
        });
        assert_eq!(first, second);
    }
}

//! `GetAccountAuthorizationDetails`: all users, groups, roles and policies of an account.

use std::sync::Arc;

use tidegate_aws_protocol::{Fields, Value};
use tidegate_model::{AccountState, EntityKind, PolicyState, region::LastUses};
use tidegate_policy::aws_managed;

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{identities::instance_profiles, shapes, support::paginate},
};

/// The lists of the response, in the order in which pages go through them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum List {
    Users,
    Groups,
    Roles,
    Policies,
}

const LISTS: [(List, &str); 4] = [
    (List::Users, "UserDetailList"),
    (List::Groups, "GroupDetailList"),
    (List::Roles, "RoleDetailList"),
    (List::Policies, "Policies"),
];

fn inline(account: &AccountState, kind: EntityKind, name: &str) -> Value {
    let policy = |i: &tidegate_model::record::InlinePolicy| {
        Fields::new().with("PolicyName", &*i.name).with("PolicyDocument", &*i.document)
    };
    account.inline(kind, name).map(policy).collect()
}

fn attached(account: &AccountState, kind: EntityKind, name: &str) -> Value {
    account.attached(kind, name).map(|arn| shapes::attached(arn)).collect()
}

fn user(account: &AccountState, u: &tidegate_model::record::User) -> Fields {
    let group = |n: &Arc<str>| account.group(n).map(|g| g.value.name.clone());
    shapes::user_detail(account, u)
        .with("UserPolicyList", inline(account, EntityKind::User, &u.name))
        .with("GroupList", account.groups_of(&u.name).filter_map(group).collect::<Value>())
        .with("AttachedManagedPolicies", attached(account, EntityKind::User, &u.name))
}

fn group(account: &AccountState, g: &tidegate_model::record::Group) -> Fields {
    shapes::group(account, g)
        .with("GroupPolicyList", inline(account, EntityKind::Group, &g.name))
        .with("AttachedManagedPolicies", attached(account, EntityKind::Group, &g.name))
}

fn role(uses: LastUses<'_>, account: &AccountState, r: &tidegate_model::record::Role) -> Fields {
    let profiles: Value =
        instance_profiles::of_role(account, &r.name).map(|(_, profile)| profile).collect();
    shapes::role_extras(shapes::base_role(account, r), r)
        .with("RoleLastUsed", shapes::role_last_used(uses, account, &r.id))
        .with("InstanceProfileList", profiles)
        .with("RolePolicyList", inline(account, EntityKind::Role, &r.name))
        .with("AttachedManagedPolicies", attached(account, EntityKind::Role, &r.name))
}

fn policy(account: &AccountState, p: &PolicyState) -> Fields {
    let versions: Value = p.versions.values().rev().map(|v| shapes::version(p, v, true)).collect();
    shapes::policy_summary(account, &p.meta)
        .with_text("Description", &p.meta.description)
        .with("PolicyVersionList", versions)
}

/// Returns the entries that match the filter, sorted by page key.
fn all_entries(
    uses: LastUses<'_>,
    account: &AccountState,
    wanted: &[String],
) -> Vec<(String, (List, Fields))> {
    let wants = |kind: &str| wanted.is_empty() || wanted.iter().any(|w| w == kind);
    let mut all = Vec::new();
    let mut add = |list: List, name: &str, fields: Fields| {
        all.push((format!("{}/{}", list as u8, name.to_ascii_lowercase()), (list, fields)));
    };
    if wants("User") {
        account.users().for_each(|u| add(List::Users, &u.value.name, user(account, &u.value)));
    }
    if wants("Group") {
        account.groups().for_each(|g| add(List::Groups, &g.value.name, group(account, &g.value)));
    }
    if wants("Role") {
        account
            .roles()
            .for_each(|r| add(List::Roles, &r.value.name, role(uses, account, &r.value)));
    }
    if wants("LocalManagedPolicy") {
        account.policies().for_each(|p| add(List::Policies, &p.meta.name, policy(account, p)));
    }
    if wants("AWSManagedPolicy") {
        // AWS, too, gives only those that are in use.
        let used = aws_managed::all().iter().filter(|p| {
            account.entities_for(&account.aws_managed_arn(p.arn.as_str())).next().is_some()
        });
        for p in used {
            let versions: Value = [shapes::aws_version(p, true)].into_iter().collect();
            let fields = shapes::aws_policy(account, p).with("PolicyVersionList", versions);
            add(List::Policies, &format!("~{}", p.arn), fields);
        }
    }
    all.sort_by(|a, b| a.0.cmp(&b.0));
    all
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let all = all_entries(view.last_uses(cx.now().0), &account, &input.texts("Filter"));
    let (page, mut output) = paginate(cx, input, all.into_iter())?;
    for (wanted, member) in LISTS {
        let of = page.iter().filter(|(list, _)| *list == wanted).map(|(_, fields)| fields.clone());
        output.set(member, of.collect::<Value>());
    }
    Ok(output)
}

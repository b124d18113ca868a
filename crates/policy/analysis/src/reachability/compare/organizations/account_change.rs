//! Determines what changed about one account of an organization, so that a comparison can skip the
//! rest.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_policy::{CompiledPolicy, PolicySet, Principal, internals::Key};

use crate::{
    reachability::{
        compare::{Versions, trust::TrustChange},
        references::{distinguishes, uses_resource_tags},
        who_can::foreign_set,
    },
    snapshot::{Account, Member, PolicyLevels, Snapshot},
    used_keys::keys,
};

/// One account in both versions.
#[expect(clippy::struct_excessive_bools, reason = "the changes are independent")]
pub(super) struct AccountChange<'a> {
    pub(super) versions: Versions<&'a Account>,
    /// True if both versions have the account's users and roles.
    pub(super) is_read: bool,
    pub(super) is_moved: bool,
    pub(super) has_new_scps: bool,
    pub(super) has_new_rcps: bool,
    /// True if a role was created or deleted, or if its trust policy changed.
    pub(super) has_new_trust: bool,
    /// True if the tags of a user or role changed.
    pub(super) has_new_tags: bool,
    /// The roles of either version. Empty unless both versions were read.
    pub(super) roles: Vec<TrustChange<'a>>,
}

impl<'a> AccountChange<'a> {
    /// Returns the accounts that are in both snapshots.
    pub(super) fn all(snapshots: Versions<&'a Snapshot>) -> Vec<Self> {
        let mut changes = Vec::new();
        for (id, old) in &snapshots.old.accounts {
            let Some(new) = snapshots.new.accounts.get(id) else { continue };
            let versions = Versions { old, new };
            let is_read = snapshots.iter().all(|snapshot| !snapshot.unread.contains_key(id));
            let roles = if is_read { roles(versions) } else { Vec::new() };

            changes.push(Self {
                versions,
                is_read,
                is_moved: old.organization != new.organization,
                has_new_scps: versions.map(|it| level_texts(&it.service_control)).differ(),
                has_new_rcps: versions.map(|it| level_texts(&it.resource_control)).differ(),
                has_new_trust: roles.iter().any(|role| role.is_changed),
                has_new_tags: has_new_tags(versions),
                roles,
            });
        }
        changes
    }

    pub(super) fn id(&self) -> AccountId {
        self.versions.new.id
    }

    /// Iterates over the RCPs of both versions.
    fn rcps(&self) -> impl Iterator<Item = &'a Arc<CompiledPolicy>> {
        self.versions.into_iter().flat_map(|account| account.resource_control.iter().flatten())
    }

    /// Returns the ARNs of the members of either version, or just `only` if it is given.
    pub(super) fn member_arns<'s>(&'s self, only: Option<&'s str>) -> BTreeSet<&'s str> {
        if let Some(arn) = only {
            return BTreeSet::from([arn]);
        }
        let members = self.versions.into_iter().flat_map(|account| &account.members);
        members.map(|member| &*member.arn).collect()
    }

    /// Returns the policies that decide an outsider's access to a resource with the policy `grant`.
    pub(super) fn outsider_sets(&self, grant: Option<&Arc<CompiledPolicy>>) -> Versions<PolicySet> {
        self.versions.map(|account| foreign_set(grant, account, account.id, "*"))
    }

    /// Returns `true` if a member was created, deleted or changed in IAM.
    pub(super) fn is_modified(&self, arn: &str, member: &Versions<Option<Member>>) -> bool {
        let Some(member) = member.both() else { return true };

        // A move of the account is not a change in IAM.
        let principals = member.map(|it| Principal { organization: None, ..it.principal.clone() });
        let own_policies = self.versions.zip_with(member, |account, member| {
            let set = account.policy_set(member, None);
            set.map(|set| (texts(&set.identity).concat(), texts(set.boundary.as_slice()).concat()))
        });
        let trust = self.versions.map(|account| account.trust(arn).ok().map(|it| it.text()));
        principals.differ() || own_policies.differ() || trust.differ()
    }

    /// Returns `true` if the account `home` moved, and this account's RCPs test a caller's path.
    pub(super) fn rcps_see_move_of(&self, home: &AccountChange<'_>) -> bool {
        home.is_moved && self.rcps().any(uses_principal_path)
    }

    /// Returns `true` if an RCP or a trust policy tests the path of a third account, or tests this
    /// account's own path and that changed.
    pub(super) fn tests_paths_that_can_move(&self) -> bool {
        let trust = self.versions.new.known_trust().map(|(_, policy)| policy);
        self.rcps()
            .chain(trust)
            .any(|policy| uses_other_path(policy) || (self.is_moved && uses_resource_path(policy)))
    }
}

/// Returns the roles of the old version, followed by those that were added.
fn roles(accounts: Versions<&Account>) -> Vec<TrustChange<'_>> {
    let added = accounts.new.known_trust().filter(|(arn, _)| accounts.old.trust(arn).is_err());
    let all = accounts.old.known_trust().chain(added);
    all.map(|(arn, _)| TrustChange::new(accounts, arn)).collect()
}

fn has_new_tags(accounts: Versions<&Account>) -> bool {
    let old_members = accounts.old.members.iter();
    let old_tags: BTreeMap<_, _> = old_members.map(|old| (&old.arn, &old.principal.tags)).collect();
    let mut new_members = accounts.new.members.iter();
    new_members.any(|new| old_tags.get(&new.arn).is_some_and(|old| **old != new.principal.tags))
}

fn texts(policies: &[Arc<CompiledPolicy>]) -> Vec<&str> {
    policies.iter().map(|policy| policy.text()).collect()
}

/// Returns the JSON of each policy by level. Levels with the same JSON are equivalent.
pub(super) fn level_texts(levels: &PolicyLevels) -> Vec<Vec<&str>> {
    levels.iter().map(|level| texts(level)).collect()
}

pub(super) fn uses_principal_path(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| *key == Key::PrincipalOrgPaths)
}

pub(super) fn uses_resource_path(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| matches!(key, Key::ResourceOrgPaths(_)))
}

/// Returns `true` if a policy tests the path of a third account, such as `aws:SourceOrgPaths`.
pub(super) fn uses_other_path(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| matches!(key, Key::Context(name) if name.ends_with("orgpaths")))
}

/// Returns `true` if a member's access to the users and roles of `owner` can depend on their tags,
/// or on its own unique ID, and those changed. A comparison uses the same ones for both versions.
pub(super) fn depends_on_changed_attributes(
    home: &AccountChange<'_>,
    member: Versions<&Member>,
    owner: &AccountChange<'_>,
) -> bool {
    let owner_policies = || owner.roles.iter().flat_map(TrustChange::policies).chain(owner.rcps());
    if owner.has_new_tags {
        let sets = home.versions.zip_with(member, |home, member| home.policy_set(member, None));
        let mut own_policies = sets.iter().flatten().flat_map(PolicySet::all);
        if own_policies.any(uses_resource_tags) || owner_policies().any(uses_resource_tags) {
            return true;
        }
    }

    let Versions { old, new } = member.map(|member| &member.principal);
    old.entity_id != new.entity_id && owner_policies().any(|policy| distinguishes(policy, old, new))
}

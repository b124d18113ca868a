//! Maps the directory's records to the accounts and resources whose decisions they affect.

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::AccountId;
use tidegate_model::{
    Key,
    organization::{ControlPolicyType, PolicyLevel, Target},
    record::AccountPlacement,
};

use super::{Update, update::root_arn};
use crate::View;

impl Update {
    /// Adds the entities of a record of the directory. `value` is the stored one, which can be
    /// newer than the view. It is needed only for a [`Key::AccountPlacement`].
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn add_directory_record(&mut self, view: &View, key: &Key, value: Option<Bytes>) {
        let scope = self.scope;
        match key {
            Key::AccountPlacement(number) => {
                let Some(id) = scope.select(*number) else { return };
                if view.directory.was_closed(*number) {
                    let closed = value.and_then(|value| AccountPlacement::decode(value).ok());
                    let arn = root_arn(closed.unwrap_or_default().partition_name(), id);
                    self.add(id, arn, 0, true);
                }
                self.add_roots(view, [id]);
            }
            Key::OrganizationMember(number) | Key::OrganizationTags(number, _) => {
                self.add_roots(view, scope.select(*number));
            }
            Key::Organization(manager) => self.add_members(view, *manager, |_| true),
            Key::OrganizationalUnit(manager, id) => self.add_members(view, *manager, |levels| {
                levels.iter().any(|level| matches!(level.target, Target::Unit(u) if u.id == *id))
            }),
            Key::ControlPolicy(manager, id) => self.add_members(view, *manager, |levels| {
                levels.iter().flat_map(|level| &level.policies).any(|policy| policy.id == *id)
            }),
            Key::Registration(name) => {
                let next = view.directory.registered_resources_from(None, name).next();
                if let Some((found_name, found)) = next
                    && found_name == name.as_str()
                    && let Some(owner) = scope.select(found.record().owner)
                {
                    self.add(owner, found.record().arn.clone(), 0, found.record().is_deleted);
                }
            }
            Key::Unregistered(number, arn) => {
                let Some(owner) = scope.select(*number) else { return };
                let found = view.directory.registered_resource(arn);
                let exists = found.is_some_and(|f| f.owner() == owner && !f.record().is_deleted);
                self.add(owner, arn.clone(), 0, !exists);
            }
            // It determines whether the node's sessions and quarantines count, in any account.
            Key::SigningKey(..) => self.add_roots(view, scope.accounts(view)),
            // Where these affect a decision, a record that is listed above or one in the account
            // changes too.
            Key::Cluster
            | Key::Node(_)
            | Key::Departed(_)
            | Key::Roster(_)
            | Key::Placement(_)
            | Key::ApplyVersion(_)
            | Key::Email(_)
            | Key::Alias(_)
            | Key::CustomKeyId(_)
            | Key::AccountCreation(..)
            // The remaining records are not in the directory.
            | Key::Account(_)
            | Key::User(..)
            | Key::Group(..)
            | Key::Role(..)
            | Key::Policy(..)
            | Key::PolicyVersion(..)
            | Key::Inline(..)
            | Key::Attachment(..)
            | Key::Member(..)
            | Key::AccessKey(..)
            | Key::Resource(..)
            | Key::ImportedQuarantine(..)
            | Key::Lift(..)
            | Key::SessionRevocation(..)
            | Key::Outbound(_)
            | Key::AwsPolicy(..)
            | Key::Touched(..)
            | Key::MigrationSource(..)
            | Key::Fence(..) => {}
        }
    }

    /// Adds the management account, and the members for whose policies `is_affected` is true. A
    /// policy or unit that has left them was removed by a write to a record that remains.
    fn add_members(
        &mut self,
        view: &View,
        manager: u64,
        is_affected: impl Fn(&[PolicyLevel<'_>]) -> bool,
    ) {
        let scope = self.scope;
        self.add_roots(view, scope.select(manager));
        let Ok(manager) = AccountId::from_u64(manager) else { return };
        let Some(organization) = view.directory.organization_of(manager) else { return };
        if organization.management_account() != manager {
            return;
        }
        let members = organization.members().filter_map(|member| scope.select(member.account));
        let affected = members.filter(|id| {
            let mut types = ControlPolicyType::ALL.into_iter();
            types.any(|of_type| is_affected(&organization.policies_in_effect(*id, of_type)))
        });
        self.add_roots(view, affected);
    }
}

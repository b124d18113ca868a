//! Changes to an organization's tree.

use super::{
    Editor, Error, NAME_MAX, check_new_id, check_text, checked_tags,
    messages::{AccountMove, NewUnit, UnitUpdate},
};
use crate::{
    Key, Reply,
    command::account::ApplyResult,
    record::organization::{Member, OrganizationalUnit, UNIT_DEPTH_MAX, UNITS_MAX},
};

impl Editor<'_, '_> {
    pub(super) fn create_unit(&mut self, new: &NewUnit) -> ApplyResult {
        let organization = self.organization;
        let ancestry = organization.ancestry(organization.require_parent(&new.parent)?);
        if ancestry.ok_or(Error::ParentNotFound)?.len() > UNIT_DEPTH_MAX {
            let message = format!("OUs can be nested at most {UNIT_DEPTH_MAX} levels deep.");
            return Err(Error::ConstraintViolation.because("OU_DEPTH_LIMIT_EXCEEDED", message));
        }
        let count = organization.units.len() + 1;
        self.check_quota("OU_NUMBER_LIMIT_EXCEEDED", "OUs", count, UNITS_MAX)?;
        check_new_id("ou-", &new.id, organization.unit(&new.id).is_some())?;
        self.put_tags(&new.id, checked_tags(&[], &new.tags, &[])?);
        self.put_named_unit(OrganizationalUnit {
            id: new.id.clone(),
            name: new.name.clone(),
            parent: new.parent.clone(),
            attachments: Vec::new(),
        })
    }

    pub(super) fn update_unit(&mut self, update: &UnitUpdate) -> ApplyResult {
        let unit = self.organization.require_unit(&update.id)?;
        let name = update.name.as_ref().unwrap_or(&unit.name).clone();
        self.put_named_unit(OrganizationalUnit { name, ..unit.clone() })
    }

    /// Stores a unit whose name must be valid, and unique among its siblings.
    fn put_named_unit(&mut self, unit: OrganizationalUnit) -> ApplyResult {
        check_text("name", &unit.name, 1, NAME_MAX)?;
        let mut siblings = self.organization.units().filter(|other| other.parent == unit.parent);
        if siblings.any(|other| other.name == unit.name && other.id != unit.id) {
            return Err(Error::DuplicateOrganizationalUnit.into());
        }
        self.cx.changes.put(Key::OrganizationalUnit(self.manager, unit.id.clone()), &unit);
        Ok(Reply::OrganizationalUnit(unit))
    }

    pub(super) fn delete_unit(&mut self, id: &str) -> ApplyResult {
        let organization = self.organization;
        let parent = &organization.require_unit(id)?.parent;
        let members = || organization.members().filter(|member| member.parent == id);
        if organization.units().any(|unit| unit.parent == id)
            || members().any(|member| !self.cx.is_suspended(member))
        {
            return Err(Error::OrganizationalUnitNotEmpty.into());
        }
        for member in members() {
            self.cx.put_member(&Member { parent: parent.clone(), ..member.clone() });
        }
        self.cx.changes.delete(Key::OrganizationalUnit(self.manager, id.to_owned()));
        self.cx.delete_tags(self.organization, id);
        Ok(Reply::Done(true))
    }

    pub(super) fn move_account(&mut self, request: &AccountMove) -> ApplyResult {
        let member = self.organization.require_member(request.account)?;
        self.organization.parent(&request.source).ok_or(Error::SourceParentNotFound)?;
        self.organization.parent(&request.destination).ok_or(Error::DestinationParentNotFound)?;
        if member.parent == request.destination {
            return Err(Error::DuplicateAccount.into());
        }
        if member.parent != request.source {
            return Err(Error::SourceParentNotFound.into());
        }
        self.cx.put_member(&Member { parent: request.destination.clone(), ..member.clone() });
        Ok(Reply::Done(true))
    }
}

//! Service access, delegated administrators and IAM's root access features.

use super::{
    ApplyToDirectory, DirectoryContext, Editor, Error, NAME_MAX, account_id,
    messages::{ChangeFeatures, Delegation},
};
use crate::{
    Key, Rejection, Reply,
    command::account::ApplyResult,
    record::{
        Features,
        organization::{IAM_SERVICE_PRINCIPAL, Organization, ServiceGrant, TRUSTED_SERVICES_MAX},
    },
    validate,
};

/// Returns the position of a service in a sorted list, or else the position to insert it at.
fn find(grants: &[ServiceGrant], principal: &str) -> Result<usize, usize> {
    grants.binary_search_by(|grant| grant.principal.as_str().cmp(principal))
}

impl Editor<'_, '_> {
    fn grant(&self, principal: &str) -> ServiceGrant {
        ServiceGrant { principal: principal.to_owned(), enabled: self.cx.time }
    }

    pub(super) fn enable_service(&mut self, principal: &str) -> ApplyResult {
        validate::name("servicePrincipal", principal, NAME_MAX)
            .map_err(|rejection| Error::InvalidInput.wrap("INVALID_PATTERN", rejection))?;
        let mut record = self.organization.record().clone();
        if let Err(position) = find(&record.services, principal) {
            record.services.insert(position, self.grant(principal));
        }
        self.check_quota("", "services with access", record.services.len(), TRUSTED_SERVICES_MAX)?;
        self.put_organization(&record);
        Ok(Reply::Done(true))
    }

    pub(super) fn disable_service(&mut self, principal: &str) -> ApplyResult {
        if self.organization.members().any(|member| find(&member.delegations, principal).is_ok()) {
            let reason = "DELEGATED_ADMINISTRATOR_EXISTS_FOR_THIS_SERVICE";
            let message = "The service has a delegated administrator. Deregister it first.";
            return Err(Error::ConstraintViolation.because(reason, message));
        }
        let mut record = self.organization.record().clone();
        record.services.retain(|grant| grant.principal != principal);
        self.put_organization(&record);
        Ok(Reply::Done(true))
    }

    pub(super) fn register(&mut self, delegation: &Delegation) -> ApplyResult {
        let Delegation { account, service_principal } = delegation;
        let mut member = self.organization.require_member(*account)?.clone();
        if *account == self.manager {
            let reason = "CANNOT_REGISTER_MASTER_AS_DELEGATED_ADMINISTRATOR";
            let message = "The management account cannot be a delegated administrator.";
            return Err(Error::ConstraintViolation.because(reason, message));
        }
        if !self.organization.record().has_service_access(service_principal) {
            let message = "You must enable service access before you delegate an administrator for \
                           this service. Call EnableAWSServiceAccess first.";
            return Err(Error::ConstraintViolation.because("SERVICE_ACCESS_NOT_ENABLED", message));
        }
        let Err(position) = find(&member.delegations, service_principal) else {
            return Err(Error::AccountAlreadyRegistered.into());
        };
        member.delegations.insert(position, self.grant(service_principal));
        self.cx.put_member(&member);
        Ok(Reply::Done(true))
    }

    pub(super) fn deregister(&mut self, delegation: &Delegation) -> ApplyResult {
        let mut member = self.organization.require_member(delegation.account)?.clone();
        let position = find(&member.delegations, &delegation.service_principal);
        member.delegations.remove(position.map_err(|_| Error::AccountNotRegistered)?);
        self.cx.put_member(&member);
        Ok(Reply::Done(true))
    }
}

impl ApplyToDirectory for ChangeFeatures {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let caller = account_id(cx.envelope.caller.as_ref().ok_or(Error::AccessDenied)?.account)?;
        let organization = cx.directory.require_organization_of(caller)?;
        let enables = [self.root_credentials, self.root_sessions].contains(&Some(true));
        let is_allowed = caller == organization.management_account()
            || (!enables && organization.is_delegated_administrator(caller, IAM_SERVICE_PRINCIPAL));
        if !is_allowed {
            return Err(Rejection::from(Error::AccessDenied));
        }
        let old = organization.record();
        let features = Features {
            root_credentials: self.root_credentials.unwrap_or(old.features.root_credentials),
            root_sessions: self.root_sessions.unwrap_or(old.features.root_sessions),
        };
        let key = Key::Organization(organization.management_account().as_u64());
        cx.changes.put(key, &Organization { features, ..old.clone() });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

//! Changes to SCPs and RCPs, their attachments and the enabled policy types.

use tidegate_policy::PolicyDocument;

use super::{
    Editor, Error, NAME_MAX, check_new_id, check_text, checked_tags,
    messages::{ControlPolicyUpdate, NewControlPolicy, PolicyTarget, RootPolicyType},
};
use crate::{
    Key, Rejection, Reply,
    command::account::ApplyResult,
    record::organization::{
        Attachments, ControlPolicy, ControlPolicyType, EnabledPolicyType, Member, Organization,
        OrganizationalUnit,
    },
    state::{authors::merge, directory::organizations::tree::Target},
};

/// Maximum length of a policy's description, in characters.
const DESCRIPTION_MAX: usize = 512;

impl<'a> Editor<'a, '_> {
    pub(super) fn create_policy(
        &mut self,
        new: &NewControlPolicy,
        authors: &[String],
    ) -> ApplyResult {
        let (organization, policy_type) = (self.organization, new.policy_type());
        check_new_id("p-", &new.id, organization.policy(&new.id).is_some())?;
        let count = organization.policies(policy_type).filter(|p| !p.is_aws_managed()).count() + 1;
        let max = policy_type.policies_max();
        self.check_quota("POLICY_NUMBER_LIMIT_EXCEEDED", "policies of this type", count, max)?;
        self.check_document(policy_type, &new.document)?;
        self.put_tags(&new.id, checked_tags(&[], &new.tags, &[])?);
        self.put_named_policy(ControlPolicy {
            id: new.id.clone(),
            arn: organization.record().policy_arn(policy_type, &new.id),
            policy_type: policy_type.into(),
            name: new.name.clone(),
            description: new.description.clone(),
            document: new.document.clone(),
            authors: authors.to_vec(),
        })
    }

    pub(super) fn update_policy(
        &mut self,
        update: &ControlPolicyUpdate,
        authors: &[String],
    ) -> ApplyResult {
        let old = self.require_own_policy(&update.id)?.clone();
        if let Some(document) = &update.document {
            self.check_document(old.policy_type(), document)?;
        }
        self.put_named_policy(ControlPolicy {
            name: update.name.clone().unwrap_or(old.name),
            description: update.description.clone().unwrap_or(old.description),
            document: update.document.clone().unwrap_or(old.document),
            authors: merge(authors.to_vec(), &old.authors),
            ..old
        })
    }

    pub(super) fn delete_policy(&mut self, id: &str) -> ApplyResult {
        if self.organization.targets_of(self.require_own_policy(id)?).next().is_some() {
            return Err(Error::PolicyInUse.into());
        }
        self.cx.changes.delete(Key::ControlPolicy(self.manager, id.to_owned()));
        self.cx.delete_tags(self.organization, id);
        Ok(Reply::Done(true))
    }

    /// Returns a policy that is not one of AWS's.
    pub(super) fn require_own_policy(&self, id: &str) -> Result<&'a ControlPolicy, Rejection> {
        let policy = self.organization.require_policy(id)?;
        if policy.is_aws_managed() {
            let message = "You specified a policy that is managed by AWS and can't be modified.";
            return Err(Error::InvalidInput.because("IMMUTABLE_POLICY", message));
        }
        Ok(policy)
    }

    fn check_document(&self, policy_type: ControlPolicyType, text: &str) -> Result<(), Rejection> {
        let unit = "characters in a policy of this type, including whitespace";
        let max = policy_type.characters_max();
        self.check_quota("POLICY_CONTENT_LIMIT_EXCEEDED", unit, text.chars().count(), max)?;
        PolicyDocument::parse(text, policy_type.kind())
            .map(drop)
            .map_err(|error| Error::MalformedPolicyDocument.wrap("", Rejection::malformed(&error)))
    }

    /// Stores a policy whose name must be valid, and unique within its type.
    fn put_named_policy(&mut self, policy: ControlPolicy) -> ApplyResult {
        check_text("name", &policy.name, 1, NAME_MAX)?;
        check_text("description", &policy.description, 0, DESCRIPTION_MAX)?;
        let mut others = self.organization.policies(policy.policy_type());
        if others.any(|other| other.name == policy.name && other.id != policy.id) {
            return Err(Error::DuplicatePolicy.into());
        }
        self.cx.changes.put(Key::ControlPolicy(self.manager, policy.id.clone()), &policy);
        // The reply is kept in an idempotency record, which must stay small.
        let summary = ControlPolicy { document: String::new(), authors: Vec::new(), ..policy };
        Ok(Reply::ControlPolicy(summary))
    }

    pub(super) fn attach(&mut self, request: &PolicyTarget, authors: &[String]) -> ApplyResult {
        let policy = self.organization.require_policy(&request.policy)?;
        let target = self.organization.require_target(&request.target)?;
        let mut ids = self.organization.attached_ids(target, policy.policy_type());
        let Err(position) = ids.binary_search(&policy.id.as_str()) else {
            return Err(Error::DuplicatePolicyAttachment.into());
        };
        ids.insert(position, &policy.id);
        let unit = "policies of this type attached to one target";
        let max = policy.policy_type().attachments_max();
        self.check_quota("MAX_POLICY_TYPE_ATTACHMENT_LIMIT_EXCEEDED", unit, ids.len(), max)?;
        self.add_authors(policy, authors);
        self.put_attachments(target, policy.policy_type(), &ids)
    }

    pub(super) fn detach(&mut self, request: &PolicyTarget, authors: &[String]) -> ApplyResult {
        let policy = self.organization.require_policy(&request.policy)?;
        let target = self.organization.require_target(&request.target)?;
        let mut ids = self.organization.attached_ids(target, policy.policy_type());
        let position = ids.iter().position(|id| *id == policy.id);
        ids.remove(position.ok_or(Error::PolicyNotAttached)?);
        if policy.id == ControlPolicyType::ResourceControl.full_access_id() {
            let message = "You can't detach the RCPFullAWSAccess policy.";
            return Err(Error::InvalidInput.because("NON_DETACHABLE_POLICY", message));
        }
        if ids.is_empty() {
            let reason = "MIN_POLICY_TYPE_ATTACHMENT_LIMIT_EXCEEDED";
            let message = "You can't detach a target's last SCP. Attach another one first.";
            return Err(Error::ConstraintViolation.because(reason, message));
        }
        self.add_authors(policy, authors);
        self.put_attachments(target, policy.policy_type(), &ids)
    }

    fn add_authors(&mut self, policy: &ControlPolicy, authors: &[String]) {
        if !policy.is_aws_managed() && !authors.iter().all(|a| policy.authors.contains(a)) {
            let authors = merge(authors.to_vec(), &policy.authors);
            let key = Key::ControlPolicy(self.manager, policy.id.clone());
            self.cx.changes.put(key, &ControlPolicy { authors, ..policy.clone() });
        }
    }

    /// Replaces a target's policies of one type, which must be enabled.
    fn put_attachments(
        &mut self,
        target: Target<'_>,
        policy_type: ControlPolicyType,
        ids: &[&str],
    ) -> ApplyResult {
        let generation = self.organization.record().generation(policy_type);
        let mut attachments = target.attachments().to_vec();
        attachments.retain(|list| list.policy_type() != policy_type);
        attachments.push(Attachments {
            policy_type: policy_type.into(),
            generation: generation.ok_or(Error::PolicyTypeNotEnabled)?,
            policies: ids.iter().map(|id| (*id).to_owned()).collect(),
        });
        match target {
            Target::Root(old) => {
                self.put_organization(&Organization { attachments, ..old.clone() });
            }
            Target::Unit(old) => {
                let key = Key::OrganizationalUnit(self.manager, old.id.clone());
                self.cx.changes.put(key, &OrganizationalUnit { attachments, ..old.clone() });
            }
            Target::Account(old) => self.cx.put_member(&Member { attachments, ..old.clone() }),
        }
        Ok(Reply::Done(true))
    }

    pub(super) fn set_policy_type(
        &mut self,
        request: &RootPolicyType,
        should_enable: bool,
    ) -> ApplyResult {
        let (mut record, policy_type) = (self.organization.record().clone(), request.policy_type());
        if request.root_id != record.root_id {
            return Err(Error::RootNotFound.into());
        }
        match (should_enable, record.is_enabled(policy_type)) {
            (true, true) => return Err(Error::PolicyTypeAlreadyEnabled.into()),
            (false, false) => return Err(Error::PolicyTypeNotEnabled.into()),
            (true, false) => {
                record.last_generation += 1;
                let (policy_type, generation) = (policy_type.into(), record.last_generation);
                record.policy_types.push(EnabledPolicyType { policy_type, generation });
            }
            (false, true) => record.policy_types.retain(|e| e.policy_type() != policy_type),
        }
        self.put_organization(&record);
        Ok(Reply::Organization(Organization {
            services: Vec::new(),
            authors: Vec::new(),
            ..record
        }))
    }
}

//! The registry of resources behind a gateway. ADR 30 describes the protocol for claims.

use prost::{Message, Oneof};
use tidegate_base::{AccountId, shell};
use tidegate_policy::{ActionBlock, PolicyKind, ResourceBlock};

use super::{ApplyToDirectory, DirectoryContext};
use crate::{
    Key, Rejection, RejectionKind, Reply,
    command::account::ApplyResult,
    record::registered_resource::{
        CORS_BYTES_MAX, ClaimState, POLICY_BYTES_MAX, PublicAccessBlock, RESOURCES_MAX,
        Registration, ResourcePolicy, SUSPENSION_MILLIS, StoreBinding, arn::ResourceArn,
    },
    record::version::SAFE_DEFAULTS_VERSION,
    state::authors,
    validate,
};

/// Maximum length of a store's ID, and of a creation date that it reports.
const BINDING_BYTES_MAX: usize = 64;

impl ApplyToDirectory for ChangeRegistration {
    #[expect(clippy::too_many_lines, reason = "each change has its own arm")]
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let arn = ResourceArn::parse(&self.arn)?;
        let key = Key::Registration(arn.key().to_owned());
        let current = cx.directory.registry.all.get(arn.key()).map(|resource| resource.record());
        let claimed = |at_least| require_claim(current, self, at_least);
        let mut record = match &self.change {
            Some(RegistrationChange::Claim(false)) => {
                let record = cx.claim(&arn, current, self)?;
                if record.state() == ClaimState::Active {
                    let message = format!("The account already owns the resource {}.", self.arn);
                    return Err(Rejection::new(RejectionKind::UnmodifiableEntity, message));
                }
                record
            }
            Some(RegistrationChange::Claim(true)) => {
                advance(cx.claim(&arn, current, self)?, ClaimState::Active)
            }
            Some(RegistrationChange::Confirm(_)) => {
                advance(claimed(ClaimState::Pending)?, ClaimState::Creating)
            }
            Some(RegistrationChange::Activate(_)) => {
                advance(claimed(ClaimState::Creating)?, ClaimState::Active)
            }
            Some(RegistrationChange::Release(only_if_pending)) => {
                let state = claimed(ClaimState::Pending)?.state();
                if *only_if_pending && state != ClaimState::Pending {
                    return Err(wrong_state(&self.arn, "is no longer pending"));
                }
                cx.changes.delete(key);
                return Ok(Reply::Done(true));
            }
            Some(RegistrationChange::MarkDeleted(claim_id)) => {
                claimed(ClaimState::Pending)?;
                let claim_id = claim_id.clone();
                Registration { claim_id, is_deleted: true, ..new_claim(cx.time, &arn, self) }
            }
            Some(RegistrationChange::Renew(claim_id)) => {
                Registration { claim_id: claim_id.clone(), ..claimed(ClaimState::Active)? }
            }
            Some(RegistrationChange::ExtendReservation(claim_id)) => {
                let record = claimed(ClaimState::Pending)?;
                if !record.is_deleted {
                    return Err(wrong_state(&self.arn, "is not deleted"));
                }
                Registration { claim_id: claim_id.clone(), ..record }
            }
            Some(RegistrationChange::SuspendUploads(_)) => {
                let suspended_until = cx.time.saturating_add(SUSPENSION_MILLIS);
                Registration { suspended_until, ..claimed(ClaimState::Active)? }
            }
            Some(RegistrationChange::Policy(policy)) => {
                cx.with_policy(claimed(ClaimState::Active)?, &arn, policy)?
            }
            Some(RegistrationChange::PublicAccessBlock(block)) => {
                if !arn.is_bucket() {
                    return Err(Rejection::invalid("Block Public Access applies only to buckets."));
                }
                Registration { public_access_block: Some(*block), ..claimed(ClaimState::Active)? }
            }
            Some(RegistrationChange::RemovePublicAccessBlock(_)) => {
                Registration { public_access_block: None, ..claimed(ClaimState::Active)? }
            }
            Some(RegistrationChange::Cors(document)) => {
                cx.with_cors(claimed(ClaimState::Active)?, &arn, document)?
            }
            None => return Err(Rejection::invalid("The change is missing.")),
        };
        if let Some(binding) = &self.binding {
            check_binding(&arn, binding)?;
            if self.replaces_binding(current, binding) {
                record.binding = Some(StoreBinding { recorded_at: cx.time, ..binding.clone() });
                record.restored_at = 0;
            }
        }
        cx.changes.put(key, &record);
        // The reply is kept in an idempotency record, which must stay small.
        if let Some(policy) = &mut record.policy {
            *policy = ResourcePolicy { is_public: policy.is_public, ..ResourcePolicy::default() };
        }
        record.cors_configuration.clear();
        Ok(Reply::Registration(record))
    }

    fn clear_generated(&mut self) {
        self.expected_policy.clear();
        match &mut self.change {
            Some(RegistrationChange::Claim(_)) => self.claim_id.clear(),
            Some(
                RegistrationChange::MarkDeleted(id)
                | RegistrationChange::Renew(id)
                | RegistrationChange::ExtendReservation(id),
            ) => id.clear(),
            Some(RegistrationChange::Policy(policy)) => {
                policy.principals.clear();
                policy.authors.clear();
            }
            _ => {}
        }
    }
}

impl ChangeRegistration {
    /// Returns whether `binding` takes effect. Only an adoption moves a bucket to another store.
    fn replaces_binding(&self, current: Option<&Registration>, binding: &StoreBinding) -> bool {
        match (&self.change, current) {
            (Some(RegistrationChange::Claim(is_adoption)), _) => *is_adoption,
            (Some(RegistrationChange::Confirm(_)), Some(current)) => {
                current.state() == ClaimState::Pending
            }
            (Some(RegistrationChange::Activate(_)), Some(current)) => {
                current.binding.as_ref().is_none_or(|old| old.store_id == binding.store_id)
            }
            _ => false,
        }
    }
}

fn check_binding(arn: &ResourceArn<'_>, binding: &StoreBinding) -> Result<(), Rejection> {
    let is_valid = |text: &str| {
        text.len() <= BINDING_BYTES_MAX
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"+-.:".contains(&b))
    };
    if !arn.is_bucket() {
        return Err(Rejection::invalid("Only a bucket can be bound to a store."));
    }
    if !is_valid(&binding.store_id) || !is_valid(&binding.creation_date) {
        return Err(Rejection::invalid("The store's ID or creation date is not valid."));
    }
    Ok(())
}

fn new_claim(time: u64, arn: &ResourceArn<'_>, c: &ChangeRegistration) -> Registration {
    Registration {
        arn: c.arn.clone(),
        owner: c.owner,
        claim_id: c.claim_id.clone(),
        state: ClaimState::Pending.into(),
        created: time,
        policy: None,
        public_access_block: arn.is_bucket().then_some(PublicAccessBlock::ALL),
        is_deleted: false,
        cors_configuration: String::new(),
        binding: None,
        restored_at: 0,
        has_deleted_policy: false,
        suspended_until: 0,
    }
}

/// Returns the registration that `c` refers to, if it has reached the state `at_least`.
fn require_claim(
    current: Option<&Registration>,
    c: &ChangeRegistration,
    at_least: ClaimState,
) -> Result<Registration, Rejection> {
    let is_same =
        |r: &&Registration| r.arn == c.arn && r.owner == c.owner && r.claim_id == c.claim_id;
    let record = current.filter(is_same).ok_or_else(|| {
        Rejection::not_found(format!("The resource {} has no claim with this ID and owner.", c.arn))
    })?;
    let is_removal = matches!(
        c.change,
        Some(RegistrationChange::Release(_) | RegistrationChange::MarkDeleted(_))
    );
    if record.state() == ClaimState::Orphaned && !is_removal {
        let message = format!("The bucket {} belongs to a closed account. Adopt it first.", c.arn);
        return Err(Rejection::not_found(message));
    }
    if record.state() < at_least {
        let is_pending = record.state() == ClaimState::Pending;
        return Err(wrong_state(
            &c.arn,
            if is_pending { "is pending" } else { "is being created" },
        ));
    }
    if !c.expected_policy.is_empty() && c.expected_policy != record.policy_digest() {
        return Err(wrong_state(&c.arn, "got another policy while the request was in progress"));
    }
    Ok(record.clone())
}

fn advance(record: Registration, state: ClaimState) -> Registration {
    Registration { state: record.state().max(state).into(), is_deleted: false, ..record }
}

fn wrong_state(arn: &str, problem: &str) -> Rejection {
    Rejection::new(RejectionKind::ConcurrentModification, format!("The resource {arn} {problem}."))
}

/// Creates, changes or removes a [`Registration`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeRegistration {
    #[prost(string, tag = "1")]
    pub arn: String,
    /// The owner's account ID.
    #[prost(uint64, tag = "2")]
    pub owner: u64,
    /// The ID of the claim to change or, for [`RegistrationChange::Claim`], of the new claim.
    #[prost(string, tag = "3")]
    pub claim_id: String,
    #[prost(oneof = "RegistrationChange", tags = "4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 16, 17")]
    pub change: Option<RegistrationChange>,
    /// The store in which a bucket is adopted, confirmed or activated.
    #[prost(message, optional, tag = "14")]
    pub binding: Option<StoreBinding>,
    /// The [`Registration::policy_digest`] that the change was authorized with or derived from. It
    /// is empty if the change does not depend on the policy.
    #[prost(bytes = "vec", tag = "15")]
    pub expected_policy: Vec<u8>,
}

/// The change that a [`ChangeRegistration`] makes.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum RegistrationChange {
    /// Registers the resource: as active if `true` (adoption), and otherwise as pending.
    #[prost(bool, tag = "4")]
    Claim(bool),
    /// Moves a pending claim to [`ClaimState::Creating`]. The value is ignored.
    #[prost(bool, tag = "5")]
    Confirm(bool),
    /// Moves a confirmed claim to [`ClaimState::Active`]. The value is ignored.
    #[prost(bool, tag = "6")]
    Activate(bool),
    /// Removes the registration. If `true`, it must be pending.
    #[prost(bool, tag = "7")]
    Release(bool),
    /// Sets the policy, or removes it if the document is empty.
    #[prost(message, tag = "8")]
    Policy(ResourcePolicy),
    /// Replaces a bucket's Block Public Access settings.
    #[prost(message, tag = "9")]
    PublicAccessBlock(PublicAccessBlock),
    /// Removes a bucket's Block Public Access settings. The value is ignored.
    #[prost(bool, tag = "10")]
    RemovePublicAccessBlock(bool),
    /// Replaces the registration with a pending claim that has this ID and is marked as deleted.
    #[prost(string, tag = "11")]
    MarkDeleted(String),
    /// Gives an active registration this claim ID, and changes nothing else.
    #[prost(string, tag = "12")]
    Renew(String),
    /// Sets a bucket's CORS configuration, or removes it if the document is empty.
    #[prost(string, tag = "13")]
    Cors(String),
    /// Gives the reservation of a deleted resource this claim ID, and changes nothing else.
    #[prost(string, tag = "16")]
    ExtendReservation(String),
    /// Suspends an active bucket's uploads for [`SUSPENSION_MILLIS`]. The value is ignored.
    #[prost(bool, tag = "17")]
    SuspendUploads(bool),
}

/// Checks that `text` is a resource policy that fits the size limit and is valid for `arn`.
///
/// # Errors
///
/// `MalformedPolicyDocument`, with S3's messages.
pub fn check_resource_policy(arn: &ResourceArn<'_>, text: &str) -> Result<(), Rejection> {
    let malformed = |message: &str| Rejection::new(RejectionKind::MalformedPolicyDocument, message);
    let max = arn.policy_size_max();
    let document = validate::document(text, PolicyKind::Resource, max, || {
        malformed(&format!(
            "Normalized policy document exceeds the maximum allowed size of {max} bytes"
        ))
    })?;
    let is_in_scope = |pattern: &str| match arn.service() {
        // These services accept any resource. A policy is still evaluated only for its own.
        "kms" | "secretsmanager" | "sns" | "sqs" => true,
        _ => arn.contains(pattern) || (pattern == "*" && !arn.is_bucket()),
    };
    let is_of_service = |action: &str| {
        let prefix = action.split_once(':').map(|(prefix, _)| prefix);
        // KMS and SQS accept the actions of other services, which have no effect.
        matches!(arn.service(), "kms" | "sqs")
            || prefix.is_none_or(|prefix| prefix.eq_ignore_ascii_case(arn.service()))
    };
    for statement in document.statements() {
        let (ActionBlock::Action(actions) | ActionBlock::NotAction(actions)) = &statement.actions;
        if !actions.iter().map(|action| &**action).all(is_of_service) {
            return Err(malformed("Policy has invalid action"));
        }
        match &statement.resources {
            ResourceBlock::Resource(patterns) | ResourceBlock::NotResource(patterns) => {
                if !patterns.iter().map(|pattern| &**pattern).all(is_in_scope) {
                    return Err(malformed("Policy has invalid resource"));
                }
            }
            ResourceBlock::None if arn.is_bucket() => {
                return Err(malformed("Missing required field Resource"));
            }
            ResourceBlock::None => {}
        }
    }
    Ok(())
}

impl DirectoryContext<'_> {
    /// Returns the owner's existing registration, or a new pending one. The adoption of an orphaned
    /// bucket starts a new registration, which keeps only the bucket's location.
    fn claim(
        &self,
        arn: &ResourceArn<'_>,
        current: Option<&Registration>,
        c: &ChangeRegistration,
    ) -> Result<Registration, Rejection> {
        let account = self.directory.accounts.get(&c.owner).filter(|a| a.active && !a.closing);
        let account =
            account.ok_or_else(|| Rejection::no_such("account", &format!("{:012}", c.owner)))?;
        if !arn.can_belong_to(account.partition_name(), c.owner) {
            return Err(Rejection::invalid("The ARN's partition and account must be the owner's."));
        }
        let mut new = new_claim(self.time, arn, c);
        if let Some(orphan) = current.filter(|found| found.state() == ClaimState::Orphaned)
            && c.change == Some(RegistrationChange::Claim(true))
        {
            new.binding.clone_from(&orphan.binding);
            new.restored_at = orphan.restored_at;
        } else if let Some(current) = current {
            if current.owner != c.owner {
                let message = format!("The resource {} belongs to another account.", c.arn);
                return Err(Rejection::duplicate(message));
            }
            return Ok(current.clone());
        }
        let owned = self.directory.registry.by_owner.get(&c.owner);
        if owned.is_some_and(|owned| owned.len() >= RESOURCES_MAX) {
            return Err(Rejection::limit("ResourcesPerAccount", RESOURCES_MAX));
        }
        Ok(new)
    }

    /// Replaces the CORS configuration, which the serving node has validated.
    fn with_cors(
        &self,
        record: Registration,
        arn: &ResourceArn<'_>,
        document: &str,
    ) -> Result<Registration, Rejection> {
        if !arn.is_bucket() {
            return Err(Rejection::invalid("A CORS configuration applies only to buckets."));
        }
        let owned = self.directory.registry.by_owner.get(&record.owner).into_iter().flatten();
        let used: usize = owned.map(|(_, found)| found.record().cors_configuration.len()).sum();
        if used + document.len() > CORS_BYTES_MAX + record.cors_configuration.len() {
            return Err(Rejection::limit("CorsBytesPerAccount", CORS_BYTES_MAX));
        }
        Ok(Registration { cors_configuration: document.to_owned(), ..record })
    }

    fn with_policy(
        &self,
        record: Registration,
        arn: &ResourceArn<'_>,
        policy: &ResourcePolicy,
    ) -> Result<Registration, Rejection> {
        if policy.document.is_empty() {
            let is_recorded = self.directory.version() >= SAFE_DEFAULTS_VERSION;
            let has_deleted_policy =
                record.has_deleted_policy || (is_recorded && record.policy.is_some());
            return Ok(Registration { policy: None, has_deleted_policy, ..record });
        }
        check_resource_policy(arn, &policy.document)?;
        if policy.is_public && record.public_access_block.is_some_and(|b| b.block_public_policy) {
            let bucket = arn.as_str().rsplit(':').next().unwrap_or_default();
            let message = format!(
                "Public policies are blocked by the BlockPublicPolicy setting. To allow them, run: \
                 {}",
                shell::Command::new("aws s3api delete-public-access-block")
                    .option("--bucket", bucket)
            );
            return Err(Rejection::new(RejectionKind::UnmodifiableEntity, message));
        }
        let mut policy = policy.clone();
        if let (Some(old), Ok(owner)) = (&record.policy, AccountId::from_u64(record.owner)) {
            let new = (policy.bound_document(), policy.authors);
            policy.authors =
                authors::after_replacement(owner, (old.bound_document(), &old.authors), new);
        }
        let size = |record: &Registration| record.policy.as_ref().map_or(0, Message::encoded_len);
        let owned = self.directory.registry.by_owner.get(&record.owner).into_iter().flatten();
        let used: usize = owned.map(|(_, resource)| size(resource.record())).sum();
        if used + policy.encoded_len() > POLICY_BYTES_MAX + size(&record) {
            return Err(Rejection::limit("ResourcePolicyBytesPerAccount", POLICY_BYTES_MAX));
        }
        Ok(Registration { policy: Some(policy), ..record })
    }
}

#[cfg(test)]
mod tests;

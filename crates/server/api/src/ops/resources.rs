//! The registry of resources behind a gateway. Only the operator's account can change it, and every
//! account can read its own entries.

pub(crate) mod buckets;
mod policy;

use tidegate_base::{AccountId, UnixMillis};
use tidegate_gateway_protocol::{registry::Change, s3::cors};
use tidegate_model::{
    Command, RegisteredResource, Reply,
    registered_resource::{
        ChangeRegistration, ClaimState, PublicAccessBlock, Registration, RegistrationChange,
        ResourceArn, ResourcePolicy, StoreBinding,
    },
    version::SAFE_DEFAULTS_VERSION,
};
use tidegate_proto::{
    common::v1::ResponseMetadata,
    gateway::v1::{BucketBinding, SignedRequest},
    resource::v1 as pb,
};
use tidegate_replica::GroupId;
use tidegate_service::{
    Reason, ServiceError, View, check_in, display_resource_policy, is_operator, policy_authors,
};

use super::{admin::accounts::parse_account_id, gateway::signed_request, wire};
use crate::{
    context::{ClusterContext, Context},
    error::ApiError,
    operation::Flag,
};

/// The action that lets an operator write without a client's request.
const BYPASS: &str = "tidegate:BypassClientSignature";
/// Maximum length of a claim ID in a request, in bytes.
const CLAIM_ID_BYTES_MAX: usize = 64;

/// Applies the limit on concurrent requests of the resource's owner to an operator's request, and
/// the caller's own to any other. One gateway serves every account, so they would all share its
/// limit. Returns the account whose limit applies.
fn limit(cx: &Context, owner: Option<AccountId>) -> Result<AccountId, ApiError> {
    let (view, caller) = (cx.current_view()?, cx.caller()?);
    let account = owner
        .filter(|owner| is_operator(&view, caller) && view.directory.account(*owner).is_some())
        .unwrap_or(caller.account);
    // Any client of a gateway can cause look-ups, so they must cost the owner nothing.
    let (limits, is_lookup) = (cx.limits(), cx.operation().has(Flag::Lookup));
    let limiter = if is_lookup { &limits.registry_lookups } else { &limits.registry_calls };
    let permit = limiter.try_acquire(cx.tenancy(account));
    cx.hold(permit.ok_or_else(ApiError::throttled)?);
    Ok(account)
}

/// Returns true if a change needs no client, because it cannot affect anyone's access. `claim` is
/// the registration with the presented claim ID.
fn is_cleanup(arn: &ResourceArn<'_>, claim: Option<&Registration>, change: Change<'_>) -> bool {
    match change {
        // The command rejects a claim that is missing or not pending.
        Change::ReleasePending => {
            claim.is_none_or(|found| found.is_deleted || found.state() != ClaimState::Pending)
        }
        // The command rejects a claim that is not deleted.
        Change::ExtendReservation => true,
        // The owner is in the ARN, and an unfinished claim has no policy.
        Change::Advance => !arn.is_bucket(),
        _ => false,
    }
}

/// Returns the [`ChangeRegistration::expected_policy`] of a change that is checked against `view`.
fn expected_policy(view: &View, arn: &str) -> Vec<u8> {
    match view.directory.registered_resource(arn) {
        Some(found) if view.directory.version() >= SAFE_DEFAULTS_VERSION => {
            found.record().policy_digest().into()
        }
        _ => Vec::new(),
    }
}

/// The fields that the requests of all writes have.
struct Target<'a> {
    arn: &'a str,
    account_id: &'a str,
    /// `None` for a new claim.
    claim_id: Option<&'a str>,
    signed: Option<SignedRequest>,
}

/// Takes the [`Target`] from a request that presents a claim.
macro_rules! target {
    ($request:ident) => {
        Target {
            arn: &$request.arn,
            account_id: &$request.account_id,
            claim_id: Some(&$request.claim_id),
            signed: $request.signed_request,
        }
    };
}

/// A write that the caller is allowed to make, according to the local view.
struct Write<'a> {
    cx: &'a ClusterContext,
    arn: ResourceArn<'a>,
    owner: AccountId,
    /// True if the caller needs [`BYPASS`].
    is_bypass: bool,
    /// The state of the presented claim, if the write is cleanup.
    cleanup: Option<ClaimState>,
    /// The account that pays for cleanup: the owner, if it still exists.
    payer: AccountId,
    /// The lineage of the gateway's client or, without one, of the caller.
    authors: Vec<String>,
    binding: Option<StoreBinding>,
    /// Identifies the policy that a client's change of a policy or setting was checked against.
    expected_policy: Vec<u8>,
}

impl<'a> Write<'a> {
    /// Authorizes the operation's action on the owner's account, and validates the common fields.
    fn new(cx: &'a ClusterContext, arn: &'a str, account_id: &str) -> Result<Self, ApiError> {
        let owner = parse_account_id(account_id)?;
        cx.authorize_operator(&cx.operation().action(), &cx.account_arn(owner))?;
        let payer = limit(cx, Some(owner))?;
        let (arn, authors) = (ResourceArn::parse(arn)?, policy_authors(cx.caller()?, owner));
        cx.audit().add_resource(arn.as_str());
        Ok(Self {
            cx,
            arn,
            owner,
            is_bypass: false,
            cleanup: None,
            payer,
            authors,
            binding: None,
            expected_policy: Vec::new(),
        })
    }

    /// Names the store that has the bucket, unless `store_id` is empty.
    fn in_store(self, store_id: String, creation_date: String) -> Self {
        let binding = StoreBinding { store_id, creation_date, recorded_at: 0 };
        Self { binding: Some(binding).filter(|binding| !binding.store_id.is_empty()), ..self }
    }

    /// Like [`Self::new`], and requires that a client asked for `change`, that it needs no client,
    /// or that the caller has [`BYPASS`].
    async fn justified(
        cx: &'a ClusterContext,
        target: Target<'a>,
        change: Change<'_>,
    ) -> Result<Self, ApiError> {
        let mut write = Self::new(cx, target.arn, target.account_id)?;
        let (arn, owner) = (target.arn, write.owner);
        if target.signed.is_some() && !cx.is_voter(GroupId::DIRECTORY) {
            return Err(cx.forward_to(GroupId::DIRECTORY).into());
        }
        let view = cx.strong_view(&[GroupId::DIRECTORY]).await?;
        let current = view.directory.registered_resource(arn).map(RegisteredResource::record);
        let claim = current.filter(|found| {
            found.owner == owner.as_u64() && target.claim_id == Some(found.claim_id.as_str())
        });
        if let Some(signed) = target.signed {
            if target.claim_id.is_some() && claim.is_none() {
                return Err(wire::no_such("claim of the resource", arn));
            }
            if let Some(request) = &signed.client_request {
                cx.note_client_operation(write.arn.service(), &request.operation);
            }
            let client = signed_request::verify(cx, signed, (arn, owner), current, change);
            let client = Box::pin(client).await?;
            cx.audit().charge_to(client.account.as_u64())?;
            limit(cx, Some(client.account))?;
            write.authors = policy_authors(&client, owner);
            if change.is_configuration() {
                write.expected_policy = expected_policy(&view, arn);
            }
        } else if is_cleanup(&write.arn, claim, change) {
            write.cleanup = claim.map(Registration::state);
        } else {
            cx.authorize(BYPASS, &cx.account_arn(owner))?;
            // This is the operator's own work, which a tenant's share must not block.
            cx.audit().charge_to(cx.caller()?.account.as_u64())?;
            write.is_bypass = true;
        }
        Ok(write)
    }

    /// Charges the owner for cleanup that changes its claim. Other cleanup can be repeated at will,
    /// and remains a look-up. It cannot take effect later, because a claim's state only advances.
    fn charge_cleanup(&self, change: &RegistrationChange) -> Result<(), ServiceError> {
        use RegistrationChange::{Activate, Confirm, ExtendReservation, Release};
        match (change, self.cleanup) {
            (Confirm(_) | ExtendReservation(_) | Release(_), Some(ClaimState::Pending))
            | (Activate(_), Some(ClaimState::Creating)) => {
                self.cx.audit().charge_to(self.payer.as_u64())
            }
            // After a concurrent confirmation, this would take effect without a record.
            (Activate(_), Some(ClaimState::Pending)) => {
                let message = format!("The resource {} is pending.", self.arn.as_str());
                Err(ServiceError::new(Reason::ConcurrentModification, message))
            }
            _ => Ok(()),
        }
    }

    /// Authorizes again after a strong read, and commits the change.
    async fn commit(
        self,
        claim_id: String,
        change: RegistrationChange,
    ) -> Result<(Option<pb::Resource>, Option<ResponseMetadata>), ApiError> {
        self.charge_cleanup(&change)?;
        let Self { cx, arn, owner, is_bypass, binding, expected_policy, .. } = self;
        if !(1..=CLAIM_ID_BYTES_MAX).contains(&claim_id.len()) {
            return Err(ApiError::invalid("claim_id must be the ID of the resource's claim"));
        }
        let caller = cx.confirm(&cx.operation().action(), &cx.account_arn(owner)).await?;
        if is_bypass {
            check_in(&*cx.current_view()?, &caller, BYPASS, &cx.account_arn(owner))?;
        }
        let command = Command::ChangeRegistration(ChangeRegistration {
            arn: arn.as_str().to_owned(),
            owner: owner.as_u64(),
            claim_id,
            change: Some(change),
            binding,
            expected_policy,
        });
        let result = cx.commit_to_directory(&caller, command).await?;
        let resource = match &result.reply.reply {
            Some(Reply::Registration(record)) => Some(to_resource(record, cx.now())),
            _ => None,
        };
        Ok((resource, wire::write_metadata(cx, &result)?))
    }
}

pub(crate) async fn claim(
    cx: &ClusterContext,
    request: pb::ClaimResourceRequest,
) -> Result<pb::ClaimResourceResponse, ApiError> {
    let (arn, account_id) = (&*request.arn, &*request.account_id);
    let target = Target { arn, account_id, claim_id: None, signed: request.signed_request };
    let write = Write::justified(cx, target, Change::Claim).await?;
    let (resource, metadata) =
        write.commit(hex::encode(cx.random_id()), RegistrationChange::Claim(false)).await?;
    Ok(pb::ClaimResourceResponse { resource, metadata })
}

pub(crate) async fn adopt(
    cx: &ClusterContext,
    request: pb::AdoptResourceRequest,
) -> Result<pb::AdoptResourceResponse, ApiError> {
    let write = Write::new(cx, &request.arn, &request.account_id)?;
    let write = write.in_store(request.store_id, request.store_creation_date);
    cx.audit().charge_to(cx.caller()?.account.as_u64())?;
    let (resource, metadata) =
        write.commit(hex::encode(cx.random_id()), RegistrationChange::Claim(true)).await?;
    Ok(pb::AdoptResourceResponse { resource, metadata })
}

pub(crate) async fn confirm_claim(
    cx: &ClusterContext,
    request: pb::ConfirmResourceClaimRequest,
) -> Result<pb::ConfirmResourceClaimResponse, ApiError> {
    let (asked, change) = if request.renew {
        (Change::Claim, RegistrationChange::Renew(hex::encode(cx.random_id())))
    } else {
        (Change::Advance, RegistrationChange::Confirm(true))
    };
    let write = Write::justified(cx, target!(request), asked).await?;
    let write = write.in_store(request.store_id, String::new());
    let (resource, metadata) = write.commit(request.claim_id.clone(), change).await?;
    Ok(pb::ConfirmResourceClaimResponse { resource, metadata })
}

pub(crate) async fn activate(
    cx: &ClusterContext,
    request: pb::ActivateResourceRequest,
) -> Result<pb::ActivateResourceResponse, ApiError> {
    let write = Write::justified(cx, target!(request), Change::Advance).await?;
    let write = write.in_store(request.store_id, request.store_creation_date);
    let (resource, metadata) =
        write.commit(request.claim_id.clone(), RegistrationChange::Activate(true)).await?;
    Ok(pb::ActivateResourceResponse { resource, metadata })
}

pub(crate) async fn release(
    cx: &ClusterContext,
    request: pb::ReleaseResourceRequest,
) -> Result<pb::ReleaseResourceResponse, ApiError> {
    let new_id = || hex::encode(cx.random_id());
    let (asked, change) = if request.keep_reserved {
        (Change::MarkDeleted, RegistrationChange::MarkDeleted(new_id()))
    } else if request.suspend_uploads {
        // This is the first step of a deletion.
        (Change::MarkDeleted, RegistrationChange::SuspendUploads(true))
    } else if request.extend_reservation {
        (Change::ExtendReservation, RegistrationChange::ExtendReservation(new_id()))
    } else if request.only_if_pending {
        (Change::ReleasePending, RegistrationChange::Release(true))
    } else {
        (Change::Release, RegistrationChange::Release(false))
    };
    let write = Write::justified(cx, target!(request), asked).await?;
    let options = [
        request.keep_reserved,
        request.suspend_uploads,
        request.extend_reservation,
        request.only_if_pending,
    ];
    if options.into_iter().filter(|is_set| *is_set).count() > 1 {
        return Err(ApiError::invalid(
            "keep_reserved, suspend_uploads, extend_reservation and only_if_pending cannot be \
             combined",
        ));
    }
    let (_, metadata) = write.commit(request.claim_id.clone(), change).await?;
    Ok(pb::ReleaseResourceResponse { metadata })
}

pub(crate) async fn put_policy(
    cx: &ClusterContext,
    request: pb::PutResourcePolicyRequest,
) -> Result<pb::PutResourcePolicyResponse, ApiError> {
    if request.validate_only {
        let write = Write::new(cx, &request.arn, &request.account_id)?;
        policy::bind(cx, &write.arn, write.owner, &request.policy).await?;
        return Ok(pb::PutResourcePolicyResponse::default());
    }
    let mut write =
        Write::justified(cx, target!(request), Change::Policy(Some(&request.policy))).await?;
    let bound = policy::bind(cx, &write.arn, write.owner, &request.policy).await?;
    let analyzed = policy::analyze(cx, write.owner, bound).await?;
    let authors = core::mem::take(&mut write.authors);
    let change = RegistrationChange::Policy(ResourcePolicy { authors, ..analyzed });
    let (resource, metadata) = write.commit(request.claim_id.clone(), change).await?;
    Ok(pb::PutResourcePolicyResponse { resource, metadata })
}

pub(crate) async fn delete_policy(
    cx: &ClusterContext,
    request: pb::DeleteResourcePolicyRequest,
) -> Result<pb::DeleteResourcePolicyResponse, ApiError> {
    let write = Write::justified(cx, target!(request), Change::Policy(None)).await?;
    let change = RegistrationChange::Policy(ResourcePolicy::default());
    let (resource, metadata) = write.commit(request.claim_id.clone(), change).await?;
    Ok(pb::DeleteResourcePolicyResponse { resource, metadata })
}

pub(crate) async fn put_public_access_block(
    cx: &ClusterContext,
    request: pb::PutPublicAccessBlockRequest,
) -> Result<pb::PutPublicAccessBlockResponse, ApiError> {
    let settings = request.public_access_block.map(|block| {
        [
            block.block_public_acls,
            block.ignore_public_acls,
            block.block_public_policy,
            block.restrict_public_buckets,
        ]
    });
    let write = Write::justified(cx, target!(request), Change::PublicAccessBlock(settings)).await?;
    let change = match request.public_access_block {
        Some(block) => RegistrationChange::PublicAccessBlock(PublicAccessBlock {
            block_public_acls: block.block_public_acls,
            ignore_public_acls: block.ignore_public_acls,
            block_public_policy: block.block_public_policy,
            restrict_public_buckets: block.restrict_public_buckets,
        }),
        None => RegistrationChange::RemovePublicAccessBlock(true),
    };
    let (resource, metadata) = write.commit(request.claim_id.clone(), change).await?;
    Ok(pb::PutPublicAccessBlockResponse { resource, metadata })
}

pub(crate) async fn put_cors_configuration(
    cx: &ClusterContext,
    request: pb::PutCorsConfigurationRequest,
) -> Result<pb::PutCorsConfigurationResponse, ApiError> {
    let document = Some(request.cors_configuration.as_str()).filter(|text| !text.is_empty());
    let write = Write::justified(cx, target!(request), Change::Cors(document)).await?;
    if let Some(document) = document {
        cors::Rules::parse(document.as_bytes())
            .map_err(|error| ApiError::invalid(error.message))?;
    }
    let change = RegistrationChange::Cors(request.cors_configuration);
    let (resource, metadata) = write.commit(request.claim_id.clone(), change).await?;
    Ok(pb::PutCorsConfigurationResponse { resource, metadata })
}

pub(crate) async fn get(
    cx: &Context,
    request: pb::GetResourceRequest,
) -> Result<pb::GetResourceResponse, ApiError> {
    cx.authorize("tidegate:GetResource", "*")?;
    let arn = ResourceArn::parse(&request.arn)?;
    let owner = cx
        .current_view()?
        .directory
        .registered_resource(arn.as_str())
        .map(RegisteredResource::owner);
    limit(cx, owner.or_else(|| AccountId::in_arn(arn.as_str())))?;
    let view = cx.view_of(&[GroupId::DIRECTORY]).await?;
    let caller = cx.caller()?;
    let found = view.directory.registered_resource(arn.as_str());
    if found.is_none() && is_operator(&view, caller) {
        // Any client of a gateway can cause this look-up, and it reveals nothing.
        cx.audit().discard();
    }
    let record = found
        .filter(|found| found.owner() == caller.account || is_operator(&view, caller))
        .ok_or_else(|| wire::no_such("resource", arn.as_str()))?
        .record();
    let mut resource = to_resource(record, cx.now());
    // An account that can be reopened keeps these settings, but they are not in effect.
    if record.state() != ClaimState::Orphaned {
        resource.policy = display_resource_policy(&view, record);
        resource.cors_configuration.clone_from(&record.cors_configuration);
    }
    Ok(pb::GetResourceResponse {
        resource: Some(resource),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn list(
    cx: &Context,
    request: pb::ListResourcesRequest,
) -> Result<pb::ListResourcesResponse, ApiError> {
    let action = "tidegate:ListResources";
    cx.authorize(action, "*")?;
    limit(cx, parse_account_id(&request.account_id).ok())?;
    let view = cx.view_of(&[GroupId::DIRECTORY]).await?;
    let caller = cx.caller()?;
    let owner = if request.account_id.is_empty() {
        (!is_operator(&view, caller)).then_some(caller.account)
    } else {
        Some(parse_account_id(&request.account_id)?)
    };
    if owner != Some(caller.account) {
        cx.authorize_operator(action, "*")?;
    }
    let prefix =
        if request.service.is_empty() { String::new() } else { format!("{}:", request.service) };
    let start = cx.page_start(&request.page_token).max(prefix.clone());
    let items = view.directory.registered_resources_from(owner, &start);
    let items = items.take_while(|(key, _)| key.starts_with(&prefix));
    let items = items
        .filter(|(_, found)| !request.orphaned || found.record().state() == ClaimState::Orphaned);
    let items = items.map(|(key, resource)| (key.to_owned(), resource.record()));
    let (records, next_page_token) = cx.page(request.page_size, &request.page_token, items)?;
    Ok(pb::ListResourcesResponse {
        resources: records.into_iter().map(|record| to_resource(record, cx.now())).collect(),
        next_page_token,
        consistency_metadata: wire::read_metadata(cx)?,
        has_full_history: has_full_history(&view),
    })
}

/// Returns true if the directory has never been restored or recovered. Both can lose changes.
fn has_full_history(view: &View) -> bool {
    let directory = &view.directory;
    directory.cluster().is_some_and(|cluster| cluster.restored_from.is_empty())
        && directory.placement(GroupId::DIRECTORY).is_some_and(|found| found.generation() == 0)
}

/// Converts a record, without its policy and CORS configuration.
fn to_resource(record: &Registration, now: UnixMillis) -> pb::Resource {
    let state = match record.state() {
        ClaimState::Pending if record.is_deleted => "DELETED",
        ClaimState::Pending => "PENDING",
        ClaimState::Creating => "CREATING",
        ClaimState::Active => "ACTIVE",
        ClaimState::Orphaned => "ORPHANED",
    };
    let BucketBinding { arn, account_id, store_id, store_creation_date, restore_date } =
        wire::bucket_binding(record);
    pb::Resource {
        arn,
        account_id,
        store_id,
        store_creation_date,
        restore_date,
        uploads_suspended: record.are_uploads_suspended(now.0),
        state: state.to_owned(),
        claim_id: record.claim_id.clone(),
        create_date: Some(wire::timestamp(UnixMillis(record.created))),
        policy: String::new(),
        cors_configuration: String::new(),
        is_public: record.is_public(),
        has_deleted_policy: record.has_deleted_policy,
        public_access_block: record.public_access_block.map(|block| pb::PublicAccessBlock {
            block_public_acls: block.block_public_acls,
            ignore_public_acls: block.ignore_public_acls,
            block_public_policy: block.block_public_policy,
            restrict_public_buckets: block.restrict_public_buckets,
        }),
    }
}

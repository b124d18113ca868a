//! Decisions on requests that a gateway relays for the services behind it.
//!
//! Unlike other decisions on external resources, these are final: the resource's owner and policy
//! come from the registry, and access across accounts needs an allow on both sides.

use std::sync::Arc;

use tidegate_authn::is_own_service;
use tidegate_base::{AccountId, ArnRef, UnixMillis};
use tidegate_model::{RegisteredResource, registered_resource::ResourceArn};
use tidegate_policy::{
    Action, Assumption, Budget, CompiledPolicy, Context, Decision, Effect, Guardrails, PolicySet,
    PolicyType, Principal, PrincipalKind, Request, ResourceFacts, UnknownKeys, catalog,
    global_keys,
};

use super::{
    AuthorizationRequest,
    evaluate::{Verdict, implicit_deny},
    evaluation, invalid,
};
use crate::{
    Caller, Reason, ServiceError, View, authenticate::guardrails::Memberships,
    trusted::is_foreign_id,
};

const PASS_ROLE: &str = "iam:passrole";
const CREATE_BUCKET: &str = "s3:createbucket";
const LIST_BUCKETS: &str = "s3:listallmybuckets";
/// The actions that the options of a `CreateBucket` request need on the new bucket.
const NEW_BUCKET_ACTIONS: [&str; 4] = [
    "s3:putbucketacl",
    "s3:putbucketobjectlockconfiguration",
    "s3:putbucketownershipcontrols",
    "s3:putbucketversioning",
];
/// The actions that a bucket policy cannot deny to the owner's root user.
const BUCKET_POLICY_ACTIONS: [&str; 3] =
    ["s3:getbucketpolicy", "s3:putbucketpolicy", "s3:deletebucketpolicy"];
/// The most missing keys that a decision names.
const MISSING_KEYS_MAX: usize = 8;
/// The length at which the name of a missing key is cut off.
const KEY_BYTES_MAX: usize = 64;

/// The decision on one permission that a relayed request needs.
#[derive(Clone, Debug)]
pub struct GatewayDecision {
    /// The decision. Its statements can belong to the resource owner's policy.
    pub decision: Decision,
    /// The AWS-style error message, for a deny.
    pub message: Option<String>,
    /// The owner of the resource, if the resource is registered.
    pub owner: Option<AccountId>,
    /// The unknown condition keys, in lowercase, if they are the only reason for a deny.
    pub missing_keys: Vec<String>,
}

/// Checks that a gateway may supply the condition key `name`: a service's key, or a tag of the
/// request or resource. The node derives all others.
///
/// # Errors
/// `ValidationError`.
pub fn check_gateway_key(name: &str) -> Result<(), ServiceError> {
    let key = name.to_ascii_lowercase();
    let is_tag = [global_keys::TAG_KEYS, global_keys::REQUEST_TAG, global_keys::RESOURCE_TAG]
        .iter()
        .any(|listed| global_keys::is(&key, listed));
    let is_service_key = || {
        let service = key.split_once(':').map_or("", |(service, _)| service);
        !matches!(service, "aws" | "sts")
            && catalog::service(service).is_some()
            && global_keys::lookup(&key).is_none()
    };
    if is_tag || is_service_key() {
        return Ok(());
    }
    Err(invalid(format!("a gateway cannot set the condition key {name:.200}")))
}

/// Decides one permission for `signer`, or for an anonymous client. The signer must have been
/// authenticated in `view`, which also rejects one that is quarantined. `new_bucket` is the ARN of
/// the bucket that the client's request creates, if any. The permission is allowed only if it is
/// allowed for any values of `unknown_keys`.
///
/// # Errors
/// `NoSuchEntity` for a bucket that is not registered and active; `ValidationError` if the action
/// belongs to Tidegate itself, or is an S3 action on another kind of resource; `LimitExceeded` if
/// `budget` runs out.
pub fn decide_for_gateway(
    view: &View,
    signer: Option<&Caller>,
    mut request: AuthorizationRequest<'_>,
    unknown_keys: &Arc<UnknownKeys>,
    new_bucket: Option<&str>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<GatewayDecision, ServiceError> {
    let mut assuming = |assumption| {
        request.context.set_unknown_keys(Arc::clone(unknown_keys), assumption);
        decide_once(view, signer, &request, new_bucket, now, budget)
    };
    let worst = assuming(Assumption::Worst)?;
    if worst.decision.is_allowed() || unknown_keys.undetermined.is_empty() {
        return Ok(worst);
    }
    let best = assuming(Assumption::Best)?;
    // An implicit deny of this action permits a filtered list, so it must not hide an explicit one.
    let may_be_denied = request.action.eq_ignore_ascii_case(LIST_BUCKETS)
        && worst.decision.effect == Effect::ExplicitDeny
        && best.decision.effect == Effect::ImplicitDeny;
    if !best.decision.is_allowed() && !may_be_denied {
        return Ok(GatewayDecision { missing_keys: Vec::new(), ..best });
    }
    let caller = signer.map_or("anonymous", |signer| &*signer.resolved.principal.arn);
    let AuthorizationRequest { action, resource, .. } = request;
    let keys = worst.missing_keys.join(", ");
    let subject = match (unknown_keys.includes_resource(), keys.is_empty()) {
        (true, true) => "the resource, which the gateway cannot determine for this request",
        (true, false) => "the resource or a condition key that the gateway cannot determine: ",
        (false, _) => "a condition key that the gateway cannot determine: ",
    };
    let message = format!(
        "User: {caller} is not authorized to perform: {action} on resource: {resource} because a \
         policy depends on {subject}{keys}"
    );
    Ok(GatewayDecision { message: Some(message), ..worst })
}

/// Decides under the assumption in the request's context. For a deny, `missing_keys` has the
/// unknown keys that policies refer to, whether or not they matter.
fn decide_once(
    view: &View,
    signer: Option<&Caller>,
    request: &AuthorizationRequest<'_>,
    new_bucket: Option<&str>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<GatewayDecision, ServiceError> {
    let action = Action::parse(request.action).map_err(|error| invalid(error.to_string()))?;
    if action.lower() == PASS_ROLE {
        return pass_role(view, signer, &action, request, now, budget);
    }
    if is_own_service(action.service()) {
        return Err(invalid(format!("a gateway cannot request a decision on {action}")));
    }
    let target = Target::find(view, &action, request.resource, new_bucket)?;
    let anonymous;
    let principal = if let Some(signer) = signer {
        &signer.resolved.principal
    } else {
        anonymous = Principal::anonymous();
        &anonymous
    };
    let owner = target.owner.or(principal.account);
    let mut context = request.context.clone();
    context.retain(|key| key != "s3:resourceaccount");
    set_account_keys(&mut context, &action, owner, principal);
    let memberships = Memberships::new(view, signer, owner);
    let guardrails = memberships.guardrails();
    let facts = ResourceFacts {
        tags: resource_tags(&context),
        policy_must_allow: target.is_kms_key && target.registered.is_some(),
        ..ResourceFacts::default()
    };
    let request = Request {
        resource_account: owner,
        resource_facts: Some(&facts),
        budget,
        ..Request::new(principal, &action, request.resource, &context)
    };
    let policy =
        target.registered.and_then(|found| applicable_policy(view, found, principal, &action));
    let mut decision = match signer {
        Some(signer) => signer.resolved.authorize_within(&guardrails, policy, &request),
        None => guardrails
            .authorize(&PolicySet { resource: policy.cloned(), ..PolicySet::default() }, &request),
    };
    let missing_keys = missing_keys(signer, &guardrails, policy, &request, &decision);
    // A key without a policy is denied to everyone. That is the reason only if there is no other,
    // so a gateway can tell whether the caller may learn that the key does not exist.
    if target.is_kms_key && target.registered.is_none() && decision.is_allowed() {
        decision = implicit_deny(Some(PolicyType::Resource));
    }
    budget.check()?;
    let message = decision.access_denied_message(&request);
    let owner = target.registered.map(RegisteredResource::owner);
    Ok(GatewayDecision { decision, message, owner, missing_keys })
}

fn missing_keys(
    signer: Option<&Caller>,
    guardrails: &Guardrails<'_>,
    policy: Option<&Arc<CompiledPolicy>>,
    request: &Request<'_>,
    decision: &Decision,
) -> Vec<String> {
    if decision.is_allowed() {
        return Vec::new();
    }
    let none = PolicySet::default();
    let policies = guardrails.add_to(signer.map_or(&none, |signer| &signer.resolved.policies));
    let mut keys = policies.missing_keys(policy, &guardrails.request(request));
    // One key of each family, such as `aws:resourcetag/`, is enough to cause its look-up.
    if keys.len() > MISSING_KEYS_MAX {
        keys.dedup_by(|a, b| a.split('/').next() == b.split('/').next());
        keys.truncate(MISSING_KEYS_MAX);
    }
    for key in &mut keys {
        key.truncate(key.floor_char_boundary(KEY_BYTES_MAX));
    }
    keys
}

/// Returns the resource's policy, unless `principal` is exempt from it or may not use it. A policy
/// applies only to actions of the resource's service, even if it names `*`.
pub(super) fn applicable_policy<'r>(
    view: &View,
    resource: &'r RegisteredResource,
    principal: &Principal,
    action: &Action,
) -> Option<&'r Arc<CompiledPolicy>> {
    let is_ignored = if principal.account == Some(resource.owner()) {
        principal.kind == PrincipalKind::Root && BUCKET_POLICY_ACTIONS.contains(&action.lower())
    } else {
        let bound = resource.record().policy.as_ref().map_or(&[][..], |p| &p.principals);
        let has_foreign_id = |account| is_foreign_id(view, bound, account, &principal.entity_id);
        resource.restricts_public_access() || principal.account.is_some_and(has_foreign_id)
    };
    resource.policy().filter(|_| resource.is_of_service(action.service()) && !is_ignored)
}

/// Decides `iam:PassRole`. As in AWS, a role cannot be passed from another account.
fn pass_role(
    view: &View,
    signer: Option<&Caller>,
    action: &Action,
    request: &AuthorizationRequest<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<GatewayDecision, ServiceError> {
    let role_account = AccountId::in_arn(request.resource);
    let Some(signer) = signer.filter(|signer| Some(signer.account) == role_account) else {
        let message = Some("Cross-account pass role is not allowed.".to_owned());
        let decision = implicit_deny(None);
        return Ok(GatewayDecision { decision, message, owner: None, missing_keys: Vec::new() });
    };
    let Verdict { decision, message, .. } =
        evaluation(view, signer, &signer.resolved, request, now, budget)?.run()?;
    let principal = &signer.resolved.principal;
    let request =
        Request { budget, ..Request::new(principal, action, request.resource, &request.context) };
    let memberships = Memberships::new(view, Some(signer), None);
    let missing_keys =
        missing_keys(Some(signer), &memberships.guardrails(), None, &request, &decision);
    budget.check()?;
    Ok(GatewayDecision { decision, message, owner: None, missing_keys })
}

/// Sets the condition keys in which S3 names the resource's owner, and KMS the caller's account.
/// A KMS call with `kms:ViaService` also gets the keys of a call that a service forwards.
pub(super) fn set_account_keys(
    context: &mut Context,
    action: &Action,
    owner: Option<AccountId>,
    principal: &Principal,
) {
    if let Some(owner) = owner.filter(|_| action.service() == "s3") {
        context.insert("s3:ResourceAccount", owner.as_str());
    }
    context.retain(|key| key != "kms:calleraccount");
    if let Some(account) = principal.account.filter(|_| action.service() == "kms") {
        context.insert("kms:CallerAccount", account.as_str());
    }
    let via = context.get("kms:viaservice").filter(|_| action.service() == "kms");
    if let Some((service, _)) = via.and_then(|via| via.as_slice().first()?.split_once('.')) {
        context.insert(global_keys::CALLED_VIA, vec![format!("{service}.amazonaws.com")]);
        context.insert(global_keys::VIA_AWS_SERVICE, true);
        context.insert(global_keys::SECURE_TRANSPORT, true);
    }
}

pub(super) fn resource_tags(context: &Context) -> Vec<(Arc<str>, Arc<str>)> {
    let mut tags = Vec::new();
    for (key, value) in context.iter() {
        if let Some((key, value)) =
            global_keys::tag_name(key, global_keys::RESOURCE_TAG).zip(value.as_slice().first())
        {
            tags.push((key.into(), value.as_str().into()));
        }
    }
    tags
}

/// The resource of a permission.
#[derive(Default)]
struct Target<'v> {
    /// `None` if no account owns it, as for `*`.
    owner: Option<AccountId>,
    registered: Option<&'v RegisteredResource>,
    is_kms_key: bool,
}

impl<'v> Target<'v> {
    fn find(
        view: &'v View,
        action: &Action,
        resource: &str,
        new_bucket: Option<&str>,
    ) -> Result<Self, ServiceError> {
        let is_s3_action = action.service() == "s3";
        if resource == "*" && (!is_s3_action || action.lower() == LIST_BUCKETS) {
            return Ok(Self::default());
        }
        let not_an_arn = || invalid(format!("`{resource:.200}` is not a valid ARN"));
        let ArnRef { service, account, resource: name, .. } =
            ArnRef::parse(resource).ok_or_else(not_an_arn)?;
        if is_s3_action && service != "s3" {
            return Err(invalid(format!("{action} requires the ARN of a bucket or an object")));
        }
        if action.lower() == CREATE_BUCKET
            || (new_bucket == Some(resource) && NEW_BUCKET_ACTIONS.contains(&action.lower()))
        {
            return ResourceArn::parse(resource).map(|_| Self::default()).map_err(|_| not_an_arn());
        }
        // Only the registry names the owner of an S3 resource, whatever account is in the ARN.
        let is_bucket = service == "s3";
        let registered = view.directory.registered_resource(resource);
        if registered.map_or(is_bucket, |found| !found.is_active()) {
            let kind = if is_bucket { "bucket" } else { "resource" };
            let message = format!("The specified {kind} does not exist");
            return Err(ServiceError::new(Reason::NoSuchEntity, message).possibly_stale());
        }
        let owner = match registered {
            Some(found) => Some(found.owner()),
            None if account.is_empty() => None,
            None => Some(AccountId::in_arn(resource).ok_or_else(not_an_arn)?),
        };
        Ok(Self { owner, registered, is_kms_key: service == "kms" && name.starts_with("key/") })
    }
}

//! Requests for services other than S3: authenticate, look up, decide and forward.

mod deployer;
mod missing_keys;
mod policies;
mod registry;
mod sam;
mod stacks;
mod templates;

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission, Scope,
    registry::check_signature,
    s3::{Profile, kms::Object},
    signature::{PendingSignature, Signature},
};
use tidegate_mock_protocol::services::{
    BODY_BYTES_MAX, ErrorFormat, PassedProfiles, Plan, Probe, Request, Step, kms::KeySearch,
    placeholder_role,
};
use tidegate_proto::gateway::v1::SignedRequest;
use tokio::sync::OwnedMutexGuard;

use crate::{
    authorize::{self, Signer},
    body::{self, ClientBody, Response},
    config::PARTITION,
    delayed_iam::IamLookup,
    mock::{StackObserver, instance_profiles, kms, object_keys, place::Place, references},
    state::{Gateway, RequestContext, now},
};

/// An authenticated request, and the place where it runs.
struct Call<'a> {
    gateway: &'a Gateway,
    signer: &'a Signer,
    stack_observer: Option<&'a dyn StackObserver>,
    request_id: String,
    source_ip: String,
    /// The gateway's address, as the client knows it.
    origin: String,
    /// The service in the credential scope.
    service: &'a str,
    region: &'a str,
    /// The account of the request's resources.
    account: String,
    /// The request as it was received and decided, if it can change the registry.
    signed: Option<SignedRequest>,
}

/// Serves a request. `head` is the normalized form of `raw`. The caller encodes an error in the
/// service's format.
pub(crate) async fn handle(
    cx: &mut RequestContext,
    raw: &Parts,
    head: &Parts,
    signature: PendingSignature,
    body: &mut ClientBody,
    stack_observer: Option<&dyn StackObserver>,
) -> Result<Response, Error> {
    let body = body.read_all(BODY_BYTES_MAX).await?;
    let signature = signature.with_body(&body);
    let (gateway, credential) = (Arc::clone(&cx.gateway), &signature.credential);
    // The report of a race must name the operation of a request whose key is rejected.
    if gateway.config.delayed_iam.as_ref().is_some_and(|iam| iam.finds_races()) {
        let _reported_later = parse(cx, &credential.service, head, &body);
    }
    let signer = authorize::authenticate(cx, &signature).await?;
    let mut request = parse(cx, &credential.service, head, &body)?;
    let mut call = Call {
        gateway: &gateway,
        signer: &signer,
        stack_observer,
        request_id: cx.record.request_id.clone(),
        source_ip: cx.record.source_ip.clone(),
        origin: gateway.origin(&cx.peer),
        service: &credential.service,
        region: &credential.region,
        account: request.account(&signer.account_id)?,
        signed: None,
    };
    gateway.namespace.check(&call.account, call.region)?;
    call.name_stack(&mut request).await?;

    let format = ErrorFormat::new(call.service, head);
    let scope = Scope { partition: PARTITION, region: call.region, account: &signer.account_id };
    let mut step = request.resolve(scope)?;
    let mut mock_failure = None;
    loop {
        let passed = step.passed_profiles()?;
        let profiles = call.resolve_profiles(&mut step, passed.as_ref()).await?;
        step = match step {
            Step::Lookup(lookup) => {
                let response = call.fetch(lookup.request()?).await?;
                mock_failure =
                    mock_failure.or(call.place().lookup_failure(call.service, response.status()));
                lookup.resume(response.status(), response.body())?
            }
            Step::Failed(failure) => {
                call.authorize(cx, &signature, &failure.permissions, format).await?;
                return Err(explain(failure.error, mock_failure));
            }
            Step::Ready(plan) => {
                if plan.parsed.is_action_only(&plan.permissions) {
                    cx.record.action_only = true;
                    cx.require_development("A check by action only");
                }
                let _turn = call.wait_for_policy_changes(&plan).await;
                if plan.policy_operations.iter().any(|operation| operation.action.writes()) {
                    check_signature(Some(&signature), now())?;
                    cx.keep(raw, body);
                }
                cx.document.clone_from(&plan.parameters);
                call.authorize(cx, &signature, &plan.permissions, format).await?;
                call.signed = cx.signed.take();
                call.check_delayed_profiles(passed.as_ref())?;
                call.authorize_keys(cx, &signature, &plan).await?;
                call.check_references(cx, &signature, &plan.parsed).await?;
                call.create_placeholder_roles(&plan.permissions).await?;
                if let Some(request) = plan.parsed.for_stack() {
                    let templates = templates::Templates::new(&call, cx, &signature, head);
                    let execution =
                        Box::pin(call.execute_for_stack(&signature, templates, request));
                    return execution.await.map(body::buffered);
                }
                return call.execute(*plan, &profiles).await;
            }
        };
    }
}

/// Replaces an error that clients would retry if its cause is moto's failure in a look-up.
fn explain(error: Error, mock_failure: Option<Error>) -> Error {
    match mock_failure {
        Some(failure) if error.kind == ErrorKind::Unavailable => failure,
        _ => error,
    }
}

/// Parses a request, and notes its operation and whether it needs development mode.
fn parse(
    cx: &mut RequestContext,
    service: &str,
    head: &Parts,
    body: &Bytes,
) -> Result<Request, Error> {
    let gateway = Arc::clone(&cx.gateway);
    let mut request = gateway.config.services.parse(service, head, body)?;
    if gateway.upstream.profile == Profile::Moto {
        request.adapt_to_moto();
    }
    request.operation().clone_into(&mut cx.record.operation);
    cx.record.action_only = request.is_action_only(&[]);
    if let Some(feature) = request.development_feature() {
        cx.require_development(feature);
    }
    if gateway.config.services.requires_development(request.service()) {
        cx.require_development(format!("The service {}", request.service()));
    }
    Ok(request)
}

impl Call<'_> {
    /// Serializes policy changes from before their decision. Otherwise, a request could wait for
    /// the change that revokes its permission, and then undo it.
    async fn wait_for_policy_changes(&self, plan: &Plan) -> Option<OwnedMutexGuard<()>> {
        let arn = plan.policy_operations.first()?.edited_record()?;
        // The ARN itself is the lock of the registry entry, which is taken later.
        Some(self.gateway.locks.lock(&format!("decision {arn}")).await)
    }

    /// Fails unless the request may use all its permissions.
    async fn authorize(
        &self,
        cx: &mut RequestContext,
        signature: &Signature,
        permissions: &[Permission],
        format: ErrorFormat,
    ) -> Result<(), Error> {
        let mut decisions = authorize::decide(cx, Some(signature), permissions, None).await?;
        let missing = permissions.iter().filter(|permission| decisions.is_missing(permission));
        let unfinished: Vec<_> = missing.filter_map(|p| Probe::new(&p.resource)).collect();
        if !unfinished.is_empty() {
            // Another request is registering the resource, or a gateway crashed while it did.
            for resource in unfinished {
                self.finish_claim(resource).await?;
            }
            cx.record.permissions.clear();
            decisions = authorize::decide(cx, Some(signature), permissions, None).await?;
        }
        match permissions.iter().find(|permission| !decisions.permits(permission)) {
            Some(denied) if decisions.is_missing(denied) => {
                let message = format!("{} does not exist", denied.resource);
                Err(Error::new(ErrorKind::InvalidRequest, message))
            }
            Some(denied) => {
                if permissions.len() == 1
                    && Box::pin(self.allow_aws_managed_key(cx, &decisions, denied)).await?
                {
                    return Ok(());
                }
                self.report_missing_key(cx, &decisions, denied).await?;
                Err(format.denial(&self.signer.arn, denied, decisions.reason(denied)))
            }
            None => Ok(()),
        }
    }

    /// Fails unless an authorized request may use the keys of the data that it reads or writes.
    async fn authorize_keys(
        &self,
        cx: &mut RequestContext,
        signature: &Signature,
        plan: &Plan,
    ) -> Result<(), Error> {
        let scope = Scope { partition: PARTITION, region: self.region, account: &self.account };
        for key in kms::search(self.gateway, KeySearch::new(plan, scope)?).await? {
            Box::pin(kms::authorize(cx, signature, &self.signer.account_id, &key)).await?;
        }
        // Lambda reads code from S3 as the caller.
        if self.service == "lambda"
            && self.gateway.upstream.profile == Profile::Moto
            && let Some(code) = plan.permissions.iter().find(|p| p.action == "s3:GetObject")
            && let Some((_, path)) = code.resource.split_once(":::")
            && let Some((bucket, key)) = path.split_once('/')
        {
            let client = Some((signature, self.signer));
            Box::pin(object_keys::check_read(cx, client, Object::new(bucket, key))).await?;
        }
        Ok(())
    }

    /// Fails if Lambda would reject a reference in an authorized request.
    async fn check_references(
        &self,
        cx: &mut RequestContext,
        signature: &Signature,
        request: &Request,
    ) -> Result<(), Error> {
        let scope = Scope { partition: PARTITION, region: self.region, account: &self.account };
        let Some(mut found) = request.function_references(scope)? else { return Ok(()) };
        while let Some(lookup) = found.lookup()? {
            let response = self.place().look_up(self.service, lookup).await?;
            found.resume(response.status(), response.body())?;
        }
        Box::pin(references::check_function(cx, signature, &found)).await
    }

    /// Gives moto's own IAM the roles that an authorized request passes.
    async fn create_placeholder_roles(&self, permissions: &[Permission]) -> Result<(), Error> {
        if self.gateway.upstream.profile != Profile::Moto {
            return Ok(());
        }
        for permission in
            permissions.iter().filter(|p| p.action == "iam:PassRole" && !p.has_unknown_resource())
        {
            // The role usually exists already. If it cannot be created, moto rejects the request.
            self.place().fetch("iam", placeholder_role(&permission.resource)?).await?;
        }
        Ok(())
    }

    /// Replaces the instance profiles in a step's permissions with their roles. Returns their ARNs.
    async fn resolve_profiles(
        &self,
        step: &mut Step<'_>,
        passed: Option<&PassedProfiles>,
    ) -> Result<Vec<String>, Error> {
        if passed.is_none() {
            return Ok(Vec::new());
        }
        let Some(observer) = self.stack_observer else {
            let message = "Only the gateway of `tidegate dev` supports instance profiles.";
            return step
                .resolve_profiles(|_| Err(Error::service(400, "UnsupportedOperation", message)));
        };
        let account = observer.account(&self.signer.account_id).await?;
        step.resolve_profiles(|name| Ok(instance_profiles::find(&account, name)))
    }

    /// Fails if a profile, or its role, has not propagated to this request yet.
    fn check_delayed_profiles(&self, passed: Option<&PassedProfiles>) -> Result<(), Error> {
        let (Some(iam), Some(passed)) = (&self.gateway.config.delayed_iam, passed) else {
            return Ok(());
        };
        let lookup = IamLookup { request_id: &self.request_id, resources: passed.arns() };
        iam.check(lookup, &|find_account| {
            let account = self.signer.account_id.parse().ok().and_then(find_account);
            passed.check(|name| instance_profiles::find(account.as_ref()?, name))
        })
    }

    async fn execute(&self, plan: Plan, profiles: &[String]) -> Result<Response, Error> {
        if let (Some(first), Profile::Moto) = (profiles.first(), self.gateway.upstream.profile) {
            for arn in profiles {
                self.place().show_profile(arn).await?;
            }
            let (operation, response) = (plan.parsed.operation(), self.fetch(plan.request).await?);
            let response = self.place().finish_association(operation, first, response).await?;
            return Ok(body::buffered(response));
        }
        if let Some(missing) = &plan.missing_secrets {
            if !missing.needs_upstream() {
                return missing.respond(None, now()).map(body::buffered);
            }
            let mut response = self.fetch(plan.request).await?;
            if response.status().is_success() {
                response = missing.respond(Some(response.body().as_ref()), now())?;
            }
            return Ok(body::buffered(response));
        }
        if plan.parsed.operation() == "ReplicateSecretToRegions" {
            return self.replicate_secret(&plan).await.map(body::buffered);
        }
        if plan.policy_operations.is_empty() && !plan.parsed.returns_queue_urls() {
            return self.place().send(self.service, plan.request).await;
        }
        let mut response = self.execute_with_policies(&plan).await?;
        if response.status().is_success() && plan.parsed.returns_queue_urls() {
            self.rewrite_queue_urls(&plan.parsed, &mut response)?;
        }
        Ok(body::buffered(response))
    }

    fn rewrite_queue_urls(
        &self,
        request: &Request,
        response: &mut http::Response<Bytes>,
    ) -> Result<(), Error> {
        let prefix = format!("{}/{}", self.origin, self.account);
        let body = request.rewrite_queue_urls(response.body(), &prefix, &self.request_id)?;
        replace_body(response, body);
        Ok(())
    }

    fn place(&self) -> Place<'_> {
        Place { gateway: self.gateway, account: &self.account, region: self.region }
    }

    async fn fetch(&self, request: http::Request<Bytes>) -> Result<http::Response<Bytes>, Error> {
        self.place().fetch(self.service, request).await
    }
}

fn replace_body(response: &mut http::Response<Bytes>, body: Bytes) {
    response.headers_mut().remove("x-amz-crc32");
    *response.body_mut() = body;
}

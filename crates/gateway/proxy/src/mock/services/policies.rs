//! Operations that read or affect a resource policy. ADR 30 explains the order of the steps.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, ErrorKind, s3::Profile};
use tidegate_mock_protocol::services::{
    ParameterTags, Plan, PolicyAction, Probe, Request, key_policy, secret_replicas,
};
use tidegate_model::{check_resource_policy, registered_resource::ResourceArn};
use tidegate_policy::{PolicyKind, aws};
use tidegate_policy_analysis::checks::{self, CheckError, CheckResult};

use super::{Call, registry::Entry, replace_body};
use crate::{delayed_iam::check_delayed_principals, mock::place::Place};

type Response = http::Response<Bytes>;

impl Call<'_> {
    /// Executes an authorized request, and keeps the registry in step with the upstream.
    pub(super) async fn execute_with_policies(&self, plan: &Plan) -> Result<Response, Error> {
        use PolicyAction as Action;
        let Some(operation) = plan.policy_operations.first() else {
            return self.forward(plan).await;
        };
        let action = &operation.action;
        match (action, operation.resource.as_deref().and_then(Probe::new)) {
            (Action::CreateResource(policy), None) if self.service == "kms" => {
                self.create_key(plan, policy.as_deref()).await
            }
            (Action::CreateResource(policy), Some(resource)) => {
                self.create(plan, resource, action, policy.as_deref()).await
            }
            (Action::DeleteResource, _) => self.delete(plan).await,
            (Action::GetAttributes, Some(resource)) => self.get_attributes(plan, resource).await,
            (Action::CreateResource(_) | Action::GetAttributes | Action::ScheduleDeletion, _) => {
                self.forward(plan).await
            }
            (Action::Get, Some(resource)) => {
                self.require_existing(resource).await?;
                let policy = self.enforced_policy(resource).await?;
                let id = &self.request_id;
                plan.parsed.policy_response(resource.arn(), action, policy.as_deref(), id)
            }
            (_, Some(resource)) => self.change(plan, resource, action).await,
            (_, None) => {
                let message = "The gateway does not support policies for this type of resource";
                Err(Error::new(ErrorKind::NotImplemented, message))
            }
        }
    }

    async fn forward(&self, plan: &Plan) -> Result<Response, Error> {
        self.fetch(plan.request.clone()).await
    }

    async fn exists(&self, resource: Probe<'_>) -> Result<bool, Error> {
        self.place().has(self.service, resource).await
    }

    async fn require_existing(&self, resource: Probe<'_>) -> Result<(), Error> {
        if self.exists(resource).await? { Ok(()) } else { Err(resource.not_found()) }
    }

    async fn get_attributes(&self, plan: &Plan, resource: Probe<'_>) -> Result<Response, Error> {
        let mut response = self.forward(plan).await?;
        if response.status().is_success() {
            let (policy, id) = (self.enforced_policy(resource).await?, &self.request_id);
            let (body, arn) = (response.body(), resource.arn());
            let body = plan.parsed.rewrite_attributes(body, arn, policy.as_deref(), id)?;
            replace_body(&mut response, body);
        }
        Ok(response)
    }

    /// Replaces, edits or deletes the policy of an existing resource.
    async fn change(
        &self,
        plan: &Plan,
        resource: Probe<'_>,
        action: &PolicyAction,
    ) -> Result<Response, Error> {
        let request = &plan.parsed;
        let mut entry = self.entry(resource).await?;
        self.require_existing(resource).await?;
        let policy = request.next_policy(resource, action, entry.policy())?;
        if let Some(policy) = &policy {
            self.validate(request, resource.registered_arn(), policy).await?;
            if self.service == "secretsmanager"
                && let Err(error) = secret_replicas::check_policy(policy)
                && secret_replicas::exist(self.fetch(resource.request()?).await?.body())?
            {
                return Err(error);
            }
        }
        // This operation can set other attributes as well.
        let response = if request.operation() == "SetQueueAttributes" {
            self.forward(plan).await?
        } else {
            request.policy_response(resource.arn(), action, policy.as_deref(), &self.request_id)?
        };
        if response.status().is_success() {
            self.store(&mut entry, policy).await?;
        }
        Ok(response)
    }

    /// Creates a resource whose ARN is known. It never exists without its policy, or with that of
    /// an earlier resource.
    async fn create(
        &self,
        plan: &Plan,
        resource: Probe<'_>,
        action: &PolicyAction,
        requested: Option<&str>,
    ) -> Result<Response, Error> {
        if let Some(policy) = requested {
            self.validate(&plan.parsed, resource.arn(), policy).await?;
        }
        let mut entry = self.entry(resource).await?;
        if let Some(untagged) = plan.parsed.without_queue_tags()?
            && self.exists(resource).await?
        {
            return self.fetch(untagged).await;
        }
        if (requested.is_none() && !entry.is_registered()) || self.exists(resource).await? {
            return self.forward(plan).await;
        }
        let policy = plan.parsed.next_policy(resource, action, entry.policy())?;
        self.store(&mut entry, policy).await?;
        let response = self.forward(plan).await?;
        if !response.status().is_success() {
            log_failure(resource, self.clean_up(&plan.parsed, resource, entry).await);
        }
        Ok(response)
    }

    /// Creates a KMS key, which cannot be used until it has a policy.
    async fn create_key(&self, plan: &Plan, requested: Option<&str>) -> Result<Response, Error> {
        if let Some(policy) = requested {
            let placeholder = format!("arn:aws:kms:{}:{}:key/new", self.region, self.account);
            self.validate(&plan.parsed, &placeholder, policy).await?;
        }
        self.require_new_replica(plan).await?;
        let response = self.forward(plan).await?;
        if response.status().is_success() {
            let arn = plan.parsed.created_key(response.body())?;
            let is_own = ArnRef::parse(&arn).is_some_and(|arn| arn.account == self.account);
            let key = Probe::new(&arn).filter(|_| is_own).ok_or_else(|| {
                Error::new(
                    ErrorKind::Unavailable,
                    "The upstream created the key in another account",
                )
            })?;
            // Replicating a key again must not replace the replica's policy.
            let mut entry = self.entry(key).await?;
            if entry.policy().is_none() {
                self.store(&mut entry, Some(key_policy(&arn, requested))).await?;
            }
        }
        Ok(response)
    }

    /// Fails if the destination of `ReplicateKey` has the key. moto would replace it.
    async fn require_new_replica(&self, plan: &Plan) -> Result<(), Error> {
        let Some((region, source)) = plan.parsed.replica_region()?.zip(plan.permissions.first())
        else {
            return Ok(());
        };
        self.gateway.namespace.check(&self.account, region)?;
        let arn = source.resource.replacen(self.region, region, 1);
        let Some(replica) = Probe::new(&arn) else { return Ok(()) };
        let destination = Place { region, ..self.place() };
        if destination.has("kms", replica).await? {
            let kind = ErrorKind::Service(400, "AlreadyExistsException");
            return Err(Error::new(kind, format!("{arn} already exists")));
        }
        Ok(())
    }

    /// Adds replicas to a secret. Its policy cannot change in the meantime.
    pub(super) async fn replicate_secret(&self, plan: &Plan) -> Result<Response, Error> {
        let secret = plan.permissions.first().and_then(|first| Probe::new(&first.resource));
        let Some(secret) = secret else { return self.forward(plan).await };
        let entry = self.entry(secret).await?;
        entry.policy().map_or(Ok(()), secret_replicas::check_policy)?;
        self.forward(plan).await
    }

    /// Forwards a deletion, and removes the tags that moto would keep.
    async fn delete_with_tags(&self, plan: &Plan) -> Result<Response, Error> {
        if self.service != "ssm" || self.gateway.upstream.profile != Profile::Moto {
            return self.forward(plan).await;
        }
        let arns = plan.policy_operations.iter().filter_map(|o| o.resource.as_deref());
        // Sorted, so that two requests cannot wait for each other's locks.
        let parameters: BTreeMap<_, _> =
            arns.filter_map(|arn| Some((arn, ParameterTags::new(Probe::new(arn)?)?))).collect();
        let mut removals = Vec::new();
        for (arn, tags) in parameters {
            let guard = self.gateway.locks.lock(arn).await;
            removals.push((tags.removal(&self.fetch(tags.list_request()?).await?)?, guard));
        }
        let response = self.forward(plan).await?;
        for (requests, _guard) in removals {
            for request in requests {
                if !self.fetch(request).await?.status().is_success() {
                    break;
                }
            }
        }
        Ok(response)
    }

    async fn delete(&self, plan: &Plan) -> Result<Response, Error> {
        let response = self.delete_with_tags(plan).await?;
        let arns = plan.policy_operations.iter().filter_map(|o| o.resource.as_deref());
        for resource in arns.filter_map(Probe::new).collect::<Vec<_>>() {
            let result = match self.entry(resource).await {
                Ok(entry) => self.clean_up(&plan.parsed, resource, entry).await,
                Err(error) => Err(error),
            };
            log_failure(resource, result);
        }
        Ok(response)
    }

    /// Removes a resource's policy if the upstream does not have the resource.
    async fn clean_up(
        &self,
        request: &Request,
        resource: Probe<'_>,
        mut entry: Entry<'_>,
    ) -> Result<(), Error> {
        if !entry.is_registered() || self.exists(resource).await? {
            return Ok(());
        }
        let policy =
            request.next_policy(resource, &PolicyAction::DeleteResource, entry.policy())?;
        self.store(&mut entry, policy).await
    }

    /// Makes the registry's checks, and those of the service, before anything changes.
    async fn validate(&self, request: &Request, arn: &str, policy: &str) -> Result<(), Error> {
        let resource = ResourceArn::parse(arn)
            .map_err(|_| request.policy_error("A resource with this name cannot have a policy"))?;
        check_resource_policy(&resource, policy)
            .map_err(|rejection| request.policy_error(&rejection.message))?;
        aws::check(policy, PolicyKind::Resource)
            .map_err(|error| request.policy_error(error.aws_message()))?;
        self.check_policy(request, arn, policy).await?;
        let iam = self.gateway.config.delayed_iam.as_deref();
        check_delayed_principals(iam, &self.request_id, arn, policy, |details| {
            request.policy_error(details)
        })?;
        request.check_lockout(arn, policy, &self.signer.arn, &self.signer.user_id)?;
        if request.blocks_public_policy() && !is_private(policy.to_owned()).await {
            let message = "The resource policy grants broad access to the secret";
            return Err(Error::new(ErrorKind::Service(400, "PublicPolicyException"), message));
        }
        Ok(())
    }
}

/// Returns whether a policy is proved to grant no public access.
async fn is_private(policy: String) -> bool {
    let check = move || checks::no_public_access(&policy, "AWS::SecretsManager::Secret", &|| true);
    let result = tokio::task::spawn_blocking(check).await;
    matches!(result, Ok(Ok(CheckResult::Pass) | Err(CheckError::NoAllowStatement)))
}

/// A policy that is left behind is removed when the resource is created or deleted again.
fn log_failure(resource: Probe<'_>, result: Result<(), Error>) {
    if let Err(error) = result {
        tracing::warn!(arn = resource.arn(), %error, "failed to remove a resource policy");
    }
}

//! Reads and writes the policies of resources other than buckets. Only a resource that has a policy
//! is registered.

use tidegate_client::CallError;
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_mock_protocol::services::{Probe, Request};
use tidegate_model::registered_resource::ResourceArn;
use tidegate_proto::{common::v1::ErrorReason, resource::v1 as pb};
use tokio::sync::OwnedMutexGuard;

use super::Call;

/// A resource's current registration, which no other request of this gateway can change.
pub(super) struct Entry<'a> {
    arn: &'a str,
    registration: Option<pb::Resource>,
    _guard: OwnedMutexGuard<()>,
}

impl Entry<'_> {
    pub(super) fn is_registered(&self) -> bool {
        self.registration.is_some()
    }

    pub(super) fn policy(&self) -> Option<&str> {
        self.registration.as_ref().map(|found| found.policy.as_str()).filter(|p| !p.is_empty())
    }
}

/// Builds a request that changes a registration.
macro_rules! change {
    ($message:ident, $signed:expr, $found:expr $(, $field:ident: $value:expr)*) => {
        pb::$message {
            arn: $found.arn.clone(),
            account_id: $found.account_id.clone(),
            claim_id: $found.claim_id.clone(),
            signed_request: $signed,
            $($field: $value,)*
            request_id: String::new(),
        }
    };
}

impl Call<'_> {
    /// Returns the policy that this gateway's decisions use.
    pub(super) async fn enforced_policy(
        &self,
        resource: Probe<'_>,
    ) -> Result<Option<String>, Error> {
        let found = self.registration(resource.registered_arn(), false).await?;
        Ok(found.map(|found| found.policy).filter(|policy| !policy.is_empty()))
    }

    /// Locks a resource and reads its registration.
    pub(super) async fn entry<'r>(&self, resource: Probe<'r>) -> Result<Entry<'r>, Error> {
        let arn = resource.registered_arn();
        let guard = self.gateway.locks.lock(arn).await;
        Ok(Entry { arn, registration: self.registration(arn, true).await?, _guard: guard })
    }

    /// Sets a resource's policy, or removes it together with the registration.
    pub(super) async fn store(
        &self,
        entry: &mut Entry<'_>,
        policy: Option<String>,
    ) -> Result<(), Error> {
        let nodes = &self.gateway.nodes;
        let Some(policy) = policy else {
            if let Some(found) = entry.registration.take() {
                let request = change!(
                    ReleaseResourceRequest, self.signed.clone(), found,
                    only_if_pending: false, keep_reserved: false,
                    extend_reservation: false, suspend_uploads: false
                );
                nodes.write(request).await.map_err(|error| self.write_failed(&error))?;
            }
            return Ok(());
        };
        let found = match entry.registration.take() {
            Some(found) => found,
            None => self.claim(entry.arn).await?,
        };
        self.activate(&found).await?;
        let request = change!(
            PutResourcePolicyRequest, self.signed.clone(), found,
            policy: policy.clone(), validate_only: false
        );
        nodes.write(request).await.map_err(|error| self.write_failed(&error))?;
        entry.registration = Some(pb::Resource { policy, state: "ACTIVE".to_owned(), ..found });
        Ok(())
    }

    /// Asks a node to validate a policy, including its principals and actions, so that the request
    /// can fail before it changes the upstream.
    pub(super) async fn check_policy(
        &self,
        request: &Request,
        arn: &str,
        policy: &str,
    ) -> Result<(), Error> {
        let check = pb::PutResourcePolicyRequest {
            arn: arn.to_owned(),
            account_id: self.account.clone(),
            policy: policy.to_owned(),
            validate_only: true,
            ..Default::default()
        };
        self.gateway.nodes.write(check).await.map(drop).map_err(|error| match &error {
            CallError::Rpc { status, .. }
                if error.kind() == ErrorReason::MalformedPolicyDocument =>
            {
                request.policy_error(status.message())
            }
            _ => self.write_failed(&error),
        })
    }

    /// Activates an unfinished claim. It has no policy and its owner is in the ARN, so this gives
    /// the same access as if there were no claim.
    pub(super) async fn finish_claim(&self, resource: Probe<'_>) -> Result<(), Error> {
        match self.registration(resource.registered_arn(), true).await? {
            Some(found) => self.activate(&found).await,
            None => Ok(()),
        }
    }

    async fn registration(
        &self,
        arn: &str,
        is_strong: bool,
    ) -> Result<Option<pb::Resource>, Error> {
        if ResourceArn::parse(arn).is_err() {
            return Ok(None);
        }
        self.gateway.nodes.resource(arn, is_strong).await
    }

    async fn claim(&self, arn: &str) -> Result<pb::Resource, Error> {
        let request = pb::ClaimResourceRequest {
            arn: arn.to_owned(),
            account_id: self.account.clone(),
            signed_request: self.signed.clone(),
            request_id: String::new(),
        };
        let response = self.gateway.nodes.write(request).await;
        response.map_err(|error| self.write_failed(&error))?.resource.ok_or_else(conflict)
    }

    async fn activate(&self, found: &pb::Resource) -> Result<(), Error> {
        let (nodes, failed) = (&self.gateway.nodes, |error| self.write_failed(&error));
        if found.state != "ACTIVE" {
            let confirm = change!(
                ConfirmResourceClaimRequest, None, found, renew: false, store_id: String::new()
            );
            nodes.write(confirm).await.map_err(failed)?;
            let activate = change!(
                ActivateResourceRequest, None, found,
                store_id: String::new(), store_creation_date: String::new()
            );
            nodes.write(activate).await.map_err(failed)?;
        }
        Ok(())
    }

    fn write_failed(&self, error: &CallError) -> Error {
        match error.kind() {
            ErrorReason::LimitExceeded => Error::new(
                ErrorKind::Service(400, "LimitExceededException"),
                "The account has reached its limit for resources with policies, or for their size",
            ),
            ErrorReason::NoSuchEntity
            | ErrorReason::UnmodifiableEntity
            | ErrorReason::ConcurrentModification => conflict(),
            _ => self.gateway.nodes.unavailable(error),
        }
    }
}

fn conflict() -> Error {
    Error::new(ErrorKind::Unavailable, "Another request changed the resource. Please try again.")
}

//! The features that only an AWS mock needs: services other than S3, their links to S3, and stacks.
//!
//! This is the I/O shell around [`tidegate_mock_protocol`]. Only `server` imports it. Requests
//! reach it through the [`Mock`] that [`attach`] returns, and a real store has none.

mod actor;
mod findings;
mod instance_profiles;
mod key_lookup;
mod kms;
mod notifications;
mod object_keys;
mod place;
mod references;
mod services;
mod stacks;

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use parking_lot::Mutex;
use tidegate_gateway_protocol::{
    s3::{Forward, Profile, kms::UploadKeys},
    signature::{PendingSignature, Signature},
};
use tidegate_mock_protocol::services::{StackRequest, inventory::Finding};
use tidegate_model::AccountState;

pub(crate) use self::findings::search as findings;
pub use self::stacks::{DevAccounts, StackCopier};
use crate::{
    authorize::Signer,
    body::{ClientBody, Response},
    missing_keys::MissingKeys,
    namespace::Namespace,
    state::{Gateway, Mock, Pending, RequestContext},
};

/// The upstream's response to a request that is in progress.
pub(crate) type Execution<'a> = Pending<'a, http::Response<Bytes>>;

/// Acts before and after each authorized request for a stack.
pub(crate) trait StackObserver: Send + Sync {
    /// Runs `execution`, which sends `request` to an account and region of the upstream.
    fn observe<'a>(
        &'a self,
        place: place::Place<'a>,
        request: &'a StackRequest,
        execution: Execution<'a>,
    ) -> Execution<'a>;

    /// Returns the latest state of an account, which has its instance profiles.
    fn account<'a>(&'a self, id: &'a str) -> Pending<'a, AccountState>;

    /// Keeps a finding about a deployment, even after its stack is deleted.
    fn add_finding(&self, finding: Finding);
}

/// The state that all requests to a mock share.
struct MockState {
    stack_observer: Option<Arc<dyn StackObserver>>,
    upload_keys: Mutex<UploadKeys>,
}

/// Returns the entry to this module, or `None` unless the upstream is moto or the operator has
/// assigned its other services to an account.
pub(crate) fn attach(
    profile: Profile,
    namespace: &Namespace,
    copier: Option<Arc<StackCopier>>,
) -> Option<Box<dyn Mock>> {
    if profile != Profile::Moto && *namespace == Namespace::Unassigned {
        return None;
    }
    let stack_observer = copier.map(|copier| copier as Arc<dyn StackObserver>);
    Some(Box::new(MockState { stack_observer, upload_keys: Mutex::default() }))
}

impl Mock for MockState {
    fn serve<'a>(
        &'a self,
        cx: &'a mut RequestContext,
        raw: &'a Parts,
        head: &'a Parts,
        signature: PendingSignature,
        body: &'a mut ClientBody,
    ) -> Pending<'a, Response> {
        Box::pin(services::handle(cx, raw, head, signature, body, self.stack_observer.as_deref()))
    }

    fn supply_keys<'a>(&self, gateway: &'a Gateway, missing: MissingKeys<'a>) -> Pending<'a, ()> {
        Box::pin(key_lookup::supply(gateway, missing))
    }

    fn check_object_keys<'a>(
        &'a self,
        cx: &'a mut RequestContext,
        client: Option<(&'a Signature, &'a Signer)>,
        forward: &'a mut Forward,
    ) -> Pending<'a, ()> {
        Box::pin(object_keys::check(cx, client, forward, &self.upload_keys))
    }

    fn note_upload(&self, forward: &Forward, created: &http::Response<Bytes>) {
        self.upload_keys.lock().insert(forward, created);
    }

    fn put_notifications<'a>(
        &self,
        cx: &'a mut RequestContext,
        forward: &'a Forward,
        owner: &'a str,
        is_owner: bool,
    ) -> Pending<'a, http::Response<Bytes>> {
        Box::pin(notifications::put(cx, forward, owner, is_owner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_real_store_has_no_mock() {
        let is_attached =
            |profile, namespace: &Namespace| attach(profile, namespace, None).is_some();
        for profile in [Profile::UNPROBED, Profile::Garage, Profile::Minio, Profile::SeaweedFs] {
            assert!(!is_attached(profile, &Namespace::Unassigned));
        }
        let assigned = Namespace::Shared { account: "123456789012".into(), region: None };
        assert!(is_attached(Profile::UNPROBED, &assigned));
        assert!(is_attached(Profile::Moto, &Namespace::Unassigned));
    }
}

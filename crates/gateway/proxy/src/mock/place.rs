//! Sends the gateway's requests to one account and region of a mock.

use bytes::Bytes;
use http::{Request, StatusCode};
use tidegate_gateway_protocol::{Error, Scope, s3::Profile, signature::Destination};
use tidegate_mock_protocol::{failure, services::Probe, stacks::Reply};

use crate::{
    body::Response,
    namespace::{Namespace, in_account},
    state::Gateway,
};

/// An account and region that the upstream serves, according to [`Namespace::check`].
#[derive(Clone, Copy)]
pub(crate) struct Place<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) account: &'a str,
    pub(crate) region: &'a str,
}

impl<'a> Place<'a> {
    pub(crate) fn new(gateway: &'a Gateway, scope: Scope<'a>) -> Self {
        Self { gateway, account: scope.account, region: scope.region }
    }

    /// Sends a request to one of the upstream's services. The response is streamed.
    pub(crate) async fn send(
        self,
        service: &str,
        mut request: Request<Bytes>,
    ) -> Result<Response, Error> {
        let Gateway { namespace, upstream, .. } = self.gateway;
        if *namespace == Namespace::Separate {
            request = in_account(request, self.account)?;
        }
        let destination = Destination { region: self.region, service, ..upstream.s3() };
        upstream.send_to(request, destination).await
    }

    /// Like [`Self::send`], but reads the whole response.
    pub(crate) async fn fetch(
        self,
        service: &str,
        request: Request<Bytes>,
    ) -> Result<http::Response<Bytes>, Error> {
        self.gateway.upstream.collect(self.send(service, request).await?).await
    }

    /// Like [`Self::fetch`], for a look-up that a client's request cannot do without.
    pub(crate) async fn look_up(
        self,
        service: &str,
        request: Request<Bytes>,
    ) -> Result<http::Response<Bytes>, Error> {
        let response = self.fetch(service, request).await?;
        self.lookup_failure(service, response.status()).map_or(Ok(response), Err)
    }

    /// Returns the error for a look-up if the upstream is moto, and a retry would fail as well.
    pub(crate) fn lookup_failure(self, service: &str, status: StatusCode) -> Option<Error> {
        let is_moto = self.gateway.upstream.profile == Profile::Moto;
        if is_moto { failure::for_lookup(service, status) } else { None }
    }

    /// Calls an operation in the Query protocol. Returns `None` if the entity does not exist.
    pub(crate) async fn query(
        self,
        service: &str,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> Result<Option<Reply>, Error> {
        let request = Reply::request(service, action, parameters)?;
        Reply::read(action, &self.fetch(service, request).await?)
    }

    /// Returns whether `service` has the resource.
    pub(crate) async fn has(self, service: &str, resource: Probe<'_>) -> Result<bool, Error> {
        let response = self.look_up(service, resource.request()?).await?;
        resource.exists(response.status(), response.body())
    }
}

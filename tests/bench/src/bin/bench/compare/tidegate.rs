//! A client for Tidegate's decision API, as served by a node, an agent or the echo server.

use std::sync::Arc;

use tidegate_bench::{BoxError, Cluster};
use tidegate_client::{Client, Operation};
use tidegate_proto::decision::v1::{
    AuthorizationRequest, AuthorizeRequest, BatchAuthorizeRequest, ContextEntry, Decision, Effect,
};
use tonic::{Request, transport::Channel};

use super::{
    accounts::{Account, USERS_PER_ACCOUNT, put_policy, user_policy, write},
    engine::{CONNECTIONS, Call, Engine, for_task, unary},
    workload::{Case, project_name, team_name, user_name},
};

/// Connections to one server.
#[derive(Clone)]
pub(super) struct Tidegate {
    /// The connections for decisions.
    pub(super) channels: Arc<[Channel]>,
    /// Each account, with a connection to a node as its application.
    pub(super) accounts: Vec<(Account, Client)>,
    /// The kind of server at the other end of `channels`.
    pub(super) server: Server,
}

/// A server of the decision API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Server {
    Node,
    /// It authenticates callers by socket permissions, so requests are not signed.
    Agent,
    Echo,
}

/// Returns the request for a case.
pub(super) fn request(account: &Account, case: &Case) -> AuthorizationRequest {
    let context = [
        ("aws:SourceIp", case.source_ip()),
        ("aws:MultiFactorAuthPresent", case.has_mfa.to_string()),
        ("aws:ResourceTag/team", team_name(case.project)),
        ("aws:ResourceTag/classification", case.classification().to_owned()),
    ];
    let context = context.map(|(key, value)| ContextEntry { key: key.into(), values: vec![value] });
    AuthorizationRequest {
        principal: format!("arn:aws:iam::{}:user/{}", account.id, user_name(case.user)),
        action: format!("docs:{}", case.action),
        resource: format!("arn:aws:docs:::{}/{}", project_name(case.project), case.document),
        context: context.into(),
        ..AuthorizationRequest::default()
    }
}

/// Returns whether a decision is an allow. An error does not count as a deny.
pub(super) fn is_allowed(decision: &Decision) -> Result<bool, BoxError> {
    match decision.effect() {
        Effect::Unspecified => Err(format!("no decision: {:?}", decision.error).into()),
        effect => Ok(effect == Effect::Allow),
    }
}

impl Tidegate {
    /// Connects to a node.
    pub(super) async fn connect(
        cluster: &Cluster,
        node: u64,
        accounts: &[Account],
    ) -> Result<Self, BoxError> {
        let mut channels = Vec::new();
        for _ in 0..CONNECTIONS {
            channels.push(cluster.client(node).await?.channel());
        }
        let client = cluster.client(node).await?;
        let with_client = |account: &Account| {
            (account.clone(), client.with_credentials(account.credentials.clone()))
        };
        let accounts = accounts.iter().map(with_client).collect();
        Ok(Self { channels: channels.into(), accounts, server: Server::Node })
    }

    /// Returns a user's account and its client.
    pub(super) fn account(&self, user: usize) -> Result<&(Account, Client), BoxError> {
        Ok(self.accounts.get(user / USERS_PER_ACCOUNT).ok_or("no account")?)
    }

    /// Signs a message now, so that a measurement includes only the verification.
    fn call<O: Operation + 'static>(
        &self,
        signer: &Client,
        message: O,
        results: fn(O::Response) -> Result<Vec<bool>, BoxError>,
    ) -> Result<Call, BoxError> {
        let request = match self.server {
            Server::Node | Server::Echo => signer.sign(O::PATH, message)?,
            Server::Agent => Request::new(message),
        };
        let (channels, (metadata, _, message)) = (Arc::clone(&self.channels), request.into_parts());
        Ok(Box::new(move |task| {
            let (channel, mut request) = (for_task(&channels, task), Request::new(message.clone()));
            request.metadata_mut().clone_from(&metadata);
            Box::pin(async move { results(unary(channel?, O::PATH, request).await?) })
        }))
    }
}

#[tonic::async_trait]
impl Engine for Tidegate {
    fn prepare(&self, cases: &[Case]) -> Result<Call, BoxError> {
        let (account, signer) = self.account(cases.first().ok_or("no case")?.user)?;
        if let [case] = cases {
            let request = Some(request(account, case));
            return self.call(
                signer,
                AuthorizeRequest { request, consistency: None },
                |response| Ok(vec![is_allowed(&response.decision.unwrap_or_default())?]),
            );
        }
        let requests = cases.iter().map(|case| request(account, case)).collect();
        self.call(signer, BatchAuthorizeRequest { requests, consistency: None }, |response| {
            response.decisions.iter().map(is_allowed).collect()
        })
    }

    async fn write(&self, user: usize, revision: usize) -> Result<(), BoxError> {
        if self.server != Server::Echo {
            let request = put_policy(user_name(user), user_policy(user, revision));
            write(&self.account(user)?.1, request).await?;
        }
        Ok(())
    }

    fn evaluates(&self) -> bool {
        self.server != Server::Echo
    }
}

/// A node's gRPC health check. It uses the same connections as a decision, but has no signature and
/// bypasses the request pipeline.
pub(super) struct HealthCheck(pub(super) Tidegate);

#[tonic::async_trait]
impl Engine for HealthCheck {
    fn prepare(&self, _: &[Case]) -> Result<Call, BoxError> {
        let channels = Arc::clone(&self.0.channels);
        Ok(Box::new(move |task| {
            let channel = for_task(&channels, task);
            Box::pin(async move {
                unary::<(), ()>(channel?, "/grpc.health.v1.Health/Check", Request::new(())).await?;
                Ok(vec![true])
            })
        }))
    }

    async fn write(&self, user: usize, revision: usize) -> Result<(), BoxError> {
        self.0.write(user, revision).await
    }

    fn has_batches(&self) -> bool {
        false
    }

    fn evaluates(&self) -> bool {
        false
    }
}

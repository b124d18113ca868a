//! The node interface that console pages use, scoped to one signed-in user and one request.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{header, request::Parts};
use tidegate_api::{Api, Queue, request::Source, sign_in::ConsoleUser};
use tidegate_authn::normalize_password;
use tidegate_base::UnixMillis;
use tidegate_cluster::Cluster;
use tidegate_console::node::{
    AccessKey, ConsoleError, Endpoints, ExplainedDecision, IamResponse, Node, OrganizationRead,
    OrganizationSnapshot, Permission, PermissionHint, ReplicationState, Snapshot, TargetNode,
    Viewer,
};
use tidegate_model::{Collection, EntityKind};
use tidegate_service::{AuthorizationRequest, is_operator};

use super::history::History;
use crate::sign_in::BrowserRequest;

/// Acts on behalf of a signed-in user.
pub(super) struct ConsoleAgent<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) cluster: &'a Cluster,
    pub(super) history: &'a Arc<History>,
    pub(super) request: &'a BrowserRequest,
    pub(super) user: &'a ConsoleUser,
    /// The browser's request without `Referer`. A page's signed requests have none, and its direct
    /// reads must have the same condition keys.
    pub(super) parts: Parts,
}

impl<'a> ConsoleAgent<'a> {
    pub(super) fn new(
        api: &'a Arc<Api>,
        history: &'a Arc<History>,
        browser_request: &'a BrowserRequest,
        user: &'a ConsoleUser,
    ) -> Self {
        let mut parts = browser_request.parts.clone();
        parts.headers.remove(header::REFERER);
        Self { api, cluster: &api.cluster, history, request: browser_request, user, parts }
    }

    /// Returns the browser's connection, which every request of the page is attributed to.
    pub(super) fn source(&self) -> Source {
        Source::direct(Some(&self.request.peer))
    }
}

impl Node for ConsoleAgent<'_> {
    fn viewer(&self) -> Viewer {
        let (view, caller) = (self.cluster.views.load(), &self.user.caller);
        let now = self.cluster.platform.wall();
        let own_session = caller.state.own_session(&caller.reference, now.0);
        let requires_mfa =
            own_session.is_some_and(|session| caller.state.requires_mfa(&session.entity, now.0));
        Viewer {
            membership: caller.membership.clone(),
            principal: caller.resolved.principal.clone(),
            account: caller.account,
            partition: caller.state.partition().to_owned(),
            has_own_sign_in: own_session.is_some(),
            display_name: own_session.map_or_default(|own| own.display_name.clone()),
            mfa_devices_min: usize::from(requires_mfa),
            is_operator: is_operator(&view, caller),
            is_development: Cluster::is_development(&view),
            services: caller.state.service_definitions().clone(),
            allow_unknown_actions: self.cluster.config.allow_unknown_actions,
            key_age_days_max: caller.state.controls().key_age_days_max,
            now,
            switched_role: self.user.switched_role.clone(),
            console_url: self.cluster.config.console.url.clone(),
            storage_url: self.cluster.config.console.storage_url.clone(),
        }
    }

    fn iam(&self, form: String) -> BoxFuture<'_, Result<IamResponse, ConsoleError>> {
        Box::pin(self.call_iam(None, "/", form))
    }

    fn iam_with_key<'a>(
        &'a self,
        key: AccessKey<'a>,
        form: String,
    ) -> BoxFuture<'a, Result<IamResponse, ConsoleError>> {
        Box::pin(self.call_iam(Some(key), "/", form))
    }

    fn grpc<'a>(
        &'a self,
        target: TargetNode,
        path: &'a str,
        message: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, ConsoleError>> {
        Box::pin(self.call_grpc(target, path, message))
    }

    fn permission_hint(&self, action: &str, arn: Option<&str>) -> PermissionHint {
        self.predict(action, arn)
    }

    fn has_permission(&self, permission: &Permission) -> bool {
        self.check(permission)
    }

    fn depends_on(&self, arn: &str, id: &str) -> bool {
        super::permissions::depends_on(&self.user.caller, arn, id)
    }

    fn has_recent_sign_in(&self, margin: Duration) -> bool {
        let (caller, now) = (&self.user.caller, self.cluster.platform.wall().0);
        let then = now.saturating_add(margin.as_secs().saturating_mul(1_000));
        tidegate_model::sign_in::sign_in_session_name(&caller.reference.lineage)
            .and_then(|name| caller.state.sign_in_session(&name, now))
            .is_none_or(|session| session.is_fresh(then))
    }

    fn iam_strong(&self, form: String) -> BoxFuture<'_, Result<IamResponse, ConsoleError>> {
        Box::pin(self.call_iam(None, "/strong", form))
    }

    fn snapshot(
        &self,
        operation: &'static str,
        collection: Option<Collection>,
    ) -> BoxFuture<'_, Result<Snapshot, ConsoleError>> {
        Box::pin(self.read_account(operation, collection))
    }

    fn organization(
        &self,
        read: OrganizationRead,
    ) -> BoxFuture<'_, Result<Option<OrganizationSnapshot>, ConsoleError>> {
        Box::pin(self.read_organization(read))
    }

    fn explain<'a>(
        &'a self,
        request: AuthorizationRequest<'a>,
        positions: &'a [u64],
    ) -> BoxFuture<'a, Result<ExplainedDecision, ConsoleError>> {
        Box::pin(self.explain_request(request, positions))
    }

    fn replication_state<'a>(&'a self, token: &'a str) -> BoxFuture<'a, ReplicationState> {
        Box::pin(self.replication_status(token))
    }

    fn compute(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let (queues, tenancy) =
                (&self.api.limits.queues, self.api.tenancy(self.user.caller.account));
            if let Err(error) =
                queues.run(Queue::Analysis, tenancy, |_| async move { work() }).await
            {
                tracing::error!(%error, "console computation failed");
            }
        })
    }

    fn entity_arn(&self, collection: Collection, name: &str) -> Option<String> {
        let view = self.cluster.views.load();
        let account = view.account(self.user.caller.account).ok()?;
        match collection {
            Collection::Users => account
                .user(name)
                .map(|u| account.arn(EntityKind::User, &u.value.path, &u.value.name)),
            Collection::Groups => account
                .group(name)
                .map(|g| account.arn(EntityKind::Group, &g.value.path, &g.value.name)),
            Collection::Roles => account
                .role(name)
                .map(|r| account.arn(EntityKind::Role, &r.value.path, &r.value.name)),
            Collection::Policies | Collection::InstanceProfiles => None,
        }
    }

    fn endpoints(&self) -> Endpoints {
        let (config, partition) = (&self.cluster.config, self.user.caller.state.partition());
        let aws = config.issuer_url();
        let saml_recipients = tidegate_authn::saml_recipients(
            &config.federation.saml_recipients,
            &aws,
            Cluster::is_development(&self.cluster.views.load()),
            partition,
        );
        Endpoints { aws, saml_recipients }
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.cluster.platform.entropy(bytes);
    }

    fn password_violation(&self, user: &str, password: &str) -> Option<String> {
        self.user.caller.state.password_violation(user, normalize_password(password).expose())
    }

    fn system_time(&self) -> UnixMillis {
        self.cluster.platform.real_wall()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(time))
    }
}

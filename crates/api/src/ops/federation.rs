//! Calls of those for whom an identity provider speaks: not signed, since what they bring is what proves who they are.

mod outbound;
mod published;
mod saml;
mod web_identity;

use std::net::IpAddr;

use http::request::Parts;
use tidegate_audit::{Identity, cut};
use tidegate_aws_protocol::{Asked, AwsError, Code, Fields, Form, Service};
use tidegate_policy::{AccountId, Arn, UnixMillis};
use tidegate_replica::GroupId;
use tidegate_service::{AssumeFederated, Vouched, assume_federated};

pub(crate) use self::web_identity::provider_name;
pub(super) use self::{
    outbound::{disable, enable, get_info, get_token},
    published::published,
};
use super::sts;
use crate::authenticate;
use crate::context::{self, Consistency, ReadView};
use tidegate_cluster::{attestation, cluster::Cluster};
use tidegate_frontend::aws::{
    headers::Wanted,
    response::{Answered, Outcome},
};

/// The operations that are served to those who do not sign.
#[cfg(test)]
pub(super) const SERVED: [(Service, &str); 2] =
    [(Service::Sts, "AssumeRoleWithSAML"), (Service::Sts, "AssumeRoleWithWebIdentity")];

/// A call of somebody who is still to be known.
pub(super) struct Stranger<'a> {
    cluster: &'a Cluster,
    parts: &'a Parts,
    address: IpAddr,
    /// The region of the node that the client called.
    region: &'a str,
    input: Fields,
    wanted: &'a Wanted,
}

/// What a form asks for, if that is served without a signature.
pub(super) fn asked(form: &Form) -> Option<Result<Asked, AwsError>> {
    let action = form.text("Action")?;
    let served = matches!(action, "AssumeRoleWithSAML" | "AssumeRoleWithWebIdentity");
    served.then(|| Asked::read(form, Some(Service::Sts)))
}

/// Serves a call of a stranger.
pub(super) async fn serve(
    cluster: &Cluster,
    came: &authenticate::Came<'_>,
    wanted: &Wanted,
    asked: Asked,
    form: &Form,
) -> Outcome {
    let authenticate::Came { parts, address, carrier, .. } = *came;
    let region = carrier.unwrap_or(cluster.region.as_str());
    let stranger = Stranger {
        cluster,
        parts,
        address,
        region,
        input: super::recorded::input(asked, form)?,
        wanted,
    };
    attestation::settled(cluster).await;
    match asked.operation.name.as_str() {
        "AssumeRoleWithSAML" => saml::assume_role(&stranger).await,
        _ => web_identity::assume_role(&stranger).await,
    }
}

/// The account that an ARN of a call names.
fn account_of(arn: &str) -> Result<AccountId, AwsError> {
    let account = Arn::parse(arn).ok().and_then(|arn| arn.account_id());
    account.ok_or_else(|| AwsError::new(Code::ValidationError, format!("{arn} is invalid")))
}

fn invalid_token(message: impl Into<String>) -> AwsError {
    AwsError::new(Code::InvalidIdentityToken, message)
}

impl Stranger<'_> {
    fn text(&self, name: &str) -> String {
        self.input.text_or_empty(name)
    }

    /// Names the caller for the audit trail, once the provider's word is verified.
    fn vouch(
        &self,
        account: AccountId,
        kind: &str,
        provider: &str,
        id: &str,
        subject: &str,
    ) -> Result<(), AwsError> {
        let identity = Identity {
            kind: kind.to_owned(),
            principal_id: cut(id),
            name: cut(subject),
            provider: cut(provider),
            ..Identity::default()
        };
        crate::audit::record::vouch(self.cluster, account.as_u64(), identity)
            .map_err(|e| AwsError::new(Code::Throttling, e.message))
    }

    fn now(&self) -> UnixMillis {
        self.cluster.platform.wall()
    }

    /// A view that is as fresh as the call asks for, about an account; and the groups that it is about.
    async fn view(&self, account: AccountId) -> Result<(ReadView, [GroupId; 2]), AwsError> {
        let present = self.cluster.views.load();
        let group = present.group_of(account).unwrap_or(GroupId::DIRECTORY);
        let groups = [GroupId::DIRECTORY, group];
        Ok((context::view(self.cluster, &self.wanted.reads, &groups).await?, groups))
    }

    /// The session, on a view of now: what was fetched meanwhile may have taken a while. `output`: what the answer says besides.
    async fn assume(
        &self,
        output: Fields,
        vouched: &Vouched<'_>,
        session_name: &str,
        account: AccountId,
        groups: &[GroupId],
    ) -> Outcome {
        let packed = sts::packed(&self.input)?;
        let seen = context::view(self.cluster, &Consistency::Eventual, groups).await?;
        let seconds = self.input.integer("DurationSeconds").unwrap_or_default();
        let role_arn = self.text("RoleArn");
        let (policies, readable) = sts::policies_later(&self.input, seen.account(account)?);
        let request = AssumeFederated {
            role_arn: &role_arn,
            session_name,
            duration_seconds: u32::try_from(seconds).unwrap_or_default(),
            policies,
            context: authenticate::context(self.cluster, self.parts, self.address, self.region),
        };
        let cluster = self.cluster;
        let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
        let assumed = assume_federated(
            &seen,
            vouched,
            &request,
            self.now(),
            &mut entropy,
            &cluster.cluster_key,
        )?;
        readable?;
        let session = &assumed.session;
        let user = Fields::new()
            .with("AssumedRoleId", format!("{}:{}", session.role_id, session.name))
            .with("Arn", &*assumed.arn);
        let output = output
            .with("Credentials", sts::credentials(cluster, session, &assumed.token)?)
            .with("AssumedRoleUser", user)
            .with("Audience", &*vouched.identity.audience)
            .with_some("SourceIdentity", vouched.identity.source_identity.as_deref())
            .with_some("PackedPolicySize", packed);
        let evidence = context::evidence(cluster, &seen, groups)?;
        Ok(Answered { output, evidence: Some(evidence) })
    }
}

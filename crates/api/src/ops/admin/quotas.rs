//! The quotas of an account: operators set them, and the account can read them.

use tidegate_model::{Envelope, Quota, SetQuota};
use tidegate_service::account_arn;

use super::accounts::{account_id, check_reader};
use crate::{
    context,
    ops::admin::cluster::{confirmed_on, operator_on},
};
use tidegate_frontend::grpc::iam::{
    AccountHandler, Command, Request, Response, Status, pb, refuse, wire,
};

impl AccountHandler {
    pub(super) async fn list_quotas(
        &self,
        request: Request<pb::ListQuotasRequest>,
    ) -> Result<Response<pb::ListQuotasResponse>, Status> {
        let cluster = &self.0;
        let id = account_id(&request.get_ref().account_id)?;
        check_reader(cluster, &request, id)?;
        let fresh = wire::fresh(cluster, request.get_ref().consistency.as_ref())?;
        let view = context::view_of(cluster, &fresh, id).await.map_err(refuse)?;
        let account = view.account(id).map_err(refuse)?;
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let quotas = Quota::ALL.map(|quota| pb::Quota {
            name: quota.name.to_owned(),
            value: number(account.quota(quota)),
            default_value: number(quota.default),
            max_value: number(quota.max),
        });
        let evidence = Some(wire::evidence(cluster, &view, &view.groups_of(id))?);
        Ok(Response::new(pb::ListQuotasResponse { quotas: quotas.into(), evidence }))
    }

    pub(super) async fn set_quota(
        &self,
        request: Request<pb::SetQuotaRequest>,
    ) -> Result<Response<pb::SetQuotaResponse>, Status> {
        let cluster = &self.0;
        let action = SetQuota::ACTION;
        let id = account_id(&request.get_ref().account_id)?;
        let view = cluster.views.load();
        let resource = account_arn(&view, id);
        let caller = operator_on(cluster, &request, action, &resource)?;
        let caller = confirmed_on(cluster, caller, action, &resource).await?;
        let pb::SetQuotaRequest { name, value, request_id, .. } = request.into_inner();
        let request_id = wire::request_id(cluster, request_id);
        let envelope = Envelope {
            request_id: context::remembered_as(&caller, &request_id),
            account: id.as_u64(),
            circumstances: context::logged(&caller),
            caller: Some(caller.reference),
            command: Some(Command::SetQuota(SetQuota { name, value })),
            ..Envelope::default()
        };
        let proposed = cluster.propose_for(id, &envelope, cluster.patience());
        let (group, index, reply) = proposed.await.map_err(refuse)?;
        let metadata = wire::metadata(cluster, id, (group, index), reply.revision, request_id)?;
        Ok(Response::new(pb::SetQuotaResponse { metadata: Some(metadata) }))
    }
}
